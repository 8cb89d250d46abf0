/*-------------------------------------------------------------------------
 *
 * lock_fence.c
 *		Fences: locks with a timeout, which only save retries.
 *
 * With certification alone, DDL on a busy table would lose again and again.  A fence keeps other nodes'
 * writes out for a while.  Nodes ask for fences with single messages that may be lost, each of which lists
 * everything that its holder wants to keep.
 *
 * F1. A fence ends with its timeout, the term, the link to its node, a message of its holder, or
 *	   its transaction's entry.  It neither recalls covers nor is reported to a new leader.
 * F2. Fences are granted at once and all together, or refused.  They also exclude the other
 *	   holders of the same node.
 *
 *-------------------------------------------------------------------------
 */
#include "lock_internal.h"

#define MAX_TABLE_FENCES	256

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

static void
drop_fences(struct lock_server *s, uint8_t node, uint64_t holder)
{
	struct lock_owner *owner = lock_owner(s, KIND_TABLE_FENCE, node, holder, false);

	if (owner == NULL)
		return;
	FOR_EACH_LOCK(l, &owner->locks, in_owner)
		lock_remove(s, l);
}

/* F2 */
bool
lock_fence_tables(struct lock_server *s, uint8_t node, const struct wire_fence *m)
{
	const struct lock like = {
		.kind = KIND_TABLE_FENCE,.node = node,.mode = CERT_UPDATE,.due_ms = *s->now_ms + m->timeout_ms,.granted = true
	};
	unsigned	n = m->n_keys;

	lock_expire_fences(s);
	FOR_EACH_LOCK(l, &s->fences, in_fences)
	{
		if (l->node == node && l->owner->item.key == m->holder)
			continue;
		if (++n > MAX_TABLE_FENCES || is_among(l, m->key, m->n_keys))
			return false;
	}
	drop_fences(s, node, m->holder);
	if (like.due_ms < s->fences_due_ms)
		s->fences_due_ms = like.due_ms;
	for (uint32_t k = 0; k < m->n_keys; k++)
	{
		if (lock_add(s, &like, m->holder, CLASS_TABLE_FENCE, m->key[k]) == NULL)
			return false;
	}
	return true;
}
