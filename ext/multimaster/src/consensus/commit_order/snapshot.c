/*-------------------------------------------------------------------------
 *
 * snapshot.c
 *		Replaces a transaction's snapshot before its first use.
 *
 * PostgreSQL takes the snapshot of a REPEATABLE READ or SERIALIZABLE transaction before it calls any
 * hook, and has no function to take it again.  So the existing copies are overwritten.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "storage/predicate.h"
#include "storage/procarray.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "turn.h"

static TransactionId *
copy_xids(const TransactionId *xids, int n)
{
	return n == 0 ? NULL : memcpy(MemoryContextAlloc(TopTransactionContext, n * sizeof(*xids)), xids, n * sizeof(*xids));
}

static void
overwrite(Snapshot to, const SnapshotData *from)
{
	if (to == NULL || to->snapshot_type != SNAPSHOT_MVCC)
		return;
	/* the arrays of a static snapshot are reused */
	Assert(to->copied);
	to->xmin = from->xmin;
	to->xmax = from->xmax;
	to->xip = from->xip;
	to->xcnt = from->xcnt;
	to->subxip = from->subxip;
	to->subxcnt = from->subxcnt;
	to->suboverflowed = from->suboverflowed;
}

void
mtm_renew_transaction_snapshot(Snapshot copy)
{
	static SnapshotData buffer = {SNAPSHOT_MVCC};
	SnapshotData fresh;

	Assert(IsTransactionState() && FirstSnapshotSet && IsolationUsesXactSnapshot());
	if (IsolationIsSerializable())
	{
		ReleasePredicateLocks(false, false);
		fresh = *GetSerializableTransactionSnapshot(&buffer);
	}
	else
		fresh = *GetSnapshotData(&buffer);
	fresh.xip = copy_xids(fresh.xip, fresh.xcnt);
	fresh.subxip = copy_xids(fresh.subxip, fresh.subxcnt);

	/* Registered snapshots are ordered by xmin, so none with the old xmin may remain. */
	InvalidateCatalogSnapshot();
	overwrite(GetTransactionSnapshot(), &fresh);
	overwrite(ActiveSnapshotSet() ? GetActiveSnapshot() : NULL, &fresh);
	overwrite(copy, &fresh);
}
