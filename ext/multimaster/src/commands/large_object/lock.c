/*-------------------------------------------------------------------------
 *
 * lock.c
 *		Who may change a large object next to whom.
 *
 * PostgreSQL lets lo_truncate() and lo_unlink() run next to a writer of the same
 * object, and a writer go on after another session's lo_unlink().  What is left
 * of the object then depends on who saw which pages, not on the order of the
 * commits: other nodes, which have nothing but that order, would get something
 * else.  So a writer holds a lock on the object to the end of its transaction:
 * writers go together (where they meet in a page, PostgreSQL makes one wait),
 * a truncation goes with no writer, and nothing goes with a removal.
 *
 * The applier takes the same locks in the same modes.  So what runs next to each
 * other on one node does on every node, also beside a prepared transaction
 * (../commit/README.md).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/indexing.h"
#include "catalog/pg_largeobject.h"
#include "catalog/pg_largeobject_metadata.h"
#include "storage/lmgr.h"
#include "utils/fmgroids.h"

#include "large_object_private.h"

/*
 * Look the object up, as it is now.  Returns its owner; InvalidOid if there is
 * none.  created: by this transaction, so nobody else can have it.
 */
static Oid
look_up(Oid object, bool *created)
{
	Relation	metadata = table_open(LargeObjectMetadataRelationId, AccessShareLock);
	Oid			owner = InvalidOid;
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;

	*created = false;
	ScanKeyInit(&key, Anum_pg_largeobject_metadata_oid, BTEqualStrategyNumber, F_OIDEQ,
				ObjectIdGetDatum(object));
	scan = systable_beginscan(metadata, LargeObjectMetadataOidIndexId, true, NULL, 1, &key);
	tuple = systable_getnext(scan);
	if (HeapTupleIsValid(tuple))
	{
		owner = ((Form_pg_largeobject_metadata) GETSTRUCT(tuple))->lomowner;
		/* one that it has only altered is somebody else's, too */
		*created = (tuple->t_data->t_infomask & HEAP_UPDATED) == 0 &&
			TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetXmin(tuple->t_data));
	}
	systable_endscan(scan);
	table_close(metadata, AccessShareLock);
	return owner;
}

Oid
mtm_large_object_owner(Oid object)
{
	bool		created;

	return look_up(object, &created);
}

bool
mtm_large_object_lock(Oid object, LOCKMODE mode)
{
	bool		created;
	Oid			owner = look_up(object, &created);

	/* a restore may make more objects at once than there is room for locks */
	if (OidIsValid(owner) && !created)
	{
		LockDatabaseObject(LargeObjectRelationId, object, 0, mode);
		owner = look_up(object, &created);
	}
	if (!OidIsValid(owner))
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("large object %u does not exist", object)));
	return created;
}
