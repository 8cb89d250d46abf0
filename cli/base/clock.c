/*-------------------------------------------------------------------------
 *
 * clock.c
 *		The clock for deadlines, and an interruptible sleep.
 *
 *-------------------------------------------------------------------------
 */
#include "clock.h"

#include <poll.h>
#include <time.h>

int64_t
clock_ms(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return (int64_t) now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

void
sleep_ms(int ms)
{
	/* poll, not nanosleep: a signal ends the sleep early */
	poll(NULL, 0, ms);
}
