/*-------------------------------------------------------------------------
 *
 * test_scaling_order.c
 *		The work of core/order per step is about linear in the number of reads and proposals.
 *
 *-------------------------------------------------------------------------
 */
#define MAX_LOG		10240

#include "base/bytes.h"
#include "order_cluster.h"
#include "serial/box.h"
#include "serial/marks.h"
#include "steps.h"

/* Each read is a batch of its own, and all answers arrive at once */
static void
reads_on(uint8_t id, unsigned n)
{
	struct cluster *c = cluster_start();
	struct member *m = &c->member[id];

	steps = 0;
	for (unsigned i = 1; i <= n; i++)
	{
		order_read(m->order, i, c->now_ms);
		order_tick(m->order, c->now_ms);
		flush_member(c, m);
		(void) order_next_due(m->order);
	}
	settle(c);
	assert_int_equal(m->reads.n, n);
	for (unsigned i = 0; i < n; i++)
		assert_true(m->reads.note[i].ok);
	cluster_free(c);
}

static void
reads_on_the_leader(unsigned n)
{
	reads_on(1, n);
}

static void
reads_on_a_follower(unsigned n)
{
	reads_on(2, n);
}

static void
proposals(unsigned n)
{
	struct cluster *c = cluster_start();
	const uint64_t before = order_decided_index(c->member[1].order);

	steps = 0;
	for (unsigned i = 1; i <= n; i++)
		submit_key(&c->member[1 + i % N_MEMBERS], i, i);
	settle(c);
	pass(c, 10);
	assert_int_equal(order_decided_index(c->member[1].order), before + n);
	cluster_free(c);
}

/* n SERIALIZABLE transactions commit at once, and 20 n others have committed since their snapshots */
static void
serializable_checks(unsigned n)
{
	struct marks *m = marks_create(SIZE_MAX, 1);
	uint8_t		boxes[2 * BOX_MIN_SIZE];
	struct bytes_out out = bytes_out(boxes, sizeof(boxes));
	const struct wire_entry e = {
		.kind = WIRE_ENTRY_TXN,.flags = WIRE_TXN_SERIAL,.txid.origin = 1,
		.marks = boxes,.marks_len = BOX_MIN_SIZE,.reads = boxes + BOX_MIN_SIZE,.reads_len = BOX_MIN_SIZE
	};
	struct wire_reject reject;

	box_encode(&out, &(struct box) {.table = 1});
	box_encode(&out, &(struct box) {.table = 2});
	for (unsigned i = 1; i <= 20 * n; i++)
		marks_add(m, i, &e, NULL);
	for (unsigned i = 0; i < n; i++)
	{
		const uint8_t reason = marks_check(m, &e, 1, &reject);

		assert_true(reason == 0 || reason == WIRE_REJECT_RETRY);
	}
	assert_int_equal(marks_check(m, &e, 2, &reject), 0);
	marks_free(m);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		linear_test(reads_on_the_leader),
		linear_test(reads_on_a_follower),
		linear_test(proposals),
		linear_test(serializable_checks),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
