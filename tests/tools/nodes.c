/*-------------------------------------------------------------------------
 *
 * nodes.c
 *		Waits until all nodes hold the same.
 *
 * A plain server (--plain: one stock server, as a control) always does.
 *
 *-------------------------------------------------------------------------
 */
#include "load.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define APPLIED_INDEX	"SELECT mtm.applied_index()"
#define STATUS			"SELECT status FROM mtm.status()"
#define MAX_READS		20

PGresult *
node_query(PGconn *conn, const char *sql, bool must_work)
{
	PGresult   *result = PQexec(conn, sql);

	if (PQresultStatus(result) == PGRES_TUPLES_OK || PQresultStatus(result) == PGRES_COMMAND_OK)
		return result;
	if (must_work)
		die("mtmload: %.200s: %s", sql, PQerrorMessage(conn));
	PQclear(result);
	return NULL;
}

int64_t
node_number(PGconn *conn, const char *sql)
{
	PGresult   *result = node_query(conn, sql, true);
	int64_t		number;

	if (PQntuples(result) != 1)
		die("mtmload: %.200s: not one row", sql);
	number = strtoll(PQgetvalue(result, 0, 0), NULL, 10);
	PQclear(result);
	return number;
}

void
nodes_close(PGconn **conns, int node_count)
{
	for (int n = 0; n < node_count; n++)
		PQfinish(conns[n]);
	free(conns);
}

/* The node's applied index, or -1 and why not */
static int64_t
get_index(const struct node *node, PGconn **conn, char *why, size_t why_size)
{
	const char *names[] = {"dbname", "application_name", "connect_timeout", NULL};
	/* not the name of its clients, whom faults are aimed at */
	const char *values[] = {node->conninfo, "mtmload check", "5", NULL};
	PGresult   *result;
	int64_t		applied = -1;

	if (*conn == NULL || PQstatus(*conn) != CONNECTION_OK)
	{
		PQfinish(*conn);
		*conn = PQconnectdbParams(names, values, 1);

		/* A strong read would take a read lease, and that log entry would move the index again */
		if (!node->is_plain)
			PQclear(PQexec(*conn, "SET multimaster.read_consistency = local"));
	}
	result = PQexec(*conn, node->is_plain ? "SELECT 'online'" : STATUS);
	if (PQresultStatus(result) != PGRES_TUPLES_OK)
		snprintf(why, why_size, "node %d: %s", node->number, PQerrorMessage(*conn));
	else if (strcmp(PQgetvalue(result, 0, 0), "online") != 0)
		snprintf(why, why_size, "node %d is %s", node->number, PQgetvalue(result, 0, 0));
	else
	{
		PQclear(result);
		result = PQexec(*conn, node->is_plain ? "SELECT 0" : APPLIED_INDEX);
		if (PQresultStatus(result) == PGRES_TUPLES_OK)
			applied = strtoll(PQgetvalue(result, 0, 0), NULL, 10);
		else
			snprintf(why, why_size, "node %d: %s", node->number, PQerrorMessage(*conn));
	}
	PQclear(result);
	return applied;
}

/*
 * With everything: until nothing moves any more.  Otherwise: until every node
 * has what any had when this began, whatever others do meanwhile.
 */
static PGconn **
wait_for_nodes(const struct node *nodes, int node_count, double seconds, bool everything)
{
	int64_t		deadline_ns = now_ns() + (int64_t) (seconds * 1e9);
	struct timespec pause = {.tv_nsec = 50000000};
	PGconn	  **conns = xcalloc((size_t) node_count, sizeof *conns);
	char		why[1000] = "";
	int64_t		previous = -1;
	int64_t		goal = -1;

	/* Twice in a row the same everywhere: nothing is under way any more */
	for (;;)
	{
		int64_t		lowest = INT64_MAX;
		int64_t		highest = -1;

		for (int n = 0; n < node_count; n++)
		{
			int64_t		applied = get_index(&nodes[n], &conns[n], why, sizeof why);

			lowest = applied < lowest ? applied : lowest;
			highest = applied > highest ? applied : highest;
		}
		if (lowest >= 0 && lowest == highest && previous == highest)
			return conns;
		if (!everything && goal >= 0 && lowest >= goal)
			return conns;
		if (goal < 0 && lowest >= 0)
			goal = highest;
		if (lowest >= 0)
			snprintf(why, sizeof why, "applied indexes from %" PRId64 " to %" PRId64, lowest,
					 highest);
		previous = lowest == highest ? highest : -1;
		if (now_ns() > deadline_ns)
			break;
		nanosleep(&pause, NULL);
	}
	fprintf(stderr, "mtmload: the nodes did not settle in %.0f s: %s\n", seconds, why);
	nodes_close(conns, node_count);
	return NULL;
}

PGconn **
nodes_settle(const struct node *nodes, int node_count, double seconds)
{
	return wait_for_nodes(nodes, node_count, seconds, true);
}

PGconn **
nodes_catch_up(const struct node *nodes, int node_count, double seconds)
{
	return wait_for_nodes(nodes, node_count, seconds, false);
}

static int64_t
common_index(const struct node *nodes, PGconn **conns, int node_count)
{
	int64_t		first = 0;

	for (int n = 0; n < node_count; n++)
	{
		int64_t		applied = nodes[n].is_plain ? 0 : node_number(conns[n], APPLIED_INDEX);

		if (n == 0)
			first = applied;
		else if (applied != first)
			return -1;
	}
	return first;
}

bool
nodes_read_settled(const struct node *nodes, int node_count, double settle_seconds,
				   void (*read) (void *state, PGconn *conn, int node), void *state)
{
	for (int i = 0; i < MAX_READS; i++)
	{
		PGconn	  **conns = nodes_settle(nodes, node_count, settle_seconds);
		int64_t		before;
		int64_t		after;

		if (conns == NULL)
			return false;
		before = common_index(nodes, conns, node_count);
		for (int n = 0; n < node_count; n++)
			read(state, conns[n], n);
		after = common_index(nodes, conns, node_count);
		nodes_close(conns, node_count);
		if (before >= 0 && before == after)
			return true;
	}
	fprintf(stderr, "mtmload: the nodes never were at one applied index for as long as a look at them takes\n");
	return false;
}
