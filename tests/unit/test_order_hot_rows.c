/*-------------------------------------------------------------------------
 *
 * test_order_hot_rows.c
 *		Claims on hot rows (M11): whose turn it is, who waits, and when that ends.
 *		core/lock has the invariants that are named here.
 *
 *-------------------------------------------------------------------------
 */
#include "order_cluster.h"

#define TIMEOUT_MS	1000
#define ROW			UINT64_C(900)
#define OTHER		UINT64_C(901)
#define THIRD		UINT64_C(902)

#define OWNERS		10
#define CLAIM_BYTES	10000

static struct owner
{
	unsigned	n;
	lock_handle handle[4];
}			owners[N_MEMBERS + 1][OWNERS];

static struct cluster *
start(void)
{
	struct cluster *c = cluster_start();

	memset(owners, 0, sizeof(owners));
	for (uint8_t id = 1; id <= N_MEMBERS; id++)
	{
		c->member[id].locks = lock_client_init(calloc(1, lock_client_size(OWNERS, CLAIM_BYTES)), OWNERS, CLAIM_BYTES);
		lock_client_start(c->member[id].locks, id, c->member[id].epoch, HEARTBEAT_MS);
	}
	settle(c);
	return c;
}

/* Adds to what the holder has.  As in the extension, it asks for one deadlock check if it has other claims. */
static void
ask_for(struct cluster *c, uint8_t id, uint16_t holder, uint8_t mode, uint64_t key, uint32_t lasts_ms)
{
	struct owner *owner = &owners[id][holder];
	const struct lock_claim claim = {
		.space = LOCK_SPACE_HOT_ROWS,.key = key,.owner = holder,.mode = mode,.flags = LOCK_OPTIONAL,.lasts_ms = lasts_ms
	};

	owner->handle[owner->n++] = lock_acquire(c->member[id].locks, &claim);
	settle(c);
	if (owner->n > 1)
		lock_suspect(c->member[id].locks, owner->handle[owner->n - 1]);
	settle(c);
}

#define ask_in(c, id, holder, mode, key) ask_for(c, id, holder, mode, key, TIMEOUT_MS)
#define ask(c, id, holder, key) ask_in(c, id, holder, CERT_NO_KEY_UPDATE, key)

static void
give_up(struct cluster *c, uint8_t id, uint16_t holder)
{
	lock_release_all(c->member[id].locks, holder);
	owners[id][holder].n = 0;
	settle(c);
}

/* The holder's newest claim */
static const struct lock_claim *
answer_to(struct cluster *c, uint8_t id, uint16_t holder)
{
	const struct owner *owner = &owners[id][holder];

	return lock_poll(c->member[id].locks, owner->handle[owner->n - 1], UINT64_MAX, c->now_ms);
}

static const char *
state_of(struct cluster *c, uint8_t id, uint16_t holder)
{
	static const char *const names[] = {
		[LOCK_WAITING] = "in line",[LOCK_HELD] = "granted",[LOCK_REFUSED] = "deadlock",[LOCK_EXPIRED] = "expired"
	};

	return names[answer_to(c, id, holder)->state];
}

#define assert_is(c, id, holder, state) assert_string_equal(state_of(c, id, holder), state)

static struct txn
change_of(struct member *m, uint64_t number, uint64_t key, uint8_t mode)
{
	uint64_t	seen = order_decided_index(m->order);

	return (struct txn) {.number = number,.seen = seen,.n_keys = 1,.key = {{.hash = key,.seen = seen,.mode = mode}}};
}

static void
run(struct member *m, const struct txn *t)
{
	submit_txn(m, t);
	settle(m->c);
	pass(m->c, 30);
}

static void
commit_key(struct cluster *c, uint8_t id, uint64_t number, uint64_t key, uint8_t mode)
{
	struct txn	t = change_of(&c->member[id], number, key, mode);

	run(&c->member[id], &t);
}

#define update(c, id, number, key) commit_key(c, id, number, key, CERT_NO_KEY_UPDATE)

static void
assert_told_to_wait(struct cluster *c, uint8_t id, uint64_t number)
{
	const struct note *v = verdict_of(&c->member[id], number);

	assert_non_null(v);
	assert_int_equal(v->what, ORDER_RETRY);
	assert_int_equal(v->reason, WIRE_REJECT_FENCED);
	assert_int_equal(v->index, 0);
	assert_nowhere(c, &c->member[id], number);
}

/* Asked by the leader and by another member */
static void
test_others_wait(void **state)
{
	for (uint8_t asker = 1; asker <= 2; asker++)
	{
		struct cluster *c = start();
		uint8_t		other = asker == 1 ? 2 : 1;
		struct txn	again;

		ask(c, asker, 5, ROW);
		assert_is(c, asker, 5, "granted");
		update(c, other, 1, ROW);
		assert_told_to_wait(c, other, 1);
		update(c, 3, 1, ROW);
		assert_told_to_wait(c, 3, 1);
		update(c, 3, 2, OTHER);
		assert_committed(c, &c->member[3], 2);

		/* another session of the holder's node neither waits nor ends it */
		update(c, asker, 6, ROW);
		assert_committed(c, &c->member[asker], 6);
		update(c, 3, 3, ROW);
		assert_told_to_wait(c, 3, 3);

		/* M4: its own entry does; and who was told to wait may try again */
		update(c, asker, (UINT64_C(7) << WIRE_HOLDER_BITS) + 5, ROW);
		again = change_of(&c->member[3], 3, ROW, CERT_NO_KEY_UPDATE);
		again.attempt = 1;
		c->member[3].verdicts.n = 0;
		run(&c->member[3], &again);
		assert_committed(c, &c->member[3], 3);
		cluster_free(c);
	}
}

/* Q2 */
static void
test_turns(void **state)
{
	struct cluster *c = start();

	ask(c, 1, 1, ROW);
	ask(c, 1, 2, ROW);
	assert_is(c, 1, 2, "granted");
	ask(c, 3, 1, ROW);
	ask(c, 2, 1, ROW);
	ask(c, 1, 3, ROW);
	ask(c, 3, 2, ROW);
	assert_is(c, 1, 3, "in line");
	give_up(c, 1, 1);
	assert_is(c, 3, 1, "in line");

	give_up(c, 1, 2);
	assert_is(c, 3, 1, "granted");
	assert_is(c, 3, 2, "granted");
	assert_is(c, 2, 1, "in line");
	ask(c, 3, 3, ROW);
	assert_is(c, 3, 3, "in line");

	/* the one that is left came after member 2, and has it nevertheless */
	give_up(c, 3, 1);
	assert_is(c, 2, 1, "in line");
	update(c, 2, 9, ROW);
	assert_told_to_wait(c, 2, 9);

	give_up(c, 3, 2);
	assert_is(c, 2, 1, "granted");
	assert_is(c, 1, 3, "in line");
	give_up(c, 2, 1);
	assert_is(c, 1, 3, "granted");
	assert_is(c, 3, 3, "in line");
	cluster_free(c);
}

/* Between the end of a turn and the next flush, nobody slips in */
static void
test_next_in_line_is_heeded(void **state)
{
	struct cluster *c = start();
	struct txn	t = change_of(&c->member[1], 9, ROW, CERT_NO_KEY_UPDATE);

	ask(c, 1, 1, ROW);
	ask(c, 2, 1, ROW);
	lock_release_all(c->member[1].locks, 1);
	(void) lock_client_flush(c->member[1].locks, &(struct lock_client_ops) {.send = op_send_locks,.arg = &c->member[1]},
							 order_lock_term(c->member[1].order), NULL, 0, c->now_ms);
	assert_int_equal(order_next_due(c->member[1].order), c->now_ms);
	run(&c->member[1], &t);
	assert_told_to_wait(c, 1, 9);
	cluster_free(c);
}

static void
test_answer_names_the_last_change_of_others(void **state)
{
	struct cluster *c = start();
	struct txn	t;
	uint64_t	index;

	c->old_seen = true;
	pass(c, 200);
	t = change_of(&c->member[1], 1, ROW, CERT_UPDATE);
	run(&c->member[1], &t);
	update(c, 3, 1, ROW);
	index = assert_committed(c, &c->member[3], 1);
	update(c, 2, 1, ROW);
	update(c, 3, 2, OTHER);
	t = change_of(&c->member[1], 2, ROW, CERT_KEY_SHARE);
	run(&c->member[1], &t);
	assert_committed(c, &c->member[1], 2);

	ask(c, 2, 5, ROW);
	assert_int_equal(answer_to(c, 2, 5)->index, index);
	ask(c, 3, 5, ROW);
	update(c, 2, 5, ROW);
	assert_int_equal(answer_to(c, 3, 5)->index, assert_committed(c, &c->member[2], 5));
	ask(c, 1, 5, THIRD);
	assert_true(answer_to(c, 1, 5)->index < index);
	cluster_free(c);
}

static void
test_timeouts(void **state)
{
	struct cluster *c = start();

	ask(c, 2, 5, ROW);
	ask_for(c, 2, 6, CERT_UPDATE, OTHER, 20);
	assert_int_equal(lock_client_flush(c->member[2].locks, NULL, c->member[2].term, NULL, 0, c->now_ms),
					 c->now_ms + 20);
	pass(c, 100);
	assert_is(c, 2, 6, "expired");
	ask(c, 3, 5, ROW);
	pass(c, TIMEOUT_MS - 110);
	assert_is(c, 3, 5, "in line");
	pass(c, 10);
	assert_is(c, 2, 5, "expired");
	assert_is(c, 3, 5, "granted");

	/* its time begins with the grant */
	give_up(c, 2, 5);
	pass(c, TIMEOUT_MS - 100);
	update(c, 2, 1, ROW);
	assert_told_to_wait(c, 2, 1);
	pass(c, 100);
	update(c, 2, 2, ROW);
	assert_committed(c, &c->member[2], 2);
	cluster_free(c);
}

/* M4 does not apply */
static void
test_is_not_kept(void **state)
{
	struct cluster *c = start();

	ask(c, 2, 5, ROW);
	assert_is(c, 2, 5, "granted");
	ask(c, 3, 5, ROW);
	lock_keep(c->member[2].locks, 5, 1);
	give_up(c, 2, 5);
	assert_is(c, 3, 5, "granted");
	cluster_free(c);
}

static void
test_conflicts_with_other_claims(void **state)
{
	struct cluster *c = start();
	struct lock_client *client = c->member[3].locks;
	lock_handle h;

	ask(c, 2, 5, ROW);
	h = lock_acquire(client, &(struct lock_claim) {.space = 1000,.key = ROW,.mode = CERT_UPDATE});
	settle(c);
	assert_int_equal(lock_poll(client, h, UINT64_MAX, c->now_ms)->state, LOCK_WAITING);
	ask(c, 1, 5, ROW);
	give_up(c, 2, 5);
	assert_int_equal(lock_poll(client, h, UINT64_MAX, c->now_ms)->state, LOCK_HELD);
	assert_is(c, 1, 5, "in line");
	give_up(c, 3, 0);
	assert_is(c, 1, 5, "granted");
	cluster_free(c);
}

static void
test_link_and_term(void **state)
{
	struct cluster *c = start();

	ask(c, 2, 5, ROW);
	ask(c, 2, 6, OTHER);
	ask(c, 3, 5, ROW);
	cut(c, 1, 2);
	settle(c);
	assert_is(c, 3, 5, "granted");
	assert_is(c, 2, 6, "expired");
	ask(c, 2, 7, THIRD);
	assert_is(c, 2, 7, "expired");
	heal(c);
	pass(c, 100);

	/* also when the same member leads again */
	make_leader(c, 2);
	make_leader(c, 1);
	update(c, 2, 1, ROW);
	assert_committed(c, &c->member[2], 1);
	assert_is(c, 3, 5, "expired");
	cluster_free(c);
}

/* M9 */
static void
test_deadlocks(void **state)
{
	struct cluster *c = start();

	ask(c, 1, 5, ROW);
	ask(c, 2, 5, OTHER);
	ask(c, 3, 5, THIRD);
	ask(c, 1, 5, OTHER);
	ask(c, 2, 5, THIRD);
	assert_is(c, 2, 5, "in line");
	/* another session of that member is in no circle */
	ask(c, 3, 6, THIRD + 1);
	ask(c, 3, 6, ROW);
	assert_is(c, 3, 6, "in line");
	give_up(c, 3, 6);

	ask(c, 3, 5, ROW);
	assert_is(c, 3, 5, "deadlock");
	assert_is(c, 2, 5, "in line");
	give_up(c, 3, 5);
	assert_is(c, 2, 5, "granted");
	ask(c, 2, 5, ROW);
	assert_is(c, 2, 5, "deadlock");
	cluster_free(c);

	/* through one that is ahead in line and has nothing */
	c = start();
	ask(c, 1, 5, ROW);
	ask(c, 1, 6, OTHER);
	ask(c, 2, 5, ROW);
	ask(c, 3, 5, OTHER);
	ask(c, 1, 5, OTHER);
	assert_is(c, 1, 5, "in line");
	ask(c, 1, 6, ROW);
	assert_is(c, 1, 6, "deadlock");
	cluster_free(c);
}

/* M8 */
static void
test_let_through(void **state)
{
	struct cluster *c = start();
	struct member *m = &c->member[3];
	static const uint8_t flags[] = {WIRE_TXN_FINISH, WIRE_TXN_DDL, WIRE_TXN_LARGE};
	struct txn	t = change_of(m, 1, ROW, CERT_KEY_SHARE);

	ask(c, 2, 5, ROW);
	run(m, &t);
	assert_committed(c, m, 1);
	t = change_of(m, 2, ROW, CERT_SHARE);
	run(m, &t);
	assert_told_to_wait(c, 3, 2);
	for (unsigned i = 0; i < sizeof(flags); i++)
	{
		t = change_of(m, 3 + i, ROW, CERT_UPDATE);
		t.flags = flags[i];
		if (t.flags == WIRE_TXN_LARGE)
			submit_fragment(m, t.number, 0, t.n_fragments++);
		run(m, &t);
		assert_committed(c, m, t.number);
	}

	/* certification comes first */
	t = change_of(&c->member[1], 1, ROW, CERT_UPDATE);
	t.key[0].seen = t.seen = t.seen - 1;
	run(&c->member[1], &t);
	assert_int_equal(verdict_of(&c->member[1], 1)->what, ORDER_REJECTED);
	cluster_free(c);
}

/* Its statement then goes on, and certification decides */
static void
test_row_fence_of_release_1_9_is_refused(void **state)
{
	struct cluster *c = start();
	struct wire_msg m = {.type = WIRE_ROW_FENCE,.cluster = CLUSTER,.from = 3,.to = 1};

	m.u.fence = (struct wire_fence) {.term = c->member[3].term,.ctx = 7,.timeout_ms = 100,.n_keys = 1,.key = {ROW}};
	order_receive(c->member[1].order, &m, c->now_ms);
	/* a release has no answer */
	m.u.fence.n_keys = 0;
	order_receive(c->member[1].order, &m, c->now_ms);
	settle(c);
	assert_int_equal(c->member[3].fences.n, 1);
	assert_int_equal(c->member[3].fences.note[0].ticket, 7);
	assert_false(c->member[3].fences.note[0].ok);
	assert_int_equal(c->member[3].fences.note[0].index, 0);
	update(c, 2, 1, ROW);
	assert_committed(c, &c->member[2], 1);
	cluster_free(c);
}

/* Q1: PostgreSQL's matrix, for claims, for entries, and for the index in the answer */
static void
test_modes(void **state)
{
	static const char *const matrix[] = {"---c", "--cc", "-ccc", "cccc"};

	for (unsigned pair = 0; pair < 16; pair++)
	{
		const uint8_t held = pair / 4;
		const uint8_t wanted = pair % 4;
		const bool	conflict = matrix[held][wanted] == 'c';
		struct cluster *c = start();

		c->old_seen = true;
		pass(c, 200);
		ask_in(c, 2, 5, held, ROW);
		commit_key(c, 3, 1, ROW, wanted);
		if (conflict)
			assert_told_to_wait(c, 3, 1);
		else
			assert_committed(c, &c->member[3], 1);
		ask_in(c, 3, 5, wanted, ROW);
		assert_is(c, 3, 5, conflict ? "in line" : "granted");
		give_up(c, 3, 5);
		commit_key(c, 2, 5, ROW, held);
		ask_in(c, 3, 5, wanted, ROW);
		assert_int_equal(answer_to(c, 3, 5)->index == assert_committed(c, &c->member[2], 5), conflict);
		cluster_free(c);
	}
}

static void
test_nobody_starves(void **state)
{
	struct cluster *c = start();

	ask_in(c, 1, 1, CERT_SHARE, ROW);
	ask_in(c, 2, 1, CERT_SHARE, ROW);
	ask(c, 3, 1, ROW);
	ask_in(c, 1, 2, CERT_SHARE, ROW);
	ask_in(c, 2, 2, CERT_SHARE, ROW);
	/* who may pass the writer takes nobody with him */
	ask_in(c, 1, 3, CERT_KEY_SHARE, ROW);
	assert_is(c, 1, 3, "granted");
	assert_is(c, 1, 2, "in line");
	give_up(c, 1, 1);
	assert_is(c, 3, 1, "in line");
	give_up(c, 2, 1);
	assert_is(c, 3, 1, "granted");
	ask(c, 3, 2, ROW);
	give_up(c, 3, 1);
	assert_is(c, 1, 2, "granted");
	assert_is(c, 2, 2, "granted");
	assert_is(c, 3, 2, "in line");
	cluster_free(c);
}

static void
test_upgrades(void **state)
{
	struct cluster *c = start();

	ask_in(c, 1, 1, CERT_SHARE, ROW);
	ask_in(c, 2, 1, CERT_SHARE, ROW);
	ask(c, 3, 1, ROW);
	ask(c, 1, 1, ROW);
	assert_is(c, 1, 1, "in line");
	ask(c, 2, 1, ROW);
	assert_is(c, 2, 1, "deadlock");
	give_up(c, 2, 1);
	assert_is(c, 1, 1, "granted");
	assert_is(c, 3, 1, "in line");
	update(c, 1, 1, ROW);
	assert_is(c, 3, 1, "granted");
	cluster_free(c);
}

#define SESSIONS	9
#define LOCKS		3

/* A transaction that asks for LOCKS rows, one after the other */
struct session
{
	unsigned	n;				/* asked for */
	uint64_t	key[LOCKS];
	uint8_t		mode[LOCKS];
};

#define member_of(session) ((uint8_t) (1 + (session) % 3))

static unsigned
granted_to(struct cluster *c, const struct session *all, unsigned s)
{
	return all[s].n == 0 || answer_to(c, member_of(s), s)->state == LOCK_HELD ? all[s].n : all[s].n - 1;
}

static void
assert_no_conflict(struct cluster *c, const struct session *all, unsigned a, unsigned b)
{
	for (unsigned i = 0; member_of(a) != member_of(b) && i < granted_to(c, all, a); i++)
	{
		for (unsigned j = 0; j < granted_to(c, all, b); j++)
			assert_false(all[a].key[i] == all[b].key[j] && cert_modes_conflict(all[a].mode[i], all[b].mode[j]));
	}
}

static void
take_step(struct cluster *c, struct session *all, unsigned s, unsigned choice)
{
	struct session *me = &all[s];

	if (me->n > 0 && answer_to(c, member_of(s), s)->state == LOCK_WAITING)
		return;
	if (me->n == LOCKS || granted_to(c, all, s) < me->n)
	{
		me->n = 0;
		give_up(c, member_of(s), s);
	}
	else
	{
		me->key[me->n] = ROW + choice / 4 % 3;
		me->mode[me->n++] = choice % 4;
		ask_for(c, member_of(s), s, choice % 4, me->key[me->n - 1], UINT32_MAX);
		/* the leader pauses after a deadlock check */
		if (answer_to(c, member_of(s), s)->state == LOCK_WAITING)
			pass(c, 10);
	}
	for (unsigned pair = 0; pair < SESSIONS * SESSIONS; pair++)
		assert_no_conflict(c, all, pair / SESSIONS, pair % SESSIONS);
}

/* Q2, M9.  No claim expires: a circle that is missed would stay */
static void
test_random_transactions_end(void **state)
{
	uint32_t	random = 1;

	for (int round = 0; round < 100; round++)
	{
		struct cluster *c = start();
		struct session all[SESSIONS] = {0};

		for (int step = 0; step < 1500; step++)
		{
			unsigned	s;

			random = random * 1103515245 + 12345;
			s = (random >> 8) % SESSIONS;
			if (step < 200 || all[s].n > 0)
				take_step(c, all, s, random >> 20);
		}
		for (unsigned s = 0; s < SESSIONS; s++)
			assert_int_equal(all[s].n, 0);
		cluster_free(c);
	}
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_others_wait),
		cmocka_unit_test(test_turns),
		cmocka_unit_test(test_next_in_line_is_heeded),
		cmocka_unit_test(test_answer_names_the_last_change_of_others),
		cmocka_unit_test(test_is_not_kept),
		cmocka_unit_test(test_conflicts_with_other_claims),
		cmocka_unit_test(test_timeouts),
		cmocka_unit_test(test_link_and_term),
		cmocka_unit_test(test_deadlocks),
		cmocka_unit_test(test_let_through),
		cmocka_unit_test(test_row_fence_of_release_1_9_is_refused),
		cmocka_unit_test(test_modes),
		cmocka_unit_test(test_nobody_starves),
		cmocka_unit_test(test_upgrades),
		cmocka_unit_test(test_random_transactions_end),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
