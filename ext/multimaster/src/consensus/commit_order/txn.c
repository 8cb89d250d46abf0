/*-------------------------------------------------------------------------
 *
 * txn.c
 *		The slot of a transaction in commit: who may change its state, when.
 *
 *	 from			to				by			when
 *	 OPEN			OPEN + doomed	applier		the transaction stands in its way
 *	 OPEN			SUBMITTED		backend		not doomed; PRE_COMMIT
 *	 SUBMITTED		OPEN			backend		cancelled before the worker took it
 *	 SUBMITTED		TAKEN			worker		from here on the log decides
 *	 SUBMITTED		REFUSED			worker		no majority: definitely not proposed
 *	 SUBMITTED		RETRY			worker		an earlier fragment was lost
 *	 TAKEN			REJECTED		worker		certification
 *	 TAKEN			RETRY			worker		the proposal was lost, or is to wait for a row
 *	 TAKEN			UNKNOWN			worker		no majority, or worker restarted
 *	 TAKEN			ORDERED			worker		decided (turn's mutex held)
 *	 ORDERED		TURN			any			everything below is visible (turn's mutex held)
 *	 TAKEN, ORDERED	ORPHAN			backend		cancelled, terminated: the applier replays
 *	 ORDERED		ORPHAN			applier		evicted (turn's mutex held)
 *	 ORDERED		ORPHAN			worker		the node has stopped applying (turn's mutex held)
 *	 TURN			OPEN			backend		committed
 *	 TURN			ORPHAN			backend		failed after the verdict
 *	 any verdict	OPEN			backend		end of the transaction
 *
 * Doom and submission exclude each other under the slot's mutex: a transaction
 * that was doomed is never submitted, one that was submitted is never doomed.
 *
 * Orphans.  Certification trusts a node's own locks to have put its own
 * transactions in order.  An orphan drops its locks before it is visible here:
 * the next local transaction may have read what was before it, and must not
 * pass as one of the same node.  So whoever orphans a transaction says so first,
 * and the worker has a line drawn in the log (order_locks_lost()) before it
 * submits anything that it fetched after that.
 *
 * Fragments that are given up.  Other nodes hold locks for them, and keep the log, until
 * that tells.  A line tells it only when all lower numbers are settled, which an open
 * transaction may put off for ever.  So the worker also proposes an empty transaction
 * for that slot (fragments.c): in the same way, hence before the slot's next fragments.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "storage/proc.h"

#include "base/compat/proc.h"
#include "base/node/node.h"
#include "turn.h"

MtmTxnSlot *
mtm_my_slot(void)
{
	return &mtm_turn->slots[mtm_my_procno];
}

static inline MtmTxnSlot *
slot_of_number(uint64 number)
{
	int			procno = mtm_txn_number_procno(number);

	return procno < mtm_turn->n_slots ? &mtm_turn->slots[procno] : NULL;
}

/*
 * Under the mutex: whoever reads the counter and then looks at the slot sees
 * every number below what it read (mtm_txn_settled_below()).
 */
uint64
mtm_txn_take_number(void)
{
	MtmTxnSlot *slot = mtm_my_slot();
	uint64		number;

	SpinLockAcquire(&slot->mutex);
	number = mtm_txn_number(pg_atomic_fetch_add_u64(&mtm_turn->next_number, 1),
							mtm_my_procno);
	slot->number = number;
	SpinLockRelease(&slot->mutex);
	return number;
}

MtmTxnState
mtm_txn_state(void)
{
	MtmTxnSlot *slot = mtm_my_slot();
	MtmTxnState state;

	SpinLockAcquire(&slot->mutex);
	state = slot->state;
	SpinLockRelease(&slot->mutex);
	return state;
}

void
mtm_txn_open(uint64 number, uint32 attempt)
{
	MtmTxnSlot *slot = mtm_my_slot();

	SpinLockAcquire(&slot->mutex);
	slot->state = MTM_TXN_OPEN;
	slot->number = number;
	slot->attempt = attempt;
	slot->reject_reason = 0;
	slot->lost = false;
	slot->n_fragments = 0;
	slot->fragment_bytes = 0;
	slot->index = 0;
	SpinLockRelease(&slot->mutex);
}

bool
mtm_txn_submit(void)
{
	MtmTxnSlot *slot = mtm_my_slot();
	bool		doomed;

	SpinLockAcquire(&slot->mutex);
	doomed = (slot->doom_lxid == mtm_proc_lxid(MyProc));
	if (!doomed)
		slot->state = MTM_TXN_SUBMITTED;
	SpinLockRelease(&slot->mutex);
	return !doomed;
}

bool
mtm_txn_withdraw(void)
{
	MtmTxnSlot *slot = mtm_my_slot();
	bool		withdrawn = false;

	SpinLockAcquire(&slot->mutex);
	if (slot->state == MTM_TXN_SUBMITTED)
	{
		slot->state = MTM_TXN_OPEN;
		slot->number = 0;
		withdrawn = true;
	}
	SpinLockRelease(&slot->mutex);
	return withdrawn;
}

/* To ORPHAN; with both mutexes, since its place in the queue may be in question */
static bool
orphan(MtmTxnSlot *slot, MtmTxnState expected, LocalTransactionId lxid, const PGPROC *proc)
{
	uint64		index = 0;
	bool		left = false;

	SpinLockAcquire(&mtm_turn->mutex);
	SpinLockAcquire(&slot->mutex);
	if (slot->state == expected && (proc == NULL || mtm_proc_lxid(proc) == lxid))
	{
		index = (expected == MTM_TXN_TAKEN) ? 0 : slot->index;
		slot->state = MTM_TXN_ORPHAN;
		mtm_txn_note_orphan();
		left = true;
	}
	SpinLockRelease(&slot->mutex);
	SpinLockRelease(&mtm_turn->mutex);
	if (index != 0)
		mtm_turn_orphan(index);
	return left;
}

bool
mtm_txn_leave(MtmTxnState expected)
{
	if (!orphan(mtm_my_slot(), expected, InvalidLocalTransactionId, NULL))
		return false;
	if (expected != MTM_TXN_TAKEN)
		mtm_count_replayed();
	return true;
}

void
mtm_txn_close(void)
{
	MtmTxnSlot *slot = mtm_my_slot();

	SpinLockAcquire(&slot->mutex);
	slot->state = MTM_TXN_OPEN;
	slot->number = 0;
	slot->lost = false;
	slot->streaming = false;
	slot->n_fragments = 0;
	slot->fragment_bytes = 0;
	slot->index = 0;
	slot->seen = 0;
	SpinLockRelease(&slot->mutex);
}

void
mtm_txn_note_orphan(void)
{
	/* a full barrier: in place before any lock is released */
	(void) pg_atomic_exchange_u32(&mtm_turn->orphaned, 1);
}

void
mtm_txn_give_up_fragments(MtmTxnSlot *slot)
{
	SpinLockAcquire(&slot->mutex);
	slot->gave_up = true;
	SpinLockRelease(&slot->mutex);
	(void) pg_atomic_exchange_u32(&mtm_turn->given_up, 1);
}

uint64
mtm_txn_next_given_up(int *next)
{
	if (*next == 0 &&
		(pg_atomic_read_u32(&mtm_turn->given_up) == 0 || pg_atomic_exchange_u32(&mtm_turn->given_up, 0) == 0))
		return 0;
	while (*next < mtm_turn->n_slots)
	{
		int			procno = (*next)++;
		MtmTxnSlot *slot = &mtm_turn->slots[procno];
		bool		gave_up;

		SpinLockAcquire(&slot->mutex);
		gave_up = slot->gave_up;
		slot->gave_up = false;
		SpinLockRelease(&slot->mutex);
		if (gave_up)
			return mtm_txn_number(pg_atomic_fetch_add_u64(&mtm_turn->next_number, 1), procno);
	}
	return 0;
}

MtmDoomResult
mtm_txn_doom(int pgprocno, LocalTransactionId lxid)
{
	MtmTxnSlot *slot = &mtm_turn->slots[pgprocno];
	PGPROC	   *proc = &ProcGlobal->allProcs[pgprocno];
	MtmDoomResult result;

	SpinLockAcquire(&slot->mutex);
	if (mtm_proc_lxid(proc) != lxid)
		result = MTM_DOOM_GONE;
	else if (slot->state != MTM_TXN_OPEN)
		result = MTM_DOOM_IN_COMMIT;
	else
	{
		slot->doom_lxid = lxid;
		result = MTM_DOOM_MARKED;
	}
	SpinLockRelease(&slot->mutex);
	return result;
}

bool
mtm_txn_is_shipped(int pgprocno, LocalTransactionId lxid)
{
	MtmTxnSlot *slot = &mtm_turn->slots[pgprocno];
	bool		shipped;

	SpinLockAcquire(&slot->mutex);
	shipped = mtm_proc_lxid(&ProcGlobal->allProcs[pgprocno]) == lxid &&
		slot->state == MTM_TXN_OPEN && slot->number != 0 && slot->n_fragments > 0;
	SpinLockRelease(&slot->mutex);
	return shipped;
}

/*
 * The worker reads applied before it looks at the slots, and we tell before we
 * read: what it lets the leader forget is never above what is returned here.
 */
uint64
mtm_txn_seen_now(void)
{
	MtmTxnSlot *slot = mtm_my_slot();

	SpinLockAcquire(&slot->mutex);
	if (slot->seen == 0)
		slot->seen = Max(mtm_turn_applied(), 1);
	SpinLockRelease(&slot->mutex);
	pg_memory_barrier();
	return mtm_turn_applied();
}

void
mtm_txn_forget_seen(void)
{
	MtmTxnSlot *slot = mtm_my_slot();

	if (slot->seen == 0)
		return;
	SpinLockAcquire(&slot->mutex);
	slot->seen = 0;
	SpinLockRelease(&slot->mutex);
}

bool
mtm_txn_doomed(void)
{
	LocalTransactionId lxid;

	if (mtm_shared == NULL || MyProc == NULL)
		return false;
	lxid = mtm_proc_lxid(MyProc);
	return lxid != InvalidLocalTransactionId && mtm_my_slot()->doom_lxid == lxid;
}

bool
mtm_txn_evict(int pgprocno, LocalTransactionId lxid)
{
	if (!orphan(&mtm_turn->slots[pgprocno], MTM_TXN_ORDERED, lxid, &ProcGlobal->allProcs[pgprocno]))
		return false;
	mtm_wake_procno(pgprocno);
	return true;
}

bool
mtm_txn_take(const MtmProposal *p)
{
	MtmTxnSlot *slot = slot_of_number(p->number);
	bool		take = false;
	bool		wake = false;

	if (slot == NULL)
		return false;
	SpinLockAcquire(&slot->mutex);
	if (slot->number == p->number && slot->attempt == p->attempt)
	{
		if (!p->final)
			take = !slot->lost &&
				(slot->state == MTM_TXN_OPEN || slot->state == MTM_TXN_SUBMITTED);
		else if (slot->state == MTM_TXN_SUBMITTED)
		{
			if (slot->lost)
			{
				slot->state = MTM_TXN_RETRY;
				wake = true;
			}
			else
			{
				slot->state = MTM_TXN_TAKEN;
				take = true;
			}
		}
	}
	SpinLockRelease(&slot->mutex);
	if (wake)
		mtm_wake_procno(mtm_txn_number_procno(p->number));
	return take;
}

bool
mtm_txn_ordered(uint64 number, uint64 index)
{
	MtmTxnSlot *slot = slot_of_number(number);
	bool		waits = false;

	if (slot == NULL)
		return false;
	SpinLockAcquire(&slot->mutex);
	if (slot->number == number && slot->state == MTM_TXN_TAKEN)
	{
		slot->state = MTM_TXN_ORDERED;
		slot->index = index;
		waits = true;
	}
	SpinLockRelease(&slot->mutex);
	return waits;
}

void
mtm_txn_fragment_decided(uint64 number, uint32 attempt, uint32 fragment_no, uint32 bytes, uint64 index)
{
	const int	ahead = fragment_no == 0 ? mtm_fragments_streamed_before(index) : 0;
	MtmTxnSlot *slot = slot_of_number(number);
	bool		wake = false;

	if (slot == NULL)
		return;
	SpinLockAcquire(&slot->mutex);
	if (slot->number == number && slot->attempt == attempt && slot->n_fragments == fragment_no)
	{
		slot->n_fragments = fragment_no + 1;
		slot->fragment_bytes += bytes;
		slot->fragment_index = index;
		if (fragment_no == 0)
			slot->large_ahead = ahead;
		wake = true;
	}
	SpinLockRelease(&slot->mutex);
	if (wake)
		mtm_wake_procno(mtm_txn_number_procno(number));
}

bool
mtm_txn_turn(int procno, uint64 index)
{
	MtmTxnSlot *slot = &mtm_turn->slots[procno];
	bool		waits = false;

	SpinLockAcquire(&slot->mutex);
	if (slot->state == MTM_TXN_ORDERED && slot->index == index)
	{
		slot->state = MTM_TXN_TURN;
		waits = true;
	}
	SpinLockRelease(&slot->mutex);
	return waits;
}

/* A verdict other than an index, for a transaction that was taken */
static void
give_verdict(uint64 number, MtmTxnState state, const struct wire_reject *reject)
{
	MtmTxnSlot *slot = slot_of_number(number);
	bool		wake = false;

	if (slot == NULL)
		return;
	SpinLockAcquire(&slot->mutex);
	if (slot->number == number)
	{
		if (slot->state == MTM_TXN_TAKEN)
		{
			slot->state = state;
			if (reject)
			{
				slot->reject_reason = reject->reason;
				slot->reject_index = reject->index;
				slot->reject_hash = reject->hash;
			}
			wake = true;
		}
		else if (slot->state == MTM_TXN_OPEN || slot->state == MTM_TXN_SUBMITTED)
			slot->lost = true;	/* still sending its fragments */
	}
	SpinLockRelease(&slot->mutex);
	if (wake)
		mtm_wake_procno(mtm_txn_number_procno(number));
}

void
mtm_txn_reject(uint64 number, const struct wire_reject *reject)
{
	give_verdict(number, MTM_TXN_REJECTED, reject);
}

void
mtm_txn_retry(uint64 number, const struct wire_reject *reject)
{
	give_verdict(number, MTM_TXN_RETRY, reject);
}

bool
mtm_txn_row_fenced(uint64 *key)
{
	MtmTxnSlot *slot = mtm_my_slot();
	bool		fenced;

	SpinLockAcquire(&slot->mutex);
	fenced = slot->state == MTM_TXN_RETRY && slot->reject_reason == WIRE_REJECT_FENCED;
	*key = slot->reject_hash;
	SpinLockRelease(&slot->mutex);
	return fenced;
}

void
mtm_txn_refuse(uint64 number)
{
	MtmTxnSlot *slot = slot_of_number(number);
	bool		wake = false;

	if (slot == NULL)
		return;
	SpinLockAcquire(&slot->mutex);
	if (slot->number == number)
	{
		wake = (slot->state == MTM_TXN_SUBMITTED);
		if (wake)
			slot->state = MTM_TXN_REFUSED;
		else
			slot->lost = true;
	}
	SpinLockRelease(&slot->mutex);
	if (wake)
		mtm_wake_procno(mtm_txn_number_procno(number));
}

void
mtm_txn_lost_majority(void)
{
	int			i;

	for (i = 0; i < mtm_turn->n_slots; i++)
	{
		MtmTxnSlot *slot = &mtm_turn->slots[i];
		bool		wake = true;

		SpinLockAcquire(&slot->mutex);
		if (slot->state == MTM_TXN_SUBMITTED)
			slot->state = MTM_TXN_REFUSED;
		else if (slot->state == MTM_TXN_TAKEN)
		{
			slot->state = MTM_TXN_UNKNOWN;
			mtm_txn_note_orphan();
		}
		else
			wake = false;
		SpinLockRelease(&slot->mutex);
		if (wake)
			mtm_wake_procno(i);
	}
}

/*
 * This node applies nothing any more: whoever waits for its turn waits in
 * vain.  Its transaction is committed in the cluster.
 */
void
mtm_txn_stopped(void)
{
	mtm_txn_lost_majority();
	for (int i = 0; i < mtm_turn->n_slots; i++)
	{
		if (orphan(&mtm_turn->slots[i], MTM_TXN_ORDERED, InvalidLocalTransactionId, NULL))
			mtm_wake_procno(i);
	}
}

void
mtm_txn_worker_restart(void)
{
	int			i;

	for (i = 0; i < mtm_turn->n_slots; i++)
	{
		MtmTxnSlot *slot = &mtm_turn->slots[i];
		bool		wake = false;

		SpinLockAcquire(&slot->mutex);
		if (slot->state == MTM_TXN_TAKEN)
		{
			slot->state = MTM_TXN_UNKNOWN;
			wake = true;
		}
		else if (slot->state == MTM_TXN_OPEN || slot->state == MTM_TXN_SUBMITTED)
			slot->lost = true;	/* its fragments belong to the earlier life */
		SpinLockRelease(&slot->mutex);
		if (wake)
			mtm_wake_procno(i);
	}
}

/*
 * Lowest seen that a running transaction may still propose with; never above
 * applied.
 */
uint64
mtm_txn_lowest_seen(uint64 applied)
{
	uint64		lowest = applied;
	int			i;

	for (i = 0; i < mtm_turn->n_slots; i++)
	{
		uint64		seen = mtm_turn->slots[i].seen;

		if (seen != 0 && seen < lowest)
			lowest = seen;
	}
	return lowest;
}

uint64
mtm_txn_settled_below(uint64 *given)
{
	uint64		lowest = mtm_txn_number(pg_atomic_read_u64(&mtm_turn->next_number), 0);
	int			i;

	*given = lowest;
	for (i = 0; i < mtm_turn->n_slots; i++)
	{
		MtmTxnSlot *slot = &mtm_turn->slots[i];

		SpinLockAcquire(&slot->mutex);
		if (slot->number != 0 && slot->number < lowest &&
			slot->state != MTM_TXN_REJECTED && slot->state != MTM_TXN_UNKNOWN &&
			slot->state != MTM_TXN_ORPHAN)
			lowest = slot->number;
		SpinLockRelease(&slot->mutex);
	}
	return lowest;
}
