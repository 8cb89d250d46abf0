/*-------------------------------------------------------------------------
 *
 * purge_worker.c
 *		Stands for another extension's background worker: it deletes expired rows when the server starts.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "executor/spi.h"
#include "postmaster/bgworker.h"
#include "utils/snapmgr.h"

PG_MODULE_MAGIC;

extern PGDLLEXPORT void purge_main(Datum arg);

void
purge_main(Datum arg)
{
	BackgroundWorkerUnblockSignals();
	BackgroundWorkerInitializeConnection("mydb", NULL, 0);
	StartTransactionCommand();
	SPI_connect();
	PushActiveSnapshot(GetTransactionSnapshot());
	SPI_execute("DELETE FROM public.tokens WHERE expired", false, 0);
	SPI_finish();
	PopActiveSnapshot();
	CommitTransactionCommand();
}

void
_PG_init(void)
{
	BackgroundWorker worker = {
		.bgw_name = "purge",.bgw_library_name = "purge_worker",.bgw_function_name = "purge_main",
		.bgw_flags = BGWORKER_SHMEM_ACCESS | BGWORKER_BACKEND_DATABASE_CONNECTION,
		.bgw_start_time = BgWorkerStart_RecoveryFinished,.bgw_restart_time = BGW_NEVER_RESTART
	};

	RegisterBackgroundWorker(&worker);
}
