/*-------------------------------------------------------------------------
 *
 * test_lock.c
 *		The lock manager at its limits, which the small workloads of tests/sim/sim_lock do not reach.
 *
 *-------------------------------------------------------------------------
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <cmocka.h>

#include "certify/bulk.h"
#include "lock/lock_client.h"
#include "lock/lock_server.h"

#define NODES		2
#define OWNERS		4
#define CLAIM_BYTES	200000
#define TERM		1
#define LEASE_MS	3000
#define TABLE		1000
/* The log has a large UPDATE of this table */
#define BATCH_TABLE	999
#define BATCH_INDEX	7

static uint64_t now_ms;
static struct lock_server *server;
static struct lock_client *client[NODES + 1];
static struct lock_client_ops client_ops[NODES + 1];
static bool has_majority;
static unsigned records;		/* sent to the leader, other than pings */
static unsigned terminated;
static struct lock_local_wait local_wait[NODES + 1];	/* id 0: none */
static unsigned victims;
static unsigned passed;

static void
to_server(void *arg, const struct wire_locks *m)
{
	for (uint32_t i = 0; i < m->n; i++)
		records += m->record[i].what != WIRE_LOCK_PING;
	lock_server_receive(server, (uint8_t) ((struct lock_client **) arg - client), m);
}

static void
to_client(void *arg, uint8_t to, const struct wire_locks *m)
{
	lock_client_receive(client[to], &client_ops[to], m, now_ms);
}

static void
wake(void *arg, uint16_t owner)
{
}

static void
terminate(void *arg, uint16_t owner)
{
	terminated++;
}

static void
end_wait(void *arg, uint16_t owner, uint64_t id, bool deadlock)
{
	const struct lock_local_wait *wait = &local_wait[(struct lock_client **) arg - client];

	assert_int_equal(owner, wait->waiter);
	assert_int_equal(id, wait->id);
	victims += deadlock;
	passed += !deadlock;
}

static uint64_t
last_index(void *arg)
{
	return 0;
}

static uint64_t
last_conflict(void *arg, uint8_t node, uint64_t key, uint8_t mode)
{
	return key == (BATCH_TABLE ^ BULK_CHANGED) ? BATCH_INDEX : 0;
}

static void
settle(void)
{
	do
	{
		for (int id = 1; id <= NODES; id++)
			(void) lock_client_flush(client[id], &client_ops[id], TERM, &local_wait[id], local_wait[id].id != 0, now_ms);
		if (lock_server_begin_confirm(server))
			lock_server_confirmed(server, has_majority);
		lock_server_flush(server);
	} while (lock_client_has_output(client[1]) || lock_client_has_output(client[2]));
}

static void
pass(uint64_t ms)
{
	for (uint64_t end = now_ms + ms; now_ms < end;)
	{
		now_ms += 100;
		settle();
	}
}

static int
set_up(void **state)
{
	const struct lock_server_options opt = {.term = TERM,.id = 1,.nodes = 6,.silence_ms = 1000,.lease_ms = LEASE_MS};
	const struct lock_server_ops ops = {.send = to_client,.last_index = last_index,.last_conflict = last_conflict};

	now_ms = 1;
	has_majority = true;
	server = lock_server_create(&opt, &ops, NULL, &now_ms);
	for (uint8_t id = 1; id <= NODES; id++)
	{
		client[id] = lock_client_init(calloc(1, lock_client_size(OWNERS, CLAIM_BYTES)), OWNERS, CLAIM_BYTES);
		client_ops[id] = (struct lock_client_ops) {to_server, wake, terminate, &client[id], end_wait};
		local_wait[id].id = 0;
		lock_client_start(client[id], id, 1, 200);
	}
	settle();
	records = terminated = victims = passed = 0;
	return 0;
}

static int
tear_down(void **state)
{
	lock_server_free(server);
	for (int id = 1; id <= NODES; id++)
		free(client[id]);
	return 0;
}

static lock_handle
ask(int id, uint16_t owner, uint64_t space, uint64_t key, uint8_t mode, uint8_t flags)
{
	lock_handle h = lock_acquire(client[id], &(struct lock_claim) {.space = space,.key = key,.owner = owner,.mode = mode,.flags = flags});

	settle();
	return h;
}

static enum lock_state
state_of(int id, lock_handle h)
{
	settle();
	return lock_poll(client[id], h, 0, now_ms)->state;
}

static enum lock_state
try_lock(int id, uint64_t space, uint64_t key, uint8_t flags)
{
	lock_handle h = ask(id, 0, space, key, CERT_UPDATE, LOCK_TRY | flags);
	enum lock_state state = state_of(id, h);

	lock_release(client[id], h);
	return state;
}

static void
test_many_locks_under_one_cover(void **state)
{
	uint64_t	n = 0;

	while (ask(2, 0, TABLE, n, CERT_UPDATE, 0) != 0)
		n++;
	assert_true(n / WIRE_MAX_LOCKS > 2);
	assert_int_equal(records, 1);
	assert_int_equal(try_lock(2, TABLE + 1, 0, LOCK_WHOLE), LOCK_HELD);

	/* they are too many to be the exceptions of another cover */
	assert_int_equal(try_lock(1, TABLE, n, LOCK_BULK), LOCK_HELD);
	for (uint64_t key = 0; key < n; key++)
		assert_int_equal(try_lock(1, TABLE, key, 0), LOCK_REFUSED);
}

static void
test_loan(void **state)
{
	const struct wire_entry unlocked = {.txid.origin = 1,.n_keys = 1};
	const struct cert_key table = {.hash = TABLE};
	uint64_t	key;
	lock_handle waiter;

	assert_int_equal(try_lock(1, TABLE, 0, 0), LOCK_HELD);
	assert_int_equal(try_lock(2, TABLE, 1, 0), LOCK_HELD);

	/* its time does not run while the grant is on its way */
	(void) lock_acquire(client[2], &(struct lock_claim) {.space = TABLE,.key = 2,.owner = 1,.mode = CERT_UPDATE,.flags = LOCK_BULK});
	(void) lock_client_flush(client[2], &client_ops[2], TERM, NULL, 0, now_ms);
	lock_server_flush(server);
	now_ms += 100;
	waiter = ask(1, 0, TABLE, 3, CERT_UPDATE, 0);
	lock_return_loans(client[2], 0);
	assert_int_equal(state_of(1, waiter), LOCK_WAITING);
	lock_return_loans(client[2], 1);
	assert_int_equal(state_of(1, waiter), LOCK_HELD);

	/* a proposal that it has held up comes before the next loan */
	for (int round = 0; round < 2; round++)
	{
		assert_int_equal(try_lock(2, TABLE, 4, LOCK_BULK), LOCK_HELD);
		pass(100);
		assert_int_equal(lock_entry_obstacle(server, &unlocked, &table, &key), LOCK_OBSTACLE_COVER);
		settle();
		assert_int_equal(try_lock(2, TABLE, 5, LOCK_BULK), LOCK_HELD);
		assert_int_equal(lock_entry_obstacle(server, &unlocked, &table, &key), LOCK_OBSTACLE_NONE);
	}
}

static void
test_more_covers_than_fit(void **state)
{
	for (uint64_t table = TABLE; table < TABLE + 1000; table++)
	{
		(void) ask(2, 0, table, 2 * table, CERT_UPDATE, 0);
		(void) ask(2, 0, table, 2 * table + 1, CERT_UPDATE, 0);
	}
	for (uint64_t table = TABLE; table < TABLE + 1000; table++)
		assert_int_equal(try_lock(1, table, 2 * table + 1, 0), LOCK_REFUSED);
}

static void
test_idle_cover_is_returned_with_its_locks(void **state)
{
	(void) ask(2, 0, TABLE, 1, CERT_UPDATE, 0);
	(void) ask(2, 0, TABLE, 2, CERT_UPDATE, 0);
	pass(11000);
	assert_int_equal(records, 3);	/* ASK, HOLD, RETURN */
	assert_int_equal(try_lock(1, TABLE, 2, 0), LOCK_REFUSED);
}

static void
test_foreign_key_checks_are_covered_everywhere(void **state)
{
	for (uint64_t key = 0; key < 10; key++)
	{
		assert_int_equal(state_of(1, ask(1, 0, TABLE, key, CERT_NO_KEY_UPDATE, 0)), LOCK_HELD);
		assert_int_equal(state_of(2, ask(2, 0, TABLE, key, CERT_KEY_SHARE, 0)), LOCK_HELD);
	}
	assert_int_equal(records, 2);
}

static void
test_new_values_and_existing_rows(void **state)
{
	assert_int_equal(state_of(2, ask(2, 0, TABLE, 0, CERT_UPDATE, LOCK_WHOLE)), LOCK_HELD);
	assert_int_equal(try_lock(1, TABLE, 1, 0), LOCK_REFUSED);
	assert_int_equal(try_lock(1, TABLE, 1, LOCK_NEW), LOCK_HELD);
	assert_int_equal(try_lock(1, TABLE, 0, LOCK_NEW | LOCK_WHOLE), LOCK_HELD);

	/* the same key conflicts in any case */
	assert_int_equal(state_of(2, ask(2, 0, TABLE + 1, 5, CERT_UPDATE, LOCK_NEW)), LOCK_HELD);
	assert_int_equal(try_lock(1, TABLE + 1, 5, 0), LOCK_REFUSED);
	assert_int_equal(try_lock(1, TABLE + 1, 0, LOCK_NEW | LOCK_WHOLE), LOCK_REFUSED);
	assert_int_equal(try_lock(1, TABLE + 1, 0, LOCK_WHOLE), LOCK_HELD);
}

static void
test_grant_waits_for_a_batch(void **state)
{
	lock_handle h = ask(2, 0, BATCH_TABLE, 1, CERT_NO_KEY_UPDATE, 0);

	assert_int_equal(lock_poll(client[2], h, BATCH_INDEX - 1, now_ms)->state, LOCK_GRANTED);
	assert_int_equal(lock_poll(client[2], h, BATCH_INDEX, now_ms)->state, LOCK_HELD);
}

static void
test_holding_node_does_not_starve_another(void **state)
{
	lock_handle first = ask(1, 0, TABLE, 1, CERT_NO_KEY_UPDATE, 0);
	lock_handle second = ask(2, 0, TABLE, 1, CERT_UPDATE, 0);
	lock_handle third = ask(1, 1, TABLE, 1, CERT_NO_KEY_UPDATE, 0);

	lock_release(client[1], first);
	assert_int_equal(state_of(2, second), LOCK_HELD);
	assert_int_equal(state_of(1, third), LOCK_WAITING);
}

static void
test_deposed_leader_renews_no_lease(void **state)
{
	assert_int_equal(state_of(2, ask(2, 0, LOCK_SPACE_ADVISORY, 1, CERT_UPDATE, 0)), LOCK_HELD);
	pass(10000);
	assert_int_equal(terminated, 0);
	has_majority = false;
	pass(LEASE_MS);
	assert_int_equal(terminated, 1);
	assert_true(lock_is_lost(client[2], 0));
	assert_int_equal(state_of(2, ask(2, 1, LOCK_SPACE_ADVISORY, 2, CERT_UPDATE, 0)), LOCK_GRANTED);
}

/* Its session would be terminated if the renewal came a moment late */
static void
test_no_lock_on_the_rest_of_a_lease(void **state)
{
	assert_int_equal(try_lock(1, LOCK_SPACE_ADVISORY, 1, 0), LOCK_HELD);
	assert_int_equal(try_lock(2, LOCK_SPACE_ADVISORY, 1, 0), LOCK_HELD);
	pass(LEASE_MS - 100);
	has_majority = false;
	assert_int_equal(try_lock(2, LOCK_SPACE_ADVISORY, 1, 0), LOCK_GRANTED);
}

static void
test_refusal_names_taken_keys(void **state)
{
	const struct lock_keys *taken = lock_taken_keys(client[1], 0);
	unsigned	requests = 0;

	for (uint64_t key = 0; key < 640; key += 2)
		(void) ask(2, 0, TABLE, key, CERT_UPDATE, 0);
	for (uint64_t key = 0; key < 640; key += 2)
	{
		bool		known = false;

		for (unsigned i = 0; i < taken->n; i++)
		{
			assert_int_equal(taken->key[i] % 2, 0);
			known |= taken->key[i] == key;
		}
		requests += !known;
		if (!known)
			assert_int_equal(try_lock(1, TABLE, key, LOCK_SKIP), LOCK_REFUSED);
	}
	assert_in_range(requests, 5, 11);
}

static void
test_optional_request_yields(void **state)
{
	lock_handle whole;
	lock_handle row;

	(void) ask(1, 0, TABLE, 1, CERT_UPDATE, 0);
	(void) ask(2, 0, TABLE, 2, CERT_UPDATE, 0);
	whole = ask(1, 0, TABLE, 0, CERT_UPDATE, LOCK_WHOLE | LOCK_OPTIONAL);
	lock_suspect(client[1], whole);
	assert_int_equal(state_of(1, whole), LOCK_WAITING);
	row = ask(2, 0, TABLE, 1, CERT_UPDATE, 0);
	lock_suspect(client[2], row);
	assert_int_equal(state_of(2, row), LOCK_WAITING);
	lock_suspect(client[1], whole);
	assert_int_equal(state_of(1, whole), LOCK_REFUSED);
}

/* Owner 1 of node 1 waits for owner 2 of node 2, which waits as the arguments say */
static void
check_local_waits(uint32_t blocker, uint8_t flags, unsigned expected_victims, unsigned expected_passed)
{
	victims = passed = 0;
	local_wait[1] = (struct lock_local_wait) {1, LOCK_OWNER_ON(2, 2), 11, LOCK_WAIT_DUE};
	local_wait[2] = (struct lock_local_wait) {2, blocker, 22, flags};
	lock_client_suspect_local(client[2]);
	settle();
	assert_int_equal(victims, expected_victims);
	assert_int_equal(passed, expected_passed);
}

static void
test_cycle_of_local_waits(void **state)
{
	check_local_waits(1, LOCK_WAIT_DUE, 0, 0);
	check_local_waits(LOCK_OWNER_ON(1, 1), LOCK_WAIT_DUE, 1, 0);
	check_local_waits(LOCK_OWNER_ON(1, 1), LOCK_WAIT_SOFT, 0, 1);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_many_locks_under_one_cover, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_loan, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_more_covers_than_fit, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_idle_cover_is_returned_with_its_locks, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_foreign_key_checks_are_covered_everywhere, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_new_values_and_existing_rows, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_grant_waits_for_a_batch, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_holding_node_does_not_starve_another, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_deposed_leader_renews_no_lease, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_no_lock_on_the_rest_of_a_lease, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_refusal_names_taken_keys, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_optional_request_yields, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_cycle_of_local_waits, set_up, tear_down),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
