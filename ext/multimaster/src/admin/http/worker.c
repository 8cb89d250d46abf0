/*-------------------------------------------------------------------------
 *
 * worker.c
 *		The background worker of the HTTP endpoint: one process, one thread,
 *		one loop.
 *
 * It has shared memory and no database: it can wait for nothing there.  Every
 * TICK_MS it copies what this node knows (snapshot.c); requests are answered
 * from the copy and from a few words that are read without a lock.
 *
 * H1. No lock of shared memory is held while anything is rendered or sent, and
 *	   none is taken more often than once a tick.
 * H2. No error passes through libmicrohttpd's frames (serve.c).
 * H3. A port that is in use, an address that is gone: LOG, and another try
 *	   later.  The worker does not end for it.
 * H4. It also launches the worker of the background check and checks logins, disks and
 *	   certificates, being the one permanent process that is never busy for long.
 *	   With multimaster.http_port = 0 it does nothing else.
 *
 * Its connections are closed when it ends: a node that stops, crashes or
 * restarts refuses them, which proxies take for "out".
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/bgworker.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "utils/guc.h"
#include "utils/memutils.h"

#include "admin/setup_check/match.h"
#include "base/compat/wait_events.h"
#include "http_private.h"

#define TICK_MS			100
#define RETRY_MS		5000

static MemoryContext tick_context = NULL;

static void
tick(void)
{
	MemoryContext old = MemoryContextSwitchTo(tick_context);

	/* the previous snapshot had its problems there */
	MemoryContextReset(tick_context);
	mtm_resources_poll();
	mtm_standby_poll();
	mtm_standbys_disconnect_if_dropped();
	if (mtm_http_port != 0)
	{
		mtm_http_snapshot_take();
		mtm_http_health_tick();
		mtm_http_samples_note();
		mtm_http_connections_sweep();
		mtm_http_serve_forget();
	}
	mtm_verifier_launch();
	MemoryContextSwitchTo(old);
}

static WaitEventSet *
make_wait_set(WaitEventSet *old)
{
	WaitEventSet *set;
	int			i;

	if (old)
		FreeWaitEventSet(old);
	set = mtm_create_wait_set(2 + mtm_http_listen_count());
	AddWaitEventToSet(set, WL_LATCH_SET, PGINVALID_SOCKET, MyLatch, NULL);
	AddWaitEventToSet(set, WL_EXIT_ON_PM_DEATH, PGINVALID_SOCKET, NULL, NULL);
	for (i = 0; i < mtm_http_listen_count(); i++)
		AddWaitEventToSet(set, WL_SOCKET_READABLE, mtm_http_listen_epoll_fd(i), NULL, NULL);
	return set;
}

/* Wait, then let the library do what is to be done */
static void
wait_and_run(WaitEventSet *set, uint64 until_ms)
{
	WaitEvent	events[8];
	uint64		now_ms = mtm_http_clock_ms();
	long		timeout = until_ms > now_ms ? (long) (until_ms - now_ms) : 0;
	long		library = mtm_http_listen_timeout();

	if (library >= 0 && library < timeout)
		timeout = library;
	(void) WaitEventSetWait(set, mtm_logins_poll(timeout), events, lengthof(events), mtm_wait_event(MTM_WAIT_IDLE));
	ResetLatch(MyLatch);
	if (!ShutdownRequestPending)
		mtm_http_listen_run();
}

/* Until the settings change or the server stops */
static void
serve(void)
{
	WaitEventSet *set = NULL;
	uint64		tick_due_ms = 0;
	uint64		listen_due_ms = 0;
	bool		complete = false;
	char	   *address = MemoryContextStrdup(TopMemoryContext, mtm_http_listen_address);
	int			port = mtm_http_port;

	while (!ShutdownRequestPending)
	{
		uint64		now_ms = mtm_http_clock_ms();

		if (ConfigReloadPending)
		{
			ConfigReloadPending = false;
			ProcessConfigFile(PGC_SIGHUP);
			mtm_diagnosis_note_reload();
			if (mtm_http_port != port || strcmp(mtm_http_listen_address, address) != 0)
				break;
		}
		if (now_ms >= tick_due_ms)
		{
			tick();
			tick_due_ms = now_ms + TICK_MS;
		}
		if (!complete && now_ms >= listen_due_ms)
		{
			complete = mtm_http_listen();
			mtm_report_endpoint_down(!complete);
			listen_due_ms = now_ms + RETRY_MS;
			set = make_wait_set(set);
		}
		wait_and_run(set, tick_due_ms);
	}
	mtm_http_listen_stop();
	mtm_report_endpoint_down(false);
	mtm_http_serve_forget();
	if (set)
		FreeWaitEventSet(set);
	pfree(address);
}

void
mtm_http_main(Datum arg)
{
	pqsignal(SIGTERM, SignalHandlerForShutdownRequest);
	pqsignal(SIGHUP, SignalHandlerForConfigReload);
	BackgroundWorkerUnblockSignals();

	tick_context = AllocSetContextCreate(TopMemoryContext, "multimaster http tick",
										 ALLOCSET_DEFAULT_SIZES);
	mtm_http_serve_init();
	mtm_http_samples_init();

	while (!ShutdownRequestPending)
	{
		if (mtm_http_port != 0)
		{
			serve();
			continue;
		}
		tick();
		(void) WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, mtm_logins_poll(MTM_VERIFIER_POLL_MS),
						 mtm_wait_event(MTM_WAIT_IDLE));
		ResetLatch(MyLatch);
		if (ConfigReloadPending)
		{
			ConfigReloadPending = false;
			ProcessConfigFile(PGC_SIGHUP);
			mtm_diagnosis_note_reload();
		}
	}
	/* a worker that is only signalled comes back; at the server's end nobody does */
	proc_exit(1);
}
