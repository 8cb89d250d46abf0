/*-------------------------------------------------------------------------
 *
 * lock_server.h
 *		The leader's side of the lock manager.
 *
 * A server lasts for one term of one leader.  core/order drives it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef LOCK_SERVER_H
#define LOCK_SERVER_H

#include "lock_types.h"

struct lock_server;

/* They must not call the server */
struct lock_server_ops
{
	void		(*send) (void *arg, uint8_t to, const struct wire_locks *m);
	uint64_t	(*last_index) (void *arg);
	/* What the node must have applied for this key to pass certification */
	uint64_t	(*last_conflict) (void *arg, uint8_t node, uint64_t key, uint8_t mode);
	/* Appends a revocation to the log; false if that is not possible now */
	bool		(*revoke) (void *arg, uint8_t node);
};

struct lock_server_options
{
	uint64_t	term;
	uint8_t		id;
	uint32_t	nodes;			/* a bit for each that may hold locks of earlier terms */
	uint32_t	silence_ms;		/* M6 */
	uint32_t	lease_ms;		/* M7 */
};

/* NULL: out of memory.  *now_ms is the driver's clock, which may run slow. */
extern struct lock_server *lock_server_create(const struct lock_server_options *opt, const struct lock_server_ops *ops,
											  void *arg, const uint64_t *now_ms);
extern void lock_server_free(struct lock_server *s);
extern void lock_server_receive(struct lock_server *s, uint8_t from, const struct wire_locks *m);
extern void lock_server_node_down(struct lock_server *s, uint8_t node);
/* M10: no session of that epoch, or of an earlier one, holds a leased lock any more.  Call it before each flush. */
extern void lock_server_node_stopped(struct lock_server *s, uint8_t node, uint32_t epoch);
/* Grants what can be granted, and sends */
extern void lock_server_flush(struct lock_server *s);
extern uint64_t lock_server_next_due(const struct lock_server *s);

/* M7.  If the first returns true, ask a majority whether we still lead, and call the second with the result. */
extern bool lock_server_begin_confirm(struct lock_server *s);
extern void lock_server_confirmed(struct lock_server *s, bool ok);

/* ---- fences (lock_fence.c) ---- */

/* false: refused */
extern bool lock_fence_tables(struct lock_server *s, uint8_t node, const struct wire_fence *m);

/* ---- proposals (lock_entry.c); keys are the entry's ---- */

enum lock_obstacle
{
	LOCK_OBSTACLE_NONE,
	LOCK_OBSTACLE_COVER,		/* is being recalled: propose again */
	LOCK_OBSTACLE_ROW			/* wait for *key */
};

/* The node that has fenced one of its tables, which is *key; else 0 */
extern uint8_t lock_entry_fenced_by(struct lock_server *s, const struct wire_entry *e, const struct cert_key *keys,
									uint64_t *key);
/* M8 */
extern enum lock_obstacle lock_entry_obstacle(struct lock_server *s, const struct wire_entry *e,
											  const struct cert_key *keys, uint64_t *key);
/* M4 */
extern void lock_entry_appended(struct lock_server *s, const struct wire_entry *e, const struct cert_key *keys);

#endif							/* LOCK_SERVER_H */
