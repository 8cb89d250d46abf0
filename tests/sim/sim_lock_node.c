/*-------------------------------------------------------------------------
 *
 * sim_lock_node.c
 *		A node of sim_lock: the driver of core/order and of the lock client.
 *
 *-------------------------------------------------------------------------
 */
#include <stdlib.h>
#include <string.h>

#include "base/version.h"
#include "sim_lock.h"

/* Few enough that a leak shows */
#define CLAIM_BYTES		6000

struct packet
{
	struct sim_packet head;
	size_t		len;
	uint8_t		bytes[];
};

static struct session *
session_of(const struct node *n, uint64_t owner)
{
	return &world.session[(size_t) (n->id - 1) * SESSIONS + owner];
}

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
			copy.data = memcpy(sim_alloc(&world.arena, copy.len), copy.data, copy.len);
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
	sim_net_send(&world.net, world.now_ms * 1000, &p->head);
}

static void
op_verdict(void *arg, uint64_t ticket, enum order_verdict verdict, const struct wire_reject *reject)
{
	struct session *s = session_of(arg, wire_holder_of(ticket));

	if (s->ticket != ticket)
		return;
	s->ticket = 0;
	if (verdict == ORDER_REJECTED)
		session_rejected(s);
}

static void
op_decided(void *arg, uint64_t index, const struct raft_entry *entry, enum order_decided what, uint64_t ticket)
{
	struct node *n = arg;

	lock_client_decided(n->client, &n->client_ops, index, entry);
	if (index > world.committed)
		check_commit(n, ++world.committed);
}

static void
op_changed(void *arg)
{
}

static void
op_locks(void *arg, const struct wire_locks *m)
{
	struct node *n = arg;
	struct wire_locks copy = *m;

	for (uint32_t i = 0; world.scenario->stopped_clocks && i < copy.n; i++)
	{
		if (copy.record[i].what == WIRE_LOCK_LEASE)
			copy.record[i].value = UINT64_MAX;
	}
	lock_client_receive(n->client, &n->client_ops, &copy, world.now_ms);
}

static void
client_send(void *arg, const struct wire_locks *m)
{
	order_send_locks(((struct node *) arg)->order, m);
}

/* Sessions poll */
static void
client_wake(void *arg, uint16_t owner)
{
}

static void
client_terminate(void *arg, uint16_t owner)
{
	if (!world.scenario->failures)
		violation("a session loses its lock although nothing has failed");
	counts.terminated++;
	session_of(arg, owner)->must_end = true;
}

void
node_start(struct node *n)
{
	static const struct order_ops ops = {
		.save_vote = op_save_vote,.log_truncate = op_log_truncate,.log_append = op_log_append,.log_entry = op_log_entry,
		.send = op_send,.verdict = op_verdict,.decided = op_decided,.changed = op_changed,.locks = op_locks
	};
	const struct order_options opt = {
		.raft = {
			.id = n->id,.election_timeout_ms = ELECTION_MS,.heartbeat_ms = HEARTBEAT_MS,.max_inflight_bytes = 1 << 20,
			.max_inflight_msgs = 32,.max_append_bytes = 1 << 16,.seed = sim_next(&world.rng),
			.log_ops = &sim_disk_log_ops,.log = &n->disk
		},
		.epoch = ++n->epoch,.applied = n->applied,.term = n->disk.term,.vote = n->disk.vote,
		.propose_window_bytes = 1 << 20,.product_version = MTM_PRODUCT_VERSION,.data = true
	};
	const size_t size = lock_client_size(SESSIONS, CLAIM_BYTES);

	n->order = order_create(&opt, &ops, n, world.now_ms);
	order_set_local(n->order, &(struct order_local) {.state = ORDER_NODE_ONLINE});
	n->client = lock_client_init(memset(sim_xrealloc(NULL, size), 0, size), SESSIONS, CLAIM_BYTES);
	n->client_ops = (struct lock_client_ops) {client_send, client_wake, client_terminate, n, NULL};
	lock_client_start(n->client, n->id, n->epoch, HEARTBEAT_MS);
	n->orphans = n->settled = 0;
	for (uint16_t owner = 0; owner < SESSIONS; owner++)
		*session_of(n, owner) = (struct session) {.node = n,.owner = owner};
}

void
node_stop(struct node *n)
{
	order_free(n->order);
	free(n->client);
	sim_disk_crash(&n->disk, &world.rng);
}

void
node_receive(const struct sim_event *event)
{
	static struct raft_entry entries[WIRE_MAX_ENTRIES];
	struct packet *p = event->ptr;
	struct node *n = &world.node[event->node];
	struct wire_msg m;

	if (n->paused_until_ms > world.now_ms)
	{
		struct sim_event later = *event;

		later.at_us = n->paused_until_ms * 1000 - 999;
		sim_queue_push(&world.queue, later);
		return;
	}
	if (!wire_msg_decode(&m, entries, WIRE_MAX_ENTRIES, p->bytes, p->len))
		violation("a message cannot be decoded");
	if (sim_net_arrives(&world.net, &p->head))
		order_receive(n->order, &m, world.now_ms);
	sim_packet_release(&p->head);
}

bool
node_read_job(const struct node *n, uint64_t index, struct job *job, uint64_t *ticket)
{
	struct raft_entry entry;
	struct wire_entry e;

	if (!sim_image_get(&n->disk.now, index, &entry) || entry.type != RAFT_ENTRY_DATA ||
		!wire_entry_decode(&e, entry.data, entry.len) || e.len != sizeof(*job))
		return false;
	memcpy(job, e.data, sizeof(*job));
	*ticket = e.txid.number;
	return true;
}

static void
apply(struct node *n)
{
	struct job	job;
	uint64_t	ticket;

	if (chance(10))
		n->applies_from_ms = world.now_ms + sim_below(&world.rng, 30);
	while (n->applied < order_decided_index(n->order) && world.now_ms >= n->applies_from_ms && chance(700))
	{
		if (node_read_job(n, ++n->applied, &job, &ticket) && session_of(n, wire_holder_of(ticket))->ticket == ticket)
			session_committed(session_of(n, wire_holder_of(ticket)));
	}
	if (n->settles_at == 0 && order_epoch_is_decided(n->order))
		n->settles_at = order_decided_index(n->order);
	if (n->settles_at != 0 && n->applied >= n->settles_at)
		n->settled = n->orphans;
	lock_client_settle(n->client, n->settled);
}

static void
flush_client(struct node *n)
{
	struct lock_local_wait waits[SESSIONS * SESSIONS];
	unsigned	n_waits = 0;

	for (uint16_t a = 0; lock_client_wants_waits(n->client) && a < SESSIONS; a++)
	{
		struct session *s = session_of(n, a);

		for (uint16_t b = 0; b < SESSIONS; b++)
		{
			if (waits_for(s, session_of(n, b)))
				waits[n_waits++] = (struct lock_local_wait) {a, b, s->job.id * MAX_CLAIMS + s->to_take, 0};
		}
	}
	(void) lock_client_flush(n->client, &n->client_ops, order_lock_term(n->order), waits, n_waits, world.now_ms);
}

void
node_step(struct node *n)
{
	if (n->paused_until_ms > world.now_ms)
		return;
	order_tick(n->order, world.now_ms);
	apply(n);
	for (uint16_t owner = 0; owner < SESSIONS; owner++)
		session_step(session_of(n, owner));
	flush_client(n);
	if (n->disk.n_ops > 0 && chance(600))
		order_persisted(n->order, sim_disk_synced(&n->disk, n->disk.n_ops), world.now_ms);
	order_flush(n->order, world.now_ms);
}
