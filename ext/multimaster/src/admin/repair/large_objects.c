/*-------------------------------------------------------------------------
 *
 * large_objects.c
 *		Repairs pages of large objects.
 *
 * Rows of system catalogs are not replicated, so a page is sent as a statement that calls
 * mtm.apply_page_repair().  A node that lacks the object creates it.  An object that the
 * source lacks is dropped with its last page.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/table.h"
#include "access/twophase.h"
#include "catalog/dependency.h"
#include "catalog/indexing.h"
#include "catalog/pg_largeobject.h"
#include "catalog/pg_largeobject_metadata.h"
#include "miscadmin.h"
#include "storage/large_object.h"
#include "storage/lmgr.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/datum.h"
#include "utils/fmgroids.h"
#include "utils/snapmgr.h"

#include "commands/large_object/large_object.h"
#include "replication/changes/replay.h"
#include "repair.h"

PG_FUNCTION_INFO_V1(mtm_apply_page_repair);

/* Synchronous clusters only.  See P1 and P2 in capture/writeset/repair.c */
void
mtm_repair_pages_begin(const MtmRepairBatch *batch)
{
	ListCell   *lc;
	LOCKTAG		tag;

	mtm_writeset_note_repair();
	foreach(lc, batch->keys)
		mtm_large_object_altered(((Form_pg_largeobject) GETSTRUCT(((MtmRepairKey *) lfirst(lc))->row))->loid);
	SET_LOCKTAG_RELATION(tag, MyDatabaseId, LargeObjectRelationId);
	if (max_prepared_xacts > 0)
		WaitForLockers(tag, ExclusiveLock, false);
}

/* A copy of the object's first row in that catalog, or of the given page; NULL if there is none */
static HeapTuple
find_row(Relation catalog, Oid index, Datum object, const Datum *pageno)
{
	ScanKeyData keys[2];
	SysScanDesc scan;
	HeapTuple	tuple;

	ScanKeyInit(&keys[0], 1, BTEqualStrategyNumber, F_OIDEQ, object);
	if (pageno != NULL)
		ScanKeyInit(&keys[1], Anum_pg_largeobject_pageno, BTEqualStrategyNumber, F_INT4EQ, *pageno);
	scan = systable_beginscan(catalog, index, true, NULL, pageno != NULL ? 2 : 1, keys);
	tuple = heap_copytuple(systable_getnext(scan));
	systable_endscan(scan);
	return tuple;
}

void
mtm_repair_page_record(TupleTableSlot *page, bool present)
{
	Datum		object = page->tts_values[Anum_pg_largeobject_loid - 1];
	Relation	catalog = table_open(LargeObjectMetadataRelationId, AccessShareLock);
	HeapTuple	metadata = find_row(catalog, LargeObjectMetadataOidIndexId, object, NULL);
	const char *owner = "NULL";
	const char *data = "NULL";

	table_close(catalog, AccessShareLock);
	if (metadata != NULL)
		owner = quote_literal_cstr(GetUserNameFromId(((Form_pg_largeobject_metadata) GETSTRUCT(metadata))->lomowner, false));
	if (present)
		data = quote_literal_cstr(OidOutputFunctionCall(F_BYTEAOUT, page->tts_values[Anum_pg_largeobject_data - 1]));
	mtm_statement_record_in("pg_catalog",
							psprintf("SELECT mtm.apply_page_repair('%u', %d, %s, %s)", DatumGetObjectId(object),
									 DatumGetInt32(page->tts_values[Anum_pg_largeobject_pageno - 1]), data, owner));
}

static void
create_object(Oid object, Name owner)
{
	Oid			role = get_role_oid(NameStr(*owner), true);
	Oid			user;
	int			security;

	/* a missing role must not stop the node; the next comparison reports the wrong owner */
	GetUserIdAndSecContext(&user, &security);
	SetUserIdAndSecContext(OidIsValid(role) ? role : user, security | SECURITY_LOCAL_USERID_CHANGE);
	(void) inv_create(object);
	SetUserIdAndSecContext(user, security);
}

static void
set_page(Relation pages, Datum *values, bool present)
{
	HeapTuple	old = find_row(pages, LargeObjectLOidPNIndexId, values[0], &values[1]);
	bool		nulls[Natts_pg_largeobject] = {false};
	TupleTableSlot *slot;
	bool		isnull;

	if (old == NULL ? !present :
		present && datum_image_eq(values[2], heap_getattr(old, Anum_pg_largeobject_data, RelationGetDescr(pages), &isnull), false, -1))
		return;
	slot = MakeSingleTupleTableSlot(RelationGetDescr(pages), &TTSOpsHeapTuple);
	mtm_difference_keep(MTM_DIFFERENCE_REPAIR, pages, old != NULL ? ExecStoreHeapTuple(old, slot, false) : NULL, NULL,
						psprintf("page %d of large object %u was %s", DatumGetInt32(values[1]), DatumGetObjectId(values[0]),
								 old == NULL ? "inserted" : present ? "replaced" : "deleted"));
	ExecDropSingleTupleTableSlot(slot);
	if (old == NULL)
		CatalogTupleInsert(pages, heap_form_tuple(RelationGetDescr(pages), values, nulls));
	else if (present)
		CatalogTupleUpdate(pages, &old->t_self, heap_form_tuple(RelationGetDescr(pages), values, nulls));
	else
		CatalogTupleDelete(pages, &old->t_self);
	CommandCounterIncrement();
}

/* apply_page_repair(object oid, pageno int, data bytea, owner name): NULL means no such page, or object */
Datum
mtm_apply_page_repair(PG_FUNCTION_ARGS)
{
	Datum		values[Natts_pg_largeobject] = {PG_GETARG_DATUM(0), PG_GETARG_DATUM(1), PG_GETARG_DATUM(2)};
	Oid			object = PG_GETARG_OID(0);
	Relation	pages;

	if (!mtm_am_applier || PG_ARGISNULL(0) || PG_ARGISNULL(1))
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("mtm.apply_page_repair() can only be called by replication"),
				 errhint("Use \"mtm cluster repair\".")));
	pages = table_open(LargeObjectRelationId, RowExclusiveLock);
	if (!PG_ARGISNULL(2) && !PG_ARGISNULL(3) && !LargeObjectExists(object))
		create_object(object, PG_GETARG_NAME(3));
	set_page(pages, values, !PG_ARGISNULL(2));
	if (PG_ARGISNULL(3) && LargeObjectExists(object) && find_row(pages, LargeObjectLOidPNIndexId, values[0], NULL) == NULL)
		(void) inv_drop(object);
	table_close(pages, NoLock);
	PG_RETURN_VOID();
}
