/*-------------------------------------------------------------------------
 *
 * flush.c
 *		Flushes the local WAL for those who read it.
 *
 * Replicated transactions commit asynchronously in the local WAL, because they are durable
 * elsewhere.  But WAL senders and logical decoding only read what is flushed.
 *
 * F1. A session flushes its commit record if it waits for a synchronous standby, or if the
 *	   database has a logical slot.  It does so after its turn, so commits share flushes.
 * F2. A function that reports the WAL position or reads a slot first flushes all that is
 *	   committed here, whichever node wrote it.  So does VACUUM, which marks a page
 *	   all-visible only if the commits are on disk.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "miscadmin.h"
#include "replication/slot.h"
#include "replication/syncrep.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"

#include "base/compat/patch.h"
#include "commands/slots/slots.h"
#include "wal.h"

bool
mtm_wal_waits_for_standbys(void)
{
	return SyncRepRequested() && SyncRepStandbyNames != NULL && SyncRepStandbyNames[0] != '\0';
}

/* No lock is needed: a slot that is being created starts after the transactions that run now. */
static bool
database_has_logical_slot(void)
{
	for (int i = 0; XLogLogicalInfoActive() && i < max_replication_slots; i++)
	{
		const ReplicationSlot *slot = &ReplicationSlotCtl->replication_slots[i];

		/* with failover slots, every node has slots that no consumer reads there */
		if (slot->in_use && slot->data.database == MyDatabaseId &&
			(!mtm_failover_slots || (slot->active_pid != 0 && strcmp(NameStr(slot->data.name), MTM_RESERVE_SLOT) != 0)))
			return true;
	}
	return false;
}

/* F1 */
bool
mtm_wal_commit_needs_flush(void)
{
	return mtm_wal_waits_for_standbys() ||
		(synchronous_commit > SYNCHRONOUS_COMMIT_OFF && database_has_logical_slot());
}

/* After a record that fills its page, the insert position is past a header that is not written yet. */
void
mtm_wal_flush_commits(void)
{
	XLogRecPtr	lsn = GetXLogInsertRecPtr();

	if (XLogSegmentOffset(lsn, wal_segment_size) == SizeOfXLogLongPHD)
		lsn -= SizeOfXLogLongPHD;
	else if (lsn % XLOG_BLCKSZ == SizeOfXLogShortPHD)
		lsn -= SizeOfXLogShortPHD;
	XLogFlush(lsn);
}

/*
 * F2.  A trigger or a column default may call these functions for every row, so a statement
 * flushes again only after a commit of its own.
 */
static void
flush_once(void)
{
	static TimestampTz statement = 0;
	static XLogRecPtr own_commit = InvalidXLogRecPtr;

	if (mtm_my_id() == 0 || RecoveryInProgress() ||
		(statement == GetCurrentStatementStartTimestamp() && own_commit == XactLastCommitEnd))
		return;
	mtm_wal_flush_commits();
	statement = GetCurrentStatementStartTimestamp();
	own_commit = XactLastCommitEnd;
}

#define DEFINE_FLUSHING(function) \
	static Datum \
	flushing_##function(PG_FUNCTION_ARGS) \
	{ \
		flush_once(); \
		return function(fcinfo); \
	}

DEFINE_FLUSHING(pg_current_wal_lsn)
DEFINE_FLUSHING(pg_current_wal_flush_lsn)
DEFINE_FLUSHING(pg_logical_slot_get_changes)
DEFINE_FLUSHING(pg_logical_slot_peek_changes)
DEFINE_FLUSHING(pg_logical_slot_get_binary_changes)
DEFINE_FLUSHING(pg_logical_slot_peek_binary_changes)
DEFINE_FLUSHING(pg_replication_slot_advance)

#define USE_FLUSHING(oid, function) mtm_patch_builtin(oid, function, flushing_##function)

void
mtm_wal_flush_init(void)
{
	USE_FLUSHING(F_PG_CURRENT_WAL_LSN, pg_current_wal_lsn);
	USE_FLUSHING(F_PG_CURRENT_WAL_FLUSH_LSN, pg_current_wal_flush_lsn);
	USE_FLUSHING(F_PG_LOGICAL_SLOT_GET_CHANGES, pg_logical_slot_get_changes);
	USE_FLUSHING(F_PG_LOGICAL_SLOT_PEEK_CHANGES, pg_logical_slot_peek_changes);
	USE_FLUSHING(F_PG_LOGICAL_SLOT_GET_BINARY_CHANGES, pg_logical_slot_get_binary_changes);
	USE_FLUSHING(F_PG_LOGICAL_SLOT_PEEK_BINARY_CHANGES, pg_logical_slot_peek_binary_changes);
	USE_FLUSHING(F_PG_REPLICATION_SLOT_ADVANCE, pg_replication_slot_advance);
}
