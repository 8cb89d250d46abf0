/*-------------------------------------------------------------------------
 *
 * expressions.c
 *		Evaluates the expressions of valid indexes where the origin may not have.
 *
 * An UPDATE that was a HOT update on the origin can need new index entries here.  Its writer then
 * need not have the privileges, or the search_path, that the expressions require, nor the
 * default_toast_compression with which their results fit into the index.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/itup.h"
#include "access/toast_compression.h"
#include "catalog/index.h"
#include "catalog/pg_am.h"
#include "catalog/pg_authid.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "utils/guc.h"

#include "replay.h"

/* A B-tree accepts entries of nearly a third of a page */
#define SAFE_ENTRY_SIZE	(BLCKSZ / 4)

typedef struct Environment
{
	MtmTable   *table;
	TupleTableSlot *row;
	Oid			role;
	bool		default_path;
	bool		other_compression;
	Size		largest_entry;	/* in a B-tree; set by evaluate() */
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
	if (environment->other_compression)
		(void) set_config_option("default_toast_compression", default_toast_compression == TOAST_PGLZ_COMPRESSION ? "lz4" : "pglz",
								 PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
}

static void
evaluate(void *arg)
{
	Environment *environment = arg;
	const ResultRelInfo *relinfo = environment->table->relinfo;
	EState	   *estate = CreateExecutorState();
	ExprContext *context = GetPerTupleExprContext(estate);
	MemoryContext old = MemoryContextSwitchTo(estate->es_query_cxt);
	MtmOwnerSwitch save;

	enter(environment, &save);
	context->ecxt_scantuple = environment->row;
	for (int i = 0; i < relinfo->ri_NumIndices; i++)
	{
		Relation	index = relinfo->ri_IndexRelationDescs[i];
		IndexInfo	info = *relinfo->ri_IndexRelationInfo[i];
		Datum		values[INDEX_MAX_KEYS];
		bool		isnull[INDEX_MAX_KEYS];

		info.ii_ExpressionsState = NIL;
		if (!info.ii_ReadyForInserts || !ExecQual(ExecPrepareQual(info.ii_Predicate, estate), context))
			continue;
		FormIndexDatum(&info, environment->row, estate, values, isnull);
		if (index->rd_rel->relam == BTREE_AM_OID)
		{
			IndexTuple	entry = index_form_tuple(RelationGetDescr(index), values, isnull);

			environment->largest_entry = Max(environment->largest_entry, IndexTupleSize(entry));
		}
	}
	mtm_table_leave(&save);
	MemoryContextSwitchTo(old);
	FreeExecutorState(estate);
}

/* Returns whether the expressions can be evaluated, and chooses the better compression for large results */
static bool
try_environment(Environment *environment)
{
	Environment other = *environment;
	bool		works = mtm_attempt(evaluate, environment) == NULL;

	if (works && environment->largest_entry <= SAFE_ENTRY_SIZE)
		return true;
	other.other_compression = true;
	if (mtm_attempt(evaluate, &other) != NULL)
		return works;
	if (!works || other.largest_entry < environment->largest_entry)
		*environment = other;
	return true;
}

/* The owner never gets the writer's search_path, through which the writer could supply code. */
void
mtm_expressions_enter(MtmTable *table, TupleTableSlot *row, MtmOwnerSwitch *save)
{
	Environment choices[] = {
		{.table = table,.row = row,.role = GetUserId()},
		{.table = table,.row = row,.role = GetUserId(),.default_path = true},
		{.table = table,.row = row,.role = table->owner,.default_path = true},
	};
	MemoryContext old = MemoryContextSwitchTo(GetPerTupleMemoryContext(table->estate));

	save->switched = false;
	for (size_t i = 0; i < lengthof(choices) && !save->switched; i++)
	{
		if (try_environment(&choices[i]))
			enter(&choices[i], save);
	}
	MemoryContextSwitchTo(old);
}
