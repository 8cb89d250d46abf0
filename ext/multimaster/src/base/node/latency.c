/*-------------------------------------------------------------------------
 *
 * latency.c
 *		How long this node's commits take: a histogram for each phase.
 *
 * Buckets double, so that one count leading zeros finds the right one and a
 * quantile is known to a factor of two.  All atomics, no lock: a reader may
 * see a commit in the sum that it does not see in a bucket yet.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "port/pg_bitutils.h"

#include "base/util/util.h"
#include "stats.h"

#define FIRST_BUCKET_BITS	7	/* up to 128 us */

typedef struct LatencyHistogram
{
	pg_atomic_uint64 count[MTM_LATENCY_BUCKETS];
	pg_atomic_uint64 sum_us;
} LatencyHistogram;

static LatencyHistogram *histogram = NULL;	/* by MtmCommitPhase */

static void
init_memory(void *memory)
{
	histogram = memory;
	for (int phase = 0; phase < MTM_COMMIT_PHASES; phase++)
	{
		for (int i = 0; i < MTM_LATENCY_BUCKETS; i++)
			pg_atomic_init_u64(&histogram[phase].count[i], 0);
		pg_atomic_init_u64(&histogram[phase].sum_us, 0);
	}
}

void
mtm_latency_init(void)
{
	mtm_shared_area_add("multimaster latency", sizeof(LatencyHistogram) * MTM_COMMIT_PHASES, 0,
						init_memory);
}

uint64
mtm_latency_bound_us(int bucket)
{
	return UINT64CONST(1) << (FIRST_BUCKET_BITS + bucket);
}

static int
bucket_of(uint64 us)
{
	int			bucket;

	if (us <= mtm_latency_bound_us(0))
		return 0;
	bucket = pg_leftmost_one_pos64(us - 1) + 1 - FIRST_BUCKET_BITS;
	return Min(bucket, MTM_LATENCY_BUCKETS - 1);
}

static void
count(MtmCommitPhase phase, const instr_time *from, const instr_time *to)
{
	instr_time	t = *to;
	uint64		us;

	INSTR_TIME_SUBTRACT(t, *from);
	us = INSTR_TIME_GET_MICROSEC(t);
	pg_atomic_fetch_add_u64(&histogram[phase].count[bucket_of(us)], 1);
	pg_atomic_fetch_add_u64(&histogram[phase].sum_us, us);
}

void
mtm_latency_count(const instr_time *began, const instr_time *turn)
{
	instr_time	now;

	INSTR_TIME_SET_CURRENT(now);
	count(MTM_PHASE_REPLICATE, began, turn);
	count(MTM_PHASE_LOCAL, turn, &now);
	count(MTM_PHASE_TOTAL, began, &now);
}

void
mtm_latency_read(MtmCommitPhase phase, MtmLatency *to)
{
	int			i;

	for (i = 0; i < MTM_LATENCY_BUCKETS; i++)
		to->count[i] = pg_atomic_read_u64(&histogram[phase].count[i]);
	to->sum_us = pg_atomic_read_u64(&histogram[phase].sum_us);
}

uint64
mtm_latency_sum_us(MtmCommitPhase phase)
{
	return pg_atomic_read_u64(&histogram[phase].sum_us);
}
