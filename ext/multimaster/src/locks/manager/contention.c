/*-------------------------------------------------------------------------
 *
 * contention.c
 *		Over which rows this node's transactions keep meeting those of other nodes.
 *
 * A fence costs a round trip to the leader, a conflict a whole transaction.  So a row
 * gets points for each conflict and for each fence that had to be waited for, and loses one
 * for each fence that was there for the asking.  With more than one conflict gives, it is
 * contended.
 *
 * H1. All of it is a hint.  A row may be pushed out by others; what it costs is the conflicts
 *	   by which it comes back.
 * H2. Points count for REMEMBER_MS after the last one was given.  A session that has lost twice
 *	   in a row heeds every row that is known, however long its transactions take.
 * H3. Where no row of a table is contended, a change of it reads one word here, without a lock.
 * H4. KEY SHARE has points of its own: checks of foreign keys do not conflict with the updates
 *	   that make most rows contended.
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
/* Tables whose OIDs differ by so much share their word */
#define TABLES			251

#define CONFLICT_POINTS	4
#define MOST_POINTS		16
#define REMEMBER_MS		10000

typedef struct Row
{
	uint64		key;
	TimestampTz until;			/* H2; 0: never used */
	int			points;
} Row;

typedef struct Contention
{
	pg_atomic_uint64 table_until[TABLES];	/* H3; written with the mutex */
	slock_t		mutex;
	Row			row[SETS][WAYS];	/* mutex */
} Contention;

static Contention *shared = NULL;

/* H2: transactions of this session since the last that was committed */
static int	lost = 0;

/* H4 */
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

/* With the mutex */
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

/* With the mutex: in place of the one with the fewest points, or the oldest of those */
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
	/* the applier does not know in which mode its victim had the row */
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
