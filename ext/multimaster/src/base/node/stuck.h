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

/* Applier: its process runs, as long as this counts */
extern void mtm_stuck_show_pulse(void);
/* Consensus worker: does it?  By the clock that judges the silence of others (consensus/worker/clock.c) */
extern void mtm_stuck_watch_pulse(bool runs, uint64 now_ms);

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
