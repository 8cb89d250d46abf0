/*-------------------------------------------------------------------------
 *
 * invalid_index.c
 *		Gives up indexes that cannot take a committed row, and maintains those that are not valid.
 *
 * Each node starts and stops maintaining an index at its own time while that is created or dropped
 * concurrently.  The origin may therefore have accepted a row that our index cannot take.  The
 * shield then records the failure, which keeps the index from becoming valid.
 *
 * Duplicates are let in.  Whoever makes a unique index valid looks for them (commands/maintenance/writers.c).
 *
 * The origin cannot vouch for a valid index either.  Its update may have been HOT, a function may not be
 * as immutable as it claims, and a value that contains OIDs compresses differently on each node.
 *
 * I1. Such an index is marked invalid, on this node only, before the row is stored.  That has its own
 *	   transaction, because the one that stores the row may stay prepared.
 * I2. It remains ready, so its keys are still certified.  If it identifies rows, it continues to do so
 *	   (mtm_key_index()), and the rows that it lacks are found by a scan (lookup.c).
 * I3. If it enforces a constraint, this node could no longer see all violations.  It therefore commits no
 *	   inserts or updates of the table until the index is rebuilt (capture/writeset/row_changes.c).
 * I4. An asynchronous cluster never gives up a unique index on plain columns.  The nodes must agree on
 *	   those in order to choose the same key for the table.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "catalog/index.h"
#include "catalog/indexing.h"
#include "storage/lmgr.h"
#include "utils/inval.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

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

/* ---- giving up a valid index ---- */

/* As opposed to damage, or rows that differ between the nodes.  A user's function can cause any error. */
static bool
is_fault_of(Relation index, const MtmFailingIndex *suspect, int sqlerrcode)
{
	const int	category = ERRCODE_TO_CATEGORY(sqlerrcode);
	const bool	evaluates = mtm_index_has_expressions(index);
	const bool	resolves_conflicts = mtm_shared->eventual && index->rd_index->indisunique;

	/* I4 */
	if (resolves_conflicts && !evaluates)
		return false;
	if (suspect->raised == sqlerrcode || category == ERRCODE_PROGRAM_LIMIT_EXCEEDED)
		return true;
	/* a merge gets a unique violation when a local session is faster */
	if (!evaluates || (resolves_conflicts && sqlerrcode == ERRCODE_UNIQUE_VIOLATION))
		return false;
	return mtm_index_runs_user_code(index) ||
		(category != ERRCODE_INTEGRITY_CONSTRAINT_VIOLATION && category != ERRCODE_INTERNAL_ERROR && category != ERRCODE_SYSTEM_ERROR);
}

/* I1, I2.  Returns false if that cannot help. */
static bool
mark_invalid(const MtmFailingIndex *suspect, const ErrorData *error, bool *enforces)
{
	HeapTuple	tuple;
	Relation	index;
	Relation	catalog;
	bool		helps;

	LockRelationOid(suspect->table, RowExclusiveLock);
	tuple = SearchSysCacheCopy1(INDEXRELID, ObjectIdGetDatum(suspect->index));
	/* the failed transaction may have created it */
	if (!HeapTupleIsValid(tuple))
		return false;
	index = index_open(suspect->index, AccessShareLock);
	helps = index->rd_index->indisvalid && is_fault_of(index, suspect, error->sqlerrcode);
	*enforces = index->rd_index->indisunique || index->rd_index->indisexclusion;
	index_close(index, NoLock);
	if (!helps)
		return false;
	((Form_pg_index) GETSTRUCT(tuple))->indisvalid = false;
	catalog = table_open(IndexRelationId, RowExclusiveLock);
	PushActiveSnapshot(GetTransactionSnapshot());
	CatalogTupleUpdate(catalog, &tuple->t_self, tuple);
	PopActiveSnapshot();
	table_close(catalog, RowExclusiveLock);
	CacheInvalidateRelcacheByRelid(suspect->table);
	/* I3: whoever sees that it is invalid must find the report */
	mtm_failure_give_up_index(suspect, error);
	return true;
}

/*
 * Call after the abort, when retries have not helped.  Returns true if the obstacle is gone.  After
 * an error here, the process is restarted and comes to the same row again.
 */
bool
mtm_failing_index_give_up(const ErrorData *error)
{
	MemoryContext context = CurrentMemoryContext;
	const MtmFailingIndex suspect = mtm_failing_index_take();
	bool		enforces = false;
	bool		helps;

	Assert(!IsTransactionState());
	if (!mtm_invalidate_failing_indexes || !OidIsValid(suspect.index) || mtm_error_is_transient(error->sqlerrcode))
		return false;
	StartTransactionCommand();
	helps = mark_invalid(&suspect, error, &enforces);
	CommitTransactionCommand();
	MemoryContextSwitchTo(context);
	/* I3: the row will not meet the index entries of transactions that are open now */
	if (helps && enforces)
		mtm_clear_writers(suspect.table, suspect.txid.origin);
	return helps;
}
