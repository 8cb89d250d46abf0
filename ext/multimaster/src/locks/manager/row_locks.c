/*-------------------------------------------------------------------------
 *
 * row_locks.c
 *		Detects local deadlocks on hot rows, by tracking which of them each session has locked or waits
 *		for.
 *
 * PostgreSQL detects a deadlock only after deadlock_timeout.  If the rows have hot-row locks
 * ("fences"), all nodes would wait that long, so row_fence.c checks here before each row lock.  The
 * fences themselves cannot be used for this: a fence may be taken before its row lock or in a stronger
 * mode, and it survives ROLLBACK TO.
 *
 * K1. A session's list never overstates its locks: it has none that was not acquired or was rolled
 *	   back, and no stronger mode.  It may omit locks, since PostgreSQL detects any deadlock that we
 *	   miss.
 * K2. A session advertises the lock that it wants before it examines the other sessions.  If two
 *	   sessions complete a cycle at the same time, at least one of them sees it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "storage/spin.h"

#include "base/compat/proc.h"
#include "base/node/node.h"
#include "lock.h"

/* Written only by its own session, under the mutex.  Others may read "waits" without it, to skip the slot. */
typedef struct LockSlot
{
	slock_t		mutex;
	bool		waits;			/* waiting for the last of "rows", and holding the others */
	MtmRowModes rows;
} LockSlot;

static LockSlot *slots = NULL;	/* indexed by pgprocno */

/* This session's slot, or NULL if the transaction has not used it */
static LockSlot *mine = NULL;
static SubTransactionId locked_in[WIRE_MAX_FENCE_KEYS];

static void
keep_first(int n)
{
	SpinLockAcquire(&mine->mutex);
	mine->rows.n = n;
	mine->waits = false;
	SpinLockRelease(&mine->mutex);
}

/* Does a waiting session, which holds all but the last of these rows, block a request for this lock? */
static bool
holds_up(const MtmRowModes *rows, uint64 key, uint8 mode)
{
	for (int i = 0; i < rows->n - 1; i++)
	{
		if (rows->key[i] == key && cert_modes_conflict(rows->mode[i], mode))
			return true;
	}
	return false;
}

static bool
read_if_waiting(LockSlot *slot, MtmRowModes *rows)
{
	bool		waits;

	if (!slot->waits)
		return false;
	SpinLockAcquire(&slot->mutex);
	waits = slot->waits;
	*rows = slot->rows;
	SpinLockRelease(&slot->mutex);
	return waits;
}

/* Follows the wait-for graph from the lock that we want, and returns true if it leads back to us */
static bool
would_deadlock(uint64 key, uint8 mode)
{
	MtmRowModes wanted = {0};

	mtm_row_modes_add(&wanted, key, mode);
	pg_memory_barrier();		/* K2: advertise our request before reading other slots */
	for (int w = 0; w < wanted.n; w++)
	{
		for (int procno = 0; procno < mtm_turn->n_slots; procno++)
		{
			MtmRowModes its;

			if (procno == mtm_my_procno || !read_if_waiting(&slots[procno], &its) ||
				!holds_up(&its, wanted.key[w], wanted.mode[w]))
				continue;
			key = its.key[its.n - 1];
			mode = its.mode[its.n - 1];
			if (holds_up(&mine->rows, key, mode))
				return true;
			if (wanted.n < WIRE_MAX_FENCE_KEYS && !mtm_row_modes_cover(&wanted, wanted.n, key, mode))
				mtm_row_modes_add(&wanted, key, mode);
		}
	}
	return false;
}

bool
mtm_row_locks_want(uint64 key, uint8 mode)
{
	mine = &slots[mtm_my_procno];
	if (mine->rows.n == WIRE_MAX_FENCE_KEYS || mtm_row_locks_has(key, mode))
		return true;
	locked_in[mine->rows.n] = GetCurrentSubTransactionId();
	SpinLockAcquire(&mine->mutex);
	mtm_row_modes_add(&mine->rows, key, mode);
	mine->waits = true;
	SpinLockRelease(&mine->mutex);
	return mine->rows.n == 1 || !would_deadlock(key, mode);
}

void
mtm_row_locks_tried(bool locked)
{
	if (mine != NULL && mine->waits)
		keep_first(locked ? mine->rows.n : mine->rows.n - 1);
}

bool
mtm_row_locks_has(uint64 key, uint8 mode)
{
	return mine != NULL && mtm_row_modes_cover(&mine->rows, mine->waits ? mine->rows.n - 1 : mine->rows.n, key, mode);
}

void
mtm_row_locks_undo(SubTransactionId subid)
{
	int			n;

	if (mine == NULL)
		return;
	/* Drop the locks of this subtransaction and of its children, which have higher IDs */
	for (n = mine->rows.n; n > 0 && locked_in[n - 1] >= subid; n--)
		;
	keep_first(n);
}

void
mtm_row_locks_end(void)
{
	if (mine != NULL)
		keep_first(0);
	mine = NULL;
}

static void
init_memory(void *memory)
{
	slots = memory;
	for (int i = 0; i < mtm_process_count(); i++)
		SpinLockInit(&slots[i].mutex);
}

void
mtm_row_locks_init(void)
{
	mtm_shared_area_add("multimaster row locks", 0, sizeof(LockSlot), init_memory);
}
