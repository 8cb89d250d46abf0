/*-------------------------------------------------------------------------
 *
 * gate.c
 *		Who is let in, and what may be done, on a node that is not online.
 *
 * Such a node may lack commits that its own clients have seen (they are in
 * the log, not yet in the database, after a crash) or that others made (it is
 * cut off).  Showing that state breaks promises, so:
 *
 *	 new session	refused with 57P03 by the end of authentication, which is
 *					when libpq still goes on to the next of several hosts
 *	 statement		refused with 57P03 when it reads or writes a replicated
 *					table; what needs no such table is answered: mtm.*
 *					functions, the catalogs, temporary and local tables
 *	 write			refused by mtm_require_writable() as well, at capture
 *
 * Let in are: a session that asks for multimaster.allow_stale_reads in its
 * startup packet, which also lets it read; members of pg_monitor, the other
 * nodes' links and the command mtm, for functions and catalogs; so are superusers
 * if the node was left behind for lag.  Nothing lets a session write.
 *
 * G1. A server whose data directory says that it is a node is closed from the
 *	   moment it accepts connections: is_node is set before the first backend
 *	   starts, the rest is known only when the consensus worker has read the
 *	   files.  Until then each database may be the cluster's.
 * G2. In single-user mode it stays closed: nobody captures what is done there.
 * G3. While a database becomes one of a cluster, which takes a moment, new sessions wait, and
 *	   so do statements in other databases of the server.  What was planned in that
 *	   database before is refused: it would go past capture.
 * G4. Tools log in to "postgres" and "template1" on any server.  Unless one is the home, only statements are refused there.
 * G5. A further database is used only when its applier has installed the extension and checked the collations.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/parallel.h"
#include "access/relation.h"
#include "access/transam.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_class.h"
#include "commands/dbcommands.h"
#include "executor/executor.h"
#include "libpq/libpq-be.h"
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "replication/walsender.h"
#include "tcop/utility.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/inval.h"
#include "utils/rel.h"

#include "base/launcher/launcher.h"
#include "capture/writeset/capture.h"
#include "base/compat/login_trigger.h"
#include "commands/database/database.h"
#include "commands/slots/slots.h"
#include "consensus/worker/consensus.h"
#include "admin/major_upgrade/major.h"
#include "base/node/node.h"
#include "base/peer/peer.h"
#include "admin.h"

/* until the cluster is made, or given up: somebody who waits longer looks elsewhere */
#define OPENING_LIMIT_MS	10000
#define POLL_MS				10

/* G5.  A node that does not serve might never get to it. */
#define PREPARE_MS			30000
#define PREPARE_OFFLINE_MS	1000

/* ---- a database that becomes one of a cluster (G3) ---- */

void
mtm_gate_opening(void)
{
	mtm_shared->opening_database = MyDatabaseId;
	pg_atomic_write_u64(&mtm_shared->opening_until_ms, mtm_lease_clock_ms() + OPENING_LIMIT_MS);
}

static inline bool
is_opening(void)
{
	return mtm_lease_clock_ms() < pg_atomic_read_u64(&mtm_shared->opening_until_ms);
}

static bool
is_about_to_open(void)
{
	const MtmMemberStatus *me = &mtm_shared->member[mtm_shared->my_id];

	if (mtm_shared->node_state == ORDER_NODE_RECOVERY)
		return mtm_shared->collation_check != MTM_COLLATIONS_REBUILDING;
	/* A node that once joined takes itself for a learner until it has read mtm.members */
	return mtm_shared->node_state == ORDER_NODE_CATCHUP && (!me->status_known || me->kind == RAFT_VOTER);
}

/* Nothing else keeps a node of an asynchronous cluster closed after its start, so clients expect to get in */
static void
wait_for_startup(void)
{
	for (int ms = 0; ms < OPENING_LIMIT_MS && mtm_shared->eventual && !mtm_shared->disabled && is_about_to_open(); ms += POLL_MS)
		mtm_wait(POLL_MS, MTM_WAIT_STARTUP);
}

/* G4 */
bool
mtm_gate_is_always_open(const char *database)
{
	return strcmp(database, "postgres") == 0 || strcmp(database, "template1") == 0;
}

static bool
is_for_applications(const char *database)
{
	return strcmp(database, mtm_shared->database) == 0 ||
		(mtm_db_count() > 0 && !mtm_gate_is_always_open(database) && mtm_db_by_oid(mtm_db_lookup(database)).id != MTM_DB_LOCAL);
}

/* Does a session of that database have to be refused, or to wait? */
static bool
is_closed_to(const char *database)
{
	const MtmShared *s = mtm_shared;

	return s->is_node && (mtm_place_unknown() || (!mtm_serves() && is_for_applications(database)));
}

/* Is this a session of another database?  Waits until that is known. */
static bool
place_is_elsewhere(void)
{
	if (MyDatabaseId == mtm_shared->opening_database)
		return false;
	while (mtm_place_unknown() && is_opening())
		mtm_wait(POLL_MS, MTM_WAIT_STARTUP);
	return !mtm_session_is_closed();
}

/* ---- sessions ---- */

/* Does a setting of the startup packet switch stale reads on?  The last one counts. */
static void
look_at_setting(const char *name, const char *value, bool *allowed)
{
	bool		on;

	if (value != NULL && pg_strcasecmp(name, "multimaster.allow_stale_reads") == 0 &&
		parse_bool(value, &on))
		*allowed = on;
}

/* options='-c name=value --name=value', which the backend has not parsed yet */
static void
look_at_options(const char *options, bool *allowed)
{
	char	  **args = palloc((strlen(options) / 2 + 2) * sizeof(char *));
	int			n = 0;
	int			i;

	pg_split_opts(args, &n, options);
	for (i = 0; i < n; i++)
	{
		const char *setting = NULL;
		char	   *name;
		char	   *value;

		if (strncmp(args[i], "--", 2) == 0)
			setting = args[i] + 2;
		else if (strcmp(args[i], "-c") == 0 && i + 1 < n)
			setting = args[++i];
		else if (strncmp(args[i], "-c", 2) == 0)
			setting = args[i] + 2;
		if (setting == NULL)
			continue;
		ParseLongOption(setting, &name, &value);
		look_at_setting(name, value, allowed);
	}
}

bool
mtm_gate_wants_stale_reads(const Port *port)
{
	bool		allowed = mtm_allow_stale_reads;
	ListCell   *lc;

	if (port->cmdline_options != NULL)
		look_at_options(port->cmdline_options, &allowed);
	for (lc = list_head(port->guc_options); lc != NULL;)
	{
		char	   *option = lfirst(lc);

		lc = lnext(port->guc_options, lc);
		if (lc == NULL)
			break;
		look_at_setting(option, lfirst(lc), &allowed);
		lc = lnext(port->guc_options, lc);
	}
	return allowed;
}

bool
mtm_gate_has_business(const Port *port)
{
	Oid			role = get_role_oid(port->user_name, true);

	return mtm_gate_wants_stale_reads(port) || mtm_is_ours(port) || (mtm_is_left_behind() && superuser_arg(role)) ||
		(OidIsValid(role) && is_member_of_role_nosuper(role, ROLE_PG_MONITOR));
}

void
mtm_gate_authentication(const Port *port)
{
	const MtmShared *s = mtm_shared;

	/* the consumer of a failover slot can go to another node */
	if (s == NULL || !s->is_node || (am_walsender && !(am_db_walsender && mtm_failover_slots)))
		return;

	/*
	 * One that writes, or reads what is replicated, needs the links between the
	 * nodes, and must not keep them from being made.
	 */
	if (mtm_is_ours(port) && superuser_arg(get_role_oid(port->user_name, true)))
		mtm_skip_login_triggers();
	if (mtm_service() != MTM_SERVICE_ACTIVE && is_for_applications(port->database_name) && !mtm_gate_has_business(port))
		mtm_drained_authentication(port);
	/* G5; if that fails, mtm_gate_admit() reports it */
	if (mtm_db_count() > 0 && (!is_closed_to(port->database_name) || mtm_gate_has_business(port)))
		(void) mtm_launcher_prepare(mtm_db_lookup(port->database_name), mtm_serves() ? PREPARE_MS : PREPARE_OFFLINE_MS);
	if (is_closed_to(port->database_name))
		wait_for_startup();
	if (!is_closed_to(port->database_name) || mtm_gate_has_business(port))
		return;
	while (is_opening() && is_closed_to(port->database_name))
		mtm_wait(POLL_MS, MTM_WAIT_STARTUP);
	if (is_closed_to(port->database_name))
		mtm_refuse(FATAL, MTM_REFUSED_SESSION);
}

/* Another extension's background worker can start before ours, and passes no authentication */
static bool
is_foreign_worker(void)
{
	return MyBgworkerEntry != NULL && OidIsValid(MyDatabaseId) && strcmp(MyBgworkerEntry->bgw_library_name, "multimaster") != 0;
}

/* A session that does another node's work, or its link */
static bool
is_node_session(void)
{
	return mtm_is_member_login(MyProcPort) &&
		(strcmp(MyProcPort->application_name, "multimaster") == 0 ||
		 strncmp(MyProcPort->application_name, "multimaster node ", strlen("multimaster node ")) == 0);
}

/* G5, for workers, and for sessions whose database became replicated while they were connecting */
bool
mtm_gate_admit(void)
{
	if (mtm_shared == NULL || !IsTransactionState() || mtm_place_unknown())
		return false;
	mtm_drained_first_statement();
	if (is_node_session())
		mtm_hide_database();
	if (mtm_db_current().state != MTM_DB_UNPREPARED || IsParallelWorker() || (MyBgworkerEntry != NULL && !is_foreign_worker()))
		return true;
	if (!mtm_serves() || (mtm_allow_stale_reads && superuser()))
		return false;
	if (!mtm_launcher_prepare(MyDatabaseId, PREPARE_MS))
		ereport(ERROR,
				(errcode(ERRCODE_CANNOT_CONNECT_NOW),
				 errmsg("database \"%s\" is not ready for replication on this node", get_database_name(MyDatabaseId)),
				 errhint("See the server log for the reason.  A superuser can connect with options='-c multimaster.allow_stale_reads=on'.")));
	AcceptInvalidationMessages();
	return true;
}

/* G1: no hook can tell yet what is replicated */
void
mtm_gate_transaction(XactEvent event)
{
	if (event != XACT_EVENT_PRE_COMMIT || (MyBackendType != B_BACKEND && !is_foreign_worker()) || mtm_shared == NULL ||
		!mtm_place_unknown() || !TransactionIdIsValid(GetTopTransactionIdIfAny()))
		return;
	if (!place_is_elsewhere())
		mtm_refuse(ERROR, MTM_REFUSED_COMMIT);
}

/* ---- statements ---- */

static bool
is_shared_state(Oid relid)
{
	Relation	rel;
	bool		result = false;

	if (relid < FirstNormalObjectId)
		return false;
	/* the statement holds its lock already */
	rel = try_relation_open(relid, NoLock);
	if (rel == NULL)
		return false;
	if (rel->rd_rel->relkind == RELKIND_PARTITIONED_TABLE ||
		rel->rd_rel->relkind == RELKIND_MATVIEW)
		result = rel->rd_rel->relpersistence == RELPERSISTENCE_PERMANENT;
	else if (rel->rd_rel->relkind == RELKIND_RELATION &&
			 rel->rd_rel->relpersistence == RELPERSISTENCE_PERMANENT)
		result = mtm_place_unknown() || mtm_login_is_restricted || mtm_relation(rel)->kind == MTM_RELATION_CAPTURED;
	relation_close(rel, NoLock);
	return result;
}

/*
 * G2.  VACUUM, which some come for, and the server's own settings change nothing
 * that is replicated.
 */
static bool
is_lonely_utility(Node *stmt)
{
	return !IsUnderPostmaster && !IsA(stmt, AlterSystemStmt) &&
		GetCommandLogLevel(stmt) != LOGSTMT_ALL;
}

static bool
is_lonely_write(const QueryDesc *queryDesc)
{
	return !IsUnderPostmaster &&
		(queryDesc->operation != CMD_SELECT || queryDesc->plannedstmt->hasModifyingCTE);
}

void
mtm_gate_executor_start(const QueryDesc *query, int eflags, bool up_to_date)
{
	ListCell   *lc;

	mtm_login_check_session();
	up_to_date &= !mtm_login_is_restricted;
	if (likely(up_to_date && !mtm_session_is_closed()) || IsParallelWorker() || (eflags & EXEC_FLAG_EXPLAIN_ONLY) ||
		(mtm_allow_stale_reads && !is_lonely_write(query)))
		return;
	if (up_to_date && mtm_place_unknown() && place_is_elsewhere())
		return;
	foreach(lc, query->plannedstmt->rtable)
	{
		RangeTblEntry *rte = lfirst_node(RangeTblEntry, lc);

		if (rte->rtekind == RTE_RELATION && is_shared_state(rte->relid))
			mtm_refuse(ERROR, MTM_REFUSED_STATEMENT);
	}
}

/* COPY of a table reads it without the executor */
void
mtm_gate_utility(MtmUtility *call)
{
	Node	   *stmt = call->pstmt->utilityStmt;

	mtm_login_check_session();
	if (IsA(stmt, CopyStmt) && IsUnderPostmaster && unlikely(mtm_session_is_closed()) &&
		mtm_place_unknown() && place_is_elsewhere())
	{
		mtm_utility_next(call);
		return;
	}
	if (unlikely(mtm_session_is_closed()) && mtm_place_unknown() && is_foreign_worker() &&
		GetCommandLogLevel(stmt) != LOGSTMT_ALL && !place_is_elsewhere())
		mtm_refuse(ERROR, MTM_REFUSED_STATEMENT);
	if (unlikely(mtm_session_is_closed()) && is_lonely_utility(stmt))
		mtm_refuse(ERROR, MTM_REFUSED_STATEMENT);
	if (unlikely(call->is_behind || mtm_login_is_restricted || mtm_session_is_closed()) && !mtm_allow_stale_reads && IsA(stmt, CopyStmt))
	{
		CopyStmt   *copy = (CopyStmt *) stmt;
		Oid			relid;

		if (copy->relation != NULL)
		{
			relid = RangeVarGetRelid(copy->relation,
									 copy->is_from ? RowExclusiveLock : AccessShareLock, true);
			if (OidIsValid(relid) && is_shared_state(relid))
				mtm_refuse(ERROR, MTM_REFUSED_STATEMENT);
		}
	}
	mtm_utility_next(call);
}

void
mtm_gate_init(void)
{
	DefineCustomBoolVariable("multimaster.allow_stale_reads",
							 "Allows a session to read replicated tables on a node that is not online.",
							 "Such a node refuses new sessions unless they set this at connection time.  Writes are always refused.",
							 &mtm_allow_stale_reads,
							 false, PGC_USERSET, 0, NULL, NULL, NULL);
}
