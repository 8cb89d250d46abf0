/*-------------------------------------------------------------------------
 *
 * switchover.c
 *		mtm switchover, mtm node drain, undrain and maintenance.
 *
 *-------------------------------------------------------------------------
 */
#include "../base/command.h"

#include <stdio.h>
#include <string.h>

#include "../base/text.h"
#include "../server/links.h"
#include "drain.h"
#include "run.h"

/* The successor that --to names, or the first that can; 0: an error was printed */
static int
choose_successor(struct drain *d, const char *to)
{
	const struct cluster_node *node;
	int			id;

	if (to == NULL)
	{
		id = drain_successor(d);
		if (id == 0)
		{
			fail(MTM_EXIT_REFUSED, "no other node is in service to take over from node %d", d->node->id);
			hint("Use \"mtm nodes\" to see the state of the other nodes.");
		}
		return id;
	}
	node = cluster_node_named(&d->view, to);
	if (node == NULL)
		return 0;
	if (node == d->node)
	{
		fail(MTM_EXIT_USAGE, "--from and --to name the same node");
		return 0;
	}
	if (strcmp(node->state, "online") != 0 || node->service == NULL || strcmp(node->service, "active") != 0)
	{
		fail(MTM_EXIT_REFUSED, "node %d is %s with service state %s: it cannot take over", node->id, node->state,
			 node->service ? node->service : "unknown");
		hint("Use \"mtm nodes\" to see the state of each node.");
		return 0;
	}
	return node->id;
}

static void
print_plan(const struct drain *d, int to, bool move)
{
	int			id = d->node->id;
	int			step = 1;

	printf("Nothing was done. The steps would be:\n\n");
	if (move)
		printf("%d. node %d takes over the leadership from node %d, and is the writer\n", step++, to, d->view.leader);
	printf("%d. node %d: draining; its health endpoint answers 404\n", step++, id);
	if (d->nhaproxies == 0)
		printf("%d. wait %.1f s for the proxies to notice\n", step++, d->check_ms / 1000.0);
	for (int i = 0; i < d->nhaproxies; i++)
		printf("%d. wait until HAProxy on %s sends it no new connections\n", step++, d->haproxies[i]);
	for (int i = 0; i < d->npgbouncers; i++)
		printf("%d. PgBouncer %s: RECONNECT, WAIT_CLOSE\n", step++, pgbouncer_name(d->pgbouncers[i]));
	printf("%d. wait until node %d has no sessions, for at most %d s in total\n", step++, id, d->timeout_s);
	printf("%d. node %d: out of service; its health endpoint answers 503\n", step, id);
}

enum mtm_exit
drain_steps(struct drain *d, int to)
{
	enum mtm_exit rc = to != 0 ? drain_move_leadership(d, to) : MTM_EXIT_OK;

	if (rc == MTM_EXIT_OK)
		rc = drain_set_service(d, "draining");
	if (rc == MTM_EXIT_OK)
		rc = drain_wait_proxies(d);
	if (rc == MTM_EXIT_OK)
		rc = drain_reconnect_pools(d);
	if (rc == MTM_EXIT_OK)
		rc = drain_refuse_clients(d);
	if (rc == MTM_EXIT_OK)
		rc = drain_wait_sessions(d);
	return rc;
}

static enum mtm_exit
out_steps(struct drain *d)
{
	enum mtm_exit rc = drain_set_service(d, "out");

	if (rc == MTM_EXIT_OK)
		rc = drain_proxies_maint(d);
	if (rc == MTM_EXIT_OK)
		progress("node %d is ready for maintenance; use \"mtm node undrain %d\" to return it to service", d->node->id, d->node->id);
	return rc;
}

enum mtm_exit
run_switchover(const struct invocation *inv)
{
	const char *from = option_text(inv, OPT_FROM_NODE, NULL);
	struct drain d;
	enum mtm_exit rc;
	int			to;
	bool		move;

	if (from == NULL)
		return fail(MTM_EXIT_USAGE, "\"mtm switchover\" needs --from NODE: the node to take out of service");
	rc = drain_open(inv, from, &d);
	if (rc != MTM_EXIT_OK)
		return rc;
	to = choose_successor(&d, option_text(inv, OPT_TO, NULL));
	rc = to == 0 ? MTM_EXIT_REFUSED : drain_check_remaining(&d);
	if (rc == MTM_EXIT_OK)
		rc = drain_check_return(&d);
	move = d.view.leader != to && (d.view.leader == d.node->id || option_given(inv, OPT_TO));
	if (rc == MTM_EXIT_OK && move && d.view.leader == 0 && !d.view.eventual)
		rc = fail(MTM_EXIT_REFUSED, "the cluster has no leader at the moment, so node %d cannot take over; retry", to);
	if (rc == MTM_EXIT_OK && option_given(inv, OPT_DRY_RUN))
		print_plan(&d, to, move);
	else if (rc == MTM_EXIT_OK)
	{
		rc = drain_steps(&d, move ? to : 0);
		if (rc == MTM_EXIT_OK)
			rc = out_steps(&d);
	}
	drain_close(&d);
	return rc;
}

enum mtm_exit
run_node_drain(const struct invocation *inv)
{
	struct node_status status;
	struct drain d;
	enum mtm_exit rc = drain_open(inv, inv->argument[0], &d);

	if (rc != MTM_EXIT_OK)
		return rc;
	rc = read_status(d.view.conn, d.view.timeout_ms, &status);
	if (rc == MTM_EXIT_OK && !d.allow_downtime && !links_suffice(d.view.conn, d.view.timeout_ms, &status, d.node->id))
		rc = MTM_EXIT_REFUSED;
	if (rc == MTM_EXIT_OK)
		rc = drain_check_return(&d);
	if (rc == MTM_EXIT_OK)
		rc = drain_steps(&d, d.view.leader == d.node->id ? drain_successor(&d) : 0);
	drain_close(&d);
	return rc;
}

enum mtm_exit
run_node_maintenance(const struct invocation *inv)
{
	struct drain d;
	enum mtm_exit rc = drain_open(inv, inv->argument[0], &d);

	if (rc != MTM_EXIT_OK)
		return rc;
	rc = drain_check_remaining(&d);
	if (rc == MTM_EXIT_OK)
		rc = drain_check_return(&d);
	if (rc == MTM_EXIT_OK && !d.ignore_sessions && strcmp(d.node->service ? d.node->service : "", "active") == 0)
	{
		rc = fail(MTM_EXIT_REFUSED, "node %d is in active service: its clients would be disconnected", d.node->id);
		hint("Run \"mtm node drain %d\" first, or \"mtm switchover --from %d\" to do both steps. Use --ignore-sessions to "
			 "disconnect the clients.",
			 d.node->id, d.node->id);
	}
	if (rc == MTM_EXIT_OK)
		rc = out_steps(&d);
	drain_close(&d);
	return rc;
}

enum mtm_exit
run_node_undrain(const struct invocation *inv)
{
	struct drain d;
	enum mtm_exit rc = drain_open(inv, inv->argument[0], &d);

	if (rc != MTM_EXIT_OK)
		return rc;
	rc = drain_set_service(&d, "active");
	if (rc == MTM_EXIT_OK)
		rc = drain_proxies_ready(&d);
	drain_close(&d);
	return rc;
}
