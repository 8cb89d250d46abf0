/*-------------------------------------------------------------------------
 *
 * early_trial.c
 *		Transactions with statements: this node carries them out before they are
 *		certified, and tells their origin whether it could.
 *
 * A statement may succeed where it is given and fail elsewhere: an extension wants a
 * setting that another node lacks, a limit is lower there.  Once such a transaction
 * has its place in the log there is no way back, and who cannot carry it out is lost.
 * So its origin ships all of it first, as that of a large one (early.c), and wants an
 * answer of each node that is online (commit/trial.c).  Only when all could do it is it
 * proposed.  Its turn is then no more than a commit, as with large ones.
 *
 * Q1. An answer is about one attempt, and is kept until that is over: whoever missed
 *	   it asks again.  What was not tried here, or given up without an error of its own,
 *	   is answered with UNKNOWN, and its origin sends it again.
 * Q2. An error is told only after the rules by which the applier would try again
 *	   (mtm_apply_trial_failed()): those may end sessions of this node for a
 *	   transaction that is then rejected.
 * Q3. Transactions are begun in the order of their fragments, which is the same on
 *	   every node.  So the first of them has a process everywhere, and none waits for
 *	   a process that waits for it elsewhere.
 * Q4. One process is always there: to start one takes longer than most statements.
 *	   It reads the configuration before each transaction.  Others come when that one is
 *	   at work, and go when they have had nothing to do.
 * Q5. When the origin is gone, or has begun a new life, what is under way ends at
 *	   once, in the midst of a statement, too, and lets its locks go.  If the
 *	   transaction has its place all the same, it is applied in its turn.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/bgworker.h"
#include "storage/ipc.h"
#include "utils/timestamp.h"

#include "replication/commit/commit.h"
#include "base/compat/proc.h"
#include "base/node/node.h"
#include "consensus/commit_order/turn.h"
#include "apply.h"
#include "apply_private.h"
#include "early_private.h"

#define N_TRIAL_SLOTS		(MTM_EARLY_SLOTS - MTM_EARLY_LARGE_SLOTS)
#define MAX_PROCESSES		N_TRIAL_SLOTS
#define IDLE_MS				1000
/* Those at work may be done with theirs by then */
#define BUSY_MS				100
/* Without work for so long, all but one end */
#define NOT_NEEDED_MS		60000
/* Between attempts to start one; so long a transaction waits for the first */
#define START_AGAIN_MS		1000
#define NO_PROCESS_MS		5000

typedef struct TrialArea
{
	pg_atomic_uint32 news;		/* somebody has something to tell */
	slock_t		mutex;			/* the rest; a leaf */
	int			n_processes;
	int			idle[MAX_PROCESSES];	/* procno of those that wait; MTM_NO_PROC */
} TrialArea;

static TrialArea *area = NULL;

/* The consensus worker's own */
static TimestampTz asked_at = 0;	/* for a process, in vain or not there yet; 0: not */
static int	asked_with = 0;		/* so many were there */
static bool told_no_process = false;

static inline MtmEarlySlot *
trial_slot(int i)
{
	return mtm_early_slot(MTM_EARLY_LARGE_SLOTS + i);
}

/* ---- the consensus worker: a process for each ---- */

static int
count_processes(void)
{
	int			n;

	SpinLockAcquire(&area->mutex);
	n = area->n_processes;
	SpinLockRelease(&area->mutex);
	return n;
}

static void
start_process(int n)
{
	TimestampTz now = mtm_steady_time();

	if (n >= MAX_PROCESSES ||
		(asked_at != 0 && asked_with == n && !TimestampDifferenceExceeds(asked_at, now, START_AGAIN_MS)))
		return;
	asked_at = now;
	asked_with = n;
	if (mtm_start_worker("multimaster trial applier", "mtm_trial_main", 0, true, NULL))
		told_no_process = false;
	else if (n == 0 && !told_no_process)
	{
		told_no_process = true;
		ereport(LOG,
				(errmsg("no background worker is free to execute DDL from other nodes"),
				 errdetail("DDL fails on all nodes until a worker slot is free."),
				 errhint("Consider raising max_worker_processes.")));
	}
}

/*
 * Since when the oldest of them has waited for a process; 0: none does.  Without one
 * its origin is to know.
 */
static TimestampTz
waiting_since(bool in_vain)
{
	TimestampTz now = mtm_steady_time();
	TimestampTz since = 0;

	for (int i = 0; i < N_TRIAL_SLOTS; i++)
	{
		MtmEarlySlot *slot = trial_slot(i);

		SpinLockAcquire(&slot->mutex);
		if (slot->state == MTM_EARLY_STARTING)
		{
			if (in_vain && TimestampDifferenceExceeds(slot->taken_at, now, NO_PROCESS_MS))
			{
				slot->state = MTM_EARLY_FAILED;
				slot->sqlstate = ERRCODE_CONFIGURATION_LIMIT_EXCEEDED;
				strlcpy(slot->message, "no background worker is free there", WIRE_TRIAL_TEXT);
				strlcpy(slot->detail, "Its max_worker_processes is too low.", WIRE_TRIAL_TEXT);
				(void) pg_atomic_exchange_u32(&area->news, 1);
			}
			else if (since == 0 || slot->taken_at < since)
				since = slot->taken_at;
		}
		SpinLockRelease(&slot->mutex);
	}
	return since;
}

void
mtm_trial_keep_processes(void)
{
	int			n = count_processes();
	TimestampTz since;

	since = waiting_since(n == 0 && told_no_process);
	/* the origin decides what is tried: it may know of members that this node has not heard */
	if (since == 0 && !wire_knows(mtm_shared->version, WIRE_TRIAL))
		return;
	if (n == 0 ||
		(since != 0 && TimestampDifferenceExceeds(since, mtm_steady_time(), BUSY_MS)))
		start_process(n);
}

/* ---- the applier ---- */

void
mtm_trial_wake(void)
{
	int			procno = MTM_NO_PROC;

	SpinLockAcquire(&area->mutex);
	for (int i = 0; i < MAX_PROCESSES && procno == MTM_NO_PROC; i++)
	{
		procno = area->idle[i];
		area->idle[i] = MTM_NO_PROC;
	}
	SpinLockRelease(&area->mutex);
	mtm_wake_procno(procno);
}

/* ---- a process that tries them ---- */

static void
process_ends(int code, Datum arg)
{
	SpinLockAcquire(&area->mutex);
	area->n_processes--;
	for (int i = 0; i < MAX_PROCESSES; i++)
	{
		if (area->idle[i] == mtm_my_procno)
			area->idle[i] = MTM_NO_PROC;
	}
	SpinLockRelease(&area->mutex);
}

bool
mtm_trial_process_begins(void)
{
	bool		needed;

	SpinLockAcquire(&area->mutex);
	needed = area->n_processes < MAX_PROCESSES;
	if (needed)
		area->n_processes++;
	SpinLockRelease(&area->mutex);
	if (needed)
		before_shmem_exit(process_ends, 0);
	return needed;
}

/* Q3 */
static MtmEarlySlot *
take_first(void)
{
	for (;;)
	{
		MtmEarlySlot *first = NULL;
		uint64		first_index = 0;
		bool		taken = false;

		for (int i = 0; i < N_TRIAL_SLOTS; i++)
		{
			MtmEarlySlot *slot = trial_slot(i);

			SpinLockAcquire(&slot->mutex);
			if (slot->state == MTM_EARLY_STARTING && (first == NULL || slot->first < first_index))
			{
				first = slot;
				first_index = slot->first;
			}
			SpinLockRelease(&slot->mutex);
		}
		if (first == NULL)
			return NULL;
		SpinLockAcquire(&first->mutex);
		if (first->state == MTM_EARLY_STARTING && first->first == first_index)
		{
			first->state = MTM_EARLY_APPLYING;
			first->procno = mtm_my_procno;
			first->pid = MyProcPid;
			taken = true;
		}
		SpinLockRelease(&first->mutex);
		if (taken)
			return first;
	}
}

/* Be woken for the next one */
static void
set_idle(bool idle)
{
	int			place = -1;

	SpinLockAcquire(&area->mutex);
	for (int i = 0; i < MAX_PROCESSES; i++)
	{
		if (area->idle[i] == mtm_my_procno)
			area->idle[i] = MTM_NO_PROC;
		if (area->idle[i] == MTM_NO_PROC)
			place = i;
	}
	if (idle && place >= 0)
		area->idle[place] = mtm_my_procno;
	SpinLockRelease(&area->mutex);
}

MtmEarlySlot *
mtm_trial_next(void)
{
	TimestampTz since = mtm_steady_time();
	MtmEarlySlot *slot = NULL;

	/* one that comes late is about what is over */
	HOLD_CANCEL_INTERRUPTS();
	while (mtm_my_id() != 0)
	{
		set_idle(true);
		mtm_background_housekeeping();	/* Q4 */
		slot = take_first();
		if (slot != NULL ||
			(count_processes() > 1 &&
			 TimestampDifferenceExceeds(since, mtm_steady_time(), NOT_NEEDED_MS)))
			break;
		/* the log is open until then: to find one's place in it anew takes its time */
		if (!mtm_background_sleep(IDLE_MS, MTM_WAIT_IDLE))
			mtm_entries_close();
	}
	set_idle(false);
	QueryCancelPending = false;
	RESUME_CANCEL_INTERRUPTS();
	return slot;
}

void
mtm_trial_note_news(void)
{
	(void) pg_atomic_exchange_u32(&area->news, 1);
	mtm_wake_worker();
}

/* ---- the consensus worker: answers ---- */

/* With the slot's mutex held; false: there is nothing to tell yet */
static bool
fill_answer(const MtmEarlySlot *slot, struct wire_trial *answer)
{
	answer->txid = slot->txid;
	answer->attempt = slot->attempt;
	answer->index = slot->done;
	answer->sqlstate = slot->sqlstate;
	answer->message[0] = answer->detail[0] = '\0';
	if (slot->sqlstate != 0)
	{
		answer->what = WIRE_TRIAL_ERROR;
		strlcpy(answer->message, slot->message, WIRE_TRIAL_TEXT);
		strlcpy(answer->detail, slot->detail, WIRE_TRIAL_TEXT);
		return true;
	}
	answer->what = WIRE_TRIAL_DONE;
	return slot->state == MTM_EARLY_APPLYING && slot->done >= slot->first;
}

bool
mtm_trial_next_answer(int *next, struct wire_trial *answer)
{
	if (*next == 0 && pg_atomic_exchange_u32(&area->news, 0) == 0)
		return false;
	while (*next < N_TRIAL_SLOTS)
	{
		MtmEarlySlot *slot = trial_slot((*next)++);
		bool		tell;

		SpinLockAcquire(&slot->mutex);
		tell = slot->state != MTM_EARLY_FREE && !slot->ended && fill_answer(slot, answer) &&
			(answer->what == WIRE_TRIAL_ERROR ? !slot->told_error : slot->told_done < slot->done);
		if (tell)
		{
			slot->told_done = slot->done;
			slot->told_error = (answer->what == WIRE_TRIAL_ERROR);
		}
		SpinLockRelease(&slot->mutex);
		if (tell)
			return true;
	}
	return false;
}

void
mtm_trial_look_up(const struct wire_trial *question, struct wire_trial *answer)
{
	/* before the slots: the applier takes one before it goes on */
	uint64		applied = mtm_turn_applied();

	for (int i = 0; i < N_TRIAL_SLOTS; i++)
	{
		MtmEarlySlot *slot = trial_slot(i);
		bool		found;

		SpinLockAcquire(&slot->mutex);
		found = slot->state != MTM_EARLY_FREE && slot->txid.origin == question->txid.origin &&
			slot->txid.epoch == question->txid.epoch &&
			slot->txid.number == question->txid.number && slot->attempt == question->attempt;
		if (found && (!fill_answer(slot, answer) || slot->ended))
			answer->what = slot->ended || slot->state == MTM_EARLY_FAILED ? WIRE_TRIAL_UNKNOWN :
				WIRE_TRIAL_BUSY;
		/* for the origin's lock_timeout */
		if (found && slot->state == MTM_EARLY_STARTING)
			answer->sqlstate = ERRCODE_LOCK_NOT_AVAILABLE;
		SpinLockRelease(&slot->mutex);
		if (found)
			return;
	}
	memset(answer, 0, sizeof(*answer));
	answer->txid = question->txid;
	answer->attempt = question->attempt;
	answer->what = applied < question->index ? WIRE_TRIAL_BUSY : WIRE_TRIAL_UNKNOWN;
}

void
mtm_trial_end_of_lost(bool (*is_lost) (const struct wire_txid *txid, void *arg), void *arg)
{
	for (int i = 0; i < N_TRIAL_SLOTS; i++)
	{
		MtmEarlySlot *slot = trial_slot(i);
		struct wire_txid txid;
		bool		open;

		SpinLockAcquire(&slot->mutex);
		open = (slot->state == MTM_EARLY_STARTING || slot->state == MTM_EARLY_APPLYING) &&
			slot->final == 0 && !slot->ended;
		txid = slot->txid;
		SpinLockRelease(&slot->mutex);
		if (open && is_lost(&txid, arg))
			mtm_early_end(slot);
	}
}

/* ---- shared memory ---- */

static void
init_memory(void *memory)
{
	area = memory;
	pg_atomic_init_u32(&area->news, 0);
	SpinLockInit(&area->mutex);
	for (int i = 0; i < MAX_PROCESSES; i++)
		area->idle[i] = MTM_NO_PROC;
}

void
mtm_trial_init(void)
{
	mtm_shared_area_add("multimaster trials", sizeof(TrialArea), 0, init_memory);
}
