/*-------------------------------------------------------------------------
 *
 * position.c
 *		Up to which log entry recovery finds the database.
 *
 * The position has to be durable with the commit itself: an entry that was applied
 * must not be applied again, nor one be left out.
 *
 * P1. The progress of a replication origin is the position.  Commit records of the
 *	   applier carry it.  In the memory of a running server it is always exact, and
 *	   so it is after a clean shutdown.
 * P2. With wal_level = logical there may be subscribers that ask for changes without
 *	   an origin.  These are to get what this node's own clients write, also when
 *	   the applier commits it after a crash or a cancel.  Such a commit record
 *	   has no origin.  Before it, under the same transaction id, stands a note:
 *	   the index and that id, as the progress of another origin.  The entry is applied
 *	   if the transaction has committed.
 * P3. There are two notes, written in turns, so that the one of the last commit stays
 *	   until the next is there.  One whose transaction fails is overwritten by the next
 *	   one; the applier does that entry, and P1 holds for it.
 * P4. A note has room for the low half of the index only, and its transaction id means
 *	   something for a limited time.  So the position is settled when the server has
 *	   started, and every SETTLE_ENTRIES: the WAL says it by P1, and the notes go.
 * P5. An earlier release reads P1 only.  So there are no notes before the SQL objects
 *	   are those of NOTES_SINCE.
 * P6. What PREPARE TRANSACTION and COMMIT PREPARED write has an origin in any case: a
 *	   subscriber gets both, or neither.
 *
 * The notes' origins have numbers of their own, from the end that PostgreSQL never gets
 * to: the consensus worker needs them, and cannot read the catalog where their names are.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/table.h"
#include "access/transam.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "access/xloginsert.h"
#include "catalog/indexing.h"
#include "catalog/pg_replication_origin.h"
#include "storage/proc.h"
#include "storage/procarray.h"
#include "utils/builtins.h"
#include "utils/rel.h"
#include "utils/timestamp.h"

#include "base/util/util.h"
#include "position.h"
#include "shared.h"

#define SETTLE_ENTRIES	(UINT64CONST(1) << 20)
#define NOTES_SINCE		10300
#define PREPARE_PERIOD_MS 10000

typedef struct Note
{
	RepOriginId origin;
	const char *name;
} Note;

static const Note notes[] = {
	{PG_UINT16_MAX - 1, MTM_ORIGIN_NAME " note 1"},
	{PG_UINT16_MAX - 2, MTM_ORIGIN_NAME " note 2"},
};

typedef struct Position
{
	/* Written by the applier, read without lock */
	volatile bool has_notes;
	/* Of who is in its turn (turn.c, T1), without lock */
	int			last;			/* note of the last commit that has one */
	uint64		settled;
} Position;

static Position *position = NULL;

static void
area_init(void *memory)
{
	position = memory;
}

void
mtm_position_init(void)
{
	mtm_shared_area_add("multimaster position", sizeof(Position), 0, area_init);
}

static bool
has_committed(TransactionId xid)
{
	/* in this order: on a standby, it is visible then */
	return !TransactionIdIsInProgress(xid) && TransactionIdDidCommit(xid);
}

uint64
mtm_position_applied(RepOriginId origin)
{
	uint64		progress[lengthof(notes)];
	uint64		settled;
	uint64		applied;

	/* settling writes them in the other order */
	for (int i = 0; i < lengthof(notes); i++)
		progress[i] = (uint64) replorigin_get_progress(notes[i].origin, false);
	settled = applied = (uint64) replorigin_get_progress(origin, false);

	for (int i = 0; i < lengthof(notes); i++)
	{
		/* P4 */
		int32		ahead = (int32) ((uint32) (progress[i] >> 32) - (uint32) settled);

		if (progress[i] != 0 && ahead > 0 && settled + ahead > applied &&
			has_committed((TransactionId) progress[i]))
			applied = settled + ahead;
	}
	return applied;
}

static void
clear_notes(void)
{
	for (int i = 0; i < lengthof(notes); i++)
	{
		if (replorigin_get_progress(notes[i].origin, false) != InvalidXLogRecPtr)
			replorigin_advance(notes[i].origin, InvalidXLogRecPtr, InvalidXLogRecPtr, true, true);
	}
}

void
mtm_position_settle(RepOriginId origin, uint64 applied)
{
	replorigin_advance(origin, (XLogRecPtr) applied, InvalidXLogRecPtr, false, true);
	clear_notes();
	position->settled = applied;
}

void
mtm_position_reset(RepOriginId origin)
{
	if (replorigin_get_progress(origin, false) != InvalidXLogRecPtr)
		replorigin_advance(origin, InvalidXLogRecPtr, XactLastRecEnd, true, true);
	clear_notes();
}

/* ---- the notes' origins ---- */

static void
create_origin(Relation rel, const Note *note)
{
	Datum		values[Natts_pg_replication_origin] = {0};
	bool		nulls[Natts_pg_replication_origin] = {0};
	HeapTuple	tuple;

	values[Anum_pg_replication_origin_roident - 1] = ObjectIdGetDatum(note->origin);
	values[Anum_pg_replication_origin_roname - 1] = CStringGetTextDatum(note->name);
	tuple = heap_form_tuple(RelationGetDescr(rel), values, nulls);
	CatalogTupleInsert(rel, tuple);
	heap_freetuple(tuple);
}

static bool
prepare_notes(void)
{
	Relation	rel;

	if (mtm_release_of_objects() < NOTES_SINCE)
		return false;			/* P5 */

	rel = table_open(ReplicationOriginRelationId, ExclusiveLock);
	for (int i = 0; i < lengthof(notes); i++)
	{
		RepOriginId found = replorigin_by_name(notes[i].name, true);

		if (found == InvalidRepOriginId)
			create_origin(rel, &notes[i]);
		else if (found != notes[i].origin)
			ereport(ERROR,
					(errcode(ERRCODE_DUPLICATE_OBJECT),
					 errmsg("replication origin \"%s\" was not made by multimaster", notes[i].name),
					 errhint("Drop it with pg_replication_origin_drop().")));
		/* takes one of the places that there are for the progress of origins */
		if (replorigin_get_progress(notes[i].origin, false) == InvalidXLogRecPtr)
			replorigin_advance(notes[i].origin, InvalidXLogRecPtr, InvalidXLogRecPtr, true, false);
	}
	table_close(rel, NoLock);
	return true;
}

void
mtm_position_prepare(void)
{
	static TimestampTz tried_at = 0;
	static bool reported = false;
	MemoryContext context = CurrentMemoryContext;

	if (!XLogLogicalInfoActive() || position->has_notes ||
		!TimestampDifferenceExceeds(tried_at, mtm_steady_time(), PREPARE_PERIOD_MS))
		return;
	tried_at = mtm_steady_time();
	PG_TRY();
	{
		bool		ready;

		StartTransactionCommand();
		ready = prepare_notes();
		CommitTransactionCommand();
		position->has_notes = ready;
	}
	PG_CATCH();
	{
		ErrorData  *error;

		MemoryContextSwitchTo(context);
		error = CopyErrorData();
		FlushErrorState();
		LWLockReleaseAll();
		AbortOutOfAnyTransaction();
		if (!reported)
			ereport(LOG,
					(errmsg("changes of this node's clients carry a replication origin: %s", error->message),
					 errdetail("Subscribers that ask for changes without an origin do not get them."),
					 errhint("Set %s at least 2 higher.", MTM_ORIGINS_SETTING)));
		reported = true;
		FreeErrorData(error);
	}
	PG_END_TRY();
	MemoryContextSwitchTo(context);
}

void
mtm_position_drop_notes(void)
{
	position->has_notes = false;
	for (int i = 0; i < lengthof(notes); i++)
	{
		if (replorigin_by_name(notes[i].name, true) == notes[i].origin)
			replorigin_drop_by_name(notes[i].name, true, false);
	}
}

/* ---- in the turn ---- */

void
mtm_position_begin(RepOriginId origin, uint64 index)
{
	if (position->has_notes && index - position->settled > SETTLE_ENTRIES)
		mtm_position_settle(origin, index - 1);
}

bool
mtm_position_note(uint64 index, TransactionId xid)
{
	xl_replorigin_set record = {0};

	if (!position->has_notes || !TransactionIdIsValid(xid))
		return false;
	record.node_id = notes[1 - position->last].origin;	/* P3 */
	record.remote_lsn = (XLogRecPtr) (index << 32 | xid);
	record.force = true;

	/*
	 * A checkpoint whose redo pointer is past the record must save the note, so it
	 * has to wait until the note is in memory too.
	 */
	Assert((MyProc->delayChkptFlags & DELAY_CHKPT_START) == 0);
	MyProc->delayChkptFlags |= DELAY_CHKPT_START;
	PG_TRY();
	{
		XLogRecPtr	lsn;

		XLogBeginInsert();
		XLogRegisterData((char *) &record, sizeof(record));
		lsn = XLogInsert(RM_REPLORIGIN_ID, XLOG_REPLORIGIN_SET);

		/*
		 * A checkpoint flushes the WAL up to lsn before it saves the note.  Else
		 * recovery could find a note whose transaction id is given out once more.
		 */
		replorigin_advance(record.node_id, record.remote_lsn, lsn, true, false);
	}
	PG_FINALLY();
	{
		MyProc->delayChkptFlags &= ~DELAY_CHKPT_START;
	}
	PG_END_TRY();
	return true;
}

/* In a callback of the commit: nothing here can fail */
void
mtm_position_noted(uint64 index, XLogRecPtr commit_lsn)
{
	position->last = 1 - position->last;
	replorigin_session_advance((XLogRecPtr) index, commit_lsn);
}
