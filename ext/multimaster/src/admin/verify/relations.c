/*-------------------------------------------------------------------------
 *
 * relations.c
 *		Which relations have their rows compared.
 *
 * The coordinator keeps no lock on them (V1), so each can be dropped or renamed at
 * any time.  It tracks them by OID, so that a renamed table is not overlooked.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_largeobject.h"
#include "storage/bufmgr.h"
#include "storage/lmgr.h"
#include "storage/smgr.h"
#include "utils/fmgroids.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

#include "capture/writeset/capture.h"
#include "coordinator.h"

static bool
is_compared(Form_pg_class form, const char *nspname)
{
	MtmRelationKind kind = mtm_relation_kind(form, nspname);

	/* in an asynchronous cluster each node refreshes its own materialized views */
	return form->oid == LargeObjectRelationId || kind == MTM_RELATION_CAPTURED ||
		(kind == MTM_RELATION_MATVIEW && !mtm_shared->eventual);
}

/* Returns false if the relation is gone, or is not compared */
bool
mtm_verify_relation_name(Oid relid, const char **nspname, const char **relname)
{
	HeapTuple	tuple;
	Form_pg_class form;

	AcceptInvalidationMessages();
	tuple = SearchSysCacheCopy1(RELOID, ObjectIdGetDatum(relid));
	if (tuple == NULL)
		return false;
	form = (Form_pg_class) GETSTRUCT(tuple);
	*nspname = get_namespace_name(form->relnamespace);
	*relname = NameStr(form->relname);
	return is_compared(form, *nspname);
}

List *
mtm_verify_relations(void)
{
	List	   *relids = NIL;
	Relation	classes;
	SysScanDesc scan;
	HeapTuple	tuple;

	AcceptInvalidationMessages();
	classes = table_open(RelationRelationId, AccessShareLock);
	scan = systable_beginscan(classes, InvalidOid, false, NULL, 0, NULL);
	while ((tuple = systable_getnext(scan)) != NULL)
	{
		Form_pg_class form = (Form_pg_class) GETSTRUCT(tuple);

		if (is_compared(form, get_namespace_name(form->relnamespace)))
			relids = lappend_oid(relids, form->oid);
	}
	systable_endscan(scan);
	table_close(classes, AccessShareLock);
	list_sort(relids, list_oid_cmp);
	return relids;
}

/* Unlike find_all_inheritors(), this tolerates a partition being dropped meanwhile */
static List *
add_partitions(List *relids, Oid parent)
{
	Relation	inherits = table_open(InheritsRelationId, AccessShareLock);
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;

	check_stack_depth();
	ScanKeyInit(&key, Anum_pg_inherits_inhparent, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(parent));
	scan = systable_beginscan(inherits, InheritsParentIndexId, true, NULL, 1, &key);
	while ((tuple = systable_getnext(scan)) != NULL)
	{
		Oid			child = ((Form_pg_inherits) GETSTRUCT(tuple))->inhrelid;
		const char *nspname;
		const char *relname;

		if (mtm_verify_relation_name(child, &nspname, &relname))
			relids = lappend_oid(relids, child);
		else
			relids = add_partitions(relids, child);
	}
	systable_endscan(scan);
	table_close(inherits, AccessShareLock);
	return relids;
}

/* The relations to compare for those that a user has named */
List *
mtm_verify_expand(List *relids)
{
	List	   *result = NIL;
	ListCell   *lc;

	foreach(lc, relids)
	{
		Oid			relid = lfirst_oid(lc);
		const char *nspname;
		const char *relname;

		if (mtm_verify_relation_name(relid, &nspname, &relname))
			result = lappend_oid(result, relid);
		else if (get_rel_relkind(relid) == RELKIND_PARTITIONED_TABLE)
			result = add_partitions(result, relid);
		else if ((relname = get_rel_name(relid)) != NULL)
			ereport(ERROR,
					(errcode(ERRCODE_WRONG_OBJECT_TYPE),
					 errmsg("cannot compare \"%s\" because it has no replicated rows", relname),
					 errhint("mtm.verify_relations() lists the relations that can be compared.")));
	}
	list_sort(result, list_oid_cmp);
	list_deduplicate_oid(result);
	return result;
}

/* The size of the heap and its TOAST table, for progress reports; what is locked counts as empty */
int64
mtm_verify_relation_size(Oid relid)
{
	Relation	rel;
	int64		size = 0;

	if (!OidIsValid(relid) || !ConditionalLockRelationOid(relid, AccessShareLock))
		return 0;
	rel = try_table_open(relid, NoLock);
	if (rel != NULL)
	{
		/* a missing file is for the scan to report */
		if (smgrexists(RelationGetSmgr(rel), MAIN_FORKNUM))
			size = (int64) RelationGetNumberOfBlocks(rel) * BLCKSZ;
		size += mtm_verify_relation_size(rel->rd_rel->reltoastrelid);
		table_close(rel, NoLock);
	}
	UnlockRelationOid(relid, AccessShareLock);
	return size;
}
