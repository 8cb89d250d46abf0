/*-------------------------------------------------------------------------
 *
 * throttle.c
 *		Admits committing sessions at the rate that flow control allows.
 *
 * Sessions queue for one token bucket (core/flow).  The delay that a session owes to the
 * catch-up slowdown passes in the same wait, and does not hold up the queue.
 *
 * H1. Sessions are admitted in order of arrival.  One that leaves the queue early
 *	   is charged nothing.
 * H2. A session waits before its proposal, in state OPEN.  A cancel is therefore
 *	   an ordinary rollback, and the applier can abort it to get its locks.
 * H3. Whoever looks at the queue admits all that are due, so progress does not
 *	   depend on any one session.
 * H4. The extension's own workers and the ends of prepared transactions go first, and are
 *	   not paced: they write little, and other nodes' appliers may depend on them.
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
#include "utils/timestamp.h"

#include "base/compat/proc.h"
#include "locks/manager/lock.h"
#include "consensus/commit_order/turn.h"
#include "commit.h"

/* A shorter delay is not worth the system calls, and is carried forward */
#define MIN_DELAY_US	2000

typedef struct Waiter
{
	dlist_node	link;
	bool		queued;
	uint32		weight;
} Waiter;

typedef struct Throttle
{
	slock_t		mutex;			/* protects all fields; a leaf */
	volatile bool active;		/* paced or paused; may be read without it */
	volatile int slowdown;		/* likewise */
	struct flow_bucket bucket;
	TimestampTz advanced_to;
	MtmThrottleStats stats;
	dlist_head	queue;
	uint32		n_queued;
	Waiter		waiter[FLEXIBLE_ARRAY_MEMBER];	/* by pgprocno */
} Throttle;

static Throttle *throttle;

/* This session's delay for the slowdown, and how long its current commit has waited */
static int64 owed_us = 0;
static int64 waited_us = 0;

/* Take the mutex, and bring the credit and the statistics up to date */
static void
lock_and_advance(void)
{
	TimestampTz now = mtm_steady_time();
	int64		elapsed_us;

	SpinLockAcquire(&throttle->mutex);
	elapsed_us = Max(now - throttle->advanced_to, 0);
	throttle->advanced_to += elapsed_us;
	flow_bucket_refill(&throttle->bucket, elapsed_us / 1000.0);
	if (throttle->bucket.limits.paused)
		throttle->stats.paused_us += elapsed_us;
	else if (throttle->active)
		throttle->stats.wait_us += elapsed_us * throttle->n_queued;
}

/* With the mutex held: n sessions begin to wait for the limit that is in force */
static void
count_waits(uint32 n)
{
	if (throttle->bucket.limits.paused)
		throttle->stats.pause_waits += n;
	else if (throttle->active)
		throttle->stats.waits += n;
}

/* With the mutex held */
static void
dequeue(Waiter *waiter)
{
	Assert(waiter->queued && throttle->n_queued > 0);
	dlist_delete(&waiter->link);
	waiter->queued = false;
	throttle->n_queued--;
}

/*
 * H3: admit all that are due.  The first waiter that remains keeps the time, so it is woken if
 * anything has changed.  Returns the milliseconds that the caller may sleep, or 0 if it is not queued.
 */
static int
admit_due(bool changed)
{
	for (;;)
	{
		int			first = MTM_NO_PROC;
		int			retry_ms = FLOW_RETRY_MS;
		bool		queued;

		lock_and_advance();
		if (throttle->n_queued > 0)
		{
			first = (int) (dlist_head_element(Waiter, link, &throttle->queue) - throttle->waiter);
			retry_ms = flow_bucket_take(&throttle->bucket, throttle->waiter[first].weight);
			if (retry_ms == 0)
				dequeue(&throttle->waiter[first]);
		}
		queued = throttle->waiter[mtm_my_procno].queued;
		SpinLockRelease(&throttle->mutex);

		changed |= retry_ms == 0;
		if (changed && first != mtm_my_procno)
			mtm_wake_procno(first);
		if (retry_ms > 0)
			return !queued ? 0 : first == mtm_my_procno ? retry_ms : FLOW_RETRY_MS;
	}
}

/* Join the queue, unless the bucket admits this session at once */
static void
enter_queue(uint32 weight)
{
	Waiter	   *me = &throttle->waiter[mtm_my_procno];

	/* H4: our own workers */
	if (MyBgworkerEntry != NULL && strcmp(MyBgworkerEntry->bgw_library_name, "multimaster") == 0)
		weight = FLOW_UNPACED;
	Assert(!me->queued && (weight == FLOW_UNPACED || mtm_txn_state() == MTM_TXN_OPEN));

	lock_and_advance();
	if ((weight != FLOW_UNPACED && throttle->n_queued > 0) || flow_bucket_take(&throttle->bucket, weight) > 0)
	{
		*me = (Waiter) {.queued = true,.weight = weight};
		if (weight == FLOW_UNPACED)
			dlist_push_head(&throttle->queue, &me->link);
		else
			dlist_push_tail(&throttle->queue, &me->link);
		throttle->n_queued++;
		count_waits(1);
	}
	SpinLockRelease(&throttle->mutex);
}

/* H1: after an error, or at exit */
static void
leave_queue(int code, Datum arg)
{
	lock_and_advance();
	if (throttle->waiter[mtm_my_procno].queued)
		dequeue(&throttle->waiter[mtm_my_procno]);
	SpinLockRelease(&throttle->mutex);
	(void) admit_due(true);
}

/* Wait until the bucket has admitted this session and its own delay has passed */
static void
wait_for_admission(uint32 weight)
{
	const TimestampTz began = mtm_steady_time();
	const TimestampTz earliest = began + (owed_us >= MIN_DELAY_US && throttle->slowdown > 0 ? owed_us : 0);

	owed_us = owed_us >= MIN_DELAY_US ? 0 : owed_us;
	PG_ENSURE_ERROR_CLEANUP(leave_queue, 0);
	{
		long		sleep_ms;

		enter_queue(weight);
		while ((sleep_ms = admit_due(false)) > 0 ||
			   (sleep_ms = TimestampDifferenceMilliseconds(mtm_steady_time(), earliest)) > 0)
			mtm_wait_abortable(sleep_ms, MTM_WAIT_THROTTLE);	/* H2: a cancel or the applier can end it */
		CHECK_FOR_INTERRUPTS();
	}
	PG_END_ENSURE_ERROR_CLEANUP(leave_queue, 0);
	waited_us += mtm_steady_time() - began;
}

void
mtm_throttle_commit(uint64 bytes, bool paced)
{
	waited_us = 0;
	if (throttle->active || owed_us >= MIN_DELAY_US)
		wait_for_admission(paced ? backlog_weight(bytes) : FLOW_UNPACED);
}

/* The transaction has been charged as a whole, but it must not overfill the log */
void
mtm_throttle_fragment(void)
{
	if (throttle->active && mtm_throttle_stats().stopped)
		wait_for_admission(0);
}

void
mtm_throttle_committed(void)
{
	const int	slowdown = throttle->slowdown;

	owed_us = slowdown == 0 ? 0 :
		flow_delay_owed(slowdown, owed_us, GetCurrentTimestamp() - GetCurrentTransactionStartTimestamp() - waited_us);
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

	lock_and_advance();
	stats = throttle->stats;
	stats.slowdown = throttle->slowdown;
	stats.paused = throttle->bucket.limits.paused;
	if (stats.paused)
		stats.pause_waiting = throttle->n_queued;
	else if (throttle->active)
		stats.waiting = throttle->n_queued;
	SpinLockRelease(&throttle->mutex);
	return stats;
}

void
mtm_throttle_set(const struct flow_decision *decision)
{
	const TimestampTz now = GetCurrentTimestamp();
	bool		was_paused;

	lock_and_advance();
	was_paused = throttle->bucket.limits.paused;
	flow_bucket_set(&throttle->bucket, decision);
	throttle->active = decision->pacer != 0 || decision->paused;
	throttle->slowdown = decision->slowdown;
	throttle->stats.stopped = decision->pacer != 0 && decision->rate == 0;
	if (decision->paused != was_paused)
		count_waits(throttle->n_queued);
	if (decision->paused && !was_paused)
	{
		throttle->stats.pauses++;
		throttle->stats.paused_since = now;
	}
	SpinLockRelease(&throttle->mutex);
	(void) admit_due(true);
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
