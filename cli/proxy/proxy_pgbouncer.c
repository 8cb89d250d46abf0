/*-------------------------------------------------------------------------
 *
 * proxy_pgbouncer.c
 *		Text of a pgbouncer.ini in front of HAProxy.
 *
 * Why it is as it is
 *	 - server_login_retry: after a failed login PgBouncer keeps away from the
 *	   database for 15 s by default; behind a balancer the next try reaches
 *	   another node.
 *	 - server_lifetime: connections come to a node that returned only when
 *	   they are made anew.
 *	 - server_fast_close: lets RECONNECT end idle sessions of session pooling;
 *	   without it WAIT_CLOSE waits for the clients to leave.
 *	 - server_tls_sslmode: nodes that take TLS only refuse its logins else.
 *	 - query_wait_timeout: a client hears that no node takes it, and does not
 *	   wait for ever.
 *
 *-------------------------------------------------------------------------
 */
#include "proxy_config.h"

#include <stdlib.h>
#include <string.h>

#include "../base/text.h"
#include "../server/connection.h"
#include "config_file.h"

/* For each other node: its link and its lock-holding backends.  Once: the background check, mtm and monitoring. */
#define CONNECTIONS_PER_PEER 3
#define CONNECTIONS_SPARE 8

int
session_pool_size(PGconn *conn, int nodes, int timeout_ms)
{
	const char *value = connection_value(conn, "SELECT current_setting('max_connections')::int"
										 " - current_setting('superuser_reserved_connections')::int"
										 " - coalesce(current_setting('reserved_connections', true)::int, 0)", 0, timeout_ms);
	int			size;

	if (value == NULL)
		return 0;
	size = atoi(value) - CONNECTIONS_PER_PEER * (nodes - 1) - CONNECTIONS_SPARE;
	return size > 1 ? size : 1;
}

void
pgbouncer_default_sizes(struct pgbouncer_options *opt, int room)
{
	/* Each session needs a server connection, and all of them can be on one node. */
	opt->limit_database = room > 0 && strcmp(opt->pool_mode, "session") == 0;
	opt->pool_size = opt->limit_database ? room : 20;
	opt->max_clients = opt->pool_size > 500 ? 2 * opt->pool_size : 1000;
}

/* Names in its file cannot be quoted. */
static bool
is_plain_name(const char *name)
{
	return strspn(name, "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ_.-") == strlen(name);
}

/* Is this name too long for PgBouncer, or would it hide a database? */
static bool
is_unusable_entry(const char *name, const struct databases *d)
{
	return strlen(name) > 63 || strcmp(name, d->home) == 0 || text_list_has(&d->others, name) || text_list_has(&d->local, name);
}

/* The entries of one database, for the front ends from "first" on */
static const char *
entries(const char *database, enum front first, const struct pgbouncer_options *opt)
{
	const char *s = "";

	for (enum front f = first; f < FRONT_COUNT; f++)
	{
		const char *name = front_database(database, f);

		if (f == FRONT_ANY || opt->databases == NULL || !is_unusable_entry(name, opt->databases))
			s = text_format("%s%s = host=%s port=%d dbname=%s\n", s, name, opt->haproxy_host, opt->haproxy_port + (int) f, database);
		else
			warning("\"%s\" does not lead to database \"%s\": the name is too long, or belongs to another database", name, database);
	}
	return s;
}

static const char *
databases_section(const char *database, const struct pgbouncer_options *opt)
{
	const char *s = entries(database, FRONT_ANY, opt);

	for (int i = -1; opt->alias_all && i < opt->databases->others.n; i++)
	{
		const char *name = i < 0 ? opt->databases->home : opt->databases->others.item[i];

		if (strcmp(name, database) != 0 && is_plain_name(name))
			s = text_format("%s%s", s, entries(name, FRONT_WRITER, opt));
	}
	if (!opt->all_databases)
		return s;
	return text_format("%s;; every other database, on the writer\n* = host=%s port=%d\n", s,
					   opt->haproxy_host, opt->haproxy_port + FRONT_WRITER);
}

static const char *
setting(const char *name, const char *value)
{
	return value == NULL ? "" : text_format("%s = %s\n", name, value);
}

const char *
pgbouncer_config_text(const char *database, const struct pgbouncer_options *opt)
{
	const char *tls = text_format("%s%s%s%s%s%s", setting("server_tls_sslmode", opt->server_tls),
								  setting("server_tls_ca_file", opt->server_ca), setting("client_tls_sslmode", opt->client_tls),
								  setting("client_tls_cert_file", opt->client_cert), setting("client_tls_key_file", opt->client_key),
								  setting("client_tls_ca_file", opt->client_ca));
	const char *text;

	if (!is_plain_name(database))
	{
		fail(MTM_EXIT_CONFIG, "the database name \"%s\" cannot be written in pgbouncer.ini", database);
		hint("PgBouncer accepts only letters, digits, \"_\", \".\" and \"-\".");
		return NULL;
	}
	text = text_format(";; Made by \"mtm proxy config pgbouncer\" from the cluster's own list of nodes.\n"
					   ";; \"mtm proxy config pgbouncer --diff FILE\" tells what has changed since.\n\n"
					   ";; any node, one writer at a time, any node that may be read\n"
					   "[databases]\n"
					   "%s\n"
					   "[pgbouncer]\n"
					   "listen_addr = %s\n"
					   "listen_port = %d\n"
					   "unix_socket_dir = %s\n"
					   "logfile = %s\n"
					   "pidfile = %s\n"
					   "auth_type = %s\n"
					   "auth_file = %s\n"
					   "admin_users = %s\n"
					   "pool_mode = %s\n"
					   "max_client_conn = %d\n"
					   "default_pool_size = %d\n"
					   "%s"
					   "server_round_robin = 1\n"
					   "server_lifetime = 300\n"
					   "server_idle_timeout = 300\n"
					   "server_connect_timeout = 5\n"
					   "server_login_retry = 1\n"
					   "server_check_delay = 5\n"
					   "server_check_query = select 1\n"
					   "server_fast_close = 1\n"
					   "%s"
					   "query_wait_timeout = 30\n"
					   "tcp_keepalive = 1\n"
					   "tcp_keepidle = 30\n"
					   "tcp_keepintvl = 10\n"
					   "tcp_keepcnt = 3\n"
					   "tcp_user_timeout = 20000\n"
					   "ignore_startup_parameters = extra_float_digits\n"
					   "log_connections = 0\n"
					   "log_disconnections = 0\n",
					   databases_section(database, opt), opt->listen, opt->port, opt->socket_dir, opt->log_file, opt->pid_file,
					   opt->auth_type, opt->auth_file, opt->admin_users, opt->pool_mode, opt->max_clients, opt->pool_size,
					   opt->limit_database ? text_format("max_db_connections = %d\n", opt->pool_size) : "", tls);
	return config_with_checksum(text);
}
