/*-------------------------------------------------------------------------
 *
 * throttle_rate.c
 *		Connects flow control (core/flow) to the applier and the consensus worker.
 *
 * The applier counts its working time, which the worker sends to the other members
 * with its status.  From their reports the worker computes the limits for this node's
 * sessions.  Nobody is queued while the worker is gone or the node is not online:
 * commits are refused then, and should be told so at once.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "utils/guc.h"
#include "utils/memutils.h"

#include "consensus/raft_log/log.h"
#include "consensus/commit_order/turn.h"
#include "commit.h"

int			mtm_max_apply_lag;
static int	catchup_slowdown;

#define DECIDE_MS			20
/* Progress is reported this often whatever the heartbeat, and sooner with a backlog */
#define REPORT_MS			100
#define REPORT_BEHIND_MS	40
/* Throttling is shown for this long after the last wait */
#define SHOW_MS				2000
#define LOG_PERIOD_MS		60000

typedef struct RateShared
{
	slock_t		mutex;			/* protects all fields; a leaf */
	uint64		apply_index;	/* written by the applier */
	uint64		apply_us;
	uint8		throttled_by;	/* written by the worker */
	double		work_ms[MTM_MAX_NODES + 1];
} RateShared;

static RateShared *shared;

/* Applier: its working time is counted up to here */
static TimestampTz counted_until;

/* Worker */
static struct flow *flow;		/* NULL once it has left consensus */
static uint64 reported_index = 0;

/* ---- the applier ---- */

void
mtm_throttle_apply_begins(void)
{
	counted_until = mtm_steady_time();
}

void
mtm_throttle_apply_reached(uint64 index)
{
	TimestampTz now = mtm_steady_time();

	SpinLockAcquire(&shared->mutex);
	shared->apply_index = index;
	shared->apply_us += now - counted_until;
	SpinLockRelease(&shared->mutex);
	counted_until = now;
}

/* ---- the consensus worker ---- */

void
mtm_throttle_start(uint64 applied)
{
	flow = MemoryContextAlloc(TopMemoryContext, sizeof(*flow));
	flow_init(flow, applied);
}

void
mtm_throttle_decided(uint64 index, const struct wire_entry *txn)
{
	uint64		bytes;

	if (flow == NULL)
		return;
	if (txn == NULL)
	{
		backlog_add(&flow->backlog, index, 0, 0);
		return;
	}
	/* DDL goes ahead in fragments however small it is, so its last one is not full */
	bytes = (uint64) txn->n_fragments * MTM_FRAGMENT_BYTES + wire_entry_plain_len(txn);
	if (txn->n_fragments > 0 && txn->len == 0)
		bytes -= MTM_FRAGMENT_BYTES;
	backlog_add(&flow->backlog, index, txn->txid.origin, backlog_weight(bytes));
}

static struct flow_report
report_of(const struct wire_status *says, bool referee, struct log_store *store)
{
	/* A member that reports no figures has a limit of 0. */
	uint64		limit_mb = Min(says->figures.max_log_mb ? says->figures.max_log_mb : PG_UINT32_MAX, mtm_max_log_size);
	uint64		bytes = log_bytes_from(store, says->applied + 1);

	return (struct flow_report) {
		.present = true,
		.online = says->state == ORDER_NODE_ONLINE,
		.referee = referee,
		.epoch = says->epoch,
		.delay_ms = 2 * REPORT_MS,
		.log_last = says->log_last,
		.applied = says->applied,
		.apply_index = says->figures.apply_index,
		.apply_us = says->figures.apply_us,
		.log_used = (double) bytes / (limit_mb * 1024 * 1024)
	};
}

/* The worker alone writes the members, so it reads them without the lock */
static void
collect_reports(struct flow_input *in, const struct order *order, struct log_store *store)
{
	const bool	online = mtm_shared->node_state == ORDER_NODE_ONLINE;

	in->own_lag_ms = online ? mtm_turn->lag_ms : 0;
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		const MtmMemberStatus *m = &mtm_shared->member[id];
		const struct order_peer *peer = order_peer(order, id);

		if (m->id != 0 && id != in->self && peer->up && peer->known &&
			(peer->status.state == ORDER_NODE_RECOVERY || peer->status.state == ORDER_NODE_CATCHUP))
			in->catchup_lag_us[id] = Max(peer->status.apply_lag_us, 0);
		if (!online || m->id == 0 || m->kind == RAFT_LEARNER)
			continue;
		in->voters++;
		if (id != in->self && m->connected && m->status_known && m->state != ORDER_NODE_DISABLED)
			in->report[id] = report_of(&peer->status, m->referee, store);
	}
}

static void
report_progress(struct order *order, uint64 now_ms)
{
	static uint64 reported_ms = 0;
	static bool was_behind = false;
	const MtmMemberStatus *self = &mtm_shared->member[mtm_shared->my_id];
	uint64		index = Max(self->applied, self->figures.apply_index);
	bool		behind = mtm_turn->lag_ms >= REPORT_BEHIND_MS;
	int			period_ms = behind || was_behind ? REPORT_BEHIND_MS : REPORT_MS;

	if (index == reported_index || period_ms >= mtm_heartbeat_send_timeout || now_ms < reported_ms + period_ms)
		return;
	reported_ms = now_ms;
	reported_index = index;
	was_behind = behind;
	order_push_status(order);
}

static void
log_throttling(int pacer, uint64 now_ms)
{
	static uint64 next_ms = 0;

	if (now_ms < next_ms)
		return;
	next_ms = now_ms + LOG_PERIOD_MS;
	ereport(LOG,
			(errmsg("writes on this node are throttled because node %d cannot apply them fast enough", pacer),
			 errdetail("That node is needed for a majority, and has %llu kB left to apply, an estimated %.1f s of work.",
					   (unsigned long long) (mtm_shared->member[pacer].lag_bytes / 1024),
					   flow->member[pacer].work_ms / 1000),
			 errhint("See mtm.stat_throttle.")));
}

static void
log_pause(uint64 now_ms)
{
	static uint64 next_ms = 0;

	if (now_ms < next_ms)
		return;
	next_ms = now_ms + LOG_PERIOD_MS;
	ereport(LOG,
			(errmsg("commits on this node are throttled: it is %llu ms behind the cluster",
					(unsigned long long) mtm_turn->lag_ms),
			 errdetail("The limit is multimaster.max_apply_lag (%d ms).", mtm_max_apply_lag),
			 errhint("See mtm.flow_control.")));
}

/* members is NULL if there are no estimates */
static void
publish(uint8 throttled_by, const struct flow_member *members)
{
	SpinLockAcquire(&shared->mutex);
	shared->throttled_by = throttled_by;
	for (int id = 1; id <= MTM_MAX_NODES; id++)
		shared->work_ms[id] = members != NULL && members[id].known ? members[id].work_ms : -1;
	SpinLockRelease(&shared->mutex);
}

/* Equally slow nodes set the pace by turns; keep naming the same one */
static uint8
pacer_to_show(uint8 pacer)
{
	static uint8 shown = 0;
	const struct flow_member *before = &flow->member[shown];
	double		pressure = flow->member[pacer].pressure;

	if (pacer == 0 || !before->known || before->pressure < pressure / 2 || before->pressure > pressure * 2)
		shown = pacer;
	return shown;
}

static void
decide(const struct order *order, struct log_store *store, uint64 now_ms)
{
	static uint64 waits_before = 0;
	static uint64 show_until_ms = 0;
	MtmThrottleStats stats = mtm_throttle_stats();
	struct flow_input in = {
		.self = mtm_shared->my_id,
		.max_lag_ms = mtm_max_apply_lag,
		.max_slowdown = catchup_slowdown,
		.waited = stats.waiting > 0 || stats.waits != waits_before
	};
	struct flow_decision decision;

	waits_before = stats.waits;
	collect_reports(&in, order, store);
	decision = flow_decide(flow, &in, now_ms);
	mtm_throttle_set(&decision);
	if (decision.paused && !stats.paused)
		log_pause(now_ms);

	/* a limit that no session reaches is not worth anybody's attention */
	if (decision.pacer != 0 && (in.waited || decision.rate == 0))
	{
		show_until_ms = now_ms + SHOW_MS;
		log_throttling(decision.pacer, now_ms);
	}
	publish(pacer_to_show(now_ms < show_until_ms ? decision.pacer : 0), flow->member);
}

void
mtm_throttle_tick(struct order *order, struct log_store *store, uint64 now_ms)
{
	if (flow == NULL)
		return;
	report_progress(order, now_ms);
	if (now_ms >= flow->decided_ms + DECIDE_MS)
		decide(order, store, now_ms);
}

/* An idle worker sleeps for a whole heartbeat, which may be long */
uint64
mtm_throttle_next_due(void)
{
	if (flow == NULL)
		return PG_UINT64_MAX;
	if (flow->throttling || flow->paused || (mtm_max_apply_lag >= 0 && mtm_turn->lag_ms > (uint64) mtm_max_apply_lag) ||
		(mtm_heartbeat_send_timeout > REPORT_MS && reported_index < flow->backlog.end.index))
		return flow->decided_ms + REPORT_BEHIND_MS;
	return PG_UINT64_MAX;
}

void
mtm_throttle_end(void)
{
	static const struct flow_decision none = {0};

	if (flow != NULL)
		pfree(flow);
	flow = NULL;
	mtm_throttle_set(&none);
	publish(0, NULL);
}

/* ---- anybody ---- */

void
mtm_throttle_figures(struct wire_figures *figures)
{
	figures->max_log_mb = mtm_max_log_size;
	SpinLockAcquire(&shared->mutex);
	figures->apply_index = shared->apply_index;
	figures->apply_us = shared->apply_us;
	figures->throttled_by = shared->throttled_by;
	SpinLockRelease(&shared->mutex);
}

int
mtm_throttled_by(const MtmMemberStatus *m)
{
	return m->id != 0 && m->connected && m->status_known ? m->figures.throttled_by : 0;
}

double
mtm_throttle_work_ms(int id)
{
	double		work_ms;

	Assert(id >= 1 && id <= MTM_MAX_NODES);
	SpinLockAcquire(&shared->mutex);
	work_ms = shared->work_ms[id];
	SpinLockRelease(&shared->mutex);
	return work_ms;
}

static void
init_memory(void *memory)
{
	shared = memory;
	SpinLockInit(&shared->mutex);
	publish(0, NULL);
}

void
mtm_throttle_rate_init(void)
{
	mtm_shared_area_add("multimaster throttle rate", sizeof(RateShared), 0, init_memory);
	DefineCustomIntVariable("multimaster.catchup_slowdown",
							"Sets the percentage by which writes on this node may be throttled to let another node catch up.",
							"Writes are throttled only if that node would otherwise take too long.",
							&catchup_slowdown,
							30, 0, 90, PGC_SIGHUP, 0, NULL, NULL, NULL);
	DefineCustomIntVariable("multimaster.max_apply_lag",
							"Limit for the apply lag of this node and of a majority, enforced by delaying commits.",
							"With -1, commits are delayed only to stay within multimaster.max_log_size.",
							&mtm_max_apply_lag,
							5000, -1, INT_MAX, PGC_SIGHUP, GUC_UNIT_MS, NULL, NULL, NULL);
}
