/*-------------------------------------------------------------------------
 *
 * fetch.c
 *		Gets this node's next values of a sequence: a new block, or a loan.
 *
 * With multimaster.monotonic_sequences, all nodes draw from the last block.  A node that
 * does not hold it borrows from the one that does (lend.c), and treats the loan as a small block.
 *
 * F1. Such a call of nextval() uses a loan only if that was asked for after the call began.
 *	   One loan serves all the sessions that are waiting by then.
 * F2. A new block follows only the version that was found to be used up or out of reach.
 *	   Of two nodes that try at once, the second thus borrows from the first.
 * F3. Taking a new block is always correct, and at worst leaves a gap.  It is the remedy
 *	   for every failure, so neither uniqueness nor order depends on a timeout.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "common/int.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/lmgr.h"
#include "utils/lsyscache.h"
#include "utils/timestamp.h"

#include "consensus/commit_order/turn.h"
#include "blocks.h"

#define FIRST_BLOCK_VALUES	32
#define QUICK_MS			2000	/* used up faster than this: take more */
#define SLOW_MS				60000
#define MAX_RETRY_MS		16

static void
stop_fetching(int code, Datum arg)
{
	Oid			relid = DatumGetObjectId(arg);
	MtmBlock   *block;

	/* an error may have come with this lock held */
	LWLockReleaseAll();
	LWLockAcquire(mtm_block_lock(relid), LW_EXCLUSIVE);
	block = mtm_block_find(relid);
	if (block != NULL && block->fetching_pid == MyProcPid)
	{
		block->fetching_pid = 0;
		block->granting = false;
	}
	LWLockRelease(mtm_block_lock(relid));
	ConditionVariableBroadcast(mtm_block_fetched(relid));
}

/* Only a block that was used up is followed by a larger one, so few more values are lost than used */
int64
mtm_block_next_size(const MtmBlock *block, const MtmSequenceDef *def)
{
	int64		size = Min(block->size, mtm_block_size_limit(def));
	long		age_ms = TimestampDifferenceMilliseconds(block->granted_at, mtm_steady_time());

	if (size == 0)
		return FIRST_BLOCK_VALUES;
	if (age_ms < QUICK_MS)
		return size * 4;
	return Max(Min(size * 2, FIRST_BLOCK_VALUES), age_ms < SLOW_MS ? size : 0);
}

/* Rounds up to whole visits of the page, and leaves room for those of COPYs that are under way */
static int64
size_to_ask_for(const MtmBlock *block, const MtmSequenceDef *def, int64 size)
{
	if (def->cache > PG_INT32_MAX)
		return def->cache;
	size = Max(Min(size, mtm_block_size_limit(def)), 1);
	return Max((size - 1) / def->cache + 1, block->ahead + 1) * def->cache;
}

/* B6.  With the lock held exclusively; returns false if no value is left. */
static bool
skip_drawn(const MtmSessionSequence *seq, MtmGrant *grant)
{
	MtmPosition page;
	int64		drawn;

	mtm_sequence_page(seq->relid, &seq->def, &page);
	drawn = mtm_position_lead(&page, &seq->def, grant->first);
	if (drawn >= grant->count)
		return false;
	grant->first += drawn * seq->def.increment;
	grant->count -= drawn;
	return true;
}

/* Where the new values continue the old ones the page need not be moved */
static void
take_grant(MtmSessionSequence *seq, MtmGrant *grant, bool local, uint64 asked_at)
{
	bool		taken = false;
	MtmBlock   *block;

	LWLockAcquire(mtm_block_lock(seq->relid), LW_EXCLUSIVE);
	block = mtm_block_find(seq->relid);
	if (block != NULL && block->file == seq->file &&
		!(block->has_floor && mtm_position_precedes(&(MtmPosition) {.next = grant->first}, &block->floor, &seq->def)))
	{
		if (block->version >= 0 && !block->at_end &&
			block->last + seq->def.increment == grant->first)
		{
			(void) pg_atomic_fetch_add_u64(&block->left, grant->count);
			taken = true;
		}
		else if (local && !skip_drawn(seq, grant))
		{
			/* ask for more, to get ahead of the applier */
			block->size = Min(grant->count, mtm_block_size_limit(&seq->def));
			block->granted_at = mtm_steady_time();
		}
		else if (grant->count > block->ahead * seq->def.cache || grant->at_end)
		{
			mtm_sequence_set_page(seq->relid, grant->first, false);
			pg_atomic_write_u64(&block->left,
								Max(grant->count - block->ahead * seq->def.cache, 0));
			block->first = grant->first;
			taken = true;
		}
		if (taken)
		{
			block->last = grant->last;
			block->at_end = grant->at_end;
			block->version = grant->version;
			block->size = grant->borrowed ? 1 : grant->count;
			block->granted_at = block->drawn_at = mtm_steady_time();
			block->term = mtm_shared->term;
			block->borrowed_at = grant->borrowed ? asked_at : 0;
			block->borrower = 0;
			block->given_at = 0;
			if (!grant->borrowed)
				block->waiting = 0;
		}
	}
	LWLockRelease(mtm_block_lock(seq->relid));
}

void
mtm_sequence_raise_exhausted(Oid relid, const MtmSequenceDef *def)
{
	const char *name = get_rel_name(relid);

	if (def->increment > 0)
		ereport(ERROR,
				(errcode(ERRCODE_SEQUENCE_GENERATOR_LIMIT_EXCEEDED),
				 errmsg("nextval: reached maximum value of sequence \"%s\" (%lld)",
						name, (long long) def->max)));
	ereport(ERROR,
			(errcode(ERRCODE_SEQUENCE_GENERATOR_LIMIT_EXCEEDED),
			 errmsg("nextval: reached minimum value of sequence \"%s\" (%lld)",
					name, (long long) def->min)));
}

/* Asynchronous cluster: what no block of a node's own can give */
static void
check_async_sequence_options(const MtmSessionSequence *seq, int ahead)
{
	int64		most = mtm_stripe_values(&seq->def) / (ahead + 1);

	if (mtm_monotonic_sequences)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("sequences cannot be monotonic in an asynchronous cluster"),
				 errhint("Set multimaster.monotonic_sequences to off.")));
	if (most == 0)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("range of sequence \"%s\" is too small for COPY in an asynchronous cluster", get_rel_name(seq->relid)),
				 errhint("Use INSERT, or copy the column's values, too.")));
	if (seq->def.cache > most)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("CACHE of sequence \"%s\" is too large for an asynchronous cluster", get_rel_name(seq->relid)),
				 errdetail("A session would take values that belong to other nodes."),
				 errhint("Use ALTER SEQUENCE ... CACHE %lld, or less.", (long long) most)));
}

/* Asynchronous cluster: the next block of this node's stripes.  spent: the one before */
static bool
grant_own(const MtmSessionSequence *seq, const MtmBlock *spent, MtmPosition from, int64 want, MtmGrant *grant)
{
	mtm_require_writable();
	check_async_sequence_options(seq, spent->ahead);
	/* B2: what is left of it a COPY may draw at any time */
	if (spent->version >= 0 && from.next >= Min(spent->first, spent->last) && from.next <= Max(spent->first, spent->last))
		from.exhausted |= pg_add_s64_overflow(spent->last, seq->def.increment, &from.next);
	return mtm_position_take_own(&from, &seq->def, (spent->ahead + 1) * seq->def.cache, want, grant);
}

/* ---- loans.  The caller is fetching, so the block stays in its place. ---- */

/* Asks once for values of the block that this row has granted */
static struct wire_loan
ask_for_loan(const MtmSessionSequence *seq, MtmBlock *block, const MtmPosition *row, int sessions, TimestampTz deadline)
{
	struct wire_loan request = {.version = row->version};
	struct wire_loan answer = {.what = WIRE_LOAN_NONE};
	int			node = block->lender;
	char	   *nspname;
	char	   *relname;

	mtm_altered_known_names(seq->relid, &nspname, &relname);
	strlcpy(request.schema, nspname, sizeof(request.schema));
	strlcpy(request.name, relname, sizeof(request.name));
	pfree(relname);
	pfree(nspname);

	LWLockAcquire(mtm_block_lock(seq->relid), LW_EXCLUSIVE);
	request.what = block->ahead > 0 ? WIRE_LOAN_ASK_REST : WIRE_LOAN_ASK;
	request.index = mtm_block_row_index(block, row);
	request.count = size_to_ask_for(block, &seq->def, sessions);
	LWLockRelease(mtm_block_lock(seq->relid));

	if (node != 0)
		answer = mtm_loan_ask(request, &node, deadline);
	if (answer.what < WIRE_LOAN_SPENT)
	{
		node = 0;
		answer = mtm_loan_ask(request, &node, deadline);
	}
	block->lender = answer.what == WIRE_LOAN_LENT ? node : 0;
	return answer;
}

/* lend.c, L2 */
static bool
is_still_current(Oid relid, const MtmPosition *row, const struct wire_loan *answer, TimestampTz deadline)
{
	/* an applier may have advanced our old block already, but not committed yet */
	uint64		index = answer->what == WIRE_LOAN_GIVEN ? Max(answer->index, mtm_decided_index()) : answer->index;
	MtmPosition now;

	return mtm_wait_applied(index, TimestampDifferenceMilliseconds(mtm_steady_time(), deadline)) &&
		mtm_position_of(relid, &now) && now.xmin == row->xmin;
}

static void
set_granting(MtmBlock *block, bool granting)
{
	LWLockAcquire(mtm_block_lock(block->relid), LW_EXCLUSIVE);
	block->granting = granting;
	LWLockRelease(mtm_block_lock(block->relid));
}

/* Gets the values that follow all those returned so far.  Returns false if that takes too long (F3). */
static bool
continue_last_block(const MtmSessionSequence *seq, MtmBlock *block, const MtmBlock *spent, const MtmPosition *page,
					MtmGrant *grant)
{
	const TimestampTz deadline = TimestampTzPlusMilliseconds(mtm_steady_time(), MTM_LOAN_TIMEOUT_MS);

	Assert(block->fetching_pid == MyProcPid);
	for (long retry_ms = 1; mtm_steady_time() < deadline; retry_ms = Min(2 * retry_ms, MAX_RETRY_MS))
	{
		struct wire_loan answer = {.what = WIRE_LOAN_NONE};
		MtmPosition row = {0};

		CHECK_FOR_INTERRUPTS();
		mtm_require_writable();
		if (mtm_position_of(seq->relid, &row) && !mtm_block_is_held(spent, row.version))
			answer = ask_for_loan(seq, block, &row, spent->waiting, deadline);

		if (answer.what == WIRE_LOAN_BUSY)
		{
			if (is_still_current(seq->relid, &row, &answer, deadline))
				mtm_wait(retry_ms, MTM_WAIT_SEQUENCE);
		}
		else if (answer.what >= WIRE_LOAN_LENT)
		{
			*grant = (MtmGrant) {answer.first, answer.last, answer.count, row.version, answer.at_end, answer.what == WIRE_LOAN_LENT};
			if (is_still_current(seq->relid, &row, &answer, deadline))
				return true;
		}
		else
		{
			/* nodes that cannot borrow from each other keep abandoning their blocks */
			int64		size = answer.what == WIRE_LOAN_REFUSED ? 1 :
				answer.what == WIRE_LOAN_SPENT ? answer.count : mtm_block_next_size(spent, &seq->def);

			set_granting(block, true);
			if (mtm_request_grant(seq->relid, &seq->def, page, size_to_ask_for(spent, &seq->def, size), row.version, grant))
				return true;
			set_granting(block, false); /* F2 */
		}
	}
	return false;
}

/* ---- the fetch ---- */

/* blocks.c, B5.  Returns NULL if there are values now.  Otherwise we are fetching, and *spent is a copy of the block. */
static MtmBlock *
begin_fetching(const MtmSessionSequence *seq, const MtmNeed *need, MtmBlock *spent)
{
	ConditionVariable *fetched = mtm_block_fetched(seq->relid);
	MtmBlock   *mine = NULL;
	uint64		counted_at = 0;
	bool		has_values;

	ConditionVariablePrepareToSleep(fetched);
	for (;;)
	{
		MtmBlock   *block;

		LWLockAcquire(mtm_block_lock(seq->relid), LW_EXCLUSIVE);
		block = mtm_block_enter(seq->relid, seq->file);
		has_values = block != NULL && mtm_block_satisfies(block, need) && mtm_block_has_values(block, seq->def.cache);
		if (block != NULL && !has_values)
		{
			/* F1; once more if the loan for which we were counted did not suffice */
			if (counted_at <= block->borrowed_at)
			{
				counted_at = mtm_block_tick();
				block->waiting++;
			}
			if (block->fetching_pid == 0)
			{
				block->fetching_pid = MyProcPid;
				block->has_floor = false;
				block->used = mtm_block_tick();
				*spent = *block;
				block->waiting = 0;
				mine = block;
			}
		}
		LWLockRelease(mtm_block_lock(seq->relid));
		if (has_values || mine != NULL)
			break;
		mtm_wait(1000, MTM_WAIT_SEQUENCE,.cv = fetched);
	}
	ConditionVariableCancelSleep();
	return mine;
}

void
mtm_block_fetch(MtmSessionSequence *seq, const MtmNeed *need)
{
	MtmBlock	spent;
	MtmBlock   *const block = begin_fetching(seq, need, &spent);

	if (block == NULL)
		return;

	PG_ENSURE_ERROR_CLEANUP(stop_fetching, ObjectIdGetDatum(seq->relid));
	{
		bool		local = mtm_sequence_of_local_table(seq->relid);
		bool		abandoned = need->version >= 0 && !mtm_block_is_held(&spent, need->version);
		int64		want = size_to_ask_for(&spent, &seq->def, abandoned ? 1 : mtm_block_next_size(&spent, &seq->def));
		MtmPosition page;
		MtmPosition granted;
		MtmGrant	grant = {0};

		mtm_sequence_page(seq->relid, &seq->def, &page);
		if (local)
		{
			/* skip_drawn() must not wait for this lock */
			LockRelationOid(seq->relid, AccessShareLock);
			if (mtm_position_of(seq->relid, &granted) && want <= PG_INT32_MAX)
				want += mtm_position_lead(&page, &seq->def, granted.next);
		}
		if (mtm_shared->eventual)
		{
			if (!grant_own(seq, &spent, page, want, &grant))
				mtm_sequence_raise_exhausted(seq->relid, &seq->def);
		}
		else if (!need->borrows || !continue_last_block(seq, block, &spent, &page, &grant))
		{
			set_granting(block, true);
			(void) mtm_request_grant(seq->relid, &seq->def, &page, want, -1, &grant);
		}
		take_grant(seq, &grant, local, spent.used);
	}
	PG_END_ENSURE_ERROR_CLEANUP(stop_fetching, ObjectIdGetDatum(seq->relid));
	stop_fetching(0, ObjectIdGetDatum(seq->relid));
}
