/*-------------------------------------------------------------------------
 *
 * pulse.h
 *		A signal that shows that a process runs, and an alarm that does not depend on the time of day.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_PULSE_H
#define MTM_PULSE_H

/* In _PG_init() */
extern void mtm_pulse_init(void);

/* Returns a number that will differ at a later call, if the process runs in between */
extern uint32 mtm_pulse_probe(int procno);

/* Once in a process.  From now on its latch is set, and no lock wait sleeps through deadlock_timeout. */
extern void mtm_pulse_begin(void);

/* The alarm also calls this, in its signal handler */
extern void mtm_pulse_call(void (*function) (void));

#endif							/* MTM_PULSE_H */
