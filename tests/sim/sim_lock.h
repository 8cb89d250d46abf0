/*-------------------------------------------------------------------------
 *
 * sim_lock.h
 *		The lock manager with real consensus and certification, under random schedules.
 *
 *	sim_lock.c			scenarios, faults, and the main loop
 *	sim_lock_node.c		the driver of core/order and of the lock client
 *	sim_lock_session.c	sessions, and a model of their local locks
 *	sim_lock_check.c	what must hold
 *
 *-------------------------------------------------------------------------
 */
#ifndef SIM_LOCK_H
#define SIM_LOCK_H

#define LOCK_MISTAKES

#include "lock/lock_client.h"
#include "order/order.h"
#include "sim.h"

#define NODES			3
#define SESSIONS		3		/* of each node */
#define MAX_CLAIMS		3		/* of each session */
#define ELECTION_MS		60
#define HEARTBEAT_MS	15

struct scenario
{
	const char *name;
	bool		one_node;
	bool		handovers;
	bool		unlocked_writers;
	bool		cancels;
	bool		failures;		/* partitions, lost messages, pauses and crashes */
	bool		stopped_clocks; /* leases never end by themselves */
	bool		goodbyes;		/* the only failures are those of restart_or_isolate() */
};

struct claim
{
	struct lock_claim lock;		/* with LOCK_WHOLE, the key is the row that is written under it */
	lock_handle handle;			/* 0 for an unlocked writer */
	bool		held;			/* the local lock, too */
	bool		contested;		/* another node has had a conflicting claim during its life */
	bool		deadlocked;		/* it has been part of a cycle */
	uint64_t	seen;			/* applied when it read what the lock protects */
	uint64_t	since_ms;
};

/* A session from its first lock to its last release; also the payload of its entries */
struct job
{
	uint64_t	id;				/* 0: none */
	bool		locking;
	unsigned	n;
	struct claim claim[MAX_CLAIMS];
};

struct session
{
	struct node *node;
	uint16_t	owner;
	struct job	job;
	unsigned	to_take;
	uint64_t	ticket;			/* of its proposal; 0: there is none */
	bool		must_end;
};

struct node
{
	uint8_t		id;
	uint32_t	epoch;
	struct sim_disk disk;
	struct order *order;
	struct lock_client *client;
	struct lock_client_ops client_ops;
	uint64_t	applied;
	uint64_t	paused_until_ms;
	uint64_t	applies_from_ms;
	uint64_t	orphans;		/* serial numbers, as for lock_keep() */
	uint64_t	settled;
	uint64_t	settles_at;
};

struct counts
{
	unsigned long commits;
	unsigned long asked;
	unsigned long covered;
	unsigned long refused;
	unsigned long deadlocks;
	unsigned long conflicts;
	unsigned long terminated;
};

struct world
{
	uint64_t	seed;
	const struct scenario *scenario;
	struct sim_rng rng;
	struct sim_queue queue;
	struct sim_net net;
	struct sim_arena arena;
	uint64_t	now_ms;
	uint64_t	serial;
	unsigned	jobs_left;
	unsigned	first_space;
	unsigned	last_space;
	unsigned	keys;
	uint8_t		busy_node;		/* 0: all */
	uint64_t	committed;
	struct node node[NODES + 1];
	struct session session[NODES * SESSIONS];
};

extern struct world world;
extern struct counts counts;

#define EACH_NODE(n)		for (struct node *n = world.node + 1; (n) <= world.node + NODES; (n)++)
#define EACH_SESSION(s)		for (struct session *s = world.session; (s) < &world.session[(size_t) NODES * SESSIONS]; (s)++)
#define EACH_CLAIM(c, job)	for (struct claim *c = (job).claim; (c) < (job).claim + (job).n; (c)++)

static inline bool
chance(unsigned per_thousand)
{
	return sim_chance(&world.rng, per_thousand);
}

_Noreturn extern void violation(const char *what);

extern void node_start(struct node *n);
extern void node_stop(struct node *n);
extern void node_receive(const struct sim_event *event);
extern void node_step(struct node *n);
/* false: it is not a session's transaction */
extern bool node_read_job(const struct node *n, uint64_t index, struct job *job, uint64_t *ticket);

extern void session_step(struct session *s);
extern void session_committed(struct session *s);
extern void session_rejected(struct session *s);
extern enum lock_state claim_state(const struct session *s, const struct claim *c);
extern bool claims_clash(const struct claim *a, const struct claim *b, bool across_nodes);
extern bool waits_for(struct session *s, struct session *other);
extern bool is_in_cycle(struct session *s, bool local_only);

extern void note_contest(struct session *s, struct claim *c);
extern void check_exclusion(struct session *s, const struct claim *c);
extern void check_commit(const struct node *n, uint64_t index);

#endif							/* SIM_LOCK_H */
