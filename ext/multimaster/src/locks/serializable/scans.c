/*-------------------------------------------------------------------------
 *
 * scans.c
 *		Notices the reads of a SERIALIZABLE transaction (S1).
 *
 * The callbacks of heap (in heap_hooks.c) and B-tree are wrapped, which also covers COPY, ON CONFLICT and C code.
 * The plan is consulted for reads that pass neither in this process.  README.md has the list.
 * The B-tree wrappers also pass ON CONFLICT to ../rows/upsert.c, and searches for a free name to ../tables/generated_names.c.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/nbtree.h"
#include "access/tableam.h"
#include "catalog/pg_am.h"
#include "catalog/pg_class.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "utils/fmgroids.h"
#include "utils/fmgrprotos.h"
#include "utils/snapmgr.h"

#include "base/compat/patch.h"
#include "base/compat/tree_walkers.h"
#include "locks/rows/row_wait.h"
#include "locks/tables/table_lock.h"
#include "serial_private.h"

/* The table of a B-tree scan that has begun, but has not got its keys yet */
static Oid	awaits_keys = InvalidOid;

/* The last row that a uniqueness check found is too new for the transaction's snapshot */
static bool found_concurrent_row = false;

static void
read_whole_table(Oid relid)
{
	uint64		table = mtm_serial_before_read(relid);

	if (table != 0)
		mtm_serial_note_read(&(struct box) {.table = table});
}

/* ---- heap ---- */

void
mtm_serial_table_scan(Relation relation, uint32 flags)
{
	/* sequences are not tracked, and commands/sequence reads them under a lightweight lock */
	if (!(flags & (SO_TYPE_BITMAPSCAN | SO_TYPE_ANALYZE)) && relation->rd_rel->relkind != RELKIND_SEQUENCE)
		read_whole_table(RelationGetRelid(relation));
}

/* Called for every index scan.  A uniqueness check also calls it, under a buffer lock; see insert_and_note(). */
void
mtm_serial_index_scan(Relation relation)
{
	bool		is_btree = awaits_keys == RelationGetRelid(relation);

	awaits_keys = InvalidOid;
	if (!is_btree && InterruptHoldoffCount == 0)
		read_whole_table(RelationGetRelid(relation));
}

void
mtm_serial_dirty_read(TupleTableSlot *row)
{
	TransactionId xmin;

	if (!FirstSnapshotSet)
		return;
	xmin = HeapTupleHeaderGetXmin(ExecFetchSlotHeapTuple(row, false, NULL)->t_data);
	found_concurrent_row = !TransactionIdIsCurrentTransactionId(xmin) && XidInMVCCSnapshot(xmin, GetTransactionSnapshot());
}

/* ---- B-tree ---- */

static pg_attribute_hot IndexScanDesc
btree_begin_scan(Relation index, int n_keys, int n_order)
{
	IndexScanDesc scan = btbeginscan(index, n_keys, n_order);

	if (unlikely(IsolationIsSerializable()))
		awaits_keys = index->rd_index->indrelid;
	return scan;
}

static pg_attribute_hot void
btree_rescan(IndexScanDesc scan, ScanKey keys, int n_keys, ScanKey order, int n_order)
{
	if (unlikely(RelationGetRelid(scan->indexRelation) == ClassNameNspIndexId) && scan->xs_snapshot->snapshot_type == SNAPSHOT_DIRTY)
		mtm_generated_name_scan(scan, keys);
	/* Without keys it repeats the last scan.  The planner looks for extreme values with a special snapshot. */
	if (unlikely(IsolationIsSerializable()) && (keys != NULL || scan->numberOfKeys == 0) &&
		scan->xs_snapshot->snapshot_type != SNAPSHOT_NON_VACUUMABLE)
	{
		/* locks/rows looks for a duplicate only in order to wait for it */
		uint64		table = scan->xs_snapshot == SnapshotSelf ? 0 : mtm_serial_before_read(scan->indexRelation->rd_index->indrelid);

		awaits_keys = InvalidOid;
		if (table != 0)
			mtm_serial_note_btree_scan(table, scan->indexRelation, keys, scan->numberOfKeys);
	}
	btrescan(scan, keys, n_keys, order, n_order);
}

/*
 * A duplicate key is a read, since the error may be caught.  If the transaction has looked for
 * the key before and could not see it, no serial order explains the error.
 */
static void
on_insert_error(void *key)
{
	if (geterrcode() != ERRCODE_UNIQUE_VIOLATION)
		return;
	if (found_concurrent_row && mtm_serial_has_read(key))
	{
		errcode(ERRCODE_T_R_SERIALIZATION_FAILURE);
		errmsg("could not serialize access due to read/write dependencies among transactions");
		errhint("The transaction might succeed if retried.");
	}
	mtm_serial_note_read(key);
}

static bool
insert_and_note(Relation index, Datum *values, bool *isnull, ItemPointer tid, Relation heap, IndexUniqueCheck check,
				bool unchanged, struct IndexInfo *info)
{
	ErrorContextCallback callback;
	struct box	key;
	uint64		table = 0;
	bool		result;

	if (unlikely(IsolationIsSerializable()) && check != UNIQUE_CHECK_NO)
		table = mtm_serial_before_read(RelationGetRelid(heap));
	if (table == 0)
		return btinsert(index, values, isnull, tid, heap, check, unchanged, info);
	key = mtm_index_entry_box(table, index, values, isnull);
	found_concurrent_row = false;
	callback = (ErrorContextCallback) {.previous = error_context_stack,.callback = on_insert_error,.arg = &key};
	error_context_stack = &callback;
	result = btinsert(index, values, isnull, tid, heap, check, unchanged, info);
	error_context_stack = callback.previous;
	/* after ROLLBACK TO, no certification key would tell that the value was found to be free */
	if (IsSubTransaction() && key.n > 0)
		mtm_serial_note_read(&key);
	return result;
}

static bool
btree_insert(Relation index, Datum *values, bool *isnull, ItemPointer tid, Relation heap, IndexUniqueCheck check,
			 bool unchanged, struct IndexInfo *info)
{
	bool		unique;

	if (check == UNIQUE_CHECK_YES && mtm_upsert_postpone(heap, tid, index, values, isnull, info))
		return true;
	unique = insert_and_note(index, values, isnull, tid, heap, check, unchanged, info);
	if (check == UNIQUE_CHECK_PARTIAL && !unique && index->rd_index->indimmediate)
		mtm_upsert_note_conflict(heap, tid);
	return unique;
}

static Datum
btree_handler(PG_FUNCTION_ARGS)
{
	IndexAmRoutine *routine = (IndexAmRoutine *) DatumGetPointer(bthandler(fcinfo));

	routine->ambeginscan = btree_begin_scan;
	routine->amrescan = btree_rescan;
	routine->aminsert = btree_insert;
	PG_RETURN_POINTER(routine);
}

/* ---- plans ---- */

static bool
note_unwrapped_scans(PlanState *node, void *context)
{
	if (IsA(node, BitmapIndexScanState))
	{
		Relation	index = ((BitmapIndexScanState *) node)->biss_RelationDesc;

		if (index->rd_indam->amrescan != btree_rescan)
			read_whole_table(index->rd_index->indrelid);
	}
	else if (IsA(node, CustomScanState))
		*(bool *) context = true;
	return planstate_tree_walker(node, note_unwrapped_scans, context);
}

void
mtm_serial_executor_started(QueryDesc *query, int eflags)
{
	const PlannedStmt *plan = query->plannedstmt;
	bool		opaque = plan->parallelModeNeeded;
	ListCell   *cell;

	/* a bitmap scan may never get its keys */
	awaits_keys = InvalidOid;
	if ((eflags & EXEC_FLAG_EXPLAIN_ONLY) || !mtm_serial_is_active())
		return;
	(void) note_unwrapped_scans(query->planstate, &opaque);
	foreach(cell, query->estate->es_subplanstates)
	{
		if (lfirst(cell) != NULL)
			(void) note_unwrapped_scans(lfirst(cell), &opaque);
	}
	foreach(cell, plan->rtable)
	{
		const RangeTblEntry *entry = lfirst(cell);

		/* a partitioned table has no rows, but is marked when it gains or loses a partition */
		if (entry->rtekind == RTE_RELATION && (opaque || entry->relkind == RELKIND_PARTITIONED_TABLE))
			read_whole_table(entry->relid);
	}
	/* the plan depends on user-defined functions, which can read any table in a worker */
	if (plan->parallelModeNeeded && plan->invalItems != NIL)
		mtm_serial_note_read(&(struct box) {.table = BOX_ALL_TABLES});
}

void
mtm_serial_scans_init(void)
{
	mtm_patch_builtin(F_BTHANDLER, bthandler, btree_handler);
}
