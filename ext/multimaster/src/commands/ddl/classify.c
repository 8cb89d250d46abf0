/*-------------------------------------------------------------------------
 *
 * classify.c
 *		What is to be done with a utility statement.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "commands/dbcommands.h"
#include "commands/defrem.h"
#include "commands/tablespace.h"
#include "miscadmin.h"
#include "tcop/utility.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"

#include "base/compat/ownership.h"
#include "commands/database/database.h"
#include "commands/maintenance/concurrent.h"
#include "commands/subscription/subscription.h"
#include "base/node/node.h"
#include "ddl_private.h"

static void
refuse(const char *what, const char *hint)
{
	ereport(ERROR,
			(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
			 errmsg("%s is not supported on a node of a multimaster cluster", what),
			 errhint("%s", hint)));
}

/* Objects of the server, not of the database */
static bool
is_server_object(ObjectType type)
{
	return type == OBJECT_DATABASE || type == OBJECT_TABLESPACE ||
		(type == OBJECT_SUBSCRIPTION && !mtm_subscriptions_are_replicated());
}

/* The settings, privileges and comment of a replicated database are shared */
static MtmDdlClass
classify_server_object(ObjectType type, Node *object)
{
	if (!is_server_object(type))
		return MTM_DDL_PASS;
	if (type == OBJECT_DATABASE && IsA(object, String) && mtm_db_pin(strVal(object)))
		return MTM_DDL_REPLICATE;
	return MTM_DDL_LOCAL_NOTICE;
}

static MtmDdlClass
classify_grant(const GrantStmt *stmt)
{
	MtmDdlClass class = MTM_DDL_PASS;
	bool		names_home = false;
	const char *not_owned = NULL;
	ListCell   *lc;

	if (!is_server_object(stmt->objtype))
		return MTM_DDL_PASS;
	foreach(lc, stmt->objects)
	{
		MtmDdlClass one = classify_server_object(stmt->objtype, lfirst(lc));

		if (class != MTM_DDL_PASS && one != class)
			refuse("GRANT and REVOKE on a replicated database and a local one in one statement",
				   "Use a separate statement for each database.");
		class = one;
		names_home |= one == MTM_DDL_REPLICATE && mtm_db_lookup(strVal(lfirst(lc))) == mtm_shared->database_oid;
		if (one == MTM_DDL_REPLICATE && !mtm_owns_database(mtm_db_lookup(strVal(lfirst(lc))), GetUserId()))
			not_owned = strVal(lfirst(lc));
	}

	/*
	 * The other nodes do it as superuser (adapt.c).  PostgreSQL lets others give
	 * the statement, too, and may do nothing of it.
	 */
	if (names_home && not_owned != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("must be owner of database %s", not_owned),
				 errdetail("On a node of a multimaster cluster only the owner may grant and revoke privileges on the database.")));
	return class;
}

static bool
sets_tablespace(const AlterDatabaseStmt *stmt)
{
	ListCell   *lc;

	foreach(lc, stmt->options)
	{
		if (strcmp(lfirst_node(DefElem, lc)->defname, "tablespace") == 0)
			return true;
	}
	return false;
}

/* Extensions that every node installs for itself */
bool
mtm_ddl_is_our_extension(const char *name)
{
	return strcmp(name, "multimaster") == 0 || strcmp(name, "referee") == 0;
}

static bool
drops_our_extension(const DropStmt *stmt)
{
	ListCell   *lc;

	if (stmt->removeType == OBJECT_EXTENSION)
	{
		foreach(lc, stmt->objects)
		{
			if (mtm_ddl_is_our_extension(strVal(lfirst(lc))))
				return true;
		}
	}
	return false;
}

/* A dump with --clean must be fit to be restored.  Without --if-exists, we recognize it only by the program. */
static bool
is_clean_of_dump(Node *stmt)
{
	DropStmt   *drop = (DropStmt *) stmt;

	return IsA(stmt, DropStmt) && drop->removeType == OBJECT_EXTENSION &&
		(drop->missing_ok || (!mtm_db_is_home() && strcmp(application_name, "pg_restore") == 0)) &&
		list_length(drop->objects) == 1 && strcmp(strVal(linitial(drop->objects)), "multimaster") == 0;
}

/* Statements that have to do with the server or with this node's files */
MtmDdlClass
mtm_ddl_classify_node(Node *stmt)
{
	switch (nodeTag(stmt))
	{
			/* physical: the contents stay the same */
		case T_VacuumStmt:
			return mtm_is_maintenance(stmt) ? MTM_DDL_MAINTENANCE : MTM_DDL_LOCAL;
		case T_ReindexStmt:
			if (mtm_build_makes_valid((ReindexStmt *) stmt))
				return MTM_DDL_REPLICATE;
			return mtm_build_is_index_statement(stmt) ? MTM_DDL_INDEX : MTM_DDL_MAINTENANCE;

		case T_AlterSystemStmt:
		case T_AlterDatabaseRefreshCollStmt:
		case T_CreateTableSpaceStmt:
		case T_AlterTableSpaceOptionsStmt:
		case T_AlterTableMoveAllStmt:
		case T_AlterSubscriptionStmt:
		case T_DropSubscriptionStmt:
			return MTM_DDL_LOCAL_NOTICE;

		case T_CreateSubscriptionStmt:
			mtm_require_supported_objects();
			ereport(ERROR,
					(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
					 errmsg("CREATE SUBSCRIPTION requires a synchronous cluster"),
					 errhint("Subscribe with a server outside the cluster.")));
			break;

			/* with IF EXISTS and nothing there, nothing happens anywhere */
		case T_DropTableSpaceStmt:
			return OidIsValid(get_tablespace_oid(((DropTableSpaceStmt *) stmt)->tablespacename, true)) ?
				MTM_DDL_LOCAL_NOTICE : MTM_DDL_LOCAL;

		case T_AlterDatabaseStmt:
			return mtm_db_pin(((AlterDatabaseStmt *) stmt)->dbname) &&
				!sets_tablespace((AlterDatabaseStmt *) stmt) ?
				MTM_DDL_REPLICATE : MTM_DDL_LOCAL_NOTICE;
		case T_AlterDatabaseSetStmt:
			return mtm_db_pin(((AlterDatabaseSetStmt *) stmt)->dbname) ?
				MTM_DDL_REPLICATE : MTM_DDL_LOCAL_NOTICE;
		case T_AlterRoleSetStmt:
			if (((AlterRoleSetStmt *) stmt)->database == NULL)
				return MTM_DDL_PASS;
			return mtm_db_pin(((AlterRoleSetStmt *) stmt)->database) ?
				MTM_DDL_REPLICATE : MTM_DDL_LOCAL_NOTICE;

		case T_RenameStmt:
			if (is_server_object(((RenameStmt *) stmt)->renameType))
				return MTM_DDL_LOCAL_NOTICE;
			break;
		case T_AlterOwnerStmt:
			return classify_server_object(((AlterOwnerStmt *) stmt)->objectType,
										  ((AlterOwnerStmt *) stmt)->object);
		case T_CommentStmt:
			return classify_server_object(((CommentStmt *) stmt)->objtype,
										  ((CommentStmt *) stmt)->object);
		case T_SecLabelStmt:
			return classify_server_object(((SecLabelStmt *) stmt)->objtype,
										  ((SecLabelStmt *) stmt)->object);
		case T_GrantStmt:
			return classify_grant((GrantStmt *) stmt);

		case T_CreateExtensionStmt:
			if (mtm_ddl_is_our_extension(((CreateExtensionStmt *) stmt)->extname))
				return MTM_DDL_LOCAL;
			break;
		case T_AlterExtensionStmt:
			if (mtm_ddl_is_our_extension(((AlterExtensionStmt *) stmt)->extname))
				return MTM_DDL_LOCAL;
			break;
		case T_AlterExtensionContentsStmt:
			if (mtm_ddl_is_our_extension(((AlterExtensionContentsStmt *) stmt)->extname) && !allowSystemTableMods)
				mtm_own_extension_refuse("the member objects of extension \"multimaster\"");
			break;

		default:
			break;
	}
	return MTM_DDL_PASS;
}

/* EXPLAIN ANALYZE CREATE TABLE AS does create the table */
static MtmDdlClass
classify_explain(const ExplainStmt *stmt)
{
	Query	   *query = castNode(Query, stmt->query);
	ListCell   *lc;
	bool		analyze = false;

	if (query->commandType != CMD_UTILITY || !IsA(query->utilityStmt, CreateTableAsStmt))
		return MTM_DDL_PASS;
	foreach(lc, stmt->options)
	{
		DefElem    *option = lfirst_node(DefElem, lc);

		if (strcmp(option->defname, "analyze") == 0)
			analyze = defGetBoolean(option);
	}
	if (!analyze)
		return MTM_DDL_PASS;
	return ((CreateTableAsStmt *) query->utilityStmt)->objtype == OBJECT_MATVIEW ?
		MTM_DDL_REPLICATE : MTM_DDL_CREATE_AS;
}

/* The order of the rows is each node's own, but the index that CLUSTER will
 * use next time is part of the table's definition */
static MtmDdlClass
classify_cluster(const ClusterStmt *stmt, bool in_block)
{
	Oid			relid;

	/* outside of a block the mark is set before (commands/maintenance/maintenance.c) */
	if (stmt->relation == NULL || stmt->indexname == NULL || !in_block)
		return MTM_DDL_MAINTENANCE;
	relid = RangeVarGetRelid(stmt->relation, NoLock, true);
	if (!OidIsValid(relid) || relid < FirstNormalObjectId ||
		get_rel_relkind(relid) == RELKIND_PARTITIONED_TABLE ||
		get_rel_persistence(relid) == RELPERSISTENCE_TEMP)
		return MTM_DDL_MAINTENANCE;
	return MTM_DDL_CLUSTER;
}

MtmDdlClass
mtm_ddl_classify(Node *stmt, bool top_level)
{
	MtmDdlClass class;
	MtmDdlClass result = MTM_DDL_REPLICATE;

	/* its result is replicated, not its text */
	if (mtm_is_subscription_statement(stmt))
		return MTM_DDL_PASS;
	class = mtm_ddl_classify_node(stmt);
	if (class != MTM_DDL_PASS)
		return class;
	if (is_clean_of_dump(stmt))
		return MTM_DDL_KEEP;
	if (mtm_build_is_index_statement(stmt))
		result = MTM_DDL_INDEX;

	switch (nodeTag(stmt))
	{
		case T_ImportForeignSchemaStmt:
			return MTM_DDL_IMPORT;
		case T_ClusterStmt:
			return classify_cluster((ClusterStmt *) stmt, !top_level || IsInTransactionBlock(true));
		case T_TruncateStmt:
			return MTM_DDL_TRUNCATE;
		case T_LockStmt:
			return MTM_DDL_LOCK;
		case T_ExplainStmt:
			class = classify_explain((ExplainStmt *) stmt);
			if (class == MTM_DDL_PASS)
				return class;
			result = class;
			break;
		case T_CopyStmt:
			if (((CopyStmt *) stmt)->is_from)
				mtm_guard_copy((CopyStmt *) stmt);
			return MTM_DDL_PASS;
		case T_CreateTableAsStmt:
			if (((CreateTableAsStmt *) stmt)->objtype != OBJECT_MATVIEW)
				result = MTM_DDL_CREATE_AS;
			break;
		case T_CreateRoleStmt:
		case T_AlterRoleStmt:
			if (mtm_role_has_password(stmt))
				return MTM_DDL_ROLE;
			break;
		case T_CreateStmt:
			if (mtm_ddl_is_like_temporary((CreateStmt *) stmt))
				result = MTM_DDL_CREATE_LIKE;
			break;
		case T_DropStmt:
			if (drops_our_extension((DropStmt *) stmt))
				return MTM_DDL_LOCAL;
			if (mtm_ddl_drops_mixed((DropStmt *) stmt))
				return MTM_DDL_DROP_MIXED;
			break;
		case T_RefreshMatViewStmt:
			break;
		default:
			if (GetCommandLogLevel(stmt) != LOGSTMT_DDL)
				return MTM_DDL_PASS;
			break;
	}

	switch (mtm_ddl_target(stmt))
	{
		case MTM_TARGET_SHARED:
			break;
		case MTM_TARGET_TEMPORARY:
			return MTM_DDL_PASS;
		case MTM_TARGET_OURS:
			return MTM_DDL_LOCAL;
	}
	return result;
}
