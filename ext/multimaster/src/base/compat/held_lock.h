/*-------------------------------------------------------------------------
 *
 * held_lock.h
 *		Asks whether this process holds a lock, without opening the relation.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_HELD_LOCK_H
#define MTM_COMPAT_HELD_LOCK_H

#include "postgres.h"

#include "miscadmin.h"
#include "storage/lock.h"

/* In exactly that mode */
static inline bool
mtm_holds_relation_lock(Oid relid, LOCKMODE mode)
{
	LOCKTAG		tag;

	SET_LOCKTAG_RELATION(tag, MyDatabaseId, relid);
#if PG_VERSION_NUM >= 170000
	return LockHeldByMe(&tag, mode, false);
#else
	return LockHeldByMe(&tag, mode);
#endif
}

#endif							/* MTM_COMPAT_HELD_LOCK_H */
