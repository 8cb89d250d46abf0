/*-------------------------------------------------------------------------
 *
 * expressions.c
 *		Evaluates the expressions of valid indexes where the origin may not have.
 *
 * An UPDATE that was a HOT update on the origin can need new index entries here.  Its writer then
 * need not have the privileges, or the search_path, that the expressions require.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/index.h"
#include "catalog/pg_authid.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "utils/guc.h"

#include "replay.h"

typedef struct Environment
{
	MtmTable   *table;
	TupleTableSlot *row;
	Oid			role;
	bool		default_path;
} Environment;

static bool
has_domain(Node *node, void *arg)
{
	return node != NULL && (IsA(node, CoerceToDomain) || expression_tree_walker(node, has_domain, arg));
}

/* EXECUTE privileges are checked when an expression is initialized, which calls no function. */
void
mtm_expressions_prepare(MtmTable *table)
{
	Oid			user;
	int			sec_context;

	GetUserIdAndSecContext(&user, &sec_context);
	SetUserIdAndSecContext(BOOTSTRAP_SUPERUSERID, sec_context);
	for (int i = 0; i < table->relinfo->ri_NumIndices; i++)
	{
		IndexInfo  *info = table->relinfo->ri_IndexRelationInfo[i];

		if (!info->ii_ReadyForInserts || (info->ii_Expressions == NIL && info->ii_Predicate == NIL))
			continue;
		table->has_expressions = true;
		/* but domain constraints are planned then, which might */
		if (has_domain((Node *) info->ii_Expressions, NULL) || has_domain((Node *) info->ii_Predicate, NULL))
			continue;
		info->ii_ExpressionsState = ExecInitExprList(info->ii_Expressions, NULL);
		info->ii_PredicateState = ExecInitQual(info->ii_Predicate, NULL);
	}
	SetUserIdAndSecContext(user, sec_context);
}

static void
enter(const Environment *environment, MtmOwnerSwitch *save)
{
	save->switched = true;
	GetUserIdAndSecContext(&save->user, &save->sec_context);
	SetUserIdAndSecContext(environment->role, save->sec_context | SECURITY_RESTRICTED_OPERATION);
	save->guc_level = NewGUCNestLevel();
	if (environment->default_path)
		(void) set_config_option("search_path", "\"$user\", public", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
}

static void
evaluate(void *arg)
{
	const Environment *environment = arg;
	const ResultRelInfo *relinfo = environment->table->relinfo;
	EState	   *estate = CreateExecutorState();
	ExprContext *context = GetPerTupleExprContext(estate);
	MemoryContext old = MemoryContextSwitchTo(estate->es_query_cxt);
	MtmOwnerSwitch save;

	enter(environment, &save);
	context->ecxt_scantuple = environment->row;
	for (int i = 0; i < relinfo->ri_NumIndices; i++)
	{
		IndexInfo	info = *relinfo->ri_IndexRelationInfo[i];
		Datum		values[INDEX_MAX_KEYS];
		bool		isnull[INDEX_MAX_KEYS];

		info.ii_ExpressionsState = NIL;
		if (info.ii_ReadyForInserts && ExecQual(ExecPrepareQual(info.ii_Predicate, estate), context))
			FormIndexDatum(&info, environment->row, estate, values, isnull);
	}
	mtm_table_leave(&save);
	MemoryContextSwitchTo(old);
	FreeExecutorState(estate);
}

/* The owner never gets the writer's search_path, through which the writer could supply code. */
void
mtm_expressions_enter(MtmTable *table, TupleTableSlot *row, MtmOwnerSwitch *save)
{
	Environment choices[] = {
		{table, row, GetUserId(), false},
		{table, row, GetUserId(), true},
		{table, row, table->owner, true},
	};
	MemoryContext old = MemoryContextSwitchTo(GetPerTupleMemoryContext(table->estate));

	save->switched = false;
	for (size_t i = 0; i < lengthof(choices) && !save->switched; i++)
	{
		if (mtm_attempt(evaluate, &choices[i]) == NULL)
			enter(&choices[i], save);
	}
	MemoryContextSwitchTo(old);
}
