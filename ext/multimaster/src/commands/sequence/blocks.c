/*-------------------------------------------------------------------------
 *
 * blocks.c
 *		The blocks of values that this node holds, in shared memory.
 *
 * PostgreSQL's own nextval() draws from the sequence's page.  The page stands
 * somewhere in this node's block, and everybody who draws reserves before:
 *
 * B1. What was reserved and what is left is never more than what lies between
 *	   the page and the end of the block.
 * B2. The page is moved only with the block's lock held exclusively; who draws
 *	   holds it shared from the reservation to the draw.  A COPY draws without:
 *	   it is counted in ahead, and a new block has room for what it may draw.
 * B3. A block belongs to a sequence's file.  ALTER SEQUENCE, a backward setval() and
 *	   TRUNCATE ... RESTART IDENTITY give it a new file, so that the old block
 *	   is used no more.
 * B4. A block that is lost (crash, restart, room for another one) leaves a gap.
 * B5. One backend at a time fetches a new block; the others wait for it.
 * B6. An applier cannot wait for a block, because the grant would commit after
 *	   its own transaction.  For a local table, whose values need only be unique
 *	   on this node, it gives up the spent block and draws beyond it.  A later
 *	   block never moves such a page back.
 * B7. A block that is being fetched during an advance is dropped if it begins too early.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "commands/sequence.h"
#include "common/hashfn.h"
#include "common/int.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "port/atomics.h"
#include "storage/condition_variable.h"
#include "storage/ipc.h"
#include "storage/lmgr.h"
#include "storage/lwlock.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/timestamp.h"

#include "base/node/node.h"
#include "sequence_private.h"

#define N_LOCKS				64
#define BLOCKS_IN_SET		64
/* On average, with multimaster.max_sequences in use; a set then rarely overflows */
#define SEQUENCES_IN_SET	40
#define FIRST_BLOCK_VALUES	32
#define QUICK_MS			2000	/* used up faster than this: take more */
#define SLOW_MS				60000
#define AREA_NAME			"multimaster sequences"

/*
 * The set's lock protects all fields; left is an atomic because those who
 * reserve hold it shared.
 */
typedef struct MtmBlock
{
	Oid			relid;			/* InvalidOid: free */
	Oid			file;
	pg_atomic_uint64 left;		/* int64: values that nobody has reserved */
	int64		last;			/* end of the block */
	int64		first;
	int64		version;		/* -1: nothing granted yet */
	bool		at_end;
	int			ahead;			/* COPYs with a reservation, see B2 */
	int			fetching_pid;	/* B5; 0: nobody */
	bool		has_floor;		/* B7, for the current fetch */
	bool		was_set;		/* see MtmBlockState */
	TransactionId granting_xid; /* grants this node the block that directly follows */
	MtmPosition floor;
	MtmPosition set_to;
	int64		size;			/* of the last grant */
	TimestampTz granted_at;
	uint64		used;			/* for eviction; a hint, written without order */
} MtmBlock;

typedef struct BlockSet
{
	ConditionVariable fetched;
	MtmBlock	block[BLOCKS_IN_SET];
} BlockSet;

typedef struct BlocksShared
{
	pg_atomic_uint64 clock_hand;
	BlockSet	set[FLEXIBLE_ARRAY_MEMBER];
} BlocksShared;

static int	max_sequences = 65536;
static int	n_sets;
static BlocksShared *shared = NULL;
static LWLockPadded *locks = NULL;

static inline int
set_of(Oid relid)
{
	/* the OIDs of similar schemas have a regular stride */
	return murmurhash32(relid) % n_sets;
}

static inline LWLock *
lock_of(Oid relid)
{
	return &locks[set_of(relid) % N_LOCKS].lock;
}

/* With the set's lock held */
static MtmBlock *
find(Oid relid)
{
	BlockSet   *set = &shared->set[set_of(relid)];

	for (int i = 0; i < BLOCKS_IN_SET; i++)
	{
		if (set->block[i].relid == relid)
			return &set->block[i];
	}
	return NULL;
}

/* With the lock held exclusively; NULL: all are being fetched at the moment */
static MtmBlock *
find_or_make(Oid relid, Oid file)
{
	BlockSet   *set = &shared->set[set_of(relid)];
	MtmBlock   *block = find(relid);

	if (block == NULL)
	{
		for (int i = 0; i < BLOCKS_IN_SET; i++)
		{
			MtmBlock   *b = &set->block[i];

			if (b->fetching_pid != 0 || b->ahead != 0)
				continue;
			if (block == NULL || !OidIsValid(b->relid) ||
				(OidIsValid(block->relid) && b->used < block->used))
				block = b;
		}
		if (block == NULL)
			return NULL;
		block->relid = InvalidOid;
	}
	if (block->relid != relid || block->file != file)
	{
		block->relid = relid;
		block->file = file;
		pg_atomic_write_u64(&block->left, 0);
		block->first = block->last = 0;
		block->version = -1;
		block->at_end = false;
		block->was_set = false;
		block->granting_xid = InvalidTransactionId;
		block->ahead = 0;
		block->size = 0;
		block->granted_at = 0;
	}
	block->used = pg_atomic_fetch_add_u64(&shared->clock_hand, 1);
	return block;
}

/* With the lock held exclusively */
static void
discard(MtmBlock *block)
{
	pg_atomic_write_u64(&block->left, 0);
	block->version = -1;
}

/* ---- a new block ---- */

static void
stop_fetching(int code, Datum arg)
{
	Oid			relid = DatumGetObjectId(arg);
	MtmBlock   *block;

	/* an error may have come with this lock held */
	LWLockReleaseAll();
	LWLockAcquire(lock_of(relid), LW_EXCLUSIVE);
	block = find(relid);
	if (block != NULL && block->fetching_pid == MyProcPid)
		block->fetching_pid = 0;
	LWLockRelease(lock_of(relid));
	ConditionVariableBroadcast(&shared->set[set_of(relid)].fetched);
}

/* Only a block that was used up is followed by a larger one, so few more values are lost than used */
static int64
size_to_ask_for(const MtmBlock *block, const MtmSequenceDef *def, bool abandoned)
{
	int64		size = abandoned || mtm_monotonic_sequences ? 1 : FIRST_BLOCK_VALUES;
	int64		limit = mtm_block_size_limit(def);
	long		age_ms = TimestampDifferenceMilliseconds(block->granted_at, mtm_steady_time());

	if (!abandoned && age_ms < SLOW_MS)
		size = Max(size, age_ms < QUICK_MS ? Min(block->size, limit) * 4 : block->size);
	size = Max(Min(size, limit), 1);

	/* whole visits of the page, and those of COPYs that are under way */
	if (def->cache > 1 || block->ahead > 0)
	{
		int64		visits = (size - 1) / def->cache + 1;

		if (def->cache > PG_INT32_MAX)
			return def->cache;
		size = Max(visits, block->ahead + 1) * def->cache;
	}
	return size;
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
static bool
take_grant(MtmSessionSequence *seq, MtmGrant *grant, bool local)
{
	bool		taken = false;
	MtmBlock   *block;

	LWLockAcquire(lock_of(seq->relid), LW_EXCLUSIVE);
	block = find(seq->relid);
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
			block->size = grant->count;
			block->granted_at = mtm_steady_time();
		}
	}
	LWLockRelease(lock_of(seq->relid));
	return taken;
}

static void
raise_exhausted(const MtmSessionSequence *seq)
{
	const char *name = get_rel_name(seq->relid);

	if (seq->def.increment > 0)
		ereport(ERROR,
				(errcode(ERRCODE_SEQUENCE_GENERATOR_LIMIT_EXCEEDED),
				 errmsg("nextval: reached maximum value of sequence \"%s\" (%lld)",
						name, (long long) seq->def.max)));
	ereport(ERROR,
			(errcode(ERRCODE_SEQUENCE_GENERATOR_LIMIT_EXCEEDED),
			 errmsg("nextval: reached minimum value of sequence \"%s\" (%lld)",
					name, (long long) seq->def.min)));
}

/* Asynchronous cluster: what no block of a node's own can give */
static void
check_stripes_will_do(const MtmSessionSequence *seq, int ahead)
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
	check_stripes_will_do(seq, spent->ahead);
	/* B2: what is left of it a COPY may draw at any time */
	if (spent->version >= 0 && from.next >= Min(spent->first, spent->last) && from.next <= Max(spent->first, spent->last))
		from.exhausted |= pg_add_s64_overflow(spent->last, seq->def.increment, &from.next);
	return mtm_position_take_own(&from, &seq->def, (spent->ahead + 1) * seq->def.cache, want, grant);
}

/* Get a block, or wait for somebody else who does; the caller looks again */
static void
fetch(MtmSessionSequence *seq, int64 spent_version, bool abandoned)
{
	ConditionVariable *fetched = &shared->set[set_of(seq->relid)].fetched;
	MtmBlock   *block;
	MtmBlock	spent = {0};
	MtmPosition page;
	int64		want = 0;
	bool		mine = false;

	ConditionVariablePrepareToSleep(fetched);
	for (;;)
	{
		bool		wait = true;

		LWLockAcquire(lock_of(seq->relid), LW_EXCLUSIVE);
		block = find_or_make(seq->relid, seq->file);
		if (block != NULL && block->version != spent_version)
			wait = false;		/* somebody else did it */
		else if (block != NULL && block->fetching_pid == 0)
		{
			block->fetching_pid = MyProcPid;
			block->has_floor = false;
			want = size_to_ask_for(block, &seq->def, abandoned);
			spent = *block;
			mine = true;
			wait = false;
		}
		LWLockRelease(lock_of(seq->relid));
		if (!wait)
			break;
		(void) ConditionVariableTimedSleep(fetched, 1000, mtm_wait_event(MTM_WAIT_SEQUENCE));
	}
	ConditionVariableCancelSleep();
	if (!mine)
		return;

	PG_ENSURE_ERROR_CLEANUP(stop_fetching, ObjectIdGetDatum(seq->relid));
	{
		bool		local = mtm_sequence_of_local_table(seq->relid);
		MtmPosition granted;
		MtmGrant	grant;

		mtm_sequence_page(seq->relid, &seq->def, &page);
		if (local)
		{
			/* skip_drawn() must not wait for this lock */
			LockRelationOid(seq->relid, AccessShareLock);
			if (mtm_position_of(seq->relid, &granted) && want <= PG_INT32_MAX)
				want += mtm_position_lead(&page, &seq->def, granted.next);
		}
		if (mtm_shared->eventual ? !grant_own(seq, &spent, page, want, &grant) :
			!mtm_request_grant(seq->relid, &seq->def, &page, want, &grant))
			raise_exhausted(seq);
		(void) take_grant(seq, &grant, local);
	}
	PG_END_ENSURE_ERROR_CLEANUP(stop_fetching, ObjectIdGetDatum(seq->relid));
	stop_fetching(0, ObjectIdGetDatum(seq->relid));
}

/* ---- use ---- */

/* A block of this version or a later one follows all that this node knows of */
static int64
newest_version(const MtmSessionSequence *seq)
{
	MtmPosition pos;

	if (mtm_position_of(seq->relid, &pos))
		return pos.version;
	/* without a position no block is known to be the last, and an asynchronous cluster refuses a new one */
	return mtm_monotonic_sequences ? mtm_block_version(seq->relid, seq->file) + 1 : -1;
}

static int64
reserve_in(MtmBlock *block, int64 cache)
{
	for (;;)
	{
		uint64		old = pg_atomic_read_u64(&block->left);
		int64		left = (int64) old;
		int64		n = cache;

		if (left < cache)
		{
			/* the end of the range cuts a visit short, nothing else does */
			if (left <= 0 || !block->at_end)
				return 0;
			n = left;
		}
		if (pg_atomic_compare_exchange_u64(&block->left, &old, (uint64) (left - n)))
			return n;
	}
}

int64
mtm_block_reserve(MtmSessionSequence *seq, bool monotonic)
{
	/* determined once, or nodes could keep outdating each other's new blocks */
	const int64 needed = monotonic ? newest_version(seq) : -1;

	for (;;)
	{
		MtmBlock   *block;
		int64		version = -1;
		int64		n = 0;

		LWLockAcquire(lock_of(seq->relid), LW_SHARED);
		block = seq->block;
		if (block == NULL || block->relid != seq->relid)
			block = seq->block = find(seq->relid);
		if (block != NULL && block->file == seq->file && block->version >= 0)
		{
			version = block->version;
			if (version >= needed)
				n = reserve_in(block, seq->def.cache);
			block->used = pg_atomic_read_u64(&shared->clock_hand);
		}
		if (n > 0)
			return n;
		LWLockRelease(lock_of(seq->relid));
		fetch(seq, version, version < needed);
		CHECK_FOR_INTERRUPTS();
	}
}

int64
mtm_block_draw_now(MtmSessionSequence *seq)
{
	MtmBlock   *block;
	int64		value;

	LWLockAcquire(lock_of(seq->relid), LW_EXCLUSIVE);
	block = find(seq->relid);
	if (block != NULL && block->file == seq->file && reserve_in(block, seq->def.cache) == 0)
		discard(block);
	value = nextval_internal(seq->relid, false);
	LWLockRelease(lock_of(seq->relid));
	return value;
}

bool
mtm_block_check(const MtmSessionSequence *seq, int64 value)
{
	const MtmBlock *block = seq->block;
	int64		from = Min(block->first, block->last);
	int64		to = Max(block->first, block->last);

	/* with CACHE, what is left of an earlier block is not told from an error */
	return seq->def.cache > 1 || (value >= from && value <= to);
}

void
mtm_block_release(MtmSessionSequence *seq, int64 unused)
{
	if (unused > 0)
		(void) pg_atomic_fetch_add_u64(&seq->block->left, unused);
	LWLockRelease(lock_of(seq->relid));
}

void
mtm_block_forget(MtmSessionSequence *seq)
{
	MtmBlock   *block;

	LWLockAcquire(lock_of(seq->relid), LW_EXCLUSIVE);
	block = find(seq->relid);
	if (block != NULL)
		discard(block);
	LWLockRelease(lock_of(seq->relid));
}

void
mtm_block_begin_copy(MtmSessionSequence *seq)
{
	for (;;)
	{
		MtmBlock   *block;
		bool		reserved;

		/* B2: a block that has replaced the one of our reservation has no room for it */
		LWLockAcquire(lock_of(seq->relid), LW_EXCLUSIVE);
		block = find(seq->relid);
		reserved = block != NULL && block->file == seq->file && block->version >= 0 && seq->cached > 0 &&
			(!seq->inexact || block->first == seq->reserved_in);
		if (reserved)
			block->ahead++;
		LWLockRelease(lock_of(seq->relid));
		if (reserved)
			break;

		CHECK_FOR_INTERRUPTS();
		seq->cached = mtm_block_reserve(seq, mtm_monotonic_sequences);
		seq->inexact = true;
		seq->reserved_in = seq->block->first;
		mtm_block_release(seq, 0);
	}
	seq->cached--;
	/* while we are counted in ahead, it does not matter when the visit comes */
	seq->inexact = false;
}

void
mtm_block_end_copy(MtmSessionSequence *seq, Oid file)
{
	MtmBlock   *block;

	/* a value was reserved for a row that never came */
	seq->inexact = true;
	LWLockAcquire(lock_of(seq->relid), LW_EXCLUSIVE);
	block = find(seq->relid);
	if (block != NULL && block->file == file && block->ahead > 0)
	{
		block->ahead--;
		seq->reserved_in = block->first;
	}
	else
		seq->cached = 0;
	LWLockRelease(lock_of(seq->relid));
}

int64
mtm_block_version(Oid relid, Oid file)
{
	MtmBlock   *block;
	int64		version = -1;

	LWLockAcquire(lock_of(relid), LW_SHARED);
	block = find(relid);
	if (block != NULL && block->file == file)
		version = block->version;
	LWLockRelease(lock_of(relid));
	return version;
}

MtmBlockState
mtm_block_state(Relation rel, const MtmPosition *granted)
{
	Oid			relid = RelationGetRelid(rel);
	MtmBlockState state = {0};
	const MtmBlock *block;

	LWLockAcquire(lock_of(relid), LW_SHARED);
	state.page = mtm_sequence_read_page(rel);
	block = find(relid);
	if (block != NULL && block->file == rel->rd_rel->relfilenode)
	{
		state.is_held = block->version >= 0;
		state.last = block->last;
		state.is_last = state.is_held && granted != NULL &&
			(block->version >= granted->version || block->granting_xid == granted->xmin);
		state.was_set = block->was_set;
		state.set_to = block->set_to;
	}
	LWLockRelease(lock_of(relid));
	return state;
}

/* Without this, a single writer's last_value would jump ahead and back whenever it gets a block */
void
mtm_block_note_granting(Oid relid, int64 version)
{
	MtmBlock   *block;

	LWLockAcquire(lock_of(relid), LW_EXCLUSIVE);
	block = find(relid);
	if (block != NULL && block->version == version)
		block->granting_xid = GetTopTransactionIdIfAny();
	LWLockRelease(lock_of(relid));
}

/* ---- a forward setval() ---- */

/* Keeps B1 when the page moves to the target.  False if that lies beyond the block. */
static bool
shorten(MtmBlock *block, const MtmAdvance *advance)
{
	MtmSequenceDef range = advance->def;
	MtmPosition from = advance->target;
	MtmPosition end;
	MtmGrant	rest = {0};

	range.cycle = false;
	end = mtm_position_after(block->last, true, &range);
	if (block->version < 0 || mtm_position_precedes(&end, &from, &range))
		return false;
	if (range.increment > 0)
		range.max = block->last;
	else
		range.min = block->last;
	(void) mtm_position_take(&from, &range, (int64) pg_atomic_read_u64(&block->left), &rest);
	pg_atomic_write_u64(&block->left, rest.count);
	block->first = advance->target.next;
	return true;
}

bool
mtm_block_advance(const MtmAdvance *advance, bool locked)
{
	const Oid	relid = advance->relid;
	const MtmPosition after_target = mtm_position_after(advance->target.next, true, &advance->def);
	MtmPosition page = advance->target;
	MtmBlock	none = {.version = -1};
	MtmBlock   *block;
	bool		passed;
	bool		movable;

	LWLockAcquire(lock_of(relid), LW_EXCLUSIVE);
	block = find_or_make(relid, advance->file);
	if (block == NULL)
		block = &none;
	if (locked)
		mtm_sequence_page(relid, &advance->def, &page);
	passed = !advance->discard && mtm_position_precedes(&advance->target, &page, &advance->def);
	movable = locked && block->ahead == 0;	/* B2 */

	if (advance->page_only && !passed && !movable)
	{
		LWLockRelease(lock_of(relid));
		return false;
	}

	if (!passed)
	{
		page = advance->target;
		if (!movable || advance->discard || advance->page_only || !shorten(block, advance))
		{
			discard(block);
			block->size = 0;
		}
		if (movable)
		{
			mtm_sequence_set_page(relid, advance->value, advance->called);
			block->was_set = true;
			block->set_to = page;
		}
	}
	else if (movable && advance->gives_back && block->version >= 0 && !mtm_position_precedes(&after_target, &page, &advance->def))
	{
		mtm_sequence_set_page(relid, advance->value, advance->called);
		pg_atomic_fetch_add_u64(&block->left, 1);
		block->was_set = true;
		block->set_to = advance->target;
	}
	else if (movable && !mtm_am_applier)
	{
		/* the only way to set currval() and to empty the session's cache */
		mtm_sequence_set_page(relid, advance->value, advance->called);
		mtm_sequence_set_page(relid, page.next, page.exhausted);
	}

	if (!block->has_floor || mtm_position_precedes(&block->floor, &page, &advance->def))
		block->floor = page;
	block->has_floor = true;
	LWLockRelease(lock_of(relid));
	return true;
}

/* ---- start ---- */

static void
init_memory(void *memory)
{
	shared = memory;
	pg_atomic_init_u64(&shared->clock_hand, 1);
	for (int i = 0; i < n_sets; i++)
	{
		BlockSet   *set = &shared->set[i];

		ConditionVariableInit(&set->fetched);
		for (int j = 0; j < BLOCKS_IN_SET; j++)
		{
			pg_atomic_init_u64(&set->block[j].left, 0);
			set->block[j].version = -1;
		}
	}
	locks = GetNamedLWLockTranche(AREA_NAME);
}

void
mtm_blocks_init(void)
{
	DefineCustomIntVariable("multimaster.max_sequences",
							"Sets the number of sequences for which this node keeps reserved values.",
							"If more are in use, nextval() becomes slower and skips values.",
							&max_sequences,
							65536, 1024, 16 * 1024 * 1024, PGC_POSTMASTER, 0, NULL, NULL, NULL);
	n_sets = max_sequences / SEQUENCES_IN_SET + 1;
	mtm_shared_area_add(AREA_NAME, offsetof(BlocksShared, set) + n_sets * sizeof(BlockSet), 0, init_memory);
	mtm_shared_locks_add(AREA_NAME, N_LOCKS);
}
