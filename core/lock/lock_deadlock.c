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
 * The graph has a vertex for each owner.  So that its size is linear, a waiter has no arc to each blocker, but to
 * a vertex that stands for a whole set of holders, or for the part of a queue that is ahead of it.
 *
 *-------------------------------------------------------------------------
 */
#include "lock_internal.h"

/* Every waiter asks for checks, so the pause after one grows with its cost */
#define ARCS_PER_PAUSE_MS	16
#define MAX_PAUSE_MS		1000

/* ---- surveys ---- */

/* id is the waiter or the blocker of a local wait that this node has reported */
static struct lock_owner *
reported_owner(struct lock_server *s, uint8_t node, uint64_t id, bool create)
{
	const uint64_t other = id >> LOCK_OWNER_BITS;

	if (id & LOCK_OWNER_WIDE)
		return lock_owner(s, KIND_CLAIM, node, id, create);
	if (other > RAFT_MAX_MEMBERS)
		return NULL;
	return lock_owner(s, KIND_CLAIM, other != 0 ? (uint8_t) other : node, (uint16_t) id, create);
}

static uint64_t
edge_key(const struct lock_owner *waiter, const struct lock_owner *blocker, const struct wire_lock *r)
{
	return lock_hash(lock_hash(r->ticket, &waiter->item), &blocker->item) << 1 | ((r->flags & LOCK_WAIT_SOFT) != 0);
}

static void
unpin_owner(struct lock_server *s, struct lock_owner *owner)
{
	if (owner != NULL)
		owner->n_edges--;
	lock_forget_owner_if_unused(s, owner);
}

static struct lock_owner *
pin_owner(struct lock_server *s, uint8_t node, uint64_t id)
{
	struct lock_owner *owner = reported_owner(s, node, id, true);

	if (owner != NULL)
		owner->n_edges++;
	return owner;
}

/* Without memory the wait is left out, and a later check finds the deadlock */
static void
add_edge(struct lock_server *s, uint8_t node, const struct wire_lock *r)
{
	struct lock_owner *waiter = pin_owner(s, node, r->owner);
	struct lock_owner *blocker = pin_owner(s, node, r->value);
	struct lock_edge *edge = NULL;

	if (waiter != NULL && blocker != NULL && lock_find(s, CLASS_EDGE, edge_key(waiter, blocker, r)) == NULL)
		edge = lock_make_item(s, CLASS_EDGE, edge_key(waiter, blocker, r), sizeof(*edge));
	if (edge == NULL)
	{
		unpin_owner(s, waiter);
		unpin_owner(s, blocker);
		return;
	}
	*edge = (struct lock_edge)
	{
		.item = edge->item, .next = s->edges, .waiter = waiter, .blocker = blocker, .id = r->ticket, .node = node, .flags = r->flags
	};
	s->edges = edge;
}

static void
confirm_edge(struct lock_server *s, uint8_t node, const struct wire_lock *r)
{
	const struct lock_owner *waiter = reported_owner(s, node, r->owner, false);
	const struct lock_owner *blocker = reported_owner(s, node, r->value, false);
	struct lock_edge *edge = waiter != NULL && blocker != NULL ? lock_find(s, CLASS_EDGE, edge_key(waiter, blocker, r)) : NULL;

	if (edge != NULL && edge->waiter == waiter && edge->blocker == blocker && edge->id == r->ticket)
		edge->confirmed = !lock_mistake("no-local-waits");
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
	while (s->edges != NULL)
	{
		struct lock_edge *edge = s->edges;

		s->edges = edge->next;
		unpin_owner(s, edge->waiter);
		unpin_owner(s, edge->blocker);
		lock_forget(s, &edge->item);
	}
	s->survey[0] = s->survey[1] = 0;
}

/* ---- the graph ---- */

struct builder
{
	struct lock_graph graph;
	uint64_t	serial;
	struct lock *waiter;
};

static lock_vertex
vertex_of(struct builder *b, struct lock_owner *owner)
{
	if (owner->visited != b->serial)
		owner->vertex = b->graph.n_vertices++;
	owner->visited = b->serial;
	return owner->vertex;
}

/* Gives the set a new vertex, which includes what the previous one stood for */
static void
extend_set(struct builder *b, struct lock_set *set)
{
	const lock_vertex vertex = b->graph.n_vertices++;

	if (set->visited == b->serial)
		lock_graph_add(&b->graph, (struct lock_arc) {.from = vertex,.to = set->vertex});
	set->visited = b->serial;
	set->vertex = vertex;
}

static void
add_member(struct builder *b, const struct lock_set *set, const struct lock *l)
{
	lock_graph_add(&b->graph, (struct lock_arc) {.from = set->vertex,.to = vertex_of(b, l->owner)});
}

static bool
has_asked(const struct lock_server *s, const struct lock *l)
{
	return l->suspected != 0 && l->suspected < s->survey[0];
}

/* As in PostgreSQL, the victim is a session that asked for the check */
static bool
add_blockers(struct lock_server *s, struct lock_set *set, void *arg)
{
	struct builder *b = arg;
	const bool	held = TAILQ_FIRST(&set->locks)->granted;

	if (held && set->visited != b->serial)
	{
		extend_set(b, set);
		FOR_EACH_LOCK(holder, &set->locks, in_set[set->scope])
			add_member(b, set, holder);
	}
	lock_graph_add(&b->graph, (struct lock_arc)
	{
		.from = vertex_of(b, b->waiter->owner), .to = set->vertex, .wait = has_asked(s, b->waiter) ? b->waiter : NULL,
		.soft = (!held || (b->waiter->flags & LOCK_OPTIONAL)) && !lock_mistake("queue-is-deadlock")
	});
	return false;
}

static void
build_graph(struct lock_server *s, struct builder *b)
{
	/* in the order of arrival, so that the vertex of a queue stands for those ahead of the current waiter */
	FOR_EACH_LOCK(l, &s->waiting, in_waiting)
	{
		if (l->arrival > s->survey[0])
			break;
		b->waiter = l;
		if (!(l->flags & LOCK_TRY) && l->owner->waits == l)
			(void) lock_visit_blockers(s, l, add_blockers, b);
		extend_set(b, lock_set_of(l, OF_RESOURCE));
		add_member(b, lock_set_of(l, OF_RESOURCE), l);
	}
	for (struct lock_edge *edge = s->edges; edge != NULL; edge = edge->next)
	{
		/* claims have rank 0, and are chosen before the oldest local wait */
		struct lock_arc arc = {.wait = edge->flags != 0 ? edge : NULL,.rank = edge->id,.soft = edge->flags & LOCK_WAIT_SOFT};

		if (!edge->confirmed)
			continue;
		arc.from = vertex_of(b, edge->waiter);
		arc.to = vertex_of(b, edge->blocker);
		lock_graph_add(&b->graph, arc);
	}
}

static void
end_wait(void *arg, const struct lock_arc *arc)
{
	struct lock_server *s = arg;
	const struct lock_item *item = arc->wait;
	const struct lock_edge *edge = arc->wait;
	struct lock *l = arc->wait;

	if (item->class == CLASS_EDGE)
		lock_put(s, edge->node, (struct wire_lock)
		{
			.what = arc->soft ? WIRE_LOCK_GRANT : WIRE_LOCK_DEADLOCK, .flags = LOCK_WAIT_LOCAL,
			.owner = (uint32_t) edge->waiter->item.key, .ticket = edge->id
		});
	else if (!arc->soft)
		lock_deny(s, l, WIRE_LOCK_DEADLOCK);
	else if (l->flags & LOCK_OPTIONAL)
		lock_deny(s, l, WIRE_LOCK_REFUSE);
	else
		l->jumps = s->changed = true;
}

static void
resolve(struct lock_server *s)
{
	struct builder b = {.serial = ++s->serial};

	build_graph(s, &b);
	if (lock_graph_break_cycles(&b.graph, end_wait, s))
	{
		const uint32_t pause_ms = b.graph.n_arcs / ARCS_PER_PAUSE_MS;

		FOR_EACH_LOCK(l, &s->waiting, in_waiting)
		{
			if (has_asked(s, l))
				l->suspected = 0;
		}
		s->survey_from_ms = *s->now_ms + (pause_ms < MAX_PAUSE_MS ? pause_ms : MAX_PAUSE_MS);
	}
	else
		s->survey_wanted = true;
	lock_graph_free(&b.graph);
}

void
lock_check_deadlocks(struct lock_server *s)
{
	if (s->survey[0] != 0 && s->survey[1] == 0 && is_answered(s, s->survey[0]))
		s->survey[1] = begin_survey(s);
	if (s->survey[1] != 0 && is_answered(s, s->survey[1]))
	{
		resolve(s);
		lock_end_survey(s);
	}
	if (!s->survey_wanted || s->survey[0] != 0)
		return;
	if (*s->now_ms < s->survey_from_ms)
		lock_wake_at(s, s->survey_from_ms);
	else
	{
		s->survey_wanted = false;
		s->survey[0] = begin_survey(s);
	}
}
