/*-------------------------------------------------------------------------
 *
 * prefetch.c
 *		Starts reading the index pages that a row change will need.
 *
 * PostgreSQL cannot search a B-tree without reading the leaf, so we descend through the inner
 * pages ourselves.  Those are few, and usually cached.  The result is only a hint: after a
 * concurrent split we may request the neighboring leaf, and at a deleted page we give up.
 *
 * The writer's role and settings are not in effect yet, and the row may never enter the index.
 * We therefore call no expression, predicate, input function or user-defined comparison, and
 * search by the leading key columns that need none.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/nbtree.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "utils/syscache.h"

#include "replay.h"

/* After this many HOT updates in a row, we expect a table's updates to need no index entries */
#define HOT_STREAK	8

/* By table OID.  A collision only makes the prediction worse. */
static uint8 hot_streaks[4093];

void
mtm_prefetch_note_update(Relation rel, bool hot)
{
	uint8	   *streak = &hot_streaks[RelationGetRelid(rel) % lengthof(hot_streaks)];

	*streak = hot ? Min(*streak + 1, HOT_STREAK) : 0;
}

/* Counts the leading plain columns that C code compares.  Arrays, ranges and records call further functions. */
int
mtm_prefetch_columns(Relation index)
{
	int			n;

	/* an invalid index may not even have a metapage */
	if (index->rd_rel->relam != BTREE_AM_OID || !index->rd_index->indisvalid)
		return 0;
	for (n = 0; n < IndexRelationGetNumberOfKeyAttributes(index); n++)
	{
		const Oid	type = index->rd_opcintype[n];
		const Oid	compare = index_getprocid(index, n + 1, BTORDER_PROC);
		const Oid	language = GetSysCacheOid1(PROCOID, Anum_pg_proc_prolang, ObjectIdGetDatum(compare));

		if (index->rd_index->indkey.values[n] <= 0 || IsPolymorphicType(type) || type == RECORDOID ||
			(language != INTERNALlanguageId && language != ClanguageId))
			break;
	}
	return n;
}

/* Returns false if no column is usable.  Forms no index tuple, because that fails for long values. */
static bool
make_key(BTScanInsert key, Relation index, const MtmTableLink *link, const MtmChangeValue *row)
{
	const int	columns = mtm_prefetch_columns(index);

	for (int i = 0; i < columns; i++)
	{
		const AttrNumber attno = index->rd_index->indkey.values[i];
		const MtmChangeValue *value = mtm_change_value(link, row, attno);
		Datum		datum;
		bool		isnull;

		if (value == NULL || (value->kind != MTM_VALUE_BINARY && value->kind != MTM_VALUE_NULL))
			break;
		datum = mtm_change_datum(value, TupleDescAttr(RelationGetDescr(link->table->rel), attno - 1), &isnull);
		ScanKeyEntryInitializeWithInfo(&key->scankeys[key->keysz++],
									   (isnull ? SK_ISNULL : 0) | (index->rd_indoption[i] << SK_BT_INDOPTION_SHIFT),
									   i + 1, InvalidStrategy, InvalidOid, index->rd_indcollation[i],
									   index_getprocinfo(index, i + 1, BTORDER_PROC), datum);
	}
	return key->keysz > 0;
}

/* Returns the last child that can have the key, because a new row usually sorts after its duplicates */
static BlockNumber
find_child(Relation index, BTScanInsert key, Page page)
{
	OffsetNumber child = P_FIRSTDATAKEY(BTPageGetOpaque(page));
	OffsetNumber last = PageGetMaxOffsetNumber(page);

	while (child < last)
	{
		const OffsetNumber middle = (child + last + 1) / 2;

		if (_bt_compare(index, key, page, middle) >= 0)
			child = middle;
		else
			last = middle - 1;
	}
	return BTreeTupleGetDownLink((IndexTuple) PageGetItem(page, PageGetItemId(page, child)));
}

/* Locks one page at a time, so it cannot deadlock with writers or VACUUM */
static bool
prefetch_leaf(Relation index, const MtmTableLink *link, const MtmChangeValue *row)
{
	BTScanInsertData key = {0};
	BTMetaPageData meta;
	BlockNumber block;
	Buffer		buffer;

	if (!make_key(&key, index, link, row))
		return false;
	buffer = ReadBuffer(index, BTREE_METAPAGE);
	_bt_lockbuf(index, buffer, BT_READ);
	meta = *BTPageGetMeta(BufferGetPage(buffer));
	_bt_relbuf(index, buffer);
	key.heapkeyspace = meta.btm_version > BTREE_NOVAC_VERSION;
	block = meta.btm_magic == BTREE_MAGIC ? meta.btm_fastroot : P_NONE;
	for (uint32 level = meta.btm_fastlevel; level > 0 && block != P_NONE; level--)
	{
		Page		page;

		buffer = ReadBuffer(index, block);
		_bt_lockbuf(index, buffer, BT_READ);
		page = BufferGetPage(buffer);
		if (PageIsNew(page) || P_IGNORE(BTPageGetOpaque(page)) || BTPageGetOpaque(page)->btpo_level != level)
			block = P_NONE;
		else
			block = find_child(index, &key, page);
		_bt_relbuf(index, buffer);
	}
	return block != P_NONE && PrefetchBuffer(index, MAIN_FORKNUM, block).initiated_io;
}

int
mtm_prefetch_leaves(const MtmChange *change)
{
	MtmTableLink *link;
	MtmTable   *table = mtm_table_open(change, &link);
	Relation	identity = mtm_lookup_index(table, change);
	const bool	hot = hot_streaks[RelationGetRelid(table->rel) % lengthof(hot_streaks)] == HOT_STREAK;
	int			pages = identity != NULL && prefetch_leaf(identity, link, change->has_old ? change->old_values : change->new_values);
	ListCell   *lc;

	if (change->kind != MTM_CHANGE_INSERT && (change->kind != MTM_CHANGE_UPDATE || hot))
		return pages;
	/* mtm_table_open_indexes() takes the same locks, but would plan the expressions */
	foreach(lc, RelationGetIndexList(table->rel))
	{
		Relation	index = index_open(lfirst_oid(lc), RowExclusiveLock);

		if (identity == NULL || index != identity || change->has_old)
			pages += prefetch_leaf(index, link, change->new_values);
		index_close(index, RowExclusiveLock);
	}
	return pages;
}
