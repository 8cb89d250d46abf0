/*-------------------------------------------------------------------------
 *
 * expressions.c
 *		Lets the expression of a B-tree count as one more column in boxes (S2).
 *
 * It is named by its text.  If two sessions spell it differently, or one leaves it out, their
 * boxes only become larger.  The catalogs are read directly, so as not to lock the index.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "executor/executor.h"
#include "nodes/makefuncs.h"
#include "utils/builtins.h"
#include "utils/datum.h"
#include "utils/lsyscache.h"
#include "utils/ruleutils.h"
#include "utils/syscache.h"

#include "base/compat/tree_walkers.h"
#include "capture/writeset/capture.h"
#include "serial_private.h"

static Node *
read_tree(HeapTuple index, AttrNumber attnum)
{
	bool		isnull;
	Datum		tree = SysCacheGetAttr(INDEXRELID, index, attnum, &isnull);

	return isnull ? NULL : stringToNode(TextDatumGetCString(tree));
}

static Node *
expression_at(HeapTuple index, int position)
{
	const int16 *attnums = ((Form_pg_index) GETSTRUCT(index))->indkey.values;
	int			n = 0;

	Assert(attnums[position] == 0);
	for (int i = 0; i < position; i++)
		n += attnums[i] == 0;
	return list_nth((List *) read_tree(index, Anum_pg_index_indexprs), n);
}

static bool
is_user_function(Oid function, void *context)
{
	return function >= FirstNormalObjectId;
}

static bool
runs_user_code(Node *node, void *context)
{
	return node != NULL && (IsA(node, CoerceToDomain) || check_functions_in_node(node, is_user_function, NULL) ||
							expression_tree_walker(node, runs_user_code, NULL));
}

char *
mtm_expression_name(Relation relation, HeapTuple index, int position, Oid *type)
{
	Form_pg_index form = (Form_pg_index) GETSTRUCT(index);
	Node	   *expression = expression_at(index, position);
	char	   *sql;
	int			settings;

	/*
	 * PostgreSQL does not evaluate it for old rows, so that must not fail.  For a unique index, the certification
	 * keys need the old value anyway.
	 */
	if (!form->indisvalid ||
		(!form->indisunique && (runs_user_code(expression, NULL) || runs_user_code(read_tree(index, Anum_pg_index_indpred), NULL))))
		return NULL;
	*type = exprType(expression);
	settings = mtm_text_settings_begin();
	sql = deparse_expression(expression, deparse_context_for("t", RelationGetRelid(relation)), false, true);
	mtm_text_settings_end(settings);
	/* longer than the name of any column */
	return psprintf("%*s", NAMEDATALEN, sql);
}

bool
mtm_expression_value(const MtmMarkedColumn *column, TupleTableSlot *row, Datum *value, bool *isnull)
{
	HeapTuple	index = SearchSysCacheCopy1(INDEXRELID, ObjectIdGetDatum(column->index));
	EState	   *estate;
	ExprContext *context;
	Node	   *predicate;
	bool		indexed;

	if (!HeapTupleIsValid(index))
		return false;
	estate = CreateExecutorState();
	context = GetPerTupleExprContext(estate);
	context->ecxt_scantuple = row;
	/* the predicate may be what keeps the expression from failing */
	predicate = read_tree(index, Anum_pg_index_indpred);
	indexed = predicate == NULL || ExecQual(ExecPrepareQual(make_ands_implicit((Expr *) predicate), estate), context);
	if (indexed)
	{
		*value = ExecEvalExpr(ExecPrepareExpr((Expr *) expression_at(index, column->position), estate), context, isnull);
		if (!*isnull)
			*value = datumCopy(*value, get_typbyval(column->type), get_typlen(column->type));
	}
	FreeExecutorState(estate);
	return indexed;
}
