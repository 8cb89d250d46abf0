/*-------------------------------------------------------------------------
 *
 * unique.c
 *		Does a table hold no duplicate of what a unique index is to keep unique?
 *
 * Asked when every node refuses new duplicates already: what the answer was is
 * then true for good.  The rows are sorted as for building the index, so what
 * is a duplicate, and what is said about it, is what PostgreSQL says.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/table.h"
#include "access/tableam.h"
#include "catalog/index.h"
#include "miscadmin.h"
#include "utils/guc.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
#include "utils/tuplesort.h"

#include "base/user_code/shield.h"
#include "concurrent_private.h"

typedef struct Sorting
{
	Tuplesortstate *sort;
	Relation	index;
} Sorting;

static void
put_row(Relation index, ItemPointer tid, Datum *values, bool *isnull, bool alive, void *arg)
{
	Sorting    *sorting = arg;

	if (alive)
		tuplesort_putindextuplevalues(sorting->sort, sorting->index, tid, values, isnull);
}

void
mtm_unique_verify(Oid index_oid)
{
	Relation	heap = table_open(IndexGetRelation(index_oid, false), AccessShareLock);
	Relation	index = index_open(index_oid, AccessShareLock);
	Sorting		sorting = {.index = index};
	IndexInfo  *info;
	MtmOwnRights rights;

	/* expressions are the owner's */
	mtm_as_owner_begin(heap->rd_rel->relowner, &rights);

	PushActiveSnapshot(GetTransactionSnapshot());
	info = BuildIndexInfo(index);
	info->ii_Concurrent = true;
	sorting.sort = tuplesort_begin_index_btree(heap, index, true, info->ii_NullsNotDistinct,
											   maintenance_work_mem, NULL, TUPLESORT_NONE);
	(void) table_index_build_scan(heap, index, info, true, false, put_row, &sorting, NULL);
	tuplesort_performsort(sorting.sort);
	tuplesort_end(sorting.sort);
	PopActiveSnapshot();

	mtm_own_rights_end(&rights);
	index_close(index, NoLock);
	table_close(heap, NoLock);
}
