/*-------------------------------------------------------------------------
 *
 * node_run.c
 *		mtm node run: makes the data directory a node, then becomes its server.
 *
 * U1. Only an empty directory is filled, and only an unfinished copy is discarded.  The
 *	   directory of a node that is dropped or too far behind is renamed, and so is a snapshot.
 * U2. Only the first peer creates a cluster, and only after all peers have reported
 *	   being empty at the same time.  A peer that does not answer might have data.
 *	   So might a node that is missing from the list, and tries to connect to a peer.
 * U3. An empty node has no vote.  The member that had its address is removed by the
 *	   majority of the others, and only if that address leads to this process.
 * U4. Data that was last started at another address is not started while its node may
 *	   still be running there.
 *
 * The next step is always derived from the files and the peers' answers, so the command
 * can be killed at any point.  It ends with exec(), which leaves signals, the log and
 * the exit status to PostgreSQL.
 *
 *-------------------------------------------------------------------------
 */
#include "unattended.h"

#include <errno.h>
#include <fnmatch.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "../base/clock.h"
#include "../base/files.h"
#include "../base/process.h"
#include "../server/conf_text.h"
#include "../server/sandbox.h"
#include "../server/server_processes.h"
#include "run.h"

#define POLL_MS			500
#define LISTEN_MS		3000	/* nodes try to reconnect every second */
#define FIRST_RETRY_MS	1000
#define LAST_RETRY_MS	60000
#define OBSTACLE_MS		30000	/* until the backup repository is read again */

enum contents
{
	DIR_EMPTY,
	DIR_RESTORING,				/* an unfinished restore of a backup or a snapshot */
	DIR_CREATING,				/* initdb or that restore has run, but there is no cluster yet */
	DIR_CREATED,				/* there is one, but its setup was interrupted */
	DIR_COPYING,				/* an unfinished copy */
	DIR_JOINING,				/* a copy that is already a member */
	DIR_NODE,
	DIR_FOREIGN
};

/* The next step */
struct plan
{
	int			source;			/* peer to copy, or -1 to create the cluster */
	PGconn	   *lock;			/* see peer_lock() */
	int64_t		listen_until;	/* no cluster is created before this time */
	const char *obstacle;		/* see recover_obstacle() */
	int64_t		obstacle_until;
};

static bool
has_file(const char *dir, const char *name)
{
	return path_exists(text_format("%s/%s", dir, name));
}

static enum contents
examine(const struct node_run *r)
{
	const char *dir = r->s.dir;
	bool		member = has_file(dir, "pg_multimaster/node") && !has_file(dir, "backup_label");

	if ((access(dir, F_OK) != 0 && errno == ENOENT) || directory_is_empty(dir))
		return DIR_EMPTY;
	if (has_file(r->work, "restoring") && !has_file(r->work, "creating"))
		return DIR_RESTORING;
	if (has_file(r->s.side, STANDBY_UNFINISHED))
		return member ? DIR_JOINING : standby_copy_was_replaced(&r->s) ? DIR_FOREIGN : DIR_COPYING;
	if (has_file(dir, "recovery.signal") || has_file(dir, "standby.signal") || has_file(dir, "backup_label"))
		return DIR_FOREIGN;
	if (has_file(r->work, "creating"))
		return member ? DIR_CREATED : DIR_CREATING;
	return member ? DIR_NODE : DIR_FOREIGN;
}

/* ---- deciding ---- */

/* U2.  Peers that return the same token twice were all empty between the two rounds. */
static bool
others_are_empty(const struct node_run *r, const struct peer_report *reports)
{
	for (int i = 0; i < r->npeers; i++)
		if (i != r->self && reports[i].state != PEER_EMPTY)
			return false;
	for (int i = 0; i < r->npeers; i++)
	{
		struct peer_report again;

		if (i == r->self)
			continue;
		again = peer_probe(r, i);
		if (again.state != PEER_EMPTY || strcmp(again.identity, reports[i].identity) != 0)
			return false;
	}
	return true;
}

/* U2.  The list may date from before the cluster grew.  Returns NULL, or the reason to wait. */
static const char *
check_unlisted_nodes(const struct node_run *r, const struct peer_report *reports, const struct plan *plan)
{
	for (int i = 0; i < r->npeers; i++)
		if (reports[i].wanted)
			return text_format("an existing cluster is trying to connect to %s; add its nodes to --peers", r->peer[i].name);
	return clock_ms() < plan->listen_until ? "listening for nodes that are not in --peers" : NULL;
}

/* Returns NULL if the first peer may create the cluster, and otherwise the reason to wait */
static const char *
check_creation(const struct node_run *r, enum contents contents, const struct peer_report *reports, struct plan *plan)
{
	const char *reason = check_unlisted_nodes(r, reports, plan);

	if (reason != NULL || contents == DIR_CREATING)
		return reason;
	if (clock_ms() >= plan->obstacle_until)
	{
		plan->obstacle = recover_obstacle(r, contents == DIR_RESTORING);
		plan->obstacle_until = clock_ms() + OBSTACLE_MS;

		/* Reading the repository can take long, so U2 is checked again. */
		if (plan->obstacle == NULL && !others_are_empty(r, reports))
			return "a peer has restarted";
	}
	return plan->obstacle;
}

/* Returns NULL if there is a source, and otherwise the reason to wait */
static const char *
choose_source(const struct node_run *r, enum contents contents, const struct peer_report *reports, int *source)
{
	/* An interrupted attempt has left a slot there, which the next one removes. */
	const char *previous = has_file(r->s.side, STANDBY_UNFINISHED) ? file_read(setup_path(r, "source"), true) : NULL;
	const char *cluster = NULL;
	bool		has_member = false;

	*source = -1;
	for (int i = 0; i < r->npeers; i++)
	{
		has_member |= reports[i].state == PEER_MEMBER;
		if (reports[i].state != PEER_ONLINE)
			continue;
		if (cluster != NULL && strcmp(reports[i].identity, cluster) != 0)
			return "the peers belong to different clusters";
		cluster = reports[i].identity;
		if (reports[i].version != r->version)
			continue;
		if (*source < 0 || (previous != NULL && strcmp(previous, r->peer[i].name) == 0))
			*source = i;
	}
	if (*source < 0 && cluster != NULL)
		return text_format("no online node runs PostgreSQL %d; use the same major version as the peers", r->version);
	if (*source < 0 && has_member)
		return "a cluster exists, but no node is online; if its majority is lost permanently, use \"mtm cluster force-quorum\"";
	for (int i = 0; i < r->npeers && *source < 0; i++)
		if (reports[i].wrong_password)
			return text_format("%s refuses the password; if it is a new one, restart a node that has data with it", r->peer[i].name);
	if (*source < 0 && contents != DIR_EMPTY)
		return "an interrupted copy can only be completed from a node that is online";
	if (*source < 0)
		return text_format("no cluster was found; %s creates one when all peers are running and empty", r->peer[0].name);

	/* This assigns node IDs in the order of the list. */
	for (int i = 0; i < r->self && contents == DIR_EMPTY; i++)
		if (reports[i].state == PEER_EMPTY)
			return text_format("%s joins first", r->peer[i].name);
	return NULL;
}

/* Returns NULL if there is a plan, and otherwise the reason to wait */
static const char *
decide(const struct node_run *r, enum contents contents, const char *token, const struct peer_report *reports, struct plan *plan)
{
	const struct peer_report *own = &reports[r->self];
	const bool	is_first_node = contents == DIR_RESTORING || contents == DIR_CREATING;
	const char *reason;

	plan->source = -1;
	if (contents == DIR_EMPTY && (own->state != PEER_EMPTY || strcmp(own->identity, token) != 0))
		return text_format("the address %s does not lead to this process", r->peer[r->self].name);
	if ((contents == DIR_EMPTY || is_first_node) && r->self == 0 && others_are_empty(r, reports))
		return check_creation(r, contents, reports, plan);
	if (is_first_node)
		return "the creation of the cluster can only continue on the first peer, while all others are running and empty";
	reason = choose_source(r, contents, reports, &plan->source);
	if (reason == NULL && (plan->lock = peer_lock(r, plan->source, &reason)) != NULL)
		return NULL;
	return reason;
}

/* Logs the situation whenever it changes.  false: interrupted, or the directory or the configuration has changed. */
static bool
wait_for_plan(const struct node_run *r, enum contents contents, const char *token, struct plan *plan)
{
	char	   *logged = NULL;
	bool		found = false;

	while (!found && !process_interrupted && examine(r) == contents && !node_run_files_changed(r))
	{
		struct text_block *mark = text_mark();
		struct peer_report reports[MAX_NODE_ID] = {0};
		const char *details = "";
		const char *reason;

		for (int i = 0; i < r->npeers && !process_interrupted; i++)
		{
			if (i == r->self && contents != DIR_EMPTY)
				continue;
			reports[i] = peer_probe(r, i);
			details = text_format("%s\n    %s: %s", details, r->peer[i].name, reports[i].description);
		}
		reason = decide(r, contents, token, reports, plan);
		found = reason == NULL;
		if (!found && !process_interrupted)
		{
			const char *message = text_format("waiting: %s%s", reason, details);

			if (logged == NULL || strcmp(logged, message) != 0)
				progress("%s", message);
			free(logged);
			logged = strdup(message);
			sleep_ms(POLL_MS);
		}
		text_release(mark);
	}
	free(logged);
	return found && !process_interrupted;
}

/* ---- acting ---- */

/* Stops a server that a setup step has started, in this run or in one that was killed */
static enum mtm_exit
stop_setup_server(const struct node_run *r)
{
	enum mtm_exit rc = MTM_EXIT_OK;

	if (has_file(r->work, "restoring") || has_file(r->work, "creating") || has_file(r->work, "source"))
		rc = standby_stop(&r->s, SETUP_TIMEOUT_S);

	/* As process 1 of a container, we inherit that server. */
	while (waitpid(-1, NULL, WNOHANG) > 0)
		;
	return rc;
}

static enum mtm_exit
execute_plan(const struct node_run *r, enum contents contents, const struct plan *plan)
{
	enum mtm_exit rc = MTM_EXIT_OK;

	if (!password_record(r))
		return MTM_EXIT_CONFIG;
	if (plan->source < 0)
	{
		progress("all peers are empty: creating a new cluster");
		if (contents != DIR_CREATING)
			rc = recover_is_wanted(r) ? recover_data(r) : setup_initdb(r);
		return rc == MTM_EXIT_OK && !process_interrupted ? setup_create_cluster(r) : rc;
	}
	progress("joining the cluster through %s", r->peer[plan->source].name);
	if (contents == DIR_EMPTY)
		rc = peer_drop_predecessor(r, plan->source);
	return rc == MTM_EXIT_OK && !process_interrupted ? setup_join(r, plan->source) : rc;
}

/* One attempt to make the directory a node.  *retry: a failure may be due to the peers or the repository. */
static enum mtm_exit
attempt(const struct node_run *r, enum contents contents, bool *retry)
{
	struct placeholder placeholder = {0};
	struct plan plan = {.source = -1,.listen_until = clock_ms() + LISTEN_MS};
	enum mtm_exit rc = MTM_EXIT_OK;
	bool		planned;

	*retry = false;
	if (contents == DIR_FOREIGN)
	{
		fail(MTM_EXIT_REFUSED, "%s is neither empty nor a node's data directory", r->s.dir);
		hint("To start a cluster from this data, use \"mtm cluster create\". To copy another node instead, move the data away.");
		return MTM_EXIT_REFUSED;
	}
	if (contents == DIR_CREATED)
		return setup_create_cluster(r);
	if (contents == DIR_EMPTY)
		rc = placeholder_start(r, &placeholder);

	/* The peers may already need this member's vote to come online. */
	if (contents == DIR_JOINING)
		rc = standby_start(&r->s, NULL, SETUP_TIMEOUT_S);
	planned = rc == MTM_EXIT_OK && wait_for_plan(r, contents, placeholder.token, &plan);
	placeholder_stop(&placeholder);
	if (planned)
	{
		rc = execute_plan(r, contents, &plan);
		*retry = plan.source >= 0 || (recover_is_wanted(r) && !has_file(r->work, "creating"));
	}

	/* Under the lock, so that the next node does not count on a server that is about to stop */
	if (rc == MTM_EXIT_OK)
		rc = stop_setup_server(r);
	PQfinish(plan.lock);
	return rc;
}

/* Sets the data of a node aside if it must not be started (U1), or waits until it may (U4) */
static enum mtm_exit
review_node(struct node_run *r)
{
	const char *former = follow_former_address(r);

	for (bool logged = false; former != NULL && !process_interrupted; logged = true)
	{
		struct text_block *mark;
		bool		may_run;

		if (recover_uses_snapshot(r))
			return volume_set_aside(r, SNAPSHOT, text_format("this volume is a snapshot of %s", former));
		mark = text_mark();
		may_run = follow_may_run_at(r, former);
		text_release(mark);
		if (!may_run)
			break;
		if (!logged)
			progress("waiting: this volume is a copy of the node at %s, which may still be running; "
					 "stop that node, or set --restore to \"" SNAPSHOT "\" for an independent cluster", former);
		sleep_ms(LISTEN_MS);
		(void) node_run_reload(r);
	}
	if (follow_needs_refill(r))
		return volume_set_aside(r, "dropped", "this node is too far behind and gets a new copy");
	if (follow_was_dropped(r))
		return volume_set_aside(r, "dropped", "this node was dropped from the cluster and joins again");
	return volume_check_version(r);
}

static enum mtm_exit
make_node(struct node_run *r)
{
	enum mtm_exit rc = stop_setup_server(r);
	enum mtm_exit stopped;
	int			delay_ms = FIRST_RETRY_MS;

	if (rc == MTM_EXIT_OK && examine(r) == DIR_NODE)
		rc = review_node(r);
	while (rc == MTM_EXIT_OK && !process_interrupted && examine(r) != DIR_NODE)
	{
		bool		retry;

		(void) node_run_reload(r);
		rc = attempt(r, examine(r), &retry);
		if (retry && !process_interrupted && examine(r) != DIR_NODE)
		{
			progress("retrying in %d s", delay_ms / 1000);
			for (int64_t until = clock_ms() + delay_ms; clock_ms() < until && !process_interrupted && !node_run_files_changed(r);)
				sleep_ms(POLL_MS);
			delay_ms = delay_ms < LAST_RETRY_MS / 2 ? 2 * delay_ms : LAST_RETRY_MS;
			rc = MTM_EXIT_OK;
		}
	}
	stopped = stop_setup_server(r);
	return rc == MTM_EXIT_OK || process_interrupted ? stopped : rc;
}

static enum mtm_exit
claim_directory(const struct node_run *r)
{
	struct stat data;
	struct stat work;

	if (strcmp(r->s.conf, r->s.dir) != 0)
		return fail(MTM_EXIT_REFUSED, "%s is configured in %s: start it with pg_ctlcluster", r->s.dir, r->s.conf);
	if (path_exists(text_format("%s.rebuild/rebuild.conf", r->s.dir)))
		return fail(MTM_EXIT_REFUSED, "the rebuild of %s is not finished: run \"mtm node rebuild\" again", r->s.dir);
	if ((mkdir(r->work, 0700) != 0 && errno != EEXIST) || stat(r->work, &work) != 0)
		fail(MTM_EXIT_CONFIG, "could not create the directory %s: %s", r->work, strerror(errno));
	else if (stat(r->s.dir, &data) == 0 && data.st_dev != work.st_dev)
		fail(MTM_EXIT_CONFIG, "%s is a mount point", r->s.dir);
	else
		return directory_lock(r->work);
	hint("Progress is recorded next to the data directory. Set --dir to a subdirectory of a volume that the server's user owns.");
	return MTM_EXIT_CONFIG;
}

/* Keeps libpq's variables from redirecting our connections, but not from protecting them.  Returns the original environment. */
static char **
isolate_environment(void)
{
	struct text_list saved = {0};
	const char *locale = getenv("LC_ALL");

	locale = text_copy(locale ? locale : "");
	for (char **variable = environ; *variable != NULL; variable++)
		text_list_add(&saved, text_copy(*variable));
	text_list_add(&saved, NULL);
	sandbox_clear_environment();
	for (int i = 0; saved.item[i] != NULL; i++)
		if (fnmatch("PG@(SSL|GSS|REQUIRE|CHANNELBINDING)*", saved.item[i], FNM_EXTMATCH) == 0)
			putenv(text_copy(saved.item[i]));
	setenv("LC_ALL", locale, 1);	/* for initdb */
	return (char **) saved.item;
}

static void
request_shutdown(int signum)
{
	(void) signum;
	process_interrupted = true;
}

static void
handle_shutdown_signals(void (*handler) (int))
{
	struct sigaction action = {.sa_handler = handler};

	sigaction(SIGINT, &action, NULL);
	sigaction(SIGTERM, &action, NULL);
	sigaction(SIGQUIT, &action, NULL);
}

/* ALTER SYSTEM or an edited file can have removed the library, which checks its own position */
static enum mtm_exit
check_library(const struct node_run *r)
{
	const char *output = standby_setting(&r->s, "shared_preload_libraries");

	if (output == NULL)
		return MTM_EXIT_CONFIG;
	if (strstr(output, "multimaster") != NULL || strstr(output, "bdr") != NULL)
		return MTM_EXIT_OK;
	fail(MTM_EXIT_CONFIG, "shared_preload_libraries is \"%s\", so the server would accept writes without replicating them", output);
	hint("Make multimaster its first entry, in postgresql.auto.conf or postgresql.conf in %s.", r->s.dir);
	return MTM_EXIT_CONFIG;
}

/* With --config-dir, a correction needs no restart, which a supervisor would delay. */
static enum mtm_exit
configure_server(struct node_run *r)
{
	while (setup_write_settings(r))
	{
		if (check_library(r) == MTM_EXIT_OK || process_interrupted)
			return MTM_EXIT_OK;
		if (r->config_dir == NULL)
			break;
		node_run_wait_for_files(r);
	}
	return MTM_EXIT_CONFIG;
}

static enum mtm_exit
become_server(struct node_run *r, char **environment)
{
	const char *argv[] = {text_format("%s/postgres", r->s.pgbin), "-D", r->s.dir, NULL};
	struct server_state state;

	server_inspect(r->s.dir, &state);
	if (state.postmaster != 0)
		return fail(MTM_EXIT_REFUSED, "a server is already running in %s, with process ID %d", r->s.dir, (int) state.postmaster);
	if (state.processes > 0 && !server_signal(r->s.dir, SIGKILL, STANDBY_ANSWER_MS))
		return fail(MTM_EXIT_TIMEOUT, "processes of the previous server in %s did not exit", r->s.dir);
	server_forget_zombie(r->s.dir);
	if (!setup_finish_join(r) || configure_server(r) != MTM_EXIT_OK)
		return MTM_EXIT_CONFIG;
	environment = volume_ignore_stale_pid(r, environment);
	follow_start(r);
	handle_shutdown_signals(SIG_DFL);
	if (process_interrupted)
		return MTM_EXIT_OK;
	progress("starting PostgreSQL in %s", r->s.dir);
	fflush(NULL);
	execve(argv[0], (char *const *) argv, environment);
	return fail(MTM_EXIT_CONFIG, "could not run %s: %s", argv[0], strerror(errno));
}

enum mtm_exit
run_node_run(const struct invocation *inv)
{
	struct node_run r = {0};
	char	  **environment;
	enum mtm_exit rc;

	handle_shutdown_signals(request_shutdown);
	signal(SIGHUP, SIG_IGN);	/* there is nothing to reload yet */
	umask(0077);
	rc = node_run_options(inv, &r);
	if (rc != MTM_EXIT_OK || process_interrupted)
		return rc;
	if (geteuid() != r.s.owner)
		rc = geteuid() == 0 ? process_become_user(r.s.owner) :
			fail(MTM_EXIT_CONFIG, "%s belongs to another user; run this command with user ID %u", r.s.dir, r.s.owner);
	if (rc == MTM_EXIT_OK)
		rc = claim_directory(&r);
	if (rc == MTM_EXIT_OK)
		rc = volume_name_user(&r);
	if (rc == MTM_EXIT_OK)
		rc = volume_lock(&r);
	if (rc == MTM_EXIT_OK && examine(&r) != DIR_EMPTY && examine(&r) != DIR_FOREIGN)
		rc = volume_restrict(&r);
	if (rc != MTM_EXIT_OK)
		return rc;
	r.version = pgbin_major(r.s.pgbin);
	environment = isolate_environment();
	rc = make_node(&r);
	return rc == MTM_EXIT_OK && !process_interrupted ? become_server(&r, environment) : rc;
}
