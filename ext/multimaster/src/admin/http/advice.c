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

#include "replication/changes/replay.h"
#include "http_private.h"

/* Its connection string is for it alone, so it is told by its number or name */
static char *
if_lost(const HttpMember *m)
{
	if (m->referee)
		return "SELECT mtm.drop_referee()";
	if (!mtm_shared->eventual)
		return psprintf("mtm node rebuild %d on its replacement, or mtm node drop %d", m->id, m->id);
	if (m->name[0] != '\0')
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
		return "Its state is unknown because this node is disabled. Open the status page of another node.";
	if (m->lost)
	{
		*remedy = "Run on its host: mtm node rebuild";
		return "It was down for too long: the other nodes no longer have the Raft log that it needs.";
	}
	if (strstr(m->cause.error, MTM_COPIED_PHRASE) != NULL)
	{
		*remedy = if_lost(m);
		return "The server at its address " MTM_COPIED_PHRASE ", which cannot rejoin.";
	}
	switch (m->cause.fault)
	{
		case MTM_LINK_NO_MEMBER:
			return "It does not recognize this node as a member.";
		case MTM_LINK_NOT_LET_IN:
			*remedy = "Check its server log. If its password or address has changed, call mtm.alter_node()";
			return psprintf("Its server is running, but rejects connections from node %d.", mtm_http_snapshot.my_id);
		case MTM_LINK_UNREACHABLE:
		case MTM_LINK_FINE:
			break;
	}
	*remedy = "Start its server, or fix the network.";
	/* without a majority nobody can be dropped; and who is not online does not know who is lost */
	if (me->state >= HTTP_OUT)
		*remedy = psprintf("%s If it is permanently lost, run: %s", *remedy, if_lost(m));
	return len == 0 ? "It is not responding." : psprintf("It is not responding: %.*s.", len, m->cause.error);
}

static char *
catching_up(const HttpMember *m)
{
	if (m->left_s < 0)
		return "It is catching up.";
	return psprintf("It is catching up, with about %.0f s remaining.", ceil(m->left_s));
}

static char *
disabled(const HttpMember *m, bool self, char **remedy)
{
	char	   *ask = psprintf("To see the cause, run on node %d: SELECT status_text FROM mtm.status()", m->id);

	if (m->figures.divergence.stopped_at != 0)
	{
		*remedy = psprintf("%s. Then run: mtm node resume %d", ask, m->id);
		return "It has stopped at a transaction that it cannot apply.";
	}
	if (m->figures.divergence.quarantined)
	{
		*remedy = psprintf("Run mtm cluster repair, then mtm node resume %d", m->id);
		return "It is quarantined because its data might differ from that of the other nodes.";
	}
	*remedy = self ? "Fix the cause and restart the server" : ask;
	return "It is disabled and accepts no clients.";
}

char *
mtm_http_cause(const HttpMember *m, char **remedy)
{
	bool		self = (m->id == mtm_http_snapshot.my_id);
	char	   *lock_wait = self ? mtm_merge_wait_sentence() : NULL;

	*remedy = NULL;
	switch (m->state)
	{
		case HTTP_NONE:
		case HTTP_UNREACHABLE:
			return absent(m, remedy);
		case HTTP_DISABLED:
			return disabled(m, self, remedy);
		case HTTP_ISOLATED:
			if (self && mtm_http_dropped())
			{
				*remedy = "To make it a standalone server that keeps its data, run SELECT mtm.node_forget(cluster_id) FROM mtm.status(). " MTM_FORGET_WARNING;
				return "It has been removed from the cluster.";
			}
			*remedy = "Check the other servers and the network between them. If a majority is permanently lost, run: mtm cluster force-quorum";
			return "It cannot reach a majority of the nodes.";
		case HTTP_STUCK:
			*remedy = psprintf("To see the error and its remedy, run on node %d: SELECT status_text FROM mtm.status()", m->id);
			return "An error keeps it from applying replicated transactions. It resumes automatically once the cause is fixed.";
		case HTTP_RECOVERY:
		case HTTP_CATCHUP:
			return catching_up(m);
		case HTTP_OUT:
			*remedy = psprintf("mtm node undrain %d", m->id);
			return "It was taken out of service and accepts no clients.";
		case HTTP_DRAINING:
			*remedy = psprintf("mtm node undrain %d", m->id);
			return "It accepts no new clients.";
		case HTTP_ONLINE:
			break;
	}
	if (lock_wait != NULL)
		return lock_wait;
	if (m->figures.divergence.unacknowledged > 0)
	{
		*remedy = psprintf("Review mtm.differences on node %d, then run there: SELECT mtm.acknowledge_differences()", m->id);
		return "Replication has overwritten differing rows on it, skipped changes, or found a conflict that it could not resolve.";
	}
	if (m->figures.divergence.apply_failures > 0)
	{
		*remedy = psprintf("Run on node %d: SELECT * FROM mtm.apply_failures()", m->id);
		return "A trigger or an invalid index has failed on it for a transaction from another node.";
	}
	if (m->sets_pace)
	{
		*remedy = "Reduce the write load, or check its applier in pg_stat_activity";
		return "It cannot apply writes as fast as they arrive, and a majority needs it.";
	}
	if (m->throttled_by != 0)
		return psprintf("Its writes are throttled to the pace of node %d.", m->throttled_by);
	return m->learner ? "It is joining the cluster and cannot vote yet." : NULL;
}
