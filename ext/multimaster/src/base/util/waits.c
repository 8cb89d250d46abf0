/*-------------------------------------------------------------------------
 *
 * waits.c
 *		Named wait events.
 *
 * Registering a name takes a lock and can fail, which a commit callback cannot afford.
 * The postmaster therefore registers all of them, and its children inherit the numbers.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"

#include "base/compat/wait_events.h"
#include "waits.h"

static const char *const names[MTM_N_WAITS] = {
	[MTM_WAIT_ADMIN] = "MultimasterAdmin",
	[MTM_WAIT_ALL_NODES] = "MultimasterAllNodes",
	[MTM_WAIT_APPLY] = "MultimasterApply",
	[MTM_WAIT_COMMIT] = "MultimasterCommit",
	[MTM_WAIT_DDL] = "MultimasterDDL",
	[MTM_WAIT_HOT_ROW] = "MultimasterHotRow",
	[MTM_WAIT_IDLE] = "MultimasterIdle",
	[MTM_WAIT_LEADER] = "MultimasterLeader",
	[MTM_WAIT_LOCK] = "MultimasterLock",
	[MTM_WAIT_MAINTENANCE] = "MultimasterMaintenance",
	[MTM_WAIT_PEER] = "MultimasterPeer",
	[MTM_WAIT_READ_LEASE] = "MultimasterReadLease",
	[MTM_WAIT_RETRY] = "MultimasterRetry",
	[MTM_WAIT_SEND] = "MultimasterSend",
	[MTM_WAIT_SEQUENCE] = "MultimasterSequence",
	[MTM_WAIT_STARTUP] = "MultimasterStartup",
	[MTM_WAIT_THROTTLE] = "MultimasterThrottle",
	[MTM_WAIT_VERIFY] = "MultimasterVerify",
};

static uint32 events[MTM_N_WAITS];

void
mtm_waits_startup(void)
{
	for (int i = 0; i < MTM_N_WAITS; i++)
		events[i] = mtm_new_wait_event(names[i]);
}

uint32
mtm_wait_event(MtmWait wait)
{
	Assert(wait < MTM_N_WAITS);
	/* there are no names if the library was not preloaded */
	return events[wait] != 0 ? events[wait] : PG_WAIT_EXTENSION;
}

bool
mtm_nap(long ms, MtmWait wait)
{
	int			woken = WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, ms, mtm_wait_event(wait));

	ResetLatch(MyLatch);
	return (woken & WL_LATCH_SET) != 0;
}
