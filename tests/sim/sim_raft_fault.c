/*-------------------------------------------------------------------------
 *
 * sim_raft_fault.c
 *		What goes wrong, and membership changes.
 *
 * Each seed draws which faults it has at all and how often (some seeds have
 * one kind only, which reaches states that a mixture never does).
 *
 *-------------------------------------------------------------------------
 */
#include <string.h>

#include "sim_raft.h"

enum fault
{
	FAULT_CRASH,
	FAULT_CRASH_AT_POINT,		/* in the middle of a step */
	FAULT_CRASH_ALL,
	FAULT_PAUSE,
	FAULT_PARTITION,
	FAULT_CUT,					/* one direction of one link */
	FAULT_ISOLATE_LEADER,
	FAULT_HEAL,
	FAULT_RESET_LINK,
	FAULT_DISK_ERROR,			/* EIO or ENOSPC: the role stops until restart */
	FAULT_CORRUPT,				/* synced entries damaged: needs a peer's copy */
	FAULT_SLOW_DISK,
	FAULT_TRANSFER,
	FAULT_CHANGE,
	FAULT_READS,
	N_FAULTS
};

void
fault_profile(struct world *w)
{
	struct profile *p = &w->profile;
	struct sim_rng *rng = &w->rng;
	static const uint32_t timeouts_ms[] = {60, 150, 300, 1000};
	unsigned	kinds;

	p->timeout_ms = timeouts_ms[sim_below(rng, 4)];
	p->fault_every_us = p->timeout_ms * 1000 * sim_between(rng, 1, 40) / 10;
	p->client_every_us = sim_between(rng, 500, 30000);
	p->down_us = sim_chance(rng, 500) ? 20000 : 3000000;
	p->unnoticed = sim_chance(rng, 500) ? (unsigned) sim_below(rng, 800) : 0;
	p->trims = sim_chance(rng, 600);
	p->awaited = sim_chance(rng, 500) ? 1000 : (unsigned) sim_below(rng, 300);
	kinds = (unsigned) sim_between(rng, 1, N_FAULTS);
	for (unsigned i = 0; i < kinds; i++)
		p->weight[sim_below(rng, N_FAULTS)] = (unsigned) sim_between(rng, 1, 10);
	p->weight[FAULT_HEAL] = 2 * kinds;
	if (sim_chance(rng, 300))
		p->weight[FAULT_CHANGE] = 20;
	/* Every third seed has terms without tags, as stored by releases before 1.6: on all members, or some */
	p->tagging = w->seed % 3 != 0 || w->restores ? 1000 : w->seed % 9 == 0 ? 300 : 0;
	if (w->restores)
	{
		p->weight[FAULT_CHANGE] = p->weight[FAULT_CORRUPT] = 0;
		p->trims = false;
	}
	p->referee = sim_chance(rng, 250) && p->n_nodes > 1;
	p->n_spares = p->weight[FAULT_CHANGE] > 0 ? (unsigned) sim_below(rng, 3) : 0;
	w->n_nodes = p->n_nodes + p->n_spares;

	w->net.opt.ordered = sim_chance(rng, 500);
	w->net.opt.min_us = 50;
	w->net.opt.max_us = (uint32_t) sim_between(rng, 100, 10000);
	w->net.opt.drop = !w->net.opt.ordered && sim_chance(rng, 500) ? (unsigned) sim_below(rng, 150) : 0;
	w->net.opt.duplicate = !w->net.opt.ordered && sim_chance(rng, 500) ? (unsigned) sim_below(rng, 150) : 0;
	w->net.opt.slow = sim_chance(rng, 500) ? (unsigned) sim_below(rng, 100) : 0;
	w->net.opt.slow_us = 2000 * p->timeout_ms;

	w->first_config.n = p->n_nodes;
	for (unsigned i = 0; i < p->n_nodes; i++)
	{
		w->first_config.member[i].id = (uint8_t) (i + 1);
		w->first_config.member[i].kind = RAFT_VOTER;
	}
	if (p->referee)
		w->first_config.member[sim_below(rng, p->n_nodes)].kind = RAFT_REFEREE;

	for (int id = 1; id <= (int) w->n_nodes; id++)
	{
		struct node *n = &w->node[id];

		n->sync_us = sim_between(rng, 100, 8000);
		n->offset_ms = sim_between(rng, 1, 100000);
		n->rate_ppm = (unsigned) sim_between(rng, 950000, 1050000);
	}
}

static struct node *
random_node(struct world *w)
{
	return &w->node[sim_between(&w->rng, 1, w->n_nodes)];
}

/* A leader is the more interesting victim */
static struct node *
victim(struct world *w)
{
	struct node *leader = world_leader(w);

	return leader != NULL && sim_chance(&w->rng, 400) ? leader : random_node(w);
}

static void
crash_all(struct world *w)
{
	for (int id = 1; id <= (int) w->n_nodes; id++)
		node_crash(w, &w->node[id]);
}

static void
pause(struct world *w, struct node *n)
{
	if (!node_runs(n))
		return;
	trace(w, "%d pauses", n->id);
	n->paused = true;
	sim_queue_push(&w->queue, (struct sim_event)
	{
		.at_us = w->now_us + sim_below(&w->rng, 4000 * (uint64_t) w->profile.timeout_ms),
		.kind = EV_RESUME, .node = n->id, .other = (int) n->life
	});
}

static void
partition(struct world *w)
{
	const uint64_t side = sim_next(&w->rng);
	const bool	notice = sim_chance(&w->rng, 300);

	trace(w, "partition %llx", (unsigned long long) (side & 0xffff));
	for (int a = 1; a <= (int) w->n_nodes; a++)
		for (int b = 1; b <= (int) w->n_nodes; b++)
			if (a != b)
			{
				w->net.cut[a][b] = ((side >> a) & 1) != ((side >> b) & 1);
				if (w->net.cut[a][b] && notice && a < b)
					world_close_link(w, a, b, true);
			}
}

static void
isolate(struct world *w, const struct node *n)
{
	const bool	in = sim_chance(&w->rng, 700);
	const bool	out = !in || sim_chance(&w->rng, 700);

	trace(w, "isolate %d%s%s", n->id, in ? " in" : "", out ? " out" : "");
	for (int other = 1; other <= (int) w->n_nodes; other++)
		if (other != n->id)
		{
			w->net.cut[other][n->id] |= in;
			w->net.cut[n->id][other] |= out;
		}
}

/*
 * At most one member is without its log at a time, and only where the others
 * still make a majority: more is outside of what is promised (I1).
 */
static void
corrupt(struct world *w)
{
	const struct node *leader = world_leader(w);
	struct node *n = random_node(w);
	unsigned	voters = 0;

	if (leader == NULL || leader->raft.config_index > raft_commit(&leader->raft))
		return;
	for (int id = 1; id <= (int) w->n_nodes; id++)
	{
		if (w->node[id].state == NODE_BROKEN)
			return;
		voters += raft_is_voter(&leader->raft, (uint8_t) id);
	}
	if (n->state == NODE_UP && voters >= 3)
		node_break(w, n);
}

/* ---- membership ---- */

/* Would the other voters of the new configuration carry it? */
static bool
prudent(const struct world *w, const struct node *leader, const struct raft_config *config)
{
	unsigned	voters = 0;
	unsigned	good = 0;

	for (unsigned i = 0; i < config->n; i++)
	{
		const struct node *n = &w->node[config->member[i].id];

		if (n->state == NODE_BROKEN)
			return false;
		if (config->member[i].kind == RAFT_LEARNER)
			continue;
		voters++;
		good += n->state == NODE_UP && !n->disk_failed &&
			(n == leader || (leader->raft.progress[n->id].match > 0 &&
							 !leader->raft.progress[n->id].rebuild));
	}
	return voters >= 2 && good >= voters / 2 + 1;
}

static void
change(struct world *w)
{
	struct node *leader = world_leader(w);
	struct node *n = random_node(w);
	struct raft_config config;
	unsigned	at;

	if (leader == NULL)
		return;
	config = leader->raft.config;
	for (at = 0; at < config.n && config.member[at].id != n->id; at++)
		;
	if (at == config.n)
	{
		config.member[config.n].id = (uint8_t) n->id;
		config.member[config.n++].kind = RAFT_LEARNER;
		if (n->state == NODE_ABSENT)
			node_start(w, n);
	}
	else if (config.member[at].kind == RAFT_LEARNER && sim_chance(&w->rng, 800))
		config.member[at].kind = sim_chance(&w->rng, 150) ? RAFT_REFEREE : RAFT_VOTER;
	else if (sim_chance(&w->rng, 500))
		config.member[at] = config.member[--config.n];
	else
		config.member[at].kind = (uint8_t) sim_between(&w->rng, RAFT_VOTER, RAFT_REFEREE);
	if (!prudent(w, leader, &config))
		return;
	if (node_change(w, leader, &config) && w->trace)
		for (unsigned i = 0; i < config.n; i++)
			trace(w, "change: %d kind %d", config.member[i].id, config.member[i].kind);
}

/* A leader is most vulnerable when it has committed nothing of its own yet */
void
fault_new_leader(struct world *w)
{
	if (w->profile.weight[FAULT_CHANGE] > 0 && sim_chance(&w->rng, 400))
		change(w);
	if (w->profile.weight[FAULT_ISOLATE_LEADER] > 0 && sim_chance(&w->rng, 200) &&
		world_leader(w) != NULL)
		isolate(w, world_leader(w));
}

/* ---- */

void
fault_strike(struct world *w)
{
	struct profile *p = &w->profile;
	unsigned	total = 0;
	unsigned	pick;
	unsigned	fault = 0;
	struct node *n = victim(w);
	struct node *leader = world_leader(w);

	for (unsigned i = 0; i < N_FAULTS; i++)
		total += p->weight[i];
	if (total == 0)
		return;
	pick = (unsigned) sim_below(&w->rng, total);
	while (pick >= p->weight[fault])
		pick -= p->weight[fault++];

	switch ((enum fault) fault)
	{
		case FAULT_CRASH:
			node_crash(w, n);
			break;
		case FAULT_CRASH_AT_POINT:
			if (n->state == NODE_UP)
				n->crash_in = (unsigned) sim_between(&w->rng, 1, 30);
			break;
		case FAULT_CRASH_ALL:
			if (sim_chance(&w->rng, 300))
				crash_all(w);
			break;
		case FAULT_PAUSE:
			pause(w, n);
			break;
		case FAULT_PARTITION:
			partition(w);
			break;
		case FAULT_CUT:
			w->net.cut[n->id][sim_between(&w->rng, 1, w->n_nodes)] = true;
			break;
		case FAULT_ISOLATE_LEADER:
			if (leader != NULL)
				isolate(w, leader);
			break;
		case FAULT_HEAL:
			trace(w, "network heals");
			sim_net_heal(&w->net);
			break;
		case FAULT_RESET_LINK:
			{
				const int	other = (int) sim_between(&w->rng, 1, w->n_nodes);

				if (other != n->id)
					world_close_link(w, n->id, other, !sim_chance(&w->rng, p->unnoticed));
				break;
			}
		case FAULT_DISK_ERROR:
			if (n->state == NODE_UP)
				n->fail_in = (unsigned) sim_between(&w->rng, 1, 20);
			break;
		case FAULT_CORRUPT:
			if (sim_chance(&w->rng, 300))
				corrupt(w);
			break;
		case FAULT_SLOW_DISK:
			n->sync_us = sim_chance(&w->rng, 300) ? sim_between(&w->rng, 10000, 400000)
				: sim_between(&w->rng, 100, 8000);
			break;
		case FAULT_TRANSFER:
			if (leader != NULL)
				node_transfer(w, leader, (int) sim_between(&w->rng, 1, w->n_nodes));
			break;
		case FAULT_CHANGE:
			do
				change(w);
			while (sim_chance(&w->rng, 300));
			break;
		case FAULT_READS:
			for (unsigned i = 0; i < 70 && leader != NULL && node_runs(leader); i++)
				node_read(w, leader);
			break;
		case N_FAULTS:
			break;
	}
}
