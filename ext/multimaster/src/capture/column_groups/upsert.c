/*-------------------------------------------------------------------------
 *
 * upsert.c
 *		Recognizes upserts, and what they add to a delta column (core/merge/columns.h, C3).
 *
 * If two nodes insert the same row with INSERT ... ON CONFLICT or MERGE, a single server would
 * have run the UPDATE branch for one of them.  So that branch tells how much of the inserted
 * value is an increment:
 *
 *	 SET n = n + 1, n - $1		that constant or parameter
 *	 SET n = n + anything else	all of it, as is right for excluded.n
 *	 anything else, or none		nothing, so that an opening balance is not counted twice
 *
 * The branch is inspected and never executed, because it could fail or have side effects.
 *
 * The table access method is not told which statement inserts a row.  We find it by the slot's
 * memory context, which is the statement's.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "catalog/partition.h"
#include "catalog/pg_type.h"
#include "executor/executor.h"
#include "lib/ilist.h"
#include "miscadmin.h"
#include "utils/fmgrprotos.h"
#include "utils/lsyscache.h"
#include "utils/numeric.h"

#include "base/compat/executor.h"
#include "columns.h"

/* A running statement that contains an upsert */
typedef struct Statement
{
	dlist_node	link;
	MemoryContextCallback at_end;
	EState	   *estate;
	List	   *inserters;		/* ModifyTable nodes that may insert rows */
} Statement;

/* An expression that is assigned to a column, as a sum of terms */
typedef struct Sum
{
	AttrNumber	attnum;
	ParamListInfo params;
	int			own_terms;		/* how often the column's old value is added */
	Numeric		rest;			/* the other terms, or NULL if one is not known */
} Sum;

static dlist_head statements = DLIST_STATIC_INIT(statements);

/* ---- statements ---- */

/* Moving a row to another partition also inserts it */
static bool
is_upsert(const ModifyTable *plan)
{
	return plan->onConflictAction != ONCONFLICT_NONE || (plan->operation == CMD_MERGE && !plan->partColsUpdated);
}

static void
forget_statement(void *arg)
{
	dlist_delete(&((Statement *) arg)->link);
}

void
mtm_upsert_executor_started(const QueryDesc *query)
{
	MemoryContext old = MemoryContextSwitchTo(query->estate->es_query_cxt);
	List	   *inserters = NIL;
	bool		found = false;
	ListCell   *lc;

	foreach(lc, lappend(list_copy(query->plannedstmt->subplans), query->plannedstmt->planTree))
	{
		ModifyTable *plan = lfirst(lc);

		if (plan == NULL || !IsA(plan, ModifyTable))
			continue;
		found |= is_upsert(plan);
		if (is_upsert(plan) || plan->operation == CMD_INSERT || plan->partColsUpdated)
			inserters = lappend(inserters, plan);
	}
	if (found)
	{
		Statement  *statement = palloc0(sizeof(Statement));

		statement->estate = query->estate;
		statement->inserters = inserters;
		statement->at_end.func = forget_statement;
		statement->at_end.arg = statement;
		MemoryContextRegisterResetCallback(CurrentMemoryContext, &statement->at_end);
		dlist_push_head(&statements, &statement->link);
	}
	MemoryContextSwitchTo(old);
}

static const Statement *
statement_of(const TupleTableSlot *row)
{
	dlist_iter	iter;

	dlist_foreach(iter, &statements)
	{
		const Statement *statement = dlist_container(Statement, link, iter.cur);

		if (statement->estate->es_query_cxt == row->tts_mcxt)
			return statement;
	}
	return NULL;
}

/* NULL if several parts of a WITH query insert into the table: we cannot tell which is running */
static const ModifyTable *
inserter_of(const Statement *statement, Relation rel)
{
	const ModifyTable *found = NULL;
	ListCell   *lc;

	if (list_length(statement->inserters) == 1)
		return linitial(statement->inserters);
	foreach(lc, statement->inserters)
	{
		const ModifyTable *plan = lfirst(lc);
		Oid			target = exec_rt_fetch(plan->nominalRelation, statement->estate)->relid;

		if (target != RelationGetRelid(rel) &&
			!(rel->rd_rel->relispartition && list_member_oid(get_partition_ancestors(RelationGetRelid(rel)), target)))
			continue;
		if (found != NULL)
			return NULL;
		found = plan;
	}
	return found;
}

bool
mtm_is_upsert(Relation rel, const TupleTableSlot *row)
{
	const Statement *statement = statement_of(row);
	const ModifyTable *plan = statement != NULL ? inserter_of(statement, rel) : NULL;

	return plan != NULL && is_upsert(plan);
}

/* ---- the UPDATE branch ---- */

/* NULL unless it is a finite number */
static Numeric
as_numeric(Oid type, Datum value, bool isnull)
{
	Numeric		n;

	switch (isnull ? InvalidOid : type)
	{
		case INT2OID:
			return int64_to_numeric(DatumGetInt16(value));
		case INT4OID:
			return int64_to_numeric(DatumGetInt32(value));
		case INT8OID:
			return int64_to_numeric(DatumGetInt64(value));
		case NUMERICOID:
			n = DatumGetNumeric(value);
			return numeric_is_nan(n) || numeric_is_inf(n) ? NULL : n;
		default:
			return NULL;
	}
}

static Numeric
value_of_term(const Node *node, ParamListInfo params)
{
	const Const *constant = (const Const *) node;
	const Param *param = (const Param *) node;
	ParamExternData workspace;
	const ParamExternData *data;

	if (IsA(node, Const))
		return as_numeric(constant->consttype, constant->constvalue, constant->constisnull);
	if (!IsA(node, Param) || param->paramkind != PARAM_EXTERN || params == NULL || param->paramid > params->numParams)
		return NULL;
	data = params->paramFetch != NULL ? params->paramFetch(params, param->paramid, true, &workspace) :
		&params->params[param->paramid - 1];
	return as_numeric(data->ptype, data->value, data->isnull);
}

/* Skips casts, and the COALESCE() that applications put around the old value */
static const Node *
unwrap(const Node *node)
{
	for (;;)
	{
		const FuncExpr *call = (const FuncExpr *) node;

		if (IsA(node, RelabelType))
			node = (const Node *) ((const RelabelType *) node)->arg;
		else if (IsA(node, CoalesceExpr))
			node = linitial(((const CoalesceExpr *) node)->args);
		else if (IsA(node, FuncExpr) && (call->funcformat == COERCE_IMPLICIT_CAST || call->funcformat == COERCE_EXPLICIT_CAST))
			node = linitial(call->args);
		else
			return node;
	}
}

static bool
is_operator(const Node *node, const char *name)
{
	const OpExpr *op = (const OpExpr *) node;

	return IsA(node, OpExpr) && op->opno < FirstNormalObjectId && strcmp(get_opname(op->opno), name) == 0;
}

static Numeric
add_signed(Numeric a, Numeric b, int sign)
{
	return DatumGetNumeric(DirectFunctionCall2(sign > 0 ? numeric_add : numeric_sub, NumericGetDatum(a), NumericGetDatum(b)));
}

static void
add_terms(Sum *sum, const Node *node, int sign)
{
	check_stack_depth();
	node = unwrap(node);
	if (is_operator(node, "+") || is_operator(node, "-"))
	{
		const List *args = ((const OpExpr *) node)->args;

		if (list_length(args) == 2)
			add_terms(sum, linitial(args), sign);
		add_terms(sum, llast(args), is_operator(node, "+") ? sign : -sign);
	}
	/* EXCLUDED and the source of a MERGE are INNER_VAR */
	else if (IsA(node, Var) && !IS_SPECIAL_VARNO(((const Var *) node)->varno) && ((const Var *) node)->varattno == sum->attnum)
		sum->own_terms += sign;
	else
	{
		Numeric		term = value_of_term(node, sum->params);

		sum->rest = sum->rest != NULL && term != NULL ? add_signed(sum->rest, term, sign) : NULL;
	}
}

static const Node *
find_assignment(const List *targets, const List *attnums, AttrNumber attnum)
{
	ListCell   *lc;

	foreach(lc, attnums)
	{
		if (lfirst_int(lc) == attnum)
			return (const Node *) list_nth_node(TargetEntry, targets, foreach_current_index(lc))->expr;
	}
	return NULL;
}

/* Of several WHEN MATCHED clauses, the last one is the general case */
static const Node *
assignment_of(const ModifyTable *plan, AttrNumber attnum)
{
	const Node *found = NULL;
	ListCell   *lc;

	if (plan->operation != CMD_MERGE)
		return find_assignment(plan->onConflictSet, plan->onConflictCols, attnum);
	foreach(lc, (List *) linitial(plan->mergeActionLists))
	{
		const MergeAction *action = lfirst(lc);

		if (action->commandType == CMD_UPDATE && mtm_is_when_matched(action))
			found = find_assignment(action->targetList, action->updateColnos, attnum);
	}
	return found;
}

char *
mtm_upsert_base(Relation rel, TupleTableSlot *row, AttrNumber attnum)
{
	const Statement *statement = statement_of(row);
	const ModifyTable *plan = inserter_of(statement, rel);
	Form_pg_attribute att = TupleDescAttr(row->tts_tupleDescriptor, attnum - 1);
	Oid			target = exec_rt_fetch(linitial_int(plan->resultRelations), statement->estate)->relid;
	Sum			sum = {.params = statement->estate->es_param_list_info,.rest = int64_to_numeric(0)};
	bool		isnull;
	Datum		value = slot_getattr(row, attnum, &isnull);
	Numeric		inserted = as_numeric(att->atttypid, value, isnull);
	Datum		base = NumericGetDatum(inserted);
	const Node *assignment;

	/* A partition may number its columns differently */
	sum.attnum = get_attnum(target, get_attname(RelationGetRelid(rel), attnum, false));
	assignment = assignment_of(plan, sum.attnum);
	if (assignment != NULL)
		add_terms(&sum, assignment, 1);
	if (inserted == NULL || (sum.own_terms == 1 && sum.rest == NULL))
		return NULL;
	if (sum.own_terms == 1)
	{
		/* Round the increment as the column would */
		if (att->atttypid != NUMERICOID || TupleDescAttr(RelationGetDescr(rel), attnum - 1)->atttypmod >= 0)
			sum.rest = DatumGetNumeric(DirectFunctionCall2(numeric_round, NumericGetDatum(sum.rest),
														   DirectFunctionCall1(numeric_scale, base)));
		base = NumericGetDatum(add_signed(inserted, sum.rest, -1));
	}
	if (DatumGetBool(DirectFunctionCall2(numeric_eq, base, NumericGetDatum(int64_to_numeric(0)))))
		return NULL;
	return DatumGetCString(DirectFunctionCall1(numeric_out, base));
}
