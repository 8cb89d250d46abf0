/*-------------------------------------------------------------------------
 *
 * upsert.c
 *		Restarts an INSERT ... ON CONFLICT that another node has overtaken.
 *
 * PostgreSQL looks for a conflicting row before it inserts, and waits there for a concurrent
 * inserter.  It cannot see an uncommitted row of another node, so we wait later, for the row's
 * values, when the speculative insertion has already begun.  If that row then arrives, the arbiter
 * index would restart the operation, but any other unique index would raise an error first.
 *
 * Such an insertion therefore gets no B-tree entries, and reports a conflict in the arbiter.
 * The executor deletes the row, looks again, and finds the other node's row as on one server.
 *
 * U1. A row without index entries never survives: it is deleted, or its subtransaction fails.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"

#include "row_wait.h"

/* The row that is being abandoned.  After an error, its XID is no longer current. */
static struct
{
	TransactionId xid;
	Oid			relid;
	ItemPointerData tid;
}			abandoned;

bool
mtm_upsert_is_abandoned(Relation relation, ItemPointer tid)
{
	return TransactionIdIsValid(abandoned.xid) && abandoned.relid == RelationGetRelid(relation) &&
		ItemPointerEquals(&abandoned.tid, tid) && TransactionIdIsCurrentTransactionId(abandoned.xid);
}

void
mtm_upsert_abandon(Relation relation, ItemPointer tid)
{
	/* U1: an upsert within an index expression must not make us forget the outer row */
	if (TransactionIdIsCurrentTransactionId(abandoned.xid))
		return;
	abandoned.xid = GetCurrentTransactionId();
	abandoned.relid = RelationGetRelid(relation);
	abandoned.tid = *tid;
	Assert(mtm_upsert_is_abandoned(relation, tid));
}

void
mtm_upsert_complete(Relation relation, ItemPointer tid, bool succeeded)
{
	if (!mtm_upsert_is_abandoned(relation, tid))
		return;
	abandoned.xid = InvalidTransactionId;
	/* U1: no B-tree was the arbiter for this row, so the executor cannot be made to look again */
	if (succeeded)
		ereport(ERROR,
				(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
				 errmsg("could not serialize access due to concurrent update on another node"),
				 errdetail("Another node has inserted the same unique value into table \"%s\".",
						   RelationGetRelationName(relation)),
				 errhint("The transaction might succeed if retried.")));
}
