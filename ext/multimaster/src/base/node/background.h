/*-------------------------------------------------------------------------
 *
 * background.h
 *		What the background workers that run in the replicated database share.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_BACKGROUND_H
#define MTM_BACKGROUND_H

#include "postgres.h"

#include "base/util/util.h"

typedef struct MtmBackgroundSetting
{
	const char *name;
	const char *value;
} MtmBackgroundSetting;

/*
 * Signals; the wait until this server is a node, at any length; the connection;
 * settings on which no such process may depend.  SIGTERM ends the process
 * from here on.
 */
extern void mtm_background_start(void);

/* Its first and last step, for a worker in any database */
extern void mtm_background_handle_signals(void);
extern void mtm_background_connect(Oid database);
/* Settings of the session, whatever postgresql.conf says about them */
extern void mtm_background_set(const MtmBackgroundSetting *settings, int n);
/* Between two transactions: a new postgresql.conf, invalidations */
extern void mtm_background_housekeeping(void);
/* Sleep until woken, and do that; false: nobody did, for this time */
extern bool mtm_background_sleep(long ms, MtmWait wait);

#endif							/* MTM_BACKGROUND_H */
