/*-------------------------------------------------------------------------
 *
 * differences.c
 *		The part of the status that says whether the nodes hold the same data.
 *
 *-------------------------------------------------------------------------
 */
#include "cluster_state.h"

#include "../base/escape.h"
#include "../base/text.h"
#include "../server/connection.h"

#define UTC_TIME(column) "to_char(" column " AT TIME ZONE 'UTC', 'YYYY-MM-DD\"T\"HH24:MI:SS\"Z\"')"

static const char *
field(const PGresult *result, int row, int column)
{
	return PQgetisnull(result, row, column) ? NULL : text_copy(PQgetvalue(result, row, column));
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

void
differences_print(FILE *out, const struct cluster_state *state)
{
	if (state->n < 2)
		return;
	if (state->last_equal != NULL)
		fprintf(out, "The nodes were last found equal at %s.\n", printable(state->last_equal));
	else
		fputs("No full comparison has found the nodes equal yet.\n", out);
}

void
differences_print_json(FILE *out, const struct cluster_state *state)
{
	fputs(",\n \"last_equal\": ", out);
	if (state->last_equal != NULL)
		json_print_string(out, state->last_equal);
	else
		fputs("null", out);
	fputs(",\n \"differences\": ", out);
	json_rows(out, state->findings, 1);
}
