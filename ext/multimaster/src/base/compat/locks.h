/*-------------------------------------------------------------------------
 *
 * locks.h
 *		The heavyweight locks of this process: the type of their list changed
 *		between PostgreSQL versions.
 *
 * To walk over them, with the partition's LWLock held:
 *
 *		mtm_foreach_my_lock(partition, proclock) { ... }
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_LOCKS_H
#define MTM_COMPAT_LOCKS_H

#include "storage/lock.h"
#include "storage/proc.h"

#if PG_VERSION_NUM >= 160000

static inline PROCLOCK *
mtm_my_lock_at(int partition, dlist_node *node)
{
	if (node == &MyProc->myProcLocks[partition].head)
		return NULL;
	return dlist_container(PROCLOCK, procLink, node);
}

static inline PROCLOCK *
mtm_first_my_lock(int partition)
{
	if (dlist_is_empty(&MyProc->myProcLocks[partition]))
		return NULL;
	return mtm_my_lock_at(partition, MyProc->myProcLocks[partition].head.next);
}

static inline PROCLOCK *
mtm_next_my_lock(int partition, PROCLOCK *lock)
{
	return mtm_my_lock_at(partition, lock->procLink.next);
}

/* From the newest to the oldest; "after" is NULL for the first */
static inline PROCLOCK *
mtm_older_my_lock(int partition, PROCLOCK *after)
{
	return mtm_my_lock_at(partition, after != NULL ? after->procLink.prev : MyProc->myProcLocks[partition].head.prev);
}

/* The holders and waiters of a lock; "after" is NULL for the first */
static inline PROCLOCK *
mtm_next_proclock(LOCK *lock, PROCLOCK *after)
{
	dlist_node *node = after != NULL ? after->lockLink.next : lock->procLocks.head.next;

	return node == &lock->procLocks.head ? NULL : dlist_container(PROCLOCK, lockLink, node);
}

/* Its waiters, in the order of the queue */
static inline PGPROC *
mtm_next_waiter(LOCK *lock, PGPROC *after)
{
	dlist_node *node = after != NULL ? after->links.next : lock->waitProcs.dlist.head.next;

	return node == &lock->waitProcs.dlist.head ? NULL : dlist_container(PGPROC, links, node);
}

#else

#include "storage/shmem.h"

static inline PGPROC *
mtm_next_waiter(LOCK *lock, PGPROC *after)
{
	return (PGPROC *) SHMQueueNext(&lock->waitProcs.links, after != NULL ? &after->links : &lock->waitProcs.links,
								   offsetof(PGPROC, links));
}

static inline PROCLOCK *
mtm_next_proclock(LOCK *lock, PROCLOCK *after)
{
	return (PROCLOCK *) SHMQueueNext(&lock->procLocks, after != NULL ? &after->lockLink : &lock->procLocks,
									 offsetof(PROCLOCK, lockLink));
}

static inline PROCLOCK *
mtm_next_my_lock_elem(int partition, SHM_QUEUE *elem)
{
	return (PROCLOCK *) SHMQueueNext(&MyProc->myProcLocks[partition], elem,
									 offsetof(PROCLOCK, procLink));
}

static inline PROCLOCK *
mtm_first_my_lock(int partition)
{
	return mtm_next_my_lock_elem(partition, &MyProc->myProcLocks[partition]);
}

static inline PROCLOCK *
mtm_next_my_lock(int partition, PROCLOCK *lock)
{
	return mtm_next_my_lock_elem(partition, &lock->procLink);
}

static inline PROCLOCK *
mtm_older_my_lock(int partition, PROCLOCK *after)
{
	SHM_QUEUE  *head = &MyProc->myProcLocks[partition];

	return (PROCLOCK *) SHMQueuePrev(head, after != NULL ? &after->procLink : head, offsetof(PROCLOCK, procLink));
}

#endif

#if PG_VERSION_NUM >= 170000
#define mtm_lock_held_by_me(tag, mode)	LockHeldByMe((tag), (mode), false)
#else
#define mtm_lock_held_by_me(tag, mode)	LockHeldByMe((tag), (mode))
#endif

/* Locks that others may move here from the fast path are weak ones */
#if PG_VERSION_NUM >= 160000
#define mtm_has_no_lock(partition)	dlist_is_empty(&MyProc->myProcLocks[partition])
#else
#define mtm_has_no_lock(partition)	SHMQueueEmpty(&MyProc->myProcLocks[partition])
#endif

#define mtm_foreach_proclock(lock, proclock) \
	for (PROCLOCK *proclock = mtm_next_proclock(lock, NULL); \
		 proclock != NULL; \
		 proclock = mtm_next_proclock(lock, proclock))

#define mtm_foreach_my_lock(partition, proclock) \
	for (PROCLOCK *proclock = mtm_first_my_lock(partition); \
		 proclock != NULL; \
		 proclock = mtm_next_my_lock(partition, proclock))

#endif							/* MTM_COMPAT_LOCKS_H */
