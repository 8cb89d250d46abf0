/*-------------------------------------------------------------------------
 *
 * elsewhere.c
 *		Statements given in a local database of a node's server that concern
 *		what the cluster shares: roles, and the replicated databases.
 *
 * Roles belong to the server, and most are made by createuser and the like,
 * which connect to "postgres".  A statement that names one would stop every
 * node that does not have it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/pg_database.h"
#include "miscadmin.h"
#include "tcop/utility.h"

#include "capture/writeset/capture.h"
#include "base/node/node.h"
#include "commands/database/database.h"
#include "consensus/commit_order/turn.h"
#include "ddl_private.h"
#include "waits.h"

static bool
in_other_database(void)
{
	/* an asynchronous cluster's journal is in its database, where this session is not */
	return mtm_shared != NULL && mtm_shared->my_id != 0 && !mtm_shared->eventual && !mtm_am_applier && !mtm_am_builder &&
		OidIsValid(MyDatabaseId) && !mtm_db_is_replicated();
}

bool
mtm_ddl_concerns_cluster(Node *stmt)
{
	if (!in_other_database())
		return false;
	switch (nodeTag(stmt))
	{
		case T_CreateRoleStmt:
		case T_AlterRoleStmt:
		case T_DropRoleStmt:
		case T_GrantRoleStmt:
			return true;
		case T_RenameStmt:
			if (((RenameStmt *) stmt)->renameType == OBJECT_ROLE)
				return true;
			break;
		case T_CommentStmt:
			if (((CommentStmt *) stmt)->objtype == OBJECT_ROLE)
				return true;
			break;
		case T_SecLabelStmt:
			if (((SecLabelStmt *) stmt)->objtype == OBJECT_ROLE)
				return true;
			break;
		case T_AlterRoleSetStmt:
			if (((AlterRoleSetStmt *) stmt)->database == NULL)
				return true;
			break;
		case T_AlterDatabaseStmt:
		case T_AlterDatabaseSetStmt:
		case T_AlterOwnerStmt:
			break;
		case T_GrantStmt:
			if (((GrantStmt *) stmt)->objtype == OBJECT_PARAMETER_ACL)
				return true;
			if (((GrantStmt *) stmt)->objtype != OBJECT_DATABASE)
				return false;
			break;
		default:
			return false;
	}
	return mtm_ddl_classify_node(stmt) == MTM_DDL_REPLICATE;
}

void
mtm_ddl_run_elsewhere(MtmUtility *call)
{
	Node	   *stmt = copyObject(call->pstmt->utilityStmt);
	bool		password = (IsA(stmt, CreateRoleStmt) || IsA(stmt, AlterRoleStmt)) &&
		mtm_role_has_password(stmt);
	MtmOverlap	overlap = {0};
	MtmDdlMark	before;

	mtm_writeset_begin();
	before = mtm_ddl_wait(stmt, call, true);
	mtm_db_keys_statement(stmt);
	mtm_overlap_begin(&overlap, call);
	mtm_utility_next(call);
	if (mtm_ddl_release_if_unchanged(stmt, &before))
		return;
	mtm_keep_nodes_role(stmt);
	mtm_check_peers_have(stmt, mtm_writeset_is_empty());
	mtm_writeset_note_ddl();
	mtm_writeset_note_trial();
	mtm_key_set_add_concurrent_ddl(overlap.seen);
	mtm_overlap_end(&overlap);
	mtm_statement_record_parsed(stmt, password ? mtm_role_statement(stmt) :
								mtm_statement_text(call->pstmt, call->query_string));
	/* whatever else the transaction writes in this database is of this node only */
	mtm_writeset_note_local();
}

static const char *
if_database(ObjectType type, Node *object)
{
	return type == OBJECT_DATABASE ? strVal(object) : NULL;
}

static const char *
altered_database(const Node *stmt)
{
	switch (nodeTag(stmt))
	{
		case T_AlterDatabaseStmt:
			return ((const AlterDatabaseStmt *) stmt)->dbname;
		case T_AlterDatabaseSetStmt:
			return ((const AlterDatabaseSetStmt *) stmt)->dbname;
		case T_AlterRoleSetStmt:
			return ((const AlterRoleSetStmt *) stmt)->database;
		case T_AlterOwnerStmt:
			return if_database(((const AlterOwnerStmt *) stmt)->objectType, ((const AlterOwnerStmt *) stmt)->object);
		case T_CommentStmt:
			return if_database(((const CommentStmt *) stmt)->objtype, ((const CommentStmt *) stmt)->object);
		case T_SecLabelStmt:
			return if_database(((const SecLabelStmt *) stmt)->objtype, ((const SecLabelStmt *) stmt)->object);
		case T_GrantStmt:
			return if_database(((const GrantStmt *) stmt)->objtype, linitial(((const GrantStmt *) stmt)->objects));
		default:
			return NULL;
	}
}

bool
mtm_ddl_notice_local_database(Node *stmt)
{
	const char *name = mtm_my_id() != 0 ? altered_database(stmt) : NULL;

	if (name == NULL || mtm_db_by_oid(mtm_db_lookup(name)).id != MTM_DB_LOCAL)
		return false;
	mtm_db_notice_local(stmt, name);
	return true;
}

/* Each node copies its own template0, so a change there would make the nodes differ in every new database */
void
mtm_ddl_guard_template0(Node *stmt)
{
	if (in_other_database() && !IsA(stmt, TransactionStmt) && !allowSystemTableMods && MyDatabaseId == Template0DbOid &&
		GetCommandLogLevel(stmt) == LOGSTMT_DDL && mtm_ddl_classify_node(stmt) == MTM_DDL_PASS && mtm_db_have_been_enabled())
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot execute %s in database \"template0\"", CreateCommandName(stmt)),
				 errdetail("It is not replicated, but new databases must be the same on all nodes."),
				 errhint("Put the object into template1 or another replicated template.")));
}
