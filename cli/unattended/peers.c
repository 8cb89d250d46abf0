/*-------------------------------------------------------------------------
 *
 * peers.c
 *		What "mtm node run" asks of the other nodes.
 *
 *-------------------------------------------------------------------------
 */
#include "unattended.h"

#include <stdlib.h>
#include <string.h>

#include "../server/connection.h"
#include "../server/server_sql.h"
#include "../status/rebuilds.h"

#define JOIN_LOCK "7166183, 1"	/* advisory lock key */

/* A setting of the home database, followed by a node ID.  Unlike the member, it survives mtm.drop_node(). */
#define ADDRESS_SETTING "mtm.address_of_node_"

const char *
peer_conninfo(const struct node_run *r, int peer, const char *role, const char *database)
{
	return text_format("host=%s port=%d user=%s dbname=%s", r->peer[peer].host, r->peer[peer].port,
					   conninfo_value(role), conninfo_value(database));
}

PGconn *
peer_login(const struct node_run *r, int peer, const char *role, const char *password, const char *database, const char **error)
{
	return connection_open(text_format("%s password=%s", peer_conninfo(r, peer, role, database), conninfo_value(password)),
						   PEER_ANSWER_MS, error);
}

PGconn *
peer_connect(const struct node_run *r, int peer, const char *database, const char **error)
{
	PGconn	   *conn = peer_login(r, peer, r->role, r->password, database, error);

	if (conn == NULL && connection_wanted_password() && r->previous_password != NULL)
		conn = peer_login(r, peer, r->role, r->previous_password, database, error);
	return conn;
}

const char *
peer_value(PGconn *conn, const char *sql)
{
	return connection_value(conn, sql, 0, PEER_ANSWER_MS);
}

bool
peer_alter(const struct server *s, int id, const char *conninfo)
{
	return server_execute(s, text_format("SELECT mtm.alter_node(%d, %s)", id, server_literal(s, conninfo))) == MTM_EXIT_OK;
}

static struct peer_report
probe_server(PGconn *conn)
{
	struct peer_report report = {.state = PEER_UNKNOWN};
	struct node_status status;

	if (connection_value(conn, "SELECT current_setting('" CREATING_SETTING "', true)", 0, PEER_ANSWER_MS) != NULL)
	{
		report.description = "creating the cluster";
		return report;
	}
	if (node_status_read(conn, PEER_ANSWER_MS, &status, &report.description) != MTM_EXIT_OK)
		return report;
	report.identity = connection_value(conn, "SELECT cluster_id FROM mtm.status()", 0, PEER_ANSWER_MS);
	if (status.id == 0 || report.identity == NULL)
		report.description = "a server that is not a node";
	else if (status.eventual)
		report.description = "a node of an asynchronous cluster, which this command cannot join";
	else
	{
		report.state = strcmp(status.state, "online") == 0 ? PEER_ONLINE : PEER_MEMBER;
		report.version = PQserverVersion(conn) / 10000;
		report.description = text_format("node %d of cluster %s, %s", status.id, report.identity, status.state);
	}
	return report;
}

struct peer_report
peer_probe(const struct node_run *r, int peer)
{
	struct peer_report report = {.state = PEER_UNKNOWN};
	const char *error;
	PGconn	   *conn;

	/* Our own placeholder may have no certificate yet.  Its token identifies it, and it needs no password. */
	if (peer == r->self && (r->cert_file == NULL || r->cert_file[0] != '/'))
		conn = connection_open(text_format("%s sslmode=disable gssencmode=disable password=none", peer_conninfo(r, peer, r->role, r->database)),
							   PEER_ANSWER_MS, &error);
	else
		conn = peer_connect(r, peer, r->database, &error);
	report.wrong_password = conn == NULL && connection_wanted_password();
	if (conn != NULL)
		report = probe_server(conn);
	else if (!placeholder_answered(error))
		report.description = error;
	else if ((report.identity = placeholder_token(r, peer, error)) == NULL)
		report.description = "empty, but its --peers, --host, --database or --role does not match this node's configuration";
	else
	{
		report.state = PEER_EMPTY;
		report.wanted = placeholder_is_wanted(error);
		report.description = "empty";
	}
	PQfinish(conn);
	return report;
}

/*
 * Simultaneous joins would make each other fail and retry.  The lock is taken outside
 * the replicated database, where it would depend on the membership that is changing.
 */
PGconn *
peer_lock(const struct node_run *r, int peer, const char **error)
{
	PGconn	   *conn = peer_connect(r, peer, strcmp(r->database, "postgres") != 0 ? "postgres" : "template1", error);

	if (conn == NULL)
		return NULL;

	/* The lock must last for the whole copy, but not for hours after this machine has died. */
	PQclear(connection_command(conn, "SET tcp_keepalives_idle = 10;"
							   " SET tcp_keepalives_interval = 5; SET tcp_keepalives_count = 4", PEER_ANSWER_MS));
	if (connection_value(conn, "SELECT 1 WHERE pg_try_advisory_lock(" JOIN_LOCK ")", 0, PEER_ANSWER_MS) != NULL)
		return conn;
	*error = "another node is joining";
	PQfinish(conn);
	return NULL;
}

bool
peer_has_address(const struct node_run *r, int peer, const char *conninfo)
{
	const char *host = conninfo_option(conninfo, "host");
	const char *port = conninfo_option(conninfo, "port");

	return host != NULL && strcasecmp(host, r->peer[peer].host) == 0 && atoi(port ? port : "5432") == r->peer[peer].port;
}

bool
peer_record_address(const struct node_run *r, const struct server *s, int id)
{
	const char *recorded = peer_value(s->conn, text_format("SELECT current_setting('" ADDRESS_SETTING "%d', true)", id));

	return (recorded != NULL && strcmp(recorded, r->peer[r->self].name) == 0) ||
		server_execute(s, text_format("ALTER DATABASE %s SET " ADDRESS_SETTING "%d = '%s'", server_name(s, r->database),
									  id, r->peer[r->self].name)) == MTM_EXIT_OK;
}

/* Other IDs stay retired, because their volumes might still be started.  The rebuild record reserves this one for us. */
static enum mtm_exit
reclaim_id(const struct node_run *r, const struct server *s)
{
	const char *id = peer_value(s->conn, text_format("SELECT i FROM generate_series(1, %d) i WHERE i NOT IN (SELECT id FROM mtm.nodes())"
													 " AND current_setting('" ADDRESS_SETTING "' || i, true) = '%s'",
													 MAX_NODE_ID, r->peer[r->self].name));

	if (id == NULL)
		return MTM_EXIT_OK;
	rebuilds_begin(s->conn, atoi(id), r->peer[r->self].host, r->s.port);
	return server_execute(s, text_format("SELECT mtm.free_number(%s)", id));
}

static enum mtm_exit
drop_member(const struct node_run *r, const struct server *s, int id, const char *state)
{
	enum mtm_exit rc;

	if (strcmp(state, "unknown") != 0)
		return fail(MTM_EXIT_REFUSED, "node %d has this node's address, but is still %s according to %s", id, state, s->who);
	progress("node %d has lost its data: replacing it with a copy of %s", id, s->who);
	rebuilds_begin(s->conn, id, r->peer[r->self].host, r->s.port);
	rc = server_execute(s, text_format("SELECT mtm.drop_node(%d)", id));
	return rc == MTM_EXIT_OK ? server_execute(s, text_format("SELECT mtm.free_number(%d)", id)) : rc;
}

enum mtm_exit
peer_drop_predecessor(const struct node_run *r, int peer)
{
	const char *error;
	struct server s = {peer_connect(r, peer, r->database, &error), r->peer[peer].name};
	enum mtm_exit rc = MTM_EXIT_OK;
	PGresult   *members;

	if (s.conn == NULL)
		return fail(MTM_EXIT_CONNECT, "could not connect to %s: %s", s.who, error);

	/* An old library would not let us join.  Old SQL objects cannot be updated while a lost member is listed. */
	if (release_require(s.conn, PEER_ANSWER_MS, RELEASE_OLD_OBJECTS) != MTM_EXIT_OK)
	{
		PQfinish(s.conn);
		return MTM_EXIT_CONFIG;
	}
	members = connection_query(s.conn, "SELECT id, conninfo, state FROM mtm.nodes()", 0, NULL, PEER_ANSWER_MS);
	if (PQresultStatus(members) != PGRES_TUPLES_OK)
		rc = fail(MTM_EXIT_CONNECT, "could not read the member list from %s: %s", s.who, result_error(members, s.conn));
	else
		rc = reclaim_id(r, &s);
	for (int i = 0; i < PQntuples(members) && rc == MTM_EXIT_OK; i++)
		if (peer_has_address(r, r->self, PQgetvalue(members, i, 1)))
			rc = drop_member(r, &s, atoi(PQgetvalue(members, i, 0)), PQgetvalue(members, i, 2));
	PQclear(members);
	PQfinish(s.conn);
	return rc;
}
