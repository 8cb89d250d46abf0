/*-------------------------------------------------------------------------
 *
 * repair.h
 *		Makes rows on the other nodes equal to this node's, in a synchronous cluster.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_CAPTURE_REPAIR_H
#define MTM_CAPTURE_REPAIR_H

#include "executor/tuptable.h"
#include "utils/relcache.h"

/* Call this before taking the snapshot in which the table is read.  Returns "seen". */
extern uint64 mtm_repair_begin(Relation relation);

/*
 * When this transaction commits, the other nodes have exactly so many copies of the row.  For a
 * table with a key that is 1, or 0 for "no row with this key".  This node's table is not changed.
 * The commit fails with a serialization failure if the row was written anywhere after "seen".
 */
extern void mtm_repair_record(Relation relation, TupleTableSlot *row, uint32 copies, uint64 seen);

#endif							/* MTM_CAPTURE_REPAIR_H */
