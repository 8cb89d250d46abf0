/*-------------------------------------------------------------------------
 *
 * neighbour.c
 *		Looks for a row just after the previously found one, to avoid an index search.
 *
 * A statement that changes many rows usually visits them in physical order, and that order is nearly the
 * same on all nodes.  Checking the next few rows then costs a fraction of an index search, which is most
 * of the applier's work for a DELETE.  A "run" is a series of rows that were found close together.
 *
 * B1. This is only a guess.  A row that is not found here is looked up in the index.
 * B2. A row that is found is the right one.  It is visible to the snapshot, its key is bytewise equal,
 *     and the identity index guarantees that no other visible row has that key (rows.c, R1).
 * B3. Only visible rows are deformed, because a dead row may have columns from an ALTER TABLE that was
 *     rolled back.  While the page is locked, we only compare bytes.
 * B4. We keep no buffer pin except the slot's.  The table cannot be truncated while we have it open, so
 *     a block that existed earlier still exists.
 *
 */
#include "postgres.h"

#include "access/heapam.h"
#include "access/htup_details.h"
#include "access/tupmacs.h"
#include "storage/bufmgr.h"
#include "utils/snapmgr.h"

#include "neighbour.h"

/* Maximum number of rows to check before falling back to the index */
#define WINDOW		32
/* We start guessing when a run has this length.  The length is capped at twice this value. */
#define LEAST_RUN	4

void
mtm_neighbour_note(MtmRun *run, const ItemPointerData *tid)
{
	const BlockNumber block = ItemPointerGetBlockNumberNoCheck(tid);
	const BlockNumber last_block = ItemPointerGetBlockNumberNoCheck(&run->last);
	const int	distance = ItemPointerGetOffsetNumberNoCheck(tid) - ItemPointerGetOffsetNumberNoCheck(&run->last);

	if (block == last_block && distance > 0 && distance <= WINDOW)
		run->length = Min(run->length + 1, 2 * LEAST_RUN);
	else if (block == last_block || block == last_block + 1)
		run->length = Max(run->length - 1, 0);
	else
		run->length = 0;
	run->last = *tid;
}

static bool
is_image_of(const MtmChangeValue *value, Form_pg_attribute att, Datum datum)
{
	const char *bytes = DatumGetPointer(datum);
	size_t		len = att->attlen;
	Datum		image;

	if (att->attbyval)
	{
		store_att_byval(&image, datum, att->attlen);
		bytes = (const char *) &image;
	}
	else if (att->attlen == -1)
	{
		if (VARATT_IS_EXTERNAL(bytes) || VARATT_IS_COMPRESSED(bytes))
			return false;
		len = VARSIZE_ANY_EXHDR(bytes);
		bytes = VARDATA_ANY(bytes);
	}
	return len == value->len && memcmp(bytes, value->data, len) == 0;
}

static bool
has_key(const MtmTable *table, HeapTuple tuple, const MtmChangeValue *const *key)
{
	TupleDesc	desc = RelationGetDescr(table->rel);

	for (int i = 0; i < table->n_keys; i++)
	{
		bool		isnull;
		Datum		datum = heap_getattr(tuple, table->key_attno[i], desc, &isnull);

		if (isnull || !is_image_of(key[i], TupleDescAttr(desc, table->key_attno[i] - 1), datum))
			return false;
	}
	return true;
}

/*
 * Searches the page for the key, starting after "offset".  Checks at most *window rows, and subtracts
 * the number checked.  A matching row is stored in table->old_slot.
 */
static bool
find_in_page(MtmTable *table, const MtmChangeValue *const *key, BlockNumber block, OffsetNumber offset,
			 int *window)
{
	HeapTuple	tuple = &((BufferHeapTupleTableSlot *) table->old_slot)->base.tupdata;
	Buffer		buffer = ReadBuffer(table->rel, block);
	Page		page = BufferGetPage(buffer);
	bool		found = false;

	/* Prune a page when we first reach it, as any scan does, because an update may need the space. */
	if (offset == InvalidOffsetNumber)
		heap_page_prune_opt(table->rel, buffer);
	LockBuffer(buffer, BUFFER_LOCK_SHARE);
	while (!found && *window > 0 && ++offset <= PageGetMaxOffsetNumber(page))
	{
		ItemId		item = PageGetItemId(page, offset);

		if (!ItemIdIsNormal(item))
			continue;
		(*window)--;
		tuple->t_data = (HeapTupleHeader) PageGetItem(page, item);
		tuple->t_len = ItemIdGetLength(item);
		tuple->t_tableOid = RelationGetRelid(table->rel);
		ItemPointerSet(&tuple->t_self, block, offset);
		/* B3: check visibility before looking at the columns. */
		found = HeapTupleSatisfiesVisibility(tuple, GetActiveSnapshot(), buffer) && has_key(table, tuple, key);
	}
	LockBuffer(buffer, BUFFER_LOCK_UNLOCK);
	if (found)
		ExecStoreBufferHeapTuple(tuple, table->old_slot, buffer);
	ReleaseBuffer(buffer);
	return found;
}

static bool
has_block(MtmTable *table, BlockNumber block)
{
	/* B4: the table cannot shrink, so refresh the cached size only if it seems too small. */
	if (block >= table->run.n_blocks)
		table->run.n_blocks = RelationGetNumberOfBlocks(table->rel);
	return block < table->run.n_blocks;
}

bool
mtm_neighbour_find(MtmTable *table, const MtmTableLink *link, const MtmChange *change)
{
	const MtmChangeValue *key[INDEX_MAX_KEYS];
	BlockNumber block;
	int			window = WINDOW;

	if (table->run.length < LEAST_RUN || table->rel->rd_tableam != GetHeapamTableAmRoutine() ||
		!mtm_binary_key(table, link, change, key))
		return false;
	block = ItemPointerGetBlockNumber(&table->run.last);
	return find_in_page(table, key, block, ItemPointerGetOffsetNumber(&table->run.last), &window) ||
		(window > 0 && has_block(table, block + 1) &&
		 find_in_page(table, key, block + 1, InvalidOffsetNumber, &window));
}
