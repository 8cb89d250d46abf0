/*-------------------------------------------------------------------------
 *
 * proxy.c
 *		A backend that holds table locks for a session of another node.
 *
 * The locks are session-level locks, so that an idle proxy has no transaction that could hold back VACUUM.
 * An error outside of a subtransaction would release them all.  The expected failures are therefore
 * returned as results.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <poll.h>

#include "access/xact.h"
#include "catalog/namespace.h"
#include "libpq/libpq-be.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/resowner.h"
#include "utils/timeout.h"
#include "utils/timestamp.h"

#include "base/compat/locks.h"
#include "base/peer/peer.h"
#include "table_lock_private.h"

PG_FUNCTION_INFO_V1(mtm_proxy_lock);
PG_FUNCTION_INFO_V1(mtm_proxy_confirm);
PG_FUNCTION_INFO_V1(mtm_proxy_unlock);
PG_FUNCTION_INFO_V1(mtm_held_table_locks);

typedef struct ProxyLock
{
	int			position;		/* in the session's stack */
	MtmTableRequest request;
} ProxyLock;

bool		mtm_am_lock_proxy = false;

static List *stack = NIL;
static TimeoutId input_timer;

/* In a signal handler.  Any input, or the end of the connection, means that the session has stopped waiting. */
static void
check_for_input(void)
{
	struct pollfd client = {.fd = MyProcPort->sock,.events = POLLIN};

	if (poll(&client, 1, 0) > 0)
		InterruptPending = QueryCancelPending = true;
}

static void
require_peer(void)
{
	mtm_require_loaded();
	mtm_require_member();
	if (!mtm_capture_active() || MyProcPort == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this is not a connection to a node of a cluster")));
}

/* When a process exits outside of a transaction, PostgreSQL releases only its advisory locks */
static void
release_at_exit(int code, Datum arg)
{
	LockReleaseSession(DEFAULT_LOCKMETHOD);
}

static void
become_proxy(int node, int owner)
{
	static bool registered = false;

	if (!registered)
	{
		input_timer = RegisterTimeout(USER_TIMEOUT, check_for_input);
		on_shmem_exit(release_at_exit, 0);
		registered = true;
	}
	mtm_node_session_resume();
	mtm_am_lock_proxy = true;
	mtm_locker_set_role(MTM_LOCKER_PROXY, node, owner);
	mtm_locker_admit_reads(!mtm_claims_apply());
	SetConfigOption("application_name", psprintf("multimaster table locks of node %d", node), PGC_USERSET, PGC_S_SESSION);
	SetConfigOption("multimaster.read_consistency", "local", PGC_USERSET, PGC_S_SESSION);
}

static void
linger(void)
{
	Assert(stack == NIL);
	mtm_am_lock_proxy = false;
	mtm_locker_set_role(MTM_LOCKER_SESSION, 0, 0);
	SetConfigOption("application_name", "multimaster", PGC_USERSET, PGC_S_SESSION);
	mtm_node_session_linger();
}

/* A repeated request finds its lock, even if the table has been renamed.  NULL: there is no such table. */
static ProxyLock *
find_lock(const ProxyLock *wanted, const char *schema)
{
	MemoryContext old;
	ProxyLock  *lock;
	Oid			relid;

	if (stack != NIL && ((ProxyLock *) llast(stack))->position == wanted->position)
		return llast(stack);
	AcceptInvalidationMessages();
	relid = get_relname_relid(wanted->request.name, get_namespace_oid(schema, true));
	if (relid < FirstNormalObjectId)
		return NULL;
	old = MemoryContextSwitchTo(TopMemoryContext);
	lock = palloc(sizeof(*lock));
	*lock = *wanted;
	lock->request.name = NULL;
	SET_LOCKTAG_RELATION(lock->request.tag, MyDatabaseId, relid);
	stack = lappend(stack, lock);
	MemoryContextSwitchTo(old);
	return lock;
}

static bool
is_held(const ProxyLock *lock)
{
	return mtm_lock_held_by_me(&lock->request.tag, lock->request.mode);
}

static int64
acquire(const ProxyLock *wanted, const char *schema, uint64 index)
{
	ProxyLock  *lock;

	(void) mtm_wait_applied(index, -1);
	lock = find_lock(wanted, schema);
	if (lock == NULL)
		return 0;
	mtm_locker_request(lock->request.tag.locktag_field2, lock->request.mode, true);
	mtm_autovacuum_clear(&lock->request.tag, lock->request.mode);
	if (!is_held(lock) && !mtm_table_lock_here(&lock->request, true))
		return MTM_PROXY_BUSY;
	MTM_POINT("proxy-locked");
	while (mtm_locker_is_overtaken())
		mtm_wait_abortable(MTM_PROXY_POLL_MS, MTM_WAIT_LOCK);
	return (int64) mtm_proxy_index();
}

static void
stop_watching_input(void)
{
	disable_timeout(input_timer, false);
	QueryCancelPending = false;
}

static int64
try_acquire(const ProxyLock *wanted, const char *schema, uint64 index)
{
	MemoryContext context = CurrentMemoryContext;
	ResourceOwner owner = CurrentResourceOwner;
	volatile int64 answer;

	BeginInternalSubTransaction(NULL);
	PG_TRY();
	{
		enable_timeout_every(input_timer, TimestampTzPlusMilliseconds(GetCurrentTimestamp(), MTM_PROXY_POLL_MS), MTM_PROXY_POLL_MS);
		answer = acquire(wanted, schema, index);
		stop_watching_input();
		ReleaseCurrentSubTransaction();
	}
	PG_CATCH();
	{
		int			code = geterrcode();

		stop_watching_input();
		MemoryContextSwitchTo(context);
		if (code != ERRCODE_QUERY_CANCELED && code != ERRCODE_T_R_DEADLOCK_DETECTED)
		{
			ErrorData  *error = CopyErrorData();

			FlushErrorState();
			RollbackAndReleaseCurrentSubTransaction();
			ReThrowError(error);
		}
		answer = code == ERRCODE_QUERY_CANCELED ? MTM_PROXY_AGAIN : MTM_PROXY_DEADLOCK;
		FlushErrorState();
		RollbackAndReleaseCurrentSubTransaction();
	}
	PG_END_TRY();
	MemoryContextSwitchTo(context);
	CurrentResourceOwner = owner;
	return answer;
}

/* proxy_lock(node, owner, position, schema, relation, mode, nowait, index to apply first, deadlock_timeout) */
Datum
mtm_proxy_lock(PG_FUNCTION_ARGS)
{
	const int	node = PG_GETARG_INT32(0);
	const ProxyLock wanted = {
		.position = PG_GETARG_INT32(2),
		.request = {.name = NameStr(*PG_GETARG_NAME(4)),.mode = PG_GETARG_INT32(5),.nowait = PG_GETARG_BOOL(6)}
	};

	require_peer();
	if (node < 1 || node > MTM_MAX_NODES || node == mtm_my_id() || wanted.request.mode < ShareUpdateExclusiveLock ||
		wanted.request.mode > AccessExclusiveLock)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("invalid request of node %d for a table lock in mode %d", node, wanted.request.mode)));
	if (!mtm_am_lock_proxy)
		become_proxy(node, (uint16) PG_GETARG_INT32(1));
	SetConfigOption("deadlock_timeout", psprintf("%d", PG_GETARG_INT32(8)), PGC_SUSET, PGC_S_SESSION);
	PG_RETURN_INT64(try_acquire(&wanted, NameStr(*PG_GETARG_NAME(3)), PG_GETARG_INT64(7)));
}

Datum
mtm_proxy_confirm(PG_FUNCTION_ARGS)
{
	require_peer();
	if ((stack != NIL && !is_held(llast(stack))) || !mtm_locker_confirm())
		PG_RETURN_INT64(MTM_PROXY_AGAIN);
	PG_RETURN_INT64((int64) mtm_proxy_index());
}

Datum
mtm_held_table_locks(PG_FUNCTION_ARGS)
{
	require_peer();
	PG_RETURN_TEXT_P(cstring_to_text(mtm_table_locks_describe()));
}

/* proxy_unlock(number of locks to keep or MTM_PROXY_LINGER, index to apply first) */
Datum
mtm_proxy_unlock(PG_FUNCTION_ARGS)
{
	require_peer();
	MTM_POINT("proxy-unlock");
	/* the writers that are queued here would block that DDL */
	while (stack != NIL && PG_GETARG_INT32(0) <= 0 && mtm_serves() && mtm_on_proxy_release())
		mtm_wait_abortable(1, MTM_WAIT_LOCK);
	while (stack != NIL && ((ProxyLock *) llast(stack))->position >= PG_GETARG_INT32(0))
	{
		ProxyLock  *lock = llast(stack);

		/* the next holder has to see the session's commit */
		while (is_held(lock) && mtm_serves() && !mtm_wait_applied(PG_GETARG_INT64(1), MTM_PROXY_POLL_MS))
			continue;
		if (is_held(lock))
			(void) LockRelease(&lock->request.tag, lock->request.mode, true);
		stack = list_delete_last(stack);
		pfree(lock);
	}
	mtm_locker_reset();
	if (PG_GETARG_INT32(0) == MTM_PROXY_LINGER)
		linger();
	PG_RETURN_VOID();
}
