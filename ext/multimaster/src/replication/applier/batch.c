/*-------------------------------------------------------------------------
 *
 * batch.c
 *		Applies log entries in one local transaction, and commits it in log order.
 *
 * The applier and all apply workers use this.  Rule A2 of apply.c applies.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "commands/dbcommands.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "tcop/tcopprot.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "base/node/node.h"
#include "base/user_code/shield.h"
#include "commands/large_object/large_object.h"
#include "commands/notify/notify.h"
#include "commands/subscription/subscription.h"
#include "commands/slots/slots.h"
#include "commands/wal/wal.h"
#include "consensus/commit_order/turn.h"
#include "locks/manager/lock.h"
#include "apply_private.h"
#include "early_private.h"
#include "parallel_private.h"

/* For mtm_batch_is_full() */
#define BATCH_MANY_TABLES	16
#define BATCH_MANY_REWRITES	16
#define BATCH_MAX_BYTES		(1024 * 1024)

/* The local transaction in commit makes visible everything up to here; 0: none */
static uint64 commit_upto = 0;

MemoryContext mtm_batch_context;
static MemoryContext entry_context;

/* For messages.  A database cannot be renamed while we are connected to it. */
static char in_database[NAMEDATALEN + 32] = "";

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
		errcontext("applying log entry %llu (transaction %d-%u-%llu), %s table \"%s.%s\"%s",
				   (unsigned long long) at->index, at->txid.origin, at->txid.epoch,
				   (unsigned long long) at->txid.number, change_name(at->change),
				   at->nspname, at->relname, in_database);
	else
		errcontext("applying log entry %llu (transaction %d-%u-%llu)%s",
				   (unsigned long long) at->index, at->txid.origin, at->txid.epoch,
				   (unsigned long long) at->txid.number, in_database);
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
		case MTM_CHANGE_SURVIVOR:
		case MTM_CHANGE_IMAGE:
			break;				/* the reader keeps these to itself */
	}
	at->nspname = at->relname = NULL;
	return rows;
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
	if (mtm_failover_slots)
	{
		/* buffered rows of the previous entry must precede the marker */
		mtm_rows_see_own_changes();
		mtm_slots_mark_entry(index, entry->commit_time_us, batch->transactions == 0);
	}
	mtm_entries_stream(&stream, entry, index);
	mtm_change_reader_restart(batch->reader, &stream);

	MemoryContextSwitchTo(mtm_change_context);
	while (mtm_change_read(batch->reader, &change))
	{
		CHECK_FOR_INTERRUPTS();
		batch->rows += (skips ? mtm_skip_apply_change : apply) (&change, mtm_batch_context, &batch->two_phase);
		MemoryContextReset(mtm_change_context);
	}
	if (skips)
	{
		mtm_skip_end_entry();
		mtm_tables_begin_batch(mtm_batch_context);
	}
	else
		mtm_rows_end_entry();
	MemoryContextSwitchTo(mtm_batch_context);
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
	MTM_POINT("apply-commit");
	own = own && !mtm_subscription_is_applying();
	if (two_phase->kind == MTM_CHANGE_PREPARE)
	{
		/* PostgreSQL refuses it with a lock of the session and one of its own */
		mtm_applier_lock_leave();
		mtm_two_phase_begin_prepare();
	}
	/* A2 */
	HOLD_INTERRUPTS();
	mtm_slots_mark_commit(index, commit_time);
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
	mtm_tables_begin_batch(mtm_batch_context);
	batch->reader = mtm_change_reader_create(mtm_batch_context, mtm_entries_stream_read, NULL);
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
	MemoryContextReset(mtm_batch_context);
}

void
mtm_batch_abort(void)
{
	mtm_apply_forget();
	LWLockReleaseAll();
	AbortOutOfAnyTransaction();
	mtm_applier_lock_lost();
	mtm_entries_close();
	debug_query_string = NULL;
	memset(&mtm_apply_position, 0, sizeof(mtm_apply_position));
	MemoryContextSwitchTo(TopMemoryContext);
	MemoryContextReset(mtm_change_context);
	MemoryContextReset(entry_context);
	MemoryContextReset(mtm_batch_context);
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

/* ---- a process that applies ---- */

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

static void
note_database_name(void)
{
	MemoryContext context = CurrentMemoryContext;

	if (mtm_db_is_home())
		return;
	StartTransactionCommand();
	snprintf(in_database, sizeof(in_database), " in database \"%s\"", get_database_name(MyDatabaseId));
	CommitTransactionCommand();
	MemoryContextSwitchTo(context);
}

void
mtm_apply_begin_process(void)
{
	static ErrorContextCallback callback = {0};
	static const MtmReplayCallbacks replay_callbacks = {
		.changes_rights = mtm_retry_changes_rights,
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
	note_database_name();
	mtm_pulse_begin();
	choose_settings();
	mtm_clear_init();
	mtm_triggers_begin_process();
	mtm_user_code_begin_process();
	mtm_change_context = AllocSetContextCreate(TopMemoryContext, "multimaster change",
											   ALLOCSET_DEFAULT_SIZES);
	mtm_batch_context = AllocSetContextCreate(TopMemoryContext, "multimaster batch",
											  ALLOCSET_DEFAULT_SIZES);
	entry_context = AllocSetContextCreate(TopMemoryContext, "multimaster entry",
										  ALLOCSET_DEFAULT_SIZES);
	callback.callback = error_context;
	callback.previous = error_context_stack;
	error_context_stack = &callback;
}
