/*-------------------------------------------------------------------------
 *
 * checksum.c
 *		The checksum of the old row that is sent with an UPDATE or DELETE.
 *
 * An UPDATE sends the whole new row, so a damaged value on the origin replaces the good copies,
 * and no later comparison can find that.  The checksum lets the other nodes notice.  Its
 * definition is part of the format of log entries.
 *
 * C1. Equal values have equal checksums on all nodes, however they are stored, and whatever
 *	   the OIDs and the session's settings are.
 * C2. A value that is replicated in binary is identical everywhere, so its bytes are hashed.
 * C3. A value that is replicated as text is taken apart.  Only those parts are hashed that
 *	   are known to survive output and input unchanged.  Any other part counts as "not null".
 * C4. A DELETE spreads no value, and must not become as expensive as reading what it
 *	   deletes.  Of its long values only the length counts.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <math.h>

#include "access/detoast.h"
#include "access/transam.h"
#include "catalog/pg_enum.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "utils/array.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/multirangetypes.h"
#include "utils/syscache.h"
#include "utils/typcache.h"

#include "core/base/crc32c.h"
#include "base/compat/row.h"
#include "capture.h"

/* C4 */
#define LONG_VALUE_BYTES	2000

bool		mtm_row_checksums;

static uint64 hash_part(Oid type, Datum value);

/* Every input bit affects every output bit */
static inline uint64
combine(uint64 seed, uint64 value)
{
	uint64		h = value + (seed + 1) * UINT64CONST(0x9e3779b97f4a7c15);

	h = (h ^ (h >> 30)) * UINT64CONST(0xbf58476d1ce4e5b9);
	h = (h ^ (h >> 27)) * UINT64CONST(0x94d049bb133111eb);
	return h ^ (h >> 31);
}

static inline uint64
hash_data(const void *data, size_t len)
{
	return (uint64) len << 32 | crc32c(0, data, len);
}

static inline uint64
hash_image(Oid type, int typlen, bool byval, Datum value)
{
	struct varlena *plain;
	uint64		hash;

	/* NaN has many bit patterns */
	if ((type == FLOAT4OID && isnan(DatumGetFloat4(value))) || (type == FLOAT8OID && isnan(DatumGetFloat8(value))))
		return PG_UINT64_MAX;
	if (byval && typlen > 0)
		return (uint64) value & (PG_UINT64_MAX >> (64 - 8 * typlen));
	if (typlen > 0)
		return hash_data(DatumGetPointer(value), typlen);
	plain = PG_DETOAST_DATUM_PACKED(value);
	hash = hash_data(VARDATA_ANY(plain), VARSIZE_ANY_EXHDR(plain));
	if ((Pointer) plain != DatumGetPointer(value))
		pfree(plain);
	return hash;
}

static uint64
hash_enum(Datum value)
{
	HeapTuple	tuple = SearchSysCache1(ENUMOID, value);
	const char *label;
	uint64		hash;

	if (!HeapTupleIsValid(tuple))
		return 0;
	label = NameStr(((Form_pg_enum) GETSTRUCT(tuple))->enumlabel);
	hash = hash_data(label, strlen(label));
	ReleaseSysCache(tuple);
	return hash;
}

static uint64
hash_elements(ArrayType *array)
{
	ArrayIterator it = array_create_iterator(array, 0, NULL);
	uint64		shape = hash_data(ARR_DIMS(array), 2 * sizeof(int) * ARR_NDIM(array));	/* with lower bounds */
	uint64		hash = 0;
	Datum		value;
	bool		isnull;

	/* an empty array loses its shape in text */
	while (array_iterate(it, &value, &isnull))
		hash = combine(hash, isnull ? shape : combine(shape, hash_part(ARR_ELEMTYPE(array), value)));
	array_free_iterator(it);
	return hash;
}

static uint64
hash_fields(Oid type, HeapTupleHeader record)
{
	TupleDesc	desc = lookup_rowtype_tupdesc(type, -1);
	HeapTupleData tuple = {.t_len = HeapTupleHeaderGetDatumLength(record),.t_data = record};
	uint64		hash = 0;
	int			position = 0;

	for (int i = 0; i < desc->natts; i++)
	{
		bool		isnull;
		Datum		value;

		if (TupleDescAttr(desc, i)->attisdropped)
			continue;
		value = heap_getattr(&tuple, i + 1, desc, &isnull);
		if (!isnull)
			hash += combine(position, hash_part(TupleDescAttr(desc, i)->atttypid, value));
		position++;
	}
	ReleaseTupleDesc(desc);
	return hash;
}

static uint64
hash_bounds(RangeType *range)
{
	TypeCacheEntry *type = lookup_type_cache(RangeTypeGetOid(range), TYPECACHE_RANGE_INFO);
	RangeBound	bound[2];
	bool		empty;
	uint64		hash = 0;

	range_deserialize(type, range, &bound[0], &bound[1], &empty);
	for (int i = 0; i < 2 && !empty; i++)
		hash = combine(hash, bound[i].infinite ? 0 :
					   combine(bound[i].inclusive, hash_part(type->rngelemtype->type_id, bound[i].val)));
	return hash;
}

static uint64
hash_ranges(MultirangeType *ranges)
{
	TypeCacheEntry *type = lookup_type_cache(MultirangeTypeGetOid(ranges), TYPECACHE_MULTIRANGE_INFO);
	uint64		hash = 0;

	for (int i = 0; i < (int) ranges->rangeCount; i++)
		hash = combine(hash, hash_bounds(multirange_get_range(type->rngtype, ranges, i)));
	return hash;
}

/* C3: the text of the listed types is canonical, and depends on no setting */
static uint64
hash_extension_value(Oid type, Datum value)
{
	static const char *const known[] = {"citextout", "hstore_out", "ltree_out", "vector_out", "geometry_out", "geography_out"};
	Oid			output;
	bool		is_varlena;
	const char *name;

	getTypeOutputInfo(type, &output, &is_varlena);
	name = get_func_name(output);
	for (size_t i = 0; name != NULL && i < lengthof(known); i++)
	{
		if (strcmp(name, known[i]) == 0)
		{
			const char *text = OidOutputFunctionCall(output, value);

			return hash_data(text, strlen(text));
		}
	}
	return 0;
}

/* C3, for built-in base types */
static bool
image_survives_text(Oid type)
{
	switch (type)
	{
		case BITOID:
		case BPCHAROID:
		case BYTEAOID:
		case CIDROID:
		case INETOID:
		case INTERVALOID:
		case JSONBOID:
		case JSONOID:
		case MACADDR8OID:
		case MACADDROID:
		case NUMERICOID:
		case TEXTOID:
		case TIMETZOID:
		case UUIDOID:
		case VARBITOID:
		case VARCHAROID:
			return true;
		default:
			return mtm_type_format(type) == MTM_FORMAT_BYVAL;
	}
}

/* C3 */
static uint64
hash_part(Oid type, Datum value)
{
	TypeCacheEntry *entry = lookup_type_cache(type, TYPECACHE_DOMAIN_BASE_INFO);

	check_stack_depth();
	switch (entry->typtype)
	{
		case TYPTYPE_DOMAIN:
			return hash_part(entry->domainBaseType, value);
		case TYPTYPE_ENUM:
			return hash_enum(value);
		case TYPTYPE_COMPOSITE:
			return hash_fields(type, mtm_datum_row(value));
		case TYPTYPE_RANGE:
			return hash_bounds(DatumGetRangeTypeP(value));
		case TYPTYPE_MULTIRANGE:
			return hash_ranges(DatumGetMultirangeTypeP(value));
		default:
			break;
	}
	if (OidIsValid(entry->typelem) && type_is_array(type))
		return hash_elements(DatumGetArrayTypeP(value));
	if (type >= FirstNormalObjectId)
		return hash_extension_value(type, value);
	return image_survives_text(type) ? hash_image(type, entry->typlen, entry->typbyval, value) : 0;
}

uint32
mtm_checksum_column(int position, Form_pg_attribute att, Datum value, bool deleted)
{
	MtmFormat	format = mtm_type_format(att->atttypid);
	uint64		hash;

	/* C4; the length of what is replicated as text may differ between nodes */
	if (format == MTM_FORMAT_TEXT || format == MTM_FORMAT_TEXT_SETTINGS)
		hash = deleted && att->attlen == -1 ? 0 : hash_part(att->atttypid, value);
	else if (deleted && att->attlen == -1 && toast_raw_datum_size(value) > VARHDRSZ + LONG_VALUE_BYTES)
		hash = toast_raw_datum_size(value);
	else
		hash = hash_image(att->atttypid, att->attlen, att->attbyval, value);
	return (uint32) combine(position, hash);
}

void
mtm_checksum_init(void)
{
	DefineCustomBoolVariable("multimaster.row_checksums",
							 "Sends a checksum of the old row with each UPDATE and DELETE.",
							 "A node whose row differs saves it in mtm.differences before it is overwritten.",
							 &mtm_row_checksums,
							 true, PGC_SUSET, 0, NULL, NULL, NULL);
}
