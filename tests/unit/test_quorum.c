/*-------------------------------------------------------------------------
 *
 * test_quorum.c
 *		Tolerated failures, compared with their definition for every graph of five members.
 *
 *-------------------------------------------------------------------------
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/quorum.h"

#define N 5
#define ALL ((1U << N) - 1)

static const int ids[N] = {1, 2, 5, 9, 16};

static uint32_t
as_ids(unsigned set)
{
	uint32_t	result = 0;

	for (int i = 0; i < N; i++)
		result |= (set >> i & 1) << ids[i];
	return result;
}

static bool
has_majority(unsigned alive, const uint32_t *missing)
{
	for (unsigned set = 0; set <= ALL; set++)
	{
		bool		fits = (set & ~alive) == 0 && __builtin_popcount(set) > N / 2;

		for (int i = 0; fits && i < N; i++)
			fits = !(set >> i & 1) || (missing[ids[i]] & as_ids(set)) == 0;
		if (fits)
			return true;
	}
	return false;
}

static void
test_all_graphs(void **state)
{
	for (unsigned graph = 0; graph < 1U << (N * (N - 1) / 2); graph++)
	{
		uint32_t	missing[QUORUM_MAX_ID + 1] = {0};
		int			edge = 0;

		/* only one end knows */
		for (int a = 0; a < N; a++)
			for (int b = 0; b < a; b++, edge++)
				missing[ids[edge % 2 ? a : b]] |= (graph >> edge & 1) << ids[edge % 2 ? b : a];
		for (unsigned online = 0; online <= ALL; online++)
		{
			int			fatal = N;

			for (unsigned failed = 0; failed <= ALL; failed++)
				if (__builtin_popcount(failed) < fatal && !has_majority(online & ~failed, missing))
					fatal = __builtin_popcount(failed);
			assert_int_equal(quorum_tolerance(as_ids(online), N, missing), fatal - 1);
			assert_int_equal(quorum_largest_group(as_ids(online), missing) > N / 2, fatal > 0);
		}
	}
}

static void
test_largest_cluster(void **state)
{
	uint32_t	missing[QUORUM_MAX_ID + 1] = {0};

	assert_int_equal(quorum_tolerance(0x1fffe, 16, missing), 7);
	missing[16] = 1U << 15;
	assert_int_equal(quorum_tolerance(0x1fffe, 16, missing), 6);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {cmocka_unit_test(test_all_graphs), cmocka_unit_test(test_largest_cluster)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
