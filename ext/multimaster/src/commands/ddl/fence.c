/*-------------------------------------------------------------------------
 *
 * fence.c
 *		The fence around tables that a DDL statement is to change.
 *
 * A statement that keeps writers out of a table loses against each write of it
 * that is ordered while the statement runs; on a busy table it would be repeated
 * for ever.  So before it takes its first lock, it has the leader keep other
 * nodes' writes of that table out (core/lock/lock_fence.c), and waits until
 * all that was ordered before is applied here.  What writes on this node is
 * kept out by PostgreSQL's own lock.
 *
 * Two transactions with DDL conflict, whatever they change: so there is one at a time
 * in the cluster.  The next one waits, on its own node for a lock of PostgreSQL, which
 * tells whether its holder waits for us, and behind it for a key at the leader that no
 * row and no table has.
 *
 * F1. The fence only saves repetitions.  When it can't be had within
 *	   multimaster.ddl_fence_timeout, or is lost, the statement runs without: then
 *	   certification judges, as ever.
 * F2. Who has a fence does not wait for another one: two transactions can't wait
 *	   for each other here.
 * F3. It is given up when the transaction ends, whichever way; should that be
 *	   lost on the way, it ends with its timeout.
 * F4. Only who may lock a table against writers gets a fence around it.
 * F5. To be alone is a courtesy, too.  Who would wait longer than the timeout, or for
 *	   somebody who waits for him, goes on with what he can get without waiting.  Between
 *	   two of one node, ../overlap judges.
 * F6. With multimaster.lock_waits = always, the tables are locked on all nodes instead, so
 *	   that writers wait rather than fail.
 * F7. Such transactions take turns only to commit.  Until then they lock the names that their statements
 *	   are about.  An exclusive statement (commands/ddl_conflicts/footprint.c) waits for them all, and takes the turn at once.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/latch.h"
#include "storage/lock.h"
#include "utils/fmgrprotos.h"
#include "utils/guc.h"
#include "utils/inval.h"
#include "utils/resowner.h"
#include "utils/timestamp.h"

#include "async/ddl_agreement/agree.h"
#include "capture/writeset/capture.h"
#include "base/compat/locks.h"
#include "base/compat/proc.h"
#include "locks/manager/lock.h"
#include "base/node/node.h"
#include "locks/tables/table_lock.h"
#include "consensus/commit_order/turn.h"
#include "ddl_private.h"
#include "ddl.h"

int			mtm_ddl_fence_timeout;

/* An answer that has not come by then does not come */
#define ANSWER_MS		500
/* Between two attempts while somebody else has the fence */
#define RETRY_MS		10
/* Between two looks whether who is alone waits for us, and through how many others */
#define DEADLOCK_MS		100

/* Of who is alone with its DDL; no transaction is ever certified with it */
#define ALONE_KEY		UINT64CONST(0x6d746d2d6f6e6521)
/* F7: of all transactions with DDL, and of the one that may commit */
#define OPEN_KEY		UINT64CONST(0x6d746d206f70656e)
#define TURN_KEY		UINT64CONST(0x6d746d207475726e)
/* A restore must not fill PostgreSQL's lock table with them */
#define MAX_NAME_LOCKS	32

static uint64 alone_key = ALONE_KEY;

/* What this transaction has asked for; given up at its end */
static uint64 keys[WIRE_MAX_FENCE_KEYS];
static int	n_keys = 0;
static bool asked = false;
static TimestampTz asked_at = 0;

/* This transaction's locks on its own node: those on names, two for OPEN_KEY and one for ALONE_KEY */
static LOCALLOCKTAG locks[MAX_NAME_LOCKS + 3];
static int	n_locks = 0;
static bool preparing = false;
/* It has waited for that, or for the key, in vain (F5) */
static bool not_alone = false;

/* ---- asking the leader ---- */

static void
ask(const uint64 *wanted, int n)
{
	asked = (n > 0);
	asked_at = mtm_steady_time();
	mtm_fence_ask(MTM_FENCE_TABLES, wanted, NULL, n, mtm_ddl_fence_timeout);
}

/* false: refused, or no answer */
static bool
wait_for_answer(uint64 *index)
{
	TimestampTz deadline = TimestampTzPlusMilliseconds(mtm_steady_time(), ANSWER_MS);

	for (;;)
	{
		long		left = TimestampDifferenceMilliseconds(mtm_steady_time(), deadline);
		MtmFenceState state = mtm_fence_state(MTM_FENCE_TABLES, index);

		if (state == MTM_FENCE_GRANTED || state == MTM_FENCE_REFUSED || left <= 0)
			return state == MTM_FENCE_GRANTED;
		mtm_fence_nap(left, MTM_WAIT_DDL);
	}
}

/*
 * A fence normally ends with its transaction's log entry, but DDL that has changed nothing has no entry.  The client's next
 * write on another node must not overtake our release.  The leader does not answer an empty list, so we exchange our keys
 * for one that nobody else uses.
 */
static void
release_and_wait(void)
{
	const uint64 unused_key = ALONE_KEY ^ ((uint64) mtm_my_id() << 32 | (uint32) mtm_my_procno);
	uint64		index;

	n_keys = 0;
	ask(&unused_key, 1);
	(void) wait_for_answer(&index);
}

/* ---- one at a time on this node ---- */

/* As commands/maintenance/in_turn.c does: what looks for advisory locks does not find it */
static void
set_tag(LOCKTAG *tag, uint64 key)
{
	SET_LOCKTAG_ADVISORY(*tag, mtm_shared->database_oid, (uint32) (key >> 32), (uint32) key, 0);
	tag->locktag_type = LOCKTAG_USERLOCK;
}

/* For the whole transaction, whatever becomes of its subtransactions */
static bool
take_lock(const LOCKTAG *tag, LOCKMODE mode)
{
	ResourceOwner owner = CurrentResourceOwner;
	LockAcquireResult result;

	CurrentResourceOwner = TopTransactionResourceOwner;
	result = LockAcquire(tag, mode, false, true);
	CurrentResourceOwner = owner;
	return result != LOCKACQUIRE_NOT_AVAIL;
}

static bool
holder_waits_for_me(const LOCKTAG *tag, LOCKMODE mode)
{
	int			n;
	VirtualTransactionId *holders = GetLockConflicts(tag, mode, &n);
	bool		waits = false;

	for (int i = 0; !waits && i < n; i++)
	{
		const PGPROC *proc = mtm_vxid_proc(holders[i]);
		int			pid = proc != NULL ? proc->pid : 0;

		waits = pid != 0 && mtm_waits_for_me(pid);
	}
	pfree(holders);
	return waits;
}

/* F5 */
static bool
await_lock(uint64 key, LOCKMODE mode, TimestampTz deadline)
{
	TimestampTz look_at = TimestampTzPlusMilliseconds(mtm_steady_time(), DEADLOCK_MS);
	LOCKTAG		tag;

	set_tag(&tag, key);
	if (mtm_lock_held_by_me(&tag, mode))
		return true;
	while (!take_lock(&tag, mode))
	{
		TimestampTz now = mtm_steady_time();

		if (now >= deadline)
			return false;
		if (now >= look_at)
		{
			if (holder_waits_for_me(&tag, mode))
				return false;
			look_at = TimestampTzPlusMilliseconds(now, DEADLOCK_MS);
		}
		mtm_fence_nap(RETRY_MS, MTM_WAIT_DDL);
	}
	Assert(n_locks < lengthof(locks));
	locks[n_locks++] = (LOCALLOCKTAG) {tag, mode};
	return true;
}

static bool
be_alone(TimestampTz deadline)
{
	if (!not_alone)
		not_alone = !await_lock(ALONE_KEY, ExclusiveLock, deadline);
	return !not_alone;
}

/* A prepared transaction would keep them */
static void
release_locks(void)
{
	ResourceOwner owner = CurrentResourceOwner;

	CurrentResourceOwner = TopTransactionResourceOwner;
	for (; n_locks > 0; n_locks--)
		(void) LockRelease(&locks[n_locks - 1].lock, locks[n_locks - 1].mode, false);
	CurrentResourceOwner = owner;
}

void
mtm_ddl_fence_transaction(XactEvent event)
{
	switch (event)
	{
		case XACT_EVENT_COMMIT:
		case XACT_EVENT_ABORT:
		case XACT_EVENT_PREPARE:
			preparing = not_alone = false;
			n_locks = n_keys = 0;
			if (asked)
				ask(NULL, 0);	/* F3 */
			break;
		case XACT_EVENT_PRE_COMMIT:
			if (n_keys > 0 && mtm_writeset_is_empty())
				release_and_wait();
			break;
		case XACT_EVENT_PRE_PREPARE:
			preparing = true;
			release_locks();
			break;
		default:
			break;
	}
}

/* ---- the fence ---- */

/* Those of the statement that this transaction does not have yet; returns how many */
static int
add_keys(List *wanted)
{
	int			n = n_keys;
	ListCell   *lc;

	foreach(lc, wanted)
	{
		uint64		key = *(uint64 *) lfirst(lc);
		bool		known = false;

		for (int i = 0; i < n; i++)
			known |= (keys[i] == key);
		if (!known && n < WIRE_MAX_FENCE_KEYS)
			keys[n++] = key;
	}
	return n - n_keys;
}

/* False: not all of them */
static bool
get_fence(List *wanted, bool may_wait, TimestampTz deadline)
{
	uint64		index;
	uint64		term;
	int			added = add_keys(wanted);

	if (added == 0)
		return true;
	n_keys += added;
	for (;;)
	{
		term = mtm_shared->term;
		ask(keys, n_keys);
		if (wait_for_answer(&index))
			break;
		/* F2, F5, F1 */
		if (!may_wait || mtm_steady_time() >= deadline ||
			mtm_shared->node_state != ORDER_NODE_ONLINE)
		{
			n_keys -= added;
			return false;
		}
		mtm_fence_nap(RETRY_MS, MTM_WAIT_DDL);
	}
	mtm_fence_wait_applied(index, term, deadline);
	return true;
}

static TimestampTz
deadline_from_now(void)
{
	return TimestampTzPlusMilliseconds(mtm_steady_time(), mtm_ddl_fence_timeout);
}

/* F7.  Returns false if it has waited in vain. */
static bool
lock_definitions(uint64 key, bool exclusive)
{
	TimestampTz timeout;

	if (!mtm_table_lock_definitions(key, exclusive))
		return false;
	timeout = LockTimeout > 0 ? TimestampTzPlusMilliseconds(mtm_steady_time(), LockTimeout) : DT_NOEND;
	if (await_lock(key, exclusive ? ExclusiveLock : ShareLock, Min(timeout, deadline_from_now())))
		return true;
	if (mtm_steady_time() >= timeout)
		ereport(ERROR,
				(errcode(ERRCODE_LOCK_NOT_AVAILABLE),
				 errmsg("canceling statement due to lock timeout")));
	return false;
}

static void
lock_name(const char *schema, const char *name, bool exclusive)
{
	const uint64 key = mtm_relation_key(schema != NULL ? schema : "", name) ^ OPEN_KEY;

	if (n_locks < MAX_NAME_LOCKS)
		(void) lock_definitions(key, exclusive);
	else
		(void) mtm_table_lock_definitions(key, exclusive);
}

/* The fence is needed against DDL of sessions that do not have the setting */
static void
take_turn(void)
{
	if (!not_alone)
		not_alone = !mtm_table_lock_definitions(TURN_KEY, true);
	if ((preparing ? !not_alone : be_alone(deadline_from_now())) && mtm_ddl_fence_timeout > 0)
		(void) get_fence(list_make1(&alone_key), n_keys == 0, deadline_from_now());
}

/* F6, F7 */
static void
lock_everywhere(Node *stmt, bool changes_definitions)
{
	bool		needless = mtm_fence_is_needless(stmt);
	const MtmFootprint *footprint = changes_definitions && !needless && !not_alone ? mtm_footprint_of(stmt) : NULL;
	bool		exclusive = footprint != NULL && (footprint->exclusive || mtm_ddl_witnesses() == 0);
	ListCell   *lc;

	/* CREATE INDEX IF NOT EXISTS locks its table in any case */
	if (XactReadOnly || (needless && !IsA(stmt, IndexStmt)))
		return;
	if (footprint != NULL)
		not_alone = !lock_definitions(OPEN_KEY, exclusive);
	AcceptInvalidationMessages();
	/* CASCADE also locks the object on this node, which would block the commit that we may have to wait for */
	if (!IsA(stmt, DropStmt) || ((DropStmt *) stmt)->behavior != DROP_CASCADE)
		mtm_table_lock_for_ddl(stmt);
	if (exclusive)
		take_turn();
	foreach(lc, footprint != NULL && !exclusive ? footprint->targets : NIL)
	{
		const RangeVar *target = lfirst(lc);

		if (target->schemaname != NULL)
			lock_name(NULL, target->schemaname, false);
		lock_name(target->schemaname, target->relname, true);
	}
	AcceptInvalidationMessages();
	/* the transaction that had a name may have created a table */
	mtm_table_lock_for_ddl(stmt);
}

void
mtm_ddl_fence_commit(void)
{
	int			level;

	if (!mtm_overlap_has_statements() || !mtm_waits_always())
		return;
	/* this wait is a part of the commit, like that for the other nodes */
	level = NewGUCNestLevel();
	(void) set_config_option("lock_timeout", "0", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
	take_turn();
	AtEOXact_GUC(true, level);
}

void
mtm_ddl_fence(Node *stmt, bool changes_definitions)
{
	bool		may_wait = (n_keys == 0);
	List	   *wanted;
	TimestampTz deadline;

	if (mtm_shared->eventual)
	{
		if ((changes_definitions && !mtm_fence_is_needless(stmt)) ||
			(IsA(stmt, TruncateStmt) && (mtm_agree_has_begun() || mtm_truncate_needs_all((TruncateStmt *) stmt))))
			mtm_confine_statement(stmt);
		return;
	}
	if (mtm_waits_always() && mtm_serves())
	{
		lock_everywhere(stmt, changes_definitions);
		return;
	}
	if (mtm_ddl_fence_timeout == 0 || mtm_shared->node_state != ORDER_NODE_ONLINE ||
		mtm_fence_is_needless(stmt))
		return;
	deadline = deadline_from_now();
	wanted = mtm_fence_targets(stmt);
	if (!changes_definitions)
		(void) get_fence(wanted, may_wait, deadline);
	else if (!be_alone(deadline) ||
			 !get_fence(lcons(&alone_key, list_copy(wanted)), may_wait, deadline))
	{
		not_alone = true;
		(void) get_fence(wanted, false, deadline);
	}
	/* what the statement looks up is to be as it is after the wait */
	AcceptInvalidationMessages();
}

void
mtm_ddl_fence_renew(void)
{
	if (n_keys > 0 &&
		TimestampDifferenceExceeds(asked_at, mtm_steady_time(), mtm_ddl_fence_timeout / 2))
		ask(keys, n_keys);
}

void
mtm_ddl_fence_init(void)
{
	DefineCustomIntVariable("multimaster.ddl_fence_timeout",
							"Sets the maximum time that uncommitted DDL blocks writes to its tables on other nodes.",
							"This also limits the wait for other DDL on those tables.  0 disables both, so DDL on a busy table may need many retries.",
							&mtm_ddl_fence_timeout,
							10000, 0, 3600 * 1000, PGC_USERSET, GUC_UNIT_MS, NULL, NULL, NULL);
}
