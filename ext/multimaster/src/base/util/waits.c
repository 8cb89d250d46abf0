/*-------------------------------------------------------------------------
 *
 * waits.c
 *		Sleeps, and publishes what each process waits for.
 *
 * A wait usually consists of many sleeps.  A sleep continues the previous one for the same event if it follows soon,
 * belongs to the same statement and transaction, and names no other process or log entry.
 *
 * Only its own process writes the state in a slot, so there are no locks.  The version is odd during a change.
 *
 * A process that will be needed in a moment can be kept awake: it polls its latch before it sleeps.  Signals set the latch too, so
 * that delays no interrupt.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <sched.h>
#include <time.h>

#include "access/xact.h"
#include "miscadmin.h"
#include "storage/procsignal.h"
#include "utils/backend_status.h"
#include "utils/timeout.h"
#include "utils/timestamp.h"

#include "base/compat/proc.h"
#include "base/compat/wait_events.h"
#include "shared_area.h"
#include "steady_time.h"
#include "waits.h"

/* The longest time between two sleeps of one wait */
#define MAX_GAP_MS		500
/* About three times what it takes to wake a process on an idle CPU */
#define AWAKE_NS		150000

typedef struct WaitSlot
{
	volatile uint32 version;
	MtmWaitState state;
	pg_atomic_uint64 awake_until_ns;	/* only a hint; 0 once it has expired */
} WaitSlot;

/* Every commit writes its slot, so neighbors must not share a cache line */
typedef union PaddedSlot
{
	WaitSlot	slot;
	char		pad[PG_CACHE_LINE_SIZE];
} PaddedSlot;

typedef struct LastSleep
{
	MtmWaitState state;
	TimestampTz ended;
	TimestampTz statement;
	LocalTransactionId lxid;
} LastSleep;

static const char *const names[MTM_N_WAITS] = {
	[MTM_WAIT_ADMIN] = "MultimasterAdmin",
	[MTM_WAIT_ALL_NODES] = "MultimasterAllNodes",
	[MTM_WAIT_APPLY] = "MultimasterApply",
	[MTM_WAIT_COMMIT] = "MultimasterCommit",
	[MTM_WAIT_DDL] = "MultimasterDDL",
	[MTM_WAIT_HOT_ROW] = "MultimasterHotRow",
	[MTM_WAIT_IDLE] = "MultimasterIdle",
	[MTM_WAIT_INJECTION] = "MultimasterInjectionPoint",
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
static PaddedSlot *slots = NULL;	/* by pgprocno; NULL if the library was not preloaded */
static LastSleep last_sleeps[MTM_N_WAITS];
static bool timer_resumed = false;

static void
init_memory(void *memory)
{
	slots = memory;
	for (int i = 0; i < mtm_process_count(); i++)
		pg_atomic_init_u64(&slots[i].slot.awake_until_ns, 0);
}

void
mtm_waits_request(void)
{
	mtm_shared_area_add("multimaster waits", 0, sizeof(PaddedSlot), init_memory);
}

/* Registering a name can fail, which a commit callback cannot afford.  So the postmaster registers all of them. */
void
mtm_waits_startup(void)
{
	for (int i = 0; i < MTM_N_WAITS; i++)
		events[i] = mtm_new_wait_event(names[i]);
}

const char *
mtm_wait_name(MtmWait event)
{
	Assert(event < MTM_N_WAITS);
	return names[event];
}

uint32
mtm_wait_event(MtmWait event)
{
	Assert(event < MTM_N_WAITS);
	/* there are no names if the library was not preloaded */
	return events[event] != 0 ? events[event] : PG_WAIT_EXTENSION;
}

/* ---- publishing ---- */

static void
publish(MtmWaitState state)
{
	WaitSlot   *slot = &slots[mtm_my_procno].slot;

	Assert(slot->version % 2 == 0);
	slot->version++;
	pg_write_barrier();
	slot->state = state;
	pg_write_barrier();
	slot->version++;
}

static bool
continues(const LastSleep *last, const MtmWaitFor *what, TimestampTz now)
{
	return !TimestampDifferenceExceeds(last->ended, now, MAX_GAP_MS) &&
		last->statement == GetCurrentStatementStartTimestamp() && last->lxid == mtm_proc_lxid(MyProc) &&
		(last->state.pid == 0 || last->state.pid == what->pid) &&
		(last->state.index == 0 || last->state.index == what->index);
}

void
mtm_wait_begin(const MtmWaitFor *what)
{
	LastSleep  *last = &last_sleeps[what->event];
	TimestampTz since = mtm_steady_time();

	if (slots == NULL || MyProc == NULL)
		return;
	if (continues(last, what, since))
		since = last->state.since;
	last->state = (MtmWaitState) {MyProcPid, what->event, what->pid, what->node, what->index, since};
	last->statement = GetCurrentStatementStartTimestamp();
	last->lxid = mtm_proc_lxid(MyProc);
	publish(last->state);
}

void
mtm_wait_end(void)
{
	if (slots == NULL || MyProc == NULL)
		return;
	last_sleeps[slots[mtm_my_procno].slot.state.event].ended = mtm_steady_time();
	publish((MtmWaitState) {0});
}

void
mtm_wait_restart(MtmWait event)
{
	last_sleeps[event].ended = 0;
}

MtmWaitState
mtm_wait_state(int procno)
{
	const WaitSlot *slot = &slots[procno].slot;
	const uint32 version = slot->version;
	MtmWaitState state;

	pg_read_barrier();
	state = slot->state;
	pg_read_barrier();
	/* A process that changes its slot is not sleeping.  One that was terminated may have left it behind. */
	if (version % 2 != 0 || version != slot->version || state.waiter != mtm_pid_of(procno))
		return (MtmWaitState) {0};
	return state;
}

/* Before PostgreSQL 17, a free PGPROC keeps its last PID.  Its latch does not. */
int
mtm_pid_of(int procno)
{
	return procno < 0 ? 0 : ProcGlobal->allProcs[procno].procLatch.owner_pid;
}

/* ---- sleeping ---- */

/* The benchmark of wakeups slows down this clock alone */
static uint64
raw_clock_ns(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC_RAW, &now);
	return (uint64) now.tv_sec * 1000000000 + now.tv_nsec;
}

void
mtm_keep_awake(int procno)
{
	const uint64 now_ns = raw_clock_ns();

	if (pg_atomic_exchange_u64(&slots[procno].slot.awake_until_ns, now_ns + AWAKE_NS) <= now_ns && procno != mtm_my_procno)
		SetLatch(&ProcGlobal->allProcs[procno].procLatch);
}

static void
poll_latch(void)
{
	pg_atomic_uint64 *until = &slots[mtm_my_procno].slot.awake_until_ns;
	uint64		until_ns;

	while ((until_ns = pg_atomic_read_u64(until)) != 0 && !((volatile Latch *) MyLatch)->is_set)
	{
		/* the kernel may have put us on the CPU of the process that we are waiting for */
		if (raw_clock_ns() < until_ns)
			(void) sched_yield();
		else
			(void) pg_atomic_compare_exchange_u64(until, &until_ns, 0);
	}
}

static int
sleep_once(long ms, const MtmWaitFor *what)
{
	const uint32 info = what->shown_as != 0 ? what->shown_as : mtm_wait_event(what->event);
	const int	wake = (what->no_latch ? 0 : WL_LATCH_SET) | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH;
	int			woken;

	if (what->cv != NULL)
		return ConditionVariableTimedSleep(what->cv, ms, info) ? WL_TIMEOUT : WL_LATCH_SET;
	if (slots != NULL && MyProc != NULL && what->socket_events == 0 && !what->no_latch)
		poll_latch();
	woken = what->socket_events == 0 ? WaitLatch(MyLatch, wake, ms, info) :
		WaitLatchOrSocket(MyLatch, wake | what->socket_events, what->socket, ms, info);
	if (!what->no_latch)
		ResetLatch(MyLatch);
	return woken;
}

int
mtm_sleep(long ms, const MtmWaitFor *what)
{
	volatile int woken = 0;

	Assert(what->cv == NULL || (what->socket_events == 0 && !what->hold_cancel && !what->no_latch));
	mtm_wait_begin(what);
	PG_TRY();
	{
		woken = sleep_once(ms, what);
	}
	PG_FINALLY();
	{
		mtm_wait_end();
	}
	PG_END_TRY();

	if (!what->hold_cancel)
		CHECK_FOR_INTERRUPTS();
	else if (ProcSignalBarrierPending && InterruptHoldoffCount == 0 && CritSectionCount == 0)
		ProcessProcSignalBarrier();
	return woken;
}

void
mtm_report_no_work(void)
{
	pgstat_report_activity(STATE_UNDEFINED, NULL);
}

/* ---- timeouts while other nodes repeat the work ---- */

static void
start_timer(TimeoutId timer, int setting, int64 ran_ms)
{
	enable_timeout_after(timer, (int) Min(setting + 2 * ran_ms, PG_INT32_MAX));
}

static void
restart_timer(TimeoutId timer, int setting)
{
	if (setting > 0 && get_timeout_active(timer))
		start_timer(timer, setting, TimestampDifferenceMilliseconds(get_timeout_start_time(timer), GetCurrentTimestamp()));
}

void
mtm_transaction_timer_restart(void)
{
#if PG_VERSION_NUM >= 170000
	restart_timer(TRANSACTION_TIMEOUT, TransactionTimeout);
#endif
}

void
mtm_statement_timer_restart(void)
{
	restart_timer(STATEMENT_TIMEOUT, StatementTimeout);
	mtm_transaction_timer_restart();
}

void
mtm_statement_timer_resume(void)
{
	static LocalTransactionId timed = InvalidLocalTransactionId;
	static int64 ran_ms;

	/* in a procedure that commits, it is still running */
	if (MyBackendType != B_BACKEND || StatementTimeout <= 0 || get_timeout_active(STATEMENT_TIMEOUT) ||
		get_timeout_start_time(STATEMENT_TIMEOUT) < GetCurrentTransactionStartTimestamp())
		return;
	/* each attempt gets the same time */
	if (timed != mtm_proc_lxid(MyProc))
		ran_ms = TimestampDifferenceMilliseconds(GetCurrentTransactionStartTimestamp(), GetCurrentTimestamp());
	timed = mtm_proc_lxid(MyProc);
	timer_resumed = true;
	start_timer(STATEMENT_TIMEOUT, StatementTimeout, ran_ms);
}

void
mtm_statement_timer_stop(void)
{
	if (timer_resumed)
		disable_timeout(STATEMENT_TIMEOUT, true);
	timer_resumed = false;
}
