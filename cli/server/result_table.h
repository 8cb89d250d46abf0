/*-------------------------------------------------------------------------
 *
 * result_table.h
 *		Converts a query result to a table for printing.
 *
 */
#ifndef RESULT_TABLE_H
#define RESULT_TABLE_H

#include <libpq-fe.h>

#include "../base/table.h"

/*
 * Returns a table with the result's column names and rows.  Passwords are removed from a column named
 * "conninfo".
 */
extern struct table *result_table(const PGresult *result);

#endif							/* RESULT_TABLE_H */
