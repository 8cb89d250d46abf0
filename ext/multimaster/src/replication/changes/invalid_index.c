/*-------------------------------------------------------------------------
 *
 * invalid_index.c
 *		Inserts a row into the indexes of its table that are not valid.
 *
 * Each node starts and stops maintaining an index at its own time while that is created or dropped
 * concurrently.  The origin may therefore have accepted a row that our index cannot take.  The
 * shield then records the failure, which keeps the index from becoming valid.
 *
 * Duplicates are let in.  Whoever makes a unique index valid looks for them (commands/maintenance/writers.c).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/index.h"

#include "base/compat/executor.h"
#include "commands/maintenance/concurrent.h"
#include "base/user_code/shield.h"
#include "replay.h"

typedef struct Insertion
{
	MtmTable   *table;
	Oid			index;
	TupleTableSlot *row;
	bool		only_summarizing;
} Insertion;

/* Uses its own executor state, because an error would leave the table's unusable */
static void
insert(void *arg)
{
	const Insertion *insertion = arg;
	EState	   *estate = CreateExecutorState();
	Relation	index = index_open(insertion->index, RowExclusiveLock);
	IndexInfo  *info = BuildIndexInfo(index);
	ResultRelInfo relinfo = *insertion->table->relinfo;
	bool		duplicate;

	relinfo.ri_NumIndices = 1;
	relinfo.ri_IndexRelationDescs = &index;
	relinfo.ri_IndexRelationInfo = &info;
	duplicate = mtm_insert_index_tuples(&relinfo, insertion->row, estate, false, true, NIL, insertion->only_summarizing) != NIL;
	mtm_build_note_row(mtm_apply_position.txid.origin, duplicate);
	if (duplicate)
		mtm_build_note_possible_duplicate();
	ExecCloseIndices(&relinfo);
	FreeExecutorState(estate);
}

void
mtm_invalid_indexes_insert(MtmTable *table, TupleTableSlot *row, bool only_summarizing)
{
	ListCell   *lc;

	foreach(lc, table->invalid_indexes)
	{
		const MtmShielded *index = lfirst(lc);
		Insertion	insertion = {table, index->oid, row, only_summarizing};

		mtm_shield_run(index, InvalidOid, InvalidOid, insert, &insertion);
	}
}

void
mtm_invalid_indexes_find(MtmTable *table)
{
	for (int i = 0; i < table->relinfo->ri_NumIndices; i++)
	{
		Relation	index = table->relinfo->ri_IndexRelationDescs[i];
		IndexInfo  *info = table->relinfo->ri_IndexRelationInfo[i];
		MtmShielded *object;

		if (index->rd_index->indisvalid || !info->ii_ReadyForInserts)
			continue;
		/* the executor is to skip it */
		info->ii_ReadyForInserts = false;
		object = palloc(sizeof(MtmShielded));
		mtm_shield_describe(object, MTM_SHIELDED_INDEX, RelationGetRelid(index), RelationGetRelationName(index),
						   RelationGetRelid(table->rel));
		table->invalid_indexes = lappend(table->invalid_indexes, object);
	}
}
