/*-------------------------------------------------------------------------
 *
 * lock_deadlock.c
 *		Finds deadlocks that involve several nodes (M9).
 *
 * The nodes report their local waits at different moments, so a cycle in one survey may never have
 * existed.  The leader therefore takes two surveys in a row.  It uses only the local waits that are in
 * both, and only those of its own that began before the first.  All of these existed at the same time.
 *
 *-------------------------------------------------------------------------
 */
#include <stdlib.h>

#include "lock_internal.h"

struct search
{
	const struct lock_owner *start;
	struct lock_owner *to_visit;
	uint64_t	serial;
};

/* Returns whether this closes the cycle */
static bool
reach(struct search *search, struct lock_owner *owner)
{
	if (owner->visited != search->serial)
	{
		owner->visited = search->serial;
		owner->next_to_visit = search->to_visit;
		search->to_visit = owner;
	}
	return owner == search->start;
}

static bool
reach_blocker(struct lock_server *s, const struct lock *blocker, void *arg)
{
	return reach(arg, blocker->owner);
}

bool
lock_is_in_cycle(struct lock_server *s, const struct lock *l, bool holders_only, uint64_t waiting_before)
{
	struct search search = {.start = l->owner,.serial = ++s->serial};

	(void) reach(&search, l->owner);
	while (search.to_visit != NULL)
	{
		const struct lock_owner *owner = search.to_visit;
		const struct lock *waits = owner->waits;

		search.to_visit = owner->next_to_visit;
		/* a fence times out, so it cannot keep a claim waiting for ever */
		if (waits != NULL && waits->arrival < waiting_before && !(waits->flags & LOCK_TRY) &&
			(waits->kind == KIND_CLAIM || l->kind != KIND_CLAIM) &&
			lock_visit_blockers(s, waits, holders_only, reach_blocker, &search))
			return true;
		for (size_t i = 0; owner->n_edges > 0 && i < s->n_edges; i++)
		{
			if (s->edge[i].waiter == owner && s->edge[i].confirmed && reach(&search, s->edge[i].blocker))
				return true;
		}
	}
	return false;
}

/* Without memory the wait is left out, and a later check finds the deadlock */
static void
add_edge(struct lock_server *s, uint8_t node, const struct wire_lock *r)
{
	struct lock_edge edge = {.id = r->ticket};

	if (s->n_edges == s->max_edges)
	{
		size_t		max = 2 * s->max_edges + 64;
		struct lock_edge *more = realloc(s->edge, max * sizeof(*more));

		if (more == NULL)
			return;
		s->edge = more;
		s->max_edges = max;
	}
	edge.waiter = lock_owner(s, KIND_CLAIM, node, r->owner, true);
	edge.blocker = edge.waiter != NULL ? lock_owner(s, KIND_CLAIM, node, r->value, true) : NULL;
	if (edge.blocker == NULL)
	{
		lock_forget_owner_if_unused(s, edge.waiter);
		return;
	}
	edge.waiter->n_edges++;
	edge.blocker->n_edges++;
	s->edge[s->n_edges++] = edge;
}

static int
compare_edges(const void *a, const void *b)
{
	const struct lock_edge *x = a;
	const struct lock_edge *y = b;
	const uint64_t left[] = {x->id, x->waiter->item.class, x->waiter->item.key, x->blocker->item.key};
	const uint64_t right[] = {y->id, y->waiter->item.class, y->waiter->item.key, y->blocker->item.key};

	for (size_t i = 0; i < sizeof(left) / sizeof(left[0]); i++)
	{
		if (left[i] != right[i])
			return left[i] < right[i] ? -1 : 1;
	}
	return 0;
}

static void
confirm_edge(struct lock_server *s, uint8_t node, const struct wire_lock *r)
{
	const struct lock_edge edge = {
		.waiter = lock_owner(s, KIND_CLAIM, node, r->owner, false),
		.blocker = lock_owner(s, KIND_CLAIM, node, r->value, false),
		.id = r->ticket
	};
	struct lock_edge *found;

	if (s->n_edges == 0 || edge.waiter == NULL || edge.blocker == NULL)
		return;
	found = bsearch(&edge, s->edge, s->n_edges, sizeof(edge), compare_edges);
	if (found != NULL)
		found->confirmed = !lock_mistake("no-local-waits");
}

void
lock_note_local_wait(struct lock_server *s, uint8_t node, const struct wire_lock *r)
{
	if (s->survey[1] != 0)
		confirm_edge(s, node, r);
	else if (s->survey[0] != 0)
		add_edge(s, node, r);
}

static uint64_t
begin_survey(struct lock_server *s)
{
	const uint64_t serial = ++s->serial;

	FOR_EACH_NODE(id)
		lock_send_poll(s, id, true);
	return serial;
}

static bool
is_answered(const struct lock_server *s, uint64_t survey)
{
	FOR_EACH_NODE(id)
	{
		if (s->node[id].open && s->node[id].poll_answered < survey)
			return false;
	}
	return true;
}

void
lock_end_survey(struct lock_server *s)
{
	for (size_t i = 0; i < s->n_edges; i++)
	{
		s->edge[i].waiter->n_edges--;
		lock_forget_owner_if_unused(s, s->edge[i].waiter);
		s->edge[i].blocker->n_edges--;
		lock_forget_owner_if_unused(s, s->edge[i].blocker);
	}
	s->n_edges = 0;
	s->survey[0] = s->survey[1] = 0;
}

/* As in PostgreSQL, the victim is the session that asked for the check */
static void
resolve(struct lock_server *s)
{
	FOR_EACH_LOCK(l, &s->waiting, in_waiting)
	{
		if (l->suspected == 0 || l->suspected > s->survey[0])
			continue;
		l->suspected = 0;
		if (lock_is_in_cycle(s, l, !lock_mistake("queue-is-deadlock"), s->survey[0]))
			lock_deny(s, l, WIRE_LOCK_DEADLOCK);
		else if (lock_is_in_cycle(s, l, false, s->survey[0]))
			l->jumps = s->changed = true;
	}
}

void
lock_check_deadlocks(struct lock_server *s)
{
	if (s->survey[0] != 0 && s->survey[1] == 0 && is_answered(s, s->survey[0]))
	{
		if (s->n_edges > 0)
			qsort(s->edge, s->n_edges, sizeof(*s->edge), compare_edges);
		s->survey[1] = begin_survey(s);
	}
	if (s->survey[1] != 0 && is_answered(s, s->survey[1]))
	{
		resolve(s);
		lock_end_survey(s);
	}
	FOR_EACH_LOCK(l, &s->waiting, in_waiting)
	{
		if (l->suspected != 0 && s->survey[0] == 0)
			s->survey[0] = begin_survey(s);
	}
}
