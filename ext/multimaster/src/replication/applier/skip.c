/*-------------------------------------------------------------------------
 *
 * skip.c
 *		Gets a resumed node past changes that it cannot apply.
 *
 * This runs only on a quarantined node, at the administrator's request (stop.c).  As little as
 * possible is left out: one change, and a whole entry only if it cannot be read or committed.
 * Each omission is recorded in mtm.differences.
 *
 * Each change runs in a subtransaction.  Open tables belong to that, so they are closed after
 * each change, which makes this much slower than the ordinary path.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "access/xact.h"
#include "nodes/makefuncs.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "apply_private.h"

char *
mtm_error_text(const ErrorData *error)
{
	return psprintf("%s%s%s", error->message ? error->message : "unknown error",
					error->detail ? ": " : "", error->detail ? error->detail : "");
}

/* arg: the change, or NULL for the checks at the end of the entry */
static void
run_step(void *arg)
{
	PushActiveSnapshot(GetLatestSnapshot());
	if (arg != NULL)
		(void) mtm_apply_change(arg, NULL, NULL);
	else
		mtm_rows_end_entry();
	mtm_tables_close_all();
	PopActiveSnapshot();
	CommandCounterIncrement();
}

static ErrorData *
attempt_step(const MtmChange *change)
{
	ErrorData  *error;

	Assert(mtm_replay_mode.quarantined);
	mtm_tables_begin_batch(mtm_change_context);
	error = mtm_attempt(run_step, unconstify(MtmChange *, change));
	mtm_tables_forget();
	mtm_apply_position.nspname = mtm_apply_position.relname = NULL;
	mtm_applier_step = false;
	debug_query_string = NULL;
	return error;
}

static const char *
describe(const MtmChange *change)
{
	StringInfoData text;

	switch (change->kind)
	{
		case MTM_CHANGE_INSERT:
			return "INSERT";
		case MTM_CHANGE_UPDATE:
			return "UPDATE";
		case MTM_CHANGE_DELETE:
			return "DELETE";
		case MTM_CHANGE_LOCK:
			return "row lock";
		case MTM_CHANGE_REPAIR:
			return "repair";
		case MTM_CHANGE_DDL:
			return psprintf("statement \"%s\"", change->query);
		case MTM_CHANGE_LARGE_OBJECT:
			return psprintf("change of large object %u", change->object);
		case MTM_CHANGE_TRUNCATE:
			initStringInfo(&text);
			for (int i = 0; i < change->n_truncate; i++)
				appendStringInfo(&text, "%s %s", i == 0 ? "TRUNCATE" : ",",
								 quote_qualified_identifier(change->truncate[i]->nspname, change->truncate[i]->relname));
			return text.data;
		default:
			return "change";
	}
}

void
mtm_skip_record(MtmDifferenceKind kind, const MtmChange *change, const char *outcome, const ErrorData *error)
{
	Relation	rel = NULL;

	if (change->rel != NULL)
		rel = relation_openrv_extended(makeRangeVar(pstrdup(change->rel->nspname), pstrdup(change->rel->relname), -1),
									   AccessShareLock, true);
	mtm_difference_keep(kind, rel, NULL, change,
						psprintf("%s was %s: %s", describe(change), outcome, mtm_error_text(error)));
	if (rel != NULL)
		relation_close(rel, NoLock);
}

int
mtm_skip_apply_change(const MtmChange *change, MemoryContext context, MtmTwoPhase *two_phase)
{
	ErrorData  *error;

	/* without its PREPARE record, a transaction would be committed */
	if (change->kind == MTM_CHANGE_PREPARE || change->kind == MTM_CHANGE_FINISH)
		return mtm_apply_change(change, context, two_phase);

	error = attempt_step(change);
	if (error != NULL)
		mtm_skip_record(MTM_DIFFERENCE_SKIPPED, change, "skipped", error);
	return error == NULL && change->rel != NULL && change->kind != MTM_CHANGE_LOCK;
}

void
mtm_skip_end_entry(void)
{
	ErrorData  *error = attempt_step(NULL);

	if (error != NULL)
		mtm_difference_keep(MTM_DIFFERENCE_SKIPPED, NULL, NULL, NULL,
							psprintf("the check of deferred constraints was skipped: %s", mtm_error_text(error)));
}

void
mtm_skip_entry(uint64 index, const char *error)
{
	const MtmTwoPhase commit = {0};

	SetCurrentStatementStartTimestamp();
	StartTransactionCommand();
	PushActiveSnapshot(GetLatestSnapshot());
	mtm_replay_mode.quarantined = true;
	mtm_apply_position.index = index;
	mtm_difference_keep(MTM_DIFFERENCE_SKIPPED, NULL, NULL, NULL, psprintf("the whole log entry was skipped: %s", error));
	mtm_apply_position.index = 0;
	PopActiveSnapshot();
	mtm_apply_commit(index, GetCurrentTimestamp(), &commit, false);
}
