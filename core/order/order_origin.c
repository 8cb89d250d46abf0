/*-------------------------------------------------------------------------
 *
 * order_origin.c
 *		This member's own proposals, from order_submit() to the answer.
 *
 * P1. A proposal belongs to the term of the leader known when it was submitted,
 *	   and is sent in that term only.
 * P2. The queue holds every proposal of the present term without an
 *	   acknowledgement, in seq order; what is sent again has the same seq.
 * P3. When a leader of a later term is known the queue is dropped: that leader
 *	   would not take it.  Whether the old one did is told by the log alone:
 *	   once an entry of a later term is decided, everything of earlier terms
 *	   that is in the log was decided before it.
 *
 * When this member leads, its queue is emptied by every flush, through the same
 * checks as anybody's.
 *
 *-------------------------------------------------------------------------
 */
#include <stdlib.h>
#include <string.h>

#include "order_internal.h"

/* ---- tickets ---- */

#define MIN_BUCKETS	256			/* power of two */

static size_t
bucket_of(uint64_t number, size_t n_buckets)
{
	uint64_t	h = number * UINT64_C(0x9E3779B97F4A7C15);

	return (size_t) (h >> 32) & (n_buckets - 1);
}

/* The link that points to the ticket, or to NULL at the chain's end */
static struct order_ticket **
ticket_find(struct order_tickets *t, uint64_t number)
{
	struct order_ticket **link;

	link = &t->bucket[bucket_of(number, t->n_buckets)];
	while (*link != NULL && (*link)->number != number)
		link = &(*link)->next;
	return link;
}

static bool
ticket_remove(struct order_tickets *t, uint64_t number)
{
	struct order_ticket **link;
	struct order_ticket *ticket;

	if (t->n == 0)
		return false;
	link = ticket_find(t, number);
	ticket = *link;
	if (ticket == NULL)
		return false;
	*link = ticket->next;
	free(ticket);
	t->n--;
	return true;
}

/* Keep chains short; if memory is short they get longer, no more. */
static void
tickets_grow(struct order_tickets *t)
{
	size_t		n_buckets = t->n_buckets == 0 ? MIN_BUCKETS : t->n_buckets * 2;
	struct order_ticket **bucket = calloc(n_buckets, sizeof(*bucket));

	if (bucket == NULL)
		return;
	for (size_t b = 0; b < t->n_buckets; b++)
	{
		while (t->bucket[b] != NULL)
		{
			struct order_ticket *ticket = t->bucket[b];
			struct order_ticket **to = &bucket[bucket_of(ticket->number, n_buckets)];

			t->bucket[b] = ticket->next;
			ticket->next = *to;
			*to = ticket;
		}
	}
	free(t->bucket);
	t->bucket = bucket;
	t->n_buckets = n_buckets;
}

static struct order_ticket *
ticket_add(struct order_tickets *t, uint64_t number)
{
	struct order_ticket *ticket;
	struct order_ticket **link;

	if (t->n >= t->n_buckets)
		tickets_grow(t);
	if (t->n_buckets == 0)
		return NULL;
	ticket = calloc(1, sizeof(*ticket));
	if (ticket == NULL)
		return NULL;
	ticket->number = number;
	link = &t->bucket[bucket_of(number, t->n_buckets)];
	ticket->next = *link;
	*link = ticket;
	t->n++;
	return ticket;
}

/* ---- the queue ---- */

static struct order_item *
queue_pop(struct order_origin *q)
{
	struct order_item *item = q->head;

	q->head = item->next;
	if (q->head == NULL)
		q->tail = NULL;
	if (q->unsent == item)
		q->unsent = item->next;
	q->bytes -= item->len;
	return item;
}

static void
queue_clear(struct order_origin *q)
{
	while (q->head != NULL)
		free(queue_pop(q));
}

static bool
queue_add(struct order_origin *q, uint64_t ticket, uint32_t attempt, bool internal,
		  const void *data, size_t len)
{
	struct order_item *item;

	if (len > UINT32_MAX)
		return false;
	item = malloc(sizeof(*item) + len);
	if (item == NULL)
		return false;
	item->next = NULL;
	item->seq = 0;
	item->ticket = ticket;
	item->attempt = attempt;
	item->len = (uint32_t) len;
	item->internal = internal;
	memcpy(item->data, data, len);
	if (q->tail != NULL)
		q->tail->next = item;
	else
		q->head = item;
	q->tail = item;
	if (q->unsent == NULL)
		q->unsent = item;
	q->bytes += len;
	return true;
}

/* ---- life ---- */

void
origin_init(struct order *o)
{
	o->origin.epoch_state = o->opt.data ? ORDER_EPOCH_NEEDED : ORDER_EPOCH_DECIDED;
	o->origin.epoch_number = (uint64_t) o->opt.nonce << ORDER_NONCE_SHIFT;
	o->origin.next_seq = 1;
	tickets_grow(&o->origin.tickets);
}

void
origin_free(struct order *o)
{
	struct order_tickets *t = &o->origin.tickets;

	queue_clear(&o->origin);
	for (size_t b = 0; b < t->n_buckets; b++)
	{
		while (t->bucket[b] != NULL)
		{
			struct order_ticket *next = t->bucket[b]->next;

			free(t->bucket[b]);
			t->bucket[b] = next;
		}
	}
	free(t->bucket);
}

/* A leader of a new term is known (P3). */
void
origin_follow(struct order *o)
{
	struct order_origin *q = &o->origin;
	uint8_t		leader = order_leader_id(o);

	if (leader == 0 || (q->term == o->raft.term && q->leader == leader))
		return;
	queue_clear(q);
	q->term = o->raft.term;
	q->leader = leader;
	if (q->epoch_state == ORDER_EPOCH_QUEUED)
		q->epoch_state = ORDER_EPOCH_NEEDED;
	q->next_seq = 1;
	q->acked_seq = 0;
	q->progress_ms = o->now_ms;
	q->pause_until_ms = 0;
}

/* What was in flight on the link may be lost: send again. */
void
origin_link_changed(struct order *o, uint8_t id)
{
	if (id == o->origin.leader)
	{
		o->origin.unsent = o->origin.head;
		o->origin.progress_ms = o->now_ms;
	}
}

static bool
can_send(const struct order *o)
{
	uint8_t		leader = order_leader_id(o);

	if (o->stopped || leader == 0 || leader != o->origin.leader || o->raft.term != o->origin.term)
		return false;
	return leader == o->opt.raft.id ? o->raft.transfer_to == 0 : o->peer[leader].up;
}

bool
order_can_submit(const struct order *o)
{
	return can_send(o) && o->origin.bytes < o->opt.propose_window_bytes &&
		o->now_ms >= o->origin.pause_until_ms;
}

/* An EPOCH entry, ahead of everything submitted from now on (O6) */
static bool
queue_epoch(struct order *o)
{
	struct order_origin *q = &o->origin;
	struct wire_entry e = {.kind = WIRE_ENTRY_EPOCH};
	uint8_t		buf[256];
	size_t		len;

	if (q->epoch_state != ORDER_EPOCH_NEEDED)
		return true;
	e.txid.origin = o->opt.raft.id;
	e.txid.epoch = o->opt.epoch;
	e.txid.number = q->epoch_number + 1;
	e.settled_below = q->settled_below;
	len = wire_entry_encode(&e, NULL, buf, sizeof(buf));
	if (len == 0 || !queue_add(q, 0, 0, true, buf, len))
		return false;
	q->epoch_number++;
	q->epoch_state = ORDER_EPOCH_QUEUED;
	return true;
}

void
order_submit(struct order *o, uint64_t ticket, const void *entry, size_t len, uint64_t now_ms)
{
	struct order_origin *q = &o->origin;
	struct order_ticket *t;
	struct wire_entry e;

	if (now_ms > o->now_ms)
		o->now_ms = now_ms;
	if (o->stopped)
		return;
	if (len > WIRE_MAX_LOGGED || !wire_entry_decode(&e, entry, len))
	{
		struct wire_reject reject = {.reason = WIRE_REJECT_MALFORMED};

		(void) ticket_remove(&q->tickets, ticket);
		o->ops.verdict(o->arg, ticket, ORDER_REJECTED, &reject);
		return;
	}
	t = q->tickets.n > 0 ? *ticket_find(&q->tickets, ticket) : NULL;
	if (t == NULL)
	{
		t = ticket_add(&q->tickets, ticket);
		if (t != NULL)
		{
			t->term = q->term;
			t->attempt = e.attempt;
		}
	}
	else if (!t->proposed && e.attempt > t->attempt)
	{
		/* O1: fragments alone commit nothing */
		t->term = q->term;
		t->attempt = e.attempt;
	}
	else if (t->term != q->term || t->attempt != e.attempt)
		return;					/* its beginning is lost: RETRY will come */
	if (t != NULL && e.kind == WIRE_ENTRY_TXN)
		t->proposed = true;
	/* Queued even if the leader was lost meanwhile: it may come back in the
	 * same term; else the queue is dropped and RETRY will come. */
	if (t != NULL && queue_epoch(o) && queue_add(q, ticket, e.attempt, false, entry, len))
		return;

	/* out of memory */
	q->pause_until_ms = o->now_ms + ORDER_RETRY_PAUSE_MS;
	(void) ticket_remove(&q->tickets, ticket);
	o->ops.verdict(o->arg, ticket, ORDER_RETRY, NULL);
}

void
order_locks_lost(struct order *o, uint64_t settled_below)
{
	if (!o->opt.data)
		return;
	o->origin.epoch_state = ORDER_EPOCH_NEEDED;
	if (settled_below > o->origin.settled_below)
		o->origin.settled_below = settled_below;
}

bool
order_epoch_is_decided(const struct order *o)
{
	return o->origin.epoch_state == ORDER_EPOCH_DECIDED;
}

/* The leader refused the item. */
static void
rejected(struct order *o, const struct order_item *item, const struct wire_reject *reject)
{
	struct order_origin *q = &o->origin;
	struct order_ticket *t;

	if (reject->reason == WIRE_REJECT_RETRY)
		q->pause_until_ms = o->now_ms + ORDER_RETRY_PAUSE_MS;
	t = q->tickets.n > 0 && !item->internal ? *ticket_find(&q->tickets, item->ticket) : NULL;
	if (t == NULL || t->attempt != item->attempt || t->term != q->term)
		return;					/* an earlier part told it */
	(void) ticket_remove(&q->tickets, item->ticket);
	o->ops.verdict(o->arg, item->ticket,
				   reject->reason == WIRE_REJECT_RETRY || reject->reason == WIRE_REJECT_RESERVED ||
				   wire_is_row_fenced(reject) ? ORDER_RETRY : ORDER_REJECTED, reject);
}

void
origin_receive_ack(struct order *o, uint8_t from, const struct wire_propose_ack *ack)
{
	struct order_origin *q = &o->origin;
	unsigned	r = 0;

	if (from != q->leader || ack->term != q->term || ack->epoch != o->opt.epoch ||
		ack->seq <= q->acked_seq || ack->seq >= q->next_seq)
		return;
	q->acked_seq = ack->seq;
	q->progress_ms = o->now_ms;
	while (q->head != NULL && q->head->seq != 0 && q->head->seq <= ack->seq)
	{
		struct order_item *item = queue_pop(q);

		while (r < ack->n_rejects && ack->reject[r].seq < item->seq)
			r++;
		if (r < ack->n_rejects && ack->reject[r].seq == item->seq)
			rejected(o, item, &ack->reject[r]);
		free(item);
	}
	/* The leader's memory of rejections was full: it took nothing after them
	 * until told that we know. */
	if (ack->n_rejects == WIRE_MAX_REJECTS)
		q->unsent = q->head;
}

void
origin_tick(struct order *o)
{
	struct order_origin *q = &o->origin;

	/* An acknowledgement overdue on a link that seems to be up */
	if (q->head != NULL && q->unsent != q->head &&
		o->now_ms >= q->progress_ms + o->opt.raft.election_timeout_ms)
	{
		q->unsent = q->head;
		q->progress_ms = o->now_ms;
	}
}

uint64_t
origin_next_due(const struct order *o)
{
	const struct order_origin *q = &o->origin;
	uint64_t	due = UINT64_MAX;

	if (q->head != NULL && q->unsent != q->head)
		due = q->progress_ms + o->opt.raft.election_timeout_ms;
	if (q->pause_until_ms > o->now_ms && q->pause_until_ms < due)
		due = q->pause_until_ms;
	if (q->unsent != NULL && can_send(o))
		due = o->now_ms;
	return due;
}

/* We are the leader: take our own. */
static void
take_own(struct order *o)
{
	struct order_origin *q = &o->origin;
	struct order_item *last = q->tail;
	bool		more = q->head != NULL;

	/* What a verdict makes the driver submit waits for the next flush. */
	while (more && can_send(o))
	{
		struct order_item *item = q->head;
		struct wire_reject reject;
		enum order_taken taken;

		taken = leader_take(o, o->opt.raft.id, o->opt.epoch, item->data, item->len, &reject);
		if (taken == ORDER_NOT_NOW || o->stopped)
			return;
		more = item != last;
		(void) queue_pop(q);
		if (taken == ORDER_REFUSED)
		{
			reject.seq = 0;
			rejected(o, item, &reject);
		}
		free(item);
	}
}

void
origin_flush(struct order *o)
{
	struct order_origin *q = &o->origin;

	if (!can_send(o))
		return;
	if (order_is_member(o, o->opt.raft.id))
		(void) queue_epoch(o);
	if (q->leader == o->opt.raft.id)
	{
		take_own(o);
		return;
	}
	for (; q->unsent != NULL; q->unsent = q->unsent->next)
	{
		struct order_item *item = q->unsent;
		struct wire_msg m;

		if (item == q->head)
			q->progress_ms = o->now_ms;
		if (item->seq == 0)
			item->seq = q->next_seq++;
		order_msg_init(o, &m, WIRE_PROPOSE, q->leader);
		m.u.propose.term = q->term;
		m.u.propose.epoch = o->opt.epoch;
		m.u.propose.seq = item->seq;
		m.u.propose.acked_seq = q->acked_seq;
		m.u.propose.len = item->len;
		m.u.propose.data = item->data;
		o->ops.send(o->arg, &m);
	}
}

/* ---- what the log says ---- */

/* An entry of this term is decided: what was proposed in earlier terms and not
 * decided by now never will be. */
void
origin_term_decided(struct order *o, uint64_t term)
{
	struct order_origin *q = &o->origin;

	/* Taken out first, told afterwards: the driver may submit meanwhile. */
	for (size_t b = 0; q->tickets.n > 0 && b < q->tickets.n_buckets; b++)
	{
		struct order_ticket **link = &q->tickets.bucket[b];

		while (*link != NULL)
		{
			struct order_ticket *t = *link;

			if (t->term >= term)
			{
				link = &t->next;
				continue;
			}
			*link = t->next;
			q->tickets.n--;
			t->next = q->lost;
			q->lost = t;
		}
	}
	while (q->lost != NULL)
	{
		struct order_ticket *t = q->lost;

		q->lost = t->next;
		o->ops.verdict(o->arg, t->number, ORDER_RETRY, NULL);
		free(t);
	}
}

enum order_decided
origin_classify(struct order *o, const struct raft_entry *entry, uint64_t *ticket)
{
	struct wire_txid txid;
	uint8_t		kind;

	*ticket = 0;
	if (entry->type != RAFT_ENTRY_DATA ||
		!wire_entry_peek(entry->data, entry->len, &kind, &txid))
		return ORDER_SKIP;
	if (txid.origin == o->opt.raft.id && txid.epoch == o->opt.epoch)
	{
		if (kind == WIRE_ENTRY_EPOCH && txid.number == o->origin.epoch_number &&
			o->origin.epoch_state == ORDER_EPOCH_QUEUED)
			o->origin.epoch_state = ORDER_EPOCH_DECIDED;
		if (kind == WIRE_ENTRY_TXN && ticket_remove(&o->origin.tickets, txid.number))
		{
			*ticket = txid.number;
			return ORDER_LOCAL;
		}
	}
	return kind == WIRE_ENTRY_TXN ? ORDER_REMOTE : ORDER_SKIP;
}
