/*-------------------------------------------------------------------------
 *
 * flow.c
 *		Estimates the members' apply work, derives limits for writers, and meters commits.
 *
 * The rules are in flow.h.  tests/unit/test_flow.c runs this against a model.
 *
 *-------------------------------------------------------------------------
 */
#include "flow.h"

#include <string.h>

/*
 * Bursts up to START_PRESSURE pass freely.  Sustained load is held at the lower
 * TARGET_PRESSURE, because a change to more expensive rows is noticed only when
 * they reach the front of the backlog.  Below IDLE_PRESSURE the applier is about
 * to run out of work.
 */
#define START_PRESSURE		0.25
#define TARGET_PRESSURE		0.08
#define IDLE_PRESSURE		0.02
/* L4: the factor is one half at this much above the target */
#define HALVING_PRESSURE	0.5
#define MIN_FACTOR			0.1
/* L5: leaves room for transactions that are already on their way */
#define STOP_LOG_USED		0.75

/* A lower limit could not be told from the delay of the reports */
#define MIN_LAG_MS			1000
/* Until the first measurement: 50 MB/s */
#define INITIAL_COST_MS		2e-5
/* Working time that the long average of the cost covers */
#define LONG_AVERAGE_MS		5000
/* Throttling ends when it was of no use for this long */
#define RELEASE_MS			1000
/* Other nodes' write rates are averaged over this period */
#define SHARE_MS			1000
/* A member with this part of the pacer's capacity counts as its equal */
#define NEARLY_AS_FAST		0.85

/* L7: seconds of the log applied per second.  No slowdown would help a hopeless member. */
#define HOPELESS_SPEED		0.2
#define SLOW_SPEED			1.7
#define FAST_SPEED			2.2
#define SLOWDOWN_STEP_MS	1000
#define SLOWDOWN_STEPS		4
#define MAX_DELAY_US		100000
/* Unused credit is kept for this long, to make up for late wake-ups */
#define BURST_MS			50

#define MIN(a, b)	((a) < (b) ? (a) : (b))
#define MAX(a, b)	((a) > (b) ? (a) : (b))

void
flow_init(struct flow *f, uint64_t index)
{
	memset(f, 0, sizeof(*f));
	backlog_init(&f->backlog, index);
}

/*
 * The short average notices at once that rows have become expensive; the long one
 * remembers rare, very expensive transactions.  Both start afresh when the member
 * has caught up, so that a stall which is over does not slow anybody down.
 */
static void
average_cost(struct flow_member *m, double ms, double weight)
{
	const double keep = m->behind ? LONG_AVERAGE_MS / (LONG_AVERAGE_MS + ms) : 0;

	m->recent_cost_ms = m->behind ? (m->recent_cost_ms + ms / weight) / 2 : ms / weight;
	m->sum_ms = m->sum_ms * keep + ms;
	m->sum_weight = m->sum_weight * keep + weight;
	m->cost_ms = MAX(m->recent_cost_ms, m->sum_ms / m->sum_weight);
}

/* Update the cost from what the applier has done since the last measurement */
static void
measure(struct flow *f, uint8_t id, const struct flow_report *r)
{
	struct flow_member *m = &f->member[id];
	const uint64_t index = r->apply_index;
	const uint64_t us = r->apply_us;

	if (index <= m->sample_index || index > f->backlog.end.index)
		return;
	if (us > m->sample_us)
	{
		const double weight = backlog_between(&f->backlog, id, m->sample_index, index);

		if (weight < 1)
			return;
		m->sample_ms = (double) (us - m->sample_us) / 1000;
		average_cost(m, m->sample_ms, weight);
	}
	m->samples_behind = index < m->sample_log_last ? m->samples_behind + 1 : 0;
	m->sample_index = index;
	m->sample_us = us;
	m->sample_log_last = r->log_last;
}

/* Until a returning member is measured, it must not look faster than it was, or than the others are */
static double
initial_cost(const struct flow *f, uint8_t id)
{
	double		cost_ms = INITIAL_COST_MS;

	for (uint8_t other = 1; other <= RAFT_MAX_MEMBERS; other++)
	{
		if (other == id || f->member[other].known)
			cost_ms = MAX(cost_ms, f->member[other].cost_ms);
	}
	return cost_ms;
}

/* L1, L2 */
static void
estimate(struct flow *f, const struct flow_input *in, uint8_t id, uint64_t now_ms)
{
	const struct flow_report *r = &in->report[id];
	struct flow_member *m = &f->member[id];
	const uint64_t position = MAX(r->applied, r->apply_index);
	const uint64_t due = backlog_ago(&f->backlog, now_ms, r->delay_ms)->index;

	if (!m->known || m->epoch != r->epoch)
		*m = (struct flow_member) {
			.known = true,.epoch = r->epoch,.progress_ms = now_ms,.sample_index = position,
			.sample_us = r->apply_us,.cost_ms = initial_cost(f, id)
		};
	if (position > m->position || position >= due)
		m->progress_ms = now_ms;
	m->position = MAX(m->position, position);
	m->behind = m->position < due || (m->samples_behind >= 2 && m->position < m->sample_log_last);
	measure(f, id, r);

	m->work_ms = m->cost_ms * backlog_between(&f->backlog, id, m->position, MAX(r->log_last, due));
	/* an applier that is blocked gives no measurement: expect it to take as long again */
	m->work_ms = MAX(m->work_ms, (double) (now_ms - m->progress_ms));
	m->pressure = r->log_used;
	if (in->max_lag_ms >= 0)
		m->pressure = MAX(m->pressure, m->work_ms / MAX(in->max_lag_ms, MIN_LAG_MS));
}

static bool
is_full(const struct flow_input *in, uint8_t id)
{
	return in->report[id].log_used >= STOP_LOG_USED;
}

static bool
is_worse(const struct flow *f, const struct flow_input *in, uint8_t a, uint8_t b)
{
	if (is_full(in, a) != is_full(in, b))
		return is_full(in, a);
	return f->member[a].pressure > f->member[b].pressure;
}

/* L3; 0: no other node's applier is needed, or there is no majority to commit with */
static uint8_t
find_pacer(const struct flow *f, const struct flow_input *in)
{
	uint8_t		sorted[RAFT_MAX_MEMBERS];
	unsigned	n = 0;
	unsigned	online = 0;
	unsigned	referees = 0;
	unsigned	needed = in->voters / 2;

	for (uint8_t id = 1; id <= RAFT_MAX_MEMBERS; id++)
	{
		unsigned	i;

		referees += in->report[id].present && in->report[id].referee;
		if (!f->member[id].known)
			continue;
		online += in->report[id].online;
		for (i = n++; i > 0 && is_worse(f, in, sorted[i - 1], id); i--)
			sorted[i] = sorted[i - 1];
		sorted[i] = id;
	}
	if (online < needed)
		needed -= MIN(referees, needed - online);
	return needed == 0 || needed > n ? 0 : sorted[needed - 1];
}

/* L4: the rate at which all other nodes together may send work to this member */
static double
total_rate(const struct flow_member *m)
{
	const double excess = m->pressure - TARGET_PRESSURE;
	const double factor = excess < 0 ? 1 - excess / TARGET_PRESSURE : HALVING_PRESSURE / (HALVING_PRESSURE + excess);

	return MAX(factor, MIN_FACTOR) / m->cost_ms;
}

/* L4: an equal part of the total, or what the other writers leave if that is more */
static double
own_share(const struct flow *f, uint8_t self, uint8_t member, double total, uint64_t now_ms)
{
	const struct backlog_mark *then = backlog_ago(&f->backlog, now_ms, SHARE_MS);
	unsigned	writers = 1;
	double		left = total;

	for (uint8_t id = 1; id <= RAFT_MAX_MEMBERS; id++)
	{
		const uint64_t written = f->backlog.end.by_origin[id] - then->by_origin[id];

		if (id == self || id == member || written == 0)
			continue;
		writers++;
		left -= (double) written / SHARE_MS;
	}
	return MAX(total / writers, left);
}

/*
 * Equal machines never apply at exactly the same speed.  At the full pace of the
 * faster one, the other would drift behind until it had to be rebuilt.  So while
 * writers are throttled anyway, give up a little more if that keeps a member.
 */
static double
rate_for_equals(const struct flow *f, const struct flow_input *in, uint8_t pacer, double rate, uint64_t now_ms)
{
	const double least = NEARLY_AS_FAST / f->member[pacer].cost_ms;

	for (uint8_t id = 1; id <= RAFT_MAX_MEMBERS; id++)
	{
		const struct flow_member *m = &f->member[id];

		if (m->known && in->report[id].online && m->pressure > START_PRESSURE &&
			now_ms < m->progress_ms + RELEASE_MS && 1 / m->cost_ms > least)
		{
			const double share = own_share(f, in->self, id, MAX(total_rate(m), least), now_ms);

			rate = MIN(rate, share);
		}
	}
	return rate;
}

/* L7: a step up if any member is slow, a step down if all are fast */
static void
adjust_slowdown(struct flow *f, const struct flow_input *in, uint64_t now_ms)
{
	const int	step = MAX(in->max_slowdown / SLOWDOWN_STEPS, 1);
	double		slowest = FAST_SPEED;

	for (uint8_t id = 1; id <= RAFT_MAX_MEMBERS; id++)
	{
		const double gained_ms = (double) (f->catchup_lag_us[id] - in->catchup_lag_us[id]) / 1000;
		double		speed = MAX(1 + gained_ms / (double) (now_ms - f->slowdown_ms), 0.001);

		if (f->catchup_lag_us[id] == 0 || in->catchup_lag_us[id] == 0)
			speed = 0;
		else if (f->catchup_speed[id] > 0)	/* smooth it: entries are applied in batches */
			speed = 0.6 * f->catchup_speed[id] + 0.4 * speed;
		f->catchup_lag_us[id] = in->catchup_lag_us[id];
		f->catchup_speed[id] = speed;
		if (speed >= HOPELESS_SPEED)
			slowest = MIN(slowest, speed);
	}
	f->slowdown += slowest < SLOW_SPEED ? step : slowest < FAST_SPEED ? 0 : -step;
	f->slowdown = MIN(MAX(f->slowdown, 0), in->max_slowdown);
	f->slowdown_ms = now_ms;
}

struct flow_decision
flow_decide(struct flow *f, const struct flow_input *in, uint64_t now_ms)
{
	struct flow_decision d = {0};
	const struct flow_member *m;
	uint8_t		pacer;
	double		share;
	double		forgive_ms;

	f->paused = in->max_lag_ms >= 0 && in->own_lag_ms > (uint64_t) in->max_lag_ms / (f->paused ? 2 : 1);
	if (now_ms >= f->slowdown_ms + SLOWDOWN_STEP_MS)
		adjust_slowdown(f, in, now_ms);
	d.paused = f->paused;
	d.slowdown = f->slowdown;

	backlog_mark(&f->backlog, now_ms);
	for (uint8_t id = 1; id <= RAFT_MAX_MEMBERS; id++)
	{
		if (in->report[id].present && !in->report[id].referee)
			estimate(f, in, id, now_ms);
		else
			f->member[id].known = false;
	}
	f->decided_ms = now_ms;

	pacer = find_pacer(f, in);
	m = &f->member[pacer];
	if (in->waited || m->pressure > TARGET_PRESSURE)
		f->needed_ms = now_ms;
	if (pacer == 0 || now_ms > f->needed_ms + RELEASE_MS)
		f->throttling = false;
	else if (!f->throttling && ((m->behind && m->pressure > START_PRESSURE) || is_full(in, pacer)))
	{
		f->throttling = true;
		f->forgiven_ms = now_ms;
	}
	if (!f->throttling)
		return d;

	d.pacer = pacer;
	if (is_full(in, pacer))
		return d;
	share = own_share(f, in->self, pacer, total_rate(m), now_ms);
	d.rate = rate_for_equals(f, in, pacer, share, now_ms);

	/*
	 * A large, cheap transaction among expensive ones is charged far too much.
	 * Nobody should wait for that while the applier is idle, nor indefinitely.
	 */
	if (m->pressure < IDLE_PRESSURE && d.rate >= share)
		forgive_ms = in->report[pacer].delay_ms;
	else
		forgive_ms = MAX(MAX(in->max_lag_ms, MIN_LAG_MS), m->sample_ms / MIN_FACTOR);
	d.forgive = (double) (now_ms - f->forgiven_ms) >= forgive_ms;
	if (d.forgive)
		f->forgiven_ms = now_ms;
	return d;
}

void
flow_bucket_set(struct flow_bucket *b, const struct flow_decision *limits)
{
	if (b->limits.pacer == 0 || (limits->forgive && b->credit < 0))
		b->credit = 0;
	b->limits = *limits;
}

void
flow_bucket_refill(struct flow_bucket *b, double elapsed_ms)
{
	b->credit = MIN(b->credit + b->limits.rate * elapsed_ms, b->limits.rate * BURST_MS);
}

int
flow_bucket_take(struct flow_bucket *b, uint32_t weight)
{
	const bool	paced = b->limits.pacer != 0 && weight != FLOW_UNPACED;

	if (b->limits.paused || (paced && b->limits.rate == 0))
		return FLOW_RETRY_MS;
	if (paced && b->credit < 0)
		return (int) MIN(1 - b->credit / b->limits.rate, FLOW_RETRY_MS);
	if (paced)
		b->credit -= weight;
	return 0;
}

int64_t
flow_delay_owed(int slowdown, int64_t owed_us, int64_t worked_us)
{
	return MIN(owed_us + MAX(worked_us, 0) * slowdown / (100 - slowdown), MAX_DELAY_US);
}
