/*-------------------------------------------------------------------------
 *
 * shared.c
 *		Creation of the shared memory, and wake-ups.
 *
 * A latch costs a signal, a wait set and a read for each wake-up.  A session that waits for its
 * commit sleeps in a futex instead, on the word of its latch that says whether it is set.
 * So does the applier, for which commits wait where several nodes write.
 *
 * N1. The sleeper notes that it sleeps so, then the kernel reads the word; mtm_wake_procno()
 *	   sets the word, then reads the note.  One of them sees the other.  Only the sleeper
 *	   takes its note back.
 * N2. A signal handler sets the same word, so no interrupt is missed.
 * N3. SetLatch() by PostgreSQL itself, and the postmaster's death, do not end that sleep.
 *	   So it lasts FUTEX_MS at most, and mtm_nap() follows.
 *
 * The consensus worker waits for sockets, too.  It has a bell among them: an eventfd that every
 * process has from the postmaster, and which it need not read before it goes to work.
 *
 *	 AWAKE --the worker--> ASLEEP --who wakes it--> RUNG; either --the worker--> AWAKE
 *
 * N4. The worker says AWAKE before it looks for work.  So who finds another state, after
 *	   he has made work, will be served.  Who finds AWAKE sets the latch.
 * N5. It reads the bell only before it says ASLEEP, so no ring is lost.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <linux/futex.h>
#include <sys/eventfd.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "miscadmin.h"
#include "pgstat.h"
#include "storage/latch.h"
#include "storage/lwlock.h"
#include "storage/proc.h"
#include "storage/shmem.h"

#include "../compat/proc.h"
#include "../util/util.h"
#include "shared.h"

/* N3 */
#define FUTEX_MS	20

enum
{
	WORKER_AWAKE,
	WORKER_ASLEEP,
	WORKER_RUNG
};

MtmShared  *mtm_shared = NULL;

static int	bell = -1;

static Size
shared_size(void)
{
	return MAXALIGN(offsetof(MtmShared, in_futex) + mtm_process_count() * sizeof(bool));
}

void
mtm_shared_request(void)
{
	bell = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
	if (bell < 0)
		ereport(FATAL,
				(errcode_for_file_access(),
				 errmsg("could not create an eventfd for the consensus worker: %m")));
	RequestAddinShmemSpace(shared_size());
	RequestNamedLWLockTranche("multimaster", 2);
	mtm_shared_areas_request();
}

void
mtm_shared_startup(void)
{
	bool		found;

	LWLockAcquire(AddinShmemInitLock, LW_EXCLUSIVE);
	mtm_shared = ShmemInitStruct("multimaster", shared_size(), &found);
	if (!found)
	{
		MtmShared  *s = mtm_shared;
		LWLockPadded *locks;

		memset(s, 0, shared_size());
		pg_atomic_init_u64(&s->opening_until_ms, 0);
		pg_atomic_init_u64(&s->published_ms, 0);
		pg_atomic_init_u64(&s->log_epoch, 0);
		pg_atomic_init_u64(&s->writer_until_ms, 0);
		pg_atomic_init_u32(&s->service, 0);
		pg_atomic_init_u32(&s->worker_sleep, WORKER_AWAKE);
		pg_atomic_init_u32(&s->transfer_to, 0);
		pg_atomic_init_u32(&s->addresses_changed, 0);
		locks = GetNamedLWLockTranche("multimaster");
		s->status_lock = &locks[0].lock;
		s->service_lock = &locks[1].lock;
		s->node_state = ORDER_NODE_RECOVERY;
		s->worker_procno = MTM_NO_PROC;
		s->applier_procno = MTM_NO_PROC;
	}
	LWLockRelease(AddinShmemInitLock);
	mtm_shared_areas_startup();
}

int64
mtm_timeout_ms(const Interval *timeout)
{
	const int64 day_ms = USECS_PER_DAY / 1000;
	const int64 century_ms = 36525 * day_ms;
	/* in ms no interval overflows, not even the infinite ones of PostgreSQL 17 */
	int64		ms = timeout->time / 1000 + (timeout->day + (int64) timeout->month * DAYS_PER_MONTH) * day_ms;

	return Max(Min(ms, century_ms), -century_ms);
}

bool
mtm_nap(long ms)
{
	int			events = WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, ms, PG_WAIT_EXTENSION);

	ResetLatch(MyLatch);
	return (events & WL_LATCH_SET) != 0;
}

/* Fails when the latch is set, a signal comes or the time is over; nobody needs to know which */
static void
latch_futex(Latch *latch, int operation, int value, const struct timespec *timeout)
{
	StaticAssertStmt(sizeof(latch->is_set) == sizeof(uint32), "a futex has 32 bits");
	(void) syscall(SYS_futex, &latch->is_set, operation, value, timeout, NULL, 0);
}

bool
mtm_nap_lightly(long ms)
{
	const long	first_ms = Min(ms, FUTEX_MS);
	const struct timespec timeout = {.tv_nsec = first_ms * 1000000};

	if (!MyLatch->is_set)
	{
		/* N1 */
		mtm_shared->in_futex[mtm_my_procno] = true;
		pg_memory_barrier();
		pgstat_report_wait_start(PG_WAIT_EXTENSION);
		latch_futex(MyLatch, FUTEX_WAIT, false, &timeout);
		pgstat_report_wait_end();
		mtm_shared->in_futex[mtm_my_procno] = false;
	}
	if (!MyLatch->is_set)
		return mtm_nap(ms - first_ms);	/* N3 */
	ResetLatch(MyLatch);
	return true;
}

void
mtm_wake_procno(int procno)
{
	Latch	   *latch;

	if (procno < 0)
		return;
	latch = &ProcGlobal->allProcs[procno].procLatch;
	SetLatch(latch);
	/* N1 */
	pg_memory_barrier();
	if (mtm_shared->in_futex[procno])
		latch_futex(latch, FUTEX_WAKE, 1, NULL);
}

void
mtm_wake_worker(void)
{
	uint32		found = WORKER_ASLEEP;

	/*
	 * N4: the caller's work must be visible before we read the state.  On ARM
	 * a compare-and-exchange that fails does not order earlier stores.
	 */
	pg_memory_barrier();
	if (pg_atomic_compare_exchange_u32(&mtm_shared->worker_sleep, &found, WORKER_RUNG) ?
		eventfd_write(bell, 1) != 0 : found == WORKER_AWAKE)
		mtm_wake_procno(mtm_shared->worker_procno);
}

void
mtm_worker_add_bell(WaitEventSet *set)
{
	AddWaitEventToSet(set, WL_SOCKET_READABLE, bell, NULL, &bell);
}

void
mtm_worker_is_awake(void)
{
	/* N4: pairs with the barrier in mtm_wake_worker() */
	pg_atomic_write_u32(&mtm_shared->worker_sleep, WORKER_AWAKE);
	pg_memory_barrier();
}

int
mtm_worker_wait(WaitEventSet *set, long ms, WaitEvent *events, int max_events)
{
	static bool rang = false;
	eventfd_t	rings;
	int			n;

	/* N5 */
	if (rang)
		(void) eventfd_read(bell, &rings);
	rang = false;
	pg_atomic_write_u32(&mtm_shared->worker_sleep, WORKER_ASLEEP);
	n = WaitEventSetWait(set, ms, events, max_events, PG_WAIT_EXTENSION);
	mtm_worker_is_awake();
	for (int i = 0; i < n && !rang; i++)
	{
		rang = events[i].user_data == &bell;
		if (rang)
			events[i] = events[--n];
	}
	return n;
}

void
mtm_wake_applier(void)
{
	mtm_wake_procno(mtm_shared->applier_procno);
}
