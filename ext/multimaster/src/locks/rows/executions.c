/*-------------------------------------------------------------------------
 *
 * executions.c
 *		Recognizes bulk statements and upserts, so that they need fewer lock requests.
 *
 * The table access method is not told which statement calls it.  We identify an execution by its
 * memory context, so each statement of a function, trigger or pipeline counts separately.  The end of
 * that context tells us that the statement is over, even after an error.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "executor/executor.h"
#include "lib/ilist.h"

#include "locks/manager/lock.h"
#include "row_wait.h"

/* A loan costs about two round trips and delays the other nodes, so it does not pay for fewer rows */
#define BULK_ROWS		4
#define COUNTED_TABLES	16

typedef struct Execution
{
	dlist_node	link;
	MemoryContext context;
	MemoryContextCallback at_end;
	EState	   *estate;			/* NULL if not known */
	bool		is_bulk;
	TimestampTz counted_since;
	uint8		asked[COUNTED_TABLES];	/* rows that have needed a request, by hash of the table */
} Execution;

static dlist_head executions = DLIST_STATIC_INIT(executions);

static void
end_execution(void *arg)
{
	Execution  *execution = arg;

	dlist_delete(&execution->link);
	if (execution->is_bulk)
		mtm_claims_return_loans();
}

static Execution *
execution_of(MemoryContext context)
{
	Execution  *execution;
	dlist_iter	iter;

	dlist_foreach(iter, &executions)
	{
		execution = dlist_container(Execution, link, iter.cur);
		if (execution->context == context)
			return execution;
	}
	execution = MemoryContextAlloc(context, sizeof(*execution));
	*execution = (Execution) {.context = context,.at_end = {.func = end_execution,.arg = execution}};
	MemoryContextRegisterResetCallback(context, &execution->at_end);
	dlist_push_head(&executions, &execution->link);
	return execution;
}

bool
mtm_execution_is_bulk(MemoryContext context, uint64 table, int n_rows)
{
	Execution  *execution = execution_of(context);

	/* each FETCH from a cursor counts separately */
	if (execution->counted_since != GetCurrentStatementStartTimestamp())
		memset(execution->asked, 0, sizeof(execution->asked));
	execution->counted_since = GetCurrentStatementStartTimestamp();
	if (execution->asked[table % COUNTED_TABLES] + n_rows < BULK_ROWS)
		return false;
	execution->is_bulk = true;
	return true;
}

void
mtm_execution_count_row(MemoryContext context, uint64 table)
{
	uint8	   *asked = &execution_of(context)->asked[table % COUNTED_TABLES];

	*asked = Min(*asked + 1, BULK_ROWS);
}

void
mtm_row_wait_executor_started(EState *estate)
{
	execution_of(estate->es_query_cxt)->estate = estate;
}

LockTupleMode
mtm_execution_conflict_mode(MemoryContext context, Relation relation)
{
	EState	   *estate = execution_of(context)->estate;
	ResultRelInfo *target = NULL;
	ListCell   *lc;

	if (estate == NULL)
		return LockTupleShare;
	foreach(lc, list_concat_copy(estate->es_opened_result_relations, estate->es_tuple_routing_result_relations))
	{
		ResultRelInfo *info = lfirst(lc);

		if (info->ri_RelationDesc != relation)
			continue;
		/* we cannot tell which part of a WITH query is running */
		if (target != NULL)
			return LockTupleShare;
		target = info;
	}
	/* only DO UPDATE has that state */
	return target != NULL && target->ri_onConflict != NULL ? ExecUpdateLockMode(estate, target) : LockTupleShare;
}
