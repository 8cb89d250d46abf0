/*-------------------------------------------------------------------------
 *
 * members.c
 *		Rules about each member: why it does not serve, or serves badly.
 *
 * Heartbeats carry a member's state and its cause, but not the reason in words.  A node therefore
 * reports the same code for itself with more detail, and marks that problem as local.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <math.h>

#include "catalog/pg_authid_d.h"
#include "commands/dbcommands.h"
#include "common/string.h"
#include "libpq-fe.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/timestamp.h"

#include "admin/functions/admin.h"
#include "admin/major_upgrade/major.h"
#include "base/peer/peer.h"
#include "base/user_code/shield.h"
#include "consensus/commit_order/turn.h"
#include "consensus/worker/consensus.h"
#include "core/base/placeholder.h"
#include "replication/async_merge/merge.h"
#include "replication/changes/replay.h"
#include "replication/commit/commit.h"
#include "diagnosis_private.h"

/* The worker's loop turns at least once a second */
#define WORKER_SLACK_MS		2000
#define LARGE_LAG_US		(10 * USECS_PER_SEC)
#define KEPT_WARNING		50	/* percent of multimaster.max_log_size */
#define FORGET_REMEDY \
	"To make it a standalone server that keeps its data, connect to its home with options=-cmultimaster.allow_stale_reads=on, " \
	"and run \"SELECT mtm.node_forget(cluster_id) FROM mtm.status()\". " MTM_FORGET_WARNING

uint64
mtm_worker_silence_ms(void)
{
	uint64		published = pg_atomic_read_u64(&mtm_shared->published_ms);
	uint64		now = mtm_lease_clock_ms();

	return published == 0 ? PG_UINT64_MAX : now > published ? now - published : 0;
}

bool
mtm_worker_is_alive(void)
{
	return mtm_worker_silence_ms() <= (uint64) mtm_heartbeat_recv_timeout + WORKER_SLACK_MS;
}

/* ---- parts of texts and remedies ---- */

static char *
time_span(double s)
{
	if (s < 120)
		return psprintf("%.0f s", s);
	if (s < 7200)
		return psprintf("%.0f min", s / 60);
	return s < 172800 ? psprintf("%.0f h", s / 3600) : psprintf("%.0f days", s / 86400);
}

/* Empty if the member's connection string does not have it */
static const char *
option_of(const MtmMemberStatus *m, const char *keyword)
{
	PQconninfoOption *options = PQconninfoParse(m->conninfo, NULL);
	const char *value = options ? pstrdup(mtm_conninfo_value(options, keyword)) : "";

	PQconninfoFree(options);
	return value[0] == '\0' && strcmp(keyword, "host") == 0 ? option_of(m, "hostaddr") : value;
}

static const char *
host_of(const MtmMemberStatus *m)
{
	const char *host = option_of(m, "host");

	return host[0] == '\0' || host[0] == '/' ? "its machine" : host;
}

/* Appends a libpq option to a shell word that is in single quotes */
static void
append_option(StringInfo word, const char *keyword, const char *value)
{
	if (value[0] == '\0')
		return;
	appendStringInfo(word, "%s%s=", word->len > 0 ? " " : "", keyword);
	for (; *value != '\0'; value++)
	{
		if (*value == '\'')
			appendStringInfoString(word, "\\'\\''");
		else
			appendStringInfo(word, "%s%c", *value == '\\' || isspace((unsigned char) *value) ? "\\" : "", *value);
	}
}

static bool
has_known_damage(const MtmMemberStatus *m)
{
	return m->figures.has_damaged_pages || m->figures.divergence.quarantined || m->figures.divergence.stopped_at != 0;
}

/* Is this node started by "mtm node run"?  The others are then assumed to be, too. */
bool
mtm_runs_unattended(void)
{
	return GetConfigOption("mtm.node_run", true, false) != NULL;
}

/*
 * To be run on the member's machine.  The source is another node, preferably one that is
 * online.  NULL in an asynchronous cluster, whose nodes leave and join again instead.
 */
char *
mtm_rebuild_command(const Findings *f, const MtmMemberStatus *m)
{
	const MtmMemberStatus *source = NULL;
	StringInfoData from;

	if (f->part_command[m->id] != NULL)
		return NULL;
	if (mtm_runs_unattended())
		return "stop the node, and start it with an empty volume";
	if (!f->logged_in)
		return psprintf("mtm node rebuild %d", m->id);
	for (const MtmMemberStatus *other = &f->members[1]; other <= &f->members[MTM_MAX_NODES]; other++)
		if (other->id != 0 && other != m && other->kind == RAFT_VOTER && !other->lost && !has_known_damage(other) &&
			(source == NULL || (!mtm_member_is_online(source) && mtm_member_is_online(other))))
			source = other;
	initStringInfo(&from);
	if (source != NULL)
	{
		append_option(&from, "host", option_of(source, "host"));
		append_option(&from, "port", option_of(source, "port"));
		append_option(&from, "dbname", mtm_shared->database);
		if (GetSessionUserId() != BOOTSTRAP_SUPERUSERID && superuser_arg(GetSessionUserId()))
			append_option(&from, "user", GetUserNameFromId(GetSessionUserId(), false));
	}
	return psprintf("mtm node rebuild %d --dir DATADIR --from '%s'", m->id, source ? from.data : "...");
}

static char *
drop_command(const Findings *f, const MtmMemberStatus *m)
{
	if (m->referee)
		return "SELECT mtm.drop_referee()";
	return f->part_command[m->id] ? f->part_command[m->id] : psprintf("mtm node drop %d%s", m->id, f->target);
}

static char *
replace_remedy(const Findings *f, const MtmMemberStatus *m)
{
	const char *rebuild = mtm_rebuild_command(f, m);

	if (m->referee)
		return psprintf("Drop the referee, and then add a new one: %s", drop_command(f, m));
	return rebuild ? psprintf("On %s: %s", host_of(m), rebuild) : drop_command(f, m);
}

static char *
service_command(const MtmMemberStatus *m, const char *verb)
{
	if (mtm_runs_unattended() && !m->referee)
		return psprintf("the container or service of %s", host_of(m));
	return psprintf("on %s: systemctl %s postgresql", host_of(m), verb);
}

static char *
restart_remedy(const MtmMemberStatus *m)
{
	return psprintf("Fix the cause and restart its server (%s).", service_command(m, "restart"));
}

static char *
ask_there(int id)
{
	return psprintf("To see the cause, run on node %d: SELECT * FROM mtm.problems()", id);
}

/* ---- members that do not serve ---- */

static const char *
retention(const Findings *f, const MtmMemberStatus *m)
{
	double		percent = m->kept_bytes * 100.0 / ((double) mtm_max_log_size * 1024 * 1024);

	/* the status page has that size in its header */
	if (f->logged_in && f->journal_bytes > 0)
		return psprintf(" Changes retained for it: %s.", mtm_size_text(f->journal_bytes));
	if (m->referee || percent < KEPT_WARNING)
		return "";
	if (percent >= 100)
		return " It is more than multimaster.max_log_size behind, so the other nodes may discard the Raft log it needs.";
	return psprintf(" The other nodes retain the Raft log for it up to multimaster.max_log_size, of which %.0f %% is in use.", percent);
}

/* ": error." or "."; the remedy answers libpq's question */
static const char *
link_error(const Findings *f, const MtmLinkCause *cause)
{
	const char *question = strstr(cause->error, " Is the server running");
	int			len = question ? (int) (question - cause->error) : (int) strlen(cause->error);

	/* D3: a server's answer can name roles */
	if (len == 0 || cause->fault == MTM_LINK_FINE || (!f->logged_in && cause->fault != MTM_LINK_UNREACHABLE))
		return ".";
	return psprintf(": %.*s%s", len, cause->error, cause->error[len - 1] == '.' ? "" : ".");
}

/* For a member that is disabled, but not for its rows.  "why" begins with a colon, or is empty. */
static MtmProblem *
report_cause(Findings *f, const MtmMemberStatus *m, MtmCause cause, const char *why)
{
	const char *text = psprintf("%s is disabled%s.", m->referee ? "The referee" : psprintf("Node %d", m->id), why);
	MtmProblem *problem;

	if (mtm_cause_needs_rebuild(cause))
	{
		problem = mtm_problem(f, "rebuild_needed", MTM_OUTAGE, m->id, "%s", text);
		problem->remedy = replace_remedy(f, m);
	}
	else if (cause == MTM_CAUSE_REPLACED || cause == MTM_CAUSE_PARTED)
	{
		problem = mtm_problem(f, "dropped", MTM_OUTAGE, m->id, "%s", text);
		problem->remedy = cause == MTM_CAUSE_PARTED ? FORGET_REMEDY : "Stop that server, and disable its service.";
	}
	else
	{
		problem = mtm_problem(f, "disabled", MTM_OUTAGE, m->id, "%s%s", text, m->connected ? "" : retention(f, m));
		problem->remedy = why[0] != '\0' ? restart_remedy(m) : ask_there(m->id);
	}
	return problem;
}

static void
report_absent(Findings *f, const MtmMemberStatus *m, const MtmLinkCause *cause)
{
	const char *who = m->referee ? "The referee" : psprintf("Node %d", m->id);
	const char *details = psprintf("%s%s", link_error(f, cause), retention(f, m));
	const bool	running = f->members[f->my_id].broken_links >> m->id & 1;
	MtmProblem *problem;

	/* Nothing is wrong with that member.  If the error persists, this node reports merge_blocked. */
	if (cause->fault == MTM_LINK_OWN_ERROR)
		return;
	if (!m->referee && cause->cause == MTM_CAUSE_COPY)
	{
		mtm_problem(f, "restored_copy", MTM_OUTAGE, m->id,
					"The server at the address of node %d " MTM_COPIED_PHRASE ". It is read-only, and cannot rejoin.", m->id)->remedy =
			replace_remedy(f, m);
		return;
	}
	if (cause->cause == MTM_CAUSE_UNSTARTED)
	{
		problem = mtm_problem(f, "not_started", MTM_OUTAGE, m->id, "%s is running, but has not joined the others%s", who, details);
		problem->remedy = "If this persists, fix the cause, which is in its server log. It retries every second.";
	}
	else if (cause->cause != MTM_CAUSE_NONE && cause->cause != MTM_CAUSE_COPY)
	{
		const char *why = strstr(cause->error, MTM_LINK_DISABLED);

		problem = report_cause(f, m, cause->cause, why != NULL ? strchr(why, ':') : "");
		if (mtm_cause_needs_rebuild(cause->cause))
			return;
	}
	else if (strstr(cause->error, PLACEHOLDER_MESSAGE) != NULL)
	{
		problem = mtm_problem(f, "unreachable", MTM_OUTAGE, m->id, "%s has lost its data, and waits for a copy.", who);
		problem->remedy = "It is refilled as soon as the other nodes have a majority. If this persists, see the log of its container or service.";
	}
	else if (cause->fault == MTM_LINK_NOT_LET_IN || cause->fault == MTM_LINK_NO_MEMBER)
	{
		problem = mtm_problem(f, "link_rejected", MTM_OUTAGE, m->id, "%s %s, but rejects connections from node %d%s", who,
							  f->logged_in ? "is reachable" : "is not connected. Its server is running", f->my_id, details);
		problem->remedy = cause->fault == MTM_LINK_NO_MEMBER ? "It does not recognize this node as a member. Check the status there." :
			psprintf("Check its server log. If a template has replaced its pg_hba.conf, run mtm config hba restore on its machine. "
					 "After a change of password or address: SELECT mtm.alter_node(%d, '...')", m->id);
	}
	else
	{
		problem = mtm_problem(f, "unreachable", MTM_OUTAGE, m->id, "%s %s%s", who,
							  m->heard_at == 0 ? "has not been seen since this server started. It is not responding" :
							  psprintf("has not answered for %s", time_span(Max(GetCurrentTimestamp() - m->heard_at, 0) / 1e6)), details);
		problem->remedy = running ? "Its server is running. Fix the link between it and this node." :
			psprintf("Start its server (%s), or fix the network.%s", service_command(m, "start"),
					 m->referee ? " If it is running, see its log; after a change of role or password, call referee.alter_node() there." : "");
	}

	/* Without a majority nobody can be dropped, and a node that is not online does not know who is lost. */
	if (f->members[f->my_id].state != ORDER_NODE_ONLINE || running)
		return;
	problem->if_lost = drop_command(f, m);
	if (m->kind == RAFT_VOTER)
		problem->to_replace = mtm_rebuild_command(f, m);
}

/* A quarantine ends only by a comparison with all other nodes */
static const char *
absent_nodes_first(const Findings *f)
{
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		if (f->members[id].id != 0 && !f->members[id].referee && !f->members[id].connected && id != f->my_id)
			return psprintf("First bring back or drop node %d, because all nodes must be compared. ", id);
	}
	return "";
}

static void
report_disabled(Findings *f, const MtmMemberStatus *m)
{
	const struct wire_divergence *divergence = &m->figures.divergence;
	char		reason[MTM_REASON_MAX] = "";
	const char *why = "";

	/* D3: these two reasons can contain the values of a row */
	if (f->local && (f->logged_in || (divergence->stopped_at == 0 && !divergence->quarantined)))
	{
		LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
		strlcpy(reason, mtm_shared->reason, sizeof(reason));
		LWLockRelease(mtm_shared->status_lock);
		why = psprintf(": %s", mtm_visible_reason(reason));
	}
	/* Resuming would skip the change, and a repair could not read or write the table either. */
	if (divergence->stopped_at != 0 && mtm_cause_needs_rebuild(m->figures.cause))
		mtm_problem(f, "apply_stopped", MTM_OUTAGE, m->id, "Node %d is disabled%s. It cannot apply a transaction because it has %s.", m->id, why,
					m->figures.cause == MTM_CAUSE_WRAPAROUND ? "run out of transaction IDs or multixacts" :
					m->figures.cause == MTM_CAUSE_DAMAGED_PAGE ? "a damaged page or a missing file" : "a damaged Raft log")->remedy =
			psprintf("%s%s", m->figures.cause != MTM_CAUSE_DAMAGED_PAGE ? "" :
					 "If you can mount a missing disk or rebuild a damaged index there, mtm node resume --retry-only is enough. ", replace_remedy(f, m));
	else if (divergence->stopped_at != 0)
		mtm_problem(f, "apply_stopped", MTM_OUTAGE, m->id, "Node %d is disabled%s. It has stopped at a transaction that it cannot apply.",
					m->id, why)->remedy =
			psprintf("After pg_resetwal, only a rebuild helps. %s, then run: mtm node resume %d%s",
					 why[0] ? "Fix the cause if you can" : ask_there(m->id), m->id, f->target);
	else if (divergence->quarantined)
		mtm_problem(f, "quarantined", MTM_OUTAGE, m->id,
					"Node %d is disabled%s. It is quarantined because its data might differ from that of the other nodes.",
					m->id, why)->remedy =
			m->figures.has_damaged_pages ? replace_remedy(f, m) :
			psprintf("%sReview the other nodes' mtm.differences, and call mtm.acknowledge_differences() there. "
					 "Repair its rows with \"mtm cluster repair%s\"%s, then run: mtm node resume %d%s",
					 absent_nodes_first(f), f->target, mtm_db_count() > 0 ? " in each database that differs" : "", m->id, f->target);
	else
		(void) report_cause(f, m, m->figures.cause, why);
}

/* "for 60 s an error has kept it from ...: error" and the remedy, as far as the reader may see them */
static const char *
apply_error(const Findings *f, const char *doing, const char **remedy)
{
	MtmStuckCause cause = mtm_stuck_cause();

	*remedy = f->logged_in ? cause.remedy : ask_there(f->my_id);
	return psprintf("for %ld s an error has kept it from %s: %s", cause.seconds, doing, f->logged_in ? cause.error : cause.public_error);
}

static void
report_stuck(Findings *f, const MtmMemberStatus *m)
{
	const char *remedy = ask_there(m->id);
	const char *why = f->local ? apply_error(f, "applying replicated transactions", &remedy) :
		"an error keeps it from applying replicated transactions";

	mtm_problem(f, "stuck", MTM_OUTAGE, m->id, "Node %d is stuck: %s. It resumes automatically once the cause is fixed.",
				m->id, why)->remedy = remedy;
}

static void
report_catching_up(Findings *f, const MtmMemberStatus *m)
{
	const int	leader = mtm_shared->leader;
	const char *text = f->local && f->logged_in ? mtm_catchup_sentence(m->state, m) :
		psprintf("Node is catching up: %s left%s.", mtm_size_text(m->lag_bytes),
				 m->left_s >= 0 ? psprintf(", about %s", time_span(ceil(m->left_s))) : "");

	/* it can receive the log without being able to answer */
	if (f->local && leader != 0 && !f->members[leader].connected && mtm_shared->link_cause[leader].fault != MTM_LINK_FINE)
		text = psprintf("Node is catching up, but cannot finish until it can connect to the leader, node %d.", leader);
	Assert(strncmp(text, "Node ", 5) == 0);
	mtm_problem(f, "catching_up", MTM_OUTAGE, m->id, "Node %d%s", m->id, text + strlen("Node"))->remedy =
		psprintf("mtm status --wait%s", f->target);
}

static void
report_isolated(Findings *f, const MtmMemberStatus *m)
{
	MtmProblem *problem = mtm_problem(f, "isolated", MTM_OUTAGE, m->id,
									  "Node %d is isolated: it cannot reach a majority of the nodes, and accepts no writes.", m->id);

	problem->remedy = "Check the other servers and the network between them.";
	/* If the member is not this node, this node may well have a majority. */
	if (f->local)
		problem->if_lost = psprintf("mtm cluster force-quorum%s", f->target);
}

/* ---- members that serve ---- */

/* Do clients use only the other version of PostgreSQL at present? */
static bool
drains_for_upgrade(const Findings *f, const MtmMemberStatus *m)
{
	bool		served = false;

	/* asynchronous nodes do not tell each other their versions */
	if (!mtm_major_is_upgrading() || m->server_version == 0)
		return false;
	for (const MtmMemberStatus *other = &f->members[1]; other <= &f->members[MTM_MAX_NODES]; other++)
	{
		if (other->id == 0 || other->referee || other->server_version == 0 || other->service != MTM_SERVICE_ACTIVE)
			continue;
		if (other->server_version / 10000 == m->server_version / 10000)
			return false;
		served = true;
	}
	return served;
}

static void
diagnose_service(Findings *f, const MtmMemberStatus *m)
{
	const char *undrain = psprintf("mtm node undrain %d%s", m->id, f->target);

	/* asynchronous nodes do not tell each other */
	f->local = mtm_shared->eventual && m->id == f->my_id;
	if (m->service == MTM_SERVICE_OUT)
		mtm_problem(f, "out_of_service", MTM_NOTICE, m->id, "Node %d is out of service: proxies send it no clients.", m->id)->remedy = undrain;
	else if (drains_for_upgrade(f, m))
		mtm_problem(f, "draining", MTM_NOTICE, m->id, "Node %d is draining: clients use the other version of PostgreSQL.", m->id);
	else if (m->service == MTM_SERVICE_DRAINING)
		mtm_problem(f, "draining", MTM_NOTICE, m->id, "Node %d is draining. It accepts no new clients.", m->id)->remedy =
			m->id == f->my_id && mtm_shared->disk_drains ? NULL : undrain;
	f->local = false;
	if (m->kind == RAFT_LEARNER)
		mtm_problem(f, "joining", MTM_NOTICE, m->id, "Node %d is joining the cluster and cannot vote yet.", m->id);
	if (m->lag_us >= LARGE_LAG_US)
		mtm_problem(f, "lagging", MTM_NOTICE, m->id, "Node %d is %s behind%s: strong reads on it wait or time out, and other reads return stale data.", m->id,
					time_span(m->lag_us / 1e6), m->lag_bytes == 0 ? "" : psprintf(", %s", mtm_size_text(m->lag_bytes)))->remedy =
			"Check its disk, and its applier in pg_stat_activity.";
	if (mtm_throttled_by(m) != 0)
		mtm_problem(f, "throttled", MTM_NOTICE, m->id, "Writes on node %d are throttled because node %d cannot apply them fast enough.%s",
					m->id, mtm_throttled_by(m), m->id == f->my_id && mtm_throttle_stats().stopped ?
					" Its commits are stopped until the backlog shrinks, which is close to multimaster.max_log_size." : "")->remedy =
			"Reduce the write load, or check the slow node's applier in pg_stat_activity.";
}

/* Like mtm.apply_failures(), this names them only to superusers.  Returns how many it has named. */
static int
report_failed_indexes(Findings *f)
{
	MtmShielded index;
	Oid			database;
	int			named = 0;

	f->local = true;
	for (int n = 0; f->logged_in && superuser() && mtm_failed_index(n, &index, &database); n++)
	{
		const char *name = quote_qualified_identifier(NameStr(index.nspname), NameStr(index.name));
		const char *datname = get_database_name(database);

		/* another database may have another encoding */
		if (datname == NULL || (database != MyDatabaseId && !pg_is_ascii(name)))
			continue;
		mtm_problem(f, "apply_failures", MTM_ERROR, f->my_id,
					"Index %s in database \"%s\" has failed on node %d, and is invalid there. The replicated rows were stored.",
					name, datname, f->my_id)->remedy =
			psprintf("See mtm.apply_failures() in that database on that node. Fix the function or delete the row, and run there: REINDEX INDEX %s", name);
		named++;
	}
	f->local = false;
	return named;
}

static void
diagnose_applied_rows(Findings *f, const MtmMemberStatus *m)
{
	const int	named = m->id == f->my_id ? report_failed_indexes(f) : 0;

	if ((int) m->figures.divergence.apply_failures > named)
		mtm_problem(f, "apply_failures", MTM_ERROR, m->id,
					"A trigger or an index has failed on node %d. The replicated rows were stored.", m->id)->remedy =
			"Review mtm.apply_failures() in that node's databases. Drop or rebuild an index, or fix a trigger and run there: SELECT mtm.clear_apply_failures()";
	if (m->figures.divergence.unacknowledged > 0)
		mtm_problem(f, "unacknowledged_differences", MTM_DIFFERENCE, m->id,
					"Replication has overwritten differing rows on node %d, omitted changes, or found a conflict that it could not resolve.",
					m->id)->remedy =
			psprintf("Review its mtm.differences%s, and repair what is wrong. Then call mtm.acknowledge_differences() there, "
					 "or run: mtm cluster verify --acknowledge%s%s", mtm_db_count() > 0 ? " in each database" : "",
					 mtm_db_count() > 0 ? " --all-databases" : "", f->target);
}

static void
diagnose_progress(Findings *f)
{
	const MtmStall stall = mtm_stall();

	if (stall.since_ms != 0 && stall.is_ddl)
		mtm_problem(f, "slow_ddl", MTM_NOTICE, f->my_id, "Node %d %s.", f->my_id, mtm_stall_text(&stall))->remedy = pstrdup(stall.remedy);
	else if (stall.since_ms != 0)
		mtm_problem(f, "apply_stalled", MTM_RISK, f->my_id, "Node %d %s. Meanwhile its commits wait, and %s.", f->my_id, mtm_stall_text(&stall),
					mtm_has_strong_readers() ? "strong reads fail after multimaster.read_timeout" : "its queries return stale data")->remedy =
			pstrdup(stall.remedy);
}

static void
diagnose_state(Findings *f, const MtmMemberStatus *m)
{
	f->local = m->id == f->my_id;
	if (m->state == ORDER_NODE_DISABLED)
		report_disabled(f, m);
	else if (f->local && !mtm_worker_is_alive() && mtm_start_error() == NULL)
		mtm_problem(f, "worker_unresponsive", MTM_OUTAGE, m->id, "Node %d accepts no writes because its consensus worker is not responding.",
					m->id)->remedy = "Check its disk and its server log, and restart the server if the problem persists.";
	else if (m->referee && m->state == ORDER_NODE_STUCK)
		mtm_problem(f, "stuck", MTM_OUTAGE, m->id, "The referee is stuck: the disk of its Raft log is full.")->remedy =
			psprintf("Free up space on %s. It then resumes automatically.", host_of(m));
	else if (m->referee)
		return;					/* it applies nothing and serves no clients */
	else if (m->state == ORDER_NODE_ISOLATED)
		report_isolated(f, m);
	else if (m->state == ORDER_NODE_STUCK)
		report_stuck(f, m);
	else if (m->state != ORDER_NODE_ONLINE)
		report_catching_up(f, m);
	if (f->local && m->state != ORDER_NODE_DISABLED && m->state != ORDER_NODE_STUCK)
		diagnose_progress(f);
	f->local = false;
	if (m->state == ORDER_NODE_ONLINE)
		diagnose_service(f, m);
}

/* A link has a connection in each direction, and only the end that fails to connect knows why. */
static void
diagnose_links(Findings *f, const MtmLinkCause *causes)
{
	for (int a = 1; a <= MTM_MAX_NODES; a++)
	{
		for (int b = a + 1; b <= MTM_MAX_NODES; b++)
		{
			const int	other = a == f->my_id ? b : b == f->my_id ? a : 0;
			MtmProblem *problem;

			if (!((f->members[a].broken_links >> b | f->members[b].broken_links >> a) & 1))
				continue;
			f->local = other != 0 && causes[other].fault != MTM_LINK_FINE;
			if (f->local)
				problem = mtm_problem(f, "link_broken", MTM_ERROR, f->my_id, "Node %d cannot connect to node %d, which is running%s",
									  f->my_id, other, link_error(f, &causes[other]));
			else
				problem = mtm_problem(f, "link_broken", MTM_ERROR, 0, "Nodes %d and %d are running, but are not connected to each other.", a, b);
			problem->remedy = "Before you stop any node, fix the firewall, pg_hba.conf, password file or certificate that keeps them apart.";
		}
	}
	f->local = false;
}

/* Only the members that turn a second server away know its address */
static void
diagnose_duplicates(Findings *f)
{
	const uint32 seen_here = mtm_duplicates();
	uint32		ids = seen_here;

	for (const MtmMemberStatus *m = &f->members[1]; m <= &f->members[MTM_MAX_NODES]; m++)
		if (m->id != 0 && m->connected && m->status_known)
			ids |= m->figures.duplicates;
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		if (ids >> id & 1)
			mtm_problem(f, "duplicate_node", MTM_RISK, id, "There are two servers with the identity of node %d. The second one%s is turned away.", id,
						f->logged_in && (seen_here >> id & 1) ? psprintf(", at %s,", mtm_duplicate_address(id)) : "")->remedy =
				"Stop the server that is not at the node's address, and disable its service. Unless it uses automatic backups, check that it has not written to the node's WAL archive.";
	}
}

/* ---- asynchronous clusters ---- */

static void
diagnose_merging(Findings *f)
{
	const char *lock_wait = mtm_merge_wait_sentence();

	if (mtm_stuck_too_long())
	{
		const char *remedy;
		const char *why = apply_error(f, "merging what others wrote", &remedy);

		mtm_problem(f, "merge_blocked", MTM_OUTAGE, f->my_id, "Node %d is blocked: %s.", f->my_id, why)->remedy =
			psprintf("%s%s If the cause cannot be fixed, run: mtm node resume %d%s", remedy, f->logged_in ? "" : ".", f->my_id, f->target);
	}
	if (lock_wait != NULL)
		mtm_problem(f, "merge_blocked", MTM_OUTAGE, f->my_id, "Node %d reports: %s", f->my_id, lock_wait);
}

/* Also completes what the common rules need to know about the members */
static void
diagnose_asynchronous(Findings *f)
{
	char		names[MTM_MAX_NODES + 1][NAMEDATALEN];

	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	memcpy(names, mtm_shared->member_name, sizeof(names));
	f->journal_bytes = mtm_shared->log_bytes;
	LWLockRelease(mtm_shared->status_lock);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		MtmMemberStatus *m = &f->members[id];
		MtmExchangePeer peer;

		if (m->id == 0)
			continue;
		peer = mtm_exchange_peer(id);
		m->heard_at = peer.answered_at;
		f->part_command[id] = names[id][0] == '\0' ? psprintf("mtm node drop %d%s", id, f->target) :
			psprintf("SELECT mtm.part_node(%s, force := true)", quote_literal_cstr(names[id]));
		if (m->connected && peer.excess_skew_us != 0)
			mtm_problem(f, "clock_skew", MTM_NOTICE, id,
						"The clock of node %d is %.1f s %s that of node %d: last-write-wins conflict resolution may keep the wrong change.",
						id, fabs(peer.excess_skew_us / 1e6), peer.excess_skew_us > 0 ? "ahead of" : "behind", f->my_id)->remedy =
				psprintf("On %s: timedatectl set-ntp true", host_of(m));
	}
	f->local = true;
	if (f->members[f->my_id].state == ORDER_NODE_ONLINE)
		diagnose_merging(f);
	f->local = false;
}

void
mtm_diagnose_members(Findings *f)
{
	MtmLinkCause causes[MTM_MAX_NODES + 1];
	int			my_state = f->members[f->my_id].state;

	if (my_state == ORDER_NODE_ISOLATED && mtm_was_dropped())
	{
		mtm_problem(f, "dropped", MTM_OUTAGE, f->my_id, "Node %d is no longer a member. It has been removed from the cluster.", f->my_id)->remedy =
			FORGET_REMEDY;
		return;
	}
	if (my_state != ORDER_NODE_ONLINE && mtm_is_second_server())
	{
		mtm_problem(f, "second_server", MTM_OUTAGE, f->my_id,
					"There are two servers with the identity of node %d. This one is not at the node's address, and is turned away.", f->my_id)->remedy =
			"Stop this server. To make it an independent cluster, then run \"mtm cluster clone\"; to move the node here, stop the other server and run \"mtm node rebuild\".";
		return;
	}
	diagnose_duplicates(f);
	if (mtm_shared->eventual)
		diagnose_asynchronous(f);
	mtm_link_causes_copy(causes);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		const MtmMemberStatus *m = &f->members[id];
		bool		heard = m->connected && m->status_known;

		if (m->id == 0)
			continue;
		if (heard && !m->referee)
			diagnose_applied_rows(f, m);
		if (id != f->my_id && my_state == ORDER_NODE_DISABLED)
			continue;
		if (mtm_release_is_refused(m->product_version))
			mtm_problem(f, "old_release", MTM_OUTAGE, id, "%s is refused because it runs release %s of multimaster.%s",
						m->referee ? "The referee" : psprintf("Node %d", id), mtm_release_text(m->product_version),
						retention(f, m))->remedy = MTM_OLD_MEMBER_HINT;
		else if (id != f->my_id && m->lost)
			mtm_problem(f, "rebuild_needed", MTM_OUTAGE, id,
						"Node %d was down for too long: the other nodes no longer have the Raft log it needs to catch up.", id)->remedy =
				replace_remedy(f, m);
		else if (!heard)
			report_absent(f, m, &causes[id]);
		else
			diagnose_state(f, m);
	}
	if (my_state == ORDER_NODE_DISABLED)
		mtm_problem(f, "view_incomplete", MTM_NOTICE, 0, "This node's view of the others may be incomplete.")->remedy =
			"Check the status on another node as well.";
	else
		diagnose_links(f, causes);
}
