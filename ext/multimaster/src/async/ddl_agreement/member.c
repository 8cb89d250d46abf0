/*-------------------------------------------------------------------------
 *
 * member.c
 *		A node's part in the DDL protocol (agree.h): blocking writes, catching up, and storing the DDL.
 *
 * Writes are blocked by the "gate" (async/journal/gate.c), which one session at a time can hold.
 *
 * The SQL functions in this file are called only by nodes, mostly by the session that coordinates the
 * DDL.  The backend that has blocked writes ("closed" tables) unblocks them when it exits.  Stored DDL
 * is recorded in mtm.statements, with its outcome once that is known.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/indexing.h"
#include "catalog/namespace.h"
#include "catalog/pg_type.h"
#include "common/hashfn.h"
#include "executor/spi.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/ipc.h"
#include "storage/lmgr.h"
#include "storage/procarray.h"
#include "storage/spin.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "base/compat/locks.h"
#include "base/compat/proc.h"
#include "base/compat/relation.h"
#include "base/peer/peer.h"
#include "locks/manager/lock.h"
#include "agree_private.h"

PG_FUNCTION_INFO_V1(mtm_close_tables);
PG_FUNCTION_INFO_V1(mtm_close_relations);
PG_FUNCTION_INFO_V1(mtm_hold_commits);
PG_FUNCTION_INFO_V1(mtm_open_tables);
PG_FUNCTION_INFO_V1(mtm_resume_session);
PG_FUNCTION_INFO_V1(mtm_queue_for_ddl);
PG_FUNCTION_INFO_V1(mtm_end_yielding_ddl);
PG_FUNCTION_INFO_V1(mtm_merge_from);
PG_FUNCTION_INFO_V1(mtm_merge_all);
PG_FUNCTION_INFO_V1(mtm_put_statement);
PG_FUNCTION_INFO_V1(mtm_refuse_statement);
PG_FUNCTION_INFO_V1(mtm_ask_statement);

/* Interval at which a wait rechecks for timeouts, deadlocks and a stopped merge */
#define LOOK_MS		100

static void (*abort_writer) (int pid) = NULL;

static void
require_node(void)
{
	mtm_require_loaded();
	if (!superuser())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("must be superuser to act as a node")));
	mtm_require_asynchronous_node(NULL);
	/* A node restored from an older copy may have lost stored DDL, and no longer merges */
	if (mtm_shared->cause == MTM_CAUSE_SET_BACK)
		mtm_refuse(ERROR, MTM_REFUSED_STATEMENT);
	mtm_journal_load();
}

/* ---- blocking writes ---- */

static void
open_tables(int code, Datum arg)
{
	LockReleaseSession(USER_LOCKMETHOD);	/* see mtm_queue_for_ddl() */
	mtm_writers_release();
	mtm_wake_applier();
}

static void
wait_at_gate(TimestampTz until, const char *obstacle)
{
	long		left = TimestampDifferenceMilliseconds(mtm_steady_time(), until);

	if (left <= 0)
		ereport(ERROR,
				(errcode(ERRCODE_LOCK_NOT_AVAILABLE),
				 errmsg("%s", obstacle),
				 errhint("Retry the statement, or raise multimaster.ddl_timeout.")));
	mtm_wait(Min(left, LOOK_MS), MTM_WAIT_DDL,.cv = &mtm_journal->gate_changed);
}

/*
 * Makes one attempt to take the gate.  On failure, waits briefly and returns false, or raises an error
 * if "until" has passed.  If may_take is false, it only waits.
 */
static bool
try_gate(bool may_take, int allowed, bool anyway, TimestampTz until)
{
	static bool registered = false;

	require_node();
	if (!registered)
		before_shmem_exit(open_tables, (Datum) 0);
	registered = true;
	mtm_node_session_resume();
	ConditionVariablePrepareToSleep(&mtm_journal->gate_changed);
	may_take = may_take && mtm_writers_acquire(allowed, anyway);
	/* Journal rotation is brief, so wait for it even if the timeout is 0 */
	if (!may_take)
		wait_at_gate(mtm_journal->rotating ? until + USECS_PER_SEC : until, "another DDL statement is in progress");
	ConditionVariableCancelSleep();
	return may_take;
}

/*
 * Waits for the transactions that are still writing to the blocked relations.  Returns the position up
 * to which the other nodes must merge this node's changes.
 */
static merge_version
await_writers(int allowed, TimestampTz until)
{
	List	   *awaited;
	merge_version newest;

	while ((awaited = mtm_writers_awaited()) != NIL)
	{
		List	   *lockers = allowed != 0 ? list_make1_int(allowed) : mtm_lockers_holders();
		ListCell   *lc;

		/*
		 * Abort any writer that waits for a lock of the DDL transaction.  That transaction waits for us
		 * over a connection, so PostgreSQL cannot detect the deadlock.
		 */
		foreach(lc, awaited)
		{
			if (lockers != NIL && mtm_waits_for(lfirst_int(lc), llast_int(lockers)))
				abort_writer(lfirst_int(lc));
		}
		list_free(lockers);
		list_free(awaited);
		wait_at_gate(until, "a transaction that has changed rows is still open");
	}
	ConditionVariableCancelSleep();
	mtm_writers_note_quiet();
	newest = mtm_writers_newest();
	/* This makes every other node fetch, so avoid it if possible; it would dominate restoring a dump */
	if (!mtm_others_have_merged(newest))
		mtm_journal_skip_send_delay();
	return newest;
}

void
mtm_agree_set_abort(void (*abort_transaction) (int pid))
{
	abort_writer = abort_transaction;
}

/*
 * close_tables(allowed int, timeout_ms int, anyway bool)
 *
 * Blocks writes to all tables until this session ends, except by the process "allowed".  With "anyway",
 * it proceeds even if the outcome of earlier DDL is unknown.  Returns the highest number of this node's
 * own changes.
 */
Datum
mtm_close_tables(PG_FUNCTION_ARGS)
{
	TimestampTz until = TimestampTzPlusMilliseconds(mtm_steady_time(), PG_GETARG_INT32(1));

	while (!try_gate(true, PG_GETARG_INT32(0), PG_GETARG_BOOL(2), until))
		continue;
	mtm_writers_close(NIL, true);
	PG_RETURN_INT64(await_writers(PG_GETARG_INT32(0), until));
}

/* open_tables(): unblocks writes and releases the gate, but keeps the session for the next DDL transaction */
Datum
mtm_open_tables(PG_FUNCTION_ARGS)
{
	require_node();
	open_tables(0, (Datum) 0);
	mtm_node_session_linger();
	PG_RETURN_VOID();
}

/*
 * resume_session(): marks a kept session as in use again, so that it does not end as idle.  The new DDL
 * transaction may have to wait for other nodes before it needs this one.
 */
Datum
mtm_resume_session(PG_FUNCTION_ARGS)
{
	require_node();
	mtm_node_session_resume();
	PG_RETURN_VOID();
}

/*
 * queue_for_ddl(allowed int, timeout_ms int, yielding_role text)
 *
 * Makes one attempt to take the gate, in the order that A9 in session.c requires.  The role is empty
 * for DDL that does not yield.  Returns true if it got the gate, null if another session of the same
 * role is ahead of it, and otherwise false.
 *
 * Session-level locks preserve the order between calls.  Waiters that do not yield hold "urgent" in
 * shared mode, which keeps the others back.  A yielding waiter first needs its role's lock, which it
 * keeps while it holds the gate, and then "next".  So a role cannot be next while it holds the gate.
 */
Datum
mtm_queue_for_ddl(PG_FUNCTION_ARGS)
{
	const char *name = text_to_cstring(PG_GETARG_TEXT_PP(2));
	const LOCKTAG role = {MyDatabaseId, string_hash(name, NAMEDATALEN), 0, 1, LOCKTAG_USERLOCK, USER_LOCKMETHOD};
	const LOCKTAG next = {MyDatabaseId, 0, 0, 2, LOCKTAG_USERLOCK, USER_LOCKMETHOD};
	const LOCKTAG urgent = {MyDatabaseId, 0, 0, 3, LOCKTAG_USERLOCK, USER_LOCKMETHOD};
	bool		may_take = false;

	require_node();
	if (name[0] == '\0')
		may_take = LockAcquire(&urgent, ShareLock, true, false) != LOCKACQUIRE_NOT_AVAIL;
	else if (LockAcquire(&role, ExclusiveLock, true, true) == LOCKACQUIRE_NOT_AVAIL)
		fcinfo->isnull = true;
	else if (mtm_lock_held_by_me(&next, ExclusiveLock) || LockAcquire(&next, ExclusiveLock, true, true) != LOCKACQUIRE_NOT_AVAIL)
		may_take = LockAcquire(&urgent, ExclusiveLock, true, true) != LOCKACQUIRE_NOT_AVAIL && LockRelease(&urgent, ExclusiveLock, true);
	if (!try_gate(may_take, PG_GETARG_INT32(0), false, TimestampTzPlusMilliseconds(mtm_steady_time(), PG_GETARG_INT32(1))))
		PG_RETURN_BOOL(false);
	PG_RETURN_BOOL(name[0] == '\0' || LockRelease(&next, ExclusiveLock, true));
}

/*
 * end_yielding_ddl(grace_ms int): aborts this node's yielding DDL transaction, if repeated calls have
 * seen it hold the gate for that long (A8 in session.c)
 */
Datum
mtm_end_yielding_ddl(PG_FUNCTION_ARGS)
{
	static uint64 seen = 0;
	static TimestampTz since;
	const PGPROC *proc;

	require_node();
	if ((proc = BackendPidGetProc(mtm_journal->yielding)) != NULL)
	{
		const uint64 holder = (uint64) proc->pid << 32 | mtm_proc_lxid(proc);

		if (holder != seen)
			since = mtm_steady_time();
		else if (TimestampDifferenceExceeds(since, mtm_steady_time(), PG_GETARG_INT32(0)))
			abort_writer(proc->pid);
		seen = holder;
	}
	PG_RETURN_VOID();
}

/* Relations that the DDL transaction has created do not exist here, and are ignored */
static List *
find_relations(ArrayType *pairs)
{
	List	   *relids = NIL;
	Datum	   *names;
	int			n;

	deconstruct_array(pairs, TEXTOID, -1, false, TYPALIGN_INT, &names, NULL, &n);
	mtm_agree_see_definitions();
	for (int i = 0; i + 1 < n; i += 2)
	{
		Oid			relid = get_relname_relid(TextDatumGetCString(names[i + 1]),
											  get_namespace_oid(TextDatumGetCString(names[i]), true));

		if (OidIsValid(relid))
			relids = lappend_oid(relids, relid);
	}
	return relids;
}

/*
 * close_relations(allowed int, timeout_ms int, names text[])
 *
 * Like close_tables(), but blocks only the given relations, named by pairs of schema and relation name.
 * It can be called again to block more.
 */
Datum
mtm_close_relations(PG_FUNCTION_ARGS)
{
	TimestampTz until = TimestampTzPlusMilliseconds(mtm_steady_time(), PG_GETARG_INT32(1));
	ArrayType  *names = PG_GETARG_ARRAYTYPE_P(2);
	List	   *relids;

	while (!try_gate(true, PG_GETARG_INT32(0), false, until))
		continue;
	relids = find_relations(names);
	if (relids == NIL && ARR_NDIM(names) > 0)
		PG_RETURN_INT64(MTM_NOTHING_TO_CLOSE);
	mtm_writers_close(relids, false);
	PG_RETURN_INT64(await_writers(PG_GETARG_INT32(0), until));
}

/*
 * hold_commits(allowed int, timeout_ms int, names text[])
 *
 * Like close_relations(), but blocks only commits.  An empty array means all relations.
 */
Datum
mtm_hold_commits(PG_FUNCTION_ARGS)
{
	TimestampTz until = TimestampTzPlusMilliseconds(mtm_steady_time(), PG_GETARG_INT32(1));
	ArrayType  *names = PG_GETARG_ARRAYTYPE_P(2);

	while (!try_gate(true, PG_GETARG_INT32(0), false, until))
		continue;
	mtm_writers_hold(find_relations(names), ARR_NDIM(names) == 0);
	PG_RETURN_INT64(await_writers(PG_GETARG_INT32(0), until));
}

/*
 * Makes the catalog changes of the previous DDL transaction visible.  That transaction releases the
 * gate just before it sends its cache invalidations, so we wait for its lock on mtm.statements, which
 * is released after them.
 */
void
mtm_agree_see_definitions(void)
{
	Oid			statements = mtm_own_table_oid("statements", false);

	LockDatabaseObject(RelationRelationId, statements, 0, ShareLock);
	UnlockDatabaseObject(RelationRelationId, statements, 0, ShareLock);
	InvalidateCatalogSnapshot();
}

/*
 * merge_from(node int, upto int8, timeout_ms int) returns bool
 *
 * Waits until that node's changes are merged here up to "upto".  Returns false on timeout, or if the
 * merge has stopped.
 */
Datum
mtm_merge_from(PG_FUNCTION_ARGS)
{
	int			node = PG_GETARG_INT32(0);
	TimestampTz until = TimestampTzPlusMilliseconds(mtm_steady_time(), PG_GETARG_INT32(2));

	require_node();
	if (node < 1 || node > MTM_MAX_NODES)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("there is no node %d", node)));
	while (!mtm_wait_merged(node, PG_GETARG_INT64(1), LOOK_MS))
	{
		if (mtm_journal->merge_fails || mtm_own_statement_is_unsettled() || mtm_steady_time() >= until)
			PG_RETURN_BOOL(false);
	}
	PG_RETURN_BOOL(true);
}

/*
 * merge_all(newest int8[], timeout_ms int)
 *
 * Waits until each other node's changes are merged here up to its element of "newest".  Returns the
 * highest number of this node's own changes to the blocked relations.
 */
Datum
mtm_merge_all(PG_FUNCTION_ARGS)
{
	TimestampTz until = TimestampTzPlusMilliseconds(mtm_steady_time(), PG_GETARG_INT32(1));
	Datum	   *newest;
	int			n;

	require_node();
	deconstruct_array(PG_GETARG_ARRAYTYPE_P(0), INT8OID, sizeof(int64), FLOAT8PASSBYVAL, TYPALIGN_DOUBLE, &newest,
					  NULL, &n);
	for (int i = 0; i < Min(n, MTM_MAX_NODES); i++)
	{
		long		left = TimestampDifferenceMilliseconds(mtm_steady_time(), until);
		merge_version upto = DatumGetInt64(newest[i]);

		if (i + 1 == mtm_shared->my_id || upto == 0)
			continue;
		if (!mtm_wait_merged(i + 1, upto == MTM_ALL_OF_REMOVED ? PG_INT64_MAX : upto, left))
			ereport(ERROR,
					(errcode(ERRCODE_LOCK_NOT_AVAILABLE),
					 errmsg("it has not merged all changes from node %d", i + 1),
					 errhint("Retry the statement when it has caught up, or raise multimaster.ddl_timeout.")));
	}
	PG_RETURN_INT64(mtm_writers_newest());
}

/* ---- stored DDL ---- */

static uint64
run(const char *query, int n, Oid *types, Datum *values)
{
	uint64		processed;

	if (SPI_connect() != SPI_OK_CONNECT || SPI_execute_with_args(query, n, types, values, NULL, false, 1) < 0)
		elog(ERROR, "could not run \"%s\"", query);
	processed = SPI_processed;
	SPI_finish();
	return processed;
}

/* Has this transaction changed mtm.statements? */
static bool changed = false;
/* Version of the DDL that this transaction stores, or 0 */
static merge_version stored = 0;
/* Version of the DDL that this transaction executes, and of the oldest that remains unresolved; or 0 */
static merge_version done = 0;
static merge_version left_unsettled = 0;

/* Transaction callback that publishes changes of mtm.statements in shared memory */
static void
at_end(XactEvent event, void *arg)
{
	if (!changed || (event != XACT_EVENT_COMMIT && event != XACT_EVENT_ABORT))
		return;
	changed = false;
	/* Have the exchange process reread the table */
	SpinLockAcquire(&mtm_journal->mutex);
	mtm_journal->statements_changed = true;
	/* It may have reread the table before our commit, and cleared what put_statement() set */
	if (stored != 0 && event == XACT_EVENT_COMMIT)
		mtm_journal->unsettled = stored;
	/* J1: the DDL's entry is not sent while it counts as unresolved, so clear that right away */
	if (done != 0 && event == XACT_EVENT_COMMIT && mtm_journal->unsettled == done)
		mtm_journal->unsettled = left_unsettled;
	SpinLockRelease(&mtm_journal->mutex);
	if (done != 0)
		mtm_journal_skip_send_delay();
	stored = done = 0;
	mtm_wake_applier();
}

static void
note_change(void)
{
	static bool registered = false;

	if (!registered)
		RegisterXactCallback(at_end, NULL);
	registered = true;
	changed = true;
	/* Other nodes act on our answer, so it must survive a crash regardless of synchronous_commit */
	ForceSyncCommit();
}

/*
 * put_statement(version int8, last int8, horizon int8, part int, changes bytea, among int)
 *
 * Stores one part of a DDL transaction's journal entry.  "among" is the bitmap of the nodes that must
 * store it.
 */
Datum
mtm_put_statement(PG_FUNCTION_ARGS)
{
	Oid			head_types[] = {INT8OID, INT8OID, INT8OID, INT4OID};
	Oid			part_types[] = {INT8OID, INT4OID, BYTEAOID};
	Datum		head[] = {PG_GETARG_DATUM(0), PG_GETARG_DATUM(1), PG_GETARG_DATUM(2), PG_GETARG_DATUM(5)};
	Datum		part[] = {PG_GETARG_DATUM(0), PG_GETARG_DATUM(3), PG_GETARG_DATUM(4)};

	require_node();
	if (PG_GETARG_INT32(3) == 0 &&
		run("INSERT INTO mtm.statements (version, last, horizon, state, among) VALUES ($1, $2, $3, 'stored', $4)"
			" ON CONFLICT DO NOTHING", lengthof(head), head_types, head) == 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the statement was aborted by the other nodes")));
	(void) run("INSERT INTO mtm.statement_parts VALUES ($1, $2, $3)", 3, part_types, part);
	/* Once this commits, writes stay blocked until this node knows the outcome */
	SpinLockAcquire(&mtm_journal->mutex);
	mtm_journal->unsettled = PG_GETARG_INT64(0);
	if (mtm_journal->closed_by != MyProcPid)
		mtm_journal->confined = false;
	SpinLockRelease(&mtm_journal->mutex);
	note_change();
	stored = PG_GETARG_INT64(0);
	PG_RETURN_VOID();
}

/* refuse_statement(version int8): marks stored DDL as aborted */
Datum
mtm_refuse_statement(PG_FUNCTION_ARGS)
{
	Oid			types[] = {INT8OID};
	Datum		values[] = {PG_GETARG_DATUM(0)};

	require_node();
	(void) run("UPDATE mtm.statements SET state = 'refused' WHERE version = $1 AND state = 'stored'", 1, types, values);
	note_change();
	PG_RETURN_VOID();
}

bool
mtm_agree_is_pending(void)
{
	return *(volatile merge_version *) &mtm_journal->unsettled != 0 && !mtm_journal->merge_fails;
}

bool
mtm_agree_is_in_commit(merge_version version)
{
	for (int i = 0; i < mtm_journal->n_processes; i++)
	{
		if ((merge_version) pg_atomic_read_u64(&mtm_journal->in_commit[i]) == version)
			return true;
	}
	return false;
}

/*
 * ask_statement(version int8, asker int, known int, give_up bool)
 *
 * Reports what this node knows about the outcome of a DDL transaction, by the rules in
 * tests/sim/sim_agree.c.  Returns "done", "refused", or a bitmap of the nodes known to have stored it.
 * On the DDL's origin, that bitmap is always empty.  If we have not stored the DDL, we record it as
 * refused, so that we never will.
 */
Datum
mtm_ask_statement(PG_FUNCTION_ARGS)
{
	static const char query[] =
	"INSERT INTO mtm.statements AS s (version, last, horizon, state) VALUES ($1, $1, 0, 'refused')"
	" ON CONFLICT (version) DO UPDATE SET"
	"  state = CASE WHEN s.state = 'stored' AND $4 AND s.told & ~$5 = 0 THEN 'refused' ELSE s.state END,"
	"  told = s.told | CASE WHEN $6 THEN 0 ELSE $2 END, known = s.known | $2 | CASE WHEN $6 THEN 0 ELSE $3 END"
	" RETURNING CASE s.state WHEN 'stored' THEN CASE WHEN $6 THEN 0 ELSE s.known | $7 END::text ELSE s.state END";
	int			me = mtm_shared->my_id;
	int			origin = mtm_version_node(PG_GETARG_INT64(0));
	Oid			types[] = {INT8OID, INT4OID, INT4OID, BOOLOID, INT4OID, BOOLOID, INT4OID};
	Datum		values[] = {
		PG_GETARG_DATUM(0), Int32GetDatum(1 << PG_GETARG_INT32(1)), PG_GETARG_DATUM(2), PG_GETARG_DATUM(3),
		Int32GetDatum(1 << origin), BoolGetDatum(me == origin), Int32GetDatum(1 << me)
	};
	char	   *answer;
	MemoryContext context = CurrentMemoryContext;

	require_node();

	/*
	 * After a node's removal, the caller takes an undecided answer to mean that no session can still
	 * commit the DDL.
	 */
	if (mtm_journal->dropped != 0 && mtm_agree_is_in_commit(PG_GETARG_INT64(0)))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_IN_USE),
				 errmsg("the statement is still being committed")));
	if (SPI_connect() != SPI_OK_CONNECT ||
		SPI_execute_with_args(query, lengthof(types), types, values, NULL, false, 1) != SPI_OK_INSERT_RETURNING)
		elog(ERROR, "could not look up a statement");
	answer = MemoryContextStrdup(context, SPI_getvalue(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1));
	SPI_finish();
	note_change();
	PG_RETURN_TEXT_P(cstring_to_text(answer));
}

void
mtm_agree_merged(merge_version version)
{
	Relation	rel;
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	old;

	if (mtm_journal->unsettled != version)
		return;
	/* There is no active snapshot at commit, but updating a row with toasted values needs one */
	PushActiveSnapshot(GetLatestSnapshot());
	/* Scan with SnapshotSelf, since the row may be newer than this transaction's snapshot */
	rel = mtm_own_table_open("statements", RowExclusiveLock);
	/* mtm_agree_see_definitions() waits for this lock */
	LockDatabaseObject(RelationRelationId, RelationGetRelid(rel), 0, RowExclusiveLock);
	ScanKeyInit(&key, MTM_STATEMENT_VERSION, BTEqualStrategyNumber, F_INT8EQ, Int64GetDatum(version));
	scan = systable_beginscan(rel, mtm_primary_key_index(rel), true, SnapshotSelf, 1, &key);
	old = systable_getnext(scan);
	if (HeapTupleIsValid(old))
	{
		Datum		values[MTM_STATEMENT_COLUMNS] = {0};
		bool		nulls[MTM_STATEMENT_COLUMNS] = {false};
		bool		replace[MTM_STATEMENT_COLUMNS] = {false};
		ItemPointerData tid = old->t_self;

		values[MTM_STATEMENT_STATE - 1] = CStringGetTextDatum("done");
		replace[MTM_STATEMENT_STATE - 1] = true;
		CatalogTupleUpdate(rel, &tid, heap_modify_tuple(old, RelationGetDescr(rel), values, nulls, replace));
	}
	systable_endscan(scan);
	table_close(rel, NoLock);
	mtm_deleted_forget_all();
	left_unsettled = mtm_statements_unsettled(SnapshotSelf);
	PopActiveSnapshot();
	note_change();
	done = version;
}

void
mtm_agree_refresh(void)
{
	merge_version version;
	bool		settled;

	SpinLockAcquire(&mtm_journal->mutex);
	mtm_journal->statements_changed = false;
	SpinLockRelease(&mtm_journal->mutex);
	StartTransactionCommand();
	PushActiveSnapshot(GetTransactionSnapshot());
	version = mtm_statements_unsettled(GetActiveSnapshot());
	PopActiveSnapshot();
	CommitTransactionCommand();
	SpinLockAcquire(&mtm_journal->mutex);
	settled = mtm_journal->unsettled != version;
	if (!mtm_journal->statements_changed)
		mtm_journal->unsettled = version;
	SpinLockRelease(&mtm_journal->mutex);
	ConditionVariableBroadcast(&mtm_journal->gate_changed);
	/* J1: entries that waited behind the resolved DDL can be sent now */
	if (settled)
		mtm_journal_skip_send_delay();
}
