/*-------------------------------------------------------------------------
 *
 * group_plan.c
 *		Chooses how many proposals a commit group waits for, and for how long.
 *
 * A session that would otherwise wait for a CPU loses nothing by waiting for its group.  By Little's
 * law, the average number of sessions waiting for a CPU is the transaction rate times the wait per
 * transaction.
 *
 * P1. A group's size is the number of sessions that wait for a CPU, plus one for the proposal that
 *     completes it.  At least two must be waiting, since one can wait by chance even on a half-idle
 *     machine.  So if CPUs are free, no commit is delayed, however slow the disk and network are.
 *     Otherwise, sessions that are waiting for earlier transactions to commit count as well, because
 *     those transactions need a CPU.
 * P2. A group has at most half of the sessions, so that the others keep the CPUs busy while it commits.
 *     With fewer than four sessions there are no groups.
 * P3. A group waits for no more proposals than are expected to arrive before its timeout.
 * P4. There are no groups while conflicts are frequent, because holding locks longer would cause more of
 *     them.
 *
 */
#include "group_plan.h"

/* Added to the timeout, because timers have millisecond resolution and proposals arrive unevenly */
#define SPARE_MS			4
/* P1: minimum number of sessions that must be waiting for a CPU */
#define LEAST_QUEUED		2
/* P4: conflicts are frequent if more than one in this many transactions has one */
#define COMMON_CONFLICTS	8

/*
 * Another node's proposal counts double, because its round makes one more node flush at once, and wakes
 * every applier
 */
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
	/* P1: the average number of sessions waiting for a CPU, rounded to the nearest integer */
	queued = ((load->own + PEER_WEIGHT * load->of_peers) * load->queued_us + period_us / 2) / period_us;
	/* P2, P3: limit the size to half of the sessions, and to the proposals expected before the timeout. */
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
