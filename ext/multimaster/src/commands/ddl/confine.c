/*-------------------------------------------------------------------------
 *
 * confine.c
 *		The tables that a statement closes in an asynchronous cluster.
 *
 * A table is closed when it is locked on all nodes.  Rows of the other tables are in transit while the statement runs,
 * and other nodes merge them either before or after it.  A statement is "confined" if that makes no difference, apart from
 * the tables that are connected to the locked ones.  This file lists the statements known to be confined.  While any
 * other one commits, all commits wait.
 *
 * With multimaster.ddl_precedence, nothing is locked on other nodes.  All of
 * these tables are then closed before the statement begins.
 *
 * As a safeguard, any table that the transaction has locked against writers is closed at commit.
 * If rows for it were in transit, they wait for that lock, and the commit fails with a timeout.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/transam.h"
#include "catalog/index.h"
#include "catalog/namespace.h"
#include "catalog/pg_inherits.h"
#include "commands/tablecmds.h"
#include "miscadmin.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"

#include "async/ddl_agreement/agree.h"
#include "commands/ddl_digest/result.h"
#include "ddl_private.h"

typedef struct Effects
{
	bool		changes_row_type;
	bool		removes_names;	/* of relations, indexes or sequences */
} Effects;

/* The current statement keeps writers out, but does not change which rows its tables accept or how those are sent */
static bool only_locks = false;

static bool
is_confined_alter(const AlterTableStmt *stmt, Effects *effects)
{
	ListCell   *lc;

	foreach(lc, stmt->cmds)
	{
		AlterTableCmd *cmd = lfirst_node(AlterTableCmd, lc);

		if (cmd->behavior == DROP_CASCADE)
			return false;
		/* ADD CONSTRAINT ... USING INDEX renames the index */
		if (cmd->subtype == AT_DropColumn || cmd->subtype == AT_DropConstraint || cmd->subtype == AT_DropIdentity ||
			(cmd->def != NULL && IsA(cmd->def, Constraint) && ((Constraint *) cmd->def)->indexname != NULL))
			effects->removes_names = true;
	}
	effects->changes_row_type = AlterTableGetLockLevel(stmt->cmds) == AccessExclusiveLock;
	return true;
}

static bool
is_table_or_part(ObjectType type)
{
	return type == OBJECT_TABLE || type == OBJECT_INDEX || type == OBJECT_VIEW || type == OBJECT_MATVIEW ||
		type == OBJECT_COLUMN || type == OBJECT_TRIGGER || type == OBJECT_RULE || type == OBJECT_POLICY;
}

/* False if the statement is not known to be confined */
static bool
is_confined_kind(Node *stmt, Effects *effects)
{
	switch (nodeTag(stmt))
	{
			/* these only add something, which no row in transit can depend on */
		case T_CommentStmt:
		case T_CompositeTypeStmt:
		case T_CreateDomainStmt:
		case T_CreateEnumStmt:
		case T_CreateRoleStmt:
		case T_CreateSeqStmt:
		case T_CreateStatsStmt:
		case T_CreateTableAsStmt:
			return true;
		case T_CreateFunctionStmt:
			return !((CreateFunctionStmt *) stmt)->replace;
		case T_CreateSchemaStmt:
			return ((CreateSchemaStmt *) stmt)->schemaElts == NIL;

			/* these affect only the tables that they lock */
		case T_AlterPolicyStmt:
		case T_CreatePolicyStmt:
		case T_CreateStmt:
		case T_CreateTrigStmt:
		case T_IndexStmt:
		case T_LockStmt:
		case T_RefreshMatViewStmt:
		case T_RuleStmt:
		case T_TruncateStmt:
			return true;
		case T_ReindexStmt:
			return ((ReindexStmt *) stmt)->relation != NULL;
		case T_AlterTableStmt:
			return is_confined_alter((AlterTableStmt *) stmt, effects);
		case T_ViewStmt:
			effects->changes_row_type = true;
			return true;
		case T_RenameStmt:
			effects->changes_row_type = true;
			effects->removes_names = ((RenameStmt *) stmt)->renameType != OBJECT_COLUMN;
			return ((RenameStmt *) stmt)->relation != NULL;
		case T_AlterObjectSchemaStmt:
			effects->changes_row_type = effects->removes_names = true;
			return ((AlterObjectSchemaStmt *) stmt)->relation != NULL;
		case T_DropStmt:
			effects->removes_names = true;
			return is_table_or_part(((DropStmt *) stmt)->removeType) && ((DropStmt *) stmt)->behavior != DROP_CASCADE;
		case T_SecLabelStmt:
			return is_table_or_part(((SecLabelStmt *) stmt)->objtype);
		case T_GrantStmt:
			return ((GrantStmt *) stmt)->is_grant || (((GrantStmt *) stmt)->targtype == ACL_TARGET_OBJECT &&
													  (((GrantStmt *) stmt)->objtype == OBJECT_TABLE ||
													   ((GrantStmt *) stmt)->objtype == OBJECT_SEQUENCE));
		default:
			return false;
	}
}

static bool
is_confined(Node *stmt, Effects *effects)
{
	ListCell   *lc;

	if (!is_confined_kind(stmt, effects))
		return false;
	foreach(lc, mtm_ddl_tables(stmt))
	{
		const char	kind = get_rel_relkind(lfirst_oid(lc));

		/* any table may use these */
		if (kind == RELKIND_COMPOSITE_TYPE || kind == RELKIND_SEQUENCE ||
			(effects->changes_row_type && mtm_row_type_is_embedded(lfirst_oid(lc))))
			return false;
	}
	return true;
}

static List *
add_tree(List *relids, const RangeVar *name)
{
	const Oid	relid = RangeVarGetRelid(name, NoLock, true);
	const Oid	table = mtm_table_of_index(relid);

	return OidIsValid(relid) ? list_concat(relids, find_all_inheritors(OidIsValid(table) ? table : relid, NoLock, NULL)) : relids;
}

/* The tables whose rows a statement affects although it does not lock them against writers */
static List *
unlocked_targets(Node *stmt)
{
	List	   *relids = NIL;
	ListCell   *lc;

	if (IsA(stmt, ReindexStmt))
		return add_tree(NIL, ((ReindexStmt *) stmt)->relation);
	if (IsA(stmt, SecLabelStmt))
	{
		List	   *name = list_copy((List *) ((SecLabelStmt *) stmt)->object);

		if (((SecLabelStmt *) stmt)->objtype == OBJECT_COLUMN)
			name = list_delete_last(name);
		return name != NIL ? add_tree(NIL, makeRangeVarFromNameList(name)) : NIL;
	}
	foreach(lc, IsA(stmt, GrantStmt) && !((GrantStmt *) stmt)->is_grant ? ((GrantStmt *) stmt)->objects : NIL)
		relids = add_tree(relids, lfirst_node(RangeVar, lc));
	return relids;
}

/* Without locks, the tables must be known in advance.  These and the tables connected to them include all that get locked. */
static List *
named_tables(Node *stmt)
{
	List	   *relids = mtm_ddl_tables(stmt);
	ListCell   *lc;

	if (IsA(stmt, AlterTableStmt))
		relids = add_tree(relids, ((AlterTableStmt *) stmt)->relation);
	foreach(lc, IsA(stmt, CreateStmt) ? ((CreateStmt *) stmt)->inhRelations : NIL)
		relids = add_tree(relids, lfirst(lc));
	return relids;
}

/* Values of regclass and similar types are sent as names, which must still exist on arrival */
static List *
tables_with_names(void)
{
	List	   *relids = NIL;
	Relation	catalog = table_open(AttributeRelationId, AccessShareLock);
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;

	ScanKeyInit(&key, Anum_pg_attribute_attrelid, BTGreaterEqualStrategyNumber, F_OIDGE, ObjectIdGetDatum(FirstNormalObjectId));
	scan = systable_beginscan(catalog, AttributeRelidNumIndexId, true, NULL, 1, &key);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		Form_pg_attribute column = (Form_pg_attribute) GETSTRUCT(tuple);

		/* other sessions can drop temporary tables and their types at any time */
		if (column->attnum > 0 && !column->attisdropped && get_rel_relkind(column->attrelid) == RELKIND_RELATION &&
			!isAnyTempNamespace(get_rel_namespace(column->attrelid)) && mtm_type_names_objects(column->atttypid))
			relids = lappend_oid(relids, column->attrelid);
	}
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	return relids;
}

/* Closing a table stops its writers, so the privilege check comes first */
static void
check_privileges(const MtmUtility *call)
{
	if (!superuser())
		(void) mtm_ddl_probe(call, true);
}

void
mtm_confine_statement(Node *stmt, const MtmUtility *call)
{
	Effects		effects = {0};
	const bool	takes_locks = mtm_agree_begin_confined() && mtm_agree_takes_locks();
	List	   *tables;

	if (!mtm_agree_is_confined() || mtm_grant_is_void(stmt))
		return;
	only_locks = IsA(stmt, GrantStmt) || (IsA(stmt, IndexStmt) && !((IndexStmt *) stmt)->unique);
	if (takes_locks)
	{
		mtm_table_locks_observe(stmt);
		mtm_table_lock_for_ddl(stmt);
	}
	if (!is_confined(stmt, &effects))
	{
		if (!takes_locks)
		{
			check_privileges(call);
			mtm_agree_begin();
		}
		mtm_agree_hold_all();
		mtm_agree_close(NIL, NIL);
		return;
	}
	tables = takes_locks ? unlocked_targets(stmt) : list_concat(unlocked_targets(stmt), named_tables(stmt));
	if (effects.removes_names)
		tables = list_concat(tables, tables_with_names());
	if (tables != NIL)
		check_privileges(call);
	if (only_locks)
		mtm_agree_close(NIL, tables);
	else
		mtm_agree_close(tables, NIL);
}

void
mtm_confine_table(Oid relid, LOCKMODE mode)
{
	const Oid	table = mtm_table_of_index(relid);

	if (mode >= ShareLock && mtm_agree_is_confined())
		mtm_agree_close_locked(OidIsValid(table) ? table : relid, !only_locks || mode > ShareLock);
}

void
mtm_confine_pre_commit(void)
{
	ListCell   *lc;

	if (!mtm_agree_has_begun())
		return;
	/* CREATE INDEX CONCURRENTLY commits before writable.c sees the result */
	if (mtm_agree_is_confined() && mtm_ddl_scope != NULL && mtm_ddl_scope->class == MTM_DDL_INDEX)
	{
		foreach(lc, mtm_ddl_scope->created)
			mtm_require_mergeable(IndexGetRelation(lfirst_oid(lc), true));
	}
	(void) mtm_table_locks_catch_up();
	mtm_agree_close(NIL, mtm_touched_locked_tables());
	mtm_agree_hold_commits();
	mtm_table_locks_exclude_merge();
}
