/*-------------------------------------------------------------------------
 *
 * relation.h
 *		Relation descriptor functions that changed between PostgreSQL versions.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_RELATION_H
#define MTM_COMPAT_RELATION_H

#include "utils/builtins.h"
#include "utils/rel.h"
#include "utils/syscache.h"
#include "utils/relcache.h"

#if PG_VERSION_NUM >= 180000
#define mtm_primary_key_index(rel)	RelationGetPrimaryKeyIndex(rel, false)
#else
#define mtm_primary_key_index(rel)	RelationGetPrimaryKeyIndex(rel)
#endif

/* A generated column that is computed when it is read */
#if PG_VERSION_NUM >= 180000
#define mtm_is_virtual(att)	((att)->attgenerated == ATTRIBUTE_GENERATED_VIRTUAL)
#else
#define mtm_is_virtual(att)	false
#endif

/* A CHECK constraint can be NOT ENFORCED */
#if PG_VERSION_NUM >= 180000
#define mtm_check_is_enforced(check)	((check)->ccenforced)
#else
#define mtm_check_is_enforced(check)	true
#endif

/* A NOT NULL constraint can be NOT VALID */
#if PG_VERSION_NUM >= 180000
#define mtm_has_no_nulls(rel, att) \
	(TupleDescCompactAttr(RelationGetDescr(rel), (att)->attnum - 1)->attnullability == ATTNULLABLE_VALID)
#else
#define mtm_has_no_nulls(rel, att)	((att)->attnotnull)
#endif

/*
 * pg_index.indexprs or indpred, or NULL.  RelationGetIndexExpressions() would plan them, which
 * calls user-defined functions and can fail.
 */
static inline Node *
mtm_index_stored_tree(Relation index, AttrNumber column)
{
	bool		isnull;
	Datum		tree = SysCacheGetAttr(INDEXRELID, index->rd_indextuple, column, &isnull);

	return isnull ? NULL : stringToNode(TextDatumGetCString(tree));
}

#endif							/* MTM_COMPAT_RELATION_H */
