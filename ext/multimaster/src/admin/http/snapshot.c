/*-------------------------------------------------------------------------
 *
 * snapshot.c
 *		A copy of what this node knows of itself and of the others.
 *
 * Taken ten times a second and used for everything that is shown, so that no
 * number of requests ever makes the consensus worker wait for status_lock.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <time.h>

#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "libpq-fe.h"
#include "mb/pg_wchar.h"
#include "replication/walreceiver.h"
#include "utils/timestamp.h"

#include "replication/commit/commit.h"
#include "base/node/node.h"
#include "consensus/commit_order/turn.h"
#include "core/base/quorum.h"
#include "replication/async_merge/merge.h"
#include "http_private.h"

HttpSnapshot mtm_http_snapshot;
char	   *mtm_node_names;

/* The members as shared memory has them */
static MtmMemberStatus members[MTM_MAX_NODES + 1];
static char names[MTM_MAX_NODES + 1][NAMEDATALEN];
/* What mtm_http_snapshot.member[].host and port were made of */
static char conninfo[MTM_MAX_NODES + 1][MTM_CONNINFO_MAX];

uint64
mtm_http_clock_ms(void)
{
	struct timespec ts;

	clock_gettime(CLOCK_MONOTONIC, &ts);
	return (uint64) ts.tv_sec * 1000 + ts.tv_nsec / 1000000;
}

const char *
mtm_http_state_name(HttpMemberState state)
{
	switch (state)
	{
		case HTTP_NONE:
			return "unknown";
		case HTTP_UNREACHABLE:
			return "unreachable";
		case HTTP_DISABLED:
			return "disabled";
		case HTTP_ISOLATED:
			return "isolated";
		case HTTP_STUCK:
			return "stuck";
		case HTTP_RECOVERY:
			return "recovery";
		case HTTP_CATCHUP:
			return "catchup";
		case HTTP_OUT:
			return "out";
		case HTTP_DRAINING:
			return "draining";
		case HTTP_ONLINE:
			return "online";
	}
	return "unknown";
}

/* host and port of a connection string: what is shown of it, and no more */
static void
take_address(HttpMember *m, const char *from)
{
	PQconninfoOption *options = PQconninfoParse(from, NULL);
	PQconninfoOption *o;

	strlcpy(m->host, "localhost", sizeof(m->host));
	strlcpy(m->port, DEF_PGPORT_STR, sizeof(m->port));
	for (o = options; o != NULL && o->keyword != NULL; o++)
	{
		if (o->val == NULL || o->val[0] == '\0')
			continue;
		if (strcmp(o->keyword, "host") == 0)
			strlcpy(m->host, o->val, sizeof(m->host));
		else if (strcmp(o->keyword, "port") == 0)
			strlcpy(m->port, o->val, sizeof(m->port));
	}
	for (o = options; o != NULL && o->keyword != NULL; o++)
	{
		if (strcmp(o->keyword, "hostaddr") == 0 && o->val != NULL && strcmp(m->host, "localhost") == 0)
			strlcpy(m->host, o->val, sizeof(m->host));
	}
	PQconninfoFree(options);
}

static HttpMemberState
state_of(const MtmMemberStatus *from, bool self, int service)
{
	if (!self && !from->connected)
		return from->status_known ? HTTP_UNREACHABLE : HTTP_NONE;
	if (!from->status_known)
		return HTTP_NONE;
	/* a referee has nothing to catch up with */
	if (from->kind == RAFT_REFEREE && from->state != ORDER_NODE_DISABLED)
		return HTTP_ONLINE;
	switch ((enum order_node_state) from->state)
	{
		case ORDER_NODE_DISABLED:
			return HTTP_DISABLED;
		case ORDER_NODE_ISOLATED:
			return HTTP_ISOLATED;
		case ORDER_NODE_STUCK:
			return HTTP_STUCK;
		case ORDER_NODE_RECOVERY:
			return HTTP_RECOVERY;
		case ORDER_NODE_CATCHUP:
			return HTTP_CATCHUP;
		case ORDER_NODE_ONLINE:
			return service == MTM_SERVICE_OUT ? HTTP_OUT :
				service == MTM_SERVICE_DRAINING ? HTTP_DRAINING : HTTP_ONLINE;
	}
	return HTTP_NONE;
}

static const char *
configured_name(int id)
{
	const char *pair = strstr(psprintf(" %s", mtm_node_names), psprintf(" %d=", id));
	const char *name = pair ? strchr(pair, '=') + 1 : "";

	return pnstrdup(name, pg_encoding_mbcliplen(PG_UTF8, name, (int) strcspn(name, " "), NAMEDATALEN - 1));
}

static void
take_member(HttpSnapshot *s, int id)
{
	const MtmMemberStatus *from = &members[id];
	HttpMember *m = &s->member[id];
	bool		self = (id == s->my_id);

	m->id = from->id;
	if (from->id == 0)
		return;
	if (strcmp(conninfo[id], from->conninfo) != 0 || m->host[0] == '\0')
	{
		take_address(m, from->conninfo);
		strlcpy(conninfo[id], from->conninfo, MTM_CONNINFO_MAX);
	}
	m->referee = (from->kind == RAFT_REFEREE);
	m->learner = (from->kind == RAFT_LEARNER);
	m->connected = self || from->connected;
	m->known = from->status_known;
	m->state = state_of(from, self, self ? mtm_service() : from->service);
	if (self && !mtm_worker_is_alive())
		m->state = HTTP_DISABLED;
	m->writer = self ? mtm_writer_is_me() : m->connected && from->writer;
	m->applied = self ? mtm_turn_applied() : from->applied;
	m->log_last = from->log_last;
	m->lag_bytes = from->lag_bytes;
	m->lag_us = from->lag_us;
	m->heard_at = from->heard_at;
	m->epoch = from->epoch;
	m->figures = from->figures;
	m->throttled_by = mtm_throttled_by(from);
	m->sets_pace = false;
	for (int i = 1; i <= MTM_MAX_NODES; i++)
		m->sets_pace |= mtm_throttled_by(&members[i]) == id;
	m->work_ms = mtm_throttle_work_ms(id);
	strlcpy(m->name, names[id][0] != '\0' ? names[id] : configured_name(id), sizeof(m->name));

	s->n_members++;
	if (!m->learner)
	{
		s->n_voters++;
		s->n_voters_online += m->state >= HTTP_OUT;
	}
	if (m->connected)
		s->n_connected++;
	if (m->state >= HTTP_OUT)
		s->n_online++;
}

static int
tolerated_failures(const HttpSnapshot *s)
{
	uint32		online = 0;
	uint32		broken[MTM_MAX_NODES + 1] = {0};
	int			tolerated;

	if (s->my_id == 0 || mtm_shared->eventual)
		return -1;
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		if (s->member[id].id != 0 && !s->member[id].learner && s->member[id].state >= HTTP_OUT)
			online |= 1U << id;
		broken[id] = members[id].broken_links;
	}
	tolerated = quorum_tolerance(online, s->n_voters, broken);
	return Max(tolerated, 0);
}

static void
take_standby(HttpSnapshot *s)
{
	TimestampTz replayed = GetLatestXTime();
	XLogRecPtr	receive = GetWalRcvFlushRecPtr(NULL, NULL);

	s->replay_lsn = GetXLogReplayRecPtr(NULL);
	/* from the archive nothing is "received" */
	s->receive_lsn = Max(receive, s->replay_lsn);
	s->replay_lag_us = s->receive_lsn == s->replay_lsn || replayed == 0 ? 0 :
		Max(s->taken_at - replayed, 0);
}

void
mtm_http_snapshot_take(void)
{
	HttpSnapshot *s = &mtm_http_snapshot;
	MtmShared  *shared = mtm_shared;
	int			i;

	s->taken_at = GetCurrentTimestamp();
	s->standby = RecoveryInProgress();
	s->stopping = mtm_server_is_stopping();
	if (s->standby)
		take_standby(s);

	LWLockAcquire(shared->status_lock, LW_SHARED);
	s->my_id = shared->my_id;
	strlcpy(s->cluster_uuid, shared->cluster_uuid, sizeof(s->cluster_uuid));
	s->node_state = shared->disabled ? ORDER_NODE_DISABLED : shared->node_state;
	strlcpy(s->reason, shared->reason, sizeof(s->reason));
	s->term = raft_term_number(shared->term);
	s->leader = shared->leader;
	s->config_index = shared->config_index;
	s->commit_index = shared->commit_index;
	s->log_first = shared->log_first;
	s->log_last = shared->log_last;
	s->log_durable = shared->log_durable;
	s->log_bytes = shared->log_bytes;
	s->cert_memory = shared->cert_memory;
	s->syncs = shared->syncs;
	strlcpy(s->database, shared->database, sizeof(s->database));
	memcpy(members, shared->member, sizeof(members));
	memcpy(names, shared->member_name, sizeof(names));
	LWLockRelease(shared->status_lock);

	s->comparison = mtm_comparison_summary();
	s->clock_skew_us = mtm_clock_skew_us();
	s->applied = mtm_turn_applied();
	s->n_members = s->n_connected = s->n_online = s->n_voters = s->n_voters_online = 0;
	for (i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (s->my_id != 0)
			take_member(s, i);
		else
			s->member[i].id = 0;
	}
	if (s->my_id != 0)
	{
		mtm_figures_read(&s->member[s->my_id].figures);
		s->member[s->my_id].figures.links = members[s->my_id].figures.links;
		mtm_divergence_read(&s->member[s->my_id].figures.divergence);
	}
	s->tolerated = tolerated_failures(s);
	s->diagnosis = mtm_diagnose(false);
}

/* ---- in words ---- */

const char *
mtm_http_disk_state(const MtmDisk *disk)
{
	return disk->full ? "full" : disk->low ? "low" : mtm_http_snapshot.diagnosis.resources.unresponsive ? "unknown" : "ok";
}

const char *
mtm_http_certificate_state(const MtmCertificate *certificate)
{
	return !mtm_certificate_is_due(certificate) ? "ok" : certificate->expires <= time(NULL) ? "expired" : "expiring";
}

const char *
mtm_http_backup_state(const MtmBackup *backup)
{
	if (backup->expected_since == 0)
		return "off";
	if (backup->failed || backup->overdue)
		return backup->failed ? "failed" : "old";
	return backup->running ? "running" : backup->finished == 0 ? "pending" : "ok";
}

typedef bool (*MemberIs) (const HttpMember *m);

static bool
is_missing(const HttpMember *m)
{
	return m->state < HTTP_OUT && !m->learner;
}

static bool
is_out(const HttpMember *m)
{
	return m->state == HTTP_OUT;
}

static bool
is_draining(const HttpMember *m)
{
	return m->state == HTTP_DRAINING;
}

static bool
is_joining(const HttpMember *m)
{
	return m->learner;
}

static bool
sets_pace(const HttpMember *m)
{
	return m->sets_pace;
}

/* " Not online: node 2 and node 3."; "" if there is none */
static char *
those(const char *what, MemberIs is)
{
	const HttpSnapshot *s = &mtm_http_snapshot;
	StringInfoData text;
	int			left = 0;

	initStringInfo(&text);
	for (int i = 1; i <= MTM_MAX_NODES; i++)
		left += s->member[i].id != 0 && is(&s->member[i]);
	if (left == 0)
		return "";
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		const HttpMember *m = &s->member[i];

		if (m->id == 0 || !is(m))
			continue;
		left--;
		appendStringInfo(&text, "%s%s %d", text.len == 0 ? "" : left == 0 ? " and " : ", ",
						 m->referee ? "referee" : "node", i);
		if (m->name[0] != '\0')
			appendStringInfo(&text, " (%s)", m->name);
	}
	return psprintf(" %s: %s.", what, text.data);
}

static bool
has_differences(void)
{
	return mtm_http_snapshot.comparison.unresolved > 0 || mtm_http_snapshot.comparison.unacknowledged > 0 ||
		mtm_http_snapshot.comparison.mismatches > 0;
}

int
mtm_http_gravity(void)
{
	const HttpSnapshot *s = &mtm_http_snapshot;

	if (s->standby)
		return 0;
	if (s->my_id == 0)
		return 1;
	if (s->member[s->my_id].state < HTTP_OUT)
		return s->member[s->my_id].state >= HTTP_RECOVERY ? 1 : 2;
	return s->n_online == s->n_members && !has_differences() && s->diagnosis.worst == MTM_NOTICE ? 0 : 1;
}

/* The serious problems that no other part of the summary covers, each after a space */
static char *
further_problems(void)
{
	const HttpSnapshot *s = &mtm_http_snapshot;
	StringInfoData text;
	ListCell   *lc;

	initStringInfo(&text);
	foreach(lc, s->diagnosis.problems)
	{
		const MtmProblem *problem = lfirst(lc);
		const HttpMember *m = &s->member[problem->node];

		if (problem->severity != MTM_NOTICE && problem->severity != MTM_DIFFERENCE && (m->id == 0 || m->state >= HTTP_OUT))
			appendStringInfo(&text, " %s", problem->text);
	}
	return text.data;
}

/* How many it can lose, as the voters decide that */
static char *
serving_sentence(void)
{
	const HttpSnapshot *s = &mtm_http_snapshot;
	int			spare = s->tolerated;
	const char *are = s->n_voters_online == 1 ? "is" : "are";

	if (spare < 0)
		return s->n_voters_online == s->n_voters ? psprintf("All %d nodes are online; replication is asynchronous.", s->n_voters) :
			psprintf("%d of %d nodes %s online; writes continue, and changes are retained for the other nodes.",
					 s->n_voters_online, s->n_voters, are);
	if (s->n_voters == 1)
		return "The only node is online.";
	if (s->n_voters_online == s->n_voters)
		return psprintf("All %d nodes are online; the cluster can lose %s.", s->n_voters, spare > 0 ? psprintf("%d", spare) : "none");
	if (spare > 0)
		return psprintf("%d of %d nodes are online; the cluster can lose %d more.", s->n_voters_online, s->n_voters, spare);
	return psprintf("%d of %d nodes are online; the cluster is available, but cannot tolerate another failure.", s->n_voters_online, s->n_voters);
}

char *
mtm_http_sentence(void)
{
	const HttpSnapshot *s = &mtm_http_snapshot;
	const struct wire_divergence *divergence = &s->member[s->my_id].figures.divergence;

	if (s->standby)
		return "This server is a physical standby.";
	if (s->my_id == 0)
		return mtm_unstarted(NULL) ? psprintf("This node is not participating in its cluster: %s.", mtm_unstarted_why()) :
			"This server is not in a cluster.";
	if (!mtm_worker_is_alive())
		return "This node's consensus worker is not responding, so the node accepts no writes.";
	if (mtm_problem_count(&s->diagnosis, "dropped") > 0)
		return "This node was dropped from the cluster: it accepts no clients and cannot rejoin.";
	switch (s->member[s->my_id].state)
	{
		case HTTP_DISABLED:
			/* in these cases the reason can contain the values of a row */
			if (divergence->stopped_at != 0)
				return "This node has stopped applying replicated transactions, and accepts no clients.";
			if (divergence->quarantined)
				return "This node is quarantined because its data might differ, and accepts no clients.";
			return psprintf("This node has left consensus: %s.", s->reason[0] ? s->reason : "stopped");
		case HTTP_ISOLATED:
			return psprintf("This node cannot reach a majority (%d of %d nodes): it accepts no writes, and its view of the other nodes is out of date.",
							s->n_connected, s->n_members);
		case HTTP_STUCK:
			return psprintf("This node is stuck and accepts no clients: %s.", mtm_stuck_cause().public_error);
		case HTTP_RECOVERY:
		case HTTP_CATCHUP:
			return "This node is catching up and does not accept clients yet.";
		default:
			break;
	}
	return psprintf("%s%s%s%s%s%s%s%s", has_differences() ? "There are unresolved differences between the nodes. " : "",
					serving_sentence(), those("Not online", is_missing), those("Out of service", is_out),
					those("Draining", is_draining), those("Joining", is_joining),
					those("Writes are throttled to the pace of", sets_pace), further_problems());
}
