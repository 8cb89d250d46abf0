/*-------------------------------------------------------------------------
 *
 * rebuilds.h
 *		The cluster's record of unfinished rebuilds.
 *
 *-------------------------------------------------------------------------
 */
#ifndef REBUILDS_H
#define REBUILDS_H

#include <libpq-fe.h>
#include <stdbool.h>

#include "../base/table.h"

#define REBUILD_CONCERN "a rebuild has not finished"

/*
 * Call the first before a node is dropped in order to be rebuilt, and the second after a
 * node has joined.  They only warn if they fail, because the rebuild matters more.
 */
extern void rebuilds_begin(PGconn *conn, int node, const char *host, int port);
extern void rebuilds_end(PGconn *conn, const char *host, int port);

/* Adds to the table of cluster_problems(); true if there is an unfinished rebuild */
extern bool rebuilds_add_problems(PGconn *conn, struct table *problems);

#endif							/* REBUILDS_H */
