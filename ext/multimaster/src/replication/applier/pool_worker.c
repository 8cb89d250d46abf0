/*-------------------------------------------------------------------------
 *
 * pool_worker.c
 *		The main loop of a process in the pool of apply workers.
 *
 * A worker exits when it has been idle for a while, and after a large transaction, which may
 * have left it with a lot of memory.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "pgstat.h"
#include "storage/ipc.h"
#include "tcop/tcopprot.h"

#include "base/compat/proc.h"
#include "locks/manager/lock.h"
#include "early_private.h"
#include "parallel_private.h"

#define HOUSEKEEPING_MS 1000
/* A worker that is to exit waits this long for the applier to end its reservation */
#define RESERVED_MS		10

extern PGDLLEXPORT void mtm_early_main(Datum arg);

static MtmPoolWorker *me = NULL;

void
mtm_worker_note_wait(MtmWorkerWait wait, uint64 awaited)
{
	if (me == NULL)
		return;
	SpinLockAcquire(&me->mutex);
	me->status.wait = wait;
	me->status.awaited = awaited;
	SpinLockRelease(&me->mutex);
}

static bool
join_pool(MtmPoolWorker *worker)
{
	SpinLockAcquire(&worker->mutex);
	if (worker->status.task != MTM_TASK_NO_PROCESS && worker->status.pid == 0)
	{
		worker->status.pid = MyProcPid;
		worker->status.procno = mtm_my_procno;
		me = worker;
	}
	SpinLockRelease(&worker->mutex);
	return me != NULL;
}

/* Registered before we connect, so it runs after PostgreSQL has aborted our transaction */
static void
leave_pool(int code, Datum arg)
{
	MtmWorkerStatus last;

	SpinLockAcquire(&me->mutex);
	last = me->status;
	me->status.task = MTM_TASK_NO_PROCESS;
	me->status.pid = 0;
	SpinLockRelease(&me->mutex);
	if (last.task == MTM_TASK_LARGE)
		mtm_early_leave_large(last.large);
	mtm_wake_applier();
}

static bool
change_task(MtmWorkerTask from, MtmWorkerTask to)
{
	bool		changed;

	SpinLockAcquire(&me->mutex);
	changed = me->status.task == from;
	if (changed)
		me->status.task = to;
	SpinLockRelease(&me->mutex);
	return changed;
}

/* Returns MTM_TASK_RUN, MTM_TASK_LARGE, or MTM_TASK_NO_PROCESS if we are no longer needed */
static MtmWorkerTask
await_task(void)
{
	const uint64 since_ms = mtm_lease_clock_ms();
	bool		stays = true;

	mtm_launcher_note_use();
	for (;;)
	{
		MtmWorkerTask task;
		uint64		idle_ms;

		CHECK_FOR_INTERRUPTS();
		mtm_background_housekeeping();
		task = mtm_pool_status(me).task;
		if (task == MTM_TASK_RUN || task == MTM_TASK_LARGE)
			return task;
		idle_ms = mtm_lease_clock_ms() - since_ms;
		if ((!stays || mtm_pool_limit() == 0) && change_task(MTM_TASK_IDLE, MTM_TASK_NO_PROCESS))
			return MTM_TASK_NO_PROCESS;
		if (idle_ms >= HOUSEKEEPING_MS)
		{
			pgstat_report_stat(true);
			mtm_entries_close();
		}
		mtm_report_no_work();
		if (stays)
			stays = mtm_launcher_idle(HOUSEKEEPING_MS);
		else
			mtm_wait(RESERVED_MS, MTM_WAIT_IDLE);
	}
}

static void
serve_run(void)
{
	MtmRunReport report;
	bool		committed;

	pgstat_report_activity(STATE_RUNNING, "applying in parallel");
	committed = mtm_run_apply(me, &report);
	MTM_POINT("run-done");

	SpinLockAcquire(&me->mutex);
	me->status.task = MTM_TASK_IDLE;
	me->status.wait = MTM_WAIT_NOTHING;
	me->status.awaited = 0;
	me->status.report = report;
	me->status.transactions += committed ? report.entries : 0;
	me->status.commits += committed;
	me->status.rollbacks += !committed;
	SpinLockRelease(&me->mutex);
	mtm_wake_applier();
}

void
mtm_early_main(Datum arg)
{
	MtmWorkerTask task;

	mtm_am_applier = true;
	mtm_am_early_applier = true;
	pqsignal(SIGINT, StatementCancelHandler);
	if (!join_pool(mtm_pool_worker(DatumGetInt32(arg))))
		proc_exit(0);
	before_shmem_exit(leave_pool, 0);

	mtm_early_begin_process(MTM_WORKER_POOL);
	mtm_locker_set_role(MTM_LOCKER_EARLY_APPLIER, 0, MTM_NO_PROC);
	if (change_task(MTM_TASK_STARTING, MTM_TASK_IDLE))
		mtm_wake_applier();

	/* a cancel request between two tasks was meant for the one that is over */
	HOLD_CANCEL_INTERRUPTS();
	while ((task = await_task()) == MTM_TASK_RUN)
		serve_run();
	QueryCancelPending = false;
	RESUME_CANCEL_INTERRUPTS();

	if (task == MTM_TASK_LARGE)
		mtm_early_apply_large(mtm_pool_status(me).large);
	proc_exit(0);
}
