/*-------------------------------------------------------------------------
 *
 * unpack.c
 *		Rebuilds a packed value with this node's OIDs.
 *
 * The origin has accepted the value, so domain constraints, type modifiers and the canonical
 * functions of ranges are not applied again.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/toast_internals.h"
#include "access/tupmacs.h"
#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/multirangetypes.h"
#include "utils/typcache.h"

#include "base/compat/range.h"
#include "value_private.h"

typedef struct Unpacker
{
	StringInfoData in;
	MtmNameReader read_name;
} Unpacker;

static Datum unpack(Unpacker *unpacker, Oid type, bool *isnull);

static void
require(bool condition, Oid type)
{
	if (!condition)
		ereport(ERROR,
				(errcode(ERRCODE_DATATYPE_MISMATCH),
				 errmsg("replicated value does not match the definition of type %s on this node",
						format_type_be(type))));
}

/* A count of things that take at least one byte each */
static int
get_count(StringInfo in, Oid type)
{
	int			count = (int) pq_getmsgint(in, 4);

	require(count >= 0 && count <= in->len - in->cursor, type);
	return count;
}

static Datum
unpack_not_null(Unpacker *unpacker, Oid type)
{
	bool		isnull;
	Datum		value = unpack(unpacker, type, &isnull);

	require(!isnull, type);
	return value;
}

static Datum
unpack_scalar(Unpacker *unpacker, const MtmTypeLayout *layout, MtmPart part)
{
	int			len = get_count(&unpacker->in, layout->type);
	const char *data = pq_getmsgbytes(&unpacker->in, len);
	Datum		image;
	char	   *v;

	if (part == MTM_PART_NAME)
		return unpacker->read_name(layout->base, data, len);
	if (part == MTM_PART_TEXT)
		return OidInputFunctionCall(layout->input, pnstrdup(data, len), layout->ioparam, -1);
	require(!layout->is_enum, layout->type);
	if (layout->len != -1)
	{
		require(part == MTM_PART_IMAGE && len == layout->len, layout->type);
		v = memcpy(layout->byval ? (void *) &image : palloc(len), data, len);
		return fetch_att(v, layout->byval, len);
	}
	v = palloc(len + VARHDRSZ);
	if (part == MTM_PART_COMPRESSED)
	{
		require(len + VARHDRSZ >= (int) VARHDRSZ_COMPRESSED, layout->type);
		SET_VARSIZE_COMPRESSED(v, len + VARHDRSZ);
	}
	else
		SET_VARSIZE(v, len + VARHDRSZ);
	memcpy(VARDATA(v), data, len);
	return PointerGetDatum(v);
}

static Datum
unpack_array(Unpacker *unpacker, const MtmTypeLayout *layout)
{
	MtmTypeLayout element = mtm_type_layout(layout->inner);
	int			ndim = get_count(&unpacker->in, layout->type);
	int			dims[MAXDIM];
	int			lower[MAXDIM];
	int			count;
	Datum	   *values;
	bool	   *nulls;

	require(ndim <= MAXDIM, layout->type);
	for (int i = 0; i < ndim; i++)
	{
		dims[i] = (int) pq_getmsgint(&unpacker->in, 4);
		lower[i] = (int) pq_getmsgint(&unpacker->in, 4);
	}
	count = ArrayGetNItems(ndim, dims);
	require(count <= unpacker->in.len - unpacker->in.cursor, layout->type);
	values = palloc(sizeof(Datum) * count);
	nulls = palloc(sizeof(bool) * count);
	for (int i = 0; i < count; i++)
		values[i] = unpack(unpacker, layout->inner, &nulls[i]);
	return PointerGetDatum(construct_md_array(values, nulls, ndim, dims, lower,
											  layout->inner, element.len, element.byval, element.align));
}

static Datum
unpack_row(Unpacker *unpacker, const MtmTypeLayout *layout)
{
	TupleDesc	desc = lookup_rowtype_tupdesc(layout->base, -1);
	int			count = get_count(&unpacker->in, layout->type);
	Datum	   *values = palloc0(sizeof(Datum) * desc->natts);
	bool	   *nulls = palloc(sizeof(bool) * desc->natts);
	HeapTuple	tuple;
	Datum		row;

	for (int i = 0; i < desc->natts; i++)
	{
		nulls[i] = true;
		if (TupleDescAttr(desc, i)->attisdropped)
			continue;
		require(count > 0, layout->type);
		count--;
		values[i] = unpack(unpacker, TupleDescAttr(desc, i)->atttypid, &nulls[i]);
	}
	require(count == 0, layout->type);
	tuple = heap_form_tuple(desc, values, nulls);
	row = heap_copy_tuple_as_datum(tuple, desc);
	ReleaseTupleDesc(desc);
	heap_freetuple(tuple);
	pfree(values);
	pfree(nulls);
	return row;
}

static Datum
unpack_range(Unpacker *unpacker, const MtmTypeLayout *layout)
{
	int			flags = pq_getmsgbyte(&unpacker->in);
	RangeBound	lower = {.infinite = (flags & RANGE_LB_INF) != 0,.inclusive = (flags & RANGE_LB_INC) != 0,.lower = true};
	RangeBound	upper = {.infinite = (flags & RANGE_UB_INF) != 0,.inclusive = (flags & RANGE_UB_INC) != 0};

	if (RANGE_HAS_LBOUND(flags))
		lower.val = unpack_not_null(unpacker, layout->inner);
	if (RANGE_HAS_UBOUND(flags))
		upper.val = unpack_not_null(unpacker, layout->inner);
	return PointerGetDatum(mtm_range_serialize(lookup_type_cache(layout->base, TYPECACHE_RANGE_INFO),
											   &lower, &upper, (flags & RANGE_EMPTY) != 0));
}

static Datum
unpack_multirange(Unpacker *unpacker, const MtmTypeLayout *layout)
{
	int			count = get_count(&unpacker->in, layout->type);
	RangeType **ranges = palloc(sizeof(RangeType *) * count);

	for (int i = 0; i < count; i++)
		ranges[i] = DatumGetRangeTypeP(unpack_not_null(unpacker, layout->inner));
	return PointerGetDatum(make_multirange(layout->base, lookup_type_cache(layout->inner, TYPECACHE_RANGE_INFO),
										   count, ranges));
}

static Datum
unpack_and_compress(Unpacker *unpacker, const MtmTypeLayout *layout)
{
	char		method = (char) pq_getmsgbyte(&unpacker->in);
	Datum		value = unpack_not_null(unpacker, layout->type);
	Datum		compressed;

	require(layout->len == -1 && !VARATT_IS_COMPRESSED(DatumGetPointer(value)), layout->type);
	compressed = toast_compress_datum(value, method);
	return compressed != (Datum) 0 ? compressed : value;
}

static Datum
unpack(Unpacker *unpacker, Oid type, bool *isnull)
{
	MtmPart		part = pq_getmsgbyte(&unpacker->in);
	MtmTypeLayout layout;

	check_stack_depth();
	*isnull = part == MTM_PART_NULL;
	if (*isnull)
		return (Datum) 0;
	layout = mtm_type_layout(type);
	if (part == MTM_PART_COMPRESS)
		return unpack_and_compress(unpacker, &layout);

	/* the origin chooses between image and text */
	if (layout.part == MTM_PART_IMAGE || layout.part == MTM_PART_TEXT)
		require(part == MTM_PART_IMAGE || part == MTM_PART_COMPRESSED || part == MTM_PART_TEXT, type);
	else
		require(part == layout.part, type);
	switch (part)
	{
		case MTM_PART_ARRAY:
			return unpack_array(unpacker, &layout);
		case MTM_PART_ROW:
			return unpack_row(unpacker, &layout);
		case MTM_PART_RANGE:
			return unpack_range(unpacker, &layout);
		case MTM_PART_MULTIRANGE:
			return unpack_multirange(unpacker, &layout);
		default:
			return unpack_scalar(unpacker, &layout, part);
	}
}

Datum
mtm_value_unpack(Oid type, const char *data, uint32 len, MtmNameReader read_name)
{
	Unpacker	unpacker = {{.data = unconstify(char *, data),.len = (int) len}, read_name};
	Datum		value = unpack_not_null(&unpacker, type);

	require(unpacker.in.cursor == unpacker.in.len, type);
	return value;
}
