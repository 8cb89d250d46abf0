/*-------------------------------------------------------------------------
 *
 * wal.c
 *		Rules about this server's WAL archiver and replication slots.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <sys/stat.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "pgstat.h"
#include "replication/slot.h"
#include "storage/fd.h"
#include "storage/spin.h"
#include "utils/guc.h"

#include "admin/setup_check/match.h"
#include "commands/slots/slots.h"
#include "diagnosis_private.h"

#define ARCHIVE_OVERDUE_US (10 * USECS_PER_MINUTE)

/*
 * PostgreSQL counts no failure if archive_command is empty, hangs, is killed or
 * cannot be found.  Detect these cases by a segment that was completed long ago,
 * with no success since.  The HTTP worker must call this at every tick.
 */
static bool
archiving_is_overdue(const PgStat_ArchiverStats *stats)
{
	static TimestampTz known_progress = -1;
	static XLogSegNo segment_at_progress;
	static TimestampTz nothing_due_at;

	/* A reset of the statistics can hide a success. */
	TimestampTz progress = stats->archived_count > 0 ? stats->last_archived_timestamp : stats->stat_reset_timestamp;
	XLogSegNo	segment = GetXLogWriteRecPtr() / wal_segment_size;
	TimestampTz now = mtm_steady_time();

	if (progress != known_progress)
	{
		known_progress = progress;
		segment_at_progress = segment;
	}
	if (segment == segment_at_progress)
		nothing_due_at = now;
	return now - nothing_due_at > ARCHIVE_OVERDUE_US;
}

/* A session has no such history, but unlike the health checks it may wait for the disk (D3). */
static const char *
oldest_overdue_file(void)
{
	DIR		   *dir = AllocateDir(XLOGDIR "/archive_status");
	const char *oldest = NULL;
	struct dirent *entry;

	while ((entry = ReadDirExtended(dir, XLOGDIR "/archive_status", DEBUG1)) != NULL)
	{
		const char *suffix = strrchr(entry->d_name, '.');
		struct stat st;

		if (suffix != NULL && strcmp(suffix, ".ready") == 0 && (oldest == NULL || strcmp(entry->d_name, oldest) < 0) &&
			stat(psprintf(XLOGDIR "/archive_status/%s", entry->d_name), &st) == 0 &&
			time(NULL) - st.st_mtime > ARCHIVE_OVERDUE_US / USECS_PER_SEC)
			oldest = pnstrdup(entry->d_name, suffix - entry->d_name);
	}
	FreeDir(dir);
	return oldest;
}

static void
diagnose_archiver(Findings *f)
{
	const char *wanted = GetConfigOption("mtm.archive_wanted", true, false);
	const PgStat_ArchiverStats *stats;
	const char *file = NULL;
	bool		overdue;

	if (!XLogArchivingActive())
	{
		if (wanted != NULL && strcmp(wanted, "on") == 0)
			mtm_problem(f, "archiving_off", MTM_RISK, f->my_id, "Node %d has not archived its WAL since it was rebuilt or upgraded.",
						f->my_id)->remedy =
				"Configure a new archive and take a base backup. If no archive is needed: ALTER SYSTEM RESET mtm.archive_wanted";
		return;
	}
	/* No transaction ends in the HTTP worker, so it would keep its first statistics for ever. */
	if (!f->logged_in)
		pgstat_clear_snapshot();
	stats = pgstat_fetch_stat_archiver();
	overdue = !f->logged_in && archiving_is_overdue(stats);
	if (stats->last_failed_timestamp > stats->last_archived_timestamp)
		file = stats->last_failed_wal;
	else if (f->logged_in)
		file = oldest_overdue_file();
	if (file != NULL || overdue)
		mtm_problem(f, "archiving_fails", MTM_RISK, f->my_id, "Node %d cannot archive %s: its backups fall behind, and pg_wal grows.",
					f->my_id, file ? psprintf("WAL file %s", file) : "its WAL")->remedy =
			"Check its archive_command, and see the archiver's error in its server log.";
}

/* Reads a file, so it is only for sessions (D3) */
static void
diagnose_backup(Findings *f)
{
	const char *record = mtm_backups_are_automatic() ? mtm_read_text_file(MTM_BACKUP_RECORD) : NULL;
	const char *state = mtm_find_text_value(record, "state");
	const char *started = mtm_find_text_value(record, "started");
	bool		failed;

	if (state == NULL || started == NULL || strcmp(state, "done") == 0)
		return;
	failed = strcmp(state, "running") != 0;
	if (failed || time(NULL) - strtoll(started, NULL, 10) > SECS_PER_DAY)
		mtm_problem(f, "backup_fails", MTM_RISK, f->my_id, "The last backup of node %d %s.", f->my_id,
					failed ? "failed" : "has not finished within a day")->remedy =
			"See " MTM_BACKUP_RECORD ".log in its data directory. To retry at once, run on its machine: mtm backup run --dir DIR";
}

/* The caller holds the slot's mutex */
static bool
slot_is_invalidated(const ReplicationSlot *slot)
{
#if PG_VERSION_NUM >= 160000
	return slot->data.invalidated != RS_INVAL_NONE;
#else
	return XLogRecPtrIsInvalid(slot->data.restart_lsn) && !XLogRecPtrIsInvalid(slot->data.invalidated_at);
#endif
}

/* The consumer of a failover slot may be on another node, and the reserve needs none */
static bool
is_advanced_by_cluster(const char *name, const List *failover_slots)
{
	ListCell   *lc;

	foreach(lc, failover_slots)
	{
		const MtmSlot *slot = lfirst(lc);

		if (strcmp(NameStr(slot->name), name) == 0)
			return slot->active && !slot->is_shadowed;
	}
	return mtm_failover_slots && strcmp(name, MTM_RESERVE_SLOT) == 0;
}

/* An active slot normally lags a little, so it counts only when it retains more than max_wal_size. */
static void
diagnose_slot(Findings *f, ReplicationSlot *slot, XLogRecPtr end, const List *failover_slots)
{
	NameData	name;
	XLogRecPtr	restart;
	uint64		retained;
	bool		lost;
	bool		active;
	const char *who;
	MtmProblem *problem;

	SpinLockAcquire(&slot->mutex);
	name = slot->data.name;
	restart = slot->data.restart_lsn;
	lost = slot_is_invalidated(slot);
	active = slot->active_pid != 0;
	SpinLockRelease(&slot->mutex);
	active = active || is_advanced_by_cluster(NameStr(name), failover_slots);

	retained = lost || XLogRecPtrIsInvalid(restart) || restart > end ? 0 : end - restart;
	f->result.retained_bytes = Max(f->result.retained_bytes, retained);
	if (!lost && retained <= (active ? (uint64) max_wal_size_mb * 1024 * 1024 : (uint64) wal_segment_size) &&
		(retained == 0 || GetWALAvailability(restart) != WALAVAIL_UNRESERVED))
		return;

	f->result.stalled_slots++;
	who = f->logged_in ? psprintf("Replication slot \"%s\"", NameStr(name)) : "A replication slot";
	if (lost)
		problem = mtm_problem(f, "slot_lost", MTM_RISK, f->my_id, "%s on node %d has lost WAL that its consumer needs.", who, f->my_id);
	else
		problem = mtm_problem(f, "slot_stalled", MTM_RISK, f->my_id, "%s on node %d is %s and retains %s of WAL.",
							  who, f->my_id, active ? "lagging" : "inactive", mtm_size_text(retained));
	if (strcmp(NameStr(name), MTM_RESERVE_SLOT) == 0)
	{
		problem->remedy = "Look for a long transaction on that node. Otherwise, increase max_wal_size to hold at least two minutes of WAL.";
		return;
	}
	problem->remedy = psprintf("Check its consumer. If the slot is not needed, run on that node: SELECT pg_drop_replication_slot('%s')",
							   f->logged_in ? NameStr(name) : "...");
}

void
mtm_diagnose_wal(Findings *f)
{
	XLogRecPtr	end = GetXLogInsertRecPtr();
	const List *failover_slots = mtm_slots_list();

	diagnose_archiver(f);
	if (f->logged_in && XLogArchivingActive())
		diagnose_backup(f);
	LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
	for (int i = 0; i < max_replication_slots; i++)
		if (ReplicationSlotCtl->replication_slots[i].in_use)
			diagnose_slot(f, &ReplicationSlotCtl->replication_slots[i], end, failover_slots);
	LWLockRelease(ReplicationSlotControlLock);
}
