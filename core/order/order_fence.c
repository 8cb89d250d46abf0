/*-------------------------------------------------------------------------
 *
 * order_fence.c
 *		Keys that the leader holds for one member's transaction, so that what
 *		others write of them does not come first again and again.
 *
 * Certification alone lets a transaction with a coarse key starve: it loses
 * against any write of that key which is ordered while it runs.  The leader
 * takes none from other members while the key is fenced.  Members' own writers
 * are left alone: local locks put them in order.
 *
 *	asker: order_fence() -> FENCE -> leader: fenced -> FENCE_REPLY(last index)
 *	asker: applies that index, locks, runs, proposes; then order_fence() of no keys
 *
 * N1. A fence is a courtesy: it is in the memory of one leader and in no log.
 *	   Nothing becomes wrong when it is lost, or was never had.
 * N2. It ends with the leader's term, with its timeout, with the link to the
 *	   member, when its holder gives it up, or with an entry of that member which
 *	   has the key in mode UPDATE: from then on the log itself tells.
 * N3. What must not fail any more is let through: the end of a prepared transaction.
 *
 *-------------------------------------------------------------------------
 */
#include "order_internal.h"

static void
forget(struct order_fences *f, unsigned i)
{
	f->item[i] = f->item[--f->n];
}

/* N2 */
static void
forget_old(struct order *o)
{
	struct order_fences *f = &o->fences;

	if (f->term != o->raft.term)
		f->n = 0;
	f->term = o->raft.term;
	for (unsigned i = 0; i < f->n;)
	{
		if (o->now_ms >= f->item[i].due_ms)
			forget(f, i);
		else
			i++;
	}
}

static void
forget_holder(struct order_fences *f, uint8_t origin, uint64_t holder)
{
	for (unsigned i = 0; i < f->n;)
	{
		if (f->item[i].origin == origin && f->item[i].holder == holder)
			forget(f, i);
		else
			i++;
	}
}

void
fence_peer_down(struct order *o, uint8_t id)
{
	struct order_fences *f = &o->fences;

	for (unsigned i = 0; i < f->n;)
	{
		if (f->item[i].origin == id)
			forget(f, i);
		else
			i++;
	}
}

/* Leader.  false: somebody else has one of the keys, or there is no room */
static bool
take(struct order *o, uint8_t origin, const struct wire_fence *m)
{
	struct order_fences *f = &o->fences;
	unsigned	kept = 0;

	forget_old(o);
	for (unsigned i = 0; i < f->n; i++)
	{
		if (f->item[i].origin == origin && f->item[i].holder == m->holder)
			continue;
		kept++;
		for (uint32_t k = 0; k < m->n_keys; k++)
			if (f->item[i].key == m->key[k])
				return false;
	}
	if (kept + m->n_keys > ORDER_MAX_FENCES)
		return false;
	forget_holder(f, origin, m->holder);
	for (uint32_t k = 0; k < m->n_keys; k++)
		f->item[f->n++] = (struct order_fence_item)
	{
		.origin = origin,.holder = m->holder,.key = m->key[k],.due_ms = o->now_ms + m->timeout_ms
	};
	return true;
}

static bool
leads(const struct order *o)
{
	return !o->stopped && o->raft.role == RAFT_LEADER && o->raft.transfer_to == 0;
}

void
fence_fill(const struct order *o, struct wire_fence *f, uint64_t holder, uint64_t ctx,
		   const uint64_t *keys, unsigned n, uint32_t timeout_ms)
{
	f->term = o->raft.term;
	f->holder = holder;
	f->ctx = ctx;
	f->timeout_ms = timeout_ms;
	f->n_keys = n;
	for (unsigned i = 0; i < n; i++)
		f->key[i] = keys[i];
}

/* To a request of that term; it may be our own */
void
fence_answer(struct order *o, uint8_t to, uint64_t term, uint64_t ctx, bool ok, uint64_t index)
{
	struct wire_msg m;

	order_msg_init(o, &m, WIRE_FENCE_REPLY, to);
	m.u.fence_reply = (struct wire_fence_reply) {.term = term,.ctx = ctx,.ok = ok,.index = index};
	if (to == o->opt.raft.id)
		fence_receive_reply(o, &m.u.fence_reply);
	else if (o->peer[to].up)
		o->ops.send(o->arg, &m);
}

void
order_fence(struct order *o, uint64_t holder, uint64_t ctx, const uint64_t *keys, unsigned n,
			uint32_t timeout_ms, uint64_t now_ms)
{
	uint8_t		leader = order_leader_id(o);
	struct wire_msg m;

	if (now_ms > o->now_ms)
		o->now_ms = now_ms;
	order_msg_init(o, &m, WIRE_FENCE, leader);
	fence_fill(o, &m.u.fence, holder, ctx, keys, n, timeout_ms);

	if (leads(o))
	{
		bool		ok = take(o, o->opt.raft.id, &m.u.fence);

		if (n > 0)
			o->ops.fence_done(o->arg, ctx, ok, o->raft.last_index);
	}
	else if (!o->stopped && leader != 0 && leader != o->opt.raft.id && o->peer[leader].up)
		o->ops.send(o->arg, &m);
	else if (n > 0)
		o->ops.fence_done(o->arg, ctx, false, 0);
}

void
fence_receive(struct order *o, uint8_t from, const struct wire_fence *f)
{
	bool		ok = leads(o) && f->term == o->raft.term && order_is_member(o, from) && take(o, from, f);

	if (f->n_keys > 0)
		fence_answer(o, from, f->term, f->ctx, ok, ok ? o->raft.last_index : 0);
}

void
fence_receive_reply(struct order *o, const struct wire_fence_reply *r)
{
	const bool	holds = r->term == o->raft.term;

	o->ops.fence_done(o->arg, r->ctx, holds && r->ok, holds ? r->index : 0);
}

/* The member that holds one of the entry's keys (o->keys) against it, or 0 */
uint8_t
fence_against(struct order *o, const struct wire_entry *e, uint64_t *key)
{
	struct order_fences *f = &o->fences;

	/* N3 */
	if (f->n == 0 || (e->flags & WIRE_TXN_FINISH) != 0)
		return 0;
	forget_old(o);
	for (unsigned i = 0; i < f->n; i++)
	{
		for (uint32_t k = 0; f->item[i].origin != e->txid.origin && k < e->n_keys; k++)
		{
			if (o->keys[k].hash != f->item[i].key)
				continue;
			*key = f->item[i].key;
			return f->item[i].origin;
		}
	}
	return 0;
}

/* The entry is in the log */
void
fence_passed(struct order *o, const struct wire_entry *e)
{
	struct order_fences *f = &o->fences;

	for (uint32_t k = 0; f->n > 0 && k < e->n_keys; k++)
	{
		for (unsigned i = 0; o->keys[k].mode == CERT_UPDATE && i < f->n;)
		{
			if (f->item[i].origin == e->txid.origin && f->item[i].key == o->keys[k].hash)
				forget(f, i);
			else
				i++;
		}
	}
}
