/*-------------------------------------------------------------------------
 *
 * position.h
 *		Up to which log entry recovery finds the database (position.c).
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_POSITION_H
#define MTM_POSITION_H

#include "base/compat/origin.h"

/* The origin that holds the position; others of this product begin with this name */
#define MTM_ORIGIN_NAME		"multimaster"

/* In _PG_init() */
extern void mtm_position_init(void);

/* Last entry that is applied here, also after a crash and on a standby */
extern uint64 mtm_position_applied(RepOriginId origin);
/* Have the WAL say so in one place: everything up to applied is.  In the turn, or
 * before anybody has one. */
extern void mtm_position_settle(RepOriginId origin, uint64 applied);

/* The database begins anew, with nothing applied */
extern void mtm_position_reset(RepOriginId origin);

/* The applier, again and again: may commits of this node go without an origin? */
extern void mtm_position_prepare(void);
/* In a transaction of its own */
extern void mtm_position_drop_notes(void);

/* In the turn, before the session has the origin: settles now and then */
extern void mtm_position_begin(RepOriginId origin, uint64 index);
/* ... and then: note that index is applied if xid commits; false: its commit record
 * has to say so, by its origin */
extern bool mtm_position_note(uint64 index, TransactionId xid);
/* It has committed, and the session has the origin */
extern void mtm_position_noted(uint64 index, XLogRecPtr commit_lsn);

#endif							/* MTM_POSITION_H */
