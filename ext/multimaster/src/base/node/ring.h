/*-------------------------------------------------------------------------
 *
 * ring.h
 *		Byte ring in shared memory: many producers, one consumer.
 *
 * A producer reserves room under the spinlock, copies its frame without it
 * and marks the frame ready.  Frames come out in the order of reservation; the
 * consumer waits for none: a frame that is not ready yet ends its round.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_RING_H
#define MTM_RING_H

#include "postgres.h"

#include "port/atomics.h"
#include "storage/condition_variable.h"
#include "storage/spin.h"

typedef struct MtmRing
{
	slock_t		mutex;			/* protects tail and head */
	uint64		head;			/* consumer's position, bytes since creation */
	uint64		tail;			/* producers' */
	uint32		size;			/* bytes, power of 2 */
	pg_atomic_uint32 waiters;	/* producers that wait for room */
	ConditionVariable room;
	char		data[FLEXIBLE_ARRAY_MEMBER];
} MtmRing;

extern Size mtm_ring_size(uint32 bytes);
extern void mtm_ring_init(MtmRing *ring, uint32 bytes);
/* Largest frame that fits */
extern uint32 mtm_ring_max_frame(const MtmRing *ring);
/* Append header + body as one frame; false: no room now */
extern bool mtm_ring_try_put(MtmRing *ring, const void *header, uint32 header_len,
							 const void *body, uint32 body_len);
/* The same, waiting for room; interruptible */
extern void mtm_ring_put(MtmRing *ring, const void *header, uint32 header_len,
						 const void *body, uint32 body_len);
/* Consumer: next frame, or NULL.  Valid until mtm_ring_consume(). */
extern void *mtm_ring_peek(MtmRing *ring, uint32 *len);
extern void mtm_ring_consume(MtmRing *ring);

#endif							/* MTM_RING_H */
