/*-------------------------------------------------------------------------
 *
 * dump.h
 *		Keeps the extension out of the dumps of databases that do not use it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_DATABASE_DUMP_H
#define MTM_DATABASE_DUMP_H

#include "nodes/parsenodes.h"

/* Changes an analyzed query in place, if its text is one of those by which pg_dump finds our objects */
extern void mtm_dump_analyzed(const char *text, Query *query);

#endif							/* MTM_DATABASE_DUMP_H */
