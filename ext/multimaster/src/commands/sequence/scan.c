/*-------------------------------------------------------------------------
 *
 * scan.c
 *		SELECT from a sequence: a custom scan that returns the position of readers.c.
 *
 * The planner gets here after it has expanded views and inlined functions.  The sequence stays
 * in the range table, so privileges, locks and plan invalidation work as for any scan.  The plan
 * does not depend on whether the server is a member of a cluster.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "executor/executor.h"
#include "nodes/extensible.h"
#include "optimizer/pathnode.h"
#include "optimizer/restrictinfo.h"
#include "utils/lsyscache.h"

#include "sequence_private.h"

#define SCAN_NAME	"multimaster sequence"

typedef struct SequenceScan
{
	CustomScanState base;
	bool		done;
} SequenceScan;

/* ---- execution ---- */

static void
begin_scan(CustomScanState *node, EState *estate, int eflags)
{
	ScanState  *scan = &node->ss;

	/* the default slot has no system columns, and expressions are built for one type of slot */
	ExecInitScanTupleSlot(estate, scan, RelationGetDescr(scan->ss_currentRelation), &TTSOpsHeapTuple);
	scan->ps.subPlan = NIL;
	ExecAssignScanProjectionInfo(scan);
	scan->ps.qual = ExecInitQual(scan->ps.plan->qual, &scan->ps);
}

static TupleTableSlot *
next_row(ScanState *scan)
{
	Relation	rel = scan->ss_currentRelation;
	MtmSequencePage page;
	MemoryContext old;
	HeapTuple	tuple;

	if (((SequenceScan *) scan)->done)
		return ExecClearTuple(scan->ss_ScanTupleSlot);
	((SequenceScan *) scan)->done = true;

	old = MemoryContextSwitchTo(scan->ps.ps_ExprContext->ecxt_per_tuple_memory);
	page = mtm_sequence_shown(RelationGetRelid(rel));
	MemoryContextSwitchTo(old);
	tuple = mtm_sequence_read_tuple(rel);
	memcpy(GETSTRUCT(tuple), &page, MTM_SEQUENCE_PAGE_BYTES);
	return ExecStoreHeapTuple(tuple, scan->ss_ScanTupleSlot, true);
}

static bool
recheck_row(ScanState *scan, TupleTableSlot *slot)
{
	return true;
}

static TupleTableSlot *
execute_scan(CustomScanState *node)
{
	return ExecScan(&node->ss, next_row, recheck_row);
}

static void
restart_scan(CustomScanState *node)
{
	((SequenceScan *) node)->done = false;
	ExecScanReScan(&node->ss);
}

static void
end_scan(CustomScanState *node)
{
}

static Node *
create_state(CustomScan *plan)
{
	static const CustomExecMethods methods = {
		.CustomName = SCAN_NAME,
		.BeginCustomScan = begin_scan,
		.ExecCustomScan = execute_scan,
		.EndCustomScan = end_scan,
		.ReScanCustomScan = restart_scan
	};
	SequenceScan *scan = (SequenceScan *) newNode(sizeof(SequenceScan), T_CustomScanState);

	scan->base.methods = &methods;
	return (Node *) scan;
}

/* ---- planning ---- */

static Plan *
create_scan(PlannerInfo *root, RelOptInfo *rel, CustomPath *path, List *tlist, List *clauses, List *children)
{
	static const CustomScanMethods methods = {.CustomName = SCAN_NAME,.CreateCustomScanState = create_state};
	CustomScan *plan = makeNode(CustomScan);

	plan->scan.scanrelid = rel->relid;
	plan->scan.plan.targetlist = tlist;
	plan->scan.plan.qual = extract_actual_clauses(clauses, false);
	plan->flags = path->flags;
	plan->methods = &methods;
	return &plan->scan.plan;
}

void
mtm_sequence_paths(PlannerInfo *root, RelOptInfo *rel, const RangeTblEntry *rte)
{
	static const CustomPathMethods methods = {.CustomName = SCAN_NAME,.PlanCustomPath = create_scan};
	CustomPath *path;

	if (rte->rtekind != RTE_RELATION || IS_DUMMY_REL(rel) || get_rel_persistence(rte->relid) != RELPERSISTENCE_PERMANENT)
		return;

	/* a parallel worker does not know which sequences its transaction has restarted */
	rel->consider_parallel = false;
	path = makeNode(CustomPath);
	path->path = *create_seqscan_path(root, rel, rel->lateral_relids, 0);
	path->path.type = T_CustomPath;
	path->path.pathtype = T_CustomScan;
	path->flags = CUSTOMPATH_SUPPORT_PROJECTION;
	path->methods = &methods;
	rel->pathlist = list_make1(path);
	rel->partial_pathlist = NIL;
}
