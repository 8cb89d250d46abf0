/*-------------------------------------------------------------------------
 *
 * confine.c
 *		The tables that a statement closes in an asynchronous cluster.
 *
 * Rows of the tables that stay open are in transit while the statement runs, and other nodes merge
 * them either before or after it.  A statement is "confined" if that makes no difference.  This file
 * lists the statements known to be confined; all others close every table.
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
#include "catalog/dependency.h"
#include "catalog/index.h"
#include "catalog/namespace.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "commands/tablecmds.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"

#include "async/ddl_agreement/agree.h"
#include "ddl_private.h"

typedef struct Targets
{
	List	   *changed;		/* the statement changes which rows they accept, or how those are sent */
	List	   *locked;			/* it only keeps their writers out */
	bool		changes_row_type;
	bool		removes_names;	/* of relations, indexes or sequences */
} Targets;

/* Looking a table up in pg_index would leave a negative cache entry that outlives the table */
Oid
mtm_table_of_index(Oid relid)
{
	char		kind = get_rel_relkind(relid);

	return kind == RELKIND_INDEX || kind == RELKIND_PARTITIONED_INDEX ? IndexGetRelation(relid, true) : InvalidOid;
}

/* An index stands for its table.  If there is no such relation, the statement will say so. */
static Oid
find_table(const RangeVar *name)
{
	Oid			relid = name != NULL ? RangeVarGetRelid(name, NoLock, true) : InvalidOid;
	Oid			table = mtm_table_of_index(relid);

	return OidIsValid(table) ? table : relid;
}

static bool
add_changed(Targets *targets, const RangeVar *name)
{
	Oid			relid = find_table(name);

	if (OidIsValid(relid))
		targets->changed = list_concat(targets->changed, find_all_inheritors(relid, NoLock, NULL));
	/* any table may use these */
	return get_rel_relkind(relid) != RELKIND_COMPOSITE_TYPE && get_rel_relkind(relid) != RELKIND_SEQUENCE;
}

static void
add_locked(Targets *targets, const RangeVar *name)
{
	Oid			relid = find_table(name);

	if (OidIsValid(relid))
		targets->locked = list_concat(targets->locked, find_all_inheritors(relid, NoLock, NULL));
}

/* The other tables that parts of CREATE TABLE or ALTER TABLE name */
static void
add_mentioned(Targets *targets, List *parts)
{
	ListCell   *lc;

	foreach(lc, parts)
	{
		Node	   *part = lfirst(lc);

		if (IsA(part, RangeVar))
			(void) add_changed(targets, (RangeVar *) part);
		else if (IsA(part, Constraint))
			(void) add_changed(targets, ((Constraint *) part)->pktable);
		else if (IsA(part, PartitionCmd))
			(void) add_changed(targets, ((PartitionCmd *) part)->name);
		else if (IsA(part, ColumnDef))
			add_mentioned(targets, ((ColumnDef *) part)->constraints);
	}
}

static bool
add_alter_table(Targets *targets, const AlterTableStmt *stmt)
{
	ListCell   *lc;

	foreach(lc, stmt->cmds)
	{
		AlterTableCmd *cmd = lfirst_node(AlterTableCmd, lc);

		if (cmd->behavior == DROP_CASCADE)
			return false;
		if (cmd->def != NULL)
			add_mentioned(targets, list_make1(cmd->def));
		/* ADD CONSTRAINT ... USING INDEX renames the index */
		if (cmd->subtype == AT_DropColumn || cmd->subtype == AT_DropConstraint || cmd->subtype == AT_DropIdentity ||
			(cmd->def != NULL && IsA(cmd->def, Constraint) && ((Constraint *) cmd->def)->indexname != NULL))
			targets->removes_names = true;
	}
	targets->changes_row_type = AlterTableGetLockLevel(stmt->cmds) == AccessExclusiveLock;
	return add_changed(targets, stmt->relation);
}

/* An object as DROP and SECURITY LABEL name it */
static bool
add_object(Targets *targets, ObjectType type, Node *object)
{
	List	   *name = (List *) object;

	switch (type)
	{
		case OBJECT_TABLE:
		case OBJECT_INDEX:
		case OBJECT_VIEW:
		case OBJECT_MATVIEW:
			return add_changed(targets, makeRangeVarFromNameList(name));
		case OBJECT_COLUMN:
		case OBJECT_TRIGGER:
		case OBJECT_RULE:
		case OBJECT_POLICY:
			return list_length(name) > 1 &&
				add_changed(targets, makeRangeVarFromNameList(list_delete_last(list_copy(name))));
		default:
			return false;
	}
}

static bool
add_drop(Targets *targets, const DropStmt *stmt)
{
	ListCell   *lc;

	foreach(lc, stmt->objects)
	{
		if (!add_object(targets, stmt->removeType, lfirst(lc)))
			return false;
	}
	targets->removes_names = true;
	return stmt->behavior != DROP_CASCADE;
}

static bool
add_grant(Targets *targets, const GrantStmt *stmt)
{
	ListCell   *lc;

	if (stmt->is_grant)
		return true;
	if (stmt->targtype != ACL_TARGET_OBJECT || (stmt->objtype != OBJECT_TABLE && stmt->objtype != OBJECT_SEQUENCE))
		return false;
	foreach(lc, stmt->objects)
		add_locked(targets, lfirst_node(RangeVar, lc));
	return true;
}

/* False if the statement is not known to be confined */
static bool
find_targets(Targets *targets, Node *stmt)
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

		case T_CreateStmt:
			add_mentioned(targets, ((CreateStmt *) stmt)->inhRelations);
			add_mentioned(targets, ((CreateStmt *) stmt)->tableElts);
			return true;
		case T_IndexStmt:
			if (((IndexStmt *) stmt)->unique)
				return add_changed(targets, ((IndexStmt *) stmt)->relation);
			add_locked(targets, ((IndexStmt *) stmt)->relation);
			return true;
		case T_ReindexStmt:
			return ((ReindexStmt *) stmt)->relation != NULL && add_changed(targets, ((ReindexStmt *) stmt)->relation);
		case T_AlterTableStmt:
			return add_alter_table(targets, (AlterTableStmt *) stmt);
		case T_ViewStmt:
			targets->changes_row_type = true;
			if (!((ViewStmt *) stmt)->replace)
				return true;
			return add_changed(targets, ((ViewStmt *) stmt)->view);
		case T_RenameStmt:
			targets->changes_row_type = true;
			targets->removes_names = ((RenameStmt *) stmt)->renameType != OBJECT_COLUMN;
			return ((RenameStmt *) stmt)->relation != NULL && add_changed(targets, ((RenameStmt *) stmt)->relation);
		case T_AlterObjectSchemaStmt:
			targets->changes_row_type = targets->removes_names = true;
			return ((AlterObjectSchemaStmt *) stmt)->relation != NULL &&
				add_changed(targets, ((AlterObjectSchemaStmt *) stmt)->relation);
		case T_DropStmt:
			return add_drop(targets, (DropStmt *) stmt);
		case T_SecLabelStmt:
			return add_object(targets, ((SecLabelStmt *) stmt)->objtype, ((SecLabelStmt *) stmt)->object);
		case T_GrantStmt:
			return add_grant(targets, (GrantStmt *) stmt);
		case T_CreateTrigStmt:
			return add_changed(targets, ((CreateTrigStmt *) stmt)->relation);
		case T_RuleStmt:
			return add_changed(targets, ((RuleStmt *) stmt)->relation);
		case T_CreatePolicyStmt:
			return add_changed(targets, ((CreatePolicyStmt *) stmt)->table);
		case T_AlterPolicyStmt:
			return add_changed(targets, ((AlterPolicyStmt *) stmt)->table);
		case T_TruncateStmt:
			add_mentioned(targets, ((TruncateStmt *) stmt)->relations);
			return true;
		case T_LockStmt:
			add_mentioned(targets, ((LockStmt *) stmt)->relations);
			return true;
		default:
			return false;
	}
}

/* Is the type, or its array type, part of a column or of another type? */
static bool
is_embedded(Oid type)
{
	Relation	catalog = table_open(DependRelationId, AccessShareLock);
	ScanKeyData keys[2];
	SysScanDesc scan;
	HeapTuple	tuple;
	bool		found = false;

	ScanKeyInit(&keys[0], Anum_pg_depend_refclassid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(TypeRelationId));
	ScanKeyInit(&keys[1], Anum_pg_depend_refobjid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(type));
	scan = systable_beginscan(catalog, DependReferenceIndexId, true, NULL, 2, keys);
	while (!found && HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		Form_pg_depend user = (Form_pg_depend) GETSTRUCT(tuple);

		if (user->classid == TypeRelationId && user->deptype == DEPENDENCY_INTERNAL)
			found = is_embedded(user->objid);
		else
			found = user->classid != ProcedureRelationId;
	}
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	return found;
}

/* Values of regclass and similar types are sent as names, which must still exist on arrival */
static void
add_tables_with_names(Targets *targets)
{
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
			targets->changed = lappend_oid(targets->changed, column->attrelid);
	}
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
}

void
mtm_confine_statement(Node *stmt)
{
	Targets		targets = {0};
	bool		confined;
	ListCell   *lc;

	if (!mtm_agree_begin_confined())
		return;
	confined = find_targets(&targets, stmt);
	foreach(lc, targets.changed)
		confined = confined && !(targets.changes_row_type && is_embedded(get_rel_type_id(lfirst_oid(lc))));
	if (!confined)
	{
		mtm_agree_begin();
		return;
	}
	if (targets.removes_names)
		add_tables_with_names(&targets);
	mtm_agree_close(targets.changed, targets.locked);
}

void
mtm_confine_pre_commit(void)
{
	ListCell   *lc;

	if (!mtm_agree_is_confined())
		return;
	/* CREATE INDEX CONCURRENTLY commits before writable.c sees the result */
	if (mtm_ddl_scope != NULL && mtm_ddl_scope->class == MTM_DDL_INDEX)
	{
		foreach(lc, mtm_ddl_scope->created)
			mtm_require_mergeable(IndexGetRelation(lfirst_oid(lc), true));
	}
	mtm_agree_close(NIL, mtm_touched_locked_tables());
}
