/*-------------------------------------------------------------------------
 *
 * failing_triggers.c
 *		Finds out whether triggers are the reason why a transaction cannot be applied.
 *
 * A trigger that succeeds can still cause an error later.  It may send a notification in a
 * transaction that is to be prepared, leave a cursor open on a table that is then truncated, fill
 * the lock table, or write to a foreign server that refuses to commit.
 *
 * So a transaction that keeps failing after triggers have fired is retried without them.  If that
 * works, they are reported.  If it fails in the same way, they are cleared and fire again.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "utils/memutils.h"

#include "shield_private.h"

/* A transaction that has failed */
typedef struct FailedTransaction
{
	struct wire_txid txid;
	int			failures;
	bool		without_triggers;	/* in the next attempt */
	bool		cleared;
	int			sqlerrcode;
	char		message[MTM_REASON_MAX];
} FailedTransaction;

/* A local transaction */
typedef struct Attempt
{
	int			entries;
	struct wire_txid txid;		/* of the last one */
	bool		has_triggers;
} Attempt;

/* By origin: an asynchronous cluster merges other origins' transactions between two attempts */
static FailedTransaction cases[MTM_MAX_NODES + 1];
static Attempt current;
static Attempt aborted;

/* The triggers that the current attempt has skipped, and why */
static List *skipped = NIL;
static FailedTransaction *skipped_for = NULL;

static FailedTransaction *
find_case(const struct wire_txid *txid)
{
	FailedTransaction *c = txid->origin <= MTM_MAX_NODES ? &cases[txid->origin] : NULL;

	return c != NULL && c->txid.epoch == txid->epoch && c->txid.number == txid->number ? c : NULL;
}

/* The more likely an error is to go away by itself, the longer we keep the triggers */
static int
tolerated_failures(int sqlerrcode)
{
	int			category = ERRCODE_TO_CATEGORY(sqlerrcode);

	/* a merge gets a unique violation when a local session is faster */
	if (category == ERRCODE_TRANSACTION_ROLLBACK || category == ERRCODE_CONNECTION_EXCEPTION ||
		sqlerrcode == ERRCODE_UNIQUE_VIOLATION)
		return 30;
	return mtm_error_is_transient(sqlerrcode) ? 8 : 3;
}

bool
mtm_suspects_note_failure(const ErrorData *error)
{
	Attempt		attempt = aborted;
	FailedTransaction *c = find_case(&attempt.txid);

	aborted = (Attempt) {0};
	if (attempt.entries != 1 || !attempt.has_triggers || attempt.txid.origin > MTM_MAX_NODES)
		return false;
	if (c == NULL)
	{
		c = &cases[attempt.txid.origin];
		*c = (FailedTransaction) {.txid = attempt.txid};
	}
	if (c->without_triggers)
	{
		c->cleared = error->sqlerrcode == c->sqlerrcode || !mtm_error_is_transient(error->sqlerrcode);
		c->without_triggers = false;
		c->failures = 0;
	}
	else if (!c->cleared || error->sqlerrcode != c->sqlerrcode)
	{
		c->cleared = false;
		c->sqlerrcode = error->sqlerrcode;
		snprintf(c->message, sizeof(c->message), "skipped because the transaction failed when triggers fired: %s",
				 error->message ? error->message : "unknown error");
		c->without_triggers = ++c->failures >= tolerated_failures(error->sqlerrcode);
	}
	return !c->cleared;
}

void
mtm_suspects_begin_entry(void)
{
	current.entries++;
	current.txid = mtm_apply_position.txid;
}

bool
mtm_suspects_skip(const MtmShielded *trigger)
{
	FailedTransaction *c = find_case(&current.txid);
	MemoryContext old;
	ListCell   *lc;

	current.has_triggers = true;
	if (c == NULL || !c->without_triggers)
		return false;
	foreach(lc, skipped)
	{
		const MtmShielded *other = lfirst(lc);

		if (other->kind == trigger->kind && other->oid == trigger->oid)
			return true;
	}
	old = MemoryContextSwitchTo(TopTransactionContext);
	skipped = lappend(skipped, memcpy(palloc(sizeof(MtmShielded)), trigger, sizeof(MtmShielded)));
	skipped_for = c;
	MemoryContextSwitchTo(old);
	return true;
}

void
mtm_suspects_transaction(XactEvent event)
{
	ListCell   *lc;

	if (event == XACT_EVENT_PRE_COMMIT || event == XACT_EVENT_PRE_PREPARE)
	{
		foreach(lc, skipped)
			mtm_failure_report(lfirst(lc), skipped_for->sqlerrcode, skipped_for->message);
		return;
	}
	aborted = event == XACT_EVENT_ABORT ? current : (Attempt) {0};
	current = (Attempt) {0};
	skipped = NIL;
}
