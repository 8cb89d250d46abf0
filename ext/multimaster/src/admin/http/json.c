/*-------------------------------------------------------------------------
 *
 * json.c
 *		/status, /cluster and /history.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "utils/timestamp.h"

#include "base/node/node.h"
#include "base/compat/server_version.h"
#include "http_private.h"

static const char *const gravity_names[] = {"ok", "degraded", "down"};

static const char *
role_name(const HttpMember *m)
{
	return m->referee ? "referee" : m->id == mtm_http_snapshot.leader ? "leader" : "member";
}

static void
comparison_json(StringInfo to)
{
	const MtmComparisonSummary *summary = &mtm_http_snapshot.comparison;

	mtm_http_json_time(to, "last_equal", summary->last_equal);
	mtm_http_json_u64(to, "unresolved_differences", summary->unresolved);
	mtm_http_json_u64(to, "unacknowledged_differences", summary->unacknowledged);
}

static void
problems_json(StringInfo to)
{
	ListCell   *lc;

	mtm_http_json_key(to, "problems");
	appendStringInfoChar(to, '[');
	foreach(lc, mtm_http_snapshot.diagnosis.problems)
	{
		const MtmProblem *problem = lfirst(lc);

		mtm_http_json_key(to, NULL);
		appendStringInfo(to, "{\"node\": %s", problem->node != 0 ? psprintf("%d", problem->node) : "null");
		mtm_http_json_text(to, "code", problem->code);
		mtm_http_json_text(to, "severity", mtm_severity_name(problem->severity));
		mtm_http_json_text(to, "text", problem->text);
		mtm_http_json_text(to, "remedy", problem->remedy);
		mtm_http_json_text(to, "if_lost", problem->if_lost);
		mtm_http_json_text(to, "to_replace", problem->to_replace);
		mtm_http_json_bool(to, "local", problem->local);
		appendStringInfoChar(to, '}');
	}
	appendStringInfoChar(to, ']');
}

static void
resources_json(StringInfo to, const MtmResources *r)
{
	appendStringInfoString(to, ", \"disks\": [");
	for (int use = 0; use < MTM_DISK_USES; use++)
	{
		if (r->disk[use].size == 0)
			continue;
		mtm_http_json_key(to, NULL);
		appendStringInfo(to, "{\"use\": \"%s\", \"state\": \"%s\", \"free_bytes\": " UINT64_FORMAT ", \"size_bytes\": " UINT64_FORMAT "}",
						 mtm_disk_uses[use], mtm_http_disk_state(&r->disk[use]), r->disk[use].free, r->disk[use].size);
	}
	appendStringInfoString(to, "], \"certificates\": [");
	for (int kind = 0; kind < MTM_CERT_KINDS; kind++)
	{
		if (r->certificate[kind].expires == 0)
			continue;
		mtm_http_json_key(to, NULL);
		appendStringInfo(to, "{\"kind\": \"%s\", \"state\": \"%s\"", mtm_certificate_kinds[kind], mtm_http_certificate_state(&r->certificate[kind]));
		mtm_http_json_time(to, "expires", time_t_to_timestamptz(r->certificate[kind].expires));
		appendStringInfoChar(to, '}');
	}
	appendStringInfo(to, "], \"backup\": {\"state\": \"%s\"", mtm_http_backup_state(&r->backup));
	mtm_http_json_time(to, "last_success", r->backup.finished == 0 ? 0 : time_t_to_timestamptz(r->backup.finished));
	appendStringInfoChar(to, '}');
}

static void
readers_json(StringInfo to, const char *key, const List *readers, const char *bytes_key)
{
	ListCell   *lc;

	mtm_http_json_key(to, key);
	appendStringInfoChar(to, '[');
	foreach(lc, readers)
	{
		const MtmWalReader *reader = lfirst(lc);

		mtm_http_json_key(to, NULL);
		appendStringInfo(to, "{\"kind\": \"%s\", \"state\": \"%s\", \"%s\": " UINT64_FORMAT "}", reader->kind, reader->state, bytes_key, reader->bytes);
	}
	appendStringInfoChar(to, ']');
}

/* This server */
void
mtm_http_status_json(StringInfo to)
{
	const HttpSnapshot *s = &mtm_http_snapshot;

	appendStringInfoChar(to, '{');
	mtm_http_json_text(to, "health", gravity_names[mtm_http_gravity()]);
	mtm_http_json_text(to, "summary", mtm_http_sentence());
	mtm_http_json_time(to, "time", s->taken_at);
	mtm_http_json_u64(to, "server_version", mtm_server_version());
	mtm_http_json_u64(to, "multimaster_version", MTM_PRODUCT_VERSION);
	mtm_http_json_bool(to, "in_recovery", s->standby);
	if (s->standby)
	{
		mtm_http_json_u64(to, "receive_lsn", s->receive_lsn);
		mtm_http_json_u64(to, "replay_lsn", s->replay_lsn);
		mtm_http_json_ms(to, "replay_lag_ms", s->replay_lag_us);
	}
	if (s->my_id == 0)
		mtm_http_json_text(to, "cluster", NULL);
	else
	{
		const HttpMember *me = &s->member[s->my_id];

		mtm_http_json_text(to, "cluster", s->cluster_uuid);
		mtm_http_json_u64(to, "node", s->my_id);
		mtm_http_json_text(to, "state", mtm_node_state_name(s->node_state));
		mtm_http_json_text(to, "service", mtm_service_name(mtm_service()));
		mtm_http_json_text(to, "role", role_name(me));
		mtm_http_json_bool(to, "writer", me->writer);
		mtm_http_json_u64(to, "term", s->term);
		mtm_http_json_u64(to, "leader", s->leader);
		mtm_http_json_u64(to, "generation", s->config_index);
		mtm_http_json_u64(to, "commit_index", s->commit_index);
		mtm_http_json_u64(to, "applied_index", s->applied);
		mtm_http_json_u64(to, "lag_bytes", me->lag_bytes);
		mtm_http_json_ms(to, "lag_ms", me->lag_us);
		mtm_http_json_u64(to, "throttled_by", me->throttled_by);
		mtm_http_json_u64(to, "log_first", s->log_first);
		mtm_http_json_u64(to, "log_last", s->log_last);
		mtm_http_json_u64(to, "log_bytes", s->log_bytes);
		comparison_json(to);
		readers_json(to, "slots", s->diagnosis.slots, "retained_bytes");
		readers_json(to, "standbys", s->diagnosis.standbys, "lag_bytes");
	}
	resources_json(to, &s->diagnosis.resources);
	problems_json(to);
	appendStringInfoString(to, "}\n");
}

static void
member_json(StringInfo to, const HttpMember *m)
{
	const HttpSnapshot *s = &mtm_http_snapshot;

	appendStringInfoChar(to, '{');
	mtm_http_json_text(to, "name", psprintf("node%d", m->id));
	mtm_http_json_u64(to, "id", m->id);
	mtm_http_json_bool(to, "self", m->id == s->my_id);
	mtm_http_json_text(to, "role", role_name(m));
	mtm_http_json_text(to, "state", mtm_http_state_name(m->state));
	mtm_http_json_bool(to, "connected", m->connected);
	mtm_http_json_bool(to, "writer", m->writer);
	mtm_http_json_text(to, "host", m->host);
	mtm_http_json_text(to, "port", m->port);
	if (m->known)
	{
		mtm_http_json_u64(to, "applied_index", m->applied);
		mtm_http_json_u64(to, "lag_entries", s->commit_index > m->applied ? s->commit_index - m->applied : 0);
		mtm_http_json_u64(to, "lag", m->lag_bytes);
		mtm_http_json_ms(to, "lag_ms", m->lag_us);
		mtm_http_json_u64(to, "throttled_by", m->throttled_by);
		mtm_http_json_u64(to, "commits", m->figures.commits);
		mtm_http_json_u64(to, "conflicts", m->figures.conflicts);
		mtm_http_json_time(to, "last_heard", m->heard_at);
	}
	appendStringInfoChar(to, '}');
}

/* All members, as this node sees them */
void
mtm_http_cluster_json(StringInfo to)
{
	const HttpSnapshot *s = &mtm_http_snapshot;
	int			i;

	appendStringInfoChar(to, '{');
	mtm_http_json_text(to, "scope", s->my_id != 0 ? s->cluster_uuid : NULL);
	mtm_http_json_text(to, "health", gravity_names[mtm_http_gravity()]);
	mtm_http_json_text(to, "summary", mtm_http_sentence());
	mtm_http_json_u64(to, "seen_from", s->my_id);
	mtm_http_json_u64(to, "databases", s->my_id != 0 ? mtm_db_count() + 1 : 0);
	comparison_json(to);
	mtm_http_json_key(to, "members");
	appendStringInfoChar(to, '[');
	for (i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (s->member[i].id == 0)
			continue;
		mtm_http_json_key(to, NULL);
		member_json(to, &s->member[i]);
	}
	appendStringInfoChar(to, ']');
	problems_json(to);
	appendStringInfoString(to, "}\n");
}

/* What happened since this server started, newest last */
void
mtm_http_history_json(StringInfo to)
{
	int			i;

	appendStringInfoChar(to, '[');
	for (i = mtm_http_events_count() - 1; i >= 0; i--)
	{
		const HttpEvent *e = mtm_http_event(i);

		mtm_http_json_key(to, NULL);
		appendStringInfoChar(to, '{');
		mtm_http_json_time(to, "time", e->at);
		mtm_http_json_text(to, "event", e->kind == HTTP_EVENT_STATE ? "state" :
						   e->kind == HTTP_EVENT_LEADER ? "leader" : "writer");
		mtm_http_json_u64(to, "node", e->node);
		if (e->kind == HTTP_EVENT_STATE)
		{
			mtm_http_json_text(to, "from", mtm_http_state_name(e->from));
			mtm_http_json_text(to, "to", mtm_http_state_name(e->to));
		}
		mtm_http_json_u64(to, "term", e->term);
		mtm_http_json_text(to, "text", mtm_http_event_text(e));
		appendStringInfoChar(to, '}');
	}
	appendStringInfoString(to, "]\n");
}
