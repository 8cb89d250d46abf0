/*-------------------------------------------------------------------------
 *
 * names.c
 *		Does a statement name temporary objects, or the extension's own?
 *
 * Neither is replicated, but for privileges on what the extension has made.  TOAST tables count as our own: their names hold OIDs,
 * which differ by node.  Names are resolved as the statement itself will
 * resolve them, without locks: another session cannot change what is in our
 * temporary schema.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/catalog.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_proc.h"
#include "nodes/value.h"
#include "parser/parse_func.h"
#include "utils/lsyscache.h"

#include "capture/writeset/capture.h"
#include "commands/maintenance/concurrent.h"
#include "ddl_private.h"

typedef struct Targets
{
	int			shared;
	int			temporary;
	int			ours;
	int			made;			/* by the extension's scripts, on every node */
} Targets;

static void
count_namespace(Targets *targets, Oid nsp)
{
	char	   *name = get_namespace_name(nsp);

	if (isTempNamespace(nsp))
		targets->temporary++;
	else if (IsToastNamespace(nsp) || (name != NULL && strcmp(name, MTM_EXTENSION_SCHEMA) == 0))
		targets->ours++;
	else
		targets->shared++;
}

/* One that does not exist (IF EXISTS) does not count */
static void
count_relation(Targets *targets, RangeVar *rv)
{
	Oid			relid;

	if (rv == NULL)
		return;
	relid = RangeVarGetRelid(rv, NoLock, true);
	if (!OidIsValid(relid))
		return;
	if (mtm_build_is_leftover(relid))
		targets->ours++;
	else if (mtm_own_extension_has(RelationRelationId, relid))
		targets->made++;
	else
		count_namespace(targets, get_rel_namespace(relid));
}

static void
count_relation_name(Targets *targets, List *name)
{
	if (name != NIL && list_length(name) <= 3)
		count_relation(targets, makeRangeVarFromNameList(name));
}

/* A qualified name of something that is not a relation */
static void
count_qualified(Targets *targets, List *name)
{
	if (list_length(name) >= 2)
	{
		const char *schema = strVal(list_nth(name, list_length(name) - 2));

		if (strncmp(schema, "pg_temp", 7) == 0)
			targets->temporary++;
		else if (strcmp(schema, MTM_EXTENSION_SCHEMA) == 0)
			targets->ours++;
		else
			targets->shared++;
	}
	else
		targets->shared++;
}

/* Like relations, types are found in the temporary schema without qualification */
static void
count_type(Targets *targets, List *name)
{
	if (list_length(name) == 1 &&
		TypenameGetTypid(strVal(linitial(name))) != TypenameGetTypidExtended(strVal(linitial(name)), false))
		targets->temporary++;
	else
		count_qualified(targets, name);
}

/* Functions that use something temporary are temporary themselves */
static void
count_function(Targets *targets, ObjectType type, ObjectWithArgs *function)
{
	Oid			temp_nsp;
	Oid			toast_nsp;
	Oid			oid = LookupFuncWithArgs(type, function, true);

	GetTempNamespaceState(&temp_nsp, &toast_nsp);
	if (OidIsValid(temp_nsp) && mtm_temporary_is_function(oid))
		targets->temporary++;
	else if (OidIsValid(oid) && mtm_own_extension_has(ProcedureRelationId, oid))
		targets->made++;
	else
		count_qualified(targets, function->objname);
}

static void
count_schema(Targets *targets, const char *name)
{
	if (name != NULL && strcmp(name, MTM_EXTENSION_SCHEMA) == 0)
		targets->made++;
	else
		targets->shared++;
}

/* What a generic statement (DROP, COMMENT, ALTER ... OWNER) names */
static void
count_object(Targets *targets, ObjectType type, Node *object)
{
	List	   *name = NIL;

	if (object == NULL)
		return;
	if (IsA(object, List))
		name = (List *) object;

	switch (type)
	{
		case OBJECT_TABLE:
		case OBJECT_INDEX:
		case OBJECT_SEQUENCE:
		case OBJECT_VIEW:
		case OBJECT_MATVIEW:
		case OBJECT_FOREIGN_TABLE:
			count_relation_name(targets, name);
			break;
		case OBJECT_COLUMN:
		case OBJECT_TRIGGER:
		case OBJECT_RULE:
		case OBJECT_POLICY:
		case OBJECT_TABCONSTRAINT:
			/* relation, then the part */
			if (list_length(name) >= 2)
				count_relation_name(targets, list_copy_head(name, list_length(name) - 1));
			break;
		case OBJECT_SCHEMA:
			count_schema(targets, strVal(object));
			break;
		case OBJECT_TYPE:
		case OBJECT_DOMAIN:
			count_type(targets, IsA(object, TypeName) ? ((TypeName *) object)->names : name);
			break;
		case OBJECT_COLLATION:
		case OBJECT_CONVERSION:
		case OBJECT_STATISTIC_EXT:
		case OBJECT_TSCONFIGURATION:
		case OBJECT_TSDICTIONARY:
			count_qualified(targets, name);
			break;
		case OBJECT_FUNCTION:
		case OBJECT_PROCEDURE:
		case OBJECT_ROUTINE:
		case OBJECT_AGGREGATE:
			if (IsA(object, ObjectWithArgs))
				count_function(targets, type, (ObjectWithArgs *) object);
			break;
		default:
			targets->shared++;
	}
}

/* Where a new relation goes */
static void
count_new_relation(Targets *targets, RangeVar *rv)
{
	if (rv->relpersistence == RELPERSISTENCE_TEMP)
		targets->temporary++;
	else
		count_namespace(targets, RangeVarGetCreationNamespace(rv));
}

static void
count_list(Targets *targets, List *relations)
{
	ListCell   *lc;

	foreach(lc, relations)
	{
		if (IsA(lfirst(lc), RangeVar))
			count_relation(targets, lfirst(lc));
	}
}

static void
count_targets(Targets *targets, Node *stmt)
{
	ListCell   *lc;

	switch (nodeTag(stmt))
	{
		case T_CreateStmt:
			count_new_relation(targets, ((CreateStmt *) stmt)->relation);
			break;
		case T_CreateForeignTableStmt:
			count_new_relation(targets, ((CreateForeignTableStmt *) stmt)->base.relation);
			break;
		case T_CreateSeqStmt:
			count_new_relation(targets, ((CreateSeqStmt *) stmt)->sequence);
			break;
		case T_ViewStmt:
			count_new_relation(targets, ((ViewStmt *) stmt)->view);
			break;
		case T_CreateTableAsStmt:
			count_new_relation(targets, ((CreateTableAsStmt *) stmt)->into->rel);
			break;
		case T_ExplainStmt:
			count_targets(targets, ((Query *) ((ExplainStmt *) stmt)->query)->utilityStmt);
			break;
		case T_CompositeTypeStmt:
			count_new_relation(targets, ((CompositeTypeStmt *) stmt)->typevar);
			break;
		case T_AlterTableStmt:
			count_relation(targets, ((AlterTableStmt *) stmt)->relation);
			break;
		case T_IndexStmt:
			count_relation(targets, ((IndexStmt *) stmt)->relation);
			break;
		case T_AlterSeqStmt:
			count_relation(targets, ((AlterSeqStmt *) stmt)->sequence);
			break;
		case T_RefreshMatViewStmt:
			count_relation(targets, ((RefreshMatViewStmt *) stmt)->relation);
			break;
		case T_CreateTrigStmt:
			count_relation(targets, ((CreateTrigStmt *) stmt)->relation);
			break;
		case T_RuleStmt:
			count_relation(targets, ((RuleStmt *) stmt)->relation);
			break;
		case T_CreatePolicyStmt:
			count_relation(targets, ((CreatePolicyStmt *) stmt)->table);
			break;
		case T_AlterPolicyStmt:
			count_relation(targets, ((AlterPolicyStmt *) stmt)->table);
			break;
		case T_CreateStatsStmt:
			{
				Targets		own = {0};

				count_qualified(&own, ((CreateStatsStmt *) stmt)->defnames);
				if (own.shared == 0)
					*targets = own;
				else
					count_list(targets, ((CreateStatsStmt *) stmt)->relations);
				break;
			}
		case T_AlterStatsStmt:
			count_qualified(targets, ((AlterStatsStmt *) stmt)->defnames);
			break;
		case T_CreateConversionStmt:
			count_qualified(targets, ((CreateConversionStmt *) stmt)->conversion_name);
			break;
		case T_CreateRangeStmt:
			count_qualified(targets, ((CreateRangeStmt *) stmt)->typeName);
			break;
		case T_AlterDomainStmt:
			count_type(targets, ((AlterDomainStmt *) stmt)->typeName);
			break;
		case T_AlterEnumStmt:
			count_type(targets, ((AlterEnumStmt *) stmt)->typeName);
			break;
		case T_RenameStmt:
			{
				RenameStmt *rename = (RenameStmt *) stmt;

				if (rename->relation != NULL)
					count_relation(targets, rename->relation);
				else if (rename->renameType == OBJECT_SCHEMA)
					count_schema(targets, rename->subname);
				else
					count_object(targets, rename->renameType, rename->object);
				break;
			}
		case T_AlterObjectSchemaStmt:
			{
				AlterObjectSchemaStmt *alter = (AlterObjectSchemaStmt *) stmt;

				if (alter->relation != NULL)
					count_relation(targets, alter->relation);
				else
					count_object(targets, alter->objectType, alter->object);
				break;
			}
		case T_AlterObjectDependsStmt:
			count_relation(targets, ((AlterObjectDependsStmt *) stmt)->relation);
			break;
		case T_AlterOwnerStmt:
			if (((AlterOwnerStmt *) stmt)->relation != NULL)
				count_relation(targets, ((AlterOwnerStmt *) stmt)->relation);
			else
				count_object(targets, ((AlterOwnerStmt *) stmt)->objectType,
							 ((AlterOwnerStmt *) stmt)->object);
			break;
		case T_CommentStmt:
			count_object(targets, ((CommentStmt *) stmt)->objtype, ((CommentStmt *) stmt)->object);
			break;
		case T_SecLabelStmt:
			count_object(targets, ((SecLabelStmt *) stmt)->objtype, ((SecLabelStmt *) stmt)->object);
			break;
		case T_GrantStmt:
			{
				GrantStmt  *grant = (GrantStmt *) stmt;

				if (grant->targtype != ACL_TARGET_OBJECT)
					break;
				foreach(lc, grant->objects)
				{
					if (IsA(lfirst(lc), RangeVar))
						count_relation(targets, lfirst(lc));
					else
						count_object(targets, grant->objtype, lfirst(lc));
				}
				break;
			}
		case T_CreateFunctionStmt:
			count_qualified(targets, ((CreateFunctionStmt *) stmt)->funcname);
			break;
		case T_AlterFunctionStmt:
			count_function(targets, ((AlterFunctionStmt *) stmt)->objtype,
						   ((AlterFunctionStmt *) stmt)->func);
			break;
		case T_DefineStmt:
			count_qualified(targets, ((DefineStmt *) stmt)->defnames);
			break;
		case T_CreateEnumStmt:
			count_qualified(targets, ((CreateEnumStmt *) stmt)->typeName);
			break;
		case T_CreateDomainStmt:
			count_qualified(targets, ((CreateDomainStmt *) stmt)->domainname);
			break;
		case T_DropStmt:
			foreach(lc, ((DropStmt *) stmt)->objects)
				count_object(targets, ((DropStmt *) stmt)->removeType, lfirst(lc));
			break;
		default:
			break;
	}
}

MtmTarget
mtm_ddl_target(Node *stmt)
{
	Targets		targets = {0};

	count_targets(&targets, stmt);
	if (IsA(stmt, GrantStmt))
		targets.shared += targets.made;
	else
		targets.ours += targets.made;
	if (targets.shared == 0 && targets.temporary > 0 && targets.ours == 0)
		return MTM_TARGET_TEMPORARY;
	if (targets.shared == 0 && targets.ours > 0)
		return MTM_TARGET_OURS;
	if (targets.temporary > 0 || targets.ours > 0)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot replicate a statement that refers to both replicated and node-local objects"),
				 errhint("Use a separate statement for temporary objects and for objects in schema \"%s\".",
						 MTM_EXTENSION_SCHEMA)));
	return MTM_TARGET_SHARED;
}

/* CREATE TABLE (LIKE temporary table) means nothing elsewhere */
bool
mtm_ddl_is_like_temporary(const CreateStmt *stmt)
{
	RangeVar   *temporary = NULL;
	bool		simple = stmt->inhRelations == NIL && stmt->partspec == NULL &&
		stmt->partbound == NULL && stmt->ofTypename == NULL && stmt->constraints == NIL;
	ListCell   *lc;

	foreach(lc, stmt->tableElts)
	{
		Node	   *element = lfirst(lc);

		if (IsA(element, TableLikeClause))
		{
			TableLikeClause *like = (TableLikeClause *) element;
			Oid			relid = RangeVarGetRelid(like->relation, NoLock, true);

			if (OidIsValid(relid) && isTempNamespace(get_rel_namespace(relid)))
				temporary = like->relation;
			if (like->options != 0)
				simple = false;
		}
		else if (!IsA(element, ColumnDef) || ((ColumnDef *) element)->constraints != NIL)
			simple = false;
	}
	if (temporary == NULL || stmt->relation->relpersistence == RELPERSISTENCE_TEMP)
		return false;
	if (!simple)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot replicate a table that takes more than columns from the temporary table \"%s\"",
						temporary->relname),
				 errhint("Use LIKE without options, or CREATE TABLE AS ... WITH NO DATA, and add the rest with ALTER TABLE.")));
	return true;
}

/* Its keyword, if a DROP of such relations can be written anew */
static const char *
drop_keyword(const DropStmt *stmt)
{
	switch (stmt->removeType)
	{
		case OBJECT_TABLE:
			return "TABLE";
		case OBJECT_INDEX:
			return "INDEX";
		case OBJECT_SEQUENCE:
			return "SEQUENCE";
		case OBJECT_VIEW:
			return "VIEW";
		default:
			return NULL;
	}
}

static bool
is_temporary_name(List *name)
{
	Oid			relid = RangeVarGetRelid(makeRangeVarFromNameList(name), NoLock, true);

	return OidIsValid(relid) && isTempNamespace(get_rel_namespace(relid));
}

/* One that other nodes may have, or not */
static bool
drops_leftover(const DropStmt *stmt)
{
	ListCell   *lc;

	if (stmt->removeType != OBJECT_INDEX || stmt->concurrent)
		return false;
	foreach(lc, stmt->objects)
	{
		Oid			relid = RangeVarGetRelid(makeRangeVarFromNameList(lfirst_node(List, lc)),
											 NoLock, true);

		if (OidIsValid(relid) && mtm_build_is_leftover(relid))
			return true;
	}
	return false;
}

bool
mtm_ddl_drops_mixed(const DropStmt *stmt)
{
	int			n_temporary = 0;
	ListCell   *lc;

	if (drop_keyword(stmt) == NULL)
		return false;
	foreach(lc, stmt->objects)
	{
		if (list_length(lfirst_node(List, lc)) <= 3 && is_temporary_name(lfirst_node(List, lc)))
			n_temporary++;
	}
	return (n_temporary > 0 && n_temporary < list_length(stmt->objects)) || drops_leftover(stmt);
}

char *
mtm_ddl_drop_shared(const DropStmt *stmt)
{
	StringInfoData text;
	const char *separator = "";
	ListCell   *lc;

	initStringInfo(&text);
	appendStringInfo(&text, "DROP %s %s", drop_keyword(stmt),
					 stmt->missing_ok || drops_leftover(stmt) ? "IF EXISTS " : "");
	foreach(lc, stmt->objects)
	{
		List	   *name = lfirst_node(List, lc);

		if (is_temporary_name(name))
			continue;
		appendStringInfo(&text, "%s%s", separator, NameListToQuotedString(name));
		separator = ", ";
	}
	if (stmt->behavior == DROP_CASCADE)
		appendStringInfoString(&text, " CASCADE");
	return text.data;
}
