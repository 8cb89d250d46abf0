/*-------------------------------------------------------------------------
 *
 * waits.h
 *		What a process waits for, as pg_stat_activity shows it.
 *
 * docs/reference/wait-events.md describes each event.  Before PostgreSQL 17, an
 * extension cannot name its wait events, and all appear as "Extension".
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_WAITS_H
#define MTM_WAITS_H

typedef enum MtmWait
{
	MTM_WAIT_ADMIN,				/* an administrative function, such as a change of membership, to finish */
	MTM_WAIT_ALL_NODES,			/* the other nodes to apply a commit */
	MTM_WAIT_APPLY,				/* this node to apply earlier transactions */
	MTM_WAIT_COMMIT,			/* certification, a majority, and the position in the commit order */
	MTM_WAIT_DDL,				/* DDL on other nodes, or other DDL */
	MTM_WAIT_HOT_ROW,			/* the cluster-wide lock on a hot row */
	MTM_WAIT_IDLE,				/* work, in a background process */
	MTM_WAIT_LEADER,			/* the leader's answer to a strong read */
	MTM_WAIT_LOCK,				/* a cluster-wide lock */
	MTM_WAIT_MAINTENANCE,		/* an index build or table rewrite on the nodes */
	MTM_WAIT_PEER,				/* an answer from another node */
	MTM_WAIT_READ_LEASE,		/* the nodes with a read lease to learn of a commit */
	MTM_WAIT_RETRY,				/* the next attempt after a failure */
	MTM_WAIT_SEND,				/* room to send changes */
	MTM_WAIT_SEQUENCE,			/* a block of sequence values */
	MTM_WAIT_STARTUP,			/* the node to become ready */
	MTM_WAIT_THROTTLE,			/* flow control */
	MTM_WAIT_VERIFY,			/* a step of comparing the nodes */
	MTM_N_WAITS
} MtmWait;

/* In the shmem_startup_hook */
extern void mtm_waits_startup(void);
/* The wait_event_info for WaitLatch() and similar functions */
extern uint32 mtm_wait_event(MtmWait wait);
/* Sleep until somebody sets our latch (true), or for ms; the caller checks for interrupts */
extern bool mtm_nap(long ms, MtmWait wait);

#endif							/* MTM_WAITS_H */
