/*-------------------------------------------------------------------------
 *
 * check_graph.c
 *		Cycles of dependencies in a list-append history.
 *
 * Edges between transactions, from the order of each key's appends (which
 * check_items found):
 *
 *	ww		u's append directly follows t's
 *	wr		u read t's append as the last one
 *	rw		t read the state that u's append directly follows
 *	session	t came before u in a session
 *	time	t had ended before u started
 *
 * Snapshot isolation means: no cycle without two adjacent rw edges (Cerone and
 * Gotsman).  That is a strongly connected component of a graph whose nodes
 * are pairs (t, may an rw edge be next): rw edges lead from (t, yes) to
 * (u, no), all others from (t, any) to (u, yes).  2n nodes, no composition.
 *
 * "Ended before started" is quadratic as plain edges, so it goes through a
 * chain of moments: one extra node for each end, linked to the next end; a
 * transaction leads to its end's node, and the last end before a transaction's
 * start leads to it.
 *
 * Looking for the most telling cycle of a component is bounded work: a very
 * broken history gets a longer cycle, not a longer wait.
 *
 *-------------------------------------------------------------------------
 */
#include "check.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum edge_kind
{
	EDGE_WW = 1,
	EDGE_WR = 2,
	EDGE_RW = 4,
	EDGE_SESSION = 8,
	EDGE_TIME = 16
};

struct edge
{
	size_t		from;
	size_t		to;
	enum edge_kind kind;
	size_t		key;			/* ww, wr, rw */
	int64_t		value;			/* the append that is read, or missed, or follows */
};

struct graph
{
	const struct history *history;
	struct edge *edges;			/* sorted by from */
	size_t		edge_count;
	size_t		edge_room;
	size_t		node_count;		/* transactions, then moments */
	size_t	   *first_edge;		/* by node, node_count + 1 of them */
	bool	   *reported;		/* by node: is in a cycle that was printed */

	/* of the pair graph, node * 2 + (an rw edge may be next) */
	unsigned	mask;			/* kinds of edges that count now */
	bool		any_cycle;		/* rw edges may follow each other, too */
	size_t	   *component;
	size_t		component_count;
};

/* Work bounds of the search for a short cycle in one component */
#define MAX_TRIES		64
#define MAX_VISITS		2000000

/*
 * ------------------------------------------------------------------------
 * Edges
 * ------------------------------------------------------------------------
 */

static bool
is_in_graph(const struct history *history, size_t txn)
{
	return history->txns[txn].outcome != HIST_FAIL && !history->txns[txn].is_final;
}

static void
add_edge(struct graph *graph, size_t from, size_t to, enum edge_kind kind, size_t key, int64_t value)
{
	if (from != to)
		*VEC_PUSH(graph->edges, graph->edge_count, graph->edge_room) =
			(struct edge) {.from = from,.to = to,.kind = kind,.key = key,.value = value};
}

/* Who appended the element at a place of the key's order, or MAP_NONE */
static size_t
appender(const struct history *history, size_t key, size_t place)
{
	const struct hist_key *k = &history->keys[key];
	size_t		txn = history_writer(history, key, history->elements[k->longest + place])->txn;

	return is_in_graph(history, txn) ? txn : MAP_NONE;
}

static void
add_write_edges(struct graph *graph)
{
	const struct history *history = graph->history;

	for (size_t k = 0; k < history->key_count; k++)
	{
		if (history->keys[k].broken)
			continue;
		for (size_t i = 1; i < history->keys[k].longest_len; i++)
		{
			size_t		from = appender(history, k, i - 1);
			size_t		to = appender(history, k, i);

			if (from != MAP_NONE && to != MAP_NONE)
				add_edge(graph, from, to, EDGE_WW, k,
						 history->elements[history->keys[k].longest + i]);
		}
	}
}

static void
add_read_edges(struct graph *graph, size_t reader, const struct hist_op *read)
{
	const struct history *history = graph->history;
	const struct hist_key *key = &history->keys[read->key];
	size_t		len = read->list_len;
	size_t		writer;

	/*
	 * A read that shows own appends tells nothing that ww edges don't; one
	 * that isn't a prefix of the order was reported.
	 */
	if (key->broken || len > key->longest_len ||
		(len > 0 && memcmp(&history->elements[read->list], &history->elements[key->longest],
						   len * sizeof *history->elements) != 0))
		return;
	if (len > 0)
	{
		writer = appender(history, read->key, len - 1);
		if (writer == reader)
			return;
		if (writer != MAP_NONE)
			add_edge(graph, writer, reader, EDGE_WR, read->key,
					 history->elements[key->longest + len - 1]);
	}
	if (len < key->longest_len)
	{
		writer = appender(history, read->key, len);
		if (writer != MAP_NONE)
			add_edge(graph, reader, writer, EDGE_RW, read->key,
					 history->elements[key->longest + len]);
	}
}

static void
add_session_edges(struct graph *graph)
{
	const struct history *history = graph->history;
	struct map	sessions = {0};
	size_t	   *last = NULL;	/* by session: its last transaction known to be done */
	size_t		count = 0;
	size_t		room = 0;

	for (size_t t = 0; t < history->txn_count; t++)
	{
		const struct hist_txn *txn = &history->txns[t];
		size_t		session;

		if (!is_in_graph(history, t))
			continue;
		session = map_add(&sessions, txn->session, 0, count);
		if (session == count)
			*VEC_PUSH(last, count, room) = MAP_NONE;
		if (last[session] != MAP_NONE)
		{
			if (history->txns[last[session]].end_ns > txn->start_ns)
				die("malformed history: line %zu starts before line %zu of the same session ended",
					txn->line, history->txns[last[session]].line);
			add_edge(graph, last[session], t, EDGE_SESSION, 0, 0);
		}
		if (txn->outcome == HIST_OK)
			last[session] = t;
	}
	free(last);
	map_free(&sessions);
}

struct moment
{
	int64_t		at_ns;
	size_t		txn;
};

static int
compare_moments(const void *a, const void *b)
{
	const struct moment *x = a;
	const struct moment *y = b;

	return (x->at_ns > y->at_ns) - (x->at_ns < y->at_ns);
}

static void
add_time_edges(struct graph *graph)
{
	const struct history *history = graph->history;
	struct moment *starts = xmalloc(history->txn_count * sizeof *starts);
	struct moment *ends = xmalloc(history->txn_count * sizeof *ends);
	size_t		start_count = 0;
	size_t		end_count = 0;
	size_t		ended = 0;

	for (size_t t = 0; t < history->txn_count; t++)
	{
		const struct hist_txn *txn = &history->txns[t];

		if (!is_in_graph(history, t))
			continue;
		starts[start_count++] = (struct moment) {.at_ns = txn->start_ns,.txn = t};
		if (txn->outcome == HIST_OK)
			ends[end_count++] = (struct moment) {.at_ns = txn->end_ns,.txn = t};
	}
	qsort(starts, start_count, sizeof *starts, compare_moments);
	qsort(ends, end_count, sizeof *ends, compare_moments);

	for (size_t i = 0; i < end_count; i++)
	{
		add_edge(graph, ends[i].txn, history->txn_count + i, EDGE_TIME, 0, 0);
		if (i > 0)
			add_edge(graph, history->txn_count + i - 1, history->txn_count + i, EDGE_TIME, 0, 0);
	}
	for (size_t i = 0; i < start_count; i++)
	{
		while (ended < end_count && ends[ended].at_ns < starts[i].at_ns)
			ended++;
		if (ended > 0)
			add_edge(graph, history->txn_count + ended - 1, starts[i].txn, EDGE_TIME, 0, 0);
	}
	graph->node_count += end_count;
	free(starts);
	free(ends);
}

static void
sort_edges(struct graph *graph)
{
	struct edge *sorted = xmalloc(graph->edge_count * sizeof *sorted);
	size_t	   *place;

	graph->first_edge = xcalloc(graph->node_count + 1, sizeof *graph->first_edge);
	for (size_t i = 0; i < graph->edge_count; i++)
		graph->first_edge[graph->edges[i].from + 1]++;
	for (size_t n = 0; n < graph->node_count; n++)
		graph->first_edge[n + 1] += graph->first_edge[n];
	place = xmalloc((graph->node_count + 1) * sizeof *place);
	memcpy(place, graph->first_edge, (graph->node_count + 1) * sizeof *place);
	for (size_t i = 0; i < graph->edge_count; i++)
		sorted[place[graph->edges[i].from]++] = graph->edges[i];
	free(place);
	free(graph->edges);
	graph->edges = sorted;
}

/*
 * ------------------------------------------------------------------------
 * Components of the pair graph
 * ------------------------------------------------------------------------
 */

/* Where the edge leads from a pair, or MAP_NONE when it can't be taken */
static size_t
follow(const struct graph *graph, size_t pair, const struct edge *edge)
{
	if ((edge->kind & graph->mask) == 0)
		return MAP_NONE;
	if (edge->kind != EDGE_RW || graph->any_cycle)
		return edge->to * 2 + 1;
	return (pair & 1) ? edge->to * 2 : MAP_NONE;
}

/* Tarjan's algorithm with its own stack; components are numbered from 0 */
static void
find_components(struct graph *graph)
{
	size_t		pairs = graph->node_count * 2;
	size_t	   *order = xcalloc(pairs, sizeof *order);	/* 0: not visited */
	size_t	   *low = xmalloc(pairs * sizeof *low);
	size_t	   *next = xmalloc(pairs * sizeof *next);	/* next edge to look at */
	size_t	   *path = xmalloc(pairs * sizeof *path);
	size_t	   *open = xmalloc(pairs * sizeof *open);
	size_t		path_len = 0;
	size_t		open_len = 0;
	size_t		visited = 0;

	graph->component_count = 0;
	for (size_t n = 0; n < pairs; n++)
		graph->component[n] = MAP_NONE;

	for (size_t root = 0; root < pairs; root++)
	{
		if (order[root] != 0)
			continue;
		path[path_len++] = root;
		while (path_len > 0)
		{
			size_t		pair = path[path_len - 1];
			size_t		to = MAP_NONE;

			if (order[pair] == 0)
			{
				order[pair] = low[pair] = ++visited;
				next[pair] = graph->first_edge[pair / 2];
				open[open_len++] = pair;
			}
			for (; next[pair] < graph->first_edge[pair / 2 + 1]; next[pair]++)
			{
				to = follow(graph, pair, &graph->edges[next[pair]]);
				if (to == MAP_NONE || (order[to] != 0 && graph->component[to] != MAP_NONE))
					continue;
				if (order[to] == 0)
					break;
				if (order[to] < low[pair])
					low[pair] = order[to];
			}
			if (next[pair] < graph->first_edge[pair / 2 + 1])
			{
				next[pair]++;
				path[path_len++] = to;
				continue;
			}
			path_len--;
			if (path_len > 0 && low[pair] < low[path[path_len - 1]])
				low[path[path_len - 1]] = low[pair];
			if (low[pair] == order[pair])
			{
				do
					graph->component[open[--open_len]] = graph->component_count;
				while (open[open_len] != pair);
				graph->component_count++;
			}
		}
	}
	free(order);
	free(low);
	free(next);
	free(path);
	free(open);
}

/*
 * ------------------------------------------------------------------------
 * A short cycle in a component
 * ------------------------------------------------------------------------
 */

/* One step of a walk: edge was taken from pair */
struct step
{
	size_t		pair;
	const struct edge *edge;
};

struct walk
{
	struct step *steps;
	size_t		len;
	size_t		room;
};

struct search
{
	const struct graph *graph;
	size_t	   *queue;
	struct step *came_from;		/* by pair */
	size_t	   *round;			/* by pair: search that reached it */
	size_t		this_round;
	size_t		visits;
};

/*
 * Shortest walk from one pair to another inside their component, over edges of
 * the given kinds; appended to walk.
 */
static bool
find_walk(struct search *search, size_t from, size_t to, unsigned kinds, struct walk *walk)
{
	const struct graph *graph = search->graph;
	size_t		head = 0;
	size_t		tail = 0;
	size_t		first = walk->len;

	search->this_round++;
	search->round[from] = search->this_round;
	search->queue[tail++] = from;
	while (head < tail && search->queue[head] != to)
	{
		size_t		pair = search->queue[head++];

		for (size_t i = graph->first_edge[pair / 2]; i < graph->first_edge[pair / 2 + 1]; i++)
		{
			size_t		next = follow(graph, pair, &graph->edges[i]);

			search->visits++;
			if (next == MAP_NONE || (graph->edges[i].kind & kinds) == 0 ||
				graph->component[next] != graph->component[from] ||
				search->round[next] == search->this_round)
				continue;
			search->round[next] = search->this_round;
			search->came_from[next] = (struct step) {.pair = pair,.edge = &graph->edges[i]};
			search->queue[tail++] = next;
		}
	}
	if (head == tail)
		return false;
	for (size_t pair = to; pair != from; pair = search->came_from[pair].pair)
		*VEC_PUSH(walk->steps, walk->len, walk->room) = search->came_from[pair];
	for (size_t a = first, b = walk->len; a + 1 < b; a++, b--)
	{
		struct step swap = walk->steps[a];

		walk->steps[a] = walk->steps[b - 1];
		walk->steps[b - 1] = swap;
	}
	return true;
}

/*
 * A closed walk may pass a transaction twice, once reached by an rw edge and
 * left by another kind, once the other way round.  The part from the first
 * place to the second is closed, too, and has no two adjacent rw edges.
 */
static void
make_simple(struct walk *walk)
{
	for (size_t i = 0; i < walk->len; i++)
		for (size_t j = 0; j < walk->len; j++)
			if (i != j && walk->steps[i].pair / 2 == walk->steps[j].pair / 2 &&
				(walk->steps[i].pair & 1) == 0)
			{
				size_t		len = (j + walk->len - i) % walk->len;
				struct step *part = xmalloc(len * sizeof *part);

				for (size_t s = 0; s < len; s++)
					part[s] = walk->steps[(i + s) % walk->len];
				free(walk->steps);
				walk->steps = part;
				walk->len = walk->room = len;
				make_simple(walk);
				return;
			}
}

static size_t
count_kind(const struct walk *walk, enum edge_kind kind)
{
	size_t		count = 0;

	for (size_t i = 0; i < walk->len; i++)
		count += walk->steps[i].edge->kind == kind;
	return count;
}

/* Fewest rw edges first, then the shortest */
static bool
is_better(const struct walk *walk, const struct walk *best)
{
	size_t		rw = count_kind(walk, EDGE_RW);
	size_t		best_rw = count_kind(best, EDGE_RW);

	return best->len == 0 || rw < best_rw || (rw == best_rw && walk->len < best->len);
}

/*
 * The best cycle found through some edges of the component.  Cycles without
 * rw edges are searched from any edge, others from rw edges: first with no
 * further rw edge, then with any.
 */
static struct walk
find_cycle(struct search *search, const size_t *pairs, size_t pair_count)
{
	const struct graph *graph = search->graph;
	struct walk best = {0};
	bool		has_rw = (graph->mask & EDGE_RW) != 0;
	unsigned	tries[2] = {graph->mask & ~EDGE_RW, graph->mask};

	for (int t = 0; t < (has_rw ? 2 : 1) && best.len == 0; t++)
	{
		size_t		tried = 0;

		search->visits = 0;
		for (size_t p = 0; p < pair_count; p++)
			for (size_t i = graph->first_edge[pairs[p] / 2];
				 i < graph->first_edge[pairs[p] / 2 + 1] && (best.len == 0 || tried < MAX_TRIES) &&
				 (search->visits < MAX_VISITS || (t == 1 && best.len == 0)); i++)
			{
				const struct edge *edge = &graph->edges[i];
				size_t		to = follow(graph, pairs[p], edge);
				struct walk walk = {0};

				if (to == MAP_NONE || (has_rw && edge->kind != EDGE_RW) ||
					graph->component[to] != graph->component[pairs[p]])
					continue;
				tried++;
				*VEC_PUSH(walk.steps, walk.len, walk.room) =
					(struct step) {.pair = pairs[p],.edge = edge};
				if (!find_walk(search, to, pairs[p], tries[t], &walk))
				{
					free(walk.steps);
					continue;
				}
				make_simple(&walk);
				if (is_better(&walk, &best))
				{
					free(best.steps);
					best = walk;
				}
				else
					free(walk.steps);
			}
	}
	return best;
}

/*
 * ------------------------------------------------------------------------
 * Report
 * ------------------------------------------------------------------------
 */

static void
print_name(const struct graph *graph, size_t node)
{
	printf("T%zu", graph->history->txns[node].line);
}

static void
print_edge(const struct graph *graph, const struct edge *edge, size_t from, size_t to)
{
	const struct hist_txn *txns = graph->history->txns;
	int64_t		key = edge->kind <= EDGE_RW ? graph->history->keys[edge->key].name : 0;

	fputs("\t", stdout);
	print_name(graph, from);
	printf(" (session %" PRId64 ", node %" PRId64 ") ", txns[from].session, txns[from].node);
	switch (edge->kind)
	{
		case EDGE_WW:
			printf("appended to key %" PRId64 " right before ", key);
			print_name(graph, to);
			printf(" appended %" PRId64 "\n", edge->value);
			break;
		case EDGE_WR:
			printf("appended %" PRId64 " to key %" PRId64 ", which ", edge->value, key);
			print_name(graph, to);
			printf(" read\n");
			break;
		case EDGE_RW:
			printf("read key %" PRId64 " without ", key);
			print_name(graph, to);
			printf("'s append of %" PRId64 "\n", edge->value);
			break;
		case EDGE_SESSION:
			printf("came before ");
			print_name(graph, to);
			printf(" in the same session\n");
			break;
		case EDGE_TIME:
			printf("had ended before ");
			print_name(graph, to);
			printf(" started\n");
			break;
	}
}

/* Steps through moments are printed as one: from a transaction to the next */
static void
print_cycle(const struct graph *graph, const struct walk *cycle)
{
	size_t		txns = graph->history->txn_count;
	size_t		start = 0;

	while (cycle->steps[start].pair / 2 >= txns)
		start++;
	for (size_t i = 0; i < cycle->len;)
	{
		size_t		at = (start + i) % cycle->len;
		size_t		from = cycle->steps[at].pair / 2;
		size_t		to = cycle->steps[at].edge->to;

		for (i++; to >= txns; i++)
			to = cycle->steps[(start + i) % cycle->len].edge->to;
		print_edge(graph, cycle->steps[at].edge, from, to);
	}
}

static void
report_cycle(struct graph *graph, const struct walk *cycle, struct findings *findings)
{
	size_t		rw = count_kind(cycle, EDGE_RW);
	const char *kind;
	const char *suffix = "";

	if (rw > 1)
		kind = graph->any_cycle ? "G2" : "G-nonadjacent";
	else if (rw == 1)
		kind = "G-single";
	else
		kind = count_kind(cycle, EDGE_WR) > 0 ? "G1c" : "G0";
	if (count_kind(cycle, EDGE_TIME) > 0)
		suffix = "-realtime";
	else if (count_kind(cycle, EDGE_SESSION) > 0)
		suffix = "-session";

	if (finding(findings, kind, suffix))
	{
		printf(rw > 1 && !graph->any_cycle ? "a long fork of %zu readers that saw writes in different orders\n" :
			   "a cycle\n", rw);
		print_cycle(graph, cycle);
	}
	for (size_t i = 0; i < cycle->len; i++)
		graph->reported[cycle->steps[i].pair / 2] = true;
}

/* One cycle for each component that no printed cycle touches */
static void
check_cycles(struct graph *graph, unsigned mask, struct findings *findings)
{
	size_t		pairs = graph->node_count * 2;
	size_t	   *first;
	size_t	   *members = xmalloc(pairs * sizeof *members);
	struct search search = {.graph = graph};

	graph->mask = mask;
	find_components(graph);

	/* Group the pairs by component */
	first = xcalloc(graph->component_count + 1, sizeof *first);
	for (size_t p = 0; p < pairs; p++)
		first[graph->component[p]]++;
	for (size_t c = 0, sum = 0; c <= graph->component_count; c++)
	{
		sum += first[c];
		first[c] = sum;
	}
	for (size_t p = pairs; p-- > 0;)
		members[--first[graph->component[p]]] = p;

	search.queue = xmalloc(pairs * sizeof *search.queue);
	search.came_from = xmalloc(pairs * sizeof *search.came_from);
	search.round = xcalloc(pairs, sizeof *search.round);
	for (size_t c = 0; c < graph->component_count; c++)
	{
		size_t		count = first[c + 1] - first[c];
		bool		is_known = false;
		struct walk cycle;

		if (count < 2)
			continue;
		for (size_t i = 0; i < count; i++)
			if (graph->reported[members[first[c] + i] / 2])
				is_known = true;
		if (is_known)
			continue;
		cycle = find_cycle(&search, &members[first[c]], count);
		if (cycle.len > 0)
			report_cycle(graph, &cycle, findings);
		free(cycle.steps);
	}
	free(search.queue);
	free(search.came_from);
	free(search.round);
	free(first);
	free(members);
}

void
check_graph(const struct history *history, enum check_level level, bool with_realtime,
			struct findings *findings)
{
	struct graph graph = {.history = history,.node_count = history->txn_count};
	unsigned	dep = EDGE_WW | EDGE_WR;

	add_write_edges(&graph);
	for (size_t t = 0; t < history->txn_count; t++)
		if (is_in_graph(history, t) && history->txns[t].outcome == HIST_OK)
			for (size_t i = 0; i < history->txns[t].op_count; i++)
			{
				const struct hist_op *op = &history->ops[history->txns[t].first_op + i];

				if (!op->is_append)
					add_read_edges(&graph, t, op);
			}
	add_session_edges(&graph);
	if (with_realtime)
		add_time_edges(&graph);
	sort_edges(&graph);
	graph.reported = xcalloc(graph.node_count, sizeof *graph.reported);
	graph.component = xmalloc(graph.node_count * 2 * sizeof *graph.component);

	check_cycles(&graph, EDGE_WW, findings);
	check_cycles(&graph, dep, findings);
	if (level >= LEVEL_REPEATABLE_READ)
	{
		check_cycles(&graph, dep | EDGE_RW, findings);
		check_cycles(&graph, dep | EDGE_SESSION, findings);
		check_cycles(&graph, dep | EDGE_SESSION | EDGE_RW, findings);
		if (with_realtime)
		{
			check_cycles(&graph, dep | EDGE_SESSION | EDGE_TIME, findings);
			check_cycles(&graph, dep | EDGE_SESSION | EDGE_TIME | EDGE_RW, findings);
		}
	}
	if (level == LEVEL_SERIALIZABLE)
	{
		graph.any_cycle = true;
		check_cycles(&graph, dep | EDGE_RW, findings);
		check_cycles(&graph, dep | EDGE_SESSION | EDGE_TIME | EDGE_RW, findings);
	}
	free(graph.edges);
	free(graph.first_edge);
	free(graph.reported);
	free(graph.component);
}
