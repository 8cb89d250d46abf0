/*-------------------------------------------------------------------------
 *
 * test_flow.c
 *		Flow control against a model of a cluster, in virtual time.
 *
 * The model knows what each transaction really costs each applier.  Flow control
 * sees only sizes and delayed reports, and is judged by the real work left.
 *
 *-------------------------------------------------------------------------
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "flow/flow.h"

#define NODES		5
#define MAX_LAG_MS	5000
#define MAX_ENTRIES	1000000
#define MB			(1024 * 1024)

static struct node
{
	/* set by the test */
	double		offered;		/* transactions per second */
	double		speed;			/* of its applier; 1 is normal */
	bool		down, referee, catching_up;
	uint64_t	own_lag_ms;
	double		catchup_speed;	/* seconds of the log per second; 0: it reports no lag */

	struct flow flow;
	struct flow_decision decision;
	struct flow_bucket bucket;
	struct flow_report report;
	double		ready, spent_ms, work_ms;
	uint64_t	applied, apply_us;
	int64_t		gained_us;
	bool		waited;

	/* results of the last run() */
	unsigned	commits, longest_gap_ms, most_work_ms, most_bytes;
	uint64_t	committed_ms;
}			node[NODES + 1];

static struct
{
	uint8_t		origin;
	double		cost_ms;
	uint64_t	end;
}			entry[MAX_ENTRIES];

/* Every rare_every-th transaction is of the second kind */
static struct kind
{
	unsigned	bytes;
	double		cost_ms;
}			usual, rare;
static unsigned rare_every;
static uint8_t n_nodes;
static int	max_lag_ms;
static uint64_t now, last, max_log;

static void
begin(uint8_t nodes, double offered)
{
	memset(node, 0, sizeof(node));
	n_nodes = nodes;
	for (unsigned i = 1; i <= nodes; i++)
	{
		node[i].speed = 1;
		flow_init(&node[i].flow, 0);
	}
	node[1].offered = offered;
	usual = (struct kind) {100, 10};
	max_lag_ms = MAX_LAG_MS;
	max_log = UINT64_C(4096) * MB;
	now = last = rare_every = 0;
}

static void
write_for_a_ms(uint8_t id)
{
	struct node *n = &node[id];

	if (n->ready < 1)
		n->ready += n->offered / 1000;
	flow_bucket_refill(&n->bucket, 1);
	for (; n->ready >= 1; n->ready--)
	{
		const struct kind *k = rare_every != 0 && (last + 1) % rare_every == 0 ? &rare : &usual;

		if (flow_bucket_take(&n->bucket, backlog_weight(k->bytes)) > 0)
		{
			n->waited |= !n->decision.paused;
			return;
		}
		assert_true(++last < MAX_ENTRIES);
		entry[last].origin = id;
		entry[last].cost_ms = k->cost_ms;
		entry[last].end = entry[last - 1].end + k->bytes;
		for (unsigned i = 1; i <= n_nodes; i++)
		{
			backlog_add(&node[i].flow.backlog, last, id, backlog_weight(k->bytes));
			node[i].work_ms += i == id ? 0 : k->cost_ms;
		}
		n->commits++;
		n->committed_ms = now;
	}
}

static void
apply_for_a_ms(uint8_t id)
{
	struct node *n = &node[id];

	n->gained_us += 1000 * (n->catchup_speed - 1);
	for (n->spent_ms += n->speed; n->applied < last; n->applied++)
	{
		double		cost = entry[n->applied + 1].origin == id ? 0 : entry[n->applied + 1].cost_ms;

		if (cost > n->spent_ms || n->speed == 0)
			return;
		n->spent_ms -= cost;
		n->work_ms -= cost;
		n->apply_us += 1000 * cost / n->speed;
	}
	n->spent_ms = 0;
}

static void
decide(uint8_t id)
{
	struct node *n = &node[id];
	struct flow_input in = {.self = id,.voters = n_nodes,.max_lag_ms = max_lag_ms,.waited = n->waited};

	in.own_lag_ms = n->own_lag_ms;
	in.max_slowdown = 30;
	for (unsigned i = 1; i <= n_nodes; i++)
	{
		in.catchup_lag_us[i] = node[i].catchup_speed > 0 ? 1000000000 - node[i].gained_us : 0;
		in.report[i] = node[i].report;
		in.report[i].present &= i != id;
		in.report[i].log_used = (double) (entry[last].end - entry[node[i].report.applied].end) / max_log;
	}
	n->decision = flow_decide(&n->flow, &in, now);
	n->waited = false;
	flow_bucket_set(&n->bucket, &n->decision);
}

static void
raise_to(unsigned *most, double value)
{
	if (value > *most)
		*most = (unsigned) value;
}

static void
run(unsigned seconds)
{
	for (struct node *n = &node[1]; n <= &node[n_nodes]; n++)
		n->commits = n->longest_gap_ms = n->most_work_ms = n->most_bytes = 0;
	for (const uint64_t end = now + seconds * 1000; now < end; now++)
	{
		for (uint8_t id = 1; id <= n_nodes; id++)
		{
			struct node *n = &node[id];

			write_for_a_ms(id);
			apply_for_a_ms(id);
			if ((now + 7 * id) % 60 == 0)
				n->report = (struct flow_report) {
					.present = !n->down,.online = !n->catching_up,.referee = n->referee,.delay_ms = 200,
					.log_last = last,.applied = n->applied,.apply_index = n->applied,.apply_us = n->apply_us
				};
			if (now % 20 == 0)
				decide(id);
			raise_to(&n->longest_gap_ms, now - n->committed_ms);
			raise_to(&n->most_work_ms, n->speed > 0 ? n->work_ms / n->speed : 0);
			raise_to(&n->most_bytes, entry[last].end - entry[n->applied].end);
		}
	}
}

/* After it has settled, node 1 writes steadily at about this rate, and that node keeps up */
static void
assert_paced(unsigned per_second, uint8_t by)
{
	run(40);
	run(60);
	assert_in_range(node[1].commits, 60 * per_second * 9 / 10, 60 * per_second * 11 / 10);
	assert_in_range(node[1].longest_gap_ms, 0, 4 * 1000 / per_second + 10);
	assert_in_range(node[by].most_work_ms, 0, MAX_LAG_MS / 2);
}

static void
assert_not_paced(void)
{
	run(3);
	run(30);
	assert_in_range(node[1].commits, 30 * node[1].offered - 1, 30 * node[1].offered + 1);
	assert_int_equal(node[1].decision.pacer, 0);
}

static void
test_overload(void **state)
{
	for (unsigned offered = 120; offered < 4000; offered *= 3)
	{
		begin(3, offered);
		run(10);
		assert_in_range(node[2].most_work_ms, 0, 2 * MAX_LAG_MS);
		assert_in_range(node[1].longest_gap_ms, 0, 100);
		assert_paced(100, 2);
		node[1].offered = 70;
		assert_not_paced();
	}
}

static void
test_who_sets_the_pace(void **state)
{
	begin(3, 90);
	node[3].speed = 0.5;
	assert_not_paced();
	node[2].down = true;
	assert_paced(50, 3);
	assert_int_equal(node[1].decision.pacer, 3);

	begin(3, 300);
	node[3].speed = 0.5;
	assert_paced(100, 2);

	begin(5, 90);
	node[4].speed = 0.2;
	node[5].speed = 0;
	assert_not_paced();
	node[3].speed = 0.5;
	assert_paced(50, 3);

	begin(1, 300);
	assert_not_paced();
}

/* Its applier takes a while to start.  Until it is measured, it must not pass for a fast one. */
static void
test_restarted_node(void **state)
{
	begin(3, 1000);
	assert_paced(100, 2);
	node[2].down = true;
	node[2].speed = 0;
	run(3);
	node[2].down = false;
	run(1);
	assert_in_range(node[1].commits, 50, 120);
	node[2].speed = 1;
	assert_paced(100, 3);
}

static void
test_referee(void **state)
{
	begin(3, 300);
	node[3].referee = true;
	node[3].speed = 1000;
	assert_paced(100, 2);
	node[2].catching_up = true;
	assert_not_paced();
	node[3].down = true;
	run(60);
	assert_paced(100, 2);
}

static void
test_nearly_equal_node_does_not_drift(void **state)
{
	begin(3, 300);
	node[3].speed = 0.93;
	run(200);
	assert_paced(93, 3);
}

static void
test_writers_share(void **state)
{
	begin(5, 1000);
	node[2].offered = 200;
	assert_paced(50, 3);
	node[2].offered = 10;
	assert_paced(90, 3);
	assert_in_range(node[2].commits, 595, 605);
}

static void
test_cost_changes(void **state)
{
	/* 16 cores: first cheap rows beyond the appliers' capacity, then expensive ones */
	begin(3, 4000);
	usual.cost_ms = 0.5;
	run(20);
	usual.cost_ms = 50;
	node[1].offered = 16 * 20;
	run(20);
	assert_in_range(node[2].most_work_ms, 0, 2 * MAX_LAG_MS);
	assert_paced(20, 2);
	usual.cost_ms = 0.5;
	assert_not_paced();
}

static void
test_mixed_transactions(void **state)
{
	static const struct kind kinds[] = {{100, 500}, {100, 2000}, {MB, 5}, {MB, 500}};

	for (unsigned i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++)
	{
		const double capacity = 200 * 1000 / (199 * 5 + kinds[i].cost_ms);

		begin(3, 5 * capacity);
		usual.cost_ms = 5;
		rare = kinds[i];
		rare_every = 200;
		run(30);
		run(200);
		assert_in_range(node[2].most_work_ms, 0, 2 * MAX_LAG_MS);
		assert_in_range(node[1].commits / 200, 0.75 * capacity, 1.1 * capacity);
	}
}

static void
test_bytes(void **state)
{
	begin(3, 300);
	max_lag_ms = -1;
	assert_not_paced();

	begin(3, 300);
	max_lag_ms = -1;
	max_log = 64 * MB;
	usual.bytes = 32768;
	assert_paced(100, 2);
	node[2].speed = node[3].speed = 0;
	run(200);
	assert_in_range(node[2].most_bytes, 32 * MB, 50 * MB);
	node[3].speed = 1;
	run(20);
	assert_paced(100, 3);
}

static unsigned
commits_at_lag(uint64_t lag_ms)
{
	node[1].own_lag_ms = lag_ms;
	run(1);
	run(2);
	return node[1].commits;
}

static void
test_pause(void **state)
{
	begin(3, 300);
	assert_paced(100, 2);
	assert_true(commits_at_lag(MAX_LAG_MS) > 0);
	assert_int_equal(commits_at_lag(MAX_LAG_MS + 1), 0);
	assert_int_equal(commits_at_lag(MAX_LAG_MS / 2 + 1), 0);
	assert_true(commits_at_lag(MAX_LAG_MS / 2) > 0);
	assert_paced(100, 2);
	assert_int_equal(commits_at_lag(10 * MAX_LAG_MS), 0);
	max_lag_ms = -1;
	assert_true(commits_at_lag(10 * MAX_LAG_MS) > 0);
}

static void
test_slowdown(void **state)
{
	/* the speeds of two returning nodes, and the percentage; each row starts from the one before */
	static const double steps[][3] = {
		{2, 0, 0}, {1.5, 0, 30}, {2, 0, 30}, {3, 0, 0}, {3, 0.5, 30}, {3, 0.1, 0}, {1, 0.1, 30}, {0, 0, 0}
	};

	begin(5, 50);
	for (size_t i = 0; i < sizeof(steps) / sizeof(steps[0]); i++)
	{
		node[4].catchup_speed = steps[i][0];
		node[5].catchup_speed = steps[i][1];
		assert_not_paced();
		assert_int_equal(node[1].decision.slowdown, (int) steps[i][2]);
	}
	/* a transaction of an hour, and a clock that was set back */
	assert_int_equal(flow_delay_owed(90, 0, INT64_C(3600000000)), 100000);
	assert_int_equal(flow_delay_owed(30, 0, -1000000), 0);
}

/* Commits per second of a session that works for 10 ms on each, and sleeps as long as it is told to */
static double
session_rate(const struct flow_decision *limits, uint32_t weight)
{
	struct flow_bucket bucket = {0};
	unsigned	commits = 0;
	double		earliest = 0;

	flow_bucket_set(&bucket, limits);
	for (double ms = 0, step; ms < 100000; ms += step)
	{
		if ((step = flow_bucket_take(&bucket, weight)) == 0)
		{
			commits++;
			step = (earliest > ms ? earliest - ms : 0) + 10;
			earliest = ms + step + flow_delay_owed(limits->slowdown, 0, 10000) / 1000.0;
		}
		flow_bucket_refill(&bucket, step);
	}
	return commits / 100.0;
}

static void
test_strictest_limit_wins(void **state)
{
	/* pace: commits per second that the majority allows; negative if it sets none */
	for (int pace = -20; pace <= 140; pace += 20)
	{
		for (int slowdown = 0; slowdown <= 90; slowdown += 15)
		{
			struct flow_decision limits = {.pacer = pace < 0 ? 0 : 2,.rate = pace < 0 ? 0 : pace,.slowdown = slowdown};
			const int	own = 100 - slowdown;
			const int	lowest = pace >= 0 && pace < own ? pace : own;

			assert_float_equal(session_rate(&limits, 1000), lowest, lowest / 100.0);
			assert_float_equal(session_rate(&limits, FLOW_UNPACED), own, own / 100.0);
			limits.paused = true;
			assert_true(session_rate(&limits, 1000) == 0 && session_rate(&limits, FLOW_UNPACED) == 0);
		}
	}
}

/* A pause neither saves up a burst nor cancels a debt */
static void
test_credit_across_a_pause(void **state)
{
	const struct flow_decision paced = {.pacer = 2,.rate = 1}, paused = {.pacer = 2,.rate = 1,.paused = true};
	struct flow_bucket bucket = {0};

	flow_bucket_set(&bucket, &paused);
	flow_bucket_refill(&bucket, 60000);
	flow_bucket_set(&bucket, &paced);
	assert_int_equal(flow_bucket_take(&bucket, 500), 0);
	flow_bucket_set(&bucket, &paused);
	flow_bucket_set(&bucket, &paced);
	assert_in_range(flow_bucket_take(&bucket, 1), 400, 501);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_overload),
		cmocka_unit_test(test_who_sets_the_pace),
		cmocka_unit_test(test_restarted_node),
		cmocka_unit_test(test_referee),
		cmocka_unit_test(test_nearly_equal_node_does_not_drift),
		cmocka_unit_test(test_writers_share),
		cmocka_unit_test(test_cost_changes),
		cmocka_unit_test(test_mixed_transactions),
		cmocka_unit_test(test_bytes),
		cmocka_unit_test(test_pause),
		cmocka_unit_test(test_slowdown),
		cmocka_unit_test(test_strictest_limit_wins),
		cmocka_unit_test(test_credit_across_a_pause),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
