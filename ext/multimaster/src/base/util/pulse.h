/*-------------------------------------------------------------------------
 *
 * pulse.h
 *		A liveness probe for processes, and a periodic timer that does not depend on the wall clock.
 *
 */
#ifndef MTM_PULSE_H
#define MTM_PULSE_H

/* Requests shared memory and installs the signal handler; called from _PG_init() */
extern void mtm_pulse_init(void);

/*
 * Signals the process, and returns a counter.  A later call returns a different value if the process has
 * run since.
 */
extern uint32 mtm_pulse_probe(int procno);

/*
 * Starts this process's timer; call it only once.  Every second, the timer sets the latch and, during a
 * lock wait, triggers a pending deadlock check.
 */
extern void mtm_pulse_begin(void);

/* Registers a function for the timer to call.  It runs in the signal handler. */
extern void mtm_pulse_call(void (*function) (void));

#endif							/* MTM_PULSE_H */
