/*-------------------------------------------------------------------------
 *
 * cluster_problems.c
 *		What is wrong in a cluster, and the command that mends it.
 *
 *-------------------------------------------------------------------------
 */
#include "cluster_state.h"

#include <string.h>

#include "../base/escape.h"
#include "../base/text.h"
#include "../server/cluster_view.h"
#include "../server/connection.h"

#define ANSWER_MS		2000	/* of another node, which may hang */
#define LARGE_LAG_S		10
#define KEPT_WARNING	50		/* percent of multimaster.max_log_size */

struct problems
{
	struct table *table;
	const struct cluster_state *state;
	PGconn	   *conn;
	const char *target;			/* options that lead to the node that was asked */
	const char *sandbox;		/* NULL: none */
};

/* node 0: it concerns all */
static struct cell *
add(struct problems *p, int node, const char *problem, const char *remedy, const char *if_lost)
{
	struct cell *row = table_row(p->table);

	if (node != 0)
		row[0] = cell_int(node);
	row[1] = cell_text(problem);
	row[2] = cell_text(remedy);
	row[3] = cell_text(if_lost);
	return row;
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
start_command(const struct problems *p, const struct member_state *m, const char *verb)
{
	/* a machine that says no is there; of another one nobody knows */
	if (p->sandbox == NULL && !m->connected && (m->error == NULL || strstr(m->error, "refused") == NULL))
		return text_format("check that %s is up and reachable, then run there: systemctl restart postgresql", host_of(m));
	if (p->sandbox == NULL)
		return text_format("on %s: systemctl %s postgresql", host_of(m), verb);
	if (strcmp(m->kind, "referee") == 0)
		return text_format("mtm sandbox start %s referee", p->sandbox);
	return text_format("mtm sandbox start %s %d", p->sandbox, m->id);
}

/* A member that will not come back */
static const char *
drop_command(const struct problems *p, const struct member_state *m)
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
rebuild_source(const struct problems *p, const struct member_state *m)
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
note_absent(struct problems *p, const struct member_state *m)
{
	bool		refused = m->fault != NULL && strcmp(m->fault, "not let in") == 0;
	const char *who = strcmp(m->kind, "referee") == 0 ? "The referee" : text_format("Node %d", m->id);
	const char *remedy = start_command(p, m, "start");
	const char *text;
	struct cell *row;

	/* the others do not talk to it because it is none of them */
	if (cluster_dropped(p->state))
		return;
	/* MTM_COPIED_PHRASE of the extension */
	if (m->error != NULL && strstr(m->error, "is a restored or promoted copy") != NULL && strcmp(m->kind, "node") == 0)
	{
		add(p, m->id, text_format("The server at the address of node %d is a restored or promoted copy. It is read-only, and cannot rejoin.", m->id),
			p->state->status.eventual ? drop_command(p, m) :
			text_format("on %s: mtm node rebuild %d --dir DATADIR --from %s", host_of(m), m->id, rebuild_source(p, m)), NULL);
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
	if (strcmp(m->state, "disabled") == 0)
		remedy = text_format("on %s: see the server log", host_of(m));
	else if (refused)
		remedy = text_format("on %s: see the server log; after a change of password or address: "
							 "SELECT mtm.alter_node(%d, '...')", host_of(m), m->id);
	row = add(p, m->id, text, remedy, drop_command(p, m));
	if (drop_command(p, m) != NULL && !p->state->status.eventual && strcmp(m->kind, "node") == 0)
		row[4] = cell_text(text_format("mtm node rebuild %d --dir DATADIR --from %s", m->id, rebuild_source(p, m)));
}

/* What a node that does not serve says itself */
static const char *
own_words(const struct problems *p, const struct member_state *m)
{
	struct cluster_view view = {.conn = p->conn,.timeout_ms = ANSWER_MS};
	struct cluster_node node = {.id = m->id};
	struct node_status status;
	const char *port = conninfo_option(m->conninfo, "port");
	const char *error;
	const char *said = NULL;
	PGconn	   *conn;

	node.host = conninfo_option(m->conninfo, "host");
	if (node.host == NULL)
		node.host = conninfo_option(m->conninfo, "hostaddr");
	node.port = 5432;
	if (node.host == NULL || (port != NULL && !text_to_int(port, 1, 65535, &node.port)))
		return NULL;
	conn = cluster_connect(&view, &node, &error);
	if (conn == NULL)
		return NULL;
	if (node_status_read(conn, ANSWER_MS, &status, &error) == MTM_EXIT_OK && status.id == m->id)
		said = status.message ? cluster_node_words(&status) : NULL;
	PQfinish(conn);
	return said;
}

static const char *
enable_command(const struct problems *p, const struct member_state *m)
{
	const char *resume = differences_resume_command(m, p->target);

	return resume != NULL ? resume : start_command(p, m, "restart");
}

static void
note_not_serving(struct problems *p, const struct member_state *m)
{
	const char *said;

	if (strcmp(m->state, "recovery") == 0 || strcmp(m->state, "catchup") == 0)
	{
		const char *text = text_format("Node %d is catching up", m->id);

		if (m->lag_bytes >= 0)
			text = text_format("%s: %s left", text, size(m->lag_bytes));
		if (m->left_s >= 0)
			text = text_format("%s, about %s", text, time_span(m->left_s));
		add(p, m->id, text_format("%s.", text), text_format("mtm status --wait%s", p->target), NULL);
		return;
	}
	said = own_words(p, m);
	add(p, m->id, said ? said :
		text_format("Node %d is %s. See mtm.status() and the server log on that node for the reason.", m->id, m->state),
		strcmp(m->state, "disabled") == 0 ? enable_command(p, m) : NULL, NULL);
}

static void
note_service(struct problems *p, const struct member_state *m)
{
	const char *undrain = text_format("mtm node undrain %d%s", m->id, p->target);

	if (m->service != NULL && strcmp(m->service, "out") == 0)
		add(p, m->id, text_format("Node %d is out of service: proxies send it no clients.", m->id), undrain, NULL);
	else if (major_upgrade_drains(p->state, m))
		add(p, m->id, text_format("Node %d is draining: clients use the other version of PostgreSQL.", m->id), NULL, NULL);
	else if (m->service != NULL && strcmp(m->service, "draining") == 0)
		add(p, m->id, text_format("Node %d is draining: proxies send it no new clients.", m->id), undrain, NULL);
	if (m->clock_s != 0)
		add(p, m->id, text_format("The clock of node %d is %.1f s %s that of node %d: last-write-wins conflict "
								  "resolution may keep the wrong change.",
								  m->id, m->clock_s > 0 ? m->clock_s : -m->clock_s, m->clock_s > 0 ? "ahead of" : "behind",
								  p->state->status.id),
			text_format("on %s: timedatectl set-ntp true", host_of(m)), NULL);
	if (m->merge_error != NULL && m->id != p->state->status.id)
		add(p, m->id, text_format("Node %d reports: %s", m->id, text_single_blanks(m->merge_error)), NULL, NULL);
	if (m->lag_s >= LARGE_LAG_S)
		add(p, m->id, m->lag_bytes >= 0 ?
			text_format("Node %d is %s behind, %s: queries on it may return stale data.",
						m->id, time_span(m->lag_s), size(m->lag_bytes)) :
			text_format("Node %d is %s behind: queries on it may return stale data.", m->id, time_span(m->lag_s)), NULL, NULL);
}

/* On the machine of a node that lacks log, or differs; the copy is that of another one */
static const char *
rebuild_command(const struct problems *p, const struct member_state *m)
{
	return text_format("on %s: mtm node rebuild --dir DATADIR --from %s", host_of(m), rebuild_source(p, m));
}

/* The node that was asked has stopped working: what it knows of the others is of no use */
static void
note_disabled(struct problems *p)
{
	const struct node_status *s = &p->state->status;

	for (int i = 0; i < p->state->n; i++)
	{
		const struct member_state *m = &p->state->member[i];

		if (m->id != s->id)
			continue;
		if (s->message != NULL && strstr(s->message, "rebuild needed") != NULL)
			add(p, m->id, text_format("Node %d needs a new copy of the data.", m->id), rebuild_command(p, m), NULL);
		else
			add(p, m->id, text_format("Node %d is disabled until %s.", m->id,
									  m->stopped || m->quarantined ? "it is resumed" : "its server is restarted"),
				enable_command(p, m), NULL);
	}
	add(p, 0, "This node's view of the others may be incomplete. Check the status on another node as well.", NULL, NULL);
}

static void
note_member(struct problems *p, const struct member_state *m)
{
	bool		self = m->id == p->state->status.id;

	if (m->rebuild && !self)
		add(p, m->id, text_format("Node %d was down for too long: the other nodes no longer have the Raft log it "
								  "needs to catch up.", m->id),
			rebuild_command(p, m), NULL);
	else if (!m->connected && !self)
		note_absent(p, m);
	else if (strcmp(m->state, "online") == 0)
		note_service(p, m);
	/* of the node that was asked, the summary says it */
	else if (!self)
		note_not_serving(p, m);
}

/* What an online node has to say besides how many are connected, and who is away */
static const char *
further_words(const struct node_status *s)
{
	static const char counts[] = " connected.";
	static const char see[] = "  See mtm.nodes().";
	const char *rest;

	if (s->message == NULL || strcmp(s->state, "online") != 0)
		return NULL;
	if (s->eventual)
		return cluster_merge_error(s);
	rest = strstr(s->message, counts);
	if (rest == NULL)
		return NULL;
	rest += strlen(counts);
	if (strncmp(rest, see, strlen(see)) == 0)
		rest += strlen(see);
	rest += strspn(rest, " ");
	return rest[0] == '\0' ? NULL : rest;
}

struct table *
problems_new(void)
{
	static const char *const columns[] = {"node", "problem", "remedy", "if_lost", "to_replace"};

	return table_new(5, columns);
}

void
problems_print(FILE *out, const struct table *problems)
{
	for (int r = 0; r < problems->nrows; r++)
	{
		const struct cell *row = &problems->cells[r * problems->ncolumns];

		fprintf(out, "\n%s\n", printable(row[1].text));
		if (row[2].text != NULL)
			fprintf(out, "    %s\n", printable(row[2].text));
		if (row[4].text != NULL)
			fprintf(out, "    if its data is lost: %s\n", printable(row[4].text));
		if (row[3].text != NULL)
			fprintf(out, "    if permanently lost: %s\n", printable(row[3].text));
	}
}

struct table *
cluster_problems(const struct invocation *inv, PGconn *conn, const struct cluster_state *state)
{
	struct problems p = {
		.table = problems_new(),
		.state = state,
		.conn = conn,
		.target = target_words(inv),
		.sandbox = option_given(inv, OPT_SANDBOX) ? text_command_word(option_text(inv, OPT_SANDBOX, "")) : NULL,
	};
	const char *further = further_words(&state->status);

	major_upgrade_add_problem(state, p.target, p.table);
	differences_add_problems(state, p.target, p.table);
	if (cluster_dropped(state))
		add(&p, state->status.id, text_format("Node %d is no longer a member of the cluster.", state->status.id),
			"SELECT mtm.node_forget(cluster_id) FROM mtm.status() turns it into a standalone server and keeps its data; "
			"then advance its sequences with setval() as described in docs/uninstall.md, or they will return duplicates", NULL);
	if (strcmp(state->status.state, "disabled") == 0)
	{
		note_disabled(&p);
		return p.table;
	}
	for (int i = 0; i < state->n; i++)
		note_member(&p, &state->member[i]);
	if (strcmp(state->status.state, "isolated") == 0 && !cluster_dropped(state))
		add(&p, 0, "Writes are not possible until a majority of the nodes is available.",
			NULL, text_format("mtm cluster force-quorum%s", p.target));
	if (further != NULL)
		add(&p, 0, text_single_blanks(further), NULL, NULL);
	return p.table;
}
