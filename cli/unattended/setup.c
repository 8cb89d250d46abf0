/*-------------------------------------------------------------------------
 *
 * setup.c
 *		Fills the data directory for "mtm node run".
 *
 * The work is done by initdb, "mtm cluster create" and "mtm node add".
 *
 *-------------------------------------------------------------------------
 */
#include "unattended.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "../base/clock.h"
#include "../base/files.h"
#include "../base/process.h"
#include "../cluster/cluster_create.h"
#include "../server/conf_text.h"
#include "../server/connection.h"
#include "../server/server_sql.h"
#include "../standby/archive.h"
#include "../status/wal_consumers.h"

#define INCLUDE_LINE	"\ninclude_if_exists = '" NODE_RUN_SETTINGS "'\n"
#define POLL_MS			20

/* Initial settings, which the administrator can change */
static const char initial_settings[] =
"shared_preload_libraries = 'multimaster'\n"
"listen_addresses = '*'\n"
"max_worker_processes = 32\n";

struct subcommand
{
	const char *password;
	const char **argv;			/* ends with NULL */
};

const char *
setup_path(const struct node_run *r, const char *name)
{
	return text_format("%s/%s", r->work, name);
}

int
setup_wait(pid_t pid)
{
	bool		signaled = false;
	int			code;

	if (pid < 0)
		return fail(MTM_EXIT_INTERNAL, "could not start a process: %s", strerror(errno));
	while (!process_ended(pid, &code))
	{
		if (process_interrupted && !signaled)
			signaled = kill(pid, SIGTERM) == 0;
		sleep_ms(POLL_MS);
	}
	return code;
}

static int
subcommand_main(void *arg)
{
	const struct subcommand *c = arg;
	int			argc = 0;

	while (c->argv[argc] != NULL)
		argc++;
	setenv("PGPASSWORD", c->password, 1);
	return command_main(command_root, option_defs, argc, (char **) c->argv);
}

static enum mtm_exit
run_subcommand(const struct node_run *r, const char **argv)
{
	struct subcommand c = {r->password, argv};
	int			code = setup_wait(process_start_worker(subcommand_main, &c));

	return code <= MTM_EXIT_INTERNAL ? (enum mtm_exit) code : MTM_EXIT_INTERNAL;
}

/* A start with unchanged settings must succeed on a full disk */
static bool
write_if_changed(const char *path, const char *text)
{
	const char *previous = file_read(path, true);

	return (previous != NULL && strcmp(previous, text) == 0) || file_write(path, text, 0600);
}

static bool
is_automatic(const char *command)
{
	return command != NULL && strstr(command, BACKUP_COMMAND) != NULL && !archive_stores(command, "");
}

static bool
is_enabled(const char *archive_mode)
{
	static const char *const enabled[] = {"on", "always", "true", "yes", "1", NULL};

	return conf_is_one_of(archive_mode, enabled);
}

bool
setup_has_automatic_backups(const struct node_run *r)
{
	return is_automatic(r->archive_command) && (r->archive_mode == NULL || is_enabled(r->archive_mode));
}

/*
 * Makes the override of setup_finish_join() follow --set, between no archiving and automatic
 * backups, which are safe on any copy.  ALTER SYSTEM moves the line that it sets to the end
 * of the file, so an override that the administrator has changed no longer matches.
 */
static bool
follow_archiving(const struct node_run *r)
{
	const char *path = text_format("%s/postgresql.auto.conf", r->s.dir);
	const char *text = file_read(path, true);
	const char *previous = file_read(text_format("%s/" NODE_RUN_SETTINGS, r->s.dir), true);
	const char *quoted = text_line_value(text, "archive_command");
	bool		on = text != NULL && previous != NULL && is_automatic(quoted) && strstr(previous, quoted) != NULL &&
		strstr(text, text_format("archive_mode = 'on'\narchive_command = %s\narchive_library = ''\n", quoted)) != NULL;
	bool		wanted = is_automatic(r->archive_command) && (r->archive_mode ? is_enabled(r->archive_mode) : on);
	const char *command = wanted ? r->archive_command : NULL;

	if (text == NULL || (!on && strstr(text, archive_override("", NULL)) == NULL))
		return true;
	return strstr(text, archive_override("", command)) != NULL || file_write(path, archive_override(text, command), 0600);
}

/*
 * The settings go into a file rather than on the command line, because a copy of this
 * node needs some of them to start.  It is included last, since "mtm node add" appends
 * settings of its own to postgresql.conf.  The socket moves to DIR.run only where that
 * exists, so that a restored backup can start elsewhere.
 */
bool
setup_write_settings(const struct node_run *r)
{
	const char *path = text_format("%s/postgresql.conf", r->s.dir);
	const char *text = file_read(path, false);
	const char *include = text ? strstr(text, INCLUDE_LINE) : NULL;
	const char *socket = setup_path(r, "socket.conf");
	const char *settings = text_format("# Rewritten by \"mtm node run\" at every start.\nport = %d\nunix_socket_directories = '/tmp'\n%s%s%s",
									   r->s.port, conf_setting("include_if_exists", socket),
									   conf_setting("cluster_name", r->peer[r->self].name), r->settings);
	const char *local = text_format("%smtm.node_run = on\n", conf_setting("unix_socket_directories", text_format("\"%s\"", r->work)));

	if (text == NULL || !write_if_changed(socket, local) ||
		!follow_archiving(r) || !write_if_changed(text_format("%s/" NODE_RUN_SETTINGS, r->s.dir), settings))
		return false;
	if (include != NULL && strcmp(include, INCLUDE_LINE) == 0)
		return true;
	if (include != NULL)
		text = text_format("%.*s\n%s", (int) (include - text), text, include + strlen(INCLUDE_LINE));
	return conf_rewrite(path, text_format("%s" INCLUDE_LINE, text));
}

bool
setup_flush(const struct node_run *r)
{
	int			fd = open(r->work, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	bool		ok = fd >= 0 && syncfs(fd) == 0;

	if (!ok)
		fail(MTM_EXIT_CONFIG, "could not flush the file system of %s: %s", r->work, strerror(errno));
	if (fd >= 0)
		close(fd);
	return ok;
}

bool
setup_forget_earlier_data(const struct node_run *r)
{
	return path_remove(setup_path(r, "source")) && path_remove(setup_path(r, "creating")) && path_remove(setup_path(r, "restoring")) &&
		standby_clear_side(&r->s, STANDBY_UNFINISHED);
}

/* rename() cannot replace a directory that contains anything (U1) */
enum mtm_exit
setup_initdb(const struct node_run *r)
{
	const char *staging = setup_path(r, "initdb");
	const char *password = setup_path(r, "password");
	const char *log = setup_path(r, "setup.log");
	const char *argv[] = {
		text_format("%s/initdb", r->s.pgbin), "-D", staging, "-U", SUPERUSER, "--pwfile", password, "--encoding=UTF8",
		"--data-checksums", "--auth-local=peer", "--auth-host=scram-sha-256", "--no-sync", NULL
	};
	int			code;

	if (!path_remove(staging) || !setup_forget_earlier_data(r) || !file_write(password, r->password, 0600))
		return MTM_EXIT_CONFIG;
	code = setup_wait(process_start(argv, log));
	unlink(password);
	if (code != 0)
		return fail(MTM_EXIT_CONFIG, "initdb failed: %s", file_tail(log, 5));
	if (!file_append(text_format("%s/postgresql.conf", staging), initial_settings) ||
		!file_append(text_format("%s/postgresql.conf", staging),
					 text_format("superuser_reserved_connections = %d\n", r->npeers + 2)) ||
		!file_append(text_format("%s/pg_hba.conf", staging), "host all all all scram-sha-256\n") ||
		(r->choices.standard && !file_append(text_format("%s/postgresql.auto.conf", staging), conf_setting(STANDARD_SETTING, "on"))) ||
		!file_write(setup_path(r, "creating"), "", 0600) || !setup_flush(r))
		return MTM_EXIT_CONFIG;
	if (rename(staging, r->s.dir) != 0)
	{
		fail(MTM_EXIT_CONFIG, "could not rename %s to %s: %s", staging, r->s.dir, strerror(errno));
		unlink(setup_path(r, "creating"));
		return MTM_EXIT_CONFIG;
	}
	return setup_flush(r) ? MTM_EXIT_OK : MTM_EXIT_CONFIG;
}

/* "mtm cluster create" would neither wait for the node nor set the level when it is repeated after a crash */
static enum mtm_exit
configure_cluster(const struct node_run *r, bool restored)
{
	const char *error;
	struct server s = {peer_connect(r, r->self, r->database, &error), r->peer[r->self].name};
	enum mtm_exit rc;

	if (s.conn == NULL)
		return fail(MTM_EXIT_CONNECT, "could not connect to %s: %s", s.who, error);
	(void) connection_wait(s.conn, "SELECT nullif(status, 'online') FROM mtm.status()", r->timeout_s * 1000);

	/* A restored cluster has inherited its choices. */
	if (restored)
		rc = successor_finish(&s);
	else
		rc = r->choices.consistency != NULL ? server_execute(&s, set_consistency_sql(r->choices.consistency)) : MTM_EXIT_OK;
	if (rc == MTM_EXIT_OK && !password_separate_links(r, &s))
		rc = MTM_EXIT_CONFIG;
	if (rc == MTM_EXIT_OK && r->choices.all_databases && !restored)
		rc = databases_replicate_all(&s, SETUP_TIMEOUT_S * 1000);
	PQfinish(s.conn);
	return rc;
}

static int
program_main(void *arg)
{
	const struct subcommand *c = arg;

	setenv("PGPASSWORD", c->password, 1);
	execv(c->argv[0], (char *const *) c->argv);
	return fail(MTM_EXIT_CONFIG, "could not run %s: %s", c->argv[0], strerror(errno));
}

/* Runs an SQL file, unless an earlier attempt has completed it */
static enum mtm_exit
run_script(const struct node_run *r, const char *path, const char *completed)
{
	const char *line = text_format("/%s\n", basename(path));
	const char *argv[] = {
		text_format("%s/psql", r->s.pgbin), "-Xqw", "-v", "ON_ERROR_STOP=1", "-f", path,
		"-d", peer_conninfo(r, r->self, SUPERUSER, r->database), NULL
	};
	struct subcommand c = {r->password, argv};

	if (strstr(completed, line) != NULL)
		return MTM_EXIT_OK;
	progress("running %s", path);
	if (setup_wait(process_start_worker(program_main, &c)) != 0)
		return fail(MTM_EXIT_CONFIG, "%s failed; the next start runs it again from the beginning", path);
	return file_append(setup_path(r, "creating"), line) && setup_flush(r) ? MTM_EXIT_OK : MTM_EXIT_CONFIG;
}

static enum mtm_exit
run_init_scripts(const struct node_run *r, const char *completed)
{
	const char **name = directory_names(r->init_dir);
	enum mtm_exit rc = name != NULL ? MTM_EXIT_OK : MTM_EXIT_CONFIG;

	for (; rc == MTM_EXIT_OK && *name != NULL; name++)
		if (fnmatch("*.sql", *name, 0) == 0)
			rc = run_script(r, text_format("%s/%s", r->init_dir, *name), completed);
	return rc;
}

/* For a volume on which an earlier release created the cluster, but did not finish its setup */
[[nodiscard]] static enum mtm_exit
update_stored_cluster(const struct node_run *r)
{
	const char *error;
	PGconn	   *conn = peer_connect(r, r->self, r->database, &error);

	error = NULL;
	if (conn != NULL && release_check(conn, PEER_ANSWER_MS).verdict == RELEASE_OLD_OBJECTS)
	{
		(void) connection_wait(conn, "SELECT nullif(status, 'online') FROM mtm.status()", r->timeout_s * 1000);
		error = release_update_node(conn);
	}
	PQfinish(conn);
	return error == NULL ? MTM_EXIT_OK : fail(MTM_EXIT_CONFIG, "could not update the extension: %s", error);
}

enum mtm_exit
setup_create_cluster(const struct node_run *r)
{
	const char *password = setup_path(r, "password");
	const char *argv[] = {
		"mtm", "cluster", "create", text_format("node1=%s", peer_conninfo(r, r->self, SUPERUSER, r->database)),
		"--role", r->role, "--password-file", password, "--yes", "--quiet", NULL
	};
	const char *completed = file_read(setup_path(r, "creating"), false);
	const bool	restored = completed != NULL && strncmp(completed, RESTORED_LINE, strlen(RESTORED_LINE)) == 0;
	struct standby s = r->s;
	enum mtm_exit rc;

	s.log = setup_path(r, "setup.log");
	if (completed == NULL || !recover_finish(r) || !setup_write_settings(r))
		return MTM_EXIT_CONFIG;

	/* Health checks use the socket or the endpoint, and must not mistake this server for the final one. */
	rc = standby_start(&s, "-c " CREATING_SETTING "=on -c unix_socket_directories= -c multimaster.http_port=0", SETUP_TIMEOUT_S);
	if (rc == MTM_EXIT_OK)
		rc = update_stored_cluster(r);
	if (rc == MTM_EXIT_OK)
		rc = file_write(password, r->password, 0600) ? run_subcommand(r, argv) : MTM_EXIT_CONFIG;
	unlink(password);
	if (rc == MTM_EXIT_OK)
		rc = configure_cluster(r, restored);
	if (rc == MTM_EXIT_OK && !restored && r->init_dir != NULL)
		rc = run_init_scripts(r, completed);
	if (rc == MTM_EXIT_OK && restored && r->after_restore != NULL)
		rc = run_script(r, r->after_restore, completed);

	/* Stop first: without the marker, the next run would take the server for someone else's. */
	if (rc == MTM_EXIT_OK)
		rc = standby_stop(&s, SETUP_TIMEOUT_S);
	if (rc == MTM_EXIT_OK && (!path_remove(setup_path(r, "creating")) || !setup_flush(r)))
		rc = MTM_EXIT_CONFIG;
	return rc;
}

enum mtm_exit
setup_join(const struct node_run *r, int source)
{
	const char *argv[] = {
		"mtm", "node", "add", "--from", peer_conninfo(r, source, r->role, r->database), "--dir", r->s.dir,
		"--host", r->peer[r->self].host, "--port", text_format("%d", r->s.port), "--pgbin", r->s.pgbin,
		"--timeout", text_format("%d", r->timeout_s), r->max_rate ? "--max-rate" : NULL, r->max_rate, NULL
	};

	/* DIR.mtm may describe a data directory that has been removed since */
	if (!path_exists(text_format("%s/" STANDBY_UNFINISHED, r->s.side)) && !standby_clear_side(&r->s, STANDBY_CONF))
		return MTM_EXIT_CONFIG;
	if (!path_remove(setup_path(r, "creating")) || !path_remove(setup_path(r, "restoring")) ||
		!file_write(setup_path(r, "source"), r->peer[source].name, 0600) ||
		!file_write(setup_path(r, NODE_RUN_SETTINGS),
					r->cert_file ? text_format(NODE_RUN_CERT " = %s\n" NODE_RUN_CERT "_key = %s\n%s", r->cert_file,
											   r->key_file ? r->key_file : "", r->settings) : r->settings, 0600))
		return MTM_EXIT_CONFIG;
	return run_subcommand(r, argv);
}

/*
 * "mtm node add" has only detached the copy from its source's archive.  Our own settings may
 * name the archive of the lost data directory, whose backups the new WAL would corrupt.
 */
bool
setup_finish_join(const struct node_run *r)
{
	static const char *const overrides[][2] = {{"ssl", "off"}, {"synchronous_standby_names", ""}};
	const char *marker = setup_path(r, "source");
	const char *path = text_format("%s/postgresql.auto.conf", r->s.dir);
	const char *text;

	if (!path_exists(marker))
		return true;
	text = file_read(path, false);

	/* What else "mtm node add" has turned off moves to where --set can override it */
	for (size_t i = 0; text != NULL && i < sizeof(overrides) / sizeof(overrides[0]); i++)
	{
		const char *names[] = {overrides[i][0], NULL};
		const char *line = text_format("\n%s", conf_setting(names[0], overrides[i][1]));

		if (strstr(text, line) != NULL)
			text = file_append(text_format("%s/postgresql.conf", r->s.dir), line) ? conf_without(text, names) : NULL;
	}
	return text != NULL && file_write(path, archive_override(text, archive_automatic_command(&r->s)), 0600) &&
		setup_flush(r) && path_remove(setup_path(r, NODE_RUN_SETTINGS)) && path_remove(marker);
}
