/*-------------------------------------------------------------------------
 *
 * clock.c
 *		Numbers for what a transaction changes: greater than all that this node has
 *		given or seen, and no other node's.
 *
 * A number is the time in microseconds, with 12 bits below it: 8 that count, and 4 for
 * the node.  When what arrives is ahead of this node's clock, the numbers go on from
 * there.  So who changes a row after he has seen it wins, whatever the clocks say, and a
 * clock that is wrong does no more than to decide between changes that did not know each
 * other.
 *
 * After a start, numbers continue from the bound on disk (J3), which may lie in the future.  A
 * change with such a number would win against later changes of other nodes.  So a clean shutdown
 * lowers the bound to what was used, and after a crash commits wait until its time has come.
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
/* In the year 2070 */
#define LAST_NUMBER		((merge_version) 70 * 365 * USECS_PER_DAY << TIME_BITS)
/*
 * The bound is so far ahead of what is given, and is moved when half of that is used up.  This is
 * also the longest wait after a crash.
 */
#define AHEAD			((merge_version) 2 * USECS_PER_SEC << TIME_BITS)

/* This transaction has numbers */
static bool in_commit = false;
static instr_time began;
/* ... has changed mtm.members */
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

/* J3.  Errors out when the file can't be written. */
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

/* At shutdown.  A session that still commits afterward raises the bound again. */
static void
lower_bound(int code, Datum arg)
{
	MtmJournal *j = mtm_journal;
	merge_version bound;

	if (!mtm_shared->is_node || !LWLockConditionalAcquire(j->lock, LW_EXCLUSIVE))
		return;
	/* In memory first, so that no number passes the value in the file */
	SpinLockAcquire(&j->mutex);
	bound = j->bound = Min(j->bound, j->clock + 1);
	SpinLockRelease(&j->mutex);
	if (bound != 0)
		write_bound(bound);
	LWLockRelease(j->lock);
}

/*
 * Is the bound of the previous run still in the future?  Any excess over AHEAD comes from a wrong
 * clock, and is not waited for.  The caller holds the mutex.
 */
static bool
is_before_start(merge_version now)
{
	const MtmJournal *j = mtm_journal;

	return now >= j->start_time && now < Min(j->start_clock, j->start_time + AHEAD);
}

/* J3 */
void
mtm_journal_start(bool has_run)
{
	char	   *text = mtm_read_text_file(CLOCK_FILE);
	const char *value = text ? mtm_find_text_value(text, "bound") : NULL;
	merge_version bound = value ? strtoll(value, NULL, 10) : 0;
	MtmJournal *j = mtm_journal;

	SpinLockAcquire(&j->mutex);
	j->start_clock = Max(j->clock, bound);
	/* also if that clock is set back: see check_memory() in read.c */
	j->start_time = wall_clock();
	j->clock = Max(j->start_clock, j->start_time);
	/* The others may lack what an earlier run wrote, and the file may be lost or old. */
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
	/* another node's clock is far ahead */
	move_bound(seen);
	mtm_numbers_note(seen);
}

/* With the mutex held */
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
	/* J1 */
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
		/* time goes on without commits, too: who waits for it forgets what is older */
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
	/* Otherwise each of several quick crashes would push the bound further ahead */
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

/* J2 */
static void
note_commit_record(void)
{
	pg_atomic_uint64 *newest = &mtm_journal->commit_lsn;
	uint64		before = pg_atomic_read_u64(newest);

	while (before < XactLastCommitEnd && !pg_atomic_compare_exchange_u64(newest, &before, XactLastCommitEnd))
		;
}

/* J1: visible by now, or gone.  Raises no error and asks for no memory */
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
		/* A reader that finds us finished must also see commit_lsn (J2) */
		pg_memory_barrier();
		pg_atomic_write_u64(&j->in_commit[mtm_my_procno], 0);
		if (event == XACT_EVENT_COMMIT)
			mtm_journal_wake_readers();
	}
	mtm_journal_leave();
}
