/*-------------------------------------------------------------------------
 *
 * statements.c
 *		CREATE, DROP and RENAME DATABASE in the session that issues them.
 *
 * The first two cannot run in a transaction block, so they can use several transactions, like VACUUM.  The first
 * waits for the clients of all nodes, and the second makes the change.  If a background process or a late client
 * gets in between, both are repeated, because createdb and dropdb do not retry.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/dependency.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_shdepend.h"
#include "commands/defrem.h"
#include "executor/spi.h"
#include "tcop/pquery.h"
#include "tcop/utility.h"
#include "utils/acl.h"
#include "utils/fmgroids.h"
#include "utils/portal.h"
#include "utils/syscache.h"

#include "base/compat/ownership.h"
#include "consensus/commit_order/turn.h"
#include "locks/manager/lock.h"
#include "database_private.h"

#define MAX_ATTEMPTS	20
#define RETRY_MS		20

/* ---- what a statement is about ---- */

static bool
is_rename(const Node *stmt)
{
	return IsA(stmt, RenameStmt) && ((const RenameStmt *) stmt)->renameType == OBJECT_DATABASE;
}

static bool
concerns_us(const Node *stmt)
{
	return (IsA(stmt, CreatedbStmt) || IsA(stmt, DropdbStmt) || is_rename(stmt)) && mtm_my_id() != 0 && !XactReadOnly;
}

static DefElem *
find_option(const List *options, const char *name)
{
	ListCell   *lc;

	foreach(lc, options)
	{
		if (strcmp(lfirst_node(DefElem, lc)->defname, name) == 0)
			return lfirst(lc);
	}
	return NULL;
}

/* The database that it copies, drops or renames */
static const char *
subject_name(const Node *stmt)
{
	DefElem    *template;

	if (!IsA(stmt, CreatedbStmt))
		return is_rename(stmt) ? ((const RenameStmt *) stmt)->subname : ((const DropdbStmt *) stmt)->dbname;
	template = find_option(((const CreatedbStmt *) stmt)->options, "template");
	return template != NULL && template->arg != NULL ? defGetString(template) : "template1";
}

static MtmDatabase
subject_of(const Node *stmt)
{
	return mtm_db_by_oid(mtm_db_lookup(subject_name(stmt)));
}

/* Replicated, but not the home */
static bool
is_replicated_non_home(MtmDatabase database)
{
	return database.id != MTM_DB_LOCAL && database.id != MTM_DB_HOME && database.state != MTM_DB_DROPPED;
}

static bool
is_replicated(const Node *stmt)
{
	if (IsA(stmt, CreatedbStmt))
		return !mtm_shared->eventual && mtm_db_replicates_new(mtm_shared->database_oid);
	return is_replicated_non_home(subject_of(stmt));
}

/* Would PostgreSQL get as far as waiting for the database's users?  If not, nobody is disturbed, and it raises its own error. */
static bool
is_acceptable(const Node *stmt, Oid subject)
{
	HeapTuple	database = SearchSysCacheCopy1(DATABASEOID, ObjectIdGetDatum(subject));
	HeapTuple	role = SearchSysCacheCopy1(AUTHOID, ObjectIdGetDatum(GetUserId()));
	const bool	may_create = superuser() || (role != NULL && ((Form_pg_authid) GETSTRUCT(role))->rolcreatedb);
	const bool	is_template = database != NULL && ((Form_pg_database) GETSTRUCT(database))->datistemplate;
	const bool	owns = database != NULL && mtm_owns_database(subject, GetUserId());

	if (IsA(stmt, CreatedbStmt))
		return may_create && (owns || is_template) && !OidIsValid(mtm_db_lookup(((const CreatedbStmt *) stmt)->dbname));
	if (IsA(stmt, DropdbStmt))
		return owns && !is_template && subject != MyDatabaseId;
	return may_create && owns && subject != MyDatabaseId && !OidIsValid(mtm_db_lookup(((const RenameStmt *) stmt)->newname));
}

static List *
action_for(const Node *stmt, const char *kind, MtmDatabaseId id)
{
	List	   *action = mtm_db_action(kind, id);

	if (IsA(stmt, DropdbStmt) && find_option(((const DropdbStmt *) stmt)->options, "force") != NULL)
		action = mtm_add_setting(action, "force", "");
	return action;
}

/* ---- the transaction that makes the change ---- */

static void
raise_overtaken(const Node *stmt)
{
	ereport(ERROR,
			(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
			 errmsg("could not serialize access due to a concurrent change of database \"%s\"", subject_name(stmt)),
			 errhint("The transaction might succeed if retried.")));
}

static void
refuse_home(const Node *stmt)
{
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_IN_USE),
			 errmsg("database \"%s\" belongs to a multimaster cluster", subject_name(stmt)),
			 errdetail("This server is node %d.  The cluster's home database cannot be dropped, renamed or used as a template.", mtm_my_id()),
			 IsA(stmt, CreatedbStmt) ? errhint("Copy it with pg_dump.") :
			 errhint("To remove the server from the cluster, connect to that database and run SELECT mtm.node_forget(cluster_id) FROM mtm.status().  " MTM_FORGET_WARNING)));
}

/* An empty template1 contributes only its encoding and locale */
static void
replace_local_template(MtmUtility *call, Oid template)
{
	const char *name = subject_name(call->pstmt->utilityStmt);
	List	   *defaults = mtm_db_locale_options(template);
	CreatedbStmt *stmt;
	ListCell   *lc;

	if (strcmp(name, "template0") == 0)
		return;
	if (strcmp(name, "template1") != 0 || !mtm_db_is_pristine(template))
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot create a replicated database from the local template \"%s\"", name),
				 errdetail("The other nodes do not have its contents."),
				 errhint("Use template0 or a replicated database as the template, and copy the contents with pg_dump.")));

	call->pstmt = copyObject(call->pstmt);
	stmt = castNode(CreatedbStmt, call->pstmt->utilityStmt);
	stmt->options = mtm_add_setting(list_delete_ptr(stmt->options, find_option(stmt->options, "template")), "template", "template0");
	if (find_option(stmt->options, "locale") != NULL || find_option(stmt->options, "locale_provider") != NULL)
		defaults = list_truncate(defaults, 1);
	foreach(lc, defaults)
	{
		if (find_option(stmt->options, lfirst_node(DefElem, lc)->defname) == NULL)
			stmt->options = lappend(stmt->options, lfirst(lc));
	}
}

/* The error is PostgreSQL's own */
static void
require_acceptable(MtmUtility *call, Oid subject)
{
	if (is_acceptable(call->pstmt->utilityStmt, subject))
		return;
	mtm_utility_next(call);
	raise_overtaken(call->pstmt->utilityStmt);
}

static void
run_replicated(MtmUtility *call, MtmDatabase subject)
{
	const Node *stmt = call->pstmt->utilityStmt;

	require_acceptable(call, subject.oid);
	if (IsA(stmt, DropdbStmt))
		mtm_db_perform(action_for(stmt, "drop", subject.id));
	else if (is_replicated_non_home(subject))
		mtm_db_vacate(subject.oid, MTM_CLIENTS_AWAIT, IsA(stmt, CreatedbStmt));
	else
		replace_local_template(call, subject.oid);

	/* nothing can be applied to it from here on */
	if (is_replicated_non_home(subject))
		mtm_db_add_key(subject.id, CERT_UPDATE, mtm_txn_seen_now());

	if (IsA(stmt, CreatedbStmt))
	{
		mtm_db_expect_files();
		mtm_utility_next(call);
		CommandCounterIncrement();
		mtm_db_record_creation((const CreatedbStmt *) stmt, subject.id);
	}
	else if (is_rename(stmt))
	{
		mtm_utility_next(call);
		mtm_db_record(mtm_add_setting(mtm_db_action("rename", subject.id), "name", ((const RenameStmt *) stmt)->newname));
	}
}

void
mtm_db_notice_local(Node *stmt, const char *name)
{
	ereport(NOTICE,
			(errmsg("%s affects this node only", CreateCommandName(stmt)),
			 mtm_db_count() > 0 ? errdetail("Database \"%s\" is not replicated.", name) :
			 errdetail("Database \"%s\" is not replicated. The cluster replicates only database \"%s\".", name, mtm_shared->database),
			 !IsA(stmt, CreatedbStmt) ? errhint("Run it on the other nodes too, if they need it.") :
			 mtm_shared->eventual ? errhint("An asynchronous cluster cannot replicate further databases.") :
			 errhint("To replicate new databases, call mtm.replicate_all_databases() in database \"%s\", or create the cluster with --all-databases.",
					 mtm_shared->database)));
}

static void
run_local(MtmUtility *call, MtmDatabase subject)
{
	Node	   *stmt = call->pstmt->utilityStmt;

	if (IsA(stmt, CreatedbStmt) && is_replicated_non_home(subject) && is_acceptable(stmt, subject.oid))
		mtm_db_vacate(subject.oid, MTM_CLIENTS_AWAIT, true);
	mtm_writeset_note_local();
	mtm_utility_next(call);
	CommandCounterIncrement();

	/* cleaner.c has the same check for DROP */
	if (is_rename(stmt) && mtm_db_labelled_id(mtm_db_lookup(((RenameStmt *) stmt)->newname)) != MTM_DB_LOCAL)
		raise_overtaken(stmt);
	if (OidIsValid(subject.oid))
		mtm_db_notice_local(stmt, IsA(stmt, CreatedbStmt) ? ((CreatedbStmt *) stmt)->dbname : subject_name(stmt));
}

/* Where the files are is each node's own choice, but our workers are in the way */
static void
prepare_move(const AlterDatabaseStmt *stmt, bool top_level)
{
	const MtmDatabase database = mtm_db_by_oid(mtm_db_lookup(stmt->dbname));

	if (find_option(stmt->options, "tablespace") != NULL && !IsInTransactionBlock(top_level) && is_replicated_non_home(database) &&
		database.oid != MyDatabaseId && mtm_owns_database(database.oid, GetUserId()))
		mtm_db_vacate(database.oid, MTM_CLIENTS_AWAIT, false);
}

/* REASSIGN OWNED and DROP OWNED also change databases, and in a local database they are not replicated */
static void
protect_from_local(Node *stmt, List *roles, SharedDependencyType type)
{
	ListCell   *lc;

	if (mtm_my_id() == 0 || mtm_db_count() == 0 || mtm_db_is_replicated())
		return;
	foreach(lc, roles)
	{
		Relation	catalog = table_open(SharedDependRelationId, AccessShareLock);
		ScanKeyData key;
		SysScanDesc scan;
		HeapTuple	tuple;

		ScanKeyInit(&key, Anum_pg_shdepend_refobjid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(get_rolespec_oid(lfirst(lc), false)));
		scan = systable_beginscan(catalog, InvalidOid, false, NULL, 1, &key);
		while ((tuple = systable_getnext(scan)) != NULL)
		{
			const FormData_pg_shdepend *form = (Form_pg_shdepend) GETSTRUCT(tuple);

			if (form->classid == DatabaseRelationId && form->deptype == (char) type && is_replicated_non_home(mtm_db_by_oid(form->objid)))
				ereport(ERROR,
						(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
						 errmsg("%s would change the replicated database \"%s\" on this node only", CreateCommandName(stmt), get_database_name(form->objid)),
						 errhint("Run it in a replicated database first.")));
		}
		systable_endscan(scan);
		table_close(catalog, AccessShareLock);
	}
}

bool
mtm_db_statement(MtmUtility *call)
{
	Node	   *stmt = call->pstmt->utilityStmt;

	if (mtm_db_restore_statement(call))
		return true;
	if (IsA(stmt, AlterDatabaseStmt))
		prepare_move((const AlterDatabaseStmt *) stmt, call->context == PROCESS_UTILITY_TOPLEVEL);
	else if (IsA(stmt, ReassignOwnedStmt))
		protect_from_local(stmt, ((ReassignOwnedStmt *) stmt)->roles, SHARED_DEPENDENCY_OWNER);
	else if (IsA(stmt, DropOwnedStmt))
		protect_from_local(stmt, ((DropOwnedStmt *) stmt)->roles, SHARED_DEPENDENCY_ACL);
	if (!concerns_us(stmt))
		return false;

	if (subject_of(stmt).id == MTM_DB_HOME)
		refuse_home(stmt);
	/* it comes from a trigger, whose origin has sent an action if one is needed */
	if (mtm_am_applier)
		return true;
	/* it is refused before it queues for the lock, but not because this node lags */
	if (is_replicated(stmt) && !is_acceptable(stmt, subject_of(stmt).oid))
		mtm_ddl_claims_catch_up();
	if (is_replicated(stmt))
	{
		require_acceptable(call, subject_of(stmt).oid);
		mtm_db_lock_list();
		/* the wait may have changed that */
		if (is_replicated(stmt))
		{
			run_replicated(call, subject_of(stmt));
			return true;
		}
	}
	run_local(call, subject_of(stmt));
	return true;
}

/* ---- the transactions around it ---- */

static void
next_transaction(MemoryContext context)
{
	ForgetPortalSnapshots();
	CommitTransactionCommand();
	StartTransactionCommand();
	MemoryContextSwitchTo(context);
}

static void
recover(MemoryContext context)
{
	MemoryContextSwitchTo(context);
	FlushErrorState();
	AbortCurrentTransaction();
	ActivePortal->portalSnapshot = NULL;
	StartTransactionCommand();
	MemoryContextSwitchTo(context);
}

/* FORCE must not terminate sessions for nothing */
static void
check_no_prepared(Oid database)
{
	SPI_connect();
	if (SPI_execute(psprintf("SELECT FROM pg_catalog.pg_prepared_xact() WHERE dbid OPERATOR(pg_catalog.=) '%u'", database), true, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not list the prepared transactions");
	if (SPI_processed > 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_IN_USE),
				 errmsg("database \"%s\" is being used by prepared transactions", get_database_name(database))));
	SPI_finish();
}

static void
await_clients(const Node *stmt)
{
	const MtmDatabase subject = subject_of(stmt);

	EnsurePortalSnapshotExists();
	if (!is_replicated_non_home(subject) || !is_acceptable(stmt, subject.oid))
		return;
	if (IsA(stmt, DropdbStmt) && ((const DropdbStmt *) stmt)->options != NIL)
		check_no_prepared(subject.oid);
	mtm_db_perform(mtm_add_setting(action_for(stmt, "await clients", subject.id), "before",
								   IsA(stmt, CreatedbStmt) ? "create" : IsA(stmt, DropdbStmt) ? "drop" : "rename"));
	next_transaction(CurrentMemoryContext);
	EnsurePortalSnapshotExists();
}

/* Returns false if it has lost a conflict */
static bool
attempt(const MtmUtility *call, bool is_last)
{
	MemoryContext context = CurrentMemoryContext;
	volatile bool committed = false;

	PG_TRY();
	{
		await_clients(call->pstmt->utilityStmt);
		mtm_utility_next(call);
		next_transaction(context);
		committed = true;
	}
	PG_CATCH();
	{
		if (is_last || (geterrcode() != ERRCODE_T_R_SERIALIZATION_FAILURE && !(geterrcode() == ERRCODE_QUERY_CANCELED && mtm_txn_doomed())))
			PG_RE_THROW();
		recover(context);
	}
	PG_END_TRY();
	return committed;
}

/* The database has been dropped, so the client must get no error */
static void
await_removal(MtmDatabaseId id)
{
	MemoryContext context = CurrentMemoryContext;

	PG_TRY();
	{
		mtm_db_perform(mtm_db_action("await removal", id));
		next_transaction(context);
	}
	PG_CATCH();
	{
		recover(context);
		ereport(WARNING, (errmsg("the database has been dropped, but some nodes may not have removed its files yet")));
	}
	PG_END_TRY();
}

void
mtm_db_utility(MtmUtility *call)
{
	Node	   *stmt = call->pstmt->utilityStmt;
	const bool	top_level = call->context == PROCESS_UTILITY_TOPLEVEL;
	const bool	drops = IsA(stmt, DropdbStmt);
	MtmDatabaseId id;

	if (concerns_us(stmt) && !is_rename(stmt))
		PreventInTransactionBlock(top_level, CreateCommandName(stmt));
	if (!concerns_us(stmt) || !is_replicated(stmt) || IsInTransactionBlock(top_level) || ActivePortal == NULL ||
		TransactionIdIsValid(GetTopTransactionIdIfAny()))
	{
		mtm_utility_next(call);
		return;
	}
	/* a pipeline can add more to its transaction, so we must not commit that */
	if (is_rename(stmt))
	{
		await_clients(stmt);
		mtm_utility_next(call);
		return;
	}

	/* an abort releases the portal's plan */
	call->pstmt = copyObject(call->pstmt);
	call->read_only_tree = true;
	id = subject_of(stmt).id;
	for (int n = 1; !attempt(call, n == MAX_ATTEMPTS); n++)
		mtm_wait((long) n * RETRY_MS, MTM_WAIT_RETRY,.hold_cancel = true);
	if (drops)
		await_removal(id);
	/* as PreventInTransactionBlock() has asked for the first transaction; else a pipeline would continue this one */
	MyXactFlags |= XACT_FLAGS_NEEDIMMEDIATECOMMIT;
	/* it comes too late */
	QueryCancelPending = false;
}
