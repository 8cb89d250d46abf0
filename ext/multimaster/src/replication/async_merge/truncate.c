/*-------------------------------------------------------------------------
 *
 * truncate.c
 *		Merges another node's TRUNCATE, which removes all rows that were inserted before it.
 *
 * Usually that is every row, and we truncate the table.  If the table has changes that the origin had
 * not seen, we delete rows one by one instead: rows inserted after the TRUNCATE stay, and unseen
 * changes that are lost go to mtm.conflict_history.  We also delete row by row if a query keeps reading
 * the table.  The origin's TRUNCATE did not wait for that query, and if we did, the changes of all
 * other tables would wait too.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "storage/lmgr.h"
#include "utils/array.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "locks/manager/lock.h"
#include "combine.h"

#define RETRY_MS	5

/*
 * Does the table have live rows with changes that the origin may not have seen?  The caller must hold
 * the table lock.  We use a new snapshot rather than the entry's, to see the writers that we waited
 * for.
 */
static bool
has_unseen_changes(Oid relid, const struct merge_seen *seen)
{
	Datum		upto[MERGE_STEP];
	ArrayType  *array;
	int			used[MTM_GENERATIONS];
	int			n = mtm_generations_used(used);
	bool		found = false;
	MtmOwnRights rights;

	for (int i = 0; i < MERGE_STEP; i++)
		upto[i] = Int64GetDatum(seen->upto[i]);
	array = construct_array(upto, MERGE_STEP, INT8OID, sizeof(int64), FLOAT8PASSBYVAL, TYPALIGN_DOUBLE);
	mtm_own_rights_begin(&rights);
	if (SPI_connect() != SPI_OK_CONNECT)
		elog(ERROR, "SPI_connect failed");
	for (int i = 0; i < n && !found; i++)
	{
		Oid			types[] = {OIDOID, INT8ARRAYOID};
		Datum		values[] = {ObjectIdGetDatum(relid), PointerGetDatum(array)};
		char		query[256];

		snprintf(query, sizeof(query), "SELECT 1 FROM mtm.row_versions%d WHERE relation = $1 AND key <> 0"
				 " AND NOT dead AND version > $2[version %% %d + 1] LIMIT 1", used[i] + 1, MERGE_STEP);
		if (SPI_execute_with_args(query, 2, types, values, NULL, false, 1) != SPI_OK_SELECT)
			elog(ERROR, "could not read the rows' versions");
		found = SPI_processed > 0;
	}
	SPI_finish();
	mtm_own_rights_end(&rights);
	return found;
}

/* Deletes the rows that were inserted before the TRUNCATE, whose number is "truncated" */
static void
delete_older(MtmChangeRelation *name, Relation rel, merge_version truncated, const MtmMergeEntry *entry)
{
	TupleTableSlot *slot = table_slot_create(rel, NULL);
	TableScanDesc scan = table_beginscan(rel, GetActiveSnapshot(), 0, NULL);
	MemoryContext of_row = AllocSetContextCreate(CurrentMemoryContext, "multimaster truncated row", ALLOCSET_DEFAULT_SIZES);

	while (table_scan_getnextslot(scan, ForwardScanDirection, slot))
	{
		MtmRowKey	key;
		struct merge_row row;

		CHECK_FOR_INTERRUPTS();

		/*
		 * A table that has no key, or cannot be merged, has no row versions.  In the first case, all
		 * nodes had the same rows (see mtm_truncate_needs_all()); in the second, the table cannot be
		 * written at all.
		 */
		if (mtm_relation(rel)->identity < 0 || mtm_relation(rel)->cannot_merge != NULL)
		{
			simple_table_tuple_delete(rel, &slot->tts_tid, GetActiveSnapshot());
			continue;
		}
		mtm_row_key(mtm_relation(rel), slot, &key);
		mtm_versions_get(&key, true, &row);
		mtm_versions_flush_many(entry->generation);
		if (row.known && row.born > truncated)
		{
			mtm_combine_truncated(name, rel, slot, truncated, entry);
			continue;
		}
		if (row.known && !merge_has_seen(&entry->seen, row.version))
		{
			MemoryContext old = MemoryContextSwitchTo(of_row);

			mtm_conflict_note_row(rel, MERGE_TRUNCATED, ExecFetchSlotHeapTupleDatum(slot));
			MemoryContextSwitchTo(old);
			MemoryContextReset(of_row);
		}
		/* A row that survives the TRUNCATE may reference this one */
		if (entry->resolves)
			mtm_foreign_gone(rel, slot);
		if (mtm_tuple_delete(rel, &slot->tts_tid, false) != TM_Ok)
			elog(ERROR, "a row of table \"%s\" has changed in spite of an exclusive lock", RelationGetRelationName(rel));
	}
	MemoryContextDelete(of_row);
	table_endscan(scan);
	ExecDropSingleTupleTableSlot(slot);
}

/*
 * Takes AccessExclusiveLock, or returns false if the table is still being read at the deadline.  We
 * poll, because a queued lock request would block new readers.
 */
static bool
exclude_readers(Oid relid, TimestampTz deadline)
{
	while (!ConditionalLockRelationOid(relid, AccessExclusiveLock))
	{
		if (mtm_steady_time() >= deadline)
			return false;
		mtm_wait_abortable(RETRY_MS, MTM_WAIT_LOCK);
	}
	return true;
}

void
mtm_merge_truncate(const MtmChange *change, const MtmMergeEntry *entry)
{
	List	   *rels = NIL;
	ListCell   *lc;
	bool		news = false;
	/* A TRUNCATE in a DDL transaction has already locked its tables on all nodes */
	const bool	agreed = mtm_journal->unsettled == entry->version;
	const TimestampTz deadline = TimestampTzPlusMilliseconds(mtm_steady_time(), mtm_max_apply_delay);

	mtm_rows_see_own_changes();
	mtm_tables_close_all();
	/* has_unseen_changes() reads the version tables, so write out our cached versions */
	mtm_versions_flush(entry->generation);
	for (int i = 0; i < change->n_truncate; i++)
	{
		const MtmChangeRelation *name = change->truncate[i];
		Relation	rel = table_openrv(makeRangeVar((char *) name->nspname, (char *) name->relname, -1),
									   agreed ? AccessExclusiveLock : ExclusiveLock);

		rels = lappend(rels, rel);
		news = news || has_unseen_changes(RelationGetRelid(rel), &entry->seen) || !exclude_readers(RelationGetRelid(rel), deadline);
	}
	foreach(lc, rels)
	{
		Relation	rel = lfirst(lc);
		/* The origin took one number for each table, and the change carries the last of them */
		merge_version life = change->life - (merge_version) MERGE_STEP * (change->n_truncate - 1 - foreach_current_index(lc));
		MtmRowKey	all;
		struct merge_row marker;

		if (news)
		{
			PushActiveSnapshot(GetLatestSnapshot());
			delete_older(change->truncate[foreach_current_index(lc)], rel, life, entry);
			PopActiveSnapshot();
			/* An entry from release 1.4.1 or earlier may list the same table twice */
			CommandCounterIncrement();
		}
		else
			mtm_withheld_forget(RelationGetRelid(rel));
		if (entry->resolves)
			mtm_images_truncate(RelationGetRelid(rel), life);
		mtm_truncate_key(mtm_relation(rel), &all);
		mtm_versions_get(&all, true, &marker);
		if (!marker.known || marker.version < life)
		{
			marker = (struct merge_row) {.known = true,.dead = true,.version = life,.born = marker.born};
			mtm_versions_set(&all, &marker);
		}
		table_close(rel, NoLock);
	}
	if (!news)
	{
		MtmTwoPhase none = {0};

		(void) mtm_apply_change(change, mtm_change_context, &none);
	}
	CommandCounterIncrement();
	UpdateActiveSnapshotCommandId();
}
