/*-------------------------------------------------------------------------
 *
 * blockers.c
 *		Finds the processes that wait, directly or indirectly, for a given process's heavyweight
 *		locks.
 *
 * PostgreSQL cannot detect a deadlock in which one process waits for something of ours, because that
 * process is not in any lock's wait queue.  It must check for such a deadlock itself, using these
 * functions.
 *
 */
#include "postgres.h"

#include "miscadmin.h"

#include "base/compat/locks.h"
#include "base/compat/proc.h"
#include "blockers.h"
#include "shared_area.h"

/* As in pg_blocking_pids(), a parallel group counts as its leader */
static int
group_of(const PGPROC *proc)
{
	return mtm_procno(proc->lockGroupLeader != NULL ? proc->lockGroupLeader : proc);
}

/*
 * Adds to the set the waiters for this lock that are blocked by a process in the set, which either holds
 * the lock or is ahead of them in the queue.  Returns true if any was added.
 */
static bool
add_waiters(LOCK *lock, bool *set)
{
	const LOCKMASK *conflicts = GetLocksMethodTable(lock)->conflictTab;
	LOCKMASK	modes = 0;
	bool		added = false;

	mtm_foreach_proclock(lock, held)
	{
		if (held->holdMask != 0 && set[group_of(held->tag.myProc)])
			modes |= held->holdMask;
	}
	for (PGPROC *proc = NULL; (proc = mtm_next_waiter(lock, proc)) != NULL;)
	{
		if (!set[group_of(proc)] && (conflicts[proc->waitLockMode] & modes) != 0)
			set[group_of(proc)] = added = true;
		if (set[group_of(proc)])
			modes |= LOCKBIT_ON(proc->waitLockMode);
	}
	return added;
}

/*
 * Each pass reads every wait queue once.  Calling pg_blocking_pids() instead would take time quadratic
 * in the queue's length for each waiter.
 */
bool *
mtm_waiters_of(const PGPROC *holder)
{
	bool	   *set = palloc0(mtm_process_count() * sizeof(bool));
	bool		added = true;

	for (int i = 0; i < NUM_LOCK_PARTITIONS; i++)
		LWLockAcquire(LockHashPartitionLockByIndex(i), LW_SHARED);
	set[group_of(holder)] = true;
	while (added)
	{
		added = false;
		for (const PGPROC *proc = ProcGlobal->allProcs; proc < ProcGlobal->allProcs + MaxBackends; proc++)
		{
			if (proc->waitLock != NULL && mtm_next_waiter(proc->waitLock, NULL) == proc)
				added |= add_waiters(proc->waitLock, set);
		}
	}
	set[group_of(holder)] = false;
	for (int procno = 0; procno < MaxBackends; procno++)
		set[procno] = set[group_of(&ProcGlobal->allProcs[procno])];
	for (int i = NUM_LOCK_PARTITIONS; --i >= 0;)
		LWLockRelease(LockHashPartitionLockByIndex(i));
	return set;
}

bool
mtm_waits_for(int pid, int holder)
{
	const PGPROC *waiting = BackendPidGetProc(pid);
	const PGPROC *holding = BackendPidGetProc(holder);
	bool	   *waiters;
	bool		result;

	if (waiting == NULL || holding == NULL)
		return false;
	waiters = mtm_waiters_of(holding);
	result = waiters[mtm_procno(waiting)];
	pfree(waiters);
	return result;
}

bool
mtm_waits_for_me(int pid)
{
	return mtm_waits_for(pid, MyProcPid);
}
