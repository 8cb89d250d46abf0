/*-------------------------------------------------------------------------
 *
 * cluster_create_promoted.c
 *		mtm standby promote --new-cluster
 *
 * A promotion cannot be undone, so the logins that the new cluster needs are tried on the standby first.
 * After the promotion the server stays closed to applications, and "mtm cluster create" takes over.  What that
 * cannot inherit from the catalogs comes from mtm.standby_state, which is emptied last, so the command can be repeated.
 *
 *-------------------------------------------------------------------------
 */
#include "cluster_create.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "../base/files.h"
#include "../base/process.h"
#include "../server/connection.h"
#include "../server/conninfo.h"
#include "../server/release.h"
#include "../server/sandbox.h"
#include "../server/server_processes.h"
#include "../standby/standby.h"
#include "run.h"

#define RESTART_TIMEOUT_S 300

/* Fails if the cluster's access rules, which the promotion installs, would reject this session */
static const char check_rules_sql[] =
"SELECT mtm.check_hba(decode(rules[1], 'hex'),"
" json_build_object('who', 'this session', 'role', usename, 'addr', client_addr, 'tls', ssl, 'gss', encrypted))"
" FROM mtm.standby_state, regexp_matches(value, '^pg_hba [0-9]+ [-0-9]+ =(.*)$', 'n') rules,"
" pg_stat_activity JOIN pg_stat_ssl USING (pid) JOIN pg_stat_gssapi USING (pid) WHERE name = 'settings' AND pid = pg_backend_pid()";

/*
 * How the former nodes logged in.  Passwords are not sent through the WAL, so the nodes keep theirs only if
 * it has not changed since the source joined, or if it is not part of the connection strings.
 */
static void
inherit_link(const struct standby *s, const struct primary *p, struct creation *c, struct invocation *line)
{
	const char *id = standby_copied_value(s, "node_id");
	const char *link = id ? text_line_value(standby_members(p->conn), id) : NULL;
	const char *omitted[] = {"host", "hostaddr", "port", "dbname", "password", "sslpassword", NULL, NULL};
	const char *password;
	const char *verifier;
	const char *ca;

	if (link == NULL)
		return;
	if ((ca = conninfo_option(link, "sslrootcert")) != NULL && ca[0] == '/' && !path_exists(ca))
		omitted[6] = "sslrootcert";
	c->former_link = conninfo_omit(link, omitted);
	line->option[OPT_NODES_ROLE] = conninfo_option(link, "user") ? conninfo_option(link, "user") : PQuser(p->conn);
	if (option_given(line, OPT_PASSWORD_FILE))
		return;
	c->keeps_role = conninfo_option(link, "password") == NULL;
	link = text_line_value(connection_value(p->conn, "SELECT mtm.copied_members()", 0, STANDBY_ANSWER_MS), id);
	password = link ? conninfo_option(link, "password") : NULL;
	verifier = primary_value(p, text_format("SELECT rolpassword FROM pg_authid WHERE rolname = %s AND rolpassword ~ '^SCRAM'",
											sql_literal(p, line->option[OPT_NODES_ROLE])));
	c->lacks_scram = c->keeps_role && verifier == NULL;
	if (!c->keeps_role && is_scram_of(verifier, password))
	{
		c->former_link = text_format("%s password=%s", c->former_link, conninfo_value(password));
		c->keeps_role = true;
	}
}

/* The source's connection string, with this server's address.  NULL in a synchronous cluster, where that table is empty. */
static const char *
asynchronous_link(const struct standby *s, const struct primary *p)
{
	static const char *const address[] = {"host", "hostaddr", "port", NULL};
	const char *id = standby_copied_value(s, "node_id");
	const char *sql = text_format("SELECT conninfo FROM mtm.members ORDER BY id <> %d, state <> 'active'",
								  id ? atoi(id) : 0);
	/* Before the promotion, the standby may have SQL objects that lack the table. */
	const char *link = connection_value(p->conn, sql, 0, STANDBY_ANSWER_MS);

	return link ? text_format("%s host=%s port=%s", conninfo_omit(link, address), conninfo_value(PQhost(p->conn)), PQport(p->conn)) : NULL;
}

/* Connects to s->primary as the server itself would */
static int
try_link(void *arg)
{
	const struct standby *s = arg;
	const char *error;
	PGconn	   *conn;
	bool		usable;

	sandbox_clear_environment();
	if (chdir(s->dir) != 0)
		return fail(MTM_EXIT_CONFIG, "could not change to directory %s", s->dir);
	conn = connection_open(s->primary, STANDBY_ANSWER_MS, &error);
	if (conn != NULL)
		usable = true;
	else if (standby_copied_value(s, "mode") == NULL)
		usable = connection_reached_server();	/* "mtm cluster create" provides the password and the access rule */
	else
		usable = connection_wanted_password() && conninfo_option(s->primary, "password") == NULL;
	PQfinish(conn);
	return usable ? MTM_EXIT_OK : fail(MTM_EXIT_CONNECT, "the nodes could not log in at --host: %s", error);
}

/* Tries the caller's login, and then that of the nodes, which can have another role and stricter TLS options */
static enum mtm_exit
check_logins(const struct invocation *inv, const struct standby *s, const char *login)
{
	static const char *const personal[] = {"sslcert", "sslkey", "passfile", "service", NULL};
	const char *error;
	const struct primary p = {.conn = open_asking(login, STANDBY_ANSWER_MS, &error)};
	struct creation *c = text_alloc(sizeof(*c));
	struct invocation line = *inv;
	struct standby node = *s;
	enum mtm_exit rc;

	if (p.conn == NULL)
		return fail(MTM_EXIT_CONNECT, "could not log in at --host: %s", error);
	if (!server_is_local(p.conn, s->dir))
		rc = fail(MTM_EXIT_CONFIG, "--host %s does not lead to the server in %s", PQhost(p.conn), s->dir);
	else if (release_require_files(&(struct server) {p.conn, "the standby"}) != MTM_EXIT_OK)
		rc = MTM_EXIT_CONFIG;
	else if (standby_state(p.conn, "settings") != NULL && connection_value(p.conn, check_rules_sql, 0, STANDBY_ANSWER_MS) == NULL &&
			 *PQerrorMessage(p.conn) != '\0')
		rc = fail(MTM_EXIT_CONFIG, "the cluster's access rules do not suit this server: %s", PQerrorMessage(p.conn));
	else
	{
		inherit_link(s, &p, c, &line);
		node.primary = asynchronous_link(s, &p);
		if (node.primary == NULL)
			node.primary = text_format("%s %s", conninfo_omit(login, personal), c->former_link ? c->former_link : "");
		if (c->lacks_scram && option_given(inv, OPT_NODES_FROM) && standby_copied_value(s, "mode") == NULL)
			rc = fail(MTM_EXIT_CONFIG, "--nodes-from would lock out role \"%s\", which has no SCRAM password: omit that option, or add --password-file",
					  line.option[OPT_NODES_ROLE]);
		else
			rc = process_as_user(s->owner, try_link, &node);
	}
	PQfinish(p.conn);
	return rc;
}

/* The restart comes first, while the server is still closed to applications */
static enum mtm_exit
create_asynchronous(const struct invocation *inv, const struct standby *s, const struct primary *p, struct creation *c)
{
	const char *link = asynchronous_link(s, p);
	struct server home = {p->conn, "the standby"};
	enum mtm_exit rc = MTM_EXIT_OK;

	if (link == NULL || !option_int(inv, OPT_TIMEOUT, RESTART_TIMEOUT_S, 1, 86400, &c->timeout_s))
		return MTM_EXIT_CONFIG;
	if (server_value(&home, "SELECT my_node_id FROM mtm.status()") != NULL)
		return MTM_EXIT_OK;
	if (c->needs_restart)
	{
		c->database = PQdb(p->conn);
		rc = restart_local_server(c, p->conninfo, s->dir);
		home.conn = c->member[0].db;
	}
	if (rc == MTM_EXIT_OK)
		rc = successor_create_asynchronous(&home, link);
	member_disconnect(&c->member[0]);
	return rc;
}

static enum mtm_exit
create_from(const struct invocation *inv, const struct standby *s, const struct primary *p)
{
	const char *archive = standby_state(p->conn, "archive_command");
	const struct server home = {p->conn, "the standby"};
	struct creation *c = text_alloc(sizeof(*c));
	struct invocation line = *inv;
	enum mtm_exit rc;

	if (!server_is_local(p->conn, s->dir))
		return fail(MTM_EXIT_CONFIG, "--host %s does not lead to the server in %s", p->host, s->dir);
	/* unless it was given an archive of its own */
	if (archive != NULL && strcmp(p->archive_mode, "off") == 0 &&
		(primary_execute(p, text_format("ALTER SYSTEM SET archive_command = %s", sql_literal(p, archive))) != MTM_EXIT_OK ||
		 primary_execute(p, "ALTER SYSTEM SET archive_mode = on") != MTM_EXIT_OK))
		return MTM_EXIT_CONFIG;
	if (successor_prepare(&home) != MTM_EXIT_OK)
		return MTM_EXIT_CONFIG;
	c->needs_restart = settings_need_restart(&home);
	if (standby_copied_value(s, "mode") != NULL || asynchronous_link(s, p) != NULL)
		return create_asynchronous(inv, s, p, c);
	inherit_link(s, p, c, &line);
	line.argument[line.narguments++] = text_format("node1=%s", s->primary);
	line.option[OPT_YES] = "";
	rc = cluster_create(&line, c);

	/* If we log in as the nodes' role, its password may have changed just now. */
	if (c->member[0].password != NULL)
		setenv("PGPASSWORD", c->member[0].password, 1);
	return rc;
}

static enum mtm_exit
tidy_up(const struct standby *s, const struct primary *p)
{
	const struct server home = {p->conn, "the new node"};

	if (server_skip_triggers(&home) != MTM_EXIT_OK || primary_execute(p, "ALTER SYSTEM RESET primary_conninfo") != MTM_EXIT_OK ||
		!primary_revoke(s, p) || successor_finish(&home) != MTM_EXIT_OK)
		return MTM_EXIT_CONFIG;
	progress("promoted: %s is a node of a new cluster; do not start the former nodes again", s->dir);
	return MTM_EXIT_OK;
}

enum mtm_exit
run_standby_promote(const struct invocation *inv)
{
	struct standby s = {0};
	struct primary p = {0};
	const char *host = inv->option[OPT_NODE_HOST];
	const char *password;
	const char *directory;
	const char *login;
	enum mtm_exit rc;

	if (option_given(inv, OPT_NEW_CLUSTER) ? host == NULL : host != NULL || option_given(inv, OPT_NODES_FROM) ||
		option_given(inv, OPT_PASSWORD_FILE))
		return fail(MTM_EXIT_USAGE, "--new-cluster needs --host, and --host, --nodes-from and --password-file need --new-cluster");
	if ((rc = standby_open(inv, &s)) != MTM_EXIT_OK || host == NULL)
		return rc != MTM_EXIT_OK ? rc : standby_promote(inv, &s);
	if (!path_exists(text_format("%s/pg_multimaster", s.dir)) && s.history == NULL)
		return fail(MTM_EXIT_CONFIG, "%s is not the standby of a cluster's node: promote it, and then use \"mtm cluster create\"", s.dir);
	if (check_nodes_from(inv) != MTM_EXIT_OK)
		return MTM_EXIT_USAGE;

	/* A password file knows the former source, not this server. */
	if ((password = standby_password(&s)) != NULL)
		setenv("PGPASSWORD", password, 1);
	standby_find_socket(&s, &directory, &s.port);
	login = standby_login_at(&s, text_format("host=%s port=%d", conninfo_value(host), s.port));

	/* standby_promote() deals with a server that is down. */
	if (!s.promoted && server_may_run(s.dir) && (rc = check_logins(inv, &s, login)) != MTM_EXIT_OK)
	{
		hint("Nothing was changed. Check --host, and the standby's listen_addresses, pg_hba.conf and certificate.");
		return rc;
	}
	if (!s.promoted && (rc = standby_promote(inv, &s)) != MTM_EXIT_OK)
		return rc;
	s.primary = login;
	if ((rc = primary_open(inv, &s, &p)) == MTM_EXIT_OK)
		rc = create_from(inv, &s, &p);
	PQfinish(p.conn);
	if (rc == MTM_EXIT_OK && (rc = primary_open(inv, &s, &p)) == MTM_EXIT_OK)
	{
		rc = tidy_up(&s, &p);
		PQfinish(p.conn);
	}
	if (rc != MTM_EXIT_OK)
		hint("The standby has been promoted. Remove the cause, and run the same command again to complete the cluster.");
	return rc;
}
