/*-------------------------------------------------------------------------
 *
 * predicate.h
 *		What PostgreSQL knows about this process's SERIALIZABLE transaction.
 *
 * The lists are only tested for being empty, which needs no lock.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_PREDICATE_H
#define MTM_COMPAT_PREDICATE_H

#include "storage/predicate.h"
#include "storage/predicate_internals.h"

#if PG_VERSION_NUM >= 160000
#define mtm_sxact_list_is_empty(list)	dlist_is_empty(list)
#else
#define mtm_sxact_list_is_empty(list)	SHMQueueEmpty(list)
#endif

/* Has it read a table?  With a safe snapshot, PostgreSQL does not keep track. */
static inline bool
mtm_sxact_may_have_read(void)
{
	SERIALIZABLEXACT *sxact = ShareSerializableXact();

	return sxact == InvalidSerializableXact || !mtm_sxact_list_is_empty(&sxact->predicateLocks);
}

/* Has it a read/write dependency with another transaction, in either direction? */
static inline bool
mtm_sxact_has_dependencies(void)
{
	SERIALIZABLEXACT *sxact = ShareSerializableXact();

	return sxact != InvalidSerializableXact &&
		(!mtm_sxact_list_is_empty(&sxact->outConflicts) || !mtm_sxact_list_is_empty(&sxact->inConflicts) ||
		 (sxact->flags & (SXACT_FLAG_SUMMARY_CONFLICT_IN | SXACT_FLAG_SUMMARY_CONFLICT_OUT)) != 0);
}

#endif							/* MTM_COMPAT_PREDICATE_H */
