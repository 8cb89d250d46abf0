/*-------------------------------------------------------------------------
 *
 * repair.h
 *		What the files of "mtm cluster repair" share.
 *
 * The plan stays on the server, in a cursor that we read twice: to show it, and to
 * execute it.  So only the keys that the user has confirmed are repaired, and our
 * memory does not depend on their number.
 *
 *-------------------------------------------------------------------------
 */
#ifndef VERIFY_REPAIR_H
#define VERIFY_REPAIR_H

#include "verify.h"

/* Columns of the cursor; sets of nodes are bit masks */
enum
{
	PLAN_RELATION, PLAN_SOURCES, PLAN_PRESENT, PLAN_KEY, PLAN_TARGETS, PLAN_KEY_VALUES, PLAN_DETAIL, PLAN_ACTION, PLAN_PROBLEM,
	PLAN_COPIES, PLAN_NODES
};

/* A "key" can be a whole row */
#define PLAN_FETCH	"FETCH 100 FROM plan"

struct repair
{
	struct verify v;
	int			from;			/* 0: the majority */
	const char *tables;			/* SQL expression: those that differ */
	int64_t		planned;		/* keys */
	int64_t		undecided;		/* keys that cannot be repaired */
	uint32_t	sources;		/* nodes that are right about some key */
	PGconn	   *conns[MAX_NODE_ID + 1];
	uint32_t	tried;			/* nodes to which we have tried to connect */
};

/* repair_send.c */
extern enum mtm_exit repair_send(struct repair *r);

/* NULL if the node cannot be reached */
extern PGconn *repair_connection(struct repair *r, int node);
extern const char *escaped_literal(const char *text);

#endif							/* VERIFY_REPAIR_H */
