/*-------------------------------------------------------------------------
 *
 * worker_start.c
 *		Starts a dynamic background worker of this library.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "utils/memutils.h"

#include "worker_start.h"

BackgroundWorker
mtm_describe_worker(const char *name, const char *function, int argument, bool uses_database)
{
	BackgroundWorker worker = {
		.bgw_library_name = "multimaster",
		.bgw_flags = BGWORKER_SHMEM_ACCESS | (uses_database ? BGWORKER_BACKEND_DATABASE_CONNECTION : 0),
		.bgw_start_time = BgWorkerStart_RecoveryFinished,
		.bgw_restart_time = BGW_NEVER_RESTART,
		.bgw_main_arg = Int32GetDatum(argument)
	};

	strlcpy(worker.bgw_name, name, BGW_MAXLEN);
	strlcpy(worker.bgw_type, name, BGW_MAXLEN);
	strlcpy(worker.bgw_function_name, function, BGW_MAXLEN);
	return worker;
}

bool
mtm_start_worker(const char *name, const char *function, int argument, bool uses_database,
				 BackgroundWorkerHandle **handle)
{
	BackgroundWorker worker = mtm_describe_worker(name, function, argument, uses_database);
	MemoryContext outer = MemoryContextSwitchTo(TopMemoryContext);
	const bool	registered = RegisterDynamicBackgroundWorker(&worker, handle);

	MemoryContextSwitchTo(outer);
	return registered;
}
