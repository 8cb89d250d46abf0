/*-------------------------------------------------------------------------
 *
 * run_worker.c
 *		Applies one run in a worker; dispatch.c has the invariants.
 *
 * An entry whose dependencies are not visible yet is postponed, and the worker sleeps only when
 * no other entry is left (core/certify/depend.h).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "common/pg_prng.h"
#include "miscadmin.h"
#include "utils/memutils.h"

#include "base/compat/cpu_wait.h"
#include "commands/slots/slots.h"
#include "consensus/commit_order/turn.h"
#include "early_private.h"
#include "parallel_private.h"

#define SLEEP_MS			1000
#define DEBUG_MAX_DELAY_US	2000
/* The workers divide one part in so many of the server's lock table among them */
#define LOCK_TABLE_PART		2
/* Flow control needs to see progress about this often */
#define MAX_WORK_US			250000

typedef struct RunState
{
	MtmPoolWorker *worker;
	MtmBatch	batch;
	MtmRunReport report;
	bool		needs_order;
	bool		prefetched;
	uint64		lock_share;
	TimestampTz counted_until;	/* report.work_us includes the time up to here */
	int64		longest_us;		/* of any one entry */
	bool		done[MTM_RUN_ENTRIES];
} RunState;

static RunState state;

/* Returns the time since the previous call or wait */
static int64
count_work(void)
{
	const TimestampTz now = mtm_steady_time();
	const int64 us = now - state.counted_until;

	state.report.work_us += us;
	state.counted_until = now;
	return us;
}

void
mtm_run_needs_order(const char *why)
{
	const MtmApplyPosition *at = &mtm_apply_position;

	state.needs_order = true;
	if (at->relname != NULL)
		state.report.serial_table = mtm_relation_key(at->nspname, at->relname);
	/* EXCEPTION WHEN OTHERS and the shield let this code pass */
	ereport(ERROR,
			(errcode(ERRCODE_QUERY_CANCELED),
			 errmsg_internal("%s", why)));
}

/* The flags are checked too, because users' code can catch a cancel */
static void
check_canceled(void)
{
	CHECK_FOR_INTERRUPTS();
	if (state.needs_order || mtm_pool_status(state.worker).canceled || mtm_txn_doomed())
		mtm_early_give_up("the run was canceled");
}

static void
wait_until_visible(uint64 index, MtmWorkerWait wait)
{
	Assert(index < mtm_replay_run); /* P4 */
	if (mtm_turn_applied() >= index)
		return;
	mtm_tables_release_pages();
	(void) count_work();
	mtm_worker_note_wait(wait, index);
	while (mtm_turn_applied() < index)
	{
		check_canceled();
		mtm_turn_sleep(index, SLEEP_MS);
	}
	mtm_worker_note_wait(MTM_WAIT_NOTHING, 0);
	state.counted_until = mtm_steady_time();
}

static void
debug_delay(void)
{
	if (mtm_debug_parallel_apply != MTM_PARALLEL_NORMAL && pg_prng_uint32(&pg_global_prng_state) % 8 == 0)
		pg_usleep((long) pg_prng_uint64_range(&pg_global_prng_state, 1, DEBUG_MAX_DELAY_US));
}

static int
apply_change(const MtmChange *change, MemoryContext context, MtmTwoPhase *two_phase)
{
	if (!mtm_change_is_parallel_safe(change))
		mtm_run_needs_order("the transaction has changes other than rows");
	/* only one worker at a time may use more than its share of the server's lock table */
	if (mtm_tables_lock_count() > state.lock_share)
		wait_until_visible(mtm_replay_run - 1, MTM_WAIT_COMMIT_ORDER);
	return mtm_apply_change(change, context, two_phase);
}

static void
apply_entry(const MtmApplyRun *run, int n)
{
	const MtmRunEntry *planned = &run->entries[n];
	struct wire_entry entry = {
		.kind = WIRE_ENTRY_TXN,.txid = planned->txid,.data = planned->data,.len = planned->len,.plain_len = planned->plain_len,
		.commit_time_us = planned->commit_time
	};
	uint64		term;
	int64		us;

	Assert(planned->after <= mtm_turn_applied());	/* P2 */
	debug_delay();
	if (planned->data == NULL && !mtm_entries_read(planned->index, &entry, &term))
		mtm_early_give_up("the log entry is not a transaction");
	if (state.batch.reader == NULL)
		mtm_batch_open(&state.batch);
	if (!state.prefetched)
		state.prefetched = mtm_read_ahead_entries(run->entries, run->n_entries, state.batch.reader, state.lock_share);
	mtm_batch_apply_entry(&state.batch, planned->index, &entry, apply_change);
	state.done[n] = true;
	state.report.entries++;

	/* The workload has become much more expensive.  A single slow entry does not show that. */
	us = count_work();
	state.longest_us = Max(state.longest_us, us);
	if (state.report.work_us - state.longest_us > MAX_WORK_US && state.report.entries < run->n_entries / 2)
		mtm_early_give_up("the run is too long");
}

/* Applies the entries that are ready.  Returns the lowest index that another one waits for, or 0. */
static uint64
apply_ready_entries(const MtmApplyRun *run)
{
	/* read once, or an entry could overtake a postponed one on which it depends */
	const uint64 visible = mtm_turn_applied();
	uint64		awaited = 0;

	for (int i = 0; i < run->n_entries; i++)
	{
		const uint64 after = run->entries[i].after;

		/* failover slots send the entries in the order in which they are in the WAL */
		if (after > visible && mtm_failover_slots)
			return after;
		if (after > visible)
			awaited = awaited == 0 ? after : Min(awaited, after);
		else if (!state.done[i])
			apply_entry(run, i);
	}
	return awaited;
}

static void
apply_run(const MtmApplyRun *run)
{
	uint64		awaited;

	MTM_POINT("run-taken");
	check_canceled();
	while ((awaited = apply_ready_entries(run)) != 0)
		wait_until_visible(awaited, MTM_WAIT_DEPENDENCY);
	mtm_tables_close_all();
	debug_delay();
	wait_until_visible(run->first - 1, MTM_WAIT_COMMIT_ORDER);
	check_canceled();
	(void) count_work();

	Assert(state.report.entries == run->n_entries && mtm_turn_applied() == run->first - 1); /* P1 */
	state.batch.last = run->last;
	state.batch.commit_time = run->commit_time;
	mtm_batch_commit(&state.batch, run->only_fragments);
}

/* P3.  Nothing is logged by default, because the applier reports the error if it recurs. */
static void
roll_back(const MtmApplyRun *run)
{
	ErrorData  *error;

	MemoryContextSwitchTo(TopMemoryContext);
	error = CopyErrorData();
	FlushErrorState();
	mtm_batch_abort();
	elog(DEBUG1, "log entries %llu to %llu are not applied in parallel: %s",
		 (unsigned long long) run->first, (unsigned long long) run->last, error->message);
	FreeErrorData(error);
}

/* The caller holds off cancel requests */
bool
mtm_run_apply(MtmPoolWorker *worker, MtmRunReport *report)
{
	static uint64 cpu_wait_ns = 0;

	state = (RunState) {.worker = worker,.counted_until = mtm_steady_time()};
	state.lock_share = (uint64) max_locks_per_xact * Max(MaxBackends / LOCK_TABLE_PART / Max(mtm_pool_limit(), 1), 1);
	mtm_replay_run = worker->run.first;
	PG_TRY();
	{
		QueryCancelPending = false;
		RESUME_CANCEL_INTERRUPTS();
		apply_run(&worker->run);
		HOLD_CANCEL_INTERRUPTS();
	}
	PG_CATCH();
	{
		HOLD_CANCEL_INTERRUPTS();
		roll_back(&worker->run);
	}
	PG_END_TRY();
	mtm_replay_run = 0;
	*report = state.report;
	report->cpu_wait_us = (int64) (mtm_cpu_wait_ns(&cpu_wait_ns) / 1000);
	return mtm_turn_applied() >= worker->run.last;
}
