/*-------------------------------------------------------------------------
 *
 * sim_raft_restore.c
 *		Runs in which disks are restored from snapshots.
 *
 * Some members miss a period in which the others commit.  Then some of those
 * are restored to its beginning and form a majority with the ones that missed
 * it.  Finally the rest return, with or without trimmed logs.  Each period has
 * the seed's usual faults.
 *
 * Commits are lost here, so the checks for that are off.  Log matching is still
 * checked, which makes all entries ever written a tree.  Against that tree:
 *
 * - a member confirms a leader only if that has all its committed entries;
 * - a member stops as diverged only if the leader lacks one of them;
 * - the majority that was working goes on, and each member that returns either
 *   catches up or stops.
 *
 *-------------------------------------------------------------------------
 */
#include "sim_raft.h"

#define PERIOD_STEPS	1500

/* Does the leader's history include the last entry that n has committed? */
static bool
includes(struct world *w, const struct node *leader, struct node *n)
{
	uint64_t	index = leader->raft.last_index;
	uint64_t	term = leader->raft.last_term;

	for (; index > n->raft.commit; index--)
		term = check_known_entry(w, index, term)->prev_term;
	return index == n->raft.commit && term == sim_disk_log_ops.term(&n->disk, index);
}

/* After every step of a member, in runs without a restore too */
void
restore_check(struct world *w, struct node *n)
{
	const struct raft *r = &n->raft;
	const struct node *leader = &w->node[r->diverged_from != 0 ? r->diverged_from : r->leader];
	const bool	leads = leader->state == NODE_UP && leader->raft.role == RAFT_LEADER &&
		leader->raft.term == r->term;

	if (r->diverged_from != 0)
	{
		w->n_diverged++;
		if (!w->restored || (leads && includes(w, leader, n)))
			fail(w, "false alarm: node %d stops as diverged", n->id);
	}
	else if (w->restored && leads && raft_history_confirmed(r) && !includes(w, leader, n))
		fail(w, "node %d follows node %d, which has another history", n->id, leader->id);
}

static bool
has(unsigned set, int id)
{
	return (set & (1U << id)) != 0;
}

/* Up to "count" members that are not in "except" */
static unsigned
choose(struct world *w, unsigned count, unsigned except)
{
	unsigned	set = 0;

	while (count-- > 0)
		set |= 1U << sim_between(&w->rng, 1, w->n_nodes);
	return set & ~except;
}

static void
switch_off(struct world *w, unsigned set)
{
	for (int id = 1; id <= (int) w->n_nodes; id++)
		if (has(set, id))
		{
			node_crash(w, &w->node[id]);
			w->node[id].state = NODE_ABSENT;
			w->node[id].life++;
		}
}

static void
switch_on(struct world *w, unsigned set)
{
	for (int id = 1; id <= (int) w->n_nodes; id++)
		if (has(set, id))
			node_start(w, &w->node[id]);
}

static void
run_period(struct world *w)
{
	for (uint64_t steps = sim_below(&w->rng, PERIOD_STEPS); steps > 0 && !w->failed; steps--)
		world_step(w);
}

/* What is durable; no log has been trimmed yet */
static void
copy_disk(struct node *to, const struct node *from)
{
	const struct sim_disk *d = &from->disk;

	sim_disk_init(&to->disk, 0, 0, &d->base_config, d->base_config_index);
	sim_disk_append(&to->disk, 1, d->synced.entry, (unsigned) d->synced.n);
	sim_disk_synced(&to->disk, to->disk.n_ops);
	to->disk.term = d->term;
	to->disk.vote = d->vote;
	to->applied_durable = from->applied_durable;
}

void
restore_run(struct world *w)
{
	static struct node snapshot[SIM_MAX_NODES + 1];
	const unsigned minority = (w->n_nodes - 1) / 2;
	const unsigned missing = choose(w, (unsigned) sim_between(&w->rng, 0, minority), 0);
	const unsigned returning = choose(w, minority, missing);

	run_period(w);
	for (int id = 1; id <= (int) w->n_nodes; id++)
		copy_disk(&snapshot[id], &w->node[id]);
	switch_off(w, missing);
	/* Then both branches begin with an election from the same term */
	if (sim_chance(&w->rng, 500))
		for (int id = 1; id <= (int) w->n_nodes; id++)
			node_crash(w, &w->node[id]);
	run_period(w);

	switch_off(w, ~0U);
	w->restored = true;
	/* No message outlives the connections of machines that are restored */
	w->net.opt.ordered = true;
	for (int id = 1; id <= (int) w->n_nodes; id++)
	{
		if (!has(missing | returning, id))
		{
			trace(w, "%d is restored", id);
			copy_disk(&w->node[id], &snapshot[id]);
		}
		sim_disk_free(&snapshot[id].disk);
	}
	switch_on(w, ~returning);
	run_period(w);
	world_run(w, 0);

	for (int id = 1; id <= (int) w->n_nodes; id++)
	{
		struct node *n = &w->node[id];

		if (sim_chance(&w->rng, 400))
			sim_disk_trim(&n->disk, sim_between(&w->rng, 0, n->applied_durable) + 1);
	}
	switch_on(w, returning);
	world_run(w, 0);
	for (int id = 1; id <= (int) w->n_nodes; id++)
		if (!has(returning, id) && w->node[id].state != NODE_UP)
			fail(w, "node %d of the working majority has stopped", id);
}
