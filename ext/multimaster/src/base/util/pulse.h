/*-------------------------------------------------------------------------
 *
 * pulse.h
 *		An alarm, once a second, that does not depend on the time of day.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_PULSE_H
#define MTM_PULSE_H

#include "port/atomics.h"

/* Once in a process.  From now on its latch is set, and no lock wait sleeps through deadlock_timeout. */
extern void mtm_pulse_begin(void);

/* The pulse also adds one to this */
extern void mtm_pulse_count_in(pg_atomic_uint32 *counter);

/* ... and calls this, in its signal handler */
extern void mtm_pulse_call(void (*function) (void));

#endif							/* MTM_PULSE_H */
