/*-------------------------------------------------------------------------
 *
 * heap_hooks.c
 *		The callbacks of the heap access method that we wrap, and their steps in order.
 *
 * PostgreSQL has no hook at this place.  The routine table of the heap access method is
 * made writable for a moment when the library is loaded, and each callback of interest is
 * replaced by one that calls the original.  A change of a row takes these steps:
 *
 *	1. With multimaster.lock_waits = always, lock the row on all nodes (locks/rows).
 *	2. Decide whether the change is replicated, or refuse it (capture/writeset).
 *	3. If it is a hot row, queue for it at the leader (locks/manager/hot_rows.c).
 *	4. Call the original, and account for the rows that it wrote (unseen.c).
 *	5. Record the change in the write set.
 *	6. At SERIALIZABLE, mark the old and the new version (locks/serializable).
 *	7. If the original has failed, release the locks of step 1.
 *
 * T1. Only what succeeded is recorded, in the order in which it happened.
 * T2. If recording fails, the error aborts the (sub)transaction that made the
 *	   change: nothing is changed without being recorded.
 * T3. The server refuses to start when the table is not what we know: another
 *	   version, callbacks that are not the server's own, no write access.
 *
 * Every query passes the callbacks for reading.  They call nothing in another file
 * unless the transaction needs it; hooks.c gives the reason.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <dlfcn.h>

#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_database.h"
#include "replication/logicalworker.h"
#include "utils/guc.h"

#include "async/ddl_agreement/agree.h"
#include "base/compat/patch.h"
#include "base/compat/table_am.h"
#include "base/user_code/shield.h"
#include "capture/writeset/capture.h"
#include "commands/database/database.h"
#include "commands/ddl/ddl.h"
#include "commands/maintenance/concurrent.h"
#include "commands/sequence/sequence.h"
#include "commands/subscription/subscription.h"
#include "hooks.h"
#include "locks/manager/lock.h"
#include "locks/rows/row_wait.h"
#include "locks/serializable/serial.h"
#include "locks/tables/table_lock.h"
#include "replication/changes/replay.h"

static TableAmRoutine heap;		/* the original */

/* The number of row claims before the current speculative insertion */
static int	before_speculative = -1;

/* Begins step 1, and returns whether rows need locks.  A subscription's worker that has lost a conflict locks the table. */
static inline bool
begin_locking(Relation relation)
{
	if (unlikely(mtm_subscription_locks_tables) && mtm_table_is_shared(RelationGetRelid(relation)) &&
		RelationGetNamespace(relation) != get_namespace_oid(MTM_EXTENSION_SCHEMA, true))
		mtm_table_lock(RelationGetRelid(relation), ExclusiveLock, false);
	return unlikely(mtm_lock_waits == MTM_LOCK_WAITS_ALWAYS);
}

/* ---- new rows ---- */

/* Steps 1 and 2 */
static MtmRelation *
before_insert(Relation relation, TupleTableSlot **slots, int n)
{
	if (begin_locking(relation))
		(void) mtm_row_wait_insert(relation, slots, n, mtm_sequence_just_drew);
	return mtm_capture_before_insert(relation);
}

/* Steps 5 and 6 */
static void
after_insert(Relation relation, MtmRelation *rel, TupleTableSlot **slots, int n)
{
	if (rel != NULL)
		mtm_capture_inserts(relation, rel, slots, n);
	for (int i = 0; IsolationIsSerializable() && i < n; i++)
		mtm_serial_mark(relation, NULL, slots[i]);
}

static void
tuple_insert(Relation relation, TupleTableSlot *slot, CommandId cid, int options, struct BulkInsertStateData *bistate)
{
	MtmRelation *rel = before_insert(relation, &slot, 1);
	uint64		counted = mtm_unseen_before(relation);

	heap.tuple_insert(relation, slot, cid, options, bistate);
	mtm_unseen_after(relation, counted);
	after_insert(relation, rel, &slot, 1);
}

static void
multi_insert(Relation relation, TupleTableSlot **slots, int n, CommandId cid, int options,
			 struct BulkInsertStateData *bistate)
{
	MtmRelation *rel = before_insert(relation, slots, n);
	uint64		counted = mtm_unseen_before(relation);

	heap.multi_insert(relation, slots, n, cid, options, bistate);
	mtm_unseen_after(relation, counted);
	after_insert(relation, rel, slots, n);
}

/* The steps of a speculative insertion are divided between this callback and the next */
static void
tuple_insert_speculative(Relation relation, TupleTableSlot *slot, CommandId cid, int options,
						 struct BulkInsertStateData *bistate, uint32 token)
{
	uint64		counted;
	bool		postpones;

	before_speculative = mtm_row_claims_count();
	postpones = begin_locking(relation) && mtm_row_wait_insert(relation, &slot, 1, mtm_sequence_just_drew);
	(void) mtm_capture_before_insert(relation);
	counted = mtm_unseen_before(relation);
	heap.tuple_insert_speculative(relation, slot, cid, options, bistate, token);
	mtm_unseen_after(relation, counted);
	if (postpones)
		mtm_upsert_begin(relation, &slot->tts_tid);
}

static void
tuple_complete_speculative(Relation relation, TupleTableSlot *slot, uint32 token, bool succeeded)
{
	MtmRelation *rel = mtm_capture_before_write(relation);
	uint64		counted = mtm_unseen_before(relation);

	Assert(before_speculative >= 0);
	mtm_upsert_complete(relation, &slot->tts_tid, succeeded);
	heap.tuple_complete_speculative(relation, slot, token, succeeded);
	mtm_unseen_after(relation, counted);
	if (succeeded)
		after_insert(relation, rel, &slot, 1);
	else
		mtm_row_claims_truncate(before_speculative);
}

/* ---- existing rows ---- */

/* Step 2 */
static MtmRelation *
before_change(Relation relation)
{
	MtmRelation *rel = mtm_capture_before_write(relation);

	if (rel != NULL)
		mtm_agree_before_change(rel->relid);
	return rel;
}

/* Step 3 */
static void
queue_if_hot(Relation relation, const MtmRelation *rel, ItemPointer tid, LockTupleMode mode)
{
	uint64		key;

	if (rel == NULL || !mtm_hot_row_is_likely(rel->relid) || rel->identity < 0 || mtm_shared->eventual)
		return;
	if (mtm_capture_key_at(relation, rel, tid, &key) && !mtm_key_set_has(key, mode))
		mtm_hot_row_lock(rel->relid, key, mode, mtm_key_set_has(key, CERT_SHARE));
}

/* Step 3 must know the outcome of every attempt to lock a row, hot or not */
static void
note_lock_attempt(TM_Result result)
{
	mtm_hot_row_tried(result == TM_Ok, result == TM_Updated && IsolationUsesXactSnapshot());
}

static TM_Result
tuple_delete(Relation relation, ItemPointer tid, CommandId cid, Snapshot snapshot, Snapshot crosscheck, bool wait,
			 TM_FailureData *tmfd, bool changingPart)
{
	MtmRowClaims claims;
	const bool	claimed = wait && begin_locking(relation) && mtm_row_wait_change(relation, tid, NULL, &claims);
	MtmRelation *rel = before_change(relation);
	uint64		counted;
	TM_Result	result;

	if (wait)
		queue_if_hot(relation, rel, tid, LockTupleExclusive);
	counted = mtm_unseen_before(relation);
	result = heap.tuple_delete(relation, tid, cid, snapshot, crosscheck, wait, tmfd, changingPart);
	mtm_unseen_after(relation, counted);
	note_lock_attempt(result);
	if (result == TM_Ok && rel != NULL)
		mtm_capture_delete(relation, rel, tid, changingPart);
	if (result == TM_Ok && IsolationIsSerializable())
		mtm_serial_mark(relation, tid, NULL);
	if (claimed)
		mtm_row_wait_finish(&claims, result);
	return result;
}

static TM_Result
tuple_update(Relation relation, ItemPointer otid, TupleTableSlot *slot, CommandId cid, Snapshot snapshot,
			 Snapshot crosscheck, bool wait, TM_FailureData *tmfd, LockTupleMode *lockmode,
			 MtmUpdateIndexes *update_indexes)
{
	/* otid may point into the slot, where the original stores the new position */
	ItemPointerData old = *otid;
	MtmRowClaims claims;
	const bool	claimed = wait && begin_locking(relation) && mtm_row_wait_change(relation, &old, slot, &claims);
	const bool	alters_database = unlikely(RelationGetRelid(relation) == DatabaseRelationId) && mtm_db_accept_update(relation, &old, slot);
	MtmRelation *rel = alters_database ? NULL : before_change(relation);
	uint64		counted;
	TM_Result	result;

	/* whether a key changes is not known yet: hot_rows.c, W7 */
	if (wait)
		queue_if_hot(relation, rel, &old, LockTupleNoKeyExclusive);
	counted = mtm_unseen_before(relation);
	result = heap.tuple_update(relation, otid, slot, cid, snapshot, crosscheck, wait, tmfd, lockmode, update_indexes);
	mtm_unseen_after(relation, counted);
	note_lock_attempt(result);
	if (result == TM_Ok && alters_database)
		mtm_db_updated(slot);
	if (result == TM_Ok && rel != NULL)
		mtm_capture_update(relation, rel, &old, slot, *lockmode == LockTupleExclusive,
						   mtm_unique_indexes_updated(*update_indexes));
	if (result == TM_Ok && IsolationIsSerializable())
		mtm_serial_mark(relation, &old, slot);
	if (claimed)
		mtm_row_wait_finish(&claims, result);
	return result;
}

/* Steps 2 to 5 for a row lock */
static TM_Result
lock_on_this_node(Relation relation, ItemPointer tid, Snapshot snapshot, TupleTableSlot *slot, CommandId cid,
				  LockTupleMode mode, LockWaitPolicy policy, uint8 flags, TM_FailureData *tmfd)
{
	TM_Result	result;

	if (policy == LockWaitBlock)
		queue_if_hot(relation, mtm_capture_certifies_locks(relation), tid, mode);
	result = heap.tuple_lock(relation, tid, snapshot, slot, cid, mode, policy, flags, tmfd);
	note_lock_attempt(result);
	if (result == TM_Ok)
		mtm_capture_lock(relation, slot, mode);
	return result;
}

/* A row lock follows the chain of updates, so steps 1 and 7 form a loop around the others */
static TM_Result
tuple_lock(Relation relation, ItemPointer tid, Snapshot snapshot, TupleTableSlot *slot, CommandId cid,
		   LockTupleMode mode, LockWaitPolicy policy, uint8 flags, TM_FailureData *tmfd)
{
	/* a subscription's worker locks each row that it changes, which would conflict with foreign key checks; FOR UPDATE has the flag */
	if (mode == LockTupleExclusive && !(flags & TUPLE_LOCK_FLAG_LOCK_UPDATE_IN_PROGRESS) && IsLogicalWorker() && mtm_claims_apply())
		mode = LockTupleNoKeyExclusive;
	if (begin_locking(relation))
		return mtm_row_wait_lock(lock_on_this_node, relation, tid, snapshot, slot, cid, mode, policy, flags, tmfd);
	return lock_on_this_node(relation, tid, snapshot, slot, cid, mode, policy, flags, tmfd);
}

/* ---- reads ---- */

static TableScanDesc
scan_begin(Relation relation, Snapshot snapshot, int n_keys, struct ScanKeyData *keys, ParallelTableScanDesc parallel,
		   uint32 flags)
{
	if (unlikely(IsolationIsSerializable()))
		mtm_serial_table_scan(relation, flags);
	if (unlikely(mtm_observes_locks))
		snapshot = mtm_observe_scan(relation, snapshot, &flags);
	return heap.scan_begin(relation, snapshot, n_keys, keys, parallel, flags);
}

static pg_attribute_hot struct IndexFetchTableData *
index_fetch_begin(Relation relation)
{
	if (unlikely(IsolationIsSerializable()))
		mtm_serial_index_scan(relation);
	return heap.index_fetch_begin(relation);
}

/* ON CONFLICT and uniqueness checks look for a duplicate with a dirty snapshot */
static pg_noinline bool
fetch_duplicate(struct IndexFetchTableData *scan, ItemPointer tid, Snapshot snapshot, TupleTableSlot *slot,
				bool *call_again, bool *all_dead)
{
	const ItemPointerData root = *tid;
	const bool	first_call = !*call_again;
	const int	n_claims = mtm_row_claims_count();
	bool		found = heap.index_fetch_tuple(scan, tid, snapshot, slot, call_again, all_dead);

	/* an exclusion constraint must not object to a row that is about to be deleted */
	if (found && mtm_upsert_is_lost(scan->rel))
	{
		*call_again = false;
		return false;
	}
	if (found && first_call && mtm_lock_waits == MTM_LOCK_WAITS_ALWAYS && mtm_row_wait_for_writer(scan->rel, snapshot, slot))
	{
		*tid = root;
		*call_again = false;
		found = heap.index_fetch_tuple(scan, tid, snapshot, slot, call_again, all_dead);
		/* the executor will look again, and may then find another row or none */
		if (!found || TransactionIdIsValid(snapshot->xmin) || TransactionIdIsValid(snapshot->xmax))
			mtm_row_claims_truncate(n_claims);
	}
	if (found && IsolationIsSerializable())
		mtm_serial_dirty_read(slot);
	return found;
}

static pg_attribute_hot bool
index_fetch_tuple(struct IndexFetchTableData *scan, ItemPointer tid, Snapshot snapshot, TupleTableSlot *slot,
				  bool *call_again, bool *all_dead)
{
	if (unlikely(snapshot->snapshot_type == SNAPSHOT_DIRTY))
		return fetch_duplicate(scan, tid, snapshot, slot, call_again, all_dead);
	return heap.index_fetch_tuple(scan, tid, snapshot, slot, call_again, all_dead);
}

/* ---- whole tables ---- */

/* TRUNCATE enters the write set here, between its BEFORE and its AFTER triggers */
static void
before_losing_rows(Relation relation)
{
	/* a new table is not in the catalog yet */
	if (relation->rd_createSubid == InvalidSubTransactionId)
		(void) mtm_table_locks_catch_up();
	mtm_ddl_before_new_file(relation);
	mtm_unseen_truncated(relation);
}

static void
set_new_file(Relation relation, const MtmRelFile *newfile, char persistence, TransactionId *freezeXid,
			 MultiXactId *minmulti)
{
	before_losing_rows(relation);
	heap.mtm_am_set_new_file(relation, newfile, persistence, freezeXid, minmulti);
}

static void
nontransactional_truncate(Relation relation)
{
	if (mtm_shielded != NULL)
		mtm_on_shielded_write(relation);
	before_losing_rows(relation);
	heap.relation_nontransactional_truncate(relation);
}

static double
index_build_range_scan(Relation relation, Relation index, struct IndexInfo *info, bool allow_sync, bool anyvisible,
					   bool progress, BlockNumber start, BlockNumber n_blocks, IndexBuildCallback callback,
					   void *state, TableScanDesc scan)
{
	if (!mtm_ddl_is_replicated())
		mtm_build_check_fill(index, info);
	mtm_keep_invalid_index_fill(index);
	if (RelationGetRelid(index) == mtm_in_order_beside_writers)
		return mtm_in_order_scan(&heap, relation, index, info, callback, state);
	return heap.index_build_range_scan(relation, index, info, allow_sync, anyvisible, progress, start, n_blocks,
									   callback, state, scan);
}

/* ---- installation (T3) ---- */

/* The object file that an address belongs to */
static void *
object_of(const void *address)
{
	Dl_info		info;

	return dladdr(address, &info) != 0 ? info.dli_fbase : NULL;
}

static void
check_server(const TableAmRoutine *routine)
{
	const char *version = GetConfigOption("server_version_num", false, false);
	void	   *server = object_of((const void *) GetHeapamTableAmRoutine);
	const void *callbacks[] = {
		routine->tuple_insert, routine->tuple_insert_speculative,
		routine->tuple_complete_speculative, routine->multi_insert, routine->tuple_delete,
		routine->tuple_update, routine->tuple_lock, routine->tuple_fetch_row_version,
		routine->mtm_am_set_new_file, routine->relation_nontransactional_truncate,
		routine->index_build_range_scan, routine->scan_begin, routine->index_fetch_begin,
		routine->index_fetch_tuple, routine->tuple_get_latest_tid
	};

	if (atoi(version) / 10000 != PG_VERSION_NUM / 10000)
		mtm_patch_refuse(psprintf("The server is PostgreSQL %d, the library was built for %d.",
						atoi(version) / 10000, PG_VERSION_NUM / 10000),
			   "Install the package of multimaster for this version of PostgreSQL.");
	if (!IsA(routine, TableAmRoutine))
		mtm_patch_refuse("The heap access method's routine table has an unknown form.",
			   "Install a version of multimaster that knows this version of PostgreSQL.");
	for (size_t i = 0; i < lengthof(callbacks); i++)
	{
		if (callbacks[i] == NULL || server == NULL || object_of(callbacks[i]) != server)
			mtm_patch_refuse("Another library has replaced callbacks of the heap access method.",
				   "Remove that library from shared_preload_libraries.");
	}
}

void
mtm_heap_hooks_init(void)
{
	const TableAmRoutine *routine = GetHeapamTableAmRoutine();
	TableAmRoutine wrapped = *routine;

	check_server(routine);
	heap = *routine;
	wrapped.tuple_insert = tuple_insert;
	wrapped.multi_insert = multi_insert;
	wrapped.tuple_insert_speculative = tuple_insert_speculative;
	wrapped.tuple_complete_speculative = tuple_complete_speculative;
	wrapped.tuple_delete = tuple_delete;
	wrapped.tuple_update = tuple_update;
	wrapped.tuple_lock = tuple_lock;
	wrapped.scan_begin = scan_begin;
	wrapped.index_fetch_begin = index_fetch_begin;
	wrapped.index_fetch_tuple = index_fetch_tuple;
	wrapped.mtm_am_set_new_file = set_new_file;
	wrapped.relation_nontransactional_truncate = nontransactional_truncate;
	wrapped.index_build_range_scan = index_build_range_scan;
	mtm_patch(routine, &wrapped, sizeof(wrapped), "the heap access method's routine table");
}
