/*-------------------------------------------------------------------------
 *
 * table_checksum.c
 *		A checksum of a table that does not depend on the order of rows or columns.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/tableam.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "result.h"

/* For each column a seed that does not depend on the column order, or 0 if it is left out */
static int *
column_seeds(TupleDesc desc, List *ignored)
{
	int		   *seeds = palloc0(sizeof(int) * desc->natts);

	for (int i = 0; i < desc->natts; i++)
	{
		const char *name = NameStr(TupleDescAttr(desc, i)->attname);
		bool		wanted = !TupleDescAttr(desc, i)->attisdropped;
		ListCell   *lc;

		foreach(lc, ignored)
			wanted &= strcmp(lfirst(lc), name) != 0;
		if (wanted)
			seeds[i] = (int) (hash_bytes((const unsigned char *) name, strlen(name)) | 1);
	}
	return seeds;
}

int64
mtm_table_checksum(Relation rel, List *ignored)
{
	TupleDesc	desc = RelationGetDescr(rel);
	const int  *seeds = column_seeds(desc, ignored);
	Snapshot	snapshot = RegisterSnapshot(GetLatestSnapshot());
	TupleTableSlot *slot = table_slot_create(rel, NULL);
	TableScanDesc scan = table_beginscan(rel, snapshot, 0, NULL);
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "multimaster row check",
												  ALLOCSET_DEFAULT_SIZES);
	uint64		sum = 0;

	Assert(CheckRelationLockedByMe(rel, ExclusiveLock, true));
	while (table_scan_getnextslot(scan, ForwardScanDirection, slot))
	{
		MemoryContext old = MemoryContextSwitchTo(context);
		uint32		row = 0;

		CHECK_FOR_INTERRUPTS();
		slot_getallattrs(slot);
		for (int i = 0; i < desc->natts; i++)
		{
			if (seeds[i] != 0 && !slot->tts_isnull[i])
				row += mtm_checksum_column(seeds[i], TupleDescAttr(desc, i), slot->tts_values[i], false);
		}
		/* hashed again, or values that are swapped between rows would cancel out */
		sum += hash_bytes_uint32_extended(row, 0);
		MemoryContextSwitchTo(old);
		MemoryContextReset(context);
	}
	MemoryContextDelete(context);
	table_endscan(scan);
	ExecDropSingleTupleTableSlot(slot);
	UnregisterSnapshot(snapshot);
	return (int64) sum;
}
