/*-------------------------------------------------------------------------
 *
 * relay.c
 *		Queries another node for a client that can log in only to this one.
 *
 * The session there belongs to the nodes' role.  SET ROLE can be undone by any query, so only
 * a superuser may choose the SQL.  Monitoring roles get one fixed query, run under their name.  So does
 * anybody who lists or signals sessions, and PostgreSQL itself decides what that role may see and do.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/pg_authid.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/array.h"
#include "utils/builtins.h"

#include "base/node/node.h"
#include "base/peer/peer.h"
#include "base/util/util.h"

#define PROBLEMS_TIMEOUT_S 10
#define SESSIONS_TIMEOUT_S 3	/* for connecting, and again for the answer; all nodes are asked at once */

PG_FUNCTION_INFO_V1(mtm_relay_query);
PG_FUNCTION_INFO_V1(mtm_relay_problems);
PG_FUNCTION_INFO_V1(mtm_node_sessions);
PG_FUNCTION_INFO_V1(mtm_ask_sessions);

static MtmRemote *
open_node(int node, int timeout_s)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];
	MtmRemote  *remote = NULL;
	char	   *error = "It is not connected to this node.";

	mtm_require_node();
	mtm_members_copy(members);
	if (node < 1 || node > MTM_MAX_NODES || members[node].id == 0 || members[node].referee)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("the cluster has no data node %d", node)));
	/* not by member ID, because a node that is not online must answer too */
	if (members[node].connected || node == mtm_my_id())
		remote = mtm_remote_open((MtmRemoteOptions) {.conninfo = members[node].conninfo,.timeout_s = timeout_s,
								 .database = mtm_db_is_replicated() ? MyDatabaseId : InvalidOid}, &error);
	if (remote == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_CONNECTION_FAILURE),
				 errmsg("could not connect to node %d", node),
				 superuser() ? errdetail_internal("%s", error) : 0));
	return remote;
}

/* A local database can have another encoding than the home, which answers for it */
static const char *
verified(const char *text)
{
	if (!mtm_db_is_replicated())
		(void) pg_verifymbstr(text, (int) strlen(text), false);
	return text;
}

/* Repeats the other node's notice or error, whose SQLSTATE the client acts on */
static void
pass_on(void *who, const PGresult *result)
{
	const char *state = PQresultErrorField(result, PG_DIAG_SQLSTATE);
	const char *detail = PQresultErrorField(result, PG_DIAG_MESSAGE_DETAIL);
	const char *hint = PQresultErrorField(result, PG_DIAG_MESSAGE_HINT);
	const int	level = PQresultStatus(result) == PGRES_FATAL_ERROR ? ERROR : NOTICE;

	if (state != NULL)
		ereport(level,
				(errcode(MAKE_SQLSTATE(state[0], state[1], state[2], state[3], state[4])),
				 errmsg_internal("%s", PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY)),
				 detail ? errdetail_internal("%s", detail) : 0,
				 hint ? errhint("%s", hint) : 0,
				 errcontext("query relayed to %s", (char *) who)));
}

/* Runs "setup", then the query.  Returns one row for each field of its result, preceded by the column names as row -1. */
Datum
mtm_relay_query(PG_FUNCTION_ARGS)
{
	const int	node = PG_GETARG_INT32(0);
	char	   *who = psprintf("node %d", node);
	char	   *error;
	const char **params;
	const PGresult *result;
	MtmRemote  *remote;
	MtmRow		row;
	Datum	   *values;
	bool	   *nulls;
	int			n;

	if (!superuser())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("must be superuser to run a query on another node")));
	deconstruct_array(PG_GETARG_ARRAYTYPE_P(3), TEXTOID, -1, false, TYPALIGN_INT, &values, &nulls, &n);
	params = palloc(n * sizeof(char *));
	for (int i = 0; i < n; i++)
		params[i] = nulls[i] ? NULL : TextDatumGetCString(values[i]);

	mtm_rows_begin(&row, fcinfo);
	remote = open_node(node, Max(PG_GETARG_INT32(1), 0));
	PQsetNoticeReceiver(mtm_remote_conn(remote), pass_on, who);
	(void) mtm_remote_ask(remote, who, text_to_cstring(PG_GETARG_TEXT_PP(4)), 0, NULL);
	(void) mtm_remote_query(remote, text_to_cstring(PG_GETARG_TEXT_PP(2)), n, params, &error);
	result = mtm_remote_result(remote);
	pass_on(who, result);
	if (error != NULL)
		ereport(ERROR, (errcode(ERRCODE_CONNECTION_FAILURE), errmsg("%s: %s", who, error)));
	for (int r = -1; r < PQntuples(result); r++)
	{
		for (int c = 0; c < PQnfields(result); c++)
		{
			mtm_row_int(&row, "row_number", r);
			if (r < 0 || !PQgetisnull(result, r, c))
				mtm_row_text(&row, "value", verified(r < 0 ? PQfname(result, c) : PQgetvalue(result, r, c)));
			mtm_rows_add(&row);
		}
	}
	mtm_remote_close(remote);
	return (Datum) 0;
}

Datum
mtm_relay_problems(PG_FUNCTION_ARGS)
{
	const char *who = psprintf("node %d", PG_GETARG_INT32(0));
	const char *role = GetUserNameFromId(GetUserId(), false);
	const char *problems;
	MtmRemote  *remote;

	/* From a local database, the role would see the names in the home, to which it may have no access. */
	mtm_require_node();
	if (!has_privs_of_role(GetUserId(), ROLE_PG_MONITOR) || !mtm_db_is_replicated())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("permission denied to read the problems of another node"),
				 errhint("Connect to a replicated database as a member of pg_monitor.")));
	remote = open_node(PG_GETARG_INT32(0), PROBLEMS_TIMEOUT_S);
	(void) mtm_remote_ask(remote, who, "SELECT pg_catalog.set_config('session_authorization', $1, false)", 1, &role);
	problems = mtm_remote_ask(remote, who, "SELECT coalesce(pg_catalog.json_agg(p), '[]') FROM mtm.problems() p", 0, NULL);
	mtm_remote_close(remote);
	PG_RETURN_TEXT_P(cstring_to_text(problems));
}

/* Lists or signals sessions of this node, and returns JSON.  A list leaves out the process "pid". */
static char *
act_as(Oid role, const char *action, int pid)
{
	MemoryContext context = CurrentMemoryContext;
	MtmOwnRights rights;
	char	   *answer;

	SPI_connect();
	mtm_own_rights_begin(&rights);
	SetUserIdAndSecContext(role, rights.sec_context | SECURITY_LOCAL_USERID_CHANGE);
	if (SPI_execute(psprintf(strcmp(action, "cancel") == 0 ? "SELECT to_json(pg_cancel_backend(%d))" :
							 strcmp(action, "terminate") == 0 ? "SELECT to_json(pg_terminate_backend(%d))" :
							 "SELECT coalesce(json_agg(a), '[]') FROM pg_stat_activity a WHERE pid <> %d", pid), true, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not %s sessions", action);
	answer = MemoryContextStrdup(context, SPI_getvalue(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1));
	mtm_own_rights_end(&rights);
	SPI_finish();
	return answer;
}

/* node_sessions(role name, action text, pid int): for another node */
Datum
mtm_node_sessions(PG_FUNCTION_ARGS)
{
	const char *action = text_to_cstring(PG_GETARG_TEXT_PP(1));

	mtm_require_member();
	PG_RETURN_TEXT_P(cstring_to_text(act_as(get_role_oid(NameStr(*PG_GETARG_NAME(0)), false), action,
											strcmp(action, "list") == 0 ? MyProcPid : PG_GETARG_INT32(2))));
}

/* Reads the answer and closes the session.  Returns NULL after a warning if there is none. */
static char *
answer_of(int node, MtmRemote *remote, char *error, const char *action, int pid)
{
	char	   *answer = error == NULL ? mtm_remote_answer(remote, &error) : NULL;
	const char *state = remote != NULL ? PQresultErrorField(mtm_remote_result(remote), PG_DIAG_SQLSTATE) : NULL;

	if (strcmp(action, "list") != 0 && state != NULL && strcmp(state, "42501") == 0)
		ereport(ERROR, (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE), errmsg("node %d: %s", node, error)));
	if (error != NULL)
		ereport(WARNING,
				(errcode(ERRCODE_CONNECTION_FAILURE),
				 errmsg("could not reach the sessions of node %d", node),
				 superuser() ? errdetail_internal("%s", error) : 0));
	else if (strcmp(answer, "false") == 0)
		ereport(WARNING, (errmsg("PID %d is not a PostgreSQL backend process of node %d", pid, node)));
	mtm_remote_close(remote);
	return answer;
}

/* ask_sessions(action text, of_node int, pid int): a row with each node's answer.  "list" asks all nodes. */
Datum
mtm_ask_sessions(PG_FUNCTION_ARGS)
{
	const char *action = text_to_cstring(PG_GETARG_TEXT_PP(0));
	const int	pid = PG_GETARG_INT32(2);
	const char *params[] = {GetUserNameFromId(GetUserId(), false), action, psprintf("%d", pid)};
	MtmMemberStatus *members = palloc((MTM_MAX_NODES + 1) * sizeof(*members));
	MtmRemoteOptions options[MTM_MAX_NODES];
	MtmRemote  *remotes[MTM_MAX_NODES];
	char	   *errors[MTM_MAX_NODES];
	List	   *nodes = NIL;
	ListCell   *lc;
	MtmRow		row;
	int			n = 0;

	mtm_require_node();
	mtm_rows_begin(&row, fcinfo);
	mtm_members_copy(members);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		if (members[id].id == 0 || members[id].referee || (strcmp(action, "list") != 0 && id != PG_GETARG_INT32(1)))
			continue;
		nodes = lappend_int(nodes, id);
		/* not by member ID, because a node that is not online has sessions too */
		if (id != mtm_my_id())
			options[n++] = (MtmRemoteOptions) {.conninfo = members[id].conninfo,.timeout_s = SESSIONS_TIMEOUT_S,
				.database = mtm_db_is_replicated() ? MyDatabaseId : InvalidOid};
	}
	if (nodes == NIL)
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("the cluster has no data node %d", PG_GETARG_INT32(1))));
	mtm_remote_open_all(options, n, remotes, errors);
	for (int i = 0; i < n; i++)
		if (remotes[i] != NULL)
			mtm_remote_send(remotes[i], "SELECT mtm.node_sessions($1, $2, $3)", lengthof(params), params, NULL, NULL, &errors[i]);
	n = 0;
	foreach(lc, nodes)
	{
		const int	id = lfirst_int(lc);
		const char *answer = id == mtm_my_id() ? act_as(GetUserId(), action, pid) : answer_of(id, remotes[n], errors[n], action, pid);

		mtm_row_int(&row, "node", id);
		if (answer != NULL)
			mtm_row_text(&row, "answer", answer);
		mtm_rows_add(&row);
		n += id != mtm_my_id();
	}
	return (Datum) 0;
}
