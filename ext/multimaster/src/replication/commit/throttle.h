/*-------------------------------------------------------------------------
 *
 * throttle.h
 *		Writers go at the pace of a majority's appliers.
 *
 *	 core/flow			computes the rate
 *	 throttle_rate.c	gives it its input, in the applier and the consensus worker
 *	 throttle.c			makes sessions keep to it
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_THROTTLE_H
#define MTM_THROTTLE_H

#include "core/flow/flow.h"
#include "base/node/node.h"

struct log_store;

/* ---- throttle.c ---- */

typedef struct MtmThrottleStats
{
	bool		stopped;		/* the pacer's log is nearly full */
	uint32		waiting;		/* sessions */
	uint64		waits;			/* since the server started */
	uint64		wait_us;		/* of the waits that have ended */
} MtmThrottleStats;

/* Backend: wait until changes of this size may be proposed.  May raise 40001 or be cancelled */
extern void mtm_throttle_commit(uint64 bytes);
/* The same before each fragment that COMMIT sends */
extern void mtm_throttle_fragment(void);
extern bool mtm_throttle_is_active(void);
extern MtmThrottleStats mtm_throttle_stats(void);
/* Consensus worker */
extern void mtm_throttle_set(const struct flow_decision *decision);
extern void mtm_throttle_init(void);

/* ---- throttle_rate.c ---- */

/* Applier: it begins to work; it has processed the log up to index */
extern void mtm_throttle_apply_begins(void);
extern void mtm_throttle_apply_reached(uint64 index);

/* Consensus worker.  txn is NULL for an entry that is not a transaction */
extern void mtm_throttle_start(uint64 applied);
extern void mtm_throttle_decided(uint64 index, const struct wire_entry *txn);
extern void mtm_throttle_tick(struct order *order, struct log_store *store, uint64 now_ms);
extern uint64 mtm_throttle_next_due(void);
extern void mtm_throttle_end(void);

/* Anybody: fill in the figures that concern flow control */
extern void mtm_throttle_figures(struct wire_figures *figures);
/* The node for whose sake this member throttles its writers; 0: none, or not known */
extern int	mtm_throttled_by(const MtmMemberStatus *m);
/* Estimated apply work that another node has left; negative if not known */
extern double mtm_throttle_work_ms(int id);
extern void mtm_throttle_rate_init(void);

#endif							/* MTM_THROTTLE_H */
