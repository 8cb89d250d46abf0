/*-------------------------------------------------------------------------
 *
 * peer_connect.c
 *		Connecting to another server without waiting, address by address.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "libpq-fe.h"
#include "storage/latch.h"

#include "node_session.h"
#include "peer_connect.h"

/* how often it is seen whether the host name has been looked up */
#define LOOKUP_POLL_MS		10
/*
 * Until the other machine takes the connection, which needs none of its
 * processes.  TCP would repeat its own request only after 1, 3, 7 s: a node
 * whose network is back need not wait for that.
 */
#define ANSWER_LIMIT_MS		1000
#define CONNECT_LIMIT_MS	3000

/*
 * libpq tells the SQLSTATE of a refused connection only in a verbose message: "FATAL:  53300: text", with a last line
 * for the source location.  This copies a message without these two, and returns the last SQLSTATE, or 0.
 */
static int
copy_message(const char *from, char *message, size_t size)
{
	int			sqlstate = 0;
	size_t		n = 0;

	for (; *from && n + 1 < size; from++)
	{
		if (n >= 3 && strncmp(from - 3, ":  ", 3) == 0 && strspn(from, "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ") == 5 &&
			strncmp(from + 5, ": ", 2) == 0)
		{
			sqlstate = MAKE_SQLSTATE(from[0], from[1], from[2], from[3], from[4]);
			from += 6;
		}
		else if (strncmp(from, "\nLOCATION:", strlen("\nLOCATION:")) == 0)
			from += strcspn(from + 1, "\n");
		/* libpq begins the line after a newline with a tab, where it is one message */
		else if (*from == '\n' && from[1] != '\0')
			message[n++] = ' ';
		else if (*from != '\n' && *from != '\t')
			message[n++] = *from;
	}
	message[n] = '\0';
	return sqlstate;
}

void
mtm_connect_message(const PGconn *conn, char *message, size_t size)
{
	(void) copy_message(PQerrorMessage(conn), message, size);
}

static void
add_error(MtmConnect *c, const char *why)
{
	if (c->error[0] != '\0')
		strlcat(c->error, "; ", sizeof(c->error));
	strlcat(c->error, why, sizeof(c->error));
}

/* With one address in the place of all that the connection string names */
static PGconn *
start_libpq(const MtmConnect *c, const MtmAddress *address)
{
	PQconninfoOption *options = PQconninfoParse(c->conninfo, NULL);
	const char *timeout = mtm_conninfo_value(options, "tcp_user_timeout");
	char		borrowing[MTM_CONNINFO_MAX + sizeof(MTM_BORROW_OPTION)];

	/* by this name a node lets us in that is not online */
	const char *overrides[] = {"replication", "database", "options", borrowing,
		"application_name", c->name, "tcp_user_timeout", timeout[0] ? timeout : "5000",
	NameStr(c->dbname)[0] != '\0' ? "dbname" : NULL, NameStr(c->dbname), NULL};
	PGconn	   *conn;

	snprintf(borrowing, sizeof(borrowing), "%s" MTM_BORROW_OPTION, mtm_conninfo_value(options, "options"));
	/* the first two pairs ask for a WAL sender slot */
	conn = mtm_address_connect(options, address, c->borrows ? overrides : overrides + 4);
	(void) PQsetErrorVerbosity(conn, PQERRORS_VERBOSE);
	PQconninfoFree(options);
	return conn;
}

/* connect_timeout can allow more time, for slow authentication */
static uint64
login_limit_ms(const MtmConnect *c)
{
	PQconninfoOption *options = PQconninfo(c->conn);
	int64		seconds = atoi(mtm_conninfo_value(options, "connect_timeout"));

	PQconninfoFree(options);
	return Max(seconds * 1000, CONNECT_LIMIT_MS);
}

static void
set_due(MtmConnect *c)
{
	const bool	answers = PQstatus(c->conn) != CONNECTION_STARTED;
	const bool	last = c->at == c->addresses.n - 1 && (answers || !c->unresolved);

	c->due_ms = c->patient && last ? PG_UINT64_MAX : c->since_ms + (answers ? login_limit_ms(c) : ANSWER_LIMIT_MS);
}

/* From the address at which it is on: the first to which an attempt can begin */
static MtmConnectState
try_addresses(MtmConnect *c, uint64 now_ms)
{
	char		why[256];

	for (; c->at < c->addresses.n; c->at++)
	{
		c->conn = start_libpq(c, &c->addresses.list[c->at]);
		if (c->conn != NULL && PQstatus(c->conn) != CONNECTION_BAD)
		{
			c->since_ms = now_ms;
			c->events = WL_SOCKET_WRITEABLE;
			set_due(c);
			return MTM_CONNECT_GOES_ON;
		}
		if (c->conn == NULL)
			strlcpy(why, "out of memory", sizeof(why));
		else
			mtm_connect_message(c->conn, why, sizeof(why));
		add_error(c, why);
		PQfinish(c->conn);
		c->conn = NULL;
		c->borrows = false;
	}
	if (!c->unresolved || c->answered)
		return MTM_CONNECT_FAILED;
	c->unresolved = false;
	c->at = 0;
	c->due_ms = now_ms;
	c->lookup = mtm_lookup_start(c->conninfo);
	return MTM_CONNECT_GOES_ON;
}

static MtmConnectState
try_next(MtmConnect *c, const char *why, int sqlstate, uint64 now_ms)
{
	add_error(c, why);
	PQfinish(c->conn);
	c->conn = NULL;
	c->events = 0;
	if (!c->borrows && sqlstate != 0)
		c->refusal = sqlstate;
	c->borrows = !c->borrows && sqlstate == ERRCODE_TOO_MANY_CONNECTIONS;
	if (!c->borrows)
		c->at++;
	return try_addresses(c, now_ms);
}

static void
reset(MtmConnect *c, const char *conninfo, const char *name, bool patient, uint64 now_ms)
{
	memset(c, 0, sizeof(*c));
	strlcpy(c->conninfo, conninfo, sizeof(c->conninfo));
	strlcpy(c->name, name, sizeof(c->name));
	c->patient = patient;
	c->since_ms = now_ms;
	c->due_ms = now_ms;
}

void
mtm_connect_start(MtmConnect *c, const char *conninfo, const char *name, bool patient, uint64 now_ms)
{
	reset(c, conninfo, name, patient, now_ms);
	c->lookup = mtm_lookup_start(c->conninfo);
}

void
mtm_connect_start_at(MtmConnect *c, const char *conninfo, const char *name, const MtmAddress *address, uint64 now_ms)
{
	reset(c, conninfo, name, true, now_ms);
	c->unresolved = true;
	c->addresses.list[c->addresses.n++] = *address;
}

static MtmConnectState
see_lookup(MtmConnect *c, uint64 now_ms)
{
	if (c->lookup == NULL)
	{
		add_error(c, "could not look up the addresses: no memory, or no thread for it");
		return MTM_CONNECT_FAILED;
	}
	if (!mtm_lookup_finished(c->lookup, &c->addresses))
	{
		/* as long as it takes: another one would take as long */
		c->due_ms = now_ms + LOOKUP_POLL_MS;
		return MTM_CONNECT_GOES_ON;
	}
	c->lookup = NULL;
	if (c->addresses.n == 0)
	{
		add_error(c, c->addresses.error);
		return MTM_CONNECT_FAILED;
	}
	return try_addresses(c, now_ms);
}

MtmConnectState
mtm_connect_poll(MtmConnect *c, bool ready, uint64 now_ms)
{
	char		why[512];
	ConnStatusType before;
	int			sqlstate;

	if (c->conn == NULL)
		return c->unresolved ? try_addresses(c, now_ms) : see_lookup(c, now_ms);
	if (!ready)
	{
		const MtmAddress *address = &c->addresses.list[c->at];

		if (now_ms <= c->due_ms)
			return MTM_CONNECT_GOES_ON;
		snprintf(why, sizeof(why), "connection to server at \"%s\" timed out",
				 address->hostaddr[0] ? address->hostaddr : address->host);
		return try_next(c, why, 0, now_ms);
	}
	before = PQstatus(c->conn);
	switch (PQconnectPoll(c->conn))
	{
		case PGRES_POLLING_READING:
			c->events = WL_SOCKET_READABLE;
			set_due(c);
			return MTM_CONNECT_GOES_ON;
		case PGRES_POLLING_WRITING:
			c->events = WL_SOCKET_WRITEABLE;
			set_due(c);
			return MTM_CONNECT_GOES_ON;
		case PGRES_POLLING_OK:
			(void) PQsetErrorVerbosity(c->conn, PQERRORS_DEFAULT);
			return MTM_CONNECT_DONE;
		default:
			/* it has our startup packet, and said no */
			if (before == CONNECTION_AWAITING_RESPONSE || before == CONNECTION_AUTH_OK)
				c->answered = true;
			sqlstate = copy_message(PQerrorMessage(c->conn), why, sizeof(why));
			return try_next(c, why, sqlstate, now_ms);
	}
}

void
mtm_connect_end(MtmConnect *c)
{
	if (c->lookup != NULL)
		mtm_lookup_abandon(c->lookup);
	c->lookup = NULL;
	if (c->conn != NULL)
		PQfinish(c->conn);
	c->conn = NULL;
}
