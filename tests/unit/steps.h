/*-------------------------------------------------------------------------
 *
 * steps.h
 *		Checks that work grows about linearly, by counting the basic blocks that the core executes.
 *
 * The core is compiled with -fsanitize-coverage=trace-pc, so the counts do not depend on the machine's load.
 *
 *-------------------------------------------------------------------------
 */
#ifndef STEPS_H
#define STEPS_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

/* For ten times the size.  N log N gives at most 15, and a square 100. */
#define MAX_GROWTH	16

static uint64_t steps;
static uint64_t max_steps = UINT64_MAX;

extern void count_step(void) __asm__("__sanitizer_cov_trace_pc");

/* Fails at once, because superlinear code might not finish */
void
count_step(void)
{
	if (++steps <= max_steps)
		return;
	max_steps = UINT64_MAX;
	fail_msg("more than %d times the steps for ten times the size", MAX_GROWTH);
}

/* A scenario may reset "steps" after its preparation */
static void
assert_linear(void (*scenario) (unsigned n))
{
	max_steps = UINT64_C(1000000000);
	for (unsigned n = 100; n <= 10000; n *= 10)
	{
		steps = 0;
		scenario(n);
		print_message("# %u: %llu steps\n", n, (unsigned long long) steps);
		assert_true(steps >= n);
		max_steps = steps * MAX_GROWTH;
	}
	max_steps = UINT64_MAX;
}

static void
run_scenario(void **state)
{
	assert_linear((void (*) (unsigned)) *state);
}

#define linear_test(scenario)	{.name = #scenario, .test_func = run_scenario, .initial_state = (void *) (scenario)}

#endif							/* STEPS_H */
