/*-------------------------------------------------------------------------
 *
 * foreign_keys.c
 *		mtm.check_foreign_keys(), for tables that were changed without enforcing them.
 *
 * The two tables can have different owners, so each is read by a query of its own: the first
 * stores the referencing keys, and the second finds those without a parent.  Both use
 * one snapshot, so writers need not be locked out.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/table.h"
#include "catalog/partition.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "executor/tstoreReceiver.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/ruleutils.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

#include "base/compat/foreign_key.h"
#include "base/user_code/shield.h"
#include "base/util/util.h"
#include "admin/verify/verify.h"

#define KEYS	"referencing_keys"

PG_FUNCTION_INFO_V1(mtm_check_foreign_keys);

/* The validated foreign keys from or to these tables, without the copies made for partitions */
static List *
find_foreign_keys(List *relids)
{
	Relation	catalog = table_open(ConstraintRelationId, AccessShareLock);
	SysScanDesc scan = systable_beginscan(catalog, InvalidOid, false, NULL, 0, NULL);
	List	   *keys = NIL;
	HeapTuple	tuple;

	while ((tuple = systable_getnext(scan)) != NULL)
	{
		Form_pg_constraint key = (Form_pg_constraint) GETSTRUCT(tuple);

		if (key->contype == CONSTRAINT_FOREIGN && key->convalidated && !OidIsValid(key->conparentid) &&
			(list_member_oid(relids, key->conrelid) || list_member_oid(relids, key->confrelid)))
			keys = lappend(keys, heap_copytuple(tuple));
	}
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	return keys;
}

static const char *
from_item(Oid relid)
{
	return psprintf("%s%s", get_rel_relkind(relid) == RELKIND_PARTITIONED_TABLE ? "" : "ONLY ",
					quote_qualified_identifier(get_namespace_name(get_rel_namespace(relid)), get_rel_name(relid)));
}

/* Makes the keys that need a parent available to the next query, as KEYS */
static Tuplestorestate *
store_keys(HeapTuple constraint)
{
	Form_pg_constraint key = (Form_pg_constraint) GETSTRUCT(constraint);
	Relation	child = table_open(key->conrelid, NoLock);
	Tuplestorestate *store = tuplestore_begin_heap(false, false, work_mem);
	EphemeralNamedRelation keys = palloc(sizeof(*keys));
	MtmOwnerQuery query = {.table = key->conrelid,.dest = CreateDestReceiver(DestTuplestore)};
	StringInfo	columns = makeStringInfo();
	AttrNumber	attnums[INDEX_MAX_KEYS];
	AttrNumber	unused[INDEX_MAX_KEYS];
	Bitmapset  *seen = NULL;
	TupleDesc	desc;
	int			n;

	DeconstructFkConstraintRow(constraint, &n, attnums, unused, NULL, NULL, NULL, NULL, NULL);
	/* a foreign key may name a column twice */
	for (int i = 0; i < n; i++)
		seen = bms_add_member(seen, attnums[i]);
	desc = CreateTemplateTupleDesc(bms_num_members(seen));
	for (int i = 1, attnum = -1; (attnum = bms_next_member(seen, attnum)) >= 0; i++)
	{
		TupleDescCopyEntry(desc, (AttrNumber) i, RelationGetDescr(child), (AttrNumber) attnum);
		appendStringInfo(columns, "%s%s", i > 1 ? ", " : "", quote_identifier(NameStr(TupleDescAttr(desc, i - 1)->attname)));
	}
	table_close(child, NoLock);

	/* under MATCH FULL, a partly null key is a violation */
	query.text = psprintf("SELECT %s FROM %s WHERE pg_catalog.num_nulls(%s) OPERATOR(pg_catalog.<) %d", columns->data,
						  from_item(key->conrelid), columns->data, key->confmatchtype == FKCONSTR_MATCH_FULL ? desc->natts : 1);
	SetTuplestoreDestReceiverParams(query.dest, store, CurrentMemoryContext, false, NULL, NULL);
	mtm_owner_query(query);
	*keys = (EphemeralNamedRelationData)
	{
		.md = {.name = KEYS,.tupdesc = desc,.enrtype = ENR_NAMED_TUPLESTORE,.enrtuples = (double) SPI_processed}, .reldata = store
	};
	if (SPI_register_relation(keys) != SPI_OK_REL_REGISTER)
		elog(ERROR, "could not store the keys of foreign key \"%s\"", NameStr(key->conname));
	return store;
}

/* A query for each missing key, and the number of such keys.  The caller has locked both tables. */
static char *
orphans_query(HeapTuple constraint, StringInfo names)
{
	Form_pg_constraint key = (Form_pg_constraint) GETSTRUCT(constraint);
	AttrNumber	child[INDEX_MAX_KEYS];
	AttrNumber	parent[INDEX_MAX_KEYS];
	Oid			operators[INDEX_MAX_KEYS];
	StringInfo	columns = makeStringInfo();
	StringInfo	join = makeStringInfo();
	int			n;

	DeconstructFkConstraintRow(constraint, &n, child, parent, operators, NULL, NULL, NULL, NULL);
	for (int i = 0; i < n; i++)
	{
		const char *name = get_attname(key->conrelid, child[i], false);
		const char *column = psprintf("c.%s", quote_identifier(name));
		Oid			type;
		int32		typmod;
		Oid			collation;

		appendStringInfo(names, "%s%s", i > 0 ? ", " : "", name);
		appendStringInfo(columns, "%s%s", i > 0 ? ", " : "", column);
		appendStringInfoString(join, i > 0 ? " AND " : "");
		get_atttypetypmodcoll(key->confrelid, parent[i], &type, &typmod, &collation);
		generate_operator_clause(join, psprintf("p.%s", quote_identifier(get_attname(key->confrelid, parent[i], false))), type,
								 operators[i], column, get_atttype(key->conrelid, child[i]));
		if (OidIsValid(collation))
			appendStringInfo(join, " COLLATE %s", generate_collation_name(collation));
	}
	/* the parents that overlap the period must also cover it */
	if (mtm_has_period(key))
		appendStringInfo(join, " HAVING c.%s OPERATOR(pg_catalog.<@) pg_catalog.range_agg(p.%s)",
						 quote_identifier(get_attname(key->conrelid, child[n - 1], false)),
						 quote_identifier(get_attname(key->confrelid, parent[n - 1], false)));
	return psprintf("SELECT ROW(%s)::pg_catalog.text COLLATE pg_catalog.\"C\", pg_catalog.count(*) OVER () FROM " KEYS " c"
					" WHERE NOT EXISTS (SELECT FROM %s p WHERE %s) GROUP BY 1 ORDER BY 1",
					columns->data, from_item(key->confrelid), join->data);
}

static void
add_violation(MtmRow *row, Form_pg_constraint key, const char *detail)
{
	mtm_row_set(row, "relation", ObjectIdGetDatum(key->conrelid));
	mtm_row_text(row, "constraint_name", NameStr(key->conname));
	mtm_row_text(row, "detail", detail);
	mtm_rows_add(row);
}

static void
list_orphans(MtmRow *row, HeapTuple constraint, int max_rows)
{
	Form_pg_constraint key = (Form_pg_constraint) GETSTRUCT(constraint);
	Tuplestorestate *keys;
	MemoryContext context = CurrentMemoryContext;
	StringInfo	names = makeStringInfo();
	bool		isnull;

	PushActiveSnapshot(GetLatestSnapshot());
	SPI_connect();
	keys = store_keys(constraint);
	mtm_owner_query((MtmOwnerQuery) {.table = key->confrelid,.text = orphans_query(constraint, names),.limit = max_rows});
	tuplestore_end(keys);
	MemoryContextSwitchTo(context);
	for (uint64 i = 0; i < SPI_processed; i++)
		add_violation(row, key, psprintf("Key (%s)=%s is not present in table \"%s\".", names->data,
										 SPI_getvalue(SPI_tuptable->vals[i], SPI_tuptable->tupdesc, 1),
										 get_rel_name(key->confrelid)));
	if (SPI_processed > 0)
	{
		int64		total = DatumGetInt64(SPI_getbinval(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 2, &isnull));

		if (total > max_rows)
			add_violation(row, key, psprintf("In total, %lld keys are not present.", (long long) total));
	}
	SPI_finish();
	PopActiveSnapshot();
}

/* check_foreign_keys(tables regclass[], max_rows int): the keys that violate a constraint on this node */
Datum
mtm_check_foreign_keys(PG_FUNCTION_ARGS)
{
	List	   *relids = NIL;
	ListCell   *lc;
	Datum	   *tables;
	int			n;
	MtmRow		row;

	mtm_verify_check_caller();
	deconstruct_array(PG_GETARG_ARRAYTYPE_P(0), REGCLASSOID, sizeof(Oid), true, TYPALIGN_INT, &tables, NULL, &n);
	for (int i = 0; i < n; i++)
	{
		relids = lappend_oid(relids, DatumGetObjectId(tables[i]));
		if (get_rel_relispartition(DatumGetObjectId(tables[i])))
			relids = list_concat_unique_oid(relids, get_partition_ancestors(DatumGetObjectId(tables[i])));
	}
	mtm_rows_begin(&row, fcinfo);
	foreach(lc, find_foreign_keys(relids))
	{
		Form_pg_constraint key = (Form_pg_constraint) GETSTRUCT((HeapTuple) lfirst(lc));

		LockRelationOid(key->conrelid, AccessShareLock);
		LockRelationOid(key->confrelid, AccessShareLock);
		/* it may have been dropped meanwhile */
		if (SearchSysCacheExists1(CONSTROID, ObjectIdGetDatum(key->oid)))
			list_orphans(&row, lfirst(lc), Max(PG_GETARG_INT32(1), 1));
	}
	return (Datum) 0;
}
