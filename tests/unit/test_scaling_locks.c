/*-------------------------------------------------------------------------
 *
 * test_scaling_locks.c
 *		The lock manager's work per step is about linear in the number of sessions and locks.
 *
 * In each scenario, the requests of all n sessions arrive in the same step.
 *
 *-------------------------------------------------------------------------
 */
#include <stdlib.h>

#include "lock/lock_queue.h"
#include "lock/lock_server.h"
#include "steps.h"

#define NODES		3
#define TERM		1
#define TABLE		1000
#define ROW			1
#define MAX_N		10000
#define CLAIM_BYTES	256			/* for each session */

static uint64_t now_ms;
static struct lock_server *server;
static struct lock_client *client[NODES + 1];
static struct lock_client_ops client_ops[NODES + 1];
static lock_handle handle[MAX_N];
static unsigned answers;

/* Of node 1 */
static struct lock_local_wait waits[8 * MAX_N];
static unsigned n_waits;
static unsigned victims;
static unsigned surveys;

static void
to_server(void *arg, const struct wire_locks *m)
{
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
	answers++;
}

static void
end_wait(void *arg, uint16_t owner, uint64_t id, bool deadlock)
{
	victims += deadlock;
}

static uint64_t
last_index(void *arg)
{
	return 0;
}

static uint64_t
last_conflict(void *arg, uint8_t node, uint64_t key, uint8_t mode)
{
	return 0;
}

/* Enough for a recall and both surveys of one deadlock check */
static void
exchange(void)
{
	for (int step = 0; step < 4; step++)
	{
		surveys += lock_client_wants_waits(client[1]);
		for (int id = 1; id <= NODES; id++)
			(void) lock_client_flush(client[id], &client_ops[id], TERM, waits, id == 1 ? n_waits : 0, now_ms);
		lock_server_flush(server);
	}
}

/* Each node has the owners 0 to n */
static void
start(unsigned n)
{
	const struct lock_server_options opt = {.term = TERM,.id = 1,.nodes = 14,.silence_ms = 1000,.lease_ms = 3000};
	const struct lock_server_ops ops = {to_client, last_index, last_conflict, NULL};
	const size_t bytes = (size_t) n * CLAIM_BYTES;

	now_ms = 1;
	n_waits = victims = surveys = 0;
	server = lock_server_create(&opt, &ops, NULL, &now_ms);
	for (uint8_t id = 1; id <= NODES; id++)
	{
		client[id] = lock_client_init(calloc(1, lock_client_size(n + 1, bytes)), n + 1, bytes);
		client_ops[id] = (struct lock_client_ops) {to_server, wake, NULL, &client[id], end_wait};
		lock_client_start(client[id], id, 1, 200);
	}
	exchange();
	steps = 0;
}

static void
finish(void)
{
	lock_server_free(server);
	for (int id = 1; id <= NODES; id++)
		free(client[id]);
}

static lock_handle
ask_in(uint64_t space, unsigned id, unsigned owner, uint64_t key, uint8_t mode, uint8_t flags)
{
	lock_handle h = lock_acquire(client[id], &(struct lock_claim) {.space = space,.key = key,.owner = owner,.mode = mode,.flags = flags});

	assert_int_not_equal(h, 0);
	return h;
}

/* The session also asks for a deadlock check, if it has to wait */
static lock_handle
ask(unsigned id, unsigned owner, uint64_t key, uint8_t mode, uint8_t flags)
{
	lock_handle h = ask_in(TABLE, id, owner, key, mode, flags);

	lock_suspect(client[id], h);
	return h;
}

static void
hold(unsigned id, unsigned owner, uint64_t key, uint8_t mode)
{
	(void) ask_in(TABLE, id, owner, key, mode, 0);
}

/* handle[i] belongs to node first + i % nodes */
static unsigned
count_in_state(unsigned n, unsigned first, unsigned nodes, enum lock_state state)
{
	unsigned	count = 0;

	for (unsigned i = 0; i < n; i++)
		count += lock_poll(client[first + i % nodes], handle[i], 0, now_ms)->state == state;
	return count;
}

static void
add_wait(void *arg, struct lock_local_wait wait)
{
	assert_true(n_waits < sizeof(waits) / sizeof(*waits));
	waits[n_waits++] = wait;
}

/* ---- queues at the leader ---- */

static void
queue_for_one_row(unsigned n)
{
	start(n);
	for (unsigned i = 0; i < n; i++)
		hold(1, i, ROW, CERT_UPDATE);
	exchange();
	hold(2, n, ROW, CERT_UPDATE);
	exchange();
	for (unsigned i = 0; i < n; i++)
		handle[i] = ask(2 + i % 2, i, ROW, CERT_UPDATE, 0);
	exchange();
	assert_int_equal(count_in_state(n, 2, 2, LOCK_WAITING), n);

	/* the next check has to wait */
	lock_suspect(client[2], handle[0]);
	exchange();
	assert_int_equal(surveys, 2);
	now_ms += 1000;
	exchange();
	assert_int_equal(surveys, 4);

	for (unsigned i = n; i-- > 0;)
		lock_release_all(client[1], i);
	exchange();
	assert_int_equal(count_in_state(n, 2, 2, LOCK_HELD), n / 2);
	finish();
}

static void
queue_behind_holders_of_own_node(unsigned n)
{
	start(2 * n);
	for (unsigned i = 0; i < n; i++)
		hold(1, n + i, ROW, CERT_UPDATE);
	hold(2, 0, ROW, CERT_UPDATE);
	exchange();
	for (unsigned i = 0; i < n; i++)
		handle[i] = ask(1, i, ROW, CERT_UPDATE, 0);
	exchange();
	assert_int_equal(count_in_state(n, 1, 1, LOCK_WAITING), n);
	finish();
}

static void
tries_against_many_holders(unsigned n)
{
	start(n);
	for (unsigned i = 0; i < n; i++)
		hold(1, i, ROW, CERT_SHARE);
	exchange();
	for (unsigned i = 0; i < n; i++)
		handle[i] = ask(2, i, ROW, CERT_UPDATE, LOCK_TRY | LOCK_CONFIRM | LOCK_SKIP);
	exchange();
	assert_int_equal(count_in_state(n, 2, 1, LOCK_REFUSED), n);
	finish();
}

static void
whole_table_against_many_rows(unsigned n)
{
	start(n);
	for (unsigned i = 0; i < 2 * n; i++)
		hold(1, 0, i, i < n ? CERT_KEY_SHARE : CERT_UPDATE);
	exchange();
	for (unsigned i = 0; i < n; i++)
	{
		handle[i] = ask(2, i, 0, CERT_NO_KEY_UPDATE, LOCK_WHOLE);
		(void) ask(3, i, 2 * n + i, CERT_UPDATE, 0);
	}
	exchange();
	assert_int_equal(count_in_state(n, 2, 1, LOCK_WAITING), n);
	finish();
}

static void
bulk_grants_beside_weak_locks(unsigned n)
{
	start(n);
	for (unsigned i = 0; i <= n; i++)
		hold(1, 0, i, i < n ? CERT_KEY_SHARE : CERT_UPDATE);
	exchange();
	for (unsigned i = 0; i < n; i++)
		handle[i] = ask(2, i, i, CERT_NO_KEY_UPDATE, LOCK_BULK);
	exchange();
	assert_int_equal(count_in_state(n, 2, 1, LOCK_HELD), n);
	finish();
}

static void
recall_of_many_covers(unsigned n)
{
	const unsigned tables = n / 20;

	start(n);
	for (unsigned i = 0; i < n; i++)
	{
		(void) ask_in(TABLE + i % tables, 1, i, i, CERT_UPDATE, 0);
		if (i == tables)
			exchange();
	}
	for (unsigned i = 0; i < n; i++)
		handle[i] = ask_in(TABLE + i % tables, 2, i, i, CERT_UPDATE, LOCK_TRY);
	exchange();
	assert_int_equal(count_in_state(n, 2, 1, LOCK_REFUSED), n);
	finish();
}

static void
commits_that_share_a_row(unsigned n)
{
	const struct cert_key key = {.hash = ROW,.mode = CERT_KEY_SHARE};

	start(n);
	for (unsigned i = 0; i < n; i++)
		hold(1, i, ROW, CERT_KEY_SHARE);
	handle[0] = ask(2, 0, ROW, CERT_UPDATE, 0);
	exchange();
	for (unsigned i = 0; i < n; i++)
	{
		const struct wire_entry e = {.txid = {.origin = 1,.number = i},.n_keys = 1};
		uint64_t	obstacle;

		assert_int_equal(lock_entry_obstacle(server, &e, &key, &obstacle), LOCK_OBSTACLE_NONE);
		lock_entry_appended(server, &e, &key);
	}
	exchange();
	assert_int_equal(count_in_state(1, 2, 1, LOCK_HELD), 1);
	finish();
}

/* The nodes take turns, and all sessions of one share its turn */
static void
hot_row(unsigned n)
{
	start(n);
	for (unsigned i = 0; i < n; i++)
	{
		const struct lock_claim claim = {
			.space = LOCK_SPACE_HOT_ROWS,.key = ROW,.owner = i,.mode = CERT_UPDATE,.flags = LOCK_OPTIONAL,.lasts_ms = 10
		};

		handle[i] = lock_acquire(client[1 + i % NODES], &claim);
	}
	for (int turn = 0; turn <= NODES; turn++, now_ms += 10)
		exchange();
	assert_int_equal(count_in_state(n, 1, NODES, LOCK_EXPIRED), n);
	finish();
}

/* ---- deadlocks ---- */

static void
cycles_of_length(unsigned n, unsigned length)
{
	start(n);
	for (unsigned i = 0; i < n; i++)
		hold(1 + i % 2, i, i, CERT_UPDATE);
	exchange();
	for (unsigned i = 0; i < n; i++)
		handle[i] = ask(1 + i % 2, i, i - i % length + (i + 1) % length, CERT_UPDATE, 0);
	exchange();
	assert_int_equal(count_in_state(n, 1, 2, LOCK_DEADLOCK), n / length);
	finish();
}

static void
one_long_deadlock(unsigned n)
{
	cycles_of_length(n, n);
}

static void
many_deadlocks(unsigned n)
{
	cycles_of_length(n, 2);
}

/* There are too many victims for one check.  The next follows without being asked for. */
static void
all_upgrade_one_lock(unsigned n)
{
	start(n);
	for (unsigned i = 0; i < n; i++)
		hold(1 + i % 2, i, ROW, CERT_SHARE);
	exchange();
	for (unsigned i = 0; i < n; i++)
		handle[i] = ask(1 + i % 2, i, ROW, CERT_UPDATE, 0);
	for (int i = 0; i < 2; i++)
	{
		answers = 0;
		exchange();
		assert_true(answers > 0);
	}
	assert_in_range(count_in_state(n, 1, 2, LOCK_DEADLOCK), 2, n / 2);
	finish();
}

/* Half of the sessions hold a lock, and the others wait in two modes.  One holder waits for the last of them. */
static void
local_queue(unsigned n)
{
	static struct lock_queue_holder holder[MAX_N];
	static struct lock_queue_waiter waiter[MAX_N];

	/* with so many owners, some junctions need more than 16 bits */
	const struct lock_queue queue = {UINT16_MAX - 2 * n, holder, n / 2, waiter, n / 2, add_wait, NULL};

	start(n);
	for (unsigned i = 0; i < n / 2; i++)
	{
		const unsigned owner = n - 1 - i;

		holder[i] = (struct lock_queue_holder) {i, 1, 1};
		waiter[i] = (struct lock_queue_waiter) {i + 1, owner, owner, i % 2 ? 7 : 5, 1 + i % 2, true};
	}
	lock_queue_report(&queue);
	add_wait(NULL, (struct lock_local_wait) {0, n / 2, 1, 0});
	lock_client_suspect_local(client[1]);
	exchange();
	assert_int_equal(victims, 1);
	finish();
}

/* Release 1.6 reports a wait for everybody who is ahead.  Here n is the number of waits. */
static void
local_queue_of_release_1_6(unsigned n)
{
	unsigned	last = 0;

	start(n);
	while (n_waits < n)
	{
		last++;
		for (unsigned ahead = 0; ahead < last; ahead++)
			add_wait(NULL, (struct lock_local_wait) {last, ahead, last, ahead == 0 ? LOCK_WAIT_DUE : LOCK_WAIT_SOFT});
	}
	add_wait(NULL, (struct lock_local_wait) {0, last, 1, 0});
	lock_client_suspect_local(client[1]);
	exchange();
	assert_int_equal(victims, 1);
	finish();
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		linear_test(queue_for_one_row),
		linear_test(queue_behind_holders_of_own_node),
		linear_test(tries_against_many_holders),
		linear_test(whole_table_against_many_rows),
		linear_test(bulk_grants_beside_weak_locks),
		linear_test(recall_of_many_covers),
		linear_test(commits_that_share_a_row),
		linear_test(hot_row),
		linear_test(one_long_deadlock),
		linear_test(many_deadlocks),
		linear_test(all_upgrade_one_lock),
		linear_test(local_queue),
		linear_test(local_queue_of_release_1_6),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
