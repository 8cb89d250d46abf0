/*-------------------------------------------------------------------------
 *
 * raft.c
 *		Start, time, links, dispatch of messages, inspection.
 *
 * Every event runs between raft_step_begin() and raft_step_end(); the latter
 * compares the state with what it was and tells the driver what changed.  See
 * raft.h for the contract.
 *
 *-------------------------------------------------------------------------
 */
#include <string.h>

#include "raft_internal.h"

/* The longest election timeout before the first term */
#define FIRST_ELECTION_MS	500

/* ---- steps ---- */

void
raft_step_begin(const struct raft *r, struct raft_output *out, struct raft_before *before)
{
	before->role = r->role;
	before->leader = r->leader;
	before->vote = r->vote;
	before->term = r->term;

	out->truncate_from = 0;
	out->append_first = 0;
	out->n_append = 0;
	out->append = NULL;
	out->n_msg = 0;
	out->config_changed = false;
	out->need_rebuild = false;
	out->n_read = 0;
}

void
raft_step_end(const struct raft *r, struct raft_output *out, const struct raft_before *before)
{
	out->hard_state_changed = r->term != before->term || r->vote != before->vote;
	out->term = r->term;
	out->vote = r->vote;
#ifdef MUTATE_VOTE_NOT_DURABLE
	out->vote = 0;
#endif
	out->role_changed = r->role != before->role;
	out->leader_changed = r->leader != before->leader;
}

/* Fills in sender and receiver; the caller set the rest */
void
raft_send(const struct raft *r, struct raft_output *out, uint8_t to, struct raft_msg *msg)
{
	if (out->n_msg >= RAFT_MAX_OUT_MSGS)
		return;					/* as if lost on the way */
	msg->from = r->opt.id;
	msg->to = to;
	out->msg[out->n_msg++] = *msg;
}

/* Uniform in 0 .. below - 1 (splitmix64) */
uint64_t
raft_random(struct raft *r, uint64_t below)
{
	uint64_t	z = (r->rng += UINT64_C(0x9E3779B97F4A7C15));

	z = (z ^ (z >> 30)) * UINT64_C(0xBF58476D1CE4E5B9);
	z = (z ^ (z >> 27)) * UINT64_C(0x94D049BB133111EB);
	z ^= z >> 31;
	return below == 0 ? 0 : z % below;
}

/* ---- start and stop ---- */

static bool
options_sane(const struct raft_options *opt)
{
	return raft_valid_id(opt->id) &&
		opt->heartbeat_ms > 0 && opt->heartbeat_ms < opt->election_timeout_ms &&
		opt->max_inflight_bytes > 0 && opt->max_inflight_msgs > 0 && opt->max_append_bytes > 0 &&
		opt->log_ops != NULL && opt->log_ops->term != NULL && opt->log_ops->first != NULL &&
		opt->log_ops->last != NULL && opt->log_ops->config_at != NULL;
}

enum raft_error
raft_init(struct raft *r, const struct raft_options *opt, uint64_t term, uint8_t vote,
		  uint64_t known_commit, uint64_t now_ms)
{
	uint64_t	first;

	memset(r, 0, sizeof(*r));
	r->role = RAFT_STOPPED;
	if (!options_sane(opt) || vote > RAFT_MAX_MEMBERS)
		return RAFT_BAD_ARGUMENT;
	r->opt = *opt;
	if (r->opt.max_inflight_msgs > RAFT_FLIGHTS)
		r->opt.max_inflight_msgs = RAFT_FLIGHTS;
	r->rng = opt->seed ^ ((uint64_t) opt->id << 56);
	r->term = term;
	r->vote = vote;

	r->last_index = opt->log_ops->last(opt->log);
	r->last_term = raft_log_term(r, r->last_index);
	r->durable = r->last_index;
	first = raft_log_first(r);
	if (first == 0 || first > r->last_index + 1)
		return RAFT_BAD_ARGUMENT;

	/* What was forgotten at the log's beginning had been committed */
	r->commit = raft_max(known_commit, first - 1);
	if (r->commit > r->last_index)
		return RAFT_BAD_ARGUMENT;

	/* A rebuilt member's log may begin in a term that it never heard of */
	if (r->last_term > r->term)
	{
		r->term = r->last_term;
		r->vote = 0;
	}

	for (unsigned id = 1; id <= RAFT_MAX_MEMBERS; id++)
		r->progress[id].id = (uint8_t) id;
	if (!opt->log_ops->config_at(opt->log, r->last_index, &r->config, &r->config_index) ||
		r->config.n > RAFT_MAX_MEMBERS)
	{
		/* Belongs to no cluster yet; a leader will tell */
		memset(&r->config, 0, sizeof(r->config));
		r->config_index = 0;
	}
	r->role = RAFT_FOLLOWER;
	raft_reset_election_timer(r, now_ms);

	/*
	 * A new cluster has no leader that a long timeout would protect.  If we have only missed its first
	 * election, the pre-vote fails.  Scaling keeps the random spread and the referee's handicap.
	 */
	if (r->term == 0 && opt->election_timeout_ms > FIRST_ELECTION_MS)
		r->election_due_ms = now_ms + (r->election_due_ms - now_ms) * FIRST_ELECTION_MS / opt->election_timeout_ms;
	/* The only voter has no leader to wait for */
	if (raft_is_voter(r, opt->id) && raft_quorum_size(r) == 1)
		r->election_due_ms = now_ms;
	return RAFT_OK;
}

void
raft_stop(struct raft *r)
{
	r->role = RAFT_STOPPED;
	r->leader = 0;
	r->transfer_to = 0;
	r->n_reads = 0;
	r->ack_pending = false;
}

/* ---- time ---- */

static void
tick_leader(struct raft *r, uint64_t now_ms, struct raft_output *out)
{
	const uint32_t timeout_ms = r->opt.election_timeout_ms;

	/* Check-quorum (6.2): do not pretend to lead without a majority */
	r->quorum_heard_ms = raft_quorum_figure(r, RAFT_FIGURE_HEARD, now_ms);
	if (now_ms - r->quorum_heard_ms >= timeout_ms)
	{
		raft_become_follower(r, r->term, 0, now_ms, out);
		return;
	}
	if (r->transfer_to != 0 && now_ms >= r->transfer_due_ms)
	{
		raft_end_transfer(r);
		r->handover_retry_ms = now_ms + 2 * (uint64_t) timeout_ms;
		if (!raft_is_voter(r, r->opt.id) && r->commit >= r->config_index)
		{
			raft_become_follower(r, r->term, 0, now_ms, out);
			return;
		}
	}
	if (now_ms >= r->heartbeat_due_ms)
	{
		r->heartbeat_due_ms = now_ms + r->opt.heartbeat_ms;
		r->round++;
		r->round_sent = false;
		r->timeout_now_sent = false;	/* it may have been lost */
	}
	raft_history_tick_leader(r);
	raft_maybe_hand_over(r, now_ms, out);
	raft_maybe_timeout_now(r, out);
}

void
raft_tick(struct raft *r, uint64_t now_ms, struct raft_output *out)
{
	struct raft_before before;

	raft_step_begin(r, out, &before);
	if (r->role == RAFT_LEADER)
		tick_leader(r, now_ms, out);
	else if (r->role != RAFT_STOPPED && now_ms >= r->election_due_ms)
	{
		if (raft_is_voter(r, r->opt.id))
			raft_start_prevote(r, now_ms, out);
		else
		{
			/* Cannot lead; all it may do is to admit that nobody does */
			r->leader = 0;
			raft_reset_election_timer(r, now_ms);
		}
	}
	raft_step_end(r, out, &before);
}

uint64_t
raft_next_due(const struct raft *r)
{
	uint64_t	due;

	if (r->role == RAFT_STOPPED)
		return UINT64_MAX;
	if (r->role != RAFT_LEADER)
		return r->election_due_ms;
	due = raft_min(r->heartbeat_due_ms, r->quorum_heard_ms + r->opt.election_timeout_ms);
	if (r->transfer_to != 0)
		due = raft_min(due, r->transfer_due_ms);
	return due;
}

/* ---- links ---- */

void
raft_peer_up(struct raft *r, uint8_t id, uint64_t now_ms, struct raft_output *out)
{
	struct raft_before before;

	raft_step_begin(r, out, &before);
	if (r->role != RAFT_STOPPED && raft_valid_id(id) && id != r->opt.id)
	{
		struct raft_progress *p = &r->progress[id];

		p->connected = true;
		r->answered_round = 0;	/* answers may have been lost */
		if (r->role == RAFT_LEADER)
			raft_progress_probe(p); /* what was under way is lost */
		else if (r->role != RAFT_FOLLOWER && raft_kind_in(&r->config, id) != 0)
			raft_ask_for_vote(r, id, out);
	}
	raft_step_end(r, out, &before);
}

void
raft_peer_down(struct raft *r, uint8_t id, uint64_t now_ms, struct raft_output *out)
{
	struct raft_before before;

	raft_step_begin(r, out, &before);
	if (r->role != RAFT_STOPPED && raft_valid_id(id) && id != r->opt.id)
	{
		struct raft_progress *p = &r->progress[id];

		p->connected = false;
		if (r->role == RAFT_LEADER)
		{
			raft_progress_probe(p);
			p->leaving = false;
			if (r->transfer_to == id)
				raft_end_transfer(r);
		}
		else if (r->leader == id)
			raft_leader_lost(r, now_ms);
	}
	raft_step_end(r, out, &before);
}

/* ---- messages ---- */

/* Nothing here may depend on more than the message and our identity */
static bool
message_sane(const struct raft *r, const struct raft_msg *msg)
{
	if (!raft_valid_id(msg->from) || msg->from == r->opt.id || msg->to != r->opt.id ||
		msg->term == 0)
		return false;
	switch (msg->type)
	{
		case RAFT_MSG_PREVOTE:
		case RAFT_MSG_VOTE:
			return msg->last_term < msg->term && (msg->last_index == 0) == (msg->last_term == 0);
		case RAFT_MSG_APPEND:
			return raft_append_is_sane(msg);
		case RAFT_MSG_PREVOTE_REPLY:
		case RAFT_MSG_VOTE_REPLY:
		case RAFT_MSG_APPEND_REPLY:
		case RAFT_MSG_TIMEOUT_NOW:
		case RAFT_MSG_REBUILD:
		case RAFT_MSG_COMMIT_IF:
			return true;
		default:
			return false;
	}
}

/*
 * Bring our term in line with the message's (3.3).  Returns false when the
 * message is not to be looked at any further.
 */
static bool
settle_term(struct raft *r, const struct raft_msg *msg, uint64_t now_ms, struct raft_output *out)
{
	struct raft_msg reply;

	/* Pre-votes speak of a term that nobody has entered yet */
	if (msg->type == RAFT_MSG_PREVOTE ||
		(msg->type == RAFT_MSG_PREVOTE_REPLY && msg->granted))
		return true;

	if (msg->term > r->term)
	{
		/*
		 * Two candidates of one election have different tags, so the slower one
		 * may depose the winner.  Then elect again without waiting for a timeout.
		 */
		const bool	rival = raft_term_number(msg->term) == raft_term_number(r->term);

		/* 4.2.3: who hears a leader is not led astray by a vote request */
		if (msg->type == RAFT_MSG_VOTE && !msg->transfer && !rival && raft_sticky(r, now_ms))
			return false;
		raft_become_follower(r, msg->term, 0, now_ms, out);
		if (rival)
			raft_leader_lost(r, now_ms);
		return true;
	}
	if (msg->term < r->term)
	{
		/* Tell a leader or candidate of the past what the term is */
		if (msg->type == RAFT_MSG_APPEND)
			raft_refuse_append(r, msg, out);
		else if (msg->type == RAFT_MSG_VOTE)
		{
			memset(&reply, 0, sizeof(reply));
			reply.type = RAFT_MSG_VOTE_REPLY;
			reply.term = r->term;
			raft_send(r, out, msg->from, &reply);
		}
		return false;
	}
	return true;
}

void
raft_recv(struct raft *r, const struct raft_msg *msg, uint64_t now_ms, struct raft_output *out)
{
	struct raft_before before;

	raft_step_begin(r, out, &before);
	if (r->role != RAFT_STOPPED && message_sane(r, msg) && settle_term(r, msg, now_ms, out))
	{
		switch (msg->type)
		{
			case RAFT_MSG_PREVOTE:
				raft_handle_prevote(r, msg, now_ms, out);
				break;
			case RAFT_MSG_VOTE:
				raft_handle_vote(r, msg, now_ms, out);
				break;
			case RAFT_MSG_PREVOTE_REPLY:
			case RAFT_MSG_VOTE_REPLY:
				raft_handle_vote_reply(r, msg, now_ms, out);
				break;
			case RAFT_MSG_APPEND:
				raft_handle_append(r, msg, now_ms, out);
				break;
			case RAFT_MSG_APPEND_REPLY:
				raft_handle_append_reply(r, msg, now_ms, out);
				break;
			case RAFT_MSG_TIMEOUT_NOW:
				/* 3.10: skips the pre-vote, for the leader itself asked for it */
				if (r->role == RAFT_FOLLOWER && r->leader == msg->from &&
					raft_is_voter(r, r->opt.id))
					raft_start_election(r, true, now_ms, out);
				break;
			case RAFT_MSG_REBUILD:
				raft_handle_rebuild(r, msg, out);
				break;
			case RAFT_MSG_COMMIT_IF:
				raft_handle_commit_if(r, msg);
				break;
			default:
				break;
		}
	}
	raft_step_end(r, out, &before);
}

/* ---- inspection ---- */

uint64_t
raft_commit(const struct raft *r)
{
	return raft_min(r->commit, r->durable);
}

bool
raft_is_voter(const struct raft *r, uint8_t id)
{
	const uint8_t kind = raft_kind_in(&r->config, id);

	return kind == RAFT_VOTER || kind == RAFT_REFEREE;
}

bool
raft_has_quorum(const struct raft *r, uint64_t now_ms)
{
	const uint32_t timeout_ms = r->opt.election_timeout_ms;

	if (r->role == RAFT_LEADER)
		return now_ms - raft_quorum_figure(r, RAFT_FIGURE_HEARD, now_ms) < timeout_ms;
	return r->role == RAFT_FOLLOWER && r->leader != 0 && now_ms - r->leader_heard_ms < timeout_ms;
}
