/*-------------------------------------------------------------------------
 *
 * server_stop.h
 *		Is this server being shut down?
 *
 * In mode "smart" the postmaster tells nobody while it waits for the last
 * client, except in its own file.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_SERVER_STOP_H
#define MTM_SERVER_STOP_H

#include "postgres.h"

/* Reads postmaster.pid: for a few times a second.  false where it cannot be read */
extern bool mtm_server_is_stopping(void);

#endif							/* MTM_SERVER_STOP_H */
