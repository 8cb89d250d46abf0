/*-------------------------------------------------------------------------
 *
 * state.c
 *		Replication progress: how far this node has merged each other node's changes, and the horizon.
 *
 * The state is stored in the tables mtm.progress, mtm.generations and mtm.statements, and cached in
 * shared memory.  The first process that needs it after a restart loads it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/indexing.h"
#include "catalog/namespace.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "storage/spin.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"

#include "base/compat/proc.h"
#include "base/compat/relation.h"
#include "journal_private.h"

#define AREA_NAME			"multimaster journal"

/* Columns of mtm.progress.  The row for node 0 holds the horizon. */
#define PROGRESS_NODE		1
#define PROGRESS_UPTO		2
#define PROGRESS_PLACE		3
#define PROGRESS_COLUMNS	3

/* Columns of mtm.generations */
#define GENERATION_ID		1
#define GENERATION_SERIAL	2

MtmJournal *mtm_journal = NULL;

Oid
mtm_own_table_oid(const char *name, bool missing_ok)
{
	Oid			relid = get_relname_relid(name, get_namespace_oid(MTM_EXTENSION_SCHEMA, false));

	if (!OidIsValid(relid) && !missing_ok)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_TABLE),
				 errmsg("table \"mtm.%s\" does not exist", name),
				 errhint("Update the extension with ALTER EXTENSION multimaster UPDATE.")));
	return relid;
}

Relation
mtm_own_table_open(const char *name, LOCKMODE mode)
{
	return table_open(mtm_own_table_oid(name, false), mode);
}

static int64
get_int(HeapTuple tuple, int column, TupleDesc desc)
{
	bool		isnull;
	Datum		value = heap_getattr(tuple, column, desc, &isnull);

	if (isnull)
		return 0;
	return TupleDescAttr(desc, column - 1)->attlen == sizeof(int16) ? DatumGetInt16(value) : DatumGetInt64(value);
}

/* ---- loading the state after a restart ---- */

static void
load_progress(MtmJournal *to, Snapshot snapshot)
{
	Relation	rel = mtm_own_table_open("progress", AccessShareLock);
	SysScanDesc scan = systable_beginscan(rel, InvalidOid, false, snapshot, 0, NULL);
	HeapTuple	tuple;

	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		int			node = (int) get_int(tuple, PROGRESS_NODE, RelationGetDescr(rel));
		merge_version upto = get_int(tuple, PROGRESS_UPTO, RelationGetDescr(rel));

		if (node == 0)
			to->horizon = upto;
		else if (node <= MTM_MAX_NODES)
			to->upto[node] = upto;
	}
	systable_endscan(scan);
	table_close(rel, AccessShareLock);
}

static void
load_generations(MtmJournal *to, Snapshot snapshot)
{
	Relation	rel = mtm_own_table_open("generations", AccessShareLock);
	SysScanDesc scan = systable_beginscan(rel, InvalidOid, false, snapshot, 0, NULL);
	HeapTuple	tuple;

	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		int			g = (int) get_int(tuple, GENERATION_ID, RelationGetDescr(rel)) - 1;

		if (g >= 0 && g < MTM_GENERATIONS)
			to->serial[g] = get_int(tuple, GENERATION_SERIAL, RelationGetDescr(rel));
		if (g >= 0 && g < MTM_GENERATIONS && to->serial[g] > to->serial[to->current])
			to->current = g;
	}
	systable_endscan(scan);
	table_close(rel, AccessShareLock);
}

merge_version
mtm_statements_unsettled(Snapshot snapshot)
{
	merge_version version = 0;
	Relation	rel = mtm_own_table_open("statements", AccessShareLock);
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;

	ScanKeyInit(&key, MTM_STATEMENT_STATE, BTEqualStrategyNumber, F_TEXTEQ, CStringGetTextDatum("stored"));
	scan = systable_beginscan(rel, InvalidOid, false, snapshot, 1, &key);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		merge_version found = get_int(tuple, MTM_STATEMENT_VERSION, RelationGetDescr(rel));

		if (version == 0 || found < version)
			version = found;
	}
	systable_endscan(scan);
	table_close(rel, AccessShareLock);
	return version;
}

void
mtm_journal_load(void)
{
	MtmJournal *j = mtm_journal;
	MtmJournal	found = {0};
	Snapshot	snapshot;

	if (*(volatile bool *) &j->loaded)
		return;
	snapshot = RegisterSnapshot(GetLatestSnapshot());
	load_progress(&found, snapshot);
	load_generations(&found, snapshot);
	found.unsettled = mtm_statements_unsettled(snapshot);
	UnregisterSnapshot(snapshot);
	mtm_numbers_note(found.horizon);

	SpinLockAcquire(&j->mutex);
	if (!j->loaded)
	{
		j->horizon = found.horizon;
		j->unsettled = found.unsettled;
		memcpy(j->upto, found.upto, sizeof(j->upto));
		j->current = found.current;
		memcpy(j->serial, found.serial, sizeof(j->serial));
		/* The clock started above all numbers written before the restart, so it bounds each generation */
		for (int g = 0; g < MTM_GENERATIONS; g++)
			j->end[g] = j->clock;
		pg_write_barrier();
		j->loaded = true;
	}
	SpinLockRelease(&j->mutex);
}

/* ---- a new node ---- */

void
mtm_journal_begin(merge_version position)
{
	static const char *const steps[] = {
		"TRUNCATE mtm.progress, mtm.journal1, mtm.journal2, mtm.journal3, mtm.row_versions1, mtm.row_versions2,"
		" mtm.row_versions3, mtm.deleted_rows, mtm.statements, mtm.statement_parts, mtm.conflict_history",
		"UPDATE mtm.generations SET serial = CASE id WHEN 1 THEN 1 ELSE 0 END",
		/* Include former members, whose entries others may still forward.  Node 0 is the horizon. */
		"INSERT INTO mtm.progress SELECT id, $1, 0 FROM pg_catalog.generate_series(0, $2) id WHERE $1 > 0"
	};
	Oid			types[] = {INT8OID, INT4OID};
	Datum		values[] = {Int64GetDatum(position), Int32GetDatum(MTM_MAX_NODES)};

	if (SPI_connect() != SPI_OK_CONNECT)
		elog(ERROR, "SPI_connect failed");
	for (size_t i = 0; i < lengthof(steps); i++)
	{
		if (SPI_execute_with_args(steps[i], i == 2 ? 2 : 0, types, values, NULL, false, 0) < 0)
			elog(ERROR, "could not run \"%s\"", steps[i]);
	}
	if (OidIsValid(mtm_own_table_oid("timelines", true)) && SPI_execute("TRUNCATE mtm.row_images, mtm.discarded_rows, mtm.timelines", false, 0) < 0)
		elog(ERROR, "could not empty mtm.row_images and mtm.timelines");
	if (OidIsValid(mtm_own_table_oid("role_versions", true)) && SPI_execute("TRUNCATE mtm.role_versions", false, 0) < 0)
		elog(ERROR, "could not empty mtm.role_versions");
	SPI_finish();
	for (int g = 0; g < MTM_GENERATIONS; g++)
		mtm_filter_clear(g);
	/* Clear any state left from an earlier membership of this server */
	SpinLockAcquire(&mtm_journal->mutex);
	mtm_journal->loaded = false;
	mtm_journal->horizon = 0;
	mtm_journal->clock = position;
	mtm_journal->bound = 0;
	mtm_journal->run_started = 0;
	mtm_journal->unsettled = 0;
	mtm_journal->own_newest = 0;
	mtm_journal->dropped = mtm_journal->collected = 0;
	memset(mtm_journal->upto, 0, sizeof(mtm_journal->upto));
	memset(mtm_journal->confirmed, 0, sizeof(mtm_journal->confirmed));
	SpinLockRelease(&mtm_journal->mutex);
}

void
mtm_journal_disable_node(MtmCause cause, const char *reason)
{
	MtmNodeConfig config;

	/* Several nodes may report the cause concurrently, so serialize the file update */
	LWLockAcquire(mtm_journal->lock, LW_EXCLUSIVE);
	if (!mtm_shared->disabled && mtm_node_file_load(&config))
	{
		strlcpy(config.ended, reason, sizeof(config.ended));
		config.ended_cause = cause;
		mtm_node_file_save(&config);
		mtm_node_disable(cause, reason);
		(void) pg_atomic_fetch_add_u32(&mtm_journal->members_changed, 1);
	}
	LWLockRelease(mtm_journal->lock);
}

/* ---- progress ---- */

static HeapTuple
find_progress(Relation rel, int node)
{
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;

	ScanKeyInit(&key, PROGRESS_NODE, BTEqualStrategyNumber, F_INT2EQ, Int16GetDatum(node));
	scan = systable_beginscan(rel, mtm_primary_key_index(rel), true, SnapshotSelf, 1, &key);
	tuple = systable_getnext(scan);
	tuple = HeapTupleIsValid(tuple) ? heap_copytuple(tuple) : NULL;
	systable_endscan(scan);
	return tuple;
}

void
mtm_progress_read(int node, merge_version *upto, merge_version *place)
{
	Relation	rel = mtm_own_table_open("progress", AccessShareLock);
	HeapTuple	tuple = find_progress(rel, node);

	*upto = tuple ? get_int(tuple, PROGRESS_UPTO, RelationGetDescr(rel)) : 0;
	*place = tuple ? get_int(tuple, PROGRESS_PLACE, RelationGetDescr(rel)) : 0;
	if (tuple)
		heap_freetuple(tuple);
	table_close(rel, NoLock);
}

void
mtm_progress_write(int node, merge_version upto, merge_version place)
{
	Relation	rel = mtm_own_table_open("progress", RowExclusiveLock);
	HeapTuple	old = find_progress(rel, node);
	Datum		values[PROGRESS_COLUMNS] = {Int16GetDatum(node), Int64GetDatum(upto), Int64GetDatum(place)};
	bool		nulls[PROGRESS_COLUMNS] = {false};
	HeapTuple	tuple = heap_form_tuple(RelationGetDescr(rel), values, nulls);

	if (old)
		CatalogTupleUpdate(rel, &old->t_self, tuple);
	else
		CatalogTupleInsert(rel, tuple);
	heap_freetuple(tuple);
	if (old)
		heap_freetuple(old);
	table_close(rel, NoLock);
}

void
mtm_progress_publish(const merge_version *upto)
{
	SpinLockAcquire(&mtm_journal->mutex);
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (mtm_journal->upto[i] < upto[i])
			mtm_journal->upto[i] = upto[i];
	}
	SpinLockRelease(&mtm_journal->mutex);
	ConditionVariableBroadcast(&mtm_journal->progressed);
}

void
mtm_progress_withdraw(int node, merge_version upto)
{
	mtm_progress_write(node, upto, 0);
	/* Do this before commit, so that no reader sends the old position together with the new timeline */
	SpinLockAcquire(&mtm_journal->mutex);
	mtm_journal->upto[node] = upto;
	mtm_journal->withdrawals++;
	SpinLockRelease(&mtm_journal->mutex);
}

void
mtm_progress_confirmed(int node, merge_version upto)
{
	SpinLockAcquire(&mtm_journal->mutex);
	mtm_journal->confirmed[node] = upto;
	SpinLockRelease(&mtm_journal->mutex);
	ConditionVariableBroadcast(&mtm_journal->progressed);
}

/* ---- horizon ---- */

merge_version
mtm_horizon(void)
{
	merge_version horizon;

	SpinLockAcquire(&mtm_journal->mutex);
	horizon = mtm_journal->horizon;
	SpinLockRelease(&mtm_journal->mutex);
	return horizon;
}

/* J4: advances the horizon, flushing it to disk before other processes can see it */
void
mtm_horizon_move(merge_version horizon)
{
	if (horizon <= mtm_horizon())
		return;
	StartTransactionCommand();
	mtm_progress_write(0, horizon, 0);
	CommitTransactionCommand();
	XLogFlush(XactLastCommitEnd);
	SpinLockAcquire(&mtm_journal->mutex);
	mtm_journal->horizon = horizon;
	SpinLockRelease(&mtm_journal->mutex);
}

/* ---- initialization ---- */

static void
init_memory(void *memory)
{
	MtmJournal *j = memory;

	mtm_journal = j;
	j->lock = &GetNamedLWLockTranche(AREA_NAME)->lock;
	SpinLockInit(&j->mutex);
	ConditionVariableInit(&j->gate_changed);
	ConditionVariableInit(&j->progressed);
	ConditionVariableInit(&j->hurry);
	pg_atomic_init_u32(&j->waiting, 0);
	pg_atomic_init_u64(&j->news, 0);
	pg_atomic_init_u64(&j->commit_lsn, 0);
	pg_atomic_init_u32(&j->members_changed, 0);
	pg_atomic_init_u32(&j->possible_duplicates, 0);
	for (int i = 0; i <= MTM_MAX_NODES; i++)
		j->reader[i] = MTM_NO_PROC;
	j->n_processes = mtm_process_count();
	j->in_commit = (pg_atomic_uint64 *) ((char *) memory + MAXALIGN(sizeof(MtmJournal)));
	for (int i = 0; i < j->n_processes; i++)
		pg_atomic_init_u64(&j->in_commit[i], 0);
}

void
mtm_journal_init(void)
{
	mtm_shared_area_add(AREA_NAME, MAXALIGN(sizeof(MtmJournal)), sizeof(pg_atomic_uint64), init_memory);
	mtm_shared_locks_add(AREA_NAME, 1);
	mtm_writers_init();
	mtm_filter_init();
	mtm_journal_read_init();
}
