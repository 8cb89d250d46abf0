/*-------------------------------------------------------------------------
 *
 * test_lock_graph.c
 *		Random wait-for graphs and lock queues, compared with brute force.
 *
 *-------------------------------------------------------------------------
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "lock/lock_graph.h"
#include "lock/lock_queue.h"

#define N		10
#define ROUNDS	5000
#define HARD	1
#define SOFT	2

/* Which kinds of wait lead from one to the other.  Junctions follow the N sessions. */
static uint8_t waits[4 * N][4 * N];

static unsigned
below(unsigned n)
{
	static unsigned short seed[3];

	return (unsigned) nrand48(seed) % n;
}

static bool
is_on_cycle(const struct lock_arc *arc)
{
	unsigned	reached = 1u << arc->to;

	for (int i = 0; i < N * N * N; i++)
	{
		const int	from = i / N % N;

		if ((reached >> from & 1) && (waits[from][i % N] & (arc->soft ? HARD | SOFT : HARD)))
			reached |= 1u << i % N;
	}
	return (waits[arc->from][arc->to] & (arc->soft ? SOFT : HARD)) && (reached >> arc->from & 1);
}

static void
end_wait(void *arg, const struct lock_arc *arc)
{
	assert_non_null(arc->wait);
	assert_true(is_on_cycle(arc));
	for (int to = 0; to < N; to++)
		waits[arc->from][to] &= arc->soft ? HARD : 0;
}

static void
test_only_and_all_cycles_are_broken(void **state)
{
	for (int round = 0; round < ROUNDS; round++)
	{
		struct lock_graph g = {.n_vertices = N};

		memset(waits, 0, sizeof(waits));
		for (unsigned i = below(3 * N); i > 0; i--)
		{
			const struct lock_arc arc = {below(N), below(N), below(4) ? &g : NULL, below(N), below(3) == 0, 0};

			waits[arc.from][arc.to] |= arc.soft ? SOFT : HARD;
			lock_graph_add(&g, arc);
		}
		assert_true(lock_graph_break_cycles(&g, end_wait, NULL));
		for (unsigned i = 0; i < g.n_arcs; i++)
			assert_false(g.arc[i].wait != NULL && is_on_cycle(&g.arc[i]));
		lock_graph_free(&g);
	}
}

static void
note_wait(void *arg, struct lock_local_wait wait)
{
	assert_int_equal(wait.waiter >= N, wait.flags == 0);
	waits[wait.waiter][wait.blocker] |= (wait.flags & LOCK_WAIT_SOFT) ? SOFT : HARD;
}

/* The sessions that it waits for, directly or through junctions */
static unsigned
reported_blockers(unsigned from, uint8_t kind)
{
	unsigned	sessions = 0;

	for (unsigned to = 0; to < 4 * N; to++)
	{
		if (waits[from][to] & kind)
			sessions |= to < N ? 1u << to : reported_blockers(to, HARD);
	}
	return sessions;
}

static void
check_waiter(const struct lock_queue *q, const struct lock_queue_waiter *w)
{
	unsigned	expected[SOFT + 1] = {0};

	for (const struct lock_queue_holder *h = q->holder; h < q->holder + q->n_holders; h++)
	{
		if (h->session != w->session && (h->modes & w->conflicts))
			expected[(h->binding & w->conflicts) ? HARD : SOFT] |= 1u << h->session;
	}
	for (const struct lock_queue_waiter *ahead = q->waiter; ahead < w; ahead++)
		expected[SOFT] |= (w->conflicts >> ahead->mode & 1) << ahead->session;
	assert_int_equal(reported_blockers(w->owner, HARD), expected[HARD]);
	assert_int_equal(reported_blockers(w->owner, SOFT), expected[SOFT]);
}

static void
test_junctions_stand_for_exactly_the_blockers(void **state)
{
	for (int round = 0; round < ROUNDS; round++)
	{
		const unsigned conflicts[] = {below(16), below(16), below(16), below(16)};
		struct lock_queue_holder holder[N];
		struct lock_queue_waiter waiter[N];
		const struct lock_queue q = {N, holder, below(N), waiter, below(N), note_wait, NULL};

		for (unsigned i = 0; i < N; i++)
		{
			const unsigned held = below(16);
			const unsigned mode = below(4);

			holder[i] = (struct lock_queue_holder) {below(N), held, held & below(16)};
			waiter[i] = (struct lock_queue_waiter) {i, i, i, below(8) ? conflicts[mode] : 0, mode, true};
		}
		memset(waits, 0, sizeof(waits));
		lock_queue_report(&q);
		for (unsigned i = 0; i < q.n_waiters; i++)
			check_waiter(&q, &waiter[i]);
	}
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_only_and_all_cycles_are_broken),
		cmocka_unit_test(test_junctions_stand_for_exactly_the_blockers),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
