/*-------------------------------------------------------------------------
 *
 * burst.c
 *		What has gathered is read and merged without holding up sessions.
 *
 * It comes ten times a second, and takes some milliseconds.  The kernel lets a process that
 * has slept run for that long.  A session that waits behind it with the WAL's lock holds up
 * every commit of its server, though other processors are idle.  To yield does not help where
 * the scheduler takes each process of PostgreSQL for a group of its own (Linux's autogroup).
 * So the work is interrupted by the shortest sleep that there is.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "portability/instr_time.h"

#include "journal.h"

#define RUN_US		200

static bool in_burst = false;
static instr_time runs_since;

void
mtm_burst_begin(void)
{
	in_burst = true;
	INSTR_TIME_SET_CURRENT(runs_since);
}

void
mtm_burst_end(void)
{
	in_burst = false;
}

void
mtm_burst_step(void)
{
	instr_time	ran;

	if (!in_burst)
		return;
	INSTR_TIME_SET_CURRENT(ran);
	INSTR_TIME_SUBTRACT(ran, runs_since);
	if (INSTR_TIME_GET_MICROSEC(ran) < RUN_US)
		return;
	pg_usleep(1);
	INSTR_TIME_SET_CURRENT(runs_since);
}
