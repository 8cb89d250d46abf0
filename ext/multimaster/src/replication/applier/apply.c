/*-------------------------------------------------------------------------
 *
 * apply.c
 *		The applier's main loop: batches, commits in turn, and what to do when
 *		something fails.
 *
 * A1. Whatever happens, an entry is applied as a whole, once, in its turn, or
 *	   the node stops applying and says why.  stop.c decides how it continues.
 * A2. The commit record of a batch carries the batch's last index, so progress
 *	   after a crash is exact.  No interrupt is served between the commit record
 *	   and the moment the turn is passed on: in the COMMIT callback, after the
 *	   transaction left the proc array and before it drops its locks.  So whoever
 *	   waited for one of them reads an applied index that includes the batch.
 * A3. An error takes back the whole batch; it is tried again entry by entry.
 *	   Only what fails alone, and again, is taken for a difference between this
 *	   node and the log.
 * A4. Every failed attempt is followed by a sleep.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "tcop/tcopprot.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "capture/writeset/capture.h"
#include "replication/commit/commit.h"
#include "base/compat/proc.h"
#include "commands/maintenance/concurrent.h"
#include "commands/large_object/large_object.h"
#include "locks/manager/lock.h"
#include "base/node/node.h"
#include "commands/notify/notify.h"
#include "base/user_code/shield.h"
#include "consensus/commit_order/turn.h"
#include "commands/wal/wal.h"
#include "apply_private.h"
#include "early_private.h"
#include "parallel_private.h"

/* A batch is one local transaction for several entries */
#define BATCH_MAX_ENTRIES	256
/* ... and no more than these where it grows dear: mtm_batch_is_full() */
#define BATCH_FEW_ENTRIES	64
#define BATCH_MANY_TABLES	16
#define BATCH_MANY_REWRITES	16
#define BATCH_MAX_BYTES		(1024 * 1024)
/* Until it ends nobody sees progress, not those who go by its speed either (make_way.c) */
#define BATCH_MAX_MS		250
/* An entry of this size gains nothing from company */
#define ALONE_BYTES			(256 * 1024)

#define IDLE_MS				1000	/* period of housekeeping without work */
#define RETRY_MIN_MS		1
#define RETRY_MAX_MS		1000
#define RESOURCE_RETRY_MAX_MS 10000
/* Attempts at an entry whose error is neither known to pass nor a difference */
#define OTHER_ATTEMPTS		4
/* Before its turn: one as it is, and one with either rights of users' code */
#define TRIAL_ATTEMPTS		3
#define TRIAL_LOST_RACES	50
#define TRIAL_RETRY_MAX_MS	200

typedef enum Failure
{
	FAILURE_PASSING,			/* concurrency: try again soon */
	FAILURE_RESOURCE,			/* disk, memory: try again until there is some */
	FAILURE_DIFFERENCE,			/* this node is not what the log says */
	FAILURE_OTHER				/* might pass; if not, a difference as well */
} Failure;

/* What failed last; attempts = 0: nothing */
static struct
{
	uint64		from;
	uint64		alone_upto;		/* one entry at a time up to here */
	int			attempts;
	bool		lasting;		/* an attempt failed for a reason that may stop the node */
	bool		reported;
}			trouble;

/* Of a transaction that is tried before its turn */
static int	lost_races = 0;

/* The entry to blame if a batch of one transaction fails */
static MtmFailedEntry current;

/* The local transaction in commit makes visible everything up to here; 0: none */
static uint64 commit_upto = 0;

/* Batches have come up to here, and noted what happens to large transactions */
static uint64 noted_upto = 0;

static MemoryContext batch_context;
static MemoryContext entry_context;

/* After a lasting failure, users' code has other rights in every second attempt */
static bool
changes_rights(void)
{
	return mtm_apply_position.lasting && trouble.attempts % 2 == 1;
}

/* ---- messages ---- */

static const char *
change_name(MtmChangeKind kind)
{
	switch (kind)
	{
		case MTM_CHANGE_INSERT:
			return "INSERT into";
		case MTM_CHANGE_UPDATE:
			return "UPDATE of";
		case MTM_CHANGE_DELETE:
			return "DELETE from";
		case MTM_CHANGE_LOCK:
			return "lock of a row of";
		case MTM_CHANGE_REPAIR:
			return "repair of";
		case MTM_CHANGE_TRUNCATE:
			return "TRUNCATE of";
		default:
			return "change of";
	}
}

static void
error_context(void *arg)
{
	const MtmApplyPosition *at = &mtm_apply_position;

	if (at->index == 0)
		return;
	if (at->relname)
		errcontext("applying log entry %llu (transaction %d-%u-%llu), %s table \"%s.%s\"",
				   (unsigned long long) at->index, at->txid.origin, at->txid.epoch,
				   (unsigned long long) at->txid.number, change_name(at->change),
				   at->nspname, at->relname);
	else
		errcontext("applying log entry %llu (transaction %d-%u-%llu)",
				   (unsigned long long) at->index, at->txid.origin, at->txid.epoch,
				   (unsigned long long) at->txid.number);
}

/* ---- one entry ---- */

/* Settings, notifications and table locks are sent as statements too */
static bool
may_alter_tables(const char *query)
{
	return query[0] != '\0' && !mtm_notify_is_statement(query) && strncmp(query, "LOCK ", 5) != 0;
}

int
mtm_apply_change(const MtmChange *change, MemoryContext context, MtmTwoPhase *two_phase)
{
	MtmApplyPosition *at = &mtm_apply_position;
	int			rows = 0;

	at->change = change->kind;
	at->relid = InvalidOid;
	switch (change->kind)
	{
		case MTM_CHANGE_INSERT:
		case MTM_CHANGE_UPDATE:
		case MTM_CHANGE_DELETE:
		case MTM_CHANGE_REPAIR:
			at->nspname = change->rel->nspname;
			at->relname = change->rel->relname;
			mtm_rows_apply(change);
			rows = 1;
			break;
		case MTM_CHANGE_LOCK:
			at->nspname = change->rel->nspname;
			at->relname = change->rel->relname;
			mtm_rows_apply(change);
			break;
		case MTM_CHANGE_TRUNCATE:
			mtm_triggers_truncate(change);
			break;
		case MTM_CHANGE_DDL:
			if (may_alter_tables(change->query))
				mtm_triggers_fire_deferred();
			mtm_user_code_note_settings(change);
			mtm_statement_ddl(change);
			break;
		case MTM_CHANGE_LARGE_OBJECT:
			mtm_large_object_apply(change);
			break;
		case MTM_CHANGE_MESSAGE:
			/* keep its place among the rows in the WAL */
			mtm_rows_see_own_changes();
			mtm_wal_message_apply(change);
			break;
		case MTM_CHANGE_PREPARE:
		case MTM_CHANGE_FINISH:
			mtm_two_phase_change(change, context, two_phase);
			break;
		case MTM_CHANGE_RELATION:
		case MTM_CHANGE_VERSION:
		case MTM_CHANGE_SEEN:
		case MTM_CHANGE_IMAGE:
			break;				/* the reader keeps these to itself */
	}
	at->nspname = at->relname = NULL;
	return rows;
}

void
mtm_apply_note_entry(uint64 index, const struct wire_txid *txid)
{
	mtm_apply_position.index = index;
	mtm_apply_position.txid = *txid;
	mtm_apply_position.retry = trouble.attempts > 0 && index <= trouble.alone_upto;
	mtm_apply_position.lasting = mtm_apply_position.retry && trouble.lasting;
}

void
mtm_apply_reach_entry(uint64 index, uint64 term, const struct wire_entry *entry)
{
	if (index > noted_upto)
	{
		noted_upto = index;
		mtm_early_passed(index, term, entry);
	}
}

void
mtm_batch_apply_entry(MtmBatch *batch, uint64 index, const struct wire_entry *entry, MtmChangeFunction apply)
{
	MtmEntryStream stream;
	MtmChange	change;
	bool		skips = mtm_stop_choose_mode(index, entry);

	if (skips)
		mtm_tables_close_all();
	mtm_apply_note_entry(index, &entry->txid);
	PushActiveSnapshot(GetLatestSnapshot());
	mtm_rows_begin_entry(entry_context);
	mtm_entries_stream(&stream, entry, index);
	mtm_change_reader_restart(batch->reader, &stream);

	MemoryContextSwitchTo(mtm_change_context);
	while (mtm_change_read(batch->reader, &change))
	{
		CHECK_FOR_INTERRUPTS();
		batch->rows += (skips ? mtm_skip_apply_change : apply) (&change, batch_context, &batch->two_phase);
		MemoryContextReset(mtm_change_context);
	}
	if (skips)
	{
		mtm_skip_end_entry();
		mtm_tables_begin_batch(batch_context);
	}
	else
		mtm_rows_end_entry();
	MemoryContextSwitchTo(batch_context);
	MemoryContextReset(mtm_change_context);
	MemoryContextReset(entry_context);
	PopActiveSnapshot();

	/* the next entry's snapshot is to see this one */
	CommandCounterIncrement();

	batch->transactions++;
	batch->own = (entry->txid.origin == mtm_my_id());
	batch->bytes += wire_entry_plain_len(entry);
	batch->commit_time = entry->commit_time_us;
	memset(&mtm_apply_position, 0, sizeof(mtm_apply_position));
}

/* ---- one batch ---- */

/* A2 */
void
mtm_apply_transaction(XactEvent event)
{
	if ((event == XACT_EVENT_COMMIT || event == XACT_EVENT_PREPARE) && commit_upto != 0)
	{
		if (event == XACT_EVENT_COMMIT)
			mtm_turn_send_invalidations();
		mtm_turn_end_commit(commit_upto);
		commit_upto = 0;
	}
}

void
mtm_apply_commit(uint64 index, TimestampTz commit_time, const MtmTwoPhase *two_phase, bool own)
{
	if (two_phase->kind == MTM_CHANGE_PREPARE)
	{
		/* PostgreSQL refuses it with a lock of the session and one of its own */
		mtm_applier_lock_leave();
		mtm_two_phase_begin_prepare();
	}
	/* A2 */
	HOLD_INTERRUPTS();
	mtm_turn_begin_commit(index, commit_time,
						  own && two_phase->kind == 0 ? GetTopTransactionIdIfAny() : InvalidTransactionId);
	commit_upto = index;
	if (two_phase->kind == MTM_CHANGE_PREPARE)
		mtm_two_phase_apply_prepare(two_phase);
	else if (two_phase->kind == MTM_CHANGE_FINISH)
		mtm_two_phase_apply_finish(two_phase);
	else
		CommitTransactionCommand();
	if (commit_upto != 0)
	{
		/* void */
		mtm_turn_end_commit(commit_upto);
		commit_upto = 0;
	}
	RESUME_INTERRUPTS();
	mtm_differences_report();
}

void
mtm_apply_forget(void)
{
	commit_upto = 0;
	mtm_turn_abort_commit();
	mtm_tables_forget();
	mtm_differences_forget();
}

void
mtm_batch_open(MtmBatch *batch)
{
	SetCurrentStatementStartTimestamp();
	StartTransactionCommand();
	mtm_tables_begin_batch(batch_context);
	batch->reader = mtm_change_reader_create(batch_context, mtm_entries_stream_read, NULL);
}

void
mtm_batch_commit(MtmBatch *batch, bool only_fragments)
{
	if (batch->reader != NULL)
	{
		mtm_tables_close_all();
		mtm_apply_commit(batch->last, batch->commit_time, &batch->two_phase, batch->own);
		mtm_count_applied(batch->transactions, batch->rows);
		pgstat_report_stat(false);
	}
	else if (batch->last > mtm_turn_applied())
	{
		/* passed over: nothing in it is to be committed (turn.c, T4) */
		if (!only_fragments)
			mtm_turn_record(batch->last);
		mtm_turn_end_commit(batch->last);
	}
	MemoryContextSwitchTo(TopMemoryContext);
	MemoryContextReset(batch_context);
}

void
mtm_batch_abort(void)
{
	mtm_apply_forget();
	AbortOutOfAnyTransaction();
	mtm_applier_lock_lost();
	mtm_entries_close();
	debug_query_string = NULL;
	memset(&mtm_apply_position, 0, sizeof(mtm_apply_position));
	MemoryContextSwitchTo(TopMemoryContext);
	MemoryContextReset(mtm_change_context);
	MemoryContextReset(entry_context);
	MemoryContextReset(batch_context);
}

/*
 * Each table of a batch holds places in the server's table of locks.  And no version of a row
 * that the batch has written can be pruned: each further change of that row walks over all.
 */
bool
mtm_batch_is_full(uint64 transactions, uint64 bytes)
{
	if (bytes >= BATCH_MAX_BYTES)
		return true;
	return transactions >= BATCH_FEW_ENTRIES &&
		(mtm_batch_use.tables >= BATCH_MANY_TABLES || mtm_batch_use.rewrites >= BATCH_MANY_REWRITES);
}

/*
 * Logical decoding tells this node's own transactions from others by the commit record
 * (node/position.c, P2), so the two kinds cannot share one.
 */
static bool
changes_origin(const MtmBatch *batch, const struct wire_entry *entry)
{
	return XLogLogicalInfoActive() && batch->own != (entry->txid.origin == mtm_my_id());
}

/*
 * Apply entries from from on, at most max_entries transactions, in one local
 * transaction, and make them visible.
 */
static void
apply_batch(uint64 from, uint64 upto, int max_entries, MtmBatch *batch)
{
	uint64		index;
	bool		only_fragments = true;
	TimestampTz began = mtm_steady_time();

	batch->last = from - 1;
	current = (MtmFailedEntry) {.index = from};
	mtm_stop_begin_batch();
	mtm_throttle_apply_begins();
	for (index = from; index <= upto; index++)
	{
		struct wire_entry entry;
		uint64		term;
		bool		alone;
		bool		changes;

		CHECK_FOR_INTERRUPTS();
		/* when looking for the entry that fails, do not let it take another one along */
		if (batch->transactions > 0 && from <= trouble.alone_upto)
			break;
		current = (MtmFailedEntry) {.index = index};
		if (batch->reader == NULL && mtm_stop_skips_entry(index) != NULL)
		{
			mtm_skip_entry(index, mtm_stop_skips_entry(index));
			batch->last = index;
			break;
		}
		changes = mtm_entries_read(index, &entry, &term) && mtm_entry_has_changes(&entry);
		alone = mtm_entry_commits_alone(&entry) || wire_entry_plain_len(&entry) > ALONE_BYTES;
		if (changes && batch->transactions > 0 &&
			(alone || batch->transactions >= max_entries || mtm_batch_is_full(batch->transactions, batch->bytes) ||
			 changes_origin(batch, &entry) || mtm_lease_clock_ms() >= batch->until_ms))
			break;
		if (entry.kind == WIRE_ENTRY_TXN && entry.txid.origin == mtm_my_id())
			mtm_recheck_note_replay(index);
		only_fragments &= (entry.kind == WIRE_ENTRY_FRAGMENT);
		mtm_apply_reach_entry(index, term, &entry);
		if (changes)
		{
			if ((entry.flags & WIRE_TXN_LARGE) && mtm_early_finish(index, &entry))
			{
				/* visible, and nothing is left to be committed */
				batch->last = index;
				break;
			}
			if (batch->reader == NULL)
			{
				mtm_batch_open(batch);
				mtm_read_ahead(index, alone ? index : Min(upto, index + max_entries - 1), batch->reader);
				batch->until_ms = mtm_lease_clock_ms() + BATCH_MAX_MS;
			}
			current.origin = entry.txid.origin;
			mtm_batch_apply_entry(batch, index, &entry, mtm_apply_change);
			mtm_throttle_apply_reached(index);
			if (alone)
				max_entries = 0;
		}
		batch->last = index;
	}

	mtm_batch_commit(batch, only_fragments);
	mtm_throttle_apply_reached(batch->last);
	mtm_early_sweep();
	mtm_dispatch_note_work(mtm_steady_time() - began, batch->transactions);
}

/* ---- failures ---- */

static Failure
classify(const ErrorData *error)
{
	switch (error->sqlerrcode)
	{
		case ERRCODE_DATA_CORRUPTED:	/* a missing row, an unreadable entry */
		case ERRCODE_UNIQUE_VIOLATION:
		case ERRCODE_EXCLUSION_VIOLATION:
		case ERRCODE_UNDEFINED_TABLE:
		case ERRCODE_UNDEFINED_COLUMN:
		case ERRCODE_UNDEFINED_OBJECT:
		case ERRCODE_WRONG_OBJECT_TYPE:
			return FAILURE_DIFFERENCE;
		case ERRCODE_LOCK_NOT_AVAILABLE:
		case ERRCODE_OBJECT_IN_USE:
		case ERRCODE_QUERY_CANCELED:
			return FAILURE_PASSING;
		case ERRCODE_INTERNAL_ERROR:
			/* "tuple concurrently updated": catalogs are changed without row locks */
			return error->message != NULL && strstr(error->message, "concurrently") != NULL ?
				FAILURE_PASSING : FAILURE_OTHER;
		case ERRCODE_IO_ERROR:
			return FAILURE_RESOURCE;
		case ERRCODE_PROGRAM_LIMIT_EXCEEDED:
			/* the NOTIFY queue has room for some of the notifications (notify.c, N2) */
			return error->funcname != NULL && strcmp(error->funcname, "PreCommit_Notify") == 0 ?
				FAILURE_RESOURCE : FAILURE_OTHER;
		default:
			break;
	}
	switch (ERRCODE_TO_CATEGORY(error->sqlerrcode))
	{
		case ERRCODE_TRANSACTION_ROLLBACK:
			return FAILURE_PASSING;
		case ERRCODE_INSUFFICIENT_RESOURCES:
			return FAILURE_RESOURCE;
		default:
			return FAILURE_OTHER;
	}
}

/* Sleep that SIGTERM ends */
static void
sleep_ms(long ms)
{
	TimestampTz until = TimestampTzPlusMilliseconds(mtm_steady_time(), ms);

	for (;;)
	{
		long		left = TimestampDifferenceMilliseconds(mtm_steady_time(), until);

		CHECK_FOR_INTERRUPTS();
		if (left <= 0)
			break;
		mtm_nap(left);
	}
}

/*
 * Decide what follows a failed attempt; sleeps.
 */
static void
handle_failure(const ErrorData *error, uint64 from, uint64 upto, bool alone)
{
	Failure		failure = classify(error);
	bool		found_obstacle = alone && mtm_statement_note_failure(current.index, error);
	bool		suspects_triggers = !current.row_difference && mtm_suspects_note_failure(error);
	long		wait_ms;

	mtm_tables_note_failure(error);
	if (trouble.attempts == 0 || trouble.from != from)
	{
		trouble.from = from;
		trouble.attempts = 0;
		trouble.lasting = false;
		trouble.reported = false;
	}
	/* the cause is in an entry that the batch had come to; and lost races come in runs */
	trouble.alone_upto = Max(trouble.alone_upto, Min(upto, Max(Min(noted_upto, from + BATCH_MAX_ENTRIES), from + BATCH_FEW_ENTRIES)));
	trouble.attempts++;
	if (failure == FAILURE_DIFFERENCE || failure == FAILURE_OTHER)
		trouble.lasting = true;

	/* A3 */
	if (alone && trouble.attempts > 1 && !suspects_triggers && !found_obstacle &&
		(failure == FAILURE_DIFFERENCE ||
		 (failure == FAILURE_OTHER && trouble.attempts > OTHER_ATTEMPTS)))
	{
		current.error = error;
		mtm_stuck_over();
		if (!mtm_failing_index_give_up(error))
			mtm_stop_at(&current);
		/* both roles for users' code get their turn again */
		trouble.attempts = 0;
		return;
	}

	wait_ms = RETRY_MIN_MS << Min(trouble.attempts - 1, 14);
	if (failure == FAILURE_RESOURCE)
		wait_ms = Min(Max(wait_ms, 100), RESOURCE_RETRY_MAX_MS);
	else if (failure == FAILURE_OTHER)
		wait_ms = Min(wait_ms * 50, RETRY_MAX_MS);
	else
		wait_ms = Min(wait_ms, RETRY_MAX_MS);

	/* Lost races are ordinary; what lasts is not */
	if (!trouble.reported && (failure != FAILURE_PASSING || trouble.attempts >= 10))
	{
		trouble.reported = true;
		ereport(WARNING,
				(errcode(error->sqlerrcode),
				 errmsg("the applier failed and will retry: %s",
						error->message ? error->message : "unknown error"),
				 error->detail ? errdetail_internal("%s", error->detail) : 0,
				 error->context ? errcontext("%s", error->context) : 0));
	}
	if (trouble.reported)
		mtm_stuck_note(error);
	/* other messages can contain the values of a row */
	pgstat_report_activity(STATE_RUNNING,
						   psprintf("trying again: %s", error->message && mtm_error_is_transient(error->sqlerrcode) ?
									error->message : unpack_sql_state(error->sqlerrcode)));
	sleep_ms(wait_ms);
}

/* ---- a transaction that is tried before its turn, by a process of its own ---- */

void
mtm_apply_trial_begins(void)
{
	memset(&trouble, 0, sizeof(trouble));
	trouble.alone_upto = PG_UINT64_MAX;
	lost_races = 0;
}

MtmTrialOutcome
mtm_apply_trial_failed(const ErrorData *error, bool disturbed, long *wait_ms)
{
	Failure		failure = disturbed ? FAILURE_PASSING : classify(error);

	mtm_tables_note_failure(error);
	if (failure == FAILURE_PASSING)
	{
		trouble.attempts = Max(trouble.attempts, 1);
		*wait_ms = Min(RETRY_MIN_MS << Min(lost_races, 14), TRIAL_RETRY_MAX_MS);
		return ++lost_races < TRIAL_LOST_RACES ? MTM_TRIAL_AGAIN : MTM_TRIAL_LOST;
	}
	/* the attempts that count are numbered: mtm_apply_changes_rights() */
	trouble.attempts = trouble.lasting ? trouble.attempts + 1 : 1;
	trouble.lasting = true;
	*wait_ms = failure == FAILURE_RESOURCE ? TRIAL_RETRY_MAX_MS : RETRY_MIN_MS;
	return trouble.attempts < TRIAL_ATTEMPTS ? MTM_TRIAL_AGAIN : MTM_TRIAL_IMPOSSIBLE;
}

static void
try_batch(uint64 from, uint64 upto)
{
	bool		alone = (from <= trouble.alone_upto);
	MtmBatch	batch = {0};
	ErrorData  *volatile error = NULL;

	PG_TRY();
	{
		apply_batch(from, upto, alone ? 1 : BATCH_MAX_ENTRIES, &batch);
	}
	PG_CATCH();
	{
		MemoryContextSwitchTo(TopMemoryContext);
		error = CopyErrorData();
		FlushErrorState();
		current.row_difference = mtm_is_row_difference(error);
		if (error->sqlerrcode == ERRCODE_T_R_DEADLOCK_DETECTED)
			mtm_clear_deadlock(error->detail);
		mtm_batch_abort();
	}
	PG_END_TRY();

	if (error == NULL)
	{
		if (trouble.reported)
			ereport(LOG,
					(errmsg("the applier resumes after log entry %llu",
							(unsigned long long) batch.last)));
		trouble.attempts = 0;
		trouble.reported = false;
		mtm_stuck_over();
	}
	else
	{
		MemoryContextSwitchTo(batch_context);
		handle_failure(error, from, upto, alone);
		MemoryContextSwitchTo(TopMemoryContext);
		MemoryContextReset(batch_context);
		FreeErrorData(error);
	}
}

/*
 * Backends may have passed on their turn without a commit record (turn.c, T4).  We are
 * idle and have no turn: should one of them be committing now, its record will do.
 */
static void
record_when_idle(void)
{
	uint64		applied = mtm_turn_applied();
	XLogRecPtr	lsn;

	if (mtm_turn_recorded(&lsn) >= applied)
		return;
	PG_TRY();
	{
		mtm_turn_record(applied);
	}
	PG_CATCH();
	{
		if (geterrcode() != ERRCODE_OBJECT_IN_USE)
			EmitErrorReport();
		FlushErrorState();
		AbortOutOfAnyTransaction();
	}
	PG_END_TRY();
	MemoryContextSwitchTo(TopMemoryContext);
}

/* ---- the process ---- */

/* Settings of the session; whatever postgresql.conf says about them */
static void
choose_settings(void)
{
	static const MtmBackgroundSetting settings[] = {
		/* triggers and rules: those for replicas only; foreign keys: not again */
		{"session_replication_role", "replica"},
		/* a lock wait calls clear.c after this time */
		{"deadlock_timeout", "1ms"},
		{"log_lock_waits", "on"},
		/* clear.c reads a deadlock's detail */
		{"lc_messages", "C"},
		{"exit_on_error", "off"},
		{"check_function_bodies", "off"},
		{"jit", "off"},
	};

	mtm_background_set(settings, lengthof(settings));
	mtm_background_set(mtm_row_defaults, MTM_ROW_DEFAULTS);
	/* a level above LOG would hide the lock waits from clear.c */
	if (log_min_messages > ERROR)
		SetConfigOption("log_min_messages", "error", PGC_SUSET, PGC_S_OVERRIDE);
}

void
mtm_apply_begin_process(void)
{
	static ErrorContextCallback callback = {0};
	static const MtmReplayCallbacks replay_callbacks = {
		.changes_rights = changes_rights,
		.is_trial = mtm_early_is_trial,
		.in_turn = mtm_early_in_turn,
		.is_worker = mtm_early_is_worker,
		.gives_way = mtm_early_gives_way,
		.check_wait = mtm_early_check_wait,
		.give_up = mtm_early_give_up,
		.run_of = mtm_pool_run_of,
		.needs_order = mtm_run_needs_order,
	};

	mtm_replay_callbacks = &replay_callbacks;
	mtm_pulse_begin();
	choose_settings();
	mtm_clear_init();
	mtm_triggers_begin_process();
	mtm_user_code_begin_process();
	mtm_change_context = AllocSetContextCreate(TopMemoryContext, "multimaster change",
											   ALLOCSET_DEFAULT_SIZES);
	batch_context = AllocSetContextCreate(TopMemoryContext, "multimaster batch",
										  ALLOCSET_DEFAULT_SIZES);
	entry_context = AllocSetContextCreate(TopMemoryContext, "multimaster entry",
										  ALLOCSET_DEFAULT_SIZES);
	callback.callback = error_context;
	callback.previous = error_context_stack;
	error_context_stack = &callback;
}

void
mtm_apply_log(void)
{
	mtm_apply_begin_process();
	mtm_dispatch_applier_starts();
	mtm_stuck_show_pulse();
	mtm_early_applier_starts();
	MemoryContextSwitchTo(TopMemoryContext);

	while (mtm_my_id() != 0)
	{
		uint64		from;
		uint64		upto;
		long		idle_ms;

		mtm_background_housekeeping();
		mtm_position_prepare();
		mtm_stop_housekeeping();
		idle_ms = mtm_applier_lock_serve(IDLE_MS);
		if (!mtm_turn_wait(&from, &upto, idle_ms, mtm_applier_lock_is_asked))
		{
			mtm_stuck_over();
			record_when_idle();
			pgstat_report_stat(true);
			pgstat_report_activity(STATE_IDLE, NULL);
			continue;
		}
		pgstat_report_activity(STATE_RUNNING, "applying");
		if (from <= trouble.alone_upto || !mtm_dispatch_backlog(from))
			try_batch(from, upto);
		if (!mtm_applier_lock_is_asked())
			mtm_turn_let_gather();
	}

	mtm_entries_close();
}

static void
forget_applier(int code, Datum arg)
{
	mtm_shared->applier_procno = MTM_NO_PROC;
	mtm_pool_cancel_runs(0);
	mtm_stuck_no_process();
}

void
mtm_applier_start(void)
{
	mtm_am_applier = true;
	before_shmem_exit(forget_applier, 0);
	mtm_shared->applier_procno = mtm_my_procno;
	mtm_background_start();
}
