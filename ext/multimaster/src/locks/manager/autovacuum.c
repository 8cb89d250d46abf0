/*-------------------------------------------------------------------------
 *
 * autovacuum.c
 *		Cancels an autovacuum that blocks a lock which is taken for another node.
 *
 * A standby never vacuums, so a client of one node must not wait for the vacuums of the others.  That includes those
 * against wraparound, which PostgreSQL does not cancel: each node runs them at another time, and they can take hours.
 * They start again by themselves, and skip the pages that are frozen already.  Only a node that is close to
 * wraparound lets them finish, and its status says so.
 *
 * The rule is the same for appliers, proxies and builders.  This node's own sessions wait as on a single server.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <signal.h>

#include "access/multixact.h"
#include "commands/vacuum.h"
#include "miscadmin.h"
#include "postmaster/autovacuum.h"
#include "utils/timestamp.h"

#include "base/compat/oid_counter.h"
#include "base/compat/proc.h"
#include "claims_private.h"

/* A vacuum checks for interrupts at every page, so this is plenty */
#define END_MS			1000
#define POLL_MS			10
/* Only one vacuum can hold a table, but the other blockers are listed too */
#define MAX_BLOCKERS	64

/* The ages at which PostgreSQL itself puts everything else aside.  It never lets them be less than the freeze ages. */
bool
mtm_is_near_wraparound(void)
{
	const uint32 xids = XidFromFullTransactionId(ReadNextFullTransactionId()) - mtm_oid_counter->oldestXid;
	MultiXactId oldest;
	MultiXactId next;

	ReadMultiXactIdRange(&oldest, &next);
	return xids >= (uint32) Max(vacuum_failsafe_age, autovacuum_freeze_max_age) ||
		next - oldest >= (uint32) Max(vacuum_multixact_failsafe_age, autovacuum_multixact_freeze_max_age);
}

bool
mtm_autovacuum_cancel(const PGPROC *proc)
{
	const int	pid = proc->pid;
	const uint8 flags = proc->statusFlags;

	if (pid <= 0 || (flags & PROC_IS_AUTOVACUUM) == 0 || ((flags & PROC_VACUUM_FOR_WRAPAROUND) != 0 && mtm_is_near_wraparound()))
		return false;
	(void) kill(pid, SIGINT);
	return true;
}

void
mtm_autovacuum_clear(const LOCKTAG *tag, LOCKMODE mode)
{
	const TimestampTz deadline = TimestampTzPlusMilliseconds(mtm_steady_time(), END_MS);

	for (;;)
	{
		int			n;
		VirtualTransactionId *holders = GetLockConflicts(tag, mode, &n);
		bool		canceled = false;

		for (int i = 0; i < n; i++)
		{
			const PGPROC *proc = mtm_vxid_proc(holders[i]);

			canceled |= proc != NULL && mtm_autovacuum_cancel(proc);
		}
		pfree(holders);
		if (!canceled || mtm_steady_time() >= deadline)
			return;
		mtm_wait_abortable(POLL_MS, MTM_WAIT_LOCK);
	}
}

void
mtm_autovacuum_clear_waits(void)
{
	for (const PGPROC *proc = ProcGlobal->allProcs; mtm_lockers_are_active() && proc < ProcGlobal->allProcs + MaxBackends; proc++)
	{
		int			blockers[MAX_BLOCKERS];

		if (proc->waitLock == NULL || mtm_locker_of(proc).role == MTM_LOCKER_SESSION)
			continue;
		for (int n = mtm_locker_blockers(proc, blockers, lengthof(blockers)); n > 0; n--)
			(void) mtm_autovacuum_cancel(&ProcGlobal->allProcs[blockers[n - 1]]);
	}
}
