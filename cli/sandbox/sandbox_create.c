/*-------------------------------------------------------------------------
 *
 * sandbox_create.c
 *		mtm sandbox create
 *
 * Everything that can be refused is refused before anything is made.  What
 * fails later is undone: the servers are killed, the files removed.
 *
 *-------------------------------------------------------------------------
 */
#include "../server/sandbox.h"

#include <ctype.h>
#include <errno.h>
#include <pwd.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "../base/files.h"
#include "../base/text.h"
#include "../proxy/sandbox_proxy.h"
#include "../server/conf_text.h"
#include "../server/connection.h"
#include "../server/server_sql.h"
#include "../server/server_processes.h"
#include "../server/standard.h"
#include "run.h"
#include "sandbox_servers.h"

#define DEFAULT_TIMEOUT_S 90
#define QUERY_MS 120000
#define ANSWER_MS 10000

struct creation
{
	struct sandbox sb;
	const char *const *settings;
	int			nsettings;
	int			timeout_s;
	bool		keep;
	struct cluster_choices choices;
	bool		per_connection;
	const char *mode;
	const char *password;		/* of the superuser; empty unless the sandbox is private */
};

/* ---- what is checked before anything is made ---- */

static enum mtm_exit
check_setting(const char *setting)
{
	const char *name;
	const char *value;

	(void) conf_parse(setting, &name, &value);
	if (name != NULL && strchr(setting, '\n') == NULL)
		return MTM_EXIT_OK;
	fail(MTM_EXIT_USAGE, "--set \"%s\" is not NAME=VALUE", setting);
	hint("For example --set work_mem=16MB.");
	return MTM_EXIT_USAGE;
}

/*
 * The name goes into a file and into SQL quoted, but a database called
 * "a=b" or "postgres" would only confuse.
 */
static enum mtm_exit
check_database(const char *name)
{
	static const char *const taken[] = {"postgres", "template0", "template1"};

	for (size_t i = 0; i < sizeof(taken) / sizeof(taken[0]); i++)
		if (strcmp(name, taken[i]) == 0)
			return fail(MTM_EXIT_USAGE, "--database \"%s\": every server has that database already", name);
	if (name[0] == '\0' || strlen(name) > 63 || strcspn(name, "=/ \t\r\n'\"\\") != strlen(name))
		return fail(MTM_EXIT_USAGE, "--database \"%s\" cannot be used: the name must have 1 to 63 characters "
					"and no blanks, quotes, backslashes, \"=\" or \"/\"", name);
	return MTM_EXIT_OK;
}

static enum mtm_exit
check_ports(const struct sandbox *sb, int first, int count, const char *option)
{
	if (first + count - 1 > 65535)
		return fail(MTM_EXIT_USAGE, "ports %d to %d are needed, but the highest port is 65535",
					first, first + count - 1);
	for (int port = first; port < first + count; port++)
	{
		int			failed = port_error(port);

		if (failed != 0)
		{
			fail(MTM_EXIT_CONFIG, "port %d of 127.0.0.1, for %s, cannot be used: %s", port,
				 first != sandbox_front_port(sb) ? sandbox_server_name(sb, port - first + 1) : "the proxies", strerror(failed));
			hint("Choose other ports with %s.", option);
			return MTM_EXIT_CONFIG;
		}
	}
	return MTM_EXIT_OK;
}

static enum mtm_exit
check_directory(const struct sandbox *sb)
{
	struct sockaddr_un address;
	struct stat st;
	size_t		longest = strlen(sb->dir) + strlen("/.s.PGSQL.65535");

	if (longest >= sizeof(address.sun_path))
	{
		fail(MTM_EXIT_CONFIG, "the name %s is too long: the path of a socket in it would have %zu characters, "
			 "%zu are allowed", sb->dir, longest, sizeof(address.sun_path) - 1);
		hint("Choose a shorter name, for example /tmp/demo.");
		return MTM_EXIT_CONFIG;
	}
	for (const char *p = sb->dir; *p != '\0'; p++)
		if (iscntrl((unsigned char) *p) || *p == '"' || *p == '\\')
			return fail(MTM_EXIT_CONFIG, "the name %s has a quote, a backslash or a control character", sb->dir);
	if (sb->private && strchr(sb->dir, ',') != NULL)
	{
		fail(MTM_EXIT_CONFIG, "the name %s has a comma, which separates hosts in a connection string", sb->dir);
		hint("Choose a name without one.");
		return MTM_EXIT_CONFIG;
	}
	if (lstat(sb->dir, &st) != 0)
		return errno == ENOENT ? MTM_EXIT_OK :
			fail(MTM_EXIT_CONFIG, "%s cannot be used: %s", sb->dir, strerror(errno));
	if (!S_ISDIR(st.st_mode))
		return fail(MTM_EXIT_REFUSED, "%s exists and is not a directory", sb->dir);
	if (access(text_format("%s/%s", sb->dir, SANDBOX_MARKER), F_OK) == 0)
	{
		fail(MTM_EXIT_REFUSED, "%s is a sandbox already", sb->dir);
		hint("\"mtm sandbox start %s\" starts it, \"mtm sandbox destroy %s\" removes it.", sb->dir, sb->dir);
		return MTM_EXIT_REFUSED;
	}
	if (!directory_is_empty(sb->dir))
	{
		fail(MTM_EXIT_REFUSED, "%s is not empty", sb->dir);
		hint("Specify a directory that is empty or does not exist.");
		return MTM_EXIT_REFUSED;
	}
	if (st.st_uid != geteuid() && st.st_uid != sb->owner)
		return fail(MTM_EXIT_REFUSED, "%s belongs to another user", sb->dir);
	return MTM_EXIT_OK;
}

/* In the owner's process: can it get into the directory? */
static int
probe_directory(void *arg)
{
	const struct sandbox *sb = arg;

	return access(sb->dir, R_OK | W_OK | X_OK) == 0 ? MTM_EXIT_OK : MTM_EXIT_CONFIG;
}

/* *made: we made it, so a failure removes it */
static enum mtm_exit
make_directory(struct sandbox *sb, bool *made)
{
	const mode_t mode = sb->private ? 0700 : 0755;

	*made = false;
	if (!directory_make_parents(sb->dir))
		return MTM_EXIT_CONFIG;
	*made = mkdir(sb->dir, mode) == 0;
	if (!*made && errno != EEXIST)
		return fail(MTM_EXIT_CONFIG, "could not create the directory %s: %s", sb->dir, strerror(errno));
	if (chmod(sb->dir, mode) != 0)
		return fail(MTM_EXIT_CONFIG, "could not change the permissions of %s: %s", sb->dir, strerror(errno));
	if (geteuid() == sb->owner)
		return MTM_EXIT_OK;
	if (chown(sb->dir, sb->owner, (gid_t) -1) != 0)
		return fail(MTM_EXIT_CONFIG, "could not change the owner of %s to %s: %s", sb->dir, ROOTS_USER, strerror(errno));
	if (process_as_user(sb->owner, probe_directory, sb) != MTM_EXIT_OK)
	{
		fail(MTM_EXIT_CONFIG, "the user %s, which runs the servers, cannot access %s", ROOTS_USER, sb->dir);
		hint("Choose a location that all users can access, for example under /tmp or /var/tmp.");
		return MTM_EXIT_CONFIG;
	}
	return MTM_EXIT_OK;
}

/* ---- the work, as the owner ---- */

static enum mtm_exit
run_initdb(const struct sandbox *sb, const char *password)
{
	const char *pwfile = text_format("%s/password" TEMP_SUFFIX, sb->dir);
	pid_t		pids[SANDBOX_MAX_NODES + 1] = {0};
	enum mtm_exit rc = MTM_EXIT_OK;

	if (sb->private &&
		(!file_write(pwfile, password, 0600) ||
		 !file_write(sandbox_password_file(sb), text_format("*:*:*:%s:%s\n", SANDBOX_SUPERUSER, password), 0600)))
		return MTM_EXIT_CONFIG;
	for (int n = 1; n <= sb->servers; n++)
	{
		const char *argv[] = {
			text_format("%s/initdb", sb->pgbin), "-D", sandbox_data_dir(sb, n), "-U", SANDBOX_SUPERUSER,
			"-A", "trust", "-E", "UTF8", "--locale=C.UTF-8", "--data-checksums", "--no-instructions",
			sb->private ? "--pwfile" : NULL, pwfile, NULL
		};

		pids[n] = process_start(argv, sandbox_log(sb, n));
	}
	for (int n = 1; n <= sb->servers; n++)
	{
		if (pids[n] > 0 && process_wait(pids[n]) == 0)
			continue;
		rc = fail(MTM_EXIT_CONFIG, "initdb of %s failed", sandbox_server_name(sb, n));
		progress("%s", file_tail(sandbox_log(sb, n), 6));
	}
	return path_remove(pwfile) ? rc : MTM_EXIT_CONFIG;
}

/*
 * Small but sane: what the extension needs, room for tests, and nothing that
 * trades durability for speed.
 */
static enum mtm_exit
write_settings(const struct creation *c, int node)
{
	const struct sandbox *sb = &c->sb;
	const char *data_dir = sandbox_data_dir(sb, node);
	bool		referee = sandbox_is_referee(sb, node);
	const char *tcp_method = sb->private ? "scram-sha-256" : "trust";
	const char *text = text_format(
		"\n# Written by \"mtm sandbox create\"\n"
		"listen_addresses = '127.0.0.1'\n"
		"port = %d\n"
		"unix_socket_directories = '\"%s\"'\n"
		"unix_socket_permissions = %s\n"
		"cluster_name = '%s'\n"
		"shared_preload_libraries = '%s'\n"
		"wal_level = replica\n"
		"max_connections = 100\n"
		"max_worker_processes = 32\n"
		"max_wal_senders = 16\n"
		"max_replication_slots = 32\n"
		"max_prepared_transactions = 16\n"
		"shared_buffers = 128MB\n"
		"max_wal_size = 2GB\n"
		"checkpoint_timeout = 15min\n"
		"log_line_prefix = '%%m [%%p] %%q%%u@%%d %%a '\n",
		sb->port + node - 1, text_double_quotes(sb->dir, '\''), sb->private ? "0700" : "0777",
		referee ? "referee" : text_format("node%d", node), referee ? "referee" : "multimaster");

	if (!referee && sb->servers > sb->nodes)
		text = text_format("%smultimaster.referee_connstring = '%s'\n", text,
						   text_double_quotes(sandbox_link_conninfo(sb, sb->servers, ""), '\''));

	if (!referee && sb->http_port != 0)
		text = text_format("%smultimaster.http_port = %d\n", text, sb->http_port + node - 1);
	for (int i = 0; i < c->nsettings; i++)
	{
		const char *name;
		const char *value;

		(void) conf_parse(c->settings[i], &name, &value);
		text = text_format("%s%s", text, conf_setting(name, value));
	}
	if (!file_append(text_format("%s/postgresql.conf", data_dir), text))
		return MTM_EXIT_CONFIG;

	/* in the file of ALTER SYSTEM, so that "mtm config reset" can remove it */
	if (!referee && c->choices.standard && !file_append(text_format("%s/postgresql.auto.conf", data_dir), STANDARD_SETTING " = 'on'\n"))
		return MTM_EXIT_CONFIG;

	/* initdb's file also lets ::1 and replication in; this one says no more than the help */
	if (unlink(text_format("%s/pg_hba.conf", data_dir)) != 0 && errno != ENOENT)
		return fail(MTM_EXIT_CONFIG, "could not replace pg_hba.conf of %s: %s",
					sandbox_server_name(sb, node), strerror(errno));
	if (!file_append(text_format("%s/pg_hba.conf", data_dir),
					 text_format("# unix_socket_permissions decides who can make local connections.\n"
								 "local  all          all                trust\n"
								 "host   all          all  127.0.0.1/32  %s\n"
								 "local  replication  all                trust\n"
								 "host   replication  all  127.0.0.1/32  %s\n", tcp_method, tcp_method)))
		return MTM_EXIT_CONFIG;
	return MTM_EXIT_OK;
}

static enum mtm_exit
check_interrupt(void)
{
	if (process_interrupted)
		return fail(MTM_EXIT_TIMEOUT, "interrupted");
	return MTM_EXIT_OK;
}

/* One statement on one node; errors are printed */
static enum mtm_exit
run_sql(const struct sandbox *sb, int node, const char *database, const char *what,
		const char *sql, int nparams, const char *const *params)
{
	const char *error;
	PGconn	   *conn = connection_open(sandbox_conninfo(sb, node, database), QUERY_MS, &error);
	PGresult   *result;
	enum mtm_exit rc = MTM_EXIT_OK;

	if (conn == NULL)
		return check_interrupt() ? MTM_EXIT_TIMEOUT :
			fail(MTM_EXIT_CONNECT, "could not connect to node %d: %s", node, error);
	result = connection_query(conn, sql, nparams, params, QUERY_MS);
	if (PQresultStatus(result) != PGRES_COMMAND_OK && PQresultStatus(result) != PGRES_TUPLES_OK)
		rc = check_interrupt() ? MTM_EXIT_TIMEOUT :
			fail(MTM_EXIT_INTERNAL, "%s failed on node %d: %s", what, node, result_error(result, conn));
	PQclear(result);
	PQfinish(conn);
	return rc;
}

/* An array literal of the conninfo strings of nodes 2..N */
static const char *
peers_array(const struct sandbox *sb)
{
	const char *array = "{";

	for (int n = 2; n <= sb->nodes; n++)
	{
		const char *conninfo = sandbox_link_conninfo(sb, n, sb->database);
		char	   *quoted = text_alloc(strlen(conninfo) * 2 + 1);
		char	   *p = quoted;

		for (; *conninfo != '\0'; conninfo++)
		{
			if (*conninfo == '"' || *conninfo == '\\')
				*p++ = '\\';
			*p++ = *conninfo;
		}
		array = text_format("%s%s\"%s\"", array, n > 2 ? "," : "", quoted);
	}
	return text_format("%s}", array);
}

static enum mtm_exit
make_cluster(const struct creation *c)
{
	const struct sandbox *sb = &c->sb;
	const char *create_database = text_format("CREATE DATABASE \"%s\"", sb->database);
	const char *params[] = {sandbox_link_conninfo(sb, 1, sb->database), peers_array(sb), c->mode};
	enum mtm_exit rc = MTM_EXIT_OK;

	for (int n = 1; n <= sb->nodes && rc == MTM_EXIT_OK; n++)
		rc = run_sql(sb, n, "postgres", "CREATE DATABASE", create_database, 0, NULL);
	if (rc == MTM_EXIT_OK)
		rc = run_sql(sb, 1, sb->database, "CREATE EXTENSION", "CREATE EXTENSION multimaster", 0, NULL);
	if (rc == MTM_EXIT_OK)
	{
		/* Upgrades are rehearsed in a sandbox of an old release, whose function may have no mode. */
		bool		eventual = strcmp(c->mode, "eventual") == 0;

		rc = run_sql(sb, 1, sb->database, "mtm.init_cluster()", eventual ?
					 "SELECT mtm.init_cluster($1, $2::text[], $3)" : "SELECT mtm.init_cluster($1, $2::text[])",
					 eventual ? 3 : 2, params);
	}
	return rc;
}

static enum mtm_exit
create_steps(const struct creation *c)
{
	const struct sandbox *sb = &c->sb;
	node_set	started;
	enum mtm_exit rc = sandbox_write_marker(sb);

	if (rc == MTM_EXIT_OK)
	{
		progress("creating %d database clusters in %s", sb->servers, sb->dir);
		rc = run_initdb(sb, c->password);
	}
	for (int n = 1; n <= sb->servers && rc == MTM_EXIT_OK; n++)
		rc = write_settings(c, n);
	if (rc == MTM_EXIT_OK)
		rc = check_interrupt();
	if (rc == MTM_EXIT_OK)
	{
		progress("starting the servers on ports %d to %d", sb->port, sb->port + sb->servers - 1);
		rc = sandbox_start_servers(sb, sandbox_all(sb), c->timeout_s, &started);
	}
	if (rc == MTM_EXIT_OK)
		rc = check_interrupt();
	if (rc == MTM_EXIT_OK)
	{
		progress("joining the nodes into a cluster, database %s", sb->database);
		rc = make_cluster(c);
	}
	if (rc == MTM_EXIT_OK)
		rc = sandbox_wait_online(sb, sandbox_all(sb), c->timeout_s);
	if (rc == MTM_EXIT_OK && strcmp(c->choices.consistency, "relaxed") != 0)
		rc = run_sql(sb, 1, sb->database, "mtm.set_consistency()", set_consistency_sql(c->choices.consistency), 0, NULL);
	if (rc == MTM_EXIT_OK && c->choices.all_databases)
		rc = run_sql(sb, 1, sb->database, "mtm.replicate_all_databases()", "SELECT FROM mtm.replicate_all_databases()", 0, NULL);
	if (rc == MTM_EXIT_OK && sb->proxy)
		rc = sandbox_write_proxies(sb, c->password, c->per_connection, c->choices.all_databases, c->choices.standard);
	if (rc == MTM_EXIT_OK && sb->proxy)
		rc = sandbox_start_proxies(sb, c->timeout_s);
	return rc;
}

static int
create_as_owner(void *arg)
{
	const struct creation *c = arg;
	enum mtm_exit rc;

	process_catch_signals();
	umask(022);
	rc = create_steps(c);
	if (rc == MTM_EXIT_OK)
		return rc;

	if (c->sb.proxy)
		sandbox_stop_proxies(&c->sb);
	for (int n = 1; n <= c->sb.servers; n++)
		server_end_for_good(sandbox_data_dir(&c->sb, n), 10000);
	if (c->keep)
		progress("the files were left in %s", c->sb.dir);
	else if (directory_clear_last(c->sb.dir, SANDBOX_MARKER))
	{
		progress("the servers were stopped, and everything created in %s was removed", c->sb.dir);
		hint("Use --keep to preserve the files, including the server logs.");
	}
	return rc;
}

/* For --if-not-exists.  The marker is written first, so only a running cluster proves that the creation was completed. */
static bool
is_running_already(const struct sandbox *wanted)
{
	struct sandbox sb;
	const char *error;
	PGconn	   *conn;
	bool		is_complete;

	if (!path_exists(text_format("%s/%s", wanted->dir, SANDBOX_MARKER)) || sandbox_open(wanted->dir, &sb) != MTM_EXIT_OK ||
		sb.nodes != wanted->nodes || sb.servers != wanted->servers || sb.port != wanted->port || sb.proxy != wanted->proxy)
		return false;
	conn = connection_open(sandbox_conninfo(&sb, 1, wanted->database), ANSWER_MS, &error);
	is_complete = conn != NULL && connection_value(conn, "SELECT 1 FROM mtm.status() WHERE status = 'online'", 0, ANSWER_MS) != NULL;
	PQfinish(conn);
	return is_complete;
}

static enum mtm_exit
choose_authentication(const struct invocation *inv, struct creation *c)
{
	const char *variable = getenv("MTM_SANDBOX_AUTH");
	const char *method = option_text(inv, OPT_AUTH, variable != NULL && variable[0] != '\0' ? variable : "password");

	c->sb.private = strcmp(method, "password") == 0;
	if (!c->sb.private && strcmp(method, "trust") != 0)
		return fail(MTM_EXIT_USAGE, "MTM_SANDBOX_AUTH \"%s\" is not one of: %s", method, option_defs[OPT_AUTH].choices);
	c->password = c->sb.private ? make_password() : "";
	return c->password != NULL ? MTM_EXIT_OK : fail(MTM_EXIT_INTERNAL, "could not get random bytes");
}

enum mtm_exit
run_sandbox_create(const struct invocation *inv)
{
	struct creation c = {
		.keep = option_given(inv, OPT_KEEP),
		.sb.database = option_text(inv, OPT_DATABASE, "mydb"),
		.mode = option_text(inv, OPT_CLUSTER_MODE, "synchronous"),
		.per_connection = strcmp(option_text(inv, OPT_BALANCE, "client"), "connection") == 0,
	};
	enum mtm_exit rc;
	const bool	referee = option_given(inv, OPT_REFEREE);
	bool		made;

	if (!option_int(inv, OPT_NODES, referee ? 2 : 3, 2, SANDBOX_MAX_NODES, &c.sb.nodes) ||
		!option_int(inv, OPT_PORT, 7541, 1024, 65535, &c.sb.port) ||
		!option_int(inv, OPT_TIMEOUT, DEFAULT_TIMEOUT_S, 1, 3600, &c.timeout_s) ||
		choices_from_options(inv, &c.choices) != MTM_EXIT_OK)
		return MTM_EXIT_USAGE;
	/* the name that the extension knows */
	if (strcmp(c.mode, "asynchronous") == 0)
		c.mode = "eventual";
	if (c.choices.consistency == NULL)
		c.choices.consistency = "relaxed";
	if (c.choices.standard && strcmp(c.mode, "eventual") == 0)
		return fail(MTM_EXIT_USAGE, "--standard cannot be used with --mode eventual: a standard cluster is synchronous");
	if (referee && c.sb.nodes != 2)
		return fail(MTM_EXIT_USAGE, "--referee is for two nodes, not %d", c.sb.nodes);
	if (referee && strcmp(c.mode, "eventual") == 0)
		return fail(MTM_EXIT_USAGE, "--referee cannot be used with --mode eventual, which needs no majority");
	if (strcmp(c.choices.consistency, "relaxed") != 0 && strcmp(c.mode, "eventual") == 0)
		return fail(MTM_EXIT_USAGE, "--consistency %s cannot be used with --mode eventual, whose nodes do not wait for each other", c.choices.consistency);
	if (c.choices.all_databases && strcmp(c.mode, "eventual") == 0)
		return fail(MTM_EXIT_USAGE, "--all-databases cannot be used with --mode eventual: an asynchronous cluster replicates one database");
	c.sb.servers = c.sb.nodes + referee;
	if (option_given(inv, OPT_HTTP_PORT) &&
		!option_int(inv, OPT_HTTP_PORT, 0, 1024, 65535, &c.sb.http_port))
		return MTM_EXIT_USAGE;
	c.sb.proxy = option_given(inv, OPT_PROXY);
	if (option_given(inv, OPT_BALANCE) && !c.sb.proxy)
		return fail(MTM_EXIT_USAGE, "--balance requires --proxy");
	/* all that the sandbox needs in one row, unless told otherwise */
	if ((c.sb.proxy || c.choices.standard) && c.sb.http_port == 0)
		c.sb.http_port = c.sb.port + c.sb.servers;
	if (c.sb.http_port != 0 && abs(c.sb.http_port - c.sb.port) < c.sb.servers)
		return fail(MTM_EXIT_USAGE, "--http-port %d: the %d HTTP ports would overlap the servers' ports",
					c.sb.http_port, c.sb.servers);
	c.nsettings = option_values(inv, OPT_SET, &c.settings);
	rc = choose_authentication(inv, &c);
	if (rc == MTM_EXIT_OK)
		rc = check_database(c.sb.database);
	for (int i = 0; i < c.nsettings && rc == MTM_EXIT_OK; i++)
		rc = check_setting(c.settings[i]);
	if (rc != MTM_EXIT_OK)
		return rc;

	sandbox_clear_environment();
	c.sb.dir = path_for_directory(inv->argument[0]);
	if (c.sb.dir == NULL)
		return MTM_EXIT_CONFIG;
	if (option_given(inv, OPT_IF_NOT_EXISTS) && is_running_already(&c.sb))
		return nothing_changed("%s is a sandbox already", c.sb.dir);
	rc = process_server_user(&c.sb.owner);
	if (rc == MTM_EXIT_OK)
		rc = check_directory(&c.sb);
	if (rc == MTM_EXIT_OK)
		rc = sandbox_find_pgbin(option_text(inv, OPT_PGBIN, NULL), &c.sb.pgbin);
	if (rc == MTM_EXIT_OK && c.sb.proxy)
		rc = sandbox_check_proxies();
	if (rc == MTM_EXIT_OK)
		rc = check_ports(&c.sb, c.sb.port, c.sb.servers, "--port");
	if (rc == MTM_EXIT_OK && c.sb.http_port != 0)
		rc = check_ports(&c.sb, c.sb.http_port, c.sb.servers, "--http-port");
	if (rc == MTM_EXIT_OK && c.sb.proxy)
		rc = check_ports(&c.sb, sandbox_front_port(&c.sb), sandbox_last_port(&c.sb) - sandbox_front_port(&c.sb) + 1, "--port");
	if (rc != MTM_EXIT_OK)
		return rc;

	rc = make_directory(&c.sb, &made);
	if (rc == MTM_EXIT_OK)
		rc = process_as_user(c.sb.owner, create_as_owner, &c);
	if (rc != MTM_EXIT_OK)
	{
		/* only when it is empty: --keep leaves it */
		if (made)
			rmdir(c.sb.dir);
		return rc;
	}
	if (c.sb.http_port != 0)
		progress("status page: http://127.0.0.1:%d/", c.sb.http_port);
	progress("ready: psql \"$(mtm sandbox uri %s 1)\"", inv->argument[0]);
	return MTM_EXIT_OK;
}
