/*-------------------------------------------------------------------------
 *
 * group.c
 *		Group commit: when the CPUs are saturated, proposals are appended to the log together.
 *
 * A round of messages and flushes costs as much CPU time as a small transaction, however many proposals
 * it carries.  With a fast disk, rounds follow each other immediately and carry only one or two
 * proposals, even while sessions are queuing for a CPU.  So after it has taken proposals from the queue,
 * the consensus worker may start a group: it leaves further proposals queued until enough have arrived
 * or a timeout expires, and sessions do not wake it until then.
 *
 * group_plan.c chooses the size and the timeout, from the run queue delays that sessions report.  On the
 * leader, the proposals of other nodes can count toward the group too (consensus/worker/deferred.c).
 * "room" is the number of proposals that the current group still waits for:
 *
 * 	 no group --the worker has taken proposals--> group, room = size
 * 	   --room is 0, or the time is over--> no group
 *
 * G1. Only the worker starts a group, and its own timer ends the group if nothing else does.  So no
 *     proposal depends on another session, and a restarted worker finds no group in progress.
 * G2. A session first queues its proposal and then decrements room; the worker first ends the group and
 *     then reads the queue.  A session wakes the worker if it finds room at zero or brings it to zero,
 *     so no proposal is missed.
 * G3. A waiting proposal is in state SUBMITTED, and can be withdrawn or refused as usual.
 * G4. A proposal that is large or contains DDL ends the group.  So does an applier that waits for a
 *     committing transaction.
 *
 */
#include "postgres.h"

#include "port/pg_bitutils.h"
#include "utils/guc.h"

#include "base/compat/cpu_wait.h"
#include "group_plan.h"
#include "turn.h"

#define PERIOD_MS			100
/* How long the last reported run queue delay remains valid if no new report arrives */
#define TOLD_MS				1000
/* A session reports its run queue delay after this many commits */
#define TELL_AFTER			16
/* G4: a proposal of this size or more ends the group */
#define LARGE_BYTES			(16 * 1024)

static int	max_commit_delay;	/* in milliseconds */

/* Private state of the consensus worker */
static struct group_plan plan = {.size = 1,.most = 1};
static uint64 group_until_ms = 0;	/* deadline of the current group; 0 if there is none */
static bool taken = false;		/* proposals were taken since the last mtm_group_begin() */
static struct group_load load;	/* statistics of the current period */
static uint64 sessions = 0;		/* bitmap of the sessions that proposed; collisions are possible */

static bool
may_wait(const struct wire_entry *entry)
{
	return entry->kind == WIRE_ENTRY_TXN && (entry->flags & (WIRE_TXN_DDL | WIRE_TXN_LARGE)) == 0 &&
		wire_entry_plain_len(entry) < LARGE_BYTES;
}

/*
 * Decrements room.  Returns true if the group still waits for more proposals, false if it is full or
 * there is none.
 */
static bool
take_room(void)
{
	pg_atomic_uint32 *room = &mtm_turn->group.room;
	uint32		left;

	pg_memory_barrier();		/* G2: queue the proposal before reading room */
	left = pg_atomic_read_u32(room);
	while (left > 0 && !pg_atomic_compare_exchange_u32(room, &left, left - 1))
		;
	return left > 1;
}

/* ---- functions for sessions ---- */

void
mtm_group_note_commit(void)
{
	static uint32 commits = 0;
	static uint64 told_queued_ns = 0;
	uint64		queued_ns;

	if (max_commit_delay == 0 || ++commits % TELL_AFTER != 0)
		return;
	queued_ns = mtm_cpu_wait_ns(&told_queued_ns);
	SpinLockAcquire(&mtm_turn->group.mutex);
	mtm_turn->group.queued_ns += queued_ns;
	mtm_turn->group.commits += TELL_AFTER;
	SpinLockRelease(&mtm_turn->group.mutex);
}

void
mtm_group_end(void)
{
	if (pg_atomic_exchange_u32(&mtm_turn->group.room, 0) > 0)
		mtm_wake_worker();
}

void
mtm_group_propose(const MtmProposal *head, const struct wire_entry *entry, const void *encoded, uint32 len)
{
	if (!may_wait(entry) || !mtm_ring_try_put(mtm_turn->proposals, head, sizeof(*head), encoded, len))
	{
		mtm_ring_put(mtm_turn->proposals, head, sizeof(*head), encoded, len);
		mtm_group_end();
	}
	else if (!take_room())
		mtm_wake_worker();
}

/* ---- functions for the consensus worker ---- */

static void
note_proposal(int origin, uint64 number)
{
	/* Process numbers are consecutive on each node, so give each node a different offset in the bitmap. */
	sessions |= UINT64CONST(1) << ((mtm_txn_number_procno(number) + origin * 21) % 64);
}

void
mtm_group_note_own(uint64 number)
{
	note_proposal(mtm_my_id(), number);
	load.own++;
	taken = true;
}

void
mtm_group_note_contention(void)
{
	load.conflicts++;
}

bool
mtm_group_admit(const void *encoded, uint32 len)
{
	struct wire_entry entry;

	if (!wire_entry_decode(&entry, encoded, len) || !may_wait(&entry))
		return false;
	note_proposal(entry.txid.origin, entry.txid.number);
	load.of_peers++;
	taken = true;
	(void) take_room();
	return group_until_ms != 0;
}

bool
mtm_group_waits(uint64 now_ms)
{
	if (now_ms < group_until_ms && pg_atomic_read_u32(&mtm_turn->group.room) > 0)
		return true;
	group_until_ms = 0;
	/* G2: end the group, with a full barrier, before the caller reads the queue. */
	(void) pg_atomic_exchange_u32(&mtm_turn->group.room, 0);
	return false;
}

static void
plan_period(uint64 now_ms)
{
	static uint64 began_ms = 0;
	static uint64 told_at_ms = 0;
	static uint64 conflicts_before = 0;
	MtmGroup   *group = &mtm_turn->group;
	struct group_plan before = plan;
	struct wire_figures figures;
	uint64		queued_ns;
	uint64		commits;

	if (now_ms < began_ms + PERIOD_MS)
		return;
	SpinLockAcquire(&group->mutex);
	queued_ns = group->queued_ns;
	commits = group->commits;
	group->queued_ns = group->commits = 0;
	SpinLockRelease(&group->mutex);
	if (commits > 0)
	{
		load.queued_us = queued_ns / commits / 1000;
		told_at_ms = now_ms;
	}
	else if (now_ms >= told_at_ms + TOLD_MS)
		load.queued_us = 0;
	mtm_figures_read(&figures);
	load.conflicts += figures.conflicts - conflicts_before;
	load.sessions = pg_popcount64(sessions);
	load.period_ms = now_ms - began_ms;

	plan = group_plan_for(&load, max_commit_delay);
	if (plan.size != before.size)
		elog(DEBUG1, "commits go in groups of %u", plan.size);

	load = (struct group_load) {.queued_us = load.queued_us};
	sessions = 0;
	conflicts_before = figures.conflicts;
	began_ms = now_ms;
}

void
mtm_group_begin(uint64 now_ms)
{
	plan_period(now_ms);
	if (taken && plan.size > 1)
	{
		group_until_ms = now_ms + plan.wait_ms;
		pg_atomic_write_u32(&mtm_turn->group.room, group_size(&plan, mtm_turn_waiting()));
	}
	taken = false;
}

uint64
mtm_group_next_due(void)
{
	return group_until_ms != 0 ? group_until_ms : PG_UINT64_MAX;
}

void
mtm_group_init(void)
{
	DefineCustomIntVariable("multimaster.max_commit_delay",
							"Sets the maximum time that a commit waits to be grouped with others.",
							"Commits wait only while the CPUs are saturated.  0 disables the wait.",
							&max_commit_delay,
							5, 0, 100, PGC_SIGHUP, GUC_UNIT_MS, NULL, NULL, NULL);
}
