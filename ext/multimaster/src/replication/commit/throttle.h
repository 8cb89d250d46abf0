/*-------------------------------------------------------------------------
 *
 * throttle.h
 *		Flow control: commits wait in one place, so that the appliers can keep up.
 *
 *	 core/flow			computes the limits
 *	 throttle_rate.c	gives it its input, in the applier and the consensus worker
 *	 throttle.c			makes sessions keep to them
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_THROTTLE_H
#define MTM_THROTTLE_H

#include "core/flow/flow.h"
#include "base/node/node.h"

struct log_store;

/* ---- throttle.c ---- */

/* Totals are since the server started.  During a pause, all waiting is attributed to the pause. */
typedef struct MtmThrottleStats
{
	/* the pace of the majority: mtm.stat_throttle */
	bool		stopped;		/* the pacer's log is nearly full */
	uint32		waiting;		/* sessions */
	uint64		waits;
	uint64		wait_us;
	/* the other limits: mtm.flow_control */
	bool		paused;
	TimestampTz paused_since;
	uint64		pauses;
	int64		paused_us;
	uint32		pause_waiting;
	uint64		pause_waits;
	int			slowdown;		/* percent */
} MtmThrottleStats;

/* Backend: wait until changes of this size may be proposed.  May raise 40001 or be cancelled */
extern void mtm_throttle_commit(uint64 bytes, bool paced);
/* The same before each fragment that COMMIT sends */
extern void mtm_throttle_fragment(void);
/* After the commit: note the delay that the next one owes.  Raises no error */
extern void mtm_throttle_committed(void);
/* Are commits paced or paused? */
extern bool mtm_throttle_is_active(void);
extern MtmThrottleStats mtm_throttle_stats(void);
/* Consensus worker */
extern void mtm_throttle_set(const struct flow_decision *decision);
extern void mtm_throttle_init(void);

/* ---- throttle_rate.c ---- */

extern int	mtm_max_apply_lag;	/* ms; -1: no limit */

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
