/*-------------------------------------------------------------------------
 *
 * parallel_private.h
 *		Declarations shared by the files of parallel apply; dispatch.c explains the design.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_APPLY_PARALLEL_PRIVATE_H
#define MTM_APPLY_PARALLEL_PRIVATE_H

#include "base/compat/noreturn.h"
#include "base/launcher/launcher.h"
#include "apply_private.h"

#define MTM_MAX_APPLY_WORKERS	64
#define MTM_MAX_LARGE_WORKERS	8
#define MTM_RUN_ENTRIES			256
#define MTM_RUN_BYTES			(64 * 1024)

/* Values of multimaster.debug_parallel_apply */
typedef enum MtmParallelDebug
{
	MTM_PARALLEL_NORMAL,
	MTM_PARALLEL_SINGLE,
	MTM_PARALLEL_RANDOM,
	MTM_PARALLEL_NO_DEPENDENCIES
} MtmParallelDebug;

extern int	mtm_debug_parallel_apply;

/* ---- runs (run_plan.c) ---- */

typedef struct MtmRunEntry
{
	uint64		index;
	uint64		after;			/* it may be applied once this index is visible */
	struct wire_txid txid;
	const char *data;			/* its changes in MtmApplyRun.data, or NULL to read them from the log */
	uint32		len;			/* as in struct wire_entry */
	uint32		plain_len;
	TimestampTz commit_time;
} MtmRunEntry;

/* Consecutive log entries that a worker applies in one local transaction */
typedef struct MtmApplyRun
{
	uint64		first;
	uint64		last;
	TimestampTz commit_time;	/* of the last transaction */
	bool		only_fragments;
	int			n_entries;		/* those that have changes */
	uint32		bytes;			/* used in data */
	MtmRunEntry entries[MTM_RUN_ENTRIES];
	char		data[MTM_RUN_BYTES];
} MtmApplyRun;

/* Planning starts at this index; all earlier entries are visible */
extern void mtm_plan_begin(uint64 from);
/* The first entry that is not planned yet */
extern uint64 mtm_plan_next(void);
/* The database for which the next run is planned */
extern MtmDatabaseId mtm_plan_database(void);
/* Is the next entry a barrier? */
extern bool mtm_plan_at_barrier(void);
/* Plans the next run from the entries up to decided.  Returns false if there is none. */
extern bool mtm_plan_run(MtmApplyRun *run, uint64 decided, int max_entries);
/* For a while, entries that use the table with this certification key are barriers */
extern void mtm_plan_serialize_table(uint64 key);
/* Is the effect of this change independent of everything that its keys do not name? */
extern bool mtm_change_is_parallel_safe(const MtmChange *change);
/* ahead.c: prefetches for these entries, within a limit of relation locks.  Returns false while data is cached. */
extern bool mtm_read_ahead_entries(const MtmRunEntry *entries, int n, MtmChangeReader *reader, uint64 max_locks);

/* ---- the pool (pool.c) ---- */

typedef enum MtmWorkerTask
{
	MTM_TASK_NO_PROCESS = 0,
	MTM_TASK_STARTING,
	MTM_TASK_IDLE,
	MTM_TASK_RESERVED,			/* the applier is planning a run for it */
	MTM_TASK_RUN,
	MTM_TASK_LARGE
} MtmWorkerTask;

typedef enum MtmWorkerWait
{
	MTM_WAIT_NOTHING = 0,
	MTM_WAIT_DEPENDENCY,
	MTM_WAIT_COMMIT_ORDER,
	MTM_WAIT_ORIGIN
} MtmWorkerWait;

/* What a worker has learned from its run, whether or not that has committed */
typedef struct MtmRunReport
{
	int64		work_us;		/* without the waits for other runs */
	int			entries;		/* applied in that time */
	int64		cpu_wait_us;	/* the worker's wait for a processor since its previous run */
	uint64		serial_table;	/* key of a table that must be applied in order, or 0 */
} MtmRunReport;

typedef struct MtmWorkerStatus
{
	MtmWorkerTask task;
	MtmDatabaseId database;
	int			pid;			/* 0 until the process runs */
	int			procno;
	uint64		registered_ms;
	int32		large;			/* MTM_TASK_LARGE: mtm_early_argument() */
	uint64		first;			/* the range of its task */
	uint64		last;
	bool		canceled;
	MtmWorkerWait wait;
	uint64		awaited;
	MtmRunReport report;
	uint64		transactions;
	uint64		commits;
	uint64		rollbacks;
} MtmWorkerStatus;

typedef struct MtmPoolWorker
{
	slock_t		mutex;			/* protects status; a leaf */
	MtmWorkerStatus status;
	MtmApplyRun run;			/* the applier writes it during MTM_TASK_RESERVED */
} MtmPoolWorker;

extern void mtm_pool_init(void);
extern int	mtm_pool_size(void);
extern MtmPoolWorker *mtm_pool_worker(int n);
extern MtmWorkerStatus mtm_pool_status(MtmPoolWorker *worker);
/* The first index of that process's run, or 0 if it has none */
extern uint64 mtm_pool_run_of(int procno);

/* For the applier: how many workers may apply runs; 0 if parallel apply is off */
extern int	mtm_pool_limit(void);
/* Starts more workers, within that limit */
extern void mtm_pool_grow(MtmDatabaseId database);
/* Reserves an idle worker, whose run the caller may then write.  Returns false if it is not idle in that database. */
extern bool mtm_pool_reserve(MtmPoolWorker *worker, MtmDatabaseId database);
/* Ends the reservation, with or without a run */
extern void mtm_pool_release(MtmPoolWorker *worker, bool has_run);
/* Makes the runs that begin after this index roll back, without waiting for that */
extern void mtm_pool_cancel_runs(uint64 after);
/* Hands a large transaction to an idle or new worker.  Returns false if there is none. */
extern bool mtm_pool_start_large(MtmDatabaseId database, int32 argument, uint64 first);

/* ---- a worker (pool_worker.c, run_worker.c) ---- */

/* For mtm.apply_workers; does nothing in a process outside the pool */
extern void mtm_worker_note_wait(MtmWorkerWait wait, uint64 awaited);
/* Applies and commits the worker's run.  Returns false if it was rolled back. */
extern bool mtm_run_apply(MtmPoolWorker *worker, MtmRunReport *report);
/* Gives up the run, because the table of the current change must be applied in order */
pg_noreturn extern void mtm_run_needs_order(const char *why);

/* ---- the applier (dispatch.c) ---- */

/* Waits until the runs of a previous applier have ended */
extern void mtm_dispatch_applier_starts(void);
/* A batch or a run has taken this long */
extern void mtm_dispatch_note_work(int64 work_us, uint64 entries);
/* It is the applier's turn at from.  Returns false if it is to apply the next batch by itself. */
extern bool mtm_dispatch_backlog(uint64 from);

#endif							/* MTM_APPLY_PARALLEL_PRIVATE_H */
