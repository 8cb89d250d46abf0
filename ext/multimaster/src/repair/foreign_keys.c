/*-------------------------------------------------------------------------
 *
 * foreign_keys.c
 *		mtm.check_foreign_keys(), for tables that were changed without enforcing them.
 *
 * It runs the query of ALTER TABLE ... VALIDATE CONSTRAINT.  That reads both tables
 * with one snapshot, so writers need not be locked out.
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
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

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

/* check_foreign_keys(tables regclass[]): a row for each constraint that is violated on this node */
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

		/* it may have been dropped meanwhile */
		if (error == NULL || !SearchSysCacheExists1(CONSTROID, ObjectIdGetDatum(key->oid)))
			continue;
		if (error->sqlerrcode != ERRCODE_FOREIGN_KEY_VIOLATION)
			ReThrowError(error);
		mtm_row_set(&row, "relation", ObjectIdGetDatum(key->conrelid));
		mtm_row_text(&row, "constraint_name", NameStr(key->conname));
		mtm_row_text(&row, "detail", error->detail != NULL ? error->detail : error->message);
		mtm_rows_add(&row);
	}
	return (Datum) 0;
}
