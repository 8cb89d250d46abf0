/*-------------------------------------------------------------------------
 *
 * early_worker.c
 *		A process that applies a transaction before its turn: a large one, or one
 *		that is tried.  early.c and early_trial.c say why it may.
 *
 * It reads the fragments as the applier comes past them, waits for its turn, and
 * commits in it; or it gives up, and the applier does it all in the turn.
 *
 * W1. The snapshot is taken anew for every fragment.  It shows what was visible
 *	   when that was proposed, hence every row that it names.
 * W2. While it waits for long it has no table open, so it holds no buffer pin.
 * W3. What depends on more than the rows that the transaction names is left to
 *	   the turn: DDL, TRUNCATE, triggers.  Not so when it is tried: all of it is to be
 *	   done now.  A statement, and a trigger, finds what its origin had found, and
 *	   what was applied since and does not conflict with it.
 * W4. An error is never more than a reason to give up, and, for one that is tried,
 *	   what its origin is told.
 * W5. It leaves its slot as soon as it has committed and released its locks.  PostgreSQL then
 *	   removes the files of tables that were rewritten or dropped, for which nobody is to wait.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "storage/sinval.h"
#include "tcop/tcopprot.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "replication/commit/commit.h"
#include "base/compat/proc.h"
#include "locks/manager/lock.h"
#include "base/node/node.h"
#include "commands/ddl_digest/result.h"
#include "consensus/commit_order/turn.h"
#include "apply.h"
#include "apply_private.h"
#include "early_private.h"
#include "parallel_private.h"

#define LOOK_MS			100		/* at most, between looks at what has changed */
#define ORIGIN_LOST_MS	10000
/* Attempts when it was chosen to end a deadlock */
#define MAX_ATTEMPTS	3

extern PGDLLEXPORT void mtm_trial_main(Datum arg);

static MtmEarlySlot *my_slot = NULL;
static bool in_commit = false;	/* W5 */

static MemoryContext entry_context;
static MemoryContext tables_context;

/* Up to where the fragment being read and those before it reach; 0: none yet */
static uint64 reading = 0;
static bool snapshot_is_old = false;

/* Since when the origin has not been connected; 0: it is */
static TimestampTz origin_lost_at = 0;

/* Why a lock wait was cancelled */
static const char *cancel_reason = NULL;

bool
mtm_early_is_trial(void)
{
	return my_slot->trial;
}

bool
mtm_early_in_turn(void)
{
	bool		in_turn;

	if (my_slot == NULL)		/* between two that are tried */
		return false;
	SpinLockAcquire(&my_slot->mutex);
	in_turn = (my_slot->final != 0);
	SpinLockRelease(&my_slot->mutex);
	return in_turn;
}

void
mtm_early_give_up(const char *why)
{
	ereport(ERROR,
			(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
			 errmsg_internal("%s", why)));
}

static void
note_done(uint64 index)
{
	SpinLockAcquire(&my_slot->mutex);
	my_slot->done = Max(my_slot->done, index);
	SpinLockRelease(&my_slot->mutex);
	if (my_slot->trial)
		mtm_trial_note_news();
}

/* E5: why there is nothing to wait for; NULL: there is */
static const char *
reason_to_end(void)
{
	const MtmMemberStatus *m = &mtm_shared->member[my_slot->txid.origin];
	TimestampTz now = mtm_steady_time();
	bool		connected;

	if (mtm_my_id() == 0 || mtm_shared->disabled)
		return "this node has stopped applying";
	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	connected = m->id != 0 && m->connected;
	LWLockRelease(mtm_shared->status_lock);
	if (connected)
		origin_lost_at = 0;
	else if (origin_lost_at == 0)
		origin_lost_at = now;
	else if (TimestampDifferenceExceeds(origin_lost_at, now, ORIGIN_LOST_MS))
		return "its origin node is not connected";
	return NULL;
}

/*
 * Called from a lock wait, which serves interrupts when this returns; errors must
 * not leave it another way.
 */
void
mtm_early_check_wait(void)
{
	if (my_slot == NULL || cancel_reason != NULL || mtm_early_in_turn())
		return;
	cancel_reason = reason_to_end();
	if (cancel_reason != NULL)
	{
		QueryCancelPending = true;
		InterruptPending = true;
	}
}

/*
 * Two large transactions of two nodes may each hold at home what the other one
 * needs there.  One of them is to go, not both.
 */
bool
mtm_early_gives_way(int procno, LocalTransactionId lxid)
{
	return my_slot == NULL ||
		(my_slot->txid.origin > mtm_my_id() && mtm_txn_is_shipped(procno, lxid));
}

/*
 * Sleep until something has changed, such as that this entry is visible.  Returns the
 * number of ms that this may have taken.
 */
static long
wait_for_news(uint64 index)
{
	const char *reason;

	mtm_worker_note_wait(MTM_WAIT_ORIGIN, 0);
	mtm_wait(LOOK_MS, index != 0 ? MTM_WAIT_APPLY : MTM_WAIT_PEER,.index = index,.node = index != 0 ? 0 : my_slot->txid.origin,
			 .hold_cancel = true);
	mtm_worker_note_wait(MTM_WAIT_NOTHING, 0);
	CHECK_FOR_INTERRUPTS();
	if (catchupInterruptPending)
		ProcessCatchupInterrupt();
	reason = reason_to_end();
	if (reason != NULL)
		mtm_early_give_up(reason);
	return LOOK_MS;
}

/* The final entry is there, and all fragments that precede it may be read */
static void
read_final(MtmEntryStream *stream, uint64 index)
{
	static struct wire_entry entry;
	uint64		term;

	if (!mtm_entries_read(index, &entry, &term))
		mtm_early_give_up("its log entry does not match the streamed changes");
	mtm_entries_stream_end(stream, &entry, index);
	stream->wait = NULL;
	mtm_entries_next_piece(stream);
}

/*
 * MtmEntryStream.wait: the next fragment, when the applier has come past it, or
 * what the final entry has.  All changes that were complete have been applied.
 */
static void
next_piece(MtmEntryStream *stream)
{
	long		waited_ms = 0;

	if (reading != 0)
	{
		mtm_rows_see_own_changes();
		note_done(reading);
		MTM_POINT("early-applied");
		mtm_wait_restart(MTM_WAIT_PEER);
	}
	snapshot_is_old = true;
	for (;;)
	{
		uint64		available;
		uint64		final;
		bool		ended;

		SpinLockAcquire(&my_slot->mutex);
		available = my_slot->available;
		final = my_slot->final;
		ended = my_slot->ended;
		SpinLockRelease(&my_slot->mutex);

		if (final != 0)
		{
			read_final(stream, final);
			return;
		}
		/* E2 */
		if (!my_slot->trial)
			available = Min(available, mtm_turn_applied());
		if (mtm_entries_next_fragment(stream, available + 1))
		{
			reading = stream->next_index - 1;
			return;
		}
		if (ended)
			mtm_early_give_up("it was aborted on its origin node");
		/* W2 */
		if (waited_ms == LOOK_MS)
			mtm_tables_close_all();
		waited_ms += wait_for_news(0);
	}
}

/* W1 */
static void
renew_snapshot(void)
{
	mtm_rows_see_own_changes();
	PopActiveSnapshot();
	PushActiveSnapshot(GetLatestSnapshot());
	snapshot_is_old = false;
}

static void
apply_transaction(void)
{
	MtmEntryStream stream;
	MtmChangeReader *reader;
	MtmChange	change;
	MtmTwoPhase two_phase = {0};
	uint64		rows = 0;

	MTM_POINT("early-taken");
	/* E2 */
	while (!mtm_wait_applied(my_slot->first, LOOK_MS))
	{
		if (my_slot->ended)
			mtm_early_give_up("it was aborted on its origin node");
		(void) wait_for_news(my_slot->first);
	}

	mtm_locker_set_role(MTM_LOCKER_EARLY_APPLIER, my_slot->txid.origin, mtm_txn_number_procno(my_slot->txid.number));
	mtm_apply_note_entry(my_slot->first, &my_slot->txid);
	SetCurrentStatementStartTimestamp();
	StartTransactionCommand();
	mtm_tables_begin_batch(tables_context);
	PushActiveSnapshot(GetLatestSnapshot());
	snapshot_is_old = false;
	mtm_rows_begin_entry(entry_context);
	mtm_entries_stream_early(&stream, &my_slot->txid, my_slot->attempt, my_slot->first);
	stream.wait = next_piece;
	reader = mtm_change_reader_create(entry_context, mtm_entries_stream_read, &stream);

	MemoryContextSwitchTo(mtm_change_context);
	while (mtm_change_read(reader, &change))
	{
		CHECK_FOR_INTERRUPTS();
		/* W3 */
		if (!my_slot->trial && change.kind != MTM_CHANGE_PREPARE && !mtm_change_is_parallel_safe(&change))
			mtm_early_give_up("it has statements other than row changes");
		if (snapshot_is_old)
			renew_snapshot();
		rows += mtm_apply_change(&change, tables_context, &two_phase);
		MemoryContextReset(mtm_change_context);
	}
	if (stream.entry == NULL)
		mtm_early_give_up("it ended early");
	renew_snapshot();
	mtm_rows_end_entry();
	MemoryContextSwitchTo(tables_context);
	mtm_change_reader_free(reader);
	PopActiveSnapshot();
	mtm_tables_close_all();

	/* somebody ordered before us may have asked for what we have, in vain */
	if (mtm_txn_doomed())
		mtm_early_give_up("it blocked an earlier transaction");
	MTM_POINT("early-commit");
	in_commit = (two_phase.kind == 0);
	mtm_apply_commit(stream.index, stream.entry->commit_time_us, &two_phase,
					 my_slot->txid.origin == mtm_my_id());
	mtm_count_applied(1, rows);
	pgstat_report_stat(true);
}

/* Sleep before the next attempt, unless there is none to be */
static void
wait_before_next(long ms)
{
	HOLD_CANCEL_INTERRUPTS();
	if (!my_slot->ended)
		(void) mtm_background_sleep(ms, MTM_WAIT_RETRY);
	QueryCancelPending = false;
	RESUME_CANCEL_INTERRUPTS();
}

static void
copy_text(char *to, const char *text)
{
	int			len = text != NULL ? pg_mbcliplen(text, strlen(text), WIRE_TRIAL_TEXT - 1) : 0;

	memcpy(to, text != NULL ? text : "", len);
	to[len] = '\0';
}

/* What its origin is told */
static void
tell_error(const ErrorData *error, MtmTrialOutcome outcome)
{
	SpinLockAcquire(&my_slot->mutex);
	my_slot->sqlstate = outcome == MTM_TRIAL_LOST ? ERRCODE_T_R_SERIALIZATION_FAILURE : error->sqlerrcode;
	copy_text(my_slot->message, error->message);
	copy_text(my_slot->detail, error->detail);
	SpinLockRelease(&my_slot->mutex);
	mtm_trial_note_news();
}

/* E1; returns whether to try again */
static bool
handle_failure(int attempt)
{
	MtmTrialOutcome outcome = MTM_TRIAL_AGAIN;
	long		wait_ms = 0;
	MemoryContext context;
	ErrorData  *error;
	bool		doomed = mtm_txn_doomed();
	bool		ended;
	bool		again;

	MemoryContextSwitchTo(TopMemoryContext);
	error = CopyErrorData();
	FlushErrorState();
	if (error->sqlerrcode == ERRCODE_T_R_DEADLOCK_DETECTED)
		mtm_clear_deadlock(error->detail);
	mtm_apply_forget();
	LWLockReleaseAll();
	AbortOutOfAnyTransaction();
	debug_query_string = NULL;
	mtm_entries_close();
	context = MemoryContextSwitchTo(TopMemoryContext);
	MemoryContextReset(mtm_change_context);
	MemoryContextReset(entry_context);
	MemoryContextReset(tables_context);
	MemoryContextSwitchTo(context);
	memset(&mtm_apply_position, 0, sizeof(mtm_apply_position));

	if (my_slot == NULL)
	{
		/* W5: it is committed */
		FreeErrorData(error);
		return false;
	}
	/* retrying would end local sessions and empty unlogged tables to no purpose */
	if (my_slot->trial && !doomed && mtm_result_is_mismatch(error->message))
		outcome = MTM_TRIAL_IMPOSSIBLE;
	else if (my_slot->trial)
		outcome = mtm_apply_trial_failed(error, doomed || cancel_reason != NULL, &wait_ms);
	SpinLockAcquire(&my_slot->mutex);
	ended = my_slot->ended;
	again = !ended && my_slot->final == 0 &&
		(my_slot->trial ? outcome == MTM_TRIAL_AGAIN :
		 attempt < MAX_ATTEMPTS && error->sqlerrcode == ERRCODE_T_R_DEADLOCK_DETECTED);
	if (again)
		my_slot->done = my_slot->first - 1;
	SpinLockRelease(&my_slot->mutex);
	reading = 0;
	if (my_slot->trial && !again && !ended)
		tell_error(error, outcome);

	/* that the origin has rolled back is nobody's concern */
	if (!again)
		ereport(ended ? DEBUG1 : LOG,
				(errmsg(my_slot->trial ? "transaction %d-%u-%llu cannot be executed here: %s" :
						"large transaction %d-%u-%llu is not applied ahead of its commit: %s",
						my_slot->txid.origin, my_slot->txid.epoch,
						(unsigned long long) my_slot->txid.number,
						doomed ? "it blocked an earlier transaction" :
						cancel_reason ? cancel_reason : error->message),
				 error->detail ? errdetail_internal("%s", error->detail) : 0));
	FreeErrorData(error);
	cancel_reason = NULL;
	if (again && wait_ms > 0)
		wait_before_next(wait_ms);
	return again;
}

/* Take the slot that the applier has made; false: it has changed its mind */
static bool
take_slot(int32 argument)
{
	MtmEarlySlot *slot = mtm_early_slot(mtm_early_argument_slot(argument));
	bool		taken = false;

	SpinLockAcquire(&slot->mutex);
	if (slot->state == MTM_EARLY_STARTING &&
		slot->generation == mtm_early_argument_generation(argument))
	{
		slot->state = MTM_EARLY_APPLYING;
		slot->procno = mtm_my_procno;
		slot->pid = MyProcPid;
		taken = true;
	}
	SpinLockRelease(&slot->mutex);
	if (taken)
		my_slot = slot;
	return taken;
}

static void
leave_slot(MtmEarlyState state)
{
	SpinLockAcquire(&my_slot->mutex);
	if (my_slot->state == MTM_EARLY_APPLYING)
		my_slot->state = state;
	my_slot->procno = MTM_NO_PROC;
	SpinLockRelease(&my_slot->mutex);
	my_slot = NULL;
	mtm_wake_applier();
	mtm_wake_worker();
}

/* W5.  Raises no error and asks for no memory */
void
mtm_early_locks_released(bool commit)
{
	if (in_commit && commit)
		leave_slot(MTM_EARLY_DONE);
	in_commit = false;
}

static void
leave_at_exit(int code, Datum arg)
{
	if (my_slot != NULL)
		leave_slot(MTM_EARLY_FAILED);
}

void
mtm_early_begin_process(MtmWorkerKind kind)
{
	mtm_launcher_connect(kind);
	mtm_apply_begin_process();
	mtm_doom_backend_init();
	entry_context = AllocSetContextCreate(TopMemoryContext, "multimaster entry",
										  ALLOCSET_DEFAULT_SIZES);
	tables_context = AllocSetContextCreate(TopMemoryContext, "multimaster tables",
										   ALLOCSET_DEFAULT_SIZES);
}

/* The transaction of my_slot, to its end */
static void
apply_or_give_up(void)
{
	volatile bool again;
	volatile int attempt = 0;

	reading = 0;
	origin_lost_at = 0;
	cancel_reason = NULL;
	do
	{
		again = false;
		attempt++;
		PG_TRY();
		{
			apply_transaction();
			if (my_slot != NULL)
				leave_slot(MTM_EARLY_DONE);
		}
		PG_CATCH();
		{
			again = handle_failure(attempt);
		}
		PG_END_TRY();
	} while (again);
	if (my_slot != NULL)
		leave_slot(MTM_EARLY_FAILED);
}

void
mtm_early_apply_large(int32 argument)
{
	if (!take_slot(argument))
		return;
	pgstat_report_activity(STATE_RUNNING, "applying a large transaction ahead of its commit");
	apply_or_give_up();
}

void
mtm_early_leave_large(int32 argument)
{
	if (my_slot != NULL || take_slot(argument))
		leave_slot(MTM_EARLY_FAILED);
}

/* One after the other (early_trial.c) */
void
mtm_trial_main(Datum arg)
{
	mtm_am_applier = true;
	mtm_am_early_applier = true;
	pqsignal(SIGINT, StatementCancelHandler);
	before_shmem_exit(leave_at_exit, 0);

	mtm_early_begin_process(MTM_WORKER_TRIAL);
	for (;;)
	{
		mtm_report_no_work();
		my_slot = mtm_trial_next();
		if (my_slot == NULL)
			break;
		pgstat_report_activity(STATE_RUNNING, "executing another node's statements before they are certified");
		mtm_apply_trial_begins();
		apply_or_give_up();
		memset(&mtm_apply_position, 0, sizeof(mtm_apply_position));
		MemoryContextSwitchTo(TopMemoryContext);
		MemoryContextReset(mtm_change_context);
		MemoryContextReset(entry_context);
		MemoryContextReset(tables_context);
	}
	proc_exit(0);
}
