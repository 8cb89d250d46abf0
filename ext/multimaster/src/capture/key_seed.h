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
/* False while the SQL objects are older than 1.6: the seed is then the OID of the key's index */
extern bool mtm_key_seeds_are_stored(void);
/* Step of hooks.c */
extern void mtm_key_seed_object_access(ObjectAccessType access, Oid class, Oid object, int sub);

#endif							/* MTM_KEY_SEED_H */
