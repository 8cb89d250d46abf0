/*-------------------------------------------------------------------------
 *
 * upsert.c
 *		Lets the arbiter of an INSERT ... ON CONFLICT decide before other constraints are checked.
 *
 * PostgreSQL looks for a conflicting row before it inserts, and waits there for a concurrent
 * inserter.  It cannot see an uncommitted row of another node, so we wait later, for the row's
 * values, when the speculative insertion has already begun.  If that row then arrives, the arbiter
 * index would restart the operation, but any other unique index would raise an error first.
 *
 * The entries of those indexes are therefore postponed until the insertion is known to succeed.
 * Otherwise the executor deletes the row, looks again, and finds the other row as on one server.
 *
 * U1. A row that lacks index entries never survives: it is deleted, or its subtransaction fails.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/xact.h"

#include "row_wait.h"

/* The values point into the row or the executor's per-tuple memory, which both outlast the insertion */
typedef struct Entry
{
	Relation	index;
	struct IndexInfo *info;
	Datum		values[INDEX_MAX_KEYS];
	bool		isnull[INDEX_MAX_KEYS];
} Entry;

/* The speculative insertion in progress.  After an error, its XID is no longer current. */
static struct
{
	TransactionId xid;
	Oid			relid;
	ItemPointerData tid;
	List	   *postponed;
	bool		lost;			/* an arbiter has reported a conflict */
}			current;

static bool
is_in_progress(Relation relation)
{
	return TransactionIdIsValid(current.xid) && current.relid == RelationGetRelid(relation) &&
		TransactionIdIsCurrentTransactionId(current.xid);
}

static bool
is_current_row(Relation relation, ItemPointer tid)
{
	return is_in_progress(relation) && ItemPointerEquals(&current.tid, tid);
}

void
mtm_upsert_begin(Relation relation, ItemPointer tid)
{
	/* U1: an upsert within an index expression must not make us forget the outer row */
	if (TransactionIdIsCurrentTransactionId(current.xid))
		return;
	current.xid = GetCurrentTransactionId();
	current.relid = RelationGetRelid(relation);
	current.tid = *tid;
	current.postponed = NIL;
	current.lost = false;
}

bool
mtm_upsert_postpone(Relation relation, ItemPointer tid, Relation index, const Datum *values, const bool *isnull,
					struct IndexInfo *info)
{
	Entry	   *entry;

	if (!is_current_row(relation, tid))
		return false;
	entry = palloc(sizeof(*entry));
	entry->index = index;
	entry->info = info;
	memcpy(entry->values, values, IndexRelationGetNumberOfAttributes(index) * sizeof(*values));
	memcpy(entry->isnull, isnull, IndexRelationGetNumberOfAttributes(index) * sizeof(*isnull));
	current.postponed = lappend(current.postponed, entry);
	return true;
}

void
mtm_upsert_note_conflict(Relation relation, ItemPointer tid)
{
	current.lost |= is_current_row(relation, tid);
}

bool
mtm_upsert_is_lost(Relation relation)
{
	return current.lost && is_in_progress(relation);
}

void
mtm_upsert_complete(Relation relation, ItemPointer tid, bool succeeded)
{
	List	   *postponed = current.postponed;
	ListCell   *cell;

	if (!is_current_row(relation, tid))
		return;
	current.xid = InvalidTransactionId;
	if (succeeded && current.lost)
		elog(ERROR, "speculative insertion into \"%s\" succeeded despite a conflict", RelationGetRelationName(relation));
	foreach(cell, postponed)
	{
		Entry	   *entry = lfirst(cell);

		if (succeeded)			/* U1 */
			(void) index_insert(entry->index, entry->values, entry->isnull, tid, relation, UNIQUE_CHECK_YES, false, entry->info);
	}
	list_free_deep(postponed);
}
