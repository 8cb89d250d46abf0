/*-------------------------------------------------------------------------
 *
 * writer_lease.c
 *		Which node is the cluster's one writer, for those who want one.
 *
 * The leader is.  A leader may not know yet that there is a newer one, so it
 * calls itself the writer only on a lease:
 *
 * L1. A lease begins when the leader asks a majority whether it still leads (a
 *	   strong read of its own), not when the answer comes, and lasts LEASE_MS.
 * L2. A new leader waits LEASE_MS and a bit from its election on before it
 *	   takes its first lease.
 * L3. No lease is taken for an answer that another leader or term gave.
 *
 * Hence two never hold one at a time: whoever answered the old leader did so
 * before it voted for the new one, so the old lease began before the election
 * and is over when the first new one begins.  The length is no setting: it
 * would have to be the same on all nodes.  Clocks need not agree, they only
 * have to run at the same speed (within a tenth).
 *
 * It steers clients and protects nothing: what is committed is decided by the
 * log, on whichever node a client is.
 *
 * A leader that is not in active service, or does not come online, hands leadership
 * on, to a member that serves, so that the writer moves when its node is drained or
 * stuck.  A node with a full disk drains itself, unless it is the last one in service.
 *
 * A healthy leader also yields to multimaster.preferred_writer, once that node has
 * been able to serve for a while.  Elections ignore the setting.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "utils/guc.h"

#include "base/node/node.h"
#include "received.h"
#include "writer_lease.h"

#define LEASE_MS		500
#define LEASE_WAIT_MS	(LEASE_MS + LEASE_MS / 10)
#define RENEW_MS		100
#define HANDOVER_RETRY_MS	1000
/* A leader that is not online for so long is none for clients */
#define SERVES_NOBODY_MS	1000
/* How long the preferred writer must be healthy before it gets the role */
#define MIN_FAILBACK_MS		5000
#define MAX_FAILBACK_MS		600000
/* See drain_if_full() */
#define FULL_LEADER_MS	3000
#define FULL_STAGGER_MS	1000

/* Contexts of our reads: no process and no other part of the worker uses them */
#define LEASE_CTX_BIT	(UINT64CONST(1) << 63)

/* All of the consensus worker */
static uint64 lease_term = 0;	/* in which we lead; 0: we do not */
static uint64 led_since_ms;		/* lease clock */
static uint64 asked_ctx = 0;	/* 0: no question is out */
static uint64 asked_ms;			/* lease clock */
static uint64 next_ctx = LEASE_CTX_BIT | ((UINT64CONST(1) << MTM_PROCNO_BITS) - 1);
static uint64 renew_due_ms = 0; /* worker's clock */
static uint64 handover_due_ms = 0;
static uint64 served_ms = 0;		/* worker's clock; this node was online then */

static int	preferred_id = 0;	/* multimaster.preferred_writer */

static struct
{
	int			id;				/* the node that the other fields refer to */
	uint64		since_ms;		/* since when we could have yielded to it */
	uint64		delay_ms;
	uint64		commit;			/* commit index at since_ms */
	uint64		yielded_ms;
}			failback;

void
mtm_writer_init(void)
{
	DefineCustomIntVariable("multimaster.preferred_writer",
							"Sets the ID of the node that should be the leader and writer whenever it is available.",
							"Zero means no preference.",
							&preferred_id,
							0, 0, MTM_MAX_NODES, PGC_SIGHUP, 0, NULL, NULL, NULL);
}

void
mtm_writer_give_up(void)
{
	lease_term = 0;
	asked_ctx = 0;
	pg_atomic_write_u64(&mtm_shared->writer_until_ms, 0);
}

/* Is that another voter, online and in active service? */
static bool
can_take_over(struct order *order, int id)
{
	const struct order_peer *peer;

	/* the worker alone changes member[], so it may read it without lock */
	if (id == order_raft(order)->opt.id || mtm_shared->member[id].id == 0 ||
		mtm_shared->member[id].kind != RAFT_VOTER)
		return false;
	peer = order_peer(order, id);
	return peer->up && peer->known && peer->status.state == ORDER_NODE_ONLINE &&
		peer->status.service == MTM_SERVICE_ACTIVE;
}

/*
 * A node that looks healthy can keep giving the role away, because its disk stalls or its own
 * setting names another node.  The delay therefore doubles with each attempt.
 */
static void
yield_to_preferred(struct order *order, uint64 now_ms)
{
	const struct raft *r = order_raft(order);
	bool		available = preferred_id != 0 && failback.id == preferred_id && can_take_over(order, preferred_id);

	if (!available || now_ms >= failback.yielded_ms + 3 * (uint64) MAX_FAILBACK_MS)
		failback.delay_ms = MIN_FAILBACK_MS;
	if (available && r->role == RAFT_LEADER)
	{
		const uint32 links = order_peer(order, preferred_id)->status.figures.links;

		if (now_ms < failback.since_ms + failback.delay_ms)
			return;

		/* Commits pause until the new leader has the whole log, and a node that it cannot reach would be isolated. */
		if (order_peer(order, preferred_id)->status.applied >= failback.commit &&
			(links == 0 || (mtm_shared->member[r->opt.id].figures.links & ~links) == 0) &&
			order_transfer(order, preferred_id, now_ms) == RAFT_OK)
		{
			ereport(LOG,
					(errmsg("handing leadership to node %d because of multimaster.preferred_writer", preferred_id)));
			failback.yielded_ms = now_ms;
			failback.delay_ms = Min(2 * failback.delay_ms, MAX_FAILBACK_MS);
		}
	}
	failback.id = preferred_id;
	failback.since_ms = now_ms;
	failback.commit = r->commit;
}

/*
 * A member needs free space to store its vote, whereas the present term can go on in the log's current
 * segment.  Any member that drains may lack that space.
 */
static bool
election_would_succeed(struct order *order)
{
	int			margin = 0;

	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		const MtmMemberStatus *m = &mtm_shared->member[id];

		if (id == order_raft(order)->opt.id)
			margin += mtm_shared->no_room_for_vote ? -1 : 1;
		else if (m->id != 0 && m->kind != RAFT_LEARNER)
			margin += mtm_member_is_online(m) && m->service != MTM_SERVICE_DRAINING ? 1 : -1;
	}
	return margin > 0;
}

/*
 * Drains this node while it has a full disk and another node is in service.  One node must remain,
 * so that data can be deleted.
 *
 * Replicas tend to fill up together, and each decides for itself.  To keep the role from circling,
 * the leader is the last to drain and the first to return.  The others return one by one, in case
 * the leader is out of service for another reason.
 */
static void
drain_if_full(struct order *order, uint64 now_ms)
{
	static uint64 settled_ms = 0;
	const struct raft *r = order_raft(order);
	bool		drains = false;
	uint64		delay_ms;

	for (int id = 1; mtm_shared->disk_full && id <= MTM_MAX_NODES; id++)
		drains |= can_take_over(order, id);
	if (r->role == RAFT_LEADER)
	{
		drains = drains && election_would_succeed(order);
		delay_ms = drains ? FULL_LEADER_MS : 0;
	}
	else
		delay_ms = drains || !mtm_shared->disk_full ? 0 : (uint64) r->opt.id * FULL_STAGGER_MS;
	if (drains != mtm_shared->disk_drains)
	{
		if (now_ms < settled_ms + delay_ms)
			return;
		mtm_shared->disk_drains = drains;
		ereport(LOG,
				(errmsg("node service: %s, because %s", mtm_service_name(mtm_service()),
						drains ? "a disk is full" : mtm_shared->disk_full ? "no other node can take over" : "no disk is full any more")));
	}
	settled_ms = now_ms;
}

/* To the member in active service whose log is the most complete */
static void
hand_over(struct order *order, uint64 now_ms)
{
	const struct raft *r = order_raft(order);
	int			best = 0;
	int			id;

	if (now_ms < handover_due_ms)
		return;
	handover_due_ms = now_ms + HANDOVER_RETRY_MS;
	for (id = 1; id <= MTM_MAX_NODES; id++)
	{
		if (can_take_over(order, id) && (best == 0 || r->progress[id].match > r->progress[best].match))
			best = id;
	}
	if (best != 0 && order_transfer(order, best, now_ms) == RAFT_OK)
		ereport(LOG,
				(errmsg("handing leadership to node %d because this node is %s",
						best, mtm_service() == MTM_SERVICE_ACTIVE ?
						mtm_node_state_name(mtm_shared->node_state) : mtm_service_name(mtm_service()))));
}

void
mtm_writer_tick(struct order *order, uint64 now_ms)
{
	const struct raft *r = order_raft(order);

	drain_if_full(order, now_ms);
	yield_to_preferred(order, now_ms);
	if (r->role != RAFT_LEADER || mtm_shared->node_state == ORDER_NODE_ONLINE)
		served_ms = now_ms;
	if (r->role != RAFT_LEADER)
	{
		if (lease_term != 0)
			mtm_writer_give_up();
		return;
	}
	if (lease_term != r->term)
	{
		mtm_writer_give_up();
		lease_term = r->term;
		led_since_ms = mtm_lease_clock_ms();	/* a bit after the votes: later is safe */
		renew_due_ms = now_ms;
	}
	if (mtm_service() != MTM_SERVICE_ACTIVE || now_ms >= served_ms + SERVES_NOBODY_MS)
		hand_over(order, now_ms);
	if (now_ms < renew_due_ms)
		return;
	renew_due_ms = now_ms + RENEW_MS;
	if (asked_ctx != 0)
		return;					/* its answer, or its timeout, will come */
	next_ctx += UINT64CONST(1) << MTM_PROCNO_BITS;
	asked_ctx = next_ctx;
	asked_ms = mtm_lease_clock_ms();
	order_read(order, asked_ctx, now_ms);
}

uint64
mtm_writer_next_due(void)
{
	return lease_term != 0 ? renew_due_ms : PG_UINT64_MAX;
}

bool
mtm_writer_read_done(struct order *order, uint64 ctx, bool ok)
{
	const struct raft *r = order_raft(order);

	if ((ctx & LEASE_CTX_BIT) == 0)
		return false;
	if (ctx != asked_ctx)
		return true;			/* of an earlier term */
	asked_ctx = 0;
	/* L3, L2 */
	if (ok && r->role == RAFT_LEADER && r->term == lease_term &&
		asked_ms >= led_since_ms + LEASE_WAIT_MS)
		pg_atomic_write_u64(&mtm_shared->writer_until_ms, asked_ms + LEASE_MS);
	return true;
}
