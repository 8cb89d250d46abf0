/*-------------------------------------------------------------------------
 *
 * in_doubt.c
 *		Stands in for the locks of transactions whose COMMIT ended with an unknown outcome.
 *
 * Such a transaction aborts in its session, which releases its locks, but the applier may still
 * commit it.  Certification makes up for its row locks (consensus/commit_order/txn.c, "Orphans").  It knows
 * nothing about advisory locks and predicate locks, so those are dealt with here.
 *
 * Each transaction in doubt gets a serial number.  The consensus worker proposes an EPOCH entry
 * after it.  Once that entry is applied, the transaction is "settled": it is visible, or it never
 * will be.
 *
 * D1. Until then, the advisory locks that its session held are kept here.  They are recorded
 *	   before PostgreSQL releases them, and looked up after PostgreSQL has granted one.  If
 *	   there is no room, all advisory locks count as kept.  Its claims are kept, too (claims.c).
 * D2. PostgreSQL cannot detect dependencies on a SERIALIZABLE transaction that it has seen
 *	   abort.  So another one that has read anything may only commit if its snapshot
 *	   contains the first one, or if it was proposed before the first one was in doubt.
 * D3. A transaction that only reads can close a cycle only if two writers already depend on
 *	   each other.  So D2 applies to it only if the one in doubt had a dependency.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "access/xact.h"
#include "miscadmin.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "base/compat/locks.h"
#include "base/compat/predicate.h"
#include "lock.h"

#define MAX_KEPT		1024
#define POLL_MS			10
#define TRANCHE			"multimaster in doubt"

typedef struct KeptLock
{
	LOCKTAG		tag;
	bool		exclusive;
	uint64		serial;
} KeptLock;

/* The newest SERIALIZABLE transaction in doubt that some kind of transaction has to see */
typedef struct Hazard
{
	uint64		serial;			/* 0: there has been none */
	FullTransactionId xid;		/* once settled: a snapshot that contains this contains it */
} Hazard;

typedef struct InDoubt
{
	pg_atomic_uint64 newest;	/* serial numbers */
	pg_atomic_uint64 settled;

	slock_t		mutex;			/* protects the hazards */
	Hazard		for_writers;
	Hazard		for_readers;

	LWLock	   *lock;			/* protects the rest */
	uint64		overflowed;		/* serial number of the last one that found no room */
	KeptLock	kept[MAX_KEPT];
} InDoubt;

static InDoubt *shared = NULL;

/* Worker: the serial number that its last EPOCH entry settles, and the index to be applied for that */
static uint64 settling = 0;
static uint64 settles_at = 0;
static uint64 due_ms = PG_UINT64_MAX;

uint64
mtm_in_doubt_settled(void)
{
	return pg_atomic_read_u64(&shared->settled);
}

static inline bool
is_settled(uint64 serial)
{
	return serial <= mtm_in_doubt_settled();
}

/* ---- the transaction in doubt ---- */

void
mtm_in_doubt_note_serializable(void)
{
	if (!IsolationIsSerializable() || !FirstSnapshotSet || !mtm_claims_apply())
		return;
	SpinLockAcquire(&shared->mutex);
	shared->for_writers.serial = pg_atomic_add_fetch_u64(&shared->newest, 1);
	if (mtm_sxact_has_dependencies())
		shared->for_readers.serial = shared->for_writers.serial;
	SpinLockRelease(&shared->mutex);
	mtm_wake_worker();
}

void
mtm_in_doubt_keep_locks(void)
{
	uint64		serial = 0;
	int			next = 0;

	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	for (int partition = 0; partition < NUM_LOCK_PARTITIONS; partition++)
	{
		LWLockAcquire(LockHashPartitionLockByIndex(partition), LW_SHARED);
		mtm_foreach_my_lock(partition, held)
		{
			if (held->tag.myLock->tag.locktag_type != LOCKTAG_ADVISORY || held->holdMask == 0)
				continue;
			if (serial == 0)
				serial = pg_atomic_add_fetch_u64(&shared->newest, 1);
			while (next < MAX_KEPT && !is_settled(shared->kept[next].serial))
				next++;
			if (next == MAX_KEPT)
				shared->overflowed = serial;
			else
				shared->kept[next++] = (KeptLock)
				{
					held->tag.myLock->tag, (held->holdMask & LOCKBIT_ON(ExclusiveLock)) != 0, serial
				};
		}
		LWLockRelease(LockHashPartitionLockByIndex(partition));
	}
	LWLockRelease(shared->lock);
	if (mtm_claims_any())
		mtm_claims_keep(serial != 0 ? serial : pg_atomic_add_fetch_u64(&shared->newest, 1));
	mtm_wake_worker();
}

/* ---- other transactions ---- */

uint64
mtm_in_doubt_holder(const LOCKTAG *tag, LOCKMODE mode)
{
	uint64		serial;

	if (is_settled(pg_atomic_read_u64(&shared->newest)))
		return 0;
	LWLockAcquire(shared->lock, LW_SHARED);
	serial = shared->overflowed;
	for (const KeptLock *kept = shared->kept; kept < shared->kept + MAX_KEPT; kept++)
	{
		if (kept->serial > serial && (kept->exclusive || mode == ExclusiveLock) &&
			memcmp(&kept->tag, tag, sizeof(*tag)) == 0)
			serial = kept->serial;
	}
	LWLockRelease(shared->lock);
	return is_settled(serial) ? 0 : serial;
}

void
mtm_in_doubt_wait(uint64 serial)
{
	TimestampTz began = mtm_steady_time();

	while (!is_settled(serial))
	{
		if (!mtm_serves())
			mtm_refuse(ERROR, MTM_REFUSED_STATEMENT);
		if (LockTimeout > 0 && TimestampDifferenceExceeds(began, mtm_steady_time(), LockTimeout))
			ereport(ERROR,
					(errcode(ERRCODE_LOCK_NOT_AVAILABLE),
					 errmsg("canceling statement due to lock timeout"),
					 errdetail("The lock belongs to a transaction whose outcome is not known yet.")));
		mtm_wait_abortable(POLL_MS, MTM_WAIT_LOCK);
	}
}

static bool
snapshot_contains(FullTransactionId xid)
{
	/* No snapshot is that old, and a comparison of 32 bits would wrap around. */
	if (!FullTransactionIdIsValid(xid) ||
		U64FromFullTransactionId(ReadNextFullTransactionId()) - U64FromFullTransactionId(xid) >= PG_INT32_MAX)
		return true;
	return !XidInMVCCSnapshot(XidFromFullTransactionId(xid), GetTransactionSnapshot());
}

uint64
mtm_in_doubt_check_serializable(bool writes, bool wait)
{
	Hazard		hazard;
	bool		settled;

	if (!IsolationIsSerializable() || !FirstSnapshotSet || !mtm_capture_active() || !mtm_sxact_may_have_read())
		return MTM_IN_DOUBT_IRRELEVANT;
	if (pg_atomic_read_u64(&shared->newest) == 0)
		return 0;
	for (;;)
	{
		SpinLockAcquire(&shared->mutex);
		hazard = writes ? shared->for_writers : shared->for_readers;
		settled = is_settled(hazard.serial);
		SpinLockRelease(&shared->mutex);
		if (settled || !wait)
			break;
		/* a retry would only fail again until then */
		mtm_in_doubt_wait(hazard.serial);
	}
	if (!settled || !snapshot_contains(hazard.xid))
		ereport(ERROR,
				(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
				 errmsg("could not serialize access due to read/write dependencies among transactions"),
				 errdetail("The COMMIT of a concurrent serializable transaction ended with an unknown outcome."),
				 errhint("The transaction might succeed if retried.")));
	return hazard.serial;
}

/* ---- the worker ---- */

bool
mtm_in_doubt_is_outdated(uint64 checked)
{
	bool		outdated;

	if (checked == MTM_IN_DOUBT_IRRELEVANT)
		return false;
	SpinLockAcquire(&shared->mutex);
	outdated = shared->for_writers.serial > checked;
	SpinLockRelease(&shared->mutex);
	return outdated;
}

bool
mtm_in_doubt_needs_epoch(void)
{
	uint64		newest = pg_atomic_read_u64(&shared->newest);

	if (!is_settled(settling) || is_settled(newest))
		return false;
	settling = newest;
	settles_at = 0;
	return true;
}

void
mtm_in_doubt_tick(const struct order *order, uint64 now_ms)
{
	FullTransactionId xid;

	due_ms = is_settled(pg_atomic_read_u64(&shared->newest)) ? PG_UINT64_MAX : now_ms + POLL_MS;
	if (is_settled(settling))
		return;
	if (settles_at == 0 && order_epoch_is_decided(order))
		settles_at = order_decided_index(order);
	if (settles_at == 0 || mtm_turn_applied() < settles_at)
		return;

	xid = mtm_turn_last_replayed();
	SpinLockAcquire(&shared->mutex);
	if (!is_settled(shared->for_writers.serial))
		shared->for_writers.xid = xid;
	if (!is_settled(shared->for_readers.serial))
		shared->for_readers.xid = xid;
	pg_atomic_write_u64(&shared->settled, settling);
	SpinLockRelease(&shared->mutex);
}

uint64
mtm_in_doubt_next_due(void)
{
	return due_ms;
}

void
mtm_in_doubt_end(void)
{
	due_ms = PG_UINT64_MAX;
}

static void
init_memory(void *memory)
{
	shared = memory;
	pg_atomic_init_u64(&shared->newest, 0);
	pg_atomic_init_u64(&shared->settled, 0);
	SpinLockInit(&shared->mutex);
	shared->lock = &GetNamedLWLockTranche(TRANCHE)->lock;
}

void
mtm_in_doubt_init(void)
{
	mtm_shared_locks_add(TRANCHE, 1);
	mtm_shared_area_add("multimaster transactions in doubt", sizeof(InDoubt), 0, init_memory);
}
