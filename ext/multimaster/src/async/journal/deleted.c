/*-------------------------------------------------------------------------
 *
 * deleted.c
 *		Keeps copies of deleted rows that a foreign key may require us to restore.
 *
 * While a row is deleted here, another node may insert a row that references it.  If the foreign key
 * forbids deleting a referenced row, or the referencing row cannot be changed, the merge restores the
 * deleted row with its former values (replication/async_merge/foreign.c).  Those values are kept as
 * text in mtm.deleted_rows.  This serves only stored journals that predate
 * MTM_STORED_MERGE_RULES; images.c has replaced it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/indexing.h"
#include "catalog/pg_inherits.h"
#include "commands/trigger.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "storage/spin.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "journal_private.h"

#define DELETED_RELATION	1
#define DELETED_AT			2
#define DELETED_ROW			3
#define DELETED_COLUMNS		3

static bool
has_key(Oid relid)
{
	Relation	rel = table_open(relid, AccessShareLock);
	bool		has = OidIsValid(mtm_identity_index(rel));

	table_close(rel, NoLock);
	return has;
}

bool
mtm_rows_can_change(Oid relid)
{
	ListCell   *lc;

	if (has_key(relid))
		return true;
	if (get_rel_relkind(relid) != RELKIND_PARTITIONED_TABLE)
		return false;
	foreach(lc, find_all_inheritors(relid, AccessShareLock, NULL))
	{
		if (get_rel_relkind(lfirst_oid(lc)) != RELKIND_PARTITIONED_TABLE && !has_key(lfirst_oid(lc)))
			return false;
	}
	return true;
}

/* Is the table referenced by a foreign key that could require restoring a deleted row? */
static bool
is_kept_by_reference(Relation rel)
{
	const TriggerDesc *triggers = rel->trigdesc;

	for (int i = 0; i < triggers->numtriggers; i++)
	{
		Oid			function = triggers->triggers[i].tgfoid;

		if (function == F_RI_FKEY_NOACTION_DEL || function == F_RI_FKEY_RESTRICT_DEL)
			return true;
		if ((function == F_RI_FKEY_CASCADE_DEL || function == F_RI_FKEY_SETNULL_DEL || function == F_RI_FKEY_SETDEFAULT_DEL) &&
			!mtm_rows_can_change(triggers->triggers[i].tgconstrrelid))
			return true;
	}
	return false;
}

static void
keep(Relation rel, TupleTableSlot *row)
{
	Relation	to;
	Datum		values[DELETED_COLUMNS];
	bool		nulls[DELETED_COLUMNS] = {false};
	int			settings;

	settings = mtm_text_settings_begin();
	values[0] = ObjectIdGetDatum(RelationGetRelid(rel));

	/*
	 * Use the logical clock, which the horizon follows and which may be ahead of the system clock.
	 * Timestamps must be distinct, or the physical order of two rows would decide which is newer.
	 */
	SpinLockAcquire(&mtm_journal->mutex);
	mtm_journal->deleted_at = Max(mtm_journal->deleted_at + 1, mtm_version_time(mtm_journal->clock));
	values[1] = TimestampTzGetDatum(mtm_journal->deleted_at);
	SpinLockRelease(&mtm_journal->mutex);
	values[2] = CStringGetTextDatum(OidOutputFunctionCall(F_RECORD_OUT, ExecFetchSlotHeapTupleDatum(row)));
	mtm_text_settings_end(settings);
	to = mtm_own_table_open("deleted_rows", RowExclusiveLock);
	CatalogTupleInsert(to, heap_form_tuple(RelationGetDescr(to), values, nulls));
	table_close(to, NoLock);
}

void
mtm_deleted_keep(Relation rel, TupleTableSlot *row)
{
	MemoryContext context;
	MemoryContext old;

	if (rel->trigdesc == NULL)
		return;
	/* Use a temporary context, since the merge does not reset its own until it closes the table */
	context = AllocSetContextCreate(CurrentMemoryContext, "multimaster deleted row", ALLOCSET_DEFAULT_SIZES);
	old = MemoryContextSwitchTo(context);
	if (is_kept_by_reference(rel))
		keep(rel, row);
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
}

char *
mtm_deleted_find(Oid relid, bool (*is_wanted) (const char *row, void *arg), void *arg)
{
	Relation	rel = mtm_own_table_open("deleted_rows", AccessShareLock);
	Relation	index = mtm_valid_index_open(rel, DELETED_RELATION, 2);
	MemoryContext of_row = AllocSetContextCreate(CurrentMemoryContext, "multimaster deleted row", ALLOCSET_DEFAULT_SIZES);
	char	   *found = NULL;
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;

	ScanKeyInit(&key, DELETED_RELATION, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(relid));
	scan = systable_beginscan_ordered(rel, index, SnapshotSelf, 1, &key);
	while (found == NULL && HeapTupleIsValid(tuple = systable_getnext_ordered(scan, BackwardScanDirection)))
	{
		MemoryContext old = MemoryContextSwitchTo(of_row);
		bool		isnull;
		const char *row = TextDatumGetCString(heap_getattr(tuple, DELETED_ROW, RelationGetDescr(rel), &isnull));

		CHECK_FOR_INTERRUPTS();
		if (is_wanted(row, arg))
			found = MemoryContextStrdup(old, row);
		MemoryContextSwitchTo(old);
		MemoryContextReset(of_row);
	}
	systable_endscan_ordered(scan);
	MemoryContextDelete(of_row);
	index_close(index, AccessShareLock);
	table_close(rel, AccessShareLock);
	return found;
}

/*
 * Opens mtm.deleted_rows, and locks out other transactions that delete from it.  We use an object lock,
 * because a self-conflicting table lock would also wait for REINDEX CONCURRENTLY, which in turn waits
 * for our snapshot.
 */
static Relation
open_to_delete(void)
{
	Relation	rel = mtm_own_table_open("deleted_rows", RowExclusiveLock);

	LockDatabaseObject(RelationRelationId, RelationGetRelid(rel), 0, ExclusiveLock);
	return rel;
}

/*
 * Discards all saved rows when DDL commits.  All nodes have the same rows at that point, so none
 * references a deleted row, and the saved rows might not match the new table definitions.  Requires an
 * active snapshot.
 */
void
mtm_deleted_forget_all(void)
{
	Relation	rel = open_to_delete();
	SysScanDesc scan = systable_beginscan(rel, InvalidOid, false, SnapshotSelf, 0, NULL);
	HeapTuple	tuple;

	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
		CatalogTupleDelete(rel, &tuple->t_self);
	systable_endscan(scan);
	table_close(rel, NoLock);
}

/* Deletes the rows that were saved no later than "time" by transactions older than xid */
static void
forget_before(TimestampTz time, TransactionId xid)
{
	Relation	rel = open_to_delete();
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;

	ScanKeyInit(&key, DELETED_AT, BTLessEqualStrategyNumber, F_TIMESTAMPTZ_LE, TimestampTzGetDatum(time));
	scan = systable_beginscan(rel, InvalidOid, false, SnapshotSelf, 1, &key);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		/* Use the raw xmin, because VACUUM FULL and CLUSTER freeze even the newest rows */
		if (TransactionIdPrecedes(HeapTupleHeaderGetRawXmin(tuple->t_data), xid))
			CatalogTupleDelete(rel, &tuple->t_self);
	}
	systable_endscan(scan);
	table_close(rel, NoLock);
}

/*
 * Discards the saved rows that are no longer needed.  Requires an active snapshot.
 *
 * No new reference to a row can arrive once the horizon has passed its deletion.  However, the deletion
 * gets its version only at commit, which may be long after the row was saved.  So we work in two steps.
 * One call notes which transactions have ended, and a clock value that covers their versions.  A later
 * call deletes their rows, once the horizon has reached that value.
 */
void
mtm_deleted_forget(merge_version horizon)
{
	static TransactionId ended_before = InvalidTransactionId;
	static merge_version newest = 0;

	if (horizon < newest)
		return;
	if (TransactionIdIsValid(ended_before))
		forget_before(mtm_version_time(newest), ended_before);
	ended_before = GetActiveSnapshot()->xmin;
	SpinLockAcquire(&mtm_journal->mutex);
	newest = mtm_journal->clock;
	SpinLockRelease(&mtm_journal->mutex);
}
