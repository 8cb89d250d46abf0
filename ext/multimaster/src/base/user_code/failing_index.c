/*-------------------------------------------------------------------------
 *
 * failing_index.c
 *		Attributes an applier's errors to valid indexes, and limits their user-defined code.
 *
 * A valid index does not run behind the shield, because a row cannot be stored without it.  The
 * applier fails and retries instead, and gives the index up if the error lasts
 * (replication/changes/invalid_index.c).  But a function can also hang, end the process, or raise
 * an error that the applier would retry forever.  This file turns all three into a lasting error.
 *
 * W1. Only user-defined code counts.  It is running when an error context has been pushed since
 *	   mtm_failing_index_enter(), as SQL and all procedural languages do.  Waits for a disk or for a
 *	   lock that will be released do not count, and a paused process receives no pulses.
 * W2. Each row has the whole of multimaster.trigger_timeout, so no transaction is too large.
 * W3. An index collects strikes for one transaction.  With MAX_STRIKES, any process that uses it for
 *	   that transaction fails at once, with an error that is not transient.
 * W4. With multimaster.invalidate_failing_indexes off, nothing is watched: waiting is then the lesser evil.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/proc.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/wait_event.h"

#include "shield_private.h"

#define MAX_STRIKES		10
#define EXIT_STRIKES	4		/* a restart takes much longer than a retry */
#define WAIT_CLASS_MASK	0xFF000000U

/* W3.  There is no lock: only processes in which user-defined code has just failed write to it. */
typedef struct Record
{
	struct wire_txid txid;
	Oid			index;
	int			strikes;
	char		reason[96];		/* of the last strike */
} Record;

bool		mtm_invalidate_failing_indexes;

/* In shared memory, by origin: an asynchronous cluster merges other origins' transactions between two attempts */
static Record *records;

static MtmFailingIndex in_use;
static MtmFailingIndex at_abort;
static int	nest_level;

/* Shared with the signal handler */
static volatile sig_atomic_t watching = false;
static volatile sig_atomic_t pulses = 0;
static volatile sig_atomic_t overdue_pulses = 0;
static volatile sig_atomic_t blocked = false;	/* since the last pulse */
static ErrorContextCallback *volatile outer_context;

static Record *
record_of(const MtmFailingIndex *suspect)
{
	return &records[Min(suspect->txid.origin, MTM_MAX_NODES)];
}

static bool
is_about(const Record *record, const MtmFailingIndex *suspect)
{
	return record->txid.epoch == suspect->txid.epoch && record->txid.number == suspect->txid.number;
}

/* W3 */
static void
strike(const MtmFailingIndex *suspect, int strikes, const char *reason)
{
	Record	   *record = record_of(suspect);

	Assert(OidIsValid(suspect->index));
	if (!is_about(record, suspect))
		*record = (Record) {.txid = suspect->txid};
	strlcpy(record->reason, reason, sizeof(record->reason));
	record->index = suspect->index;
	record->strikes += strikes;
}

static void
fail_if_struck_out(void)
{
	const Record *record = record_of(&in_use);

	if (likely(record->index != in_use.index || record->strikes < MAX_STRIKES || !is_about(record, &in_use)))
		return;
	in_use.struck_out = true;
	ereport(ERROR,
			(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
			 errmsg("a function of index \"%s\" %s", get_rel_name(in_use.index), record->reason)));
}

/* W1 */
static bool
is_in_user_code(void)
{
	return watching && error_context_stack != outer_context && (MyProc->waitLock == NULL || blocked);
}

static void
stop_watching(void)
{
	watching = false;
	if (likely(overdue_pulses == 0))
		return;
	overdue_pulses = 0;
	QueryCancelPending = false;
	strike(&in_use, MAX_STRIKES, "has exceeded multimaster.trigger_timeout");
}

/* The work on this index for one row begins.  May be repeated without mtm_failing_index_leave(). */
void
mtm_failing_index_enter(Relation index)
{
	stop_watching();
	in_use = (MtmFailingIndex) {RelationGetRelid(index), index->rd_index->indrelid, mtm_apply_position.txid};
	fail_if_struck_out();
	nest_level = GetCurrentTransactionNestLevel();
	outer_context = error_context_stack;
	pulses = 0;
	blocked = false;
	watching = mtm_invalidate_failing_indexes;	/* W4 */
}

/* Raises an error if a function has caught its cancellation, because its result may then be wrong */
void
mtm_failing_index_leave(void)
{
	if (watching)
	{
		stop_watching();
		fail_if_struck_out();
	}
	in_use.index = InvalidOid;
}

/* The current lock wait may never end, because the lock is a session's or a prepared transaction's */
void
mtm_failing_index_is_blocked(void)
{
	const LOCK *lock = MyProc->waitLock;

	/* W1: a uniqueness check that waits for a transaction pushes one error context, too */
	blocked = watching && lock != NULL && error_context_stack != outer_context &&
		(lock->tag.locktag_type != LOCKTAG_TRANSACTION || error_context_stack->previous != outer_context);
}

/* In the signal handler, once a second */
void
mtm_failing_index_pulse(int timeout)
{
	const uint32 wait = *my_wait_event_info & WAIT_CLASS_MASK;
	const bool	counts = timeout > 0 && is_in_user_code() && wait != PG_WAIT_IO && wait != PG_WAIT_LWLOCK;

	blocked = false;
	if (counts && ++pulses > timeout)
		mtm_shield_cancel(++overdue_pulses);
}

/* An error context callback, which sees the stack of contexts as it is where a message is raised */
static void
note_message(void *arg)
{
	if (watching)
		in_use.raised = is_in_user_code() ? geterrcode() : 0;
}

static void
note_exit(int code, Datum arg)
{
	/* an early applier is terminated when it is in the way */
	if (watching && in_use.raised != 0 && !mtm_am_early_applier)
		strike(&in_use, EXIT_STRIKES, "was running when the applier exited repeatedly");
	stop_watching();
}

/* Call after the abort */
void
mtm_failing_index_note_failure(const ErrorData *error)
{
	char		reason[sizeof(records->reason)];

	/* an early applier is canceled when it is in the way, and a real deadlock is not the function's fault */
	if (!OidIsValid(at_abort.index) || at_abort.raised != error->sqlerrcode || !mtm_error_is_transient(error->sqlerrcode) ||
		mtm_am_early_applier || (error->funcname != NULL && strcmp(error->funcname, "DeadLockReport") == 0) ||
		(is_about(record_of(&at_abort), &at_abort) && record_of(&at_abort)->strikes >= MAX_STRIKES))
		return;
	snprintf(reason, sizeof(reason), "keeps raising SQLSTATE %s", unpack_sql_state(error->sqlerrcode));
	strike(&at_abort, 1, reason);
}

/* Returns the index that was in use at the last abort, if any.  One that has struck out gets a new chance. */
MtmFailingIndex
mtm_failing_index_take(void)
{
	const MtmFailingIndex suspect = at_abort;

	at_abort.index = InvalidOid;
	if (OidIsValid(suspect.index) && suspect.struck_out)
		record_of(&suspect)->strikes = 0;
	return suspect;
}

void
mtm_failing_index_subtransaction_aborts(void)
{
	/* the index remains the suspect, because our caller may raise the error again */
	if (watching && GetCurrentTransactionNestLevel() <= nest_level)
		stop_watching();
	else if (overdue_pulses > 0)
		mtm_shield_cancel(overdue_pulses);
}

void
mtm_failing_index_transaction(XactEvent event)
{
	Assert(!watching || event == XACT_EVENT_ABORT);
	stop_watching();
	at_abort = event == XACT_EVENT_ABORT ? in_use : (MtmFailingIndex) {0};
	in_use.index = InvalidOid;
}

void
mtm_failing_index_begin_process(void)
{
	static ErrorContextCallback callback = {.callback = note_message};

	callback.previous = error_context_stack;
	error_context_stack = &callback;
	before_shmem_exit(note_exit, 0);
}

static void
init_memory(void *memory)
{
	records = memset(memory, 0, sizeof(Record) * (MTM_MAX_NODES + 1));
}

void
mtm_failing_index_init(void)
{
	DefineCustomBoolVariable("multimaster.invalidate_failing_indexes",
							 "Marks an index invalid if it cannot take a row from another node.",
							 "Otherwise, this node stops applying changes.",
							 &mtm_invalidate_failing_indexes,
							 true, PGC_SIGHUP, 0, NULL, NULL, NULL);
	mtm_shared_area_add("multimaster failing indexes", sizeof(Record) * (MTM_MAX_NODES + 1), 0, init_memory);
}
