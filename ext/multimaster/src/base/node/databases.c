/*-------------------------------------------------------------------------
 *
 * databases.c
 *		The list of replicated databases in shared memory.
 *
 * It is complete before the server is known as a node.  Whoever adds a database later keeps sessions out of it
 * until it is listed, so that no change escapes capture.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/pg_database.h"
#include "catalog/pg_shseclabel.h"
#include "utils/builtins.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"

#include "node.h"

#define AREA_NAME	"multimaster databases"

typedef struct Registry
{
	LWLock	   *lock;			/* protects the array and mtm_shared->n_databases; a leaf */
	pg_atomic_uint64 version;	/* changes with the array */
	MtmDatabase database[MTM_MAX_DATABASES];
} Registry;

static Registry *registry = NULL;

static void
init_memory(void *memory)
{
	registry = memory;
	registry->lock = &GetNamedLWLockTranche(AREA_NAME)[0].lock;
	pg_atomic_init_u64(&registry->version, 1);
}

void
mtm_db_init(void)
{
	mtm_shared_area_add(AREA_NAME, sizeof(Registry), 0, init_memory);
	mtm_shared_locks_add(AREA_NAME, 1);
}

static MtmDatabase *
find(Oid oid)
{
	Assert(LWLockHeldByMe(registry->lock));
	for (int i = 0; i < mtm_db_count(); i++)
	{
		if (registry->database[i].oid == oid)
			return &registry->database[i];
	}
	return NULL;
}

/* ---- changes ---- */

static MtmDatabase *
begin_change(Oid oid)
{
	LWLockAcquire(registry->lock, LW_EXCLUSIVE);
	(void) pg_atomic_fetch_add_u64(&registry->version, 1);
	return find(oid);
}

void
mtm_db_set(MtmDatabase database)
{
	MtmDatabase *entry = begin_change(database.oid);

	Assert(database.id != MTM_DB_HOME && database.id != MTM_DB_LOCAL);
	Assert(entry != NULL || mtm_db_count() < MTM_MAX_DATABASES);
	if (entry != NULL)
		*entry = database;
	else if (mtm_db_count() < MTM_MAX_DATABASES)
		registry->database[mtm_shared->n_databases++] = database;
	LWLockRelease(registry->lock);
}

void
mtm_db_forget(Oid oid)
{
	MtmDatabase *entry = begin_change(oid);

	if (!OidIsValid(oid))
		mtm_shared->n_databases = 0;
	else if (entry != NULL)
		*entry = registry->database[--mtm_shared->n_databases];
	LWLockRelease(registry->lock);
}

void
mtm_db_set_ready(Oid oid)
{
	MtmDatabase *entry = begin_change(oid);

	if (entry != NULL && entry->state == MTM_DB_UNPREPARED)
		entry->state = MTM_DB_READY;
	LWLockRelease(registry->lock);
}

void
mtm_db_set_all_unprepared(void)
{
	(void) begin_change(InvalidOid);
	for (int i = 0; i < mtm_db_count(); i++)
	{
		if (registry->database[i].state == MTM_DB_READY)
			registry->database[i].state = MTM_DB_UNPREPARED;
	}
	LWLockRelease(registry->lock);
}

static char *
text_column(Relation labels, HeapTuple tuple, int attnum)
{
	bool		isnull;

	return TextDatumGetCString(heap_getattr(tuple, attnum, RelationGetDescr(labels), &isnull));
}

static void
load_label(Oid oid, const char *label)
{
	char	   *suffix;
	const uint64 id = strtou64(label, &suffix, 10);
	const bool	dropped = strcmp(suffix, MTM_DB_LABEL_DROPPED) == 0;

	/* the home of an earlier cluster, whose label the new one is about to remove */
	if (suffix == label)
		return;
	if (id == MTM_DB_HOME || id >= MTM_DB_LOCAL || (!dropped && *suffix != '\0'))
		ereport(ERROR,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("database %u has the invalid security label \"%s\" for provider \"%s\"", oid, label, MTM_DB_LABEL_PROVIDER),
				 errhint("Install the release of multimaster that has written it, or rebuild the node.")));
	mtm_db_set((MtmDatabase) {.id = (MtmDatabaseId) id,.oid = oid,.state = dropped ? MTM_DB_DROPPED : MTM_DB_UNPREPARED});
}

/* The caller has no database, so it can read shared catalogs only by sequential scans */
void
mtm_db_load(Oid home)
{
	MemoryContext context = CurrentMemoryContext;
	Relation	labels;
	SysScanDesc scan;
	HeapTuple	tuple;

	Assert(mtm_shared->my_id == 0);
	mtm_db_forget(InvalidOid);
	StartTransactionCommand();
	(void) GetTransactionSnapshot();
	labels = table_open(SharedSecLabelRelationId, AccessShareLock);
	scan = systable_beginscan(labels, InvalidOid, false, NULL, 0, NULL);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		const FormData_pg_shseclabel *form = (FormData_pg_shseclabel *) GETSTRUCT(tuple);

		if (form->classoid == DatabaseRelationId && form->objoid != home &&
			strcmp(text_column(labels, tuple, Anum_pg_shseclabel_provider), MTM_DB_LABEL_PROVIDER) == 0)
			load_label(form->objoid, text_column(labels, tuple, Anum_pg_shseclabel_label));
	}
	systable_endscan(scan);
	table_close(labels, AccessShareLock);
	CommitTransactionCommand();
	MemoryContextSwitchTo(context);
}

/* ---- lookups ---- */

MtmDatabase
mtm_db_by_oid(Oid oid)
{
	MtmDatabase result = {.id = MTM_DB_LOCAL,.oid = oid,.state = MTM_DB_READY};

	if (mtm_shared == NULL)
		return result;
	if (oid == mtm_shared->database_oid)
		result.id = MTM_DB_HOME;
	else if (mtm_db_count() != 0)
	{
		const MtmDatabase *entry;

		LWLockAcquire(registry->lock, LW_SHARED);
		entry = find(oid);
		if (entry != NULL)
			result = *entry;
		LWLockRelease(registry->lock);
	}
	return result;
}

MtmDatabase
mtm_db_current(void)
{
	static MtmDatabase cached;
	static uint64 cached_version = 0;
	uint64		version;

	if (mtm_shared == NULL || mtm_db_is_home() || mtm_db_count() == 0)
		return mtm_db_by_oid(MyDatabaseId);
	version = pg_atomic_read_u64(&registry->version);
	if (version != cached_version || cached.oid != MyDatabaseId)
	{
		cached = mtm_db_by_oid(MyDatabaseId);
		cached_version = version;
	}
	return cached;
}

MtmDatabaseId
mtm_db_id(void)
{
	const MtmDatabaseId id = mtm_db_current().id;

	return id == MTM_DB_LOCAL ? MTM_DB_HOME : id;
}

uint64
mtm_db_key(uint64 key)
{
	return mtm_db_key_of(mtm_db_id(), key);
}

Oid
mtm_db_oid(MtmDatabaseId id)
{
	Oid			oid = InvalidOid;

	if (id == MTM_DB_HOME)
		return mtm_shared->database_oid;
	LWLockAcquire(registry->lock, LW_SHARED);
	for (int i = 0; !OidIsValid(oid) && i < mtm_db_count(); i++)
	{
		if (registry->database[i].id == id && registry->database[i].state != MTM_DB_DROPPED)
			oid = registry->database[i].oid;
	}
	LWLockRelease(registry->lock);
	return oid;
}

static List *
append_databases(List *oids, bool dropped)
{
	if (mtm_db_count() == 0)
		return oids;
	LWLockAcquire(registry->lock, LW_SHARED);
	for (int i = 0; i < mtm_db_count(); i++)
	{
		if ((registry->database[i].state == MTM_DB_DROPPED) == dropped)
			oids = lappend_oid(oids, registry->database[i].oid);
	}
	LWLockRelease(registry->lock);
	return oids;
}

List *
mtm_db_list(void)
{
	return append_databases(list_make1_oid(mtm_shared->database_oid), false);
}

List *
mtm_db_list_dropped(void)
{
	return append_databases(NIL, true);
}
