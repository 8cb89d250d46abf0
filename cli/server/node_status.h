/*-------------------------------------------------------------------------
 *
 * node_status.h
 *		The state of the cluster as one node sees it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef NODE_STATUS_H
#define NODE_STATUS_H

#include <libpq-fe.h>
#include <stdbool.h>
#include <stdint.h>

#include "../base/exit_codes.h"

#define MAX_NODE_ID 16

/* Sets of node ids: bit N is node N */
struct node_status
{
	int			id;				/* 0: the node is in no cluster */
	const char *state;			/* online, catchup, recovery, stuck, isolated, disabled */
	const char *message;		/* the node's own sentence; may be NULL */
	bool		is_copy;		/* not a node, but has the data of one; message explains that */
	uint32_t	connected;		/* peers it has a connection with */
	uint32_t	online;			/* of those that count for a majority */
	uint32_t	configured;
	uint32_t	joining;		/* have no vote yet, and are in none of the two */
	bool		unstarted;		/* its worker has not started: it knows no members, perhaps not its id */
	bool		eventual;		/* an asynchronous cluster: each node writes by itself */
};

/* Runs mtm.status().  An error is put into *error, not printed. */
extern enum mtm_exit node_status_read(PGconn *conn, int timeout_ms, struct node_status *status,
									  const char **error);

/* The same of a referee: referee.status().  online and configured stay empty. */
extern enum mtm_exit referee_status_read(PGconn *conn, int timeout_ms, struct node_status *status,
										 const char **error);

/* How many nodes of n must be there for a majority */
extern int	majority_of(int n);
extern int	count_nodes(uint32_t set);

/* "3 of 3 nodes are online; the cluster goes on if any 1 of them fails." */
extern const char *health_sentence(int online, int configured, int tolerated, bool eventual, bool differs,
								   const char *concern);	/* any other reason not to say that it works, or NULL */
extern enum mtm_exit health_exit(int online, int configured, bool eventual);
/* "ok", "degraded", "no_quorum": the summary's machine word */
extern const char *health_word(enum mtm_exit rc);

#endif							/* NODE_STATUS_H */
