/*-------------------------------------------------------------------------
 *
 * publish.h
 *		Copies the consensus worker's view of the cluster to shared memory, and logs elections.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_PUBLISH_H
#define MTM_PUBLISH_H

#include "consensus/raft_log/log.h"
#include "base/node/node.h"

/* Takes status_lock */
extern void mtm_publish_status(struct order *order, struct log_store *store, const struct order_local *local,
							   int my_id, bool needs_rebuild, uint64 now_ms);
/* Call this in each step of the loop */
extern void mtm_publish_elections(const struct raft *r, uint64 now_ms);

#endif							/* MTM_PUBLISH_H */
