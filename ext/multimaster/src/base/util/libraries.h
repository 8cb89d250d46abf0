/*-------------------------------------------------------------------------
 *
 * libraries.h
 *		Finds multimaster in a list of libraries such as shared_preload_libraries.
 *
 */
#ifndef MTM_LIBRARIES_H
#define MTM_LIBRARIES_H

#include "postgres.h"

#include "nodes/pg_list.h"

/*
 * Splits the setting into library names, without their directories.  Returns NIL if it is empty or
 * malformed.
 */
extern List *mtm_libraries_of(const char *setting);

/* Returns the first name that is multimaster or bdr, which loads multimaster; NULL if there is none */
extern const char *mtm_libraries_find_ours(const List *names);

#endif							/* MTM_LIBRARIES_H */
