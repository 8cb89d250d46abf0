/*-------------------------------------------------------------------------
 *
 * test_order_limits.c
 *		No proposal reaches the log unless the log can store it.
 *
 *-------------------------------------------------------------------------
 */
#include "order_cluster.h"

#include "order/order_internal.h"

#define N_KEYS	60000

static uint8_t entry[2 * WIRE_MAX_LOGGED];

/* Encodes a valid transaction of exactly that size into entry[] */
static void
encode_sized(const struct member *m, uint64_t number, size_t size)
{
	static struct cert_key keys[N_KEYS];
	static const uint8_t changes[WIRE_MAX_PAYLOAD];
	const uint64_t seen = order_decided_index(m->order);
	struct wire_entry e = {
		.kind = WIRE_ENTRY_TXN,.txid = {.origin = m->id,.epoch = m->epoch,.number = number},
		.seen = seen - 1,.n_keys = N_KEYS,.data = changes
	};

	for (unsigned i = 0; i < N_KEYS; i++)
		keys[i] = (struct cert_key) {.hash = i + 1,.seen = seen,.mode = CERT_UPDATE};
	e.len = (uint32_t) (size - wire_entry_encode(&e, keys, entry, sizeof(entry)));
	assert_int_equal(wire_entry_encode(&e, keys, entry, sizeof(entry)), size);
}

static void
test_origin_checks_size(void **state)
{
	for (int id = 1; id <= 2; id++)
	{
		struct cluster *c = cluster_start();
		struct member *m = &c->member[id];

		/* The verdict comes before anything is sent. */
		encode_sized(m, 1, WIRE_MAX_LOGGED + 1);
		order_submit(m->order, 1, entry, WIRE_MAX_LOGGED + 1, c->now_ms);
		assert_non_null(verdict_of(m, 1));
		assert_int_equal(verdict_of(m, 1)->what, ORDER_REJECTED);

		encode_sized(m, 2, WIRE_MAX_LOGGED);
		order_submit(m->order, 2, entry, WIRE_MAX_LOGGED, c->now_ms);
		settle(c);
		pass(c, 100);
		assert_nowhere(c, m, 1);
		assert_committed(c, m, 2);
		cluster_free(c);
	}
}

/* The leader does not rely on the check of the origin */
static void
test_leader_checks_size(void **state)
{
	struct cluster *c = cluster_start();
	struct member *m = &c->member[2];
	struct wire_reject reject;

	encode_sized(m, 1, WIRE_MAX_LOGGED + 1);
	assert_int_equal(leader_take(c->member[1].order, m->id, m->epoch, entry, WIRE_MAX_LOGGED + 1, &reject),
					 ORDER_REFUSED);
	assert_int_equal(reject.reason, WIRE_REJECT_MALFORMED);
	submit_key(m, 2, 2);
	settle(c);
	pass(c, 100);
	assert_nowhere(c, m, 1);
	assert_committed(c, m, 2);
	cluster_free(c);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_origin_checks_size),
		cmocka_unit_test(test_leader_checks_size),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
