/*-------------------------------------------------------------------------
 *
 * monitor.c
 *		Schedules the check of the nodes, and keeps its results for the status.
 *
 * The check runs shortly after a node comes online, and is repeated while it finds
 * something.  Every node checks for itself.  The results are not stored on disk, because
 * a restart triggers a new check.
 *
 * The cluster has created the other databases alike, so it checks one of them only if its
 * collations have changed.  That takes a worker in that database.
 *
 * DDL reaches the nodes at slightly different times.  A background check therefore reports
 * only what it has also found in the previous round.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogarchive.h"
#include "commands/dbcommands.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/lwlock.h"

#include "consensus/commit_order/turn.h"
#include "base/util/util.h"
#include "base/launcher/launcher.h"
#include "config.h"
#include "match_private.h"

#define AREA_NAME		"multimaster mismatches"
#define MAX_MISMATCHES	64
#define SOON_MS			1000
#define REPEAT_MS		10000
#define BACKUP_RETRY_MS	60000
#define BACKUP_CHECK_MS	300000
/* for changes that no connection announces, such as roles altered in another database */
#define IDLE_MS			(3600 * 1000)

extern PGDLLEXPORT void mtm_match_main(Datum arg);

PG_FUNCTION_INFO_V1(mtm_mismatches);
PG_FUNCTION_INFO_V1(mtm_check_nodes);
PG_FUNCTION_INFO_V1(mtm_hba_restore_requested);

typedef struct Monitor
{
	LWLock	   *lock;			/* protects all fields */
	uint64		due_ms;			/* by the lease clock */
	uint64		adopt_after_ms;
	uint64		switch_after_ms;
	uint32		rebuilds;
	bool		restore_hba;	/* another node has asked for that */
	int			n;
	MtmMismatch mismatches[MAX_MISMATCHES];
} Monitor;

static Monitor *monitor;
static bool check_requested = false;

static void
init_area(void *memory)
{
	monitor = memory;
	monitor->lock = &GetNamedLWLockTranche(AREA_NAME)[0].lock;
	monitor->due_ms = PG_UINT64_MAX;
}

void
mtm_match_init(void)
{
	mtm_shared_area_add(AREA_NAME, sizeof(Monitor), 0, init_area);
	mtm_shared_locks_add(AREA_NAME, 1);
	mtm_collations_init();
	mtm_standbys_init();
	mtm_next_start_init();
}

/* ---- results ---- */

static List *
copy_mismatches(void)
{
	MtmMismatch *copy = palloc(sizeof(monitor->mismatches));
	List	   *list = NIL;
	int			n;

	LWLockAcquire(monitor->lock, LW_SHARED);
	n = mtm_my_id() != 0 ? monitor->n : 0;
	memcpy(copy, monitor->mismatches, n * sizeof(MtmMismatch));
	LWLockRelease(monitor->lock);
	for (int i = 0; i < n; i++)
		list = lappend(list, &copy[i]);
	return list;
}

List *
mtm_visible_mismatches(void)
{
	List	   *list = copy_mismatches();
	ListCell   *lc;

	foreach(lc, list)
	{
		MtmMismatch *mismatch = lfirst(lc);

		if (!mismatch->confirmed)
			list = foreach_delete_current(list, lc);
		else if (MyDatabaseId != mismatch->database)
		{
			const char *name = OidIsValid(MyDatabaseId) && mtm_db_count() > 0 ? get_database_name(mismatch->database) : NULL;

			/* users of another database may not see the names, and might use another encoding */
			strlcpy(mismatch->problem, "The nodes are not set up alike.", sizeof(mismatch->problem));
			snprintf(mismatch->remedy, sizeof(mismatch->remedy), "Connect to %s for details.",
					 name != NULL ? psprintf("database \"%s\"", name) : "the replicated database");
		}
	}
	return list;
}

int
mtm_mismatch_count(void)
{
	int			count = 0;

	LWLockAcquire(monitor->lock, LW_SHARED);
	for (int i = 0; i < monitor->n; i++)
		count += monitor->mismatches[i].confirmed;
	LWLockRelease(monitor->lock);
	return count;
}

static const MtmMismatch *
find_same(List *mismatches, const MtmMismatch *wanted)
{
	ListCell   *lc;

	foreach(lc, mismatches)
	{
		const MtmMismatch *mismatch = lfirst(lc);

		if (mismatch->database == wanted->database && strcmp(mismatch->problem, wanted->problem) == 0)
			return mismatch;
	}
	return NULL;
}

static void
schedule(int delay_ms)
{
	uint64		due_ms = mtm_lease_clock_ms() + delay_ms;

	LWLockAcquire(monitor->lock, LW_EXCLUSIVE);
	monitor->due_ms = Min(monitor->due_ms, due_ms);
	LWLockRelease(monitor->lock);
}

/* In the current database */
static void
schedule_here(int delay_ms)
{
	if (mtm_db_id() == MTM_DB_HOME)
		schedule(delay_ms);
	else
		mtm_launcher_schedule(MTM_WORKER_SETUP_CHECK, MyDatabaseId, delay_ms);
}

/* Replaces the results for the current database, and forgets those of dropped ones.  Returns the number of all. */
static int
store(List *found)
{
	const int	limit = mtm_db_is_home() ? MAX_MISMATCHES : MAX_MISMATCHES / 2;
	bool		drains = false;
	int			n = 0;

	LWLockAcquire(monitor->lock, LW_EXCLUSIVE);
	for (const MtmMismatch *old = monitor->mismatches; old < monitor->mismatches + monitor->n; old++)
	{
		if (old->database != MyDatabaseId && mtm_db_by_oid(old->database).id != MTM_DB_LOCAL)
			monitor->mismatches[n++] = *old;
	}
	for (int i = 0; i < list_length(found) && n < limit; i++)
		monitor->mismatches[n++] = *(MtmMismatch *) list_nth(found, i);
	for (int i = 0; i < n; i++)
		drains |= monitor->mismatches[i].drains;
	monitor->n = n;
	mtm_shared->collations_restrict = drains;
	LWLockRelease(monitor->lock);
	return n;
}

static void
publish(const MtmSurvey *survey, bool confirm)
{
	List	   *earlier = copy_mismatches();
	List	   *found = list_truncate(survey->mismatches, MAX_MISMATCHES);
	ListCell   *lc;

	foreach(lc, found)
	{
		MtmMismatch *mismatch = lfirst(lc);
		const MtmMismatch *same = find_same(earlier, mismatch);

		mismatch->drains = survey->should_drain;
		mismatch->confirmed |= confirm || same != NULL;
		if (!mismatch->confirmed)
			schedule_here(SOON_MS);
		else if (same == NULL || !same->confirmed)
			ereport(LOG,
					(errmsg("the nodes are not set up alike"),
					 errdetail_internal("%s", mismatch->problem),
					 errhint("%s", mismatch->remedy)));
	}

	schedule(store(found) > 0 ? REPEAT_MS : IDLE_MS);
	if (found != NIL || survey->incomplete)
		schedule_here(REPEAT_MS);
}

/* ---- in the background ---- */

/* Takes effect when the transaction ends: an earlier check would not see its changes. */
void
mtm_match_request_check(void)
{
	check_requested = true;
}

void
mtm_match_locks_released(void)
{
	if (check_requested)
		schedule_here(SOON_MS);
	check_requested = false;
}

bool
mtm_match_poll(void)
{
	/* 0 while the member is not online; a restart that falls between two polls changes its epoch */
	static uint64 seen[MTM_MAX_NODES + 1];
	static uint64 seen_config = 0;
	bool		serves = mtm_my_id() != 0 && mtm_serves() && !mtm_shared->stopping;
	bool		changed = false;
	bool		due;

	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		const MtmMemberStatus *member = &mtm_shared->member[id];
		uint64		now = serves && mtm_member_is_online(member) ? (uint64) member->epoch + 1 : 0;

		changed |= now != seen[id] && (now != 0 || mtm_shared->collations_restrict);
		seen[id] = now;
	}
	/* a rebuild is recorded before its node is dropped */
	if (serves && mtm_shared->config_index != seen_config && mtm_turn_applied() >= mtm_shared->config_index)
	{
		seen_config = mtm_shared->config_index;
		changed = true;
	}
	LWLockRelease(mtm_shared->status_lock);
	if (changed)
		schedule(SOON_MS);

	LWLockAcquire(monitor->lock, LW_SHARED);
	due = monitor->due_ms <= mtm_lease_clock_ms();
	LWLockRelease(monitor->lock);
	return serves && (due || mtm_standbys_are_due() || mtm_next_start_is_due());
}

uint32
mtm_rebuilds_last_seen(void)
{
	uint32		rebuilds;

	LWLockAcquire(monitor->lock, LW_SHARED);
	rebuilds = monitor->rebuilds;
	LWLockRelease(monitor->lock);
	return rebuilds;
}

static void
check_rebuilds(void)
{
	uint32		rebuilds = mtm_rebuilds_read(NULL, NULL);

	LWLockAcquire(monitor->lock, LW_EXCLUSIVE);
	monitor->rebuilds = rebuilds;
	LWLockRelease(monitor->lock);
	if (rebuilds != 0)
		schedule(REPEAT_MS);
}

bool
mtm_backups_are_automatic(void)
{
	return XLogArchivingActive() && strstr(XLogArchiveCommand, "mtm backup pgbackrest-push ") != NULL;
}

int64
mtm_backup_interval(void)
{
	const char *option = strstr(XLogArchiveCommand, " --every");
	const int	hours = option ? atoi(option + strcspn(option, "0123456789")) : 0;

	return hours > 0 ? (int64) hours * SECS_PER_HOUR : SECS_PER_DAY;
}

int64
mtm_backup_time(const char *record, const char *key)
{
	const char *value = mtm_find_text_value(record, key);
	const int64 at = value ? strtoll(value, NULL, 10) : 0;

	return at > 0 && at <= PG_UINT32_MAX ? at : 0;
}

/* Only an archived WAL file starts a backup, so an idle node must complete one whenever a backup is due. */
static void
check_backup(void)
{
	const char *record = mtm_read_text_file(MTM_BACKUP_RECORD);
	const char *state = mtm_find_text_value(record, "state");
	bool		done = state != NULL && strcmp(state, "done") == 0 && time(NULL) - mtm_backup_time(record, "started") < mtm_backup_interval();
	char		previous[MAXFNAMELEN];

	/* If the archiver is stuck, further files would only fill pg_wal. */
	XLogFileName(previous, GetWALInsertionTimeLine(), GetXLogWriteRecPtr() / wal_segment_size - 1, wal_segment_size);
	if (!done && !XLogArchiveIsReady(previous) && mtm_lease_clock_ms() >= monitor->switch_after_ms)
	{
		monitor->switch_after_ms = mtm_lease_clock_ms() + BACKUP_RETRY_MS;
		XLogRestorePoint("mtm backup"); /* an empty file is not switched */
		RequestXLogSwitch(false);
	}
	schedule(done ? BACKUP_CHECK_MS : BACKUP_RETRY_MS);
}

static void
check_access_rules(void)
{
	bool		restore;

	LWLockAcquire(monitor->lock, LW_EXCLUSIVE);
	restore = monitor->restore_hba;
	monitor->restore_hba = false;
	LWLockRelease(monitor->lock);
	if (restore)
		mtm_config_restore_hba(LOG);
	else
		mtm_config_admit(NULL, LOG);
}

static void
check_in_background(void)
{
	MtmSurvey	survey;

	if (mtm_db_is_home())
		check_access_rules();
	check_rebuilds();
	if (mtm_db_is_home() && mtm_backups_are_automatic())
		check_backup();
	if (mtm_db_is_home() && !mtm_config_spread())
		schedule(REPEAT_MS);
	if (!OidIsValid(mtm_collations_table()))
		return;
	survey = mtm_survey_nodes();
	publish(&survey, false);

	/* an attempt may scan large tables, so it takes a tenth of the time at most. */
	if (survey.should_adopt && mtm_lease_clock_ms() >= monitor->adopt_after_ms)
	{
		uint64		started_ms = mtm_lease_clock_ms();

		/* the scan must not make us hold locks or a snapshot */
		CommitTransactionCommand();
		StartTransactionCommand();
		mtm_survey_adopt();
		monitor->adopt_after_ms = started_ms + 10 * (mtm_lease_clock_ms() - started_ms);
	}
}

static void
run_check(void)
{
	MemoryContext context = CurrentMemoryContext;

	PG_TRY();
	{
		SetCurrentStatementStartTimestamp();
		StartTransactionCommand();
		pgstat_report_activity(STATE_RUNNING, "checking that the nodes are set up alike");
		check_in_background();
		CommitTransactionCommand();
	}
	PG_CATCH();
	{
		schedule_here(REPEAT_MS);
		PG_RE_THROW();
	}
	PG_END_TRY();
	MemoryContextSwitchTo(context);
}

void
mtm_match_check_if_due(void)
{
	MemoryContext context = CurrentMemoryContext;
	bool		due;

	LWLockAcquire(monitor->lock, LW_EXCLUSIVE);
	due = mtm_db_is_home() && monitor->due_ms <= mtm_lease_clock_ms();
	if (due)
		monitor->due_ms = mtm_lease_clock_ms() + IDLE_MS;
	LWLockRelease(monitor->lock);
	if (due)
		run_check();
	if (due || (mtm_db_is_home() && mtm_standbys_are_due()))
	{
		StartTransactionCommand();
		mtm_standbys_check();
		CommitTransactionCommand();
	}
	if (mtm_db_is_home() && mtm_next_start_is_due())
	{
		StartTransactionCommand();
		(void) mtm_next_start_check();
		CommitTransactionCommand();
	}
	MemoryContextSwitchTo(context);
}

void
mtm_match_main(Datum arg)
{
	mtm_launcher_connect(MTM_WORKER_SETUP_CHECK);
	if (mtm_serves() && mtm_objects_are_supported())
		run_check();
	else
		schedule_here(REPEAT_MS);
}

/* ---- SQL functions ---- */

void
mtm_match_check_caller(void)
{
	if (!superuser())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("must be superuser to check the nodes or adopt their collations")));
	mtm_require_node();
	if (!mtm_db_is_replicated())
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the current database is not replicated"),
				 errhint("Connect to database \"%s\".", mtm_shared->database)));
}

Datum
mtm_mismatches(PG_FUNCTION_ARGS)
{
	MtmRow		row;
	ListCell   *lc;

	mtm_require_loaded();
	mtm_rows_begin(&row, fcinfo);
	foreach(lc, mtm_visible_mismatches())
	{
		const MtmMismatch *mismatch = lfirst(lc);

		if (mismatch->node != 0)
			mtm_row_int(&row, "node_id", mismatch->node);
		mtm_row_text(&row, "problem", mismatch->problem);
		mtm_row_text(&row, "remedy", mismatch->remedy);
		mtm_rows_add(&row);
	}
	return (Datum) 0;
}

Datum
mtm_check_nodes(PG_FUNCTION_ARGS)
{
	MtmSurvey	survey;

	mtm_match_check_caller();
	survey = mtm_survey_nodes();
	if (survey.incomplete)
		ereport(WARNING,
				(errmsg("some online nodes were not checked because they are lagging or did not answer")));
	publish(&survey, true);
	return mtm_mismatches(fcinfo);
}

/* A replica trigger, with which "mtm config hba restore" reaches nodes that still have their links but refuse new logins */
Datum
mtm_hba_restore_requested(PG_FUNCTION_ARGS)
{
	mtm_require_loaded();
	LWLockAcquire(monitor->lock, LW_EXCLUSIVE);
	monitor->restore_hba = true;
	LWLockRelease(monitor->lock);
	schedule(0);
	return PointerGetDatum(NULL);
}
