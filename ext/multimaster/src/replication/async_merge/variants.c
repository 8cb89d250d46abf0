/*-------------------------------------------------------------------------
 *
 * variants.c
 *		Derives the images that conflict resolution tries, and checks whether the table accepts them.
 *
 * No node has stored such a row before, so casts, defaults, generated columns, constraints and
 * index expressions may all fail on it.  They run in a subtransaction, and a failure only means
 * that the rules must try something else.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/index.h"
#include "catalog/partition.h"
#include "catalog/pg_inherits.h"
#include "executor/nodeModifyTable.h"
#include "nodes/makefuncs.h"
#include "optimizer/optimizer.h"
#include "parser/parse_coerce.h"
#include "parser/parse_collate.h"
#include "rewrite/rewriteHandler.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"

#include "resolution.h"

typedef struct Variant
{
	struct merge_image image;	/* short-lived, and modified in place */
	const MtmForeignKey *key;	/* if set, its columns get the parent's values, or those of ON DELETE SET */
	MtmImage	parent;
	bool		generate;
	bool		check;
	bool		wrong_partition;
	MtmImage	result;
} Variant;

static Datum
evaluate(Expr *expr, bool *isnull)
{
	return ExecEvalExpr(ExecInitExpr(expression_planner(expr), NULL), CreateStandaloneExprContext(), isnull);
}

Datum
mtm_cast_value(Datum value, Oid from, Oid to, int32 typmod)
{
	Const	   *source = makeConst(from, -1, get_typcollation(from), get_typlen(from), value, false, get_typbyval(from));
	Node	   *cast = coerce_to_target_type(NULL, (Node *) source, from, to, typmod, COERCION_ASSIGNMENT, COERCE_IMPLICIT_CAST, -1);
	bool		isnull = true;

	if (cast != NULL)
	{
		assign_expr_collations(NULL, cast);
		value = evaluate((Expr *) cast, &isnull);
	}
	if (isnull)
		ereport(ERROR,
				(errcode(ERRCODE_CANNOT_COERCE),
				 errmsg("cannot cast type %s to %s", format_type_be(from), format_type_be(to))));
	return value;
}

static void
copy_column(struct merge_image *to, AttrNumber to_column, MtmImage from, AttrNumber from_column)
{
	to->values[to_column - 1] = from->values[from_column - 1];
	to->isnull[to_column - 1] = from->isnull[from_column - 1];
}

/* A copy of the image, for its own table or for another partition */
static Variant
variant_of(MtmImage image, MtmItemTable *table)
{
	TupleDesc	desc = RelationGetDescr(table->rel);
	Variant		v = {{table, palloc0(sizeof(Datum) * desc->natts), palloc(sizeof(bool) * desc->natts)},.generate = true,.check = true};

	for (int attnum = 1; attnum <= desc->natts; attnum++)
	{
		v.image.isnull[attnum - 1] = true;
		if (!TupleDescAttr(desc, attnum - 1)->attisdropped)
			copy_column(&v.image, attnum, image, mtm_item_column(image->table, RelationGetRelid(table->rel), attnum));
	}
	return v;
}

/* Returns false if the parent has a null there */
static bool
refer_to_parent(Variant *v)
{
	for (int i = 0; i < v->key->n; i++)
	{
		int			from = mtm_item_column(v->parent->table, v->key->parent, v->key->parent_column[i]) - 1;
		int			to = mtm_item_column(v->image.table, v->key->child, v->key->child_column[i]) - 1;
		Form_pg_attribute att = TupleDescAttr(RelationGetDescr(v->image.table->rel), to);

		if (v->parent->isnull[from])
			return false;
		v->image.values[to] = mtm_cast_value(v->parent->values[from], get_atttype(v->key->parent, v->key->parent_column[i]),
											 att->atttypid, att->atttypmod);
		v->image.isnull[to] = false;
	}
	return true;
}

static void
apply_delete_action(Variant *v)
{
	for (int i = 0; i < v->key->n_set; i++)
	{
		AttrNumber	attnum = mtm_item_column(v->image.table, v->key->child, v->key->set[i]);
		Node	   *value = v->key->on_delete == FKCONSTR_ACTION_SETDEFAULT ? build_column_default(v->image.table->rel, attnum) : NULL;

		v->image.isnull[attnum - 1] = true;
		if (value != NULL)
			v->image.values[attnum - 1] = evaluate((Expr *) value, &v->image.isnull[attnum - 1]);
	}
}

static void
check_row(ResultRelInfo *relinfo, TupleTableSlot *slot, EState *estate)
{
	TupleDesc	desc = slot->tts_tupleDescriptor;

	if (desc->constr != NULL)
		ExecConstraints(relinfo, slot, estate);
	for (int i = 0; i < desc->natts; i++)
	{
		if (get_typtype(TupleDescAttr(desc, i)->atttypid) == TYPTYPE_DOMAIN)
			domain_check(slot->tts_values[i], slot->tts_isnull[i], TupleDescAttr(desc, i)->atttypid, NULL, NULL);
	}
}

static bool
has_expressions(const IndexInfo *info)
{
	return info->ii_Expressions != NIL || info->ii_Predicate != NIL;
}

static void
compute_indexes(const ResultRelInfo *indexes, TupleTableSlot *slot, EState *estate)
{
	GetPerTupleExprContext(estate)->ecxt_scantuple = slot;
	for (int i = 0; i < indexes->ri_NumIndices; i++)
	{
		IndexInfo  *info;
		Datum		values[INDEX_MAX_KEYS];
		bool		isnull[INDEX_MAX_KEYS];

		if (!has_expressions(indexes->ri_IndexRelationInfo[i]))
			continue;
		info = BuildIndexInfo(indexes->ri_IndexRelationDescs[i]);
		if (ExecQual(ExecPrepareQual(info->ii_Predicate, estate), GetPerTupleExprContext(estate)))
			FormIndexDatum(info, slot, estate, values, isnull);
	}
}

/* The executor state is private, because an error may leave it half initialized */
static void
complete_step(void *arg)
{
	Variant    *v = arg;
	MtmItemTable *table = v->image.table;
	const TupleConstr *constr = RelationGetDescr(table->rel)->constr;
	ResultRelInfo *relinfo = makeNode(ResultRelInfo);
	TupleTableSlot *slot;
	EState	   *estate;

	if (v->parent != NULL && !refer_to_parent(v))
		return;
	if (v->parent == NULL && v->key != NULL)
		apply_delete_action(v);
	slot = mtm_image_slot(&v->image);
	estate = CreateExecutorState();
	InitResultRelInfo(relinfo, table->rel, 0, NULL, 0);
	if (v->generate && constr != NULL && constr->has_generated_stored)
		ExecComputeStoredGenerated(relinfo, estate, slot, CMD_INSERT);
	v->wrong_partition = v->check && table->rel->rd_rel->relispartition && !ExecPartitionCheck(relinfo, slot, estate, false);
	if (!v->wrong_partition)
	{
		if (v->check)
			check_row(relinfo, slot, estate);
		compute_indexes(table->relinfo, slot, estate);
		v->result = v->generate ? mtm_image_copy(table, slot->tts_values, slot->tts_isnull) : &v->image;
	}
	FreeExecutorState(estate);
}

/* NULL if the table does not accept it.  The result outlives the variant only with "generate". */
static MtmImage
complete(Variant *v)
{
	MtmOwnRights rights;
	ErrorData  *error;

	mtm_item_table_enter(v->image.table, &rights);
	error = mtm_attempt(complete_step, v);
	mtm_own_rights_end(&rights);
	if (error != NULL && ERRCODE_TO_CATEGORY(error->sqlerrcode) != ERRCODE_INTEGRITY_CONSTRAINT_VIOLATION)
		ereport(LOG,
				(errmsg("could not change a row of table \"%s\" to resolve a conflict: %s", v->image.table->name->relname, error->message),
				 errdetail("This is treated as a constraint violation.")));
	return error == NULL ? v->result : NULL;
}

/* The same, in whichever partition it belongs */
static MtmImage
complete_and_route(Variant *v)
{
	MtmImage	result = complete(v);
	ListCell   *lc;

	if (!v->wrong_partition || v->image.table->identity < 0)
		return result;
	foreach(lc, find_all_inheritors(v->key->child, AccessShareLock, NULL))
	{
		Variant		moved;

		if (get_rel_relkind(lfirst_oid(lc)) != RELKIND_RELATION || mtm_item_table(lfirst_oid(lc))->identity < 0)
			continue;
		moved = variant_of(&v->image, mtm_item_table(lfirst_oid(lc)));
		result = complete(&moved);
		if (!moved.wrong_partition)
			break;
	}
	return result;
}

bool
mtm_image_can_be_indexed(MtmImage image)
{
	Variant		v = {*image};

	for (int i = 0; i < image->table->relinfo->ri_NumIndices; i++)
	{
		if (has_expressions(image->table->relinfo->ri_IndexRelationInfo[i]))
			return complete(&v) != NULL;
	}
	return true;
}

MtmImage
mtm_image_regenerate(MtmImage image)
{
	Variant		v = {*image,.generate = true};

	return complete(&v) != NULL ? v.result : mtm_image_copy(image->table, image->values, image->isnull);
}

/* What was added to a delta column counts even if the update loses (merge.h, R4) */
static void
keep_deltas(Variant *v, MtmImage present)
{
	const MtmRelation *rel = mtm_relation(present->table->rel);

	for (int i = 0; present->table->replicated && i < rel->n_columns; i++)
	{
		if (rel->columns[i].delta)
			copy_column(&v->image, rel->columns[i].attnum, present, rel->columns[i].attnum);
	}
}

/* ---- callbacks ---- */

static bool
admits(struct merge_item *item, MtmImage image)
{
	Variant		v = {*image,.check = true};

	return complete(&v) != NULL;
}

static MtmImage
undo(struct merge_item *item, int c, MtmImage before, MtmImage after)
{
	MtmItemTable *table = before->table;
	Variant		v = variant_of(item->image, table);
	Bitmapset  *columns = NULL;

	for (int i = 0; i < table->n_constraints; i++)
	{
		if (i == c || c == MERGE_ALL_CONSTRAINTS)
			columns = bms_add_members(columns, table->constraints[i].columns);
	}
	for (AttrNumber attnum = 1; attnum <= RelationGetNumberOfAttributes(table->rel); attnum++)
	{
		if (bms_is_member(attnum, columns) || mtm_image_same_column(item->image, after, attnum))
			copy_column(&v.image, attnum, before, attnum);
	}
	keep_deltas(&v, item->image);
	return complete(&v);
}

static MtmImage
revert(struct merge_item *item, MtmImage before)
{
	Variant		v = variant_of(before, before->table);

	keep_deltas(&v, item->image);
	if (!before->table->replicated || !mtm_relation(before->table->rel)->has_delta)
		return before;
	return mtm_image_regenerate(&v.image);
}

static MtmImage
follow(struct merge_item *item, int c, MtmImage parent)
{
	Variant		v = variant_of(item->image, item->image->table);

	v.key = mtm_relationship_key(item->image->table->constraints[c].foreign);
	v.parent = parent;
	return complete_and_route(&v);
}

static MtmImage
detach(struct merge_item *item, int c, MtmImage image)
{
	const MtmConstraint *constraint = &image->table->constraints[c];
	Variant		v = variant_of(image, image->table);
	const IndexInfo *index;

	if (constraint->foreign != NULL)
	{
		v.key = mtm_relationship_key(constraint->foreign);
		return complete_and_route(&v);
	}
	index = image->table->relinfo->ri_IndexRelationInfo[constraint->index];
	for (int i = 0; i < index->ii_NumIndexKeyAttrs; i++)
	{
		int			column = index->ii_IndexAttrNumbers[i] - 1;

		if (column >= 0 && !TupleDescAttr(RelationGetDescr(image->table->rel), column)->attnotnull)
			v.image.isnull[column] = true;
	}
	return complete(&v);
}

void
mtm_variants_set_callbacks(struct merge_db *db)
{
	db->admits = admits;
	db->undo = undo;
	db->revert = revert;
	db->follow = follow;
	db->detach = detach;
}
