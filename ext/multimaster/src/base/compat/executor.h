/*-------------------------------------------------------------------------
 *
 * executor.h
 *		Executor functions, for a table that is written to without a plan.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_EXECUTOR_H
#define MTM_COMPAT_EXECUTOR_H

#include "commands/trigger.h"
#include "executor/executor.h"
#include "nodes/parsenodes.h"
#include "parser/parse_relation.h"
#include "rewrite/rewriteHandler.h"

#include "table_am.h"

/* Of ExecutorRun() and its hook */
#if PG_VERSION_NUM >= 180000
#define MTM_EXECUTOR_RUN_PARAMETERS QueryDesc *query, ScanDirection direction, uint64 count
#define MTM_EXECUTOR_RUN_ARGUMENTS query, direction, count
#else
#define MTM_EXECUTOR_RUN_PARAMETERS \
	QueryDesc *query, ScanDirection direction, uint64 count, bool once
#define MTM_EXECUTOR_RUN_ARGUMENTS query, direction, count, once
#endif

/* The one table, of which these columns may get new values */
static inline void
mtm_init_range_table(EState *estate, RangeTblEntry *rte, Bitmapset *updated)
{
#if PG_VERSION_NUM >= 160000
	List	   *permissions = NIL;

	addRTEPermissionInfo(&permissions, rte)->updatedCols = updated;
#if PG_VERSION_NUM >= 180000
	ExecInitRangeTable(estate, list_make1(rte), permissions, bms_make_singleton(1));
#else
	ExecInitRangeTable(estate, list_make1(rte), permissions);
#endif
#else
	rte->updatedCols = updated;
	ExecInitRangeTable(estate, list_make1(rte));
#endif
}

/* lenient: what not_enforced lists is filled without an error, and returned */
static inline List *
mtm_insert_index_tuples(ResultRelInfo *relinfo, TupleTableSlot *slot, EState *estate, bool update,
						bool lenient, List *not_enforced, bool only_summarizing)
{
	bool		duplicate;

#if PG_VERSION_NUM >= 160000
	return ExecInsertIndexTuples(relinfo, slot, estate, update, lenient, &duplicate,
								 not_enforced, only_summarizing);
#else
	return ExecInsertIndexTuples(relinfo, slot, estate, update, lenient, &duplicate,
								 not_enforced);
#endif
}

/* Is there no other row with the values that slot has in this index?  Waits for those that
 * are being written.  self: the row that slot replaces, or NULL; *other may be that one. */
static inline bool
mtm_is_unique(ResultRelInfo *relinfo, TupleTableSlot *slot, EState *estate, Oid index, ItemPointer self,
			  ItemPointer other)
{
	List	   *indexes = list_make1_oid(index);
	bool		unique;

#if PG_VERSION_NUM >= 180000
	ItemPointerData none;

	ItemPointerSetInvalid(&none);
	unique = ExecCheckIndexConstraints(relinfo, slot, estate, other, self ? self : &none, indexes);
#else
	unique = ExecCheckIndexConstraints(relinfo, slot, estate, other, indexes) ||
		(self != NULL && ItemPointerEquals(self, other));
#endif
	list_free(indexes);
	return unique;
}

/* The WHEN condition of a trigger that has one */
static inline Node *
mtm_trigger_condition(const Trigger *trigger, Relation rel)
{
	Node	   *condition = stringToNode(trigger->tgqual);

#if PG_VERSION_NUM >= 180000
	for (int varno = PRS2_OLD_VARNO; varno <= PRS2_NEW_VARNO; varno++)
		condition = expand_generated_columns_in_expr(condition, rel, varno);
#endif
	return condition;
}

/* Is this MergeAction a WHEN MATCHED clause? */
#if PG_VERSION_NUM >= 170000
#define mtm_is_when_matched(action)	((action)->matchKind == MERGE_WHEN_MATCHED)
#else
#define mtm_is_when_matched(action)	((action)->matched)
#endif

#endif							/* MTM_COMPAT_EXECUTOR_H */
