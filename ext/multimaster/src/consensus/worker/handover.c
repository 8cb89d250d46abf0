/*-------------------------------------------------------------------------
 *
 * handover.c
 *		When this node gives the leadership away.
 *
 * An attempt of this node's own takes the next one no sooner than
 * heartbeat_recv_timeout later: until then the other one leads, or cannot.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/node/node.h"
#include "disk.h"
#include "handover.h"
#include "links.h"
#include "retention.h"

/* Longer than a link waits between its attempts: a refusal that is met twice is not outdated */
#define UNKNOWN_LOOK_MS		1500

static uint64 next_attempt_ms = 0;

void
mtm_handover_if_asked(struct order *order, uint64 now_ms)
{
	int			to = (int) pg_atomic_exchange_u32(&mtm_shared->transfer_to, 0);

	/* not the leader any more, or busy: the one who wishes it sees that */
	if (to != 0 && order_transfer(order, to, now_ms) == RAFT_OK)
		ereport(LOG,
				(errmsg("handing the leadership over to node %d", to)));
}

/* To the voter that has most of the log, and more than above; 0: to nobody */
static int
hand_over(struct order *order, uint64 above, uint64 now_ms)
{
	const struct raft *r = order_raft(order);
	uint64		best = above;
	int			to = 0;
	int			i;

	if (r->role != RAFT_LEADER || now_ms < next_attempt_ms)
		return 0;
	next_attempt_ms = now_ms + (uint64) mtm_heartbeat_recv_timeout;
	for (i = 1; i <= MTM_MAX_NODES; i++)
	{
		/* no link leads to this node itself */
		if (mtm_link_is_up(i) && raft_is_voter(r, i) && r->progress[i].match > best)
		{
			best = r->progress[i].match;
			to = i;
		}
	}
	return to != 0 && order_transfer(order, to, now_ms) == RAFT_OK ? to : 0;
}

/* Do the followers that have flushed more than this form a majority without us? */
static bool
majority_above(const struct raft *r, uint64 index)
{
	int			voters = 0;
	int			above = 0;

	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (!raft_is_voter(r, i))
			continue;
		voters++;
		if (mtm_link_is_up(i) && r->progress[i].match > index)
			above++;
	}
	return 2 * above > voters;
}

void
mtm_handover_if_stuck(struct order *order, struct log_store *store, uint64 now_ms)
{
	static uint64 level_ms = 0; /* when no majority was ahead of our sync */
	const uint64 syncing_ms = mtm_disk_syncing_ms(now_ms);

	/* A follower that has flushed no more than these entries only had a head start.  But any disk is better than a full one. */
	const uint64 old = mtm_disk_full_ms(now_ms) > 0 ? 0 : mtm_disk_queued_before_sync();
	int			to;

	/* Votes are flushed too, so without a majority of working disks the cluster would be left without a leader */
	if (syncing_ms == 0 || !majority_above(order_raft(order), Max(old, log_durable(store))))
		level_ms = now_ms;
	if (Min(syncing_ms, now_ms - level_ms) < (uint64) mtm_heartbeat_recv_timeout)
		return;
	to = hand_over(order, log_durable(store), now_ms);
	if (to != 0)
		ereport(LOG,
				(errmsg("handing the leadership over to node %d: the disk of this node has not finished a sync for %d ms",
						to, (int) syncing_ms)));
}

void
mtm_handover_if_log_is_kept(struct order *order, struct log_store *store, uint64 now_ms)
{
	int			to = 0;

	if (mtm_retention_wants_term(store, order, now_ms))
		to = hand_over(order, 0, now_ms);
	if (to != 0)
		ereport(LOG,
				(errmsg("handing the leadership over to node %d: a large transaction of an unreachable node retains more Raft log than multimaster.max_log_size (%d MB)",
						to, mtm_max_log_size)));
}

/* To an online voter that is not in *tried; the lowest first, which has mostly been there longest */
static int
hand_over_to_untried(struct order *order, uint32 *tried, uint64 now_ms)
{
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		const struct order_peer *peer = order_peer(order, i);

		if ((*tried & ((uint32) 1 << i)) == 0 && mtm_link_is_up(i) && peer->known &&
			peer->status.state == ORDER_NODE_ONLINE && order_transfer(order, i, now_ms) == RAFT_OK)
		{
			*tried |= (uint32) 1 << i;
			next_attempt_ms = now_ms + (uint64) mtm_heartbeat_recv_timeout;
			return i;
		}
	}
	return 0;
}

/*
 * A member lets in only those that its own log names.  It may have been away when this node was
 * added, or have a drop of it that was never committed.  Only a leader that it knows can put
 * that right.  Each is tried once while the refusal lasts, for it may know none of them.
 */
void
mtm_handover_if_unknown(struct order *order, uint64 now_ms)
{
	static uint64 look_at_ms = 0;
	static bool refused_leader[MTM_MAX_NODES + 1];	/* at the last look */
	static uint32 tried[MTM_MAX_NODES + 1];
	MtmLinkCause causes[MTM_MAX_NODES + 1];

	if (now_ms < look_at_ms)
		return;
	look_at_ms = now_ms + UNKNOWN_LOOK_MS;
	mtm_link_causes_copy(causes);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		const bool	refuses = mtm_shared->member[id].id != 0 && causes[id].fault == MTM_LINK_NO_MEMBER;
		int			to = 0;

		if (!refuses)
			tried[id] = 0;
		else if (refused_leader[id] && now_ms >= next_attempt_ms)
			to = hand_over_to_untried(order, &tried[id], now_ms);
		refused_leader[id] = refuses && order_raft(order)->role == RAFT_LEADER;
		if (to != 0)
			ereport(LOG,
					(errmsg("handing the leadership over to node %d: node %d does not know this node as a member",
							to, id)));
	}
}
