/*-------------------------------------------------------------------------
 *
 * snapshot.c
 *		The snapshots of a mark, in a node's session.
 *
 * The session runs a REPEATABLE READ transaction.  Its own snapshot is older than
 * those of the mark, and serves only to keep VACUUM from removing what they see.
 *
 * In a synchronous cluster a mark is a log entry that is applied alone, and does
 * nothing but set multimaster.apply_mark to a token.  Unlike a statement, that
 * cannot fail on a node whose catalogs have diverged (V1).  The process that commits
 * the entry, at its position in the commit order, leaves a snapshot in the shared
 * slot that a session has reserved for the token.
 *
 * In an asynchronous cluster the session takes snapshots when it is told to.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/tableam.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "storage/proc.h"
#include "storage/spin.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "base/compat/proc.h"
#include "async/journal/journal.h"
#include "locks/manager/lock.h"
#include "scan.h"

#define MARK_SETTING	"multimaster.apply_mark"
#define AREA_NAME		"multimaster marks"
#define MARK_SLOTS		64
#define POLL_MS			100
/* A node is isolated for a moment during an election */
#define ISOLATED_MS		3000

typedef struct MarkSlot
{
	int			token;			/* 0: free */
	int			procno;
	bool		filled;
	TransactionId xmin;
	TransactionId xmax;
	uint32		xcnt;
	TransactionId *xip;			/* room for mtm_process_count() */
} MarkSlot;

int			mtm_verify_timeout;

static LWLock *slots_lock;
static MarkSlot *slots;

static int	committing_token;	/* MARK_SETTING */

/* Valid until the end of the transaction */
static bool prepared = false;
static MarkSlot *my_slot = NULL;
static Snapshot snapshots[MTM_MARK_SNAPSHOTS];
static int	n_snapshots = 0;

PG_FUNCTION_INFO_V1(mtm_verify_prepare_mark);
PG_FUNCTION_INFO_V1(mtm_verify_commit_mark);
PG_FUNCTION_INFO_V1(mtm_verify_take_snapshot);
PG_FUNCTION_INFO_V1(mtm_verify_positions);

void
mtm_verify_check_caller(void)
{
	mtm_require_loaded();
	if (!superuser())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("must be superuser to compare the nodes")));
	mtm_require_node();
	if (!mtm_db_is_replicated())
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this database is not replicated"),
				 errdetail("It is local to this node."),
				 errhint("Connect to database \"%s\".", mtm_shared->database)));
}

static void
check_protocol(bool in_order)
{
	if (!in_order)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this function can only be called as a step of a comparison"),
				 errhint("Use mtm.verify_tables().")));
}

/*
 * V1.  CREATE INDEX CONCURRENTLY waits for all older snapshots, because the new index
 * lacks rows that only they can see.  That does not matter to a heap scan, and a slice that
 * meets a new key index is covered by V3.  The flag lasts until the transaction ends.
 */
void
mtm_verify_unblock_index_builds(void)
{
	LWLockAcquire(ProcArrayLock, LW_EXCLUSIVE);
	MyProc->statusFlags |= PROC_IN_SAFE_IC;
	ProcGlobal->statusFlags[MyProc->pgxactoff] = MyProc->statusFlags;
	LWLockRelease(ProcArrayLock);
}

static void
reserve_slot(int token)
{
	LWLockAcquire(slots_lock, LW_EXCLUSIVE);
	for (int i = 0; i < MARK_SLOTS && my_slot == NULL; i++)
	{
		if (slots[i].token != 0)
			continue;
		my_slot = &slots[i];
		my_slot->token = token;
		my_slot->procno = mtm_my_procno;
		my_slot->filled = false;
	}
	LWLockRelease(slots_lock);
	if (my_slot == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_LOCK_NOT_AVAILABLE),
				 errmsg("more than %d comparisons are starting at the same time", MARK_SLOTS)));
}

static void
release_slot(void)
{
	LWLockAcquire(slots_lock, LW_EXCLUSIVE);
	my_slot->token = 0;
	LWLockRelease(slots_lock);
	my_slot = NULL;
}

/* V1: allocates nothing, because this process has called GetLatestSnapshot() before */
static void
fill_slots(int token)
{
	Snapshot	snapshot = GetLatestSnapshot();

	Assert(snapshot->xcnt <= mtm_process_count());
	LWLockAcquire(slots_lock, LW_EXCLUSIVE);
	for (MarkSlot *slot = slots; slot < slots + MARK_SLOTS; slot++)
	{
		/* if the coordinator had to retry the commit, the first entry counts */
		if (slot->token != token || slot->filled)
			continue;
		slot->xmin = snapshot->xmin;
		slot->xmax = snapshot->xmax;
		slot->xcnt = snapshot->xcnt;
		memcpy(slot->xip, snapshot->xip, sizeof(TransactionId) * snapshot->xcnt);
		slot->filled = true;
		mtm_wake_procno(slot->procno);
	}
	LWLockRelease(slots_lock);
}

static void
wait_until_filled(void)
{
	TimestampTz began = mtm_steady_time();

	for (;;)
	{
		int			state = mtm_shared->node_state;
		long		waited = TimestampDifferenceMilliseconds(began, mtm_steady_time());
		bool		filled;

		LWLockAcquire(slots_lock, LW_SHARED);
		filled = my_slot->filled;
		LWLockRelease(slots_lock);
		if (filled)
			return;
		if (mtm_shared->disabled || (state == ORDER_NODE_ISOLATED && waited >= ISOLATED_MS))
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("the node is not applying transactions")));
		if (waited >= mtm_verify_timeout)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("the node did not catch up within multimaster.verify_timeout")));
		mtm_wait(POLL_MS, MTM_WAIT_VERIFY);
	}
}

/* verify_prepare_mark(cluster int8, node int, token int) */
Datum
mtm_verify_prepare_mark(PG_FUNCTION_ARGS)
{
	mtm_verify_check_caller();
	check_protocol(!prepared && IsolationUsesXactSnapshot() && PG_GETARG_INT32(2) > 0);

	/* V2: a node that is compared with itself would always be the same */
	if ((uint64) PG_GETARG_INT64(0) != mtm_shared->cluster || PG_GETARG_INT32(1) != mtm_my_id() ||
		RecoveryInProgress())
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the connection string of node %d leads to another server", PG_GETARG_INT32(1))));
	if (!mtm_shared->eventual)
		reserve_slot(PG_GETARG_INT32(2));
	prepared = true;
	mtm_verify_unblock_index_builds();
	PG_RETURN_VOID();
}

/* verify_commit_mark(token int): makes this transaction a mark */
Datum
mtm_verify_commit_mark(PG_FUNCTION_ARGS)
{
	const char *name = MARK_SETTING;
	const char *token = psprintf("%d", PG_GETARG_INT32(0));
	StringInfoData change;

	mtm_verify_check_caller();
	check_protocol(mtm_claims_apply() && !IsTransactionBlock() && mtm_writeset_is_empty());
	(void) set_config_option(name, token, PGC_SUSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
	(void) GetLatestSnapshot();

	/* An entry flagged as DDL is applied alone.  Having no keys, this one conflicts with none. */
	mtm_writeset_begin();
	mtm_writeset_note_ddl();
	initStringInfo(&change);
	mtm_encode_statement(&change, "", "pg_catalog", GetUserNameFromId(GetUserId(), false), 1, &name, &token);
	mtm_writeset_append(&change);
	PG_RETURN_VOID();
}

/* verify_take_snapshot(): adds a snapshot to the mark */
Datum
mtm_verify_take_snapshot(PG_FUNCTION_ARGS)
{
	SnapshotData snapshot;

	mtm_verify_check_caller();
	check_protocol(prepared && n_snapshots < MTM_MARK_SNAPSHOTS);
	if (mtm_shared->eventual)
		snapshot = *GetLatestSnapshot();
	else
	{
		check_protocol(n_snapshots == 0);
		wait_until_filled();
		snapshot = *GetTransactionSnapshot();
		snapshot.xmin = my_slot->xmin;
		snapshot.xmax = my_slot->xmax;
		snapshot.xcnt = my_slot->xcnt;
		snapshot.xip = my_slot->xip;
		/* subtransactions are looked up in pg_subtrans, which keeps the slots small */
		snapshot.subxcnt = 0;
		snapshot.suboverflowed = true;
	}
	Assert(TransactionIdFollowsOrEquals(snapshot.xmin, TransactionXmin));
	snapshot.copied = false;	/* registering copies it */
	snapshots[n_snapshots] = RegisterSnapshotOnOwner(&snapshot, TopTransactionResourceOwner);
	n_snapshots++;
	if (my_slot != NULL)
		release_slot();
	PG_RETURN_VOID();
}

/* verify_positions(): for each node ID in turn, up to where its changes may be visible here */
Datum
mtm_verify_positions(PG_FUNCTION_ARGS)
{
	merge_version positions[MTM_MAX_NODES + 1];
	MtmRow		row;

	mtm_verify_check_caller();
	mtm_require_asynchronous_node(NULL);
	mtm_journal_load();
	SpinLockAcquire(&mtm_journal->mutex);
	memcpy(positions, mtm_journal->upto, sizeof(positions));
	positions[mtm_shared->my_id] = mtm_journal->own_newest;
	SpinLockRelease(&mtm_journal->mutex);
	mtm_journal_skip_send_delay();

	mtm_rows_begin(&row, fcinfo);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		mtm_row_int(&row, "node", id);
		mtm_row_bigint(&row, "upto", positions[id]);
		mtm_rows_add(&row);
	}
	return (Datum) 0;
}

Snapshot
mtm_verify_snapshot(void)
{
	check_protocol(n_snapshots > 0);
	return snapshots[n_snapshots - 1];
}

Snapshot
mtm_mark_first_snapshot(void)
{
	check_protocol(n_snapshots > 0);
	return snapshots[0];
}

bool
mtm_mark_has_one_snapshot(void)
{
	return n_snapshots == 1;
}

int
mtm_mark_visibility(Relation rel, TupleTableSlot *row)
{
	int			seen_by = 0;
	bool		visible = false;

	for (int i = 0; i < n_snapshots; i++)
	{
		visible = table_tuple_satisfies_snapshot(rel, row, snapshots[i]);
		seen_by += visible;
	}
	return (visible ? MTM_ROW_PRESENT : 0) | (seen_by > 0 && seen_by < n_snapshots ? MTM_ROW_CHANGED : 0);
}

/* At PRE_COMMIT this must run after the transaction has reached its position in the commit order */
void
mtm_verify_transaction(XactEvent event)
{
	if (event == XACT_EVENT_PRE_COMMIT && committing_token != 0)
		fill_slots(committing_token);
	if (!prepared)
		return;
	if (my_slot != NULL)
		release_slot();
	while (n_snapshots > 0)
		UnregisterSnapshotFromOwner(snapshots[--n_snapshots], TopTransactionResourceOwner);
	prepared = false;
}

static void
init_slots(void *memory)
{
	slots = memory;
	slots_lock = &GetNamedLWLockTranche(AREA_NAME)->lock;
	for (int i = 0; i < MARK_SLOTS; i++)
		slots[i].xip = (TransactionId *) (slots + MARK_SLOTS) + (Size) i * mtm_process_count();
}

void
mtm_verify_init(void)
{
	DefineCustomIntVariable("multimaster.verify_timeout",
							"Sets how long a comparison waits for a lagging node or a locked table.",
							NULL,
							&mtm_verify_timeout,
							30000, 1, INT_MAX, PGC_USERSET, GUC_UNIT_MS, NULL, NULL, NULL);
	DefineCustomIntVariable(MARK_SETTING,
							"Identifies the comparison for which this transaction provides a snapshot.",
							NULL,
							&committing_token,
							0, 0, INT_MAX, PGC_SUSET,
							GUC_NO_SHOW_ALL | GUC_NO_RESET_ALL | GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE,
							NULL, NULL, NULL);
	mtm_shared_locks_add(AREA_NAME, 1);
	mtm_shared_area_add(AREA_NAME, sizeof(MarkSlot) * MARK_SLOTS, sizeof(TransactionId) * MARK_SLOTS, init_slots);
}
