/*-------------------------------------------------------------------------
 *
 * early_private.h
 *		What the applier and the early appliers share; early.c explains it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_APPLY_EARLY_PRIVATE_H
#define MTM_APPLY_EARLY_PRIVATE_H

#include "base/compat/noreturn.h"
#include "base/launcher/launcher.h"
#include "apply_private.h"
#include "apply.h"

/* Above the largest multimaster.large_transaction_workers: those that have given
 * up keep theirs until their transaction is over */
#define MTM_EARLY_LARGE_SLOTS	16
/* Those behind them: transactions that are tried (early_trial.c) */
#define MTM_EARLY_SLOTS		32
#define MTM_TRIAL_SLOTS		(MTM_EARLY_SLOTS - MTM_EARLY_LARGE_SLOTS)

typedef enum MtmEarlyState
{
	MTM_EARLY_FREE = 0,
	MTM_EARLY_STARTING,
	MTM_EARLY_APPLYING,
	MTM_EARLY_DONE,
	MTM_EARLY_FAILED
} MtmEarlyState;

/* One large transaction */
typedef struct MtmEarlySlot
{
	slock_t		mutex;			/* protects all fields; a leaf */
	MtmEarlyState state;

	/* Written by the applier while it takes the slot */
	uint32		generation;		/* a worker that starts late finds another one */
	MtmDatabaseId database;
	struct wire_txid txid;
	uint32		attempt;
	uint64		first;			/* index of fragment 0 */
	bool		trial;			/* its origin wants an answer */
	TimestampTz taken_at;		/* by mtm_steady_time() */

	/* Written by the applier */
	uint64		available;		/* fragments up to here may be read */
	uint64		final;			/* its turn has come: index of the entry; else 0 */
	bool		ended;			/* the entry will not come */

	/* Written by the worker */
	uint64		done;			/* fragments up to here are applied */
	int			procno;			/* MTM_NO_PROC: not started, or gone */
	int			pid;			/* while procno is one */

	/* trial: the answer.  Written by the worker */
	int			sqlstate;		/* of the error with which it ended; 0: none */
	char		message[WIRE_TRIAL_TEXT];
	char		detail[WIRE_TRIAL_TEXT];
	/* Written by the consensus worker */
	uint64		told_done;
	bool		told_error;
} MtmEarlySlot;

extern MtmEarlySlot *mtm_early_slot(int n);

/* Names a slot for the worker that is to take it */
#define MTM_EARLY_GENERATION_MASK	0x00ffffff
#define mtm_early_argument(slot, generation)	((int32) (((generation) << 5) | (slot)))
#define mtm_early_argument_slot(argument)		((argument) & (MTM_EARLY_SLOTS - 1))
#define mtm_early_argument_generation(argument) (((uint32) (argument) >> 5) & MTM_EARLY_GENERATION_MASK)

/* ---- who is who (early.c) ---- */

/* Give it up, unless its turn has come */
extern void mtm_early_end(MtmEarlySlot *slot);
/* *in_turn: the applier has told it to commit */
extern bool mtm_early_is_worker(int procno, bool *in_turn);

/* ---- transactions that are tried (early_trial.c) ---- */

extern void mtm_trial_init(void);
/* Applier: there is one to be taken */
extern void mtm_trial_wake(void);
/* Applier: the transactions from this index on are waiting for a slot; 0 if none is */
extern void mtm_trial_note_queue(uint64 first);
/* The fragment that *procno has to execute next for the nth slot, or 0 if nobody waits for one */
extern uint64 mtm_trial_position(int n, int *procno);
/* The next one, which is the caller's from now on.  Waits for it; NULL: this process
 * is not needed any more */
extern MtmEarlySlot *mtm_trial_next(void);
/* There is something to tell its origin */
extern void mtm_trial_note_news(void);

/* ---- the worker (early_worker.c) ---- */

/* Connects to the database, and prepares for applying */
extern void mtm_early_begin_process(MtmWorkerKind kind);
/* Applies the large transaction with this mtm_early_argument(), or gives it up */
extern void mtm_early_apply_large(int32 argument);
/* At process exit, whether or not that was called */
extern void mtm_early_leave_large(int32 argument);

/* Does this early applier try a transaction? */
extern bool mtm_early_is_trial(void);

/* Has this early applier's turn come? */
extern bool mtm_early_in_turn(void);
/* Before its turn: is that transaction never to be aborted for it? */
extern bool mtm_early_gives_way(int procno, LocalTransactionId lxid);
/* While it waits for a lock: cancel the wait if there is nothing to wait for */
extern void mtm_early_check_wait(void);
/* What was met cannot be done before the turn; errors out */
pg_noreturn extern void mtm_early_give_up(const char *why);

/* ---- the applier's side (early.c) ---- */

/* The applier begins */
extern void mtm_early_applier_starts(void);
/* The applier has come to an entry, for the first time; kind 0: none of ours */
extern void mtm_early_passed(uint64 index, uint64 term, const struct wire_entry *entry);
/* Is this transaction being applied before its turn, or was that attempted? */
extern bool mtm_early_has_slot(const struct wire_entry *entry);
/* After each batch: take note of what has ended */
extern void mtm_early_sweep(void);
/*
 * It is the turn of this large transaction: if it was applied early let that be
 * committed, and wait for it.  true: it is visible.
 */
extern bool mtm_early_finish(uint64 index, const struct wire_entry *entry);

#endif							/* MTM_APPLY_EARLY_PRIVATE_H */
