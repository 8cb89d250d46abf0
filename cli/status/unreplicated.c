/*-------------------------------------------------------------------------
 *
 * unreplicated.c
 *		What each server has for itself: other databases, replication slots and its WAL archive.
 *
 * A cluster replicates one database.  The nodes tell each other nothing about the
 * rest, so each is asked directly, in SQL that every release understands.
 *
 *-------------------------------------------------------------------------
 */
#include "unreplicated.h"

#include <string.h>

#include "../base/escape.h"
#include "../base/text.h"
#include "../server/cluster_view.h"
#include "../server/connection.h"
#include "type_oids.h"

#define ANSWER_MS 2000
#define OTHER_DATABASES " FROM pg_database WHERE datname NOT IN ($1, 'template0', 'template1')"

/* The session may be in another database that has the extension too */
static const char *
replicated_database(PGconn *conn)
{
	const char *conninfo = connection_value(conn, "SELECT conninfo FROM mtm.nodes() WHERE is_self", 0, ANSWER_MS);
	const char *name = conninfo ? conninfo_option(conninfo, "dbname") : NULL;

	return name ? name : text_copy(PQdb(conn));
}

bool
unreplicated_add(struct unreplicated *u, PGconn *conn, int node)
{
	PGresult   *result = connection_query(conn, "SELECT datname" OTHER_DATABASES " ORDER BY 1", 1, &u->replicated, ANSWER_MS);
	bool		ok = PQresultStatus(result) == PGRES_TUPLES_OK;

	for (int i = 0; i < PQntuples(result); i++)
	{
		struct cell *row = table_row(u->databases);

		row[0] = cell_int(node);
		row[1] = cell_text(text_copy(PQgetvalue(result, i, 0)));
	}
	PQclear(result);
	return ok;
}

struct unreplicated
unreplicated_new(const char *replicated)
{
	static const char *const columns[] = {"node", "database"};

	return (struct unreplicated) {.replicated = replicated,.databases = table_new(2, columns),.wal = wal_consumers_new()};
}

/* Returns an error message or NULL */
static const char *
read_local_problems(PGconn *conn, struct cluster_state *state, const struct member_state *m)
{
	const char *error = NULL;
	struct problem *isolated;

	if (!problems_available(conn, ANSWER_MS))
		legacy_local_problems(&state->problems, conn, m->id, m->writes && !state->status.eventual);
	else if (m->id != state->status.id)
		error = problems_read(&state->problems, conn, ANSWER_MS, "local");

	/* Only the node that was asked may suggest force-quorum: it may well have a majority. */
	if (m->id != state->status.id && (isolated = problem_by_code(&state->problems, "isolated", m->id)) != NULL)
		isolated->if_lost = NULL;
	return error;
}

struct unreplicated
unreplicated_read(PGconn *conn, struct cluster_state *state)
{
	struct unreplicated u = unreplicated_new(replicated_database(conn));
	const char *types = strcmp(PQdb(conn), u.replicated) == 0 ? type_oids_read(conn) : NULL;

	for (struct member_state *m = state->member; m < state->member + state->n; m++)
	{
		PGconn	   *node;

		/* A disabled node of an asynchronous cluster refuses its peers, but not us. */
		if (strcmp(m->kind, "referee") == 0 || (m->id != state->status.id && !m->connected && strcmp(m->state, "disabled") != 0))
			continue;
		node = m->id == state->status.id ? conn : cluster_connect_member(conn, m->id, ANSWER_MS);
		if (node != NULL && unreplicated_add(&u, node, m->id) && read_local_problems(node, state, m) == NULL)
		{
			wal_consumers_read(&u.wal, node, m->id, &state->problems);
			consistency_read_node(&u.consistency, node, m->id);
			if (types != NULL && node != conn)
				type_oids_compare(types, node, m->id, state);
		}
		else
			problem_add_connection(&state->problems, m->id, node == NULL && connection_reached_server(),
								   text_format("Could not query node %d for its databases and local problems.", m->id));
		m->cannot_merge = problem_by_code(&state->problems, "merge_blocked", m->id) != NULL;
		if (node != conn)
			PQfinish(node);
	}
	consistency_problems(&u.consistency, &state->problems);
	return u;
}

void
unreplicated_print(FILE *out, const struct unreplicated *u)
{
	const struct cell *cells = u->databases->cells;
	int			n = u->databases->nrows;
	bool	   *printed = text_alloc((size_t) n + 1);

	fprintf(out, "\nOnly database \"%s\" is replicated.", printable(u->replicated));
	for (int i = 0; i < n; i++)
	{
		const char *name = cells[2 * i + 1].text;
		const char *more = "";

		if (printed[i])
			continue;
		for (int k = i + 1; k < n; k++)
		{
			if (strcmp(cells[2 * k + 1].text, name) != 0)
				continue;
			more = text_format("%s, %s", more, cells[2 * k].text);
			printed[k] = true;
		}
		fprintf(out, "%s \"%s\" (node%s %s%s)", i == 0 ? " Not replicated:" : ",", printable(name), more[0] ? "s" : "", cells[2 * i].text, more);
	}
	fputs(n > 0 ? ".\n" : "\n", out);
}

void
unreplicated_print_json(FILE *out, const struct unreplicated *u)
{
	fputs(",\n \"database\": ", out);
	json_string(out, u->replicated);
	fputs(",\n \"not_replicated\": ", out);
	json_rows(out, u->databases, 1);
	fputs(",\n \"wal_consumers\": ", out);
	json_rows(out, u->wal.table, 1);
}

void
unreplicated_warn(PGconn *conn, const char *who, const char *replicated, const char *consequence)
{
	const char *name = replicated ? replicated : replicated_database(conn);
	PGresult   *result = connection_query(conn, "SELECT string_agg('\"' || datname || '\"', ', ' ORDER BY datname)" OTHER_DATABASES
										  " HAVING bool_or(datname <> 'postgres')", 1, &name, ANSWER_MS);

	if (PQntuples(result) == 1)
	{
		warning("only database \"%s\" is replicated; not replicated on %s: %s", name, who, PQgetvalue(result, 0, 0));
		hint("%s", consequence);
	}
	PQclear(result);
}
