/*-------------------------------------------------------------------------
 *
 * row_wait.h
 *		Cluster-wide locks for row operations, with multimaster.lock_waits = always.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_ROW_WAIT_H
#define MTM_ROW_WAIT_H

#include "executor/tuptable.h"
#include "nodes/lockoptions.h"
#include "utils/relcache.h"

#include "capture/writeset/capture.h"

/* In _PG_init(), after mtm_capture_init() */
extern void mtm_row_wait_init(void);

/* row has just been fetched from its buffer (local_holders.c) */
extern void mtm_wait_for_weaker_holders(Relation relation, TupleTableSlot *row, LockTupleMode mode);

/* Fetches the current row that has the same value as "row", if there is one (duplicate.c) */
extern bool mtm_find_duplicate(Relation relation, const MtmUniqueKey *unique, TupleTableSlot *row, TupleTableSlot *found);

#endif							/* MTM_ROW_WAIT_H */
