/*-------------------------------------------------------------------------
 *
 * row_wait.c
 *		Takes cluster-wide locks before rows are written or locked.
 *
 * These functions are the first and the last step of the callbacks in heap_hooks.c.  README.md lists the locks.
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
#include "base/compat/table_am.h"
#include "core/certify/bulk.h"
#include "locks/manager/lock.h"
#include "row_wait.h"

/* One call of a wrapper */
typedef struct Operation
{
	Relation	relation;
	const MtmRelation *rel;
	int			n_claims;		/* before it began */
	uint64		n_requests;		/* likewise */
	int			n_rows;
	bool		fresh_identity; /* the new row's identity needs no lock */
	bool		named_by_values;	/* any update may give the row another key */
	TupleTableSlot *row;		/* the existing one, if any */
	MemoryContext context;
	MemoryContext caller;
	MemoryContext statement;	/* identifies it (executions.c) */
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
	op->n_requests = mtm_claims_requested();
	op->n_rows = 1;
	op->statement = op->caller = MemoryContextSwitchTo(op->context);
	return true;
}

static void
end(Operation *op)
{
	if (mtm_claims_requested() != op->n_requests)
		mtm_execution_count_row(op->statement, op->rel->key);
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
	return mtm_heap_fetch(op->relation, tid, op->row);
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
	if (mtm_execution_is_bulk(op->statement, rel->key, op->n_rows))
		claim.flags |= LOCK_BULK;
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

		/* a single server would wait only for a real overlap, or not yet, so these must not cause a deadlock */
		const uint8 optional = unique->exclusion || unique->checked_late ? LOCK_OPTIONAL : 0;

		if ((op->fresh_identity && i == op->rel->identity) ||
			(other != NULL && !mtm_columns_differ(op->rel, unique->attrs, row, other)))
			continue;
		if (mtm_unique_hash(op->rel, unique, row, &key))
			(void) claim_key(op, key, LockTupleNoKeyExclusive, flags | optional, LockWaitBlock);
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
has_fresh_identity(Relation relation, const MtmRelation *rel, TupleTableSlot *row, bool (*just_drew) (int64 value))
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
	return !isnull && just_drew(column->atttypid == INT4OID ? DatumGetInt32(value) : DatumGetInt64(value));
}

bool
mtm_row_wait_insert(Relation relation, TupleTableSlot **slots, int n, bool (*just_drew) (int64 value))
{
	Operation	op;

	if (!begin(&op, relation))
		return false;
	/* COPY calls us in a context that lasts for only one batch, which may be empty */
	if (n > 0)
		op.statement = slots[0]->tts_mcxt;
	op.n_rows = n;
	op.fresh_identity = n == 1 && has_fresh_identity(relation, op.rel, slots[0], just_drew);
	if (op.rel->identity < 0 || op.fresh_identity)
		lock_any_row(&op);
	for (int i = 0; i < n; i++)
	{
		wait_for_duplicates(&op, slots[i], NULL);
		lock_values(&op, slots[i], NULL, LOCK_NEW);
	}
	mtm_claim_done();
	end(&op);
	return op.rel->n_unique > 1;
}

/*
 * ON CONFLICT looks for an existing row with a dirty snapshot, and DO NOTHING calls nothing else.  The
 * uniqueness check of a B-tree also comes here, but it holds a buffer lock and hence holds off interrupts.
 */
bool
mtm_row_wait_for_writer(Relation relation, Snapshot dirty, TupleTableSlot *row)
{
	Operation	op;
	bool		waits = true;
	LockTupleMode mode = LockTupleShare;

	if (!INTERRUPTS_CAN_BE_PROCESSED() || MyBackendType != B_BACKEND)
		return false;
	/* the caller waits for a local transaction itself, and then starts again */
	if (TransactionIdIsValid(dirty->xmin) || TransactionIdIsValid(dirty->xmax) || !begin(&op, relation))
		return false;
	/* the check of an exclusion constraint must not miss a version that appears during the wait */
	for (int i = 0; i < op.rel->n_unique; i++)
		waits &= !op.rel->unique[i].exclusion;
	if (waits)
	{
		/* DO UPDATE is going to lock the row, so one request can serve both purposes */
		if (!op.named_by_values)
			mode = mtm_execution_conflict_mode(op.statement, relation);
		mtm_wait_for_weaker_holders(relation, row, mode);
		(void) lock_key(&op, key_of_row(op.rel, row), mode, LockWaitBlock);
		mtm_leave_row_queue();
	}
	if (mode == LockTupleShare)
		mtm_row_claims_truncate(op.n_claims);
	end(&op);
	return waits;
}

/* ---- existing rows ---- */

static bool
lock_fetched_row(const Operation *op, LockTupleMode mode, LockWaitPolicy policy)
{
	if (policy == LockWaitBlock)
		mtm_wait_for_weaker_holders(op->relation, op->row, mode);
	return lock_key(op, key_of_row(op->rel, op->row), mode, policy);
}

bool
mtm_row_wait_change(Relation relation, ItemPointer tid, TupleTableSlot *new, MtmRowClaims *claims)
{
	Operation	op;

	if (!begin(&op, relation))
		return false;
	claims->before = claims->if_updated = op.n_claims;
	if (fetch_row(&op, tid))
	{
		(void) lock_fetched_row(&op, new != NULL ? mode_of_update(op.rel, op.row, new) : LockTupleExclusive, LockWaitBlock);
		if (!op.named_by_values)
			claims->if_updated = mtm_row_claims_count();
		lock_values(&op, op.row, new, 0);
		if (new != NULL)
		{
			wait_for_duplicates(&op, new, op.row);
			lock_values(&op, new, op.row, LOCK_NEW);
		}
	}
	end(&op);
	return true;
}

/* After TM_Updated the executor locks the newest version, so the row's claim is kept if that has the same key */
void
mtm_row_wait_finish(const MtmRowClaims *claims, TM_Result result)
{
	Assert(claims->before <= claims->if_updated);
	mtm_leave_row_queue();
	mtm_claim_done();
	if (result != TM_Ok)
		mtm_row_claims_truncate(result == TM_Updated ? claims->if_updated : claims->before);
}

/* Returns false if there is no newer committed version */
static bool
follow_updates(Relation relation, ItemPointer tid)
{
	ItemPointerData before = *tid;
	TableScanDesc scan = table_beginscan_tid(relation, SnapshotSelf);

	GetHeapamTableAmRoutine()->tuple_get_latest_tid(scan, tid);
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

TM_Result
mtm_row_wait_lock(MtmLockTuple lock_here, Relation relation, ItemPointer tid, Snapshot snapshot, TupleTableSlot *slot,
				  CommandId cid, LockTupleMode mode, LockWaitPolicy policy, uint8 flags, TM_FailureData *tmfd)
{
	Operation	op;
	Operation	again;
	const bool	follows = (flags & TUPLE_LOCK_FLAG_FIND_LAST_VERSION) != 0;
	ItemPointerData version = *tid;
	TM_Result	result = TM_WouldBlock;
	bool		claimed;

	if (!begin(&op, relation))
		return lock_here(relation, tid, snapshot, slot, cid, mode, policy, flags, tmfd);
	claimed = lock_row(&op, &version, mode, policy, follows);
	/* lock exactly the version that is claimed, since a holder on this node would leave one with another key */
	while (claimed && follows && op.named_by_values && policy == LockWaitBlock &&
		   lock_here(relation, &version, snapshot, slot, cid, mode, policy, flags & ~TUPLE_LOCK_FLAG_FIND_LAST_VERSION,
					 tmfd) == TM_Updated && follow_updates(relation, &version))
	{
		mtm_row_claims_truncate(op.n_claims);
		claimed = !begin(&again, relation) || lock_row(&again, &version, mode, policy, true);
	}
	if (claimed)
		result = lock_here(relation, tid, snapshot, slot, cid, mode, policy, flags, tmfd);
	/* a holder on this node may have changed the key during that call */
	if (result == TM_Ok && tmfd->traversed && begin(&again, relation) && !lock_row(&again, &slot->tts_tid, mode, policy, false))
		result = TM_WouldBlock;
	mtm_row_wait_finish(&(MtmRowClaims) {op.n_claims, op.named_by_values ? op.n_claims : mtm_row_claims_count()}, result);
	return result;
}

/* ---- all rows of a table (capture/writeset/key_set.c, K6) ---- */

bool
mtm_row_wait_all(uint64 key, Oid relid, unsigned access, bool checked_late, bool proposes)
{
	const bool	everything = checked_late || (access & BULK_UNLOCKED) != 0 ||
		(proposes && (access & BULK_WHOLE));
	struct lock_claim claim = {.space = key,.label = relid};
	bool		locked = true;

	if (mtm_row_claims_count() == 0 || relid < FirstNormalObjectId)
		return false;
	claim.mode = everything || (access & BULK_REMOVES) ? CERT_UPDATE :
		(access & BULK_CHANGES) ? CERT_NO_KEY_UPDATE : CERT_KEY_SHARE;
	if (everything || (access & (BULK_CHANGES | BULK_REFERS)))
		locked = mtm_row_claim_all(claim, proposes);
	claim.mode = CERT_UPDATE;
	claim.flags = LOCK_NEW;
	if (everything || (proposes && (access & BULK_ADDS)))
		locked &= mtm_row_claim_all(claim, proposes);
	return locked;
}
