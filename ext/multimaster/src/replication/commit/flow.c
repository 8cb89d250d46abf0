/*-------------------------------------------------------------------------
 *
 * flow.c
 *		Flow control: a node that falls behind holds back its own commits.
 *
 * The consensus worker closes the gate when an entry of the log waits for longer
 * than multimaster.max_apply_lag to be applied here, and opens it again at half
 * of that.  The other nodes slow down only if a majority needs this one
 * (throttle.h).
 *
 * F1. A transaction is held before it is proposed, in state OPEN: it can be
 *	   cancelled, and it can be doomed.  The applier never waits for one that
 *	   waits for the applier.
 * F2. The gate is open whenever the worker is not there, or the node is not
 *	   online: whoever passes then is refused for that reason.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "pgstat.h"
#include "storage/condition_variable.h"
#include "storage/latch.h"
#include "utils/guc.h"
#include "utils/timestamp.h"

#include "locks/manager/lock.h"
#include "base/node/node.h"
#include "consensus/commit_order/turn.h"
#include "commit.h"

int			mtm_catchup_slowdown;

/* A pause is told to the server log at most this often */
#define REPORT_PERIOD_US	(60 * USECS_PER_SEC)

#define WAIT_MS				1000

void
mtm_flow_wait(void)
{
	MtmFlow    *flow = &mtm_turn->flow;

	if (!flow->closed)
		return;
	pg_atomic_fetch_add_u32(&flow->waiting, 1);
	pg_atomic_fetch_add_u64(&flow->held, 1);
	PG_TRY();
	{
		for (;;)
		{
			ConditionVariablePrepareToSleep(&flow->opened);
			if (!flow->closed)
				break;
			/* not the condition variable's own sleep: a doom sets the latch */
			mtm_wait_abortable(WAIT_MS, MTM_WAIT_THROTTLE);
		}
		ConditionVariableCancelSleep();
	}
	PG_FINALLY();
	{
		pg_atomic_fetch_sub_u32(&flow->waiting, 1);
	}
	PG_END_TRY();
}

static void
set_gate(bool closed, uint64 lag_ms)
{
	MtmFlow    *flow = &mtm_turn->flow;
	TimestampTz now = GetCurrentTimestamp();
	static TimestampTz reported_at = 0;

	LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
	if (closed)
	{
		flow->closed_at = now;
		flow->pauses++;
	}
	else
		flow->paused_us += Max(now - flow->closed_at, 0);
	flow->closed = closed;
	LWLockRelease(mtm_shared->status_lock);

	if (!closed)
		ConditionVariableBroadcast(&flow->opened);
	else if (mtm_steady_time() >= reported_at + REPORT_PERIOD_US)
	{
		reported_at = mtm_steady_time();
		ereport(LOG,
				(errmsg("commits on this node are throttled: it is %llu ms behind the cluster",
						(unsigned long long) lag_ms),
				 errdetail("The limit is multimaster.max_apply_lag (%d ms).", mtm_max_apply_lag),
				 errhint("See mtm.flow_control.")));
	}
}

void
mtm_flow_control(bool online, uint64 lag_ms)
{
	MtmFlow    *flow = &mtm_turn->flow;
	bool		wanted = online && mtm_max_apply_lag >= 0;

	flow->lag_ms = lag_ms;
	if (!flow->closed && wanted && lag_ms > (uint64) mtm_max_apply_lag)
		set_gate(true, lag_ms);
	else if (flow->closed && (!wanted || lag_ms <= (uint64) mtm_max_apply_lag / 2))
		set_gate(false, lag_ms);
}

void
mtm_flow_init(void)
{
	mtm_throttle_init();
	mtm_throttle_rate_init();
	DefineCustomIntVariable("multimaster.catchup_slowdown",
							"Sets the percentage by which writes on this node may be throttled to let another node catch up.",
							"Writes are throttled only if that node would otherwise take too long.",
							&mtm_catchup_slowdown,
							30, 0, 90, PGC_SIGHUP, 0, NULL, NULL, NULL);
	DefineCustomIntVariable("multimaster.max_apply_lag",
							"Limit for the apply lag of this node and of a majority, enforced by delaying commits.",
							"With -1, commits are delayed only to stay within multimaster.max_log_size.",
							&mtm_max_apply_lag,
							5000, -1, INT_MAX, PGC_SIGHUP, GUC_UNIT_MS, NULL, NULL, NULL);
}
