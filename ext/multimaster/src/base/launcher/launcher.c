/*-------------------------------------------------------------------------
 *
 * launcher.c
 *		Starts the background workers of each database on demand, and evicts idle ones.
 *
 * A process is connected to one database for life, and there can be many more databases than worker slots.
 * Requests for a worker that does not run wait in a queue, which the consensus worker serves.
 *
 * L1. A request is never lost.  It is either in the queue, or noted in the slot of a worker, which puts it back
 *	   if it exits before it is idle again.
 * L2. Every other worker can end up waiting for an applier, and all DDL of the cluster waits for a trial.  So one
 *	   process of each of these kinds always exists, if need be in the home.  It gives its slot only to its own kind.
 * L3. Idle workers do not keep the slots that parallel queries and other extensions expect.  Busy ones may.
 * L4. Parallel queries can take every free slot, and clients wait for sequence workers and builders.  With several
 *	   databases, each of these kinds therefore keeps a slot too, if need be by a placeholder process without a
 *	   database.  It lends that slot for the short jobs of kinds that have none.
 * L5. A free slot goes first to the kinds that have no process, then to placeholders, and then to further processes.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <signal.h>

#include "access/xact.h"
#include "postmaster/bgworker.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"
#include "storage/proc.h"

#include "base/compat/proc.h"
#include "launcher.h"

#define AREA_NAME			"multimaster launcher"

/* The part of max_worker_processes that a cluster with one database needs without parallel apply */
#define RESERVED_PROCESSES	8

#define IDLE_EXIT_MS		60000
/* A process that is not there after this time could not be forked */
#define START_TIMEOUT_MS	10000
#define RESTART_MS			200
/* The postmaster frees the slot of an evicted worker within this time, unless the machine is overloaded */
#define EVICTION_MS			200
#define TICK_MS				50
#define POLL_MS				2
#define PLACEHOLDER_MS		1000
#define LEND_MS				500
#define VACATE_MS			1000
#define WARN_MS				5000

/* So many evictions in two successive periods show that max_worker_processes is too low */
#define PERIOD_MS			10000
#define MANY_EVICTIONS		10

#define MAX_REQUESTS		((MTM_MAX_DATABASES + 1) * MTM_WORKER_KINDS)

static const struct
{
	const char *name;
	const char *function;
	bool		single;			/* at most one per database */
	bool		permanent;		/* the postmaster starts the home's; L4 applies to the others */
	bool		essential;		/* L2 */
}			kinds[MTM_WORKER_KINDS] = {
	[MTM_WORKER_APPLIER] = {"multimaster database applier", "mtm_delegate_main",.single = true,.essential = true},
	[MTM_WORKER_TRIAL] = {"multimaster trial applier", "mtm_trial_main",.essential = true},
	[MTM_WORKER_SEQUENCES] = {"multimaster sequences", "mtm_sequence_main",.single = true,.permanent = true},
	[MTM_WORKER_BUILDER] = {"multimaster builder", "mtm_build_main",.single = true,.permanent = true},
	[MTM_WORKER_CLEANER] = {"multimaster database cleaner", "mtm_cleaner_main",.single = true},
	[MTM_WORKER_POOL] = {"multimaster early applier", "mtm_early_main"},
	[MTM_WORKER_VERIFIER] = {"multimaster verifier", "mtm_verifier_main"},
	[MTM_WORKER_SETUP_CHECK] = {"multimaster setup check", "mtm_match_main"},
};

typedef struct Request
{
	MtmWorkerKind kind;
	Oid			database;		/* InvalidOid for a placeholder */
	uint64		not_before_ms;
	uint64		warn_at_ms;		/* 0 until it has found no slot */
} Request;

/* L5 */
typedef enum Rank
{
	RANK_FIRST,
	RANK_PLACEHOLDER,
	RANK_FURTHER,
	N_RANKS
} Rank;

typedef struct Worker
{
	uint64		ticket;			/* identifies the process; 0 if the slot is free */
	MtmWorkerKind kind;
	Oid			database;
	int			pid;			/* 0 until it runs */
	int			procno;
	bool		requested;		/* since it has last looked for work */
	bool		serving;		/* it is working on a request */
	bool		idle;
	bool		evicted;		/* it exits instead of becoming idle */
	uint64		used_ms;
} Worker;

typedef struct Launcher
{
	LWLock	   *lock;			/* protects all fields; the lock of the list of databases is taken under it */
	uint64		starts;
	uint64		evictions;
	uint64		period;			/* the lease clock in units of PERIOD_MS */
	int			period_evictions;
	int			previous_evictions;
	uint64		short_until_ms; /* a higher setting is recommended until then */
	bool		lacks_slot;		/* a request found none when the queue was last served */
	volatile bool has_news;		/* also read without the lock */
	volatile int permanent_procno[MTM_WORKER_KINDS];	/* needs no lock */
	pg_atomic_uint32 permanent_requested[MTM_WORKER_KINDS];
	int			n_requests;
	Request		requests[MAX_REQUESTS];
	Worker		workers[FLEXIBLE_ARRAY_MEMBER];
} Launcher;

extern PGDLLEXPORT void mtm_placeholder_main(Datum arg);

static Launcher *launcher = NULL;

/* In a worker.  A permanent one has no slot. */
static Worker *me = NULL;
static MtmWorkerKind my_kind;

/* In the consensus worker, by its clock */
static uint64 due_ms = 0;
/* ... and by the lease clock: until then, a free slot is meant for mtm_launcher_make_room() */
static uint64 lent_until_ms = 0;

#define foreach_worker(w) \
	for (Worker *(w) = launcher->workers; (w) < launcher->workers + max_worker_processes; (w)++)

static void
init_memory(void *memory)
{
	launcher = memory;
	launcher->lock = &GetNamedLWLockTranche(AREA_NAME)[0].lock;
	for (int kind = 0; kind < MTM_WORKER_KINDS; kind++)
	{
		launcher->permanent_procno[kind] = MTM_NO_PROC;
		pg_atomic_init_u32(&launcher->permanent_requested[kind], 0);
	}
}

void
mtm_launcher_init(void)
{
	mtm_shared_area_add(AREA_NAME, offsetof(Launcher, workers) + max_worker_processes * sizeof(Worker), 0, init_memory);
	mtm_shared_locks_add(AREA_NAME, 1);
}

/* Parallel queries keep their workers, but no more than half of what is left */
int
mtm_launcher_room(void)
{
	const int	spare = max_worker_processes - RESERVED_PROCESSES;

	return Max(spare - max_parallel_workers, spare / 2);
}

/* ---- slots and the queue; the caller holds the lock ---- */

static bool
is_permanent(MtmWorkerKind kind, Oid database)
{
	return kinds[kind].permanent && database == mtm_shared->database_oid;
}

static bool
matches(const Worker *worker, MtmWorkerKind kind, Oid database)
{
	return worker->ticket != 0 && worker->kind == kind && worker->database == database;
}

/* Of those that stay.  MTM_WORKER_KINDS counts all kinds, but no placeholders. */
static int
count_workers(MtmWorkerKind kind)
{
	int			n = 0;

	foreach_worker(worker)
		n += worker->ticket != 0 && !worker->evicted && (kind == MTM_WORKER_KINDS ? OidIsValid(worker->database) : worker->kind == kind);
	return n;
}

static bool
is_queued(MtmWorkerKind kind, Oid database)
{
	for (int i = 0; i < launcher->n_requests; i++)
	{
		if (launcher->requests[i].kind == kind && (!OidIsValid(database) || launcher->requests[i].database == database))
			return true;
	}
	return false;
}

static void
wake_launcher(void)
{
	launcher->has_news = true;
	mtm_wake_worker();
}

static void
enqueue(MtmWorkerKind kind, Oid database, uint64 not_before_ms)
{
	if (is_queued(kind, database) || launcher->n_requests == MAX_REQUESTS)
		return;
	launcher->requests[launcher->n_requests++] = (Request) {kind, database, not_before_ms};
	wake_launcher();
}

/* L1 */
static void
free_slot(Worker *worker)
{
	if (worker->requested || worker->serving)
		enqueue(worker->kind, worker->database, worker->serving ? mtm_lease_clock_ms() + RESTART_MS : 0);
	worker->ticket = 0;
	if (launcher->n_requests > 0)
		wake_launcher();
}

static void
evict(Worker *worker)
{
	worker->evicted = true;
	mtm_wake_procno(worker->procno);
}

/* A single burst, like the visit to every database after a restart, needs no other setting */
static void
count_eviction(void)
{
	const uint64 now_ms = mtm_lease_clock_ms();

	if (now_ms / PERIOD_MS != launcher->period)
	{
		launcher->previous_evictions = now_ms / PERIOD_MS == launcher->period + 1 ? launcher->period_evictions : 0;
		launcher->period_evictions = 0;
		launcher->period = now_ms / PERIOD_MS;
	}
	launcher->evictions++;
	if (++launcher->period_evictions >= MANY_EVICTIONS && launcher->previous_evictions >= MANY_EVICTIONS)
		launcher->short_until_ms = now_ms + IDLE_EXIT_MS;
}

/* L2, L4: may a worker of one kind give its slot to another kind? */
static bool
gives_slot(MtmWorkerKind from, MtmWorkerKind to)
{
	if (count_workers(from) > 1)
		return true;
	if (kinds[from].permanent)
		return to != MTM_WORKER_BUILDER && to != MTM_WORKER_KINDS && count_workers(to) == 0;
	return !kinds[from].essential;
}

/* Evicts the worker that has been idle longest in favor of one of this kind, but none of the spared database */
static bool
evict_for(MtmWorkerKind kind, bool same_kind, Oid spared)
{
	Worker	   *victim = NULL;

	foreach_worker(worker)
	{
		if (worker->ticket == 0 || !worker->idle || worker->requested || worker->evicted ||
			(OidIsValid(spared) && worker->database == spared) || (victim != NULL && victim->used_ms <= worker->used_ms))
			continue;
		if (worker->kind == kind || (!same_kind && gives_slot(worker->kind, kind)))
			victim = worker;
	}
	if (victim == NULL)
		return false;
	evict(victim);
	if (!same_kind && OidIsValid(victim->database))
		count_eviction();
	return true;
}

/* Returns NULL if there is no free slot */
static Worker *
start_worker(MtmWorkerKind kind, Oid database, int argument)
{
	const uint64 ticket = launcher->starts + 1;

	foreach_worker(worker)
	{
		BackgroundWorker entry;

		if (worker->ticket != 0)
			continue;
		entry = OidIsValid(database) ? mtm_describe_worker(kinds[kind].name, kinds[kind].function, argument, true) :
			mtm_describe_worker("multimaster reserved slot", "mtm_placeholder_main", 0, false);
		memcpy(entry.bgw_extra, &ticket, sizeof(ticket));
		if (!RegisterDynamicBackgroundWorker(&entry, NULL))
			break;
		launcher->starts++;
		*worker = (Worker) {.ticket = ticket,.kind = kind,.database = database,.procno = MTM_NO_PROC,.used_ms = mtm_lease_clock_ms()};
		if (!OidIsValid(database))
			return worker;
		foreach_worker(placeholder)
		{
			if (matches(placeholder, kind, InvalidOid))
				evict(placeholder);
		}
		/* L3.  RESERVED_PROCESSES includes a trial. */
		if (count_workers(MTM_WORKER_KINDS) > mtm_launcher_room() + 1)
			(void) evict_for(kind, false, database);
		return worker;
	}
	return NULL;
}

/* ---- serving the queue ---- */

typedef enum Outcome
{
	REQUEST_DONE,
	REQUEST_LATER,
	REQUEST_AT_LIMIT,			/* of its kind */
	REQUEST_NO_SLOT
} Outcome;

static Outcome
serve_request(const Request *request)
{
	MtmDatabase database;
	Worker	   *started;

	if (mtm_lease_clock_ms() < request->not_before_ms)
		return REQUEST_LATER;
	if (!OidIsValid(request->database))
		return count_workers(request->kind) > 0 || start_worker(request->kind, InvalidOid, 0) != NULL ? REQUEST_DONE : REQUEST_NO_SLOT;
	database = mtm_db_by_oid(request->database);
	if (database.id == MTM_DB_LOCAL || database.state == MTM_DB_DROPPED)
		return REQUEST_DONE;
	foreach_worker(worker)
	{
		/* its predecessor is still exiting */
		if (kinds[request->kind].single && matches(worker, request->kind, request->database))
			return REQUEST_LATER;
	}
	/* An index build can take hours, so builders must not fill all slots */
	if (request->kind == MTM_WORKER_BUILDER && count_workers(request->kind) >= Max(mtm_launcher_room() / 2, 1) &&
		!evict_for(request->kind, true, InvalidOid))
		return REQUEST_AT_LIMIT;
	started = start_worker(request->kind, request->database, 0);
	if (started == NULL)
		return REQUEST_NO_SLOT;
	started->serving = true;
	return REQUEST_DONE;
}

static Rank
rank_of(const Request *request)
{
	return !OidIsValid(request->database) ? RANK_PLACEHOLDER : count_workers(request->kind) == 0 ? RANK_FIRST : RANK_FURTHER;
}

static void
warn_if_overdue(Request *request)
{
	if (request->warn_at_ms == 0)
		request->warn_at_ms = mtm_lease_clock_ms() + WARN_MS;
	if (mtm_lease_clock_ms() < request->warn_at_ms)
		return;
	request->warn_at_ms = PG_UINT64_MAX;
	ereport(WARNING,
			(errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
			 errmsg("background worker \"%s\" for database %u is waiting for a free slot", kinds[request->kind].name, request->database),
			 errhint("Raise max_worker_processes, or lower max_parallel_workers.")));
}

/* Returns whether a slot is about to become free */
static bool
serve_queue(void)
{
	static uint64 evicting_until_ms = 0;

	launcher->lacks_slot = false;
	for (int step = 0; step < N_RANKS * MTM_WORKER_KINDS; step++)
	{
		const Rank	rank = step / MTM_WORKER_KINDS;
		const MtmWorkerKind kind = step % MTM_WORKER_KINDS;

		if (rank != RANK_FIRST && mtm_lease_clock_ms() < lent_until_ms)
			break;
		for (int i = 0; i < launcher->n_requests; i++)
		{
			Request    *request = &launcher->requests[i];
			const Outcome outcome = request->kind == kind && rank_of(request) == rank ? serve_request(request) : REQUEST_LATER;

			if (outcome == REQUEST_AT_LIMIT)
				break;
			if (outcome == REQUEST_NO_SLOT)
			{
				launcher->lacks_slot = true;
				/* A placeholder evicts as no kind, so that it borrows no kept slot */
				if (mtm_lease_clock_ms() >= evicting_until_ms &&
					evict_for(rank == RANK_PLACEHOLDER ? MTM_WORKER_KINDS : kind, false, InvalidOid))
					evicting_until_ms = mtm_lease_clock_ms() + EVICTION_MS;
				if (mtm_lease_clock_ms() < evicting_until_ms)
					return true;
				if (rank != RANK_PLACEHOLDER)
					warn_if_overdue(request);
				/* a later kind may have an idle worker of its own to replace */
				break;
			}
			if (outcome == REQUEST_DONE)
			{
				evicting_until_ms = 0;
				launcher->n_requests--;
				memmove(request, request + 1, (launcher->n_requests - i) * sizeof(Request));
				i--;
			}
		}
	}
	return false;
}

void
mtm_launcher_tick(uint64 now_ms)
{
	if (!launcher->has_news && now_ms < due_ms)
		return;
	/* The holder might be frozen, which must not stop the heartbeats */
	due_ms = now_ms + POLL_MS;
	if (!LWLockConditionalAcquire(launcher->lock, LW_EXCLUSIVE))
		return;
	foreach_worker(worker)
	{
		if (worker->ticket != 0 && worker->pid == 0 && mtm_lease_clock_ms() >= worker->used_ms + START_TIMEOUT_MS)
			free_slot(worker);
	}
	/* L2, L4 */
	for (int kind = 0; kind < MTM_WORKER_KINDS; kind++)
	{
		if ((kinds[kind].essential || kinds[kind].permanent) && (kind == MTM_WORKER_TRIAL || mtm_db_count() > 0) &&
			count_workers(kind) == 0 && !is_queued(kind, InvalidOid))
			enqueue(kind, kinds[kind].essential ? mtm_shared->database_oid : InvalidOid, 0);
	}
	launcher->has_news = false;
	if (!serve_queue())
		due_ms = now_ms + TICK_MS;
	LWLockRelease(launcher->lock);
}

void
mtm_launcher_make_room(void)
{
	if (mtm_lease_clock_ms() < lent_until_ms || !LWLockConditionalAcquire(launcher->lock, LW_EXCLUSIVE))
		return;
	/* L4: it may borrow a slot as the cleaner may */
	if (evict_for(MTM_WORKER_CLEANER, false, InvalidOid))
		lent_until_ms = mtm_lease_clock_ms() + LEND_MS;
	LWLockRelease(launcher->lock);
}

/* Without requests, the consensus worker's other wakeups suffice */
uint64
mtm_launcher_next_due(void)
{
	return launcher->n_requests > 0 ? due_ms : PG_UINT64_MAX;
}

/* ---- asking for a worker ---- */

static void
request_worker(MtmWorkerKind kind, Oid database, bool busy_suffices)
{
	Worker	   *chosen = NULL;
	int			procno = MTM_NO_PROC;

	if (is_permanent(kind, database))
	{
		(void) pg_atomic_exchange_u32(&launcher->permanent_requested[kind], 1);
		mtm_wake_procno(launcher->permanent_procno[kind]);
		return;
	}
	LWLockAcquire(launcher->lock, LW_EXCLUSIVE);
	foreach_worker(worker)
	{
		if (matches(worker, kind, database) && (chosen == NULL || !chosen->idle) &&
			(busy_suffices || worker->idle || worker->procno == MTM_NO_PROC))
			chosen = worker;
	}
	if (chosen != NULL)
	{
		chosen->requested = true;
		procno = chosen->procno;
	}
	else
		enqueue(kind, database, 0);
	LWLockRelease(launcher->lock);
	mtm_wake_procno(procno);
}

void
mtm_launcher_wake(MtmWorkerKind kind, Oid database)
{
	request_worker(kind, database, true);
}

void
mtm_launcher_add(MtmWorkerKind kind, Oid database)
{
	request_worker(kind, database, kinds[kind].single);
}

void
mtm_launcher_schedule(MtmWorkerKind kind, Oid database, int delay_ms)
{
	Assert(!kinds[kind].single);
	LWLockAcquire(launcher->lock, LW_EXCLUSIVE);
	enqueue(kind, database, mtm_lease_clock_ms() + delay_ms);
	LWLockRelease(launcher->lock);
}

bool
mtm_launcher_try(MtmWorkerKind kind, Oid database, int argument)
{
	bool		started;

	Assert(!kinds[kind].single);
	LWLockAcquire(launcher->lock, LW_EXCLUSIVE);
	/* L2, L5 */
	started = !launcher->lacks_slot && !is_queued(MTM_WORKER_APPLIER, InvalidOid) && !is_queued(MTM_WORKER_TRIAL, InvalidOid) &&
		start_worker(kind, database, argument) != NULL;
	LWLockRelease(launcher->lock);
	return started;
}

int
mtm_launcher_procno(MtmWorkerKind kind, Oid database)
{
	int			procno = MTM_NO_PROC;

	if (is_permanent(kind, database))
		return launcher->permanent_procno[kind];
	LWLockAcquire(launcher->lock, LW_SHARED);
	foreach_worker(worker)
	{
		if (matches(worker, kind, database) && procno == MTM_NO_PROC)
			procno = worker->procno;
	}
	LWLockRelease(launcher->lock);
	return procno;
}

int
mtm_launcher_count(MtmWorkerKind kind)
{
	int			n;

	LWLockAcquire(launcher->lock, LW_SHARED);
	n = count_workers(kind);
	LWLockRelease(launcher->lock);
	return n;
}

MtmLauncherStats
mtm_launcher_stats(void)
{
	/* An active database has an applier and a sequence worker.  We do not know how many are active. */
	const int	for_all = RESERVED_PROCESSES + max_parallel_workers + 2 * (mtm_db_count() + 1);
	MtmLauncherStats stats = {0};

	LWLockAcquire(launcher->lock, LW_SHARED);
	stats.processes = count_workers(MTM_WORKER_KINDS);
	stats.starts = launcher->starts;
	stats.evictions = launcher->evictions;
	if (mtm_lease_clock_ms() < launcher->short_until_ms && for_all > max_worker_processes)
		stats.recommended = Min(for_all, 4 * max_worker_processes);
	LWLockRelease(launcher->lock);
	return stats;
}

/* ---- waits ---- */

bool
mtm_launcher_prepare(Oid database, long timeout_ms)
{
	const uint64 began_ms = mtm_lease_clock_ms();

	for (int round = 0; mtm_db_by_oid(database).state == MTM_DB_UNPREPARED; round++)
	{
		if (round == 0)
			mtm_launcher_wake(MTM_WORKER_APPLIER, database);
		if (mtm_lease_clock_ms() >= began_ms + timeout_ms)
			return false;
		mtm_wait(Min(POLL_MS + round, TICK_MS), MTM_WAIT_STARTUP);
	}
	return true;
}

void
mtm_launcher_vacate(Oid database, bool terminate)
{
	const uint64 until_ms = mtm_lease_clock_ms() + VACATE_MS;

	for (;;)
	{
		bool		occupied = false;

		LWLockAcquire(launcher->lock, LW_EXCLUSIVE);
		foreach_worker(worker)
		{
			if (worker->ticket == 0 || worker->database != database || worker == me)
				continue;
			evict(worker);
			/* One step of a comparison can take minutes, and is simply repeated */
			if ((terminate || worker->kind == MTM_WORKER_VERIFIER) && worker->pid != 0 && !worker->idle)
				(void) kill(worker->pid, SIGTERM);
			occupied |= worker->procno != MTM_NO_PROC;
		}
		LWLockRelease(launcher->lock);
		if (!occupied || mtm_lease_clock_ms() >= until_ms)
			return;
		mtm_wait(POLL_MS, MTM_WAIT_DDL);
	}
}

/* ---- in a worker ---- */

/* Runs after all other cleanup, so that a successor finds nothing of this process */
static void
leave(int code, Datum arg)
{
	if (me == NULL)
	{
		launcher->permanent_procno[my_kind] = MTM_NO_PROC;
		return;
	}
	LWLockReleaseAll();
	LWLockAcquire(launcher->lock, LW_EXCLUSIVE);
	me->serving &= code != 0;
	free_slot(me);
	LWLockRelease(launcher->lock);
}

static void
take_slot(uint64 ticket)
{
	LWLockAcquire(launcher->lock, LW_EXCLUSIVE);
	foreach_worker(worker)
	{
		if (worker->ticket == ticket)
		{
			me = worker;
			me->pid = MyProcPid;
		}
	}
	LWLockRelease(launcher->lock);
}

/* L4 */
void
mtm_placeholder_main(Datum arg)
{
	uint64		ticket;

	memcpy(&ticket, MyBgworkerEntry->bgw_extra, sizeof(ticket));
	take_slot(ticket);
	if (me == NULL)
		proc_exit(0);
	on_shmem_exit(leave, 0);
	pqsignal(SIGTERM, SignalHandlerForShutdownRequest);
	BackgroundWorkerUnblockSignals();
	for (;;)
	{
		bool		evicted;

		LWLockAcquire(launcher->lock, LW_EXCLUSIVE);
		me->procno = mtm_my_procno;
		me->idle = true;
		evicted = me->evicted;
		LWLockRelease(launcher->lock);
		if (evicted || ShutdownRequestPending || mtm_my_id() == 0 || mtm_db_count() == 0)
			proc_exit(0);
		mtm_wait(PLACEHOLDER_MS, MTM_WAIT_IDLE,.hold_cancel = true);
	}
}

void
mtm_launcher_connect(MtmWorkerKind kind)
{
	uint64		ticket;

	my_kind = kind;
	memcpy(&ticket, MyBgworkerEntry->bgw_extra, sizeof(ticket));
	if (ticket == 0)
	{
		mtm_background_start();
		on_shmem_exit(leave, 0);
		launcher->permanent_procno[kind] = mtm_my_procno;
		return;
	}

	take_slot(ticket);
	if (me == NULL)
		proc_exit(0);			/* the launcher has given up on us */
	Assert(me->kind == kind);
	on_shmem_exit(leave, 0);
	mtm_background_handle_signals();
	while (kind != MTM_WORKER_APPLIER && mtm_my_id() != 0 && !mtm_launcher_prepare(me->database, START_TIMEOUT_MS))
		continue;
	if (mtm_my_id() == 0 || mtm_db_oid(mtm_db_by_oid(me->database).id) != me->database)
		proc_exit(0);
	mtm_background_connect(me->database);
	StartTransactionCommand();
	mtm_hide_database();
	CommitTransactionCommand();

	LWLockAcquire(launcher->lock, LW_EXCLUSIVE);
	me->procno = mtm_my_procno;
	LWLockRelease(launcher->lock);
}

/* Takes a pending request, or else enters the given state.  Returns false if the worker must exit. */
static bool
change_state(bool idle)
{
	const uint64 now_ms = mtm_lease_clock_ms();
	bool		stays;

	LWLockAcquire(launcher->lock, LW_EXCLUSIVE);
	if (me->requested || me->serving)
		me->used_ms = now_ms;
	/* L2 */
	if (now_ms >= me->used_ms + IDLE_EXIT_MS && !(kinds[my_kind].essential && mtm_db_is_home() && count_workers(my_kind) == 1))
		me->evicted = true;
	stays = !me->evicted && mtm_my_id() != 0;
	me->serving = stays && me->requested;
	me->requested &= !me->serving;
	me->idle = !stays || (idle && !me->serving);
	if (me->idle && launcher->n_requests > 0)
		wake_launcher();
	LWLockRelease(launcher->lock);
	return stays;
}

bool
mtm_launcher_idle(long ms)
{
	if (me == NULL)
	{
		if (pg_atomic_read_u32(&launcher->permanent_requested[my_kind]) == 0)
			(void) mtm_background_sleep(ms, MTM_WAIT_IDLE);
		(void) pg_atomic_exchange_u32(&launcher->permanent_requested[my_kind], 0);
		return mtm_my_id() != 0;
	}
	if (!change_state(true))
		return false;
	if (me->serving)
	{
		CHECK_FOR_INTERRUPTS();
		mtm_background_housekeeping();
		return true;
	}
	(void) mtm_background_sleep(ms, MTM_WAIT_IDLE);
	return change_state(false);
}

void
mtm_launcher_note_use(void)
{
	if (me == NULL)
		return;
	LWLockAcquire(launcher->lock, LW_EXCLUSIVE);
	me->used_ms = mtm_lease_clock_ms();
	LWLockRelease(launcher->lock);
}

int
mtm_launcher_exit_code(void)
{
	return me == NULL;
}
