/*-------------------------------------------------------------------------
 *
 * leadership.c
 *		mtm.set_leader(): hand the leadership over to another node, before work
 *		on this one.
 *
 * The backend leaves its wish in shared memory; the worker takes it, once, and
 * starts the transfer.  A transfer that does not succeed ends by itself after
 * an election timeout, and the wish is made again until the caller's time is
 * over.  While it lasts, proposals wait.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "datatype/timestamp.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/latch.h"
#include "utils/timestamp.h"

#include "base/node/node.h"
#include "member_change.h"

#define POLL_MS		20

PG_FUNCTION_INFO_V1(mtm_set_leader);

/* What the status lock protects, for one decision */
static void
look(int target, int *leader, bool *can_lead)
{
	const MtmMemberStatus *m = &mtm_shared->member[target];

	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	*leader = mtm_shared->leader;
	*can_lead = m->id != 0 && m->kind == RAFT_VOTER && m->connected && m->status_known &&
		m->state == ORDER_NODE_ONLINE;
	LWLockRelease(mtm_shared->status_lock);
}

/* set_leader(node int, timeout interval): true when it leads, false at timeout */
Datum
mtm_set_leader(PG_FUNCTION_ARGS)
{
	int			target = PG_GETARG_INT32(0);
	Interval   *timeout = PG_GETARG_INTERVAL_P(1);
	TimestampTz end;
	TimestampTz next_wish = 0;
	int			leader;
	bool		can_lead;

	mtm_require_node();
	mtm_needs_log("mtm.set_leader()", "An asynchronous cluster has no leader.");
	if (target < 1 || target > MTM_MAX_NODES)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("invalid node: %d", target),
				 errhint("mtm.nodes() lists the nodes.")));
	end = TimestampTzPlusMilliseconds(mtm_steady_time(), mtm_timeout_ms(timeout));
	for (;;)
	{
		TimestampTz now = mtm_steady_time();

		CHECK_FOR_INTERRUPTS();
		look(target, &leader, &can_lead);
		if (leader == target)
			PG_RETURN_BOOL(true);
		if (now >= end)
			PG_RETURN_BOOL(false);
		if (!can_lead)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("node %d cannot become the leader", target),
					 errdetail("It is not a voting data node, or this node does not see it as online."),
					 errhint("See mtm.nodes() for the state of each node.")));
		if (leader != 0 && leader != mtm_my_id())
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("this node is not the leader"),
					 errhint("Call the function on node %d.", leader)));
		if (leader != 0 && now >= next_wish)
		{
			pg_atomic_write_u32(&mtm_shared->transfer_to, target);
			mtm_wake_worker();
			/* as long as a transfer may take */
			next_wish = TimestampTzPlusMilliseconds(now, 2 * mtm_heartbeat_recv_timeout);
		}
		mtm_wait(POLL_MS, MTM_WAIT_ADMIN);
	}
}
