/*-------------------------------------------------------------------------
 *
 * functions.c
 *		mtm.verify_tables() and mtm.verify_relations().
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/pg_type.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/json.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "coordinator.h"
#include "record_private.h"

/* A call of mtm.verify_tables() */
typedef struct Call
{
	MtmRow		row;
	Oid			relid;			/* being compared */

	/* Progress, in bytes */
	int64		total;
	int64		finished;		/* of earlier tables */
	int64		current;		/* size of this one */
	int64		reported;
	TimestampTz reported_at;
} Call;

PG_FUNCTION_INFO_V1(mtm_verify_tables);
PG_FUNCTION_INFO_V1(mtm_verify_list_relations);

/* The first argument of both functions */
static List *
chosen_relations(FunctionCallInfo fcinfo)
{
	List	   *relids = NIL;
	Datum	   *elements;
	int			n;

	if (PG_ARGISNULL(0))
		return mtm_verify_relations();
	if (array_contains_nulls(PG_GETARG_ARRAYTYPE_P(0)))
		ereport(ERROR,
				(errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
				 errmsg("argument \"tables\" must not contain nulls")));
	deconstruct_array(PG_GETARG_ARRAYTYPE_P(0), REGCLASSOID, sizeof(Oid), true, TYPALIGN_INT, &elements, NULL, &n);
	for (int i = 0; i < n; i++)
		relids = lappend_oid(relids, DatumGetObjectId(elements[i]));
	return mtm_verify_expand(relids);
}

static int64
not_negative(const char *name, int64 value)
{
	if (value < 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("argument \"%s\" must not be negative", name)));
	return value;
}

static void
set_nodes(MtmRow *row, const char *column, MtmNodeSet nodes)
{
	int			ids[MTM_MAX_NODES];
	int			n = 0;

	mtm_foreach_node(id, nodes)
		ids[n++] = id;
	mtm_row_ints(row, column, ids, n);
}

static void
set_texts(MtmRow *row, const char *column, char **strings, int n)
{
	ArrayBuildState *array = initArrayResult(TEXTOID, CurrentMemoryContext, false);

	for (int i = 0; i < n; i++)
		accumArrayResult(array, strings[i] != NULL ? CStringGetTextDatum(strings[i]) : (Datum) 0,
						 strings[i] == NULL, TEXTOID, CurrentMemoryContext);
	mtm_row_set(row, column, makeArrayResult(array, CurrentMemoryContext));
}

static Datum
node_values(const MtmRowDifference *difference)
{
	StringInfoData json;

	initStringInfo(&json);
	mtm_foreach_node(id, difference->nodes)
	{
		char	  **values = difference->values[id];

		appendStringInfo(&json, "%c\"%d\":%s", json.len > 0 ? ',' : '{', id, values != NULL ? "{" : "null");
		if (values == NULL)
			continue;
		for (int i = 0; i < difference->n_columns; i++)
		{
			if (i > 0)
				appendStringInfoChar(&json, ',');
			escape_json(&json, difference->columns[i]);
			appendStringInfoChar(&json, ':');
			if (values[i] != NULL)
				escape_json(&json, values[i]);
			else
				appendStringInfoString(&json, "null");
		}
		appendStringInfoChar(&json, '}');
	}
	appendStringInfoChar(&json, '}');
	return DirectFunctionCall1(jsonb_in, CStringGetDatum(json.data));
}

static void
add_difference(const MtmRowDifference *difference, void *arg)
{
	Call	   *call = arg;
	MtmRow	   *row = &call->row;

	mtm_row_text(row, "kind", difference->misplaced ? "partition" : "row");
	mtm_row_set(row, "relid", ObjectIdGetDatum(call->relid));
	mtm_row_text(row, "relation", difference->relation);
	mtm_row_text(row, "verdict", mtm_verdict_name(MTM_VERDICT_DIFFERS));
	set_nodes(row, "nodes", difference->nodes);
	set_nodes(row, "odd_nodes", difference->odd_nodes);
	mtm_row_text(row, "key", mtm_difference_key(difference));
	set_texts(row, "key_columns", difference->key_columns, difference->n_keys);
	set_texts(row, "key_values", difference->key_values, difference->n_keys);
	mtm_row_text(row, "detail", mtm_difference_text(difference));
	if (!difference->misplaced)
	{
		Datum		copies[MTM_MAX_NODES];
		int			n = 0;

		mtm_foreach_node(id, difference->nodes)
			copies[n++] = Int64GetDatum(difference->copies[id]);
		mtm_row_set(row, "copies", PointerGetDatum(construct_array(copies, n, INT8OID, sizeof(int64),
																   FLOAT8PASSBYVAL, TYPALIGN_DOUBLE)));
		set_texts(row, "columns", difference->columns, difference->n_columns);
		mtm_row_set(row, "node_values", node_values(difference));
	}
	mtm_rows_add(row);
}

static void
add_result(Call *call, const MtmTableResult *result)
{
	MtmRow	   *row = &call->row;

	mtm_row_text(row, "kind", "table");
	mtm_row_set(row, "relid", ObjectIdGetDatum(call->relid));
	mtm_row_text(row, "relation", result->relation);
	mtm_row_text(row, "verdict", mtm_verdict_name(result->verdict));
	set_nodes(row, "nodes", result->nodes);
	set_nodes(row, "odd_nodes", result->odd_nodes);
	mtm_row_bigint(row, "rows", result->rows);
	mtm_row_bigint(row, "differences", result->differences);
	if (result->detail != NULL)
		mtm_row_text(row, "detail", result->detail);
	mtm_rows_add(row);
}

/* The figure does not go back when a table is scanned again.  Programs parse this message. */
static void
report_progress(double fraction_of_table, void *arg)
{
	Call	   *call = arg;

	if (!TimestampDifferenceExceeds(call->reported_at, mtm_steady_time(), MTM_PROGRESS_MS))
		return;
	call->reported_at = mtm_steady_time();
	call->reported = Max(call->reported, call->finished + (int64) (fraction_of_table * call->current));
	ereport(NOTICE,
			(errmsg_internal("compared %lld of %lld bytes",
							 (long long) Min(call->reported, call->total), (long long) call->total)));
}

/* Combines the results of all slices of the table.  Returns false if it has been dropped. */
static bool
compare_in_slices(MtmVerify *verify, Oid relid, int64 slice_bytes, MtmTableResult *total)
{
	MtmVerifyOptions options = verify->options;
	MtmTableResult slice;
	bool		exists;

	/* the scans know only which fraction of a slice is done */
	verify->options.on_progress = NULL;
	exists = mtm_verify_slice(verify, relid, NULL, slice_bytes, total);
	while (exists && total->resume_at != NULL)
	{
		if (options.max_rows >= 0)
			verify->options.max_rows = Max(options.max_rows - total->differences, 0);
		exists = mtm_verify_slice(verify, relid, total->resume_at, slice_bytes, &slice);
		if (!exists)
			break;
		if (total->verdict == MTM_VERDICT_SAME || slice.verdict == MTM_VERDICT_DIFFERS)
			total->verdict = slice.verdict;
		if (total->detail == NULL)
			total->detail = slice.detail;
		total->nodes &= slice.nodes;
		total->odd_nodes |= slice.odd_nodes;
		total->rows += slice.rows;
		total->differences += slice.differences;
		total->resume_at = slice.resume_at;
	}
	verify->options = options;
	return exists || total->differences > 0;
}

/* verify_tables(tables regclass[], rate int, exact bool, max_rows int8, progress bool, slice_bytes int8) */
Datum
mtm_verify_tables(PG_FUNCTION_ARGS)
{
	Call		call = {.reported_at = mtm_steady_time()};
	bool		progress = !PG_ARGISNULL(4) && PG_GETARG_BOOL(4);
	int64		slice_bytes = PG_ARGISNULL(5) ? 0 : not_negative("slice_bytes", PG_GETARG_INT64(5));
	MtmVerifyOptions options = {
		.rate = PG_ARGISNULL(1) ? 0 : not_negative("rate", PG_GETARG_INT32(1)),
		.exact = !PG_ARGISNULL(2) && PG_GETARG_BOOL(2),
		.max_rows = PG_ARGISNULL(3) ? -1 : not_negative("max_rows", PG_GETARG_INT64(3)),
		.on_difference = add_difference,
		.on_progress = progress ? report_progress : NULL,
		.arg = &call
	};
	MtmVerify  *verify = mtm_verify_begin(&options);
	MemoryContext context = AllocSetContextCreate(verify->context, "multimaster result", ALLOCSET_DEFAULT_SIZES);
	TimestampTz started = mtm_record_clock();
	List	   *relids;
	ListCell   *lc;

	mtm_rows_begin(&call.row, fcinfo);

	/* after a mark, this node knows all tables that were created elsewhere before the call */
	(void) mtm_verify_mark(verify, false);
	relids = chosen_relations(fcinfo);
	foreach(lc, relids)
		call.total += progress ? mtm_verify_relation_size(lfirst_oid(lc)) : 0;

	foreach(lc, relids)
	{
		MemoryContext outer = MemoryContextSwitchTo(context);
		MtmTableResult result;

		call.relid = lfirst_oid(lc);
		if (progress)
		{
			call.finished += call.current;
			call.current = mtm_verify_relation_size(call.relid);
			report_progress(0, &call);
		}
		if (slice_bytes > 0 ? compare_in_slices(verify, call.relid, slice_bytes, &result) :
			mtm_verify_table(verify, call.relid, &result))
		{
			add_result(&call, &result);
			/* slices trust the index, so they cannot disprove an earlier finding */
			if (slice_bytes == 0 || result.verdict == MTM_VERDICT_DIFFERS)
				mtm_record_result(started, result.relation, result.verdict, result.odd_nodes, result.differences);
		}
		MemoryContextSwitchTo(outer);
		MemoryContextReset(context);
	}
	mtm_verify_end(verify);
	mtm_record_publish();
	return (Datum) 0;
}

/* verify_relations(tables regclass[]) */
Datum
mtm_verify_list_relations(PG_FUNCTION_ARGS)
{
	MtmRow		row;
	ListCell   *lc;

	mtm_verify_check_caller();
	mtm_rows_begin(&row, fcinfo);
	foreach(lc, chosen_relations(fcinfo))
	{
		const char *nspname;
		const char *relname;

		if (!mtm_verify_relation_name(lfirst_oid(lc), &nspname, &relname))
			continue;
		mtm_row_set(&row, "relid", ObjectIdGetDatum(lfirst_oid(lc)));
		mtm_row_text(&row, "relation", quote_qualified_identifier(nspname, relname));
		mtm_row_bigint(&row, "bytes", mtm_verify_relation_size(lfirst_oid(lc)));
		mtm_rows_add(&row);
	}
	return (Datum) 0;
}
