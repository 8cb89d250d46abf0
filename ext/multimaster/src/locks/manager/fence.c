/*-------------------------------------------------------------------------
 *
 * fence.c
 *		Passes the fence requests of sessions to the consensus worker, and the leader's replies back.
 *
 * A fence is a lock with a timeout, with which the leader keeps other nodes from writing certain keys.
 * commands/ddl/fence.c (for tables) and row_fence.c (for hot rows) decide when to request one, and how
 * long to wait.  Each session has one shared-memory slot for each of the two kinds, with these states:
 *
 *	 state		set by		meaning
 *	 FREE		either		no request
 *	 ASKED		backend		requests these keys; an empty list releases all
 *	 SENT		worker		the request has been sent to the leader
 *	 GRANTED	worker		the keys are held; the log must first be applied up to "index"
 *	 REFUSED	worker		the keys are not available, or there is no leader
 *	 DEADLOCK	worker		waiting would cause a deadlock
 *
 * Each request lists all keys of its session, so it can overwrite one that the worker has not seen yet.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "storage/spin.h"
#include "utils/timestamp.h"

#include "base/compat/proc.h"
#include "base/node/node.h"
#include "lock.h"

StaticAssertDecl(MTM_PROCNO_BITS == WIRE_HOLDER_BITS, "the leader finds a transaction's holder in its number");

/* Protected by FenceArea.mutex.  The worker may read "state" without it, to skip idle slots. */
typedef struct FenceSlot
{
	MtmFenceState state;
	uint64		ctx;			/* ID of the newest request */
	int			n_keys;
	uint32		timeout_ms;
	uint64		index;			/* if GRANTED, the log index to apply first */
	uint64		key[WIRE_MAX_FENCE_KEYS];
	uint8		mode[WIRE_MAX_FENCE_KEYS];	/* lock modes, for row fences only */
} FenceSlot;

typedef struct FenceArea
{
	pg_atomic_uint32 asked;		/* a bit for each MtmFenceKind that has a slot in state ASKED */
	slock_t		mutex;
	uint64		next_ctx;		/* protected by the mutex */
	FenceSlot	slot[FLEXIBLE_ARRAY_MEMBER][MTM_FENCE_KINDS];	/* indexed by pgprocno */
} FenceArea;

static FenceArea *shared = NULL;

/* ---- consensus worker side ---- */

static void
serve(struct order *order, uint64 now_ms, bool stopped, MtmFenceKind kind, int procno)
{
	FenceSlot  *slot = &shared->slot[procno][kind];
	FenceSlot	request;

	if (slot->state != MTM_FENCE_ASKED)
		return;
	SpinLockAcquire(&shared->mutex);
	request = *slot;
	if (slot->state == MTM_FENCE_ASKED)
		slot->state = slot->n_keys > 0 ? MTM_FENCE_SENT : MTM_FENCE_FREE;
	SpinLockRelease(&shared->mutex);
	if (request.state != MTM_FENCE_ASKED)
		return;
	if (stopped)
		mtm_fence_done(request.ctx, false, 0);
	else if (kind == MTM_FENCE_TABLES)
		order_fence(order, procno, request.ctx, request.key, request.n_keys, request.timeout_ms, now_ms);
	else
	{
		mtm_group_note_contention();
		order_row_fence(order, procno, request.ctx, request.key, request.n_keys,
						request.mode[Max(request.n_keys - 1, 0)], request.timeout_ms, now_ms);
	}
}

void
mtm_fence_serve(struct order *order, uint64 now_ms, bool stopped)
{
	uint32		kinds = pg_atomic_exchange_u32(&shared->asked, 0);

	for (int kind = 0; kind < MTM_FENCE_KINDS; kind++)
	{
		for (int i = 0; (kinds & (1 << kind)) != 0 && i < mtm_turn->n_slots; i++)
			serve(order, now_ms, stopped, kind, i);
	}
}

void
mtm_fence_done(uint64 ctx, bool ok, uint64 index)
{
	int			procno = mtm_txn_number_procno(ctx);
	bool		wake = false;

	if (procno >= mtm_turn->n_slots)
		return;
	SpinLockAcquire(&shared->mutex);
	for (int kind = 0; kind < MTM_FENCE_KINDS; kind++)
	{
		FenceSlot  *slot = &shared->slot[procno][kind];

		if (slot->state != MTM_FENCE_SENT || slot->ctx != ctx)
			continue;
		slot->state = ok ? MTM_FENCE_GRANTED : index == WIRE_FENCE_DEADLOCK ? MTM_FENCE_DEADLOCK : MTM_FENCE_REFUSED;
		slot->index = index;
		wake = true;
	}
	SpinLockRelease(&shared->mutex);
	if (wake)
		mtm_wake_procno(procno);
}

/* ---- backend side ---- */

void
mtm_fence_ask(MtmFenceKind kind, const uint64 *keys, const uint8 *modes, int n, int timeout_ms)
{
	FenceSlot  *slot = &shared->slot[mtm_my_procno][kind];

	SpinLockAcquire(&shared->mutex);
	slot->state = MTM_FENCE_ASKED;
	slot->ctx = mtm_txn_number(shared->next_ctx++, mtm_my_procno);
	slot->n_keys = n;
	slot->timeout_ms = timeout_ms;
	if (n > 0)
		memcpy(slot->key, keys, n * sizeof(uint64));
	if (modes != NULL)
		memcpy(slot->mode, modes, n);
	SpinLockRelease(&shared->mutex);
	(void) pg_atomic_fetch_or_u32(&shared->asked, 1 << kind);
	mtm_wake_worker();
}

void
mtm_fence_forget(MtmFenceKind kind)
{
	FenceSlot  *slot = &shared->slot[mtm_my_procno][kind];

	SpinLockAcquire(&shared->mutex);
	slot->state = MTM_FENCE_FREE;
	slot->n_keys = 0;
	SpinLockRelease(&shared->mutex);
}

MtmFenceState
mtm_fence_state(MtmFenceKind kind, uint64 *index)
{
	const FenceSlot *slot = &shared->slot[mtm_my_procno][kind];
	MtmFenceState state;

	SpinLockAcquire(&shared->mutex);
	state = slot->state;
	*index = slot->index;
	SpinLockRelease(&shared->mutex);
	return state;
}

void
mtm_fence_rows_of(int procno, MtmRowModes *rows)
{
	const FenceSlot *slot = &shared->slot[procno][MTM_FENCE_ROWS];

	SpinLockAcquire(&shared->mutex);
	rows->n = slot->n_keys;
	memcpy(rows->key, slot->key, rows->n * sizeof(uint64));
	memcpy(rows->mode, slot->mode, rows->n);
	SpinLockRelease(&shared->mutex);
}

void
mtm_sleep_abortable(long ms, const MtmWaitFor *what)
{
	if (mtm_txn_doomed())
		mtm_doom_raise();
	CHECK_FOR_INTERRUPTS();
	(void) mtm_sleep(ms, what);
}

/* Waits until this node has applied the log up to "index", the term changes, or the deadline passes */
void
mtm_fence_wait_applied(uint64 index, uint64 term, TimestampTz deadline)
{
	/* Give up if the term changes, since the new leader's log may never reach this index */
	while (!mtm_wait_applied(index, MTM_FENCE_LOOK_MS) && mtm_shared->term == term &&
		   mtm_steady_time() < deadline)
	{
		if (mtm_txn_doomed())
			mtm_doom_raise();
	}
}

/* ---- shared memory ---- */

static void
init_memory(void *memory)
{
	shared = memory;
	pg_atomic_init_u32(&shared->asked, 0);
	SpinLockInit(&shared->mutex);
}

void
mtm_fence_init(void)
{
	mtm_shared_area_add("multimaster fences", offsetof(FenceArea, slot), MTM_FENCE_KINDS * sizeof(FenceSlot),
						init_memory);
}
