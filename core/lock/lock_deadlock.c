/*-------------------------------------------------------------------------
 *
 * lock_deadlock.c
 *		Finds deadlocks that involve several nodes (M9).
 *
 * The nodes report their local waits at different moments, so a cycle in one survey may never have
 * existed.  The leader therefore takes two surveys in a row.  It uses only the local waits that are in
 * both, and only those of its own that began before the first.  All of these existed at the same time.
 *
 * A wait is soft if it can be ended without an error: a place in a queue, an optional request, or a
 * local wait that its node has marked.  Only a cycle without soft waits is a deadlock.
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

/* Does "from" wait for "to", directly or not? */
static bool
waits_for(struct lock_server *s, struct lock_owner *from, const struct lock_owner *to, bool hard_only, bool with_fences,
		  uint64_t waiting_before)
{
	struct search search = {.start = to,.serial = ++s->serial};
	const uint8_t ignored = hard_only ? LOCK_TRY | LOCK_OPTIONAL : LOCK_TRY;

	(void) reach(&search, from);
	while (search.to_visit != NULL)
	{
		const struct lock_owner *owner = search.to_visit;
		const struct lock *waits = owner->waits;

		search.to_visit = owner->next_to_visit;
		if (waits != NULL && waits->arrival < waiting_before && !(waits->flags & ignored) &&
			(waits->kind == KIND_CLAIM || with_fences) && lock_visit_blockers(s, waits, hard_only, reach_blocker, &search))
			return true;
		for (size_t i = 0; owner->n_edges > 0 && i < s->n_edges; i++)
		{
			const struct lock_edge *edge = &s->edge[i];

			if (edge->waiter == owner && edge->confirmed && !(hard_only && (edge->flags & LOCK_WAIT_SOFT)) &&
				reach(&search, edge->blocker))
				return true;
		}
	}
	return false;
}

bool
lock_is_in_cycle(struct lock_server *s, const struct lock *l, bool holders_only, uint64_t waiting_before)
{
	/* a fence times out, so it cannot keep a claim waiting for ever */
	return waits_for(s, l->owner, l->owner, holders_only, l->kind != KIND_CLAIM, waiting_before);
}

/* id is the waiter or the blocker of a local wait that this node has reported */
static struct lock_owner *
reported_owner(struct lock_server *s, uint8_t node, uint64_t id, bool create)
{
	const uint64_t other = id >> LOCK_OWNER_BITS;

	if (other > RAFT_MAX_MEMBERS)
		return NULL;
	return lock_owner(s, KIND_CLAIM, other != 0 ? (uint8_t) other : node, (uint16_t) id, create);
}

/* Without memory the wait is left out, and a later check finds the deadlock */
static void
add_edge(struct lock_server *s, uint8_t node, const struct wire_lock *r)
{
	struct lock_edge edge = {.id = r->ticket,.node = node,.flags = r->flags};

	if (s->n_edges == s->max_edges)
	{
		size_t		max = 2 * s->max_edges + 64;
		struct lock_edge *more = realloc(s->edge, max * sizeof(*more));

		if (more == NULL)
			return;
		s->edge = more;
		s->max_edges = max;
	}
	edge.waiter = reported_owner(s, node, r->owner, true);
	edge.blocker = edge.waiter != NULL ? reported_owner(s, node, r->value, true) : NULL;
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
	const uint64_t left[] = {
		x->id, x->waiter->item.class, x->waiter->item.key, x->blocker->item.class, x->blocker->item.key, x->flags & LOCK_WAIT_SOFT
	};
	const uint64_t right[] = {
		y->id, y->waiter->item.class, y->waiter->item.key, y->blocker->item.class, y->blocker->item.key, y->flags & LOCK_WAIT_SOFT
	};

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
		.waiter = reported_owner(s, node, r->owner, false),
		.blocker = reported_owner(s, node, r->value, false),
		.id = r->ticket,.flags = r->flags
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
resolve_claims(struct lock_server *s)
{
	FOR_EACH_LOCK(l, &s->waiting, in_waiting)
	{
		if (l->suspected == 0 || l->suspected > s->survey[0])
			continue;
		l->suspected = 0;
		if (lock_is_in_cycle(s, l, !lock_mistake("queue-is-deadlock"), s->survey[0]))
			lock_deny(s, l, WIRE_LOCK_DEADLOCK);
		else if (!lock_is_in_cycle(s, l, false, s->survey[0]))
			continue;
		else if (l->flags & LOCK_OPTIONAL)
			lock_deny(s, l, WIRE_LOCK_REFUSE);
		else
			l->jumps = s->changed = true;
	}
}

static void
resolve_local_waits(struct lock_server *s)
{
	for (size_t i = 0; i < s->n_edges; i++)
	{
		const struct lock_edge *edge = &s->edge[i];
		const bool	soft = (edge->flags & LOCK_WAIT_SOFT) != 0;

		if (!edge->confirmed || edge->flags == 0 || !waits_for(s, edge->blocker, edge->waiter, !soft, false, s->survey[0]))
			continue;
		lock_put(s, edge->node, (struct wire_lock)
		{
			.what = soft ? WIRE_LOCK_GRANT : WIRE_LOCK_DEADLOCK, .flags = LOCK_WAIT_LOCAL,
			.owner = (uint32_t) edge->waiter->item.key, .ticket = edge->id
		});
		/* a cycle is broken in one place only */
		for (size_t j = 0; j < s->n_edges; j++)
		{
			if (s->edge[j].waiter == edge->waiter && (!soft || (s->edge[j].flags & LOCK_WAIT_SOFT)))
				s->edge[j].confirmed = false;
		}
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
		resolve_claims(s);
		resolve_local_waits(s);
		lock_end_survey(s);
	}
	if (s->survey_wanted && s->survey[0] == 0)
	{
		s->survey_wanted = false;
		s->survey[0] = begin_survey(s);
	}
	FOR_EACH_LOCK(l, &s->waiting, in_waiting)
	{
		if (l->suspected != 0 && s->survey[0] == 0)
			s->survey[0] = begin_survey(s);
	}
}
