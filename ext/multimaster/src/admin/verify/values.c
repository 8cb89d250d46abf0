/*-------------------------------------------------------------------------
 *
 * values.c
 *		Hashes and text of column values, independent of how a node stores them.
 *
 * The types' own hash functions will not do: they give equal hashes to 5 and -5 as
 * numeric, for example.  Built-in types are hashed by their decompressed image, and
 * types whose image may contain OIDs by their text, and by the parts that it rounds.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/transam.h"
#include "catalog/pg_type.h"
#include "common/hashfn.h"
#include "executor/executor.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/typcache.h"

#include "base/compat/row.h"
#include "capture/values/value.h"
#include "scan.h"

#define DISPLAY_BYTES	200

/* These surround a name in the text of a reg* value, an aclitem or a range */
#define NAME_DELIMITERS "=/,()[]{}"

static void append_portable(StringInfo out, Oid type, Datum value, bool isnull);

/*
 * A reference to a dropped object is printed as its OID, which differs between nodes.
 * A temporary object exists on one node only.  All of these count as equal.
 */
static void
append_names(StringInfo out, const char *names)
{
	if (strncmp(names, "pg_temp_", strlen("pg_temp_")) == 0)
		names = "0";
	while (*names != '\0')
	{
		size_t		len = Max(strcspn(names, NAME_DELIMITERS), 1);

		if (strspn(names, "0123456789") == len)
			appendStringInfoChar(out, '0');
		else
			appendBinaryStringInfo(out, names, len);
		names += len;
	}
}

static void
append_array(StringInfo out, ArrayType *array)
{
	ArrayIterator iterator = array_create_iterator(array, 0, NULL);
	Datum		value;
	bool		isnull;

	for (int i = 0; i < ARR_NDIM(array); i++)
		appendStringInfo(out, "[%d+%d]", ARR_LBOUND(array)[i], ARR_DIMS(array)[i]);
	while (array_iterate(iterator, &value, &isnull))
		append_portable(out, ARR_ELEMTYPE(array), value, isnull);
}

static void
append_composite(StringInfo out, Oid type, HeapTupleHeader tuple)
{
	TupleDesc	desc = lookup_rowtype_tupdesc(type, -1);

	for (int i = 0; i < desc->natts; i++)
	{
		bool		isnull;
		Datum		value;

		if (TupleDescAttr(desc, i)->attisdropped)
			continue;
		value = GetAttributeByNum(tuple, i + 1, &isnull);
		append_portable(out, TupleDescAttr(desc, i)->atttypid, value, isnull);
	}
	ReleaseTupleDesc(desc);
}

/* Takes the value apart, so that append_names() does not hide a difference in an ordinary number */
static void
append_portable(StringInfo out, Oid type, Datum value, bool isnull)
{
	int			start = out->len;
	Oid			output;
	bool		is_varlena;

	check_stack_depth();
	if (isnull)
	{
		appendStringInfoString(out, ":null;");
		return;
	}
	type = getBaseType(type);
	getTypeOutputInfo(type, &output, &is_varlena);
	if (!mtm_type_names_objects(type))
		appendStringInfoString(out, OidOutputFunctionCall(output, value));
	else if (type_is_array(type))
		append_array(out, DatumGetArrayTypeP(value));
	else if (get_typtype(type) == TYPTYPE_COMPOSITE)
		append_composite(out, type, mtm_datum_row(value));
	else
		append_names(out, OidOutputFunctionCall(output, value));
	appendStringInfo(out, ":%d;", out->len - start);
}

static inline uint64
hash_more(uint64 hash, const void *data, int len)
{
	return hash_bytes_extended(data, len, hash);
}

static uint64
hash_text(uint64 hash, MtmScanColumn *column, Datum value)
{
	StringInfoData portable;
	char	   *string;

	/* keys are passed between the nodes as text, so nothing else may distinguish them */
	if (!column->binary && column->key_position == 0 && !column->att->attbyval && column->att->atttypid >= FirstNormalObjectId)
	{
		initStringInfo(&portable);
		mtm_value_pack_structs(&portable, column->att->atttypid, value);
		hash = hash_more(hash, portable.data, portable.len);
	}
	if (column->names_objects)
	{
		initStringInfo(&portable);
		append_portable(&portable, column->att->atttypid, value, false);
		string = portable.data;
	}
	else
		string = OutputFunctionCall(&column->output, value);
	return hash_more(hash, string, strlen(string));
}

static inline uint64
hash_image(uint64 hash, Form_pg_attribute att, Datum value)
{
	struct varlena *plain;

	if (att->attbyval)
	{
		Datum		image;

		store_att_byval(&image, value, att->attlen);
		return hash_more(hash, &image, att->attlen);
	}
	if (att->attlen > 0)
		return hash_more(hash, DatumGetPointer(value), att->attlen);
	plain = PG_DETOAST_DATUM_PACKED(value);
	return hash_more(hash, VARDATA_ANY(plain), VARSIZE_ANY_EXHDR(plain));
}

uint64
mtm_hash_column(MtmScanTable *table, MtmScanColumn *column, bool as_text, uint64 seed)
{
	int			i = column->att->attnum - 1;

	Assert(i < table->row->tts_nvalid);
	if (table->row->tts_isnull[i])
		return hash_more(~seed, "", 0);
	if (as_text || !column->binary)
		return hash_text(seed, column, table->row->tts_values[i]);
	return hash_image(seed, column->att, table->row->tts_values[i]);
}

uint64
mtm_hash_columns(MtmScanTable *table, bool key, bool as_text, uint64 seed)
{
	for (int i = 0; i < table->n_columns; i++)
	{
		if ((table->columns[i].key_position > 0) == key)
			seed = mtm_hash_column(table, &table->columns[i], as_text, seed);
	}
	return seed;
}

/* A damaged value must not make the report unreadable for the client */
static char *
escape_invalid_bytes(const char *string, int len)
{
	const char *end = string + len;
	StringInfoData out;

	initStringInfo(&out);
	while (string < end)
	{
		int			valid = pg_encoding_verifymbstr(GetDatabaseEncoding(), string, end - string);

		appendBinaryStringInfo(&out, string, valid);
		string += valid;
		if (string < end)
			appendStringInfo(&out, "\\x%02x", (unsigned char) *string++);
	}
	return out.data;
}

char *
mtm_column_display(MtmScanTable *table, MtmScanColumn *column)
{
	int			i = column->att->attnum - 1;
	char	   *string;
	int			len;

	if (table->row->tts_isnull[i])
		return NULL;
	string = OutputFunctionCall(&column->output, table->row->tts_values[i]);
	len = strlen(string);
	if (!pg_verifymbstr(string, len, true))
	{
		string = escape_invalid_bytes(string, len);
		len = strlen(string);
	}
	if (column->key_position > 0 || len <= DISPLAY_BYTES)
		return string;
	return psprintf("%s... (%d bytes, hash %08x)", pnstrdup(string, pg_mbcliplen(string, len, DISPLAY_BYTES)),
					len, hash_bytes((unsigned char *) string, len));
}
