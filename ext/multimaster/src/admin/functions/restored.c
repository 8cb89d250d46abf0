/*-------------------------------------------------------------------------
 *
 * restored.c
 *		Keeps the replicated databases of a restored or promoted copy read-only (node/copied.c, C5).
 *
 * Applications are refused when they connect, so that they try the next host.  Administrators get read-only
 * sessions, which target_session_attrs=read-write skips.  The guarantee rests on neither, but on the check at
 * commit, which also covers background workers and sessions that began during recovery.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/pg_authid.h"
#include "libpq/libpq-be.h"
#include "miscadmin.h"
#include "replication/walsender.h"
#include "storage/ipc.h"
#include "utils/acl.h"
#include "utils/guc.h"

#include "admin/setup_check/match.h"
#include "base/node/node.h"
#include "base/peer/peer.h"
#include "commands/database/database.h"
#include "commands/sequence/sequence.h"
#include "commands/subscription/subscription.h"
#include "admin.h"

/* The command mtm and mtm.init_cluster() have to write in order to create a cluster here */
static bool exempt = false;
static bool made_read_only = false;

static void
set_read_only(bool on)
{
	mtm_set_default_read_only(on);
	made_read_only = on;
}

static bool
is_closed(void)
{
	MtmNodeConfig config;

	return !exempt && mtm_copied_is_read_only(&config) &&
		(config.database_oid == MyDatabaseId || (OidIsValid(MyDatabaseId) && mtm_db_labelled_id(MyDatabaseId) != MTM_DB_LOCAL));
}

void
mtm_restored_authentication(const Port *port)
{
	MtmNodeConfig config;
	bool		is_home;
	bool		is_superuser;

	if (am_walsender)
		mtm_standby_admit(port->cmdline_options);
	if (am_walsender || !mtm_copied_is_read_only(&config))
		return;
	is_home = strcmp(port->database_name, config.database) == 0;
	if (!is_home && mtm_db_labelled_id(mtm_db_lookup(port->database_name)) == MTM_DB_LOCAL)
		return;
	is_superuser = superuser_arg(get_role_oid(port->user_name, true));
	if (!is_superuser && !mtm_gate_has_business(port) && (is_home || !mtm_gate_is_always_open(port->database_name)))
		mtm_copied_refuse(FATAL, ERRCODE_CANNOT_CONNECT_NOW);
	exempt = is_superuser && mtm_is_ours(port);
	if (!exempt && !DefaultXactReadOnly)
		set_read_only(true);
}

void
mtm_restored_transaction(XactEvent event)
{
	if (event != XACT_EVENT_PRE_COMMIT && event != XACT_EVENT_PRE_PREPARE)
		return;
	if (made_read_only && !is_closed())
		set_read_only(false);
	if (TransactionIdIsValid(GetTopTransactionIdIfAny()) && MyBackendType != B_AUTOVAC_WORKER && !proc_exit_inprogress && is_closed())
		mtm_copied_refuse(ERROR, ERRCODE_READ_ONLY_SQL_TRANSACTION);
}

/* The cluster has the same prepared transaction, and would never learn of its end */
void
mtm_restored_utility(MtmUtility *call)
{
	const TransactionStmt *stmt = (const TransactionStmt *) call->pstmt->utilityStmt;

	if (IsA(stmt, TransactionStmt) && (stmt->kind == TRANS_STMT_COMMIT_PREPARED || stmt->kind == TRANS_STMT_ROLLBACK_PREPARED) &&
		is_closed())
		mtm_copied_refuse(ERROR, ERRCODE_READ_ONLY_SQL_TRANSACTION);
	mtm_utility_next(call);
}

void
mtm_restored_forget(const char *uuid)
{
	MtmNodeConfig config;

	if (!mtm_copied_is_read_only(&config))
	{
		/* an earlier call may have been interrupted */
		if (mtm_shared != NULL && !RecoveryInProgress() && !mtm_copied_load(&config))
			mtm_db_release_all();
		return;
	}
	if (strcmp(config.cluster_uuid, uuid) != 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("this server was copied from another cluster"),
				 errdetail("It is a copy of node %d of cluster %s.", config.node_id, config.cluster_uuid)));
	if (mtm_db_labelled_id(MyDatabaseId) != MTM_DB_LOCAL)
		mtm_refuse_outside_home(config.database);
	XactReadOnly = false;
	/* first, because clients can write from the moment of the release */
	mtm_db_release_all();
	mtm_sequence_leave();
	mtm_subscriptions_leave();
	XLogFlush(XactLastRecEnd);
	mtm_copied_release();
}
