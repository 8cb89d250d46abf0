/*-------------------------------------------------------------------------
 *
 * raft.h
 *		Consensus: leader election, log replication, membership.
 *
 * A pure function of (state, event, time).  The core does no I/O, reads no
 * clock and allocates nothing: the caller ("the driver") feeds it events and
 * carries out what a step puts into struct raft_output.  The same object code
 * runs in the PostgreSQL extension, in the referee and in the simulator.
 *
 * What the driver owes (the safety proof leans on every line):
 *
 * D1. After each call that takes a raft_output, act on it before the next
 *	   call, in this order:
 *	   a. hard_state_changed: make (term, vote) durable;
 *	   b. truncate_from: drop every log entry at or above that index;
 *	   c. append: put the entries into the log (visible to raft_log_ops at
 *		  once; durable later);
 *	   d. send msg[].
 * D2. When log entries have become durable, call raft_persisted() with the
 *	   last durable index.  Never report an index whose present entry is not on
 *	   disk (a sync begun before a truncation says nothing above it).
 * D3. If anything in a or c, a sync, or reading the log fails: call raft_stop()
 *	   and never ack again until restart.  Closing the links then lets the
 *	   others elect at once instead of after a timeout.
 * D4. raft_next_send()/raft_sent() are called after each step until there is
 *	   nothing to send: a leader sends before its own sync.
 * D5. Time (now_ms) never goes backwards.
 * D6. Serve clients only while raft_history_confirmed().  When diverged_from is
 *	   set, call raft_stop(), and never start on the same data again.
 *
 * Invariants the core keeps (checked by tests/sim at every step):
 * R1. at most one leader per term; R2. log matching; R3. leader completeness;
 * R4. commit never covers an entry that is not durable here; R5. only entries
 * of the leader's own term are committed by counting (Raft, 5.4.2); R6. an
 * (index, term) pair is never reused for another entry; R7. a follower may know
 * of a commit before its leader (raft_commit_if()), but no read misses it.
 *
 * Source: D. Ongaro, "Consensus: Bridging Theory and Practice", 2014; section
 * numbers in the sources refer to it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef RAFT_H
#define RAFT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define RAFT_MAX_MEMBERS	16	/* ids are 1..16 */
#define RAFT_MAX_READS		64	/* read requests waiting for a quorum round */

enum raft_role
{
	RAFT_FOLLOWER,
	RAFT_PRECANDIDATE,
	RAFT_CANDIDATE,
	RAFT_LEADER,
	RAFT_STOPPED				/* raft_stop() was called; ignores everything */
};

enum raft_member_kind
{
	RAFT_VOTER = 1,
	RAFT_LEARNER = 2,			/* receives the log, does not vote */
	RAFT_REFEREE = 3			/* votes and stores the log, hands leadership on */
};

enum raft_entry_type
{
	RAFT_ENTRY_NOOP = 0,		/* first entry of every term; no payload */
	RAFT_ENTRY_CONFIG = 1,		/* payload: raft_config_encode() + driver's bytes */
	RAFT_ENTRY_DATA = 2			/* payload is the driver's */
};

enum raft_error
{
	RAFT_OK = 0,
	RAFT_NOT_LEADER,
	RAFT_TRANSFERRING,			/* leadership is being handed over */
	RAFT_BUSY,					/* a membership change or transfer is under way */
	RAFT_BAD_ARGUMENT,
	RAFT_FULL					/* too many reads outstanding */
};

struct raft_config
{
	unsigned	n;
	struct
	{
		uint8_t		id;			/* 1..RAFT_MAX_MEMBERS */
		uint8_t		kind;		/* enum raft_member_kind */
	}			member[RAFT_MAX_MEMBERS];
};

struct raft_entry
{
	uint64_t	term;
	uint8_t		type;			/* enum raft_entry_type */
	uint32_t	len;			/* bytes in data */
	const void *data;			/* owned by the caller, read during the call only */
};

enum raft_msg_type
{
	RAFT_MSG_PREVOTE = 1,
	RAFT_MSG_PREVOTE_REPLY,
	RAFT_MSG_VOTE,
	RAFT_MSG_VOTE_REPLY,
	RAFT_MSG_APPEND,			/* n_entries = 0: heartbeat or commit push */
	RAFT_MSG_APPEND_REPLY,
	RAFT_MSG_TIMEOUT_NOW,		/* leadership transfer: start an election */
	RAFT_MSG_REBUILD,			/* "what you lack is no longer in my log" */
	RAFT_MSG_COMMIT_IF			/* "committed, once it is on your disk too" */
};

struct raft_msg
{
	uint8_t		type;			/* enum raft_msg_type */
	uint8_t		from;
	uint8_t		to;
	uint64_t	term;

	/* VOTE, PREVOTE: the candidate's log end */
	uint64_t	last_index;
	uint64_t	last_term;
	bool		transfer;		/* sent on behalf of TIMEOUT_NOW */
	bool		granted;		/* *_REPLY */

	/* VOTE_REPLY, PREVOTE_REPLY: term of the voter's entry "commit"; both 0 if not told */
	uint64_t	commit_term;

	/* APPEND */
	uint64_t	prev_index;
	uint64_t	prev_term;
	uint64_t	commit;			/* leader's commit index; COMMIT_IF: the conditional one */
	uint64_t	round;			/* echoed in the reply: check-quorum and reads */
	unsigned	n_entries;
	const struct raft_entry *entries;

	/* APPEND_REPLY */
	bool		success;
	uint64_t	match;			/* success: agrees with the sender's log and is
								 * durable here; failure: term of entry hint */
	uint64_t	hint;			/* failure: leader continues at or below this;
								 * success: not looked at here */

	/* REBUILD */
	uint64_t	first_index;	/* oldest entry that the leader still has */
};

/*
 * What the core may ask about the log.  All answers must reflect every append
 * and truncation done so far.
 */
struct raft_log_ops
{
	/* term of the entry; 0 if unknown or no longer there.  Must also know
	 * the term of first - 1 (0 when first is 1). */
	uint64_t	(*term) (void *log, uint64_t index);
	uint64_t	(*first) (void *log);	/* oldest index kept; last + 1 if empty */
	uint64_t	(*last) (void *log);	/* newest index; 0 if nothing was ever there */
	/* configuration in force at index (the newest CONFIG entry <= index) and
	 * the index of that entry (0 for the bootstrap configuration) */
	bool		(*config_at) (void *log, uint64_t index,
							  struct raft_config *config, uint64_t *config_index);
};

struct raft_options
{
	uint8_t		id;
	uint32_t	election_timeout_ms;	/* a follower waits T..1.5T at random */
	uint32_t	heartbeat_ms;
	uint32_t	max_inflight_bytes;		/* per peer, sent but not acknowledged */
	uint32_t	max_inflight_msgs;
	uint32_t	max_append_bytes;		/* one APPEND message */
	uint64_t	seed;					/* of election timers and term tags; must
										 * differ at every start */
	const struct raft_log_ops *log_ops;
	void	   *log;
};

struct raft_read_result
{
	uint64_t	ctx;			/* as given to raft_read() */
	bool		ok;				/* false: leadership was lost, ask again */
	uint64_t	index;			/* wait until this is applied */
};

#define RAFT_MAX_OUT_MSGS	(3 * RAFT_MAX_MEMBERS)

struct raft_output
{
	bool		hard_state_changed;
	uint64_t	term;
	uint8_t		vote;			/* 0: none */

	uint64_t	truncate_from;	/* 0: nothing */
	uint64_t	append_first;	/* index of append[0] */
	unsigned	n_append;
	const struct raft_entry *append;	/* into the event, or internal_entry */
	struct raft_entry internal_entry;	/* the no-op of a new leader */

	unsigned	n_msg;
	struct raft_msg msg[RAFT_MAX_OUT_MSGS];

	bool		role_changed;
	bool		leader_changed;
	bool		config_changed;
	bool		need_rebuild;	/* leader no longer has what we lack; repeated
								 * until the log is replaced by one that is at
								 * least as complete, see README.md */

	unsigned	n_read;
	struct raft_read_result read[RAFT_MAX_READS];
};

/* What raft_next_send() asks the driver to read from its log */
struct raft_send
{
	uint8_t		to;
	uint64_t	from;			/* first entry wanted */
	uint64_t	upto;			/* last entry there is; from > upto: send none */
	uint32_t	max_bytes;		/* payload budget; at least one entry always fits */
};

#define RAFT_FLIGHTS	64		/* upper bound of max_inflight_msgs */

/*
 * State.  Members are public so that a driver can show them; only the core
 * changes them.
 */
struct raft_progress
{
	uint8_t		id;
	uint64_t	match;			/* highest index known durable there */
	uint64_t	next;			/* next entry to send */
	bool		probing;		/* empty APPENDs only, until one succeeds */
	bool		connected;		/* as told by raft_peer_up/down() */
	bool		rebuild;		/* told to rebuild */
	bool		diverged;		/* its last vote named a committed entry that
								 * differs from one committed here */
	bool		leaving;		/* removed; still gets the log up to its removal */
	uint64_t	leaving_index;	/* entry that removed it */
	uint32_t	inflight_bytes;
	uint32_t	inflight_msgs;
	uint64_t	sent_commit;	/* newest commit index sent that it can use */
	uint64_t	sent_round;		/* 0: send something now */
	uint64_t	commit_if;		/* newest conditional commit index sent */
	uint64_t	acked_round;
	uint64_t	match_round;	/* newest round whose answer had a match not below
								 * what it may have committed by itself */
	uint64_t	short_round;	/* newest one with an APPEND that ended below commit_if */
	uint64_t	last_ack_ms;

	/* 4.2.1: it has caught up when the last stretch took less than T */
	bool		caught_up;
	uint64_t	stretch_end;
	uint64_t	stretch_start_ms;

	/* sizes of the unacknowledged APPENDs: ring of (last index, bytes) */
	struct
	{
		uint64_t	last;
		uint32_t	bytes;
	}			flight[RAFT_FLIGHTS];
	unsigned	flight_head,
				flight_n;
};

struct raft
{
	struct raft_options opt;
	enum raft_role role;
	uint64_t	term;
	uint8_t		vote;
	uint8_t		leader;			/* 0: unknown */
	uint64_t	last_index;
	uint64_t	last_term;
	uint64_t	durable;		/* last index that is on disk here */
	uint64_t	verified;		/* follower: matches the current leader's log */
	uint64_t	commit;
	uint64_t	commit_if;		/* highest conditional commit index of this term: sent
								 * to anybody, or received */
	struct raft_config config;
	uint64_t	config_index;

	uint64_t	election_due_ms;
	uint64_t	heartbeat_due_ms;
	uint64_t	leader_heard_ms;	/* last APPEND of the current leader */
	uint64_t	quorum_heard_ms;	/* leader: last time a majority answered */
	uint64_t	term_start;		/* leader: index of its no-op */
	uint64_t	round;
	bool		round_sent;		/* somebody was sent the present round */
	bool		ack_pending;	/* follower: owes an answer once durable */
	uint64_t	ack_round;
	uint64_t	answered_round; /* follower: newest round it has answered */
	uint64_t	rejected_index; /* follower: last place where the leader's log */
	uint64_t	rejected_term;	/* (this term there) was found to differ */
	uint64_t	conflict_index; /* a committed entry that this term's leader
								 * lacks; 0: none is known (history.c) */
	uint8_t		challenger;		/* leader: who has committed that entry */
	uint64_t	challenge_round;	/* leader: first round after it learned that */
	uint8_t		diverged_from;	/* member that proved to have another history */
	uint64_t	yield_until_ms; /* votes that cannot be checked do not count before */
	bool		tag_terms;		/* see raft_tag_terms() */
	unsigned	attempts;		/* elections since a leader was heard */
	uint64_t	rng;
	uint32_t	votes;			/* bit per id */
	uint32_t	refusals;		/* bit per id */
	bool		transfer_election;	/* this election follows TIMEOUT_NOW */
	uint8_t		transfer_to;
	uint64_t	transfer_due_ms;
	bool		timeout_now_sent;
	uint64_t	handover_retry_ms;	/* leader that should not lead: try again then */

	struct raft_progress progress[RAFT_MAX_MEMBERS + 1];	/* by id */

	unsigned	n_reads;
	struct
	{
		uint64_t	ctx;
		uint64_t	round;
		uint64_t	index;
		uint64_t	commit_if;	/* when it was asked */
	}			reads[RAFT_MAX_READS];
};

/*
 * Start from stored state.  (term, vote) are as last made durable, the log as
 * log_ops tells; the whole log must be durable.  known_commit may be 0, or a
 * commit index that this node has recorded durably.  RAFT_BAD_ARGUMENT: the
 * options make no sense, or the log ends before known_commit (it lost entries).
 */
extern enum raft_error raft_init(struct raft *r, const struct raft_options *opt,
								 uint64_t term, uint8_t vote,
								 uint64_t known_commit, uint64_t now_ms);

/*
 * Make the terms of this member's elections unique (history.c, H1).  Off after
 * raft_init(); but the successors of a tagged term are always tagged.
 */
extern void raft_tag_terms(struct raft *r, bool on);
/* A term without its tag, for display: it increases by one with each election */
extern uint64_t raft_term_number(uint64_t term);
/* Is there a leader whose log is known to contain all that is committed here? */
extern bool raft_history_confirmed(const struct raft *r);
/* A working member outside of our configuration has committed this entry (H5) */
extern void raft_history_challenge(struct raft *r, uint8_t from, uint64_t index, uint64_t term);

/* Events */
extern void raft_tick(struct raft *r, uint64_t now_ms, struct raft_output *out);
extern void raft_recv(struct raft *r, const struct raft_msg *msg, uint64_t now_ms,
					  struct raft_output *out);
extern void raft_persisted(struct raft *r, uint64_t durable_index, uint64_t now_ms,
						   struct raft_output *out);
/* The connection to a peer came up, or was closed by the other end.  The loss
 * of the leader's connection starts an election at once (pre-vote first). */
extern void raft_peer_up(struct raft *r, uint8_t id, uint64_t now_ms, struct raft_output *out);
extern void raft_peer_down(struct raft *r, uint8_t id, uint64_t now_ms, struct raft_output *out);
/* The disk failed.  Final; outstanding reads get no answer. */
extern void raft_stop(struct raft *r);

/*
 * Leader: give n entries (type and payload set; term is filled in) their place
 * in the log.  On RAFT_OK they got indexes *first .. *first + n - 1 and the
 * driver appends them itself; out carries no append for them.
 */
extern enum raft_error raft_propose(struct raft *r, struct raft_entry *entries, unsigned n,
									uint64_t now_ms, uint64_t *first, struct raft_output *out);

/*
 * Leader: propose a new configuration that differs from the current one in at
 * most one member (added as a learner, removed, or changed kind).  entry->data
 * must begin with raft_config_encode()'s bytes for it; the driver appends the
 * entry as after raft_propose().  A learner becomes a voter or referee only
 * when it has caught up (RAFT_BUSY otherwise).  A leader that removed or
 * demoted itself hands over once that is committed.
 */
extern enum raft_error raft_change(struct raft *r, struct raft_entry *entry,
								   uint64_t now_ms, uint64_t *index, struct raft_output *out);

/* Leader: hand over to this voter.  Proposals are refused until it has taken
 * over, or election_timeout_ms has passed. */
extern enum raft_error raft_transfer(struct raft *r, uint8_t to, uint64_t now_ms,
									 struct raft_output *out);

/* Leader: linearizable read (6.4): answers in out->read[] of some later call */
extern enum raft_error raft_read(struct raft *r, uint64_t ctx, uint64_t now_ms,
								 struct raft_output *out);

/*
 * Leader: the same without a round, for a member that has asked in this term, after
 * its reads began.  It had voted for no later leader then, nor has this one now;
 * that is enough where the two are a majority.  false: use raft_read().
 */
extern bool raft_read_for(const struct raft *r, uint8_t asker, uint64_t *index);

/*
 * Is there something to send to this peer now (entries within the window, a
 * heartbeat that is due, or a commit index it has not heard of)?  The driver
 * reads entries send->from .. send->upto within send->max_bytes and calls
 * raft_sent(), which fills *msg (all but msg->entries' payload: the driver
 * sets entries/n_entries) and accounts for it.  No other call comes between;
 * n is at least 1 if entries were wanted.
 */
extern bool raft_next_send(struct raft *r, uint8_t peer, struct raft_send *send);
extern void raft_sent(struct raft *r, const struct raft_send *send,
					  const struct raft_entry *entries, unsigned n, struct raft_msg *msg);

/*
 * Leader: somebody at this peer waits for the entry "awaited".  true: the peer's
 * disk is all that a majority lacks for it, and *msg, a COMMIT_IF, tells it so.
 * It then commits a round trip before the leader could tell it to.  The driver is
 * free never to ask; it must not for a peer that does not know the message.
 */
extern bool raft_commit_if(struct raft *r, uint8_t peer, uint64_t awaited, struct raft_msg *msg);

/* When raft_tick() wants to be called next, absolute ms */
extern uint64_t raft_next_due(const struct raft *r);

/* Inspection */
extern uint64_t raft_commit(const struct raft *r);	/* committed and durable here */
extern bool raft_is_voter(const struct raft *r, uint8_t id);
extern bool raft_has_quorum(const struct raft *r, uint64_t now_ms); /* leader heard a
																	 * majority, or follower
																	 * heard the leader,
																	 * within T */

/* Config payload: n, then n x (id, kind).  Returns bytes written / read; 0 on
 * malformed or too short input. */
extern size_t raft_config_encode(const struct raft_config *config, void *buf, size_t size);
extern size_t raft_config_decode(struct raft_config *config, const void *buf, size_t len);

#endif							/* RAFT_H */
