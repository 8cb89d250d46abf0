/*-------------------------------------------------------------------------
 *
 * proxy_config.h
 *		Configuration files for HAProxy and PgBouncer, from the cluster's own
 *		list of nodes.
 *
 *-------------------------------------------------------------------------
 */
#ifndef PROXY_CONFIG_H
#define PROXY_CONFIG_H

#include <stdbool.h>

#include "../server/cluster_view.h"

/* HAProxy's front ends: ports from haproxy_options.port on */
enum front
{
	FRONT_ANY,					/* any node that takes traffic */
	FRONT_WRITER,				/* one node at a time */
	FRONT_READERS,				/* any node that may be read */
	FRONT_COUNT
};

/* The name of the front end, of PgBouncer's database minus the database's own name */
extern const char *front_name(enum front front);
extern const char *front_database(const char *database, enum front front);

struct haproxy_options
{
	const char *listen;			/* an address, or "*" */
	int			port;
	const char *admin_socket;
	bool		system;			/* user, group, chroot and log as Debian's package has them */
	bool		endpoint;		/* ask the nodes' health endpoints; else only PostgreSQL */
	const char *check_user;		/* without endpoint: the role that the check names */
	const char *const *peers;	/* NAME=ADDRESS:PORT of each HAProxy that shares the pin */
	int			npeers;
	bool		per_connection; /* spread connections, rather than client addresses */
	const char *cancel_script;	/* absolute path of haproxy_cancel_script, or NULL */
};

/* The line that identifies a file made with per_connection, or before release 1.7 */
#define BALANCE_PER_CONNECTION "    balance leastconn"

extern const char haproxy_cancel_script[];

/* The path from which a generated configuration loads that script, or NULL */
extern const char *haproxy_script_in(const char *config);

/* NULL: an error was printed */
extern const char *haproxy_config_text(const struct cluster_view *view, const struct haproxy_options *opt);

struct pgbouncer_options
{
	const char *listen;
	int			port;
	const char *haproxy_host;
	int			haproxy_port;	/* of FRONT_ANY */
	const char *auth_type;
	const char *auth_file;
	const char *admin_users;
	const char *pool_mode;
	int			pool_size;		/* server connections of one user in one database */
	int			max_clients;
	bool		limit_database; /* pool_size also limits all users of a database together */
	const char *socket_dir;		/* "" for none */
	const char *log_file;
	const char *pid_file;
	bool		all_databases;	/* route every other name to the writer */
	const struct databases *databases;	/* no alias may hide one of these; may be NULL */
	bool		alias_all;		/* the replicated ones among them get NAME_writer and NAME_readers too */
	const char *server_tls;		/* the sslmode towards the nodes */
	/* NULL: the setting is left out */
	const char *server_ca;
	const char *client_tls;
	const char *client_cert;
	const char *client_key;
	const char *client_ca;
};

/* How many sessions of clients this node has room for, beside the cluster's own connections; 0: it did not answer */
extern int	session_pool_size(PGconn *conn, int nodes, int timeout_ms);
/* Sets the sizes for opt->pool_mode.  "room" is session_pool_size() in a standard cluster, and 0 in any other. */
extern void pgbouncer_default_sizes(struct pgbouncer_options *opt, int room);
/* NULL: an error was printed */
extern const char *pgbouncer_config_text(const char *database, const struct pgbouncer_options *opt);

#endif							/* PROXY_CONFIG_H */
