/*-------------------------------------------------------------------------
 *
 * own_timeline.c
 *		This node's own timeline (core/merge/timeline.h).
 *
 * It is a file and not a table, because a run is recorded before any transaction may commit.
 * After the version, each server start adds one line: when it was, where the clock began, and
 * where the WAL of the run before it had ended.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "storage/spin.h"
#include "utils/memutils.h"

#include "journal.h"

#define RUNS_FILE		MTM_DIRECTORY "/runs"
#define RUNS_HEADER		"version = 1\n"
#define RUN_LINE		"run = %lld %lld %X/%X\n"

static void
report_bad_file(void)
{
	ereport(ERROR,
			(errcode(ERRCODE_DATA_CORRUPTED),
			 errmsg("file \"%s\" is missing, damaged, or was written by a later release", RUNS_FILE),
			 errhint("Install the release that wrote it, or remove this node with mtm.part_node() and let it join again.")));
}

static struct timeline
parse_runs(const char *text)
{
	struct timeline timeline = {0};
	int			lines = 0;

	if (text == NULL || strncmp(text, RUNS_HEADER, strlen(RUNS_HEADER)) != 0)
		report_bad_file();
	for (const char *p = text; *p != '\0'; p++)
		lines += *p == '\n';
	timeline.run = palloc(sizeof(struct timeline_run) * lines);
	for (const char *line = text + strlen(RUNS_HEADER); *line != '\0'; line = strchr(line, '\n') + 1)
	{
		long long	started;
		long long	first;
		uint32		high;
		uint32		low;

		if (sscanf(line, RUN_LINE, &started, &first, &high, &low) != 4 || strchr(line, '\n') == NULL)
			report_bad_file();
		if (timeline.n > 0)
			timeline.run[timeline.n - 1].lsn = (uint64) high << 32 | low;
		timeline.run[timeline.n++] = (struct timeline_run) {.started = started,.first = first};
	}
	if (timeline.n == 0)
		report_bad_file();
	return timeline;
}

/* Not the insert position: what was written since the start would hide a loss of that size */
static XLogRecPtr
end_of_previous_run(void)
{
	XLogRecPtr	replayed = GetXLogReplayRecPtr(NULL);

	/* Without recovery, it is the shutdown checkpoint */
	return XLogRecPtrIsInvalid(replayed) ? GetRedoRecPtr() : replayed;
}

void
mtm_run_begin(merge_version first, bool has_run)
{
	TimestampTz now = mtm_version_time(mtm_journal->start_time);
	XLogRecPtr	end = end_of_previous_run();
	const char *text;

	/* Only the worker was restarted */
	if (mtm_journal->run_started != 0)
		return;
	Assert(!RecoveryInProgress());
	text = mtm_read_text_file(RUNS_FILE);
	if (text != NULL || has_run)
		pfree(parse_runs(text).run);
	mtm_write_text_file(RUNS_FILE, psprintf("%s" RUN_LINE, text != NULL ? text : RUNS_HEADER,
											(long long) now, (long long) first, LSN_FORMAT_ARGS(end)));
	SpinLockAcquire(&mtm_journal->mutex);
	mtm_journal->run_started = now;
	SpinLockRelease(&mtm_journal->mutex);
}

const struct timeline *
mtm_own_timeline(XLogRecPtr lsn, merge_version promised)
{
	static struct timeline own = {0};

	if (own.n == 0 || own.run[own.n - 1].started != mtm_journal->run_started)
	{
		struct timeline found = parse_runs(mtm_read_text_file(RUNS_FILE));
		size_t		size = sizeof(struct timeline_run) * found.n;

		found.run = memcpy(MemoryContextAlloc(TopMemoryContext, size), found.run, size);
		if (own.run != NULL)
			pfree(own.run);
		own = found;
	}
	own.run[own.n - 1].lsn = lsn;
	own.run[own.n - 1].promised = promised;
	return &own;
}

bool
mtm_own_timeline_check(const struct timeline *known, int witness)
{
	merge_version clock;

	SpinLockAcquire(&mtm_journal->mutex);
	clock = mtm_journal->clock;
	SpinLockRelease(&mtm_journal->mutex);
	if (timeline_includes(mtm_own_timeline(pg_atomic_read_u64(&mtm_journal->commit_lsn), clock), known))
		return true;
	mtm_disable_set_back(witness);
	return false;
}

void
mtm_disable_set_back(int witness)
{
	mtm_journal_disable_node(MTM_CAUSE_SET_BACK,
							 psprintf("its " MTM_SET_BACK_PHRASE ", and node %d has changes from here that it lacks, or knows of them;"
								 " call mtm.part_node() with force on another node, and let it join again",
								 witness));
}
