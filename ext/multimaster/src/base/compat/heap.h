/*-------------------------------------------------------------------------
 *
 * heap.h
 *		Heap functions that changed between PostgreSQL versions.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_HEAP_H
#define MTM_COMPAT_HEAP_H

#include "access/heapam.h"
#include "access/xact.h"
#include "storage/bufmgr.h"
#include "utils/rel.h"

/* Pins the buffer and returns true, if it still holds the given block of the table */
#if PG_VERSION_NUM >= 160000
#define mtm_pin_recent(rel, block, buffer)	ReadRecentBuffer((rel)->rd_locator, MAIN_FORKNUM, block, buffer)
#else
#define mtm_pin_recent(rel, block, buffer)	ReadRecentBuffer((rel)->rd_node, MAIN_FORKNUM, block, buffer)
#endif

/* Updates a heap tuple without waiting.  Returns false if another transaction has changed or locked it. */
static inline bool
mtm_heap_update(Relation relation, ItemPointer tid, HeapTuple tuple)
{
	TM_FailureData failure;
	LockTupleMode mode;
#if PG_VERSION_NUM >= 160000
	TU_UpdateIndexes indexes;

	return heap_update(relation, tid, tuple, GetCurrentCommandId(true), InvalidSnapshot, false, &failure, &mode,
					   &indexes) == TM_Ok;
#else
	return heap_update(relation, tid, tuple, GetCurrentCommandId(true), InvalidSnapshot, false, &failure,
					   &mode) == TM_Ok;
#endif
}

#endif							/* MTM_COMPAT_HEAP_H */
