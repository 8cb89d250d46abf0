/*-------------------------------------------------------------------------
 *
 * test_serial.c
 *		Boxes, and the certification of reads in a cluster.
 *
 *-------------------------------------------------------------------------
 */
#include "order_cluster.h"

#include "serial/box.h"
#include "serial/marks.h"

#define TABLE	7
#define BYTES	8192

static uint64_t
below(uint64_t n)
{
	static uint64_t state = 1;

	state = state * UINT64_C(6364136223846793005) + 1;
	return (state >> 33) % n;
}

static size_t
encode(struct box b, uint8_t *bytes)
{
	return box_set_encode(&(struct box_set) {&b, 2, 1}, bytes, BYTES);
}

static bool
index_has(const struct box_index *x, struct box b)
{
	uint8_t		bytes[BYTES];

	return box_index_overlaps(x, bytes, encode(b, bytes), &(long) {1000}, &(uint64_t) {0});
}

/* With enough room the answers are exact.  With less, they only err toward an overlap. */
static void
test_sets_against_all_pairs(void **state)
{
	for (int round = 0; round < 200; round++)
	{
		bool		exact = round % 2 == 0;
		struct box	added[40] = {0};
		struct box	memory[40];
		struct box_set set = {memory, exact ? 40 : 2 + below(38), 0};
		uint8_t		bytes[BYTES];
		struct box_index *x;

		for (struct box *b = added; b < added + 40; b++)
		{
			b->table = TABLE + below(3);
			for (int n = below(50) == 0 ? 0 : 2; n > 0; n--)
			{
				uint64_t	low = below(100);

				(void) box_restrict(b, (struct box_interval) {below(2), low, low + below(20)});
			}
			box_set_add(&set, b);
		}
		x = box_index_create(bytes, box_set_encode(&set, bytes, exact ? BYTES : BOX_MIN_SIZE + below(2000)));
		for (int i = 0; i < 200; i++)
		{
			uint64_t	v[2] = {below(120), below(120)};
			struct box	row = {TABLE + below(4), 2, {{0, v[0], v[0]}, {1, v[1], v[1]}}};
			bool		expected = false;

			for (struct box *b = added; b < added + 40; b++)
			{
				bool		inside = b->table == row.table;

				for (struct box_interval *k = b->interval; k < b->interval + b->n; k++)
					inside &= k->low <= v[k->column] && v[k->column] <= k->high;
				expected |= inside;
			}
			if (exact || expected)
				assert_int_equal(index_has(x, row), expected);
		}
		free(x);
	}
}

/* Reads one row and writes one; valid until the next call */
static struct wire_entry
proposal(uint64_t number, uint64_t snapshot, uint64_t read, uint64_t written)
{
	static uint8_t bytes[2][BYTES];

	return (struct wire_entry)
	{
		.kind = WIRE_ENTRY_TXN,.extended = true,.flags = WIRE_TXN_SERIAL,.txid = {1, 1, number},.snapshot = snapshot,
			.reads = bytes[0],.reads_len = encode((struct box) {TABLE, 1, {{1, read, read}}}, bytes[0]),
			.marks = bytes[1],.marks_len = encode((struct box) {TABLE, 1, {{1, written, written}}}, bytes[1])
	};
}

static int
check(struct marks *m, struct wire_entry e, uint64_t now_ms)
{
	return marks_check(m, &e, now_ms, &(struct wire_reject) {0});
}

static void
add(struct marks *m, uint64_t index, struct wire_entry e)
{
	marks_add(m, index, &e, NULL);
}

static void
test_window(void **state)
{
	struct marks *m = marks_create(1000, 1);

	for (uint64_t i = 1; i <= 100; i++)
		add(m, i, proposal(i, 0, 0, i));
	assert_int_equal(check(m, proposal(1, 1, 500, 0), 0), WIRE_REJECT_READS);
	assert_int_equal(check(m, proposal(1, 98, 98, 0), 0), 0);
	assert_int_equal(check(m, proposal(1, 98, 99, 0), 0), WIRE_REJECT_READS);
	marks_truncate(m, 99);
	assert_int_equal(check(m, proposal(1, 97, 99, 0), 0), 0);
	assert_int_equal(check(m, proposal(1, 97, 98, 0), 0), WIRE_REJECT_READS);
	marks_truncate(m, 10);
	assert_int_equal(check(m, proposal(1, 9, 500, 0), 0), 0);
	assert_int_equal(check(m, proposal(1, 8, 500, 0), 0), WIRE_REJECT_READS);
	marks_free(m);
}

static void
test_reservation(void **state)
{
	for (int retries = 0; retries <= 1; retries++)
	{
		struct marks *m = marks_create(1000, 1);
		struct wire_entry loser;

		add(m, 1, proposal(1, 0, 0, 5));
		loser = proposal(2, 0, 5, 5);
		loser.reserve_ms = 100;
		assert_int_equal(check(m, loser, 0), WIRE_REJECT_READS);
		assert_int_equal(check(m, proposal(1, 1, 0, 5), 99), WIRE_REJECT_RESERVED);
		assert_int_equal(check(m, proposal(1, 1, 5, 6), 99), 0);
		if (retries)
			assert_int_equal(check(m, proposal(2 + (1 << WIRE_HOLDER_BITS), 1, 5, 5), 99), 0);
		assert_int_equal(check(m, proposal(1, 1, 0, 5), retries ? 99 : 100), 0);
		marks_free(m);
	}
}

/* The sanitizers watch over this one */
static void
test_damaged_proposals(void **state)
{
	struct marks *m = marks_create(1000, 1);
	int			malformed = 0;

	for (uint64_t i = 1; i < 20000; i++)
	{
		struct wire_entry e = proposal(1, i - 1, 1, 2);
		uint8_t		bytes[BYTES];
		size_t		len = wire_entry_encode(&e, NULL, bytes, BYTES) - below(2) * below(80);
		uint8_t    *copy = memcpy(malloc(len), bytes, len);

		copy[below(len)] = below(256);
		if (wire_entry_decode(&e, copy, len) && e.n_keys == 0)
		{
			malformed += check(m, e, i) == WIRE_REJECT_MALFORMED;
			add(m, i, e);
		}
		free(copy);
	}
	assert_true(malformed > 0);
	marks_free(m);
}

static void
submit(struct cluster *c, struct member *m, struct wire_entry e)
{
	uint8_t		bytes[BYTES];

	e.txid.origin = m->id;
	e.txid.epoch = m->epoch;
	order_submit(m->order, e.txid.number, bytes, wire_entry_encode(&e, NULL, bytes, BYTES), c->now_ms);
	settle(c);
	pass(c, 100);
}

static void
test_restarted_leader(void **state)
{
	struct cluster *c = cluster_start();
	struct member *m = &c->member[2];
	uint64_t	snapshot = order_decided_index(m->order);
	struct raft_entry logged = {0};
	struct wire_entry e;

	submit(c, m, proposal(1, snapshot, 1, 2));
	assert_committed(c, m, 1);
	assert_true(op_log_entry(m, order_decided_index(m->order), &logged));
	assert_true(wire_entry_decode(&e, logged.data, logged.len));
	assert_true(e.marks_len > 0 && e.reads_len == 0);

	restart(c, 3, order_decided_index(c->member[3].order));
	pass(c, 200);
	make_leader(c, 3);
	submit(c, m, proposal(2, snapshot, 2, 1));
	assert_int_equal(verdict_of(m, 2)->what, ORDER_REJECTED);
	assert_nowhere(c, m, 2);
	submit(c, m, proposal(3, snapshot, 3, 1));
	assert_committed(c, m, 3);
	cluster_free(c);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_sets_against_all_pairs),
		cmocka_unit_test(test_window),
		cmocka_unit_test(test_reservation),
		cmocka_unit_test(test_damaged_proposals),
		cmocka_unit_test(test_restarted_leader),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
