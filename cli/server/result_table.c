/*-------------------------------------------------------------------------
 *
 * result_table.c
 *		Converts a query result to a table for printing.
 *
 */
#include "result_table.h"

#include <string.h>

#include "../base/text.h"
#include "connection.h"

/* OIDs of built-in types, which never change (see pg_type.dat) */
enum
{
	OID_BOOL = 16,
	OID_INT8 = 20,
	OID_INT2 = 21,
	OID_INT4 = 23,
	OID_FLOAT4 = 700,
	OID_FLOAT8 = 701,
	OID_INT4_ARRAY = 1007,
	OID_INT8_ARRAY = 1016,
	OID_NUMERIC = 1700
};

static struct cell
result_cell(const PGresult *result, int row, int column)
{
	const char *value = PQgetvalue(result, row, column);
	char	   *array;

	if (PQgetisnull(result, row, column))
		return (struct cell) {CELL_NULL, NULL};
	switch (PQftype(result, column))
	{
		case OID_BOOL:
			return cell_bool(value[0] == 't');
		case OID_INT2:
		case OID_INT4:
		case OID_INT8:
		case OID_NUMERIC:
		case OID_FLOAT4:
		case OID_FLOAT8:
			/* JSON has no numbers for NaN and Infinity, so they are printed as text. */
			if (strspn(value, "-+.eE0123456789") == strlen(value))
				return cell_raw(text_copy(value));
			return cell_text(text_copy(value));
		case OID_INT4_ARRAY:
		case OID_INT8_ARRAY:
			array = text_copy(value);
			if (array[0] != '{')
				return cell_text(array);
			array[0] = '[';
			array[strlen(array) - 1] = ']';
			return cell_raw(array);
		default:
			if (strcmp(PQfname(result, column), "conninfo") == 0)
				return cell_text(conninfo_without_password(value));
			return cell_text(text_copy(value));
	}
}

struct table *
result_table(const PGresult *result)
{
	int			ncolumns = PQnfields(result);
	const char **names = text_alloc(sizeof(char *) * (size_t) ncolumns);
	struct table *t;

	for (int c = 0; c < ncolumns; c++)
		names[c] = text_copy(PQfname(result, c));
	t = table_new(ncolumns, names);
	for (int r = 0; r < PQntuples(result); r++)
	{
		struct cell *row = table_row(t);

		for (int c = 0; c < ncolumns; c++)
			row[c] = result_cell(result, r, c);
	}
	return t;
}
