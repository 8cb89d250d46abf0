/*-------------------------------------------------------------------------
 *
 * legacy.c
 *		Diagnoses nodes that lack mtm.problems(): those whose extension is at version
 *		1.6 or earlier.
 *
 * This is the only place that looks for phrases in a node's messages.  Released
 * nodes do not change, so add nothing here: new rules belong in the extension.
 *
 *-------------------------------------------------------------------------
 */
#include "cluster_state.h"

#include <stdlib.h>
#include <string.h>

#include "../base/text.h"
#include "../server/cluster_view.h"
#include "../server/connection.h"
#include "rebuilds.h"
#include "wal_consumers.h"

#define ANSWER_MS		2000	/* of another node, which may hang */
#define SUSPECT_LAG_S	1		/* a node that lags by this much is asked why */
#define LARGE_LAG_S		10
#define KEPT_WARNING	50		/* percent of multimaster.max_log_size */

#define DIFFERENCES_PHRASE "  Unresolved differences"

struct context
{
	struct problems *list;
	const struct cluster_state *state;
	PGconn	   *conn;
	const char *target;			/* options that lead to the node that was asked */
	uint32_t	stopped;		/* bit N: node N has stopped at a transaction that it cannot apply */
	uint32_t	quarantined;
};

bool
legacy_reports_differences(const struct node_status *s)
{
	return s->message != NULL && strstr(s->message, DIFFERENCES_PHRASE) != NULL;
}

/* Without the sentences about differences, which we list in more detail */
static const char *
message_of(const struct node_status *s)
{
	return legacy_reports_differences(s) ?
		text_format("%.*s", (int) (strstr(s->message, DIFFERENCES_PHRASE) - s->message), s->message) : s->message;
}

/* What a node says of itself ("Node is ...", "Node has ..."), with its number and state */
static const char *
node_words(const struct node_status *s)
{
	const char *said = text_single_blanks(message_of(s));

	if (strncmp(said, "Node is ", 8) == 0)
		return text_format("Node %d %s", s->id, said + 5);
	if (strncmp(said, "Node ", 5) == 0)
		return text_format("Node %d is %s: it %s", s->id, s->state, said + 5);
	return text_format("Node %d is %s. %s", s->id, s->state, said);
}

/* What keeps a node of an asynchronous cluster from merging, in its own words; NULL: nothing */
static const char *
merge_error(const struct node_status *s)
{
	static const char merging[] = " has kept this node from merging";
	static const char kept[] = "  What it lacks is kept here";
	const char *message = message_of(s);
	const char *error = s->eventual && message != NULL ? strstr(message, merging) : NULL;
	const char *end;

	if (error == NULL)
		return NULL;
	/* "For 60 s an error ..." */
	while (error > message && strncmp(error, "For ", 4) != 0)
		error--;
	end = strstr(error, kept);
	return text_format("%.*s", end ? (int) (end - error) : (int) strlen(error), error);
}

static const char *
time_span(double s)
{
	if (s < 120)
		return text_format("%.0f s", s);
	if (s < 7200)
		return text_format("%.0f min", s / 60);
	return s < 172800 ? text_format("%.0f h", s / 3600) : text_format("%.0f days", s / 86400);
}

static const char *
size(double bytes)
{
	return bytes < 10 * 1024 * 1024 ? text_format("%.0f kB", bytes / 1024) : text_format("%.0f MB", bytes / 1024 / 1024);
}

static const char *
host_of(const struct member_state *m)
{
	const char *host = conninfo_option(m->conninfo, "host");

	if (host == NULL)
		host = conninfo_option(m->conninfo, "hostaddr");
	return host == NULL || host[0] == '/' ? "its machine" : host;
}

static const char *
start_command(const struct member_state *m, const char *verb)
{
	/* a machine that says no is there; of another one nobody knows */
	if (!m->connected && (m->error == NULL || strstr(m->error, "refused") == NULL))
		return text_format("check that %s is up and reachable, then run there: systemctl restart postgresql", host_of(m));
	return text_format("on %s: systemctl %s postgresql", host_of(m), verb);
}

/* A member that will not come back */
static const char *
drop_command(const struct context *p, const struct member_state *m)
{
	/* without a majority nobody can be dropped; and who is not online does not know who is lost */
	if (strcmp(p->state->status.state, "online") != 0)
		return NULL;
	if (strcmp(m->kind, "referee") == 0)
		return "SELECT mtm.drop_referee()";
	if (p->state->status.eventual)
		return text_format("SELECT mtm.part_node('%s', force := true)",
						   m->name ? text_double_quotes(m->name, '\'') : text_format("node%d", m->id));
	return text_format("mtm node drop %d%s", m->id, p->target);
}

/* The value of --from: another node, preferably one that is online */
static const char *
rebuild_source(const struct context *p, const struct member_state *m)
{
	const struct member_state *source = NULL;
	const char *port;

	for (int i = 0; i < p->state->n; i++)
	{
		const struct member_state *other = &p->state->member[i];

		if (other->id != m->id && strcmp(other->kind, "node") == 0 && !other->rebuild &&
			(source == NULL || (strcmp(source->state, "online") != 0 && strcmp(other->state, "online") == 0)))
			source = other;
	}
	if (source == NULL)
		return "...";
	port = conninfo_option(source->conninfo, "port");
	return text_command_word(text_format("host=%s port=%s dbname=%s", conninfo_value(host_of(source)), port ? port : "5432",
										 conninfo_value(PQdb(p->conn))));
}

/* libpq's question is answered by what we say to do */
static const char *
without_question(const char *error)
{
	const char *question = strstr(error, " Is the server running");

	return question ? text_format("%.*s", (int) (question - error), error) : error;
}

static void
note_absent(struct context *p, const struct member_state *m)
{
	bool		refused = m->fault != NULL && strcmp(m->fault, "not let in") == 0;
	const char *who = strcmp(m->kind, "referee") == 0 ? "The referee" : text_format("Node %d", m->id);
	const char *remedy = start_command(m, "start");
	const char *code = refused ? "link_rejected" : "unreachable";
	const char *text;
	struct problem *problem;

	/* MTM_COPIED_PHRASE of the extension */
	if (m->error != NULL && strstr(m->error, "is a restored or promoted copy") != NULL && strcmp(m->kind, "node") == 0)
	{
		problem_add(p->list, "restored_copy", SEVERITY_OUTAGE, m->id,
					text_format("The server at the address of node %d is a restored or promoted copy. It is read-only, and cannot rejoin.", m->id),
					p->state->status.eventual ? drop_command(p, m) :
					text_format("on %s: mtm node rebuild %d --dir DATADIR --from %s", host_of(m), m->id, rebuild_source(p, m)));
		return;
	}
	if (refused)
		text = text_format("%s is reachable, but rejects connections from node %d", who, p->state->status.id);
	else if (m->heard_s >= 0)
		text = text_format("%s has not answered for %s", who, time_span(m->heard_s));
	else
		text = text_format("%s has not answered since this server started", who);
	if (m->error != NULL)
		text = text_format("%s: %s", text, without_question(m->error));
	if (text[strlen(text) - 1] != '.')
		text = text_format("%s.", text);
	if (p->state->status.eventual && p->state->kept_bytes > 0)
		text = text_format("%s Changes retained for it: %s.", text, size(p->state->kept_bytes));
	if (m->kept_percent >= 100)
		text = text_format("%s It is more than multimaster.max_log_size behind, so the other nodes may discard the "
						   "Raft log it needs.", text);
	else if (m->kept_percent >= KEPT_WARNING)
		text = text_format("%s The other nodes retain the Raft log for it up to multimaster.max_log_size, of which "
						   "%.0f %% is in use.",
						   text, m->kept_percent);
	if (refused)
		remedy = text_format("on %s: see the server log; after a change of password or address: "
							 "SELECT mtm.alter_node(%d, '...')", host_of(m), m->id);
	problem = problem_add(p->list, code, SEVERITY_OUTAGE, m->id, text, remedy);
	problem->if_lost = drop_command(p, m);
	if (problem->if_lost != NULL && !p->state->status.eventual && strcmp(m->kind, "node") == 0)
		problem->to_replace = text_format("mtm node rebuild %d --dir DATADIR --from %s", m->id, rebuild_source(p, m));
}

/* Asks another node for its status; false if it does not answer */
static bool
ask(const struct context *p, const struct member_state *m, struct node_status *status)
{
	PGconn	   *conn = cluster_connect_member(p->conn, m->id, ANSWER_MS);
	const char *error;
	bool		answered = conn != NULL && node_status_read(conn, ANSWER_MS, status, &error) == MTM_EXIT_OK;

	PQfinish(conn);
	return answered && status->message != NULL;
}

/* On the machine of a node that lacks log, or differs; the copy is that of another one */
static const char *
rebuild_command(const struct context *p, const struct member_state *m)
{
	return text_format("on %s: mtm node rebuild --dir DATADIR --from %s", host_of(m), rebuild_source(p, m));
}

/* status is what that node says itself, or NULL */
static void
note_not_serving(struct context *p, const struct member_state *m, const struct node_status *status)
{
	const char *text = status ? node_words(status) :
		text_format("Node %d is %s. See mtm.status() and the server log on that node for the reason.", m->id, m->state);
	const char *resume = text_format("then run: mtm node resume %d%s", m->id, p->target);

	if (strcmp(m->state, "stuck") == 0)
		problem_add(p->list, "stuck", SEVERITY_OUTAGE, m->id, text, NULL);
	else if (strcmp(m->state, "isolated") == 0)
		problem_add(p->list, "isolated", SEVERITY_OUTAGE, m->id, text, NULL)->if_lost =
			m->id == p->state->status.id ? text_format("mtm cluster force-quorum%s", p->target) : NULL;
	else if (strcmp(m->state, "disabled") != 0)
		problem_add(p->list, "catching_up", SEVERITY_OUTAGE, m->id, text, text_format("mtm status --wait%s", p->target));
	else if (p->stopped & (1U << m->id))
		problem_add(p->list, "apply_stopped", SEVERITY_OUTAGE, m->id, text, text_format("fix the cause if you can, %s", resume));
	else if (p->quarantined & (1U << m->id))
		problem_add(p->list, "quarantined", SEVERITY_OUTAGE, m->id, text, text_format("repair its rows with \"mtm cluster repair\", %s", resume));
	else if (strstr(text, "rebuild needed") != NULL)
		problem_add(p->list, "rebuild_needed", SEVERITY_OUTAGE, m->id, text, rebuild_command(p, m));
	else
		problem_add(p->list, "disabled", SEVERITY_OUTAGE, m->id, text, start_command(m, "restart"));
}

/* Do clients use only the other version of PostgreSQL at present? */
static bool
upgrade_drains(const struct cluster_state *state, const struct member_state *m)
{
	bool		served = false;

	if (m->major == 0 || state->status.eventual)
		return false;
	for (int i = 0; i < state->n; i++)
	{
		const struct member_state *other = &state->member[i];

		if (other->major == 0 || other->service == NULL || strcmp(other->service, "active") != 0)
			continue;
		if (other->major == m->major)
			return false;
		served = true;
	}
	return served;
}

static void
note_service(struct context *p, const struct member_state *m)
{
	const char *undrain = text_format("mtm node undrain %d%s", m->id, p->target);
	struct node_status status = p->state->status;

	if (m->service != NULL && strcmp(m->service, "out") == 0)
		problem_add(p->list, "out_of_service", SEVERITY_NOTICE, m->id,
					text_format("Node %d is out of service: proxies send it no clients.", m->id), undrain);
	else if (upgrade_drains(p->state, m))
		problem_add(p->list, "draining", SEVERITY_NOTICE, m->id,
					text_format("Node %d is draining: clients use the other version of PostgreSQL.", m->id), NULL);
	else if (m->service != NULL && strcmp(m->service, "draining") == 0)
		problem_add(p->list, "draining", SEVERITY_NOTICE, m->id, text_format("Node %d is draining: proxies send it no new clients.", m->id), undrain);
	if (m->clock_s != 0)
		problem_add(p->list, "clock_skew", SEVERITY_NOTICE, m->id,
					text_format("The clock of node %d is %.1f s %s that of node %d: last-write-wins conflict resolution may keep the wrong change.",
								m->id, m->clock_s > 0 ? m->clock_s : -m->clock_s, m->clock_s > 0 ? "ahead of" : "behind", p->state->status.id),
					text_format("on %s: timedatectl set-ntp true", host_of(m)));
	/* Only a node itself knows why it does not merge */
	if (status.eventual && (m->id == status.id || (m->lag_s >= SUSPECT_LAG_S && ask(p, m, &status))) && merge_error(&status) != NULL)
		problem_add(p->list, "merge_blocked", SEVERITY_OUTAGE, m->id,
					text_format("Node %d reports: %s", m->id, text_single_blanks(merge_error(&status))), NULL);
	if (m->lag_s >= LARGE_LAG_S)
		problem_add(p->list, "lagging", SEVERITY_NOTICE, m->id,
					text_format("Node %d is %s behind%s: queries on it may return stale data.", m->id, time_span(m->lag_s),
								m->lag_bytes >= 0 ? text_format(", %s", size(m->lag_bytes)) : ""), NULL);
}

static void
note_member(struct context *p, const struct member_state *m)
{
	struct node_status status = p->state->status;
	bool		self = m->id == status.id;

	if (m->rebuild && !self)
		problem_add(p->list, "rebuild_needed", SEVERITY_OUTAGE, m->id,
					text_format("Node %d was down for too long: the other nodes no longer have the Raft log it needs to catch up.", m->id),
					rebuild_command(p, m));
	else if (!m->connected && !self && strcmp(m->state, "disabled") != 0)
		note_absent(p, m);
	else if (strcmp(m->state, "online") == 0)
		note_service(p, m);
	else
		note_not_serving(p, m, (self ? status.message != NULL : ask(p, m, &status)) ? &status : NULL);
}

/* What an online node has to say besides how many are connected, and who is away */
static const char *
further_words(const struct node_status *s)
{
	static const char counts[] = " connected.";
	static const char see[] = "  See mtm.nodes().";
	const char *rest;

	if (s->message == NULL || strcmp(s->state, "online") != 0 || s->eventual)
		return NULL;
	rest = strstr(message_of(s), counts);
	if (rest == NULL)
		return NULL;
	rest += strlen(counts);
	if (strncmp(rest, see, strlen(see)) == 0)
		rest += strlen(see);
	rest += strspn(rest, " ");
	return rest[0] == '\0' ? NULL : rest;
}

/* ---- differences ---- */

static const char *
finding_remedy(const char *subject, const char *target)
{
	if (strcmp(subject, "indexes") == 0)
		return text_format("REINDEX the indexes that this command reports, then run it again: mtm cluster verify --indexes%s", target);
	if (strcmp(subject, "definitions") == 0)
		return text_format("fix what this command reports, or rebuild the node, then run it again: mtm cluster verify%s", target);
	return text_format("review the rows with \"mtm cluster verify\", then run: mtm cluster repair%s", target);
}

/* " on nodes 1, 2" from "[1, 2]" */
static const char *
on_nodes(const char *array)
{
	int			length = (int) strlen(array) - 2;

	return length <= 0 ? "" : text_format(" on node%s %.*s", strchr(array, ',') ? "s" : "", length, array + 1);
}

static void
note_divergence(struct context *p, const PGresult *result, int row)
{
	int			id = atoi(PQgetvalue(result, row, 0));

	p->stopped |= PQgetisnull(result, row, 1) ? 0 : 1U << id;
	p->quarantined |= PQgetvalue(result, row, 2)[0] == 't' ? 1U << id : 0;
	if (atoi(PQgetvalue(result, row, 4)) > 0)
		problem_add(p->list, "apply_failures", SEVERITY_ERROR, id,
					text_format("A trigger or an invalid index has failed on node %d. The replicated rows were stored.", id),
					"review mtm.apply_failures() on that node; drop or rebuild an index, "
					"or fix a trigger and run there: SELECT mtm.clear_apply_failures()");
	if (atoi(PQgetvalue(result, row, 3)) > 0)
		problem_add(p->list, "unacknowledged_differences", SEVERITY_DIFFERENCE, id,
					p->state->status.eventual ?
					text_format("Node %d has omitted changes that it could not merge, or found a conflict that it could not resolve.", id) :
					text_format("Replication has overwritten rows on node %d that differed from those of another node.", id),
					text_format("%s: mtm cluster verify --acknowledge%s", p->state->status.eventual ?
								"review its mtm.differences, use \"mtm cluster repair\" or mtm.restore_row(), then" :
								"review the old values in its mtm.differences, then check foreign keys and acknowledge", p->target));
}

/* Needs release 1.6.  Returns an error message or NULL. */
static const char *
note_differences(struct context *p, int timeout_ms)
{
	const struct table *findings = p->state->findings;
	PGresult   *result = connection_query(p->conn, "SELECT node_id, problem, remedy FROM mtm.mismatches()", 0, NULL, timeout_ms);
	const char *error;

	for (int r = 0; r < PQntuples(result); r++)
		problem_add(p->list, "setup_differs", SEVERITY_DIFFERENCE, atoi(PQgetvalue(result, r, 0)),
					text_single_blanks(text_copy(PQgetvalue(result, r, 1))), text_single_blanks(text_copy(PQgetvalue(result, r, 2))));
	for (int r = 0; r < findings->nrows; r++)
	{
		const struct cell *row = &findings->cells[r * findings->ncolumns];

		problem_add(p->list, "nodes_differ", SEVERITY_DIFFERENCE, 0,
					text_format("A comparison at %s found differences in %s%s.", row[FOUND_AT].text, row[SUBJECT].text, on_nodes(row[ODD_NODES].text)),
					finding_remedy(row[SUBJECT].text, p->target));
	}
	if (PQresultStatus(result) == PGRES_TUPLES_OK)
	{
		PQclear(result);
		result = connection_query(p->conn, "SELECT id, stopped_at, quarantined, unacknowledged, apply_failures FROM mtm.divergence()",
								  0, NULL, timeout_ms);
		for (int r = 0; r < PQntuples(result); r++)
			note_divergence(p, result, r);
	}
	error = PQresultStatus(result) == PGRES_TUPLES_OK ? NULL : result_error(result, p->conn);
	PQclear(result);
	return error;
}

static void
note_rebuilds(struct context *p, int timeout_ms)
{
	PGresult   *result = connection_query(p->conn, "SELECT id, address, removal FROM " REBUILD_RECORDS " WHERE NOT obsolete ORDER BY id::int",
										  0, NULL, timeout_ms);

	for (int i = 0; i < PQntuples(result); i++)
	{
		int			node = atoi(PQgetvalue(result, i, 0));

		problem_add(p->list, "rebuild_unfinished", SEVERITY_OUTAGE, node,
					text_format("The rebuild of node %d (%s) has not finished.", node, PQgetvalue(result, i, 1)),
					"unless it is still running, repeat \"mtm node rebuild\" or \"mtm node run\" on that machine")->if_lost =
			text_copy(PQgetvalue(result, i, 2));
	}
	PQclear(result);
}

const char *
legacy_cluster_problems(struct problems *list, PGconn *conn, int timeout_ms, const struct cluster_state *state)
{
	struct context p = {.list = list,.state = state,.conn = conn,.target = list->target};
	const char *error = state->findings != NULL ? note_differences(&p, timeout_ms) : NULL;
	const char *further = further_words(&state->status);
	bool		disabled = strcmp(state->status.state, "disabled") == 0;

	if (cluster_dropped(state))
		problem_add(list, "dropped", SEVERITY_OUTAGE, state->status.id, text_format("Node %d is no longer a member of the cluster.", state->status.id),
					"SELECT mtm.node_forget(cluster_id) FROM mtm.status() turns it into a standalone server and keeps its data; "
					"then advance its sequences with setval() as described in docs/uninstall.md, or they will return duplicates");
	for (int i = 0; i < state->n && !cluster_dropped(state); i++)
		if (!disabled || state->member[i].id == state->status.id)
			note_member(&p, &state->member[i]);
	if (disabled)
		problem_add(list, "view_incomplete", SEVERITY_NOTICE, 0,
					"This node's view of the others may be incomplete. Check the status on another node as well.", NULL);
	if (further != NULL)
		problem_add(list, "other", SEVERITY_NOTICE, 0, text_single_blanks(further), NULL);
	note_rebuilds(&p, timeout_ms);
	return error;
}

/* ---- what each node is asked directly ---- */

/* An archive_command that hangs or is empty reports no failure */
static const char *
overdue_wal_file(PGconn *conn)
{
	if (connection_value(conn, "SELECT 1 WHERE current_setting('archive_mode') <> 'off'"
						 " AND has_function_privilege('pg_ls_archive_statusdir()', 'EXECUTE')", 0, ANSWER_MS) == NULL)
		return NULL;
	return connection_value(conn, "SELECT left(min(name), -6) FROM pg_ls_archive_statusdir()"
							" WHERE name LIKE '%.ready' AND modification < now() - interval '10 min'", 0, ANSWER_MS);
}

static void
read_archiver(PGconn *conn, int node, struct problems *problems)
{
	static const char sql[] =
		"SELECT CASE WHEN current_setting('archive_mode') = 'off'"
		"  THEN CASE WHEN current_setting('" ARCHIVE_WANTED "', true) = 'on' THEN 'off' END"
		" WHEN last_failed_time > coalesce(last_archived_time, '-infinity') THEN last_failed_wal END FROM pg_stat_archiver";
	const char *answer = connection_value(conn, sql, 0, ANSWER_MS);

	if (answer == NULL && (answer = overdue_wal_file(conn)) == NULL)
		return;
	if (strcmp(answer, "off") == 0)
		problem_add(problems, "archiving_off", SEVERITY_RISK, node, text_format("Node %d has not archived its WAL since it was rebuilt or upgraded.",
								node),
					"configure a new archive and take a base backup; if no archive is needed: ALTER SYSTEM RESET " ARCHIVE_WANTED);
	else
		problem_add(problems, "archiving_fails", SEVERITY_RISK, node,
					text_format("Node %d cannot archive WAL file %s: its backups fall behind, and pg_wal grows.", node, answer),
					"check its archive_command, and see the archiver's error in its server log");
}

/* An active slot normally lags a little, so it counts only when it retains more than max_wal_size. */
static void
read_slots(PGconn *conn, int node, struct problems *problems)
{
	static const char sql[] =
		"SELECT slot_name, CASE WHEN wal_status = 'lost' THEN 'has lost WAL that its consumer needs'"
		"  ELSE format('is %s and retains %s of WAL', CASE WHEN active THEN 'lagging' ELSE 'inactive' END, pg_size_pretty(bytes)) END,"
		"  CASE WHEN wal_status = 'lost' THEN 'slot_lost' ELSE 'slot_stalled' END FROM pg_replication_slots,"
		"  pg_wal_lsn_diff(CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_insert_lsn() END, restart_lsn) bytes"
		" WHERE wal_status IN ('unreserved', 'lost')"
		"  OR bytes > pg_size_bytes(current_setting(CASE WHEN active THEN 'max_wal_size' ELSE 'wal_segment_size' END)) ORDER BY 1";
	PGresult   *result = connection_query(conn, sql, 0, NULL, ANSWER_MS);

	for (int i = 0; i < PQntuples(result); i++)
	{
		const char *name = PQgetvalue(result, i, 0);

		problem_add(problems, text_copy(PQgetvalue(result, i, 2)), SEVERITY_RISK, node,
					text_format("Replication slot \"%s\" on node %d %s.", name, node, PQgetvalue(result, i, 1)),
					text_format("check its consumer; if the slot is not needed, run on that node: SELECT pg_drop_replication_slot('%s')", name));
	}
	PQclear(result);
}

void
legacy_local_problems(struct problems *list, PGconn *conn, int node, bool is_writer)
{
	read_archiver(conn, node, list);
	read_slots(conn, node, list);

	/* Only the server's own setting affects the health checks.  A monitoring role is often read-only. */
	if (is_writer &&
		connection_value(conn, "SELECT 1 FROM pg_settings WHERE name = 'default_transaction_read_only' AND setting = 'on'"
						 " AND source IN ('configuration file', 'command line')", 0, ANSWER_MS) != NULL)
		problem_add(list, "writer_read_only", SEVERITY_NOTICE, node,
					text_format("Node %d is the writer, but has default_transaction_read_only on: the proxies' writer port "
								"has no server, and scheduled jobs cannot write.", node),
					"turn the setting off on that node, or move the role with mtm switchover");
}
