/*-------------------------------------------------------------------------
 *
 * replay.h
 *		Applies single changes of other nodes to this node's tables.
 *
 * The callers decide which changes are applied, and when they are committed.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_REPLAY_H
#define MTM_REPLAY_H

#include "base/node/node.h"
#include "differences.h"
#include "reconcile.h"
#include "rows.h"
#include "withheld.h"

/* What this folder needs to know about the process that uses it */
typedef struct MtmReplayCallbacks
{
	/* Is this a retry in which users' code is to run as the other role (tables.c)? */
	bool		(*changes_rights) (void);

	/* The rest is called only if mtm_am_early_applier; see replication/applier/early_private.h */
	bool		(*is_trial) (void);
	bool		(*in_turn) (void);
	bool		(*is_worker) (int procno, bool *in_turn);
	bool		(*gives_way) (int procno, LocalTransactionId lxid);
	void		(*check_wait) (void);
	void		(*give_up) (const char *why);	/* does not return */
	uint64		(*run_of) (int procno); /* that process's mtm_replay_run */
	void		(*needs_order) (const char *why);	/* does not return */
} MtmReplayCallbacks;

/* Set by each process before it applies its first change */
extern const MtmReplayCallbacks *mtm_replay_callbacks;

/* In a worker that applies entries in parallel with others (replication/applier/dispatch.c), its first index; else 0 */
extern uint64 mtm_replay_run;

/* Makes such a worker leave the current change, and its table, to the applier */
static inline void
mtm_replay_require_order(const char *why)
{
	if (mtm_replay_run != 0)
		mtm_replay_callbacks->needs_order(why);
}

/* How the current entry is applied; all false unless the nodes are known to differ */
typedef struct MtmReplayMode
{
	bool		force;			/* a missing row or a duplicate key is not an error */
	bool		quarantined;	/* the reason is that this node is quarantined */
	bool		no_triggers;
} MtmReplayMode;

extern MtmReplayMode mtm_replay_mode;

/* Is this the error for a missing row or a duplicate key, which "force" avoids?  Ask before the abort. */
extern bool mtm_is_row_difference(const ErrorData *error);

/* ---- TRUNCATE and DDL (statements.c) ---- */

extern void mtm_statement_truncate(const MtmChange *change);
extern void mtm_statement_ddl(const MtmChange *change);
/* After a committed entry has failed.  Returns true if the next attempt will do something about the cause. */
extern bool mtm_statement_note_failure(uint64 index, const ErrorData *error);

/* ---- session state (session.c) ---- */

/* At the end of each replayed transaction; needs an active snapshot */
extern void mtm_replay_reset_session(void);

/* Steps of hooks.c */
extern void mtm_replay_note_utility(const Node *stmt);
extern void mtm_replay_note_function(Oid function);
extern void mtm_replay_session_transaction(XactEvent event);

/* ---- clearing the way (locks/manager/doom.c: victim; clear.c: applier) ---- */

/* Applier: install what makes lock waits short */
extern void mtm_clear_init(void);
/* Applier: abort the holder of this transaction id, if it is a local
 * transaction that is not in commit.  Does not wait. */
extern void mtm_clear_xid(TransactionId xid);
/* Applier: the same for all that have written to this table, on behalf of a transaction of that node */
extern void mtm_clear_writers(Oid relid, int origin);
/* Aborts the current transaction of that process, on behalf of DDL on this node */
extern void mtm_clear_process(int pid);
/* Applier: abort the processes that a deadlock report names */
extern void mtm_clear_deadlock(const char *detail);

/* Counts up whenever this process has told a transaction to abort */
extern uint64 mtm_clear_dooms;

extern int	mtm_max_apply_delay;		/* ms */

/* In _PG_init() */
extern void mtm_clear_settings(void);

/* merge_wait.c.  For any process: who has been blocking the merge for too long, or NULL */
extern char *mtm_merge_wait_sentence(void);
/* Applier, regularly during a lock wait: publishes the lag, and logs the blocker */
extern void mtm_merge_wait_report(long waited_ms);

/* ---- steps of hooks.c ---- */

/* In the applier: a function of a user that it runs writes what comes by itself (user_code.c) */
extern bool mtm_user_code_is_replayed(const QueryDesc *query);
/* In the applier, before any query of such a function is executed */
extern void mtm_user_code_runs_query(const QueryDesc *query);
/* Applier: what emit_log_hook is to do with a message; true: it was about a
 * lock wait and is not to be logged */
extern bool mtm_clear_log_message(const ErrorData *edata);

#endif							/* MTM_REPLAY_H */
