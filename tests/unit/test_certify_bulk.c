/*-------------------------------------------------------------------------
 *
 * test_certify_bulk.c
 *		Bulk keys against a model that knows every row, and the probe against the key table.
 *
 *-------------------------------------------------------------------------
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "certify/bulk.h"
#include "certify/probe.h"

#define TABLE		UINT64_C(1000)
#define MAX_KEYS	16

/* What a transaction can do, as bits: each of four actions on each of two rows */
#define ROWS		2
#define INSERTS(t)	((t) % 4)
#define DELETES(t)	((t) / 4 % 4)
#define REFERS(t)	((t) / 16 % 4)
#define UPDATES(t)	((t) / 64)
#define ACTIONS		256

enum shape
{
	ROW_KEYS,
	BULK,
	BULK_WITH_ANALYZE,			/* which needs the table's own key */
	SHAPES
};

/* The rows were deleted at index 0, and the transaction is proposed at "now" */
static unsigned
make_keys(unsigned t, enum shape shape, uint64_t now, struct cert_key *keys)
{
	const struct bulk_use use = {
		.access = (INSERTS(t) ? BULK_ADDS : 0) | (DELETES(t) ? BULK_CHANGES | BULK_REMOVES : 0) | (REFERS(t) ? BULK_REFERS : 0) |
		(UPDATES(t) ? BULK_CHANGES : 0) | (DELETES(t) || UPDATES(t) ? BULK_WRITES : 0) |
		(shape == BULK_WITH_ANALYZE ? BULK_WHOLE : 0),
		.oldest = DELETES(t) ? 0 : now,.whole = now
	};
	unsigned	n;

	keys[0] = (struct cert_key) {TABLE, use.oldest, shape == ROW_KEYS ? CERT_KEY_SHARE : CERT_UPDATE};
	n = 1 + bulk_access_keys(keys, use, now, keys + 1);
	assert_true(n <= 1 + BULK_MAX_KEYS);
	for (unsigned row = 0; shape == ROW_KEYS && row < ROWS; row++)
	{
		if (INSERTS(t) >> row & 1)
			keys[n++] = (struct cert_key) {ROWS + row, now, CERT_UPDATE};
		if (DELETES(t) >> row & 1)
			keys[n++] = (struct cert_key) {row, 0, CERT_UPDATE};
		if (REFERS(t) >> row & 1)
			keys[n++] = (struct cert_key) {row, now, CERT_KEY_SHARE};
		if (UPDATES(t) >> row & 1)
			keys[n++] = (struct cert_key) {row, now, CERT_NO_KEY_UPDATE};
	}
	return n;
}

/* applied: the second transaction's node has applied the first, so their locks have met */
static bool
must_conflict(unsigned first, unsigned second, bool applied)
{
	if (REFERS(first) & DELETES(second))
		return true;
	return !applied && ((INSERTS(first) & INSERTS(second)) || (DELETES(first) & REFERS(second)) ||
						((DELETES(first) | UPDATES(first)) & (DELETES(second) | UPDATES(second))));
}

/* The same actions on both rows */
static unsigned
on_all_rows(unsigned t)
{
	return t | (t & 0x55) << 1 | (t & 0xAA) >> 1;
}

/* Removes the lowest digit of a number in a mixed base */
static unsigned
next_digit(unsigned *number, unsigned base)
{
	unsigned	digit = *number % base;

	*number /= base;
	return digit;
}

#define VARIANTS	(2 * SHAPES * SHAPES)

static void
check_pair(unsigned first, unsigned second, unsigned variant)
{
	const bool	applied = next_digit(&variant, 2);
	const enum shape shape_a = next_digit(&variant, SHAPES);
	const enum shape shape_b = next_digit(&variant, SHAPES);
	const bool	narrowed = shape_a != BULK_WITH_ANALYZE && (shape_b != BULK_WITH_ANALYZE || applied);
	const struct cert_key ddl = {TABLE, 0, CERT_UPDATE};
	struct cert_key a[MAX_KEYS];
	struct cert_key b[MAX_KEYS];
	const unsigned n_a = make_keys(first, shape_a, 0, a);
	const unsigned n_b = make_keys(second, shape_b, applied, b);
	struct cert *c;
	enum cert_result result;

	c = cert_create(0, 1);
	assert_true(cert_add(c, 1, 1, a, n_a));
	result = cert_check(c, 2, b, n_b).result;
	if (must_conflict(first, second, applied))
		assert_int_equal(result, CERT_CONFLICT);
	if (narrowed && ((first == INSERTS(first) && second == DELETES(second) << 2) ||
					 (second == INSERTS(second) && first == DELETES(first) << 2)))
		assert_int_equal(result, CERT_PASS);
	/* a batch conflicts with a small transaction only if it would with all rows of the table */
	if (narrowed && (shape_a == ROW_KEYS) != (shape_b == ROW_KEYS) &&
		!must_conflict(on_all_rows(first), second, applied))
		assert_int_equal(result, CERT_PASS);

	assert_int_equal(cert_check(c, 3, &ddl, 1).result, CERT_CONFLICT);
	assert_true(cert_add(c, 2, 3, &ddl, 1));
	assert_int_equal(cert_check(c, 2, b, n_b).result, CERT_CONFLICT);
	cert_free(c);
}

static void
test_all_pairs(void **state)
{
	for (unsigned first = 1; first < ACTIONS; first++)
	{
		/* any conflict is over one row, so no action needs both rows, and the second transaction only the first */
		for (unsigned second = 1; (first & first >> 1 & 0x55) == 0 && second < ACTIONS; second++)
			for (unsigned variant = 0; (second & 0xAA) == 0 && variant < VARIANTS; variant++)
				check_pair(first, second, variant);
	}
}

/* Does the second transaction conflict with the first, which it has not seen? */
static bool
conflicts(const struct cert_key *first, unsigned n_first, const struct cert_key *second, unsigned n_second)
{
	struct cert *c = cert_create(0, 1);
	bool		result;

	assert_true(cert_add(c, 1, 1, first, n_first));
	result = cert_check(c, 2, second, n_second).result == CERT_CONFLICT;
	cert_free(c);
	return result;
}

/* B5: as in PostgreSQL, SHARE on a table conflicts with ROW EXCLUSIVE and not with ROW SHARE */
static void
test_lock_against_writes(void **state)
{
	static const unsigned accesses[] = {
		BULK_ADDS, BULK_CHANGES | BULK_WRITES, BULK_CHANGES | BULK_REMOVES | BULK_WRITES, BULK_REFERS | BULK_WRITES,
		BULK_REFERS, BULK_CHANGES, BULK_CHANGES | BULK_REMOVES
	};
	const struct cert_key share[] = {
		{TABLE, 0, CERT_NO_KEY_UPDATE}, {TABLE ^ BULK_ADDED, 0, CERT_UPDATE}, {TABLE ^ BULK_CHANGED, 0, CERT_UPDATE}
	};

	for (unsigned i = 0; i < sizeof(accesses) / sizeof(accesses[0]); i++)
	{
		const bool	writes = (accesses[i] & (BULK_ADDS | BULK_WRITES)) != 0;
		struct cert_key keys[MAX_KEYS] = {{TABLE, 0, CERT_KEY_SHARE}};
		const unsigned n = 1 + bulk_access_keys(keys, (struct bulk_use) {.access = accesses[i]}, 0, keys + 1);

		assert_int_equal(conflicts(share, 3, keys, n), writes);
		assert_int_equal(conflicts(keys, n, share, 3), writes);
	}
}

/* A batch may have changed the row that another transaction has only locked */
static void
test_row_lock_against_batch(void **state)
{
	struct cert_key locker[MAX_KEYS] = {{TABLE, 0, CERT_KEY_SHARE}};
	struct cert_key batch[MAX_KEYS];
	const unsigned n_locker = 1 + bulk_access_keys(locker, (struct bulk_use) {.access = BULK_CHANGES}, 0, locker + 1);
	const unsigned n_batch = make_keys(64, BULK, 0, batch);

	assert_true(conflicts(batch, n_batch, locker, n_locker));
	assert_true(conflicts(locker, n_locker, batch, n_batch));
}

static unsigned
below(unsigned n)
{
	static uint64_t rng = 88172645463325252u;

	rng ^= rng << 13;
	rng ^= rng >> 7;
	rng ^= rng << 17;
	return (unsigned) ((rng >> 11) % n);
}

#define ENTRIES		12
#define KEYS		4

static void
random_keys(struct cert_key *keys)
{
	for (unsigned k = 0; k < KEYS; k++)
	{
		keys[k].hash = below(20) == 0 ? CERT_DEFINITIONS : below(30);
		keys[k].mode = (uint8_t) below(4);
		keys[k].seen = below(ENTRIES + 1);
		if (k > 0 && below(4) == 0)
			keys[k].hash = keys[k - 1].hash ^ BULK_MARKER;
	}
}

/* The origin checks a prefix of the log, and a new leader knows only the rest: the verdict must not change */
static void
test_split_certification(void **state)
{
	unsigned	outcomes[2] = {0};

	for (int round = 0; round < 20000; round++)
	{
		const uint64_t split = below(ENTRIES + 1);
		struct cert *complete = cert_create(0, 1);
		struct cert *leader = cert_create(0, split + 1);
		struct cert_key own[KEYS];
		struct cert_key space[KEYS];
		struct probe probe;
		enum cert_result expected;
		bool		found = false;

		random_keys(own);
		probe = probe_make(own, KEYS, split, space);
		for (uint64_t index = 1; index <= ENTRIES; index++)
		{
			const uint16_t origin = (uint16_t) below(3);
			struct cert_key keys[KEYS];

			random_keys(keys);
			assert_true(cert_add(complete, index, origin, keys, KEYS));
			if (index > split)
				assert_true(cert_add(leader, index, origin, keys, KEYS));
			else
				found |= probe_check(&probe, index, origin == 0, keys, KEYS) != NULL;
		}
		expected = cert_check(complete, 0, own, KEYS).result;
		for (unsigned k = 0; k < KEYS; k++)
			own[k].seen = own[k].seen > split ? own[k].seen : split;
		assert_int_equal(found ? CERT_CONFLICT : cert_check(leader, 0, own, KEYS).result, expected);
		outcomes[expected == CERT_PASS]++;
		cert_free(complete);
		cert_free(leader);
	}
	assert_true(outcomes[0] > 2000 && outcomes[1] > 2000);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_all_pairs),
		cmocka_unit_test(test_lock_against_writes),
		cmocka_unit_test(test_row_lock_against_batch),
		cmocka_unit_test(test_split_certification),
	};

	return cmocka_run_group_tests_name("certify_bulk", tests, NULL, NULL);
}
