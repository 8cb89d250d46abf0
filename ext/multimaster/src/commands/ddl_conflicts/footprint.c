/*-------------------------------------------------------------------------
 *
 * footprint.c
 *		Tells from a statement's parse tree whether it may overlap with other DDL, and which objects it is about.
 *
 * Whatever is not listed here is exclusive.  A statement must not be listed if it checks or reinterprets the rows of
 * tables that it finds by searching, as ALTER DOMAIN and the renaming of a schema or an enum label do.  It would
 * miss a table that a concurrent transaction creates.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/namespace.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "utils/lsyscache.h"

#include "base/compat/ownership.h"
#include "overlap_private.h"

/* A schema, a role or an extension */
static void
add_global(MtmFootprint *footprint, char *name)
{
	footprint->targets = lappend(footprint->targets, makeRangeVar(NULL, name, -1));
}

/* Where an object with an unqualified name is created */
static char *
current_schema_name(void)
{
	Oid			path[2];
	int			n = fetch_search_path_array(path, lengthof(path));

	/* pg_catalog is implicitly first */
	return get_namespace_name(n > 1 && path[0] == PG_CATALOG_NAMESPACE ? path[1] : n > 0 ? path[0] : InvalidOid);
}

static void
add_name(MtmFootprint *footprint, const RangeVar *name, Oid found_in)
{
	char	   *schema = name->schemaname ? name->schemaname : OidIsValid(found_in) ? get_namespace_name(found_in) : current_schema_name();

	footprint->targets = lappend(footprint->targets, makeRangeVar(schema, name->relname, -1));
}

static void
add_new(MtmFootprint *footprint, const RangeVar *name)
{
	add_name(footprint, name, InvalidOid);
}

static void
add_relation(MtmFootprint *footprint, const RangeVar *name)
{
	add_name(footprint, name, get_rel_namespace(RelnameGetRelid(name->relname)));
}

/* Ignores the last names.  If the list is malformed, the error is left to the statement. */
static RangeVar *
from_list(const List *names, int ignored)
{
	int			n = Max(list_length(names) - ignored, 1);

	return makeRangeVar(n > 1 ? strVal(list_nth(names, n - 2)) : NULL, strVal(list_nth(names, n - 1)), -1);
}

static void
add_function(MtmFootprint *footprint, const RangeVar *name)
{
	FuncCandidateList found = FuncnameGetCandidates(list_make1(makeString(name->relname)), -1, NIL, false, false, false, true);

	if (found == NULL || name->schemaname != NULL)
		add_new(footprint, name);
	for (; found != NULL && name->schemaname == NULL; found = found->next)
		add_name(footprint, name, get_func_namespace(found->oid));
}

/* An existing object, in any of the forms that the grammar has for it.  A part of a table stands for the table. */
static void
add_object(MtmFootprint *footprint, ObjectType type, const Node *name)
{
	switch (type)
	{
		case OBJECT_FOREIGN_TABLE:
		case OBJECT_INDEX:
		case OBJECT_MATVIEW:
		case OBJECT_SEQUENCE:
		case OBJECT_TABLE:
		case OBJECT_VIEW:
			add_relation(footprint, IsA(name, RangeVar) ? (const RangeVar *) name : from_list((const List *) name, 0));
			break;
		case OBJECT_COLUMN:
		case OBJECT_POLICY:
		case OBJECT_RULE:
		case OBJECT_TABCONSTRAINT:
		case OBJECT_TRIGGER:
			add_relation(footprint, IsA(name, RangeVar) ? (const RangeVar *) name : from_list((const List *) name, 1));
			break;
		case OBJECT_AGGREGATE:
		case OBJECT_FUNCTION:
		case OBJECT_PROCEDURE:
		case OBJECT_ROUTINE:
			add_function(footprint, from_list(((const ObjectWithArgs *) name)->objname, 0));
			break;
		case OBJECT_DOMAIN:
		case OBJECT_STATISTIC_EXT:
		case OBJECT_TYPE:
			add_new(footprint, from_list(IsA(name, TypeName) ? ((const TypeName *) name)->names : (const List *) name, 0));
			break;
		case OBJECT_SCHEMA:
			add_global(footprint, ((const String *) name)->sval);
			break;
		default:
			footprint->exclusive = true;
			break;
	}
}

static void
add_objects(MtmFootprint *footprint, ObjectType type, const List *names)
{
	ListCell   *lc;

	foreach(lc, names)
		add_object(footprint, type, lfirst(lc));
}

/* The last target under another schema or name */
static void
add_variant(MtmFootprint *footprint, char *schema, char *name)
{
	const RangeVar *last = footprint->exclusive ? NULL : llast(footprint->targets);

	if (last != NULL)
		add_new(footprint, makeRangeVar(schema ? schema : last->schemaname, name ? name : last->relname, -1));
}

static void
add_create_table(MtmFootprint *footprint, const CreateStmt *stmt)
{
	ListCell   *lc;

	add_new(footprint, stmt->relation);
	add_objects(footprint, OBJECT_TABLE, stmt->inhRelations);
	/* the digest shows whether another node has copied the same */
	foreach(lc, stmt->tableElts)
		footprint->reads_all |= IsA(lfirst(lc), TableLikeClause);
}

static void
add_alter_table(MtmFootprint *footprint, const AlterTableStmt *stmt)
{
	ListCell   *lc;

	footprint->exclusive = stmt->objtype == OBJECT_TYPE;
	add_relation(footprint, stmt->relation);
	foreach(lc, stmt->cmds)
	{
		AlterTableType type = lfirst_node(AlterTableCmd, lc)->subtype;

		/* the users of its row type hold no lock */
		footprint->redefines |= type == AT_DropColumn || type == AT_AlterColumnType;
	}
}

static void
add_rename(MtmFootprint *footprint, const RenameStmt *stmt)
{
	footprint->redefines = true;
	if (stmt->relation == NULL && stmt->object == NULL)
		footprint->exclusive = true;
	else
		add_object(footprint, stmt->renameType, stmt->relation ? (Node *) stmt->relation : stmt->object);
	if (stmt->subname == NULL)
		add_variant(footprint, NULL, stmt->newname);
}

static void
add_drop(MtmFootprint *footprint, ObjectType type, const List *names)
{
	/* whoever comes to depend on one of these has its lock, or that of its table */
	footprint->reads_all = type != OBJECT_TABLE && type != OBJECT_FOREIGN_TABLE && type != OBJECT_VIEW && type != OBJECT_MATVIEW &&
		type != OBJECT_INDEX && type != OBJECT_TRIGGER && type != OBJECT_RULE && type != OBJECT_POLICY;
	add_objects(footprint, type, names);
}

static void
add_move(MtmFootprint *footprint, const AlterObjectSchemaStmt *stmt)
{
	add_object(footprint, stmt->objectType, stmt->relation ? (Node *) stmt->relation : stmt->object);
	add_variant(footprint, stmt->newschema, NULL);
}

/* For GRANT and COMMENT.  ../database/keys.c orders those on a database or role with the DDL of all databases. */
static void
add_annotated(MtmFootprint *footprint, ObjectType type, const Node *name)
{
	add_object(footprint, type == OBJECT_DATABASE || type == OBJECT_ROLE ? OBJECT_SCHEMA : type, name);
}

static void
add_grant(MtmFootprint *footprint, const GrantStmt *stmt)
{
	ListCell   *lc;

	footprint->whole_schemas = stmt->targtype == ACL_TARGET_ALL_IN_SCHEMA;
	/* REVOKE on a table includes its columns */
	footprint->inspects = !stmt->is_grant;
	/* a schema is searched only by those who may use it */
	footprint->changes_all = !stmt->is_grant || stmt->objtype == OBJECT_SCHEMA;
	foreach(lc, stmt->objects)
		add_annotated(footprint, footprint->whole_schemas ? OBJECT_SCHEMA : stmt->objtype, lfirst(lc));
}

/* Privileges can decide what any name means, so another node has to show that overlapping DDL is not affected */
static void
add_roles(MtmFootprint *footprint, const List *roles)
{
	ListCell   *lc;

	footprint->any_code = footprint->changes_all = true;
	foreach(lc, roles)
	{
		const RoleSpec *role = lfirst_node(RoleSpec, lc);

		add_global(footprint, role->rolename != NULL ? role->rolename :
				   GetUserNameFromId(role->roletype == ROLESPEC_SESSION_USER ? GetSessionUserId() : GetUserId(), false));
	}
}

/* IN SCHEMA needs no privilege on the schema, so only its owner may have it locked */
static void
add_default_privileges(MtmFootprint *footprint, const AlterDefaultPrivilegesStmt *stmt)
{
	List	   *roles = list_make1(makeNode(RoleSpec));	/* the current user */
	List	   *schemas = NIL;
	ListCell   *lc;

	foreach(lc, stmt->options)
		*(strcmp(lfirst_node(DefElem, lc)->defname, "schemas") == 0 ? &schemas : &roles) = (List *) lfirst_node(DefElem, lc)->arg;
	/* it redefines no name: the digest shows whether overlapping DDL would get other privileges */
	footprint->changes_all = true;
	footprint->role_defaults = schemas == NIL;
	foreach(lc, schemas)
	{
		const Oid	schema = get_namespace_oid(strVal(lfirst(lc)), true);

		footprint->role_defaults |= OidIsValid(schema) && !mtm_owns_schema(schema, GetUserId());
	}
	if (footprint->role_defaults)
		add_roles(footprint, roles);
	else
		add_objects(footprint, OBJECT_SCHEMA, schemas);
}

static void
add_role_change(MtmFootprint *footprint, const AlterRoleStmt *stmt)
{
	const char *option = list_length(stmt->options) == 1 ? linitial_node(DefElem, stmt->options)->defname : "";

	add_roles(footprint, list_make1(stmt->role));
	footprint->any_code = strcmp(option, "password") != 0;
}

/* Returns false if it is another kind of statement */
static bool
add_creation(MtmFootprint *footprint, const Node *stmt)
{
	switch (nodeTag(stmt))
	{
		case T_CompositeTypeStmt:
			add_new(footprint, ((const CompositeTypeStmt *) stmt)->typevar);
			break;
		case T_CreateDomainStmt:
			add_new(footprint, from_list(((const CreateDomainStmt *) stmt)->domainname, 0));
			break;
		case T_CreateEnumStmt:
			add_new(footprint, from_list(((const CreateEnumStmt *) stmt)->typeName, 0));
			break;
		case T_CreateExtensionStmt:
			footprint->any_code = footprint->changes_all = true;
			add_global(footprint, ((const CreateExtensionStmt *) stmt)->extname);
			break;
		case T_CreateForeignTableStmt:
		case T_CreateStmt:
			add_create_table(footprint, (const CreateStmt *) stmt);
			break;
		case T_CreateFunctionStmt:
			add_new(footprint, from_list(((const CreateFunctionStmt *) stmt)->funcname, 0));
			break;
		case T_CreatePolicyStmt:
			add_relation(footprint, ((const CreatePolicyStmt *) stmt)->table);
			break;
		case T_CreateRoleStmt:
			add_global(footprint, ((const CreateRoleStmt *) stmt)->role);
			break;
		case T_CreateSchemaStmt:
			if (((const CreateSchemaStmt *) stmt)->schemaname != NULL)
				add_global(footprint, ((const CreateSchemaStmt *) stmt)->schemaname);
			/* its elements can be grants on any object */
			footprint->exclusive = ((const CreateSchemaStmt *) stmt)->schemaElts != NIL;
			break;
		case T_CreateSeqStmt:
			add_new(footprint, ((const CreateSeqStmt *) stmt)->sequence);
			break;
		case T_CreateStatsStmt:
			if (IsA(linitial(((const CreateStatsStmt *) stmt)->relations), RangeVar))
				add_relation(footprint, linitial(((const CreateStatsStmt *) stmt)->relations));
			break;
		case T_CreateTableAsStmt:
			add_new(footprint, ((const CreateTableAsStmt *) stmt)->into->rel);
			break;
		case T_CreateTrigStmt:
			add_relation(footprint, ((const CreateTrigStmt *) stmt)->relation);
			break;
		case T_IndexStmt:
			add_relation(footprint, ((const IndexStmt *) stmt)->relation);
			add_variant(footprint, NULL, ((const IndexStmt *) stmt)->idxname);
			break;
		case T_RuleStmt:
			add_relation(footprint, ((const RuleStmt *) stmt)->relation);
			break;
		case T_ViewStmt:
			add_new(footprint, ((const ViewStmt *) stmt)->view);
			break;
		default:
			return false;
	}
	return true;
}

MtmFootprint *
mtm_footprint_of(const Node *stmt)
{
	MtmFootprint *footprint = palloc0(sizeof(*footprint));

	switch (nodeTag(stmt))
	{
		case T_AlterDefaultPrivilegesStmt:
			add_default_privileges(footprint, (const AlterDefaultPrivilegesStmt *) stmt);
			break;
		case T_AlterEnumStmt:
			footprint->changes_all = true;
			footprint->exclusive = ((const AlterEnumStmt *) stmt)->oldVal != NULL;
			add_object(footprint, OBJECT_TYPE, (Node *) ((const AlterEnumStmt *) stmt)->typeName);
			break;
		case T_AlterFunctionStmt:
			footprint->redefines = footprint->changes_all = true;
			add_object(footprint, OBJECT_FUNCTION, (Node *) ((const AlterFunctionStmt *) stmt)->func);
			break;
		case T_AlterObjectSchemaStmt:
			add_move(footprint, (const AlterObjectSchemaStmt *) stmt);
			break;
		case T_AlterOwnerStmt:
			footprint->changes_all = true;
			add_object(footprint, ((const AlterOwnerStmt *) stmt)->objectType, ((const AlterOwnerStmt *) stmt)->object);
			break;
		case T_AlterPolicyStmt:
			add_relation(footprint, ((const AlterPolicyStmt *) stmt)->table);
			break;
		case T_AlterRoleStmt:
			add_role_change(footprint, (const AlterRoleStmt *) stmt);
			break;
		case T_AlterSeqStmt:
			add_relation(footprint, ((const AlterSeqStmt *) stmt)->sequence);
			break;
		case T_AlterTableStmt:
			add_alter_table(footprint, (const AlterTableStmt *) stmt);
			break;
		case T_CommentStmt:
			add_annotated(footprint, ((const CommentStmt *) stmt)->objtype, ((const CommentStmt *) stmt)->object);
			break;
		case T_DropStmt:
			add_drop(footprint, ((const DropStmt *) stmt)->removeType, ((const DropStmt *) stmt)->objects);
			break;
		case T_DropRoleStmt:
			add_roles(footprint, ((const DropRoleStmt *) stmt)->roles);
			footprint->redefines = true;
			break;
		case T_GrantRoleStmt:
			add_roles(footprint, ((const GrantRoleStmt *) stmt)->grantee_roles);
			break;
		case T_GrantStmt:
			add_grant(footprint, (const GrantStmt *) stmt);
			break;
		case T_RefreshMatViewStmt:
			add_relation(footprint, ((const RefreshMatViewStmt *) stmt)->relation);
			break;
		case T_RenameStmt:
			add_rename(footprint, (const RenameStmt *) stmt);
			break;
		case T_AlterDatabaseSetStmt:
		case T_AlterRoleSetStmt:
			footprint->changes_all = true;
			/* a statement is replicated with its settings, but these two could update the same catalog row */
			add_global(footprint, "pg_db_role_setting");
			break;
		case T_ClusterStmt:
			break;
		default:
			footprint->creates = add_creation(footprint, stmt);
			footprint->exclusive |= !footprint->creates;
			break;
	}
	footprint->reads_all |= footprint->changes_all || footprint->inspects || footprint->whole_schemas;
	return footprint;
}
