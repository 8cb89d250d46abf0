/*-------------------------------------------------------------------------
 *
 * duplicate.c
 *		Finds the row that already has a unique value.
 *
 * A B-tree's own uniqueness check holds a buffer lock, so it cannot wait for another node.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/tableam.h"
#include "catalog/pg_am.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"

#include "base/compat/index.h"
#include "row_wait.h"

bool
mtm_find_duplicate(Relation relation, const MtmUniqueKey *unique, TupleTableSlot *row, TupleTableSlot *found)
{
	Datum		values[INDEX_MAX_KEYS];
	bool		isnull[INDEX_MAX_KEYS];
	ScanKeyData keys[INDEX_MAX_KEYS];
	Relation	index;
	bool		exists = false;

	if (!mtm_unique_values(unique, row, values, isnull))
		return false;
	index = index_open(unique->index, RowExclusiveLock);
	if (index->rd_rel->relam == BTREE_AM_OID && index->rd_index->indisvalid)
	{
		IndexScanDesc scan = mtm_index_beginscan(relation, index, SnapshotSelf, unique->n_columns);

		for (int i = 0; i < unique->n_columns; i++)
			mtm_init_equality_key(&keys[i], index, i, values[i], isnull[i]);
		index_rescan(scan, keys, unique->n_columns, NULL, 0);
		exists = index_getnext_slot(scan, ForwardScanDirection, found);
		index_endscan(scan);
	}
	index_close(index, NoLock);
	return exists;
}
