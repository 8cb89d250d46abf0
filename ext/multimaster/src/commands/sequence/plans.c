/*-------------------------------------------------------------------------
 *
 * plans.c
 *		Where PostgreSQL draws from a sequence without calling nextval().
 *
 * Identity columns: NextValueExpr, which has no hook.  In a plan it is replaced
 * by a call of nextval() that is marked as an identity column's.  COPY makes
 * its own: there a condition that is always true is added to its WHERE clause,
 * because that is evaluated once a row, whatever becomes of the row.  ALTER
 * TABLE draws from a sequence that it has made itself.  A subscription's worker
 * announces each row with mtm_sequence_expect_row().
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/pg_type.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "storage/ipc.h"
#include "storage/lwlock.h"
#include "utils/fmgroids.h"
#include "utils/memutils.h"

#include "base/compat/sequence.h"
#include "base/compat/tree_walkers.h"
#include "sequence_private.h"

PG_FUNCTION_INFO_V1(mtm_copy_gate);

/* Rows of a COPY that runs draw from sequences */
static int	copy_depth = 0;

/* ---- identity columns in plans ---- */

static Node *
identity_call(const NextValueExpr *next)
{
	Const	   *sequence = makeConst(REGCLASSOID, -1, InvalidOid, sizeof(Oid),
									 ObjectIdGetDatum(next->seqid), false, true);
	FuncExpr   *call = makeFuncExpr(F_NEXTVAL, INT8OID, list_make1(sequence), InvalidOid,
									InvalidOid, COERCE_EXPLICIT_CALL);

	call->location = MTM_IDENTITY_LOCATION;
	switch (next->typeId)
	{
		case INT2OID:
			return (Node *) makeFuncExpr(F_INT2_INT8, INT2OID, list_make1(call), InvalidOid,
										 InvalidOid, COERCE_IMPLICIT_CAST);
		case INT4OID:
			return (Node *) makeFuncExpr(F_INT4_INT8, INT4OID, list_make1(call), InvalidOid,
										 InvalidOid, COERCE_IMPLICIT_CAST);
		default:
			return (Node *) call;
	}
}

static bool
has_identity(Node *node, void *arg)
{
	if (node == NULL)
		return false;
	if (IsA(node, NextValueExpr))
		return true;
	if (IsA(node, Query))
		return query_tree_walker((Query *) node, has_identity, arg, 0);
	return expression_tree_walker(node, has_identity, arg);
}

static Node *
replace_identity(Node *node, void *arg)
{
	if (node == NULL)
		return NULL;
	if (IsA(node, NextValueExpr))
		return identity_call((NextValueExpr *) node);
	if (IsA(node, Query))
		return (Node *) query_tree_mutator((Query *) node, replace_identity, arg, 0);
	return expression_tree_mutator(node, replace_identity, arg);
}

Query *
mtm_sequence_plan(Query *parse)
{
	if ((parse->commandType != CMD_SELECT || parse->hasModifyingCTE) &&
		(mtm_capture_active() || mtm_am_applier) && has_identity((Node *) parse, NULL))
		parse = (Query *) replace_identity((Node *) parse, NULL);
	return parse;
}

/* ---- identity columns in COPY ---- */

/* copy_gate(sequence oid): the row's successor may draw, too */
Datum
mtm_copy_gate(PG_FUNCTION_ARGS)
{
	if (copy_depth > 0)
		mtm_sequence_gate(PG_GETARG_OID(0));
	PG_RETURN_BOOL(true);
}

/* From version 16 on a row can ask for the default of any column */
static bool
has_default_marker(const CopyStmt *stmt)
{
	ListCell   *lc;

	foreach(lc, stmt->options)
	{
		if (strcmp(lfirst_node(DefElem, lc)->defname, "default") == 0)
			return true;
	}
	return false;
}

List *
mtm_identity_sequences(Oid relid, const List *given)
{
	Relation	rel = table_open(relid, NoLock);
	List	   *result = NIL;

	for (int i = 0; i < RelationGetNumberOfAttributes(rel); i++)
	{
		Form_pg_attribute att = TupleDescAttr(rel->rd_att, i);

		if (!att->attisdropped && att->attidentity != '\0' && !list_member(given, makeString(NameStr(att->attname))))
			result = lappend_oid(result, mtm_identity_sequence(rel, att->attnum));
	}
	table_close(rel, NoLock);
	return result;
}

static Node *
gate_condition(const List *sequences, Node *condition)
{
	List	   *all = NIL;
	ListCell   *lc;

	foreach(lc, sequences)
	{
		A_Const    *relid = makeNode(A_Const);

		relid->val.ival.type = T_Integer;
		relid->val.ival.ival = (int) lfirst_oid(lc);
		relid->location = -1;
		all = lappend(all, makeFuncCall(list_make2(makeString("mtm"), makeString("copy_gate")),
										list_make1(relid), COERCE_EXPLICIT_CALL, -1));
	}
	if (condition != NULL)
		all = lappend(all, condition);
	return list_length(all) == 1 ? linitial(all) : (Node *) makeBoolExpr(AND_EXPR, all, -1);
}

/* Sequences of whose blocks a COPY has reserved a value ahead */
typedef struct Ahead
{
	int			n;
	struct
	{
		MtmSessionSequence *seq;
		Oid			file;
	}			of[FLEXIBLE_ARRAY_MEMBER];
} Ahead;

static void
begin_ahead(Ahead *ahead, const List *sequences)
{
	ListCell   *lc;

	foreach(lc, sequences)
	{
		MtmSessionSequence *seq = mtm_session_sequence(lfirst_oid(lc));

		if (!seq->gated)
			continue;
		mtm_block_begin_copy(seq);
		ahead->of[ahead->n].seq = seq;
		ahead->of[ahead->n++].file = seq->file;
	}
}

/* However the COPY ends, also with its session */
static void
end_ahead(int code, Datum arg)
{
	const Ahead *ahead = (const Ahead *) DatumGetPointer(arg);

	/* an error may have come with a block's lock held */
	LWLockReleaseAll();
	for (int i = 0; i < ahead->n; i++)
		mtm_block_end_copy(ahead->of[i].seq, ahead->of[i].file);
}

void
mtm_sequence_expect_row(const List *sequences)
{
	static Ahead *ahead = NULL;

	if (ahead == NULL)
		ahead = MemoryContextAllocZero(TopMemoryContext, offsetof(Ahead, of) + sizeof(ahead->of[0]) * MaxHeapAttributeNumber);
	for (; ahead->n > 0; ahead->n--)
		mtm_block_end_copy(ahead->of[ahead->n - 1].seq, ahead->of[ahead->n - 1].file);
	begin_ahead(ahead, sequences);
}

static void
run_copy(const List *sequences, const MtmUtility *call)
{
	Ahead	   *ahead = palloc0(offsetof(Ahead, of) + sizeof(ahead->of[0]) * list_length(sequences));

	PG_ENSURE_ERROR_CLEANUP(end_ahead, PointerGetDatum(ahead));
	{
		begin_ahead(ahead, sequences);
		mtm_utility_next(call);
	}
	PG_END_ENSURE_ERROR_CLEANUP(end_ahead, PointerGetDatum(ahead));
	end_ahead(0, PointerGetDatum(ahead));
}

void
mtm_sequence_utility(MtmUtility *call)
{
	Node	   *stmt = call->pstmt->utilityStmt;
	CopyStmt   *copy = IsA(stmt, CopyStmt) ? (CopyStmt *) stmt : NULL;
	List	   *sequences = NIL;
	bool		saved;

	if (!mtm_capture_active() || IsA(stmt, TransactionStmt))
	{
		mtm_utility_next(call);
		return;
	}
	if (IsA(stmt, DiscardStmt))
		mtm_session_drop_cached(InvalidOid);
	if (copy != NULL && copy->is_from && copy->relation != NULL && (copy->attlist != NIL || has_default_marker(copy)))
		sequences = mtm_identity_sequences(RangeVarGetRelid(copy->relation, RowExclusiveLock, false),
										   has_default_marker(copy) ? NIL : copy->attlist);
	if (sequences != NIL)
	{
		call->pstmt = copyObject(call->pstmt);
		call->read_only_tree = false;
		copy = castNode(CopyStmt, call->pstmt->utilityStmt);
		copy->whereClause = gate_condition(sequences, copy->whereClause);
		copy_depth++;
	}
	saved = mtm_altered_begin_statement(stmt);
	PG_TRY();
	{
		if (sequences != NIL)
			run_copy(sequences, call);
		else
			mtm_utility_next(call);
	}
	PG_FINALLY();
	{
		mtm_altered_end_statement(saved);
		if (sequences != NIL)
			copy_depth--;
	}
	PG_END_TRY();
	mtm_altered_settle_statement(stmt);
}
