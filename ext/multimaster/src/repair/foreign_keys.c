/*-------------------------------------------------------------------------
 *
 * foreign_keys.c
 *		mtm.check_foreign_keys(), for tables that were changed without enforcing them.
 *
 * It runs the query of ALTER TABLE ... VALIDATE CONSTRAINT.  That reads both tables
 * with one snapshot, so writers need not be locked out.  It reports only one key, so a
 * second query lists the orphans of a violated constraint.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/table.h"
#include "catalog/partition.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_type.h"
#include "commands/trigger.h"
#include "executor/spi.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/ruleutils.h"
#include "utils/syscache.h"

#include "../compat/foreign_key.h"
#include "../util/util.h"
#include "../verify/verify.h"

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

static void
validate(void *arg)
{
	Form_pg_constraint key = arg;
	Trigger		trigger = {.tgname = NameStr(key->conname),.tgconstrrelid = key->confrelid,.tgconstraint = key->oid};
	Relation	child = table_open(key->conrelid, AccessShareLock);
	Relation	parent = table_open(key->confrelid, AccessShareLock);

	if (!RI_Initial_Check(&trigger, child, parent))
		elog(ERROR, "not permitted to check foreign key \"%s\"", NameStr(key->conname));
	table_close(parent, NoLock);
	table_close(child, NoLock);
}

static const char *
from_item(Oid relid)
{
	return psprintf("%s%s", get_rel_relkind(relid) == RELKIND_PARTITIONED_TABLE ? "" : "ONLY ",
					quote_qualified_identifier(get_namespace_name(get_rel_namespace(relid)), get_rel_name(relid)));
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
	return psprintf("SELECT ROW(%s)::pg_catalog.text COLLATE pg_catalog.\"C\", pg_catalog.count(*) OVER () FROM %s c"
					" WHERE ROW(%s) IS NOT NULL AND NOT EXISTS (SELECT FROM %s p WHERE %s) GROUP BY 1 ORDER BY 1",
					columns->data, from_item(key->conrelid), columns->data, from_item(key->confrelid), join->data);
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
list_orphans(MtmRow *row, HeapTuple constraint, int max_rows, const ErrorData *error)
{
	Form_pg_constraint key = (Form_pg_constraint) GETSTRUCT(constraint);
	Relation	child = table_open(key->conrelid, AccessShareLock);
	Relation	parent = table_open(key->confrelid, AccessShareLock);
	MemoryContext context = CurrentMemoryContext;
	StringInfo	names = makeStringInfo();
	bool		isnull;

	SPI_connect();
	if (SPI_execute(orphans_query(constraint, names), true, max_rows) != SPI_OK_SELECT)
		elog(ERROR, "could not list the violations of foreign key \"%s\"", NameStr(key->conname));
	MemoryContextSwitchTo(context);
	for (uint64 i = 0; i < SPI_processed; i++)
		add_violation(row, key, psprintf("Key (%s)=%s is not present in table \"%s\".", names->data,
										 SPI_getvalue(SPI_tuptable->vals[i], SPI_tuptable->tupdesc, 1),
										 RelationGetRelationName(parent)));

	/* there are other violations, such as a partly null key under MATCH FULL */
	if (SPI_processed == 0 && error != NULL)
		add_violation(row, key, error->detail != NULL ? error->detail : error->message);
	else if (SPI_processed > 0)
	{
		int64		total = DatumGetInt64(SPI_getbinval(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 2, &isnull));

		if (total > max_rows)
			add_violation(row, key, psprintf("In total, %lld keys are not present.", (long long) total));
	}
	SPI_finish();
	table_close(parent, NoLock);
	table_close(child, NoLock);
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
		ErrorData  *error = mtm_attempt(validate, key);

		/* validate() accepts a period that is only partly covered */
		if (error == NULL && !mtm_has_period(key))
			continue;
		/* it may have been dropped meanwhile */
		if (!SearchSysCacheExists1(CONSTROID, ObjectIdGetDatum(key->oid)))
			continue;
		if (error != NULL && error->sqlerrcode != ERRCODE_FOREIGN_KEY_VIOLATION)
			ReThrowError(error);
		list_orphans(&row, lfirst(lc), Max(PG_GETARG_INT32(1), 1), error);
	}
	return (Datum) 0;
}
