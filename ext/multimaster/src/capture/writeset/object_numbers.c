/*-------------------------------------------------------------------------
 *
 * object_numbers.c
 *		A composite value as text, with numbers in place of objects' names.
 *
 * The input function of a composite type fails if that of one column does; so this
 * is what a node reads that does not know one of the names (value_format.c).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/typcache.h"

#include "base/compat/row.h"
#include "capture.h"

static char *
array_text(Datum value, Oid element)
{
	ArrayType  *array = DatumGetArrayTypeP(value);
	int16		typlen;
	bool		typbyval;
	char		typalign;
	Datum	   *items;
	bool	   *nulls;
	int			n;

	get_typlenbyvalalign(element, &typlen, &typbyval, &typalign);
	deconstruct_array(array, element, typlen, typbyval, typalign, &items, &nulls, &n);
	for (int i = 0; i < n; i++)
	{
		if (!nulls[i])
			items[i] = CStringGetTextDatum(mtm_text_with_numbers(element, items[i]));
	}
	array = construct_md_array(items, nulls, ARR_NDIM(array), ARR_DIMS(array), ARR_LBOUND(array),
							   TEXTOID, -1, false, TYPALIGN_INT);
	return OidOutputFunctionCall(F_ARRAY_OUT, PointerGetDatum(array));
}

static char *
record_text(Datum value)
{
	HeapTupleHeader header = mtm_datum_row(value);
	TupleDesc	desc = lookup_rowtype_tupdesc_copy(HeapTupleHeaderGetTypeId(header),
												   HeapTupleHeaderGetTypMod(header));
	HeapTupleData tuple = {.t_len = HeapTupleHeaderGetDatumLength(header),.t_data = header};
	StringInfoData out;
	const char *separator = "";

	initStringInfo(&out);
	appendStringInfoChar(&out, '(');
	for (int i = 0; i < desc->natts; i++)
	{
		Form_pg_attribute att = TupleDescAttr(desc, i);
		bool		isnull;
		Datum		field;

		if (att->attisdropped)
			continue;
		appendStringInfoString(&out, separator);
		separator = ",";
		field = heap_getattr(&tuple, i + 1, desc, &isnull);
		if (isnull)
			continue;
		appendStringInfoChar(&out, '"');
		for (char *p = mtm_text_with_numbers(att->atttypid, field); *p != '\0'; p++)
		{
			if (*p == '"' || *p == '\\')
				appendStringInfoChar(&out, *p);
			appendStringInfoChar(&out, *p);
		}
		appendStringInfoChar(&out, '"');
	}
	appendStringInfoChar(&out, ')');
	return out.data;
}

char *
mtm_text_with_numbers(Oid type, Datum value)
{
	Oid			base = getBaseType(type);
	Oid			element = get_element_type(base);
	Oid			output;
	bool		varlena;

	check_stack_depth();
	if (mtm_type_names_objects(base))
	{
		if (OidIsValid(element))
			return array_text(value, element);
		if (get_typtype(base) == TYPTYPE_COMPOSITE)
			return record_text(value);
		if (get_typlen(base) == sizeof(Oid))
			return psprintf("%u", DatumGetObjectId(value));
	}
	getTypeOutputInfo(type, &output, &varlena);
	return OidOutputFunctionCall(output, value);
}
