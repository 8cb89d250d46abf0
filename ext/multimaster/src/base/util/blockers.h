/*-------------------------------------------------------------------------
 *
 * blockers.h
 *		Finds the processes that wait, directly or indirectly, for a given process's heavyweight
 *		locks.
 *
 */
#ifndef MTM_BLOCKERS_H
#define MTM_BLOCKERS_H

#include "postgres.h"

/* Is process "pid" waiting for a lock of the current process, directly or through other waiters? */
extern bool mtm_waits_for_me(int pid);

/* Is process "pid" waiting for a lock of process "holder", directly or through other waiters? */
extern bool mtm_waits_for(int pid, int holder);

/* Returns a palloc'd array, indexed by pgprocno, that is true for each process that waits for "holder" */
struct PGPROC;
extern bool *mtm_waiters_of(const struct PGPROC *holder);

#endif							/* MTM_BLOCKERS_H */
