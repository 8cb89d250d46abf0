/*-------------------------------------------------------------------------
 *
 * progress.c
 *		mtm.catchup, mtm.flow_control, mtm.stat_throttle and mtm.waits.  They read shared memory
 *		only, hence answer in every state of the node.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/pg_authid_d.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "storage/proc.h"
#include "utils/acl.h"
#include "utils/timestamp.h"

#include "replication/commit/commit.h"
#include "base/node/node.h"
#include "consensus/commit_order/turn.h"

PG_FUNCTION_INFO_V1(mtm_catchup);
PG_FUNCTION_INFO_V1(mtm_flow_control_state);
PG_FUNCTION_INFO_V1(mtm_stat_throttle);
PG_FUNCTION_INFO_V1(mtm_get_waits);

/* What a DBA is to make of this member */
static const char *
advice(const MtmMemberStatus *m, uint64 left)
{
	if (m->lost)
		return "rebuild needed: the others no longer keep the log that it lacks";
	if (!m->connected || !m->status_known)
		return "not connected: bring it back before the log that is kept for it reaches multimaster.max_log_size";
	if (m->state == ORDER_NODE_DISABLED)
		return "disabled: see mtm.status() there";
	if (m->state == ORDER_NODE_STUCK)
		return m->id == mtm_shared->my_id ? "stuck: an error keeps it from applying, see mtm.status()" :
			"stuck: an error keeps it from applying, see mtm.status() there";
	if (m->state == ORDER_NODE_ONLINE || left == 0)
		return "follows";
	if (m->left_s < 0)
		return "not catching up at the current rate";
	return "catching up";
}

Datum
mtm_catchup(PG_FUNCTION_ARGS)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];
	MtmRow		row;

	mtm_require_loaded();
	mtm_rows_begin(&row, fcinfo);
	mtm_members_copy(members);
	for (int i = 1; i <= MTM_MAX_NODES && mtm_shared->my_id != 0; i++)
	{
		const MtmMemberStatus *m = &members[i];
		uint64		left = m->target > m->applied ? m->target - m->applied : 0;
		double		entry_bytes = left > 0 ? (double) m->lag_bytes / left : 0;

		/* a referee applies nothing */
		if (m->id == 0 || m->kind == RAFT_REFEREE)
			continue;
		mtm_row_int(&row, "id", i);
		mtm_row_text(&row, "state", mtm_member_state(m));
		if (m->status_known)
		{
			mtm_row_bigint(&row, "applied_index", m->applied);
			mtm_row_bigint(&row, "target_index", m->target);
			mtm_row_bigint(&row, "entries_left", left);
			mtm_row_bigint(&row, "bytes_left", m->lag_bytes);
			mtm_row_double(&row, "entries_per_second", m->entries_per_s);
			mtm_row_double(&row, "bytes_per_second", m->entries_per_s * entry_bytes);
			if (m->left_s >= 0 && m->connected)
				mtm_row_interval(&row, "time_left", (int64) (m->left_s * USECS_PER_SEC));
			mtm_row_bigint(&row, "log_kept_bytes", m->kept_bytes);
			mtm_row_double(&row, "log_kept_percent",
						   m->kept_bytes * 100.0 / ((double) mtm_max_log_size * 1024 * 1024));
		}
		mtm_row_bool(&row, "rebuild_needed", m->lost);
		mtm_row_text(&row, "advice", advice(m, left));
		mtm_rows_add(&row);
	}
	return (Datum) 0;
}

Datum
mtm_flow_control_state(PG_FUNCTION_ARGS)
{
	MtmRow		row;
	MtmThrottleStats stats;

	mtm_require_loaded();
	mtm_row_begin(&row, fcinfo);
	stats = mtm_throttle_stats();

	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	mtm_row_bigint(&row, "log_bytes", mtm_shared->log_bytes);
	LWLockRelease(mtm_shared->status_lock);

	mtm_row_bool(&row, "enabled", mtm_max_apply_lag >= 0);
	if (mtm_max_apply_lag >= 0)
		mtm_row_interval(&row, "max_apply_lag", (int64) mtm_max_apply_lag * 1000);
	mtm_row_interval(&row, "apply_lag", (int64) mtm_turn->lag_ms * 1000);
	mtm_row_bool(&row, "paused", stats.paused);
	if (stats.paused)
		mtm_row_set(&row, "paused_since", TimestampTzGetDatum(stats.paused_since));
	mtm_row_bigint(&row, "pauses", (int64) stats.pauses);
	mtm_row_int(&row, "waiting", (int32) stats.pause_waiting);
	mtm_row_interval(&row, "paused_time", stats.paused_us);
	mtm_row_bigint(&row, "transactions_held", (int64) stats.pause_waits);
	mtm_row_bigint(&row, "max_log_bytes", (int64) mtm_max_log_size * 1024 * 1024);
	mtm_row_int(&row, "catchup_slowdown", stats.slowdown);
	return mtm_row_result(&row);
}

Datum
mtm_stat_throttle(PG_FUNCTION_ARGS)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];
	MtmRow		row;

	mtm_require_loaded();
	mtm_rows_begin(&row, fcinfo);
	mtm_members_copy(members);
	for (int i = 1; i <= MTM_MAX_NODES && mtm_shared->my_id != 0; i++)
	{
		const MtmMemberStatus *m = &members[i];
		double		work_ms = mtm_throttle_work_ms(i);

		if (m->id == 0 || m->referee)
			continue;
		mtm_row_int(&row, "id", i);
		mtm_row_bool(&row, "is_self", i == mtm_shared->my_id);
		if (mtm_throttled_by(m) != 0)
			mtm_row_int(&row, "throttled_by", mtm_throttled_by(m));
		if (work_ms >= 0)
			mtm_row_interval(&row, "apply_work_left", (int64) Min(work_ms, (double) INT_MAX) * 1000);
		if (i == mtm_shared->my_id)
		{
			MtmThrottleStats stats = mtm_throttle_stats();

			mtm_row_bool(&row, "stopped", stats.stopped);
			mtm_row_int(&row, "waiting", (int32) stats.waiting);
			mtm_row_bigint(&row, "waits", (int64) stats.waits);
			mtm_row_interval(&row, "wait_time", (int64) stats.wait_us);
		}
		mtm_rows_add(&row);
	}
	return (Datum) 0;
}

/* A role sees the waits that it can see in pg_stat_activity */
Datum
mtm_get_waits(PG_FUNCTION_ARGS)
{
	const bool	sees_all = has_privs_of_role(GetUserId(), ROLE_PG_READ_ALL_STATS);
	MtmRow		row;

	mtm_require_loaded();
	mtm_rows_begin(&row, fcinfo);
	for (int procno = 0; procno < MaxBackends; procno++)
	{
		const MtmWaitState wait = mtm_wait_state(procno);
		int			partner = wait.pid;
		int			owner;

		if (wait.waiter == 0 || wait.event == MTM_WAIT_IDLE ||
			(!sees_all && !has_privs_of_role(GetUserId(), ProcGlobal->allProcs[procno].roleId)))
			continue;
		if (partner == 0 && wait.index > mtm_turn_applied() && mtm_turn_owner(&owner))
			partner = mtm_pid_of(owner);
		mtm_row_int(&row, "pid", wait.waiter);
		mtm_row_text(&row, "wait_event", mtm_wait_name(wait.event));
		mtm_row_set(&row, "wait_start", TimestampTzGetDatum(GetCurrentTimestamp() - (mtm_steady_time() - wait.since)));
		if (partner != 0)
			mtm_row_int(&row, "awaited_pid", partner);
		if (wait.node != 0)
			mtm_row_int(&row, "awaited_node", wait.node);
		if (wait.index != 0)
			mtm_row_bigint(&row, "awaited_index", (int64) wait.index);
		mtm_rows_add(&row);
	}
	return (Datum) 0;
}
