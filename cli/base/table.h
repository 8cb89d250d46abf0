/*-------------------------------------------------------------------------
 *
 * table.h
 *		Data for stdout: an aligned table, JSON, or tab-separated values.
 *
 *-------------------------------------------------------------------------
 */
#ifndef TABLE_H
#define TABLE_H

#include <stdbool.h>
#include <stdio.h>

#include "command.h"

enum table_format
{
	TABLE_ALIGNED,
	TABLE_JSON,
	TABLE_TSV
};

/* What a cell's text is in JSON */
enum cell_kind
{
	CELL_NULL,
	CELL_TEXT,					/* a string */
	CELL_RAW					/* a number, true, false, or an array of numbers */
};

struct cell
{
	enum cell_kind kind;
	const char *text;
};

struct table
{
	int			ncolumns;
	const char *const *columns;
	int			nrows;
	int			capacity;
	struct cell *cells;			/* nrows * ncolumns */
};

extern enum table_format table_format_of(const struct invocation *inv);
extern struct table *table_new(int ncolumns, const char *const *columns);
/* The cells of a new row, all CELL_NULL */
extern struct cell *table_row(struct table *t);
extern struct cell cell_text(const char *text);
extern struct cell cell_raw(const char *text);
extern struct cell cell_bool(bool value);
extern struct cell cell_int(int value);

extern void table_print(FILE *out, const struct table *t, enum table_format format);
extern void json_print_string(FILE *out, const char *s);
extern void json_rows(FILE *out, const struct table *t, int indent);

#endif							/* TABLE_H */
