/*-------------------------------------------------------------------------
 *
 * index_hint.c
 *		Tells B-tree indexes that an update has left their key unchanged.
 *
 * With this hint, an index removes old row versions from a full page instead of splitting it
 * (bottom-up deletion).  PostgreSQL derives the hint from the statement's SET list.  We have
 * no statement, so we compare the two rows.  A wrong hint affects only performance.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/tableam.h"
#include "catalog/pg_am.h"
#include "utils/datum.h"
#include "utils/snapmgr.h"

#include "base/compat/tree_walkers.h"
#include "replay.h"

typedef struct RowVersions
{
	TupleTableSlot *before;
	TupleTableSlot *after;
} RowVersions;

/* mtm_row_new() reuses the old datum of an unchanged value, so there is no need to detoast */
static bool
column_changed(const RowVersions *row, AttrNumber attno)
{
	Form_pg_attribute att = TupleDescAttr(row->after->tts_tupleDescriptor, attno - 1);
	bool		was_null;
	bool		is_null;
	Datum		before = slot_getattr(row->before, attno, &was_null);
	Datum		after = slot_getattr(row->after, attno, &is_null);

	return was_null != is_null || (!is_null && !datumIsEqual(before, after, att->attbyval, att->attlen));
}

static bool
uses_changed_column(Node *node, void *row)
{
	if (node == NULL)
		return false;
	if (IsA(node, Var))
		return ((Var *) node)->varattno <= 0 || column_changed(row, ((Var *) node)->varattno);
	return expression_tree_walker(node, uses_changed_column, row);
}

static bool
key_changed(const IndexInfo *info, RowVersions *row)
{
	for (int i = 0; i < info->ii_NumIndexKeyAttrs; i++)
	{
		if (info->ii_IndexAttrNumbers[i] > 0 && column_changed(row, info->ii_IndexAttrNumbers[i]))
			return true;
	}
	return uses_changed_column((Node *) info->ii_Expressions, row);
}

void
mtm_index_hints_set(MtmTable *table, ItemPointer old_tid, TupleTableSlot *new_row)
{
	RowVersions row = {table->old_slot, new_row};
	bool		known = true;

	/* a merge may update a row that it has not just looked up */
	if (TTS_EMPTY(row.before) || !ItemPointerIsValid(&row.before->tts_tid) || !ItemPointerEquals(&row.before->tts_tid, old_tid))
	{
		row.before = ExecGetTriggerOldSlot(table->estate, table->relinfo);
		known = table_tuple_fetch_row_version(table->rel, old_tid, SnapshotAny, row.before);
	}
	for (int i = 0; i < table->relinfo->ri_NumIndices; i++)
	{
		IndexInfo  *info = table->relinfo->ri_IndexRelationInfo[i];

		/* the executor caches its own conclusion here */
		info->ii_CheckedUnchanged = true;
		info->ii_IndexUnchanged = known && info->ii_Am == BTREE_AM_OID && !key_changed(info, &row);
	}
	if (row.before != table->old_slot)
		ExecClearTuple(row.before);
}
