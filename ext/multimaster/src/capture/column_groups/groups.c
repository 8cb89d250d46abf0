/*-------------------------------------------------------------------------
 *
 * groups.c
 *		Which columns of a table must be merged together (core/merge/columns.h, C2).
 *
 * No node has checked a row that combines the columns of two updates.  So whatever can reject a
 * combination of values ties its columns together: a CHECK constraint, a unique key, a foreign
 * key, the partition bound, and the expressions and predicate of any index.
 *
 * A generated column is normally recomputed from the merged row.  If the result could be
 * rejected, it is tied to its inputs instead.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/sysattr.h"
#include "catalog/pg_type.h"
#include "optimizer/optimizer.h"
#include "rewrite/rewriteHandler.h"
#include "utils/lsyscache.h"
#include "utils/partcache.h"

#include "base/compat/foreign_key.h"
#include "base/compat/relation.h"
#include "columns.h"

/* A whole-row reference uses all columns */
static Bitmapset *
columns_in(Relation rel, void *expression)
{
	Bitmapset  *used = NULL;
	Bitmapset  *columns = NULL;

	pull_varattnos(expression, 1, &used);
	for (int attnum = 1; attnum <= RelationGetNumberOfAttributes(rel); attnum++)
	{
		if (bms_is_member(attnum - FirstLowInvalidHeapAttributeNumber, used) ||
			bms_is_member(InvalidAttrNumber - FirstLowInvalidHeapAttributeNumber, used))
			columns = bms_add_member(columns, attnum);
	}
	return columns;
}

Bitmapset *
mtm_generated_inputs(Relation rel, AttrNumber attnum)
{
	return columns_in(rel, build_column_default(rel, attnum));
}

static Bitmapset *
columns_tied_by_index(Relation rel, Oid index_oid)
{
	Relation	index = index_open(index_oid, AccessShareLock);
	Bitmapset  *columns = bms_join(columns_in(rel, mtm_index_stored_tree(index, Anum_pg_index_indexprs)),
								   columns_in(rel, mtm_index_stored_tree(index, Anum_pg_index_indpred)));

	for (int i = 0; index->rd_index->indisunique && i < IndexRelationGetNumberOfKeyAttributes(index); i++)
	{
		if (index->rd_index->indkey.values[i] != InvalidAttrNumber)
			columns = bms_add_member(columns, index->rd_index->indkey.values[i]);
	}
	index_close(index, AccessShareLock);
	return columns;
}

/* A list with one set of attribute numbers for each constraint */
static List *
constraint_columns(Relation rel)
{
	List	   *sets = list_make1(columns_in(rel, RelationGetPartitionQual(rel)));
	TupleConstr *constr = RelationGetDescr(rel)->constr;
	ListCell   *lc;

	for (int i = 0; constr != NULL && i < constr->num_check; i++)
	{
		if (mtm_check_is_enforced(&constr->check[i]))
			sets = lappend(sets, columns_in(rel, stringToNode(constr->check[i].ccbin)));
	}
	foreach(lc, RelationGetIndexList(rel))
		sets = lappend(sets, columns_tied_by_index(rel, lfirst_oid(lc)));
	foreach(lc, mtm_enforced_foreign_keys(rel))
	{
		const ForeignKeyCacheInfo *key = lfirst(lc);
		Bitmapset  *columns = NULL;

		for (int i = 0; i < key->nkeys; i++)
			columns = bms_add_member(columns, key->conkey[i]);
		sets = lappend(sets, columns);
	}
	return sets;
}

static bool
is_generated(Relation rel, AttrNumber attnum)
{
	Form_pg_attribute att = TupleDescAttr(RelationGetDescr(rel), attnum - 1);

	return !att->attisdropped && att->attgenerated != '\0';
}

static bool
is_in_any(const List *sets, AttrNumber attnum)
{
	ListCell   *lc;

	foreach(lc, sets)
	{
		if (bms_is_member(attnum, lfirst(lc)))
			return true;
	}
	return false;
}

bool
mtm_column_is_constrained(Relation rel, AttrNumber attnum)
{
	return is_in_any(constraint_columns(rel), attnum);
}

AttrNumber
mtm_constrained_dependent(Relation rel, AttrNumber attnum)
{
	for (int other = 1; other <= RelationGetNumberOfAttributes(rel); other++)
	{
		Form_pg_attribute att = TupleDescAttr(RelationGetDescr(rel), other - 1);

		/* The merge checks NOT NULL only for the values that it computes, that is, for stored columns */
		if (is_generated(rel, other) && bms_is_member(attnum, mtm_generated_inputs(rel, other)) &&
			(mtm_column_is_constrained(rel, other) || (att->attnotnull && mtm_is_virtual(att))))
			return other;
	}
	return InvalidAttrNumber;
}

int *
mtm_column_groups(Relation rel, const Bitmapset *key)
{
	int			natts = RelationGetNumberOfAttributes(rel);
	int		   *group = palloc(sizeof(int) * natts);
	List	   *sets = constraint_columns(rel);
	ListCell   *lc;

	for (int attnum = 1; attnum <= natts; attnum++)
	{
		Form_pg_attribute att = TupleDescAttr(RelationGetDescr(rel), attnum - 1);

		group[attnum - 1] = attnum - 1;
		if (is_generated(rel, attnum) &&
			(att->attnotnull || is_in_any(sets, attnum) || get_typtype(att->atttypid) == TYPTYPE_DOMAIN))
			sets = lappend(sets, bms_add_member(mtm_generated_inputs(rel, attnum), attnum));
	}
	foreach(lc, sets)
	{
		Bitmapset  *columns = bms_difference(lfirst(lc), key);
		int			attnum = -1;

		while ((attnum = bms_next_member(columns, attnum)) >= 0)
			merge_groups_join(group, natts, bms_next_member(columns, -1) - 1, attnum - 1);
	}
	return group;
}
