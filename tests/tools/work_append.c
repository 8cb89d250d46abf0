/*-------------------------------------------------------------------------
 *
 * work_append.c
 *		Workload "append": transactions that append to lists and read them,
 *		written down as a history for histcheck.
 *
 * A list is a text column, "1,2,3".  Ten keys are in use at a time; a key is
 * retired after 128 appends, so that lists stay short.  Some transactions are
 * a single statement, some use savepoints; what was rolled back to a savepoint
 * is written down as a failed transaction of its own.
 *
 * Clients that only read keep going on a node that cannot commit, which is
 * where stale reads would occur.
 *
 *-------------------------------------------------------------------------
 */
#include "load.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define LIVE_KEYS			10
#define APPENDS_PER_KEY		128
#define TABLES				3
#define MAX_OPS				4
/* Keeps the readers from flooding the history */
#define READER_PAUSE_US		10000

struct append_state
{
	pthread_mutex_t lock;
	struct live_key
	{
		int64_t		key;
		int64_t		appended;
	}			live[LIVE_KEYS];
	int64_t		next_key;
	FILE	   *history;
	int64_t		failed_savepoints;	/* gives their lines sessions of their own */
	char	  **finals;			/* by node: operations of its end state */
};

struct append_op
{
	bool		is_append;
	bool		is_rolled_back;
	int64_t		key;
	int64_t		value;
	char	   *list;			/* what a read returned */
};

static const char *const append_sql[TABLES] = {
	"INSERT INTO mtm_append_0 AS t VALUES ($1, $2) ON CONFLICT (k) DO UPDATE SET v = t.v || ',' || excluded.v",
	"INSERT INTO mtm_append_1 AS t VALUES ($1, $2) ON CONFLICT (k) DO UPDATE SET v = t.v || ',' || excluded.v",
	"INSERT INTO mtm_append_2 AS t VALUES ($1, $2) ON CONFLICT (k) DO UPDATE SET v = t.v || ',' || excluded.v"
};
static const char *const read_sql[TABLES] = {
	"SELECT v FROM mtm_append_0 WHERE k = $1",
	"SELECT v FROM mtm_append_1 WHERE k = $1",
	"SELECT v FROM mtm_append_2 WHERE k = $1"
};

static void
start(struct load *load)
{
	struct append_state *state = xcalloc(1, sizeof *state);

	pthread_mutex_init(&state->lock, NULL);
	for (int i = 0; i < LIVE_KEYS; i++)
		state->live[i].key = state->next_key++;
	state->finals = xcalloc((size_t) load->node_count, sizeof *state->finals);
	if (load->options.history == NULL)
		die("mtmload: append needs --history FILE");
	state->history = fopen(load->options.history, "w");
	if (state->history == NULL)
		die("mtmload: could not open \"%s\": %m", load->options.history);
	fprintf(state->history,
			"{\"meta\":{\"seed\":%" PRIu64 ",\"isolation\":\"%s\",\"nodes\":%d,\"clients_per_node\":%d}}\n",
			load->options.seed, load->options.isolation, load->node_count,
			load->options.clients_per_node);
	load->state = state;
}

static bool
only_reads(const struct client *client)
{
	const struct load *load = client->load;

	return client->place < load->options.readers || (load->options.one_writer && client->number % load->node_count != 0);
}

static struct append_op
choose_op(struct client *client)
{
	struct append_state *state = client->load->state;
	struct live_key *live = &state->live[client_random(client, LIVE_KEYS)];
	struct append_op op = {.is_append = !only_reads(client) && client_random(client, 2) == 0};

	pthread_mutex_lock(&state->lock);
	if (op.is_append && live->appended == APPENDS_PER_KEY)
		*live = (struct live_key) {.key = state->next_key++};
	op.key = live->key;
	if (op.is_append)
		op.value = ++live->appended;
	pthread_mutex_unlock(&state->lock);
	return op;
}

static bool
run_op(struct client *client, struct append_op *op, bool is_autocommit)
{
	char		key[24];
	char		value[24];
	const char *params[2] = {key, value};
	const char *sql = (op->is_append ? append_sql : read_sql)[op->key % TABLES];
	int			param_count = op->is_append ? 2 : 1;
	PGresult   *result = NULL;

	snprintf(key, sizeof key, "%" PRId64, op->key);
	snprintf(value, sizeof value, "%" PRId64, op->value);
	if (is_autocommit)
		client_autocommit(client, sql, param_count, params, &result);
	else
		result = client_query(client, sql, param_count, params);
	if (result == NULL)
		return false;
	if (!op->is_append)
		op->list = xstrdup(PQntuples(result) > 0 ? PQgetvalue(result, 0, 0) : "");
	PQclear(result);
	return true;
}

/* An operation inside a savepoint, which is kept or rolled back */
static bool
run_in_savepoint(struct client *client, struct append_op *op)
{
	op->is_rolled_back = op->is_append && client_random(client, 2) == 0;
	return client_exec(client, "SAVEPOINT s", 0, NULL) &&
		run_op(client, op, false) &&
		client_exec(client, op->is_rolled_back ? "ROLLBACK TO s" : "RELEASE s", 0, NULL);
}

static enum outcome
run_transaction(struct client *client, struct append_op *ops, int count)
{
	if (count == 1 && !client->load->options.only_blocks)
	{
		if (!run_op(client, &ops[0], true))
			return client_failed(client);
		return COMMITTED;
	}
	if (!client_exec(client, "BEGIN", 0, NULL))
		return client_failed(client);
	for (int i = 0; i < count; i++)
	{
		bool		is_fine = client_random(client, 10) == 0 ?
			run_in_savepoint(client, &ops[i]) : run_op(client, &ops[i], false);

		if (!is_fine)
			return client_failed(client);
	}
	return client_commit(client);
}

static void
write_line(struct client *client, const struct append_op *ops, int count, enum outcome outcome,
		   int64_t start_ns, int64_t end_ns)
{
	struct append_state *state = client->load->state;
	FILE	   *out = state->history;
	const char *separator = "";

	pthread_mutex_lock(&state->lock);
	fprintf(out, "{\"p\":%d,\"node\":%d,\"t\":\"%s\",\"s\":%" PRId64 ",\"e\":%" PRId64 ",\"ops\":[",
			client->number, client->node->number,
			outcome == FAILED ? "fail" : outcome == UNKNOWN ? "info" : "ok", start_ns, end_ns);
	for (int i = 0; i < count; i++)
	{
		if (ops[i].is_rolled_back || (!ops[i].is_append && (outcome == FAILED || outcome == UNKNOWN)))
			continue;
		if (ops[i].is_append)
			fprintf(out, "%s[\"a\",%" PRId64 ",%" PRId64 "]", separator, ops[i].key, ops[i].value);
		else
			fprintf(out, "%s[\"r\",%" PRId64 ",[%s]]", separator, ops[i].key, ops[i].list);
		separator = ",";
	}
	fputs("]}\n", out);
	for (int i = 0; i < count; i++)
		if (ops[i].is_rolled_back)
			fprintf(out, "{\"p\":%" PRId64 ",\"node\":%d,\"t\":\"fail\",\"s\":%" PRId64 ",\"e\":%" PRId64
					",\"ops\":[[\"a\",%" PRId64 ",%" PRId64 "]]}\n",
					1000000 + state->failed_savepoints++, client->node->number, start_ns, end_ns,
					ops[i].key, ops[i].value);
	pthread_mutex_unlock(&state->lock);
}

static enum outcome
step(struct client *client)
{
	struct append_op ops[MAX_OPS];
	int			count = client_random(client, 6) == 0 ? 1 : 2 + (int) client_random(client, MAX_OPS - 1);
	int64_t		start_ns;
	enum outcome outcome;
	bool		has_append = false;

	if (only_reads(client))
		usleep(READER_PAUSE_US);
	for (int i = 0; i < count; i++)
		ops[i] = choose_op(client);
	start_ns = now_ns();
	outcome = run_transaction(client, ops, count);
	write_line(client, ops, count, outcome, start_ns, now_ns());
	for (int i = 0; i < count; i++)
	{
		has_append |= ops[i].is_append && !ops[i].is_rolled_back;
		free(ops[i].list);
	}
	return outcome == COMMITTED && !has_append ? READ_ONLY : outcome;
}

static void
read_final(void *state_, PGconn *conn, int node)
{
	struct append_state *state = state_;
	size_t		size;
	FILE	   *out;
	const char *separator = "";

	free(state->finals[node]);
	out = open_memstream(&state->finals[node], &size);
	if (out == NULL)
		die("out of memory");
	for (int t = 0; t < TABLES; t++)
	{
		char		sql[60];
		PGresult   *rows;

		snprintf(sql, sizeof sql, "SELECT k, v FROM mtm_append_%d", t);
		rows = node_query(conn, sql, true);
		for (int i = 0; i < PQntuples(rows); i++)
		{
			fprintf(out, "%s[\"r\",%s,[%s]]", separator, PQgetvalue(rows, i, 0), PQgetvalue(rows, i, 1));
			separator = ",";
		}
		PQclear(rows);
	}
	if (fclose(out) != 0)
		die("out of memory");
}

static void
finish(struct load *load)
{
	struct append_state *state = load->state;

	if (!nodes_read_settled(load->nodes, load->node_count, load->options.settle_seconds, read_final,
							state))
		load_anomaly(load, "the nodes did not settle, so the history has no end states");
	else
		for (int n = 0; n < load->node_count; n++)
			fprintf(state->history, "{\"final\":true,\"node\":%d,\"t\":\"ok\",\"ops\":[%s]}\n",
					load->nodes[n].number, state->finals[n]);
	if (fclose(state->history) != 0)
		die("mtmload: could not write \"%s\": %m", load->options.history);
	load_detail(load, "keys", state->next_key);
	load_detail(load, "rolled_back_savepoints", state->failed_savepoints);
	for (int n = 0; n < load->node_count; n++)
		free(state->finals[n]);
	free(state->finals);
	free(state);
}

const struct workload work_append = {
	.name = "append",
	.setup =
	"DROP TABLE IF EXISTS mtm_append_0, mtm_append_1, mtm_append_2;"
	"CREATE TABLE mtm_append_0 (k bigint PRIMARY KEY, v text NOT NULL);"
	"CREATE TABLE mtm_append_1 (k bigint PRIMARY KEY, v text NOT NULL);"
	"CREATE TABLE mtm_append_2 (k bigint PRIMARY KEY, v text NOT NULL)",
	.start = start,
	.step = step,
	.finish = finish
};
