/*-------------------------------------------------------------------------
 *
 * sandbox_run.c
 *		mtm sandbox start, stop, kill, uri and destroy
 *
 *-------------------------------------------------------------------------
 */
#include "../server/sandbox.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "../base/files.h"
#include "../base/text.h"
#include "../proxy/proxy_config.h"
#include "../proxy/sandbox_proxy.h"
#include "../server/server_processes.h"
#include "run.h"
#include "sandbox_servers.h"

#define DEFAULT_TIMEOUT_S 60
#define KILL_MS 10000

/* One verb on one node or all, on its way to the owner's process */
struct action
{
	struct sandbox sb;
	node_set	nodes;
	const struct invocation *inv;
	int			timeout_s;
};

/* Opens the sandbox, checks the node and the user, and runs work as the owner. */
static enum mtm_exit
act(const struct invocation *inv, int (*work) (void *arg))
{
	struct action a = {.inv = inv};
	enum mtm_exit rc;
	int			node;

	if (!option_int(inv, OPT_TIMEOUT, DEFAULT_TIMEOUT_S, 1, 3600, &a.timeout_s))
		return MTM_EXIT_USAGE;
	sandbox_clear_environment();
	rc = sandbox_open(inv->argument[0], &a.sb);
	if (rc == MTM_EXIT_OK)
		rc = sandbox_node_argument(&a.sb, inv->argument[1], &node);
	if (rc == MTM_EXIT_OK)
		rc = sandbox_check_owner(&a.sb);
	if (rc != MTM_EXIT_OK)
		return rc;
	a.nodes = node == 0 ? sandbox_all(&a.sb) : NODE_BIT(node);
	return process_as_user(a.sb.owner, work, &a);
}

static int
start_work(void *arg)
{
	const struct action *a = arg;
	node_set	started;
	enum mtm_exit rc;

	for (int n = 1; n <= a->sb.servers; n++)
	{
		struct server_state state;

		if (!(a->nodes & NODE_BIT(n)))
			continue;
		server_inspect(sandbox_data_dir(&a->sb, n), &state);
		if (state.paused)
		{
			fail(MTM_EXIT_REFUSED, "%s is running, but paused", sandbox_server_name(&a->sb, n));
			hint("Use \"mtm sandbox kill %s %s --signal CONT\" to resume it.", a->sb.dir, sandbox_server_word(&a->sb, n));
			return MTM_EXIT_REFUSED;
		}
	}
	rc = sandbox_start_servers(&a->sb, a->nodes, a->timeout_s, &started);
	for (int n = 1; n <= a->sb.servers && rc == MTM_EXIT_OK; n++)
		if (a->nodes & NODE_BIT(n))
			progress("%s: %s", sandbox_server_name(&a->sb, n), started & NODE_BIT(n) ? "started" : "already running");
	/* all of the sandbox, not one server of it */
	if (rc == MTM_EXIT_OK && a->sb.proxy && a->inv->argument[1] == NULL)
		rc = sandbox_start_proxies(&a->sb, a->timeout_s);
	if (rc == MTM_EXIT_OK && option_given(a->inv, OPT_WAIT))
	{
		rc = sandbox_wait_online(&a->sb, a->nodes, a->timeout_s);
		if (rc == MTM_EXIT_TIMEOUT)
			hint("For details, see \"mtm sandbox status %s\" and the server logs %s/node*.log.",
				 a->sb.dir, a->sb.dir);
	}
	return rc;
}

enum mtm_exit
run_sandbox_start(const struct invocation *inv)
{
	return act(inv, start_work);
}

static int
stop_work(void *arg)
{
	const struct action *a = arg;
	pid_t		pids[SANDBOX_MAX_NODES + 1] = {0};
	enum mtm_exit rc = MTM_EXIT_OK;

	if (a->sb.proxy && a->inv->argument[1] == NULL)
	{
		rc = sandbox_stop_proxies(&a->sb);
		if (rc == MTM_EXIT_OK)
			progress("haproxy, pgbouncer: stopped");
	}
	for (int n = 1; n <= a->sb.servers; n++)
	{
		const char *data_dir = sandbox_data_dir(&a->sb, n);
		const char *argv[] = {
			text_format("%s/pg_ctl", a->sb.pgbin), "stop", "-s", "-w", "-t", text_format("%d", a->timeout_s),
			"-D", data_dir, "-m", option_text(a->inv, OPT_MODE, "fast"), NULL
		};
		struct server_state state;

		if (!(a->nodes & NODE_BIT(n)))
			continue;
		server_inspect(data_dir, &state);
		if (state.postmaster == 0)
		{
			progress("%s: not running", sandbox_server_name(&a->sb, n));
			continue;
		}
		if (state.contained)
		{
			rc = fail(MTM_EXIT_REFUSED, "%s runs in a container: stop it there", sandbox_server_name(&a->sb, n));
			continue;
		}
		if (state.paused)
			server_signal(data_dir, SIGCONT, KILL_MS);
		pids[n] = process_start(argv, sandbox_log(&a->sb, n));
	}
	for (int n = 1; n <= a->sb.servers; n++)
	{
		struct server_state state;

		if (pids[n] == 0)
			continue;
		if (pids[n] > 0 && process_wait(pids[n]) == 0)
		{
			progress("%s: stopped", sandbox_server_name(&a->sb, n));
			continue;
		}
		server_inspect(sandbox_data_dir(&a->sb, n), &state);
		if (state.postmaster == 0)
			progress("%s: stopped", sandbox_server_name(&a->sb, n));
		else
		{
			rc = fail(MTM_EXIT_TIMEOUT, "%s did not stop within %d s", sandbox_server_name(&a->sb, n), a->timeout_s);
			hint("Use \"mtm sandbox stop %s %s --mode immediate\" to stop it without waiting.", a->sb.dir,
				 sandbox_server_word(&a->sb, n));
		}
	}
	return rc;
}

enum mtm_exit
run_sandbox_stop(const struct invocation *inv)
{
	return act(inv, stop_work);
}

static int
kill_work(void *arg)
{
	const struct action *a = arg;
	const char *name = option_text(a->inv, OPT_SIGNAL, "KILL");
	int			signum = strcmp(name, "STOP") == 0 ? SIGSTOP : strcmp(name, "CONT") == 0 ? SIGCONT : SIGKILL;

	for (int n = 1; n <= a->sb.servers; n++)
	{
		const char *data_dir = sandbox_data_dir(&a->sb, n);
		struct server_state state;

		if (!(a->nodes & NODE_BIT(n)))
			continue;
		server_inspect(data_dir, &state);
		if (state.processes == 0)
		{
			fail(MTM_EXIT_CONFIG, "%s is not running", sandbox_server_name(&a->sb, n));
			hint("\"mtm sandbox start %s %s\" starts it.", a->sb.dir, sandbox_server_word(&a->sb, n));
			return MTM_EXIT_CONFIG;
		}
		if (!server_signal(data_dir, signum, KILL_MS))
			return fail(MTM_EXIT_TIMEOUT, "some processes of %s did not respond to the signal within %d s",
						sandbox_server_name(&a->sb, n), KILL_MS / 1000);
		if (signum == SIGKILL)
			server_forget_zombie(data_dir);
		progress("%s: %s", sandbox_server_name(&a->sb, n), signum == SIGKILL ? "killed" : signum == SIGSTOP ? "paused" : "continued");
	}
	return MTM_EXIT_OK;
}

enum mtm_exit
run_sandbox_kill(const struct invocation *inv)
{
	return act(inv, kill_work);
}

enum mtm_exit
run_sandbox_uri(const struct invocation *inv)
{
	struct sandbox sb;
	int			node;
	enum mtm_exit rc = sandbox_open(inv->argument[0], &sb);

	if (rc == MTM_EXIT_OK)
		rc = sandbox_node_argument(&sb, inv->argument[1], &node);
	if (rc == MTM_EXIT_OK && option_given(inv, OPT_PROXY))
	{
		if (!sb.proxy)
		{
			fail(MTM_EXIT_CONFIG, "%s was made without --proxy", sb.dir);
			return MTM_EXIT_CONFIG;
		}
		for (enum front f = FRONT_ANY; f < FRONT_COUNT; f++)
			printf("%s\n", sandbox_pgbouncer_conninfo(&sb, front_database(sb.database, f)));
		return MTM_EXIT_OK;
	}
	for (int n = 1; rc == MTM_EXIT_OK && n <= sb.servers; n++)
		if (node == 0 ? !sandbox_is_referee(&sb, n) : node == n)
			printf("%s\n", sandbox_conninfo(&sb, n, sb.database));
	return rc;
}

static int
destroy_work(void *arg)
{
	const struct action *a = arg;

	if (a->sb.proxy && sandbox_stop_proxies(&a->sb) != MTM_EXIT_OK)
		return MTM_EXIT_TIMEOUT;
	for (int n = 1; n <= a->sb.servers; n++)
		if (!server_end_for_good(sandbox_data_dir(&a->sb, n), KILL_MS))
			return fail(MTM_EXIT_TIMEOUT, "some processes of %s did not exit; nothing was removed", sandbox_server_name(&a->sb, n));
	return directory_clear_last(a->sb.dir, SANDBOX_MARKER) ? MTM_EXIT_OK : MTM_EXIT_CONFIG;
}

enum mtm_exit
run_sandbox_destroy(const struct invocation *inv)
{
	struct sandbox sb;
	enum mtm_exit rc = sandbox_open(inv->argument[0], &sb);

	if (rc == MTM_EXIT_OK)
		rc = act(inv, destroy_work);
	if (rc != MTM_EXIT_OK)
		return rc;
	/* its place belongs to whoever made it: root, when root did */
	if (rmdir(sb.dir) != 0)
		return fail(MTM_EXIT_CONFIG, "the sandbox is gone, but the empty directory %s could not be removed: %s",
					sb.dir, strerror(errno));
	progress("removed %s", sb.dir);
	return MTM_EXIT_OK;
}
