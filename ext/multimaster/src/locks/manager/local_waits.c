/*-------------------------------------------------------------------------
 *
 * local_waits.c
 *		This node's part of the deadlock check across nodes (core/lock, M9).
 *
 * A process that works for a session of another node connects the wait graphs of the two nodes.  Such a
 * cycle may contain no claim, so the consensus worker asks for checks while these processes exist.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <signal.h>

#include "miscadmin.h"
#include "nodes/bitmapset.h"
#include "utils/timestamp.h"

#include "core/lock/lock_queue.h"
#include "base/compat/locks.h"
#include "base/compat/proc.h"
#include "claims_private.h"

#define TICK_MS			100
#define RECHECK_MS		1000
/* A builder retries, so a session is the better victim.  But a cycle may contain no other lock wait. */
#define BUILDER_GRACE_MS	5000

static uint64 tick_due_ms = 0;

StaticAssertDecl(MAX_LOCKMODES <= LOCK_QUEUE_MODES, "a queue must have room for all lock modes");

static void
append_wait(void *waits, struct lock_local_wait wait)
{
	appendBinaryStringInfo(waits, (const char *) &wait, sizeof(wait));
}

static void
add_wait(StringInfo waits, uint32 waiter, uint32 blocker, uint64 id)
{
	append_wait(waits, (struct lock_local_wait) {waiter, blocker, id, 0});
}

/* The session that has to go on before this process releases its locks */
static uint32
session_of(const PGPROC *proc)
{
	const PGPROC *leader = *(PGPROC *const volatile *) &proc->lockGroupLeader;
	const MtmLocker locker = mtm_locker_of(leader != NULL ? leader : proc);

	return locker.node != 0 ? LOCK_OWNER_ON(locker.node, locker.owner) : (uint32) mtm_procno(leader != NULL ? leader : proc);
}

static bool
is_due(PGPROC *proc, const MtmLocker *locker)
{
	TimestampTz began = pg_atomic_read_u64(&proc->waitStart);
	int64		timeout = locker->deadlock_timeout != 0 ? locker->deadlock_timeout : DeadlockTimeout;

	if (locker->role == MTM_LOCKER_BUILDER)
		timeout = (int64) DeadlockTimeout + BUILDER_GRACE_MS;
	/* a time of day, so the clock may have been set back */
	return began != 0 && llabs(GetCurrentTimestamp() - began) / 1000 >= timeout;
}

/* The caller has locked the partition */
static void
read_queue(struct lock_queue *queue, LOCK *lock)
{
	mtm_foreach_proclock(lock, held)
	{
		const PGPROC *proc = held->tag.myProc;

		/* a prepared transaction waits for nobody */
		if (held->holdMask != 0 && mtm_procno(proc) < MaxBackends)
			queue->holder[queue->n_holders++] = (struct lock_queue_holder)
			{
				session_of(proc), held->holdMask, mtm_locker_modes_in_use(proc, &lock->tag, held->holdMask)
			};
	}
	for (PGPROC *proc = NULL; (proc = mtm_next_waiter(lock, proc)) != NULL;)
	{
		const MtmLocker locker = mtm_locker_of(proc);

		/* an applier does not wait for long: it aborts its blockers */
		queue->waiter[queue->n_waiters++] = (struct lock_queue_waiter)
		{
			.id = pg_atomic_read_u64(&proc->waitStart), .session = session_of(proc), .owner = mtm_procno(proc),
			.conflicts = mtm_locker_is_applier(proc) ? 0 : GetLocksMethodTable(lock)->conflictTab[proc->waitLockMode],
			.mode = proc->waitLockMode, .due = is_due(proc, &locker)
		};
	}
	Assert(queue->n_holders <= queue->n_owners && queue->n_waiters <= queue->n_owners);
}

/* A queue is reported once, by its head.  One that is moving may be missed, but the checks are repeated. */
static void
add_queue_headed_by(struct lock_queue *queue, const PGPROC *proc)
{
	uint32		hash;
	LOCK	   *lock = mtm_locker_awaited_lock(proc, LW_SHARED, &hash);

	if (lock == NULL)
		return;
	queue->n_holders = queue->n_waiters = 0;
	if (mtm_next_waiter(lock, NULL) == proc)
		read_queue(queue, lock);
	LWLockRelease(LockHashPartitionLock(hash));
	lock_queue_report(queue);
}

/* Stands for a node's builder in the database of that process, because the other nodes do not know its pgprocno */
static uint32
builder_for(const PGPROC *proc)
{
	return PG_UINT16_MAX - mtm_db_by_oid(proc->databaseId).id % LOCK_QUEUE_RESERVED;
}

/* The waits that PostgreSQL does not know */
static void
add_other_waits(StringInfo waits, PGPROC *proc)
{
	const MtmLocker locker = mtm_locker_of(proc);
	const uint32 procno = mtm_procno(proc);
	const bool	queued = proc->waitLock != NULL;

	for (int node = 1; locker.builders != 0 && node <= MTM_MAX_NODES; node++)
	{
		if (locker.builders >> node & 1)
			add_wait(waits, procno, LOCK_OWNER_ON(node, builder_for(proc)), locker.wait_number);
	}
	if (locker.overtaker != NULL)
		add_wait(waits, procno, session_of(locker.overtaker), locker.wait_number);
	if ((queued || locker.builders != 0 || locker.overtaker != NULL) && session_of(proc) != procno)
		add_wait(waits, session_of(proc), procno, queued ? pg_atomic_read_u64(&proc->waitStart) : locker.wait_number);
	if (locker.role == MTM_LOCKER_BUILDER)
		add_wait(waits, builder_for(proc), procno, 0);
}

void
mtm_local_waits_collect(StringInfo waits)
{
	struct lock_queue queue = {.n_owners = mtm_process_count(),.report = append_wait,.arg = waits};

	queue.holder = palloc(queue.n_owners * sizeof(*queue.holder));
	queue.waiter = palloc(queue.n_owners * sizeof(*queue.waiter));
	for (PGPROC *proc = ProcGlobal->allProcs; proc < ProcGlobal->allProcs + MaxBackends; proc++)
	{
		add_queue_headed_by(&queue, proc);
		add_other_waits(waits, proc);
	}
	pfree(queue.holder);
	pfree(queue.waiter);
}

/* Its connection would stay open if that node is frozen or cut off */
static void
end_orphaned_proxy(int pid, int node)
{
	static int	last_pid = 0;

	if (pid == last_pid)
		return;
	last_pid = pid;
	ereport(LOG,
			(errmsg("terminating process %d, which holds table locks for node %d, because that node is not connected",
					pid, node)));
	(void) kill(pid, SIGTERM);
}

/* The sessions of other nodes for which several processes work here */
static Bitmapset *
find_shared_sessions(void)
{
	Bitmapset  *seen = NULL;
	Bitmapset  *shared = NULL;

	for (const PGPROC *proc = ProcGlobal->allProcs; proc < ProcGlobal->allProcs + MaxBackends; proc++)
	{
		const MtmLocker locker = mtm_locker_of(proc);
		const int	session = LOCK_OWNER_ON(locker.node, (uint16) locker.owner);

		if (locker.node == 0 || (locker.role != MTM_LOCKER_PROXY && mtm_proc_lxid(proc) == InvalidLocalTransactionId))
			continue;
		if (bms_is_member(session, seen))
			shared = bms_add_member(shared, session);
		seen = bms_add_member(seen, session);
	}
	bms_free(seen);
	return shared;
}

/* lockers.c, L4: a proxy cannot pass by itself */
static bool
needs_help(const MtmLocker *locker, const Bitmapset *shared_sessions)
{
	return locker->role == MTM_LOCKER_PROXY && bms_is_member(LOCK_OWNER_ON(locker->node, (uint16) locker->owner), shared_sessions);
}

bool
mtm_local_waits_tick(uint64 now_ms)
{
	static uint64 check_due_ms = 0;
	bool		suspect = false;
	Bitmapset  *shared_sessions;

	if (now_ms < mtm_local_waits_next_due())
		return false;
	tick_due_ms = now_ms + TICK_MS;
	mtm_lockers_let_workers_pass();
	mtm_autovacuum_clear_waits();
	shared_sessions = find_shared_sessions();
	for (PGPROC *proc = ProcGlobal->allProcs; proc < ProcGlobal->allProcs + MaxBackends; proc++)
	{
		const int	pid = proc->pid;
		const MtmLocker locker = mtm_locker_of(proc);

		if (locker.role == MTM_LOCKER_PROXY && !mtm_shared->member[locker.node].connected && pid > 0 && proc->pid == pid)
			end_orphaned_proxy(pid, locker.node);
		suspect |= locker.builders != 0 || locker.overtaker != NULL;
		if (proc->waitLock == NULL)
			continue;
		if (needs_help(&locker, shared_sessions))
			mtm_locker_end_wait(proc, pg_atomic_read_u64(&proc->waitStart), false);
		suspect |= is_due(proc, &locker);
	}
	bms_free(shared_sessions);
	if (!suspect || now_ms < check_due_ms)
		return false;
	check_due_ms = now_ms + RECHECK_MS;
	return true;
}

uint64
mtm_local_waits_next_due(void)
{
	return mtm_lockers_are_active() ? tick_due_ms : PG_UINT64_MAX;
}
