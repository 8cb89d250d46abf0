/*-------------------------------------------------------------------------
 *
 * raft_internal.h
 *		What the files of the Raft core share.
 *
 *		raft.c			start, time, links, dispatch of messages, inspection
 *		election.c		pre-vote, votes, change of role
 *		replication.c	APPEND and its answers, windows, commit index
 *		membership.c	configurations, hand-over, linearizable reads
 *		history.c		detection of members whose committed entries differ
 *
 *-------------------------------------------------------------------------
 */
#ifndef RAFT_INTERNAL_H
#define RAFT_INTERNAL_H

#include "raft.h"

/* State before a step: raft_step_end() tells the driver what differs */
struct raft_before
{
	enum raft_role role;
	uint8_t		leader;
	uint8_t		vote;
	uint64_t	term;
};

/* Per-peer figures of which a majority's is asked for */
enum raft_figure
{
	RAFT_FIGURE_MATCH,
	RAFT_FIGURE_ROUND,
	RAFT_FIGURE_HEARD
};

static inline uint64_t
raft_min(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

static inline uint64_t
raft_max(uint64_t a, uint64_t b)
{
	return a > b ? a : b;
}

static inline uint64_t
raft_log_term(const struct raft *r, uint64_t index)
{
	return index == 0 ? 0 : r->opt.log_ops->term(r->opt.log, index);
}

static inline uint64_t
raft_log_first(const struct raft *r)
{
	return r->opt.log_ops->first(r->opt.log);
}

static inline bool
raft_valid_id(uint8_t id)
{
	return id >= 1 && id <= RAFT_MAX_MEMBERS;
}

/* raft.c */
extern void raft_step_begin(const struct raft *r, struct raft_output *out, struct raft_before *before);
extern void raft_step_end(const struct raft *r, struct raft_output *out, const struct raft_before *before);
extern void raft_send(const struct raft *r, struct raft_output *out, uint8_t to, struct raft_msg *msg);
extern uint64_t raft_random(struct raft *r, uint64_t below);

/* election.c */
extern void raft_reset_election_timer(struct raft *r, uint64_t now_ms);
extern void raft_leader_lost(struct raft *r, uint64_t now_ms);
extern void raft_become_follower(struct raft *r, uint64_t term, uint8_t leader, uint64_t now_ms,
								 struct raft_output *out);
extern void raft_start_prevote(struct raft *r, uint64_t now_ms, struct raft_output *out);
extern void raft_start_election(struct raft *r, bool transfer, uint64_t now_ms, struct raft_output *out);
extern void raft_ask_for_vote(struct raft *r, uint8_t to, struct raft_output *out);
extern bool raft_sticky(const struct raft *r, uint64_t now_ms);
extern void raft_handle_prevote(struct raft *r, const struct raft_msg *msg, uint64_t now_ms,
								struct raft_output *out);
extern void raft_handle_vote(struct raft *r, const struct raft_msg *msg, uint64_t now_ms,
							 struct raft_output *out);
extern void raft_handle_vote_reply(struct raft *r, const struct raft_msg *msg, uint64_t now_ms,
								   struct raft_output *out);

/* replication.c */
extern void raft_progress_reset(struct raft *r, uint8_t id, uint64_t now_ms);
extern void raft_progress_probe(struct raft_progress *p);
extern bool raft_append_is_sane(const struct raft_msg *msg);
extern void raft_handle_append(struct raft *r, const struct raft_msg *msg, uint64_t now_ms,
							   struct raft_output *out);
extern void raft_refuse_append(const struct raft *r, const struct raft_msg *msg, struct raft_output *out);
extern void raft_handle_append_reply(struct raft *r, const struct raft_msg *msg, uint64_t now_ms,
									 struct raft_output *out);
extern void raft_handle_rebuild(struct raft *r, const struct raft_msg *msg, struct raft_output *out);
extern void raft_handle_commit_if(struct raft *r, const struct raft_msg *msg);
extern void raft_advance_commit(struct raft *r);

/* history.c */
extern uint64_t raft_next_term(struct raft *r);
extern bool raft_history_accepts(struct raft *r, const struct raft_msg *msg);
extern void raft_history_describe(const struct raft *r, struct raft_msg *reply);
extern bool raft_history_counts_vote(struct raft *r, const struct raft_msg *reply, uint64_t now_ms);
extern void raft_history_tick_leader(struct raft *r);

/* membership.c */
extern uint8_t raft_kind_in(const struct raft_config *config, uint8_t id);
extern bool raft_config_sane(const struct raft_config *config);
extern unsigned raft_quorum_size(const struct raft *r);
extern unsigned raft_count_voters(const struct raft *r, uint32_t bits);
extern uint64_t raft_quorum_figure(const struct raft *r, enum raft_figure figure, uint64_t own);
extern uint64_t raft_quorum_match_with(const struct raft *r, uint8_t peer, uint64_t match);
extern void raft_set_config(struct raft *r, const struct raft_config *config, uint64_t index,
							uint64_t now_ms, struct raft_output *out);
extern void raft_maybe_hand_over(struct raft *r, uint64_t now_ms, struct raft_output *out);
extern void raft_maybe_timeout_now(struct raft *r, struct raft_output *out);
extern void raft_end_transfer(struct raft *r);
extern void raft_answer_reads(struct raft *r, struct raft_output *out);
extern void raft_fail_reads(struct raft *r, struct raft_output *out);

#endif							/* RAFT_INTERNAL_H */
