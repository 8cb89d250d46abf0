/*-------------------------------------------------------------------------
 *
 * writable.c
 *		Keeps tables whose changes cannot be merged out of an asynchronous cluster.
 *
 * Such a table accepts no writes (MtmRelation.cannot_merge), so the DDL that would make it so is
 * refused.  There is no list of those statements: we check every table that a statement has both
 * invalidated and locked.
 *
 * A partitioned table is judged by its partitions, which may all be local.  If it has none, it is
 * judged by what it would pass on to the first one.
 *
 * Earlier releases let such tables be created.  They can still be altered, if only to cure them.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/relation.h"
#include "access/table.h"
#include "access/transam.h"
#include "access/xact.h"
#include "catalog/index.h"
#include "catalog/namespace.h"
#include "catalog/pg_inherits.h"
#include "storage/lmgr.h"
#include "tcop/utility.h"
#include "utils/builtins.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"

#include "capture/writeset/capture.h"
#include "ddl_private.h"

#define MAX_NAMED_TABLES	100

/* Relations invalidated during the current statement, in TopMemoryContext */
static List *invalidated = NIL;
static bool watching = false;

static void
note_invalidation(Datum arg, Oid relid)
{
	MemoryContext old;

	/* Our own changes always arrive one by one, never as a cache reset */
	if (!watching || relid < FirstNormalObjectId)
		return;
	old = MemoryContextSwitchTo(TopMemoryContext);
	invalidated = lappend_oid(invalidated, relid);
	MemoryContextSwitchTo(old);
}

/* The merge cannot recompute such a column.  Earlier releases allowed this, so it does not prevent writes. */
static const char constrained_sum[] = "a constraint or index expression on a generated column that depends on a delta column";

static bool
is_partitioned(Oid relid)
{
	return get_rel_relkind(relid) == RELKIND_PARTITIONED_TABLE;
}

static bool
has_partitions(Oid relid)
{
	return is_partitioned(relid) && find_inheritance_children(relid, NoLock) != NIL;
}

static const char *
obstacle_of(Relation table)
{
	const MtmRelation *rel;

	if (table->rd_rel->relkind == RELKIND_PARTITIONED_TABLE)
		return mtm_merge_obstacle(table);
	rel = mtm_relation(table);
	for (int i = 0; rel->cannot_merge == NULL && i < rel->n_columns; i++)
	{
		if (rel->columns[i].delta && mtm_constrained_dependent(table, rel->columns[i].attnum) != InvalidAttrNumber)
			return constrained_sum;
	}
	return rel->cannot_merge;
}

/* Never waits for the table: if another session has locked it exclusively, we have not changed it */
static const char *
find_obstacle(Oid relid, LOCKMODE if_held)
{
	const char *obstacle = NULL;
	Relation	table;

	if ((get_rel_relkind(relid) != RELKIND_RELATION && !is_partitioned(relid)) ||
		get_rel_persistence(relid) != RELPERSISTENCE_PERMANENT || !ConditionalLockRelationOid(relid, AccessShareLock))
		return NULL;
	table = try_relation_open(relid, NoLock);
	if (table != NULL)
	{
		if (CheckRelationLockedByMe(table, if_held, true))
			obstacle = obstacle_of(table);
		relation_close(table, NoLock);
	}
	UnlockRelationOid(relid, AccessShareLock);
	return obstacle;
}

static const RangeVar *
target_of(Node *stmt)
{
	switch (nodeTag(stmt))
	{
		case T_AlterTableStmt:
			return ((AlterTableStmt *) stmt)->relation;
		case T_AlterObjectSchemaStmt:
			return ((AlterObjectSchemaStmt *) stmt)->relation;
		case T_IndexStmt:
			return ((IndexStmt *) stmt)->relation;
		case T_RenameStmt:
			return ((RenameStmt *) stmt)->relation;
		case T_DropStmt:
			if (((DropStmt *) stmt)->removeType != OBJECT_INDEX)
				return NULL;
			return makeRangeVarFromNameList(linitial(((DropStmt *) stmt)->objects));
		default:
			return NULL;
	}
}

static List *
already_unwritable(Node *stmt)
{
	const RangeVar *target = target_of(stmt);
	Oid			relid = target != NULL ? RangeVarGetRelid(target, NoLock, true) : InvalidOid;
	List	   *result = NIL;
	ListCell   *lc;

	if (OidIsValid(mtm_table_of_index(relid)))
		relid = mtm_table_of_index(relid);
	if (!OidIsValid(relid) || !ConditionalLockRelationOid(relid, AccessShareLock))
		return NIL;
	/* It may have been dropped since the lookup */
	foreach(lc, get_rel_name(relid) != NULL ? find_all_inheritors(relid, NoLock, NULL) : NIL)
	{
		if (find_obstacle(lfirst_oid(lc), AccessShareLock) != NULL)
			result = lappend_oid(result, lfirst_oid(lc));
	}
	UnlockRelationOid(relid, AccessShareLock);
	return result;
}

void
mtm_require_mergeable(Oid relid)
{
	const char *obstacle = find_obstacle(relid, ShareUpdateExclusiveLock);

	if (obstacle != NULL && !has_partitions(relid))
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 obstacle == constrained_sum ?
				 errmsg("table \"%s\" could get outdated generated values in an asynchronous cluster", get_rel_name(relid)) :
				 errmsg("table \"%s\" would accept no writes in an asynchronous cluster", get_rel_name(relid)),
				 errdetail("Concurrent changes cannot be merged in a table with %s.", obstacle),
				 is_partitioned(relid) ?
				 errhint("Change the definition, or first create the partitions and exclude them from replication with mtm.make_table_local().") :
				 errhint("Change the definition, or first exclude the table from replication with mtm.make_table_local().")));
}

/* DO and CALL are not DDL: the statements that they run come here one by one */
static bool
needs_check(const MtmUtility *call)
{
	Node	   *stmt = call->pstmt->utilityStmt;

	if (watching || IsA(stmt, TransactionStmt) || !mtm_capture_active() || !mtm_shared->eventual)
		return false;
	if (IsA(stmt, SecLabelStmt))
		return ((SecLabelStmt *) stmt)->label != NULL;
	return GetCommandLogLevel(stmt) == LOGSTMT_DDL && !IsA(stmt, ClusterStmt) && !mtm_own_extension_concerned(stmt);
}

void
mtm_writable_utility(MtmUtility *call)
{
	static bool registered = false;
	Node	   *stmt = call->pstmt->utilityStmt;
	List	   *exempt;

	if (!needs_check(call))
	{
		mtm_utility_next(call);
		return;
	}
	if (!registered)
		CacheRegisterRelcacheCallback(note_invalidation, (Datum) 0);
	registered = true;
	exempt = already_unwritable(stmt);

	Assert(invalidated == NIL);
	watching = true;
	PG_TRY();
	{
		ListCell   *lc;

		mtm_utility_next(call);
		CommandCounterIncrement();
		watching = false;
		list_sort(invalidated, list_oid_cmp);
		list_deduplicate_oid(invalidated);
		foreach(lc, invalidated)
		{
			/* The last local partition can be dropped */
			if ((IsA(stmt, DropStmt) || IsA(stmt, DropOwnedStmt)) && is_partitioned(lfirst_oid(lc)))
				continue;
			if (!list_member_oid(exempt, lfirst_oid(lc)))
				mtm_require_mergeable(lfirst_oid(lc));
		}
	}
	PG_FINALLY();
	{
		watching = false;
		list_free(invalidated);
		invalidated = NIL;
	}
	PG_END_TRY();
}

void
mtm_require_all_mergeable(void)
{
	Relation	catalog = table_open(RelationRelationId, AccessShareLock);
	SysScanDesc scan = systable_beginscan(catalog, InvalidOid, false, NULL, 0, NULL);
	StringInfoData detail;
	HeapTuple	tuple;
	int			count = 0;

	initStringInfo(&detail);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		Form_pg_class form = (Form_pg_class) GETSTRUCT(tuple);
		const char *schema = get_namespace_name(form->relnamespace);
		const char *obstacle;
		Relation	table;

		if (schema == NULL || strcmp(schema, MTM_EXTENSION_SCHEMA) == 0 || form->relpersistence != RELPERSISTENCE_PERMANENT)
			continue;
		if (form->relkind == RELKIND_PARTITIONED_TABLE ? has_partitions(form->oid) :
			mtm_relation_kind(form, schema) != MTM_RELATION_CAPTURED)
			continue;
		table = try_relation_open(form->oid, AccessShareLock);
		if (table == NULL)
			continue;
		obstacle = mtm_merge_obstacle(table);
		if (obstacle != NULL && ++count <= MAX_NAMED_TABLES)
			appendStringInfo(&detail, "%sTable %s has %s.", count > 1 ? "\n" : "",
							 quote_qualified_identifier(schema, NameStr(form->relname)), obstacle);
		relation_close(table, AccessShareLock);
	}
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);

	if (count > 0)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg_plural("%d table would accept no writes in an asynchronous cluster",
							   "%d tables would accept no writes in an asynchronous cluster", count, count),
				 errdetail_internal("%s", detail.data),
				 errhint("Change these tables, or exclude them from replication with mtm.make_table_local().")));
}
