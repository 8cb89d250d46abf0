/*-------------------------------------------------------------------------
 *
 * deferred.h
 *		Holds back other nodes' proposals on the leader until their commit group is complete.
 *
 */
#ifndef MTM_DEFERRED_H
#define MTM_DEFERRED_H

#include "base/node/node.h"

/* Passes a message to order_receive(), unless it is a proposal that should wait for its group */
extern void mtm_deferred_receive(struct order *order, const struct wire_msg *msg, uint64 now_ms);

/* Passes all deferred proposals to order_receive() */
extern void mtm_deferred_deliver(struct order *order, uint64 now_ms);

#endif							/* MTM_DEFERRED_H */
