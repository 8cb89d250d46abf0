/*-------------------------------------------------------------------------
 *
 * indexes.c
 *		The indexes of the tables that the journal reads and writes without the executor.
 *
 * Each such table is created with one index, but REINDEX CONCURRENTLY adds a copy, and leaves
 * it behind if interrupted.  So we follow the executor's rules: read through a valid index,
 * and insert into all that are ready.  The caller holds the table's lock while it uses them,
 * which is what REINDEX CONCURRENTLY waits for between its phases.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "catalog/pg_am.h"
#include "nodes/execnodes.h"
#include "utils/inval.h"

#include "journal_private.h"

/* Is it a B-tree on plain columns of all rows, as the extension's indexes are? */
static bool
is_plain(Relation index)
{
	return index->rd_rel->relam == BTREE_AM_OID &&
		heap_attisnull(index->rd_indextuple, Anum_pg_index_indexprs, NULL) &&
		heap_attisnull(index->rd_indextuple, Anum_pg_index_indpred, NULL);
}

static bool
is_ordered_by(Relation index, AttrNumber first, int n_columns)
{
	if (IndexRelationGetNumberOfKeyAttributes(index) != n_columns || !is_plain(index))
		return false;
	for (int i = 0; i < n_columns; i++)
	{
		if (index->rd_index->indkey.values[i] != first + i || index->rd_indoption[i] != 0)
			return false;
	}
	return true;
}

static Relation
try_open_valid(Relation rel, AttrNumber first, int n_columns)
{
	List	   *oids = RelationGetIndexList(rel);
	Relation	found = NULL;

	for (int i = 0; i < list_length(oids) && found == NULL; i++)
	{
		Relation	index = index_open(list_nth_oid(oids, i), AccessShareLock);

		if (index->rd_index->indisvalid && is_ordered_by(index, first, n_columns))
			found = index;
		else
			index_close(index, AccessShareLock);
	}
	list_free(oids);
	return found;
}

Relation
mtm_valid_index_open(Relation rel, AttrNumber first, int n_columns)
{
	/*
	 * If an index and its copy are swapped while we look, both can appear invalid.  There is no
	 * second swap while we hold the table's lock, but the swap's invalidation messages may
	 * reach us a moment after its commit, so read the catalog again.
	 */
	Relation	index = try_open_valid(rel, first, n_columns);

	if (index == NULL)
	{
		InvalidateSystemCaches();
		index = try_open_valid(rel, first, n_columns);
	}
	if (index == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("table \"mtm.%s\" has lost its index", RelationGetRelationName(rel)),
				 errhint("Rebuild this node.")));
	return index;
}

List *
mtm_ready_indexes_open(Relation rel)
{
	List	   *oids = RelationGetIndexList(rel);
	List	   *indexes = NIL;
	ListCell   *lc;

	foreach(lc, oids)
	{
		Relation	index = index_open(lfirst_oid(lc), RowExclusiveLock);

		if (index->rd_index->indisready && is_plain(index))
			indexes = lappend(indexes, index);
		else
			index_close(index, RowExclusiveLock);
	}
	list_free(oids);
	return indexes;
}

void
mtm_ready_indexes_insert(List *indexes, Relation rel, const Datum *row, ItemPointer tid)
{
	/* B-trees do not use it */
	static IndexInfo info = {.type = T_IndexInfo};
	ListCell   *lc;

	foreach(lc, indexes)
	{
		Relation	index = lfirst(lc);
		Datum		values[INDEX_MAX_KEYS];
		bool		nulls[INDEX_MAX_KEYS] = {false};

		for (int i = 0; i < IndexRelationGetNumberOfAttributes(index); i++)
			values[i] = row[index->rd_index->indkey.values[i] - 1];
		index_insert(index, values, nulls, tid, rel,
					 index->rd_index->indisunique ? UNIQUE_CHECK_YES : UNIQUE_CHECK_NO, false, &info);
	}
}

void
mtm_ready_indexes_close(List *indexes)
{
	ListCell   *lc;

	foreach(lc, indexes)
		index_close(lfirst(lc), NoLock);
	list_free(indexes);
}
