/*-------------------------------------------------------------------------
 *
 * cleaner.c
 *		Removes the databases that the cluster has dropped, and the files of those whose creation has failed.
 *
 * PostgreSQL leaves the directory behind if CREATE DATABASE fails at commit or in a crash.  We therefore write a
 * marker file before the directory is made, and remove only directories that have a marker and no database.
 *
 * Both jobs wait for every process of the server, including sessions that wait for the applier.  So they need a
 * worker of their own.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <sys/stat.h>
#include <unistd.h>

#include "access/heapam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/tableam.h"
#include "access/xlog.h"
#include "access/xloginsert.h"
#include "catalog/pg_tablespace.h"
#include "commands/dbcommands_xlog.h"
#include "common/relpath.h"
#include "storage/bufmgr.h"
#include "storage/fd.h"
#include "storage/ipc.h"
#include "storage/md.h"
#include "storage/procsignal.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "database_private.h"

#define MARKER		"new_database."
#define RETRY_MS	10000

extern PGDLLEXPORT void mtm_cleaner_main(Datum arg);

/* This transaction is creating a replicated database */
static bool expects_files = false;
static Oid	marked = InvalidOid;

static const char *
marker_path(Oid database)
{
	static char path[MAXPGPATH];

	snprintf(path, sizeof(path), MTM_DIRECTORY "/" MARKER "%u", database);
	return path;
}

static List *
marked_databases(void)
{
	DIR		   *directory = AllocateDir(MTM_DIRECTORY);
	const struct dirent *entry;
	List	   *databases = NIL;

	while ((entry = ReadDir(directory, MTM_DIRECTORY)) != NULL)
	{
		Oid			database;
		char		more;

		if (sscanf(entry->d_name, MARKER "%u%c", &database, &more) == 1)
			databases = lappend_oid(databases, database);
	}
	FreeDir(directory);
	return databases;
}

void
mtm_db_resume_cleaning(void)
{
	StartTransactionCommand();
	if (mtm_db_list_dropped() != NIL || marked_databases() != NIL)
		mtm_db_wake_cleaner();
	CommitTransactionCommand();
}

void
mtm_db_wake_cleaner(void)
{
	mtm_launcher_wake(MTM_WORKER_CLEANER, mtm_shared->database_oid);
}

/* ---- in the process that creates or drops one ---- */

void
mtm_db_expect_files(void)
{
	expects_files = true;
}

void
mtm_db_object_access(ObjectAccessType access, Oid database)
{
	if (!mtm_shared->is_node)
		return;
	if (access == OAT_POST_CREATE)
	{
		/* Keeps out sessions, and also the cleaner: after a crash, a marked OID can be given to a local database */
		LockSharedObject(DatabaseRelationId, database, 0, AccessExclusiveLock);
		if (expects_files)
		{
			marked = database;
			mtm_write_text_file(marker_path(database), "");
		}
	}
	/* PostgreSQL is about to refuse the other two cases by itself */
	else if (access == OAT_DROP && mtm_db_labelled_id(database) != MTM_DB_LOCAL && database != MyDatabaseId &&
			 !((Form_pg_database) GETSTRUCT(mtm_db_tuple(database)))->datistemplate)
		ereport(ERROR,
				(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
				 errmsg("cannot drop the replicated database \"%s\" on this node only", get_database_name(database)),
				 errhint("The statement might succeed if retried on a node that is online.")));
}

void
mtm_db_files_transaction(XactEvent event)
{
	if (!expects_files || (event != XACT_EVENT_COMMIT && event != XACT_EVENT_ABORT))
		return;
	/* PostgreSQL flushes the commit of CREATE DATABASE, whatever synchronous_commit says */
	if (OidIsValid(marked) && (event == XACT_EVENT_ABORT || unlink(marker_path(marked)) != 0))
		mtm_db_wake_cleaner();
	expects_files = false;
	marked = InvalidOid;
}

/* ---- the worker ---- */

static void
remove_directory(Oid database, Oid tablespace)
{
	const char *path = GetDatabasePath(database, tablespace);
	xl_dbase_drop_rec record = {.db_id = database,.ntablespaces = 1};
	struct stat status;

	if (lstat(path, &status) != 0)
		return;

	/* or else recovery and standbys would have it again */
	XLogBeginInsert();
	XLogRegisterData((char *) &record, MinSizeOfDbaseDropRec);
	XLogRegisterData((char *) &tablespace, sizeof(tablespace));
	XLogFlush(XLogInsert(RM_DBASE_ID, XLOG_DBASE_DROP | XLR_SPECIAL_REL_UPDATE));

	if (!rmtree(path, true))
		ereport(ERROR, (errcode(ERRCODE_IO_ERROR), errmsg("could not remove directory \"%s\" of a database that was not created", path)));
}

static void
remove_if_not_created(Oid database)
{
	LockSharedObject(DatabaseRelationId, database, 0, RowExclusiveLock);
	if (get_database_name(database) == NULL)
	{
		Relation	catalog = table_open(TableSpaceRelationId, AccessShareLock);
		TableScanDesc scan = table_beginscan_catalog(catalog, 0, NULL);
		HeapTuple	tuple;

		DropDatabaseBuffers(database);
		ForgetDatabaseSyncRequests(database);
		WaitForProcSignalBarrier(EmitProcSignalBarrier(PROCSIGNAL_BARRIER_SMGRRELEASE));
		while ((tuple = heap_getnext(scan, ForwardScanDirection)) != NULL)
		{
			if (((Form_pg_tablespace) GETSTRUCT(tuple))->oid != GLOBALTABLESPACE_OID)
				remove_directory(database, ((Form_pg_tablespace) GETSTRUCT(tuple))->oid);
		}
		table_endscan(scan);
		table_close(catalog, AccessShareLock);
	}
	(void) unlink(marker_path(database));
}

static void
remove_dropped(Oid database)
{
	const char *name;

	LockSharedObject(DatabaseRelationId, database, 0, AccessExclusiveLock);
	name = get_database_name(database);
	if (name != NULL)
		dropdb(name, false, true);
}

/* One database that cannot be removed must not hold up the others */
static bool
attempt(void (*function) (Oid database), Oid database)
{
	MemoryContext context = CurrentMemoryContext;
	volatile bool succeeded = false;

	PG_TRY();
	{
		StartTransactionCommand();
		PushActiveSnapshot(GetTransactionSnapshot());
		function(database);
		PopActiveSnapshot();
		CommitTransactionCommand();
		succeeded = true;
	}
	PG_CATCH();
	{
		EmitErrorReport();
		LWLockReleaseAll();
		AbortOutOfAnyTransaction();
		FlushErrorState();
		mtm_launcher_note_use();
	}
	PG_END_TRY();
	MemoryContextSwitchTo(context);
	return succeeded;
}

void
mtm_cleaner_main(Datum arg)
{
	static const MtmBackgroundSetting settings[] = {
		{"synchronous_commit", "local"},
		/* its changes of the catalogs are meant for this node (capture/writeset/unseen.c, U3) */
		{"allow_system_table_mods", "on"},
	};
	MemoryContext context = AllocSetContextCreate(TopMemoryContext, "multimaster cleaner", ALLOCSET_SMALL_SIZES);
	ListCell   *lc;

	mtm_launcher_connect(MTM_WORKER_CLEANER);
	mtm_background_set(settings, lengthof(settings));
	do
	{
		MemoryContextReset(context);
		MemoryContextSwitchTo(context);
		foreach(lc, mtm_db_list_dropped())
		{
			MTM_POINT("cleaner-taken");
			if (attempt(remove_dropped, lfirst_oid(lc)))
				mtm_db_forget(lfirst_oid(lc));
		}
		foreach(lc, marked_databases())
			(void) attempt(remove_if_not_created, lfirst_oid(lc));
	} while (mtm_launcher_idle(RETRY_MS));
	proc_exit(0);
}
