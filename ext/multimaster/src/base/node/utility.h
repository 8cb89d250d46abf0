/*-------------------------------------------------------------------------
 *
 * utility.h
 *		A utility statement on its way through the modules that look at it.
 *
 * hooks.c has the steps and their order.  Each gets the call, may change it for those
 * that come after it, and hands it on, or not.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_UTILITY_H
#define MTM_UTILITY_H

#include "postgres.h"

/* for the other steps of hooks.c */
#include "access/xact.h"
#include "catalog/objectaccess.h"
#include "executor/execdesc.h"
#include "tcop/utility.h"

typedef struct MtmUtility MtmUtility;
typedef void (*MtmUtilityStep) (MtmUtility *call);

struct MtmUtility
{
	PlannedStmt *pstmt;
	const char *query_string;
	bool		read_only_tree;
	ProcessUtilityContext context;
	ParamListInfo params;
	QueryEnvironment *query_env;
	DestReceiver *dest;
	QueryCompletion *qc;
	const MtmUtilityStep *step; /* the one that has it */
	bool		is_behind;		/* a strong read that has given up its wait */
};

/* Can be called more than once: what is made of the call later changes nothing here */
static inline void
mtm_utility_next(const MtmUtility *call)
{
	MtmUtility	next = *call;

	next.step++;
	(*next.step) (&next);
}

#endif							/* MTM_UTILITY_H */
