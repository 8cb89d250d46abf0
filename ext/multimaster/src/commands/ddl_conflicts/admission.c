/*-------------------------------------------------------------------------
 *
 * admission.c
 *		Keeps the quick DDL transactions of one node and database from overlapping.
 *
 * Transactions that overlap fail whenever there is a doubt, as when one uses a name that the other defines.  Quick
 * ones gain little from overlapping, because they commit one at a time.  So each gets a head start, during which
 * no other one begins.  It ends with the transaction, or earlier if that turns out to be slow.
 *
 * H1. This only avoids failures.  A session stops waiting before any of its timeouts would expire.
 * H2. Sessions begin in the order of their arrival, so that a restore cannot starve the others.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "storage/condition_variable.h"
#include "storage/ipc.h"
#include "storage/proc.h"
#include "utils/timestamp.h"

#include "base/compat/proc.h"
#include "base/node/node.h"
#include "overlap_private.h"

#define RECHECK_MS		25

/* Databases whose OIDs differ by a multiple of this share their queue */
#define N_QUEUES		1021

typedef struct Queue
{
	ConditionVariable ended;
	pg_atomic_uint64 until;		/* by the steady clock */
	pg_atomic_uint64 paused_until;	/* the same, but no transaction's end resets it */
} Queue;

typedef struct HeadStart
{
	Queue		queue[N_QUEUES];
	pg_atomic_uint64 arrival[FLEXIBLE_ARRAY_MEMBER];	/* by pgprocno; 0 if it is not waiting */
} HeadStart;

static HeadStart *shared = NULL;
static bool has_waited = false;
/* The value that this transaction has last stored in its queue's until, or 0 */
static uint64 my_end = 0;

static Queue *
my_queue(void)
{
	return &shared->queue[MyDatabaseId % N_QUEUES];
}

/* H2 */
static bool
try_start(TimestampTz arrival, TimestampTz now)
{
	const uint64 end = TimestampTzPlusMilliseconds(now, MTM_QUICK_DDL_MS);
	uint64		until = pg_atomic_read_u64(&my_queue()->until);

	if (until > (uint64) now || pg_atomic_read_u64(&my_queue()->paused_until) > (uint64) now)
		return false;
	for (int procno = 0; procno < MaxBackends; procno++)
	{
		const uint64 other = pg_atomic_read_u64(&shared->arrival[procno]);

		if (other != 0 && other < (uint64) arrival && ProcGlobal->allProcs[procno].databaseId == MyDatabaseId)
			return false;
	}
	if (!pg_atomic_compare_exchange_u64(&my_queue()->until, &until, end))
		return false;
	my_end = end;
	return true;
}

static void
leave_queue(int code, Datum arg)
{
	pg_atomic_write_u64(&shared->arrival[mtm_my_procno], 0);
}

/* H1 */
static bool
is_near(int timeout_ms, TimestampTz since, TimestampTz now)
{
	return timeout_ms > 0 && TimestampDifferenceExceeds(since, now, timeout_ms / 2 - RECHECK_MS);
}

void
mtm_head_start_await(int patience_ms)
{
	const TimestampTz arrival = mtm_steady_time();

	if (has_waited)
		return;
	has_waited = true;
	Assert(pg_atomic_read_u64(&shared->arrival[mtm_my_procno]) == 0);
	PG_ENSURE_ERROR_CLEANUP(leave_queue, 0);
	{
		pg_atomic_write_u64(&shared->arrival[mtm_my_procno], arrival);
		for (TimestampTz now = arrival; !try_start(arrival, now); now = mtm_steady_time())
		{
			if (TimestampDifferenceExceeds(arrival, now, patience_ms) || is_near(LockTimeout, arrival, now) ||
				is_near(StatementTimeout, arrival, now))
				break;
			mtm_wait(RECHECK_MS, MTM_WAIT_DDL,.cv = &my_queue()->ended);
		}
		ConditionVariableCancelSleep();
	}
	PG_END_ENSURE_ERROR_CLEANUP(leave_queue, 0);
	leave_queue(0, 0);
}

void
mtm_head_start_extend(int ms)
{
	const uint64 end = TimestampTzPlusMilliseconds(mtm_steady_time(), ms);
	uint64		until = pg_atomic_read_u64(&my_queue()->until);

	if (until < end && pg_atomic_compare_exchange_u64(&my_queue()->until, &until, end))
		my_end = end;
}

void
mtm_head_start_pause(void)
{
	pg_atomic_write_u64(&my_queue()->paused_until, TimestampTzPlusMilliseconds(mtm_steady_time(), MTM_QUICK_DDL_MS));
}

void
mtm_head_start_end(void)
{
	if (my_end != 0 && pg_atomic_compare_exchange_u64(&my_queue()->until, &my_end, 0))
		ConditionVariableBroadcast(&my_queue()->ended);
	my_end = 0;
	has_waited = false;
}

static void
init_memory(void *memory)
{
	shared = memory;
	for (Queue *queue = shared->queue; queue < shared->queue + N_QUEUES; queue++)
	{
		ConditionVariableInit(&queue->ended);
		pg_atomic_init_u64(&queue->until, 0);
		pg_atomic_init_u64(&queue->paused_until, 0);
	}
	for (int procno = 0; procno < mtm_process_count(); procno++)
		pg_atomic_init_u64(&shared->arrival[procno], 0);
}

void
mtm_head_start_init(void)
{
	mtm_shared_area_add("multimaster DDL head start", offsetof(HeadStart, arrival), sizeof(pg_atomic_uint64), init_memory);
}
