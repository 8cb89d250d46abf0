/*-------------------------------------------------------------------------
 *
 * type_oids.h
 *		Types whose OIDs differ between nodes.
 *
 *-------------------------------------------------------------------------
 */
#ifndef TYPE_OIDS_H
#define TYPE_OIDS_H

#include "cluster_state.h"

/* The types of the node that was asked, or NULL if it has none or did not answer.  database: NULL for that of conn. */
extern const char *type_oids_read(PGconn *conn, const char *database);

/* Adds a problem if that node has other OIDs for some of them */
extern void type_oids_compare(const char *types, PGconn *conn, const char *database, int node, struct cluster_state *state);

#endif							/* TYPE_OIDS_H */
