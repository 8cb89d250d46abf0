/*-------------------------------------------------------------------------
 *
 * libraries.h
 *		Where a list of libraries, as in shared_preload_libraries, has multimaster.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_LIBRARIES_H
#define MTM_LIBRARIES_H

#include "postgres.h"

#include "nodes/pg_list.h"

/* Without their directories; NIL also for a list that is none */
extern List *mtm_libraries_of(const char *setting);

/* The first of them that is multimaster, or loads it; NULL: none does */
extern const char *mtm_libraries_find_ours(const List *names);

#endif							/* MTM_LIBRARIES_H */
