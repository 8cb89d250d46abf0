/*-------------------------------------------------------------------------
 *
 * neighbour.c
 *		Looks for a row behind the one that was found before.
 *
 * A statement that changes many rows mostly meets them in the order of its table's pages, and
 * that is nearly the same on all nodes.  To look at the next few rows then costs a small part of
 * a search of the index, which for a DELETE is most of the applier's work.
 *
 * B1. It is a guess.  What is not found here is searched in the index.
 * B2. What is found is the row: the snapshot shows it, its key has the same bytes, and
 *	   the identity index lets the snapshot show no other with that key (rows.c, R1).
 * B3. Only a row that the snapshot shows is taken apart: a dead one may have columns that
 *	   the table never got.  Nothing but bytes is compared while the page is locked.
 * B4. No pin is kept but that of the slot.  Pages do not go while the table is open.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/heapam.h"
#include "access/htup_details.h"
#include "access/tupmacs.h"
#include "storage/bufmgr.h"
#include "utils/snapmgr.h"

#include "neighbour.h"

/* So many rows are looked at before the index is asked */
#define WINDOW		32
/* Guessing begins at this length of a run, which counts no further than twice that */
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

/* Behind this offset, in *window rows at most, which are counted off */
static bool
find_in_page(MtmTable *table, const MtmChangeValue *const *key, BlockNumber block, OffsetNumber offset,
			 int *window)
{
	HeapTuple	tuple = &((BufferHeapTupleTableSlot *) table->old_slot)->base.tupdata;
	Buffer		buffer = ReadBuffer(table->rel, block);
	Page		page = BufferGetPage(buffer);
	bool		found = false;

	/* as any scan that comes to a page: an update may need the room */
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
		/* B3 */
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
	/* B4 */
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
