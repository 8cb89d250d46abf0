/*-------------------------------------------------------------------------
 *
 * sim_raft.h
 *		A cluster of Raft members in virtual time.
 *
 *		sim_raft.c			arguments, one run after the other
 *		sim_raft_node.c		one member's driver: what the consensus worker does
 *		sim_raft_world.c	the loop, links, clients, healing, liveness
 *		sim_raft_fault.c	what goes wrong, and membership changes
 *		sim_raft_check.c	what must always hold
 *		sim_raft_restore.c	disks that are restored from snapshots
 *		sim_raft_script.c	fixed stories that once went wrong somewhere
 *
 *-------------------------------------------------------------------------
 */
#ifndef SIM_RAFT_H
#define SIM_RAFT_H

#include <stdarg.h>

#include "sim.h"

enum sim_event_kind
{
	EV_TIMER,
	EV_DELIVER,
	EV_SYNCED,					/* number: operations that were under way */
	EV_APPLY,
	EV_LINK_DOWN,				/* node notices that the link to other is closed */
	EV_RECONNECT,				/* node and other try to connect */
	EV_RESTART,
	EV_RESUME,
	EV_FAULT,
	EV_CLIENT
};

struct packet
{
	struct sim_packet net;
	struct raft_msg msg;
	struct raft_entry entry[];	/* of msg */
};

enum node_state
{
	NODE_ABSENT,				/* never started, or switched off */
	NODE_UP,
	NODE_DOWN,					/* will come back with what is on its disk */
	NODE_BROKEN					/* its log is lost; needs a peer's copy */
};

struct node
{
	int			id;
	enum node_state state;
	bool		paused;
	bool		disk_failed;	/* raft_stop() was called; up, but useless */
	unsigned	life;			/* raised by crashes: older events are void */
	struct raft raft;
	struct raft_output out;
	struct sim_disk disk;
	bool		sync_running;
	uint64_t	sync_us;		/* how slow its disk is */
	uint64_t	applied;
	uint64_t	applied_durable;
	bool		apply_scheduled;
	uint64_t	timer_us;		/* earliest timer event that is queued */
	unsigned	crash_in;		/* crash at the n-th point from here; 0: no */
	unsigned	fail_in;		/* disk error likewise */
	uint64_t	lost_index;		/* BROKEN: end of the log that it has lost */
	uint64_t	lost_term;
	bool		linked[SIM_MAX_NODES + 1];	/* as this node sees it */

	/* clock: local time = offset + virtual time * rate */
	uint64_t	offset_ms;
	unsigned	rate_ppm;		/* 1000000: exact */

	/* events that came while paused */
	struct sim_event *held;
	size_t		n_held;
	size_t		held_size;

	/* for the checks */
	uint64_t	seen_commit;	/* raft_commit() that was checked */
	uint64_t	seen_counted;	/* raft.commit of a leader that was checked */
	enum raft_role seen_role;
	uint64_t	seen_term;
};

/* What was seen committed at an index, once and for all */
struct ledger_line
{
	uint64_t	term;
	uint64_t	print;			/* of type and payload */
	uint64_t	seen_in;		/* term of the member where it was first seen */
};

/* Entries by (index, term): log matching.  Index 0 has the term's leader in print. */
struct known_entry
{
	uint64_t	index;
	uint64_t	term;
	uint64_t	prev_term;
	uint64_t	print;
	uint32_t	run;			/* slot is in use if this is the present run */
};

/* How a run goes wrong: weights and chances, drawn from the seed */
struct profile
{
	unsigned	n_nodes;
	unsigned	n_spares;
	bool		referee;
	uint32_t	timeout_ms;
	uint64_t	fault_every_us;
	uint64_t	client_every_us;
	uint64_t	down_us;		/* longest time until a restart */
	unsigned	weight[16];		/* by enum fault */
	unsigned	unnoticed;		/* per thousand: a closed link shows only later */
	bool		trims;
	unsigned	tagging;		/* per thousand: a member that starts tags its terms */
	unsigned	awaited;		/* per thousand: a leader tries COMMIT_IF */
};

struct world
{
	uint64_t	seed;
	struct sim_rng rng;
	struct sim_queue queue;
	struct sim_arena arena;
	struct sim_net net;
	struct profile profile;
	uint64_t	now_us;
	unsigned	n_nodes;		/* spares included */
	struct node node[SIM_MAX_NODES + 1];
	struct raft_config first_config;
	bool		healed;			/* no more faults */
	bool		quiet;			/* no more clients */
	bool		new_leader;		/* somebody has just been elected */
	bool		restores;		/* a run of sim_raft_restore.c */
	bool		restored;		/* ... and commits may have been lost by now */
	bool		scripted;		/* nothing happens by itself */
	bool		reconnecting[SIM_MAX_NODES + 1][SIM_MAX_NODES + 1];
	uint64_t	next_id;		/* payload of the next proposal */
	uint64_t	n_acked;
	uint64_t	n_first_on_follower;	/* commits that no leader knew of yet */
	uint64_t	n_reads;
	uint64_t	n_elections;
	uint64_t	n_changes;
	uint64_t	n_transfers;
	uint64_t	n_rebuilds;
	uint64_t	n_restarts;
	uint64_t	n_diverged;

	struct ledger_line *ledger; /* [index], from 1 */
	size_t		ledger_size;
	uint64_t	ledger_last;
	struct known_entry *known;
	size_t		known_slots;	/* a power of two */
	size_t		n_known;
	uint32_t	run;

	/* reads that were asked: ctx is the position here */
	uint64_t   *read_floor;
	size_t		read_size;

	bool		trace;
	bool		failed;
	char		failure[512];
};

/* sim_raft.c */
extern void trace(struct world *w, const char *format,...) __attribute__((format(printf, 2, 3)));
extern void fail(struct world *w, const char *format,...) __attribute__((format(printf, 2, 3)));

/* sim_raft_world.c */
extern void world_init(struct world *w, uint64_t seed, unsigned n_nodes);
extern void world_clear(struct world *w);
extern void world_run(struct world *w, uint64_t steps);
extern bool world_step(struct world *w);	/* false: nothing left to do */
extern void world_dispatch(struct world *w, const struct sim_event *ev);
extern void world_close_links(struct world *w, int node, bool noticed);
extern void world_close_link(struct world *w, int a, int b, bool noticed);
extern struct node *world_leader(struct world *w);
extern uint8_t world_kind(const struct node *n, int id);

/* sim_raft_node.c */
extern uint64_t node_now_ms(const struct world *w, const struct node *n);
extern bool node_runs(const struct node *n);
extern void node_start(struct world *w, struct node *n);
extern void node_crash(struct world *w, struct node *n);
extern void node_break(struct world *w, struct node *n);
extern bool node_rebuild(struct world *w, struct node *n);
extern void node_timer(struct world *w, struct node *n);
extern void node_receive(struct world *w, struct node *n, struct packet *p);
extern void node_sync(struct world *w, struct node *n, uint64_t n_ops);
extern void node_apply(struct world *w, struct node *n);
extern void node_link_up(struct world *w, struct node *n, int other);
extern void node_link_down(struct world *w, struct node *n, int other);
extern bool node_propose(struct world *w, struct node *n, unsigned count);
extern bool node_change(struct world *w, struct node *n, const struct raft_config *config);
extern enum raft_error node_transfer(struct world *w, struct node *n, int to);
extern void node_read(struct world *w, struct node *n);

/* sim_raft_fault.c */
extern void fault_profile(struct world *w);
extern void fault_strike(struct world *w);
extern void fault_new_leader(struct world *w);

/* sim_raft_check.c */
extern void check_append(struct world *w, const struct node *n, uint64_t first,
						 const struct raft_entry *entries, unsigned count);
extern struct known_entry *check_known_entry(struct world *w, uint64_t index, uint64_t term);
extern void check_step(struct world *w, struct node *n);
extern void check_message(struct world *w, const struct node *n, const struct raft_msg *msg);
extern void check_start(struct world *w, struct node *n);

/* sim_raft_restore.c */
extern void restore_run(struct world *w);
extern void restore_check(struct world *w, struct node *n);

/* sim_raft_script.c */
extern unsigned run_scripts(bool verbose);	/* returns how many failed */

#endif							/* SIM_RAFT_H */
