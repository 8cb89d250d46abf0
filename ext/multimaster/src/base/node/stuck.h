/*-------------------------------------------------------------------------
 *
 * stuck.h
 *		Whether this node can apply the log at all, and what keeps it from it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_STUCK_H
#define MTM_STUCK_H

#include "postgres.h"

/* While the library is loaded */
extern void mtm_stuck_init(void);

/* Applier: it has failed, and tries again; or it will be started anew */
extern void mtm_stuck_note(const ErrorData *error);
/* Applier: it has got further, or there is nothing to apply */
extern void mtm_stuck_over(void);
/* Applier: its process ends */
extern void mtm_stuck_no_process(void);

/* Work that has made no progress for a while, as the watchdog sees it */
typedef struct MtmStall
{
	uint64		since_ms;		/* by the lease clock; 0 if there is none */
	bool		is_ddl;			/* another node's DDL before its commit, rather than the commit order */
	bool		is_stuck;		/* it will not end by itself */
	char		chain[512];		/* who waits for whom, as part of a sentence; names no user data */
	char		remedy[256];
} MtmStall;

/* For the watchdog.  Does nothing if it would have to wait. */
extern void mtm_stall_publish(const MtmStall *stall);
extern MtmStall mtm_stall(void);
/* "has applied nothing for 12 s: ...", to follow "Node" */
extern char *mtm_stall_text(const MtmStall *stall);

/* For longer than multimaster.apply_error_timeout; only while there is something to apply */
extern bool mtm_stuck_too_long(void);

/* Consensus worker: the disk of the Raft log has been full for so long, or 0.  Returns whether the node is stuck. */
extern bool mtm_stuck_log_full(uint64 full_ms);

/* What is wrong, as part of a sentence; and what to do, as sentences */
typedef struct MtmStuckCause
{
	long		seconds;		/* since the first failure */
	char	   *error;
	char	   *public_error;	/* without what only those may see who can log in */
	char	   *remedy;
} MtmStuckCause;

extern MtmStuckCause mtm_stuck_cause(void);

extern int	mtm_apply_error_timeout;	/* s; -1: never stuck */

#endif							/* MTM_STUCK_H */
