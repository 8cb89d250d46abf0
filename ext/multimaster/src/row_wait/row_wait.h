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

/* In _PG_init(), after mtm_capture_init() */
extern void mtm_row_wait_init(void);

/* row has just been fetched from its buffer (local_holders.c) */
extern void mtm_wait_for_weaker_holders(Relation relation, TupleTableSlot *row, LockTupleMode mode);

#endif							/* MTM_ROW_WAIT_H */
