/*-------------------------------------------------------------------------
 *
 * throttle.c
 *		Admits committing sessions at the rate that flow control allows.
 *
 * This is a token bucket with a queue.  A transaction is admitted when the credit
 * is not negative, and is charged afterwards, so its size never keeps it out.
 *
 * H1. Sessions are admitted in order of arrival.  One that leaves the queue early
 *	   is charged nothing.
 * H2. A session waits before its proposal, in state OPEN.  A cancel is therefore
 *	   an ordinary rollback, and the applier can abort it to get its locks.
 * H3. Whoever looks at the queue admits all that are due, so progress does not
 *	   depend on any one session.
 * H4. The extension's own workers never wait: they write little, and sessions and
 *	   appliers depend on them.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "lib/ilist.h"
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "storage/ipc.h"
#include "storage/proc.h"

#include "base/compat/proc.h"
#include "locks/manager/lock.h"
#include "consensus/commit_order/turn.h"
#include "commit.h"

/* Unused credit is kept for this long, to make up for late wake-ups */
#define BURST_MS		50
#define MAX_SLEEP_MS	1000

typedef struct Waiter
{
	dlist_node	link;
	bool		queued;
	uint32		weight;
	TimestampTz since;
} Waiter;

typedef struct Throttle
{
	slock_t		mutex;			/* protects all fields; a leaf */
	volatile bool active;		/* may be read without it */
	double		rate;			/* weight per millisecond */
	double		credit;
	TimestampTz credit_at;
	MtmThrottleStats stats;
	dlist_head	queue;
	Waiter		waiter[FLEXIBLE_ARRAY_MEMBER];	/* by pgprocno */
} Throttle;

static Throttle *throttle;

/* ---- with the mutex held ---- */

static void
refill(TimestampTz now)
{
	if (now <= throttle->credit_at)
		return;
	throttle->credit += throttle->rate * (now - throttle->credit_at) / 1000;
	throttle->credit = Min(throttle->credit, throttle->rate * BURST_MS);
	throttle->credit_at = now;
}

static bool
try_charge(uint32 weight)
{
	if (!throttle->active)
		return true;
	if (throttle->stats.stopped || throttle->credit < 0)
		return false;
	throttle->credit -= weight;
	return true;
}

static int
first_waiter(void)
{
	if (dlist_is_empty(&throttle->queue))
		return MTM_NO_PROC;
	return (int) (dlist_head_element(Waiter, link, &throttle->queue) - throttle->waiter);
}

static void
dequeue(Waiter *waiter, TimestampTz now)
{
	Assert(waiter->queued && throttle->stats.waiting > 0);
	dlist_delete(&waiter->link);
	waiter->queued = false;
	throttle->stats.waiting--;
	throttle->stats.wait_us += Max(now - waiter->since, 0);
}

/* ---- the queue ---- */

/* H3.  The first waiter that remains keeps the time, so it is woken if anything has changed. */
static void
admit_due(bool changed)
{
	TimestampTz now = mtm_steady_time();
	bool		admitted;

	do
	{
		int			first;

		SpinLockAcquire(&throttle->mutex);
		refill(now);
		first = first_waiter();
		admitted = first != MTM_NO_PROC && try_charge(throttle->waiter[first].weight);
		if (admitted)
			dequeue(&throttle->waiter[first], now);
		SpinLockRelease(&throttle->mutex);

		changed |= admitted;
		if (changed && first != mtm_my_procno)
			mtm_wake_procno(first);
	} while (admitted);
}

/* H1 */
static void
leave_queue(int code, Datum arg)
{
	Waiter	   *me = &throttle->waiter[mtm_my_procno];
	TimestampTz now = mtm_steady_time();

	SpinLockAcquire(&throttle->mutex);
	if (me->queued)
		dequeue(me, now);
	SpinLockRelease(&throttle->mutex);
	admit_due(true);
}

static void
wait_in_queue(uint32 weight)
{
	Waiter	   *me = &throttle->waiter[mtm_my_procno];
	TimestampTz now = mtm_steady_time();
	bool		queued;

	SpinLockAcquire(&throttle->mutex);
	Assert(!me->queued);
	refill(now);
	queued = !dlist_is_empty(&throttle->queue) || !try_charge(weight);
	if (queued)
	{
		*me = (Waiter) {.queued = true,.weight = weight,.since = now};
		dlist_push_tail(&throttle->queue, &me->link);
		throttle->stats.waiting++;
		throttle->stats.waits++;
	}
	SpinLockRelease(&throttle->mutex);

	while (queued)
	{
		double		sleep_ms = MAX_SLEEP_MS;

		admit_due(false);

		SpinLockAcquire(&throttle->mutex);
		queued = me->queued;
		if (first_waiter() == mtm_my_procno && throttle->rate > 0)
			sleep_ms = Min(sleep_ms, 1 + Max(-throttle->credit, 0) / throttle->rate);
		SpinLockRelease(&throttle->mutex);
		if (queued)
			mtm_wait_abortable((long) sleep_ms, MTM_WAIT_THROTTLE);	/* H2 */
	}
	CHECK_FOR_INTERRUPTS();
}

static void
wait_for_admission(uint32 weight)
{
	/* H4 */
	if (MyBgworkerEntry != NULL && strcmp(MyBgworkerEntry->bgw_library_name, "multimaster") == 0)
		return;
	Assert(mtm_txn_state() == MTM_TXN_OPEN);

	PG_ENSURE_ERROR_CLEANUP(leave_queue, 0);
	{
		wait_in_queue(weight);
	}
	PG_END_ENSURE_ERROR_CLEANUP(leave_queue, 0);
}

void
mtm_throttle_commit(uint64 bytes)
{
	if (throttle->active)
		wait_for_admission(backlog_weight(bytes));
}

/* The transaction has been charged as a whole, but it must not overfill the log */
void
mtm_throttle_fragment(void)
{
	if (throttle->active && mtm_throttle_stats().stopped)
		wait_for_admission(0);
}

bool
mtm_throttle_is_active(void)
{
	return throttle->active;
}

MtmThrottleStats
mtm_throttle_stats(void)
{
	MtmThrottleStats stats;

	SpinLockAcquire(&throttle->mutex);
	stats = throttle->stats;
	SpinLockRelease(&throttle->mutex);
	return stats;
}

void
mtm_throttle_set(const struct flow_decision *decision)
{
	TimestampTz now;

	if (decision->pacer == 0 && !throttle->active)
		return;
	now = mtm_steady_time();

	SpinLockAcquire(&throttle->mutex);
	refill(now);
	if (!throttle->active || (decision->forgive && throttle->credit < 0))
		throttle->credit = 0;
	throttle->active = decision->pacer != 0;
	throttle->rate = decision->rate;
	throttle->stats.stopped = throttle->active && decision->rate == 0;
	SpinLockRelease(&throttle->mutex);
	admit_due(true);
}

static void
init_memory(void *memory)
{
	throttle = memory;
	SpinLockInit(&throttle->mutex);
	dlist_init(&throttle->queue);
}

void
mtm_throttle_init(void)
{
	mtm_shared_area_add("multimaster throttle", offsetof(Throttle, waiter), sizeof(Waiter), init_memory);
}
