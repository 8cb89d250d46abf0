/*-------------------------------------------------------------------------
 *
 * connection.c
 *		libpq with a deadline on everything.
 *
 *-------------------------------------------------------------------------
 */
#include "connection.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <errno.h>
#include <libpq-events.h>
#include <netinet/in.h>
#include <poll.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "../../ext/multimaster/src/base/peer/host_list.h"
#include "../base/clock.h"
#include "../base/process.h"
#include "../base/text.h"

#define RETRY_PAUSE_MS	20
#define WAIT_PAUSE_MS	50
#define WAIT_ANSWER_MS	10000	/* the least time for an answer in connection_wait() */

/* false: the deadline passed, or we were interrupted */
static bool
wait_socket(const PGconn *conn, short events, int64_t deadline)
{
	struct pollfd fd = {.fd = PQsocket(conn), .events = events};

	for (;;)
	{
		int64_t		left = deadline - clock_ms();
		int			n;

		if (left <= 0)
			return false;
		n = poll(&fd, 1, (int) left);
		if (n > 0)
			return true;
		if (n < 0 && (errno != EINTR || process_interrupted))
			return false;
	}
}

/* Line breaks and runs of blanks become one blank */
static const char *
one_line(const char *message)
{
	char	   *s = text_copy(message);
	char	   *out = s;

	for (const char *p = s; *p != '\0'; p++)
	{
		if (!isspace((unsigned char) *p))
			*out++ = *p;
		else if (out > s && out[-1] != ' ')
			*out++ = ' ';
	}
	if (out > s && out[-1] == ' ')
		out--;
	*out = '\0';
	return s;
}

static bool wanted_password = false;
static bool reached_server = false;
static bool query_failed = false;

bool
connection_wanted_password(void)
{
	return wanted_password;
}

bool
connection_reached_server(void)
{
	return reached_server;
}

bool
connection_query_failed(void)
{
	return query_failed;
}

/* Until it stands or has failed; false: it did not answer by then */
static bool
finish_connecting(PGconn *conn, int64_t deadline)
{
	PostgresPollingStatusType state = PGRES_POLLING_WRITING;

	while (PQstatus(conn) != CONNECTION_BAD && state != PGRES_POLLING_OK &&
		   state != PGRES_POLLING_FAILED)
	{
		if (!wait_socket(conn, state == PGRES_POLLING_READING ? POLLIN : POLLOUT, deadline))
			return false;
		state = PQconnectPoll(conn);
		reached_server |= PQstatus(conn) == CONNECTION_AWAITING_RESPONSE;
	}
	return true;
}

/* Each address has an equal share of the time that is left; not more than this, but for the last */
#define ADDRESS_MS		3000

/*
 * One address after the other, where conn was begun for several.  NULL: conn shall
 * go its own way, which tells best why none of the servers wants us.
 */
static PGconn *
try_addresses(PGconn *conn, int64_t deadline)
{
	/* PQconninfo() has already applied the service file, whose host list must not come back. */
	static const char *const overrides[] = {"service", "", NULL};
	PQconninfoOption *options = PQconninfo(conn);
	MtmAddresses addresses;
	int			n = 0;
	PGconn	   *found = NULL;
	bool		silent = false;

	/* With prefer-standby, libpq must see all hosts before it can choose one. */
	if (strcmp(mtm_conninfo_value(options, "target_session_attrs"), "prefer-standby") != 0 &&
		mtm_host_list_expand(options, true, &addresses) && addresses.n > 1)
		n = addresses.n;
	for (int i = 0; i < n && found == NULL && !process_interrupted; i++)
	{
		int64_t		share = (deadline - clock_ms()) / (n - i);
		PGconn	   *one = mtm_address_connect(options, &addresses.list[i], overrides);

		if (one == NULL)
			break;
		if (i < n - 1 && share > ADDRESS_MS)
			share = ADDRESS_MS;
		if (!finish_connecting(one, clock_ms() + share))
			silent = true;
		else if (PQstatus(one) == CONNECTION_OK || (silent && i == n - 1) ||
				 PQconnectionNeedsPassword(one) || PQconnectionUsedPassword(one))
		{
			/* what a server says about the login holds for all, as in libpq */
			found = one;
			break;
		}
		PQfinish(one);
	}
	PQconninfoFree(options);
	return found;
}

/* *refused_role is set if a server on a Unix socket has refused the login without asking for a password */
static PGconn *
log_in(const char *conninfo, const char *default_user, int timeout_ms, const char **error, const char **refused_role)
{
	/* by this name a node lets us in that is not online */
	const char *keywords[] = {"user", "dbname", "application_name", NULL};
	const char *values[] = {default_user, conninfo ? conninfo : "", "mtm", NULL};
	int64_t		deadline = clock_ms() + timeout_ms;
	PGconn	   *conn = PQconnectStartParams(keywords, values, 1);
	PGconn	   *found;

	reached_server = false;
	if (conn == NULL)
	{
		*error = "out of memory";
		return NULL;
	}
	found = PQstatus(conn) == CONNECTION_BAD ? NULL : try_addresses(conn, deadline);
	if (found != NULL)
	{
		PQfinish(conn);
		conn = found;
	}
	else if (!finish_connecting(conn, deadline))
	{
		*error = process_interrupted ? "interrupted" :
			text_format("no answer within %.1f s", timeout_ms / 1000.0);
		reached_server = false;
		PQfinish(conn);
		return NULL;
	}
	wanted_password = PQstatus(conn) != CONNECTION_OK &&
		(PQconnectionNeedsPassword(conn) || PQconnectionUsedPassword(conn));
	if (PQstatus(conn) != CONNECTION_OK)
	{
		if (reached_server && !wanted_password && (PQhost(conn)[0] == '/' || PQhost(conn)[0] == '@'))
			*refused_role = text_copy(PQuser(conn));
		*error = one_line(PQerrorMessage(conn));
		PQfinish(conn);
		return NULL;
	}
	return conn;
}

/*
 * Peer authentication, Debian's default, admits the server's user but not root.  So root tries once more as that
 * user, like "sudo -u postgres psql".  The server learns our effective user ID at the time of connect().
 */
PGconn *
connection_open_bare(const char *conninfo, int timeout_ms, const char **error)
{
	const int64_t deadline = clock_ms() + timeout_ms;
	const char *role = NULL;
	PGconn	   *conn = log_in(conninfo, NULL, timeout_ms, error, &role);
	const struct passwd *pw = role != NULL && geteuid() == 0 ? getpwnam(ROOTS_USER) : NULL;
	const char *second_error = NULL;
	int			death_signal = 0;

	/* A change of the user ID clears the signal that ends a worker with its parent. */
	if (pw == NULL || prctl(PR_GET_PDEATHSIG, &death_signal) != 0 || seteuid(pw->pw_uid) != 0)
		return conn;
	conn = log_in(conninfo, strcmp(role, "root") == 0 ? ROOTS_USER : NULL, (int) MAX(deadline - clock_ms(), 1), &second_error, &role);
	if (seteuid(0) != 0 || prctl(PR_SET_PDEATHSIG, death_signal) != 0)
		abort();
	/* That user may be unable to read root's service file, or to reach the socket. */
	if (conn == NULL && reached_server)
		*error = second_error;
	reached_server = true;
	return conn;
}

/* The last result of what was sent */
static PGresult *
last_result(PGconn *conn, int timeout_ms)
{
	int64_t		deadline = clock_ms() + timeout_ms;
	PGresult   *last = NULL;
	PGresult   *next;

	for (;;)
	{
		while (PQisBusy(conn))
		{
			if (!wait_socket(conn, POLLIN, deadline) || !PQconsumeInput(conn))
			{
				PQclear(last);
				return PQmakeEmptyPGresult(conn, PGRES_FATAL_ERROR);
			}
		}
		next = PQgetResult(conn);
		if (next == NULL)
			return last ? last : PQmakeEmptyPGresult(conn, PGRES_FATAL_ERROR);
		PQclear(last);
		last = next;
	}
}

/*
 * We are often a superuser, and a database's owner decides what a name means in its search_path.
 * No query of ours is worth compiling, but some look so.  Our sessions are idle during long copies.
 * A standby refuses every query at SERIALIZABLE.  local: for this transaction only.
 */
#define OWN_SETTINGS(local) \
	"SELECT pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', " local "), pg_catalog.set_config('jit', 'off', " local ")," \
	" pg_catalog.set_config('default_transaction_isolation', 'read committed', " local ")," \
	" pg_catalog.set_config('IntervalStyle', 'postgres', " local ")," \
	" CASE WHEN pg_catalog.current_setting('idle_session_timeout', true) IS NOT NULL" \
	" THEN pg_catalog.set_config('idle_session_timeout', '0', " local ") END"

/* Marks a connection to a pool: other clients get its sessions, so no setting may stay there */
static int
pooled(PGEventId event, void *info, void *arg)
{
	(void) event;
	(void) info;
	(void) arg;
	return 1;
}

PGconn *
connection_open(const char *conninfo, int timeout_ms, const char **error)
{
	int64_t		deadline = clock_ms() + timeout_ms;
	PGconn	   *conn = connection_open_bare(conninfo, timeout_ms, error);
	PGresult   *result;

	if (conn == NULL)
		return NULL;
	/* a pool tells a number of its own */
	result = connection_command(conn, text_format("SET TRANSACTION ISOLATION LEVEL READ COMMITTED; " OWN_SETTINGS("false")
												  " WHERE pg_catalog.pg_backend_pid() OPERATOR(pg_catalog.=) %d", PQbackendPID(conn)),
								(int) (deadline - clock_ms()));
	if (PQresultStatus(result) != PGRES_TUPLES_OK ||
		(PQntuples(result) == 0 && !(PQregisterEventProc(conn, pooled, "pooled", NULL) && PQsetInstanceData(conn, pooled, conn))))
	{
		*error = result_error(result, conn);
		PQfinish(conn);
		conn = NULL;
	}
	PQclear(result);
	return conn;
}

/* In one transaction with the settings */
static PGresult *
query_pooled(PGconn *conn, const char *sql, int nparams, const char *const *params, int format, int timeout_ms)
{
	int64_t		deadline = clock_ms() + timeout_ms;
	PGresult   *answer = NULL;

	if (!PQenterPipelineMode(conn) || !PQsendQueryParams(conn, OWN_SETTINGS("true"), 0, NULL, NULL, NULL, NULL, 0) ||
		!PQsendQueryParams(conn, sql, nparams, NULL, params, NULL, NULL, format) || !PQpipelineSync(conn))
		return PQmakeEmptyPGresult(conn, PGRES_FATAL_ERROR);
	for (;;)
	{
		PGresult   *next = last_result(conn, (int) (deadline - clock_ms()));
		bool		synced = PQresultStatus(next) == PGRES_PIPELINE_SYNC;
		bool		lost = PQresultStatus(next) == PGRES_FATAL_ERROR && PQresultErrorField(next, PG_DIAG_SQLSTATE) == NULL;

		/* the first error, or else the last result */
		if (synced || (answer != NULL && PQresultStatus(answer) == PGRES_FATAL_ERROR))
			PQclear(next);
		else
		{
			PQclear(answer);
			answer = next;
		}
		if (synced)
			(void) PQexitPipelineMode(conn);
		if (synced || lost)
			return answer;
	}
}

static PGresult *
query(PGconn *conn, const char *sql, int nparams, const char *const *params, int format, int timeout_ms)
{
	/* these look up no function or operator, and want a transaction of their own */
	bool		alone = strncmp(sql, "ALTER SYSTEM ", 13) == 0 || strncmp(sql, "CREATE DATABASE ", 16) == 0;

	if (PQinstanceData(conn, pooled) != NULL && !alone)
		return query_pooled(conn, sql, nparams, params, format, timeout_ms);
	if (!PQsendQueryParams(conn, sql, nparams, NULL, params, NULL, NULL, format))
		return PQmakeEmptyPGresult(conn, PGRES_FATAL_ERROR);
	return last_result(conn, timeout_ms);
}

/* Marks a connection whose queries are meant for another node.  Its data is that node's ID as a string. */
static int
relayed(PGEventId event, void *info, void *arg)
{
	(void) arg;
	if (event == PGEVT_CONNDESTROY)
		free(PQinstanceData(((PGEventConnDestroy *) info)->conn, relayed));
	return 1;
}

bool
connection_leads_to(PGconn *conn, int node, int timeout_ms)
{
	const char *answer = connection_value(conn, "SELECT mtm.my_node_id()", 0, timeout_ms);

	return answer != NULL && atoi(answer) == node;
}

bool
connection_relay_to(PGconn *conn, int node, int timeout_ms)
{
	if (PQinstanceData(conn, pooled) == NULL && connection_leads_to(conn, node, timeout_ms))
		return true;
	return connection_value(conn, "SELECT 1 WHERE current_setting('is_superuser')::bool", 0, timeout_ms) != NULL &&
		PQregisterEventProc(conn, relayed, "relayed", NULL) && PQsetInstanceData(conn, relayed, strdup(text_format("%d", node))) &&
		connection_leads_to(conn, node, timeout_ms);
}

/* Gives the other node's session the settings that were made in ours.  Our server converts the encoding. */
#define RELAY_SETUP \
	"(SELECT concat(string_agg(format('SELECT set_config(%L, %L, false) WHERE current_setting(%1$L, true) IS NOT NULL;'," \
	" name, setting), ''), 'SELECT') FROM pg_settings WHERE source = 'session' AND name !~ '^(client_encoding|transaction_)')"

/* Returns the query that passes sql on, with its parameters in *all */
static const char *
relay_query(PGconn *conn, const char *sql, int nparams, const char *const *params, int timeout_s, struct text_list *all)
{
	const char *array = "";

	text_list_add(all, sql);
	for (int i = 0; i < nparams; i++)
	{
		text_list_add(all, params[i]);
		array = text_format("%s%s$%d", array, i > 0 ? ", " : "", all->n);
	}
	return text_format("SELECT row_number < 0, value FROM mtm.relay_query(%s, %d, $1, ARRAY[%s]::text[], %s)",
					   (const char *) PQinstanceData(conn, relayed), timeout_s, array, RELAY_SETUP);
}

/* If the connection is relayed, rebuilds the other node's result from the list of its fields */
static PGresult *
unpack(PGconn *conn, PGresult *fields)
{
	PGresAttDesc *columns;
	PGresult   *result;
	int			n = 0;
	bool		ok;

	if (PQinstanceData(conn, relayed) == NULL || PQresultStatus(fields) != PGRES_TUPLES_OK)
		return fields;

	columns = text_alloc(((size_t) PQntuples(fields) + 1) * sizeof(PGresAttDesc));
	for (; n < PQntuples(fields) && PQgetvalue(fields, n, 0)[0] == 't'; n++)
		columns[n].name = PQgetvalue(fields, n, 1);
	result = PQmakeEmptyPGresult(conn, n > 0 ? PGRES_TUPLES_OK : PGRES_COMMAND_OK);
	ok = PQsetResultAttrs(result, n, columns);
	for (int i = n; ok && n > 0 && i < PQntuples(fields); i++)
		ok = PQsetvalue(result, i / n - 1, i % n, PQgetisnull(fields, i, 1) ? NULL : PQgetvalue(fields, i, 1), PQgetlength(fields, i, 1));
	PQclear(fields);
	if (ok)
		return result;
	PQclear(result);
	return PQmakeEmptyPGresult(conn, PGRES_FATAL_ERROR);
}

PGresult *
connection_query(PGconn *conn, const char *sql, int nparams, const char *const *params,
				 int timeout_ms)
{
	struct text_list all = {0};
	PGresult   *result;

	if (PQinstanceData(conn, relayed) == NULL)
		result = query(conn, sql, nparams, params, 0, timeout_ms);
	else
	{
		sql = relay_query(conn, sql, nparams, params, timeout_ms / 1000 + 1, &all);
		result = unpack(conn, query(conn, sql, all.n, all.item, 0, timeout_ms));
	}
	query_failed = PQresultStatus(result) != PGRES_TUPLES_OK && PQresultStatus(result) != PGRES_COMMAND_OK;
	return result;
}

bool
connection_send(PGconn *conn, const char *sql)
{
	if (PQinstanceData(conn, relayed) == NULL)
		return PQsendQuery(conn, sql);
	return PQsendQueryParams(conn, relay_query(conn, sql, 0, NULL, 0, &(struct text_list) {0}), 1, NULL, &sql, NULL, NULL, 0);
}

PGresult *
connection_query_binary(PGconn *conn, const char *sql, int nparams, const char *const *params, int timeout_ms)
{
	return query(conn, sql, nparams, params, 1, timeout_ms);
}

PGresult *
connection_result(PGconn *conn, int timeout_ms)
{
	return unpack(conn, last_result(conn, timeout_ms));
}

PGresult *
connection_command(PGconn *conn, const char *sql, int timeout_ms)
{
	if (!PQsendQuery(conn, sql))
		return PQmakeEmptyPGresult(conn, PGRES_FATAL_ERROR);
	return last_result(conn, timeout_ms);
}

PGresult *
connection_retry(PGconn *conn, const char *sql, bool several_statements, int timeout_ms)
{
	const bool	is_own_transaction = PQtransactionStatus(conn) == PQTRANS_IDLE;
	const int64_t deadline = clock_ms() + timeout_ms;

	for (;;)
	{
		/* Each attempt gets the whole timeout, because one that is cut short has an unknown outcome. */
		PGresult   *result = several_statements ? connection_command(conn, sql, timeout_ms) : connection_query(conn, sql, 0, NULL, timeout_ms);
		const char *sqlstate = PQresultErrorField(result, PG_DIAG_SQLSTATE);

		if (sqlstate == NULL || strcmp(sqlstate, "40001") != 0 || !is_own_transaction || PQtransactionStatus(conn) != PQTRANS_IDLE)
			return result;
		sleep_ms(RETRY_PAUSE_MS);
		if (clock_ms() > deadline || process_interrupted)
			return result;
		PQclear(result);
	}
}

const char *
connection_value(PGconn *conn, const char *sql, int column, int timeout_ms)
{
	PGresult   *result = connection_query(conn, sql, 0, NULL, timeout_ms);
	const char *value = NULL;

	if (PQresultStatus(result) == PGRES_TUPLES_OK && PQntuples(result) > 0 &&
		column < PQnfields(result) && !PQgetisnull(result, 0, column))
		value = text_copy(PQgetvalue(result, 0, column));
	PQclear(result);
	return value;
}

/* No statement waits, because a standby's replay might wait for its snapshot.  One that replay cancels is repeated. */
const char *
connection_wait(PGconn *conn, const char *sql, int timeout_ms)
{
	for (const int64_t deadline = clock_ms() + timeout_ms;; sleep_ms(WAIT_PAUSE_MS))
	{
		struct text_block *mark = text_mark();
		PGresult   *result = connection_query(conn, sql, 0, NULL, MAX(timeout_ms, WAIT_ANSWER_MS));
		const char *sqlstate = PQresultErrorField(result, PG_DIAG_SQLSTATE);
		const bool	is_final = query_failed && (sqlstate == NULL || strncmp(sqlstate, "40", 2) != 0);
		const char *reason = query_failed ? result_error(result, conn) :
			PQntuples(result) > 0 && !PQgetisnull(result, 0, 0) ? text_copy(PQgetvalue(result, 0, 0)) : NULL;

		PQclear(result);
		if (reason == NULL || is_final || clock_ms() >= deadline || process_interrupted)
			return reason;
		text_release(mark);
	}
}

int
port_error(int port)
{
	struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons((uint16_t) port),
	.sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	int			one = 1;
	int			fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
	int			failed = 0;

	if (fd < 0)
		return errno;
	setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one));
	if (bind(fd, (const struct sockaddr *) &address, sizeof(address)) != 0 || listen(fd, 1) != 0)
		failed = errno;
	close(fd);
	return failed;
}

const char *
result_error(const PGresult *result, const PGconn *conn)
{
	const char *primary = PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY);
	const char *detail = PQresultErrorField(result, PG_DIAG_MESSAGE_DETAIL);
	const char *help = PQresultErrorField(result, PG_DIAG_MESSAGE_HINT);

	if (primary == NULL)
	{
		if (PQerrorMessage(conn)[0] != '\0')
			return one_line(PQerrorMessage(conn));
		return "no answer in time";
	}
	return one_line(text_format("%s (%s)%s%s%s%s", primary,
								PQresultErrorField(result, PG_DIAG_SQLSTATE),
								detail ? ". " : "", detail ? detail : "",
								help ? " " : "", help ? help : ""));
}

const char *
conninfo_value(const char *value)
{
	char	   *out = text_alloc(strlen(value) * 2 + 3);
	char	   *p = out;

	if (value[0] != '\0' && strpbrk(value, " \t\n'\\") == NULL)
		return text_copy(value);
	*p++ = '\'';
	for (; *value != '\0'; value++)
	{
		if (*value == '\'' || *value == '\\')
			*p++ = '\\';
		*p++ = *value;
	}
	*p++ = '\'';
	return out;
}

const char *
conninfo_option(const char *conninfo, const char *keyword)
{
	PQconninfoOption *options = PQconninfoParse(conninfo, NULL);
	const char *value = NULL;

	for (PQconninfoOption *o = options; o != NULL && o->keyword != NULL; o++)
		if (strcmp(o->keyword, keyword) == 0 && o->val != NULL)
			value = text_copy(o->val);
	PQconninfoFree(options);
	return value;
}

/* With a mark in the place of its passwords, or without them */
static const char *
conninfo_masked(const char *conninfo, const char *mark)
{
	PQconninfoOption *options = PQconninfoParse(conninfo, NULL);
	const char *s = "";
	bool		secret = false;

	if (options == NULL)
		return "(not a connection string)";
	for (PQconninfoOption *o = options; o->keyword != NULL; o++)
	{
		bool		hidden = strstr(o->keyword, "password") != NULL;

		if (o->val == NULL)
			continue;
		secret = secret || hidden;
		if (hidden && mark == NULL)
			continue;
		s = text_format("%s%s%s=%s", s, s[0] ? " " : "", o->keyword, hidden ? mark : conninfo_value(o->val));
	}
	PQconninfoFree(options);
	return secret ? s : text_copy(conninfo);
}

const char *
conninfo_without_password(const char *conninfo)
{
	return conninfo_masked(conninfo, "********");
}

const char *
conninfo_to_show(const char *conninfo)
{
	return conninfo_masked(conninfo, NULL);
}

int
port_listen(int port)
{
	struct sockaddr_in6 any = {.sin6_family = AF_INET6,.sin6_port = htons((uint16_t) port),.sin6_addr = in6addr_any};
	struct sockaddr_in any4 = {.sin_family = AF_INET,.sin_port = htons((uint16_t) port)};
	int			on = 1;
	int			off = 0;
	int			fd = socket(AF_INET6, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);

	if (fd >= 0)
	{
		setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on));
		setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &off, sizeof(off));
		if (bind(fd, (const struct sockaddr *) &any, sizeof(any)) == 0 && listen(fd, SOMAXCONN) == 0)
			return fd;
		close(fd);
	}
	fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (fd < 0)
		return -1;
	setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on));
	if (bind(fd, (const struct sockaddr *) &any4, sizeof(any4)) == 0 && listen(fd, SOMAXCONN) == 0)
		return fd;
	close(fd);
	return -1;
}

void
ignore_notice(void *arg, const PGresult *result)
{
	(void) arg;
	(void) result;
}
