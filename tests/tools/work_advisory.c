/*-------------------------------------------------------------------------
 *
 * work_advisory.c
 *		Workload "advisory": the holder of an advisory lock draws the next ticket.
 *
 * The table has no key, so only the lock keeps the numbers distinct.  A number that was
 * committed twice proves that two holders have committed.  Needs --isolation rc.
 *
 *-------------------------------------------------------------------------
 */
#include "load.h"

#include <inttypes.h>

static enum outcome
step(struct client *client)
{
	bool		of_session = client_random(client, 2) == 0;
	const char *lock = client_random(client, 2) == 0 ? "1" : "2";
	enum outcome outcome;

	if (client_exec(client, "BEGIN", 0, NULL) &&
		client_exec(client, of_session ? "SELECT pg_advisory_lock($1)" : "SELECT pg_advisory_xact_lock($1)", 1, &lock) &&
		client_exec(client, "INSERT INTO mtm_ticket SELECT $1::int, coalesce(max(n), 0) + 1 FROM mtm_ticket WHERE lock = $1", 1, &lock) &&
		client_exec(client, "SELECT pg_sleep(0.01)", 0, NULL))
		outcome = client_commit(client);
	else
		outcome = client_failed(client);
	if (of_session && (outcome != COMMITTED || !client_exec(client, "SELECT pg_advisory_unlock($1)", 1, &lock)))
		client_disconnect(client);
	return outcome;
}

static void
read_final(void *arg, PGconn *conn, int node)
{
	struct load *load = arg;
	int64_t		tickets = node_number(conn, "SELECT count(*) FROM mtm_ticket");
	int64_t		twice = tickets - node_number(conn, "SELECT count(DISTINCT (lock, n)) FROM mtm_ticket");

	if (twice > 0)
		load_anomaly(load, "node %d has %" PRId64 " commits by a second holder of a lock", load->nodes[node].number, twice);
	if (tickets < load_commits(load))
		load_anomaly(load, "node %d has lost acknowledged tickets", load->nodes[node].number);
}

static void
finish(struct load *load)
{
	if (!nodes_read_settled(load->nodes, load->node_count, load->options.settle_seconds, read_final, load))
		load_anomaly(load, "the nodes did not settle");
}

const struct workload work_advisory = {
	.name = "advisory",
	.setup =
	"DROP TABLE IF EXISTS mtm_ticket;"
	"CREATE TABLE mtm_ticket (lock int, n bigint);"
	"CREATE INDEX ON mtm_ticket (lock, n)",
	.step = step,
	.finish = finish
};
