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

#include <string.h>

#include "../base/text.h"

const char *
pgbouncer_config_text(const char *database, const struct pgbouncer_options *opt)
{
	const char *databases = "";

	/* names in its file cannot be quoted */
	if (strspn(database, "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ_.-") != strlen(database))
	{
		fail(MTM_EXIT_CONFIG, "the database name \"%s\" cannot be written in pgbouncer.ini", database);
		hint("PgBouncer accepts only letters, digits, \"_\", \".\" and \"-\".");
		return NULL;
	}
	for (enum front f = FRONT_ANY; f < FRONT_COUNT; f++)
		databases = text_format("%s%s = host=%s port=%d dbname=%s\n", databases, front_database(database, f),
								opt->haproxy_host, opt->haproxy_port + (int) f, database);
	if (opt->all_databases)
		databases = text_format("%s;; every other database, on the writer\n* = host=%s port=%d\n", databases,
								opt->haproxy_host, opt->haproxy_port + FRONT_WRITER);
	return text_format(";; Made by \"mtm proxy config pgbouncer\" from the cluster's own list of nodes.\n"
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
					   "max_client_conn = 1000\n"
					   "default_pool_size = 20\n"
					   "server_round_robin = 1\n"
					   "server_lifetime = 300\n"
					   "server_idle_timeout = 300\n"
					   "server_connect_timeout = 5\n"
					   "server_login_retry = 1\n"
					   "server_check_delay = 5\n"
					   "server_check_query = select 1\n"
					   "server_fast_close = 1\n"
					   "server_tls_sslmode = prefer\n"
					   "query_wait_timeout = 30\n"
					   "tcp_keepalive = 1\n"
					   "tcp_keepidle = 30\n"
					   "tcp_keepintvl = 10\n"
					   "tcp_keepcnt = 3\n"
					   "tcp_user_timeout = 20000\n"
					   "ignore_startup_parameters = extra_float_digits\n"
					   "log_connections = 0\n"
					   "log_disconnections = 0\n",
					   databases, opt->listen, opt->port, opt->socket_dir, opt->log_file, opt->pid_file,
					   opt->auth_type, opt->auth_file, opt->admin_users, opt->pool_mode);
}
