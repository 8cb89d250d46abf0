/*-------------------------------------------------------------------------
 *
 * sim_raft_script.c
 *		Fixed stories that once went wrong somewhere.
 *
 * In a scripted world nothing happens by itself: a script says which messages
 * arrive, whose disk syncs, who is struck.  The usual checks run after every
 * step; a script adds what it wants to see.
 *
 *-------------------------------------------------------------------------
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "sim_raft.h"

#define EXPECT(w, condition) \
	do { \
		if (!(condition)) \
			fail((w), "line %d: not so: %s", __LINE__, #condition); \
	} while (0)

#define ANY		0

/* ---- a script's vocabulary ---- */

/* Deliver (or lose) what is under way from -> to, oldest first, "most" at most */
static unsigned
move_messages(struct world *w, int from, int to, unsigned most, bool lose)
{
	struct sim_event *kept = NULL;
	size_t		n_kept = 0;
	struct sim_event ev;
	unsigned	n = 0;
	size_t		todo = w->queue.n;

	/* Only what is there now; answers come with the next call */
	kept = sim_xrealloc(NULL, (todo + 1) * sizeof(*kept));
	while (sim_queue_pop(&w->queue, &ev))
		kept[n_kept++] = ev;
	for (size_t i = 0; i < n_kept; i++)
	{
		const bool	mine = kept[i].kind == EV_DELIVER && n < most &&
			(from == ANY || kept[i].other == from) && (to == ANY || kept[i].node == to);

		if (!mine)
			sim_queue_push(&w->queue, kept[i]);
		else
		{
			n++;
			if (lose)
				sim_packet_release(kept[i].ptr);
			else
				world_dispatch(w, &kept[i]);
		}
	}
	free(kept);
	return n;
}

static unsigned
deliver(struct world *w, int from, int to)
{
	return move_messages(w, from, to, UINT32_MAX, false);
}

static void
lose(struct world *w, int from, int to)
{
	move_messages(w, from, to, UINT32_MAX, true);
}

static void
sync_disk(struct world *w, int id)
{
	struct node *n = &w->node[id];

	if (n->state == NODE_UP && n->disk.n_ops > 0)
		node_sync(w, n, n->disk.n_ops);
}

/* Until there is nothing to deliver or to sync among those */
static void
settle(struct world *w, unsigned nodes)
{
	bool		more = true;

	for (unsigned round = 0; more && round < 1000 && !w->failed; round++)
	{
		more = false;
		for (int a = 1; a <= (int) w->n_nodes; a++)
		{
			if ((nodes & (1U << a)) == 0)
				continue;
			if (w->node[a].disk.n_ops > 0 && w->node[a].state == NODE_UP)
			{
				more = true;
				sync_disk(w, a);
			}
			for (int b = 1; b <= (int) w->n_nodes; b++)
				if ((nodes & (1U << b)) != 0)
					more |= deliver(w, a, b) > 0;
		}
	}
}

static void
link_all(struct world *w, int id)
{
	for (int other = 1; other <= (int) w->n_nodes; other++)
		if (other != id && w->node[id].state == NODE_UP && w->node[other].state == NODE_UP)
		{
			node_link_up(w, &w->node[id], other);
			node_link_up(w, &w->node[other], id);
		}
}

static void
crash(struct world *w, int id)
{
	node_crash(w, &w->node[id]);
	for (int other = 1; other <= (int) w->n_nodes; other++)
		if (other != id)
			node_link_down(w, &w->node[other], id);
}

static void
start(struct world *w, int id)
{
	node_start(w, &w->node[id]);
	link_all(w, id);
	lose(w, ANY, ANY);
}

static void
wait_ms(struct world *w, uint64_t ms)
{
	w->now_us += ms * 1000;
}

/* Make it leader with the votes of "voters" (a bit per node); nobody else hears of it */
static void
elect(struct world *w, int id, unsigned voters)
{
	struct node *n = &w->node[id];

	lose(w, ANY, ANY);
	for (unsigned attempt = 0; attempt < 5 && n->raft.role != RAFT_LEADER; attempt++)
	{
		wait_ms(w, 3 * (uint64_t) w->profile.timeout_ms);
		node_timer(w, n);
		for (unsigned leg = 0; leg < 2; leg++)
			for (int v = 1; v <= (int) w->n_nodes; v++)
				if ((voters & (1U << v)) != 0)
				{
					deliver(w, id, v);
					deliver(w, v, id);
				}
		for (int v = 1; v <= (int) w->n_nodes; v++)
			if ((voters & (1U << v)) == 0)
			{
				lose(w, id, v);
				lose(w, v, id);
			}
	}
	EXPECT(w, n->raft.role == RAFT_LEADER);
}

/* Its next heartbeat */
static void
beat(struct world *w, int id)
{
	wait_ms(w, w->profile.timeout_ms / 6 + 1);
	node_timer(w, &w->node[id]);
}

/* Everybody gets everything */
static void
spread(struct world *w, int leader)
{
	beat(w, leader);
	settle(w, ~0U);
	beat(w, leader);
	settle(w, ~0U);
}

static unsigned
nodes_of(int a, int b, int c, int d)
{
	return (1U << a) | (1U << b) | (1U << c) | (1U << d);
}

static uint64_t
term_at(struct world *w, int id, uint64_t index)
{
	return sim_disk_log_ops.term(&w->node[id].disk, index);
}

/* ---- the scripts ---- */

/*
 * Raft, figure 8: an old term's entry reaches a majority under a newer leader
 * and is still overwritten by a third.  Nobody may have called it committed.
 */
static void
figure_8(struct world *w)
{
	elect(w, 1, nodes_of(1, 2, 3, 4));
	spread(w, 1);				/* 1: the no-op everywhere */
	node_propose(w, &w->node[1], 1);	/* 2: at 1 and 2 only */
	deliver(w, 1, 2);
	sync_disk(w, 1);
	sync_disk(w, 2);
	lose(w, ANY, ANY);
	crash(w, 1);
	elect(w, 5, nodes_of(3, 4, 5, 5));	/* another entry 2 in 5's log */
	lose(w, ANY, ANY);
	sync_disk(w, 5);
	crash(w, 5);
	start(w, 1);
	elect(w, 1, nodes_of(1, 2, 3, 4));
	sync_disk(w, 1);
	for (unsigned i = 0; i < 2; i++)	/* the probe, then entry 2 without the no-op */
	{
		for (int to = 2; to <= 3; to++)
		{
			move_messages(w, 1, to, 1, false);
			lose(w, 1, to);
			sync_disk(w, to);
			deliver(w, to, 1);
		}
	}
	EXPECT(w, term_at(w, 3, 2) == term_at(w, 1, 2) && sim_disk_last(&w->node[3].disk) == 2);
	EXPECT(w, raft_commit(&w->node[1].raft) <= 1);
	lose(w, ANY, ANY);
	crash(w, 1);
	start(w, 5);
	elect(w, 5, nodes_of(2, 3, 4, 5));
	spread(w, 5);
	start(w, 1);
	spread(w, 5);
	EXPECT(w, raft_commit(&w->node[5].raft) == sim_disk_last(&w->node[5].disk));
	EXPECT(w, term_at(w, 1, 2) == term_at(w, 5, 2));
}

/*
 * The same for a follower that counts by itself: it gets the old term's entry and
 * a COMMIT_IF, but not the no-op between them.
 */
static void
figure_8_on_a_follower(struct world *w)
{
	w->profile.awaited = 1000;
	elect(w, 1, nodes_of(1, 2, 3, 3));
	spread(w, 1);
	node_propose(w, &w->node[1], 1);	/* 2: at 1 only */
	sync_disk(w, 1);
	lose(w, ANY, ANY);
	crash(w, 1);
	elect(w, 3, nodes_of(2, 3, 3, 3));	/* another entry 2 in 3's log */
	lose(w, ANY, ANY);
	sync_disk(w, 3);
	crash(w, 3);
	start(w, 1);
	elect(w, 1, nodes_of(1, 2, 2, 2));
	sync_disk(w, 1);
	while (w->node[1].raft.progress[2].probing && !w->failed && deliver(w, 1, 2) > 0)
		deliver(w, 2, 1);
	move_messages(w, 1, 2, 1, false);
	move_messages(w, 1, 2, 1, true);
	deliver(w, 1, 2);
	sync_disk(w, 2);
	EXPECT(w, w->node[2].raft.commit_if == 3 && sim_disk_last(&w->node[2].disk) == 2);
	lose(w, ANY, ANY);
	crash(w, 1);
	start(w, 3);
	elect(w, 3, nodes_of(2, 3, 3, 3));
	spread(w, 3);
	EXPECT(w, term_at(w, 2, 2) == term_at(w, 3, 2) && raft_commit(&w->node[2].raft) > 2);
}

/*
 * A follower with a stale tail answers a heartbeat: it may only answer for what
 * the heartbeat proved, not for its last index.
 */
static void
stale_tail(struct world *w)
{
	elect(w, 1, nodes_of(1, 2, 3, 4));
	spread(w, 1);
	node_propose(w, &w->node[1], 4);	/* 2..5: at 1 and 3 only */
	deliver(w, 1, 3);
	sync_disk(w, 1);
	sync_disk(w, 3);
	lose(w, ANY, ANY);
	crash(w, 1);
	elect(w, 2, nodes_of(2, 4, 5, 5));
	lose(w, ANY, ANY);
	node_propose(w, &w->node[2], 3);
	sync_disk(w, 2);
	beat(w, 2);
	deliver(w, 2, 3);			/* the probe only */
	lose(w, 2, 3);
	deliver(w, 3, 2);
	EXPECT(w, w->node[2].raft.progress[3].match == 1);
	settle(w, nodes_of(2, 4, 4, 4));	/* two of five have 2..5 */
	EXPECT(w, raft_commit(&w->node[2].raft) == 1);
	settle(w, ~0U);
	spread(w, 2);
	EXPECT(w, raft_commit(&w->node[3].raft) == 5);
	EXPECT(w, term_at(w, 3, 5) == term_at(w, 2, 5));
}

/*
 * The leader forgets what a follower lacks while that one still applies: it is
 * told once it asks, loses nothing it applied, and works again after the copy.
 */
static void
rebuild_while_applying(struct world *w)
{
	struct node *n = &w->node[3];
	uint64_t	applied;

	elect(w, 1, nodes_of(1, 2, 3, 3));
	node_propose(w, &w->node[1], 5);
	settle(w, ~0U);
	n->applied = 2;				/* of 6; durable: none */
	for (unsigned i = 0; i < 5; i++)
	{
		node_propose(w, &w->node[1], 4);
		settle(w, nodes_of(1, 2, 2, 2));
		lose(w, ANY, 3);
	}
	for (int id = 1; id <= 2; id++)
	{
		w->node[id].applied = w->node[id].applied_durable = raft_commit(&w->node[id].raft);
		sim_disk_trim(&w->node[id].disk, 20);
	}
	for (unsigned i = 0; i < 3 && n->state == NODE_UP; i++)
	{
		beat(w, 1);
		settle(w, ~0U);
		node_apply(w, n);
	}
	EXPECT(w, n->state == NODE_BROKEN && n->lost_index == 6);
	applied = n->applied;
	EXPECT(w, applied > 2);
	EXPECT(w, node_rebuild(w, n) && n->applied >= applied);
	link_all(w, 3);
	node_propose(w, &w->node[1], 2);
	settle(w, ~0U);
	EXPECT(w, raft_commit(&n->raft) == sim_disk_last(&w->node[1].disk));
}

/*
 * A leader that was cut off has a long tail that nobody wants, longer than the
 * others' whole log, and the new leader has forgotten where they parted.  A copy
 * with a smaller index but a later term is more complete than what it has.
 */
static void
rebuild_after_isolation(struct world *w)
{
	elect(w, 1, nodes_of(1, 2, 3, 3));
	spread(w, 1);
	for (unsigned i = 0; i < 10; i++)
		node_propose(w, &w->node[1], 16);
	sync_disk(w, 1);
	lose(w, ANY, ANY);
	elect(w, 2, nodes_of(2, 3, 3, 3));
	node_propose(w, &w->node[2], 10);
	beat(w, 2);
	settle(w, nodes_of(2, 3, 3, 3));
	for (int id = 2; id <= 3; id++)
	{
		w->node[id].applied = w->node[id].applied_durable = raft_commit(&w->node[id].raft);
		sim_disk_trim(&w->node[id].disk, w->node[id].applied);
	}
	EXPECT(w, w->node[2].applied == 12);
	lose(w, ANY, ANY);
	for (unsigned i = 0; i < 3 && w->node[1].state == NODE_UP; i++)
	{
		beat(w, 2);
		settle(w, ~0U);
	}
	EXPECT(w, w->node[1].state == NODE_BROKEN && w->node[1].lost_index > 100);
	EXPECT(w, node_rebuild(w, &w->node[1]));
	link_all(w, 1);
	spread(w, 2);
	EXPECT(w, raft_commit(&w->node[1].raft) == sim_disk_last(&w->node[2].disk));
}

/* An old REBUILD must not make a member throw its log away */
static void
stale_rebuild(struct world *w)
{
	struct raft_msg msg = {.type = RAFT_MSG_REBUILD, .from = 1, .to = 3, .first_index = 4};

	elect(w, 1, nodes_of(1, 2, 3, 3));
	node_propose(w, &w->node[1], 5);
	settle(w, ~0U);
	msg.term = w->node[1].raft.term;
	raft_recv(&w->node[3].raft, &msg, node_now_ms(w, &w->node[3]), &w->node[3].out);
	EXPECT(w, !w->node[3].out.need_rebuild);
	msg.first_index = 8;
	raft_recv(&w->node[3].raft, &msg, node_now_ms(w, &w->node[3]), &w->node[3].out);
	EXPECT(w, w->node[3].out.need_rebuild);
}

static void
remove_member(struct world *w, int leader, int id)
{
	struct raft_config config = w->node[leader].raft.config;

	for (unsigned i = 0; i < config.n; i++)
		if (config.member[i].id == id)
			config.member[i] = config.member[--config.n];
	EXPECT(w, node_change(w, &w->node[leader], &config));
}

/* The leader dies while its change is under way: one follower has it, the next leader has not */
static void
change_during_leader_loss(struct world *w)
{
	elect(w, 1, nodes_of(1, 2, 3, 4));
	spread(w, 1);
	remove_member(w, 1, 5);
	deliver(w, 1, 2);
	sync_disk(w, 2);
	EXPECT(w, world_kind(&w->node[2], 5) == 0);
	lose(w, ANY, ANY);
	crash(w, 1);
	elect(w, 3, nodes_of(3, 4, 5, 5));
	spread(w, 3);
	EXPECT(w, world_kind(&w->node[2], 5) == RAFT_VOTER);	/* rolled back */
	remove_member(w, 3, 4);
	settle(w, ~0U);
	start(w, 1);
	spread(w, 3);
	for (int id = 1; id <= 5; id++)
	{
		EXPECT(w, world_kind(&w->node[id], 4) == 0);	/* 4 was told, too */
		EXPECT(w, world_kind(&w->node[id], 5) == RAFT_VOTER);
		EXPECT(w, id == 4 || raft_commit(&w->node[id].raft) == sim_disk_last(&w->node[3].disk));
	}
}

/* Only the member that is to go hears from the leader, which is then lost: three of four go on */
static void
removal_during_leader_loss(struct world *w)
{
	elect(w, 1, nodes_of(1, 2, 3, 4));
	spread(w, 1);
	remove_member(w, 1, 4);
	deliver(w, 1, 4);
	sync_disk(w, 4);
	lose(w, ANY, ANY);
	crash(w, 1);
	elect(w, 2, nodes_of(2, 3, 4, 4));
}

/*
 * "Bug in single-server membership changes" (raft-dev, 2015): two leaders each
 * change one member from the same configuration; the two results do not overlap.
 * A leader must first commit an entry of its own.
 */
static void
change_before_noop(struct world *w)
{
	struct raft_config config;

	elect(w, 1, nodes_of(1, 2, 3, 4));
	spread(w, 1);
	remove_member(w, 1, 4);		/* {1,2,3} at 1 only */
	sync_disk(w, 1);
	lose(w, ANY, ANY);
	elect(w, 2, nodes_of(2, 3, 4, 4));
	sync_disk(w, 2);
	config = w->node[2].raft.config;
	for (unsigned i = 0; i < config.n; i++)
		if (config.member[i].id == 1)
			config.member[i] = config.member[--config.n];
	if (node_change(w, &w->node[2], &config))	/* {2,3,4}: must not be allowed yet */
	{
		settle(w, nodes_of(2, 4, 4, 4));
		lose(w, ANY, ANY);
		elect(w, 1, nodes_of(1, 3, 3, 3));
		settle(w, nodes_of(1, 3, 3, 3));
		fail(w, "two changes from one configuration");
		return;
	}
	settle(w, nodes_of(2, 3, 4, 4));
	EXPECT(w, node_change(w, &w->node[2], &config));
	settle(w, ~0U);
	EXPECT(w, raft_commit(&w->node[2].raft) == 3);
}

/* A change in a minority must not create a second majority */
static void
change_while_pending(struct world *w)
{
	struct raft_config config;

	elect(w, 1, nodes_of(1, 2, 3, 4));
	spread(w, 1);
	remove_member(w, 1, 5);
	lose(w, ANY, ANY);
	config = w->node[1].raft.config;
	for (unsigned i = 0; i < config.n; i++)
		if (config.member[i].id == 4)
			config.member[i] = config.member[--config.n];
	EXPECT(w, !node_change(w, &w->node[1], &config));
	beat(w, 1);
	settle(w, nodes_of(1, 2, 2, 2));
	EXPECT(w, raft_commit(&w->node[1].raft) == 1);
}

/* A voter that crashes after its answer must not vote again in that term */
static void
vote_after_crash(struct world *w)
{
	for (int id = 1; id <= 2; id++)	/* both get their promises */
	{
		wait_ms(w, 1000);
		node_timer(w, &w->node[id]);
		deliver(w, id, 3);
		EXPECT(w, w->node[id].raft.role == RAFT_PRECANDIDATE);
	}
	deliver(w, 3, 1);
	deliver(w, 3, 2);
	lose(w, 1, 2);
	lose(w, 2, 1);
	EXPECT(w, w->node[1].raft.role == RAFT_CANDIDATE && w->node[2].raft.role == RAFT_CANDIDATE);
	EXPECT(w, w->node[1].raft.term == w->node[2].raft.term);
	deliver(w, 1, 3);
	deliver(w, 3, 1);
	EXPECT(w, w->node[1].raft.role == RAFT_LEADER);
	lose(w, 1, 3);
	node_crash(w, &w->node[3]);
	node_start(w, &w->node[3]);
	node_link_up(w, &w->node[3], 2);
	deliver(w, 2, 3);			/* 2's request has been on its way all the time */
	deliver(w, 3, 2);
	EXPECT(w, w->node[2].raft.role != RAFT_LEADER);
}

/* ---- whole runs with one kind of trouble ---- */

/* Run virtual time; returns when a leader other than "not" has committed something new */
static uint64_t
until_committed(struct world *w, int not, uint64_t limit_us)
{
	const uint64_t begin = w->now_us;
	uint64_t	index = 0;
	uint64_t	term = 0;

	while (!w->failed && w->now_us < begin + limit_us && world_step(w))
	{
		struct node *leader = world_leader(w);

		if (leader == NULL || leader->id == not)
			continue;
		if (leader->raft.term != term)
		{
			if (node_propose(w, leader, 1))
			{
				term = leader->raft.term;
				index = leader->raft.last_index;
			}
		}
		else if (raft_commit(&leader->raft) >= index)
			return w->now_us - begin;
	}
	fail(w, "nothing committed within %llu us", (unsigned long long) limit_us);
	return 0;
}

static void
calm(struct world *w, uint64_t seed, unsigned n_nodes)
{
	world_init(w, seed, n_nodes);
	memset(w->profile.weight, 0, sizeof(w->profile.weight));
	w->healed = true;			/* no faults of its own */
	w->profile.unnoticed = 0;
	w->profile.trims = false;
	w->net.opt = (struct sim_net_options) {.min_us = 50, .max_us = 500, .ordered = true};
	for (int id = 1; id <= (int) w->n_nodes; id++)
		w->node[id].sync_us = 1000;
}

/*
 * The leader is killed and its connections close: no timer may have to run
 * out.  The slowest of many seeds counts.
 */
static void
failover_time(struct world *w)
{
	uint64_t	worst = 0;
	uint64_t	sum = 0;
	const unsigned seeds = 200;

	for (unsigned seed = 1; seed <= seeds && !w->failed; seed++)
	{
		struct node *leader;
		uint64_t	took;

		world_clear(w);
		calm(w, seed, seed % 2 == 0 ? 3 : 5);
		until_committed(w, 0, 20000000);
		until_committed(w, 0, 20000000);
		leader = world_leader(w);
		if (leader == NULL)
			break;
		w->profile.down_us = 10000000;
		w->healed = false;		/* else it restarts at once */
		node_crash(w, leader);
		memset(w->profile.weight, 0, sizeof(w->profile.weight));
		took = until_committed(w, leader->id, 20000000);
		sum += took;
		if (took > worst)
			worst = took;
		EXPECT(w, took < 1000 * (50 + w->profile.timeout_ms / 10));
	}
	if (!w->failed)
		printf("sim_raft: failover after a closed connection: mean %llu us, worst %llu us\n",
		   (unsigned long long) (sum / seeds), (unsigned long long) worst);
}

/* Followers stop and go on in turn under load: none may get stuck or fall behind for good */
static void
pause_cycles(struct world *w)
{
	for (unsigned seed = 1; seed <= 20 && !w->failed; seed++)
	{
		world_clear(w);
		calm(w, seed, 3);
		until_committed(w, 0, 20000000);
		for (unsigned cycle = 0; cycle < 12 && !w->failed; cycle++)
		{
			struct node *n = &w->node[1 + cycle % 3];
			const uint64_t until = w->now_us + 2000 * (uint64_t) w->profile.timeout_ms;

			n->paused = true;
			sim_queue_push(&w->queue, (struct sim_event)
			{
				.at_us = until, .kind = EV_RESUME, .node = n->id, .other = (int) n->life
			});
			while (!w->failed && w->now_us < until && world_step(w))
				;
			if (cycle % 4 == 3)
				for (int id = 1; id <= 3; id++)
					sim_disk_trim(&w->node[id].disk, w->node[id].applied_durable / 2 + 1);
		}
		world_run(w, 0);		/* liveness */
	}
}

unsigned
run_scripts(bool verbose)
{
	static const struct
	{
		const char *name;
		void		(*run) (struct world *w);
		unsigned	n_nodes;	/* 0: makes its own worlds */
	}			script[] = {
		{"figure_8", figure_8, 5},
		{"figure_8_on_a_follower", figure_8_on_a_follower, 3},
		{"stale_tail", stale_tail, 5},
		{"rebuild_while_applying", rebuild_while_applying, 3},
		{"rebuild_after_isolation", rebuild_after_isolation, 3},
		{"stale_rebuild", stale_rebuild, 3},
		{"change_during_leader_loss", change_during_leader_loss, 5},
		{"removal_during_leader_loss", removal_during_leader_loss, 4},
		{"change_before_noop", change_before_noop, 4},
		{"change_while_pending", change_while_pending, 5},
		{"vote_after_crash", vote_after_crash, 3},
		{"failover_time", failover_time, 0},
		{"pause_cycles", pause_cycles, 0},
	};
	static struct world w;
	unsigned	failed = 0;

	w.known_slots = 65536;
	w.known = sim_xrealloc(NULL, w.known_slots * sizeof(*w.known));
	memset(w.known, 0, w.known_slots * sizeof(*w.known));
	for (size_t i = 0; i < sizeof(script) / sizeof(script[0]); i++)
	{
		if (script[i].n_nodes > 0)
		{
			w.scripted = true;
			w.trace = verbose;
			world_init(&w, 1, script[i].n_nodes);
			for (int id = 1; id <= (int) script[i].n_nodes; id++)
				link_all(&w, id);
		}
		script[i].run(&w);
		if (w.failed)
			printf("sim_raft: script %s failed: %s\n", script[i].name, w.failure);
		else if (verbose)
			printf("sim_raft: script %s ok\n", script[i].name);
		failed += w.failed;
		world_clear(&w);
	}
	free(w.known);
	return failed;
}
