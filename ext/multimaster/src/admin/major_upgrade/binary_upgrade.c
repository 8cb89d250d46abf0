/*-------------------------------------------------------------------------
 *
 * binary_upgrade.c
 *		The library in a server that pg_upgrade or "mtm node upgrade" has started.
 *
 * Such a server is in binary upgrade mode and has no clients.  The library then has no shared
 * memory, workers or replication.  It only helps to restore the schema and to carry the node's
 * position over, because pg_upgrade does not preserve replication origins (U1).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "commands/seclabel.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "postmaster/bgwriter.h"
#include "tcop/utility.h"

#include "base/compat/login_trigger.h"
#include "major.h"

#define POSITION_KEY	"upgrade_position"

PG_FUNCTION_INFO_V1(mtm_save_position);
PG_FUNCTION_INFO_V1(mtm_restore_position);

static ProcessUtility_hook_type prev_utility = NULL;

/* ---- restoring the schema ---- */

/* The old server has already checked the labels of databases, and those of capture/writeset/delta.c */
static void
accept_label(const ObjectAddress *object, const char *label)
{
}

/*
 * Recent minor releases keep an internal column option, pg_attver.  If the new major version is
 * an older build, its pg_dump takes that for a user's option, which its server then rejects.
 */
static void
remove_internal_options(AlterTableStmt *stmt)
{
	ListCell   *lc;

	foreach(lc, stmt->cmds)
	{
		AlterTableCmd *cmd = lfirst_node(AlterTableCmd, lc);
		List	   *kept = NIL;
		ListCell   *option;

		if (cmd->subtype != AT_SetOptions)
			continue;
		foreach(option, (List *) cmd->def)
		{
			if (strcmp(lfirst_node(DefElem, option)->defname, "pg_attver") != 0)
				kept = lappend(kept, lfirst(option));
		}
		cmd->def = (Node *) kept;
	}
}

static void
restore_statement(PlannedStmt *pstmt, const char *query_string, bool read_only_tree, ProcessUtilityContext context,
				  ParamListInfo params, QueryEnvironment *query_env, DestReceiver *dest, QueryCompletion *qc)
{
	if (IsA(pstmt->utilityStmt, AlterTableStmt) && context == PROCESS_UTILITY_TOPLEVEL)
	{
		pstmt = copyObject(pstmt);
		remove_internal_options((AlterTableStmt *) pstmt->utilityStmt);
	}
	(prev_utility ? prev_utility : standard_ProcessUtility) (pstmt, query_string, read_only_tree, context, params, query_env, dest, qc);
}

void
mtm_binary_upgrade_init(void)
{
	Assert(IsBinaryUpgrade);
	/* what they wrote would exist on this node only */
	mtm_skip_login_triggers();
	register_label_provider("multimaster", accept_label);
	prev_utility = ProcessUtility_hook;
	ProcessUtility_hook = restore_statement;
}

/* ---- the position ---- */

static void
load_node(MtmNodeConfig *node, int expected_version)
{
	if (!IsBinaryUpgrade || !mtm_node_file_load(node))
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("this function can only be called by \"mtm node upgrade\"")));
	/* U4 */
	if (expected_version != PG_MAJORVERSION_NUM)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("node %d knows of no major upgrade that involves PostgreSQL %d", node->node_id, PG_MAJORVERSION_NUM),
				 errhint("Run \"mtm cluster upgrade begin\" while the node is online.")));
}

/* An asynchronous node has no origin; its progress is in tables */
Datum
mtm_save_position(PG_FUNCTION_ARGS)
{
	MtmNodeConfig node;

	load_node(&node, mtm_major_read().old_version);
	mtm_write_text_file(MTM_NODE_FILE,
						psprintf(POSITION_KEY " = " UINT64_FORMAT "\n%s",
								 node.origin != InvalidRepOriginId ? mtm_position_applied(node.origin) : 0,
								 mtm_read_text_file(MTM_NODE_FILE)));
	PG_RETURN_VOID();
}

/* The caller has created the origin and committed.  Does nothing when it is repeated. */
Datum
mtm_restore_position(PG_FUNCTION_ARGS)
{
	MtmNodeConfig node;
	const char *position;

	load_node(&node, mtm_major_read().new_version);
	position = mtm_find_text_value(mtm_read_text_file(MTM_NODE_FILE), POSITION_KEY);
	if (position == NULL)
		PG_RETURN_VOID();
	if (node.origin != InvalidRepOriginId)
	{
		node.origin = replorigin_by_name(MTM_ORIGIN_NAME, false);
		replorigin_advance(node.origin, (XLogRecPtr) strtou64(position, NULL, 10), InvalidXLogRecPtr, true, true);
	}
	RequestCheckpoint(CHECKPOINT_IMMEDIATE | CHECKPOINT_FORCE | CHECKPOINT_WAIT);

	/* this records the new system identifier, and drops the lines that keep the server from starting */
	node.database_oid = MyDatabaseId;
	mtm_node_file_save(&node);
	PG_RETURN_VOID();
}
