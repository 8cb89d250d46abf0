/*-------------------------------------------------------------------------
 *
 * in_order.c
 *		Builds an index in the applier, at the log entry that makes it valid.
 *
 * A node that missed a concurrent build cannot repeat it.  That would wait for the table's prepared transactions,
 * which end later in the log.  It runs a plain REINDEX beside them instead, and indexes both the rows that they have added and those
 * that they have removed, so that the index is right however they end.
 *
 * The versions in a HOT chain of such a transaction have the same index values, because the origin has waited for all writers
 * that did not know the index.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "catalog/index.h"
#include "miscadmin.h"
#include "storage/lock.h"
#include "utils/guc.h"
#include "utils/rel.h"

#include "base/compat/index.h"
#include "base/user_code/shield.h"
#include "locks/manager/lock.h"
#include "concurrent_private.h"

typedef struct Filter
{
	IndexBuildCallback callback;
	void	   *state;
	BlockNumber block;
	bool		indexed[MaxHeapTuplesPerPage + 1];	/* by offset in that block */
} Filter;

Oid			mtm_in_order_beside_writers = InvalidOid;

static void
put_row(Relation index, ItemPointer tid, Datum *values, bool *isnull, bool alive, void *arg)
{
	Filter	   *filter = arg;

	if (ItemPointerGetBlockNumber(tid) != filter->block)
		memset(filter->indexed, 0, sizeof(filter->indexed));
	filter->block = ItemPointerGetBlockNumber(tid);
	/* several versions of a HOT chain come with the TID of its root */
	if (filter->indexed[ItemPointerGetOffsetNumber(tid)])
		return;
	filter->indexed[ItemPointerGetOffsetNumber(tid)] = true;
	/* No check for duplicates: a row that a prepared transaction has inserted and deleted counts as alive. */
	filter->callback(index, tid, values, isnull, false, filter->state);
}

double
mtm_in_order_scan(const TableAmRoutine *heap, Relation table, Relation index, IndexInfo *info, IndexBuildCallback callback, void *state)
{
	Filter		filter = {callback, state};
	const bool	unique = info->ii_Unique;
	double		rows;

	Assert(info->ii_ParallelWorkers == 0);
	/* the "anyvisible" mode waits for no transaction, but does not allow a unique index */
	info->ii_Unique = false;
	rows = heap->index_build_range_scan(table, index, info, false, true, true, 0, InvalidBlockNumber, put_row, &filter, NULL);
	info->ii_Unique = unique;
	return rows;
}

/* Does a lock that we have passed conflict with this mode? */
static bool
has_passed(Oid relid, LOCKMODE mode)
{
	LOCKTAG		tag;
	int			n;

	SET_LOCKTAG_RELATION(tag, MyDatabaseId, relid);
	pfree(GetLockConflicts(&tag, mode, &n));
	return n > 0;
}

static void
set_for_step(const char *name, int value)
{
	(void) set_config_option(name, psprintf("%d", value), PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
}

static void
reindex(void *arg)
{
	const Oid	index = *(Oid *) arg;
	const bool	has_writers = has_passed(IndexGetRelation(index, false), ShareLock);

	/* parallel workers would wait for these locks */
	if (has_writers || has_passed(index, AccessExclusiveLock))
		set_for_step("max_parallel_maintenance_workers", 0);
	if (has_writers && mtm_index_form(index)->indisunique)
	{
		mtm_unique_verify(index);
		/* this limits the sort of the rows that are not checked */
		set_for_step("work_mem", maintenance_work_mem);
	}
	mtm_in_order_beside_writers = has_writers ? index : InvalidOid;
	PG_TRY();
	{
		mtm_reindex_index(index);
	}
	PG_FINALLY();
	{
		mtm_in_order_beside_writers = InvalidOid;
	}
	PG_END_TRY();
}

void
mtm_in_order_build(Oid index)
{
	const Form_pg_index form = mtm_index_form(index);
	ErrorData  *error;

	mtm_extra_lock(form->indrelid, ShareLock);
	mtm_extra_lock(index, AccessExclusiveLock);
	error = mtm_attempt(reindex, &index);
	if (error == NULL)
		return;
	/* the other nodes enforce it from now on, so this one must not accept writes without it */
	if (form->indisunique)
		ReThrowError(error);
	mtm_failure_report_index(index, error);
}
