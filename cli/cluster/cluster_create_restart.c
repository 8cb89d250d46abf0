/*-------------------------------------------------------------------------
 *
 * cluster_create_restart.c
 *		Restarts servers so that they load the library.
 *
 * If can_restart() allows it, a server on this machine is restarted with the tool that started it:
 * either Debian's pg_ctlcluster, which uses systemd if that is running, or pg_ctl.  If the server fails
 * to start with the new settings, we restore the old ones.  Any other server, such as a remote one or
 * one under a supervisor, must be restarted by the administrator, and we wait for that.
 *
 */
#include "cluster_create.h"

#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../base/clock.h"
#include "../base/files.h"
#include "../base/process.h"
#include "../base/text.h"
#include "../server/connection.h"
#include "../server/sandbox.h"
#include "../server/server_processes.h"

#define PG_CTLCLUSTER	"/usr/bin/pg_ctlcluster"
#define DEBIAN_CONFIG	"/etc/postgresql/"
#define POLL_MS			500
#define MANY_LINES		100
#define MAX_WORDS		80		/* maximum length of argv in run_program() */
#define IDENTITY_SQL	"SELECT system_identifier || '/' || extract(epoch FROM pg_postmaster_start_time()) FROM pg_control_system()"

/*
 * Extracts Debian's version and cluster name from the path of the configuration file.  Returns false if
 * the server is not managed by postgresql-common.
 */
static bool
debian_cluster(const struct member *m, const char **version, const char **name)
{
	const char *p = m->config_file;
	size_t		len;

	if (strncmp(p, DEBIAN_CONFIG, strlen(DEBIAN_CONFIG)) != 0)
		return false;
	p += strlen(DEBIAN_CONFIG);
	len = strcspn(p, "/");
	*version = text_format("%.*s", (int) len, p);
	p += len + (p[len] == '/');
	len = strcspn(p, "/");
	*name = text_format("%.*s", (int) len, p);
	return p[len] == '/';
}

const char *
restart_command(const struct member *m)
{
	const char *version;
	const char *name;

	return debian_cluster(m, &version, &name) ? text_format("pg_ctlcluster %s %s restart", version, name) :
		text_format("pg_ctl restart -D %s", text_shell_word(m->data_directory));
}

/*
 * Does the process's cgroup suggest that systemd manages it?  A service that we are in ourselves, such
 * as sshd, does not count unless its name contains "postgres".
 */
static bool
is_service(pid_t pid)
{
	const char *group = file_tail(text_format("/proc/%d/cgroup", (int) pid), MANY_LINES);

	return strstr(group, "postgres") != NULL ||
		(strstr(text_format("%s\n", group), ".service\n") != NULL && strcmp(group, file_tail("/proc/self/cgroup", MANY_LINES)) != 0);
}

/*
 * Can a restarted server keep logging to the same place?  If its stderr is a pipe or socket, we cannot
 * reopen that, which is harmless only if it uses the logging collector.
 */
static bool
can_continue_log(const struct member *m, pid_t pid)
{
	struct stat st;

	return (stat(text_format("/proc/%d/fd/2", (int) pid), &st) == 0 && (S_ISREG(st.st_mode) || S_ISCHR(st.st_mode))) ||
		server_value(&m->s, "SELECT 1 WHERE current_setting('logging_collector')::bool") != NULL;
}

bool
can_restart(const struct member *m)
{
	const char *version;
	const char *name;
	struct stat st;
	struct server_state state;
	pid_t		pid;

	if (!m->here || stat(m->data_directory, &st) != 0 || (geteuid() != 0 && geteuid() != st.st_uid))
		return false;

	/*
	 * Do not restart a server that runs under a supervisor, which would take that for a crash.  pg_ctl
	 * makes the postmaster a session leader, whereas a supervisor's child normally is not one.
	 */
	pid = read_pid_file(m->data_directory);
	server_inspect(m->data_directory, &state);
	if (state.contained || pid <= 1 || getsid(pid) != pid || path_exists(text_format("%s/patroni.dynamic.json", m->data_directory)))
		return false;
	/* only root can restart a systemd unit */
	if (debian_cluster(m, &version, &name))
		return access(PG_CTLCLUSTER, X_OK) == 0 && (geteuid() == 0 || !is_service(pid));
	return !is_service(pid) && can_continue_log(m, pid);
}

struct restart
{
	struct member *m;
	const char *verb;			/* action for pg_ctlcluster: "restart" or "start" */
	const char *pg_ctl;
	const char *log;
	const char *output;			/* file that receives the program's output */
};

/*
 * Runs a program and returns its exit code.  PostgreSQL's environment variables are removed, because the
 * server would inherit them and use our password for its own connections to other servers.
 */
static int
run_program(const char *const *program, const char *output)
{
	const char *argv[MAX_WORDS] = {"/usr/bin/env"};
	int			n = 1;
	pid_t		pid;

	for (char **variable = environ; *variable != NULL && n < MAX_WORDS / 2; variable++)
	{
		if (!is_postgres_variable(*variable))
			continue;
		argv[n++] = "-u";
		argv[n++] = text_format("%.*s", (int) strcspn(*variable, "="), *variable);
	}
	while (*program != NULL && n < MAX_WORDS - 1)
		argv[n++] = *program++;
	/* Use a separate process session.  Otherwise Ctrl-C at the terminal would leave the server stopped. */
	pid = process_start_daemon(argv, "/", output);
	return pid < 0 ? MTM_EXIT_INTERNAL : process_wait(pid);
}

/* The server's options with a relative -D made absolute, or NULL if they can be reused as they are */
static const char *
relocated_options(const struct member *m)
{
	static const char prefix[] = " \"-D\" \"";
	const char *line = file_read(text_format("%s/postmaster.opts", m->data_directory), true);
	const char *options = line ? strstr(line, " \"") : NULL;
	const char *path = options ? strstr(options, prefix) : NULL;
	const char *directory = m->data_directory;
	const char *rest;

	if (path == NULL)
		return NULL;
	path += strlen(prefix);
	if (path[0] == '/')
		return NULL;
	rest = path + strcspn(path, "\"");
	/* -D locates postgresql.conf, unless another option does */
	if (strstr(options, "config_file=") == NULL && strstr(options, "config-file=") == NULL)
		directory = dirname(text_copy(m->config_file));
	return text_format("%.*s\"%s\"%.*s", (int) (path - options), options, text_shell_word(directory), (int) strcspn(rest, "\n"), rest);
}

static int
run_pg_ctl(void *arg)
{
	const struct restart *r = arg;
	const char *options = relocated_options(r->m);

	/* This also starts a stopped server, and unlike "start" it reuses the previous options. */
	const char *argv[] = {
		r->pg_ctl, "restart", "-D", r->m->data_directory, "-w", "-l", r->log, "-m", "fast", options ? "-o" : NULL, options, NULL
	};

	return run_program(argv, r->output);
}

static int
put_settings_back(void *arg)
{
	const struct restart *r = arg;

	return file_write(text_format("%s/postgresql.auto.conf", r->m->data_directory), r->m->old_settings, 0600) ?
		MTM_EXIT_OK : MTM_EXIT_CONFIG;
}

static int
run(struct restart *r, uid_t owner)
{
	const char *version;
	const char *name;
	const char *argv[] = {PG_CTLCLUSTER, NULL, NULL, r->verb, NULL};

	if (!debian_cluster(r->m, &version, &name))
		return process_as_user(owner, run_pg_ctl, r);
	argv[1] = version;
	argv[2] = name;
	return run_program(argv, r->output);
}

/* Returns the target of the link /proc/PID/what, or "/dev/null" if that is not a path (a pipe, for example) */
static const char *
link_of(pid_t pid, const char *what)
{
	char		target[4096];
	ssize_t		len = readlink(text_format("/proc/%d/%s", (int) pid, what), target, sizeof(target) - 1);

	if (len <= 0 || target[0] != '/')
		return "/dev/null";
	target[len] = '\0';
	return text_copy(target);
}

static enum mtm_exit
restart_here(struct member *m)
{
	char		output[] = "/tmp/mtm-restart.XXXXXX";
	int			fd = mkstemp(output);
	pid_t		postmaster = read_pid_file(m->data_directory);
	struct restart r = {m, "restart", NULL, link_of(postmaster, "fd/2"), output};
	const char *program = link_of(postmaster, "exe");
	const char *version;
	const char *name;
	struct stat st;
	enum mtm_exit rc;
	struct server_state state;
	bool		back;

	if (fd < 0 || stat(m->data_directory, &st) != 0)
		return fail(MTM_EXIT_INTERNAL, "could not create a file in /tmp, or find %s", m->data_directory);
	/* pg_ctl runs as the server's user, which can open a file in /tmp only if it owns the file. */
	if (!debian_cluster(m, &version, &name) && fchown(fd, st.st_uid, (gid_t) -1) != 0)
		return fail(MTM_EXIT_INTERNAL, "could not change the owner of %s to the server's user", output);
	close(fd);
	r.pg_ctl = text_format("%.*s/pg_ctl", (int) (strrchr(program, '/') - program), program);
	if (run(&r, st.st_uid) == 0)
	{
		unlink(output);
		return MTM_EXIT_OK;
	}
	rc = fail(MTM_EXIT_CONFIG, "%s did not restart:\n%s", m->name, file_tail(output, 12));
	r.verb = "start";
	server_inspect(m->data_directory, &state);
	back = state.postmaster != postmaster && m->old_settings != NULL &&
		process_as_user(st.st_uid, put_settings_back, &r) == MTM_EXIT_OK;
	if (state.postmaster == postmaster)
		hint("It is still running. Restart it (%s), and run the command again.", restart_command(m));
	else if (run(&r, st.st_uid) == 0 && back)
		hint("It is running again with its old settings. Fix the cause, and run the command again.");
	else
		hint("It is not running. Fix the cause, start it, and run the command again.");
	unlink(output);
	return rc;
}

/* Waits until the server has a new start time and accepts our connection */
static enum mtm_exit
wait_for_restart(struct creation *c, struct member *m, int64_t deadline)
{
	const char *old = m->identity;
	const char *error = "it was not restarted";

	while (!process_interrupted && clock_ms() < deadline)
	{
		member_disconnect(m);
		if (member_connect(c, m, &error))
		{
			m->identity = server_value(&m->s, IDENTITY_SQL);
			if (m->identity != NULL && strcmp(m->identity, old) != 0)
				return MTM_EXIT_OK;
			error = "it was not restarted";
		}
		sleep_ms(POLL_MS);
	}
	fail(MTM_EXIT_TIMEOUT, "%s: %s", m->name, process_interrupted ? "interrupted before it was restarted" : error);
	hint("Restart it (%s), then run the command again to resume.", restart_command(m));
	return MTM_EXIT_TIMEOUT;
}

static pid_t
begin_restart(const struct creation *c, struct member *m)
{
	pid_t		pid;

	progress("%s: restarting", m->name);
	fflush(NULL);
	pid = fork();
	if (pid != 0)
		return pid;
	/* A checkpoint now shortens the shutdown checkpoint, and therefore the downtime. */
	PQclear(connection_query(m->s.conn, "CHECKPOINT", 0, NULL, c->timeout_s * 1000));
	_exit(restart_here(m));
}

enum mtm_exit
restart_members(struct creation *c)
{
	int64_t		deadline = clock_ms() + (int64_t) c->timeout_s * 1000;
	pid_t		children[MAX_MEMBERS] = {0};
	enum mtm_exit rc = MTM_EXIT_OK;

	for (int i = 0; i < c->n; i++)
		if (c->member[i].restart && !can_restart(&c->member[i]))
			progress("%s: restart it now, on its machine: %s (or through its supervisor, if it has one)",
					 c->member[i].name, restart_command(&c->member[i]));
	if (process_interrupted)
		return fail(MTM_EXIT_TIMEOUT, "interrupted before any server was restarted");

	/*
	 * Restart the servers in parallel.  They are not a cluster yet, so none could take over another's
	 * clients.
	 */
	for (int i = 0; i < c->n; i++)
		if (c->member[i].restart && can_restart(&c->member[i]))
			children[i] = begin_restart(c, &c->member[i]);
	for (int i = 0; i < c->n; i++)
	{
		int			code = children[i] == 0 ? MTM_EXIT_OK : children[i] < 0 ?
			(int) fail(MTM_EXIT_INTERNAL, "could not start a process to restart %s", c->member[i].name) : process_wait(children[i]);

		if (rc == MTM_EXIT_OK)
			rc = (enum mtm_exit) code;
	}
	if (process_interrupted)
	{
		fail(MTM_EXIT_TIMEOUT, "interrupted: the servers are running, but do not form a cluster yet");
		hint("Run the command again to resume.");
		return MTM_EXIT_TIMEOUT;
	}
	for (int i = 0; i < c->n && rc == MTM_EXIT_OK; i++)
		if (c->member[i].restart)
			rc = wait_for_restart(c, &c->member[i], deadline);
	return rc;
}

enum mtm_exit
restart_local_server(struct creation *c, const char *conninfo, const char *dir)
{
	struct member *m = &c->member[c->n++];
	const char *error;

	*m = (struct member) {.name = dir,.s.who = dir,.given = conninfo,.data_directory = dir,.here = true,.restart = true};
	if (!member_connect(c, m, &error))
		return fail(MTM_EXIT_CONNECT, "could not connect to the server in %s: %s", dir, error);
	m->identity = server_value(&m->s, IDENTITY_SQL);
	m->config_file = server_value(&m->s, "SHOW config_file");
	return m->identity != NULL && m->config_file != NULL ? restart_members(c) : MTM_EXIT_CONNECT;
}
