/*-------------------------------------------------------------------------
 *
 * old_lockers.h
 *		How an applier replays the waits of a concurrent statement.
 *
 * Such a statement waits for the old transactions of all online nodes.  A node that it did not wait for has to get rid of its own.
 * Its applier cannot just wait, because they can only commit later in the log.
 *
 * X1. The applier takes no stronger lock than the origin held, so it neither blocks nor aborts newer transactions.
 * X2. It never waits for a prepared transaction.  Those run no further statement, but the caller must preserve
 *	   the rows that they have written.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_OLD_LOCKERS_H
#define MTM_OLD_LOCKERS_H

#include "storage/lockdefs.h"

/* Like WaitForLockers(), but aborts them as any blocker of the applier.  Set by replication/changes/clear.c. */
extern void (*mtm_end_old_lockers) (Oid relid, LOCKMODE mode);

/* Locks a dead index in order to drop it, whatever prepared transactions have used it */
extern void mtm_lock_dead_index(Oid index);

#endif							/* MTM_OLD_LOCKERS_H */
