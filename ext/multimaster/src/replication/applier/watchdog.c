/*-------------------------------------------------------------------------
 *
 * watchdog.c
 *		Notices when this node stops making progress, and finds out why.
 *
 * The consensus worker watches the commit order while there are decided entries to apply, each transaction with DDL that
 * another node is waiting for, and the backends that take table locks for other nodes.  When one stands still, it follows
 * the waits of the responsible process (wait_chain.c).  After multimaster.apply_error_timeout, the status and the server log
 * name that chain.
 *
 * W1. A chain that ends at a working process never makes the node stuck, however long it takes.
 * W2. Any other end does once it has lasted for that timeout, so that the other nodes go on without this one.  The
 *	   node recovers by itself when the chain changes or the work moves on.
 * W3. DDL must not take nodes out of service by a wait that it would have on one server, because all nodes but its
 *	   origin may have the same one.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "utils/wait_event.h"

#include "base/compat/proc.h"
#include "consensus/commit_order/turn.h"
#include "locks/manager/lock.h"
#include "early_private.h"
#include "wait_chain.h"

#define PERIOD_MS			200
/* A process that is between two sleeps interrupts its chain, so a finding stands for this long */
#define HOLD_MS				1000
/* A disk may be silent for longer than an error may last */
#define FROZEN_TIMEOUTS		4
/* When a stall is reported if the timeout is disabled */
#define DEFAULT_REPORT_MS	5000

/* Times are by the consensus worker's clock, which stops while the whole server is suspended */
typedef struct Watch
{
	uint64		position;		/* changes with any progress; 0 if there is no work */
	uint64		moved_ms;
	MtmChainEnd end;
	uint64		end_first_ms;	/* when that end was first and last seen */
	uint64		end_last_ms;
	MtmStall	stall;
} Watch;

static Watch commit_order;
static Watch trials[MTM_TRIAL_SLOTS];
static Watch table_locks;
static MtmStall reported;

static uint64
timeout_ms(void)
{
	return mtm_apply_error_timeout < 0 ? DEFAULT_REPORT_MS : Max(mtm_apply_error_timeout, 1) * UINT64CONST(1000);
}

/* W2 */
static uint64
tolerated_ms(MtmChainEnd end)
{
	if (end == MTM_CHAIN_FROZEN)
		return FROZEN_TIMEOUTS * timeout_ms();
	/* the applier breaks a cycle that includes a query by canceling it */
	return timeout_ms() + (end == MTM_CHAIN_CYCLE ? mtm_max_apply_delay : 0);
}

/*
 * W3.  Flushing a large new index is one long system call.  And DDL that went on without this node would precede
 * the COMMIT PREPARED in the log, so that its wait could never end.
 */
static bool
is_normal_for_ddl(const MtmWaitChain *chain)
{
	return chain->end == MTM_CHAIN_PREPARED ||
		(chain->end == MTM_CHAIN_FROZEN &&
		 ProcGlobal->allProcs[chain->procno[chain->length - 1]].wait_event_info == WAIT_EVENT_DATA_FILE_IMMEDIATE_SYNC);
}

static void
observe(Watch *watch, uint64 position, int procno, uint64 now_ms)
{
	MtmStall   *stall = &watch->stall;
	MtmWaitChain chain;

	if (position != watch->position)
		*watch = (Watch) {.position = position,.moved_ms = now_ms};
	if (position == 0 || watch->moved_ms == now_ms)
		return;

	chain = mtm_wait_chain(procno, now_ms);
	/* a frozen process that runs has proved us wrong, though */
	if (chain.end < watch->end && watch->end != MTM_CHAIN_FROZEN && now_ms < watch->end_last_ms + HOLD_MS)
		return;
	if (chain.end != watch->end)
		watch->end_first_ms = now_ms;
	watch->end = chain.end;
	watch->end_last_ms = now_ms;
	if (now_ms < watch->moved_ms + timeout_ms())
		return;

	stall->since_ms = mtm_lease_clock_ms() - (now_ms - watch->moved_ms);
	stall->is_ddl = watch != &commit_order;
	stall->is_stuck = chain.end != MTM_CHAIN_WORKING && mtm_apply_error_timeout >= 0 &&
		now_ms >= watch->end_first_ms + tolerated_ms(chain.end) && !(stall->is_ddl && is_normal_for_ddl(&chain));
	mtm_wait_chain_describe(&chain, stall);
}

/* The backends that take table locks for other nodes may wait as long as any session, but they have to run */
static int
find_frozen_proxy(uint64 now_ms)
{
	for (int procno = 0; procno < MaxBackends; procno++)
	{
		if (mtm_locker_is_proxy(procno) && mtm_process_is_frozen(procno, now_ms))
			return procno;
	}
	return MTM_NO_PROC;
}

static int
severity(const MtmStall *stall)
{
	return stall->since_ms == 0 ? 0 : 1 + !stall->is_ddl + 2 * stall->is_stuck;
}

static void
report(const MtmStall *stall)
{
	if (severity(stall) > severity(&reported))
		ereport(stall->is_stuck ? WARNING : LOG,
				(errmsg("this node %s", mtm_stall_text(stall)),
				 errhint("%s", stall->remedy)));
	reported = *stall;
	/* if this fails, the next period repeats it */
	mtm_stall_publish(stall);
}

void
mtm_watchdog_tick(uint64 now_ms)
{
	static uint64 due_ms = 0;
	const MtmStall *worst = &commit_order.stall;
	int			procno = MTM_NO_PROC;
	bool		has_work;

	if (now_ms < due_ms)
		return;
	due_ms = now_ms + PERIOD_MS;

	/* a node that is disabled or rebuilds its indexes reports that instead */
	has_work = mtm_shared->node_state != ORDER_NODE_DISABLED && mtm_shared->collation_check != MTM_COLLATIONS_REBUILDING &&
		mtm_turn_owner(&procno);
	observe(&commit_order, has_work ? mtm_turn_applied() + 1 : 0, procno, now_ms);
	for (int i = 0; i < MTM_TRIAL_SLOTS; i++)
	{
		const uint64 position = mtm_trial_position(i, &procno);

		observe(&trials[i], position, procno, now_ms);
		if (severity(&trials[i].stall) > severity(worst))
			worst = &trials[i].stall;
	}
	procno = find_frozen_proxy(now_ms);
	observe(&table_locks, mtm_pid_of(procno), procno, now_ms);
	if (severity(&table_locks.stall) > severity(worst))
		worst = &table_locks.stall;
	Assert(!commit_order.stall.is_stuck || commit_order.end != MTM_CHAIN_WORKING);	/* W1 */
	report(worst);
}

bool
mtm_watchdog_is_stuck(void)
{
	return reported.is_stuck;
}
