/*-------------------------------------------------------------------------
 *
 * merge_wait.c
 *		Reports that the applier of an asynchronous cluster is waiting for a lock.
 *
 * One process merges the changes of all nodes, so one lock stops them all.  The status
 * is read from PostgreSQL's lock manager, and so cannot outlast the wait.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "storage/proc.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"

#include "base/compat/proc.h"
#include "base/node/node.h"
#include "replay.h"

#define LOG_PERIOD_MS	60000
/* The chain of blockers may be a deadlock that has yet to be detected */
#define MAX_CHAIN		64

/* The process at the head of the queue; 0 for a prepared transaction, and pid itself if it does not wait */
static int
first_blocker(int pid)
{
	for (int i = 0; i < MAX_CHAIN && pid != 0; i++)
	{
		ArrayType  *blockers = DatumGetArrayTypeP(DirectFunctionCall1(pg_blocking_pids, Int32GetDatum(pid)));

		if (ARR_NDIM(blockers) == 0)
			break;
		pid = *(int32 *) ARR_DATA_PTR(blockers);
	}
	return pid;
}

static bool
is_too_long(long waited_ms)
{
	return mtm_apply_error_timeout >= 0 && waited_ms >= Max(mtm_apply_error_timeout, 1) * 1000L;
}

static char *
describe(int applier, long waited_ms)
{
	int			blocker = first_blocker(applier);

	if (blocker == applier)
		return NULL;
	/* mtm looks for "has kept this node from merging" */
	return psprintf("For %ld s a lock has kept this node from merging what others wrote: %s.", waited_ms / 1000,
					blocker == 0 ? "it is held by a prepared transaction.  See pg_prepared_xacts" :
					psprintf("it is held by process %d.  End that transaction, run SELECT pg_terminate_backend(%d) on node %d, "
							 "or set multimaster.max_merge_delay", blocker, blocker, mtm_my_id()));
}

char *
mtm_merge_wait_sentence(void)
{
	const int	procno = mtm_shared->applier_procno;
	PGPROC	   *applier;
	TimestampTz since;
	long		waited_ms;

	if (procno == MTM_NO_PROC)
		return NULL;
	applier = &ProcGlobal->allProcs[procno];
	since = (TimestampTz) pg_atomic_read_u64(&applier->waitStart);
	if (since == 0 || applier->waitLock == NULL)
		return NULL;
	waited_ms = TimestampDifferenceMilliseconds(since, GetCurrentTimestamp());
	return is_too_long(waited_ms) ? describe(applier->pid, waited_ms) : NULL;
}

void
mtm_merge_wait_report(long waited_ms)
{
	static long logged_ms = 0;
	char	   *sentence;

	Assert(mtm_my_procno == mtm_shared->applier_procno);
	/* replication/async_merge/exchange.c resets it */
	LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
	mtm_shared->member[mtm_my_id()].lag_us = waited_ms * INT64CONST(1000);
	LWLockRelease(mtm_shared->status_lock);

	if (!is_too_long(waited_ms))
		logged_ms = 0;
	else if ((logged_ms == 0 || waited_ms >= logged_ms + LOG_PERIOD_MS) && (sentence = describe(MyProcPid, waited_ms)) != NULL)
	{
		logged_ms = waited_ms;
		ereport(WARNING,
				(errmsg("changes from other nodes are waiting for a lock"),
				 errdetail_internal("%s", sentence)));
	}
}
