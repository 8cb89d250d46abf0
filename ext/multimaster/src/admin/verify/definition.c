/*-------------------------------------------------------------------------
 *
 * definition.c
 *		Has DDL made the mark unusable for a table?  (V3)
 *
 * Rows are read with the mark's snapshot, but their files, columns and output
 * functions are found through the current catalogs.  Since the nodes apply DDL at
 * different times, equal rows can look different unless the catalog rows involved
 * are still the versions that the mark sees.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_enum.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_ts_config.h"
#include "catalog/pg_ts_dict.h"
#include "catalog/pg_type.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
#include "utils/typcache.h"

#include "scan.h"

/* The catalogs from which a type's output function takes names */
static const struct
{
	Oid			type;
	Oid			catalogs[3];
}			name_sources[] = {
	{ACLITEMOID, {AuthIdRelationId}},
	{REGCLASSOID, {NamespaceRelationId, RelationRelationId}},
	{REGCOLLATIONOID, {NamespaceRelationId, CollationRelationId}},
	{REGCONFIGOID, {NamespaceRelationId, TSConfigRelationId}},
	{REGDICTIONARYOID, {NamespaceRelationId, TSDictionaryRelationId}},
	{REGNAMESPACEOID, {NamespaceRelationId}},
	{REGOPERATOROID, {NamespaceRelationId, OperatorRelationId, TypeRelationId}},
	{REGOPEROID, {NamespaceRelationId, OperatorRelationId}},
	{REGPROCEDUREOID, {NamespaceRelationId, ProcedureRelationId, TypeRelationId}},
	{REGPROCOID, {NamespaceRelationId, ProcedureRelationId}},
	{REGROLEOID, {AuthIdRelationId}},
	{REGTYPEOID, {NamespaceRelationId, TypeRelationId}},
};

static bool type_changed(Oid type);

void
mtm_raise_table_changed(void)
{
	ereport(ERROR,
			(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
			 errmsg("the table was truncated, rewritten or altered during the comparison")));
}

static HeapTuple
find_at_mark(Oid catalog, Oid index, int n_keys, ScanKey keys)
{
	Relation	rel = table_open(catalog, AccessShareLock);
	SysScanDesc scan = systable_beginscan(rel, index, true, mtm_mark_first_snapshot(), n_keys, keys);
	HeapTuple	tuple = heap_copytuple(systable_getnext(scan));

	systable_endscan(scan);
	table_close(rel, AccessShareLock);
	return tuple;
}

Oid
mtm_table_at_mark(const char *nspname, const char *relname, Oid *filenode)
{
	ScanKeyData keys[2];
	HeapTuple	tuple;
	Form_pg_class form;

	ScanKeyInit(&keys[0], Anum_pg_namespace_nspname, BTEqualStrategyNumber, F_NAMEEQ, CStringGetDatum(nspname));
	tuple = find_at_mark(NamespaceRelationId, NamespaceNameIndexId, 1, keys);
	if (tuple == NULL)
		return InvalidOid;
	ScanKeyInit(&keys[0], Anum_pg_class_relname, BTEqualStrategyNumber, F_NAMEEQ, CStringGetDatum(relname));
	ScanKeyInit(&keys[1], Anum_pg_class_relnamespace, BTEqualStrategyNumber, F_OIDEQ,
				ObjectIdGetDatum(((Form_pg_namespace) GETSTRUCT(tuple))->oid));
	tuple = find_at_mark(RelationRelationId, ClassNameNspIndexId, 2, keys);
	if (tuple == NULL)
		return InvalidOid;
	form = (Form_pg_class) GETSTRUCT(tuple);
	*filenode = form->relfilenode;
	return form->relkind == RELKIND_RELATION || form->relkind == RELKIND_MATVIEW ? form->oid : InvalidOid;
}

/* Identifies the set of visible row versions.  Our snapshot keeps their TIDs from being reused. */
static uint64
sum_of_versions(Relation rel, Oid index, AttrNumber attnum, Oid value, Snapshot snapshot)
{
	int			n_keys = OidIsValid(index) ? 1 : 0;
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;
	uint64		sum = 0;

	ScanKeyInit(&key, attnum, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(value));
	scan = systable_beginscan(rel, index, n_keys > 0, snapshot, n_keys, &key);
	while ((tuple = systable_getnext(scan)) != NULL)
		sum += hash_bytes_extended((unsigned char *) &tuple->t_self, sizeof(ItemPointerData), 0);
	systable_endscan(scan);
	return sum;
}

/* Looks at the rows with that value in an indexed column, or at all rows without an index */
static bool
rows_changed(Oid catalog, Oid index, AttrNumber attnum, Oid value)
{
	Relation	rel = table_open(catalog, AccessShareLock);
	Snapshot	now = RegisterSnapshot(GetLatestSnapshot());
	bool		changed = sum_of_versions(rel, index, attnum, value, mtm_mark_first_snapshot()) !=
		sum_of_versions(rel, index, attnum, value, now);

	UnregisterSnapshot(now);
	table_close(rel, AccessShareLock);
	return changed;
}

bool
mtm_catalog_changed(Oid catalog)
{
	return rows_changed(catalog, InvalidOid, InvalidAttrNumber, InvalidOid);
}

static bool
columns_changed(Oid relid, TupleDesc desc)
{
	if (rows_changed(AttributeRelationId, AttributeRelidNumIndexId, Anum_pg_attribute_attrelid, relid))
		return true;
	for (int i = 0; i < desc->natts; i++)
	{
		if (!TupleDescAttr(desc, i)->attisdropped && type_changed(TupleDescAttr(desc, i)->atttypid))
			return true;
	}
	return false;
}

static bool
names_changed(Oid type)
{
	for (int i = 0; i < lengthof(name_sources); i++)
	{
		for (int j = 0; name_sources[i].type == type && j < lengthof(name_sources[i].catalogs); j++)
		{
			if (OidIsValid(name_sources[i].catalogs[j]) && mtm_catalog_changed(name_sources[i].catalogs[j]))
				return true;
		}
	}
	return false;
}

/* Might a value of this type be printed differently than at the mark? */
static bool
type_changed(Oid type)
{
	check_stack_depth();
	type = getBaseType(type);
	if (type_is_array(type))
		return type_changed(get_element_type(type));
	switch (get_typtype(type))
	{
		case TYPTYPE_ENUM:
			return rows_changed(EnumRelationId, EnumTypIdLabelIndexId, Anum_pg_enum_enumtypid, type);
		case TYPTYPE_COMPOSITE:
			return columns_changed(get_typ_typrelid(type), lookup_rowtype_tupdesc_copy(type, -1));
		case TYPTYPE_RANGE:
			return type_changed(get_range_subtype(type));
		case TYPTYPE_MULTIRANGE:
			return type_changed(get_multirange_range(type));
		default:
			return names_changed(type);
	}
}

bool
mtm_definition_changed(Relation rel)
{
	Oid			relid = RelationGetRelid(rel);

	return rows_changed(RelationRelationId, ClassOidIndexId, Anum_pg_class_oid, relid) ||
		rows_changed(NamespaceRelationId, NamespaceOidIndexId, Anum_pg_namespace_oid, RelationGetNamespace(rel)) ||
		rows_changed(IndexRelationId, IndexIndrelidIndexId, Anum_pg_index_indrelid, relid) ||
		columns_changed(relid, RelationGetDescr(rel));
}
