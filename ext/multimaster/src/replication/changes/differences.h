/*-------------------------------------------------------------------------
 *
 * differences.h
 *		The table mtm.differences, where a node saves the rows that it loses.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_REPLAY_DIFFERENCES_H
#define MTM_REPLAY_DIFFERENCES_H

#include "executor/tuptable.h"

#include "capture/writeset/capture.h"

typedef enum MtmDifferenceKind
{
	MTM_DIFFERENCE_CHECKSUM,
	MTM_DIFFERENCE_MISSING_ROW,
	MTM_DIFFERENCE_DUPLICATE_KEY,
	MTM_DIFFERENCE_REPAIR,
	MTM_DIFFERENCE_SKIPPED,
	MTM_DIFFERENCE_NO_TRIGGERS,
	MTM_DIFFERENCE_CONFLICT,
	MTM_DIFFERENCE_OVERFLOW
} MtmDifferenceKind;

extern void mtm_differences_init(void);
/* Do the SQL objects have the table?  In a transaction. */
extern bool mtm_differences_available(void);

/*
 * Adds a row in the current transaction, which needs an active snapshot.  local: this node's
 * row of rel.  change: what arrived.  Each of the three may be NULL.
 */
extern void mtm_difference_keep(MtmDifferenceKind kind, Relation rel, TupleTableSlot *local,
								const MtmChange *change, const char *detail);
/* May this node have skipped a change that is not acknowledged yet?  In a transaction. */
extern bool mtm_differences_have_skipped(void);
/* After the commit: logs a summary of what was added */
extern void mtm_differences_report(void);
/* After an abort */
extern void mtm_differences_forget(void);
/* difference_counts.c: the current database has so many unacknowledged rows */
extern void mtm_difference_counts_init(void);
extern void mtm_difference_counts_set(uint32 count);

/* Counts the unacknowledged rows for the status.  In a transaction; does not wait for locks. */
extern void mtm_differences_publish(void);

#endif							/* MTM_REPLAY_DIFFERENCES_H */
