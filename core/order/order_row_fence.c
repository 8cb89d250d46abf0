/*-------------------------------------------------------------------------
 *
 * order_row_fence.c
 *		Rows that several members keep writing: the leader lets them take turns.
 *
 * With certification alone the member that wrote a row last is the first to know its
 * newest version, so it wins the next time, too.  A transaction that expects to lose
 * asks for a fence on the row's key before it locks the row.  Unlike with the fences of
 * order_fence.c, who can't have it now gets in line, and who writes the row without one
 * is told to wait, not that it has failed.
 *
 *	in line --it is its member's turn--> granted --R3--> gone
 *
 * R1. It is a courtesy, as in N1: certification judges all that it lets through.
 * R2. Fences of different members conflict as row locks of their modes do; those of one member
 *	   never, for its locks put them in order.  Who is in line waits for those that conflict
 *	   and are granted or ahead.  But when it is one's turn, all of its member that wait then
 *	   move up to it; and who has the key in a weaker mode waits for nobody in line.
 * R3. A place in line and a fence each end with their timeout, with the leader's term, with
 *	   the link to the member, when they are given up, and with their transaction's entry.
 * R4. Who would wait for somebody who waits for him is refused.  Waits for the locks of a
 *	   member are not seen here.
 * R5. Let through is what must not fail, what would cost much to send again, and a key for
 *	   which its member does not know how to wait.
 *
 *-------------------------------------------------------------------------
 */
#include "order_internal.h"

/* R5; it also bounds the time that an entry is looked at */
#define MOST_KEYS	1024

static bool
is_of(const struct order_row_fence *item, uint8_t origin, uint64_t holder)
{
	return item->origin == origin && item->holder == holder;
}

/* R2 */
static bool
conflicts(const struct order_row_fence *item, uint8_t origin, uint64_t key, uint8_t mode)
{
	return item->key == key && item->origin != origin && cert_modes_conflict(item->mode, mode);
}

/* R2, of two places in line */
static bool
is_ahead(const struct order_row_fences *f, unsigned place, unsigned of)
{
	return place < of && !f->item[of].upgrade;
}

/* Take out what is marked; the rest keeps its order */
static void
sweep(struct order_row_fences *f)
{
	unsigned	kept = 0;

	for (unsigned i = 0; i < f->n; i++)
	{
		if (!f->item[i].marked)
			f->item[kept++] = f->item[i];
	}
	f->changed |= kept < f->n;
	f->n = kept;
}

/* R3 */
static void
forget_old(struct order *o)
{
	struct order_row_fences *f = &o->row_fences;

	if (f->term != o->raft.term || o->raft.role != RAFT_LEADER)
		f->n = 0;
	f->term = o->raft.term;
	if (o->now_ms < f->due_ms)
		return;
	f->due_ms = UINT64_MAX;
	for (unsigned i = 0; i < f->n; i++)
	{
		struct order_row_fence *item = &f->item[i];

		item->marked = o->now_ms >= item->due_ms;
		if (!item->marked && item->due_ms < f->due_ms)
			f->due_ms = item->due_ms;
	}
	sweep(f);
}

static void
start_timeout(struct order *o, struct order_row_fence *item)
{
	item->due_ms = o->now_ms + item->timeout_ms;
	if (item->due_ms < o->row_fences.due_ms)
		o->row_fences.due_ms = item->due_ms;
}

/* All that the holder has or waits for, but for these keys */
static void
forget_holder(struct order_row_fences *f, uint8_t origin, uint64_t holder, const uint64_t *keep,
			  unsigned n_keep)
{
	for (unsigned i = 0; i < f->n; i++)
	{
		struct order_row_fence *item = &f->item[i];

		item->marked = is_of(item, origin, holder);
		for (unsigned k = 0; item->marked && item->granted && k < n_keep; k++)
			item->marked = item->key != keep[k];
	}
	sweep(f);
}

void
row_fence_peer_down(struct order *o, uint8_t id)
{
	struct order_row_fences *f = &o->row_fences;

	for (unsigned i = 0; i < f->n; i++)
		f->item[i].marked = f->item[i].origin == id;
	sweep(f);
}

/* ---- getting in line ---- */

/* Where the holder of this item is in line; f->n: nowhere */
static unsigned
place_of(const struct order_row_fences *f, const struct order_row_fence *of)
{
	unsigned	i = 0;

	while (i < f->n && (f->item[i].granted || !is_of(&f->item[i], of->origin, of->holder)))
		i++;
	return i;
}

/* R4: does the last in line wait for its own holder, through others? */
static bool
last_waits_for_itself(struct order_row_fences *f)
{
	const struct order_row_fence *last = &f->item[f->n - 1];
	uint16_t	to_follow[ORDER_MAX_ROW_FENCES];
	unsigned	n = 0;
	bool		has_any = false;

	for (unsigned i = 0; i < f->n; i++)
	{
		f->item[i].marked = false;
		has_any |= f->item[i].granted && is_of(&f->item[i], last->origin, last->holder);
	}
	if (has_any)
		to_follow[n++] = (uint16_t) (f->n - 1);
	while (n > 0)
	{
		const unsigned waiter = to_follow[--n];

		for (unsigned i = 0; i < f->n; i++)
		{
			struct order_row_fence *ahead = &f->item[i];
			unsigned	next;

			if (ahead->marked || !conflicts(&f->item[waiter], ahead->origin, ahead->key, ahead->mode) ||
				(!ahead->granted && !is_ahead(f, i, waiter)))
				continue;
			if (is_of(ahead, last->origin, last->holder))
				return true;
			/* each once, and never the last: so there is room */
			ahead->marked = true;
			next = place_of(f, ahead);
			if (next < f->n)
				to_follow[n++] = (uint16_t) next;
		}
	}
	return false;
}

/* Leader.  false: refused, and *why is for the answer */
static bool
get_in_line(struct order *o, uint8_t origin, const struct wire_fence *m, uint64_t *why)
{
	struct order_row_fences *f = &o->row_fences;
	struct order_row_fence *item;

	forget_old(o);
	forget_holder(f, origin, m->holder, m->key, m->n_keys > 0 ? m->n_keys - 1 : 0);
	if (m->n_keys == 0 || f->n == ORDER_MAX_ROW_FENCES)
		return false;
	item = &f->item[f->n++];
	*item = (struct order_row_fence)
	{
		.origin = origin,.holder = m->holder,.ctx = m->ctx,.key = m->key[m->n_keys - 1],
			.mode = m->mode,.timeout_ms = m->timeout_ms
	};
	for (unsigned i = 0; i + 1 < f->n; i++)
		item->upgrade |= f->item[i].key == item->key && is_of(&f->item[i], origin, m->holder);
	if (last_waits_for_itself(f))
	{
		f->n--;
		*why = WIRE_FENCE_DEADLOCK;
		return false;
	}
	start_timeout(o, item);
	f->changed = true;
	return true;
}

void
order_row_fence(struct order *o, uint64_t holder, uint64_t ctx, const uint64_t *keys, unsigned n,
				uint8_t mode, uint32_t timeout_ms, uint64_t now_ms)
{
	const uint8_t leader = o->stopped ? 0 : order_leader_id(o);
	struct wire_msg m;
	bool		asked = false;
	uint64_t	why = 0;

	if (now_ms > o->now_ms)
		o->now_ms = now_ms;
	order_msg_init(o, &m, WIRE_ROW_FENCE, leader);
	fence_fill(o, &m.u.fence, holder, ctx, keys, n, timeout_ms);
	m.u.fence.mode = mode;
	if (leader == o->opt.raft.id)
		asked = get_in_line(o, leader, &m.u.fence, &why);
	else if (leader != 0 && o->peer[leader].up && wire_knows(m.version, WIRE_ROW_FENCE))
	{
		o->ops.send(o->arg, &m);
		asked = true;
	}
	if (!asked && n > 0)
		o->ops.fence_done(o->arg, ctx, false, why);
}

void
row_fence_receive(struct order *o, uint8_t from, const struct wire_fence *m)
{
	uint64_t	why = 0;
	const bool	in_line = o->raft.role == RAFT_LEADER && m->term == o->raft.term &&
		order_is_member(o, from) && get_in_line(o, from, m, &why);

	if (!in_line && m->n_keys > 0)
		fence_answer(o, from, m->term, m->ctx, false, why);
}

/* ---- whose turn it is ---- */

/* R2.  Those ahead of it that are next, too, are marked */
static bool
is_next(const struct order_row_fences *f, unsigned place)
{
	const struct order_row_fence *item = &f->item[place];
	bool		moves_up = false;

	for (unsigned i = 0; i < f->n; i++)
	{
		const struct order_row_fence *other = &f->item[i];
		const bool	next = i < place && other->marked;

		moves_up |= next && other->key == item->key && other->origin == item->origin;
		if (conflicts(other, item->origin, item->key, item->mode) &&
			(other->granted || next || (!moves_up && is_ahead(f, i, place))))
			return false;
	}
	return true;
}

void
row_fence_flush(struct order *o)
{
	struct order_row_fences *f = &o->row_fences;

	if (f->n == 0)
		return;
	forget_old(o);
	if (!f->changed)
		return;
	f->changed = false;
	for (unsigned i = 0; i < f->n; i++)
		f->item[i].marked = !f->item[i].granted && is_next(f, i);
	for (unsigned i = 0; i < f->n; i++)
	{
		struct order_row_fence *item = &f->item[i];

		if (!item->marked)
			continue;
		item->granted = true;
		start_timeout(o, item);
		/* it is going to wait for the entry that the answer names */
		leader_send_eagerly(o, item->origin);
		fence_answer(o, item->origin, f->term, item->ctx, true,
					 table_newest_of_others(o, item->origin, item->key, item->mode));
	}
}

uint64_t
row_fence_next_due(const struct order *o)
{
	const struct order_row_fences *f = &o->row_fences;

	if (f->n == 0)
		return UINT64_MAX;
	return f->changed ? o->now_ms : f->due_ms;
}

/* ---- entries ---- */

/* By those that have the key; if nobody has, by the first in line, who is about to */
static bool
is_kept_out(const struct order_row_fences *f, uint8_t origin, const struct cert_key *key)
{
	const struct order_row_fence *first = NULL;

	for (unsigned i = 0; i < f->n; i++)
	{
		const struct order_row_fence *item = &f->item[i];

		if (item->granted && conflicts(item, origin, key->hash, key->mode))
			return true;
		if (item->key == key->hash && (first == NULL || item->granted))
			first = item;
	}
	return first != NULL && conflicts(first, origin, key->hash, key->mode);
}

/* Is it another member's turn with one of the entry's keys (o->keys)? */
bool
row_fence_against(struct order *o, const struct wire_entry *e, uint64_t *key)
{
	const struct order_row_fences *f = &o->row_fences;
	const uint8_t origin = e->txid.origin;
	const uint8_t speaks = origin == o->opt.raft.id ? WIRE_VERSION : o->peer[origin].speaks;

	/* R5 */
	if (f->n == 0 || (e->flags & (WIRE_TXN_FINISH | WIRE_TXN_DDL | WIRE_TXN_LARGE)) != 0 ||
		e->n_keys > MOST_KEYS || !wire_knows(speaks, WIRE_ROW_FENCE))
		return false;
	forget_old(o);
	for (uint32_t k = 0; k < e->n_keys; k++)
	{
		if ((o->keys[k].mode > CERT_KEY_SHARE || speaks >= WIRE_FENCE_MODES_SINCE) &&
			is_kept_out(f, origin, &o->keys[k]))
		{
			*key = o->keys[k].hash;
			return true;
		}
	}
	return false;
}

/* The entry is in the log: the next one need not wait for a word of its session */
void
row_fence_passed(struct order *o, const struct wire_entry *e)
{
	forget_holder(&o->row_fences, e->txid.origin, wire_holder_of(e->txid.number), NULL, 0);
}
