/*-------------------------------------------------------------------------
 *
 * sleepers.c
 *		Processes that sleep until a certain log entry is visible, or until it is stable.
 *
 * Each kind has a list in index order, so that only those that can continue are woken.
 * A sleeper joins the list and then reads the index, and whoever advances the index does the
 * opposite, so no wakeup is lost.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "lib/ilist.h"

#include "base/compat/proc.h"
#include "turn.h"

/* Bounds a search under the spinlock */
#define MAX_SEARCHED	32

typedef struct Sleeper
{
	dlist_node	node;
	uint64		index;			/* 0 if it is not in the list */
	bool		applies;
} Sleeper;

typedef struct Sleepers
{
	slock_t		mutex;			/* protects all fields; a leaf */
	dlist_head	list;
	Sleeper		of[FLEXIBLE_ARRAY_MEMBER];	/* by pgprocno */
} Sleepers;

static Sleepers *until_visible = NULL;
static Sleepers *until_stable = NULL;

static Sleepers *
init_sleepers(Sleepers *sleepers)
{
	SpinLockInit(&sleepers->mutex);
	dlist_init(&sleepers->list);
	return sleepers;
}

static void
init_visible(void *memory)
{
	until_visible = init_sleepers(memory);
}

static void
init_stable(void *memory)
{
	until_stable = init_sleepers(memory);
}

void
mtm_sleepers_init(void)
{
	mtm_shared_area_add("multimaster sleepers", sizeof(Sleepers), sizeof(Sleeper), init_visible);
	mtm_shared_area_add("multimaster stable sleepers", sizeof(Sleepers), sizeof(Sleeper), init_stable);
}

/* The caller holds the mutex */
static void
unlink_sleeper(Sleeper *sleeper)
{
	if (sleeper->index != 0)
		dlist_delete(&sleeper->node);
	sleeper->index = 0;
}

static void
sleep_until(Sleepers *sleepers, uint64 (*reached) (void), uint64 index, long ms, const MtmWaitFor *what)
{
	Sleeper    *me = &sleepers->of[mtm_my_procno];
	dlist_node *before;

	Assert(index != 0);
	SpinLockAcquire(&sleepers->mutex);
	/* an error may have ended the previous sleep */
	unlink_sleeper(me);
	/* most wait for the newest entry, so search from the end */
	before = sleepers->list.head.prev;
	while (before != &sleepers->list.head && dlist_container(Sleeper, node, before)->index > index)
		before = before->prev;
	dlist_insert_after(before, &me->node);
	me->index = index;
	me->applies = mtm_am_applier;
	SpinLockRelease(&sleepers->mutex);

	if (reached() < index)
		(void) mtm_sleep(ms, what);

	SpinLockAcquire(&sleepers->mutex);
	unlink_sleeper(me);
	SpinLockRelease(&sleepers->mutex);
}

void
mtm_turn_sleep(uint64 index, long ms)
{
	sleep_until(until_visible, mtm_turn_applied, index, ms, &(MtmWaitFor) {MTM_WAIT_APPLY,.index = index,.hold_cancel = true});
}

void
mtm_stable_sleep(uint64 index, long ms)
{
	sleep_until(until_stable, mtm_stable_index, index, ms, &(MtmWaitFor) {MTM_WAIT_READ_LEASE,.hold_cancel = true});
}

static void
wake_up_to(Sleepers *sleepers, uint64 index)
{
	for (;;)
	{
		Sleeper    *first = NULL;

		SpinLockAcquire(&sleepers->mutex);
		if (!dlist_is_empty(&sleepers->list) && dlist_head_element(Sleeper, node, &sleepers->list)->index <= index)
		{
			first = dlist_head_element(Sleeper, node, &sleepers->list);
			unlink_sleeper(first);
		}
		SpinLockRelease(&sleepers->mutex);
		if (first == NULL)
			return;
		mtm_wake_procno((int) (first - sleepers->of));
	}
}

void
mtm_sleepers_wake(uint64 applied)
{
	wake_up_to(until_visible, applied);
}

void
mtm_stable_sleepers_wake(uint64 stable)
{
	wake_up_to(until_stable, stable);
}

int
mtm_sleepers_next_appliers(int *procnos, int max)
{
	Sleepers   *sleepers = until_visible;
	dlist_iter	iter;
	int			searched = 0;
	int			n = 0;

	SpinLockAcquire(&sleepers->mutex);
	dlist_foreach(iter, &sleepers->list)
	{
		const Sleeper *sleeper = dlist_container(Sleeper, node, iter.cur);

		if (n == max || ++searched > MAX_SEARCHED)
			break;
		if (sleeper->applies)
			procnos[n++] = (int) (sleeper - sleepers->of);
	}
	SpinLockRelease(&sleepers->mutex);
	return n;
}
