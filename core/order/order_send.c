/*-------------------------------------------------------------------------
 *
 * order_send.c
 *		What the leader sends of its log, and when.
 *
 * An entry goes out at once, before it is on the leader's own disk, to as many
 * members as a majority needs.  Each message costs both sides more than an entry in
 * it does, so whoever nobody waits for gets what is new a little later, and together.
 *
 * S1. A member that is not online yet gets it every ORDER_LAZY_MS, if the others that
 *	   are online, with the leader, are a majority of the voters.  Without that each of
 *	   its answers may be what a commit waits for.  It answers all the sooner for what
 *	   it has to apply.
 * S2. What it lacks beyond ORDER_LAZY_ENTRIES is sent at once: the window, not the
 *	   clock, is what slows down the transfer of a long log.
 * S3. Of those that are online, the first to answer that make a majority with the
 *	   leader get it at once, the rest every ORDER_SPARE_MS.  Who lets the leader wait
 *	   for ORDER_OVERDUE_MS is passed over, so a disk or machine that hangs costs a
 *	   commit no more than that.
 * S4. News of the commit index alone wait up to ORDER_NEWS_MS for the next entries.
 * S5. A member whose client waits gets that client's entry at once, and at once the
 *	   news that it is committed.  Its answer then serves the majority, in the place of
 *	   one that is hardly nearer.
 * S6. A member that has lately asked for a strong read gets everything at once, and so
 *	   does everybody while a client of one waits for all nodes.
 * S7. One of S3's rest that says that nobody uses it gets it every ORDER_UNUSED_MS only,
 *	   while the commit index moves without it.  It says so in each answer, and repeats the
 *	   last one when it is used again.
 * S8. Where that member's disk is all that a majority lacks for its client's entry, it is
 *	   told so, in the place of S5's news.  Of three voters that is
 *	   when the leader's own sync ends: the commit takes one round trip.  A node with a read
 *	   lease is told so for every entry, because all commits wait until it knows of them.
 *
 *-------------------------------------------------------------------------
 */
#include <string.h>

#include "order_internal.h"

/* Far below any heartbeat */
#define ORDER_LAZY_MS		10
/* One message takes that many, if they are small */
#define ORDER_LAZY_ENTRIES	WIRE_MAX_ENTRIES
#define ORDER_SPARE_MS		5
#define ORDER_UNUSED_MS		20
#define ORDER_OVERDUE_MS	10
#define ORDER_NEWS_MS		2
/* S6: who comes again in this time finds the node ready */
#define ORDER_EAGER_MS		1000
/* S5: who takes no more than that longer to answer is as good */
#define ORDER_AS_NEAR_US	1000
/* Weight of an answer in the average: one of so many */
#define ORDER_ANSWERS		64

/* Read what raft_next_send() asked for and send it.  false: nothing was sent. */
static bool
send_append(struct order *o, const struct raft_send *send)
{
	struct wire_msg m;
	size_t		bytes = 0;
	unsigned	n = 0;

	for (uint64_t i = send->from; i <= send->upto && n < WIRE_MAX_ENTRIES; i++)
	{
		struct raft_entry *entry = &o->send_entries[n];
		void	   *buf = o->send_buf;

		if (!o->ops.log_entry(o->arg, i, entry))
		{
			/* Trimmed in between is the next call's affair; anything else
			 * means that we cannot read what we acknowledged. */
			if (n == 0 && i >= o->opt.raft.log_ops->first(o->opt.raft.log))
				order_fail(o);
			if (n == 0)
				return false;
			break;
		}
		if (n > 0 && bytes + entry->len > send->max_bytes)
			break;
		if (!order_reserve(&buf, &o->send_size, bytes + entry->len))
		{
			if (n == 0)
				return false;
			break;
		}
		o->send_buf = buf;
		if (entry->len > 0)
			memcpy(o->send_buf + bytes, entry->data, entry->len);
		bytes += entry->len;
		n++;
	}
	/* The buffer may have moved while it grew. */
	bytes = 0;
	for (unsigned i = 0; i < n; i++)
	{
		o->send_entries[i].data = o->send_buf + bytes;
		bytes += o->send_entries[i].len;
	}
	raft_sent(&o->raft, send, o->send_entries, n, &m.u.raft);
	m.u.raft.entries = o->send_entries;
	m.u.raft.n_entries = n;
	order_msg_init(o, &m, RAFT_MSG_APPEND, send->to);
	o->ops.send(o->arg, &m);
	return true;
}

/* S1 */
static bool
majority_without(const struct order *o, uint8_t id)
{
	unsigned	voters = 0;
	unsigned	without = 0;

	for (unsigned i = 0; i < o->raft.config.n; i++)
	{
		const uint8_t other = o->raft.config.member[i].id;
		const struct order_peer *peer = &o->peer[other];

		if (!raft_is_voter(&o->raft, other))
			continue;
		voters++;
		if (other == o->opt.raft.id ||
			(other != id && peer->up && peer->known && peer->status.state == ORDER_NODE_ONLINE))
			without++;
	}
	return without > voters / 2;
}

static bool
is_lazy(const struct order *o, uint8_t id)
{
	const struct order_peer *peer = &o->peer[id];

	return peer->known &&
		(peer->status.state == ORDER_NODE_RECOVERY || peer->status.state == ORDER_NODE_CATCHUP ||
		 peer->status.state == ORDER_NODE_STUCK) &&
		majority_without(o, id);
}

/* What was known of the members belongs to one term */
static void
enter_term(struct order *o)
{
	if (o->leader.receiver_term == o->raft.term)
		return;
	o->leader.receiver_term = o->raft.term;
	for (uint8_t id = 1; id <= RAFT_MAX_MEMBERS; id++)
	{
		o->leader.receiver[id].asked_index = 0;
		o->leader.receiver[id].own_n = 0;
	}
}

void
leader_note_own(struct order *o, uint8_t id, uint64_t index)
{
	struct order_receiver *r = &o->leader.receiver[id];

	enter_term(o);
	if (r->own_n == ORDER_OWN)
		leader_send_eagerly(o, id);
	else
		r->own[(r->own_head + r->own_n++) % ORDER_OWN] = index;
}

/* S5 */
static bool
client_waits(const struct order *o, uint8_t id)
{
	const struct order_receiver *r = &o->leader.receiver[id];

	return r->own_n > 0 &&
		(r->own[(r->own_head + r->own_n - 1) % ORDER_OWN] >= o->raft.progress[id].next ||
		 r->own[r->own_head] <= o->raft.commit);
}

void
leader_send_eagerly(struct order *o, uint8_t id)
{
	if (id == 0)
		o->leader.all_until_ms = o->now_ms + ORDER_EAGER_MS;
	else
		o->leader.receiver[id].eager_until_ms = o->now_ms + ORDER_EAGER_MS;
}

/*
 * An answer of a member.  Times are in whole milliseconds, in which many answers take
 * no time at all: their average still tells who is nearer.
 */
void
leader_heard(struct order *o, const struct raft_msg *answer)
{
	struct order_receiver *r = &o->leader.receiver[answer->from];
	const uint64_t took_us = (o->now_ms - r->asked_ms) * 1000;

	r->unused = answer->success && answer->hint == ORDER_HINT_UNUSED;
	if (r->asked_index == 0 || o->raft.progress[answer->from].match < r->asked_index)
		return;
	r->asked_index = 0;
	r->answer_us = (uint32_t) ((r->answer_us * (ORDER_ANSWERS - 1ULL) +
								(took_us < 1000000 ? took_us : 1000000)) / ORDER_ANSWERS);
}

/* S3: counts for the majority now */
static bool
answers(const struct order *o, uint8_t id)
{
	const struct order_peer *peer = &o->peer[id];
	const struct order_receiver *r = &o->leader.receiver[id];

	return id != o->opt.raft.id && raft_is_voter(&o->raft, id) && peer->up && peer->known &&
		peer->status.state == ORDER_NODE_ONLINE && !o->raft.progress[id].probing &&
		(r->asked_index == 0 || o->now_ms < r->asked_ms + ORDER_OVERDUE_MS);
}

/* S5: has been sent the whole log for a client's sake, or is about to be */
static bool
gets_it_anyway(const struct order *o, uint8_t id)
{
	const struct raft_progress *p = &o->raft.progress[id];

	/* S8: until its answer comes, it knows of more commits than the leader */
	return client_waits(o, id) ||
		((o->leader.receiver[id].own_n > 0 || p->sent_commit > o->raft.commit) && p->next > o->raft.last_index);
}

/* S3 */
static bool
is_spare(const struct order *o, uint8_t id)
{
	const struct order_receiver *r = &o->leader.receiver[id];
	unsigned	voters = 0;
	unsigned	before = 0;

	if (!answers(o, id))
		return false;
	for (unsigned i = 0; i < o->raft.config.n; i++)
	{
		const uint8_t other = o->raft.config.member[i].id;
		const uint32_t its_us = o->leader.receiver[other].answer_us;

		voters += raft_is_voter(&o->raft, other);
		if (other != id && answers(o, other) &&
			(its_us < r->answer_us || (its_us == r->answer_us && other < id) ||
			 (its_us <= r->answer_us + ORDER_AS_NEAR_US && gets_it_anyway(o, other))))
			before++;
	}
	return before >= voters / 2;
}

/* S5: others have made the majority for all that it lacks */
static bool
is_committed_without(const struct order *o, uint8_t id)
{
	return answers(o, id) && o->raft.commit == o->raft.last_index &&
		o->raft.progress[id].next <= o->raft.last_index && o->raft.progress[id].sent_round >= o->raft.round;
}

static uint64_t
earlier(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

/* S7 */
static void
note_commit(struct order *o)
{
	struct order_leader *l = &o->leader;

	if (o->raft.commit != l->noted_commit || l->noted_commit == l->noted_last)
		l->commit_moved_ms = o->now_ms;
	l->noted_commit = o->raft.commit;
	l->noted_last = o->raft.last_index;
}

/* S3, S7: when one that no majority needs gets the next */
static uint64_t
spare_due(const struct order *o, const struct order_receiver *r)
{
	uint64_t	due = r->sent_ms + earlier(ORDER_UNUSED_MS, o->opt.raft.heartbeat_ms);

	if (o->raft.commit < o->raft.last_index)
		due = earlier(due, o->leader.commit_moved_ms + ORDER_SPARE_MS);
	return r->unused && due > r->sent_ms + ORDER_SPARE_MS ? due : r->sent_ms + ORDER_SPARE_MS;
}

/* May what is to be sent wait?  Until when, then. */
static bool
may_wait(struct order *o, const struct raft_send *send, uint64_t *until_ms)
{
	const uint8_t id = send->to;
	const struct order_receiver *r = &o->leader.receiver[id];
	const struct raft_progress *p = &o->raft.progress[id];

	/* S2 */
	if (o->raft.transfer_to == id || p->next + ORDER_LAZY_ENTRIES <= o->raft.last_index)
		return false;
	*until_ms = r->sent_ms + ORDER_LAZY_MS;
	if (o->now_ms < *until_ms && is_lazy(o, id))
		return true;
	/* S5, S6 */
	if (client_waits(o, id) || o->now_ms < r->eager_until_ms || o->now_ms < o->leader.all_until_ms)
		return false;
	*until_ms = spare_due(o, r);
	if (o->now_ms < *until_ms && (is_spare(o, id) || is_committed_without(o, id)))
		return true;
	/* S4 */
	*until_ms = r->sent_ms + ORDER_NEWS_MS;
	return o->now_ms < *until_ms && send->upto < send->from && !p->probing &&
		p->sent_round >= o->raft.round;
}

static void
send_due(struct order *o, uint8_t id)
{
	struct order_receiver *r = &o->leader.receiver[id];
	struct raft_send send;
	uint64_t	until_ms;
	unsigned	n = 0;

	if (!raft_next_send(&o->raft, id, &send))
		return;
	if (may_wait(o, &send, &until_ms))
	{
		if (until_ms < o->leader.send_due_ms)
			o->leader.send_due_ms = until_ms;
		return;
	}
	r->sent_ms = o->now_ms;
	if (r->asked_index == 0 && send.upto >= send.from)
	{
		r->asked_index = send.from;
		r->asked_ms = o->now_ms;
	}
	do
	{
		if (n++ == ORDER_SEND_MESSAGES)
		{
			o->more = true;
			break;
		}
	} while (send_append(o, &send) && raft_next_send(&o->raft, id, &send));
}

/* S5: its entries of which it has been told */
static void
forget_own(struct order *o, uint8_t id)
{
	struct order_receiver *r = &o->leader.receiver[id];

	while (r->own_n > 0 && r->own[r->own_head] <= o->raft.progress[id].sent_commit)
	{
		r->own_head = (r->own_head + 1) % ORDER_OWN;
		r->own_n--;
	}
}

/* S8: the first entry of whose commit that member should learn at once; 0: none */
static uint64_t
awaited_by(const struct order *o, uint8_t id)
{
	const struct order_receiver *r = &o->leader.receiver[id];

	if (o->leases.roster.seat[id].state == ORDER_SEAT_HELD && id != o->opt.raft.id)
		return o->raft.progress[id].sent_commit + 1;
	return r->own_n > 0 ? r->own[r->own_head] : 0;
}

static void
send_commit_if(struct order *o, uint8_t id)
{
	const uint64_t awaited = awaited_by(o, id);
	struct wire_msg m;

	if (awaited == 0 || !raft_commit_if(&o->raft, id, awaited, &m.u.raft))
		return;
	order_msg_init(o, &m, RAFT_MSG_COMMIT_IF, id);
	o->ops.send(o->arg, &m);
	forget_own(o, id);
}

void
leader_send_log(struct order *o)
{
	o->leader.send_due_ms = UINT64_MAX;
	enter_term(o);
	note_commit(o);
	for (uint8_t id = 1; id <= RAFT_MAX_MEMBERS && o->raft.role == RAFT_LEADER; id++)
	{
		if (id == o->opt.raft.id || !o->peer[id].up)
			continue;
		send_due(o, id);
		forget_own(o, id);
		send_commit_if(o, id);
	}
}
