/*-------------------------------------------------------------------------
 *
 * sender.c
 *		Streams a failover slot to its consumer.
 *
 * This takes the place of PostgreSQL's loop, which would store a confirmed cluster position as an LSN.
 * That loop runs afterwards, but only finds the client's CopyDone.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "libpq/pqformat.h"
#include "postmaster/interrupt.h"
#include "replication/syncrep.h"
#include "replication/walsender.h"
#include "storage/ipc.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/wait_event.h"

#include "slots_private.h"

#define POLL_MS				100
#define RECORDS_PER_ROUND	1000
#define MAX_UNCONFIRMED		1024

/* A consumer that has this entry has the local WAL up to lsn */
typedef struct Sent
{
	uint64		index;
	XLogRecPtr	lsn;
} Sent;

static struct
{
	MtmSlotUse	use;
	StringInfoData message;
	uint64		announced;		/* in the last keepalive */
	XLogRecPtr	previous_end;	/* invalid unless mtm_tool_needs_previous_end() */
	uint64		heard_ms;
	uint64		attended_ms;
	bool		awaits_reply;
	bool		is_ending;		/* the next message of the client is not for us */
	int			n_sent;
	Sent		sent[MAX_UNCONFIRMED];	/* for pg_stat_replication, synchronous replication and temporary slots */
}			sender;

/* Written, flushed and applied by the consumer */
static uint64 *const reported = &sender.use.progress[1];

/* ---- progress ---- */

/* When the array is full, its last element covers more and more */
static void
note_decoded(XLogRecPtr lsn)
{
	if (sender.n_sent == 0 || (sender.n_sent < MAX_UNCONFIRMED && sender.sent[sender.n_sent - 1].index != mtm_decoder_done()))
		sender.n_sent++;
	sender.sent[sender.n_sent - 1] = (Sent) {mtm_decoder_done(), lsn};
	sender.use.decoded = lsn;
	sender.use.progress[0] = mtm_decoder_done();
}

static void
show_progress(void)
{
	XLogRecPtr	lsns[] = {MyWalSnd->write, MyWalSnd->flush, MyWalSnd->apply};
	int			passed = 0;

	for (int kind = 0; kind < lengthof(lsns); kind++)
	{
		for (int i = 0; i < sender.n_sent && reported[kind] != 0 && sender.sent[i].index <= reported[kind]; i++)
			lsns[kind] = sender.sent[i].lsn;
	}
	while (passed + 1 < sender.n_sent && sender.sent[passed + 1].index <= sender.use.confirmed)
		passed++;
	sender.n_sent -= passed;
	memmove(sender.sent, sender.sent + passed, sender.n_sent * sizeof(Sent));

	SpinLockAcquire(&MyWalSnd->mutex);
	MyWalSnd->sentPtr = sender.use.decoded;
	MyWalSnd->write = lsns[0];
	MyWalSnd->flush = lsns[1];
	MyWalSnd->apply = lsns[2];
	SpinLockRelease(&MyWalSnd->mutex);
	SyncRepReleaseWaiters();
	if (IS_TEMPORARY(sender.use.id) && sender.n_sent > 0 && sender.sent[0].index <= sender.use.confirmed)
		mtm_slot_confirm_lsn(sender.sent[0].lsn);
	mtm_slot_set_use(&sender.use);
}

/* ---- the connection ---- */

static void
disconnect(void)
{
	mtm_slot_set_use(&sender.use);
	whereToSendOutput = DestNone;
	proc_exit(0);
}

static void
send_keepalive(bool wants_reply)
{
	sender.announced = mtm_decoder_done();
	sender.awaits_reply |= wants_reply;
	resetStringInfo(&sender.message);
	pq_sendbyte(&sender.message, 'k');
	pq_sendint64(&sender.message, sender.announced != 0 ? POSITION_AFTER(sender.announced) : InvalidXLogRecPtr);
	pq_sendint64(&sender.message, GetCurrentTimestamp());
	pq_sendbyte(&sender.message, wants_reply);
	pq_putmessage_noblock('d', sender.message.data, sender.message.len);
}

static void
read_status_update(void)
{
	/* The reply to a COMMIT can arrive before the plugin has returned */
	const uint64 sent = Max(mtm_decoder_done(), sender.use.last_sent);
	TimestampTz reply_time;

	for (int kind = 0; kind < lengthof(sender.use.progress) - 1; kind++)
	{
		const XLogRecPtr position = pq_getmsgint64(&sender.message);

		if (IS_POSITION(position))
			reported[kind] = Min(INDEX_BEFORE(position), sent);
	}
	sender.use.confirmed = Max(sender.use.confirmed, reported[1]);
	reply_time = pq_getmsgint64(&sender.message);
	SpinLockAcquire(&MyWalSnd->mutex);
	MyWalSnd->replyTime = reply_time;
	SpinLockRelease(&MyWalSnd->mutex);
	if (pq_getmsgbyte(&sender.message))
		send_keepalive(false);
}

static void
read_message(void)
{
	int			type;

	pq_startmsgread();
	type = pq_peekbyte();
	if (type == EOF || type == 'X')
		disconnect();
	if (type != 'd')
	{
		pq_endmsgread();
		sender.is_ending = true;
		return;
	}
	(void) pq_getbyte();
	if (pq_getmessage(&sender.message, PQ_SMALL_MESSAGE_LIMIT) != 0)
		disconnect();
	sender.heard_ms = mtm_lease_clock_ms();
	sender.awaits_reply = false;
	if (pq_getmsgbyte(&sender.message) == 'r')
		read_status_update();
}

/* Returns whether the client has sent something */
static bool
wait_for_socket(long timeout_ms)
{
	const bool	writes = pq_is_send_pending();
	WaitEvent	event;

	if (sender.is_ending && !writes)
		return false;
	if (!sender.is_ending && mtm_client_input_is_buffered())
		return true;
	ModifyWaitEvent(FeBeWaitSet, FeBeWaitSetSocketPos, (sender.is_ending ? 0 : WL_SOCKET_READABLE) | (writes ? WL_SOCKET_WRITEABLE : 0), NULL);
	/* A latch that is set hides the socket, so look again */
	while (WaitEventSetWait(FeBeWaitSet, timeout_ms, &event, 1, writes ? WAIT_EVENT_WAL_SENDER_WRITE_DATA : WAIT_EVENT_WAL_SENDER_MAIN) == 1)
	{
		if (event.events & WL_POSTMASTER_DEATH)
			proc_exit(1);
		if ((event.events & WL_LATCH_SET) == 0)
			return (event.events & WL_SOCKET_READABLE) != 0;
		ResetLatch(MyLatch);
		timeout_ms = 0;
	}
	return false;
}

static void
check_may_continue(void)
{
	const char *name = NameStr(MyReplicationSlot->data.name);
	const uint64 silent_ms = mtm_lease_clock_ms() - sender.heard_ms;
	MtmSlot		slot;

	if (wal_sender_timeout > 0 && silent_ms >= wal_sender_timeout)
	{
		ereport(COMMERROR, (errmsg("terminating walsender process due to replication timeout")));
		disconnect();
	}
	if (wal_sender_timeout > 0 && silent_ms >= wal_sender_timeout / 2 && !sender.awaits_reply)
		send_keepalive(true);
	if (mtm_serves() && (IS_TEMPORARY(sender.use.id) ||
						 (mtm_slot_find(name, &slot) && slot.id == sender.use.id && slot.owner == mtm_my_id() && slot.cluster == mtm_cluster_id())))
		return;

	/* Sending an error to a client that does not read would block, with the slot still acquired */
	if (pq_is_send_pending())
		whereToSendOutput = DestNone;
	if (!mtm_serves())
		mtm_refuse(FATAL, MTM_REFUSED_STATEMENT);
	ereport(FATAL,
			(errcode(ERRCODE_OBJECT_IN_USE),
			 errmsg("failover slot \"%s\" was taken over or dropped on another node", name),
			 errhint("Run only one consumer for each slot.")));
}

/* Does everything but decoding, and returns when all output is sent */
static void
process_replies_and_flush(long timeout_ms)
{
	do
	{
		while (wait_for_socket(timeout_ms))
		{
			read_message();
			timeout_ms = 0;
		}
		CHECK_FOR_INTERRUPTS();
		if (ConfigReloadPending)
		{
			ConfigReloadPending = false;
			ProcessConfigFile(PGC_SIGHUP);
			SyncRepInitConfig();
		}
		show_progress();
		if (pq_flush_if_writable() != 0)
			disconnect();
		check_may_continue();
		timeout_ms = POLL_MS;
	} while (pq_is_send_pending());
	sender.attended_ms = mtm_lease_clock_ms();
}

/* ---- callbacks of logical decoding ---- */

static void
prepare_write(LogicalDecodingContext *ctx, XLogRecPtr position, TransactionId xid, bool is_last)
{
	if (!XLogRecPtrIsInvalid(sender.previous_end))
		position = sender.previous_end;
	resetStringInfo(ctx->out);
	pq_sendbyte(ctx->out, 'w');
	pq_sendint64(ctx->out, is_last ? position : InvalidXLogRecPtr);
	pq_sendint64(ctx->out, is_last ? position : InvalidXLogRecPtr);
	pq_sendint64(ctx->out, GetCurrentTimestamp());
}

static void
update_progress(LogicalDecodingContext *ctx, XLogRecPtr position, TransactionId xid, bool skipped)
{
	if (pq_is_send_pending() || mtm_lease_clock_ms() >= sender.attended_ms + POLL_MS)
		process_replies_and_flush(0);
}

static void
write_data(LogicalDecodingContext *ctx, XLogRecPtr position, TransactionId xid, bool is_last)
{
	if (is_last && IS_POSITION(position))
		sender.use.last_sent = Max(sender.use.last_sent, INDEX_BEFORE(position));
	if (!XLogRecPtrIsInvalid(sender.previous_end) && position == POSITION_AFTER(sender.use.last_sent))
		sender.previous_end = position;
	pq_putmessage_noblock('d', ctx->out->data, ctx->out->len);
	if (pq_flush_if_writable() != 0)
		disconnect();
	update_progress(ctx, position, xid, false);
}

/* ---- the stream ---- */

/*
 * PostgreSQL's own decoding context is out of our reach, and would skip to the requested position.  pgoutput has
 * static state and asserts that it has one context, so we run the cleanup that it has registered for errors.
 */
static LogicalDecodingContext *
create_context(List *options)
{
	const bool	is_pgoutput = strcmp(NameStr(MyReplicationSlot->data.plugin), "pgoutput") == 0;

	for (MemoryContext child = CurrentMemoryContext->firstchild; is_pgoutput && child != NULL; child = child->nextchild)
	{
		for (; child->reset_cbs != NULL && strcmp(child->name, "Logical decoding context") == 0; child->reset_cbs = child->reset_cbs->next)
			child->reset_cbs->func(child->reset_cbs->arg);
	}
	return CreateDecodingContext(InvalidXLogRecPtr, options, false, &mtm_slot_wal_routine, prepare_write, write_data, update_progress);
}

static void
send_changes(LogicalDecodingContext *ctx)
{
	uint64		flushed_ms = 0;

	SyncRepInitConfig();
	sender.heard_ms = mtm_lease_clock_ms();
	while (!sender.is_ending)
	{
		uint64		applied = 0;
		XLogRecPtr	flushed;

		/* the consumer may be waiting for the current position */
		if (mtm_turn_applied() > mtm_decoder_done() && mtm_lease_clock_ms() >= flushed_ms + POLL_MS)
		{
			applied = mtm_marker_flush();
			flushed_ms = mtm_lease_clock_ms();
		}
		flushed = GetFlushRecPtr(NULL);
		for (int n = 0; n < RECORDS_PER_ROUND && ctx->reader->EndRecPtr < flushed && !sender.is_ending; n++)
		{
			mtm_decoder_step(ctx);
			note_decoded(ctx->reader->EndRecPtr);
		}
		if (ctx->reader->EndRecPtr >= flushed)
		{
			mtm_decoder_reach(applied);
			note_decoded(ctx->reader->EndRecPtr);
			WalSndSetState(WALSNDSTATE_STREAMING);
		}
		if (sender.announced != mtm_decoder_done())
			send_keepalive(false);
		mtm_request_wakeup_on_flush();
		process_replies_and_flush(ctx->reader->EndRecPtr < GetFlushRecPtr(NULL) ? 0 : POLL_MS);
		ConditionVariableCancelSleep();
	}
}

void
mtm_slot_stream(const StartReplicationCmd *command, void (*begin_copy) (void))
{
	const XLogRecPtr began_at = GetXLogInsertRecPtr();
	const bool	is_copy = mtm_slot_has_positions(command->slotname);
	LogicalDecodingContext *ctx = create_context(command->options);
	MtmSlot		slot;

	mtm_slot_check_options(ctx, is_copy);
	if (!is_copy)
		mtm_slot_convert();
	slot = mtm_slot_of_copy();
	/* The copy cannot move from here on until we have decoded something (S4) */
	mtm_decoder_begin(ctx, mtm_slot_check_copy(&slot, command->startpoint), command->startpoint, began_at);

	memset(&sender, 0, sizeof(sender));
	initStringInfo(&sender.message);
	if (IS_POSITION(command->startpoint) && mtm_tool_needs_previous_end(command->options))
		sender.previous_end = command->startpoint;
	sender.use = (MtmSlotUse) {.id = slot.id,.sender_pid = MyProcPid,.confirmed = slot.confirmed,.has_positions = true};
	mtm_slot_set_use(&sender.use);
	slot.active = true;
	PG_TRY();
	{
		mtm_slot_take(&slot);
		begin_copy();
		send_changes(ctx);
	}
	PG_FINALLY();
	{
		/* the session may go on, and acquire the slot in another way */
		sender.use.sender_pid = 0;
		mtm_slot_set_use(&sender.use);
		if (ctx->reader->seg.ws_file >= 0)
			ctx->reader->routine.segment_close(ctx->reader);
	}
	PG_END_TRY();
	FreeDecodingContext(ctx);
}
