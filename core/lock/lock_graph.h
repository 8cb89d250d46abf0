/*-------------------------------------------------------------------------
 *
 * lock_graph.h
 *		A wait-for graph, and the choice of the waits that have to end.
 *
 *-------------------------------------------------------------------------
 */
#ifndef LOCK_GRAPH_H
#define LOCK_GRAPH_H

#include <stdbool.h>
#include <stdint.h>

typedef uint32_t lock_vertex;

struct lock_arc
{
	lock_vertex from;
	lock_vertex to;
	void	   *wait;			/* NULL: it must not be chosen */
	uint64_t	rank;			/* the lowest is chosen first */
	bool		soft;			/* it can end without an error */
	uint32_t	next;			/* private */
};

/* All zeroes are an empty graph.  Vertices are numbered from 0, by incrementing n_vertices. */
struct lock_graph
{
	uint32_t	n_vertices;
	uint32_t	n_arcs;
	uint32_t	max_arcs;
	struct lock_arc *arc;
};

/* Ends all waits of arc->from, or only the soft ones if the arc is soft */
typedef void (*lock_arc_breaker) (void *arg, const struct lock_arc *arc);

/* Without memory the arc is left out */
extern void lock_graph_add(struct lock_graph *g, struct lock_arc arc);
/* Takes linear time.  Returns false if deadlocks may be left because there were too many. */
extern bool lock_graph_break_cycles(struct lock_graph *g, lock_arc_breaker end, void *arg);
extern void lock_graph_free(struct lock_graph *g);

#endif							/* LOCK_GRAPH_H */
