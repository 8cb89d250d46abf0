/*-------------------------------------------------------------------------
 *
 * member.c
 *		What a node does when another one's session changes definitions; and what it
 *		remembers of statements that it has stored.
 *
 * All of these functions are for other nodes.  The session that has closed the tables opens
 * them when it ends.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/indexing.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/ipc.h"
#include "storage/procarray.h"
#include "storage/spin.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "../compat/proc.h"
#include "../compat/relation.h"
#include "agree.h"

PG_FUNCTION_INFO_V1(mtm_close_tables);
PG_FUNCTION_INFO_V1(mtm_merge_all);
PG_FUNCTION_INFO_V1(mtm_put_statement);
PG_FUNCTION_INFO_V1(mtm_refuse_statement);
PG_FUNCTION_INFO_V1(mtm_ask_statement);

static void
require_node(void)
{
	mtm_require_loaded();
	if (!superuser())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("must be superuser to act as a node")));
	mtm_require_started();
	if (mtm_shared->my_id == 0 || !mtm_shared->eventual)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this server is not a node of an asynchronous cluster")));
	/* It may have forgotten statements, and merges nothing any more */
	if (mtm_is_set_back())
		mtm_refuse(ERROR, MTM_REFUSED_STATEMENT);
	mtm_journal_load();
}

/* ---- closed to writers ---- */

static void
open_tables(int code, Datum arg)
{
	MtmJournal *j = mtm_journal;

	SpinLockAcquire(&j->mutex);
	if (j->closed_by == MyProcPid)
		j->closed_by = j->allowed = 0;
	SpinLockRelease(&j->mutex);
	ConditionVariableBroadcast(&j->gate_changed);
	mtm_wake_applier();
}

/* With the mutex held: nobody but that process has changed a row */
static bool
is_quiet(int allowed)
{
	const MtmJournal *j = mtm_journal;

	for (int i = 0; i < j->n_processes; i++)
	{
		if (j->writes[i] && ProcGlobal->allProcs[i].pid != allowed)
			return false;
	}
	return true;
}

static merge_version
own_newest(void)
{
	merge_version newest;

	SpinLockAcquire(&mtm_journal->mutex);
	newest = mtm_journal->own_newest;
	SpinLockRelease(&mtm_journal->mutex);
	return newest;
}

/*
 * close_tables(allowed int, timeout_ms int, anyway bool): keep writers out, but for that process,
 * until this session ends; anyway: though it is not known what became of a statement.  Returns
 * the newest number of this node's own changes.
 */
Datum
mtm_close_tables(PG_FUNCTION_ARGS)
{
	MtmJournal *j = mtm_journal;
	int			allowed = PG_GETARG_INT32(0);
	TimestampTz until = TimestampTzPlusMilliseconds(mtm_steady_time(), PG_GETARG_INT32(1));
	bool		anyway = PG_GETARG_BOOL(2);
	bool		mine = false;

	require_node();
	before_shmem_exit(open_tables, (Datum) 0);
	ConditionVariablePrepareToSleep(&j->gate_changed);
	for (;;)
	{
		bool		quiet;
		long		left;

		SpinLockAcquire(&j->mutex);
		if (!mine && j->closed_by == 0 && (anyway ? !j->settling : j->unsettled == 0))
		{
			j->closed_by = MyProcPid;
			j->allowed = allowed;
			mine = true;
		}
		quiet = mine && is_quiet(allowed);
		SpinLockRelease(&j->mutex);
		if (quiet)
			break;
		left = TimestampDifferenceMilliseconds(mtm_steady_time(), until);
		if (left <= 0)
			ereport(ERROR,
					(errcode(ERRCODE_LOCK_NOT_AVAILABLE),
					 errmsg(mine ? "a transaction that has changed rows is still open" :
							"another DDL statement is in progress"),
					 errhint("Retry the statement, or raise multimaster.ddl_timeout.")));
		(void) ConditionVariableTimedSleep(&j->gate_changed, left, PG_WAIT_EXTENSION);
	}
	ConditionVariableCancelSleep();
	mtm_journal_hurry();
	PG_RETURN_INT64(own_newest());
}

/*
 * merge_all(newest int8[], timeout_ms int): wait until all of the others up to there is here.
 * Returns the newest number of this node's own changes.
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
	for (int i = 0; i < n; i++)
	{
		long		left = TimestampDifferenceMilliseconds(mtm_steady_time(), until);

		if (i + 1 == mtm_shared->my_id || DatumGetInt64(newest[i]) == 0)
			continue;
		if (!mtm_wait_merged(i + 1, DatumGetInt64(newest[i]), left))
			ereport(ERROR,
					(errcode(ERRCODE_LOCK_NOT_AVAILABLE),
					 errmsg("it has not merged all changes from node %d", i + 1),
					 errhint("Retry the statement when it has caught up, or raise multimaster.ddl_timeout.")));
	}
	PG_RETURN_INT64(own_newest());
}

/* ---- stored statements ---- */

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

/* Read the table again when this transaction is committed */
static bool changed = false;
/* ... which stores this statement; 0: none */
static merge_version stored = 0;
/* ... or carries this one out, and leaves that one unsettled */
static merge_version done = 0;
static merge_version left_unsettled = 0;

static void
at_end(XactEvent event, void *arg)
{
	if (!changed || (event != XACT_EVENT_COMMIT && event != XACT_EVENT_ABORT))
		return;
	changed = false;
	/* the exchange process looks */
	SpinLockAcquire(&mtm_journal->mutex);
	mtm_journal->statements_changed = true;
	/* it may have looked since put_statement(), and seen nothing yet */
	if (stored != 0 && event == XACT_EVENT_COMMIT)
		mtm_journal->unsettled = stored;
	/* the others would not get it until then (J1) */
	if (done != 0 && event == XACT_EVENT_COMMIT && mtm_journal->unsettled == done)
		mtm_journal->unsettled = left_unsettled;
	SpinLockRelease(&mtm_journal->mutex);
	if (done != 0)
		mtm_journal_hurry();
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
	/* other nodes act on the answer: no crash may take it back, whatever synchronous_commit is */
	ForceSyncCommit();
}

/*
 * put_statement(version int8, last int8, horizon int8, part int, changes bytea, among int): among:
 * the nodes that are to store it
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
	/* from the commit of this on, the node is closed until it knows */
	SpinLockAcquire(&mtm_journal->mutex);
	mtm_journal->unsettled = PG_GETARG_INT64(0);
	SpinLockRelease(&mtm_journal->mutex);
	note_change();
	stored = PG_GETARG_INT64(0);
	PG_RETURN_VOID();
}

/* refuse_statement(version int8): it has not happened */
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

/*
 * ask_statement(version int8, asker int, known int, give_up bool): what became of it?  The rules
 * are those of tests/sim/sim_agree.c.  Returns "done", "refused", or the nodes that are known
 * to have stored it, as a number.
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
	/* there is none at a commit, and rows with values out of line cannot be changed without one */
	PushActiveSnapshot(GetLatestSnapshot());
	/* whatever this transaction's snapshot shows */
	rel = mtm_own_table_open("statements", RowExclusiveLock);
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

	SpinLockAcquire(&mtm_journal->mutex);
	mtm_journal->statements_changed = false;
	SpinLockRelease(&mtm_journal->mutex);
	StartTransactionCommand();
	PushActiveSnapshot(GetTransactionSnapshot());
	version = mtm_statements_unsettled(GetActiveSnapshot());
	PopActiveSnapshot();
	CommitTransactionCommand();
	SpinLockAcquire(&mtm_journal->mutex);
	if (!mtm_journal->statements_changed)
		mtm_journal->unsettled = version;
	SpinLockRelease(&mtm_journal->mutex);
	ConditionVariableBroadcast(&mtm_journal->gate_changed);
	/* J1: more can be promised now */
	mtm_journal_hurry();
}
