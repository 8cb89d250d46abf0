/*-------------------------------------------------------------------------
 *
 * serial_private.h
 *		What the files of locks/serializable/ share.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_SERIAL_PRIVATE_H
#define MTM_SERIAL_PRIVATE_H

#include "access/relscan.h"
#include "access/skey.h"
#include "catalog/pg_largeobject_d.h"
#include "catalog/pg_largeobject_metadata_d.h"
#include "utils/rel.h"

#include "core/serial/box.h"
#include "serial.h"

/* ---- values as numbers (ordinal.c) ---- */

/* Types that are comparable with each other.  The numbers are part of the log's format. */
typedef enum MtmScale
{
	MTM_SCALE_NONE = 0,
	/* in the order of the values */
	MTM_SCALE_INTEGER = 1,
	MTM_SCALE_DATE = 2,
	MTM_SCALE_TIMESTAMP = 3,
	MTM_SCALE_TIMESTAMPTZ = 4,
	MTM_SCALE_FLOAT = 5,
	MTM_SCALE_NUMERIC = 6,
	MTM_SCALE_PREFIX = 7,		/* the first eight bytes; a second scale for text and uuid */
	/* hashed */
	MTM_SCALE_BYTES = 16,
	MTM_SCALE_BPCHAR = 17,
	MTM_SCALE_UUID = 18,
	MTM_SCALE_ENUM = 19
} MtmScale;

#define MTM_ORDINAL_NULL	PG_UINT64_MAX
#define MTM_ORDINAL_MAX		(PG_UINT64_MAX - 1)

/* type is a base type, or ANYENUMOID */
extern MtmScale mtm_scale_of(Oid type);
/* Does an index column with these properties sort in the order of MTM_SCALE_PREFIX? */
extern bool mtm_sorts_by_bytes(Oid type, Oid family, Oid collation);
extern uint64 mtm_column_id(const char *name, MtmScale scale);
/* Where x can be if "x <B-tree strategy> value" is true */
extern struct box_interval mtm_interval_of(uint64 column, MtmScale scale, StrategyNumber strategy, Oid type, Datum value);

/* ---- tables (tables.c) ---- */

typedef struct MtmMarkedColumn
{
	uint64		id;
	MtmScale	scale;
	AttrNumber	attnum;			/* 0: an expression ... */
	Oid			index;			/* ... of this index */
	int			position;
	Oid			type;
} MtmMarkedColumn;

static inline bool
mtm_holds_large_objects(Oid relid)
{
	return relid == LargeObjectRelationId || relid == LargeObjectMetadataRelationId;
}

/* The name of a table in boxes; 0 if it is not replicated */
extern uint64 mtm_serial_table_key(Oid relid);
/* The reverse, for messages; may return InvalidOid */
extern Oid	mtm_serial_table_of(uint64 key);
/* End of a transaction: frees outdated entries */
extern void mtm_serial_tables_end(void);
extern int	mtm_serial_marked_columns(Relation relation, const MtmMarkedColumn **columns);
/* The name in boxes of an index column that is an expression; 0 if it has none */
extern uint64 mtm_serial_expression_id(Relation index, int position, MtmScale scale);
extern struct box mtm_large_object_box(Oid object);

/* ---- index expressions (expressions.c) ---- */

/* index is a row of pg_index.  Returns NULL if the expression is not to be used. */
extern char *mtm_expression_name(Relation relation, HeapTuple index, int position, Oid *type);
/* Returns false if the index does not contain the row */
extern bool mtm_expression_value(const MtmMarkedColumn *column, TupleTableSlot *row, Datum *value, bool *isnull);

/* ---- the transaction (transaction.c) ---- */

/* Is it SERIALIZABLE across nodes? */
extern bool mtm_serial_is_active(void);
/* These return the table's key if the access has to be noted, else 0 */
extern uint64 mtm_serial_before_read(Oid relid);
extern uint64 mtm_serial_before_write(Oid relid);
extern void mtm_serial_note_read(const struct box *box);
extern void mtm_serial_note_write(const struct box *box);
extern bool mtm_serial_has_read(const struct box *box);

/* ---- solo runs (runs.c) ---- */

extern void mtm_runs_init(void);
extern bool mtm_runs_allow_snapshot(MtmSnapshotIndex index);
/* Ends another node's run, and waits until that is applied.  Returns false at the deadline, or if the node is offline. */
extern bool mtm_runs_end_foreign(TimestampTz deadline);
extern bool mtm_runs_want_solo(void);

/* ---- reads and writes (conditions.c, scans.c, writes.c) ---- */

extern void mtm_serial_note_btree_scan(uint64 table, Relation index, ScanKey keys, int n_keys);
extern struct box mtm_index_entry_box(uint64 table, Relation index, const Datum *values, const bool *isnull);
extern void mtm_serial_scans_init(void);

#endif							/* MTM_SERIAL_PRIVATE_H */
