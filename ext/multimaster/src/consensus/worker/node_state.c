/*-------------------------------------------------------------------------
 *
 * node_state.c
 *		Whether this node may serve clients.
 *
 * S1. A node becomes online only when it has applied all that was committed
 *	   anywhere at a moment when it had nearly caught up (the barrier): what its
 *	   own clients saw before a crash, what other nodes acknowledged while it was
 *	   cut off.
 * S2. It is left behind when it lacks an entry that a majority of online nodes applied more
 *	   than max_online_lag ago.  A node therefore only leaves for a majority that is ahead of
 *	   it, and nodes that lag together stay online: flow control sees to those.  It returns
 *	   by S1 once it has kept up for a time, which doubles with each relapse.  A slow
 *	   trigger extends the limit until it would be canceled, so that a problem of one table does
 *	   not take the node out of service.
 * S3. It stays online through an election, but without a majority no longer than
 *	   heartbeat_recv_timeout.
 * S4. A node that did not run for longer than that (clock.h) asks for a new
 *	   barrier.  If it is far from it, the others went on without it, and S1
 *	   holds again; if not, all stood still, and no client need know.
 * S5. A learner serves nobody: it may be taken out again.
 * S6. Nor does a node that cannot apply the log: it shows old rows.
 *	   When it gets further, S1 holds again.
 * S7. A leader counts only when its log is known to contain all that is committed
 *	   here.  Until then its indexes may belong to another history (raft.h, D6).
 * S8. A quarantined node does not serve (node/divergence.c).  Afterwards S1 holds again.
 * S9. Nor does one whose indexes may have been built with other collations (admin/setup_check/match.h, M1).
 * S10. Before it becomes online, it takes the table locks of other nodes' sessions (locks/tables/rejoin.c).
 * S11. DDL waits for it only once the other nodes have heard that it is online.  It may therefore lack
 *	   acknowledged DDL until it has applied what was committed by then.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "utils/guc.h"

#include "base/node/node.h"
#include "clock.h"
#include "database.h"
#include "node_state.h"
#include "progress.h"

/* behind by no more than this many entries: nearly online, respectively catching up */
#define ONLINE_LAG_ENTRIES		256
#define CATCHUP_LAG_ENTRIES		100000
/* contexts of the reads: no process has this number */
#define BARRIER_CTX				((UINT64CONST(1) << MTM_PROCNO_BITS) - 1)

/* S2, in multiples of the lag limit */
#define MAX_PROBATION			16
#define RELAPSE_WITHIN			60
#define STALL_WITH_REFEREE		2
/* S2: with less lag than this, the delay caused by a trigger is over */
#define KEEPS_UP_MS				500
/* Longer than S10 can take */
#define EXCUSE_WAIT_MS			10000
#define EXCUSE_POLL_MS			10

typedef enum LagState
{
	LAG_NONE,
	LAG_LEFT_BEHIND,
	LAG_EXCUSED					/* left behind, but needs no probation */
} LagState;

static int	max_online_lag;		/* ms */

/* In shared memory; a referee has none */
typedef struct NodeStateShared
{
	pg_atomic_uint32 lag_state;
	pg_atomic_uint64 return_index;	/* S11 */
} NodeStateShared;

static NodeStateShared *shared = NULL;

static bool online = false;
static uint64 quorum_seen_ms = 0;	/* leader known and majority in reach; 0: never yet */
static uint64 missed_ms = 0;	/* by the clock, when last looked at */

/* S1, S4: the leader tells it, as for a strong read */
static enum
{
	BARRIER_NONE,
	BARRIER_ASKED,
	BARRIER_KNOWN
}			barrier_state = BARRIER_NONE;
static uint64 barrier_index;	/* BARRIER_KNOWN */
static uint64 barrier_ctx = BARRIER_CTX;
static bool in_doubt = false;	/* S4: online, until the barrier is known */

static void
ask_for_barrier(struct order *order, uint64 now_ms)
{
	if (barrier_state != BARRIER_NONE)
		return;
	barrier_state = BARRIER_ASKED;
	barrier_ctx += UINT64CONST(1) << MTM_PROCNO_BITS;
	order_read(order, barrier_ctx, now_ms);
}

bool
mtm_node_state_read_done(uint64 ctx, bool ok, uint64 index)
{
	if (ctx != barrier_ctx)
		return false;
	if (barrier_state == BARRIER_ASKED)
	{
		barrier_state = ok ? BARRIER_KNOWN : BARRIER_NONE;
		barrier_index = index;
	}
	return true;
}

/* S4 */
static void
look_at_clock(void)
{
	uint64		missed = mtm_clock_missed_ms();

	if (online && missed > missed_ms + (uint64) mtm_heartbeat_recv_timeout)
	{
		in_doubt = true;
		barrier_state = BARRIER_NONE;
	}
	missed_ms = missed;
}

static bool
still_online(struct order *order, uint64 applied, uint64 now_ms)
{
	if (!in_doubt)
		return true;
	ask_for_barrier(order, now_ms);
	if (barrier_state != BARRIER_KNOWN)
		return true;
	in_doubt = false;
	return applied + ONLINE_LAG_ENTRIES >= barrier_index;
}

/* ---- S2 ---- */

bool
mtm_is_left_behind(void)
{
	return shared != NULL && pg_atomic_read_u32(&shared->lag_state) != LAG_NONE && !mtm_serves();
}

void
mtm_excuse_lag(void)
{
	uint32		expected = LAG_LEFT_BEHIND;

	(void) pg_atomic_compare_exchange_u32(&shared->lag_state, &expected, LAG_EXCUSED);
	for (int ms = 0; ms < EXCUSE_WAIT_MS && mtm_is_left_behind(); ms += EXCUSE_POLL_MS)
		mtm_wait(EXCUSE_POLL_MS, MTM_WAIT_MAINTENANCE);
}

static void
set_lag_state(LagState state)
{
	if (shared != NULL)
		pg_atomic_write_u32(&shared->lag_state, state);
}

/*
 * The highest index that a majority has applied without this node, or 0.  Its members must be online,
 * and one of them must take clients.  The worker alone writes member[], so it needs no lock.
 */
static uint64
applied_by_majority(bool with_referee)
{
	const MtmMemberStatus *members = mtm_shared->member;
	uint64		highest = 0;

	for (int candidate = 1; candidate <= MTM_MAX_NODES; candidate++)
	{
		const uint64 index = members[candidate].applied;
		bool		takes_clients = false;
		int			margin = 0;

		for (int id = 1; id <= MTM_MAX_NODES && index > highest; id++)
		{
			const MtmMemberStatus *m = &members[id];
			bool		counts = id != mtm_shared->my_id && mtm_member_is_online(m) && (m->referee ? with_referee : m->applied >= index);

			if (m->id == 0 || m->kind == RAFT_LEARNER)
				continue;
			margin += counts ? 1 : -1;
			takes_clients |= counts && !m->referee && m->service == MTM_SERVICE_ACTIVE;
		}
		if (margin > 0 && takes_clients)
			highest = index;
	}
	return highest;
}

/* Must this node leave, or stay away? */
static bool
lags(uint64 applied, uint64 now_ms)
{
	static MtmLagClock clock;
	static uint64 applied_before = 0;
	static uint64 progress_ms = 0;
	static uint64 behind_ms = 0;	/* when it last failed to keep up while it was left behind */
	static uint64 probation = 0;
	const uint64 limit_ms = Max(Max(max_online_lag, mtm_database_max_lag()), 1000);
	const uint64 by_nodes = applied_by_majority(false);
	const uint64 target = by_nodes != 0 ? by_nodes : applied_by_majority(true);
	uint64		lag_ms;
	uint64		allowance_ms;

	if (applied != applied_before || applied >= target)
		progress_ms = now_ms;
	applied_before = applied;
	if (applied >= target)
		clock.n = 0;
	lag_ms = mtm_progress_lag_ms(&clock, now_ms, applied, target);
	allowance_ms = mtm_database_lag_allowance(lag_ms < KEEPS_UP_MS);
	if (max_online_lag < 0 || mtm_database_max_lag() < 0 || target == 0)
		return false;

	if (!online)
	{
		if (pg_atomic_read_u32(&shared->lag_state) == LAG_EXCUSED)
			probation = 0;
		if (pg_atomic_read_u32(&shared->lag_state) == LAG_NONE)
			return lag_ms > limit_ms / 2;
		if (lag_ms > limit_ms / 2)
			behind_ms = now_ms;
		return now_ms <= behind_ms + probation * limit_ms;
	}

	/* A referee applies nothing, so only a standstill tells a sick node from an overloaded one */
	if (by_nodes != 0 ? lag_ms <= limit_ms + allowance_ms :
		now_ms <= progress_ms + STALL_WITH_REFEREE * limit_ms + allowance_ms)
		return false;
	Assert(applied < target);
	probation = probation != 0 && now_ms < behind_ms + RELAPSE_WITHIN * limit_ms ? Min(2 * probation, MAX_PROBATION) : 1;
	behind_ms = now_ms;
	set_lag_state(LAG_LEFT_BEHIND);
	ereport(WARNING,
			(errmsg("this node stops serving clients because it is %llu ms behind a majority of the cluster", (unsigned long long) lag_ms),
			 errdetail("It goes online again when it has kept up for %llu ms.", (unsigned long long) (probation * limit_ms)),
			 errhint("Check its disk, and its applier in pg_stat_activity.  The limit is multimaster.max_online_lag.")));
	return true;
}

static void
init_memory(void *memory)
{
	shared = memory;
	pg_atomic_init_u32(&shared->lag_state, LAG_NONE);
	pg_atomic_init_u64(&shared->return_index, 0);
}

void
mtm_node_state_init(void)
{
	DefineCustomIntVariable("multimaster.max_online_lag",
							"Sets how far this node may lag behind a majority before it stops serving clients.",
							"If multimaster.max_apply_lag is higher, that is the limit.  -1 in either setting disables it.",
							&max_online_lag,
							5000, -1, INT_MAX, PGC_SIGHUP, GUC_UNIT_MS, NULL, NULL, NULL);
	mtm_shared_area_add("multimaster node state", sizeof(*shared), 0, init_memory);
}

/* ---- the state ---- */

/* S11 */
static void
note_return_index(const struct raft *r, uint64 now_ms)
{
	static uint64 known_ms = 0;

	if (!online)
		known_ms = now_ms + MTM_RETURN_NOTICED_MS;
	if (shared != NULL && now_ms <= known_ms)
		pg_atomic_write_u64(&shared->return_index, raft_commit(r));
}

uint64
mtm_return_index(void)
{
	return pg_atomic_read_u64(&shared->return_index);
}

/* S5 */
static bool
is_learner(const struct raft *r)
{
	for (unsigned i = 0; i < r->config.n; i++)
	{
		if (r->config.member[i].id == r->opt.id)
			return r->config.member[i].kind == RAFT_LEARNER;
	}
	return true;				/* its log has yet to get to where it came in */
}

enum order_node_state
mtm_node_state(struct order *order, bool disabled, uint64 now_ms)
{
	const struct raft *r = order_raft(order);
	uint64		applied = mtm_database_applied(order);
	uint64		target;
	bool		lagging;
	/* in every state, because this also keeps the watchdog's finding current */
	const bool	stuck = mtm_database_is_stuck(now_ms);

	look_at_clock();
	note_return_index(r, now_ms);
	/* S8 */
	disabled |= mtm_database_is_quarantined(order);
	/* S3, S7 */
	if (quorum_seen_ms == 0 || (raft_history_confirmed(r) && raft_has_quorum(r, now_ms)))
		quorum_seen_ms = now_ms;
	if (disabled || now_ms > quorum_seen_ms + (uint64) mtm_heartbeat_recv_timeout)
	{
		online = in_doubt = false;
		barrier_state = BARRIER_NONE;
		set_lag_state(LAG_NONE);
		return disabled ? ORDER_NODE_DISABLED : ORDER_NODE_ISOLATED;
	}
	/* S9.  A rebuild may take long without being stuck. */
	if (mtm_shared->collation_check == MTM_COLLATIONS_REBUILDING)
		return ORDER_NODE_RECOVERY;
	/* S2 */
	lagging = lags(applied, now_ms);
	if (lagging)
	{
		online = in_doubt = false;
		barrier_state = BARRIER_NONE;
	}
	/* S6 */
	if (stuck)
	{
		online = in_doubt = false;
		barrier_state = BARRIER_NONE;
		return ORDER_NODE_STUCK;
	}
	online = online && still_online(order, applied, now_ms);
	if (online)
	{
		set_lag_state(LAG_NONE);
		return ORDER_NODE_ONLINE;
	}

	if (!raft_history_confirmed(r) || mtm_shared->collation_check != MTM_COLLATIONS_CHECKED)
		return ORDER_NODE_RECOVERY;
	if (r->role == RAFT_LEADER)
		target = raft_commit(r);
	else
	{
		const struct order_peer *leader = order_peer(order, r->leader);

		if (!leader->known)
			return ORDER_NODE_RECOVERY;
		target = leader->status.log_last;
	}
	if (applied + ONLINE_LAG_ENTRIES >= target && !is_learner(r) && !lagging)
	{
		online = barrier_state == BARRIER_KNOWN && applied >= barrier_index && mtm_database_is_ready();
		if (online)
			return ORDER_NODE_ONLINE;
		ask_for_barrier(order, now_ms);
	}
	return applied + CATCHUP_LAG_ENTRIES >= target ? ORDER_NODE_CATCHUP : ORDER_NODE_RECOVERY;
}
