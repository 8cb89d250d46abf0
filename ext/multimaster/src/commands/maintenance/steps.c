/*-------------------------------------------------------------------------
 *
 * steps.c
 *		The steps of another node's statement, run by the applier at their
 *		place in the order.  Each takes a moment; what takes long goes to the
 *		queue of this node.
 *
 * An index that is gone by now is no error: DROP TABLE may come between two
 * steps.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/dependency.h"
#include "catalog/index.h"
#include "catalog/indexing.h"
#include "catalog/namespace.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_index.h"
#include "commands/tablecmds.h"
#include "fmgr.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"
#include "utils/varlena.h"

#include "base/node/node.h"
#include "base/user_code/shield.h"
#include "concurrent_private.h"

PG_FUNCTION_INFO_V1(mtm_apply_create_index);
PG_FUNCTION_INFO_V1(mtm_apply_rebuild_index);
PG_FUNCTION_INFO_V1(mtm_apply_valid_index);
PG_FUNCTION_INFO_V1(mtm_apply_invalid_index);
PG_FUNCTION_INFO_V1(mtm_apply_drop_index);

static void
require_applier(void)
{
	if (!mtm_applier_take_step())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("this function is called by the applier only"),
				 errhint("Use CREATE, DROP or REINDEX INDEX CONCURRENTLY.")));
}

/* apply_create_index(id int8, definition text) */
Datum
mtm_apply_create_index(PG_FUNCTION_ARGS)
{
	MtmBuild	build = {.what = MTM_BUILD_CREATE,.state = MTM_STATE_QUEUED};

	require_applier();
	build.id = PG_GETARG_INT64(0);
	build.relation = mtm_entry_create(text_to_cstring(PG_GETARG_TEXT_PP(1)));
	CommandCounterIncrement();
	build.name = get_rel_name(build.relation);
	build.settings = mtm_build_settings();
	mtm_queue_add(&build, true);
	PG_RETURN_VOID();
}

static Oid
find_index(text *name)
{
	return mtm_named_relation(makeRangeVarFromNameList(textToQualifiedNameList(name)), NoLock, true);
}

/* apply_rebuild_index(id int8, index text): it is there, and not valid */
Datum
mtm_apply_rebuild_index(PG_FUNCTION_ARGS)
{
	MtmBuild	build = {.what = MTM_BUILD_REINDEX,.state = MTM_STATE_QUEUED};

	require_applier();
	build.id = PG_GETARG_INT64(0);
	build.relation = find_index(PG_GETARG_TEXT_PP(1));
	build.name = text_to_cstring(PG_GETARG_TEXT_PP(1));
	build.settings = mtm_build_settings();
	mtm_queue_add(&build, true);
	PG_RETURN_VOID();
}

/* Its table, locked; InvalidOid if it is gone */
static Oid
lock_table_of(Oid index, LOCKMODE mode)
{
	Oid			table = OidIsValid(index) ? IndexGetRelation(index, true) : InvalidOid;

	if (!OidIsValid(table))
		return InvalidOid;
	LockRelationOid(table, mode);
	if (SearchSysCacheExists1(INDEXRELID, ObjectIdGetDatum(index)))
		return table;
	UnlockRelationOid(table, mode);
	return InvalidOid;
}

static bool
is_valid(Oid index)
{
	HeapTuple	tuple = SearchSysCache1(INDEXRELID, ObjectIdGetDatum(index));
	bool		valid = HeapTupleIsValid(tuple) && ((Form_pg_index) GETSTRUCT(tuple))->indisvalid;

	if (HeapTupleIsValid(tuple))
		ReleaseSysCache(tuple);
	return valid;
}

/*
 * apply_valid_index(id int8): it was built on all nodes that were online.  If
 * this was not one of them, it builds it now, before it goes on.
 */
Datum
mtm_apply_valid_index(PG_FUNCTION_ARGS)
{
	int64		id = PG_GETARG_INT64(0);
	MtmBuild	build;
	Oid			table;

	require_applier();
	if (!mtm_queue_get(id, &build))
		ereport(ERROR,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("table mtm.builds of this node lacks the row with id %lld", (long long) id)));
	table = lock_table_of(build.relation, RowExclusiveLock);
	if (OidIsValid(table) && !is_valid(build.relation))
	{
		if (mtm_in_order_complete(&build, table))
			index_set_state_flags(build.relation, INDEX_CREATE_SET_VALID);
		mtm_async_validity_changed(build.relation);
		CacheInvalidateRelcacheByRelid(table);
	}
	mtm_queue_set_state(id, MTM_STATE_DONE, NULL);
	PG_RETURN_VOID();
}

/* apply_invalid_index(id int8, index text): it is going to be dropped */
Datum
mtm_apply_invalid_index(PG_FUNCTION_ARGS)
{
	MtmBuild	build = {.what = MTM_BUILD_DROP,.state = MTM_STATE_ANNOUNCED};
	Oid			table;

	require_applier();
	build.id = PG_GETARG_INT64(0);
	build.relation = find_index(PG_GETARG_TEXT_PP(1));
	build.name = text_to_cstring(PG_GETARG_TEXT_PP(1));
	table = lock_table_of(build.relation, ShareUpdateExclusiveLock);
	if (OidIsValid(table) && is_valid(build.relation))
	{
		index_set_state_flags(build.relation, INDEX_DROP_CLEAR_VALID);
		CacheInvalidateRelcacheByRelid(table);
	}
	if (OidIsValid(table))
		mtm_async_validity_changed(build.relation);
	mtm_queue_add(&build, false);
	PG_RETURN_VOID();
}

/* Old readers may still use the index, so it has to be maintained, but it must no longer reject duplicates */
static void
clear_unique(Oid index)
{
	Relation	catalog = table_open(IndexRelationId, RowExclusiveLock);
	HeapTuple	tuple = SearchSysCacheCopy1(INDEXRELID, ObjectIdGetDatum(index));
	Form_pg_index form;

	if (!HeapTupleIsValid(tuple))
		elog(ERROR, "cache lookup failed for index %u", index);
	form = (Form_pg_index) GETSTRUCT(tuple);
	form->indisunique = false;
	CatalogTupleUpdate(catalog, &tuple->t_self, tuple);
	CacheInvalidateRelcacheByRelid(form->indrelid);
	table_close(catalog, RowExclusiveLock);
}

/* Whoever drops a function or an operator class that the index uses now drops the index too, without CASCADE */
static void
weaken_dependencies(Oid index)
{
	Relation	catalog = table_open(DependRelationId, RowExclusiveLock);
	ScanKeyData keys[2];
	SysScanDesc scan;
	HeapTuple	tuple;

	ScanKeyInit(&keys[0], Anum_pg_depend_classid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(RelationRelationId));
	ScanKeyInit(&keys[1], Anum_pg_depend_objid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(index));
	scan = systable_beginscan(catalog, DependDependerIndexId, true, NULL, 2, keys);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		if (((Form_pg_depend) GETSTRUCT(tuple))->deptype != DEPENDENCY_NORMAL)
			continue;
		tuple = heap_copytuple(tuple);
		((Form_pg_depend) GETSTRUCT(tuple))->deptype = DEPENDENCY_AUTO;
		CatalogTupleUpdate(catalog, &tuple->t_self, tuple);
	}
	systable_endscan(scan);
	table_close(catalog, RowExclusiveLock);
}

/* apply_drop_index(id int8): its name is free from here on; the rest can wait */
Datum
mtm_apply_drop_index(PG_FUNCTION_ARGS)
{
	int64		id = PG_GETARG_INT64(0);
	MtmBuild	build;

	require_applier();
	if (!mtm_queue_get(id, &build))
		ereport(ERROR,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("table mtm.builds of this node lacks the row with id %lld", (long long) id)));
	if (OidIsValid(lock_table_of(build.relation, ShareUpdateExclusiveLock)))
	{
		RenameRelationInternal(build.relation, psprintf(MTM_DROPPED_PREFIX INT64_FORMAT, id), true, true);
		clear_unique(build.relation);
		weaken_dependencies(build.relation);
		mtm_queue_set_state(id, MTM_STATE_QUEUED, NULL);
		mtm_worker_wake_at_commit();
	}
	else
		mtm_queue_set_state(id, MTM_STATE_DONE, NULL);
	PG_RETURN_VOID();
}
