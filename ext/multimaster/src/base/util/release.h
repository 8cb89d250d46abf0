/*-------------------------------------------------------------------------
 *
 * release.h
 *		Release numbers, in which 1.2.3 is represented as 10203.
 *
 */
#ifndef MTM_RELEASE_H
#define MTM_RELEASE_H

#include "postgres.h"

/*
 * Converts a version such as "1.2" to 10200, the format of MTM_PRODUCT_VERSION.  Returns 0 if it is
 * malformed.
 */
extern uint32 mtm_release_of(const char *version);

/*
 * Returns the release of the extension's SQL objects in this database, or 0 if it is not installed.
 * Must be called inside a transaction.
 */
extern uint32 mtm_release_of_objects(void);

/*
 * Are the SQL objects currently of the given release or later?  Once that is committed, the answer is
 * cached.
 */
extern bool mtm_objects_are_since(uint32 release);

/* Like mtm_objects_are_since(), but false if the update is our own and could still be rolled back */
extern bool mtm_objects_stay_since(uint32 release);

/*
 * From this release on, a lock on all rows of a table has a lock mode, and covers either the existing
 * rows or new key values (LOCK_NEW).
 */
#define MTM_NARROW_LOCKS_SINCE	10700

/*
 * From this release on, DDL takes PostgreSQL's own locks on all nodes, at every consistency level and in
 * both cluster modes.
 */
#define MTM_DDL_LOCKS_SINCE		10700

#endif							/* MTM_RELEASE_H */
