/*-------------------------------------------------------------------------
 *
 * referee.c
 *		The referee of a cluster of two nodes: mtm.add_referee(),
 *		mtm.drop_referee().
 *
 * A referee is added while the nodes work, in this order:
 *	 1. look, change nothing: the server reachable from here and from both
 *		nodes by the same string, with the library loaded, in no cluster;
 *	 2. CREATE EXTENSION there, unless it was created; it must reach the nodes;
 *	 3. the leader takes it in as a learner and tells where its log may begin:
 *		before what any member still needs, so that it can feed a node that
 *		comes back later;
 *	 4. write its files; it gets the log from there on;
 *	 5. when it has caught up it becomes a voter.
 * Until 5 it counts for nothing, so a failure in between stops no commit.
 *
 * It is taken out in one step, which needs both nodes: with one of them down,
 * the referee is what makes a majority.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "fmgr.h"
#include "libpq-fe.h"
#include "storage/ipc.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/timestamp.h"

#include "base/compat/guc.h"
#include "base/node/node.h"
#include "base/peer/peer.h"
#include "admin.h"
#include "member_change.h"
#include "referee.h"

char	   *mtm_referee_connstring;
/* What SHOW and pg_settings have instead */
static char *shown_connstring;

#define DATA_NODES			2
#define ONLINE_TIMEOUT_S	10
#define LEADER_TIMEOUT_S	30
#define CATCHUP_TIMEOUT_S	60	/* without any progress */
#define UNDO_TIMEOUT_S		10
#define POLL_MS				50

PG_FUNCTION_INFO_V1(mtm_add_referee);
PG_FUNCTION_INFO_V1(mtm_drop_referee);

/* A change of the membership under way */
typedef struct Act
{
	char		uuid[40];
	int			id;				/* of the referee */
	const char *conninfo;
	MtmRemote  *conn;			/* to it; NULL: none */
	bool		created_extension;
	bool		created_node;
	bool		added;			/* as a learner or more */
	bool		succeeded;
	struct
	{
		int			id;
		char		who[16];
		MtmRemote  *conn;
	}			node[DATA_NODES];
} Act;

/* ---- what is looked at ---- */

void
mtm_referee_check_count(int n_nodes)
{
	if (n_nodes != DATA_NODES)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("a referee is for a cluster of two nodes, this one has %d", n_nodes),
				 errhint("Clear multimaster.referee_connstring in postgresql.conf and reload: three or more nodes do not need a referee.  If one of three nodes is lost, remove it with mtm.drop_node().")));
}

static MtmRemote *
connect_referee(const char *conninfo)
{
	char	   *error;
	MtmRemote  *conn;

	if (strlen(conninfo) >= MTM_CONNINFO_MAX)
		ereport(ERROR,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("connection string of the referee is longer than %d bytes",
						MTM_CONNINFO_MAX - 1)));
	conn = mtm_remote_connect(conninfo, &error);
	if (conn == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_SQLCLIENT_UNABLE_TO_ESTABLISH_SQLCONNECTION),
				 errmsg("could not connect to the referee"),
				 errdetail("%s", error),
				 errhint("Check multimaster.referee_connstring, that the server is running, and its pg_hba.conf.")));
	return conn;
}

static bool
is_true(MtmRemote *conn, const char *condition)
{
	char	   *query = psprintf("SELECT (%s)::int", condition);

	return strcmp(mtm_remote_ask(conn, "referee", query, 0, NULL), "1") == 0;
}

static void
check_referee(MtmRemote *conn)
{
	char	   *cluster;

	if (!is_true(conn, "SELECT rolsuper FROM pg_catalog.pg_roles WHERE rolname = current_user"))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("the user that connects to the referee is not a superuser"),
				 errhint("Use a superuser in multimaster.referee_connstring.")));
	if (is_true(conn, "pg_catalog.pg_is_in_recovery()"))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the server given as referee is a standby"),
				 errhint("Promote it, or name another server.")));
	if (is_true(conn, "EXISTS (SELECT FROM pg_catalog.pg_settings WHERE name = 'multimaster.commit_wait')"))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the server given as referee has multimaster loaded"),
				 errdetail("A node of a cluster cannot be a referee."),
				 errhint("Use a separate server with shared_preload_libraries = 'referee'.")));
	if (!is_true(conn, "EXISTS (SELECT FROM pg_catalog.pg_available_extensions WHERE name = 'referee')"))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("extension \"referee\" is not installed on the referee"),
				 errhint("Install the package on that server.")));
	if (!is_true(conn, "EXISTS (SELECT FROM pg_catalog.pg_settings WHERE name = 'multimaster.heartbeat_recv_timeout')"))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the library \"referee\" is not loaded on the referee"),
				 errhint("Set shared_preload_libraries = 'referee' there and restart that server.")));
	if (!is_true(conn, "EXISTS (SELECT FROM pg_catalog.pg_extension WHERE extname = 'referee')"))
		return;
	cluster = mtm_remote_ask(conn, "referee", "SELECT cluster_id FROM referee.status()", 0, NULL);
	if (cluster != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the server given as referee is already the referee of a cluster"),
				 errdetail("It belongs to cluster %s.", cluster),
				 errhint("Specify another server.  If that cluster no longer needs it, run SELECT referee.node_forget('%s') there.",
						 cluster)));
}

void
mtm_referee_examine(const char *conninfo)
{
	MtmRemote  *conn = connect_referee(conninfo);

	check_referee(conn);
	mtm_remote_close(conn);
}

/* Connect to both nodes, which must be online; find the referee, 0: none */
static void
begin_act(Act *a)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];
	TimestampTz deadline = mtm_remote_deadline_in(ONLINE_TIMEOUT_S);
	int			n = 0;
	int			i;

	mtm_members_copy(members);
	for (i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (members[i].id == 0)
			continue;
		if (members[i].referee)
			a->id = i;
		else
			n++;
	}
	mtm_referee_check_count(n);
	n = 0;
	for (i = 1; i <= MTM_MAX_NODES; i++)
	{
		char	   *error;

		if (members[i].id == 0 || members[i].referee)
			continue;
		/* it may have come online just now, and not told us yet */
		while (!mtm_member_is_online(&members[i]))
		{
			if (mtm_steady_time() >= deadline)
				ereport(ERROR,
						(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
						 errmsg("node %d is not online", i),
						 errdetail("The referee can be added and removed only while both nodes are online."),
						 errhint("See mtm.nodes().")));
			mtm_wait(POLL_MS, MTM_WAIT_ADMIN);
			mtm_members_copy(members);
		}
		a->node[n].id = i;
		snprintf(a->node[n].who, sizeof(a->node[n].who), "node %d", i);
		a->node[n].conn = mtm_remote_connect(members[i].conninfo, &error);
		if (a->node[n].conn == NULL)
			ereport(ERROR,
					(errcode(ERRCODE_SQLCLIENT_UNABLE_TO_ESTABLISH_SQLCONNECTION),
					 errmsg("could not connect to node %d", i),
					 errdetail("%s", error)));
		n++;
	}
	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	strlcpy(a->uuid, mtm_shared->cluster_uuid, sizeof(a->uuid));
	LWLockRelease(mtm_shared->status_lock);
}

static void
end_act(int code, Datum arg)
{
	Act		   *a = (Act *) DatumGetPointer(arg);
	const char *params[1] = {a->uuid};
	char	   *error = NULL;
	int			i;

	if (!a->succeeded && a->added && !mtm_member_try_change(a->id, "none", a->conninfo, UNDO_TIMEOUT_S))
		ereport(WARNING,
				(errmsg("the referee, member %d, could not be removed again", a->id),
				 errhint("SELECT mtm.drop_referee().")));
	if (!a->succeeded && a->conn != NULL && (a->created_node || a->created_extension))
	{
		if (PQtransactionStatus(mtm_remote_conn(a->conn)) != PQTRANS_IDLE)
		{
			mtm_remote_close(a->conn);
			a->conn = mtm_remote_connect(a->conninfo, &error);
		}
		if (a->conn != NULL && a->created_node)
			(void) mtm_remote_query(a->conn, "SELECT referee.node_forget($1)", 1, params, &error);
		if (a->conn != NULL && error == NULL && a->created_extension)
			(void) mtm_remote_query(a->conn, "DROP EXTENSION IF EXISTS referee", 0, NULL, &error);
		if (error)
			ereport(WARNING,
					(errmsg("the referee could not be cleaned up: %s", error),
					 errhint("On that server: SELECT referee.node_forget('%s');", a->uuid)));
	}
	for (i = 0; i < DATA_NODES; i++)
		mtm_remote_close(a->node[i].conn);
	mtm_remote_close(a->conn);
}

static void
add_steps(Act *a)
{
	char	   *identity;
	MtmMemberBase base;
	const char *params[5];
	int			i;

	begin_act(a);
	if (a->id != 0)
		ereport(ERROR,
				(errcode(ERRCODE_DUPLICATE_OBJECT),
				 errmsg("the cluster already has a referee, member %d", a->id),
				 errhint("Remove it with mtm.drop_referee() first.")));
	a->id = mtm_member_free_id(true, a->conninfo);
	a->conn = connect_referee(a->conninfo);
	check_referee(a->conn);
	identity = mtm_remote_ask(a->conn, "referee", MTM_IDENTITY_QUERY, 0, NULL);
	for (i = 0; i < DATA_NODES; i++)
		mtm_member_check_reach(a->node[i].conn, a->node[i].who, "mtm", a->conninfo, "the referee",
							   identity);

	if (!is_true(a->conn, "EXISTS (SELECT FROM pg_catalog.pg_extension WHERE extname = 'referee')"))
	{
		(void) mtm_remote_ask(a->conn, "referee", "CREATE EXTENSION referee", 0, NULL);
		a->created_extension = true;
	}
	for (i = 0; i < DATA_NODES; i++)
	{
		char	   *node_identity = mtm_remote_ask(a->node[i].conn, a->node[i].who,
												   MTM_IDENTITY_QUERY, 0, NULL);
		MtmMemberStatus members[MTM_MAX_NODES + 1];

		mtm_members_copy(members);
		mtm_member_check_reach(a->conn, "the referee", "referee", members[a->node[i].id].conninfo,
							   a->node[i].who, node_identity);
	}

	a->added = true;
	mtm_member_change(a->id, "learner", a->conninfo, LEADER_TIMEOUT_S, &base);
	params[0] = a->uuid;
	params[1] = psprintf("%d", a->id);
	params[2] = base.config;
	params[3] = base.index;
	params[4] = base.term;
	a->created_node = true;
	(void) mtm_remote_ask(a->conn, "referee",
						  "SELECT referee.node_create($1, $2::int, $3::bytea, $4::bigint, $5::bigint)",
						  5, params);
	mtm_member_change(a->id, "referee", a->conninfo, CATCHUP_TIMEOUT_S, NULL);
	mtm_member_wait_for_kind(a->id, RAFT_REFEREE);
	a->succeeded = true;
}

void
mtm_referee_add(const char *conninfo)
{
	Act		   *a = palloc0(sizeof(Act));

	a->conninfo = conninfo;
	PG_ENSURE_ERROR_CLEANUP(end_act, PointerGetDatum(a));
	{
		add_steps(a);
	}
	PG_END_ENSURE_ERROR_CLEANUP(end_act, PointerGetDatum(a));
	end_act(0, PointerGetDatum(a));
}

/* add_referee(conninfo text): NULL takes multimaster.referee_connstring */
Datum
mtm_add_referee(PG_FUNCTION_ARGS)
{
	const char *conninfo;

	mtm_members_may_change("mtm.add_referee()");
	mtm_needs_log("mtm.add_referee()", "The nodes of an asynchronous cluster accept writes without a majority.");
	conninfo = PG_ARGISNULL(0) ? mtm_referee_connstring : text_to_cstring(PG_GETARG_TEXT_PP(0));
	if (conninfo[0] == '\0')
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("no referee was named"),
				 errhint("Set multimaster.referee_connstring on both nodes and reload, or give the connection string.")));
	mtm_referee_add(conninfo);
	PG_RETURN_VOID();
}

/* drop_referee() */
Datum
mtm_drop_referee(PG_FUNCTION_ARGS)
{
	Act		   *a = palloc0(sizeof(Act));

	mtm_members_may_change("mtm.drop_referee()");
	PG_ENSURE_ERROR_CLEANUP(end_act, PointerGetDatum(a));
	{
		const char *params[1] = {a->uuid};
		MtmMemberStatus members[MTM_MAX_NODES + 1];
		char	   *error;

		begin_act(a);
		if (a->id == 0)
			ereport(ERROR,
					(errcode(ERRCODE_UNDEFINED_OBJECT),
					 errmsg("the cluster has no referee")));
		mtm_members_copy(members);
		a->conninfo = pstrdup(members[a->id].conninfo);
		mtm_member_change(a->id, "none", a->conninfo, LEADER_TIMEOUT_S, NULL);
		mtm_member_wait_for_kind(a->id, 0);

		/* it need not be there any more */
		a->conn = mtm_remote_connect(a->conninfo, &error);
		if (a->conn != NULL)
			(void) mtm_remote_query(a->conn, "SELECT referee.node_forget($1)", 1, params, &error);
		if (error)
			ereport(WARNING,
					(errmsg("the referee was removed from the cluster, but could not be notified: %s", error),
					 errhint("On that server: SELECT referee.node_forget('%s');", a->uuid)));
		a->succeeded = true;
	}
	PG_END_ENSURE_ERROR_CLEANUP(end_act, PointerGetDatum(a));
	end_act(0, PointerGetDatum(a));
	PG_RETURN_VOID();
}

/*
 * GUC_SUPERUSER_ONLY does not keep out pg_read_all_settings, which pg_monitor has.  So the setting's value has no
 * secrets, and the original goes into its extra data.
 */
static bool
check_connstring(char **value, void **extra, GucSource source)
{
	char	   *masked = mtm_conninfo_masked(*value);

	/* a string that cannot be parsed may have a password too; connecting reports the error */
	const char *shown = masked[0] == '\0' && (*value)[0] != '\0' ? "********" : masked;
	char	   *copy = mtm_guc_malloc(strlen(shown) + 1);

	if (copy != NULL)
	{
		*extra = *value;
		*value = strcpy(copy, shown);
	}
	pfree(masked);
	return copy != NULL;
}

static void
assign_connstring(const char *value, void *extra)
{
	mtm_referee_connstring = extra;
}

void
mtm_referee_init(void)
{
	DefineCustomStringVariable("multimaster.referee_connstring",
							   "Sets the connection string of the referee (witness) of a two-node cluster.",
							   "Used by mtm.init_cluster() and mtm.add_referee().",
							   &shown_connstring,
							   "", PGC_SIGHUP, GUC_SUPERUSER_ONLY, check_connstring, assign_connstring, NULL);
}
