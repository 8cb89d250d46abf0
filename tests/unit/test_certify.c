/*-------------------------------------------------------------------------
 *
 * test_certify.c
 *		The key table: rules, window, memory, and random histories against a
 *		model that forgets nothing.
 *
 *-------------------------------------------------------------------------
 */
#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

/* to count what is in a table */
#include "certify/certify.c"

#define LARGE_LIMIT		(64 * 1024 * 1024)

/* ---- allocations that fail on demand (linked with --wrap) ---- */

/* volatile: to the compiler, malloc() reads nothing of ours */
static volatile long allocations_left = -1; /* -1: all succeed */
static volatile bool fail_once; /* only the next one after those fails */

extern void *__real_malloc(size_t size);
extern void *__real_calloc(size_t n, size_t size);
extern void *__wrap_malloc(size_t size);
extern void *__wrap_calloc(size_t n, size_t size);

static bool
may_allocate(void)
{
	if (allocations_left < 0)
		return true;
	if (allocations_left == 0)
	{
		if (fail_once)
			allocations_left = -1;
		return false;
	}
	allocations_left--;
	return true;
}

void *
__wrap_malloc(size_t size)
{
	return may_allocate() ? __real_malloc(size) : NULL;
}

void *
__wrap_calloc(size_t n, size_t size)
{
	return may_allocate() ? __real_calloc(n, size) : NULL;
}

/* ---- helpers ---- */

static uint64_t
next_random(uint64_t *rng)
{
	*rng ^= *rng << 13;
	*rng ^= *rng >> 7;
	*rng ^= *rng << 17;
	return *rng;
}

static unsigned
below(uint64_t *rng, unsigned n)
{
	return (unsigned) ((next_random(rng) >> 11) % n);
}

static struct cert *
new_cert(size_t limit, uint64_t next)
{
	struct cert *c = cert_create(limit, next);

	assert_non_null(c);
	return c;
}

static void
add1(struct cert *c, uint64_t index, uint8_t origin, uint64_t hash, uint8_t mode)
{
	struct cert_key key = {.hash = hash,.mode = mode};

	assert_true(cert_add(c, index, origin, &key, 1));
}

static struct cert_verdict
check1(const struct cert *c, uint8_t origin, uint64_t hash, uint8_t mode, uint64_t seen)
{
	struct cert_key key = {.hash = hash,.mode = mode,.seen = seen};

	return cert_check(c, origin, &key, 1);
}

static void
expect_pass(struct cert_verdict v)
{
	assert_int_equal(v.result, CERT_PASS);
}

static void
expect_fail(struct cert_verdict v, enum cert_result result, unsigned key, uint64_t index)
{
	assert_int_equal(v.result, result);
	assert_int_equal(v.key, key);
	assert_int_equal(v.index, index);
}

/* ---- rules ---- */

/* As in the table of src/backend/access/heap/README.tuplock */
static const char *const matrix[4] = {"---X", "--XX", "-XXX", "XXXX"};

static bool
matrix_says(uint8_t a, uint8_t b)
{
	return matrix[a][b] == 'X';
}

static void
test_conflict_matrix(void **state)
{
	for (uint8_t a = 0; a < 4; a++)
	{
		for (uint8_t b = 0; b < 4; b++)
		{
			struct cert *c = new_cert(LARGE_LIMIT, 1);

			add1(c, 1, 1, 42, a);
			add1(c, 2, 1, 43, a);
			if (matrix_says(a, b))
				expect_fail(check1(c, 2, 42, b, 0), CERT_CONFLICT, 0, 1);
			else
				expect_pass(check1(c, 2, 42, b, 0));
			expect_pass(check1(c, 2, 42, b, 1));
			expect_pass(check1(c, 1, 42, b, 0));
			expect_pass(check1(c, 2, 44, b, 0));
			cert_free(c);
		}
	}
}

/* A mode from outside the four must not be weaker than any of them */
static void
test_unknown_mode_conflicts(void **state)
{
	struct cert *c = new_cert(LARGE_LIMIT, 1);

	for (unsigned mode = 4; mode < 256; mode++)
	{
		for (uint8_t other = 0; other < 4; other++)
		{
			add1(c, 1, 1, 2 * mode, (uint8_t) mode);
			expect_fail(check1(c, 2, 2 * mode, other, 0), CERT_CONFLICT, 0, 1);
			add1(c, 1, 1, 1000 + 4 * mode + other, other);
			expect_fail(check1(c, 2, 1000 + 4 * mode + other, (uint8_t) mode, 0), CERT_CONFLICT, 0, 1);
		}
	}
	cert_free(c);
}

static void
test_own_entry_does_not_hide_foreign(void **state)
{
	struct cert *c = new_cert(LARGE_LIMIT, 1);

	add1(c, 1, 2, 7, CERT_UPDATE);
	add1(c, 2, 1, 7, CERT_UPDATE);
	add1(c, 3, 1, 7, CERT_UPDATE);
	/* the newest is our own; node 2's at 1 is still there */
	expect_fail(check1(c, 1, 7, CERT_UPDATE, 0), CERT_CONFLICT, 0, 1);
	expect_pass(check1(c, 1, 7, CERT_UPDATE, 1));
	expect_fail(check1(c, 2, 7, CERT_UPDATE, 2), CERT_CONFLICT, 0, 3);
	expect_fail(check1(c, 3, 7, CERT_UPDATE, 2), CERT_CONFLICT, 0, 3);
	/* and a third origin's takes the place of the oldest */
	add1(c, 4, 3, 7, CERT_UPDATE);
	expect_fail(check1(c, 3, 7, CERT_UPDATE, 2), CERT_CONFLICT, 0, 3);
	expect_pass(check1(c, 3, 7, CERT_UPDATE, 3));
	expect_fail(check1(c, 1, 7, CERT_UPDATE, 3), CERT_CONFLICT, 0, 4);
	cert_free(c);
}

static void
test_verdict_names_the_key(void **state)
{
	struct cert *c = new_cert(LARGE_LIMIT, 11);
	struct cert_key keys[3] = {
		{.hash = 1,.mode = CERT_UPDATE,.seen = 10},
		{.hash = 2,.mode = CERT_SHARE,.seen = 11},
		{.hash = 3,.mode = CERT_UPDATE,.seen = 10},
	};

	add1(c, 11, 1, 2, CERT_NO_KEY_UPDATE);
	add1(c, 12, 1, 4, CERT_UPDATE);
	expect_pass(cert_check(c, 2, keys, 3));
	add1(c, 13, 1, 3, CERT_KEY_SHARE);
	expect_fail(cert_check(c, 2, keys, 3), CERT_CONFLICT, 2, 13);
	keys[1].seen = 9;
	expect_fail(cert_check(c, 2, keys, 3), CERT_TOO_OLD, 1, 10);
	/* no keys: depends on nothing that is remembered */
	expect_pass(cert_check(c, 2, NULL, 0));
	cert_free(c);
}

/* ---- the window ---- */

static void
test_window(void **state)
{
	struct cert *c = new_cert(LARGE_LIMIT, 100);

	assert_int_equal(cert_low(c), 100);
	expect_fail(check1(c, 1, 5, CERT_SHARE, 98), CERT_TOO_OLD, 0, 99);
	expect_pass(check1(c, 1, 5, CERT_SHARE, 99));

	add1(c, 100, 1, 5, CERT_UPDATE);
	add1(c, 105, 1, 6, CERT_UPDATE);
	assert_int_equal(c->count, 2);
	cert_forget_below(c, 50);
	assert_int_equal(cert_low(c), 100);
	cert_forget_below(c, 105);
	assert_int_equal(cert_low(c), 105);
	assert_int_equal(c->count, 1);
	expect_fail(check1(c, 2, 9, CERT_SHARE, 103), CERT_TOO_OLD, 0, 104);
	expect_pass(check1(c, 2, 5, CERT_SHARE, 104));
	expect_fail(check1(c, 2, 6, CERT_SHARE, 104), CERT_CONFLICT, 0, 105);

	/* above everything: an entry there could not be entered */
	cert_forget_below(c, 111);
	assert_int_equal(cert_low(c), 111);
	assert_int_equal(c->count, 0);
	expect_fail(check1(c, 2, 9, CERT_SHARE, 109), CERT_TOO_OLD, 0, 110);
	add1(c, 110, 1, 6, CERT_UPDATE);
	assert_int_equal(c->count, 0);
	expect_pass(check1(c, 2, 6, CERT_UPDATE, 110));
	add1(c, 111, 1, 6, CERT_UPDATE);
	expect_fail(check1(c, 2, 6, CERT_UPDATE, 110), CERT_CONFLICT, 0, 111);
	cert_free(c);

	c = new_cert(LARGE_LIMIT, 0);
	assert_int_equal(cert_low(c), 1);
	expect_pass(check1(c, 1, 5, CERT_SHARE, 0));
	cert_free(c);
}

static void
test_newer_mode_keeps_older_mode(void **state)
{
	struct cert *c = new_cert(LARGE_LIMIT, 1);

	/* forgetting index 1 must not take the same hash's entry at 2 along */
	add1(c, 1, 1, 5, CERT_UPDATE);
	add1(c, 2, 1, 5, CERT_KEY_SHARE);
	cert_forget_below(c, 2);
	assert_int_equal(c->count, 1);
	expect_fail(check1(c, 2, 5, CERT_UPDATE, 1), CERT_CONFLICT, 0, 2);
	expect_pass(check1(c, 2, 5, CERT_SHARE, 1));
	cert_free(c);
}

static void
test_same_index_again(void **state)
{
	struct cert *c = new_cert(LARGE_LIMIT, 1);

	add1(c, 1, 1, 5, CERT_UPDATE);
	add1(c, 1, 1, 5, CERT_UPDATE);
	add1(c, 1, 1, 6, CERT_UPDATE);
	assert_int_equal(c->count, 2);
	/* index 1 was truncated unnoticed and is another node's now */
	add1(c, 1, 2, 5, CERT_UPDATE);
	for (uint8_t origin = 1; origin <= 3; origin++)
		expect_fail(check1(c, origin, 5, CERT_SHARE, 0), CERT_CONFLICT, 0, 1);
	cert_free(c);
}

static void
test_truncation_told(void **state)
{
	struct cert *c = new_cert(LARGE_LIMIT, 1);

	for (uint64_t i = 1; i <= 10; i++)
		add1(c, i, 1, i, CERT_UPDATE);
	add1(c, 11, 1, 3, CERT_UPDATE);
	cert_truncate(c, 20);
	expect_fail(check1(c, 2, 3, CERT_UPDATE, 10), CERT_CONFLICT, 0, 11);

	cert_truncate(c, 8);
	/* a retry that has seen all there is passes, and waits for no index to come */
	expect_pass(check1(c, 2, 9, CERT_UPDATE, 7));
	expect_fail(check1(c, 2, 9, CERT_UPDATE, 6), CERT_CONFLICT, 0, 7);
	/* whether 3 was touched between 3 and 7 is not known any more */
	expect_fail(check1(c, 2, 3, CERT_UPDATE, 6), CERT_CONFLICT, 0, 7);
	expect_pass(check1(c, 2, 3, CERT_UPDATE, 7));
	expect_pass(check1(c, 2, 5, CERT_UPDATE, 5));

	add1(c, 8, 2, 9, CERT_UPDATE);
	expect_fail(check1(c, 1, 9, CERT_UPDATE, 7), CERT_CONFLICT, 0, 8);
	cert_forget_below(c, 8);
	assert_int_equal(c->count, 1);
	cert_forget_below(c, 9);
	assert_int_equal(c->count, 0);

	/* down to below the window: nothing of it is in the log any more */
	cert_truncate(c, 4);
	assert_int_equal(cert_low(c), 4);
	assert_int_equal(c->count, 0);
	expect_pass(check1(c, 2, 9, CERT_UPDATE, 3));
	add1(c, 4, 1, 9, CERT_UPDATE);
	expect_fail(check1(c, 2, 9, CERT_UPDATE, 3), CERT_CONFLICT, 0, 4);
	/* what could not be entered is gone too */
	cert_forget_below(c, 20);
	cert_truncate(c, 15);
	assert_int_equal(cert_low(c), 15);
	cert_truncate(c, 0);
	assert_int_equal(cert_low(c), 1);
	expect_pass(check1(c, 2, 9, CERT_UPDATE, 0));
	cert_free(c);
}

/* ---- memory ---- */

static void
test_memory_limit(void **state)
{
	static const size_t limits[] = {0, 128 * 1024, 200 * 1000, 1 << 20, 3 << 20};
	uint64_t	rng = 88172645463325252u;

	for (size_t l = 0; l < sizeof(limits) / sizeof(limits[0]); l++)
	{
		size_t		limit = limits[l] > CERT_MIN_MEMORY ? limits[l] : CERT_MIN_MEMORY;
		struct cert *c = new_cert(limits[l], 1);
		uint64_t	low = 1;
		size_t		most = 0;

		for (uint64_t index = 1; index <= 20000; index++)
		{
			struct cert_key keys[8];

			for (int k = 0; k < 8; k++)
				keys[k] = (struct cert_key) {.hash = next_random(&rng),.mode = (uint8_t) (k & 3)};
			assert_true(cert_add(c, index, 1, keys, 8));
			assert_true(cert_memory(c) <= limit);
			assert_true(cert_low(c) >= low);
			assert_true(cert_low(c) <= index);
			low = cert_low(c);
			if (c->count > most)
				most = c->count;
			expect_fail(check1(c, 2, keys[0].hash, CERT_UPDATE, index - 1), CERT_CONFLICT, 0, index);
		}
		/* 160000 keys fit into none of these; the memory is put to use */
		assert_true(low > 1);
		assert_true(most * 170 > limit);
		cert_forget_below(c, 20001);
		assert_int_equal(c->count, 0);
		cert_free(c);
	}
}

/* One hot key for ever: the table stays one slot, the queue stays bounded */
static void
test_hot_key(void **state)
{
	struct cert *c = new_cert(CERT_MIN_MEMORY, 1);

	for (uint64_t index = 1; index <= 50000; index++)
		add1(c, index, (uint8_t) (1 + index % 3), 5, CERT_NO_KEY_UPDATE);
	assert_int_equal(c->count, 1);
	assert_true(cert_memory(c) <= CERT_MIN_MEMORY);
	assert_true(cert_low(c) > 1);
	expect_fail(check1(c, 1, 5, CERT_SHARE, 49999), CERT_CONFLICT, 0, 50000);
	expect_fail(check1(c, 1 + 50000 % 3, 5, CERT_SHARE, 49998), CERT_CONFLICT, 0, 49999);
	cert_free(c);
}

static void
test_entry_too_large(void **state)
{
	struct cert *c = new_cert(CERT_MIN_MEMORY, 1);
	unsigned	n = 100000;
	struct cert_key *keys = calloc(n, sizeof(*keys));

	assert_non_null(keys);
	for (unsigned i = 0; i < n; i++)
		keys[i] = (struct cert_key) {.hash = i,.mode = CERT_UPDATE,.seen = 6};
	add1(c, 6, 1, 77, CERT_UPDATE);
	assert_true(cert_add(c, 7, 1, keys, n));
	assert_int_equal(cert_low(c), 8);
	expect_fail(cert_check(c, 2, keys, 1), CERT_TOO_OLD, 0, 7);
	assert_true(cert_memory(c) <= CERT_MIN_MEMORY);
	add1(c, 8, 1, 77, CERT_UPDATE);
	expect_fail(check1(c, 2, 77, CERT_UPDATE, 7), CERT_CONFLICT, 0, 8);
	expect_pass(check1(c, 2, 0, CERT_UPDATE, 7));
	free(keys);
	cert_free(c);
}

static void
test_out_of_memory(void **state)
{
	struct cert *c;
	unsigned	n = 3000;
	struct cert_key *keys = calloc(n, sizeof(*keys));
	unsigned	failed = 0;

	assert_non_null(keys);
	for (unsigned i = 0; i < n; i++)
		keys[i] = (struct cert_key) {.hash = i,.mode = CERT_UPDATE};

	for (long allocations = 0; allocations < 3; allocations++)
	{
		for (int once = 0; once < 2; once++)
		{
			fail_once = once == 1;
			allocations_left = allocations;
			c = cert_create(LARGE_LIMIT, 1);
			allocations_left = -1;
			assert_null(c);
		}
	}
	fail_once = false;

	/* let the allocations of a large cert_add() fail from each one on */
	for (long allocations = 0; allocations < 10; allocations++)
	{
		bool		added;

		c = new_cert(LARGE_LIMIT, 1);
		add1(c, 1, 1, 500, CERT_UPDATE);
		allocations_left = allocations;
		added = cert_add(c, 2, 1, keys, n);
		allocations_left = -1;
		if (!added)
		{
			failed++;
			assert_int_equal(cert_low(c), 3);
			expect_fail(check1(c, 2, 1, CERT_UPDATE, 1), CERT_TOO_OLD, 0, 2);
		}
		else
		{
			assert_int_equal(cert_low(c), 1);
			expect_fail(check1(c, 2, 2999, CERT_UPDATE, 1), CERT_CONFLICT, 0, 2);
		}
		add1(c, 3, 1, 5, CERT_UPDATE);
		expect_fail(check1(c, 2, 5, CERT_UPDATE, 2), CERT_CONFLICT, 0, 3);
		cert_free(c);
	}
	/* 3000 keys take 2 larger tables and 2 more pieces of queue */
	assert_int_equal(failed, 4);

	/* many small entries: the older ones make room, none is missed */
	c = new_cert(LARGE_LIMIT, 1);
	allocations_left = 0;
	for (uint64_t index = 1; index <= 5000; index++)
	{
		struct cert_key key = {.hash = index,.mode = CERT_UPDATE};

		assert_true(cert_add(c, index, 1, &key, 1));
		expect_fail(check1(c, 2, index, CERT_SHARE, index - 1), CERT_CONFLICT, 0, index);
	}
	allocations_left = -1;
	assert_true(cert_low(c) > 4000 && cert_low(c) <= 5000);
	cert_free(c);
	free(keys);
}

/* ---- random histories ---- */

#define MAX_ENTRIES		3000
#define MAX_KEYS		6

struct entry
{
	uint8_t		origin;
	unsigned	n;
	struct cert_key key[MAX_KEYS];
};

/* Everything that ever happened: entry[i] is the log at index i */
struct history
{
	struct entry entry[MAX_ENTRIES + 1];
	uint64_t	last;
	bool		truncated;		/* ever: the table may be stricter from then on */
};

enum hash_kind
{
	FEW_HASHES,
	MANY_HASHES,
	CLUSTERED_HASHES,			/* all want the last few slots of the table */
	HASH_KINDS
};

/* The inverse of the table's multiplier, so that we can choose the home */
static uint64_t
hash_with_product(uint64_t product)
{
	uint64_t	multiplier = UINT64_C(0x9E3779B97F4A7C15);
	uint64_t	inverse = multiplier;

	for (int i = 0; i < 6; i++)
		inverse *= 2 - multiplier * inverse;
	return product * inverse;
}

static uint64_t
random_hash(uint64_t *rng, enum hash_kind kind)
{
	switch (kind)
	{
		case FEW_HASHES:
			return below(rng, 12);
		case MANY_HASHES:
			return below(rng, 100000);
		default:
			return hash_with_product(UINT64_MAX - ((uint64_t) below(rng, 40) << 49) - below(rng, 8));
	}
}

static void
random_entry(uint64_t *rng, enum hash_kind kind, uint64_t last, struct entry *e)
{
	uint64_t	seen = last - (last > 0 ? below(rng, last < 60 ? (unsigned) last + 1 : 60) : 0);

	e->origin = (uint8_t) (1 + below(rng, 3));
	e->n = below(rng, MAX_KEYS + 1);
	for (unsigned k = 0; k < e->n; k++)
	{
		e->key[k].hash = random_hash(rng, kind);
		e->key[k].mode = (uint8_t) below(rng, 4);
		e->key[k].seen = below(rng, 4) == 0 ? seen / 2 : seen;
	}
}

/* The rule as certify.h states it, over the whole history */
static struct cert_verdict
model_check(const struct history *h, uint64_t low, const struct entry *e)
{
	for (unsigned k = 0; k < e->n; k++)
	{
		if (e->key[k].seen + 1 < low)
			return (struct cert_verdict) {.result = CERT_TOO_OLD,.key = k,.index = low - 1};
		for (uint64_t i = h->last; i >= 1; i--)
		{
			const struct entry *old = &h->entry[i];

			for (unsigned j = 0; j < old->n; j++)
			{
				if (old->key[j].hash != e->key[k].hash ||
					!matrix_says(old->key[j].mode, e->key[k].mode))
					continue;
				if (old->origin != e->origin && i > e->key[k].seen)
					return (struct cert_verdict) {.result = CERT_CONFLICT,.key = k,.index = i};
			}
		}
	}
	return (struct cert_verdict) {.result = CERT_PASS};
}

/* Is there such an entry: foreign, conflicting with the key, not seen? */
static bool
is_conflict(const struct history *h, const struct entry *e, unsigned k, uint64_t index)
{
	const struct entry *old = &h->entry[index];

	if (index > h->last || index <= e->key[k].seen || old->origin == e->origin)
		return false;
	for (unsigned j = 0; j < old->n; j++)
	{
		if (old->key[j].hash == e->key[k].hash && matrix_says(old->key[j].mode, e->key[k].mode))
			return true;
	}
	return false;
}

static void
compare(const struct history *h, const struct cert *c, const struct entry *e, bool told)
{
	struct cert_verdict got = cert_check(c, e->origin, e->key, e->n);
	struct cert_verdict expected = model_check(h, cert_low(c), e);

	if (!h->truncated)
	{
		assert_int_equal(got.result, expected.result);
		if (got.result != CERT_PASS)
			assert_int_equal(got.key, expected.key);
		if (got.result == CERT_CONFLICT)
			assert_true(is_conflict(h, e, got.key, got.index));
		return;
	}

	/* stricter is allowed, laxer is not */
	if (got.result == CERT_PASS)
		assert_int_equal(expected.result, CERT_PASS);
	else if (told)
		assert_true(got.index <= h->last);	/* nothing points beyond the log */
}

static void
run_history(uint64_t seed, bool truncations, bool told, size_t limit)
{
	static struct history h;
	uint64_t	rng = seed * UINT64_C(2862933555777941757) + 3037000493u;
	enum hash_kind kind = (enum hash_kind) (seed % HASH_KINDS);
	uint64_t	n = 50 + below(&rng, 350);
	bool		forgets = below(&rng, 2) == 0;
	struct cert *c = new_cert(limit, 1);
	uint64_t	forgotten = 1;

	h.last = 0;
	h.truncated = false;
	for (uint64_t step = 0; step < n; step++)
	{
		struct entry e;

		random_entry(&rng, kind, h.last, &e);
		compare(&h, c, &e, told);

		/* whatever the verdict: followers do not ask */
		h.entry[++h.last] = e;
		assert_true(cert_add(c, h.last, e.origin, e.key, e.n));
		if (below(&rng, 16) == 0)
			assert_true(cert_add(c, h.last, e.origin, e.key, e.n));

		if (forgets && below(&rng, 20) == 0)
		{
			uint64_t	index = h.last - below(&rng, h.last < 100 ? (unsigned) h.last : 100);

			cert_forget_below(c, index);
			if (index > forgotten)
				forgotten = index;
		}
		if (truncations && below(&rng, 40) == 0)
		{
			h.last -= below(&rng, h.last < 50 ? (unsigned) h.last : 50);
			h.truncated = true;
			if (told)
			{
				cert_truncate(c, h.last + 1);
				if (forgotten > h.last + 1)
					forgotten = h.last + 1;
			}
		}
		if (!truncations || told)
			assert_int_equal(cert_low(c), forgotten);
	}
	if (!truncations || told)
	{
		cert_forget_below(c, h.last + 1);
		assert_int_equal(c->count, 0);
	}
	cert_free(c);
}

static void
test_random_histories(void **state)
{
	for (uint64_t seed = 1; seed <= 240; seed++)
		run_history(seed, false, false, LARGE_LIMIT);
}

static void
test_random_truncations(void **state)
{
	for (uint64_t seed = 1; seed <= 240; seed++)
		run_history(seed, true, false, LARGE_LIMIT);
}

static void
test_random_truncations_told(void **state)
{
	for (uint64_t seed = 1; seed <= 240; seed++)
		run_history(seed, true, true, LARGE_LIMIT);
}

/* Histories that do not fit into the memory */
static void
test_random_evictions(void **state)
{
	static struct history h;

	for (uint64_t seed = 1; seed <= 24; seed++)
	{
		uint64_t	rng = seed * UINT64_C(2862933555777941757) + 3037000493u;
		enum hash_kind kind = seed % 3 == 0 ? FEW_HASHES : MANY_HASHES;
		bool		truncations = seed % 4 == 0;
		bool		told = seed % 8 == 0;
		struct cert *c = new_cert(0, 1);
		bool		evicted = false;

		h.last = 0;
		h.truncated = false;
		while (h.last < MAX_ENTRIES)
		{
			struct entry e;

			random_entry(&rng, kind, h.last, &e);
			if (below(&rng, 8) == 0)
				compare(&h, c, &e, told);
			h.entry[++h.last] = e;
			assert_true(cert_add(c, h.last, e.origin, e.key, e.n));
			assert_true(cert_memory(c) <= CERT_MIN_MEMORY);
			evicted = evicted || cert_low(c) > 1;
			if (truncations && below(&rng, 400) == 0)
			{
				h.last -= below(&rng, h.last < 200 ? (unsigned) h.last : 200);
				h.truncated = true;
				if (told)
					cert_truncate(c, h.last + 1);
			}
		}
		assert_true(evicted);
		cert_free(c);
	}
}

static void
test_definitions_conflict_one_way(void **state)
{
	struct cert *c = cert_create(CERT_MIN_MEMORY, 1);
	struct cert_key ddl = {.hash = CERT_DEFINITIONS,.mode = CERT_UPDATE};
	struct cert_key rows = {.hash = CERT_DEFINITIONS,.mode = CERT_KEY_SHARE};

	(void) state;
	assert_true(cert_add(c, 1, 1, &rows, 1));
	assert_int_equal(cert_check(c, 2, &rows, 1).result, CERT_PASS);
	assert_int_equal(cert_check(c, 2, &ddl, 1).result, CERT_PASS);
	assert_true(cert_add(c, 2, 2, &ddl, 1));
	assert_int_equal(cert_check(c, 1, &rows, 1).result, CERT_CONFLICT);
	assert_int_equal(cert_check(c, 2, &rows, 1).result, CERT_CONFLICT);
	rows.seen = 2;
	assert_int_equal(cert_check(c, 1, &rows, 1).result, CERT_PASS);
	cert_free(c);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_conflict_matrix),
		cmocka_unit_test(test_unknown_mode_conflicts),
		cmocka_unit_test(test_own_entry_does_not_hide_foreign),
		cmocka_unit_test(test_verdict_names_the_key),
		cmocka_unit_test(test_definitions_conflict_one_way),
		cmocka_unit_test(test_window),
		cmocka_unit_test(test_newer_mode_keeps_older_mode),
		cmocka_unit_test(test_same_index_again),
		cmocka_unit_test(test_truncation_told),
		cmocka_unit_test(test_memory_limit),
		cmocka_unit_test(test_hot_key),
		cmocka_unit_test(test_entry_too_large),
		cmocka_unit_test(test_out_of_memory),
		cmocka_unit_test(test_random_histories),
		cmocka_unit_test(test_random_truncations),
		cmocka_unit_test(test_random_truncations_told),
		cmocka_unit_test(test_random_evictions),
	};

	return cmocka_run_group_tests_name("certify", tests, NULL, NULL);
}
