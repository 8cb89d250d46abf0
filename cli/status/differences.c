/*-------------------------------------------------------------------------
 *
 * differences.c
 *		The part of the status that says whether the nodes hold the same data.
 *
 *-------------------------------------------------------------------------
 */
#include "cluster_state.h"

#include <stdlib.h>
#include <string.h>

#include "../base/escape.h"
#include "../base/text.h"
#include "../server/connection.h"

#define UTC_TIME(column) "to_char(" column " AT TIME ZONE 'UTC', 'YYYY-MM-DD\"T\"HH24:MI:SS\"Z\"')"

enum finding_column
{
	SUBJECT,
	FOUND_AT,
	ODD_NODES
};

static const char *
field(const PGresult *result, int row, int column)
{
	return PQgetisnull(result, row, column) ? NULL : text_copy(PQgetvalue(result, row, column));
}

static void
add_problem(struct table *problems, int node, const char *problem, const char *remedy)
{
	struct cell *row = table_row(problems);

	if (node != 0)
		row[0] = cell_int(node);
	row[1] = cell_text(problem);
	row[2] = cell_text(remedy);
}

static void
take_summary(const PGresult *result, struct cluster_state *state)
{
	state->last_equal = field(result, 0, 0);
}

static void
take_findings(const PGresult *result, struct cluster_state *state)
{
	static const char *const columns[] = {"subject", "found_at", "odd_nodes"};

	state->findings = table_new(3, columns);
	for (int r = 0; r < PQntuples(result); r++)
	{
		struct cell *row = table_row(state->findings);

		row[SUBJECT] = cell_text(field(result, r, SUBJECT));
		row[FOUND_AT] = cell_text(field(result, r, FOUND_AT));
		row[ODD_NODES] = cell_raw(field(result, r, ODD_NODES));
		state->differs = true;
	}
}

static void
take_mismatches(const PGresult *result, struct cluster_state *state)
{
	static const char *const columns[] = {"node", "problem", "remedy"};

	state->mismatches = table_new(3, columns);
	for (int r = 0; r < PQntuples(result); r++)
	{
		add_problem(state->mismatches, atoi(PQgetvalue(result, r, 0)), text_single_blanks(printable(field(result, r, 1))),
					text_single_blanks(field(result, r, 2)));
		state->differs = true;
	}
}

static void
take_divergence(const PGresult *result, struct cluster_state *state)
{
	for (int r = 0; r < PQntuples(result); r++)
	{
		for (struct member_state *m = state->member; m < state->member + state->n; m++)
		{
			if (m->id != atoi(PQgetvalue(result, r, 0)))
				continue;
			m->stopped = !PQgetisnull(result, r, 1);
			m->quarantined = PQgetvalue(result, r, 2)[0] == 't';
			m->overwritten = atoi(PQgetvalue(result, r, 3)) > 0;
			m->apply_failures = atoi(PQgetvalue(result, r, PQfnumber(result, "apply_failures"))) > 0;
			state->differs |= m->overwritten;
		}
	}
}

enum mtm_exit
differences_read(PGconn *conn, int timeout_ms, struct cluster_state *state)
{
	static const struct
	{
		const char *query;
		void		(*take) (const PGresult *result, struct cluster_state *state);
	}			parts[] = {
		{"SELECT " UTC_TIME("last_equal") " FROM mtm.comparison_status()", take_summary},
		{"SELECT coalesce(subject, 'the replicated database'), " UTC_TIME("found_at") ","
		 " '[' || array_to_string(odd_nodes, ', ') || ']' FROM mtm.unresolved_differences() ORDER BY 1", take_findings},
		{"SELECT node_id, problem, remedy FROM mtm.mismatches()", take_mismatches},
		{"SELECT id, stopped_at, quarantined, unacknowledged, apply_failures FROM mtm.divergence()", take_divergence},
	};
	enum mtm_exit rc = MTM_EXIT_OK;

	for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]) && rc == MTM_EXIT_OK; i++)
	{
		PGresult   *result = connection_query(conn, parts[i].query, 0, NULL, timeout_ms);

		/* a failure must not pass for "no differences" */
		if (PQresultStatus(result) == PGRES_TUPLES_OK)
			parts[i].take(result, state);
		else
			rc = fail(MTM_EXIT_INTERNAL, "could not read the results of comparisons: %s", result_error(result, conn));
		PQclear(result);
	}
	return rc;
}

static const char *
finding_remedy(const char *subject, const char *target)
{
	if (strcmp(subject, "indexes") == 0)
		return text_format("REINDEX the indexes that this command reports, then run it again: mtm cluster verify --indexes%s", target);
	if (strcmp(subject, "definitions") == 0)
		return text_format("fix what this command reports, or rebuild the node, then run it again: mtm cluster verify%s", target);
	return text_format("review the rows with \"mtm cluster verify\", then run: mtm cluster repair%s", target);
}

/* " on nodes 1, 2" from "[1, 2]" */
static const char *
on_nodes(const char *array)
{
	int			length = (int) strlen(array) - 2;

	return length <= 0 ? "" : text_format(" on node%s %.*s", strchr(array, ',') ? "s" : "", length, array + 1);
}

void
differences_add_problems(const struct cluster_state *state, const char *target, struct table *problems)
{
	for (int r = 0; state->mismatches != NULL && r < state->mismatches->nrows; r++)
		memcpy(table_row(problems), &state->mismatches->cells[r * state->mismatches->ncolumns],
			   sizeof(struct cell) * (size_t) state->mismatches->ncolumns);
	for (int r = 0; state->findings != NULL && r < state->findings->nrows; r++)
	{
		const struct cell *row = &state->findings->cells[r * state->findings->ncolumns];

		add_problem(problems, 0,
					text_format("A comparison at %s found differences in %s%s.", row[FOUND_AT].text,
								printable(row[SUBJECT].text), on_nodes(row[ODD_NODES].text)),
					finding_remedy(row[SUBJECT].text, target));
	}
	for (const struct member_state *m = state->member; m < state->member + state->n; m++)
	{
		if (m->apply_failures)
			add_problem(problems, m->id,
						text_format("A trigger or an invalid index has failed on node %d. The replicated rows were stored.", m->id),
						"review mtm.apply_failures() on that node; drop or rebuild an index, "
						"or fix a trigger and run there: SELECT mtm.clear_apply_failures()");
		if (m->overwritten)
			add_problem(problems, m->id,
						state->status.eventual ? text_format("Node %d has omitted changes that it could not merge, or found a conflict that it could not resolve.", m->id) :
						text_format("Replication has overwritten rows on node %d that differed from those of another node.", m->id),
						state->status.eventual ?
						text_format("review its mtm.differences, use \"mtm cluster repair\" or mtm.restore_row(), then: "
									"mtm cluster verify --acknowledge%s", target) :
						text_format("review the old values in its mtm.differences, then check foreign keys and acknowledge: "
									"mtm cluster verify --acknowledge%s", target));
	}
}

const char *
differences_resume_command(const struct member_state *m, const char *target)
{
	if (!m->stopped && !m->quarantined)
		return NULL;
	return text_format("%s, then run: mtm node resume %d%s",
					   m->stopped ? "fix the cause if you can" : "repair its rows with \"mtm cluster repair\"", m->id, target);
}

void
differences_print(FILE *out, const struct cluster_state *state)
{
	if (state->findings == NULL || state->n < 2)
		return;
	if (state->last_equal != NULL)
		fprintf(out, "The nodes were last found equal at %s.\n", printable(state->last_equal));
	else
		fputs("No full comparison has found the nodes equal yet.\n", out);
}

void
differences_print_json(FILE *out, const struct cluster_state *state)
{
	if (state->findings == NULL)
		return;
	fputs(",\n \"last_equal\": ", out);
	if (state->last_equal != NULL)
		json_string(out, state->last_equal);
	else
		fputs("null", out);
	fputs(",\n \"differences\": ", out);
	json_rows(out, state->findings, 1);
}
