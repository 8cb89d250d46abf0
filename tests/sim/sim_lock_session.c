/*-------------------------------------------------------------------------
 *
 * sim_lock_session.c
 *		Sessions of sim_lock.  Each takes a few locks and commits, and may go on with its advisory locks.
 *
 *-------------------------------------------------------------------------
 */
#include "sim_lock.h"

#define DEADLOCK_MS		25

static const uint64_t spaces[] = {LOCK_SPACE_ADVISORY, 1000, 2000};

/* Nothing happens that would excuse a needless error */
static bool
is_undisturbed(void)
{
	return !world.scenario->failures && !world.scenario->cancels;
}

enum lock_state
claim_state(const struct session *s, const struct claim *c)
{
	return c->handle == 0 ? LOCK_HELD : lock_poll(s->node->client, c->handle, 0, UINT64_MAX)->state;
}

static void
release(struct session *s, unsigned i)
{
	if (s->job.claim[i].handle != 0)
		lock_release(s->node->client, s->job.claim[i].handle);
	s->job.claim[i] = s->job.claim[--s->job.n];
}

static void
end(struct session *s)
{
	struct node *n = s->node;

	if (s->ticket != 0)
	{
		n->orphans++;
		n->settles_at = 0;
		order_locks_lost(n->order, 0);
		if (!lock_mistake("release-before-verdict"))
			lock_keep(n->client, s->owner, n->orphans);
	}
	while (s->job.n > 0)
		release(s, 0);
	s->job.id = s->ticket = 0;
	s->must_end = false;
}

void
session_rejected(struct session *s)
{
	if (s->job.locking && is_undisturbed())
		violation("a serialization failure in spite of locks");
	counts.conflicts++;
	s->must_end = true;
}

void
session_committed(struct session *s)
{
	s->ticket = 0;
	for (unsigned i = s->job.n; i-- > 0;)
	{
		if (!lock_space_is_leased(s->job.claim[i].lock.space) || chance(500))
			release(s, i);
	}
	if (s->job.n == 0)
		end(s);
}

static void
request(struct session *s)
{
	struct claim *c = &s->job.claim[s->job.n++];
	const uint64_t space = spaces[s->job.locking ? sim_between(&world.rng, world.first_space, world.last_space) : 1];

	*c = (struct claim) {.lock = {.space = space,.owner = s->owner},.since_ms = world.now_ms};
	c->lock.key = space + 1 + sim_below(&world.rng, world.keys);
	c->lock.mode = (uint8_t) sim_below(&world.rng, CERT_UPDATE + 1);
	if (lock_space_is_leased(space))
		c->lock.mode = chance(400) ? CERT_SHARE : CERT_UPDATE;
	else if (c->lock.mode == CERT_UPDATE && !world.scenario->unlocked_writers && chance(200))
		c->lock.flags |= LOCK_WHOLE;
	if (chance(200))
		c->lock.flags |= chance(700) ? LOCK_TRY | LOCK_CONFIRM : LOCK_TRY;
	/* this makes covers frequent; any policy has to be safe */
	if (chance(500))
		c->lock.flags |= LOCK_BULK;
	if (!s->job.locking)
		return;
	if (chance(200))
		lock_return_loans(s->node->client, s->owner);
	c->handle = lock_acquire(s->node->client, &c->lock);
	if (c->handle == 0)
		violation("claims are leaked");
	*(claim_state(s, c) == LOCK_WAITING ? &counts.asked : &counts.covered) += 1;
	note_contest(s, c);
}

static void
lock_locally(struct session *s, struct claim *c)
{
	bool		blocked = lock_space_is_leased(c->lock.space) && s->node->settled < s->node->orphans &&
		!lock_mistake("orphans-ignored");

	EACH_SESSION(other)
		blocked |= waits_for(s, other);
	if (!blocked)
	{
		c->held = true;
		c->seen = s->node->applied;
		check_exclusion(s, c);
	}
	else if (c->lock.flags & LOCK_TRY)
		release(s, s->job.n - 1);
	else if (is_in_cycle(s, true))
		end(s);
}

static void
acquire(struct session *s, struct claim *c)
{
	if (c->handle != 0)
		(void) lock_poll(s->node->client, c->handle, s->node->applied, world.now_ms);
	switch (claim_state(s, c))
	{
		case LOCK_WAITING:
			if (world.now_ms >= c->since_ms + DEADLOCK_MS)
			{
				c->since_ms = world.now_ms;
				lock_suspect(s->node->client, c->handle);
			}
			break;
		case LOCK_GRANTED:
			break;
		case LOCK_HELD:
			lock_locally(s, c);
			break;
		case LOCK_REFUSED:
			if (!(c->lock.flags & LOCK_TRY) || ((c->lock.flags & LOCK_CONFIRM) && !c->contested && is_undisturbed()))
				violation("a free lock is refused");
			counts.refused++;
			release(s, s->job.n - 1);
			break;
		case LOCK_DEADLOCK:
			if (!c->deadlocked && is_undisturbed())
				violation("a deadlock is reported that never existed");
			counts.deadlocks++;
			end(s);
			break;
		case LOCK_EXPIRED:
			violation("a lock that is not on a hot row has expired");
			break;
	}
}

static void
propose(struct session *s)
{
	struct node *n = s->node;
	struct cert_key keys[2 * MAX_CLAIMS + 1];
	struct wire_entry e = {.kind = WIRE_ENTRY_TXN,.seen = n->applied,.len = sizeof(s->job),.data = &s->job};
	uint8_t		buf[1024];

	if (s->job.locking)
		keys[e.n_keys++] = (struct cert_key) {LOCK_KEY_LOCKED, e.seen, CERT_KEY_SHARE};
	EACH_CLAIM(c, s->job)
	{
		if (lock_space_is_leased(c->lock.space))
		{
			if (!lock_mistake("commits-not-fenced"))
				keys[e.n_keys++] = (struct cert_key) {lock_lease_key(n->id), e.seen, CERT_KEY_SHARE};
		}
		else if (c->lock.flags & LOCK_WHOLE)
			keys[e.n_keys++] = (struct cert_key) {c->lock.space, c->seen, CERT_UPDATE};
		else
		{
			keys[e.n_keys++] = (struct cert_key) {c->lock.space, c->seen, CERT_KEY_SHARE};
			keys[e.n_keys++] = (struct cert_key) {c->lock.key, lock_mistake("locks-replace-certification") ? e.seen : c->seen, c->lock.mode};
		}
	}
	s->ticket = ++world.serial << WIRE_HOLDER_BITS | s->owner;
	e.txid = (struct wire_txid) {n->id, n->epoch, s->ticket};
	order_submit(n->order, s->ticket, buf, wire_entry_encode(&e, keys, buf, sizeof(buf)), world.now_ms);
}

static void
begin(struct session *s)
{
	if (world.jobs_left == 0 || (world.busy_node != 0 && world.busy_node != s->node->id))
		return;
	world.jobs_left--;
	s->job = (struct job) {.id = ++world.serial,.locking = !(world.scenario->unlocked_writers && chance(300))};
	s->to_take = (unsigned) sim_between(&world.rng, 1, MAX_CLAIMS);
}

void
session_step(struct session *s)
{
	struct claim *last = s->job.n > 0 ? &s->job.claim[s->job.n - 1] : NULL;

	if (last != NULL && !last->held && !last->deadlocked && is_undisturbed())
		last->deadlocked = is_in_cycle(s, false);
	if (chance(500))
		return;
	if (s->job.id == 0)
		begin(s);
	else if (s->must_end || (world.scenario->cancels && world.jobs_left > 0 && chance(s->ticket != 0 ? 40 : 2)))
		end(s);
	else if (last != NULL && !last->held)
		acquire(s, last);
	else if (s->to_take > 0)
	{
		s->to_take--;
		request(s);
	}
	else if (s->ticket == 0 && order_can_submit(s->node->order))
	{
		if (chance(150) || lock_is_lost(s->node->client, s->owner))
			end(s);
		else
			propose(s);
	}
}
