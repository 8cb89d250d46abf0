/*-------------------------------------------------------------------------
 *
 * lock_levels.c
 *		Locks that a session holds both for itself and for its transaction.
 *
 * PREPARE TRANSACTION fails if there is one, when the log has decided already; so
 * it has to be known before.  PostgreSQL tells nobody who in a session owns a
 * lock.  What can be done is to release it in the name of an owner: that fails if
 * the owner does not have it.  The lock itself is never let go, because a
 * second reference is taken first.
 *
 * Only advisory locks outlive their transaction.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "storage/lock.h"
#include "utils/resowner.h"

#include "lock.h"

/* Does the session (or else the transaction) own this lock that we hold? */
static bool
owned_by(const LOCKTAG *tag, LOCKMODE mode, bool session)
{
	bool		owned;

	/* we have it: no wait, and nobody else notices */
	(void) LockAcquire(tag, mode, !session, true);
	owned = LockRelease(tag, mode, session);
	if (owned)
		(void) LockAcquire(tag, mode, session, true);
	(void) LockRelease(tag, mode, !session);
	return owned;
}

static bool
at_both_levels(const LOCKTAG *tag, LOCKMASK modes)
{
	bool		session = false;
	bool		transaction = false;

	for (LOCKMODE mode = AccessShareLock; mode <= AccessExclusiveLock; mode++)
	{
		if ((modes & LOCKBIT_ON(mode)) == 0)
			continue;
		session |= owned_by(tag, mode, true);
		transaction |= owned_by(tag, mode, false);
	}
	return session && transaction;
}

bool
mtm_transaction_owns_lock(const LOCKTAG *tag, LOCKMODE mode)
{
	ResourceOwner save = CurrentResourceOwner;
	bool		owned;

	CurrentResourceOwner = TopTransactionResourceOwner;
	mtm_warnings_off(true);
	owned = owned_by(tag, mode, false);
	mtm_warnings_off(false);
	CurrentResourceOwner = save;
	return owned;
}

bool
mtm_locks_at_both_levels(void)
{
	LockData   *locks = GetLockStatusData();
	ResourceOwner save = CurrentResourceOwner;
	bool		found = false;

	CurrentResourceOwner = TopTransactionResourceOwner;
	mtm_warnings_off(true);
	for (int i = 0; i < locks->nelements && !found; i++)
	{
		const LockInstanceData *lock = &locks->locks[i];

		if (lock->pid == MyProcPid && lock->holdMask != 0 &&
			lock->locktag.locktag_type == LOCKTAG_ADVISORY)
			found = at_both_levels(&lock->locktag, lock->holdMask);
	}
	mtm_warnings_off(false);
	CurrentResourceOwner = save;
	return found;
}
