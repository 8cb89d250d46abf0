/*-------------------------------------------------------------------------
 *
 * streaming.c
 *		Which session may send fragments while its statement runs, and for how long.
 *
 * Other nodes apply them early (replication/applier/early.c) and cannot tell them from those of a COMMIT.
 * So they hold locks, a process and the log for a statement that may take any time.  Its
 * own node's consensus worker sets the limits, for the session may be asleep.
 *
 * S1. One begins only while no fragments of any node wait for their entry.  So it takes
 *	   one early applier of each node, and leaves the others to who commits.
 * S2. One that waits for others for PATIENCE_MS in all, and gets no further by PROGRESS_FRAGMENTS
 *	   meanwhile, is ended.  It may wait for a session that waits for its early applier: no
 *	   node sees that deadlock.
 * S3. So is one for which half of multimaster.max_log_size is kept, besides its own fragments.
 * S4. Its transaction goes on.  The fragments count as lost, and COMMIT sends them again.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "storage/proc.h"
#include "utils/wait_event.h"

#include "base/node/node.h"
#include "consensus/commit_order/turn.h"
#include "commit.h"

#define WATCH_MS			100
#define PATIENCE_MS			5000
#define PROGRESS_FRAGMENTS	8
/* The first whose early appliers wait for what came before each fragment */
#define STREAMING_RELEASE	10404
#define WAIT_CLASS_MASK		0xFF000000U

/* ---- the backend ---- */

bool
mtm_streaming_claim(void)
{
	return pg_atomic_read_u32(&mtm_turn->may_stream) != 0 &&
		pg_atomic_exchange_u32(&mtm_turn->may_stream, 0) != 0;
}

void
mtm_streaming_begin(void)
{
	MtmTxnSlot *slot = mtm_my_slot();

	SpinLockAcquire(&slot->mutex);
	slot->streaming = true;
	slot->fragments_then = 0;
	slot->waited_ms = 0;
	SpinLockRelease(&slot->mutex);
}

bool
mtm_streaming_end(void)
{
	MtmTxnSlot *slot = mtm_my_slot();
	bool		whole;

	SpinLockAcquire(&slot->mutex);
	slot->streaming = false;
	whole = !slot->lost;
	SpinLockRelease(&slot->mutex);
	return whole;
}

/* ---- the worker ---- */

/* For a lock, its client or another server; its own disk is part of the work */
static bool
waits_for_others(const PGPROC *proc)
{
	uint32		wait_class = *(const volatile uint32 *) &proc->wait_event_info & WAIT_CLASS_MASK;

	return wait_class != 0 && wait_class != PG_WAIT_IO && wait_class != PG_WAIT_LWLOCK;
}

/* Returns whether it goes on */
static bool
watch_slot(int procno, uint32 passed_ms, uint64 kept_bytes)
{
	MtmTxnSlot *slot = &mtm_turn->slots[procno];
	const PGPROC *proc = &ProcGlobal->allProcs[procno];
	const char *why = NULL;
	bool		waits = waits_for_others(proc);
	bool		goes_on;

	SpinLockAcquire(&slot->mutex);
	if (slot->n_fragments >= slot->fragments_then + PROGRESS_FRAGMENTS)
	{
		slot->fragments_then = slot->n_fragments;
		slot->waited_ms = 0;
	}
	else if (waits)
		slot->waited_ms += passed_ms;

	if (slot->lost)
		why = "some of them did not reach the log";
	else if (slot->waited_ms >= PATIENCE_MS)
		why = "it waits for a lock or for its input";
	else if (kept_bytes > slot->fragment_bytes + (uint64) mtm_max_log_size * 1024 * 1024 / 2)
		why = "too much of the log is kept for it";
	goes_on = slot->streaming && why == NULL;
	if (!slot->streaming)
		why = NULL;
	else if (why != NULL)
	{
		slot->streaming = false;
		slot->lost = true;
	}
	SpinLockRelease(&slot->mutex);

	if (why != NULL)
	{
		mtm_txn_give_up_fragments(slot);
		ereport(LOG,
				(errmsg("rows of process %d are no longer sent while its statement runs: %s", proc->pid, why),
				 errdetail("All of them are sent again when it commits.")));
	}
	return goes_on;
}

/* The worker alone writes the members */
static bool
all_members_know_it(void)
{
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		const MtmMemberStatus *m = &mtm_shared->member[i];

		if (m->id != 0 && !m->referee && m->product_version < STREAMING_RELEASE)
			return false;
	}
	return true;
}

void
mtm_streaming_watch(uint64 now_ms, uint64 (*kept_bytes) (void))
{
	static uint64 watched_ms = 0;
	uint32		passed_ms = (uint32) Min(now_ms - watched_ms, PATIENCE_MS / 10);
	uint64		first;
	bool		any;

	if (passed_ms < WATCH_MS)
		return;
	watched_ms = now_ms;
	any = mtm_fragments_unfinished(&first) != 0;
	for (int i = 0; i < mtm_turn->n_slots; i++)
	{
		if (*(volatile bool *) &mtm_turn->slots[i].streaming)
			any |= watch_slot(i, passed_ms, kept_bytes());
	}
	pg_atomic_write_u32(&mtm_turn->may_stream,
						!any && mtm_shared->node_state == ORDER_NODE_ONLINE && all_members_know_it());
}
