/*-------------------------------------------------------------------------
 *
 * clock.h
 *		The time by which the consensus worker judges the silence of others.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_CLOCK_H
#define MTM_CLOCK_H

#include "postgres.h"

#include "base/node/node.h"

/* No more than this passes between two readings, so the worker sleeps no longer */
#define MTM_CLOCK_STEP_MS	mtm_heartbeat_send_timeout

/* Monotonic; never falls, and stands still while the worker does not run */
extern uint64 mtm_clock_ms(void);
/* How long it stood still, in all */
extern uint64 mtm_clock_missed_ms(void);

#endif							/* MTM_CLOCK_H */
