/*-------------------------------------------------------------------------
 *
 * test_order_member.c
 *		Reads, bad input, the disk, membership and what a member tells about itself.
 *
 *-------------------------------------------------------------------------
 */
#include "order_cluster.h"

/* ---- reads ---- */

static void
test_read_index(void **state)
{
	struct cluster *c = cluster_start();
	uint64_t	index;

	submit_key(&c->member[3], 1, 1);
	settle(c);
	pass(c, 100);
	index = assert_committed(c, &c->member[3], 1);
	for (uint8_t id = 1; id <= N_MEMBERS; id++)
	{
		order_read(c->member[id].order, 10 + id, c->now_ms);
		order_read(c->member[id].order, 20 + id, c->now_ms);
		settle(c);
		assert_int_equal(c->member[id].reads.n, 2);
		for (int i = 0; i < 2; i++)
		{
			assert_true(c->member[id].reads.note[i].ok);
			assert_true(c->member[id].reads.note[i].index >= index);
			assert_int_equal(c->member[id].reads.note[i].ticket % 10, id);
		}
	}
	cluster_free(c);
}

/* The leader hears nothing but the question */
static void
test_read_of_a_follower_takes_one_round_trip(void **state)
{
	struct cluster *c = cluster_start();
	struct member *m = &c->member[2];

	order_read(m->order, 1, c->now_ms);
	flush_member(c, m);
	while (deliver_one(c, 2, 1))
		;
	c->link[2][1].held = c->link[3][1].held = true;
	settle(c);
	assert_int_equal(m->reads.n, 1);
	assert_true(m->reads.note[0].ok);
	assert_int_equal(m->reads.note[0].index, c->member[1].last);
	cluster_free(c);
}

static void
test_concurrent_reads_share_a_message(void **state)
{
	struct cluster *c = cluster_start();
	struct member *m = &c->member[2];

	for (uint64_t ctx = 1; ctx <= 50; ctx++)
		order_read(m->order, ctx, c->now_ms);
	flush_member(c, m);
	assert_int_equal(c->link[2][1].n, 1);
	settle(c);
	assert_int_equal(m->reads.n, 50);
	cluster_free(c);
}

static void
test_read_waits_for_a_leader_then_fails(void **state)
{
	struct cluster *c = cluster_start();

	isolate(c, 2);
	pass(c, 2 * ELECTION_MS);
	order_read(c->member[2].order, 1, c->now_ms);
	pass(c, ELECTION_MS - 20);
	assert_int_equal(c->member[2].reads.n, 0);
	pass(c, 40);
	assert_int_equal(c->member[2].reads.n, 1);
	assert_false(c->member[2].reads.note[0].ok);
	cluster_free(c);
}

static void
test_read_of_a_cut_off_leader_fails(void **state)
{
	struct cluster *c = cluster_start();

	c->link[2][1].held = c->link[3][1].held = true;
	c->link[1][2].held = c->link[1][3].held = true;
	order_read(c->member[1].order, 1, c->now_ms);
	settle(c);
	assert_int_equal(c->member[1].reads.n, 0);
	pass(c, 2 * ELECTION_MS);
	assert_int_equal(c->member[1].reads.n, 1);
	assert_false(c->member[1].reads.note[0].ok);
	cluster_free(c);
}

static void
test_read_fails_with_its_leader(void **state)
{
	struct cluster *c = cluster_start();

	c->link[1][2].held = true;	/* the answer does not arrive */
	order_read(c->member[2].order, 1, c->now_ms);
	settle(c);
	assert_int_equal(c->member[2].reads.n, 0);
	isolate(c, 1);
	settle(c);					/* at once, not when time is up */
	assert_int_equal(c->member[2].reads.n, 1);
	assert_false(c->member[2].reads.note[0].ok);
	pass(c, 4 * ELECTION_MS);
	order_read(c->member[2].order, 2, c->now_ms);
	pass(c, 50);
	assert_int_equal(c->member[2].reads.n, 2);
	assert_true(c->member[2].reads.note[1].ok);
	cluster_free(c);
}

/* ---- what must do no harm ---- */

static void
test_malformed_proposals(void **state)
{
	struct cluster *c = cluster_start();
	uint8_t		buf[1024];
	struct txn	t = {.number = 1,.seen = 1000000,.n_keys = 1,
		.key = {{.hash = 1,.seen = 1000000,.mode = CERT_UPDATE}}};
	const struct note *v;
	size_t		len;

	/* seen beyond the log */
	submit_txn(&c->member[2], &t);
	settle(c);
	v = verdict_of(&c->member[2], 1);
	assert_non_null(v);
	assert_int_equal(v->what, ORDER_REJECTED);
	assert_int_equal(v->reason, WIRE_REJECT_MALFORMED);

	/* garbage, refused before it leaves */
	memset(buf, 0xee, sizeof(buf));
	order_submit(c->member[2].order, 2, buf, 100, c->now_ms);
	assert_int_equal(verdict_of(&c->member[2], 2)->reason, WIRE_REJECT_MALFORMED);

	/* another origin's name, from the leader's own queue */
	t.number = 3;
	t.seen = t.key[0].seen = 1;
	len = encode_txn(&c->member[3], &t, buf, sizeof(buf));
	order_submit(c->member[1].order, 3, buf, len, c->now_ms);
	settle(c);
	assert_int_equal(verdict_of(&c->member[1], 3)->reason, WIRE_REJECT_MALFORMED);

	/* every prefix of a good one, and garbage, straight into the leader */
	submit_key(&c->member[2], 4, 4);
	settle(c);
	for (uint32_t n = 0; n < 120; n++)
	{
		struct wire_msg m = c->last_propose;

		m.u.propose.seq = 3 + n;
		m.u.propose.len = n % c->last_propose.u.propose.len;
		order_receive(c->member[1].order, &m, c->now_ms);
	}
	settle(c);
	pass(c, 100);
	assert_committed(c, &c->member[2], 4);
	assert_int_equal(leader_of(c), 1);
	cluster_free(c);
}

static void
test_strangers_are_ignored(void **state)
{
	struct cluster *c = cluster_start();
	struct wire_msg m = {.type = WIRE_STATUS,.from = 2,.to = 1,.cluster = CLUSTER};

	m.u.status.applied = 424242;
	m.cluster++;
	order_receive(c->member[1].order, &m, c->now_ms);
	m.cluster--;
	m.to = 3;
	order_receive(c->member[1].order, &m, c->now_ms);
	m.to = 1;
	m.from = 17;
	order_receive(c->member[1].order, &m, c->now_ms);
	m.from = 1;
	order_receive(c->member[1].order, &m, c->now_ms);
	assert_true(order_peer(c->member[1].order, 2)->status.applied != 424242);
	m.from = 2;
	order_receive(c->member[1].order, &m, c->now_ms);
	assert_int_equal(order_peer(c->member[1].order, 2)->status.applied, 424242);

	/* not a member: its proposals count for nothing */
	submit_key(&c->member[2], 1, 1);
	settle(c);
	m = c->last_propose;
	m.from = 9;
	{
		uint64_t	last = c->member[1].last;
		struct member stranger = {.id = 9,.epoch = 1};
		struct txn	t = {.number = 1,.seen = last};
		uint8_t		buf[256];

		m.u.propose.seq = 1;
		m.u.propose.data = buf;
		m.u.propose.len = (uint32_t) encode_txn(&stranger, &t, buf, sizeof(buf));
		order_receive(c->member[1].order, &m, c->now_ms);
		settle(c);
		assert_int_equal(c->member[1].last, last);
	}
	cluster_free(c);
}

static void
test_disk_failure_stops_the_member(void **state)
{
	struct cluster *c = cluster_start();
	unsigned	changed = c->member[1].n_changed;

	c->member[1].disk_fails = true;
	submit_key(&c->member[1], 1, 1);
	settle(c);
	assert_int_equal(order_raft(c->member[1].order)->role, RAFT_STOPPED);
	assert_true(c->member[1].n_changed > changed);
	assert_false(order_can_submit(c->member[1].order));
	assert_int_equal(c->member[1].verdicts.n, 0);
	pass(c, 4 * ELECTION_MS);
	assert_true(leader_of(c) == 2 || leader_of(c) == 3);
	assert_int_equal(order_peer(c->member[2].order, 1)->status.state, ORDER_NODE_DISABLED);
	submit_key(&c->member[2], 1, 2);
	submit_key(&c->member[3], 1, 3);
	pass(c, 100);
	{
		unsigned	n;

		assert_true(find_txn(&c->member[3], 2, 1, 1, &n) > 0);
		assert_true(find_txn(&c->member[2], 3, 1, 1, &n) > 0);
		assert_int_equal(find_txn(&c->member[1], 2, 1, 1, &n), 0);
	}
	cluster_free(c);
}

static void
test_log_behind_the_database(void **state)
{
	struct cluster *c = cluster_start();

	stop_member(c, 3);
	isolate(c, 3);
	start_member(c, 3, c->member[3].last + 5);
	assert_true(order_needs_rebuild(c->member[3].order));
	assert_int_equal(order_raft(c->member[3].order)->role, RAFT_STOPPED);
	cluster_free(c);
}

static void
test_window(void **state)
{
	struct cluster *c = cluster_start();
	unsigned	n = 0;

	stop_member(c, 2);
	isolate(c, 2);
	c->window_bytes = 1000;
	start_member(c, 2, c->member[2].last);
	heal(c);
	pass(c, 200);
	c->link[2][1].held = true;
	while (order_can_submit(c->member[2].order))
	{
		n++;
		submit_key(&c->member[2], n, n);
	}
	assert_in_range(n, 5, 20);
	c->link[2][1].held = false;
	settle(c);
	assert_true(order_can_submit(c->member[2].order));
	pass(c, 100);
	for (unsigned i = 1; i <= n; i++)
		assert_committed(c, &c->member[2], i);
	cluster_free(c);
}

/* ---- status ---- */

static void
test_status_and_retention(void **state)
{
	struct cluster *c = cluster_start();
	struct order_local local = {.state = ORDER_NODE_CATCHUP,.service = 2,.applied = 7,.durable_applied = 3,
		.needed_seen = 5,.log_bytes = 11,.apply_lag_us = 13,
		.writer = true,.early = 31,
		.figures = {.commits = 17,.conflicts = 19,.commit_us = 23,.max_prepared = 29}};
	const struct order_peer *p;

	pass(c, 100);
	order_set_local(c->member[2].order, &local);
	order_push_status(c->member[2].order);
	order_flush(c->member[2].order, c->now_ms);
	while (deliver_one(c, 2, 1))
		;
	p = order_peer(c->member[1].order, 2);
	assert_true(p->up && p->known);
	assert_int_equal(p->heard_ms, c->now_ms);
	assert_int_equal(p->status.state, ORDER_NODE_CATCHUP);
	assert_int_equal(p->status.service, 2);
	assert_int_equal(p->status.applied, 7);
	assert_int_equal(p->status.epoch, 1);
	assert_int_equal(p->status.log_first, 1);
	assert_int_equal(p->status.log_last, c->member[2].last);
	assert_int_equal(p->status.server_version, 150000);
	assert_int_equal(p->status.apply_lag_us, 13);
	assert_true(p->status.writer);
	assert_int_equal(p->status.early, 31);
	assert_int_equal(p->status.figures.commits, 17);
	assert_int_equal(p->status.figures.conflicts, 19);
	assert_int_equal(p->status.figures.commit_us, 23);
	assert_int_equal(p->status.figures.max_prepared, 29);
	assert_int_equal(order_needed_from(c->member[1].order), 4);

	/* a member never heard of needs everything */
	restart(c, 1, order_decided_index(c->member[1].order));
	assert_int_equal(order_needed_from(c->member[1].order), 1);
	cluster_free(c);
}

/* The state in the newest STATUS that is on its way */
static uint8_t
state_sent(const struct cluster *c, uint8_t from, uint8_t to)
{
	const struct link *l = &c->link[from][to];

	for (unsigned i = l->n; i-- > 0;)
	{
		struct raft_entry entries[MAX_LOG];
		struct wire_msg msg;

		assert_true(wire_msg_decode(&msg, entries, MAX_LOG, l->frame[i].bytes, l->frame[i].len));
		if (msg.type == WIRE_STATUS)
			return msg.u.status.state;
	}
	fail_msg("no STATUS was sent");
	return 0;
}

/* STATUS has no state of its own for it */
static void
test_status_of_stuck_member(void **state)
{
	struct cluster *c = cluster_start();
	struct order_local local = {.state = ORDER_NODE_STUCK,.applied = 7,.early = 7};

	pass(c, 100);
	while (deliver_one(c, 2, 1))
		;
	order_set_local(c->member[2].order, &local);
	order_push_status(c->member[2].order);
	order_flush(c->member[2].order, c->now_ms);
	assert_int_equal(state_sent(c, 2, 1), ORDER_NODE_CATCHUP);
	while (deliver_one(c, 2, 1))
		;
	assert_int_equal(order_peer(c->member[1].order, 2)->status.state, ORDER_NODE_STUCK);
	assert_int_equal(order_peer(c->member[1].order, 2)->status.applied, 7);

	/* one that catches up is no such thing */
	local.state = ORDER_NODE_CATCHUP;
	order_set_local(c->member[2].order, &local);
	order_push_status(c->member[2].order);
	order_flush(c->member[2].order, c->now_ms);
	while (deliver_one(c, 2, 1))
		;
	assert_int_equal(order_peer(c->member[1].order, 2)->status.state, ORDER_NODE_CATCHUP);
	cluster_free(c);
}

static void
restart_with_release(struct cluster *c, uint8_t id, uint32_t release)
{
	const uint64_t applied = order_decided_index(c->member[id].order);

	isolate(c, id);
	stop_member(c, id);
	c->member[id].release = release;
	start_member(c, id, applied);
	heal(c);
}

/* It gets no entry and no vote, and none of its proposals is taken, until it is upgraded */
static void
test_old_release_is_refused(void **state)
{
	struct cluster *c = cluster_start();
	uint64_t	last;

	pass(c, 100);
	last = c->member[3].last;
	restart_with_release(c, 3, MTM_MINIMUM_RELEASE - 100);
	submit_key(&c->member[1], 1, 1);
	submit_key(&c->member[3], 1, 2);
	pass(c, 10000);
	assert_int_equal(decided_at(&c->member[1], c->member[1].last)->what, ORDER_LOCAL);
	assert_int_equal(c->member[3].last, last);
	assert_int_equal(order_raft(c->member[3].order)->leader, 0);
	assert_int_equal(order_peer(c->member[1].order, 3)->status.product_version, MTM_MINIMUM_RELEASE - 100);

	restart_with_release(c, 3, MTM_MINIMUM_RELEASE);
	pass(c, 1000);
	assert_in_log_once(c, &c->member[1], 1);
	assert_int_equal(c->member[3].last, c->member[1].last);
	cluster_free(c);
}

static void
test_state_ends_with_a_life(void **state)
{
	struct cluster *c = cluster_start();
	struct order_local local = {.state = ORDER_NODE_ONLINE};

	order_set_local(c->member[2].order, &local);
	pass(c, 100);
	/* a new link is no new life: HELLO is the first that comes by it */
	cut(c, 1, 2);
	join(c, 1, 2);
	assert_true(deliver_one(c, 2, 1));
	assert_int_equal(order_peer(c->member[1].order, 2)->status.state, ORDER_NODE_ONLINE);

	stop_member(c, 2);
	isolate(c, 2);
	start_member(c, 2, 0);
	join(c, 1, 2);
	assert_true(deliver_one(c, 2, 1));
	assert_int_equal(order_peer(c->member[1].order, 2)->status.state, ORDER_NODE_RECOVERY);
	cluster_free(c);
}

static void
test_table_forgets_what_nobody_needs(void **state)
{
	struct cluster *c = cluster_start();

	for (uint64_t i = 1; i <= 50; i++)
		submit_key(&c->member[1], i, i);
	settle(c);
	assert_true(cert_low(order_cert(c->member[1].order)) < 50);
	pass(c, 4 * HEARTBEAT_MS);
	assert_true(cert_low(order_cert(c->member[1].order)) >= 50);
	cluster_free(c);
}

static void
test_one_member_alone(void **state)
{
	struct cluster *c = calloc(1, sizeof(*c));
	unsigned	n;

	c->now_ms = 1000;
	c->window_bytes = 1 << 20;
	c->config.n = 1;
	c->config.member[0].id = 1;
	c->config.member[0].kind = RAFT_VOTER;
	start_member(c, 1, 0);
	pass(c, 4 * ELECTION_MS);
	assert_int_equal(leader_of(c), 1);
	submit_key(&c->member[1], 1, 1);
	order_read(c->member[1].order, 5, c->now_ms);
	settle(c);
	assert_true(find_txn(&c->member[1], 1, 1, 1, &n) > 0);
	assert_int_equal(c->member[1].decided.note[c->member[1].decided.n - 1].what, ORDER_LOCAL);
	assert_int_equal(c->member[1].reads.n, 1);
	assert_true(c->member[1].reads.note[0].ok);
	cluster_free(c);
}

static void
test_membership_change(void **state)
{
	struct cluster *c = cluster_start();
	struct raft_config config = c->config;
	uint8_t		buf[64];
	size_t		len;

	config.n = 2;
	len = raft_config_encode(&config, buf, sizeof(buf));
	assert_int_equal(order_change(c->member[2].order, buf, len, c->now_ms), RAFT_NOT_LEADER);
	assert_int_equal(order_change(c->member[1].order, buf, len, c->now_ms), RAFT_OK);
	pass(c, 200);
	assert_int_equal(order_raft(c->member[1].order)->config.n, 2);
	assert_int_equal(order_raft(c->member[2].order)->config.n, 2);
	isolate(c, 3);
	submit_key(&c->member[2], 1, 1);
	pass(c, 100);
	assert_int_equal(c->member[2].decided.note[c->member[2].decided.n - 1].what, ORDER_LOCAL);
	cluster_free(c);
}

/* order_next_due() must not make the driver spin */
static void
test_idle_member_sleeps(void **state)
{
	struct cluster *c = cluster_start();

	submit_key(&c->member[2], 1, 1);
	settle(c);
	pass(c, 100);
	settle(c);
	for (uint8_t id = 1; id <= N_MEMBERS; id++)
		assert_true(order_next_due(c->member[id].order) > c->now_ms);

	/* not even with a proposal that cannot be sent */
	isolate(c, 2);
	pass(c, 3 * ELECTION_MS);
	submit_key(&c->member[2], 2, 1);
	settle(c);
	assert_true(order_next_due(c->member[2].order) > c->now_ms);
	cluster_free(c);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_read_index),
		cmocka_unit_test(test_read_of_a_follower_takes_one_round_trip),
		cmocka_unit_test(test_concurrent_reads_share_a_message),
		cmocka_unit_test(test_read_waits_for_a_leader_then_fails),
		cmocka_unit_test(test_read_of_a_cut_off_leader_fails),
		cmocka_unit_test(test_read_fails_with_its_leader),
		cmocka_unit_test(test_malformed_proposals),
		cmocka_unit_test(test_strangers_are_ignored),
		cmocka_unit_test(test_disk_failure_stops_the_member),
		cmocka_unit_test(test_log_behind_the_database),
		cmocka_unit_test(test_window),
		cmocka_unit_test(test_status_and_retention),
		cmocka_unit_test(test_status_of_stuck_member),
		cmocka_unit_test(test_state_ends_with_a_life),
		cmocka_unit_test(test_old_release_is_refused),
		cmocka_unit_test(test_table_forgets_what_nobody_needs),
		cmocka_unit_test(test_one_member_alone),
		cmocka_unit_test(test_membership_change),
		cmocka_unit_test(test_idle_member_sleeps),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
