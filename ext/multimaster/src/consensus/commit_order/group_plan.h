/*-------------------------------------------------------------------------
 *
 * group_plan.h
 *		Chooses how many proposals a commit group waits for, and for how long.
 *
 * This code does not depend on PostgreSQL.
 *
 */
#ifndef MTM_GROUP_PLAN_H
#define MTM_GROUP_PLAN_H

#include <stdint.h>

/* At this size the cost of a round is already well amortized, so larger groups would gain little */
#define GROUP_MAX_SIZE	16

/* The load that a node has measured in one period */
struct group_load
{
	uint64_t	period_ms;
	uint64_t	own;			/* proposals from this node's sessions */
	uint64_t	of_peers;		/* proposals from other nodes, if this one is the leader */
	uint64_t	sessions;		/* number of distinct sessions that made these proposals */
	uint64_t	conflicts;		/* conflicts of this node's transactions */
	uint64_t	queued_us;		/* average time that a local transaction waits for a CPU */
};

struct group_plan
{
	unsigned	size;			/* proposals per group; 1 means no grouping */
	unsigned	most;			/* upper limit for the result of group_size() */
	unsigned	wait_ms;		/* maximum time to wait for a group to fill */
};

/* Returns the plan for the next period, given the load of the last one */
extern struct group_plan group_plan_for(const struct group_load *load, unsigned max_wait_ms);

/*
 * Returns the size of a new group.  "before" is the number of sessions from earlier groups that are
 * still waiting for their turn in the commit order.
 */
extern unsigned group_size(const struct group_plan *plan, unsigned before);

#endif							/* MTM_GROUP_PLAN_H */
