/*-------------------------------------------------------------------------
 *
 * sim_lock.c
 *		Simulator of the cluster lock manager: scenarios, faults and the main loop.
 *
 *	sim_lock [--seeds N] [--first-seed N] [--mutate MISTAKE]
 *
 *-------------------------------------------------------------------------
 */
#include "sim_lock.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define JOBS			120
#define FAULTS_END_MS	10000
#define LIMIT_MS		60000
/* Until a cover arrives, each session may ask for each mode of each space */
#define MOST_ASKED_ALONE	(SESSIONS * 10UL)

static const struct scenario scenarios[] = {
	{"one node",.one_node = true},
	{.name = "calm"},
	{"handovers",.handovers = true},
	{"mixed settings",.unlocked_writers = true},
	{"cancels",.cancels = true,.handovers = true},
	{"failures",.failures = true,.cancels = true,.handovers = true,.unlocked_writers = true},
	{"partitions",.failures = true},
	{"stopped clocks",.failures = true,.stopped_clocks = true},
	{"goodbyes",.failures = true,.goodbyes = true},
	{"everything",.failures = true,.stopped_clocks = true,.cancels = true,.handovers = true,.unlocked_writers = true}
};

struct world world;
struct counts counts;

static const char *mistake = NULL;

bool
lock_mistake(const char *name)
{
	return mistake != NULL && strcmp(name, mistake) == 0;
}

void
violation(const char *what)
{
	printf("sim_lock: seed %" PRIu64 " (%s) failed at %" PRIu64 " ms: %s\n", world.seed, world.scenario->name, world.now_ms, what);
	EACH_SESSION(s)
	{
		EACH_CLAIM(c, s->job)
			fprintf(stderr, "node %d session %d: key %" PRIu64 " mode %d flags %#x state %d%s%s\n", s->node->id, s->owner,
					c->lock.key, c->lock.mode, c->lock.flags, claim_state(s, c), c->held ? " held" : "", s->ticket ? " proposed" : "");
	}
	exit(1);
}

static void
reconnect(struct node *n)
{
	EACH_NODE(other)
	{
		sim_net_reset_link(&world.net, n->id, other->id);
		order_peer_down(n->order, other->id, world.now_ms);
		order_peer_down(other->order, n->id, world.now_ms);
		order_peer_up(n->order, other->id, world.now_ms);
		order_peer_up(other->order, n->id, world.now_ms);
	}
}

/* M10.  The message is delivered at once, since the restart resets the links.  Some nodes will not hear of that. */
static void
say_goodbye(struct node *n)
{
	EACH_NODE(other)
	{
		order_receive(other->order, &(struct wire_msg) {.type = WIRE_GOODBYE,.from = n->id,.to = other->id,.u.hello.epoch = n->epoch},
					  world.now_ms);
		world.net.cut[n->id][other->id] = chance(500);
	}
}

/* Returns when the next fault may begin */
static uint64_t
inject_fault(struct node *n)
{
	const uint64_t until_ms = world.now_ms + sim_below(&world.rng, (uint64_t) 3 * ORDER_LEASE_ELECTIONS * ELECTION_MS);

	switch (sim_below(&world.rng, 8))
	{
		case 0:
			node_stop(n);
			node_start(n);
			reconnect(n);
			return world.now_ms;
		case 7:
			if (lock_client_end_lease(n->client))
				say_goodbye(n);
			node_stop(n);
			node_start(n);
			reconnect(n);
			break;
		case 1:
			reconnect(n);
			return world.now_ms;
		case 2:
			n->paused_until_ms = until_ms;
			break;
		case 3:
			world.net.opt.drop = world.net.opt.duplicate = 50;
			break;
		default:
			EACH_NODE(other)
			{
				world.net.cut[n->id][other->id] = chance(850);
				world.net.cut[other->id][n->id] = chance(850);
			}
			break;
	}
	return until_ms;
}

/* M10: a node restarts cleanly, and later a new leader cannot hear it.  Random faults rarely produce that sequence. */
static uint64_t
restart_or_isolate(struct node *n)
{
	if (n->epoch == 1)
	{
		if (lock_client_end_lease(n->client))
			say_goodbye(n);
		sim_net_heal(&world.net);
		node_stop(n);
		node_start(n);
		reconnect(n);
		return world.now_ms;
	}
	EACH_NODE(other)
	{
		world.net.cut[n->id][other->id] = world.net.cut[other->id][n->id] = true;
		(void) order_transfer(other->order, n->id % NODES + 1, world.now_ms);
	}
	return world.now_ms + ELECTION_MS / 2;
}

static void
disturb(uint64_t *fault_until_ms)
{
	struct node *n = &world.node[sim_between(&world.rng, 1, NODES)];

	if (!world.scenario->one_node && chance(20))
		world.busy_node = chance(500) ? 0 : n->id;
	if (world.now_ms < *fault_until_ms)
		return;
	sim_net_heal(&world.net);
	world.net.opt.drop = world.net.opt.duplicate = 0;
	if (world.jobs_left == 0 || world.now_ms > FAULTS_END_MS)
		return;
	if (world.scenario->handovers && chance(30))
		(void) order_transfer(n->order, (uint8_t) sim_between(&world.rng, 1, NODES), world.now_ms);
	if (world.scenario->failures && world.committed > 0 && chance(world.scenario->goodbyes ? 100 : 15))
		*fault_until_ms = world.scenario->goodbyes ? restart_or_isolate(n) : inject_fault(n);
}

static bool
is_done(void)
{
	EACH_SESSION(s)
	{
		if (s->job.id != 0)
			return false;
	}
	return world.jobs_left == 0;
}

static void
set_up(uint64_t seed)
{
	struct raft_config config = {.n = NODES};

	world = (struct world) {.seed = seed,.rng = {seed},.now_ms = 1,.jobs_left = JOBS};
	world.scenario = &scenarios[seed % (sizeof(scenarios) / sizeof(scenarios[0]))];
	world.net = (struct sim_net)
	{
		.opt = {.min_us = 100,.max_us = 2000,.slow = 20,.slow_us = 10000,.ordered = true},.rng = &world.rng,.queue = &world.queue
	};
	world.first_space = (unsigned) sim_below(&world.rng, 2);
	world.last_space = (unsigned) sim_between(&world.rng, world.first_space, 2);
	if (world.scenario->goodbyes)
		world.first_space = world.last_space = 0;
	world.keys = 1u << sim_below(&world.rng, 4);
	world.busy_node = (uint8_t) sim_between(&world.rng, 1, NODES);
	for (uint8_t id = 1; id <= NODES; id++)
	{
		world.node[id].id = config.member[id - 1].id = id;
		config.member[id - 1].kind = RAFT_VOTER;
	}
	EACH_NODE(n)
	{
		sim_disk_init(&n->disk, 0, 0, &config, 0);
		node_start(n);
	}
	EACH_NODE(n)
		reconnect(n);
}

static void
run(uint64_t seed)
{
	const unsigned long asked = counts.asked;
	uint64_t	fault_until_ms = 0;
	struct sim_event event;

	for (set_up(seed); !is_done(); world.now_ms++)
	{
		if (world.now_ms > LIMIT_MS)
			violation("a wait never ends");
		disturb(&fault_until_ms);
		while (world.queue.n > 0 && world.queue.heap[0].at_us <= world.now_ms * 1000 && sim_queue_pop(&world.queue, &event))
			node_receive(&event);
		EACH_NODE(n)
			node_step(n);
	}
	if (world.scenario->one_node && counts.asked - asked > MOST_ASKED_ALONE)
		violation("a node that is alone keeps asking");

	while (sim_queue_pop(&world.queue, &event))
		sim_packet_release(event.ptr);
	EACH_NODE(n)
	{
		node_stop(n);
		sim_disk_free(&n->disk);
	}
	sim_queue_free(&world.queue);
	sim_arena_free(&world.arena);
}

int
main(int argc, char **argv)
{
	uint64_t	first = 1;
	uint64_t	seeds = 100;

	for (int i = 1; i < argc; i += 2)
	{
		if (i + 1 < argc && strcmp(argv[i], "--seeds") == 0)
			seeds = strtoull(argv[i + 1], NULL, 10);
		else if (i + 1 < argc && strcmp(argv[i], "--first-seed") == 0)
			first = strtoull(argv[i + 1], NULL, 10);
		else if (i + 1 < argc && strcmp(argv[i], "--mutate") == 0)
			mistake = argv[i + 1];
		else
		{
			fprintf(stderr, "usage: sim_lock [--seeds N] [--first-seed N] [--mutate MISTAKE]\n");
			return 2;
		}
	}
	for (uint64_t seed = first; seed < first + seeds; seed++)
		run(seed);
	printf("sim_lock: %" PRIu64 " seeds passed: %lu commits, %lu locks asked for, %lu covered, %lu refused, "
		   "%lu deadlocks, %lu conflicts, %lu sessions terminated\n",
		   seeds, counts.commits, counts.asked, counts.covered, counts.refused, counts.deadlocks, counts.conflicts, counts.terminated);
	return 0;
}
