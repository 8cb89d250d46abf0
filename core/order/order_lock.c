/*-------------------------------------------------------------------------
 *
 * order_lock.c
 *		Runs the lock server (core/lock) while this member leads, and routes its messages.
 *
 * A message to this member itself is delivered by a direct call.
 *
 *-------------------------------------------------------------------------
 */
#include <string.h>

#include "order_internal.h"

static bool
can_reach(const struct order *o, uint8_t id)
{
	return !o->stopped && id != 0 && (id == o->opt.raft.id || o->peer[id].up);
}

static void
send_locks(struct order *o, uint8_t type, uint8_t to, const struct wire_locks *locks)
{
	struct wire_msg m;

	if (!can_reach(o, to))
		return;
	order_msg_init(o, &m, type, to);
	memcpy(&m.u.locks, locks, offsetof(struct wire_locks, record) + locks->n * sizeof(*locks->record));
	if (to == o->opt.raft.id)
		locks_receive(o, &m);
	else
		o->ops.send(o->arg, &m);
}

static void
take_fence_reply(struct order *o, const struct wire_fence_reply *r)
{
	const bool	holds = r->term == o->raft.term;

	o->ops.fence_done(o->arg, r->ctx, holds && r->ok, holds ? r->index : 0);
}

static void
answer_fence(struct order *o, uint8_t to, struct wire_fence_reply reply)
{
	struct wire_msg m;

	order_msg_init(o, &m, WIRE_FENCE_REPLY, to);
	m.u.fence_reply = reply;
	if (to == o->opt.raft.id)
		take_fence_reply(o, &reply);
	else if (o->peer[to].up)
		o->ops.send(o->arg, &m);
}

/* ---- what the server needs ---- */

static void
op_send(void *arg, uint8_t to, const struct wire_locks *m)
{
	struct order *o = arg;

	/* the node is going to wait for the entry that is named */
	for (uint32_t i = 0; i < m->n; i++)
	{
		if ((m->record[i].what == WIRE_LOCK_GRANT || m->record[i].what == WIRE_LOCK_COVER) &&
			m->record[i].value > o->peer[to].status.applied)
			leader_send_eagerly(o, to);
	}
	send_locks(o, WIRE_LOCKS_REPLY, to, m);
}

static uint64_t
op_last_index(void *arg)
{
	return ((struct order *) arg)->raft.last_index;
}

static uint64_t
op_last_conflict(void *arg, uint8_t node, uint64_t key, uint8_t mode)
{
	return table_newest_of_others(arg, node, key, mode);
}

static bool
op_revoke(void *arg, uint8_t node)
{
	struct order *o = arg;
	const struct cert_key key = {.hash = lock_lease_key(node),.mode = CERT_UPDATE};
	const struct wire_entry e = {
		.kind = WIRE_ENTRY_TXN,.txid = {o->opt.raft.id, o->opt.epoch, lock_revocation_number(node)},.n_keys = 1
	};
	uint8_t		buf[WIRE_TXN_OVERHEAD + WIRE_KEY_MAX_SIZE];

	return leader_append_own(o, buf, wire_entry_encode(&e, &key, buf, sizeof(buf)));
}

static const struct lock_server_ops server_ops = {
	.send = op_send,
	.last_index = op_last_index,
	.last_conflict = op_last_conflict,
	.revoke = op_revoke
};

/* ---- members that have stopped (M10) ---- */

void
order_goodbye(struct order *o)
{
	for (uint8_t id = 1; id <= RAFT_MAX_MEMBERS; id++)
	{
		struct wire_msg m;

		if (id == o->opt.raft.id || !can_reach(o, id))
			continue;
		order_msg_init(o, &m, WIRE_GOODBYE, id);
		m.u.hello = (struct wire_hello) {o->opt.epoch, o->opt.server_version, o->opt.product_version};
		o->ops.send(o->arg, &m);
	}
}

void
locks_goodbye(struct order *o, uint8_t from, uint32_t epoch)
{
	if (epoch == o->peer[from].status.epoch && epoch >= o->decided_epoch[from])
		o->goodbye[from] = epoch;
}

void
locks_decided(struct order *o, const struct raft_entry *entry)
{
	struct wire_txid txid;
	uint8_t		kind;

	/* another server may get the same number, and counts its epochs anew */
	if (entry->type == RAFT_ENTRY_CONFIG)
		memset(o->goodbye, 0, sizeof(o->goodbye));
	if (entry->type != RAFT_ENTRY_DATA || !wire_entry_peek(entry->data, entry->len, &kind, &txid) ||
		kind != WIRE_ENTRY_EPOCH || txid.origin > RAFT_MAX_MEMBERS)
		return;
	o->decided_epoch[txid.origin] = txid.epoch;
	if (txid.epoch != o->goodbye[txid.origin] && !lock_mistake("goodbye-outlives-restart"))
		o->goodbye[txid.origin] = 0;
}

/* ---- the server's life ---- */

static bool
server_is_current(const struct order *o)
{
	return o->locks != NULL && !o->stopped && o->raft.role == RAFT_LEADER && o->locks_term == o->raft.term;
}

struct lock_server *
locks_server(struct order *o)
{
	struct lock_server_options opt = {
		.term = o->raft.term,.id = o->opt.raft.id,
		.silence_ms = 2 * o->opt.raft.election_timeout_ms,
		.lease_ms = ORDER_LEASE_ELECTIONS * o->opt.raft.election_timeout_ms
	};

	if (server_is_current(o))
		return o->locks;
	lock_server_free(o->locks);
	o->locks = NULL;
	if (o->stopped || o->raft.role != RAFT_LEADER)
		return NULL;

	for (unsigned i = 0; i < o->raft.config.n; i++)
	{
		if (o->raft.config.member[i].kind != RAFT_REFEREE)
			opt.nodes |= UINT32_C(1) << o->raft.config.member[i].id;
	}
	o->locks = lock_server_create(&opt, &server_ops, o, &o->now_ms);
	o->locks_term = o->raft.term;
	for (uint8_t id = 1; id <= RAFT_MAX_MEMBERS; id++)
	{
		if (id != opt.id && !o->peer[id].up)
			locks_peer_down(o, id);
	}
	return o->locks;
}

void
locks_peer_down(struct order *o, uint8_t id)
{
	if (server_is_current(o))
		lock_server_node_down(o->locks, id);
}

void
locks_confirmed(struct order *o, uint64_t term, bool ok)
{
	if (server_is_current(o) && term == o->locks_term)
		lock_server_confirmed(o->locks, ok);
}

void
locks_flush(struct order *o)
{
	struct lock_server *s = locks_server(o);

	if (s == NULL)
		return;
	/* M10: only now do we know of all restarts under earlier leaders */
	for (uint8_t id = 1; o->decided_term == o->raft.term && id <= RAFT_MAX_MEMBERS; id++)
	{
		if (o->goodbye[id] != 0)
			lock_server_node_stopped(s, id, o->goodbye[id]);
	}
	if (lock_server_begin_confirm(s) && !read_confirm_for_locks(o))
		lock_server_confirmed(s, false);
	lock_server_flush(s);
}

uint64_t
locks_next_due(const struct order *o)
{
	return server_is_current(o) ? lock_server_next_due(o->locks) : UINT64_MAX;
}

/* ---- messages ---- */

static void
take_fence(struct order *o, struct lock_server *s, const struct wire_msg *m)
{
	const struct wire_fence *f = &m->u.fence;
	struct wire_fence_reply reply = {.term = f->term,.ctx = f->ctx};

	if (s != NULL && f->term == o->raft.term)
	{
		/* a node of release 1.9 whose ROW_FENCE is refused goes on without it */
		reply.ok = m->type == WIRE_FENCE && o->raft.transfer_to == 0 && lock_fence_tables(s, m->from, f);
		if (reply.ok)
			reply.index = o->raft.last_index;
	}
	if (f->n_keys > 0)
		answer_fence(o, m->from, reply);
}

void
locks_receive(struct order *o, const struct wire_msg *m)
{
	if (m->type == WIRE_FENCE_REPLY)
		take_fence_reply(o, &m->u.fence_reply);
	else if (m->type == WIRE_LOCKS_REPLY)
	{
		if (o->ops.locks != NULL)
			o->ops.locks(o->arg, &m->u.locks);
	}
	else
	{
		struct lock_server *s = order_is_member(o, m->from) ? locks_server(o) : NULL;

		if (m->type != WIRE_LOCKS)
			take_fence(o, s, m);
		else if (s != NULL)
			lock_server_receive(s, m->from, &m->u.locks);
	}
}

uint64_t
order_lock_term(const struct order *o)
{
	return can_reach(o, order_leader_id(o)) ? o->raft.term : 0;
}

void
order_send_locks(struct order *o, const struct wire_locks *m)
{
	struct wire_locks copy;

	/* M10: ask for no lease before every later leader is bound to know of this start */
	if (o->decided_epoch[o->opt.raft.id] != o->opt.epoch)
	{
		copy = *m;
		for (uint32_t i = 0; i < copy.n; i++)
		{
			if (copy.record[i].what == WIRE_LOCK_PING)
				copy.record[i].value = 0;
		}
		m = &copy;
	}
	send_locks(o, WIRE_LOCKS, order_leader_id(o), m);
}

void
order_fence(struct order *o, uint64_t holder, uint64_t ctx, const uint64_t *keys, unsigned n,
			uint32_t timeout_ms, uint64_t now_ms)
{
	const uint8_t leader = order_leader_id(o);
	struct wire_msg m;

	if (now_ms > o->now_ms)
		o->now_ms = now_ms;
	order_msg_init(o, &m, WIRE_FENCE, leader);
	m.u.fence = (struct wire_fence) {
		.term = o->raft.term,.holder = holder,.ctx = ctx,.timeout_ms = timeout_ms,.n_keys = n
	};
	for (unsigned i = 0; i < n; i++)
		m.u.fence.key[i] = keys[i];
	if (!can_reach(o, leader))
		take_fence(o, NULL, &m);
	else if (leader == o->opt.raft.id)
		locks_receive(o, &m);
	else
		o->ops.send(o->arg, &m);
}
