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
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "../compat/proc.h"
#include "claims_private.h"

#define TICK_MS			100
#define RECHECK_MS		1000
/* A builder retries, so a session is the better victim.  But a cycle may contain no other lock wait. */
#define BUILDER_GRACE_MS	5000
/* Stands for a node's builder, whose pgprocno the other nodes do not know */
#define BUILDER			PG_UINT16_MAX

static uint64 tick_due_ms = 0;

static void
add_wait(StringInfo waits, uint32 waiter, uint32 blocker, uint64 id, uint8 flags)
{
	struct lock_local_wait wait = {waiter, blocker, id, flags};

	appendBinaryStringInfo(waits, (const char *) &wait, sizeof(wait));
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

static bool
is_ahead(const BlockedProcsData *data, const BlockedProcData *blocked, int pid)
{
	for (int i = 0; i < blocked->num_waiters; i++)
	{
		if (data->waiter_pids[blocked->first_waiter + i] == pid)
			return true;
	}
	return false;
}

static void
add_blockers(StringInfo waits, PGPROC *proc, uint64 id, const BlockedProcsData *data, const BlockedProcData *blocked)
{
	const MtmLocker locker = mtm_locker_of(proc);
	const LockInstanceData *locks = &data->locks[blocked->first_lock];
	const bool	due = is_due(proc, &locker);
	LOCKMASK	conflicts = 0;

	for (const LockInstanceData *lock = locks; lock < locks + blocked->num_locks; lock++)
	{
		if (lock->pid == blocked->pid)
			conflicts = GetLockTagsMethodTable(&lock->locktag)->conflictTab[lock->waitLockMode];
	}
	for (const LockInstanceData *lock = locks; lock < locks + blocked->num_locks; lock++)
	{
		const PGPROC *blocker;

		if ((lock->holdMask & conflicts) == 0 &&
			((LOCKBIT_ON(lock->waitLockMode) & conflicts) == 0 || !is_ahead(data, blocked, lock->pid)))
			continue;
		blocker = BackendPidGetProc(lock->pid);
		if (blocker == NULL || session_of(blocker) == session_of(proc))
			continue;
		add_wait(waits, mtm_procno(proc), session_of(blocker), id,
				 mtm_locker_binding_modes(proc, blocker, &lock->locktag, lock->holdMask & conflicts) == 0 ? LOCK_WAIT_SOFT :
				 due ? LOCK_WAIT_DUE : 0);
	}
}

static void
add_waits_of(StringInfo waits, PGPROC *proc)
{
	const MtmLocker locker = mtm_locker_of(proc);
	const uint32 procno = mtm_procno(proc);
	const int	before = waits->len;
	uint64		id = locker.wait_number;

	for (int node = 1; node <= MTM_MAX_NODES; node++)
	{
		if (locker.builders >> node & 1)
			add_wait(waits, procno, LOCK_OWNER_ON(node, BUILDER), id, 0);
	}
	if (locker.overtaker != NULL)
		add_wait(waits, procno, session_of(locker.overtaker), id, 0);
	/* an applier does not wait for long: it aborts its blockers */
	else if (proc->waitLock != NULL && !mtm_locker_is_applier(proc))
	{
		BlockedProcsData *data;

		id = pg_atomic_read_u64(&proc->waitStart);
		data = GetBlockerStatusData(proc->pid);
		for (int i = 0; i < data->nprocs; i++)
		{
			if (data->procs[i].pid == proc->pid)
				add_blockers(waits, proc, id, data, &data->procs[i]);
		}
	}
	if (waits->len > before && session_of(proc) != procno)
		add_wait(waits, session_of(proc), procno, id, 0);
	if (locker.role == MTM_LOCKER_BUILDER)
		add_wait(waits, BUILDER, procno, 0, 0);
}

void
mtm_local_waits_collect(StringInfo waits)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "multimaster waits", ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);

	for (int procno = 0; procno < MaxBackends; procno++)
	{
		add_waits_of(waits, &ProcGlobal->allProcs[procno]);
		MemoryContextReset(context);
	}
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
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

/* lockers.c, L1 and L4, for the waiters that cannot pass by themselves */
static bool
needs_help(const PGPROC *proc, const MtmLocker *locker)
{
	if (locker->role != MTM_LOCKER_PROXY)
		return proc->lockGroupLeader != NULL && mtm_locker_is_applier(proc);
	for (int procno = 0; procno < MaxBackends; procno++)
	{
		const MtmLocker other = mtm_locker_of(&ProcGlobal->allProcs[procno]);

		if (procno != mtm_procno(proc) && other.node == locker->node && other.owner == locker->owner &&
			(other.role == MTM_LOCKER_PROXY || mtm_proc_lxid(&ProcGlobal->allProcs[procno]) != InvalidLocalTransactionId))
			return true;
	}
	return false;
}

bool
mtm_local_waits_tick(uint64 now_ms)
{
	static uint64 check_due_ms = 0;
	bool		suspect = false;

	if (now_ms < mtm_local_waits_next_due())
		return false;
	tick_due_ms = now_ms + TICK_MS;
	for (PGPROC *proc = ProcGlobal->allProcs; proc < ProcGlobal->allProcs + MaxBackends; proc++)
	{
		const int	pid = proc->pid;
		const MtmLocker locker = mtm_locker_of(proc);

		if (locker.role == MTM_LOCKER_PROXY && !mtm_shared->member[locker.node].connected && pid > 0 && proc->pid == pid)
			end_orphaned_proxy(pid, locker.node);
		suspect |= locker.builders != 0 || locker.overtaker != NULL;
		if (proc->waitLock == NULL)
			continue;
		if (needs_help(proc, &locker))
			mtm_locker_end_wait(proc, pg_atomic_read_u64(&proc->waitStart), false);
		suspect |= is_due(proc, &locker);
	}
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
