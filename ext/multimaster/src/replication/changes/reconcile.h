/*-------------------------------------------------------------------------
 *
 * reconcile.h
 *		Changes of rows that differ between this node and the origin.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_REPLAY_RECONCILE_H
#define MTM_REPLAY_RECONCILE_H

#include "differences.h"
#include "tables.h"

/* Saves table->old_slot if it does not match the change's checksum, and returns false then */
extern bool mtm_reconcile_check(MtmTable *table, MtmTableLink *link, const MtmChange *change);
/* The row that replaces table->old_slot, whose values cannot be used afterwards */
extern TupleTableSlot *mtm_reconcile_row(MtmTable *table, MtmTableLink *link, const MtmChange *change);
/* The row to be updated, deleted or locked does not exist: an error, unless the entry is forced */
extern void mtm_reconcile_missing(MtmTable *table, MtmTableLink *link, const MtmChange *change);
/* Saves and deletes a row; change may be NULL */
extern void mtm_reconcile_remove(MtmDifferenceKind kind, Relation rel, TupleTableSlot *row, const MtmChange *change,
								 const char *why);
/* Saves and deletes the rows that conflict with row, except self, which may be NULL */
extern void mtm_reconcile_make_room(MtmTable *table, TupleTableSlot *row, ItemPointer self, const MtmChange *change);
/* The same for one unique or exclusion constraint; change may be NULL */
extern void mtm_reconcile_index(Relation rel, Relation index, TupleTableSlot *row, ItemPointer self,
								const MtmChange *change);
/* Makes room for the change's new row, and inserts it */
extern void mtm_reconcile_insert(MtmTable *table, MtmTableLink *link, const MtmChange *change);
/* Applies a repair record */
extern void mtm_reconcile_repair(MtmTable *table, MtmTableLink *link, const MtmChange *change);

#endif							/* MTM_REPLAY_RECONCILE_H */
