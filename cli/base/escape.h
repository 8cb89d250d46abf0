/*-------------------------------------------------------------------------
 *
 * escape.h
 *		Printing names and values that can contain any bytes.
 *
 *-------------------------------------------------------------------------
 */
#ifndef ESCAPE_H
#define ESCAPE_H

#include "table.h"

/* One line of valid UTF-8 that a terminal does not interpret */
extern const char *printable(const char *text);
/* The same, but keeps tabs and line breaks.  May return its argument. */
extern const char *printable_lines(const char *text);

/* For a cell of JSON or TSV output; NULL stays NULL */
extern struct cell cell_escaped(const char *text, enum table_format format);
extern struct cell cell_escaped_json(const char *json);

#endif							/* ESCAPE_H */
