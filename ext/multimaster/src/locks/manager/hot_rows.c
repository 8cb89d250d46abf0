/*-------------------------------------------------------------------------
 *
 * hot_rows.c
 *		Makes the writers of a hot row on different nodes queue instead of abort.
 *
 * With multimaster.lock_waits = contended, the node that wrote a row last would win every later conflict
 * over it.  So before a session locks a hot row (contention.c), it takes a claim on it from the lock
 * manager (core/lock, M11), and waits until the row's newest version has been applied here.  PostgreSQL's
 * rules then apply: READ COMMITTED uses that version, and higher isolation levels fail if their snapshot
 * is older.  Their retry would fail in the same way after each wait, so the session's next transaction
 * takes the same claims at BEGIN, before its snapshot.
 *
 * If a transaction has written the row without a claim, the leader may tell it at COMMIT that another
 * node holds one.  It then joins the queue too.  Usually the applier aborts it while it waits, but if
 * the holder rolls back or takes too long, it is proposed again.
 *
 * These claims are not on the stack of row_claims.c.  A transaction that has claims there counts as having
 * locked all its rows, and relies on keeping them.
 *
 * W1. The claims only avoid retries.  A statement can proceed without one; certification detects conflicts.
 * W2. No wait exceeds lock_timeout or, except for W8, multimaster.row_fence_timeout.  All waits happen
 *	   in transaction state OPEN, so the transaction can be canceled, or aborted by the applier.
 * W3. After a failed wait, the transaction releases all these claims, and its later statements request none.
 * W4. All nodes would wait for a deadlock on hot rows, so it must not last for deadlock_timeout.  A session
 *	   that would cause one on this node fails at once with SQLSTATE 40001.  If the leader finds one, the
 *	   session fails if it has locked all its hot rows exclusively.  Otherwise there may be no real conflict,
 *	   and only its wait fails (W3).
 * W5. A deadlock can also involve both the leader's queue and a local lock.  So a queued session gives
 *	   up its wait if it blocks another local session, unless it also holds all of that session's claims.
 *	   At COMMIT, it fails with SQLSTATE 40001 instead.
 * W6. A claim ends with its (sub)transaction, or shortly before the timeout of those who wait for it.
 * W7. A claim has the mode of the row lock, so compatible lockers neither wait for each other nor keep
 *	   the row hot.  If that mode proves too weak, the session's next transaction requests the stronger
 *	   one when it first locks the row.
 * W8. A retry that locks the row while the applier is behind will probably fail again, and many such
 *	   retries can starve the applier of the row.  So a retry that would proceed without the row's
 *	   newest version first waits for the applier, for longer than multimaster.row_fence_timeout.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "storage/proc.h"
#include "storage/spin.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "base/compat/proc.h"
#include "base/node/node.h"
#include "claims_private.h"

/* Of one transaction */
#define MAX_HOT_ROWS	32
/* W4, W5: interval between deadlock checks.  It grows, so that a long queue does not waste CPU time. */
#define LOOK_MS			5
#define MAX_LOOK_MS		100
/* W8: how long a retry waits for the applier, in multiples of multimaster.row_fence_timeout */
#define RETRY_TIMEOUTS	5
/* W7: number of rows for which a session remembers a stronger mode */
#define NEEDED_ROWS		64

#define NOT_LOCKED		(-1)

typedef struct RowLock
{
	uint64		key;
	int			mode;			/* enum cert_mode */
} RowLock;

/*
 * A claim may precede PostgreSQL's lock or be stronger, so W4 needs that lock's mode too.  It is never overstated.
 * It may be understated, since PostgreSQL detects any deadlock that we miss.
 */
typedef struct HotRow
{
	uint64		key;
	int8		mode;
	int8		local_mode;		/* or NOT_LOCKED */
	lock_handle handle;
	SubTransactionId claimed_in;
	SubTransactionId locked_in;
} HotRow;

typedef struct HotRows
{
	int			n;
	HotRow		row[MAX_HOT_ROWS];	/* in the order of the requests; a row may recur in a stronger mode */
	bool		waits;			/* is about to take PostgreSQL's lock on "wanted", or waits for it */
	RowLock		wanted;
} HotRows;

/* Written only by its own session, under the mutex */
typedef struct HotRowsSlot
{
	slock_t		mutex;
	HotRows		rows;
} HotRowsSlot;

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

static int	row_fence_timeout;	/* ms */

static HotRowsSlot *slots = NULL;	/* indexed by pgprocno */
/* This session's slot, or NULL if the transaction has not used it */
static HotRowsSlot *mine = NULL;

/* Failures that change how we wait.  waited_in_vain means that a wait of this transaction has failed (W3). */
static bool retrying = false;	/* W8: the last transaction that requested a claim did not commit */
static bool waited_in_vain = false;
/* W2: deadline shared by all waits during COMMIT, or 0 before the first */
static TimestampTz commit_deadline = 0;

/*
 * The claims of the last transaction that failed because its snapshot was too old.  A retry that begins
 * before again_until takes them at BEGIN.
 */
static HotRows again;
static TimestampTz again_until;

/* W7: the mode to request for a row's next claim.  A hash collision overwrites the hint. */
static RowLock needed[NEEDED_ROWS];

/* ---- this session's list ---- */

static void
use_slot(void)
{
	Assert(mine != NULL || (slots[mtm_my_procno].rows.n == 0 && !slots[mtm_my_procno].rows.waits));
	mine = &slots[mtm_my_procno];
	/* The transaction may have no XID yet, so make sure that our end-of-transaction cleanup runs */
	mtm_involved = true;
}

/* The first of our first n claims that is on this row, in this mode or a stronger one; or NULL */
static HotRow *
find_claim(int n, uint64 key, int mode)
{
	for (int i = 0; i < n; i++)
	{
		if (mine->rows.row[i].key == key && mine->rows.row[i].mode >= mode)
			return &mine->rows.row[i];
	}
	return NULL;
}

/* The strongest mode in which that session is known to have PostgreSQL's lock, or NOT_LOCKED */
static int
local_mode_of(const HotRows *rows, uint64 key)
{
	int			mode = NOT_LOCKED;

	for (int i = 0; i < rows->n; i++)
	{
		if (rows->row[i].key == key)
			mode = Max(mode, rows->row[i].local_mode);
	}
	return mode;
}

/* Releases the claims from this position on.  Raises no error. */
static void
release_from(int n)
{
	const int	had = mine->rows.n;

	Assert(n >= 0 && n <= had);
	SpinLockAcquire(&mine->mutex);
	mine->rows.n = n;
	mine->rows.waits = false;
	SpinLockRelease(&mine->mutex);
	for (int i = n; i < had; i++)
		mtm_claim_withdraw(mine->rows.row[i].handle);
}

static void
release_one(int i)
{
	HotRow	   *row = mine->rows.row;
	const HotRow released = row[i];
	const int	last = mine->rows.n - 1;

	SpinLockAcquire(&mine->mutex);
	row[i] = row[last];
	row[last] = released;
	SpinLockRelease(&mine->mutex);
	release_from(last);
}

static void
raise_conflict(Oid relid, Failure failure)
{
	const char *table = get_rel_name(relid);

	release_from(0);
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
			 errdetail("Waiting for the cluster-wide lock on a row of table \"%s\" could have caused a deadlock.",
					   table) :
			 errdetail("The transaction timed out waiting for the cluster-wide lock on a row of table \"%s\".", table),
			 failure != TIME_IS_OVER ?
			 errhint("The transaction might succeed if retried.  "
					 "Consider changing rows in the same order in all transactions.") :
			 errhint("The transaction might succeed if retried.  Consider raising multimaster.row_fence_timeout.")));
}

/* W7: remembers the mode to request the next time this session claims the row */
static void
note_needed(uint64 key, uint8 mode)
{
	needed[key % NEEDED_ROWS] = (RowLock) {key, mode};
}

/*
 * W7: returns the mode to request for a row.  A hint is used only once, so that a session that goes
 * back to shared locks stops excluding others.
 */
static uint8
take_needed(uint64 key, uint8 mode)
{
	const RowLock was = needed[key % NEEDED_ROWS];

	if (was.key != key)
		return mode;
	note_needed(key, CERT_KEY_SHARE);
	return Max(mode, was.mode);
}

/* ---- deadlock detection ---- */

static void
read_slot(int procno, HotRows *rows)
{
	SpinLockAcquire(&slots[procno].mutex);
	*rows = slots[procno].rows;
	SpinLockRelease(&slots[procno].mutex);
}

static bool
holds_up(const HotRows *rows, RowLock wanted)
{
	const int	mode = local_mode_of(rows, wanted.key);

	return mode != NOT_LOCKED && cert_modes_conflict(mode, wanted.mode);
}

/*
 * W4: advertises the lock that we want, and returns true if the waits of local sessions lead from it back to us.
 * If two sessions complete a cycle at the same time, at least one of them sees it.
 */
static bool
closes_local_cycle(RowLock lock)
{
	RowLock		wanted[MAX_HOT_ROWS] = {lock};
	int			n = 1;

	SpinLockAcquire(&mine->mutex);
	mine->rows.wanted = lock;
	mine->rows.waits = true;
	SpinLockRelease(&mine->mutex);
	if (mine->rows.n == 0)
		return false;
	pg_memory_barrier();
	for (int w = 0; w < n; w++)
	{
		for (int procno = 0; procno < mtm_turn->n_slots; procno++)
		{
			HotRows		its;
			int			i = 0;

			if (procno == mtm_my_procno || !slots[procno].rows.waits)
				continue;
			read_slot(procno, &its);
			if (!its.waits || !holds_up(&its, wanted[w]))
				continue;
			if (holds_up(&mine->rows, its.wanted))
				return true;
			while (i < n && (wanted[i].key != its.wanted.key || wanted[i].mode < its.wanted.mode))
				i++;
			if (i == n && n < MAX_HOT_ROWS)
				wanted[n++] = its.wanted;
		}
	}
	return false;
}

/* W4: has this session other hot rows than the one that it is queued for, and has it locked them all exclusively? */
static bool
has_locked_all_exclusively(void)
{
	const HotRows *rows = &mine->rows;

	for (int i = 0; i < rows->n - 1; i++)
	{
		if (local_mode_of(rows, rows->row[i].key) < Max(rows->row[i].mode, CERT_NO_KEY_UPDATE))
			return false;
	}
	return rows->n > 1;
}

/* W5: is a local session waiting for our locks, while it has a claim that we do not hold? */
static bool
holds_up_other_claims(void)
{
	bool	   *waiters = NULL;
	bool		found = false;

	for (int procno = 0; procno < mtm_turn->n_slots && !found; procno++)
	{
		const volatile PGPROC *proc = &ProcGlobal->allProcs[procno];
		HotRows		its;
		int			i = 0;

		if (proc->waitLock == NULL || (waiters != NULL && !waiters[procno]))
			continue;
		read_slot(procno, &its);
		while (i < its.n && find_claim(mine->rows.n - 1, its.row[i].key, its.row[i].mode) != NULL)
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

/* ---- waiting in the leader's queue ---- */

/* W2: returns the deadline for a wait that begins now */
static TimestampTz
deadline_from_now(void)
{
	int			ms = LockTimeout > 0 ? Min(LockTimeout, row_fence_timeout) : row_fence_timeout;

	return TimestampTzPlusMilliseconds(mtm_steady_time(), ms);
}

/*
 * W6: returns how long a claim lasts.  This is shorter than the timeout of waiters with the same setting,
 * so that an idle holder cannot make their COMMIT fail.  The margin is for the messages.
 */
static int
claim_lasts_ms(void)
{
	return row_fence_timeout - row_fence_timeout / 8;
}

/* Waits for the answer to our last request.  Returns LOCK_GRANTED, LOCK_DEADLOCK, or else LOCK_EXPIRED. */
static enum lock_state
wait_for_answer(Oid relid, lock_handle handle, WaitPoint moment, TimestampTz deadline, uint64 *index)
{
	TimestampTz look_at = TimestampTzPlusMilliseconds(mtm_steady_time(), LOOK_MS);
	int			look_ms = LOOK_MS;

	mtm_wait_restart(MTM_WAIT_HOT_ROW);
	for (;;)
	{
		const enum lock_state state = mtm_claim_state(handle, index);
		const TimestampTz now = mtm_steady_time();

		/* An optional claim is refused only because of a deadlock */
		if (state != LOCK_WAITING)
			return state == LOCK_REFUSED ? LOCK_DEADLOCK : state;
		if (now >= deadline || mtm_shared->node_state != ORDER_NODE_ONLINE)
			return LOCK_EXPIRED;
		if (now >= look_at)
		{
			/* W5: a statement can proceed without the claim, but a COMMIT would only be queued again */
			if (holds_up_other_claims())
			{
				if (moment == IN_COMMIT)
					raise_conflict(relid, CIRCLE_OF_NODES);
				return LOCK_EXPIRED;
			}
			/* W4: a cycle is closed by the request of a session that has other claims, so one check suffices */
			if (look_ms == LOOK_MS && (mine->rows.n > 1 || mtm_claims_any()))
				mtm_claim_suspect(handle);
			look_ms = Min(look_ms + look_ms / 2, MAX_LOOK_MS);
			look_at = TimestampTzPlusMilliseconds(now, look_ms);
		}
		mtm_wait_abortable(TimestampDifferenceMilliseconds(now, Min(look_at, deadline)), MTM_WAIT_HOT_ROW);
	}
}

/*
 * Requests one more claim, and waits for it.  Returns the result of wait_for_answer().  Unless that is
 * LOCK_GRANTED, all our claims are released (W3).
 */
static enum lock_state
claim_row(Oid relid, uint64 key, uint8 mode, WaitPoint moment, TimestampTz deadline)
{
	const uint64 applied = mtm_turn_applied();
	const uint64 term = mtm_shared->term;
	const SubTransactionId subid = GetCurrentSubTransactionId();
	const struct lock_claim claim = {
		.space = LOCK_SPACE_HOT_ROWS,.key = key,.mode = mode,.flags = LOCK_OPTIONAL,.lasts_ms = claim_lasts_ms()
	};
	const lock_handle handle = mtm_claim_request(claim);
	enum lock_state answer = LOCK_EXPIRED;
	uint64		index = 0;

	Assert(mine->rows.n < MAX_HOT_ROWS);
	if (handle != 0)
	{
		SpinLockAcquire(&mine->mutex);
		mine->rows.row[mine->rows.n++] = (HotRow) {key, mode, NOT_LOCKED, handle, subid};
		SpinLockRelease(&mine->mutex);
		answer = wait_for_answer(relid, handle, moment, deadline, &index);
	}
	if (answer != LOCK_GRANTED)
	{
		/* W4: fail on a real deadlock, except in BEGIN, which applications do not expect to fail */
		if (answer == LOCK_DEADLOCK && moment != BEFORE_SNAPSHOT && has_locked_all_exclusively())
			raise_conflict(relid, CIRCLE_OF_NODES);
		release_from(0);
		waited_in_vain = true;
	}
	else if (index <= applied)
		mtm_contention_note_free_lock(key, mode);
	else
	{
		mtm_contention_raise(relid, key, mode);
		mtm_fence_wait_applied(index, term, deadline);
	}
	return answer;
}

bool
mtm_hot_row_is_likely(Oid relid)
{
	return mtm_contention_in_table(relid) && mtm_lock_waits == MTM_LOCK_WAITS_CONTENDED &&
		row_fence_timeout > 0 && !waited_in_vain &&
		(mine == NULL || mine->rows.n < MAX_HOT_ROWS) && mtm_shared->node_state == ORDER_NODE_ONLINE;
}

/* W8: waits for the applier to catch up.  "began" is when the statement started to wait for the claim. */
static void
let_applier_catch_up(TimestampTz began)
{
	const int	ms = Min(RETRY_TIMEOUTS * row_fence_timeout, LockTimeout > 0 ? LockTimeout : INT_MAX);

	mtm_fence_wait_applied(mtm_shared->commit_index, mtm_shared->term, TimestampTzPlusMilliseconds(began, ms));
}

void
mtm_hot_row_lock(Oid relid, uint64 key, uint8 mode, bool shared)
{
	const bool	claimed = mine != NULL && find_claim(mine->rows.n, key, CERT_KEY_SHARE) != NULL;
	uint8		asked = mode;

	/*
	 * Request no new claim unless the row is hot, nor if we have already locked it FOR SHARE or
	 * stronger ("shared").  In that case we could queue behind other nodes that wait for local
	 * sessions, which in turn wait for us.
	 */
	if (!claimed && (shared || !mtm_contention_of_row(key, mode)))
		return;
	use_slot();
	if (!claimed)
		asked = take_needed(key, mode);
	else if (local_mode_of(&mine->rows, key) != NOT_LOCKED)
		note_needed(key, mode);

	if (local_mode_of(&mine->rows, key) < mode && closes_local_cycle((RowLock) {key, mode}))
		raise_conflict(relid, CIRCLE_ON_THIS_NODE);
	if (find_claim(mine->rows.n, key, asked) == NULL)
	{
		const TimestampTz began = mtm_steady_time();
		const TimestampTz deadline = deadline_from_now();
		const enum lock_state answer = claim_row(relid, key, asked, BEFORE_LOCK, deadline);

		if (retrying && (answer == LOCK_EXPIRED || mtm_steady_time() >= deadline))
			let_applier_catch_up(began);
	}
}

void
mtm_hot_row_tried(bool locked, bool outdated)
{
	if (mine != NULL && mine->rows.waits)
	{
		HotRow	   *row = find_claim(mine->rows.n, mine->rows.wanted.key, mine->rows.wanted.mode);
		const SubTransactionId subid = GetCurrentSubTransactionId();

		Assert(row != NULL && row->local_mode < mine->rows.wanted.mode);
		SpinLockAcquire(&mine->mutex);
		mine->rows.waits = false;
		if (locked)
		{
			row->local_mode = mine->rows.wanted.mode;
			row->locked_in = subid;
		}
		SpinLockRelease(&mine->mutex);
	}
	if (outdated)
	{
		again = mine != NULL ? mine->rows : (HotRows) {0};
		again_until = deadline_from_now();
	}
}

void
mtm_hot_row_wait_in_commit(Oid relid, uint64 key, uint8 mode)
{
	use_slot();
	mtm_contention_raise(relid, key, mode);
	note_needed(key, mode);
	if (commit_deadline == 0)
		commit_deadline = deadline_from_now();
	if (mtm_steady_time() >= commit_deadline)
		raise_conflict(relid, TIME_IS_OVER);
	/* Any claim that we had on this row in this mode or a stronger one has expired, so drop it */
	for (const HotRow *row; (row = find_claim(mine->rows.n, key, mode)) != NULL;)
		release_one(row - mine->rows.row);
	release_from(Min(mine->rows.n, MAX_HOT_ROWS - 1));

	/*
	 * Whatever the result, the transaction is proposed once more, since the other node's claim may be
	 * gone too.  After a deadlock it may also wait again, because it holds no claim that could cause
	 * another one.
	 */
	if (claim_row(relid, key, mode, IN_COMMIT, commit_deadline) == LOCK_EXPIRED)
		commit_deadline = mtm_steady_time();
}

void
mtm_hot_row_rejected(Oid relid, uint64 key, uint8 mode)
{
	mtm_contention_raise(relid, key, mode);
	mtm_contention_session_lost();
	note_needed(key, mode);
}

/* ---- transactions ---- */

static bool
may_choose_isolation(Node *stmt)
{
	if (IsA(stmt, TransactionStmt))
		return castNode(TransactionStmt, stmt)->kind == TRANS_STMT_BEGIN ||
			castNode(TransactionStmt, stmt)->kind == TRANS_STMT_START;
	return IsA(stmt, VariableSetStmt);
}

/*
 * ProcessUtility hook.  After a BEGIN or SET that selects REPEATABLE READ or SERIALIZABLE, takes the
 * claims of the previous, failed transaction before the snapshot is taken.
 */
void
mtm_hot_rows_utility(MtmUtility *call)
{
	const bool	may_begin = again.n > 0 && may_choose_isolation(call->pstmt->utilityStmt);
	TimestampTz deadline;
	int			n;

	mtm_utility_next(call);
	if (!may_begin || !IsTransactionBlock() || !IsolationUsesXactSnapshot() || FirstSnapshotSet)
		return;
	n = again.n;
	again.n = 0;
	if (XactReadOnly || mine != NULL || row_fence_timeout == 0 || mtm_steady_time() >= again_until)
		return;
	deadline = deadline_from_now();
	use_slot();
	for (int i = 0; i < n && !waited_in_vain; i++)
		(void) claim_row(InvalidOid, again.row[i].key, again.row[i].mode, BEFORE_SNAPSHOT, deadline);
}

/* The children of a subtransaction have higher IDs */
void
mtm_hot_rows_subtransaction(SubXactEvent event, SubTransactionId subid)
{
	int			kept = 0;

	if (event != SUBXACT_EVENT_ABORT_SUB || mine == NULL)
		return;
	SpinLockAcquire(&mine->mutex);
	for (; kept < mine->rows.n && mine->rows.row[kept].claimed_in < subid; kept++)
	{
		if (mine->rows.row[kept].locked_in >= subid)
			mine->rows.row[kept].local_mode = NOT_LOCKED;
	}
	SpinLockRelease(&mine->mutex);
	release_from(kept);
}

void
mtm_hot_rows_end(bool in_log)
{
	retrying = !in_log && (retrying || mine != NULL);
	if (in_log)
	{
		again.n = 0;
		mtm_contention_session_won();
	}
	if (mine != NULL)
		release_from(0);
	mine = NULL;
	waited_in_vain = false;
	commit_deadline = 0;
}

static void
init_memory(void *memory)
{
	slots = memory;
	for (int i = 0; i < mtm_process_count(); i++)
		SpinLockInit(&slots[i].mutex);
}

void
mtm_hot_rows_init(void)
{
	DefineCustomIntVariable("multimaster.row_fence_timeout",
							"Sets the maximum time to wait for the cluster-wide lock on a hot row.",
							"The lock is held for nearly the same time at most.  "
							"0 disables these locks, which can cause many retries.",
							&row_fence_timeout,
							1000, 0, 3600 * 1000, PGC_USERSET, GUC_UNIT_MS, NULL, NULL, NULL);
	mtm_shared_area_add("multimaster hot rows", 0, sizeof(HotRowsSlot), init_memory);
}
