/*-------------------------------------------------------------------------
 *
 * test_raft_commit_if.c
 *		A follower that counts the majority with its own disk: what its leader
 *		tells it, what it makes of that, and what reads wait for (R7).
 *
 *-------------------------------------------------------------------------
 */
#include "raft_member.h"

static struct member m;
static struct raft_msg sent;

static void
send_all(void)
{
	for (unsigned i = 0; i < m.r.config.n; i++)
		while (send_to(&m, m.r.config.member[i].id, &sent))
			;
}

/* Member 1 leads in term 5.  Its no-op at 1 is committed; 2 and 3 are sent, and on no disk. */
static void
lead_with_two_entries(const char *kinds)
{
	member_start(&m, 1, kinds, 4, 0, NULL);
	make_leader(&m);
	persisted(&m, 1);
	for (unsigned i = 1; i < m.r.config.n; i++)
		ack(&m, m.r.config.member[i].id, 1);
	assert_int_equal(propose(&m, 2, 1), RAFT_OK);
	send_all();
	assert_int_equal(m.r.commit, 1);
}

/* The conditional commit index; 0: there is nothing to tell */
static uint64_t
told(uint8_t peer, uint64_t awaited)
{
	if (!raft_commit_if(&m.r, peer, awaited, &sent))
		return 0;
	assert_int_equal(sent.type, RAFT_MSG_COMMIT_IF);
	assert_int_equal(sent.to, peer);
	assert_int_equal(sent.term, m.r.term);
	return sent.commit;
}

static void
tell(uint8_t from, uint64_t term, uint64_t commit)
{
	recv(&m, (struct raft_msg) {.type = RAFT_MSG_COMMIT_IF, .from = from, .term = term, .commit = commit});
	assert_int_equal(m.out.n_msg, 0);
}

/* ---- the leader ---- */

static void
of_three_the_leaders_disk_is_enough(void **state)
{
	static const char *const clusters[] = {"vvv", "vvr", "vv", "vvvl"};

	for (unsigned i = 0; i < sizeof(clusters) / sizeof(clusters[0]); i++)
	{
		lead_with_two_entries(clusters[i]);
		assert_int_equal(told(2, 2), 0);
		persisted(&m, 2);
		assert_int_equal(told(2, 3), 0);
		assert_int_equal(told(2, 2), 2);
		assert_int_equal(told(2, 2), 0);	/* once */
		assert_int_equal(m.r.commit, 1);
	}
}

static void
of_five_it_takes_one_more(void **state)
{
	lead_with_two_entries("vvvvv");
	persisted(&m, 3);
	assert_int_equal(told(2, 2), 0);
	ack(&m, 2, 2);
	assert_int_equal(told(2, 2), 0);	/* its disk counts once */
	assert_int_equal(told(3, 2), 2);
}

static void
only_voters_count(void **state)
{
	lead_with_two_entries("vvvl");
	persisted(&m, 3);
	assert_int_equal(told(4, 2), 0);
	assert_int_equal(told(9, 2), 0);

	/* nor does a leader that has removed itself */
	lead_with_two_entries("vvvv");
	assert_int_equal(change(&m, "-vvv"), RAFT_OK);
	persisted(&m, 4);
	assert_int_equal(told(2, 2), 0);
	ack(&m, 3, 2);
	assert_int_equal(told(2, 2), 2);
}

static void
nothing_is_told_of_what_was_not_sent(void **state)
{
	lead_with_two_entries("vvv");
	assert_int_equal(propose(&m, 1, 1), RAFT_OK);
	persisted(&m, 4);
	assert_int_equal(told(2, 4), 0);
	assert_int_equal(told(2, 2), 3);
}

static void
nothing_is_told_before_the_noop(void **state)
{
	member_start(&m, 1, "vvv", 4, 3, TERMS(1, 2, 4));
	make_leader(&m);
	ack(&m, 2, 3);
	send_all();
	assert_int_equal(told(2, 3), 0);
	persisted(&m, 4);
	assert_int_equal(told(2, 3), 4);
}

static void
a_new_link_hears_the_commit_index_again(void **state)
{
	lead_with_two_entries("vvv");
	persisted(&m, 3);
	assert_int_equal(told(2, 3), 3);
	ack(&m, 2, 3);
	assert_false(send_to(&m, 2, &sent));

	raft_peer_up(&m.r, 2, m.now, &m.out);
	act(&m);
	assert_int_equal(told(2, 3), 0);
	assert_true(send_to(&m, 2, &sent));
	assert_int_equal(sent.commit, 3);
}

static void
a_read_waits_for_what_was_told(void **state)
{
	uint64_t	index;

	lead_with_two_entries("vvv");
	persisted(&m, 2);
	assert_true(raft_read_for(&m.r, 3, &index));
	assert_int_equal(told(2, 2), 2);
	assert_false(raft_read_for(&m.r, 3, &index));
	assert_int_equal(raft_read(&m.r, 77, m.now, &m.out), RAFT_OK);
	act(&m);
	ack(&m, 3, 1);
	assert_int_equal(m.out.n_read, 0);

	/* but not for what is told after it was asked */
	persisted(&m, 3);
	assert_int_equal(told(2, 3), 3);
	ack(&m, 3, 2);
	assert_int_equal(m.out.n_read, 1);
	assert_true(m.out.read[0].ok);
	assert_int_equal(m.out.read[0].index, 2);
}

/* It answers, and its disk has got no further */
static void
a_stalled_disk_holds_up_no_read(void **state)
{
	lead_with_two_entries("vvv");
	persisted(&m, 3);
	assert_int_equal(told(2, 2), 3);
	assert_int_equal(raft_read(&m.r, 77, m.now, &m.out), RAFT_OK);
	act(&m);
	refuse(&m, 2, 0, 0);		/* says nothing of its disk */
	assert_int_equal(m.out.n_read, 0);
	ack(&m, 2, 1);
	assert_int_equal(m.out.n_read, 1);
	assert_int_equal(m.out.read[0].index, 1);
}

/* It has started anew, and answers a probe: its disk may have more than it says */
static void
a_probe_says_nothing_of_the_disk(void **state)
{
	lead_with_two_entries("vvv");
	persisted(&m, 3);
	assert_int_equal(told(2, 2), 3);
	raft_peer_up(&m.r, 2, m.now, &m.out);
	assert_int_equal(raft_read(&m.r, 77, m.now, &m.out), RAFT_OK);
	assert_true(send_to(&m, 2, &sent));
	ack(&m, 2, sent.prev_index);
	assert_int_equal(m.out.n_read, 0);
	send_all();
	ack(&m, 2, 3);
	assert_int_equal(m.out.n_read, 1);
	assert_int_equal(m.out.read[0].index, 3);
}

/* What it has said counts no more */
static void
a_read_waits_for_who_is_gone(void **state)
{
	lead_with_two_entries("vvvvv");
	persisted(&m, 3);
	ack(&m, 3, 3);
	assert_int_equal(told(2, 2), 3);
	raft_peer_down(&m.r, 3, m.now, &m.out);
	assert_int_equal(raft_read(&m.r, 77, m.now, &m.out), RAFT_OK);
	ack(&m, 2, 3);
	raft_peer_down(&m.r, 2, m.now, &m.out);
	ack(&m, 4, 3);
	assert_int_equal(m.out.n_read, 0);
	ack(&m, 5, 3);
	assert_int_equal(m.out.n_read, 1);
	assert_int_equal(m.out.read[0].index, 3);
}

/* Member 3's disk and the leader's make the majority, the leader's last */
static void
the_own_sync_ends_a_read(void **state)
{
	lead_with_two_entries("vvv");
	ack(&m, 3, 2);
	assert_int_equal(told(2, 2), 2);
	assert_int_equal(raft_read(&m.r, 77, m.now, &m.out), RAFT_OK);
	act(&m);
	ack(&m, 3, 2);
	assert_int_equal(m.out.n_read, 0);
	persisted(&m, 2);
	assert_int_equal(m.out.n_read, 1);
	assert_int_equal(m.out.read[0].index, 2);
}

/* ---- the follower ---- */

static void
it_commits_what_is_on_its_disk(void **state)
{
	member_start(&m, 2, "vvv", 5, 0, NULL);
	recv(&m, append_msg(1, 5, 0, 0, 0, 4, TERMS(5, 5, 5, 5)));
	tell(1, 5, 2);
	assert_int_equal(m.r.commit, 0);
	persisted(&m, 1);
	assert_int_equal(raft_commit(&m.r), 1);
	persisted(&m, 4);
	assert_int_equal(raft_commit(&m.r), 2);
	assert_int_equal(answer(&m)->match, 4);
	tell(1, 5, 3);
	assert_int_equal(raft_commit(&m.r), 3);
	tell(1, 5, 1000);
	assert_int_equal(m.r.commit, 4);
}

static void
earlier_terms_follow_the_noop(void **state)
{
	member_start(&m, 2, "vvv", 5, 0, NULL);
	recv(&m, append_msg(1, 5, 0, 0, 0, 3, TERMS(2, 2, 5)));
	tell(1, 5, 3);
	persisted(&m, 2);
	assert_int_equal(m.r.commit, 0);
	persisted(&m, 3);
	assert_int_equal(raft_commit(&m.r), 3);
}

static void
it_holds_for_one_leader_and_term(void **state)
{
	member_start(&m, 2, "vvv", 5, 0, NULL);
	recv(&m, append_msg(1, 5, 0, 0, 0, 2, TERMS(5, 5)));
	persisted(&m, 1);
	tell(3, 5, 1);
	tell(1, 4, 1);
	assert_int_equal(m.r.commit, 0);

	tell(1, 5, 2);
	recv(&m, append_msg(3, 6, 1, 5, 1, 1, TERMS(6)));
	persisted(&m, 2);
	assert_int_equal(m.r.commit, 1);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(of_three_the_leaders_disk_is_enough),
		cmocka_unit_test(of_five_it_takes_one_more),
		cmocka_unit_test(only_voters_count),
		cmocka_unit_test(nothing_is_told_of_what_was_not_sent),
		cmocka_unit_test(nothing_is_told_before_the_noop),
		cmocka_unit_test(a_new_link_hears_the_commit_index_again),
		cmocka_unit_test(a_read_waits_for_what_was_told),
		cmocka_unit_test(a_stalled_disk_holds_up_no_read),
		cmocka_unit_test(a_probe_says_nothing_of_the_disk),
		cmocka_unit_test(a_read_waits_for_who_is_gone),
		cmocka_unit_test(the_own_sync_ends_a_read),
		cmocka_unit_test(it_commits_what_is_on_its_disk),
		cmocka_unit_test(earlier_terms_follow_the_noop),
		cmocka_unit_test(it_holds_for_one_leader_and_term),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
