/*-------------------------------------------------------------------------
 *
 * deferred.c
 *		Holds back other nodes' proposals on the leader until their commit group is complete.
 *
 * See consensus/commit_order/group.c for group commit.  To core/order, a deferred proposal looks like a
 * message that was slightly delayed.  No later message from the same node overtakes it, except for
 * replies to appends, which the previous group needs in order to commit.
 *
 */
#include "postgres.h"

#include "utils/memutils.h"

#include "database.h"
#include "deferred.h"

/* Far more than a group normally has.  If the array fills up, the group is ended. */
#define MAX_DEFERRED	32

/* The fields of a message that we need to keep.  A whole struct wire_msg takes several kilobytes. */
typedef struct Deferred
{
	uint8		from;
	uint8		to;
	uint64		cluster;
	struct wire_propose propose;	/* its data is our own palloc'd copy */
} Deferred;

static Deferred deferred[MAX_DEFERRED];
static int	n_deferred = 0;

static void
deliver(struct order *order, const Deferred *d, uint64 now_ms)
{
	struct wire_msg msg;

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

	/*
	 * Deliver the proposals grouped by node.  An applier can batch consecutive entries only until it
	 * reaches a transaction of its own node.
	 */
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

		*d = (Deferred) {.from = msg->from,.to = msg->to,.cluster = msg->cluster,.propose = *propose};
		d->propose.data = memcpy(data, propose->data, propose->len);
		return;
	}
	if (msg->type == WIRE_PROPOSE || (msg->type != RAFT_MSG_APPEND_REPLY && n_deferred > 0))
	{
		/*
		 * This message must not overtake the deferred proposals, so end the group and deliver them
		 * first.
		 */
		mtm_database_end_group();
		mtm_deferred_deliver(order, now_ms);
	}
	order_receive(order, msg, now_ms);
}
