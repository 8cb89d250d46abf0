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
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/varlena.h"

#include "slots_private.h"

/* The changes of an entry are numbered modulo this, which keeps them below its commit */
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
	MemoryContext caller = CurrentMemoryContext;

	decoder.local_tables = list_truncate(decoder.local_tables, 0);
	StartTransactionCommand();
	XactIsoLevel = XACT_READ_COMMITTED;
	InvalidateSystemCaches();
	decoder.own_schema = get_namespace_oid("mtm", false);
	mtm_slots_scan("local_tables", read_local_table);
	CommitTransactionCommand();
	InvalidateSystemCaches();
	MemoryContextSwitchTo(caller);
	decoder.knows_local_tables = true;
}

/* rel is NULL for a message */
static void
warn_once(Relation rel)
{
	const Oid	relid = rel != NULL ? RelationGetRelid(rel) : InvalidOid;

	if (list_member_oid(decoder.warned, relid))
		return;
	add_oid(&decoder.warned, relid);
	ereport(WARNING,
			(rel != NULL ? errmsg("failover slots leave out the changes of local table \"%s\"", RelationGetRelationName(rel)) :
			 errmsg("failover slots leave out non-transactional messages"),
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

/* With the node's ID, because nodes can decode an entry differently: a consumer must not resume inside it elsewhere */
static XLogRecPtr
position_of_change(uint64 ordinal)
{
	return POSITION_AFTER(decoder.current.entry - 1) + (1 + ordinal % MAX_ORDINAL) * MTM_MAX_NODES + mtm_my_id() - 1;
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
	if (!decoder.is_open && txn->final_lsn >= decoder.skip_before && (decoder.in_old_wal || decoder.current.entry > decoder.done))
	{
		decoder.is_open = true;
		decoder.ordinal = 0;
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
	decoder.done = Max(decoder.done, decoder.current.entry);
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
	if (!transactional)
		warn_once(NULL);
	else if (strcmp(prefix, MTM_HINT_PREFIX) == 0)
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
		decoder.done = Max(decoder.done, decoder.commit.after);
	if (marker != NULL && marker->after == 0 && marker->database == MyDatabaseId &&
		SnapBuildProcessChange(ctx->snapshot_builder, marker->xid, lsn))
		ReorderBufferQueueMessage(ctx->reorder, marker->xid, NULL, lsn | MARKER_BIT, true, "", sizeof(*marker), (const char *) marker);
}

uint64
mtm_decoder_done(void)
{
	return decoder.done;
}
