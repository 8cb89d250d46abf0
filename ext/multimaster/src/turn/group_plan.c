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
 *	   it commits.  Fewer than four sessions wait only by P6.
 * P3. It has no more than are expected in the time that it may take.
 * P4. There is none where conflicts are common: locks that are held longer make more of them.
 * P5. Entries of other nodes may wait for this node's next commit, and be applied in one batch
 *	   with those that come before it.  That commit then waits for the longer batch: so only
 *	   where it waits far longer for a processor anyway, and is expected soon.  And
 *	   only without any conflict: what is applied later is written over more often.
 * P6. Where other nodes write as well, each group that has a session of this node costs its
 *	   applier a batch.  So all its sessions make one group, if P2 has no reason: they queue for
 *	   processors of which they use little, so other work keeps those busy.  That takes the place
 *	   of P1 and P2, for sessions that commit steadily, and most of which are expected in time.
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
/* P5 */
#define LONG_QUEUED_US		250
#define LEAST_EXPECTED		2
/* P6, in percent: of a session's time; of the processors' time; of the sessions */
#define LEAST_QUEUED_SHARE	10
#define MOST_USED_SHARE		33
#define LEAST_IN_TIME_SHARE	75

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

unsigned
group_steady_sessions(const uint32_t *commits, unsigned n)
{
	uint32_t	most = 0;
	unsigned	steady = 0;

	for (unsigned i = 0; i < n; i++)
		most = commits[i] > most ? commits[i] : most;
	for (unsigned i = 0; i < n; i++)
		steady += commits[i] > most / 2;
	return steady;
}

/* P6 */
static bool
all_go_together(const struct group_load *load, unsigned max_wait_ms)
{
	const uint64_t period_us = load->period_ms * 1000;

	return load->steady >= 2 && load->steady <= GROUP_MAX_SIZE && load->entries >= 2 * load->own &&
		100 * load->own * load->queued_us >= LEAST_QUEUED_SHARE * period_us * load->steady &&
		100 * load->own * load->ran_us <= MOST_USED_SHARE * period_us * load->processors &&
		100 * load->own * max_wait_ms >= LEAST_IN_TIME_SHARE * load->period_ms * load->steady;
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
	if (all_go_together(load, max_wait_ms))
		return (struct group_plan) {
			.size = (unsigned) load->steady,.most = (unsigned) load->steady,.wait_ms = max_wait_ms,.own_only = true
		};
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
group_gather_ms(const struct group_load *load, unsigned max_wait_ms)
{
	const uint64_t wait_ms = longest_wait_ms(load, max_wait_ms);

	return load->period_ms > 0 && load->conflicts == 0 && load->queued_us >= LONG_QUEUED_US &&
		load->own * wait_ms >= LEAST_EXPECTED * load->period_ms ? (unsigned) wait_ms : 0;
}

unsigned
group_size(const struct group_plan *plan, unsigned before)
{
	return (unsigned) least((uint64_t) plan->size + before, plan->most);
}
