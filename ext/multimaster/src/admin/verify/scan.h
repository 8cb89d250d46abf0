/*-------------------------------------------------------------------------
 *
 * scan.h
 *		Reading a table at a mark, in a node's session.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_VERIFY_SCAN_H
#define MTM_VERIFY_SCAN_H

#include "utils/array.h"
#include "utils/resowner.h"

#include "capture/writeset/capture.h"
#include "base/compat/noreturn.h"
#include "protocol.h"
#include "verify.h"

/* ---- snapshot.c ---- */

/* Changes "since the mark" are those that this snapshot does not see */
extern Snapshot mtm_mark_first_snapshot(void);
extern bool mtm_mark_has_one_snapshot(void);

/* MTM_ROW_PRESENT and MTM_ROW_CHANGED; 0 if no snapshot sees the row version */
extern int	mtm_mark_visibility(Relation rel, TupleTableSlot *row);

/* ---- definition.c ---- */

/* V3: raises the error that makes the coordinator take a new mark */
pg_noreturn extern void mtm_raise_table_changed(void);

/* InvalidOid if there was no such table at the mark */
extern Oid	mtm_table_at_mark(const char *nspname, const char *relname, Oid *filenode);
extern bool mtm_definition_changed(Relation rel);
extern bool mtm_catalog_changed(Oid catalog);

/* ---- table.c ---- */

typedef struct MtmScanColumn
{
	Form_pg_attribute att;
	int			key_position;	/* from 1; 0: not in the key */
	bool		binary;			/* its image is the same on all nodes */
	bool		names_objects;
	FmgrInfo	output;
} MtmScanColumn;

typedef struct MtmScanTable
{
	Relation	rel;
	Relation	index;			/* of the key; NULL: the whole row is the key */
	int			n_columns;
	MtmScanColumn *columns;		/* sorted by name */
	char	   *shape;			/* names of columns and key, for comparison and display */
	TupleTableSlot *row;
	MemoryContext context;		/* current while the table is open */
	ExprState  *partition_check;
	ExprContext *econtext;

	/* to be restored at close */
	MemoryContext outer_context;
	MtmOwnRights outer_rights;
} MtmScanTable;

/* NULL if the table did not exist at the mark, and missing_ok */
extern MtmScanTable *mtm_scan_table_open(const char *nspname, const char *relname, bool missing_ok);
extern void mtm_scan_table_close(MtmScanTable *table);
extern bool mtm_row_is_misplaced(MtmScanTable *table);

/* ---- values.c: all for table->row ---- */

extern uint64 mtm_hash_column(MtmScanTable *table, MtmScanColumn *column, bool as_text, uint64 seed);

/* Of the key's columns, or of the others */
extern uint64 mtm_hash_columns(MtmScanTable *table, bool key, bool as_text, uint64 seed);

/* NULL for a null.  Long values outside the key are abbreviated. */
extern char *mtm_column_display(MtmScanTable *table, MtmScanColumn *column);

/* ---- key_range.c ---- */

/* The key at which a slice of that size ends; NULL: at the end of the table */
extern ArrayType *mtm_key_range_end(MtmScanTable *table, ArrayType *start, int64 bytes);

/* Sorted index entries of start <= key < stop.  Both results outlast the open table. */
extern ItemPointer mtm_key_range_tids(MtmScanTable *table, ArrayType *start, ArrayType *stop, int *n_tids);

/* ---- scan.c ---- */

typedef struct MtmScan
{
	const char *nspname;
	const char *relname;
	ArrayType  *start;			/* both NULL: the whole heap */
	ArrayType  *stop;
	int			rate;			/* kB per second; 0: no limit */
	void		(*visit) (MtmScanTable *table, int flags, void *arg);
	void	   *arg;
} MtmScan;

/* Returns the table's shape, or NULL if it did not exist at the mark */
extern char *mtm_scan(const MtmScan *scan);

#endif							/* MTM_VERIFY_SCAN_H */
