/*-------------------------------------------------------------------------
 *
 * repair_send.c
 *		Executes a repair plan in batches.
 *
 * Each batch is one transaction on a node that is right.  A batch that fails is split,
 * so that a hot or damaged row does not keep the others from being repaired.
 *
 *-------------------------------------------------------------------------
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "../base/clock.h"
#include "../base/process.h"
#include "../server/connection.h"
#include "repair.h"

#define BATCH_KEYS		1000
#define BATCH_BYTES		(4 << 20)
/* For a single key that clients keep changing */
#define ATTEMPTS		30
#define MAX_WARNINGS	10
#define PROGRESS_MS		5000

/* Keys of one table that have the same sources */
struct batch
{
	const char *relation;
	uint32_t	sources;
	uint32_t	targets;
	struct text_list keys;		/* JSON objects */
	int			absent;			/* so many at the beginning have no row on the sources */
	size_t		bytes;
};

struct sender
{
	struct repair *r;
	bool		asynchronous;
	PGresult   *plan;			/* the rows last fetched */
	int			next;
	int64_t		sent;
	int64_t		failed;
};

const char *
escaped_literal(const char *text)
{
	return text_format("E'%s'", text_double_quotes(text_double_quotes(text, '\\'), '\''));
}

PGconn *
repair_connection(struct repair *r, int node)
{
	if (!(r->tried & 1u << node))
		r->conns[node] = verify_connect(&r->v, node);
	r->tried |= 1u << node;
	return r->conns[node];
}

static bool
holds_on_node(struct repair *r, int node, const char *query)
{
	PGconn	   *conn = repair_connection(r, node);

	return conn != NULL && connection_value(conn, query, 0, r->v.timeout_ms) != NULL;
}

/* At the end of the plan, the batch is empty */
static enum mtm_exit
read_batch(struct sender *s, struct batch *batch)
{
	for (; batch->keys.n < BATCH_KEYS && batch->bytes < BATCH_BYTES; s->next++)
	{
		uint32_t	sources;

		if (s->next == PQntuples(s->plan))
		{
			PGresult   *result = query_patiently(&s->r->v, s->r->v.conn, PLAN_FETCH);

			if (PQresultStatus(result) != PGRES_TUPLES_OK)
				return verify_failed(s->r->v.conn, result, "could not read the repair plan");
			PQclear(s->plan);
			s->plan = result;
			s->next = 0;
			if (PQntuples(result) == 0)
				break;
		}
		if ((sources = atoi(PQgetvalue(s->plan, s->next, PLAN_SOURCES))) == 0)
			continue;
		if (batch->keys.n == 0)
			*batch = (struct batch) {.relation = text_copy(PQgetvalue(s->plan, s->next, PLAN_RELATION)),.sources = sources};
		else if (sources != batch->sources || strcmp(batch->relation, PQgetvalue(s->plan, s->next, PLAN_RELATION)) != 0)
			break;
		text_list_add(&batch->keys, text_copy(PQgetvalue(s->plan, s->next, PLAN_KEY_VALUES)));
		batch->bytes += PQgetlength(s->plan, s->next, PLAN_KEY_VALUES);
		batch->targets |= atoi(PQgetvalue(s->plan, s->next, PLAN_TARGETS));
		batch->absent += PQgetvalue(s->plan, s->next, PLAN_PRESENT)[0] == 'f';
	}
	return MTM_EXIT_OK;
}

static const char *
key_array(const struct batch *batch, int start, int end, bool absent)
{
	struct text_buffer json = {0};

	for (int i = start; i < end; i++)
	{
		if ((i < batch->absent) != absent)
			continue;
		text_add(&json, ",", 1);
		text_add(&json, batch->keys.item[i], strlen(batch->keys.item[i]));
	}
	return escaped_literal(text_format("[%s]", json.data != NULL ? json.data + 1 : ""));
}

/* Index expressions may rely on the default search_path.  It takes effect after the query is parsed. */
static PGresult *
try_keys(const struct sender *s, PGconn *conn, const struct batch *batch, int start, int end)
{
	struct text_block *mark = text_mark();
	PGresult   *result = query_patiently(&s->r->v, conn,
										 text_format("SELECT mtm.repair_rows(%s, %s, %s) FROM set_config('search_path', NULL, true)",
													 escaped_literal(batch->relation), key_array(batch, start, end, false),
													 key_array(batch, start, end, true)));

	text_release(mark);
	return result;
}

static enum mtm_exit
send_keys(struct sender *s, int node, const struct batch *batch, int start, int end)
{
	PGconn	   *conn = s->r->conns[node];
	PGresult   *result = try_keys(s, conn, batch, start, end);
	enum mtm_exit rc = MTM_EXIT_OK;
	bool		caused_by_rows;

	for (int i = 1; i < ATTEMPTS && end - start == 1 && verify_has_sqlstate(result, "40"); i++)
	{
		PQclear(result);
		sleep_ms(i);
		result = try_keys(s, conn, batch, start, end);
	}

	/* a conflict, an invalid value, too large a transaction, or corruption */
	caused_by_rows = verify_has_sqlstate(result, "40") || verify_has_sqlstate(result, "22") ||
		verify_has_sqlstate(result, "54") || verify_has_sqlstate(result, "XX");
	if (PQresultStatus(result) == PGRES_TUPLES_OK)
		s->sent += atoll(PQgetvalue(result, 0, 0));
	else if (caused_by_rows && end - start > 1)
	{
		if ((rc = send_keys(s, node, batch, start, (start + end) / 2)) == MTM_EXIT_OK)
			rc = send_keys(s, node, batch, (start + end) / 2, end);
	}
	else if (!caused_by_rows && !verify_has_sqlstate(result, "42"))	/* 42: the table was dropped or altered */
	{
		const char *detail = PQresultErrorField(result, PG_DIAG_MESSAGE_DETAIL);

		detail = detail != NULL ? printable(text_copy(detail)) : NULL;
		rc = verify_failed(conn, result, text_format("could not repair %s from node %d", printable(batch->relation), node));
		if (detail != NULL)
			hint("%s", detail);
		return rc;
	}
	else if (s->failed++ < MAX_WARNINGS)
		warning("could not send %s of %s from node %d: %s", end - start > 1 ? "rows" : "a row", printable(batch->relation),
				node, printable(result_error(result, conn)));
	PQclear(result);
	return rc;
}

static enum mtm_exit
send_batch(struct sender *s, const struct batch *batch)
{
	enum mtm_exit refused = s->sent > 0 ? MTM_EXIT_DEGRADED : MTM_EXIT_REFUSED;

	/* this waits until the nodes have applied the previous batch; a failure shows below */
	if (s->sent > 0)
		PQclear(query_patiently(&s->r->v, s->r->v.conn, "SELECT FROM mtm.verify_tables('{}')"));
	if (process_interrupted)
		return fail(MTM_EXIT_DEGRADED, "interrupted");
	for (int node = 1; node <= MAX_NODE_ID; node++)
	{
		if ((batch->targets & 1u << node) &&
			holds_on_node(s->r, node, "SELECT 1 WHERE pg_table_size('mtm.differences') >="
						  " pg_size_bytes(current_setting('multimaster.max_differences_size'))"))
		{
			fail(refused, "mtm.differences on node %d has no room for the rows that would be replaced", node);
			hint("Review and truncate that table, or raise multimaster.max_differences_size.");
			return refused;
		}
	}
	for (int node = 1; node <= MAX_NODE_ID; node++)
	{
		if ((batch->sources & 1u << node) && holds_on_node(s->r, node, "SELECT 1 FROM mtm.status() WHERE status = 'online'"))
			return send_keys(s, node, batch, 0, batch->keys.n);
	}
	fail(refused, "no node with the correct rows of %s is reachable and online (tried %s)",
		 printable(batch->relation), node_list(batch->sources));
	hint("If a quarantined node has the correct rows, first run: mtm node resume NODE --force%s", target_words(s->r->v.inv));
	return refused;
}

enum mtm_exit
repair_send(struct repair *r)
{
	struct sender s = {
		.r = r,
		.asynchronous = holds_on_node(r, r->v.my_id, "SELECT 1 WHERE current_setting('multimaster.mode') = 'eventual'")
	};
	int64_t		reported_at = clock_ms();
	int64_t		took_ms = 0;
	enum mtm_exit rc = MTM_EXIT_OK;

	for (bool more = true; more && rc == MTM_EXIT_OK;)
	{
		struct text_block *mark = text_mark();
		struct batch batch = {0};

		rc = read_batch(&s, &batch);
		more = batch.keys.n > 0;
		if (more && rc == MTM_EXIT_OK)
		{
			int64_t		began;

			/* a batch pauses all writers, so leave them half of the time */
			if (s.asynchronous)
				sleep_ms((int) (took_ms < PROGRESS_MS ? took_ms : PROGRESS_MS));
			began = clock_ms();
			rc = send_batch(&s, &batch);
			took_ms = clock_ms() - began;
		}
		text_release(mark);
		if (!more || rc != MTM_EXIT_OK || clock_ms() - reported_at >= PROGRESS_MS)
		{
			progress("repaired %" PRId64 " of %" PRId64 " row%s", s.sent, r->planned, r->planned == 1 ? "" : "s");
			reported_at = clock_ms();
		}
	}
	PQclear(s.plan);
	if (rc != MTM_EXIT_OK)
		hint("It is safe to run the command again; it continues with the rows that still differ.");
	return rc;
}
