/*-------------------------------------------------------------------------
 *
 * apply.c
 *		The applier's main loop: divides the log into batches and applies them.
 *
 * batch.c applies and commits the entries, and retry.c handles failures.  These rules hold for all three:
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
 * A5. An entry that another process commits is the first of its batch.  That process may be
 *	   waiting for earlier entries, which become visible only when their batch ends.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/ipc.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "capture/writeset/capture.h"
#include "replication/commit/commit.h"
#include "base/compat/proc.h"
#include "base/launcher/launcher.h"
#include "commands/maintenance/concurrent.h"
#include "locks/manager/lock.h"
#include "base/node/node.h"
#include "base/user_code/shield.h"
#include "consensus/commit_order/turn.h"
#include "apply_private.h"
#include "early_private.h"
#include "parallel_private.h"

/* Until it ends nobody sees progress, not those who go by its speed either (core/flow) */
#define BATCH_MAX_MS		250
/* An entry of this size gains nothing from company */
#define ALONE_BYTES			(256 * 1024)

#define IDLE_MS				1000	/* period of housekeeping without work */

/* The entry to blame if a batch of one transaction fails */
static MtmFailedEntry current;

/* Batches have come up to here, and noted what happens to large transactions */
static uint64 noted_upto = 0;

void
mtm_apply_reach_entry(uint64 index, uint64 term, const struct wire_entry *entry)
{
	if (index > noted_upto)
	{
		noted_upto = index;
		if (!mtm_am_delegate)
			mtm_early_passed(index, term, entry);
	}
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

/* Leaves the transaction at from, and those of its database that follow, to that database's applier */
static void
delegate_batch(uint64 from, uint64 upto, MtmDatabaseId database, MtmBatch *batch)
{
	MtmDelegation work = {.database = mtm_db_oid(database),.first = mtm_entries_bookmark(),.last = from};
	struct wire_entry entry = {.database = database};
	uint64		term;

	if (!OidIsValid(work.database))
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("the database of log entry %llu does not exist on this node", (unsigned long long) from),
				 errdetail("Its ID in pg_shseclabel is %u.", database)));
	/* only this process knows which large transactions are applied early */
	while (work.last < upto && mtm_entries_read(work.last + 1, &entry, &term) && entry.database == database &&
		   !mtm_entry_commits_alone(&entry))
		mtm_apply_reach_entry(++work.last, term, &entry);
	/* the entry that has ended the batch, or else its last one */
	if (mtm_turn->window_size > 0 && mtm_delegate_is_needed(entry.database))
		mtm_window_expect_delegate(mtm_launcher_procno(MTM_WORKER_APPLIER, mtm_db_oid(entry.database)), work.last);
	mtm_delegate(&work);
	batch->last = Min(work.last, mtm_turn_applied());
	batch->transactions = batch->last + 1 - from;
	/* the delegate has counted its own time */
	mtm_throttle_apply_begins();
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
		bool		delegated;
		bool		early;

		CHECK_FOR_INTERRUPTS();
		/* when looking for the entry that fails, do not let it take another one along */
		if (batch->transactions > 0 && mtm_retry_alone(from))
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
		delegated = changes && mtm_delegate_is_needed(entry.database);
		early = changes && (entry.flags & WIRE_TXN_LARGE) && mtm_early_has_slot(&entry);
		/* A5 */
		if ((delegated || early) && index > from)
			break;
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
			if (early && mtm_early_finish(index, &entry))
			{
				/* visible, and nothing is left to be committed */
				batch->last = index;
				break;
			}
			if (delegated)
			{
				current.origin = entry.txid.origin;
				delegate_batch(index, alone ? index : Min(upto, index + max_entries - 1), entry.database, batch);
				break;
			}
			Assert(entry.database == mtm_db_id());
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

void
mtm_apply_try_batch(uint64 from, uint64 upto)
{
	bool		alone = mtm_retry_alone(from);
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
		mtm_retry_succeeded(batch.last);
	else
	{
		/* the error may have ended the wait for a delegate that is still applying */
		if (!mtm_am_delegate)
			mtm_delegate_end_offer();
		MemoryContextSwitchTo(mtm_batch_context);
		mtm_retry_failed(error, &current, from, upto, noted_upto);
		MemoryContextSwitchTo(TopMemoryContext);
		MemoryContextReset(mtm_batch_context);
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
		LWLockReleaseAll();
		AbortOutOfAnyTransaction();
	}
	PG_END_TRY();
	MemoryContextSwitchTo(TopMemoryContext);
}

/* ---- the process ---- */

void
mtm_apply_log(void)
{
	mtm_apply_begin_process();
	mtm_dispatch_applier_starts();
	mtm_delegate_end_offer();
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
		idle_ms = mtm_delegate_serve_lock(IDLE_MS);
		if (!mtm_turn_wait(&from, &upto, idle_ms, mtm_applier_lock_is_asked))
		{
			mtm_stuck_over();
			mtm_early_sweep();
			record_when_idle();
			pgstat_report_stat(true);
			mtm_report_no_work();
			continue;
		}
		pgstat_report_activity(STATE_RUNNING, "applying");
		if (mtm_retry_alone(from) || !mtm_dispatch_backlog(from))
			mtm_apply_try_batch(from, upto);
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
