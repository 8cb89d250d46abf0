/*-------------------------------------------------------------------------
 *
 * row.h
 *		Rows that SQL functions return, filled in by the names of their columns.
 *
 * What is not set is NULL.  A column that the installed version of the SQL objects
 * does not have is left out: the library may be newer.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_ROW_H
#define MTM_ROW_H

#include "postgres.h"

#include "access/tupdesc.h"
#include "fmgr.h"

typedef struct MtmRow
{
	FunctionCallInfo fcinfo;
	TupleDesc	desc;
	Datum	   *values;
	bool	   *nulls;
} MtmRow;

/* For a function that returns one row */
extern void mtm_row_begin(MtmRow *row, FunctionCallInfo fcinfo);
extern Datum mtm_row_result(const MtmRow *row);
/* For one that returns a set; after each mtm_rows_add() the row is empty */
extern void mtm_rows_begin(MtmRow *row, FunctionCallInfo fcinfo);
extern void mtm_rows_add(MtmRow *row);

extern void mtm_row_set(MtmRow *row, const char *column, Datum value);
extern void mtm_row_text(MtmRow *row, const char *column, const char *value);
extern void mtm_row_bool(MtmRow *row, const char *column, bool value);
extern void mtm_row_int(MtmRow *row, const char *column, int32 value);
extern void mtm_row_bigint(MtmRow *row, const char *column, int64 value);
extern void mtm_row_double(MtmRow *row, const char *column, double value);
extern void mtm_row_interval(MtmRow *row, const char *column, int64 us);
extern void mtm_row_ints(MtmRow *row, const char *column, const int *values, int n);

/* "5678 kB" or "12 MB", for texts */
extern const char *mtm_size_text(uint64 bytes);

#endif							/* MTM_ROW_H */
