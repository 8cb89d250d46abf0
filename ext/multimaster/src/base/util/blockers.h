/*-------------------------------------------------------------------------
 *
 * blockers.h
 *		Who waits for this process?
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_BLOCKERS_H
#define MTM_BLOCKERS_H

#include "postgres.h"

/* Does that process wait for a lock of this one, if only through others? */
extern bool mtm_waits_for_me(int pid);
/* ... or for a lock of that other process? */
extern bool mtm_waits_for(int pid, int holder);
/* The same for all processes at once: a palloc'd array by pgprocno */
struct PGPROC;
extern bool *mtm_waiters_of(const struct PGPROC *holder);

#endif							/* MTM_BLOCKERS_H */
