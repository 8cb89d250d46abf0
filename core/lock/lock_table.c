/*-------------------------------------------------------------------------
 *
 * lock_table.c
 *		The leader's table of locks, and the rules for who waits for whom.
 *
 * Q1. Locks of different nodes conflict as row locks of their modes do.  Those of one node never
 *	   conflict here, because its local locks order them.
 * Q2. A request also waits for conflicting requests that arrived before it, unless its owner already
 *	   holds the key.
 * Q3. As in PostgreSQL, a row lock that is compatible with all holders, on any node, does not queue.
 * Q4. A request for a whole space makes only those queue that hold nothing yet.  It is likely to
 *	   be waiting for the others.
 *
 *-------------------------------------------------------------------------
 */
#include <stdlib.h>

#include "lock_internal.h"

#define MIN_BUCKETS		256

/* ---- the hash table ---- */

static size_t
bucket_of(unsigned class, uint64_t key, size_t n_buckets)
{
	const uint64_t odd = UINT64_C(0x9E3779B97F4A7C15);
	uint64_t	h = key * odd + class;

	return (size_t) ((h ^ h >> 32) * odd >> 32) & (n_buckets - 1);
}

void *
lock_find(const struct lock_server *s, unsigned class, uint64_t key)
{
	struct lock_item *item = s->n_items > 0 ? s->bucket[bucket_of(class, key, s->n_buckets)] : NULL;

	while (item != NULL && (item->key != key || item->class != class))
		item = item->next;
	return item;
}

static void
insert(struct lock_item **bucket, size_t n_buckets, struct lock_item *item)
{
	struct lock_item **head = &bucket[bucket_of(item->class, item->key, n_buckets)];

	item->next = *head;
	*head = item;
}

/* Without memory, the chains just get longer */
static void
grow(struct lock_server *s)
{
	size_t		n = s->n_buckets == 0 ? MIN_BUCKETS : 2 * s->n_buckets;
	struct lock_item **bucket = calloc(n, sizeof(struct lock_item *));

	if (bucket == NULL)
		return;
	for (size_t b = 0; b < s->n_buckets; b++)
	{
		while (s->bucket[b] != NULL)
		{
			struct lock_item *item = s->bucket[b];

			s->bucket[b] = item->next;
			insert(bucket, n, item);
		}
	}
	free(s->bucket);
	s->bucket = bucket;
	s->n_buckets = n;
}

static void *
make_item(struct lock_server *s, unsigned class, uint64_t key, size_t size)
{
	struct lock_item *item;

	if (s->n_items >= s->n_buckets)
		grow(s);
	item = s->n_buckets > 0 ? calloc(1, size) : NULL;
	if (item == NULL)
		return NULL;
	item->class = class;
	item->key = key;
	insert(s->bucket, s->n_buckets, item);
	s->n_items++;
	return item;
}

void
lock_forget(struct lock_server *s, struct lock_item *item)
{
	struct lock_item **link = &s->bucket[bucket_of(item->class, item->key, s->n_buckets)];

	while (*link != item)
		link = &(*link)->next;
	*link = item->next;
	s->n_items--;
	free(item);
}

/* ---- owners, spaces and locks ---- */

struct lock_owner *
lock_owner(struct lock_server *s, enum lock_kind kind, uint8_t node, uint64_t id, bool create)
{
	const unsigned class = CLASS_OWNER + node * LOCK_KINDS + kind;
	struct lock_owner *owner = lock_find(s, class, id);

	if (owner != NULL || !create)
		return owner;
	owner = make_item(s, class, id, sizeof(*owner));
	if (owner != NULL)
		TAILQ_INIT(&owner->locks);
	return owner;
}

void
lock_forget_owner_if_unused(struct lock_server *s, struct lock_owner *owner)
{
	if (owner != NULL && TAILQ_EMPTY(&owner->locks) && owner->n_edges == 0)
		lock_forget(s, &owner->item);
}

struct lock_space *
lock_make_space(struct lock_server *s, uint64_t key)
{
	struct lock_space *space = lock_find(s, CLASS_SPACE, key);

	if (space != NULL)
		return space;
	space = make_item(s, CLASS_SPACE, key, sizeof(*space));
	if (space == NULL)
		return NULL;
	FOR_EACH_NODE(id)
		TAILQ_INIT(&space->share[id].locks);
	space->next = s->spaces;
	s->spaces = space;
	return space;
}

static struct lock_resource *
make_resource(struct lock_server *s, unsigned class, uint64_t key)
{
	struct lock_resource *resource = lock_find(s, class, key);

	if (resource != NULL)
		return resource;
	resource = make_item(s, class, key, sizeof(*resource));
	if (resource != NULL)
		TAILQ_INIT(&resource->locks);
	return resource;
}

static struct lock_list *
group_of(struct lock_server *s, const struct lock *l)
{
	return l->space != NULL ? &l->space->share[l->node].locks : &s->fences;
}

struct lock *
lock_add(struct lock_server *s, const struct lock *like, uint64_t owner, unsigned class, uint64_t key)
{
	struct lock *l = malloc(sizeof(*l));

	if (l == NULL)
		return NULL;
	*l = *like;
	l->owner = lock_owner(s, l->kind, l->node, owner, true);
	l->resource = l->owner != NULL ? make_resource(s, class, key) : NULL;
	if (l->resource == NULL)
	{
		lock_forget_owner_if_unused(s, l->owner);
		free(l);
		return NULL;
	}
	l->arrival = ++s->serial;
	TAILQ_INSERT_TAIL(&l->resource->locks, l, in_resource);
	TAILQ_INSERT_TAIL(&l->owner->locks, l, in_owner);
	TAILQ_INSERT_TAIL(group_of(s, l), l, in_group);
	s->n_locks[l->kind]++;
	if (!l->granted)
	{
		TAILQ_INSERT_TAIL(&s->waiting, l, in_waiting);
		l->owner->waits = l;
		s->changed = true;
	}
	return l;
}

static void
stop_waiting(struct lock_server *s, struct lock *l)
{
	TAILQ_REMOVE(&s->waiting, l, in_waiting);
	if (l->owner->waits == l)
		l->owner->waits = NULL;
}

void
lock_set_granted(struct lock_server *s, struct lock *l)
{
	stop_waiting(s, l);
	l->granted = true;
}

void
lock_remove(struct lock_server *s, struct lock *l)
{
	if (!l->granted)
		stop_waiting(s, l);
	TAILQ_REMOVE(&l->resource->locks, l, in_resource);
	TAILQ_REMOVE(&l->owner->locks, l, in_owner);
	TAILQ_REMOVE(group_of(s, l), l, in_group);
	if (TAILQ_EMPTY(&l->resource->locks))
		lock_forget(s, &l->resource->item);
	lock_forget_owner_if_unused(s, l->owner);
	s->n_locks[l->kind]--;
	s->changed |= !TAILQ_EMPTY(&s->waiting);
	free(l);
}

/* ---- conflicts ---- */

/* Q2, Q3 */
static bool
has_to_queue(const struct lock *l)
{
	bool		queues = l->kind != KIND_CLAIM || l->resource->item.class != CLASS_ROW;

	FOR_EACH_LOCK(other, &l->resource->locks, in_resource)
	{
		if (other->granted && other->owner == l->owner)
			return false;
		queues |= other->granted && cert_modes_conflict(other->mode, l->mode);
	}
	return queues;
}

/* Q1 */
static bool
blocks(const struct lock *other, const struct lock *l, bool queues)
{
	return other->node != l->node && cert_modes_conflict(other->mode, l->mode) &&
		(other->granted || (queues && other->arrival < l->arrival));
}

static bool
visit_resource(struct lock_server *s, const struct lock_resource *resource, const struct lock *l, bool queues,
			   lock_visitor visit, void *arg)
{
	if (resource == NULL)
		return false;
	FOR_EACH_LOCK(other, &resource->locks, in_resource)
	{
		if (blocks(other, l, queues) && visit(s, other, arg))
			return true;
	}
	return false;
}

bool
lock_visit_blockers(struct lock_server *s, const struct lock *l, bool holders_only, lock_visitor visit, void *arg)
{
	const bool	may_queue = !holders_only && !l->jumps;

	/* the holders first: in a long queue, they end the search at once */
	if (visit_resource(s, l->resource, l, false, visit, arg) ||
		(may_queue && has_to_queue(l) && visit_resource(s, l->resource, l, true, visit, arg)))
		return true;
	if (l->space == NULL || lock_mistake("whole-is-a-key"))
		return false;
	if (!(l->flags & LOCK_WHOLE))
		return visit_resource(s, lock_find(s, CLASS_WHOLE, l->space->item.key), l,
							  may_queue && TAILQ_FIRST(&l->owner->locks) == l, visit, arg);	/* Q4 */
	FOR_EACH_NODE(id)
	{
		if (id == l->node)
			continue;
		FOR_EACH_LOCK(other, &l->space->share[id].locks, in_group)
		{
			if (blocks(other, l, false) && visit(s, other, arg))
				return true;
		}
	}
	return false;
}
