/*-------------------------------------------------------------------------
 *
 * lock_entry.c
 *		How locks hold up proposals, and how log entries release locks.
 *
 *-------------------------------------------------------------------------
 */
#include "lock_internal.h"

/* A proposal with more keys would cost too much to send again */
#define MOST_KEYS	1024

uint8_t
lock_entry_fenced_by(struct lock_server *s, const struct wire_entry *e, const struct cert_key *keys, uint64_t *key)
{
	/* the end of a prepared transaction must not fail */
	if (e->flags & WIRE_TXN_FINISH)
		return 0;
	lock_expire_fences(s);
	for (uint32_t k = 0; s->n_locks[KIND_TABLE_FENCE] > 0 && k < e->n_keys; k++)
	{
		const struct lock_resource *table = lock_find(s, CLASS_TABLE_FENCE, keys[k].hash);

		if (table != NULL && TAILQ_FIRST(&table->locks)->node != e->txid.origin)
		{
			*key = keys[k].hash;
			return TAILQ_FIRST(&table->locks)->node;
		}
	}
	return 0;
}

/* By the holders; if there is none, by the first in the queue, which is about to be one */
static bool
is_kept_out(const struct lock_resource *row, uint8_t node, uint8_t mode)
{
	const struct lock *first;
	bool		held = false;

	if (row == NULL)
		return false;
	first = TAILQ_FIRST(&row->locks);
	FOR_EACH_GROUP(group, row->groups)
	{
		if (TAILQ_EMPTY(&group->held.locks))
			continue;
		if (lock_group_conflicts(group, node, mode))
			return true;
		held = true;
	}
	return !held && first != NULL && first->node != node && cert_modes_conflict(first->mode, mode);
}

enum lock_obstacle
lock_entry_obstacle(struct lock_server *s, const struct wire_entry *e, const struct cert_key *keys, uint64_t *key)
{
	enum lock_obstacle obstacle = LOCK_OBSTACLE_NONE;

	if (s->n_items == 0 || (e->flags & (WIRE_TXN_FINISH | WIRE_TXN_DDL | WIRE_TXN_LARGE)) || e->n_keys > MOST_KEYS)
		return obstacle;
	for (uint32_t k = 0; k < e->n_keys; k++)
	{
		if (keys[k].hash == LOCK_KEY_LOCKED)
			return obstacle;
	}
	lock_expire_fences(s);
	for (uint32_t k = 0; k < e->n_keys; k++)
	{
		struct lock_space *table = lock_find(s, CLASS_SPACE, keys[k].hash);
		struct lock_share *share;

		if (is_kept_out(lock_find(s, CLASS_ROW, keys[k].hash), e->txid.origin, keys[k].mode))
		{
			*key = keys[k].hash;
			return LOCK_OBSTACLE_ROW;
		}
		if (table == NULL || lock_mistake("unlocked-passes-cover"))
			continue;
		/* the entry does not tell which rows are in which table, so assume the strongest mode */
		lock_note_use(s, table, e->txid.origin, CERT_UPDATE);
		if (lock_recall(s, table, e->txid.origin, CERT_UPDATE))
			obstacle = LOCK_OBSTACLE_COVER;
		/* a proposal has no place in a queue, so it would starve if one loan could follow another */
		share = &table->share[e->txid.origin];
		share->retries_until_ms = obstacle == LOCK_OBSTACLE_COVER ? share->busy_until_ms[CERT_UPDATE] : 0;
	}
	return obstacle;
}

/*
 * The next holder need not wait for the release, provided that its grant names this entry.
 * That is so if the entry has the lock's key in at least the lock's mode.
 */
static void
end_claims(struct lock_server *s, const struct wire_entry *e, const struct cert_key *key)
{
	const struct lock_resource *row = lock_find(s, CLASS_ROW, key->hash);
	const struct lock_owner *owner;

	if (row == NULL)
		return;
	owner = lock_owner(s, KIND_CLAIM, e->txid.origin, wire_holder_of(e->txid.number), false);
	if (lock_mistake("entry-ends-others") && TAILQ_LAST(&row->locks, lock_list)->node == e->txid.origin)
		owner = TAILQ_LAST(&row->locks, lock_list)->owner;
	for (struct lock *l = lock_next_owned(s, owner, row, NULL), *next; l != NULL; l = next)
	{
		next = lock_next_owned(s, owner, row, l);
		if (l->granted && l->mode <= key->mode)
			lock_remove(s, l);
	}
}

static void
end_table_fence(struct lock_server *s, const struct wire_entry *e, const struct cert_key *key)
{
	struct lock_resource *table = key->mode == CERT_UPDATE ? lock_find(s, CLASS_TABLE_FENCE, key->hash) : NULL;

	if (table == NULL)
		return;
	FOR_EACH_LOCK(l, &table->locks, in_resource)
	{
		if (l->node == e->txid.origin)
			lock_remove(s, l);
	}
}

void
lock_entry_appended(struct lock_server *s, const struct wire_entry *e, const struct cert_key *keys)
{
	for (uint32_t k = 0; s->n_locks[KIND_TABLE_FENCE] > 0 && k < e->n_keys; k++)
		end_table_fence(s, e, &keys[k]);
	for (uint32_t k = 0; s->n_locks[KIND_CLAIM] > 0 && k < e->n_keys; k++)
		end_claims(s, e, &keys[k]);
}
