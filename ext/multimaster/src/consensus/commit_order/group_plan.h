/*-------------------------------------------------------------------------
 *
 * group_plan.h
 *		How many proposals are worth waiting for, and how long.  Nothing of
 *		PostgreSQL is used here.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_GROUP_PLAN_H
#define MTM_GROUP_PLAN_H

#include <stdint.h>

/* With more, a round's cost is spread thinly enough */
#define GROUP_MAX_SIZE	16

/* What a node has seen in one period */
struct group_load
{
	uint64_t	period_ms;
	uint64_t	own;			/* proposals of its sessions */
	uint64_t	of_peers;		/* ... and of other nodes, if it leads */
	uint64_t	sessions;		/* that made them */
	uint64_t	conflicts;		/* of its own transactions */
	uint64_t	queued_us;		/* time that a transaction of its own waits for a processor */
};

struct group_plan
{
	unsigned	size;			/* 1: nobody waits */
	unsigned	most;			/* with those that still wait for their turn */
	unsigned	wait_ms;		/* no longer than that for the rest of a group */
};

extern struct group_plan group_plan_for(const struct group_load *load, unsigned max_wait_ms);
/* Of a group that begins while so many sessions of earlier ones wait for their turn */
extern unsigned group_size(const struct group_plan *plan, unsigned before);

#endif							/* MTM_GROUP_PLAN_H */
