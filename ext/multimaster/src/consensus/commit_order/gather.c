/*-------------------------------------------------------------------------
 *
 * gather.c
 *		Where nobody waits for them, entries gather before they are applied.
 *
 * To be woken, to open tables and to commit costs the applier several times what a small
 * transaction's rows do.  So it may sleep between its batches, and is not woken for each entry.
 *
 * G1. On a node that nobody uses: where many entries come, after a whole period in which no
 *	   session has logged in, run a query or committed here.  Any of these ends the sleep.
 * G2. Not unless a whole period has passed in which no session has waited for the applier,
 *	   and no entry came for which another node waits.  These end the sleep, too, and so does
 *	   a local transaction whose turn depends on the applier (turn.c, T3).
 * G3. Nothing depends on that: the sleep ends by itself.
 * G4. When G1 and G2 have held for LONG_UNUSED_MS, the node asks for the log less often
 *	   (core/order/order_send.c, S7).  What ends the sleep ends that, and wakes the worker.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "turn.h"

#define PERIOD_MS		100
/* G1 */
#define UNUSED_MS		20
/* With more time between transactions, hardly any would meet */
#define MOST_APART_MS	5
/* G4 */
#define LONG_UNUSED_MS	500

static void
end_sleep(bool awaited)
{
	MtmTurn    *s = mtm_turn;
	bool		wake;
	bool		tell;

	SpinLockAcquire(&s->mutex);
	wake = s->gathering;
	tell = s->long_unused;
	mtm_shared->node_used = true;
	s->applier_awaited |= awaited;
	s->gathering = s->long_unused = false;
	SpinLockRelease(&s->mutex);
	if (wake)
		mtm_wake_applier();
	if (tell)
		mtm_wake_worker();
}

void
mtm_turn_note_use(void)
{
	/* a busy node's sessions only read this, but for once in a period */
	if (mtm_turn != NULL && !mtm_shared->node_used && !mtm_am_applier)
		end_sleep(false);
}

void
mtm_turn_hurry(void)
{
	if (mtm_turn != NULL && !mtm_turn->applier_awaited && !mtm_am_applier)
		end_sleep(true);
}

void
mtm_turn_let_gather(void)
{
	static uint64 period_began_ms = 0;
	static uint64 applied_then = 0;
	static uint64 used_ms = 0;
	static bool was_unused = false;
	static bool was_awaited = true;
	MtmTurn    *s = mtm_turn;
	uint64		now_ms = mtm_lease_clock_ms();
	uint64		applied;
	bool		gather;

	SpinLockAcquire(&s->mutex);
	applied = pg_atomic_read_u64(&s->applied);
	if (now_ms - period_began_ms >= PERIOD_MS)
	{
		was_unused = !mtm_shared->node_used &&
			(applied - applied_then) * MOST_APART_MS >= now_ms - period_began_ms;
		was_awaited = s->applier_awaited;
		if (!was_unused || was_awaited || pg_atomic_read_u32(&s->applied_waiters) > 0)
			used_ms = now_ms;
		s->long_unused = now_ms - used_ms >= LONG_UNUSED_MS;
		mtm_shared->node_used = s->applier_awaited = false;
		period_began_ms = now_ms;
		applied_then = applied;
	}
	/* G1, G2 */
	gather = was_unused && !mtm_shared->node_used && s->decided == applied &&
		!was_awaited && !s->applier_awaited && pg_atomic_read_u32(&s->applied_waiters) == 0 &&
		mtm_shared->node_state == ORDER_NODE_ONLINE;
	s->gathering = gather;
	SpinLockRelease(&s->mutex);
	if (gather)
		mtm_wait(UNUSED_MS, MTM_WAIT_IDLE);
}
