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
 *	   One on a hot row does, since it is taken so that no writer starves.
 * Q4. A request for a whole space makes only those queue that hold nothing yet.  It is likely to
 *	   be waiting for the others.
 * Q5. A lock on a whole space conflicts only with locks that agree with it in LOCK_NEW.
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

/* The table must have buckets */
static void
enter_item(struct lock_server *s, struct lock_item *item, unsigned class, uint64_t key)
{
	if (s->n_items >= s->n_buckets)
		grow(s);
	item->class = class;
	item->key = key;
	insert(s->bucket, s->n_buckets, item);
	s->n_items++;
}

void *
lock_make_item(struct lock_server *s, unsigned class, uint64_t key, size_t size)
{
	struct lock_item *item;

	if (s->n_buckets == 0)
		grow(s);
	item = s->n_buckets > 0 ? calloc(1, size) : NULL;
	if (item != NULL)
		enter_item(s, item, class, key);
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
	owner = lock_make_item(s, class, id, sizeof(*owner));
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
	space = lock_make_item(s, CLASS_SPACE, key, sizeof(*space));
	if (space == NULL)
		return NULL;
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
	resource = lock_make_item(s, class, key, sizeof(*resource));
	if (resource != NULL)
		TAILQ_INIT(&resource->locks);
	return resource;
}

/* Q5 does not apply among the locks on a single key */
static uint8_t
part_of(const struct lock *l, enum lock_scope scope)
{
	return scope == OF_SPACE || (l->flags & LOCK_WHOLE) ? l->flags & LOCK_NEW : 0;
}

/* The link that points to the lock's group, or to NULL at the end of the list */
static struct lock_group **
find_group(const struct lock *l, enum lock_scope scope)
{
	struct lock_group **link = scope == OF_SPACE ? &l->space->groups : &l->resource->groups;

	while (*link != NULL && ((*link)->node != l->node || (*link)->mode != l->mode || (*link)->part != part_of(l, scope)))
		link = &(*link)->next;
	return link;
}

static bool
join_group(struct lock *l, enum lock_scope scope)
{
	struct lock_group **link = find_group(l, scope);

	if (*link == NULL)
	{
		struct lock_group *group = malloc(sizeof(*group));

		if (group == NULL)
			return false;
		*group = (struct lock_group) {.node = l->node,.mode = l->mode,.part = part_of(l, scope),.held.scope = scope,.waiting.scope = scope};
		TAILQ_INIT(&group->held.locks);
		TAILQ_INIT(&group->waiting.locks);
		*link = group;
	}
	l->group[scope] = *link;
	TAILQ_INSERT_TAIL(&lock_set_of(l, scope)->locks, l, in_set[scope]);
	return true;
}

static void
leave_group(struct lock *l, enum lock_scope scope)
{
	struct lock_group *group = l->group[scope];

	if (group == NULL)
		return;
	TAILQ_REMOVE(&lock_set_of(l, scope)->locks, l, in_set[scope]);
	if (TAILQ_EMPTY(&group->held.locks) && TAILQ_EMPTY(&group->waiting.locks))
	{
		*find_group(l, scope) = group->next;
		free(group);
	}
}

static uint64_t
owned_key(const struct lock_owner *owner, const struct lock_resource *resource)
{
	return lock_hash(lock_hash(0, &owner->item), &resource->item);
}

struct lock *
lock_next_owned(const struct lock_server *s, const struct lock_owner *owner, const struct lock_resource *resource,
				const struct lock *after)
{
	if (owner == NULL || resource == NULL)
		return NULL;
	for (struct lock_item *item = after != NULL ? after->item.next : lock_find(s, CLASS_LOCK, owned_key(owner, resource));
		 item != NULL; item = item->next)
	{
		struct lock *l = (struct lock *) item;

		if (item->class == CLASS_LOCK && l->owner == owner && l->resource == resource)
			return l;
	}
	return NULL;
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
	enter_item(s, &l->item, CLASS_LOCK, owned_key(l->owner, l->resource));
	TAILQ_INSERT_TAIL(&l->resource->locks, l, in_resource);
	TAILQ_INSERT_TAIL(&l->owner->locks, l, in_owner);
	if (l->space == NULL)
		TAILQ_INSERT_TAIL(&s->fences, l, in_fences);
	s->n_locks[l->kind]++;
	if (!l->granted)
	{
		TAILQ_INSERT_TAIL(&s->waiting, l, in_waiting);
		l->owner->waits = l;
		s->changed = true;
	}
	if (join_group(l, OF_RESOURCE) && (l->space == NULL || join_group(l, OF_SPACE)))
		return l;
	lock_remove(s, l);
	return NULL;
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
	for (int scope = 0; scope < LOCK_SCOPES && l->group[scope] != NULL; scope++)
	{
		TAILQ_REMOVE(&l->group[scope]->waiting.locks, l, in_set[scope]);
		TAILQ_INSERT_TAIL(&l->group[scope]->held.locks, l, in_set[scope]);
	}
}

void
lock_remove(struct lock_server *s, struct lock *l)
{
	if (!l->granted)
		stop_waiting(s, l);
	TAILQ_REMOVE(&l->resource->locks, l, in_resource);
	TAILQ_REMOVE(&l->owner->locks, l, in_owner);
	if (l->space == NULL)
		TAILQ_REMOVE(&s->fences, l, in_fences);
	else
		leave_group(l, OF_SPACE);
	leave_group(l, OF_RESOURCE);
	if (TAILQ_EMPTY(&l->resource->locks))
		lock_forget(s, &l->resource->item);
	lock_forget_owner_if_unused(s, l->owner);
	s->n_locks[l->kind]--;
	s->changed |= !TAILQ_EMPTY(&s->waiting);
	lock_forget(s, &l->item);
}

/* ---- conflicts ---- */

/* Q2, Q3 */
static bool
has_to_queue(const struct lock_server *s, const struct lock *l)
{
	bool		queues = l->resource->item.class != CLASS_ROW || lock_is_hot(l);

	for (const struct lock *own = NULL; (own = lock_next_owned(s, l->owner, l->resource, own)) != NULL;)
	{
		if (own->granted)
			return false;
	}
	FOR_EACH_GROUP(group, l->resource->groups)
		queues |= !TAILQ_EMPTY(&group->held.locks) && cert_modes_conflict(group->mode, l->mode);
	return queues;
}

static bool
visit_groups(struct lock_server *s, struct lock_group *groups, const struct lock *l, bool held, lock_visitor visit, void *arg)
{
	const uint8_t part = part_of(l, groups == l->resource->groups ? OF_RESOURCE : OF_SPACE);

	FOR_EACH_GROUP(group, groups)
	{
		struct lock_set *set = held ? &group->held : &group->waiting;
		const struct lock *first = TAILQ_FIRST(&set->locks);

		if (first != NULL && (held || first->arrival < l->arrival) && lock_group_conflicts(group, l->node, l->mode) &&
			group->part == part && visit(s, set, arg))
			return true;
	}
	return false;
}

bool
lock_visit_blockers(struct lock_server *s, const struct lock *l, lock_visitor visit, void *arg)
{
	const struct lock_resource *whole;

	if (visit_groups(s, l->resource->groups, l, true, visit, arg) ||
		(!l->jumps && has_to_queue(s, l) && visit_groups(s, l->resource->groups, l, false, visit, arg)))
		return true;
	if (lock_mistake("whole-is-a-key"))
		return false;
	if (l->flags & LOCK_WHOLE)
		return visit_groups(s, l->space->groups, l, true, visit, arg);
	whole = lock_find(s, CLASS_WHOLE, l->space->item.key);
	if (whole == NULL)
		return false;
	return visit_groups(s, whole->groups, l, true, visit, arg) ||
		(!l->jumps && TAILQ_FIRST(&l->owner->locks) == l && visit_groups(s, whole->groups, l, false, visit, arg));	/* Q4 */
}
