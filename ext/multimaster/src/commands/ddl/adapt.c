/*-------------------------------------------------------------------------
 *
 * adapt.c
 *		A statement of another node, where this node's files are not the same.
 *
 * The database may have another name, and another owner, here: statements about
 * it (settings, privileges, comment) get this name and are run as superuser.
 *
 * Where a relation's files lie is each node's own affair: tablespaces are not
 * replicated.  A statement that names one which this node has puts the files
 * there; else they go where they would without the clause.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_class.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_tablespace.h"
#include "commands/dbcommands.h"
#include "commands/tablecmds.h"
#include "miscadmin.h"
#include "nodes/parsenodes.h"
#include "nodes/value.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"

#include "capture/writeset/capture.h"
#include "base/compat/ownership.h"
#include "commands/maintenance/concurrent.h"
#include "base/node/node.h"
#include "ddl_private.h"

static void
adapt_constraints(List *constraints)
{
	ListCell   *lc;

	foreach(lc, constraints)
	{
		Constraint *constraint = lfirst(lc);

		if (IsA(constraint, Constraint))
			constraint->indexspace = mtm_known_tablespace(constraint->indexspace);
	}
}

/*
 * The rows have satisfied it where the statement was given.  Those of a table that
 * is not replicated may not do so here; the constraint is NOT VALID then.
 */
static void
spare_rows(List *constraints, bool replicated)
{
	ListCell   *lc;

	foreach(lc, constraints)
	{
		Constraint *constraint = lfirst(lc);

		if (!IsA(constraint, Constraint) ||
			(constraint->contype != CONSTR_CHECK && constraint->contype != CONSTR_FOREIGN))
			continue;
		if (replicated || mtm_apply_position.lasting)
			constraint->skip_validation = true;
		if (!replicated && mtm_apply_position.lasting)
			constraint->initially_valid = false;
	}
}

static void
adapt_elements(List *elements)
{
	ListCell   *lc;

	foreach(lc, elements)
	{
		if (IsA(lfirst(lc), ColumnDef))
			adapt_constraints(lfirst_node(ColumnDef, lc)->constraints);
	}
	adapt_constraints(elements);
}

/* Not so a foreign table, or a partitioned table without partitions */
static bool
can_have_rows(Oid relid)
{
	ListCell   *lc;

	foreach(lc, find_all_inheritors(relid, NoLock, NULL))
	{
		if (get_rel_relkind(lfirst_oid(lc)) == RELKIND_RELATION)
			return true;
	}
	return false;
}

static bool
adapt_alter_table(AlterTableStmt *stmt)
{
	Oid			relid = RangeVarGetRelid(stmt->relation, NoLock, true);
	bool		replicated = OidIsValid(relid) &&
		(mtm_relation_is_replicated(relid) || (mtm_apply_position.lasting && !can_have_rows(relid)));
	ListCell   *lc;

	foreach(lc, stmt->cmds)
	{
		AlterTableCmd *cmd = lfirst_node(AlterTableCmd, lc);

		if ((cmd->subtype == AT_SetTableSpace && mtm_known_tablespace(cmd->name) == NULL) ||
			(cmd->subtype == AT_ValidateConstraint && !replicated && mtm_apply_position.lasting))
			stmt->cmds = foreach_delete_current(stmt->cmds, lc);
		else if (cmd->subtype == AT_AlterColumnType && OidIsValid(relid))
			mtm_row_source_adapt(relid, cmd);
		else if (cmd->def != NULL)
		{
			adapt_elements(list_make1(cmd->def));
			spare_rows(IsA(cmd->def, ColumnDef) ? ((ColumnDef *) cmd->def)->constraints :
					   list_make1(cmd->def), replicated);
		}
	}
	return stmt->cmds != NIL;
}

/* The database's name here; true if it was that of the cluster's database */
static bool
adapt_database(char **name)
{
	if (*name == NULL || strcmp(*name, mtm_statement_database()) != 0)
		return false;
	*name = get_database_name(mtm_shared->database_oid);
	SetUserIdAndSecContext(BOOTSTRAP_SUPERUSERID, 0);
	return true;
}

static void
adapt_database_object(ObjectType type, Node *object)
{
	char	   *name;

	if (type != OBJECT_DATABASE || !IsA(object, String))
		return;
	name = strVal(object);
	if (adapt_database(&name))
		strVal(object) = name;
}

/*
 * The database may have another owner here, or other privileges from before it was the
 * cluster's.  What a role made in it where the statement was given it may make here.
 */
void
mtm_ddl_allow_create(Node *stmt)
{
	const char *role = GetUserNameFromId(GetUserId(), false);
	MtmOwnRights rights;

	if (!IsA(stmt, CreateSchemaStmt) && !IsA(stmt, CreateExtensionStmt) &&
		!IsA(stmt, CreatePublicationStmt) && !IsA(stmt, AlterOwnerStmt) && !IsA(stmt, RenameStmt))
		return;
	if (mtm_may_create_in_database(MyDatabaseId, GetUserId()))
		return;
	mtm_own_rights_begin(&rights);
	PushActiveSnapshot(GetTransactionSnapshot());
	mtm_run_also(psprintf("GRANT CREATE ON DATABASE %s TO %s",
						  quote_identifier(get_database_name(MyDatabaseId)), quote_identifier(role)));
	PopActiveSnapshot();
	mtm_own_rights_end(&rights);
	CommandCounterIncrement();
	ereport(LOG,
			(errmsg("granted CREATE on this node's database to role \"%s\", to match the other nodes", role)));
}

/*
 * Each node has its own rows in them.  What the statement demands (NOT NULL, UNIQUE)
 * was true where it was given.  Rather than the node we lose the rows, as a crash does.
 */
void
mtm_ddl_empty_unlogged(Node *stmt)
{
	if (IsA(stmt, AlterTableStmt) && ((AlterTableStmt *) stmt)->objtype == OBJECT_TABLE &&
		AlterTableGetLockLevel(((AlterTableStmt *) stmt)->cmds) >= ShareLock)
		mtm_ddl_empty_if_unlogged(((AlterTableStmt *) stmt)->relation);
	else if (IsA(stmt, IndexStmt))
		mtm_ddl_empty_if_unlogged(((IndexStmt *) stmt)->relation);
}

void
mtm_ddl_empty_if_unlogged(const RangeVar *name)
{
	Oid			relid = RangeVarGetRelid(name, AccessShareLock, true);
	ListCell   *lc;

	if (!OidIsValid(relid))
		return;
	PushActiveSnapshot(GetTransactionSnapshot());
	foreach(lc, find_all_inheritors(relid, AccessShareLock, NULL))
	{
		Relation	rel = relation_open(lfirst_oid(lc), NoLock);

		if (rel->rd_rel->relkind == RELKIND_RELATION &&
			rel->rd_rel->relpersistence == RELPERSISTENCE_UNLOGGED)
		{
			/* the origin held at least this lock to check the rows, but prepared readers may be there */
			LockRelationOid(RelationGetRelid(rel), ShareLock);
			mtm_delete_all_rows(rel);
			ereport(LOG,
					(errmsg("emptied unlogged table \"%s\": its rows might conflict with DDL from another node",
							RelationGetRelationName(rel))));
		}
		relation_close(rel, NoLock);
	}
	PopActiveSnapshot();
	CommandCounterIncrement();
}

bool
mtm_ddl_adapt(Node *stmt)
{
	ListCell   *lc;

	mtm_make_not_concurrent(stmt);
	switch (nodeTag(stmt))
	{
		case T_CreateStmt:
			((CreateStmt *) stmt)->tablespacename =
				mtm_known_tablespace(((CreateStmt *) stmt)->tablespacename);
			adapt_elements(((CreateStmt *) stmt)->tableElts);
			return true;
		case T_CreateTableAsStmt:
			((CreateTableAsStmt *) stmt)->into->tableSpaceName =
				mtm_known_tablespace(((CreateTableAsStmt *) stmt)->into->tableSpaceName);
			mtm_materialized_adapt(stmt);
			return true;
		case T_RefreshMatViewStmt:
			mtm_materialized_adapt(stmt);
			return true;
		case T_IndexStmt:
		case T_ReindexStmt:
			mtm_adapt_index_statement(stmt);
			return true;
		case T_AlterTableStmt:
			return adapt_alter_table((AlterTableStmt *) stmt);
		case T_AlterDatabaseStmt:
			(void) adapt_database(&((AlterDatabaseStmt *) stmt)->dbname);
			return true;
		case T_AlterDatabaseSetStmt:
			(void) adapt_database(&((AlterDatabaseSetStmt *) stmt)->dbname);
			return true;
		case T_AlterRoleSetStmt:
			(void) adapt_database(&((AlterRoleSetStmt *) stmt)->database);
			return true;
		case T_AlterOwnerStmt:
			adapt_database_object(((AlterOwnerStmt *) stmt)->objectType,
								  ((AlterOwnerStmt *) stmt)->object);
			return true;
		case T_CommentStmt:
			adapt_database_object(((CommentStmt *) stmt)->objtype, ((CommentStmt *) stmt)->object);
			return true;
		case T_SecLabelStmt:
			adapt_database_object(((SecLabelStmt *) stmt)->objtype, ((SecLabelStmt *) stmt)->object);
			return true;
		case T_GrantStmt:
			foreach(lc, ((GrantStmt *) stmt)->objects)
				adapt_database_object(((GrantStmt *) stmt)->objtype, lfirst(lc));
			return true;
		case T_CreateSchemaStmt:
			foreach(lc, ((CreateSchemaStmt *) stmt)->schemaElts)
				(void) mtm_ddl_adapt(lfirst(lc));
			return true;
		default:
			return true;
	}
}
