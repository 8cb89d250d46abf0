/*-------------------------------------------------------------------------
 *
 * runs.c
 *		Shares the consensus worker's view of solo runs with the sessions (S4).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"

#include "core/serial/solo.h"
#include "serial_private.h"

#define CHECK_MS	50

typedef struct Runs
{
	slock_t		mutex;
	struct solo_view view;
	uint64		recalled;		/* start of the last run that a session has asked to end */
} Runs;

static Runs *shared = NULL;

void
mtm_serial_start(void)
{
	SpinLockAcquire(&shared->mutex);
	solo_start(&shared->view);
	shared->recalled = shared->view.from;
	SpinLockRelease(&shared->mutex);
}

void
mtm_serial_decided(uint64 index, const struct wire_entry *e, bool local)
{
	uint64		now_ms;

	if (e->kind != WIRE_ENTRY_EPOCH && !(e->flags & WIRE_TXN_SERIAL))
		return;
	now_ms = mtm_lease_clock_ms();
	SpinLockAcquire(&shared->mutex);
	solo_note(&shared->view, index, e, local, now_ms);
	SpinLockRelease(&shared->mutex);
}

static struct solo_view
get_view(void)
{
	struct solo_view view;

	SpinLockAcquire(&shared->mutex);
	view = shared->view;
	SpinLockRelease(&shared->mutex);
	return view;
}

bool
mtm_runs_allow_snapshot(MtmSnapshotIndex index)
{
	struct solo_view view = get_view();

	return solo_allows_snapshot(&view, index.low, index.high);
}

bool
mtm_runs_want_solo(void)
{
	struct solo_view view = get_view();

	return solo_is_wanted(&view, mtm_lease_clock_ms());
}

bool
mtm_runs_end_foreign(TimestampTz deadline)
{
	while (mtm_serves() && mtm_steady_time() < deadline)
	{
		uint64		applied = mtm_turn_applied();
		uint64		until;
		bool		recall;

		CHECK_FOR_INTERRUPTS();
		SpinLockAcquire(&shared->mutex);
		until = shared->view.until;
		recall = until == SOLO_OPEN && shared->recalled != shared->view.from;
		shared->recalled = shared->view.from;
		SpinLockRelease(&shared->mutex);
		if (applied >= until)
			return true;
		if (recall)
		{
			/* the worker proposes an EPOCH entry, and repeats that with each new leader until it is in the log */
			mtm_txn_note_orphan();
			mtm_wake_worker();
		}
		(void) mtm_wait_applied(until == SOLO_OPEN ? applied + 1 : until, CHECK_MS);
	}
	return false;
}

static void
init_memory(void *memory)
{
	shared = memory;
	SpinLockInit(&shared->mutex);
	solo_start(&shared->view);
}

void
mtm_runs_init(void)
{
	mtm_shared_area_add("multimaster solo runs", sizeof(Runs), 0, init_memory);
}
