/*-------------------------------------------------------------------------
 *
 * verify.h
 *		Comparing the nodes of a cluster while it is in use.
 *
 * One process, the coordinator, opens a session on every node, including its
 * own.  The sessions take corresponding snapshots (a "mark") and scan in
 * parallel.  README.md explains the method.
 *
 * V1. No commit waits for a comparison or fails because of one.  A session holds
 *	   table locks only for a few milliseconds at a time.
 * V2. The verdict is "same" only if every node was read completely.
 * V3. A snapshot does not protect against DDL.  If a table was rewritten,
 *	   truncated or altered after the mark, it is compared again at a new mark.
 * V4. A difference is reported only if a second mark shows it too, and the text
 *	   of the values differs.  Results contain rows, so they are for superusers.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_VERIFY_H
#define MTM_VERIFY_H

#include "postgres.h"

#include "access/xact.h"
#include "libpq-fe.h"
#include "nodes/pg_list.h"
#include "utils/snapshot.h"

#include "base/node/node.h"
#include "record.h"

/* A set of node IDs */
typedef uint32 MtmNodeSet;

#define MTM_NODE_BIT(id)	((MtmNodeSet) 1 << (id))
#define mtm_foreach_node(id, set) \
	for (int id = 1; id <= MTM_MAX_NODES; id++) \
		if (((set) & MTM_NODE_BIT(id)) != 0)

typedef enum MtmVerdict
{
	MTM_VERDICT_SAME,
	MTM_VERDICT_DIFFERS,
	MTM_VERDICT_NOT_COMPARED
} MtmVerdict;

/* A key under which the nodes hold different rows, or a row in the wrong partition */
typedef struct MtmRowDifference
{
	const char *relation;		/* qualified and quoted */
	bool		misplaced;		/* violates the partition constraint on odd_nodes */
	int			n_keys;			/* without a key, all columns */
	char	  **key_columns;
	char	  **key_values;		/* complete text; NULL for a null */
	MtmNodeSet	nodes;			/* those compared */
	MtmNodeSet	odd_nodes;		/* those outside the majority; all, if there is none */
	int64		copies[MTM_MAX_NODES + 1];	/* rows with this key */
	int			variant[MTM_MAX_NODES + 1]; /* lowest node that has the same rows */
	int			n_columns;		/* columns that differ */
	char	  **columns;
	char	  **values[MTM_MAX_NODES + 1];	/* abbreviated; NULL without a row */
} MtmRowDifference;

typedef struct MtmVerifyOptions
{
	int			rate;			/* kB per second on each node; 0: no limit */
	bool		exact;			/* asynchronous mode: writers may be paused for a mark */
	int64		max_rows;		/* calls of on_difference for each table; -1: no limit */

	/* Both are optional, and run in a short-lived memory context */
	void		(*on_difference) (const MtmRowDifference *difference, void *arg);
	void		(*on_progress) (double fraction_of_table, void *arg);
	void	   *arg;
} MtmVerifyOptions;

typedef struct MtmTableResult
{
	char	   *relation;		/* qualified and quoted */
	MtmVerdict	verdict;
	MtmNodeSet	nodes;			/* those compared; equal unless the verdict is "differs" */
	MtmNodeSet	odd_nodes;
	int64		rows;			/* on the node that has the most */
	int64		differences;	/* all of them, regardless of max_rows */
	char	   *detail;			/* what was not compared, and why; or NULL */
	char	   *resume_at;		/* start of the next slice; NULL after the last */
} MtmTableResult;

typedef struct MtmVerify MtmVerify;

/* ---- the coordinator's sessions (sessions.c) ---- */

/*
 * The first mark opens the sessions.  They end with mtm_verify_end(), or when the current
 * memory context is reset.  All calls need a transaction, but not the same one.
 */
extern MtmVerify *mtm_verify_begin(const MtmVerifyOptions *options);
extern void mtm_verify_end(MtmVerify *verify);

/* All data nodes of the cluster, reachable or not */
extern MtmNodeSet mtm_verify_members(const MtmVerify *verify);

/*
 * Runs a statement in parallel on those of the nodes that hold the mark, and returns
 * the ones where it succeeded.  The others are left out until the next mark.
 */
extern MtmNodeSet mtm_verify_run(MtmVerify *verify, MtmNodeSet nodes, const char *query,
								 int n_params, const char *const *params);

/* Valid until the next statement on that node; do not clear it */
extern const PGresult *mtm_verify_result(const MtmVerify *verify, int node);

/* Did a node fail because of concurrent activity, so that a new mark might help? */
extern bool mtm_verify_should_retry(const MtmVerify *verify);

/* "node 3: ..." for each node that is left out; NULL if there is none */
extern char *mtm_verify_problems(const MtmVerify *verify);

/* ---- marks (mark.c) ---- */

/*
 * Takes new snapshots, and returns the nodes that have one.  In a synchronous cluster
 * they are always at one log index.  In an asynchronous one, only a mark taken with
 * "confirm" can prove a difference, and only in what has not changed since the mark.
 */
extern MtmNodeSet mtm_verify_mark(MtmVerify *verify, bool confirm);

/* Releases the snapshots, for example before a pause */
extern void mtm_verify_release(MtmVerify *verify);

/* ---- tables (relations.c, compare.c) ---- */

/* OIDs of all relations whose rows are compared, in ascending order */
extern List *mtm_verify_relations(void);

/* The same for relations that a user has named, with their partitions */
extern List *mtm_verify_expand(List *relids);

/* Returns false if the relation is gone, or is not compared */
extern bool mtm_verify_relation_name(Oid relid, const char **nspname, const char **relname);

/* Returns false if the table has been dropped.  Takes marks as needed. */
extern bool mtm_verify_table(MtmVerify *verify, Oid relid, MtmTableResult *result);

/*
 * The same for about "bytes" of the table, starting at an earlier result's resume_at, or
 * at NULL.  A table without a key is a single slice.  Releases the snapshots.
 */
extern bool mtm_verify_slice(MtmVerify *verify, Oid relid, const char *start, int64 bytes,
							 MtmTableResult *result);

/* ---- wording of results (report.c) ---- */

extern const char *mtm_verdict_name(MtmVerdict verdict);

/* "node 3", "nodes 1 and 2" */
extern char *mtm_node_set_text(MtmNodeSet nodes);

/* "A on node 3, B on nodes 1 and 2" from a phrase for each node, the odd nodes first */
extern char *mtm_describe_by_node(const char *const *phrases, MtmNodeSet nodes, MtmNodeSet odd);

/* "(id)=(1)" */
extern char *mtm_difference_key(const MtmRowDifference *difference);

/* "account is 'a' on node 3, 'b' on nodes 1 and 2" */
extern char *mtm_difference_text(const MtmRowDifference *difference);

/* Under these, equal values have equal text, which can be read back.  The last name is NULL. */
typedef struct MtmTextSetting
{
	const char *name;
	const char *value;
} MtmTextSetting;

extern const MtmTextSetting mtm_text_settings[];

/* ---- in a node's session (snapshot.c) ---- */

/* The snapshot of the current mark; use it with PushCopiedSnapshot() */
extern Snapshot mtm_verify_snapshot(void);

/* Raises an error unless a superuser calls in a replicated database of a node */
extern void mtm_verify_check_caller(void);

/* Promises that this transaction will not use a newer index with its present snapshots */
extern void mtm_verify_unblock_index_builds(void);

/* For _PG_init() and hooks.c */
extern void mtm_verify_init(void);
extern void mtm_verify_transaction(XactEvent event);

#endif							/* MTM_VERIFY_H */
