/*-------------------------------------------------------------------------
 *
 * order_cluster.h
 *		Three members in memory, with a network that the test scripts.
 *
 * Frames are encoded and decoded as on a real link.  A link (one direction)
 * delivers in order; while held it keeps frames; cutting it loses them.
 *
 *-------------------------------------------------------------------------
 */
#ifndef ORDER_CLUSTER_H
#define ORDER_CLUSTER_H

#include <stdarg.h>
#include <setjmp.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "base/version.h"
#include "lock/lock_client.h"
#include "order/order.h"

#define N_MEMBERS		3
#ifndef MAX_LOG
#define MAX_LOG			4096
#endif
#define MAX_FRAMES		(2 * MAX_LOG)
#define MAX_NOTES		MAX_LOG
#define CLUSTER			UINT64_C(0x1122334455667788)
#define ELECTION_MS		300
#define HEARTBEAT_MS	50

struct note
{
	uint64_t	index;
	uint64_t	ticket;
	int			what;			/* order_decided or order_verdict */
	uint8_t		reason;
	bool		ok;
};

struct notes
{
	struct note note[MAX_NOTES];
	unsigned	n;
};

struct cluster;

struct member
{
	struct cluster *c;
	uint8_t		id;
	uint32_t	epoch;
	uint32_t	release;		/* 0: this one */
	struct order *order;
	struct lock_client *locks;	/* only if the test allocates one */
	struct raft_entry log[MAX_LOG + 1];
	uint64_t	last;
	uint64_t	term;
	uint8_t		vote;
	bool		disk_fails;
	bool		sync_held;
	bool		copied;			/* its database, before it had a log */
	bool		far_behind;		/* says so to the others */
	bool		behind;
	bool		unused;
	unsigned	n_changed;
	struct notes decided;
	struct notes verdicts;
	struct notes reads;
	struct notes fences;
};

struct frame
{
	size_t		len;
	uint8_t    *bytes;
};

struct link
{
	struct frame frame[MAX_FRAMES];
	unsigned	n;
	bool		up;
	bool		held;
};

struct cluster
{
	struct member member[N_MEMBERS + 1];
	struct link link[N_MEMBERS + 1][N_MEMBERS + 1];
	struct raft_config config;
	uint64_t	now_ms;
	uint32_t	window_bytes;
	bool		old_seen;		/* transactions may come with any seen */
	struct wire_msg last_propose;	/* newest PROPOSE that was sent, payload below */
	uint8_t		last_propose_data[WIRE_MAX_LOGGED];
	unsigned	n_proposes;
	unsigned	n_acks;
	unsigned	n_appends[N_MEMBERS + 1];	/* by receiver, also of those that got lost */
};

/* ---- ops ---- */

static inline bool
op_save_vote(void *arg, uint64_t term, uint8_t vote)
{
	struct member *m = arg;

	if (m->disk_fails)
		return false;
	m->term = term;
	m->vote = vote;
	return true;
}

static inline void
cut_log(struct member *m, uint64_t from)
{
	while (m->last >= from)
	{
		free((void *) m->log[m->last].data);
		m->log[m->last--].data = NULL;
	}
}

static inline bool
op_log_truncate(void *arg, uint64_t from)
{
	struct member *m = arg;

	if (m->disk_fails)
		return false;
	cut_log(m, from);
	return true;
}

static inline bool
op_log_append(void *arg, uint64_t first, const struct raft_entry *entries, unsigned n)
{
	struct member *m = arg;

	if (m->disk_fails)
		return false;
	assert_int_equal(first, m->last + 1);
	for (unsigned i = 0; i < n; i++)
	{
		void	   *copy = malloc(entries[i].len + 1);

		assert_true(m->last < MAX_LOG);
		if (entries[i].len > 0)
			memcpy(copy, entries[i].data, entries[i].len);
		m->log[++m->last] = entries[i];
		m->log[m->last].data = copy;
	}
	return true;
}

static inline bool
op_log_entry(void *arg, uint64_t index, struct raft_entry *entry)
{
	struct member *m = arg;

	if (index < 1 || index > m->last)
		return false;
	*entry = m->log[index];
	return true;
}

static inline void
op_send(void *arg, const struct wire_msg *msg)
{
	struct member *m = arg;
	struct cluster *c = m->c;
	struct link *l = &c->link[m->id][msg->to];
	size_t		size = wire_msg_size(msg);
	struct frame f = {.bytes = malloc(size)};

	f.len = wire_msg_encode(msg, f.bytes, size);
	assert_true(f.len > 0);
	if (msg->type == WIRE_PROPOSE)
	{
		assert_true(msg->u.propose.len <= sizeof(c->last_propose_data));
		c->n_proposes++;
		c->last_propose = *msg;
		memcpy(c->last_propose_data, msg->u.propose.data, msg->u.propose.len);
		c->last_propose.u.propose.data = c->last_propose_data;
	}
	if (msg->type == WIRE_PROPOSE_ACK)
		c->n_acks++;
	if (msg->type == RAFT_MSG_APPEND)
		c->n_appends[msg->to]++;
	if (!l->up)
	{
		free(f.bytes);
		return;
	}
	assert_true(l->n < MAX_FRAMES);
	l->frame[l->n++] = f;
}

static inline void
add_note(struct notes *notes, struct note note)
{
	assert_true(notes->n < MAX_NOTES);
	notes->note[notes->n++] = note;
}

static inline void
op_verdict(void *arg, uint64_t ticket, enum order_verdict verdict, const struct wire_reject *reject)
{
	struct member *m = arg;

	add_note(&m->verdicts, (struct note)
	{
		.ticket = ticket, .what = verdict,
		.reason = reject != NULL ? reject->reason : 0, .index = reject != NULL ? reject->index : 0
	});
}

static inline void
op_decided(void *arg, uint64_t index, const struct raft_entry *entry, enum order_decided what,
		   uint64_t ticket)
{
	struct member *m = arg;

	/* O4 */
	if (m->decided.n > 0)
		assert_int_equal(index, m->decided.note[m->decided.n - 1].index + 1);
	assert_int_equal(entry->term, m->log[index].term);
	add_note(&m->decided, (struct note) {.index = index, .ticket = ticket, .what = what});
}

static inline void
op_read_done(void *arg, uint64_t ctx, bool ok, uint64_t index)
{
	struct member *m = arg;

	add_note(&m->reads, (struct note) {.index = index, .ticket = ctx, .ok = ok});
}

static inline void
op_fence_done(void *arg, uint64_t ctx, bool ok, uint64_t index)
{
	struct member *m = arg;

	add_note(&m->fences, (struct note) {.index = index, .ticket = ctx, .ok = ok});
}

static inline void
op_send_locks(void *arg, const struct wire_locks *locks)
{
	order_send_locks(((struct member *) arg)->order, locks);
}

static inline void
op_wake(void *arg, uint16_t owner)
{
}

static inline void
op_locks(void *arg, const struct wire_locks *locks)
{
	struct member *m = arg;

	if (m->locks != NULL)
		lock_client_receive(m->locks, &(struct lock_client_ops) {.wake = op_wake}, locks, m->c->now_ms);
}

static inline void
op_changed(void *arg)
{
	((struct member *) arg)->n_changed++;
}

static const struct order_ops cluster_ops = {
	.save_vote = op_save_vote,
	.log_truncate = op_log_truncate,
	.log_append = op_log_append,
	.log_entry = op_log_entry,
	.send = op_send,
	.verdict = op_verdict,
	.decided = op_decided,
	.read_done = op_read_done,
	.fence_done = op_fence_done,
	.locks = op_locks,
	.changed = op_changed
};

static inline uint64_t
lo_term(void *log, uint64_t index)
{
	struct member *m = log;

	return index >= 1 && index <= m->last ? m->log[index].term : 0;
}

static inline uint64_t
lo_first(void *log)
{
	return 1;
}

static inline uint64_t
lo_last(void *log)
{
	return ((struct member *) log)->last;
}

static inline bool
lo_config_at(void *log, uint64_t index, struct raft_config *config, uint64_t *config_index)
{
	struct member *m = log;

	*config = m->c->config;
	*config_index = 0;
	for (uint64_t i = index; i >= 1; i--)
	{
		if (m->log[i].type == RAFT_ENTRY_CONFIG)
		{
			*config_index = i;
			return raft_config_decode(config, m->log[i].data, m->log[i].len) > 0;
		}
	}
	return true;
}

static const struct raft_log_ops cluster_log_ops = {
	.term = lo_term, .first = lo_first, .last = lo_last, .config_at = lo_config_at
};

/* ---- life ---- */

static inline void
start_member(struct cluster *c, uint8_t id, uint64_t applied)
{
	struct member *m = &c->member[id];
	struct order_options opt = {
		.raft = {
			.id = id,
			.election_timeout_ms = ELECTION_MS,
			.heartbeat_ms = HEARTBEAT_MS,
			.max_inflight_bytes = 1 << 20,
			.max_inflight_msgs = 32,
			.max_append_bytes = 1 << 16,
			.seed = id,
			.log_ops = &cluster_log_ops,
			.log = m
		},
		.cluster = CLUSTER,
		.epoch = ++m->epoch,
		.applied = applied,
		.term = m->term,
		.vote = m->vote,
		.certification_memory = 1 << 22,
		.propose_window_bytes = c->window_bytes,
		.server_version = 150000,
		.product_version = m->release != 0 ? m->release : MTM_PRODUCT_VERSION,
		.data = c->config.member[id - 1].kind != RAFT_REFEREE,
		.copied = m->copied
	};

	m->c = c;
	m->id = id;
	m->decided.n = 0;
	m->verdicts.n = 0;
	m->reads.n = 0;
	m->fences.n = 0;
	m->order = order_create(&opt, &cluster_ops, m, c->now_ms);
	assert_non_null(m->order);
}

static inline void
stop_member(struct cluster *c, uint8_t id)
{
	order_free(c->member[id].order);
	c->member[id].order = NULL;
}

static inline void
lose_frames(struct link *l)
{
	for (unsigned i = 0; i < l->n; i++)
		free(l->frame[i].bytes);
	l->n = 0;
}

/* Cut both directions; what is under way is lost */
static inline void
cut(struct cluster *c, uint8_t a, uint8_t b)
{
	lose_frames(&c->link[a][b]);
	lose_frames(&c->link[b][a]);
	c->link[a][b].up = c->link[b][a].up = false;
	c->link[a][b].held = c->link[b][a].held = false;
	if (c->member[a].order != NULL)
		order_peer_down(c->member[a].order, b, c->now_ms);
	if (c->member[b].order != NULL)
		order_peer_down(c->member[b].order, a, c->now_ms);
}

static inline void
join(struct cluster *c, uint8_t a, uint8_t b)
{
	if (c->link[a][b].up || c->member[a].order == NULL || c->member[b].order == NULL)
		return;
	c->link[a][b].up = c->link[b][a].up = true;
	order_peer_up(c->member[a].order, b, c->now_ms);
	order_peer_up(c->member[b].order, a, c->now_ms);
}

static inline void
isolate(struct cluster *c, uint8_t id)
{
	for (uint8_t other = 1; other <= N_MEMBERS; other++)
		if (other != id)
			cut(c, id, other);
}

static inline void
heal(struct cluster *c)
{
	for (uint8_t a = 1; a <= N_MEMBERS; a++)
		for (uint8_t b = a + 1; b <= N_MEMBERS; b++)
		{
			c->link[a][b].held = c->link[b][a].held = false;
			join(c, a, b);
		}
}

static inline void
flush_member(struct cluster *c, struct member *m)
{
	struct order_local local = {
		.state = m->far_behind ? ORDER_NODE_RECOVERY : m->behind ? ORDER_NODE_CATCHUP : ORDER_NODE_ONLINE,
		.applied = order_decided_index(m->order),
		.durable_applied = order_decided_index(m->order),
		.needed_seen = c->old_seen ? 0 : order_decided_index(m->order)
	};

	order_set_local(m->order, &local);
	order_set_unused(m->order, m->unused);
	if (m->locks != NULL)
		(void) lock_client_flush(m->locks, &(struct lock_client_ops) {.send = op_send_locks,.arg = m},
								 order_lock_term(m->order), NULL, 0, c->now_ms);
	order_flush(m->order, c->now_ms);
	if (!m->sync_held && !m->disk_fails)
		order_persisted(m->order, m->last, c->now_ms);
	order_flush(m->order, c->now_ms);
}

static inline bool
deliver_one(struct cluster *c, uint8_t from, uint8_t to)
{
	static struct raft_entry entries[WIRE_MAX_ENTRIES];
	static struct wire_msg msg;
	struct link *l = &c->link[from][to];
	struct frame f;

	if (l->n == 0 || l->held)
		return false;
	f = l->frame[0];
	memmove(&l->frame[0], &l->frame[1], --l->n * sizeof(struct frame));
	assert_int_equal(wire_frame_length(f.bytes, f.len), f.len);
	assert_true(wire_msg_decode(&msg, entries, WIRE_MAX_ENTRIES, f.bytes, f.len));
	if (c->member[to].order != NULL)
		order_receive(c->member[to].order, &msg, c->now_ms);
	free(f.bytes);
	return true;
}

/* Let everything that needs no time happen */
static inline void
settle(struct cluster *c)
{
	bool		busy = true;

	for (unsigned turn = 0; busy; turn++)
	{
		assert_true(turn < 100000);
		busy = false;
		for (uint8_t id = 1; id <= N_MEMBERS; id++)
			if (c->member[id].order != NULL)
				flush_member(c, &c->member[id]);
		for (uint8_t a = 1; a <= N_MEMBERS; a++)
			for (uint8_t b = 1; b <= N_MEMBERS; b++)
				while (deliver_one(c, a, b))
					busy = true;
		for (uint8_t id = 1; id <= N_MEMBERS; id++)
			busy |= c->member[id].locks != NULL && lock_client_has_output(c->member[id].locks);
	}
}

static inline void
pass(struct cluster *c, uint64_t ms)
{
	for (uint64_t end = c->now_ms + ms; c->now_ms < end;)
	{
		c->now_ms += 10;
		for (uint8_t id = 1; id <= N_MEMBERS; id++)
			if (c->member[id].order != NULL)
				order_tick(c->member[id].order, c->now_ms);
		settle(c);
	}
}

/* The leader of the highest term, 0 if there is none */
static inline uint8_t
leader_of(struct cluster *c)
{
	uint8_t		leader = 0;
	uint64_t	term = 0;

	for (uint8_t id = 1; id <= N_MEMBERS; id++)
	{
		const struct raft *r;

		if (c->member[id].order == NULL)
			continue;
		r = order_raft(c->member[id].order);
		if (r->role == RAFT_LEADER && r->term > term)
		{
			term = r->term;
			leader = id;
		}
	}
	return leader;
}

static inline void
make_leader(struct cluster *c, uint8_t id)
{
	for (int i = 0; i < 100 && leader_of(c) != id; i++)
	{
		uint8_t		leader = leader_of(c);

		if (leader != 0)
			(void) order_transfer(c->member[leader].order, id, c->now_ms);
		pass(c, 50);
	}
	assert_int_equal(leader_of(c), id);
	pass(c, 100);
}

static inline struct cluster *
cluster_start(void)
{
	struct cluster *c = calloc(1, sizeof(*c));

	c->now_ms = 1000;
	c->window_bytes = 1 << 20;
	c->config.n = N_MEMBERS;
	for (uint8_t id = 1; id <= N_MEMBERS; id++)
	{
		c->config.member[id - 1].id = id;
		c->config.member[id - 1].kind = RAFT_VOTER;
	}
	for (uint8_t id = 1; id <= N_MEMBERS; id++)
		start_member(c, id, 0);
	heal(c);
	make_leader(c, 1);
	return c;
}

static inline void
cluster_free(struct cluster *c)
{
	for (uint8_t id = 1; id <= N_MEMBERS; id++)
	{
		order_free(c->member[id].order);
		free(c->member[id].locks);
		cut_log(&c->member[id], 1);
		for (uint8_t b = 1; b <= N_MEMBERS; b++)
			lose_frames(&c->link[id][b]);
	}
	free(c);
}

/* ---- proposals ---- */

struct txn
{
	uint64_t	number;
	uint32_t	attempt;
	uint32_t	n_fragments;
	uint8_t		flags;
	uint64_t	seen;
	unsigned	n_keys;
	struct cert_key key[4];
};

static inline size_t
encode_txn(struct member *m, const struct txn *t, uint8_t *buf, size_t size)
{
	struct wire_entry e = {
		.kind = WIRE_ENTRY_TXN,
		.txid = {.origin = m->id,.epoch = m->epoch,.number = t->number},
		.flags = t->flags,
		.attempt = t->attempt,
		.n_fragments = t->n_fragments,
		.seen = t->seen,
		.n_keys = t->n_keys,
		.len = 5,
		.data = "hello"
	};
	size_t		len = wire_entry_encode(&e, t->key, buf, size);

	assert_true(len > 0);
	return len;
}

static inline void
submit_txn(struct member *m, const struct txn *t)
{
	uint8_t		buf[1024];
	size_t		len = encode_txn(m, t, buf, sizeof(buf));

	order_submit(m->order, t->number, buf, len, m->c->now_ms);
}

/* One key in mode FOR UPDATE, seen as of now */
static inline void
submit_key(struct member *m, uint64_t number, uint64_t hash)
{
	uint64_t	seen = order_decided_index(m->order);
	struct txn	t = {.number = number,.seen = seen,.n_keys = 1,
		.key = {{.hash = hash,.seen = seen,.mode = CERT_UPDATE}}};

	submit_txn(m, &t);
}

static inline void
submit_fragment(struct member *m, uint64_t number, uint32_t attempt, uint32_t fragment_no)
{
	struct wire_entry e = {
		.kind = WIRE_ENTRY_FRAGMENT,
		.txid = {.origin = m->id,.epoch = m->epoch,.number = number},
		.attempt = attempt,
		.fragment_no = fragment_no,
		.len = 4,
		.data = "part"
	};
	uint8_t		buf[128];
	size_t		len = wire_entry_encode(&e, NULL, buf, sizeof(buf));

	assert_true(len > 0);
	order_submit(m->order, number, buf, len, m->c->now_ms);
}

/* ---- questions ---- */

/* Where the transaction is in the member's log; *n counts how often */
static inline uint64_t
find_txn(struct member *m, uint8_t origin, uint32_t epoch, uint64_t number, unsigned *n)
{
	uint64_t	found = 0;

	*n = 0;
	for (uint64_t i = 1; i <= m->last; i++)
	{
		struct wire_txid txid;
		uint8_t		kind;

		if (m->log[i].type == RAFT_ENTRY_DATA &&
			wire_entry_peek(m->log[i].data, m->log[i].len, &kind, &txid) &&
			kind == WIRE_ENTRY_TXN && txid.origin == origin && txid.epoch == epoch &&
			txid.number == number)
		{
			found = i;
			(*n)++;
		}
	}
	return found;
}

static inline void
assert_in_log_once(struct cluster *c, struct member *origin, uint64_t number)
{
	for (uint8_t id = 1; id <= N_MEMBERS; id++)
	{
		unsigned	n;

		(void) find_txn(&c->member[id], origin->id, origin->epoch, number, &n);
		assert_int_equal(n, 1);
	}
}

static inline void
assert_nowhere(struct cluster *c, struct member *origin, uint64_t number)
{
	for (uint8_t id = 1; id <= N_MEMBERS; id++)
	{
		unsigned	n;

		(void) find_txn(&c->member[id], origin->id, origin->epoch, number, &n);
		assert_int_equal(n, 0);
	}
}

static inline const struct note *
verdict_of(struct member *m, uint64_t ticket)
{
	const struct note *found = NULL;

	for (unsigned i = 0; i < m->verdicts.n; i++)
	{
		if (m->verdicts.note[i].ticket == ticket)
		{
			assert_null(found);	/* O2 */
			found = &m->verdicts.note[i];
		}
	}
	return found;
}

static inline const struct note *
decided_at(struct member *m, uint64_t index)
{
	for (unsigned i = 0; i < m->decided.n; i++)
		if (m->decided.note[i].index == index)
			return &m->decided.note[i];
	return NULL;
}

/* O2: decided exactly once at the origin, as its own; remote everywhere else */
static inline uint64_t
assert_committed(struct cluster *c, struct member *origin, uint64_t number)
{
	unsigned	n;
	uint64_t	index = find_txn(origin, origin->id, origin->epoch, number, &n);

	assert_in_log_once(c, origin, number);
	for (uint8_t id = 1; id <= N_MEMBERS; id++)
	{
		const struct note *note = decided_at(&c->member[id], index);

		assert_non_null(note);
		assert_int_equal(note->what, id == origin->id ? ORDER_LOCAL : ORDER_REMOTE);
		assert_int_equal(note->ticket, id == origin->id ? number : 0);
	}
	assert_null(verdict_of(origin, number));
	return index;
}

/* It comes back with what its database had applied */
static inline void
restart(struct cluster *c, uint8_t id, uint64_t applied)
{
	stop_member(c, id);
	isolate(c, id);
	c->now_ms += 10;
	start_member(c, id, applied);
	heal(c);
}

#endif							/* ORDER_CLUSTER_H */
