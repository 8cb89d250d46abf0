/*-------------------------------------------------------------------------
 *
 * worker_private.h
 *		Declarations shared by the consensus worker's main loop (worker.c) and status.c.
 *
 * The variables are local to the worker process, and need no lock.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_WORKER_PRIVATE_H
#define MTM_WORKER_PRIVATE_H

#include "base/node/node.h"
#include "consensus/raft_log/log.h"

/* ---- worker.c ---- */

extern struct order *mtm_worker_order;	/* Raft and certification; NULL until created from the log */
extern struct log_store *mtm_worker_store;	/* the Raft log; NULL unless it is open */
extern MtmNodeConfig mtm_worker_node;	/* contents of the node file */
extern bool mtm_worker_stopped; /* W2: the node has left consensus */
extern bool mtm_worker_needs_rebuild;	/* it left because it is too far behind, or is an old copy */
extern bool mtm_worker_status_dirty;	/* publish the status without waiting for the next period */

/* ---- status.c ---- */

extern void mtm_worker_publish_members(const MtmMember *members, int n);
extern void mtm_worker_publish_last_members(void);
extern void mtm_worker_publish_status(uint64 now_ms);
extern void mtm_worker_publish_node(void);

#endif							/* MTM_WORKER_PRIVATE_H */
