/*-------------------------------------------------------------------------
 *
 * status.c
 *		mtm status: prints a summary, one line per node, and the problems with their remedies.
 *
 */
#include "../base/command.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "../base/escape.h"
#include "../base/table.h"
#include "../base/text.h"
#include "../base/watch.h"
#include "../server/cluster_view.h"
#include "../server/connection.h"
#include "cluster_state.h"
#include "run.h"
#include "unreplicated.h"

#define WAIT_TIMEOUT_S 60

static const char *
role(const struct member_state *m, bool eventual)
{
	if (strcmp(m->kind, "node") != 0)
		return m->kind;
	return m->leads ? "leader" : eventual ? "node" : "voter";
}

static struct cell
cell_number(double value, int digits)
{
	return value < 0 ? (struct cell) {CELL_NULL, NULL} : cell_raw(text_format("%.*f", digits, value));
}

/*
 * Builds the node table for JSON and TSV output.  Scripts rely on the column order, so add new columns
 * at the end.
 */
static struct table *
plain_table(const struct cluster_state *state)
{
	static const char *const columns[] = {"node", "state", "self", "connected", "conninfo", "role", "writer", "service",
	"lag_bytes", "lag_seconds", "name", "throttled_by"};
	struct table *t = table_new(sizeof(columns) / sizeof(columns[0]), columns);

	for (int i = 0; i < state->n; i++)
	{
		const struct member_state *m = &state->member[i];
		struct cell *row = table_row(t);
		bool		self = m->id == state->status.id;

		row[0] = cell_int(m->id);
		row[1] = cell_text(m->state);
		row[2] = cell_bool(self);
		if (!self)
			row[3] = cell_bool(m->connected);
		row[4] = cell_text(m->conninfo);
		row[5] = cell_text(role(m, state->status.eventual));
		row[6] = cell_bool(m->writes);
		row[7] = cell_text(m->service);
		row[8] = cell_number(m->lag_bytes, 0);
		row[9] = cell_number(m->lag_s, 3);
		row[10] = cell_text(m->name);
		if (m->throttled_by != 0)
			row[11] = cell_int(m->throttled_by);
	}
	return t;
}

static const char *
size(double bytes)
{
	static const char *const units[] = {"B", "kB", "MB", "GB", "TB"};
	int			i = 0;

	for (; bytes >= 1024 && i < 4; i++)
		bytes /= 1024;
	return text_format(i == 0 || bytes >= 100 ? "%.0f %s" : "%.1f %s", bytes, units[i]);
}

static const char *
lag(const struct member_state *m)
{
	if (m->lag_bytes < 0 && m->lag_s < 0)
		return NULL;
	if (m->lag_bytes < 0)
		return m->lag_s < 0.1 ? "0" : text_format("%.1f s", m->lag_s);
	if (m->lag_s < 0.1)
		return m->lag_bytes < 1 ? "0" : size(m->lag_bytes);
	return text_format("%s, %.1f s", size(m->lag_bytes), m->lag_s);
}

static const char *
address(const struct member_state *m)
{
	const char *host = conninfo_option(m->conninfo, "host");
	const char *port = conninfo_option(m->conninfo, "port");

	if (host == NULL)
		host = conninfo_option(m->conninfo, "hostaddr");
	return text_format("%s:%s", host ? host : "localhost", port ? port : "5432");
}

/* Builds the node table for human-readable output */
static struct table *
short_table(const struct cluster_state *state)
{
	static const char *const columns[] = {"node", "state", "role", "service", "behind", "address", "name"};
	bool		eventual = state->status.eventual;
	bool		named = eventual;
	struct table *t;

	for (int i = 0; i < state->n; i++)
		named |= state->member[i].name != NULL;
	t = table_new(named ? 7 : 6, columns);
	for (int i = 0; i < state->n; i++)
	{
		const struct member_state *m = &state->member[i];
		struct cell *row = table_row(t);

		row[0] = cell_int(m->id);
		row[1] = cell_text(m->state);
		row[2] = cell_text(text_format("%s%s", role(m, eventual), m->writes ? ", writer" : ""));
		/* The service state of a disconnected member may be stale. */
		row[3] = cell_text(m->connected ? m->service : NULL);
		row[4] = cell_text(lag(m));
		row[5] = cell_text(text_format("%s%s", address(m), m->id == state->status.id ? " (asked)" : ""));
		if (named)
			row[6] = cell_text(m->name);
	}
	return t;
}

static void
print_json(FILE *out, const struct cluster_state *state, const struct unreplicated *local, enum mtm_exit rc)
{
	fputs("{\"health\": ", out);
	json_print_string(out, health_word(rc));
	fputs(",\n \"summary\": ", out);
	json_print_string(out, cluster_summary(state));
	fprintf(out, ",\n \"my_node_id\": %d,\n \"state\": ", state->status.id);
	json_print_string(out, state->status.state);
	fprintf(out, ",\n \"mode\": \"%s\"", state->status.eventual ? "eventual" : "synchronous");
	if (state->status.eventual)
		fprintf(out, ",\n \"kept_bytes\": %.0f", state->kept_bytes);
	else
		fprintf(out, ",\n \"tolerated_failures\": %d", state->tolerated > 0 ? state->tolerated : 0);
	fputs(",\n \"nodes\": ", out);
	json_rows(out, plain_table(state), 1);
	problems_print_json(out, &state->problems);
	if (state->lost != NULL)
	{
		fputs(",\n \"conflicts\": ", out);
		json_rows(out, state->lost, 1);
	}
	major_upgrade_print_json(out, state);
	differences_print_json(out, state);
	unreplicated_print_json(out, local);
	consistency_print_json(out, &local->consistency);
	fputs(",\n \"settings\": ", out);
	json_rows(out, settings_table(&local->settings, NULL), 1);
	fputs("}\n", out);
}

static void
print_for_people(FILE *out, const struct cluster_state *state, const struct unreplicated *local)
{
	fprintf(out, "%s\n\n", printable(cluster_summary(state)));
	table_print(out, short_table(state), TABLE_ALIGNED);
	unreplicated_print(out, local);
	consistency_print(out, &local->consistency);
	settings_print_differences(out, &local->settings);
	differences_print(out, state);
	wal_consumers_print(out, &local->wal);
	problems_print(out, &state->problems);
	if (state->lost != NULL && state->lost->nrows > 0)
	{
		fprintf(out, "\nChanges discarded by conflict resolution since the server started (see mtm.conflict_history):\n\n");
		table_print(out, state->lost, TABLE_ALIGNED);
	}
}

/*
 * Replaces remedies that use systemd with "mtm sandbox" commands.  The nodes do not know that they are
 * in a sandbox.
 */
static void
use_sandbox_commands(struct cluster_state *state, const char *sandbox)
{
	for (const struct member_state *m = state->member; m < state->member + state->n; m++)
	{
		struct problem *down = m->answers ? NULL : problem_by_code(&state->problems, "unreachable", m->id);
		const char *server = text_format("%s %s", text_command_word(sandbox), strcmp(m->kind, "referee") == 0 ? "referee" : text_format("%d", m->id));

		if (down != NULL)
			down->remedy = text_format("mtm sandbox start %s", server);
		else if ((down = problem_by_code(&state->problems, "disabled", m->id)) != NULL)
			down->remedy = text_format("Fix the cause, run \"mtm sandbox stop %1$s\", then: mtm sandbox start %1$s", server);
	}
}

static void
print_failed_connection(FILE *out)
{
	struct problems problems = {0};

	problem_add_connection(&problems, 0, connection_reached_server(), "Could not open a session on the specified node.");
	fputs("{\"health\": ", out);
	json_print_string(out, health_word(MTM_EXIT_CONNECT));
	problems_print_json(out, &problems);
	fputs("}\n", out);
}

/* Reads the cluster's state once and prints it */
static enum mtm_exit
look(const struct invocation *inv, FILE *out)
{
	struct cluster_state state;
	enum table_format format = table_format_of(inv);
	enum mtm_exit rc;
	int			timeout_ms;
	const char *database;
	PGconn	   *conn = connect_home(inv, &timeout_ms, &rc, &database);

	if (conn == NULL)
	{
		if (rc == MTM_EXIT_CONNECT && format == TABLE_JSON)
			print_failed_connection(out);
		return rc;
	}
	rc = cluster_state_read(inv, conn, timeout_ms, &state);
	if (rc == MTM_EXIT_OK)
	{
		struct unreplicated local = unreplicated_read(conn, database, &state);
		enum mtm_exit health = cluster_health(&state);

		if (option_given(inv, OPT_SANDBOX))
			use_sandbox_commands(&state, option_text(inv, OPT_SANDBOX, ""));

		/*
		 * With --wait, mere risks do not affect the exit code: a rolling restart only needs to know
		 * whether it can proceed.
		 */
		rc = health;
		if (health == MTM_EXIT_OK && problem_by_severity(&state.problems, SEVERITY_RISK, 0))
			health = MTM_EXIT_DEGRADED;
		if (!option_given(inv, OPT_WAIT_ALL))
			rc = health;
		if (format == TABLE_JSON)
			print_json(out, &state, &local, health);
		else if (format == TABLE_TSV)
			table_print(out, plain_table(&state), format);
		else
			print_for_people(out, &state, &local);
	}
	PQfinish(conn);
	return rc;
}

enum mtm_exit
run_status(const struct invocation *inv)
{
	enum mtm_exit rc;
	int			seconds;

	if (option_given(inv, OPT_WATCH) && option_given(inv, OPT_WAIT_ALL))
		return fail(MTM_EXIT_USAGE, "--watch and --wait cannot be used together");
	if (option_given(inv, OPT_WATCH))
	{
		if (!option_int(inv, OPT_WATCH, 0, 1, 3600, &seconds))
			return MTM_EXIT_USAGE;
		return watch(inv, look, seconds);
	}
	if (option_given(inv, OPT_WAIT_ALL))
	{
		rc = wait_all_online(inv, WAIT_TIMEOUT_S);
		if (rc != MTM_EXIT_OK)
			return rc;
	}
	return look(inv, stdout);
}
