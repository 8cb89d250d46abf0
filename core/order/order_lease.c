/*-------------------------------------------------------------------------
 *
 * order_lease.c
 *		Leased reads: the roster, the known and the stable index, renewal and eviction.
 *
 * README.md explains the rules E1 to E8.
 *
 * A roster is logged whole, as an empty transaction of the leader with one key for each seat.  The key's
 * "seen", which has no other use once an entry is in the log, holds the seat's state and length.
 *
 *-------------------------------------------------------------------------
 */
#include <string.h>

#include "order_internal.h"

/* No process has this transaction number, and no node has the ID 0 */
#define ROSTER_NUMBER		lock_revocation_number(0)
#define STATE_SHIFT			32

/* E6: a roster keeps the log from being trimmed, so it is repeated after this many election timeouts */
#define REPEAT_ELECTIONS	10
#define RENEWALS_PER_LEASE	3
/* E8: how long news may wait while another node has readers, and while none has */
#define PROMPT_NEWS_MS		1
#define LAZY_NEWS_MS		5

/* The simulator breaks one rule at a time, to prove that it would notice */
#ifdef LEASE_MISTAKES
extern bool lease_mistake(const char *name);
#else
#define lease_mistake(name)	false
#endif

static void
raise_to(uint64_t *value, uint64_t least)
{
	if (*value < least)
		*value = least;
}

static bool
leads(const struct order *o)
{
	return o->raft.role == RAFT_LEADER;
}

static bool
same_seats(const struct order_roster *a, const struct order_roster *b)
{
	return memcmp(a->seat, b->seat, sizeof(a->seat)) == 0;
}

/* ---- what the driver sees ---- */

/* E3 */
static void
advance_stable(struct order *o)
{
	struct order_leases *l = &o->leases;
	uint64_t	upto = o->decided;

	/* the roster is the same for these entries, so they need not wait for our disk */
	if (l->logged.index <= o->decided)
		raise_to(&upto, o->raft.commit);
	for (uint8_t id = 1; id <= RAFT_MAX_MEMBERS && !lease_mistake("stable-without-reports"); id++)
	{
		if (id != o->opt.raft.id && l->roster.seat[id].state != ORDER_SEAT_NONE && l->reader[id].known < upto)
			upto = l->reader[id].known;
	}
	raise_to(&l->stable, upto);
}

/*
 * E8.  Returns whether the known index may lag.  It first catches up with the commit index once, which
 * covers all that the other nodes can have shown under an earlier leader, or before we had our seat.
 */
static bool
advance_known(struct order *o)
{
	struct order_leases *l = &o->leases;
	const bool	may_lag = leads(o) && o->decided_term == o->raft.term && l->roster.seat[o->opt.raft.id].state == ORDER_SEAT_HELD;
	uint64_t	upto = l->applied;

	raise_to(&upto, l->awaited);
	if (upto > o->raft.commit || !may_lag || (l->lag_term != o->raft.term && !lease_mistake("lag-from-the-start")))
		upto = o->raft.commit;
	raise_to(&l->known, upto);
	l->lag_term = may_lag ? o->raft.term : 0;
	return may_lag;
}

void
order_note_applied(struct order *o, uint64_t index)
{
	o->leases.applied = index;
}

void
lease_awaited(struct order *o, uint64_t index)
{
	raise_to(&o->leases.awaited, index);
}

static void
publish(struct order *o)
{
	struct order_leases *l = &o->leases;
	const struct order_seat *seat = &l->roster.seat[o->opt.raft.id];
	struct order_lease view = {.stable = ORDER_ALL_STABLE,.evicted = l->view.evicted};
	const bool	may_lag = advance_known(o);

	if (l->roster.n > 0)
		advance_stable(o);
	/* E6: the first roster that we see may be the repetition of one that is in force already */
	if (l->roster.n > 0 || (l->roster.index == 0 && l->logged.index != 0))
	{
		view.stable = l->stable;
		view.known = l->known;
		/* a renewal must reveal an eviction, but a leader has decided every roster of earlier terms */
		if (!may_lag && !lease_mistake("renewal-without-index"))
			raise_to(&view.known, l->renewed_index);
	}
	if (seat->state == ORDER_SEAT_HELD)
	{
		view.seat = l->reader[o->opt.raft.id].since;
		view.until_ms = l->renewed_index != 0 ? l->renewed_ms + seat->lease_ms : 0;
	}
	else if (seat->state == ORDER_SEAT_EVICTED)
		view.evicted = l->roster.index;
	if (l->published && memcmp(&view, &l->view, sizeof(view)) == 0)
		return;
	l->published = true;
	l->view = view;
	if (o->ops.lease != NULL)
		o->ops.lease(o->arg, &view);
}

/* ---- the roster in the log ---- */

/* Returns false, and leaves *roster alone, if this is another kind of entry */
static bool
decode_roster(uint64_t index, const struct raft_entry *entry, struct order_roster *roster)
{
	struct cert_key keys[RAFT_MAX_MEMBERS];
	struct wire_entry e;

	if (entry->type != RAFT_ENTRY_DATA || !wire_entry_peek(entry->data, entry->len, &e.kind, &e.txid) ||
		e.kind != WIRE_ENTRY_TXN || e.txid.number != ROSTER_NUMBER ||
		!wire_entry_decode(&e, entry->data, entry->len) || !wire_entry_keys(&e, keys, RAFT_MAX_MEMBERS))
		return false;
	*roster = (struct order_roster) {.index = index,.n = e.n_keys};
	for (uint32_t i = 0; i < e.n_keys; i++)
	{
		const uint64_t id = keys[i].hash - order_seat_key(0);

		if (id <= RAFT_MAX_MEMBERS)
			roster->seat[id] = (struct order_seat) {(uint32_t) (keys[i].seen >> STATE_SHIFT), (uint32_t) keys[i].seen};
	}
	return true;
}

bool
order_entry_is_roster(const struct raft_entry *entry)
{
	struct order_roster roster;

	return decode_roster(0, entry, &roster);
}

static void
append_roster(struct order *o, const struct order_roster *roster)
{
	struct wire_entry e = {.kind = WIRE_ENTRY_TXN,.txid = {o->opt.raft.id, o->opt.epoch, ROSTER_NUMBER}};
	struct cert_key keys[RAFT_MAX_MEMBERS];
	uint8_t		buf[WIRE_TXN_OVERHEAD + RAFT_MAX_MEMBERS * WIRE_KEY_MAX_SIZE];

	for (uint8_t id = 1; id <= RAFT_MAX_MEMBERS; id++)
	{
		const struct order_seat *seat = &roster->seat[id];
		const bool	conflicts = seat->state == ORDER_SEAT_EVICTED && !lease_mistake("eviction-rejects-nothing");

		if (seat->state == ORDER_SEAT_NONE)
			continue;
		keys[e.n_keys].hash = order_seat_key(id);
		keys[e.n_keys].seen = (uint64_t) seat->state << STATE_SHIFT | seat->lease_ms;
		keys[e.n_keys++].mode = conflicts ? CERT_UPDATE : CERT_KEY_SHARE;
	}
	if (leader_append_own(o, buf, wire_entry_encode(&e, keys, buf, sizeof(buf))))
		o->leases.repeat_ms = o->now_ms + (uint64_t) REPEAT_ELECTIONS * o->opt.raft.election_timeout_ms;
}

void
lease_repeat(struct order *o, uint64_t distance)
{
	const struct order_roster *logged = &o->leases.logged;

	if (logged->n > 0 && o->raft.last_index - logged->index >= distance && !lease_mistake("roster-not-repeated"))
		append_roster(o, logged);
}

static void
adopt(struct order *o, const struct order_roster *roster)
{
	struct order_leases *l = &o->leases;

	for (uint8_t id = 1; id <= RAFT_MAX_MEMBERS; id++)
	{
		if (roster->seat[id].state == l->roster.seat[id].state)
			continue;
		l->reader[id].since = roster->index;
		l->reader[id].expires_ms = 0;
	}
	l->roster = *roster;
}

void
lease_logged(struct order *o, uint64_t index, const struct raft_entry *entry)
{
	if (index <= o->decided && lease_mistake("restart-forgets-roster"))
		return;
	/* at the start, or on a copied node, the log has entries that decide() will not see */
	if (decode_roster(index, entry, &o->leases.logged) && index <= o->decided)
		adopt(o, &o->leases.logged);
}

bool
lease_truncated(struct order *o, uint64_t from)
{
	struct order_leases *l = &o->leases;
	struct raft_entry entry;

	if (l->logged.index < from)
		return true;
	/* a copied node may have adopted one that was not committed */
	if (l->roster.index >= from)
		adopt(o, &(struct order_roster) {0});
	l->logged = l->roster;
	for (uint64_t index = o->decided + 1; index < from; index++)
	{
		if (!o->ops.log_entry(o->arg, index, &entry))
			return false;
		lease_logged(o, index, &entry);
	}
	return true;
}

void
lease_decided(struct order *o, const struct raft_entry *entry)
{
	struct order_roster roster;

	if (o->decided <= o->leases.logged.index && decode_roster(o->decided, entry, &roster))
		adopt(o, &roster);
	else if (o->leases.published)
		return;
	publish(o);
}

uint64_t
order_roster_needed_from(const struct order *o)
{
	return o->leases.roster.n > 0 && !lease_mistake("roster-trimmed") ? o->leases.roster.index : UINT64_MAX;
}

/* ---- the leader's decisions ---- */

/* Until a reader reports to the new leader, it keeps its seat, and its silence counts from before the election */
static void
enter_term(struct order *o)
{
	struct order_leases *l = &o->leases;

	if (l->term == o->raft.term)
		return;
	l->term = o->raft.term;
	l->send_ms = 0;
	for (uint8_t id = 1; id <= RAFT_MAX_MEMBERS; id++)
	{
		l->reader[id].wanted_ms = l->logged.seat[id].lease_ms;
		l->reader[id].heard_ms = o->peer[id].heard_ms;
	}
}

/* E1, E5 */
static struct order_seat
next_seat(const struct order *o, uint8_t id)
{
	const struct order_leases *l = &o->leases;
	const struct order_reader *r = &l->reader[id];
	const bool	self = id == o->opt.raft.id;
	const uint32_t wanted_ms = self ? l->wanted_ms : r->wanted_ms;
	const bool	responds = self ||
		(o->peer[id].up && o->now_ms < r->heard_ms + o->opt.raft.election_timeout_ms && raft_is_voter(&o->raft, id));
	struct order_seat seat = l->roster.seat[id];

	if (seat.state == ORDER_SEAT_NONE)
		return responds && wanted_ms != 0 ? (struct order_seat) {ORDER_SEAT_HELD, wanted_ms} : seat;
	if (seat.state != ORDER_SEAT_HELD && (self || r->known >= r->since || (r->expires_ms != 0 && o->now_ms >= r->expires_ms)))
		return (struct order_seat) {0};
	if (!responds && !lease_mistake("no-eviction"))
		seat.state = ORDER_SEAT_EVICTED;
	else if (seat.state == ORDER_SEAT_HELD && wanted_ms != seat.lease_ms)
		seat.state = ORDER_SEAT_LEAVING;
	return seat;
}

void
lease_tick(struct order *o)
{
	struct order_leases *l = &o->leases;
	struct order_roster next = {0};

	if (!leads(o) || (l->logged.n == 0 && l->wanted_ms == 0 && o->now_ms >= l->involved_until_ms))
		return;
	enter_term(o);
	for (uint8_t id = 1; id <= RAFT_MAX_MEMBERS; id++)
	{
		const uint64_t lease_ms = lease_mistake("no-wait-after-eviction") ? 0 : l->roster.seat[id].lease_ms;

		/* Not in adopt(): its time may have been read before the commit.  Both clocks are rounded down. */
		if (l->roster.seat[id].state == ORDER_SEAT_EVICTED && l->reader[id].expires_ms == 0)
			l->reader[id].expires_ms = o->now_ms + lease_ms + lease_ms / 10 + 2;
		next.seat[id] = next_seat(o, id);
	}
	/* one change at a time */
	if (o->decided_term == o->raft.term && same_seats(&l->logged, &l->roster) && !same_seats(&next, &l->roster))
		append_roster(o, &next);
	else if (o->now_ms >= l->repeat_ms)
		lease_repeat(o, 1);
}

/* ---- renewal (E2) ---- */

void
order_want_lease(struct order *o, uint32_t lease_ms, uint64_t lease_clock_ms, uint64_t now_ms)
{
	struct order_leases *l = &o->leases;

	if (lease_ms != l->wanted_ms)
		l->send_ms = 0;
	l->wanted_ms = lease_ms;
	if (lease_ms == 0 || now_ms < l->renew_ms)
		return;
	l->renew_ms = now_ms + lease_ms / RENEWALS_PER_LEASE + 1;
	read_renew_lease(o, lease_clock_ms, now_ms);
}

void
lease_renewed(struct order *o, uint64_t asked_ms, uint64_t index)
{
	o->leases.renewed_ms = lease_mistake("lease-runs-from-answer") ? o->now_ms : asked_ms;
	o->leases.renewed_index = index;
}

/* ---- messages (E3) ---- */

void
lease_receive(struct order *o, uint8_t from, const struct wire_lease *m)
{
	struct order_leases *l = &o->leases;
	struct order_reader *r = &l->reader[from];

	/* indexes mean nothing between members whose histories may differ */
	if (m->term != o->raft.term || !raft_history_confirmed(&o->raft) || (!leads(o) && from != o->raft.leader))
		return;
	enter_term(o);
	if (m->lease_ms != 0)
		l->involved_until_ms = o->now_ms + o->opt.raft.election_timeout_ms;
	/* a reader that can send but not receive must count as silent */
	if (m->known > r->known || m->known >= o->raft.commit)
		r->heard_ms = o->now_ms;
	raise_to(&r->known, m->known);
	r->wanted_ms = m->lease_ms;
	if (leads(o))
		return;
	raise_to(&l->known, m->known);
	raise_to(&l->stable, m->stable);
}

/* E8: our own clients may learn of entries above our known index, but those of other nodes may not */
static uint64_t
stable_for_others(const struct order *o)
{
	const struct order_leases *l = &o->leases;

	return l->stable < l->known || lease_mistake("own-commit-shown-elsewhere") ? l->stable : l->known;
}

static bool
has_news(const struct order *o)
{
	return o->leases.sent_known != o->leases.known || (leads(o) && o->leases.sent_stable != stable_for_others(o));
}

/* Leader: may a commit or a strong read on another node be waiting for our next message? */
static bool
is_news_awaited(const struct order *o)
{
	const struct order_leases *l = &o->leases;

	for (uint8_t id = 1; id <= RAFT_MAX_MEMBERS; id++)
	{
		if (id != o->opt.raft.id && (l->roster.seat[id].state != ORDER_SEAT_NONE || o->now_ms < o->leader.receiver[id].eager_until_ms))
			return true;
	}
	return l->sent_stable < l->awaited;
}

static void
send_lease(struct order *o, uint8_t to, uint32_t lease_ms)
{
	struct wire_msg m;

	if (to == o->opt.raft.id || !o->peer[to].up)
		return;
	order_msg_init(o, &m, WIRE_LEASE, to);
	m.u.lease = (struct wire_lease) {o->raft.term, o->leases.sent_known, o->leases.sent_stable, lease_ms};
	o->ops.send(o->arg, &m);
}

void
lease_flush(struct order *o)
{
	struct order_leases *l = &o->leases;

	/* our own readers must be bound by an index before others are told that they are */
	publish(o);
	if (o->stopped || (leads(o) ? l->roster.n == 0 : l->wanted_ms == 0 && o->now_ms >= l->involved_until_ms) ||
		!raft_history_confirmed(&o->raft))
		return;
	if (o->now_ms < l->send_ms && (!has_news(o) || (leads(o) && o->now_ms < l->sent_ms + LAZY_NEWS_MS && !is_news_awaited(o))))
		return;
	l->sent_ms = o->now_ms;
	l->send_ms = o->now_ms + o->opt.raft.heartbeat_ms / 2;
	l->sent_known = l->known;
	l->sent_stable = stable_for_others(o);
	if (!leads(o))
		send_lease(o, o->raft.leader, l->wanted_ms);
	for (unsigned i = 0; leads(o) && i < o->raft.config.n; i++)
	{
		const uint8_t id = o->raft.config.member[i].id;

		if (o->raft.config.member[i].kind == RAFT_VOTER)
			send_lease(o, id, l->roster.seat[id].lease_ms);
	}
}

/* Anything else can wait for the next heartbeat */
uint64_t
lease_next_due(const struct order *o)
{
	const struct order_leases *l = &o->leases;
	uint64_t	due = l->wanted_ms != 0 ? l->renew_ms : UINT64_MAX;

	if (l->roster.n == 0 || !leads(o))
		return due;
	/* E8: sessions do not wake us when they have committed */
	if (l->known < o->raft.commit || has_news(o))
	{
		const uint64_t news_ms = o->now_ms + (is_news_awaited(o) ? PROMPT_NEWS_MS : LAZY_NEWS_MS);

		if (news_ms < due)
			due = news_ms;
	}
	for (uint8_t id = 1; id <= RAFT_MAX_MEMBERS; id++)
	{
		const uint64_t expires_ms = l->reader[id].expires_ms != 0 ? l->reader[id].expires_ms : o->now_ms + 1;

		if (l->roster.seat[id].state == ORDER_SEAT_EVICTED && expires_ms > o->now_ms && expires_ms < due)
			due = expires_ms;
	}
	return due;
}
