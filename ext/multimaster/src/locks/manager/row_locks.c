/*-------------------------------------------------------------------------
 *
 * row_locks.c
 *		Which fenced rows each session of this node has locked, and for which it waits.
 *
 * PostgreSQL finds a deadlock after deadlock_timeout.  Where the rows are fenced, all nodes
 * would wait for that, so row_fence.c asks here before each lock.  The fences themselves do
 * not tell: one may be taken before its lock, in a stronger mode, and outlives ROLLBACK TO.
 *
 * K1. A list never claims more than is so: no lock that was not got or was undone, no stronger
 *	   mode.  It may claim less; PostgreSQL finds a circle that is missed.
 * K2. A session tells what it wants, then looks at the others.  Of two that close a circle at
 *	   once, one at least sees it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "storage/spin.h"

#include "base/compat/proc.h"
#include "base/node/node.h"
#include "lock.h"

/* Only its session writes it, with the mutex.  Others may read "waits" without, to pass it over. */
typedef struct LockSlot
{
	slock_t		mutex;
	bool		waits;			/* for the last of the rows; it has the others */
	MtmRowModes rows;
} LockSlot;

static LockSlot *slots = NULL;	/* by pgprocno */

/* This session's slot; NULL while the transaction has put nothing there */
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

/* Does a session that waits for the last of these rows hold up who wants that lock? */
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

static bool
would_deadlock(uint64 key, uint8 mode)
{
	MtmRowModes wanted = {0};

	mtm_row_modes_add(&wanted, key, mode);
	pg_memory_barrier();		/* K2 */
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
	/* its own subtransactions have higher numbers */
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
