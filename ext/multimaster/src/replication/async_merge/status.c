/*-------------------------------------------------------------------------
 *
 * status.c
 *		Reports the progress of asynchronous replication, and defines its settings.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "fmgr.h"
#include "storage/spin.h"
#include "utils/guc.h"
#include "utils/timestamp.h"

#include "merge_private.h"

/* The status text reports a connected node's lag only if it exceeds this */
#define BEHIND_MS	5000

int			mtm_conflict_history_days;

PG_FUNCTION_INFO_V1(mtm_stat_exchange);

typedef struct Exchange
{
	uint64		bytes;
	merge_version own_newest;
	merge_version upto[MTM_MAX_NODES + 1];
	merge_version confirmed[MTM_MAX_NODES + 1];
	TimestampTz answered_at[MTM_MAX_NODES + 1];
	int64		clock_ahead_us[MTM_MAX_NODES + 1];
} Exchange;

static void
look(Exchange *e)
{
	const MtmJournal *j = mtm_journal;

	SpinLockAcquire(&mtm_journal->mutex);
	e->bytes = j->bytes;
	e->own_newest = j->own_newest;
	memcpy(e->upto, j->upto, sizeof(e->upto));
	memcpy(e->confirmed, j->confirmed, sizeof(e->confirmed));
	memcpy(e->answered_at, j->answered_at, sizeof(e->answered_at));
	memcpy(e->clock_ahead_us, j->clock_ahead_us, sizeof(e->clock_ahead_us));
	SpinLockRelease(&mtm_journal->mutex);
}

/*
 * Returns a version's time, but no later than now.  After a crash, versions run slightly ahead of the
 * clock.
 */
static Datum
time_of(merge_version version)
{
	return TimestampTzGetDatum(Min(mtm_version_time(version), GetCurrentTimestamp()));
}

/*
 * Returns a row for each other member, with the times up to which we have merged its changes, and it
 * has merged ours.
 */
Datum
mtm_stat_exchange(PG_FUNCTION_ARGS)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];
	Exchange	e;
	MtmRow		row;

	mtm_require_loaded();
	mtm_rows_begin(&row, fcinfo);
	if (mtm_shared->my_id == 0 || !mtm_shared->eventual)
		return (Datum) 0;
	mtm_members_copy(members);
	look(&e);
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (members[i].id == 0 || i == mtm_shared->my_id)
			continue;
		mtm_row_int(&row, "node", i);
		mtm_row_bool(&row, "connected", members[i].connected);
		if (e.answered_at[i] != 0)
			mtm_row_set(&row, "last_heard", TimestampTzGetDatum(e.answered_at[i]));
		if (e.upto[i] != 0)
			mtm_row_set(&row, "merged_upto", time_of(e.upto[i]));
		if (e.confirmed[i] != 0)
			mtm_row_set(&row, "sent_upto", time_of(e.confirmed[i]));
		mtm_row_bool(&row, "has_all", e.confirmed[i] >= e.own_newest);
		if (e.answered_at[i] != 0)
			mtm_row_interval(&row, "clock_ahead", e.clock_ahead_us[i]);
		mtm_rows_add(&row);
	}
	return (Datum) 0;
}

MtmExchangePeer
mtm_exchange_peer(int id)
{
	Exchange	e;
	bool		excessive;

	look(&e);
	excessive = e.answered_at[id] != 0 && mtm_clock_skew_warning > 0 &&
		llabs(e.clock_ahead_us[id]) > mtm_clock_skew_warning * INT64CONST(1000);
	return (MtmExchangePeer) {e.answered_at[id], excessive ? e.clock_ahead_us[id] : 0};
}

int64
mtm_clock_skew_us(void)
{
	const MtmJournal *j = mtm_journal;
	int64		largest = 0;

	SpinLockAcquire(&mtm_journal->mutex);
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (j->answered_at[i] != 0)
			largest = Max(largest, llabs(j->clock_ahead_us[i]));
	}
	SpinLockRelease(&mtm_journal->mutex);
	return largest;
}

const char *
mtm_exchange_sentence(void)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];
	Exchange	e;
	StringInfoData text;
	const char *lock_wait = mtm_merge_wait_sentence();
	int			n = 0;
	int			away = 0;

	mtm_members_copy(members);
	look(&e);
	initStringInfo(&text);
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (members[i].id == 0)
			continue;
		n++;
		if (i == mtm_shared->my_id)
			continue;
		if (members[i].kind != RAFT_VOTER)
			appendStringInfo(&text, "  Node %d is joining.", i);
		else if (!members[i].connected)
		{
			away++;
			appendStringInfo(&text, "  Node %d was %s.", i, e.answered_at[i] == 0 ? "not reachable since this server started" :
							 psprintf("last heard at %s", timestamptz_to_str(e.answered_at[i])));
		}
		else if (e.confirmed[i] < e.own_newest &&
				 TimestampDifferenceExceeds(mtm_version_time(e.confirmed[i]), GetCurrentTimestamp(), BEHIND_MS))
			appendStringInfo(&text, "  Node %d has received this node's changes up to %s.", i,
							 timestamptz_to_str(mtm_version_time(e.confirmed[i])));
		if (members[i].connected && mtm_exchange_peer(i).excess_skew_us != 0)
			appendStringInfo(&text, "  The clock of node %d is %.1f s %s this one's: use NTP.", i, llabs(e.clock_ahead_us[i]) / 1e6,
							 e.clock_ahead_us[i] > 0 ? "ahead of" : "behind");
	}
	if (mtm_stuck_too_long())
	{
		MtmStuckCause cause = mtm_stuck_cause();

		appendStringInfo(&text, "  For %ld s an error has kept this node from merging what others wrote: %s.  %s"
						 "  If that is not possible, run \"mtm node resume %d\".",
						 cause.seconds, cause.error, cause.remedy, mtm_my_id());
	}
	if (lock_wait != NULL)
		appendStringInfo(&text, "  %s", lock_wait);
	if (away > 0)
		appendStringInfo(&text, "  What it lacks is kept here, %s: it catches up by itself, or SELECT mtm.part_node() if it is lost.",
						 mtm_size_text(e.bytes));
	return psprintf("Node is online and replicates asynchronously; %d of %d other nodes are connected.%s",
					n - 1 - away, n - 1, text.data);
}

static const char *
show_mode(void)
{
	return mtm_shared != NULL && mtm_shared->eventual ? "eventual" : "synchronous";
}

void
mtm_merge_init(void)
{
	static char *mode;

	mtm_resume_init();
	mtm_withheld_init();
	DefineCustomStringVariable("multimaster.mode",
							   "Shows whether the cluster replicates synchronously or asynchronously.",
							   NULL,
							   &mode, "synchronous", PGC_INTERNAL,
							   GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE, NULL, NULL, show_mode);
	DefineCustomIntVariable("multimaster.conflict_history_days",
							"Sets how long mtm.conflict_history retains the conflicts of an asynchronous cluster.",
							"0 retains them until they are deleted manually.",
							&mtm_conflict_history_days, 30, 0, 36500, PGC_SIGHUP, 0, NULL, NULL, NULL);
	DefineCustomIntVariable("multimaster.clock_skew_warning",
							"Sets the clock skew between nodes of an asynchronous cluster above which a warning is logged.",
							"0: never.",
							&mtm_clock_skew_warning, 1000, 0, INT_MAX, PGC_SIGHUP, GUC_UNIT_MS, NULL, NULL, NULL);
}
