/*-------------------------------------------------------------------------
 *
 * sessions.c
 *		The coordinator's sessions on the nodes.
 *
 * A failure on a node is never raised as an error here.  It is noted as that node's
 * problem, and the comparison continues with the others (V2).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "base/peer/peer.h"
#include "coordinator.h"

/* A failed node is left alone for this long, so that not every table waits for it */
#define RECONNECT_S			60

const MtmTextSetting mtm_text_settings[] = {
	{"search_path", "pg_catalog"}, {"DateStyle", "ISO, YMD"}, {"IntervalStyle", "postgres"}, {"TimeZone", "UTC"},
	{"extra_float_digits", "3"}, {"bytea_output", "hex"}, {"lc_monetary", "C"}, {"quote_all_identifiers", "off"},
	{"array_nulls", "on"}, {"xmloption", "content"}, {NULL, NULL}
};

static const char session_settings[] =
"SET standard_conforming_strings = on;"
/* V2: a damaged page is an error */
"SET zero_damaged_pages = off; SET ignore_checksum_failure = off; SET exit_on_error = off;"
/* V1: do not wait with locks held, nor keep a snapshot after the coordinator is gone */
"SET lock_timeout = '100ms'; SET client_connection_check_interval = '1s';"
"SET tcp_keepalives_idle = 30; SET tcp_keepalives_interval = 10; SET tcp_keepalives_count = 3;"
/* the mark decides what is read, also on a node that is closed to clients */
"SET multimaster.allow_stale_reads = on; SET multimaster.read_consistency = local;"
"SET multimaster.commit_wait = origin; SET synchronous_commit = local;"
"SET client_min_messages = notice; SET jit = off; SET max_parallel_workers_per_gather = 0;";

void
mtm_session_set_problem(MtmVerify *verify, MtmVerifySession *session, const char *problem)
{
	char	   *copy = problem != NULL ? MemoryContextStrdup(verify->context, problem) : NULL;

	if (session->problem != NULL)
		pfree(session->problem);
	session->problem = copy;
	session->damaged = false;
	session->transient = false;
}

void
mtm_session_close(MtmVerifySession *session)
{
	mtm_remote_close(session->conn);
	session->conn = NULL;
	session->reconnect_at = mtm_remote_deadline_in(RECONNECT_S);
}

static void
receive_notice(void *arg, const PGresult *notice)
{
	MtmVerifySession *session = arg;
	const char *message = PQresultErrorField(notice, PG_DIAG_MESSAGE_PRIMARY);

	if (message != NULL && strncmp(message, MTM_PROGRESS_PREFIX, strlen(MTM_PROGRESS_PREFIX)) == 0)
		session->progress = strtod(message + strlen(MTM_PROGRESS_PREFIX), NULL);
}

static void
report_progress(void *arg)
{
	const MtmVerifySession *session = arg;

	if (session->progress > 0 && session->options->on_progress != NULL)
		session->options->on_progress(session->progress, session->options->arg);
}

/* A failure is left for receive_result() to find */
static void
send_query(MtmVerify *verify, MtmVerifySession *session, const char *query, int n_params, const char *const *params)
{
	char	   *error;

	if (session->conn == NULL)
		return;
	mtm_session_set_problem(verify, session, NULL);
	session->progress = 0;
	mtm_remote_send(session->conn, query, n_params, params, NULL, NULL, &error);
}

static bool
receive_result(MtmVerify *verify, MtmVerifySession *session)
{
	char	   *message;
	char	   *answer;
	const char *sqlstate;

	if (session->conn == NULL)
		return false;
	answer = mtm_remote_answer(session->conn, &message);
	if (answer != NULL)
		pfree(answer);
	if (message == NULL)
		return true;

	sqlstate = PQresultErrorField(mtm_remote_result(session->conn), PG_DIAG_SQLSTATE);
	if (sqlstate == NULL)
	{
		mtm_session_set_problem(verify, session, psprintf("lost the connection: %s", message));
		mtm_session_close(session);
	}
	else
	{
		mtm_session_set_problem(verify, session, strcmp(sqlstate, "42501") != 0 ? message :
								psprintf("%s (the role in the nodes' connection strings must be a superuser)", message));
		/* class transaction_rollback, or lock_not_available */
		session->transient = strncmp(sqlstate, "40", 2) == 0 || strcmp(sqlstate, "55P03") == 0;
		session->damaged = strcmp(sqlstate, "XX001") == 0 || strcmp(sqlstate, "58030") == 0;
	}
	return false;
}

bool
mtm_session_run(MtmVerify *verify, MtmVerifySession *session, const char *query)
{
	send_query(verify, session, query, 0, NULL);
	return receive_result(verify, session);
}

bool
mtm_session_connect(MtmVerify *verify, MtmVerifySession *session)
{
	const MtmRemoteOptions options = {
		.conninfo = session->conninfo,.database = session->database,.context = verify->context,.on_wait = report_progress,.arg = session
	};
	char	   *error;

	Assert(session->conn == NULL);
	session->options = &verify->options;
	session->progress = 0;
	session->conn = mtm_remote_open(options, &error);
	if (session->conn == NULL)
		mtm_session_set_problem(verify, session, psprintf("could not connect: %s", error));
	else
	{
		char	   *settings = psprintf("%s SET multimaster.verify_timeout = %d;", session_settings, mtm_verify_timeout);

		for (const MtmTextSetting *setting = mtm_text_settings; setting->name != NULL; setting++)
			settings = psprintf("SET %s = '%s'; %s", setting->name, setting->value, settings);
		PQsetNoticeReceiver(mtm_remote_conn(session->conn), receive_notice, session);
		if (mtm_session_run(verify, session, settings))
			return true;
	}
	mtm_session_close(session);
	return false;
}

MtmNodeSet
mtm_verify_run(MtmVerify *verify, MtmNodeSet nodes, const char *query, int n_params, const char *const *params)
{
	nodes &= verify->marked;
	mtm_foreach_node(id, nodes)
		send_query(verify, &verify->sessions[id], query, n_params, params);
	mtm_foreach_node(id, nodes)
	{
		if (receive_result(verify, &verify->sessions[id]))
			continue;
		verify->marked &= ~MTM_NODE_BIT(id);
		verify->reuse_until = 0;
	}
	return nodes & verify->marked;
}

const PGresult *
mtm_verify_result(const MtmVerify *verify, int node)
{
	Assert(verify->marked & MTM_NODE_BIT(node));
	return mtm_remote_result(verify->sessions[node].conn);
}

MtmNodeSet
mtm_verify_members(const MtmVerify *verify)
{
	return verify->members;
}

bool
mtm_verify_should_retry(const MtmVerify *verify)
{
	mtm_foreach_node(id, verify->members)
	{
		if (verify->sessions[id].transient)
			return true;
	}
	return false;
}

char *
mtm_verify_problems(const MtmVerify *verify)
{
	MtmNodeSet	left = 0;
	StringInfoData out;

	mtm_foreach_node(id, verify->members)
	{
		if (verify->sessions[id].problem != NULL)
			left |= MTM_NODE_BIT(id);
	}
	if (left == 0)
		return NULL;
	initStringInfo(&out);
	mtm_foreach_node(id, left)
	{
		MtmNodeSet	alike = 0;

		mtm_foreach_node(other, left)
		{
			if (strcmp(verify->sessions[id].problem, verify->sessions[other].problem) == 0)
				alike |= MTM_NODE_BIT(other);
		}
		appendStringInfo(&out, "%s%s: %s", out.len > 0 ? "; " : "", mtm_node_set_text(alike),
						 verify->sessions[id].problem);
		left &= ~alike;
	}
	return out.data;
}

MtmVerify *
mtm_verify_begin(const MtmVerifyOptions *options)
{
	MtmMemberStatus *members = palloc(sizeof(MtmMemberStatus) * (MTM_MAX_NODES + 1));
	MemoryContext context;
	MtmVerify  *verify;

	mtm_verify_check_caller();
	context = AllocSetContextCreate(CurrentMemoryContext, "multimaster comparison", ALLOCSET_DEFAULT_SIZES);
	verify = MemoryContextAllocZero(context, sizeof(MtmVerify));
	verify->context = context;
	verify->options = *options;

	/* a referee has no data, and a node that is still joining not all of it */
	mtm_members_copy(members);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		if (members[id].id == 0 || members[id].referee || members[id].kind != RAFT_VOTER)
			continue;
		verify->members |= MTM_NODE_BIT(id);
		verify->sessions[id].conninfo = MemoryContextStrdup(context, members[id].conninfo);
		verify->sessions[id].database = MyDatabaseId;
	}
	pfree(members);
	if (!(verify->members & MTM_NODE_BIT(mtm_my_id())))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot compare the nodes from a node that is starting, joining or removed"),
				 errhint("Connect to a node that is online.")));
	return verify;
}

/* This closes the sessions.  A running scan ends when its server notices that. */
void
mtm_verify_end(MtmVerify *verify)
{
	MemoryContextDelete(verify->context);
}
