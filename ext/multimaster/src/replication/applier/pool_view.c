/*-------------------------------------------------------------------------
 *
 * pool_view.c
 *		The function behind the view mtm.apply_workers.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "storage/proc.h"
#include "utils/wait_event.h"

#include "parallel_private.h"

#define WAIT_CLASS_MASK		0xFF000000U

PG_FUNCTION_INFO_V1(mtm_get_apply_workers);

static void
show_task(MtmRow *row, const MtmWorkerStatus *status)
{
	static const char *const wait_names[] = {
		[MTM_WAIT_DEPENDENCY] = "dependency", [MTM_WAIT_COMMIT_ORDER] = "commit order", [MTM_WAIT_ORIGIN] = "origin"
	};

	mtm_row_text(row, "task", status->task == MTM_TASK_RUN ? "transactions" : "large transaction");
	mtm_row_bigint(row, "first_index", (int64) status->first);
	if (status->task == MTM_TASK_RUN)
		mtm_row_bigint(row, "last_index", (int64) status->last);
	if ((ProcGlobal->allProcs[status->procno].wait_event_info & WAIT_CLASS_MASK) == PG_WAIT_LOCK)
		mtm_row_text(row, "waits_for", "lock");
	else if (status->wait != MTM_WAIT_NOTHING)
		mtm_row_text(row, "waits_for", wait_names[status->wait]);
	if (status->awaited != 0)
		mtm_row_bigint(row, "awaited_index", (int64) status->awaited);
}

Datum
mtm_get_apply_workers(PG_FUNCTION_ARGS)
{
	MtmRow		row;

	mtm_require_loaded();
	mtm_rows_begin(&row, fcinfo);
	for (int i = 0; i < mtm_pool_size(); i++)
	{
		const MtmWorkerStatus status = mtm_pool_status(mtm_pool_worker(i));

		if (status.pid == 0)
			continue;
		mtm_row_int(&row, "pid", status.pid);
		if (status.task == MTM_TASK_RUN || status.task == MTM_TASK_LARGE)
			show_task(&row, &status);
		else
			mtm_row_text(&row, "task", "idle");
		mtm_row_bigint(&row, "transactions", (int64) status.transactions);
		mtm_row_bigint(&row, "commits", (int64) status.commits);
		mtm_row_bigint(&row, "rollbacks", (int64) status.rollbacks);
		mtm_rows_add(&row);
	}
	return (Datum) 0;
}
