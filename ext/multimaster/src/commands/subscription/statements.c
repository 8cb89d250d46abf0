/*-------------------------------------------------------------------------
 *
 * statements.c
 *		CREATE, ALTER and DROP SUBSCRIPTION (S1, S4).
 *
 * A statement that creates or drops the publisher's slot commits here, because that commit can fail.  A new slot is then dropped
 * again, and an old one is dropped only after the commit, which also stops the worker that uses it on another node.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "commands/defrem.h"
#include "replication/slot.h"
#include "storage/lmgr.h"
#include "tcop/pquery.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"

#include "consensus/commit_order/turn.h"
#include "locks/manager/lock.h"
#include "locks/tables/table_lock.h"
#include "subscription_private.h"

void		(*mtm_subscription_ddl_wait_hook) (List *relids) = NULL;

/* The running statement's dealings with the publisher */
static struct
{
	WalReceiverFunctionsType *library;
	WalReceiverConn *conn;		/* kept open after PostgreSQL is done with it */
	NameData	slot;			/* the subscription's, or empty */
	bool		has_created_slot;
	bool		must_drop_slot;
}			publisher;

static char *
create_slot(WalReceiverConn *conn, const char *name, MTM_SLOT_PARAMETERS, XLogRecPtr *lsn)
{
	char	   *result = (publisher.library->walrcv_create_slot) (conn, name, MTM_SLOT_ARGUMENTS, lsn);

	namestrcpy(&publisher.slot, name);
	publisher.has_created_slot = true;
	return result;
}

/* The drop of a missing slot is not deferred, so that it fails as on a single server */
static WalRcvExecResult *
execute(WalReceiverConn *conn, const char *command, const int n_types, const Oid *types)
{
	const char *slot = NameStr(publisher.slot);
	WalRcvExecResult *result;

	if ((strcmp(command, psprintf("DROP_REPLICATION_SLOT %s WAIT", slot)) != 0 &&
		 strcmp(command, psprintf("DROP_REPLICATION_SLOT \"%s\" WAIT", slot)) != 0) ||
		mtm_publisher_ask(conn, psprintf("SELECT slot_type FROM pg_catalog.pg_replication_slots WHERE slot_name = %s",
										 quote_literal_cstr(slot)), 1) == NIL)
		return (publisher.library->walrcv_exec) (conn, command, n_types, types);
	publisher.must_drop_slot = true;
	result = palloc0(sizeof(*result));
	result->status = WALRCV_OK_COMMAND;
	return result;
}

static void
keep_connection(WalReceiverConn *conn)
{
	if (publisher.conn != NULL)
		(publisher.library->walrcv_disconnect) (publisher.conn);
	publisher.conn = conn;
}

static void
drop_slot(void)
{
	const char *slot = NameStr(publisher.slot);
	WalRcvExecResult *result = (publisher.library->walrcv_exec) (publisher.conn,
																 psprintf("DROP_REPLICATION_SLOT \"%s\" WAIT", slot), 0, NULL);

	if (result->status != WALRCV_OK_COMMAND)
		ereport(WARNING,
				(errmsg("could not drop replication slot \"%s\" on publisher: %s", slot, result->err),
				 errhint("Drop it there with pg_drop_replication_slot(), or it will retain WAL.")));
}

/* ---- the statement ---- */

/* NULL if the statement is about something else */
static const char *
subject_of(const Node *stmt)
{
	switch (nodeTag(stmt))
	{
		case T_CreateSubscriptionStmt:
			return ((const CreateSubscriptionStmt *) stmt)->subname;
		case T_AlterSubscriptionStmt:
			return ((const AlterSubscriptionStmt *) stmt)->subname;
		case T_DropSubscriptionStmt:
			return ((const DropSubscriptionStmt *) stmt)->subname;
		case T_RenameStmt:
			return ((const RenameStmt *) stmt)->renameType == OBJECT_SUBSCRIPTION ? strVal(((const RenameStmt *) stmt)->object) : NULL;
		case T_AlterOwnerStmt:
			return ((const AlterOwnerStmt *) stmt)->objectType == OBJECT_SUBSCRIPTION ? strVal(((const AlterOwnerStmt *) stmt)->object) : NULL;
		default:
			return NULL;
	}
}

bool
mtm_subscriptions_are_replicated(void)
{
	const Oid	progress = mtm_capture_active() ? mtm_progress_table() : InvalidOid;

	return OidIsValid(progress) && mtm_table_is_shared(progress);
}

bool
mtm_is_subscription_statement(const Node *stmt)
{
	return subject_of(stmt) != NULL && mtm_subscriptions_are_replicated();
}

static void
check_options(const List *options)
{
	ListCell   *lc;

	foreach(lc, options)
	{
		DefElem    *option = lfirst_node(DefElem, lc);

		if (strcmp(option->defname, "two_phase") == 0 && defGetBoolean(option))
			ereport(ERROR,
					(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
					 errmsg("subscription option \"two_phase\" is not supported in a multimaster cluster"),
					 errhint("Without this option, prepared transactions are applied when they commit.")));
	}
}

static void
check_new_tables(Oid subscription)
{
	ListCell   *lc;

	foreach(lc, mtm_subscription_tables(subscription, true))
	{
		const Oid	table = lfirst_oid(lc);

		if (!mtm_table_is_shared(table) || get_rel_namespace(table) == get_rel_namespace(mtm_progress_table()))
			ereport(ERROR,
					(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
					 errmsg("cannot subscribe to table \"%s.%s\"", get_namespace_name(get_rel_namespace(table)), get_rel_name(table)),
					 errdetail("The table is not replicated in the cluster, or belongs to extension \"multimaster\"."),
					 errhint("Use a publication that does not include it.")));
	}
}

/* S4.  The statement commits as exclusive DDL, so it first waits for other DDL, which it would otherwise abort. */
static void
exclude_others(Oid subscription)
{
	mtm_subscription_ddl_wait_hook(NIL);
	/* in the order in which this node's workers take them */
	if (OidIsValid(subscription))
		LockSharedObject(SubscriptionRelationId, subscription, 0, AccessExclusiveLock);
	mtm_table_lock(mtm_progress_table(), ExclusiveLock, false);
}

/* Returns the subscription's ID in the cluster, if it had one before */
static int64
run_and_record(const MtmUtility *call, const char *name)
{
	Oid			subscription = get_subscription_oid(name, true);
	const Subscription *former = NULL;
	List	   *tables = NIL;
	const char *new_name;
	int64		id;
	ListCell   *lc;

	if (OidIsValid(subscription))
	{
		if (!mtm_owns_subscription(subscription))
			aclcheck_error(ACLCHECK_NOT_OWNER, OBJECT_SUBSCRIPTION, name);
		exclude_others(subscription);
		subscription = get_subscription_oid(name, true);
		former = GetSubscription(subscription, true);
		tables = mtm_subscription_tables(subscription, false);
		if (former != NULL && former->slotname != NULL)
			namestrcpy(&publisher.slot, former->slotname);
	}
	else if (!IsA(call->pstmt->utilityStmt, CreateSubscriptionStmt))
	{
		const Node *stmt = call->pstmt->utilityStmt;
		const bool	missing_ok = IsA(stmt, DropSubscriptionStmt) && ((const DropSubscriptionStmt *) stmt)->missing_ok;

		/* PostgreSQL must not look it up again: without the locks, it could appear and be changed on this node alone */
		mtm_ddl_claims_catch_up();
		if (OidIsValid(get_subscription_oid(name, missing_ok)))
			return run_and_record(call, name);
		ereport(NOTICE, (errmsg("subscription \"%s\" does not exist, skipping", name)));
		return 0;
	}
	mtm_utility_next(call);
	CommandCounterIncrement();
	if (former == NULL)
		subscription = get_subscription_oid(name, true);
	if (!OidIsValid(subscription))
		return 0;

	/* CREATE does this late, because a new slot waits for the publisher's transactions */
	exclude_others(InvalidOid);
	check_new_tables(subscription);
	mtm_writeset_note_trial();
	mtm_key_set_add_ddl(MTM_SEEN_AT_PROPOSAL);
	mtm_subscription_record(subscription, name, tables);
	(void) set_config_option("multimaster.commit_wait", "all", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);

	id = former != NULL ? mtm_progress_id(name) : 0;
	new_name = get_subscription_name(subscription, true);
	if (new_name == NULL)
	{
		mtm_progress_remove(name);
		mtm_publisher_forget(subscription);
		return id;
	}
	if (former == NULL || strcmp(name, new_name) != 0)
	{
		/* a copy of a database has the rows of its template, but not its subscriptions */
		mtm_progress_remove(new_name);
		mtm_progress_rename(name, new_name);
	}
	mtm_progress_adopt(subscription, new_name);
	foreach(lc, list_difference_oid(tables, mtm_subscription_tables(subscription, false)))
		mtm_progress_remove_copy(id, lfirst_oid(lc));
	return id;
}

static void
describe_cleanup(void *name)
{
	if (geterrcode() != ERRCODE_SUCCESSFUL_COMPLETION)
		errcontext("dropping the publisher's replication slots, after the change of subscription \"%s\" was committed", (char *) name);
}

static void
commit_and_drop_slots(const char *name, int64 id)
{
	MemoryContext context = CurrentMemoryContext;
	ErrorContextCallback callback = {error_context_stack, describe_cleanup, pstrdup(name)};

	ForgetPortalSnapshots();
	CommitTransactionCommand();
	publisher.has_created_slot = false;
	StartTransactionCommand();
	MemoryContextSwitchTo(context);
	MyXactFlags |= XACT_FLAGS_NEEDIMMEDIATECOMMIT;

	error_context_stack = &callback;
	if (publisher.must_drop_slot)
		drop_slot();
	if (id != 0)
		mtm_drop_unused_copy_slots(publisher.conn, id);
	error_context_stack = callback.previous;
	/* a cancel comes too late */
	QueryCancelPending = false;
}

static void
run(const MtmUtility *call, const char *name)
{
	MemoryContext context = CurrentMemoryContext;

	PG_TRY();
	{
		const int64 id = run_and_record(call, name);

		/* PreventInTransactionBlock() has set this flag */
		if (publisher.conn != NULL && (MyXactFlags & XACT_FLAGS_NEEDIMMEDIATECOMMIT) != 0)
			commit_and_drop_slots(name, id);
	}
	PG_CATCH();
	{
		ErrorData  *error;

		if (!publisher.has_created_slot || geterrcode() == ERRCODE_TRANSACTION_RESOLUTION_UNKNOWN)
			PG_RE_THROW();
		MemoryContextSwitchTo(context);
		error = CopyErrorData();
		FlushErrorState();
		drop_slot();
		ReThrowError(error);
	}
	PG_END_TRY();
}

void
mtm_subscription_utility(MtmUtility *call)
{
	const Node *stmt = call->pstmt->utilityStmt;
	WalReceiverFunctionsType wrappers;

	/* a function that an applier runs again: its origin has sent the result */
	if (mtm_am_applier && subject_of(stmt) != NULL)
		return;
	if (!mtm_is_subscription_statement(stmt) || XactReadOnly)
	{
		mtm_utility_next(call);
		return;
	}
	if (publisher.library != NULL || MyLogicalRepWorker != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot change subscription \"%s\" in a trigger that a subscription has fired", subject_of(stmt)),
				 errhint("Use a separate statement.")));
	if (IsA(stmt, CreateSubscriptionStmt))
		check_options(((const CreateSubscriptionStmt *) stmt)->options);
	else if (IsA(stmt, AlterSubscriptionStmt))
		check_options(((const AlterSubscriptionStmt *) stmt)->options);
	mtm_writeset_begin();

	load_file("libpqwalreceiver", false);
	publisher.library = WalReceiverFunctions;
	wrappers = *publisher.library;
	wrappers.walrcv_create_slot = create_slot;
	wrappers.walrcv_exec = execute;
	wrappers.walrcv_disconnect = keep_connection;
	WalReceiverFunctions = &wrappers;
	PG_TRY();
	{
		run(call, pstrdup(subject_of(stmt)));
	}
	PG_FINALLY();
	{
		WalReceiverFunctions = publisher.library;
		keep_connection(NULL);
		memset(&publisher, 0, sizeof(publisher));
	}
	PG_END_TRY();
}
