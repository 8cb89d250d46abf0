/*-------------------------------------------------------------------------
 *
 * cluster_summary.c
 *		A cluster in a sentence, and as an exit code.
 *
 * First whether it can serve, as its voters decide that; then who takes no part, or
 * takes no clients.
 *
 *-------------------------------------------------------------------------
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

/* What one that is away wanted says nothing of what it wants now */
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
	return m->merge_error != NULL;
}

static bool
knows_us_not(const struct member_state *m)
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

/* " Nodes 1 and 2 are out of service."; "" if there is none */
static const char *
who(const struct cluster_state *state, bool (*is) (const struct member_state *m), const char *what_one, const char *what_many)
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

	cluster_list(state, knows_us_not, &n);
	return n > 0 && strcmp(state->status.state, "isolated") == 0;
}

const char *
cluster_node_words(const struct node_status *s)
{
	const char *said = text_single_blanks(s->message);

	if (strncmp(said, "Node is ", 8) == 0)
		return text_format("Node %d %s", s->id, said + 5);
	if (strncmp(said, "Node ", 5) == 0)
		return text_format("Node %d is %s: it %s", s->id, s->state, said + 5);
	return text_format("Node %d is %s. %s", s->id, s->state, said);
}

const char *
cluster_merge_error(const struct node_status *s)
{
	static const char merging[] = " has kept this node from merging";
	static const char kept[] = "  What it lacks is kept here";
	const char *error = s->eventual && s->message != NULL ? strstr(s->message, merging) : NULL;
	const char *end;

	if (error == NULL)
		return NULL;
	/* "For 60 s an error ..." */
	while (error > s->message && strncmp(error, "For ", 4) != 0)
		error--;
	end = strstr(error, kept);
	return text_format("%.*s", end ? (int) (end - error) : (int) strlen(error), error);
}

static const char *
node_sentence(const struct cluster_state *state)
{
	const struct node_status *s = &state->status;
	int			n;

	if (cluster_dropped(state))
	{
		const char *list = cluster_list(state, knows_us_not, &n);

		return text_format("Node %d was dropped from the cluster: node%s %s no longer list%s it as a member. It "
						   "rejects clients and cannot rejoin.", s->id, n == 1 ? "" : "s", list, n == 1 ? "s" : "");
	}
	if (s->message != NULL)
		return cluster_node_words(s);
	if (strcmp(s->state, "isolated") == 0)
		return text_format("Node %d is isolated: it cannot reach a majority of the %d nodes and accepts no writes.",
						   s->id, count_nodes(s->configured));
	if (strcmp(s->state, "disabled") == 0)
		return text_format("Node %d is disabled and does not participate in the cluster. See its server log for the reason.",
						   s->id);
	return text_format("Node %d is in state %s: it accepts no clients until it has caught up.", s->id, s->state);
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
					   health_sentence(count_nodes(s->online), count_nodes(s->configured), s->eventual, state->differs,
									   state->rebuilding ? REBUILD_CONCERN : state->wal_at_risk ? WAL_CONCERN : NULL),
					   who(state, cannot_merge, "cannot merge changes from the other nodes", "cannot merge changes from the other nodes"),
					   who(state, is_missing, "is not online", "are not online"),
					   referee > 0 ? " The referee is not online." : "",
					   who(state, is_out, "is out of service", "are out of service"),
					   who(state, is_draining, "is draining", "are draining"),
					   who(state, sets_pace, "cannot keep up, so writes are throttled", "cannot keep up, so writes are throttled"),
					   serving == 0 ? " No node is in service." : "",
					   who(state, is_joining, s->eventual ? "is joining" : "is joining, and has no vote yet",
						   s->eventual ? "are joining" : "are joining, and have no vote yet"));
}

enum mtm_exit
cluster_health(const struct cluster_state *state)
{
	const struct node_status *s = &state->status;
	enum mtm_exit rc = health_exit(count_nodes(s->online), count_nodes(s->configured), s->eventual);

	if (strcmp(s->state, "isolated") == 0)
		return MTM_EXIT_NO_QUORUM;
	if (rc == MTM_EXIT_OK && (strcmp(s->state, "online") != 0 || state->rebuilding))
		return MTM_EXIT_DEGRADED;
	for (int i = 0; i < state->n && rc == MTM_EXIT_OK; i++)
		if (!is_online(&state->member[i]) || cannot_merge(&state->member[i]) ||
			(state->member[i].apply_failures && !state->differs))
			rc = MTM_EXIT_DEGRADED;
	return rc == MTM_EXIT_OK && state->differs ? MTM_EXIT_DIFFERENT : rc;
}
