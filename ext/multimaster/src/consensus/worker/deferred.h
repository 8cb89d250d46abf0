/*-------------------------------------------------------------------------
 *
 * deferred.h
 *		Proposals of other nodes that wait at the leader for their group.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_DEFERRED_H
#define MTM_DEFERRED_H

#include "base/node/node.h"

/* order_receive(), now or in mtm_deferred_deliver() */
extern void mtm_deferred_receive(struct order *order, const struct wire_msg *msg, uint64 now_ms);
extern void mtm_deferred_deliver(struct order *order, uint64 now_ms);

#endif							/* MTM_DEFERRED_H */
