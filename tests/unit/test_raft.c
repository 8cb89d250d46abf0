/*-------------------------------------------------------------------------
 *
 * test_raft.c
 *		Rules of election and replication, one by one.  Membership, hand-over
 *		and reads are in test_raft_members.c; whole clusters are simulated in
 *		tests/sim.
 *
 *-------------------------------------------------------------------------
 */
#include "raft_member.h"

static struct member m;

/* ---- elections ---- */

static void
prevote_comes_first(void **state)
{
	member_start(&m, 1, "vvvl", 5, 2, TERMS(3, 5));
	m.now += T - 1;
	tick(&m);
	assert_int_equal(m.r.role, RAFT_FOLLOWER);
	m.now += T + 1;
	tick(&m);
	assert_int_equal(m.r.role, RAFT_PRECANDIDATE);
	assert_int_equal(m.r.term, 5);
	assert_false(m.out.hard_state_changed);
	assert_int_equal(m.out.n_msg, 2);	/* not the learner */
	assert_int_equal(count_msgs(&m, RAFT_MSG_PREVOTE), 2);
	assert_int_equal(m.out.msg[0].term, 6);
	assert_int_equal(m.out.msg[0].last_index, 2);
	assert_int_equal(m.out.msg[0].last_term, 5);
}

static void
first_election_comes_early(void **state)
{
	member_start(&m, 1, "vvr", 0, 0, NULL);
	m.now += T - 1;
	tick(&m);
	assert_int_equal(m.r.role, RAFT_PRECANDIDATE);
	assert_int_equal(m.r.term, 0);

	member_start(&m, 3, "vvr", 0, 0, NULL);
	m.now += T - 1;
	tick(&m);
	assert_int_equal(m.r.role, RAFT_FOLLOWER);
}

static void
promises_then_votes_then_leader(void **state)
{
	struct raft_msg msg;

	member_start(&m, 1, "vvvvv", 5, 2, TERMS(3, 5));
	tick_due(&m);
	recv(&m, (struct raft_msg) {.type = RAFT_MSG_PREVOTE_REPLY, .from = 2, .term = 6, .granted = true});
	recv(&m, (struct raft_msg) {.type = RAFT_MSG_PREVOTE_REPLY, .from = 2, .term = 6, .granted = true});
	assert_int_equal(m.r.role, RAFT_PRECANDIDATE);	/* the same promise twice */
	recv(&m, (struct raft_msg) {.type = RAFT_MSG_PREVOTE_REPLY, .from = 3, .term = 7, .granted = true});
	assert_int_equal(m.r.role, RAFT_PRECANDIDATE);	/* for another term */
	recv(&m, (struct raft_msg) {.type = RAFT_MSG_PREVOTE_REPLY, .from = 3, .term = 6, .granted = true});
	assert_int_equal(m.r.role, RAFT_CANDIDATE);
	assert_true(m.out.hard_state_changed);
	assert_int_equal(m.out.term, 6);
	assert_int_equal(m.out.vote, 1);
	assert_int_equal(count_msgs(&m, RAFT_MSG_VOTE), 4);
	assert_false(m.out.msg[0].transfer);

	recv(&m, (struct raft_msg) {.type = RAFT_MSG_VOTE_REPLY, .from = 4, .term = 6, .granted = true});
	recv(&m, (struct raft_msg) {.type = RAFT_MSG_VOTE_REPLY, .from = 4, .term = 6, .granted = true});
	recv(&m, (struct raft_msg) {.type = RAFT_MSG_VOTE_REPLY, .from = 5, .term = 5, .granted = true});
	assert_int_equal(m.r.role, RAFT_CANDIDATE);
	recv(&m, (struct raft_msg) {.type = RAFT_MSG_VOTE_REPLY, .from = 5, .term = 6, .granted = true});
	assert_int_equal(m.r.role, RAFT_LEADER);
	assert_true(m.out.role_changed && m.out.leader_changed);
	assert_int_equal(m.out.n_append, 1);
	assert_int_equal(m.out.append_first, 3);
	assert_int_equal(m.out.append[0].type, RAFT_ENTRY_NOOP);
	assert_int_equal(m.out.append[0].term, 6);
	for (uint8_t peer = 2; peer <= 5; peer++)
	{
		assert_true(send_to(&m, peer, &msg));
		assert_int_equal(msg.prev_index, 2);
		assert_int_equal(msg.prev_term, 5);
		assert_int_equal(msg.n_entries, 0);
		assert_false(send_to(&m, peer, &msg));
	}
}

static void
votes_of_strangers_do_not_count(void **state)
{
	member_start(&m, 1, "vvvl", 5, 0, NULL);
	tick_due(&m);
	recv(&m, (struct raft_msg) {.type = RAFT_MSG_PREVOTE_REPLY, .from = 4, .term = 6, .granted = true});
	recv(&m, (struct raft_msg) {.type = RAFT_MSG_PREVOTE_REPLY, .from = 9, .term = 6, .granted = true});
	assert_int_equal(m.r.role, RAFT_PRECANDIDATE);
}

static void
only_voters_stand(void **state)
{
	member_start(&m, 4, "vvvl", 5, 0, NULL);
	for (unsigned i = 0; i < 5; i++)
		tick_due(&m);
	assert_int_equal(m.r.role, RAFT_FOLLOWER);
	assert_int_equal(m.out.n_msg, 0);

	member_start(&m, 1, "v", 5, 0, NULL);	/* alone: leads at once */
	tick_due(&m);
	assert_int_equal(m.r.role, RAFT_LEADER);
	assert_int_equal(m.r.term, 6);
	assert_int_equal(raft_commit(&m.r), 0);
	persisted(&m, 1);
	assert_int_equal(raft_commit(&m.r), 1);
}

/* 1 leads in term 5, 2 and 3 follow; we are 2 */
static void
follow(unsigned n, const uint64_t *log_terms)
{
	member_start(&m, 2, "vvv", 5, n, log_terms);
	recv(&m, append_msg(1, 5, n, n > 0 ? log_terms[n - 1] : 0, 0, 0, NULL));
	assert_int_equal(m.r.leader, 1);
	assert_true(answer(&m)->success);
}

static bool
promises(uint64_t term, uint64_t last, uint64_t last_term)
{
	recv(&m, (struct raft_msg) {.type = RAFT_MSG_PREVOTE, .from = 3, .term = term,
		 .last_index = last, .last_term = last_term});
	assert_int_equal(answer(&m)->type, RAFT_MSG_PREVOTE_REPLY);
	assert_int_equal(answer(&m)->term, answer(&m)->granted ? term : m.r.term);
	assert_int_equal(m.r.term, 5);	/* whatever the answer */
	return answer(&m)->granted;
}

static void
the_longer_log_stands_when_asked(void **state)
{
	const struct raft_msg vote = {.type = RAFT_MSG_VOTE, .from = 1, .term = 6, .last_index = 2,
	.last_term = 5};
	uint64_t	due_ms;

	/* not while it hears the leader */
	follow(2, TERMS(3, 5));
	due_ms = m.r.election_due_ms = m.now + 2 * T;
	m.now += T - 1;
	assert_false(promises(6, 1, 3));
	assert_int_equal(m.r.election_due_ms, due_ms);

	m.now += 1;
	assert_false(promises(6, 1, 3));
	m.now += 2 + T / 64;
	tick(&m);
	assert_int_equal(m.r.role, RAFT_PRECANDIDATE);

	/* nor when it has voted for another one */
	recv(&m, vote);
	assert_true(answer(&m)->granted);
	due_ms = m.r.election_due_ms;
	recv(&m, (struct raft_msg) {.type = RAFT_MSG_PREVOTE, .from = 3, .term = 7, .last_index = 1, .last_term = 3});
	assert_int_equal(m.r.election_due_ms, due_ms);
}

/* The whole election is to be over within 2T, which users are told */
static void
silence_is_waited_out_at_random(void **state)
{
	uint64_t	shortest = UINT64_MAX;
	uint64_t	longest = 0;

	follow(2, TERMS(3, 5));
	for (unsigned i = 0; i < 200; i++)
	{
		uint64_t	wait_ms;

		recv(&m, append_msg(1, 5, 2, 5, 0, 0, NULL));
		wait_ms = raft_next_due(&m.r) - m.now;
		shortest = wait_ms < shortest ? wait_ms : shortest;
		longest = wait_ms > longest ? wait_ms : longest;
	}
	assert_in_range(shortest, T, T + T / 10);
	assert_in_range(longest, T + T / 2 - T / 10, T + T / 2);
}

static void
a_heard_leader_is_kept(void **state)
{
	const struct raft_msg vote = {.type = RAFT_MSG_VOTE, .from = 3, .term = 6, .last_index = 2,
	.last_term = 5};

	follow(2, TERMS(3, 5));
	m.now += T - 1;
	assert_false(promises(6, 2, 5));
	recv(&m, vote);
	assert_int_equal(m.out.n_msg, 0);
	assert_int_equal(m.r.term, 5);
	m.now += 1;
	assert_true(promises(6, 2, 5));
	recv(&m, vote);
	assert_true(answer(&m)->granted);

	follow(2, TERMS(3, 5));		/* its own link to the leader is closed */
	raft_peer_down(&m.r, 1, m.now, &m.out);
	assert_true(m.out.leader_changed);
	assert_int_equal(m.r.leader, 0);
	assert_true(promises(6, 2, 5));
}

static void
only_a_complete_log_gets_votes(void **state)
{
	static const struct
	{
		uint64_t	last,
					last_term;
		bool		granted;
	}			c[] = {
		{2, 4, true}, {3, 4, true}, {1, 5, true}, {1, 4, false}, {9, 3, false}, {0, 0, false}
	};

	for (size_t i = 0; i < sizeof(c) / sizeof(c[0]); i++)
	{
		member_start(&m, 2, "vvv", 5, 2, TERMS(3, 4));
		assert_int_equal(promises(6, c[i].last, c[i].last_term), c[i].granted);
		recv(&m, (struct raft_msg) {.type = RAFT_MSG_VOTE, .from = 3, .term = 6,
			 .last_index = c[i].last, .last_term = c[i].last_term});
		assert_int_equal(answer(&m)->granted, c[i].granted);
		assert_int_equal(m.r.term, 6);
		assert_int_equal(m.saved_vote, c[i].granted ? 3 : 0);
	}
}

static void
one_vote_per_term(void **state)
{
	struct raft_msg vote = {.type = RAFT_MSG_VOTE, .from = 3, .term = 6};

	member_start(&m, 2, "vvv", 5, 0, NULL);
	recv(&m, vote);
	assert_true(answer(&m)->granted);
	assert_true(m.out.hard_state_changed);
	assert_int_equal(m.out.vote, 3);
	vote.from = 1;
	recv(&m, vote);
	assert_false(answer(&m)->granted);
	assert_int_equal(answer(&m)->term, 6);
	vote.from = 3;				/* the answer was lost */
	recv(&m, vote);
	assert_true(answer(&m)->granted);
	assert_false(m.out.hard_state_changed);
	vote.from = 1;
	vote.term = 7;
	recv(&m, vote);
	assert_true(answer(&m)->granted);
	recv(&m, (struct raft_msg) {.type = RAFT_MSG_PREVOTE, .from = 3, .term = 7, .last_index = 9,
		 .last_term = 5});		/* we are in that term already */
	assert_false(answer(&m)->granted);
	assert_int_equal(answer(&m)->term, 7);
}

static void
the_past_is_told_the_term(void **state)
{
	member_start(&m, 2, "vvv", 5, 0, NULL);
	recv(&m, (struct raft_msg) {.type = RAFT_MSG_VOTE, .from = 3, .term = 4});
	assert_int_equal(answer(&m)->type, RAFT_MSG_VOTE_REPLY);
	assert_int_equal(answer(&m)->term, 5);
	assert_false(answer(&m)->granted);
	recv(&m, append_msg(3, 4, 0, 0, 0, 0, NULL));
	assert_int_equal(answer(&m)->type, RAFT_MSG_APPEND_REPLY);
	assert_int_equal(answer(&m)->term, 5);
	assert_false(answer(&m)->success);
	assert_int_equal(m.r.leader, 0);
	for (unsigned type = RAFT_MSG_PREVOTE; type <= RAFT_MSG_COMMIT_IF; type++)
	{
		if (type == RAFT_MSG_PREVOTE || type == RAFT_MSG_VOTE || type == RAFT_MSG_APPEND)
			continue;
		recv(&m, (struct raft_msg) {.type = (uint8_t) type, .from = 3, .term = 4});
		assert_int_equal(m.out.n_msg, 0);
	}

	member_start(&m, 1, "vvv", 5, 0, NULL);	/* a leader hears of a later term */
	make_leader(&m);
	recv(&m, (struct raft_msg) {.type = RAFT_MSG_APPEND_REPLY, .from = 2, .term = 9});
	assert_int_equal(m.r.role, RAFT_FOLLOWER);
	assert_int_equal(m.saved_term, 9);
	assert_int_equal(m.saved_vote, 0);
}

static void
a_leader_without_majority_resigns(void **state)
{
	member_start(&m, 1, "vvvvv", 5, 0, NULL);
	make_leader(&m);
	for (unsigned i = 0; i < 30; i++)
	{
		m.now += BEAT;
		tick(&m);
		ack(&m, 2, 0);
		ack(&m, 3, 0);
	}
	assert_int_equal(m.r.role, RAFT_LEADER);
	assert_true(raft_has_quorum(&m.r, m.now));
	for (uint64_t waited = 0; waited < T - BEAT; waited += BEAT)
	{
		m.now += BEAT;
		tick(&m);
		ack(&m, 2, 0);			/* two of five */
	}
	assert_int_equal(m.r.role, RAFT_LEADER);
	m.now += BEAT;
	assert_false(raft_has_quorum(&m.r, m.now));
	tick(&m);
	assert_int_equal(m.r.role, RAFT_FOLLOWER);
	assert_int_equal(m.r.leader, 0);
	assert_int_equal(propose(&m, 1, 0), RAFT_NOT_LEADER);
}

static void
a_closed_link_starts_an_election(void **state)
{
	follow(2, TERMS(3, 5));
	raft_peer_down(&m.r, 3, m.now, &m.out);	/* not the leader */
	assert_int_equal(m.r.leader, 1);
	raft_peer_down(&m.r, 1, m.now, &m.out);
	assert_true(raft_next_due(&m.r) <= m.now + T / 50);
	tick_due(&m);
	assert_int_equal(count_msgs(&m, RAFT_MSG_PREVOTE), 2);

	/* Refused: the others still hear it.  Again soon, then less and less often */
	recv(&m, (struct raft_msg) {.type = RAFT_MSG_PREVOTE_REPLY, .from = 3, .term = 5});
	assert_true(raft_next_due(&m.r) <= m.now + T / 20);
	for (unsigned i = 0; i < 12; i++)
		tick_due(&m);
	assert_true(raft_next_due(&m.r) >= m.now + T);
	assert_int_equal(m.r.term, 5);

	recv(&m, append_msg(1, 5, 2, 5, 0, 0, NULL));	/* there it is again */
	assert_int_equal(m.r.role, RAFT_FOLLOWER);
	assert_int_equal(m.r.leader, 1);
	assert_true(raft_next_due(&m.r) >= m.now + T);
}

static void
a_split_vote_is_repeated_soon(void **state)
{
	member_start(&m, 1, "vvv", 5, 0, NULL);
	raft_peer_down(&m.r, 3, m.now, &m.out);
	tick_due(&m);
	recv(&m, (struct raft_msg) {.type = RAFT_MSG_PREVOTE_REPLY, .from = 2, .term = 6, .granted = true});
	assert_int_equal(m.r.role, RAFT_CANDIDATE);
	assert_true(raft_next_due(&m.r) >= m.now + T);
	recv(&m, (struct raft_msg) {.type = RAFT_MSG_VOTE_REPLY, .from = 2, .term = 6});
	assert_int_equal(m.r.role, RAFT_FOLLOWER);
	assert_true(raft_next_due(&m.r) < m.now + T / 4);
	assert_int_equal(m.saved_vote, 1);	/* of this term: stays given */
}

/* ---- a follower's log ---- */

static void
entries_are_answered_when_durable(void **state)
{
	follow(1, TERMS(5));
	recv(&m, append_msg(1, 5, 1, 5, 0, 3, TERMS(5, 5, 5)));
	assert_int_equal(m.out.n_append, 3);
	assert_int_equal(m.out.append_first, 2);
	assert_int_equal(m.out.truncate_from, 0);
	assert_int_equal(m.out.n_msg, 0);
	persisted(&m, 3);
	assert_int_equal(answer(&m)->match, 3);
	persisted(&m, 4);
	assert_int_equal(answer(&m)->match, 4);
	assert_true(answer(&m)->success);
	persisted(&m, 4);
	assert_int_equal(m.out.n_msg, 0);
	persisted(&m, 99);			/* more than there is: not believed */
	assert_int_equal(m.r.durable, 4);
}

static void
a_repeated_append_changes_nothing(void **state)
{
	follow(1, TERMS(5));
	recv(&m, append_msg(1, 5, 1, 5, 0, 3, TERMS(5, 5, 5)));
	recv(&m, append_msg(1, 5, 1, 5, 0, 1, TERMS(5)));	/* an older, shorter one */
	assert_int_equal(m.out.truncate_from, 0);
	assert_int_equal(m.out.n_append, 0);
	assert_int_equal(m.last, 4);
	assert_int_equal(m.out.n_msg, 0);	/* not durable yet */
	persisted(&m, 4);
	recv(&m, append_msg(1, 5, 1, 5, 0, 3, TERMS(5, 5, 5)));
	assert_int_equal(m.out.n_append, 0);
	assert_int_equal(answer(&m)->match, 4);
}

static void
a_gap_is_refused(void **state)
{
	follow(2, TERMS(3, 5));
	recv(&m, append_msg(1, 5, 7, 5, 0, 1, TERMS(5)));
	assert_false(answer(&m)->success);
	assert_int_equal(answer(&m)->hint, 2);
	assert_int_equal(answer(&m)->match, 5);
	assert_int_equal(m.out.n_append, 0);
}

static void
a_stale_tail_is_not_answered_for(void **state)
{
	member_start(&m, 2, "vvv", 4, 5, TERMS(3, 4, 4, 4, 4));
	recv(&m, append_msg(1, 6, 1, 3, 5, 0, NULL));
	assert_true(answer(&m)->success);
	assert_int_equal(answer(&m)->match, 1);
	assert_int_equal(raft_commit(&m.r), 1);	/* though the leader's is 5 */
	recv(&m, append_msg(1, 6, 1, 3, 5, 1, TERMS(6)));
	assert_int_equal(m.out.truncate_from, 2);
	assert_int_equal(m.out.append_first, 2);
	assert_int_equal(m.last, 2);
	assert_int_equal(m.r.durable, 1);
	assert_int_equal(raft_commit(&m.r), 1);	/* 2 is committed, but not on disk here */
	persisted(&m, 2);
	assert_int_equal(answer(&m)->match, 2);
	assert_int_equal(raft_commit(&m.r), 2);
}

static void
a_refusal_passes_whole_terms(void **state)
{
	/* Leader 1 of term 9 has term 4 at index 6; ours there is 7 */
	member_start(&m, 2, "vvv", 8, 9, TERMS(1, 2, 2, 5, 7, 7, 7, 7, 7));
	recv(&m, append_msg(1, 9, 6, 4, 0, 0, NULL));
	assert_false(answer(&m)->success);
	assert_int_equal(answer(&m)->hint, 3);
	assert_int_equal(answer(&m)->match, 2);

	/* Never below what is committed, which agrees for sure */
	recv(&m, append_msg(1, 9, 4, 5, 4, 0, NULL));
	assert_int_equal(raft_commit(&m.r), 4);
	recv(&m, append_msg(1, 9, 8, 3, 4, 0, NULL));
	assert_int_equal(answer(&m)->hint, 4);
}

static void
what_is_committed_is_never_cut(void **state)
{
	follow(3, TERMS(3, 4, 5));
	recv(&m, append_msg(1, 5, 3, 5, 2, 0, NULL));
	assert_int_equal(raft_commit(&m.r), 2);
	recv(&m, append_msg(1, 5, 0, 0, 0, 2, TERMS(1, 1)));	/* nonsense below */
	assert_int_equal(m.out.truncate_from, 0);
	assert_int_equal(m.out.n_append, 0);
	recv(&m, append_msg(1, 5, 2, 4, 0, 1, TERMS(4)));	/* the same leader, another entry 3 */
	assert_int_equal(m.out.truncate_from, 0);
	assert_int_equal(m.last, 3);
}

static void
a_forgotten_place_is_taken_as_agreed(void **state)
{
	struct raft_options opt;

	member_start(&m, 2, "vvv", 5, 6, TERMS(3, 3, 4, 4, 5, 5));
	m.first = 5;
	opt = member_options(&m, 2);
	assert_int_equal(raft_init(&m.r, &opt, 5, 0, 0, m.now), RAFT_OK);
	assert_int_equal(raft_commit(&m.r), 4);
	recv(&m, append_msg(1, 5, 2, 3, 0, 5, TERMS(4, 4, 5, 5, 5)));
	assert_int_equal(m.out.n_append, 1);
	assert_int_equal(m.out.append_first, 7);
	persisted(&m, 7);
	assert_int_equal(answer(&m)->match, 7);
}

static void
every_round_is_answered_once(void **state)
{
	struct raft_msg push;

	follow(3, TERMS(3, 5, 5));
	push = append_msg(1, 5, 3, 5, 2, 0, NULL);
	recv(&m, push);				/* same round, new commit index */
	assert_int_equal(m.out.n_msg, 0);
	assert_int_equal(raft_commit(&m.r), 2);
	recv(&m, push);				/* a probe sent again */
	assert_int_equal(answer(&m)->match, 3);
	push.commit = 3;
	push.round = 2;
	recv(&m, push);
	assert_int_equal(answer(&m)->round, 2);
	raft_peer_up(&m.r, 1, m.now, &m.out);	/* the answer may be lost with the link */
	push.commit = 3;
	recv(&m, push);
	assert_int_equal(answer(&m)->round, 2);
}

/* ---- a leader's log ---- */

static struct raft_msg sent;

static void
figure_8(void **state)
{
	/* Entry 2 of term 2 reaches a majority under a leader of term 5 */
	member_start(&m, 1, "vvvvv", 4, 2, TERMS(1, 2));
	make_leader(&m);
	assert_int_equal(m.r.term, 5);
	ack(&m, 2, 2);
	ack(&m, 3, 2);
	assert_int_equal(raft_commit(&m.r), 0);
	persisted(&m, 3);
	ack(&m, 2, 3);
	assert_int_equal(raft_commit(&m.r), 0);
	ack(&m, 3, 3);				/* the no-op carries it along */
	assert_int_equal(raft_commit(&m.r), 3);
}

static void
the_own_disk_counts_like_any_other(void **state)
{
	member_start(&m, 1, "vvv", 4, 0, NULL);
	make_leader(&m);
	ack(&m, 2, 1);
	assert_int_equal(m.r.commit, 0);	/* on one disk only */
	ack(&m, 3, 1);
	assert_int_equal(m.r.commit, 1);	/* a majority without us */
	assert_int_equal(raft_commit(&m.r), 0);	/* not on our disk */
	persisted(&m, 1);
	assert_int_equal(raft_commit(&m.r), 1);
}

/* A leader of term 5 with an acknowledged no-op at 1 and peers 2, 3 streaming */
static void
lead(void)
{
	member_start(&m, 1, "vvv", 4, 0, NULL);
	make_leader(&m);
	persisted(&m, 1);
	for (uint8_t peer = 2; peer <= 3; peer++)
	{
		assert_true(send_to(&m, peer, &sent));
		ack(&m, peer, 0);
		assert_true(send_to(&m, peer, &sent));
		assert_int_equal(sent.n_entries, 1);
		ack(&m, peer, 1);
		while (send_to(&m, peer, &sent))
			;
	}
	while (send_to(&m, 2, &sent))
		;
	assert_int_equal(raft_commit(&m.r), 1);
}

static void
a_new_commit_index_is_pushed(void **state)
{
	lead();
	assert_int_equal(propose(&m, 2, 10), RAFT_OK);
	assert_true(send_to(&m, 2, &sent));
	assert_int_equal(sent.prev_index, 1);
	assert_int_equal(sent.n_entries, 2);
	assert_int_equal(sent.entries[0].term, 5);
	assert_true(send_to(&m, 3, &sent));
	assert_false(send_to(&m, 2, &sent));
	persisted(&m, 3);
	ack(&m, 2, 3);
	assert_int_equal(raft_commit(&m.r), 3);
	for (uint8_t peer = 2; peer <= 3; peer++)
	{
		assert_true(send_to(&m, peer, &sent));
		assert_int_equal(sent.n_entries, 0);
		assert_int_equal(sent.commit, 3);
		assert_int_equal(sent.prev_index, 3);
		assert_false(send_to(&m, peer, &sent));
	}
}

static void
the_window_is_kept(void **state)
{
	lead();
	for (unsigned i = 0; i < 8; i++)
		propose(&m, 1, 50);
	assert_true(send_to(&m, 2, &sent));	/* 500 bytes at most in one */
	assert_int_equal(sent.n_entries, 8);
	for (unsigned i = 0; i < 16; i++)
		propose(&m, 1, 50);
	assert_true(send_to(&m, 2, &sent));	/* and 1000 in all */
	assert_int_equal(sent.prev_index, 9);
	while (send_to(&m, 2, &sent))
		;
	assert_in_range(m.r.progress[2].inflight_bytes, 1000 - 66, 1000 + 500);
	assert_true(m.r.progress[2].next <= m.last);
	m.now += BEAT;				/* heartbeats go all the same */
	tick(&m);
	assert_true(send_to(&m, 2, &sent));
	assert_int_equal(sent.n_entries, 0);
	assert_false(send_to(&m, 2, &sent));
	ack(&m, 2, 9);
	assert_true(send_to(&m, 2, &sent));
	assert_true(sent.n_entries > 0);

	for (unsigned i = 0; i < 6; i++)	/* messages: four */
	{
		propose(&m, 1, 0);
		send_to(&m, 3, &sent);
	}
	assert_true(m.r.progress[3].inflight_msgs <= 4);
}

static void
a_large_entry_still_fits(void **state)
{
	struct raft_send send;

	lead();
	propose(&m, 1, PAYLOAD);
	m.r.opt.max_append_bytes = 10;
	assert_true(raft_next_send(&m.r, 2, &send));
	assert_int_equal(send.max_bytes, 10);
	assert_true(send_to(&m, 2, &sent));
	assert_int_equal(sent.n_entries, 1);
}

static void
a_refused_peer_is_probed(void **state)
{
	/* Our log: 1 1 1 3 3, no-op of term 5 */
	member_start(&m, 1, "vvv", 4, 5, TERMS(1, 1, 1, 3, 3));
	make_leader(&m);
	assert_true(send_to(&m, 2, &sent));
	assert_int_equal(sent.prev_index, 5);
	refuse(&m, 2, 4, 2);		/* its entry 4 is of term 2: ours up to 3 may agree */
	assert_true(send_to(&m, 2, &sent));
	assert_int_equal(sent.prev_index, 3);
	assert_int_equal(sent.n_entries, 0);
	refuse(&m, 2, 4, 2);		/* said before */
	assert_false(send_to(&m, 2, &sent));
	ack(&m, 2, 3);
	assert_true(send_to(&m, 2, &sent));
	assert_int_equal(sent.prev_index, 3);
	assert_int_equal(sent.n_entries, 3);

	/* That one is lost: the heartbeat after it is refused */
	m.now += BEAT;
	tick(&m);
	assert_true(send_to(&m, 2, &sent));
	assert_int_equal(sent.prev_index, 6);
	refuse(&m, 2, 3, 1);
	assert_int_equal(m.r.progress[2].inflight_msgs, 0);
	assert_true(send_to(&m, 2, &sent));
	assert_int_equal(sent.prev_index, 3);
	ack(&m, 2, 3);
	assert_true(send_to(&m, 2, &sent));
	assert_int_equal(sent.n_entries, 3);
	refuse(&m, 2, 1, 1);		/* below what it has acknowledged: old */
	assert_false(m.r.progress[2].probing);
}

static void
a_new_link_starts_with_a_probe(void **state)
{
	lead();
	propose(&m, 2, 10);
	assert_true(send_to(&m, 2, &sent));
	raft_peer_down(&m.r, 2, m.now, &m.out);
	m.now += BEAT;
	tick(&m);
	assert_false(send_to(&m, 2, &sent));
	raft_peer_up(&m.r, 2, m.now, &m.out);
	assert_true(send_to(&m, 2, &sent));	/* at once */
	assert_int_equal(sent.prev_index, 1);
	assert_int_equal(sent.n_entries, 0);
	ack(&m, 2, 1);
	assert_true(send_to(&m, 2, &sent));
	assert_int_equal(sent.n_entries, 2);
}

static void
who_lacks_forgotten_entries_is_told(void **state)
{
	member_start(&m, 1, "vvv", 4, 9, TERMS(1, 1, 1, 3, 3, 3, 3, 3, 3));
	make_leader(&m);
	m.first = 6;
	assert_true(send_to(&m, 2, &sent));
	refuse(&m, 2, 2, 1);
	assert_int_equal(m.out.n_msg, 0);	/* first see whether entry 5 is there */
	assert_true(send_to(&m, 2, &sent));
	assert_int_equal(sent.prev_index, 5);
	assert_int_equal(sent.prev_term, 3);
	refuse(&m, 2, 2, 1);
	assert_int_equal(answer(&m)->type, RAFT_MSG_REBUILD);
	assert_int_equal(answer(&m)->first_index, 6);
	assert_true(m.r.progress[2].rebuild);
	m.now += BEAT;
	tick(&m);
	assert_true(send_to(&m, 2, &sent));	/* it is asked again all the time */
	ack(&m, 2, 5);				/* rebuilt from somebody else */
	assert_false(m.r.progress[2].rebuild);
	assert_true(send_to(&m, 2, &sent));
	assert_int_equal(sent.prev_index, 5);
	assert_true(sent.n_entries > 0);
}

static void
a_rebuild_is_believed_only_if_true(void **state)
{
	struct raft_msg msg = {.type = RAFT_MSG_REBUILD, .from = 1, .term = 5, .first_index = 3};

	follow(3, TERMS(3, 4, 4));
	recv(&m, msg);				/* we have 2: old news */
	assert_false(m.out.need_rebuild);
	msg.first_index = 5;
	msg.from = 3;				/* not our leader */
	recv(&m, msg);
	assert_false(m.out.need_rebuild);
	msg.from = 1;
	recv(&m, msg);				/* we lack 4 */
	assert_true(m.out.need_rebuild);
	msg.first_index = 3;
	recv(&m, append_msg(1, 5, 2, 1, 0, 0, NULL));	/* our 2 differs */
	assert_false(answer(&m)->success);
	recv(&m, msg);
	assert_true(m.out.need_rebuild);
}

static void
impossible_answers_are_ignored(void **state)
{
	struct raft_msg msg;

	lead();
	propose(&m, 2, 0);
	msg = (struct raft_msg) {.type = RAFT_MSG_APPEND_REPLY, .from = 2, .term = 5,
	.success = true, .match = 4, .round = m.r.round};
	recv(&m, msg);				/* more than we have */
	assert_int_equal(m.r.progress[2].match, 1);
	msg.match = 3;
	msg.round = m.r.round + 1;	/* a round that never was */
	recv(&m, msg);
	assert_int_equal(m.r.progress[2].match, 1);
	msg.round = m.r.round;
	msg.from = 9;				/* a stranger */
	recv(&m, msg);
	assert_int_equal(m.r.progress[9].match, 0);
	msg.from = 2;
	msg.success = false;
	msg.hint = 1000;
	recv(&m, msg);
	assert_false(m.r.progress[2].probing);
	assert_int_equal(raft_commit(&m.r), 1);
}

static void
malformed_messages_are_ignored(void **state)
{
	static const uint8_t no_config[] = {2, 1, RAFT_VOTER, 1, RAFT_VOTER};
	const struct raft_entry bad[] = {
		{.term = 0, .type = RAFT_ENTRY_DATA},
		{.term = 6, .type = RAFT_ENTRY_DATA},
		{.term = 4, .type = RAFT_ENTRY_DATA},
		{.term = 5, .type = 3},
		{.term = 5, .type = RAFT_ENTRY_DATA, .len = 1, .data = NULL},
		{.term = 5, .type = RAFT_ENTRY_CONFIG, .len = 3, .data = no_config},
		{.term = 5, .type = RAFT_ENTRY_CONFIG, .len = 5, .data = no_config},
		{.term = 5, .type = RAFT_ENTRY_CONFIG, .len = 0, .data = no_config},
	};
	struct raft_msg msg;
	struct raft before;

	follow(2, TERMS(3, 5));
	before = m.r;
	for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
	{
		msg = append_msg(1, 5, 2, 5, 2, 1, TERMS(5));
		msg.entries = &bad[i];
		recv(&m, msg);
		assert_int_equal(m.out.n_msg + m.out.n_append, 0);
		assert_memory_equal(&before, &m.r, sizeof(before));
	}
	for (unsigned i = 0; i < 9; i++)
	{
		msg = append_msg(1, 5, 2, 5, 2, 0, NULL);
		switch (i)
		{
			case 0: msg.from = 0; break;
			case 1: msg.from = RAFT_MAX_MEMBERS + 1; break;
			case 2: msg.from = 2; break;	/* ourselves */
			case 3: msg.to = 3; break;
			case 4: msg.type = 0; break;
			case 5: msg.type = 200; break;
			case 6: msg.prev_index = UINT64_MAX; break;
			case 7: msg.prev_term = 0; break;
			case 8: msg.n_entries = 1; break;	/* entries is NULL */
		}
		recv(&m, msg);
		assert_int_equal(m.out.n_msg + m.out.n_append, 0);
		assert_memory_equal(&before, &m.r, sizeof(before));
	}
	recv(&m, append_msg(3, 5, 2, 5, 2, 0, NULL));	/* two leaders in a term */
	assert_memory_equal(&before, &m.r, sizeof(before));
	recv(&m, (struct raft_msg) {.type = RAFT_MSG_VOTE, .from = 3, .term = 5, .last_index = 1, .last_term = 5});
	assert_int_equal(m.out.n_msg, 0);	/* a log newer than its term */

	lead();
	recv(&m, append_msg(2, 5, 1, 5, 0, 1, TERMS(5)));
	assert_int_equal(m.r.role, RAFT_LEADER);
	assert_int_equal(m.last, 1);
}

static void
proposals_are_for_leaders(void **state)
{
	struct raft_entry e = {.type = RAFT_ENTRY_CONFIG};
	uint64_t	first;

	follow(1, TERMS(5));
	assert_int_equal(propose(&m, 1, 0), RAFT_NOT_LEADER);
	lead();
	assert_int_equal(propose(&m, 0, 0), RAFT_BAD_ARGUMENT);
	assert_int_equal(raft_propose(&m.r, &e, 1, m.now, &first, &m.out), RAFT_BAD_ARGUMENT);
	assert_int_equal(m.r.last_index, 1);
	assert_int_equal(propose(&m, 3, 0), RAFT_OK);
	assert_int_equal(m.log[4].entry.term, 5);

	/* Overtaken by another leader: what it proposed in the old term goes */
	recv(&m, append_msg(3, 6, 1, 5, 1, 1, TERMS(6)));
	assert_int_equal(m.out.truncate_from, 2);
	assert_int_equal(m.last, 2);
	assert_int_equal(propose(&m, 1, 0), RAFT_NOT_LEADER);
}

static void
a_stopped_member_is_silent(void **state)
{
	uint64_t	first;
	struct raft_entry e = {.type = RAFT_ENTRY_DATA};

	lead();
	raft_stop(&m.r);
	assert_int_equal(raft_next_due(&m.r), UINT64_MAX);
	m.now += 10 * T;
	raft_tick(&m.r, m.now, &m.out);
	assert_int_equal(m.out.n_msg, 0);
	recv(&m, (struct raft_msg) {.type = RAFT_MSG_VOTE, .from = 3, .term = 9, .last_index = 9, .last_term = 8});
	assert_int_equal(m.out.n_msg, 0);
	recv(&m, append_msg(3, 9, 1, 5, 1, 1, TERMS(9)));
	assert_int_equal(m.out.n_msg + m.out.n_append, 0);
	persisted(&m, 1);
	assert_int_equal(m.out.n_msg, 0);
	raft_peer_up(&m.r, 2, m.now, &m.out);
	assert_false(send_to(&m, 2, &sent));
	assert_int_equal(raft_propose(&m.r, &e, 1, m.now, &first, &m.out), RAFT_NOT_LEADER);
	assert_int_equal(m.r.role, RAFT_STOPPED);
}

static void
start_checks_what_it_is_given(void **state)
{
	struct raft_options opt;

	member_start(&m, 1, "vvv", 5, 3, TERMS(3, 4, 5));
	opt = member_options(&m, 1);
	assert_int_equal(raft_init(&m.r, &opt, 5, 2, 3, m.now), RAFT_OK);
	assert_int_equal(raft_commit(&m.r), 3);
	assert_int_equal(m.r.vote, 2);
	assert_int_equal(raft_init(&m.r, &opt, 5, 2, 4, m.now), RAFT_BAD_ARGUMENT);	/* lost entries */
	assert_int_equal(raft_init(&m.r, &opt, 2, 2, 0, m.now), RAFT_OK);	/* a copied log */
	assert_int_equal(m.r.term, 5);
	assert_int_equal(m.r.vote, 0);
	opt.id = 0;
	assert_int_equal(raft_init(&m.r, &opt, 5, 0, 0, m.now), RAFT_BAD_ARGUMENT);
	opt = member_options(&m, 1);
	opt.heartbeat_ms = T;
	assert_int_equal(raft_init(&m.r, &opt, 5, 0, 0, m.now), RAFT_BAD_ARGUMENT);
	opt = member_options(&m, 1);
	opt.log_ops = NULL;
	assert_int_equal(raft_init(&m.r, &opt, 5, 0, 0, m.now), RAFT_BAD_ARGUMENT);
	assert_int_equal(m.r.role, RAFT_STOPPED);
}

/* ---- anything at all ---- */

static uint64_t chaos;

static uint64_t
below(uint64_t n)
{
	chaos = chaos * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
	return (chaos >> 33) % n;
}

/* Mostly near what would be right, now and then absurd */
static uint64_t
odd_number(uint64_t near)
{
	switch (below(12))
	{
		case 0: return 0;
		case 1: return UINT64_MAX - below(3);
		case 2: return below(2 * LOG_SIZE);
		case 3: return near + 2;
		case 4: return near > 2 ? near - 2 : 0;
		default: return near + below(3) - (near > 0 ? 1 : 0);
	}
}

static struct raft_msg
odd_message(struct raft_entry *entry)
{
	struct raft_msg msg = {
		.type = (uint8_t) below(11), .from = (uint8_t) below(6), .to = (uint8_t) (below(20) == 0 ? below(255) : 1),
		.term = below(50) == 0 ? m.r.term + 1 : below(4) == 0 ? odd_number(m.r.term) : m.r.term,
		.last_index = odd_number(m.last), .last_term = odd_number(m.r.last_term),
		.transfer = below(2) == 0, .granted = below(2) == 0, .success = below(2) == 0,
		.prev_index = odd_number(m.last), .prev_term = odd_number(m.r.last_term),
		.commit = odd_number(raft_commit(&m.r)), .round = odd_number(m.r.round),
		.match = odd_number(m.last), .hint = odd_number(m.last),
		.first_index = odd_number(m.last), .n_entries = (unsigned) below(4), .entries = entry
	};

	if (msg.term > 1000000)
		msg.term = m.r.term;	/* else nothing is ever newer again */
	if (below(2) == 0 && msg.prev_index <= m.last)
		msg.prev_term = member_log_term(&m, msg.prev_index);
	for (unsigned i = 0; i < msg.n_entries; i++)
	{
		static uint8_t payload[8];

		for (size_t b = 0; b < sizeof(payload); b++)
			payload[b] = (uint8_t) below(5);
		entry[i] = (struct raft_entry) {
			.term = below(8) == 0 ? odd_number(msg.prev_term) : msg.term,
			.type = (uint8_t) (below(6) == 0 ? below(255) : RAFT_ENTRY_DATA - below(2)),
			.len = (uint32_t) below(sizeof(payload)), .data = payload
		};
	}
	return msg;
}

/* Whatever comes in, the core stays consistent (act() checks) and takes nothing back */
static void
odd_messages_do_no_harm(void **state)
{
	struct raft_entry entry[4];
	unsigned	roles = 0;

	for (unsigned life = 0; life < 400; life++)
	{
		chaos = life;
		member_start(&m, 1, life % 3 == 0 ? "vvvlr" : "vvv", 3, 4, TERMS(1, 1, 2, 3));
		for (unsigned step = 0; step < 500 && m.last < LOG_SIZE - 20; step++)
		{
			const uint64_t commit = m.r.commit;
			const uint64_t term = m.r.term;
			const enum raft_role role = m.r.role;

			m.now += below(BEAT);
			m.out.truncate_from = 0;
			switch (below(12))
			{
				case 0:
					tick(&m);
					break;
				case 1:
					persisted(&m, odd_number(m.last) % (m.last + 2));
					break;
				case 2:
					propose(&m, (unsigned) below(3), 3);
					break;
				case 3:
					raft_peer_down(&m.r, (uint8_t) below(20), m.now, &m.out);
					act(&m);
					break;
				case 4:
					raft_peer_up(&m.r, (uint8_t) below(20), m.now, &m.out);
					act(&m);
					break;
				case 5:
					if (below(10) == 0 && m.r.role == RAFT_FOLLOWER && raft_is_voter(&m.r, 1))
						make_leader(&m);
					break;
				case 6:
					raft_transfer(&m.r, (uint8_t) below(20), m.now, &m.out);
					act(&m);
					break;
				case 7:
					raft_read(&m.r, step, m.now, &m.out);
					act(&m);
					break;
				default:
					recv(&m, odd_message(entry));
					break;
			}
			for (uint8_t peer = 0; peer < 20; peer++)
				for (unsigned n = 0; send_to(&m, peer, &sent); n++)
					assert_true(n < 100);
			assert_true(m.r.commit >= commit && m.r.commit <= m.last);
			assert_true(m.r.durable <= m.last && m.r.verified <= m.last);
			assert_true(m.r.term >= term);
			assert_true(m.out.truncate_from == 0 ||
						(m.out.truncate_from > commit && role != RAFT_LEADER) || m.r.term > term);
			assert_true(raft_next_due(&m.r) <= m.now + 3 * T);
			roles |= 1U << m.r.role;
		}
	}
	assert_int_equal(roles, 1U << RAFT_FOLLOWER | 1U << RAFT_PRECANDIDATE | 1U << RAFT_CANDIDATE |
					 1U << RAFT_LEADER);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(prevote_comes_first),
		cmocka_unit_test(first_election_comes_early),
		cmocka_unit_test(promises_then_votes_then_leader),
		cmocka_unit_test(votes_of_strangers_do_not_count),
		cmocka_unit_test(only_voters_stand),
		cmocka_unit_test(the_longer_log_stands_when_asked),
		cmocka_unit_test(silence_is_waited_out_at_random),
		cmocka_unit_test(a_heard_leader_is_kept),
		cmocka_unit_test(only_a_complete_log_gets_votes),
		cmocka_unit_test(one_vote_per_term),
		cmocka_unit_test(the_past_is_told_the_term),
		cmocka_unit_test(a_leader_without_majority_resigns),
		cmocka_unit_test(a_closed_link_starts_an_election),
		cmocka_unit_test(a_split_vote_is_repeated_soon),
		cmocka_unit_test(entries_are_answered_when_durable),
		cmocka_unit_test(a_repeated_append_changes_nothing),
		cmocka_unit_test(a_gap_is_refused),
		cmocka_unit_test(a_stale_tail_is_not_answered_for),
		cmocka_unit_test(a_refusal_passes_whole_terms),
		cmocka_unit_test(what_is_committed_is_never_cut),
		cmocka_unit_test(a_forgotten_place_is_taken_as_agreed),
		cmocka_unit_test(every_round_is_answered_once),
		cmocka_unit_test(figure_8),
		cmocka_unit_test(the_own_disk_counts_like_any_other),
		cmocka_unit_test(a_new_commit_index_is_pushed),
		cmocka_unit_test(the_window_is_kept),
		cmocka_unit_test(a_large_entry_still_fits),
		cmocka_unit_test(a_refused_peer_is_probed),
		cmocka_unit_test(a_new_link_starts_with_a_probe),
		cmocka_unit_test(who_lacks_forgotten_entries_is_told),
		cmocka_unit_test(a_rebuild_is_believed_only_if_true),
		cmocka_unit_test(impossible_answers_are_ignored),
		cmocka_unit_test(malformed_messages_are_ignored),
		cmocka_unit_test(proposals_are_for_leaders),
		cmocka_unit_test(a_stopped_member_is_silent),
		cmocka_unit_test(start_checks_what_it_is_given),
		cmocka_unit_test(odd_messages_do_no_harm),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
