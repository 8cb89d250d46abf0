/*-------------------------------------------------------------------------
 *
 * node_status.c
 *		The state of the cluster as one node sees it.
 *
 *-------------------------------------------------------------------------
 */
#include "node_status.h"

#include <stdlib.h>
#include <string.h>

#include "../base/text.h"
#include "connection.h"

/* "{1,3}" -> bits 1 and 3 */
static uint32_t
parse_ids(const char *array)
{
	uint32_t	set = 0;

	for (const char *p = array; *p != '\0';)
	{
		char	   *end;
		long		id = strtol(p, &end, 10);

		if (end == p)
			p++;
		else
		{
			if (id >= 1 && id <= MAX_NODE_ID)
				set |= (uint32_t) 1 << id;
			p = end;
		}
	}
	return set;
}

/* A column by its name, in the only row; NULL: null or no such column */
static const char *
column(const PGresult *result, const char *name)
{
	int			c = PQfnumber(result, name);

	if (c < 0 || PQgetisnull(result, 0, c))
		return NULL;
	return text_copy(PQgetvalue(result, 0, c));
}

static enum mtm_exit
status_read(PGconn *conn, const char *query, const char *extension, int timeout_ms,
			struct node_status *status, const char **error)
{
	PGresult   *result = connection_query(conn, query, 0, NULL, timeout_ms);
	const char *text;
	enum mtm_exit rc = MTM_EXIT_OK;

	memset(status, 0, sizeof(*status));
	if (PQresultStatus(result) != PGRES_TUPLES_OK)
	{
		const char *sqlstate = PQresultErrorField(result, PG_DIAG_SQLSTATE);

		*error = result_error(result, conn);
		rc = MTM_EXIT_INTERNAL;
		if (PQstatus(conn) != CONNECTION_OK)
			rc = MTM_EXIT_CONNECT;
		else if (sqlstate == NULL)
			rc = MTM_EXIT_TIMEOUT;
		else if (strcmp(sqlstate, "3F000") == 0 || strcmp(sqlstate, "42883") == 0)
		{
			/* no such schema, or not our function in it */
			*error = text_format("the database \"%s\" has no extension %s", PQdb(conn), extension);
			rc = MTM_EXIT_CONFIG;
		}
	}
	else if (PQntuples(result) == 1)
	{
		status->id = (text = column(result, "my_node_id")) ? atoi(text) : 0;
		status->state = (text = column(result, "status")) ? text : "unknown";
		status->message = column(result, "status_text");
		status->is_copy = status->id == 0 && column(result, "cluster_id") != NULL;
		status->connected = (text = column(result, "connected")) ? parse_ids(text) : 0;
		status->online = (text = column(result, "gen_members_online")) ? parse_ids(text) : 0;
		status->configured = (text = column(result, "gen_configured")) ? parse_ids(text) : 0;
		status->joining = (text = column(result, "joining")) ? parse_ids(text) : 0;
		status->online &= ~status->joining;
		status->configured &= ~status->joining;
		status->eventual = (text = column(result, "mode")) != NULL && strcmp(text, "eventual") == 0;
	}
	PQclear(result);
	return rc;
}

enum mtm_exit
node_status_read(PGconn *conn, int timeout_ms, struct node_status *status, const char **error)
{
	static const char query[] =
		"SELECT *, pg_catalog.current_setting('multimaster.mode', true) AS mode,"
		" ARRAY(SELECT id FROM mtm.nodes() WHERE kind = 'learner') AS joining FROM mtm.status()";
	enum mtm_exit rc = status_read(conn, query, "multimaster", timeout_ms, status, error);

	status->unstarted = rc == MTM_EXIT_OK && status->state != NULL && strcmp(status->state, "recovery") == 0 &&
		(status->configured | status->joining) == 0;
	return rc;
}

enum mtm_exit
referee_status_read(PGconn *conn, int timeout_ms, struct node_status *status, const char **error)
{
	return status_read(conn, "SELECT node_id AS my_node_id, status, status_text, connected FROM referee.status()",
					   "referee", timeout_ms, status, error);
}

int
majority_of(int n)
{
	return n / 2 + 1;
}

int
count_nodes(uint32_t set)
{
	return __builtin_popcount(set);
}

enum mtm_exit
health_exit(int online, int configured, bool eventual)
{
	if (online < majority_of(configured) && !eventual)
		return MTM_EXIT_NO_QUORUM;
	return online < configured ? MTM_EXIT_DEGRADED : MTM_EXIT_OK;
}

const char *
health_word(enum mtm_exit rc)
{
	switch (rc)
	{
		case MTM_EXIT_OK:
			return "ok";
		case MTM_EXIT_DEGRADED:
		case MTM_EXIT_DIFFERENT:
			return "degraded";
		case MTM_EXIT_NO_QUORUM:
			return "no_quorum";
		default:
			return "unknown";
	}
}

const char *
health_sentence(int online, int configured, int tolerated, bool eventual, bool differs, const char *concern)
{
	int			spare = online - majority_of(configured);
	const char *count = text_format("%d of %d nodes %s online", online, configured,
									online == 1 ? "is" : "are");

	if (!eventual && spare > 0 && tolerated <= 0)
		return text_format("%s, but not all are connected to each other: a single failure can stop all writes.", count);
	if (differs && (eventual || spare >= 0))
		return text_format("%s, but there are unresolved differences between the nodes.", count);
	if (concern != NULL && (eventual || spare >= 0))
		return text_format("%s, but %s.", count, concern);
	if (configured == 1 && online == 1)
		return "The only node is online. Use \"mtm node add\" to add another.";
	if (eventual)
		return text_format("%s: each accepts writes independently and replicates them asynchronously.", count);
	if (spare < 0)
		return text_format("%s: there is no majority, and the cluster accepts no writes.", count);
	if (spare == 0)
		return text_format("%s: the cluster works, but will stop accepting writes if one more fails.", count);
	return text_format("%s: the cluster works and can tolerate %d node failure%s.", count, tolerated,
					   tolerated == 1 ? "" : "s");
}
