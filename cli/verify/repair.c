/*-------------------------------------------------------------------------
 *
 * repair.c
 *		mtm cluster repair: compare, show the plan, ask, repair, and compare again.
 *
 *-------------------------------------------------------------------------
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "../base/confirm.h"
#include "../base/process.h"
#include "../server/connection.h"
#include "repair.h"
#include "run.h"

/* The plan for one table, while it is being printed */
struct table_plan
{
	const char *name;
	int64_t		planned;
	int64_t		undecided;
	int64_t		changes[MAX_NODE_ID + 1];
	int64_t		deletions[MAX_NODE_ID + 1];
};

static const char *
rows_text(int64_t n)
{
	return text_format("%" PRId64 " row%s", n, n == 1 ? "" : "s");
}

/* An expression that is valid on every node, and omits dropped tables; NULL if no table differs */
static const char *
differing_tables(const struct verify *v)
{
	struct text_buffer list = {0};

	for (int i = 0; i < v->nfindings; i++)
	{
		const char *item;

		if (strcmp(v->findings[i].kind, "table") != 0 || v->findings[i].verdict != VERDICT_DIFFERS)
			continue;
		item = text_format(",to_regclass(%s)", escaped_literal(v->findings[i].name));
		text_add(&list, item, strlen(item));
	}
	return list.data != NULL ? text_format("array_remove(ARRAY[%s], NULL)", list.data + 1) : NULL;
}

static enum mtm_exit
make_plan(struct repair *r)
{
	PGresult   *result;

	progress("listing the rows that differ");
	result = query_patiently(&r->v, r->v.conn,
							 text_format("DECLARE plan SCROLL CURSOR WITH HOLD FOR SELECT relation,"
										 " (SELECT bit_or(1 << n) FROM unnest(sources) n), present, key,"
										 " (SELECT bit_or(1 << n) FROM unnest(targets) n), key_values, detail, action, problem,"
										 " copies, (SELECT bit_or(1 << n::int) FROM jsonb_object_keys(copies) n)"
										 " FROM mtm.plan_repair(%s, %d, %d) ORDER BY 1, 2, 3, length(key), 4",
										 r->tables, r->from, r->v.rate));
	if (PQresultStatus(result) != PGRES_COMMAND_OK)
		return verify_failed(r->v.conn, result, "could not plan the repair");
	PQclear(result);
	return MTM_EXIT_OK;
}

static void
show_row(struct repair *r, struct table_plan *table, const PGresult *plan, int row)
{
	struct text_block *mark = text_mark();
	uint32_t	targets = atoi(PQgetvalue(plan, row, PLAN_TARGETS));
	int64_t    *count = targets != 0 ? &table->planned : &table->undecided;

	if (PQgetisnull(plan, row, PLAN_KEY))
		printf("%s: %s\n", printable(table->name), printable(PQgetvalue(plan, row, PLAN_PROBLEM)));
	else if (++*count <= r->v.max_rows)
		printf("%s %s: %s\n  %s %s\n", printable(table->name), printable(PQgetvalue(plan, row, PLAN_KEY)),
			   printable(PQgetvalue(plan, row, PLAN_DETAIL)), targets != 0 ? "will" : "cannot be repaired:",
			   printable(PQgetvalue(plan, row, targets != 0 ? PLAN_ACTION : PLAN_PROBLEM)));
	for (int node = 1; node <= MAX_NODE_ID; node++)
	{
		if (!(targets & 1u << node))
			continue;
		table->changes[node]++;
		table->deletions[node] += PQgetvalue(plan, row, PLAN_PRESENT)[0] == 'f';
	}
	r->sources |= atoi(PQgetvalue(plan, row, PLAN_SOURCES));
	text_release(mark);
}

static void
end_table(struct repair *r, const struct table_plan *table)
{
	r->planned += table->planned;
	r->undecided += table->undecided;
	if (table->planned <= r->v.max_rows && table->undecided <= r->v.max_rows)
		return;
	printf("%s: not all rows are shown (see --max-rows); in total:\n", printable(table->name));
	for (int node = 1; node <= MAX_NODE_ID; node++)
	{
		if (table->changes[node] > 0)
			printf("  will delete %s and copy %s on node %d\n", rows_text(table->deletions[node]),
				   rows_text(table->changes[node] - table->deletions[node]), node);
	}
	if (table->undecided > 0)
		printf("  %s cannot be repaired\n", rows_text(table->undecided));
}

static enum mtm_exit
show_plan(struct repair *r)
{
	struct table_plan table = {.name = ""};
	PGresult   *result;

	for (int n = 1; n > 0;)
	{
		PGresult   *plan = query_patiently(&r->v, r->v.conn, PLAN_FETCH);

		if (PQresultStatus(plan) != PGRES_TUPLES_OK)
			return verify_failed(r->v.conn, plan, "could not read the repair plan");
		n = PQntuples(plan);
		for (int row = 0; row < n; row++)
		{
			if (strcmp(table.name, PQgetvalue(plan, row, PLAN_RELATION)) != 0)
			{
				end_table(r, &table);
				table = (struct table_plan) {.name = text_copy(PQgetvalue(plan, row, PLAN_RELATION))};
			}
			show_row(r, &table, plan, row);
		}
		PQclear(plan);
	}
	end_table(r, &table);
	if (r->planned > 0)
		printf("%s will be repaired from %s. Each node saves what it loses in mtm.differences.\n",
			   rows_text(r->planned), r->from != 0 ? text_format("node %d", r->from) : "the majority");
	fflush(stdout);

	result = query_patiently(&r->v, r->v.conn, "MOVE ABSOLUTE 0 IN plan");
	if (PQresultStatus(result) != PGRES_COMMAND_OK)
		return verify_failed(r->v.conn, result, "could not read the repair plan");
	PQclear(result);
	return MTM_EXIT_OK;
}

static void
print_remedies(const struct repair *r)
{
	if (r->undecided > 0)
		hint("Start any node that is down. For rows without a majority, name the correct node: mtm cluster repair TABLE --from NODE%s",
			 target_words(r->v.inv));
	else if (verify_total(&r->v, "partition", NULL).verdict == VERDICT_DIFFERS)
		hint("If a row is in the wrong partition on all nodes, delete it from that partition and insert it through the parent table.");
	else if (verify_total(&r->v, "table", NULL).verdict == VERDICT_DIFFERS)
		hint("If a second repair leaves the same differences, check definitions and indexes with \"mtm cluster verify --indexes\", "
			 "or replace the node's data with \"mtm node rebuild\".");
	if (verify_total(&r->v, NULL, NULL).verdict == VERDICT_NOT_COMPARED && !process_interrupted)
		hint("What was not compared was not repaired. Start a node that is down, use \"mtm node resume\" if its replication "
			 "has stopped, or \"mtm node rebuild\" if it cannot read a table.");
}

/* Nodes that skipped the same change form a majority that is wrong */
static void
warn_of_skipped_changes(struct repair *r)
{
	for (int node = 1; r->from == 0 && node <= MAX_NODE_ID; node++)
	{
		PGconn	   *conn = r->sources & 1u << node ? repair_connection(r, node) : NULL;

		if (conn != NULL &&
			connection_value(conn, text_format("SELECT 1 FROM mtm.differences WHERE node = %d AND NOT acknowledged"
											   " AND kind = 'skipped' LIMIT 1", node), 0, r->v.timeout_ms) != NULL)
			warning("node %d is part of the majority but has skipped changes; review its mtm.differences, and consider --from", node);
	}
}

static enum mtm_exit
plan_and_repair(struct repair *r)
{
	enum mtm_exit rc;

	if ((rc = make_plan(r)) != MTM_EXIT_OK || (rc = show_plan(r)) != MTM_EXIT_OK)
		return rc;
	warn_of_skipped_changes(r);
	if (r->planned == 0 && r->undecided > 0)
	{
		rc = fail(MTM_EXIT_REFUSED, "none of the rows can be repaired; nothing was changed");
		print_remedies(r);
	}
	else if (r->planned > 0 && (rc = confirm(r->v.inv, "Repair these rows?")) == MTM_EXIT_OK)
		rc = repair_send(r);
	return rc == MTM_EXIT_OK ? verify_run(&r->v) : rc;
}

static enum mtm_exit
repair(struct repair *r)
{
	enum mtm_exit rc;

	if (r->from != 0 && !(r->v.nodes & 1u << r->from))
	{
		fail(MTM_EXIT_USAGE, "invalid value for --from: the cluster has no data node %d", r->from);
		hint("Its data nodes are %s.", node_list(r->v.nodes));
		return MTM_EXIT_USAGE;
	}
	if ((rc = verify_name_tables(&r->v)) != MTM_EXIT_OK || (rc = verify_run(&r->v)) != MTM_EXIT_OK)
		return rc;
	r->tables = differing_tables(&r->v);
	if (r->tables != NULL && (rc = plan_and_repair(r)) != MTM_EXIT_OK)
		return rc;

	/* the comparison has waited until the nodes applied the repair */
	verify_review(&r->v, r->v.tables == NULL, r->planned > 0 ? r->tables : NULL);
	rc = verify_print(&r->v);
	print_remedies(r);
	return rc;
}

enum mtm_exit
run_cluster_repair(const struct invocation *inv)
{
	struct repair r = {0};
	enum mtm_exit rc;

	if (!option_int(inv, OPT_REPAIR_FROM, 0, 1, MAX_NODE_ID, &r.from))
		return MTM_EXIT_USAGE;
	if ((rc = verify_open(inv, SCOPE_CURRENT, &r.v)) != MTM_EXIT_OK)
		return rc;
	r.v.exact = true;
	process_catch_signals();
	rc = repair(&r);
	for (int node = 1; node <= MAX_NODE_ID; node++)
		PQfinish(r.conns[node]);
	verify_close(&r.v);
	return rc;
}
