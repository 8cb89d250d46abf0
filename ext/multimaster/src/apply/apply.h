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

#include "../../../../core/wire/wire.h"
#include "../node/node.h"
#include "rows.h"

/* The applier's process begins; returns when this server is a node */
extern void mtm_applier_start(void);
/* Until the node leaves the cluster */
extern void mtm_apply_log(void);

/* In _PG_init(): a setting */
extern void mtm_clear_settings(void);

/* ---- steps of hooks.c ---- */

extern void mtm_apply_transaction(XactEvent event);
/* The applier may go on behind a transaction that was applied before its turn */
extern void mtm_early_locks_released(bool commit);
/* In the applier: a function of a user that it runs writes what comes by itself (user_code.c) */
extern bool mtm_user_code_is_replayed(const QueryDesc *query);
/* Applier: what emit_log_hook is to do with a message; true: it was about a
 * lock wait and is not to be logged */
extern bool mtm_clear_log_message(const ErrorData *edata);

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

extern int	mtm_large_transaction_workers;

#endif							/* MTM_APPLY_H */
