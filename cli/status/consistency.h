/*-------------------------------------------------------------------------
 *
 * consistency.h
 *		The consistency level, and uses of the cluster that need a stricter one.
 *
 *-------------------------------------------------------------------------
 */
#ifndef CONSISTENCY_H
#define CONSISTENCY_H

#include <stdio.h>

#include "cluster_state.h"

#define CONSISTENCY_FEATURES 2

struct consistency
{
	const char *level;			/* NULL: asynchronous */
	bool		standard;		/* a node is marked as standard */
	uint32_t	users[CONSISTENCY_FEATURES];	/* bit N: node N has used the feature */
	bool		node_scope[CONSISTENCY_FEATURES];	/* some use was not cluster-wide */
};

extern void consistency_read_node(struct consistency *c, PGconn *conn, int node);

/* Adds to the table of cluster_problems() */
extern void consistency_problems(const struct consistency *c, struct problems *problems);
extern void consistency_print(FILE *out, const struct consistency *c);

/* Further members of a JSON object, each preceded by a comma */
extern void consistency_print_json(FILE *out, const struct consistency *c);

#endif							/* CONSISTENCY_H */
