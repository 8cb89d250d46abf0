/*-------------------------------------------------------------------------
 *
 * group_plan.c
 *		How many proposals are worth waiting for, and how long.
 *
 * A session that would wait for a processor may as well wait for its group.  How many
 * wait for one on average is the rate of transactions times the wait of each (Little's law).
 *
 * P1. A group is the proposal that ends it, and as many as wait for a processor, if those are
 *	   two or more: one waits by chance on a machine that is half idle, too.  So where
 *	   processors are free nobody waits, however slow disk and network are.  Where they are
 *	   not, sessions that wait for their turn count as well: those before them need one.
 * P2. It has at most half of the sessions: the others are to keep the processors busy while
 *	   it commits.  Fewer than four sessions never wait.
 * P3. It has no more than are expected in the time that it may take.
 * P4. There is none where conflicts are common: locks that are held longer make more of them.
 *
 *-------------------------------------------------------------------------
 */
#include "group_plan.h"

/* Timers count whole milliseconds, and proposals come unevenly */
#define SPARE_MS			4
/* P1 */
#define LEAST_QUEUED		2
/* P4: one in so many */
#define COMMON_CONFLICTS	8
/* Its round has one more node flush at once, and wakes every applier */
#define PEER_WEIGHT			2

static uint64_t
least(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

static uint64_t
longest_wait_ms(const struct group_load *load, unsigned max_wait_ms)
{
	return least(load->queued_us / 1000 + SPARE_MS, max_wait_ms);
}

struct group_plan
group_plan_for(const struct group_load *load, unsigned max_wait_ms)
{
	const struct group_plan none = {.size = 1,.most = 1};
	const uint64_t period_us = load->period_ms * 1000;
	const uint64_t wait_ms = longest_wait_ms(load, max_wait_ms);
	uint64_t	queued;
	uint64_t	most;

	if (period_us == 0 || load->conflicts * COMMON_CONFLICTS > load->own)
		return none;
	/* P1, rounded */
	queued = ((load->own + PEER_WEIGHT * load->of_peers) * load->queued_us + period_us / 2) / period_us;
	/* P2, P3 */
	most = least(load->sessions / 2, (load->own + load->of_peers) * wait_ms / load->period_ms);
	most = least(most, GROUP_MAX_SIZE);
	if (queued < LEAST_QUEUED || most < 2)
		return none;
	return (struct group_plan) {
		.size = (unsigned) least(1 + queued, most),.most = (unsigned) most,.wait_ms = (unsigned) wait_ms
	};
}

unsigned
group_size(const struct group_plan *plan, unsigned before)
{
	return (unsigned) least((uint64_t) plan->size + before, plan->most);
}
