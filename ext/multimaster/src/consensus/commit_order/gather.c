/*-------------------------------------------------------------------------
 *
 * gather.c
 *		Lets log entries accumulate before they are applied, while no process is waiting for them.
 *
 * Waking up, opening tables and committing cost the applier several times as much as the rows of a small
 * transaction.  On an idle node it therefore sleeps between batches, instead of being woken for each
 * entry.
 *
 * G1. The applier sleeps only if entries arrive frequently, and the node is unused: for a whole period,
 *     no session has logged in, run a query or committed here.  Any of these events ends the sleep.
 * G2. It also requires a whole period in which no session has waited for the applier, and no entry has
 *     arrived that another node waits for.  These events end the sleep too, and so does a local
 *     transaction that must wait for the applier before it can commit (turn.c, T3).
 * G3. Correctness does not depend on these wakeups, because the sleep has a timeout.
 * G4. When G1 and G2 have held for LONG_UNUSED_MS, the node asks the leader to send entries less often
 *     (core/order/order_send.c, S7).  Any event that ends the sleep cancels that too, and wakes the
 *     consensus worker.
 *
 */
#include "postgres.h"

#include "turn.h"

#define PERIOD_MS		100
/* G1: how long the applier sleeps on an unused node */
#define UNUSED_MS		20
/* If entries are further apart than this on average, sleeping would hardly make the batches larger */
#define MOST_APART_MS	5
/* G4: how long the node must be unused before it asks for entries less often */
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

/* Notes that a session is using this node, which ends the applier's sleep (G1) */
void
mtm_turn_note_use(void)
{
	/* Test the flag without the lock first.  On a busy node, it then has to be written only once per period. */
	if (mtm_turn != NULL && !mtm_shared->node_used && !mtm_am_applier)
		end_sleep(false);
}

/* Notes that a process or another node is waiting for the applier, which ends its sleep (G2) */
void
mtm_turn_hurry(void)
{
	if (mtm_turn != NULL && !mtm_turn->applier_awaited && !mtm_am_applier)
		end_sleep(true);
}

/* Called by the applier between batches.  Sleeps briefly if G1 and G2 allow it. */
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
	/* G1, G2: sleep only if the node is unused and no process waits for the applier. */
	gather = was_unused && !mtm_shared->node_used && s->decided == applied &&
		!was_awaited && !s->applier_awaited && pg_atomic_read_u32(&s->applied_waiters) == 0 &&
		mtm_shared->node_state == ORDER_NODE_ONLINE;
	s->gathering = gather;
	SpinLockRelease(&s->mutex);
	if (gather)
		mtm_wait(UNUSED_MS, MTM_WAIT_IDLE);
}
