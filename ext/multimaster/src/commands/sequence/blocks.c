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
 * B8. The application may have written on another node for a while.  After an election or a
 *	   pause, a block is therefore used only if no later one is known.
 * B9. Copies of a template have the same OIDs and files, and a new database can get the OID of a
 *	   dropped one.  So a block also has its database's ID.  Those of a dropped database age out.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "commands/sequence.h"
#include "common/hashfn.h"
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
#include "consensus/commit_order/turn.h"
#include "blocks.h"

#define N_LOCKS				64
#define BLOCKS_IN_SET		64
/* On average, with multimaster.max_sequences in use; a set then rarely overflows */
#define SEQUENCES_IN_SET	40
#define PAUSE_MS			10000	/* B8 */
#define AREA_NAME			"multimaster sequences"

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

/* B9 */
static inline uint64
my_database(void)
{
	return (uint64) mtm_db_id() << 32 | MyDatabaseId;
}

static inline bool
belongs_to(const MtmBlock *block, Oid relid)
{
	return block->relid == relid && block->database == my_database();
}

static inline int
set_of(Oid relid)
{
	/* the OIDs of similar schemas have a regular stride */
	return murmurhash32(relid ^ murmurhash32(MyDatabaseId)) % n_sets;
}

LWLock *
mtm_block_lock(Oid relid)
{
	return &locks[set_of(relid) % N_LOCKS].lock;
}

ConditionVariable *
mtm_block_fetched(Oid relid)
{
	return &shared->set[set_of(relid)].fetched;
}

uint64
mtm_block_tick(void)
{
	return pg_atomic_fetch_add_u64(&shared->clock_hand, 1);
}

/* With the set's lock held */
MtmBlock *
mtm_block_find(Oid relid)
{
	BlockSet   *set = &shared->set[set_of(relid)];

	for (int i = 0; i < BLOCKS_IN_SET; i++)
	{
		if (belongs_to(&set->block[i], relid))
			return &set->block[i];
	}
	return NULL;
}

/* With the lock held exclusively; NULL: all are being fetched at the moment */
MtmBlock *
mtm_block_enter(Oid relid, Oid file)
{
	BlockSet   *set = &shared->set[set_of(relid)];
	MtmBlock   *block = mtm_block_find(relid);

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
		block->database = my_database();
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
		block->row_xmin = InvalidTransactionId;
		block->waiting = 0;
		block->borrowed_at = 0;
		block->lender = block->borrower = 0;
		block->given_at = 0;
		block->advanced_version = -1;
	}
	block->used = mtm_block_tick();
	return block;
}

/* With the lock held exclusively */
void
mtm_block_discard(MtmBlock *block)
{
	pg_atomic_write_u64(&block->left, 0);
	block->version = -1;
}

uint64
mtm_decided_index(void)
{
	uint64		index;

	SpinLockAcquire(&mtm_turn->mutex);
	index = mtm_turn->decided;
	SpinLockRelease(&mtm_turn->mutex);
	return index;
}

/* The result stays the same as long as the row does, so that other nodes rarely have to wait for it */
uint64
mtm_block_row_index(MtmBlock *block, const MtmPosition *row)
{
	if (block->row_xmin != row->xmin)
	{
		block->row_xmin = row->xmin;
		block->row_index = mtm_decided_index();
	}
	return block->row_index;
}

/* ---- use ---- */

/* A block of this version or a later one follows all that this node knows of */
static int64
newest_version(MtmSessionSequence *seq)
{
	const uint64 applied = mtm_turn_applied();
	MtmPosition pos;

	if (seq->newest.statement == GetCurrentStatementStartTimestamp() && seq->newest.applied == applied)
		return seq->newest.version;
	/* without a position no block is known to be the last, and an asynchronous cluster refuses a new one */
	if (!mtm_position_of(seq->relid, &pos))
		return mtm_monotonic_sequences ? mtm_block_version(seq->relid, seq->file) + 1 : -1;
	seq->newest.statement = GetCurrentStatementStartTimestamp();
	seq->newest.applied = applied;
	seq->newest.version = pos.version;
	return pos.version;
}

/* B8.  A node that cannot get another block goes on with its own. */
static bool
may_be_overtaken(const MtmBlock *block, TimestampTz now)
{
	return (block->term != mtm_shared->term || now > TimestampTzPlusMilliseconds(block->drawn_at, PAUSE_MS)) &&
		mtm_serves() && !mtm_shared->cut_off;
}

/* The end of the range cuts a visit short, nothing else does */
static int64
visit_size(const MtmBlock *block, int64 left, int64 cache)
{
	return left >= cache ? cache : block->at_end ? Max(left, 0) : 0;
}

bool
mtm_block_has_values(MtmBlock *block, int64 cache)
{
	return visit_size(block, (int64) pg_atomic_read_u64(&block->left), cache) > 0;
}

int64
mtm_block_reserve_in(MtmBlock *block, int64 cache)
{
	for (;;)
	{
		uint64		old = pg_atomic_read_u64(&block->left);
		int64		n = visit_size(block, (int64) old, cache);

		if (n == 0 || pg_atomic_compare_exchange_u64(&block->left, &old, old - n))
			return n;
	}
}

int64
mtm_block_reserve(MtmSessionSequence *seq, bool monotonic)
{
	/* determined once, or nodes could keep outdating each other's new blocks */
	MtmNeed		need = {.version = monotonic ? newest_version(seq) : -1,.since = PG_UINT64_MAX};
	bool		checked = monotonic;

	for (;;)
	{
		MtmBlock   *block;
		bool		doubtful = false;
		int64		n = 0;

		LWLockAcquire(mtm_block_lock(seq->relid), LW_SHARED);
		block = seq->block;
		if (block == NULL || !belongs_to(block, seq->relid))
			block = seq->block = mtm_block_find(seq->relid);
		if (block != NULL && block->file == seq->file && mtm_block_satisfies(block, &need))
		{
			doubtful = !checked && may_be_overtaken(block, seq->looked_up_at);
			if (!doubtful)
				n = mtm_block_reserve_in(block, seq->def.cache);
		}
		if (n > 0)
		{
			block->used = pg_atomic_read_u64(&shared->clock_hand);
			block->drawn_at = Max(block->drawn_at, seq->looked_up_at);
			return n;
		}
		LWLockRelease(mtm_block_lock(seq->relid));
		checked = true;
		if (doubtful)
			need.version = newest_version(seq);
		/* the rows of a local table have no order across nodes */
		else if (need.version >= 0 && mtm_sequence_of_local_table(seq->relid))
			need.version = -1;
		else
		{
			need.since = Min(need.since, mtm_block_tick());
			need.borrows = mtm_monotonic_sequences && need.version >= 0;
			mtm_block_fetch(seq, &need);
		}
		CHECK_FOR_INTERRUPTS();
	}
}

int64
mtm_block_draw_now(MtmSessionSequence *seq)
{
	MtmBlock   *block;
	int64		value;

	LWLockAcquire(mtm_block_lock(seq->relid), LW_EXCLUSIVE);
	block = mtm_block_find(seq->relid);
	if (block != NULL && block->file == seq->file && mtm_block_reserve_in(block, seq->def.cache) == 0)
		mtm_block_discard(block);
	value = nextval_internal(seq->relid, false);
	LWLockRelease(mtm_block_lock(seq->relid));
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
	LWLockRelease(mtm_block_lock(seq->relid));
}

void
mtm_block_forget(MtmSessionSequence *seq)
{
	MtmBlock   *block;

	LWLockAcquire(mtm_block_lock(seq->relid), LW_EXCLUSIVE);
	block = mtm_block_find(seq->relid);
	if (block != NULL)
		mtm_block_discard(block);
	LWLockRelease(mtm_block_lock(seq->relid));
}

void
mtm_block_begin_copy(MtmSessionSequence *seq)
{
	for (;;)
	{
		MtmBlock   *block;
		bool		reserved;

		/* B2: a block that has replaced the one of our reservation has no room for it */
		LWLockAcquire(mtm_block_lock(seq->relid), LW_EXCLUSIVE);
		block = mtm_block_find(seq->relid);
		reserved = block != NULL && block->file == seq->file && block->version >= 0 && seq->cached > 0 &&
			(!seq->inexact || block->first == seq->reserved_in);
		if (reserved)
			block->ahead++;
		LWLockRelease(mtm_block_lock(seq->relid));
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
	LWLockAcquire(mtm_block_lock(seq->relid), LW_EXCLUSIVE);
	block = mtm_block_find(seq->relid);
	if (block != NULL && block->file == file && block->ahead > 0)
	{
		block->ahead--;
		seq->reserved_in = block->first;
	}
	else
		seq->cached = 0;
	LWLockRelease(mtm_block_lock(seq->relid));
}

int64
mtm_block_version(Oid relid, Oid file)
{
	MtmBlock   *block;
	int64		version = -1;

	LWLockAcquire(mtm_block_lock(relid), LW_SHARED);
	block = mtm_block_find(relid);
	if (block != NULL && block->file == file && mtm_block_is_held(block, 0))
		version = block->version;
	LWLockRelease(mtm_block_lock(relid));
	return version;
}

MtmBlockState
mtm_block_state(Relation rel, const MtmPosition *granted)
{
	Oid			relid = RelationGetRelid(rel);
	MtmBlockState state = {0};
	const MtmBlock *block;

	LWLockAcquire(mtm_block_lock(relid), LW_SHARED);
	state.page = mtm_sequence_read_page(rel);
	block = mtm_block_find(relid);
	if (block != NULL && block->file == rel->rd_rel->relfilenode)
	{
		state.is_held = block->version >= 0;
		state.last = block->last;
		state.is_last = mtm_block_is_held(block, 0) && granted != NULL &&
			(block->version >= granted->version || block->granting_xid == granted->xmin);
		state.was_set = block->was_set;
		state.set_to = block->set_to;
	}
	LWLockRelease(mtm_block_lock(relid));
	return state;
}

/* Without this, a single writer's last_value would jump ahead and back whenever it gets a block */
void
mtm_block_note_granting(Oid relid, int64 version)
{
	MtmBlock   *block;

	LWLockAcquire(mtm_block_lock(relid), LW_EXCLUSIVE);
	block = mtm_block_find(relid);
	if (block != NULL && block->version == version)
		block->granting_xid = GetTopTransactionIdIfAny();
	LWLockRelease(mtm_block_lock(relid));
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

	LWLockAcquire(mtm_block_lock(relid), LW_EXCLUSIVE);
	block = mtm_block_enter(relid, advance->file);
	if (block == NULL)
		block = &none;
	if (locked)
		mtm_sequence_page(relid, &advance->def, &page);
	passed = !advance->discard && mtm_position_precedes(&advance->target, &page, &advance->def);
	movable = locked && block->ahead == 0;	/* B2 */

	if (advance->page_only && !passed && !movable)
	{
		LWLockRelease(mtm_block_lock(relid));
		return false;
	}

	if (!passed)
	{
		page = advance->target;
		if (!movable || advance->discard || advance->page_only || !shorten(block, advance))
		{
			mtm_block_discard(block);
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
	LWLockRelease(mtm_block_lock(relid));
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
