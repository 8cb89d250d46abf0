/*-------------------------------------------------------------------------
 *
 * page.c
 *		The status page.
 *
 * Complete as it is sent: it needs no script, which only fetches it anew.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <math.h>

#include "access/xlog.h"
#include "utils/guc.h"
#include "utils/timestamp.h"

#include "http_private.h"

#define EVENTS_SHOWN	16

static float
commits(const HttpFigures *f)
{
	return f->commits;
}

static float
commit_ms(const HttpFigures *f)
{
	return f->commit_ms;
}

static float
lag_ms(const HttpFigures *f)
{
	return f->lag_ms;
}

static float
conflicts(const HttpFigures *f)
{
	return f->conflicts;
}

static void
time_text(StringInfo to, TimestampTz at, const char *format)
{
	char		text[64];
	pg_time_t	t = timestamptz_to_time_t(at);

	pg_strftime(text, sizeof(text), format, pg_localtime(&t, log_timezone));
	mtm_http_html(to, text);
}

/* A figure, with the name that it has where the table has no head: on a phone */
static void
cell(StringInfo to, const char *name)
{
	appendStringInfo(to, "<td class=\"n\" data-name=\"%s\">", name);
}

static void
number(StringInfo to, const char *name, float v, const char *unit)
{
	cell(to, name);
	if (isnan(v))
		appendStringInfoString(to, "-</td>");
	else
		appendStringInfo(to, v < 10 ? "%.1f%s</td>" : "%.0f%s</td>", v, unit);
}

static void
bytes(StringInfo to, uint64 n)
{
	static const char *const units[] = {"B", "kB", "MB", "GB", "TB"};
	double		v = n;
	int			i = 0;

	while (v >= 1024 && i < lengthof(units) - 1)
	{
		v /= 1024;
		i++;
	}
	appendStringInfo(to, i == 0 || v >= 100 ? "%.0f %s" : "%.1f %s", v, units[i]);
}

static void
remedy(StringInfo to, const char *condition, const char *text)
{
	if (text == NULL)
		return;
	appendStringInfo(to, "<br>%s<b>", condition);
	mtm_http_html(to, text);
	appendStringInfoString(to, "</b>");
}

/* Rows for the problems of a member; with ID 0, for all those that have no member */
static void
advice(StringInfo to, int id)
{
	ListCell   *lc;

	foreach(lc, mtm_http_snapshot.diagnosis.problems)
	{
		const MtmProblem *problem = lfirst(lc);

		if (mtm_http_snapshot.member[problem->node].id != id)
			continue;
		appendStringInfo(to, "<tr title=\"%s\" class=\"why%s\"><td colspan=\"10\">",
						 problem->code, problem->severity == MTM_OUTAGE ? " bad" : "");
		mtm_http_html(to, problem->text);
		remedy(to, "", problem->remedy);
		remedy(to, "If its data is lost: ", problem->to_replace);
		remedy(to, "If permanently lost: ", problem->if_lost);
		appendStringInfoString(to, "</td></tr>\n");
	}
}

static void
member_row(StringInfo to, const HttpMember *m)
{
	const HttpSnapshot *s = &mtm_http_snapshot;
	HttpFigures none = {0, NAN, NAN, NAN, NAN};
	const HttpFigures *f = mtm_http_samples_count() > 0 ? &mtm_http_sample(0)->node[m->id] : &none;
	bool		heard = m->known && m->state > HTTP_UNREACHABLE;
	const bool	asynchronous = mtm_shared->eventual;

	/* such nodes do not tell each other */
	if (asynchronous && m->id != s->my_id)
		f = &none;
	appendStringInfo(to, "<tr%s><td><svg class=\"key\" viewBox=\"0 0 14 14\"><circle class=\"f%d\" cx=\"7\" cy=\"7\" r=\"6\"/></svg> "
					 "%s %d%s", m->state < HTTP_OUT ? " class=\"bad\"" : "",
					 (m->id - 1) % 8 + 1, m->referee ? "referee" : "node", m->id, m->id == s->my_id ? " (this)" : "");
	if (m->name[0] != '\0')
	{
		appendStringInfoString(to, " <i>");
		mtm_http_html(to, m->name);
		appendStringInfoString(to, "</i>");
	}
	appendStringInfoString(to, "</td><td class=\"address\">");
	mtm_http_html(to, m->host);
	appendStringInfoChar(to, ':');
	mtm_http_html(to, m->port);
	appendStringInfo(to, "</td><td class=\"first\"><span class=\"state b-%s\">%s</span></td><td class=\"first\">%s%s%s</td>",
					 mtm_http_state_name(m->state), m->state == HTTP_UNREACHABLE ? "unknown" : mtm_http_state_name(m->state),
					 m->writer ? "writer" : "", m->writer && m->id == s->leader ? ", " : "",
					 m->id == s->leader ? "leader" : m->learner ? "learner" : "");
	number(to, "commits", f->commits, "/s");
	number(to, "latency", f->commit_ms, " ms");
	number(to, "conflicts", f->conflicts, "/s");
	cell(to, "applied");
	if (!m->known || m->referee || asynchronous)
	{
		/* there is no position in the Raft log */
		appendStringInfoString(to, "-</td>");
		cell(to, "lag");
		if (!m->known || m->referee)
			appendStringInfoChar(to, '-');
		else
			appendStringInfo(to, "%.1f s", m->lag_us / 1e6);
	}
	else
	{
		appendStringInfo(to, UINT64_FORMAT "</td>", m->applied);
		cell(to, "lag");
		bytes(to, m->lag_bytes);
		if (heard && m->lag_us >= USECS_PER_SEC / 10)
			appendStringInfo(to, ", %.1f s", m->lag_us / 1e6);
	}
	appendStringInfoString(to, "</td>");
	cell(to, "contact");
	if (m->id == s->my_id)
		appendStringInfoString(to, "now");
	else if (m->known)
		time_text(to, m->heard_at, "%H:%M:%S");
	else
		appendStringInfoString(to, "never");
	appendStringInfoString(to, "</td></tr>\n");
}

static void
members(StringInfo to)
{
	int			id;

	appendStringInfoString(to, "<table><thead><tr><th>node</th><th>address</th><th>state</th><th>role</th>"
						   "<th class=\"n\">commits</th><th class=\"n\">latency</th><th class=\"n\">conflicts</th>"
						   "<th class=\"n\">applied index</th><th class=\"n\">lag</th><th class=\"n\">last contact</th>"
						   "</tr></thead><tbody>\n");
	for (id = 1; id <= MTM_MAX_NODES; id++)
	{
		if (mtm_http_snapshot.member[id].id == 0)
			continue;
		member_row(to, &mtm_http_snapshot.member[id]);
		advice(to, id);
	}
	advice(to, 0);
	appendStringInfoString(to, "</tbody></table>\n");
}

static void
linked_members(StringInfo to, const HttpMember *m, const char *name, uint32 set)
{
	int			n = 0;

	appendStringInfo(to, "<td data-name=\"%s\">", name);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
		if (id != m->id && (set >> id & 1))
			appendStringInfo(to, "%s%d", n++ > 0 ? ", " : "", id);
	appendStringInfoString(to, n > 0 ? "</td>" : "-</td>");
}

static void
links(StringInfo to)
{
	const HttpSnapshot *s = &mtm_http_snapshot;
	uint32		all = 0;

	if (s->n_members < 2)
		return;
	for (int id = 1; id <= MTM_MAX_NODES; id++)
		all |= (uint32) (s->member[id].id != 0) << id;
	appendStringInfoString(to, "<h2>Links</h2><table id=\"links\"><thead><tr><th>reported by</th><th>connected to</th>"
						   "<th>not connected to</th></tr></thead><tbody>\n");
	for (const HttpMember *m = &s->member[1]; m <= &s->member[MTM_MAX_NODES]; m++)
	{
		if (m->id == 0 || !m->connected || m->figures.links == 0)
			continue;
		appendStringInfo(to, "<tr%s><td>%s %d</td>", (all & ~m->figures.links) != 0 ? " class=\"bad\"" : "", m->referee ? "referee" : "node", m->id);
		linked_members(to, m, "connected to", all & m->figures.links);
		linked_members(to, m, "not connected to", all & ~m->figures.links);
		appendStringInfoString(to, "</tr>\n");
	}
	appendStringInfoString(to, "</tbody></table>\n");
}

static void
comparison(StringInfo to)
{
	const MtmComparisonSummary *summary = &mtm_http_snapshot.comparison;

	if (summary->last_equal != 0)
	{
		appendStringInfoString(to, "<p>The nodes were last found equal at ");
		time_text(to, summary->last_equal, "%Y-%m-%d %H:%M:%S %Z");
		appendStringInfoString(to, ".</p>\n");
	}
	else if (mtm_http_snapshot.n_members > 1)
		appendStringInfoString(to, "<p>No full comparison has found the nodes equal yet.</p>\n");
}

/* The page needs no login, so it names only the home */
static void
databases(StringInfo to)
{
	const int	others = mtm_db_count();

	appendStringInfoString(to, others == 0 ? "<p>Only database <b>" : "<p>Database <b>");
	mtm_http_html(to, mtm_http_snapshot.database);
	if (others == 0)
		appendStringInfoString(to, "</b> is replicated; other databases on these servers are not.</p>\n");
	else
		appendStringInfo(to, "</b> and %d more are replicated. <code>mtm status</code> lists them, and any local ones.</p>\n", others);
}

/* Begins an entry of a card.  The caller adds details and "</dd>". */
static void
entry(StringInfo to, const char *name, const char *state, bool at_risk)
{
	appendStringInfo(to, "<dt>%s</dt><dd><b%s>%s</b> ", name, at_risk ? " class=\"risk\"" : "", state);
}

static void
disks(StringInfo to, const MtmDisk *all)
{
	for (int use = 0; use < MTM_DISK_USES; use++)
	{
		if (all[use].size == 0)
			continue;
		entry(to, use == MTM_DISK_TABLESPACE ? "fullest tablespace" : mtm_disk_titles[use], mtm_http_disk_state(&all[use]), all[use].low);
		bytes(to, all[use].free);
		appendStringInfoString(to, " of ");
		bytes(to, all[use].size);
		appendStringInfoString(to, " free</dd>");
	}
}

static void
certificates(StringInfo to, const MtmCertificate *all)
{
	for (int kind = 0; kind < MTM_CERT_KINDS; kind++)
	{
		entry(to, mtm_certificate_kinds[kind], all[kind].expires == 0 ? "none" : mtm_http_certificate_state(&all[kind]),
			  mtm_certificate_is_due(&all[kind]));
		if (all[kind].expires != 0)
			time_text(to, time_t_to_timestamptz(all[kind].expires), "valid until %Y-%m-%d");
		appendStringInfoString(to, "</dd>");
	}
}

static void
backups(StringInfo to, const MtmDiagnosis *diagnosis)
{
	const MtmBackup *backup = &diagnosis->resources.backup;
	const bool	fails = mtm_problem_count(diagnosis, "archiving_fails") + mtm_problem_count(diagnosis, "archiving_off") > 0;

	entry(to, "WAL archiving", !XLogArchivingActive() ? "off" : fails ? "failed" : "ok", fails);
	appendStringInfoString(to, "</dd>");
	entry(to, "automatic backup", mtm_http_backup_state(backup), backup->failed || backup->overdue);
	if (backup->finished != 0)
	{
		appendStringInfoString(to, "</dd><dt>last success</dt><dd>");
		time_text(to, time_t_to_timestamptz(backup->finished), "%Y-%m-%d %H:%M %Z");
	}
	appendStringInfoString(to, "</dd>");
}

static void
wal_readers(StringInfo to, const List *readers, const char *meaning)
{
	ListCell   *lc;

	if (readers == NIL)
		appendStringInfoString(to, "<dt>none</dt><dd></dd>");
	foreach(lc, readers)
	{
		const MtmWalReader *reader = lfirst(lc);

		entry(to, reader->kind, reader->state, reader->at_risk);
		bytes(to, reader->bytes);
		appendStringInfo(to, " %s</dd>", meaning);
	}
}

/* What heartbeats do not carry, so that each node can show only its own */
static void
cards(StringInfo to)
{
	const MtmDiagnosis *diagnosis = &mtm_http_snapshot.diagnosis;

	appendStringInfoString(to, "<h2>On this node</h2><div class=\"cards\">\n<section><h3>Disks</h3><dl>");
	disks(to, diagnosis->resources.disk);
	appendStringInfoString(to, "</dl></section>\n<section><h3>Certificates</h3><dl>");
	certificates(to, diagnosis->resources.certificate);
	appendStringInfoString(to, "</dl></section>\n<section><h3>Backups</h3><dl>");
	backups(to, diagnosis);
	appendStringInfoString(to, "</dl></section>\n<section><h3>Replication slots</h3><dl>");
	wal_readers(to, diagnosis->slots, "retained");
	appendStringInfoString(to, "</dl></section>\n<section><h3>Connected standbys</h3><dl>");
	wal_readers(to, diagnosis->standbys, "behind");
	appendStringInfoString(to, "</dl></section>\n</div>\n");
}

static void
choose_span(StringInfo to, int minutes)
{
	static const int choices[] = {1, 5, 15, 60};
	static const char *const keys[][2] = {
		{"online", "online"}, {"catchup", "catching up"}, {"unreachable", "unknown, stuck"}, {"isolated", "isolated"},
		{"draining", "draining"}, {"out", "out"}, {"writer", "writer"}
	};
	int			i;

	appendStringInfoString(to, "<nav>");
	for (i = 0; i < lengthof(choices); i++)
		appendStringInfo(to, choices[i] == minutes ? "<b>%d min</b> " : "<a href=\"/?minutes=%d\">%d min</a> ",
						 choices[i], choices[i]);
	appendStringInfoString(to, "<span class=\"keys\">");
	for (i = 0; i < lengthof(keys); i++)
		appendStringInfo(to, "<span><i class=\"b-%s\"></i>%s</span> ", keys[i][0], keys[i][1]);
	appendStringInfoString(to, "</span></nav>\n");
}

static void
events(StringInfo to)
{
	int			n = Min(mtm_http_events_count(), EVENTS_SHOWN);
	int			i;

	appendStringInfoString(to, "<h2>Recent events</h2><ol>");
	for (i = 0; i < n; i++)
	{
		const HttpEvent *e = mtm_http_event(i);

		appendStringInfo(to, "<li class=\"e-%s\"><time>", e->kind == HTTP_EVENT_STATE ? mtm_http_state_name(e->to) : "role");
		time_text(to, e->at, "%Y-%m-%d %H:%M:%S");
		appendStringInfoString(to, "</time> ");
		mtm_http_html(to, mtm_http_event_text(e));
		appendStringInfoString(to, "</li>\n");
	}
	appendStringInfoString(to, "</ol>\n");
}

static void
pictures(StringInfo to, int minutes, bool narrow)
{
	HttpSpan	span = mtm_http_span(minutes, narrow);

	mtm_http_lanes(to, &span);
	mtm_http_plot(to, &span, "Commits per second", "/s", commits);
	mtm_http_plot(to, &span, "Commit latency, ms", " ms", commit_ms);
	mtm_http_plot(to, &span, "Replication lag, ms", " ms", lag_ms);
	mtm_http_plot(to, &span, "Conflicts per second", "/s", conflicts);
}

void
mtm_http_page(StringInfo to, int minutes)
{
	const HttpSnapshot *s = &mtm_http_snapshot;
	static const char *const words[] = {"ok", "degraded", "down"};
	/* without what the packager has added */
	const char *release = GetConfigOption("server_version", false, false);
	int			gravity = mtm_http_gravity();

	appendStringInfo(to, "<!DOCTYPE html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">"
					 "<meta name=\"viewport\" content=\"width=device-width\">"
					 "<noscript><meta http-equiv=\"refresh\" content=\"5\"></noscript>"
					 "<title>%s: multimaster, node %d</title><link rel=\"stylesheet\" href=\"/page.css\">"
					 "<script src=\"/page.js\" defer></script></head><body>\n"
					 "<p id=\"stale\">This node is not responding. The information below is out of date.</p>\n<main>\n"
					 "<header class=\"g-%s\"><h1>", words[gravity], s->my_id, words[gravity]);
	mtm_http_html(to, mtm_http_sentence());
	appendStringInfoString(to, "</h1><p>");
	if (s->my_id != 0)
	{
		appendStringInfoString(to, "Database <b>");
		mtm_http_html(to, s->database);
		appendStringInfo(to, "</b>, seen from node %d at ", s->my_id);
	}
	time_text(to, s->taken_at, "%Y-%m-%d %H:%M:%S %Z");
	if (s->my_id != 0)
	{
		appendStringInfo(to, " &middot; %s ", mtm_shared->eventual ? "retained journal:" : "log:");
		bytes(to, s->log_bytes);
		appendStringInfo(to, " &middot; multimaster %s, PostgreSQL %.*s &middot; cluster %s", MTM_VERSION,
						 (int) strcspn(release, " "), release, s->cluster_uuid);
	}
	appendStringInfoString(to, "</p></header>\n");
	if (s->my_id != 0)
	{
		members(to);
		comparison(to);
		databases(to);
		links(to);
		cards(to);
		choose_span(to, minutes);
		/* the style sheet shows those that fit */
		pictures(to, minutes, false);
		pictures(to, minutes, true);
		events(to);
	}
	appendStringInfoString(to, "</main></body></html>\n");
}
