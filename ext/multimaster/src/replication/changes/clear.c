/*-------------------------------------------------------------------------
 *
 * clear.c
 *		The applier's side: find who holds what it needs, and abort them.
 *
 * Two ways lead here.  A row that is visibly held by a running transaction is
 * cleared before it is waited for (mtm_clear_xid).  Everything else, be it a
 * tuple, a unique index entry or a table, ends in a heavyweight lock wait: with
 * deadlock_timeout = 1 ms and log_lock_waits = on, ProcSleep() reports "still
 * waiting" after 1 ms and at every later wake-up, in process context and with
 * no lock of its own held.  emit_log_hook takes the report, and instead of
 * logging it clears the way; a timer wakes the wait for the next look.
 * Where a clock that was set back delays these two timers, the pulse stands in
 * for them (util/pulse.c).
 *
 * Who is in the way				what is done
 *	 a transaction not in commit		doomed at once (doom.c)
 *	 a reader, before a DDL or TRUNCATE	doomed after multimaster.max_apply_delay; so are
 *			VACUUM and CREATE INDEX CONCURRENTLY
 *	 a waiter ahead of us in the queue	the same, by the lock that it wants
 *	 a transaction in commit			waited for: it is rejected, or comes later in
 *			the log and has no conflict with us.  If it has changed no row of the
 *			table that a DDL needs, it gives that lock up.  If it has its place and still
 *			blocks after EVICT_MS, a key was missing: it is handed over to the
 *			applier, which is reported loudly.
 *	 one that extends a file, and the like	waited for: it is short
 *	 a table lock of another node		passed, with all that wait for it (locks/manager/lockers.c)
 *	 autovacuum							canceled (locks/manager/autovacuum.c)
 *	 VACUUM FULL, CLUSTER, REINDEX		waited for while it works; doomed when it has
 *			waited for a lock itself for multimaster.max_apply_delay
 *	 a prepared transaction				passed for a concurrent statement
 *			(locks/manager/old_lockers.h); otherwise waited for, and reported
 *	 an early applier					as a transaction that is not in commit
 *
 * An early applier (early.c) goes the same ways, but dooms nobody before
 * multimaster.max_apply_delay until its own turn has come.
 *
 * A parallel worker (replication/applier/dispatch.c) has certified entries, so it dooms at once.  It
 * waits for workers with earlier entries, and dooms those with later ones.  Repeated signals,
 * evictions and warnings are left to the one worker whose turn it is.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <signal.h>

#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/interrupt.h"
#include "storage/proc.h"
#include "storage/procarray.h"
#include "storage/procsignal.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/timeout.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"

#include "base/compat/proc.h"
#include "locks/manager/lock.h"
#include "base/node/node.h"
#include "base/user_code/shield.h"
#include "consensus/commit_order/turn.h"
#include "replay.h"

int			mtm_max_apply_delay;
uint64		mtm_clear_dooms = 0;

#define LOOK_AGAIN_MIN_MS	2
#define LOOK_AGAIN_MAX_MS	50
/* A victim that saw the signal and still waits for its client: COPY FROM STDIN,
 * or a pipeline without a block */
#define TERMINATE_READER_MS	100
/* ... or is stuck in sending to its client */
#define TERMINATE_WRITER_MS	1000
/* ... or catches the cancel (WHEN query_canceled) and goes on.  Counted, not timed:
 * it must have had the time to end, too */
#define TERMINATE_SIGNALS	100
#define EVICT_MS			1000
#define DEADLOCK_RECHECK_MS	100
#define RELOAD_MS			2000
#define REPORT_MS			10000

static int	max_merge_delay;	/* ms */
static TimeoutId look_again;
static MemoryContext clear_context;
static TimestampTz reported_at = 0;

static void end_old_lockers(Oid relid, LOCKMODE mode);

static void
look_again_handler(void)
{
	/* the alarm has set the latch */
}

void
mtm_clear_init(void)
{
	mtm_end_old_lockers = end_old_lockers;
	look_again = RegisterTimeout(USER_TIMEOUT, look_again_handler);
	clear_context = AllocSetContextCreate(TopMemoryContext, "multimaster lock waits",
										  ALLOCSET_SMALL_SIZES);
}

static long
ms_since(TimestampTz then, TimestampTz now)
{
	return then == 0 ? 0 : TimestampDifferenceMilliseconds(then, now);
}

/* An early applier before its turn: what it applies may never be committed */
static bool
is_gentle(void)
{
	return mtm_am_early_applier && mtm_replay_run == 0 && !mtm_replay_callbacks->in_turn();
}

/* Do other entries have to become visible before ours? */
static bool
is_before_turn(void)
{
	return mtm_replay_run != 0 ? mtm_replay_run > mtm_turn_applied() + 1 : is_gentle();
}

/* Is that process applying something that takes precedence over this early applier's work? */
static bool
has_precedence(int procno)
{
	const uint64 run = mtm_replay_callbacks->run_of(procno);
	bool		in_turn;

	if (run != 0)
		return mtm_replay_run == 0 || run < mtm_replay_run;
	return mtm_is_applier(procno) ||
		(mtm_replay_callbacks->is_worker(procno, &in_turn) && (is_gentle() || in_turn));
}

/*
 * In an asynchronous cluster, sessions of this node are as good as those of others: they are
 * waited for up to multimaster.max_merge_delay, but not by a change of definitions.
 */
static bool
is_patient(void)
{
	return mtm_shared->eventual && mtm_apply_position.change != MTM_CHANGE_DDL;
}

/* What nobody can help is at least told, now and then */
static void
report_blocker(int pid, const char *what, long waited_ms, TimestampTz now)
{
	if (is_before_turn())
		return;
	if (waited_ms < EVICT_MS || (reported_at != 0 && ms_since(reported_at, now) < REPORT_MS))
		return;
	reported_at = now;
	ereport(WARNING,
			(errmsg("the applier has been waiting for %ld ms for %s", waited_ms, what),
			 pid != 0 ? errdetail("It is held by process %d.", pid) : 0,
			 errhint("No changes from other nodes are applied here until it is released.")));
}

static void
signal_victim(PGPROC *proc, MtmDoomInfo *info, TimestampTz now)
{
	int			pid = proc->pid;
	uint32		wait = proc->wait_event_info;
	bool		handled = (info->handler_pid == pid);

	if (pid == 0)
		return;
	(void) kill(pid, handled ? MTM_DOOM_SIGNAL : SIGINT);
	mtm_doom_send_invalidation();
	(void) SendProcSignal(pid, PROCSIG_CATCHUP_INTERRUPT, mtm_proc_signal_id(proc));

	info->signals++;
	if (info->terminated_at == 0 || ms_since(info->terminated_at, now) >= TERMINATE_WRITER_MS)
	{
		TimestampTz since = handled ? info->seen_at : info->doomed_at;

		if ((wait == WAIT_EVENT_CLIENT_READ &&
			 ms_since(since, now) >= (handled ? TERMINATE_READER_MS : TERMINATE_WRITER_MS)) ||
			(wait == WAIT_EVENT_CLIENT_WRITE && ms_since(since, now) >= TERMINATE_WRITER_MS) ||
			info->signals >= TERMINATE_SIGNALS)
		{
			info->terminated_at = now;
			(void) kill(pid, SIGTERM);
		}
	}
}

/*
 * It would lose all that it has done, again and again on a busy table.  But one
 * that waits for a lock may wait for somebody who waits for us.
 */
static bool
is_maintenance_at_work(PGPROC *proc, const MtmDoomInfo *info)
{
	TimestampTz waits_since;

	if (info->maintenance_pid != proc->pid)
		return false;
	waits_since = pg_atomic_read_u64(&proc->waitStart);
	/* a time of day: if it lies far ahead, the clock was set back, and the wait may be long */
	return waits_since == 0 || llabs(GetCurrentTimestamp() - waits_since) / 1000 < mtm_max_apply_delay;
}

/*
 * If it is in commit it gives the lock up at once; else it takes no notice
 * before it is.
 */
static void
ask_for_release(PGPROC *proc, MtmDoomInfo *info, LocalTransactionId lxid, const LOCKTAG *tag)
{
	if (info->handler_pid != proc->pid)
		return;
	info->release_lxid = InvalidLocalTransactionId;
	pg_write_barrier();
	info->release_tag = *tag;
	pg_write_barrier();
	info->release_lxid = lxid;
	(void) kill(proc->pid, MTM_DOOM_SIGNAL);
}

/*
 * Abort that transaction if it may be.  weak_lock: all it has is the right to read
 * this table, or to change its rows; reads: only the former.
 */
static void
clear_transaction(PGPROC *proc, LocalTransactionId lxid, const LOCKTAG *weak_lock, bool reads,
				  long waited_ms)
{
	int			procno;
	MtmDoomInfo *info;
	TimestampTz now = mtm_steady_time();
	bool		gentle = is_gentle();
	bool		patient = gentle || reads;
	PGPROC	   *leader = *(PGPROC *volatile *) &proc->lockGroupLeader;

	/* a parallel worker goes with its leader; it may end in this moment */
	if (leader != NULL && leader != proc)
	{
		proc = leader;
		lxid = mtm_proc_lxid(proc);
	}
	if (proc == MyProc || proc->pid == 0)
		return;
	procno = mtm_procno(proc);
	if (mtm_am_early_applier && has_precedence(procno))
		return;
	if (lxid == InvalidLocalTransactionId)
	{
		mtm_failing_index_is_blocked();
		report_blocker(proc->pid, "a lock that is held by a session, not a transaction",
					   waited_ms, now);
		return;
	}
	info = mtm_doom_info(procno);

	if (is_maintenance_at_work(proc, info))
	{
		report_blocker(proc->pid, "VACUUM FULL, CLUSTER or REINDEX on this node", waited_ms, now);
		return;
	}
	if (proc->statusFlags & PROC_IS_AUTOVACUUM)
	{
		if (!mtm_autovacuum_cancel(proc))
			report_blocker(proc->pid, "a vacuum that this node needs to prevent wraparound", waited_ms, now);
		return;
	}
	if (proc->statusFlags & (PROC_IN_VACUUM | PROC_IN_SAFE_IC))
		patient = true;			/* it changes no rows, and soon gives way by itself */

	if (weak_lock && !gentle)
		ask_for_release(proc, info, lxid, weak_lock);
	if ((patient && waited_ms < mtm_max_apply_delay) ||
		(gentle && mtm_replay_callbacks->gives_way(procno, lxid)))
		return;

	if (info->pid != proc->pid || info->lxid != lxid)
	{
		info->pid = proc->pid;
		info->lxid = lxid;
		info->index = mtm_am_merging ? 0 : mtm_apply_position.index;
		info->origin = mtm_apply_position.txid.origin;
		info->relid = mtm_apply_position.relid;
		info->terminated_at = 0;
		info->seen_at = 0;
		info->doomed_at = now;
		info->signals = 0;
		pg_write_barrier();
	}
	switch (mtm_txn_doom(procno, lxid))
	{
		case MTM_DOOM_MARKED:
			mtm_clear_dooms++;
			if (info->signals == 0 || gentle || !is_before_turn())
				signal_victim(proc, info, now);
			break;
		case MTM_DOOM_IN_COMMIT:
			mtm_group_end();
			if (!is_before_turn() && waited_ms >= EVICT_MS && mtm_txn_evict(procno, lxid))
			{
				mtm_count_replayed();
				ereport(WARNING,
						(errmsg("process %d was waiting for its turn to commit and held a lock that log entry %llu needs",
								proc->pid, (unsigned long long) mtm_apply_position.index),
						 errdetail("Two transactions that block each other were not found to conflict; the applier takes over the later one."),
						 errhint("Please report this, with the statements of both transactions.")));
			}
			break;
		case MTM_DOOM_GONE:
			break;
	}
}

/* Aborts the transactions that would block a request for this lock in SHARE mode */
static void
clear_holders(const LOCKTAG *tag)
{
	VirtualTransactionId *holders;
	int			n;
	int			i;

	if (is_patient())
		return;
	holders = GetLockConflicts(tag, ShareLock, &n);
	for (i = 0; i < n; i++)
	{
		PGPROC	   *proc;

		if (VirtualTransactionIdIsRecoveredPreparedXact(holders[i]))
			continue;			/* the lock wait reports it */
		proc = mtm_vxid_proc(holders[i]);
		if (proc != NULL && (tag->locktag_type != LOCKTAG_RELATION || !mtm_locker_is_proxy(mtm_procno(proc))))
			clear_transaction(proc, holders[i].localTransactionId, NULL, false, 0);
	}
	pfree(holders);
}

void
mtm_clear_xid(TransactionId xid)
{
	LOCKTAG		tag;

	SET_LOCKTAG_TRANSACTION(tag, xid);
	clear_holders(&tag);
}

void
mtm_clear_writers(Oid relid, int origin)
{
	LOCKTAG		tag;

	SET_LOCKTAG_RELATION(tag, MyDatabaseId, relid);
	mtm_apply_position = (MtmApplyPosition) {.index = mtm_turn_applied() + 1,.txid.origin = origin,.relid = relid};
	clear_holders(&tag);
	mtm_apply_position = (MtmApplyPosition) {0};
}

void
mtm_clear_process(int pid)
{
	PGPROC	   *proc = BackendPidGetProc(pid);

	mtm_apply_position.txid.origin = mtm_shared->my_id;
	if (proc != NULL)
		clear_transaction(proc, mtm_proc_lxid(proc), NULL, false, 0);
}

void
mtm_clear_deadlock(const char *detail)
{
	static const char blocked_by[] = "blocked by process ";
	const char *at = detail;

	/* the next attempt passes a cluster-wide table lock, so nobody has to be aborted */
	while (at != NULL && (at = strstr(at, blocked_by)) != NULL)
	{
		at += sizeof(blocked_by) - 1;
		if (mtm_locker_is_passable(atoi(at)))
			return;
	}
	at = detail;
	while (at != NULL && (at = strstr(at, blocked_by)) != NULL)
	{
		PGPROC	   *proc;

		at += sizeof(blocked_by) - 1;
		proc = BackendPidGetProc(atoi(at));
		if (proc != NULL)
			clear_transaction(proc, mtm_proc_lxid(proc), NULL, false, 0);
	}
}

/* ---- lock waits ---- */

/* One that holds, or wants before us, a lock which conflicts with ours */
static void
clear_instance(const LockInstanceData *lock, LOCKMASK modes, long waited_ms, TimestampTz now)
{
	PGPROC	   *proc;
	bool		weak = lock->locktag.locktag_type == LOCKTAG_RELATION &&
	(modes & ~MTM_WEAK_LOCKS) == 0;
	bool		reads = weak && modes == LOCKBIT_ON(AccessShareLock);

	if (lock->pid == 0)
	{
		mtm_failing_index_is_blocked();
		report_blocker(0, "a prepared transaction", waited_ms, now);
		return;
	}
	proc = BackendPidGetProc(lock->pid);
	if (proc != NULL)
		clear_transaction(proc, mtm_lock_lxid(lock), weak ? &lock->locktag : NULL, reads, waited_ms);
}

/* Does that lock belong to one of these running transactions?  A proxy never accesses the table. */
static bool
is_held_by(const LockInstanceData *lock, const VirtualTransactionId *holders)
{
	for (; VirtualTransactionIdIsValid(*holders); holders++)
	{
		const PGPROC *proc = mtm_vxid_proc(*holders);

		if (proc != NULL && lock->pid != 0 && proc->pid == lock->pid && holders->localTransactionId == mtm_lock_lxid(lock))
			return !mtm_locker_is_proxy(mtm_procno(proc));
	}
	return false;
}

/* See old_lockers.h.  It polls, because a committing transaction gives up the table's lock, but not that of its virtual ID. */
static void
end_old_lockers(Oid relid, LOCKMODE mode)
{
	const TimestampTz since = mtm_steady_time();
	const VirtualTransactionId *holders;
	LOCKMASK	conflicts;
	LOCKTAG		tag;

	SET_LOCKTAG_RELATION(tag, MyDatabaseId, relid);
	conflicts = GetLockTagsMethodTable(&tag)->conflictTab[mode] & MTM_WEAK_LOCKS;
	holders = GetLockConflicts(&tag, mode, NULL);
	for (long ms = LOOK_AGAIN_MIN_MS;; ms = Min(ms * 2, LOOK_AGAIN_MAX_MS))
	{
		MemoryContext old = MemoryContextSwitchTo(clear_context);
		const LockData *data = GetLockStatusData();
		const TimestampTz now = mtm_steady_time();
		int			blocker = 0;

		for (const LockInstanceData *lock = data->locks; lock < data->locks + data->nelements; lock++)
		{
			if ((lock->holdMask & conflicts) == 0 || memcmp(&lock->locktag, &tag, sizeof(tag)) != 0 || !is_held_by(lock, holders))
				continue;
			blocker = lock->pid;
			clear_instance(lock, lock->holdMask & conflicts, ms_since(since, now), now);
		}
		MemoryContextSwitchTo(old);
		MemoryContextReset(clear_context);
		if (blocker == 0)
			return;
		if (mtm_am_early_applier)
			mtm_replay_callbacks->check_wait();
		mtm_wait(ms, MTM_WAIT_LOCK,.pid = blocker);
	}
}

/*
 * Is a lock of this kind kept to the end of the transaction, or until another
 * such lock is had?  The others (extension of a file, pages, ...) are released
 * as soon as their holder has done something short.
 */
static bool
kept_long(const LOCKTAG *tag)
{
	switch ((LockTagType) tag->locktag_type)
	{
		case LOCKTAG_RELATION:
		case LOCKTAG_TUPLE:
		case LOCKTAG_TRANSACTION:
		case LOCKTAG_VIRTUALTRANSACTION:
		case LOCKTAG_SPECULATIVE_TOKEN:
		case LOCKTAG_OBJECT:
		case LOCKTAG_USERLOCK:
		case LOCKTAG_ADVISORY:
			return true;
		default:
			return false;
	}
}

/* Since the first look at this wait.  PostgreSQL's waitStart is a time of day: it only tells waits apart. */
static long
lock_wait_ms(TimestampTz now)
{
	static uint64 last_wait = 0;
	static TimestampTz first_look = 0;
	uint64		wait = pg_atomic_read_u64(&MyProc->waitStart);

	if (wait == 0 || wait != last_wait)
		first_look = now;
	last_wait = wait;
	return ms_since(first_look, now);
}

static void
clear_blockers(void)
{
	MemoryContext old = MemoryContextSwitchTo(clear_context);
	TimestampTz now = mtm_steady_time();
	long		waited_ms = lock_wait_ms(now);
	BlockedProcsData *data = GetBlockerStatusData(MyProcPid);
	int			p;
	int			i;
	int			w;

	if (mtm_am_early_applier)
		mtm_replay_callbacks->check_wait();
	mtm_lockers_let_applier_pass(data);
	for (p = 0; p < data->nprocs; p++)
	{
		const BlockedProcData *me = &data->procs[p];
		const LockInstanceData *locks = &data->locks[me->first_lock];
		LOCKMASK	conflicts = 0;

		for (i = 0; i < me->num_locks; i++)
		{
			if (locks[i].pid == MyProcPid)
				conflicts = GetLockTagsMethodTable(&locks[i].locktag)->conflictTab[locks[i].waitLockMode];
		}
		for (i = 0; i < me->num_locks; i++)
		{
			if (locks[i].pid == MyProcPid || !kept_long(&locks[i].locktag))
				continue;
			if (locks[i].holdMask & conflicts)
				clear_instance(&locks[i], locks[i].holdMask & conflicts, waited_ms, now);
			else if (locks[i].waitLockMode != NoLock &&
					 (LOCKBIT_ON(locks[i].waitLockMode) & conflicts))
			{
				for (w = 0; w < me->num_waiters; w++)
				{
					if (data->waiter_pids[me->first_waiter + w] == locks[i].pid)
						clear_instance(&locks[i], LOCKBIT_ON(locks[i].waitLockMode),
									   waited_ms, now);
				}
			}
		}
	}
	MemoryContextSwitchTo(old);
	MemoryContextReset(clear_context);

	enable_timeout_after(look_again,
						 Min(Max(waited_ms, LOOK_AGAIN_MIN_MS), LOOK_AGAIN_MAX_MS));
}

static void
wait_patiently(void)
{
	MemoryContext old = MemoryContextSwitchTo(clear_context);
	long		waited_ms = lock_wait_ms(mtm_steady_time());

	mtm_merge_wait_report(waited_ms);
	MemoryContextSwitchTo(old);
	MemoryContextReset(clear_context);
	if (max_merge_delay >= 0 && waited_ms >= max_merge_delay)
		clear_blockers();
	/* The reload may be meant to end this wait, but is only processed between two attempts */
	else if (ConfigReloadPending && waited_ms >= RELOAD_MS)
		(void) kill(MyProcPid, SIGINT);
	/* PostgreSQL checks only once, so a session that closed the cycle later would be the victim */
	if (!get_timeout_active(DEADLOCK_TIMEOUT))
		enable_timeout_after(DEADLOCK_TIMEOUT, DEADLOCK_RECHECK_MS);
}

/* Does one of them wait for DDL?  That waits for the merge in turn, which PostgreSQL cannot see. */
static bool
blocker_waits_for_ddl(const BlockedProcsData *data)
{
	ListCell   *lc;

	foreach(lc, mtm_lockers_holders())
	{
		for (const LockInstanceData *lock = data->locks; lock < data->locks + data->nlocks; lock++)
		{
			if (lock->locktag.locktag_type != LOCKTAG_RELATION && lock->holdMask != 0 && lock->pid != MyProcPid &&
				lock->pid != lfirst_int(lc) && mtm_waits_for(lock->pid, lfirst_int(lc)))
				return true;
		}
	}
	return false;
}

/* In an asynchronous cluster.  Returns false if it is no use to wait. */
static bool
pass_ddl(void)
{
	MemoryContext old = MemoryContextSwitchTo(clear_context);
	BlockedProcsData *data = GetBlockerStatusData(MyProcPid);
	bool		deadlock;

	mtm_lockers_let_applier_pass(data);
	deadlock = blocker_waits_for_ddl(data);
	MemoryContextSwitchTo(old);
	MemoryContextReset(clear_context);
	/* a lock can become passable at any time */
	enable_timeout_after(look_again, LOOK_AGAIN_MAX_MS);
	return !deadlock;
}

bool
mtm_clear_log_message(const ErrorData *edata)
{
	static const char lock_message[] = "process %d ";

	if (edata->elevel != LOG || edata->message_id == NULL || clear_context == NULL ||
		strncmp(edata->message_id, lock_message, sizeof(lock_message) - 1) != 0 ||
		strstr(edata->message_id, "%s on %s") == NULL)
		return false;
	if (strstr(edata->message_id, "still waiting for") == NULL)
		return true;
	if (!is_patient() || !pass_ddl())
		clear_blockers();
	else if (mtm_my_procno == mtm_shared->applier_procno)
		wait_patiently();
	return true;
}

void
mtm_clear_settings(void)
{
	DefineCustomIntVariable("multimaster.max_apply_delay",
							"Sets the maximum time that a local query may block the applier.",
							"A query that blocks DDL from another node is canceled after this time.",
							&mtm_max_apply_delay,
							1000, 0, INT_MAX, PGC_SIGHUP, GUC_UNIT_MS, NULL, NULL, NULL);
	DefineCustomIntVariable("multimaster.max_merge_delay",
							"Sets the maximum time that a local transaction may block the merge of an asynchronous cluster.",
							"The transaction is aborted after this time.  -1 waits forever.",
							&max_merge_delay,
							-1, -1, INT_MAX, PGC_SIGHUP, GUC_UNIT_MS, NULL, NULL, NULL);
}
