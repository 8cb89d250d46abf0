/*-------------------------------------------------------------------------
 *
 * extra_lock.h
 *		Locks that an applier needs although the origin did not hold them.
 *
 * A concurrent statement waits for the old transactions of all online nodes.  A node that it did not wait for
 * must abort its own instead, which takes a stronger lock.  The origin has allowed transactions to be prepared beside its
 * weaker one, and their COMMIT PREPARED may come later in the log, so the applier must never wait for them.
 *
 * X1. An extra lock ignores the locks with which prepared transactions read and write.  They run no further
 *	   statement, but the caller must preserve the rows that they have written.
 * X2. A transaction is never prepared with an extra lock, which would block later entries.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_EXTRA_LOCK_H
#define MTM_EXTRA_LOCK_H

#include "storage/lockdefs.h"

/* Like LockRelationOid(); in lockers.c */
extern void mtm_extra_lock(Oid relid, LOCKMODE mode);

#endif							/* MTM_EXTRA_LOCK_H */
