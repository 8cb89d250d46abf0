/*-------------------------------------------------------------------------
 *
 * collation_rebuild.c
 *		Rebuilds a node's indexes at startup if its collations have changed (M1).
 *
 * The applier finds rows through indexes, and would miss them in one that is sorted by
 * other rules.  It cannot wait for an administrator's REINDEX, which needs an online node.
 *
 * Each index is rebuilt in its own transaction, to limit locks and disk space.  The recorded
 * behavior is cleared first.  After an interruption, all are thus rebuilt again, even if the
 * old libraries have been put back.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/namespace.h"
#include "catalog/pg_collation.h"
#include "commands/collationcmds.h"
#include "commands/dbcommands.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/ipc.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/varlena.h"

#include "base/compat/index.h"
#include "base/util/util.h"
#include "base/launcher/launcher.h"
#include "match_private.h"

#define RETRY_MS	30000
/* A check that takes longer must not be mistaken for a stuck applier */
#define QUICK_MS	2000

/* For the status only.  If the appliers of several databases write it, the last one counts. */
typedef struct Progress
{
	volatile int remaining;		/* indexes */
	volatile int sqlerrcode;	/* why the current step has failed, or 0 */
} Progress;

typedef struct Rebuild
{
	List	   *collations;
	List	   *indexes;		/* those that remain */
	bool		incomplete;		/* one had to be skipped */
} Rebuild;

static Progress *progress;

static void
init_area(void *memory)
{
	progress = memory;
}

void
mtm_collations_init(void)
{
	mtm_shared_area_add("multimaster collations", sizeof(Progress), 0, init_area);
}

const char *
mtm_collations_sentence(void)
{
	int			sqlerrcode = progress->sqlerrcode;

	if (sqlerrcode != 0)
		return psprintf("Node cannot rebuild its indexes for changed collations (SQLSTATE %s, see the server log), and keeps retrying.  "
						"If keys have become duplicates, start it with the previous C library and ICU, and change those rows first.",
						unpack_sql_state(sqlerrcode));
	if (mtm_shared->collation_check == MTM_COLLATIONS_REBUILDING && progress->remaining > 0)
		return psprintf("Node is rebuilding indexes because its collations have changed (%d left).  It will then come online automatically.",
						progress->remaining);
	return "Node is checking its collations.";
}

static void
set_indexed(Oid collation, const char *behavior)
{
	const char *params[] = {psprintf("%u", collation), behavior};

	(void) mtm_match_query("UPDATE mtm.collations SET indexed = $2 WHERE collid = $1::oid", lengthof(params), params);
	CacheInvalidateRelcacheByRelid(mtm_collations_table());
}

/* NULL unless the version in pg_collation differs from that of the library */
static char *
name_if_outdated(Oid collation)
{
	return mtm_match_value("SELECT oid::regcollation FROM pg_collation WHERE oid = $1::oid"
						   " AND collversion <> pg_collation_actual_version($1::oid)", psprintf("%u", collation));
}

static void
plan_rebuild(Rebuild *rebuild)
{
	List	   *changed;
	List	   *indexes;
	ListCell   *lc;

	if (!OidIsValid(mtm_collations_table()))
		return;

	/* the server has just become a node, or only the applier has restarted */
	if (mtm_db_is_home() && mtm_shared->collation_check == MTM_COLLATIONS_CHECKED)
	{
		if (mtm_match_value("SELECT collid FROM mtm.collations LIMIT 1", NULL) == NULL)
			(void) mtm_collations_add_missing();
		return;
	}

	changed = mtm_collations_changed();

	/* CREATE INDEX CONCURRENTLY does not record the first use of a collation, so only its version can tell */
	foreach(lc, mtm_collations_add_missing())
	{
		if (lfirst_oid(lc) != DEFAULT_COLLATION_OID && name_if_outdated(lfirst_oid(lc)) != NULL)
			changed = lappend_oid(changed, lfirst_oid(lc));
	}
	indexes = mtm_collation_indexes(changed);
	foreach(lc, changed)
	{
		ereport(LOG,
				(errmsg("collation \"%s\" has changed, rebuilding the indexes that depend on it",
						get_collation_name(lfirst_oid(lc)))));
		set_indexed(lfirst_oid(lc), "");
	}

	MemoryContextSwitchTo(TopMemoryContext);
	rebuild->collations = list_copy(changed);
	rebuild->indexes = list_copy(indexes);
}

static void
rebuild_index(Rebuild *rebuild)
{
	Oid			index = llast_oid(rebuild->indexes);
	const char *name = get_rel_name(index);

	if (name == NULL)
		return;

	/* such a transaction can end only through the applier */
	if (mtm_match_value("SELECT 1 FROM pg_locks l, pg_index, pg_database d WHERE indexrelid = $1::oid AND pid IS NULL"
						" AND relation = indrelid AND l.database = d.oid AND datname = current_database()",
						psprintf("%u", index)) != NULL)
	{
		ereport(WARNING,
				(errmsg("cannot rebuild index \"%s\" because a prepared transaction has locked its table", name),
				 errhint("Finish the transaction, and restart this node.")));
		rebuild->incomplete = true;
		return;
	}

	/* functions in index expressions often rely on the default path; they run as the table's owner */
	(void) set_config_option("search_path", "\"$user\", public", PGC_SUSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
	pgstat_report_activity(STATE_RUNNING, psprintf("rebuilding index %s", name));
	mtm_reindex_index(index);
}

/* Otherwise PostgreSQL would keep warning that the indexes need a rebuild */
static void
refresh_version(Oid collation)
{
	char	   *name;

	if (collation == DEFAULT_COLLATION_OID)
	{
		name = mtm_match_value("SELECT datname FROM pg_database WHERE CASE WHEN datname = current_database()"
							   " THEN datcollversion <> pg_database_collation_actual_version(oid) END", NULL);
		if (name != NULL)
			AlterDatabaseRefreshColl(&(AlterDatabaseRefreshCollStmt) {T_AlterDatabaseRefreshCollStmt, name});
		return;
	}
	name = name_if_outdated(collation);
	if (name != NULL)
		AlterCollation(&(AlterCollationStmt) {T_AlterCollationStmt, textToQualifiedNameList(cstring_to_text(name))});
}

static void
finish_rebuild(Rebuild *rebuild)
{
	ListCell   *lc;

	Assert(rebuild->indexes == NIL && !rebuild->incomplete);
	foreach(lc, rebuild->collations)
	{
		refresh_version(lfirst_oid(lc));
		set_indexed(lfirst_oid(lc), mtm_collation_behavior(lfirst_oid(lc)));
	}
}

/* Retries until it succeeds.  Exiting would start the whole rebuild over. */
static void
run_step(void (*step) (Rebuild *rebuild), Rebuild *rebuild)
{
	volatile int sqlerrcode = 0;

	for (;;)
	{
		PG_TRY();
		{
			SetCurrentStatementStartTimestamp();
			StartTransactionCommand();
			PushActiveSnapshot(GetTransactionSnapshot());
			(void) set_config_option("synchronous_commit", "local", PGC_SUSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
			step(rebuild);
			PopActiveSnapshot();
			CommitTransactionCommand();
			if (sqlerrcode != 0)
				progress->sqlerrcode = sqlerrcode = 0;
		}
		PG_CATCH();
		{
			HOLD_INTERRUPTS();
			progress->sqlerrcode = sqlerrcode = geterrcode();
			EmitErrorReport();
			LWLockReleaseAll();
			AbortOutOfAnyTransaction();
			FlushErrorState();
			RESUME_INTERRUPTS();
		}
		PG_END_TRY();
		MemoryContextSwitchTo(TopMemoryContext);
		if (sqlerrcode == 0)
			return;

		/* every new log entry sets the latch */
		for (uint64 until_ms = mtm_lease_clock_ms() + RETRY_MS; mtm_lease_clock_ms() < until_ms;)
		{
			if (mtm_my_id() == 0)
				proc_exit(1);
			(void) mtm_background_sleep(1000, MTM_WAIT_RETRY);
		}
	}
}

static void
check_if_deviating(Rebuild *rebuild)
{
	if (mtm_collations_deviating() != NIL)
		mtm_match_request_check();
}

/* Otherwise the node would come online, and then stop applying until one of them has rebuilt its indexes */
static void
prepare_other_databases(void)
{
	const uint64 quick_until_ms = mtm_lease_clock_ms() + QUICK_MS;
	List	   *databases = mtm_db_list();
	ListCell   *lc;

	/* start all, so that they work in parallel */
	foreach(lc, databases)
		(void) mtm_launcher_prepare(lfirst_oid(lc), 0);
	foreach(lc, databases)
	{
		do
		{
			if (mtm_lease_clock_ms() >= quick_until_ms)
				mtm_shared->collation_check = MTM_COLLATIONS_REBUILDING;
		} while (mtm_my_id() != 0 && !mtm_launcher_prepare(lfirst_oid(lc), QUICK_MS));
	}
	list_free(databases);
}

void
mtm_collations_start(void)
{
	Rebuild		rebuild = {0};

	run_step(plan_rebuild, &rebuild);
	for (; rebuild.indexes != NIL; rebuild.indexes = list_delete_last(rebuild.indexes))
	{
		Assert(!mtm_serves() || mtm_db_current().state != MTM_DB_READY);
		progress->remaining = list_length(rebuild.indexes);
		if (mtm_db_is_home())
			mtm_shared->collation_check = MTM_COLLATIONS_REBUILDING;
		run_step(rebuild_index, &rebuild);
	}
	if (rebuild.collations != NIL && !rebuild.incomplete)
		run_step(finish_rebuild, &rebuild);
	list_free(rebuild.collations);

	if (!mtm_db_is_home())
	{
		run_step(check_if_deviating, NULL);
		return;
	}
	progress->remaining = 0;
	if (mtm_shared->collation_check != MTM_COLLATIONS_CHECKED)
		prepare_other_databases();
	progress->sqlerrcode = 0;
	mtm_shared->collation_check = MTM_COLLATIONS_CHECKED;
	mtm_wake_worker();
}
