/*-------------------------------------------------------------------------
 *
 * foreign_key.h
 *		Reads foreign keys from the catalog, in any supported version of PostgreSQL.
 *
 */
#ifndef MTM_COMPAT_FOREIGN_KEY_H
#define MTM_COMPAT_FOREIGN_KEY_H

#include "catalog/pg_constraint.h"
#include "pg_config_manual.h"
#include "utils/rel.h"

/* Is this a temporal key, as in FOREIGN KEY (..., PERIOD column)? */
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

/*
 * Extracts a foreign key's n referencing and referenced columns, and its "parent = child" operators.
 * "set" receives the columns listed in ON DELETE SET NULL or SET DEFAULT; *n_set is 0 if there is no
 * such list.
 */
static inline void
mtm_read_foreign_key(HeapTuple constraint, int *n, AttrNumber *child, AttrNumber *parent, Oid *equality, int *n_set,
					 AttrNumber *set)
{
	Oid			others[INDEX_MAX_KEYS];
	Oid			more[INDEX_MAX_KEYS];

	DeconstructFkConstraintRow(constraint, n, child, parent, equality, others, more, n_set, set);
}

#endif							/* MTM_COMPAT_FOREIGN_KEY_H */
