/*-------------------------------------------------------------------------
 *
 * result_table.h
 *		What a server answered, as a table to print.
 *
 *-------------------------------------------------------------------------
 */
#ifndef RESULT_TABLE_H
#define RESULT_TABLE_H

#include <libpq-fe.h>

#include "../base/table.h"

/* With its columns' names; connection strings without their passwords */
extern struct table *result_table(const PGresult *result);

#endif							/* RESULT_TABLE_H */
