/*-------------------------------------------------------------------------
 *
 * agree.h
 *		All nodes of an asynchronous cluster agree on a statement that changes
 *		definitions.
 *
 * Rows of an old definition must not arrive where there is a new one.  So the statement
 * needs all nodes.  The session in which it was given
 *
 *	 1. locks the affected tables and closes them to writers, by sessions to each node;
 *	 2. waits until each has merged all that the others wrote;
 *	 3. runs it;
 *	 4. at COMMIT holds the commits to the tables that are connected to those, or to all, and repeats step 2;
 *	 5. has each node try and store it: its own one first;
 *	 6. commits.  The others find the entry in its journal, as any other, and open.
 *
 * It has happened when all have stored it.  What becomes of it when somebody dies on the way
 * is said, and tried, in tests/sim/sim_agree.c: replication/async_merge/ddl_outcome.c does it.
 *
 *	 session.c		the session in which the statement was given
 *	 member.c		what it asks the nodes to do
 *	 related.c		the tables that must be closed together
 *	 members.c		who belongs to the cluster
 *
 * A node is closed for as long as the session that closed it lives, or, once it has stored a
 * statement, until it knows what became of that: the table mtm.statements.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_AGREE_H
#define MTM_AGREE_H

#include "async/journal/journal.h"

/* In _PG_init().  The function aborts the transaction of a process that is deadlocked with DDL. */
extern void mtm_agree_init(void (*abort_transaction) (int pid));
/* Has the extension been updated to 1.6?  Until then, every statement closes all tables. */
extern bool mtm_agree_is_current(void);
/* Before a statement that changes definitions takes its first lock; returns when all tables of
 * all nodes are closed, or errors out.  Does nothing in a synchronous cluster. */
extern void mtm_agree_begin(void);
/* Excludes other DDL, so that the caller can look up what to pass to mtm_agree_close().  False if
 * all tables are closed instead. */
extern bool mtm_agree_begin_confined(void);
/* Before that, for a user's statement.  yields: it needs no rights over what it would block. */
extern void mtm_agree_note_statement(bool yields);
/* Closes these relations on all nodes, and waits until their changes are merged everywhere.  The
 * merge may still change those that are closed alone (related.c). */
extern void mtm_agree_close(List *with_related, List *alone);
/* Does this transaction lock its tables on all nodes, rather than close them beforehand? */
extern bool mtm_agree_takes_locks(void);
/* Closes a relation that is locked on all nodes.  Commits to related ones are held only while this transaction commits. */
extern void mtm_agree_close_locked(Oid relid, bool with_related);
/* Commits to all relations are to be held then */
extern void mtm_agree_hold_all(void);
/* That time has come */
extern void mtm_agree_hold_commits(void);
/* Has this transaction begun, but left some tables open? */
extern bool mtm_agree_is_confined(void);
/* Before a lost node is removed.  From version 1.6 on, this needs no other node and closes nothing. */
extern void mtm_agree_begin_without(int lost);
/* Before a transaction changes a row of this table, or sets this sequence, in either mode */
extern void mtm_agree_before_write(Oid relid, bool uses_definitions);
/* ... and also this, if the row exists already */
extern void mtm_agree_before_change(Oid relid);
/* Does this transaction hold the gate of all nodes? */
extern bool mtm_agree_has_begun(void);
/* Would DDL have to wait for another transaction, although this node has executed all committed DDL? */
extern bool mtm_agree_would_queue(void);
/* Reopens the nodes, if the statement that has closed them has changed nothing */
extern void mtm_agree_withdraw(void);
/* Would DDL need the gate, which this transaction does not hold? */
extern bool mtm_agree_is_missing(void);
/* Then in COMMIT, with the entry in this node's journal: have it stored by all */
extern void mtm_agree_store(const MtmJournalEntry *entry);
/* Has that come so far that the statement may happen without this transaction? */
extern bool mtm_agree_may_happen(void);

/* Steps of hooks.c */
extern void mtm_agree_transaction(XactEvent event);
extern void mtm_agree_subtransaction(SubXactEvent event, SubTransactionId subid);

/* ---- members (members.c) ---- */

/* Those that have joined, and, as learners, those that are about to.  parted: MTM_RETIRED_NODE()
 * of those that were taken out.  Returns how many; as committed by now. */
extern int	mtm_members_read(MtmMember *members, uint32 *parted);
/* Here, and with this transaction on the other nodes; see mtm.apply_member() */
extern void mtm_member_put(int id, const char *name, const char *conninfo, const char *state);

/* ---- what became of a statement (member.c) ---- */

/* An entry was merged, in this transaction: if it was stored here, it is done */
extern void mtm_agree_merged(merge_version version);
/* Has this node stored a statement that it is going to execute or discard soon? */
extern bool mtm_agree_is_pending(void);
/* Is a session of this node still committing it? */
extern bool mtm_agree_is_in_commit(merge_version version);
/* At start, and after any of this was committed: keep the tables closed while there is one */
extern void mtm_agree_refresh(void);

#endif							/* MTM_AGREE_H */
