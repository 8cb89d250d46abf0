/*-------------------------------------------------------------------------
 *
 * key_seed.h
 *		The number from which the names of a table's rows are derived (row_key.c, K2).
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_KEY_SEED_H
#define MTM_KEY_SEED_H

#include "capture.h"

#include "catalog/objectaccess.h"

/* 0 if the table has no key.  The caller holds a lock on it. */
extern uint32 mtm_key_seed(const MtmRelation *rel);
/* Is this an asynchronous node whose extension has been updated to 1.6? */
extern bool mtm_key_seeds_are_in_use(void);
/* substitute_key.c.  InvalidOid if the table has a declared key, or no index qualifies. */
extern Oid	mtm_substitute_key(Relation table);
/* Call before a unique index becomes valid or invalid, while no node can write to the table */
extern void mtm_substitute_key_may_change(Oid relid);
/* Step of hooks.c */
extern void mtm_key_seed_object_access(ObjectAccessType access, Oid class, Oid object, int sub);

#endif							/* MTM_KEY_SEED_H */
