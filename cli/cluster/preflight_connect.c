/*-------------------------------------------------------------------------
 *
 * preflight_connect.c
 *		Connects to the servers that will form a cluster, and works out how they reach each other.
 *
 * When run as root, the command makes Unix socket connections as the server's OS user, like "sudo -u
 * postgres psql".  On a new Debian server, that is the only way to log in as a superuser.
 *
 */
#include "cluster_create.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "../base/process.h"
#include "../base/text.h"
#include "../server/connection.h"
#include "../server/conninfo.h"
#include "../standby/standby.h"

#define CONNECT_MS		10000
#define LOOPBACK		"127.0.0.1"

static const char *
host_given(const struct member *m)
{
	const char *host = conninfo_option(m->given, "host");

	return host != NULL ? host : getenv("PGHOST");
}

static bool
is_socket(const struct member *m)
{
	const char *host = host_given(m);

	return conninfo_option(m->given, "hostaddr") == NULL && getenv("PGHOSTADDR") == NULL &&
		(host == NULL || host[0] == '/' || host[0] == '@' || host[0] == '\0');
}

/* Connects with the effective UID of the server's OS user, which peer authentication then sees */
static PGconn *
open_as_server_user(const struct member *m, const char *conninfo, const char **error)
{
	uid_t		uid;
	PGconn	   *conn;

	if (process_server_user(&uid) != MTM_EXIT_OK || seteuid(uid) != 0)
		return NULL;
	if (conninfo_option(m->given, "user") == NULL && getenv("PGUSER") == NULL)
		conninfo = text_format("%s user=" ROOTS_USER, conninfo);
	conn = connection_open(conninfo, CONNECT_MS, error);
	if (seteuid(0) != 0)
		abort();				/* we cannot continue under the wrong UID */
	return conn;
}

PGconn *
member_open_database(struct member *m, const char *database, const char **error)
{
	const char *conninfo = text_format("%s dbname=%s", m->given, conninfo_value(database));
	PGconn	   *conn = NULL;

	*error = NULL;
	if (m->password != NULL)
		conninfo = text_format("%s password=%s", conninfo, conninfo_value(m->password));
	if (geteuid() == 0 && is_socket(m))
		conn = open_as_server_user(m, conninfo, error);
	if (conn == NULL && (*error == NULL || connection_wanted_password()))
		conn = open_asking(conninfo, CONNECT_MS, error);
	if (conn != NULL && PQconnectionUsedPassword(conn))
		m->password = text_copy(PQpass(conn));
	return conn;
}

bool
member_connect(const struct creation *c, struct member *m, const char **error)
{
	const char *database = server_database(c, m);

	/*
	 * Try "postgres" first, because the cluster's database may not exist yet.  Fall back to the latter
	 * in case we are not allowed to connect to "postgres".
	 */
	m->s.conn = member_open_database(m, "postgres", error);
	if (m->s.conn == NULL && !connection_wanted_password())
		m->s.conn = member_open_database(m, database, error);
	if (m->s.conn == NULL)
		return false;
	PQsetNoticeReceiver(m->s.conn, ignore_notice, NULL);
	m->db_exists = server_value(&m->s, text_format("SELECT 1 FROM pg_database WHERE datname = %s",
												   server_literal(&m->s, database))) != NULL;
	if (!m->db_exists)
		return true;
	m->db = member_open_database(m, database, error);
	if (m->db == NULL)
	{
		member_disconnect(m);
		return false;
	}
	PQsetNoticeReceiver(m->db, ignore_notice, NULL);
	return true;
}

void
member_disconnect(struct member *m)
{
	PQfinish(m->db);
	PQfinish(m->s.conn);
	m->db = m->s.conn = NULL;
}

bool
is_nodes_role(const struct creation *c, const struct member *m)
{
	return m->s.conn != NULL && strcmp(PQuser(m->s.conn), c->role) == 0;
}

/* ---- how the other members reach a server ---- */

static bool
is_loopback(const char *host)
{
	return strcmp(host, "localhost") == 0 || strncmp(host, "127.", 4) == 0 || strcmp(host, "::1") == 0;
}

bool
member_is_local_only(const struct member *m)
{
	return is_socket(m) || is_loopback(m->host);
}

void
member_locate(struct member *m)
{
	struct addrinfo hints = {.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM};
	struct addrinfo *list = NULL;

	m->port = text_copy(PQport(m->s.conn));
	m->host = is_socket(m) ? LOOPBACK : text_copy(PQhost(m->s.conn));
	m->our_address = server_value(&m->s, "SELECT host(inet_client_addr())");
	m->naddresses = 0;
	if (getaddrinfo(conninfo_option(m->given, "hostaddr") ? conninfo_option(m->given, "hostaddr") : m->host,
					NULL, &hints, &list) != 0)
		return;
	for (struct addrinfo *a = list; a != NULL && m->naddresses < MAX_ADDRESSES; a = a->ai_next)
	{
		char		text[INET6_ADDRSTRLEN];

		if (getnameinfo(a->ai_addr, a->ai_addrlen, text, sizeof(text), NULL, 0, NI_NUMERICHOST) == 0 &&
			strchr(text, '%') == NULL)
			m->address[m->naddresses++] = text_copy(text);
	}
	freeaddrinfo(list);
}

/*
 * Returns an option of the administrator's connection string.  If it is not given there and that
 * connection requires TLS, the environment variable supplies the value.
 */
static const char *
option_in_effect(const struct member *m, const char *keyword, const char *variable)
{
	const char *value = conninfo_option(m->given, keyword);

	return value == NULL && variable != NULL && member_wants_tls(m) ? getenv(variable) : value;
}

/*
 * Builds the connection string with which the other members connect to m.  From the administrator's
 * string, it keeps the address and the options for encryption and for verifying the server's identity.
 */
const char *
member_conninfo(const struct creation *c, const struct member *m, const char *password)
{
	static const char *const kept[][2] = {
		{"hostaddr", NULL}, {"sslmode", "PGSSLMODE"}, {"sslrootcert", "PGSSLROOTCERT"}, {"sslcrl", "PGSSLCRL"},
		{"sslcrldir", "PGSSLCRLDIR"}, {"gssencmode", "PGGSSENCMODE"}
	};
	const char *s = text_format("host=%s port=%s dbname=%s user=%s", conninfo_value(m->host), m->port,
								conninfo_value(server_database(c, m)), conninfo_value(c->role));

	for (size_t i = 0; i < sizeof(kept) / sizeof(kept[0]); i++)
	{
		const char *value = option_in_effect(m, kept[i][0], kept[i][1]);

		if (value != NULL)
			s = text_format("%s %s=%s", s, kept[i][0], conninfo_value(value));
	}
	if (c->former_link != NULL)
		s = conninfo_omit(text_format("%s %s", s, c->former_link), (const char *const[]) {NULL});
	return password == NULL || c->keeps_role ? s : text_format("%s password=%s", s, conninfo_value(password));
}

const char *
server_database(const struct creation *c, const struct member *m)
{
	const char *own = m->referee ? conninfo_option(m->given, "dbname") : NULL;

	return own != NULL ? own : m->referee ? "postgres" : c->database;
}

/* ---- pg_hba.conf ---- */

/*
 * Stores in sources[] the addresses from which m may connect to the server "to", and returns their
 * number.
 *
 * Normally these are the addresses of m's host name.  But a machine may resolve its own name to
 * 127.0.1.1, as with Debian's /etc/hosts.  If m runs on this machine, we therefore add the address from
 * which "to" sees our own connection.
 */
int
member_sources(const struct member *m, const struct member *to, const char **sources)
{
	bool		loopback = false;
	int			n = 0;

	for (int a = 0; a < m->naddresses; a++)
	{
		sources[n++] = m->address[a];
		loopback = loopback || strncmp(m->address[a], "127.", 4) == 0;
	}
	if (loopback)
		sources[n++] = LOOPBACK;
	if (m->here && to->our_address != NULL)
		sources[n++] = to->our_address;
	return n;
}

bool
member_wants_tls(const struct member *m)
{
	const char *mode = conninfo_option(m->given, "sslmode");

	return sslmode_requires_tls(mode != NULL || is_socket(m) ? mode : getenv("PGSSLMODE"));
}

static const char *
login_line(const struct creation *c, const struct member *m, const char *network)
{
	/* Allow all databases on a node: more can be replicated at any time, and the role is a superuser anyway. */
	const char *database = m->referee ? text_format("\"%s\"", text_double_quotes(server_database(c, m), '"')) : "all";

	return text_format("%s  %s  \"%s\"  %s  scram-sha-256\n", member_wants_tls(m) ? "hostssl" : "host   ",
					   database, text_double_quotes(c->role, '"'), network);
}

const char *
login_lines(const struct creation *c, const struct member *m)
{
	const char *lines = c->nodes_from ? login_line(c, m, c->nodes_from) : "";

	for (int i = 0; i < c->n; i++)
	{
		const char *sources[MAX_SOURCES];
		int			n = member_sources(&c->member[i], m, sources);

		for (int a = 0; a < n; a++)
		{
			const char *line = login_line(c, m, text_format("%s/%s", sources[a],
															strchr(sources[a], ':') != NULL ? "128" : "32"));

			if (strstr(lines, line) == NULL)
				lines = text_format("%s%s", lines, line);
		}
	}
	return lines;
}
