/*-------------------------------------------------------------------------
 *
 * leave.c
 *		Makes the databases of a former node, or of a copy of one, local again.
 *
 * Their sequences have to be advanced, which takes a process in each.  That process also removes the label, so that an
 * interrupted call can be repeated, and so that the label is gone before a new cluster reads it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/heapam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/tableam.h"
#include "commands/seclabel.h"
#include "storage/ipc.h"
#include "utils/snapmgr.h"

#include "commands/sequence/sequence.h"
#include "commands/subscription/subscription.h"
#include "database_private.h"

/* The node's own workers may take a moment to free their slots */
#define SLOT_ATTEMPTS	100
#define POLL_MS			100

extern PGDLLEXPORT void mtm_release_main(Datum arg);

void
mtm_release_main(Datum arg)
{
	mtm_background_handle_signals();
	mtm_background_connect(DatumGetObjectId(arg));
	mtm_background_set(&(MtmBackgroundSetting) {"synchronous_commit", "local"}, 1);
	/* while a new cluster is being created, queries wait for the node to start, and that waits for us */
	mtm_background_set(&(MtmBackgroundSetting) {"multimaster.allow_stale_reads", "on"}, 1);
	StartTransactionCommand();
	PushActiveSnapshot(GetTransactionSnapshot());
	if (mtm_release_of_objects() != 0)
		mtm_sequence_leave();
	mtm_subscriptions_leave();
	mtm_db_unlabel(MyDatabaseId);
	PopActiveSnapshot();
	CommitTransactionCommand();
	proc_exit(0);
}

static void
release(Oid database)
{
	BackgroundWorker worker = mtm_describe_worker("multimaster database release", "mtm_release_main", (int) database, true);
	BackgroundWorkerHandle *handle = NULL;

	worker.bgw_notify_pid = MyProcPid;
	for (int i = 0; i < SLOT_ATTEMPTS && !RegisterDynamicBackgroundWorker(&worker, &handle); i++)
		mtm_wait(POLL_MS, MTM_WAIT_ADMIN);
	for (pid_t pid = 0; handle != NULL && GetBackgroundWorkerPid(handle, &pid) != BGWH_STOPPED;)
		mtm_wait(POLL_MS, MTM_WAIT_ADMIN,.pid = pid);
	if (mtm_db_labelled_id(database) != MTM_DB_LOCAL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("could not make the formerly replicated database \"%s\" local", get_database_name(database)),
				 errhint("See the server log for the reason, or increase max_worker_processes if there is none.  Then repeat the call.")));
}

void
mtm_db_release_all(void)
{
	Relation	catalog = table_open(DatabaseRelationId, AccessShareLock);
	TableScanDesc scan = table_beginscan_catalog(catalog, 0, NULL);
	HeapTuple	tuple;

	Assert(mtm_my_id() == 0);
	mtm_db_forget(InvalidOid);
	while ((tuple = heap_getnext(scan, ForwardScanDirection)) != NULL)
	{
		const Oid	database = ((Form_pg_database) GETSTRUCT(tuple))->oid;

		if (mtm_db_labelled_id(database) != MTM_DB_LOCAL)
			release(database);
		else
			mtm_db_unlabel(database);
	}
	table_endscan(scan);
	table_close(catalog, AccessShareLock);
}
