/*-------------------------------------------------------------------------
 *
 * definitions.c
 *		Makes rows that run user-defined code conflict with DDL that they have not seen.
 *
 * The appliers evaluate a row's index expressions again, with the definitions and privileges in force
 * at the row's place in the commit order.  A function body can refer to any object without locking
 * it, so any DDL in between could make that fail.  Such rows therefore hold their database's variant of
 * CERT_DEFINITIONS.  If that conflicts, ../commit/past_ddl.c checks whether the DDL really concerns them.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/amapi.h"
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_language.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_ts_config.h"
#include "catalog/pg_ts_dict.h"
#include "catalog/pg_type.h"
#include "storage/proc.h"
#include "utils/fmgroids.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/syscache.h"

#include "base/compat/proc.h"
#include "consensus/commit_order/turn.h"
#include "capture.h"

static List *users = NIL;

static bool
is_interpreted(Oid function)
{
	HeapTuple	tuple = function >= FirstNormalObjectId ? SearchSysCache1(PROCOID, ObjectIdGetDatum(function)) : NULL;
	Oid			language;

	if (!HeapTupleIsValid(tuple))
		return false;
	language = ((Form_pg_proc) GETSTRUCT(tuple))->prolang;
	ReleaseSysCache(tuple);
	return language != ClanguageId && language != INTERNALlanguageId;
}

static bool
has_expressions(HeapTuple index)
{
	return !heap_attisnull(index, Anum_pg_index_indexprs, NULL) || !heap_attisnull(index, Anum_pg_index_indpred, NULL);
}

static bool
refers_to_code(Form_pg_depend dependency)
{
	Oid			catalog = dependency->refclassid;

	return dependency->refobjid >= FirstNormalObjectId &&
		(catalog == ProcedureRelationId || catalog == OperatorRelationId || catalog == TSConfigRelationId ||
		 catalog == TSDictionaryRelationId || (catalog == TypeRelationId && !type_is_enum(dependency->refobjid)));
}

bool
mtm_index_runs_user_code(Relation index)
{
	Relation	catalog;
	ScanKeyData keys[2];
	SysScanDesc scan;
	HeapTuple	tuple;
	bool		found = false;

	for (int i = 0; i < IndexRelationGetNumberOfKeyAttributes(index) * index->rd_indam->amsupport; i++)
	{
		if (is_interpreted(index->rd_support[i]))
			return true;
	}
	if (!has_expressions(index->rd_indextuple))
		return false;

	ScanKeyInit(&keys[0], Anum_pg_depend_classid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(RelationRelationId));
	ScanKeyInit(&keys[1], Anum_pg_depend_objid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(RelationGetRelid(index)));
	catalog = table_open(DependRelationId, AccessShareLock);
	scan = systable_beginscan(catalog, DependDependerIndexId, true, NULL, 2, keys);
	while (!found && HeapTupleIsValid(tuple = systable_getnext(scan)))
		found = refers_to_code((Form_pg_depend) GETSTRUCT(tuple));
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	return found;
}

List *
mtm_keys_definition_users(void)
{
	return users;
}

static void
forget_users(void *arg)
{
	users = NIL;
}

static void
note_user(Oid relid)
{
	static MemoryContextCallback callback = {.func = forget_users};
	const bool	first = users == NIL;
	MemoryContext old = MemoryContextSwitchTo(TopTransactionContext);

	users = list_append_unique_oid(users, relid);
	MemoryContextSwitchTo(old);
	if (first)
		MemoryContextRegisterResetCallback(TopTransactionContext, &callback);
}

void
mtm_keys_use_definitions(const MtmRelation *rel)
{
	const uint64 key = cert_definitions_of(mtm_db_id());

	note_user(rel->names_objects ? InvalidOid : rel->relid);
	/* an older leader would also make DDL lose against the rows */
	if (mtm_shared->eventual || mtm_key_set_has(key, CERT_KEY_SHARE) ||
		!mtm_objects_stay_since(MTM_EXTENDED_SINCE))
		return;
	(void) mtm_key_set_add(key, rel->relid, key, CERT_KEY_SHARE, mtm_txn_seen_now(), MTM_KEY_LOCK);
	/* really see what we claim to have seen */
	AcceptInvalidationMessages();
}

void
mtm_keys_change_definitions(void)
{
	const uint64 key = cert_definitions_of(mtm_db_id());

	(void) mtm_key_set_add(key, InvalidOid, key, CERT_UPDATE, MTM_SEEN_AT_PROPOSAL, MTM_KEY_WRITE);
}

/* We hold no lock, so the relation may be gone */
static void
invalidate(Oid relid)
{
	HeapTuple	tuple = SearchSysCache1(RELOID, ObjectIdGetDatum(relid));

	if (!HeapTupleIsValid(tuple))
		return;
	CacheInvalidateRelcacheByTuple(tuple);
	ReleaseSysCache(tuple);
}

/*
 * PostgreSQL caches index expressions with the bodies of SQL functions inlined, and does not notice
 * when those change.  An old session and a new applier, or the reverse, would then run different code.
 */
void
mtm_definitions_object_access(ObjectAccessType access, Oid class, Oid object)
{
	static LocalTransactionId done_in = InvalidLocalTransactionId;
	static SubTransactionId done_in_sub;
	Relation	catalog;
	SysScanDesc scan;
	HeapTuple	tuple;

	if ((class != ProcedureRelationId && class != OperatorRelationId && class != NamespaceRelationId) ||
		(done_in == mtm_proc_lxid(MyProc) && SubTransactionIsActive(done_in_sub)) ||
		!(mtm_am_applier || mtm_capture_active()))
		return;
	/* a new object is not visible yet, but the old version of a replaced one is */
	if (access == OAT_POST_CREATE &&
		(class != ProcedureRelationId || !SearchSysCacheExists1(PROCOID, ObjectIdGetDatum(object))))
		return;

	catalog = table_open(IndexRelationId, AccessShareLock);
	scan = systable_beginscan(catalog, InvalidOid, false, NULL, 0, NULL);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		if (!has_expressions(tuple))
			continue;
		invalidate(((Form_pg_index) GETSTRUCT(tuple))->indexrelid);
		/* relation.c has a copy */
		invalidate(((Form_pg_index) GETSTRUCT(tuple))->indrelid);
	}
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	done_in = mtm_proc_lxid(MyProc);
	done_in_sub = GetCurrentSubTransactionId();
}
