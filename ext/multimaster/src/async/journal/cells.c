/*-------------------------------------------------------------------------
 *
 * cells.c
 *		The versions of single columns, and the floors of counters.
 *
 * versions.c stores a cell like a row, under a name that is derived from the row's.  A birth is
 * kept as long as core/merge/columns.h demands, because a generation is emptied only when the
 * horizon has passed the clock at its end.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "utils/memutils.h"

#include "journal_private.h"

/* Odd, so that all columns get different names.  Adding it keeps a column in key order. */
#define CELL_STEP	UINT64CONST(0xD1B54A32D192ED03)

static MtmRowKey
cell_key(const MtmRowKey *row, AttrNumber attnum)
{
	MtmRowKey	key = *row;

	Assert(attnum != InvalidAttrNumber);
	key.key += CELL_STEP * (uint64) attnum;
	key.key2 += CELL_STEP * (uint64) attnum;
	/* Zero is reserved for TRUNCATE */
	if (key.key == 0)
		key.key = 1;
	return key;
}

void
mtm_cell_get(const MtmRowKey *row, AttrNumber attnum, struct merge_row *cell)
{
	MtmRowKey	key = cell_key(row, attnum);

	mtm_versions_get(&key, mtm_am_merging, cell);
}

void
mtm_cell_set(const MtmRowKey *row, AttrNumber attnum, const struct merge_row *cell)
{
	MtmRowKey	key = cell_key(row, attnum);

	mtm_versions_set(&key, cell);
}

static void
commit_upsert(const MtmColumnRecord *record, const struct merge_row *row, merge_version life)
{
	struct merge_row floor = {0};

	(void) merge_share_step(&floor, row, false, MERGE_OP_INSERT, life, true);
	mtm_cell_set(&record->row, MTM_FLOOR_CELL, &floor);
	for (int i = 0; i < record->n_items; i++)
		mtm_counter_store_base(life, record->items[i].attnum, record->items[i].base);
}

static void
commit_update(MtmColumnRecord *record, const struct merge_row *row, merge_version version)
{
	for (int i = 0; i < record->n_items; i++)
	{
		MtmColumnItem *item = &record->items[i];
		struct merge_row cell;

		/* J5: the horizon is read after the cell */
		mtm_cell_get(&record->row, item->attnum, &cell);
		item->replaced = merge_column_local(&cell, row, version, mtm_horizon());
		mtm_cell_set(&record->row, item->attnum, &cell);
	}
}

void
mtm_cells_commit(StringInfo body, merge_version version, merge_version number)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "multimaster cells", ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	MtmColumnRecord record;
	struct merge_row row;
	StringInfoData out;

	mtm_columns_decode(body, &record, false);
	mtm_versions_get(&record.row, mtm_am_merging, &row);
	if (record.upsert)
		commit_upsert(&record, &row, number);
	else
		commit_update(&record, &row, version);
	initStringInfo(&out);
	mtm_columns_encode(&out, &record, true);
	resetStringInfo(body);
	appendBinaryStringInfo(body, out.data, out.len);
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
}
