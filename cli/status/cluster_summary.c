/*-------------------------------------------------------------------------
 *
 * cluster_summary.c
 *		Summarizes a cluster's state as a few sentences and as an exit code.
 *
 * The summary first says whether the cluster can serve clients, which depends on its voters.  It then
 * names the nodes that are not online or do not accept clients.
 *
 */
#include "cluster_state.h"

#include <string.h>

#include "../base/text.h"
#include "rebuilds.h"
#include "wal_consumers.h"

static bool
is_joining(const struct member_state *m)
{
	return m->kind != NULL && strcmp(m->kind, "learner") == 0;
}

static bool
is_online(const struct member_state *m)
{
	return strcmp(m->state, "online") == 0;
}

static bool
is_referee(const struct member_state *m)
{
	return m->kind != NULL && strcmp(m->kind, "referee") == 0;
}

static bool
is_missing(const struct member_state *m)
{
	return !is_joining(m) && !is_online(m) && !is_referee(m);
}

static bool
is_missing_referee(const struct member_state *m)
{
	return is_referee(m) && !is_online(m);
}

/* Does the member have this service state?  The last state reported by a member that is down may be stale. */
static bool
is_in_service(const struct member_state *m, const char *service)
{
	return is_online(m) && !is_joining(m) && m->service != NULL && strcmp(m->service, service) == 0;
}

static bool
is_out(const struct member_state *m)
{
	return is_in_service(m, "out");
}

static bool
is_draining(const struct member_state *m)
{
	return is_in_service(m, "draining");
}

static bool
takes_clients(const struct member_state *m)
{
	return is_in_service(m, "active");
}

static bool
sets_pace(const struct member_state *m)
{
	return m->sets_pace;
}

static bool
cannot_merge(const struct member_state *m)
{
	return m->cannot_merge;
}

static bool
rejects_this_node(const struct member_state *m)
{
	return m->fault != NULL && strcmp(m->fault, "no member") == 0;
}

const char *
cluster_list(const struct cluster_state *state, bool (*is) (const struct member_state *m), int *n)
{
	const char *list = "";
	int			left;

	*n = 0;
	for (int i = 0; i < state->n; i++)
		*n += is(&state->member[i]);
	left = *n;
	for (int i = 0; i < state->n; i++)
	{
		if (!is(&state->member[i]))
			continue;
		left--;
		list = text_format("%s%s%d", list, list[0] == '\0' ? "" : left == 0 ? " and " : ", ", state->member[i].id);
	}
	return list;
}

/* Returns a sentence such as " Nodes 1 and 2 are out of service.", or "" if is() holds for no member */
static const char *
describe_nodes_where(const struct cluster_state *state, bool (*is) (const struct member_state *m), const char *what_one, const char *what_many)
{
	int			n;
	const char *list = cluster_list(state, is, &n);

	if (n == 0)
		return "";
	return text_format(" Node%s %s %s.", n == 1 ? "" : "s", list, n == 1 ? what_one : what_many);
}

bool
cluster_dropped(const struct cluster_state *state)
{
	int			n;

	cluster_list(state, rejects_this_node, &n);
	return n > 0 && strcmp(state->status.state, "isolated") == 0;
}

static const char *
node_sentence(const struct cluster_state *state)
{
	const struct node_status *s = &state->status;
	const struct problem *own = problem_by_severity(&state->problems, SEVERITY_OUTAGE, s->id);
	int			n;

	if (cluster_dropped(state))
	{
		const char *list = cluster_list(state, rejects_this_node, &n);

		return text_format("Node %d was dropped from the cluster: node%s %s no longer list%s it as a member. It "
						   "rejects clients and cannot rejoin.", s->id, n == 1 ? "" : "s", list, n == 1 ? "s" : "");
	}
	/* The node may report no outage, if its state changed between our two queries. */
	return own != NULL ? own->text : text_format("Node %d is in state %s.", s->id, s->state);
}

const char *
risk_concern(const struct problem *risk)
{
	if (risk == NULL)
		return NULL;
	if (strcmp(risk->code, "cannot_connect") == 0 || strcmp(risk->code, "cannot_log_in") == 0)
		return "not all of them could be checked";
	if (strcmp(risk->code, "start_obstacle") == 0)
		return "a node would not return after a restart";
	if (strcmp(risk->code, "access_rules_differ") == 0 || strcmp(risk->code, "endpoint_down") == 0 || strcmp(risk->code, "setting_rejected") == 0)
		return "a node's configuration needs attention";
	if (strcmp(risk->code, "damaged_pages") == 0)
		return "a node has damaged pages";
	if (strcmp(risk->code, "near_wraparound") == 0)
		return "a node is close to wraparound";
	if (strncmp(risk->code, "backup_", 7) == 0)
		return "a node's backups need attention";
	if (strncmp(risk->code, "disk_", 5) == 0)
		return "a disk needs attention";
	if (strncmp(risk->code, "certificate_", 12) == 0)
		return "a certificate needs attention";
	return WAL_CONCERN;
}

const char *
cluster_summary(const struct cluster_state *state)
{
	const struct node_status *s = &state->status;
	int			serving;
	int			referee;

	if (strcmp(s->state, "online") != 0)
		return node_sentence(state);
	cluster_list(state, takes_clients, &serving);
	cluster_list(state, is_missing_referee, &referee);
	return text_format("%s%s%s%s%s%s%s%s%s",
					   health_sentence(count_nodes(s->online), count_nodes(s->configured), state->tolerated, s->eventual,
									   problem_by_severity(&state->problems, SEVERITY_DIFFERENCE, 0) != NULL,
									   problem_by_code(&state->problems, "rebuild_unfinished", 0) ? REBUILD_CONCERN :
									   problem_by_code(&state->problems, "login_fails", 0) ? "a restart would break a link" :
									   risk_concern(problem_by_severity(&state->problems, SEVERITY_RISK, 0))),
					   describe_nodes_where(state, cannot_merge, "cannot merge changes from the other nodes", "cannot merge changes from the other nodes"),
					   describe_nodes_where(state, is_missing, "is not online", "are not online"),
					   referee > 0 ? " The referee is not online." : "",
					   describe_nodes_where(state, is_out, "is out of service", "are out of service"),
					   describe_nodes_where(state, is_draining, "is draining", "are draining"),
					   describe_nodes_where(state, sets_pace, "cannot keep up, so writes are throttled", "cannot keep up, so writes are throttled"),
					   serving == 0 ? " No node is in service." : "",
					   describe_nodes_where(state, is_joining, s->eventual ? "is joining" : "is joining, and has no vote yet",
											s->eventual ? "are joining" : "are joining, and have no vote yet"));
}

enum mtm_exit
cluster_health(const struct cluster_state *state)
{
	const struct node_status *s = &state->status;
	enum mtm_exit rc = health_exit(count_nodes(s->online), count_nodes(s->configured), s->eventual);

	if (strcmp(s->state, "isolated") == 0)
		return MTM_EXIT_NO_QUORUM;
	if (rc == MTM_EXIT_OK && (strcmp(s->state, "online") != 0 || problem_by_severity(&state->problems, SEVERITY_OUTAGE, 0)))
		return MTM_EXIT_DEGRADED;
	for (int i = 0; i < state->n && rc == MTM_EXIT_OK; i++)
		if (!is_online(&state->member[i]))
			rc = MTM_EXIT_DEGRADED;
	if (rc == MTM_EXIT_OK && problem_by_severity(&state->problems, SEVERITY_DIFFERENCE, 0))
		return MTM_EXIT_DIFFERENT;
	return rc == MTM_EXIT_OK && problem_by_severity(&state->problems, SEVERITY_ERROR, 0) ? MTM_EXIT_DEGRADED : rc;
}
