/*-------------------------------------------------------------------------
 *
 * row.c
 *		Rows that SQL functions return, filled in by the names of their columns.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "catalog/pg_type.h"
#include "funcapi.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"

#include "row.h"

static void
begin(MtmRow *row, FunctionCallInfo fcinfo, TupleDesc desc)
{
	row->fcinfo = fcinfo;
	row->desc = desc;
	row->values = palloc0(sizeof(Datum) * desc->natts);
	row->nulls = palloc(desc->natts);
	memset(row->nulls, true, desc->natts);
}

void
mtm_row_begin(MtmRow *row, FunctionCallInfo fcinfo)
{
	TupleDesc	desc;

	if (get_call_result_type(fcinfo, NULL, &desc) != TYPEFUNC_COMPOSITE)
		elog(ERROR, "return type must be a row type");
	begin(row, fcinfo, BlessTupleDesc(desc));
}

Datum
mtm_row_result(const MtmRow *row)
{
	return HeapTupleGetDatum(heap_form_tuple(row->desc, row->values, row->nulls));
}

void
mtm_rows_begin(MtmRow *row, FunctionCallInfo fcinfo)
{
	InitMaterializedSRF(fcinfo, 0);
	begin(row, fcinfo, ((ReturnSetInfo *) fcinfo->resultinfo)->setDesc);
}

void
mtm_rows_add(MtmRow *row)
{
	tuplestore_putvalues(((ReturnSetInfo *) row->fcinfo->resultinfo)->setResult, row->desc,
						 row->values, row->nulls);
	memset(row->nulls, true, row->desc->natts);
}

void
mtm_row_set(MtmRow *row, const char *column, Datum value)
{
	for (int i = 0; i < row->desc->natts; i++)
	{
		if (strcmp(NameStr(TupleDescAttr(row->desc, i)->attname), column) == 0)
		{
			row->values[i] = value;
			row->nulls[i] = false;
		}
	}
}

void
mtm_row_text(MtmRow *row, const char *column, const char *value)
{
	mtm_row_set(row, column, CStringGetTextDatum(value));
}

void
mtm_row_bool(MtmRow *row, const char *column, bool value)
{
	mtm_row_set(row, column, BoolGetDatum(value));
}

void
mtm_row_int(MtmRow *row, const char *column, int32 value)
{
	mtm_row_set(row, column, Int32GetDatum(value));
}

void
mtm_row_bigint(MtmRow *row, const char *column, int64 value)
{
	mtm_row_set(row, column, Int64GetDatum(value));
}

void
mtm_row_double(MtmRow *row, const char *column, double value)
{
	mtm_row_set(row, column, Float8GetDatum(value));
}

void
mtm_row_interval(MtmRow *row, const char *column, int64 us)
{
	Interval   *value = palloc0(sizeof(Interval));

	value->time = us;
	mtm_row_set(row, column, IntervalPGetDatum(value));
}

void
mtm_row_ints(MtmRow *row, const char *column, const int *values, int n)
{
	Datum	   *elements = palloc(sizeof(Datum) * Max(n, 1));

	for (int i = 0; i < n; i++)
		elements[i] = Int32GetDatum(values[i]);
	mtm_row_set(row, column, PointerGetDatum(construct_array(elements, n, INT4OID, sizeof(int32), true,
															 TYPALIGN_INT)));
}

const char *
mtm_size_text(uint64 bytes)
{
	return bytes < 10 * 1024 * 1024 ? psprintf("%llu kB", (unsigned long long) bytes / 1024) :
		psprintf("%llu MB", (unsigned long long) bytes / (1024 * 1024));
}
