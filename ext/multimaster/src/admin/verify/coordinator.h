/*-------------------------------------------------------------------------
 *
 * coordinator.h
 *		State of a comparison in the process that directs it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_VERIFY_COORDINATOR_H
#define MTM_VERIFY_COORDINATOR_H

#include "port/pg_bitutils.h"

#include "base/peer/peer.h"
#include "protocol.h"
#include "verify.h"

typedef struct MtmVerifySession
{
	char	   *conninfo;
	Oid			database;		/* InvalidOid for the home */
	MtmRemote  *conn;
	const MtmVerifyOptions *options;
	char	   *problem;		/* why it failed, or NULL */
	bool		transient;		/* the problem was caused by concurrent activity */
	bool		damaged;		/* the problem is corrupt data or an I/O error */
	TimestampTz reconnect_at;	/* no connection attempt before this steady time */
	double		progress;		/* of the running scan, 0 to 1 */
} MtmVerifySession;

struct MtmVerify
{
	MemoryContext context;
	MtmVerifyOptions options;
	MtmNodeSet	members;
	MtmVerifySession sessions[MTM_MAX_NODES + 1];
	MtmVerifySession marker;	/* commits the marks of a synchronous cluster, in the home */

	MtmNodeSet	marked;			/* sessions that hold the current mark */
	MtmNodeSet	excluded;		/* nodes that cannot read the current table */
	TimestampTz reuse_until;	/* further tables may use the mark until this steady time */
	char	   *exact_problem;	/* why writers could not be paused, or NULL */
};

/* The comparison of one table or slice, across all attempts */
typedef struct MtmComparison
{
	MtmVerify  *verify;
	MtmTableResult *result;
	const char *nspname;
	const char *relname;
	const char *start;			/* key range as array literals, or MTM_NO_BOUND */
	const char *stop;			/* NULL: not chosen yet */

	/* Asynchronous mode: sorted hashes of keys that differed while being changed */
	int64	   *undecided;		/* the first MTM_MAX_UNDECIDED of them */
	int64		n_undecided;
} MtmComparison;

#define MTM_NO_BOUND		"{}"
#define MTM_MAX_UNDECIDED	100000

static inline int
mtm_first_node(MtmNodeSet nodes)
{
	return pg_rightmost_one_pos32(nodes);
}

/* sessions.c */
extern bool mtm_session_connect(MtmVerify *verify, MtmVerifySession *session);
extern bool mtm_session_run(MtmVerify *verify, MtmVerifySession *session, const char *query);
extern void mtm_session_set_problem(MtmVerify *verify, MtmVerifySession *session, const char *problem);
extern void mtm_session_close(MtmVerifySession *session);

/* compare.c */
extern MtmNodeSet mtm_odd_nodes(const MtmVerify *verify, MtmNodeSet nodes, const int *variant);
extern bool mtm_definition_is_stable(MtmComparison *comparison);

/* drill_down.c */
extern bool mtm_drill_down(MtmComparison *comparison, const char *buckets);

/* relations.c */
extern int64 mtm_verify_relation_size(Oid relid);

#endif							/* MTM_VERIFY_COORDINATOR_H */
