/*-------------------------------------------------------------------------
 *
 * clock.c
 *		A hybrid logical clock, which assigns the version numbers of changes.
 *
 * Each number is unique in the cluster, and greater than all that this node has assigned or received.
 * It consists of the time in microseconds, an 8-bit counter, and 4 bits for the node.  If a received
 * number is ahead of the local clock, we continue from that number.  So a change always wins against
 * the changes that its node had already seen, and clock skew affects only which of two concurrent
 * changes wins.
 *
 * After a restart, numbers continue from the bound on disk (J3 in journal.h), which may lie in the
 * future.  A change with such a number would win against later changes of other nodes.  To avoid that,
 * a clean shutdown lowers the bound to the last number used, and after a crash, commits wait until the
 * wall clock has reached the bound.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/spin.h"
#include "utils/timestamp.h"

#include "base/compat/proc.h"
#include "journal_private.h"

#define CLOCK_FILE		MTM_DIRECTORY "/clock"
#define TIME_BITS		12
/* The highest supported number, which corresponds to the year 2070 */
#define LAST_NUMBER		((merge_version) 70 * 365 * USECS_PER_DAY << TIME_BITS)

/*
 * How far the bound on disk is set ahead of the clock.  It is advanced again when half of this margin
 * is used up.  This is also the longest that a commit waits after a crash.
 */
#define AHEAD			((merge_version) 2 * USECS_PER_SEC << TIME_BITS)

/* Has this transaction taken version numbers, and when did it first do so? */
static bool in_commit = false;
static instr_time began;
/* Has this transaction changed mtm.members? */
static bool changed_members = false;

static merge_version
wall_clock(void)
{
	return (merge_version) GetCurrentTimestamp() << TIME_BITS;
}

static void
write_bound(merge_version bound)
{
	char		text[64];

	Assert(LWLockHeldByMeInMode(mtm_journal->lock, LW_EXCLUSIVE));
	snprintf(text, sizeof(text), "bound = " INT64_FORMAT "\n", bound);
	mtm_write_text_file(CLOCK_FILE, text);
}

/* J3: advances the bound on disk beyond "used".  Raises an error if the file cannot be written. */
static void
move_bound(merge_version used)
{
	merge_version bound;

	if (used > LAST_NUMBER)
		ereport(ERROR,
				(errcode(ERRCODE_NUMERIC_VALUE_OUT_OF_RANGE),
				 errmsg("the clock of this server is wrong"),
				 errdetail("The system time is %s, which is beyond the supported range.", timestamptz_to_str(GetCurrentTimestamp())),
				 errhint("Correct the clock, and retry the transaction.")));
	LWLockAcquire(mtm_journal->lock, LW_EXCLUSIVE);
	bound = Max(used, wall_clock()) + AHEAD;
	if (mtm_journal->bound < bound - AHEAD / 2)
	{
		write_bound(bound);
		SpinLockAcquire(&mtm_journal->mutex);
		mtm_journal->bound = bound;
		SpinLockRelease(&mtm_journal->mutex);
	}
	LWLockRelease(mtm_journal->lock);
}

/* Lowers the bound to the clock at shutdown.  A session that commits afterward raises it again. */
static void
lower_bound(int code, Datum arg)
{
	MtmJournal *j = mtm_journal;
	merge_version bound;

	if (!mtm_shared->is_node || !LWLockConditionalAcquire(j->lock, LW_EXCLUSIVE))
		return;
	/* Lower it in memory first, so that no assigned number can exceed the value in the file */
	SpinLockAcquire(&j->mutex);
	bound = j->bound = Min(j->bound, j->clock + 1);
	SpinLockRelease(&j->mutex);
	if (bound != 0)
		write_bound(bound);
	LWLockRelease(j->lock);
}

/*
 * Is the bound left by the previous run still in the future?  If it is more than AHEAD past the start,
 * some clock was wrong, and we do not wait for the excess.  The caller must hold the mutex.
 */
static bool
is_before_start(merge_version now)
{
	const MtmJournal *j = mtm_journal;

	return now >= j->start_time && now < Min(j->start_clock, j->start_time + AHEAD);
}

/* J3: at server startup, resumes the clock from the bound on disk */
void
mtm_journal_start(bool has_run)
{
	char	   *text = mtm_read_text_file(CLOCK_FILE);
	const char *value = text ? mtm_find_text_value(text, "bound") : NULL;
	merge_version bound = value ? strtoll(value, NULL, 10) : 0;
	MtmJournal *j = mtm_journal;

	SpinLockAcquire(&j->mutex);
	j->start_clock = Max(j->clock, bound);
	/* Kept separately, as it may be below start_clock; see check_memory() in read.c */
	j->start_time = wall_clock();
	j->clock = Max(j->start_clock, j->start_time);

	/*
	 * Other nodes may still lack changes of an earlier run.  The clock file may be missing or stale, so
	 * assume that those changes extend to the present.
	 */
	j->own_newest = Max(j->own_newest, has_run ? j->clock : bound);
	j->promised = 0;
	j->bound = Max(j->bound, bound);
	bound = j->clock;
	SpinLockRelease(&j->mutex);
	mtm_numbers_housekeeping();
	mtm_run_begin(bound, has_run);
	before_shmem_exit(lower_bound, 0);
}

merge_version
mtm_numbers_take(uint32 n, merge_version *last, int *generation)
{
	MtmJournal *j = mtm_journal;
	pg_atomic_uint64 *mine = &j->in_commit[mtm_my_procno];
	merge_version now = wall_clock();
	merge_version first;

	for (;;)
	{
		bool		enough;

		SpinLockAcquire(&j->mutex);
		if (unlikely(is_before_start(now)))
		{
			SpinLockRelease(&j->mutex);
			mtm_wait(10, MTM_WAIT_STARTUP,.no_latch = true);
			now = wall_clock();
			continue;
		}
		first = Max(now, (j->clock / MERGE_STEP + 1) * MERGE_STEP) + mtm_shared->my_id - 1;
		*last = first + (merge_version) MERGE_STEP * (Max(n, 1) - 1);
		enough = *last < j->bound;
		if (enough)
		{
			j->clock = j->promised = *last;
			*generation = j->current;
			j->written++;
			if (!in_commit)
				pg_atomic_write_u64(mine, (uint64) first);
		}
		SpinLockRelease(&j->mutex);
		if (enough)
			break;
		move_bound(*last);
	}
	if (!in_commit)
		INSTR_TIME_SET_CURRENT(began);
	in_commit = true;
	return first;
}

void
mtm_numbers_note(merge_version seen)
{
	MtmJournal *j = mtm_journal;
	bool		enough;

	SpinLockAcquire(&j->mutex);
	enough = seen < j->bound;
	if (enough && j->clock < seen)
		j->clock = seen;
	SpinLockRelease(&j->mutex);
	if (enough)
		return;
	/* The sender's clock is beyond our bound, so advance the bound first */
	move_bound(seen);
	mtm_numbers_note(seen);
}

/* Is the outcome of DDL that originated here unknown?  The caller must hold the mutex. */
static bool
own_is_unsettled(void)
{
	return mtm_journal->unsettled != 0 && mtm_version_node(mtm_journal->unsettled) == mtm_shared->my_id;
}

bool
mtm_own_statement_is_unsettled(void)
{
	bool		result;

	SpinLockAcquire(&mtm_journal->mutex);
	result = own_is_unsettled();
	SpinLockRelease(&mtm_journal->mutex);
	return result;
}

merge_version
mtm_numbers_settled(void)
{
	MtmJournal *j = mtm_journal;
	merge_version now = wall_clock();
	merge_version lowest = PG_INT64_MAX;

	SpinLockAcquire(&j->mutex);
	/* J1: our own DDL counts as committing until its outcome is known */
	if (own_is_unsettled())
		lowest = j->unsettled;
	for (int i = 0; i < j->n_processes; i++)
	{
		merge_version v = (merge_version) pg_atomic_read_u64(&j->in_commit[i]);

		if (v != 0 && v < lowest)
			lowest = v;
	}
	if (lowest == PG_INT64_MAX)
	{
		/* Advance the clock even when idle, so that the horizon moves and old versions can be discarded */
		if (j->clock < now && now < j->bound)
			j->clock = now;
		lowest = Min(j->clock + 1, j->bound);
	}
	j->promised = Max(j->promised, lowest - 1);
	SpinLockRelease(&j->mutex);
	return lowest;
}

void
mtm_numbers_housekeeping(void)
{
	merge_version now = wall_clock();
	merge_version used;
	bool		enough;

	SpinLockAcquire(&mtm_journal->mutex);
	used = Max(mtm_journal->clock, now);

	/*
	 * Leave the bound from the previous run alone while commits are waiting for the wall clock to reach
	 * it, or each crash in a quick series would push it further into the future.  At all other times,
	 * advance the bound when half of the margin AHEAD is used up.
	 */
	enough = is_before_start(now) || used + AHEAD / 2 < mtm_journal->bound;
	SpinLockRelease(&mtm_journal->mutex);
	if (!enough)
		move_bound(used);
}

/* ---- end of the transaction ---- */

void
mtm_members_note_change(void)
{
	changed_members = true;
}

bool
mtm_members_are_changing(void)
{
	return changed_members;
}

/* J2: advances commit_lsn, up to which readers flush the WAL before they send entries */
static void
note_commit_record(void)
{
	pg_atomic_uint64 *newest = &mtm_journal->commit_lsn;
	uint64		before = pg_atomic_read_u64(newest);

	while (before < XactLastCommitEnd && !pg_atomic_compare_exchange_u64(newest, &before, XactLastCommitEnd))
		;
}

/*
 * Transaction callback.  The transaction is now visible or aborted, so it stops counting as committing
 * (J1).  Must not raise errors or allocate memory.
 */
void
mtm_journal_transaction(XactEvent event)
{
	MtmJournal *j = mtm_journal;

	if (event != XACT_EVENT_COMMIT && event != XACT_EVENT_ABORT && event != XACT_EVENT_PREPARE)
		return;
	if (j == NULL || MyProc == NULL)
		return;
	mtm_versions_forget();
	if (changed_members)
	{
		changed_members = false;
		(void) pg_atomic_fetch_add_u32(&j->members_changed, 1);
		mtm_wake_applier();
	}
	if (in_commit)
	{
		in_commit = false;
		if (event == XACT_EVENT_COMMIT)
			note_commit_record();
		if (event == XACT_EVENT_COMMIT && !mtm_am_merging)
		{
			mtm_count_commit();
			mtm_latency_count(&began, &began);
		}
		/* J2: a reader that sees our slot cleared must also see the new commit_lsn */
		pg_memory_barrier();
		pg_atomic_write_u64(&j->in_commit[mtm_my_procno], 0);
		if (event == XACT_EVENT_COMMIT)
			mtm_journal_wake_readers();
	}
	mtm_journal_leave();
}
