/*-------------------------------------------------------------------------
 *
 * risks.c
 *		Threats to backups and redundancy on a node that is otherwise healthy.
 *
 * The thresholds are those of "mtm status" (cli/status/wal_consumers.c).  Everything comes
 * from shared memory, so a failing disk cannot block the health checks.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "pgstat.h"
#include "replication/slot.h"
#include "storage/spin.h"
#include "utils/guc.h"

#include "admin/setup_check/match.h"
#include "http_private.h"

#define ARCHIVE_OVERDUE_US (10 * USECS_PER_MINUTE)

/*
 * PostgreSQL counts no failure if archive_command is empty, hangs, is killed or
 * cannot be found.  Detect these cases by a segment that was completed long ago,
 * with no success since.  This must be called for every snapshot.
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

static bool
archiving_fails(void)
{
	const char *wanted = GetConfigOption("mtm.archive_wanted", true, false);
	const PgStat_ArchiverStats *stats;
	bool		fails;

	if (!XLogArchivingActive())
		return wanted != NULL && strcmp(wanted, "on") == 0;
	stats = pgstat_fetch_stat_archiver();
	fails = archiving_is_overdue(stats) || stats->last_failed_timestamp > stats->last_archived_timestamp;
	pgstat_clear_snapshot();
	return fails;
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

static void
read_slots(HttpRisks *risks)
{
	XLogRecPtr	end = GetXLogInsertRecPtr();

	LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
	for (int i = 0; i < max_replication_slots; i++)
	{
		ReplicationSlot *slot = &ReplicationSlotCtl->replication_slots[i];
		XLogRecPtr	restart;
		uint64		retained;
		uint64		limit;
		bool		lost;

		if (!slot->in_use)
			continue;
		SpinLockAcquire(&slot->mutex);
		restart = slot->data.restart_lsn;
		lost = slot_is_invalidated(slot);
		limit = slot->active_pid != 0 ? (uint64) max_wal_size_mb * 1024 * 1024 : wal_segment_size;
		SpinLockRelease(&slot->mutex);

		retained = lost || XLogRecPtrIsInvalid(restart) || restart > end ? 0 : end - restart;
		risks->retained_bytes = Max(risks->retained_bytes, retained);
		risks->stalled_slots += lost || retained > limit;
	}
	LWLockRelease(ReplicationSlotControlLock);
}

HttpRisks
mtm_http_risks(const HttpSnapshot *s)
{
	HttpRisks	risks = {0};

	if (s->standby || s->my_id == 0)
		return risks;
	risks.archiving_fails = archiving_fails();
	read_slots(&risks);
	risks.rebuilds = mtm_rebuilds_last_seen();
	for (int id = 1; id <= MTM_MAX_NODES; id++)
		if (s->member[id].id != 0 && !s->member[id].learner)
			risks.rebuilds &= ~(1U << id);
	return risks;
}

bool
mtm_http_at_risk(const HttpRisks *risks)
{
	return risks->archiving_fails || risks->stalled_slots > 0 || risks->rebuilds != 0;
}

char *
mtm_http_risk_sentences(const HttpRisks *risks)
{
	StringInfoData text;

	initStringInfo(&text);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
		if (risks->rebuilds & (1U << id))
			appendStringInfo(&text, " The rebuild of node %d has not finished.", id);
	if (risks->archiving_fails)
		appendStringInfoString(&text, " This node is not archiving its WAL.");
	if (risks->stalled_slots > 0)
		appendStringInfoString(&text, " A replication slot on this node is holding back WAL or has lost it.");
	if (text.len > 0)
		appendStringInfoString(&text, " Run mtm status for details.");
	return text.data;
}
