/*-------------------------------------------------------------------------
 *
 * unindexed.c
 *		Repairs rows that the index on their key does not find.
 *
 * After a collation change, for example, an index misses rows and admits duplicates,
 * which then prevent REINDEX.  Repair records are applied through that index, because a
 * scan for each batch would hold up replication.  So the caller first tests it on every
 * node with mtm.count_indexed_rows() (R4).
 *
 * If it misses a row, the batch starts with a call of mtm.apply_unindexed_repair().  Each
 * node saves and deletes the rows with these keys that its index does not find.  The
 * records that follow insert the correct rows, with new index entries.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/tableam.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"

#include "replication/changes/replay.h"
#include "repair.h"

PG_FUNCTION_INFO_V1(mtm_count_indexed_rows);
PG_FUNCTION_INFO_V1(mtm_apply_unindexed_repair);

/* count_indexed_rows(relation regclass, keys jsonb): a number for each key; none if the table has no key */
Datum
mtm_count_indexed_rows(PG_FUNCTION_ARGS)
{
	ArrayBuildState *counts = initArrayResult(INT4OID, CurrentMemoryContext, false);
	MtmRepairBatch batch;
	ListCell   *lc;

	mtm_verify_check_caller();
	mtm_repair_batch_begin(&batch, PG_GETARG_OID(0), AccessShareLock, PG_GETARG_JSONB_P(1), NULL);
	if (batch.index != NULL)
	{
		mtm_repair_batch_read(&batch, false);
		foreach(lc, batch.keys)
		{
			const MtmRepairKey *key = lfirst(lc);

			/* a repair record would overwrite the row that the entry leads to */
			if (key->wrong_entry)
				ereport(ERROR,
						(errcode(ERRCODE_INDEX_CORRUPTED),
						 errmsg("index \"%s\" has a wrong entry for key %s", RelationGetRelationName(batch.index), key->json),
						 errhint("Run REINDEX TABLE, and repeat the repair.")));
			accumArrayResult(counts, Int32GetDatum(key->copies), false, INT4OID, CurrentMemoryContext);
		}
	}
	mtm_repair_batch_end(&batch);
	return makeArrayResult(counts, CurrentMemoryContext);
}

void
mtm_repair_record_scan(const MtmRepairBatch *batch)
{
	const char *name = quote_qualified_identifier(get_namespace_name(RelationGetNamespace(batch->rel)),
												  RelationGetRelationName(batch->rel));
	StringInfoData keys;
	ListCell   *lc;
	Oid			owner;
	int			security;

	Assert(batch->index != NULL && batch->keys != NIL);
	initStringInfo(&keys);
	foreach(lc, batch->keys)
		appendStringInfo(&keys, "%c%s", keys.len == 0 ? '[' : ',', ((MtmRepairKey *) lfirst(lc))->json);
	appendStringInfoChar(&keys, ']');

	/* a statement is applied as the current user, and the owner may not call the function */
	GetUserIdAndSecContext(&owner, &security);
	SetUserIdAndSecContext(batch->caller.user, security);
	mtm_statement_record_in("pg_catalog", psprintf("SELECT mtm.apply_unindexed_repair(%s, %s)",
												   quote_literal_cstr(name), quote_literal_cstr(keys.data)));
	SetUserIdAndSecContext(owner, security);
}

static void
remove_unindexed(const MtmRepairBatch *batch, const MtmRepairKey *key, TupleTableSlot *row)
{
	ListCell   *lc;

	foreach(lc, key->unindexed)
	{
		/* it is gone if the key was given twice */
		if (table_tuple_fetch_row_version(batch->rel, lfirst(lc), GetActiveSnapshot(), row))
			mtm_reconcile_remove(MTM_DIFFERENCE_REPAIR, batch->rel, row, NULL,
								 psprintf("the row was deleted because index \"%s\" did not find it",
										  RelationGetRelationName(batch->index)));
	}
}

/* apply_unindexed_repair(relation regclass, keys jsonb) */
Datum
mtm_apply_unindexed_repair(PG_FUNCTION_ARGS)
{
	MtmRepairBatch batch;
	TupleTableSlot *row;
	ListCell   *lc;

	if (!mtm_am_applier)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("mtm.apply_unindexed_repair() can only be called by replication"),
				 errhint("Use \"mtm cluster repair\".")));
	mtm_repair_batch_begin(&batch, PG_GETARG_OID(0), RowExclusiveLock, PG_GETARG_JSONB_P(1), NULL);
	PushActiveSnapshot(GetLatestSnapshot());
	mtm_repair_batch_read(&batch, true);
	row = table_slot_create(batch.rel, NULL);
	foreach(lc, batch.keys)
		remove_unindexed(&batch, lfirst(lc), row);
	ExecDropSingleTupleTableSlot(row);
	PopActiveSnapshot();
	mtm_repair_batch_end(&batch);
	PG_RETURN_VOID();
}
