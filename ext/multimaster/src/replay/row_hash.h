/*-------------------------------------------------------------------------
 *
 * row_hash.h
 *		Transient index over whole rows of a table without a suitable one.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_ROW_HASH_H
#define MTM_ROW_HASH_H

#include "postgres.h"

#include "executor/tuptable.h"
#include "storage/itemptr.h"
#include "utils/rel.h"
#include "utils/snapshot.h"

typedef struct MtmRowHash MtmRowHash;

/* Of the columns marked in use.  NULL: it would exceed maintenance_work_mem, or
 * no column can be hashed. */
extern MtmRowHash *mtm_row_hash_build(Relation rel, Snapshot snapshot, const bool *use,
									  TupleTableSlot *slot, MemoryContext context);
/* A row version that was written since; false: no memory left, don't use it any more */
extern bool mtm_row_hash_add(MtmRowHash *hash, TupleTableSlot *slot);
extern void mtm_row_hash_free(MtmRowHash *hash);

/* Rows that might be this one; false: none, or can't tell (a column is not in use) */
extern bool mtm_row_hash_first(MtmRowHash *hash, const Datum *values, const bool *isnull,
							   const bool *use, ItemPointer tid);
/* Only after true */
extern bool mtm_row_hash_next(MtmRowHash *hash, ItemPointer tid);
/* The row returned last is gone: forget it */
extern void mtm_row_hash_drop(MtmRowHash *hash);

#endif							/* MTM_ROW_HASH_H */
