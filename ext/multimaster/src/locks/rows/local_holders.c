/*-------------------------------------------------------------------------
 *
 * local_holders.c
 *		Waits for the weaker row locks of this node before a claim is requested.
 *
 * The leader grants a claim although a session of the same node still holds the row.  While its owner waits
 * for that session, the claim would block requests of other nodes that are compatible with the holder, such as
 * foreign key checks.  A single server lets those pass.
 *
 * Waiters keep their order as in heap_lock_tuple(): by the tuple lock, which is held until the row itself is locked.
 * A session that already has a lock on the row skips that queue, since its head may be waiting for this session.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/multixact.h"
#include "access/xact.h"
#include "miscadmin.h"
#include "storage/bufmgr.h"
#include "storage/lmgr.h"
#include "storage/procarray.h"

#include "base/compat/locks.h"
#include "core/certify/certify.h"
#include "row_wait.h"

static const LockTupleMode member_modes[] = {
	[MultiXactStatusForKeyShare] = LockTupleKeyShare,
	[MultiXactStatusForShare] = LockTupleShare,
	[MultiXactStatusForNoKeyUpdate] = LockTupleNoKeyExclusive,
	[MultiXactStatusForUpdate] = LockTupleExclusive,
	[MultiXactStatusNoKeyUpdate] = LockTupleNoKeyExclusive,
	[MultiXactStatusUpdate] = LockTupleExclusive
};

/* This session's place in a queue.  An error releases it, so the lock may be gone. */
static LOCALLOCKTAG queued = {.mode = NoLock};

/* If xmax is a single transaction */
static LockTupleMode
mode_of_xmax(const HeapTupleHeaderData *header)
{
	if (HEAP_XMAX_IS_KEYSHR_LOCKED(header->t_infomask))
		return LockTupleKeyShare;
	if (HEAP_XMAX_IS_SHR_LOCKED(header->t_infomask))
		return LockTupleShare;
	return (header->t_infomask2 & HEAP_KEYS_UPDATED) ? LockTupleExclusive : LockTupleNoKeyExclusive;
}

static bool
is_weaker_blocker(TransactionId xid, LockTupleMode held, LockTupleMode wanted)
{
	return held < wanted && cert_modes_conflict((int) held, (int) wanted) && !TransactionIdIsCurrentTransactionId(xid) &&
		TransactionIdIsInProgress(xid);
}

static TransactionId
find_weaker_blocker(BufferHeapTupleTableSlot *row, LockTupleMode wanted, bool *is_holder)
{
	HeapTupleHeader header = row->base.tuple->t_data;
	TransactionId blocker = InvalidTransactionId;
	TransactionId xmax;
	MultiXactMember *members;

	LockBuffer(row->buffer, BUFFER_LOCK_SHARE);
	xmax = HeapTupleHeaderGetRawXmax(header);
	if ((header->t_infomask & (HEAP_XMAX_INVALID | HEAP_XMAX_IS_MULTI)) == HEAP_XMAX_IS_MULTI)
	{
		int			n = GetMultiXactIdMembers(xmax, &members, HEAP_LOCKED_UPGRADED(header->t_infomask),
											  HEAP_XMAX_IS_LOCKED_ONLY(header->t_infomask));

		for (int i = 0; i < n; i++)
		{
			if (is_weaker_blocker(members[i].xid, member_modes[members[i].status], wanted))
				blocker = members[i].xid;
			*is_holder |= TransactionIdIsCurrentTransactionId(members[i].xid);
		}
	}
	else if (!(header->t_infomask & HEAP_XMAX_INVALID) && is_weaker_blocker(xmax, mode_of_xmax(header), wanted))
		blocker = xmax;
	LockBuffer(row->buffer, BUFFER_LOCK_UNLOCK);
	return blocker;
}

void
mtm_leave_row_queue(void)
{
	if (queued.mode != NoLock && mtm_lock_held_by_me(&queued.lock, queued.mode))
		(void) LockRelease(&queued.lock, queued.mode, false);
	queued.mode = NoLock;
}

void
mtm_wait_for_weaker_holders(Relation relation, TupleTableSlot *row, LockTupleMode mode)
{
	TransactionId blocker;
	bool		is_holder = false;

	Assert(TTS_IS_BUFFERTUPLE(row));
	mtm_leave_row_queue();
	while (mode > LockTupleShare && TransactionIdIsValid(blocker = find_weaker_blocker((BufferHeapTupleTableSlot *) row, mode, &is_holder)))
	{
		if (is_holder || queued.mode != NoLock)
		{
			XactLockTableWait(blocker, relation, &row->tts_tid, XLTW_Lock);
			continue;
		}
		SET_LOCKTAG_TUPLE(queued.lock, MyDatabaseId, RelationGetRelid(relation), ItemPointerGetBlockNumber(&row->tts_tid),
						  ItemPointerGetOffsetNumber(&row->tts_tid));
		queued.mode = mode == LockTupleExclusive ? AccessExclusiveLock : ExclusiveLock;
		(void) LockAcquire(&queued.lock, queued.mode, false, false);
	}
}
