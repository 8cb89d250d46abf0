/*-------------------------------------------------------------------------
 *
 * wal.c
 *		Rules about this server's WAL archiver, backups and replication slots, and the cluster's standbys.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <sys/stat.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "pgstat.h"
#include "replication/slot.h"
#include "replication/walsender.h"
#include "replication/walsender_private.h"
#include "storage/fd.h"
#include "storage/proc.h"
#include "storage/procarray.h"
#include "storage/spin.h"
#include "utils/acl.h"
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
				"Configure a new archive and take a base backup. If no archive is needed, run \"ALTER SYSTEM RESET mtm.archive_wanted\" on that node, "
				"then: SELECT pg_reload_conf()";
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

/* Updates *backup from the text of MTM_BACKUP_RECORD, which is NULL if there is none */
void
mtm_backup_assess(MtmBackup *backup, const char *record)
{
	const char *state = mtm_find_text_value(record, "state");
	const pg_time_t now = time(NULL);

	if (!mtm_backups_are_automatic() || RecoveryInProgress())
	{
		*backup = (MtmBackup) {0};
		return;
	}
	if (backup->expected_since == 0)
		backup->expected_since = now;
	backup->finished = mtm_backup_time(record, "finished");
	backup->running = state != NULL && strcmp(state, "running") == 0;
	backup->failed = backup->running ? now - mtm_backup_time(record, "started") > SECS_PER_DAY : state != NULL && strcmp(state, "done") != 0;
	backup->damaged = state != NULL && strcmp(state, "damaged") == 0;
	backup->overdue = now - SECS_PER_DAY > (backup->finished != 0 ? backup->finished + mtm_backup_interval() : backup->expected_since);
}

static void
diagnose_backup(Findings *f)
{
	const char *remedy = "See " MTM_BACKUP_RECORD ".log in its data directory. To retry at once, run on its machine: mtm backup run --dir DATADIR";
	MtmBackup  *backup = &f->result.resources.backup;

	/* A script may check the status right after a backup, before the next sample. */
	if (f->logged_in && !f->result.resources.unresponsive)
		mtm_backup_assess(backup, mtm_backups_are_automatic() ? mtm_read_text_file(MTM_BACKUP_RECORD) : NULL);
	if (backup->failed)
		mtm_problem(f, "backup_fails", MTM_RISK, f->my_id, "The last backup of node %d %s.", f->my_id,
					backup->running ? "has not finished within a day" : backup->damaged ? "has pages with wrong checksums" : "failed")->remedy =
			backup->damaged ? mtm_damaged_pages_remedy(f) : remedy;
	if (backup->overdue)
		mtm_problem(f, "backup_old", MTM_RISK, f->my_id, "Node %d has not completed a backup for %d hours.", f->my_id,
					(int) ((time(NULL) - (backup->finished != 0 ? backup->finished : backup->expected_since)) / SECS_PER_HOUR))->remedy = remedy;
}

static MtmWalReader *
add_reader(List **list, const char *kind, const char *state, uint64 bytes)
{
	MtmWalReader *reader = palloc(sizeof(MtmWalReader));

	*reader = (MtmWalReader) {.kind = kind,.state = state,.bytes = bytes};
	*list = lappend(*list, reader);
	return reader;
}

static void
list_standby(Findings *f, WalSnd *shared)
{
	const XLogRecPtr end = GetFlushRecPtr(NULL);
	const PGPROC *proc;
	WalSnd		sender;
	bool		replays;

	SpinLockAcquire(&shared->mutex);
	sender = *shared;
	SpinLockRelease(&shared->mutex);
	if (sender.state != WALSNDSTATE_CATCHUP && sender.state != WALSNDSTATE_STREAMING)
		return;
	/* a logical sender has a database, and is listed by its slot */
	if ((proc = BackendPidGetProc(sender.pid)) == NULL || OidIsValid(proc->databaseId))
		return;
	replays = !XLogRecPtrIsInvalid(sender.apply);
	add_reader(&f->result.standbys, replays ? "standby" : "receiver", sender.state == WALSNDSTATE_CATCHUP ? "catchup" : "streaming",
			   end - Min(end, replays ? sender.apply : sender.sentPtr));
}

void
mtm_diagnose_standbys(Findings *f)
{
	ListCell   *lc;

	foreach(lc, mtm_standbys())
	{
		const MtmStandby *s = lfirst(lc);
		const char *who = f->logged_in ? psprintf("Standby \"%s\"", s->name) : "A standby";
		MtmProblem *problem;

		/* It may have been removed since the last check. */
		if (s->state == MTM_STANDBY_FOLLOWS || (f->logged_in && !OidIsValid(get_role_oid(s->name, true))))
			continue;
		if (s->state == MTM_STANDBY_ORPHANED)
			problem = mtm_problem(f, "standby_orphaned", MTM_RISK, 0, "%s has lost its source: node %d was dropped or replaced.", who, s->source);
		else if (s->state == MTM_STANDBY_DISCONNECTED)
			problem = mtm_problem(f, "standby_disconnected", MTM_RISK, 0, "%s is not connected to its source, node %d.", who, s->source);
		else if (s->state == MTM_STANDBY_FROZEN)
			problem = mtm_problem(f, "standby_frozen", MTM_RISK, 0, "%s has stopped replaying the WAL of node %d.", who, s->source);
		else
			problem = mtm_problem(f, "standby_behind", MTM_RISK, 0, "%s is more than 5 minutes behind node %d.", who, s->source);
		problem->remedy = s->state == MTM_STANDBY_ORPHANED || !f->members[s->source].connected ?
			"To give it another source, run on its machine: mtm standby move --dir DATADIR --from CONNINFO" :
			"To find the cause, run on its machine: mtm standby verify --dir DATADIR";
		problem->if_lost = psprintf("mtm standby forget %s%s", f->logged_in ? s->name : "NAME", f->target);
		f->result.failing_standbys++;
	}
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

/* The consumer of a failover slot may be on another node, and the reserve needs none.  Corrects *unread for the former. */
static bool
is_advanced_by_cluster(const char *name, const List *failover_slots, uint64 *unread)
{
	ListCell   *lc;

	foreach(lc, failover_slots)
	{
		const MtmSlot *slot = lfirst(lc);

		if (strcmp(NameStr(slot->name), name) != 0 || slot->is_shadowed)
			continue;
		if (slot->lag_bytes >= 0)
			*unread = Min(*unread, (uint64) slot->lag_bytes);
		return slot->active;
	}
	return mtm_failover_slots && strcmp(name, MTM_RESERVE_SLOT) == 0;
}

/*
 * A slot that is in use normally retains some WAL, so it counts only above max_wal_size.  A consumer that polls or
 * reconnects leaves its slot inactive, but with little WAL that it has not read.
 */
static void
diagnose_slot(Findings *f, ReplicationSlot *slot, XLogRecPtr end, const List *failover_slots)
{
	NameData	name;
	XLogRecPtr	restart;
	uint64		retained;
	uint64		unread;
	bool		lost;
	bool		active;
	const char *who;
	MtmWalReader *reader;
	MtmProblem *problem;

	SpinLockAcquire(&slot->mutex);
	name = slot->data.name;
	restart = slot->data.restart_lsn;
	unread = end - Min(end, Max(restart, slot->data.confirmed_flush));
	lost = slot_is_invalidated(slot);
	active = slot->active_pid != 0;
	SpinLockRelease(&slot->mutex);
	active = active || is_advanced_by_cluster(NameStr(name), failover_slots, &unread);

	retained = lost || XLogRecPtrIsInvalid(restart) || restart > end ? 0 : end - restart;
	f->result.retained_bytes = Max(f->result.retained_bytes, retained);
	reader = add_reader(&f->result.slots, strcmp(NameStr(name), MTM_RESERVE_SLOT) == 0 ? "reserve" : SlotIsLogical(slot) ? "logical" : "physical",
						lost ? "lost" : active ? "active" : "inactive", retained);
	if (!lost && retained <= (uint64) max_wal_size_mb * 1024 * 1024 && (active || Min(retained, unread) <= (uint64) wal_segment_size) &&
		(retained == 0 || GetWALAvailability(restart) != WALAVAIL_UNRESERVED))
		return;

	reader->at_risk = true;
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
	diagnose_backup(f);
	for (int i = 0; i < max_wal_senders; i++)
		list_standby(f, &WalSndCtl->walsnds[i]);
	LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
	for (int i = 0; i < max_replication_slots; i++)
		if (ReplicationSlotCtl->replication_slots[i].in_use)
			diagnose_slot(f, &ReplicationSlotCtl->replication_slots[i], end, failover_slots);
	LWLockRelease(ReplicationSlotControlLock);
}
