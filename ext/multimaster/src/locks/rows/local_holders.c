/*-------------------------------------------------------------------------
 *
 * local_holders.c
 *		Waits for the weaker row locks of this node before a claim is requested.
 *
 * The leader grants a claim although a session of the same node still holds the row.  While its owner waits
 * for that session, the claim would block requests of other nodes that are compatible with the holder, such as
 * foreign key checks.  A single server lets those pass.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/multixact.h"
#include "access/xact.h"
#include "storage/bufmgr.h"
#include "storage/lmgr.h"
#include "storage/procarray.h"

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
find_weaker_blocker(BufferHeapTupleTableSlot *row, LockTupleMode wanted)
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
		}
	}
	else if (!(header->t_infomask & HEAP_XMAX_INVALID) && is_weaker_blocker(xmax, mode_of_xmax(header), wanted))
		blocker = xmax;
	LockBuffer(row->buffer, BUFFER_LOCK_UNLOCK);
	return blocker;
}

void
mtm_wait_for_weaker_holders(Relation relation, TupleTableSlot *row, LockTupleMode mode)
{
	TransactionId blocker;

	Assert(TTS_IS_BUFFERTUPLE(row));
	while (mode > LockTupleShare && TransactionIdIsValid(blocker = find_weaker_blocker((BufferHeapTupleTableSlot *) row, mode)))
		XactLockTableWait(blocker, relation, &row->tts_tid, XLTW_Lock);
}
