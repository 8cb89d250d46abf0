/*-------------------------------------------------------------------------
 *
 * row.h
 *		The row of a composite value.  Newer minor releases have a function for
 *		it, older ones only a macro; the library runs on both, whichever it was
 *		built with.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_ROW_H
#define MTM_COMPAT_ROW_H

#include "access/htup_details.h"
#include "fmgr.h"

#ifndef DatumGetHeapTupleHeader
#pragma weak DatumGetHeapTupleHeader
#endif

static inline HeapTupleHeader
mtm_datum_row(Datum value)
{
#ifndef DatumGetHeapTupleHeader
	if (DatumGetHeapTupleHeader == NULL)
		return (HeapTupleHeader) PG_DETOAST_DATUM(value);
#endif
	return DatumGetHeapTupleHeader(value);
}

/* whoever called it directly would crash on an older server */
#ifndef DatumGetHeapTupleHeader
#pragma GCC poison DatumGetHeapTupleHeader
#endif

#endif							/* MTM_COMPAT_ROW_H */
