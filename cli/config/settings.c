/*-------------------------------------------------------------------------
 *
 * settings.c
 *		The server settings of all nodes, side by side.
 *
 *-------------------------------------------------------------------------
 */
#include "settings.h"

#include <string.h>
#include <strings.h>

#include "../base/escape.h"
#include "../base/text.h"
#include "../server/connection.h"

/* One setting on one node */
struct setting
{
	struct setting *next;
	int			node;
	const char *name;
	const char *value;
	const char *configured;
	const char *cluster_value;	/* NULL if the cluster has not set it */
	const char *state;			/* NULL if there is nothing to report */
	bool		local;
};

static const char *
field(const PGresult *result, int row, int column)
{
	return PQgetisnull(result, row, column) ? NULL : text_copy(PQgetvalue(result, row, column));
}

const char *
settings_read_node(struct settings *all, PGconn *conn, int node, int timeout_ms)
{
	/* Connection strings and commands can contain passwords.  The view lacks custom variables, as pg_settings does. */
	static const char sql[] =
		"WITH known AS (SELECT name, value, configured, cluster_value, applied, pending_restart, local FROM mtm.node_config)"
		" SELECT name, CASE WHEN secret AND value <> '' THEN '********' ELSE coalesce(value, '') END, quote_nullable(configured),"
		" CASE WHEN secret AND cluster_value <> '' THEN '********' ELSE cluster_value END,"
		" CASE WHEN NOT applied THEN 'not applied' WHEN pending_restart THEN 'restart pending'"
		"  WHEN cluster_value IS NOT NULL AND cluster_value IS DISTINCT FROM configured THEN 'overridden' END, local"
		" FROM (TABLE known UNION ALL SELECT name, setting, setting, cluster_value, applied, false, false FROM mtm.get_config() c"
		"  LEFT JOIN LATERAL (SELECT setting FROM pg_file_settings WHERE lower(name) = c.name ORDER BY seqno DESC LIMIT 1) f ON true"
		"  WHERE name <> 'pg_hba' AND name NOT IN (SELECT name FROM known)) s,"
		" LATERAL (SELECT name ~ '(conninfo|connstring|_command)$|[.].*(password|secret|token|key)$' AS secret) m ORDER BY name COLLATE \"C\"";
	struct setting **link = &all->first;
	const char *error;
	PGresult   *result;

	if (connection_value(conn, "SELECT 1 WHERE current_setting('is_superuser')::bool", 0, timeout_ms) == NULL)
		return "this needs a superuser";
	result = connection_query(conn, sql, 0, NULL, timeout_ms);
	error = PQresultStatus(result) == PGRES_TUPLES_OK ? NULL : result_error(result, conn);
	for (int r = 0; r < PQntuples(result); r++)
	{
		struct setting *s = text_alloc(sizeof(struct setting));

		while (*link != NULL && strcmp((*link)->name, PQgetvalue(result, r, 0)) <= 0)
			link = &(*link)->next;
		*s = (struct setting) {*link, node, text_copy(PQgetvalue(result, r, 0)), field(result, r, 1), field(result, r, 2),
		field(result, r, 3), field(result, r, 4), PQgetvalue(result, r, 5)[0] == 't'};
		*link = s;
	}
	PQclear(result);
	return error;
}

static const struct setting *
next_name(const struct setting *first)
{
	const struct setting *s = first;

	while (s != NULL && strcmp(s->name, first->name) == 0)
		s = s->next;
	return s;
}

/* Neither another spelling of a value nor another default counts */
static bool
differs(const struct setting *first)
{
	for (const struct setting *s = first; s != NULL && s != next_name(first); s = s->next)
		if (!s->local && strcmp(s->value, first->value) != 0 && strcmp(s->configured, first->configured) != 0)
			return true;
	return false;
}

struct table *
settings_table(const struct settings *all, const char *name)
{
	static const char *const columns[] = {"name", "node", "value", "cluster_value", "state"};
	struct table *t = table_new(sizeof(columns) / sizeof(columns[0]), columns);

	for (const struct setting *first = all->first; first != NULL; first = next_name(first))
	{
		const struct setting *end = next_name(first);
		bool		notable = differs(first);

		for (const struct setting *s = first; s != NULL && s != end; s = s->next)
			notable |= s->cluster_value != NULL || s->state != NULL;
		if (name != NULL ? strcasecmp(name, first->name) != 0 : !notable)
			continue;
		for (const struct setting *s = first; s != NULL && s != end; s = s->next)
		{
			struct cell *row = table_row(t);

			row[0] = cell_text(s->name);
			row[1] = cell_int(s->node);
			row[2] = cell_text(s->value);
			row[3] = cell_text(s->cluster_value);
			row[4] = cell_text(s->state ? s->state : s->local ? "local" : s->cluster_value == NULL && differs(first) ? "differs" : "ok");
		}
	}
	return t;
}

/* One line for each node that knows the setting */
static const char *
configuration_of(const struct settings *all, const char *name)
{
	const char *lines = "";

	for (const struct setting *s = all->first; s != NULL; s = s->next)
		if (strcasecmp(s->name, name) == 0)
			lines = text_format("%s%d %s %s\n", lines, s->node, s->configured, s->cluster_value ? "for the cluster" : "");
	return lines;
}

bool
settings_unchanged(const struct settings *before, const struct settings *after, const char *name)
{
	return strcmp(configuration_of(before, name), configuration_of(after, name)) == 0;
}

void
settings_print_differences(FILE *out, const struct settings *all)
{
	int			n = 0;

	for (const struct setting *s = all->first; s != NULL; s = next_name(s))
		if (differs(s))
			fprintf(out, "%s %s", n++ == 0 ? "Settings that vary between nodes:" : ",", printable(s->name));
	if (n > 0)
		fputs(". See \"mtm config show\".\n", out);
}
