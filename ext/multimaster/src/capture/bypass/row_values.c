/*-------------------------------------------------------------------------
 *
 * row_values.c
 *		Hides users' row values in our own tables from roles that may not read the user's table, and passwords from all but superusers.
 *
 * Monitoring roles may run SELECT * on mtm.conflict_history and mtm.builds, and count their rows.  So neither
 * column privileges nor row security will do, and views could not be truncated or published as these tables can.
 * Instead, every reference to a column with values is passed through mtm.hide_values() before a query is planned.
 * Views have been expanded by then, so this covers bdr.conflict_history too.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/transam.h"
#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/partition.h"
#include "catalog/pg_proc.h"
#include "executor/executor.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "rewrite/rewriteManip.h"
#include "utils/builtins.h"
#include "utils/rls.h"
#include "utils/syscache.h"
#include "utils/typcache.h"

#include "base/compat/tree_walkers.h"
#include "capture/writeset/capture.h"
#include "base/compat/ownership.h"
#include "base/compat/row.h"
#include "guard.h"

PG_FUNCTION_INFO_V1(mtm_hide_values);

typedef struct MaskedTable
{
	const char *name;
	int			n_columns;
	int			columns[2];		/* those with values */
	const char *placeholder;	/* for a column of type text; otherwise it becomes null */
	Oid			(*user_table) (HeapTupleHeader row);	/* NULL: for superusers only */
} MaskedTable;

typedef struct Masking
{
	bool		found;			/* the query refers to such a table */
	bool		may_inline;		/* ... or to a function whose body might */
} Masking;

static bool inlining_is_off = false;

static Oid
relation_named_in(HeapTupleHeader row, const char *schema_column, const char *name_column)
{
	bool		isnull[2];
	Name		schema = DatumGetName(GetAttributeByName(row, schema_column, &isnull[0]));
	Name		table = DatumGetName(GetAttributeByName(row, name_column, &isnull[1]));

	return isnull[0] || isnull[1] ? InvalidOid : get_relname_relid(NameStr(*table), get_namespace_oid(NameStr(*schema), true));
}

static Oid
table_of_conflict(HeapTupleHeader row)
{
	return relation_named_in(row, "nspname", "relname");
}

static Oid
sequence_of_position(HeapTupleHeader row)
{
	return relation_named_in(row, "seq_schema", "seq_name");
}

static Oid
table_of_build(HeapTupleHeader row)
{
	bool		isnull;
	Oid			index = DatumGetObjectId(GetAttributeByName(row, "relation", &isnull));

	return isnull ? InvalidOid : IndexGetRelation(index, true);
}

static const MaskedTable masked_tables[] = {
	{"conflict_history", 2, {8, 9}, NULL, table_of_conflict},
	{"builds", 1, {8}, "<insufficient privilege>", table_of_build},
	{"sequence_positions", 1, {3}, NULL, sequence_of_position},
	/* pg_read_all_data can select from these too, although it is subject to row security */
	{"discarded_rows", 1, {5}, NULL, table_of_conflict},
	{"deleted_rows", 1, {3}},
	{"delta_shares", 1, {4}},
	{"journal1", 1, {7}},
	{"journal2", 1, {7}},
	{"journal3", 1, {7}},
	{"row_images", 1, {13}},
	{"statement_parts", 1, {3}},
	/* connection strings and access rules can contain passwords */
	{"members", 1, {3}, "<insufficient privilege>"},
	{"standby_state", 1, {2}, "<insufficient privilege>"},
};

static const MaskedTable *
masked_table(Oid relid)
{
	HeapTuple	tuple = relid >= FirstNormalObjectId ? SearchSysCache1(RELOID, ObjectIdGetDatum(relid)) : NULL;
	const MaskedTable *found = NULL;

	if (tuple == NULL)
		return NULL;
	for (const MaskedTable *table = masked_tables; table < masked_tables + lengthof(masked_tables); table++)
	{
		Form_pg_class class = (Form_pg_class) GETSTRUCT(tuple);

		if (strcmp(NameStr(class->relname), table->name) == 0 && class->relnamespace == get_namespace_oid(MTM_EXTENSION_SCHEMA, true) &&
			OidIsValid(getExtensionOfObject(RelationRelationId, relid)))
			found = table;
	}
	ReleaseSysCache(tuple);
	return found;
}

/* ---- who may see them ---- */

/* Every row and every column, directly or through a partitioned table */
static bool
may_read_all(Oid relid)
{
	const Oid	schema = get_rel_namespace(relid);

	if (!OidIsValid(schema))
		return false;
	/* the same rule as for pg_sequences.last_value */
	if (get_rel_relkind(relid) == RELKIND_SEQUENCE)
		return pg_class_aclcheck(relid, GetUserId(), ACL_SELECT | ACL_USAGE) == ACLCHECK_OK;
	if (mtm_may_use_schema(schema, GetUserId()) && check_enable_rls(relid, InvalidOid, true) != RLS_ENABLED &&
		(pg_class_aclcheck(relid, GetUserId(), ACL_SELECT) == ACLCHECK_OK ||
		 pg_attribute_aclcheck_all(relid, GetUserId(), ACL_SELECT, ACLMASK_ALL) == ACLCHECK_OK))
		return true;
	return get_rel_relispartition(relid) && may_read_all(get_partition_parent(relid, true));
}

/* hide_values(anyelement) returns anyelement */
Datum
mtm_hide_values(PG_FUNCTION_ARGS)
{
	const Oid	type = get_fn_expr_argtype(fcinfo->flinfo, 0);
	const MaskedTable *table = masked_table(get_typ_typrelid(type));
	HeapTupleData tuple = {0};
	HeapTuple	result = &tuple;
	TupleDesc	desc;

	if (table == NULL || superuser())
		return PG_GETARG_DATUM(0);
	tuple.t_data = mtm_datum_row(PG_GETARG_DATUM(0));
	tuple.t_len = HeapTupleHeaderGetDatumLength(tuple.t_data);
	if (table->user_table != NULL && may_read_all(table->user_table(tuple.t_data)))
		return PG_GETARG_DATUM(0);

	desc = lookup_rowtype_tupdesc(type, -1);
	for (int i = 0; i < table->n_columns; i++)
	{
		int			column = table->columns[i];
		bool		isnull = table->placeholder == NULL || heap_attisnull(&tuple, column, desc);
		Datum		value = isnull ? (Datum) 0 : CStringGetTextDatum(table->placeholder);

		result = heap_modify_tuple_by_cols(result, desc, 1, &column, &value, &isnull);
	}
	ReleaseTupleDesc(desc);
	return HeapTupleGetDatum(result);
}

/* ---- queries ---- */

/* InvalidOid until the extension has been updated to version 1.7 */
static Oid
hiding_function(void)
{
	const Oid	argument = ANYELEMENTOID;

	return GetSysCacheOid3(PROCNAMEARGSNSP, Anum_pg_proc_oid, CStringGetDatum("hide_values"),
						   PointerGetDatum(buildoidvector(&argument, 1)),
						   ObjectIdGetDatum(get_namespace_oid(MTM_EXTENSION_SCHEMA, true)));
}

/* t.column becomes (mtm.hide_values(t)).column */
static Node *
mask_var(Var *var, replace_rte_variables_context *context)
{
	const RangeTblEntry *rte = context->callback_arg;
	const MaskedTable *table = masked_table(rte->relid);
	Var		   *row = copyObject(var);
	FieldSelect *field;

	if (var->varattno != InvalidAttrNumber && var->varattno != table->columns[0] && var->varattno != table->columns[1])
		return (Node *) row;
	row->varattno = row->varattnosyn = InvalidAttrNumber;
	row->varnosyn = row->varno;
	row->vartype = get_rel_type_id(rte->relid);
	row->varcollid = InvalidOid;

	field = makeNode(FieldSelect);
	field->arg = (Expr *) makeFuncExpr(hiding_function(), row->vartype, list_make1(row), InvalidOid, InvalidOid, COERCE_EXPLICIT_CALL);
	field->fieldnum = var->varattno;
	field->resulttype = var->vartype;
	field->resulttypmod = var->vartypmod;
	field->resultcollid = var->varcollid;
	return var->varattno == InvalidAttrNumber ? (Node *) field->arg : (Node *) field;
}

static bool
calls_builtin_function(const RangeTblEntry *rte)
{
	const Node *call = linitial_node(RangeTblFunction, rte->functions)->funcexpr;

	return IsA(call, FuncExpr) && ((const FuncExpr *) call)->funcid < FirstNormalObjectId;
}

static bool
mask_queries(Node *node, Masking *masking)
{
	Query	   *query = (Query *) node;
	bool		has_subqueries;

	if (node == NULL)
		return false;
	if (!IsA(node, Query))
		return expression_tree_walker(node, mask_queries, masking);
	has_subqueries = query->hasSubLinks || query->cteList != NIL;
	for (int i = 0; i < list_length(query->rtable); i++)
	{
		RangeTblEntry *rte = list_nth(query->rtable, i);

		has_subqueries |= rte->rtekind == RTE_SUBQUERY || rte->securityQuals != NIL;
		masking->may_inline |= rte->rtekind == RTE_FUNCTION && !calls_builtin_function(rte);
		if (rte->rtekind != RTE_RELATION || rte->relkind != RELKIND_RELATION || masked_table(rte->relid) == NULL)
			continue;
		masking->found = true;
		if (!superuser() && OidIsValid(hiding_function()))
			*query = *(Query *) replace_rte_variables(node, i + 1, 0, mask_var, rte, NULL);
	}
	return has_subqueries && query_tree_walker(query, mask_queries, masking, 0);
}

static bool
reads_masked_table(const PlannedStmt *plan)
{
	ListCell   *lc;

	foreach(lc, plan->relationOids)
	{
		if (masked_table(lfirst_oid(lc)) != NULL)
			return true;
	}
	return false;
}

PlannedStmt *
mtm_row_values_plan(planner_hook_type next, Query *query, const char *text, int options, ParamListInfo params)
{
	const bool	outer = inlining_is_off;
	Masking		masking = {0};
	PlannedStmt *volatile plan;

	(void) mask_queries((Node *) query, &masking);
	plan = next(masking.may_inline ? copyObject(query) : query, text, options, params);

	/* The body of an SQL function comes through here only if it is not inlined */
	if (masking.may_inline && reads_masked_table(plan))
	{
		inlining_is_off = true;
		PG_TRY();
		{
			plan = next(query, text, options, params);
		}
		PG_FINALLY();
		{
			inlining_is_off = outer;
		}
		PG_END_TRY();
	}
	plan->dependsOnRole |= masking.found;
	return plan;
}

bool
mtm_row_values_needs_function(Oid function)
{
	return inlining_is_off && get_func_retset(function);
}

static ResTarget *
select_column(Node *name)
{
	ResTarget  *target = makeNode(ResTarget);
	ColumnRef  *column = makeNode(ColumnRef);

	column->fields = list_make1(name);
	column->location = target->location = -1;
	target->val = (Node *) column;
	return target;
}

/* COPY of a table is not planned, so it becomes COPY of a query, as with row security */
void
mtm_row_values_utility(MtmUtility *call)
{
	CopyStmt   *copy = (CopyStmt *) call->pstmt->utilityStmt;

	if (IsA(copy, CopyStmt) && !copy->is_from && copy->relation != NULL && !superuser() &&
		masked_table(RangeVarGetRelid(copy->relation, AccessShareLock, true)) != NULL)
	{
		SelectStmt *select = makeNode(SelectStmt);
		ListCell   *lc;

		call->pstmt = copyObject(call->pstmt);
		copy = (CopyStmt *) call->pstmt->utilityStmt;
		foreach(lc, copy->attlist)
			select->targetList = lappend(select->targetList, select_column(lfirst(lc)));
		if (copy->attlist == NIL)
			select->targetList = list_make1(select_column((Node *) makeNode(A_Star)));
		select->fromClause = list_make1(copy->relation);
		copy->query = (Node *) select;
		copy->relation = NULL;
		copy->attlist = NIL;
	}
	mtm_utility_next(call);
}
