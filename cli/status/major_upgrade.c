/*-------------------------------------------------------------------------
 *
 * major_upgrade.c
 *		What "mtm status" shows during a major upgrade of PostgreSQL.
 *
 *-------------------------------------------------------------------------
 */
#include "cluster_state.h"

#include <limits.h>
#include <string.h>

#include "../base/text.h"
#include "../server/cluster_view.h"
#include "../server/connection.h"

#define ANSWER_MS 2000			/* of another node, which may hang */

static int
read_version(PGconn *conn, int timeout_ms, const char *query)
{
	const char *text = connection_value(conn, query, 0, timeout_ms);
	int			version;

	return text != NULL && text_to_int(text, 1, INT_MAX, &version) ? version : 0;
}

static bool
has_data(const struct member_state *m)
{
	return strcmp(m->kind, "referee") != 0;
}

void
major_upgrade_read(PGconn *conn, int timeout_ms, struct cluster_state *state)
{
	if (strcmp(state->status.state, "online") == 0)
		state->old_major = read_version(conn, timeout_ms, "SELECT old_version FROM mtm.major_upgrade");
	if (state->old_major != 0)
		state->new_major = read_version(conn, timeout_ms, "SELECT new_version FROM mtm.major_upgrade");
	for (int i = 0; i < state->n && state->new_major != 0; i++)
	{
		struct member_state *m = &state->member[i];

		if (!has_data(m))
			continue;
		m->major = m->id == state->status.id ? PQserverVersion(conn) / 10000 :
			read_version(conn, timeout_ms, text_format("SELECT split_part(postgresql, '.', 1) FROM mtm.releases() WHERE id = %d", m->id));
		/* asynchronous nodes do not tell each other */
		if (m->major == 0 && m->connected)
		{
			PGconn	   *node = cluster_connect_member(conn, m->id, ANSWER_MS);

			m->major = node ? read_version(node, ANSWER_MS, "SELECT current_setting('server_version_num')::int / 10000") : 0;
			PQfinish(node);
		}
	}
}

static const char *
list_nodes(const struct cluster_state *state, bool upgraded)
{
	const char *list = "";

	for (int i = 0; i < state->n; i++)
		if (has_data(&state->member[i]) && (state->member[i].major == state->new_major) == upgraded)
			list = text_format("%s%s%d", list, list[0] ? ", " : "", state->member[i].id);
	return list;
}

void
major_upgrade_describe(struct cluster_state *state)
{
	const char *upgraded = list_nodes(state, true);
	const char *remaining = list_nodes(state, false);
	const char *target = state->problems.target;
	struct problem *problem = problem_by_code(&state->problems, "major_upgrade", 0);

	if (state->new_major == 0)
		return;
	if (problem == NULL)
		problem = problem_add(&state->problems, "major_upgrade", SEVERITY_NOTICE, 0, NULL, NULL);
	problem->text = text_format("An upgrade from PostgreSQL %d to %d is in progress, so DDL is refused. Upgraded nodes: %s. Remaining: %s.",
								state->old_major, state->new_major, upgraded[0] ? upgraded : "none", remaining[0] ? remaining : "none");
	problem->remedy = remaining[0] ? text_format("on one node at a time: mtm node upgrade --dir DATADIR --pgbin DIRECTORY%s", target) :
		text_format("mtm cluster upgrade finish%s", target);
}

void
major_upgrade_print_json(FILE *out, const struct cluster_state *state)
{
	if (state->new_major != 0)
		fprintf(out, ",\n \"major_upgrade\": {\"old_version\": %d, \"new_version\": %d, \"upgraded\": [%s], \"remaining\": [%s]}",
				state->old_major, state->new_major, list_nodes(state, true), list_nodes(state, false));
}
