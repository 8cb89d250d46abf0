/*-------------------------------------------------------------------------
 *
 * util.h
 *		Utilities that need only PostgreSQL, and nothing of the cluster.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_UTIL_H
#define MTM_UTIL_H

#include "attempt.h"			/* catching an error in a subtransaction */
#include "blockers.h"			/* who waits for this process? */
#include "freed_memory.h"		/* the C library is to keep it */
#include "libraries.h"			/* ours in shared_preload_libraries */
#include "lock_scope.h"			/* releasing locks early */
#include "own_rights.h"			/* our tables in a user's session */
#include "pulse.h"				/* an alarm that does not depend on the time of day */
#include "release.h"				/* numbers of releases */
#include "row.h"				/* what SQL functions return */
#include "server_stop.h"		/* is it being shut down? */
#include "shared_area.h"		/* shared memory of other modules */
#include "socket_input.h"		/* has the client sent more? */
#include "waits.h"				/* wait events */
#include "worker_start.h"		/* dynamic background workers */

#endif							/* MTM_UTIL_H */
