/*-------------------------------------------------------------------------
 *
 * lockers.c
 *		For whom a process holds its locks, and who may pass them.
 *
 * A cluster-wide table lock is a real lock on every node (../tables).  To pass it, a waiter is granted
 * its lock although the two conflict, as PostgreSQL does within a parallel group.  That is safe only while
 * one of them does not access the table:
 *
 * L1. A proxy never accesses it, so appliers may always pass a proxy.
 * L2. A provisional lock is not in use yet, so anybody may pass it.  Appliers do so at once, and
 *	   sessions in order to resolve a deadlock.
 * L3. A lock stops being provisional only while nobody else has a conflicting lock in use.  The
 *	   lock's partition is locked for this test, and for passing.
 * L4. Proxies and early appliers that work for the same session do not exclude each other.
 * L5. A statement takes some locks by itself, and they are confirmed only before it touches the table's
 *	   rows (../tables/observe.c).  Until then appliers may pass them in order to change rows.  The session
 *	   lists the locks that are in use; once that list is full, all count as being in use.
 * L6. The merge of an asynchronous cluster checks foreign keys, and DDL waits for the merge.  So it may read
 *	   the committed rows of any table until the DDL begins to commit.
 * L7. A prepared transaction has finished its accesses, so an applier passes it to drop a dead index (old_lockers.h).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/lmgr.h"
#include "storage/spin.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "base/compat/locks.h"
#include "base/compat/proc.h"
#include "claims_private.h"
#include "old_lockers.h"

#define MAX_IN_USE		512
#define READ_LOCKS		(LOCKBIT_ON(AccessShareLock) | LOCKBIT_ON(RowShareLock))

/* The wait that the deadlock check across nodes has last ended with an error */
typedef struct EndedWait
{
	LOCKTAG		tag;
	LOCKMODE	mode;
	int			node;			/* of the session that held the lock, or 0 if that was a session of this node */
	int			pid;			/* of the holder on this node, or 0 if there was none */
} EndedWait;

/* L5 */
typedef struct InUse
{
	slock_t		mutex;
	int			n;
	volatile Oid outdated;		/* see mtm_locker_take_outdated() */
	volatile bool passes_prepared;	/* L7 */
	EndedWait	deadlock;		/* written while the process waits */
	Oid			relid[MAX_IN_USE];
	uint8		mode[MAX_IN_USE];
} InUse;

void		(*mtm_end_old_lockers) (Oid relid, LOCKMODE mode) = NULL;

typedef struct Lockers
{
	slock_t		mutex;
	int			n_active;
	MtmLocker	locker[FLEXIBLE_ARRAY_MEMBER];	/* by pgprocno */
} Lockers;

static Lockers *shared = NULL;
static InUse *in_use = NULL;	/* by pgprocno */
static MtmLocker me;
static bool has_entry = false;

/* ---- what a process says about itself ---- */

static bool
is_passable(const MtmLocker *locker)
{
	return locker->role == MTM_LOCKER_PROXY || OidIsValid(locker->relid) || locker->defers || locker->admits_reads;
}

static bool
is_active(const MtmLocker *locker)
{
	return is_passable(locker) || locker->builders != 0 || locker->has_tables || locker->builds;
}

static void
publish(void)
{
	MtmLocker  *entry = &shared->locker[mtm_my_procno];
	bool		first;

	SpinLockAcquire(&shared->mutex);
	first = shared->n_active == 0 && is_active(&me);
	shared->n_active += (int) is_active(&me) - (int) is_active(entry);
	*entry = me;
	SpinLockRelease(&shared->mutex);
	if (first)
		mtm_wake_worker();
}

static void
forget_at_exit(int code, Datum arg)
{
	me = (MtmLocker) {0};
	publish();
	in_use[mtm_my_procno].n = 0;
	in_use[mtm_my_procno].passes_prepared = false;
}

static void
prepare_entry(void)
{
	if (!has_entry)
		on_shmem_exit(forget_at_exit, 0);
	has_entry = true;
	mtm_involved = true;
}

void
mtm_locker_set_role(MtmLockerRole role, int node, int owner)
{
	prepare_entry();
	me = (MtmLocker) {.role = role,.node = node,.owner = owner};
	publish();
}

void
mtm_locker_set_holder(bool has_tables)
{
	me.has_tables = has_tables;
	publish();
}

void
mtm_locker_set_building(bool builds)
{
	me.builds = builds;
	publish();
}

void
mtm_locker_set_deferring(bool defers)
{
	if (defers == me.defers)
		return;
	prepare_entry();
	me.defers = defers;
	publish();
}

void
mtm_locker_admit_reads(bool admits)
{
	if (admits == me.admits_reads)
		return;
	prepare_entry();
	me.admits_reads = admits;
	publish();
}

void
mtm_locker_set_yielding(bool yields)
{
	me.yields = yields;
	publish();
}

bool
mtm_locker_is_awaited(const List *relids)
{
	for (const volatile PGPROC *proc = ProcGlobal->allProcs; proc < ProcGlobal->allProcs + MaxBackends; proc++)
	{
		const LOCK *lock = proc->waitLock;

		if (proc != MyProc && proc->databaseId == MyDatabaseId && (lock == NULL || lock->tag.locktag_type == LOCKTAG_RELATION) &&
			list_member_oid(relids, lock != NULL ? lock->tag.locktag_field2 : shared->locker[proc - ProcGlobal->allProcs].relid))
			return true;
	}
	return false;
}

void
mtm_locker_note_in_use(Oid relid, LOCKMODE mode)
{
	InUse	   *mine = &in_use[mtm_my_procno];

	/* weaker locks do not block changes of rows */
	if (mode < ShareLock || mine->n == MAX_IN_USE || me.role != MTM_LOCKER_SESSION)
		return;
	prepare_entry();
	mine->relid[mine->n] = relid;
	mine->mode[mine->n] = mode;
	SpinLockAcquire(&mine->mutex);
	mine->n++;
	SpinLockRelease(&mine->mutex);
}

void
mtm_locker_forget_released(bool top_level)
{
	InUse	   *mine;
	LOCKTAG		tag;
	int			n;

	/* auxiliary processes come here, too */
	if (!has_entry)
		return;
	mine = &in_use[mtm_my_procno];
	for (n = mine->n; n > 0; n--)
	{
		SET_LOCKTAG_RELATION(tag, MyDatabaseId, mine->relid[n - 1]);
		if (mtm_lock_held_by_me(&tag, mine->mode[n - 1]))
			break;
	}
	/* a full list may have omitted locks that are still held */
	if (n == mine->n || (mine->n == MAX_IN_USE && !top_level))
		return;
	SpinLockAcquire(&mine->mutex);
	mine->n = n;
	SpinLockRelease(&mine->mutex);
}

void
mtm_locker_request(Oid relid, LOCKMODE mode, bool provisional)
{
	prepare_entry();
	me.relid = relid;
	me.mode = mode;
	me.provisional = provisional;
	me.deadlock_timeout = DeadlockTimeout;
	publish();
}

void
mtm_locker_await_builders(uint32 nodes)
{
	/* This node's builder waits for old snapshots, and may work for a session that the other builders wait for. */
	InvalidateCatalogSnapshot();
	prepare_entry();
	me.wait_number += me.builders == 0;
	me.builders = nodes;
	publish();
}

void
mtm_locker_show_wait(const LOCKTAG *tag, LOCKMODE mode)
{
	if ((tag == NULL) == (me.shown.mode == NoLock))
		return;
	prepare_entry();
	me.shown = tag != NULL ? (LOCALLOCKTAG) {*tag, mode} : (LOCALLOCKTAG) {0};
	me.shown_since = GetCurrentTimestamp();
	publish();
}

void
mtm_locker_reset(void)
{
	if (!OidIsValid(me.relid) && me.builders == 0 && me.shown.mode == NoLock)
		return;
	me = (MtmLocker)
	{
		.role = me.role,.node = me.node,.owner = me.owner,.has_tables = me.has_tables,.defers = me.defers,
			.admits_reads = me.admits_reads,.builds = me.builds,.wait_number = me.wait_number
	};
	publish();
}

/* ---- others ---- */

MtmLocker
mtm_locker_of(const PGPROC *proc)
{
	MtmLocker	locker;

	SpinLockAcquire(&shared->mutex);
	locker = shared->locker[mtm_procno(proc)];
	SpinLockRelease(&shared->mutex);
	return locker;
}

TimestampTz
mtm_locker_waits_since(PGPROC *proc)
{
	const MtmLocker locker = mtm_locker_of(proc);

	if (proc->waitLock != NULL)
		return (TimestampTz) pg_atomic_read_u64(&proc->waitStart);
	return locker.shown.mode != NoLock ? locker.shown_since : 0;
}

bool
mtm_lockers_are_active(void)
{
	return *(volatile int *) &shared->n_active > 0;
}

bool
mtm_locker_is_passable(int pid)
{
	const PGPROC *proc = BackendPidGetProc(pid);
	MtmLocker	locker = proc != NULL ? mtm_locker_of(proc) : (MtmLocker) {0};

	return is_passable(&locker);
}

static const PGPROC *
leader_of(const PGPROC *proc)
{
	const PGPROC *leader = *(PGPROC *const volatile *) &proc->lockGroupLeader;

	return leader != NULL ? leader : proc;
}

bool
mtm_locker_is_applier(const PGPROC *proc)
{
	proc = leader_of(proc);
	return mtm_is_applier(mtm_procno(proc)) || mtm_locker_of(proc).role == MTM_LOCKER_EARLY_APPLIER;
}

/* Of any database.  A process locks only those of its own, so its relid needs no database beside it. */
static bool
is_user_relation(const LOCKTAG *tag)
{
	return tag->locktag_type == LOCKTAG_RELATION && tag->locktag_field2 >= FirstNormalObjectId;
}

LOCKMASK
mtm_locker_held_modes(const PGPROC *proc, const LockInstanceData *lock)
{
	const MtmLocker locker = mtm_locker_of(proc);

	if (!locker.has_tables || !is_user_relation(&lock->locktag))
		return 0;
	return lock->holdMask & ~(locker.provisional && locker.relid == lock->locktag.locktag_field2 ? LOCKBIT_ON(locker.mode) : 0);
}

uint32
mtm_lockers_nodes(void)
{
	uint32		nodes = 0;

	for (int procno = 0; mtm_lockers_are_active() && procno < MaxBackends; procno++)
	{
		const MtmLocker locker = mtm_locker_of(&ProcGlobal->allProcs[procno]);

		if (locker.has_tables || locker.role == MTM_LOCKER_PROXY)
			nodes |= (uint32) 1 << (locker.has_tables ? mtm_my_id() : locker.node);
	}
	return nodes;
}

bool
mtm_locker_is_proxy(int procno)
{
	return mtm_lockers_are_active() && mtm_locker_of(&ProcGlobal->allProcs[procno]).role == MTM_LOCKER_PROXY;
}

List *
mtm_lockers_holders(void)
{
	List	   *pids = NIL;

	for (const PGPROC *proc = ProcGlobal->allProcs; mtm_lockers_are_active() && proc < ProcGlobal->allProcs + MaxBackends; proc++)
	{
		const MtmLocker locker = mtm_locker_of(proc);

		if (locker.role == MTM_LOCKER_PROXY || locker.has_tables)
			pids = lappend_int(pids, proc->pid);
	}
	return pids;
}

/* L5 */
static LOCKMASK
listed_modes(const PGPROC *holder, Oid relid)
{
	InUse	   *list = &in_use[mtm_procno(holder)];
	LOCKMASK	modes;

	SpinLockAcquire(&list->mutex);
	modes = list->n == MAX_IN_USE ? ~0 : 0;
	for (int i = 0; i < list->n; i++)
	{
		if (list->relid[i] == relid)
			modes |= LOCKBIT_ON(list->mode[i]);
	}
	SpinLockRelease(&list->mutex);
	return modes;
}

/* L2 */
LOCKMASK
mtm_locker_modes_in_use(const PGPROC *holder, const LOCKTAG *tag, LOCKMASK modes)
{
	const MtmLocker h = mtm_locker_of(holder);

	return h.provisional && is_user_relation(tag) && h.relid == tag->locktag_field2 ? modes & ~LOCKBIT_ON(h.mode) : modes;
}

LOCKMASK
mtm_locker_binding_modes(const PGPROC *waiter, const PGPROC *holder, const LOCKTAG *tag, LOCKMASK modes)
{
	const MtmLocker w = mtm_locker_of(waiter);
	const MtmLocker h = mtm_locker_of(holder);

	if (leader_of(waiter) == leader_of(holder) && tag->locktag_type != LOCKTAG_RELATION_EXTEND &&
		tag->locktag_type != LOCKTAG_PAGE)
		return 0;
	if (!is_user_relation(tag))
		return modes;
	if (holder->pid == 0 && in_use[mtm_procno(waiter)].passes_prepared)
		return modes & ~MTM_WEAK_LOCKS; /* L7 */
	if (h.role == MTM_LOCKER_PROXY && mtm_locker_is_applier(waiter))
		return 0;				/* L1 */
	if (w.role == MTM_LOCKER_PROXY && w.node == h.node && w.owner == h.owner)
		return 0;				/* L4 */
	if (mtm_locker_is_applier(waiter))
	{
		if (h.defers && waiter->waitLockMode <= RowExclusiveLock)
			modes &= listed_modes(holder, tag->locktag_field2);
		if (h.admits_reads && waiter->waitLockMode <= RowShareLock)
			return 0;			/* L6 */
	}
	else if (w.admits_reads && mtm_locker_is_applier(holder))
		modes &= ~READ_LOCKS;
	return mtm_locker_modes_in_use(holder, tag, modes);
}

/* ---- PostgreSQL's lock table ---- */

/* The caller has locked the partition */
static PGPROC *
binding_holder(const PGPROC *waiter, LOCK *lock, LOCKMODE mode)
{
	const LOCKMASK conflicts = GetLocksMethodTable(lock)->conflictTab[mode];

	mtm_foreach_proclock(lock, other)
	{
		if ((other->holdMask & conflicts) != 0 &&
			mtm_locker_binding_modes(waiter, other->tag.myProc, &lock->tag, other->holdMask & conflicts) != 0)
			return other->tag.myProc;
	}
	return NULL;
}

/* L3 */
static bool
check_request(bool confirm)
{
	PGPROC	   *overtaker = NULL;
	LOCKTAG		tag;
	uint32		hash;

	SET_LOCKTAG_RELATION(tag, MyDatabaseId, me.relid);
	Assert(me.mode >= ShareUpdateExclusiveLock && mtm_lock_held_by_me(&tag, me.mode));
	hash = LockTagHashCode(&tag);
	LWLockAcquire(LockHashPartitionLock(hash), LW_EXCLUSIVE);
	mtm_foreach_my_lock(LockHashPartition(hash), mine)
	{
		if (memcmp(&mine->tag.myLock->tag, &tag, sizeof(tag)) == 0)
			overtaker = binding_holder(MyProc, mine->tag.myLock, me.mode);
	}
	me.wait_number += overtaker != me.overtaker;
	me.overtaker = overtaker;
	if (confirm && overtaker == NULL)
	{
		mtm_locker_note_in_use(me.relid, me.mode);
		mtm_locker_reset();
	}
	else
		publish();
	LWLockRelease(LockHashPartitionLock(hash));
	return overtaker == NULL;
}

bool
mtm_locker_is_overtaken(void)
{
	return !check_request(false);
}

bool
mtm_locker_confirm(void)
{
	return !OidIsValid(me.relid) || check_request(true);
}

bool
mtm_locker_only_appliers_hold(Oid relid, LOCKMODE mode)
{
	LockData   *data = GetLockStatusData();
	bool		found = false;

	for (const LockInstanceData *lock = data->locks; lock < data->locks + data->nelements; lock++)
	{
		PGPROC	   *holder;

		if (!is_user_relation(&lock->locktag) || lock->locktag.locktag_field1 != MyDatabaseId ||
			lock->locktag.locktag_field2 != relid || lock->pid == MyProcPid ||
			(lock->holdMask & GetLockTagsMethodTable(&lock->locktag)->conflictTab[mode]) == 0)
			continue;
		holder = BackendPidGetProc(lock->pid);
		found = holder != NULL && (mtm_locker_is_applier(holder) || mtm_locker_of(holder).yields);
		if (!found)
			break;
	}
	pfree(data->locks);
	pfree(data);
	return found;
}

LOCK *
mtm_locker_awaited_lock(const PGPROC *proc, LWLockMode mode, uint32 *hash)
{
	LOCK	   *lock = *(LOCK *const volatile *) &proc->waitLock;

	if (lock == NULL)
		return NULL;
	/* the entry may be reused until its partition is locked, so the hash is computed twice */
	*hash = LockTagHashCode(&lock->tag);
	LWLockAcquire(LockHashPartitionLock(*hash), mode);
	if (proc->waitLock == lock && LockTagHashCode(&lock->tag) == *hash)
		return lock;
	LWLockRelease(LockHashPartitionLock(*hash));
	return NULL;
}

int
mtm_locker_blockers(const PGPROC *waiter, int *procnos, int max)
{
	LOCK	   *lock = *(LOCK *const volatile *) &waiter->waitLock;
	const uint32 hash = lock != NULL ? LockTagHashCode(&lock->tag) : 0;
	int			n = 0;

	if (lock == NULL || !LWLockConditionalAcquire(LockHashPartitionLock(hash), LW_SHARED))
		return 0;
	/* the wait may have ended, and the memory may belong to another lock by now */
	if (waiter->waitLock == lock && LockTagHashCode(&lock->tag) == hash)
	{
		const LOCKMASK conflicts = GetLocksMethodTable(lock)->conflictTab[waiter->waitLockMode];

		mtm_foreach_proclock(lock, held)
		{
			if (n < max && (held->holdMask & conflicts) != 0 &&
				mtm_locker_binding_modes(waiter, held->tag.myProc, &lock->tag, held->holdMask & conflicts) != 0)
				procnos[n++] = mtm_procno(held->tag.myProc);
		}
		/* an applier passes or aborts those ahead of it, so they matter only if nothing else does */
		for (PGPROC *proc = NULL; n == 0 && (proc = mtm_next_waiter(lock, proc)) != NULL && proc != waiter;)
		{
			if ((LOCKBIT_ON(proc->waitLockMode) & conflicts) != 0 && leader_of(proc) != leader_of(waiter))
				procnos[n++] = mtm_procno(proc);
		}
	}
	LWLockRelease(LockHashPartitionLock(hash));
	return n;
}

/* The caller has locked the partition */
static void
note_passed_readers(LOCK *lock)
{
	mtm_foreach_proclock(lock, held)
	{
		if ((held->holdMask & LOCKBIT_ON(AccessShareLock)) != 0 && held->holdMask >= LOCKBIT_ON(ShareLock) &&
			mtm_procno(held->tag.myProc) < MaxBackends)
			in_use[mtm_procno(held->tag.myProc)].outdated = lock->tag.locktag_field2;
	}
}

Oid
mtm_locker_take_outdated(void)
{
	const Oid	relid = in_use[mtm_my_procno].outdated;

	in_use[mtm_my_procno].outdated = InvalidOid;
	return relid;
}

void
mtm_locker_end_wait(PGPROC *proc, uint64 wait_start, bool deadlock)
{
	uint32		hash;
	LOCK	   *lock = mtm_locker_awaited_lock(proc, LW_EXCLUSIVE, &hash);

	if (lock == NULL)
		return;
	if (pg_atomic_read_u64(&proc->waitStart) == wait_start)
	{
		const PGPROC *holder = binding_holder(proc, lock, proc->waitLockMode);

		if (deadlock)
		{
			in_use[mtm_procno(proc)].deadlock = (EndedWait)
			{
				lock->tag, proc->waitLockMode, holder != NULL ? mtm_locker_of(holder).node : 0, holder != NULL ? holder->pid : 0
			};
			RemoveFromWaitQueue(proc, hash);
			SetLatch(&proc->procLatch);
		}
		else if (holder == NULL)
		{
			if (proc->waitLockMode == RowExclusiveLock && is_user_relation(&lock->tag))
				note_passed_readers(lock);
			GrantLock(lock, proc->waitProcLock, proc->waitLockMode);
			(void) ProcWakeup(proc, PROC_WAIT_STATUS_OK);
		}
	}
	LWLockRelease(LockHashPartitionLock(hash));
}

/* PostgreSQL raises the error for such a wait, but has no detail, because its own check has found no cycle */
void
mtm_lockers_log_message(ErrorData *edata)
{
	const EndedWait *wait;
	MemoryContext caller;
	StringInfoData lock;

	if (edata->sqlerrcode != ERRCODE_T_R_DEADLOCK_DETECTED || edata->detail == NULL || edata->detail[0] != '\0' || in_use == NULL ||
		MyProc == NULL || in_use[mtm_my_procno].deadlock.mode == NoLock)
		return;
	wait = &in_use[mtm_my_procno].deadlock;
	caller = MemoryContextSwitchTo(edata->assoc_context);
	initStringInfo(&lock);
	DescribeLockTag(&lock, &wait->tag);
	edata->detail = psprintf(_("Process %d waits for %s on %s; blocked by %s, in a cycle that includes another node."),
							 MyProcPid, GetLockmodeName(wait->tag.locktag_lockmethodid, wait->mode), lock.data,
							 wait->node != 0 ? psprintf(_("a session of node %d"), wait->node) :
							 wait->pid != 0 ? psprintf(_("local process %d"), wait->pid) : _("an earlier request"));
	edata->detail_log = NULL;
	edata->hint = pstrdup(_("The transaction might succeed if retried."));
	MemoryContextSwitchTo(caller);
}

void
mtm_lock_dead_index(Oid index)
{
	Assert(mtm_am_applier);
	prepare_entry();
	in_use[mtm_my_procno].passes_prepared = true;
	PG_TRY();
	{
		LockRelationOid(index, AccessExclusiveLock);
	}
	PG_FINALLY();
	{
		in_use[mtm_my_procno].passes_prepared = false;
	}
	PG_END_TRY();
}

void
mtm_lockers_let_applier_pass(BlockedProcsData *data)
{
	const bool	prepared = in_use[mtm_my_procno].passes_prepared;
	bool		passes = prepared;

	for (int i = 0; !passes && mtm_lockers_are_active() && i < data->nlocks; i++)
		passes = is_user_relation(&data->locks[i].locktag) && mtm_locker_is_passable(data->locks[i].pid);
	if (!passes)
		return;
	mtm_locker_end_wait(MyProc, pg_atomic_read_u64(&MyProc->waitStart), false);
	for (LockInstanceData *lock = data->locks; lock < data->locks + data->nlocks; lock++)
	{
		const PGPROC *proc = BackendPidGetProc(lock->pid);

		if (prepared && lock->pid == 0)
			lock->holdMask &= ~MTM_WEAK_LOCKS;
		if (proc == NULL || proc == MyProc)
			continue;
		lock->waitLockMode = NoLock;
		lock->holdMask = mtm_locker_binding_modes(MyProc, proc, &lock->locktag, lock->holdMask);
	}
}

void
mtm_lockers_let_workers_pass(void)
{
	for (PGPROC *proc = ProcGlobal->allProcs; mtm_lockers_are_active() && proc < ProcGlobal->allProcs + MaxBackends; proc++)
	{
		if (proc->waitLock != NULL && proc->lockGroupLeader != NULL && mtm_locker_is_applier(proc))
			mtm_locker_end_wait(proc, pg_atomic_read_u64(&proc->waitStart), false);
	}
}

static void
init_memory(void *memory)
{
	shared = memory;
	SpinLockInit(&shared->mutex);
}

static void
init_in_use(void *memory)
{
	in_use = memory;
	for (int i = 0; i < mtm_process_count(); i++)
		SpinLockInit(&in_use[i].mutex);
}

void
mtm_lockers_init(void)
{
	mtm_shared_area_add("multimaster lockers", offsetof(Lockers, locker), sizeof(MtmLocker), init_memory);
	mtm_shared_area_add("multimaster table locks in use", 0, sizeof(InUse), init_in_use);
}
