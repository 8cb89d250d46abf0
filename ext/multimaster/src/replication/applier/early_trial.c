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
 *	   a process that waits for it elsewhere.  Those that find no slot wait in a queue (early.c).
 * Q4. One process is always there: to start one takes longer than most statements.
 *	   It reads the configuration before each transaction.  Others come when that one is
 *	   at work or in another database, and go when they have had nothing to do (base/launcher/).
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

#define IDLE_MS				1000
/* Those at work may be done with theirs by then */
#define BUSY_MS				100
/* Without any process for so long, that is logged; and a transaction that has waited so long fails */
#define REPORT_MS			1000
#define NO_PROCESS_MS		5000

typedef struct TrialArea
{
	pg_atomic_uint32 news;		/* somebody has something to tell */
	pg_atomic_uint64 queued_from;	/* first fragment of the oldest transaction without a slot, or 0 */
} TrialArea;

/* A transaction that waits for a process */
typedef struct Waiting
{
	MtmEarlySlot *slot;			/* NULL if there is none */
	uint64		first;
	Oid			database;
	TimestampTz since;
} Waiting;

static TrialArea *area = NULL;

static inline MtmEarlySlot *
trial_slot(int i)
{
	return mtm_early_slot(MTM_EARLY_LARGE_SLOTS + i);
}

static Waiting
waiting_in(MtmEarlySlot *slot)
{
	Waiting		waiting = {0};
	MtmDatabaseId database;

	SpinLockAcquire(&slot->mutex);
	if (slot->state == MTM_EARLY_STARTING && !slot->ended)
		waiting = (Waiting) {.slot = slot,.first = slot->first,.since = slot->taken_at};
	database = slot->database;
	SpinLockRelease(&slot->mutex);
	if (waiting.slot != NULL)
		waiting.database = mtm_db_oid(database);
	return waiting;
}

/* Q3 */
static Waiting
first_waiting(void)
{
	Waiting		first = {0};

	for (int i = 0; i < MTM_TRIAL_SLOTS; i++)
	{
		const Waiting waiting = waiting_in(trial_slot(i));

		if (OidIsValid(waiting.database) && (first.slot == NULL || waiting.first < first.first))
			first = waiting;
	}
	return first;
}

/* ---- the consensus worker: a process for each ---- */

static void
refuse(const Waiting *waiting, int sqlstate, const char *message, const char *detail)
{
	MtmEarlySlot *slot = waiting->slot;

	SpinLockAcquire(&slot->mutex);
	if (slot->state == MTM_EARLY_STARTING && slot->first == waiting->first)
	{
		slot->state = MTM_EARLY_FAILED;
		slot->sqlstate = sqlstate;
		strlcpy(slot->message, message, WIRE_TRIAL_TEXT);
		strlcpy(slot->detail, detail, WIRE_TRIAL_TEXT);
	}
	SpinLockRelease(&slot->mutex);
	mtm_trial_note_news();
}

static bool
lacks_processes(TimestampTz now)
{
	static TimestampTz had_one_at = 0;
	static bool lacks = false;
	const bool	lacked = lacks;

	if (had_one_at == 0 || mtm_launcher_count(MTM_WORKER_TRIAL) > 0)
		had_one_at = now;
	lacks = TimestampDifferenceExceeds(had_one_at, now, REPORT_MS);
	if (lacks && !lacked)
		ereport(LOG,
				(errmsg("no background worker is free to execute DDL from other nodes"),
				 errdetail("DDL fails on all nodes until a worker slot is free."),
				 errhint("Consider raising max_worker_processes.")));
	return lacks;
}

void
mtm_trial_keep_processes(void)
{
	const TimestampTz now = mtm_steady_time();
	const bool	in_vain = lacks_processes(now);
	const uint64 applied = mtm_turn_applied();
	Waiting		waiting;

	for (int i = 0; i < MTM_TRIAL_SLOTS; i++)
	{
		waiting = waiting_in(trial_slot(i));
		if (waiting.slot == NULL)
			continue;
		if (!OidIsValid(waiting.database) && applied >= waiting.first)
			refuse(&waiting, ERRCODE_UNDEFINED_DATABASE, "the database does not exist there", "");
		else if (in_vain && TimestampDifferenceExceeds(waiting.since, now, NO_PROCESS_MS))
			refuse(&waiting, ERRCODE_CONFIGURATION_LIMIT_EXCEEDED, "no background worker is free there",
				   "Its max_worker_processes is too low.");
	}
	waiting = first_waiting();
	if (waiting.slot != NULL && TimestampDifferenceExceeds(waiting.since, now, BUSY_MS))
		mtm_launcher_add(MTM_WORKER_TRIAL, waiting.database);
}

uint64
mtm_trial_position(int n, int *procno)
{
	MtmEarlySlot *slot = trial_slot(n);
	const Waiting waiting = waiting_in(slot);
	uint64		position = 0;

	/* The first in line depends on a worker of its database.  mtm_trial_keep_processes() handles a lack of workers. */
	if (waiting.slot != NULL && waiting.slot == first_waiting().slot)
	{
		*procno = mtm_launcher_procno(MTM_WORKER_TRIAL, waiting.database);
		return *procno != MTM_NO_PROC ? waiting.first : 0;
	}
	SpinLockAcquire(&slot->mutex);
	/* one that was canceled still has to release its locks */
	if (slot->state == MTM_EARLY_APPLYING && (slot->done < slot->available || slot->ended))
		position = slot->done + 1;
	*procno = slot->procno;
	SpinLockRelease(&slot->mutex);
	return position;
}

/* ---- the applier ---- */

void
mtm_trial_note_queue(uint64 first)
{
	(void) pg_atomic_exchange_u64(&area->queued_from, first);
}

void
mtm_trial_wake(void)
{
	const Waiting first = first_waiting();

	if (first.slot != NULL)
		mtm_launcher_wake(MTM_WORKER_TRIAL, first.database);
}

/* ---- a process that tries them ---- */

/* Q3: none if the first belongs to another database */
static MtmEarlySlot *
take_first(void)
{
	for (;;)
	{
		const Waiting first = first_waiting();
		MtmEarlySlot *slot = first.slot;
		bool		taken;

		if (slot == NULL || first.database != MyDatabaseId)
			return NULL;
		SpinLockAcquire(&slot->mutex);
		taken = slot->state == MTM_EARLY_STARTING && slot->first == first.first;
		if (taken)
		{
			slot->state = MTM_EARLY_APPLYING;
			slot->procno = mtm_my_procno;
			slot->pid = MyProcPid;
		}
		SpinLockRelease(&slot->mutex);
		if (taken)
		{
			mtm_launcher_note_use();
			mtm_trial_wake();
			return slot;
		}
	}
}

MtmEarlySlot *
mtm_trial_next(void)
{
	const TimestampTz since = mtm_steady_time();
	MtmEarlySlot *slot;

	/* one that comes late is about what is over */
	HOLD_CANCEL_INTERRUPTS();
	do
	{
		/* the log is open until then: to find one's place in it anew takes its time */
		if (TimestampDifferenceExceeds(since, mtm_steady_time(), IDLE_MS))
			mtm_entries_close();
		mtm_background_housekeeping();	/* Q4 */
		slot = take_first();
	} while (slot == NULL && mtm_launcher_idle(IDLE_MS));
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
	while (*next < MTM_TRIAL_SLOTS)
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
	uint64		queued_from = pg_atomic_fetch_add_u64(&area->queued_from, 0);

	for (int i = 0; i < MTM_TRIAL_SLOTS; i++)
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
	if (queued_from != 0 && queued_from <= question->index)
	{
		answer->what = WIRE_TRIAL_BUSY;
		answer->sqlstate = ERRCODE_LOCK_NOT_AVAILABLE;
	}
}

void
mtm_trial_end_of_lost(bool (*is_lost) (const struct wire_txid *txid, void *arg), void *arg)
{
	for (int i = 0; i < MTM_TRIAL_SLOTS; i++)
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
	pg_atomic_init_u64(&area->queued_from, 0);
}

void
mtm_trial_init(void)
{
	mtm_shared_area_add("multimaster trials", sizeof(TrialArea), 0, init_memory);
}
