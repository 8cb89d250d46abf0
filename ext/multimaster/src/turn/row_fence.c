/*-------------------------------------------------------------------------
 *
 * row_fence.c
 *		A session waits for its node's turn with a row that several nodes keep writing.
 *
 * Before it locks a contended row (contention.c), it gets in line for it at the leader
 * (core/order/order_row_fence.c).  When that answers, it waits until the row's newest version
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
 * F4. Who would close a circle of waits for fenced rows fails at once, with 40001.  The leader
 *	   sees those between nodes, the session those of its own node: PostgreSQL would find them,
 *	   but all nodes would wait for deadlock_timeout.
 * F5. A circle may also pass through both the line and a lock.  So a session in line has waited
 *	   in vain when it holds up one that keeps other nodes from a row that it does not itself.
 * F6. The entry of a transaction ends its fences.  If there is none, the session does.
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

#include "../compat/proc.h"
#include "../node/node.h"
#include "turn.h"

/* F4: rows that are followed; PostgreSQL finds a circle that this misses */
#define MOST_FOLLOWED	32
/* F5: between two looks */
#define LOOK_MS			5

static int	row_fence_timeout;	/* ms */

/* What this transaction has, in the order in which it came to them */
static uint64 keys[WIRE_MAX_FENCE_KEYS];
static int	n_keys = 0;
/* The last of them is only asked for; so it stays when an error ends the wait */
static bool in_line = false;

/* F3 */
static bool waited_in_vain = false;
/* In COMMIT, F2 is for all waits together; 0: there was none */
static TimestampTz commit_deadline = 0;

/* What a transaction had when its snapshot proved too old, and until when it may be repeated */
static uint64 again[WIRE_MAX_FENCE_KEYS];
static int	n_again = 0;
static TimestampTz again_until;

typedef enum Moment
{
	BEFORE_SNAPSHOT,
	BEFORE_LOCK,
	IN_COMMIT
} Moment;

static bool
is_among(uint64 key, const uint64 *list, int n)
{
	for (int i = 0; i < n; i++)
	{
		if (list[i] == key)
			return true;
	}
	return false;
}

static void
give_up(void)
{
	if (n_keys > 0)
		mtm_fence_ask(MTM_FENCE_ROWS, NULL, 0, 0);
	n_keys = 0;
	in_line = false;
}

static void
raise_conflict(Oid relid, bool deadlock)
{
	const char *table = get_rel_name(relid);

	mtm_count_abort(MTM_ABORT_CERTIFICATION);
	mtm_count_conflict(relid, MTM_ABORT_CERTIFICATION);
	mtm_contention_session_lost();
	if (table == NULL)
		table = "?";
	ereport(ERROR,
			(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
			 errmsg("could not serialize access due to concurrent update on another node"),
			 deadlock ?
			 errdetail("To wait for its turn with a row of table \"%s\" might have put the transaction into a deadlock.", table) :
			 errdetail("The transaction could not wait any longer for its turn with a row of table \"%s\".", table),
			 deadlock ?
			 errhint("The transaction might succeed if retried.  Consider changing rows in the same order in all transactions.") :
			 errhint("The transaction might succeed if retried.  Consider raising multimaster.row_fence_timeout.")));
}

/* ---- circles on this node ---- */

/* F4.  A session has locked all of its rows but the last, for which it may wait. */
static bool
closes_circle(void)
{
	uint64		wanted[MOST_FOLLOWED] = {keys[n_keys - 1]};
	int			n_wanted = 1;

	for (int w = 0; w < n_wanted; w++)
	{
		for (int procno = 0; procno < mtm_turn->n_slots; procno++)
		{
			uint64		its[WIRE_MAX_FENCE_KEYS];
			int			n = procno == mtm_my_procno ? 0 : mtm_fence_rows_of(procno, 2, its);

			if (n == 0 || !is_among(wanted[w], its, n - 1))
				continue;
			if (is_among(its[n - 1], keys, n_keys - 1))
				return true;
			if (n_wanted < MOST_FOLLOWED && !is_among(its[n - 1], wanted, n_wanted))
				wanted[n_wanted++] = its[n - 1];
		}
	}
	return false;
}

/* F5 */
static bool
holds_up_other_fences(void)
{
	for (int procno = 0; procno < mtm_turn->n_slots; procno++)
	{
		const volatile PGPROC *proc = &ProcGlobal->allProcs[procno];
		uint64		its[WIRE_MAX_FENCE_KEYS];
		int			n = proc->waitLock == NULL ? 0 : mtm_fence_rows_of(procno, 1, its);
		int			i = 0;

		while (i < n && is_among(its[i], keys, n_keys - 1))
			i++;
		if (i < n && mtm_waits_for_me(proc->pid))
			return true;
	}
	return false;
}

/* ---- in line ---- */

/* F2 */
static TimestampTz
deadline_from_now(void)
{
	int			ms = LockTimeout > 0 ? Min(LockTimeout, row_fence_timeout) : row_fence_timeout;

	return TimestampTzPlusMilliseconds(GetCurrentTimestamp(), ms);
}

/* Returns GRANTED, DEADLOCK, or REFUSED for all else */
static MtmFenceState
wait_for_answer(uint64 term, Moment moment, TimestampTz deadline, uint64 *index)
{
	TimestampTz look_at = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), LOOK_MS);

	for (;;)
	{
		MtmFenceState state = mtm_fence_state(MTM_FENCE_ROWS, index);
		TimestampTz now = GetCurrentTimestamp();

		if (state != MTM_FENCE_ASKED && state != MTM_FENCE_SENT)
			return state;
		/* the line goes with its leader */
		if (now >= deadline || mtm_shared->term != term || mtm_shared->node_state != ORDER_NODE_ONLINE)
			return MTM_FENCE_REFUSED;
		if (now >= look_at)
		{
			/* a statement may go on without; COMMIT would be told to wait again */
			if (holds_up_other_fences())
				return moment == IN_COMMIT ? MTM_FENCE_DEADLOCK : MTM_FENCE_REFUSED;
			look_at = TimestampTzPlusMilliseconds(now, LOOK_MS);
		}
		mtm_fence_nap(TimestampDifferenceMilliseconds(now, Min(look_at, deadline)));
	}
}

/* There is room for the key.  false: F3 */
static bool
get_fence(Oid relid, uint64 key, Moment moment, TimestampTz deadline)
{
	const uint64 applied = mtm_turn_applied();
	const uint64 term = mtm_shared->term;
	MtmFenceState answer;
	uint64		index = 0;

	/* it may have no XID yet, and must hear of its end */
	mtm_involved = true;
	keys[n_keys++] = key;
	in_line = true;
	/* first: of two that close a circle at once, one at least is to see it */
	mtm_fence_ask(MTM_FENCE_ROWS, keys, n_keys, row_fence_timeout);
	if (moment == BEFORE_LOCK && n_keys > 1 && closes_circle())
		answer = MTM_FENCE_DEADLOCK;
	else
		answer = wait_for_answer(term, moment, deadline, &index);
	if (answer != MTM_FENCE_GRANTED)
	{
		give_up();
		/* nobody expects BEGIN to fail; and it has no lock that would keep the circle closed */
		if (answer == MTM_FENCE_DEADLOCK && moment != BEFORE_SNAPSHOT)
			raise_conflict(relid, true);
		waited_in_vain = true;
		return false;
	}
	in_line = false;
	if (index <= applied)
		mtm_contention_lower(key);
	else
	{
		mtm_contention_raise(relid, key);
		mtm_fence_wait_applied(index, term, deadline);
	}
	return true;
}

pg_attribute_hot bool
mtm_row_fence_is_likely(Oid relid)
{
	return mtm_contention_in_table(relid) && row_fence_timeout > 0 && !waited_in_vain &&
		n_keys < WIRE_MAX_FENCE_KEYS && mtm_shared->node_state == ORDER_NODE_ONLINE;
}

void
mtm_row_fence(Oid relid, uint64 key)
{
	if (!is_among(key, keys, n_keys) && mtm_contention_of_row(key))
		(void) get_fence(relid, key, BEFORE_LOCK, deadline_from_now());
}

void
mtm_row_fence_in_commit(Oid relid, uint64 key)
{
	int			kept = 0;

	mtm_contention_raise(relid, key);
	if (commit_deadline == 0)
		commit_deadline = deadline_from_now();
	if (GetCurrentTimestamp() >= commit_deadline)
		raise_conflict(relid, false);
	/* if it had this one, that has run out */
	for (int i = 0; i < n_keys && kept < WIRE_MAX_FENCE_KEYS - 1; i++)
	{
		if (keys[i] != key)
			keys[kept++] = keys[i];
	}
	n_keys = kept;
	/* there is one more attempt in any case: the other's fence may have gone, too */
	if (!get_fence(relid, key, IN_COMMIT, commit_deadline))
		commit_deadline = GetCurrentTimestamp();
}

void
mtm_row_fence_outdated(void)
{
	n_again = n_keys;
	memcpy(again, keys, n_keys * sizeof(uint64));
	if (n_again > 0)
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
	const bool	may_begin = n_again > 0 && may_choose_isolation(call->pstmt->utilityStmt);
	TimestampTz deadline;
	int			n;

	mtm_utility_next(call);
	if (!may_begin || !IsTransactionBlock() || !IsolationUsesXactSnapshot() || FirstSnapshotSet)
		return;
	n = n_again;
	n_again = 0;
	if (XactReadOnly || n_keys > 0 || row_fence_timeout == 0 || GetCurrentTimestamp() >= again_until)
		return;
	deadline = deadline_from_now();
	for (int i = 0; i < n && get_fence(InvalidOid, again[i], BEFORE_SNAPSHOT, deadline); i++)
		;
}

void
mtm_row_fence_subtransaction(SubXactEvent event)
{
	/* nobody waits for the answer any more */
	if (event == SUBXACT_EVENT_ABORT_SUB && in_line)
		give_up();
}

pg_attribute_hot void
mtm_row_fence_end(bool in_log)
{
	/* F6 */
	if (in_log)
	{
		if (n_keys > 0)
			mtm_fence_forget(MTM_FENCE_ROWS);
		n_keys = n_again = 0;
		mtm_contention_session_won();
	}
	give_up();
	waited_in_vain = false;
	commit_deadline = 0;
}

void
mtm_row_fence_init(void)
{
	DefineCustomIntVariable("multimaster.row_fence_timeout",
							"How long a transaction waits for its turn with a row that several nodes keep writing.",
							"So long it then keeps the other nodes' writes of that row out.  0: it does neither, and may have to be repeated often.",
							&row_fence_timeout,
							1000, 0, 3600 * 1000, PGC_USERSET, GUC_UNIT_MS, NULL, NULL, NULL);
}
