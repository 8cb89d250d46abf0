/*-------------------------------------------------------------------------
 *
 * lock_tables.c
 *		LOCK TABLE, CLUSTER, renamings that no table lock protects, and owners.
 *
 * A write set names tables and enum labels, and has composite values as text.
 * ALTER TABLE ... RENAME keeps writers of the table out, but ALTER SCHEMA ...
 * RENAME and ALTER TYPE ... RENAME VALUE do not: a transaction that wrote before
 * them and commits after them would travel with a name that is no more.  Nor do
 * ALTER TYPE ... ADD ATTRIBUTE and ALTER TABLE ... ADD COLUMN keep out who writes
 * values of that type to other tables, with as many columns as it had.  So the
 * tables concerned are locked against writers first, here and, by a statement of
 * its own, on every node.
 *
 * REASSIGN OWNED and DROP OWNED do not see what another session of the same node
 * is making for the role, and may yet come after it in the log.  Who makes or
 * grants something holds a lock on the role, to the end of its transaction; so
 * these two wait for it, on every node.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "access/transam.h"
#include "catalog/namespace.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_class.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_type.h"
#include "commands/user.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "parser/parse_type.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"

#include "async/ddl_agreement/agree.h"
#include "capture/writeset/capture.h"
#include "base/compat/ownership.h"
#include "commands/catalog/facts.h"
#include "commands/maintenance/concurrent.h"
#include "locks/tables/table_lock.h"
#include "consensus/commit_order/turn.h"
#include "ddl_private.h"
#include "waits.h"

static List *
tables_in_schema(Oid nsp)
{
	List	   *relids = NIL;
	ListCell   *lc;

	foreach(lc, mtm_dependencies(NamespaceRelationId, nsp, true, NULL))
	{
		Form_pg_depend form = lfirst(lc);

		if (form->classid == RelationRelationId && get_rel_relkind(form->objid) == RELKIND_RELATION)
			relids = lappend_oid(relids, form->objid);
	}
	return relids;
}

/* Tables with a column whose values contain values of the type */
static void
tables_with_type(Oid type, List **types, List **relids)
{
	ListCell   *lc;

	if (list_member_oid(*types, type))
		return;
	*types = lappend_oid(*types, type);
	check_stack_depth();

	foreach(lc, mtm_dependencies(TypeRelationId, type, true, NULL))
	{
		Form_pg_depend form = lfirst(lc);

		if (form->classid == TypeRelationId)
			tables_with_type(form->objid, types, relids);
		else if (form->classid == RelationRelationId)
		{
			Oid			rowtype = get_rel_type_id(form->objid);

			if (get_rel_relkind(form->objid) == RELKIND_RELATION)
				*relids = list_append_unique_oid(*relids, form->objid);
			if (OidIsValid(rowtype))
				tables_with_type(rowtype, types, relids);
		}
	}
}

/* Lock them here, and say so in the write set */
static void
lock_tables(List *relids)
{
	StringInfoData text;
	ListCell   *lc;
	int			n = 0;

	list_sort(relids, list_oid_cmp);
	initStringInfo(&text);
	appendStringInfoString(&text, "LOCK TABLE ");
	foreach(lc, relids)
	{
		Relation	rel;

		if (lfirst_oid(lc) < FirstNormalObjectId)
			continue;
		/* a row lock is replicated with these names and values, too */
		if (mtm_observes_locks)
			mtm_table_lock(lfirst_oid(lc), ExclusiveLock, false);
		rel = try_relation_open(lfirst_oid(lc), ShareRowExclusiveLock);
		if (rel == NULL)
			continue;
		if (mtm_relation(rel)->kind == MTM_RELATION_CAPTURED)
		{
			/* its key by the name before the statement */
			mtm_touched_note(RelationGetRelid(rel));
			appendStringInfo(&text, "%sONLY %s", n > 0 ? ", " : "",
							 quote_qualified_identifier(get_namespace_name(RelationGetNamespace(rel)),
														RelationGetRelationName(rel)));
			n++;
		}
		relation_close(rel, NoLock);
	}
	appendStringInfoString(&text, " IN SHARE ROW EXCLUSIVE MODE");
	if (n > 0)
		mtm_statement_record(text.data);
	pfree(text.data);
}

/* LOCK TABLE: nowait and what is not replicated stay here */
void
mtm_lock_statement(const LockStmt *stmt)
{
	static const char *const modes[] = {
		[ShareLock] = "SHARE",
		[ShareRowExclusiveLock] = "SHARE ROW EXCLUSIVE",
		[ExclusiveLock] = "EXCLUSIVE",
		[AccessExclusiveLock] = "ACCESS EXCLUSIVE"
	};
	ListCell   *lc;

	/* weaker ones let writers pass */
	if (stmt->mode < ShareLock)
		return;
	foreach(lc, stmt->relations)
	{
		RangeVar   *rv = lfirst_node(RangeVar, lc);
		Oid			relid = RangeVarGetRelid(rv, NoLock, false);
		char		persistence = get_rel_persistence(relid);

		if (relid < FirstNormalObjectId || persistence != RELPERSISTENCE_PERMANENT)
			continue;
		mtm_lock_list_statement(psprintf("LOCK TABLE %s%s IN %s MODE", rv->inh ? "" : "ONLY ",
										 quote_qualified_identifier(get_namespace_name(get_rel_namespace(relid)),
																	get_rel_name(relid)),
										 modes[stmt->mode]));
	}
	/* what was visible when the lock was there has been met; on all nodes, the lock has met the rest, too */
	mtm_touched_add_locked(mtm_table_locks_apply() ? MTM_SEEN_AT_PROPOSAL : mtm_txn_seen_now());
}

void
mtm_cluster_statement(const ClusterStmt *stmt)
{
	mtm_cluster_record(RangeVarGetRelid(stmt->relation, NoLock, false), stmt->indexname);
}

static bool
changes_columns(const AlterTableStmt *stmt)
{
	ListCell   *lc;

	foreach(lc, stmt->cmds)
	{
		AlterTableType type = lfirst_node(AlterTableCmd, lc)->subtype;

		if (type == AT_AddColumn || type == AT_DropColumn)
			return true;
	}
	return false;
}

/* If the statement changes the columns of a type or table: the other tables that have such values */
static List *
users_of_rows(const Node *node)
{
	const AlterTableStmt *stmt = IsA(node, AlterTableStmt) ? (const AlterTableStmt *) node : NULL;
	Oid			relid = stmt != NULL && changes_columns(stmt) ? RangeVarGetRelid(stmt->relation, NoLock, true) : InvalidOid;
	List	   *types = NIL;
	List	   *relids = NIL;
	ListCell   *lc;

	if (!OidIsValid(relid) || relid < FirstNormalObjectId ||
		!mtm_owns_relation(relid, GetUserId()))
		return NIL;
	foreach(lc, find_all_inheritors(relid, NoLock, NULL))
	{
		Oid			rowtype = get_rel_type_id(lfirst_oid(lc));

		if (OidIsValid(rowtype))
			tables_with_type(rowtype, &types, &relids);
	}
	list_sort(relids, list_oid_cmp);
	return relids;
}

void
mtm_lock_users_of_rows(const Node *stmt)
{
	ListCell   *lc;

	foreach(lc, users_of_rows(stmt))
		mtm_table_lock(lfirst_oid(lc), ExclusiveLock, false);
}

void
mtm_lock_before_rename(Node *stmt)
{
	if (IsA(stmt, RenameStmt) && ((RenameStmt *) stmt)->renameType == OBJECT_SCHEMA)
	{
		Oid			nsp = get_namespace_oid(((RenameStmt *) stmt)->subname, true);

		if (OidIsValid(nsp) && mtm_owns_schema(nsp, GetUserId()))
		{
			/* what earlier statements locked, by its name of then */
			mtm_touched_add_locked(MTM_SEEN_AT_PROPOSAL);
			lock_tables(tables_in_schema(nsp));
		}
	}
	else if (IsA(stmt, AlterEnumStmt) && ((AlterEnumStmt *) stmt)->oldVal != NULL)
	{
		Oid			type = typenameTypeId(NULL, makeTypeNameFromNameList(((AlterEnumStmt *) stmt)->typeName));
		List	   *types = NIL;
		List	   *relids = NIL;

		if (!mtm_owns_type(type, GetUserId()))
			return;				/* it will fail */
		tables_with_type(type, &types, &relids);
		lock_tables(relids);
	}
	else
	{
		List	   *relids = users_of_rows(stmt);

		if (relids != NIL)
			lock_tables(relids);
	}
}

void
mtm_lock_owners(Node *stmt)
{
	List	   *roles;
	ListCell   *lc;

	if (IsA(stmt, DropOwnedStmt))
		roles = roleSpecsToIds(((DropOwnedStmt *) stmt)->roles);
	else if (IsA(stmt, ReassignOwnedStmt))
		roles = roleSpecsToIds(((ReassignOwnedStmt *) stmt)->roles);
	else
		return;
	list_sort(roles, list_oid_cmp);
	foreach(lc, roles)
	{
		/* who may not do it gets PostgreSQL's error, and holds up nobody */
		if (has_privs_of_role(GetUserId(), lfirst_oid(lc)))
			LockSharedObject(AuthIdRelationId, lfirst_oid(lc), 0, AccessExclusiveLock);
	}
}

void
mtm_ddl_fence_tables(List *relids)
{
	/* this statement is little more than a list of tables */
	LockStmt   *stmt = makeNode(LockStmt);
	ListCell   *lc;

	if (mtm_shared->eventual)
	{
		mtm_agree_begin();
		return;
	}
	stmt->mode = ExclusiveLock;
	foreach(lc, relids)
	{
		char	   *name = get_rel_name(lfirst_oid(lc));

		if (name != NULL)
			stmt->relations = lappend(stmt->relations, makeRangeVar(get_namespace_name(get_rel_namespace(lfirst_oid(lc))), name, -1));
	}
	mtm_writeset_begin();
	(void) mtm_ddl_wait((Node *) stmt, NULL, true);
}
