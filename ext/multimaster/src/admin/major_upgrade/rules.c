/*-------------------------------------------------------------------------
 *
 * rules.c
 *		What clients may do during a major upgrade, and on which nodes (U2 and U3).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "tcop/utility.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"

#include "capture/writeset/capture.h"
#include "base/peer/peer.h"
#include "commands/database/database.h"
#include "major.h"

/* Time for proxies to start using the upgraded nodes before the others drain */
#define SWITCHOVER_DELAY_MS 10000

static bool allow_upgrade_ddl = false;

/* This transaction has run DDL that an upgrade forbids.  One might begin before it commits. */
static bool ran_ddl = false;

void
mtm_major_rules_init(void)
{
	DefineCustomBoolVariable("multimaster.allow_upgrade_ddl",
							 "Allows DDL during a major upgrade of PostgreSQL.",
							 "The statement must have the same effect in both versions.",
							 &allow_upgrade_ddl,
							 false, PGC_SUSET, 0, NULL, NULL, NULL);
}

/* Nodes must remain able to reserve sequence values, and to be repaired and rebuilt */
static bool
is_own_process(void)
{
	if (MyBgworkerEntry != NULL)
		return strcmp(MyBgworkerEntry->bgw_library_name, "multimaster") == 0;
	return MyProcPort != NULL && mtm_is_ours(MyProcPort) && superuser_arg(GetSessionUserId());
}

/* ---- U2 ---- */

static void
check_ddl(const char *what)
{
	MtmMajorUpgrade upgrade = mtm_major_upgrade();

	if (upgrade.new_version != 0 && !is_own_process())
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot execute %s during a major upgrade", what),
				 errdetail("It might fail or have different results on PostgreSQL %d and %d.", upgrade.old_version, upgrade.new_version),
				 errhint("Retry after \"mtm cluster upgrade finish\".  A superuser can set multimaster.allow_upgrade_ddl to run it now.")));
}

static bool
is_lasting_relation(const RangeVar *name)
{
	Oid			relid = RangeVarGetRelid(name, NoLock, true);

	return OidIsValid(relid) && get_rel_persistence(relid) != RELPERSISTENCE_TEMP;
}

static bool
index_exists(const IndexStmt *stmt)
{
	return OidIsValid(get_relname_relid(stmt->idxname, get_rel_namespace(RangeVarGetRelid(stmt->relation, NoLock, true))));
}

/* Statements that commit on their way, or could lock a table for hours only to be refused */
static bool
must_refuse_early(const Node *stmt)
{
	const IndexStmt *index = (const IndexStmt *) stmt;
	const DropStmt *drop = (const DropStmt *) stmt;

	switch (nodeTag(stmt))
	{
		case T_AlterTableStmt:
			return is_lasting_relation(((const AlterTableStmt *) stmt)->relation);
		case T_IndexStmt:
			return is_lasting_relation(index->relation) && !(index->if_not_exists && index_exists(index));
		case T_DropStmt:
			return drop->concurrent && is_lasting_relation(makeRangeVarFromNameList(linitial(drop->objects)));
		default:
			return false;
	}
}

/* These would first terminate sessions or copy files.  They are replicated even if issued in a local database. */
void
mtm_major_database_utility(MtmUtility *call)
{
	Node	   *stmt = call->pstmt->utilityStmt;

	if ((IsA(stmt, CreatedbStmt) || IsA(stmt, DropdbStmt)) && mtm_major_is_upgrading() && !allow_upgrade_ddl &&
		(IsA(stmt, CreatedbStmt) ? mtm_db_replicates_new(mtm_shared->database_oid) :
		 mtm_db_labelled_id(mtm_db_lookup(((DropdbStmt *) stmt)->dbname)) != MTM_DB_LOCAL))
		check_ddl(CreateCommandName(stmt));
	mtm_utility_next(call);
}

/* Only the write set shows whether a statement was about temporary objects, or had nothing to do */
void
mtm_major_utility(MtmUtility *call)
{
	Node	   *stmt = call->pstmt->utilityStmt;
	uint64		size = mtm_writeset_size();
	const char *name;

	if (allow_upgrade_ddl || call->context == PROCESS_UTILITY_SUBCOMMAND || IsA(stmt, RefreshMatViewStmt) ||
		GetCommandLogLevel(stmt) != LOGSTMT_DDL)
	{
		mtm_utility_next(call);
		return;
	}
	name = CreateCommandName(stmt);
	if (mtm_major_is_upgrading() && mtm_capture_active() && must_refuse_early(stmt))
		check_ddl(name);
	mtm_utility_next(call);
	if (mtm_writeset_needs_trial() && mtm_writeset_size() > size)
	{
		check_ddl(name);
		ran_ddl = true;
	}
}

/* ---- U3 ---- */

/* An asynchronous cluster does not call this, so none of its nodes drains */
void
mtm_major_tick(uint64 now_ms)
{
	static uint64 needed_at_ms = 0;	/* when clients last had no upgraded node to go to */
	MtmMajorUpgrade upgrade = mtm_major_upgrade();
	int			voters = 0;
	int			safe = 0;		/* voters that no value of the new version can stop */
	bool		has_successor = false;
	bool		drains;

	/* the worker alone changes member[], so it needs no lock */
	for (int id = 1; id <= MTM_MAX_NODES && upgrade.new_version != 0; id++)
	{
		const MtmMemberStatus *member = &mtm_shared->member[id];
		bool		upgraded = member->server_version / 10000 == upgrade.new_version;

		if (member->id == 0 || member->kind == RAFT_LEARNER)
			continue;
		voters++;
		safe += upgraded || member->referee;
		has_successor |= upgraded && !member->referee && mtm_member_is_online(member) && member->service == MTM_SERVICE_ACTIVE;
	}
	if (!has_successor || needed_at_ms == 0)
		needed_at_ms = now_ms;
	if (upgrade.new_version == PG_MAJORVERSION_NUM)
		drains = 2 * safe <= voters;
	else
		drains = now_ms >= needed_at_ms + SWITCHOVER_DELAY_MS;
	/* every statement reads that cache line */
	if (drains != mtm_shared->upgrade_drains)
		mtm_shared->upgrade_drains = drains;
}

bool
mtm_major_is_held_back(void)
{
	return mtm_major_upgrade().new_version == PG_MAJORVERSION_NUM && mtm_shared->upgrade_drains;
}

static int
explain_held_back(void)
{
	MtmMajorUpgrade upgrade = mtm_major_upgrade();

	errdetail("It has been upgraded to PostgreSQL %d, but a majority of the cluster has not.", upgrade.new_version);
	return errhint("Use a node that runs PostgreSQL %d, or upgrade the next node.", upgrade.old_version);
}

/* With this SQLSTATE, libpq tries its next host */
void
mtm_major_refuse_session(void)
{
	ereport(FATAL,
			(errcode(ERRCODE_CANNOT_CONNECT_NOW),
			 errmsg("node %d does not accept clients yet", mtm_my_id()),
			 explain_held_back()));
}

void
mtm_major_rules_transaction(XactEvent event)
{
	bool		has_ddl = ran_ddl && mtm_writeset_needs_trial();

	ran_ddl = false;
	if ((event != XACT_EVENT_PRE_COMMIT && event != XACT_EVENT_PRE_PREPARE) || !mtm_major_is_upgrading() || is_own_process())
		return;
	if (has_ddl)
		check_ddl("DDL");
	if (event == XACT_EVENT_PRE_PREPARE && (mtm_capture_active() || !mtm_writeset_is_empty()))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot execute PREPARE TRANSACTION during a major upgrade"),
				 errdetail("A node with a prepared transaction cannot be upgraded."),
				 errhint("Retry after \"mtm cluster upgrade finish\".")));
	if (mtm_major_is_held_back() && !mtm_writeset_is_empty())
		ereport(ERROR,
				(errcode(ERRCODE_READ_ONLY_SQL_TRANSACTION),
				 errmsg("node %d does not accept writes yet", mtm_my_id()),
				 explain_held_back()));
}
