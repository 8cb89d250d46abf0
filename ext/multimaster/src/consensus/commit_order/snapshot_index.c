/*-------------------------------------------------------------------------
 *
 * snapshot_index.c
 *		Finds the log index up to which a snapshot sees the entries.
 *
 * Entries become visible in log order, so a snapshot sees a prefix of the log.  Whoever commits
 * in its turn first records its XID in a ring.  A second ring has a sample of the commits, and
 * gives bounds for snapshots that are too old for the first, such as imported ones.
 *
 * The turn admits one writer at a time.  Readers take no lock, and check afterwards that what
 * they have read was not overwritten.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "access/xact.h"
#include "utils/snapmgr.h"

#include "turn.h"

#define RING_SIZE	4096
#define SAMPLE_RATE	1024

typedef struct Commit
{
	FullTransactionId xid;
	uint64		before;			/* it makes the entries in (before, upto] visible, unless it fails */
	uint64		upto;
} Commit;

typedef struct Ring
{
	pg_atomic_uint64 count;
	Commit		commit[RING_SIZE];
} Ring;

static Ring *all = NULL;
static Ring *sample = NULL;

static uint64
append(Ring *ring, Commit commit)
{
	ring->commit[pg_atomic_read_u64(&ring->count) % RING_SIZE] = commit;
	return pg_atomic_fetch_add_u64(&ring->count, 1);
}

void
mtm_snapshot_index_note(uint64 index)
{
	Commit		commit = {GetTopFullTransactionIdIfAny(), mtm_turn_applied(), index};

	if (FullTransactionIdIsValid(commit.xid) && append(all, commit) % SAMPLE_RATE == 0)
		(void) append(sample, commit);
}

void
mtm_snapshot_index_reset(void)
{
	pg_atomic_write_u64(&all->count, 0);
	pg_atomic_write_u64(&sample->count, 0);
}

bool
mtm_snapshot_contains(Snapshot snapshot, FullTransactionId xid)
{
	/* No snapshot is that old, and a comparison of 32 bits would wrap around. */
	return U64FromFullTransactionId(ReadNextFullTransactionId()) - U64FromFullTransactionId(xid) >= PG_INT32_MAX ||
		!XidInMVCCSnapshot(XidFromFullTransactionId(xid), snapshot);
}

/*
 * Lowers *limit to below the commits that the snapshot does not see, and sets *seen to the newest
 * one that had ended.  Returns false if the ring does not reach back that far.
 */
static bool
search(Ring *ring, Snapshot snapshot, uint64 *limit, Commit *seen)
{
	pg_read_barrier();
	for (uint64 i = pg_atomic_read_u64(&ring->count); i-- > 0;)
	{
		Commit		commit;

		pg_read_barrier();
		commit = ring->commit[i % RING_SIZE];
		pg_read_barrier();
		if (pg_atomic_read_u64(&ring->count) - i >= RING_SIZE)
			return false;
		if (mtm_snapshot_contains(snapshot, commit.xid))
		{
			*seen = commit;
			break;
		}
		*limit = Min(*limit, commit.before);
	}
	return true;
}

MtmSnapshotIndex
mtm_snapshot_index(Snapshot snapshot)
{
	uint64		limit = mtm_turn_applied();
	Commit		seen = {0};

	/* a commit is visible for a moment before it counts as applied */
	if (search(all, snapshot, &limit, &seen))
		return (MtmSnapshotIndex) {limit, Max(limit, seen.upto)};
	(void) search(sample, snapshot, &limit, &seen);
	return (MtmSnapshotIndex) {seen.before, limit};
}

static void
init_memory(void *memory)
{
	all = memory;
	sample = all + 1;
	pg_atomic_init_u64(&all->count, 0);
	pg_atomic_init_u64(&sample->count, 0);
}

void
mtm_snapshot_index_init(void)
{
	mtm_shared_area_add("multimaster recent commits", 2 * sizeof(Ring), 0, init_memory);
}
