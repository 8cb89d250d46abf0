/*-------------------------------------------------------------------------
 *
 * problems.c
 *		The list of problems that the status commands print.
 *
 *-------------------------------------------------------------------------
 */
#include "problems.h"

#include <stdlib.h>
#include <string.h>

#include "../base/escape.h"
#include "../base/table.h"
#include "../base/text.h"
#include "../server/cluster_view.h"
#include "../server/connection.h"

/* In mtm.problems(), this ends a command that must be told how to reach the cluster */
#define TARGET_PLACEHOLDER " -d CONNINFO"
/* Likewise, followed by a name and a quote */
#define DATABASE_PLACEHOLDER " -d 'CONNINFO dbname="

static const char *const severity_names[] = {"notice", "risk", "error", "difference", "outage"};

struct problem *
problem_add(struct problems *list, const char *code, enum severity severity, int node, const char *text, const char *remedy)
{
	struct problem **end = &list->first;

	while (*end != NULL)
		end = &(*end)->next;
	*end = text_alloc(sizeof(struct problem));
	**end = (struct problem) {.node = node,.code = code,.severity = severity,.text = text,.remedy = remedy};
	return *end;
}

void
problem_add_connection(struct problems *list, int node, bool refused, const char *text)
{
	/* A node that was not checked may have any local problem, such as a failing archiver. */
	enum severity severity = node == 0 ? SEVERITY_OUTAGE : SEVERITY_RISK;

	if (refused)
		problem_add(list, "cannot_log_in", severity, node, text, "Check the role, its password, the database and pg_hba.conf.");
	else
		problem_add(list, "cannot_connect", severity, node, text, "Check the address, the server and the network from this machine.");
}

static const char *
command(const struct problems *list, PGconn *conn, const PGresult *result, int row, int column)
{
	const char *text = PQgetvalue(result, row, column);
	const char *done = "";
	const char *in = list->inv != NULL ? strstr(text, DATABASE_PLACEHOLDER) : NULL;

	if (in != NULL)
	{
		const char *name = in + strlen(DATABASE_PLACEHOLDER);

		return text_format("%.*s%s", (int) (in - text), text, target_words_in(list->inv, conn, text_format("%.*s", (int) strcspn(name, "'"), name)));
	}
	for (const char *at; list->target != NULL && (at = strstr(text, TARGET_PLACEHOLDER)) != NULL; text = at + strlen(TARGET_PLACEHOLDER))
		done = text_format("%s%.*s%s", done, (int) (at - text), text, list->target);
	return PQgetisnull(result, row, column) ? NULL : text_format("%s%s", done, text);
}

/* One that a later release has added must not pass for harmless */
static enum severity
severity_named(const char *name)
{
	for (enum severity severity = SEVERITY_NOTICE; severity <= SEVERITY_OUTAGE; severity++)
		if (strcmp(name, severity_names[severity]) == 0)
			return severity;
	return SEVERITY_ERROR;
}

/* The record of a rebuild is not about the state of the node that is joining again */
static void
remove_outages(struct problems *list, int node)
{
	for (struct problem **link = &list->first; *link != NULL;)
	{
		if ((*link)->node == node && (*link)->severity == SEVERITY_OUTAGE && strcmp((*link)->code, "rebuild_unfinished") != 0)
			*link = (*link)->next;
		else
			link = &(*link)->next;
	}
}

static const char *
read_from(struct problems *list, PGconn *conn, int timeout_ms, const char *source, const char *condition)
{
	const char *query = text_format("SELECT code, severity, node, text, remedy, if_lost, to_replace,"
									" local AND severity = 'outage' FROM %s WHERE %s", source, condition);
	PGresult   *result = connection_query(conn, query, 0, NULL, timeout_ms);
	const char *error = PQresultStatus(result) == PGRES_TUPLES_OK ? NULL : result_error(result, conn);

	for (int r = 0; r < PQntuples(result); r++)
		if (PQgetvalue(result, r, 7)[0] == 't')
			remove_outages(list, atoi(PQgetvalue(result, r, 2)));
	for (int r = 0; r < PQntuples(result); r++)
	{
		struct problem *problem = problem_add(list, text_copy(PQgetvalue(result, r, 0)), severity_named(PQgetvalue(result, r, 1)),
											  atoi(PQgetvalue(result, r, 2)), text_copy(PQgetvalue(result, r, 3)),
											  command(list, conn, result, r, 4));

		problem->if_lost = command(list, conn, result, r, 5);
		problem->to_replace = command(list, conn, result, r, 6);
	}
	PQclear(result);
	return error;
}

const char *
problems_read(struct problems *list, PGconn *conn, int timeout_ms, const char *condition)
{
	return read_from(list, conn, timeout_ms, "mtm.problems()", condition);
}

bool
problems_read_relayed(struct problems *list, PGconn *conn, int timeout_ms, int node)
{
	const char *source = text_format("json_to_recordset(mtm.relay_problems(%d)) AS (node int, code text, severity text, text text,"
									 " remedy text, if_lost text, to_replace text, local bool)", node);

	return connection_value(conn, "SELECT 1 WHERE pg_has_role('pg_monitor', 'USAGE')"
							" AND NOT current_setting('is_superuser')::bool", 0, timeout_ms) != NULL &&
		read_from(list, conn, timeout_ms, source, "local AND code <> 'isolated'") == NULL;
}

struct problem *
problem_by_code(const struct problems *list, const char *code, int node)
{
	for (struct problem *p = list->first; p != NULL; p = p->next)
		if (strcmp(p->code, code) == 0 && (node == 0 || p->node == node))
			return p;
	return NULL;
}

struct problem *
problem_by_severity(const struct problems *list, enum severity severity, int node)
{
	for (struct problem *p = list->first; p != NULL; p = p->next)
		if (p->severity == severity && (node == 0 || p->node == node))
			return p;
	return NULL;
}

void
problems_print(FILE *out, const struct problems *list)
{
	for (const struct problem *p = list->first; p != NULL; p = p->next)
	{
		fprintf(out, "\n%s\n", printable(p->text));
		if (p->remedy != NULL)
			fprintf(out, "    %s\n", printable(p->remedy));
		if (p->to_replace != NULL)
			fprintf(out, "    if its data is lost: %s\n", printable(p->to_replace));
		if (p->if_lost != NULL)
			fprintf(out, "    if permanently lost: %s\n", printable(p->if_lost));
	}
}

void
problems_print_json(FILE *out, const struct problems *list)
{
	static const char *const columns[] = {"node", "problem", "remedy", "if_lost", "to_replace", "code", "severity"};
	struct table *t = table_new(sizeof(columns) / sizeof(columns[0]), columns);

	for (const struct problem *p = list->first; p != NULL; p = p->next)
	{
		struct cell *row = table_row(t);

		if (p->node != 0)
			row[0] = cell_int(p->node);
		row[1] = cell_text(p->text);
		row[2] = cell_text(p->remedy);
		row[3] = cell_text(p->if_lost);
		row[4] = cell_text(p->to_replace);
		row[5] = cell_text(p->code);
		row[6] = cell_text(severity_names[p->severity]);
	}
	fputs(",\n \"problems\": ", out);
	json_rows(out, t, 1);
}
