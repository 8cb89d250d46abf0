/*-------------------------------------------------------------------------
 *
 * lock_internal.h
 *		Data structures of the leader's side.  Only core/lock includes this.
 *
 *-------------------------------------------------------------------------
 */
#ifndef LOCK_INTERNAL_H
#define LOCK_INTERNAL_H

#include <sys/queue.h>

#include "lock_graph.h"
#include "lock_server.h"

#define FOR_EACH_NODE(id)	for (uint8_t id = 1; (id) <= RAFT_MAX_MEMBERS; (id)++)

/* The body may remove "l", but no other lock */
#define FOR_EACH_LOCK(l, list, field) \
	for (struct lock *l = TAILQ_FIRST(list), *l##_next; (l) != NULL && (l##_next = TAILQ_NEXT(l, field), true); (l) = l##_next)

#define FOR_EACH_GROUP(g, first)	for (struct lock_group *g = (first); (g) != NULL; (g) = (g)->next)

TAILQ_HEAD(lock_list, lock);

enum lock_kind
{
	KIND_CLAIM,					/* of a lock_client */
	KIND_TABLE_FENCE,
	LOCK_KINDS
};

/* Each has its own keys in the hash table.  The leased spaces are classes, too. */
enum lock_class
{
	CLASS_ROW = LOCK_SPACE_ADVISORY_PAIR + 1,	/* of all spaces: a hot row is not in that of its table */
	CLASS_WHOLE,
	CLASS_TABLE_FENCE,
	CLASS_SPACE,
	CLASS_LOCK,					/* by owner and resource; not unique */
	CLASS_EDGE,
	CLASS_OWNER					/* plus a number for the kind and the node */
};

/* The first member of all that is in the hash table */
struct lock_item
{
	struct lock_item *next;
	uint64_t	key;
	unsigned	class;
};

enum lock_scope
{
	OF_RESOURCE,
	OF_SPACE,
	LOCK_SCOPES
};

/* The granted or the waiting locks of a group.  The latter are in the order of arrival. */
struct lock_set
{
	struct lock_list locks;
	uint64_t	visited;		/* the next field belongs to that search */
	lock_vertex vertex;
	uint8_t		scope;			/* enum lock_scope */
};

/*
 * The locks of one node in one mode, on a resource or in a space.  They all conflict with the same requests, so
 * a conflict test takes the same time however many there are.  A group is never empty.
 */
struct lock_group
{
	struct lock_group *next;
	struct lock_set held;
	struct lock_set waiting;
	uint8_t		node;
	uint8_t		mode;
	uint8_t		part;			/* of the space: LOCK_NEW or 0 (Q5) */
};

struct lock_resource
{
	struct lock_item item;
	struct lock_group *groups;
	struct lock_list locks;		/* in the order of arrival */
};

struct lock_owner
{
	struct lock_item item;
	struct lock_list locks;
	struct lock *waits;
	unsigned	n_edges;		/* local waits that refer to it */
	uint64_t	visited;		/* the next field belongs to that search */
	lock_vertex vertex;
};

/* What one node has in one space */
struct lock_share
{
	uint64_t	busy_until_ms[CERT_UPDATE + 1]; /* it has used that mode recently */
	uint64_t	cover;			/* serial number; 0: none */
	uint64_t	recall_from_ms;
	uint64_t	loan_poll;		/* if not 0, the answer to it determines recall_from_ms */
	uint64_t	retries_until_ms;	/* a cover has held up its proposal, which is going to come again */
	uint8_t		cover_mode;
	bool		has_exceptions;
	bool		recalled;
};

struct lock_space
{
	struct lock_item item;
	struct lock_space *next;
	struct lock_group *groups;
	struct lock_share share[RAFT_MAX_MEMBERS + 1];
};

struct lock
{
	struct lock_item item;
	TAILQ_ENTRY(lock) in_resource;
	TAILQ_ENTRY(lock) in_owner;
	TAILQ_ENTRY(lock) in_set[LOCK_SCOPES];
	TAILQ_ENTRY(lock) in_fences;
	TAILQ_ENTRY(lock) in_waiting;
	struct lock_group *group[LOCK_SCOPES];
	struct lock_resource *resource;
	struct lock_owner *owner;
	struct lock_space *space;	/* NULL for a fence */
	uint64_t	ticket;
	uint64_t	arrival;		/* these two are serial numbers */
	uint64_t	suspected;		/* 0: no deadlock check is pending */
	uint64_t	due_ms;			/* fences */
	uint8_t		kind;			/* enum lock_kind */
	uint8_t		node;
	uint8_t		mode;
	uint8_t		flags;
	bool		granted;
	bool		uncovered;		/* no cover of another node includes it, now or later */
	bool		jumps;			/* waits for holders only */
};

/* A local wait */
struct lock_edge
{
	struct lock_item item;
	struct lock_edge *next;
	struct lock_owner *waiter;
	struct lock_owner *blocker;
	uint64_t	id;
	uint8_t		node;			/* that has reported it */
	uint8_t		flags;
	bool		confirmed;		/* by the second survey */
};

struct lock_node
{
	uint64_t	stream;			/* the newest that it has opened */
	bool		open;
	uint64_t	received;
	uint64_t	sent;
	uint64_t	reset;			/* a stream that it must be told to give up */
	bool		ack_due;
	bool		failed;			/* out of memory: the stream has to be closed */
	uint64_t	heard_ms;
	bool		present[2];		/* by lock_space_is_leased(): it may have locks or covers */
	bool		unknown[2];		/* ... that it has not reported (M5) */
	uint64_t	poll_sent;
	uint64_t	poll_answered;
	uint64_t	poll_answered_ms;
	uint64_t	ping;			/* its time when it asked for the lease */
	uint64_t	ping_confirming;
	struct wire_lock *out;
	size_t		n_out;
	size_t		max_out;
};

struct lock_server
{
	struct lock_server_options opt;
	struct lock_server_ops ops;
	void	   *arg;
	const uint64_t *now_ms;
	uint64_t	serial;			/* orders events */
	bool		changed;		/* the waiting locks have to be looked at */
	bool		has_output;
	bool		has_pings;
	bool		confirming;
	bool		leases_used;	/* in this term; otherwise no revocation is needed */
	uint64_t	due_ms;			/* no timer ends before */

	struct lock_item **bucket;
	size_t		n_buckets;		/* a power of two */
	size_t		n_items;
	size_t		n_locks[LOCK_KINDS];
	struct lock_space *spaces;
	struct lock_list waiting;	/* in the order of arrival */
	struct lock_list fences;
	uint64_t	fences_due_ms;
	struct lock_node node[RAFT_MAX_MEMBERS + 1];

	/* M9: serial numbers of the two surveys, 0 before they begin */
	uint64_t	survey[2];
	bool		survey_wanted;
	uint64_t	survey_from_ms; /* the next check does not begin before */
	struct lock_edge *edges;
};

static inline bool
lock_is_leased(const struct lock *l)
{
	return lock_space_is_leased(l->resource->item.class);
}

/* M11; of a claim */
static inline bool
lock_is_hot(const struct lock *l)
{
	return l->space->item.key == LOCK_SPACE_HOT_ROWS;
}

static inline struct lock_set *
lock_set_of(const struct lock *l, enum lock_scope scope)
{
	return l->granted ? &l->group[scope]->held : &l->group[scope]->waiting;
}

/* Q1 */
static inline bool
lock_group_conflicts(const struct lock_group *group, uint8_t node, uint8_t mode)
{
	return group->node != node && cert_modes_conflict(group->mode, mode);
}

/* Adds the identity of an item to a hash value */
static inline uint64_t
lock_hash(uint64_t h, const struct lock_item *item)
{
	const uint64_t odd = UINT64_C(0x9E3779B97F4A7C15);

	h = (h * odd + item->class) * odd;
	return (h ^ h >> 32) + item->key;
}

static inline void
lock_wake_at(struct lock_server *s, uint64_t ms)
{
	if (ms < s->due_ms)
		s->due_ms = ms;
}

/* lock_table.c.  What allocates returns NULL when out of memory. */
extern void *lock_find(const struct lock_server *s, unsigned class, uint64_t key);
extern void *lock_make_item(struct lock_server *s, unsigned class, uint64_t key, size_t size);
extern void lock_forget(struct lock_server *s, struct lock_item *item);
extern struct lock_owner *lock_owner(struct lock_server *s, enum lock_kind kind, uint8_t node, uint64_t id, bool create);
extern void lock_forget_owner_if_unused(struct lock_server *s, struct lock_owner *owner);
extern struct lock_space *lock_make_space(struct lock_server *s, uint64_t key);
/* Adds a copy of "like", as waiting unless like->granted is set */
extern struct lock *lock_add(struct lock_server *s, const struct lock *like, uint64_t owner, unsigned class, uint64_t key);
extern void lock_set_granted(struct lock_server *s, struct lock *l);
extern void lock_remove(struct lock_server *s, struct lock *l);
/* Iterates over an owner's locks on a resource, from after = NULL on.  Owner and resource may be NULL. */
extern struct lock *lock_next_owned(const struct lock_server *s, const struct lock_owner *owner,
									const struct lock_resource *resource, const struct lock *after);

/*
 * Calls visit for each set that a lock waits for, until that returns true.  Returns whether it did.  Of a set of
 * waiting locks, only those block it that arrived earlier, which the first one always did.
 */
typedef bool (*lock_visitor) (struct lock_server *s, struct lock_set *blockers, void *arg);
extern bool lock_visit_blockers(struct lock_server *s, const struct lock *l, lock_visitor visit, void *arg);

/* lock_server.c */
extern void lock_put(struct lock_server *s, uint8_t to, struct wire_lock record);
/* Answers a waiting claim with REFUSE or DEADLOCK, and removes it */
extern void lock_deny(struct lock_server *s, struct lock *l, uint8_t what);
extern void lock_send_poll(struct lock_server *s, uint8_t to, bool survey);

/* lock_cover.c */
extern void lock_note_use(struct lock_server *s, struct lock_space *space, uint8_t node, uint8_t mode);
/* Returns whether other nodes have covers that conflict */
extern bool lock_recall(struct lock_server *s, struct lock_space *space, uint8_t node, uint8_t mode);
extern void lock_offer_cover(struct lock_server *s, const struct lock *l);
extern void lock_cover_returned(struct lock_server *s, uint8_t node, const struct wire_lock *r);
extern void lock_sweep_spaces(struct lock_server *s);

/* lock_deadlock.c */
extern void lock_note_local_wait(struct lock_server *s, uint8_t node, const struct wire_lock *r);
extern void lock_check_deadlocks(struct lock_server *s);
extern void lock_end_survey(struct lock_server *s);

/* lock_fence.c */
extern void lock_expire_fences(struct lock_server *s);

#endif							/* LOCK_INTERNAL_H */
