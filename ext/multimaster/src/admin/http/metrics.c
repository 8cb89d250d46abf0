/*-------------------------------------------------------------------------
 *
 * metrics.c
 *		/metrics, in the Prometheus text format (version 0.0.4).
 *
 * A series is never left out because its value is not known: it is NaN then.
 * What a server in no cluster or a standby cannot have is NaN, too.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <math.h>

#include "mb/pg_wchar.h"
#include "port/pg_bitutils.h"
#include "utils/timestamp.h"

#include "replication/commit/commit.h"
#include "base/compat/server_version.h"
#include "base/launcher/launcher.h"
#include "base/node/node.h"
#include "commands/slots/slots.h"
#include "commands/subscription/subscription.h"
#include "consensus/commit_order/turn.h"
#include "http_private.h"

/* NAN is a float.  In a conditional expression it would round an integer in the other branch to 24 bits. */
#define UNKNOWN ((double) NAN)

static StringInfo out;

static void
family(const char *name, const char *type, const char *help)
{
	appendStringInfo(out, "# HELP %s %s\n# TYPE %s %s\n", name, help, name, type);
}

static void
value(double v)
{
	if (isnan(v))
		appendStringInfoString(out, "NaN\n");
	else
		appendStringInfo(out, "%.15g\n", v);
}

/* labels: what comes after cluster and node, with a comma before it; or "" */
static void
series(const char *name, const char *labels, double v)
{
	const HttpSnapshot *s = &mtm_http_snapshot;

	appendStringInfo(out, "%s{cluster=\"%s\",node=\"%d\"%s} ", name, s->cluster_uuid, s->my_id, labels);
	value(v);
}

static void
gauge(const char *name, const char *help, double v)
{
	family(name, "gauge", help);
	series(name, "", v);
}

static void
counter(const char *name, const char *help, double v)
{
	family(name, "counter", help);
	series(name, "", v);
}

static void
node_state(void)
{
	const HttpSnapshot *s = &mtm_http_snapshot;
	int			i;

	family("mtm_node_state", "gauge", "1 for the state that the node is in.");
	for (i = ORDER_NODE_DISABLED; i <= ORDER_NODE_STUCK; i++)
		series("mtm_node_state", psprintf(",state=\"%s\"", mtm_node_state_name(i)),
			   s->my_id == 0 ? UNKNOWN : s->node_state == i);
	/* alerts are for what is below 4 */
	gauge("mtm_node_state_code", "State as a number: 0 disabled, 1 isolated, 2 recovery, 3 catchup, 4 online, -1 stuck.",
		  s->my_id == 0 ? UNKNOWN : s->node_state == ORDER_NODE_STUCK ? -1 : s->node_state);
	family("mtm_service", "gauge", "1 for the service state that the node is in.");
	for (i = MTM_SERVICE_ACTIVE; i <= MTM_SERVICE_OUT; i++)
		series("mtm_service", psprintf(",service=\"%s\"", mtm_service_name(i)),
			   s->my_id == 0 ? UNKNOWN : (int) mtm_service() == i);
}

static void
cluster(bool node)
{
	const HttpSnapshot *s = &mtm_http_snapshot;
	const HttpMember *me = &s->member[s->my_id];

	gauge("mtm_quorum", "1 if the node is connected to a majority (has quorum).", !node ? UNKNOWN :
		  s->node_state >= ORDER_NODE_RECOVERY && mtm_worker_is_alive());
	gauge("mtm_worker_up", "1 if the consensus worker is responsive.", !node ? UNKNOWN : mtm_worker_is_alive());
	gauge("mtm_generation", "Raft log index of the current membership configuration.", !node ? UNKNOWN : s->config_index);
	gauge("mtm_term", "Current Raft term.", !node ? UNKNOWN : s->term);
	gauge("mtm_leader", "1 if this node is the Raft leader.", !node ? UNKNOWN : s->leader == s->my_id);
	gauge("mtm_leader_id", "Node ID of the Raft leader, NaN if unknown.",
		  !node || s->leader == 0 ? UNKNOWN : s->leader);
	gauge("mtm_writer", "1 if this node is the designated writer.", !node ? UNKNOWN : me->writer);
	gauge("mtm_members", "Number of cluster members.", !node ? UNKNOWN : s->n_members);
	gauge("mtm_members_online", "Number of members that are online.", !node ? UNKNOWN : s->n_online);
	gauge("mtm_broken_links", "Pairs of running members that are not connected.", !node ? UNKNOWN : mtm_problem_count(&s->diagnosis, "link_broken"));
	gauge("mtm_failing_logins", "Connected members to which the node cannot open a new connection.",
		  !node ? UNKNOWN : mtm_problem_count(&s->diagnosis, "login_fails"));
	gauge("mtm_tolerated_failures", "How many more members can fail without stopping writes.", s->tolerated < 0 ? UNKNOWN : s->tolerated);
}

static void
log_and_lag(bool node)
{
	const HttpSnapshot *s = &mtm_http_snapshot;
	const HttpMember *me = &s->member[s->my_id];

	gauge("mtm_commit_index", "Last Raft log index known to be committed.", !node ? UNKNOWN : s->commit_index);
	gauge("mtm_applied_index", "Last Raft log index applied on this node.", !node ? UNKNOWN : s->applied);
	gauge("mtm_apply_queue", "Committed Raft log entries not yet applied on this node.", !node ? UNKNOWN :
		  s->commit_index > s->applied ? s->commit_index - s->applied : 0);
	gauge("mtm_apply_lag_bytes", "Bytes of Raft log not yet applied on this node.", !node ? UNKNOWN : me->lag_bytes);
	gauge("mtm_apply_lag_seconds", "Replication lag of this node, 0 if it has applied everything.",
		  !node ? UNKNOWN : me->lag_us / 1e6);
	gauge("mtm_apply_error_seconds", "Time for which an error has blocked replication on this node, 0 if there is no error.",
		  !node ? UNKNOWN : mtm_stuck_cause().seconds);
	gauge("mtm_recovery_remaining_bytes", "Raft log that must be applied before the node is online.", !node ? UNKNOWN :
		  s->node_state == ORDER_NODE_ONLINE ? 0 : me->lag_bytes);
	gauge("mtm_log_first_index", "Oldest retained Raft log index.", !node ? UNKNOWN : s->log_first);
	gauge("mtm_log_last_index", "Newest Raft log index.", !node ? UNKNOWN : s->log_last);
	gauge("mtm_log_durable_index", "Newest Raft log index flushed to disk.", !node ? UNKNOWN : s->log_durable);
	gauge("mtm_log_size_bytes", "Size of the replicated log.", !node ? UNKNOWN : s->log_bytes);
	counter("mtm_log_syncs_total", "Flushes of the replicated log.", !node ? UNKNOWN : s->syncs);
	gauge("mtm_clock_skew_seconds", "Largest clock skew relative to another node (asynchronous cluster).",
		  !node ? UNKNOWN : s->clock_skew_us / 1e6);
	gauge("mtm_certification_memory_bytes", "Memory used for conflict detection (certification).", !node ? UNKNOWN : s->cert_memory);
}

static void
throttling(bool node)
{
	const HttpMember *me = &mtm_http_snapshot.member[mtm_http_snapshot.my_id];
	MtmThrottleStats stats = mtm_throttle_stats();

	gauge("mtm_throttled", "1 if writes on this node are throttled.", !node ? UNKNOWN : me->throttled_by != 0);
	gauge("mtm_throttle_stopped", "1 if commits are stopped because a needed node's log is nearly full.",
		  !node ? UNKNOWN : stats.stopped);
	gauge("mtm_throttle_waiting", "Sessions that wait because of throttling.", !node ? UNKNOWN : stats.waiting);
	counter("mtm_throttle_waits_total", "Waits because of throttling.", stats.waits);
	counter("mtm_throttle_wait_seconds_total", "Time that sessions have waited because of throttling.", stats.wait_us / 1e6);
}

static void
counters(void)
{
	MtmCounters c;

	mtm_counters_read(&c);
	family("mtm_commits_total", "counter", "Replicated transactions of this node's clients, by outcome.");
	series("mtm_commits_total", ",outcome=\"committed\"", c.commits);
	series("mtm_commits_total", ",outcome=\"conflict\"",
		   c.aborts[MTM_ABORT_CERTIFICATION] + c.aborts[MTM_ABORT_TOO_OLD] + c.aborts[MTM_ABORT_APPLIER]);
	series("mtm_commits_total", ",outcome=\"refused\"", c.aborts[MTM_ABORT_REFUSED]);
	series("mtm_commits_total", ",outcome=\"unknown\"", c.aborts[MTM_ABORT_UNKNOWN]);
	family("mtm_certification_aborts_total", "counter", "Transactions that the leader rejected.");
	series("mtm_certification_aborts_total", ",reason=\"conflict\"", c.aborts[MTM_ABORT_CERTIFICATION]);
	series("mtm_certification_aborts_total", ",reason=\"too_old\"", c.aborts[MTM_ABORT_TOO_OLD]);
	family("mtm_conflicts_total", "counter", "Conflicts with transactions of other nodes, by how they were detected.");
	series("mtm_conflicts_total", ",type=\"certification\",resolution=\"abort\"", c.aborts[MTM_ABORT_CERTIFICATION]);
	series("mtm_conflicts_total", ",type=\"applier\",resolution=\"abort\"", c.aborts[MTM_ABORT_APPLIER]);
	/* one of them lost, and is in mtm.conflict_history */
	series("mtm_conflicts_total", ",type=\"merge\",resolution=\"history\"", c.lost);
	counter("mtm_applied_transactions_total", "Transactions of other nodes applied here.", c.applied_transactions);
	counter("mtm_applied_rows_total", "Rows of other nodes' transactions applied here.", c.applied_rows);
	counter("mtm_replayed_total", "Transactions of this node that the applier finished.", c.replayed);
}

static void
latency(void)
{
	static const char *const phases[] = {"replicate", "local", "total"};
	int			phase;
	int			i;

	family("mtm_commit_latency_seconds", "histogram", "Commit latency of this node's clients, by phase.");
	for (phase = 0; phase < MTM_COMMIT_PHASES; phase++)
	{
		MtmLatency	l;
		uint64		n = 0;

		mtm_latency_read(phase, &l);
		for (i = 0; i < MTM_LATENCY_BUCKETS; i++)
		{
			n += l.count[i];
			if (i < MTM_LATENCY_BUCKETS - 1)
				series("mtm_commit_latency_seconds_bucket",
					   psprintf(",phase=\"%s\",le=\"%.9g\"", phases[phase], mtm_latency_bound_us(i) / 1e6), n);
			else
				series("mtm_commit_latency_seconds_bucket",
					   psprintf(",phase=\"%s\",le=\"+Inf\"", phases[phase]), n);
		}
		series("mtm_commit_latency_seconds_sum", psprintf(",phase=\"%s\"", phases[phase]), l.sum_us / 1e6);
		series("mtm_commit_latency_seconds_count", psprintf(",phase=\"%s\"", phases[phase]), n);
	}
}

static double
peer_up(const HttpMember *m)
{
	return m->connected;
}

static double
peer_online(const HttpMember *m)
{
	return m->state >= HTTP_OUT;
}

static double
peer_age(const HttpMember *m)
{
	return m->known ? Max(mtm_http_snapshot.taken_at - m->heard_at, 0) / 1e6 : UNKNOWN;
}

static double
peer_applied(const HttpMember *m)
{
	return m->known && !m->referee ? m->applied : UNKNOWN;
}

static double
peer_lag_bytes(const HttpMember *m)
{
	return m->known && !m->referee ? m->lag_bytes : UNKNOWN;
}

static double
peer_lag_seconds(const HttpMember *m)
{
	return m->known && m->connected && !m->referee ? m->lag_us / 1e6 : UNKNOWN;
}

static double
peer_work_seconds(const HttpMember *m)
{
	return m->work_ms >= 0 ? m->work_ms / 1000 : UNKNOWN;
}

static double
peer_throttling(const HttpMember *m)
{
	return mtm_http_snapshot.member[mtm_http_snapshot.my_id].throttled_by == m->id;
}

static void
peers(void)
{
	static const struct
	{
		const char *name;
		const char *help;
		double		(*figure) (const HttpMember *m);
	}			list[] = {
		{"mtm_peer_up", "1 if the other node is connected.", peer_up},
		{"mtm_peer_online", "1 if the other node is online.", peer_online},
		{"mtm_peer_heartbeat_age_seconds", "Time since the last message from the other node.", peer_age},
		{"mtm_peer_applied_index", "Last Raft log index applied on the other node.", peer_applied},
		{"mtm_peer_apply_lag_bytes", "Bytes of Raft log not yet applied on the other node.", peer_lag_bytes},
		{"mtm_peer_apply_lag_seconds", "Replication lag of the other node.", peer_lag_seconds},
		{"mtm_peer_apply_work_seconds", "Estimated time that the other node needs to apply its backlog.", peer_work_seconds},
		{"mtm_peer_throttling", "1 if writes on this node are throttled to the pace of the other node.", peer_throttling},
	};
	const HttpSnapshot *s = &mtm_http_snapshot;
	int			i;
	int			id;

	if (s->n_members < 2)
		return;
	for (i = 0; i < lengthof(list); i++)
	{
		family(list[i].name, "gauge", list[i].help);
		for (id = 1; id <= MTM_MAX_NODES; id++)
		{
			if (s->member[id].id != 0 && id != s->my_id)
				series(list[i].name, psprintf(",peer=\"%d\"", id), list[i].figure(&s->member[id]));
		}
	}
}

static void
comparison(bool node)
{
	const HttpSnapshot *s = &mtm_http_snapshot;
	const struct wire_divergence *divergence = &s->member[s->my_id].figures.divergence;

	gauge("mtm_last_equal_timestamp_seconds", "Unix time at which the nodes were last found equal, 0 if never.",
		  !node ? UNKNOWN : s->comparison.last_equal == 0 ? 0 : (double) timestamptz_to_time_t(s->comparison.last_equal));
	gauge("mtm_unresolved_differences", "Tables or kinds of objects in which a comparison found the nodes to differ.",
		  !node ? UNKNOWN : s->comparison.unresolved);
	gauge("mtm_mismatches", "Ways in which the nodes are not set up alike.", !node ? UNKNOWN : s->comparison.mismatches);
	gauge("mtm_unacknowledged_differences", "Rows of mtm.differences on this node that have not been acknowledged.",
		  !node ? UNKNOWN : divergence->unacknowledged);
	gauge("mtm_apply_failures", "Triggers and invalid indexes that have failed on this node for other nodes' transactions.",
		  !node ? UNKNOWN : divergence->apply_failures);
	gauge("mtm_quarantined", "1 if this node accepts no clients because its data might differ.",
		  !node ? UNKNOWN : divergence->quarantined);
	gauge("mtm_apply_stopped", "1 if this node has stopped at a transaction that it cannot apply.",
		  !node ? UNKNOWN : divergence->stopped_at != 0);
}

static void
risks(bool node)
{
	const MtmDiagnosis *r = &mtm_http_snapshot.diagnosis;

	gauge("mtm_archiving_failed", "1 if WAL archiving fails, or was turned off by a rebuild.",
		  !node ? UNKNOWN : mtm_problem_count(r, "archiving_fails") + mtm_problem_count(r, "archiving_off"));
	gauge("mtm_stalled_slots", "Replication slots that hold back WAL or have lost it.", !node ? UNKNOWN : r->stalled_slots);
	gauge("mtm_slot_retained_bytes", "WAL retained by the oldest replication slot.", !node ? UNKNOWN : (double) r->retained_bytes);
	gauge("mtm_failing_standbys", "Registered standbys that are orphaned, disconnected, frozen or too far behind.", !node ? UNKNOWN : r->failing_standbys);
	gauge("mtm_start_obstacle", "1 if the node would not start or replicate after a restart.", !node ? UNKNOWN : mtm_problem_count(r, "start_obstacle"));
	gauge("mtm_unfinished_rebuilds", "Nodes whose rebuild has not finished.", !node ? UNKNOWN : mtm_problem_count(r, "rebuild_unfinished"));
}

static void
decay(bool node)
{
	const MtmDiagnosis *r = &mtm_http_snapshot.diagnosis;

	gauge("mtm_checksum_failures", "Failed page checksums in the replicated databases and shared catalogs.",
		  !node ? UNKNOWN : (double) r->resources.checksum_failures);
	gauge("mtm_xid_age", "Age of the oldest unfrozen transaction ID.", !node ? UNKNOWN : r->xid_age);
	gauge("mtm_multixact_age", "Age of the oldest multixact.", !node ? UNKNOWN : r->multixact_age);
	gauge("mtm_near_wraparound", "1 if the node is close to transaction ID or multixact wraparound.",
		  !node ? UNKNOWN : mtm_problem_count(r, "near_wraparound"));
	gauge("mtm_minor_versions_differ", "1 if the connected nodes run different minor releases of PostgreSQL.",
		  !node ? UNKNOWN : mtm_problem_count(r, "minor_versions_differ"));
}

static void
disks(const MtmResources *r)
{
	static const char *const gauges[][2] = {
		{"mtm_disk_free_bytes", "Space that the server can still use on the disk."},
		{"mtm_disk_size_bytes", "Used and free space of the disk."},
		{"mtm_disk_low", "1 if the disk is running out of space, or is full."},
		{"mtm_disk_full", "1 if the disk is full."},
	};

	for (int i = 0; i < lengthof(gauges); i++)
	{
		family(gauges[i][0], "gauge", gauges[i][1]);
		for (int use = 0; use < MTM_DISK_USES; use++)
		{
			const MtmDisk *disk = &r->disk[use];
			const uint64 values[] = {disk->free, disk->size, disk->low, disk->full};

			if (disk->size > 0 || use == MTM_DISK_DATA)
				series(gauges[i][0], psprintf(",use=\"%s\"", mtm_disk_uses[use]), disk->size > 0 ? (double) values[i] : UNKNOWN);
		}
	}
	gauge("mtm_disk_unresponsive", "1 if a file system hangs, so that disks, certificates and backups are not checked.", r->unresponsive);
}

static void
certificates_and_backups(const MtmResources *r)
{
	const pg_time_t now = timestamptz_to_time_t(mtm_http_snapshot.taken_at);

	family("mtm_certificate_valid_seconds", "gauge", "Time until the first certificate of this kind expires, negative afterwards.");
	for (int kind = 0; kind < MTM_CERT_KINDS; kind++)
		series("mtm_certificate_valid_seconds", psprintf(",kind=\"%s\"", mtm_certificate_kinds[kind]),
			   r->certificate[kind].expires == 0 ? UNKNOWN : (double) (r->certificate[kind].expires - now));
	gauge("mtm_certificate_reload_failed", "1 if the last reload of the TLS files and settings failed.", mtm_tls_reload_failed());
	gauge("mtm_backup_failed", "1 if the last automatic backup failed, or has been running for a day.", r->backup.failed);
	gauge("mtm_backup_overdue", "1 if an automatic backup is more than a day overdue.", r->backup.overdue);
	gauge("mtm_backup_age_seconds", "Time since the last successful automatic backup.",
		  r->backup.finished == 0 ? UNKNOWN : (double) (now - r->backup.finished));
}

/* Prometheus rejects the whole page if it is not UTF-8 */
static char *
name_label(const char *label, const NameData *name)
{
	const bool	is_utf8 = pg_verify_mbstr(PG_UTF8, NameStr(*name), (int) strlen(NameStr(*name)), true);
	StringInfoData text;

	initStringInfo(&text);
	for (const char *c = NameStr(*name); *c != '\0'; c++)
	{
		if (*c == '"' || *c == '\\' || *c == '\n')
			appendStringInfo(&text, "\\%c", *c == '\n' ? 'n' : *c);
		else if (IS_HIGHBIT_SET(*c) && !is_utf8)
			appendStringInfo(&text, "%%%02X", (unsigned char) *c);
		else
			appendStringInfoChar(&text, *c);
	}
	return psprintf(",%s=\"%s\"", label, text.data);
}

static void
failover_slots(void)
{
	static const char *const gauges[][2] = {
		{"mtm_failover_slot_node", "ID of the node that streams the slot, 0 if none does."},
		{"mtm_failover_slot_copies", "Nodes that can serve the slot."},
		{"mtm_failover_slot_lag_bytes", "WAL of this node that the slot's consumer has not confirmed."},
		{"mtm_failover_slot_retained_bytes", "WAL that this node retains for the slot."},
	};
	const List *slots = mtm_slots_list();
	ListCell   *lc;

	for (int i = 0; slots != NIL && i < lengthof(gauges); i++)
	{
		family(gauges[i][0], "gauge", gauges[i][1]);
		foreach(lc, slots)
		{
			const MtmSlot *slot = lfirst(lc);
			const int64 values[] = {slot->active ? slot->owner : 0, pg_popcount32(slot->nodes), slot->lag_bytes, slot->retained_bytes};

			series(gauges[i][0], name_label("slot", &slot->name), values[i] < 0 ? UNKNOWN : (double) values[i]);
		}
	}
}

static void
subscriptions(void)
{
	static const char *const gauges[][2] = {
		{"mtm_subscription_up", "1 if the subscription is streaming, and this node could run it."},
		{"mtm_subscription_node", "ID of the node that runs the subscription, or ran it last."},
		{"mtm_subscription_lag_bytes", "WAL of the publisher that the cluster has not confirmed."},
		{"mtm_subscription_retained_bytes", "WAL that the publisher retains for the subscription."},
	};
	const List *reports = mtm_subscription_reports();
	ListCell   *lc;

	for (int i = 0; reports != NIL && i < lengthof(gauges); i++)
	{
		family(gauges[i][0], "gauge", gauges[i][1]);
		foreach(lc, reports)
		{
			const MtmSubscriptionReport *r = lfirst(lc);
			const bool	known = r->slot_found && !r->has_stopped;
			const double values[] = {
				known && r->streaming && !r->keeps_failing, r->node, known ? (double) r->lag_bytes : UNKNOWN, known ? (double) r->retained_bytes : UNKNOWN
			};

			series(gauges[i][0], psprintf("%s%s", name_label("database", &r->database), name_label("subscription", &r->name)), values[i]);
		}
	}
}

static void
databases(bool node)
{
	const MtmLauncherStats stats = mtm_launcher_stats();

	gauge("mtm_databases", "Replicated databases.", !node ? UNKNOWN : mtm_db_count() + 1);
	gauge("mtm_workers", "Running background workers that were started on demand.", stats.processes);
	counter("mtm_worker_starts_total", "Background workers started on demand.", (double) stats.starts);
	counter("mtm_worker_evictions_total", "Idle workers that were stopped to make room for others.", (double) stats.evictions);
}

static void
endpoint(void)
{
	int			i;

	family("mtm_http_requests_total", "counter", "Requests answered by this endpoint.");
	for (i = 2; i <= 5; i++)
		series("mtm_http_requests_total", psprintf(",code=\"%dxx\"", i), mtm_http_traffics.requests[i]);
	gauge("mtm_http_connections", "Open connections of this endpoint.", mtm_http_traffics.connections);
	family("mtm_http_closed_total", "counter", "Connections closed by this endpoint.");
	series("mtm_http_closed_total", ",reason=\"timeout\"", mtm_http_traffics.closed_timeout);
	series("mtm_http_closed_total", ",reason=\"limit\"", mtm_http_traffics.closed_limit);
}

void
mtm_http_metrics(StringInfo to)
{
	const HttpSnapshot *s = &mtm_http_snapshot;
	bool		node = s->my_id != 0;

	out = to;
	/* by the names of postgres_exporter, where the meaning is the same */
	gauge("pg_up", "1 if the server is running.", 1);
	gauge("pg_replication_is_replica", "1 if the server is a physical standby.", s->standby);
	gauge("pg_replication_lag_seconds", "Replay lag of a physical standby.", s->standby ? s->replay_lag_us / 1e6 : 0);
	family("mtm_build_info", "gauge", "1, with the versions as labels.");
	series("mtm_build_info", psprintf(",version=\"%d.%d.%d\",postgresql=\"%s\"", MTM_PRODUCT_VERSION / 10000,
									  MTM_PRODUCT_VERSION / 100 % 100, MTM_PRODUCT_VERSION % 100,
									  mtm_server_version_text(mtm_server_version())), 1);
	node_state();
	cluster(node);
	log_and_lag(node);
	throttling(node);
	comparison(node);
	risks(node);
	decay(node);
	disks(&s->diagnosis.resources);
	certificates_and_backups(&s->diagnosis.resources);
	failover_slots();
	subscriptions();
	databases(node);
	counters();
	latency();
	peers();
	endpoint();
}
