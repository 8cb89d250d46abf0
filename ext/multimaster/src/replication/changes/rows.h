/*-------------------------------------------------------------------------
 *
 * rows.h
 *		Applies individual row changes from other nodes, for the applier and replication/async_merge/.
 *
 */
#ifndef MTM_REPLAY_ROWS_H
#define MTM_REPLAY_ROWS_H

#include "access/tableam.h"

#include "core/wire/wire.h"
#include "tables.h"
#include "triggers.h"

/* ---- rows (tables.c, rows.c, lookup.c) ---- */

/* Counters for the current batch */
typedef struct MtmBatchUse
{
	uint64		tables;			/* tables opened */
	uint64		rewrites;		/* lookups of rows that this batch had itself written */
} MtmBatchUse;

extern MtmBatchUse mtm_batch_use;

/* Starts a batch, which is one local transaction.  Tables stay open until it ends. */
extern void mtm_tables_begin_batch(MemoryContext batch_context);

/*
 * Closes all tables.  Call this before the commit, and before a statement that requires them not to be
 * in use.
 */
extern void mtm_tables_close_all(void);

/* Forgets the open tables after an abort, which has already released them */
extern void mtm_tables_forget(void);

/*
 * Memory context that is reset after each change, for values decoded from it.  Executor functions run in
 * the query context instead, which lasts while the table is open, because they cache state across rows.
 */
extern MemoryContext mtm_change_context;

/* Starts applying a log entry.  entry_context must remain valid until mtm_rows_end_entry(). */
extern void mtm_rows_begin_entry(MemoryContext entry_context);

/* Applies one row change of the current entry */
extern void mtm_rows_apply(const MtmChange *change);

/* Ends the entry, and runs the constraint checks that were deferred to the end of its transaction */
extern void mtm_rows_end_entry(void);

/* Declares that the following rows of this entry run user-defined code, and were written by the given role */
extern void mtm_rows_run_code_as(Oid role);

/*
 * For tables.c.  The first inserts the buffered rows (rows.c, R4) before tables are closed; the second
 * discards them after an abort.
 */
extern void mtm_rows_before_close(void);
extern void mtm_rows_forget(void);

/* Makes this transaction's changes so far, including buffered inserts, visible to what follows */
extern void mtm_rows_see_own_changes(void);

/* Callback that decides what to do with a change.  It may apply the change or ignore it. */
typedef void (*MtmRowAction) (MtmTable *table, MtmTableLink *link, const MtmChange *change, void *arg);

/* Opens the change's table and calls action(), running as the role that wrote the row */
extern void mtm_rows_apply_by(const MtmChange *change, MtmRowAction action, void *arg);

/*
 * Builds the new row from a change.  "old" is the row that it replaces and supplies unchanged columns,
 * or is NULL.
 */
extern TupleTableSlot *mtm_row_new(MtmTable *table, MtmTableLink *link, const MtmChange *change,
								   TupleTableSlot *old);

/*
 * These write a row, maintain the indexes and fire triggers.  A result other than TM_Ok means that
 * another transaction has changed the row since the active snapshot was taken.
 */
extern void mtm_row_insert(MtmTable *table, MtmTableLink *link, TupleTableSlot *slot);
extern TM_Result mtm_row_update(MtmTable *table, MtmTableLink *link, ItemPointer tid, TupleTableSlot *slot);
extern TM_Result mtm_row_delete(MtmTable *table, ItemPointer tid);

/*
 * Like mtm_row_delete().  If "moved", a concurrent statement that tries to change the row gets a
 * serialization failure, as for a row that has moved to another partition.
 */
extern TM_Result mtm_row_delete_ext(MtmTable *table, ItemPointer tid, bool moved);

#endif							/* MTM_REPLAY_ROWS_H */
