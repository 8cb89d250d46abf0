/*-------------------------------------------------------------------------
 *
 * early.c
 *		Large transactions of other nodes: who applies which before its turn.
 *
 * A large transaction arrives as fragments and, later, the entry that ends it.
 * While the applier goes over the fragments an early applier (early_worker.c), a
 * worker of the pool, applies them in an open transaction.  When the turn of the
 * entry comes the applier lets that process commit, in the entry's place, and
 * goes on after it.  The origin proposes the entry only when the online nodes
 * have got so far (commit/ship.c), so this takes no longer than any other
 * commit, and what comes after it in the log does not wait.
 *
 * Why that is right: whatever the changes of a fragment have read or changed was there
 * before that fragment was proposed, and their origin has held their locks ever
 * since.  An entry after it that conflicts with them either needs one of
 * these there, and dooms the transaction, or is met when that is certified.  So if it gets
 * its entry, all that comes between leaves those rows alone, and it makes no difference
 * which of them is applied first.  That holds, too, for fragments that are sent while
 * their statement still runs (commit/ship.c).
 *
 * E1. Nothing depends on an early applier: at any time until its commit record it
 *	   may give up, and the transaction is applied in its turn like any other.  It
 *	   has left its slot only after its local transaction has gone (before_shmem_exit
 *	   callbacks run in reverse order), so that finds its rows free.
 * E2. It reads a fragment when that one's index is visible here, so it finds every row
 *	   that it names.  Of one that is tried, all was written before fragment 0.
 * E3. The applier waits for none: one that is in its way is aborted like a local
 *	   transaction (clear.c).  Before its turn it aborts nobody else before
 *	   multimaster.max_apply_delay, and never the applier; in its turn it has the
 *	   applier's rights.
 * E4. It commits (or prepares) after the applier has told it to and before it has
 *	   answered, so the turn is still the applier's (turn.c, T1), and nothing of it
 *	   is visible before.  The commit record carries the index, as any other's.
 * E5. One whose transaction can no longer get an entry (fragments.c), or whose
 *	   origin is not connected, gives up and releases its locks, also while it waits
 *	   for one itself.
 * E6. It does nothing but change and lock the rows that the transaction names
 *	   (early_worker.c, W3).  The origin sends other transactions to the trial appliers (commit/ship.c).
 *
 * A slot's states:
 *	 FREE -> STARTING		applier: handed to the pool
 *	 STARTING -> APPLYING	worker
 *	 STARTING -> FAILED		applier: the turn came first, the run has ended, or no worker is free
 *	 APPLYING -> DONE		worker: committed
 *	 APPLYING -> FAILED		worker: given up
 *	 DONE, FAILED -> FREE	applier: the entry is visible, or the run has ended
 *
 * Transactions with statements go the same way, whatever their size, for another
 * reason: early_trial.c.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <signal.h>

#include "miscadmin.h"
#include "pgstat.h"
#include "storage/latch.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "replication/commit/commit.h"
#include "base/node/node.h"
#include "consensus/commit_order/turn.h"
#include "apply_private.h"
#include "apply.h"
#include "early_private.h"
#include "parallel_private.h"

#define FINISH_WAIT_MS	1000	/* a look whether the worker is still there */

static MtmEarlySlot *slots = NULL;

/* Slots that are not FREE; the applier's own count */
static int	n_used = 0;

/* A transaction with DDL that has no slot yet */
typedef struct QueuedTrial
{
	struct wire_entry entry;	/* only its identity is valid */
	uint64		available;
} QueuedTrial;

/* In the order of their first fragments (early_trial.c, Q3); in the applier's own memory */
static List *queue = NIL;

/* Registration failed: told once until it succeeds again */
static bool told_no_worker = false;

/* ---- shared memory ---- */

static void
init_memory(void *memory)
{
	slots = memory;
	for (int i = 0; i < MTM_EARLY_SLOTS; i++)
	{
		SpinLockInit(&slots[i].mutex);
		slots[i].procno = MTM_NO_PROC;
	}
}

void
mtm_early_init(void)
{
	DefineCustomIntVariable("multimaster.large_transaction_workers",
							"Sets the maximum number of large remote transactions that are applied while they are still being streamed.",
							"Each uses one of max_worker_processes.  With 0, they are applied at commit and delay all later transactions.",
							&mtm_large_transaction_workers,
							2, 0, MTM_MAX_LARGE_WORKERS, PGC_SIGHUP, 0, NULL, NULL, NULL);
	mtm_shared_area_add("multimaster early appliers", MTM_EARLY_SLOTS * sizeof(MtmEarlySlot), 0, init_memory);
	mtm_pool_init();
	mtm_trial_init();
}

MtmEarlySlot *
mtm_early_slot(int n)
{
	return &slots[n];
}

/* ---- looked at by others ---- */

uint64
mtm_early_upto(uint64 applied)
{
	uint64		upto = applied;
	int			i;

	for (i = 0; i < MTM_EARLY_SLOTS; i++)
	{
		MtmEarlySlot *slot = &slots[i];

		SpinLockAcquire(&slot->mutex);
		/* one that has done all that came may wait long for more */
		if ((slot->state == MTM_EARLY_STARTING || slot->state == MTM_EARLY_APPLYING) &&
			slot->final == 0 && !slot->ended && !slot->trial && slot->done < slot->available)
			upto = Min(upto, slot->done);
		SpinLockRelease(&slot->mutex);
	}
	return upto;
}

/*
 * Its transaction will have no entry, or nobody knows when.  The signal ends whatever
 * the worker is doing; were it a wait for a lock, its own ones would stay until it has
 * that.
 */
void
mtm_early_end(MtmEarlySlot *slot)
{
	int			pid = 0;

	SpinLockAcquire(&slot->mutex);
	if (slot->final == 0 && !slot->ended)
	{
		slot->ended = true;
		if (slot->procno != MTM_NO_PROC)
			pid = slot->pid;
	}
	SpinLockRelease(&slot->mutex);
	if (pid != 0)
		(void) kill(pid, SIGINT);
}

bool
mtm_early_is_worker(int procno, bool *in_turn)
{
	bool		is = false;
	int			i;

	for (i = 0; i < MTM_EARLY_SLOTS && !is; i++)
	{
		MtmEarlySlot *slot = &slots[i];

		SpinLockAcquire(&slot->mutex);
		is = slot->state == MTM_EARLY_APPLYING && slot->procno == procno;
		*in_turn = slot->final != 0;
		SpinLockRelease(&slot->mutex);
	}
	return is;
}

/* ---- the applier's side ---- */

static bool
same_transaction(const struct wire_txid *txid, uint32 attempt, const struct wire_entry *entry)
{
	return txid->origin == entry->txid.origin && txid->epoch == entry->txid.epoch &&
		txid->number == entry->txid.number && attempt == entry->attempt;
}

/* Only the applier makes a slot FREE or takes it, so it may look without the lock */
static MtmEarlySlot *
find_slot(const struct wire_entry *entry)
{
	int			i;

	for (i = 0; n_used > 0 && i < MTM_EARLY_SLOTS; i++)
	{
		if (slots[i].state != MTM_EARLY_FREE && same_transaction(&slots[i].txid, slots[i].attempt, entry))
			return &slots[i];
	}
	return NULL;
}

bool
mtm_early_has_slot(const struct wire_entry *entry)
{
	return find_slot(entry) != NULL;
}

static void
free_slot(MtmEarlySlot *slot)
{
	SpinLockAcquire(&slot->mutex);
	slot->state = MTM_EARLY_FREE;
	SpinLockRelease(&slot->mutex);
	n_used--;
}

static void
take_slot(MtmEarlySlot *slot, const struct wire_entry *entry, uint64 index, uint64 first)
{
	TimestampTz now = mtm_steady_time();

	SpinLockAcquire(&slot->mutex);
	slot->state = MTM_EARLY_STARTING;
	slot->generation = (slot->generation + 1) & MTM_EARLY_GENERATION_MASK;
	slot->database = entry->database;
	slot->txid = entry->txid;
	slot->attempt = entry->attempt;
	slot->first = first;
	slot->available = index;
	slot->done = first - 1;
	slot->final = 0;
	slot->ended = false;
	slot->procno = MTM_NO_PROC;
	slot->trial = (slot - slots >= MTM_EARLY_LARGE_SLOTS);
	slot->taken_at = now;
	slot->sqlstate = 0;
	slot->told_done = 0;
	slot->told_error = false;
	SpinLockRelease(&slot->mutex);
	n_used++;
}

/* The log may never end the transactions of a node that is lost, so their slots are taken back when needed */
static MtmEarlySlot *
free_trial_slot(void)
{
	for (MtmEarlySlot *slot = &slots[MTM_EARLY_LARGE_SLOTS]; slot < &slots[MTM_EARLY_SLOTS]; slot++)
	{
		bool		over;

		SpinLockAcquire(&slot->mutex);
		over = slot->ended && (slot->state == MTM_EARLY_STARTING || slot->state == MTM_EARLY_FAILED);
		if (over)
			slot->state = MTM_EARLY_FAILED;
		SpinLockRelease(&slot->mutex);
		if (over)
			free_slot(slot);
		if (slot->state == MTM_EARLY_FREE)
			return slot;
	}
	return NULL;
}

static void
serve_queue(void)
{
	uint64		first = 0;

	while (queue != NIL)
	{
		QueuedTrial *trial = linitial(queue);

		if (mtm_fragments_open(&trial->entry.txid, trial->entry.attempt, &first))
		{
			MtmEarlySlot *slot = free_trial_slot();

			if (slot == NULL)
				break;
			take_slot(slot, &trial->entry, trial->available, first);
			mtm_trial_wake();
		}
		queue = list_delete_first(queue);
		pfree(trial);
	}
	mtm_trial_note_queue(queue != NIL ? first : 0);
}

static void
start_trial(const struct wire_entry *entry, uint64 index)
{
	MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);
	QueuedTrial *trial = palloc(sizeof(QueuedTrial));

	*trial = (QueuedTrial) {*entry, index};
	queue = lappend(queue, trial);
	MemoryContextSwitchTo(old);
	serve_queue();
}

/* Returns false unless this fragment or commit belongs to a transaction in the queue */
static bool
pass_queued(const struct wire_entry *entry, uint64 index)
{
	ListCell   *lc;

	foreach(lc, queue)
	{
		QueuedTrial *trial = lfirst(lc);

		if (!same_transaction(&trial->entry.txid, trial->entry.attempt, entry))
			continue;
		trial->available = index;
		/* its origin has gone on without this node */
		if (entry->kind == WIRE_ENTRY_TXN)
		{
			queue = list_delete_cell(queue, lc);
			pfree(trial);
			serve_queue();
		}
		return true;
	}
	return false;
}

static void
start_worker(const struct wire_entry *entry, uint64 index)
{
	MtmEarlySlot *slot = NULL;
	uint64		first;
	int			running = 0;
	int			i;

	for (i = 0; i < MTM_EARLY_LARGE_SLOTS; i++)
	{
		if (slots[i].state == MTM_EARLY_FREE)
			slot = &slots[i];
		else if (slots[i].state != MTM_EARLY_FAILED)
			running++;
	}
	if (slot == NULL || running >= mtm_large_transaction_workers ||
		!mtm_fragments_open(&entry->txid, entry->attempt, &first))
		return;
	take_slot(slot, entry, index, first);

	if (mtm_pool_start_large(entry->database, mtm_early_argument((int) (slot - slots), slot->generation), first))
	{
		told_no_worker = false;
		return;
	}

	/* stays taken for as long as its transaction, so that this is not tried again */
	SpinLockAcquire(&slot->mutex);
	slot->state = MTM_EARLY_FAILED;
	SpinLockRelease(&slot->mutex);
	if (!told_no_worker)
	{
		told_no_worker = true;
		ereport(LOG,
				(errmsg("no background worker is free to apply a large transaction ahead of its commit"),
				 errdetail("Later transactions will wait until it has been applied."),
				 errhint("Consider raising max_worker_processes.")));
	}
}

/* E5, at once: the next entry of the batch may want what they hold */
static void
end_given_up(void)
{
	uint64		first;

	for (int i = 0; n_used > 0 && i < MTM_EARLY_SLOTS; i++)
	{
		if (slots[i].state != MTM_EARLY_FREE && !mtm_fragments_open(&slots[i].txid, slots[i].attempt, &first))
			mtm_early_end(&slots[i]);
	}
}

void
mtm_early_passed(uint64 index, uint64 term, const struct wire_entry *entry)
{
	MtmEarlySlot *slot;
	int			procno;

	if (entry->kind == WIRE_ENTRY_FRAGMENT || mtm_fragments_any())
	{
		mtm_fragments_note_entry(index, term, entry);
		end_given_up();
	}
	if ((entry->kind == WIRE_ENTRY_FRAGMENT || entry->kind == WIRE_ENTRY_TXN) && pass_queued(entry, index))
		return;
	if (entry->kind != WIRE_ENTRY_FRAGMENT || entry->txid.origin == mtm_my_id())
		return;
	slot = find_slot(entry);
	if (slot == NULL)
	{
		if (mtm_shared->node_state != ORDER_NODE_ONLINE)
			return;
		if (entry->flags & WIRE_TXN_DDL)
			start_trial(entry, index);
		else if (entry->fragment_no + 1 >= MTM_EARLY_FRAGMENTS && mtm_large_transaction_workers > 0)
			start_worker(entry, index);
		if (mtm_early_has_slot(entry))
			MTM_POINT("early-offered");
		return;
	}
	SpinLockAcquire(&slot->mutex);
	slot->available = index;
	procno = slot->trial ? slot->procno : MTM_NO_PROC;
	SpinLockRelease(&slot->mutex);
	mtm_wake_procno(procno);
}

/* E2: after a batch */
static void
wake_for_fragments(MtmEarlySlot *slot)
{
	int			procno;

	SpinLockAcquire(&slot->mutex);
	procno = !slot->trial && slot->done < slot->available ? slot->procno : MTM_NO_PROC;
	SpinLockRelease(&slot->mutex);
	mtm_wake_procno(procno);
}

void
mtm_early_sweep(void)
{
	int			i;

	for (i = 0; n_used > 0 && i < MTM_EARLY_SLOTS; i++)
	{
		MtmEarlySlot *slot = &slots[i];
		uint64		first;
		bool		over;

		if (slot->state == MTM_EARLY_FREE)
			continue;
		if (mtm_fragments_open(&slot->txid, slot->attempt, &first))
		{
			wake_for_fragments(slot);
			continue;
		}
		mtm_early_end(slot);
		SpinLockAcquire(&slot->mutex);
		/* no worker may take it before it is freed */
		if (slot->state == MTM_EARLY_STARTING)
			slot->state = MTM_EARLY_FAILED;
		over = (slot->state != MTM_EARLY_APPLYING);
		SpinLockRelease(&slot->mutex);
		if (over)
			free_slot(slot);
	}
	if (queue != NIL)
		serve_queue();
	/* forgets the runs whose transaction is visible */
	if (mtm_fragments_any())
		(void) mtm_fragments_needed_from(mtm_turn_applied());
}

/*
 * A new applier does not know what its predecessor saw.  One that was told to
 * commit may still do so: the entry is the next that we come to.
 */
void
mtm_early_applier_starts(void)
{
	int			i;

	n_used = 0;
	mtm_trial_note_queue(0);
	for (i = 0; i < MTM_EARLY_SLOTS; i++)
	{
		MtmEarlySlot *slot = &slots[i];

		mtm_early_end(slot);
		SpinLockAcquire(&slot->mutex);
		if (slot->state == MTM_EARLY_STARTING ||
			(slot->ended && slot->state != MTM_EARLY_APPLYING))
			slot->state = MTM_EARLY_FREE;
		if (slot->state != MTM_EARLY_FREE)
			n_used++;
		SpinLockRelease(&slot->mutex);
	}
}

bool
mtm_early_finish(uint64 index, const struct wire_entry *entry)
{
	MtmEarlySlot *slot = find_slot(entry);

	Assert(mtm_turn_applied() + 1 >= index);	/* apply.c, A5 */
	Assert(slot != NULL);
	mtm_wait_restart(MTM_WAIT_APPLY);
	for (;;)
	{
		MtmEarlyState state;
		int			procno;

		SpinLockAcquire(&slot->mutex);
		if (slot->state == MTM_EARLY_STARTING)
			slot->state = MTM_EARLY_FAILED;
		else if (slot->state == MTM_EARLY_APPLYING)
			slot->final = index;
		state = slot->state;
		procno = slot->procno;
		SpinLockRelease(&slot->mutex);

		if (state != MTM_EARLY_APPLYING)
		{
			free_slot(slot);
			/* it may have ended between its commit and saying so */
			return state == MTM_EARLY_DONE || mtm_turn_applied() >= index;
		}
		mtm_wake_procno(procno);
		MTM_POINT("early-finish");
		mtm_wait(FINISH_WAIT_MS, MTM_WAIT_APPLY,.pid = mtm_pid_of(procno));
	}
}
