/*-------------------------------------------------------------------------
 *
 * row_wait.h
 *		Cluster-wide locks for row operations, with multimaster.lock_waits = always.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_ROW_WAIT_H
#define MTM_ROW_WAIT_H

#include "access/tableam.h"
#include "executor/tuptable.h"
#include "nodes/execnodes.h"
#include "nodes/lockoptions.h"
#include "utils/relcache.h"

#include "capture/writeset/capture.h"

/* ---- steps of heap_hooks.c and hooks.c ---- */

/* How many claims the transaction keeps if an operation fails */
typedef struct MtmRowClaims
{
	int			before;			/* those that it had before */
	int			if_updated;		/* after TM_Updated */
} MtmRowClaims;

typedef TM_Result (*MtmLockTuple) (Relation relation, ItemPointer tid, Snapshot snapshot, TupleTableSlot *slot,
								   CommandId cid, LockTupleMode mode, LockWaitPolicy policy, uint8 flags,
								   TM_FailureData *tmfd);

/*
 * Locks the unique values of new rows.  just_drew tells whether a value comes straight from nextval().
 * Returns whether a speculative insertion needs mtm_upsert_begin().
 */
extern bool mtm_row_wait_insert(Relation relation, TupleTableSlot **slots, int n, bool (*just_drew) (int64 value));
/* Before an update, or a delete if new is NULL.  If it returns true, call mtm_row_wait_finish() afterwards. */
extern bool mtm_row_wait_change(Relation relation, ItemPointer tid, TupleTableSlot *new, MtmRowClaims *claims);
extern void mtm_row_wait_finish(const MtmRowClaims *claims, TM_Result result);
/* Locks a row on all nodes.  It may call lock_here several times, since each version can have another key. */
extern TM_Result mtm_row_wait_lock(MtmLockTuple lock_here, Relation relation, ItemPointer tid, Snapshot snapshot,
								   TupleTableSlot *slot, CommandId cid, LockTupleMode mode, LockWaitPolicy policy,
								   uint8 flags, TM_FailureData *tmfd);
/* For a statement that writes */
extern void mtm_row_wait_executor_started(EState *estate);
/*
 * Waits for a transaction that may be changing the row that a dirty snapshot found.  true: fetch it again.
 * ON CONFLICT DO UPDATE keeps the row's claim, which the caller must release if the row has gone.
 */
extern bool mtm_row_wait_for_writer(Relation relation, Snapshot dirty, TupleTableSlot *row);
/* For mtm_on_coarse_key() */
extern bool mtm_row_wait_all(uint64 key, Oid relid, unsigned access, bool checked_late, bool proposes);

/* ---- speculative insertions (upsert.c) ---- */

extern void mtm_upsert_begin(Relation relation, ItemPointer tid);
/* For a B-tree entry with UNIQUE_CHECK_YES.  If it returns true, do not insert it now. */
extern bool mtm_upsert_postpone(Relation relation, ItemPointer tid, Relation index, const Datum *values, const bool *isnull,
								struct IndexInfo *info);
/* An arbiter index has a duplicate of this row */
extern void mtm_upsert_note_conflict(Relation relation, ItemPointer tid);
/* If so, the new row is going to be deleted, and cannot violate any other constraint */
extern bool mtm_upsert_is_lost(Relation relation);
/* Before any speculative insertion is completed */
extern void mtm_upsert_complete(Relation relation, ItemPointer tid, bool succeeded);

/* ---- within this folder ---- */

/* The statement with this memory context is about to lock n_rows more rows (executions.c) */
extern bool mtm_execution_is_bulk(MemoryContext context, uint64 table, int n_rows);
/* A row has needed at least one request to the leader */
extern void mtm_execution_count_row(MemoryContext context, uint64 table);
/* The mode in which ON CONFLICT DO UPDATE is certain to lock a duplicate, or else LockTupleShare */
extern LockTupleMode mtm_execution_conflict_mode(MemoryContext context, Relation relation);

/* row has just been fetched from its buffer (local_holders.c) */
extern void mtm_wait_for_weaker_holders(Relation relation, TupleTableSlot *row, LockTupleMode mode);
/* Afterwards, when the row is locked or no longer wanted */
extern void mtm_leave_row_queue(void);

/* Fetches the current row that has the same value as "row", if there is one (duplicate.c) */
extern bool mtm_find_duplicate(Relation relation, const MtmUniqueKey *unique, TupleTableSlot *row, TupleTableSlot *found);

#endif							/* MTM_ROW_WAIT_H */
