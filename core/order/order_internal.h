/*-------------------------------------------------------------------------
 *
 * order_internal.h
 *		Shared by the files of core/order; nobody else includes it.
 *
 *	order.c			life, messages in, raft_output out, decided(), status
 *	order_origin.c	this member's own proposals and tickets
 *	order_leader.c	proposals of all members while this one leads
 *	order_table.c	keeps the certification table in step with the log
 *	order_read.c	strong reads
 *	order_lease.c	leased reads
 *	order_lock.c	the lock server while this member leads, and its messages
 *
 * Callbacks happen at the end of a step or in a flush, when no pointer into
 * growing state is held: the driver may call order_submit(), order_read(),
 * order_trial() and the inspection functions from them, nothing else.
 *
 *-------------------------------------------------------------------------
 */
#ifndef ORDER_INTERNAL_H
#define ORDER_INTERNAL_H

#include "../lock/lock_server.h"
#include "../serial/marks.h"
#include "order.h"
#include "roster.h"

/* Work done in one flush before the driver gets to its other duties */
#define ORDER_DECIDE_ENTRIES	4096
#define ORDER_DECIDE_BYTES		(4 * 1024 * 1024)
#define ORDER_SEND_MESSAGES		256

/* How much of the log is certified against after a restart */
#define ORDER_TABLE_ENTRIES		20000

/* Large transactions under way at once, as seen by a leader */
#define ORDER_MAX_LARGE			65536

/* Entries of one member that a leader watches on their way; with more at once it gets everything
 * at once */
#define ORDER_OWN				64

/* Pause of an origin whose proposal was handed back during a hand-over */
#define ORDER_RETRY_PAUSE_MS	10

/* ---- origin ---- */

/* A proposal that the leader has not acknowledged */
struct order_item
{
	struct order_item *next;
	uint64_t	seq;			/* 0: not yet sent in this term */
	uint64_t	ticket;
	uint32_t	attempt;
	uint32_t	len;
	bool		internal;		/* the EPOCH entry */
	uint8_t		data[];
};

/* A ticket without an answer */
struct order_ticket
{
	struct order_ticket *next;
	uint64_t	number;
	uint64_t	term;			/* its proposals went to the leader of this term */
	uint32_t	attempt;
	bool		proposed;		/* not only fragments of it */
};

struct order_tickets
{
	struct order_ticket **bucket;
	size_t		n_buckets;		/* power of two */
	size_t		n;
};

enum order_epoch_state
{
	ORDER_EPOCH_NEEDED,
	ORDER_EPOCH_QUEUED,
	ORDER_EPOCH_DECIDED
};

struct order_origin
{
	uint64_t	term;			/* of the queue below; 0: never saw a leader */
	uint8_t		leader;
	uint64_t	next_seq;
	uint64_t	acked_seq;
	struct order_item *head,
			   *tail;
	struct order_item *unsent;	/* first one to send */
	size_t		bytes;			/* in the queue */
	uint64_t	progress_ms;	/* last acknowledgement, or first send since idle */
	uint64_t	pause_until_ms;
	enum order_epoch_state epoch_state;
	uint64_t	epoch_number;	/* of the newest EPOCH entry: tells them apart */
	uint64_t	settled_below;	/* for the next one: order_locks_lost() */
	struct order_tickets tickets;
	struct order_ticket *lost;	/* taken out of tickets, RETRY not yet told */
};

/* ---- leader ---- */

/* What the leader knows of one origin; valid in one term only */
struct order_proposer
{
	uint64_t	term;
	uint32_t	epoch;
	uint64_t	last_seq;
	uint64_t	opening;		/* number of the EPOCH entry with seq 1, or 0 (L6) */
	bool		ack_due;
	unsigned	n_rejects;
	struct wire_reject reject[WIRE_MAX_REJECTS];	/* by ascending seq */
};

/* Fragments of one large transaction that entered the log in this term */
struct order_large
{
	struct order_large *next;
	struct wire_txid txid;
	uint32_t	attempt;
	uint32_t	count;
	uint64_t	first_fragment;
};

enum order_taken
{
	ORDER_TAKEN,
	ORDER_REFUSED,				/* *reject says why */
	ORDER_NOT_NOW				/* and nothing that follows it, either */
};

/* Whom the leader sends the log to; see order_send.c */
/* S7: the hint of an APPEND_REPLY with success, which is 0 otherwise */
#define ORDER_HINT_UNUSED	1

struct order_receiver
{
	uint64_t	sent_ms;		/* last message with something of the log */
	uint64_t	eager_until_ms; /* S6 */
	bool		unused;			/* S7 */
	/* S5: its entries of which it does not know yet that they are committed */
	uint64_t	own[ORDER_OWN];
	unsigned	own_head;
	unsigned	own_n;
	/* S3: how soon it answers */
	uint64_t	asked_index;	/* 0: no answer is awaited */
	uint64_t	asked_ms;
	uint32_t	answer_us;		/* a running average */
};

struct order_leader
{
	struct order_proposer proposer[RAFT_MAX_MEMBERS + 1];
	struct order_large **bucket;
	size_t		n_buckets;
	size_t		n_large;
	uint64_t	large_term;		/* the table's entries are of this term */
	uint8_t    *copy;			/* a received entry, to be stamped */
	size_t		copy_size;
	struct order_receiver receiver[RAFT_MAX_MEMBERS + 1];
	uint64_t	receiver_term;	/* what is asked was asked in it */
	uint64_t	all_until_ms;	/* S6 */
	/* S7: what is not committed has waited since then; by the indexes of the last flush */
	uint64_t	commit_moved_ms;
	uint64_t	noted_commit;
	uint64_t	noted_last;
	uint64_t	send_due_ms;	/* what waits to be sent (S1 - S4); UINT64_MAX: nothing */
};

/* ---- reads ---- */

/* One of our own, or (leader) a batch that some member asked for */
struct order_read_wait
{
	uint64_t	ctx;
	uint64_t	batch;			/* 0: not yet asked for */
	uint64_t	due_ms;
	uint8_t		from;			/* 0: the lock server of the term in ctx */
	bool		renews;			/* our lease; ctx is when it was asked for */
};

/* A queue of the items from head to n - 1.  Batches and times ascend; those without a batch come last. */
struct order_read_list
{
	struct order_read_wait *item;
	size_t		head;
	size_t		n;
	size_t		size;
};

struct order_reads
{
	struct order_read_list own;
	struct order_read_list served;	/* leader: batches of members */
	uint64_t	next_batch;
	uint64_t	next_round;
	uint64_t	term;			/* own batches were asked for in this term */
	uint8_t		leader;
};

/* ---- leased reads ---- */

/* These values are in the log */
enum order_seat_state
{
	ORDER_SEAT_NONE = 0,
	ORDER_SEAT_HELD = 1,
	ORDER_SEAT_LEAVING = 2,
	ORDER_SEAT_EVICTED = 3
};

struct order_seat
{
	uint32_t	state;			/* enum order_seat_state */
	uint32_t	lease_ms;
};

struct order_roster
{
	uint64_t	index;			/* of its entry */
	unsigned	n;				/* seats */
	struct order_seat seat[RAFT_MAX_MEMBERS + 1];
};

struct order_reader
{
	uint64_t	since;			/* index at which its seat got its state */
	uint64_t	known;			/* the highest that it has reported */
	/* for the leader */
	uint32_t	wanted_ms;
	uint64_t	heard_ms;
	uint64_t	expires_ms;		/* when an evicted seat's last lease has ended; 0: not set */
};

struct order_leases
{
	struct order_roster roster; /* at the decided index */
	struct order_roster logged; /* at the end of the log */
	struct order_reader reader[RAFT_MAX_MEMBERS + 1];
	uint64_t	term;			/* of the readers' wishes */
	uint64_t	known;
	uint64_t	stable;
	/* E8 */
	uint64_t	lag_term;		/* in which known may lag behind the commit index; 0: it may not */
	uint64_t	applied;
	uint64_t	awaited;		/* clients of other nodes wait for entries up to here */
	uint32_t	wanted_ms;
	uint64_t	renewed_ms;		/* when the last answered renewal was asked for */
	uint64_t	renewed_index;	/* its answer, which may not be committed yet */
	uint64_t	involved_until_ms;	/* a recent message has asked for a seat, or said that we have one */
	uint64_t	sent_known;
	uint64_t	sent_stable;
	uint64_t	sent_ms;
	/* when these are due */
	uint64_t	renew_ms;
	uint64_t	send_ms;
	uint64_t	repeat_ms;
	bool		published;
	struct order_lease view;	/* as last published */
};

/* ---- the member ---- */

struct order
{
	struct order_options opt;
	struct order_ops ops;
	void	   *arg;
	uint64_t	now_ms;			/* newest time we were told */

	struct raft raft;
	struct raft_output out;
	bool		stopped;
	bool		needs_rebuild;
	bool		tell_changed;
	bool		had_quorum;
	bool		more;			/* a flush left work over */
	uint64_t	decided;
	uint64_t	decided_term;

	struct cert *cert;
	struct marks *marks;
	uint16_t	n_epochs[RAFT_MAX_MEMBERS + 1]; /* EPOCH entries met, modulo 4096 */
	struct cert_key *keys;		/* scratch */
	size_t		keys_size;

	struct order_peer peer[RAFT_MAX_MEMBERS + 1];
	struct order_local local;
	uint64_t	status_due_ms;
	bool		status_now;
	bool		unused;			/* S7 */
	struct raft_msg last_answer;	/* the last APPEND_REPLY that was sent */

	struct raft_entry *send_entries;	/* scratch, WIRE_MAX_ENTRIES */
	uint8_t    *send_buf;
	size_t		send_size;

	struct order_origin origin;
	struct order_leader leader;
	struct order_reads reads;
	struct order_leases leases;
	struct lock_server *locks;	/* use locks_server() */
	uint64_t	locks_term;
	uint32_t	goodbye[RAFT_MAX_MEMBERS + 1];	/* M10: the epoch that has ended; 0: none */
	uint32_t	decided_epoch[RAFT_MAX_MEMBERS + 1];	/* of each member's last EPOCH entry */
};

/* order.c */
extern void order_carry_out(struct order *o);
extern void order_fail(struct order *o);
extern uint8_t order_leader_id(const struct order *o);
extern bool order_is_member(const struct order *o, uint8_t id);
extern void order_msg_init(const struct order *o, struct wire_msg *m, uint8_t type, uint8_t to);
extern bool order_reserve(void **buf, size_t *size, size_t wanted);

/* order_origin.c */
extern void origin_init(struct order *o);
extern void origin_free(struct order *o);
extern void origin_follow(struct order *o);
extern void origin_link_changed(struct order *o, uint8_t id);
extern void origin_tick(struct order *o);
extern void origin_flush(struct order *o);
extern void origin_receive_ack(struct order *o, uint8_t from, const struct wire_propose_ack *ack);
extern void origin_term_decided(struct order *o, uint64_t term);
extern enum order_decided origin_classify(struct order *o, const struct raft_entry *entry,
										  uint64_t *ticket);
extern uint64_t origin_next_due(const struct order *o);

/* order_leader.c */
extern bool leader_init(struct order *o);
extern void leader_free(struct order *o);
extern void leader_receive_propose(struct order *o, uint8_t from, const struct wire_propose *p);
extern enum order_taken leader_take(struct order *o, uint8_t origin, uint32_t epoch, void *data,
									size_t len, struct wire_reject *reject);
/* Appends an entry of the leader itself, without any check */
extern bool leader_append_own(struct order *o, void *data, size_t len);
extern void leader_flush(struct order *o);

/* order_send.c */
extern void leader_send_log(struct order *o);
extern void leader_heard(struct order *o, const struct raft_msg *answer);
/* S5: the member's client waits for this entry */
extern void leader_note_own(struct order *o, uint8_t id, uint64_t index);
/* S6: this member, or everybody (0), gets the log at once for a while */
extern void leader_send_eagerly(struct order *o, uint8_t id);

/* order_table.c */
extern bool table_load(struct order *o);
extern void table_append(struct order *o, uint64_t index, const struct raft_entry *entry);
extern bool table_keys(struct order *o, const struct wire_entry *e);
extern struct cert_verdict table_check(const struct order *o, const struct wire_entry *e);
extern uint64_t table_newest_of_others(const struct order *o, uint8_t origin, uint64_t hash, uint8_t mode);
extern void table_add(struct order *o, uint64_t index, const struct wire_entry *e);
extern void table_epoch(struct order *o, uint64_t index, const struct wire_entry *e);
extern void table_truncate(struct order *o, uint64_t from);
extern void table_forget(struct order *o);

/* order_read.c */
extern void read_init(struct order *o);
extern void read_free(struct order *o);
extern void read_follow(struct order *o);
extern void read_tick(struct order *o);
extern void read_flush(struct order *o);
/* The next quorum round is to end with locks_confirmed().  false: out of memory. */
extern bool read_confirm_for_locks(struct order *o);
extern void read_result(struct order *o, const struct raft_read_result *result);
extern void read_receive(struct order *o, uint8_t from, const struct wire_read *r);
extern void read_receive_reply(struct order *o, uint8_t from, const struct wire_read *r);
extern uint64_t read_next_due(const struct order *o);
/* A strong read that ends with lease_renewed(), if it succeeds */
extern void read_renew_lease(struct order *o, uint64_t asked_ms, uint64_t now_ms);

/* order_lease.c */
extern void lease_logged(struct order *o, uint64_t index, const struct raft_entry *entry);
/* false: the log cannot be read */
extern bool lease_truncated(struct order *o, uint64_t from);
extern void lease_decided(struct order *o, const struct raft_entry *entry);
/* Leader: logs a roster with seats again, if at least so many entries follow it */
extern void lease_repeat(struct order *o, uint64_t distance);
/* E8, leader: a client of another node waits until this index is stable */
extern void lease_awaited(struct order *o, uint64_t index);
extern void lease_renewed(struct order *o, uint64_t asked_ms, uint64_t index);
extern void lease_receive(struct order *o, uint8_t from, const struct wire_lease *m);
extern void lease_tick(struct order *o);
extern void lease_flush(struct order *o);
extern uint64_t lease_next_due(const struct order *o);

/* order_lock.c */
/* NULL unless this member leads, or when out of memory */
extern struct lock_server *locks_server(struct order *o);
extern void locks_receive(struct order *o, const struct wire_msg *m);
extern void locks_goodbye(struct order *o, uint8_t from, uint32_t epoch);
extern void locks_decided(struct order *o, const struct raft_entry *entry);
extern void locks_peer_down(struct order *o, uint8_t id);
extern void locks_confirmed(struct order *o, uint64_t term, bool ok);
extern void locks_flush(struct order *o);
extern uint64_t locks_next_due(const struct order *o);

#endif							/* ORDER_INTERNAL_H */
