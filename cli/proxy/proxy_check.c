/*-------------------------------------------------------------------------
 *
 * proxy_check.c
 *		mtm proxy check: the way from a client to a node, hop by hop.
 *
 * From the node's end to the client's, so that the first wrong line is the
 * cause and those behind it may be its consequences.
 *
 *-------------------------------------------------------------------------
 */
#include "../base/command.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "../base/table.h"
#include "../base/text.h"
#include "../server/connection.h"
#include "../server/sandbox.h"
#include "../server/tls_requirement.h"
#include "drain.h"
#include "proxy_config.h"
#include "run.h"

#define ANSWER_MS 5000

struct check
{
	struct table *table;
	int			wrong;
	const char *first_wrong;	/* the hop, in words */
};

/* One hop; problem NULL: it is as it should be */
static void
report(struct check *c, const char *hop, const char *to, const char *problem, const char *detail)
{
	struct cell *row = table_row(c->table);

	row[0] = cell_text(hop);
	row[1] = cell_text(to);
	row[2] = cell_text(problem == NULL ? "ok" : "wrong");
	row[3] = cell_text(problem == NULL ? detail : problem);
	if (problem == NULL)
		return;
	c->wrong++;
	if (c->first_wrong == NULL)
		c->first_wrong = text_format("%s, %s: %s", hop, to, problem);
}

/* ---- the nodes ---- */

/* What the endpoint should answer on /read-write */
static int
expected_status(const struct cluster_node *node)
{
	if (strcmp(node->state, "online") != 0 || node->service == NULL || strcmp(node->service, "out") == 0)
		return 503;
	return strcmp(node->service, "draining") == 0 ? 404 : 200;
}

static void
check_node(struct check *c, const struct cluster_view *view, struct cluster_node *node)
{
	const char *to = text_format("node %d at %s:%d", node->id, node->host, node->port);
	const char *note = "";
	const char *error;
	PGconn	   *conn = cluster_connect(view, node, &error);
	PGresult   *result;

	/* any other failure would also keep clients out */
	if (conn == NULL && connection_wanted_password() && PQpass(view->conn)[0] == '\0')
	{
		conn = cluster_connect_relayed(view->conn, node->id, view->timeout_ms);
		note = "; the address asks for a password, so it is not confirmed to be this node's";
	}
	if (conn == NULL)
	{
		report(c, "node", to, error, NULL);
		return;
	}
	result = connection_query(conn, "SELECT my_node_id, status, service FROM mtm.status()", 0, NULL, view->timeout_ms);
	if (PQresultStatus(result) != PGRES_TUPLES_OK)
		report(c, "node", to, result_error(result, conn), NULL);
	else if (atoi(PQgetvalue(result, 0, 0)) != node->id)
		report(c, "node", to, text_format("the server at this address is node %s", PQgetvalue(result, 0, 0)), NULL);
	else if (strcmp(PQgetvalue(result, 0, 1), "online") != 0)
		report(c, "node", to, text_format("it is %s", PQgetvalue(result, 0, 1)), NULL);
	else
	{
		/* The node that we asked first may not have heard of a recent change. */
		node->service = text_copy(PQgetvalue(result, 0, 2));
		report(c, "node", to, NULL, text_format("online, service %s%s", node->service, note));
	}
	PQclear(result);
	PQfinish(conn);
}

/*
 * PgBouncer logs in with a role's SCRAM secret, and a node takes its own only.  Roles that were
 * made on each server, before there was a cluster, have one of their own on each.
 */
static void
check_secrets(struct check *c, const struct cluster_view *view)
{
	static const char query[] =
		"SELECT rolname, md5(rolpassword) FROM pg_authid WHERE rolpassword IS NOT NULL ORDER BY 1";
	PGresult   *first = connection_query(view->conn, query, 0, NULL, view->timeout_ms);

	/* only a superuser may look */
	for (int i = 0; i < view->n && PQresultStatus(first) == PGRES_TUPLES_OK; i++)
	{
		const struct cluster_node *node = &view->node[i];
		const char *error;
		const char *roles = "";
		PGconn	   *conn = node->id == view->my_id ? NULL : cluster_reach(view, node, &error);
		PGresult   *other = conn == NULL ? NULL : connection_query(conn, query, 0, NULL, view->timeout_ms);

		for (int r = 0; PQresultStatus(other) == PGRES_TUPLES_OK && r < PQntuples(other); r++)
			for (int f = 0; f < PQntuples(first); f++)
				if (strcmp(PQgetvalue(first, f, 0), PQgetvalue(other, r, 0)) == 0 &&
					strcmp(PQgetvalue(first, f, 1), PQgetvalue(other, r, 1)) != 0)
					roles = text_format("%s%s%s", roles, roles[0] ? ", " : "", PQgetvalue(other, r, 0));
		if (roles[0] != '\0')
			report(c, "secrets", text_format("node %d", node->id),
				   text_format("they differ from node %d for %s, so PgBouncer can log in to only one of the two "
							   "nodes: run ALTER ROLE ... PASSWORD on any node to fix this", view->my_id, roles), NULL);
		PQclear(other);
		PQfinish(conn);
	}
	PQclear(first);
}

/* Returns whether the endpoint calls the node the writer */
static bool
check_endpoint(struct check *c, const struct cluster_node *node)
{
	const char *to = text_format("node %d, http://%s:%d", node->id, node->host, node->http_port);
	const char *error = NULL;
	int			expected = expected_status(node);
	int			status;

	if (node->http_port == 0)
	{
		/* wrong only where a proxy asks it, and there its own line says so */
		report(c, "endpoint", text_format("node %d", node->id), NULL, "none: multimaster.http_port is not set");
		return false;
	}
	if (node->http_port < 0)
	{
		report(c, "endpoint", text_format("node %d", node->id), "the node does not answer, so its port is not known", NULL);
		return false;
	}
	status = http_status(node->host, node->http_port, "/read-write", ANSWER_MS, &error);
	if (status == 0)
		report(c, "endpoint", to, error, NULL);
	else if (status != expected)
		report(c, "endpoint", to, text_format("/read-write answers %d, but the node is %s, service %s: expected %d", status,
											  node->state, node->service ? node->service : "unknown", expected), NULL);
	else
		report(c, "endpoint", to, NULL, text_format("/read-write answers %d", status));
	return status != 0 && http_status(node->host, node->http_port, "/writer", ANSWER_MS, &error) == 200;
}

/* ---- HAProxy ---- */

static void
check_haproxy(struct check *c, const struct cluster_view *view, const char *socket_path)
{
	struct haproxy_servers *list = text_alloc(sizeof(*list));
	const char *error;

	if (!haproxy_list(socket_path, ANSWER_MS, list, &error))
	{
		report(c, "haproxy", socket_path, error, NULL);
		return;
	}
	for (int i = 0; i < view->n; i++)
	{
		const struct cluster_node *node = &view->node[i];
		bool		found = false;

		for (int s = 0; s < list->n; s++)
		{
			const struct haproxy_server *server = &list->server[s];
			const char *to = text_format("%s/%s", server->backend, server->name);
			const char *said = text_format("%s, last check %s", server->status, server->check[0] ? server->check : "none");
			bool		up = strncmp(server->status, "UP", 2) == 0;
			bool		drained = strncmp(server->status, "NOLB", 4) == 0 || strncmp(server->status, "DRAIN", 5) == 0;
			int			expected = expected_status(node);

			if (!haproxy_server_is(server, node))
				continue;
			found = true;
			if (strcmp(server->status, "no check") == 0)
				report(c, "haproxy", to, "no health check: a failed node would still receive connections", NULL);
			else if (expected == 200 && !up && !drained && !(haproxy_is_writers(server) && node->id != view->writer))
				report(c, "haproxy", to, text_format("%s, but node %d accepts clients", said, node->id), NULL);
			/* of the writer's back end, NOLB is what those have that are not the writer */
			else if (expected == 200 && drained && !server->http_check)
				report(c, "haproxy", to, text_format("%s, but node %d accepts clients: left over from a drain "
													 "over the admin socket?",
													 said, node->id), NULL);
			else if (expected != 200 && up)
				report(c, "haproxy", to, text_format("%s, but node %d is %s, service %s", said, node->id, node->state,
													 node->service ? node->service : "unknown"), NULL);
			else
				report(c, "haproxy", to, NULL, text_format("%s, %d sessions", said, server->sessions));
		}
		if (!found)
			report(c, "haproxy", socket_path, text_format("no server for node %d (%s:%d)", node->id, node->host, node->port), NULL);
	}
}

/* ---- PgBouncer and the client ---- */

/* A login as a client's; the answer must come from a node of this cluster */
static void
check_login(struct check *c, const struct cluster_view *view, const char *hop, const char *to, const char *conninfo)
{
	const char *error;
	PGconn	   *conn = connect_like(view->conn, conninfo, ANSWER_MS, &error);
	PGresult   *result;

	if (conn == NULL)
	{
		/* the hop may be all right for others */
		if (connection_wanted_password() && conninfo_option(conninfo, "password") == NULL && PQpass(view->conn)[0] == '\0')
			error = text_format("%s. This is mtm's own login, as %s: provide the password in PGPASSWORD, or in a "
								"password file entry for this port", error, PQuser(view->conn));
		report(c, hop, to, error, NULL);
		return;
	}
	result = connection_command(conn, "SELECT mtm.my_node_id()", ANSWER_MS);
	if (PQresultStatus(result) != PGRES_TUPLES_OK)
		report(c, hop, to, result_error(result, conn), NULL);
	else if (PQgetisnull(result, 0, 0))
		report(c, hop, to, "the server at this address is not in a cluster", NULL);
	else
		report(c, hop, to, NULL, text_format("node %s answers", PQgetvalue(result, 0, 0)));
	PQclear(result);
	PQfinish(conn);
}

/* The conninfo of a connection with other words in it */
static const char *
conninfo_with(PGconn *like, const char *host, const char *port, const char *database)
{
	PQconninfoOption *options = PQconninfo(like);
	const char *s = text_format("dbname=%s port=%s", conninfo_value(database), port);

	if (host[0] != '\0')
		s = text_format("%s host=%s", s, conninfo_value(host));
	for (const PQconninfoOption *o = options; o != NULL && o->keyword != NULL; o++)
	{
		static const char *const ours[] = {"dbname", "host", "hostaddr", "port"};
		bool		replaced = false;

		for (size_t i = 0; i < sizeof(ours) / sizeof(ours[0]); i++)
			replaced = replaced || strcmp(o->keyword, ours[i]) == 0;
		if (!replaced && o->val != NULL)
			s = text_format("%s %s=%s", s, o->keyword, conninfo_value(o->val));
	}
	PQconninfoFree(options);
	return s;
}

/* A setting of PgBouncer that must not be more than most, or is a warning's worth */
static void
check_setting(struct check *c, const char *name, const PGresult *config, const char *setting, int most, const char *why)
{
	for (int r = 0; r < PQntuples(config); r++)
	{
		if (strcmp(PQgetvalue(config, r, 0), setting) != 0)
			continue;
		if (atof(PQgetvalue(config, r, 1)) > most)
			report(c, "pgbouncer", name, text_format("%s = %s: %s", setting, PQgetvalue(config, r, 1), why), NULL);
	}
}

/*
 * Logs in at HAProxy like PgBouncer.  The nodes' certificates need not include HAProxy's
 * address, so the name is verified only if PgBouncer does that too.
 */
static const char *
haproxy_conninfo(const struct cluster_view *view, const PGresult *config, const char *host, const char *port, const char *database)
{
	const char *conninfo = conninfo_with(view->conn, host, port, database);
	const char *mode = connection_option(view->conn, "sslmode");

	for (int r = 0; r < PQntuples(config); r++)
		if (strcmp(PQgetvalue(config, r, 0), "server_tls_sslmode") == 0 && strcmp(PQgetvalue(config, r, 1), "verify-full") == 0)
			return conninfo;
	if (mode == NULL || strcmp(mode, "verify-full") != 0)
		return conninfo;
	/* libpq refuses verify-ca with the system's certificates */
	return text_format(tls_root_certificate(view->conn) != NULL ? "%s sslmode=verify-ca" : "%s sslmode=require sslrootcert=''", conninfo);
}

/* A user of the console need not be one of the cluster */
static const char *
client_conninfo(const struct cluster_view *view, PGconn *console, const char *database)
{
	const char *password = PQpass(view->conn);

	return text_format("%s user=%s%s%s", conninfo_with(console, PQhost(console), PQport(console), database),
					   conninfo_value(PQuser(view->conn)), password[0] ? " password=" : "", password[0] ? conninfo_value(password) : "");
}

static void
check_pgbouncer(struct check *c, const struct cluster_view *view, const char *conninfo)
{
	const char *name = pgbouncer_name(conninfo);
	const char *error;
	PGconn	   *console = pgbouncer_open(conninfo, ANSWER_MS, &error);
	PGresult   *databases;
	PGresult   *config;
	int			used = 0;

	if (console == NULL)
	{
		report(c, "pgbouncer", name, error, NULL);
		return;
	}
	/* a database that matches only "*" is not listed until a client has asked for it */
	if (databases_are_several(&view->databases))
		PQfinish(connection_open_bare(client_conninfo(view, console, view->database), ANSWER_MS, &error));
	databases = connection_command(console, "SHOW DATABASES", ANSWER_MS);
	config = connection_command(console, "SHOW CONFIG", ANSWER_MS);
	if (PQresultStatus(databases) != PGRES_TUPLES_OK || PQresultStatus(config) != PGRES_TUPLES_OK)
		report(c, "pgbouncer", name, result_error(databases, console), NULL);
	else
	{
		check_setting(c, name, config, "server_login_retry", 5,
					  "after a failed login, clients wait this long even if another node is available");
		for (int r = 0; r < PQntuples(databases); r++)
		{
			const char *alias = PQgetvalue(databases, r, PQfnumber(databases, "name"));
			const char *host = PQgetvalue(databases, r, PQfnumber(databases, "host"));
			const char *port = PQgetvalue(databases, r, PQfnumber(databases, "port"));
			const char *database = PQgetvalue(databases, r, PQfnumber(databases, "database"));

			/* its console, and what belongs to others */
			if (strcmp(database, view->database) != 0)
				continue;
			used++;
			if (strcmp(PQgetvalue(databases, r, PQfnumber(databases, "paused")), "1") == 0)
				report(c, "pgbouncer", text_format("%s, database %s", name, alias), "it is paused: run RESUME to continue", NULL);
			else if (strcmp(PQgetvalue(databases, r, PQfnumber(databases, "disabled")), "1") == 0)
				report(c, "pgbouncer", text_format("%s, database %s", name, alias), "it is disabled: run ENABLE to continue", NULL);
			else
				report(c, "pgbouncer", text_format("%s, database %s", name, alias), NULL, text_format("to %s:%s", host, port));
			check_login(c, view, "pgbouncer -> haproxy", text_format("%s:%s", host, port),
						haproxy_conninfo(view, config, host, port, database));
			check_login(c, view, "client -> pgbouncer", text_format("%s, database %s", name, alias), client_conninfo(view, console, alias));
		}
		if (used == 0)
			report(c, "pgbouncer", name, text_format("it has no database that points to \"%s\"", view->database), NULL);
	}
	PQclear(config);
	PQclear(databases);
	PQfinish(console);
}

enum mtm_exit
run_proxy_check(const struct invocation *inv)
{
	static const char *const columns[] = {"hop", "to", "result", "detail"};
	struct check c = {.table = table_new(4, columns)};
	struct drain proxies;
	struct cluster_view view;
	enum table_format format = table_format_of(inv);
	enum mtm_exit rc = drain_proxies_of(inv, &proxies);
	int			writers = 0;
	int			endpoints = 0;

	if (rc == MTM_EXIT_OK)
		rc = cluster_open(inv, &view);
	if (rc != MTM_EXIT_OK)
		return rc;
	cluster_read_endpoints(&view);
	for (int i = 0; i < view.n; i++)
		check_node(&c, &view, &view.node[i]);
	for (int i = 0; i < view.n; i++)
	{
		endpoints += view.node[i].http_port > 0;
		writers += check_endpoint(&c, &view.node[i]);
	}
	if (proxies.npgbouncers > 0)
		check_secrets(&c, &view);
	if (endpoints > 0 && writers != 1)
		report(&c, "endpoint", "/writer", text_format("%d nodes answer 200; it should be one", writers), NULL);
	for (int i = 0; i < proxies.nhaproxies; i++)
		check_haproxy(&c, &view, proxies.haproxies[i]);
	for (int i = 0; i < proxies.npgbouncers; i++)
		check_pgbouncer(&c, &view, proxies.pgbouncers[i]);
	cluster_close(&view);

	if (format == TABLE_ALIGNED)
		printf("%s\n\n", c.wrong == 0 ? text_format("All %d hops are working.", c.table->nrows) :
			   text_format("%d of %d hops failed the check; the first is: %s.", c.wrong, c.table->nrows, c.first_wrong));
	table_print(stdout, c.table, format);
	return c.wrong == 0 ? MTM_EXIT_OK : MTM_EXIT_DEGRADED;
}
