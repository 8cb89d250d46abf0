/*-------------------------------------------------------------------------
 *
 * generations.c
 *		Rotates the journal and row version tables, of which there are three generations.
 *
 * Deleting old rows one by one would cost as much as writing them, and would leave work for VACUUM.
 * Instead, we write to one generation until it is large, switch to the next, and truncate the old one
 * when all nodes have merged its contents.  While a node is down, nothing can be truncated, and the
 * newest generation keeps growing.
 *
 * N1. The current generation changes under the same mutex under which numbers are assigned, so the
 *	   generations cover consecutive ranges of numbers.
 * N2. A generation is not truncated while it may contain anything above the horizon.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/relation.h"
#include "access/table.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/indexing.h"
#include "executor/spi.h"
#include "storage/bufmgr.h"
#include "storage/lmgr.h"
#include "storage/spin.h"
#include "utils/fmgroids.h"
#include "utils/snapmgr.h"

#include "base/compat/relation.h"
#include "journal_private.h"

/* Size above which we switch to the next generation */
#define LARGE_BLOCKS	(64 * 1024 * 1024 / BLCKSZ)

static const char *const table_name[] = {
	[MTM_TABLE_JOURNAL] = "journal",
	[MTM_TABLE_VERSIONS] = "row_versions"
};

static Oid
table_oid(int generation, MtmJournalTable table)
{
	char		name[NAMEDATALEN];

	snprintf(name, sizeof(name), "%s%d", table_name[table], generation + 1);
	return mtm_own_table_oid(name, false);
}

Relation
mtm_generation_open(int generation, MtmJournalTable table, LOCKMODE mode)
{
	static Oid	known[2][MTM_GENERATIONS];
	Oid		   *relid = &known[table][generation];
	Relation	rel = OidIsValid(*relid) ? try_relation_open(*relid, mode) : NULL;

	if (rel == NULL)
	{
		rel = table_open(table_oid(generation, table), mode);
		*relid = RelationGetRelid(rel);
	}
	return rel;
}

Relation
mtm_journal_index_open(Relation journal)
{
	return mtm_valid_index_open(journal, JOURNAL_PLACE, 2);
}

int
mtm_generations_used(int *generation)
{
	MtmJournal *j = mtm_journal;
	int64		serial[MTM_GENERATIONS];
	int			n = 0;

	SpinLockAcquire(&j->mutex);
	memcpy(serial, j->serial, sizeof(serial));
	SpinLockRelease(&j->mutex);
	for (;;)
	{
		int			newest = -1;

		for (int g = 0; g < MTM_GENERATIONS; g++)
		{
			if (serial[g] != 0 && (newest < 0 || serial[g] > serial[newest]))
				newest = g;
		}
		if (newest < 0)
			return n;
		serial[newest] = 0;
		generation[n++] = newest;
	}
}

static BlockNumber
blocks_of(int generation)
{
	BlockNumber n = 0;

	for (MtmJournalTable t = MTM_TABLE_JOURNAL; t <= MTM_TABLE_VERSIONS; t++)
	{
		Relation	rel = mtm_generation_open(generation, t, AccessShareLock);

		n += RelationGetNumberOfBlocks(rel);
		relation_close(rel, AccessShareLock);
	}
	return n;
}

uint64
mtm_journal_bytes(void)
{
	int			used[MTM_GENERATIONS];
	int			n = mtm_generations_used(used);
	uint64		bytes = 0;

	while (n > 0)
		bytes += (uint64) blocks_of(used[--n]) * BLCKSZ;
	return bytes;
}

merge_version
mtm_journal_newest_of(int node)
{
	merge_version newest = mtm_horizon();

	for (int g = 0; g < MTM_GENERATIONS; g++)
	{
		Relation	rel = mtm_generation_open(g, MTM_TABLE_JOURNAL, AccessShareLock);
		SysScanDesc scan = systable_beginscan(rel, InvalidOid, false, SnapshotSelf, 0, NULL);
		HeapTuple	tuple;

		while (HeapTupleIsValid(tuple = systable_getnext(scan)))
		{
			bool		isnull;
			merge_version last = DatumGetInt64(heap_getattr(tuple, JOURNAL_LAST, RelationGetDescr(rel), &isnull));

			if (mtm_version_node(last) == node)
				newest = Max(newest, last);
		}
		systable_endscan(scan);
		relation_close(rel, AccessShareLock);
	}
	return newest;
}

/* Updates a generation's row in mtm.generations.  A serial of 0 marks it as empty. */
static void
write_serial(int generation, int64 serial)
{
	Relation	rel = mtm_own_table_open("generations", RowExclusiveLock);
	Datum		values[2] = {Int16GetDatum(generation + 1), Int64GetDatum(serial)};
	bool		nulls[2] = {false, false};
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	old;

	ScanKeyInit(&key, 1, BTEqualStrategyNumber, F_INT2EQ, values[0]);
	scan = systable_beginscan(rel, mtm_primary_key_index(rel), true, SnapshotSelf, 1, &key);
	old = systable_getnext(scan);
	if (HeapTupleIsValid(old))
	{
		ItemPointerData tid = old->t_self;

		CatalogTupleUpdate(rel, &tid, heap_form_tuple(RelationGetDescr(rel), values, nulls));
	}
	systable_endscan(scan);
	table_close(rel, NoLock);
}

/* N1: makes "next" the current generation, first on disk and then atomically in shared memory */
static void
begin_next(int next, int64 serial)
{
	MtmJournal *j = mtm_journal;

	mtm_filter_clear(next);
	StartTransactionCommand();
	write_serial(next, serial);
	CommitTransactionCommand();
	XLogFlush(XactLastCommitEnd);
	SpinLockAcquire(&j->mutex);
	j->end[j->current] = j->clock;
	j->serial[next] = serial;
	j->current = next;
	SpinLockRelease(&j->mutex);
}

static bool
lock_all(int generation)
{
	for (MtmJournalTable t = MTM_TABLE_JOURNAL; t <= MTM_TABLE_VERSIONS; t++)
	{
		if (!ConditionalLockRelationOid(table_oid(generation, t), AccessExclusiveLock))
			return false;
	}
	return true;
}

/*
 * Truncates a generation that the horizon has passed (N2).  If its tables are in use, we do not wait; a
 * later call will try again.
 */
static void
empty(int generation)
{
	char		query[128];

	StartTransactionCommand();
	PushActiveSnapshot(GetTransactionSnapshot());
	if (lock_all(generation))
	{
		snprintf(query, sizeof(query), "TRUNCATE mtm.journal%d, mtm.row_versions%d", generation + 1, generation + 1);
		if (SPI_connect() != SPI_OK_CONNECT || SPI_execute(query, false, 0) != SPI_OK_UTILITY)
			elog(ERROR, "could not empty a table of the journal");
		SPI_finish();
		write_serial(generation, 0);
		PopActiveSnapshot();
		CommitTransactionCommand();
		SpinLockAcquire(&mtm_journal->mutex);
		mtm_journal->serial[generation] = 0;
		SpinLockRelease(&mtm_journal->mutex);
	}
	else
	{
		PopActiveSnapshot();
		CommitTransactionCommand();
	}
}

void
mtm_generations_housekeeping(void)
{
	MtmJournal	j;
	int			next = -1;
	BlockNumber n;

	SpinLockAcquire(&mtm_journal->mutex);
	j = *mtm_journal;
	SpinLockRelease(&mtm_journal->mutex);
	for (int g = 0; g < MTM_GENERATIONS; g++)
	{
		if (g == j.current)
			continue;
		if (j.serial[g] != 0 && j.end[g] <= j.horizon)
			empty(g);
		else if (j.serial[g] == 0)
			next = g;
	}
	if (next < 0)
		return;
	StartTransactionCommand();
	n = blocks_of(j.current);
	CommitTransactionCommand();
	if (n > LARGE_BLOCKS)
		begin_next(next, j.serial[j.current] + 1);
}
