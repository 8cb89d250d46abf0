/*-------------------------------------------------------------------------
 *
 * restore_steps.c
 *		Copies the backup, replays the WAL and creates the cluster.
 *
 *-------------------------------------------------------------------------
 */
#include "restore.h"

#include <libgen.h>
#include <pwd.h>
#include <string.h>
#include <unistd.h>

#include "../base/clock.h"
#include "../base/escape.h"
#include "../base/files.h"
#include "../base/process.h"
#include "../cluster/cluster_create.h"
#include "../server/connection.h"
#include "../server/conninfo.h"
#include "../server/node_status.h"
#include "../server/server_processes.h"

#define POLL_MS		100
#define REPORT_MS	5000
#define LONG_S		3600		/* for a checkpoint */

enum mtm_exit (*restore_handover) (const struct server *home) = NULL;

static bool
note(struct restore *r, const char *key, const char *value)
{
	r->record = text_format("%s = %s\n%s", key, value, r->record);
	return file_write(IN_WORK(r, "record"), r->record, 0600);
}

/* Sleeps briefly, and now and then shows the last line of a log from the marker on */
static void
pause_and_report(const char *log, const char *marker)
{
	static int64_t next;
	const char *line = clock_ms() >= next ? strstr(file_tail(log, 1), marker) : NULL;

	if (line != NULL)
	{
		progress("  %.*s", (int) strcspn(line, ")") + 1, line);
		next = clock_ms() + REPORT_MS;
	}
	sleep_ms(POLL_MS);
}

/* Whatever pgbackrest.conf says, the links and the spool of a node on this machine must stay untouched. */
static bool
copy_files(struct restore *r)
{
	const char *log = IN_WORK(r, "copy.log");
	const char *command = text_format("exec pgbackrest %s --set=%s --pg1-path='%s' --spool-path='%s' --%sdelta"
									  " --no-link-all --reset-link-map --log-level-console=detail restore", NOTED(r, "source"),
									  NOTED(r, "set"), r->s.dir, IN_WORK(r, "spool"),
									  directory_is_empty(r->s.dir) ? "no-" : "");
	const char *argv[] = {"/bin/sh", "-c", command, NULL};
	int			code = 1;

	progress("copying the backup");
	for (pid_t pid = process_start(argv, log); pid > 0 && !process_ended(pid, &code);)
		pause_and_report(log, "restore file");
	if (code != 0)
	{
		fail(MTM_EXIT_CONFIG, "could not copy the backup:\n%s", file_tail(log, 5));
		return false;
	}
	return (path_exists(IN_DATA(r, "postgresql.conf")) || note(r, "debian", "yes")) && note(r, "copied", "yes");
}

static bool
replay_wal(const struct restore *r)
{
	progress("replaying the WAL; the server's log is %s", r->s.log);
	if (!copy_fit_memory(&r->s) || standby_start(&r->s, NULL, LONG_S) != MTM_EXIT_OK)
		return false;
	while (strncmp(pid_file_line(r->s.dir, STATUS_LINE), "ready", 5) != 0)
	{
		struct text_block *mark = text_mark();

		if (!server_may_run(r->s.dir))
		{
			fail(MTM_EXIT_CONFIG, "recovery failed:\n%s", file_tail(r->s.log, 12));
			return false;
		}
		pause_and_report(r->s.log, "restored log file");
		text_release(mark);
	}
	return true;
}

/*
 * Notes how the new node will be reached.  It keeps the old nodes' TLS options, and also their role and
 * password if that is still valid.  Otherwise it gets the default role, so that no person's password changes.
 */
static enum mtm_exit
prepare_login(struct restore *r, const struct server *home, const char *members)
{
	static const char *const replaced[] = {
		"host", "hostaddr", "port", "user", "password", "passfile", "service", "sslcert", "sslkey", "sslpassword", NULL
	};
	const char *old = text_format("%.*s", (int) strcspn(members, "\t"), members);
	const char *role = conninfo_option(old, "user");
	const char *password = conninfo_option(old, "password");
	const char *verifier = NULL;
	const char *login;

	if (role != NULL)
		verifier = server_value(home, text_format("SELECT rolpassword FROM pg_authid WHERE rolname = %s", server_literal(home, role)));
	if (!is_scram_of(verifier, password))
	{
		const char *verb = server_value(home, "SELECT to_regrole('mtmuser')") ? "ALTER" : "CREATE";

		role = "mtmuser";
		if ((password = make_password()) == NULL)
			return fail(MTM_EXIT_INTERNAL, "could not get random bytes");
		if (run_statements(home, text_format("SET password_encryption = 'scram-sha-256'; %s ROLE mtmuser SUPERUSER LOGIN"
											 " VALID UNTIL 'infinity' PASSWORD '%s'", verb, password)) != MTM_EXIT_OK)
			return MTM_EXIT_CONFIG;
	}
	login = text_format("%s dbname=%s user=%s", conninfo_omit(old, replaced), conninfo_value(PQdb(home->conn)), conninfo_value(role));
	return file_write(IN_WORK(r, "password"), password, 0600) && note(r, "login", login) ? MTM_EXIT_OK : MTM_EXIT_CONFIG;
}

static void
explain_scratch(const struct restore *r, PGconn *conn)
{
	const char *prepared = connection_value(conn, "SELECT string_agg(format('%L in database %I', gid, database), ', ') FROM pg_prepared_xacts",
											0, STANDBY_ANSWER_MS);
	const struct passwd *owner = getpwuid(r->s.owner);

	/* The owner cannot remove a directory that root has created for it in a place such as /srv. */
	const bool	needs_root = owner != NULL && access(dirname(text_copy(r->s.dir)), W_OK) != 0;

	if (prepared != NULL)
	{
		warning("these transactions were prepared at that time, and their locks can block pg_dump: %s", printable(prepared));
		hint("End them on the scratch server with COMMIT PREPARED or ROLLBACK PREPARED, as a superuser with PGAPPNAME=mtm.");
	}
	printf("The scratch server is ready. Run these commands as its owner, with a connection string of the live cluster as NODE.\n"
		   "To copy the rows of a table or partition into an empty one:\n"
		   "  psql -X %1$s -d DATABASE -c 'COPY NAME TO STDOUT' | psql -X -d NODE -c 'COPY NAME FROM STDIN'\n"
		   "To bring back a dropped table:\n  pg_dump %1$s -d DATABASE -t NAME | psql -X -1 -v ON_ERROR_STOP=1 -d NODE\n"
		   "To bring back a dropped database:\n  pg_dump %1$s -d DATABASE --create | psql -X -v ON_ERROR_STOP=1 -d NODE\n"
		   "To remove the scratch server%4$s:\n  %5$s%2$s/pg_ctl -D %3$s stop && rm -r %3$s %3$s.mtm\n",
		   text_format("-h %s -p %s -U %s", text_command_word(r->s.side), PQport(conn), text_command_word(PQuser(conn))),
		   text_command_word(r->s.pgbin), text_command_word(r->s.dir), needs_root ? ", as root" : "",
		   needs_root ? text_format("runuser -u %s -- ", text_command_word(owner->pw_name)) : "");
}

/* The node file has the members of the time when the node joined, and mtm.standby_state those of the target, without passwords */
static enum mtm_exit
examine_members(struct restore *r, const struct server *home, const char *identity)
{
	const char *members = recorded_conninfos(identity, 0);
	const char *latest = standby_state(home->conn, "members");
	enum mtm_exit rc;

	if (text_line_value(identity, "mode") != NULL)
	{
		if (restore_handover != NULL)
			return fail(MTM_EXIT_REFUSED, "the data is that of an asynchronous cluster, which this command cannot set up");
		if (!note(r, "eventual", "yes"))
			return MTM_EXIT_CONFIG;
		members = server_value(home, "SELECT string_agg(conninfo, E'\\t') FROM mtm.members WHERE state = 'active'");
	}
	if (members == NULL)
		return fail(MTM_EXIT_CONFIG, "the restored server has no record of its cluster's members");
	rc = restore_check_gone(r, NOTED(r, "cluster"), members);
	for (int id = 1; id <= MAX_NODE_ID && rc == MTM_EXIT_OK; id++)
	{
		const char *member = text_line_value(latest, text_format("%d", id));

		if (member != NULL)
			rc = restore_check_gone(r, NOTED(r, "cluster"), conninfo_without_secrets(member));
	}
	if (rc != MTM_EXIT_OK)
		return rc;
	return restore_handover ? restore_handover(home) : prepare_login(r, home, members);
}

/* Without a target, PostgreSQL takes a missing or damaged WAL file for the end.  The new timeline's history has where that was. */
static enum mtm_exit
check_end_reached(const struct restore *r, PGconn *conn)
{
	const char *reached;

	if (NOTED(r, "last") == NULL || option_overrides(r->inv, OPT_ALLOW_INCOMPLETE))
		return MTM_EXIT_OK;
	reached = connection_value(conn, text_format("SELECT substring(pg_read_file('pg_wal/' || max(name)) FROM '([0-9A-F]+/[0-9A-F]+)[^/]*$')::pg_lsn > '%s'"
												 " FROM pg_ls_dir('pg_wal') name WHERE name LIKE '%%.history'", NOTED(r, "last")), 0, STANDBY_ANSWER_MS);
	if (reached != NULL && reached[0] == 't')
		return MTM_EXIT_OK;
	fail(MTM_EXIT_REFUSED, "recovery has ended before the last commit, at %s: a WAL file is missing or damaged; see %s", NOTED(r, "last"), r->s.log);
	hint("Stop the server in %s, and restore into an empty directory, or accept this state with --allow-incomplete.", r->s.dir);
	return MTM_EXIT_REFUSED;
}

/* Continues on the recovered server, while it is still isolated */
static enum mtm_exit
examine(struct restore *r)
{
	const char *identity = file_read(IN_DATA(r, "pg_multimaster/copied_from"), false);
	const char *database = text_line_value(identity, "database");
	const char *error = "it is not the copy of a node";
	struct server home = {NULL, "the restored server"};
	enum mtm_exit rc;

	if (database != NULL)
		home.conn = connection_open(text_format("host='%s' port=%s dbname=%s", r->s.side, pid_file_line(r->s.dir, PORT_LINE),
												conninfo_value(database)), STANDBY_ANSWER_MS, &error);
	if (home.conn == NULL)
		return fail(MTM_EXIT_CONNECT, "could not connect to the restored server (PGUSER names the superuser): %s", error);
	rc = check_end_reached(r, home.conn);
	if (rc == MTM_EXIT_OK && r->scratch)
		explain_scratch(r, home.conn);
	else if (rc == MTM_EXIT_OK && (rc = successor_prepare(&home)) == MTM_EXIT_OK)
		rc = examine_members(r, &home, identity);
	PQfinish(home.conn);
	return rc;
}

/* Replaces home->conn with a new session at the node's address */
static enum mtm_exit
reconnect(const struct restore *r, const char *login, struct server *home)
{
	const char *error;

	PQfinish(home->conn);
	home->conn = connection_open(login, STANDBY_ANSWER_MS, &error);
	if (home->conn != NULL && server_is_local(home->conn, r->s.dir))
		return MTM_EXIT_OK;
	return fail(MTM_EXIT_CONNECT, "could not reach the restored server at %s; check --host, --cert and --ca: %s",
				r->s.node_host, home->conn ? "that is another server" : error);
}

/* The configuration files are as old as the backup; later changes by "mtm config" came through the WAL */
static enum mtm_exit
update_settings(const struct restore *r, const char *login, struct server *home)
{
	if (path_exists(IN_DATA(r, "pg_multimaster/node")))
		return MTM_EXIT_OK;
	standby_apply_settings(home->conn);
	if (!settings_need_restart(home))
		return MTM_EXIT_OK;
	progress("restarting the server with the settings of that time");
	if (standby_stop(&r->s, LONG_S) != MTM_EXIT_OK || !copy_fit_memory(&r->s) || standby_start(&r->s, NULL, LONG_S) != MTM_EXIT_OK)
		return MTM_EXIT_CONFIG;
	return reconnect(r, login, home);
}

static enum mtm_exit
create_synchronous(const struct restore *r, const char *login, struct server *home)
{
	const char *argv[] = {
		"mtm", "cluster", "create", text_format("node1=%s", login), "--yes", "--role", conninfo_option(login, "user"),
		"--password-file", IN_WORK(r, "password"), NULL
	};

	/* that command terminates other sessions */
	PQfinish(home->conn);
	home->conn = NULL;
	return command_main(command_root, option_defs, sizeof(argv) / sizeof(argv[0]) - 1, (char **) argv);
}

static enum mtm_exit
create_cluster(struct restore *r)
{
	const char *password = file_read(IN_WORK(r, "password"), false);
	const char *login = text_format("%s host=%s port=%s", NOTED(r, "login"), conninfo_value(r->s.node_host),
									pid_file_line(r->s.dir, PORT_LINE));
	const char *link;
	struct server home = {NULL, "the restored server"};
	enum mtm_exit rc;

	if (password == NULL)
		return MTM_EXIT_CONFIG;
	if (r->s.ca != NULL)
		login = text_format("%s sslrootcert=%s", login, conninfo_value(r->s.ca));
	link = text_format("%s password=%s", login, conninfo_value(password));
	rc = reconnect(r, link, &home);
	if (rc == MTM_EXIT_OK)
		rc = update_settings(r, link, &home);

	/* only now, so that the restarted server does not inherit it */
	setenv("PGPASSWORD", password, 1);
	if (rc == MTM_EXIT_OK)
		rc = NOTED(r, "eventual") ? successor_create_asynchronous(&home, link) : create_synchronous(r, login, &home);
	if (rc == MTM_EXIT_OK)
		rc = reconnect(r, link, &home);
	if (rc == MTM_EXIT_OK)
		rc = successor_finish(&home);
	PQfinish(home.conn);
	if (rc != MTM_EXIT_OK)
		return rc;
	progress(NOTED(r, "snapshot") ? "the clone is a new cluster, and accepts writes; it does not archive its WAL" :
			 "the cluster is restored and accepts writes; its first backup starts in the background");
	return note(r, "done", "yes") && path_remove(IN_WORK(r, "password")) ? MTM_EXIT_OK : MTM_EXIT_CONFIG;
}

enum mtm_exit
restore_run_steps(struct restore *r)
{
	enum mtm_exit rc;

	if (!directory_make(IN_WORK(r, "")) || !file_write(IN_WORK(r, "record"), r->record, 0600))
		return MTM_EXIT_CONFIG;
	if (NOTED(r, "copied") == NULL && !copy_files(r))
		return MTM_EXIT_CONFIG;
	if (NOTED(r, "login") == NULL)
	{
		r->s.conf = r->s.dir;
		if (NOTED(r, "isolated") == NULL && (!restore_isolate(r) || !note(r, "isolated", "yes")))
			return MTM_EXIT_CONFIG;
		rc = replay_wal(r) ? examine(r) : MTM_EXIT_CONFIG;
		if (rc != MTM_EXIT_OK || r->scratch || restore_handover != NULL)
			return rc;
	}
	if (!path_exists(IN_DATA(r, "pg_multimaster/node")) && (standby_stop(&r->s, LONG_S) != MTM_EXIT_OK || !restore_adapt(r)))
		return MTM_EXIT_CONFIG;
	rc = standby_start(&r->s, NULL, LONG_S);
	return rc == MTM_EXIT_OK ? create_cluster(r) : rc;
}
