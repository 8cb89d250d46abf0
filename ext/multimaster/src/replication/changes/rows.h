/*-------------------------------------------------------------------------
 *
 * rows.h
 *		Changes of other nodes, one by one: for the applier, and for replication/async_merge/.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_REPLAY_ROWS_H
#define MTM_REPLAY_ROWS_H

#include "access/tableam.h"

#include "core/wire/wire.h"
#include "tables.h"
#include "triggers.h"

/* ---- rows (tables.c, rows.c, lookup.c) ---- */

/* Since the batch began */
typedef struct MtmBatchUse
{
	uint64		tables;			/* opened */
	uint64		rewrites;		/* rows looked up that it had written itself */
} MtmBatchUse;

extern MtmBatchUse mtm_batch_use;

/* A batch is one local transaction; tables stay open until its end. */
extern void mtm_tables_begin_batch(MemoryContext batch_context);
/* Close all tables: before the commit, and before a statement that needs them
 * unused. */
extern void mtm_tables_close_all(void);
/* After an abort: everything is gone already */
extern void mtm_tables_forget(void);

/*
 * Memory of one change: values made of what travelled.  The executor's own
 * calls run in its query context, which lives as long as the table is open,
 * because they keep things from one row to the next.
 */
extern MemoryContext mtm_change_context;

/* One change; entry_context lives until mtm_rows_end_entry() */
extern void mtm_rows_begin_entry(MemoryContext entry_context);
extern void mtm_rows_apply(const MtmChange *change);
/* Constraint checks that wait for the end of the transaction */
extern void mtm_rows_end_entry(void);
/* The rows that follow in this entry run users' code, and were written by this role */
extern void mtm_rows_run_code_as(Oid role);
/* For tables.c: rows that are kept (R4) go into their table; or nowhere, after an abort */
extern void mtm_rows_before_close(void);
extern void mtm_rows_forget(void);
/* Let what this transaction changed so far be seen by what follows */
extern void mtm_rows_see_own_changes(void);

/* What is to be done with a row: the change may be used as it is, or not at all */
typedef void (*MtmRowAction) (MtmTable *table, MtmTableLink *link, const MtmChange *change, void *arg);

/* Call action with the change's table, as who wrote the row */
extern void mtm_rows_apply_by(const MtmChange *change, MtmRowAction action, void *arg);
/* The row as it is to be; old: the one that it replaces, or NULL */
extern TupleTableSlot *mtm_row_new(MtmTable *table, MtmTableLink *link, const MtmChange *change,
								   TupleTableSlot *old);
/* With triggers and indexes.  Not TM_Ok: somebody else has changed it since the active snapshot */
extern void mtm_row_insert(MtmTable *table, MtmTableLink *link, TupleTableSlot *slot);
extern TM_Result mtm_row_update(MtmTable *table, MtmTableLink *link, ItemPointer tid, TupleTableSlot *slot);
extern TM_Result mtm_row_delete(MtmTable *table, ItemPointer tid);
/* moved: a concurrent statement that wants to change the row gets a serialization failure */
extern TM_Result mtm_row_delete_ext(MtmTable *table, ItemPointer tid, bool moved);

#endif							/* MTM_REPLAY_ROWS_H */
