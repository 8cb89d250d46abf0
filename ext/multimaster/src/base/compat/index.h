/*-------------------------------------------------------------------------
 *
 * index.h
 *		Functions about indexes that changed between PostgreSQL versions.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_INDEX_H
#define MTM_COMPAT_INDEX_H

#include "access/amapi.h"
#include "access/genam.h"
#include "catalog/index.h"
#include "nodes/makefuncs.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

#if PG_VERSION_NUM >= 160000
#define mtm_set_new_file(index) \
	RelationSetNewRelfilenumber(index, (index)->rd_rel->relpersistence)
#else
#define mtm_set_new_file(index) \
	RelationSetNewRelfilenode(index, (index)->rd_rel->relpersistence)
#endif

#if PG_VERSION_NUM >= 180000
#define mtm_index_beginscan(heap, index, snapshot, n_keys) \
	index_beginscan((heap), (index), (snapshot), NULL, (n_keys), 0)
#else
#define mtm_index_beginscan(heap, index, snapshot, n_keys) \
	index_beginscan((heap), (index), (snapshot), (n_keys), 0)
#endif

/* The strategy of equality in a column of a B-tree or of a temporal key; InvalidStrategy if it has none */
static inline StrategyNumber
mtm_equality_strategy(Relation index, int column)
{
#if PG_VERSION_NUM >= 180000
	return IndexAmTranslateCompareType(COMPARE_EQ, index->rd_rel->relam, index->rd_opfamily[column], true);
#else
	return BTEqualStrategyNumber;
#endif
}

/* A scan key that compares such a column with a value.  A temporal key's index may return further rows. */
static inline void
mtm_init_equality_key(ScanKey key, Relation index, int column, Datum value, bool isnull)
{
	const StrategyNumber strategy = mtm_equality_strategy(index, column);
	const Oid	type = index->rd_opcintype[column];
	const Oid	operator = get_opfamily_member(index->rd_opfamily[column], type, type, (int16) strategy);

	if (!OidIsValid(operator))
		elog(ERROR, "missing equality operator of type %u in opfamily %u", type, index->rd_opfamily[column]);
	ScanKeyEntryInitialize(key, isnull ? SK_ISNULL | SK_SEARCHNULL : 0, (AttrNumber) (column + 1), strategy, InvalidOid,
						   index->rd_indcollation[column], get_opcode(operator), value);
}

/* Does this ALTER TABLE subcommand drop and recreate the indexes and constraints of its column? */
static inline bool
mtm_recreates_dependents(const AlterTableCmd *cmd)
{
#if PG_VERSION_NUM >= 170000
	if (cmd->subtype == AT_SetExpression)
		return true;
#endif
	return cmd->subtype == AT_AlterColumnType;
}

/* Anew, with writers kept out; leaves it valid */
static inline void
mtm_reindex_index(Oid index)
{
	ReindexParams params = {0};

#if PG_VERSION_NUM >= 170000
	reindex_index(NULL, index, false, get_rel_persistence(index), &params);
#else
	reindex_index(index, false, get_rel_persistence(index), &params);
#endif
}

static inline IndexInfo *
mtm_make_index_info(int n_columns, int n_keys, Oid am, List *predicate, bool unique,
					bool nulls_not_distinct, bool summarizing)
{
#if PG_VERSION_NUM >= 180000
	return makeIndexInfo(n_columns, n_keys, am, NIL, predicate, unique, nulls_not_distinct,
						 false, true, summarizing, false);
#elif PG_VERSION_NUM >= 160000
	return makeIndexInfo(n_columns, n_keys, am, NIL, predicate, unique, nulls_not_distinct,
						 false, true, summarizing);
#else
	return makeIndexInfo(n_columns, n_keys, am, NIL, predicate, unique, nulls_not_distinct,
						 false, true);
#endif
}

#if PG_VERSION_NUM >= 160000
#define mtm_am_is_summarizing(routine)	((routine)->amsummarizing)
#else
#define mtm_am_is_summarizing(routine)	false
#endif

/* The entry of an index that will be built concurrently */
static inline Oid
mtm_index_create(Relation heap, const char *name, IndexInfo *info, List *column_names, Oid am,
				 Oid tablespace, Oid *collations, Oid *classes, Datum *class_options,
				 int16 *options, Datum reloptions)
{
	const bits16 flags = INDEX_CREATE_SKIP_BUILD | INDEX_CREATE_CONCURRENT;

#if PG_VERSION_NUM >= 170000
	return index_create(heap, name, InvalidOid, InvalidOid, InvalidOid, InvalidRelFileNumber,
						info, column_names, am, tablespace, collations, classes, class_options,
						options, NULL, reloptions, flags, 0, false, false, NULL);
#else
	info->ii_OpclassOptions = class_options;
	return index_create(heap, name, InvalidOid, InvalidOid, InvalidOid, InvalidOid,
						info, column_names, am, tablespace, collations, classes,
						options, reloptions, flags, 0, false, false, NULL);
#endif
}

#endif							/* MTM_COMPAT_INDEX_H */
