/*-------------------------------------------------------------------------
 *
 * steady_time.h
 *		A clock that is never set back.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_STEADY_TIME_H
#define MTM_STEADY_TIME_H

#include <time.h>

#include "datatype/timestamp.h"

/*
 * For waits and periods, in the place of GetCurrentTimestamp(): a clock that is set back must not
 * prolong them.  It is no time of day, and the same in all processes.  0 is long ago.
 */
static inline TimestampTz
mtm_steady_time(void)
{
	struct timespec ts;

	clock_gettime(CLOCK_MONOTONIC, &ts);
	return USECS_PER_DAY + ts.tv_sec * USECS_PER_SEC + ts.tv_nsec / 1000;
}

#endif							/* MTM_STEADY_TIME_H */
