/*-------------------------------------------------------------------------
 *
 * window.c
 *		Makes PostgreSQL use given OIDs for a new type or table.
 *
 * PostgreSQL accepts such OIDs only in binary upgrade mode.  IsBinaryUpgrade is local to the
 * process, so we set it for a short "window" at the start of the statement.
 *
 * W1. The window ends with the first new row of pg_type, by when all given OIDs have been taken.  The
 *	   rest of the statement would expect more of pg_upgrade's preparations.
 * W2. No user-defined code runs while it is open, because the flag also enables the
 *	   binary_upgrade_*() functions.  It is suspended for calls whose end we see, and else abandoned.
 * W3. It is closed before a transaction aborts, because the flag changes how files are removed.
 * W4. An OID that is in use here is replaced, without waiting.  That must not stop a node.
 * W5. A table's file gets a local number, because that of an aborted attempt exists until the next checkpoint.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/table.h"
#include "catalog/binary_upgrade.h"
#include "catalog/pg_class.h"
#include "catalog/pg_type.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
#include "utils/typcache.h"

#include "base/compat/oid_counter.h"
#include "type_oids.h"

typedef struct Window
{
	const MtmNewObject *object;
	Oid			chosen[MTM_NEW_OIDS];
	const void *suspended_for;	/* a call, or the object while its query is planned */
	Oid			created;
} Window;

/* PostgreSQL resets each of them when it uses the OID */
static Oid *const next_oid[MTM_NEW_OIDS] = {
	&binary_upgrade_next_pg_type_oid, &binary_upgrade_next_array_pg_type_oid,
	&binary_upgrade_next_mrng_pg_type_oid, &binary_upgrade_next_mrng_array_pg_type_oid,
	&binary_upgrade_next_heap_pg_class_oid
};

bool		mtm_type_window_is_open = false;

/* Of the innermost statement that has one */
static Window *current = NULL;

/* All releases must agree on this function */
Oid
mtm_type_oid_derive(uint64 seed, uint32 attempt, int slot)
{
	uint32		block = hash_bytes_uint32_extended(attempt, seed) % (MTM_FIRST_DERIVED_OID / MTM_TYPE_OIDS);

	return MTM_FIRST_DERIVED_OID + block * MTM_TYPE_OIDS + slot % MTM_TYPE_OIDS;
}

static bool
is_table(void)
{
	return OidIsValid(current->object->file);
}

/* Sees uncommitted rows, but not those of an attempt that was rolled back */
static bool
is_in_use(Oid oid, bool by_relation)
{
	Relation	catalog = table_open(by_relation ? RelationRelationId : TypeRelationId, AccessShareLock);
	SnapshotData dirty;
	ScanKeyData key;
	SysScanDesc scan;
	bool		found;

	InitDirtySnapshot(dirty);
	ScanKeyInit(&key, by_relation ? Anum_pg_class_oid : Anum_pg_type_oid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(oid));
	scan = systable_beginscan(catalog, by_relation ? ClassOidIndexId : TypeOidIndexId, true, &dirty, 1, &key);
	found = HeapTupleIsValid(systable_getnext(scan));
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	return found;
}

static void
open_window(void)
{
	Assert(!mtm_type_window_is_open && !IsBinaryUpgrade && !OidIsValid(current->created));
	for (int slot = 0; slot < MTM_NEW_OIDS; slot++)
	{
		current->chosen[slot] = current->object->wanted[slot];
		for (uint32 attempt = 1; is_in_use(current->chosen[slot], slot == MTM_TABLE_SLOT); attempt++)
		{
			CHECK_FOR_INTERRUPTS();
			current->chosen[slot] = mtm_type_oid_derive(current->object->seed, attempt, slot);
		}
	}
	mtm_next_heap_file = current->object->file;
	for (int slot = 0; slot < MTM_NEW_OIDS; slot++)
		*next_oid[slot] = current->chosen[slot];
	IsBinaryUpgrade = mtm_type_window_is_open = true;
}

void
mtm_type_window_close(void)
{
	if (!mtm_type_window_is_open)
		return;
	IsBinaryUpgrade = mtm_type_window_is_open = false;
	mtm_next_heap_file = InvalidOid;
	for (int slot = 0; slot < MTM_NEW_OIDS; slot++)
		*next_oid[slot] = InvalidOid;
}

/* W2.  A literal in the default of a domain, for example, can run the constraints of another domain. */
void
mtm_type_window_abandon(void)
{
	Assert(mtm_type_window_is_open);
	mtm_type_window_close();
	ereport(WARNING,
			(errmsg("%s \"%s\" will not have the same OID on all nodes", is_table() ? "table" : "type", current->object->name),
			 errdetail("Its definition evaluates an expression before the type exists."),
			 is_table() ? 0 : errhint("Create a domain without its default, and add that with ALTER DOMAIN.")));
}

void
mtm_type_window_object_access(ObjectAccessType access, Oid class, Oid object)
{
	Oid			replaced = InvalidOid;

	Assert(mtm_type_window_is_open);
	if (access == OAT_FUNCTION_EXECUTE)
		mtm_type_window_abandon();
	if (access != OAT_POST_CREATE || class != TypeRelationId)
		return;

	for (int slot = MTM_NEW_OIDS - 1; slot >= 0; slot--)
	{
		if (!OidIsValid(*next_oid[slot]) && current->chosen[slot] != current->object->wanted[slot])
			replaced = current->object->wanted[slot];
	}
	/* W1 */
	mtm_type_window_close();
	current->created = object;
	if (OidIsValid(replaced))
		ereport(WARNING,
				(errmsg("%s \"%s\" might not have the same OID on all nodes", is_table() ? "table" : "type", current->object->name),
				 errdetail("Another object has OID %u on this node.", replaced),
				 is_table() ? 0 : errhint("If \"mtm status\" reports the type, drop it and create it again.")));
}

/* W2: for an event trigger, the input function of an extension's type, or the sequence of a serial column */
void
mtm_type_window_suspend(const void *call)
{
	if (!mtm_type_window_is_open)
		return;
	mtm_type_window_close();
	current->suspended_for = call;
}

void
mtm_type_window_resume(const void *call)
{
	if (current == NULL || current->suspended_for != call)
		return;
	current->suspended_for = NULL;
	open_window();
}

/* W2: planning and starting the query can run any code.  The executor creates the table before it fetches a row. */
void
mtm_type_window_query_runs(void)
{
	if (current != NULL)
		mtm_type_window_resume(current->object);
}

/*
 * An applier may run a statement again after a rollback, with the same OIDs.  PostgreSQL never
 * invalidates these fields, which may refer to a row type of the earlier attempt.
 */
static void
reset_type_cache(Oid type)
{
	CommandCounterIncrement();
	if (get_typtype(type) == TYPTYPE_DOMAIN)
		lookup_type_cache(type, 0)->domainBaseType = InvalidOid;
	else if (get_typtype(type) == TYPTYPE_RANGE)
	{
		lookup_type_cache(get_range_multirange(type), 0)->rngtype = NULL;
		lookup_type_cache(type, 0)->rngelemtype = NULL;
	}
}

void
mtm_type_window_run(MtmUtility *call, const MtmNewObject *object)
{
	Window	   *outer = current;
	Window		window = {object};

	current = object != NULL ? &window : NULL;
	PG_TRY();
	{
		if (object != NULL && object->by_executor)
			window.suspended_for = object;
		else if (object != NULL)
			open_window();
		mtm_utility_next(call);
	}
	PG_FINALLY();
	{
		mtm_type_window_close();
		current = outer;
	}
	PG_END_TRY();
	if (OidIsValid(window.created) && !OidIsValid(object->file))
		reset_type_cache(window.created);
}
