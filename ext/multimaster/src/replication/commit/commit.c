/*-------------------------------------------------------------------------
 *
 * commit.c
 *		Certified commit in log order, in the backend.
 *
 * At PRE_COMMIT the write set becomes one log entry (and fragments before it,
 * when it is large); the backend sleeps once and wakes when it may commit.
 * proposal.c has that part, and after_commit.c the waits that follow the commit.
 *
 * C1. Whatever can fail is done before the proposal: the serializable check,
 *	   reading the write set from its file, memory for the entry.
 * C2. From its turn on a backend holds off interrupts until the COMMIT
 *	   callback.  Should the commit fail nevertheless, the ABORT callback hands
 *	   the entry to the applier and the client is told 08007, whatever the
 *	   error was (truth.c).
 * C3. A cancel or an error before the worker took the proposal is an ordinary one;
 *	   after that the outcome is the log's, and the client is told 08007.
 *	   statement_timeout limits only the execution of DDL before the proposal, so it always means a rollback.
 * C4. The turn is passed on in the COMMIT callback: after the transaction left
 *	   the proc array (visible), before it drops its locks.
 * C5. What is waited for afterwards (other nodes, standbys) is waited for when
 *	   nobody needs anything of this session any more: neither its locks nor, after
 *	   PREPARE, the prepared transaction, which it holds for itself at first.
 * C6. The COMMIT, PREPARE and ABORT callbacks raise no error and ask for no memory:
 *	   after a commit PostgreSQL would stop the whole server.
 * C7. A cancel that came too late for the commit does not fail its statement afterwards,
 *	   unless that has more to do, as a procedure has.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "commands/tablecmds.h"
#include "miscadmin.h"
#include "replication/logicalworker.h"
#include "replication/origin.h"
#include "storage/predicate.h"
#include "storage/proc.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "async/ddl_agreement/agree.h"
#include "capture/writeset/capture.h"
#include "base/compat/timeouts.h"
#include "commands/maintenance/concurrent.h"
#include "commands/ddl/ddl.h"
#include "async/journal/journal.h"
#include "locks/manager/lock.h"
#include "base/node/node.h"
#include "commands/notify/notify.h"
#include "commands/sequence/sequence.h"
#include "locks/serializable/serial.h"
#include "commands/slots/slots.h"
#include "commands/subscription/subscription.h"
#include "consensus/commit_order/turn.h"
#include "commit.h"
#include "commit_private.h"

static uint64 last_commit_index = 0;

/* When the proposal of this transaction began, and when its turn came */
static instr_time commit_began;
static instr_time turn_came;

/* The transaction's turn came; interrupts are held since then */
static bool in_turn = false;
static uint64 turn_index;

uint64
mtm_last_commit_index(void)
{
	return last_commit_index;
}

bool
mtm_commit_give_up(void)
{
	while (!mtm_txn_withdraw())
	{
		MtmTxnState state = mtm_txn_state();

		switch (state)
		{
			case MTM_TXN_OPEN:
			case MTM_TXN_REJECTED:
			case MTM_TXN_RETRY:
			case MTM_TXN_REFUSED:
				return true;
			case MTM_TXN_UNKNOWN:
			case MTM_TXN_ORPHAN:
				return false;
			case MTM_TXN_TURN:
				/* the ABORT callback passes it on */
				in_turn = true;
				turn_index = mtm_my_slot()->index;
				return false;
			case MTM_TXN_TAKEN:
			case MTM_TXN_ORDERED:
				if (mtm_txn_leave(state))
					return false;
				break;
			case MTM_TXN_SUBMITTED:
				break;
		}
	}
	return true;
}

void
mtm_commit_check(void)
{
	if (replorigin_session_origin != InvalidRepOriginId)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot replicate changes of a session whose replication origin exists only on this node"),
				 errhint("Get its position with pg_replication_origin_progress(), and call pg_replication_origin_drop().  "
						 "Then call pg_replication_origin_create() and pg_replication_origin_advance() in this database.")));
	mtm_require_writable();
	mtm_slots_describe_size();
	(void) mtm_in_doubt_check_serializable(true, true);
	/* the work of a prepared transaction was charged at PREPARE, and its end releases locks */
	mtm_throttle_commit(mtm_writeset_size(), !(mtm_two_phase_flags() & WIRE_TXN_FINISH));
	mtm_group_note_commit();
	if (mtm_txn_doomed())
		mtm_doom_raise();

	INSTR_TIME_SET_CURRENT(commit_began);

	/* Core does this once more later, when it can no longer fail (C1) */
	if (IsolationIsSerializable())
		PreCommit_CheckForSerializationFailure();
}

/* C2 */
static bool
tell_committed(const char *failure)
{
	errmsg("transaction %s is committed in the cluster although its local commit failed",
		   mtm_proposal_id());
	errdetail("The applier will complete it on this node.  This session failed with: %s", failure);
	errhint("Do not retry it.");
	return true;
}

void
mtm_commit_order(void)
{
	MemoryContext context;
	MemoryContext old;
	TimestampTz now;

	mtm_truth_prepare();
	context = AllocSetContextCreate(TopTransactionContext, "multimaster commit",
									ALLOCSET_DEFAULT_SIZES);
	old = MemoryContextSwitchTo(context);
	now = mtm_propose();

	/* C2: nothing but the commit itself from here on */
	HOLD_INTERRUPTS();
	in_turn = true;
	if (mtm_two_phase_flags() != 0)
		mtm_two_phase_begin_truth();
	else
		mtm_truth_begin(tell_committed);
	INSTR_TIME_SET_CURRENT(turn_came);
	turn_index = mtm_my_slot()->index;
	MTM_POINT("commit-turn");
	mtm_after_commit_plan();
	mtm_slots_mark_commit(turn_index, now);
	/* the changes that come from another server get an origin, so that origin = none does not send them back */
	mtm_turn_begin_commit(turn_index, now, mtm_two_phase_flags() == 0 && !IsLogicalWorker() && mtm_session_origin == NULL ?
						  GetTopTransactionIdIfAny() : InvalidTransactionId);
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
}

/* C1: what PostgreSQL's commit does after our callback, and may fail */
static void
fail_now_or_never(void)
{
	mtm_notify_pre_commit();

	/*
	 * ON COMMIT actions that are done already are not done again, and what they delete no
	 * later transaction would have seen.
	 */
	if (MyXactFlags & XACT_FLAGS_ACCESSEDTEMPNAMESPACE)
		PreCommit_on_commit_actions();
}

static bool
tell_may_happen(const char *failure)
{
	if (!mtm_agree_may_happen())
		return false;
	errmsg("it is not known whether the statement has committed");
	errdetail("This session failed with: %s", failure);
	errhint("This node accepts no writes until the outcome is known.  Then check the schema before you retry the statement.");
	return true;
}

/* In an asynchronous cluster.  Only a transaction that all nodes store is decided before its local commit */
static void
commit_to_journal(void)
{
	MtmJournalEntry entry;

	/* mtm_agree_store() stops it */
	if (mtm_agree_has_begun())
		mtm_statement_timer_resume();
	mtm_confine_pre_commit();
	entry = mtm_journal_pre_commit();
	if (!mtm_agree_has_begun())
		return;
	fail_now_or_never();
	if (IsolationIsSerializable())
		PreCommit_CheckForSerializationFailure();
	mtm_truth_prepare();
	mtm_truth_begin(tell_may_happen);
	mtm_agree_store(&entry);
}

static void
pre_commit(void)
{
	mtm_two_phase_pre_commit();
	mtm_unseen_check();
	mtm_sequence_pre_commit();
	mtm_build_pre_commit();
	mtm_serial_pre_commit();
	if (mtm_writeset_is_empty())
	{
		(void) mtm_in_doubt_check_serializable(TransactionIdIsValid(GetTopTransactionIdIfAny()), true);
		return;
	}
	mtm_transaction_timer_restart();
	if (mtm_shared->eventual)
	{
		commit_to_journal();
		return;
	}
	mtm_commit_check();
	fail_now_or_never();
	mtm_ddl_pre_commit();
	mtm_commit_order();
}

/* The index is visible, or void: pass the turn on */
void
mtm_commit_done(XLogRecPtr lsn)
{
	mtm_turn_end_commit(turn_index);
	mtm_txn_close();
	in_turn = false;
	mtm_truth_end();
	last_commit_index = turn_index;
	mtm_sequence_committed(turn_index);
	/* the client is to hear of the commit */
	mtm_forget_transaction_timeout();
	mtm_after_commit_begin(turn_index, lsn);
	RESUME_INTERRUPTS();
	mtm_count_commit();
	mtm_throttle_committed();
	mtm_latency_count(&commit_began, &turn_came);
}

void
mtm_commit_forget(bool in_log)
{
	mtm_statement_timer_stop();
	mtm_truth_end();
	mtm_proposal_forget(in_log);
	mtm_hot_rows_end(in_log);
	mtm_serial_end(in_log);
	mtm_sequence_end();
	mtm_notify_end();
	mtm_two_phase_end();
	mtm_writeset_reset();
	mtm_txn_forget_seen();
}

void
mtm_commit_transaction(XactEvent event)
{
	bool		in_log;

	if (mtm_shared == NULL || MyProc == NULL)
		return;

	switch (event)
	{
		case XACT_EVENT_PRE_COMMIT:
			pre_commit();
			break;

		case XACT_EVENT_COMMIT:
			in_log = in_turn;
			if (in_turn)
			{
				mtm_turn_send_invalidations();
				mtm_commit_done(XactLastCommitEnd);
			}
			mtm_commit_forget(in_log);
			break;

		case XACT_EVENT_ABORT:
			/* whatever the error: nobody else would pass on a turn that came meanwhile */
			if (in_turn || (mtm_proposal_has_id() && !mtm_commit_give_up()))
				mtm_in_doubt_keep_locks();
			if (in_turn)
			{
				/* certified, but the local commit failed: the applier's now */
				uint64		index = turn_index;

				in_turn = false;
				mtm_turn_abort_commit();
				mtm_txn_note_orphan();
				mtm_txn_close();
				mtm_turn_orphan(index);
				mtm_count_replayed();
				mtm_count_abort(MTM_ABORT_UNKNOWN);
			}
			mtm_commit_forget(false);
			break;

		case XACT_EVENT_PRE_PREPARE:
			mtm_serial_pre_prepare();
			mtm_two_phase_pre_prepare();
			break;

		case XACT_EVENT_PREPARE:
			in_log = in_turn;
			if (in_turn)
			{
				/* its record is on disk; where it ends is PostgreSQL's secret */
				mtm_commit_done(GetFlushRecPtr(NULL));
				mtm_after_commit_prepared();
			}
			mtm_commit_forget(in_log);
			break;

		case XACT_EVENT_PARALLEL_PRE_COMMIT:
		case XACT_EVENT_PARALLEL_COMMIT:
		case XACT_EVENT_PARALLEL_ABORT:
			break;
	}
}

void
mtm_commit_init(void)
{
	mtm_after_commit_init();
	mtm_trial_wait_init();
	mtm_ship_init();
	mtm_recheck_init();
	mtm_throttle_init();
	mtm_throttle_rate_init();
}
