/*-------------------------------------------------------------------------
 *
 * phases.c
 *		Building an index that another node has created concurrently, while its
 *		table is read and written.
 *
 * What CREATE INDEX CONCURRENTLY does behind its first transaction, with two
 * differences: it goes on from where an earlier attempt got to, and it does not
 * make the index valid.  That happens at one place in the order, on every node.
 *
 *	 in pg_index		what comes next
 *	 not ready			fill it with a snapshot's rows, set it ready
 *	 ready				add the rows that came meanwhile, wait for old snapshots
 *
 * P1. When mtm_phases_build() has returned true, every transaction that writes
 *	   to the table here has maintained the index, and been refused duplicates
 *	   if it is unique; so will all that come, also after a crash.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/relation.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/index.h"
#include "catalog/pg_index.h"
#include "commands/progress.h"
#include "storage/bufmgr.h"
#include "storage/lmgr.h"
#include "storage/proc.h"
#include "storage/procarray.h"
#include "utils/backend_progress.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

#include "base/compat/index.h"
#include "concurrent_private.h"

typedef struct IndexState
{
	bool		ready;
	bool		valid;
	bool		simple;			/* runs no code of users */
} IndexState;

static bool
get_state(Oid index, IndexState *state)
{
	HeapTuple	tuple = SearchSysCache1(INDEXRELID, ObjectIdGetDatum(index));
	Form_pg_index form;

	if (!HeapTupleIsValid(tuple))
		return false;
	form = (Form_pg_index) GETSTRUCT(tuple);
	state->ready = form->indisready;
	state->valid = form->indisvalid;
	state->simple = heap_attisnull(tuple, Anum_pg_index_indexprs, NULL) &&
		heap_attisnull(tuple, Anum_pg_index_indpred, NULL);
	ReleaseSysCache(tuple);
	return true;
}

/* Others that build indexes need not wait for us, nor VACUUM keep rows for us */
static void
start_transaction(const IndexState *state)
{
	StartTransactionCommand();
	if (!state->simple)
		return;
	LWLockAcquire(ProcArrayLock, LW_EXCLUSIVE);
	MyProc->statusFlags |= PROC_IN_SAFE_IC;
	ProcGlobal->statusFlags[MyProc->pgxactoff] = MyProc->statusFlags;
	LWLockRelease(ProcArrayLock);
}

/* Transactions with a snapshot in which rows exist that the index lacks */
static void
wait_for_snapshots(TransactionId limit)
{
	int			n;
	VirtualTransactionId *old = GetCurrentVirtualXIDs(limit, true, false,
													  PROC_IS_AUTOVACUUM | PROC_IN_VACUUM |
													  PROC_IN_SAFE_IC, &n);

	for (int i = 0; i < n; i++)
		(void) VirtualXactLock(old[i], true);
	pfree(old);
}

void
mtm_phases_fill(Oid heap, Oid index)
{
	Relation	rel = index_open(index, RowExclusiveLock);

	/* A failed attempt may have left pages.  Nobody uses those of an index that is neither ready nor valid. */
	Assert(!rel->rd_index->indisready && !rel->rd_index->indisvalid);
	if (RelationGetNumberOfBlocks(rel) > 0)
		mtm_set_new_file(rel);
	index_close(rel, NoLock);
	index_concurrently_build(heap, index);
}

static void
fill(Oid heap, Oid index, const LOCKTAG *tag, const IndexState *state)
{
	start_transaction(state);
	pgstat_progress_update_param(PROGRESS_CREATEIDX_PHASE, PROGRESS_CREATEIDX_PHASE_WAIT_1);
	WaitForLockers(*tag, ShareLock, true);
	PushActiveSnapshot(GetTransactionSnapshot());
	pgstat_progress_update_param(PROGRESS_CREATEIDX_PHASE, PROGRESS_CREATEIDX_PHASE_BUILD);
	mtm_phases_fill(heap, index);
	PopActiveSnapshot();
	CommitTransactionCommand();
}

static void
validate(Oid heap, Oid index, const LOCKTAG *tag, const IndexState *state)
{
	Snapshot	snapshot;
	TransactionId limit;

	start_transaction(state);
	pgstat_progress_update_param(PROGRESS_CREATEIDX_PHASE, PROGRESS_CREATEIDX_PHASE_WAIT_2);
	WaitForLockers(*tag, ShareLock, true);
	snapshot = RegisterSnapshot(GetTransactionSnapshot());
	PushActiveSnapshot(snapshot);
	validate_index(heap, index, snapshot);
	limit = snapshot->xmin;
	PopActiveSnapshot();
	UnregisterSnapshot(snapshot);
	/* its own snapshot must not be among those that it waits for */
	CommitTransactionCommand();

	start_transaction(state);
	pgstat_progress_update_param(PROGRESS_CREATEIDX_PHASE, PROGRESS_CREATEIDX_PHASE_WAIT_3);
	wait_for_snapshots(limit);
	CommitTransactionCommand();
}

bool
mtm_phases_build(Oid index)
{
	Oid			heap;
	Relation	rel = NULL;
	LockRelId	lock;
	LOCKTAG		tag;
	IndexState	state;

	StartTransactionCommand();
	heap = IndexGetRelation(index, true);
	if (OidIsValid(heap))
	{
		/* whoever builds an index of the table waits for snapshots: have none */
		InvalidateCatalogSnapshot();
		rel = try_relation_open(heap, ShareUpdateExclusiveLock);
	}
	if (rel == NULL || !get_state(index, &state))
	{
		if (rel != NULL)
			relation_close(rel, NoLock);
		CommitTransactionCommand();
		return false;
	}
	lock = rel->rd_lockInfo.lockRelId;
	SET_LOCKTAG_RELATION(tag, lock.dbId, lock.relId);
	relation_close(rel, NoLock);
	LockRelationIdForSession(&lock, ShareUpdateExclusiveLock);
	CommitTransactionCommand();

	/* an error on the way releases the session's lock as well */
	if (!state.valid)
	{
		pgstat_progress_start_command(PROGRESS_COMMAND_CREATE_INDEX, heap);
		pgstat_progress_update_param(PROGRESS_CREATEIDX_COMMAND,
									 PROGRESS_CREATEIDX_COMMAND_CREATE_CONCURRENTLY);
		pgstat_progress_update_param(PROGRESS_CREATEIDX_INDEX_OID, index);
		if (!state.ready)
			fill(heap, index, &tag, &state);
		validate(heap, index, &tag, &state);
		pgstat_progress_end_command();
	}
	UnlockRelationIdForSession(&lock, ShareUpdateExclusiveLock);
	return true;
}
