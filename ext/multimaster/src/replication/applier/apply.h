/*-------------------------------------------------------------------------
 *
 * apply.h
 *		The applier: makes other nodes' transactions visible, in turn, and
 *		clears local transactions out of its way.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_APPLY_H
#define MTM_APPLY_H

#include "core/wire/wire.h"
#include "base/node/node.h"
#include "replication/changes/replay.h"

/* How a transaction ends, if not with COMMIT (prepared.c) */
typedef struct MtmTwoPhase
{
	MtmChangeKind kind;			/* PREPARE, FINISH; 0: neither */
	char	   *gid;
	char	   *role;			/* PREPARE */
	uint32		max_prepared;	/* PREPARE */
	bool		commit;			/* FINISH */
} MtmTwoPhase;

/* Settings and callbacks of a process that applies */
extern void mtm_apply_begin_process(void);
/* mtm_apply_position is in this entry from here on */
extern void mtm_apply_note_entry(uint64 index, const struct wire_txid *txid);
/* One change of the entry; returns the number of rows that it has changed.  How
 * the transaction is to end, if not with COMMIT, goes to two_phase and context. */
extern int	mtm_apply_change(const MtmChange *change, MemoryContext context,
							 MtmTwoPhase *two_phase);
/* Adds "<the change> was <outcome>: <error>" to mtm.differences (skip.c) */
extern void mtm_skip_record(MtmDifferenceKind kind, const MtmChange *change, const char *outcome, const ErrorData *error);

/* The applier's process begins; returns when this server is a node */
extern void mtm_applier_start(void);
/* Until the node leaves the cluster */
extern void mtm_apply_log(void);

/* The applier of a further database (delegate.c): in _PG_init(), connecting, and its main loop */
extern void mtm_delegate_init(void);
extern void mtm_delegate_start(void);
extern void mtm_delegate_serve(void (*prepare) (void));

/* ---- steps of hooks.c ---- */

extern void mtm_apply_transaction(XactEvent event);
/* The applier may go on behind a transaction that was applied before its turn */
extern void mtm_early_locks_released(bool commit);

/* ---- transactions that are applied before their turn (early.c) ---- */

/* In _PG_init() */
extern void mtm_early_init(void);
/*
 * Fragments up to here are applied, or will be when their transaction's turn
 * comes.  applied: read before the call.
 */
extern uint64 mtm_early_upto(uint64 applied);

/* ---- for the consensus worker: transactions that are tried (early_trial.c) ---- */

/* The next answer that its origin was not sent; *next is 0 at first.  false: no more */
extern bool mtm_trial_next_answer(int *next, struct wire_trial *answer);
/* What its origin asks about */
extern void mtm_trial_look_up(const struct wire_trial *question, struct wire_trial *answer);
/* Now and then: is a process there for the next one? */
extern void mtm_trial_keep_processes(void);
/* End those whose origin will not go on with them */
extern void mtm_trial_end_of_lost(bool (*is_lost) (const struct wire_txid *txid, void *arg),
								  void *arg);

/* ---- for the consensus worker: progress (watchdog.c) ---- */

extern void mtm_watchdog_tick(uint64 now_ms);
/* Has it found a wait that will not end by itself? */
extern bool mtm_watchdog_is_stuck(void);

#endif							/* MTM_APPLY_H */
