/*-------------------------------------------------------------------------
 *
 * collation_guard.c
 *		Refuses commits that depend on a collation which deviates on this node (M2).
 *
 * The transaction's table locks show what it has written.  Unlike its write set, they
 * also cover foreign key checks and SELECT FOR UPDATE in both modes of replication.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_depend.h"
#include "miscadmin.h"
#include "utils/datum.h"
#include "utils/fmgroids.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

#include "async/ddl_agreement/agree.h"
#include "capture/writeset/capture.h"
#include "base/compat/held_lock.h"
#include "match_private.h"

enum
{
	COLUMN_COLLID, COLUMN_INDEXED, COLUMN_EXPECTED, N_COLUMNS
};

static List *restricted_tables = NIL;
static uint64 invalidations = 1;
static uint64 valid_at = 0;

/* The only relation whose invalidation matters; InvalidOid if all do */
static Oid	watched = InvalidOid;

/* Every writing session does this once, so it avoids the planner and predicate locks */
List *
mtm_collations_deviating(void)
{
	Oid			relid = mtm_collations_table();
	List	   *deviating = NIL;
	Relation	table;
	SysScanDesc scan;
	HeapTuple	tuple;

	if (!OidIsValid(relid))
		return NIL;
	table = table_open(relid, AccessShareLock);
	scan = systable_beginscan(table, InvalidOid, false, SnapshotSelf, 0, NULL);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		Datum		values[N_COLUMNS];
		bool		isnull;

		for (int i = 0; i < N_COLUMNS; i++)
			values[i] = heap_getattr(tuple, i + 1, RelationGetDescr(table), &isnull);
		if (!datum_image_eq(values[COLUMN_INDEXED], values[COLUMN_EXPECTED], false, -1) &&
			SearchSysCacheExists1(COLLOID, values[COLUMN_COLLID]))
			deviating = list_append_unique_oid(deviating, DatumGetObjectId(values[COLUMN_COLLID]));
	}
	systable_endscan(scan);
	table_close(table, AccessShareLock);
	return deviating;
}

static void
invalidate(Datum arg, Oid relid)
{
	if (!OidIsValid(relid) || !OidIsValid(watched) || relid == watched)
		invalidations++;
}

static void
find_restricted_tables(void)
{
	static bool registered = false;
	uint64		started_at = invalidations;
	List	   *deviating;
	List	   *tables;
	MemoryContext outer;

	if (!registered)
		CacheRegisterRelcacheCallback(invalidate, (Datum) 0);
	registered = true;

	watched = InvalidOid;
	deviating = mtm_collations_deviating();
	tables = mtm_collation_tables(deviating);
	if (deviating == NIL)
		watched = mtm_collations_table();

	outer = MemoryContextSwitchTo(TopMemoryContext);
	tables = list_copy(tables);
	MemoryContextSwitchTo(outer);
	list_free(restricted_tables);
	restricted_tables = tables;
	valid_at = started_at;
}

static void
check_writes(void)
{
	ListCell   *lc;

	if (valid_at != invalidations)
		find_restricted_tables();
	foreach(lc, restricted_tables)
	{
		Oid			relid = lfirst_oid(lc);

		if (mtm_holds_relation_lock(relid, RowExclusiveLock) || mtm_holds_relation_lock(relid, RowShareLock))
			ereport(ERROR,
					(errcode(ERRCODE_READ_ONLY_SQL_TRANSACTION),
					 errmsg("cannot change or lock rows of table \"%s\" on node %d, whose collations differ from the cluster's",
							get_rel_name(relid), mtm_my_id()),
					 errdetail("The nodes might disagree about duplicate keys or partitions in this table."),
					 errhint("Use another node until all have the same versions of the C library and ICU.  See \"mtm status\".")));
	}
}

/* Most databases use only pinned collations, and their DDL need not run a query */
static bool
uses_other_collations(void)
{
	Relation	depend = table_open(DependRelationId, AccessShareLock);
	ScanKeyData key;
	SysScanDesc scan;
	bool		found;

	ScanKeyInit(&key, Anum_pg_depend_refclassid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(CollationRelationId));
	scan = systable_beginscan(depend, DependReferenceIndexId, true, NULL, 1, &key);
	found = HeapTupleIsValid(systable_getnext(scan));
	systable_endscan(scan);
	table_close(depend, AccessShareLock);
	return found;
}

static void
announce_new_collations(void)
{
	CommandCounterIncrement();
	/* on a new node the applier adds the first rows, and must not have to wait for us */
	if (!XactReadOnly && uses_other_collations() && OidIsValid(mtm_collations_table()) &&
		mtm_match_value("SELECT collid FROM mtm.collations LIMIT 1", NULL) != NULL)
		mtm_collations_announce(mtm_collations_add_missing());
}

void
mtm_collations_transaction(XactEvent event)
{
	if ((event != XACT_EVENT_PRE_COMMIT && event != XACT_EVENT_PRE_PREPARE) || mtm_writeset_is_empty() ||
		!mtm_db_is_replicated())
		return;
	if (mtm_writeset_has_ddl() && mtm_writeset_needs_trial() && !mtm_agree_is_missing())
		announce_new_collations();
	check_writes();
}
