/*-------------------------------------------------------------------------
 *
 * stats.h
 *		Counters of this node, for the views and for /metrics.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_STATS_H
#define MTM_STATS_H

#include "postgres.h"

#include "port/atomics.h"
#include "portability/instr_time.h"

#include "core/wire/wire.h"

typedef enum MtmAbortReason
{
	MTM_ABORT_CERTIFICATION,	/* conflict found by the leader */
	MTM_ABORT_TOO_OLD,			/* certification window passed */
	MTM_ABORT_APPLIER,			/* stood in the applier's way */
	MTM_ABORT_REFUSED,			/* node not online */
	MTM_ABORT_UNKNOWN,			/* 08007 */
	MTM_ABORT_REASONS
} MtmAbortReason;

extern void mtm_count_commit(void);
extern void mtm_count_abort(MtmAbortReason reason);
/* A conflict (doomed or rejected) on this relation; InvalidOid if not known */
extern void mtm_count_conflict(Oid relid, MtmAbortReason reason);
/* Asynchronous cluster: one of two changes of the table was lost, and aborted nothing */
extern void mtm_count_lost(Oid relid);
extern void mtm_count_applied(uint64 transactions, uint64 rows);
extern void mtm_count_replayed(void);

/* All counters at about the same time */
typedef struct MtmCounters
{
	uint64		commits;
	uint64		aborts[MTM_ABORT_REASONS];
	uint64		applied_transactions;
	uint64		applied_rows;
	uint64		replayed;
	uint64		lost;			/* changes, in an asynchronous cluster */
} MtmCounters;

extern void mtm_stats_request(void);
extern void mtm_stats_startup(void);
/* Takes no lock */
extern void mtm_counters_read(MtmCounters *to);
extern void mtm_figures_read(struct wire_figures *to);

/* ---- latency.c ---- */

typedef enum MtmCommitPhase
{
	MTM_PHASE_REPLICATE,		/* from the proposal to the transaction's turn */
	MTM_PHASE_LOCAL,			/* from the turn until it is visible here */
	MTM_PHASE_TOTAL,
	MTM_COMMIT_PHASES
} MtmCommitPhase;

/* 128 us, 256 us, .. 67 s, and one for all above */
#define MTM_LATENCY_BUCKETS		21

typedef struct MtmLatency
{
	uint64		count[MTM_LATENCY_BUCKETS];
	uint64		sum_us;
} MtmLatency;

/* In _PG_init() */
extern void mtm_latency_init(void);
/* A commit that ends now */
extern void mtm_latency_count(const instr_time *began, const instr_time *turn);
/* Upper bound of a bucket but the last; included in it */
extern uint64 mtm_latency_bound_us(int bucket);
extern void mtm_latency_read(MtmCommitPhase phase, MtmLatency *to);
extern uint64 mtm_latency_sum_us(MtmCommitPhase phase);

#endif							/* MTM_STATS_H */
