/*-------------------------------------------------------------------------
 *
 * cluster_view.c
 *		The nodes of a cluster with their addresses, from one of them.
 *
 *-------------------------------------------------------------------------
 */
#include "cluster_view.h"

#include <stdlib.h>
#include <string.h>

#include "../base/clock.h"
#include "../base/escape.h"
#include "../base/process.h"
#include "../base/text.h"
#include "connection.h"
#include "links.h"
#include "conninfo.h"
#include "release.h"
#include "sandbox.h"

#define DEFAULT_TIMEOUT_S 10
#define POLL_MS 200
#define ANSWER_MS 2000			/* of a server on this machine */

/* A server that hangs must not keep us from the others, as it would in a list of hosts */
static const char *
first_that_answers(const struct sandbox *sb)
{
	for (int n = 1; n <= sb->nodes; n++)
	{
		const char *conninfo = sandbox_conninfo(sb, n, sb->database);
		const char *error;
		PGconn	   *conn = connection_open(conninfo, ANSWER_MS, &error);

		PQfinish(conn);
		if (conn != NULL)
			return conninfo;
	}
	return sandbox_conninfo(sb, 1, sb->database);
}

/* The last one of a keyword counts */
static const char *
add_option(const char *conninfo, const char *keyword, const char *value)
{
	if (value == NULL)
		return conninfo;
	return text_format("%s%s%s=%s", conninfo ? conninfo : "", conninfo ? " " : "", keyword, conninfo_value(value));
}

/* What -d, -h, -p and -U say.  As with psql, a connection string counts more than the others. */
static const char *
named_server(const struct invocation *inv)
{
	const char *name = option_text(inv, OPT_DBNAME, NULL);
	const char *conninfo = NULL;
	PQconninfoOption *options;

	conninfo = add_option(conninfo, "host", inv->option[OPT_SERVER_HOST]);
	conninfo = add_option(conninfo, "port", inv->option[OPT_SERVER_PORT]);
	conninfo = add_option(conninfo, "user", inv->option[OPT_SERVER_USER]);
	if (conninfo == NULL || name == NULL)
		return conninfo ? conninfo : name;
	if (strchr(name, '=') == NULL && strstr(name, "://") == NULL)
		return add_option(conninfo, "dbname", name);
	options = PQconninfoParse(name, NULL);
	if (options == NULL)
		return name;			/* libpq says what is wrong with it */
	for (const PQconninfoOption *o = options; o->keyword != NULL; o++)
		conninfo = add_option(conninfo, o->keyword, o->val);
	PQconninfoFree(options);
	return conninfo;
}

/* What the options say; *rc is set when NULL stands for an error */
static const char *
target_conninfo(const struct invocation *inv, enum mtm_exit *rc)
{
	static const enum option_id others[] = {OPT_DBNAME, OPT_SERVER_HOST, OPT_SERVER_PORT, OPT_SERVER_USER};
	struct sandbox sb;

	*rc = MTM_EXIT_OK;
	if (!option_given(inv, OPT_SANDBOX))
		return named_server(inv);
	for (size_t i = 0; i < sizeof(others) / sizeof(others[0]); i++)
	{
		if (!option_given(inv, others[i]))
			continue;
		*rc = fail(MTM_EXIT_USAGE, "--%s and --sandbox cannot be used together", option_defs[others[i]].name);
		return NULL;
	}
	sandbox_clear_environment();
	*rc = sandbox_open(option_text(inv, OPT_SANDBOX, NULL), &sb);
	return *rc == MTM_EXIT_OK ? first_that_answers(&sb) : NULL;
}

const char *
target_words(const struct invocation *inv)
{
	static const enum option_id options[] = {OPT_DBNAME, OPT_SERVER_HOST, OPT_SERVER_PORT, OPT_SERVER_USER, OPT_SANDBOX};
	const char *words = "";

	for (size_t i = 0; i < sizeof(options) / sizeof(options[0]); i++)
	{
		const struct option_def *def = &option_defs[options[i]];
		const char *given = inv->option[options[i]];

		if (given == NULL)
			continue;
		if (options[i] == OPT_DBNAME && (strchr(given, '=') != NULL || strstr(given, "://") != NULL))
			given = conninfo_to_show(given);
		if (def->letter != 0)
			words = text_format("%s -%c %s", words, def->letter, text_command_word(given));
		else
			words = text_format("%s --%s %s", words, def->name, text_command_word(given));
	}
	return words;
}

const char *
target_words_in(const struct invocation *inv, PGconn *conn, const char *database)
{
	static const char *const omitted[] = {"dbname", "password", "sslpassword", NULL};
	const char *conninfo = option_given(inv, OPT_SANDBOX) ?
		text_format("host=%s port=%s user=%s", PQhost(conn), PQport(conn), PQuser(conn)) : named_server(inv);

	conninfo = conninfo_omit(conninfo ? conninfo : "", omitted);
	return text_format(" -d %s", text_command_word(add_option(conninfo[0] ? conninfo : NULL, "dbname", database)));
}

/*
 * A login that failed although a password was asked for: was that the reason?  Then another
 * database refuses it, too.  Returns the databases that there are; NULL: it was.
 */
static const char *
databases_there(const char *conninfo)
{
	PQconninfoOption *options = PQconninfoParse(conninfo ? conninfo : "", NULL);
	const char *maintenance = NULL;
	const char *error;
	const char *list;
	PGconn	   *conn;

	for (const PQconninfoOption *o = options; o != NULL && o->keyword != NULL; o++)
		maintenance = add_option(maintenance, o->keyword, o->val);
	PQconninfoFree(options);
	conn = connection_open(add_option(maintenance, "dbname", "postgres"), ANSWER_MS, &error);
	if (conn == NULL)
		return NULL;
	list = connection_value(conn, "SELECT string_agg(datname, ', ' ORDER BY datname) FROM pg_database WHERE datallowconn"
							" AND NOT datistemplate", 0, ANSWER_MS);
	PQfinish(conn);
	return list;
}

PGconn *
connect_named(const struct invocation *inv, int *timeout_ms, enum mtm_exit *rc)
{
	const char *conninfo = target_conninfo(inv, rc);
	const char *error;
	PGconn	   *conn;
	int			timeout_s;

	if (*rc != MTM_EXIT_OK)
		return NULL;
	*rc = MTM_EXIT_USAGE;
	if (!option_int(inv, OPT_TIMEOUT, DEFAULT_TIMEOUT_S, 1, 3600, &timeout_s))
		return NULL;
	*timeout_ms = timeout_s * 1000;
	conn = connection_open(conninfo, *timeout_ms, &error);
	if (conn == NULL)
	{
		*rc = fail(MTM_EXIT_CONNECT, "could not connect: %s", error);
		if (conninfo == NULL)
			hint("Specify a node with -d, for example -d \"host=10.0.0.1 dbname=mydb\".");
		else if (connection_wanted_password())
		{
			const char *databases = databases_there(conninfo);

			if (databases != NULL)
				hint("Authentication succeeded; the server's databases are: %s.", databases);
			else
				hint("The password comes from PGPASSWORD, the password file or the connection string.");
		}
		return NULL;
	}
	*rc = release_require(conn, *timeout_ms, inv->command->accepts_old_objects ? RELEASE_OLD_PEER : RELEASE_SUPPORTED);
	if (*rc == MTM_EXIT_OK)
		return conn;
	PQfinish(conn);
	return NULL;
}

/* Much works in any database that has the extension, and the server refuses the rest */
static void
prefer_home(PGconn **conn, const struct databases *d, int timeout_ms)
{
	const char *error = databases_enter_home(conn, d, timeout_ms);

	if (error != NULL)
		warning("%s", error);
	else if (databases_current_is_local(d))
		warning("database \"%s\" is local to this node; the cluster's home is database \"%s\"", printable(d->current), printable(d->home));
}

PGconn *
connect_home(const struct invocation *inv, int *timeout_ms, enum mtm_exit *rc, const char **named)
{
	PGconn	   *conn = connect_named(inv, timeout_ms, rc);
	struct databases d = {0};

	if (conn != NULL && databases_read(conn, &d, *timeout_ms))
		prefer_home(&conn, &d, *timeout_ms);
	*named = d.current;
	return conn;
}

PGconn *
connect_option(const struct invocation *inv, int *timeout_ms, enum mtm_exit *rc)
{
	const char *named;

	return connect_home(inv, timeout_ms, rc, &named);
}

PGconn *
connect_node(const struct invocation *inv, int *timeout_ms, struct node_status *status, enum mtm_exit *rc)
{
	PGconn	   *conn = connect_option(inv, timeout_ms, rc);

	if (conn != NULL && (*rc = read_status(conn, *timeout_ms, status)) == MTM_EXIT_OK)
		return conn;
	PQfinish(conn);
	return NULL;
}

/* Will waiting make something else of what the node says, or of its silence? */
static bool
worth_waiting(const char *conninfo, int timeout_ms)
{
	const char *keywords[] = {"dbname", "connect_timeout", NULL};
	const char *values[] = {conninfo ? conninfo : "", "2", NULL};
	struct node_status status;
	const char *error;
	PGconn	   *conn = connection_open(conninfo, timeout_ms, &error);
	enum release_verdict release;
	enum mtm_exit rc;
	bool		wait;

	/* It may be starting.  A refused login counts as an answer. */
	if (conn == NULL)
		return PQpingParams(keywords, values, 1) != PQPING_OK;
	release = release_check(conn, timeout_ms).verdict;
	rc = node_status_read(conn, timeout_ms, &status, &error);

	/* Old SQL objects will be refused too, but their update needs the members, so that is worth the wait. */
	wait = rc != MTM_EXIT_OK ? rc == MTM_EXIT_CONNECT :
		release <= RELEASE_OLD_OBJECTS && (status.id != 0 || status.unstarted) &&
		(strcmp(status.state, "online") != 0 || status.online != status.configured || status.joining != 0 ||
		 (release == RELEASE_SUPPORTED && links_incomplete(conn, timeout_ms, &status) != 0));
	PQfinish(conn);
	return wait;
}

enum mtm_exit
wait_all_online(const struct invocation *inv, int default_timeout_s)
{
	enum mtm_exit rc;
	const char *conninfo = target_conninfo(inv, &rc);
	int			timeout_s;
	int64_t		deadline;
	int64_t		left;

	if (rc != MTM_EXIT_OK)
		return rc;
	if (!option_int(inv, OPT_TIMEOUT, default_timeout_s, 1, 3600, &timeout_s))
		return MTM_EXIT_USAGE;
	deadline = clock_ms() + (int64_t) timeout_s * 1000;
	while ((left = deadline - clock_ms()) > 0)
	{
		struct text_block *mark = text_mark();
		bool		wait = worth_waiting(conninfo, (int) left);

		text_release(mark);
		if (!wait || process_interrupted)
			break;
		sleep_ms(POLL_MS);
	}
	return MTM_EXIT_OK;
}

static const char *
read_address(struct cluster_node *node, const char *conninfo)
{
	const char *host = conninfo_option(conninfo, "host");
	const char *hostaddr = conninfo_option(conninfo, "hostaddr");
	const char *port = conninfo_option(conninfo, "port");

	node->host = host ? host : hostaddr ? hostaddr : "";
	if (port == NULL)
		port = "5432";
	if (!text_to_int(port, 1, 65535, &node->port) || strchr(node->host, ',') != NULL)
		return text_format("node %d has a connection string with more than one address: %s", node->id, conninfo);
	return NULL;
}

static bool
value_is_null(const PGresult *result, int row, const char *column)
{
	int			c = PQfnumber(result, column);

	return c < 0 || PQgetisnull(result, row, c);
}

static const char *
value(const PGresult *result, int row, const char *column)
{
	return text_copy(PQgetvalue(result, row, PQfnumber(result, column)));
}

enum mtm_exit
cluster_refresh(struct cluster_view *view, const char **error)
{
	PGresult   *status = connection_query(view->conn, "SELECT my_node_id, leader_id, writer_id, cluster_id FROM mtm.status()",
										  0, NULL, view->timeout_ms);
	PGresult   *nodes = NULL;
	enum mtm_exit rc = MTM_EXIT_OK;

	*error = NULL;
	if (PQresultStatus(status) == PGRES_TUPLES_OK)
		nodes = connection_query(view->conn, "SELECT * FROM mtm.nodes() ORDER BY id", 0, NULL, view->timeout_ms);
	if (nodes == NULL || PQresultStatus(nodes) != PGRES_TUPLES_OK)
	{
		*error = text_format("could not read the cluster's nodes: %s", result_error(nodes ? nodes : status, view->conn));
		rc = PQstatus(view->conn) == CONNECTION_OK ? MTM_EXIT_INTERNAL : MTM_EXIT_CONNECT;
	}
	else
	{
		view->my_id = atoi(PQgetvalue(status, 0, 0));
		view->leader = atoi(PQgetvalue(status, 0, 1));
		view->writer = atoi(PQgetvalue(status, 0, 2));
		view->cluster = text_copy(PQgetvalue(status, 0, 3));
		view->n = 0;
		for (int r = 0; r < PQntuples(nodes) && view->n < MAX_NODE_ID && *error == NULL; r++)
		{
			struct cluster_node *node = &view->node[view->n];

			/* a referee stores no data and takes no clients */
			if (!value_is_null(nodes, r, "kind") && strcmp(value(nodes, r, "kind"), "referee") == 0)
				continue;
			*node = (struct cluster_node)
			{
				.id = atoi(value(nodes, r, "id")),
					.state = value(nodes, r, "state"),
					.service = value_is_null(nodes, r, "service") ? NULL : value(nodes, r, "service"),
					.http_port = -1,
			};
			*error = read_address(node, value(nodes, r, "conninfo"));
			if (*error != NULL)
				rc = MTM_EXIT_CONFIG;
			view->n++;
		}
	}
	PQclear(nodes);
	PQclear(status);
	return rc;
}

static enum mtm_exit
open_view(const struct invocation *inv, struct cluster_view *view, bool for_clients)
{
	struct node_status status;
	const char *error;
	enum mtm_exit rc;

	memset(view, 0, sizeof(*view));
	view->conn = connect_named(inv, &view->timeout_ms, &rc);
	if (view->conn == NULL)
		return rc;
	rc = read_status(view->conn, view->timeout_ms, &status);
	if (rc == MTM_EXIT_OK && !databases_read(view->conn, &view->databases, view->timeout_ms))
		rc = fail(MTM_EXIT_CONNECT, "could not list the databases of node %d: %s", status.id, result_error(NULL, view->conn));
	if (rc == MTM_EXIT_OK && for_clients)
		rc = databases_refuse_local(&view->databases);
	if (rc == MTM_EXIT_OK)
	{
		view->eventual = status.eventual;
		view->database = text_copy(PQdb(view->conn));
		if (!for_clients)
			prefer_home(&view->conn, &view->databases, view->timeout_ms);
		rc = cluster_refresh(view, &error);
		if (rc != MTM_EXIT_OK)
			fail(rc, "%s", error);
	}
	if (rc != MTM_EXIT_OK)
		cluster_close(view);
	return rc;
}

enum mtm_exit
cluster_open(const struct invocation *inv, struct cluster_view *view)
{
	return open_view(inv, view, false);
}

enum mtm_exit
cluster_open_for_clients(const struct invocation *inv, struct cluster_view *view)
{
	return open_view(inv, view, true);
}

void
cluster_close(struct cluster_view *view)
{
	PQfinish(view->conn);
	view->conn = NULL;
}

struct cluster_node *
cluster_node(struct cluster_view *view, int id)
{
	for (int i = 0; i < view->n; i++)
		if (view->node[i].id == id)
			return &view->node[i];
	return NULL;
}

struct cluster_node *
cluster_node_named(struct cluster_view *view, const char *word)
{
	struct cluster_node *node = NULL;
	const char *ids = "";
	int			id;

	if (text_to_int(word, 1, MAX_NODE_ID, &id))
		node = cluster_node(view, id);
	if (node != NULL)
		return node;
	for (int i = 0; i < view->n; i++)
		ids = text_format("%s%s%d", ids, i > 0 ? ", " : "", view->node[i].id);
	fail(MTM_EXIT_USAGE, "the cluster has no node \"%s\"", word);
	hint("Its data nodes are %s.", ids);
	return NULL;
}

PGconn *
connect_like(PGconn *like, const char *conninfo, int timeout_ms, const char **error)
{
	PGconn	   *conn = connection_open(conninfo, timeout_ms, error);
	const char *password = PQpass(like);

	if (conn != NULL || !connection_wanted_password() || password == NULL || password[0] == '\0')
		return conn;
	return connection_open(text_format("%s password=%s", conninfo, conninfo_value(password)), timeout_ms, error);
}

PGconn *
cluster_connect(const struct cluster_view *view, const struct cluster_node *node, const char **error)
{
	PQconninfoOption *options = PQconninfo(view->conn);
	const char *conninfo = text_format("port=%d", node->port);

	if (node->host[0] != '\0')
		conninfo = text_format("%s host=%s", conninfo, conninfo_value(node->host));
	for (const PQconninfoOption *o = options; o != NULL && o->keyword != NULL; o++)
		if (o->val != NULL && strcmp(o->keyword, "host") != 0 && strcmp(o->keyword, "hostaddr") != 0 &&
			strcmp(o->keyword, "port") != 0)
			conninfo = text_format("%s %s=%s", conninfo, o->keyword, conninfo_value(o->val));
	PQconninfoFree(options);
	return connect_like(view->conn, conninfo, view->timeout_ms, error);
}

PGconn *
cluster_connect_relayed(PGconn *conn, int id, int timeout_ms)
{
	struct cluster_view view = {.conn = conn,.timeout_ms = timeout_ms};
	struct cluster_node same = {.host = PQhost(conn),.port = atoi(PQport(conn))};
	const char *error;
	PGconn	   *other = NULL;

	if (connection_value(conn, text_format("SELECT 1 FROM mtm.nodes() WHERE id = %d AND kind <> 'referee' AND (connected OR is_self)", id), 0, timeout_ms))
		other = cluster_connect(&view, &same, &error);
	if (other != NULL && connection_relay_to(other, id, timeout_ms))
		return other;
	PQfinish(other);
	return NULL;
}

/* From this machine, a member's address may lead to another server, such as a clone. */
static PGconn *
connect_verified(const struct cluster_view *view, const struct cluster_node *node, const char **error)
{
	PGconn	   *conn = cluster_connect(view, node, error);

	if (conn == NULL || connection_value(conn, text_format("SELECT 1 FROM mtm.status() WHERE my_node_id = %d AND cluster_id::text = '%s'", node->id,
														   text_double_quotes(view->cluster, '\'')), 0, view->timeout_ms) != NULL)
		return conn;
	*error = connection_query_failed() ? result_error(NULL, conn) : "its address leads to another server";
	PQfinish(conn);
	return NULL;
}

PGconn *
cluster_reach(const struct cluster_view *view, const struct cluster_node *node, const char **error)
{
	PGconn	   *conn = connect_verified(view, node, error);

	return conn ? conn : cluster_connect_relayed(view->conn, node->id, view->timeout_ms);
}

PGconn *
cluster_connect_member(PGconn *conn, int id, int timeout_ms)
{
	PGconn	   *other = cluster_connect_directly(conn, id, timeout_ms);

	return other ? other : cluster_connect_relayed(conn, id, timeout_ms);
}

PGconn *
cluster_connect_directly(PGconn *conn, int id, int timeout_ms)
{
	const char *conninfo = connection_value(conn, text_format("SELECT conninfo FROM mtm.nodes() WHERE id = %d AND kind <> 'referee'", id),
											0, timeout_ms);
	struct cluster_view view = {.conn = conn,.timeout_ms = timeout_ms};
	struct cluster_node node = {.id = id};
	const char *port;
	const char *error;

	if (conninfo == NULL || (view.cluster = connection_value(conn, "SELECT cluster_id FROM mtm.status()", 0, timeout_ms)) == NULL)
		return NULL;
	port = conninfo_option(conninfo, "port");
	node.port = port ? atoi(port) : 5432;
	node.host = conninfo_option(conninfo, "host");
	if (node.host == NULL)
		node.host = conninfo_option(conninfo, "hostaddr");
	return node.host ? connect_verified(&view, &node, &error) : NULL;
}

void
cluster_read_endpoints(struct cluster_view *view)
{
	for (int i = 0; i < view->n; i++)
	{
		const char *error;
		PGconn	   *conn = cluster_reach(view, &view->node[i], &error);
		PGresult   *result;

		if (conn == NULL)
			continue;
		result = connection_query(conn, "SELECT coalesce(current_setting('multimaster.http_port', true), '0')",
								  0, NULL, view->timeout_ms);
		if (PQresultStatus(result) == PGRES_TUPLES_OK)
			view->node[i].http_port = atoi(PQgetvalue(result, 0, 0));
		PQclear(result);
		PQfinish(conn);
	}
}

enum mtm_exit
read_status(PGconn *conn, int timeout_ms, struct node_status *status)
{
	const char *error;
	enum mtm_exit rc = node_status_read(conn, timeout_ms, status, &error);

	if (rc != MTM_EXIT_OK)
	{
		fail(rc, "could not read the node's status: %s", error);
		if (rc == MTM_EXIT_CONFIG)
			hint("This database is local to its server; connect to a replicated one. "
				 "To set one up, use CREATE EXTENSION multimaster and mtm.init_cluster().");
		return rc;
	}
	if (status->unstarted || status->is_copy)
		return fail(MTM_EXIT_CONFIG, "%s", status->message);
	if (status->id == 0)
	{
		fail(MTM_EXIT_CONFIG, "the server is not in a cluster yet");
		hint("Create one with \"mtm cluster create\" or SELECT mtm.init_cluster(my_conninfo, peers_conninfo).");
		return MTM_EXIT_CONFIG;
	}
	return MTM_EXIT_OK;
}
