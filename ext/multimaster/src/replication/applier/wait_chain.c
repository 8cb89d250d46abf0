/*-------------------------------------------------------------------------
 *
 * wait_chain.c
 *		Follows the waits of a process to their end, and describes them.
 *
 * A process waits for another one in three ways: in the queue of a heavyweight lock, by naming it in
 * mtm_wait(), or by waiting for a log entry, which depends on the process that must commit next.
 *
 * This runs in the consensus worker, and any other process may be frozen.  It therefore waits for no lock,
 * and its result is not a snapshot.  The watchdog believes only what it sees repeatedly.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "utils/memutils.h"
#include "utils/wait_event.h"

#include "base/compat/proc.h"
#include "consensus/commit_order/turn.h"
#include "locks/manager/lock.h"
#include "wait_chain.h"

#define MAX_BLOCKERS	64
#define SILENCE_MS		1000

typedef struct Process
{
	uint64		search;			/* the last one that has visited it */
	uint32		pulse;
	uint64		probed_ms;
	uint64		ran_ms;			/* it has handled no signal since then */
} Process;

static Process *processes = NULL;	/* by pgprocno */
static uint64 search = 0;

static Process *
process_at(int procno)
{
	if (processes == NULL)
		processes = MemoryContextAllocZero(TopMemoryContext, ProcGlobal->allProcCount * sizeof(Process));
	return &processes[procno];
}

bool
mtm_process_is_frozen(int procno, uint64 now_ms)
{
	Process    *process = process_at(procno);
	const uint32 pulse = mtm_pulse_probe(procno);

	if (pulse != process->pulse || now_ms > process->probed_ms + SILENCE_MS)
		process->ran_ms = now_ms;
	process->pulse = pulse;
	process->probed_ms = now_ms;
	return now_ms >= process->ran_ms + SILENCE_MS;
}

static int
procno_of(int pid)
{
	for (int procno = 0; procno < MaxBackends; procno++)
	{
		if (mtm_pid_of(procno) == pid)
			return procno;
	}
	return MTM_NO_PROC;
}

/* Finds the process that this one waits for in mtm_wait() */
static bool
find_partner(int procno, int *partner)
{
	const MtmWaitState wait = mtm_wait_state(procno);

	if (wait.pid == 0)
		return wait.index > mtm_turn_applied() && mtm_turn_owner(partner);
	*partner = procno_of(wait.pid);
	return true;
}

/* Does the chain end at its last member, whatever that waits for? */
static MtmChainEnd
examine_last(const MtmWaitChain *chain, uint64 now_ms)
{
	const int	procno = chain->procno[chain->length - 1];

	if (procno >= (int) ProcGlobal->allProcCount)
		return MTM_CHAIN_PREPARED;
	if (mtm_pid_of(procno) == 0)
		return MTM_CHAIN_MISSING;
	for (int i = 0; i < chain->length - 1; i++)
	{
		if (chain->procno[i] == procno)
			return MTM_CHAIN_CYCLE;
	}
	return mtm_process_is_frozen(procno, now_ms) ? MTM_CHAIN_FROZEN : MTM_CHAIN_WORKING;
}

/* Depth-first search.  Among chains with the same kind of end, the longest says most. */
static MtmWaitChain
extend(MtmWaitChain chain, int procno, bool holds_lock, uint64 now_ms)
{
	MtmWaitChain worst;
	int			next[MAX_BLOCKERS];
	int			n_holders;
	int			n;

	chain.procno[chain.length] = procno;
	chain.holds_lock[chain.length++] = holds_lock;
	chain.end = examine_last(&chain, now_ms);
	if (chain.end != MTM_CHAIN_WORKING || chain.length == MTM_MAX_CHAIN || process_at(procno)->search == search)
		return chain;
	process_at(procno)->search = search;

	n_holders = mtm_locker_blockers(&ProcGlobal->allProcs[procno], next, MAX_BLOCKERS);
	n = n_holders > 0 ? n_holders : find_partner(procno, &next[0]);
	worst = chain;
	for (int i = 0; i < n; i++)
	{
		const MtmWaitChain other = extend(chain, next[i], n_holders > 0, now_ms);

		if (other.end > worst.end || (other.end == worst.end && other.length > worst.length))
			worst = other;
	}
	return worst;
}

MtmWaitChain
mtm_wait_chain(int procno, uint64 now_ms)
{
	search++;
	return extend((MtmWaitChain) {0}, procno, false, now_ms);
}

/* ---- describing ---- */

#define append(text, ...) snprintf((text) + strlen(text), sizeof(text) - strlen(text), __VA_ARGS__)

static void
append_process(MtmStall *stall, int procno)
{
	const int	pid = mtm_pid_of(procno);
	const char *type = NULL;

	/* with the lock, the function's own request cannot block */
	if (pid != 0 && LWLockConditionalAcquire(BackgroundWorkerLock, LW_SHARED))
	{
		type = GetBackgroundWorkerTypeByPid(pid);
		LWLockRelease(BackgroundWorkerLock);
	}
	if (procno >= (int) ProcGlobal->allProcCount)
		append(stall->chain, "prepared transaction %u", ProcGlobal->allProcs[procno].xid);
	else if (pid == 0)
		append(stall->chain, "%s", stall->chain[0] == '\0' ? "the applier" : "a worker");
	else if (type == NULL)
		append(stall->chain, "process %d", pid);
	else
		append(stall->chain, "process %d (%s)", pid, type);
}

static void
append_activity(MtmStall *stall, int procno)
{
	const MtmWaitState wait = mtm_wait_state(procno);
	const uint32 info = *(volatile uint32 *) &ProcGlobal->allProcs[procno].wait_event_info;

	if (wait.waiter != 0)
		append(stall->chain, " is in wait event %s", mtm_wait_name(wait.event));
	else if (info != 0)
		append(stall->chain, " is in wait event %s", pgstat_get_wait_event(info));
	else
		append(stall->chain, " is working");
}

void
mtm_wait_chain_describe(const MtmWaitChain *chain, MtmStall *stall)
{
	const int	last = chain->procno[chain->length - 1];
	const char *which = chain->length > 1 ? ", which" : "";

	stall->chain[0] = stall->remedy[0] = '\0';
	for (int i = 0; i < chain->length; i++)
	{
		if (i > 0)
			append(stall->chain, "%s waits for %s", i > 1 ? ", which" : "", chain->holds_lock[i] ? "a lock of " : "");
		append_process(stall, chain->procno[i]);
	}
	switch (chain->end)
	{
		case MTM_CHAIN_WORKING:
			append(stall->chain, "%s", which);
			append_activity(stall, last);
			append(stall->remedy, "See what process %d is doing in pg_stat_activity.", mtm_pid_of(last));
			break;
		case MTM_CHAIN_FROZEN:
			append(stall->chain, "%s does not run", which);
			append(stall->remedy, "Check whether a disk is unresponsive or the process has been suspended.");
			break;
		case MTM_CHAIN_MISSING:
			append(stall->chain, "%s has exited", which);
			append(stall->remedy, "See the server log for the reason.");
			break;
		case MTM_CHAIN_CYCLE:
			append(stall->chain, ", so they are deadlocked");
			append(stall->remedy, "Run SELECT pg_terminate_backend(%d) on that node, and report this as a bug.",
				   mtm_pid_of(chain->procno[chain->length - 2]));
			break;
		case MTM_CHAIN_PREPARED:
			append(stall->remedy, "Find it in pg_prepared_xacts, and commit it or roll it back.  If that is refused, rebuild the node.");
			break;
	}
}
