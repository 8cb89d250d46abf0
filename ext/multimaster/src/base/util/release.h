/*-------------------------------------------------------------------------
 *
 * release.h
 *		Which release something is of, as a number: 1.2.3 is 10203.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_RELEASE_H
#define MTM_RELEASE_H

#include "postgres.h"

/* "1.2": 10200, as MTM_PRODUCT_VERSION; 0: no such name */
extern uint32 mtm_release_of(const char *version);
/* Of the SQL objects in this database; 0: there are none.  In a transaction. */
extern uint32 mtm_release_of_objects(void);
/* Are they of that release or a later one, at this moment?  Quick, once they are. */
extern bool mtm_objects_are_since(uint32 release);
/* The same, even if this transaction rolls back */
extern bool mtm_objects_stay_since(uint32 release);

/* From this release on, a lock on all rows has a mode, and is for either existing rows or LOCK_NEW values */
#define MTM_NARROW_LOCKS_SINCE	10700
/* ... and DDL takes PostgreSQL's own locks on all nodes, at every consistency level and in both modes */
#define MTM_DDL_LOCKS_SINCE		10700

#endif							/* MTM_RELEASE_H */
