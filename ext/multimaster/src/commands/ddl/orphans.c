/*-------------------------------------------------------------------------
 *
 * orphans.c
 *		Drops the temporary objects that a crash has left behind, before the node catches up.
 *
 * The other nodes may have dropped their owner, or something that they use, while this one was down.  Replaying
 * that would fail, possibly in another database.  Autovacuum removes them too late, and only the tables.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/heapam.h"
#include "access/table.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/pg_namespace.h"
#include "storage/lmgr.h"
#include "utils/guc.h"
#include "utils/snapmgr.h"

#include "base/node/node.h"
#include "ddl.h"

static List *
unused_temporary_schemas(MemoryContext context)
{
	Relation	catalog = table_open(NamespaceRelationId, AccessShareLock);
	TableScanDesc scan = table_beginscan_catalog(catalog, 0, NULL);
	List	   *schemas = NIL;

	for (HeapTuple tuple; (tuple = heap_getnext(scan, ForwardScanDirection)) != NULL;)
	{
		const FormData_pg_namespace *form = (Form_pg_namespace) GETSTRUCT(tuple);
		MemoryContext old;

		if (strncmp(NameStr(form->nspname), "pg_temp_", strlen("pg_temp_")) != 0 || checkTempNamespaceStatus(form->oid) != TEMP_NAMESPACE_IDLE)
			continue;
		old = MemoryContextSwitchTo(context);
		schemas = lappend_oid(schemas, form->oid);
		MemoryContextSwitchTo(old);
	}
	table_endscan(scan);
	table_close(catalog, AccessShareLock);
	return schemas;
}

/* As a session does when it begins to use the schema, which takes the same lock */
static void
empty_schema(Oid oid)
{
	const ObjectAddress schema = {NamespaceRelationId, oid, 0};

	LockDatabaseObject(schema.classId, schema.objectId, 0, AccessExclusiveLock);
	if (checkTempNamespaceStatus(schema.objectId) == TEMP_NAMESPACE_IDLE)
		performDeletion(&schema, DROP_CASCADE, PERFORM_DELETION_INTERNAL | PERFORM_DELETION_QUIETLY |
						PERFORM_DELETION_SKIP_ORIGINAL | PERFORM_DELETION_SKIP_EXTENSIONS);
}

static void
try_to_empty(Oid schema)
{
	MemoryContext context = CurrentMemoryContext;

	PG_TRY();
	{
		StartTransactionCommand();
		(void) set_config_option("synchronous_commit", "off", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
		PushActiveSnapshot(GetTransactionSnapshot());
		empty_schema(schema);
		PopActiveSnapshot();
		CommitTransactionCommand();
	}
	PG_CATCH();
	{
		ErrorData  *error;

		/* the objects are rarely in the way, so this must not keep the node from starting */
		MemoryContextSwitchTo(context);
		error = CopyErrorData();
		FlushErrorState();
		LWLockReleaseAll();
		AbortOutOfAnyTransaction();
		ereport(LOG, (errmsg("could not drop orphaned temporary objects in schema %u: %s", schema, error->message)));
		FreeErrorData(error);
	}
	PG_END_TRY();
	MemoryContextSwitchTo(context);
}

void
mtm_orphans_drop(void)
{
	MemoryContext context = CurrentMemoryContext;
	List	   *schemas;
	ListCell   *lc;

	if (mtm_serves())
		return;
	StartTransactionCommand();
	schemas = unused_temporary_schemas(context);
	CommitTransactionCommand();
	MemoryContextSwitchTo(context);
	foreach(lc, schemas)
		try_to_empty(lfirst_oid(lc));
	list_free(schemas);
}
