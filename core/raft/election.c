/*-------------------------------------------------------------------------
 *
 * election.c
 *		Pre-vote, votes, change of role (dissertation 3.4, 4.2.3, 9.6).
 *
 * Two ways lead to an election.  The timer: nothing heard from a leader for
 * T..1.5T, so that a new one is at work within 2T.  The link: the leader's
 * connection was closed, then the pre-vote begins after a few milliseconds, and
 * those whose own link is closed as well do not hold it up.  Either way nobody
 * raises its term before a majority said that it would vote for it.
 *
 * Repeated attempts wait longer each time, from a few milliseconds up to T: a
 * split vote, or a pre-vote that arrived before its receiver saw the link
 * close, costs milliseconds, and a node that is cut off does not chatter.
 *
 * Logs differ by what a leader sends late to those it does not need.  A member
 * that refuses a pre-vote for no other reason need not wait for its own timer:
 * the first timer of all ends the silence, whoever has the longest log.
 *
 * A referee waits longer than the others, so that a member with data wins
 * where it can.
 *
 *-------------------------------------------------------------------------
 */
#include <string.h>

#include "raft_internal.h"

#define MAX_BACKOFF_SHIFT	16

static inline uint32_t
bit(uint8_t id)
{
	return UINT32_C(1) << id;
}

/* A short delay that members are unlikely to choose alike */
static uint64_t
short_delay(struct raft *r, unsigned attempts)
{
	const uint64_t longest = r->opt.election_timeout_ms;
	const unsigned shift = attempts < MAX_BACKOFF_SHIFT ? attempts : MAX_BACKOFF_SHIFT;
	const uint64_t base = raft_min((1 + longest / 64) << shift, longest);

	return base + raft_random(r, base + 1);
}

static uint64_t
referee_handicap(const struct raft *r, uint64_t delay_ms)
{
	return raft_kind_in(&r->config, r->opt.id) == RAFT_REFEREE ? delay_ms : 0;
}

void
raft_reset_election_timer(struct raft *r, uint64_t now_ms)
{
	const uint64_t timeout_ms = r->opt.election_timeout_ms;

	r->election_due_ms = now_ms + timeout_ms + raft_random(r, timeout_ms / 2 + 1) +
		referee_handicap(r, timeout_ms);
}

/* From when it is known that the leader has gone */
static uint64_t
first_delay(struct raft *r)
{
	return raft_random(r, 2 + r->opt.election_timeout_ms / 64) +
		referee_handicap(r, 2 * (uint64_t) r->opt.heartbeat_ms);
}

/* The leader's connection was closed, or a rival has deposed it */
void
raft_leader_lost(struct raft *r, uint64_t now_ms)
{
	r->leader = 0;
	r->attempts = 0;
	r->election_due_ms = now_ms + first_delay(r);
}

void
raft_become_follower(struct raft *r, uint64_t term, uint8_t leader, uint64_t now_ms,
					 struct raft_output *out)
{
	if (r->role == RAFT_LEADER)
	{
		raft_fail_reads(r, out);
		raft_end_transfer(r);
		raft_reset_election_timer(r, now_ms);
	}
	if (term != r->term)
	{
		r->term = term;
		r->vote = 0;

		/* Not even the committed part is sure to agree with the next leader's log (H2) */
		r->verified = 0;
#ifdef MUTATE_HISTORY_ASSUMED
		r->verified = r->commit;
#endif
		r->conflict_index = 0;
#ifndef MUTATE_COMMIT_IF_OUTLIVES_TERM
		r->commit_if = 0;
#endif
		r->ack_pending = false;
		r->ack_round = 0;
		r->answered_round = 0;
		r->rejected_index = 0;
		r->rejected_term = 0;
	}
	r->role = RAFT_FOLLOWER;
	r->leader = leader;
}

static void
become_leader(struct raft *r, uint64_t now_ms, struct raft_output *out)
{
	r->role = RAFT_LEADER;
	r->leader = r->opt.id;
	r->attempts = 0;
	r->round = 1;
	r->round_sent = false;
	r->heartbeat_due_ms = now_ms + r->opt.heartbeat_ms;
	r->quorum_heard_ms = now_ms;
	r->handover_retry_ms = now_ms;
	r->n_reads = 0;
	r->ack_pending = false;
	raft_end_transfer(r);
	for (unsigned id = 1; id <= RAFT_MAX_MEMBERS; id++)
		raft_progress_reset(r, (uint8_t) id, now_ms);

	/* 5.4.2 of the paper: older terms' entries are committed through this one */
	memset(&out->internal_entry, 0, sizeof(out->internal_entry));
	out->internal_entry.term = r->term;
	out->internal_entry.type = RAFT_ENTRY_NOOP;
	out->append_first = r->last_index + 1;
	out->append = &out->internal_entry;
	out->n_append = 1;
	r->last_index++;
	r->last_term = r->term;
	r->term_start = r->last_index;
}

/* ---- the candidate's side ---- */

void
raft_ask_for_vote(struct raft *r, uint8_t to, struct raft_output *out)
{
	struct raft_msg msg;

	if (!raft_is_voter(r, to) || to == r->opt.id || (r->votes & bit(to)) != 0)
		return;
	memset(&msg, 0, sizeof(msg));
	if (r->role == RAFT_PRECANDIDATE)
	{
		msg.type = RAFT_MSG_PREVOTE;
		msg.term = r->term + 1;
	}
	else
	{
		msg.type = RAFT_MSG_VOTE;
		msg.term = r->term;
		msg.transfer = r->transfer_election;
	}
	msg.last_index = r->last_index;
	msg.last_term = r->last_term;
	raft_send(r, out, to, &msg);
}

static void
ask_all(struct raft *r, struct raft_output *out)
{
	for (unsigned i = 0; i < r->config.n; i++)
		raft_ask_for_vote(r, r->config.member[i].id, out);
}

void
raft_start_prevote(struct raft *r, uint64_t now_ms, struct raft_output *out)
{
	/* Promises for the same term stay good; only the others are asked again */
	if (r->role != RAFT_PRECANDIDATE)
		r->votes = bit(r->opt.id);
	r->refusals = 0;
	r->role = RAFT_PRECANDIDATE;
	r->leader = 0;
	r->transfer_election = false;
	r->election_due_ms = now_ms + short_delay(r, r->attempts);
	if (r->attempts < MAX_BACKOFF_SHIFT)
		r->attempts++;
	if (raft_count_voters(r, r->votes) >= raft_quorum_size(r))
		raft_start_election(r, false, now_ms, out);
	else
		ask_all(r, out);
}

void
raft_start_election(struct raft *r, bool transfer, uint64_t now_ms, struct raft_output *out)
{
	raft_become_follower(r, raft_next_term(r), 0, now_ms, out);
	r->role = RAFT_CANDIDATE;
	r->vote = r->opt.id;
	r->votes = bit(r->opt.id);
	r->refusals = 0;
	r->transfer_election = transfer;
	raft_reset_election_timer(r, now_ms);
	if (raft_count_voters(r, r->votes) >= raft_quorum_size(r))
		become_leader(r, now_ms, out);
	else
		ask_all(r, out);
}

/* Are those who may still answer too few? */
static bool
hopeless(const struct raft *r)
{
	uint32_t	possible = r->votes;

	for (uint8_t id = 1; id <= RAFT_MAX_MEMBERS; id++)
		if (r->progress[id].connected && (r->refusals & bit(id)) == 0)
			possible |= bit(id);
	return raft_count_voters(r, possible) < raft_quorum_size(r);
}

void
raft_handle_vote_reply(struct raft *r, const struct raft_msg *msg, uint64_t now_ms,
					   struct raft_output *out)
{
	const bool	prevote = msg->type == RAFT_MSG_PREVOTE_REPLY;
	const unsigned quorum = raft_quorum_size(r);

	if (!raft_is_voter(r, msg->from) ||
		r->role != (prevote ? RAFT_PRECANDIDATE : RAFT_CANDIDATE))
		return;
	if (raft_history_counts_vote(r, msg, now_ms))
	{
		if (msg->term != r->term + (prevote ? 1 : 0))
			return;
		r->votes |= bit(msg->from);
		r->refusals &= ~bit(msg->from);
		if (raft_count_voters(r, r->votes) < quorum)
			return;
		if (prevote)
			raft_start_election(r, false, now_ms, out);
		else
		{
			become_leader(r, now_ms, out);
			raft_maybe_hand_over(r, now_ms, out);
		}
		return;
	}

	r->refusals |= bit(msg->from) & ~r->votes;
	if (!prevote && hopeless(r))
	{
		/* Do not wait for the timer: the vote was split, or we lack entries */
		raft_become_follower(r, r->term, 0, now_ms, out);
		r->election_due_ms = now_ms + short_delay(r, r->attempts);
	}
}

/* ---- the voter's side ---- */

/* Is there a leader that we would rather keep? */
bool
raft_sticky(const struct raft *r, uint64_t now_ms)
{
	if (r->role == RAFT_LEADER)
		return raft_has_quorum(r, now_ms);
	return r->leader != 0 && r->progress[r->leader].connected &&
		now_ms - r->leader_heard_ms < r->opt.election_timeout_ms;
}

/* 3.6.1: is the sender's log at least as complete as ours? */
static bool
log_complete(const struct raft *r, const struct raft_msg *msg)
{
#ifdef MUTATE_VOTE_ANY_LOG
	return true;
#endif
	return msg->last_term > r->last_term ||
		(msg->last_term == r->last_term && msg->last_index >= r->last_index);
}

void
raft_handle_prevote(struct raft *r, const struct raft_msg *msg, uint64_t now_ms,
					struct raft_output *out)
{
	struct raft_msg reply;

	memset(&reply, 0, sizeof(reply));
	reply.type = RAFT_MSG_PREVOTE_REPLY;
	raft_history_describe(r, &reply);
	reply.granted = msg->term > r->term && log_complete(r, msg) && !raft_sticky(r, now_ms);
	reply.term = reply.granted ? msg->term : r->term;
	raft_send(r, out, msg->from, &reply);

	/* Give way to who was faster, but not for long: it may not succeed */
	if (reply.granted && r->role != RAFT_LEADER)
		r->election_due_ms = raft_max(r->election_due_ms, now_ms + short_delay(r, 1));

	/* Once for each silent leader: later it would cut short an election that is under way */
	if (r->role == RAFT_FOLLOWER && r->leader != 0 && !raft_sticky(r, now_ms) && !log_complete(r, msg))
		r->election_due_ms = raft_min(r->election_due_ms, now_ms + first_delay(r));
}

void
raft_handle_vote(struct raft *r, const struct raft_msg *msg, uint64_t now_ms,
				 struct raft_output *out)
{
	struct raft_msg reply;

	memset(&reply, 0, sizeof(reply));
	reply.type = RAFT_MSG_VOTE_REPLY;
	raft_history_describe(r, &reply);
	reply.term = r->term;
	reply.granted = (r->vote == 0 || r->vote == msg->from) && r->leader == 0 &&
		log_complete(r, msg);
#ifdef MUTATE_VOTE_TWICE
	reply.granted = log_complete(r, msg);
#endif
	if (reply.granted)
	{
		r->vote = msg->from;
		r->role = RAFT_FOLLOWER;
		raft_reset_election_timer(r, now_ms);
	}
	raft_send(r, out, msg->from, &reply);
}
