/*-------------------------------------------------------------------------
 *
 * guard.h
 *		Keeps functions and clients from bypassing replication.  See README.md.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_GUARD_H
#define MTM_GUARD_H

#include "access/xact.h"
#include "executor/execdesc.h"
#include "fmgr.h"
#include "optimizer/planner.h"

#include "base/node/node.h"

/* In _PG_init() */
extern void mtm_calls_init(void);
/* Is the innermost watched function one of multimaster or bdr? */
extern bool mtm_calls_in_own_function(void);

/* ---- steps of hooks.c ---- */

extern bool mtm_calls_needs_function(Oid function);
extern void mtm_calls_begin(Oid function);
extern void mtm_calls_end(bool succeeded);
extern void mtm_own_tables_query(const QueryDesc *query, int eflags);
extern void mtm_own_tables_utility(MtmUtility *call);
extern void mtm_own_tables_transaction(XactEvent event);
extern PlannedStmt *mtm_row_values_plan(planner_hook_type next, Query *query, const char *text, int options, ParamListInfo params);
extern bool mtm_row_values_needs_function(Oid function);
extern void mtm_row_values_utility(MtmUtility *call);

/* Is the running statement allowed on our tables?  Since PostgreSQL 17, it calls the object access hook. */
extern bool mtm_own_tables_allow_statement(void);

#endif							/* MTM_GUARD_H */
