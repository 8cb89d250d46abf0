/*-------------------------------------------------------------------------
 *
 * handover.h
 *		When this node gives the leadership away; all of it in the consensus
 *		worker, and nothing on a node that does not lead.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_HANDOVER_H
#define MTM_HANDOVER_H

#include "postgres.h"

#include "core/order/order.h"
#include "consensus/raft_log/log.h"

/* To whom mtm.set_leader() named */
extern void mtm_handover_if_asked(struct order *order, uint64 now_ms);

/* If the disk of the log has stalled or is full, and a majority has working disks; W4 in worker.c */
extern void mtm_handover_if_stuck(struct order *order, struct log_store *store, uint64 now_ms);

/* K4 in retention.c */
extern void mtm_handover_if_log_is_kept(struct order *order, struct log_store *store, uint64 now_ms);

/* A member does not know this node, and so gets no log */
extern void mtm_handover_if_unknown(struct order *order, uint64 now_ms);

#endif							/* MTM_HANDOVER_H */
