/*-------------------------------------------------------------------------
 *
 * combine.h
 *		Rows that are combined from the local row and a change of another node.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_MERGE_COMBINE_H
#define MTM_MERGE_COMBINE_H

#include "merge_private.h"

/* ---- combine.c ---- */

/* A change, and the row that it meets */
typedef struct MtmMergeTarget
{
	MtmTable   *table;
	MtmTableLink *link;
	const MtmChange *change;
	const MtmMergeEntry *entry;
	MtmRowKey	key;
	struct merge_row row;		/* before the change */
	TupleTableSlot *old;		/* NULL if there is no row */
} MtmMergeTarget;

typedef struct MtmCombined MtmCombined;

/*
 * For a change that is not skipped.  Replaces the remote row in slot with the one to be stored,
 * and adjusts the result.  Has no other effect, so the caller may start over.
 */
extern MtmCombined *mtm_combine(const MtmMergeTarget *e, struct merge_result *result, TupleTableSlot *slot);
/* Call this once the row is locked or written, and before its version is set.  Accepts NULL. */
extern void mtm_combine_done(const MtmCombined *c);

/* A skipped change may still affect counters.  Returns false if the caller must look again. */
extern bool mtm_combine_skipped(const MtmMergeTarget *e, enum merge_op op);
/* So may a TRUNCATE that the row survives */
extern void mtm_combine_truncated(MtmChangeRelation *name, Relation rel, TupleTableSlot *row,
								  merge_version truncated, const MtmMergeEntry *entry);

/* The columns that an update's record lists, and the delta columns that it changes.  increments is by attnum - 1. */
extern Bitmapset *mtm_combine_changed_columns(const MtmMergeTarget *e, Datum *increments);

/* ---- missed.c ---- */

/* For each merged change.  remote is NULL for a deletion. */
extern void mtm_missed_note(const MtmMergeTarget *e, TupleTableSlot *remote, struct merge_result result);

/* ---- rows.c ---- */

/* Stores the row, even as a duplicate (violations.c, U1).  Returns false if the caller must look again. */
extern bool mtm_merge_write(const MtmMergeTarget *e, TupleTableSlot *slot);

/* ---- generated.c ---- */

/*
 * Makes the generated columns match a virtual row that was combined from the two others.  Returns
 * false if one of them had to be set to null.
 */
extern bool mtm_generated_refresh(Relation rel, TupleTableSlot *row, TupleTableSlot *remote, TupleTableSlot *local);

#endif							/* MTM_MERGE_COMBINE_H */
