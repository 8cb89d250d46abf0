/*-------------------------------------------------------------------------
 *
 * serial.h
 *		SERIALIZABLE across nodes: what a transaction reads and writes, for the leader to certify.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_SERIAL_H
#define MTM_SERIAL_H

#include "access/xact.h"
#include "executor/execdesc.h"

#include "consensus/commit_order/turn.h"

typedef enum MtmSerializable
{
	MTM_SERIALIZABLE_NODE,
	MTM_SERIALIZABLE_CLUSTER
} MtmSerializable;

extern int	mtm_serializable;

/* In _PG_init() */
extern void mtm_serial_init(void);

/* ---- steps of hooks.c; those of the executor only at SERIALIZABLE ---- */

extern void mtm_serial_utility(MtmUtility *call);
extern void mtm_serial_executor_start(QueryDesc *query);
extern void mtm_serial_executor_started(QueryDesc *query, int eflags);
extern void mtm_serial_executor_ran(void);
extern void mtm_serial_truncate(Oid relid);

extern void mtm_serial_write_large_object(Oid object);

/* ---- steps of heap_hooks.c, only at SERIALIZABLE ---- */

extern void mtm_serial_table_scan(Relation relation, uint32 flags);
extern void mtm_serial_index_scan(Relation relation);
/* A uniqueness check has found this row */
extern void mtm_serial_dirty_read(TupleTableSlot *row);
/* A row has been changed.  Either version may be NULL. */
extern void mtm_serial_mark(Relation relation, ItemPointer old, TupleTableSlot *new);

/* ---- commit ---- */

/* Raise an error if the transaction cannot be made serializable */
extern void mtm_serial_pre_commit(void);
extern void mtm_serial_pre_prepare(void);
/* Adds the reads and marks to a proposal that is otherwise complete.  Returns memory to free after encoding, or NULL. */
extern void *mtm_serial_attach(struct wire_entry *e, const struct cert_key *keys);
/* Reports WIRE_REJECT_READS */
extern void mtm_serial_raise_conflict(uint64 table, uint64 index);
extern void mtm_serial_end(bool committed);

/* ---- the consensus worker ---- */

extern void mtm_serial_start(void);
extern void mtm_serial_decided(uint64 index, const struct wire_entry *e, bool local);

#endif							/* MTM_SERIAL_H */
