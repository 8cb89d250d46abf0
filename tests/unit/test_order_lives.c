/*-------------------------------------------------------------------------
 *
 * test_order_lives.c
 *		Members that start anew, and transactions that were left to the applier.
 *
 *-------------------------------------------------------------------------
 */
#include "order_cluster.h"

static void
test_earlier_life_is_refused(void **state)
{
	struct cluster *c = cluster_start();
	struct wire_msg old;
	static uint8_t data[4096];
	unsigned	n;

	c->link[2][1].held = true;
	submit_key(&c->member[2], 1, 1);
	settle(c);
	old = c->last_propose;
	memcpy(data, c->last_propose_data, sizeof(data));
	old.u.propose.data = data;
	restart(c, 2, order_decided_index(c->member[2].order));
	pass(c, 200);
	assert_int_equal(leader_of(c), 1);
	for (old.u.propose.seq = 1; old.u.propose.seq < 6; old.u.propose.seq++)
		order_receive(c->member[1].order, &old, c->now_ms);
	settle(c);
	assert_int_equal(find_txn(&c->member[1], 2, 1, 1, &n), 0);
	submit_key(&c->member[2], 1, 2);
	settle(c);
	pass(c, 100);
	assert_committed(c, &c->member[2], 1);
	cluster_free(c);
}

/* The leader's answer is under way while its asker starts anew, and asks again */
static void
test_read_of_an_earlier_life_is_not_taken(void **state)
{
	struct cluster *c = cluster_start();
	struct member *m = &c->member[2];
	struct link *late = calloc(1, sizeof(*late));
	uint64_t	index;

	order_read(m->order, 7, c->now_ms);
	c->link[1][2].held = true;
	settle(c);
	*late = c->link[1][2];
	c->link[1][2].n = 0;
	restart(c, 2, order_decided_index(m->order));
	submit_key(&c->member[1], 1, 1);
	pass(c, 100);
	index = assert_committed(c, &c->member[1], 1);

	order_read(m->order, 8, c->now_ms);
	flush_member(c, m);
	c->link[1][2] = *late;
	c->link[1][2].held = false;
	settle(c);
	assert_int_equal(m->reads.n, 1);
	assert_true(m->reads.note[0].ok);
	assert_true(m->reads.note[0].index >= index);
	free(late);
	cluster_free(c);
}

static void
test_earlier_life_is_remote(void **state)
{
	struct cluster *c = cluster_start();
	uint64_t	applied = order_decided_index(c->member[2].order);
	uint64_t	index;

	submit_key(&c->member[2], 1, 1);
	settle(c);
	pass(c, 100);
	index = assert_committed(c, &c->member[2], 1);
	restart(c, 2, applied);		/* the database lost it, the log did not */
	submit_key(&c->member[2], 1, 8);	/* the same number in the new life */
	pass(c, 200);
	assert_int_equal(c->member[2].decided.note[0].index, applied + 1);
	assert_int_equal(decided_at(&c->member[2], index)->what, ORDER_REMOTE);
	assert_non_null(verdict_of(&c->member[2], 1));
	assert_int_equal(verdict_of(&c->member[2], 1)->what, ORDER_RETRY);
	cluster_free(c);
}

/* The crash released the locks that put own entries in order. */
static void
test_lives_are_certified_against_each_other(void **state)
{
	struct cluster *c = cluster_start();
	uint64_t	seen = order_decided_index(c->member[2].order);
	struct txn	t = {.number = 1,.seen = seen,.n_keys = 1,
		.key = {{.hash = 1,.seen = seen,.mode = CERT_UPDATE}}};

	c->old_seen = true;
	submit_txn(&c->member[2], &t);
	settle(c);
	t.number = 2;
	submit_txn(&c->member[2], &t);	/* same life: its locks saw to it */
	settle(c);
	pass(c, 100);
	assert_committed(c, &c->member[2], 2);
	restart(c, 2, seen);
	pass(c, 200);
	submit_txn(&c->member[2], &t);
	settle(c);
	assert_non_null(verdict_of(&c->member[2], 2));
	assert_int_equal(verdict_of(&c->member[2], 2)->reason, WIRE_REJECT_CONFLICT);
	cluster_free(c);
}

static void
test_new_leader_certifies_after_restart(void **state)
{
	struct cluster *c = cluster_start();
	uint64_t	seen = order_decided_index(c->member[2].order);
	struct txn	t = {.number = 1,.seen = seen,.n_keys = 1,
		.key = {{.hash = 4,.seen = seen,.mode = CERT_NO_KEY_UPDATE}}};

	c->old_seen = true;
	submit_key(&c->member[2], 1, 4);
	settle(c);
	pass(c, 100);
	restart(c, 3, order_decided_index(c->member[3].order));
	pass(c, 200);
	make_leader(c, 3);
	submit_txn(&c->member[1], &t);
	settle(c);
	assert_non_null(verdict_of(&c->member[1], 1));
	assert_int_equal(verdict_of(&c->member[1], 1)->reason, WIRE_REJECT_CONFLICT);
	cluster_free(c);
}

/* A key of an entry that was cut off conflicts with nobody for long. */
static void
test_truncated_keys_do_not_block(void **state)
{
	struct cluster *c = cluster_start();

	c->link[1][2].held = c->link[1][3].held = true;
	for (uint64_t i = 1; i <= 20; i++)
		submit_key(&c->member[1], i, 50);
	settle(c);
	isolate(c, 1);
	pass(c, 3 * ELECTION_MS);
	heal(c);
	pass(c, 3 * ELECTION_MS);
	make_leader(c, 1);
	submit_key(&c->member[2], 1, 50);
	settle(c);
	pass(c, 100);
	assert_committed(c, &c->member[2], 1);
	cluster_free(c);
}

/* A copy of another member's database gets its log afterwards, and applies only what is new to it */
static void
test_copy_joins(void **state)
{
	struct cluster *c = calloc(1, sizeof(*c));
	struct member *copy = &c->member[3];
	uint64_t	applied;

	c->now_ms = 1000;
	c->window_bytes = 1 << 20;
	c->config.n = N_MEMBERS;
	for (uint8_t id = 1; id <= N_MEMBERS; id++)
	{
		c->config.member[id - 1].id = id;
		c->config.member[id - 1].kind = id == 3 ? RAFT_LEARNER : RAFT_VOTER;
	}
	start_member(c, 1, 0);
	start_member(c, 2, 0);
	heal(c);
	make_leader(c, 1);
	for (uint64_t i = 1; i <= 50; i++)
		submit_key(&c->member[1], i, i);
	settle(c);
	pass(c, 100);
	applied = order_decided_index(c->member[2].order);
	assert_true(applied > 50);

	copy->copied = true;
	start_member(c, 3, applied);
	assert_false(order_needs_rebuild(copy->order));
	heal(c);
	c->link[1][3].held = true;
	pass(c, 4 * HEARTBEAT_MS);
	assert_int_equal(order_peer(c->member[1].order, 3)->status.durable_applied, applied);
	assert_int_equal(order_needed_from(c->member[1].order), 1); /* the log is not there yet */
	c->link[1][3].held = false;
	submit_key(&c->member[2], 1, 1);
	settle(c);
	pass(c, 100);
	assert_int_equal(copy->last, c->member[1].last);
	assert_int_equal(copy->decided.note[0].index, applied + 1);
	assert_committed(c, &c->member[2], 1);
	assert_true(order_needed_from(c->member[1].order) > applied);

	/* without that, a log that ends so early has lost something */
	stop_member(c, 3);
	isolate(c, 3);
	cut_log(copy, applied);
	copy->copied = false;
	start_member(c, 3, applied + 1);
	assert_true(order_needs_rebuild(copy->order));
	cluster_free(c);
}

/* Its session has gone: what becomes of it is told all the same, for the applier. */
static void
test_orphaned_ticket(void **state)
{
	struct cluster *c = cluster_start();

	c->link[2][1].held = true;
	submit_key(&c->member[2], 1, 1);
	submit_key(&c->member[2], 2, 2);
	settle(c);
	order_locks_lost(c->member[2].order, 0);
	c->link[2][1].held = false;
	settle(c);
	pass(c, 100);
	assert_committed(c, &c->member[2], 1);
	assert_committed(c, &c->member[2], 2);

	c->link[2][1].held = true;
	submit_key(&c->member[2], 3, 1);
	settle(c);
	order_locks_lost(c->member[2].order, 0);
	isolate(c, 1);
	pass(c, 3 * ELECTION_MS);
	assert_int_equal(c->member[2].verdicts.n, 1);
	assert_non_null(verdict_of(&c->member[2], 3));
	assert_int_equal(verdict_of(&c->member[2], 3)->what, ORDER_RETRY);
	cluster_free(c);
}

/*
 * The session gave up its locks before its entry was visible: somebody else may
 * have got them, and has not seen what the entry changes.
 */
static void
test_lost_locks_protect_nobody(void **state)
{
	struct cluster *c = cluster_start();
	const uint64_t seen = order_decided_index(c->member[2].order);
	struct txn	t = {.number = 1,.seen = seen,.n_keys = 1,
		.key = {{.hash = 1,.seen = seen,.mode = CERT_UPDATE}}};

	c->old_seen = true;
	submit_txn(&c->member[2], &t);
	t.number = 2;
	submit_txn(&c->member[2], &t);	/* got the locks in good order */
	order_locks_lost(c->member[2].order, 0);
	t.number = 3;
	submit_txn(&c->member[2], &t);
	settle(c);
	pass(c, 100);
	assert_committed(c, &c->member[2], 2);
	assert_non_null(verdict_of(&c->member[2], 3));
	assert_int_equal(verdict_of(&c->member[2], 3)->reason, WIRE_REJECT_CONFLICT);

	/* The same on a new leader, which knows it from the log only, and on one
	 * that read its log after a restart */
	t.number = 4;
	make_leader(c, 3);
	submit_txn(&c->member[2], &t);
	settle(c);
	assert_int_equal(verdict_of(&c->member[2], 4)->reason, WIRE_REJECT_CONFLICT);
	restart(c, 1, order_decided_index(c->member[1].order));
	make_leader(c, 1);
	t.number = 5;
	submit_txn(&c->member[2], &t);
	settle(c);
	assert_int_equal(verdict_of(&c->member[2], 5)->reason, WIRE_REJECT_CONFLICT);
	cluster_free(c);
}

/* Handed to the applier after the decision: there is no ticket any more. */
static void
test_locks_lost_without_a_ticket(void **state)
{
	struct cluster *c = cluster_start();
	const uint64_t seen = order_decided_index(c->member[1].order);
	struct txn	t = {.number = 1,.seen = seen,.n_keys = 1,
		.key = {{.hash = 1,.seen = seen,.mode = CERT_UPDATE}}};

	c->old_seen = true;
	submit_txn(&c->member[1], &t);
	settle(c);
	pass(c, 100);
	assert_committed(c, &c->member[1], 1);
	order_locks_lost(c->member[1].order, 0);
	t.number = 2;
	submit_txn(&c->member[1], &t);	/* the leader itself */
	settle(c);
	assert_non_null(verdict_of(&c->member[1], 2));
	assert_int_equal(verdict_of(&c->member[1], 2)->reason, WIRE_REJECT_CONFLICT);
	cluster_free(c);
}

/* The EPOCH entry is lost with its leader. */
static void
test_locks_lost_before_a_change_of_leader(void **state)
{
	struct cluster *c = cluster_start();
	const uint64_t seen = order_decided_index(c->member[2].order);
	struct txn	t = {.number = 1,.seen = seen,.n_keys = 1,
		.key = {{.hash = 1,.seen = seen,.mode = CERT_UPDATE}}};

	c->old_seen = true;
	submit_txn(&c->member[2], &t);
	settle(c);
	c->link[1][2].held = c->link[1][3].held = true;
	order_locks_lost(c->member[2].order, 0);
	settle(c);
	isolate(c, 1);
	pass(c, 3 * ELECTION_MS);
	heal(c);
	pass(c, 3 * ELECTION_MS);
	t.number = 2;
	submit_txn(&c->member[2], &t);
	settle(c);
	pass(c, 100);
	assert_non_null(verdict_of(&c->member[2], 2));
	assert_int_equal(verdict_of(&c->member[2], 2)->reason, WIRE_REJECT_CONFLICT);
	cluster_free(c);
}

/* With its EPOCH entry in the log a settled ticket that is not there never will be. */
static void
test_settled_below(void **state)
{
	struct cluster *c = cluster_start();
	uint64_t	line = 0;

	/* the proposal is lost with its leader, the line is not */
	c->link[2][1].held = true;
	submit_key(&c->member[2], 1, 1);
	settle(c);
	order_locks_lost(c->member[2].order, 7);
	order_locks_lost(c->member[2].order, 5);	/* never back */
	isolate(c, 1);
	pass(c, 3 * ELECTION_MS);
	heal(c);
	pass(c, 3 * ELECTION_MS);
	assert_nowhere(c, &c->member[2], 1);
	for (uint8_t id = 1; id <= N_MEMBERS; id++)
	{
		const struct member *m = &c->member[id];
		uint64_t	found = 0;

		for (uint64_t i = 1; i <= m->last; i++)
		{
			struct wire_entry e;

			if (m->log[i].type != RAFT_ENTRY_DATA)
				continue;
			assert_true(wire_entry_decode(&e, m->log[i].data, m->log[i].len));
			if (e.kind == WIRE_ENTRY_EPOCH && e.settled_below != 0)
			{
				assert_int_equal(e.txid.origin, 2);
				assert_int_equal(e.settled_below, 7);
				found = i;
			}
		}
		assert_int_not_equal(found, 0);
		assert_true(line == 0 || line == found);
		line = found;
	}
	cluster_free(c);
}

/* During a hand-over the EPOCH entry waits, and what follows it with it. */
static void
test_epoch_entry_is_not_overtaken(void **state)
{
	struct cluster *c = cluster_start();

	c->link[1][3].held = true;
	submit_key(&c->member[1], 1, 1);
	settle(c);
	assert_int_equal(order_transfer(c->member[1].order, 3, c->now_ms), RAFT_OK);
	order_locks_lost(c->member[2].order, 0);
	submit_key(&c->member[2], 1, 2);
	settle(c);
	assert_null(verdict_of(&c->member[2], 1));
	pass(c, 2 * ELECTION_MS);	/* nothing comes of it: the old leader goes on */
	heal(c);
	pass(c, 2 * ELECTION_MS);
	if (verdict_of(&c->member[2], 1) == NULL)
		assert_committed(c, &c->member[2], 1);
	else
		assert_nowhere(c, &c->member[2], 1);
	cluster_free(c);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_earlier_life_is_refused),
		cmocka_unit_test(test_read_of_an_earlier_life_is_not_taken),
		cmocka_unit_test(test_earlier_life_is_remote),
		cmocka_unit_test(test_lives_are_certified_against_each_other),
		cmocka_unit_test(test_new_leader_certifies_after_restart),
		cmocka_unit_test(test_truncated_keys_do_not_block),
		cmocka_unit_test(test_copy_joins),
		cmocka_unit_test(test_orphaned_ticket),
		cmocka_unit_test(test_lost_locks_protect_nobody),
		cmocka_unit_test(test_locks_lost_without_a_ticket),
		cmocka_unit_test(test_settled_below),
		cmocka_unit_test(test_locks_lost_before_a_change_of_leader),
		cmocka_unit_test(test_epoch_entry_is_not_overtaken),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
