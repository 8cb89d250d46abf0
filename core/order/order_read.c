/*-------------------------------------------------------------------------
 *
 * order_read.c
 *		Strong reads: which index must be applied here before a statement that
 *		begins now may run.
 *
 * All reads that arrive between two flushes share one question to the leader,
 * and all questions that reach the leader between two flushes share one quorum
 * round.  Where the asker and the leader are a majority, none is needed.
 *
 * A question is known by the number of its batch.  The answer to one of an
 * earlier life may come in this one, and would be too old for it: so the
 * numbers of each life are its own.
 *
 * An answer also serves all earlier questions, so reads end in their order of arrival.
 *
 *-------------------------------------------------------------------------
 */
#include <stdlib.h>
#include <string.h>

#include "order_internal.h"

/* Of a batch's number; the epoch stands above them */
#define BATCH_BITS		48

void
read_init(struct order *o)
{
	o->reads.next_batch = (uint64_t) o->opt.epoch << BATCH_BITS;
}

static bool
list_add(struct order_read_list *list, const struct order_read_wait *w)
{
	void	   *item = list->item;
	size_t		bytes = list->size * sizeof(struct order_read_wait);

	if (list->n == list->size)
	{
		if (!order_reserve(&item, &bytes, (list->n + 1) * sizeof(struct order_read_wait)))
			return false;
		list->item = item;
		list->size = bytes / sizeof(struct order_read_wait);
	}
	list->item[list->n++] = *w;
	return true;
}

static struct order_read_wait
list_take(struct order_read_list *list)
{
	struct order_read_wait w = list->item[list->head++];

	if (2 * list->head >= list->n)
	{
		list->n -= list->head;
		memmove(list->item, list->item + list->head, list->n * sizeof(w));
		list->head = 0;
	}
	return w;
}

/* Does the first item belong to this batch, or to an earlier one? */
static bool
list_begins_by(const struct order_read_list *list, uint64_t batch)
{
	return list->n > 0 && list->item[list->head].batch != 0 && list->item[list->head].batch <= batch;
}

/* Gives this batch to the items that have none.  Returns whether there were any. */
static bool
list_assign(struct order_read_list *list, uint64_t batch)
{
	size_t		i = list->n;

	while (i > list->head && list->item[i - 1].batch == 0)
		list->item[--i].batch = batch;
	return i < list->n;
}

void
order_read(struct order *o, uint64_t ctx, uint64_t now_ms)
{
	struct order_read_wait w = {.ctx = ctx};

	w.due_ms = now_ms + o->opt.raft.election_timeout_ms;
	if (o->stopped || !list_add(&o->reads.own, &w))
		o->ops.read_done(o->arg, ctx, false, 0);
}

void
read_renew_lease(struct order *o, uint64_t asked_ms, uint64_t now_ms)
{
	const struct order_read_wait w = {.ctx = asked_ms,.due_ms = now_ms + o->opt.raft.election_timeout_ms,.renews = true};

	(void) list_add(&o->reads.own, &w);
}

void
read_free(struct order *o)
{
	free(o->reads.own.item);
	free(o->reads.served.item);
}

static void
finish_first(struct order *o, bool ok, uint64_t index)
{
	const struct order_read_wait w = list_take(&o->reads.own);

	if (!w.renews)
		o->ops.read_done(o->arg, w.ctx, ok, index);
	else if (ok)
		lease_renewed(o, w.ctx, index);
}

/* End our reads up to this batch */
static void
finish_own(struct order *o, uint64_t batch, bool ok, uint64_t index)
{
	while (list_begins_by(&o->reads.own, batch))
		finish_first(o, ok, index);
}

static void
send_reply(struct order *o, const struct order_read_wait *w, bool ok, uint64_t index)
{
	struct wire_msg m;

	order_msg_init(o, &m, WIRE_READ_REPLY, w->from);
	m.u.read.term = o->raft.term;
	m.u.read.ctx = w->ctx;
	m.u.read.ok = ok;
	m.u.read.index = index;
	lease_awaited(o, index);
	if (o->peer[w->from].up)
		o->ops.send(o->arg, &m);
}

/* Answer the members' batches up to this quorum round; round 0: all */
static void
finish_served(struct order *o, uint64_t round, bool ok, uint64_t index)
{
	struct order_read_list *served = &o->reads.served;

	while (round == 0 ? served->n > 0 : list_begins_by(served, round))
	{
		struct order_read_wait w = list_take(served);

		if (w.from == 0)
			locks_confirmed(o, w.ctx, ok);
		else if (w.from == o->opt.raft.id)
			finish_own(o, w.ctx, ok, index);
		else
			send_reply(o, &w, ok, index);
	}
}

/* Role, term or leader may have changed. */
void
read_follow(struct order *o)
{
	uint8_t		leader = order_leader_id(o);

	if (o->raft.role != RAFT_LEADER && o->reads.served.n > 0)
		finish_served(o, 0, false, 0);
	if (leader != o->reads.leader || o->raft.term != o->reads.term)
	{
		o->reads.leader = leader;
		o->reads.term = o->raft.term;
		finish_own(o, UINT64_MAX, false, 0);
	}
}

void
read_tick(struct order *o)
{
	while (o->reads.own.n > 0 && read_next_due(o) <= o->now_ms)
		finish_first(o, false, 0);
}

uint64_t
read_next_due(const struct order *o)
{
	const struct order_read_list *own = &o->reads.own;

	return own->n > 0 ? own->item[own->head].due_ms : UINT64_MAX;
}

/* Start a quorum round for the batches that wait for one. */
static void
start_round(struct order *o)
{
	struct order_read_list *served = &o->reads.served;
	uint64_t	round = o->reads.next_round + 1;

	/* as many rounds as raft can hold: wait for the next flush */
	if (o->raft.n_reads == RAFT_MAX_READS)
		return;

	/* Numbered before the call: a cluster of one is answered within it. */
	if (!list_assign(served, round))
		return;
	o->reads.next_round = round;
	if (raft_read(&o->raft, round, o->now_ms, &o->out) == RAFT_OK)
		order_carry_out(o);
	else
		finish_served(o, round, false, 0);
}

void
read_flush(struct order *o)
{
	struct order_read_list *own = &o->reads.own;
	uint8_t		leader = order_leader_id(o);
	bool		self = leader == o->opt.raft.id;
	uint64_t	batch = o->reads.next_batch + 1;

	if (o->stopped)
		return;
	if (leader != 0 && (self || o->peer[leader].up) && list_assign(own, batch))
	{
		struct order_read_wait w = {.ctx = batch,.from = o->opt.raft.id};
		struct wire_msg m;

		o->reads.next_batch = batch;
		if (!self)
		{
			order_msg_init(o, &m, WIRE_READ, leader);
			m.u.read.term = o->raft.term;
			m.u.read.ctx = batch;
			m.u.read.ok = true;
			m.u.read.index = 0;
			o->ops.send(o->arg, &m);
		}
		else if (!list_add(&o->reads.served, &w))
			finish_own(o, batch, false, 0);
	}
	if (o->raft.role == RAFT_LEADER)
		start_round(o);
}

bool
read_confirm_for_locks(struct order *o)
{
	return list_add(&o->reads.served, &(struct order_read_wait) {.ctx = o->raft.term});
}

void
read_result(struct order *o, const struct raft_read_result *result)
{
	finish_served(o, result->ctx, result->ok, result->index);
}

void
read_receive(struct order *o, uint8_t from, const struct wire_read *r)
{
	struct order_read_wait w = {.ctx = r->ctx,.from = from};
	uint64_t	index;

	/* Not ours to answer: the asker notices the change of leader, or the time */
	if (o->raft.role != RAFT_LEADER || r->term != o->raft.term)
		return;
	leader_send_eagerly(o, from);
	if (raft_read_for(&o->raft, from, &index))
		send_reply(o, &w, true, index);
	else
		(void) list_add(&o->reads.served, &w);
}

void
read_receive_reply(struct order *o, uint8_t from, const struct wire_read *r)
{
	if (from != o->reads.leader || r->term != o->reads.term || r->ctx > o->reads.next_batch)
		return;
	finish_own(o, r->ctx, r->ok, r->index);
}
