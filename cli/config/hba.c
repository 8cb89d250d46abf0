/*-------------------------------------------------------------------------
 *
 * hba.c
 *		mtm config hba show, set, reset and restore.
 *
 * The rules are exchanged in hexadecimal, because their encoding is unknown.
 *
 *-------------------------------------------------------------------------
 */
#include "run.h"

#include <errno.h>
#include <string.h>

#include "../base/clock.h"
#include "../base/escape.h"
#include "../base/process.h"
#include "../base/text.h"
#include "../server/cluster_view.h"
#include "../server/connection.h"
#include "settings.h"

#define MAX_RULES_SIZE (1024 * 1024)
#define RULES_QUERY "SELECT concat(max(cluster_value)) FROM mtm.get_config() WHERE name = 'pg_hba'"
/* A row lock at the leader would need a login there */
#define REQUEST_RESTORE "SELECT set_config('multimaster.lock_waits', 'contended', true), mtm.request_hba_restore()"
#define POLL_MS 200
#define RELOAD_MS 3000
#define BYTE_ORDER_MARK "\xef\xbb\xbf"

static enum mtm_exit
open_for_rules(const struct invocation *inv, struct cluster_view *view)
{
	enum mtm_exit rc = cluster_open(inv, view);

	if (rc == MTM_EXIT_OK &&
		!connection_value(view->conn, "SELECT 1 WHERE current_setting('is_superuser')::bool", 0, view->timeout_ms))
		return fail(MTM_EXIT_CONFIG, "managing the access rules needs a superuser");
	return rc;
}

/* In hexadecimal; NULL if the node cannot be queried or has not applied them */
static const char *
applied_rules(const struct cluster_view *view, PGconn *conn)
{
	return conn ? connection_value(conn, RULES_QUERY " HAVING bool_and(applied) IS NOT FALSE", 0, view->timeout_ms) : NULL;
}

static bool
online_nodes_have(const struct cluster_view *view, const char *rules)
{
	bool		have = true;

	for (const struct cluster_node *node = view->node; have && node < view->node + view->n; node++)
	{
		if (strcmp(node->state, "online") == 0)
		{
			PGconn	   *conn = cluster_connect_member(view->conn, node->id, view->timeout_ms);
			const char *its = applied_rules(view, conn);

			have = its != NULL && strcmp(its, rules) == 0;
			PQfinish(conn);
		}
	}
	return have;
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
		const char *its = applied_rules(view, conn);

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

static const char *
to_hex(const char *text)
{
	char	   *hex = text_alloc(2 * strlen(text) + 1);

	for (size_t i = 0; text[i] != '\0'; i++)
		snprintf(hex + 2 * i, 3, "%02x", (unsigned char) text[i]);
	return hex;
}

/* NULL: an error was printed */
static const char *
current_rules(const struct cluster_view *view)
{
	const char *hex = connection_value(view->conn, RULES_QUERY, 0, view->timeout_ms);
	size_t		len;
	unsigned char *bytes = hex ? PQunescapeBytea((unsigned char *) text_format("\\x%s", hex), &len) : NULL;
	const char *text = bytes ? text_format("%.*s", (int) len, (char *) bytes) : NULL;

	PQfreemem(bytes);
	if (text == NULL)
		fail(MTM_EXIT_INTERNAL, "could not read the access rules of node %d", view->my_id);
	return text;
}

enum mtm_exit
run_config_hba_show(const struct invocation *inv)
{
	struct cluster_view view;
	enum mtm_exit rc = open_for_rules(inv, &view);
	const char *rules = rc == MTM_EXIT_OK ? current_rules(&view) : NULL;

	if (rules != NULL && fputs(rules, stdout) != EOF)
		rc = compare_rules(&view, to_hex(rules), false);
	else if (rc == MTM_EXIT_OK)
		rc = MTM_EXIT_INTERNAL;
	cluster_close(&view);
	return rc;
}

/* Without a byte-order mark, and with a line feed for a carriage return that stands alone.  It can be a pipe.  NULL: an error was printed. */
static const char *
read_rules(const char *path)
{
	FILE	   *file = fopen(path, "r");
	char	   *text = text_alloc(MAX_RULES_SIZE + 1);
	const size_t size = file ? fread(text, 1, MAX_RULES_SIZE, file) : 0;
	const char *problem = NULL;

	if (file == NULL || ferror(file))
		problem = strerror(errno);
	else if (size == MAX_RULES_SIZE)
		problem = "it must be smaller than 1 MB";
	else if (strlen(text) != size)
		problem = "it contains a zero byte; if it is in UTF-16, save it in UTF-8";
	else if (*(text += strncmp(text, BYTE_ORDER_MARK, 3) == 0 ? 3 : 0) == '\0')
		problem = "it is empty; to remove the rules, use \"mtm config hba reset\"";
	if (file != NULL)
		fclose(file);
	if (problem != NULL)
	{
		fail(MTM_EXIT_CONFIG, "could not read the rules in %s: %s", path, problem);
		return NULL;
	}
	for (char *p = text; (p = strchr(p, '\r')) != NULL; p++)
		*p = p[1] == '\n' ? '\r' : '\n';
	return text;
}

/* The lines that are neither blank nor comments */
static struct text_list
rule_lines(const char *text)
{
	struct text_list lines = {0};

	for (size_t len, next; *text != '\0'; text += next)
	{
		const size_t indent = strspn(text, " \t");

		next = text_line(text, &len);
		if (indent < len && text[indent] != '#')
			text_list_add(&lines, text_format("%.*s", (int) len, text));
	}
	return lines;
}

/* The output may end up in the log of a playbook, so it shows no password */
static void
print_rule(char sign, const char *line)
{
	const char *secret = strstr(line, "ldapbindpasswd");

	secret = secret ? secret : strstr(line, "radiussecret");
	printf("%c %s\n", sign, printable(secret ? text_format("%.*s...", (int) (secret - line + strcspn(secret, "=")), line) : line));
}

/* The order of rules matters, so one that has moved is shown as removed and added. */
static void
print_difference(struct text_list old, struct text_list new)
{
	int			next_new = 0;
	bool		changed = false;

	for (int i = 0; i <= old.n; i++)
	{
		int			match = i < old.n ? next_new : new.n;

		while (match < new.n && strcmp(old.item[i], new.item[match]) != 0)
			match++;
		if (i < old.n && match == new.n)
		{
			print_rule('-', old.item[i]);
			changed = true;
			continue;
		}
		for (; next_new < match; changed = true)
			print_rule('+', new.item[next_new++]);
		next_new++;
	}
	if (!changed)
		puts("no rule changes");
}

enum mtm_exit
run_config_hba_set(const struct invocation *inv)
{
	const char *rules = inv->argument[0] ? read_rules(inv->argument[0]) : "";
	const char *hex = rules ? to_hex(rules) : NULL;
	struct cluster_view view = {0};
	enum mtm_exit rc = rules ? open_for_rules(inv, &view) : MTM_EXIT_CONFIG;
	const char *former = rc == MTM_EXIT_OK ? current_rules(&view) : NULL;

	if (former != NULL)
	{
		const bool	is_repeated = strcmp(former, rules) == 0 && online_nodes_have(&view, hex);

		print_difference(rule_lines(former), rule_lines(rules));
		if (strcmp(former, rules) == 0 && !is_repeated)
			puts("but a node has other rules, which are replaced");
		if (inv->argument[0] != NULL && rule_lines(rules).n == 0)
			warning("%s has only comments, so this removes all of the cluster's access rules", inv->argument[0]);
		if (!option_given(inv, OPT_DRY_RUN) &&
			(rc = config_send_change(&view, "SELECT mtm.set_hba(decode(nullif($1, ''), 'hex'))", 1, &hex)) == MTM_EXIT_OK)
			rc = compare_rules(&view, hex, true);
		if (rc == MTM_EXIT_OK && is_repeated)
			(void) nothing_changed("the nodes already had these access rules");
	}
	else if (rc == MTM_EXIT_OK)
		rc = MTM_EXIT_INTERNAL;
	cluster_close(&view);
	return rc;
}

static enum mtm_exit
restore_node(PGconn *conn, int id, int timeout_ms)
{
	PGresult   *result = connection_query(conn, "SELECT mtm.restore_hba()", 0, NULL, timeout_ms);
	enum mtm_exit rc = MTM_EXIT_OK;

	if (PQresultStatus(result) == PGRES_TUPLES_OK)
		printf("node %d: access rules restored\n", id);
	else
		rc = fail(MTM_EXIT_DEGRADED, "node %d: %s", id, result_error(result, conn));
	PQclear(result);
	return rc;
}

/* A node that refuses our login and that of the nodes gets the request through its links, and then lets us in. */
static PGconn *
reach_for_restore(const struct cluster_view *view, const struct cluster_node *node)
{
	PGconn	   *conn = cluster_connect_member(view->conn, node->id, view->timeout_ms);
	int64_t		deadline;
	PGresult   *result;

	if (conn != NULL || view->eventual || strcmp(node->state, "online") != 0)
		return conn;
	result = connection_retry(view->conn, REQUEST_RESTORE, false, view->timeout_ms);
	deadline = PQresultStatus(result) == PGRES_TUPLES_OK ? clock_ms() + view->timeout_ms : 0;
	if (deadline == 0)
		warning("could not send the request to node %d: %s", node->id, result_error(result, view->conn));
	PQclear(result);
	while ((conn = cluster_connect_member(view->conn, node->id, view->timeout_ms)) == NULL && clock_ms() < deadline)
		sleep_ms(POLL_MS);
	return conn;
}

/* A rule above the blocks can still reject the nodes.  The reloads take a moment. */
static enum mtm_exit
check_logins(const struct cluster_view *view, int id)
{
	PGconn	   *conn = cluster_connect_member(view->conn, id, view->timeout_ms);
	const char *failure = conn == NULL ? "it does not answer" :
		connection_wait(conn, "SELECT p.text FROM mtm.restart_obstacle(false) o, LATERAL (SELECT * FROM mtm.problems() WHERE o IS NOT NULL) p"
						" WHERE code = 'login_fails'", RELOAD_MS);

	PQfinish(conn);
	if (failure == NULL)
		return MTM_EXIT_OK;
	fail(MTM_EXIT_DEGRADED, "the logins of node %d could not be confirmed: %s", id, failure);
	hint("Check that the block \"mtm cluster\" in each pg_hba.conf has rules, and that no rule above it rejects the nodes.");
	return MTM_EXIT_DEGRADED;
}

enum mtm_exit
run_config_hba_restore(const struct invocation *inv)
{
	struct cluster_view view;
	enum mtm_exit rc = open_for_rules(inv, &view);

	if (rc != MTM_EXIT_OK)
	{
		cluster_close(&view);
		return rc;
	}
	rc = restore_node(view.conn, view.my_id, view.timeout_ms);
	for (const struct cluster_node *node = view.node; node < view.node + view.n; node++)
	{
		PGconn	   *conn = node->id != view.my_id ? reach_for_restore(&view, node) : NULL;

		if (conn == NULL && node->id != view.my_id)
		{
			rc = fail(MTM_EXIT_DEGRADED, "could not log in to node %d", node->id);
			hint("If its pg_hba.conf was replaced, run this command on its machine.");
		}
		else if (conn != NULL && restore_node(conn, node->id, view.timeout_ms) != MTM_EXIT_OK)
			rc = MTM_EXIT_DEGRADED;
		PQfinish(conn);
	}
	for (int i = 0; i < view.n && rc == MTM_EXIT_OK; i++)
		rc = check_logins(&view, view.node[i].id);
	cluster_close(&view);
	return rc;
}
