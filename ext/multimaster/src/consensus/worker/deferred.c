/*-------------------------------------------------------------------------
 *
 * deferred.c
 *		Proposals of other nodes that wait at the leader for their group
 *		(consensus/commit_order/group.c).
 *
 * To core/order they are messages that took a little longer.  No later message of their node
 * overtakes them, but for answers to appends: the group before waits for those.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "utils/memutils.h"

#include "database.h"
#include "deferred.h"

/* Far more than a group has; with more it ends */
#define MAX_DEFERRED	32

/* What counts of a message, whose whole struct has kilobytes */
typedef struct Deferred
{
	uint8		version;
	uint8		from;
	uint8		to;
	uint64		cluster;
	struct wire_propose propose;	/* its data is ours */
} Deferred;

static Deferred deferred[MAX_DEFERRED];
static int	n_deferred = 0;

static void
deliver(struct order *order, const Deferred *d, uint64 now_ms)
{
	struct wire_msg msg;

	msg.version = d->version;
	msg.type = WIRE_PROPOSE;
	msg.from = d->from;
	msg.to = d->to;
	msg.cluster = d->cluster;
	msg.u.propose = d->propose;
	order_receive(order, &msg, now_ms);
	pfree(unconstify(void *, d->propose.data));
}

void
mtm_deferred_deliver(struct order *order, uint64 now_ms)
{
	int			left = n_deferred;

	/* node by node: an applier takes together what no transaction of its own node separates */
	for (int from = 1; from <= MTM_MAX_NODES && left > 0; from++)
	{
		for (int i = 0; i < n_deferred; i++)
		{
			if (deferred[i].from != from)
				continue;
			deliver(order, &deferred[i], now_ms);
			left--;
		}
	}
	n_deferred = 0;
}

void
mtm_deferred_receive(struct order *order, const struct wire_msg *msg, uint64 now_ms)
{
	const struct wire_propose *propose = &msg->u.propose;

	if (msg->type == WIRE_PROPOSE && mtm_database_group_admits(propose) && n_deferred < MAX_DEFERRED)
	{
		void	   *data = MemoryContextAlloc(TopMemoryContext, propose->len);
		Deferred   *d = &deferred[n_deferred++];

		*d = (Deferred) {.version = msg->version,.from = msg->from,.to = msg->to,.cluster = msg->cluster,.propose = *propose};
		d->propose.data = memcpy(data, propose->data, propose->len);
		return;
	}
	if (msg->type == WIRE_PROPOSE || (msg->type != RAFT_MSG_APPEND_REPLY && n_deferred > 0))
	{
		/* a round begins anyway */
		mtm_database_end_group();
		mtm_deferred_deliver(order, now_ms);
	}
	order_receive(order, msg, now_ms);
}
