/*-------------------------------------------------------------------------
 *
 * plan.c
 *		mtm.plan_repair(): decides for each differing key which nodes are right.
 *
 * The plan contains keys, not rows.  rows.c reads a row when it sends it, so
 * the plan remains safe however long the user takes to confirm it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/pg_type.h"
#include "port/pg_bitutils.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/json.h"

#include "admin/verify/verify.h"

/* Concurrent DDL can make the definitions seem different */
#define DEFINITION_ATTEMPTS 5

/* What decides whether one node can store the rows of another */
#define DEFINITION_QUERY \
	"SELECT ROW(c.relispopulated," \
	" ARRAY(SELECT ROW(attname, format_type(atttypid, atttypmod), attnotnull," \
	"   ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid IN (t.oid, t.typelem, t.typbasetype) ORDER BY 1))" \
	"  FROM pg_attribute JOIN pg_type t ON t.oid = atttypid WHERE attrelid = c.oid AND attnum > 0 ORDER BY attname)," \
	" ARRAY(SELECT pg_get_indexdef(indexrelid) COLLATE \"C\" FROM pg_index" \
	"  WHERE indrelid = c.oid AND indisvalid AND (indisunique OR indisexclusion) ORDER BY 1))::text" \
	" FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE nspname = %s AND relname = %s"

typedef struct Planner
{
	MtmRow		row;
	int			source;			/* 0: the majority */
	MtmNodeSet	members;
} Planner;

PG_FUNCTION_INFO_V1(mtm_plan_repair);

static void
set_nodes(MtmRow *row, const char *column, MtmNodeSet nodes)
{
	int			ids[MTM_MAX_NODES];
	int			n = 0;

	mtm_foreach_node(id, nodes)
		ids[n++] = id;
	mtm_row_ints(row, column, ids, n);
}

static Datum
key_values(const MtmRowDifference *difference)
{
	StringInfoData json;

	initStringInfo(&json);
	appendStringInfoChar(&json, '{');
	for (int i = 0; i < difference->n_keys; i++)
	{
		if (i > 0)
			appendStringInfoChar(&json, ',');
		escape_json(&json, difference->key_columns[i]);
		appendStringInfoChar(&json, ':');
		if (difference->key_values[i] != NULL)
			escape_json(&json, difference->key_values[i]);
		else
			appendStringInfoString(&json, "null");
	}
	appendStringInfoChar(&json, '}');
	return DirectFunctionCall1(jsonb_in, CStringGetDatum(json.data));
}

static Datum
copies_by_node(const MtmRowDifference *difference)
{
	StringInfoData json;

	initStringInfo(&json);
	mtm_foreach_node(id, difference->nodes)
		appendStringInfo(&json, "%c\"%d\":%lld", json.len == 0 ? '{' : ',', id, (long long) difference->copies[id]);
	appendStringInfoChar(&json, '}');
	return DirectFunctionCall1(jsonb_in, CStringGetDatum(json.data));
}

static void
set_action(MtmRow *row, const MtmRowDifference *difference, MtmNodeSet sources)
{
	int			source = pg_rightmost_one_pos32(sources);
	const char *phrases[MTM_MAX_NODES + 1];
	MtmNodeSet	targets = 0;

	mtm_foreach_node(id, difference->nodes)
	{
		int64		missing = difference->copies[source] - difference->copies[id];

		if (difference->variant[id] == difference->variant[source])
			continue;
		targets |= MTM_NODE_BIT(id);
		phrases[id] = missing > 0 ? "insert" : missing < 0 ? "delete" : "replace";
		if (missing != 0 && Max(difference->copies[source], difference->copies[id]) > 1)
			phrases[id] = psprintf("%s %lld %s", phrases[id], llabs(missing), llabs(missing) == 1 ? "copy" : "copies");
	}
	Assert(targets != 0 && (targets & sources) == 0);
	set_nodes(row, "sources", sources);
	set_nodes(row, "targets", targets);
	mtm_row_text(row, "action", mtm_describe_by_node(phrases, targets, 0));
	mtm_row_set(row, "key_values", key_values(difference));
	mtm_row_bool(row, "present", difference->copies[source] > 0);
	mtm_row_set(row, "copies", copies_by_node(difference));
}

static void
plan_key(const MtmRowDifference *difference, void *arg)
{
	Planner    *plan = arg;
	MtmRow	   *row = &plan->row;
	MtmNodeSet	sources = difference->nodes & (plan->source != 0 ? MTM_NODE_BIT(plan->source) : ~difference->odd_nodes);

	/* if the other nodes have the row elsewhere, it is also reported as a differing key */
	if (difference->misplaced)
		return;
	mtm_row_text(row, "relation", difference->relation);
	mtm_row_text(row, "key", mtm_difference_key(difference));
	mtm_row_text(row, "detail", mtm_difference_text(difference));
	if (mtm_shared->eventual && difference->nodes != plan->members)
		mtm_row_text(row, "problem", "a repair needs all nodes of an asynchronous cluster");
	else if (sources != 0)
		set_action(row, difference, sources);
	else if (plan->source != 0)
		mtm_row_text(row, "problem", psprintf("node %d could not be read", plan->source));
	else
		mtm_row_text(row, "problem", "no version has a majority; choose the correct node with --from");
	mtm_rows_add(row);
}

/* Values are sent in binary form, and rows that violate a unique index are deleted */
static bool
definitions_match(MtmVerify *verify, const char *nspname, const char *relname)
{
	const char *query = psprintf(DEFINITION_QUERY, quote_literal_cstr(nspname), quote_literal_cstr(relname));
	bool		match = false;

	for (int i = 0; i < DEFINITION_ATTEMPTS && !match; i++)
	{
		MtmNodeSet	nodes = mtm_verify_mark(verify, false);

		match = !mtm_verify_should_retry(verify) &&
			mtm_verify_run(verify, nodes, "SELECT max(d) FROM mtm.verify_query($1) AS t(d text)", 1, &query) == nodes;
		mtm_foreach_node(id, nodes)
			match = match && strcmp(PQgetvalue(mtm_verify_result(verify, id), 0, 0),
									PQgetvalue(mtm_verify_result(verify, pg_rightmost_one_pos32(nodes)), 0, 0)) == 0;
	}
	return match;
}

static void
plan_table(Planner *plan, MtmVerify *verify, Oid relid)
{
	const char *nspname;
	const char *relname;
	const char *problem = NULL;
	MtmTableResult result;

	if (!mtm_verify_relation_name(relid, &nspname, &relname))
		return;
	if (definitions_match(verify, nspname, relname))
		problem = mtm_verify_table(verify, relid, &result) ? result.detail : NULL;
	else if ((problem = mtm_verify_problems(verify)) == NULL)
		problem = "its rows cannot be repaired while its definition differs between the nodes";
	if (problem == NULL)
		return;
	mtm_row_text(&plan->row, "relation", quote_qualified_identifier(nspname, relname));
	mtm_row_text(&plan->row, "problem", problem);
	mtm_rows_add(&plan->row);
}

/* plan_repair(tables regclass[], source int, rate int) */
Datum
mtm_plan_repair(PG_FUNCTION_ARGS)
{
	Planner		plan = {.source = PG_GETARG_INT32(1)};
	MtmVerifyOptions options = {
		.rate = PG_GETARG_INT32(2),
		.exact = true,
		.max_rows = -1,
		.on_difference = plan_key,
		.arg = &plan
	};
	MtmVerify  *verify = mtm_verify_begin(&options);
	List	   *relids = NIL;
	ListCell   *lc;
	Datum	   *tables;
	int			n;

	plan.members = mtm_verify_members(verify);
	if (plan.source < 0 || plan.source > MTM_MAX_NODES || (plan.source != 0 && !(plan.members & MTM_NODE_BIT(plan.source))))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("node %d is not a data node of this cluster", plan.source)));
	if (options.rate < 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("argument \"rate\" must not be negative")));
	deconstruct_array(PG_GETARG_ARRAYTYPE_P(0), REGCLASSOID, sizeof(Oid), true, TYPALIGN_INT, &tables, NULL, &n);
	for (int i = 0; i < n; i++)
		relids = lappend_oid(relids, DatumGetObjectId(tables[i]));

	mtm_rows_begin(&plan.row, fcinfo);
	foreach(lc, mtm_verify_expand(relids))
		plan_table(&plan, verify, lfirst_oid(lc));
	mtm_verify_end(verify);
	return (Datum) 0;
}
