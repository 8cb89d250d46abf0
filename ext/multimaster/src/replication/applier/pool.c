/*-------------------------------------------------------------------------
 *
 * pool.c
 *		The pool of apply workers: its shared memory, and how the applier starts and assigns them.
 *
 * A worker applies runs of ordinary transactions (dispatch.c) or a large transaction (early.c).
 * Its task changes as follows:
 *
 *	 NO_PROCESS -> STARTING, LARGE	the applier has registered a process
 *	 STARTING, RUN -> IDLE			the worker is ready, and holds no locks
 *	 IDLE -> RESERVED -> RUN, IDLE	the applier plans a run
 *	 IDLE -> LARGE					the applier hands over a large transaction
 *	 any -> NO_PROCESS				the worker exits, after its transaction has ended
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <signal.h>

#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "utils/guc.h"

#include "parallel_private.h"

#define MAX_STARTING		4
/* A process that is not there after this time could not be forked */
#define START_TIMEOUT_MS	30000
/* A slot is reused no faster, in case workers fail while they start */
#define RESTART_MS			1000

int			mtm_debug_parallel_apply;

static int	apply_workers;
static MtmPoolWorker *workers = NULL;

int
mtm_pool_size(void)
{
	return Min(max_worker_processes, MTM_MAX_APPLY_WORKERS + MTM_MAX_LARGE_WORKERS);
}

static void
init_memory(void *memory)
{
	workers = memory;
	for (int i = 0; i < mtm_pool_size(); i++)
		SpinLockInit(&workers[i].mutex);
}

void
mtm_pool_init(void)
{
	static const struct config_enum_entry debug_modes[] = {
		{"off", MTM_PARALLEL_NORMAL, false},
		{"single", MTM_PARALLEL_SINGLE, false},
		{"random", MTM_PARALLEL_RANDOM, false},
		{"no_dependencies", MTM_PARALLEL_NO_DEPENDENCIES, false},
		{NULL, 0, false}
	};

	DefineCustomIntVariable("multimaster.apply_workers",
							"Sets the maximum number of processes that apply a backlog of transactions in parallel.",
							"Fewer are used if max_worker_processes is low.  0 disables parallel apply.",
							&apply_workers, 16, 0, MTM_MAX_APPLY_WORKERS, PGC_SIGHUP, 0, NULL, NULL, NULL);
	DefineCustomEnumVariable("multimaster.debug_parallel_apply",
							 "Forces parallel apply, with random delays.", "This is for testing only.",
							 &mtm_debug_parallel_apply, MTM_PARALLEL_NORMAL, debug_modes,
							 PGC_SIGHUP, GUC_NOT_IN_SAMPLE, NULL, NULL, NULL);
	mtm_shared_area_add("multimaster apply workers", mtm_pool_size() * sizeof(MtmPoolWorker), 0, init_memory);
}

MtmPoolWorker *
mtm_pool_worker(int n)
{
	Assert(n >= 0 && n < mtm_pool_size());
	return &workers[n];
}

MtmWorkerStatus
mtm_pool_status(MtmPoolWorker *worker)
{
	MtmWorkerStatus status;

	SpinLockAcquire(&worker->mutex);
	status = worker->status;
	SpinLockRelease(&worker->mutex);
	return status;
}

uint64
mtm_pool_run_of(int procno)
{
	for (int i = 0; i < mtm_pool_size(); i++)
	{
		const MtmWorkerStatus status = mtm_pool_status(&workers[i]);

		if (status.task == MTM_TASK_RUN && status.procno == procno)
			return status.first;
	}
	return 0;
}

int
mtm_pool_limit(void)
{
	const int	limit = Min(apply_workers, mtm_launcher_room());

	return limit >= 2 ? limit : 0;
}

/* If a late process appears after all, the first one to arrive gets the slot */
static bool
is_vacant(const MtmWorkerStatus *status, uint64 now_ms)
{
	return status->pid == 0 && (status->task == MTM_TASK_NO_PROCESS || now_ms - status->registered_ms >= START_TIMEOUT_MS);
}

static bool
start_process(const MtmWorkerStatus *initial)
{
	const Oid	database = mtm_db_oid(initial->database);
	MtmPoolWorker *worker = NULL;

	for (int i = 0; OidIsValid(database) && worker == NULL && i < mtm_pool_size(); i++)
	{
		SpinLockAcquire(&workers[i].mutex);
		if (is_vacant(&workers[i].status, initial->registered_ms))
		{
			worker = &workers[i];
			worker->status = *initial;
		}
		SpinLockRelease(&workers[i].mutex);
	}
	if (worker == NULL)
		return false;

	if (mtm_launcher_try(MTM_WORKER_POOL, database, (int) (worker - workers)))
		return true;

	SpinLockAcquire(&worker->mutex);
	if (worker->status.pid == 0)
		worker->status.task = MTM_TASK_NO_PROCESS;
	SpinLockRelease(&worker->mutex);
	return false;
}

void
mtm_pool_grow(MtmDatabaseId database)
{
	static uint64 grown_ms = 0;
	const uint64 now_ms = mtm_lease_clock_ms();
	const MtmWorkerStatus initial = {.task = MTM_TASK_STARTING,.database = database,.registered_ms = now_ms};
	int			present = 0;
	int			starting = 0;

	for (int i = 0; i < mtm_pool_size(); i++)
	{
		const MtmWorkerStatus status = mtm_pool_status(&workers[i]);

		if (!is_vacant(&status, now_ms))
		{
			present += status.task != MTM_TASK_LARGE && status.database == database;
			starting += status.task == MTM_TASK_STARTING;
		}
		else if (now_ms - status.registered_ms < RESTART_MS && status.first == 0)
			return;
	}
	if (present >= mtm_pool_limit() || starting >= MAX_STARTING)
		return;
	/* a further process evicts one of another database, which may be needed again at once */
	if (now_ms - grown_ms < RESTART_MS && mtm_launcher_count(MTM_WORKER_KINDS) > mtm_launcher_room())
		return;
	grown_ms = now_ms;
	(void) start_process(&initial);
}

bool
mtm_pool_reserve(MtmPoolWorker *worker, MtmDatabaseId database)
{
	bool		idle;

	SpinLockAcquire(&worker->mutex);
	idle = worker->status.task == MTM_TASK_IDLE && worker->status.database == database;
	if (idle)
		worker->status.task = MTM_TASK_RESERVED;
	SpinLockRelease(&worker->mutex);
	return idle;
}

/* If the worker has exited meanwhile, its run looks like one that was rolled back */
void
mtm_pool_release(MtmPoolWorker *worker, bool has_run)
{
	MtmWorkerStatus *status = &worker->status;
	int			procno = MTM_NO_PROC;

	SpinLockAcquire(&worker->mutex);
	status->report = (MtmRunReport) {0};
	if (status->task == MTM_TASK_RESERVED && has_run)
	{
		status->task = MTM_TASK_RUN;
		status->first = worker->run.first;
		status->last = worker->run.last;
		status->canceled = false;
		procno = status->procno;
	}
	else if (status->task == MTM_TASK_RESERVED)
		status->task = MTM_TASK_IDLE;
	SpinLockRelease(&worker->mutex);
	mtm_wake_procno(procno);
}

void
mtm_pool_cancel_runs(uint64 after)
{
	for (int i = 0; i < mtm_pool_size(); i++)
	{
		MtmWorkerStatus *status = &workers[i].status;
		int			pid = 0;

		SpinLockAcquire(&workers[i].mutex);
		if (status->task == MTM_TASK_RUN && status->first > after && !status->canceled)
		{
			status->canceled = true;
			pid = status->pid;
		}
		SpinLockRelease(&workers[i].mutex);
		if (pid != 0)
			(void) kill(pid, SIGINT);
	}
}

bool
mtm_pool_start_large(MtmDatabaseId database, int32 argument, uint64 first)
{
	const MtmWorkerStatus initial = {
		.task = MTM_TASK_LARGE,.database = database,.large = argument,.first = first,.registered_ms = mtm_lease_clock_ms()
	};

	for (int i = mtm_pool_size() - 1; i >= 0; i--)
	{
		MtmWorkerStatus *status = &workers[i].status;
		int			procno = MTM_NO_PROC;

		SpinLockAcquire(&workers[i].mutex);
		if (status->task == MTM_TASK_IDLE && status->database == database)
		{
			status->task = MTM_TASK_LARGE;
			status->large = argument;
			status->first = first;
			procno = status->procno;
		}
		SpinLockRelease(&workers[i].mutex);
		if (procno != MTM_NO_PROC)
		{
			mtm_wake_procno(procno);
			return true;
		}
	}
	return start_process(&initial);
}
