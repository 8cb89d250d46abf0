/*-------------------------------------------------------------------------
 *
 * clock.c
 *		The time by which the consensus worker judges the silence of others.
 *
 * Who did not listen cannot say that the others were silent.  When a virtual
 * machine is paused or moved, a host is overcommitted, or a debugger holds the
 * process, no timer must find a dead leader in the moment that it goes on:
 * on one host all nodes would do so at once, and refuse their clients for want
 * of a majority that has been there all the time.  So at most one step passes
 * between two readings, however long the worker was away, and what the others
 * have sent meanwhile is read before a timer runs out.
 *
 * Only liveness depends on it.  Leases, which must not outlive real time, have
 * a clock of their own (mtm_lease_clock_ms()).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <time.h>

#include "clock.h"

static uint64 read_at_ms = 0;	/* real time; 0: never read */
static uint64 clock_ms;
static uint64 missed_ms = 0;

uint64
mtm_clock_ms(void)
{
	struct timespec ts;
	uint64		real_ms;

	clock_gettime(CLOCK_MONOTONIC, &ts);
	real_ms = (uint64) ts.tv_sec * 1000 + ts.tv_nsec / 1000000;
	if (read_at_ms == 0)
		clock_ms = real_ms;
	else
	{
		uint64		passed_ms = Min(real_ms - read_at_ms, (uint64) MTM_CLOCK_STEP_MS);

		clock_ms += passed_ms;
		missed_ms += real_ms - read_at_ms - passed_ms;
	}
	read_at_ms = real_ms;
	return clock_ms;
}

uint64
mtm_clock_missed_ms(void)
{
	return missed_ms;
}
