/*-------------------------------------------------------------------------
 *
 * object_rows.c
 *		Finding the catalog rows of one object, and their previous versions.
 *
 * Rows are found through the catalogs' indexes.  A row's command ID tells whether
 * this transaction wrote it after a given point, and a snapshot with that command
 * ID shows the version that it replaced.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/sysattr.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/pg_attrdef.h"
#include "catalog/pg_auth_members.h"
#include "catalog/pg_class.h"
#include "catalog/pg_description.h"
#include "catalog/pg_index.h"
#include "catalog/pg_largeobject_metadata.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_shdescription.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "utils/datum.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"

#include "facts.h"

/* How the rows of an object are found in one catalog */
typedef struct Access
{
	const MtmCatalogRule *rule; /* NULL ends the array */
	Oid			catalog;
	Oid			class_id;		/* of its objects; InvalidOid: any */

	/* Filled in at the first use */
	AttrNumber	id_column;
	AttrNumber	class_column;
	Oid			index;			/* InvalidOid: none fits */
	bool		class_first;	/* in that index */
} Access;

static Access *
all_catalogs(void)
{
	static Access *known = NULL;
	Access	   *all;
	int			n = 0;

	if (known != NULL)
		return known;
	while (mtm_catalog_rules[n].name != NULL)
		n++;
	all = MemoryContextAllocZero(TopMemoryContext, sizeof(Access) * (n + 1));
	n = 0;
	for (const MtmCatalogRule *rule = mtm_catalog_rules; rule->name != NULL; rule++)
	{
		Oid			catalog = get_relname_relid(rule->name, PG_CATALOG_NAMESPACE);

		/* large objects come and go with ordinary transactions, like rows */
		if (rule->omitted == NULL && rule->indirect == NULL && catalog != LargeObjectMetadataRelationId)
			all[n++] = (Access) {rule, catalog, rule->id != NULL ? mtm_referenced_catalog(catalog, rule->id) : catalog};
	}
	known = all;
	return known;
}

static Access *
find_catalog(Oid catalog)
{
	for (Access *access = all_catalogs(); access->rule != NULL; access++)
	{
		if (access->catalog == catalog)
			return access;
	}
	return NULL;
}

Oid
mtm_described_class(Oid catalog)
{
	const Access *access = find_catalog(catalog);

	return access != NULL ? access->class_id : InvalidOid;
}

static Relation
open_catalog(Access *access)
{
	const MtmCatalogRule *rule = access->rule;
	Relation	rel = table_open(access->catalog, AccessShareLock);
	AttrNumber	id_column;
	ListCell   *lc;

	if (access->id_column != InvalidAttrNumber)
		return rel;
	id_column = get_attnum(access->catalog, rule->id != NULL ? rule->id : "oid");
	if (rule->class_id != NULL)
		access->class_column = get_attnum(access->catalog, rule->class_id);
	foreach(lc, RelationGetIndexList(rel))
	{
		Relation	index = index_open(lfirst_oid(lc), AccessShareLock);
		AttrNumber	first = index->rd_index->indkey.values[0];

		if (first == id_column || first == access->class_column)
		{
			access->index = lfirst_oid(lc);
			access->class_first = first != id_column;
		}
		index_close(index, AccessShareLock);
	}
	access->id_column = id_column;
	return rel;
}

static bool
was_written(HeapTuple tuple, CommandId since)
{
	return TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetXmin(tuple->t_data)) &&
		HeapTupleHeaderGetCmin(tuple->t_data) >= since;
}

/* Copies of the rows that were written since the command, or of all for InvalidCommandId */
static List *
read_rows(const Access *access, Relation rel, Oid class_id, Oid id, Snapshot snapshot, CommandId since)
{
	bool		has_class = access->class_column != InvalidAttrNumber;
	ScanKeyData keys[2];
	SysScanDesc scan;
	HeapTuple	tuple;
	List	   *tuples = NIL;

	ScanKeyInit(&keys[access->class_first ? 1 : 0], access->id_column, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(id));
	if (has_class)
		ScanKeyInit(&keys[access->class_first ? 0 : 1], access->class_column, BTEqualStrategyNumber, F_OIDEQ,
					ObjectIdGetDatum(class_id));
	scan = systable_beginscan(rel, access->index, OidIsValid(access->index), snapshot, has_class ? 2 : 1, keys);
	while ((tuple = systable_getnext(scan)) != NULL)
	{
		if (since == InvalidCommandId || was_written(tuple, since))
			tuples = lappend(tuples, heap_copytuple(tuple));
	}
	systable_endscan(scan);
	return tuples;
}

static List *
read_previous_rows(const Access *access, Relation rel, Oid class_id, Oid id, CommandId since)
{
	List	   *tuples;

	PushCopiedSnapshot(GetLatestSnapshot());
	GetActiveSnapshot()->curcid = since;
	tuples = read_rows(access, rel, class_id, id, GetActiveSnapshot(), InvalidCommandId);
	PopActiveSnapshot();
	return tuples;
}

static bool
same_key(TupleDesc desc, const Bitmapset *key, HeapTuple a, HeapTuple b)
{
	for (int member = -1; (member = bms_next_member(key, member)) >= 0;)
	{
		int			attnum = member + FirstLowInvalidHeapAttributeNumber;
		Form_pg_attribute att = TupleDescAttr(desc, attnum - 1);
		bool		isnull;

		if (!datum_image_eq(heap_getattr(a, attnum, desc, &isnull), heap_getattr(b, attnum, desc, &isnull),
							att->attbyval, att->attlen))
			return false;
	}
	return true;
}

/* A list of MtmCatalogRow */
static List *
object_rows(const Access *access, Relation rel, Oid class_id, Oid id, CommandId since)
{
	List	   *tuples = read_rows(access, rel, class_id, id, NULL, since);
	Bitmapset  *key = NULL;
	List	   *old = NIL;
	List	   *rows = NIL;
	ListCell   *lc;

	if (tuples != NIL && since != InvalidCommandId)
		key = RelationGetIndexAttrBitmap(rel, INDEX_ATTR_BITMAP_PRIMARY_KEY);
	if (key != NULL)
		old = read_previous_rows(access, rel, class_id, id, since);
	foreach(lc, tuples)
	{
		MtmCatalogRow *row = palloc0(sizeof(MtmCatalogRow));

		row->tuple = lfirst(lc);
		row->previous = since == InvalidCommandId ? row->tuple : NULL;
		for (int i = 0; row->previous == NULL && i < list_length(old); i++)
		{
			if (same_key(RelationGetDescr(rel), key, row->tuple, list_nth(old, i)))
				row->previous = list_nth(old, i);
		}
		rows = lappend(rows, row);
	}
	return rows;
}

/* The defaults, comments and memberships that the object has lost since the command */
static List *
removed_rows(const Access *access, Relation rel, Oid class_id, Oid id, CommandId since)
{
	List	   *rows = NIL;
	List	   *old;
	List	   *remaining;
	Bitmapset  *key;
	ListCell   *lc;

	if (access->catalog != AttrDefaultRelationId && access->catalog != AuthMemRelationId &&
		access->catalog != DescriptionRelationId && access->catalog != SharedDescriptionRelationId)
		return NIL;
	old = read_previous_rows(access, rel, class_id, id, since);
	if (old == NIL)
		return NIL;
	remaining = read_rows(access, rel, class_id, id, NULL, InvalidCommandId);
	key = RelationGetIndexAttrBitmap(rel, INDEX_ATTR_BITMAP_PRIMARY_KEY);
	foreach(lc, old)
	{
		HeapTuple	tuple = lfirst(lc);
		bool		removed = TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetRawXmax(tuple->t_data));
		MtmCatalogRow *row;

		for (int i = 0; removed && i < list_length(remaining); i++)
			removed = !same_key(RelationGetDescr(rel), key, tuple, list_nth(remaining, i));
		/* a dropped role has no name, and is reported itself */
		if (!removed || (access->catalog == AuthMemRelationId &&
						 GetUserNameFromId(((Form_pg_auth_members) GETSTRUCT(tuple))->roleid, true) == NULL))
			continue;
		row = palloc(sizeof(MtmCatalogRow));
		*row = (MtmCatalogRow) {.tuple = tuple,.removed = true};
		rows = lappend(rows, row);
	}
	return rows;
}

void
mtm_object_facts(const MtmFactSink *sink, Oid class_id, Oid id, CommandId since)
{
	for (Access *access = all_catalogs(); access->rule != NULL; access++)
	{
		Relation	rel;
		List	   *rows;

		if (access->rule->class_id == NULL && access->class_id != class_id)
			continue;
		rel = open_catalog(access);
		rows = object_rows(access, rel, class_id, id, since);
		/* labels are described with the type's row, which a new label does not change */
		if (rows == NIL && access->catalog == TypeRelationId && type_is_enum(id))
			rows = object_rows(access, rel, class_id, id, InvalidCommandId);
		if (since != InvalidCommandId)
			rows = list_concat(rows, removed_rows(access, rel, class_id, id, since));
		if (rows != NIL)
			mtm_row_facts(sink, access->rule, rel, rows);
		table_close(rel, AccessShareLock);
	}
}

bool
mtm_file_was_replaced(Oid relid, Oid first_file, CommandId since)
{
	Access	   *access = find_catalog(RelationRelationId);
	Relation	rel = open_catalog(access);
	List	   *rows = object_rows(access, rel, RelationRelationId, relid, since);
	const MtmCatalogRow *row;

	table_close(rel, AccessShareLock);
	if (rows == NIL)
		return false;
	row = linitial(rows);
	return ((Form_pg_class) GETSTRUCT(row->tuple))->relfilenode !=
		(row->previous != NULL ? ((Form_pg_class) GETSTRUCT(row->previous))->relfilenode : first_file);
}

List *
mtm_objects_of_class(Oid class_id)
{
	Access	   *access = find_catalog(class_id);
	Relation	rel;
	SysScanDesc scan;
	HeapTuple	tuple;
	List	   *ids = NIL;
	bool		isnull;

	if (access == NULL || access->class_id != class_id)
		elog(ERROR, "unrecognized object class: %u", class_id);
	rel = open_catalog(access);
	scan = systable_beginscan(rel, InvalidOid, false, NULL, 0, NULL);
	while ((tuple = systable_getnext(scan)) != NULL)
		ids = lappend_oid(ids, DatumGetObjectId(heap_getattr(tuple, access->id_column, RelationGetDescr(rel), &isnull)));
	systable_endscan(scan);
	table_close(rel, AccessShareLock);
	return ids;
}
