/*-------------------------------------------------------------------------
 *
 * decoder.c
 *		Shows the output plugin one transaction per log entry, at cluster positions (S1).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/namespace.h"
#include "replication/decode.h"
#include "replication/snapbuild.h"
#include "utils/builtins.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/varlena.h"

#include "slots_private.h"

/* So many changes fit between the ends of two entries */
#define MAX_ORDINAL		65534

/* An entry's marker is queued as a message with an odd LSN, which no user's message can have */
#define MARKER_BIT		1

StaticAssertDecl((MAX_ORDINAL + 1) * MTM_MAX_NODES < (1 << 20), "the changes of an entry must lie below its commit");

static struct
{
	OutputPluginCallbacks plugin;
	MemoryContext context;
	MtmMarker	commit;			/* the last commit marker */
	MtmMarker	current;		/* the entry being decoded; zeroes in a transaction of this node alone */
	uint64		done;
	bool		is_open;		/* the plugin has seen its BEGIN */
	uint64		ordinal;
	uint64		borrowed;		/* so many of its changes lie before the end of the previous entry (S9) */
	uint64		first_sent;
	uint64		sending;		/* the entry that was last shown to the plugin */
	uint64		limit;			/* the last entry to send */
	List	   *notes;			/* of the transactions in progress, in WAL order */

	/* S6 */
	bool		in_old_wal;
	XLogRecPtr	skip_before;
	XLogRecPtr	markers_since;
	XLogRecPtr	converted_by;

	/* S8 */
	bool		hides_rows;
	bool		is_restricted;
	List	   *partitioned;

	Oid			own_schema;
	List	   *local_tables;
	bool		knows_local_tables;
	List	   *warned;
}			decoder;

/* ---- what is left out ---- */

static void
add_oid(List **list, Oid oid)
{
	MemoryContext caller = MemoryContextSwitchTo(decoder.context);

	*list = lappend_oid(*list, oid);
	MemoryContextSwitchTo(caller);
}

static void
read_local_table(const Datum *values)
{
	add_oid(&decoder.local_tables,
			get_relname_relid(NameStr(*DatumGetName(values[1])), get_namespace_oid(NameStr(*DatumGetName(values[0])), true)));
}

/* The list cannot be read with a historic snapshot, and the caches must not mix both kinds */
static void
load_local_tables(void)
{
	const bool	needs_transaction = !IsTransactionState();
	MemoryContext caller = CurrentMemoryContext;

	decoder.local_tables = list_truncate(decoder.local_tables, 0);
	if (needs_transaction)
	{
		StartTransactionCommand();
		XactIsoLevel = XACT_READ_COMMITTED;
	}
	InvalidateSystemCaches();
	decoder.own_schema = get_namespace_oid("mtm", false);
	mtm_slots_scan("local_tables", read_local_table);
	if (needs_transaction)
		CommitTransactionCommand();
	InvalidateSystemCaches();
	MemoryContextSwitchTo(caller);
	decoder.knows_local_tables = true;
}

static void
warn_once(Relation rel)
{
	if (list_member_oid(decoder.warned, RelationGetRelid(rel)))
		return;
	add_oid(&decoder.warned, RelationGetRelid(rel));
	ereport(WARNING,
			(errmsg("failover slots leave out the changes of local table \"%s\"", RelationGetRelationName(rel)),
			 errhint(LOCAL_SLOTS_HINT)));
}

static bool
is_sent(Relation rel)
{
	if (RelationGetNamespace(rel) == decoder.own_schema)
	{
		decoder.knows_local_tables &= strcmp(RelationGetRelationName(rel), "local_tables") != 0;
		return false;
	}
	if (decoder.in_old_wal || (decoder.current.entry != 0 && !list_member_oid(decoder.local_tables, RelationGetRelid(rel))))
		return true;
	warn_once(rel);
	return false;
}

/* S8.  The catalogs are those of the hint's time. */
static void
take_hint(char *hint)
{
	List	   *name;

	if (hint[0] == HINT_HIDE || hint[0] == HINT_SHOW)
		decoder.hides_rows = hint[0] == HINT_HIDE;
	else if (hint[0] == HINT_RESTRICT)
		decoder.is_restricted = true;
	else if (hint[0] == HINT_PARTITIONED && SplitIdentifierString(hint + 1, '.', &name) && list_length(name) == 2)
		add_oid(&decoder.partitioned, get_relname_relid(lsecond(name), get_namespace_oid(linitial(name), true)));
}

static void
forget_hints(void)
{
	decoder.hides_rows = decoder.is_restricted = false;
	list_free(decoder.partitioned);
	decoder.partitioned = NIL;
}

/* Returns whether the consumer needs the entry, once it may get it (S11) */
static bool
begin_sending(uint64 entry)
{
	if (entry <= decoder.done || entry > decoder.limit)
		return false;
	if (!mtm_wait_stable(entry))
	{
		CHECK_FOR_INTERRUPTS();
		mtm_refuse(ERROR, MTM_REFUSED_STATEMENT);
	}
	if (decoder.first_sent == 0)
		decoder.first_sent = entry;
	decoder.sending = entry;
	return true;
}

/* ---- notes ---- */

static void
keep_note(const MtmMarker *note, size_t len)
{
	const char *hint = NOTE_HINT(note);
	MemoryContext caller = MemoryContextSwitchTo(decoder.context);

	if (hint[0] == HINT_MESSAGE ? strtoul(hint + 1, NULL, 10) == mtm_db_id() : hint[0] == HINT_SIZE && note->database == MyDatabaseId)
		decoder.notes = lappend(decoder.notes, memcpy(palloc(len), note, len));
	MemoryContextSwitchTo(caller);
}

/* S10 */
static void
send_message(LogicalDecodingContext *ctx, const char *hex, uint64 entry)
{
	const TransactionId xid = ctx->write_xid;
	char	   *prefix = palloc(strlen(hex) / 2);
	const uint64 len = hex_decode(hex, strlen(hex), prefix);
	const size_t offset = strlen(prefix) + 1;

	ctx->accept_writes = true;
	ctx->write_xid = InvalidTransactionId;
	ctx->write_location = POSITION_AFTER(entry);
	decoder.plugin.message_cb(ctx, NULL, POSITION_AFTER(entry), false, prefix, len - offset, prefix + offset);
	ctx->write_xid = xid;
	decoder.done = entry;
	pfree(prefix);
}

/* Uses up the notes of the committing transaction, as far as this entry of it */
static void
take_notes(LogicalDecodingContext *ctx, TransactionId xid, uint64 upto)
{
	ListCell   *lc;

	foreach(lc, decoder.notes)
	{
		MtmMarker  *note = lfirst(lc);
		const char *hint = NOTE_HINT(note);
		const uint64 entry = note->entry != 0 ? note->entry : decoder.commit.entry;

		if (note->xid != xid || entry > upto)
			continue;
		if (hint[0] == HINT_SIZE && entry == upto)
			decoder.borrowed = strtoul(hint + 1, NULL, 10) - LARGE_TRANSACTION;
		else if (hint[0] == HINT_MESSAGE && decoder.plugin.message_cb != NULL && begin_sending(entry))
			send_message(ctx, strchr(hint, ' ') + 1, entry);
		decoder.notes = foreach_delete_current(decoder.notes, lc);
		pfree(note);
	}
}

/* ---- the plugin's callbacks ---- */

/* Makes a call to the plugin while the transaction looks like the current entry */
#define CALL_AT(position, call) \
	do { \
		const XLogRecPtr final_lsn = txn->final_lsn; \
		const XLogRecPtr end_lsn = txn->end_lsn; \
		\
		if (!decoder.in_old_wal) \
		{ \
			txn->end_lsn = POSITION_AFTER(decoder.current.entry); \
			txn->final_lsn = txn->end_lsn - 1; \
			txn->xact_time.commit_time = decoder.current.commit_time; \
			txn->origin_id = InvalidRepOriginId; \
			ctx->write_location = (position); \
		} \
		PG_TRY(); \
		{ \
			call; \
		} \
		PG_FINALLY(); \
		{ \
			/* PostgreSQL looks for spill files up to final_lsn */ \
			txn->final_lsn = final_lsn; \
			txn->end_lsn = end_lsn; \
		} \
		PG_END_TRY(); \
	} while (0)

/*
 * S9.  The low bits have the node's ID, because nodes can decode an entry differently: a consumer must not resume inside it
 * elsewhere.  In borrowed positions the ID is shifted, so that they differ from those of the entries that own the range.
 */
static XLogRecPtr
position_of_change(uint64 ordinal)
{
	const uint64 back = ordinal < decoder.borrowed ? (decoder.borrowed - ordinal - 1) / MAX_ORDINAL + 1 : 0;
	const int	node = (mtm_my_id() - 1 + (back > 0 ? MTM_MAX_NODES / 2 : 0)) % MTM_MAX_NODES;

	Assert(back < decoder.current.entry);
	return POSITION_AFTER(decoder.current.entry - 1 - back) +
		(1 + (ordinal + back * MAX_ORDINAL - decoder.borrowed) % MAX_ORDINAL) * MTM_MAX_NODES + node;
}

static ReorderBufferChange *
relocate(ReorderBufferChange *copy, const LogicalDecodingContext *ctx)
{
	copy->lsn = ctx->write_location;
	return copy;
}

/* Returns whether the consumer needs the current entry */
static bool
open_entry(LogicalDecodingContext *ctx, ReorderBufferTXN *txn)
{
	if (!decoder.is_open && txn->final_lsn >= decoder.skip_before && (decoder.in_old_wal || begin_sending(decoder.current.entry)))
	{
		decoder.is_open = true;
		decoder.ordinal = decoder.borrowed = 0;
		if (!decoder.in_old_wal)
			take_notes(ctx, txn->xid, decoder.current.entry);
		CALL_AT(position_of_change(0), decoder.plugin.begin_cb(ctx, txn));
	}
	return decoder.is_open;
}

/* BEGIN waits for the first change, since nodes differ in which empty transactions they have */
static void
on_begin(LogicalDecodingContext *ctx, ReorderBufferTXN *txn)
{
	Assert(!decoder.is_open);
}

static void
on_commit(LogicalDecodingContext *ctx, ReorderBufferTXN *txn, XLogRecPtr lsn)
{
	if (decoder.is_open)
		CALL_AT(txn->end_lsn, decoder.plugin.commit_cb(ctx, txn, txn->final_lsn));
	decoder.is_open = false;
	forget_hints();
	if (decoder.current.entry != 0)
		take_notes(ctx, txn->xid, decoder.current.entry);
	mtm_decoder_reach(decoder.current.entry);
}

static void
on_change(LogicalDecodingContext *ctx, ReorderBufferTXN *txn, Relation rel, ReorderBufferChange *change)
{
	ReorderBufferChange copy = *change;

	if (is_sent(rel) && !decoder.hides_rows && open_entry(ctx, txn))
		CALL_AT(position_of_change(decoder.ordinal++), decoder.plugin.change_cb(ctx, txn, rel, relocate(&copy, ctx)));
	OutputPluginUpdateProgress(ctx, false);
}

static void
on_truncate(LogicalDecodingContext *ctx, ReorderBufferTXN *txn, int n, Relation rels[], ReorderBufferChange *change)
{
	ReorderBufferChange copy = *change;
	Relation   *sent = palloc((n + list_length(decoder.partitioned)) * sizeof(Relation));
	volatile int n_sent = 0;
	volatile int n_opened;
	ListCell   *lc;

	foreach(lc, decoder.partitioned)
	{
		bool		is_listed = !OidIsValid(lfirst_oid(lc));

		/* the applier's CASCADE may have reached it */
		for (int i = 0; i < n; i++)
			is_listed |= RelationGetRelid(rels[i]) == lfirst_oid(lc);
		if (!is_listed)
			sent[n_sent++] = RelationIdGetRelation(lfirst_oid(lc));
	}
	n_opened = n_sent;
	for (int i = 0; i < n; i++)
	{
		if (is_sent(rels[i]))
			sent[n_sent++] = rels[i];
	}
	copy.data.truncate.cascade &= !decoder.is_restricted;
	if (n_sent > n_opened)
	{
		forget_hints();
		if (decoder.plugin.truncate_cb != NULL && open_entry(ctx, txn))
			CALL_AT(position_of_change(decoder.ordinal++), decoder.plugin.truncate_cb(ctx, txn, n_sent, sent, relocate(&copy, ctx)));
	}
	for (int i = 0; i < n_opened; i++)
		RelationClose(sent[i]);
	pfree(sent);
}

static void
on_message(LogicalDecodingContext *ctx, ReorderBufferTXN *txn, XLogRecPtr lsn, bool transactional,
		   const char *prefix, Size size, const char *message)
{
	/* that is the record for local slots (S10) */
	if (!transactional)
		return;
	if (strcmp(prefix, MTM_HINT_PREFIX) == 0)
		take_hint(pnstrdup(message, size));
	else if ((lsn & MARKER_BIT) == 0)
	{
		if (decoder.plugin.message_cb != NULL && open_entry(ctx, txn))
			CALL_AT(position_of_change(decoder.ordinal++), decoder.plugin.message_cb(ctx, txn, ctx->write_location, true, prefix, size, message));
	}
	else if (decoder.current.entry != 0)
	{
		const uint64 previous = decoder.current.entry;

		on_commit(ctx, txn, lsn);
		memcpy(&decoder.current, message, sizeof(MtmMarker));
		if (decoder.current.entry <= previous)	/* S2 */
			elog(ERROR, "log entry " UINT64_FORMAT " follows entry " UINT64_FORMAT " in the WAL", decoder.current.entry, previous);
	}
}

/* ---- interface ---- */

/* converted_by is an LSN at which the database was certainly replicated */
void
mtm_decoder_begin(LogicalDecodingContext *ctx, uint64 start, XLogRecPtr requested, XLogRecPtr converted_by)
{
	MtmCopyFile reserve;

	memset(&decoder, 0, sizeof(decoder));
	decoder.plugin = ctx->callbacks;
	decoder.context = ctx->context;
	decoder.done = start;
	decoder.limit = PG_UINT64_MAX;
	if (start == 0)
	{
		decoder.in_old_wal = true;
		decoder.skip_before = IS_POSITION(requested) ? InvalidXLogRecPtr : requested;
		decoder.markers_since = mtm_copy_read_file(MTM_RESERVE_SLOT, &reserve) ? reserve.begins : converted_by;
		decoder.converted_by = converted_by;
	}
	ctx->streaming = false;
	ctx->callbacks.begin_cb = on_begin;
	ctx->callbacks.commit_cb = on_commit;
	ctx->callbacks.change_cb = on_change;
	ctx->callbacks.truncate_cb = on_truncate;
	ctx->callbacks.message_cb = on_message;
	XLogBeginRead(ctx->reader, MyReplicationSlot->data.restart_lsn);
}

/* Decodes one WAL record */
void
mtm_decoder_step(LogicalDecodingContext *ctx)
{
	bool		commits = mtm_marker_read(ctx->reader, &decoder.commit);
	const MtmMarker *marker = mtm_marker_of(ctx->reader);
	const MtmMarker *note = mtm_note_of(ctx->reader);
	const XLogRecPtr lsn = ctx->reader->ReadRecPtr;

	if (!decoder.knows_local_tables)
	{
		/* the change of the list may not be visible yet */
		(void) mtm_wait_applied(decoder.done, -1);
		load_local_tables();
	}
	if (commits && lsn >= decoder.markers_since && (decoder.commit.database == MyDatabaseId || lsn >= decoder.converted_by))
		decoder.in_old_wal = false;
	commits &= !decoder.in_old_wal;
	decoder.current = commits ? decoder.commit : (MtmMarker) {0};

	LogicalDecodingProcessRecord(ctx, ctx->reader);

	if (commits)
	{
		/* PostgreSQL does not replay a transaction of another database, or one without changes */
		take_notes(ctx, decoder.commit.xid, decoder.commit.after);
		mtm_decoder_reach(decoder.commit.after);
	}
	if (note != NULL)
		keep_note(note, XLogRecGetDataLen(ctx->reader));
	if (marker != NULL && marker->after == 0 && marker->database == MyDatabaseId &&
		SnapBuildProcessChange(ctx->snapshot_builder, marker->xid, lsn))
		ReorderBufferQueueMessage(ctx->reorder, marker->xid, NULL, lsn | MARKER_BIT, true, "", sizeof(*marker), (const char *) marker);
}

uint64
mtm_decoder_done(void)
{
	return decoder.done;
}

void
mtm_decoder_reach(uint64 index)
{
	if (!decoder.in_old_wal)
		decoder.done = Max(decoder.done, Min(index, decoder.limit));
}

void
mtm_decoder_stop_after(uint64 index)
{
	decoder.limit = Min(decoder.limit, index != 0 ? index : decoder.sending);
}

bool
mtm_decoder_has_stopped(void)
{
	return decoder.done >= decoder.limit;
}

uint64
mtm_decoder_first_sent(void)
{
	return decoder.first_sent;
}
