/*-------------------------------------------------------------------------
 *
 * lock_server.c
 *		The leader's side of the lock manager: streams, grants, and nodes that fail.
 *
 * Records are only buffered while the table is being changed.  They are sent at the end of a flush.
 *
 *-------------------------------------------------------------------------
 */
#include <stdlib.h>
#include <string.h>

#include "../certify/bulk.h"
#include "lock_internal.h"

/* How often silent nodes and unused spaces are looked for */
#define TICK_MS		100

struct lock_server *
lock_server_create(const struct lock_server_options *opt, const struct lock_server_ops *ops, void *arg,
				   const uint64_t *now_ms)
{
	struct lock_server *s = calloc(1, sizeof(*s));

	if (s == NULL)
		return NULL;
	s->opt = *opt;
	s->ops = *ops;
	s->arg = arg;
	s->now_ms = now_ms;
	s->fences_due_ms = UINT64_MAX;
	TAILQ_INIT(&s->waiting);
	TAILQ_INIT(&s->fences);
	FOR_EACH_NODE(id)
	{
		struct lock_node *n = &s->node[id];

		n->heard_ms = *now_ms;
		if ((opt->nodes >> id & 1) && !lock_mistake("new-leader-grants"))
			n->present[false] = n->present[true] = n->unknown[false] = n->unknown[true] = true;
	}
	return s;
}

/* ---- nodes ---- */

static struct lock *
any_claim_of(const struct lock_space *space, uint8_t node)
{
	FOR_EACH_GROUP(group, space->groups)
	{
		if (group->node == node)
			return TAILQ_FIRST(TAILQ_EMPTY(&group->held.locks) ? &group->waiting.locks : &group->held.locks);
	}
	return NULL;
}

static void
drop_claims(struct lock_server *s, uint8_t node, bool leased)
{
	for (struct lock_space *space = s->spaces; space != NULL; space = space->next)
	{
		if (lock_space_is_leased(space->item.key) != leased)
			continue;
		for (struct lock *l; (l = any_claim_of(space, node)) != NULL;)
			lock_remove(s, l);
		space->share[node].cover = 0;
	}
	s->node[node].present[leased] = s->node[node].unknown[leased] = false;
	s->changed = true;
}

/* What the node holds stays, until it opens another stream or M6 and M7 apply */
static void
close_stream(struct lock_server *s, uint8_t node)
{
	struct lock_node *n = &s->node[node];

	if (!n->open)
		return;
	n->open = n->ack_due = n->failed = false;
	n->n_out = 0;
	n->ping = n->ping_confirming = 0;
	n->reset = n->stream;
	FOR_EACH_LOCK(l, &s->waiting, in_waiting)
	{
		if (l->node == node)
			lock_remove(s, l);
	}
	s->changed = s->has_output = true;
}

/* M5 */
static void
open_stream(struct lock_server *s, uint8_t node, uint64_t stream)
{
	struct lock_node *n = &s->node[node];

	drop_claims(s, node, false);
	drop_claims(s, node, true);
	*n = (struct lock_node)
	{
		.stream = stream, .open = true, .present = {true, true}, .unknown = {true, true},
		.poll_answered = ++s->serial, .out = n->out, .max_out = n->max_out
	};
}

/* M6 */
void
lock_server_node_down(struct lock_server *s, uint8_t node)
{
	close_stream(s, node);
	drop_claims(s, node, false);
	FOR_EACH_LOCK(l, &s->fences, in_fences)
	{
		if (l->node == node)
			lock_remove(s, l);
	}
}

/* M7: the node's lease has ended */
static void
revoke_lease(struct lock_server *s, uint8_t node)
{
	if (s->node[node].present[true] && s->leases_used && s->ops.revoke(s->arg, node))
		drop_claims(s, node, true);
}

void
lock_server_node_stopped(struct lock_server *s, uint8_t node, uint32_t epoch)
{
	if (s->node[node].stream >> LOCK_STREAM_BITS > epoch)
		return;
	close_stream(s, node);
	revoke_lease(s, node);
}

/* M6, M7 */
static void
check_silence(struct lock_server *s, uint8_t node)
{
	struct lock_node *n = &s->node[node];
	const uint64_t silent_ms = *s->now_ms - n->heard_ms;
	const uint64_t lease_ms = lock_mistake("early-revocation") ? 0 : s->opt.lease_ms;

	if (node == s->opt.id || silent_ms <= s->opt.silence_ms)
		return;
	close_stream(s, node);
	if (n->present[false])
		drop_claims(s, node, false);
	if (silent_ms > lease_ms + lease_ms / 10)
		revoke_lease(s, node);
}

void
lock_server_free(struct lock_server *s)
{
	if (s == NULL)
		return;
	lock_end_survey(s);
	FOR_EACH_NODE(id)
	{
		lock_server_node_down(s, id);
		drop_claims(s, id, true);
		free(s->node[id].out);
	}
	while (s->spaces != NULL)
	{
		struct lock_space *space = s->spaces;

		s->spaces = space->next;
		free(space);
	}
	free(s->bucket);
	free(s);
}

/* ---- to the nodes ---- */

void
lock_put(struct lock_server *s, uint8_t to, struct wire_lock record)
{
	struct lock_node *n = &s->node[to];

	if (!n->open)
		return;
	s->has_output = true;
	if (n->n_out == n->max_out)
	{
		size_t		max = 2 * n->max_out + WIRE_MAX_LOCKS;
		struct wire_lock *more = realloc(n->out, max * sizeof(*more));

		if (more == NULL)
		{
			n->failed = true;
			return;
		}
		n->out = more;
		n->max_out = max;
	}
	n->out[n->n_out++] = record;
}

void
lock_deny(struct lock_server *s, struct lock *l, uint8_t what)
{
	lock_put(s, l->node, (struct wire_lock) {.what = what,.ticket = l->ticket});
	lock_remove(s, l);
}

void
lock_send_poll(struct lock_server *s, uint8_t to, bool survey)
{
	s->node[to].poll_sent = ++s->serial;
	lock_put(s, to, (struct wire_lock) {.what = WIRE_LOCK_POLL,.ticket = s->serial,.value = survey});
}

static void
send_output(struct lock_server *s, uint8_t to)
{
	struct lock_node *n = &s->node[to];
	struct wire_locks m;

	if (n->failed)
		close_stream(s, to);
	m.term = s->opt.term;
	if (n->reset != 0)
	{
		m.stream = n->reset;
		m.seq = m.n = 0;
		n->reset = 0;
		s->ops.send(s->arg, to, &m);
	}
	for (size_t done = 0; done < n->n_out || n->ack_due; done += m.n)
	{
		m.stream = n->stream;
		m.seq = ++n->sent;
		m.n = n->n_out - done < WIRE_MAX_LOCKS ? (uint32_t) (n->n_out - done) : WIRE_MAX_LOCKS;
		if (m.n > 0)
			memcpy(m.record, n->out + done, m.n * sizeof(*m.record));
		n->ack_due = false;
		s->ops.send(s->arg, to, &m);
	}
	n->n_out = 0;
}

/* ---- leases (M7) ---- */

bool
lock_server_begin_confirm(struct lock_server *s)
{
	if (!s->has_pings || s->confirming)
		return false;
	s->has_pings = false;
	s->confirming = true;
	FOR_EACH_NODE(id)
	{
		s->node[id].ping_confirming = s->node[id].ping;
		s->node[id].ping = 0;
	}
	return true;
}

void
lock_server_confirmed(struct lock_server *s, bool ok)
{
	s->confirming = false;
	FOR_EACH_NODE(id)
	{
		if (ok && s->node[id].ping_confirming != 0)
			lock_put(s, id, (struct wire_lock)
			{
				.what = WIRE_LOCK_LEASE, .ticket = s->opt.lease_ms, .value = s->node[id].ping_confirming + s->opt.lease_ms
			});
		s->node[id].ping_confirming = 0;
	}
}

/* ---- from the nodes ---- */

static unsigned
class_of(const struct wire_lock *r)
{
	return lock_space_is_leased(r->space) ? (unsigned) r->space : (r->flags & LOCK_WHOLE) ? CLASS_WHOLE : CLASS_ROW;
}

static uint64_t
key_of(const struct wire_lock *r)
{
	return class_of(r) == CLASS_WHOLE ? r->space : r->value;
}

/* NULL: its entry has released it, or it was denied */
static struct lock *
find_claim(struct lock_server *s, uint8_t node, const struct wire_lock *r)
{
	const struct lock_resource *resource = lock_find(s, class_of(r), key_of(r));
	const struct lock_owner *owner = lock_owner(s, KIND_CLAIM, node, r->owner, false);
	struct lock *l = NULL;

	do
		l = lock_next_owned(s, owner, resource, l);
	while (l != NULL && l->ticket != r->ticket);
	return l;
}

static void
add_claim(struct lock_server *s, uint8_t node, const struct wire_lock *r)
{
	const struct lock like = {
		.kind = KIND_CLAIM,.node = node,.mode = r->mode,.flags = r->flags,.ticket = r->ticket,
		.space = lock_make_space(s, r->space),.granted = r->what == WIRE_LOCK_HOLD
	};

	if (like.space == NULL || lock_add(s, &like, r->owner, class_of(r), key_of(r)) == NULL)
		close_stream(s, node);
	else
		lock_note_use(s, like.space, node, r->mode);
	s->leases_used |= lock_space_is_leased(r->space);
}

static void
take_record(struct lock_server *s, uint8_t from, const struct wire_lock *r)
{
	struct lock_node *n = &s->node[from];
	struct lock *l;

	switch (r->what)
	{
		case WIRE_LOCK_ASK:
		case WIRE_LOCK_HOLD:
			add_claim(s, from, r);
			break;
		case WIRE_LOCK_RELEASE:
			l = find_claim(s, from, r);
			if (l != NULL)
				lock_remove(s, l);
			break;
		case WIRE_LOCK_SUSPECT:
			l = find_claim(s, from, r);
			if (l != NULL && l->suspected == 0)
				l->suspected = ++s->serial;
			s->changed |= !s->survey_wanted;
			s->survey_wanted = true;
			break;
		case WIRE_LOCK_RETURN:
			lock_cover_returned(s, from, r);
			break;
		case WIRE_LOCK_SYNCED:
			n->unknown[false] = n->unknown[true] = false;
			s->changed = true;
			break;
		case WIRE_LOCK_WAITS:
			lock_note_local_wait(s, from, r);
			break;
		case WIRE_LOCK_POLLED:
			n->poll_answered = r->ticket;
			n->poll_answered_ms = *s->now_ms;
			s->changed = true;
			break;
		case WIRE_LOCK_PING:
			n->ping = r->value;
			s->has_pings |= r->value != 0;
			n->ack_due = s->has_output = true;
			break;
		default:
			break;
	}
}

void
lock_server_receive(struct lock_server *s, uint8_t from, const struct wire_locks *m)
{
	struct lock_node *n = &s->node[from];

	if (m->term != s->opt.term || m->stream < n->stream || (m->stream == n->stream && m->seq <= n->received))
		return;
	if (m->stream > n->stream && m->seq == 1)
		open_stream(s, from, m->stream);
	if (!n->open || m->stream != n->stream || (m->seq != n->received + 1 && !lock_mistake("gap-ignored")))
	{
		close_stream(s, from);
		n->reset = m->stream;
		s->has_output = true;
		return;
	}
	n->received = m->seq;
	n->heard_ms = *s->now_ms;
	for (uint32_t i = 0; i < m->n && n->open; i++)
		take_record(s, from, &m->record[i]);
}

/* ---- grants ---- */

/* M5 */
static bool
lacks_reports(struct lock_server *s, bool leased)
{
	FOR_EACH_NODE(id)
	{
		if (s->node[id].unknown[leased])
			return true;
	}
	return false;
}

static bool
any_blocker(struct lock_server *s, struct lock_set *blockers, void *arg)
{
	return true;
}

/* LOCK_CONFIRM: did the blocker still exist after the request had arrived?  If that is not known, ask. */
static bool
is_confirmed(struct lock_server *s, const struct lock *blocker, const struct lock *l)
{
	const struct lock_node *n = &s->node[blocker->node];

	if (!n->open || n->poll_answered > l->arrival || lock_mistake("unconfirmed-refusal"))
		return true;
	if (n->poll_sent < l->arrival)
		lock_send_poll(s, blocker->node, false);
	return false;
}

/* Of a scan that skips locked rows.  The keys that it tries next were probably locked at about the same time. */
static void
name_taken_keys(struct lock_server *s, const struct lock *l, const struct lock *blocker)
{
	const struct lock *other = blocker;

	for (int i = 0; i < LOCK_MAX_EXCEPTIONS / 2 && TAILQ_PREV(other, lock_list, in_set[OF_SPACE]) != NULL; i++)
		other = TAILQ_PREV(other, lock_list, in_set[OF_SPACE]);
	for (int i = 0; i < LOCK_MAX_EXCEPTIONS && other != NULL; i++, other = TAILQ_NEXT(other, in_set[OF_SPACE]))
	{
		if (other != blocker && other->granted)
			lock_put(s, l->node, (struct wire_lock) {.what = WIRE_LOCK_EXCEPT,.value = other->resource->item.key});
	}
}

/* Are these blockers a reason to refuse a try? */
static bool
justifies_refusal(struct lock_server *s, struct lock_set *blockers, void *arg)
{
	const struct lock *l = arg;
	const struct lock *blocker = TAILQ_FIRST(&blockers->locks);

	if ((l->flags & LOCK_CONFIRM) && !is_confirmed(s, blocker, l))
		return false;
	if ((l->flags & LOCK_SKIP) && blocker->space == l->space)
		name_taken_keys(s, l, blocker);
	return true;
}

/* M2 */
static uint64_t
index_of_grant(struct lock_server *s, const struct lock *l)
{
	/* a bulk transaction has one of these in place of the row's key */
	static const uint64_t table_keys[] = {0, BULK_ADDED, BULK_CHANGED, BULK_LOCKED, BULK_EXISTING};
	uint64_t	index;

	if (lock_mistake("grant-without-index"))
		return 0;
	if (l->resource->item.class != CLASS_ROW || (l->flags & LOCK_FRESH))
		return s->ops.last_index(s->arg);
	index = s->ops.last_conflict(s->arg, l->node, l->resource->item.key, l->mode);
	for (size_t i = 0; i < sizeof(table_keys) / sizeof(table_keys[0]); i++)
	{
		uint64_t	of_table = s->ops.last_conflict(s->arg, l->node, l->space->item.key ^ table_keys[i], CERT_KEY_SHARE);

		index = of_table > index ? of_table : index;
	}
	return index;
}

/*
 * M11: handing a row to another node takes a round trip and an apply, so the node's other waiters share this turn.
 * The caller comes to them later in the same pass.  If this one has moved up, so have they.
 */
static void
share_turn(struct lock *l)
{
	if (l->jumps)
		return;
	for (struct lock *other = TAILQ_NEXT(l, in_resource); other != NULL; other = TAILQ_NEXT(other, in_resource))
		other->jumps |= lock_is_hot(other) && other->node == l->node;
}

static void
serve_claim(struct lock_server *s, struct lock *l)
{
	if (lacks_reports(s, lock_is_leased(l)) || (!l->uncovered && lock_recall(s, l->space, l->node, l->mode)))
		return;
	l->uncovered = true;
	if (!lock_visit_blockers(s, l, any_blocker, NULL))
	{
		lock_set_granted(s, l);
		if (lock_is_hot(l))
			share_turn(l);
		else
			lock_offer_cover(s, l);
		lock_put(s, l->node, (struct wire_lock) {.what = WIRE_LOCK_GRANT,.ticket = l->ticket,.value = index_of_grant(s, l)});
	}
	else if ((l->flags & LOCK_TRY) && lock_visit_blockers(s, l, justifies_refusal, l))
		lock_deny(s, l, WIRE_LOCK_REFUSE);
	else if (lock_is_hot(l))
		l->jumps = false;		/* it moves up for one pass only */
}

void
lock_server_flush(struct lock_server *s)
{
	lock_expire_fences(s);
	if (*s->now_ms >= s->due_ms)
	{
		s->due_ms = *s->now_ms + TICK_MS;
		FOR_EACH_NODE(id)
			check_silence(s, id);
		lock_sweep_spaces(s);
		s->changed = true;
	}
	while (s->changed)
	{
		s->changed = false;
		FOR_EACH_LOCK(l, &s->waiting, in_waiting)
			serve_claim(s, l);
		lock_check_deadlocks(s);
	}
	if (!s->has_output)
		return;
	s->has_output = false;
	FOR_EACH_NODE(id)
		send_output(s, id);
}

uint64_t
lock_server_next_due(const struct lock_server *s)
{
	if (s->changed || s->has_output || (s->has_pings && !s->confirming))
		return *s->now_ms;
	/* only a waiter cares when exactly a timer ends */
	if (TAILQ_EMPTY(&s->waiting) && !s->survey_wanted)
		return UINT64_MAX;
	return s->due_ms;
}
