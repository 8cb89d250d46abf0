/*-------------------------------------------------------------------------
 *
 * wait.c
 *		Waits until changes have been merged, on this node or on the others.
 *
 * A position is a value of a node's logical clock (clock.c).  It covers all changes that were visible
 * on that node when the position was obtained.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "fmgr.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/spin.h"
#include "utils/timestamp.h"

#include "journal.h"

PG_FUNCTION_INFO_V1(mtm_journal_position);
PG_FUNCTION_INFO_V1(mtm_wait_for_others);

void
mtm_require_asynchronous_node(const char *hint)
{
	mtm_require_started();
	if (mtm_shared->my_id == 0 || !mtm_shared->eventual)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this server is not a node of an asynchronous cluster"),
				 hint != NULL ? errhint("%s", hint) : 0));
}

static void
require_eventual(void)
{
	mtm_require_loaded();
	mtm_require_asynchronous_node("In a synchronous cluster, use mtm.wait_for().");
	mtm_journal_load();
}

/* Returns this node's current position, for which a client can then wait */
Datum
mtm_journal_position(PG_FUNCTION_ARGS)
{
	merge_version newest;

	require_eventual();
	(void) mtm_numbers_settled();
	SpinLockAcquire(&mtm_journal->mutex);
	newest = mtm_journal->clock;
	SpinLockRelease(&mtm_journal->mutex);
	/* The caller is likely to wait for this position, so send the entries at once */
	mtm_journal_skip_send_delay();
	PG_RETURN_INT64(newest);
}

/*
 * Returns the position up to which node "only" has confirmed merging our changes.  If "only" is 0,
 * returns the minimum over all other active members.
 */
static merge_version
confirmed_by(int only)
{
	merge_version lowest = PG_INT64_MAX;

	SpinLockAcquire(&mtm_journal->mutex);
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (mtm_shared->member[i].id != 0 && i != mtm_shared->my_id &&
			(i == only || (only == 0 && mtm_shared->member[i].kind == RAFT_VOTER)))
			lowest = Min(lowest, mtm_journal->confirmed[i]);
	}
	SpinLockRelease(&mtm_journal->mutex);
	return lowest;
}

bool
mtm_others_have_merged(merge_version position)
{
	return confirmed_by(0) >= position;
}

/* Returns the position up to which we have merged that node's changes; PG_INT64_MAX if no more can arrive */
static merge_version
merged_from(int node)
{
	merge_version upto;

	SpinLockAcquire(&mtm_journal->mutex);
	upto = node == mtm_shared->my_id || (mtm_journal->collected & MTM_RETIRED_NODE(node)) != 0 ?
		PG_INT64_MAX : mtm_journal->upto[node];
	SpinLockRelease(&mtm_journal->mutex);
	return upto;
}

/*
 * Waits until "position" is reached, and returns false on timeout; -1 means no limit.  If "there" is
 * true, we wait for the given node, or all others if it is 0, to merge our changes.  Otherwise we wait
 * for this node to merge the given node's changes.
 */
static bool
wait_until(bool there, int node, merge_version position, int64 timeout_ms)
{
	TimestampTz until = TimestampTzPlusMilliseconds(mtm_steady_time(), timeout_ms);
	bool		reached;

	ConditionVariablePrepareToSleep(&mtm_journal->progressed);
	while (!(reached = (there ? confirmed_by(node) : merged_from(node)) >= position))
	{
		long		left = timeout_ms < 0 ? 1000 : TimestampDifferenceMilliseconds(mtm_steady_time(), until);

		if (left <= 0)
			break;
		mtm_wait(Min(left, 1000), MTM_WAIT_APPLY,.node = node,.cv = &mtm_journal->progressed);
	}
	ConditionVariableCancelSleep();
	return reached;
}

bool
mtm_wait_merged(int node, merge_version position, int64 timeout_ms)
{
	return wait_until(false, node, position, timeout_ms);
}

static void
check_node(int node)
{
	if (node < 1 || node > MTM_MAX_NODES || mtm_shared->member[node].id == 0)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("there is no node %d", node),
				 errhint("See mtm.members.")));
}

/*
 * wait_for_others(position int8, timeout interval, node int)
 *
 * Waits until that node, or all others if it is null, has merged our changes up to the position.
 */
Datum
mtm_wait_for_others(PG_FUNCTION_ARGS)
{
	if (PG_ARGISNULL(0))
		PG_RETURN_NULL();
	require_eventual();
	if (!PG_ARGISNULL(2))
		check_node(PG_GETARG_INT32(2));
	PG_RETURN_BOOL(wait_until(true, PG_ARGISNULL(2) ? 0 : PG_GETARG_INT32(2), PG_GETARG_INT64(0),
							  PG_ARGISNULL(1) ? -1 : Max(0, mtm_timeout_ms(PG_GETARG_INTERVAL_P(1)))));
}
