/*-------------------------------------------------------------------------
 *
 * removed.c
 *		Nodes that were removed by force.
 *
 * A forced removal waits for no other node, because those may be lost too, or unable to merge.  The
 * members may therefore have received different amounts from the removed node.  They pass its
 * entries on to each other like any others.
 *
 * R1. A member "drops" a removed node: it closes the connection for good.  Every answer of its
 *	   journal says so.  The reader adopts the removal even if it cannot merge the answer.
 * R2. This node has "collected" a removed node when it has read the journal of each member to the
 *	   end after that member dropped it.  No further entry of that node can arrive.
 * R3. The horizon passes no entry of a removed node that any member may still receive.
 * R4. DDL waits until all members have collected all removed nodes (async/ddl_agreement/session.c).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "executor/spi.h"
#include "storage/spin.h"
#include "utils/snapmgr.h"

#include "removed.h"

/* What each member has reported */
static uint32 dropped_by[MTM_MAX_NODES + 1];
static uint32 passed_on_by[MTM_MAX_NODES + 1];

static uint32 to_adopt = 0;

/* R2.  A joining node that is not connected may be copying for hours, and reads no journal yet. */
static void
publish_collected(void)
{
	uint32		collected = mtm_journal->dropped;

	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		const MtmMemberStatus *member = &mtm_shared->member[id];

		if (member->id != 0 && id != mtm_shared->my_id && (member->kind == RAFT_VOTER || member->connected))
			collected &= passed_on_by[id];
	}
	if ((collected & ~mtm_journal->collected) == 0)
		return;
	SpinLockAcquire(&mtm_journal->mutex);
	mtm_journal->collected |= collected;
	SpinLockRelease(&mtm_journal->mutex);
	ConditionVariableBroadcast(&mtm_journal->progressed);
}

bool
mtm_removed_note_answer(int sender, const PGresult *answer)
{
	uint32		news;

	dropped_by[sender] = (uint32) mtm_answer_int(answer, PQntuples(answer) - 1, ANSWER_VERSION);
	news = dropped_by[sender] & ~mtm_shared->retired & ~to_adopt;
	to_adopt |= news;
	return news != 0;
}

void
mtm_removed_note_merged(int sender, const PGresult *answer)
{
	int			row = PQntuples(answer) - 1;

	/* While a member has an older build, nodes are removed only after a complete exchange */
	if (PQgetisnull(answer, row, ANSWER_LAST))
		passed_on_by[sender] |= mtm_shared->retired;
	else
		passed_on_by[sender] |= (uint32) mtm_answer_int(answer, row, ANSWER_LAST);
	publish_collected();
}

/* R1 */
void
mtm_removed_adopt(void)
{
	to_adopt &= ~mtm_shared->retired;
	if (to_adopt == 0)
		return;
	StartTransactionCommand();
	PushActiveSnapshot(GetTransactionSnapshot());
	if (SPI_connect() != SPI_OK_CONNECT ||
		SPI_execute(psprintf("UPDATE mtm.members SET state = 'parted' WHERE (%u >> (id - 1)) & 1 = 1", to_adopt),
					false, 0) != SPI_OK_UPDATE)
		elog(ERROR, "could not change mtm.members");
	SPI_finish();
	PopActiveSnapshot();
	mtm_members_note_change();
	ForceSyncCommit();
	CommitTransactionCommand();
}

void
mtm_removed_note_dropped(void)
{
	Assert((mtm_journal->collected & ~mtm_shared->retired) == 0);
	SpinLockAcquire(&mtm_journal->mutex);
	mtm_journal->dropped = mtm_shared->retired;
	SpinLockRelease(&mtm_journal->mutex);
	publish_collected();
	mtm_journal_skip_send_delay();
}

bool
mtm_removed_are_dropped_by(int member, uint32 nodes)
{
	return (nodes & ~dropped_by[member]) == 0;
}

/* R3 */
merge_version
mtm_removed_horizon(int member, const merge_version *known)
{
	const merge_version *upto = mtm_merged_upto();
	merge_version horizon = PG_INT64_MAX;

	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		if ((mtm_shared->retired & MTM_RETIRED_NODE(id)) != 0 &&
			((passed_on_by[member] & MTM_RETIRED_NODE(id)) == 0 || known[id] < upto[id]))
			horizon = Min(horizon, Min(known[id], upto[id]));
	}
	return horizon;
}
