/*-------------------------------------------------------------------------
 *
 * row_fence.c
 *		A session waits for its node's turn with a row that several nodes keep writing.
 *
 * Before it locks a contended row (contention.c), it gets in line for it at the leader
 * (core/lock/lock_fence.c).  When that answers, it waits until the row's newest version
 * is applied here.  From then on it is as on one server: READ COMMITTED goes on with that
 * version, the other levels fail if their snapshot is older.  To wait would make it so each
 * time: the session's next transaction therefore gets the same fences at BEGIN.
 *
 * A transaction that has written the row without a fence hears at COMMIT that it is another
 * node's turn.  It gets in line, too.  Most often the applier then aborts it; but the other one
 * may roll back or take too long, and then it is proposed again.
 *
 * F1. A fence only saves repetitions.  Without it a statement goes on, and certification judges.
 * F2. No wait is longer than multimaster.row_fence_timeout, or lock_timeout.  All of them are in
 *	   state OPEN: the transaction can be cancelled, and doomed.
 * F3. Who has waited in vain gives up all that he has, and no later statement of that
 *	   transaction waits.
 * F4. Who would close a circle of locks of fenced rows on this node fails at once, with 40001
 *	   (row_locks.c).  The leader sees circles of fences.  Who would close one of those fails if
 *	   it has locked all of its rows exclusively; else there may be no conflict, and it has
 *	   waited in vain.
 * F5. A circle may also pass through both the line and a lock.  So a session in line has waited
 *	   in vain when it holds up one that keeps other nodes from a row that it does not itself.
 *	   In COMMIT it fails then, with 40001.
 * F6. The entry of a transaction ends its fences.  If there is none, the session does.
 * F7. A fence has the mode of its lock, so those who do not conflict neither wait for each other
 *	   nor keep the row contended.  Where that mode has proved too weak, the session's next
 *	   transaction with that row asks for the stronger one at its first lock.
 * F8. A retry that locks the row while the applier is behind will probably fail again, and many of
 *	   them keep the applier from ever getting the row.  So a retry that would go on without the
 *	   row's newest version first waits for the applier, for longer than F2 allows.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "storage/proc.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "base/compat/proc.h"
#include "base/node/node.h"
#include "lock.h"

/* F5: between two looks.  The interval grows, or a long queue would keep the processors busy. */
#define LOOK_MS			5
#define MAX_LOOK_MS		100
/* F8, in units of multimaster.row_fence_timeout */
#define RETRY_TIMEOUTS	5
/* F7 */
#define NEEDED_ROWS		64

static int	row_fence_timeout;	/* ms */

/* What this transaction has, in the order in which it came to them */
static MtmRowModes fences;
/* The last of them is only asked for; so it stays when an error ends the wait */
static bool in_line = false;

/* F3 */
static bool retrying = false;	/* F8: the last transaction that wanted a fence did not commit */
static bool waited_in_vain = false;
/* In COMMIT, F2 is for all waits together; 0: there was none */
static TimestampTz commit_deadline = 0;

/* What a transaction had when its snapshot proved too old, and until when it may be repeated */
static MtmRowModes again;
static TimestampTz again_until;

/* F7: for the next fence of that row; rows may push each other out */
typedef struct StrongerModeHint
{
	uint64		key;
	uint8		mode;
} StrongerModeHint;

static StrongerModeHint needed[NEEDED_ROWS];

typedef enum Failure
{
	TIME_IS_OVER,
	CIRCLE_OF_NODES,
	CIRCLE_ON_THIS_NODE
} Failure;

typedef enum WaitPoint
{
	BEFORE_SNAPSHOT,
	BEFORE_LOCK,
	IN_COMMIT
} WaitPoint;

static void
release_hot_row_locks(void)
{
	if (fences.n > 0)
		mtm_fence_ask(MTM_FENCE_ROWS, NULL, NULL, 0, 0);
	fences.n = 0;
	in_line = false;
}

static void
raise_conflict(Oid relid, Failure failure)
{
	const char *table = get_rel_name(relid);

	release_hot_row_locks();
	mtm_count_abort(MTM_ABORT_CERTIFICATION);
	mtm_count_conflict(relid, MTM_ABORT_CERTIFICATION);
	mtm_contention_session_lost();
	if (table == NULL)
		table = "?";
	ereport(ERROR,
			(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
			 failure == CIRCLE_ON_THIS_NODE ?
			 errmsg("could not serialize access due to concurrent update") :
			 errmsg("could not serialize access due to concurrent update on another node"),
			 failure != TIME_IS_OVER ?
			 errdetail("Waiting for the cluster-wide lock on a row of table \"%s\" could have caused a deadlock.", table) :
			 errdetail("The transaction timed out waiting for the cluster-wide lock on a row of table \"%s\".", table),
			 failure != TIME_IS_OVER ?
			 errhint("The transaction might succeed if retried.  Consider changing rows in the same order in all transactions.") :
			 errhint("The transaction might succeed if retried.  Consider raising multimaster.row_fence_timeout.")));
}

/* F7 */
static void
note_needed(uint64 key, uint8 mode)
{
	needed[key % NEEDED_ROWS] = (StrongerModeHint) {key, mode};
}

/* F7; once, so that a session which goes on to share the row does share it */
static uint8
take_needed(uint64 key, uint8 mode)
{
	const StrongerModeHint was = needed[key % NEEDED_ROWS];

	if (was.key != key)
		return mode;
	note_needed(key, CERT_KEY_SHARE);
	return Max(mode, was.mode);
}

/* ---- circles ---- */

/* F4, in line */
static bool
has_locked_all_exclusively(void)
{
	for (int i = 0; i < fences.n - 1; i++)
	{
		if (!mtm_row_locks_has(fences.key[i], Max(fences.mode[i], CERT_NO_KEY_UPDATE)))
			return false;
	}
	return true;
}

/* F5 */
static bool
holds_up_other_fences(void)
{
	bool	   *waiters = NULL;
	bool		found = false;

	for (int procno = 0; procno < mtm_turn->n_slots && !found; procno++)
	{
		const volatile PGPROC *proc = &ProcGlobal->allProcs[procno];
		MtmRowModes its;
		int			i = 0;

		if (proc->waitLock == NULL || (waiters != NULL && !waiters[procno]))
			continue;
		mtm_fence_rows_of(procno, &its);
		while (i < its.n && mtm_row_modes_cover(&fences, fences.n - 1, its.key[i], its.mode[i]))
			i++;
		if (i == its.n)
			continue;
		if (waiters == NULL)
			waiters = mtm_waiters_of(MyProc);
		found = waiters[procno];
	}
	if (waiters != NULL)
		pfree(waiters);
	return found;
}

/* ---- in line ---- */

/* F2 */
static TimestampTz
deadline_from_now(void)
{
	int			ms = LockTimeout > 0 ? Min(LockTimeout, row_fence_timeout) : row_fence_timeout;

	return TimestampTzPlusMilliseconds(mtm_steady_time(), ms);
}

/*
 * Less than others wait with the same setting, so that an idle holder makes no COMMIT fail.
 * The leader's clock falls behind whenever its worker does not run (consensus/worker/clock.c).
 */
static int
fence_lasts_ms(void)
{
	return row_fence_timeout - row_fence_timeout / 8;
}

/* Returns GRANTED, DEADLOCK, or REFUSED for all else */
static MtmFenceState
wait_for_answer(Oid relid, uint64 term, WaitPoint moment, TimestampTz deadline, uint64 *index)
{
	TimestampTz look_at = TimestampTzPlusMilliseconds(mtm_steady_time(), LOOK_MS);
	int			look_ms = LOOK_MS;

	mtm_wait_restart(MTM_WAIT_HOT_ROW);
	for (;;)
	{
		MtmFenceState state = mtm_fence_state(MTM_FENCE_ROWS, index);
		TimestampTz now = mtm_steady_time();

		if (state != MTM_FENCE_ASKED && state != MTM_FENCE_SENT)
			return state;
		/* the line goes with its leader */
		if (now >= deadline || mtm_shared->term != term || mtm_shared->node_state != ORDER_NODE_ONLINE)
			return MTM_FENCE_REFUSED;
		if (now >= look_at)
		{
			/* a statement may go on without; COMMIT would be told to wait again */
			if (holds_up_other_fences())
			{
				if (moment == IN_COMMIT)
					raise_conflict(relid, CIRCLE_OF_NODES);
				return MTM_FENCE_REFUSED;
			}
			look_ms = Min(look_ms + look_ms / 2, MAX_LOOK_MS);
			look_at = TimestampTzPlusMilliseconds(now, look_ms);
		}
		mtm_wait_abortable(TimestampDifferenceMilliseconds(now, Min(look_at, deadline)), MTM_WAIT_HOT_ROW);
	}
}

/* There is room for the key.  Returns as wait_for_answer(); unless GRANTED, F3 */
static MtmFenceState
get_fence(Oid relid, uint64 key, uint8 mode, WaitPoint moment, TimestampTz deadline)
{
	const uint64 applied = mtm_turn_applied();
	const uint64 term = mtm_shared->term;
	MtmFenceState answer;
	uint64		index = 0;

	mtm_row_modes_add(&fences, key, mode);
	in_line = true;
	mtm_fence_ask(MTM_FENCE_ROWS, fences.key, fences.mode, fences.n, fence_lasts_ms());
	answer = wait_for_answer(relid, term, moment, deadline, &index);
	if (answer != MTM_FENCE_GRANTED)
	{
		/* nobody expects BEGIN to fail */
		if (answer == MTM_FENCE_DEADLOCK && moment != BEFORE_SNAPSHOT && has_locked_all_exclusively())
			raise_conflict(relid, CIRCLE_OF_NODES);
		release_hot_row_locks();
		waited_in_vain = true;
		return answer;
	}
	in_line = false;
	if (index <= applied)
		mtm_contention_note_free_lock(key, mode);
	else
	{
		mtm_contention_raise(relid, key, mode);
		mtm_fence_wait_applied(index, term, deadline);
	}
	return answer;
}

bool
mtm_row_fence_is_likely(Oid relid)
{
	return mtm_contention_in_table(relid) && mtm_lock_waits == MTM_LOCK_WAITS_CONTENDED &&
		row_fence_timeout > 0 && !waited_in_vain &&
		fences.n < WIRE_MAX_FENCE_KEYS && mtm_shared->node_state == ORDER_NODE_ONLINE;
}

/* Without status_lock: F1 */
static bool
leader_knows_modes(void)
{
	return wire_version_of(mtm_shared->member[mtm_shared->leader].product_version) >= WIRE_FENCE_MODES_SINCE;
}

/* F8.  The statement began to wait at that time. */
static void
let_applier_catch_up(TimestampTz began)
{
	const int	ms = Min(RETRY_TIMEOUTS * row_fence_timeout, LockTimeout > 0 ? LockTimeout : INT_MAX);

	mtm_fence_wait_applied(mtm_shared->commit_index, mtm_shared->term, TimestampTzPlusMilliseconds(began, ms));
}

void
mtm_row_fence(Oid relid, uint64 key, uint8 mode, bool shared)
{
	const bool	fenced = mtm_row_modes_cover(&fences, fences.n, key, CERT_KEY_SHARE);
	uint8		asked = mode;

	/* with its lock but no fence, we would wait behind nodes that wait for sessions that wait for us */
	if (!fenced && (shared || !mtm_contention_of_row(key, mode)))
		return;
	if (!leader_knows_modes())
	{
		if (mode == CERT_KEY_SHARE)
			return;
		asked = CERT_NO_KEY_UPDATE;
	}
	else if (!fenced)
		asked = take_needed(key, mode);
	else if (mtm_row_locks_has(key, CERT_KEY_SHARE))
		note_needed(key, mode);

	/* it may have no XID yet, and must hear of its end */
	mtm_involved = true;
	if (!mtm_row_locks_want(key, mode))
		raise_conflict(relid, CIRCLE_ON_THIS_NODE);
	if (!mtm_row_modes_cover(&fences, fences.n, key, asked))
	{
		const TimestampTz began = mtm_steady_time();
		const TimestampTz deadline = deadline_from_now();
		const MtmFenceState answer = get_fence(relid, key, asked, BEFORE_LOCK, deadline);

		if (retrying && (answer == MTM_FENCE_REFUSED || mtm_steady_time() >= deadline))
			let_applier_catch_up(began);
	}
}

void
mtm_row_fence_in_commit(Oid relid, uint64 key, uint8 mode)
{
	const MtmRowModes had = fences;

	mtm_contention_raise(relid, key, mode);
	note_needed(key, mode);
	if (commit_deadline == 0)
		commit_deadline = deadline_from_now();
	if (mtm_steady_time() >= commit_deadline)
		raise_conflict(relid, TIME_IS_OVER);
	/* if it had this one, that has run out */
	fences.n = 0;
	for (int i = 0; i < had.n && fences.n < WIRE_MAX_FENCE_KEYS - 1; i++)
	{
		if (had.key[i] != key || had.mode[i] < mode)
			mtm_row_modes_add(&fences, had.key[i], had.mode[i]);
	}

	/*
	 * There is one more attempt in any case: the other's fence may have gone, too.  After
	 * DEADLOCK it may also wait again, for it has no fence left to close a circle with.
	 */
	if (get_fence(relid, key, mode, IN_COMMIT, commit_deadline) == MTM_FENCE_REFUSED)
		commit_deadline = mtm_steady_time();
}

void
mtm_row_fence_rejected(Oid relid, uint64 key, uint8 mode)
{
	mtm_contention_raise(relid, key, mode);
	mtm_contention_session_lost();
	note_needed(key, mode);
}

void
mtm_row_fence_outdated(void)
{
	again = fences;
	if (again.n > 0)
		again_until = deadline_from_now();
}

static bool
may_choose_isolation(Node *stmt)
{
	if (IsA(stmt, TransactionStmt))
		return castNode(TransactionStmt, stmt)->kind == TRANS_STMT_BEGIN ||
			castNode(TransactionStmt, stmt)->kind == TRANS_STMT_START;
	return IsA(stmt, VariableSetStmt);
}

void
mtm_row_fence_utility(MtmUtility *call)
{
	const bool	may_begin = again.n > 0 && may_choose_isolation(call->pstmt->utilityStmt);
	TimestampTz deadline;
	int			n;

	mtm_utility_next(call);
	if (!may_begin || !IsTransactionBlock() || !IsolationUsesXactSnapshot() || FirstSnapshotSet)
		return;
	n = again.n;
	again.n = 0;
	if (XactReadOnly || fences.n > 0 || row_fence_timeout == 0 || mtm_steady_time() >= again_until)
		return;
	deadline = deadline_from_now();
	mtm_involved = true;
	for (int i = 0; i < n && !waited_in_vain; i++)
		(void) get_fence(InvalidOid, again.key[i], again.mode[i], BEFORE_SNAPSHOT, deadline);
}

void
mtm_row_fence_subtransaction(SubXactEvent event, SubTransactionId subid)
{
	if (event != SUBXACT_EVENT_ABORT_SUB)
		return;
	mtm_row_locks_undo(subid);
	/* nobody waits for the answer any more */
	if (in_line)
		release_hot_row_locks();
}

void
mtm_row_fence_end(bool in_log)
{
	retrying = !in_log && (retrying || fences.n > 0 || waited_in_vain);
	/* F6 */
	if (in_log)
	{
		if (fences.n > 0)
			mtm_fence_forget(MTM_FENCE_ROWS);
		fences.n = again.n = 0;
		mtm_contention_session_won();
	}
	mtm_row_locks_end();
	release_hot_row_locks();
	waited_in_vain = false;
	commit_deadline = 0;
}

void
mtm_row_fence_init(void)
{
	DefineCustomIntVariable("multimaster.row_fence_timeout",
							"Sets the maximum time to wait for the cluster-wide lock on a hot row.",
							"The lock is held for nearly the same time at most.  0 disables these locks, which can cause many retries.",
							&row_fence_timeout,
							1000, 0, 3600 * 1000, PGC_USERSET, GUC_UNIT_MS, NULL, NULL, NULL);
}
