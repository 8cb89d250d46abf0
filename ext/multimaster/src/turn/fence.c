/*-------------------------------------------------------------------------
 *
 * fence.c
 *		A session's requests for fences, on their way to the leader and back.
 *
 * A fence has the leader keep other nodes' writes of some keys out.  Who wants one, and
 * how long it waits, is for ../ddl/fence.c to say.
 *
 *	 state		who			what
 *	 FREE
 *	 ASKED		backend		wants these keys; none: gives up what it has
 *	 SENT		worker		has asked the leader
 *	 GRANTED	worker		they are held; index is to be applied first
 *	 REFUSED	worker		somebody else has one of them, or there is no leader
 *
 * A request names all keys of its session, so one that the worker has not seen yet may
 * be replaced by the next.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "storage/spin.h"
#include "utils/timestamp.h"

#include "../compat/proc.h"
#include "../node/node.h"
#include "turn.h"

/* All fields: mutex of the area */
typedef struct FenceSlot
{
	MtmFenceState state;
	uint64		ctx;			/* of the newest request */
	int			n_keys;
	uint32		timeout_ms;
	uint64		index;			/* GRANTED */
	uint64		key[WIRE_MAX_FENCE_KEYS];
} FenceSlot;

typedef struct FenceArea
{
	pg_atomic_uint32 asked;		/* some slot is ASKED */
	slock_t		mutex;
	uint64		next_ctx;		/* mutex */
	FenceSlot	slot[FLEXIBLE_ARRAY_MEMBER];	/* by pgprocno */
} FenceArea;

static FenceArea *shared = NULL;

/* ---- the worker ---- */

void
mtm_fence_serve(struct order *order, uint64 now_ms, bool stopped)
{
	int			i;

	if (pg_atomic_exchange_u32(&shared->asked, 0) == 0)
		return;
	for (i = 0; i < mtm_turn->n_slots; i++)
	{
		FenceSlot  *slot = &shared->slot[i];
		FenceSlot	request;

		SpinLockAcquire(&shared->mutex);
		request = *slot;
		if (slot->state == MTM_FENCE_ASKED)
			slot->state = slot->n_keys > 0 ? MTM_FENCE_SENT : MTM_FENCE_FREE;
		SpinLockRelease(&shared->mutex);
		if (request.state != MTM_FENCE_ASKED)
			continue;
		if (!stopped)
			order_fence(order, i, request.ctx, request.key, request.n_keys, request.timeout_ms, now_ms);
		else if (request.n_keys > 0)
			mtm_fence_done(request.ctx, false, 0);
	}
}

void
mtm_fence_done(uint64 ctx, bool ok, uint64 index)
{
	int			procno = mtm_txn_number_procno(ctx);
	FenceSlot  *slot;
	bool		wake = false;

	if (procno >= mtm_turn->n_slots)
		return;
	slot = &shared->slot[procno];
	SpinLockAcquire(&shared->mutex);
	if (slot->state == MTM_FENCE_SENT && slot->ctx == ctx)
	{
		slot->state = ok ? MTM_FENCE_GRANTED : MTM_FENCE_REFUSED;
		slot->index = index;
		wake = true;
	}
	SpinLockRelease(&shared->mutex);
	if (wake)
		mtm_wake_procno(procno);
}

/* ---- the backend ---- */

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
	pg_atomic_write_u32(&shared->asked, 1);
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
mtm_fence_nap(long ms)
{
	if (mtm_txn_doomed())
		mtm_doom_raise();
	CHECK_FOR_INTERRUPTS();
	mtm_nap(ms);
}

void
mtm_fence_wait_applied(uint64 index, uint64 term, TimestampTz deadline)
{
	/* in another term the log may never come to this index */
	while (!mtm_wait_applied(index, MTM_FENCE_LOOK_MS) && mtm_shared->term == term &&
		   GetCurrentTimestamp() < deadline)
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
