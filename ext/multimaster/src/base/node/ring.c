/*-------------------------------------------------------------------------
 *
 * ring.c
 *		Byte ring in shared memory: many producers, one consumer.
 *
 * Layout of a frame: header (length, state), payload, padding to 8 bytes.  A
 * frame never wraps: where the rest of the ring is too short, a filler frame
 * takes it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "pgstat.h"

#include "base/util/util.h"
#include "ring.h"
#include "shared.h"

typedef struct RingFrame
{
	uint32		len;			/* payload bytes */
	pg_atomic_uint32 state;
} RingFrame;

#define FRAME_RESERVED	0
#define FRAME_READY		1
#define FRAME_FILLER	2

#define FRAME_SPACE(len)	(MAXALIGN(sizeof(RingFrame)) + MAXALIGN(len))

static inline RingFrame *
frame_at(MtmRing *ring, uint64 pos)
{
	return (RingFrame *) (ring->data + (pos & (ring->size - 1)));
}

Size
mtm_ring_size(uint32 bytes)
{
	return add_size(offsetof(MtmRing, data), bytes);
}

void
mtm_ring_init(MtmRing *ring, uint32 bytes)
{
	Assert((bytes & (bytes - 1)) == 0);
	SpinLockInit(&ring->mutex);
	ring->head = ring->tail = 0;
	ring->size = bytes;
	pg_atomic_init_u32(&ring->waiters, 0);
	ConditionVariableInit(&ring->room);
}

uint32
mtm_ring_max_frame(const MtmRing *ring)
{
	/* with a filler before it, a frame may need nearly twice its size */
	return ring->size / 2 - 64;
}

bool
mtm_ring_try_put(MtmRing *ring, const void *header, uint32 header_len,
				 const void *body, uint32 body_len)
{
	uint32		len = header_len + body_len;
	uint64		need = FRAME_SPACE(len);
	uint64		rest;
	RingFrame  *frame;

	SpinLockAcquire(&ring->mutex);
	/* the same few pages again, which every process has touched and every cache holds */
	if (ring->head == ring->tail)
		ring->head = ring->tail = 0;
	rest = ring->size - (ring->tail & (ring->size - 1));
	if (ring->tail - ring->head + need + (rest < need ? rest : 0) > ring->size)
	{
		SpinLockRelease(&ring->mutex);
		return false;
	}
	if (rest < need)
	{
		frame = frame_at(ring, ring->tail);
		frame->len = rest - MAXALIGN(sizeof(RingFrame));
		pg_atomic_write_u32(&frame->state, FRAME_FILLER);
		ring->tail += rest;
	}
	frame = frame_at(ring, ring->tail);
	frame->len = len;
	pg_atomic_write_u32(&frame->state, FRAME_RESERVED);
	ring->tail += need;
	SpinLockRelease(&ring->mutex);

	memcpy((char *) frame + MAXALIGN(sizeof(RingFrame)), header, header_len);
	if (body_len > 0)
		memcpy((char *) frame + MAXALIGN(sizeof(RingFrame)) + header_len, body, body_len);
	pg_write_barrier();
	pg_atomic_write_u32(&frame->state, FRAME_READY);
	return true;
}

void
mtm_ring_put(MtmRing *ring, const void *header, uint32 header_len,
			 const void *body, uint32 body_len)
{
	if (header_len + body_len > mtm_ring_max_frame(ring))
		elog(ERROR, "message of %u bytes is too large for the queue to the consensus worker",
			 header_len + body_len);

	if (mtm_ring_try_put(ring, header, header_len, body, body_len))
	{
		mtm_wake_worker();
		return;
	}

	pg_atomic_fetch_add_u32(&ring->waiters, 1);
	PG_TRY();
	{
		ConditionVariablePrepareToSleep(&ring->room);
		while (!mtm_ring_try_put(ring, header, header_len, body, body_len))
		{
			mtm_wake_worker();
			/* timed: the worker may be away */
			mtm_wait(100, MTM_WAIT_SEND,.cv = &ring->room);
		}
		ConditionVariableCancelSleep();
	}
	PG_FINALLY();
	{
		pg_atomic_fetch_sub_u32(&ring->waiters, 1);
	}
	PG_END_TRY();
	mtm_wake_worker();
}

void *
mtm_ring_peek(MtmRing *ring, uint32 *len)
{
	for (;;)
	{
		RingFrame  *frame;
		uint32		state;
		bool		empty;

		/* head moves here alone, but for a producer who finds the ring empty */
		SpinLockAcquire(&ring->mutex);
		empty = ring->head == ring->tail;
		SpinLockRelease(&ring->mutex);
		if (empty)
			return NULL;
		frame = frame_at(ring, ring->head);
		state = pg_atomic_read_u32(&frame->state);
		if (state == FRAME_RESERVED)
			return NULL;
		pg_read_barrier();
		if (state == FRAME_READY)
		{
			*len = frame->len;
			return (char *) frame + MAXALIGN(sizeof(RingFrame));
		}
		mtm_ring_consume(ring);
	}
}

void
mtm_ring_consume(MtmRing *ring)
{
	RingFrame  *frame = frame_at(ring, ring->head);

	SpinLockAcquire(&ring->mutex);
	ring->head += FRAME_SPACE(frame->len);
	SpinLockRelease(&ring->mutex);

	if (pg_atomic_read_u32(&ring->waiters) > 0)
		ConditionVariableBroadcast(&ring->room);
}

