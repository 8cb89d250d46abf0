/*-------------------------------------------------------------------------
 *
 * config.c
 *		mtm config show, set and reset, and the same for the access rules.
 *
 * The connected node validates and distributes a change, so it completes without this command.
 * With --dir, the file of one stopped node is edited instead.  A node applies each change of the
 * cluster only once, so that edit lasts until the next one.
 *
 *-------------------------------------------------------------------------
 */
#include "run.h"

#include <errno.h>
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

#define MAX_RULES_SIZE (1024 * 1024)
#define RULES_QUERY "SELECT concat(max(cluster_value)) FROM mtm.get_config() WHERE name = 'pg_hba'"

/* Also finds out whether this role and this release can manage settings */
static enum mtm_exit
open_cluster(const struct invocation *inv, struct cluster_view *view)
{
	struct settings own = {0};
	enum mtm_exit rc = cluster_open(inv, view);
	const char *error = rc == MTM_EXIT_OK ? settings_read_node(&own, view->conn, view->my_id, view->timeout_ms) : NULL;

	return error ? fail(MTM_EXIT_CONFIG, "could not read the settings of node %d: %s", view->my_id, error) : rc;
}

/* Returns false if a node is missing from the result.  A change is sent only to the nodes that are online. */
static bool
read_all(const struct cluster_view *view, struct settings *all, bool after_change)
{
	bool		complete = true;

	for (const struct cluster_node *node = view->node; node < view->node + view->n; node++)
	{
		bool		down = after_change ? strcmp(node->state, "online") != 0 : strcmp(node->state, "unknown") == 0;
		PGconn	   *conn = down ? NULL : cluster_connect_relayed(view->conn, node->id, view->timeout_ms);
		const char *error;

		if (conn == NULL && !down)
			conn = cluster_connect_directly(view->conn, node->id, view->timeout_ms);
		error = conn ? settings_read_node(all, conn, node->id, view->timeout_ms) :
			after_change && down ? "it is not online, and gets the change when it is online again" : "it is not reachable";
		if (error != NULL)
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

		rc = read_all(&view, &all, false) ? MTM_EXIT_OK : MTM_EXIT_DEGRADED;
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
report_change(const struct invocation *inv, const struct cluster_view *view, const char *name)
{
	struct settings all = {0};
	const struct table *t;
	PGresult   *referee = connection_query(view->conn, "SELECT FROM mtm.nodes() WHERE kind = 'referee'"
										   " AND $1 ~* '^multimaster[.](heartbeat_|certification_memory|log_keep_size|max_log_size)'",
										   1, &name, view->timeout_ms);

	if (PQntuples(referee) > 0)
		warning("the referee has its own configuration; change %s there as well", name);
	PQclear(referee);
	(void) read_all(view, &all, true);
	t = settings_table(&all, name);
	table_print(stdout, t, table_format_of(inv));
	for (int r = 1; r <= t->nrows; r++)
		if (strcmp(t->cells[r * t->ncolumns - 1].text, "not applied") == 0)
			return fail(MTM_EXIT_DEGRADED, "a node could not apply the change and will retry it; see its server log");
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
	if (!conf_rewrite(path, text_format("%s%s", conf_without(text, names), value ? conf_setting(name, value) : "")))
		return MTM_EXIT_CONFIG;
	printf("Changed %s on this node only. Start it, and when it is online, repeat the command with --dbname instead of --dir.\n", name);
	return MTM_EXIT_OK;
}

static enum mtm_exit
send_change(const struct cluster_view *view, const char *sql, int nparams, const char *const *params)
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
	enum mtm_exit rc;

	if (option_given(inv, OPT_DIR))
		return change_stopped_node(inv, name, value);
	rc = open_cluster(inv, &view);
	if (rc == MTM_EXIT_OK && (rc = send_change(&view, "SELECT mtm.set_config($1, $2)", 2, params)) == MTM_EXIT_OK)
		rc = report_change(inv, &view, name);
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

/* ---- access rules, which are exchanged in hexadecimal because their encoding is unknown ---- */

static enum mtm_exit
open_for_rules(const struct invocation *inv, struct cluster_view *view)
{
	enum mtm_exit rc = cluster_open(inv, view);

	if (rc == MTM_EXIT_OK && !connection_value(view->conn, "SELECT to_regproc('mtm.set_hba') WHERE current_setting('is_superuser')::bool", 0, view->timeout_ms))
		return fail(MTM_EXIT_CONFIG, "managing the access rules needs a superuser, and version 1.8 of the extension");
	return rc;
}

/* Names the nodes that do not have these rules */
static enum mtm_exit
compare_rules(const struct cluster_view *view, const char *rules, bool after_change)
{
	enum mtm_exit rc = MTM_EXIT_OK;

	for (const struct cluster_node *node = view->node; node < view->node + view->n; node++)
	{
		const bool	online = strcmp(node->state, "online") == 0;
		PGconn	   *conn = online ? cluster_connect_member(view->conn, node->id, view->timeout_ms) : NULL;
		const char *its = conn ? connection_value(conn, RULES_QUERY " HAVING bool_and(applied) IS NOT FALSE", 0, view->timeout_ms) : NULL;

		if (!online && after_change)
			warning("node %d is not online, and gets the change when it is online again", node->id);
		else if (its == NULL || strcmp(its, rules) != 0)
			rc = fail(MTM_EXIT_DEGRADED, "node %d %s; see \"mtm status\"", node->id, conn ? "has other access rules" : "could not be queried");
		else if (after_change)
			printf("node %d: access rules %s\n", node->id, rules[0] ? "set" : "removed");
		PQfinish(conn);
	}
	return rc;
}

enum mtm_exit
run_config_hba_show(const struct invocation *inv)
{
	struct cluster_view view;
	enum mtm_exit rc = open_for_rules(inv, &view);
	const char *rules = rc == MTM_EXIT_OK ? connection_value(view.conn, RULES_QUERY, 0, view.timeout_ms) : NULL;
	size_t		len;
	unsigned char *text = rules ? PQunescapeBytea((unsigned char *) text_format("\\x%s", rules), &len) : NULL;

	if (text != NULL && fwrite(text, 1, len, stdout) == len)
		rc = compare_rules(&view, rules, false);
	else if (rc == MTM_EXIT_OK)
		rc = fail(MTM_EXIT_INTERNAL, "could not print the access rules of node %d", view.my_id);
	PQfreemem(text);
	cluster_close(&view);
	return rc;
}

/* It can be a pipe.  NULL: an error was printed. */
static const char *
read_rules(const char *path)
{
	FILE	   *file = fopen(path, "r");
	char	   *hex = text_alloc(2 * MAX_RULES_SIZE + 1);
	size_t		n = 0;
	const char *problem;

	for (int c; file != NULL && n < MAX_RULES_SIZE && (c = getc(file)) != EOF; n++)
		snprintf(hex + 2 * n, 3, "%02x", (unsigned char) c);
	problem = file == NULL || ferror(file) ? strerror(errno) : n == MAX_RULES_SIZE ? "it must be smaller than 1 MB" :
		n == 0 ? "it is empty; to remove the rules, use \"mtm config hba reset\"" : NULL;
	if (file != NULL)
		fclose(file);
	if (problem != NULL)
		fail(MTM_EXIT_CONFIG, "could not read the rules in %s: %s", path, problem);
	return problem ? NULL : hex;
}

enum mtm_exit
run_config_hba_set(const struct invocation *inv)
{
	const char *rules = inv->argument[0] ? read_rules(inv->argument[0]) : "";
	struct cluster_view view = {0};
	enum mtm_exit rc = rules ? open_for_rules(inv, &view) : MTM_EXIT_CONFIG;

	if (rc == MTM_EXIT_OK && (rc = send_change(&view, "SELECT mtm.set_hba(decode(nullif($1, ''), 'hex'))", 1, &rules)) == MTM_EXIT_OK)
		rc = compare_rules(&view, rules, true);
	cluster_close(&view);
	return rc;
}
