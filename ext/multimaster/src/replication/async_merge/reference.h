/*-------------------------------------------------------------------------
 *
 * reference.h
 *		One value of a foreign key, and the rows that have it: what foreign.c works with.
 *
 * The parent is the row or table that is referred to, a child one that refers.  All of these
 * functions leave what they allocate to the caller's memory context.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_MERGE_REFERENCE_H
#define MTM_MERGE_REFERENCE_H

#include "base/user_code/shield.h"
#include "merge_private.h"

/* ---- own_sql.c ---- */

/* The columns of a statement whose rows are asked for */
typedef struct MtmFoundRow
{
	Oid			relid;			/* may be a partition of the statement's table */
	ItemPointerData tid;
	HeapTupleHeader values;		/* of the type of the statement's table */
} MtmFoundRow;

/* As the owner of the table.  Returns how many rows; rows, unless NULL, gets them as MtmFoundRows */
extern uint64 mtm_own_sql_read(Oid table, const char *query, const MtmParameters *params, List **rows);
/*
 * The same for one that may write.  If a constraint, a type or a user's function is against it,
 * nothing happens, and it returns 0.  index, unless NULL, gets the name of the unique index that was, or NULL.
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
	Oid			equality[INDEX_MAX_KEYS];	/* parent = child */
	int			n_set;
	AttrNumber	set[INDEX_MAX_KEYS];	/* of the child, by SET NULL and SET DEFAULT */
} MtmForeignKey;

typedef enum MtmReferenceCause
{
	MTM_PARENT_GONE,			/* the values have the types of the parent's columns */
	MTM_CHILD_WRITTEN,			/* ... of the child's */
	MTM_CHILD_SET				/* the same, by ON DELETE SET */
} MtmReferenceCause;

typedef struct MtmReference
{
	MtmForeignKey key;
	MtmReferenceCause cause;
	const AttrNumber *columns;	/* in key: those that the values are from */
	MtmParameters params;
	Oid			relid;			/* of the merged row, or InvalidOid */
	ItemPointerData tid;
} MtmReference;

/* Fills in all but the values */
extern void mtm_reference_init(MtmReference *ref, Oid constraint, MtmReferenceCause cause);
extern bool mtm_reference_has_children(const MtmReference *ref);
/* False: there is none */
extern bool mtm_reference_lock_parent(const MtmReference *ref);
/* Returns them, as MtmFoundRows */
extern List *mtm_reference_lock_children(const MtmReference *ref);
extern void mtm_reference_delete_child(const MtmReference *ref, const MtmFoundRow *child);
/* To NULL or the default, as the constraint says.  Returns the new row; NULL: it is not allowed */
extern MtmFoundRow *mtm_reference_set_child(const MtmReference *ref, const MtmFoundRow *child);
/* Inserts the deleted parent again, without unique values that others have by now.  NULL: it cannot */
extern MtmFoundRow *mtm_reference_restore_parent(const MtmReference *ref);

/* ---- foreign.c ---- */

extern List *mtm_foreign_constraints(Relation rel, MtmReferenceCause cause);

#endif							/* MTM_MERGE_REFERENCE_H */
