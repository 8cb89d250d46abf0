/*-------------------------------------------------------------------------
 *
 * substitute_key.c
 *		The unique index that identifies rows in place of a primary key.
 *
 * An asynchronous cluster cannot update or delete rows without a key.  If a table has neither a
 * primary key nor a replica identity index, a unique index on NOT NULL columns serves.
 *
 * All nodes must choose the same columns.  OIDs, index names and column numbers can differ between
 * them, so the choice goes by the types, number and names of the columns.  Indexes that tie
 * have the same notion of equality, so it does not matter which of them a node uses.  DDL that
 * can change the choice gives the table a new seed (key_seed.c).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "catalog/pg_am.h"
#include "catalog/pg_index.h"
#include "storage/sinval.h"
#include "utils/lsyscache.h"
#include "utils/typcache.h"

#include "base/compat/relation.h"
#include "key_seed.h"

static Form_pg_attribute
key_column(Relation table, Relation index, int i)
{
	Assert(index->rd_index->indkey.values[i] > 0);
	return TupleDescAttr(RelationGetDescr(table), index->rd_index->indkey.values[i] - 1);
}

/* Can row_key.c tell the column's values apart exactly as the index does? */
static bool
column_qualifies(Relation table, Relation index, int i)
{
	Form_pg_attribute att = key_column(table, index, i);
	Oid			base = getBaseType(att->atttypid);
	TypeCacheEntry *type = lookup_type_cache(base, TYPECACHE_EQ_OPR | TYPECACHE_HASH_EXTENDED_PROC);

	return mtm_has_no_nulls(table, att) && !mtm_type_names_objects(base) &&
		(type_is_enum(base) || mtm_type_hash_portable(base)) && OidIsValid(type->hash_extended_proc) &&
		get_op_opfamily_strategy(type->eq_opr, index->rd_opfamily[i]) == BTEqualStrategyNumber &&
		index->rd_indcollation[i] == att->attcollation;
}

static bool
index_qualifies(Relation table, Relation index)
{
	Form_pg_index form = index->rd_index;

	if (!form->indisunique || !form->indimmediate || !form->indisvalid || index->rd_rel->relam != BTREE_AM_OID ||
		!heap_attisnull(index->rd_indextuple, Anum_pg_index_indexprs, NULL) ||
		!heap_attisnull(index->rd_indextuple, Anum_pg_index_indpred, NULL))
		return false;
	for (int i = 0; i < form->indnkeyatts; i++)
	{
		if (!column_qualifies(table, index, i))
			return false;
	}
	return true;
}

/* Text, such as an email address, is more likely to be updated than a number or a UUID */
static bool
has_variable_width(Relation table, Relation index)
{
	for (int i = 0; i < index->rd_index->indnkeyatts; i++)
	{
		if (key_column(table, index, i)->attlen < 0)
			return true;
	}
	return false;
}

static bool
is_preferred(Relation table, Relation a, Relation b)
{
	int			order = has_variable_width(table, a) - has_variable_width(table, b);

	if (order == 0)
		order = a->rd_index->indnkeyatts - b->rd_index->indnkeyatts;
	for (int i = 0; order == 0 && i < a->rd_index->indnkeyatts; i++)
		order = strcmp(NameStr(key_column(table, a, i)->attname), NameStr(key_column(table, b, i)->attname));
	return order < 0;
}

static Oid
choose(Relation table, List *indexes)
{
	Relation	best = NULL;
	Oid			result;
	ListCell   *lc;

	foreach(lc, indexes)
	{
		Relation	index = index_open(lfirst_oid(lc), AccessShareLock);
		Relation	rejected = index;

		if (index_qualifies(table, index) && (best == NULL || is_preferred(table, index, best)))
		{
			rejected = best;
			best = index;
		}
		if (rejected != NULL)
			index_close(rejected, AccessShareLock);
	}
	if (best == NULL)
		return InvalidOid;
	result = RelationGetRelid(best);
	index_close(best, AccessShareLock);
	return result;
}

Oid
mtm_substitute_key(Relation table)
{
	uint64		invalidations;
	Oid			result;

	if (OidIsValid(RelationGetReplicaIndex(table)) || OidIsValid(mtm_primary_key_index(table)) ||
		!mtm_key_seeds_are_in_use())
		return InvalidOid;

	/* REINDEX CONCURRENTLY may swap two indexes while we look, so that both seem invalid */
	do
	{
		List	   *indexes;

		invalidations = SharedInvalidMessageCounter;
		indexes = RelationGetIndexList(table);
		result = choose(table, indexes);
		list_free(indexes);
	} while (invalidations != SharedInvalidMessageCounter);
	return result;
}
