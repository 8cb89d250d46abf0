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

/* The time for the other nodes to hear that this one is back, and for this one to hear what they did until then */
#define MTM_RETURN_NOTICED_MS	(2 * (uint64) mtm_heartbeat_send_timeout + 500)

/* The state as of now; disabled: consensus was left for good */
extern enum order_node_state mtm_node_state(struct order *order, bool disabled, uint64 now_ms);
/* Answer to a strong read; false: not to one that this module waits for */
extern bool mtm_node_state_read_done(uint64 ctx, bool ok, uint64 index);

/* In _PG_init() of a node */
extern void mtm_node_state_init(void);
/* For any process: has this node gone offline because it lagged (S2), and not come back yet? */
extern bool mtm_is_left_behind(void);
/* For any process: until this node has applied that entry, it may lack DDL that did not wait for it (S11) */
extern uint64 mtm_return_index(void);
/* The caller's own work caused the lag, and is over.  Lets the node return at once, and waits briefly for that. */
extern void mtm_excuse_lag(void);

#endif							/* MTM_NODE_STATE_H */
