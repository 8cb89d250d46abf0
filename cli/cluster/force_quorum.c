/*-------------------------------------------------------------------------
 *
 * force_quorum.c
 *		mtm cluster force-quorum: lets the surviving nodes continue without a majority.
 *
 * The checks and the actual work are done on the server, by mtm.force_quorum().  This file shows the
 * state of the members, explains what may be lost, and asks for confirmation.
 *
 */
#include <stdio.h>
#include <string.h>

#include "../base/confirm.h"
#include "../base/message.h"
#include "../base/table.h"
#include "../base/text.h"
#include "../server/cluster_view.h"
#include "../server/connection.h"
#include "../server/release.h"
#include "../status/unreplicated.h"
#include "run.h"

#define UNDEFINED_FUNCTION	"42883"
#define LOOK_TIMEOUT_MS	(5 * 60 * 1000)
#define DO_TIMEOUT_MS	(24 * 3600 * 1000)	/* the server has its own timeouts */

static void
pass_on(void *arg, const PGresult *result)
{
	const char *message = PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY);
	const char *advice = PQresultErrorField(result, PG_DIAG_MESSAGE_HINT);

	(void) arg;
	if (message != NULL)
		warning("%s", message);
	if (advice != NULL)
		hint("%s", advice);
}

/*
 * Probes the members and prints the results.  Sets *lost to a comma-separated list of the IDs that would
 * be removed, and *unclear to the ID of one of them that might still be running, or to "".
 */
static enum mtm_exit
print_members(PGconn *conn, const char **lost, const char **unclear)
{
	static const char *const columns[] = {"node", "finding", "detail"};
	struct table *t = table_new(3, columns);
	PGresult   *result = connection_query(conn, "SELECT id, finding, detail FROM mtm.find_survivors() ORDER BY id", 0, NULL,
										  LOOK_TIMEOUT_MS);
	enum mtm_exit rc = MTM_EXIT_OK;

	*lost = *unclear = "";
	if (PQresultStatus(result) != PGRES_TUPLES_OK)
		rc = fail(PQresultErrorField(result, PG_DIAG_SQLSTATE) != NULL ? MTM_EXIT_REFUSED : MTM_EXIT_CONNECT,
				  "nothing was done: %s", result_error(result, conn));
	if (PQresultErrorField(result, PG_DIAG_SQLSTATE) != NULL &&
		strcmp(PQresultErrorField(result, PG_DIAG_SQLSTATE), UNDEFINED_FUNCTION) == 0)
		hint("The database has the SQL objects of release 1.1 or earlier, which cannot be updated without a "
			 "majority. Run SELECT mtm.node_forget(cluster_id) FROM mtm.status() to turn the survivor into a "
			 "standalone server with its data. Advance its sequences with setval() as described in "
			 "docs/uninstall.md, or they will return duplicates. Then create a new cluster from it.");
	for (int r = 0; rc == MTM_EXIT_OK && r < PQntuples(result); r++)
	{
		const char *id = text_copy(PQgetvalue(result, r, 0));
		const char *finding = text_copy(PQgetvalue(result, r, 1));
		struct cell *row = table_row(t);

		row[0] = cell_raw(id);
		row[1] = cell_text(finding);
		row[2] = cell_text(text_copy(PQgetvalue(result, r, 2)));
		if (strcmp(finding, "gone") == 0 || strcmp(finding, "may live") == 0)
			*lost = text_format("%s%s%s", *lost, **lost ? ", " : "", id);
		if (strcmp(finding, "may live") == 0)
			*unclear = id;
	}
	PQclear(result);
	if (rc == MTM_EXIT_OK)
		table_print(stdout, t, TABLE_ALIGNED);
	fflush(stdout);
	return rc;
}

static enum mtm_exit
force(const struct invocation *inv, PGconn *conn, int timeout_ms)
{
	const char *forced = option_overrides(inv, OPT_ASSUME_DOWN) ? "true" : "false";
	const char *lost;
	const char *unclear;
	PGresult   *result;
	enum mtm_exit rc = print_members(conn, &lost, &unclear);

	if (rc != MTM_EXIT_OK)
		return rc;
	if (unclear[0] != '\0' && !option_overrides(inv, OPT_ASSUME_DOWN))
	{
		fail(MTM_EXIT_REFUSED, "nothing was done: member %s might still be running", unclear);
		hint("It could form a majority with other unreachable members (split brain). Make sure that its server is "
			 "shut down and never starts again, then use --assume-down.");
		return MTM_EXIT_REFUSED;
	}
	warning("these members will be removed permanently: %s", lost);
	hint("Transactions that exist only on those members will be lost: the most recent commits, and any they "
		 "acknowledged after losing contact with the survivors.\n"
		 "Never restart those servers with their old data. If one of them can be recovered, wait for it instead, and "
		 "nothing will be lost.");
	hint("Their local databases were never replicated: the survivors have no copy of them.");
	unreplicated_warn(conn, "this node", NULL, "They do not hold what was written to databases of the same name on other nodes.");
	rc = confirm(inv, "Remove these members permanently?");
	if (rc != MTM_EXIT_OK)
		return rc;

	progress("rewriting the Raft log, which temporarily doubles its disk usage");
	PQsetNoticeReceiver(conn, pass_on, NULL);
	result = connection_query(conn, "SELECT mtm.force_quorum($1::bool)", 1, &forced, DO_TIMEOUT_MS);
	if (PQresultStatus(result) == PGRES_TUPLES_OK)
	{
		const struct release_check release = release_check(conn, timeout_ms);

		progress("the survivors now form cluster %s%s", PQgetvalue(result, 0, 0),
				 release.verdict == RELEASE_SUPPORTED ? " and accept writes" : "");
		if (release.verdict != RELEASE_SUPPORTED)
		{
			warning("%s", release.text);
			hint("%s", release.remedy);
		}
		hint("Replace the lost nodes with \"mtm node rebuild\" on their machines, or with \"mtm node add\". "
			 "Under \"mtm node run\", start them with empty volumes.");
	}
	else if (PQresultErrorField(result, PG_DIAG_SQLSTATE) != NULL)
		rc = fail(MTM_EXIT_REFUSED, "could not force a quorum: %s", result_error(result, conn));
	else
	{
		rc = fail(MTM_EXIT_TIMEOUT, "it is unknown whether the quorum was forced: %s", result_error(result, conn));
		hint("Use \"mtm status\" to check the outcome.");
	}
	PQclear(result);
	return rc;
}

enum mtm_exit
run_cluster_force_quorum(const struct invocation *inv)
{
	struct node_status status;
	enum mtm_exit rc;
	int			timeout_ms;
	PGconn	   *conn = connect_node(inv, &timeout_ms, &status, &rc);

	if (conn == NULL)
		return rc;
	rc = force(inv, conn, timeout_ms);
	PQfinish(conn);
	return rc;
}
