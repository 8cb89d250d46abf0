/*-------------------------------------------------------------------------
 *
 * init_cluster.c
 *		mtm.init_cluster(): separate servers become one cluster.
 *
 * Runs on the first node, in this order:
 *	 1. look, change nothing: every server reachable, distinct, with the library
 *		loaded, in no cluster, its database empty, and set up like this one (../match);
 *	 2. CREATE EXTENSION on the peers; every peer must reach every other one
 *		with the connection strings given;
 *	 3. write the node files, peers first, wake the workers, wait until all
 *		nodes are online;
 *	 4. with multimaster.referee_connstring: add the referee (referee.c), which
 *		was looked at in step 1.
 * Whatever fails undoes what was done: node files are removed, and the
 * extension where it was created here.
 *
 * Without other servers it makes a cluster of one, whose database may be in use and
 * hold any amount of data: mtm.add_node() takes in copies of it.  Nothing that was
 * written without being captured may be committed from then on, so the server is closed
 * and all sessions of the database end before step 3.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/pg_replication_origin.h"
#include "catalog/pg_type.h"
#include "commands/dbcommands.h"
#include "fmgr.h"
#include "libpq-fe.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "replication/origin.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "storage/lmgr.h"
#include "storage/procarray.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"

#include "async/ddl_agreement/agree.h"
#include "admin/setup_check/match.h"
#include "base/node/node.h"
#include "base/peer/peer.h"
#include "commands/database/database.h"
#include "commands/sequence/sequence.h"
#include "commands/subscription/subscription.h"
#include "admin.h"
#include "database_queries.h"
#include "referee.h"

#define ONLINE_TIMEOUT_S	60

PG_FUNCTION_INFO_V1(mtm_init_cluster);
PG_FUNCTION_INFO_V1(mtm_node_create);
PG_FUNCTION_INFO_V1(mtm_node_create_eventual);
PG_FUNCTION_INFO_V1(mtm_node_forget);

typedef struct Peer
{
	int			id;
	const char *conninfo;
	MtmRemote  *conn;
	char	   *identity;		/* system identifier and start time: tells servers apart */
	bool		created_extension;
	bool		created_node;
} Peer;

/* Whether the server is ready, in one row of text; keep in step with check_report() */
static const char *const report_query =
"SELECT pg_catalog.concat_ws('|',"
"  (SELECT system_identifier FROM pg_catalog.pg_control_system()),"
"  (extract(epoch FROM pg_catalog.pg_postmaster_start_time()) * 1000000)::bigint,"
"  pg_catalog.current_database(),"
"  (SELECT pg_catalog.count(*) FROM pg_catalog.pg_settings"
"    WHERE name = 'multimaster.commit_wait'),"
"  (SELECT pg_catalog.count(*) FROM pg_catalog.pg_available_extensions WHERE name = 'multimaster'),"
"  (SELECT rolsuper::int FROM pg_catalog.pg_roles WHERE rolname = current_user),"
"  pg_catalog.pg_is_in_recovery()::int,"
"  (SELECT pg_catalog.count(*) FROM pg_catalog.pg_extension WHERE extname = 'multimaster'),"
"  (SELECT pg_catalog.count(*) FROM pg_catalog.pg_prepared_xacts"
"    WHERE database = pg_catalog.current_database()),"
"  " MTM_OBJECTS ")";

enum report_field
{
	REPORT_SYSTEM_ID, REPORT_START, REPORT_DATABASE,
	REPORT_LOADED, REPORT_AVAILABLE, REPORT_SUPERUSER, REPORT_RECOVERY, REPORT_EXTENSION,
	REPORT_PREPARED, REPORT_OBJECTS, REPORT_FIELDS
};

static void
split_report(char *report, char **field)
{
	int			i;

	/* none of the fields can hold a bar but a database's name: it is refused */
	for (i = 0; i < REPORT_FIELDS; i++)
	{
		char	   *bar = strchr(report, '|');

		field[i] = report;
		if (bar == NULL)
		{
			if (i != REPORT_FIELDS - 1)
				elog(ERROR, "unexpected report of a peer: \"%s\"", report);
			break;
		}
		*bar = '\0';
		report = bar + 1;
	}
}

static void
check_report(const Peer *peer, char **field)
{
	if (strcmp(field[REPORT_SUPERUSER], "1") != 0)
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("the user that connects to node %d is not a superuser", peer->id),
				 errhint("Use a superuser in the connection strings given to mtm.init_cluster().")));
	if (strcmp(field[REPORT_RECOVERY], "0") != 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("node %d is a standby", peer->id),
				 errhint("Promote it, or name another server.")));
	if (strcmp(field[REPORT_LOADED], "0") == 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("multimaster is not loaded on node %d", peer->id),
				 errhint("Set shared_preload_libraries = 'multimaster' there and restart that server.")));
	if (strcmp(field[REPORT_AVAILABLE], "0") == 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("extension \"multimaster\" is not installed on node %d", peer->id),
				 errhint("Install the package on that server.")));
	/* the other nodes would know nothing of it */
	if (strcmp(field[REPORT_PREPARED], "0") != 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the database on node %d has %s prepared transactions", peer->id,
						field[REPORT_PREPARED]),
				 errhint("Finish those that pg_prepared_xacts shows there with COMMIT PREPARED or ROLLBACK PREPARED.")));
}

/* Copies of a database have its rows; of two that were made separately, nobody knows whose count */
static void
check_empty(const Peer *peer, char **field)
{
	if (strcmp(field[REPORT_OBJECTS], "0") != 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the database on node %d is not empty", peer->id),
				 errdetail("It holds %s objects: tables, views, functions, types, schemas or others.", field[REPORT_OBJECTS]),
				 errhint("Create the cluster from empty databases, then load the data through any node.  Alternatively, create a single-node cluster on that server by passing '{}' as the other nodes, and add those with \"mtm node add\".")));
}

/* Ask a peer; an error of the peer becomes ours */
static char *
ask(const Peer *peer, const char *query, int n_params, const char *const *params)
{
	return mtm_remote_ask(peer->conn, psprintf("node %d", peer->id), query, n_params, params);
}

/* Everything that init_cluster() must undo if it does not get to its end */
typedef struct Attempt
{
	Peer	   *peers;			/* [0] is this server */
	int			n;
	char		uuid[40];
	bool		eventual;
	bool		closed;			/* this server, to its clients */
	bool		succeeded;
} Attempt;

static void
undo_attempt(int code, Datum arg)
{
	Attempt    *a = (Attempt *) DatumGetPointer(arg);
	int			i;

	for (i = 0; i < a->n; i++)
	{
		Peer	   *p = &a->peers[i];
		const char *params[1] = {a->uuid};
		char	   *error;

		if (p->conn == NULL)
			continue;
		if (PQtransactionStatus(mtm_remote_conn(p->conn)) == PQTRANS_ACTIVE)
		{
			/* we were interrupted in the middle of a question */
			mtm_remote_close(p->conn);
			p->conn = mtm_remote_connect(p->conninfo, &error);
			if (p->conn == NULL)
			{
				if (p->created_node || p->created_extension)
					ereport(WARNING,
							(errmsg("node %d could not be cleaned up: %s", p->id, error),
							 errhint("On that server: SELECT mtm.node_forget('%s'); DROP EXTENSION multimaster;", a->uuid)));
				continue;
			}
		}
		if (!a->succeeded && p->created_node)
		{
			(void) mtm_remote_query(p->conn, "SELECT mtm.node_forget($1)", 1, params, &error);
			if (error)
				ereport(WARNING,
						(errmsg("node %d could not be cleaned up: %s", p->id, error),
						 errhint("On that server: SELECT mtm.node_forget('%s');", a->uuid)));
		}
		if (!a->succeeded && p->created_extension)
		{
			(void) mtm_remote_query(p->conn, "DROP EXTENSION IF EXISTS multimaster", 0, NULL, &error);
			if (error)
				ereport(WARNING,
						(errmsg("node %d could not be cleaned up: %s", p->id, error)));
		}
		mtm_remote_close(p->conn);
		p->conn = NULL;
	}
	/* unless it still is one: node_forget() has failed */
	if (a->closed && !a->succeeded && access(MTM_NODE_FILE, F_OK) != 0)
		mtm_shared->is_node = false;
}

static void
parse_arguments(FunctionCallInfo fcinfo, Attempt *a)
{
	ArrayType  *array;
	Datum	   *elements;
	bool	   *nulls;
	int			n;
	int			i;

	if (PG_ARGISNULL(0))
		ereport(ERROR,
				(errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
				 errmsg("my_conninfo must not be null"),
				 errhint("Specify the connection string by which the other nodes reach this server.")));
	if (PG_ARGISNULL(1))
		ereport(ERROR,
				(errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
				 errmsg("the list of the other nodes must not be null"),
				 errhint("Pass '{}' to create a single-node cluster.")));
	array = PG_GETARG_ARRAYTYPE_P(1);
	deconstruct_array(array, TEXTOID, -1, false, TYPALIGN_INT, &elements, &nulls, &n);
	if (n + 1 > MTM_MAX_NODES)
		ereport(ERROR,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("multimaster allows at maximum %d nodes", MTM_MAX_NODES)));
	a->n = n + 1;
	a->peers = palloc0(sizeof(Peer) * (n + 1));
	for (i = 0; i <= n; i++)
	{
		Peer	   *p = &a->peers[i];
		PQconninfoOption *options;
		char	   *error = NULL;

		if (i > 0 && nulls[i - 1])
			ereport(ERROR,
					(errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
					 errmsg("connection string of node %d must not be null", i + 1)));
		p->id = i + 1;
		p->conninfo = i == 0 ? text_to_cstring(PG_GETARG_TEXT_PP(0)) :
			TextDatumGetCString(elements[i - 1]);
		if (strlen(p->conninfo) >= MTM_CONNINFO_MAX)
			ereport(ERROR,
					(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
					 errmsg("connection string of node %d is longer than %d bytes",
							p->id, MTM_CONNINFO_MAX - 1)));
		options = PQconninfoParse(p->conninfo, &error);
		if (options == NULL)
		{
			char	   *why = pstrdup(error ? error : "out of memory\n");

			PQfreemem(error);
			ereport(ERROR,
					(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
					 errmsg("invalid connection string of node %d", p->id),
					 errdetail("%s", why)));
		}
		PQconninfoFree(options);
	}
}

static void
check_local(void)
{
	if (!superuser())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("must be superuser to create a cluster")));
	mtm_require_loaded();
	if (IsTransactionBlock())
		ereport(ERROR,
				(errcode(ERRCODE_ACTIVE_SQL_TRANSACTION),
				 errmsg("mtm.init_cluster() cannot run inside a transaction block")));
	/* not is_node: close_database() sets that before the file is written */
	if (mtm_shared->my_id != 0 || mtm_node_file_exists())
		mtm_refuse_second_cluster();
}

/* Step 1: look */
static void
examine_peers(Attempt *a)
{
	char		my_identity[64];
	int			i;
	int			j;

	snprintf(my_identity, sizeof(my_identity), UINT64_FORMAT "/" INT64_FORMAT,
			 GetSystemIdentifier(),
			 (int64) PgStartTime +
			 (POSTGRES_EPOCH_JDATE - UNIX_EPOCH_JDATE) * SECS_PER_DAY * USECS_PER_SEC);

	for (i = 0; i < a->n; i++)
	{
		Peer	   *p = &a->peers[i];
		char	   *field[REPORT_FIELDS];
		char	   *error;
		char	   *report;

		p->conn = mtm_remote_connect(p->conninfo, &error);
		if (p->conn == NULL)
			ereport(ERROR,
					(errcode(ERRCODE_SQLCLIENT_UNABLE_TO_ESTABLISH_SQLCONNECTION),
					 errmsg("could not connect to node %d", p->id),
					 errdetail("%s", error),
					 errhint("Check its connection string, that the server is running, and its pg_hba.conf.")));
		report = ask(p, report_query, 0, NULL);
		split_report(report, field);
		p->identity = psprintf("%s/%s", field[REPORT_SYSTEM_ID], field[REPORT_START]);
		if (i == 0)
		{
			if (strcmp(p->identity, my_identity) != 0 ||
				strcmp(field[REPORT_DATABASE], get_database_name(MyDatabaseId)) != 0)
				ereport(ERROR,
						(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
						 errmsg("my_conninfo leads to another server or database"),
						 errdetail("It leads to database \"%s\" of the server with system identifier %s.",
								   field[REPORT_DATABASE], field[REPORT_SYSTEM_ID]),
						 errhint("Specify the connection string by which the other nodes reach this database.")));
		}
		for (j = 0; j < i; j++)
		{
			if (strcmp(p->identity, a->peers[j].identity) == 0)
				ereport(ERROR,
						(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
						 errmsg("nodes %d and %d are the same server", a->peers[j].id, p->id),
						 errhint("Specify one connection string per server.")));
		}
		if (strcmp(field[REPORT_EXTENSION], "0") != 0 && strcmp(field[REPORT_LOADED], "0") != 0)
		{
			char	   *id = ask(p, "SELECT pg_catalog.max(my_node_id) FROM mtm.status()", 0, NULL);

			if (id != NULL)
				ereport(ERROR,
						(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
						 errmsg("the server given as node %d is already node %s of a cluster", p->id, id),
						 errhint("Specify another server, or remove this one from its cluster first.")));
		}
		check_report(p, field);
		if (a->n > 1)
			check_empty(p, field);
		p->created_extension = (i > 0 && strcmp(field[REPORT_EXTENSION], "0") == 0);
	}
}

static void
compare_peers(const Attempt *a)
{
	MtmProfile	mine = mtm_profile_read(a->peers[0].conn, "node 1");

	for (int i = 1; i < a->n; i++)
		mtm_profile_require(mtm_profile_read(a->peers[i].conn, psprintf("node %d", a->peers[i].id)), mine, MTM_ASPECT_ALL);
}

/* Step 2: the extension everywhere, and everybody must reach everybody */
static void
prepare_peers(Attempt *a)
{
	int			i;
	int			j;

	for (i = 1; i < a->n; i++)
	{
		if (a->peers[i].created_extension)
		{
			a->peers[i].created_extension = false;
			(void) ask(&a->peers[i], "CREATE EXTENSION multimaster", 0, NULL);
			a->peers[i].created_extension = true;
		}
	}
	for (i = 1; i < a->n; i++)
	{
		for (j = 0; j < a->n; j++)
		{
			const char *params[1] = {a->peers[j].conninfo};
			char	   *answer;

			answer = ask(&a->peers[i], "SELECT mtm.check_peer($1)", 1, params);
			if (answer == NULL || strcmp(answer, a->peers[j].identity) != 0)
				ereport(ERROR,
						(errcode(ERRCODE_SQLCLIENT_UNABLE_TO_ESTABLISH_SQLCONNECTION),
						 errmsg("node %d cannot reach node %d", a->peers[i].id, a->peers[j].id),
						 errdetail("%s", answer ? (strchr(answer, ' ') ? answer :
												   "The connection string leads to another server there.") : "no answer"),
						 errhint("The connection strings must work from every node.")));
		}
	}
}

static void
check_misfits(const Peer *peer, bool adopts)
{
	char	   *misfits = ask(peer, adopts ? MTM_MISFITS_QUERY("true") : MTM_MISFITS_QUERY("false"), 0, NULL);

	if (misfits != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the database contains objects that are not supported in a cluster"),
				 errdetail("%s", misfits),
				 errhint("Change or drop them first.  Nothing was changed.")));
}

/* "mtm cluster create" adds these databases again, and has saved their names in that setting */
static void
warn_of_former_databases(const Peer *self)
{
	const char *names = ask(self, "SELECT pg_catalog.string_agg(pg_catalog.format('\"%s\"', datname), ', ' ORDER BY datname)"
							" FROM pg_catalog.pg_database d JOIN pg_catalog.pg_shseclabel ON objoid = d.oid AND provider = '" MTM_DB_LABEL_PROVIDER "'"
							" WHERE label !~ 'dropped' AND datname <> pg_catalog.current_database()"
							" AND pg_catalog.current_setting('mtm.inherited_databases', true) IS NULL", 0, NULL);

	if (names != NULL)
		ereport(WARNING,
				(errmsg("the new cluster does not replicate these databases of the former one: %s", names),
				 errhint("Call mtm.replicate_all_databases() before you add nodes.")));
}

/*
 * Closes this server to clients (gate.c, G1), and ends what they have begun: it was not
 * captured, and a copy of the database could lack it.  Nobody can commit a write from the
 * first line on.
 */
static void
close_database(Attempt *a)
{
	Peer	   *self = &a->peers[0];
	int			backends;
	int			prepared;
	char	   *error;

	/* in a transaction of its own: the next one may write nothing */
	(void) ask(self, "SELECT pg_catalog.pg_replication_origin_create('" MTM_ORIGIN_NAME "')"
			   " WHERE pg_catalog.pg_replication_origin_oid('" MTM_ORIGIN_NAME "') IS NULL", 0, NULL);
	/* likewise, the labels of a former cluster that mtm_db_release_all() does not leave to a worker */
	(void) ask(self, mtm_db_unlabel_query, 0, NULL);
	mtm_remote_close(self->conn);
	self->conn = NULL;

	a->closed = true;
	mtm_gate_opening();
	mtm_shared->is_node = true;
	TerminateOtherDBBackends(MyDatabaseId);
	if (CountOtherDBBackends(MyDatabaseId, &backends, &prepared))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_IN_USE),
				 errmsg("could not terminate %d sessions of this database", backends),
				 errhint("See pg_stat_activity.  Nothing was changed.")));
	self->conn = mtm_remote_connect(self->conninfo, &error);
	if (self->conn == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_SQLCLIENT_UNABLE_TO_ESTABLISH_SQLCONNECTION),
				 errmsg("could not connect to this server again"),
				 errdetail("%s", error)));
}

typedef enum Column
{
	COLUMN_ID, COLUMN_CONNINFO, COLUMN_NAME
} Column;

/* text[] or int[] literal for a parameter */
static char *
array_literal(Attempt *a, Column column)
{
	StringInfoData buf;
	int			i;

	initStringInfo(&buf);
	appendStringInfoChar(&buf, '{');
	for (i = 0; i < a->n; i++)
	{
		if (i > 0)
			appendStringInfoChar(&buf, ',');
		if (column != COLUMN_CONNINFO)
			appendStringInfo(&buf, "%s%d", column == COLUMN_NAME ? "node" : "", a->peers[i].id);
		else
		{
			const char *p;

			appendStringInfoChar(&buf, '"');
			for (p = a->peers[i].conninfo; *p; p++)
			{
				if (*p == '"' || *p == '\\')
					appendStringInfoChar(&buf, '\\');
				appendStringInfoChar(&buf, *p);
			}
			appendStringInfoChar(&buf, '"');
		}
	}
	appendStringInfoChar(&buf, '}');
	return buf.data;
}

/*
 * Step 3.  This server too is made a node over its own connection, so that it
 * is a transaction of its own there.
 */
static void
create_nodes(Attempt *a)
{
	char	   *ids = array_literal(a, COLUMN_ID);
	char	   *conninfos = array_literal(a, COLUMN_CONNINFO);
	char	   *names = array_literal(a, COLUMN_NAME);
	int			i;

	for (i = a->n - 1; i >= 0; i--)
	{
		char		id[16];
		const char *params[4] = {a->uuid, id, ids, conninfos};
		const char *members[3] = {ids, conninfos, names};

		snprintf(id, sizeof(id), "%d", a->peers[i].id);
		if (a->eventual)
			(void) ask(&a->peers[i], "SELECT mtm.node_begin($1::int[], $2::text[], $3::text[], NULL, 0)", 3, members);
		/* if the answer is lost it may have happened */
		a->peers[i].created_node = true;
		if (a->eventual)
			(void) ask(&a->peers[i], "SELECT mtm.node_create_eventual($1, $2::int)", 2, params);
		else
			(void) ask(&a->peers[i], "SELECT mtm.node_create($1, $2::int, $3::int[], $4::text[])",
					   4, params);
	}
}

static void
wait_until_online(Attempt *a)
{
	TimestampTz deadline = TimestampTzPlusMilliseconds(mtm_steady_time(), ONLINE_TIMEOUT_S * 1000);
	int			i = 0;

	while (i < a->n)
	{
		char	   *status = ask(&a->peers[i],
								 "SELECT CASE WHEN mtm.ping() THEN 'all' ELSE status || ': ' || status_text END FROM mtm.status()",
								 0, NULL);

		if (status && strcmp(status, "all") == 0)
		{
			i++;
			continue;
		}
		if (mtm_steady_time() >= deadline)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("node %d did not come online within %d s", a->peers[i].id, ONLINE_TIMEOUT_S),
					 errdetail("Its state is %s", status ? status : "unknown."),
					 errhint("See the log of that server.  The cluster was not created.")));
		mtm_wait(50, MTM_WAIT_ADMIN);
	}
}

static bool
is_eventual(const char *mode)
{
	if (strcmp(mode, "eventual") != 0 && strcmp(mode, "synchronous") != 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("unknown mode \"%s\"", mode),
				 errhint("Available modes: synchronous, eventual.")));
	return strcmp(mode, "eventual") == 0;
}

Datum
mtm_init_cluster(PG_FUNCTION_ARGS)
{
	Attempt    *a = palloc0(sizeof(Attempt));
	bool		with_referee;

	check_local();
	parse_arguments(fcinfo, a);
	a->eventual = PG_NARGS() > 2 && is_eventual(PG_ARGISNULL(2) ? "" : text_to_cstring(PG_GETARG_TEXT_PP(2)));
	strlcpy(a->uuid,
			DatumGetCString(DirectFunctionCall1(uuid_out, DirectFunctionCall1(gen_random_uuid, (Datum) 0))),
			sizeof(a->uuid));

	if (a->n == 1 && a->eventual)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("no other server was named"),
				 errhint("Use mtm.create_cluster() to create a single-node asynchronous cluster from this database.")));

	/* A single server may be a restored or promoted copy, whose setting names the referee of the former cluster. */
	with_referee = mtm_referee_connstring[0] != '\0' && !a->eventual && a->n > 1;
	if (with_referee)
	{
		mtm_referee_check_count(a->n);
		mtm_referee_examine(mtm_referee_connstring);
	}

	PG_ENSURE_ERROR_CLEANUP(undo_attempt, PointerGetDatum(a));
	{
		examine_peers(a);
		compare_peers(a);
		prepare_peers(a);
		for (int peer = 0; peer < a->n; peer++)
			check_misfits(&a->peers[peer], a->n == 1 && !a->eventual);
		if (a->n == 1)
		{
			mtm_warn_of_partition_keys();
			warn_of_former_databases(&a->peers[0]);
			close_database(a);
		}
		create_nodes(a);
		wait_until_online(a);
		if (with_referee)
			mtm_referee_add(mtm_referee_connstring);
		else if (a->n == 2 && !a->eventual)
			ereport(WARNING,
					(errmsg("a cluster of two nodes needs both for a majority: the failure of either stops all writes"),
					 errhint("Add a third node with \"mtm node add\", or a referee with mtm.add_referee().")));
	}
	PG_END_ENSURE_ERROR_CLEANUP(undo_attempt, PointerGetDatum(a));

	a->succeeded = true;
	undo_attempt(0, PointerGetDatum(a));	/* closes the connections */
	PG_RETURN_VOID();
}

static void
set_identity(MtmNodeConfig *config, FunctionCallInfo fcinfo, const MtmMember *members, int n)
{
	strlcpy(config->cluster_uuid, text_to_cstring(PG_GETARG_TEXT_PP(0)), sizeof(config->cluster_uuid));
	config->cluster = mtm_uuid_low64(config->cluster_uuid);
	config->node_id = PG_GETARG_INT32(1);
	strlcpy(config->database, get_database_name(MyDatabaseId), NAMEDATALEN);
	config->database_oid = MyDatabaseId;
	config->config = mtm_config_build(members, n, 0, &config->config_len);
}

/*
 * node_create(cluster uuid text, node_id int, ids int[], conninfos text[])
 */
Datum
mtm_node_create(PG_FUNCTION_ARGS)
{
	MtmNodeConfig config = {0};
	MtmMember	members[MTM_MAX_NODES];
	Datum	   *ids;
	Datum	   *conninfos;
	int			n_ids;
	int			n;
	int			i;

	check_local();
	deconstruct_array(PG_GETARG_ARRAYTYPE_P(2), INT4OID, 4, true, TYPALIGN_INT, &ids, NULL, &n_ids);
	deconstruct_array(PG_GETARG_ARRAYTYPE_P(3), TEXTOID, -1, false, TYPALIGN_INT, &conninfos, NULL, &n);
	if (n != n_ids || n < 1 || n > MTM_MAX_NODES)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("ids and connection strings do not match")));
	for (i = 0; i < n; i++)
	{
		members[i].id = DatumGetInt32(ids[i]);
		members[i].kind = RAFT_VOTER;
		members[i].referee = false;
		strlcpy(members[i].conninfo, TextDatumGetCString(conninfos[i]), MTM_CONNINFO_MAX);
	}
	set_identity(&config, fcinfo, members, n);
	mtm_db_release_all();

	/* An origin of an earlier life may have left its name and its progress */
	config.origin = replorigin_by_name(MTM_ORIGIN_NAME, true);
	if (config.origin == InvalidRepOriginId)
		config.origin = replorigin_create(MTM_ORIGIN_NAME);
	LockRelationOid(ReplicationOriginRelationId, RowExclusiveLock);
	mtm_position_reset(config.origin);
	UnlockRelationOid(ReplicationOriginRelationId, RowExclusiveLock);

	mtm_node_files_remove();
	mtm_gate_opening();
	mtm_node_file_save(&config);
	mtm_wake_worker();
	PG_RETURN_VOID();
}

/*
 * node_create_eventual(cluster uuid text, node_id int): after node_begin(), which is committed
 */
Datum
mtm_node_create_eventual(PG_FUNCTION_ARGS)
{
	MtmNodeConfig config = {.eventual = true};
	MtmMember	members[MTM_MAX_NODES];
	uint32		parted;
	int			n;

	check_local();
	n = mtm_members_read(members, &parted);
	set_identity(&config, fcinfo, members, n);
	mtm_db_release_all();
	mtm_node_files_remove();
	/* one that joins others takes longer */
	if (n == 1)
		mtm_gate_opening();
	mtm_node_file_save(&config);
	mtm_wake_worker();
	PG_RETURN_VOID();
}

/*
 * node_forget(cluster uuid text): this server is no node any more.  Only for a
 * cluster that never came to life, for a node that was taken out, and for a copy.
 */
Datum
mtm_node_forget(PG_FUNCTION_ARGS)
{
	const char *uuid = text_to_cstring(PG_GETARG_TEXT_PP(0));
	const bool	was_read_only = XactReadOnly;

	if (mtm_my_id() != 0 && mtm_db_count() > 0)
		mtm_require_home();
	if (!mtm_node_leave(uuid))
	{
		mtm_restored_forget(uuid);
		PG_RETURN_VOID();
	}
	/* the server has left, so the rest must not fail for being read-only */
	XactReadOnly = false;
	mtm_sequence_leave();
	mtm_subscriptions_leave();
	XactReadOnly = was_read_only;
	mtm_db_release_all();
	mtm_position_drop_notes();
	if (replorigin_by_name(MTM_ORIGIN_NAME, true) != InvalidRepOriginId)
		replorigin_drop_by_name(MTM_ORIGIN_NAME, true, false);
	PG_RETURN_VOID();
}
