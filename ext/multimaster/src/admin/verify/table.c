/*-------------------------------------------------------------------------
 *
 * table.c
 *		Opening a table for one short step of a scan.
 *
 * Closing it releases all locks, including those that PostgreSQL normally keeps
 * until the end of the transaction (V1).  While it is open, code runs with the
 * privileges of its owner, as in VACUUM: a partition key can call any function.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/table.h"
#include "access/tableam.h"
#include "catalog/namespace.h"
#include "catalog/partition.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "optimizer/optimizer.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/partcache.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "base/compat/relation.h"
#include "base/user_code/shield.h"
#include "scan.h"

#define LOCK_POLL_MS	5

static bool
try_lock_all(List *relids)
{
	ListCell   *lc;

	foreach(lc, relids)
	{
		if (!ConditionalLockRelationOid(lfirst_oid(lc), AccessShareLock))
			return false;
	}
	return true;
}

/* Returns NULL if the table, or a relation needed to read it, is locked */
static Relation
try_open(Oid relid, Oid filenode)
{
	Relation	rel;
	List	   *others;

	if (!ConditionalLockRelationOid(relid, AccessShareLock))
		return NULL;
	rel = try_table_open(relid, NoLock);
	if (rel == NULL || rel->rd_rel->relfilenode != filenode)
		mtm_raise_table_changed();
	others = RelationGetIndexList(rel);
	if (rel->rd_rel->relispartition)
		others = list_concat(others, get_partition_ancestors(relid));
	if (try_lock_all(others))
		return rel;
	table_close(rel, NoLock);
	return NULL;
}

/* Begins a lock scope.  Polls, since waiting for one lock while holding another would block DDL. */
static Relation
open_when_free(Oid relid, Oid filenode)
{
	TimestampTz deadline = TimestampTzPlusMilliseconds(mtm_steady_time(), mtm_verify_timeout);

	for (;;)
	{
		Relation	rel;

		mtm_lock_scope_begin();
		rel = try_open(relid, filenode);
		if (rel != NULL)
			return rel;
		mtm_lock_scope_end();
		if (mtm_steady_time() >= deadline)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_IN_USE),
					 errmsg("the table was locked for longer than multimaster.verify_timeout")));
		mtm_wait(LOCK_POLL_MS, MTM_WAIT_VERIFY);
	}
}

static int
compare_names(const void *a, const void *b)
{
	return strcmp(NameStr(((const MtmScanColumn *) a)->att->attname),
				  NameStr(((const MtmScanColumn *) b)->att->attname));
}

static int
key_position(Relation index, AttrNumber attnum)
{
	for (int i = 0; i < IndexRelationGetNumberOfKeyAttributes(index); i++)
	{
		if (index->rd_index->indkey.values[i] == attnum)
			return i + 1;
	}
	return 0;
}

/* Columns are replicated by name; their numbers can differ between nodes */
static void
describe_columns(MtmScanTable *table)
{
	TupleDesc	desc = CreateTupleDescCopyConstr(RelationGetDescr(table->rel));
	StringInfoData shape;

	table->columns = palloc0(sizeof(MtmScanColumn) * desc->natts);
	for (int i = 0; i < desc->natts; i++)
	{
		Form_pg_attribute att = TupleDescAttr(desc, i);
		MtmScanColumn *column;
		Oid			output;
		bool		is_varlena;

		if (att->attisdropped || mtm_is_virtual(att))
			continue;
		column = &table->columns[table->n_columns++];
		column->att = att;
		column->key_position = table->index ? key_position(table->index, att->attnum) : table->n_columns;
		column->binary = mtm_type_format(att->atttypid) < MTM_FORMAT_TEXT;
		column->names_objects = !column->binary && mtm_type_names_objects(att->atttypid);
		getTypeOutputInfo(att->atttypid, &output, &is_varlena);
		fmgr_info(output, &column->output);
	}
	qsort(table->columns, table->n_columns, sizeof(MtmScanColumn), compare_names);

	initStringInfo(&shape);
	for (int i = 0; i < table->n_columns; i++)
		appendStringInfo(&shape, "%s%s%s", i > 0 ? ", " : "",
						 quote_identifier(NameStr(table->columns[i].att->attname)),
						 table->index && table->columns[i].key_position > 0 ? " [key]" : "");
	table->shape = shape.data;
}

static void
prepare_partition_check(MtmScanTable *table)
{
	List	   *qual = RelationGetPartitionQual(table->rel);

	if (qual == NIL)
		return;
	table->partition_check = ExecInitExpr(expression_planner(make_ands_explicit(qual)), NULL);
	table->econtext = CreateStandaloneExprContext();
	table->econtext->ecxt_scantuple = table->row;
}

MtmScanTable *
mtm_scan_table_open(const char *nspname, const char *relname, bool missing_ok)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "multimaster scan", ALLOCSET_DEFAULT_SIZES);
	MemoryContext outer = MemoryContextSwitchTo(context);
	MtmScanTable *table = palloc0(sizeof(MtmScanTable));
	Oid			filenode = InvalidOid;
	Oid			relid = mtm_table_at_mark(nspname, relname, &filenode);
	Oid			index;

	if (!OidIsValid(relid))
	{
		if (!missing_ok)
			mtm_raise_table_changed();
		MemoryContextSwitchTo(outer);
		MemoryContextDelete(context);
		return NULL;
	}
	table->context = context;
	table->outer_context = outer;
	table->rel = open_when_free(relid, filenode);

	/* if names were swapped since the mark, the coordinator means another table */
	if (get_relname_relid(relname, get_namespace_oid(nspname, true)) != relid)
		mtm_raise_table_changed();
	if (table->rel->rd_tableam != GetHeapamTableAmRoutine())
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("only tables with the heap access method can be compared")));

	mtm_as_owner_begin(table->rel->rd_rel->relowner, &table->outer_rights);

	index = mtm_identity_index(table->rel);
	if (OidIsValid(index))
		table->index = index_open(index, AccessShareLock);
	table->row = table_slot_create(table->rel, NULL);
	describe_columns(table);
	prepare_partition_check(table);
	return table;
}

void
mtm_scan_table_close(MtmScanTable *table)
{
	if (table->econtext != NULL)
		FreeExprContext(table->econtext, true);
	ExecDropSingleTupleTableSlot(table->row);
	mtm_own_rights_end(&table->outer_rights);
	if (table->index != NULL)
		index_close(table->index, NoLock);
	table_close(table->rel, NoLock);
	mtm_lock_scope_end();
	MemoryContextSwitchTo(table->outer_context);
	MemoryContextDelete(table->context);
}

bool
mtm_row_is_misplaced(MtmScanTable *table)
{
	Snapshot	now;
	bool		exists;

	if (table->partition_check == NULL)
		return false;
	ResetExprContext(table->econtext);
	if (ExecCheck(table->partition_check, table->econtext))
		return false;

	/* The constraint is the current one, so it does not apply to a row deleted since the mark. */
	now = RegisterSnapshot(GetLatestSnapshot());
	exists = table_tuple_satisfies_snapshot(table->rel, table->row, now);
	UnregisterSnapshot(now);
	return exists;
}
