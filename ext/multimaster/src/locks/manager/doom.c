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
 *	 in a block, between two statements' runs	the cancel is put off until the
 *			next one runs (D3)
 *	 idle in a transaction block		a catch-up interrupt makes the backend
 *			read invalidations; ours calls relcache_callback() in the middle
 *			of the wait for the client.  It aborts the transaction and opens an
 *			empty block, its stand-in, so nothing has to be sent: the client
 *			finds out with its next statement or COMMIT (40001), or never
 *			(ROLLBACK).
 *	 idle with subtransactions			the same; all levels go
 *	 in commit							not doomed, see txn.c; but a table of which
 *			it has changed no row, and that a DDL ordered before it needs, is let go
 *	 reading COPY data, or in an implicit transaction of a client that pauses
 *			before Sync, or an idle WAL sender		can only be terminated: the applier does so
 *			after a while
 *
 * D1. The mark names a transaction (lxid), so a signal that comes late hits
 *	   nothing.  A cancel request that was not served dies with its transaction.
 * D2. A doomed transaction cannot commit: PRE_COMMIT looks at the mark under the
 *	   slot's mutex (txn.c), a stand-in has nothing to commit.
 * D3. Drivers count on what one server does: a COMMIT that fails ends the block,
 *	   ROLLBACK does not fail, and no conflict keeps a statement from being prepared.
 *	   A cancel while one of these is parsed or bound would break that.
 * D4. A stand-in prepares statements and runs none.  Where a statement might mean
 *	   something else there than in the transaction, it prepares none either.  It is no
 *	   failed block until the client has had an error: drivers would roll back without one.
 * D5. Only a block that the client has begun gets a stand-in.  The client of an implicit
 *	   one sends no COMMIT, and takes a Sync without an error for one.
 * D6. Invalidations are processed recursively: rebuilding an open relation locks catalogs, which
 *	   reads further messages.  An abort there would free what the rebuild is using.  So only the
 *	   first message after a signal that found the backend waiting for its client may abort.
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
#include "storage/sinval.h"
#include "tcop/pquery.h"
#include "utils/guc.h"
#include "utils/inval.h"
#include "utils/ps_status.h"
#include "utils/resowner.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "base/compat/locks.h"
#include "base/compat/proc.h"
#include "base/node/node.h"
#include "lock.h"

/* libpq/libpq.h wants the headers of every library PostgreSQL was built with */
extern bool pq_is_reading_msg(void);

/* What is still analyzed or planned after so many signals is cancelled: some 15 ms */
#define SIGNALS_PUT_OFF		4
/* So long the Execute of a COMMIT or ROLLBACK that is bound is waited for */
#define EXECUTE_WAIT_MS		10

#define WAIT_CLASS_MASK		0xFF000000U

volatile sig_atomic_t mtm_doom_pending = false;

static MtmDoomInfo *doom_infos = NULL;

/* The transaction block this session is in was aborted while it sat idle */
static bool aborted_in_place = false;

/* D4: the present transaction, or the one that it stands in for, may have changed settings or definitions */
static bool changed_context = false;

/* Of the present transaction: towards SIGNALS_PUT_OFF, and for EXECUTE_WAIT_MS (0: not begun) */
static volatile sig_atomic_t signals_put_off = 0;
static TimestampTz execute_awaited_since = 0;

/* D6: the value of SharedInvalidMessageCounter during that message, or 0 */
static volatile uint64 first_message = 0;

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

/* An asynchronous cluster has no log entries */
static const char *
doom_detail(void)
{
	static char detail[160];

	if (doom_index == 0)
		return _("Replicated changes or DDL needed a lock that this transaction held.");
	snprintf(detail, sizeof(detail), _("A transaction of node %d that committed first (log entry %llu) needed a lock that this transaction held."),
			 doom_origin, (unsigned long long) doom_index);
	return detail;
}

static void
raise_doom(void)
{
	ereport(ERROR,
			(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
			 errmsg("%s", _(doom_message)),
			 errdetail_internal("%s", doom_detail()),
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

static bool
comes_of_doom(const ErrorData *edata)
{
	switch (edata->sqlerrcode)
	{
		case ERRCODE_QUERY_CANCELED:
			return mtm_txn_doomed();
		case ERRCODE_ADMIN_SHUTDOWN:
			return mtm_txn_doomed() && mtm_doom_info(mtm_my_procno)->terminated_at != 0;
		case ERRCODE_IN_FAILED_SQL_TRANSACTION:
		case ERRCODE_UNDEFINED_CURSOR:	/* went with the transaction */
			return aborted_in_place;
		default:
			/* D4: so may have the table that the parser misses */
			return aborted_in_place && changed_context && edata->elevel == ERROR;
	}
}

/*
 * Give the client what it can act on, whatever way the abort took.
 */
static void
rewrite_error(ErrorData *edata)
{
	if (!comes_of_doom(edata))
		return;
	if (edata->sqlerrcode == ERRCODE_QUERY_CANCELED || edata->sqlerrcode == ERRCODE_ADMIN_SHUTDOWN)
		note_doom();
	edata->sqlerrcode = ERRCODE_T_R_SERIALIZATION_FAILURE;
	edata->message = MemoryContextStrdup(edata->assoc_context, _(doom_message));
	edata->detail = MemoryContextStrdup(edata->assoc_context, doom_detail());
	edata->detail_log = NULL;
	edata->cursorpos = 0;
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

/* ROLLBACK TO is among them */
static bool
ends_block(Portal portal)
{
	return portal->commandTag == CMDTAG_COMMIT || portal->commandTag == CMDTAG_ROLLBACK ||
		portal->commandTag == CMDTAG_PREPARE_TRANSACTION;
}

/* For something that may take long, other than the client's next message */
static bool
is_waiting(void)
{
	uint32		event = MyProc->wait_event_info;

	return event != 0 && event != WAIT_EVENT_CLIENT_READ &&
		(event & WAIT_CLASS_MASK) != PG_WAIT_LWLOCK && (event & WAIT_CLASS_MASK) != PG_WAIT_IO;
}

/*
 * D3.  The statement is not known before it has a portal.  But one that ends a block
 * neither waits nor has a snapshot until it has done so.  For the signal handler: these
 * functions of PostgreSQL only read a variable.
 */
static bool
put_cancel_off(void)
{
	if (MyBackendType != B_BACKEND || !IsTransactionBlock() || is_waiting() ||
		(ActivePortal != NULL && !ends_block(ActivePortal)))
		return false;
	return !ActiveSnapshotSet() || signals_put_off++ < SIGNALS_PUT_OFF;
}

/* From now on the applier counts the time after which it ends the session */
static void
note_seen(void)
{
	MtmDoomInfo *info = &doom_infos[mtm_my_procno];

	if (info->seen_at == 0)
		info->seen_at = mtm_steady_time();
}

static void
request_cancel(void)
{
	note_seen();
	cancel_requested = true;
	QueryCancelPending = true;
	InterruptPending = true;
}

static void
doom_signal_handler(SIGNAL_ARGS)
{
	int			save_errno = errno;

	mtm_involved = true;
	if (mtm_txn_doomed())
	{
		lower_log_level();
		if (MyProc->wait_event_info == WAIT_EVENT_CLIENT_READ)
			first_message = SharedInvalidMessageCounter + 1;
		if (put_cancel_off())
			mtm_doom_pending = true;
		else
			request_cancel();
	}
	SetLatch(MyLatch);
	errno = save_errno;
}

void
mtm_doom_serve(void)
{
	if (aborted_in_place)
		raise_doom();
	mtm_doom_pending = false;
	if (!mtm_txn_doomed())
		return;
	request_cancel();
	CHECK_FOR_INTERRUPTS();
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

void
mtm_doom_transaction(XactEvent event)
{
	if (event != XACT_EVENT_COMMIT && event != XACT_EVENT_ABORT && event != XACT_EVENT_PREPARE)
		return;
	counted = false;
	quiet = false;
	forget_mark();
	mtm_doom_pending = false;
	changed_context = false;
	signals_put_off = 0;
	execute_awaited_since = 0;

	/* Before SET LOCAL is undone, which has the last word.  A stand-in has none, and more to tell */
	if (!aborted_in_place)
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

void
mtm_doom_note_context_change(void)
{
	changed_context = true;
	mtm_involved = true;
}

static void
abort_in_place(void)
{
	MemoryContext old = CurrentMemoryContext;
	SavedTransactionCharacteristics characteristics;
	bool		had_changed_context = changed_context;
	bool		had_failed = IsAbortedTransactionBlockState();
	Oid			user = GetUserId();

	note_doom();
	SaveTransactionCharacteristics(&characteristics);
	AbortOutOfAnyTransaction();
	StartTransactionCommand();
	BeginTransactionBlock();
	CommitTransactionCommand();
	/* for ROLLBACK AND CHAIN */
	RestoreTransactionCharacteristics(&characteristics);
	/* D4 */
	mtm_doom_pending = true;
	changed_context = had_changed_context || GetUserId() != user;
	/* what it prepares takes locks, so it may be doomed in turn */
	counted = true;
	if (had_failed)
		AbortCurrentTransaction();
	MemoryContextSwitchTo(old);
	aborted_in_place = true;
	lower_log_level();
	pgstat_report_activity(STATE_IDLEINTRANSACTION_ABORTED, NULL);
	pgstat_report_xact_timestamp(0);
	set_ps_display("idle in transaction (aborted)");
}

/*
 * D5.  From PostgreSQL 18 on a pipeline is an implicit block.  No function tells that
 * from the client's own; these two change nothing but that state, and back.
 */
static bool
is_explicit_block(void)
{
	bool		is_explicit;

	if (!IsTransactionBlock())
		return false;
	EndImplicitTransactionBlock();
	is_explicit = IsTransactionBlock();
	BeginImplicitTransactionBlock();
	return is_explicit;
}

/* D3: the portal would go with the transaction, and its Execute fail without ending the block */
static bool
awaits_execute(void)
{
	Portal		portal = GetPortalByName("");

	if (portal == NULL || portal->status != PORTAL_READY || !ends_block(portal))
		return false;
	if (execute_awaited_since == 0)
		execute_awaited_since = mtm_steady_time();
	return !TimestampDifferenceExceeds(execute_awaited_since, mtm_steady_time(), EXECUTE_WAIT_MS);
}

void
mtm_doom_send_invalidation(void)
{
	SharedInvalidationMessage msg = {0};

	msg.rc.id = SHAREDINVALRELCACHE_ID;
	msg.rc.dbId = InvalidOid;	/* in every database */
	msg.rc.relId = MTM_DOOM_RELID;
	SendSharedInvalidMessages(&msg, 1);
}

/* D6 */
static bool
is_first_message(void)
{
	const uint64 first = first_message;

	first_message = 0;
	if (SharedInvalidMessageCounter == first)
		return true;
	/* this one will be ahead of what a busy server queues until the applier's next signal */
	if (first != 0)
		mtm_doom_send_invalidation();
	return false;
}

/*
 * Every backend comes here for MTM_DOOM_RELID; only one that waits for its
 * client's next command may go on.
 */
static void
relcache_callback(Datum arg, Oid relid)
{
	if (relid != MTM_DOOM_RELID || MyProc == NULL || !mtm_txn_doomed())
		return;
	if (!pq_is_reading_msg() || ActivePortal != NULL)
		return;
	if (!is_explicit_block())
		note_seen();
	else if (is_first_message() && !awaits_execute())
		abort_in_place();
}

/* D4 */
void
mtm_doom_analyzed(const Query *query)
{
	if (aborted_in_place && changed_context &&
		(query->utilityStmt == NULL || !IsA(query->utilityStmt, TransactionStmt)))
		raise_doom();
}

static void
transaction_statement(const TransactionStmt *stmt)
{
	switch (stmt->kind)
	{
		case TRANS_STMT_COMMIT:
		case TRANS_STMT_PREPARE:
			if (!aborted_in_place)
				break;			/* D2 */
			leave_aborted_block();
			/* the block ends with this error, as with any COMMIT that fails */
			(void) UserAbortTransactionBlock(false);
			raise_doom();
			break;
		case TRANS_STMT_ROLLBACK:
			if (aborted_in_place)
				leave_aborted_block();
			break;
		case TRANS_STMT_ROLLBACK_TO:
			/* the savepoint went with all the rest */
			if (aborted_in_place)
				raise_doom();
			break;
		default:
			mtm_doom_check();
			break;
	}
}

void
mtm_doom_utility(MtmUtility *call)
{
	mtm_doom_backend_init();
	if (IsA(call->pstmt->utilityStmt, TransactionStmt))
		transaction_statement((TransactionStmt *) call->pstmt->utilityStmt);
	else
	{
		mtm_doom_check();
		mtm_doom_note_context_change();
	}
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
