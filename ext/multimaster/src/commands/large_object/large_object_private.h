/*-------------------------------------------------------------------------
 *
 * large_object_private.h
 *		What the files of large_object/ share.
 *
 *	 functions.c	lo_create(), lowrite() and the others, in place of PostgreSQL's
 *	 record.c		what goes into the write set, and the keys
 *	 lock.c			who may change an object next to whom
 *	 apply.c		other nodes' changes
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_LARGE_OBJECT_PRIVATE_H
#define MTM_LARGE_OBJECT_PRIVATE_H

#include "postgres.h"

#include "storage/lockdefs.h"

#include "large_object.h"

/* Locks on an object, until the end of the transaction (lock.c).  PostgreSQL's
 * own one for lo_unlink() and ALTER ... OWNER is ACCESS EXCLUSIVE. */
#define MTM_WRITE_LOCK		RowExclusiveLock
#define MTM_TRUNCATE_LOCK	ShareRowExclusiveLock

/* Errors out if there is no such object (any more).  Returns whether this
 * transaction has created it: then there is nobody to lock it against. */
extern bool mtm_large_object_lock(Oid object, LOCKMODE mode);

/* Are the changes of this process recorded? (record.c) */
extern bool mtm_large_object_captured(void);
/* created: by this transaction */
extern void mtm_large_object_record_write(Oid object, bool created, uint64 offset,
										  const char *data, size_t len);
extern void mtm_large_object_record_truncate(Oid object, bool created, uint64 len);
/* The whole contents of one that this transaction has created; they are read */
extern void mtm_large_object_record_contents(Oid object);

#endif							/* MTM_LARGE_OBJECT_PRIVATE_H */
