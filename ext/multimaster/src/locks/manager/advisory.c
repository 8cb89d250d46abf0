/*-------------------------------------------------------------------------
 *
 * advisory.c
 *		Replaces PostgreSQL's advisory lock functions.
 *
 * They also respect the locks of transactions in doubt (in_doubt.c, D1).  With
 * multimaster.advisory_locks = cluster, they take a claim before PostgreSQL's lock.
 *
 * PostgreSQL still does all the counting, at session and transaction level.  A session has one
 * claim for each key and mode.  Whenever PostgreSQL may have released the lock, we ask whether it
 * has, and release the claim if so.
 *
 * Each database shifts the keys by its own pseudorandom 64-bit offset, so all can use the same two spaces.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "lib/ilist.h"
#include "miscadmin.h"
#include "utils/fmgroids.h"
#include "utils/fmgrprotos.h"
#include "utils/guc.h"
#include "utils/hsearch.h"

#include "base/compat/locks.h"
#include "base/compat/patch.h"
#include "advisory.h"
#include "claims_private.h"
#include "usage.h"

typedef enum AdvisoryScope
{
	ADVISORY_NODE,
	ADVISORY_CLUSTER
} AdvisoryScope;

static const struct config_enum_entry scope_options[] = {
	{"node", ADVISORY_NODE, false},
	{"cluster", ADVISORY_CLUSTER, false},
	{NULL, 0, false}
};

/* pgBackRest allows one backup of a server at a time by taking this lock.  Each node is a server of its own to it. */
#define PGBACKREST_KEY	INT64CONST(12340078987004321)

static int	advisory_locks;		/* AdvisoryScope */

typedef struct ClusterLock
{
	LOCALLOCKTAG id;			/* hash key */
	lock_handle handle;
	bool		granted;
	bool		recent;			/* requested in this transaction */
	dlist_node	node;			/* if recent */
} ClusterLock;

static HTAB *cluster_locks = NULL;
static dlist_head recent_locks = DLIST_STATIC_INIT(recent_locks);

/* ---- claims ---- */

bool
mtm_advisory_is_cluster_wide(void)
{
	return advisory_locks == ADVISORY_CLUSTER && mtm_claims_apply();
}

bool
mtm_advisory_holds_any(void)
{
	return cluster_locks != NULL && hash_get_num_entries(cluster_locks) > 0;
}

static ClusterLock *
find_lock(const LOCKTAG *tag, LOCKMODE mode)
{
	return cluster_locks != NULL ? hash_search(cluster_locks, &(LOCALLOCKTAG) {*tag, mode}, HASH_FIND, NULL) : NULL;
}

static ClusterLock *
note_request(const LOCKTAG *tag, LOCKMODE mode)
{
	LOCALLOCKTAG id = {*tag, mode};
	ClusterLock *lock;
	bool		found;

	if (cluster_locks == NULL)
		cluster_locks = hash_create("multimaster advisory locks", 16,
									&(HASHCTL) {.keysize = sizeof(id),.entrysize = sizeof(ClusterLock)},
									HASH_ELEM | HASH_BLOBS);
	mtm_involved = true;
	lock = hash_search(cluster_locks, &id, HASH_ENTER, &found);
	if (!found)
		*lock = (ClusterLock) {.id = id};
	if (!lock->recent)
		dlist_push_tail(&recent_locks, &lock->node);
	lock->recent = true;
	return lock;
}

static void
claim(ClusterLock *lock, bool wait)
{
	const LOCKTAG *tag = &lock->id.lock;
	struct lock_claim request = {
		.space = tag->locktag_field4 == 1 ? LOCK_SPACE_ADVISORY : LOCK_SPACE_ADVISORY_PAIR,
		.key = mtm_db_key((uint64) tag->locktag_field2 << 32 | tag->locktag_field3),
		.mode = lock->id.mode == ExclusiveLock ? CERT_UPDATE : CERT_SHARE,
		.flags = wait ? 0 : LOCK_TRY | LOCK_CONFIRM
	};
	MtmClaimResult result;

	Assert(lock->handle == 0);
	result = mtm_claim(request, 0, &lock->handle);
	if (result == MTM_CLAIM_NO_ROOM)
		mtm_claims_raise_no_room();
	lock->granted = result != MTM_CLAIM_REFUSED;
}

static void
release_if_unlocked(ClusterLock *lock)
{
	if (lock == NULL || (lock->granted && mtm_lock_held_by_me(&lock->id.lock, lock->id.mode)))
		return;
	mtm_claim_release(lock->handle, false);
	if (lock->recent)
		dlist_delete(&lock->node);
	(void) hash_search(cluster_locks, &lock->id, HASH_REMOVE, NULL);
}

static void
release_all_unlocked(void)
{
	HASH_SEQ_STATUS scan;
	ClusterLock *lock;

	if (!mtm_advisory_holds_any())
		return;
	hash_seq_init(&scan, cluster_locks);
	while ((lock = hash_seq_search(&scan)) != NULL)
		release_if_unlocked(lock);
}

void
mtm_advisory_locks_released(bool top_level)
{
	dlist_mutable_iter iter;

	dlist_foreach_modify(iter, &recent_locks)
	{
		ClusterLock *lock = dlist_container(ClusterLock, node, iter.cur);

		if (top_level)
		{
			dlist_delete(&lock->node);
			lock->recent = false;
		}
		release_if_unlocked(lock);
	}
}

List *
mtm_advisory_of_transaction(void)
{
	List	   *locks = NIL;
	dlist_iter	iter;

	dlist_foreach(iter, &recent_locks)
	{
		ClusterLock *lock = dlist_container(ClusterLock, node, iter.cur);

		if (mtm_transaction_owns_lock(&lock->id.lock, lock->id.mode))
			locks = lappend(locks, &lock->id);
	}
	return locks;
}

char *
mtm_advisory_name(const LOCKTAG *tag)
{
	return psprintf("%u %u %u", tag->locktag_field2, tag->locktag_field3, tag->locktag_field4);
}

/*
 * A prepared transaction can outlive its node, but a claim cannot, so every node takes the real lock.
 * Only a session with advisory_locks = node can be holding it, and the applier must not wait for that.
 */
void
mtm_advisory_lock_for_prepare(const char *name, LOCKMASK modes)
{
	char	   *end;
	uint32		high = strtoul(name, &end, 10);
	uint32		low = strtoul(end, &end, 10);
	LOCKTAG		tag;

	SET_LOCKTAG_ADVISORY(tag, MyDatabaseId, high, low, strtoul(end, NULL, 10));
	if (LockAcquire(&tag, (modes & LOCKBIT_ON(ExclusiveLock)) ? ExclusiveLock : ShareLock, false, true) == LOCKACQUIRE_NOT_AVAIL)
		ereport(WARNING,
				(errmsg("could not acquire advisory lock [%s] for a prepared transaction of another node", name),
				 errhint("Set multimaster.advisory_locks to \"cluster\" in all sessions that use this lock.")));
}

void
mtm_advisory_utility(MtmUtility *call)
{
	bool		discards = IsA(call->pstmt->utilityStmt, DiscardStmt);

	mtm_utility_next(call);
	if (discards)
		release_all_unlocked();
}

/* ---- the SQL functions ---- */

/* The layout is documented with pg_locks */
static LOCKTAG
tag_of_arguments(FunctionCallInfo fcinfo)
{
	LOCKTAG		tag;

	if (PG_NARGS() == 1)
		SET_LOCKTAG_ADVISORY(tag, MyDatabaseId, (uint32) (PG_GETARG_INT64(0) >> 32), (uint32) PG_GETARG_INT64(0), 1);
	else
		SET_LOCKTAG_ADVISORY(tag, MyDatabaseId, PG_GETARG_INT32(0), PG_GETARG_INT32(1), 2);
	return tag;
}

static Datum
acquire_locally(FunctionCallInfo fcinfo, PGFunction original, LOCKMODE mode, bool session, bool wait)
{
	LOCKTAG		tag = tag_of_arguments(fcinfo);

	if (!mtm_capture_active() || mtm_lock_held_by_me(&tag, mode) || mtm_lock_held_by_me(&tag, ExclusiveLock))
		return original(fcinfo);
	for (;;)
	{
		Datum		result = original(fcinfo);
		uint64		holder;

		if ((!wait && !DatumGetBool(result)) || (holder = mtm_in_doubt_holder(&tag, mode)) == 0)
			return result;
		/* an error during the wait would not release a session-level lock */
		(void) LockRelease(&tag, mode, session);
		if (!wait)
			PG_RETURN_BOOL(false);
		mtm_in_doubt_wait(holder);
	}
}

static Datum
acquire(FunctionCallInfo fcinfo, PGFunction original, LOCKMODE mode, bool session, bool wait)
{
	LOCKTAG		tag = tag_of_arguments(fcinfo);
	Datum		result = BoolGetDatum(false);
	ClusterLock *lock;

	if (PG_NARGS() == 1 && PG_GETARG_INT64(0) == PGBACKREST_KEY)
		return original(fcinfo);
	mtm_note_usage(MTM_USES_ADVISORY_LOCKS, advisory_locks == ADVISORY_CLUSTER);
	/* right after a start, it is not known yet whether this is the cluster's database */
	if (advisory_locks == ADVISORY_CLUSTER && mtm_place_unknown() && !RecoveryInProgress())
		mtm_refuse(ERROR, MTM_REFUSED_STATEMENT);
	/* a lock that is cluster-wide stays so, whatever the setting is now */
	if (!mtm_advisory_is_cluster_wide() && find_lock(&tag, mode) == NULL)
		return acquire_locally(fcinfo, original, mode, session, wait);
	lock = note_request(&tag, mode);
	if (!lock->granted)
		claim(lock, wait);
	if (lock->granted)
		result = acquire_locally(fcinfo, original, mode, session, wait);
	mtm_claim_done();
	release_if_unlocked(lock);
	if (wait || DatumGetBool(result))
		mtm_on_advisory_lock();
	return result;
}

static Datum
unlock(FunctionCallInfo fcinfo, PGFunction original, LOCKMODE mode)
{
	LOCKTAG		tag = tag_of_arguments(fcinfo);
	Datum		result = original(fcinfo);

	release_if_unlocked(find_lock(&tag, mode));
	return result;
}

static Datum
unlock_all(PG_FUNCTION_ARGS)
{
	Datum		result = pg_advisory_unlock_all(fcinfo);

	release_all_unlocked();
	return result;
}

#define VARIANTS(X, NAME, name, session, wait) \
	X(F_##NAME##_INT8, name##_int8, ExclusiveLock, session, wait) \
	X(F_##NAME##_INT4_INT4, name##_int4, ExclusiveLock, session, wait) \
	X(F_##NAME##_SHARED_INT8, name##_shared_int8, ShareLock, session, wait) \
	X(F_##NAME##_SHARED_INT4_INT4, name##_shared_int4, ShareLock, session, wait)

#define ACQUIRING_FUNCTIONS(X) \
	VARIANTS(X, PG_ADVISORY_LOCK, pg_advisory_lock, true, true) \
	VARIANTS(X, PG_ADVISORY_XACT_LOCK, pg_advisory_xact_lock, false, true) \
	VARIANTS(X, PG_TRY_ADVISORY_LOCK, pg_try_advisory_lock, true, false) \
	VARIANTS(X, PG_TRY_ADVISORY_XACT_LOCK, pg_try_advisory_xact_lock, false, false)

#define UNLOCKING_FUNCTIONS(X)	VARIANTS(X, PG_ADVISORY_UNLOCK, pg_advisory_unlock, true, false)

#define DEFINE_UNLOCK(oid, name, mode, ...) \
	static Datum our_##name(PG_FUNCTION_ARGS) { return unlock(fcinfo, name, mode); }
#define DEFINE_ACQUIRE(oid, name, mode, session, wait) \
	static Datum our_##name(PG_FUNCTION_ARGS) { return acquire(fcinfo, name, mode, session, wait); }
#define REPLACE(oid, name, ...)	mtm_patch_builtin(oid, name, our_##name);

ACQUIRING_FUNCTIONS(DEFINE_ACQUIRE)
UNLOCKING_FUNCTIONS(DEFINE_UNLOCK)

void
mtm_advisory_init(void)
{
	DefineCustomEnumVariable("multimaster.advisory_locks",
							 "Sets whether advisory locks exclude sessions on other nodes.",
							 NULL,
							 &advisory_locks,
							 ADVISORY_NODE, scope_options, PGC_USERSET, 0, NULL, NULL, NULL);
	ACQUIRING_FUNCTIONS(REPLACE)
	UNLOCKING_FUNCTIONS(REPLACE)
	mtm_patch_builtin(F_PG_ADVISORY_UNLOCK_ALL, pg_advisory_unlock_all, unlock_all);
}
