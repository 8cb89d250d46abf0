/*-------------------------------------------------------------------------
 *
 * cluster_restart.c
 *		mtm cluster restart: drains, restarts and undrains one node after the other.
 *
 * The command keeps no state of its own.  It labels the service state of the node that it works on, so that the next run
 * can tell that node from one that the administrator has drained, and finish it first.
 *
 *-------------------------------------------------------------------------
 */
#include "run.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "../base/clock.h"
#include "../base/process.h"
#include "../base/text.h"
#include "../proxy/drain.h"
#include "../server/connection.h"
#include "../server/failover_slots.h"
#include "../status/obstacles.h"

#define LABEL			"changed_by = restart"
#define CLOSED_WAIT_S	2
#define START_WAIT_S	15
#define RETURN_WAIT_S	600
#define SLOTS_WAIT_MS	30000
#define ANSWER_MS		5000
#define POLL_MS			200

/* What a node says about itself */
struct facts
{
	char		started[32];
	bool		online;
	bool		pending;
	bool		labeled;
	bool		drained;		/* by the administrator */
};

/* Also connects again if the node that we ask about the others has been restarted */
static bool
refresh(struct cluster_view *view)
{
	const struct cluster_node same = {.host = PQhost(view->conn),.port = atoi(PQport(view->conn))};
	const char *error;
	PGconn	   *conn;

	/* a server that we restart sends a last message */
	PQsetNoticeReceiver(view->conn, ignore_notice, NULL);
	if (cluster_refresh(view, &error) == MTM_EXIT_OK)
		return true;
	if ((conn = cluster_connect(view, &same, &error)) == NULL)
		return false;
	PQfinish(view->conn);
	view->conn = conn;
	return cluster_refresh(view, &error) == MTM_EXIT_OK;
}

static bool
read_facts(struct drain *d, int id, struct facts *f)
{
	PGconn	   *conn = cluster_connect_member(d->view.conn, id, ANSWER_MS);
	const char *row = conn == NULL ? NULL :
		connection_value(conn, "SELECT concat(status = 'online',"
						 " EXISTS (SELECT FROM pg_settings WHERE pending_restart AND source NOT IN ('command line', 'override')),"
						 " f ~ '" LABEL "', f ~ 'service = (?!active)' AND f !~ '" LABEL "',"
						 " extract(epoch FROM pg_postmaster_start_time()))"
						 " FROM mtm.status(), concat(pg_read_file('" SERVICE_FILE "', 0, 4096, true)) f", 0, d->view.timeout_ms);

	PQfinish(conn);
	if (row == NULL)
		return false;
	*f = (struct facts) {"", row[0] == 't', row[1] == 't', row[2] == 't', row[3] == 't'};
	snprintf(f->started, sizeof(f->started), "%s", row + 4);
	return true;
}

/* Until the node is online with another start time than "old", and the cluster knows it.  Sets d->node. */
static enum mtm_exit
wait_online(struct drain *d, int id, const char *old, int timeout_s, struct facts *f)
{
	const int64_t deadline = clock_ms() + (int64_t) timeout_s * 1000;
	const char *state;

	do
	{
		struct text_block *mark = text_mark();

		if (!refresh(&d->view) || (d->node = cluster_node(&d->view, id)) == NULL || !read_facts(d, id, f))
			state = "does not answer";
		else if (strcmp(f->started, old) == 0)
			state = "has not restarted";
		else if (!f->online || strcmp(d->node->state, "online") != 0)
			state = "is not online";
		else
			return MTM_EXIT_OK;
		text_release(mark);
		sleep_ms(POLL_MS);
	} while (clock_ms() < deadline && !process_interrupted);
	fail(MTM_EXIT_TIMEOUT, "%s while waiting for node %d, which %s", process_interrupted ? "interrupted" : "timed out", id, state);
	hint("See \"mtm status\" and its server log. If a setting keeps it from starting, use \"mtm config reset NAME --dir DIR\" on its machine.");
	return MTM_EXIT_TIMEOUT;
}

/* Can the cluster do without d->node? */
static enum mtm_exit
check_spare(struct drain *d)
{
	if (d->allow_downtime || drain_successor(d) != 0)
		return drain_check_remaining(d);
	fail(MTM_EXIT_REFUSED, "no other node is in service to take over from node %d", d->node->id);
	hint("Bring another node into service, or use --allow-downtime.");
	return MTM_EXIT_REFUSED;
}

/* Can d->node restart without --restart-command? */
static enum mtm_exit
check_in_place(struct drain *d)
{
	const char *obstacle;
	enum mtm_exit rc = drain_ask(d, "SELECT mtm.restart_obstacle(true)", &obstacle);

	return rc != MTM_EXIT_OK || obstacle[0] == '\0' ? rc : fail(MTM_EXIT_CONFIG, "node %d would %s", d->node->id, obstacle);
}

/* Two commands at once must not stop two nodes.  Each has set its label before it looks for the other's. */
static enum mtm_exit
check_alone(struct drain *d)
{
	struct facts f;

	for (const struct cluster_node *node = d->view.node; node < d->view.node + d->view.n; node++)
	{
		if (strcmp(node->state, "online") != 0)
			continue;
		if (!read_facts(d, node->id, &f))
			return fail(MTM_EXIT_CONNECT, "could not ask node %d whether another command is restarting it", node->id);
		if (f.labeled != (node == d->node && d->label != NULL))
			return fail(MTM_EXIT_REFUSED, "another command has changed the service state of node %1$d; if it has ended, run \"mtm node undrain %1$d\"", node->id);
	}
	return MTM_EXIT_OK;
}

/* In a session of its own, so that an interrupt does not leave the server stopped */
static enum mtm_exit
restart_by_command(const struct cluster_node *node, const char *pattern, int timeout_s)
{
	const int64_t deadline = clock_ms() + (int64_t) timeout_s * 1000;
	char		output[] = "/tmp/mtm-restart.XXXXXX";
	const char *command = "";
	int			code = -1;
	pid_t		pid;

	for (const char *p = pattern; *p != '\0'; p++)
	{
		const int	key = p[0] == '%' && p[1] != '\0' && strchr("hpn%", p[1]) ? *++p : 0;

		command = key == 'h' ? text_format("%s%s", command, text_command_word(node->host)) :
			key == 'p' || key == 'n' ? text_format("%s%d", command, key == 'p' ? node->port : node->id) : text_format("%s%c", command, *p);
	}
	if (close(mkstemp(output)) != 0)
		return fail(MTM_EXIT_INTERNAL, "could not create a file in /tmp");
	pid = process_start_daemon((const char *[]) {"/bin/sh", "-c", command, NULL}, ".", output);
	while (pid > 0 && !process_ended(pid, &code) && clock_ms() < deadline && !process_interrupted)
		sleep_ms(POLL_MS);
	if (code != 0)
		fail(MTM_EXIT_CONFIG, "the restart command for node %d %s:\n%s", node->id,
			 code < 0 ? "has not ended" : text_format("failed with exit code %d", code), file_tail(output, 12));
	unlink(output);
	return code == 0 ? MTM_EXIT_OK : code < 0 ? MTM_EXIT_TIMEOUT : MTM_EXIT_CONFIG;
}

static enum mtm_exit
restart_in_place(struct drain *d)
{
	PGconn	   *conn = cluster_connect_member(d->view.conn, d->node->id, d->view.timeout_ms);
	PGresult   *result;
	const char *state;
	enum mtm_exit rc = MTM_EXIT_OK;

	if (conn == NULL)
		return fail(MTM_EXIT_CONNECT, "could not connect to node %d", d->node->id);

	/* The message of the shutdown can follow the answer, or overtake it. */
	PQsetNoticeReceiver(conn, ignore_notice, NULL);
	result = connection_query(conn, "SELECT mtm.restart_node()", 0, NULL, d->view.timeout_ms);
	state = PQresultErrorField(result, PG_DIAG_SQLSTATE);
	if (state != NULL && strncmp(state, "57", 2) != 0 && strncmp(state, "08", 2) != 0)
		rc = fail(MTM_EXIT_CONFIG, "node %d: %s", d->node->id, result_error(result, conn));
	PQclear(result);
	PQfinish(conn);
	return rc;
}

/* Until the others know that the node can take over the clients and failover slots of the next one, whose check reports a failure */
static void
wait_until_known(struct drain *d, int id)
{
	const char *sql = text_format("SELECT 1 FROM mtm.nodes() n WHERE id = %d AND (service <> 'active'%s)", id, !failover_slots_are_on(d->view.conn) ? "" :
								  " OR EXISTS (SELECT FROM mtm.slots WHERE cardinality(nodes) > 0 AND n.id <> ALL (nodes))");

	(void) connection_wait(d->view.conn, sql, SLOTS_WAIT_MS);
}

/* The label goes last, because a HAProxy may have been told to drain the node too */
static enum mtm_exit
return_to_service(struct drain *d)
{
	const char *before;
	enum mtm_exit rc = drain_set_service(d, "active");

	d->deadline = clock_ms() + (int64_t) d->timeout_s * 1000;
	if (rc != MTM_EXIT_OK || (rc = drain_proxies_ready(d)) != MTM_EXIT_OK)
		return rc;
	if (d->nhaproxies == 0)
		sleep_ms(d->check_ms);
	wait_until_known(d, d->node->id);
	return drain_ask(d, "SELECT CASE WHEN pg_read_file('" SERVICE_FILE "') ~ 'active.*" LABEL "' THEN mtm.set_service('active') END", &before);
}

static enum mtm_exit
restart_node(const struct invocation *inv, struct drain *d, int id, bool wanted)
{
	const char *command = option_text(inv, OPT_RESTART_COMMAND, NULL);
	const int	return_s = option_given(inv, OPT_TIMEOUT) ? d->timeout_s : RETURN_WAIT_S;
	struct facts f = {0};
	enum mtm_exit rc = wait_online(d, id, "", d->timeout_s, &f);
	int			successor;

	if (rc != MTM_EXIT_OK || (wanted && (rc = check_spare(d)) != MTM_EXIT_OK))
		return rc;
	successor = wanted ? drain_successor(d) : 0;
	d->label = f.labeled || (!f.drained && successor != 0) ? LABEL : NULL;
	d->deadline = clock_ms() + (int64_t) d->timeout_s * 1000;
	if (successor != 0)
		rc = f.drained ? drain_wait_sessions(d) : drain_steps(d, d->view.leader == id ? successor : 0);
	/* another node may have failed during the drain */
	if (wanted && rc == MTM_EXIT_OK && (rc = check_alone(d)) == MTM_EXIT_OK && (rc = drain_check_remaining(d)) == MTM_EXIT_OK)
	{
		if (process_interrupted)
			return fail(MTM_EXIT_TIMEOUT, "interrupted before node %d was restarted", id);
		progress("node %d: restarting", id);
		rc = command ? restart_by_command(d->node, command, return_s) : restart_in_place(d);
		if (rc == MTM_EXIT_OK && (rc = wait_online(d, id, text_copy(f.started), return_s, &f)) == MTM_EXIT_OK)
			progress("node %d: online%s", id, f.drained ? ", and still drained" : "");
	}
	return rc == MTM_EXIT_OK && f.labeled ? return_to_service(d) : rc;
}

/* When a node has its turn */
enum stage
{
	NEVER, UNFINISHED, ORDINARY, WRITER
};

struct plan
{
	enum stage	stage[MAX_NODE_ID + 1];
	bool		wanted[MAX_NODE_ID + 1];	/* otherwise it is only returned to service */
	bool		incomplete;
};

/* Checks all nodes before any is touched */
static enum mtm_exit
make_plan(const struct invocation *inv, struct drain *d, struct plan *plan)
{
	const int	writer = d->view.leader != 0 ? d->view.leader : d->view.node[0].id;
	bool		resumes = false;
	uint32_t	stopping = 0;
	enum mtm_exit rc = MTM_EXIT_OK;

	for (int i = 0; i < d->view.n && rc == MTM_EXIT_OK; i++)
	{
		const struct cluster_node node = d->view.node[i];
		struct facts f = {0};

		/* a draining one may be the victim of an earlier run, which must not claim a second */
		if (strcmp(node.state, "online") != 0 && (node.service == NULL || strcmp(node.service, "draining") != 0))
		{
			warning("node %d is not online, and will not be restarted", node.id);
			plan->incomplete = true;
			continue;
		}
		if ((rc = wait_online(d, node.id, "", d->timeout_s, &f)) != MTM_EXIT_OK)
			break;
		resumes |= f.labeled;
		plan->wanted[node.id] = f.pending || !option_given(inv, OPT_PENDING);
		plan->stage[node.id] = f.labeled ? UNFINISHED : !plan->wanted[node.id] ? NEVER : node.id == writer ? WRITER : ORDINARY;
		if (!plan->wanted[node.id])
			continue;
		stopping |= 1U << node.id;
		if ((rc = drain_check_proxies(d)) == MTM_EXIT_OK && !option_given(inv, OPT_RESTART_COMMAND))
			rc = check_in_place(d);
	}
	if (rc == MTM_EXIT_OK && stopping != 0)
		rc = obstacles_check(&d->view, stopping, d->allow_downtime ? OBSTACLES_START : OBSTACLES_START | OBSTACLES_LOGIN | OBSTACLES_LINK);
	if (rc == MTM_EXIT_CONFIG || rc == MTM_EXIT_REFUSED)
		hint("No node was restarted. Remove the cause, and run the command again.");
	/* an unfinished node can take over only after its turn */
	for (d->node = d->view.node; d->node < d->view.node + d->view.n && rc == MTM_EXIT_OK && !resumes; d->node++)
		if (plan->wanted[d->node->id])
			rc = check_spare(d);
	return rc;
}

static enum mtm_exit
follow_plan(const struct invocation *inv, struct drain *d, const struct plan *plan)
{
	const char *done = "";

	for (enum stage stage = UNFINISHED; stage <= WRITER; stage++)
	{
		for (int id = 1; id <= MAX_NODE_ID; id++)
		{
			enum mtm_exit rc;

			if (plan->stage[id] != stage)
				continue;
			if (!option_given(inv, OPT_DRY_RUN) && (rc = restart_node(inv, d, id, plan->wanted[id])) != MTM_EXIT_OK)
			{
				hint("The restart has stopped at node %d. Run the command again to finish it; that also ends a drain that it began.", id);
				return rc;
			}
			if (plan->wanted[id])
				done = text_format("%s%s node %d", done, done[0] ? ", then" : "", id);
		}
	}
	printf("%s%s.\n", done[0] == '\0' ? "No online node needs a restart" : option_given(inv, OPT_DRY_RUN) ? "Would restart" : "Restarted", done);
	return plan->incomplete ? MTM_EXIT_DEGRADED : MTM_EXIT_OK;
}

enum mtm_exit
run_cluster_restart(const struct invocation *inv)
{
	struct invocation briefly = *inv;
	struct plan plan = {0};
	struct drain d;
	PGconn	   *direct;
	enum mtm_exit rc;

	/* An interrupted run may have just restarted a node.  Its port is closed only for a moment. */
	briefly.option[OPT_TIMEOUT] = NULL;
	if ((rc = wait_all_online(&briefly, CLOSED_WAIT_S)) == MTM_EXIT_OK && connection_reached_server())
		rc = wait_all_online(&briefly, START_WAIT_S);
	if (rc != MTM_EXIT_OK || (rc = drain_open(inv, NULL, &d)) != MTM_EXIT_OK)
		return rc;
	/* a session through HAProxy would hold up the drain of its node */
	if ((direct = cluster_connect_directly(d.view.conn, d.view.my_id, ANSWER_MS)) != NULL)
	{
		PQfinish(d.view.conn);
		d.view.conn = direct;
	}
	if (connection_value(d.view.conn, "SELECT 1 WHERE current_setting('is_superuser')::bool", 0, d.view.timeout_ms) == NULL)
		rc = fail(MTM_EXIT_CONFIG, "role \"%s\" must be a superuser to restart the nodes", PQuser(d.view.conn));
	else if ((rc = make_plan(inv, &d, &plan)) == MTM_EXIT_OK)
		rc = follow_plan(inv, &d, &plan);
	drain_close(&d);
	return rc;
}
