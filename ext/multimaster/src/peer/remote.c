/*-------------------------------------------------------------------------
 *
 * remote.c
 *		Short libpq conversations with other servers, from a backend.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "libpq-fe.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/latch.h"
#include "utils/timestamp.h"

#include "peer_connect.h"
#include "remote.h"

/* Replay that lags cancels any statement in its way, however short */
#define STANDBY_ATTEMPTS	10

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

/* Until something happens on the socket (true), or c wants to be asked, or the deadline */
static bool
wait_for_connect(const MtmConnect *c, uint64 deadline_ms)
{
	uint64		now_ms = mtm_lease_clock_ms();
	uint64		until_ms = Min(deadline_ms, c->due_ms) + 1;
	int			rc = WaitLatchOrSocket(MyLatch,
									   WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH |
									   (c->conn != NULL ? c->events : 0),
									   c->conn != NULL ? PQsocket(c->conn) : PGINVALID_SOCKET,
									   until_ms > now_ms ? (long) (until_ms - now_ms) : 0, PG_WAIT_EXTENSION);

	ResetLatch(MyLatch);
	CHECK_FOR_INTERRUPTS();
	return (rc & WL_SOCKET_MASK) != 0;
}

/* Not each one is an error, so the result may still be needed */
static void
serve_interrupts(PGresult *res)
{
	PG_TRY();
	{
		CHECK_FOR_INTERRUPTS();
	}
	PG_CATCH();
	{
		PQclear(res);
		PG_RE_THROW();
	}
	PG_END_TRY();
}

/* *rolled_back: the error is a conflict, after which the statement can be repeated */
static char *
read_answer(PGconn *conn, char **error, bool *rolled_back)
{
	PGresult   *res = NULL;
	char	   *value = NULL;

	*error = NULL;
	*rolled_back = false;
	for (;;)
	{
		PGresult   *next;

		while (PQisBusy(conn))
		{
			int			rc = WaitLatchOrSocket(MyLatch,
											   WL_LATCH_SET | WL_SOCKET_READABLE | WL_EXIT_ON_PM_DEATH,
											   PQsocket(conn), -1L, PG_WAIT_EXTENSION);

			ResetLatch(MyLatch);
			serve_interrupts(res);
			if ((rc & WL_SOCKET_READABLE) && !PQconsumeInput(conn))
			{
				*error = one_line(PQerrorMessage(conn));
				PQclear(res);
				return NULL;
			}
		}
		next = PQgetResult(conn);
		if (next == NULL)
			break;
		PQclear(res);
		res = next;
	}
	if (PQresultStatus(res) == PGRES_TUPLES_OK)
	{
		if (PQntuples(res) > 0 && PQnfields(res) > 0 && !PQgetisnull(res, 0, 0))
			value = pstrdup(PQgetvalue(res, 0, 0));
	}
	else if (PQresultStatus(res) != PGRES_COMMAND_OK)
	{
		const char *primary = PQresultErrorField(res, PG_DIAG_MESSAGE_PRIMARY);
		const char *state = PQresultErrorField(res, PG_DIAG_SQLSTATE);

		*error = one_line(primary ? primary : PQerrorMessage(conn));
		*rolled_back = state != NULL && (strcmp(state, "40001") == 0 || strcmp(state, "40P01") == 0);
	}
	PQclear(res);
	return value;
}

char *
mtm_remote_answer(PGconn *conn, char **error)
{
	bool		rolled_back;

	return read_answer(conn, error, &rolled_back);
}

/*
 * Connection strings, which may hold passwords, are sent as parameters.  Nobody
 * typed them there, so that server's log is not to have them, whatever it logs of
 * statements.  Who is no superuser may not change that.
 */
static void
keep_parameters_out_of_log(PGconn *conn, char **error)
{
	const char *superuser = PQparameterStatus(conn, "is_superuser");
	StringInfoData query;

	initStringInfo(&query);
	appendStringInfoString(&query, "SET log_parameter_max_length_on_error = 0");
	if (superuser != NULL && strcmp(superuser, "on") == 0)
	{
		appendStringInfoString(&query, "; SET log_parameter_max_length = 0; SET pgaudit.log_parameter = off");
		if (PQserverVersion(conn) >= 160000)
			appendStringInfoString(&query, "; SET auto_explain.log_parameter_max_length = 0");
	}
	if (PQsendQuery(conn, query.data))
		(void) mtm_remote_answer(conn, error);
	else
		*error = one_line(PQerrorMessage(conn));
	pfree(query.data);
}

PGconn *
mtm_remote_connect(const char *conninfo, int timeout_s, char **error)
{
	uint64		deadline_ms = mtm_lease_clock_ms() + timeout_s * 1000;
	MtmConnect *c = palloc(sizeof(MtmConnect));
	MtmConnectState state = MTM_CONNECT_GOES_ON;
	PGconn	   *conn;

	*error = NULL;
	if (strlen(conninfo) >= MTM_CONNINFO_MAX)
	{
		*error = psprintf("the connection string is longer than %d bytes", MTM_CONNINFO_MAX - 1);
		return NULL;
	}
	mtm_connect_start(c, conninfo, "multimaster", true, mtm_lease_clock_ms());
	PG_TRY();
	{
		bool		ready = false;

		for (;;)
		{
			state = mtm_connect_poll(c, ready, mtm_lease_clock_ms());
			if (state != MTM_CONNECT_GOES_ON || mtm_lease_clock_ms() >= deadline_ms)
				break;
			ready = wait_for_connect(c, deadline_ms);
		}
	}
	PG_CATCH();
	{
		mtm_connect_end(c);
		PG_RE_THROW();
	}
	PG_END_TRY();
	if (state == MTM_CONNECT_GOES_ON)
	{
		*error = psprintf("%s%sno answer within %d s", c->error, c->error[0] ? "; " : "", timeout_s);
		mtm_connect_end(c);
	}
	else if (state == MTM_CONNECT_FAILED)
		*error = pstrdup(c->error);
	conn = state == MTM_CONNECT_DONE ? c->conn : NULL;
	pfree(c);
	if (conn == NULL)
		return NULL;
	PG_TRY();
	{
		keep_parameters_out_of_log(conn, error);
	}
	PG_CATCH();
	{
		PQfinish(conn);
		PG_RE_THROW();
	}
	PG_END_TRY();
	if (*error != NULL)
	{
		PQfinish(conn);
		return NULL;
	}
	return conn;
}

/* libpq would wait by itself while the other side does not read, and heed no cancel */
static bool
flush(PGconn *conn)
{
	int			left;

	while ((left = PQflush(conn)) > 0)
	{
		(void) WaitLatchOrSocket(MyLatch, WL_LATCH_SET | WL_SOCKET_READABLE | WL_SOCKET_WRITEABLE | WL_EXIT_ON_PM_DEATH,
								 PQsocket(conn), -1L, PG_WAIT_EXTENSION);
		ResetLatch(MyLatch);
		CHECK_FOR_INTERRUPTS();
		if (!PQconsumeInput(conn))
			return false;
	}
	return left == 0;
}

void
mtm_remote_send(PGconn *conn, const char *query, int n_params, const char *const *params, const int *lengths,
				const int *formats, char **error)
{
	*error = NULL;
	if (PQsetnonblocking(conn, 1) != 0 || !PQsendQueryParams(conn, query, n_params, NULL, params, lengths, formats, 0) ||
		!flush(conn) || PQsetnonblocking(conn, 0) != 0)
		*error = one_line(PQerrorMessage(conn));
}

static bool
is_idle_standby(const PGconn *conn)
{
	const char *standby = PQparameterStatus(conn, "in_hot_standby");

	return standby != NULL && strcmp(standby, "on") == 0 && PQtransactionStatus(conn) == PQTRANS_IDLE;
}

char *
mtm_remote_query(PGconn *conn, const char *query, int n_params,
				 const char *const *params, char **error)
{
	for (int attempt = 1;; attempt++)
	{
		bool		rolled_back;
		char	   *answer;

		if (!PQsendQueryParams(conn, query, n_params, NULL, params, NULL, NULL, 0))
		{
			*error = one_line(PQerrorMessage(conn));
			return NULL;
		}
		answer = read_answer(conn, error, &rolled_back);
		if (!rolled_back || !is_idle_standby(conn) || attempt == STANDBY_ATTEMPTS)
			return answer;
	}
}

char *
mtm_remote_ask(PGconn *conn, const char *who, const char *query, int n_params,
			   const char *const *params)
{
	char	   *error;
	char	   *answer = mtm_remote_query(conn, query, n_params, params, &error);

	if (error)
		ereport(ERROR,
				(errcode(ERRCODE_CONNECTION_EXCEPTION),
				 errmsg("%s: %s", who, error)));
	return answer;
}

void
mtm_remote_pause_ms(long ms)
{
	mtm_nap(ms);
	CHECK_FOR_INTERRUPTS();
}

TimestampTz
mtm_remote_deadline_in(int seconds)
{
	return TimestampTzPlusMilliseconds(mtm_steady_time(), seconds * INT64CONST(1000));
}
