/*-------------------------------------------------------------------------
 *
 * clock.h
 *		The clock for deadlines, and an interruptible sleep.
 *
 *-------------------------------------------------------------------------
 */
#ifndef CLOCK_H
#define CLOCK_H

#include <stdint.h>

extern int64_t clock_ms(void);	/* monotonic */
extern void sleep_ms(int ms);

#endif							/* CLOCK_H */
