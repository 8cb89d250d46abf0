/*-------------------------------------------------------------------------
 *
 * membership.h
 *		A backend asks the consensus worker to change the membership.
 *
 * Only the leader's worker can.  One request at a time: a later one takes the
 * place of an earlier one, whose backend is told so.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_MEMBERSHIP_H
#define MTM_MEMBERSHIP_H

#include "consensus/raft_log/log.h"
#include "base/node/node.h"

/* Kinds of change besides enum raft_member_kind and 0, which takes a member out */
#define MTM_CHANGE_NEWCOMER	64	/* a learner that will be a node */
#define MTM_CHANGE_UNUSED	65	/* out again, and no server was ever told this id */
#define MTM_CHANGE_FREE		66	/* the server that had this id will never come back */
#define MTM_CHANGE_ADDRESS	68	/* a learner that will be a node has another connection string */
#define MTM_CHANGE_LOOK		67	/* nothing: base gets the last entry's index and term.  Any node */

typedef enum MtmChangeResult
{
	MTM_CHANGE_DONE,			/* in the leader's log; not committed yet */
	MTM_CHANGE_NOT_LEADER,
	MTM_CHANGE_BUSY,			/* ask again: another change is not committed, the member has
								 * not caught up, leadership is being handed over */
	MTM_CHANGE_INVALID,
	MTM_CHANGE_LEADS,			/* the leader itself is not removed */
	MTM_CHANGE_OVERTAKEN		/* by another request */
} MtmChangeResult;

/*
 * Where a new member's log may begin.  A referee's: just before what any member still
 * needs.  A node's: with all that the leader keeps, because transactions that it has
 * yet to apply may have fragments from long before.
 */
typedef struct MtmLogBase
{
	uint64		index;
	uint64		term;
	uint32		config_len;
	char		config[MTM_CONFIG_MAX];
} MtmLogBase;

/*
 * Any backend of the leader.  kind 0 takes the member out; a new member must be
 * a learner first.  To add the same newcomer again changes nothing.  base may be NULL.  Waits for the worker, interruptibly;
 * index: of the configuration entry.
 */
extern MtmChangeResult mtm_change_member(int id, int kind, const char *conninfo,
										 uint64 *index, MtmLogBase *base);
/* Consensus worker: serve the request, if there is one */
extern void mtm_membership_serve(struct order *order, struct log_store *store, uint64 now_ms);

/* In _PG_init() */
extern void mtm_membership_init(void);

#endif							/* MTM_MEMBERSHIP_H */
