/*-------------------------------------------------------------------------
 *
 * generated.c
 *		Stored generated columns of a row that was combined from two others.
 *
 * A value is computed only for a combination of inputs that neither row has.  No node has
 * evaluated the expression for these, so it may fail, for example with a division by zero.  That
 * must not stop the merge, and the result must depend on nothing but the inputs, so the column
 * becomes null.  Where null is not allowed, capture/column_groups/groups.c prevents new combinations, except
 * for the sums in delta columns.
 *
 * A column that is used in a constraint is never recomputed.  It either belongs to the group of its
 * inputs, or depends on a delta column, which earlier releases allowed.  It then keeps the value
 * of the latest update, as it did in those releases, because a sum might violate the constraint.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "executor/executor.h"
#include "rewrite/rewriteHandler.h"
#include "utils/datum.h"
#include "utils/resowner.h"

#include "combine.h"

static bool
has_same_inputs(TupleDesc desc, const Bitmapset *inputs, TupleTableSlot *a, TupleTableSlot *b)
{
	int			attnum = -1;

	while ((attnum = bms_next_member(inputs, attnum)) >= 0)
	{
		if (!mtm_column_is_same(TupleDescAttr(desc, attnum - 1), a, b))
			return false;
	}
	return true;
}

static void
compute(Relation rel, TupleTableSlot *row, Form_pg_attribute att)
{
	EState	   *estate = CreateExecutorState();
	ExprContext *econtext = GetPerTupleExprContext(estate);
	ExprState  *expression = ExecPrepareExpr((Expr *) build_column_default(rel, att->attnum), estate);
	bool		isnull;
	Datum		value;

	econtext->ecxt_scantuple = row;
	value = ExecEvalExprSwitchContext(expression, econtext, &isnull);
	row->tts_values[att->attnum - 1] = isnull ? (Datum) 0 : datumCopy(value, att->attbyval, att->attlen);
	row->tts_isnull[att->attnum - 1] = isnull;
	FreeExecutorState(estate);
}

/* Is the error due to the values, so that every node gets it? */
static bool
is_caused_by_values(int code)
{
	int			category = ERRCODE_TO_CATEGORY(code);

	return category == ERRCODE_DATA_EXCEPTION || category == ERRCODE_PLPGSQL_ERROR ||
		code == ERRCODE_PROGRAM_LIMIT_EXCEEDED || code == ERRCODE_CHECK_VIOLATION;
}

static bool
try_compute(Relation rel, TupleTableSlot *row, Form_pg_attribute att)
{
	MemoryContext context = CurrentMemoryContext;
	ResourceOwner owner = CurrentResourceOwner;
	volatile bool done = false;

	BeginInternalSubTransaction(NULL);
	MemoryContextSwitchTo(context);
	PG_TRY();
	{
		compute(rel, row, att);
		ReleaseCurrentSubTransaction();
		done = true;
	}
	PG_CATCH();
	{
		ErrorData  *error;

		MemoryContextSwitchTo(context);
		error = CopyErrorData();
		FlushErrorState();
		RollbackAndReleaseCurrentSubTransaction();
		CurrentResourceOwner = owner;
		if (!is_caused_by_values(error->sqlerrcode))
			ReThrowError(error);
		row->tts_isnull[att->attnum - 1] = true;
	}
	PG_END_TRY();
	MemoryContextSwitchTo(context);
	CurrentResourceOwner = owner;
	return done;
}

static void
report_violation(Relation rel, Form_pg_attribute att)
{
	ereport(ERROR,
			(errcode(ERRCODE_CHECK_VIOLATION),
			 errmsg("generated column \"%s\" of table \"%s\" has no valid value for the merged sum of a delta column",
					NameStr(att->attname), RelationGetRelationName(rel)),
			 errhint("Update the delta column on this node, so that the sum is within the allowed range.")));
}

bool
mtm_generated_refresh(Relation rel, TupleTableSlot *row, TupleTableSlot *remote, TupleTableSlot *local)
{
	TupleDesc	desc = RelationGetDescr(rel);
	bool		all_done = true;

	for (int i = 0; i < desc->natts; i++)
	{
		Form_pg_attribute att = TupleDescAttr(desc, i);
		Bitmapset  *inputs;
		bool		as_remote;
		bool		as_local;

		if (att->attisdropped || att->attgenerated != ATTRIBUTE_GENERATED_STORED)
			continue;
		inputs = mtm_generated_inputs(rel, att->attnum);
		as_remote = has_same_inputs(desc, inputs, row, remote);
		as_local = has_same_inputs(desc, inputs, row, local);
		if ((as_remote && mtm_column_is_same(att, row, remote)) || (as_local && mtm_column_is_same(att, row, local)) ||
			mtm_column_is_constrained(rel, att->attnum))
			continue;
		if (as_remote || as_local)
			row->tts_values[i] = slot_getattr(as_remote ? remote : local, i + 1, &row->tts_isnull[i]);
		else
			all_done &= try_compute(rel, row, att);
		if (att->attnotnull && row->tts_isnull[i])
			report_violation(rel, att);
	}
	return all_done;
}
