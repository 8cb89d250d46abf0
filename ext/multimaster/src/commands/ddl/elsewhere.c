/*-------------------------------------------------------------------------
 *
 * elsewhere.c
 *		Statements given in another database of a node's server that concern
 *		what the cluster shares: roles, and the cluster's database itself.
 *
 * Roles belong to the server, and most are made by createuser and the like,
 * which connect to "postgres".  A statement that names one would stop every
 * node that does not have it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"

#include "capture/writeset/capture.h"
#include "base/node/node.h"
#include "consensus/commit_order/turn.h"
#include "ddl_private.h"

static bool
in_other_database(void)
{
	/* an asynchronous cluster's journal is in its database, where this session is not */
	return mtm_shared != NULL && mtm_shared->my_id != 0 && !mtm_shared->eventual && !mtm_am_applier && !mtm_am_builder &&
		OidIsValid(MyDatabaseId) && MyDatabaseId != mtm_shared->database_oid;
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
		case T_DropdbStmt:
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

	mtm_writeset_begin();
	mtm_ddl_wait(stmt, true);
	mtm_overlap_begin(&overlap, call);
	mtm_utility_next(call);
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

/* In whichever database the statement was given: createdb connects to "postgres" */
void
mtm_ddl_notice_new_database(const CreatedbStmt *stmt)
{
	if (mtm_shared == NULL || mtm_shared->my_id == 0)
		return;
	ereport(NOTICE,
			(errmsg("CREATE DATABASE affects this node only"),
			 errdetail("Database \"%s\" is not replicated. The cluster replicates only database \"%s\".",
					   stmt->dbname, mtm_shared->database)));
}
