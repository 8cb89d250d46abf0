/*-------------------------------------------------------------------------
 *
 * turn.c
 *		The turn: entries become visible one after the other, in log order.
 *
 * State: applied <= decided, and a queue of the local transactions among
 * (applied, decided], by index.  Every index that is not in the queue is the
 * applier's, and so is one whose backend has left (MTM_NO_PROC).
 *
 * T1. Only the owner of applied + 1 advances applied; it does so after its
 *	   transaction left the proc array, so whoever reads applied = n finds
 *	   everything up to n visible in a new snapshot.
 * T2. Commit records are inserted between "my turn" and the advance, hence
 *	   stand in the WAL in log order; each tells its index (node/position.c).
 *	   After a crash the position is exactly the last index whose commit record
 *	   survived.
 * T3. Whoever advances wakes the owner of the next decided index; whoever
 *	   decides the next index wakes its owner.  A wake-up is never lost
 *	   because both happen under the mutex.  An applier that lets entries gather
 *	   looks by itself, and is woken only when the queue has somebody behind them.
 * T4. The log may be forgotten up to what the WAL on disk says is applied, and no
 *	   further: recovery goes on from there.  Not every index has a commit record:
 *	   fragments, the cluster's configuration, lines drawn by its nodes and
 *	   transactions that wrote nothing have none.  What the applier passes over, it
 *	   records as the origin's position itself, in its turn; what a backend has left
 *	   unrecorded, when it is idle.  Fragments, too, wait for that or for the next record:
 *	   they are kept up to their entry anyway, and each record has the WAL flushed.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/interrupt.h"
#include "storage/latch.h"
#include "utils/inval.h"

#include "base/compat/origin.h"
#include "base/compat/proc.h"
#include "base/node/node.h"
#include "turn.h"

/* synchronous_commit of the session, while the commit in turn runs */
static int	saved_synchronous_commit;
static bool in_turn_commit = false;
static TimestampTz turn_commit_time;
static bool has_note;
static Latch *hidden_wal_writer;	/* in_turn_commit */

uint64
mtm_turn_applied(void)
{
	return mtm_turn ? pg_atomic_read_u64(&mtm_turn->applied) : 0;
}

/*
 * Who makes the next index visible?  Called with the mutex held; returns the
 * process to wake after its release.
 */
static int
next_owner(void)
{
	MtmTurn    *s = mtm_turn;
	uint64		next = pg_atomic_read_u64(&s->applied) + 1;

	if (next > s->decided)
		return MTM_NO_PROC;
	if (s->queue_head != s->queue_tail && mtm_turn_queue_at(s->queue_head)->index == next)
	{
		int			procno = mtm_turn_queue_at(s->queue_head)->procno;

		if (procno != MTM_NO_PROC && mtm_txn_turn(procno, next))
			return procno;
		/* its backend has left */
		mtm_turn_queue_at(s->queue_head)->procno = MTM_NO_PROC;
	}
	return s->gathering && s->queue_head == s->queue_tail ? MTM_NO_PROC : mtm_shared->applier_procno;
}

void
mtm_turn_start(uint64 applied)
{
	MtmTurn    *s = mtm_turn;

	SpinLockAcquire(&s->mutex);
	if (!mtm_shared->turn_ready)
	{
		pg_atomic_write_u64(&s->applied, applied);
		s->decided = applied;
		s->recorded = applied;
		s->queue_head = s->queue_tail = 0;
		mtm_snapshot_index_reset();
		mtm_shared->turn_ready = true;
	}
	SpinLockRelease(&s->mutex);
	mtm_wake_applier();
}

/*
 * Worker: the entry at index is committed and durable here.
 */
void
mtm_turn_decided(uint64 index, bool local, uint64 number)
{
	MtmTurn    *s = mtm_turn;
	int			wake = MTM_NO_PROC;
	bool		first_in_queue = false;

	SpinLockAcquire(&s->mutex);
	if (index <= s->decided)
	{
		SpinLockRelease(&s->mutex);
		return;
	}
	s->decided = index;
	if (local && s->queue_tail - s->queue_head < s->queue_size &&
		mtm_txn_ordered(number, index))
	{
		MtmTurnEntry *e = mtm_turn_queue_at(s->queue_tail++);

		e->index = index;
		e->procno = mtm_txn_number_procno(number);
		first_in_queue = (s->queue_tail - s->queue_head == 1);
	}
	if (pg_atomic_read_u64(&s->applied) + 1 == index || (first_in_queue && s->gathering))
		wake = next_owner();
	else if (index == s->wake_applier_at)
		wake = mtm_shared->applier_procno;
	SpinLockRelease(&s->mutex);
	mtm_wake_procno(wake);
	mtm_window_slide(index);
}

uint64
mtm_turn_look_ahead(uint64 wake_at)
{
	MtmTurn    *s = mtm_turn;
	uint64		decided;

	SpinLockAcquire(&s->mutex);
	s->wake_applier_at = wake_at;
	decided = s->decided;
	SpinLockRelease(&s->mutex);
	return decided;
}

bool
mtm_turn_needs_applier(uint64 index)
{
	MtmTurn    *s = mtm_turn;
	bool		needs;

	SpinLockAcquire(&s->mutex);
	needs = index > pg_atomic_read_u64(&s->applied);
	for (uint32 pos = s->queue_head; needs && pos != s->queue_tail && mtm_turn_queue_at(pos)->index <= index; pos++)
		needs = mtm_turn_queue_at(pos)->index != index || mtm_turn_queue_at(pos)->procno == MTM_NO_PROC;
	SpinLockRelease(&s->mutex);
	return needs;
}

bool
mtm_turn_owner(int *procno)
{
	MtmTurn    *s = mtm_turn;
	const MtmTurnEntry *first;
	uint64		next;
	bool		decided;

	SpinLockAcquire(&s->mutex);
	next = pg_atomic_read_u64(&s->applied) + 1;
	decided = next <= s->decided;
	first = s->queue_head != s->queue_tail ? mtm_turn_queue_at(s->queue_head) : NULL;
	*procno = first != NULL && first->index == next && first->procno != MTM_NO_PROC ? first->procno : mtm_shared->applier_procno;
	SpinLockRelease(&s->mutex);
	return decided;
}

uint32
mtm_turn_waiting(void)
{
	MtmTurn    *s = mtm_turn;
	uint32		n;

	SpinLockAcquire(&s->mutex);
	n = s->queue_tail - s->queue_head;
	SpinLockRelease(&s->mutex);
	return n;
}

void
mtm_turn_orphan(uint64 index)
{
	MtmTurn    *s = mtm_turn;
	uint32		pos;
	int			wake = MTM_NO_PROC;

	SpinLockAcquire(&s->mutex);
	for (pos = s->queue_head; pos != s->queue_tail; pos++)
	{
		if (mtm_turn_queue_at(pos)->index == index)
		{
			mtm_turn_queue_at(pos)->procno = MTM_NO_PROC;
			break;
		}
	}
	if (pg_atomic_read_u64(&s->applied) + 1 == index)
		wake = mtm_shared->applier_procno;
	SpinLockRelease(&s->mutex);
	mtm_wake_procno(wake);
}

bool
mtm_turn_wait(uint64 *from, uint64 *upto, long timeout_ms, bool (*has_other_work) (void))
{
	MtmTurn    *s = mtm_turn;
	/* a wake-up does not begin the time anew: the applier's pulse is one (util/pulse.c) */
	const uint64 until_ms = mtm_lease_clock_ms() + timeout_ms;
	bool		waited = false;

	for (;;)
	{
		uint64		now_ms;
		uint64		next;
		uint64		last;
		uint32		pos;

		CHECK_FOR_INTERRUPTS();
		/* what is applied next is applied with the settings of now */
		if (ConfigReloadPending)
			return false;

		SpinLockAcquire(&s->mutex);
		s->gathering = false;
		next = pg_atomic_read_u64(&s->applied) + 1;
		last = s->decided;
		for (pos = s->queue_head; pos != s->queue_tail; pos++)
		{
			if (mtm_turn_queue_at(pos)->procno != MTM_NO_PROC)
			{
				/* a local transaction is next, or bounds the range */
				if (mtm_turn_queue_at(pos)->index <= last)
					last = mtm_turn_queue_at(pos)->index - 1;
				break;
			}
		}
		SpinLockRelease(&s->mutex);

		if (mtm_shared->turn_ready && next <= last)
		{
			*from = next;
			*upto = last;
			return true;
		}
		now_ms = mtm_lease_clock_ms();
		if (waited || now_ms >= until_ms)
			return false;
		waited = mtm_wait((long) (until_ms - now_ms), MTM_WAIT_IDLE) == WL_TIMEOUT || has_other_work();
	}
}

void
mtm_turn_begin_commit(uint64 index, TimestampTz commit_time, TransactionId own)
{
	Assert(!in_turn_commit);
	mtm_snapshot_index_note(index);
	mtm_position_begin(mtm_shared->origin, index);
	has_note = mtm_position_note(index, own);
	mtm_origin_setup(mtm_shared->origin);
	if (!has_note)
	{
		replorigin_session_origin = mtm_shared->origin;
		replorigin_session_origin_lsn = (XLogRecPtr) index;
		replorigin_session_origin_timestamp = commit_time;
	}
	turn_commit_time = commit_time;
	saved_synchronous_commit = synchronous_commit;
	/* the log is the durability; nothing in the turn waits for a disk */
	synchronous_commit = SYNCHRONOUS_COMMIT_OFF;
	hidden_wal_writer = mtm_wal_writer_hide(&mtm_turn->wal_writer_woken, GetCurrentTimestamp());
	in_turn_commit = true;
}

void
mtm_turn_abort_commit(void)
{
	if (replorigin_session_origin != InvalidRepOriginId)
	{
		replorigin_session_origin = InvalidRepOriginId;
		replorigin_session_origin_lsn = InvalidXLogRecPtr;
		replorigin_session_origin_timestamp = 0;
	}
	if (in_turn_commit)
	{
		mtm_wal_writer_show(hidden_wal_writer);
		in_turn_commit = false;
		synchronous_commit = saved_synchronous_commit;
		replorigin_session_reset();
	}
}

/* T4 */
static void
note_recorded(uint64 index, XLogRecPtr lsn)
{
	MtmTurn    *s = mtm_turn;

	SpinLockAcquire(&s->mutex);
	if (index > s->recorded)
	{
		s->recorded = index;
		s->recorded_lsn = lsn;
	}
	SpinLockRelease(&s->mutex);
}

uint64
mtm_turn_recorded(XLogRecPtr *lsn)
{
	MtmTurn    *s = mtm_turn;
	uint64		recorded;

	SpinLockAcquire(&s->mutex);
	recorded = s->recorded;
	*lsn = s->recorded_lsn;
	SpinLockRelease(&s->mutex);
	return recorded;
}

void
mtm_turn_record(uint64 index)
{
	StartTransactionCommand();
	replorigin_advance(mtm_shared->origin, (XLogRecPtr) index, InvalidXLogRecPtr, false, true);
	/* this has it flushed soon, as an asynchronous commit */
	CommitTransactionCommand();
	note_recorded(index, XactLastCommitEnd);
}

/*
 * PostgreSQL sends invalidations a moment after the callbacks.  But who waits for this index is to
 * use functions and tables as they are with it.
 */
void
mtm_turn_send_invalidations(void)
{
	FullTransactionId xid = GetTopFullTransactionIdIfAny();

	AtEOXact_Inval(true);
	if (mtm_am_applier && FullTransactionIdIsValid(xid))
	{
		SpinLockAcquire(&mtm_turn->mutex);
		mtm_turn->last_replayed = xid;
		SpinLockRelease(&mtm_turn->mutex);
	}
}

FullTransactionId
mtm_turn_last_replayed(void)
{
	FullTransactionId xid;

	SpinLockAcquire(&mtm_turn->mutex);
	xid = mtm_turn->last_replayed;
	SpinLockRelease(&mtm_turn->mutex);
	return xid;
}

void
mtm_turn_end_commit(uint64 index)
{
	MtmTurn    *s = mtm_turn;
	bool		committed = in_turn_commit;
	int			wake;

	if (committed && has_note)
		mtm_position_noted(index, XactLastCommitEnd);

	/*
	 * Only PostgreSQL knows whether there was a record.  The end of a prepared
	 * transaction's is on disk already, and in XactLastRecEnd.
	 */
	if (committed && (uint64) replorigin_session_get_progress(false) >= index)
		note_recorded(index, Max(XactLastCommitEnd, XactLastRecEnd));
	mtm_turn_abort_commit();

	SpinLockAcquire(&s->mutex);
	if (index <= pg_atomic_read_u64(&s->applied))
	{
		/* T1: somebody else's turn by now; what is visible stays visible */
		SpinLockRelease(&s->mutex);
		return;
	}
	if (committed)
		s->last_applied_commit_time = turn_commit_time;
	pg_atomic_write_u64(&s->applied, index);
	while (s->queue_head != s->queue_tail && mtm_turn_queue_at(s->queue_head)->index <= index)
		s->queue_head++;
	wake = next_owner();
	SpinLockRelease(&s->mutex);

	/* whoever goes on by itself needs no wake-up */
	if (wake != MTM_NO_PROC && wake != mtm_my_procno)
		mtm_wake_procno(wake);

	mtm_sleepers_wake(index);
	mtm_window_slide(index);
	if (pg_atomic_read_u64(&s->wait_all_upto) >= index)
		mtm_wake_worker();
}
