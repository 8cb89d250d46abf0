/*-------------------------------------------------------------------------
 *
 * resume.c
 *		SQL functions for a node whose applier has stopped, or that is quarantined.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "fmgr.h"
#include "miscadmin.h"

#include "replication/async_merge/merge.h"
#include "base/node/node.h"
#include "consensus/commit_order/turn.h"

#define POLL_MS		20

PG_FUNCTION_INFO_V1(mtm_divergence);
PG_FUNCTION_INFO_V1(mtm_resume_node);
PG_FUNCTION_INFO_V1(mtm_return_to_service);

Datum
mtm_divergence(PG_FUNCTION_ARGS)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];
	MtmRow		row;

	mtm_require_loaded();
	mtm_rows_begin(&row, fcinfo);
	mtm_members_copy(members);
	for (int id = 1; id <= MTM_MAX_NODES && mtm_my_id() != 0; id++)
	{
		MtmMemberStatus *m = &members[id];
		struct wire_divergence *says = &m->figures.divergence;

		if (id == mtm_my_id())
			mtm_divergence_read(says);
		else if (m->id == 0 || m->referee || !m->connected || !m->status_known)
			continue;
		mtm_row_int(&row, "id", id);
		if (says->stopped_at != 0)
			mtm_row_bigint(&row, "stopped_at", (int64) says->stopped_at);
		mtm_row_bool(&row, "quarantined", says->quarantined);
		mtm_row_int(&row, "unacknowledged", (int32) says->unacknowledged);
		mtm_row_int(&row, "apply_failures", says->apply_failures);
		mtm_rows_add(&row);
	}
	return (Datum) 0;
}

static char *
disabled_reason(void)
{
	char	   *reason = palloc(MTM_REASON_MAX);

	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	strlcpy(reason, mtm_shared->reason, MTM_REASON_MAX);
	LWLockRelease(mtm_shared->status_lock);
	return reason;
}

/* A node that has left consensus receives no entries */
static void
require_consensus(void)
{
	const char *reason = disabled_reason();

	if (reason[0] != '\0' && mtm_divergence_remedy() == NULL && strcmp(reason, disabled_reason()) == 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot resume node %d: %s", mtm_my_id(), reason),
				 errhint("Remove the cause and restart the server, or rebuild the node.")));
}

static void
wait_until_past(uint64 index)
{
	for (;;)
	{
		bool		stopped = mtm_divergence_stopped_again();
		struct wire_divergence state;

		mtm_divergence_read(&state);
		if (state.stopped_at != index)
			return;
		if (stopped)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("node %d still cannot apply log entry %llu: %s",
							mtm_my_id(), (unsigned long long) index, disabled_reason()),
					 errhint("Remove the cause and resume the node again, or rebuild it.")));
		mtm_wait(POLL_MS, MTM_WAIT_ADMIN);
		mtm_require_node();
	}
}

static Datum
resume_merge(FunctionCallInfo fcinfo, bool force)
{
	MtmResumeResult result;
	MtmRow		row;

	if (mtm_shared->disabled)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot resume node %d: %s", mtm_my_id(), disabled_reason()),
				 errhint("Remove the node with mtm.part_node(), and join it again with an empty database.")));
	mtm_merge_resume(force, &result);
	if (result.error[0] != '\0')
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("node %d still cannot merge: %s", mtm_my_id(), result.error),
				 result.skipped + result.without_triggers > 0 ?
				 errdetail("It got past earlier failures, which are recorded in mtm.differences.") : 0,
				 errhint("Remove the cause; the node keeps retrying.")));

	mtm_row_begin(&row, fcinfo);
	mtm_row_text(&row, "outcome", result.skipped > 0 ? "skipped" : result.without_triggers > 0 ? "forced" :
				 result.was_stopped ? "applied" : "not stopped");
	if (result.skipped + result.without_triggers > 0)
		mtm_row_text(&row, "detail", psprintf("changes merged without triggers: %llu, skipped: %llu",
											  (unsigned long long) result.without_triggers, (unsigned long long) result.skipped));
	return mtm_row_result(&row);
}

/* resume_node(retry_only bool).  The request stands even if the call is canceled. */
Datum
mtm_resume_node(PG_FUNCTION_ARGS)
{
	struct wire_divergence state;
	const char *reason;
	uint64		index;
	MtmRow		row;

	mtm_require_node();
	if (mtm_shared->eventual)
		return resume_merge(fcinfo, !PG_GETARG_BOOL(0));
	require_consensus();
	reason = disabled_reason();
	index = mtm_divergence_request(PG_GETARG_BOOL(0) ? MTM_RESUME_RETRY : MTM_RESUME_FORCE);

	mtm_row_begin(&row, fcinfo);
	if (index != 0)
	{
		wait_until_past(index);
		mtm_row_bigint(&row, "log_index", (int64) index);
	}
	mtm_divergence_read(&state);
	mtm_row_text(&row, "outcome", state.quarantined ? "quarantined" : index != 0 ? "applied" : "not stopped");
	if (reason[0] != '\0')
		mtm_row_text(&row, "detail", reason);
	else if (mtm_stuck_too_long())
		mtm_row_text(&row, "detail", psprintf("the applier keeps retrying after this error: %s", mtm_stuck_cause().error));
	return mtm_row_result(&row);
}

/* return_to_service(compared_since int8).  Takes effect at once, whatever becomes of the transaction. */
Datum
mtm_return_to_service(PG_FUNCTION_ARGS)
{
	uint64		applied;
	int64		since;
	XLogRecPtr	lsn;

	mtm_require_node();
	applied = mtm_turn_applied();
	since = PG_ARGISNULL(0) ? (int64) applied : PG_GETARG_INT64(0);
	if (since < 0 || (uint64) since > applied)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("node %d has not applied log entry %lld", mtm_my_id(), (long long) since),
				 errhint("Pass the commit_index that mtm.status() showed before the comparison.")));
	if (mtm_shared->disabled)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot return node %d to service: %s", mtm_my_id(), disabled_reason()),
				 errhint("Resume it with mtm.resume_node() first.")));

	/* the applier commits asynchronously, and a crash must not undo the repair */
	(void) mtm_turn_recorded(&lsn);
	XLogFlush(lsn);
	/* a node that has just started can know the verdict on an entry that it has not applied yet */
	PG_RETURN_BOOL(mtm_quarantine_end((uint64) since) || (PG_ARGISNULL(0) && mtm_quarantine_end(PG_UINT64_MAX)));
}
