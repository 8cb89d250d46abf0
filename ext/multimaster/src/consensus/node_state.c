/*-------------------------------------------------------------------------
 *
 * node_state.c
 *		Whether this node may serve clients.
 *
 * S1. A node becomes online only when it has applied all that was committed
 *	   anywhere at a moment when it had nearly caught up (the barrier): what its
 *	   own clients saw before a crash, what other nodes acknowledged while it was
 *	   cut off.
 * S2. It stays online while it falls behind for want of speed: flow control
 *	   sees to that.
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
 * S9. Nor does one whose indexes may have been built with other collations (match/match.h, M1).
 * S10. Before it becomes online, it takes the table locks of other nodes' sessions (table_lock/rejoin.c).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "../node/node.h"
#include "clock.h"
#include "database.h"
#include "node_state.h"

/* behind by no more than this many entries: nearly online, respectively catching up */
#define ONLINE_LAG_ENTRIES		256
#define CATCHUP_LAG_ENTRIES		100000
/* contexts of the reads: no process has this number */
#define BARRIER_CTX				((UINT64CONST(1) << MTM_PROCNO_BITS) - 1)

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

	look_at_clock();
	/* S8 */
	disabled |= mtm_database_is_quarantined(order);
	/* S3, S7 */
	if (quorum_seen_ms == 0 || (raft_history_confirmed(r) && raft_has_quorum(r, now_ms)))
		quorum_seen_ms = now_ms;
	if (disabled || now_ms > quorum_seen_ms + (uint64) mtm_heartbeat_recv_timeout)
	{
		online = in_doubt = false;
		barrier_state = BARRIER_NONE;
		return disabled ? ORDER_NODE_DISABLED : ORDER_NODE_ISOLATED;
	}
	/* S9.  A rebuild may take long without being stuck. */
	if (mtm_shared->collation_check == MTM_COLLATIONS_REBUILDING)
		return ORDER_NODE_RECOVERY;
	/* S6 */
	if (mtm_database_is_stuck(now_ms))
	{
		online = in_doubt = false;
		barrier_state = BARRIER_NONE;
		return ORDER_NODE_STUCK;
	}
	online = online && still_online(order, applied, now_ms);
	if (online)
		return ORDER_NODE_ONLINE;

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
	if (applied + ONLINE_LAG_ENTRIES >= target && !is_learner(r))
	{
		online = barrier_state == BARRIER_KNOWN && applied >= barrier_index && mtm_database_is_ready();
		if (online)
			return ORDER_NODE_ONLINE;
		ask_for_barrier(order, now_ms);
	}
	return applied + CATCHUP_LAG_ENTRIES >= target ? ORDER_NODE_CATCHUP : ORDER_NODE_RECOVERY;
}
