/*-------------------------------------------------------------------------
 *
 * sequence.h
 *		Sequences: no value twice in the cluster.  See README.md.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_SEQUENCE_H
#define MTM_SEQUENCE_H

#include "access/xact.h"
#include "catalog/objectaccess.h"
#include "nodes/pathnodes.h"

#include "base/node/node.h"

#define MTM_POSITIONS_TABLE		"sequence_positions"

/* The session has read the position of a sequence, or drawn a value that was granted there.  Defined in hooks.c. */
extern void mtm_on_sequence_position(void);

/* In _PG_init() */
extern void mtm_sequence_init(void);
/* PRE_COMMIT, before the write set is looked at: adds to it where the
 * sequences stand that this transaction created, altered or dropped */
extern void mtm_sequence_pre_commit(void);
/* Will another process wait until all nodes have applied this transaction? */
extern bool mtm_sequence_is_awaited(void);
/* This transaction has committed at that index */
extern void mtm_sequence_committed(uint64 index);
/* End of the top transaction */
extern void mtm_sequence_end(void);
/* Has this node used values that were never granted?  The sequence stays locked. */
extern bool mtm_sequence_overrun(Oid relid, int64 *last_value);
/* After this server has left its cluster: skip all values that were granted to any node, and forget the grants */
extern void mtm_sequence_leave(void);
/* Is this the last result of nextval(), and from the current statement?  True once at most. */
extern bool mtm_sequence_just_drew(int64 value);
/* The sequences of a locked table's identity columns, except those whose names are in this list of Strings */
extern List *mtm_identity_sequences(Oid relid, const List *given);
/* Lets PostgreSQL's own code take one value of each, until the next call.  Call it with NIL when the transaction ends. */
extern void mtm_sequence_expect_row(const List *sequences);

/* ---- in the consensus worker ---- */

extern void mtm_loan_receive(int from, const struct wire_loan *loan);
extern void mtm_loans_send(struct order *order, uint64 now_ms);

/* ---- steps of hooks.c ---- */

extern void mtm_sequence_utility(MtmUtility *call);
/* The query that is to be planned in its place */
extern Query *mtm_sequence_plan(Query *parse);
/* Replaces the paths for scanning a sequence */
extern void mtm_sequence_paths(PlannerInfo *root, RelOptInfo *rel, const RangeTblEntry *rte);
/* An expression that calls setval() is about to run */
extern void mtm_sequence_expect_setval(void);
extern void mtm_sequence_object_access(ObjectAccessType access, Oid class, Oid object, int sub);
extern void mtm_sequence_subtransaction(SubXactEvent event, SubTransactionId subid,
										SubTransactionId parent);

#endif							/* MTM_SEQUENCE_H */
