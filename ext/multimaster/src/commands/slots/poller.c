/*-------------------------------------------------------------------------
 *
 * poller.c
 *		Returns the stream of a failover slot from pg_logical_slot_get_changes() and its variants.
 *
 * Rows must not be consumed by a commit whose failure would keep them from the client.  So a call marks the slot as active,
 * like a stream, and the worker publishes the new position afterwards.  A call on another node waits for that.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/pg_type.h"
#include "funcapi.h"
#include "nodes/makefuncs.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/inval.h"
#include "utils/pg_lsn.h"
#include "utils/resowner.h"

#include "slots_private.h"

static void
prepare_row(LogicalDecodingContext *ctx, XLogRecPtr position, TransactionId xid, bool is_last)
{
	resetStringInfo(ctx->out);
}

static void
add_row(LogicalDecodingContext *ctx, XLogRecPtr position, TransactionId xid, bool is_last)
{
	FunctionCallInfo fcinfo = ctx->output_writer_private;
	const ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	text	   *data = cstring_to_text_with_len(ctx->out->data, ctx->out->len);
	Datum		values[] = {LSNGetDatum(position), TransactionIdGetDatum(xid), PointerGetDatum(data)};
	bool		nulls[lengthof(values)] = {false};

	tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
	pfree(data);
	if (!PG_ARGISNULL(2) && PG_GETARG_INT32(2) != 0 && tuplestore_tuple_count(result->setResult) >= PG_GETARG_INT32(2))
		mtm_decoder_stop_after(0);
}

static List *
plugin_options(FunctionCallInfo fcinfo)
{
	List	   *options = NIL;
	Datum	   *words = NULL;
	int			n = 1;

	if (!PG_ARGISNULL(3))
		deconstruct_array(PG_GETARG_ARRAYTYPE_P(3), TEXTOID, -1, false, TYPALIGN_INT, &words, NULL, &n);
	if (n % 2 != 0)
		ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED), errmsg("the options must be pairs of a name and a value")));
	for (int i = 0; i < n; i += 2)
		options = lappend(options, makeDefElem(TextDatumGetCString(words[i]), (Node *) makeString(TextDatumGetCString(words[i + 1])), -1));
	return options;
}

/* upto may be a cluster position, an LSN or invalid */
static void
decode(LogicalDecodingContext *ctx, uint64 start, XLogRecPtr upto)
{
	const uint64 applied = mtm_marker_flush();
	const XLogRecPtr flushed = GetFlushRecPtr(NULL);
	const XLogRecPtr end = XLogRecPtrIsInvalid(upto) ? flushed : Min(upto, flushed);
	ResourceOwner owner = CurrentResourceOwner;
	XLogRecPtr	passed = InvalidXLogRecPtr;

	Assert(start != 0);
	mtm_decoder_begin(ctx, start, InvalidXLogRecPtr, InvalidXLogRecPtr);
	if (IS_POSITION(upto))
		mtm_decoder_stop_after(Max(INDEX_BEFORE(upto), start));
	while (ctx->reader->EndRecPtr < end && !mtm_decoder_has_stopped())
	{
		mtm_decoder_step(ctx);
		CurrentResourceOwner = owner;
		if (mtm_decoder_done() == start)
			passed = ctx->reader->EndRecPtr;
	}
	if (ctx->reader->EndRecPtr >= flushed)
		mtm_decoder_reach(applied);
	/* the worker cannot move a slot that is polled without a pause */
	mtm_slot_confirm_lsn(passed);
}

static void
consume(MtmSlot *slot, MtmSlotUse *use, bool has_rows)
{
	if (has_rows)
	{
		slot->active = true;
		use->sender_pid = MyProcPid;
		mtm_slot_set_use(use);
		mtm_slot_take(slot);
		if (!mtm_slot_describe(NameStr(MyReplicationSlot->data.name), slot, use) || slot->confirmed >= mtm_decoder_first_sent())
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_IN_USE),
					 errmsg("replication slot \"%s\" was used on another node at the same time", NameStr(slot->name)),
					 errhint("Run only one consumer for each slot.")));
		use->last_sent = mtm_decoder_done();
	}
	use->confirmed = mtm_decoder_done();
	use->has_positions = true;
}

Datum
mtm_slot_poll(FunctionCallInfo fcinfo, MtmSlot slot, bool consumes)
{
	const ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	const uint64 start = mtm_slot_check_copy(&slot, InvalidXLogRecPtr);
	MtmSlotUse *use = palloc(sizeof(MtmSlotUse));
	LogicalDecodingContext *ctx;

	mtm_consumer_polls();
	*use = mtm_slot_get_use(MyReplicationSlot, slot.id);
	InitMaterializedSRF(fcinfo, 0);
	ctx = CreateDecodingContext(InvalidXLogRecPtr, plugin_options(fcinfo), false, &mtm_slot_wal_routine, prepare_row, add_row, NULL);
	ctx->output_writer_private = fcinfo;
	mtm_slot_check_options(ctx, true);
	if (TupleDescAttr(result->setDesc, 2)->atttypid == TEXTOID && ctx->options.output_type != OUTPUT_PLUGIN_TEXTUAL_OUTPUT)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("logical decoding output plugin \"%s\" produces binary output", NameStr(MyReplicationSlot->data.plugin)),
				 errhint("Use pg_logical_slot_get_binary_changes() or pg_logical_slot_peek_binary_changes().")));
	PG_TRY();
	{
		decode(ctx, start, PG_ARGISNULL(1) ? InvalidXLogRecPtr : PG_GETARG_LSN(1));
		if (consumes)
			consume(&slot, use, tuplestore_tuple_count(result->setResult) > 0);
	}
	PG_FINALLY();
	{
		use->sender_pid = 0;
		mtm_slot_set_use(use);
		if (ctx->reader->seg.ws_file >= 0)
			ctx->reader->routine.segment_close(ctx->reader);
		/* they have entries from historic snapshots */
		InvalidateSystemCaches();
	}
	PG_END_TRY();
	FreeDecodingContext(ctx);
	return (Datum) 0;
}
