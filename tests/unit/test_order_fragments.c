/*-------------------------------------------------------------------------
 *
 * test_order_fragments.c
 *		Transactions of several entries: all of them in front of the last, or none.
 *
 *-------------------------------------------------------------------------
 */
#include "order_cluster.h"

static void
test_fragments_precede(void **state)
{
	struct cluster *c = cluster_start();
	uint64_t	seen = order_decided_index(c->member[2].order);
	struct txn	t = {.number = 1,.n_fragments = 3,.seen = seen};
	struct wire_entry e;
	uint64_t	index;

	submit_fragment(&c->member[2], 1, 0, 0);
	submit_key(&c->member[2], 2, 2);
	submit_fragment(&c->member[2], 1, 0, 1);
	settle(c);
	submit_key(&c->member[1], 7, 3);
	submit_fragment(&c->member[2], 1, 0, 2);
	submit_txn(&c->member[2], &t);
	settle(c);
	pass(c, 100);
	index = assert_committed(c, &c->member[2], 1);
	assert_true(wire_entry_decode(&e, c->member[3].log[index].data, c->member[3].log[index].len));
	assert_true(wire_entry_decode(&e, c->member[3].log[index].data, c->member[3].log[index].len));
	assert_true(e.first_fragment > 0 && e.first_fragment < index);
	assert_int_equal(decided_at(&c->member[2], e.first_fragment)->what, ORDER_SKIP);
	assert_int_equal(decided_at(&c->member[3], e.first_fragment)->what, ORDER_SKIP);
	assert_true(wire_entry_decode(&e, c->member[3].log[e.first_fragment].data,
								  c->member[3].log[e.first_fragment].len));
	assert_int_equal(e.kind, WIRE_ENTRY_FRAGMENT);
	assert_int_equal(e.fragment_no, 0);
	assert_int_equal(e.txid.number, 1);
	cluster_free(c);
}

static void
test_missing_fragment_is_refused(void **state)
{
	struct cluster *c = cluster_start();
	struct txn	t = {.number = 1,.n_fragments = 2};

	t.seen = order_decided_index(c->member[2].order);
	submit_fragment(&c->member[2], 1, 0, 0);
	submit_txn(&c->member[2], &t);
	settle(c);
	assert_non_null(verdict_of(&c->member[2], 1));
	assert_int_equal(verdict_of(&c->member[2], 1)->what, ORDER_RETRY);

	/* A whole second attempt passes: what is left of the first does not count. */
	c->member[2].verdicts.n = 0;
	c->now_ms += 20;
	submit_fragment(&c->member[2], 1, 1, 0);
	submit_fragment(&c->member[2], 1, 1, 1);
	t.attempt = 1;
	submit_txn(&c->member[2], &t);
	settle(c);
	pass(c, 100);
	assert_committed(c, &c->member[2], 1);
	cluster_free(c);
}

static void
test_fragments_across_a_term_change(void **state)
{
	struct cluster *c = cluster_start();
	struct txn	t = {.number = 1,.n_fragments = 2};
	struct wire_entry e;
	unsigned	n;

	t.seen = order_decided_index(c->member[2].order);
	submit_fragment(&c->member[2], 1, 0, 0);
	settle(c);
	make_leader(c, 3);
	assert_non_null(verdict_of(&c->member[2], 1));
	assert_int_equal(verdict_of(&c->member[2], 1)->what, ORDER_RETRY);

	c->member[2].verdicts.n = 0;
	submit_fragment(&c->member[2], 1, 1, 0);
	submit_fragment(&c->member[2], 1, 1, 1);
	t.attempt = 1;
	submit_txn(&c->member[2], &t);
	settle(c);
	pass(c, 100);
	assert_committed(c, &c->member[2], 1);
	{
		uint64_t	index = find_txn(&c->member[1], 2, 1, 1, &n);

		assert_true(wire_entry_decode(&e, c->member[1].log[index].data, c->member[1].log[index].len));
		assert_true(wire_entry_decode(&e, c->member[1].log[e.first_fragment].data,
									  c->member[1].log[e.first_fragment].len));
		assert_int_equal(e.attempt, 1);
	}
	cluster_free(c);
}

/* A leader forgets in a later term of its own what it knew in an earlier one. */
static void
test_fragments_of_a_leaders_earlier_term(void **state)
{
	struct cluster *c = cluster_start();
	struct txn	t = {.number = 1,.n_fragments = 2};

	t.seen = order_decided_index(c->member[2].order);
	submit_fragment(&c->member[2], 1, 0, 0);
	settle(c);
	make_leader(c, 3);
	make_leader(c, 1);
	assert_non_null(verdict_of(&c->member[2], 1));
	c->member[2].verdicts.n = 0;
	submit_fragment(&c->member[2], 1, 0, 1);
	submit_txn(&c->member[2], &t);
	settle(c);
	pass(c, 100);
	assert_non_null(verdict_of(&c->member[2], 1));
	assert_int_equal(verdict_of(&c->member[2], 1)->what, ORDER_RETRY);
	assert_nowhere(c, &c->member[2], 1);
	cluster_free(c);
}

/* The driver had not noticed the change: the rest of the old attempt */
static void
test_rest_of_an_old_attempt(void **state)
{
	struct cluster *c = cluster_start();
	struct txn	t = {.number = 1,.n_fragments = 2};

	t.seen = order_decided_index(c->member[2].order);
	submit_fragment(&c->member[2], 1, 0, 0);
	settle(c);
	c->link[1][2].held = c->link[2][1].held = true;
	isolate(c, 1);
	/* Member 2 follows the new leader before anything of its term is decided. */
	c->member[2].sync_held = c->member[3].sync_held = true;
	pass(c, 4 * ELECTION_MS);
	assert_null(verdict_of(&c->member[2], 1));
	submit_fragment(&c->member[2], 1, 0, 1);
	submit_txn(&c->member[2], &t);
	c->member[2].sync_held = c->member[3].sync_held = false;
	settle(c);
	pass(c, 200);
	assert_non_null(verdict_of(&c->member[2], 1));
	assert_int_equal(verdict_of(&c->member[2], 1)->what, ORDER_RETRY);
	heal(c);
	pass(c, 200);
	assert_nowhere(c, &c->member[2], 1);
	cluster_free(c);
}

/* O1: by the driver's own wish; at the leader, and elsewhere */
static void
test_new_attempt_without_a_verdict(void **state)
{
	for (int id = 1; id <= 2; id++)
	{
		struct cluster *c = cluster_start();
		struct txn	t = {.number = 1,.attempt = 1,.n_fragments = 1};

		t.seen = order_decided_index(c->member[id].order);
		submit_fragment(&c->member[id], 1, 0, 0);
		submit_fragment(&c->member[id], 1, 0, 1);
		settle(c);
		submit_fragment(&c->member[id], 1, 1, 0);
		submit_txn(&c->member[id], &t);
		/* but not once it is proposed */
		t.attempt = 2;
		t.n_fragments = 0;
		submit_txn(&c->member[id], &t);
		settle(c);
		pass(c, 100);
		assert_committed(c, &c->member[id], 1);
		cluster_free(c);
	}
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_fragments_precede),
		cmocka_unit_test(test_missing_fragment_is_refused),
		cmocka_unit_test(test_fragments_across_a_term_change),
		cmocka_unit_test(test_fragments_of_a_leaders_earlier_term),
		cmocka_unit_test(test_rest_of_an_old_attempt),
		cmocka_unit_test(test_new_attempt_without_a_verdict),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
