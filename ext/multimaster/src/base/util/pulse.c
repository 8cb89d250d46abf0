/*-------------------------------------------------------------------------
 *
 * pulse.c
 *		A signal that shows that a process runs, and an alarm that does not depend on the time of day.
 *
 * Every process counts this signal in its handler.  One that is busy or sleeping does so at once, but
 * one that is suspended, or blocked in the kernel by a disk, does not.
 *
 * Processes that apply also get it from a timer of their own, once a second.  PostgreSQL's timeouts
 * take an hour longer when the clock is set back an hour, and all commits of the node would wait that long.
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

#include "base/compat/proc.h"
#include "pulse.h"
#include "shared_area.h"
#include "waits.h"

/* PostgreSQL has no use for it, and debuggers pass it on */
#define PULSE_SIGNAL	SIGVTALRM

static volatile uint32 *counts = NULL;	/* in shared memory, by pgprocno */
static void (*volatile callback) (void) = NULL;

static void
handle_pulse(int signo, siginfo_t *info, void *context)
{
	int			save_errno = errno;

	if (MyProc != NULL)
		counts[mtm_my_procno]++;
	if (info->si_code != SI_TIMER)
		return;
	if (callback != NULL)
		callback();
	/* it may be overdue; if not, an early look for a deadlock does no harm */
	if (get_timeout_active(DEADLOCK_TIMEOUT))
		CheckDeadLockAlert();
	SetLatch(MyLatch);
	errno = save_errno;
}

static void
init_memory(void *memory)
{
	counts = memory;
}

void
mtm_pulse_init(void)
{
	const struct sigaction action = {.sa_sigaction = handle_pulse,.sa_flags = SA_SIGINFO | SA_RESTART};

	mtm_shared_area_add("multimaster pulses", 0, sizeof(uint32), init_memory);
	/* the postmaster's children inherit it */
	if (sigaction(PULSE_SIGNAL, &action, NULL) != 0)
		elog(FATAL, "could not install a signal handler: %m");
}

void
mtm_pulse_begin(void)
{
	struct sigevent event = {.sigev_notify = SIGEV_SIGNAL,.sigev_signo = PULSE_SIGNAL};
	const struct itimerspec period = {.it_value.tv_sec = 1,.it_interval.tv_sec = 1};
	timer_t		timer;

	if (timer_create(CLOCK_MONOTONIC, &event, &timer) != 0 || timer_settime(timer, 0, &period, NULL) != 0)
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_RESOURCES),
				 errmsg("could not start a timer: %m"),
				 errhint("Raise the limit of pending signals (ulimit -i) for the server's user.")));
}

uint32
mtm_pulse_probe(int procno)
{
	const uint32 count = counts[procno];
	const int	pid = mtm_pid_of(procno);

	if (pid != 0)
		(void) kill(pid, PULSE_SIGNAL);
	return count;
}

void
mtm_pulse_call(void (*function) (void))
{
	callback = function;
}
