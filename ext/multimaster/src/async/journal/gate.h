/*-------------------------------------------------------------------------
 *
 * gate.h
 *		Tables closed to writers, while definitions change.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_JOURNAL_GATE_H
#define MTM_JOURNAL_GATE_H

#include "nodes/pg_list.h"

#include "core/merge/merge.h"

/* DDL that needs more relations closes all */
#define MTM_MAX_CLOSED_RELATIONS	4096

extern void mtm_writers_init(void);

/* ---- writers ---- */

/*
 * Before a transaction changes the relation: waits while it is closed.  uses_definitions: its rows run user-defined
 * code or name objects, so that DDL can affect them without locking the relation.
 */
extern void mtm_journal_enter_relation(Oid relid, bool uses_definitions);
/* Before it journals something that names no relation: waits while all are closed */
extern void mtm_journal_enter(void);
/* Before it commits: also waits while commits to one of its relations are held */
extern void mtm_journal_enter_commit(void);
/* At the end of a transaction, whether it has entered or not */
extern void mtm_journal_leave(void);
/* The relations that this transaction has entered; false if there were too many to remember */
extern bool mtm_journal_entered(List **relids);

/* ---- the session that closes them ---- */

/*
 * Tries to take the gate, without closing anything yet.  allowed: the process that may still write.
 * anyway: even if the outcome of an earlier statement is unknown.
 */
extern bool mtm_writers_acquire(int allowed, bool anyway);
extern void mtm_writers_release(void);
/* Does another DDL transaction wait for this one on this node? */
extern bool mtm_gate_holder_waits_for_me(void);
/* Closes these relations as well, or all */
extern void mtm_writers_close(List *relids, bool all);
/* Holds the commits to these relations as well, or to all */
extern void mtm_writers_hold(List *relids, bool all);
/* The PIDs of the transactions that must end before that takes effect */
extern List *mtm_writers_awaited(void);
/* Call when there are none */
extern void mtm_writers_note_quiet(void);
/* This node has changed no closed relation with a higher number */
extern merge_version mtm_writers_newest(void);

/* ---- the merge, which passes the gate ---- */

/* It has journaled a change of its own */
extern void mtm_writers_note_repair(void);

#endif							/* MTM_JOURNAL_GATE_H */
