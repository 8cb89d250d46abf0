/*-------------------------------------------------------------------------
 *
 * force.c
 *		Merges an entry that has failed, leaving out as little as possible.
 *
 * O1. This happens only on request (resume.c), with one entry in the transaction.
 * O2. Every omission is recorded in mtm.differences by the same transaction, and is a problem
 *	   in the status until it is acknowledged.  Other nodes still get the complete entry.
 * O3. A skipped change can make later ones seem to violate a unique or foreign key.  Resolving
 *	   that would delete correct rows on all nodes.  So until the skip is acknowledged, this
 *	   node replicates no resolutions; the others meet every real conflict themselves.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "tcop/tcopprot.h"
#include "utils/snapmgr.h"

#include "merge_private.h"

/* A unique violation usually means that a session of this node was faster */
#define UNIQUE_ATTEMPTS 5

typedef struct Step
{
	const MtmChange *change;
	MtmMergeEntry *entry;
} Step;

/* Of the current transaction */
static merge_version forced = 0;
static uint64 without_triggers = 0;
static uint64 skipped = 0;

/* Open tables and cached row versions must not outlive the subtransaction */
static void
run_step(void *arg)
{
	Step	   *step = arg;

	PushActiveSnapshot(GetLatestSnapshot());
	mtm_merge_change(step->change, step->entry);
	mtm_tables_close_all();
	mtm_versions_flush(step->entry->generation);
	PopActiveSnapshot();
}

static ErrorData *
attempt_step(Step *step, bool triggers)
{
	ErrorData  *error;
	int			attempts = 0;

	mtm_replay_mode.no_triggers = !triggers;
	do
	{
		mtm_tables_begin_batch(mtm_change_context);
		error = mtm_attempt(run_step, step);
		mtm_tables_forget();
		mtm_versions_forget();
		mtm_writeset_reset();
	} while (error != NULL && error->sqlerrcode == ERRCODE_UNIQUE_VIOLATION && ++attempts < UNIQUE_ATTEMPTS);
	mtm_replay_mode.no_triggers = false;
	mtm_apply_position.nspname = mtm_apply_position.relname = NULL;
	mtm_applier_step = false;
	debug_query_string = NULL;
	return error;
}

void
mtm_force_begin_entry(const MtmMergeEntry *entry)
{
	Assert(entry->force != MTM_FORCE_NONE && forced == 0);	/* O1 */
	forced = entry->version;
	mtm_foreign_prepare();
	if (entry->force == MTM_FORCE_UNCHECKED)
	{
		without_triggers++;
		mtm_difference_keep(MTM_DIFFERENCE_NO_TRIGGERS, NULL, NULL, NULL,
							psprintf("a transaction was merged without triggers and foreign key checks: %s", mtm_stuck_cause().error));
	}
	else if (entry->force == MTM_FORCE_SKIP_ENTRY)
	{
		skipped++;
		mtm_difference_keep(MTM_DIFFERENCE_SKIPPED, NULL, NULL, NULL,
							psprintf("a whole transaction was skipped: %s", mtm_stuck_cause().error));
	}
}

void
mtm_force_change(const MtmChange *change, MtmMergeEntry *entry)
{
	Step		step = {change, entry};
	ErrorData  *error = attempt_step(&step, entry->force == MTM_FORCE_CHANGES);

	Assert(forced == entry->version);
	if (error == NULL)
		return;
	skipped++;
	mtm_skip_record(MTM_DIFFERENCE_SKIPPED, change, "skipped", error);
}

merge_version
mtm_forced_entry(void)
{
	return forced;
}

void
mtm_force_end_transaction(bool committed)
{
	if (committed && forced != 0)
		mtm_resume_note_commit(without_triggers, skipped);
	forced = 0;
	without_triggers = skipped = 0;
	mtm_replay_mode.no_triggers = false;
}
