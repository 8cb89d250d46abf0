/*-------------------------------------------------------------------------
 *
 * in_order.c
 *		Builds an index in the applier, at the log entry that makes it valid.
 *
 * A node that missed a concurrent build goes through the same phases with the same locks, but must not wait for transactions
 * that end later in the log.  It aborts the running ones.  Of the prepared ones, it indexes both the rows that they have added and those
 * that they have removed, so that the index is right however they end.
 *
 * The index must be committed as ready before it is validated.  So the entry fails, the applier fills the index in a
 * transaction of its own, and the retry validates it.
 *
 * The versions in a HOT chain of a prepared transaction have the same index values, because the origin has waited for all writers
 * that did not know the index.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/index.h"
#include "catalog/indexing.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "storage/procarray.h"
#include "utils/guc.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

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

/* What the attempts at an entry hand to each other; in TopMemoryContext */
static struct
{
	int64		id;				/* of the row in mtm.builds */
	bool		wants_fill;
	List	   *covered;		/* XIDs of the prepared transactions whose rows are in the index */
	ErrorData  *error;			/* of the fill, in a context of its own */
}			missed;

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

	Assert(info->ii_ParallelWorkers == 0 && info->ii_Concurrent);
	/* the "anyvisible" mode waits for no transaction, but does not allow a unique index or an MVCC snapshot */
	info->ii_Unique = info->ii_Concurrent = false;
	rows = heap->index_build_range_scan(table, index, info, false, true, true, 0, InvalidBlockNumber, put_row, &filter, NULL);
	info->ii_Unique = unique;
	info->ii_Concurrent = true;
	return rows;
}

static void
set_flags(Oid index, bool ready, bool check_xmin)
{
	Relation	catalog = table_open(IndexRelationId, RowExclusiveLock);
	HeapTuple	tuple = SearchSysCacheCopy1(INDEXRELID, ObjectIdGetDatum(index));
	Form_pg_index form = (Form_pg_index) GETSTRUCT(tuple);

	form->indisready = ready;
	form->indcheckxmin = check_xmin;
	CatalogTupleUpdate(catalog, &tuple->t_self, tuple);
	CacheInvalidateRelcacheByRelid(form->indrelid);
	table_close(catalog, RowExclusiveLock);
	CommandCounterIncrement();
}

static void
set_local(const char *name, int value)
{
	(void) set_config_option(name, psprintf("%d", value), PGC_USERSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
}

/* Returns missed.covered.  If the builder has filled it without them, this only takes that back, and the next attempt comes here again. */
static List *
fill(const MtmBuild *build)
{
	const Oid	index = build->relation;
	const Oid	table = IndexGetRelation(index, false);
	List	   *prepared;

	LockRelationOid(table, ShareUpdateExclusiveLock);
	mtm_queue_set_state(build->id, MTM_STATE_RUNNING, NULL);
	if (mtm_index_form(index)->indisready)
	{
		set_flags(index, false, false);
		return NIL;
	}
	mtm_end_old_lockers(table, ShareLock);
	prepared = mtm_index_prepared_writers(table);
	mtm_build_use_settings(build, GUC_ACTION_LOCAL);
	if (prepared != NIL)
	{
		if (mtm_index_form(index)->indisunique)
			mtm_unique_verify(index);
		/* this limits the sort of the rows that are not checked */
		set_local("work_mem", maintenance_work_mem);
		set_local("max_parallel_maintenance_workers", 0);
		mtm_in_order_beside_writers = index;
	}
	mtm_phases_fill(table, index);
	return prepared;
}

void
mtm_in_order_before_retry(bool alone)
{
	MemoryContext context = CurrentMemoryContext;
	const bool	wanted = missed.wants_fill;

	Assert(!IsTransactionState());
	missed.wants_fill = false;
	if (!wanted || !alone)
		return;
	PG_TRY();
	{
		MtmBuild	build;
		List	   *covered;

		StartTransactionCommand();
		PushActiveSnapshot(GetTransactionSnapshot());
		covered = mtm_queue_get(missed.id, &build) ? fill(&build) : NIL;
		PopActiveSnapshot();
		MemoryContextSwitchTo(TopMemoryContext);
		covered = list_copy(covered);
		CommitTransactionCommand();
		missed.covered = covered;
	}
	PG_CATCH();
	{
		MemoryContextSwitchTo(AllocSetContextCreate(TopMemoryContext, "index fill error", ALLOCSET_SMALL_SIZES));
		missed.error = CopyErrorData();
		FlushErrorState();
		LWLockReleaseAll();
		AbortOutOfAnyTransaction();
	}
	PG_END_TRY();
	mtm_in_order_beside_writers = InvalidOid;
	MemoryContextSwitchTo(context);
}

static void
validate(void *arg)
{
	const Form_pg_index form = arg;
	int			old_snapshots;

	PushActiveSnapshot(GetLatestSnapshot());
	validate_index(form->indrelid, form->indexrelid, GetActiveSnapshot());
	/* they may see rows that the index lacks, and cannot be waited for */
	(void) GetCurrentVirtualXIDs(GetActiveSnapshot()->xmin, true, false, PROC_IS_AUTOVACUUM | PROC_IN_VACUUM, &old_snapshots);
	set_flags(form->indexrelid, true, old_snapshots > 0);
	PopActiveSnapshot();
}

bool
mtm_in_order_complete(const MtmBuild *build, Oid table)
{
	const bool	built = strcmp(build->state, MTM_STATE_BUILT) == 0;
	Form_pg_index form = mtm_index_form(build->relation);
	ErrorData  *error = missed.error;

	/* it may be thrown, so the end of the transaction frees it */
	if (error != NULL)
		MemoryContextSetParent(error->assoc_context, TopTransactionContext);
	missed.error = NULL;
	if (missed.id != build->id)
	{
		if (built && form->indisready && mtm_index_failure(build->relation) == NULL)
			return true;
		list_free(missed.covered);
		missed.covered = NIL;
		missed.id = build->id;
		error = NULL;
	}
	if (error == NULL)
	{
		LockRelationOid(table, ShareUpdateExclusiveLock);
		form = mtm_index_form(build->relation);
		mtm_end_old_lockers(table, ShareLock);
		if (!form->indisready || list_difference_oid(mtm_index_prepared_writers(table), missed.covered) != NIL)
		{
			/* until it commits, the origin relies on a node that has reported "built" to reject duplicates */
			missed.wants_fill = !(built && form->indisunique && mtm_am_early_applier);
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_IN_USE),
					 errmsg("index \"%s\" must first be built on this node", get_rel_name(build->relation))));
		}
		error = mtm_attempt(validate, form);
	}
	if (error == NULL)
		return true;
	/* the other nodes enforce a unique index from now on, so this one must not accept writes without it */
	if (form->indisunique || mtm_error_is_transient(error->sqlerrcode))
		ReThrowError(error);
	mtm_failure_report_index(build->relation, error);
	return false;
}
