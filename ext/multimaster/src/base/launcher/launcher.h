/*-------------------------------------------------------------------------
 *
 * launcher.h
 *		Starts the background workers of each database on demand.
 *
 * The main function of such a worker looks like this:
 *
 *		mtm_launcher_connect(kind);
 *		do
 *			... whatever there is to do in MyDatabaseId ...
 *		while (mtm_launcher_idle(period));
 *		proc_exit(mtm_launcher_exit_code());
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_LAUNCHER_H
#define MTM_LAUNCHER_H

#include "base/node/node.h"

/* The least max_worker_processes with which a node can replicate several databases */
#define MTM_MIN_WORKER_PROCESSES	12

/* In order of priority */
typedef enum MtmWorkerKind
{
	MTM_WORKER_APPLIER,			/* one per database */
	MTM_WORKER_TRIAL,
	MTM_WORKER_SEQUENCES,		/* one per database; the postmaster starts the home's */
	MTM_WORKER_BUILDER,			/* likewise */
	MTM_WORKER_CLEANER,			/* one, in the home */
	MTM_WORKER_POOL,
	MTM_WORKER_VERIFIER,
	MTM_WORKER_SETUP_CHECK,
	MTM_WORKER_KINDS
} MtmWorkerKind;

typedef struct MtmLauncherStats
{
	int			processes;
	uint64		starts;
	uint64		evictions;
	int			recommended;	/* max_worker_processes that would avoid the recent evictions, or 0 */
} MtmLauncherStats;

extern void mtm_launcher_init(void);

/* For the consensus worker */
extern void mtm_launcher_tick(uint64 now_ms);
extern uint64 mtm_launcher_next_due(void);
/* Frees a slot for a short-lived worker that the consensus worker registers itself, and will soon try to again */
extern void mtm_launcher_make_room(void);

/* ---- asking for a worker; these take an LWLock, but neither wait nor raise errors ---- */

/*
 * Makes sure that a worker of this kind looks for work in that database after this call, and starts one if there is
 * none.  A worker that exits while it is busy is started again.
 */
extern void mtm_launcher_wake(MtmWorkerKind kind, Oid database);

/* The same, but starts a further worker if all are busy */
extern void mtm_launcher_add(MtmWorkerKind kind, Oid database);

/* Starts a further worker after that time, unless one is about to be started */
extern void mtm_launcher_schedule(MtmWorkerKind kind, Oid database, int delay_ms);

/* Starts a further worker now, with this argument, or returns false.  It is not started again. */
extern bool mtm_launcher_try(MtmWorkerKind kind, Oid database, int argument);

/* A running worker, or MTM_NO_PROC */
extern int	mtm_launcher_procno(MtmWorkerKind kind, Oid database);

/* The number of workers of this kind (or of all, for MTM_WORKER_KINDS), including those that are starting */
extern int	mtm_launcher_count(MtmWorkerKind kind);

/* The number of workers that fit in beside the permanent processes and parallel queries */
extern int	mtm_launcher_room(void);

extern MtmLauncherStats mtm_launcher_stats(void);

/* ---- waits; both serve interrupts ---- */

/* Until the database is no longer MTM_DB_UNPREPARED.  Returns false after timeout_ms. */
extern bool mtm_launcher_prepare(Oid database, long timeout_ms);

/*
 * Makes the workers leave a database, and waits briefly for that.  Busy ones finish their work first, unless
 * terminate is true.  The caller holds a lock on the database that keeps new processes out.
 */
extern void mtm_launcher_vacate(Oid database, bool terminate);

/* ---- in a worker ---- */

/* Replaces mtm_background_start().  Except in an applier, the database is ready afterwards. */
extern void mtm_launcher_connect(MtmWorkerKind kind);

/*
 * Sleeps for at most that long, outside a transaction.  Returns false if the worker must exit, because it was not
 * asked for in a long time, its slot or database is needed, or the node has left the cluster.
 */
extern bool mtm_launcher_idle(long ms);

/*
 * activity.c: outside the home, shows this process in pg_stat_activity without a database.  Also for the sessions
 * of other nodes.  Needs a transaction.
 */
extern void mtm_hide_database(void);

/* The worker got work by other means than mtm_launcher_wake() */
extern void mtm_launcher_note_use(void);

/* 1 if the postmaster is to start this process again, else 0 */
extern int	mtm_launcher_exit_code(void);

#endif							/* MTM_LAUNCHER_H */
