/*-------------------------------------------------------------------------
 *
 * config.c
 *		mtm config show, set and reset.
 *
 * The connected node validates and distributes a change, so it completes without this command.
 * With --dir, the file of one stopped node is edited instead.  A node applies each change of the
 * cluster only once, so that edit lasts until the next one.
 *
 *-------------------------------------------------------------------------
 */
#include "run.h"

#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../base/files.h"
#include "../base/process.h"
#include "../base/text.h"
#include "../server/cluster_view.h"
#include "../server/conf_text.h"
#include "../server/connection.h"
#include "../server/server_processes.h"
#include "settings.h"

/* Also finds out whether this role can manage settings */
static enum mtm_exit
open_cluster(const struct invocation *inv, struct cluster_view *view)
{
	struct settings own = {0};
	enum mtm_exit rc = cluster_open(inv, view);
	const char *error = rc == MTM_EXIT_OK ? settings_read_node(&own, view->conn, view->my_id, view->timeout_ms) : NULL;

	return error ? fail(MTM_EXIT_CONFIG, "could not read the settings of node %d: %s", view->my_id, error) : rc;
}

enum reading
{
	TO_SHOW,
	BEFORE_CHANGE,
	AFTER_CHANGE
};

/* Returns false if a node is missing from the result.  A change is sent only to the nodes that are online. */
static bool
read_all(const struct cluster_view *view, struct settings *all, enum reading reading)
{
	bool		complete = true;

	for (const struct cluster_node *node = view->node; node < view->node + view->n; node++)
	{
		bool		down = reading != TO_SHOW ? strcmp(node->state, "online") != 0 : strcmp(node->state, "unknown") == 0;
		PGconn	   *conn = down ? NULL : cluster_connect_relayed(view->conn, node->id, view->timeout_ms);
		const char *error;

		if (conn == NULL && !down)
			conn = cluster_connect_directly(view->conn, node->id, view->timeout_ms);
		error = conn ? settings_read_node(all, conn, node->id, view->timeout_ms) :
			reading == AFTER_CHANGE && down ? "it is not online, and gets the change when it is online again" : "it is not reachable";
		if (error != NULL && reading != BEFORE_CHANGE)
			warning("could not read the settings of node %d: %s", node->id, error);
		complete &= error == NULL;
		PQfinish(conn);
	}
	return complete;
}

enum mtm_exit
run_config_show(const struct invocation *inv)
{
	struct cluster_view view;
	struct settings all = {0};
	enum mtm_exit rc = open_cluster(inv, &view);

	if (rc == MTM_EXIT_OK)
	{
		const struct table *t;

		rc = read_all(&view, &all, TO_SHOW) ? MTM_EXIT_OK : MTM_EXIT_DEGRADED;
		t = settings_table(&all, inv->argument[0]);
		if (t->nrows == 0 && inv->argument[0] != NULL)
			rc = fail(MTM_EXIT_CONFIG, "there is no configurable parameter \"%s\"", inv->argument[0]);
		else
			table_print(stdout, t, table_format_of(inv));
	}
	cluster_close(&view);
	return rc;
}

static enum mtm_exit
report_change(const struct invocation *inv, const struct cluster_view *view, const struct settings *before, const char *name)
{
	struct settings all = {0};
	const struct table *t;
	PGresult   *referee = connection_query(view->conn, "SELECT FROM mtm.nodes() WHERE kind = 'referee'"
										   " AND $1 ~* '^multimaster[.](heartbeat_|certification_memory|log_keep_size|max_log_size)'",
										   1, &name, view->timeout_ms);

	if (PQntuples(referee) > 0)
		warning("the referee has its own configuration; change %s there as well", name);
	PQclear(referee);
	(void) read_all(view, &all, AFTER_CHANGE);
	t = settings_table(&all, name);
	table_print(stdout, t, table_format_of(inv));
	for (int r = 1; r <= t->nrows; r++)
		if (strcmp(t->cells[r * t->ncolumns - 1].text, "not applied") == 0)
			return fail(MTM_EXIT_DEGRADED, "a node could not apply the change and will retry it; see its server log");
	if (settings_unchanged(before, &all, name))
		return nothing_changed("%s was already configured like this", name);
	progress("changed %s", name);
	return MTM_EXIT_OK;
}

static enum mtm_exit
change_stopped_node(const struct invocation *inv, const char *name, const char *value)
{
	static const enum option_id connection[] = {OPT_DBNAME, OPT_SERVER_HOST, OPT_SERVER_PORT, OPT_SERVER_USER, OPT_SANDBOX};
	const char *dir = path_resolved(option_text(inv, OPT_DIR, ""));
	const char *path = text_format("%s/postgresql.auto.conf", dir);
	const char *names[] = {name, NULL};
	const char *text;
	const char *changed;
	struct stat st;
	enum mtm_exit rc;

	for (size_t i = 0; i < sizeof(connection) / sizeof(connection[0]); i++)
		if (option_given(inv, connection[i]))
			return fail(MTM_EXIT_USAGE, "--dir changes one stopped node, and cannot be combined with --%s", option_defs[connection[i]].name);
	if (conf_drops_library(name, value))
		return fail(MTM_EXIT_CONFIG, "%s must be set to a list that begins with multimaster", name);
	if (stat(text_format("%s/PG_VERSION", dir), &st) != 0)
		return fail(MTM_EXIT_CONFIG, "%s is not a data directory that this user can read", dir);
	if ((rc = directory_lock(dir)) != MTM_EXIT_OK || (geteuid() == 0 && (rc = process_become_user(st.st_uid)) != MTM_EXIT_OK))
		return rc;
	if (server_may_run(dir))
	{
		fail(MTM_EXIT_REFUSED, "a server is running in %s", dir);
		hint("If the node is online, use --dbname instead of --dir. Otherwise stop it first.");
		return MTM_EXIT_REFUSED;
	}
	if ((text = path_exists(path) ? file_read(path, false) : "") == NULL)
		return MTM_EXIT_CONFIG;
	if (value == NULL && strcmp(conf_without(text, names), text) == 0)
		return fail(MTM_EXIT_CONFIG, "%s does not set %s; to override another file, use \"mtm config set\"", path, name);
	changed = text_format("%s%s", conf_without(text, names), value ? conf_setting(name, value) : "");
	/* The line moves to the end of the file, so an equal length means that only the order differs. */
	if (value != NULL && strlen(changed) == strlen(text) && strstr(text_format("\n%s", text), text_format("\n%s", conf_setting(name, value))) != NULL)
		return nothing_changed("%s already has that value in %s", name, path);
	if (!conf_rewrite(path, changed))
		return MTM_EXIT_CONFIG;
	printf("Changed %s on this node only. Start it, and when it is online, repeat the command with --dbname instead of --dir.\n", name);
	return MTM_EXIT_OK;
}

enum mtm_exit
config_send_change(const struct cluster_view *view, const char *sql, int nparams, const char *const *params)
{
	PGresult   *result = connection_query(view->conn, sql, nparams, params, view->n * view->timeout_ms);
	enum mtm_exit rc = MTM_EXIT_OK;

	if (PQresultStatus(result) != PGRES_TUPLES_OK)
		rc = fail(PQresultErrorField(result, PG_DIAG_SQLSTATE) ? MTM_EXIT_CONFIG : MTM_EXIT_TIMEOUT, "%s", result_error(result, view->conn));
	if (rc == MTM_EXIT_TIMEOUT)
		hint("The change might still take effect. It is safe to repeat the command.");
	PQclear(result);
	return rc;
}

/* A NULL value resets the setting */
static enum mtm_exit
change(const struct invocation *inv, const char *name, const char *value)
{
	const char *params[] = {name, value};
	struct cluster_view view;
	struct settings before = {0};
	enum mtm_exit rc;

	if (option_given(inv, OPT_DIR))
		return change_stopped_node(inv, name, value);
	rc = open_cluster(inv, &view);
	if (rc == MTM_EXIT_OK)
		(void) read_all(&view, &before, BEFORE_CHANGE);
	if (rc == MTM_EXIT_OK && (rc = config_send_change(&view, "SELECT mtm.set_config($1, $2)", 2, params)) == MTM_EXIT_OK)
		rc = report_change(inv, &view, &before, name);
	cluster_close(&view);
	return rc;
}

enum mtm_exit
run_config_set(const struct invocation *inv)
{
	const char *name;
	const char *value;

	if (!conf_parse(inv->argument[0], &name, &value))
	{
		fail(MTM_EXIT_CONFIG, "the value of %s begins with a quote, but is not one quoted string", name);
		hint("Write it as in postgresql.conf: a list is 'a, b', and a quote within the value is doubled.");
		return MTM_EXIT_CONFIG;
	}
	return name ? change(inv, name, value) : fail(MTM_EXIT_USAGE, "\"%s\" does not have the form NAME=VALUE", inv->argument[0]);
}

enum mtm_exit
run_config_reset(const struct invocation *inv)
{
	return change(inv, inv->argument[0], NULL);
}
