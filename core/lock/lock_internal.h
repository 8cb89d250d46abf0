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

#include "lock_server.h"

#define FOR_EACH_NODE(id)	for (uint8_t id = 1; (id) <= RAFT_MAX_MEMBERS; (id)++)

/* The body may remove "l", but no other lock */
#define FOR_EACH_LOCK(l, list, field) \
	for (struct lock *l = TAILQ_FIRST(list), *l##_next; (l) != NULL && (l##_next = TAILQ_NEXT(l, field), true); (l) = l##_next)

TAILQ_HEAD(lock_list, lock);

enum lock_kind
{
	KIND_CLAIM,					/* of a lock_client */
	KIND_ROW_FENCE,
	KIND_TABLE_FENCE,
	LOCK_KINDS
};

/* Each has its own keys in the hash table.  The leased spaces are classes, too. */
enum lock_class
{
	CLASS_ROW = LOCK_SPACE_ADVISORY_PAIR + 1,	/* of all tables: a fence does not know its space */
	CLASS_WHOLE,
	CLASS_TABLE_FENCE,
	CLASS_SPACE,
	CLASS_OWNER					/* plus a number for the kind and the node */
};

/* The first member of all that is in the hash table */
struct lock_item
{
	struct lock_item *next;
	uint64_t	key;
	unsigned	class;
};

struct lock_resource
{
	struct lock_item item;
	struct lock_list locks;		/* in the order of arrival */
};

struct lock_owner
{
	struct lock_item item;
	struct lock_list locks;
	struct lock *waits;
	unsigned	n_edges;		/* local waits that refer to it */
	uint64_t	visited;		/* by that search */
	struct lock_owner *next_to_visit;
};

/* What one node has in one space */
struct lock_share
{
	struct lock_list locks;
	uint64_t	busy_until_ms[CERT_UPDATE + 1]; /* it has used that mode recently */
	uint64_t	cover;			/* serial number; 0: none */
	uint64_t	recall_from_ms;
	uint8_t		cover_mode;
	bool		has_exceptions;
	bool		recalled;
};

struct lock_space
{
	struct lock_item item;
	struct lock_space *next;
	struct lock_share share[RAFT_MAX_MEMBERS + 1];
};

struct lock
{
	TAILQ_ENTRY(lock) in_resource;
	TAILQ_ENTRY(lock) in_owner;
	TAILQ_ENTRY(lock) in_group; /* of its share, or of all fences */
	TAILQ_ENTRY(lock) in_waiting;
	struct lock_resource *resource;
	struct lock_owner *owner;
	struct lock_space *space;	/* NULL for a fence */
	uint64_t	ticket;
	uint64_t	arrival;		/* these two are serial numbers */
	uint64_t	suspected;		/* 0: no deadlock check is pending */
	uint64_t	due_ms;			/* fences */
	uint32_t	timeout_ms;
	uint8_t		kind;			/* enum lock_kind */
	uint8_t		node;
	uint8_t		mode;
	uint8_t		flags;
	bool		granted;
	bool		uncovered;		/* no cover of another node includes it, now or later */
	bool		jumps;			/* waits for holders only */
};

struct lock_edge
{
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
	bool		survey_wanted;	/* for local waits */
	struct lock_edge *edge;
	size_t		n_edges;
	size_t		max_edges;
};

static inline bool
lock_is_leased(const struct lock *l)
{
	return lock_space_is_leased(l->resource->item.class);
}

static inline void
lock_wake_at(struct lock_server *s, uint64_t ms)
{
	if (ms < s->due_ms)
		s->due_ms = ms;
}

/* lock_table.c.  What allocates returns NULL when out of memory. */
extern void *lock_find(const struct lock_server *s, unsigned class, uint64_t key);
extern void lock_forget(struct lock_server *s, struct lock_item *item);
extern struct lock_owner *lock_owner(struct lock_server *s, enum lock_kind kind, uint8_t node, uint64_t id, bool create);
extern void lock_forget_owner_if_unused(struct lock_server *s, struct lock_owner *owner);
extern struct lock_space *lock_make_space(struct lock_server *s, uint64_t key);
/* Adds a copy of "like", as waiting unless like->granted is set */
extern struct lock *lock_add(struct lock_server *s, const struct lock *like, uint64_t owner, unsigned class, uint64_t key);
extern void lock_set_granted(struct lock_server *s, struct lock *l);
extern void lock_remove(struct lock_server *s, struct lock *l);

/* Calls visit for what a lock waits for, until that returns true.  Returns whether it did. */
typedef bool (*lock_visitor) (struct lock_server *s, const struct lock *blocker, void *arg);
extern bool lock_visit_blockers(struct lock_server *s, const struct lock *l, bool holders_only, lock_visitor visit, void *arg);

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
extern bool lock_is_in_cycle(struct lock_server *s, const struct lock *l, bool holders_only, uint64_t waiting_before);
extern void lock_note_local_wait(struct lock_server *s, uint8_t node, const struct wire_lock *r);
extern void lock_check_deadlocks(struct lock_server *s);
extern void lock_end_survey(struct lock_server *s);

/* lock_fence.c */
extern void lock_expire_fences(struct lock_server *s);
extern void lock_grant_row_fence(struct lock_server *s, struct lock *l);
/* Except for granted ones on these keys */
extern void lock_drop_fences(struct lock_server *s, enum lock_kind kind, uint8_t node, uint64_t holder,
							 const uint64_t *keep, unsigned n_keep);

#endif							/* LOCK_INTERNAL_H */
