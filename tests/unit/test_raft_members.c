/*-------------------------------------------------------------------------
 *
 * test_raft_members.c
 *		Rules of membership, hand-over and linearizable reads, one by one.
 *
 *-------------------------------------------------------------------------
 */
#include "raft_member.h"

static struct member m;
static struct raft_msg sent;

/* Lead term 5 of these members with the no-op committed and everybody streaming */
static void
lead(const char *kinds)
{
	member_start(&m, 1, kinds, 4, 0, NULL);
	make_leader(&m);
	persisted(&m, 1);
	for (uint8_t peer = 2; peer <= strlen(kinds); peer++)
		if (kinds[peer - 1] != '-')
		{
			ack(&m, peer, 1);
			while (send_to(&m, peer, &sent))
				;
		}
	assert_int_equal(raft_commit(&m.r), 1);
}

/* Everybody acknowledges all there is */
static void
all_ack(void)
{
	persisted(&m, m.last);
	for (uint8_t peer = 2; peer <= 6; peer++)
		while (send_to(&m, peer, &sent))
			ack(&m, peer, m.last);
}

static uint8_t
kind_of(uint8_t id)
{
	for (unsigned i = 0; i < m.r.config.n; i++)
		if (m.r.config.member[i].id == id)
			return m.r.config.member[i].kind;
	return 0;
}

/* ---- configurations ---- */

static void
config_bytes(void **state)
{
	struct raft_config c = config_of("v-lr");
	struct raft_config d;
	uint8_t		buf[1 + 2 * RAFT_MAX_MEMBERS];

	assert_int_equal(raft_config_encode(&c, buf, sizeof(buf)), 7);
	assert_int_equal(raft_config_encode(&c, buf, 6), 0);
	assert_int_equal(raft_config_decode(&d, buf, sizeof(buf)), 7);	/* the driver's bytes follow */
	assert_int_equal(d.n, 3);
	assert_int_equal(d.member[2].id, 4);
	assert_int_equal(d.member[2].kind, RAFT_REFEREE);
	for (size_t len = 0; len < 7; len++)
		assert_int_equal(raft_config_decode(&d, buf, len), 0);
	buf[0] = RAFT_MAX_MEMBERS + 1;
	assert_int_equal(raft_config_decode(&d, buf, sizeof(buf)), 0);
}

static void
a_change_is_in_force_when_appended(void **state)
{
	lead("vvv");
	assert_int_equal(change(&m, "vvvl"), RAFT_OK);
	assert_true(m.out.config_changed);
	assert_int_equal(m.r.config_index, 2);
	assert_int_equal(m.log[2].entry.type, RAFT_ENTRY_CONFIG);
	assert_int_equal(m.log[2].entry.term, 5);
	assert_false(send_to(&m, 4, &sent));	/* no link to it yet */
	raft_peer_up(&m.r, 4, m.now, &m.out);
	assert_true(send_to(&m, 4, &sent));
	assert_true(raft_commit(&m.r) == 1);
	persisted(&m, 2);
	ack(&m, 4, 0);
	ack(&m, 4, 2);				/* a learner's disk does not count */
	assert_int_equal(raft_commit(&m.r), 1);
	ack(&m, 2, 2);
	assert_int_equal(raft_commit(&m.r), 2);

	/* Three of four voters from the promotion on */
	all_ack();
	assert_int_equal(change(&m, "vvvv"), RAFT_OK);
	persisted(&m, 3);
	ack(&m, 2, 3);
	assert_int_equal(raft_commit(&m.r), 2);
	ack(&m, 4, 3);
	assert_int_equal(raft_commit(&m.r), 3);
}

static void
impossible_changes_are_refused(void **state)
{
	struct raft_entry e = {.type = RAFT_ENTRY_CONFIG};
	uint64_t	index;

	lead("vvvl");
	assert_int_equal(change(&m, "vv-v"), RAFT_BAD_ARGUMENT);	/* two differences */
	assert_int_equal(change(&m, "vvvlv"), RAFT_BAD_ARGUMENT);	/* not as a learner */
	assert_int_equal(change(&m, ""), RAFT_BAD_ARGUMENT);
	assert_int_equal(raft_change(&m.r, &e, m.now, &index, &m.out), RAFT_BAD_ARGUMENT);
	assert_int_equal(m.last, 1);
	assert_int_equal(change(&m, "vvvl"), RAFT_OK);	/* only the driver's bytes differ */
	assert_int_equal(change(&m, "vv-l"), RAFT_BUSY);	/* not committed yet */
	all_ack();
	assert_int_equal(change(&m, "vv-l"), RAFT_OK);

	lead("v");
	assert_int_equal(change(&m, "r"), RAFT_BAD_ARGUMENT);	/* nobody left to lead */

	member_start(&m, 1, "vvv", 4, 1, TERMS(4));
	assert_int_equal(change(&m, "vv"), RAFT_NOT_LEADER);
	make_leader(&m);
	assert_int_equal(change(&m, "vv"), RAFT_BUSY);	/* nothing committed in this term */
	persisted(&m, 2);
	ack(&m, 2, 2);
	assert_int_equal(change(&m, "vv"), RAFT_OK);
}

static void
a_learner_must_have_caught_up(void **state)
{
	lead("vvv");
	for (unsigned i = 0; i < 10; i++)
		propose(&m, 16, 0);
	all_ack();
	assert_int_equal(change(&m, "vvvl"), RAFT_OK);
	all_ack();
	assert_int_equal(change(&m, "vvvv"), RAFT_BUSY);	/* never heard of */
	raft_peer_up(&m.r, 4, m.now, &m.out);
	assert_true(send_to(&m, 4, &sent));
	refuse(&m, 4, 0, 0);
	assert_true(send_to(&m, 4, &sent));
	assert_int_equal(sent.prev_index, 0);
	ack(&m, 4, 0);
	assert_int_equal(change(&m, "vvvv"), RAFT_BUSY);
	m.now += 3 * T;				/* slow; the others are still there */
	ack(&m, 2, m.last);
	ack(&m, 3, m.last);
	ack(&m, 4, m.last);
	assert_int_equal(change(&m, "vvvv"), RAFT_BUSY);	/* took too long */
	m.now += BEAT;
	ack(&m, 4, m.last);
	assert_int_equal(change(&m, "vvvv"), RAFT_OK);	/* the last stretch was short */
	assert_int_equal(kind_of(4), RAFT_VOTER);

	lead("vvvl");
	m.now += BEAT;
	ack(&m, 4, 1);
	assert_int_equal(change(&m, "vvvr"), RAFT_OK);
	assert_int_equal(kind_of(4), RAFT_REFEREE);
}

/* The entries of a CONFIG message to a follower */
static struct raft_msg
config_msg(uint64_t term, uint64_t prev, uint64_t prev_term, const char *kinds)
{
	static uint8_t payload[1 + 2 * RAFT_MAX_MEMBERS];
	static struct raft_entry e;
	const struct raft_config c = config_of(kinds);
	struct raft_msg msg = append_msg(2, term, prev, prev_term, 0, 0, NULL);

	e = (struct raft_entry) {
		.term = term, .type = RAFT_ENTRY_CONFIG, .data = payload,
		.len = (uint32_t) raft_config_encode(&c, payload, sizeof(payload))
	};
	msg.n_entries = 1;
	msg.entries = &e;
	return msg;
}

static void
a_change_goes_with_its_entry(void **state)
{
	member_start(&m, 1, "vvvvv", 4, 1, TERMS(4));
	recv(&m, config_msg(5, 1, 4, "vvvv"));
	assert_true(m.out.config_changed);
	assert_int_equal(m.r.config_index, 2);
	assert_false(raft_is_voter(&m.r, 5));
	recv(&m, config_msg(5, 2, 5, "vvv"));
	assert_int_equal(m.r.config_index, 3);
	recv(&m, append_msg(3, 6, 2, 5, 0, 1, TERMS(6)));	/* cuts the second one */
	assert_true(m.out.config_changed);
	assert_int_equal(m.r.config_index, 2);
	assert_true(raft_is_voter(&m.r, 4));
	recv(&m, append_msg(4, 7, 1, 4, 0, 2, TERMS(7, 7)));	/* and both */
	assert_int_equal(m.r.config_index, 0);
	assert_true(raft_is_voter(&m.r, 5));
	recv(&m, config_msg(7, 3, 7, "vvvv"));
	assert_int_equal(m.out.n_append, 0);	/* from one who does not lead */
	assert_true(raft_is_voter(&m.r, 5));
}

static void
who_is_removed_is_told(void **state)
{
	lead("vvvv");
	assert_int_equal(change(&m, "vvv"), RAFT_OK);
	assert_false(send_to(&m, 4, &sent));	/* not yet */
	persisted(&m, 2);
	ack(&m, 2, 2);
	assert_int_equal(raft_commit(&m.r), 2); /* it does not count any more */
	assert_true(send_to(&m, 4, &sent));	/* its removal, and that it is final */
	assert_int_equal(sent.n_entries, 1);
	assert_int_equal(sent.commit, 2);
	propose(&m, 1, 0);
	m.now += BEAT;
	tick(&m);
	assert_false(send_to(&m, 4, &sent));

	/* A removed member does not stand */
	member_start(&m, 4, "vvv", 4, 1, TERMS(4));
	for (unsigned i = 0; i < 3; i++)
		tick_due(&m);
	assert_int_equal(m.r.role, RAFT_FOLLOWER);
}

static void
a_leader_that_removed_itself_hands_over(void **state)
{
	lead("vvv");
	assert_int_equal(change(&m, "-vv"), RAFT_OK);
	assert_int_equal(m.r.role, RAFT_LEADER);
	assert_true(send_to(&m, 2, &sent));
	assert_true(send_to(&m, 3, &sent));
	persisted(&m, 2);
	ack(&m, 2, 2);
	assert_int_equal(raft_commit(&m.r), 1);	/* its own disk does not count */
	ack(&m, 3, 2);
	assert_int_equal(raft_commit(&m.r), 2);
	assert_int_equal(count_msgs(&m, RAFT_MSG_TIMEOUT_NOW), 1);
	assert_int_equal(propose(&m, 1, 0), RAFT_TRANSFERRING);

	/* The successor does not answer: it resigns all the same */
	for (uint64_t waited = 0; waited < T; waited += BEAT)
	{
		m.now += BEAT;
		ack(&m, 2, 2);
		ack(&m, 3, 2);
		tick(&m);
	}
	assert_int_equal(m.r.role, RAFT_FOLLOWER);
}

/* ---- hand-over ---- */

static void
a_transfer_flushes_first(void **state)
{
	lead("vvv");
	propose(&m, 3, 0);
	raft_transfer(&m.r, 2, m.now, &m.out);
	act(&m);
	assert_int_equal(m.out.n_msg, 0);
	assert_int_equal(propose(&m, 1, 0), RAFT_TRANSFERRING);
	assert_int_equal(change(&m, "vv"), RAFT_TRANSFERRING);
	assert_int_equal(raft_transfer(&m.r, 3, m.now, &m.out), RAFT_BUSY);
	assert_true(send_to(&m, 2, &sent));
	ack(&m, 2, 3);
	assert_int_equal(count_msgs(&m, RAFT_MSG_TIMEOUT_NOW), 0);
	ack(&m, 2, 4);
	assert_int_equal(answer(&m)->type, RAFT_MSG_TIMEOUT_NOW);
	assert_int_equal(answer(&m)->to, 2);
	ack(&m, 2, 4);
	assert_int_equal(m.out.n_msg, 0);	/* once ... */
	m.now += BEAT;
	ack(&m, 3, 4);
	tick(&m);
	assert_int_equal(count_msgs(&m, RAFT_MSG_TIMEOUT_NOW), 1);	/* ... per heartbeat */

	/* The successor's vote request is granted though we are well */
	recv(&m, (struct raft_msg) {.type = RAFT_MSG_VOTE, .from = 2, .term = 6, .last_index = 4,
		 .last_term = 5, .transfer = true});
	assert_true(answer(&m)->granted);
	assert_int_equal(m.r.role, RAFT_FOLLOWER);
	assert_int_equal(m.saved_vote, 2);
}

static void
a_transfer_ends_in_time(void **state)
{
	lead("vvv");
	assert_int_equal(raft_transfer(&m.r, 2, m.now, &m.out), RAFT_OK);
	assert_int_equal(count_msgs(&m, RAFT_MSG_TIMEOUT_NOW), 1);
	for (uint64_t waited = 0; waited < T; waited += BEAT)
	{
		assert_int_equal(propose(&m, 1, 0), RAFT_TRANSFERRING);
		m.now += BEAT;
		ack(&m, 3, 1);
		tick(&m);
	}
	assert_int_equal(propose(&m, 1, 0), RAFT_OK);

	assert_int_equal(raft_transfer(&m.r, 2, m.now, &m.out), RAFT_OK);
	raft_peer_down(&m.r, 2, m.now, &m.out);
	assert_int_equal(propose(&m, 1, 0), RAFT_OK);
	assert_int_equal(raft_transfer(&m.r, 2, m.now, &m.out), RAFT_BUSY);
	assert_int_equal(raft_transfer(&m.r, 1, m.now, &m.out), RAFT_BAD_ARGUMENT);
	assert_int_equal(raft_transfer(&m.r, 0, m.now, &m.out), RAFT_BAD_ARGUMENT);
	assert_int_equal(raft_transfer(&m.r, 9, m.now, &m.out), RAFT_BAD_ARGUMENT);
}

static void
timeout_now_skips_the_prevote(void **state)
{
	struct raft_msg msg = {.type = RAFT_MSG_TIMEOUT_NOW, .from = 2, .term = 5};

	member_start(&m, 1, "vvv", 5, 1, TERMS(5));
	recv(&m, msg);				/* not our leader, as far as we know */
	assert_int_equal(m.r.role, RAFT_FOLLOWER);
	recv(&m, append_msg(2, 5, 1, 5, 1, 0, NULL));
	recv(&m, msg);
	assert_int_equal(m.r.role, RAFT_CANDIDATE);
	assert_int_equal(m.saved_term, 6);
	assert_int_equal(count_msgs(&m, RAFT_MSG_VOTE), 2);
	assert_true(m.out.msg[0].transfer);
	recv(&m, msg);				/* of a term that is over */
	assert_int_equal(m.r.term, 6);

	member_start(&m, 3, "vvl", 5, 1, TERMS(5));	/* a learner is no successor */
	recv(&m, append_msg(2, 5, 1, 5, 1, 0, NULL));
	recv(&m, msg);
	assert_int_equal(m.r.role, RAFT_FOLLOWER);
}

static void
a_referee_hands_over(void **state)
{
	member_start(&m, 1, "rvv", 4, 1, TERMS(4));
	assert_true(raft_next_due(&m.r) >= m.now + 2 * T);	/* it does not hurry */
	make_leader(&m);
	persisted(&m, 2);
	assert_int_equal(propose(&m, 1, 0), RAFT_OK);	/* somebody has to */
	assert_true(send_to(&m, 3, &sent));
	ack(&m, 3, 1);
	assert_int_equal(m.r.transfer_to, 0);	/* has not the no-op yet */
	assert_true(send_to(&m, 3, &sent));
	ack(&m, 3, 2);
	assert_int_equal(m.r.transfer_to, 3);
	assert_int_equal(propose(&m, 1, 0), RAFT_TRANSFERRING);
	ack(&m, 3, 3);
	assert_int_equal(answer(&m)->type, RAFT_MSG_TIMEOUT_NOW);
	assert_int_equal(answer(&m)->to, 3);

	/* In vain: proposals are taken again for a while before the next try */
	for (uint64_t waited = 0; waited < T; waited += BEAT)
	{
		m.now += BEAT;
		ack(&m, 3, 3);
		tick(&m);
	}
	assert_int_equal(propose(&m, 1, 0), RAFT_OK);
	for (uint64_t waited = 0; waited < 2 * T; waited += BEAT)
	{
		m.now += BEAT;
		ack(&m, 3, 3);
		tick(&m);
	}
	assert_int_equal(m.r.transfer_to, 3);

	member_start(&m, 2, "vrv", 4, 0, NULL);	/* nor after a closed link */
	recv(&m, append_msg(1, 5, 0, 0, 0, 0, NULL));
	raft_peer_down(&m.r, 1, m.now, &m.out);
	assert_true(raft_next_due(&m.r) >= m.now + 2 * BEAT);
}

/* ---- linearizable reads ---- */

static enum raft_error
ask(uint64_t ctx)
{
	const enum raft_error error = raft_read(&m.r, ctx, m.now, &m.out);

	act(&m);
	return error;
}

static void
a_read_needs_a_majority_asked_later(void **state)
{
	uint64_t	old_round;

	lead("vvvvv");
	m.now += BEAT;
	tick(&m);
	assert_true(send_to(&m, 2, &sent));	/* a heartbeat before the read */
	assert_true(send_to(&m, 3, &sent));
	old_round = sent.round;
	assert_int_equal(ask(77), RAFT_OK);
	assert_int_equal(m.out.n_read, 0);
	for (uint8_t peer = 2; peer <= 3; peer++)
	{
		recv(&m, (struct raft_msg) {.type = RAFT_MSG_APPEND_REPLY, .from = peer, .term = 5,
			 .success = true, .match = 1, .round = old_round});
		assert_int_equal(m.out.n_read, 0);	/* says nothing about now */
	}
	assert_true(send_to(&m, 2, &sent));	/* asked at once */
	assert_true(sent.round > old_round);
	assert_int_equal(ask(78), RAFT_OK);	/* after somebody was sent that round */
	ack(&m, 2, 1);
	assert_int_equal(m.out.n_read, 0);
	recv(&m, (struct raft_msg) {.type = RAFT_MSG_APPEND_REPLY, .from = 3, .term = 5,
		 .success = false, .hint = 0, .round = sent.round});	/* a refusal confirms as well */
	assert_int_equal(m.out.n_read, 1);
	assert_int_equal(m.out.read[0].ctx, 77);
	assert_true(m.out.read[0].ok);
	assert_int_equal(m.out.read[0].index, 1);
	ack(&m, 4, 1);
	assert_int_equal(m.out.n_read, 1);
	assert_int_equal(m.out.read[0].ctx, 78);
}

static void
reads_before_the_noop_wait_for_it(void **state)
{
	member_start(&m, 1, "vvv", 4, 3, TERMS(1, 2, 4));
	assert_int_equal(ask(1), RAFT_NOT_LEADER);
	make_leader(&m);
	assert_int_equal(ask(1), RAFT_OK);
	ack(&m, 2, 3);
	assert_int_equal(m.out.n_read, 1);
	assert_int_equal(m.out.read[0].index, 4);	/* the no-op: nothing older is missed */
}

static void
who_makes_a_majority_needs_no_round(void **state)
{
	uint64_t	index = 0;

	lead("vvrl");
	assert_true(raft_read_for(&m.r, 2, &index));
	assert_int_equal(index, 1);
	assert_true(raft_read_for(&m.r, 3, &index));
	assert_false(raft_read_for(&m.r, 4, &index));
	assert_false(raft_read_for(&m.r, 1, &index));
	assert_false(raft_read_for(&m.r, 9, &index));
	assert_false(raft_read_for(&m.r, 200, &index));
	lead("vvvv");
	assert_false(raft_read_for(&m.r, 2, &index));

	member_start(&m, 1, "vvv", 4, 3, TERMS(1, 2, 4));
	assert_false(raft_read_for(&m.r, 2, &index));
	make_leader(&m);
	assert_false(raft_read_for(&m.r, 2, &index));	/* before the no-op */
}

static void
reads_fail_with_leadership(void **state)
{
	lead("vvv");
	for (unsigned i = 0; i < RAFT_MAX_READS; i++)
		assert_int_equal(ask(i), RAFT_OK);
	assert_int_equal(ask(99), RAFT_FULL);
	recv(&m, append_msg(2, 6, 1, 5, 1, 0, NULL));
	assert_int_equal(m.out.n_read, RAFT_MAX_READS);
	for (unsigned i = 0; i < RAFT_MAX_READS; i++)
	{
		assert_int_equal(m.out.read[i].ctx, i);
		assert_false(m.out.read[i].ok);
	}

	member_start(&m, 1, "v", 4, 0, NULL);
	tick_due(&m);
	assert_int_equal(ask(5), RAFT_OK);
	assert_int_equal(m.out.n_read, 1);	/* alone: at once */
	assert_true(m.out.read[0].ok);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(config_bytes),
		cmocka_unit_test(a_change_is_in_force_when_appended),
		cmocka_unit_test(impossible_changes_are_refused),
		cmocka_unit_test(a_learner_must_have_caught_up),
		cmocka_unit_test(a_change_goes_with_its_entry),
		cmocka_unit_test(who_is_removed_is_told),
		cmocka_unit_test(a_leader_that_removed_itself_hands_over),
		cmocka_unit_test(a_transfer_flushes_first),
		cmocka_unit_test(a_transfer_ends_in_time),
		cmocka_unit_test(timeout_now_skips_the_prevote),
		cmocka_unit_test(a_referee_hands_over),
		cmocka_unit_test(a_read_needs_a_majority_asked_later),
		cmocka_unit_test(reads_before_the_noop_wait_for_it),
		cmocka_unit_test(who_makes_a_majority_needs_no_round),
		cmocka_unit_test(reads_fail_with_leadership),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
