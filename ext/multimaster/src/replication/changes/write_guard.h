/*-------------------------------------------------------------------------
 *
 * write_guard.h
 *		The steps of hooks.c that keep triggers in an applier from changing replicated data.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_WRITE_GUARD_H
#define MTM_WRITE_GUARD_H

#include "nodes/nodes.h"
#include "utils/relcache.h"

/* These are called only behind the shield */
extern void mtm_write_guard_utility(const Node *stmt);
extern void mtm_write_guard_truncate(Oid relid);
extern void mtm_write_guard_row(Relation relation);

/* Around a trigger, in the shield's subtransaction */
extern void mtm_write_guard_begin_call(void);
extern void mtm_write_guard_end_call(void);

#endif							/* MTM_WRITE_GUARD_H */
