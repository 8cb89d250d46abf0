/*-------------------------------------------------------------------------
 *
 * cluster_state.h
 *		All that "mtm status" tells of a cluster, as one of its nodes sees it.
 *
 *	 cluster_state.c	reads it from that node
 *	 cluster_problems.c	what is wrong, and the command that mends it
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

struct member_state
{
	int			id;
	const char *name;			/* NULL: it has none */
	const char *kind;			/* node, learner, referee */
	const char *state;			/* as it says itself; "unknown" when it is not connected */
	const char *service;		/* active, draining, out; NULL: never heard */
	const char *conninfo;		/* without its password */
	bool		connected;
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
	bool		stopped;		/* at a transaction that it cannot apply */
	bool		quarantined;	/* because its data might differ */
	bool		apply_failures; /* triggers or invalid indexes have failed there */
	bool		overwritten;	/* it has unacknowledged rows in mtm.differences */
	const char *fault;			/* why there is no connection to it: a word; NULL: not known */
	const char *error;			/* ... and the error */
	const char *merge_error;	/* see cluster_merge_error() */
};

struct cluster_state
{
	struct node_status status;	/* of the node that was asked */
	double		kept_bytes;		/* asynchronous cluster: of changes that somebody lacks */
	int			n;
	struct member_state member[MAX_NODE_ID];
	struct table *lost;			/* asynchronous cluster: tables with most conflicts; NULL: not read */
	const char *last_equal;		/* when the nodes were last found equal; NULL: never */
	struct table *findings;		/* unresolved results of comparisons; NULL before release 1.6 */
	struct table *mismatches;	/* where the nodes are not set up alike; NULL before release 1.6 */
	int			old_major;		/* both are 0 unless a major upgrade is in progress */
	int			new_major;
	bool		rebuilding;		/* a node is missing because it is being rebuilt */
	bool		wal_at_risk;	/* see struct wal_consumers */
	bool		differs;		/* there is a finding, or rows were overwritten */
};

/* Errors are printed */
extern enum mtm_exit cluster_state_read(PGconn *conn, int timeout_ms, struct cluster_state *state);

/* One sentence or two: can it serve, and who does not take part? */
extern const char *cluster_summary(const struct cluster_state *state);
/* How it is as an exit code; MTM_EXIT_OK: every node is online */
extern enum mtm_exit cluster_health(const struct cluster_state *state);
/* What keeps a node of an asynchronous cluster from merging, in its own words; NULL: nothing */
extern const char *cluster_merge_error(const struct node_status *status);
/* What a node says of itself ("Node is ...", "Node has ..."), with its number and state */
extern const char *cluster_node_words(const struct node_status *status);
/* Does no other node know this one any more?  Only of one that is isolated. */
extern bool cluster_dropped(const struct cluster_state *state);

/*
 * Rows of node, problem and remedy; node is null for what concerns all.  conn leads
 * to the node that was asked, whose login is used to ask others.
 */
extern struct table *cluster_problems(const struct invocation *inv, PGconn *conn, const struct cluster_state *state);
extern struct table *problems_new(void);
extern void problems_print(FILE *out, const struct table *problems);

/* "2 and 3", "1, 2 and 3"; of the members for which that holds, *n of them */
extern const char *cluster_list(const struct cluster_state *state, bool (*is) (const struct member_state *m), int *n);

/* ---- differences.c; "target" is the options that select the cluster, for remedies ---- */

extern enum mtm_exit differences_read(PGconn *conn, int timeout_ms, struct cluster_state *state);
extern void differences_add_problems(const struct cluster_state *state, const char *target, struct table *problems);
/* NULL unless the node is stopped or quarantined */
extern const char *differences_resume_command(const struct member_state *m, const char *target);
extern void differences_print(FILE *out, const struct cluster_state *state);
extern void differences_print_json(FILE *out, const struct cluster_state *state);

/* ---- major_upgrade.c ---- */

extern void major_upgrade_read(PGconn *conn, int timeout_ms, struct cluster_state *state);
extern void major_upgrade_add_problem(const struct cluster_state *state, const char *target, struct table *problems);
/* Do clients use only the other version at present? */
extern bool major_upgrade_drains(const struct cluster_state *state, const struct member_state *m);
extern void major_upgrade_print_json(FILE *out, const struct cluster_state *state);

#endif							/* CLUSTER_STATE_H */
