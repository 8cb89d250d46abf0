/*-------------------------------------------------------------------------
 *
 * lock_graph.c
 *		Breaks the cycles of a wait-for graph in linear time.
 *
 * An arc is on a cycle if both ends are in one strongly connected component.  Each round computes the
 * components with Tarjan's algorithm and ends one wait in each, so nobody is aborted for a cycle that is
 * already broken.  The number of rounds is limited.
 *
 *-------------------------------------------------------------------------
 */
#include "lock_graph.h"

#include <stdlib.h>

#define MAX_ROUNDS	16
#define NONE		UINT32_MAX

struct vertex
{
	uint32_t	first_arc;
	bool		aborted;
	bool		passed;			/* its soft waits have ended */

	/* Of one round */
	uint32_t	next_arc;
	uint32_t	number;			/* in the order of the search, from 1 */
	uint32_t	low;
	lock_vertex parent;
	lock_vertex below;			/* on the stack of those without a component */
	lock_vertex component;		/* its root */
	const struct lock_arc *choice;	/* of the component that has this root */
};

struct search
{
	const struct lock_graph *graph;
	struct vertex *vertex;
	bool		soft;			/* follow and choose soft arcs */
	lock_arc_breaker end;
	void	   *arg;
};

void
lock_graph_add(struct lock_graph *g, struct lock_arc arc)
{
	if (g->n_arcs == g->max_arcs)
	{
		const uint32_t max = 2 * g->max_arcs + 64;
		struct lock_arc *more = max > g->max_arcs ? realloc(g->arc, max * sizeof(*more)) : NULL;

		if (more == NULL)
			return;
		g->arc = more;
		g->max_arcs = max;
	}
	g->arc[g->n_arcs++] = arc;
}

void
lock_graph_free(struct lock_graph *g)
{
	free(g->arc);
}

static bool
is_followed(const struct search *s, const struct lock_arc *arc)
{
	const struct vertex *from = &s->vertex[arc->from];

	return !from->aborted && (!arc->soft || (s->soft && !from->passed));
}

/* Not recursive, because a path can be as long as a queue */
static void
search_from(const struct search *s, lock_vertex at)
{
	lock_vertex top = NONE;
	uint32_t	count = 0;

	while (at != NONE)
	{
		struct vertex *v = &s->vertex[at];

		if (v->number == 0)
		{
			v->number = v->low = ++count;
			v->below = top;
			top = at;
		}
		if (v->next_arc != NONE)
		{
			const struct lock_arc *arc = &s->graph->arc[v->next_arc];
			struct vertex *to = &s->vertex[arc->to];
			const bool	open = to->component == NONE && is_followed(s, arc);

			if (open && to->number == 0)
			{
				/* this arc is looked at again on the way back */
				to->parent = at;
				at = arc->to;
				continue;
			}
			if (open && to->low < v->low)
				v->low = to->low;
			v->next_arc = arc->next;
			continue;
		}
		for (; v->low == v->number && v->component == NONE; top = s->vertex[top].below)
			s->vertex[top].component = at;
		at = v->parent;
	}
}

static void
find_components(const struct search *s)
{
	for (struct vertex *v = s->vertex; v < s->vertex + s->graph->n_vertices; v++)
	{
		v->next_arc = v->first_arc;
		v->number = 0;
		v->parent = v->component = NONE;
		v->choice = NULL;
	}
	for (lock_vertex v = 0; v < s->graph->n_vertices; v++)
	{
		if (s->vertex[v].number == 0)
			search_from(s, v);
	}
}

static void
end_wait(const struct search *s, const struct lock_arc *arc)
{
	s->vertex[arc->from].passed = true;
	s->vertex[arc->from].aborted = !arc->soft;
	s->end(s->arg, arc);
}

/* Ends one wait in each component, or all that are on cycles.  Returns whether there were any. */
static bool
run_round(const struct search *s, bool all)
{
	bool		found = false;

	find_components(s);
	for (const struct lock_arc *arc = s->graph->arc; arc < s->graph->arc + s->graph->n_arcs; arc++)
	{
		const lock_vertex component = s->vertex[arc->from].component;
		struct vertex *root = &s->vertex[component];

		if (arc->wait == NULL || arc->soft != s->soft || s->vertex[arc->to].component != component || !is_followed(s, arc))
			continue;
		found = true;
		if (all)
			end_wait(s, arc);
		else if (root->choice == NULL || arc->rank < root->choice->rank)
			root->choice = arc;
	}
	for (lock_vertex v = 0; found && v < s->graph->n_vertices; v++)
	{
		if (s->vertex[v].choice != NULL)
			end_wait(s, s->vertex[v].choice);
	}
	return found;
}

bool
lock_graph_break_cycles(struct lock_graph *g, lock_arc_breaker end, void *arg)
{
	struct search s = {.graph = g,.end = end,.arg = arg};
	int			hard_rounds = 0;
	int			soft_rounds = 0;

	s.vertex = g->n_arcs > 0 ? calloc(g->n_vertices, sizeof(*s.vertex)) : NULL;
	if (s.vertex == NULL)
		return true;
	for (lock_vertex v = 0; v < g->n_vertices; v++)
		s.vertex[v].first_arc = NONE;
	for (uint32_t i = 0; i < g->n_arcs; i++)
	{
		g->arc[i].next = s.vertex[g->arc[i].from].first_arc;
		s.vertex[g->arc[i].from].first_arc = i;
	}
	while (hard_rounds < MAX_ROUNDS && run_round(&s, false))
		hard_rounds++;

	/*
	 * A soft wait may fail to end, and would be chosen again by the next check.  So none is left for that check.
	 * Ending too many costs only fairness.
	 */
	s.soft = true;
	while (run_round(&s, soft_rounds == MAX_ROUNDS))
		soft_rounds++;
	free(s.vertex);
	return hard_rounds < MAX_ROUNDS;
}
