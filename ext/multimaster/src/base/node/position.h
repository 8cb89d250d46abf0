/*-------------------------------------------------------------------------
 *
 * position.h
 *		Records in the WAL which Raft log entry the database has applied last (its "position").
 *
 * position.c explains the design, and the terms "note" and "settle".
 *
 */
#ifndef MTM_POSITION_H
#define MTM_POSITION_H

#include "base/compat/origin.h"

/* Name of the replication origin that holds the position.  The names of our other origins begin with it. */
#define MTM_ORIGIN_NAME		"multimaster"

/* Requests shared memory; called from _PG_init() */
extern void mtm_position_init(void);

/* Returns the index of the last entry applied here.  This also works after a crash and on a standby. */
extern uint64 mtm_position_applied(RepOriginId origin);

/*
 * Writes the position "applied" to the WAL as the origin's progress, and clears the notes.  It must be
 * the caller's turn in the commit order, or no process may be committing entries yet.
 */
extern void mtm_position_settle(RepOriginId origin, uint64 applied);

/* Resets the position to zero, for a database that starts over with no entry applied */
extern void mtm_position_reset(RepOriginId origin);

/*
 * Creates the origins of the notes if they are needed, so that this node's own commits can do without an
 * origin.  The applier calls this periodically, outside a transaction.
 */
extern void mtm_position_prepare(void);

/* Drops the origins of the notes.  Must be called inside a transaction. */
extern void mtm_position_drop_notes(void);

/*
 * Settles the position if that is due.  Call this when it is our turn to commit entry "index", before
 * the session has set up the origin.
 */
extern void mtm_position_begin(RepOriginId origin, uint64 index);

/*
 * Writes a note that entry "index" is applied if xid commits.  Call this after mtm_position_begin().
 * Returns false if no note can be used, in which case the commit record must carry the position in its
 * origin.
 */
extern bool mtm_position_note(uint64 index, TransactionId xid);

/*
 * Advances the position in memory after a transaction with a note has committed.  The session must have
 * set up the origin.
 */
extern void mtm_position_noted(uint64 index, XLogRecPtr commit_lsn);

#endif							/* MTM_POSITION_H */
