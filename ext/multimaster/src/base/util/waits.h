/*-------------------------------------------------------------------------
 *
 * waits.h
 *		The one way to wait for another process or node.
 *
 * A caller loops over its own condition, and sleeps with mtm_wait():
 *
 *		while (!worker_is_done())
 *			mtm_wait(1000, MTM_WAIT_APPLY,.pid = worker_pid);
 *
 * Each sleep publishes what it is for, and serves interrupts.  The view mtm.waits shows that, and the
 * watchdog follows it from process to process.  docs/reference/wait-events.md describes the events.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_WAITS_H
#define MTM_WAITS_H

#include "datatype/timestamp.h"
#include "storage/condition_variable.h"

typedef enum MtmWait
{
	MTM_WAIT_ADMIN,				/* an administrative function, such as a change of membership, to finish */
	MTM_WAIT_ALL_NODES,			/* the other nodes to apply a commit */
	MTM_WAIT_APPLY,				/* this node to apply earlier transactions */
	MTM_WAIT_COMMIT,			/* certification, a majority, and the position in the commit order */
	MTM_WAIT_DDL,				/* DDL on other nodes, or other DDL */
	MTM_WAIT_HOT_ROW,			/* the cluster-wide lock on a hot row */
	MTM_WAIT_IDLE,				/* work, in a background process */
	MTM_WAIT_INJECTION,			/* a test to release an injection point */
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

/* All fields but the first are optional */
typedef struct MtmWaitFor
{
	MtmWait		event;
	int			pid;			/* the process of this server that has to act */
	int			node;			/* the node that has to act */
	uint64		index;			/* the log entry that must be applied: on all nodes for MTM_WAIT_ALL_NODES, else here */

	/* With a condition variable, the caller ends its loop with ConditionVariableCancelSleep() */
	ConditionVariable *cv;
	pgsocket	socket;
	int			socket_events;
	bool		no_latch;		/* sleep for the whole time, which must be short */
	bool		hold_cancel;	/* serve only barriers, because the caller answers a cancel or termination itself */
	uint32		shown_as;		/* for pg_stat_activity, instead of the event */
} MtmWaitFor;

/* What other processes can see of a wait */
typedef struct MtmWaitState
{
	int			waiter;			/* its PID; 0 if it is not waiting */
	MtmWait		event;
	int			pid;
	int			node;
	uint64		index;
	TimestampTz since;			/* by mtm_steady_time() */
} MtmWaitState;

/* In the shmem_request_hook */
extern void mtm_waits_request(void);
/* In the shmem_startup_hook */
extern void mtm_waits_startup(void);

/* Sleeps for up to ms, or until woken.  The other arguments are an MtmWaitFor.  Returns the WL_* flags that ended it. */
#define mtm_wait(ms, ...)	mtm_sleep((ms), &(MtmWaitFor) {__VA_ARGS__})
extern int	mtm_sleep(long ms, const MtmWaitFor *what);
/* Wakes that process, and keeps it from sleeping in mtm_wait() for the next 150 microseconds.  Raises no error. */
extern void mtm_keep_awake(int procno);
/* The next sleep for this event begins a new wait.  Needed where one statement waits many times. */
extern void mtm_wait_restart(MtmWait event);
/* Publish a sleep that mtm_wait() cannot perform.  These raise no error, and neither may the sleep. */
extern void mtm_wait_begin(const MtmWaitFor *what);
extern void mtm_wait_end(void);
/* Never blocks, even if that process is frozen */
extern MtmWaitState mtm_wait_state(int procno);
/* The PID in this slot of the process array; 0 for a negative number */
extern int	mtm_pid_of(int procno);

extern const char *mtm_wait_name(MtmWait event);
/* The wait_event_info, for event loops and file I/O */
extern uint32 mtm_wait_event(MtmWait event);

/* A worker has no state in pg_stat_activity until its next task, so that jobs which end idle clients leave it alone */
extern void mtm_report_no_work(void);

/*
 * PostgreSQL stops the timer of statement_timeout before it commits, but that is when the other nodes execute a
 * transaction's DDL, with its tables locked.  These limit that to the timeout plus twice the time that the whole
 * transaction has taken here.  After stopping the timer, the caller checks for interrupts.
 */
extern void mtm_statement_timer_resume(void);
extern void mtm_statement_timer_stop(void);
/* The same limit, when another node repeats within the statement what has been done since the timer was started */
extern void mtm_statement_timer_restart(void);
/* That for transaction_timeout alone, which is still running when a commit begins.  The former includes it. */
extern void mtm_transaction_timer_restart(void);

#endif							/* MTM_WAITS_H */
