/*-------------------------------------------------------------------------
 *
 * cluster_create_promoted.c
 *		mtm standby promote --new-cluster
 *
 * After the promotion the server stays closed to applications, and "mtm cluster create" takes over.  What that
 * cannot inherit from the catalogs comes from mtm.standby_state, which is emptied last, so the command can be repeated.
 *
 *-------------------------------------------------------------------------
 */
#include "cluster_create.h"

#include <stdlib.h>
#include <string.h>

#include "../base/files.h"
#include "../server/connection.h"
#include "../server/conninfo.h"
#include "../standby/standby.h"
#include "run.h"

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
	if (!c->keeps_role && is_scram_of(primary_value(p, text_format("SELECT rolpassword FROM pg_authid WHERE rolname = %s",
																   sql_literal(p, line->option[OPT_NODES_ROLE]))), password))
	{
		c->former_link = text_format("%s password=%s", c->former_link, conninfo_value(password));
		c->keeps_role = true;
	}
}

/* "mtm cluster create" makes only synchronous clusters.  An asynchronous one has its members, with passwords, in a table. */
static enum mtm_exit
create_asynchronous(const struct standby *s, const struct primary *p, struct creation *c)
{
	const char *source = text_format(" FROM mtm.members WHERE id = %d", atoi(standby_copied_value(s, "node_id")));
	const char *link = primary_value(p, text_format("SELECT conninfo%s", source));
	const struct server server = {p->conn, "the standby"};

	if (link == NULL || server_prepare(&server) != MTM_EXIT_OK || primary_execute(p, "SELECT mtm.node_forget(cluster_id) FROM mtm.status()") != MTM_EXIT_OK)
		return MTM_EXIT_CONFIG;
	if (c->needs_restart)
		warning("restart the server, so that automatic backups and all of the cluster's settings take effect");
	link = text_format("%s host=%s port=%s", conninfo_omit(link, (const char *const[]) {"host", "hostaddr", "port", NULL}), conninfo_value(p->host), p->port);
	return primary_execute(p, text_format("SELECT mtm.create_cluster('node1', %s, (SELECT group_name FROM mtm.local_node))", sql_literal(p, link)));
}

static enum mtm_exit
create_from(const struct invocation *inv, const struct standby *s, const struct primary *p)
{
	const char *archive = standby_state(p->conn, "archive_command");
	const char *pid_file = file_read(text_format("%s/postmaster.pid", s->dir), true);
	struct creation *c = text_alloc(sizeof(*c));
	struct invocation line = *inv;

	if (pid_file == NULL || primary_value(p, text_format("SELECT 1 WHERE pg_read_file('postmaster.pid') = %s", sql_literal(p, pid_file))) == NULL)
		return fail(MTM_EXIT_CONFIG, "--host %s does not lead to the server in %s", p->host, s->dir);
	/* unless it was given an archive of its own */
	if (archive != NULL && strcmp(p->archive_mode, "off") == 0 &&
		(primary_execute(p, text_format("ALTER SYSTEM SET archive_command = %s", sql_literal(p, archive))) != MTM_EXIT_OK ||
		 primary_execute(p, "ALTER SYSTEM SET archive_mode = on") != MTM_EXIT_OK))
		return MTM_EXIT_CONFIG;
	c->needs_restart = primary_value(p, "SELECT 1 FROM pg_file_settings WHERE error IS NOT NULL") != NULL;
	if (standby_copied_value(s, "mode") != NULL)
		return create_asynchronous(s, p, c);
	if (primary_value(p, "SELECT 1 FROM mtm.members") != NULL)
		return MTM_EXIT_OK;
	inherit_link(s, p, c, &line);
	line.argument[line.narguments++] = text_format("node1=%s", s->primary);
	line.option[OPT_YES] = "";
	return cluster_create(&line, c);
}

/* Creating a cluster has removed the record of the settings */
static enum mtm_exit
tidy_up(const struct standby *s, const struct primary *p)
{
	bool		ok = primary_execute(p, "ALTER SYSTEM RESET primary_conninfo") == MTM_EXIT_OK && primary_revoke(s, p);

	if (ok && standby_state(p->conn, "members") != NULL)
		ok = primary_execute(p, "SELECT mtm.merge_config(value) FROM mtm.standby_state WHERE name = 'settings'") == MTM_EXIT_OK &&
			primary_execute(p, "DELETE FROM mtm.standby_state") == MTM_EXIT_OK;
	if (ok)
		progress("promoted: %s is a node of a new cluster; do not start the former nodes again", s->dir);
	return ok ? MTM_EXIT_OK : MTM_EXIT_CONFIG;
}

enum mtm_exit
run_standby_promote(const struct invocation *inv)
{
	struct standby s = {0};
	struct primary p = {0};
	const char *host = inv->option[OPT_NODE_HOST];
	const char *password;
	const char *directory;
	enum mtm_exit rc;

	if (option_given(inv, OPT_NEW_CLUSTER) ? host == NULL : host != NULL || option_given(inv, OPT_NODES_FROM) || option_given(inv, OPT_PASSWORD_FILE))
		return fail(MTM_EXIT_USAGE, "--new-cluster needs --host, and --host, --nodes-from and --password-file need --new-cluster");
	if ((rc = standby_open(inv, &s)) != MTM_EXIT_OK || host == NULL)
		return rc != MTM_EXIT_OK ? rc : standby_promote(inv, &s);
	if (!path_exists(text_format("%s/pg_multimaster", s.dir)) && s.history == NULL)
		return fail(MTM_EXIT_CONFIG, "%s is not the standby of a cluster's node: promote it, and then use \"mtm cluster create\"", s.dir);
	if (!s.promoted && (rc = standby_promote(inv, &s)) != MTM_EXIT_OK)
		return rc;

	/* A password file knows the former source, not this server. */
	if ((password = standby_password(&s)) != NULL)
		setenv("PGPASSWORD", password, 1);
	standby_find_socket(&s, &directory, &s.port);
	s.primary = standby_login_at(&s, text_format("host=%s port=%d", conninfo_value(host), s.port));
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
