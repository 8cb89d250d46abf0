/*-------------------------------------------------------------------------
 *
 * own_tables.c
 *		Refuses clients' changes to the tables of the extension.
 *
 * All tables that belong to the extension are protected, except for the uses listed here.  This
 * guards against accidents, such as a tool that empties every table.  It is not a privilege
 * check: a superuser can override it with allow_system_table_mods.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "catalog/dependency.h"
#include "catalog/index.h"
#include "catalog/namespace.h"
#include "catalog/pg_authid.h"
#include "commands/extension.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "parser/parsetree.h"
#include "postmaster/bgworker.h"
#include "utils/acl.h"
#include "utils/lsyscache.h"

#include "capture/writeset/capture.h"
#include "base/peer/peer.h"
#include "guard.h"

/* A change for which there is no exception */
#define ANY_CHANGE	(~(AclMode) 0)

static const struct
{
	const char *table;
	AclMode		allowed;
}			client_uses[] = {
	{"conflict_history", ACL_INSERT | ACL_UPDATE | ACL_DELETE | ACL_TRUNCATE},
	{"discarded_rows", ACL_DELETE | ACL_TRUNCATE},
	{"differences", ACL_UPDATE | ACL_DELETE | ACL_TRUNCATE},
	/* a trigger handles rows that are restored from a dump; the capture refuses all others */
	{"local_tables", ACL_INSERT | ACL_UPDATE | ACL_DELETE},
};

static bool committing = false;

/* The innermost utility statement is an ALTER TABLE that check_alter_table() allows on any table */
static bool alters_harmlessly = false;

void
mtm_own_tables_transaction(XactEvent event)
{
	committing = event == XACT_EVENT_PRE_COMMIT || event == XACT_EVENT_PRE_PREPARE;
}

static bool
is_own_code(void)
{
	/* see mtm_own_rights_begin() */
	if (GetUserId() == BOOTSTRAP_SUPERUSERID && InNoForceRLSOperation())
		return true;
	if (creating_extension && CurrentExtensionObject == get_extension_oid("multimaster", true))
		return true;
	if (MyBgworkerEntry != NULL && strcmp(MyBgworkerEntry->bgw_library_name, "multimaster") == 0)
		return true;
	return committing || mtm_calls_in_own_function() || mtm_is_member_login(MyProcPort);
}

static bool
is_in_own_schema(Oid relid)
{
	return relid >= FirstNormalObjectId && get_rel_namespace(relid) == get_namespace_oid(MTM_EXTENSION_SCHEMA, true);
}

static void
check_table(Oid relid, AclMode change)
{
	const char *name;

	if (!is_in_own_schema(relid) || allowSystemTableMods || is_own_code())
		return;
	/* an invalid index was left by REINDEX CONCURRENTLY, and may be dropped */
	if (get_rel_relkind(relid) == RELKIND_INDEX && get_index_isvalid(relid))
		relid = IndexGetRelation(relid, false);
	if (get_rel_relkind(relid) != RELKIND_RELATION || !OidIsValid(getExtensionOfObject(RelationRelationId, relid)))
		return;
	name = get_rel_name(relid);
	for (size_t i = 0; i < lengthof(client_uses); i++)
	{
		if (strcmp(client_uses[i].table, name) == 0 && (change & ~client_uses[i].allowed) == 0)
			return;
	}
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("cannot change table %s.%s: the nodes of the cluster need it", MTM_EXTENSION_SCHEMA, name),
			 errhint("Use the functions of multimaster, and exclude schema \"%s\" from tools that process all tables.",
					 MTM_EXTENSION_SCHEMA)));
}

/* ---- DML ---- */

static void
check_plan(const Plan *plan, const List *rtable)
{
	const ModifyTable *modify = (const ModifyTable *) plan;
	AclMode		change;
	ListCell   *lc;

	if (plan == NULL || !IsA(plan, ModifyTable))
		return;
	change = modify->operation == CMD_INSERT ? ACL_INSERT :
		modify->operation == CMD_UPDATE ? ACL_UPDATE :
		modify->operation == CMD_DELETE ? ACL_DELETE : ANY_CHANGE;
	foreach(lc, modify->resultRelations)
		check_table(rt_fetch(lfirst_int(lc), rtable)->relid, change);
}

void
mtm_own_tables_query(const QueryDesc *query, int eflags)
{
	const PlannedStmt *stmt = query->plannedstmt;
	ListCell   *lc;

	if (stmt->resultRelations == NIL || (eflags & EXEC_FLAG_EXPLAIN_ONLY) != 0 || !mtm_capture_active())
		return;
	check_plan(stmt->planTree, stmt->rtable);
	foreach(lc, stmt->subplans)
		check_plan(lfirst(lc), stmt->rtable);
}

/* ---- utility statements ---- */

static void
check_name(const RangeVar *name, AclMode change)
{
	/* the statement itself reports names in other schemas that cannot be looked up */
	if (name != NULL && (name->schemaname == NULL || strcmp(name->schemaname, MTM_EXTENSION_SCHEMA) == 0))
		check_table(RangeVarGetRelid(name, NoLock, true), change);
}

/* Clauses that make a table a parent, a partition or the target of a foreign key */
static void
check_clause(Node *clause)
{
	ListCell   *lc;

	if (clause == NULL)
		return;
	if (IsA(clause, List))
	{
		foreach(lc, (List *) clause)
			check_clause(lfirst(lc));
	}
	else if (IsA(clause, RangeVar))
		check_name((RangeVar *) clause, ANY_CHANGE);
	else if (IsA(clause, ColumnDef))
		check_clause((Node *) ((ColumnDef *) clause)->constraints);
	else if (IsA(clause, Constraint))
		check_name(((Constraint *) clause)->pktable, ANY_CHANGE);
	else if (IsA(clause, PartitionCmd))
		check_name(((PartitionCmd *) clause)->name, ANY_CHANGE);
}

/* pg_dump writes these, and they do not affect our own access */
static bool
is_harmless(const AlterTableStmt *stmt)
{
	ListCell   *lc;

	foreach(lc, stmt->cmds)
	{
		AlterTableType type = lfirst_node(AlterTableCmd, lc)->subtype;

		if (type != AT_DisableTrigAll && type != AT_EnableTrigAll && type != AT_EnableRowSecurity)
			return false;
	}
	return true;
}

bool
mtm_own_tables_allow_statement(void)
{
	return alters_harmlessly;
}

static void
check_alter_table(const AlterTableStmt *stmt)
{
	ListCell   *lc;

	if (!is_harmless(stmt))
		check_name(stmt->relation, ANY_CHANGE);
	foreach(lc, stmt->cmds)
		check_clause(lfirst_node(AlterTableCmd, lc)->def);
}

/* PostgreSQL refuses to drop the tables themselves */
static void
check_drop(const DropStmt *stmt)
{
	ListCell   *lc;

	if (stmt->removeType != OBJECT_INDEX && stmt->removeType != OBJECT_TRIGGER &&
		stmt->removeType != OBJECT_RULE && stmt->removeType != OBJECT_POLICY)
		return;
	foreach(lc, stmt->objects)
	{
		List	   *name = lfirst_node(List, lc);

		if (stmt->removeType != OBJECT_INDEX)
			name = list_copy_head(name, list_length(name) - 1);
		check_name(makeRangeVarFromNameList(name), ANY_CHANGE);
	}
}

/* A relation that a user creates in our schema exists on one node only */
static void
check_set_schema(const AlterObjectSchemaStmt *stmt)
{
	Oid			relid = stmt->relation != NULL ? RangeVarGetRelid(stmt->relation, NoLock, true) : InvalidOid;

	check_table(relid, ANY_CHANGE);
	if (OidIsValid(relid) && !allowSystemTableMods && !creating_extension &&
		is_in_own_schema(relid) != (strcmp(stmt->newschema, MTM_EXTENSION_SCHEMA) == 0))
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot move relation \"%s\" into or out of schema \"%s\"", stmt->relation->relname, MTM_EXTENSION_SCHEMA),
				 errdetail("Relations in that schema are not replicated."),
				 errhint("Create a new relation and copy the rows.")));
}

static void
check_statement(Node *stmt)
{
	ListCell   *lc;

	switch (nodeTag(stmt))
	{
		case T_CopyStmt:
			if (((CopyStmt *) stmt)->is_from)
				check_name(((CopyStmt *) stmt)->relation, ACL_INSERT);
			break;
		case T_TruncateStmt:
			foreach(lc, ((TruncateStmt *) stmt)->relations)
				check_name(lfirst(lc), ACL_TRUNCATE);
			break;
		case T_CreateStmt:
		case T_CreateForeignTableStmt:
			check_clause((Node *) ((CreateStmt *) stmt)->inhRelations);
			check_clause((Node *) ((CreateStmt *) stmt)->tableElts);
			break;
		case T_AlterTableStmt:
			check_alter_table((AlterTableStmt *) stmt);
			break;
		case T_AlterObjectSchemaStmt:
			check_set_schema((AlterObjectSchemaStmt *) stmt);
			break;
		case T_AlterObjectDependsStmt:
			check_name(((AlterObjectDependsStmt *) stmt)->relation, ANY_CHANGE);
			break;
		case T_RenameStmt:
			check_name(((RenameStmt *) stmt)->relation, ANY_CHANGE);
			break;
		case T_IndexStmt:
			check_name(((IndexStmt *) stmt)->relation, ANY_CHANGE);
			break;
		case T_CreateTrigStmt:
			check_name(((CreateTrigStmt *) stmt)->relation, ANY_CHANGE);
			break;
		case T_RuleStmt:
			check_name(((RuleStmt *) stmt)->relation, ANY_CHANGE);
			break;
		case T_CreatePolicyStmt:
			check_name(((CreatePolicyStmt *) stmt)->table, ANY_CHANGE);
			break;
		case T_DropStmt:
			check_drop((DropStmt *) stmt);
			break;
		default:
			break;
	}
}

void
mtm_own_tables_utility(MtmUtility *call)
{
	Node	   *stmt = call->pstmt->utilityStmt;
	const bool	outer = alters_harmlessly;

	if (mtm_capture_active())
		check_statement(stmt);
	alters_harmlessly = IsA(stmt, AlterTableStmt) && is_harmless((AlterTableStmt *) stmt);
	PG_TRY();
	{
		mtm_utility_next(call);
	}
	PG_FINALLY();
	{
		alters_harmlessly = outer;
	}
	PG_END_TRY();
}
