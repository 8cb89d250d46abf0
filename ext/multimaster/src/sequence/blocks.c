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
 * B3. A block belongs to a sequence's file.  ALTER SEQUENCE, setval() and
 *	   TRUNCATE ... RESTART IDENTITY give it a new file, so that the old block
 *	   is used no more.
 * B4. A block that is lost (crash, restart, room for another one) leaves a gap.
 * B5. One backend at a time fetches a new block; the others wait for it.
 * B6. An applier cannot wait for a block, because the grant would commit after
 *	   its own transaction.  For a local table, whose values need only be unique
 *	   on this node, it gives up the spent block and draws beyond it.  A later
 *	   block never moves such a page back.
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

#include "../node/node.h"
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
		block->ahead = 0;
		block->size = 0;
		block->granted_at = 0;
	}
	block->used = pg_atomic_fetch_add_u64(&shared->clock_hand, 1);
	return block;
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

static int64
size_to_ask_for(const MtmBlock *block, const MtmSequenceDef *def)
{
	int64		size = FIRST_BLOCK_VALUES;
	int64		limit = mtm_block_size_limit(def);
	long		age_ms = TimestampDifferenceMilliseconds(block->granted_at, mtm_steady_time());

	if (block->size > 0 && age_ms < SLOW_MS)
		size = age_ms < QUICK_MS ? block->size * 4 : block->size;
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
	if (block != NULL && block->file == seq->file)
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
fetch(MtmSessionSequence *seq, int64 spent_version)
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
			want = size_to_ask_for(block, &seq->def);
			spent = *block;
			mine = true;
			wait = false;
		}
		LWLockRelease(lock_of(seq->relid));
		if (!wait)
			break;
		(void) ConditionVariableTimedSleep(fetched, 1000, PG_WAIT_EXTENSION);
	}
	ConditionVariableCancelSleep();
	if (!mine)
		return;

	PG_ENSURE_ERROR_CLEANUP(stop_fetching, ObjectIdGetDatum(seq->relid));
	{
		bool		local = mtm_sequence_of_local_table(seq->relid);
		MtmPosition granted;
		MtmGrant	grant;
		char	   *nspname;
		char	   *name;

		mtm_altered_known_names(seq->relid, &nspname, &name);
		mtm_sequence_page(seq->relid, &seq->def, &page);
		if (local)
		{
			/* skip_drawn() must not wait for this lock */
			LockRelationOid(seq->relid, AccessShareLock);
			if (mtm_position_peek(nspname, name, &granted) && want <= PG_INT32_MAX)
				want += mtm_position_lead(&page, &seq->def, granted.next);
		}
		if (mtm_shared->eventual ? !grant_own(seq, &spent, page, want, &grant) :
			!mtm_request_grant(nspname, name, &seq->def, &page, want, &grant))
			raise_exhausted(seq);
		(void) take_grant(seq, &grant, local);
		pfree(name);
		pfree(nspname);
	}
	PG_END_ENSURE_ERROR_CLEANUP(stop_fetching, ObjectIdGetDatum(seq->relid));
	stop_fetching(0, ObjectIdGetDatum(seq->relid));
}

/* ---- use ---- */

/* multimaster.monotonic_sequences: nobody has got a block after ours */
static bool
is_newest(const MtmSessionSequence *seq, int64 version)
{
	MtmPosition pos;
	char	   *nspname;
	char	   *name;
	bool		result;

	mtm_altered_known_names(seq->relid, &nspname, &name);
	result = mtm_position_peek(nspname, name, &pos) && pos.version == version;
	pfree(name);
	pfree(nspname);
	return result;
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
mtm_block_reserve(MtmSessionSequence *seq)
{
	for (;;)
	{
		MtmBlock   *block;
		int64		version = -1;
		int64		n = 0;
		bool		newest = true;

		if (mtm_monotonic_sequences)
		{
			version = mtm_block_version(seq->relid, seq->file);
			newest = version >= 0 && is_newest(seq, version);
		}
		if (newest)
		{
			LWLockAcquire(lock_of(seq->relid), LW_SHARED);
			block = seq->block;
			if (block == NULL || block->relid != seq->relid)
				block = seq->block = find(seq->relid);
			version = -1;
			if (block != NULL && block->file == seq->file && block->version >= 0)
			{
				version = block->version;
				n = reserve_in(block, seq->def.cache);
				block->used = pg_atomic_read_u64(&shared->clock_hand);
			}
			if (n > 0)
				return n;
			LWLockRelease(lock_of(seq->relid));
		}
		fetch(seq, version);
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
	{
		pg_atomic_write_u64(&block->left, 0);
		block->version = -1;
	}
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
	{
		pg_atomic_write_u64(&block->left, 0);
		block->version = -1;
	}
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
		seq->cached = mtm_block_reserve(seq);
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
