/*-------------------------------------------------------------------------
 *
 * contention.c
 *		Detects hot rows, on which this node's transactions often conflict with other nodes.
 *
 * The lock on a hot row (hot_rows.c) costs a round trip to the leader, while a conflict costs a retry of the
 * whole transaction.  We therefore lock only rows that have caused conflicts.  Each row has a score, in
 * a set-associative cache.  A conflict, or a wait for the row's lock, adds CONFLICT_POINTS; a lock that
 * is granted at once subtracts one.  A row is hot while its score exceeds CONFLICT_POINTS.
 *
 * H1. Scores are only hints.  An evicted row causes conflicts until it becomes hot again.
 * H2. A score expires REMEMBER_MS after its last increase.  A session that has had two consecutive
 *	   conflicts treats every tracked row as hot, since its transactions may outlast the scores.
 * H3. If a table has no hot row, a write to it normally needs only one atomic read here, and no lock.
 * H4. KEY SHARE locks have a separate score, because foreign key checks do not conflict with the
 *	   updates that make most rows hot.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "storage/spin.h"
#include "utils/timestamp.h"

#include "base/node/node.h"
#include "lock.h"

#define SETS			256
#define WAYS			4
/* Size of table_until[], which is indexed by the table's OID modulo this number */
#define TABLES			251

#define CONFLICT_POINTS	4
#define MOST_POINTS		16
#define REMEMBER_MS		10000

typedef struct Row
{
	uint64		key;
	TimestampTz until;			/* H2: when the score expires; 0 if the slot is unused */
	int			points;
} Row;

typedef struct Contention
{
	pg_atomic_uint64 table_until[TABLES];	/* H3: until when a table may have hot rows; written under
											 * the mutex */
	slock_t		mutex;
	Row			row[SETS][WAYS];	/* protected by the mutex */
} Contention;

static Contention *shared = NULL;

/* H2: number of conflicts of this session since its last commit, up to 2 */
static int	lost = 0;

/* H4: returns the cache key for a row, which is different for KEY SHARE */
static uint64
key_in_mode(uint64 key, uint8 mode)
{
	return mode == CERT_KEY_SHARE ? key + 1 : key;
}

static Row *
set_of(uint64 key)
{
	return shared->row[(key ^ (key >> 32)) % SETS];
}

/* Returns the cache entry for a key, or NULL.  The caller must hold the mutex. */
static Row *
find(uint64 key)
{
	Row		   *set = set_of(key);

	for (int i = 0; i < WAYS; i++)
	{
		if (set[i].key == key && set[i].until != 0)
			return &set[i];
	}
	return NULL;
}

static int
points_of(const Row *row, TimestampTz now)
{
	return now < row->until ? row->points : 0;
}

/*
 * Adds a cache entry, evicting the one with the lowest score, or the oldest of those.  The caller must
 * hold the mutex.
 */
static Row *
enter(uint64 key, TimestampTz now)
{
	Row		   *set = set_of(key);
	Row		   *least = &set[0];

	for (int i = 1; i < WAYS; i++)
	{
		int			more = points_of(&set[i], now) - points_of(least, now);

		if (more < 0 || (more == 0 && set[i].until < least->until))
			least = &set[i];
	}
	*least = (Row) {.key = key};
	return least;
}

void
mtm_contention_raise(Oid relid, uint64 key, uint8 mode)
{
	TimestampTz now = GetCurrentTimestamp();
	Row		   *row;

	SpinLockAcquire(&shared->mutex);
	row = find(key_in_mode(key, mode));
	if (row == NULL)
		row = enter(key_in_mode(key, mode), now);
	row->points = Min(points_of(row, now) + CONFLICT_POINTS, MOST_POINTS);
	row->until = TimestampTzPlusMilliseconds(now, REMEMBER_MS);
	if (row->points > CONFLICT_POINTS)
		pg_atomic_write_u64(&shared->table_until[relid % TABLES], row->until);
	SpinLockRelease(&shared->mutex);
}

void
mtm_contention_note_free_lock(uint64 key, uint8 mode)
{
	Row		   *row;

	SpinLockAcquire(&shared->mutex);
	row = find(key_in_mode(key, mode));
	if (row != NULL && row->points > 0)
		row->points--;
	SpinLockRelease(&shared->mutex);
}

bool
mtm_contention_in_table(Oid relid)
{
	return lost >= 2 ||
		(TimestampTz) pg_atomic_read_u64(&shared->table_until[relid % TABLES]) > GetCurrentTransactionStartTimestamp();
}

bool
mtm_contention_of_row(uint64 key, uint8 mode)
{
	TimestampTz began = GetCurrentTransactionStartTimestamp();
	const Row  *row;
	bool		contended;

	SpinLockAcquire(&shared->mutex);
	row = find(key_in_mode(key, mode));
	/* When the applier aborts a transaction, it does not know its lock mode, so try the plain key too */
	if (row == NULL && lost >= 2)
		row = find(key);
	contended = row != NULL && (lost >= 2 || points_of(row, began) > CONFLICT_POINTS);
	SpinLockRelease(&shared->mutex);
	return contended;
}

void
mtm_contention_session_lost(void)
{
	lost = Min(lost + 1, 2);
}

void
mtm_contention_session_won(void)
{
	lost = 0;
}

static void
init_memory(void *memory)
{
	shared = memory;
	for (int i = 0; i < TABLES; i++)
		pg_atomic_init_u64(&shared->table_until[i], 0);
	SpinLockInit(&shared->mutex);
}

void
mtm_contention_init(void)
{
	mtm_shared_area_add("multimaster contention", sizeof(Contention), 0, init_memory);
}
