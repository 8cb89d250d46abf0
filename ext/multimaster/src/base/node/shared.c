/*-------------------------------------------------------------------------
 *
 * shared.c
 *		Creation of the shared memory, and wake-ups.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "pgstat.h"
#include "storage/latch.h"
#include "storage/lwlock.h"
#include "storage/proc.h"
#include "storage/shmem.h"

#include "base/compat/proc.h"
#include "base/util/util.h"
#include "shared.h"

MtmShared  *mtm_shared = NULL;

void
mtm_shared_request(void)
{
	RequestAddinShmemSpace(sizeof(MtmShared));
	RequestNamedLWLockTranche("multimaster", 2);
	mtm_waits_request();
	mtm_shared_areas_request();
}

void
mtm_shared_startup(void)
{
	bool		found;

	LWLockAcquire(AddinShmemInitLock, LW_EXCLUSIVE);
	mtm_shared = ShmemInitStruct("multimaster", sizeof(MtmShared), &found);
	if (!found)
	{
		MtmShared  *s = mtm_shared;
		LWLockPadded *locks;

		memset(s, 0, sizeof(MtmShared));
		pg_atomic_init_u64(&s->opening_until_ms, 0);
		pg_atomic_init_u64(&s->published_ms, 0);
		pg_atomic_init_u64(&s->log_epoch, 0);
		pg_atomic_init_u64(&s->writer_until_ms, 0);
		pg_atomic_init_u32(&s->service, 0);
		pg_atomic_init_u32(&s->transfer_to, 0);
		pg_atomic_init_u32(&s->addresses_changed, 0);
		locks = GetNamedLWLockTranche("multimaster");
		s->status_lock = &locks[0].lock;
		s->service_lock = &locks[1].lock;
		s->node_state = ORDER_NODE_RECOVERY;
		s->worker_procno = MTM_NO_PROC;
		s->applier_procno = MTM_NO_PROC;
	s->delegate_procno = MTM_NO_PROC;
	}
	LWLockRelease(AddinShmemInitLock);
	mtm_shared_areas_startup();
	mtm_waits_startup();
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

void
mtm_wake_procno(int procno)
{
	if (procno >= 0)
		SetLatch(&ProcGlobal->allProcs[procno].procLatch);
}

void
mtm_wake_worker(void)
{
	mtm_wake_procno(mtm_shared->worker_procno);
}

void
mtm_wake_applier(void)
{
	mtm_wake_procno(mtm_shared->applier_procno);
}
