/*-------------------------------------------------------------------------
 *
 * test_group_plan.c
 *		Commits wait for each other only where that costs them nothing.
 *
 *-------------------------------------------------------------------------
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "consensus/commit_order/group_plan.h"

#define MAX_WAIT_MS 5

/* 3000 commits a second; three sessions wait for a processor on average */
static const struct group_load busy = {.period_ms = 100,.own = 300,.sessions = 32,.queued_us = 1000};

static unsigned
size_for(struct group_load load)
{
	return group_plan_for(&load, MAX_WAIT_MS).size;
}

static void
test_as_many_as_queue(void **state)
{
	struct group_load load = busy;

	assert_int_equal(size_for(load), 4);
	load.queued_us = 3000;
	assert_int_equal(size_for(load), 10);
	load.queued_us = 600;
	assert_int_equal(size_for(load), 3);
	load.queued_us = 400;
	assert_int_equal(size_for(load), 1);

	/* a large machine that has a processor for each */
	load = (struct group_load) {.period_ms = 100,.own = 5000,.sessions = 64,.queued_us = 5};
	assert_int_equal(size_for(load), 1);
	load.queued_us = 2000;
	assert_int_equal(size_for(load), GROUP_MAX_SIZE);
}

static void
test_half_of_the_sessions(void **state)
{
	struct group_load load = busy;

	load.queued_us = 50000;
	for (load.sessions = 0; load.sessions < 4; load.sessions++)
		assert_int_equal(size_for(load), 1);
	assert_int_equal(size_for(load), 2);
	load.sessions = 9;
	assert_int_equal(size_for(load), 4);
}

/* Others keep the processors busy, and commits are few */
static void
test_nobody_waits_in_vain(void **state)
{
	struct group_load load = {.period_ms = 100,.own = 30,.sessions = 30,.queued_us = 50000};

	assert_int_equal(size_for(load), 1);
	load.own = 60;
	assert_int_equal(size_for(load), 3);

	/* the first period after a pause */
	load = busy;
	load.period_ms = 60000;
	assert_int_equal(size_for(load), 1);
	load.period_ms = 0;
	assert_int_equal(size_for(load), 1);
}

static void
test_time(void **state)
{
	struct group_load load = busy;

	assert_int_equal(group_plan_for(&load, 100).wait_ms, 5);
	load.queued_us = 50000;
	assert_int_equal(group_plan_for(&load, MAX_WAIT_MS).wait_ms, MAX_WAIT_MS);
	assert_int_equal(group_plan_for(&load, 1).wait_ms, 1);
	assert_int_equal(group_plan_for(&load, 1).size, 3);
	assert_int_equal(group_plan_for(&load, 0).size, 1);
}

static void
test_those_before(void **state)
{
	struct group_load load = busy;
	struct group_plan plan = group_plan_for(&load, MAX_WAIT_MS);

	assert_int_equal(group_size(&plan, 0), 4);
	assert_int_equal(group_size(&plan, 5), 9);
	load.sessions = 12;
	plan = group_plan_for(&load, MAX_WAIT_MS);
	assert_int_equal(group_size(&plan, 5), 6);

	/* they wait for something else: an applier, say */
	load.queued_us = 0;
	plan = group_plan_for(&load, MAX_WAIT_MS);
	assert_int_equal(group_size(&plan, 5), 1);
}

static void
test_conflicts(void **state)
{
	struct group_load load = busy;

	load.conflicts = 10;
	assert_int_equal(size_for(load), 4);
	load.conflicts = 60;
	assert_int_equal(size_for(load), 1);
}

static void
test_peers(void **state)
{
	struct group_load load = busy;

	load.own = 100;
	load.of_peers = 200;
	assert_int_equal(size_for(load), 6);

	/* a leader without clients knows of no queue */
	load.own = 0;
	load.queued_us = 0;
	assert_int_equal(size_for(load), 1);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_as_many_as_queue), cmocka_unit_test(test_half_of_the_sessions),
		cmocka_unit_test(test_nobody_waits_in_vain), cmocka_unit_test(test_time),
		cmocka_unit_test(test_those_before), cmocka_unit_test(test_conflicts), cmocka_unit_test(test_peers)
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
