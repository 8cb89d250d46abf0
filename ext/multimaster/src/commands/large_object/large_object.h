/*-------------------------------------------------------------------------
 *
 * large_object.h
 *		Large objects: the same ones on every node.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_LARGE_OBJECT_H
#define MTM_LARGE_OBJECT_H

#include "nodes/nodes.h"
#include "utils/relcache.h"

#include "capture/writeset/capture.h"

/* In _PG_init(): put our functions in place of PostgreSQL's */
extern void mtm_large_object_init(void);

/* Out of the object access hook, ddl/touched.c.  replicated: the statement that
 * drops it travels, and does so elsewhere. */
extern void mtm_large_object_created(Oid object);
extern void mtm_large_object_dropped(Oid object, bool replicated);
extern void mtm_large_object_altered(Oid object);
/* Keys of a replicated statement that is about large objects.  seen: the
 * applied index before it began. */
extern void mtm_large_object_statement(Node *stmt, uint64 seen);
/* InvalidOid if there is no such object */
extern Oid	mtm_large_object_owner(Oid object);

/* Rows of the catalogs of large objects are changed by functions only: errors
 * out if this is one of the two, and changes are captured */
extern void mtm_large_object_guard(Relation relation);

/* Applier: one MTM_CHANGE_LARGE_OBJECT */
extern void mtm_large_object_apply(const MtmChange *change);

/* Step of hooks.c */
extern void mtm_large_object_transaction(XactEvent event);

#endif							/* MTM_LARGE_OBJECT_H */
