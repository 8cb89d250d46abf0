/*-------------------------------------------------------------------------
 *
 * node_state.h
 *		Whether this node may serve clients.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_NODE_STATE_H
#define MTM_NODE_STATE_H

#include "postgres.h"

#include "core/order/order.h"

/* The state as of now; disabled: consensus was left for good */
extern enum order_node_state mtm_node_state(struct order *order, bool disabled, uint64 now_ms);
/* Answer to a strong read; false: not to one that this module waits for */
extern bool mtm_node_state_read_done(uint64 ctx, bool ok, uint64 index);

/* In _PG_init() of a node */
extern void mtm_node_state_init(void);
/* For any process: has this node gone offline because it lagged (S2), and not come back yet? */
extern bool mtm_is_left_behind(void);
/* The caller's own work caused the lag, and is over.  Lets the node return at once, and waits briefly for that. */
extern void mtm_excuse_lag(void);

#endif							/* MTM_NODE_STATE_H */
