/*-------------------------------------------------------------------------
 *
 * resume.c
 *		mtm node resume, and returning quarantined nodes to service.
 *
 *-------------------------------------------------------------------------
 */
#include <stdlib.h>
#include <string.h>

#include "../base/clock.h"
#include "../base/process.h"
#include "../server/connection.h"
#include "run.h"
#include "verify.h"

#define POLL_MS		100

static uint32_t
quarantined_nodes(const struct verify *v)
{
	const char *nodes = connection_value(v->conn, "SELECT bit_or(1 << id) FROM mtm.divergence() WHERE quarantined",
										 0, v->timeout_ms);

	return nodes != NULL ? (uint32_t) atoi(nodes) : 0;
}

/* A position of NULL skips the check that the node has met no difference since */
static enum mtm_exit
return_to_service(const struct verify *v, int node, const char *position)
{
	PGconn	   *conn = verify_connect(v, node);
	enum mtm_exit rc = MTM_EXIT_OK;
	PGresult   *result;

	if (conn == NULL)
		return fail(MTM_EXIT_CONNECT, "could not connect to node %d to return it to service", node);
	result = query_patiently(v, conn, text_format("SELECT mtm.return_to_service(%s)", position != NULL ? position : "NULL"));
	if (PQresultStatus(result) != PGRES_TUPLES_OK)
		rc = verify_failed(conn, result, text_format("could not return node %d to service", node));
	else
	{
		if (PQgetvalue(result, 0, 0)[0] == 't')
			progress("node %d is no longer quarantined", node);
		else
		{
			rc = fail(MTM_EXIT_DEGRADED, "node %d stays quarantined because it met another difference during the comparison", node);
			hint("Compare again: mtm node resume %d%s", node, target_words(v->inv));
		}
		PQclear(result);
	}
	PQfinish(conn);
	return rc;
}

const char *
quarantine_position(const struct verify *v)
{
	return connection_value(v->conn, "SELECT commit_index FROM mtm.status()", 0, v->timeout_ms);
}

bool
quarantine_end(const struct verify *v, const char *position)
{
	uint32_t	nodes = quarantined_nodes(v);
	bool		ok = true;

	for (int node = 1; node <= MAX_NODE_ID; node++)
	{
		if (!(nodes & 1u << node))
			continue;
		if (!v->all_databases && v->databases.others.n > 0)
			hint("Node %d stays quarantined until all databases are compared: mtm cluster verify --all-databases%s",
				 node, target_words(v->inv));
		else if (return_to_service(v, node, position) != MTM_EXIT_OK)
			ok = false;
	}
	return ok;
}

static enum mtm_exit
wait_until_online(const struct verify *v)
{
	int64_t		deadline = clock_ms() + v->timeout_ms;
	struct node_status status;
	enum mtm_exit rc;

	while ((rc = read_status(v->conn, v->timeout_ms, &status)) == MTM_EXIT_OK && strcmp(status.state, "online") != 0)
	{
		if (process_interrupted || clock_ms() >= deadline)
		{
			rc = fail(MTM_EXIT_TIMEOUT, "node %d is not online yet; its state is \"%s\"", v->my_id, status.state);
			hint("To follow its progress, run: mtm status --watch%s", target_words(v->inv));
			return rc;
		}
		sleep_ms(POLL_MS);
	}
	if (rc == MTM_EXIT_OK)
		printf("Node %d is online.\n", v->my_id);
	return rc;
}

/* Entries that need review do not keep the node out of service, but they decide the exit code */
static enum mtm_exit
leave_quarantine(struct verify *v)
{
	enum mtm_exit rc;
	bool		same = false;

	progress("node %d applies transactions, but refuses clients until it is found equal to the others", v->my_id);
	if ((rc = verify_run(v)) == MTM_EXIT_OK)
	{
		same = verify_total(v, NULL, NULL).verdict == VERDICT_SAME;
		verify_review(v, true, NULL);
		rc = verify_print(v);
	}
	if (same)
	{
		enum mtm_exit online = quarantined_nodes(v) & 1u << v->my_id ? MTM_EXIT_DEGRADED : wait_until_online(v);

		return online != MTM_EXIT_OK ? online : rc;
	}
	hint("Node %d stays quarantined. When the problems above are resolved, run: mtm node resume %d%s",
		 v->my_id, v->my_id, target_words(v->inv));
	return rc;
}

static enum mtm_exit
resume(struct verify *v)
{
	PGresult   *result = query_patiently(v, v->conn, text_format("SELECT outcome, detail FROM mtm.resume_node(%s)",
																 option_given(v->inv, OPT_RETRY_ONLY) ? "true" : "false"));
	enum mtm_exit rc = MTM_EXIT_OK;
	enum mtm_exit reviewed;
	const char *outcome;

	if (PQresultStatus(result) != PGRES_TUPLES_OK)
		return verify_failed(v->conn, result, text_format("could not resume node %d", v->my_id));
	progress("node %d: %s", v->my_id, printable(PQgetvalue(result, 0, PQgetisnull(result, 0, 1) ? 0 : 1)));
	outcome = text_copy(PQgetvalue(result, 0, 0));
	PQclear(result);

	if (strcmp(outcome, "quarantined") == 0)
	{
		if (!option_overrides(v->inv, OPT_SKIP_COMPARISON))
			return leave_quarantine(v);
		rc = return_to_service(v, v->my_id, NULL);
	}
	if (strcmp(outcome, "skipped") == 0)
	{
		rc = fail(MTM_EXIT_DIFFERENT, "node %d is merging again, but lacks the changes that it skipped", v->my_id);
		hint("Remove the cause, and run \"mtm cluster repair\" before you acknowledge them.");
	}
	else if (rc != MTM_EXIT_OK || (rc = wait_until_online(v)) != MTM_EXIT_OK)
		return rc;

	/* what a quarantined node forces is recorded as acknowledged */
	verify_review(v, true, NULL);
	reviewed = verify_print_review(v);
	return rc != MTM_EXIT_OK ? rc : reviewed;
}

/* From now on the named node coordinates, since it knows its own state without delay */
static enum mtm_exit
move_to_node(struct verify *v, const char *word)
{
	PGconn	   *conn;
	int			node;

	if (!text_to_int(word, 1, MAX_NODE_ID, &node) || (node != v->my_id && !((v->nodes | v->joining) & 1u << node)))
	{
		fail(MTM_EXIT_USAGE, "the cluster has no node \"%s\"", printable(word));
		hint("Its data nodes are %s.", node_list(v->nodes | v->joining));
		return MTM_EXIT_USAGE;
	}
	if (node == v->my_id)
		return MTM_EXIT_OK;
	if ((conn = verify_connect(v, node)) == NULL)
	{
		fail(MTM_EXIT_CONNECT, "could not connect to node %d", node);
		hint("Start its server if it is down. Otherwise connect to that node with -d.");
		return MTM_EXIT_CONNECT;
	}
	PQfinish(v->conn);
	v->conn = conn;
	v->my_id = node;
	return MTM_EXIT_OK;
}

enum mtm_exit
run_node_resume(const struct invocation *inv)
{
	struct verify v;
	enum mtm_exit rc = verify_open(inv, SCOPE_ALL, &v);

	if (rc != MTM_EXIT_OK)
		return rc;
	process_catch_signals();
	if ((rc = move_to_node(&v, inv->argument[0])) == MTM_EXIT_OK)
		rc = resume(&v);
	verify_close(&v);
	return rc;
}
