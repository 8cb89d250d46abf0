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
#include "dependencies.h"		/* rows of pg_depend */
#include "freed_memory.h"		/* the C library is to keep it */
#include "injection.h"			/* places at which tests hold or fail a process */
#include "libraries.h"			/* ours in shared_preload_libraries */
#include "lock_scope.h"			/* releasing locks early */
#include "own_rights.h"			/* our tables in a user's session */
#include "pulse.h"				/* an alarm that does not depend on the time of day */
#include "release.h"				/* numbers of releases */
#include "row.h"				/* what SQL functions return */
#include "server_stop.h"		/* is it being shut down? */
#include "shared_area.h"		/* shared memory of other modules */
#include "socket_input.h"		/* has the client sent more? */
#include "steady_time.h"		/* a clock that is never set back */
#include "waits.h"				/* waiting for another process or node */
#include "worker_start.h"		/* dynamic background workers */

#endif							/* MTM_UTIL_H */
