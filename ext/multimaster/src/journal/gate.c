/*-------------------------------------------------------------------------
 *
 * gate.c
 *		Tables closed to writers, while definitions change.
 *
 * A transaction that has changed a row is let through to its end; others wait before
 * their first one.  Who closes the tables waits until there is no such transaction.  TRUNCATE
 * and setval() count, as must all that names an object in the journal.
 *
 * Who waits here may have read or locked something before.  If the tables cannot be opened
 * before he ends, he gives way: PostgreSQL's deadlock detector knows nothing of this wait.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "pgstat.h"
#include "storage/spin.h"

#include "../compat/proc.h"
#include "journal.h"

/* How often who waits looks for a deadlock: at first, and at last */
#define LOOK_MIN_MS		100
#define LOOK_MAX_MS		1000

/* As writes[] has it for this process; a commit in a synchronous cluster need not look there */
static bool entered = false;

/* Does anybody wait for this transaction who has to get on before the tables are opened? */
static bool
is_deadlock(void)
{
	MtmJournal *j = mtm_journal;
	int			applier = mtm_shared->applier_procno;
	int		   *pids = palloc(sizeof(int) * (j->n_processes + 3));
	int			n = 0;
	bool		result = false;

	/* who merges what was written before the statement, and the statement */
	if (applier >= 0)
		pids[n++] = ProcGlobal->allProcs[applier].pid;
	SpinLockAcquire(&j->mutex);
	/* its session, here or for another node */
	pids[n++] = j->closed_by;
	pids[n++] = j->allowed;
	/* who was let through */
	for (int i = 0; i < j->n_processes; i++)
	{
		if (j->writes[i])
			pids[n++] = ProcGlobal->allProcs[i].pid;
	}
	SpinLockRelease(&j->mutex);
	for (int i = 0; i < n && !result; i++)
		result = pids[i] != 0 && pids[i] != MyProcPid && mtm_waits_for_me(pids[i]);
	pfree(pids);
	return result;
}

void
mtm_journal_enter(void)
{
	MtmJournal *j = mtm_journal;
	bool		waits = false;
	long		look_ms = LOOK_MIN_MS;

	if (mtm_am_merging || entered)
		return;
	/* it may have been closed before the server started */
	mtm_journal_load();
	for (;;)
	{
		bool		open;

		SpinLockAcquire(&j->mutex);
		open = (j->closed_by == 0 && j->unsettled == 0) || j->allowed == MyProcPid;
		if (open)
			entered = j->writes[mtm_my_procno] = true;
		SpinLockRelease(&j->mutex);
		if (open)
			break;
		if (!waits)
			ConditionVariablePrepareToSleep(&j->gate_changed);
		else if (ConditionVariableTimedSleep(&j->gate_changed, look_ms, PG_WAIT_EXTENSION))
		{
			if (is_deadlock())
				ereport(ERROR,
						(errcode(ERRCODE_T_R_DEADLOCK_DETECTED),
						 errmsg("deadlock detected"),
						 errdetail("This transaction is waiting for DDL to finish on all nodes, and that DDL is waiting for a lock held by this transaction."),
						 errhint("Retry the transaction.")));
			look_ms = Min(look_ms * 2, LOOK_MAX_MS);
		}
		waits = true;
	}
	if (waits)
		ConditionVariableCancelSleep();
}

void
mtm_journal_leave(void)
{
	MtmJournal *j = mtm_journal;

	if (!entered)
		return;
	SpinLockAcquire(&j->mutex);
	entered = j->writes[mtm_my_procno] = false;
	SpinLockRelease(&j->mutex);
	if (j->closed_by != 0)
		ConditionVariableBroadcast(&j->gate_changed);
}
