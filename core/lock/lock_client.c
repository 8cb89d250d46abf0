/*-------------------------------------------------------------------------
 *
 * lock_client.c
 *		A node's side of the lock manager.
 *
 * Nothing is buffered for sending.  A claim about which the leader must be told is put into a queue,
 * and its state at the next flush decides what is sent.  So a release never needs memory.
 *
 * C1. A flush sends the queue before RETURN, SYNCED and POLLED, each of which says that the leader
 *	   now knows everything that happened before.
 * C2. Covers and grants that are not yet held belong to one stream.  Held locks and the lease outlast it,
 *	   except for those on hot rows (M11).
 *
 *-------------------------------------------------------------------------
 */
#include "lock_client.h"

#include <string.h>

#define COVER_SETS		64
#define COVER_WAYS		8
#define MAX_COVERS		(COVER_SETS * COVER_WAYS)
/* An unused cover is returned, since it would delay the others if this node failed */
#define COVER_IDLE_MS	5000

enum slot_use
{
	SLOT_FREE,
	SLOT_OWNED,
	SLOT_KEPT,					/* M4; in the list of the extra owner */
	SLOT_RELEASED				/* only in the queue */
};

struct slot
{
	struct lock_claim claim;
	union
	{
		uint64_t	keep;		/* lock_keep() */
		uint64_t	expires_ms; /* of a granted claim on a hot row */
	};
	uint32_t	generation;
	lock_handle prev;			/* in the owner's list */
	lock_handle next;			/* the same, or in the free list */
	lock_handle next_queued;
	uint8_t		use;			/* enum slot_use */
	bool		queued;
	bool		told;			/* the leader knows it */
	bool		suspect;
	bool		lost;
};

struct owner
{
	lock_handle newest;
	uint32_t	n_lost;
	struct lock_keys taken;
};

struct cover
{
	uint64_t	serial;			/* 0: free */
	uint64_t	space;
	uint64_t	index;
	uint8_t		mode;
	bool		used;			/* since the last sweep */
	bool		is_loan;
	uint32_t	borrower;
	struct lock_keys exceptions;
};

/* C2 */
struct stream
{
	uint64_t	term;			/* 0: closed */
	uint64_t	sent;
	uint64_t	received;
	uint64_t	ping_due_ms;
	uint64_t	poll;			/* to be answered */
	bool		survey;			/* ... with the local waits */
	bool		lease_asked;	/* in the last ping */
	bool		suspect;		/* lock_client_suspect_local() */
	struct lock_keys incoming;	/* for the next COVER or REFUSE */
	unsigned	n_returns;
};

struct lock_client
{
	uint8_t		id;
	uint32_t	ping_ms;
	uint64_t	stream_id;
	struct stream stream;
	bool		urgent;			/* a flush is due */
	uint64_t	lease_until_ms; /* 0: there is none */
	uint64_t	lease_young_ms; /* until then, enough of it is left to outlast an election */
	uint64_t	sweep_due_ms;
	uint64_t	expiry_due_ms;	/* no claim expires before */
	uint32_t	n_leased;		/* claims */

	unsigned	n_owners;
	uint32_t	n_slots;
	uint32_t	n_used;
	lock_handle highest;		/* ever used */
	lock_handle free;
	lock_handle queue_head;
	lock_handle queue_tail;
	struct owner *owner;		/* n_owners + 1 */
	struct slot *slot;			/* from 1 */

	struct cover cover[MAX_COVERS];
	struct
	{
		uint64_t	space;
		uint64_t	serial;
	}			returns[MAX_COVERS];
	struct wire_locks out;
};

size_t
lock_client_size(unsigned n_owners, size_t claim_bytes)
{
	return sizeof(struct lock_client) + (n_owners + 1) * sizeof(struct owner) + sizeof(struct slot) + claim_bytes;
}

struct lock_client *
lock_client_init(void *memory, unsigned n_owners, size_t claim_bytes)
{
	struct lock_client *c = memory;

	c->n_owners = n_owners;
	c->n_slots = (uint32_t) (claim_bytes / sizeof(struct slot));
	c->slot = (struct slot *) (c + 1);
	c->owner = (struct owner *) (c->slot + c->n_slots + 1);
	return c;
}

/* ---- slots ---- */

static bool
is_hot(const struct slot *s)
{
	return s->claim.space == LOCK_SPACE_HOT_ROWS;
}

static struct owner *
list_of(struct lock_client *c, const struct slot *s)
{
	return &c->owner[s->use == SLOT_KEPT ? c->n_owners : s->claim.owner];
}

static void
link_slot(struct lock_client *c, lock_handle h)
{
	struct slot *s = &c->slot[h];
	struct owner *list = list_of(c, s);

	s->prev = 0;
	s->next = list->newest;
	if (s->next != 0)
		c->slot[s->next].prev = h;
	list->newest = h;
	list->n_lost += s->lost;
	c->n_leased += lock_space_is_leased(s->claim.space);
}

static void
unlink_slot(struct lock_client *c, const struct slot *s)
{
	struct owner *list = list_of(c, s);

	*(s->prev != 0 ? &c->slot[s->prev].next : &list->newest) = s->next;
	if (s->next != 0)
		c->slot[s->next].prev = s->prev;
	list->n_lost -= s->lost;
	c->n_leased -= lock_space_is_leased(s->claim.space);
}

/* The owned or kept claim after h; 0 begins and ends */
static lock_handle
next_claim(const struct lock_client *c, lock_handle h)
{
	const struct slot *s = &c->slot[h];

	if (h != 0 && (s->next != 0 || s->use == SLOT_KEPT))
		return s->next;
	for (unsigned i = h == 0 ? 0 : s->claim.owner + 1u; i <= c->n_owners; i++)
	{
		if (c->owner[i].newest != 0)
			return c->owner[i].newest;
	}
	return 0;
}

#define FOR_EACH_CLAIM(c, h)	for (lock_handle h = next_claim(c, 0); (h) != 0; (h) = next_claim(c, h))

static void
free_slot(struct lock_client *c, lock_handle h)
{
	c->slot[h].use = SLOT_FREE;
	c->slot[h].next = c->free;
	c->free = h;
	c->n_used--;
}

/* Without a stream there is no need: the next one begins with all claims */
static void
enqueue(struct lock_client *c, lock_handle h)
{
	struct slot *s = &c->slot[h];

	if (s->queued || c->stream.term == 0)
		return;
	s->queued = true;
	s->next_queued = 0;
	*(c->queue_head != 0 ? &c->slot[c->queue_tail].next_queued : &c->queue_head) = h;
	c->queue_tail = h;
	c->urgent = true;
}

static lock_handle
dequeue(struct lock_client *c)
{
	lock_handle h = c->queue_head;

	if (h != 0)
	{
		c->queue_head = c->slot[h].next_queued;
		c->slot[h].queued = false;
	}
	return h;
}

static uint64_t
ticket_of(const struct lock_client *c, lock_handle h)
{
	return (uint64_t) c->slot[h].generation << 32 | h;
}

/* ---- the stream ---- */

/* C2 */
static void
close_stream(struct lock_client *c)
{
	lock_handle queued;

	if (c->stream.term == 0)
		return;
	memset(&c->stream, 0, sizeof(c->stream));
	for (unsigned i = 0; i < MAX_COVERS; i++)
		c->cover[i].serial = 0;
	while ((queued = dequeue(c)) != 0)
	{
		if (c->slot[queued].use == SLOT_RELEASED)
			free_slot(c, queued);
	}
	FOR_EACH_CLAIM(c, h)
	{
		c->slot[h].told = false;
		if (is_hot(&c->slot[h]))
			c->slot[h].claim.state = LOCK_EXPIRED;
		else if (c->slot[h].claim.state == LOCK_GRANTED && !lock_mistake("grant-outlives-term"))
			c->slot[h].claim.state = LOCK_WAITING;
	}
	c->urgent = true;
}

void
lock_client_start(struct lock_client *c, uint8_t id, uint32_t epoch, uint32_t ping_ms)
{
	close_stream(c);
	c->id = id;
	c->stream_id = (uint64_t) epoch << LOCK_STREAM_BITS;
	c->ping_ms = ping_ms;
}

/* ---- covers (M3) ---- */

/* or_free: if there is none, a place for it */
static struct cover *
find_cover(struct lock_client *c, uint64_t space, bool or_free)
{
	struct cover *set = &c->cover[space % COVER_SETS * COVER_WAYS];
	struct cover *place = NULL;

	for (struct cover *cover = set; cover < set + COVER_WAYS; cover++)
	{
		if (cover->serial != 0 && cover->space == space)
			return cover;
		if (cover->serial == 0 && or_free && place == NULL)
			place = cover;
	}
	return place;
}

static bool
covers(const struct cover *cover, const struct lock_claim *claim)
{
	if (cover == NULL || claim->mode > cover->mode)
		return false;
	for (unsigned i = 0; i < cover->exceptions.n && !lock_mistake("cover-without-exceptions"); i++)
	{
		if ((claim->flags & LOCK_WHOLE) || cover->exceptions.key[i] == claim->key)
			return false;
	}
	return true;
}

static void
queue_return(struct lock_client *c, uint64_t space, uint64_t serial)
{
	if (c->stream.n_returns == MAX_COVERS)
	{
		close_stream(c);
		return;
	}
	c->returns[c->stream.n_returns].space = space;
	c->returns[c->stream.n_returns++].serial = serial;
	c->urgent = true;
}

/*
 * One pass serves all covers that are returned in a flush.  If a newer cover has arrived meanwhile, the leader
 * ignores the RETURN, and the claims are reported when that cover ends.
 */
static void
enqueue_uncovered(struct lock_client *c)
{
	FOR_EACH_CLAIM(c, h)
	{
		const struct slot *s = &c->slot[h];

		if (!s->told && find_cover(c, s->claim.space, false) == NULL &&
			!(s->claim.state == LOCK_GRANTED && lock_mistake("recall-omits-waiters")))
			enqueue(c, h);
	}
}

static void
return_cover(struct lock_client *c, struct cover *cover)
{
	queue_return(c, cover->space, cover->serial);
	cover->serial = 0;
}

static void
take_cover(struct lock_client *c, const struct wire_lock *r)
{
	struct cover *cover = find_cover(c, r->space, true);

	/* a leader of release 1.9 offers covers on hot rows too, but no proposal would recall them */
	if (cover == NULL || r->space == LOCK_SPACE_HOT_ROWS)
		queue_return(c, r->space, r->ticket);
	else
		*cover = (struct cover) {r->ticket, r->space, r->value, r->mode, true, (r->flags & LOCK_BULK) != 0, r->owner, c->stream.incoming};
	c->stream.incoming.n = 0;
}

static void
sweep_covers(struct lock_client *c, uint64_t now_ms)
{
	if (now_ms < c->sweep_due_ms)
		return;
	c->sweep_due_ms = now_ms + COVER_IDLE_MS;
	for (struct cover *cover = c->cover; cover < c->cover + MAX_COVERS; cover++)
	{
		if (cover->serial != 0 && !cover->used)
			return_cover(c, cover);
		cover->used = false;
	}
}

/* ---- hot rows (M11) ---- */

static void
expire_claims(struct lock_client *c, uint64_t now_ms)
{
	if (now_ms < c->expiry_due_ms)
		return;
	c->expiry_due_ms = UINT64_MAX;
	FOR_EACH_CLAIM(c, h)
	{
		struct slot *s = &c->slot[h];

		if (!is_hot(s) || (s->claim.state != LOCK_GRANTED && s->claim.state != LOCK_HELD))
			continue;
		if (now_ms >= s->expires_ms)
		{
			s->claim.state = LOCK_EXPIRED;
			enqueue(c, h);
		}
		else if (s->expires_ms < c->expiry_due_ms)
			c->expiry_due_ms = s->expires_ms;
	}
}

static void
start_expiry(struct lock_client *c, struct slot *s, uint64_t now_ms)
{
	s->expires_ms = now_ms + s->claim.lasts_ms;
	if (s->expires_ms >= c->expiry_due_ms)
		return;
	c->expiry_due_ms = s->expires_ms;
	c->urgent = true;			/* only a flush tells the driver when the next is due */
}

/* ---- the lease (M7) ---- */

static bool
needs_lease(struct lock_client *c)
{
	return c->n_leased > 0 || find_cover(c, LOCK_SPACE_ADVISORY, false) != NULL ||
		find_cover(c, LOCK_SPACE_ADVISORY_PAIR, false) != NULL;
}

/* Of those that were granted before this entry */
static void
lose_leased(struct lock_client *c, const struct lock_client_ops *ops, uint64_t index)
{
	FOR_EACH_CLAIM(c, h)
	{
		struct slot *s = &c->slot[h];

		if (s->use != SLOT_OWNED || s->lost || s->claim.state != LOCK_HELD ||
			!lock_space_is_leased(s->claim.space) || s->claim.index >= index)
			continue;
		s->lost = true;
		if (c->owner[s->claim.owner].n_lost++ == 0)
			ops->terminate(ops->arg, s->claim.owner);
	}
}

static void
check_lease(struct lock_client *c, const struct lock_client_ops *ops, uint64_t now_ms)
{
	if (c->lease_until_ms == 0 || now_ms < c->lease_until_ms)
		return;
	c->lease_until_ms = 0;
	lose_leased(c, ops, UINT64_MAX);
}

static void
renew_lease(struct lock_client *c, const struct lock_client_ops *ops, uint64_t until_ms, uint64_t length_ms)
{
	for (unsigned i = 0; c->n_leased > 0 && i < c->n_owners; i++)
	{
		if (c->owner[i].newest != 0 && c->slot[c->owner[i].newest].claim.state == LOCK_GRANTED)
			ops->wake(ops->arg, (uint16_t) i);
	}
	if (until_ms <= c->lease_until_ms)
		return;
	c->lease_until_ms = until_ms;
	c->lease_young_ms = until_ms - length_ms / 3 * 2;
}

/* Kept claims do not count, since the revocation settles their transactions */
bool
lock_client_end_lease(struct lock_client *c)
{
	close_stream(c);
	FOR_EACH_CLAIM(c, h)
	{
		const struct slot *s = &c->slot[h];

		if (s->use == SLOT_OWNED && s->claim.state == LOCK_HELD && lock_space_is_leased(s->claim.space))
			return false;
	}
	c->lease_until_ms = c->lease_young_ms = 0;
	return true;
}

/* ---- sessions ---- */

bool
lock_client_is_half_full(const struct lock_client *c)
{
	return c->n_used >= c->n_slots / 2;
}

lock_handle
lock_acquire(struct lock_client *c, const struct lock_claim *request)
{
	const bool	leased = lock_space_is_leased(request->space);
	struct cover *cover = find_cover(c, request->space, false);
	lock_handle h;
	struct slot *s;

	if (c->n_used >= (leased || (request->flags & LOCK_WHOLE) ? c->n_slots : c->n_slots - c->n_slots / 8))
		return 0;
	h = c->free != 0 ? c->free : ++c->highest;
	s = &c->slot[h];
	c->free = s->next;
	c->n_used++;
	*s = (struct slot) {.claim = *request,.generation = s->generation + 1,.use = SLOT_OWNED};
	link_slot(c, h);
	if (covers(cover, request))
	{
		s->claim.state = LOCK_GRANTED;
		s->claim.index = cover->index;
		cover->used = true;
	}
	else if (is_hot(s) && c->stream.term == 0)
		s->claim.state = LOCK_EXPIRED;
	else
	{
		s->claim.state = LOCK_WAITING;
		enqueue(c, h);
	}
	return h;
}

/* M2 */
const struct lock_claim *
lock_poll(struct lock_client *c, lock_handle h, uint64_t applied, uint64_t now_ms)
{
	struct lock_claim *claim = &c->slot[h].claim;

	if (claim->state == LOCK_GRANTED && applied >= claim->index &&
		(!lock_space_is_leased(claim->space) || now_ms < c->lease_young_ms))
		claim->state = LOCK_HELD;
	return claim;
}

void
lock_suspect(struct lock_client *c, lock_handle h)
{
	if (c->slot[h].claim.state != LOCK_WAITING)
		return;
	c->slot[h].suspect = true;
	enqueue(c, h);
}

const struct lock_keys *
lock_taken_keys(const struct lock_client *c, uint16_t owner)
{
	return &c->owner[owner].taken;
}

void
lock_release(struct lock_client *c, lock_handle h)
{
	struct slot *s = &c->slot[h];

	unlink_slot(c, s);
	if (!is_hot(s) && s->keep != 0)
	{
		s->use = SLOT_KEPT;
		link_slot(c, h);
		c->urgent = true;		/* it may be settled already */
	}
	else if (s->told || s->queued)
	{
		s->use = SLOT_RELEASED;
		enqueue(c, h);
	}
	else
		free_slot(c, h);
}

void
lock_release_all(struct lock_client *c, uint16_t owner)
{
	while (c->owner[owner].newest != 0)
		lock_release(c, c->owner[owner].newest);
}

void
lock_return_loans(struct lock_client *c, uint16_t owner)
{
	for (struct cover *cover = c->cover; cover < c->cover + MAX_COVERS; cover++)
	{
		if (cover->serial != 0 && cover->is_loan && cover->borrower == owner)
			return_cover(c, cover);
	}
}

void
lock_keep(struct lock_client *c, uint16_t owner, uint64_t serial)
{
	for (lock_handle h = c->owner[owner].newest; h != 0; h = c->slot[h].next)
	{
		if (c->slot[h].claim.state == LOCK_HELD && !is_hot(&c->slot[h]))
			c->slot[h].keep = serial;
	}
}

void
lock_client_settle(struct lock_client *c, uint64_t serial)
{
	lock_handle next;

	for (lock_handle h = c->owner[c->n_owners].newest; h != 0; h = next)
	{
		next = c->slot[h].next;
		if (c->slot[h].keep > serial)
			continue;
		c->slot[h].keep = 0;
		lock_release(c, h);
	}
}

bool
lock_is_lost(const struct lock_client *c, uint16_t owner)
{
	return c->owner[owner].n_lost > 0;
}

const struct lock_claim *
lock_next(const struct lock_client *c, lock_handle *h, bool *kept)
{
	*h = next_claim(c, *h);
	*kept = c->slot[*h].use == SLOT_KEPT;
	return *h != 0 ? &c->slot[*h].claim : NULL;
}

const struct lock_claim *
lock_scan(const struct lock_client *c, lock_handle *h, bool *kept)
{
	while (*h < c->highest)
	{
		const struct slot *s = &c->slot[++*h];

		*kept = s->use == SLOT_KEPT;
		if (*kept || s->use == SLOT_OWNED)
			return &s->claim;
	}
	return NULL;
}

bool
lock_client_has_output(const struct lock_client *c)
{
	return c->urgent;
}

/* ---- from the leader and the log ---- */

static void
take_answer(struct lock_client *c, const struct lock_client_ops *ops, const struct wire_lock *r, enum lock_state state,
			uint64_t now_ms)
{
	const lock_handle h = (lock_handle) r->ticket;
	struct slot *s = &c->slot[h <= c->highest ? h : 0];

	if (s->use != SLOT_OWNED || ticket_of(c, h) != r->ticket || s->claim.state != LOCK_WAITING)
		return;
	s->claim.state = state;
	s->claim.index = r->value;
	s->told = state == LOCK_GRANTED;
	if (state == LOCK_GRANTED && is_hot(s))
		start_expiry(c, s, now_ms);
	if (state == LOCK_REFUSED)
		c->owner[s->claim.owner].taken = c->stream.incoming;
	ops->wake(ops->arg, s->claim.owner);
}

static void
take_record(struct lock_client *c, const struct lock_client_ops *ops, const struct wire_lock *r, uint64_t now_ms)
{
	struct cover *cover;

	if (r->flags & LOCK_WAIT_LOCAL)
	{
		if (ops->end_wait != NULL && r->owner < c->n_owners)
			ops->end_wait(ops->arg, (uint16_t) r->owner, r->ticket, r->what == WIRE_LOCK_DEADLOCK);
		return;
	}
	switch (r->what)
	{
		case WIRE_LOCK_GRANT:
			take_answer(c, ops, r, LOCK_GRANTED, now_ms);
			break;
		case WIRE_LOCK_REFUSE:
			take_answer(c, ops, r, LOCK_REFUSED, now_ms);
			c->stream.incoming.n = 0;
			break;
		case WIRE_LOCK_DEADLOCK:
			take_answer(c, ops, r, LOCK_DEADLOCK, now_ms);
			break;
		case WIRE_LOCK_EXCEPT:
			if (c->stream.incoming.n == LOCK_MAX_EXCEPTIONS)
				close_stream(c);
			else
				c->stream.incoming.key[c->stream.incoming.n++] = r->value;
			break;
		case WIRE_LOCK_COVER:
			take_cover(c, r);
			break;
		case WIRE_LOCK_RECALL:
			/* if there is none, its RETURN is on the way */
			cover = find_cover(c, r->space, false);
			if (cover != NULL)
				return_cover(c, cover);
			break;
		case WIRE_LOCK_POLL:
			c->stream.poll = r->ticket;
			c->stream.survey |= r->value != 0;
			c->urgent = true;
			break;
		case WIRE_LOCK_LEASE:
			renew_lease(c, ops, r->value, r->ticket);
			break;
		default:
			break;
	}
}

void
lock_client_receive(struct lock_client *c, const struct lock_client_ops *ops, const struct wire_locks *m,
					uint64_t now_ms)
{
	check_lease(c, ops, now_ms);
	if (c->stream.term == 0 || m->term != c->stream.term || m->stream != c->stream_id ||
		(m->seq != 0 && m->seq <= c->stream.received))
		return;
	if (m->seq != ++c->stream.received)
		close_stream(c);
	for (uint32_t i = 0; i < m->n && c->stream.term != 0; i++)
		take_record(c, ops, &m->record[i], now_ms);
}

bool
lock_entry_revokes(const struct raft_entry *entry, uint8_t id)
{
	struct wire_txid txid;
	uint8_t		kind;

	return entry->type == RAFT_ENTRY_DATA && wire_entry_peek(entry->data, entry->len, &kind, &txid) &&
		kind == WIRE_ENTRY_TXN && txid.number == lock_revocation_number(id);
}

void
lock_client_decided(struct lock_client *c, const struct lock_client_ops *ops, uint64_t index,
					const struct raft_entry *entry)
{
	const bool	revoked = lock_entry_revokes(entry, c->id) && !lock_mistake("revocation-ignored");

	if (revoked)
		lose_leased(c, ops, index);
	if (revoked || entry->term > c->stream.term)
		close_stream(c);
}

/* ---- to the leader ---- */

static void
send_message(struct lock_client *c, const struct lock_client_ops *ops)
{
	c->out.term = c->stream.term;
	c->out.stream = c->stream_id;
	c->out.seq = ++c->stream.sent;
	ops->send(ops->arg, &c->out);
	c->out.n = 0;
}

static void
put(struct lock_client *c, const struct lock_client_ops *ops, struct wire_lock record)
{
	if (c->out.n == WIRE_MAX_LOCKS)
		send_message(c, ops);
	c->out.record[c->out.n++] = record;
}

static void
put_claim(struct lock_client *c, const struct lock_client_ops *ops, lock_handle h, uint8_t what)
{
	const struct lock_claim *claim = &c->slot[h].claim;

	/* there, the bit of LOCK_NEW has another meaning */
	const uint8_t flags = what == WIRE_LOCK_SUSPECT ? claim->flags & ~LOCK_WAIT_LOCAL : claim->flags;

	put(c, ops, (struct wire_lock) {what, claim->mode, flags, claim->owner, ticket_of(c, h), claim->space, claim->key});
}

static void
put_queue(struct lock_client *c, const struct lock_client_ops *ops)
{
	lock_handle h;

	while ((h = dequeue(c)) != 0)
	{
		struct slot *s = &c->slot[h];

		if (s->use == SLOT_RELEASED || s->claim.state == LOCK_EXPIRED)
		{
			if (s->told)
				put_claim(c, ops, h, WIRE_LOCK_RELEASE);
			s->told = false;
			if (s->use == SLOT_RELEASED)
				free_slot(c, h);
		}
		else if (s->claim.state <= LOCK_HELD)
		{
			if (!s->told)
				put_claim(c, ops, h, s->claim.state == LOCK_WAITING ? WIRE_LOCK_ASK : WIRE_LOCK_HOLD);
			if (s->suspect && s->claim.state == LOCK_WAITING)
				put_claim(c, ops, h, WIRE_LOCK_SUSPECT);
			s->told = true;
			s->suspect = false;
		}
	}
}

/* M5 */
static void
open_stream(struct lock_client *c, const struct lock_client_ops *ops, uint64_t term)
{
	c->stream.term = term;
	c->stream_id++;
	FOR_EACH_CLAIM(c, h)
		enqueue(c, h);
	put_queue(c, ops);
	put(c, ops, (struct wire_lock) {.what = WIRE_LOCK_SYNCED});
}

void
lock_client_suspect_local(struct lock_client *c)
{
	c->stream.suspect = c->urgent = true;
}

bool
lock_client_wants_waits(const struct lock_client *c)
{
	return c->stream.survey;
}

static void
put_all(struct lock_client *c, const struct lock_client_ops *ops, const struct lock_local_wait *waits, unsigned n_waits,
		uint64_t now_ms)
{
	struct stream *stream = &c->stream;
	const bool	lease = needs_lease(c);

	if (stream->n_returns > 0)
		enqueue_uncovered(c);
	put_queue(c, ops);			/* C1 */
	for (unsigned i = 0; i < stream->n_returns; i++)
		put(c, ops, (struct wire_lock) {.what = WIRE_LOCK_RETURN,.ticket = c->returns[i].serial,.space = c->returns[i].space});
	for (unsigned i = 0; stream->survey && i < n_waits; i++)
		put(c, ops, (struct wire_lock)
		{
			.what = WIRE_LOCK_WAITS, .flags = waits[i].flags, .owner = waits[i].waiter, .ticket = waits[i].id,
			.value = waits[i].blocker
		});
	if (stream->suspect)
		put(c, ops, (struct wire_lock) {.what = WIRE_LOCK_SUSPECT,.flags = LOCK_WAIT_LOCAL});
	if (stream->poll != 0)
		put(c, ops, (struct wire_lock) {.what = WIRE_LOCK_POLLED,.ticket = stream->poll});
	stream->n_returns = 0;
	stream->survey = stream->suspect = false;
	stream->poll = 0;

	if (now_ms >= stream->ping_due_ms || (lease && !stream->lease_asked))
	{
		put(c, ops, (struct wire_lock) {.what = WIRE_LOCK_PING,.value = lease ? now_ms : 0});
		stream->ping_due_ms = now_ms + c->ping_ms;
		stream->lease_asked = lease;
	}
	if (c->out.n > 0)
		send_message(c, ops);
}

uint64_t
lock_client_flush(struct lock_client *c, const struct lock_client_ops *ops, uint64_t term,
				  const struct lock_local_wait *waits, unsigned n_waits, uint64_t now_ms)
{
	uint64_t	due_ms = UINT64_MAX;

	check_lease(c, ops, now_ms);
	sweep_covers(c, now_ms);
	expire_claims(c, now_ms);
	if (term != c->stream.term)
		close_stream(c);
	if (term != 0)
	{
		if (c->stream.term == 0)
			open_stream(c, ops, term);
		put_all(c, ops, waits, n_waits, now_ms);
		due_ms = c->stream.ping_due_ms < c->expiry_due_ms ? c->stream.ping_due_ms : c->expiry_due_ms;
	}
	c->urgent = false;
	return c->lease_until_ms != 0 && c->lease_until_ms < due_ms ? c->lease_until_ms : due_ms;
}
