/*-------------------------------------------------------------------------
 *
 * cluster.c
 *		mtm nodes, mtm node drop.
 *
 *-------------------------------------------------------------------------
 */
#include "../base/command.h"

#include <limits.h>
#include <string.h>

#include "../base/text.h"
#include "../server/cluster_view.h"
#include "../server/connection.h"
#include "../server/failover_slots.h"
#include "../server/node_status.h"
#include "../server/result_table.h"
#include "../server/standard.h"
#include "../status/unreplicated.h"
#include "run.h"

#define MEMBER_ANSWER_MS 5000
#define DROP_TIMEOUT_S 90

/* mtm.nodes() as a table; NULL: an error was printed */
static struct table *
read_nodes(PGconn *conn, int timeout_ms, enum mtm_exit *rc)
{
	PGresult   *result = connection_query(conn, "SELECT * FROM mtm.nodes() ORDER BY 1", 0, NULL, timeout_ms);
	struct table *t = NULL;

	if (PQresultStatus(result) == PGRES_TUPLES_OK)
		t = result_table(result);
	else
		*rc = fail(MTM_EXIT_INTERNAL, "mtm.nodes() failed: %s", result_error(result, conn));
	PQclear(result);
	return t;
}

enum mtm_exit
run_nodes(const struct invocation *inv)
{
	struct node_status status;
	struct table *t;
	enum mtm_exit rc;
	int			timeout_ms;
	PGconn	   *conn = connect_node(inv, &timeout_ms, &status, &rc);

	if (conn == NULL)
		return rc;
	unreplicated_warn(conn, text_format("node %d", status.id), NULL, "\"mtm status\" lists the unreplicated "
					  "databases of every node.");
	t = read_nodes(conn, timeout_ms, &rc);
	if (t != NULL)
		table_print(stdout, t, table_format_of(inv));
	PQfinish(conn);
	return rc;
}

/* The server of a dropped node is usually deleted next */
static void
warn_before_drop(PGconn *conn, int id)
{
	const char *connected = connection_value(conn, text_format("SELECT connected FROM mtm.nodes() WHERE id = %d AND kind <> 'referee'", id),
											 0, MEMBER_ANSWER_MS);
	PGconn	   *node = connected != NULL && connected[0] == 't' ? cluster_connect_member(conn, id, MEMBER_ANSWER_MS) : NULL;

	if (node != NULL)
		unreplicated_warn(node, text_format("node %d", id), NULL, "Dump them before you delete that server.");
	else if (connected != NULL)
		progress("could not ask node %d whether it has databases that are not replicated", id);
	PQfinish(node);
}

/* A node that is not online may be lost, and must remain removable.  Scripts for other clusters expect no refusal. */
static bool
drop_keeps_slots(PGconn *conn, int id)
{
	const char *online = text_format("SELECT 1 FROM mtm.nodes() WHERE id = %d AND state = 'online'", id);

	return !cluster_is_standard(conn) || connection_value(conn, online, 0, MEMBER_ANSWER_MS) == NULL || failover_slots_remain(conn, id);
}

enum mtm_exit
run_node_drop(const struct invocation *inv)
{
	const char *node = inv->argument[0];
	struct node_status status;
	enum mtm_exit rc;
	int			timeout_ms;
	int			id;
	PGresult   *result;
	PGconn	   *conn;

	if (!text_to_int(node, 0, INT_MAX, &id))
		return fail(MTM_EXIT_USAGE, "\"%s\" is not a valid node ID", node);
	conn = connect_node(inv, &timeout_ms, &status, &rc);
	if (conn == NULL)
		return rc;
	if (!drop_keeps_slots(conn, id))
	{
		PQfinish(conn);
		return MTM_EXIT_REFUSED;
	}
	warn_before_drop(conn, id);
	/* the server has deadlines of its own */
	result = connection_query(conn, "SELECT mtm.drop_node($1::int)", 1, &node,
							  option_given(inv, OPT_TIMEOUT) ? timeout_ms : DROP_TIMEOUT_S * 1000);
	if (PQresultStatus(result) == PGRES_TUPLES_OK)
		progress("node %s was removed from the cluster", node);
	else if (PQresultErrorField(result, PG_DIAG_SQLSTATE) != NULL)
		rc = fail(MTM_EXIT_REFUSED, "could not drop node %s: %s", node, result_error(result, conn));
	else
		rc = fail(MTM_EXIT_TIMEOUT, "it is unknown whether node %s was dropped: %s", node, result_error(result, conn));
	PQclear(result);
	PQfinish(conn);
	return rc;
}
