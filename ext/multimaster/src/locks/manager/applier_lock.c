/*-------------------------------------------------------------------------
 *
 * applier_lock.c
 *		A lock on a table for work that leaves its rows as they are, had
 *		without holding up the order for it and without starving.
 *
 * Waiting for it in PostgreSQL's queue alone would not do.  The applier queues
 * up behind the request; the request waits for a local transaction that has
 * written to the table; and that waits for its turn to commit, which comes after
 * what the applier is to apply.  Nobody would see this deadlock.  Giving way
 * each time would starve on a busy table.  So the applier is let through:
 *
 *	 state		who				what
 *	 FREE
 *	 ASKED		the requester	wants the table
 *	 PASSING	the applier		between two batches, has taken ROW EXCLUSIVE for its
 *								session: by PostgreSQL's rule it gets whatever it needs of
 *								this table ahead of those that wait for it
 *				the requester	now waits in the queue: local newcomers stand
 *								behind it, who was there before comes to his end
 *	 LEFT		the applier		between two batches, when it is the only one that the
 *								requester still waits for: lets go
 *	 FREE		the requester	has its lock
 *
 * F1. While somebody waits here the applier never waits for him, but in three
 *	   cases: it rolled back a batch in between, it applied a PREPARE
 *	   TRANSACTION, or DDL ahead in the queue waits for the applier's lock.
 *	   All of these end its session's lock.  Then he gives way after
 *	   multimaster.max_apply_delay (replication/changes/clear.c).
 * F2. While somebody works with the lock, the applier waits (replication/changes/clear.c).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "pgstat.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "storage/lock.h"
#include "utils/inval.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "base/compat/proc.h"
#include "lock.h"

#define LOOK_MS		20

typedef enum FenceState
{
	FENCE_FREE = 0,
	FENCE_ASKED,
	FENCE_PASSING,
	FENCE_LEFT
} FenceState;

typedef struct FenceShared
{
	slock_t		mutex;			/* protects all fields */
	FenceState	state;
	int			pid;			/* requester */
	int			procno;
	Oid			database;
	Oid			relid;
	LOCKMODE	mode;
} FenceShared;

static FenceShared *shared = NULL;

/* Applier: its session has ROW EXCLUSIVE on this table */
static Oid	passing = InvalidOid;

/* ---- the requester ---- */

static bool
change_state(FenceState from, FenceState to)
{
	bool		changed;

	SpinLockAcquire(&shared->mutex);
	changed = shared->pid == MyProcPid && shared->state == from;
	if (changed)
		shared->state = to;
	SpinLockRelease(&shared->mutex);
	return changed;
}

static bool
try_ask(Oid relid, LOCKMODE mode)
{
	bool		free;

	SpinLockAcquire(&shared->mutex);
	free = shared->state == FENCE_FREE;
	if (free)
	{
		shared->state = FENCE_ASKED;
		shared->pid = MyProcPid;
		shared->procno = mtm_my_procno;
		shared->database = MyDatabaseId;
		shared->relid = relid;
		shared->mode = mode;
	}
	SpinLockRelease(&shared->mutex);
	return free;
}

static void
forget(void)
{
	if (!change_state(FENCE_ASKED, FENCE_FREE) && !change_state(FENCE_PASSING, FENCE_FREE))
		(void) change_state(FENCE_LEFT, FENCE_FREE);
}

static void
forget_at_exit(int code, Datum arg)
{
	forget();
}

static bool
applier_works(void)
{
	return mtm_my_id() != 0 && !mtm_shared->disabled &&
		mtm_shared->applier_procno != MTM_NO_PROC;
}

void
mtm_applier_lock(Oid relid, LOCKMODE mode)
{
	static bool registered = false;
	LOCKTAG		tag;

	if (!registered)
	{
		before_shmem_exit(forget_at_exit, (Datum) 0);
		registered = true;
	}
	while (!try_ask(relid, mode))
		mtm_wait(LOOK_MS, MTM_WAIT_MAINTENANCE);
	PG_TRY();
	{
		mtm_wake_procno(mtm_shared->applier_procno);
		for (;;)
		{
			bool		asked;

			SpinLockAcquire(&shared->mutex);
			asked = shared->state == FENCE_ASKED;
			SpinLockRelease(&shared->mutex);
			if (!asked || !applier_works())
				break;
			mtm_wait(LOOK_MS, MTM_WAIT_MAINTENANCE,.pid = mtm_pid_of(mtm_shared->applier_procno));
		}
		SET_LOCKTAG_RELATION(tag, MyDatabaseId, relid);
		(void) LockAcquire(&tag, mode, true, false);
	}
	PG_FINALLY();
	{
		forget();
	}
	PG_END_TRY();
	AcceptInvalidationMessages();
}

void
mtm_applier_unlock(Oid relid, LOCKMODE mode)
{
	LOCKTAG		tag;

	SET_LOCKTAG_RELATION(tag, MyDatabaseId, relid);
	(void) LockRelease(&tag, mode, true);
}

/* ---- the applier ---- */

bool
mtm_applier_lock_is_asked(void)
{
	return *(volatile FenceState *) &shared->state != FENCE_FREE || OidIsValid(passing);
}

Oid
mtm_applier_lock_database(void)
{
	const volatile FenceShared *now = shared;

	return now->state == FENCE_ASKED ? now->database : InvalidOid;
}

static void
let_go(void)
{
	LOCKTAG		tag;

	SET_LOCKTAG_RELATION(tag, MyDatabaseId, passing);
	passing = InvalidOid;
	(void) LockRelease(&tag, RowExclusiveLock, true);
}

static void
lost(void)
{
	SpinLockAcquire(&shared->mutex);
	if (shared->state == FENCE_PASSING && shared->database == MyDatabaseId)
		shared->state = FENCE_LEFT;
	SpinLockRelease(&shared->mutex);
}

void
mtm_applier_lock_lost(void)
{
	if (!OidIsValid(passing))
		return;
	passing = InvalidOid;
	lost();
}

void
mtm_applier_lock_leave(void)
{
	if (!OidIsValid(passing))
		return;
	let_go();
	lost();
}

/* Does my lock block a process that is ahead of the requester in the queue? */
static bool
blocks_earlier_waiter(const BlockedProcsData *data)
{
	for (int i = 0; i < data->nlocks; i++)
	{
		const LockInstanceData *lock = &data->locks[i];

		if (lock->waitLockMode == NoLock || !DoLockModesConflict(lock->waitLockMode, RowExclusiveLock))
			continue;
		for (int ahead = 0; ahead < data->npids; ahead++)
		{
			if (data->waiter_pids[ahead] == lock->pid)
				return true;
		}
	}
	return false;
}

/* Does the requester wait for nobody but me, or behind somebody who waits for me? */
static bool
must_let_go(int pid, LOCKMODE mode)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "multimaster fence",
												  ALLOCSET_SMALL_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	BlockedProcsData *data = GetBlockerStatusData(pid);
	bool		result = data->nprocs == 1;

	for (int i = 0; result && i < data->nlocks; i++)
	{
		const LockInstanceData *lock = &data->locks[i];
		LOCKMASK	conflicts = GetLockTagsMethodTable(&lock->locktag)->conflictTab[mode];

		if (lock->locktag.locktag_type != LOCKTAG_RELATION || lock->locktag.locktag_field2 != passing)
			result = false;		/* it waits for something else */
		else if (lock->pid != pid && lock->pid != MyProcPid && (lock->holdMask & conflicts))
			result = false;
	}
	if (data->npids > 0)
		result = blocks_earlier_waiter(data);
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
	return result;
}

/* Between two batches.  Returns how long the applier may sleep. */
long
mtm_applier_lock_serve(long idle_ms, bool may_lock)
{
	static TimestampTz looked_at = 0;
	FenceShared now;
	LOCKTAG		tag;

	if (!mtm_applier_lock_is_asked())
		return idle_ms;
	/* a look takes all partitions of the lock table */
	if (!TimestampDifferenceExceeds(looked_at, mtm_steady_time(), LOOK_MS))
		return LOOK_MS;
	looked_at = mtm_steady_time();
	SpinLockAcquire(&shared->mutex);
	now = *shared;
	SpinLockRelease(&shared->mutex);

	if (OidIsValid(passing))
	{
		if (now.state != FENCE_PASSING || now.database != MyDatabaseId || now.relid != passing)
			let_go();			/* it was given up */
		else if (must_let_go(now.pid, now.mode))
		{
			let_go();
			lost();
		}
	}
	else if (now.state == FENCE_ASKED && now.database == MyDatabaseId && may_lock)
	{
		/* somebody else keeps writers out: then later */
		SET_LOCKTAG_RELATION(tag, MyDatabaseId, now.relid);
		if (LockAcquire(&tag, RowExclusiveLock, true, true) != LOCKACQUIRE_NOT_AVAIL)
		{
			bool		still;

			passing = now.relid;
			SpinLockAcquire(&shared->mutex);
			still = shared->state == FENCE_ASKED && shared->pid == now.pid &&
				shared->relid == now.relid;
			if (still)
				shared->state = FENCE_PASSING;
			SpinLockRelease(&shared->mutex);
			if (still)
				mtm_wake_procno(now.procno);
			else
				let_go();
		}
	}
	return LOOK_MS;
}

/* ---- start ---- */

static void
init_memory(void *memory)
{
	shared = memory;
	SpinLockInit(&shared->mutex);
}

void
mtm_applier_lock_init(void)
{
	mtm_shared_area_add("multimaster fence", sizeof(FenceShared), 0, init_memory);
}
