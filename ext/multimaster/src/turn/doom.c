/*-------------------------------------------------------------------------
 *
 * doom.c
 *		The victim's side: a local transaction that stands in the applier's way
 *		is aborted with SQLSTATE 40001, and its connection lives on.
 *
 * The applier marks the transaction (mtm_txn_doom) and signals its backend.
 * What happens then depends on what the backend does:
 *
 *	 running, or waiting for a lock		the SIGUSR2 handler requests a cancel; the
 *			resulting 57014 becomes 40001 on its way to log and client.  As a
 *			query cancel it is not caught by PL/pgSQL's WHEN OTHERS.
 *	 idle in a transaction block		a catch-up interrupt makes the backend
 *			read invalidations; ours calls relcache_callback() in the middle
 *			of the wait for the client.  It aborts the transaction and opens an
 *			aborted block in its place, so nothing has to be sent: the client
 *			finds out with its next statement or COMMIT (40001), or never
 *			(ROLLBACK).
 *	 idle with subtransactions			the same; all levels go
 *	 in commit							not doomed, see txn.c; but a table of which
 *			it has changed no row, and that a DDL ordered before it needs, is let go
 *	 reading COPY data, or in an implicit transaction of a client that pauses
 *			before Sync					can only be terminated: the applier does so
 *			after a while
 *
 * D1. The mark names a transaction (lxid), so a signal that comes late hits
 *	   nothing.  A cancel request that was not served dies with its transaction.
 * D2. A doomed transaction cannot commit: PRE_COMMIT looks at the mark under the
 *	   slot's mutex (txn.c), a block aborted in place has nothing to commit.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <signal.h>

#include "access/xact.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/latch.h"
#include "storage/lock.h"
#include "storage/proc.h"
#include "tcop/pquery.h"
#include "utils/guc.h"
#include "utils/inval.h"
#include "utils/ps_status.h"
#include "utils/resowner.h"
#include "utils/timestamp.h"

#include "../compat/locks.h"
#include "../compat/proc.h"
#include "../node/node.h"
#include "turn.h"

/* libpq/libpq.h wants the headers of every library PostgreSQL was built with */
extern bool pq_is_reading_msg(void);

static MtmDoomInfo *doom_infos = NULL;

/* The transaction block this session is in was aborted while it sat idle */
static bool aborted_in_place = false;

/* What doomed it; kept for as long as the client may ask */
static uint64 doom_index = 0;
static int	doom_origin = 0;

/* Counted already for the present transaction */
static bool counted = false;

/* The handler requested a cancel that may not have been served yet */
static volatile sig_atomic_t cancel_requested = false;

/* LockRelease() would warn of locks that another resource owner has */
static bool quiet = false;

/* log_min_messages as it was before lower_log_level(), 0: not lowered */
static volatile int hidden_below = 0;

/* ---- shared memory ---- */

static void
init_memory(void *memory)
{
	doom_infos = memory;
}

MtmDoomInfo *
mtm_doom_info(int procno)
{
	return &doom_infos[procno];
}

void
mtm_doom_set_maintenance(bool at_work)
{
	mtm_doom_info(mtm_my_procno)->maintenance_pid = at_work ? MyProcPid : 0;
}

/* ---- messages ---- */

static const char *const doom_message =
gettext_noop("could not serialize access due to concurrent update on another node");
static const char *const doom_hint =
gettext_noop("The transaction might succeed if retried.");

/* Remember why, and count it, once per transaction */
static void
note_doom(void)
{
	MtmDoomInfo *info = mtm_doom_info(mtm_my_procno);

	if (counted)
		return;
	counted = true;
	doom_index = info->index;
	doom_origin = info->origin;
	mtm_count_abort(MTM_ABORT_APPLIER);
	mtm_count_conflict(info->relid, MTM_ABORT_APPLIER);
	mtm_contention_session_lost();
}

static void
raise_doom(void)
{
	ereport(ERROR,
			(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
			 errmsg("%s", _(doom_message)),
			 errdetail("Log entry %llu of node %d, ordered before this transaction, needed a lock that it held.",
					   (unsigned long long) doom_index, doom_origin),
			 errhint("%s", _(doom_hint))));
}

/*
 * emit_log_hook is called only for what goes to the server log.  If that
 * excludes errors, include them for as long as a victim has to be told, and
 * drop them again in the hook.  Plain assignments: this runs in a signal
 * handler too.
 */
static void
lower_log_level(void)
{
	if (log_min_messages > ERROR)
	{
		hidden_below = log_min_messages;
		log_min_messages = ERROR;
	}
}

static void
restore_log_level(void)
{
	if (hidden_below != 0)
	{
		log_min_messages = hidden_below;
		hidden_below = 0;
	}
}

static void
leave_aborted_block(void)
{
	aborted_in_place = false;
	restore_log_level();
}

void
mtm_warnings_off(bool off)
{
	quiet = off;
}

void
mtm_doom_raise(void)
{
	note_doom();
	raise_doom();
	pg_unreachable();
}

static void
raise_if_aborted(void)
{
	if (!aborted_in_place)
		return;
	leave_aborted_block();
	if (!IsAbortedTransactionBlockState())
		return;
	/* the block ends with this error, as with any COMMIT that fails */
	(void) UserAbortTransactionBlock(false);
	raise_doom();
}

/*
 * Give the client what it can act on, whatever way the abort took.
 */
static void
rewrite_error(ErrorData *edata)
{
	switch (edata->sqlerrcode)
	{
		case ERRCODE_QUERY_CANCELED:
			if (!mtm_txn_doomed())
				return;
			break;
		case ERRCODE_ADMIN_SHUTDOWN:
			if (!mtm_txn_doomed() || mtm_doom_info(mtm_my_procno)->terminated_at == 0)
				return;
			break;
		case ERRCODE_IN_FAILED_SQL_TRANSACTION:
		case ERRCODE_UNDEFINED_CURSOR:	/* went with the transaction */
			if (!aborted_in_place || !IsAbortedTransactionBlockState())
				return;
			break;
		default:
			return;
	}
	if (edata->sqlerrcode == ERRCODE_QUERY_CANCELED || edata->sqlerrcode == ERRCODE_ADMIN_SHUTDOWN)
		note_doom();
	edata->sqlerrcode = ERRCODE_T_R_SERIALIZATION_FAILURE;
	edata->message = MemoryContextStrdup(edata->assoc_context, _(doom_message));
	edata->detail = MemoryContextAlloc(edata->assoc_context, 160);
	snprintf(edata->detail, 160,
			 _("Log entry %llu of node %d, ordered before this transaction, needed a lock that it held."),
			 (unsigned long long) doom_index, doom_origin);
	edata->detail_log = NULL;
	edata->hint = MemoryContextStrdup(edata->assoc_context, _(doom_hint));
}

void
mtm_doom_log_message(ErrorData *edata)
{
	if (!mtm_am_applier && edata->elevel >= ERROR && MyProc != NULL && doom_infos != NULL)
		rewrite_error(edata);
	else if (!mtm_am_applier && quiet)
		edata->output_to_server = edata->output_to_client = false;
	if (edata->elevel < hidden_below)
		edata->output_to_server = false;
}

/* ---- running victims ---- */

static void
doom_signal_handler(SIGNAL_ARGS)
{
	int			save_errno = errno;

	mtm_involved = true;
	if (mtm_txn_doomed())
	{
		MtmDoomInfo *info = &doom_infos[mtm_my_procno];

		if (info->seen_at == 0)
			info->seen_at = GetCurrentTimestamp();
		lower_log_level();
		cancel_requested = true;
		QueryCancelPending = true;
		InterruptPending = true;
	}
	SetLatch(MyLatch);
	errno = save_errno;
}

/*
 * D1: local transaction ids count by backend id, the marks stand by PGPROC.  The
 * next backend with this PGPROC may come to the same number.  Our lxid is gone
 * from the PGPROC by now, so nobody marks it any more.  A plain transaction (hooks.c)
 * that has committed before the signal came leaves its mark to a later one.
 */
static void
forget_mark(void)
{
	MtmTxnSlot *slot;

	if (mtm_shared == NULL || MyProc == NULL)
		return;
	slot = &mtm_turn->slots[mtm_my_procno];
	if (slot->doom_lxid == InvalidLocalTransactionId)
		return;
	SpinLockAcquire(&slot->mutex);
	slot->doom_lxid = InvalidLocalTransactionId;
	SpinLockRelease(&slot->mutex);
}

pg_attribute_hot void
mtm_doom_transaction(XactEvent event)
{
	if (event != XACT_EVENT_COMMIT && event != XACT_EVENT_ABORT && event != XACT_EVENT_PREPARE)
		return;
	counted = false;
	quiet = false;
	forget_mark();

	/* Before SET LOCAL is undone, which has the last word */
	restore_log_level();
	if (cancel_requested)
	{
		/* D1: it was meant for the transaction that ends here */
		cancel_requested = false;
		QueryCancelPending = false;
	}
}

/* ---- in commit ---- */

/*
 * The transaction has its place in the log after a DDL on a table that it has
 * read, or of which it has found no row to change.  They do not conflict (a snapshot
 * may be older than the DDL), but the DDL waits for our lock and we wait for the DDL's
 * turn.  No statement runs any more, so the lock has done its work, unless there are
 * rows that it protects: then certification has the last word.
 */
void
mtm_doom_in_commit(bool (*touches) (Oid relid))
{
	MtmDoomInfo *info = mtm_doom_info(mtm_my_procno);
	ResourceOwner save = CurrentResourceOwner;
	ResourceOwner owners[2];
	LOCKTAG		tag;
	LOCKMODE	strongest;
	int			i;

	if (info->release_lxid == InvalidLocalTransactionId ||
		info->release_lxid != mtm_proc_lxid(MyProc))
		return;
	pg_read_barrier();
	tag = info->release_tag;
	info->release_lxid = InvalidLocalTransactionId;
	strongest = touches(tag.locktag_field2) ? AccessShareLock : RowExclusiveLock;

	/* in a procedure that commits, the current one is its portal's */
	owners[0] = TopTransactionResourceOwner;
	owners[1] = save;
	quiet = true;
	for (i = 0; i < lengthof(owners); i++)
	{
		if (owners[i] == NULL)
			continue;
		CurrentResourceOwner = owners[i];
		for (LOCKMODE mode = AccessShareLock; mode <= strongest; mode++)
		{
			while (mtm_lock_held_by_me(&tag, mode) && LockRelease(&tag, mode, false))
				;
		}
	}
	quiet = false;
	CurrentResourceOwner = save;
}

/* ---- idle victims ---- */

static void
abort_in_place(void)
{
	MemoryContext old = CurrentMemoryContext;

	note_doom();
	AbortOutOfAnyTransaction();
	StartTransactionCommand();
	BeginTransactionBlock();
	CommitTransactionCommand();
	AbortCurrentTransaction();
	MemoryContextSwitchTo(old);
	aborted_in_place = true;
	lower_log_level();
	pgstat_report_activity(STATE_IDLEINTRANSACTION_ABORTED, NULL);
	set_ps_display("idle in transaction (aborted)");
}

/*
 * Every backend comes here for MTM_DOOM_RELID; only one that waits for its
 * client's next command may go on.  A transaction without a block (an implicit
 * one, before Sync) is left alone: nothing could tell its client.
 */
static void
relcache_callback(Datum arg, Oid relid)
{
	if (relid != MTM_DOOM_RELID || MyProc == NULL || !mtm_txn_doomed())
		return;
	if (!pq_is_reading_msg() || ActivePortal != NULL || !IsTransactionBlock())
		return;
	abort_in_place();
}

/*
 * What may still be said in a block that was aborted in place.
 */
static void
transaction_statement(const TransactionStmt *stmt)
{
	if (!IsAbortedTransactionBlockState())
	{
		leave_aborted_block();	/* it is over */
		return;
	}
	switch (stmt->kind)
	{
		case TRANS_STMT_COMMIT:
		case TRANS_STMT_PREPARE:
			raise_if_aborted();
			break;
		case TRANS_STMT_ROLLBACK:
			leave_aborted_block();
			break;
		case TRANS_STMT_ROLLBACK_TO:
			/* the savepoint went with all the rest */
			raise_doom();
			break;
		default:
			break;
	}
}

void
mtm_doom_utility(MtmUtility *call)
{
	mtm_doom_backend_init();
	if (aborted_in_place && IsA(call->pstmt->utilityStmt, TransactionStmt))
		transaction_statement((TransactionStmt *) call->pstmt->utilityStmt);
	mtm_utility_next(call);
}

/* ---- set up ---- */

void
mtm_doom_backend_init(void)
{
	static bool done = false;
	struct sigaction now;

	if (done || MyProc == NULL || doom_infos == NULL ||
		(mtm_am_applier && !mtm_am_early_applier))
		return;
	done = true;

	/* A process that uses SIGUSR2 itself (a WAL sender) gets SIGINT instead */
	if (sigaction(MTM_DOOM_SIGNAL, NULL, &now) == 0 &&
		(now.sa_handler == SIG_IGN || now.sa_handler == SIG_DFL))
	{
		pqsignal(MTM_DOOM_SIGNAL, doom_signal_handler);
		mtm_doom_info(mtm_my_procno)->handler_pid = MyProcPid;
	}
}

void
mtm_doom_init(void)
{
	mtm_shared_area_add("multimaster doom", 0, sizeof(MtmDoomInfo), init_memory);
	CacheRegisterRelcacheCallback(relcache_callback, (Datum) 0);
}
