/*-------------------------------------------------------------------------
 *
 * reindex.c
 *		REINDEX CONCURRENTLY in an asynchronous cluster, where it is local to one node.
 *
 * If it is interrupted, an invalid copy of the index (NAME_ccnew or NAME_ccold) remains on that
 * node.  The copy of a unique index must never become valid: it would outlive a constraint that
 * is dropped later, and the merge would delete rows to enforce it.  PostgreSQL makes it valid
 * in a plain REINDEX and when ALTER TABLE rewrites the table, so we drop it before those.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/catalog.h"
#include "catalog/dependency.h"
#include "catalog/index.h"
#include "catalog/namespace.h"
#include "catalog/pg_index.h"
#include "catalog/pg_inherits.h"
#include "commands/tablecmds.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "utils/acl.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

#include "../concurrent/concurrent.h"
#include "ddl.h"

/* See S3 in capture/key_seed.c */
#define KEY_SEEDS_SINCE	10600

/* The OIDs of the invalid copies of unique indexes, including those that are still being built */
static List *
unique_leftovers(void)
{
	Relation	catalog = table_open(IndexRelationId, AccessShareLock);
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;
	List	   *found = NIL;

	ScanKeyInit(&key, Anum_pg_index_indisvalid, BTEqualStrategyNumber, F_BOOLEQ, BoolGetDatum(false));
	scan = systable_beginscan(catalog, InvalidOid, false, NULL, 1, &key);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		Form_pg_index index = (Form_pg_index) GETSTRUCT(tuple);

		/* PostgreSQL never makes the invalid index of a TOAST table valid */
		if (index->indisunique && mtm_build_is_leftover(index->indexrelid) &&
			!IsToastNamespace(get_rel_namespace(index->indrelid)))
			found = lappend_oid(found, index->indexrelid);
	}
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	return found;
}

static bool
is_owner(Oid relid)
{
	HeapTuple	tuple = SearchSysCacheCopy1(RELOID, ObjectIdGetDatum(relid));

	return tuple != NULL && has_privs_of_role(GetUserId(), ((Form_pg_class) GETSTRUCT(tuple))->relowner);
}

static bool
is_or_inherits(Oid table, const RangeVar *name)
{
	Oid			named = RangeVarGetRelid(name, NoLock, true);

	return OidIsValid(named) && list_member_oid(find_all_inheritors(named, NoLock, NULL), table);
}

static bool
may_rebuild_indexes(const Node *stmt, Oid table)
{
	const ReindexStmt *reindex = (const ReindexStmt *) stmt;

	if (IsA(stmt, AlterTableStmt))
		return is_or_inherits(table, ((const AlterTableStmt *) stmt)->relation);
	if (reindex->kind == REINDEX_OBJECT_TABLE)
		return is_or_inherits(table, reindex->relation);
	if (reindex->kind == REINDEX_OBJECT_SCHEMA)
		return get_rel_namespace(table) == get_namespace_oid(reindex->name, true);
	return reindex->kind == REINDEX_OBJECT_DATABASE;
}

static void
drop_leftovers(const Node *stmt)
{
	ListCell   *lc;

	foreach(lc, unique_leftovers())
	{
		ObjectAddress index = {RelationRelationId, lfirst_oid(lc), 0};
		Oid			table = IndexGetRelation(index.objectId, true);

		if (!is_owner(table) || !may_rebuild_indexes(stmt, table))
			continue;
		/* This waits for a REINDEX CONCURRENTLY that is still running */
		LockRelationOid(table, AccessExclusiveLock);
		if (!mtm_build_is_leftover(index.objectId))
			continue;
		ereport(NOTICE,
				(errmsg("dropping invalid index \"%s\" left by an interrupted REINDEX CONCURRENTLY",
						get_rel_name(index.objectId))));
		performDeletion(&index, DROP_RESTRICT, PERFORM_DELETION_INTERNAL);
		CommandCounterIncrement();
	}
}

static void
before_reindex(const ReindexStmt *stmt)
{
	if (stmt->kind == REINDEX_OBJECT_INDEX &&
		list_member_oid(unique_leftovers(), RangeVarGetRelid(stmt->relation, NoLock, true)))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot reindex invalid index \"%s\"", stmt->relation->relname),
				 errdetail("It was left by REINDEX CONCURRENTLY, and would enforce uniqueness on this node alone."),
				 errhint("Drop it with DROP INDEX.")));
	if (!mtm_reindex_is_concurrent(stmt))
		drop_leftovers((const Node *) stmt);
	else if (!mtm_objects_are_since(KEY_SEEDS_SINCE))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("REINDEX CONCURRENTLY requires version 1.6 of extension \"multimaster\" in an asynchronous cluster"),
				 errdetail("With earlier versions, this node would forget the versions of recently changed rows."),
				 errhint("Run ALTER EXTENSION multimaster UPDATE, or leave out CONCURRENTLY.")));
}

void
mtm_reindex_utility(MtmUtility *call)
{
	Node	   *stmt = call->pstmt->utilityStmt;

	if (mtm_shared != NULL && mtm_shared->eventual && MyDatabaseId == mtm_shared->database_oid &&
		call->context != PROCESS_UTILITY_SUBCOMMAND)
	{
		if (IsA(stmt, ReindexStmt))
			before_reindex((ReindexStmt *) stmt);
		else if (IsA(stmt, AlterTableStmt) && AlterTableGetLockLevel(((AlterTableStmt *) stmt)->cmds) == AccessExclusiveLock)
			drop_leftovers(stmt);
	}
	mtm_utility_next(call);
}
