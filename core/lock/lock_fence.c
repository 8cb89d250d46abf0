/*-------------------------------------------------------------------------
 *
 * lock_fence.c
 *		Fences: locks with a timeout, which only save retries.
 *
 * With certification alone, DDL on a busy table and a writer of a hot row would lose again and again.
 * A fence keeps other nodes' writes out for a while.  All releases ask for fences with single messages
 * that may be lost, each of which lists everything that its holder wants to keep.
 *
 * F1. A fence ends with its timeout, the term, the link to its node, a message of its holder, or
 *	   its transaction's entry.  It neither recalls covers nor is reported to a new leader.
 * F2. Table fences are granted at once and all together, or refused.  They also exclude the other
 *	   holders of the same node.
 * F3. A row fence queues like any lock.  When it is granted, those of the same node move up to it.
 * F4. A row fence that would close a cycle at the leader is refused at once.
 *
 *-------------------------------------------------------------------------
 */
#include "lock_internal.h"

#define MAX_TABLE_FENCES	256
#define MAX_ROW_FENCES		512
/* F4: a cycle that is not found among so many locks ends with the timeout */
#define MAX_SEARCHED		(2 * MAX_ROW_FENCES)

static void
start_timeout(struct lock_server *s, struct lock *l)
{
	l->due_ms = *s->now_ms + l->timeout_ms;
	if (l->due_ms < s->fences_due_ms)
		s->fences_due_ms = l->due_ms;
}

void
lock_expire_fences(struct lock_server *s)
{
	if (*s->now_ms < s->fences_due_ms)
		return;
	s->fences_due_ms = UINT64_MAX;
	FOR_EACH_LOCK(l, &s->fences, in_fences)
	{
		if (*s->now_ms >= l->due_ms)
			lock_remove(s, l);
		else if (l->due_ms < s->fences_due_ms)
			s->fences_due_ms = l->due_ms;
	}
}

static bool
is_among(const struct lock *l, const uint64_t *keys, unsigned n)
{
	for (unsigned i = 0; i < n; i++)
	{
		if (keys[i] == l->resource->item.key)
			return true;
	}
	return false;
}

void
lock_drop_fences(struct lock_server *s, enum lock_kind kind, uint8_t node, uint64_t holder, const uint64_t *keep,
				 unsigned n_keep)
{
	struct lock_owner *owner = lock_owner(s, kind, node, holder, false);

	if (owner == NULL)
		return;
	FOR_EACH_LOCK(l, &owner->locks, in_owner)
	{
		if (!l->granted || !is_among(l, keep, n_keep))
			lock_remove(s, l);
	}
}

/* F2 */
bool
lock_fence_tables(struct lock_server *s, uint8_t node, const struct wire_fence *m)
{
	const struct lock like = {
		.kind = KIND_TABLE_FENCE,.node = node,.mode = CERT_UPDATE,.timeout_ms = m->timeout_ms,.granted = true
	};
	unsigned	n = m->n_keys;

	lock_expire_fences(s);
	FOR_EACH_LOCK(l, &s->fences, in_fences)
	{
		if (l->kind != KIND_TABLE_FENCE || (l->node == node && l->owner->item.key == m->holder))
			continue;
		if (++n > MAX_TABLE_FENCES || is_among(l, m->key, m->n_keys))
			return false;
	}
	lock_drop_fences(s, KIND_TABLE_FENCE, node, m->holder, NULL, 0);
	for (uint32_t k = 0; k < m->n_keys; k++)
	{
		struct lock *l = lock_add(s, &like, m->holder, CLASS_TABLE_FENCE, m->key[k]);

		if (l == NULL)
			return false;
		start_timeout(s, l);
	}
	return true;
}

struct search
{
	const struct lock_owner *start;
	const struct lock *waiter;
	struct lock_owner *to_visit;
	uint64_t	serial;
	unsigned	n_searched;
};

/* Returns whether one of them closes the cycle.  No member of a set is looked at twice. */
static bool
reach_blockers(struct lock_server *s, struct lock_set *set, void *arg)
{
	struct search *search = arg;
	const struct lock *l = set->visited == search->serial ? set->unvisited : TAILQ_FIRST(&set->locks);

	for (; l != NULL && (l->granted || l->arrival < search->waiter->arrival) && search->n_searched++ < MAX_SEARCHED;
		 l = TAILQ_NEXT(l, in_set[set->scope]))
	{
		if (l->owner == search->start)
			return true;
		if (l->owner->visited == search->serial)
			continue;
		l->owner->visited = search->serial;
		l->owner->next_to_visit = search->to_visit;
		search->to_visit = l->owner;
	}
	set->visited = search->serial;
	set->unvisited = l;
	return false;
}

/* F4 */
static bool
closes_cycle(struct lock_server *s, const struct lock *l)
{
	struct search search = {.start = l->owner,.to_visit = l->owner,.serial = ++s->serial};

	l->owner->next_to_visit = NULL;
	while (search.to_visit != NULL)
	{
		search.waiter = search.to_visit->waits;
		search.to_visit = search.to_visit->next_to_visit;
		if (search.waiter != NULL && !(search.waiter->flags & LOCK_TRY) &&
			lock_visit_blockers(s, search.waiter, reach_blockers, &search))
			return true;
	}
	return false;
}

bool
lock_fence_row(struct lock_server *s, uint8_t node, const struct wire_fence *m, uint64_t *why)
{
	const struct lock like = {
		.kind = KIND_ROW_FENCE,.node = node,.mode = m->mode,.timeout_ms = m->timeout_ms,.ticket = m->ctx
	};
	struct lock *l;

	lock_expire_fences(s);
	lock_drop_fences(s, KIND_ROW_FENCE, node, m->holder, m->key, m->n_keys > 0 ? m->n_keys - 1 : 0);
	if (m->n_keys == 0 || s->n_locks[KIND_ROW_FENCE] == MAX_ROW_FENCES)
		return false;
	l = lock_add(s, &like, m->holder, CLASS_ROW, m->key[m->n_keys - 1]);
	if (l == NULL)
		return false;
	/* F4; nobody waits for a holder that has nothing else */
	if (TAILQ_FIRST(&l->owner->locks) != l && closes_cycle(s, l))
	{
		lock_remove(s, l);
		*why = WIRE_FENCE_DEADLOCK;
		return false;
	}
	start_timeout(s, l);
	return true;
}

void
lock_grant_row_fence(struct lock_server *s, struct lock *l)
{
	lock_set_granted(s, l);
	start_timeout(s, l);
	s->ops.fence_granted(s->arg, l->node, l->ticket, s->ops.last_conflict(s->arg, l->node, l->resource->item.key, l->mode));

	/* F3; the caller comes to them later in the same pass.  If this one has moved up, so have they. */
	if (l->jumps)
		return;
	for (struct lock *other = TAILQ_NEXT(l, in_resource); other != NULL; other = TAILQ_NEXT(other, in_resource))
		other->jumps |= other->kind == KIND_ROW_FENCE && other->node == l->node;
}
