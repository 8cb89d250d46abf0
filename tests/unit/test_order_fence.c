/*-------------------------------------------------------------------------
 *
 * test_order_fence.c
 *		Fences: whom they keep out, and when they end.
 *
 *-------------------------------------------------------------------------
 */
#include "order_cluster.h"

#define TIMEOUT_MS	5000
#define RELATION	UINT64_C(900)
#define OTHER		UINT64_C(901)

static void
ask(struct cluster *c, uint8_t id, uint64_t holder, uint64_t ctx, uint64_t key)
{
	order_fence(c->member[id].order, holder, ctx, &key, 1, TIMEOUT_MS, c->now_ms);
	settle(c);
}

static void
give_up(struct cluster *c, uint8_t id, uint64_t holder)
{
	order_fence(c->member[id].order, holder, 0, NULL, 0, 0, c->now_ms);
	settle(c);
}

static const struct note *
answer_to(struct cluster *c, uint8_t id, uint64_t ctx)
{
	const struct note *found = NULL;

	for (unsigned i = 0; i < c->member[id].fences.n; i++)
		if (c->member[id].fences.note[i].ticket == ctx)
			found = &c->member[id].fences.note[i];
	return found;
}

static void
assert_granted(struct cluster *c, uint8_t id, uint64_t ctx, bool granted)
{
	const struct note *note = answer_to(c, id, ctx);

	assert_non_null(note);
	assert_int_equal(note->ok, granted);
}

static void
submit_mode(struct cluster *c, uint8_t id, uint64_t number, uint64_t key, uint8_t mode)
{
	struct member *m = &c->member[id];
	uint64_t	seen = order_decided_index(m->order);
	struct txn	t = {.number = number,.seen = seen,.n_keys = 2,
		.key = {{.hash = 1000 + number,.seen = seen,.mode = CERT_UPDATE},
	{.hash = key,.seen = seen,.mode = mode}}};

	submit_txn(m, &t);
	settle(c);
	pass(c, 50);
}

static void
assert_fenced(struct cluster *c, uint8_t id, uint64_t number, uint8_t holder)
{
	const struct note *v = verdict_of(&c->member[id], number);

	assert_non_null(v);
	assert_int_equal(v->what, ORDER_REJECTED);
	assert_int_equal(v->reason, WIRE_REJECT_FENCED);
	assert_int_equal(v->index, holder);
	assert_nowhere(c, &c->member[id], number);
}

/* Asked by the leader and by another member */
static void
test_keeps_others_out(void **state)
{
	for (uint8_t asker = 1; asker <= 2; asker++)
	{
		struct cluster *c = cluster_start();
		uint8_t		other = asker == 1 ? 2 : 1;

		ask(c, asker, 5, 77, RELATION);
		assert_granted(c, asker, 77, true);
		assert_int_equal(answer_to(c, asker, 77)->index, c->member[1].last);
		submit_mode(c, other, 1, RELATION, CERT_KEY_SHARE);
		assert_fenced(c, other, 1, asker);
		submit_mode(c, 3, 1, RELATION, CERT_KEY_SHARE);
		assert_fenced(c, 3, 1, asker);

		/* another relation, and the holder's own node */
		submit_mode(c, 3, 2, OTHER, CERT_KEY_SHARE);
		assert_committed(c, &c->member[3], 2);
		submit_mode(c, asker, 1, RELATION, CERT_KEY_SHARE);
		assert_committed(c, &c->member[asker], 1);
		submit_mode(c, 3, 3, RELATION, CERT_KEY_SHARE);
		assert_fenced(c, 3, 3, asker);

		/* what it was for ends it */
		submit_mode(c, asker, 2, RELATION, CERT_UPDATE);
		assert_committed(c, &c->member[asker], 2);
		submit_mode(c, 3, 4, RELATION, CERT_KEY_SHARE);
		assert_committed(c, &c->member[3], 4);
		cluster_free(c);
	}
}

/* A write that was ordered before is below the index of the answer */
static void
test_answer_covers_what_came_before(void **state)
{
	struct cluster *c = cluster_start();
	struct member *m = &c->member[3];
	struct txn	t = {.number = 1,.seen = order_decided_index(m->order),.n_keys = 1,
		.key = {{.hash = RELATION,.seen = 0,.mode = CERT_KEY_SHARE}}};
	uint64_t	index;

	submit_txn(m, &t);
	ask(c, 2, 5, 77, RELATION);
	settle(c);
	pass(c, 50);
	assert_granted(c, 2, 77, true);
	if (verdict_of(m, 1) == NULL)
	{
		index = assert_committed(c, m, 1);
		assert_true(index <= answer_to(c, 2, 77)->index);
	}
	else
		assert_fenced(c, 3, 1, 2);
	cluster_free(c);
}

static void
test_one_holder_at_a_time(void **state)
{
	struct cluster *c = cluster_start();

	ask(c, 2, 5, 1, RELATION);
	ask(c, 3, 5, 2, RELATION);
	assert_granted(c, 3, 2, false);
	ask(c, 2, 6, 3, RELATION);
	assert_granted(c, 2, 3, false);

	/* the holder again: in place of what it had */
	ask(c, 2, 5, 4, OTHER);
	assert_granted(c, 2, 4, true);
	ask(c, 3, 5, 5, RELATION);
	assert_granted(c, 3, 5, true);

	/* refused, it keeps what it has */
	ask(c, 2, 5, 6, RELATION);
	assert_granted(c, 2, 6, false);
	submit_mode(c, 1, 1, OTHER, CERT_KEY_SHARE);
	assert_fenced(c, 1, 1, 2);
	cluster_free(c);
}

static void
test_ends(void **state)
{
	struct cluster *c = cluster_start();

	/* given up */
	ask(c, 2, 5, 1, RELATION);
	give_up(c, 2, 6);
	submit_mode(c, 3, 1, RELATION, CERT_KEY_SHARE);
	assert_fenced(c, 3, 1, 2);
	give_up(c, 2, 5);
	submit_mode(c, 3, 2, RELATION, CERT_KEY_SHARE);
	assert_committed(c, &c->member[3], 2);

	/* too old */
	ask(c, 2, 5, 2, RELATION);
	pass(c, TIMEOUT_MS - 1000);
	submit_mode(c, 3, 3, RELATION, CERT_KEY_SHARE);
	assert_fenced(c, 3, 3, 2);
	pass(c, 1000);
	submit_mode(c, 3, 4, RELATION, CERT_KEY_SHARE);
	assert_committed(c, &c->member[3], 4);

	/* its node is not there */
	ask(c, 2, 5, 3, RELATION);
	isolate(c, 2);
	pass(c, 50);
	submit_mode(c, 3, 5, RELATION, CERT_KEY_SHARE);
	heal(c);
	pass(c, 1000);
	assert_committed(c, &c->member[3], 5);

	/* another leader, and the first one again */
	ask(c, 2, 5, 4, RELATION);
	assert_granted(c, 2, 4, true);
	make_leader(c, 3);
	submit_mode(c, 1, 6, RELATION, CERT_KEY_SHARE);
	assert_committed(c, &c->member[1], 6);
	make_leader(c, 1);
	submit_mode(c, 3, 7, RELATION, CERT_KEY_SHARE);
	assert_committed(c, &c->member[3], 7);
	cluster_free(c);
}

static void
test_without_leader(void **state)
{
	struct cluster *c = cluster_start();

	isolate(c, 2);
	ask(c, 2, 5, 1, RELATION);
	assert_granted(c, 2, 1, false);
	cluster_free(c);
}

static void
test_room(void **state)
{
	struct cluster *c = cluster_start();
	uint64_t	keys[WIRE_MAX_FENCE_KEYS];
	uint64_t	granted = 0;

	for (uint64_t holder = 1; holder <= 20; holder++)
	{
		for (unsigned i = 0; i < WIRE_MAX_FENCE_KEYS; i++)
			keys[i] = holder * 1000 + i;
		order_fence(c->member[2].order, holder, holder, keys, WIRE_MAX_FENCE_KEYS, TIMEOUT_MS, c->now_ms);
		settle(c);
		granted += answer_to(c, 2, holder)->ok;
	}
	assert_int_equal(granted, 8);
	give_up(c, 2, 1);
	ask(c, 2, 21, 21, RELATION);
	assert_granted(c, 2, 21, true);
	cluster_free(c);
}

/* The end of a prepared transaction is let through */
static void
test_finish_passes(void **state)
{
	struct cluster *c = cluster_start();
	struct member *m = &c->member[3];
	uint64_t	seen = order_decided_index(m->order);
	struct cert_key key = {.hash = RELATION,.seen = seen,.mode = CERT_KEY_SHARE};
	struct wire_entry e = {
		.kind = WIRE_ENTRY_TXN,.flags = WIRE_TXN_FINISH,
		.txid = {.origin = 3,.epoch = m->epoch,.number = 1},
		.seen = seen,.n_keys = 1,.len = 5,.data = "hello"
	};
	uint8_t		buf[1024];
	size_t		len = wire_entry_encode(&e, &key, buf, sizeof(buf));

	ask(c, 2, 5, 1, RELATION);
	order_submit(m->order, 1, buf, len, c->now_ms);
	settle(c);
	pass(c, 50);
	assert_committed(c, m, 1);
	cluster_free(c);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_keeps_others_out),
		cmocka_unit_test(test_answer_covers_what_came_before),
		cmocka_unit_test(test_one_holder_at_a_time),
		cmocka_unit_test(test_ends),
		cmocka_unit_test(test_without_leader),
		cmocka_unit_test(test_room),
		cmocka_unit_test(test_finish_passes),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
