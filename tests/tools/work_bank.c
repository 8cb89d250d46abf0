/*-------------------------------------------------------------------------
 *
 * work_bank.c
 *		Workload "bank": transfers between accounts, and readers on every node
 *		that add them up.  The sum never changes.
 *
 * Under repeatable read a reader may add up in two statements, and a transfer
 * may compute the new balances itself.
 *
 *-------------------------------------------------------------------------
 */
#include "load.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#define ACCOUNTS		20
#define TOTAL			20000
#define SUM_SQL			"SELECT sum(balance), count(*) FROM mtm_bank"

struct transfer
{
	char		low[24];
	char		high[24];
	char		amount[24];
};

static bool
is_repeatable(const struct client *client)
{
	return strcmp(client->load->options.isolation, "read committed") != 0;
}

static void
check_sum(struct client *client, int64_t sum, int64_t count)
{
	if (sum != TOTAL || count != ACCOUNTS)
		load_anomaly(client->load, "a reader on node %d saw %" PRId64 " accounts with %" PRId64
					 " in all, not %d with %d", client->node->number, count, sum, ACCOUNTS, TOTAL);
}

/* False: failed */
static bool
add_sum(struct client *client, const char *sql, int64_t *sum, int64_t *count)
{
	PGresult   *result = client_query(client, sql, 0, NULL);

	if (result == NULL)
		return false;
	*sum += strtoll(PQgetvalue(result, 0, 0), NULL, 10);
	*count += strtoll(PQgetvalue(result, 0, 1), NULL, 10);
	PQclear(result);
	return true;
}

static enum outcome
read_sum(struct client *client)
{
	int64_t		sum = 0;
	int64_t		count = 0;

	if (!is_repeatable(client) || client_random(client, 2) == 0)
	{
		if (!add_sum(client, SUM_SQL, &sum, &count))
			return client_failed(client);
	}
	else if (!client_exec(client, "BEGIN", 0, NULL) ||
			 !add_sum(client, SUM_SQL " WHERE id % 2 = 0", &sum, &count) ||
			 !add_sum(client, SUM_SQL " WHERE id % 2 = 1", &sum, &count) ||
			 client_commit(client) != COMMITTED)
		return client_failed(client);
	check_sum(client, sum, count);
	return READ_ONLY;
}

/* New balances computed by the client, from what it read */
static bool
transfer_computed(struct client *client, const struct transfer *transfer)
{
	const char *ids[2] = {transfer->low, transfer->high};
	int64_t		balances[2];

	for (int i = 0; i < 2; i++)
	{
		PGresult   *result = client_query(client, "SELECT balance FROM mtm_bank WHERE id = $1", 1, &ids[i]);

		if (result == NULL)
			return false;
		balances[i] = PQntuples(result) == 1 ? strtoll(PQgetvalue(result, 0, 0), NULL, 10) : 0;
		PQclear(result);
	}
	for (int i = 0; i < 2; i++)
	{
		int64_t		amount = strtoll(transfer->amount, NULL, 10);
		char		balance[24];
		const char *params[2] = {ids[i], balance};

		snprintf(balance, sizeof balance, "%" PRId64, balances[i] + (i == 0 ? -amount : amount));
		if (!client_exec(client, "UPDATE mtm_bank SET balance = $2 WHERE id = $1", 2, params))
			return false;
	}
	return true;
}

static bool
transfer_relative(struct client *client, const struct transfer *transfer)
{
	const char *from[2] = {transfer->low, transfer->amount};
	const char *to[2] = {transfer->high, transfer->amount};

	return client_exec(client, "UPDATE mtm_bank SET balance = balance - $2 WHERE id = $1", 2, from) &&
		client_exec(client, "UPDATE mtm_bank SET balance = balance + $2 WHERE id = $1", 2, to);
}

static enum outcome
step(struct client *client)
{
	struct transfer transfer;
	uint64_t	low = client_random(client, ACCOUNTS - 1);
	uint64_t	high = low + 1 + client_random(client, ACCOUNTS - 1 - low);
	uint64_t	style = client_random(client, 3);

	if (client->place == client->load->options.clients_per_node)
		return read_sum(client);

	/* Always the lower account first: no deadlock on one node */
	snprintf(transfer.low, sizeof transfer.low, "%" PRIu64, low);
	snprintf(transfer.high, sizeof transfer.high, "%" PRIu64, high);
	snprintf(transfer.amount, sizeof transfer.amount, "%d", (int) client_random(client, 21) - 10);
	if (style == 0)
	{
		const char *params[3] = {transfer.low, transfer.high, transfer.amount};

		return client_autocommit(client,
								 "UPDATE mtm_bank SET balance = balance + CASE id WHEN $1 THEN -$3::bigint ELSE $3::bigint END "
								 "WHERE id IN ($1, $2)", 3, params, NULL);
	}
	if (!client_exec(client, "BEGIN", 0, NULL) ||
		!(style == 1 && is_repeatable(client) ? transfer_computed(client, &transfer) :
		  transfer_relative(client, &transfer)))
		return client_failed(client);
	return client_commit(client);
}

static void
read_final(void *state, PGconn *conn, int node)
{
	((int64_t *) state)[node] = node_number(conn, "SELECT sum(balance) FROM mtm_bank");
}

static void
finish(struct load *load)
{
	int64_t    *sums = xcalloc((size_t) load->node_count, sizeof *sums);

	if (!nodes_read_settled(load->nodes, load->node_count, load->options.settle_seconds, read_final,
							sums))
		load_anomaly(load, "the nodes did not settle");
	else
		for (int n = 0; n < load->node_count; n++)
			if (sums[n] != TOTAL)
				load_anomaly(load, "node %d has %" PRId64 " in all at the end, not %d",
							 load->nodes[n].number, sums[n], TOTAL);
	free(sums);
	if (load->reads == 0)
		load_anomaly(load, "no reader got an answer");
}

const struct workload work_bank = {
	.name = "bank",
	.setup =
	"DROP TABLE IF EXISTS mtm_bank;"
	"CREATE TABLE mtm_bank (id bigint PRIMARY KEY, balance bigint NOT NULL);"
	"INSERT INTO mtm_bank SELECT i, 1000 FROM generate_series(0, 19) i",
	.extra_per_node = 1,
	.step = step,
	.finish = finish
};
