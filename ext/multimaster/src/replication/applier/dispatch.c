/*-------------------------------------------------------------------------
 *
 * dispatch.c
 *		Parallel apply: the applier hands a backlog to a pool of workers.
 *
 * The applier divides the log into runs of consecutive entries (run_plan.c), and a worker applies
 * each run in one local transaction (run_worker.c).  The length of a run follows the measured
 * cost of recent entries, and shrinks while most of them have to wait for earlier runs.
 *
 * P1. A run commits when all earlier entries are visible, and its commit record carries its last
 *	   index, exactly like a batch of the applier.  A snapshot is therefore a prefix of the log, and
 *	   crash recovery does not need to know about workers.
 * P2. An entry is applied only when every earlier entry with a conflicting key is visible, or has
 *	   been applied in the same run.  It therefore finds the rows that it would find in its turn.
 * P3. Nothing depends on a worker.  If a run fails for any reason, all later runs are rolled back,
 *	   and the applier repeats it.  Only the applier concludes that this node differs from the log.
 * P4. A worker waits only for earlier entries.  If a later run holds a lock that it needs, it aborts
 *	   that run (replication/changes/clear.c), because PostgreSQL cannot see the wait for the commit order.
 * P5. The applier applies nothing itself while any run exists.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "common/pg_prng.h"
#include "miscadmin.h"
#include "pgstat.h"

#include "base/compat/cpu_wait.h"
#include "replication/commit/commit.h"
#include "locks/manager/lock.h"
#include "consensus/commit_order/turn.h"
#include "early_private.h"
#include "parallel_private.h"

/* Short runs cost more commits and wakeups, and long ones depend on each other more often */
#define RUN_US				2000.0
#define MIN_RUN_US			500.0
#define RUN_STEP			1.125
/* Workers are used if applying has kept one process this busy in the last period */
#define BUSY_FRACTION		0.6
#define PERIOD_US			100000
/* A node is falling behind if one process would need this long for its backlog */
#define LONG_BACKLOG_US		200000.0
/* Parallel apply pauses after a failure, and twice as long if the next one follows soon */
#define MIN_PAUSE_MS		10
#define MAX_PAUSE_MS		10000
#define RUNS_BETWEEN_FAILURES	64
#define SLEEP_MS			100
#define DEBUG_MAX_RUN		16

/* A run that a worker has not finished yet, as far as we know */
typedef struct Assignment
{
	uint64		first;			/* 0 if there is none */
	uint64		last;
} Assignment;

static Assignment assignments[MTM_MAX_APPLY_WORKERS + MTM_MAX_LARGE_WORKERS];
static int	n_assigned = 0;

/* No more runs are planned until the applier has taken over */
static bool failed = false;
static uint64 pause_ms = MIN_PAUSE_MS;
static uint64 paused_until_ms = 0;
static uint64 runs_since_failure = 0;

/* ---- the cost of the workload ---- */

static double entry_us = MIN_RUN_US;
static double run_us = RUN_US;
static int64 period_work_us = 0;
static int64 period_cpu_wait_us = 0;

void
mtm_dispatch_note_work(int64 work_us, uint64 entries)
{
	double		sample;

	if (entries == 0)
		return;
	period_work_us += work_us;
	sample = (double) work_us / (double) entries;
	/* a short sample that is far off was probably descheduled */
	entry_us = work_us >= PERIOD_US ? sample : entry_us + (Min(sample, 2 * entry_us) - entry_us) / 4;
	entry_us = Min(Max(entry_us, 1), RUN_US);
}

/*
 * Waiting for a processor does not count as work, because workers would wait as well and need more CPU time in
 * total.  They do get a larger share of the processors, though, which a node needs once it falls behind.
 */
static bool
is_busy(void)
{
	static TimestampTz period_start = 0;
	static bool was_busy = false;
	static uint64 cpu_wait_ns = 0;
	const TimestampTz now = mtm_steady_time();

	if (now - period_start >= PERIOD_US)
	{
		const double busy_us = BUSY_FRACTION * (double) (now - period_start);
		const double backlog_us = ((double) mtm_turn_look_ahead(0) - (double) mtm_turn_applied()) * entry_us;

		period_cpu_wait_us += (int64) (mtm_cpu_wait_ns(&cpu_wait_ns) / 1000);
		was_busy = (double) (period_work_us - (backlog_us < LONG_BACKLOG_US ? period_cpu_wait_us : 0)) >= busy_us;
		period_start = now;
		period_work_us = period_cpu_wait_us = 0;
	}
	return was_busy;
}

static bool
is_forced(void)
{
	return mtm_debug_parallel_apply != MTM_PARALLEL_NORMAL;
}

static int
entries_in(double us)
{
	return is_forced() ? 1 : (int) Min(Max(us / entry_us, 1), MTM_RUN_ENTRIES);
}

static int
run_length(uint64 backlog)
{
	if (mtm_debug_parallel_apply == MTM_PARALLEL_RANDOM)
		return (int) pg_prng_uint64_range(&pg_global_prng_state, 1, DEBUG_MAX_RUN);
	/* a single run would gain nothing */
	return (int) Min((uint64) entries_in(run_us), n_assigned == 0 ? (backlog + 1) / 2 : backlog);
}

/*
 * A postponed entry waits for the commit of a whole run, and a long run touches most hot rows.  Waits for the entry just
 * before the run do not count: if all entries form one chain, shorter runs would only add commits.
 */
static void
adapt_run_length(const MtmApplyRun *run)
{
	int			postponed = 0;

	for (int i = 0; i < run->n_entries; i++)
		postponed += run->entries[i].after > mtm_turn_applied() && run->entries[i].after < run->first - 1;
	run_us = 2 * postponed > run->n_entries ? Max(run_us / RUN_STEP, MIN_RUN_US) : Min(run_us * RUN_STEP, RUN_US);
}

/* The backlog at which another run is worth its overhead */
static uint64
least_backlog(void)
{
	return (uint64) entries_in(MIN_RUN_US) * (n_assigned > 0 || is_forced() ? 1 : 2);
}

/* ---- runs ---- */

/* P3: this entry will not be committed by a worker */
static void
fail_at(uint64 index)
{
	mtm_pool_cancel_runs(index);
	failed = true;
}

static void
collect_runs(void)
{
	const uint64 next = mtm_turn_applied() + 1;
	bool		next_has_run = false;

	for (int i = 0; i < mtm_pool_size(); i++)
	{
		Assignment *run = &assignments[i];
		MtmWorkerStatus status;

		if (run->first == 0)
			continue;
		next_has_run |= run->first == next;
		status = mtm_pool_status(mtm_pool_worker(i));
		if (status.task == MTM_TASK_RUN)
			continue;
		mtm_dispatch_note_work(status.report.work_us, status.report.entries);
		period_cpu_wait_us += Min(status.report.cpu_wait_us, status.report.work_us);
		if (status.report.serial_table != 0)
			mtm_plan_serialize_table(status.report.serial_table);
		if (mtm_turn_applied() < run->last)
			fail_at(run->first);
		else
			runs_since_failure++;
		run->first = 0;
		n_assigned--;
	}
	/* a session has left its commit to the applier since we planned around it */
	if (!next_has_run && next < mtm_plan_next() && mtm_turn_needs_applier(next))
		fail_at(next);
}

/* Prefers the first workers, so that those which are not needed exit.  Returns -1 if none is idle. */
static int
reserve_worker(void)
{
	for (int i = 0; i < mtm_pool_size(); i++)
	{
		if (assignments[i].first == 0 && mtm_pool_reserve(mtm_pool_worker(i), mtm_plan_database()))
			return i;
	}
	mtm_pool_grow(mtm_plan_database());
	return -1;
}

/* Maintenance commands rely on a lock of the applier's own session (locks/manager/applier_lock.c) */
static bool
may_assign(void)
{
	return !failed && n_assigned < mtm_pool_limit() && mtm_my_id() != 0 && !mtm_applier_lock_is_asked() &&
		(is_busy() || n_assigned > 0 || is_forced());
}

static void
assign_runs(void)
{
	while (may_assign() && !mtm_plan_at_barrier())
	{
		const uint64 needed = mtm_plan_next() + least_backlog() - 1;
		const uint64 decided = mtm_turn_look_ahead(n_assigned > 0 ? needed : 0);
		const int	n = decided >= needed ? reserve_worker() : -1;
		MtmPoolWorker *worker;
		bool		has_run;

		if (n < 0)
			return;
		worker = mtm_pool_worker(n);
		MTM_POINT("run-reserved");
		has_run = mtm_plan_run(&worker->run, decided, run_length(decided - mtm_plan_next() + 1));
		if (has_run)
		{
			assignments[n] = (Assignment) {.first = worker->run.first,.last = worker->run.last};
			n_assigned++;
			adapt_run_length(&worker->run);
		}
		mtm_pool_release(worker, has_run);
		MTM_POINT("run-assigned");
	}
}

/* The worker with the earliest run */
static int
first_worker_pid(void)
{
	int			first = 0;

	for (int i = 1; i < mtm_pool_size(); i++)
	{
		if (assignments[i].first != 0 && (assignments[first].first == 0 || assignments[i].first < assignments[first].first))
			first = i;
	}
	return mtm_pool_status(mtm_pool_worker(first)).pid;
}

/* Returns when no run is left (P5) */
static void
supervise_runs(void)
{
	uint64		applied = mtm_turn_applied();

	pgstat_report_activity(STATE_RUNNING, "dispatching to apply workers");
	mtm_throttle_apply_begins();
	while (n_assigned > 0)
	{
		mtm_wait(SLEEP_MS, MTM_WAIT_APPLY,.pid = first_worker_pid(),.hold_cancel = true);
		/* pg_cancel_backend() has no statement to cancel here */
		QueryCancelPending = false;
		CHECK_FOR_INTERRUPTS();
		mtm_background_housekeeping();
		mtm_stop_housekeeping();
		if (mtm_my_id() == 0)
			fail_at(0);
		collect_runs();
		assign_runs();
		if (applied != mtm_turn_applied() || n_assigned == 0)
		{
			applied = mtm_turn_applied();
			mtm_throttle_apply_reached(applied);
			mtm_early_sweep();
			mtm_stuck_over();
			mtm_wait_restart(MTM_WAIT_APPLY);
		}
	}
}

bool
mtm_dispatch_backlog(uint64 from)
{
	Assert(n_assigned == 0 && from == mtm_turn_applied() + 1);
	if (failed)
	{
		/* P3 */
		pause_ms = runs_since_failure < RUNS_BETWEEN_FAILURES ? Min(2 * pause_ms, MAX_PAUSE_MS) : MIN_PAUSE_MS;
		paused_until_ms = is_forced() ? 0 : mtm_lease_clock_ms() + pause_ms;
		runs_since_failure = 0;
		failed = false;
		return false;
	}
	if (!may_assign() || mtm_lease_clock_ms() < paused_until_ms)
		return false;
	mtm_plan_begin(from);
	assign_runs();
	if (n_assigned == 0)
		return false;
	supervise_runs();
	return true;
}

/* P5 */
void
mtm_dispatch_applier_starts(void)
{
	mtm_pool_cancel_runs(0);
	for (int i = 0; i < mtm_pool_size(); i++)
	{
		MtmPoolWorker *worker = mtm_pool_worker(i);

		mtm_pool_release(worker, false);
		while (mtm_pool_status(worker).task == MTM_TASK_RUN)
			mtm_wait(SLEEP_MS, MTM_WAIT_APPLY,.pid = mtm_pool_status(worker).pid);
	}
}
