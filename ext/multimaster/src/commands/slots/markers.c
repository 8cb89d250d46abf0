/*-------------------------------------------------------------------------
 *
 * markers.c
 *		Writes and reads the WAL records that tie changes to log entries (S2).
 *
 * They are XLOG_NOOP records, which recovery and other consumers ignore.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xloginsert.h"
#include "access/xlogutils.h"
#include "catalog/pg_control.h"

#include "base/compat/proc.h"
#include "slots_private.h"

/* The first entry of a batch needs no record of its own */
static MtmMarker first;
static LocalTransactionId first_lxid = InvalidLocalTransactionId;
static uint64 later_entry;		/* the current one of that batch, unless it is the first */
static uint64 last_commit = 0;

static XLogRecPtr
write_noop(void *data, int len)
{
	XLogBeginInsert();
	XLogRegisterData(data, len);
	return XLogInsert(RM_XLOG_ID, XLOG_NOOP);
}

void
mtm_slots_mark_entry(uint64 index, TimestampTz commit_time, bool is_first)
{
	MtmMarker	marker = {.entry = index,.commit_time = commit_time,.database = MyDatabaseId};

	later_entry = is_first ? 0 : index;
	if (is_first)
	{
		first = marker;
		first_lxid = mtm_proc_lxid(MyProc);
		return;
	}
	marker.xid = GetCurrentTransactionId();
	(void) write_noop(&marker, sizeof(marker));
}

void
mtm_slots_mark_commit(uint64 index, TimestampTz commit_time)
{
	MtmMarker	marker = {.entry = index,.commit_time = commit_time,.database = MyDatabaseId};

	if (!mtm_failover_slots)
		return;
	if (LocalTransactionIdIsValid(first_lxid) && first_lxid == mtm_proc_lxid(MyProc))
		marker = first;
	first_lxid = InvalidLocalTransactionId;
	marker.before = mtm_turn_applied();
	marker.after = last_commit = index;
	marker.xid = GetTopTransactionIdIfAny();
	Assert(marker.before < marker.entry && marker.entry <= marker.after);
	(void) write_noop(&marker, sizeof(marker));
}

uint64
mtm_marker_last_commit(void)
{
	return last_commit;
}

uint64
mtm_marker_flush(void)
{
	uint64		applied = mtm_turn_applied();

	XLogFlush(write_noop(&applied, sizeof(applied)));
	return applied;
}

void
mtm_note_write(const char *hint)
{
	const size_t len = strlen(hint) + 1;
	MtmMarker  *note = palloc0(sizeof(MtmMarker) + len);

	note->entry = first_lxid == mtm_proc_lxid(MyProc) ? later_entry : 0;
	note->database = MyDatabaseId;
	note->xid = GetTopTransactionId();
	memcpy(note + 1, hint, len);
	(void) write_noop(note, (int) (sizeof(MtmMarker) + len));
	pfree(note);
}

/* The flushed WAL can end inside a record, and nobody else might flush the rest for many seconds */
static int
read_page(XLogReaderState *reader, XLogRecPtr page, int len, XLogRecPtr record, char *buffer)
{
	XLogFlush(page + len);
	return read_local_xlog_page(reader, page, len, record, buffer);
}

XLogReaderRoutine mtm_slot_wal_routine = {.page_read = read_page,.segment_open = wal_segment_open,.segment_close = wal_segment_close};

static uint32
noop_length(XLogReaderState *reader)
{
	return XLogRecGetRmid(reader) == RM_XLOG_ID && (XLogRecGetInfo(reader) & ~XLR_INFO_MASK) == XLOG_NOOP ? XLogRecGetDataLen(reader) : 0;
}

const MtmMarker *
mtm_marker_of(XLogReaderState *reader)
{
	return noop_length(reader) == sizeof(MtmMarker) ? (const MtmMarker *) XLogRecGetData(reader) : NULL;
}

const MtmMarker *
mtm_note_of(XLogReaderState *reader)
{
	const uint32 len = noop_length(reader);

	return len > sizeof(MtmMarker) && XLogRecGetData(reader)[len - 1] == '\0' ? (const MtmMarker *) XLogRecGetData(reader) : NULL;
}

bool
mtm_marker_read(XLogReaderState *reader, MtmMarker *commit)
{
	const MtmMarker *marker;
	char	   *error;
	uint8		operation;

	CHECK_FOR_INTERRUPTS();
	if (XLogReadRecord(reader, &error) == NULL)
		elog(ERROR, "could not read WAL at %X/%X: %s", LSN_FORMAT_ARGS(reader->EndRecPtr), error ? error : "no record");
	marker = mtm_marker_of(reader);
	if (marker != NULL && marker->after != 0)
		*commit = *marker;
	if (XLogRecGetRmid(reader) != RM_XACT_ID || commit->after == 0)
		return false;
	operation = XLogRecGetInfo(reader) & XLOG_XACT_OPMASK;
	/* base/node/position.c, P6 */
	if (operation == XLOG_XACT_COMMIT_PREPARED)
		return XLogRecGetOrigin(reader) == mtm_shared->origin;
	return operation == XLOG_XACT_COMMIT && XLogRecGetXid(reader) == commit->xid;
}

uint64
mtm_marker_index_of_slot(void)
{
	/* The answer if no commit follows the slot's position.  Only the second value covers a commit that is just ending. */
	const uint64 visible = mtm_turn_applied();
	const uint64 recorded = mtm_position_applied(mtm_shared->origin);
	uint64		index = Max(visible, recorded);
	const XLogRecPtr end = write_noop(&index, sizeof(index));
	XLogReaderState *reader = XLogReaderAllocate(wal_segment_size, NULL, &mtm_slot_wal_routine, NULL);
	MtmMarker	commit = {0};

	if (reader == NULL)
		ereport(ERROR, (errcode(ERRCODE_OUT_OF_MEMORY), errmsg("out of memory")));
	XLogFlush(end);
	XLogBeginRead(reader, MyReplicationSlot->data.restart_lsn);
	while (reader->EndRecPtr < end)
	{
		if (!mtm_marker_read(reader, &commit))
			continue;
		if (reader->ReadRecPtr >= MyReplicationSlot->data.confirmed_flush)
		{
			index = commit.before;
			break;
		}
		index = Max(index, commit.after);
	}
	XLogReaderFree(reader);
	/* 0 is reserved for converted slots, and a log does not begin with a transaction */
	return Max(index, 1);
}
