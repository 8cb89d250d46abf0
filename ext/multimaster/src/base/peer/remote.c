/*-------------------------------------------------------------------------
 *
 * remote.c
 *		Sessions on other servers.  The rules are in remote.h.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <poll.h>

#include "access/xact.h"
#include "commands/dbcommands.h"
#include "libpq/libpq-be.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/latch.h"
#include "utils/builtins.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "peer_connect.h"
#include "remote.h"

/* Replay that lags cancels any statement in its way, however short */
#define STANDBY_ATTEMPTS	10

#define CONNECT_TIMEOUT_S	10
#define POLL_MS				500
#define CONNECT_POLL_MS		20
/* R2: how long a server may be silent, and how long a member may be other than online */
#define MIN_SILENCE_MS		3000
#define MAX_SILENCE_MS		15000
#define OFFLINE_MS			5000
/* R6: how long a member may be full.  Attempts that are further apart do not show that it was. */
#define FULL_MS				2000

struct MtmRemote
{
	MemoryContext context;
	MemoryContextCallback cleanup;
	MtmRemoteOptions options;
	char		conninfo[MTM_CONNINFO_MAX];
	NameData	dbname;			/* R5; empty for the one in conninfo */
	PGconn	   *conn;
	PGresult   *result;
	char	   *lost;			/* R3: why conn is NULL */

	MtmConnect	attempt;		/* for conn, and later for probes */
	bool		attempting;

	/* Of the current call, by mtm_lease_clock_ms() */
	uint64		began_ms;
	uint64		online_ms;		/* when the member was last seen online */
	uint64		probe_at_ms;
	uint64		probing_since_ms;	/* 0 if the server has answered since */
};

/* R6: the latest series of attempts that a member has refused for the same reason */
typedef struct Refusals
{
	int			sqlstate;		/* 0 if the last attempt ended otherwise */
	uint64		first_ms;
	uint64		last_ms;
} Refusals;

static Refusals refusals[MTM_MAX_NODES + 1];

/* R7: where the latest link to a member has led */
typedef struct LinkAddress
{
	char		conninfo[MTM_CONNINFO_MAX];
	MtmAddress	address;
} LinkAddress;

/* In shared memory, under status_lock; NULL if the library was not preloaded */
static LinkAddress *links = NULL;

/* R2.  Probes begin after a third of it. */
static int	silence_ms = MAX_SILENCE_MS;

/* libpq begins the line after a newline with a tab, where it is one message */
static char *
one_line(const char *message)
{
	char	   *copy = palloc(strlen(message) + 1);
	char	   *end = copy;

	for (; *message; message++)
	{
		if (*message == '\n' && message[1] != '\0')
			*end++ = ' ';
		else if (*message != '\n' && *message != '\t')
			*end++ = *message;
	}
	*end = '\0';
	return copy;
}

static void
init_memory(void *memory)
{
	links = memory;
}

void
mtm_remote_init(void)
{
	mtm_shared_area_add("multimaster link addresses", (MTM_MAX_NODES + 1) * sizeof(*links), 0, init_memory);
}

void
mtm_remote_note_link(int member, const MtmConnect *attempt)
{
	LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
	strlcpy(links[member].conninfo, attempt->conninfo, sizeof(links[member].conninfo));
	links[member].address = attempt->addresses.list[attempt->at];
	LWLockRelease(mtm_shared->status_lock);
}

/* R7.  Once the link is down, another server may get its address. */
static bool
find_link(const char *conninfo, MtmAddress *address)
{
	bool		found = false;

	if (links == NULL)
		return false;
	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	for (int id = 1; id <= MTM_MAX_NODES && !found; id++)
	{
		found = id != mtm_shared->my_id && mtm_shared->member[id].connected && strcmp(links[id].conninfo, conninfo) == 0;
		*address = links[id].address;
	}
	LWLockRelease(mtm_shared->status_lock);
	return found;
}

static void
start_attempt(MtmRemote *remote)
{
	MtmAddress	address;

	Assert(!remote->attempting);
	if (find_link(remote->conninfo, &address))
		mtm_connect_start_at(&remote->attempt, remote->conninfo, "multimaster", &address, mtm_lease_clock_ms());
	else
		mtm_connect_start(&remote->attempt, remote->conninfo, "multimaster", true, mtm_lease_clock_ms());
	remote->attempt.dbname = remote->dbname;
	remote->attempting = true;
}

static MtmConnectState
continue_attempt(MtmRemote *remote)
{
	MtmConnect *c = &remote->attempt;
	struct pollfd socket = {.fd = PQsocket(c->conn),.events = c->events == WL_SOCKET_READABLE ? POLLIN : POLLOUT};

	return mtm_connect_poll(c, poll(&socket, 1, 0) > 0, mtm_lease_clock_ms());
}

static void
end_attempt(MtmRemote *remote)
{
	mtm_connect_end(&remote->attempt);
	remote->attempting = false;
}

static void
disconnect(void *arg)
{
	MtmRemote  *remote = arg;

	end_attempt(remote);
	PQclear(remote->result);
	PQfinish(remote->conn);
	remote->result = NULL;
	remote->conn = NULL;
}

/* R3 */
static void
give_up(MtmRemote *remote, const char *why)
{
	remote->lost = MemoryContextStrdup(remote->context, one_line(why));
	disconnect(remote);
}

/* ---- waiting ---- */

void
mtm_remote_limit_silence(int ms)
{
	silence_ms = Min(Max(ms, MIN_SILENCE_MS), MAX_SILENCE_MS);
}

static void
note_alive(MtmRemote *remote)
{
	end_attempt(remote);
	remote->probe_at_ms = mtm_lease_clock_ms() + silence_ms / 3;
	remote->probing_since_ms = 0;
}

void
mtm_remote_begin_call(MtmRemote *remote)
{
	remote->began_ms = remote->online_ms = mtm_lease_clock_ms();
	mtm_wait_restart(MTM_WAIT_PEER);
	note_alive(remote);
}

/* TCP does not notice a server that is frozen.  A refusal, for lack of connection slots say, is a response too. */
static bool
server_responds(MtmRemote *remote, uint64 now_ms)
{
	MtmConnectState state;

	if (now_ms < remote->probe_at_ms)
		return true;
	if (remote->probing_since_ms == 0)
		remote->probing_since_ms = now_ms;
	if (!remote->attempting)
		start_attempt(remote);
	state = continue_attempt(remote);
	if (state == MTM_CONNECT_DONE || remote->attempt.answered)
	{
		note_alive(remote);
		return true;
	}
	if (state == MTM_CONNECT_FAILED)
		end_attempt(remote);
	return now_ms < remote->probing_since_ms + silence_ms * 2 / 3;
}

const char *
mtm_remote_reason_to_give_up(MtmRemote *remote)
{
	const uint64 now_ms = mtm_lease_clock_ms();
	const bool	connecting = remote->conn == NULL;
	const int	timeout_s = connecting && remote->options.timeout_s == 0 ? Min(CONNECT_TIMEOUT_S, silence_ms / 1000) : remote->options.timeout_s;

	if (timeout_s > 0 && now_ms >= remote->began_ms + timeout_s * UINT64CONST(1000))
		return psprintf("no answer within %d s", timeout_s);
	if (remote->options.member != 0)
	{
		const MtmMemberStatus *member = &mtm_shared->member[remote->options.member];
		bool		connected;

		LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
		connected = member->connected;
		if (mtm_member_is_online(member))
			remote->online_ms = now_ms;
		LWLockRelease(mtm_shared->status_lock);
		if (now_ms >= remote->online_ms + OFFLINE_MS)
			return "the node is not online";
		/* Heartbeats make probes unnecessary, but an asynchronous cluster has none */
		if (!mtm_shared->eventual)
			return connecting && !connected ? "the node is not connected" : NULL;
	}
	return connecting || server_responds(remote, now_ms) ? NULL : "the server does not respond";
}

static bool
wait_for_socket(const MtmRemote *remote, const PGconn *conn, int events)
{
	return (mtm_wait(remote->attempting ? CONNECT_POLL_MS : POLL_MS, MTM_WAIT_PEER,.node = remote->options.member,
					 .socket = PQsocket(conn),.socket_events = conn != NULL ? events : 0) & WL_SOCKET_MASK) != 0;
}

/* Waits until the query is sent, or also until a result is ready.  False if the connection is lost. */
static bool
wait_for_server(MtmRemote *remote, bool for_result)
{
	while (remote->conn != NULL)
	{
		int			unsent = PQflush(remote->conn);
		const char *why;

		if (unsent < 0 || PQstatus(remote->conn) != CONNECTION_OK)
			why = PQerrorMessage(remote->conn);
		else if (unsent == 0 && !(for_result && PQisBusy(remote->conn)))
			return true;
		else if (wait_for_socket(remote, remote->conn, WL_SOCKET_READABLE | (unsent > 0 ? WL_SOCKET_WRITEABLE : 0)))
		{
			note_alive(remote);
			why = PQconsumeInput(remote->conn) ? NULL : PQerrorMessage(remote->conn);
		}
		else
			why = mtm_remote_reason_to_give_up(remote);

		if (why != NULL)
			give_up(remote, why);
		else if (remote->options.on_wait != NULL && !remote->attempting)
			remote->options.on_wait(remote->options.arg);
	}
	Assert(remote->lost != NULL);
	return false;
}

/* ---- opening and closing ---- */

/*
 * Connection strings, which may hold passwords, are sent as parameters.  Nobody
 * typed them there, so that server's log is not to have them, whatever it logs of
 * statements.  Who is no superuser may not change that.
 */
static void
send_settings(MtmRemote *remote, char **error)
{
	const PGconn *conn = remote->conn;
	const char *superuser = PQparameterStatus(conn, "is_superuser");
	StringInfoData query;

	initStringInfo(&query);
	appendStringInfoString(&query, "SET log_parameter_max_length_on_error = 0");
	/* Even a table lock writes WAL there, and that member's synchronous standby must not hold up our clients */
	if (remote->options.member != 0)
		appendStringInfoString(&query, "; SET synchronous_commit = local");
	if (superuser != NULL && strcmp(superuser, "on") == 0)
	{
		appendStringInfoString(&query, "; SET log_parameter_max_length = 0; SET pgaudit.log_parameter = off");
		if (PQserverVersion(conn) >= 160000)
			appendStringInfoString(&query, "; SET auto_explain.log_parameter_max_length = 0");
	}
	mtm_remote_send(remote, query.data, 0, NULL, NULL, NULL, error);
	pfree(query.data);
}

static void
note_attempt(int member, int sqlstate)
{
	Refusals   *series = &refusals[member];
	const uint64 now_ms = mtm_lease_clock_ms();

	if (sqlstate != series->sqlstate || now_ms > series->last_ms + FULL_MS)
		series->first_ms = now_ms;
	series->last_ms = now_ms;
	series->sqlstate = sqlstate;
}

bool
mtm_remote_found_closed(int member)
{
	const Refusals *series = &refusals[member];

	return series->sqlstate == ERRCODE_CANNOT_CONNECT_NOW ||
		(series->sqlstate == ERRCODE_TOO_MANY_CONNECTIONS && series->last_ms >= series->first_ms + FULL_MS);
}

/* Returns false while the attempt goes on */
static bool
continue_connecting(MtmRemote *remote, char **error)
{
	MtmConnect *c = &remote->attempt;
	const MtmConnectState state = continue_attempt(remote);
	const char *why = NULL;

	if (state == MTM_CONNECT_GOES_ON && (why = mtm_remote_reason_to_give_up(remote)) == NULL)
		return false;
	note_attempt(remote->options.member, state == MTM_CONNECT_DONE ? 0 : c->refusal);
	if (state != MTM_CONNECT_DONE)
	{
		*error = why == NULL ? pstrdup(c->error) : psprintf("%s%s%s", c->error, c->error[0] ? "; " : "", why);
		return true;
	}
	remote->conn = c->conn;
	c->conn = NULL;
	/* otherwise libpq itself would wait while the server does not read */
	(void) PQsetnonblocking(remote->conn, 1);
	send_settings(remote, error);
	return true;
}

/* Waits on one socket at a time.  The others are polled whenever that wait ends, which takes CONNECT_POLL_MS at most. */
static void
establish(MtmRemote **remotes, int n, char **errors)
{
	for (;;)
	{
		MtmRemote  *unfinished = NULL;

		for (int i = 0; i < n; i++)
		{
			if (errors[i] == NULL && remotes[i]->conn == NULL && !continue_connecting(remotes[i], &errors[i]))
				unfinished = remotes[i];
		}
		if (unfinished == NULL)
			break;
		(void) wait_for_socket(unfinished, unfinished->attempt.conn, (int) unfinished->attempt.events);
	}
	for (int i = 0; i < n; i++)
	{
		if (errors[i] == NULL)
			(void) mtm_remote_answer(remotes[i], &errors[i]);
	}
}

/* R5.  Only the home can have different names on different nodes.  Returns false if the database is gone. */
static bool
choose_database(MtmRemote *remote)
{
	const bool	own_transaction = !IsTransactionOrTransactionBlock();
	MemoryContext context = CurrentMemoryContext;
	Oid			database = remote->options.database;
	const char *name;

	if (remote->options.dbname != NULL)
	{
		namestrcpy(&remote->dbname, remote->options.dbname);
		return true;
	}
	if (!OidIsValid(database) && remote->options.member != 0 && mtm_db_is_replicated())
		database = MyDatabaseId;
	if (!OidIsValid(database) || database == mtm_shared->database_oid)
		return true;
	/* This also works in a failed transaction.  A database cannot be renamed while it has sessions. */
	if (database == MyDatabaseId && MyProcPort != NULL)
	{
		namestrcpy(&remote->dbname, MyProcPort->database_name);
		return true;
	}
	if (own_transaction)
		StartTransactionCommand();
	name = get_database_name(database);
	namestrcpy(&remote->dbname, name != NULL ? name : "");
	if (own_transaction)
		CommitTransactionCommand();
	MemoryContextSwitchTo(context);
	return NameStr(remote->dbname)[0] != '\0';
}

static void
start_session(const MtmRemoteOptions *options, MtmRemote **result, char **error)
{
	MemoryContext context;
	MtmRemote  *remote;

	Assert(options->conninfo != NULL ? options->member == 0 : options->member >= 1 && options->member <= MTM_MAX_NODES);
	if (options->conninfo != NULL && strlen(options->conninfo) >= MTM_CONNINFO_MAX)
	{
		*error = psprintf("the connection string is longer than %d bytes", MTM_CONNINFO_MAX - 1);
		return;
	}
	context = AllocSetContextCreate(CurrentMemoryContext, "multimaster remote session", ALLOCSET_SMALL_SIZES);
	*result = remote = MemoryContextAllocZero(context, sizeof(*remote));
	remote->context = context;
	remote->options = *options;
	remote->cleanup = (MemoryContextCallback) {.func = disconnect,.arg = remote};
	MemoryContextRegisterResetCallback(context, &remote->cleanup);
	if (options->conninfo != NULL)
		strlcpy(remote->conninfo, options->conninfo, sizeof(remote->conninfo));
	else
	{
		LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
		strlcpy(remote->conninfo, mtm_shared->member[options->member].conninfo, sizeof(remote->conninfo));
		LWLockRelease(mtm_shared->status_lock);
	}
	if (!choose_database(remote))
	{
		*error = pstrdup("the database has been dropped");
		return;
	}
	mtm_remote_begin_call(remote);
	start_attempt(remote);
}

void
mtm_remote_open_all(const MtmRemoteOptions *options, int n, MtmRemote **remotes, char **errors)
{
	for (int i = 0; i < n; i++)
	{
		remotes[i] = NULL;
		errors[i] = NULL;
	}
	PG_TRY();
	{
		for (int i = 0; i < n; i++)
			start_session(&options[i], &remotes[i], &errors[i]);
		establish(remotes, n, errors);
	}
	PG_CATCH();
	{
		for (int i = 0; i < n; i++)
			mtm_remote_close(remotes[i]);
		PG_RE_THROW();
	}
	PG_END_TRY();
	for (int i = 0; i < n; i++)
	{
		if (errors[i] != NULL)
		{
			mtm_remote_close(remotes[i]);
			remotes[i] = NULL;
		}
		else if (options[i].context != NULL)
			MemoryContextSetParent(remotes[i]->context, options[i].context);
	}
}

MtmRemote *
mtm_remote_open(MtmRemoteOptions options, char **error)
{
	MtmRemote  *remote;

	mtm_remote_open_all(&options, 1, &remote, error);
	return remote;
}

MtmRemote *
mtm_remote_connect(const char *conninfo, char **error)
{
	return mtm_remote_open((MtmRemoteOptions) {.conninfo = conninfo}, error);
}

MtmRemote *
mtm_remote_connect_member(int member, char **error)
{
	return mtm_remote_open((MtmRemoteOptions) {.member = member}, error);
}

void
mtm_remote_close(MtmRemote *remote)
{
	if (remote != NULL)
		MemoryContextDelete(remote->context);
}

void
mtm_remote_set_timeout(MtmRemote *remote, int timeout_s)
{
	remote->options.timeout_s = timeout_s;
}

PGconn *
mtm_remote_conn(const MtmRemote *remote)
{
	return remote != NULL ? remote->conn : NULL;
}

/* ---- calls ---- */

static bool
receive(MtmRemote *remote)
{
	PGresult   *next = wait_for_server(remote, true) ? PQgetResult(remote->conn) : NULL;

	if (next == NULL)
		return false;
	PQclear(remote->result);
	remote->result = next;
	return true;
}

static char *
last_error(const MtmRemote *remote)
{
	const ExecStatusType status = PQresultStatus(remote->result);
	const char *primary = PQresultErrorField(remote->result, PG_DIAG_MESSAGE_PRIMARY);

	if (remote->lost != NULL)
		return pstrdup(remote->lost);
	if (status == PGRES_TUPLES_OK || status == PGRES_SINGLE_TUPLE || status == PGRES_COMMAND_OK)
		return NULL;
	return one_line(primary != NULL ? primary : PQerrorMessage(remote->conn));
}

void
mtm_remote_send(MtmRemote *remote, const char *query, int n_params, const char *const *params, const int *lengths,
				const int *formats, char **error)
{
	mtm_remote_begin_call(remote);
	while (receive(remote))
		continue;
	if (remote->conn != NULL &&
		!(n_params > 0 ? PQsendQueryParams(remote->conn, query, n_params, NULL, params, lengths, formats, 0) :
		  PQsendQuery(remote->conn, query)))
		give_up(remote, PQerrorMessage(remote->conn));
	*error = wait_for_server(remote, false) ? NULL : last_error(remote);
}

bool
mtm_remote_is_busy(MtmRemote *remote)
{
	return remote->conn != NULL && PQconsumeInput(remote->conn) && PQisBusy(remote->conn);
}

bool
mtm_remote_next(MtmRemote *remote, char **error)
{
	bool		received = receive(remote);

	*error = last_error(remote);
	return received && *error == NULL;
}

const PGresult *
mtm_remote_result(const MtmRemote *remote)
{
	return remote->result;
}

char *
mtm_remote_answer(MtmRemote *remote, char **error)
{
	while (receive(remote))
		continue;
	*error = last_error(remote);
	if (*error != NULL || PQntuples(remote->result) == 0 || PQnfields(remote->result) == 0 || PQgetisnull(remote->result, 0, 0))
		return NULL;
	return pstrdup(PQgetvalue(remote->result, 0, 0));
}

static bool
was_canceled_by_replay(const MtmRemote *remote)
{
	const char *standby = PQparameterStatus(remote->conn, "in_hot_standby");
	const char *state = PQresultErrorField(remote->result, PG_DIAG_SQLSTATE);

	return state != NULL && (strcmp(state, "40001") == 0 || strcmp(state, "40P01") == 0) &&
		standby != NULL && strcmp(standby, "on") == 0 && PQtransactionStatus(remote->conn) == PQTRANS_IDLE;
}

char *
mtm_remote_query(MtmRemote *remote, const char *query, int n_params, const char *const *params, char **error)
{
	for (int attempt = 1;; attempt++)
	{
		char	   *answer;

		mtm_remote_send(remote, query, n_params, params, NULL, NULL, error);
		answer = mtm_remote_answer(remote, error);
		if (!was_canceled_by_replay(remote) || attempt == STANDBY_ATTEMPTS)
			return answer;
	}
}

char *
mtm_remote_ask(MtmRemote *remote, const char *who, const char *query, int n_params, const char *const *params)
{
	char	   *error;
	char	   *answer = mtm_remote_query(remote, query, n_params, params, &error);

	if (error)
		ereport(ERROR,
				(errcode(ERRCODE_CONNECTION_EXCEPTION),
				 errmsg("%s: %s", who, error)));
	return answer;
}

TimestampTz
mtm_remote_deadline_in(int seconds)
{
	return TimestampTzPlusMilliseconds(mtm_steady_time(), seconds * INT64CONST(1000));
}
