/*-------------------------------------------------------------------------
 *
 * pulse.c
 *		A liveness probe for processes, and a periodic timer that does not depend on the wall clock.
 *
 * Both use one signal, the "pulse", which every process counts in its signal handler.  A process that is
 * busy or sleeping handles it at once.  One that is suspended, or blocked in the kernel by a disk, does
 * not.
 *
 * Processes that apply changes also receive the signal once a second from a monotonic timer.
 * PostgreSQL's timeouts use the wall clock, so they fire an hour late if the clock is set back an hour.
 * All commits on the node would then wait that long.
 *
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

/* PostgreSQL does not use this signal, and debuggers pass it on without stopping */
#define PULSE_SIGNAL	SIGVTALRM

static volatile uint32 *counts = NULL;	/* signals received, by pgprocno; in shared memory */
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
	/* The deadlock timeout may be overdue.  If it is not, an early deadlock check does no harm. */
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
	/* The postmaster's children inherit the handler. */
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
