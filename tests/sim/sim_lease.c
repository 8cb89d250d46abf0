/*-------------------------------------------------------------------------
 *
 * sim_lease.c
 *		Leased reads (core/order/order_lease.c) with real consensus, in steps of a millisecond.
 *
 * The oracle knows nothing of rosters.  It keeps the highest index that any client may have been shown,
 * and a read is stale if its snapshot lacks what had been shown when it began.  That must not happen
 * unless the reader's clock has stopped, and even then its transaction must not commit.  When the
 * faults end, with one node possibly dead, all entries must become stable and leases must work again.  While
 * only the leader has clients, its reads must not wait for its own commits.
 *
 *	sim_lease [--seeds N] [--first-seed S] [--mutate NAME]
 *
 *-------------------------------------------------------------------------
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/version.h"
#include "order/order.h"
#include "sim.h"

#define MAX_NODES		5
#define SESSIONS		4
#define ELECTION_MS		60
#define SLOW_MS			40
#define FAULTS_MS		4000
#define SETTLE_MS		1500

struct packet
{
	struct sim_packet head;
	size_t		len;
	uint8_t		bytes[];
};

struct session
{
	struct order_lease lease;	/* when the read began; no seat: idle */
	uint64_t	must_see;
};

struct node
{
	uint8_t		id;
	uint8_t		kind;
	uint32_t	epoch;
	struct order *order;
	struct sim_disk disk;
	uint64_t	clock_us;
	uint64_t	tick_us;		/* by which its clock advances in a millisecond */
	uint64_t	paused_until;	/* the worker; sessions go on unless it is frozen */
	uint64_t	frozen_until;
	uint64_t	deaf_until;		/* messages to it are delayed */
	uint64_t	cut_at;			/* they are slow until then, and then its links close */
	uint64_t	disk_stalls_until;
	uint64_t	apply_stalls_until;
	uint64_t	applied;
	uint64_t	flushed;
	uint64_t	barrier;		/* it serves from this index on, as a real node does */
	uint32_t	wanted_ms;
	struct order_lease lease;
	struct session session[SESSIONS];
	uint64_t	last_read;
};

static struct
{
	uint64_t	seed;
	uint64_t	now;
	uint8_t		n;
	bool		writes;
	uint8_t		writer;			/* the only node that writes; 0: all do */
	uint64_t	shown;
	uint64_t	tickets;
	struct sim_rng rng;
	struct sim_queue queue;
	struct sim_net net;
	struct sim_arena arena;
	struct node node[MAX_NODES + 1];
}			w;

static const char *mistake = NULL;
static uint64_t n_reads;
static uint64_t n_stale;
static uint64_t n_promoted;

extern bool lease_mistake(const char *name);

bool
lease_mistake(const char *name)
{
	return mistake != NULL && strcmp(name, mistake) == 0;
}

static void
require(bool holds, const struct node *n, const char *violation)
{
	if (holds)
		return;
	printf("sim_lease: seed %" PRIu64 " FAILED at %" PRIu64 " ms on node %d: %s\n", w.seed, w.now, n->id, violation);
	exit(1);
}

static bool
chance(unsigned per_thousand)
{
	return sim_chance(&w.rng, per_thousand);
}

static uint64_t
clock_of(const struct node *n)
{
	return n->clock_us / 1000;
}

/* ---- order_ops ---- */

static bool
op_save_vote(void *arg, uint64_t term, uint8_t vote)
{
	struct node *n = arg;

	n->disk.term = term;
	n->disk.vote = vote;
	return true;
}

static bool
op_log_truncate(void *arg, uint64_t from)
{
	sim_disk_truncate(&((struct node *) arg)->disk, from);
	return true;
}

static bool
op_log_append(void *arg, uint64_t first, const struct raft_entry *entries, unsigned n)
{
	for (unsigned i = 0; i < n; i++)
	{
		struct raft_entry copy = entries[i];

		if (copy.len > 0)
			copy.data = memcpy(sim_alloc(&w.arena, copy.len), copy.data, copy.len);
		sim_disk_append(&((struct node *) arg)->disk, first + i, &copy, 1);
	}
	return true;
}

static bool
op_log_entry(void *arg, uint64_t index, struct raft_entry *entry)
{
	return sim_image_get(&((struct node *) arg)->disk.now, index, entry);
}

static void
op_send(void *arg, const struct wire_msg *m)
{
	struct packet *p = sim_xrealloc(NULL, sizeof(*p) + wire_msg_size(m));

	p->head = (struct sim_packet) {.refs = 1,.from = m->from,.to = m->to};
	p->len = wire_msg_encode(m, p->bytes, wire_msg_size(m));
	sim_net_send(&w.net, (w.now < w.node[m->to].cut_at ? w.now + SLOW_MS : w.now) * 1000, &p->head);
}

static void
op_verdict(void *arg, uint64_t ticket, enum order_verdict verdict, const struct wire_reject *reject)
{
}

static void
op_decided(void *arg, uint64_t index, const struct raft_entry *entry, enum order_decided what, uint64_t ticket)
{
	struct wire_entry e;

	if (what != ORDER_SKIP && wire_entry_decode(&e, entry->data, entry->len) && e.len > 0)
		require(!*(const bool *) e.data, arg, "a stale read has led to a commit");
}

static void
op_read_done(void *arg, uint64_t ctx, bool ok, uint64_t index)
{
	if (ok)
		((struct node *) arg)->barrier = index;
}

static void
op_changed(void *arg)
{
}

static void
op_lease(void *arg, const struct order_lease *lease)
{
	((struct node *) arg)->lease = *lease;
}

/* ---- a node ---- */

static void
set_link(struct node *a, struct node *b, bool up)
{
	if (a == b || a->order == NULL || b->order == NULL)
		return;
	sim_net_reset_link(&w.net, a->id, b->id);
	w.net.cut[a->id][b->id] = w.net.cut[b->id][a->id] = !up;
	(up ? order_peer_up : order_peer_down) (a->order, b->id, clock_of(a));
	(up ? order_peer_up : order_peer_down) (b->order, a->id, clock_of(b));
}

static void
set_links(struct node *n, bool up)
{
	for (int id = 1; id <= w.n; id++)
		set_link(n, &w.node[id], up);
}

static void
restart(struct node *n)
{
	static const struct order_ops ops = {
		.save_vote = op_save_vote,.log_truncate = op_log_truncate,.log_append = op_log_append,.log_entry = op_log_entry,
		.send = op_send,.verdict = op_verdict,.decided = op_decided,.read_done = op_read_done,.changed = op_changed,
		.lease = op_lease
	};
	const struct order_options opt = {
		.raft = {
			.id = n->id,.election_timeout_ms = ELECTION_MS,.heartbeat_ms = ELECTION_MS / 4,.max_inflight_bytes = 1 << 20,
			.max_inflight_msgs = 32,.max_append_bytes = 1 << 10,.seed = sim_next(&w.rng),
			.log_ops = &sim_disk_log_ops,.log = &n->disk
		},
		.epoch = ++n->epoch,.applied = n->flushed,.term = n->disk.term,.vote = n->disk.vote,
		.propose_window_bytes = 1 << 20,.product_version = MTM_PRODUCT_VERSION,.data = n->kind == RAFT_VOTER
	};

	set_links(n, false);
	order_free(n->order);
	sim_disk_crash(&n->disk, &w.rng);
	n->applied = n->flushed;
	n->barrier = UINT64_MAX;
	n->lease = (struct order_lease) {0};
	memset(n->session, 0, sizeof(n->session));
	n->order = order_create(&opt, &ops, n, clock_of(n));
	order_set_local(n->order, &(struct order_local) {.state = ORDER_NODE_ONLINE});
	set_links(n, true);
}

static bool
serves(const struct node *n)
{
	const struct raft *r = order_raft(n->order);

	return n->kind == RAFT_VOTER && n->applied >= n->barrier && raft_is_voter(r, n->id);
}

static void
submit(struct node *n, bool leased, bool stale)
{
	const struct cert_key key = {order_seat_key(n->id), n->applied, CERT_KEY_SHARE};
	const struct wire_entry e = {
		.kind = WIRE_ENTRY_TXN,.txid = {n->id, n->epoch, ++w.tickets << WIRE_HOLDER_BITS},.n_keys = leased,
		.len = sizeof(stale),.data = &stale
	};
	uint8_t		buf[WIRE_TXN_OVERHEAD + WIRE_KEY_MAX_SIZE + sizeof(stale)];

	if (w.writes && (w.writer == 0 || w.writer == n->id) && order_can_submit(n->order))
		order_submit(n->order, e.txid.number, buf, wire_entry_encode(&e, &key, buf, sizeof(buf)), clock_of(n));
}

static void
step_session(struct node *n, struct session *s)
{
	if (s->lease.seat == 0 && chance(400) && (clock_of(n) < n->lease.until_ms || lease_mistake("lease-never-ends")))
		*s = (struct session) {n->lease, w.shown};
	if (s->lease.seat == 0 || (n->applied < s->lease.known && !lease_mistake("read-without-applying")))
		return;
	if (s->lease.seat == n->lease.seat)
	{
		const bool	stale = n->applied < s->must_see;

		require(!stale || n->frozen_until != 0, n, "stale read");
		n_reads++;
		n_stale += stale;
		n->last_read = w.now;
		if (stale || chance(20))
			submit(n, true, stale);
	}
	s->lease.seat = 0;
}

/* As far as every member can still catch up */
static void
trim(struct node *n)
{
	uint64_t	keep = order_roster_needed_from(n->order);

	for (int id = 1; id <= w.n; id++)
	{
		if (w.node[id].flushed + 1 < keep)
			keep = w.node[id].flushed + 1;
	}
	if (keep > n->disk.now.first)
		sim_disk_trim(&n->disk, keep);
}

static void
step_worker(struct node *n)
{
	const uint64_t now = clock_of(n);

	order_tick(n->order, now);
	if (n->barrier == UINT64_MAX && raft_is_voter(order_raft(n->order), n->id) && chance(300))
		order_read(n->order, 1, now);
	order_want_lease(n->order, serves(n) ? n->wanted_ms : 0, now, now);
	if (n->disk.n_ops > 0 && w.now >= n->disk_stalls_until && chance(600))
		order_persisted(n->order, sim_disk_synced(&n->disk, n->disk.n_ops), now);
	order_note_applied(n->order, n->applied);
	order_flush(n->order, now);
	if (n->disk.n_ops == 0 && chance(50))
	{
		n->flushed = n->applied;
		trim(n);
	}
}

static void
step_node(struct node *n)
{
	uint64_t	shown;

	if (w.now < n->frozen_until)
		return;
	n->clock_us += n->tick_us;
	/* the others notice first, and what they have sent still arrives */
	for (int id = 1; w.now + SLOW_MS == n->cut_at && id <= w.n; id++)
		order_peer_down(w.node[id].order, n->id, clock_of(&w.node[id]));
	if (n->cut_at != 0 && w.now == n->cut_at)
		set_links(n, false);
	if (w.now >= n->paused_until)
		step_worker(n);
	while (w.now >= n->apply_stalls_until && n->applied < order_decided_index(n->order) && chance(800))
		n->applied++;
	if (!serves(n))
		return;
	shown = n->applied < n->lease.stable ? n->applied : n->lease.stable;
	if (shown > w.shown)
		w.shown = shown;
	for (int i = 0; i < SESSIONS; i++)
		step_session(n, &n->session[i]);
	if (chance(50))
		submit(n, false, false);
}

static void
deliver(struct sim_event event)
{
	static struct raft_entry entries[WIRE_MAX_ENTRIES];
	struct packet *p = event.ptr;
	struct node *n = &w.node[event.node];
	const uint64_t until = n->deaf_until > n->paused_until ? n->deaf_until : n->paused_until;
	struct wire_msg m;

	if (w.now < until)
	{
		event.at_us = until * 1000 - 999;
		sim_queue_push(&w.queue, event);
		return;
	}
	require(wire_msg_decode(&m, entries, WIRE_MAX_ENTRIES, p->bytes, p->len), n, "a message cannot be decoded");
	if (sim_net_arrives(&w.net, &p->head))
		order_receive(n->order, &m, clock_of(n));
	sim_packet_release(&p->head);
}

/* ---- faults ---- */

/* A learner starts again from a copy of the leader's database, with an empty log */
static void
copy_node(struct node *n, struct node *leader)
{
	const struct raft *r = order_raft(leader->order);
	uint64_t	base = leader->applied;

	for (int id = 1; id <= w.n; id++)
	{
		if (id != n->id && raft_is_voter(order_raft(w.node[id].order), n->id))
			return;
		/* should it become the leader, the others must be able to catch up */
		if (id != n->id && w.node[id].applied < base)
			base = w.node[id].applied;
	}
	if (base < r->config_index || base + 1 < leader->disk.now.first)
		return;
	sim_disk_free(&n->disk);
	sim_disk_init(&n->disk, base, sim_disk_log_ops.term(&leader->disk, base), &r->config, r->config_index);
	n->flushed = base;
	restart(n);
}

/* The last node is dropped, added as a learner, and promoted */
static void
change_members(struct node *leader, bool may_drop)
{
	struct raft_config config = order_raft(leader->order)->config;
	struct node *n = &w.node[w.n];
	uint8_t		buf[1 + 2 * MAX_NODES];
	bool		promotes = false;

	if (order_raft(leader->order)->role != RAFT_LEADER || leader == n || w.now < leader->paused_until)
		return;
	if (config.n < w.n)
	{
		config.member[config.n].id = n->id;
		config.member[config.n++].kind = RAFT_LEARNER;
	}
	else if (config.member[w.n - 1].kind == RAFT_LEARNER)
	{
		if (chance(300))
			copy_node(n, leader);
		config.member[w.n - 1].kind = n->kind;
		promotes = true;
	}
	else if (may_drop)
		config.n--;
	else
		return;
	if (order_change(leader->order, buf, raft_config_encode(&config, buf, sizeof(buf)), clock_of(leader)) == RAFT_OK)
		n_promoted += promotes;
}

static struct node *
any_node(void)
{
	return &w.node[sim_between(&w.rng, 1, w.n)];
}

static void
any_fault(void)
{
	struct node *n = any_node();
	const uint64_t until = w.now + sim_between(&w.rng, 5, 400);

	if (w.now < n->paused_until)
		return;
	switch (sim_below(&w.rng, 15))
	{
		case 0:
			restart(n);
			break;
		case 1:
			n->cut_at = chance(500) ? until : w.now + 1;
			break;
		case 2:
			set_link(n, any_node(), false);
			break;
		case 3:
			n->paused_until = until;
			if (w.seed % 4 == 0)
				n->frozen_until = until;
			break;
		case 4:
			n->deaf_until = until;
			break;
		case 5:
			n->disk_stalls_until = until;
			break;
		case 6:
			n->wanted_ms = 50 * (uint32_t) sim_below(&w.rng, 4);
			break;
		case 7:
			(void) order_transfer(n->order, any_node()->id, clock_of(n));
			break;
		case 8:
		case 9:
			change_members(n, true);
			break;
		case 10:
			n->apply_stalls_until = until;
			break;
		case 11:
			w.writer = order_raft(n->order)->leader * chance(700);
			break;
		default:
			set_links(n, true);
			break;
	}
}

/* ---- one run ---- */

static void
run_for(uint64_t ms, unsigned faults)
{
	for (const uint64_t end = w.now + ms; w.now < end; w.now++)
	{
		struct sim_event event;

		while (w.queue.n > 0 && w.queue.heap[0].at_us <= w.now * 1000 && sim_queue_pop(&w.queue, &event))
			deliver(event);
		for (int id = 1; id <= w.n; id++)
			step_node(&w.node[id]);
		if (chance(faults))
			any_fault();
		if (chance(100))
			change_members(any_node(), false);
	}
}

/* E8 */
static void
check_sole_writer(struct node *leader, const struct node *dead)
{
	w.writer = leader->id;
	for (int id = 1; id <= w.n; id++)
		w.node[id].wanted_ms = id == leader->id ? 100 : 0;
	run_for(SETTLE_MS / 4, 0);
	leader->apply_stalls_until = w.now + SETTLE_MS / 4;
	run_for(SETTLE_MS / 4, 0);
	require(leader->lease.seat != 0 && leader->lease.known <= leader->applied, leader, "its reads wait for its own commits");
	w.writes = false;
	run_for(ELECTION_MS, 0);
	for (struct node *n = &w.node[1]; n <= &w.node[w.n]; n++)
		require(n == dead || !serves(n) || n->lease.stable + 1 >= leader->applied, n, "the leader's commits do not become stable");
}

static void
check_recovery(void)
{
	const struct node *dead = any_node();

	for (int id = 1; id <= w.n; id++)
	{
		set_links(&w.node[id], true);
		w.node[id].wanted_ms = 100;
		w.node[id].cut_at = 0;
	}
	w.net.opt.slow = 0;
	w.writer = 0;
	run_for(SETTLE_MS, 0);
	set_links(&w.node[dead->id], false);
	run_for(SETTLE_MS / 2, 0);
	for (struct node *n = &w.node[1]; n <= &w.node[w.n]; n++)
	{
		const uint64_t applied = n->applied;

		if (n == dead || !serves(n))
			continue;
		run_for(ELECTION_MS, 0);
		require(n->lease.stable >= applied, n, "entries do not become stable");
		require(n->last_read + ELECTION_MS >= w.now, n, "it gets no lease");
	}
	/* if messages overtake each other, the other nodes have a long queue of proposals to send again */
	for (struct node *n = &w.node[1]; w.net.opt.ordered && n <= &w.node[w.n]; n++)
	{
		if (n != dead && serves(n) && order_raft(n->order)->role == RAFT_LEADER)
			check_sole_writer(n, dead);
	}
	w.writes = false;
	for (int id = 1; id <= w.n; id++)
		w.node[id].wanted_ms = 0;
	run_for(SETTLE_MS / 4, 0);
	for (struct node *n = &w.node[1]; n <= &w.node[w.n]; n++)
		require(n == dead || !serves(n) || n->lease.stable == ORDER_ALL_STABLE, n, "the roster does not become empty");
}

static void
run_seed(uint64_t seed)
{
	struct raft_config config;
	struct sim_event event;

	memset(&w, 0, sizeof(w));
	w.rng.state = w.seed = seed;
	w.writes = true;
	w.net.rng = &w.rng;
	w.net.queue = &w.queue;
	w.net.opt = (struct sim_net_options) {.min_us = 100,.max_us = 3000,.slow = 2,.slow_us = 40000,.ordered = chance(700)};
	config.n = w.n = (uint8_t) sim_between(&w.rng, 3, MAX_NODES);
	for (uint8_t id = 1; id <= w.n; id++)
	{
		struct node *n = &w.node[id];

		config.member[id - 1].id = n->id = id;
		config.member[id - 1].kind = n->kind = id == 3 && chance(300) ? RAFT_REFEREE : RAFT_VOTER;
		n->clock_us = sim_between(&w.rng, 1000000, 9000000);
		n->tick_us = chance(500) ? 1000 : 1100;
		n->wanted_ms = 100;
	}
	for (int id = 1; id <= w.n; id++)
	{
		sim_disk_init(&w.node[id].disk, 0, 0, &config, 0);
		restart(&w.node[id]);
	}
	run_for(FAULTS_MS, chance(500) ? 8 : 25);
	check_recovery();

	while (sim_queue_pop(&w.queue, &event))
		sim_packet_release(event.ptr);
	sim_queue_free(&w.queue);
	for (int id = 1; id <= w.n; id++)
	{
		order_free(w.node[id].order);
		sim_disk_free(&w.node[id].disk);
	}
	sim_arena_free(&w.arena);
}

int
main(int argc, char **argv)
{
	uint64_t	seeds = 100;
	uint64_t	first = 1;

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
			fprintf(stderr, "usage: sim_lease [--seeds N] [--first-seed S] [--mutate NAME]\n");
			return 2;
		}
	}
	for (uint64_t seed = first; seed < first + seeds; seed++)
		run_seed(seed);
	printf("sim_lease: %" PRIu64 " seeds passed: %" PRIu64 " leased reads, %" PRIu64 " stale after a stopped clock, %" PRIu64 " promotions\n",
		   seeds, n_reads, n_stale, n_promoted);
	return 0;
}
