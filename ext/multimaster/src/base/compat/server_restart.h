/*-------------------------------------------------------------------------
 *
 * server_restart.h
 *		Restarts this server in place.
 *
 * The postmaster keeps its process ID, so systemd, a container runtime or any other supervisor
 * notices nothing.  A real request to stop always wins over a restart, whichever comes first.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_SERVER_RESTART_H
#define MTM_SERVER_RESTART_H

#include "postgres.h"

/* In the postmaster, once */
extern void mtm_server_restart_init(void);

/* Why this server cannot restart in place, or NULL */
extern const char *mtm_server_restart_obstacle(void);

/*
 * Requests a fast shutdown followed by a start, and returns at once; an obstacle is an ERROR.  Any child of the
 * postmaster may call it, also during recovery.  The configuration is not checked: with a bad one, the server stays down.
 */
extern void mtm_server_restart(void);

#endif							/* MTM_SERVER_RESTART_H */
