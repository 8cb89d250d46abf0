/*-------------------------------------------------------------------------
 *
 * compare.c
 *		mtm cluster verify
 *
 *-------------------------------------------------------------------------
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "../base/process.h"
#include "../server/connection.h"
#include "run.h"
#include "verify.h"

/* Each call connects to all nodes, so small tables share one.  A long call would hold back VACUUM. */
#define BATCH_BYTES		(64 << 20)
#define BATCH_TABLES	500

static void
finish_definitions(struct verify *v, const struct task *task, const PGresult *result, const char *error)
{
	(void) task;
	if (error == NULL)
		verify_add_result(v, result);
	else
		verify_add(v, (struct finding) {.kind = "definitions",.verdict = VERDICT_NOT_COMPARED,.detail = error});
}

static void
compare_definitions(struct verify *v)
{
	struct task task = {
		.node = v->my_id,
		.sql = text_format("SELECT object AS name, * FROM mtm.verify_objects(%d)", v->max_rows),
		.finish = finish_definitions
	};

	tasks_run(v, &task, "comparing definitions");
}

static void
finish_tables(struct verify *v, const struct task *task, const PGresult *result, const char *error)
{
	if (error == NULL)
		verify_add_result(v, result);
	for (int i = 0; error != NULL && i < task->names.n; i++)
		verify_add(v, (struct finding) {.kind = "table",.name = task->names.item[i],.verdict = VERDICT_NOT_COMPARED,.detail = error});
}

/* The relations come largest first, so that the jobs end at about the same time */
static struct task *
plan_tables(const struct verify *v, const PGresult *relations)
{
	int			n = PQntuples(relations);
	int			jobs = n < v->jobs ? n : v->jobs;
	int64_t		total = 0;
	struct task *tasks = NULL;

	for (int row = 0; row < n; row++)
		total += atoll(PQgetvalue(relations, row, 2));
	for (int row = 0; row < n;)
	{
		struct task *task = text_alloc(sizeof(struct task));
		struct text_buffer oids = {0};

		*task = (struct task) {.node = v->my_id,.finish = finish_tables,.next = tasks};
		do
		{
			text_add(&oids, ",", 1);
			text_add(&oids, PQgetvalue(relations, row, 0), PQgetlength(relations, row, 0));
			text_list_add(&task->names, text_copy(PQgetvalue(relations, row, 1)));
			task->bytes += atoll(PQgetvalue(relations, row, 2));
		} while (++row < n && task->names.n < BATCH_TABLES && task->bytes < BATCH_BYTES &&
				 task->bytes + atoll(PQgetvalue(relations, row, 2)) <= total / jobs);
		task->sql = text_format("SELECT kind, relation AS name, verdict, nodes, odd_nodes, rows, differences, key, node_values, detail"
								" FROM mtm.verify_tables('{%s}', rate => %d, exact => %s, max_rows => %d, progress => true)",
								oids.data + 1, v->rate / jobs, v->exact ? "true" : "false", v->max_rows);
		tasks = task;
	}
	return tasks;
}

static enum mtm_exit
compare_tables(struct verify *v)
{
	PGresult   *relations = query_patiently(v, v->conn,
											text_format("SELECT relid, relation, bytes FROM mtm.verify_relations(%s) ORDER BY 3 DESC, 2",
														v->tables != NULL ? text_format("'%s'", v->tables) : "NULL"));

	if (PQresultStatus(relations) == PGRES_TUPLES_OK)
		tasks_run(v, plan_tables(v, relations), "comparing rows");
	else if (v->tables != NULL)
		return verify_failed(v->conn, relations, "could not list the tables");
	else
		verify_add(v, (struct finding) {.kind = "table",.name = "all tables",.verdict = VERDICT_NOT_COMPARED,
				   .detail = process_interrupted ? "interrupted" : result_error(relations, v->conn)});
	PQclear(relations);
	return MTM_EXIT_OK;
}

/* For "mtm status".  The server records the verdicts on tables by itself. */
static void
record(const struct verify *v, const char *began, const char *subject, const char *kind)
{
	struct finding total = verify_total(v, kind, NULL);
	PGresult   *result;

	if (began == NULL || process_interrupted ||
		!(total.verdict == VERDICT_SAME ? v->tables == NULL : total.verdict == VERDICT_DIFFERS && kind != NULL))
		return;
	result = query_patiently(v, v->conn, text_format("SELECT mtm.record_comparison('%s', '%s', '%s', '{%s}', %" PRId64 ")",
													 began, subject, verdict_name(total.verdict),
													 node_list(total.odd_nodes), total.differences));
	if (PQresultStatus(result) != PGRES_TUPLES_OK)
		warning("could not record the result for \"mtm status\": %s", printable(result_error(result, v->conn)));
	PQclear(result);
}

/* arg is the exit code */
static void
compare_database(struct verify *v, void *arg)
{
	const char *began = connection_value(v->conn, "SELECT mtm.comparison_clock()", 0, v->timeout_ms);
	enum mtm_exit *rc = arg;

	/* this comes first, so that the node has caught up when it lists the tables */
	if (v->tables == NULL)
	{
		compare_definitions(v);
		record(v, began, "definitions", "definitions");
	}
	if (*rc != MTM_EXIT_OK || (*rc = compare_tables(v)) != MTM_EXIT_OK)
		return;
	if (v->indexes)
	{
		verify_indexes(v);
		if (v->index_tables == NULL || verify_total(v, "index", NULL).verdict == VERDICT_DIFFERS)
			record(v, began, "indexes", "index");
	}
	record(v, began, "everything", NULL);
}

enum mtm_exit
verify_run(struct verify *v)
{
	const char *began = connection_value(v->conn, "SELECT mtm.comparison_clock()", 0, v->timeout_ms);
	const char *position = v->tables == NULL ? quarantine_position(v) : NULL;
	enum mtm_exit rc = MTM_EXIT_OK;

	v->nfindings = v->unreachable.n = 0;
	verify_each_database(v, compare_database, &rc);
	if (rc != MTM_EXIT_OK)
		return rc;
	if (v->all_databases && v->databases.others.n > 0)
		record(v, began, "all databases", NULL);
	v->quarantine_stays = position != NULL && !process_interrupted && verify_total(v, NULL, NULL).verdict == VERDICT_SAME &&
		!quarantine_end(v, position);
	return MTM_EXIT_OK;
}

enum mtm_exit
run_cluster_verify(const struct invocation *inv)
{
	struct verify v;
	const enum verify_scope scope = option_given(inv, OPT_VERIFY_ALL) ? SCOPE_ALL : inv->narguments > 0 ? SCOPE_CURRENT : SCOPE_DEFAULT;
	bool		acknowledged = true;
	enum mtm_exit rc;

	if (option_given(inv, OPT_ACKNOWLEDGE) && inv->narguments > 0)
		return fail(MTM_EXIT_USAGE, "--acknowledge applies to all tables and cannot be combined with table names");
	if (option_given(inv, OPT_VERIFY_ALL) && inv->narguments > 0)
		return fail(MTM_EXIT_USAGE, "--all-databases cannot be combined with table names");
	if ((rc = verify_open(inv, scope, &v)) != MTM_EXIT_OK)
		return rc;
	process_catch_signals();

	/* before the comparison: the user has not seen what is recorded while it runs */
	if (option_given(inv, OPT_ACKNOWLEDGE))
		acknowledged = verify_acknowledge(&v);
	if ((rc = verify_name_tables(&v)) == MTM_EXIT_OK && (rc = verify_run(&v)) == MTM_EXIT_OK)
	{
		verify_review(&v, false, NULL);
		rc = verify_print(&v);
	}
	verify_close(&v);
	return rc == MTM_EXIT_OK && !acknowledged ? MTM_EXIT_DEGRADED : rc;
}
