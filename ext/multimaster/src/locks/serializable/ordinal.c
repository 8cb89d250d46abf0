/*-------------------------------------------------------------------------
 *
 * ordinal.c
 *		Maps values to 64-bit numbers that are the same on every node.
 *
 * Equal values have equal ordinals.  On the ordered scales, a greater value never has a smaller
 * ordinal.  This holds for the built-in B-tree operator families with a deterministic collation,
 * and for the types listed here.  Conditions on anything else are ignored.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <math.h>

#include "catalog/pg_collation.h"
#include "catalog/pg_opfamily.h"
#include "catalog/pg_type.h"
#include "common/hashfn.h"
#include "port/pg_bswap.h"
#include "utils/builtins.h"
#include "utils/uuid.h"

#include "serial_private.h"

#define SIGN_BIT	(UINT64CONST(1) << 63)

MtmScale
mtm_scale_of(Oid type)
{
	switch (type)
	{
		case BOOLOID:
		case INT2OID:
		case INT4OID:
		case INT8OID:
		case MONEYOID:
		case TIMEOID:
			return MTM_SCALE_INTEGER;
		case DATEOID:
			return MTM_SCALE_DATE;
		case TIMESTAMPOID:
			return MTM_SCALE_TIMESTAMP;
		case TIMESTAMPTZOID:
			return MTM_SCALE_TIMESTAMPTZ;
		case FLOAT4OID:
		case FLOAT8OID:
			return MTM_SCALE_FLOAT;
		case NUMERICOID:
			return MTM_SCALE_NUMERIC;
		case BYTEAOID:
		case TEXTOID:
		case VARCHAROID:
			return MTM_SCALE_BYTES;
		case BPCHAROID:
			return MTM_SCALE_BPCHAR;
		case UUIDOID:
			return MTM_SCALE_UUID;
		case ANYENUMOID:
			return MTM_SCALE_ENUM;
		default:
			return MTM_SCALE_NONE;
	}
}

bool
mtm_sorts_by_bytes(Oid type, Oid family, Oid collation)
{
	return type == UUIDOID || type == BYTEAOID ||
		(type == TEXTOID && (family == TEXT_PATTERN_BTREE_FAM_OID || collation == C_COLLATION_OID));
}

uint64
mtm_column_id(const char *name, MtmScale scale)
{
	return hash_bytes_extended((const unsigned char *) name, strlen(name), scale);
}

static uint64
of_integer(int64 value)
{
	return (uint64) value ^ SIGN_BIT;
}

static uint64
of_double(double value)
{
	uint64		bits;

	if (isnan(value))
		return MTM_ORDINAL_MAX;
	/* also negative zero */
	if (value == 0)
		return SIGN_BIT;
	memcpy(&bits, &value, sizeof(bits));
	return (bits & SIGN_BIT) ? ~bits : bits | SIGN_BIT;
}

static uint64
of_bytes(const char *bytes, int len)
{
	return hash_bytes_extended((const unsigned char *) bytes, len, 0);
}

static uint64
ordinal_of(Oid type, Datum value)
{
	struct varlena *string;
	const char *label;

	switch (type)
	{
		case BOOLOID:
			return of_integer(DatumGetBool(value));
		case INT2OID:
			return of_integer(DatumGetInt16(value));
		case INT4OID:
		case DATEOID:
			return of_integer(DatumGetInt32(value));
		case INT8OID:
		case MONEYOID:
		case TIMEOID:
		case TIMESTAMPOID:
		case TIMESTAMPTZOID:
			return of_integer(DatumGetInt64(value));
		case FLOAT4OID:
			return of_double(DatumGetFloat4(value));
		case FLOAT8OID:
			return of_double(DatumGetFloat8(value));
		case NUMERICOID:
			return of_double(DatumGetFloat8(DirectFunctionCall1(numeric_float8_no_overflow, value)));
		case UUIDOID:
			return of_bytes(DatumGetPointer(value), UUID_LEN);
		case ANYENUMOID:
			label = DatumGetCString(DirectFunctionCall1(enum_out, value));
			return of_bytes(label, strlen(label));
		case BPCHAROID:
			string = PG_DETOAST_DATUM_PACKED(value);
			return of_bytes(VARDATA_ANY(string), bpchartruelen(VARDATA_ANY(string), VARSIZE_ANY_EXHDR(string)));
		default:
			Assert(mtm_scale_of(type) == MTM_SCALE_BYTES);
			string = PG_DETOAST_DATUM_PACKED(value);
			return of_bytes(VARDATA_ANY(string), VARSIZE_ANY_EXHDR(string));
	}
}

static uint64
prefix_of(Oid type, Datum value)
{
	uint64		prefix = 0;

	if (type == UUIDOID)
		memcpy(&prefix, DatumGetPointer(value), sizeof(prefix));
	else
	{
		struct varlena *string = PG_DETOAST_DATUM_PACKED(value);

		memcpy(&prefix, VARDATA_ANY(string), Min(VARSIZE_ANY_EXHDR(string), sizeof(prefix)));
	}
	return pg_ntoh64(prefix);
}

struct box_interval
mtm_interval_of(uint64 column, MtmScale scale, StrategyNumber strategy, Oid type, Datum value)
{
	struct box_interval result = {column, 0, MTM_ORDINAL_MAX};
	uint64		ordinal;
	bool		exclusive;

	if (strategy != BTEqualStrategyNumber && scale >= MTM_SCALE_BYTES)
		return result;
	ordinal = scale == MTM_SCALE_PREFIX ? prefix_of(type, value) : ordinal_of(type, value);
	ordinal = Min(ordinal, MTM_ORDINAL_MAX);
	/* the bound itself can only be left out if no other value has its ordinal */
	exclusive = (strategy == BTLessStrategyNumber || strategy == BTGreaterStrategyNumber) &&
		scale != MTM_SCALE_NUMERIC && scale != MTM_SCALE_PREFIX && ordinal > 0 && ordinal < MTM_ORDINAL_MAX;
	if (strategy >= BTEqualStrategyNumber)
		result.low = ordinal + exclusive;
	if (strategy <= BTEqualStrategyNumber)
		result.high = ordinal - exclusive;
	return result;
}
