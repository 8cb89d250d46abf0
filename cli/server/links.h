/*-------------------------------------------------------------------------
 *
 * links.h
 *		Every member's view of the links, and the failures that the cluster tolerates with them.
 *
 *-------------------------------------------------------------------------
 */
#ifndef LINKS_H
#define LINKS_H

#include "node_status.h"

/* Up to this many of the online voters can fail; negative if no majority of them is fully connected.  "status" is that of conn. */
extern int	links_tolerance(PGconn *conn, int timeout_ms, const struct node_status *status);

/* The online voters that lack a link to another one */
extern uint32_t links_incomplete(PGconn *conn, int timeout_ms, const struct node_status *status);

/* Prints an error and returns false if a majority is online without "leaving", but is not fully connected */
extern bool links_suffice(PGconn *conn, int timeout_ms, const struct node_status *status, int leaving);

#endif							/* LINKS_H */
