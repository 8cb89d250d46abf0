/*-------------------------------------------------------------------------
 *
 * constraint.h
 *		A CHECK constraint for AddRelationNewConstraints(): since PostgreSQL 18
 *		it must say that it is enforced.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_CONSTRAINT_H
#define MTM_COMPAT_CONSTRAINT_H

#include "nodes/parsenodes.h"

/* One that the rows are known to satisfy.  Without a name, PostgreSQL chooses one. */
static inline Constraint *
mtm_make_valid_check(char *name, Expr *condition)
{
	Constraint *check = makeNode(Constraint);

	check->contype = CONSTR_CHECK;
	check->conname = name;
	check->location = -1;
	check->cooked_expr = nodeToString(condition);
	check->initially_valid = check->skip_validation = true;
#if PG_VERSION_NUM >= 180000
	check->is_enforced = true;
#endif
	return check;
}

#endif							/* MTM_COMPAT_CONSTRAINT_H */
