/*-------------------------------------------------------------------------
 *
 * indexes.c
 *		mtm cluster verify --indexes
 *
 * Each node checks its own B-tree indexes, one per transaction, so that only
 * one table is locked at a time.
 *
 *-------------------------------------------------------------------------
 */
#include <stdlib.h>

#include "../base/process.h"
#include "../server/connection.h"
#include "verify.h"

/* $1: names of tables, or NULL for all.  The check reads the table too, so both count as work. */
static const char list_indexes[] =
"SELECT i.oid, format('%I.%I', nspname, i.relname),"
" (i.relpages::int8 + t.relpages) * current_setting('block_size')::int"
" FROM pg_index JOIN pg_class i ON i.oid = indexrelid JOIN pg_class t ON t.oid = indrelid"
"  JOIN pg_namespace n ON n.oid = i.relnamespace JOIN pg_am a ON a.oid = i.relam"
" WHERE amname = 'btree' AND i.relkind = 'i' AND i.relpersistence <> 't' AND indisvalid"
"  AND ($1::text[] IS NULL OR t.oid IN (SELECT unnest(ARRAY[c.oid, c.reltoastrelid])"
"   FROM unnest($1) name JOIN pg_class c ON c.oid = to_regclass(name)))"
" ORDER BY 3 DESC, 2";

static void
finish_index(struct verify *v, const struct task *task, const PGresult *result, const char *error)
{
	struct finding finding = {.kind = "index",.name = task->names.item[0],.nodes = 1u << task->node,.detail = error};

	/* data_corrupted, index_corrupted */
	if (verify_has_sqlstate(result, "XX001") || verify_has_sqlstate(result, "XX002"))
	{
		finding.verdict = VERDICT_DIFFERS;
		finding.odd_nodes = finding.nodes;
		finding.differences = 1;
	}
	else if (error != NULL)
	{
		finding.verdict = VERDICT_NOT_COMPARED;
		finding.nodes = 0;
	}
	else if (PQgetvalue(result, 0, 0)[0] != 't')
		return;					/* dropped meanwhile */
	verify_add(v, finding);
}

static void
not_checked(struct verify *v, int node, const char *why)
{
	verify_add(v, (struct finding) {.kind = "index",.name = "all indexes",.verdict = VERDICT_NOT_COMPARED,
			   .detail = process_interrupted ? "interrupted" : text_format("node %d: %s", node, why)});
}

static struct task *
plan_node(struct verify *v, int node, const char *tables, struct task *tasks)
{
	PGconn	   *conn = process_interrupted ? NULL : verify_connect(v, node);
	PGresult   *result = conn != NULL ? connection_query(conn, list_indexes, 1, &tables, v->timeout_ms) : NULL;

	if (PQresultStatus(result) != PGRES_TUPLES_OK)
		not_checked(v, node, conn != NULL ? result_error(result, conn) : "could not connect");
	for (int row = 0; row < PQntuples(result); row++)
	{
		struct task *task = text_alloc(sizeof(struct task));

		task->node = node;
		task->sql = text_format("SELECT mtm.verify_index('%s')", PQgetvalue(result, row, 0));
		text_list_add(&task->names, text_copy(PQgetvalue(result, row, 1)));
		task->bytes = atoll(PQgetvalue(result, row, 2));
		task->finish = finish_index;
		task->next = tasks;
		tasks = task;
	}
	PQclear(result);
	PQfinish(conn);
	return tasks;
}

void
verify_indexes(struct verify *v)
{
	const char *tables = NULL;
	struct task *tasks = NULL;

	/* the other nodes have other OIDs */
	if (v->tables != NULL || v->index_tables != NULL)
	{
		tables = connection_value(v->conn, text_format("SELECT ARRAY(SELECT relation FROM mtm.verify_relations(%s))",
													   v->index_tables != NULL ? v->index_tables : text_format("'%s'", v->tables)),
								  0, v->timeout_ms);
		if (tables == NULL)
		{
			not_checked(v, v->my_id, "could not list the tables");
			return;
		}
	}
	for (int node = 1; node <= MAX_NODE_ID; node++)
	{
		if (v->nodes & 1u << node)
			tasks = plan_node(v, node, tables, tasks);
	}
	tasks_run(v, tasks, "checking indexes");
}
