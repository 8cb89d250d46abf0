/*-------------------------------------------------------------------------
 *
 * login.c
 *		Logins on a server whose data or catalogs may be out of date.
 *
 * A client with several hosts tries the next one after 57P03, but gives up after any other
 * error.  gate.c refuses the sessions of a node that is not online.  This file covers what
 * comes before: a server that is not a node yet, and logins that PostgreSQL itself refuses.
 *
 * A1. A copy that mtm makes for a new or rebuilt node first runs as a hot standby, at the
 *	   node's address.  It admits only those whom a node in recovery admits.
 * A2. No client's session lasts from a standby into the node that it becomes.
 * A3. A node that is not online, has only just returned, or has no leader, may have missed a new role or
 *	   password, so a failed authentication gets the code 57P03.  The message remains that of PostgreSQL,
 *	   which tells an administrator about a wrong password, but tells nobody whether the role exists.
 * A4. PostgreSQL checks the database and the role's rights after it has confirmed the
 *	   authentication, when libpq no longer changes hosts.  Such a node checks them earlier.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xlog.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_database.h"
#include "libpq/libpq-be.h"
#include "miscadmin.h"
#include "postmaster/postmaster.h"
#include "replication/walsender.h"
#include "storage/procarray.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/rel.h"
#include "utils/syscache.h"

#include "base/node/node.h"
#include "base/peer/peer.h"
#include "consensus/commit_order/turn.h"
#include "consensus/worker/consensus.h"
#include "admin.h"

/* Written by cli/standby/standby_configure.c */
#define FUTURE_NODE_KEY		"future_node"
/* On the command line while "mtm node run" creates a cluster */
#define CREATING_SETTING	"mtm.creating"

bool		mtm_login_is_restricted = false;
bool		mtm_login_predates_node = false;

bool
mtm_is_future_node(void)
{
	if (!RecoveryInProgress())
		return !mtm_shared->is_node && GetConfigOption(CREATING_SETTING, true, false) != NULL;
	return mtm_shared->is_node || mtm_find_text_value(mtm_read_text_file(MTM_COPIED_FILE), FUTURE_NODE_KEY) != NULL;
}

void
mtm_login_authentication(const Port *port)
{
	if (mtm_shared == NULL || mtm_shared->is_node || am_walsender || mtm_is_member_login(port))
		return;
	mtm_login_is_restricted = mtm_is_future_node();
	mtm_login_predates_node = mtm_login_is_restricted || RecoveryInProgress();
	if (mtm_login_is_restricted && !mtm_gate_has_business(port))
		mtm_refuse(FATAL, MTM_REFUSED_SESSION);
}

/* A2.  mtm.add_node() terminates such sessions, but cannot see one that is still connecting. */
void
mtm_login_check_session(void)
{
	Assert(mtm_login_predates_node || !mtm_login_is_restricted);
	if (likely(!mtm_login_predates_node))
		return;
	if (mtm_shared->is_node)
		ereport(FATAL,
				(errcode(ERRCODE_CANNOT_CONNECT_NOW),
				 errmsg("terminating connection because this server has become a node of a cluster"),
				 errhint("Connect again.")));
	/* After an ordinary promotion, this session may go on to create a cluster itself */
	mtm_login_predates_node = mtm_login_is_restricted || RecoveryInProgress();
}

/* ---- old catalogs (A3, A4) ---- */

/* Does pg_hba.conf refer to the members of a role? */
static bool
rules_use_membership(void)
{
	char	   *rest = mtm_read_text_file(HbaFileName);

	while (rest != NULL)
	{
		char	   *line = strsep(&rest, "\n");

		line[strcspn(line, "#")] = '\0';
		if (strchr(line, '+') != NULL || strstr(line, "samerole") != NULL || strstr(line, "samegroup") != NULL)
			return true;
	}
	return false;
}

/*
 * The others may go on without a node before it leaves the state "online", and shortly after it returns.  An asynchronous
 * cluster has no terms.
 */
static bool
may_miss_changes(void)
{
	return !mtm_serves() || mtm_shared->cut_off ||
		(mtm_shared->term != 0 && (mtm_shared->leader == 0 || mtm_turn_applied() < mtm_return_index()));
}

/* Might another node accept a login that fails here, and would that be of use to the client? */
static bool
should_try_elsewhere(const Port *port)
{
	MtmNodeConfig config;

	if (mtm_shared == NULL ||
		!(mtm_shared->is_node ? may_miss_changes() : mtm_is_future_node() || mtm_copied_is_read_only(&config)))
		return false;
	return (!am_walsender || am_db_walsender) && !mtm_is_ours(port) && !mtm_gate_wants_stale_reads(port);
}

void
mtm_login_log_message(ErrorData *edata)
{
	if (edata->elevel != FATAL || !ClientAuthInProgress || MyProcPort == NULL || MyProcPort->hba == NULL ||
		ERRCODE_TO_CATEGORY(edata->sqlerrcode) != ERRCODE_INVALID_AUTHORIZATION_SPECIFICATION || !should_try_elsewhere(MyProcPort))
		return;
	/* Without need, do not keep libpq from trying this server again with other encryption */
	if ((MyProcPort->hba->auth_method == uaReject || MyProcPort->hba->auth_method == uaImplicitReject) && !rules_use_membership())
		return;
	edata->sqlerrcode = ERRCODE_CANNOT_CONNECT_NOW;
	edata->hint = pstrdup(_("This node is not up to date, and may have missed changes of roles and passwords.  Use another node."));
}

static bool
has_connect_privilege(Oid role, HeapTuple database)
{
	const Form_pg_database form = (Form_pg_database) GETSTRUCT(database);
	bool		allowed;

	/* Neither TOAST nor pg_database_owner works before a database is selected, so leave those to PostgreSQL */
	allowed = HeapTupleHasExternal(database) || has_privs_of_role(role, form->datdba) ||
		DatumGetBool(DirectFunctionCall3(has_database_privilege_id_id, ObjectIdGetDatum(role), ObjectIdGetDatum(form->oid),
										 CStringGetTextDatum("CONNECT")));
	/* PostgreSQL caches the last role's memberships, which must not lack pg_database_owner later */
	(void) has_privs_of_role(ROLE_PG_DATABASE_OWNER, role);
	return allowed;
}

/* The checks of InitPostgres() */
static bool
catalogs_allow(HeapTuple role, HeapTuple database)
{
	const Form_pg_authid r = (Form_pg_authid) GETSTRUCT(role);
	const Form_pg_database d = (Form_pg_database) GETSTRUCT(database);

	if (!r->rolcanlogin || !d->datallowconn)
		return false;
	return r->rolsuper ||
		((r->rolreplication || !am_walsender) && has_connect_privilege(r->oid, database) &&
		 (r->rolconnlimit < 0 || CountUserBackends(r->oid) < r->rolconnlimit) &&
		 (d->datconnlimit < 0 || CountDBConnections(d->oid) < d->datconnlimit));
}

void
mtm_login_check_catalogs(const Port *port)
{
	HeapTuple	role;
	HeapTuple	database;
	Relation	catalog;
	ScanKeyData key;
	SysScanDesc scan;
	bool		allowed;

	if (!should_try_elsewhere(port))
		return;
	role = SearchSysCacheCopy1(AUTHNAME, CStringGetDatum(port->user_name));
	/* The system cache would read TOAST */
	catalog = table_open(DatabaseRelationId, AccessShareLock);
	ScanKeyInit(&key, Anum_pg_database_datname, BTEqualStrategyNumber, F_NAMEEQ, CStringGetDatum(port->database_name));
	scan = systable_beginscan(catalog, DatabaseNameIndexId, criticalSharedRelcachesBuilt, NULL, 1, &key);
	database = systable_getnext(scan);
	allowed = role != NULL && database != NULL && catalogs_allow(role, database);
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	if (allowed)
		return;
	mtm_copied_refuse(FATAL, ERRCODE_CANNOT_CONNECT_NOW);
	mtm_refuse(FATAL, MTM_REFUSED_SESSION);
}
