/*-------------------------------------------------------------------------
 *
 * key_range.c
 *		Slices of a table, as ranges of its key.
 *
 * Physical ranges would not correspond between nodes.  A bound is an array with the
 * text of each key column.  Slices trust the index to find every row, so they are
 * used only where a single snapshot for the table would be held too long.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/nbtree.h"
#include "access/tableam.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"

#include "base/compat/index.h"
#include "scan.h"

/* The index entries of a slice are read in one step, with the table locked (V1) */
#define SLICE_ENTRIES		250000
/* Another node can have many more in the same range, dead ones for example */
#define MAX_SLICE_ENTRIES	(32 * SLICE_ENTRIES)

static bool
has_ascending_key(const MtmScanTable *table)
{
	if (table->index == NULL)
		return false;
	for (int i = 0; i < IndexRelationGetNumberOfKeyAttributes(table->index); i++)
	{
		if (table->index->rd_indoption[i] & INDOPTION_DESC)
			return false;
	}
	return true;
}

static Form_pg_attribute
key_attribute(const MtmScanTable *table, int i)
{
	return TupleDescAttr(RelationGetDescr(table->rel), table->index->rd_index->indkey.values[i] - 1);
}

static Datum *
parse_bound(const MtmScanTable *table, ArrayType *bound)
{
	Datum	   *values;
	int			n;

	if (bound == NULL)
		return NULL;
	deconstruct_array(bound, TEXTOID, -1, false, TYPALIGN_INT, &values, NULL, &n);
	if (!has_ascending_key(table) || n != IndexRelationGetNumberOfKeyAttributes(table->index))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("the bounds of the slice do not match the key of the table")));
	for (int i = 0; i < n; i++)
		values[i] = mtm_accepted_input(key_attribute(table, i)->atttypid, key_attribute(table, i)->atttypmod,
									   TextDatumGetCString(values[i]));
	return values;
}

/* See access/skey.h for the representation of a row comparison */
static void
init_scan_key(ScanKey key, Relation index, StrategyNumber strategy, const Datum *values)
{
	int			n = IndexRelationGetNumberOfKeyAttributes(index);
	ScanKey		members;

	if (n == 1)
	{
		Oid			type = index->rd_opcintype[0];

		ScanKeyEntryInitialize(key, 0, 1, strategy, type, index->rd_indcollation[0],
							   get_opcode(get_opfamily_member(index->rd_opfamily[0], type, type, strategy)),
							   values[0]);
		return;
	}
	members = palloc(sizeof(ScanKeyData) * n);
	for (int i = 0; i < n; i++)
		ScanKeyEntryInitialize(&members[i], SK_ROW_MEMBER | (i == n - 1 ? SK_ROW_END : 0), i + 1, strategy,
							   index->rd_opcintype[i], index->rd_indcollation[i],
							   index_getprocid(index, i + 1, BTORDER_PROC), values[i]);
	memset(key, 0, sizeof(ScanKeyData));
	key->sk_flags = SK_ROW_HEADER;
	key->sk_attno = 1;
	key->sk_strategy = strategy;
	key->sk_argument = PointerGetDatum(members);
}

static IndexScanDesc
begin_range(const MtmScanTable *table, const Datum *start, const Datum *stop)
{
	ScanKeyData keys[2];
	int			n = 0;
	IndexScanDesc scan;

	/* the rows that it lacks would look like a difference */
	if (!table->index->rd_index->indisvalid)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot compare a key range because index \"%s\" is invalid", RelationGetRelationName(table->index)),
				 errhint("Rebuild it with REINDEX INDEX.")));
	if (start != NULL)
		init_scan_key(&keys[n++], table->index, BTGreaterEqualStrategyNumber, start);
	if (stop != NULL)
		init_scan_key(&keys[n++], table->index, BTLessStrategyNumber, stop);
	scan = mtm_index_beginscan(table->rel, table->index, mtm_verify_snapshot(), n);
	index_rescan(scan, keys, n, NULL, 0);
	return scan;
}

/* The current row's key as a bound; NULL unless it is past start, so that a damaged key causes no loop */
static ArrayType *
bound_after(MtmScanTable *table, const Datum *start)
{
	Relation	index = table->index;
	int			n = IndexRelationGetNumberOfKeyAttributes(index);
	int			order = start == NULL ? 1 : 0;
	Datum		texts[INDEX_MAX_KEYS];
	ArrayType  *bound;

	for (int i = 0; i < n; i++)
	{
		bool		isnull;
		Datum		value = slot_getattr(table->row, key_attribute(table, i)->attnum, &isnull);
		Oid			output;
		bool		is_varlena;

		if (isnull)
			return NULL;
		if (order == 0)
			order = DatumGetInt32(FunctionCall2Coll(index_getprocinfo(index, i + 1, BTORDER_PROC),
													index->rd_indcollation[i], value, start[i]));
		getTypeOutputInfo(key_attribute(table, i)->atttypid, &output, &is_varlena);
		texts[i] = CStringGetTextDatum(OidOutputFunctionCall(output, value));
	}
	if (order <= 0)
		return NULL;
	MemoryContextSwitchTo(table->outer_context);
	bound = construct_array(texts, n, TEXTOID, -1, false, TYPALIGN_INT);
	MemoryContextSwitchTo(table->context);
	return bound;
}

ArrayType *
mtm_key_range_end(MtmScanTable *table, ArrayType *start, int64 bytes)
{
	Datum	   *from = parse_bound(table, start);
	int64		size = DatumGetInt64(DirectFunctionCall1(pg_table_size, ObjectIdGetDatum(RelationGetRelid(table->rel))));
	/* a heap page with its share of the TOAST table */
	int64		page_bytes = size / Max(RelationGetNumberOfBlocks(table->rel), 1);
	BlockNumber block = InvalidBlockNumber;
	int64		entries = 0;
	ArrayType  *end = NULL;
	IndexScanDesc scan;
	ItemPointer tid;

	if (!has_ascending_key(table) || (start == NULL && size <= bytes))
		return NULL;
	scan = begin_range(table, from, NULL);
	while (end == NULL && (tid = index_getnext_tid(scan, ForwardScanDirection)) != NULL)
	{
		CHECK_FOR_INTERRUPTS();
		if (ItemPointerGetBlockNumber(tid) != block)
			bytes -= page_bytes;
		block = ItemPointerGetBlockNumber(tid);
		if ((++entries > SLICE_ENTRIES || bytes < 0) && index_fetch_heap(scan, table->row))
			end = bound_after(table, from);
	}
	index_endscan(scan);
	return end;
}

static int
compare_tids(const void *a, const void *b)
{
	return ItemPointerCompare((ItemPointer) a, (ItemPointer) b);
}

ItemPointer
mtm_key_range_tids(MtmScanTable *table, ArrayType *start, ArrayType *stop, int *n_tids)
{
	IndexScanDesc scan = begin_range(table, parse_bound(table, start), parse_bound(table, stop));
	int			room = 1024;
	int			n = 0;
	ItemPointer tids = MemoryContextAlloc(table->outer_context, sizeof(ItemPointerData) * room);
	ItemPointer tid;

	while ((tid = index_getnext_tid(scan, ForwardScanDirection)) != NULL)
	{
		CHECK_FOR_INTERRUPTS();
		if (n == MAX_SLICE_ENTRIES)
			ereport(ERROR,
					(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
					 errmsg("a slice of the table has more than %d index entries", MAX_SLICE_ENTRIES)));
		if (n == room)
		{
			room *= 2;
			tids = repalloc(tids, sizeof(ItemPointerData) * room);
		}
		tids[n++] = *tid;
	}
	index_endscan(scan);
	qsort(tids, n, sizeof(ItemPointerData), compare_tids);
	*n_tids = n;
	return tids;
}
