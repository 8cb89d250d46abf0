/*-------------------------------------------------------------------------
 *
 * review.c
 *		Finds the problems that remain when the nodes are equal.
 *
 * A forced or skipped change can leave all nodes with the same wrong rows, and ignores
 * foreign keys.  No comparison can see that, but each node has it in mtm.differences.
 *
 *-------------------------------------------------------------------------
 */
#include <stdlib.h>

#include "../base/process.h"
#include "../server/connection.h"
#include "verify.h"

/* All tables are checked if the entries do not tell which were changed, or one has been renamed */
static PGresult *
find_orphans(const struct verify *v, PGconn *conn, int node, bool all_entries, const char *more_tables)
{
	return query_patiently(v, conn,
						   text_format("SELECT relation, constraint_name, detail FROM mtm.check_foreign_keys(%s::regclass[] ||"
									   " (SELECT CASE WHEN bool_or(NOT acknowledged AND (kind = 'overflow' OR r IS NULL))"
									   "  THEN ARRAY(SELECT relid::regclass FROM mtm.verify_relations())"
									   "  ELSE array_agg(DISTINCT r) FILTER (WHERE r IS NOT NULL) END"
									   "  FROM mtm.differences, to_regclass(relation) r WHERE node = %d%s), %d)",
									   more_tables != NULL ? more_tables : "NULL", node,
									   all_entries ? "" : " AND NOT acknowledged", v->max_rows));
}

static const char *
failure(const PGresult *result, PGconn *conn)
{
	return process_interrupted ? "interrupted" : conn == NULL ? "could not connect" : result_error(result, conn);
}

static void
add_failure(struct verify *v, const char *kind, const char *name, int node, const char *reason)
{
	verify_add(v, (struct finding) {.kind = kind,.name = name,.verdict = VERDICT_NOT_COMPARED,
			   .detail = text_format("node %d: %s", node, reason)});
}

/* Without a connection, we rely on what the node has told the coordinator.  Returns whether there are entries. */
static bool
review_entries(struct verify *v, PGconn *conn, int node)
{
	PGconn	   *asked = conn != NULL ? conn : v->conn;
	PGresult   *result = query_patiently(v, asked, conn != NULL ?
										 text_format("SELECT coalesce(relation, 'the database'), count(*), string_agg(DISTINCT kind, ', ')"
													 " FROM mtm.differences WHERE node = %d AND NOT acknowledged GROUP BY 1 ORDER BY 1", node) :
										 text_format("SELECT 'the database', unacknowledged, 'could not connect for details'"
													 " FROM mtm.divergence() WHERE id = %d AND unacknowledged > 0", node));
	int			n = PQntuples(result);

	if (PQresultStatus(result) != PGRES_TUPLES_OK)
		add_failure(v, "unacknowledged", "mtm.differences", node, failure(result, asked));
	for (int row = 0; row < n; row++)
	{
		const char *count = PQgetvalue(result, row, 1);

		verify_add(v, (struct finding) {.kind = "unacknowledged",.name = text_copy(PQgetvalue(result, row, 0)),
				   .verdict = VERDICT_NEEDS_REVIEW,.nodes = 1u << node,
				   .detail = text_format("node %d has %s unacknowledged %s in mtm.differences (%s)", node, count,
										 atoll(count) == 1 ? "entry" : "entries", PQgetvalue(result, row, 2))});
	}
	PQclear(result);
	return n > 0;
}

static void
review_foreign_keys(struct verify *v, PGconn *conn, int node, bool all_entries, const char *more_tables)
{
	PGresult   *result = conn != NULL ? find_orphans(v, conn, node, all_entries, more_tables) : NULL;

	if (PQresultStatus(result) != PGRES_TUPLES_OK)
		add_failure(v, "foreign key", "foreign keys", node, failure(result, conn));
	for (int row = 0; row < PQntuples(result); row++)
		verify_add(v, (struct finding) {.kind = "foreign key",.name = text_copy(PQgetvalue(result, row, 0)),
				   .verdict = VERDICT_NEEDS_REVIEW,.nodes = 1u << node,.property = text_copy(PQgetvalue(result, row, 1)),
				   .detail = text_format("foreign key \"%s\" is violated on node %d: %s", PQgetvalue(result, row, 1), node,
										 PQgetvalue(result, row, 2))});
	PQclear(result);
}

struct review
{
	uint32_t	nodes;
	bool		all_entries;
	const char *more_tables;
};

static void
review_database(struct verify *v, void *arg)
{
	const struct review *r = arg;

	for (int node = 1; node <= MAX_NODE_ID; node++)
	{
		PGconn	   *conn;

		if (!(r->nodes & 1u << node) || process_interrupted)
			continue;
		conn = node == v->my_id ? v->conn : verify_connect(v, node);
		if (review_entries(v, conn, node) || r->more_tables != NULL || (r->all_entries && conn != NULL))
			review_foreign_keys(v, conn, node, r->all_entries, r->more_tables);
		if (conn != v->conn)
			PQfinish(conn);
	}
}

void
verify_review(struct verify *v, bool all_entries, const char *more_tables)
{
	/* a node that could not be compared has been reported, and is not waited for again */
	struct review r = {v->nfindings > 0 ? verify_total(v, NULL, NULL).nodes : v->nodes, all_entries, more_tables};

	if (!process_interrupted)
		verify_each_database(v, review_database, &r);
	if (process_interrupted && verify_total(v, NULL, NULL).verdict == VERDICT_SAME)
		add_failure(v, "unacknowledged", "mtm.differences", v->my_id, "interrupted");
}

/* The entries are all that keeps the orphans in view, here and in "mtm status" */
static bool
acknowledge_node(const struct verify *v, int node)
{
	PGconn	   *conn = verify_connect(v, node);
	PGresult   *result = NULL;
	bool		ok;

	if (conn != NULL)
		result = find_orphans(v, conn, node, false, NULL);
	if (PQntuples(result) > 0)
		warning("the entries of node %d are not acknowledged because foreign keys of their tables are violated", node);
	else if (PQresultStatus(result) == PGRES_TUPLES_OK)
	{
		PQclear(result);
		result = query_patiently(v, conn, "SELECT mtm.acknowledge_differences()");
		if (PQntuples(result) == 1 && atoll(PQgetvalue(result, 0, 0)) > 0)
			progress("node %d: acknowledged %s of the entries in mtm.differences", node, PQgetvalue(result, 0, 0));
	}
	ok = PQresultStatus(result) == PGRES_TUPLES_OK;
	if (!ok)
		warning("could not acknowledge the differences recorded on node %d: %s", node, printable(failure(result, conn)));
	PQclear(result);
	PQfinish(conn);
	return ok;
}

static void
acknowledge_database(struct verify *v, void *arg)
{
	bool	   *ok = arg;

	/* this waits until the nodes have applied the user's corrections; a failure shows later */
	PQclear(query_patiently(v, v->conn, "SELECT FROM mtm.verify_tables('{}')"));
	for (int node = 1; node <= MAX_NODE_ID; node++)
	{
		if (v->nodes & 1u << node)
			*ok &= acknowledge_node(v, node);
	}
}

bool
verify_acknowledge(struct verify *v)
{
	bool		ok = true;

	verify_each_database(v, acknowledge_database, &ok);
	return ok && v->nfindings == 0;
}
