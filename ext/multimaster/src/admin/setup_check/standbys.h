/*-------------------------------------------------------------------------
 *
 * standbys.h
 *		Physical standbys that are registered with the cluster.
 *
 * Nodes that were copied from each other share a system identifier, and often a timeline number, so
 * PostgreSQL cannot tell their WAL apart.  A "history" does: it is the number of a timeline and the
 * MD5 hash of its history file.  A registered standby names its history when it connects.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_STANDBYS_H
#define MTM_STANDBYS_H

#include "access/xlogdefs.h"
#include "nodes/pg_list.h"

typedef enum MtmStandbyState
{
	MTM_STANDBY_FOLLOWS,
	MTM_STANDBY_ORPHANED,
	MTM_STANDBY_DISCONNECTED,
	MTM_STANDBY_FROZEN,
	MTM_STANDBY_BEHIND
} MtmStandbyState;

typedef struct MtmStandby
{
	char		name[NAMEDATALEN];
	int			source;
	int			delay_ms;		/* its recovery_min_apply_delay */
	MtmStandbyState state;
	uint64		connected_ms;	/* when it was last seen connected */
	XLogRecPtr	replayed;
	uint64		replayed_ms;	/* when it last advanced, or had nothing to do */
	XLogRecPtr	goal;			/* where the WAL ended at goal_ms */
	uint64		goal_ms;
} MtmStandby;

/* ---- standbys.c: on a node ---- */
extern void mtm_standbys_init(void);
/* The results of the last check, as MtmStandby */
extern List *mtm_standbys(void);
extern bool mtm_standbys_are_due(void);
/* Needs a transaction in the home */
extern void mtm_standbys_check(void);
/* Updates the state from one observation */
extern void mtm_standby_observe(MtmStandby *standby, bool connected, XLogRecPtr end, XLogRecPtr replayed);
/* FATAL if the options of a replication connection name another history than this server's, or a history of a dropped node */
extern void mtm_standby_admit(const char *options);
/* For every tick of the HTTP worker.  A standby that stayed connected to a dropped node would pass its health checks. */
extern void mtm_standbys_disconnect_if_dropped(void);

/* ---- standby_self.c: on the standby ---- */
/* In the postmaster, before anything is sized by these settings */
extern void mtm_standby_raise_settings(void);
/* The HTTP worker calls the former at every tick.  The latter then says why health checks must fail, or returns NULL. */
extern void mtm_standby_poll(void);
extern const char *mtm_standby_trouble(void);

#define MTM_HISTORY_OPTION "mtm.history="

#endif							/* MTM_STANDBYS_H */
