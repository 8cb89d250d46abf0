/*-------------------------------------------------------------------------
 *
 * stable_output.h
 *		Holds back a session's output until the log entries that it reveals are stable.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_STABLE_OUTPUT_H
#define MTM_STABLE_OUTPUT_H

#include "executor/execdesc.h"

#include "base/node/node.h"

extern void mtm_output_init(void);
/* The consensus worker says whether any node has a lease, before further entries can become visible */
extern void mtm_output_set_leased(bool any);

/* Further output may tell the client about this entry.  Safe in a commit callback. */
extern void mtm_output_reveals(uint64 index);

/* ---- steps of hooks.c ---- */

extern void mtm_output_utility(MtmUtility *call);
/* A transaction or subtransaction is being rolled back */
extern void mtm_output_abort(void);

/* These are only for sessions with strong reads */
extern void mtm_output_watch(void);
/* The transaction may call this function from now on */
extern void mtm_output_function(Oid function);
/* The session has read this table without a query */
extern void mtm_output_table(const char *schema, const char *name);
/* The query has its snapshot */
extern void mtm_output_executor_start(const QueryDesc *query);
/* Around ExecutorRun */
extern void mtm_output_executor_run(const QueryDesc *query);
extern void mtm_output_executor_ran(const QueryDesc *query);

#endif							/* MTM_STABLE_OUTPUT_H */
