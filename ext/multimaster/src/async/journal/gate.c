/*-------------------------------------------------------------------------
 *
 * gate.c
 *		A write barrier, the "gate", which blocks writes to tables during DDL in an asynchronous
 *		cluster.
 *
 * Rows written under an old table definition must not reach a node that has the new one.  DDL therefore
 * takes the gate, which one session can hold at a time, and blocks writes to ("closes") some or all
 * relations, in one or more rounds.  A writer registers ("enters") each relation before it changes it.
 * That includes TRUNCATE and setval(), and must include anything else that names an object in the
 * journal.
 *
 * G1. A round waits for the transactions that have already registered a blocked relation.  These may go
 *	   on to change any relation of that round.  All other writers of blocked relations wait.
 * G2. No writer is admitted to a relation of an earlier round, whose definition may have changed.
 * G3. The list of relations is not durable.  After a restart, stored DDL whose outcome is unknown
 *	   blocks all relations.
 * G4. A relation that the DDL does not lock is only "held", in a final round.  Its rows must not be in
 *	   transit while the DDL commits, but an open transaction may commit them afterward.  So holding
 *	   blocks only commits, and waits only for commits.  Waiting for whole transactions would deadlock
 *	   with a writer that goes on to a locked table.
 * G5. When all relations are held, those whose rows can depend on arbitrary objects, for example
 *	   through user-defined code, count as blocked.
 *
 * A waiting transaction may already hold locks.  If the DDL cannot finish before that transaction ends,
 * we abort the transaction, because PostgreSQL's deadlock detector does not see this wait.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "pgstat.h"
#include "storage/spin.h"

#include "base/compat/locks.h"
#include "base/compat/proc.h"
#include "locks/manager/lock.h"
#include "journal.h"

#define AREA_NAME		"multimaster gate"

/* Interval between the deadlock checks of a waiting writer */
#define LOOK_MIN_MS		100
#define LOOK_MAX_MS		1000

/* A transaction that changes more relations counts as a writer of all */
#define WRITER_RELATIONS	128

/*
 * State of one writing transaction.  Its own process changes it with the gate's lock held in shared
 * mode; other processes need exclusive mode.
 */
typedef struct Writer
{
	int			pid;			/* 0 until the transaction has registered */
	bool		awaited;		/* G1: the gate's holder is waiting for this transaction */
	bool		overflowed;
	bool		commits;		/* G4: the transaction has begun to commit */
	bool		uses_definitions;	/* G5: its rows can depend on arbitrary objects */
	int			n_relations;
	Oid			relations[WRITER_RELATIONS];
} Writer;

typedef struct Gate
{
	LWLock	   *lock;			/* taken before the journal's mutex */
	merge_version newest;		/* see mtm_writers_newest(); protected by that mutex */
	int			n_closed;
	int			n_earlier;		/* G2: how many of closed[] were blocked in earlier rounds */
	Oid			closed[MTM_MAX_CLOSED_RELATIONS];
	bool		holds_all;
	int			n_held;
	Oid			held[MTM_MAX_CLOSED_RELATIONS];
	Writer		writers[FLEXIBLE_ARRAY_MEMBER]; /* indexed by pgprocno */
} Gate;

typedef enum Admission
{
	ADMITTED,
	MUST_WAIT,
	DEADLOCKED
} Admission;

typedef enum Purpose
{
	TO_WRITE,
	TO_USE_DEFINITIONS,
	TO_COMMIT
} Purpose;

static Gate *gate = NULL;

/* Our slot, or NULL if this transaction has not registered and so need not touch shared memory at its end */
static Writer *me = NULL;
static Oid	last_entered = InvalidOid;

static bool
contains(const Oid *relids, int n, Oid relid)
{
	for (int i = 0; i < n; i++)
	{
		if (relids[i] == relid)
			return true;
	}
	return false;
}

static bool
has_entered(const Writer *writer, const Oid *relids, int n)
{
	for (int i = 0; i < writer->n_relations; i++)
	{
		if (contains(relids, n, writer->relations[i]))
			return true;
	}
	return writer->overflowed && n > 0;
}

static bool
is_held(const Writer *writer)
{
	return gate->holds_all || has_entered(writer, gate->held, gate->n_held);
}

/* ---- writers ---- */

/*
 * Does this transaction block a process that must finish before the gate is released?  through_merge
 * counts the applier among those processes.
 */
static bool
blocks_ddl(bool through_merge)
{
	MtmJournal *j = mtm_journal;
	int			applier = through_merge ? mtm_shared->applier_procno : -1;
	List	   *pids = mtm_writers_awaited();
	int			closed_by;
	int			allowed;
	bool		result = false;
	ListCell   *lc;

	SpinLockAcquire(&j->mutex);
	closed_by = j->closed_by;
	allowed = j->allowed;
	SpinLockRelease(&j->mutex);
	pids = list_concat(lappend_int(lappend_int(pids, closed_by), allowed), mtm_lockers_holders());
	if (applier >= 0)
		pids = lappend_int(pids, ProcGlobal->allProcs[applier].pid);
	foreach(lc, pids)
		result = result || (lfirst_int(lc) != 0 && lfirst_int(lc) != MyProcPid && mtm_waits_for_me(lfirst_int(lc)));
	list_free(pids);
	return result;
}

bool
mtm_gate_holder_waits_for_me(void)
{
	List	   *awaited = mtm_writers_awaited();
	const bool	result = list_member_int(awaited, MyProcPid) || blocks_ddl(false);

	list_free(awaited);
	return result;
}

/* Registers this transaction as a writer of relid, which may be InvalidOid, if the gate admits it */
static Admission
try_enter(Oid relid, Purpose purpose)
{
	MtmJournal *j = mtm_journal;
	Writer	   *writer = &gate->writers[mtm_my_procno];
	Admission	result;
	bool		open;
	bool		confined;

	LWLockAcquire(gate->lock, LW_SHARED);
	SpinLockAcquire(&j->mutex);
	open = (j->closed_by == 0 && j->unsettled == 0) || j->allowed == MyProcPid;
	confined = j->confined;
	SpinLockRelease(&j->mutex);

	if (open || (confined && !contains(gate->closed, gate->n_closed, relid) &&
				 !(purpose == TO_COMMIT ? is_held(writer) : purpose == TO_USE_DEFINITIONS && gate->holds_all)))
		result = ADMITTED;
	else if (!writer->awaited)
		result = MUST_WAIT;
	else
		result = contains(gate->closed, gate->n_earlier, relid) ? DEADLOCKED : ADMITTED;

	if (result == ADMITTED)
	{
		me = writer;
		me->pid = MyProcPid;
		me->commits |= purpose == TO_COMMIT;
		me->uses_definitions |= purpose == TO_USE_DEFINITIONS;
		if (OidIsValid(relid) && me->n_relations < WRITER_RELATIONS)
			me->relations[me->n_relations++] = relid;
		else if (OidIsValid(relid))
			me->overflowed = true;
	}
	LWLockRelease(gate->lock);
	return result;
}

/* Like try_enter(), but waits until admitted, and raises an error on a deadlock */
static void
enter(Oid relid, Purpose purpose)
{
	long		look_ms = LOOK_MIN_MS;
	Admission	admission;

	/* DDL stored before a restart may still block writes (G3) */
	mtm_journal_load();
	while ((admission = try_enter(relid, purpose)) == MUST_WAIT)
	{
		if (mtm_wait(look_ms, MTM_WAIT_DDL,.cv = &mtm_journal->gate_changed) != WL_TIMEOUT)
			continue;
		if (blocks_ddl(true))
			break;
		look_ms = Min(look_ms * 2, LOOK_MAX_MS);
	}
	ConditionVariableCancelSleep();
	if (admission != ADMITTED)
		ereport(ERROR,
				(errcode(ERRCODE_T_R_DEADLOCK_DETECTED),
				 errmsg("deadlock detected"),
				 errdetail("This transaction is waiting for DDL to finish on all nodes, and that DDL is waiting for a lock held by this transaction."),
				 errhint("Retry the transaction.")));
}

void
mtm_journal_enter_relation(Oid relid, bool uses_definitions)
{
	Assert(OidIsValid(relid));
	if (mtm_am_merging || relid == last_entered)
		return;
	if (me == NULL || !contains(me->relations, me->n_relations, relid))
		enter(relid, uses_definitions ? TO_USE_DEFINITIONS : TO_WRITE);
	last_entered = relid;
}

void
mtm_journal_enter(void)
{
	if (!mtm_am_merging && me == NULL)
		enter(InvalidOid, TO_USE_DEFINITIONS);
}

void
mtm_journal_enter_commit(void)
{
	if (!mtm_am_merging)
		enter(InvalidOid, TO_COMMIT);
}

void
mtm_journal_leave(void)
{
	bool		awaited;

	if (me == NULL)
		return;
	LWLockAcquire(gate->lock, LW_SHARED);
	awaited = me->awaited;
	memset(me, 0, offsetof(Writer, relations));
	LWLockRelease(gate->lock);
	me = NULL;
	last_entered = InvalidOid;
	if (awaited)
		ConditionVariableBroadcast(&mtm_journal->gate_changed);
}

bool
mtm_journal_entered(List **relids)
{
	*relids = NIL;
	for (int i = 0; me != NULL && i < me->n_relations; i++)
		*relids = lappend_oid(*relids, me->relations[i]);
	return me == NULL || !me->overflowed;
}

/* ---- the session that blocks writes ---- */

bool
mtm_writers_acquire(int allowed, bool anyway)
{
	MtmJournal *j = mtm_journal;
	bool		mine;

	LWLockAcquire(gate->lock, LW_EXCLUSIVE);
	SpinLockAcquire(&j->mutex);
	if (j->closed_by == 0 && !(j->rotating && allowed != 0) && (anyway ? !j->settling : j->unsettled == 0))
	{
		j->closed_by = MyProcPid;
		j->allowed = allowed;
		/* Relations stay blocked while the outcome of stored DDL is unknown */
		if (j->unsettled == 0)
		{
			j->confined = true;
			gate->n_closed = gate->n_earlier = gate->n_held = 0;
			gate->holds_all = false;
		}
	}
	mine = j->closed_by == MyProcPid;
	SpinLockRelease(&j->mutex);
	LWLockRelease(gate->lock);
	return mine;
}

void
mtm_writers_release(void)
{
	MtmJournal *j = mtm_journal;

	SpinLockAcquire(&j->mutex);
	if (j->closed_by == MyProcPid)
		j->closed_by = j->allowed = 0;
	SpinLockRelease(&j->mutex);
	ConditionVariableBroadcast(&j->gate_changed);
}

void
mtm_writers_close(List *relids, bool all)
{
	MtmJournal *j = mtm_journal;
	ListCell   *lc;

	Assert(j->closed_by == MyProcPid);
	LWLockAcquire(gate->lock, LW_EXCLUSIVE);
	gate->n_earlier = gate->n_closed;
	foreach(lc, relids)
	{
		if (gate->n_closed == MTM_MAX_CLOSED_RELATIONS)
			all = true;
		else if (!contains(gate->closed, gate->n_earlier, lfirst_oid(lc)))
			gate->closed[gate->n_closed++] = lfirst_oid(lc);
	}
	SpinLockAcquire(&j->mutex);
	all |= !j->confined;
	j->confined = !all;
	SpinLockRelease(&j->mutex);
	for (Writer *writer = gate->writers; writer < gate->writers + j->n_processes; writer++)
		writer->awaited = writer->pid != 0 && writer->pid != j->allowed && (all || has_entered(writer, gate->closed, gate->n_closed));
	LWLockRelease(gate->lock);
	/* Wake blocked writers, since this round may now be waiting for one of them (G1, G2) */
	ConditionVariableBroadcast(&j->gate_changed);
}

void
mtm_writers_hold(List *relids, bool all)
{
	MtmJournal *j = mtm_journal;
	ListCell   *lc;

	Assert(j->closed_by == MyProcPid);
	LWLockAcquire(gate->lock, LW_EXCLUSIVE);
	gate->n_earlier = gate->n_closed;
	gate->holds_all |= all || gate->n_held + list_length(relids) > MTM_MAX_CLOSED_RELATIONS;
	foreach(lc, gate->holds_all ? NIL : relids)
		gate->held[gate->n_held++] = lfirst_oid(lc);
	for (Writer *writer = gate->writers; writer < gate->writers + j->n_processes; writer++)
		writer->awaited = writer->pid != 0 && writer->pid != j->allowed &&
			((writer->commits && is_held(writer)) || (writer->uses_definitions && gate->holds_all));
	LWLockRelease(gate->lock);
}

List *
mtm_writers_awaited(void)
{
	List	   *pids = NIL;

	LWLockAcquire(gate->lock, LW_EXCLUSIVE);
	for (int i = 0; i < mtm_journal->n_processes; i++)
	{
		if (gate->writers[i].awaited)
			pids = lappend_int(pids, gate->writers[i].pid);
	}
	LWLockRelease(gate->lock);
	return pids;
}

void
mtm_writers_note_quiet(void)
{
	SpinLockAcquire(&mtm_journal->mutex);
	gate->newest = mtm_journal->own_newest;
	SpinLockRelease(&mtm_journal->mutex);
}

merge_version
mtm_writers_newest(void)
{
	merge_version newest;

	SpinLockAcquire(&mtm_journal->mutex);
	newest = mtm_journal->confined ? gate->newest : mtm_journal->own_newest;
	SpinLockRelease(&mtm_journal->mutex);
	return newest;
}

static bool
writes_any(const Oid *relids, int n)
{
	LOCKTAG		tag;

	for (int i = 0; i < n; i++)
	{
		SET_LOCKTAG_RELATION(tag, MyDatabaseId, relids[i]);
		if (mtm_lock_held_by_me(&tag, RowExclusiveLock))
			return true;
	}
	return false;
}

/*
 * Called when the merge has journaled a change of its own to resolve a conflict.  If that change wrote to
 * a blocked or held relation, the DDL must wait until it has reached all nodes.  Other such changes are
 * ignored, because a steady stream of them could keep the DDL waiting forever.
 */
void
mtm_writers_note_repair(void)
{
	bool		of_closed;

	LWLockAcquire(gate->lock, LW_SHARED);
	of_closed = mtm_journal->closed_by != 0 &&
		(gate->holds_all || writes_any(gate->closed, gate->n_closed) || writes_any(gate->held, gate->n_held));
	LWLockRelease(gate->lock);
	if (of_closed)
		mtm_writers_note_quiet();
}

/* ---- initialization ---- */

static void
init_memory(void *memory)
{
	gate = memory;
	gate->lock = &GetNamedLWLockTranche(AREA_NAME)->lock;
}

void
mtm_writers_init(void)
{
	mtm_shared_area_add(AREA_NAME, offsetof(Gate, writers), sizeof(Writer), init_memory);
	mtm_shared_locks_add(AREA_NAME, 1);
}
