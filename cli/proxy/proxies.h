/*-------------------------------------------------------------------------
 *
 * proxies.h
 *		Talking with HAProxy, PgBouncer and the health endpoint, with a
 *		deadline on everything.
 *
 * HAProxy: commands over its admin socket.  PgBouncer: statements on its
 * console, in the simple protocol, the only one it speaks.
 *
 *-------------------------------------------------------------------------
 */
#ifndef PROXIES_H
#define PROXIES_H

#include <libpq-fe.h>
#include <stdbool.h>
#include <stdint.h>

#include "../base/command.h"
#include "../server/cluster_view.h"

/* ---- HAProxy ---- */

/*
 * Sends one command, returns what HAProxy answered.  NULL: *error tells why.
 * An answer that is a complaint is an answer.
 */
extern const char *haproxy_command(const char *socket_path, const char *command, int timeout_ms,
								   const char **error);

struct haproxy_server
{
	const char *socket_path;	/* of the HAProxy that has it */
	const char *backend;
	const char *name;
	const char *status;			/* as "show stat" says: UP, NOLB, DRAIN, MAINT, DOWN, "DOWN 1/2", "no check" */
	const char *check;			/* outcome of the last check, in words */
	const char *address;		/* "10.0.0.1:5432"; "" when it is not told */
	int			id;				/* as stick tables store it */
	int			sessions;
	bool		http_check;		/* the last check was answered with an HTTP status */
};

#define MAX_HAPROXY_SERVERS 256

struct haproxy_servers
{
	int			n;
	struct haproxy_server server[MAX_HAPROXY_SERVERS];
};

/* Every server of every backend, appended to list; false: *error tells why */
extern bool haproxy_list(const char *socket_path, int timeout_ms, struct haproxy_servers *list,
						 const char **error);
/* Is that server this node?  By its address, else by the name mtm gives it. */
extern bool haproxy_server_is(const struct haproxy_server *server, const struct cluster_node *node);
/* A back end whose check is /writer: its other servers answer 404, which keeps one DOWN that was */
extern bool haproxy_is_writers(const struct haproxy_server *server);
/* Names that "mtm proxy config haproxy" gives */
extern const char *haproxy_server_name(int node_id);

/*
 * Sessions to a numeric "address:port" that the HAProxy of that socket had before it was
 * reloaded (haproxy_former.c); -1: there may be some, but only root can see them.
 */
extern int	haproxy_former_sessions(const char *socket_path, const char *address, int timeout_ms);

/* ---- PgBouncer ---- */

/* Database pgbouncer, unless conninfo names another.  NULL: *error tells why. */
extern PGconn *pgbouncer_open(const char *conninfo, int timeout_ms, const char **error);
/* A conninfo for people and error messages: host, port */
extern const char *pgbouncer_name(const char *conninfo);

/* ---- the health endpoint ---- */

/* Status code of a GET; 0: *error tells why there was none */
extern int	http_status(const char *host, int port, const char *path, int timeout_ms, const char **error);

#endif							/* PROXIES_H */
