/*-------------------------------------------------------------------------
 *
 * progress.c
 *		How fast the members apply, how long they will need, and how far
 *		this node is behind.
 *
 * Rates are taken over the last RATE_SAMPLES seconds, so that an estimate
 * follows what happens without jumping about.
 *
 * The lag is a time by this node's monotonic clock: since when has it been known
 * that the entry after the last applied one exists?  Clocks of other nodes have
 * no part in it, so it can steer flow control.
 *
 *-------------------------------------------------------------------------
 */

#include "base/node/node.h"
#include "progress.h"

#define RATE_SAMPLES		8
#define RATE_PERIOD_MS		1000
#define LAG_PERIOD_MS		50

typedef struct RateSample
{
	uint64		at_ms;
	uint64		applied;
	uint64		target;
} RateSample;

typedef struct Rate
{
	RateSample	sample[RATE_SAMPLES];	/* ring */
	int			n;
	int			newest;
} Rate;

static Rate rates[MTM_MAX_NODES + 1];

uint64
mtm_progress_target(const struct order *order)
{
	const struct raft *r = order_raft(order);
	uint64		target = raft_commit(r);

	if (r->role != RAFT_LEADER && r->leader != 0)
		target = Max(target, order_peer(order, r->leader)->status.log_last);
	return target;
}

void
mtm_progress_note(int id, uint64 now_ms, uint64 applied, uint64 target)
{
	Rate	   *r = &rates[id];
	RateSample *s;

	if (r->n > 0)
	{
		s = &r->sample[r->newest];
		if (now_ms < s->at_ms + RATE_PERIOD_MS)
			return;
		/* it has started anew: what was before says nothing */
		if (applied < s->applied)
			r->n = 0;
		r->newest = (r->newest + 1) % RATE_SAMPLES;
	}
	s = &r->sample[r->newest];
	s->at_ms = now_ms;
	s->applied = applied;
	s->target = target;
	r->n = Min(r->n + 1, RATE_SAMPLES);
}

MtmProgressRate
mtm_progress_rate(int id)
{
	const Rate *r = &rates[id];
	MtmProgressRate result = {0, -1};
	const RateSample *first;
	const RateSample *last;
	double		seconds;
	double		closing;

	if (r->n == 0)
		return result;
	last = &r->sample[r->newest];
	first = &r->sample[(r->newest + RATE_SAMPLES - (r->n - 1)) % RATE_SAMPLES];
	if (last->applied >= last->target)
		result.left_s = 0;
	if (r->n == 1)
		return result;
	seconds = (last->at_ms - first->at_ms) / 1000.0;
	result.entries_per_s = (last->applied - first->applied) / seconds;
	closing = result.entries_per_s;
	if (last->target > first->target)
		closing -= (last->target - first->target) / seconds;
	if (last->applied < last->target && closing > 0)
		result.left_s = (last->target - last->applied) / closing;
	return result;
}

uint64
mtm_progress_lag_ms(MtmLagClock *lag, uint64 now_ms, uint64 applied, uint64 target)
{
	struct MtmLagSample *seen = lag->seen;
	int			done = 0;

	while (done < lag->n && seen[done].target <= applied)
		done++;
	if (done > 0)
	{
		lag->n -= done;
		memmove(seen, seen + done, sizeof(seen[0]) * lag->n);
	}
	if (target > applied &&
		(lag->n == 0 ||
		 (target > seen[lag->n - 1].target && now_ms >= seen[lag->n - 1].at_ms + LAG_PERIOD_MS)))
	{
		if (lag->n == MTM_LAG_SAMPLES)
		{
			int			i;

			/* every second one is enough; the first stays */
			for (i = 0; 2 * i < MTM_LAG_SAMPLES; i++)
				seen[i] = seen[2 * i];
			lag->n = i;
		}
		seen[lag->n].at_ms = now_ms;
		seen[lag->n].target = target;
		lag->n++;
	}
	return lag->n > 0 ? now_ms - seen[0].at_ms : 0;
}
