/*-------------------------------------------------------------------------
 *
 * worker.c
 *		Makes PostgreSQL's logical replication workers run on the writer, from the cluster's position (S2, S3, S6, S9).
 *
 * A worker reaches this file through its calls of the WAL receiver library, and through its transaction callbacks.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "parser/parser.h"
#include "port/pg_bswap.h"
#include "storage/ipc.h"
#include "storage/lmgr.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

#include "base/compat/locks.h"
#include "commands/sequence/sequence.h"
#include "locks/manager/lock.h"
#include "subscription_private.h"

#define POLL_MS		100

/* Our queries must not depend on what applications have chosen */
static const MtmBackgroundSetting settings[] = {
	{"default_transaction_isolation", "read committed"},
	{"default_transaction_read_only", "off"},
	{"multimaster.read_consistency", "local"},
};

static const WalReceiverFunctionsType *library = NULL;
static WalReceiverFunctionsType wrappers;

/* Its id is 0 until the claim has committed */
static MtmSubscriptionClaim claim;

/* The position that the current transaction commits, unless the worker sets one */
static XLogRecPtr snapshot_position = InvalidXLogRecPtr;

static bool needs_password = false;
static bool is_outdated = false;	/* MySubscription may be */
static bool is_streaming = false;
static bool knows_position = false;

/* S6 */
static bool has_aborted = false;
static bool error_is_transient = false;

bool		mtm_subscription_locks_tables = false;

/* During a table's copy: the sequences of the identity columns that the publisher does not send */
static List *copy_sequences = NIL;

/* The launcher starts another worker, if the subscription is still enabled */
static void
stop(const char *reason)
{
	ereport(LOG, (errmsg("logical replication worker for subscription \"%s\" will stop because %s", MySubscription->name, reason)));
	proc_exit(0);
}

/* The commit needs the session's origin for the cluster's own position.  This also keeps the local origin from advancing. */
static void
release_origin(void)
{
	if (replorigin_session_origin != InvalidRepOriginId)
		replorigin_session_reset();
	replorigin_session_origin = InvalidRepOriginId;
	replorigin_session_origin_lsn = InvalidXLogRecPtr;
	replorigin_session_origin_timestamp = 0;
}

/* ---- the stream ---- */

static char *
create_slot(WalReceiverConn *conn, const char *name, MTM_SLOT_PARAMETERS, XLogRecPtr *lsn)
{
	char	   *result = (library->walrcv_create_slot) (conn, mtm_copy_slot_name(&claim), MTM_SLOT_ARGUMENTS, lsn);

	claim.position = snapshot_position = *lsn;
	/* the table's state will follow, so rows that were sent ahead would have to be sent again */
	mtm_writeset_begin();
	mtm_writeset_note_more_than_rows();
	return result;
}

/* Learns the columns of a table's copy from its command, which has a query if there is a row filter */
static WalRcvExecResult *
execute(WalReceiverConn *conn, const char *command, const int n_types, const Oid *types)
{
	if (strncmp(command, "COPY ", 5) == 0 && mtm_identity_sequences(MyLogicalRepWorker->relid, NIL) != NIL)
	{
		CopyStmt   *copy = castNode(CopyStmt, linitial_node(RawStmt, raw_parser(command, RAW_PARSE_DEFAULT))->stmt);
		ListCell   *lc;

		foreach(lc, copy->query != NULL ? castNode(SelectStmt, copy->query)->targetList : NIL)
			copy->attlist = list_concat(copy->attlist, castNode(ColumnRef, lfirst_node(ResTarget, lc)->val)->fields);
		copy_sequences = mtm_identity_sequences(MyLogicalRepWorker->relid, copy->attlist);
	}
	return (library->walrcv_exec) (conn, command, n_types, types);
}

static bool
start_streaming(WalReceiverConn *conn, const WalRcvStreamOptions *given)
{
	WalRcvStreamOptions options = *given;

	options.startpoint = claim.position;
	if (claim.copy != 0)
		options.slotname = mtm_copy_slot_name(&claim);
	/* parallel apply workers would bypass this file, and spooled messages would bypass messages.c */
	mtm_stream_only_commits(&options);
	is_streaming = true;
	return (library->walrcv_startstreaming) (conn, &options);
}

/*
 * The worker believes that the stream begins at its local origin.  It uses that position to hand tables over after their copy,
 * so we correct it with a keepalive message.
 */
static int
announce_position(char **buffer)
{
	static char keepalive[2 + 2 * sizeof(uint64)] = {'k'};
	const uint64 fields[] = {pg_hton64(claim.position), pg_hton64(GetCurrentTimestamp())};

	memcpy(keepalive + 1, fields, sizeof(fields));
	knows_position = true;
	*buffer = keepalive;
	return sizeof(keepalive);
}

static int
receive(WalReceiverConn *conn, char **buffer, pgsocket *wait_fd)
{
	const int	writer = mtm_preferred_writer();
	const bool	was_idle = claim.copy == 0 && !IsTransactionState();
	int			length;

	/* S2: there is no writer during an election, which is no reason to give up a long copy */
	if (!mtm_serves() || (writer != 0 && writer != mtm_my_id()))
		stop("this node is no longer the writer");
	if (is_streaming && !knows_position)
		return announce_position(buffer);
	if (was_idle)
		mtm_publisher_check(library, needs_password);
	length = (library->walrcv_receive) (conn, buffer, wait_fd);
	/* a message has at most one row, which the worker stores before it asks for the next */
	mtm_sequence_expect_row(!is_streaming && length > 0 ? copy_sequences : NIL);
	if (is_streaming)
		mtm_subscription_message(*buffer, length);
	/* the worker looks for such changes only when it starts the transaction itself */
	if (was_idle && IsTransactionState() && is_outdated)
		stop("the subscription was changed");
	return length;
}

/* S5: PostgreSQL would drop the table's slot before the commit, which can fail */
static void
end_streaming(WalReceiverConn *conn, TimeLineID *timeline)
{
	(library->walrcv_endstreaming) (conn, timeline);
	if (claim.copy == 0 || MyLogicalRepWorker->relstate != SUBREL_STATE_SYNCDONE)
		return;
	CommitTransactionCommand();
	logicalrep_worker_wakeup(MySubscription->oid, InvalidOid);
	StartTransactionCommand();
	mtm_drop_unused_copy_slots(conn, claim.id);
	stop(psprintf("it has synchronized table \"%s\"", get_rel_name(MyLogicalRepWorker->relid)));
}

/* ---- taking the subscription over ---- */

/* Exits on a server that is about to be a node, or was one, because its subscriptions use the cluster's slots */
static bool
belongs_to_cluster(void)
{
	MtmNodeConfig config;

	if (!OidIsValid(mtm_progress_table()))
		return false;
	if (mtm_my_id() == 0 && (mtm_shared->is_node || mtm_copied_load(&config) || mtm_progress_id(MySubscription->name) != 0))
		stop("this server is not an active node of its cluster");
	return mtm_subscriptions_are_replicated();
}

static void
await_writer_role(void)
{
	for (;;)
	{
		mtm_publisher_check(library, needs_password);
		StartTransactionCommand();
		CommitTransactionCommand();
		if (is_outdated)
			stop("the subscription was changed");
		if (mtm_serves() && mtm_writer_is_me() && mtm_objects_are_supported())
			return;
		(void) mtm_background_sleep(POLL_MS, MTM_WAIT_IDLE);
		CHECK_FOR_INTERRUPTS();
	}
}

/* S3 */
static void
take_over(void)
{
	const Oid	table = MyLogicalRepWorker->relid;
	MtmSubscriptionClaim taken;
	XLogRecPtr	lsn;

	StartTransactionCommand();
	/* this waits for statements (S4), whose changes are visible afterwards */
	LockRelationOid(mtm_progress_table(), RowExclusiveLock);
	if (is_outdated)
		stop("the subscription was changed");
	if (!OidIsValid(table))
		mtm_progress_adopt(MySubscription->oid, MySubscription->name);
	if (!mtm_progress_claim(&taken, MySubscription->name, table, MyLogicalRepWorker->relstate == SUBREL_STATE_FINISHEDCOPY))
		stop("another node has taken over");

	/* now that we have the row, no predecessor can commit any more, but one may just have done so */
	AcceptInvalidationMessages();
	if (is_outdated || (OidIsValid(table) && GetSubscriptionRelState(MySubscription->oid, table, &lsn) != MyLogicalRepWorker->relstate))
		stop("the subscription was changed");
	/* for a new copy, some minor releases insist on creating it themselves */
	if (MyLogicalRepWorker->relstate == SUBREL_STATE_FINISHEDCOPY)
		(void) mtm_subscription_origin(MySubscription->oid, table);
	/* the worker has read its local origin, and would confirm that position to the publisher */
	if (!OidIsValid(table) && replorigin_get_progress(mtm_subscription_origin(MySubscription->oid, table), false) > taken.position)
	{
		replorigin_advance(mtm_subscription_origin(MySubscription->oid, table), InvalidXLogRecPtr, InvalidXLogRecPtr, true, true);
		stop("its position was set back");
	}
	CommitTransactionCommand();
	claim = taken;
}

static WalReceiverConn *
connect_to_publisher(const char *conninfo, MTM_CONNECT_PARAMETERS, const char *application, char **error)
{
	MemoryContext context = CurrentMemoryContext;
	WalReceiverConn *conn;
	bool		replicated;
	ListCell   *lc;

	needs_password = MTM_MUST_USE_PASSWORD;
	StartTransactionCommand();
	replicated = belongs_to_cluster();
	CommitTransactionCommand();
	if (replicated)
	{
		release_origin();
		mtm_background_set(settings, lengthof(settings));
		mtm_doom_backend_init();
		foreach(lc, mtm_subscription_reports())
			if (((MtmSubscriptionReport *) lfirst(lc))->subscription == MySubscription->oid)
				mtm_subscription_locks_tables = ((MtmSubscriptionReport *) lfirst(lc))->has_lost[am_tablesync_worker()];
		before_shmem_exit(mtm_publisher_note_exit, 0);
		if (!am_tablesync_worker())
			await_writer_role();
		take_over();
		wrappers.walrcv_create_slot = create_slot;
		wrappers.walrcv_exec = execute;
		wrappers.walrcv_startstreaming = start_streaming;
		wrappers.walrcv_receive = receive;
		wrappers.walrcv_endstreaming = end_streaming;
	}
	MemoryContextSwitchTo(context);
	conn = (library->walrcv_connect) (conninfo, MTM_CONNECT_LOGICAL(needs_password), application, error);
	if (replicated && conn != NULL)
	{
		StartTransactionCommand();
		mtm_drop_unused_copy_slots(conn, claim.id);
		CommitTransactionCommand();
		MemoryContextSwitchTo(context);
	}
	return conn;
}

/* ---- callbacks ---- */

static void
note_invalidation(Datum own_hash, int cache, uint32 hash)
{
	if (MySubscription != NULL && (hash == 0 || hash == DatumGetUInt32(own_hash)))
		is_outdated = true;
}

/* S6.  This is called for messages of every level. */
static void
note_error(void *arg)
{
	const int	code = geterrcode();
	const int	category = ERRCODE_TO_CATEGORY(code);

	if (has_aborted || category == ERRCODE_SUCCESSFUL_COMPLETION || category == ERRCODE_WARNING)
		return;
	error_is_transient = category == ERRCODE_TRANSACTION_ROLLBACK || category == ERRCODE_OPERATOR_INTERVENTION ||
		code == ERRCODE_TRANSACTION_RESOLUTION_UNKNOWN;
	/* an abort for the applier is still a cancellation at this point */
	if (claim.id != 0 && (category == ERRCODE_TRANSACTION_ROLLBACK || (code == ERRCODE_QUERY_CANCELED && mtm_txn_doomed())))
		mtm_subscription_locks_tables = true;
	if (code == ERRCODE_PROGRAM_LIMIT_EXCEEDED && claim.id != 0)
		MySubscription->disableonerr = true;
}

static void
install(void)
{
	static ErrorContextCallback callback = {.callback = note_error};

	library = WalReceiverFunctions;
	wrappers = *library;
	wrappers.walrcv_connect = connect_to_publisher;
	WalReceiverFunctions = &wrappers;
	CacheRegisterSyscacheCallback(SUBSCRIPTIONOID, note_invalidation,
								  UInt32GetDatum(GetSysCacheHashValue1(SUBSCRIPTIONOID, ObjectIdGetDatum(MyLogicalRepWorker->subid))));
	callback.previous = error_context_stack;
	error_context_stack = &callback;
}

static void
pre_commit(void)
{
	const XLogRecPtr position = has_aborted ? InvalidXLogRecPtr : Max(replorigin_session_origin_lsn, snapshot_position);
	LOCKTAG		tag;

	release_origin();
	snapshot_position = InvalidXLogRecPtr;
	if (!XLogRecPtrIsInvalid(position))
		mtm_subscription_locks_tables = false;

	/* The apply worker also commits the position of changes that it leaves to a table's worker, whose copy must catch up to it */
	if (!TransactionIdIsValid(GetTopTransactionIdIfAny()) && (claim.copy != 0 || XLogRecPtrIsInvalid(position)))
		return;
	if (!mtm_progress_advance(&claim, position))
		stop("another node has taken over, or the subscription was changed");
	if (claim.copy != 0 && MyLogicalRepWorker->relstate == SUBREL_STATE_SYNCDONE && !has_aborted)
		mtm_progress_remove_copy(claim.id, MyLogicalRepWorker->relid);

	/* a worker takes this lock before it changes the catalogs */
	SET_LOCKTAG_OBJECT(tag, InvalidOid, SubscriptionRelationId, MySubscription->oid, 0);
	if (mtm_lock_held_by_me(&tag, AccessShareLock))
	{
		AcceptInvalidationMessages();
		PushActiveSnapshot(GetTransactionSnapshot());
		mtm_subscription_record(MySubscription->oid, get_subscription_name(MySubscription->oid, false), NIL);
		PopActiveSnapshot();
	}
}

void
mtm_subscription_transaction(XactEvent event)
{
	mtm_origins_transaction(event);
	if (likely(MyLogicalRepWorker == NULL) || WalReceiverFunctions == NULL)
		return;
	mtm_sequence_expect_row(NIL);
	if (event == XACT_EVENT_ABORT)
		has_aborted = true;
	if (event != XACT_EVENT_PRE_COMMIT || proc_exit_inprogress)
		return;

	if (library == NULL)
		install();
	/* after an error, the only transaction is the one that disables the subscription */
	else if (has_aborted && (error_is_transient || claim.id == 0) && mtm_subscriptions_are_replicated())
		stop("of an error that may not recur");
	else if (claim.id != 0)
		pre_commit();
}
