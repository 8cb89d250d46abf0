/*-------------------------------------------------------------------------
 *
 * drain.h
 *		Taking a node out of service behind its proxies, step by step.
 *
 * The order matters.  First the cluster says "draining" (the endpoint answers
 * 404) and every HAProxy must have noticed; only then PgBouncer makes its
 * connections anew, or they would come back to the same node; only when no
 * session is left, the node says "out" (503), at which HAProxy ends what is
 * still there.
 *
 *-------------------------------------------------------------------------
 */
#ifndef DRAIN_H
#define DRAIN_H

#include <stdbool.h>
#include <stdint.h>

#include "../server/cluster_view.h"
#include "proxies.h"

#define SERVICE_FILE "pg_multimaster/service"

struct drain
{
	struct cluster_view view;
	struct cluster_node *node;	/* the one that is drained */
	const char *const *haproxies;	/* admin sockets */
	int			nhaproxies;
	const char *const *pgbouncers;	/* conninfo strings */
	int			npgbouncers;
	int			check_ms;		/* without an admin socket: how long HAProxy may take to notice */
	int			timeout_s;
	int64_t		deadline;
	bool		disconnect_idle;
	bool		ignore_sessions;
	bool		allow_downtime;
	const char *label;			/* if set, a line for SERVICE_FILE, which lasts until anybody sets the state again */
};

/* Just the proxies of the options or the sandbox, unchecked */
extern enum mtm_exit drain_proxies_of(const struct invocation *inv, struct drain *d);
/*
 * Opens the cluster and takes the proxies from the options or the sandbox;
 * checks that all of them answer, unless node is NULL.  Errors are printed.
 */
extern enum mtm_exit drain_open(const struct invocation *inv, const char *node, struct drain *d);
extern void drain_close(struct drain *d);

/* The steps.  Each prints its errors. */
extern enum mtm_exit drain_check_proxies(const struct drain *d);
/* A query for one value on the node */
extern enum mtm_exit drain_ask(struct drain *d, const char *sql, const char **answer);
extern enum mtm_exit drain_move_leadership(struct drain *d, int to);
extern enum mtm_exit drain_set_service(struct drain *d, const char *state);
/* Until no HAProxy gives the node new connections */
extern enum mtm_exit drain_wait_proxies(struct drain *d);
extern enum mtm_exit drain_reconnect_pools(struct drain *d);
/* Until no session is left; at the timeout what holds is printed */
extern enum mtm_exit drain_refuse_clients(struct drain *d);
extern enum mtm_exit drain_wait_sessions(struct drain *d);
/* All of the above, from active to no sessions; "to" becomes the leader unless it is 0 */
extern enum mtm_exit drain_steps(struct drain *d, int to);
/* HAProxys that do not ask the endpoint: no traffic, no checks */
extern enum mtm_exit drain_proxies_maint(struct drain *d);
/* HAProxys: take the node again, and wait until they do */
extern enum mtm_exit drain_proxies_ready(struct drain *d);

/* Would the cluster keep a majority and its failover slots without the node?  Errors are printed. */
extern enum mtm_exit drain_check_remaining(struct drain *d);
/* Would the node return if it were stopped?  Errors are printed. */
extern enum mtm_exit drain_check_return(const struct drain *d);
/* The node that should lead when this one does not; 0: there is none */
extern int	drain_successor(const struct drain *d);

#endif							/* DRAIN_H */
