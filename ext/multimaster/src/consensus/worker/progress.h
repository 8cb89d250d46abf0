/*-------------------------------------------------------------------------
 *
 * progress.h
 *		How fast the members apply, how long they will need, and how far
 *		this node is behind; all of it in the consensus worker.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_PROGRESS_H
#define MTM_PROGRESS_H

#include "postgres.h"

#include "core/order/order.h"

typedef struct MtmProgressRate
{
	double		entries_per_s;	/* applied */
	double		left_s;			/* until target is reached; -1: not at this rate */
} MtmProgressRate;

/* The end of what there is to apply, as far as it is known here */
extern uint64 mtm_progress_target(const struct order *order);

/* What a member has applied, and what there is to apply, at this time */
extern void mtm_progress_note(int id, uint64 now_ms, uint64 applied, uint64 target);
extern MtmProgressRate mtm_progress_rate(int id);

#define MTM_LAG_SAMPLES		256

/* When a growing target reached which index; starts zeroed */
typedef struct MtmLagClock
{
	int			n;
	struct MtmLagSample
	{
		uint64		at_ms;
		uint64		target;
	}			seen[MTM_LAG_SAMPLES];
} MtmLagClock;

/* How long ago did the target reach the next entry that this node has to apply? */
extern uint64 mtm_progress_lag_ms(MtmLagClock *lag, uint64 now_ms, uint64 applied, uint64 target);

#endif							/* MTM_PROGRESS_H */
