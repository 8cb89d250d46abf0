/*-------------------------------------------------------------------------
 *
 * foreign_key.h
 *		What the catalog says of a foreign key.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_FOREIGN_KEY_H
#define MTM_COMPAT_FOREIGN_KEY_H

#include "catalog/pg_constraint.h"
#include "pg_config_manual.h"
#include "utils/rel.h"

/* FOREIGN KEY (..., PERIOD column) */
#if PG_VERSION_NUM >= 180000
#define mtm_has_period(constraint)	((constraint)->conperiod)
#else
#define mtm_has_period(constraint)	false
#endif

/* A copy of RelationGetFKeyList() without the keys that are NOT ENFORCED */
static inline List *
mtm_enforced_foreign_keys(Relation rel)
{
	List	   *keys = copyObject(RelationGetFKeyList(rel));
#if PG_VERSION_NUM >= 180000
	ListCell   *lc;

	foreach(lc, keys)
	{
		if (!lfirst_node(ForeignKeyCacheInfo, lc)->conenforced)
			keys = foreach_delete_current(keys, lc);
	}
#endif
	return keys;
}

/* Columns of both sides, and the operators "parent = child"; set: those that ON DELETE SET names, if
 * not all */
static inline void
mtm_read_foreign_key(HeapTuple constraint, int *n, AttrNumber *child, AttrNumber *parent, Oid *equality, int *n_set,
					 AttrNumber *set)
{
	Oid			others[INDEX_MAX_KEYS];
	Oid			more[INDEX_MAX_KEYS];

	DeconstructFkConstraintRow(constraint, n, child, parent, equality, others, more, n_set, set);
}

#endif							/* MTM_COMPAT_FOREIGN_KEY_H */
