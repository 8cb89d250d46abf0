/*-------------------------------------------------------------------------
 *
 * conditions.c
 *		Turns the keys of a B-tree scan into boxes (S1).
 *
 * The boxes contain every row that satisfies the keys, whether or not it exists.  A key that is
 * not understood restricts nothing, and neither does the predicate of a partial index.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "utils/array.h"
#include "utils/date.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "serial_private.h"

/* Returns 0 unless ordinals follow the way in which this column of the index compares */
static uint64
column_of(Relation index, int i, MtmScale scale)
{
	AttrNumber	attnum = index->rd_index->indkey.values[i];
	Oid			collation = index->rd_indcollation[i];

	if (attnum < 0 || scale == MTM_SCALE_NONE || index->rd_opfamily[i] >= FirstNormalObjectId ||
		(OidIsValid(collation) && !get_collation_isdeterministic(collation)))
		return 0;
	if (attnum == 0)
		return mtm_serial_expression_id(index, i, scale);
	return mtm_column_id(get_attname(index->rd_index->indrelid, attnum, false), scale);
}

/* Converts a date or timestamp to the column's type, as the cross-type operators do.  Returns false for other pairs. */
static bool
promote(ScanKey key, Oid to)
{
	Oid			from = key->sk_subtype;
	Timestamp	result;
	int			overflow = 0;

	if (key->sk_flags != 0)
		return false;
	if (from == DATEOID && to == TIMESTAMPOID)
		result = date2timestamp_opt_overflow(DatumGetDateADT(key->sk_argument), &overflow);
	else if (from == DATEOID && to == TIMESTAMPTZOID)
		result = date2timestamptz_opt_overflow(DatumGetDateADT(key->sk_argument), &overflow);
	else if (from == TIMESTAMPOID && to == TIMESTAMPTZOID)
		result = timestamp2timestamptz_opt_overflow(DatumGetTimestamp(key->sk_argument), &overflow);
	else
		return false;
	key->sk_argument = TimestampGetDatum(result);
	key->sk_subtype = to;
	return overflow == 0;
}

/* Returns the number of alternative intervals that a key allows, or -1 if it is not understood */
static int
intervals_of(Relation index, ScanKeyData key, struct box_interval **result)
{
	Datum	   *values = &key.sk_argument;
	bool	   *nulls = NULL;
	int			n_values = 1;
	int			n = 0;
	uint64		column;
	int			at = key.sk_attno - 1;
	Oid			type = index->rd_opcintype[at];
	MtmScale	scale = mtm_scale_of(type);

	/* (a, b) > (1, 2) implies a >= 1.  The B-tree changes the members in place if it sorts them differently. */
	if (key.sk_flags == SK_ROW_HEADER)
	{
		key = *(ScanKey) DatumGetPointer(key.sk_argument);
		if (key.sk_flags != SK_ROW_MEMBER)
			return -1;
		key.sk_flags = 0;
		key.sk_strategy = key.sk_strategy < BTEqualStrategyNumber ? BTLessEqualStrategyNumber : BTGreaterEqualStrategyNumber;
	}
	/* the operators are strict */
	if ((key.sk_flags & ~SK_SEARCHARRAY) == SK_ISNULL)
		return 0;
	if (!OidIsValid(key.sk_subtype))
		key.sk_subtype = type;
	if (mtm_scale_of(key.sk_subtype) != scale && !promote(&key, type))
		return -1;
	if (key.sk_flags == 0 && key.sk_strategy != BTEqualStrategyNumber &&
		mtm_sorts_by_bytes(type, index->rd_opfamily[at], index->rd_indcollation[at]))
		scale = MTM_SCALE_PREFIX;
	column = column_of(index, at, scale);
	if (column == 0)
		return -1;
	if (key.sk_flags == (SK_ISNULL | SK_SEARCHNULL) || key.sk_flags == (SK_ISNULL | SK_SEARCHNOTNULL))
	{
		bool		null = (key.sk_flags & SK_SEARCHNULL) != 0;

		*result = palloc(sizeof(**result));
		**result = (struct box_interval) {column, null ? MTM_ORDINAL_NULL : 0, null ? MTM_ORDINAL_NULL : MTM_ORDINAL_MAX};
		return 1;
	}
	if ((key.sk_flags & ~SK_SEARCHARRAY) != 0 || key.sk_func.fn_oid >= FirstNormalObjectId)
		return -1;
	if (key.sk_flags & SK_SEARCHARRAY)
	{
		ArrayType  *array = DatumGetArrayTypeP(key.sk_argument);
		int16		len;
		bool		by_value;
		char		align;

		get_typlenbyvalalign(ARR_ELEMTYPE(array), &len, &by_value, &align);
		deconstruct_array(array, ARR_ELEMTYPE(array), len, by_value, align, &values, &nulls, &n_values);
	}
	*result = palloc_extended(n_values * sizeof(**result), MCXT_ALLOC_HUGE);
	for (int i = 0; i < n_values; i++)
	{
		if (nulls == NULL || !nulls[i])
			(*result)[n++] = mtm_interval_of(column, scale, key.sk_strategy, key.sk_subtype, values[i]);
	}
	return n;
}

/* The longest array gives one box for each element.  Other arrays count from their lowest to their highest. */
static void
note_keys(uint64 table, Relation index, ScanKey keys, int n_keys)
{
	struct box	box = {.table = table};
	struct box_interval *longest = NULL;
	int			n_longest = 0;

	for (int k = 0; k < n_keys; k++)
	{
		struct box_interval *intervals;
		struct box_interval hull;
		int			n = intervals_of(index, keys[k], &intervals);

		if (n < 0)
			continue;
		if (n == 0)
			return;
		hull = intervals[0];
		for (int i = 1; i < n; i++)
		{
			hull.low = Min(hull.low, intervals[i].low);
			hull.high = Max(hull.high, intervals[i].high);
		}
		if (!box_restrict(&box, hull))
			return;
		if (n > n_longest)
		{
			longest = intervals;
			n_longest = n;
		}
	}
	if (n_longest == 0)
		mtm_serial_note_read(&box);
	for (int i = 0; i < n_longest; i++)
	{
		struct box	part = box;

		CHECK_FOR_INTERRUPTS();
		if (box_restrict(&part, longest[i]))
			mtm_serial_note_read(&part);
	}
}

void
mtm_serial_note_btree_scan(uint64 table, Relation index, ScanKey keys, int n_keys)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "multimaster scan keys", ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);

	if (!mtm_holds_large_objects(index->rd_index->indrelid))
		note_keys(table, index, keys, n_keys);
	else
	{
		struct box	box = {.table = table};

		if (n_keys > 0 && keys->sk_attno == 1 && keys->sk_flags == 0 && keys->sk_strategy == BTEqualStrategyNumber)
			box = mtm_large_object_box(DatumGetObjectId(keys->sk_argument));
		mtm_serial_note_read(&box);
	}
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
}

struct box
mtm_index_entry_box(uint64 table, Relation index, const Datum *values, const bool *isnull)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "multimaster index entry", ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	struct box	box = {.table = table};

	for (int i = 0; i < IndexRelationGetNumberOfKeyAttributes(index); i++)
	{
		MtmScale	scale = mtm_scale_of(index->rd_opcintype[i]);
		uint64		column = isnull[i] ? 0 : column_of(index, i, scale);

		if (column != 0)
			(void) box_restrict(&box, mtm_interval_of(column, scale, BTEqualStrategyNumber, index->rd_opcintype[i], values[i]));
	}
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
	return box;
}
