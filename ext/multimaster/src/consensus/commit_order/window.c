/*-------------------------------------------------------------------------
 *
 * window.c
 *		Wakes the next processes in the commit order ahead of time.
 *
 * Waking a process takes several times as long as its commit.  If each woke only its successor, that would limit the commit rate of a
 * large server.  So the next few, the window, are kept awake while the applied index advances.  The commits do not overlap.
 *
 * V1. The window is only a hint.  The owner of the next index is woken in any case (turn.c, T3).
 * V2. By default it has at most as many processes as there are idle CPUs, so it is empty on a saturated machine.  A container can be
 *	   short of CPU time on an idle machine, so it is also empty while the consensus worker has to queue for a CPU.
 * V3. Only a step of the commit order keeps a process awake, and only for a moment.  Nobody polls during a stall.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "utils/guc.h"

#include "base/compat/cpu_wait.h"
#include "turn.h"

#define MAX_SIZE		16
/* An entry that is further from the applied index will not be reached in a moment */
#define MAX_DISTANCE	64
/* Apply workers commit whole runs, so they follow each other less closely than sessions */
#define MAX_WORKERS		2
#define PERIOD_MS		100
/* V2: the share of a period that counts as queuing, and how long the window then stays empty */
#define QUEUED_PERCENT	5
#define PAUSE_MS		1000

static int	commit_window;

/* Stores the owners of the entries that are about to become visible, in log order but for the applier.  Returns their number. */
static int
find_owners(int *procnos, int max)
{
	MtmTurn    *s = mtm_turn;
	uint64		applied;
	int			n = 0;

	SpinLockAcquire(&s->mutex);
	applied = pg_atomic_read_u64(&s->applied);
	if (s->decided > applied + (s->queue_tail - s->queue_head) && !s->gathering)
	{
		procnos[n++] = mtm_shared->applier_procno;
		if (applied < s->next_delegate_until)
			procnos[n++] = s->next_delegate;
	}
	for (uint32 pos = s->queue_head; n < max && pos != s->queue_tail && mtm_turn_queue_at(pos)->index <= applied + MAX_DISTANCE; pos++)
		procnos[n++] = mtm_turn_queue_at(pos)->procno;
	SpinLockRelease(&s->mutex);
	return n;
}

void
mtm_window_slide(uint64 index)
{
	/* with the process whose turn it is */
	const int	max = mtm_turn->window_size + 1;
	int			procnos[MAX_SIZE + 1];
	int			n;

	if (max == 1 || index > mtm_turn_applied() + MAX_DISTANCE)
		return;
	Assert(max <= lengthof(procnos));
	n = find_owners(procnos, max);
	n += mtm_sleepers_next_appliers(procnos + n, Min(max - n, MAX_WORKERS));
	Assert(n <= max);
	/* a single one is the owner of the next index, and has been woken */
	for (int i = 0; n > 1 && i < n; i++)
	{
		if (procnos[i] != MTM_NO_PROC)
			mtm_keep_awake(procnos[i]);
	}
}

void
mtm_window_expect_delegate(int procno, uint64 index)
{
	SpinLockAcquire(&mtm_turn->mutex);
	mtm_turn->next_delegate = procno;
	mtm_turn->next_delegate_until = procno != MTM_NO_PROC ? index + MAX_DISTANCE : 0;
	SpinLockRelease(&mtm_turn->mutex);
	mtm_window_slide(index);
}

/* V2 */
void
mtm_window_resize(uint64 now_ms)
{
	static uint64 began_ms = 0;
	static uint64 paused_until_ms = 0;
	static uint64 idle_ms = 0;
	static uint64 queued_ns = 0;
	const uint64 period_ms = now_ms - began_ms;
	uint64		idle_cpus;
	int			size;

	if (period_ms < PERIOD_MS)
		return;
	idle_cpus = mtm_cpu_idle_ms(&idle_ms) / period_ms;
	if (mtm_cpu_wait_ns(&queued_ns) > period_ms * 10000 * QUEUED_PERCENT || began_ms == 0)
		paused_until_ms = now_ms + PAUSE_MS;
	began_ms = now_ms;

	size = mtm_cpus_allowed() - 1;
	size = Min(size, (int) Min(idle_cpus, MAX_SIZE));
	size = commit_window >= 0 ? commit_window : now_ms < paused_until_ms ? 0 : size;
	if (size != mtm_turn->window_size)
		elog(DEBUG1, "the commit window has size %d", size);
	mtm_turn->window_size = size;
}

void
mtm_window_init(void)
{
	DefineCustomIntVariable("multimaster.commit_window",
							"Sets the number of processes that are woken before their turn to commit.",
							"-1 chooses the number of idle CPUs.",
							&commit_window,
							-1, -1, MAX_SIZE, PGC_SIGHUP, 0, NULL, NULL, NULL);
}
