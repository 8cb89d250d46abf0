/*-------------------------------------------------------------------------
 *
 * history.c
 *		Detection of members whose committed entries differ.
 *
 * Raft assumes that a voter never forgets a vote or an entry.  One whose disk
 * is restored from a snapshot forgets both, and can then form a majority with
 * members that missed the latest commits.  That majority cannot know what it
 * lacks, so the history forks.  These rules keep the branches apart:
 *
 * H1. No two elections use the same term, whatever the voters have forgotten:
 *	   the high half of a term counts elections, and the low half is a random
 *	   tag.  Raft needs terms to increase, not to be consecutive.  So (index,
 *	   term) still identifies an entry and all entries before it, including
 *	   those that were trimmed.
 * H2. A follower does not assume that a leader has its committed entries.  It
 *	   compares them like any others, and ignores a leader whose log differs.
 * H3. If that leader has committed the entry that differs, the follower has
 *	   diverged and stops.  Until then the leader may merely be a deposed one.
 * H4. A vote names the voter's last committed entry, and counts only for a
 *	   candidate that has it.  So a member that returns from another branch
 *	   with a higher term is not elected, which would stop the majority.  If
 *	   it has trimmed that entry it cannot tell, and lets the others go first.
 * H5. A leader that lacks an entry committed by a member it has never heard
 *	   of has diverged too, unless it had been deposed.
 *
 *-------------------------------------------------------------------------
 */
#include "raft_internal.h"

#define TAG_BITS	32
/* Half of the range stays free, so that adding 1 to a term never changes its number */
#define TAG_VALUES	(UINT64_C(1) << (TAG_BITS - 1))
/* H4: election timeouts in which a working majority elects again */
#define YIELD_TIMEOUTS	6

static bool
is_tagged(uint64_t term)
{
	return term >> TAG_BITS != 0;
}

uint64_t
raft_term_number(uint64_t term)
{
	return is_tagged(term) ? term >> TAG_BITS : term;
}

void
raft_tag_terms(struct raft *r, bool on)
{
	r->tag_terms = on;
}

/* H1 */
uint64_t
raft_next_term(struct raft *r)
{
	const uint64_t number = raft_term_number(r->term) + 1;

#ifdef MUTATE_HISTORY_TERM_REUSED
	return r->term + 1;
#endif
	/* A term must fit into int64 */
	if ((!r->tag_terms && !is_tagged(r->term)) || number > INT32_MAX)
		return r->term + 1;
	return number << TAG_BITS | raft_random(r, TAG_VALUES);
}

/*
 * Is it certain that our entry at this index, which is not above last_index,
 * has another term?  For a trimmed entry only an upper bound is known.
 */
static bool
differs(const struct raft *r, uint64_t index, uint64_t term)
{
	const uint64_t base = raft_log_first(r) - 1;

	if (index >= base)
		return term != raft_log_term(r, index);
#ifdef MUTATE_HISTORY_TRIMMED_AGREES
	return false;
#endif
	return term > raft_log_term(r, base);
}

static bool
lacks(const struct raft *r, uint64_t index, uint64_t term)
{
	return index > r->last_index || differs(r, index, term);
}

/*
 * The first index at which an APPEND contradicts a committed entry, or 0.
 *
 * A difference among trimmed entries may go unnoticed and be acknowledged.
 * That commits nothing: a leader counts only entries of its own term (R5),
 * and those exceed the bound in differs().
 */
static uint64_t
find_conflict(const struct raft *r, const struct raft_msg *msg)
{
#ifdef MUTATE_HISTORY_NOT_COMPARED
	return 0;
#endif
	for (unsigned i = 0; i <= msg->n_entries && msg->prev_index + i <= r->commit; i++)
	{
		const uint64_t index = msg->prev_index + i;

		if (index > r->verified &&
			differs(r, index, i == 0 ? msg->prev_term : msg->entries[i - 1].term))
			return index;
	}
	return 0;
}

/* H2, H3: may this APPEND of the current term be processed? */
bool
raft_history_accepts(struct raft *r, const struct raft_msg *msg)
{
	if (r->conflict_index == 0)
		r->conflict_index = find_conflict(r, msg);
	if (r->conflict_index == 0)
		return true;
	r->leader = 0;
	if (msg->commit >= r->conflict_index)
		r->diverged_from = msg->from;
	return false;
}

bool
raft_history_confirmed(const struct raft *r)
{
	return r->role == RAFT_LEADER || (r->leader != 0 && r->verified >= r->commit);
}

/* H4, the voter's side */
void
raft_history_describe(const struct raft *r, struct raft_msg *reply)
{
	reply->commit = r->commit;
	reply->commit_term = raft_log_term(r, r->commit);
}

/*
 * H4: a vote that cannot be checked counts only after a delay, in which the
 * voters elect one of themselves if they are a majority.  Refusing it for good
 * would be wrong: after a restart a referee knows of few commits.
 */
static bool
must_yield(struct raft *r, const struct raft_msg *reply, uint64_t now_ms)
{
	const uint64_t base = raft_log_first(r) - 1;
	const uint64_t delay_ms = YIELD_TIMEOUTS * (uint64_t) r->opt.election_timeout_ms;

#ifdef MUTATE_HISTORY_NO_YIELD
	return false;
#endif
	if (reply->commit == 0 || reply->commit >= base || reply->commit_term == raft_log_term(r, base))
		return false;
	if (r->yield_until_ms == 0 || now_ms > r->yield_until_ms + delay_ms)
		r->yield_until_ms = now_ms + delay_ms;
	return now_ms < r->yield_until_ms;
}

/* H4, the candidate's side: is this a vote that counts? */
bool
raft_history_counts_vote(struct raft *r, const struct raft_msg *reply, uint64_t now_ms)
{
	const bool	missing = lacks(r, reply->commit, reply->commit_term);

	r->progress[reply->from].diverged = missing && reply->commit <= r->commit;
#ifdef MUTATE_HISTORY_ANY_VOTE
	return reply->granted;
#endif
	return reply->granted && !missing && !must_yield(r, reply, now_ms);
}

/* H5 */
void
raft_history_challenge(struct raft *r, uint8_t from, uint64_t index, uint64_t term)
{
	if (r->role != RAFT_LEADER || r->conflict_index != 0 || !lacks(r, index, term))
		return;
	r->conflict_index = index;
	r->challenger = from;
	r->challenge_round = r->round + 1;
}

/* H5: a majority that answers a later round proves that this leader was not deposed */
void
raft_history_tick_leader(struct raft *r)
{
	if (r->conflict_index == 0)
		return;
#ifndef MUTATE_HISTORY_DEPOSED_LEADER_STOPS
	if (raft_quorum_figure(r, RAFT_FIGURE_ROUND, r->round) < r->challenge_round)
		return;
#endif
	r->diverged_from = r->challenger;
}
