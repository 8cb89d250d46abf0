/*-------------------------------------------------------------------------
 *
 * join.c
 *		Makes this server the first node of an asynchronous cluster, or adds it to an existing one.
 *
 * mtm.join_cluster() works through one of the members, in five steps:
 *  1. Check, without changing the cluster, that this database is empty, that the servers are set up
 *     alike, and that this server and every active member can connect to each other.
 *  2. Call mtm.add_member() on the member.  That blocks writes in the cluster while we take a snapshot.
 *  3. Copy the snapshot's definitions and rows, while the cluster accepts writes again.  If DDL runs
 *     before the copy has locked the tables, go back to step 2.  The copy is committed only if the two
 *     databases then match in all properties that nodes must share (admin/setup_check/profile.c).
 *  4. Make this server a node.  It fetches the changes made since the snapshot, but refuses clients.
 *  5. When it has merged those changes, call mtm.activate_member().  The node then serves clients.
 *
 * A failure before step 4 is undone.  After that the node exists, and mtm.finish_join() resumes at step
 * 5.
 *
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/pg_type.h"
#include "commands/dbcommands.h"
#include "executor/spi.h"
#include "fmgr.h"
#include "libpq-fe.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/spin.h"
#include "utils/builtins.h"
#include "utils/fmgrprotos.h"
#include "utils/timestamp.h"

#include "async/ddl_agreement/agree.h"
#include "commands/ddl/ddl.h"
#include "admin/setup_check/match.h"
#include "base/peer/peer.h"
#include "database_queries.h"
#include "join.h"

#define THIS_SERVER			"this server"
#define ONLINE_TIMEOUT_S	60
#define POLL_MS				50
#define COPY_ATTEMPTS		10

PG_FUNCTION_INFO_V1(mtm_create_cluster);
PG_FUNCTION_INFO_V1(mtm_join_cluster);
PG_FUNCTION_INFO_V1(mtm_start_join);
PG_FUNCTION_INFO_V1(mtm_is_joining);
PG_FUNCTION_INFO_V1(mtm_finish_join);
PG_FUNCTION_INFO_V1(mtm_name_node);
PG_FUNCTION_INFO_V1(mtm_peer_position);
PG_FUNCTION_INFO_V1(mtm_set_conflict_log);

typedef struct Joining
{
	const char *target;
	const char *name;
	const char *conninfo;		/* how other nodes connect to this server */
	const char *group;			/* cluster name that the caller expects, or NULL */
	MtmRemote  *self;
	MtmRemote  *member;			/* connection for mtm.add_member() and other calls on the member */
	MtmRemote  *snapshot;		/* second connection to the member, which holds the snapshot */
	char	   *id;				/* node ID that the cluster has assigned, or NULL if none yet */
	bool		created;		/* this server is, or may have become, a node */
	char	   *error;			/* message of the error that ended the join, or NULL */
} Joining;

static const char put_local_node[] =
"INSERT INTO mtm.local_node AS n (node_name, conninfo, group_name) VALUES ($1, $2, $3)"
" ON CONFLICT (is_only) DO UPDATE"
" SET node_name = $1, conninfo = $2, group_name = coalesce($3, n.group_name), join_error = NULL";

static MtmRemote *
connect_to(const char *conninfo, const char *who)
{
	char	   *error;
	MtmRemote  *conn = mtm_remote_connect(conninfo, &error);

	if (conn == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_SQLCLIENT_UNABLE_TO_ESTABLISH_SQLCONNECTION),
				 errmsg("could not connect to %s", who),
				 errdetail("%s", error),
				 errhint("Check the connection string, that the server is running, and its pg_hba.conf.")));
	return conn;
}

static char *
ask_self(const Joining *j, const char *query)
{
	return mtm_remote_ask(j->self, THIS_SERVER, query, 0, NULL);
}

static char *
ask_member(const Joining *j, const char *query)
{
	return mtm_remote_ask(j->member, "the cluster", query, 0, NULL);
}

/* ---- step 1: checks ---- */

static void
check_local(const char *function)
{
	mtm_require_loaded();
	if (!superuser())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("must be superuser to create or join a cluster")));
	if (IsTransactionBlock())
		ereport(ERROR,
				(errcode(ERRCODE_ACTIVE_SQL_TRANSACTION),
				 errmsg("%s cannot run inside a transaction block", function)));
}

static void
check_no_node(void)
{
	if (mtm_shared->is_node)
		mtm_refuse_second_cluster();
}

/* Opens j->self, and checks that our connection string leads to this server and database as a superuser */
static void
connect_self(Joining *j)
{
	char	   *identity = psprintf(UINT64_FORMAT "/" INT64_FORMAT, GetSystemIdentifier(),
									(int64) PgStartTime +
									(POSTGRES_EPOCH_JDATE - UNIX_EPOCH_JDATE) * SECS_PER_DAY * USECS_PER_SEC);

	j->self = connect_to(j->conninfo, "this server by its own connection string");
	if (strcmp(ask_self(j, MTM_IDENTITY_QUERY), identity) != 0 ||
		strcmp(ask_self(j, "SELECT pg_catalog.current_database()"), get_database_name(MyDatabaseId)) != 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("the connection string of this node leads to another server or database"),
				 errhint("Specify the connection string that the other nodes use to reach this database.")));
	if (strcmp(ask_self(j, "SELECT rolsuper::int FROM pg_catalog.pg_roles WHERE rolname = current_user"), "1") != 0)
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("the user of this node's connection string is not a superuser")));
}

/*
 * Checks that an extension has the same version here as in the cluster.  The version selects the merge
 * rules, so all nodes must change it together, with one replicated statement.
 */
static void
check_version(const Joining *j, const char *extension)
{
	const char *query = psprintf("SELECT extversion FROM pg_catalog.pg_extension WHERE extname = '%s'", extension);
	char	   *here = ask_self(j, query);
	char	   *there = ask_member(j, query);

	if (here != NULL && there != NULL && strcmp(here, there) != 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("extension \"%s\" has version %s here, and %s in the cluster", extension, here, there),
				 errhint("Update the older one, or recreate it here with CREATE EXTENSION %s VERSION '%s'.", extension, there)));
}

static void
check_like_member(const Joining *j)
{
	check_version(j, "multimaster");
	check_version(j, "bdr");
	if (strcmp(ask_self(j, "SELECT " MTM_OBJECTS), "0") != 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this database is not empty"),
				 errdetail("A joining node receives a copy of the cluster's data."),
				 errhint("Join from an empty database.  To keep this data, create the cluster here and let the other server join it.")));
	/* The database's properties and extensions need not match yet, because they will be copied. */
	mtm_profile_require(mtm_profile_read(j->self, THIS_SERVER), mtm_profile_read(j->member, "the cluster"),
						MTM_ASPECT_ALL & ~(MTM_ASPECT_DATABASE | MTM_ASPECT_EXTENSIONS));
}

static void
check_reach(const Joining *j)
{
	char	   *identity = ask_self(j, MTM_IDENTITY_QUERY);
	char	   *count = ask_member(j, "SELECT pg_catalog.max(id) FROM mtm.members");

	for (int i = 1; i <= atoi(count); i++)
	{
		char	   *theirs = ask_member(j, psprintf("SELECT conninfo FROM mtm.members WHERE id = %d AND state = 'active'", i));
		const char *who = psprintf("node %d", i);
		const char *mine[1] = {j->conninfo};
		const char *string[1] = {theirs};
		char	   *answer;
		MtmRemote  *conn;

		if (theirs == NULL)
			continue;

		/*
		 * Test the connection from here to the member.  mtm.check_peer() returns either the peer's
		 * identity, which has no spaces, or an error message.
		 */
		answer = mtm_remote_ask(j->self, THIS_SERVER, "SELECT mtm.check_peer($1)", 1, string);
		if (answer == NULL || strchr(answer, ' ') != NULL)
			ereport(ERROR,
					(errcode(ERRCODE_SQLCLIENT_UNABLE_TO_ESTABLISH_SQLCONNECTION),
					 errmsg("this server cannot reach %s", who),
					 errdetail("%s", answer ? answer : "no answer"),
					 errhint("All nodes must reach each other.")));
		conn = connect_to(theirs, who);
		answer = mtm_remote_ask(conn, who, "SELECT mtm.check_peer($1)", 1, mine);
		mtm_remote_close(conn);
		if (answer == NULL || strcmp(answer, identity) != 0)
			ereport(ERROR,
					(errcode(ERRCODE_SQLCLIENT_UNABLE_TO_ESTABLISH_SQLCONNECTION),
					 errmsg("%s cannot reach this server", who),
					 errdetail("%s", answer == NULL ? "no answer" : strchr(answer, ' ') ? answer :
							   "The connection string leads to another server there."),
					 errhint("The connection string of this node must work from every other one.")));
	}
}

static void
connect_member(Joining *j)
{
	char	   *uuid;

	j->member = connect_to(j->target, "the cluster");
	uuid = mtm_remote_ask(j->member, "the server to join",
						  "SELECT pg_catalog.to_regproc('mtm.add_member')::text", 0, NULL);
	if (uuid == NULL ||
		strcmp(ask_member(j, "SELECT pg_catalog.count(*) FROM mtm.members m WHERE state = 'active' AND id = mtm.my_node_id()"), "1") != 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the server to join is not a node of an asynchronous cluster"),
				 errdetail("Its database is \"%s\".", ask_member(j, "SELECT pg_catalog.current_database()")),
				 errhint("Name a server and database where bdr.create_node_group() was called, or mtm.init_cluster() with mode \"eventual\".")));
	if (strcmp(ask_member(j, MTM_IDENTITY_QUERY), ask_self(j, MTM_IDENTITY_QUERY)) == 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("the connection string of the server to join leads to this server")));
}

/* Checks the cluster's name against the expected one.  The name is only a label, and either may be missing. */
static void
check_group(Joining *j)
{
	char	   *group = ask_member(j, "SELECT group_name FROM mtm.local_node");

	if (group != NULL && j->group != NULL && strcmp(group, j->group) != 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("the server to join belongs to group \"%s\", not \"%s\"", group, j->group)));
	if (group != NULL)
		j->group = group;
}

/* ---- steps 2 and 3: the snapshot and the copy ---- */

/*
 * Copies the database as of the snapshot, and leaves the transaction in j->self open.  Returns false,
 * with nothing copied, if DDL has run since the snapshot.
 */
static bool
copy_snapshot(Joining *j, const char *snapshot, const char *position)
{
	MtmProfile	profile = mtm_profile_read(j->snapshot, "the cluster");
	char	   *error;
	char	   *script = mtm_dump_definitions(j->member, snapshot, &error);

	/*
	 * Check for DDL since the snapshot.  We expect one statement, the one that added this member.  None
	 * can have been removed from mtm.statements yet, because the cleanup horizon waits for this server.
	 */
	if (ask_member(j, psprintf("SELECT count(*) <= 1 FROM mtm.statements WHERE state = 'done' AND version > %lld",
							   strtoll(position, NULL, 10)))[0] != 't')
		return false;
	if (script == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_EXTERNAL_ROUTINE_EXCEPTION),
				 errmsg("could not copy the database"),
				 errdetail_internal("%s", error),
				 errhint("Nothing was copied.  Fix the cause and retry.")));

	(void) ask_self(j, "BEGIN");
	if (!mtm_copy_database(j->self, j->target, snapshot, script))
	{
		(void) ask_self(j, "ROLLBACK");
		return false;
	}
	mtm_profile_require(mtm_profile_read(j->self, THIS_SERVER), profile, MTM_ASPECT_ALL);
	return true;
}

/*
 * Makes one attempt at steps 2 and 3.  Returns the member's journal position that the copy corresponds
 * to, or NULL if concurrent DDL made the attempt fail.
 */
static char *
try_copy(Joining *j)
{
	const char *params[2] = {j->name, j->conninfo};
	char	   *snapshot;
	char	   *position;
	bool		copied;

	j->snapshot = connect_to(j->target, "the cluster");
	(void) mtm_remote_ask(j->snapshot, "the cluster", "SET idle_in_transaction_session_timeout = 0", 0, NULL);
	(void) ask_member(j, "BEGIN ISOLATION LEVEL READ COMMITTED");

	/*
	 * Remember the ID before COMMIT, so that end_join() removes the member even if the reply to COMMIT
	 * is lost.
	 */
	j->id = mtm_remote_ask(j->member, "the cluster", "SELECT mtm.add_member($1, $2)", 2, params);
	(void) mtm_remote_ask(j->snapshot, "the cluster", "BEGIN ISOLATION LEVEL REPEATABLE READ", 0, NULL);
	snapshot = mtm_remote_ask(j->snapshot, "the cluster", "SELECT pg_catalog.pg_export_snapshot()", 0, NULL);
	position = mtm_remote_ask(j->snapshot, "the cluster", "SELECT mtm.journal_position()", 0, NULL);
	(void) ask_member(j, "COMMIT");

	copied = copy_snapshot(j, snapshot, position);
	mtm_remote_close(j->snapshot);
	j->snapshot = NULL;
	return copied ? position : NULL;
}

static char *
copy_database(Joining *j)
{
	char	   *position = NULL;

	for (int attempt = 0; attempt < COPY_ATTEMPTS && position == NULL; attempt++)
		position = try_copy(j);
	if (position == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_IN_USE),
				 errmsg("could not copy the database"),
				 errdetail("Concurrent DDL invalidated each of %d attempts to copy the schema.", COPY_ATTEMPTS),
				 errhint("Retry when no DDL is running.")));
	return position;
}

/* ---- step 4: becoming a node ---- */

static char *
members_column(const Joining *j, const char *column)
{
	return ask_member(j, psprintf("SELECT pg_catalog.array_agg(%s ORDER BY id) FROM mtm.members", column));
}

static void
create_node(Joining *j, const char *uuid, const char *position)
{
	const char *members[5] = {
		members_column(j, "id"), members_column(j, "conninfo"), members_column(j, "name"),
		members_column(j, "state"), position
	};
	const char *identity[2] = {uuid, j->id};
	const char *names[3] = {j->name, j->conninfo, j->group};

	(void) mtm_remote_ask(j->self, THIS_SERVER, put_local_node, 3, names);

	(void) mtm_remote_ask(j->self, THIS_SERVER,
						  "SELECT mtm.node_begin($1::int[], $2::text[], $3::text[], $4::text[], $5::bigint)", 5, members);
	(void) ask_self(j, "COMMIT");
	j->created = true;
	(void) mtm_remote_ask(j->self, THIS_SERVER, "SELECT mtm.node_create_eventual($1, $2::int)", 2, identity);
}

/* ---- step 5: catching up and going online ---- */

/* Connects to any other active node that is reachable */
static MtmRemote *
connect_any(void)
{
	MtmMember	members[MTM_MAX_NODES];
	uint32		parted;
	int			n = mtm_members_read(members, &parted);
	char	   *error = NULL;

	for (int i = 0; i < n; i++)
	{
		MtmRemote  *conn;

		if (members[i].id == mtm_shared->my_id || members[i].kind != RAFT_VOTER)
			continue;
		conn = mtm_remote_connect(members[i].conninfo, &error);
		if (conn != NULL)
			return conn;
	}
	ereport(ERROR,
			(errcode(ERRCODE_SQLCLIENT_UNABLE_TO_ESTABLISH_SQLCONNECTION),
			 errmsg("could not connect to any other node"),
			 error ? errdetail("%s", error) : 0));
}

static void
wait_until_online(void)
{
	TimestampTz deadline = mtm_remote_deadline_in(ONLINE_TIMEOUT_S);

	while (!mtm_serves())
	{
		if (mtm_steady_time() >= deadline)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("this node did not come online within %d s", ONLINE_TIMEOUT_S),
					 errhint("See mtm.status() and the server log for the reason.")));
		mtm_wait(POLL_MS, MTM_WAIT_ADMIN);
	}
}

/* Completes the join of a server that is already a node.  It serves clients when this returns. */
static void
finish(void)
{
	const char *who = "the cluster";
	MtmRemote  *conn;
	char	   *position;
	int			node;

	while (mtm_shared->my_id == 0)
		mtm_wait(POLL_MS, MTM_WAIT_ADMIN);
	if (mtm_serves())
		return;
	mtm_journal_load();
	conn = connect_any();
	node = atoi(mtm_remote_ask(conn, who, "SELECT COALESCE(mtm.my_node_id(), 0)", 0, NULL));
	/* This raises an error if the other server is not a working node. */
	position = mtm_remote_ask(conn, who, "SELECT mtm.journal_position()", 0, NULL);

	/*
	 * Catch up first, without a timeout.  The activation makes all nodes wait, so it should have little
	 * left to merge.
	 */
	(void) mtm_wait_merged(node, strtoll(position, NULL, 10), -1);
	(void) mtm_remote_ask(conn, who, psprintf("SELECT mtm.activate_member(%d)", mtm_shared->my_id), 0, NULL);
	mtm_remote_close(conn);
	wait_until_online();
}

/* ---- error handling and the SQL functions ---- */

/* Stores the error in mtm.local_node, for a caller of mtm.start_join() that did not wait for the result */
static void
keep_error(const Joining *j)
{
	const char *params[1] = {j->error};
	char	   *error;
	MtmRemote  *conn = mtm_remote_connect(j->conninfo, &error);

	if (conn != NULL)
		(void) mtm_remote_query(conn, "UPDATE mtm.local_node SET join_error = $1", 1, params, &error);
	mtm_remote_close(conn);
}

static void
set_joining(int from, int to)
{
	bool		mine;

	SpinLockAcquire(&mtm_journal->mutex);
	mine = mtm_journal->joining == from;
	if (mine)
		mtm_journal->joining = to;
	SpinLockRelease(&mtm_journal->mutex);
	if (!mine && to != 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_IN_USE),
				 errmsg("this server is joining a cluster already")));
}

static void
end_join(int code, Datum arg)
{
	Joining    *j = (Joining *) DatumGetPointer(arg);
	char	   *error;

	/* Closing the connections also aborts their open transactions. */
	mtm_remote_close(j->snapshot);
	mtm_remote_close(j->member);
	mtm_remote_close(j->self);
	j->snapshot = j->member = j->self = NULL;
	if (j->error != NULL)
		keep_error(j);
	set_joining(MyProcPid, 0);
	if (j->id == NULL)
		return;
	if (j->created)
	{
		ereport(WARNING,
				(errmsg("this server is node %s, but is not online yet", j->id),
				 errhint("SELECT mtm.finish_join() goes on, or SELECT mtm.drop_node(%s) on another node gives it up.", j->id)));
		return;
	}
	j->member = mtm_remote_connect(j->target, &error);
	if (j->member != NULL)
		(void) mtm_remote_query(j->member, psprintf("SELECT mtm.remove_member(%s)", j->id), 0, NULL, &error);
	if (error != NULL)
		ereport(WARNING,
				(errmsg("the cluster still expects this server as node %s: %s", j->id, error),
				 errhint("Try to join again, or SELECT mtm.drop_node(%s) on one of its nodes.", j->id)));
	mtm_remote_close(j->member);
	j->member = NULL;
}

static void
check_arguments(FunctionCallInfo fcinfo)
{
	if (PG_ARGISNULL(0) || PG_ARGISNULL(1) || PG_ARGISNULL(2))
		ereport(ERROR,
				(errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
				 errmsg("target, name and conninfo must not be null")));
}

static void
join(Joining *j)
{
	const char *names[3] = {j->name, j->conninfo, j->group};
	char	   *uuid;
	char	   *position;

	connect_self(j);
	(void) mtm_remote_ask(j->self, THIS_SERVER, put_local_node, 3, names);
	connect_member(j);
	check_group(j);
	check_like_member(j);
	check_reach(j);
	uuid = ask_member(j, "SELECT cluster_id FROM mtm.status()");
	position = copy_database(j);
	create_node(j, uuid, position);
	finish();
}

static void
join_or_say_why(Joining *j)
{
	MemoryContext context = CurrentMemoryContext;

	PG_TRY();
	{
		join(j);
	}
	PG_CATCH();
	{
		ErrorData  *error;

		MemoryContextSwitchTo(context);
		error = CopyErrorData();
		j->error = error->detail != NULL ? psprintf("%s: %s", error->message, error->detail) : error->message;
		PG_RE_THROW();
	}
	PG_END_TRY();
}

/*
 * join_cluster(target text, name text, conninfo text, group_name text)
 *
 * Joins the cluster of the member at "target", and returns when this node is online.
 */
Datum
mtm_join_cluster(PG_FUNCTION_ARGS)
{
	Joining    *j = palloc0(sizeof(Joining));

	check_local("mtm.join_cluster()");
	check_no_node();
	check_arguments(fcinfo);
	j->target = text_to_cstring(PG_GETARG_TEXT_PP(0));
	j->name = text_to_cstring(PG_GETARG_TEXT_PP(1));
	j->conninfo = text_to_cstring(PG_GETARG_TEXT_PP(2));
	j->group = PG_ARGISNULL(3) ? NULL : text_to_cstring(PG_GETARG_TEXT_PP(3));
	set_joining(0, MyProcPid);
	PG_ENSURE_ERROR_CLEANUP(end_join, PointerGetDatum(j));
	{
		join_or_say_why(j);
	}
	PG_END_ENSURE_ERROR_CLEANUP(end_join, PointerGetDatum(j));
	j->id = NULL;
	end_join(0, PointerGetDatum(j));
	PG_RETURN_VOID();
}

/*
 * start_join(target text, name text, conninfo text, group_name text)
 *
 * Starts mtm.join_cluster() in a separate session, which continues after we disconnect from it.  Returns
 * as soon as the join has begun.
 */
Datum
mtm_start_join(PG_FUNCTION_ARGS)
{
	static const char query[] = "SELECT mtm.join_cluster($1, $2, $3, $4)";
	const char *params[4];
	MtmRemote  *conn;
	char	   *error;

	check_local("mtm.start_join()");
	check_no_node();
	check_arguments(fcinfo);
	for (int i = 0; i < 4; i++)
		params[i] = PG_ARGISNULL(i) ? NULL : text_to_cstring(PG_GETARG_TEXT_PP(i));
	conn = connect_to(params[2], "this server by its own connection string");
	(void) mtm_remote_ask(conn, THIS_SERVER, "SET client_connection_check_interval = 0", 0, NULL);
	mtm_remote_send(conn, query, 4, params, NULL, NULL, &error);
	if (error != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_CONNECTION_FAILURE),
				 errmsg("could not start to join: %s", error)));
	/* Wait until the join has begun or has failed. */
	while (*(volatile int *) &mtm_journal->joining == 0 && mtm_remote_is_busy(conn))
		mtm_wait(1, MTM_WAIT_ADMIN);
	mtm_remote_close(conn);
	PG_RETURN_VOID();
}

Datum
mtm_is_joining(PG_FUNCTION_ARGS)
{
	mtm_require_loaded();
	PG_RETURN_BOOL(*(volatile int *) &mtm_journal->joining != 0);
}

/*
 * finish_join()
 *
 * Resumes an interrupted join at step 5, on a node that does not serve clients yet.
 */
Datum
mtm_finish_join(PG_FUNCTION_ARGS)
{
	check_local("mtm.finish_join()");
	mtm_require_asynchronous_node(NULL);
	finish();
	PG_RETURN_VOID();
}

/*
 * create_cluster(name text, conninfo text, group_name text)
 *
 * Makes this server a cluster of one node.  Its existing data is kept.
 */
Datum
mtm_create_cluster(PG_FUNCTION_ARGS)
{
	Joining    *j = palloc0(sizeof(Joining));

	check_local("mtm.create_cluster()");
	check_no_node();
	mtm_require_all_mergeable();
	mtm_warn_of_partition_keys();
	if (PG_ARGISNULL(0) || PG_ARGISNULL(1))
		ereport(ERROR,
				(errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
				 errmsg("name and conninfo must not be null")));
	j->name = text_to_cstring(PG_GETARG_TEXT_PP(0));
	j->conninfo = text_to_cstring(PG_GETARG_TEXT_PP(1));
	j->group = PG_ARGISNULL(2) ? NULL : text_to_cstring(PG_GETARG_TEXT_PP(2));
	PG_ENSURE_ERROR_CLEANUP(end_join, PointerGetDatum(j));
	{
		const char *params[3] = {j->name, j->conninfo, j->group};

		connect_self(j);
		(void) mtm_remote_ask(j->self, THIS_SERVER, put_local_node, 3, params);
		(void) mtm_remote_ask(j->self, THIS_SERVER, "SELECT mtm.node_begin('{1}', ARRAY[$2], ARRAY[$1], NULL, 0)", 2, params);
		(void) ask_self(j, "SELECT mtm.node_create_eventual(pg_catalog.gen_random_uuid()::text, 1)");
		wait_until_online();
	}
	PG_END_ENSURE_ERROR_CLEANUP(end_join, PointerGetDatum(j));
	end_join(0, PointerGetDatum(j));
	PG_RETURN_VOID();
}

/*
 * name_node(name text, conninfo text)
 *
 * Records the name and the connection string that this server will have as a node.
 */
Datum
mtm_name_node(PG_FUNCTION_ARGS)
{
	Joining    *j = palloc0(sizeof(Joining));
	Oid			types[] = {TEXTOID, TEXTOID};
	Datum		values[] = {PG_GETARG_DATUM(0), PG_GETARG_DATUM(1)};

	check_local("mtm.name_node()");
	j->conninfo = text_to_cstring(PG_GETARG_TEXT_PP(1));
	PG_ENSURE_ERROR_CLEANUP(end_join, PointerGetDatum(j));
	{
		connect_self(j);
	}
	PG_END_ENSURE_ERROR_CLEANUP(end_join, PointerGetDatum(j));
	end_join(0, PointerGetDatum(j));
	if (SPI_connect() != SPI_OK_CONNECT ||
		SPI_execute_with_args("INSERT INTO mtm.local_node (node_name, conninfo) VALUES ($1, $2)", 2, types, values,
							  NULL, false, 0) != SPI_OK_INSERT)
		elog(ERROR, "could not write to mtm.local_node");
	SPI_finish();
	PG_RETURN_VOID();
}

/*
 * peer_position(node int) returns int8
 *
 * Returns the result of mtm.journal_position() on the given node.
 */
Datum
mtm_peer_position(PG_FUNCTION_ARGS)
{
	int			node = PG_GETARG_INT32(0);
	MtmMemberStatus members[MTM_MAX_NODES + 1];
	char	   *position = NULL;
	char	   *error;
	MtmRemote  *conn;

	check_local("mtm.peer_position()");
	mtm_members_copy(members);
	if (node < 1 || node > MTM_MAX_NODES || members[node].id == 0)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("there is no node %d", node),
				 errhint("See mtm.members.")));
	conn = connect_to(members[node].conninfo, psprintf("node %d", node));
	position = mtm_remote_query(conn, "SELECT mtm.journal_position()", 0, NULL, &error);
	mtm_remote_close(conn);
	if (position == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_CONNECTION_EXCEPTION),
				 errmsg("node %d: %s", node, error ? error : "no answer")));
	PG_RETURN_INT64(strtoll(position, NULL, 10));
}

/*
 * set_conflict_log("on" bool, types text[], resolutions text[])
 *
 * Chooses which conflicts are written to this node's server log.
 */
Datum
mtm_set_conflict_log(PG_FUNCTION_ARGS)
{
	static const char query[] =
	"INSERT INTO mtm.local_node (log_conflicts, log_types, log_resolutions) VALUES (coalesce($1, true), $2, $3)"
	" ON CONFLICT (is_only) DO UPDATE"
	" SET log_conflicts = coalesce($1, true), log_types = $2, log_resolutions = $3";
	Oid			types[] = {BOOLOID, TEXTARRAYOID, TEXTARRAYOID};
	Datum		values[lengthof(types)];
	char		nulls[lengthof(types) + 1] = "   ";

	mtm_require_loaded();
	for (size_t i = 0; i < lengthof(types); i++)
	{
		values[i] = PG_GETARG_DATUM(i);
		nulls[i] = PG_ARGISNULL(i) ? 'n' : ' ';
	}
	if (SPI_connect() != SPI_OK_CONNECT ||
		SPI_execute_with_args(query, lengthof(types), types, values, nulls, false, 0) != SPI_OK_INSERT)
		elog(ERROR, "could not write to mtm.local_node");
	SPI_finish();
	/* The exchange process rereads this setting together with the list of members. */
	mtm_members_note_change();
	PG_RETURN_VOID();
}
