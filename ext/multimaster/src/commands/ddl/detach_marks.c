/*-------------------------------------------------------------------------
 *
 * detach_marks.c
 *		Makes DDL treat a partition that is pending detach alike on all nodes.
 *
 * PostgreSQL leaves such a partition out when it recurses, but only if the active snapshot sees
 * the mark.  The other nodes run the statement with a new snapshot, so they always leave it out.
 * The session's snapshot can be older, because it has waited for a lock or is REPEATABLE READ.
 *
 * M1. No replicated statement completes with a snapshot that misses the mark on a table it has locked.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/pg_inherits.h"
#include "miscadmin.h"
#include "port/atomics.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"

#include "base/compat/locks.h"
#include "base/node/node.h"
#include "ddl_private.h"

/* The newest transaction that has set a mark, in shared memory.  It saves most statements a scan of pg_inherits. */
static pg_atomic_uint64 *newest_mark = NULL;

void
mtm_detach_note_mark(void)
{
	const uint64 xid = U64FromFullTransactionId(GetCurrentFullTransactionId());
	uint64		newest = pg_atomic_read_u64(newest_mark);

	while (newest < xid && !pg_atomic_compare_exchange_u64(newest_mark, &newest, xid))
		continue;
}

static bool
is_locked_for_ddl(Oid relid)
{
	LOCKTAG		tag;
	bool		locked = false;

	SET_LOCKTAG_RELATION(tag, MyDatabaseId, relid);
	for (LOCKMODE mode = ShareUpdateExclusiveLock; mode <= AccessExclusiveLock; mode++)
		locked |= mtm_lock_held_by_me(&tag, mode);
	return locked;
}

/* A partition of a locked table whose mark the active snapshot does not see, or InvalidOid */
static Oid
find_unseen_mark(void)
{
	const TransactionId newest = (TransactionId) pg_atomic_read_u64(newest_mark);
	Oid			partition = InvalidOid;
	Relation	catalog;
	SysScanDesc scan;
	HeapTuple	tuple;

	if (!ActiveSnapshotSet() || !TransactionIdIsValid(newest) || TransactionIdPrecedes(newest, GetActiveSnapshot()->xmin))
		return InvalidOid;
	catalog = table_open(InheritsRelationId, AccessShareLock);
	scan = systable_beginscan(catalog, InvalidOid, false, NULL, 0, NULL);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		const FormData_pg_inherits *link = (Form_pg_inherits) GETSTRUCT(tuple);
		const TransactionId xmin = HeapTupleHeaderGetXmin(tuple->t_data);

		if (link->inhdetachpending && !TransactionIdIsCurrentTransactionId(xmin) &&
			XidInMVCCSnapshot(xmin, GetActiveSnapshot()) && is_locked_for_ddl(link->inhparent))
			partition = link->inhrelid;
	}
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	return partition;
}

void
mtm_run_seeing_marks(MtmUtility *call)
{
	const bool	renewed = OidIsValid(find_unseen_mark());
	Oid			missed;

	if (renewed)
		PushActiveSnapshot(GetLatestSnapshot());
	mtm_utility_next(call);

	/* M1: the statement itself may have waited for a table that it does not name */
	missed = find_unseen_mark();
	if (OidIsValid(missed))
		ereport(ERROR,
				(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
				 errmsg("could not serialize access due to concurrent DDL"),
				 errdetail("Partition \"%s\" is being detached.", get_rel_name(missed)),
				 errhint("The transaction might succeed if retried.")));
	if (renewed)
		PopActiveSnapshot();
}

static void
init_memory(void *memory)
{
	newest_mark = memory;
	pg_atomic_init_u64(newest_mark, 0);
}

void
mtm_detach_marks_init(void)
{
	mtm_shared_area_add("multimaster detach marks", sizeof(*newest_mark), 0, init_memory);
}
