/*-------------------------------------------------------------------------
 *
 * fence.c
 *		Passes the fence requests of sessions to the consensus worker, and the leader's replies back.
 *
 * A fence is a lock with a timeout, with which the leader keeps other nodes from writing certain tables.
 * commands/ddl/fence.c decides when to request one, and how long to wait.  Each session has one
 * shared-memory slot, with these states:
 *
 *	 state		set by		meaning
 *	 FREE		either		no request
 *	 ASKED		backend		requests these keys; an empty list releases all
 *	 SENT		worker		the request has been sent to the leader
 *	 GRANTED	worker		the keys are held; the log must first be applied up to "index"
 *	 REFUSED	worker		the keys are not available, or there is no leader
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
} FenceSlot;

typedef struct FenceArea
{
	pg_atomic_uint32 asked;		/* 1 if a slot may be in state ASKED */
	slock_t		mutex;
	uint64		next_ctx;		/* protected by the mutex */
	FenceSlot	slot[FLEXIBLE_ARRAY_MEMBER];	/* indexed by pgprocno */
} FenceArea;

static FenceArea *shared = NULL;

/* ---- consensus worker side ---- */

static void
serve(struct order *order, uint64 now_ms, bool stopped, int procno)
{
	FenceSlot  *slot = &shared->slot[procno];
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
	else
		order_fence(order, procno, request.ctx, request.key, request.n_keys, request.timeout_ms, now_ms);
}

void
mtm_fence_serve(struct order *order, uint64 now_ms, bool stopped)
{
	if (pg_atomic_exchange_u32(&shared->asked, 0) == 0)
		return;
	for (int i = 0; i < mtm_turn->n_slots; i++)
		serve(order, now_ms, stopped, i);
}

void
mtm_fence_done(uint64 ctx, bool ok, uint64 index)
{
	int			procno = mtm_txn_number_procno(ctx);
	FenceSlot  *slot;
	bool		wake;

	if (procno >= mtm_turn->n_slots)
		return;
	slot = &shared->slot[procno];
	SpinLockAcquire(&shared->mutex);
	wake = slot->state == MTM_FENCE_SENT && slot->ctx == ctx;
	if (wake)
	{
		slot->state = ok ? MTM_FENCE_GRANTED : MTM_FENCE_REFUSED;
		slot->index = index;
	}
	SpinLockRelease(&shared->mutex);
	if (wake)
		mtm_wake_procno(procno);
}

/* ---- backend side ---- */

void
mtm_fence_ask(const uint64 *keys, int n, int timeout_ms)
{
	FenceSlot  *slot = &shared->slot[mtm_my_procno];

	SpinLockAcquire(&shared->mutex);
	slot->state = MTM_FENCE_ASKED;
	slot->ctx = mtm_txn_number(shared->next_ctx++, mtm_my_procno);
	slot->n_keys = n;
	slot->timeout_ms = timeout_ms;
	if (n > 0)
		memcpy(slot->key, keys, n * sizeof(uint64));
	SpinLockRelease(&shared->mutex);
	(void) pg_atomic_fetch_or_u32(&shared->asked, 1);
	mtm_wake_worker();
}

MtmFenceState
mtm_fence_state(uint64 *index)
{
	const FenceSlot *slot = &shared->slot[mtm_my_procno];
	MtmFenceState state;

	SpinLockAcquire(&shared->mutex);
	state = slot->state;
	*index = slot->index;
	SpinLockRelease(&shared->mutex);
	return state;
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
	mtm_shared_area_add("multimaster fences", offsetof(FenceArea, slot), sizeof(FenceSlot), init_memory);
}
