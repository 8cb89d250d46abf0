/*-------------------------------------------------------------------------
 *
 * standby_primary.c
 *		The server that a standby copies: connecting to it, and whether it
 *		can be copied.
 *
 *-------------------------------------------------------------------------
 */
#include "standby.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <termios.h>
#include <unistd.h>

#include "../base/process.h"
#include "../base/text.h"
#include "../server/conf_text.h"
#include "../server/connection.h"
#include "../server/release.h"
#include "../server/conninfo.h"
#include "../server/databases.h"
#include "../server/node_status.h"
#include "../server/server_sql.h"
#include "archive.h"

#define JOIN_TIMEOUT_MS (24 * 3600 * 1000)	/* the server gives up when nothing moves */
#define OLDEST_VERSION_NUM 150000

/* Asks at the terminal, without an echo.  NULL: there is none */
static const char *
ask_password(const char *conninfo)
{
	FILE	   *tty = fopen("/dev/tty", "r+e");
	struct termios shown;
	struct termios hidden;
	char		line[1024];
	bool		got;

	if (tty == NULL)
		return NULL;
	if (tcgetattr(fileno(tty), &shown) != 0)
	{
		fclose(tty);
		return NULL;
	}
	hidden = shown;
	hidden.c_lflag &= ~(tcflag_t) ECHO;
	tcsetattr(fileno(tty), TCSAFLUSH, &hidden);
	fprintf(tty, "Password for \"%s\": ", conninfo_without_password(conninfo));
	fflush(tty);
	got = fgets(line, sizeof(line), tty) != NULL;
	tcsetattr(fileno(tty), TCSAFLUSH, &shown);
	fputc('\n', tty);
	fclose(tty);
	if (!got)
		return NULL;
	line[strcspn(line, "\n")] = '\0';
	return text_copy(line);
}

/* Is the option stored for later connections? */
static bool
is_kept(const PQconninfoOption *o)
{
	static const char *const always[] = {"port", "sslmode", "gssencmode", NULL};

	/* libpq marks secrets and debug options with a display character */
	if (o->dispchar[0] != '\0' || strcmp(o->keyword, "application_name") == 0)
		return false;
	return o->compiled == NULL || strcmp(o->val, o->compiled) != 0 || conf_is_one_of(o->keyword, always);
}

/* Keyword form; options may be NULL */
static const char *
join_options(const PQconninfoOption *options)
{
	const char *s = "";

	for (const PQconninfoOption *o = options; o != NULL && o->keyword != NULL; o++)
		if (o->val != NULL && o->val[0] != '\0' && is_kept(o))
			s = text_format("%s%s%s=%s", s, s[0] ? " " : "", o->keyword, conninfo_value(o->val));
	return s;
}

/* The options in effect */
static const char *
effective_conninfo(PGconn *conn)
{
	PQconninfoOption *options = PQconninfo(conn);
	const char *s = join_options(options);

	PQconninfoFree(options);
	return s;
}

const char *
primary_login(const struct invocation *inv)
{
	const char *conninfo = inv->option[OPT_FROM];
	char	   *error = NULL;
	PQconninfoOption *options;
	int			node;

	if (text_to_int(conninfo, 1, MAX_NODE_ID, &node))
	{
		conninfo = option_text(inv, OPT_DBNAME, "");
		if (conninfo[0] != '\0' && strchr(conninfo, '=') == NULL && strstr(conninfo, "://") == NULL)
			conninfo = text_format("dbname=%s", conninfo_value(conninfo));
	}
	options = PQconninfoParse(conninfo, &error);
	if (options == NULL)
	{
		fail(MTM_EXIT_USAGE, "not a connection string: %s", error ? error : "out of memory");
		PQfreemem(error);
		return NULL;
	}
	PQconninfoFree(options);
	if (conninfo_option(conninfo, "password") != NULL || conninfo_option(conninfo, "sslpassword") != NULL)
	{
		fail(MTM_EXIT_USAGE, "a password on the command line can be seen in the list of processes");
		hint("Omit the password. It is taken from PGPASSWORD or the password file (PGPASSFILE), or prompted for.");
		return NULL;
	}
	return conninfo_expand_service(conninfo);
}

PGconn *
open_asking(const char *conninfo, int timeout_ms, const char **error)
{
	PGconn	   *conn = connection_open(conninfo, timeout_ms, error);
	const char *password;

	if (conn == NULL && connection_wanted_password() && (password = ask_password(conninfo)) != NULL)
		conn = connection_open(text_format("%s password=%s", conninfo, conninfo_value(password)),
							   timeout_ms, error);
	return conn;
}

/* The member's address with the caller's login.  Nobody may know the password of the nodes' role. */
static const char *
redirect_login(const char *login, PGconn *conn, const char *member)
{
	static const char *const credentials[] = {"user", "password", "passfile", "sslcert", "sslkey", "sslpassword", NULL};
	static const char *const destination[] = {"host", "hostaddr", "port", "dbname", "target_session_attrs", NULL};
	const char *result = text_format("%s %s", conninfo_omit(member, credentials), conninfo_omit(login, destination));

	result = text_format("%s user=%s", result, conninfo_value(PQuser(conn)));
	return PQconnectionUsedPassword(conn) ? text_format("%s password=%s", result, conninfo_value(PQpass(conn))) : result;
}

/* conninfo of a cluster's node by its number; NULL: an error was printed */
static const char *
find_node(const char *login, int node)
{
	const char *number = text_format("%d", node);
	const char *found = NULL;
	const char *error;
	PGresult   *result;
	PGconn	   *conn;

	conn = open_asking(login, STANDBY_ANSWER_MS, &error);
	if (conn == NULL)
	{
		fail(MTM_EXIT_CONNECT, "could not connect to look up the address of node %d: %s", node, error);
		if (connection_wanted_password())
			hint("Provide the password in PGPASSWORD, or in a password file: %s.", standby_passfiles());
		else
			hint("Specify any node of the cluster with -d, or pass a connection string to --from.");
		return NULL;
	}
	result = connection_query(conn, "SELECT conninfo FROM mtm.nodes() WHERE id = $1::int", 1, &number,
							  STANDBY_ANSWER_MS);
	if (PQresultStatus(result) != PGRES_TUPLES_OK)
		fail(MTM_EXIT_CONFIG, "mtm.nodes() failed: %s", result_error(result, conn));
	else if (PQntuples(result) == 0)
		fail(MTM_EXIT_USAGE, "there is no node %d in the cluster", node);
	else
		found = redirect_login(login, conn, PQgetvalue(result, 0, 0));
	PQclear(result);
	PQfinish(conn);
	return found;
}

const char *
conninfo_without_secrets(const char *conninfo)
{
	PQconninfoOption *options = PQconninfoParse(conninfo, NULL);
	const char *s = join_options(options);

	PQconninfoFree(options);
	return s;
}

static const char *
facts_column(const PGresult *result, const char *name)
{
	int			c = PQfnumber(result, name);

	return c < 0 || PQgetisnull(result, 0, c) ? NULL : text_copy(PQgetvalue(result, 0, c));
}

static enum mtm_exit
read_facts(struct primary *p)
{
	static const char *const sql =
		"SELECT (SELECT system_identifier FROM pg_control_system()) AS system_id,"
		" current_setting('server_version_num') AS version_num, pg_is_in_recovery() AS in_recovery,"
		" (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) AS superuser,"
		" current_setting('archive_mode') AS archive_mode, current_setting('archive_command') AS archive_command,"
		" current_setting('synchronous_standby_names') AS sync_names, current_setting('hba_file') AS hba_file,"
		" current_setting('config_file') AS config_file, current_setting('listen_addresses') AS listen,"
		" host(inet_client_addr()) AS client_address, to_regproc('mtm.my_node_id') IS NOT NULL AS has_mtm";
	PGresult   *result = connection_query(p->conn, sql, 0, NULL, STANDBY_ANSWER_MS);
	bool		has_mtm;

	if (PQresultStatus(result) != PGRES_TUPLES_OK)
	{
		fail(MTM_EXIT_CONNECT, "could not read the primary's status: %s", result_error(result, p->conn));
		PQclear(result);
		return MTM_EXIT_CONNECT;
	}
	p->system_id = facts_column(result, "system_id");
	p->version_num = atoi(facts_column(result, "version_num"));
	p->in_recovery = facts_column(result, "in_recovery")[0] == 't';
	p->archive_mode = facts_column(result, "archive_mode");
	p->archive_command = facts_column(result, "archive_command");
	p->sync_names = facts_column(result, "sync_names");
	p->hba_file = facts_column(result, "hba_file");
	p->config_file = facts_column(result, "config_file");
	p->listen = facts_column(result, "listen");
	p->client_address = facts_column(result, "client_address");
	has_mtm = facts_column(result, "has_mtm")[0] == 't';
	if (facts_column(result, "superuser")[0] != 't')
	{
		fail(MTM_EXIT_CONNECT, "the user \"%s\" of the primary is not a superuser", PQuser(p->conn));
		hint("Specify a superuser in --from. The command changes roles, slots, settings and pg_hba.conf on that server.");
		PQclear(result);
		return MTM_EXIT_CONNECT;
	}
	PQclear(result);
	if (has_mtm)
	{
		/* null in no cluster; an error where the library is not loaded */
		result = connection_query(p->conn, "SELECT mtm.my_node_id()", 0, NULL, STANDBY_ANSWER_MS);
		if (PQresultStatus(result) == PGRES_TUPLES_OK && !PQgetisnull(result, 0, 0))
			p->node_id = atoi(PQgetvalue(result, 0, 0));
		PQclear(result);
	}
	return MTM_EXIT_OK;
}

/* The standby's own copy of an authority's certificate, else libpq's default place of it */
static const char *
default_ca(const struct standby *s)
{
	const char *home = getenv("HOME");
	const char *own = text_format("%s/root.crt", s->side);
	const char *path = text_format("%s/.postgresql/root.crt", home ? home : "");

	if (access(own, R_OK) == 0)
		return own;
	return home != NULL && access(path, R_OK) == 0 ? path : NULL;
}

/* Adds what --tls asks for; NULL: an error was printed */
static const char *
with_tls(const struct standby *s, const char *conninfo)
{
	const char *host = conninfo_option(conninfo, "host");
	const char *ca = s->ca ? s->ca : conninfo_option(conninfo, "sslrootcert");

	if (host == NULL && getenv("PGHOST") != NULL)
		host = getenv("PGHOST");
	if (ca == NULL)
		ca = default_ca(s);
	if (host == NULL || host[0] == '/')
	{
		fail(MTM_EXIT_USAGE, "--tls needs a host name or address in --from: a Unix socket has no TLS");
		return NULL;
	}
	if (ca == NULL)
	{
		fail(MTM_EXIT_USAGE, "--tls needs the certificate of the CA that signed the primary's certificate");
		hint("Specify it with --ca FILE, for example the ca.crt created by \"mtm cert init-ca\".");
		return NULL;
	}
	if (access(ca, R_OK) != 0)
	{
		fail(MTM_EXIT_CONFIG, "the CA certificate %s cannot be read by the server's user", ca);
		hint("Keep it in a place that all users can read, such as /etc/mtm/ca.crt. Later commands need it too.");
		return NULL;
	}
	return text_format("%s sslmode=verify-full gssencmode=disable sslrootcert=%s", conninfo, conninfo_value(realpath(ca, NULL)));
}

static enum mtm_exit
explain_refusal(const char *conninfo, const char *error)
{
	const char *host = conninfo_option(conninfo, "host");
	const char *port = conninfo_option(conninfo, "port");
	const char *ca = conninfo_option(conninfo, "sslrootcert");

	fail(MTM_EXIT_CONNECT, "could not connect to the primary (%s): %s", conninfo_without_password(conninfo), error);
	if (connection_wanted_password())
		hint("Provide the password in PGPASSWORD, or in a password file: %s.", standby_passfiles());
	else if (ca != NULL)
		tls_explain(host ? host : "localhost", port ? port : "5432", ca);
	return MTM_EXIT_CONNECT;
}

enum mtm_exit
primary_open(const struct invocation *inv, struct standby *s, struct primary *p)
{
	const char *from = option_text(inv, OPT_FROM, s->primary);
	const char *error;
	enum mtm_exit rc;
	int			node;

	memset(p, 0, sizeof(*p));
	if (from == NULL)
	{
		fail(MTM_EXIT_USAGE, "\"mtm %s\" needs --from: the server to copy", inv->path);
		return MTM_EXIT_USAGE;
	}
	if (option_given(inv, OPT_FROM))
		from = text_to_int(from, 1, MAX_NODE_ID, &node) ? find_node(standby_login(), node) : standby_login();
	if (from == NULL)
		return MTM_EXIT_CONNECT;
	if (s->tls && (from = with_tls(s, from)) == NULL)
		return MTM_EXIT_USAGE;
	p->conn = open_asking(from, STANDBY_ANSWER_MS, &error);
	if (p->conn == NULL)
		return explain_refusal(from, error);
	s->primary = effective_conninfo(p->conn);
	/* members are managed in the home, and any other database might be dropped */
	if (databases_read(p->conn, &p->databases, STANDBY_ANSWER_MS) && text_list_has(&p->databases.others, p->databases.current))
	{
		if ((error = databases_enter_home(&p->conn, &p->databases, STANDBY_ANSWER_MS)) != NULL)
		{
			PQfinish(p->conn);
			p->conn = NULL;
			return fail(MTM_EXIT_CONNECT, "%s", error);
		}
		s->primary = conninfo_without_secrets(text_format("%s dbname=%s", s->primary, conninfo_value(p->databases.home)));
	}
	PQsetNoticeReceiver(p->conn, ignore_notice, NULL);
	p->conninfo = s->primary;
	if (PQconnectionUsedPassword(p->conn))
		p->conninfo = text_format("%s password=%s", s->primary, conninfo_value(PQpass(p->conn)));
	p->host = text_copy(PQhost(p->conn));
	p->port = text_copy(PQport(p->conn));
	rc = server_allow_writes(&(struct server) {p->conn, "the primary"});
	if (rc == MTM_EXIT_OK)
		rc = release_require(p->conn, STANDBY_ANSWER_MS, RELEASE_SUPPORTED);
	if (rc == MTM_EXIT_OK)
		rc = read_facts(p);
	if (rc != MTM_EXIT_OK)
	{
		PQfinish(p->conn);
		p->conn = NULL;
	}
	return rc;
}

enum mtm_exit
primary_require_node(const struct primary *p)
{
	struct node_status status;
	const char *error;

	if (p->node_id != 0)
		return databases_refuse_local(&p->databases);
	/* its node file is damaged */
	if (node_status_read(p->conn, STANDBY_ANSWER_MS, &status, &error) == MTM_EXIT_OK && status.unstarted)
	{
		fail(MTM_EXIT_REFUSED, "--from points to a node that is not online: copy from another node");
		hint("%s", status.message);
		return MTM_EXIT_REFUSED;
	}
	fail(MTM_EXIT_CONFIG, "--from does not point to the replicated database of a cluster node: \"%s\" is local to its server",
		 PQdb(p->conn));
	hint("Include the database name in --from, or pass a node ID to --from and any node's connection string to -d.");
	return MTM_EXIT_CONFIG;
}

static struct server
as_server(const struct primary *p)
{
	return (struct server) {p->conn, "the primary"};
}

enum mtm_exit
primary_execute(const struct primary *p, const char *sql)
{
	const struct server s = as_server(p);

	return server_execute(&s, sql);
}

bool
primary_is_busy(const struct primary *p)
{
	return PQtransactionStatus(p->conn) == PQTRANS_ACTIVE;
}

PGresult *
primary_add_node(const struct primary *p, const char *conninfo, bool will_restart)
{
	const char *sql = will_restart ? "SELECT mtm.add_learner($1)" : "SELECT mtm.add_node($1)";
	PGresult   *result = connection_query(p->conn, sql, 1, &conninfo, JOIN_TIMEOUT_MS);

	if (!primary_is_busy(p))
		return result;
	PQclear(result);
	process_block_signals();
	return connection_result(p->conn, STANDBY_ANSWER_MS);
}

const char *
primary_value(const struct primary *p, const char *sql)
{
	const struct server s = as_server(p);

	return server_value(&s, sql);
}

const char *
primary_file(const struct primary *p, const char *path)
{
	const struct server s = as_server(p);
	const char *name = server_value(&s, text_format("SELECT %s", path));

	return name ? server_file(&s, name) : NULL;
}

const char *
sql_literal(const struct primary *p, const char *text)
{
	const struct server s = as_server(p);

	return server_literal(&s, text);
}

const char *
sql_name(const struct primary *p, const char *text)
{
	const struct server s = as_server(p);

	return server_name(&s, text);
}

/* What is in the way, each with its remedy; "" when nothing is */
int
complain(const char *what, const char *remedy)
{
	fail(MTM_EXIT_CONFIG, "%s", what);
	hint("%s", remedy);
	return 1;
}

enum mtm_exit
primary_check(const struct standby *s, const struct primary *p)
{
	const char *wal_level = primary_value(p, "SELECT current_setting('wal_level')");
	const char *senders = primary_value(p, "SELECT current_setting('max_wal_senders')::int - count(*) FROM pg_stat_replication");
	const char *slots = primary_value(p, "SELECT current_setting('max_replication_slots')::int - count(*) FROM pg_replication_slots");
	int			bad = 0;

	if (wal_level == NULL || senders == NULL || slots == NULL)
		return MTM_EXIT_INTERNAL;
	if (p->version_num < OLDEST_VERSION_NUM)
		bad += complain(text_format("the primary is PostgreSQL %d; this needs 15 or later", p->version_num / 10000),
						"Upgrade it first.");
	if (p->in_recovery)
		bad += complain("the primary is itself a standby", "Specify the server that accepts writes.");
	if (strcmp(wal_level, "minimal") == 0)
		bad += complain("wal_level is \"minimal\" on the primary: its WAL is not enough for a standby",
						"ALTER SYSTEM SET wal_level = 'replica', and restart it.");
	if (atoi(senders) < 2)
		bad += complain(text_format("%s WAL senders are free on the primary, the copy needs 2", senders),
						"Raise max_wal_senders there, and restart it.");
	if (s->slot && atoi(slots) < 1)
		bad += complain("no replication slot is free on the primary",
						"Raise max_replication_slots there, and restart it, or drop a slot that is not used.");
	if (s->tls && !PQsslInUse(p->conn))
		bad += complain("the connection to the primary is not encrypted", "Set ssl = on there.");
	if (s->sync && p->node_id != 0)
		bad += complain(text_format("--sync is not supported for node %d of a cluster: its commits wait for a "
									"majority of the nodes, not for a standby", p->node_id),
						"Omit --sync. For another durable copy, add a node to the cluster.");
	if (s->archive != NULL && strcmp(p->archive_mode, "off") == 0)
		bad += complain("archive_mode is off on the primary, and only a restart can change that",
						"Run ALTER SYSTEM SET archive_mode = on, restart the primary, and retry.");
	return bad == 0 ? archive_check_command(s, p) : MTM_EXIT_CONFIG;
}
