/*-------------------------------------------------------------------------
 *
 * cluster_state.h
 *		All that "mtm status" tells of a cluster, as one of its nodes sees it.
 *
 *	 cluster_state.c	reads it from that node
 *	 legacy.c			what is wrong, if the node cannot tell that itself
 *	 cluster_summary.c	the sentence
 *	 differences.c		whether the nodes hold the same data
 *	 major_upgrade.c	how far an upgrade of PostgreSQL has come
 *
 *-------------------------------------------------------------------------
 */
#ifndef CLUSTER_STATE_H
#define CLUSTER_STATE_H

#include <libpq-fe.h>
#include <stdbool.h>
#include <stdint.h>

#include "../base/command.h"
#include "../base/table.h"
#include "../server/node_status.h"
#include "problems.h"

struct member_state
{
	int			id;
	const char *name;			/* NULL: it has none */
	const char *kind;			/* node, learner, referee */
	const char *state;			/* as it says itself; "unknown" when it is not connected */
	const char *service;		/* active, draining, out; NULL: never heard */
	const char *conninfo;		/* without its password */
	bool		connected;
	bool		answers;		/* it is not connected, but we could log in to it */
	bool		leads;
	bool		writes;			/* the preferred writer */
	double		lag_bytes;		/* not visible there yet; -1: not known */
	double		lag_s;
	double		heard_s;		/* since it was last heard; -1: never */
	double		left_s;			/* until it has caught up; -1: not known */
	double		kept_percent;	/* of multimaster.max_log_size is kept for it */
	double		clock_s;		/* asynchronous cluster: its clock is that much ahead, if that is too much; else 0 */
	int			throttled_by;	/* node for whose sake it throttles its writers; 0: none */
	int			major;			/* of PostgreSQL, for a data node during an upgrade; 0: not known */
	bool		sets_pace;		/* it is that node for some member */
	bool		rebuild;		/* needs log that is gone */
	const char *fault;			/* why there is no connection to it: a word; NULL: not known */
	const char *error;			/* ... and the error */
	const char *own_error;		/* why it has no connection to the queried node */
	bool		cannot_merge;
};

enum finding_column
{
	SUBJECT,
	FOUND_AT,
	ODD_NODES
};

struct cluster_state
{
	struct node_status status;	/* of the node that was asked */
	double		kept_bytes;		/* asynchronous cluster: of changes that somebody lacks */
	int			tolerated;		/* failures; see links_tolerance() */
	int			n;
	struct member_state member[MAX_NODE_ID];
	struct table *lost;			/* asynchronous cluster: tables with most conflicts; NULL: not read */
	const char *last_equal;		/* when the nodes were last found equal; NULL: never */
	struct table *findings;		/* unresolved results of comparisons; NULL before release 1.6 */
	int			old_major;		/* both are 0 unless a major upgrade is in progress */
	int			new_major;
	struct problems problems;
};

/* Errors are printed.  The problems lack those that only the other nodes know; see unreplicated_read(). */
extern enum mtm_exit cluster_state_read(const struct invocation *inv, PGconn *conn, int timeout_ms, struct cluster_state *state);

/* One sentence or two: can it serve, and who does not take part? */
extern const char *cluster_summary(const struct cluster_state *state);
/* A clause about this risk for a summary; NULL for NULL */
extern const char *risk_concern(const struct problem *risk);
/* How it is as an exit code; MTM_EXIT_OK: every node is online */
extern enum mtm_exit cluster_health(const struct cluster_state *state);
/* Does no other node know this one any more?  Only of one that is isolated. */
extern bool cluster_dropped(const struct cluster_state *state);

/* "2 and 3", "1, 2 and 3"; of the members for which that holds, *n of them */
extern const char *cluster_list(const struct cluster_state *state, bool (*is) (const struct member_state *m), int *n);

/* ---- legacy.c: for nodes without mtm.problems() ---- */

/* Returns an error message or NULL.  The login of conn is used to ask other nodes. */
extern const char *legacy_cluster_problems(struct problems *list, PGconn *conn, int timeout_ms, const struct cluster_state *state);
extern void legacy_local_problems(struct problems *list, PGconn *conn, int node, bool is_writer);
extern bool legacy_reports_differences(const struct node_status *status);

/* ---- differences.c ---- */

extern enum mtm_exit differences_read(PGconn *conn, int timeout_ms, struct cluster_state *state);
extern void differences_print(FILE *out, const struct cluster_state *state);
extern void differences_print_json(FILE *out, const struct cluster_state *state);

/* ---- major_upgrade.c ---- */

extern void major_upgrade_read(PGconn *conn, int timeout_ms, struct cluster_state *state);
/* Lists the upgraded nodes, which in an asynchronous cluster only a client can find out */
extern void major_upgrade_describe(struct cluster_state *state);
extern void major_upgrade_print_json(FILE *out, const struct cluster_state *state);

#endif							/* CLUSTER_STATE_H */
