/*-------------------------------------------------------------------------
 *
 * lock_queue.c
 *		Describes the queue of one of a node's own locks by a linear number of local waits (M9).
 *
 * Waiters that have the same blockers wait for a junction, which waits for those blockers.  To the leader, a junction
 * is an owner that is never chosen as a victim.  It takes its number and its wait ID from a waiter, so it means the
 * same in both surveys if that waiter is still there, and is ignored otherwise.
 *
 *-------------------------------------------------------------------------
 */
#include "lock_queue.h"

#include <stdlib.h>

enum junction
{
	BINDING_HOLDERS,			/* that conflict with this waiter, which is the first of its mode */
	PASSABLE_HOLDERS,
	QUEUE_UP_TO,				/* this waiter, and those of its mode that are ahead of it */
	JUNCTIONS
};

static uint32_t
junction_of(const struct lock_queue *q, const struct lock_queue_waiter *w, enum junction kind)
{
	const uint32_t number = q->n_owners + w->owner * JUNCTIONS + kind;

	return number <= UINT16_MAX - LOCK_QUEUE_RESERVED ? number : number | LOCK_OWNER_WIDE;
}

static void
report(const struct lock_queue *q, uint32_t waiter, uint32_t blocker, uint64_t id, uint8_t flags)
{
	q->report(q->arg, (struct lock_local_wait) {waiter, blocker, id, flags});
}

static int
compare_sessions(const void *a, const void *b)
{
	const struct lock_queue_holder *x = a;
	const struct lock_queue_holder *y = b;

	return (x->session > y->session) - (x->session < y->session);
}

/* Moves the holders of that kind to the front, sorts them, and returns their number */
static unsigned
select_holders(const struct lock_queue *q, unsigned conflicts, enum junction kind)
{
	unsigned	n = 0;

	for (unsigned i = 0; i < q->n_holders; i++)
	{
		const struct lock_queue_holder holder = q->holder[i];

		if (!(holder.modes & conflicts) || kind != ((holder.binding & conflicts) ? BINDING_HOLDERS : PASSABLE_HOLDERS))
			continue;
		q->holder[i] = q->holder[n];
		q->holder[n++] = holder;
	}
	if (n > 1)
		qsort(q->holder, n, sizeof(*q->holder), compare_sessions);
	return n;
}

/* For all waiters that have the mode of "first" */
static void
report_holders(const struct lock_queue *q, const struct lock_queue_waiter *first, enum junction kind)
{
	const unsigned n = select_holders(q, first->conflicts, kind);
	const uint32_t junction = junction_of(q, first, kind);

	for (unsigned i = 0; n > 1 && i < n; i++)
		report(q, junction, q->holder[i].session, first->id, 0);
	for (const struct lock_queue_waiter *w = first; w < q->waiter + q->n_waiters; w++)
	{
		const struct lock_queue_holder self = {.session = w->session};
		const uint8_t flags = kind == PASSABLE_HOLDERS ? LOCK_WAIT_SOFT : w->due ? LOCK_WAIT_DUE : 0;

		if (w->mode != first->mode || w->conflicts == 0)
			continue;
		if (n > 1 && bsearch(&self, q->holder, n, sizeof(self), compare_sessions) == NULL)
		{
			report(q, w->owner, junction, w->id, flags);
			continue;
		}
		/* A session that upgrades its lock does not wait for itself.  PostgreSQL would abort a second one at once. */
		for (unsigned i = 0; i < n; i++)
		{
			if (q->holder[i].session != w->session)
				report(q, w->owner, q->holder[i].session, w->id, flags);
		}
	}
}

void
lock_queue_report(const struct lock_queue *q)
{
	bool		awaited[LOCK_QUEUE_MODES] = {0};
	uint32_t	ahead[LOCK_QUEUE_MODES] = {0};	/* the only session so far that waits in a mode, or a junction */
	bool		holders_reported[LOCK_QUEUE_MODES] = {0};

	for (const struct lock_queue_waiter *w = q->waiter; w < q->waiter + q->n_waiters; w++)
	{
		if (w->conflicts != 0 && !holders_reported[w->mode])
		{
			holders_reported[w->mode] = true;
			report_holders(q, w, BINDING_HOLDERS);
			report_holders(q, w, PASSABLE_HOLDERS);
		}
		for (int mode = 0; mode < LOCK_QUEUE_MODES; mode++)
		{
			if ((w->conflicts >> mode & 1) && awaited[mode] && ahead[mode] != w->session)
				report(q, w->owner, ahead[mode], w->id, LOCK_WAIT_SOFT);
		}
		if (awaited[w->mode])
		{
			const uint32_t junction = junction_of(q, w, QUEUE_UP_TO);

			report(q, junction, ahead[w->mode], w->id, 0);
			report(q, junction, w->session, w->id, 0);
			ahead[w->mode] = junction;
		}
		else
			ahead[w->mode] = w->session;
		awaited[w->mode] = true;
	}
}
