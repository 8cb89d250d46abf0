/*-------------------------------------------------------------------------
 *
 * test_order_send.c
 *		When a leader sends the end of its log to whom.
 *
 *-------------------------------------------------------------------------
 */
#include "order_cluster.h"

#define N_ENTRIES	100

static void
pass_to(struct cluster *c, uint64_t now_ms)
{
	c->now_ms = now_ms;
	for (uint8_t id = 1; id <= N_MEMBERS; id++)
		order_tick(c->member[id].order, now_ms);
	settle(c);
}

/* One entry a millisecond */
static void
submit_many(struct cluster *c, uint64_t first, unsigned n)
{
	memset(c->n_appends, 0, sizeof(c->n_appends));
	for (unsigned i = 0; i < n; i++)
	{
		pass_to(c, c->now_ms + 1);
		submit_key(&c->member[1], first + i, first + i);
		settle(c);
	}
}

/* Nothing but time makes anybody do anything */
static void
pass_by_itself(struct cluster *c, uint64_t ms)
{
	const uint64_t end = c->now_ms + ms;
	uint64_t	due;

	while ((due = order_next_due(c->member[1].order)) <= end)
		pass_to(c, due > c->now_ms ? due : c->now_ms + 1);
	pass_to(c, end);
}

static struct cluster *
start_with_one_behind(void)
{
	struct cluster *c = cluster_start();

	c->member[3].far_behind = true;
	pass(c, 2 * HEARTBEAT_MS);
	return c;
}

static void
test_gathers_for_who_is_far_behind(void **state)
{
	struct cluster *c = start_with_one_behind();

	submit_many(c, 1, N_ENTRIES);
	assert_true(c->n_appends[2] >= N_ENTRIES);
	assert_in_range(c->n_appends[3], 1, N_ENTRIES / 5);

	/* the last one, and that it is committed, follow without anything that would make them */
	submit_many(c, 1000, 1);
	pass_by_itself(c, 20);
	assert_int_equal(c->member[3].last, c->member[1].last);
	assert_int_equal(order_decided_index(c->member[3].order), order_decided_index(c->member[1].order));
	for (unsigned i = 0; i < N_ENTRIES; i++)
		assert_committed(c, &c->member[1], 1 + i);
	cluster_free(c);
}

/* It has caught up nearly */
static void
test_gathers_until_it_is_online(void **state)
{
	struct cluster *c = cluster_start();

	c->member[3].behind = true;
	pass(c, 2 * HEARTBEAT_MS);
	submit_many(c, 1, N_ENTRIES);
	assert_in_range(c->n_appends[3], 1, N_ENTRIES / 5);
	cluster_free(c);
}

/* S1: the majority needs it */
static void
test_sends_at_once_when_it_is_needed(void **state)
{
	struct cluster *c = start_with_one_behind();

	isolate(c, 2);
	pass(c, 2 * HEARTBEAT_MS);
	submit_many(c, 1, N_ENTRIES);
	assert_true(c->n_appends[3] >= N_ENTRIES);
	assert_int_equal(order_decided_index(c->member[1].order), c->member[1].last);
	cluster_free(c);
}

/* S1: who is not online is no help to another one */
static void
test_sends_at_once_when_all_others_are_behind(void **state)
{
	struct cluster *c = start_with_one_behind();

	c->member[2].far_behind = true;
	pass(c, 2 * HEARTBEAT_MS);
	submit_many(c, 1, N_ENTRIES);
	assert_true(c->n_appends[2] >= N_ENTRIES);
	assert_true(c->n_appends[3] >= N_ENTRIES);
	cluster_free(c);
}

/* When it is back, it counts for a majority again */
static void
test_sends_at_once_to_who_is_back(void **state)
{
	struct cluster *c = start_with_one_behind();

	submit_many(c, 1, N_ENTRIES);
	c->member[3].far_behind = false;
	c->member[2].behind = true;
	pass(c, 2 * HEARTBEAT_MS);
	submit_many(c, 1000, N_ENTRIES);
	assert_true(c->n_appends[3] >= N_ENTRIES);
	cluster_free(c);
}

/* It is to lead: it can't before it has everything */
static void
test_hands_over_to_who_is_far_behind(void **state)
{
	struct cluster *c = start_with_one_behind();

	submit_many(c, 1, 5);
	assert_int_equal(order_transfer(c->member[1].order, 3, c->now_ms), RAFT_OK);
	settle(c);
	assert_int_equal(leader_of(c), 3);
	cluster_free(c);
}

/* S3, S4: one message an entry for a majority, and few for the rest */
static void
test_sends_at_once_to_a_majority(void **state)
{
	struct cluster *c = cluster_start();

	pass(c, 2 * HEARTBEAT_MS);
	submit_many(c, 1, N_ENTRIES);
	assert_in_range(c->n_appends[2], N_ENTRIES, N_ENTRIES + 5);
	assert_in_range(c->n_appends[3], N_ENTRIES / 10, N_ENTRIES / 4);
	assert_int_equal(order_decided_index(c->member[1].order), c->member[1].last);

	/* that the last one is committed, all know soon, and the spare one has it */
	pass_by_itself(c, 5);
	for (uint8_t id = 1; id <= N_MEMBERS; id++)
		assert_int_equal(order_decided_index(c->member[id].order), c->member[1].last);
	cluster_free(c);
}

/* S3: it does not answer any more, and nobody knows why */
static void
test_passes_over_who_does_not_answer(void **state)
{
	struct cluster *c = cluster_start();

	pass(c, 2 * HEARTBEAT_MS);
	submit_many(c, 1, 10);
	c->link[2][1].held = true;
	submit_many(c, 1000, 8);
	assert_true(order_decided_index(c->member[1].order) + 6 >= c->member[1].last);
	submit_many(c, 2000, N_ENTRIES);
	assert_int_equal(order_decided_index(c->member[1].order), c->member[1].last);
	assert_true(c->n_appends[3] >= N_ENTRIES - 10);
	cluster_free(c);
}

/* S3: the first one by its number has the longer way */
static void
test_prefers_who_answers_first(void **state)
{
	struct cluster *c = cluster_start();

	pass(c, 2 * HEARTBEAT_MS);
	for (unsigned i = 0; i < N_ENTRIES; i++)
	{
		c->link[2][1].held = i % 4 != 3;
		submit_many(c, 1 + i, 1);
	}
	c->link[2][1].held = false;
	submit_many(c, 1000, N_ENTRIES);
	assert_in_range(c->n_appends[2], N_ENTRIES / 10, N_ENTRIES / 4);
	assert_true(c->n_appends[3] >= N_ENTRIES);
	cluster_free(c);
}

/* S5, S6 */
static void
test_sends_at_once_where_clients_wait(void **state)
{
	struct cluster *c = cluster_start();

	pass(c, 2 * HEARTBEAT_MS);
	submit_key(&c->member[3], 1, 1);
	settle(c);
	assert_int_equal(order_decided_index(c->member[3].order), c->member[1].last);
	submit_many(c, 1, N_ENTRIES);
	assert_in_range(c->n_appends[3], 1, N_ENTRIES / 4);
	order_read(c->member[3].order, 7, c->now_ms);
	settle(c);
	submit_many(c, 2000, N_ENTRIES);
	assert_true(c->n_appends[3] >= N_ENTRIES);
	cluster_free(c);
}

/* S5: the clients are on the one that would be spare */
static void
test_lets_the_origin_make_the_majority(void **state)
{
	struct cluster *c = cluster_start();

	pass(c, 2 * HEARTBEAT_MS);
	memset(c->n_appends, 0, sizeof(c->n_appends));
	for (unsigned i = 1; i <= N_ENTRIES; i++)
	{
		pass_to(c, c->now_ms + 1);
		submit_key(&c->member[3], i, i);
		settle(c);
		assert_int_equal(order_decided_index(c->member[3].order), c->member[1].last);
	}
	assert_in_range(c->n_appends[2], N_ENTRIES / 10, N_ENTRIES / 4);
	pass_by_itself(c, 5);
	assert_int_equal(order_decided_index(c->member[2].order), c->member[1].last);
	cluster_free(c);
}

/* Member 3 proposes, and the leader hears nothing more of anybody.  Returns the entry's index. */
static uint64_t
submit_unanswered(struct cluster *c)
{
	pass(c, 2 * HEARTBEAT_MS);
	submit_key(&c->member[3], 1, 1);
	flush_member(c, &c->member[3]);
	while (deliver_one(c, 3, 1))
		;
	c->link[2][1].held = c->link[3][1].held = true;
	settle(c);
	return c->member[1].last;
}

/* S8 */
static void
test_a_follower_commits_in_one_round_trip(void **state)
{
	struct cluster *c = cluster_start();
	const uint64_t index = submit_unanswered(c);

	assert_int_equal(decided_at(&c->member[3], index)->what, ORDER_LOCAL);
	assert_null(decided_at(&c->member[1], index));

	/* and is not told again */
	c->n_appends[3] = 0;
	heal(c);
	settle(c);
	pass_by_itself(c, 5);
	assert_committed(c, &c->member[3], 1);
	assert_int_equal(c->n_appends[3], 0);
	cluster_free(c);
}

/* S8: that takes both disks, in either order */
static void
test_one_disk_commits_nothing(void **state)
{
	for (uint8_t slow = 1; slow <= 3; slow += 2)
	{
		struct cluster *c = cluster_start();
		struct member *m = &c->member[slow];
		uint64_t	index;

		m->sync_held = true;
		index = submit_unanswered(c);
		assert_null(decided_at(&c->member[3], index));

		m->sync_held = false;
		order_persisted(m->order, m->last, c->now_ms);
		settle(c);
		assert_non_null(decided_at(&c->member[3], index));
		cluster_free(c);
	}
}

/* S8: the leader dies without having known of the commit */
static void
test_a_commit_that_only_its_origin_knows_stays(void **state)
{
	struct cluster *c = cluster_start();
	uint64_t	index;

	c->link[1][2].held = true;
	index = submit_unanswered(c);
	assert_non_null(decided_at(&c->member[3], index));
	assert_true(c->member[2].last < index);
	isolate(c, 1);
	pass(c, 4 * ELECTION_MS);
	heal(c);
	pass(c, 4 * ELECTION_MS);
	assert_int_equal(assert_committed(c, &c->member[3], 1), index);
	cluster_free(c);
}

/* R7: member 2 confirms the leader, but has the entry on disk only later */
static void
test_a_strong_read_has_what_a_follower_has_committed(void **state)
{
	struct cluster *c = cluster_start();
	struct notes *reads = &c->member[1].reads;
	uint64_t	index;

	c->member[2].sync_held = true;
	index = submit_unanswered(c);
	assert_non_null(decided_at(&c->member[3], index));
	c->link[2][1].held = false;
	order_read(c->member[1].order, 7, c->now_ms);
	pass(c, 2 * HEARTBEAT_MS);
	assert_int_equal(reads->n, 0);

	c->member[2].sync_held = false;
	settle(c);
	assert_int_equal(reads->n, 1);
	assert_true(reads->note[0].ok);
	assert_int_equal(reads->note[0].index, index);
	cluster_free(c);
}

/* S6: a client of the leader waits for all nodes */
static void
test_sends_at_once_when_all_are_waited_for(void **state)
{
	struct cluster *c = cluster_start();
	struct wire_entry e = {
		.kind = WIRE_ENTRY_TXN,
		.txid = {.origin = 1,.epoch = c->member[1].epoch,.number = 1},
		.flags = WIRE_TXN_WAIT_ALL,
		.len = 5,
		.data = "hello"
	};
	uint8_t		buf[256];
	size_t		len = wire_entry_encode(&e, NULL, buf, sizeof(buf));

	pass(c, 2 * HEARTBEAT_MS);
	order_submit(c->member[1].order, 1, buf, len, c->now_ms);
	settle(c);
	for (uint8_t id = 1; id <= N_MEMBERS; id++)
		assert_int_equal(order_decided_index(c->member[id].order), c->member[1].last);
	cluster_free(c);
}

static struct cluster *
start_with_unused_followers(void)
{
	struct cluster *c = cluster_start();

	c->member[2].unused = c->member[3].unused = true;
	pass(c, 2 * HEARTBEAT_MS);
	return c;
}

/* S7 */
static void
test_sends_seldom_to_who_is_unused(void **state)
{
	struct cluster *c = start_with_unused_followers();

	submit_many(c, 1, N_ENTRIES);
	assert_true(c->n_appends[2] >= N_ENTRIES);
	assert_in_range(c->n_appends[3], N_ENTRIES / 20, N_ENTRIES / 20 + 1);
	pass_by_itself(c, 20);
	assert_int_equal(order_decided_index(c->member[3].order), c->member[1].last);
	cluster_free(c);
}

/* Member 3 has just got something, and lacks the 10 entries since */
static void
submit_halfway(struct cluster *c)
{
	uint64_t	key = 1;

	do
		submit_many(c, key++, 1);
	while (c->n_appends[3] == 0);
	submit_many(c, 1000, 10);
	assert_int_equal(c->member[3].last + 10, c->member[1].last);
}

/* S7: no time has to pass */
static void
test_sends_at_once_to_who_is_used_again(void **state)
{
	struct cluster *c = start_with_unused_followers();

	submit_halfway(c);
	c->member[3].unused = false;
	settle(c);
	assert_int_equal(order_decided_index(c->member[3].order), c->member[1].last);
	submit_many(c, 2000, N_ENTRIES);
	assert_in_range(c->n_appends[3], N_ENTRIES / 10, N_ENTRIES / 4);
	cluster_free(c);
}

/* S7: the one that makes the majority hangs, and no further entry comes */
static void
test_lets_no_commit_wait_longer_for_who_is_unused(void **state)
{
	struct cluster *c = start_with_unused_followers();

	submit_halfway(c);
	c->link[2][1].held = true;
	submit_many(c, 2000, 1);
	assert_true(order_decided_index(c->member[1].order) < c->member[1].last);
	pass_by_itself(c, 5);
	assert_int_equal(order_decided_index(c->member[1].order), c->member[1].last);
	cluster_free(c);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_gathers_for_who_is_far_behind),
		cmocka_unit_test(test_gathers_until_it_is_online),
		cmocka_unit_test(test_sends_at_once_when_it_is_needed),
		cmocka_unit_test(test_sends_at_once_when_all_others_are_behind),
		cmocka_unit_test(test_sends_at_once_to_who_is_back),
		cmocka_unit_test(test_hands_over_to_who_is_far_behind),
		cmocka_unit_test(test_sends_at_once_to_a_majority),
		cmocka_unit_test(test_passes_over_who_does_not_answer),
		cmocka_unit_test(test_prefers_who_answers_first),
		cmocka_unit_test(test_sends_at_once_where_clients_wait),
		cmocka_unit_test(test_lets_the_origin_make_the_majority),
		cmocka_unit_test(test_a_follower_commits_in_one_round_trip),
		cmocka_unit_test(test_one_disk_commits_nothing),
		cmocka_unit_test(test_a_commit_that_only_its_origin_knows_stays),
		cmocka_unit_test(test_a_strong_read_has_what_a_follower_has_committed),
		cmocka_unit_test(test_sends_at_once_when_all_are_waited_for),
		cmocka_unit_test(test_sends_seldom_to_who_is_unused),
		cmocka_unit_test(test_sends_at_once_to_who_is_used_again),
		cmocka_unit_test(test_lets_no_commit_wait_longer_for_who_is_unused),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
