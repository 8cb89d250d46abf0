/*-------------------------------------------------------------------------
 *
 * advice.c
 *		What is wrong with a member, and what to do about it, for the status page.
 *
 * Who sees the page need not be able to log in: errors that may name roles or data
 * are not repeated here, but where they stand is.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <math.h>

#include "utils/builtins.h"

#include "http_private.h"

/* Its connection string is for it alone, so it is told by its number or name */
static char *
if_lost(const HttpMember *m)
{
	if (m->referee)
		return "SELECT mtm.drop_referee()";
	if (mtm_shared->eventual && m->name[0] != '\0')
		return psprintf("SELECT mtm.part_node(%s, force := true)", quote_literal_cstr(m->name));
	return psprintf("mtm node drop %d", m->id);
}

static char *
absent(const HttpMember *m, char **remedy)
{
	const HttpMember *me = &mtm_http_snapshot.member[mtm_http_snapshot.my_id];
	const char *question = strstr(m->cause.error, " Is the server running");
	int			len = question ? (int) (question - m->cause.error) : (int) strlen(m->cause.error);

	if (me->state == HTTP_DISABLED)
		return "This node has stopped looking: ask another one.";
	if (m->lost)
	{
		*remedy = "On its machine: mtm node rebuild";
		return "It was away for too long: the others no longer have the log that it lacks.";
	}
	switch (m->cause.fault)
	{
		case MTM_LINK_NO_MEMBER:
			return "It does not know this node.";
		case MTM_LINK_NOT_LET_IN:
			*remedy = "See its server log. After a change of password or address: SELECT mtm.alter_node()";
			return psprintf("Its server answers, but does not let node %d in.", mtm_http_snapshot.my_id);
		case MTM_LINK_UNREACHABLE:
		case MTM_LINK_FINE:
			break;
	}
	*remedy = "Start its server, or mend the network.";
	/* without a majority nobody can be dropped; and who is not online does not know who is lost */
	if (me->state >= HTTP_OUT)
		*remedy = psprintf("%s If it is lost for good: %s", *remedy, if_lost(m));
	return len == 0 ? "It does not answer." : psprintf("It does not answer: %.*s.", len, m->cause.error);
}

static char *
catching_up(const HttpMember *m)
{
	if (m->left_s < 0)
		return "It applies what it has missed.";
	return psprintf("It applies what it has missed, for about %.0f s more.", ceil(m->left_s));
}

char *
mtm_http_cause(const HttpMember *m, char **remedy)
{
	bool		self = (m->id == mtm_http_snapshot.my_id);

	*remedy = NULL;
	switch (m->state)
	{
		case HTTP_NONE:
		case HTTP_UNREACHABLE:
			return absent(m, remedy);
		case HTTP_DISABLED:
			*remedy = self ? "Remove the cause and restart the server" :
				psprintf("SELECT status_text FROM mtm.status() on node %d tells the cause", m->id);
			return "It takes no part in the cluster's work.";
		case HTTP_ISOLATED:
			if (self && mtm_http_dropped())
			{
				*remedy = "SELECT mtm.node_forget(cluster_id) FROM mtm.status() makes it a server of its own, with its data";
				return "The others know no such node any more.";
			}
			*remedy = "Look at the other servers, and at the network between them. If a majority is lost for good: mtm cluster force-quorum";
			return "It sees no majority of the nodes.";
		case HTTP_STUCK:
			*remedy = psprintf("SELECT status_text FROM mtm.status() on node %d tells which, and what to do", m->id);
			return "An error keeps it from applying what the others commit. It goes on by itself when the cause is gone.";
		case HTTP_RECOVERY:
		case HTTP_CATCHUP:
			return catching_up(m);
		case HTTP_OUT:
			*remedy = psprintf("mtm node undrain %d", m->id);
			return "It was taken out of service, and takes no clients.";
		case HTTP_DRAINING:
			*remedy = psprintf("mtm node undrain %d", m->id);
			return "It takes no new clients.";
		case HTTP_ONLINE:
			break;
	}
	if (m->sets_pace)
	{
		*remedy = "Reduce the write load, or check its applier in pg_stat_activity";
		return "It cannot apply writes as fast as they arrive, and a majority needs it.";
	}
	if (m->throttled_by != 0)
		return psprintf("Its writes are throttled to the pace of node %d.", m->throttled_by);
	return m->learner ? "It joins, and has no vote yet." : NULL;
}
