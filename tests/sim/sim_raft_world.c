/*-------------------------------------------------------------------------
 *
 * sim_raft_world.c
 *		The loop: events, links, clients; then healing and liveness.
 *
 *-------------------------------------------------------------------------
 */
#include <stdlib.h>
#include <string.h>

#include "sim_raft.h"

/*
 * After healing: a leader, and new entries applied by all, within so many T.
 * A backlog may take longer (windows are tiny in some seeds), as long as the
 * members get nearer all the time.
 */
#define LIVENESS_TIMEOUTS	40
#define BACKLOG_TIMEOUTS	400

static void
push(struct world *w, int kind, int node, int other, uint64_t delay_us)
{
	sim_queue_push(&w->queue, (struct sim_event)
	{
		.at_us = w->now_us + delay_us, .kind = kind, .node = node, .other = other
	});
}

/* ---- links ---- */

static void
want_link(struct world *w, int a, int b, uint64_t delay_us)
{
	if (w->reconnecting[a][b] || w->reconnecting[b][a])
		return;
	w->reconnecting[a][b] = true;
	push(w, EV_RECONNECT, a, b, delay_us);
}

void
world_close_link(struct world *w, int a, int b, bool noticed)
{
	const int	end[2] = {a, b};

	sim_net_reset_link(&w->net, a, b);
	for (int i = 0; i < 2; i++)
	{
		struct node *n = &w->node[end[i]];

		if (n->state == NODE_UP && n->linked[end[1 - i]])
			sim_queue_push(&w->queue, (struct sim_event)
			{
				.at_us = w->now_us + (noticed ? sim_below(&w->rng, 3000) : sim_between(&w->rng, 100000, 2000000)),
				.kind = EV_LINK_DOWN, .node = end[i], .other = end[1 - i],
				.number = w->net.epoch[a][b]
			});
	}
	if (!w->scripted)
		want_link(w, a, b, sim_between(&w->rng, 1000, 60000));
}

void
world_close_links(struct world *w, int node, bool noticed)
{
	for (int other = 1; other <= (int) w->n_nodes; other++)
		if (other != node)
			world_close_link(w, node, other, noticed);
}

static void
reconnect(struct world *w, int a, int b)
{
	struct node *x = &w->node[a];
	struct node *y = &w->node[b];

	w->reconnecting[a][b] = false;
	if (x->state == NODE_UP && y->state == NODE_UP && x->linked[b] && y->linked[a])
		return;
	if (!node_runs(x) || !node_runs(y) || w->net.cut[a][b] || w->net.cut[b][a])
	{
		/* A node that comes back tries by itself */
		if (x->state == NODE_UP && y->state == NODE_UP)
			want_link(w, a, b, sim_between(&w->rng, 10000, 50000));
		return;
	}
	sim_net_reset_link(&w->net, a, b);
	node_link_up(w, x, b);
	if (node_runs(y))
		node_link_up(w, y, a);
}

/* ---- clients ---- */

struct node *
world_leader(struct world *w)
{
	struct node *best = NULL;

	for (int id = 1; id <= (int) w->n_nodes; id++)
	{
		struct node *n = &w->node[id];

		if (node_runs(n) && n->raft.role == RAFT_LEADER &&
			(best == NULL || n->raft.term > best->raft.term))
			best = n;
	}
	return best;
}

/* What "id" is in the configuration that n knows; 0: nothing */
uint8_t
world_kind(const struct node *n, int id)
{
	for (unsigned i = 0; i < n->raft.config.n; i++)
		if (n->raft.config.member[i].id == id)
			return n->raft.config.member[i].kind;
	return 0;
}

/* Whoever believes that it leads may be asked */
static void
client(struct world *w)
{
	struct node *n = &w->node[sim_between(&w->rng, 1, w->n_nodes)];

	if (w->quiet)
		return;
	push(w, EV_CLIENT, 0, 0, sim_below(&w->rng, 2 * w->profile.client_every_us));
	if (!node_runs(n) || n->raft.role != RAFT_LEADER)
		n = world_leader(w);
	if (n == NULL)
		return;
	if (sim_chance(&w->rng, 200))
		node_read(w, n);
	else
		node_propose(w, n, (unsigned) sim_between(&w->rng, 1, 5));
}

/* ---- the loop ---- */

static void
resume(struct world *w, struct node *n)
{
	struct sim_event *held = n->held;
	const size_t n_held = n->n_held;

	if (!n->paused)
		return;
	trace(w, "%d resumes", n->id);
	n->paused = false;
	n->held = NULL;
	n->n_held = n->held_size = 0;
	for (size_t i = 0; i < n_held; i++)
	{
		held[i].at_us = w->now_us;
		sim_queue_push(&w->queue, held[i]);
	}
	free(held);
}

static void
hold(struct node *n, const struct sim_event *ev)
{
	if (n->n_held == n->held_size)
	{
		n->held_size = n->held_size == 0 ? 32 : 2 * n->held_size;
		n->held = sim_xrealloc(n->held, n->held_size * sizeof(*n->held));
	}
	n->held[n->n_held++] = *ev;
}

static void
restart(struct world *w, struct node *n)
{
	if (n->state == NODE_UP && n->disk_failed)
		node_crash(w, n);
	else if (n->state == NODE_DOWN)
		node_start(w, n);
	else if (n->state == NODE_BROKEN && !node_rebuild(w, n))
		push(w, EV_RESTART, n->id, (int) n->life, w->healed ? 20000 : 200000);
}

void
world_dispatch(struct world *w, const struct sim_event *ev)
{
	struct node *n = ev->node > 0 ? &w->node[ev->node] : NULL;

	switch ((enum sim_event_kind) ev->kind)
	{
		case EV_FAULT:
			if (!w->healed)
			{
				push(w, EV_FAULT, 0, 0, sim_below(&w->rng, 2 * w->profile.fault_every_us));
				fault_strike(w);
			}
			return;
		case EV_CLIENT:
			client(w);
			return;
		case EV_RECONNECT:
			reconnect(w, ev->node, ev->other);
			return;
		case EV_RESUME:
			if (ev->other == (int) n->life)
				resume(w, n);
			return;
		case EV_RESTART:
			if (ev->other == (int) n->life)
				restart(w, n);
			return;
		default:
			break;
	}

	/* What remains is for a running member */
	if (n->state == NODE_UP && n->paused)
	{
		hold(n, ev);
		return;
	}
	switch ((enum sim_event_kind) ev->kind)
	{
		case EV_DELIVER:
			{
				struct packet *p = ev->ptr;

				if (n->state == NODE_UP && sim_net_arrives(&w->net, &p->net))
					node_receive(w, n, p);
				sim_packet_release(&p->net);
				break;
			}
		case EV_LINK_DOWN:
			if (n->state == NODE_UP && ev->number == w->net.epoch[ev->node][ev->other])
			{
				node_link_down(w, n, ev->other);
				if (!w->scripted)
					want_link(w, ev->node, ev->other, sim_between(&w->rng, 1000, 60000));
			}
			break;
		case EV_TIMER:
			if (n->state == NODE_UP && ev->other == (int) n->life)
				node_timer(w, n);
			break;
		case EV_SYNCED:
			if (n->state == NODE_UP && ev->other == (int) n->life)
				node_sync(w, n, ev->number);
			break;
		case EV_APPLY:
			if (n->state == NODE_UP && ev->other == (int) n->life)
				node_apply(w, n);
			break;
		default:
			break;
	}
}

bool
world_step(struct world *w)
{
	struct sim_event ev;

	if (!sim_queue_pop(&w->queue, &ev))
		return false;
	w->now_us = ev.at_us;
	world_dispatch(w, &ev);
	if (w->new_leader)
	{
		w->new_leader = false;
		if (!w->healed)
			fault_new_leader(w);
	}
	return true;
}

/* ---- start and end ---- */

void
world_init(struct world *w, uint64_t seed, unsigned n_nodes)
{
	w->seed = seed;
	w->rng.state = seed * UINT64_C(0x2545F4914F6CDD1D) + 1;
	w->next_id = 1;
	w->run++;
	w->net.rng = &w->rng;
	w->net.queue = &w->queue;
	w->net.event_kind = EV_DELIVER;
	w->profile.n_nodes = n_nodes;
	for (int id = 1; id <= SIM_MAX_NODES; id++)
	{
		w->node[id].id = id;
		w->node[id].rate_ppm = 1000000;
		w->node[id].offset_ms = 1000;
		w->node[id].sync_us = 1000;
	}
	if (w->scripted)
	{
		w->profile.timeout_ms = 300;
		w->n_nodes = n_nodes;
		w->first_config.n = n_nodes;
		for (unsigned i = 0; i < n_nodes; i++)
		{
			w->first_config.member[i].id = (uint8_t) (i + 1);
			w->first_config.member[i].kind = RAFT_VOTER;
		}
	}
	else
		fault_profile(w);

	for (int id = 1; id <= (int) w->n_nodes; id++)
	{
		struct raft_config none = {.n = 0};
		const bool	member = id <= (int) n_nodes;

		sim_disk_init(&w->node[id].disk, 0, 0, member ? &w->first_config : &none, 0);
		if (member)
			node_start(w, &w->node[id]);
	}
	if (!w->scripted)
	{
		push(w, EV_FAULT, 0, 0, w->profile.fault_every_us);
		push(w, EV_CLIENT, 0, 0, w->profile.client_every_us);
	}
}

/* Ready for another run; keeps only what world_init() does not set */
void
world_clear(struct world *w)
{
	struct sim_event ev;
	struct world keep;

	while (sim_queue_pop(&w->queue, &ev))
		if (ev.kind == EV_DELIVER)
			sim_packet_release(ev.ptr);
	for (int id = 1; id <= SIM_MAX_NODES; id++)
	{
		struct node *n = &w->node[id];

		for (size_t i = 0; i < n->n_held; i++)
			if (n->held[i].kind == EV_DELIVER)
				sim_packet_release(n->held[i].ptr);
		free(n->held);
		sim_disk_free(&n->disk);
	}
	sim_queue_free(&w->queue);
	sim_arena_free(&w->arena);
	free(w->ledger);
	free(w->read_floor);
	keep.known = w->known;
	keep.known_slots = w->known_slots;
	keep.run = w->run;
	memset(w, 0, sizeof(*w));
	w->known = keep.known;
	w->known_slots = keep.known_slots;
	w->run = keep.run;
}

static void
heal(struct world *w)
{
	trace(w, "healing");
	w->healed = true;
	w->quiet = true;			/* small windows may not keep up with the clients */
	sim_net_heal(&w->net);
	w->net.opt.drop = w->net.opt.duplicate = w->net.opt.slow = 0;
	for (int id = 1; id <= (int) w->n_nodes; id++)
	{
		struct node *n = &w->node[id];

		n->crash_in = n->fail_in = 0;
		n->sync_us = 500;
		resume(w, n);
		if (n->disk_failed)
			node_crash(w, n);
		if (n->state == NODE_DOWN || n->state == NODE_BROKEN)
			push(w, EV_RESTART, id, (int) n->life, sim_below(&w->rng, 100000));
	}
}

/* Has every member of the leader's configuration applied all up to target? */
static bool
all_applied(const struct world *w, const struct node *leader, uint64_t target)
{
	if (raft_commit(&leader->raft) < target)
		return false;
	for (unsigned i = 0; i < leader->raft.config.n; i++)
	{
		const struct node *n = &w->node[leader->raft.config.member[i].id];

		if (w->restored && n->state == NODE_ABSENT)
			continue;
		/* its indexes may be those of another history */
		if (w->restored && !raft_history_confirmed(&n->raft))
			return false;
		if (n->state != NODE_UP || n->applied < target)
			return false;
	}
	return true;
}

static uint64_t
total_applied(const struct world *w)
{
	uint64_t	sum = 0;

	for (int id = 1; id <= (int) w->n_nodes; id++)
		sum += w->node[id].applied;
	return sum;
}

/*
 * Once nothing goes wrong any more: a leader with data must appear, and what is
 * then proposed must reach everybody.
 */
static void
check_liveness(struct world *w)
{
	const uint64_t timeout_us = (uint64_t) w->profile.timeout_ms * 1000;
	const uint64_t limit_us = w->now_us + timeout_us * BACKLOG_TIMEOUTS;
	uint64_t	deadline_us = w->now_us + timeout_us * LIVENESS_TIMEOUTS;
	uint64_t	applied = total_applied(w);
	uint64_t	target = 0;
	uint64_t	term = 0;

	while (!w->failed && w->now_us < deadline_us && w->now_us < limit_us && world_step(w))
	{
		struct node *leader = world_leader(w);

		if (leader == NULL || leader->raft.transfer_to != 0 ||
			world_kind(leader, leader->id) != RAFT_VOTER)
			continue;
		if (total_applied(w) > applied)
		{
			applied = total_applied(w);
			deadline_us = w->now_us + timeout_us * LIVENESS_TIMEOUTS;
		}
		if (leader->raft.term != term)
		{
			if (node_propose(w, leader, 3))
			{
				term = leader->raft.term;
				target = leader->raft.last_index;
			}
		}
		else if (all_applied(w, leader, target))
			return;
	}
	if (!w->failed)
		fail(w, "no progress within %d election timeouts of the last fault, or not done within %d",
			 LIVENESS_TIMEOUTS, BACKLOG_TIMEOUTS);
}

void
world_run(struct world *w, uint64_t steps)
{
	for (uint64_t i = 0; i < steps && !w->failed; i++)
		if (!world_step(w))
			fail(w, "nothing more happens");
	if (w->failed)
		return;
	heal(w);
	check_liveness(w);
}
