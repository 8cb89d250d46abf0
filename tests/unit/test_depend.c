/*-------------------------------------------------------------------------
 *
 * test_depend.c
 *		Compares the dependency table with a comparison of all pairs of entries.
 *
 *-------------------------------------------------------------------------
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "certify/depend.h"

#define ENTRIES		300
#define MAX_KEYS	6
#define SEEDS		200

struct entry
{
	struct cert_key keys[MAX_KEYS];
	unsigned	n;
	uint64_t	after;
};

/* PostgreSQL's row lock modes 0 to 3 conflict if they add up to 3 or more */
static bool
conflict(const struct entry *a, const struct entry *b)
{
	for (unsigned i = 0; i < a->n; i++)
	{
		for (unsigned j = 0; j < b->n; j++)
		{
			if (a->keys[i].hash == b->keys[j].hash && a->keys[i].mode + b->keys[j].mode >= 3)
				return true;
		}
	}
	return false;
}

static uint64_t
larger(uint64_t a, uint64_t b)
{
	return a > b ? a : b;
}

/* Fails if a dependency is missed.  Returns the number of entries that wait longer than necessary. */
static unsigned
check_random_log(unsigned seed, uint32_t n_buckets)
{
	static struct entry log[ENTRIES];
	struct depend *table = depend_init(test_malloc(depend_size(n_buckets)), n_buckets);
	const int	n_rows = 2 + rand_r(&seed) % 200;
	const int	run_length = 1 + rand_r(&seed) % 16;
	uint64_t	first = 1;
	uint64_t	visible = 0;
	unsigned	needless = 0;

	for (uint64_t index = 1; index < ENTRIES; index++)
	{
		struct entry *entry = &log[index];
		uint64_t	expected;

		if (rand_r(&seed) % run_length == 0)
			first = index;
		if (rand_r(&seed) % 20 == 0)
			visible += rand_r(&seed) % (first - visible);
		entry->n = rand_r(&seed) % (MAX_KEYS + 1);
		for (unsigned k = 0; k < entry->n; k++)
		{
			entry->keys[k].hash = rand_r(&seed) % n_rows;
			entry->keys[k].mode = rand_r(&seed) % 4;
		}
		entry->after = depend_add(table, index, first, visible, entry->keys, entry->n);

		expected = visible;
		for (uint64_t other = visible + 1; other < index; other++)
		{
			if (conflict(entry, &log[other]))
				expected = larger(expected, other < first ? other : log[other].after);
		}
		assert_in_range(larger(entry->after, visible), expected, first - 1);
		needless += entry->after > expected;
	}
	test_free(table);
	return needless;
}

static void
test_exact_with_room(void **state)
{
	for (unsigned seed = 0; seed < SEEDS; seed++)
		assert_int_equal(check_random_log(seed, 256), 0);
}

static void
test_safe_on_overflow(void **state)
{
	unsigned	needless = 0;

	for (unsigned seed = 0; seed < SEEDS; seed++)
		needless += check_random_log(seed, 1U << (seed % 5));
	assert_true(needless > 0);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {cmocka_unit_test(test_exact_with_room), cmocka_unit_test(test_safe_on_overflow)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
