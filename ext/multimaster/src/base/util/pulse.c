/*-------------------------------------------------------------------------
 *
 * pulse.c
 *		An alarm, once a second, that does not depend on the time of day.
 *
 * PostgreSQL's timeouts are times of day: when the clock is set back an hour,
 * those that run take an hour longer.  A session can bear that.  A process that
 * applies cannot, since all commits of its node wait behind it.  So it has a
 * timer of its own.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <signal.h>
#include <time.h>

#include "miscadmin.h"
#include "storage/latch.h"
#include "storage/proc.h"
#include "utils/timeout.h"

#include "pulse.h"

/* PostgreSQL has no use for it, and debuggers pass it on */
#define PULSE_SIGNAL	SIGVTALRM

static pg_atomic_uint32 *volatile count = NULL;
static void (*volatile callback) (void) = NULL;

static void
handle_pulse(SIGNAL_ARGS)
{
	int			save_errno = errno;

	if (count != NULL)
		pg_atomic_fetch_add_u32(count, 1);
	if (callback != NULL)
		callback();
	/* it may be overdue; if not, an early look for a deadlock does no harm */
	if (get_timeout_active(DEADLOCK_TIMEOUT))
		CheckDeadLockAlert();
	SetLatch(MyLatch);
	errno = save_errno;
}

void
mtm_pulse_begin(void)
{
	struct sigevent event = {.sigev_notify = SIGEV_SIGNAL,.sigev_signo = PULSE_SIGNAL};
	const struct itimerspec period = {.it_value.tv_sec = 1,.it_interval.tv_sec = 1};
	timer_t		timer;

	pqsignal(PULSE_SIGNAL, handle_pulse);
	if (timer_create(CLOCK_MONOTONIC, &event, &timer) != 0 || timer_settime(timer, 0, &period, NULL) != 0)
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_RESOURCES),
				 errmsg("could not start a timer: %m"),
				 errhint("Raise the limit of pending signals (ulimit -i) for the server's user.")));
}

void
mtm_pulse_count_in(pg_atomic_uint32 *counter)
{
	count = counter;
}

void
mtm_pulse_call(void (*function) (void))
{
	callback = function;
}
