/*-------------------------------------------------------------------------
 *
 * row_wait.c
 *		Takes cluster-wide locks before rows are written or locked.
 *
 * These wrappers of heap's callbacks surround those of capture/writeset/table_am.c.  README.md lists the locks.
 *
 * When a claim is granted, the previous holder's changes have been applied here.  The callback then
 * finds what it would find after a wait on a single server, and the executor does the rest.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/tableam.h"
#include "access/transam.h"
#include "catalog/pg_type.h"
#include "commands/extension.h"
#include "miscadmin.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "capture/writeset/capture.h"
#include "base/compat/patch.h"
#include "base/compat/table_am.h"
#include "locks/manager/lock.h"
#include "commands/sequence/sequence.h"
#include "row_wait.h"

static TableAmRoutine inner;

/* The number of claims before the current speculative insertion */
static int	before_speculative = -1;

/* One call of a wrapper */
typedef struct Operation
{
	Relation	relation;
	const MtmRelation *rel;
	int			n_claims;		/* before it began */
	bool		fresh_identity; /* the new row's identity needs no lock */
	bool		named_by_values;	/* any update may give the row another key */
	TupleTableSlot *row;		/* the existing one, if any */
	MemoryContext context;
	MemoryContext caller;
} Operation;

/* Returns false if the table needs no locks */
static bool
begin(Operation *op, Relation relation)
{
	if (RelationGetRelid(relation) < FirstNormalObjectId || relation->rd_createSubid != InvalidSubTransactionId ||
		creating_extension || !mtm_claims_apply())
		return false;
	*op = (Operation) {.relation = relation,.rel = mtm_relation(relation),.n_claims = mtm_row_claims_count()};
	if (op->rel->kind != MTM_RELATION_CAPTURED)
		return false;
	op->named_by_values = op->rel->identity < 0;
	op->context = AllocSetContextCreate(CurrentMemoryContext, "multimaster row wait", ALLOCSET_DEFAULT_SIZES);
	op->caller = MemoryContextSwitchTo(op->context);
	return true;
}

#define needs_locks(op, relation)	(unlikely(mtm_lock_waits == MTM_LOCK_WAITS_ALWAYS) && begin(op, relation))

static void
end(Operation *op)
{
	if (op->row != NULL)
		ExecDropSingleTupleTableSlot(op->row);
	MemoryContextSwitchTo(op->caller);
	MemoryContextDelete(op->context);
}

static bool
fetch_row(Operation *op, ItemPointer tid)
{
	if (op->row == NULL)
		op->row = MakeSingleTupleTableSlot(op->rel->desc, &TTSOpsBufferHeapTuple);
	return inner.tuple_fetch_row_version(op->relation, tid, SnapshotAny, op->row);
}

/* ---- keys ---- */

static bool
claim_key(const Operation *op, uint64 key, LockTupleMode mode, uint8 flags, LockWaitPolicy policy)
{
	const MtmRelation *rel = op->rel;
	struct lock_claim claim = {.space = rel->key,.key = key,.label = rel->relid,.mode = mode,.flags = flags};

	/* a batch leaves the rest of the memory to other sessions */
	if (policy == LockWaitBlock && mtm_claims_are_many() && mtm_key_set_is_coarse(rel->key))
		(void) mtm_row_claim_all(claim, false);
	if (rel->identity < 0)
		claim.flags |= LOCK_FRESH;
	return mtm_row_claim(claim, policy);
}

static bool
lock_key(const Operation *op, uint64 key, LockTupleMode mode, LockWaitPolicy policy)
{
	return claim_key(op, key, mode, 0, policy);
}

/* As far as possible, a key that all versions of the row have in common */
static uint64
key_of_row(const MtmRelation *rel, TupleTableSlot *row)
{
	uint64		key;
	int			settings;

	if (mtm_identity_hash(rel, row, &key))
		return key;
	for (int i = 0; i < rel->n_unique; i++)
	{
		if (rel->unique[i].fk_target && mtm_unique_hash(rel, &rel->unique[i], row, &key))
			return key;
	}
	settings = rel->text_settings ? mtm_text_settings_begin() : 0;
	key = mtm_row_hash(rel, row);
	mtm_text_settings_end(settings);
	return key;
}

/* The unique values of a row, except for those that "other" has too */
static void
lock_values(const Operation *op, TupleTableSlot *row, TupleTableSlot *other, uint8 flags)
{
	for (int i = 0; i < op->rel->n_unique; i++)
	{
		const MtmUniqueKey *unique = &op->rel->unique[i];
		uint64		key;

		if (unique->exclusion || unique->checked_late || (op->fresh_identity && i == op->rel->identity) ||
			(other != NULL && !mtm_columns_differ(op->rel, unique->attrs, row, other)))
			continue;
		if (mtm_unique_hash(op->rel, unique, row, &key))
			(void) claim_key(op, key, LockTupleNoKeyExclusive, flags, LockWaitBlock);
	}
}

/*
 * The updater of a row does not lock the values that it leaves unchanged, but it may yet change them or delete the row.
 * It would then need their claims, so this wait comes before ours.  The identity's claim is the row's own, but as a
 * new value it would pass a batch that has locked all existing rows.
 */
static void
wait_for_duplicates(const Operation *op, TupleTableSlot *row, TupleTableSlot *old)
{
	/* a bulk load cannot afford to search the index twice */
	const bool	skips_identity = op->fresh_identity || mtm_key_set_is_coarse(op->rel->key);

	for (int i = 0; i < op->rel->n_unique; i++)
	{
		const MtmUniqueKey *unique = &op->rel->unique[i];
		const int	n_claims = mtm_row_claims_count();
		TupleTableSlot *found;

		if (unique->exclusion || unique->checked_late || (skips_identity && i == op->rel->identity) ||
			(old != NULL && !mtm_columns_differ(op->rel, unique->attrs, row, old)))
			continue;
		found = MakeSingleTupleTableSlot(op->rel->desc, &TTSOpsBufferHeapTuple);
		if (mtm_find_duplicate(op->relation, unique, row, found))
			(void) lock_key(op, key_of_row(op->rel, found), LockTupleShare, LockWaitBlock);
		mtm_row_claims_truncate(n_claims);
		ExecDropSingleTupleTableSlot(found);
	}
}

/* The mode that heap_update() is going to take */
static LockTupleMode
mode_of_update(const MtmRelation *rel, TupleTableSlot *old, TupleTableSlot *new)
{
	for (int i = 0; i < rel->n_unique; i++)
	{
		const MtmUniqueKey *unique = &rel->unique[i];

		if (!unique->exclusion && unique->expressions == NIL && unique->predicate == NIL &&
			mtm_columns_differ(rel, unique->attrs, old, new))
			return LockTupleExclusive;
	}
	return LockTupleNoKeyExclusive;
}

/* ---- inserts ---- */

/* Conflicts only with a lock on all new values, whose transaction would conflict with ours in certification */
static void
lock_any_row(const Operation *op)
{
	(void) claim_key(op, op->rel->key + 1, LockTupleKeyShare, LOCK_NEW, LockWaitBlock);
}

/* Is it a generated number that this session has just drawn? */
static bool
has_fresh_identity(Relation relation, const MtmRelation *rel, TupleTableSlot *row)
{
	Form_pg_attribute column;
	Datum		value;
	bool		isnull;

	if (rel->identity < 0 || rel->unique[rel->identity].n_columns != 1)
		return false;
	column = TupleDescAttr(RelationGetDescr(relation), rel->unique[rel->identity].attnum[0] - 1);
	if ((!column->atthasdef && !column->attidentity) || (column->atttypid != INT4OID && column->atttypid != INT8OID))
		return false;
	value = slot_getattr(row, column->attnum, &isnull);
	return !isnull && mtm_sequence_just_drew(column->atttypid == INT4OID ? DatumGetInt32(value) : DatumGetInt64(value));
}

static inline void
lock_new_rows(Relation relation, TupleTableSlot **slots, int n)
{
	Operation	op;

	if (!needs_locks(&op, relation))
		return;
	op.fresh_identity = n == 1 && has_fresh_identity(relation, op.rel, slots[0]);
	if (op.rel->identity < 0 || op.fresh_identity)
		lock_any_row(&op);
	for (int i = 0; i < n; i++)
	{
		wait_for_duplicates(&op, slots[i], NULL);
		lock_values(&op, slots[i], NULL, LOCK_NEW);
	}
	mtm_claim_done();
	end(&op);
}

static void
tuple_insert(Relation relation, TupleTableSlot *slot, CommandId cid, int options, struct BulkInsertStateData *bistate)
{
	lock_new_rows(relation, &slot, 1);
	inner.tuple_insert(relation, slot, cid, options, bistate);
}

static void
multi_insert(Relation relation, TupleTableSlot **slots, int n, CommandId cid, int options,
			 struct BulkInsertStateData *bistate)
{
	lock_new_rows(relation, slots, n);
	inner.multi_insert(relation, slots, n, cid, options, bistate);
}

static void
tuple_insert_speculative(Relation relation, TupleTableSlot *slot, CommandId cid, int options,
						 struct BulkInsertStateData *bistate, uint32 token)
{
	before_speculative = mtm_row_claims_count();
	lock_new_rows(relation, &slot, 1);
	inner.tuple_insert_speculative(relation, slot, cid, options, bistate, token);
}

static void
tuple_complete_speculative(Relation relation, TupleTableSlot *slot, uint32 token, bool succeeded)
{
	Assert(before_speculative >= 0);
	inner.tuple_complete_speculative(relation, slot, token, succeeded);
	if (!succeeded)
		mtm_row_claims_truncate(before_speculative);
}

/* Waits for a transaction that may be updating or deleting this row.  Returns whether it should be fetched again. */
static bool
wait_for_writer(Relation relation, TupleTableSlot *row)
{
	Operation	op;
	bool		waits = true;

	if (!begin(&op, relation))
		return false;
	/* the check of an exclusion constraint must not miss a version that appears during the wait */
	for (int i = 0; i < op.rel->n_unique; i++)
		waits &= !op.rel->unique[i].exclusion;
	if (waits)
		(void) lock_key(&op, key_of_row(op.rel, row), LockTupleShare, LockWaitBlock);
	mtm_row_claims_truncate(op.n_claims);
	end(&op);
	return waits;
}

/*
 * ON CONFLICT looks for an existing row with a dirty snapshot, and DO NOTHING calls nothing else.  The
 * uniqueness check of a B-tree also comes here, but it holds a buffer lock and hence holds off interrupts.
 */
static pg_attribute_hot bool
index_fetch_tuple(struct IndexFetchTableData *scan, ItemPointer tid, Snapshot snapshot, TupleTableSlot *slot,
				  bool *call_again, bool *all_dead)
{
	if (unlikely(snapshot->snapshot_type == SNAPSHOT_DIRTY) && mtm_lock_waits == MTM_LOCK_WAITS_ALWAYS &&
		!*call_again && INTERRUPTS_CAN_BE_PROCESSED() && MyBackendType == B_BACKEND)
	{
		ItemPointerData root = *tid;

		if (!inner.index_fetch_tuple(scan, tid, snapshot, slot, call_again, all_dead))
			return false;
		/* the caller waits for a local transaction itself, and then starts again */
		if (TransactionIdIsValid(snapshot->xmin) || TransactionIdIsValid(snapshot->xmax) || !wait_for_writer(scan->rel, slot))
			return true;
		*tid = root;
		*call_again = false;
	}
	return inner.index_fetch_tuple(scan, tid, snapshot, slot, call_again, all_dead);
}

/* ---- existing rows ---- */

static bool
lock_fetched_row(const Operation *op, LockTupleMode mode, LockWaitPolicy policy)
{
	if (policy == LockWaitBlock)
		mtm_wait_for_weaker_holders(op->relation, op->row, mode);
	return lock_key(op, key_of_row(op->rel, op->row), mode, policy);
}

/* new is NULL for a delete.  Returns the number of claims with that of the row, but without its values. */
static int
lock_for_change(Operation *op, ItemPointer tid, TupleTableSlot *new)
{
	int			with_row = op->n_claims;

	if (fetch_row(op, tid))
	{
		(void) lock_fetched_row(op, new != NULL ? mode_of_update(op->rel, op->row, new) : LockTupleExclusive, LockWaitBlock);
		with_row = mtm_row_claims_count();
		lock_values(op, op->row, new, 0);
		if (new != NULL)
		{
			wait_for_duplicates(op, new, op->row);
			lock_values(op, new, op->row, LOCK_NEW);
		}
	}
	end(op);
	return with_row;
}

/* After TM_Updated the executor locks the newest version, so the row's claim is kept if that has the same key */
static TM_Result
keep_what_is_needed(const Operation *op, int with_row, TM_Result result)
{
	mtm_claim_done();
	if (result != TM_Ok)
		mtm_row_claims_truncate(result == TM_Updated && !op->named_by_values ? with_row : op->n_claims);
	return result;
}

static TM_Result
tuple_delete(Relation relation, ItemPointer tid, CommandId cid, Snapshot snapshot, Snapshot crosscheck, bool wait,
			 TM_FailureData *tmfd, bool changingPart)
{
	Operation	op;
	bool		locks = wait && needs_locks(&op, relation);
	int			with_row = locks ? lock_for_change(&op, tid, NULL) : 0;
	TM_Result	result = inner.tuple_delete(relation, tid, cid, snapshot, crosscheck, wait, tmfd, changingPart);

	return locks ? keep_what_is_needed(&op, with_row, result) : result;
}

static TM_Result
tuple_update(Relation relation, ItemPointer otid, TupleTableSlot *slot, CommandId cid, Snapshot snapshot,
			 Snapshot crosscheck, bool wait, TM_FailureData *tmfd, LockTupleMode *lockmode,
			 MtmUpdateIndexes *update_indexes)
{
	Operation	op;
	bool		locks = wait && needs_locks(&op, relation);
	int			with_row = locks ? lock_for_change(&op, otid, slot) : 0;
	TM_Result	result = inner.tuple_update(relation, otid, slot, cid, snapshot, crosscheck, wait, tmfd, lockmode,
											update_indexes);

	return locks ? keep_what_is_needed(&op, with_row, result) : result;
}

/* Returns false if there is no newer committed version */
static bool
follow_updates(Relation relation, ItemPointer tid)
{
	ItemPointerData before = *tid;
	TableScanDesc scan = table_beginscan_tid(relation, SnapshotSelf);

	inner.tuple_get_latest_tid(scan, tid);
	table_endscan(scan);
	return !ItemPointerEquals(&before, tid);
}

/* follows: also its newest version, to which the previous holder may have given another key */
static bool
lock_row(Operation *op, ItemPointer tid, LockTupleMode mode, LockWaitPolicy policy, bool follows)
{
	bool		locked = true;

	while (fetch_row(op, tid))
	{
		locked = lock_fetched_row(op, mode, policy);
		if (!locked || !follows || !follow_updates(op->relation, tid))
			break;
		/* the row may get its old values back, and then the order of the two keys is reversed */
		if (op->named_by_values)
			mtm_row_claims_truncate(op->n_claims);
	}
	end(op);
	if (!locked && policy == LockWaitError)
		ereport(ERROR,
				(errcode(ERRCODE_LOCK_NOT_AVAILABLE),
				 errmsg("could not obtain lock on row in relation \"%s\"", RelationGetRelationName(op->relation))));
	return locked;
}

static TM_Result
tuple_lock(Relation relation, ItemPointer tid, Snapshot snapshot, TupleTableSlot *slot, CommandId cid,
		   LockTupleMode mode, LockWaitPolicy policy, uint8 flags, TM_FailureData *tmfd)
{
	Operation	op;
	Operation	again;
	const bool	follows = (flags & TUPLE_LOCK_FLAG_FIND_LAST_VERSION) != 0;
	ItemPointerData version = *tid;
	TM_Result	result = TM_WouldBlock;
	bool		claimed;

	if (!needs_locks(&op, relation))
		return inner.tuple_lock(relation, tid, snapshot, slot, cid, mode, policy, flags, tmfd);
	claimed = lock_row(&op, &version, mode, policy, follows);
	/* lock exactly the version that is claimed, since a holder on this node would leave one with another key */
	while (claimed && follows && op.named_by_values && policy == LockWaitBlock &&
		   inner.tuple_lock(relation, &version, snapshot, slot, cid, mode, policy, flags & ~TUPLE_LOCK_FLAG_FIND_LAST_VERSION,
							tmfd) == TM_Updated && follow_updates(relation, &version))
	{
		mtm_row_claims_truncate(op.n_claims);
		claimed = !begin(&again, relation) || lock_row(&again, &version, mode, policy, true);
	}
	if (claimed)
		result = inner.tuple_lock(relation, tid, snapshot, slot, cid, mode, policy, flags, tmfd);
	/* a holder on this node may have changed the key during that call */
	if (result == TM_Ok && tmfd->traversed && begin(&again, relation) && !lock_row(&again, &slot->tts_tid, mode, policy, false))
		result = TM_WouldBlock;
	return keep_what_is_needed(&op, mtm_row_claims_count(), result);
}

void
mtm_row_wait_init(void)
{
	const TableAmRoutine *routine = GetHeapamTableAmRoutine();
	TableAmRoutine outer = *routine;

	inner = *routine;
	outer.tuple_insert = tuple_insert;
	outer.multi_insert = multi_insert;
	outer.tuple_insert_speculative = tuple_insert_speculative;
	outer.tuple_complete_speculative = tuple_complete_speculative;
	outer.index_fetch_tuple = index_fetch_tuple;
	outer.tuple_delete = tuple_delete;
	outer.tuple_update = tuple_update;
	outer.tuple_lock = tuple_lock;
	mtm_patch(routine, &outer, sizeof(outer), "the heap access method's routine table");
}
