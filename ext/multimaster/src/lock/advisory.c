/*-------------------------------------------------------------------------
 *
 * advisory.c
 *		Replaces PostgreSQL's functions that acquire advisory locks.
 *
 * They also respect the locks of transactions in doubt (in_doubt.c, D1).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "utils/fmgroids.h"
#include "utils/fmgrprotos.h"

#include "../compat/locks.h"
#include "../compat/patch.h"
#include "lock.h"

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
acquire(FunctionCallInfo fcinfo, PGFunction original, LOCKMODE mode, bool session, bool wait)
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

#define DEFINE_ACQUIRE(oid, name, mode, session, wait) \
	static Datum our_##name(PG_FUNCTION_ARGS) { return acquire(fcinfo, name, mode, session, wait); }
#define REPLACE(oid, name, ...)	mtm_patch_builtin(oid, name, our_##name);

ACQUIRING_FUNCTIONS(DEFINE_ACQUIRE)

void
mtm_advisory_init(void)
{
	ACQUIRING_FUNCTIONS(REPLACE)
}
