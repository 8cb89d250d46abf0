/*-------------------------------------------------------------------------
 *
 * lock_queue.h
 *		Describes the queue of one of a node's own locks as local waits (M9).
 *
 *-------------------------------------------------------------------------
 */
#ifndef LOCK_QUEUE_H
#define LOCK_QUEUE_H

#include "lock_client.h"

#define LOCK_QUEUE_MODES	10

/* Sessions are named as in struct lock_local_wait.  Masks have a bit for each mode. */
struct lock_queue_holder
{
	uint32_t	session;
	unsigned	modes;
	unsigned	binding;		/* those that no other session can be let past */
};

struct lock_queue_waiter
{
	uint64_t	id;
	uint32_t	session;
	uint32_t	owner;			/* the waiting process */
	unsigned	conflicts;		/* the same for all waiters of a mode; 0: do not report its waits */
	uint8_t		mode;
	bool		due;			/* LOCK_WAIT_DUE */
};

/* So many numbers up to UINT16_MAX are left to the caller */
#define LOCK_QUEUE_RESERVED	1024

struct lock_queue
{
	unsigned	n_owners;		/* of the node.  Higher numbers are used for junctions, except the reserved ones. */
	struct lock_queue_holder *holder;	/* are reordered */
	unsigned	n_holders;
	struct lock_queue_waiter *waiter;	/* from the head of the queue */
	unsigned	n_waiters;
	void		(*report) (void *arg, struct lock_local_wait wait);
	void	   *arg;
};

extern void lock_queue_report(const struct lock_queue *q);

#endif							/* LOCK_QUEUE_H */
