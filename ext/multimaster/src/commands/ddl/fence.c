/*-------------------------------------------------------------------------
 *
 * fence.c
 *		Keeps other nodes' writes out of a table without locking it there.
 *
 * This is how DDL takes precedence (multimaster.ddl_precedence).
 * A statement that keeps writers out of a table loses against each write of it that is ordered while the statement
 * runs; on a busy table it would be retried for ever.  So before it takes its first lock, it has the leader reject
 * other nodes' writes of that table (core/lock/lock_fence.c), and waits until all earlier ones are applied here.
 *
 * F1. The fence only saves retries.  If it cannot be had within multimaster.ddl_fence_timeout, or is lost,
 *	   the statement runs without it, and certification decides.
 * F2. A transaction that has a fence does not wait for another one, so there are no deadlocks.
 * F3. It is given up when the transaction ends, or earlier (waits.c, W6).  If that message is lost, it ends with its timeout.
 * F4. A user gets a fence only around a table that the statement is going to lock.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_inherits.h"
#include "miscadmin.h"
#include "utils/guc.h"
#include "utils/syscache.h"
#include "utils/timestamp.h"

#include "capture/writeset/capture.h"
#include "base/compat/ownership.h"
#include "base/compat/proc.h"
#include "locks/tables/table_lock.h"
#include "ddl_private.h"

int			mtm_ddl_fence_timeout;

/* An answer that has not come by then does not come */
#define ANSWER_MS		500
/* Between two attempts while somebody else has the fence */
#define RETRY_MS		10

/* What this transaction has asked for; given up at its end */
static uint64 keys[WIRE_MAX_FENCE_KEYS];
static int	n_keys = 0;
static bool asked = false;
static TimestampTz asked_at = 0;

/* ---- asking the leader ---- */

static void
ask(const uint64 *wanted, int n)
{
	asked = (n > 0);
	asked_at = mtm_steady_time();
	mtm_fence_ask(wanted, n, mtm_ddl_fence_timeout);
}

/* false: refused, or no answer */
static bool
wait_for_answer(uint64 *index)
{
	TimestampTz deadline = TimestampTzPlusMilliseconds(mtm_steady_time(), ANSWER_MS);

	for (;;)
	{
		long		left = TimestampDifferenceMilliseconds(mtm_steady_time(), deadline);
		MtmFenceState state = mtm_fence_state(index);

		if (state == MTM_FENCE_GRANTED || state == MTM_FENCE_REFUSED || left <= 0)
			return state == MTM_FENCE_GRANTED;
		mtm_wait_abortable(left, MTM_WAIT_DDL);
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
	const uint64 unused_key = MTM_DDL_ALONE_KEY ^ ((uint64) mtm_my_id() << 32 | (uint32) mtm_my_procno);
	uint64		index;

	n_keys = 0;
	ask(&unused_key, 1);
	(void) wait_for_answer(&index);
}

int
mtm_fence_count(void)
{
	return n_keys;
}

void
mtm_fence_release(int keep)
{
	if (keep > 0 && keep >= n_keys)
		return;
	n_keys = keep;
	if (asked)
		ask(keys, n_keys);
}

void
mtm_fence_pre_commit(void)
{
	if (n_keys > 0 && mtm_writeset_is_empty())
		release_and_wait();
}

/* ---- the fence ---- */

/* Adds a key after the first n, unless it is among them or there is no room */
static int
add_key(int n, uint64 key)
{
	for (int i = 0; i < n; i++)
	{
		if (keys[i] == key)
			return n;
	}
	if (n < WIRE_MAX_FENCE_KEYS)
		keys[n++] = key;
	return n;
}

static bool
changed_in_this_transaction(Oid relid)
{
	HeapTuple	tuple = SearchSysCache1(RELOID, ObjectIdGetDatum(relid));
	bool		changed;

	if (!HeapTupleIsValid(tuple))
		return true;
	changed = TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetXmin(tuple->t_data));
	ReleaseSysCache(tuple);
	return changed;
}

/* Without observing the statement, we must also guess the locks that come late, or are not certain */
static List *
other_tables_named(const Node *stmt)
{
	const DropStmt *drop = IsA(stmt, DropStmt) ? (const DropStmt *) stmt : NULL;
	List	   *names = NIL;
	ListCell   *lc;

	foreach(lc, IsA(stmt, AlterTableStmt) ? ((const AlterTableStmt *) stmt)->cmds : NIL)
	{
		const Node *def = lfirst_node(AlterTableCmd, lc)->def;

		if (def != NULL && IsA(def, PartitionCmd))
			names = lappend(names, ((const PartitionCmd *) def)->name);
	}
	if (drop != NULL && (drop->removeType == OBJECT_TRIGGER || drop->removeType == OBJECT_RULE || drop->removeType == OBJECT_POLICY))
		names = lappend(names, makeRangeVarFromNameList(list_delete_last(list_copy(linitial(drop->objects)))));
	return names;
}

List *
mtm_ddl_tables(Node *stmt)
{
	List	   *relids = NIL;
	ListCell   *lc;

	foreach(lc, mtm_ddl_locks(stmt))
	{
		const MtmDdlLock *lock = lfirst(lc);
		const Oid	table = mtm_table_of_index(lock->relid);
		const Oid	relid = OidIsValid(table) ? table : lock->relid;

		if (lock->mode >= ShareLock)
			relids = list_concat(relids, lock->children ? find_all_inheritors(relid, NoLock, NULL) : list_make1_oid(relid));
	}
	foreach(lc, other_tables_named(stmt))
	{
		const Oid	relid = RangeVarGetRelid(lfirst(lc), NoLock, true);

		if (OidIsValid(relid) && mtm_owns_relation(relid, GetUserId()))
			relids = list_concat(relids, find_all_inheritors(relid, NoLock, NULL));
	}
	return relids;
}

bool
mtm_fence_get(Node *stmt, bool alone, TimestampTz deadline)
{
	const int	had = n_keys;
	int			n = alone ? add_key(had, MTM_DDL_ALONE_KEY) : had;
	uint64		index;
	uint64		term;
	ListCell   *lc;

	foreach(lc, stmt != NULL ? mtm_ddl_tables(stmt) : NIL)
	{
		uint64		key;

		/* then it is locked already, or nobody else sees it */
		if (mtm_touched_relation_key(lfirst_oid(lc), &key) && !changed_in_this_transaction(lfirst_oid(lc)))
			n = add_key(n, key);
	}
	if (n == had)
		return true;
	n_keys = n;
	for (;;)
	{
		term = mtm_shared->term;
		ask(keys, n_keys);
		if (wait_for_answer(&index))
			break;
		/* F2, F1 */
		if (had > 0 || mtm_steady_time() >= deadline || mtm_shared->node_state != ORDER_NODE_ONLINE)
		{
			n_keys = had;
			return false;
		}
		mtm_wait_abortable(RETRY_MS, MTM_WAIT_DDL);
	}
	mtm_fence_wait_applied(index, term, Max(deadline, TimestampTzPlusMilliseconds(mtm_steady_time(), ANSWER_MS)));
	return true;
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
							"This applies with multimaster.ddl_precedence.  It also limits some waits for other DDL.",
							&mtm_ddl_fence_timeout,
							10000, 0, 3600 * 1000, PGC_USERSET, GUC_UNIT_MS, NULL, NULL, NULL);
}
