/*-------------------------------------------------------------------------
 *
 * pack.c
 *		Converts a value to a form that is valid on every node.
 *
 * Arrays, composite values and ranges contain the OID of their type, so they are taken apart.
 * A part whose image is not known to be portable is converted and read back here, while an
 * error can still abort the transaction.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/detoast.h"
#include "access/toast_compression.h"
#include "access/transam.h"
#include "access/tupmacs.h"
#include "catalog/pg_collation.h"
#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "utils/array.h"
#include "utils/datum.h"
#include "utils/multirangetypes.h"
#include "utils/rangetypes.h"
#include "utils/typcache.h"

#include "base/compat/row.h"
#include "value_private.h"

typedef struct Packer
{
	StringInfo	out;
	bool		keep_compression;
	bool		only_structs;	/* see mtm_value_pack_structs() */
	Oid			inexact;		/* type of a part that does not read back */
} Packer;

static void pack(Packer *packer, Oid type, Datum value, bool isnull);

static void
put_part(StringInfo out, MtmPart part, const char *data, size_t len)
{
	pq_sendbyte(out, part);
	pq_sendint32(out, len);
	appendBinaryStringInfo(out, data, len);
}

static void
pack_image(StringInfo out, const MtmTypeLayout *layout, Datum value)
{
	const char *data = DatumGetPointer(value);
	Datum		image = 0;

	if (layout->byval)
	{
		store_att_byval(&image, value, layout->len);
		data = (const char *) &image;
	}
	if (layout->len > 0)
		put_part(out, MTM_PART_IMAGE, data, layout->len);
	else
		put_part(out, VARATT_IS_COMPRESSED(data) ? MTM_PART_COMPRESSED : MTM_PART_IMAGE,
				 VARDATA_ANY(data), VARSIZE_ANY_EXHDR(data));
}

static void
pack_name(StringInfo out, const MtmTypeLayout *layout, Datum value)
{
	char	   *name = OidOutputFunctionCall(layout->output, value);
	Oid			object = DatumGetObjectId(value);

	Assert(layout->byval ? layout->len == sizeof(Oid) : layout->len > 0);
	pq_sendbyte(out, MTM_PART_NAME);
	pq_sendint32(out, strlen(name) + 1 + layout->len);
	appendBinaryStringInfo(out, name, strlen(name) + 1);
	appendBinaryStringInfo(out, layout->byval ? (char *) &object : DatumGetPointer(value), layout->len);
}

/* The unused bits of a Datum depend on where it came from */
static bool
same_image(const MtmTypeLayout *layout, Datum a, Datum b)
{
	Datum		images[2] = {0};

	if (!layout->byval)
		return datum_image_eq(a, b, false, layout->len);
	store_att_byval(&images[0], a, layout->len);
	store_att_byval(&images[1], b, layout->len);
	return images[0] == images[1];
}

static bool
has_equality(Oid type)
{
	return OidIsValid(lookup_type_cache(type, TYPECACHE_EQ_OPR)->eq_opr);
}

bool
mtm_value_unequal(Oid type, Datum a, Datum b)
{
	MtmTypeLayout layout = mtm_type_layout(type);

	return !same_image(&layout, a, b) && has_equality(layout.base) &&
		!DatumGetBool(FunctionCall2Coll(&lookup_type_cache(layout.base, TYPECACHE_EQ_OPR_FINFO)->eq_opr_finfo,
										C_COLLATION_OID, a, b));
}

/*
 * Images can differ in padding or cached data.  The copy is then accepted if the type has an
 * equality operator or a send function, and none of its functions can tell the two apart.
 */
static bool
is_equivalent(const MtmTypeLayout *layout, Datum value, Datum copy, const char *text, const bytea *sent)
{
	return (sent != NULL || has_equality(layout->base)) &&
		!mtm_value_unequal(layout->base, value, copy) &&
		strcmp(text, OidOutputFunctionCall(layout->output, copy)) == 0 &&
		(sent == NULL ||
		 datum_image_eq(PointerGetDatum(sent), PointerGetDatum(OidSendFunctionCall(layout->send, copy)), false, -1));
}

static void
pack_text(Packer *packer, const MtmTypeLayout *layout, Datum value)
{
	char	   *text = OidOutputFunctionCall(layout->output, value);
	Datum		copy = layout->is_enum ? value : OidInputFunctionCall(layout->input, pstrdup(text), layout->ioparam, -1);

	if (!same_image(layout, value, copy))
	{
		bytea	   *sent = OidIsValid(layout->send) ? OidSendFunctionCall(layout->send, value) : NULL;

		if (!is_equivalent(layout, value, copy, text, sent))
			packer->inexact = layout->base;
	}
	put_part(packer->out, MTM_PART_TEXT, text, strlen(text));
}

static void
pack_array(Packer *packer, const MtmTypeLayout *layout, ArrayType *array)
{
	ArrayIterator elements = array_create_iterator(array, 0, NULL);
	Datum		element;
	bool		isnull;

	pq_sendbyte(packer->out, MTM_PART_ARRAY);
	pq_sendint32(packer->out, ARR_NDIM(array));
	for (int i = 0; i < ARR_NDIM(array); i++)
	{
		pq_sendint32(packer->out, ARR_DIMS(array)[i]);
		pq_sendint32(packer->out, ARR_LBOUND(array)[i]);
	}
	while (array_iterate(elements, &element, &isnull))
		pack(packer, layout->inner, element, isnull);
	array_free_iterator(elements);
}

static void
pack_row(Packer *packer, const MtmTypeLayout *layout, HeapTupleHeader header)
{
	TupleDesc	desc = lookup_rowtype_tupdesc(layout->base, -1);
	HeapTupleData tuple = {.t_len = HeapTupleHeaderGetDatumLength(header),.t_data = header};
	Datum	   *values = palloc(sizeof(Datum) * desc->natts);
	bool	   *nulls = palloc(sizeof(bool) * desc->natts);
	int			count = 0;

	heap_deform_tuple(&tuple, desc, values, nulls);
	for (int i = 0; i < desc->natts; i++)
		count += !TupleDescAttr(desc, i)->attisdropped;
	pq_sendbyte(packer->out, MTM_PART_ROW);
	pq_sendint32(packer->out, count);
	for (int i = 0; i < desc->natts; i++)
	{
		if (!TupleDescAttr(desc, i)->attisdropped)
			pack(packer, TupleDescAttr(desc, i)->atttypid, values[i], nulls[i]);
	}
	ReleaseTupleDesc(desc);
	pfree(values);
	pfree(nulls);
}

static void
pack_range(Packer *packer, const MtmTypeLayout *layout, const RangeType *range)
{
	char		flags = range_get_flags(range);
	RangeBound	lower;
	RangeBound	upper;
	bool		empty;

	range_deserialize(lookup_type_cache(layout->base, TYPECACHE_RANGE_INFO), range, &lower, &upper, &empty);
	pq_sendbyte(packer->out, MTM_PART_RANGE);
	pq_sendbyte(packer->out, flags);
	if (RANGE_HAS_LBOUND(flags))
		pack(packer, layout->inner, lower.val, false);
	if (RANGE_HAS_UBOUND(flags))
		pack(packer, layout->inner, upper.val, false);
}

static void
pack_multirange(Packer *packer, const MtmTypeLayout *layout, const MultirangeType *multirange)
{
	RangeType **ranges;
	int32		count;

	multirange_deserialize(lookup_type_cache(layout->inner, TYPECACHE_RANGE_INFO), multirange, &count, &ranges);
	pq_sendbyte(packer->out, MTM_PART_MULTIRANGE);
	pq_sendint32(packer->out, count);
	for (int i = 0; i < count; i++)
		pack(packer, layout->inner, PointerGetDatum(ranges[i]), false);
}

/* A compressed value must arrive compressed, because it may fit into an index only that way */
static Datum
detoast(Packer *packer, const MtmTypeLayout *layout, Datum value)
{
	struct varlena *v = (struct varlena *) DatumGetPointer(value);

	if (VARATT_IS_EXTERNAL(v))
		v = detoast_external_attr(v);
	if (!VARATT_IS_COMPRESSED(v) || (packer->keep_compression && layout->part == MTM_PART_IMAGE))
		return PointerGetDatum(v);
	if (packer->keep_compression)
	{
		pq_sendbyte(packer->out, MTM_PART_COMPRESS);
		pq_sendbyte(packer->out, toast_get_compression_id(v) == TOAST_LZ4_COMPRESSION_ID ?
					TOAST_LZ4_COMPRESSION : TOAST_PGLZ_COMPRESSION);
	}
	return PointerGetDatum(detoast_attr(v));
}

static bool
may_contain_struct(const MtmTypeLayout *layout)
{
	if (layout->base < FirstNormalObjectId || layout->part == MTM_PART_TEXT)
		return false;
	return layout->part != MTM_PART_IMAGE || (layout->len > 0 && !layout->byval);
}

static void
pack(Packer *packer, Oid type, Datum value, bool isnull)
{
	MtmTypeLayout layout;

	check_stack_depth();
	if (isnull)
	{
		pq_sendbyte(packer->out, MTM_PART_NULL);
		return;
	}
	layout = mtm_type_layout(type);
	if (packer->only_structs && !may_contain_struct(&layout))
		return;
	if (layout.len == -1)
		value = detoast(packer, &layout, value);
	switch (layout.part)
	{
		case MTM_PART_IMAGE:
			pack_image(packer->out, &layout, value);
			break;
		case MTM_PART_NAME:
			pack_name(packer->out, &layout, value);
			break;
		case MTM_PART_ARRAY:
			pack_array(packer, &layout, DatumGetArrayTypeP(value));
			break;
		case MTM_PART_ROW:
			pack_row(packer, &layout, mtm_datum_row(value));
			break;
		case MTM_PART_RANGE:
			pack_range(packer, &layout, DatumGetRangeTypeP(value));
			break;
		case MTM_PART_MULTIRANGE:
			pack_multirange(packer, &layout, DatumGetMultirangeTypeP(value));
			break;
		default:
			Assert(layout.part == MTM_PART_TEXT);
			pack_text(packer, &layout, value);
			break;
	}
}

Oid
mtm_value_pack(StringInfo out, Oid type, Datum value)
{
	Packer		packer = {.out = out,.keep_compression = true};

	pack(&packer, type, value, false);
	return packer.inexact;
}

void
mtm_value_pack_structs(StringInfo out, Oid type, Datum value)
{
	Packer		packer = {.out = out,.only_structs = true};

	pack(&packer, type, value, false);
}

bool
mtm_value_identical(Oid type, Datum a, Datum b)
{
	StringInfoData both;
	Packer		packer = {.out = &both};
	int			len;
	bool		identical;

	initStringInfo(&both);
	pack(&packer, type, a, false);
	len = both.len;
	pack(&packer, type, b, false);
	identical = both.len - len == len && memcmp(both.data, both.data + len, len) == 0;
	pfree(both.data);
	return identical;
}
