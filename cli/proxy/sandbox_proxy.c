/*-------------------------------------------------------------------------
 *
 * sandbox_proxy.c
 *		HAProxy and PgBouncer of a sandbox made with --proxy.
 *
 * Ports follow those of the nodes and, unless --http-port says otherwise, of
 * their health endpoints: HAProxy's front ends, PgBouncer.  Each of the two runs in a directory of its own,
 * by which its processes are known.
 *
 *-------------------------------------------------------------------------
 */
#include "../server/sandbox.h"

#include <errno.h>
#include <signal.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../base/clock.h"
#include "../base/files.h"
#include "../base/text.h"
#include "../server/connection.h"
#include "../server/server_processes.h"
#include "config_file.h"
#include "proxies.h"
#include "proxy_config.h"
#include "sandbox_proxy.h"

#define ANSWER_MS 1000
#define QUERY_MS 10000
#define POLL_MS 50
#define STOP_MS 5000

static const char *const proxy_names[] = {"haproxy", "pgbouncer"};

#define PROXIES ((int) (sizeof(proxy_names) / sizeof(proxy_names[0])))

int
sandbox_front_port(const struct sandbox *sb)
{
	return sb->port + 2 * sb->servers;
}

int
sandbox_pgbouncer_port(const struct sandbox *sb)
{
	return sandbox_front_port(sb) + FRONT_COUNT;
}

int
sandbox_last_port(const struct sandbox *sb)
{
	return sb->proxy ? sandbox_pgbouncer_port(sb) : sb->port + sb->servers - 1;
}

const char *
sandbox_proxy_dir(const struct sandbox *sb, const char *name)
{
	return text_format("%s/%s", sb->dir, name);
}

const char *
sandbox_haproxy_socket(const struct sandbox *sb)
{
	return text_format("%s/haproxy/admin.sock", sb->dir);
}

const char *
sandbox_pgbouncer_conninfo(const struct sandbox *sb, const char *database)
{
	return sandbox_port_conninfo(sb, SANDBOX_HOST, sandbox_pgbouncer_port(sb), database);
}

static const char *
find_proxy(const char *name)
{
	static const char *const places[] = {"/usr/sbin", "/usr/local/sbin", "/usr/bin", "/usr/local/bin"};

	for (size_t i = 0; i < sizeof(places) / sizeof(places[0]); i++)
	{
		const char *path = text_format("%s/%s", places[i], name);

		if (access(path, X_OK) == 0)
			return path;
	}
	fail(MTM_EXIT_CONFIG, "the program %s, which --proxy starts, is not installed", name);
	hint("On Debian: apt-get install haproxy pgbouncer");
	return NULL;
}

enum mtm_exit
sandbox_check_proxies(void)
{
	for (int i = 0; i < PROXIES; i++)
		if (find_proxy(proxy_names[i]) == NULL)
			return MTM_EXIT_CONFIG;
	return MTM_EXIT_OK;
}

/* The cluster as the configuration wants it, without asking anybody */
static void
make_view(const struct sandbox *sb, struct cluster_view *view)
{
	memset(view, 0, sizeof(*view));
	view->n = sb->nodes;
	view->database = sb->database;
	for (int n = 1; n <= sb->nodes; n++)
		view->node[n - 1] = (struct cluster_node)
	{
		.id = n,.host = "127.0.0.1",.port = sb->port + n - 1,.http_port = sb->http_port + n - 1
	};
}

enum mtm_exit
sandbox_write_proxies(const struct sandbox *sb, const char *password, bool per_connection, bool all_databases,
					  bool standard)
{
	const char *haproxy_dir = sandbox_proxy_dir(sb, "haproxy");
	const char *pgbouncer_dir = sandbox_proxy_dir(sb, "pgbouncer");
	struct cluster_view *view = text_alloc(sizeof(*view));
	struct haproxy_options haproxy = {
		.listen = "127.0.0.1",
		.port = sandbox_front_port(sb),
		.admin_socket = sandbox_haproxy_socket(sb),
		.endpoint = true,
		.per_connection = per_connection,
		.cancel_script = text_format("%s/cancel.lua", haproxy_dir),
	};
	struct pgbouncer_options pgbouncer = {
		.listen = "127.0.0.1",
		.port = sandbox_pgbouncer_port(sb),
		.haproxy_host = "127.0.0.1",
		.haproxy_port = sandbox_front_port(sb),
		.auth_type = sb->private ? "scram-sha-256" : "trust",
		.auth_file = text_format("%s/userlist.txt", pgbouncer_dir),
		.admin_users = SANDBOX_SUPERUSER,
		.pool_mode = standard ? "session" : "transaction",
		.socket_dir = "",
		.log_file = "",			/* it goes to output.log, as HAProxy's */
		.pid_file = "",			/* we know it by its directory */
		.all_databases = all_databases,
		.server_tls = "prefer",
	};
	const char *text;
	const char *ini;
	int			room = 0;

	if (standard)
	{
		const char *error;
		PGconn	   *conn = connection_open(sandbox_conninfo(sb, 1, sb->database), QUERY_MS, &error);

		if (conn == NULL)
			return fail(MTM_EXIT_CONNECT, "could not connect to node 1: %s", error);
		room = session_pool_size(conn, sb->nodes, QUERY_MS);
		PQfinish(conn);
	}
	pgbouncer_default_sizes(&pgbouncer, room);
	make_view(sb, view);
	text = haproxy_config_text(view, &haproxy);
	ini = pgbouncer_config_text(sb->database, &pgbouncer);
	if (text == NULL || ini == NULL)
		return MTM_EXIT_CONFIG;
	for (int i = 0; i < PROXIES; i++)
		if (mkdir(sandbox_proxy_dir(sb, proxy_names[i]), 0755) != 0)
			return fail(MTM_EXIT_CONFIG, "could not create the directory %s: %s",
						sandbox_proxy_dir(sb, proxy_names[i]), strerror(errno));
	if (!file_append(text_format("%s/haproxy.cfg", haproxy_dir), text) ||
		!file_append(haproxy.cancel_script, config_with_checksum(haproxy_cancel_script)) ||
		!file_append(text_format("%s/pgbouncer.ini", pgbouncer_dir), ini) ||
		!file_write(pgbouncer.auth_file, text_format("\"%s\" \"%s\"\n", SANDBOX_SUPERUSER, password), 0600))
		return MTM_EXIT_CONFIG;
	return MTM_EXIT_OK;
}

static bool
proxy_answers(const struct sandbox *sb, int which, const char **error)
{
	PGconn	   *conn;

	if (which == 0)
		return haproxy_command(sandbox_haproxy_socket(sb), "show info", ANSWER_MS, error) != NULL;
	conn = pgbouncer_open(sandbox_pgbouncer_conninfo(sb, "pgbouncer"), ANSWER_MS, error);
	PQfinish(conn);
	return conn != NULL;
}

enum mtm_exit
sandbox_start_proxies(const struct sandbox *sb, int timeout_s)
{
	int64_t		deadline = clock_ms() + (int64_t) timeout_s * 1000;

	for (int i = 0; i < PROXIES; i++)
	{
		const char *dir = sandbox_proxy_dir(sb, proxy_names[i]);
		const char *program = find_proxy(proxy_names[i]);
		const char *haproxy_argv[] = {program, "-W", "-db", "-f", text_format("%s/haproxy.cfg", dir), NULL};
		const char *pgbouncer_argv[] = {program, text_format("%s/pgbouncer.ini", dir), NULL};
		const char *log = text_format("%s/output.log", dir);
		struct server_state state;
		const char *error;
		pid_t		pid;

		if (program == NULL)
			return MTM_EXIT_CONFIG;
		server_inspect(dir, &state);
		/* one that is there may not answer yet */
		pid = state.processes > 0 ? 0 : process_start_daemon(i == 0 ? haproxy_argv : pgbouncer_argv, dir, log);
		if (pid < 0)
			return MTM_EXIT_INTERNAL;
		while (!proxy_answers(sb, i, &error))
		{
			if ((pid > 0 && process_ended(pid, NULL)) || clock_ms() > deadline || process_interrupted)
			{
				fail(MTM_EXIT_CONFIG, "%s did not start: %s", proxy_names[i], error);
				progress("%s", file_tail(log, 6));
				return MTM_EXIT_CONFIG;
			}
			sleep_ms(POLL_MS);
		}
		if (pid > 0)
			progress("%s: started", proxy_names[i]);
	}
	return MTM_EXIT_OK;
}

enum mtm_exit
sandbox_stop_proxies(const struct sandbox *sb)
{
	for (int i = PROXIES - 1; i >= 0; i--)
	{
		const char *dir = sandbox_proxy_dir(sb, proxy_names[i]);

		if (!server_signal(dir, SIGKILL, STOP_MS))
			return fail(MTM_EXIT_TIMEOUT, "%s did not exit", proxy_names[i]);
	}
	return MTM_EXIT_OK;
}

/* "running", or what helps */
const char *
sandbox_proxy_state(const struct sandbox *sb, int which, const char **name)
{
	const char *error;

	*name = which < PROXIES ? proxy_names[which] : NULL;
	if (*name == NULL)
		return NULL;
	return proxy_answers(sb, which, &error) ? "running" : "stopped";
}
