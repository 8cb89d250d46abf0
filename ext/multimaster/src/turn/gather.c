/*-------------------------------------------------------------------------
 *
 * gather.c
 *		On a node that nobody uses, entries gather before they are applied.
 *
 * To be woken, to open tables and to commit costs the applier several times what a small
 * transaction's rows do.  Where many come, and no session would see the difference, it
 * sleeps between its batches and is not woken for each.
 *
 * G1. Only after a whole period in which no session has logged in, run a query, committed or
 *	   waited here, and no entry came for which another node waits.
 * G2. Any of these ends the sleep.  Nothing depends on that: it ends by itself.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "turn.h"

#define PERIOD_MS		100
#define GATHER_MS		20
/* With more time between transactions, hardly any would meet */
#define MOST_APART_MS	5

pg_attribute_hot void
mtm_turn_hurry(void)
{
	MtmTurn    *s = mtm_turn;
	bool		wake;

	/* a busy node's sessions only read this, but for once in a period */
	if (s == NULL || mtm_shared->applier_wanted || mtm_am_applier)
		return;
	SpinLockAcquire(&s->mutex);
	wake = s->gathering;
	mtm_shared->applier_wanted = true;
	s->gathering = false;
	SpinLockRelease(&s->mutex);
	if (wake)
		mtm_wake_applier();
}

void
mtm_turn_let_gather(void)
{
	static uint64 period_began_ms = 0;
	static uint64 applied_then = 0;
	static bool pays = false;
	MtmTurn    *s = mtm_turn;
	uint64		now_ms = mtm_lease_clock_ms();
	uint64		applied = mtm_turn_applied();
	bool		gathering;

	SpinLockAcquire(&s->mutex);
	if (now_ms - period_began_ms >= PERIOD_MS)
	{
		/* G1 */
		pays = !mtm_shared->applier_wanted &&
			(applied - applied_then) * MOST_APART_MS >= now_ms - period_began_ms;
		mtm_shared->applier_wanted = false;
		period_began_ms = now_ms;
		applied_then = applied;
	}
	gathering = pays && !mtm_shared->applier_wanted && pg_atomic_read_u32(&s->applied_waiters) == 0 &&
		s->decided == applied && mtm_shared->node_state == ORDER_NODE_ONLINE;
	s->gathering = gathering;
	SpinLockRelease(&s->mutex);
	if (gathering)
		mtm_nap(GATHER_MS);
}
