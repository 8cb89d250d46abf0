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
/* Step of hooks.c */
extern void mtm_key_seed_object_access(ObjectAccessType access, Oid class, Oid object, int sub);

#endif							/* MTM_KEY_SEED_H */
