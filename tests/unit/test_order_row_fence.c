/*-------------------------------------------------------------------------
 *
 * test_order_row_fence.c
 *		Fences around rows: whose turn it is, who waits, and when that ends.
 *		core/lock has the invariants that are named here.
 *
 *-------------------------------------------------------------------------
 */
#include "order_cluster.h"

#define TIMEOUT_MS	1000
#define ROW			UINT64_C(900)
#define OTHER		UINT64_C(901)
#define THIRD		UINT64_C(902)

/* A holder's requests have its number as their ctx: only the newest answer counts */
static void
ask_for(struct cluster *c, uint8_t id, uint64_t holder, uint8_t mode, const uint64_t *keys, unsigned n)
{
	struct notes *answers = &c->member[id].fences;

	for (unsigned i = 0; i < answers->n; i++)
	{
		if (answers->note[i].ticket == holder)
			answers->note[i].ticket = UINT64_MAX;
	}
	order_row_fence(c->member[id].order, holder, holder, keys, n, mode, TIMEOUT_MS, c->now_ms);
	settle(c);
}

#define ask_in(c, id, holder, mode, ...) \
	ask_for(c, id, holder, mode, (uint64_t[]) {__VA_ARGS__}, sizeof((uint64_t[]) {__VA_ARGS__}) / sizeof(uint64_t))
#define ask(c, id, holder, ...) ask_in(c, id, holder, CERT_NO_KEY_UPDATE, __VA_ARGS__)
#define give_up(c, id, holder) ask_for(c, id, holder, 0, NULL, 0)

static const struct note *
answer_to(struct cluster *c, uint8_t id, uint64_t holder)
{
	const struct notes *answers = &c->member[id].fences;
	const struct note *found = NULL;

	for (unsigned i = 0; i < answers->n; i++)
	{
		if (answers->note[i].ticket != holder)
			continue;
		assert_null(found);
		found = &answers->note[i];
	}
	return found;
}

static const char *
state_of(struct cluster *c, uint8_t id, uint64_t holder)
{
	const struct note *note = answer_to(c, id, holder);

	if (note == NULL)
		return "in line";
	return note->ok ? "granted" : note->index == WIRE_FENCE_DEADLOCK ? "deadlock" : "refused";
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
		struct cluster *c = cluster_start();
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

		/* F1: its own entry does; and who was told to wait may try again */
		update(c, asker, (UINT64_C(7) << WIRE_HOLDER_BITS) + 5, ROW);
		again = change_of(&c->member[3], 3, ROW, CERT_NO_KEY_UPDATE);
		again.attempt = 1;
		c->member[3].verdicts.n = 0;
		run(&c->member[3], &again);
		assert_committed(c, &c->member[3], 3);
		cluster_free(c);
	}
}

/* Q2, F3 */
static void
test_turns(void **state)
{
	struct cluster *c = cluster_start();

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
	struct cluster *c = cluster_start();
	struct txn	t = change_of(&c->member[1], 9, ROW, CERT_NO_KEY_UPDATE);

	ask(c, 1, 1, ROW);
	ask(c, 2, 1, ROW);
	order_row_fence(c->member[1].order, 1, 1, NULL, 0, 0, 0, c->now_ms);
	assert_int_equal(order_next_due(c->member[1].order), c->now_ms);
	run(&c->member[1], &t);
	assert_told_to_wait(c, 1, 9);
	cluster_free(c);
}

static void
test_answer_names_the_last_change_of_others(void **state)
{
	struct cluster *c = cluster_start();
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
test_request_replaces_the_last(void **state)
{
	struct cluster *c = cluster_start();

	ask(c, 2, 5, ROW);
	ask(c, 2, 5, ROW, OTHER);
	ask(c, 3, 1, ROW);
	ask(c, 3, 2, OTHER);
	ask(c, 2, 5, OTHER, THIRD);
	assert_is(c, 3, 1, "granted");
	assert_is(c, 3, 2, "in line");

	/* a place in line is not kept, and what has gone is not got back by naming it */
	ask(c, 3, 2, OTHER, THIRD + 1);
	give_up(c, 2, 5);
	ask(c, 1, 1, OTHER);
	assert_is(c, 1, 1, "granted");

	/* the next transaction of a session gets in line anew */
	ask(c, 2, 5, ROW);
	ask(c, 3, 1, ROW);
	assert_is(c, 2, 5, "granted");
	assert_is(c, 3, 1, "in line");
	cluster_free(c);
}

/* F1 */
static void
test_timeouts(void **state)
{
	struct cluster *c = cluster_start();
	uint64_t	key = ROW;

	ask(c, 2, 5, ROW);
	order_row_fence(c->member[1].order, 5, 5, &key, 1, CERT_NO_KEY_UPDATE, TIMEOUT_MS / 2, c->now_ms);
	pass(c, 100);
	ask(c, 3, 5, ROW);
	pass(c, TIMEOUT_MS - 110);
	assert_is(c, 3, 5, "in line");
	assert_true(order_next_due(c->member[1].order) <= c->now_ms + 10);
	pass(c, 10);
	assert_is(c, 1, 5, "in line");
	assert_is(c, 3, 5, "granted");

	/* its time begins anew */
	pass(c, TIMEOUT_MS - 100);
	update(c, 2, 1, ROW);
	assert_told_to_wait(c, 2, 1);
	pass(c, 100);
	update(c, 2, 2, ROW);
	assert_committed(c, &c->member[2], 2);
	cluster_free(c);
}

static void
test_link_and_term(void **state)
{
	struct cluster *c = cluster_start();

	ask(c, 2, 5, ROW);
	ask(c, 2, 6, OTHER);
	ask(c, 3, 5, ROW);
	cut(c, 1, 2);
	settle(c);
	assert_is(c, 3, 5, "granted");
	ask(c, 2, 7, THIRD);
	assert_is(c, 2, 7, "refused");
	heal(c);
	pass(c, 100);

	/* also when the same member leads again */
	make_leader(c, 2);
	make_leader(c, 1);
	update(c, 2, 1, ROW);
	assert_committed(c, &c->member[2], 1);

	order_stop(c->member[1].order);
	ask(c, 1, 5, ROW);
	assert_is(c, 1, 5, "refused");
	cluster_free(c);
}

/* F4 */
static void
test_deadlocks(void **state)
{
	struct cluster *c = cluster_start();

	ask(c, 1, 5, ROW);
	ask(c, 2, 5, OTHER);
	ask(c, 3, 5, THIRD);
	ask(c, 1, 5, ROW, OTHER);
	ask(c, 2, 5, OTHER, THIRD);
	assert_is(c, 2, 5, "in line");
	/* another session of that member is in no circle */
	ask(c, 3, 6, THIRD + 1);
	ask(c, 3, 6, THIRD + 1, ROW);
	assert_is(c, 3, 6, "in line");
	give_up(c, 3, 6);

	ask(c, 3, 5, THIRD, ROW);
	assert_is(c, 3, 5, "deadlock");
	assert_is(c, 2, 5, "in line");
	give_up(c, 3, 5);
	assert_is(c, 2, 5, "granted");
	ask(c, 2, 5, OTHER, THIRD, ROW);
	assert_is(c, 2, 5, "deadlock");
	cluster_free(c);

	/* through one that is ahead in line and has nothing */
	c = cluster_start();
	ask(c, 1, 5, ROW);
	ask(c, 1, 6, OTHER);
	ask(c, 2, 5, ROW);
	ask(c, 3, 5, OTHER);
	ask(c, 1, 5, ROW, OTHER);
	assert_is(c, 1, 5, "in line");
	ask(c, 1, 6, OTHER, ROW);
	assert_is(c, 1, 6, "deadlock");
	cluster_free(c);
}

/* M8 */
static void
test_let_through(void **state)
{
	struct cluster *c = cluster_start();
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

static void
test_room(void **state)
{
	struct cluster *c = cluster_start();
	uint64_t	holder = 0;

	do
	{
		holder++;
		assert_true(holder < 2000);
		ask(c, 2 + holder % 2, holder, ROW);
	} while (strcmp(state_of(c, 2 + holder % 2, holder), "refused") != 0);
	assert_true(holder > 500);
	give_up(c, 3, 1);
	ask(c, 1, 1, OTHER);
	assert_is(c, 1, 1, "granted");
	assert_is(c, 2, 500, "granted");
	cluster_free(c);
}

/* Q1: PostgreSQL's matrix, for fences, for entries, and for the index in the answer */
static void
test_modes(void **state)
{
	static const char *const matrix[] = {"---c", "--cc", "-ccc", "cccc"};

	for (unsigned pair = 0; pair < 16; pair++)
	{
		const uint8_t held = pair / 4;
		const uint8_t wanted = pair % 4;
		const bool	conflict = matrix[held][wanted] == 'c';
		struct cluster *c = cluster_start();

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
		commit_key(c, 2, 5, ROW, held);
		ask_in(c, 3, 5, wanted, ROW);
		assert_int_equal(answer_to(c, 3, 5)->index == assert_committed(c, &c->member[2], 5), conflict);
		cluster_free(c);
	}
}

static void
test_nobody_starves(void **state)
{
	struct cluster *c = cluster_start();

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
	struct cluster *c = cluster_start();

	ask_in(c, 1, 1, CERT_SHARE, ROW);
	ask_in(c, 2, 1, CERT_SHARE, ROW);
	ask(c, 3, 1, ROW);
	ask(c, 1, 1, ROW, ROW);
	assert_is(c, 1, 1, "in line");
	ask(c, 2, 1, ROW, ROW);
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

/* A transaction that asks for LOCKS fences, one after the other */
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
	const struct note *answer = answer_to(c, member_of(s), s);

	return all[s].n == 0 || (answer != NULL && answer->ok) ? all[s].n : all[s].n - 1;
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

	if (me->n > 0 && answer_to(c, member_of(s), s) == NULL)
		return;
	if (me->n == LOCKS || granted_to(c, all, s) < me->n)
		me->n = 0;
	else
	{
		me->key[me->n] = ROW + choice / 4 % 3;
		me->mode[me->n++] = choice % 4;
	}
	ask_for(c, member_of(s), s, choice % 4, me->key, me->n);
	for (unsigned pair = 0; pair < SESSIONS * SESSIONS; pair++)
		assert_no_conflict(c, all, pair / SESSIONS, pair % SESSIONS);
}

/* Q2, F4.  No time passes: a circle that is missed would stay */
static void
test_random_transactions_end(void **state)
{
	uint32_t	random = 1;

	for (int round = 0; round < 300; round++)
	{
		struct cluster *c = cluster_start();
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
		cmocka_unit_test(test_request_replaces_the_last),
		cmocka_unit_test(test_timeouts),
		cmocka_unit_test(test_link_and_term),
		cmocka_unit_test(test_deadlocks),
		cmocka_unit_test(test_let_through),
		cmocka_unit_test(test_room),
		cmocka_unit_test(test_modes),
		cmocka_unit_test(test_nobody_starves),
		cmocka_unit_test(test_upgrades),
		cmocka_unit_test(test_random_transactions_end),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
