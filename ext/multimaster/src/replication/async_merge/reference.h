/*-------------------------------------------------------------------------
 *
 * reference.h
 *		Operations on the rows that have one value of a foreign key, for foreign.c.
 *
 * The parent is the referenced row or table, and a child is a referencing one.  All these functions
 * allocate in the caller's memory context, and leave the cleanup to the caller.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_MERGE_REFERENCE_H
#define MTM_MERGE_REFERENCE_H

#include "base/user_code/shield.h"
#include "merge_private.h"

/* ---- own_sql.c ---- */

/* One result row.  A statement whose rows are requested must return these three columns. */
typedef struct MtmFoundRow
{
	Oid			relid;			/* may be a partition of the statement's table */
	ItemPointerData tid;
	HeapTupleHeader values;		/* the row, in the row type of the statement's table */
} MtmFoundRow;

/*
 * Runs a query as the table's owner, and returns the number of rows.  If "rows" is not NULL, it
 * receives them as a list of MtmFoundRow.
 */
extern uint64 mtm_own_sql_read(Oid table, const char *query, const MtmParameters *params, List **rows);

/*
 * Likewise for a statement that may write, in a subtransaction.  If it fails because of a constraint, a
 * data type or a user-defined function, it has no effect and we return 0.  If "index" is not NULL, it
 * receives the name of the violated unique index, or NULL.
 */
extern uint64 mtm_own_sql_try(Oid table, const char *query, const MtmParameters *params, List **rows, char **index);

/* ---- reference.c ---- */

typedef struct MtmForeignKey
{
	Oid			constraint;
	Oid			child;
	Oid			parent;
	char		on_delete;
	bool		valid;
	int			n;
	AttrNumber	child_column[INDEX_MAX_KEYS];
	AttrNumber	parent_column[INDEX_MAX_KEYS];
	Oid			equality[INDEX_MAX_KEYS];	/* operators for "parent column = child column" */
	int			n_set;
	AttrNumber	set[INDEX_MAX_KEYS];	/* child columns that SET NULL and SET DEFAULT change */
} MtmForeignKey;

typedef enum MtmReferenceCause
{
	MTM_PARENT_GONE,			/* a parent was deleted or changed; the values have its column types */
	MTM_CHILD_WRITTEN,			/* a child was written; the values have its column types */
	MTM_CHILD_SET				/* likewise, but by a repair's SET NULL or SET DEFAULT */
} MtmReferenceCause;

typedef struct MtmReference
{
	MtmForeignKey key;
	MtmReferenceCause cause;
	const AttrNumber *columns;	/* the columns that the values come from; points into "key" */
	MtmParameters params;
	Oid			relid;			/* table of the merged row, or InvalidOid */
	ItemPointerData tid;
} MtmReference;

/* Initializes *ref, except for the values in ref->params */
extern void mtm_reference_init(MtmReference *ref, Oid constraint, MtmReferenceCause cause);
extern bool mtm_reference_has_children(const MtmReference *ref);
/* Locks the parent FOR KEY SHARE.  Returns false if it does not exist. */
extern bool mtm_reference_lock_parent(const MtmReference *ref);
/* Locks the children FOR UPDATE, and returns them as a list of MtmFoundRow */
extern List *mtm_reference_lock_children(const MtmReference *ref);
extern void mtm_reference_delete_child(const MtmReference *ref, const MtmFoundRow *child);
/* Applies SET NULL or SET DEFAULT to a child.  Returns the new row, or NULL if the update is not allowed. */
extern MtmFoundRow *mtm_reference_set_child(const MtmReference *ref, const MtmFoundRow *child);

/*
 * Restores the deleted parent, with nulls for any unique values that other rows have taken since.
 * Returns NULL if that is not possible.
 */
extern MtmFoundRow *mtm_reference_restore_parent(const MtmReference *ref);

/* ---- foreign.c ---- */

extern List *mtm_foreign_constraints(Relation rel, MtmReferenceCause cause);

#endif							/* MTM_MERGE_REFERENCE_H */
