/*-------------------------------------------------------------------------
 *
 * make_way.c
 *		While another node catches up too slowly, clients of this one pause.
 *
 * A node that applies the log not much faster than it grows is not back for a long
 * time, or never.  Where it shares cores with those that serve, each of their
 * busy sessions counts as much as its one applier does; where it does not, one
 * applier is all it has.  In both cases only a slower cluster lets it come back.
 *
 * The worker of each node sees from the age of what the other one applies how many
 * seconds of the log that gets through in a second.  Below SLOW it slows its clients
 * down a bit more every second, above FAST a bit less.
 *
 * W1. A client loses no more than multimaster.catchup_slowdown percent of the pace
 *	   that it would have without: its pauses are in proportion to the time that its
 *	   own transactions took, and no single one is longer than LONGEST_PAUSE_US.
 * W2. Nobody pauses for a node that gets nowhere (below HOPELESS): it would be in
 *	   vain.  Only nodes that are connected count, and that are not online.
 * W3. As in flow.c, the pause comes before the proposal, in state OPEN: the
 *	   transaction can be cancelled, and doomed.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/latch.h"
#include "utils/timestamp.h"

#include "locks/manager/lock.h"
#include "base/node/node.h"
#include "consensus/commit_order/turn.h"
#include "commit.h"

/* Seconds of the log in a second */
#define HOPELESS			0.2
#define SLOW				1.7
#define FAST				2.2

#define PERIOD_MS			1000
/* So that the whole slowdown is reached in a few periods */
#define STEPS				4

/* A shorter one would not be worth two system calls */
#define SHORTEST_PAUSE_US	2000
#define LONGEST_PAUSE_US	100000

/* Backend */
static int64 owed_us = 0;
static int64 paused_us = 0;		/* within the present transaction */

/* Worker: what the peers were like at the beginning of the period */
static uint64 period_began_ms = 0;
static struct
{
	int64		lag_us;			/* 0: not known */
	double		speed;			/* smoothed, for entries are applied in runs; 0: not known */
}			then[MTM_MAX_NODES + 1];

void
mtm_make_way_wait(void)
{
	TimestampTz began;
	TimestampTz end;

	paused_us = 0;
	if (owed_us < SHORTEST_PAUSE_US)
		return;
	began = mtm_steady_time();
	end = began + owed_us;
	owed_us = 0;
	for (;;)
	{
		TimestampTz now = mtm_steady_time();

		paused_us = now - began;
		if (now >= end || pg_atomic_read_u32(&mtm_turn->flow.slowdown_percent) == 0)
			return;
		mtm_wait_abortable(TimestampDifferenceMilliseconds(now, end), MTM_WAIT_THROTTLE);
	}
}

void
mtm_make_way_note(void)
{
	uint32		percent = pg_atomic_read_u32(&mtm_turn->flow.slowdown_percent);
	int64		took_us;

	if (percent == 0)
	{
		owed_us = 0;
		return;
	}
	/* W1 */
	took_us = GetCurrentTimestamp() - GetCurrentTransactionStartTimestamp() - paused_us;
	owed_us += Max(took_us, 0) * percent / (100 - percent);
	owed_us = Min(owed_us, LONGEST_PAUSE_US);
}

static bool
is_catching_up(int id, const struct order_peer *peer)
{
	return mtm_shared->member[id].id != 0 && id != mtm_shared->my_id &&
		peer->up && peer->known && peer->status.apply_lag_us > 0 &&
		(peer->status.state == ORDER_NODE_RECOVERY || peer->status.state == ORDER_NODE_CATCHUP);
}

/* Seconds of the log that it applies in a second; 0: not known */
static double
speed_of(int id, const struct order_peer *peer, uint64 period_ms)
{
	int64		lag_us = is_catching_up(id, peer) ? peer->status.apply_lag_us : 0;
	double		speed = 0;

	if (lag_us > 0 && then[id].lag_us > 0)
	{
		speed = Max(1 + (then[id].lag_us - lag_us) / (1000.0 * period_ms), 0.001);
		if (then[id].speed > 0)
			speed = 0.6 * then[id].speed + 0.4 * speed;
	}
	then[id].lag_us = lag_us;
	then[id].speed = speed;
	return speed;
}

void
mtm_make_way_decide(const struct order *order, uint64 now_ms)
{
	uint32		percent = pg_atomic_read_u32(&mtm_turn->flow.slowdown_percent);
	uint32		step = Max(mtm_catchup_slowdown / STEPS, 1);
	bool		slow = false;
	bool		fast = true;
	int			i;

	if (now_ms < period_began_ms + PERIOD_MS)
		return;
	for (i = 1; i <= MTM_MAX_NODES; i++)
	{
		double		speed = speed_of(i, order_peer(order, i), now_ms - period_began_ms);

		/* W2 */
		if (speed < HOPELESS)
			continue;
		slow |= speed < SLOW;
		fast &= speed >= FAST;
	}
	period_began_ms = now_ms;

	if (slow)
		percent += step;
	else if (fast)
		percent = percent > step ? percent - step : 0;
	pg_atomic_write_u32(&mtm_turn->flow.slowdown_percent,
						Min(percent, (uint32) mtm_catchup_slowdown));
}

void
mtm_make_way_end(void)
{
	pg_atomic_write_u32(&mtm_turn->flow.slowdown_percent, 0);
	period_began_ms = 0;
}
