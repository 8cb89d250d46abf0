/*-------------------------------------------------------------------------
 *
 * delta.c
 *		Columns in which an asynchronous cluster adds up what was added.
 *
 * Such a column has the security label 'delta' of provider multimaster: so it follows the
 * table's name, goes with the column, and is in a dump.  An UPDATE tells the others the value
 * before, too; what it has added counts on each node, also when another UPDATE gives the row
 * its other values.
 *
 * Numbers are added modulo their size: the sum does not depend on the order, and no
 * node stops at a value that is too large for the moment.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/relation.h"
#include "access/table.h"
#include "catalog/indexing.h"
#include "catalog/partition.h"
#include "catalog/pg_class.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_seclabel.h"
#include "catalog/pg_type.h"
#include "commands/seclabel.h"
#include "executor/spi.h"
#include "fmgr.h"
#include "optimizer/optimizer.h"
#include "utils/builtins.h"
#include "utils/datum.h"
#include "utils/fmgroids.h"
#include "utils/fmgrprotos.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/numeric.h"
#include "utils/partcache.h"
#include "utils/rel.h"

#include "capture.h"

#define PROVIDER	"multimaster"
#define LABEL		"delta"

PG_FUNCTION_INFO_V1(mtm_set_delta_column);

/* ---- which columns ---- */

static void
add_labelled(Oid relid, List **names)
{
	Relation	labels = table_open(SecLabelRelationId, AccessShareLock);
	ScanKeyData key[2];
	SysScanDesc scan;
	HeapTuple	tuple;

	ScanKeyInit(&key[0], Anum_pg_seclabel_objoid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(relid));
	ScanKeyInit(&key[1], Anum_pg_seclabel_classoid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(RelationRelationId));
	scan = systable_beginscan(labels, SecLabelObjectIndexId, true, NULL, 2, key);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		FormData_pg_seclabel *form = (FormData_pg_seclabel *) GETSTRUCT(tuple);
		bool		isnull;
		Datum		provider = heap_getattr(tuple, Anum_pg_seclabel_provider, RelationGetDescr(labels), &isnull);

		if (form->objsubid > 0 && strcmp(TextDatumGetCString(provider), PROVIDER) == 0)
			*names = lappend(*names, get_attname(relid, form->objsubid, false));
	}
	systable_endscan(scan);
	table_close(labels, AccessShareLock);
}

List *
mtm_delta_columns(Relation rel)
{
	List	   *names = NIL;
	ListCell   *lc;

	add_labelled(RelationGetRelid(rel), &names);
	if (rel->rd_rel->relispartition)
	{
		foreach(lc, get_partition_ancestors(RelationGetRelid(rel)))
			add_labelled(lfirst_oid(lc), &names);
	}
	return names;
}

static bool
is_indexed(Relation rel, AttrNumber attnum)
{
	List	   *indexes = RelationGetIndexList(rel);
	ListCell   *lc;
	bool		result = false;

	foreach(lc, indexes)
	{
		Relation	index = index_open(lfirst_oid(lc), AccessShareLock);
		Bitmapset  *attrs = NULL;

		for (int i = 0; i < index->rd_index->indnatts; i++)
			result |= index->rd_index->indkey.values[i] == attnum;
		pull_varattnos((Node *) RelationGetIndexExpressions(index), 1, &attrs);
		pull_varattnos((Node *) RelationGetIndexPredicate(index), 1, &attrs);
		result |= bms_is_member(attnum - FirstLowInvalidHeapAttributeNumber, attrs);
		index_close(index, AccessShareLock);
	}
	return result;
}

static bool
is_checked(Relation rel, AttrNumber attnum)
{
	TupleConstr *constr = RelationGetDescr(rel)->constr;
	Bitmapset  *attrs = NULL;

	for (int i = 0; constr != NULL && i < constr->num_check; i++)
		pull_varattnos(stringToNode(constr->check[i].ccbin), 1, &attrs);
	return bms_is_member(attnum - FirstLowInvalidHeapAttributeNumber, attrs);
}

static bool
decides_partition(Relation rel, AttrNumber attnum)
{
	int			member = attnum - FirstLowInvalidHeapAttributeNumber;
	Bitmapset  *attrs = NULL;

	pull_varattnos((Node *) RelationGetPartitionQual(rel), 1, &attrs);
	return bms_is_member(member, attrs) || has_partition_attrs(rel, bms_make_singleton(member), NULL);
}

const char *
mtm_delta_obstacle(Relation rel, AttrNumber attnum)
{
	Form_pg_attribute att = TupleDescAttr(RelationGetDescr(rel), attnum - 1);

	if (att->atttypid != INT2OID && att->atttypid != INT4OID && att->atttypid != INT8OID && att->atttypid != NUMERICOID)
		return "a delta column that is not of type smallint, integer, bigint or numeric";
	if (!att->attnotnull)
		return "a delta column that may be null";
	if (att->attgenerated != '\0')
		return "a generated delta column";
	if (is_indexed(rel, attnum))
		return "a delta column in an index";
	if (is_checked(rel, attnum))
		return "a delta column in a CHECK constraint";
	if (decides_partition(rel, attnum))
		return "a delta column in a partition key";
	return NULL;
}

/* ---- SECURITY LABEL FOR multimaster ON COLUMN ---- */

static void
check_label(const ObjectAddress *object, const char *label)
{
	Relation	rel;
	const char *obstacle;

	if (label != NULL && (object->classId != RelationRelationId || object->objectSubId <= 0 || strcmp(label, LABEL) != 0))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("the only security label of provider \"%s\" is '%s', for a column", PROVIDER, LABEL)));
	if (object->classId != RelationRelationId)
		return;
	rel = relation_open(object->objectId, NoLock);
	obstacle = label ? mtm_delta_obstacle(rel, object->objectSubId) : NULL;
	if (obstacle != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("column \"%s\" of table \"%s\" cannot be a delta column",
						NameStr(TupleDescAttr(RelationGetDescr(rel), object->objectSubId - 1)->attname),
						RelationGetRelationName(rel)),
				 errdetail("It would be %s.", obstacle)));
	relation_close(rel, NoLock);
	if (has_subclass(object->objectId))
	{
		ListCell   *lc;

		foreach(lc, find_all_inheritors(object->objectId, NoLock, NULL))
			CacheInvalidateRelcacheByRelid(lfirst_oid(lc));
	}
	else
		CacheInvalidateRelcacheByRelid(object->objectId);
}

/* set_delta_column(relation regclass, column_name name, "on" bool) */
Datum
mtm_set_delta_column(PG_FUNCTION_ARGS)
{
	Oid			relid = PG_GETARG_OID(0);
	const char *column = NameStr(*PG_GETARG_NAME(1));
	char	   *name = get_rel_name(relid);

	mtm_require_loaded();
	if (!mtm_shared->eventual)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("delta columns are only supported in asynchronous clusters"),
				 errdetail("A synchronous cluster does not lose concurrent updates.")));
	if (name == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_TABLE),
				 errmsg("relation with OID %u does not exist", relid)));
	if (SPI_connect() != SPI_OK_CONNECT ||
		SPI_execute(psprintf("SECURITY LABEL FOR " PROVIDER " ON COLUMN %s.%s IS %s",
							 quote_qualified_identifier(get_namespace_name(get_rel_namespace(relid)), name),
							 quote_identifier(column), PG_GETARG_BOOL(2) ? "'" LABEL "'" : "NULL"),
					false, 0) != SPI_OK_UTILITY)
		elog(ERROR, "could not set a security label");
	SPI_finish();
	PG_RETURN_VOID();
}

void
mtm_delta_init(void)
{
	register_label_provider(PROVIDER, check_label);
}

/* ---- sums ---- */

static bool
is_finite(Datum value)
{
	Numeric		n = DatumGetNumeric(value);

	return !numeric_is_nan(n) && !numeric_is_inf(n);
}

void
mtm_delta_check(const MtmRelation *rel, TupleTableSlot *old, TupleTableSlot *row)
{
	for (int i = 0; i < rel->n_columns; i++)
	{
		const MtmColumn *column = &rel->columns[i];
		bool		isnull;
		Datum		before;

		if (!column->delta || TupleDescAttr(rel->desc, column->attnum - 1)->atttypid != NUMERICOID)
			continue;
		before = slot_getattr(old, column->attnum, &isnull);
		if (!is_finite(before) &&
			!DatumGetBool(DirectFunctionCall2(numeric_eq, before, slot_getattr(row, column->attnum, &isnull))))
			ereport(ERROR,
					(errcode(ERRCODE_NUMERIC_VALUE_OUT_OF_RANGE),
					 errmsg("cannot change delta column \"%s\" of table \"%s\" where it is NaN or infinite", column->name, rel->relname),
					 errdetail("The change cannot be expressed as an increment."),
					 errhint("Delete the row, and insert it with the new value.")));
	}
}

Datum
mtm_delta_sum(Oid type, Datum value, Datum after, Datum before)
{
	switch (type)
	{
		case INT2OID:
			return Int16GetDatum((int16) ((uint16) DatumGetInt16(value) + (uint16) DatumGetInt16(after) -
										  (uint16) DatumGetInt16(before)));
		case INT4OID:
			return Int32GetDatum((int32) ((uint32) DatumGetInt32(value) + (uint32) DatumGetInt32(after) -
										  (uint32) DatumGetInt32(before)));
		case INT8OID:
			return Int64GetDatum((int64) ((uint64) DatumGetInt64(value) + (uint64) DatumGetInt64(after) -
										  (uint64) DatumGetInt64(before)));
		default:
			/* it has not changed (mtm_delta_check), but its difference to itself is NaN */
			if (!is_finite(before))
				return value;
			/* a sum has the most decimals of all three; without a conflict, the origin's are to stay */
			if (datum_image_eq(value, before, false, -1))
				return after;
			if (datum_image_eq(after, before, false, -1))
				return value;
			return DirectFunctionCall2(numeric_add, value, DirectFunctionCall2(numeric_sub, after, before));
	}
}
