/*-------------------------------------------------------------------------
 *
 * lend.c
 *		The granting process lends values of this node's blocks to other nodes.
 *
 * It draws them from the page as a session would, so the page still covers all values that
 * were handed out.  A node that turns out to be the only user gets the rest of the block.
 *
 * L1. Values leave the block before the answer is sent, and never return.  A lost message
 *	   leaves a gap.  Nothing has to be durable, since no block survives a crash.
 * L2. Both nodes must see the same row version of the position.  Otherwise the name could mean
 *	   different sequences, or one node could miss a setval().  Each names an index that includes
 *	   its row, and the other reads its own after it has applied that.
 * L3. A session moves its node's page only after its forward setval() has committed.  The block
 *	   must not escape to another node in between, so one that was advanced here is not given away.
 * L4. A borrower may ask all nodes, and stops listening when the holder has answered.  Its request
 *	   can still be queued here when the block moves to this node, and values lent for it would be
 *	   lost.  So a request that arrived before the block has to be sent again.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "catalog/namespace.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "consensus/commit_order/turn.h"
#include "blocks.h"

/* After this many loans in a row, the borrower counts as the only user */
#define MAX_STREAK	3

void
mtm_lend_note_advance(const MtmAdvance *advance, int64 version)
{
	MtmBlock   *block;

	LWLockAcquire(mtm_block_lock(advance->relid), LW_EXCLUSIVE);
	/* the request may have outlived its file, whose successor's block must stay */
	block = mtm_block_find(advance->relid);
	if (block == NULL)
		block = mtm_block_enter(advance->relid, advance->file);
	if (block != NULL)
		block->advanced_version = version;
	LWLockRelease(mtm_block_lock(advance->relid));
}

/* By B1, the values that nobody has reserved are at the end */
static void
give_rest(MtmBlock *block, const MtmSequenceDef *def, struct wire_loan *answer)
{
	if (block->advanced_version != block->version)	/* L3 */
	{
		answer->what = WIRE_LOAN_GIVEN;
		answer->count = (int64) pg_atomic_read_u64(&block->left);
		answer->first = block->last - (answer->count - 1) * def->increment;
		answer->last = block->last;
		answer->at_end = block->at_end;
		block->given_at = mtm_steady_time();
		block->lender = block->borrower;
	}
	mtm_block_discard(block);
	block->size = 1;
}

static void
reserve_values_for_loan(MtmBlock *block, const MtmSequenceDef *def, int64 want, struct wire_loan *answer)
{
	while (answer->count < want && mtm_block_has_values(block, def->cache))
	{
		int64		n = mtm_block_reserve_in(block, def->cache);
		int64		value;

		/* every call has to visit the page */
		ResetSequenceCaches();
		value = nextval_internal(block->relid, false);
		if (value < Min(block->first, block->last) || value > Max(block->first, block->last))
		{
			/* the page was moved by something that we do not know */
			mtm_block_discard(block);
			break;
		}
		if (answer->count == 0)
			answer->first = value;
		else if (value != answer->last + def->increment)
			break;				/* a COPY has drawn in between (B2) */
		answer->what = WIRE_LOAN_LENT;
		answer->count += n;
		answer->last = value + (n - 1) * def->increment;
		answer->at_end = block->at_end && answer->last == block->last;
	}
}

static void
lend(MtmBlock *block, const MtmSequenceDef *def, int to, const struct wire_loan *request, struct wire_loan *answer)
{
	Assert(LWLockHeldByMeInMode(mtm_block_lock(block->relid), LW_EXCLUSIVE));
	if (!mtm_block_has_values(block, def->cache))
	{
		answer->what = block->granting ? WIRE_LOAN_BUSY : WIRE_LOAN_SPENT;
		answer->count = mtm_block_next_size(block, def);
		return;
	}
	if (block->borrower != to || block->left_after_loan != (int64) pg_atomic_read_u64(&block->left))
		block->streak = 0;
	block->borrower = to;
	if (request->what == WIRE_LOAN_ASK_REST || block->streak++ >= MAX_STREAK)
		give_rest(block, def, answer);
	else
		reserve_values_for_loan(block, def, request->count, answer);
	block->left_after_loan = (int64) pg_atomic_read_u64(&block->left);
}

/* Is the block on its way to this node, or from here to a third one? */
static bool
is_in_transit(const MtmBlock *block, int asker)
{
	return block->granting || (block->given_at != 0 && block->borrower != asker &&
							   !TimestampDifferenceExceeds(block->given_at, mtm_steady_time(), MTM_LOAN_TIMEOUT_MS));
}

/* applied: the index before this transaction began */
static struct wire_loan
answer_request(int from, const struct wire_loan *request, TimestampTz arrived_at, uint64 applied)
{
	Oid			relid = get_relname_relid(request->name, get_namespace_oid(request->schema, true));
	struct wire_loan answer = {.what = WIRE_LOAN_NONE};
	MtmSequenceDef def;
	MtmPosition row;
	MtmBlock   *block;
	Relation	rel;
	Oid			file;

	if (get_rel_relkind(relid) != RELKIND_SEQUENCE)
		return answer;
	/* the holder of a stronger lock may be waiting for the borrower */
	if (!mtm_serves() || !ConditionalLockRelationOid(relid, RowExclusiveLock))
		return (struct wire_loan) {.what = WIRE_LOAN_REFUSED};
	rel = try_relation_open(relid, NoLock);
	if (rel == NULL)
		return answer;
	file = rel->rd_rel->relfilenode;
	relation_close(rel, NoLock);
	if (!mtm_position_peek(request->schema, request->name, &row))
		return answer;
	mtm_sequence_def(relid, &def);

	LWLockAcquire(mtm_block_lock(relid), LW_EXCLUSIVE);
	block = mtm_block_find(relid);
	if (block != NULL && block->file == file)
	{
		answer.index = mtm_block_row_index(block, &row);
		if (!mtm_block_is_held(block, request->version))
			answer.what = is_in_transit(block, from) ? WIRE_LOAN_BUSY : WIRE_LOAN_NONE;
		else if (block->version != request->version || row.version != request->version ||
				 applied < Max(request->index, answer.index) ||	/* L2 */
				 arrived_at < block->granted_at)	/* L4: nobody may be waiting for the answer */
			answer.what = WIRE_LOAN_BUSY;
		else
			lend(block, &def, from, request, &answer);
	}
	LWLockRelease(mtm_block_lock(relid));
	if (answer.what == WIRE_LOAN_BUSY)
		mtm_turn_hurry();
	return answer;
}

/* Returns false if no request is waiting */
bool
mtm_lend_next(void)
{
	struct wire_loan request;
	TimestampTz arrived_at;
	const int	from = mtm_loan_next_request(&request, &arrived_at);

	if (from == 0)
		return false;
	PG_TRY();
	{
		const uint64 applied = mtm_turn_applied();
		struct wire_loan answer;

		StartTransactionCommand();
		answer = answer_request(from, &request, arrived_at, applied);
		answer.ctx = request.ctx;
		mtm_loan_answer(from, &answer);
		/* L1 */
		if (TransactionIdIsValid(GetTopTransactionIdIfAny()))
			(void) set_config_option("synchronous_commit", "off", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
		CommitTransactionCommand();
	}
	PG_CATCH();
	{
		/* probably our lock was in the applier's way */
		HOLD_INTERRUPTS();
		MemoryContextSwitchTo(TopMemoryContext);
		EmitErrorReport();
		FlushErrorState();
		LWLockReleaseAll();
		AbortOutOfAnyTransaction();
		RESUME_INTERRUPTS();
		mtm_loan_answer(from, &(struct wire_loan) {.what = WIRE_LOAN_REFUSED,.ctx = request.ctx});
	}
	PG_END_TRY();
	return true;
}
