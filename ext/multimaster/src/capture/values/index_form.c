/*-------------------------------------------------------------------------
 *
 * index_form.c
 *		Gives indexes the smallest form of a replicated value.
 *
 * An index does not compress a value that is compressed already, even if another method would
 * make it fit.  The origin may never have indexed the form that this node has stored: its update
 * may have been HOT, or may have assigned the same value in another form.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/detoast.h"
#include "access/heaptoast.h"
#include "access/toast_internals.h"
#include "catalog/pg_am.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "utils/lsyscache.h"

#include "value.h"

/* Can a B-tree entry contain the column's value?  An expression may return its argument. */
static bool
is_indexed(const ResultRelInfo *relinfo, AttrNumber attnum)
{
	Bitmapset  *arguments = NULL;
	ListCell   *lc;

	for (int i = 0; i < relinfo->ri_NumIndices; i++)
	{
		const IndexInfo *index = relinfo->ri_IndexRelationInfo[i];

		if (index->ii_Am != BTREE_AM_OID)
			continue;
		for (int k = 0; k < index->ii_NumIndexAttrs; k++)
		{
			if (index->ii_IndexAttrNumbers[k] == attnum)
				return true;
		}
		foreach(lc, index->ii_Expressions)
		{
			if (get_typlen(exprType(lfirst(lc))) == -1)
				pull_varattnos(lfirst(lc), 1, &arguments);
		}
	}
	return bms_is_member(attnum - FirstLowInvalidHeapAttributeNumber, arguments);
}

static Datum
smaller_form(Datum value, ToastCompressionId method)
{
	Datum		other;

#ifndef USE_LZ4
	if (method == TOAST_PGLZ_COMPRESSION_ID)
		return value;
#endif
	other = toast_compress_datum(PointerGetDatum(PG_DETOAST_DATUM(value)),
								 method == TOAST_PGLZ_COMPRESSION_ID ? TOAST_LZ4_COMPRESSION : TOAST_PGLZ_COMPRESSION);
	return other != (Datum) 0 && toast_datum_size(other) < toast_datum_size(value) ? other : value;
}

void
mtm_value_fit_indexes(const ResultRelInfo *relinfo, TupleTableSlot *slot, MemoryContext context)
{
	MemoryContext old = MemoryContextSwitchTo(context);

	slot_getallattrs(slot);
	for (int i = 0; i < slot->tts_nvalid; i++)
	{
		Datum		value = slot->tts_values[i];
		struct varlena *v = (struct varlena *) DatumGetPointer(value);
		ToastCompressionId method;
		Size		size;

		if (slot->tts_isnull[i] || TupleDescAttr(slot->tts_tupleDescriptor, i)->attlen != -1 ||
			!(VARATT_IS_COMPRESSED(v) || VARATT_IS_EXTERNAL_ONDISK(v)))
			continue;
		method = toast_get_compression_id(v);
		size = toast_datum_size(value);

		/* do not recompress large documents of which an expression only extracts a field */
		if (method != TOAST_INVALID_COMPRESSION_ID && size > TOAST_INDEX_TARGET && size <= 2 * BLCKSZ &&
			is_indexed(relinfo, i + 1))
			slot->tts_values[i] = smaller_form(value, method);
	}
	MemoryContextSwitchTo(old);
}
