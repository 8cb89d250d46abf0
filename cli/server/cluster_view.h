/*-------------------------------------------------------------------------
 *
 * cluster_view.h
 *		The nodes of a cluster with their addresses, from one of them.
 *
 *-------------------------------------------------------------------------
 */
#ifndef CLUSTER_VIEW_H
#define CLUSTER_VIEW_H

#include <libpq-fe.h>
#include <stdbool.h>

#include "../base/command.h"
#include "databases.h"
#include "node_status.h"

struct cluster_node
{
	int			id;
	const char *host;			/* a name or an address; a directory for a Unix socket */
	int			port;
	const char *state;			/* as it says itself, "unknown" when it is not connected */
	const char *service;		/* active, draining, out; NULL: never heard */
	int			http_port;		/* of its health endpoint; 0: it has none, -1: not known */
};

struct cluster_view
{
	PGconn	   *conn;			/* to the node that was asked */
	int			my_id;			/* that node */
	const char *cluster;		/* its cluster's ID */
	int			leader;			/* 0: none known */
	int			writer;			/* the preferred writer; 0: none known */
	bool		eventual;		/* an asynchronous cluster, which has neither */
	const char *database;		/* as the user named it; conn may be in the home */
	struct databases databases;
	int			timeout_ms;		/* for each answer of a node */
	int			n;
	struct cluster_node node[MAX_NODE_ID];
};

/* Connects as -d or --sandbox says, and refuses a release that is too old.  *rc tells why not when NULL is returned. */
extern PGconn *connect_named(const struct invocation *inv, int *timeout_ms, enum mtm_exit *rc);
/* The same, but moves on from any replicated database to the home */
extern PGconn *connect_option(const struct invocation *inv, int *timeout_ms, enum mtm_exit *rc);
/* The same, and tells in which database the session began */
extern PGconn *connect_home(const struct invocation *inv, int *timeout_ms, enum mtm_exit *rc, const char **named);
/* The same options for another command, each after a blank; no password is among them */
extern const char *target_words(const struct invocation *inv);
/* The same for another database on the server of conn */
extern const char *target_words_in(const struct invocation *inv, PGconn *conn, const char *database);
/* Until the node that -d or --sandbox names sees every node online and all links up, or time is up */
extern enum mtm_exit wait_all_online(const struct invocation *inv, int default_timeout_s);
/* node_status_read() of a node that must be in a cluster; errors are printed */
extern enum mtm_exit read_status(PGconn *conn, int timeout_ms, struct node_status *status);
/* connect_option() and read_status().  *rc tells why not when NULL is returned. */
extern PGconn *connect_node(const struct invocation *inv, int *timeout_ms, struct node_status *status, enum mtm_exit *rc);
/* connect_option() and read the nodes; errors are printed.  Ends with cluster_close(). */
extern enum mtm_exit cluster_open(const struct invocation *inv, struct cluster_view *view);
/* For commands whose output spreads one database's clients over the nodes: stays in that database, and refuses a local one */
extern enum mtm_exit cluster_open_for_clients(const struct invocation *inv, struct cluster_view *view);
/* Read the nodes again, over the same connection; *error is not printed */
extern enum mtm_exit cluster_refresh(struct cluster_view *view, const char **error);
extern void cluster_close(struct cluster_view *view);

/* NULL: there is no such node */
extern struct cluster_node *cluster_node(struct cluster_view *view, int id);
/* The same, for a NODE argument or option value; NULL: an error was printed */
extern struct cluster_node *cluster_node_named(struct cluster_view *view, const char *word);
/*
 * Logs in on a node as on the one that was asked: the same user, password,
 * database and TLS settings, another address.  NULL: *error tells why.
 */
extern PGconn *cluster_connect(const struct cluster_view *view, const struct cluster_node *node,
							   const char **error);
/*
 * connection_open(), also with the password with which like was opened: a password file need
 * not have a line for each node and proxy that the same role logs in at
 */
extern PGconn *connect_like(PGconn *like, const char *conninfo, int timeout_ms, const char **error);
/* Ask each node for its http_port; nodes that do not answer keep -1 */
extern void cluster_read_endpoints(struct cluster_view *view);

/* To a node by its number, with the login of conn; NULL, silently, if that node does not answer */
extern PGconn *cluster_connect_directly(PGconn *conn, int id, int timeout_ms);
/* The same through the server of conn, with the limits of connection_relay_to() */
extern PGconn *cluster_connect_relayed(PGconn *conn, int id, int timeout_ms);
/* These try both ways, so they have the same limits.  *error is that of the direct attempt. */
extern PGconn *cluster_connect_member(PGconn *conn, int id, int timeout_ms);
extern PGconn *cluster_reach(const struct cluster_view *view, const struct cluster_node *node, const char **error);

#endif							/* CLUSTER_VIEW_H */
