/*-------------------------------------------------------------------------
 *
 * connections.c
 *		The connections from a session that runs DDL to all nodes, and their cache.
 *
 * The session (session.c) has a connection to each active member, including its own node, and drives
 * the protocol by calling the functions of member.c over them.  This file opens the connections, runs
 * the queries and reports their errors.  Connecting for every DDL transaction would be slow, so:
 *
 * A6. When a transaction that blocked only some tables commits, its connections to the nodes are kept
 *	   for the next DDL transaction.  The remote sessions end by themselves if none follows.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <poll.h>

#include "libpq-fe.h"
#include "storage/proc.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "session_private.h"

#define LAST_ANSWER_MS		200

/* Connections to all members, including this node, indexed by node ID */
MtmRemote  *mtm_coord_conn[MTM_MAX_NODES + 1];

/* A6: connections kept from the previous DDL transaction */
static MtmRemote *idle_conn[MTM_MAX_NODES + 1];
static TimestampTz idle_since;

/*
 * A6: has each node release its gate, and caches the connections.  Does not wait for the replies, and
 * raises no error.
 */
void
mtm_coord_keep_sessions(void)
{
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		PGconn	   *session = mtm_remote_conn(mtm_coord_conn[i]);

		if (session == NULL || PQtransactionStatus(session) != PQTRANS_IDLE || !PQsendQuery(session, "SELECT mtm.open_tables()") ||
			PQflush(session) != 0)
			continue;
		mtm_remote_close(idle_conn[i]);
		idle_conn[i] = mtm_coord_conn[i];
		mtm_coord_conn[i] = NULL;
	}
	idle_since = mtm_steady_time();
}

/*
 * Closes the cached connections at process exit.  We read the pending reply first, because closing a
 * socket with unread data resets the connection, which the other node would log.
 */
void
mtm_coord_close_idle_sessions(int code, Datum arg)
{
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		PGconn	   *session = mtm_remote_conn(idle_conn[i]);
		struct pollfd answer = {.fd = PQsocket(session),.events = POLLIN};

		if (session != NULL && poll(&answer, 1, code == 0 ? LAST_ANSWER_MS : 0) > 0)
			(void) PQconsumeInput(session);
		mtm_remote_close(idle_conn[i]);
		idle_conn[i] = NULL;
	}
}

/* Takes the cached connection to a node.  Returns NULL if there is none, or it is no longer usable. */
static MtmRemote *
take_idle_session(int id)
{
	MtmRemote  *session = idle_conn[id];
	char	   *error = NULL;
	bool		usable = session != NULL && !TimestampDifferenceExceeds(idle_since, mtm_steady_time(), MTM_LINGER_MS);

	if (usable)
		(void) mtm_remote_query(session, "SELECT mtm.resume_session()", 0, NULL, &error);
	idle_conn[id] = NULL;
	if (usable && error == NULL)
		return session;
	mtm_remote_close(session);
	return NULL;
}

/* Raises the error for a node that has failed.  "what" completes the message, and "why" is the detail. */
void
mtm_coord_fail(int id, const char *what, const char *why)
{
	const char *state = mtm_coord_conn[id] != NULL ?
		PQresultErrorField(mtm_remote_result(mtm_coord_conn[id]), PG_DIAG_SQLSTATE) : NULL;

	if (LockTimeout > 0 && mtm_coord_timeout_ms() == LockTimeout && state != NULL && strcmp(state, "55P03") == 0)
		ereport(ERROR,
				(errcode(ERRCODE_LOCK_NOT_AVAILABLE),
				 errmsg("canceling statement due to lock timeout"),
				 errdetail("On node %d, %s.", id, why)));
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("cannot execute DDL: node %d %s", id, what),
			 errdetail("%s", why),
			 mtm_remote_conn(mtm_coord_conn[id]) != NULL ?
			 errhint("Fix the cause on that node, and retry the statement.") :
			 errhint("DDL needs all nodes of an asynchronous cluster.  Retry the statement when the node is back, or remove the node with mtm.part_node().")));
}

/* Runs a query on one node and returns its single value, or NULL.  Raises an error if it fails. */
char *
mtm_coord_ask(int id, const char *query, int n, const char *const *params)
{
	char	   *error;
	char	   *answer = mtm_remote_query(mtm_coord_conn[id], query, n, params, &error);

	if (error != NULL)
		mtm_coord_fail(id, "reported an error", error);
	return answer;
}

/* Runs a query concurrently on all connected nodes other than "except", which may be 0 */
void
mtm_coord_ask_all(int except, const char *query, int n, const char *const *params,
				  const int *lengths, const int *formats)
{
	for (int pass = 0; pass < 2; pass++)
	{
		for (int i = 1; i <= MTM_MAX_NODES; i++)
		{
			char	   *error;

			if (mtm_coord_conn[i] == NULL || i == except)
				continue;
			if (pass == 0)
				mtm_remote_send(mtm_coord_conn[i], query, n, params, lengths, formats, &error);
			else
				(void) mtm_remote_answer(mtm_coord_conn[i], &error);
			if (error != NULL)
				mtm_coord_fail(i, "reported an error", error);
		}
	}
}

/* Connects to the members, or raises an error.  Returns false if one of them has been removed meanwhile. */
bool
mtm_coord_connect_members(const MtmMember *members, int n)
{
	MtmRemoteOptions options[MTM_MAX_NODES];
	MtmRemote  *sessions[MTM_MAX_NODES] = {0};
	char	   *new_errors[MTM_MAX_NODES] = {0};
	char	   *errors[MTM_MAX_NODES] = {0};
	int			n_new = 0;
	uint32		parted;

	for (int i = 0; i < n; i++)
	{
		mtm_coord_conn[members[i].id] = take_idle_session(members[i].id);
		if (mtm_coord_conn[members[i].id] == NULL)
			options[n_new++] = (MtmRemoteOptions) {.conninfo = members[i].conninfo,.context = TopMemoryContext,
			.on_wait = mtm_coord_check_deadlock};
	}
	if (n_new > 0)
		mtm_remote_open_all(options, n_new, sessions, new_errors);
	for (int i = 0, k = 0; i < n; i++)
	{
		if (mtm_coord_conn[members[i].id] != NULL)
			continue;
		errors[i] = new_errors[k];
		mtm_coord_conn[members[i].id] = sessions[k++];
	}
	for (int i = 0; i < n; i++)
	{
		if (mtm_coord_conn[members[i].id] != NULL && members[i].id != mtm_shared->my_id)
			mtm_coord_wait_for_removals_known_to(members[i].id);
	}
	parted = mtm_coord_parted_nodes();
	for (int i = 0; i < n; i++)
	{
		if ((parted & MTM_RETIRED_NODE(members[i].id)) != 0)
			return false;
	}
	for (int i = 0; i < n; i++)
	{
		if (mtm_coord_conn[members[i].id] == NULL)
			mtm_coord_fail(members[i].id, "cannot be reached", errors[i]);
	}
	return true;
}
