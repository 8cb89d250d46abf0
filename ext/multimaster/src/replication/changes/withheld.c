/*-------------------------------------------------------------------------
 *
 * withheld.c
 *		Keeps temporary duplicates out of logical decoding.
 *
 * A merge stores rows that violate a unique key, and repairs that before it commits.  A subscriber
 * checks its constraints after each change, and would stop at such a row.
 *
 * W1. To logical decoding, a table consists of the rows that are not withheld.  A row appears to be
 *	   deleted when it becomes a possible duplicate, and to be inserted at the end of the transaction
 *	   if it still exists.
 * W2. The WAL records of a withheld row carry a reserved replication origin, and are not decoded.
 * W3. The apparent deletion or insertion is that of a copy, which is inserted and deleted at once.
 *	   Only one of these two steps is decoded.  The row itself, its locks, index entries and triggers
 *	   are therefore the same at every wal_level.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/xact.h"
#include "access/xlog_internal.h"
#include "catalog/catalog.h"
#include "miscadmin.h"
#include "replication/decode.h"
#include "replication/origin.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "withheld.h"

/* W2.  PostgreSQL assigns the lowest free ID to a new origin. */
#define HIDDEN_ORIGIN	(DoNotReplicateId - 1)

typedef struct VersionKey
{
	Oid			relid;
	Oid			file;
	BlockNumber block;
	uint32		offset;
} VersionKey;

/* It remains after its row has changed again, because that change may be rolled back */
typedef struct Version
{
	VersionKey	key;
	TransactionId writer;		/* if this subtransaction has aborted, the TID may have been reused */
} Version;

/* An insertion, update or deletion, depending on which of tid and row are set */
typedef struct Write
{
	Relation	rel;
	ItemPointer tid;
	TupleTableSlot *row;
	bool		moved;
	MtmUpdateIndexes *update_indexes;
} Write;

/* In TopTransactionContext, or NULL */
static HTAB *versions = NULL;

static void (*next_decode) (LogicalDecodingContext *ctx, XLogRecordBuffer *buf);

static void
decode_unless_hidden(LogicalDecodingContext *ctx, XLogRecordBuffer *buf)
{
	if (XLogRecGetOrigin(buf->record) == HIDDEN_ORIGIN)
		ReorderBufferProcessXid(ctx->reorder, XLogRecGetXid(buf->record), buf->origptr);
	else
		next_decode(ctx, buf);
}

void
mtm_withheld_init(void)
{
	next_decode = RmgrTable[RM_HEAP_ID].rm_decode;
	RmgrTable[RM_HEAP_ID].rm_decode = decode_unless_hidden;
}

/* ---- the set of withheld row versions ---- */

static VersionKey
key_of(Relation rel, ItemPointer tid)
{
	return (VersionKey) {RelationGetRelid(rel), rel->rd_rel->relfilenode, ItemPointerGetBlockNumber(tid), ItemPointerGetOffsetNumber(tid)};
}

static bool
is_withheld(Relation rel, ItemPointer tid)
{
	VersionKey	key = key_of(rel, tid);
	const Version *version = versions != NULL ? hash_search(versions, &key, HASH_FIND, NULL) : NULL;

	return version != NULL && TransactionIdIsCurrentTransactionId(version->writer);
}

static void
forget_all(void *arg)
{
	versions = NULL;
}

static void
remember(Relation rel, ItemPointer tid)
{
	VersionKey	key = key_of(rel, tid);

	if (versions == NULL)
	{
		HASHCTL		ctl = {.keysize = sizeof(VersionKey),.entrysize = sizeof(Version),.hcxt = TopTransactionContext};
		MemoryContextCallback *callback = MemoryContextAllocZero(TopTransactionContext, sizeof(MemoryContextCallback));

		callback->func = forget_all;
		MemoryContextRegisterResetCallback(TopTransactionContext, callback);
		versions = hash_create("multimaster withheld rows", 64, &ctl, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	}
	((Version *) hash_search(versions, &key, HASH_ENTER, NULL))->writer = GetCurrentTransactionId();
}

void
mtm_withheld_forget(Oid relid)
{
	HASH_SEQ_STATUS scan;
	Version    *version;

	if (versions == NULL)
		return;
	hash_seq_init(&scan, versions);
	while ((version = hash_seq_search(&scan)) != NULL)
	{
		if (version->key.relid == relid)
			version->writer = InvalidTransactionId;
	}
}

/* ---- writing ---- */

static TM_Result
write_plain(const Write *w)
{
	CommandId	command = GetCurrentCommandId(true);
	TM_FailureData failure;
	LockTupleMode mode;

	if (w->row == NULL)
		return table_tuple_delete(w->rel, w->tid, command, GetActiveSnapshot(), InvalidSnapshot, true, &failure, w->moved);
	if (w->tid != NULL)
		return table_tuple_update(w->rel, w->tid, w->row, command, GetActiveSnapshot(), InvalidSnapshot, true, &failure, &mode,
								  w->update_indexes);
	table_tuple_insert(w->rel, w->row, command, 0, NULL);
	return TM_Ok;
}

static TM_Result
write_hidden(const Write *w)
{
	RepOriginId origin = replorigin_session_origin;
	TM_Result	result;

	replorigin_session_origin = HIDDEN_ORIGIN;
	PG_TRY();
	{
		result = write_plain(w);
	}
	PG_FINALLY();
	{
		replorigin_session_origin = origin;
	}
	PG_END_TRY();
	return result;
}

static TM_Result
write_tuple(Write w, bool hidden)
{
	return hidden ? write_hidden(&w) : write_plain(&w);
}

/* W3.  An insertion is announced only if that version of the row is the current one. */
static void
announce(Relation rel, ItemPointer tid, bool inserted)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "multimaster withheld row", ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	TupleTableSlot *row = table_slot_create(rel, NULL);
	TupleTableSlot *copy = MakeSingleTupleTableSlot(RelationGetDescr(rel), &TTSOpsVirtual);

	if (table_tuple_fetch_row_version(rel, tid, inserted ? SnapshotSelf : SnapshotAny, row))
	{
		(void) write_tuple((Write) {rel,.row = ExecCopySlot(copy, row)}, !inserted);
		CommandCounterIncrement();
		if (write_tuple((Write) {rel,.tid = &copy->tts_tid}, inserted) != TM_Ok)
			elog(ERROR, "could not delete a temporary copy of a row of table \"%s\"", RelationGetRelationName(rel));
		CommandCounterIncrement();
	}
	ExecDropSingleTupleTableSlot(copy);
	ExecDropSingleTupleTableSlot(row);
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
}

void
mtm_tuple_insert(Relation rel, TupleTableSlot *row, bool withhold)
{
	bool		hidden = withhold && RelationIsLogicallyLogged(rel);

	(void) write_tuple((Write) {rel,.row = row}, hidden);
	if (hidden)
		remember(rel, &row->tts_tid);
}

TM_Result
mtm_tuple_update(Relation rel, ItemPointer tid, TupleTableSlot *row, bool withhold, MtmUpdateIndexes *update_indexes)
{
	bool		was_hidden = is_withheld(rel, tid);
	bool		hidden = was_hidden || (withhold && RelationIsLogicallyLogged(rel));
	TM_Result	result = write_tuple((Write) {rel, tid, row,.update_indexes = update_indexes}, hidden);

	if (result != TM_Ok || !hidden)
		return result;
	if (!was_hidden)
		announce(rel, tid, false);
	remember(rel, &row->tts_tid);
	return TM_Ok;
}

TM_Result
mtm_tuple_delete(Relation rel, ItemPointer tid, bool moved)
{
	return write_tuple((Write) {rel, tid,.moved = moved}, is_withheld(rel, tid));
}

void
mtm_withheld_release(void)
{
	HASH_SEQ_STATUS scan;
	const Version *version;

	if (versions == NULL)
		return;
	PushActiveSnapshot(GetLatestSnapshot());
	hash_seq_init(&scan, versions);
	while ((version = hash_seq_search(&scan)) != NULL)
	{
		Relation	rel = try_table_open(version->key.relid, RowExclusiveLock);
		ItemPointerData tid;

		CHECK_FOR_INTERRUPTS();
		if (rel == NULL)
			continue;
		ItemPointerSet(&tid, version->key.block, version->key.offset);
		if (version->key.file == rel->rd_rel->relfilenode && is_withheld(rel, &tid))
			announce(rel, &tid, true);
		table_close(rel, NoLock);
	}
	PopActiveSnapshot();
	forget_all(NULL);
}
