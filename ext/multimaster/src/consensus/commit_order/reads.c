/*-------------------------------------------------------------------------
 *
 * reads.c
 *		Waiting until this node has applied enough.
 *
 * multimaster.read_consistency = strong: before a statement takes its
 * snapshot, ask the leader for its commit index (which it confirms with a
 * majority), and wait until this node has applied it.  PostgreSQL has no hook
 * between the client's message and the first snapshot, so:
 *
 *	 READ COMMITTED		wait when the first name is looked up, in the parser or
 *						before a cached plan is used, so that functions and tables
 *						are the cluster's, too; at the latest in ExecutorStart or
 *						ProcessUtility, where the snapshot is exchanged
 *	 REPEATABLE READ,	the same, but only in the statement that takes the transaction's
 *	 SERIALIZABLE		snapshot, which is overwritten before its first use (snapshot.c)
 *
 * Processes other than client backends may have imported or used a snapshot without calling
 * a hook.  At the two higher levels they wait at BEGIN instead.
 *
 * A node that does not serve refuses statements that read replicated tables
 * (admin/functions/gate.c).  What comes through, as mtm.status(), waits for nothing.  On a node that serves,
 * monitoring queries wait only briefly, and then run without being up to date.
 *
 * The first look-up of a name is seen by the hook that is called when the search
 * path is computed, hence the path is forgotten after each message.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/parallel.h"
#include "access/xact.h"
#include "catalog/objectaccess.h"
#include "executor/executor.h"
#include "libpq/libpq-be.h"
#include "miscadmin.h"
#include "nodes/parsenodes.h"
#include "pgstat.h"
#include "storage/latch.h"
#include "storage/proc.h"
#include "tcop/pquery.h"
#include "tcop/tcopprot.h"
#include "utils/inval.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "base/compat/guc.h"
#include "base/compat/proc.h"
#include "base/node/node.h"
#include "consensus/worker/consensus.h"
#include "turn.h"

int			mtm_read_consistency;
int			mtm_read_timeout;

static const struct config_enum_entry read_consistency_options[] = {
	{"local", MTM_READ_LOCAL, false},
	{"strong", MTM_READ_STRONG, false},
	{NULL, 0, false}
};

/* So often a wait looks whether it is in vain */
#define LOOK_MS			100
/* Less than the timeout of pg_isready */
#define BRIEF_MS		2000

#define READ_FREE		0
#define READ_ASKED		1
#define READ_SENT		2
#define READ_ANSWERED	3
#define READ_FAILED		4

/* The snapshot of a REPEATABLE READ or SERIALIZABLE transaction */
typedef enum SnapshotState
{
	SNAPSHOT_UNUSED,			/* or not taken yet */
	SNAPSHOT_FINAL,				/* taken after a wait, or imported */
	SNAPSHOT_WEAK,				/* taken before read_consistency was set */
	SNAPSHOT_BEHIND				/* taken while this node did not serve */
} SnapshotState;

static SnapshotState snapshot_state;
static LocalTransactionId snapshot_lxid = InvalidLocalTransactionId;	/* that it applies to */

/* The client's message that was waited for already */
static TimestampTz waited_message = 0;

/* ... and whose snapshot is right: what runs inside of it (functions, triggers) uses
 * the snapshots that PostgreSQL gives it */
static TimestampTz strong_message = 0;

/* The same while a message runs a portal that got its snapshot earlier: Execute, FETCH */
static TimestampTz resumed_message = 0;

/* The message with a COPY FROM whose foreign keys have yet to be checked */
static TimestampTz copy_message = 0;

/* The last message whose text was examined because its wait took long, and the result */
static TimestampTz examined_message = 0;
static bool is_monitoring;

/* Of the current wait: when it began, and the plan that it is for, if any */
static TimestampTz wait_began;
static const PlannedStmt *waiting_plan;

static void renew_active_snapshot(void);

bool
mtm_wait_applied(uint64 index, int64 timeout_ms)
{
	MtmTurn    *s = mtm_turn;
	TimestampTz deadline = 0;
	bool		reached = true;

	if (mtm_turn_applied() >= index)
		return true;
	if (timeout_ms >= 0)
		deadline = TimestampTzPlusMilliseconds(mtm_steady_time(), timeout_ms);

	pg_atomic_fetch_add_u32(&s->applied_waiters, 1);
	mtm_turn_hurry();
	PG_TRY();
	{
		while (mtm_turn_applied() < index)
		{
			long		nap = 1000;

			if (timeout_ms >= 0)
			{
				nap = TimestampDifferenceMilliseconds(mtm_steady_time(), deadline);
				if (nap <= 0)
				{
					reached = false;
					break;
				}
				nap = Min(nap, 1000);
			}
			CHECK_FOR_INTERRUPTS();
			mtm_turn_sleep(index, nap);
			CHECK_FOR_INTERRUPTS();
		}
	}
	PG_FINALLY();
	{
		pg_atomic_fetch_sub_u32(&s->applied_waiters, 1);
	}
	PG_END_TRY();
	return reached;
}

static void
raise_read_timeout(void)
{
	ereport(ERROR,
			(errcode(ERRCODE_CANNOT_CONNECT_NOW),
			 errmsg("this node could not be brought up to date within %d ms", mtm_read_timeout),
			 errdetail("multimaster.read_consistency is \"strong\": stale data is never returned."),
			 errhint("Retry, raise multimaster.read_timeout, or read from a node that is online.")));
}

/*
 * Index up to which this node must have applied for a strong read to begin now.
 * gives_up: asked now and then; if it says so, 0 is returned.
 */
static uint64
ask_index(TimestampTz deadline, bool (*gives_up) (void))
{
	MtmTurn    *s = mtm_turn;
	MtmReadSlot *slot = &s->reads[mtm_my_procno];

	for (;;)
	{
		uint8		state;
		uint64		index;
		long		left;

		SpinLockAcquire(&s->read_mutex);
		slot->state = READ_ASKED;
		slot->ctx = mtm_txn_number(pg_atomic_fetch_add_u64(&s->next_read_ctx, 1),
								   mtm_my_procno);
		SpinLockRelease(&s->read_mutex);
		pg_atomic_fetch_add_u32(&s->reads_asked, 1);
		mtm_wake_worker();

		for (;;)
		{
			SpinLockAcquire(&s->read_mutex);
			state = slot->state;
			index = slot->index;
			SpinLockRelease(&s->read_mutex);
			if (state == READ_ANSWERED)
				return index;
			if (gives_up())
				return 0;
			left = TimestampDifferenceMilliseconds(mtm_steady_time(), deadline);
			if (left <= 0)
				raise_read_timeout();
			if (state == READ_FAILED)
				break;
			mtm_wait(Min(left, LOOK_MS), MTM_WAIT_LEADER,.node = mtm_shared->leader);
		}
		/* no leader, or it changed: ask again in a moment */
		mtm_wait(Min(left, 20), MTM_WAIT_LEADER);
	}
}

static void
require_synchronous(void)
{
	if (mtm_shared->eventual)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("strong reads are not supported in an asynchronous cluster"),
				 errdetail("Other nodes commit without waiting for this one."),
				 errhint("Set multimaster.read_consistency = local.  mtm.wait_for_node() waits for what another node has committed.")));
}

/* false: it was given up */
static bool
wait_strong(bool (*gives_up) (void))
{
	TimestampTz deadline = TimestampTzPlusMilliseconds(mtm_steady_time(), mtm_read_timeout);
	uint64		index;

	require_synchronous();
	if (gives_up() || (index = ask_index(deadline, gives_up)) == 0)
		return false;
	while (!mtm_wait_applied(index, LOOK_MS))
	{
		if (gives_up())
			return false;
		if (mtm_steady_time() >= deadline)
			raise_read_timeout();
	}
	return true;
}

/* Errors out as soon as it is clear that the node cannot be brought up to date */
static bool
never_gives_up(void)
{
	mtm_require_readable();
	return false;
}

void
mtm_wait_strong(void)
{
	(void) wait_strong(never_gives_up);
}

static bool
is_brief_wait_over(void)
{
	return !mtm_serves() || TimestampDifferenceExceeds(wait_began, mtm_steady_time(), BRIEF_MS);
}

void
mtm_wait_strong_briefly(void)
{
	wait_began = mtm_steady_time();
	if (mtm_shared->term != 0)
		(void) wait_strong(is_brief_wait_over);
}

static GucSource
source_of(const char *setting)
{
	int			n;
	struct config_generic **all = mtm_guc_variables(&n);

	for (int i = 0; i < n; i++)
	{
		if (strcmp(all[i]->name, setting) == 0)
			return all[i]->source;
	}
	return PGC_S_DEFAULT;
}

/* A session that asks for stale reads gets them, even if strong reads are the database's default */
static bool
prefers_stale_reads(void)
{
	return mtm_allow_stale_reads && source_of("multimaster.allow_stale_reads") > source_of("multimaster.read_consistency");
}

/* Without a wait, admin/functions/gate.c decides what may be read */
static bool
is_left_to_gate(void)
{
	return (mtm_session_is_closed() || mtm_shared->cut_off) && (!mtm_allow_stale_reads || prefers_stale_reads());
}

bool
mtm_reads_are_stale(void)
{
	return mtm_allow_stale_reads && is_left_to_gate();
}

static bool
can_do_without(void)
{
	if (is_left_to_gate())
		return true;
	/* later statements of the transaction would have to use this one's snapshot */
	if (MyBackendType != B_BACKEND || debug_query_string == NULL || (IsolationUsesXactSnapshot() && IsTransactionBlock()))
		return false;
	if (examined_message != GetCurrentStatementStartTimestamp())
	{
		if (!TimestampDifferenceExceeds(wait_began, mtm_steady_time(), LOOK_MS))
			return false;
		is_monitoring = mtm_is_monitoring_text(debug_query_string);
		examined_message = GetCurrentStatementStartTimestamp();
	}
	return is_monitoring && (waiting_plan == NULL || !mtm_plan_reads_user_data(waiting_plan));
}

static inline bool
strong_reads(void)
{
	return mtm_read_consistency == MTM_READ_STRONG && mtm_capture_active();
}

/* The next name is looked up through mtm_reads_namespace_search() */
static void
forget_search_path(void)
{
	assign_search_path(NULL, NULL);
}

static SnapshotState
get_snapshot_state(void)
{
	return snapshot_lxid == mtm_proc_lxid(MyProc) ? snapshot_state : SNAPSHOT_UNUSED;
}

static void
set_snapshot_state(SnapshotState state)
{
	snapshot_lxid = mtm_proc_lxid(MyProc);
	snapshot_state = state;
}

/* A node that lags goes the ordinary way, which knows when to give up */
static bool
wait_with_lease(void)
{
	uint64		index;

	return mtm_read_lease_begin(&index) && mtm_wait_applied(index, Min(LOOK_MS, mtm_read_timeout)) && mtm_read_lease_confirm();
}

/* One wait covers all messages that had arrived before it began, such as Parse and Bind, or a pipeline */
static bool
wait_for_input(void)
{
	static uint64 covered = 0;
	const uint64 mark = MyProcPort == NULL ? 0 :
		mtm_socket_input_mark(MyProcPort->sock, MyProcPort->laddr.addr.ss_family == AF_UNIX);

	if (mark != 0 && mark == covered)
		return !is_left_to_gate();
	if (!wait_strong(can_do_without))
		return false;
	covered = mark;
	return true;
}

/* DDL does not wait for a node that was left behind, so even a statement without a table could get an outdated answer */
static void
refuse_if_left_behind(void)
{
	if (mtm_is_left_behind() && !mtm_allow_stale_reads && MyBackendType == B_BACKEND && debug_query_string != NULL &&
		!mtm_is_monitoring_text(debug_query_string))
		mtm_refuse(ERROR, MTM_REFUSED_STATEMENT);
}

/*
 * Waits, at most once for each of the client's messages.  Returns false if the node does not serve, or lags and
 * this is a monitoring query.  query: the one that is about to start, or NULL.
 */
static bool
catch_up(const QueryDesc *query)
{
	if (waited_message == GetCurrentStatementStartTimestamp())
		return true;
	/* before the wait: it may look up names itself */
	waited_message = GetCurrentStatementStartTimestamp();
	wait_began = mtm_steady_time();
	waiting_plan = query != NULL ? query->plannedstmt : NULL;
	PG_TRY();
	{
		if (!wait_with_lease() && !wait_for_input())
		{
			refuse_if_left_behind();
			waited_message = 0;
		}
		else if (IsolationUsesXactSnapshot() && FirstSnapshotSet)
		{
			Assert(get_snapshot_state() == SNAPSHOT_UNUSED);
			mtm_renew_transaction_snapshot(query != NULL ? query->snapshot : NULL);
			set_snapshot_state(SNAPSHOT_FINAL);
		}
	}
	PG_CATCH();
	{
		/* a function may catch the error and go on */
		waited_message = 0;
		PG_RE_THROW();
	}
	PG_END_TRY();
	return waited_message != 0;
}

/* A function call message, as libpq sends for large objects, has neither a query nor a portal */
static bool
is_fast_path_call(void)
{
	return MyBackendType == B_BACKEND && IsNormalProcessingMode() && debug_query_string == NULL && ActivePortal == NULL &&
		error_context_stack == NULL && ActiveSnapshotSet();
}

void
mtm_reads_namespace_search(void)
{
	if (!strong_reads() || IsParallelWorker() || !IsTransactionState() ||
		waited_message == GetCurrentStatementStartTimestamp())
		return;
	if (IsolationUsesXactSnapshot() && (MyBackendType != B_BACKEND || get_snapshot_state() != SNAPSHOT_UNUSED))
		return;
	if (catch_up(NULL) && !IsolationUsesXactSnapshot() && is_fast_path_call())
		renew_active_snapshot();
	AcceptInvalidationMessages();
}

void
mtm_reads_transaction(XactEvent event)
{
	if (mtm_read_consistency == MTM_READ_STRONG &&
		(event == XACT_EVENT_COMMIT || event == XACT_EVENT_ABORT || event == XACT_EVENT_PREPARE))
		forget_search_path();
}

void
mtm_reads_subtransaction(SubXactEvent event)
{
	if (mtm_read_consistency == MTM_READ_STRONG && event == SUBXACT_EVENT_ABORT_SUB)
		forget_search_path();
}

/* The snapshot that PostgreSQL has taken for what begins now may be too old */
static inline bool
needs_snapshot(void)
{
	return strong_reads() && strong_message != GetCurrentStatementStartTimestamp() &&
		resumed_message != GetCurrentStatementStartTimestamp() && !IsParallelWorker();
}

static inline bool
has_transaction_snapshot(void)
{
	/* an aborted transaction keeps its snapshots until ROLLBACK has run */
	return strong_reads() && IsolationUsesXactSnapshot() && FirstSnapshotSet && IsTransactionState() && !IsParallelWorker();
}

/* The transaction's snapshot is about to be used, and cannot change afterwards */
static SnapshotState
use_transaction_snapshot(const QueryDesc *query)
{
	if (get_snapshot_state() == SNAPSHOT_UNUSED)
		set_snapshot_state(MyBackendType != B_BACKEND ? SNAPSHOT_WEAK :
						   catch_up(query) ? SNAPSHOT_FINAL : SNAPSHOT_BEHIND);
	return get_snapshot_state();
}

static void
refuse_weak_snapshot(void)
{
	ereport(ERROR,
			(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
			 errmsg("cannot perform a strong read with the snapshot of this transaction"),
			 errdetail("The snapshot was taken before this node could be brought up to date."),
			 MyBackendType == B_BACKEND ?
			 errhint("Set multimaster.read_consistency before the first query of the transaction, or use READ COMMITTED.") :
			 errhint("Start the transaction with BEGIN, or use READ COMMITTED.")));
}

/* false: the node does not serve.  Should it do so in a moment, the next query waits */
static bool
wait_for_message(const QueryDesc *query)
{
	if (!catch_up(query))
		return false;
	strong_message = waited_message;
	return true;
}

bool
mtm_reads_executor_start(QueryDesc *query, int eflags)
{
	Snapshot	snapshot;

	if (MyBackendType == B_BACKEND)
		mtm_turn_note_use();
	if ((eflags & EXEC_FLAG_EXPLAIN_ONLY) || query->snapshot == NULL)
		return true;
	if (has_transaction_snapshot())
	{
		if (use_transaction_snapshot(query) == SNAPSHOT_WEAK)
			refuse_weak_snapshot();
		return get_snapshot_state() == SNAPSHOT_FINAL;
	}
	/* the client may have committed the referenced rows while it was sending the data */
	if (copy_message == GetCurrentStatementStartTimestamp() && InNoForceRLSOperation())
		copy_message = strong_message = waited_message = 0;
	if (!needs_snapshot() || query->snapshot->snapshot_type != SNAPSHOT_MVCC)
		return true;
	if (!wait_for_message(query))
		return false;
	snapshot = GetTransactionSnapshot();
	snapshot->curcid = query->snapshot->curcid;
	UnregisterSnapshot(query->snapshot);
	query->snapshot = RegisterSnapshot(snapshot);
	if (IsSubTransaction() && (ActivePortal == NULL || ActivePortal->activeSubid != GetCurrentSubTransactionId()))
	{
		/*
		 * In a function's EXCEPTION block, the active snapshot may be the caller's.  A replacement would be removed if the block
		 * fails, and leave the caller without one.  So the next query gets a new snapshot too.
		 */
		strong_message = 0;
	}
	else if (ActiveSnapshotSet())
	{
		/* functions of the statement see what the statement sees */
		PopActiveSnapshot();
		PushCopiedSnapshot(query->snapshot);
	}
	return true;
}

void
mtm_reads_executor_started(void)
{
	/* a transaction block goes on with another message */
	if (strong_reads())
		forget_search_path();
}

bool
mtm_reads_resume(void)
{
	if (!needs_snapshot() || ActivePortal == NULL || ActivePortal->queryDesc == NULL ||
		strong_message < ActivePortal->creation_time)
		return false;
	resumed_message = GetCurrentStatementStartTimestamp();
	return true;
}

void
mtm_reads_resumed(void)
{
	resumed_message = 0;
}

static bool
copies_table_out(const Node *stmt)
{
	return IsA(stmt, CopyStmt) && ((const CopyStmt *) stmt)->relation != NULL && !((const CopyStmt *) stmt)->is_from;
}

/* With its own snapshot: it has no executor, or functions may run before that starts */
static bool
reads_rows(const Node *stmt)
{
	switch (nodeTag(stmt))
	{
		case T_CopyStmt:
			return !((const CopyStmt *) stmt)->is_from;
		case T_CallStmt:
		case T_CreateTableAsStmt:
		case T_DeclareCursorStmt:
		case T_DoStmt:
		case T_ExecuteStmt:
		case T_ExplainStmt:
			return true;
		default:
			return false;
	}
}

static void
renew_active_snapshot(void)
{
	bool		of_portal = ActivePortal != NULL && ActivePortal->portalSnapshot == GetActiveSnapshot();

	PopActiveSnapshot();
	PushActiveSnapshotWithLevel(GetTransactionSnapshot(),
								of_portal ? ActivePortal->createLevel : GetCurrentTransactionNestLevel());
	if (of_portal)
		ActivePortal->portalSnapshot = GetActiveSnapshot();
}

void
mtm_reads_snapshot_utility(MtmUtility *call)
{
	const Node *stmt = call->pstmt->utilityStmt;

	if (IsA(stmt, CopyStmt) && ((const CopyStmt *) stmt)->is_from)
		copy_message = GetCurrentStatementStartTimestamp();
	if (has_transaction_snapshot() && ActiveSnapshotSet())
	{
		/* the others are refused when they come to a query */
		if (use_transaction_snapshot(NULL) == SNAPSHOT_WEAK && copies_table_out(stmt))
			refuse_weak_snapshot();
		call->is_behind = get_snapshot_state() == SNAPSHOT_BEHIND && reads_rows(stmt);
	}
	else if (needs_snapshot() && reads_rows(stmt) && ActiveSnapshotSet())
	{
		if (wait_for_message(NULL))
			renew_active_snapshot();
		else
			call->is_behind = true;

		/* EXECUTE would not notice that its plan is outdated, unless the plan locks a table */
		AcceptInvalidationMessages();
	}
	mtm_utility_next(call);
}

static bool
is_begin(const Node *stmt)
{
	return IsA(stmt, TransactionStmt) &&
		(((const TransactionStmt *) stmt)->kind == TRANS_STMT_BEGIN ||
		 ((const TransactionStmt *) stmt)->kind == TRANS_STMT_START);
}

void
mtm_reads_utility(MtmUtility *call)
{
	bool		begin = is_begin(call->pstmt->utilityStmt);
	bool		set = IsA(call->pstmt->utilityStmt, VariableSetStmt);
	bool		had_snapshot = FirstSnapshotSet;

	if (begin && strong_reads())
	{
		require_synchronous();
		/* the driver of a monitoring tool may send BEGIN */
		if (!mtm_serves() && source_of("multimaster.read_consistency") >= PGC_S_CLIENT && !prefers_stale_reads())
			mtm_require_readable();
	}
	mtm_utility_next(call);
	if (!(begin || set) || had_snapshot || !strong_reads() || !IsolationUsesXactSnapshot())
		return;
	/* SET TRANSACTION SNAPSHOT, or a process whose snapshot will not be renewed */
	if (FirstSnapshotSet ||
		(MyBackendType != B_BACKEND && get_snapshot_state() == SNAPSHOT_UNUSED && wait_strong(is_left_to_gate)))
		set_snapshot_state(SNAPSHOT_FINAL);
}

/* The hooks have not watched the snapshot so far, so it may have been used */
static void
assign_read_consistency(int value, void *extra)
{
	if (value == MTM_READ_STRONG && mtm_read_consistency != MTM_READ_STRONG && FirstSnapshotSet &&
		get_snapshot_state() == SNAPSHOT_UNUSED)
		set_snapshot_state(SNAPSHOT_WEAK);
}

void
mtm_reads_init(void)
{
	DefineCustomEnumVariable("multimaster.read_consistency",
							 "Sets whether reads wait for transactions committed on other nodes.",
							 "\"local\" reads what this node has applied; \"strong\" sees everything committed on any node before the statement began.",
							 &mtm_read_consistency,
							 MTM_READ_LOCAL, read_consistency_options, PGC_USERSET, 0,
							 NULL, assign_read_consistency, NULL);
	DefineCustomIntVariable("multimaster.read_timeout",
							"Sets the maximum time that a strong read waits for this node to catch up.",
							NULL,
							&mtm_read_timeout,
							10000, 1, INT_MAX, PGC_USERSET, GUC_UNIT_MS, NULL, NULL, NULL);
}
