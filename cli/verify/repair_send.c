/*-------------------------------------------------------------------------
 *
 * repair_send.c
 *		Executes a repair plan in batches.
 *
 * Each batch is one transaction on a node that is right.  A batch that fails is split,
 * so that a hot or damaged row does not keep the others from being repaired.
 *
 * We only know how many rows were sent.  The final comparison shows what was repaired.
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
	uint32_t	nodes;			/* all that were compared */
	struct text_list keys;		/* JSON objects */
	struct text_list copies;	/* for each key, a JSON object: the rows in each node's heap */
	int			absent;			/* so many at the beginning have no row on the sources */
	size_t		bytes;
};

struct sender
{
	struct repair *r;
	bool		asynchronous;
	const char *search_path;	/* the user's default, which a relayed session lacks */
	PGresult   *plan;			/* the rows last fetched */
	int			next;
	int64_t		sent;
	int64_t		applied;		/* "sent" when we last waited for the nodes */
	int64_t		vanished;
	int64_t		failed;
	bool		suspect;		/* the current batch could not confirm an index */
	const char *suspects;		/* the tables of such batches, as SQL expressions after commas */
	uint32_t	corrupt;		/* nodes on which a lookup has failed */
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
		text_list_add(&batch->copies, text_copy(PQgetvalue(s->plan, s->next, PLAN_COPIES)));
		batch->nodes |= atoi(PQgetvalue(s->plan, s->next, PLAN_NODES));
		batch->bytes += PQgetlength(s->plan, s->next, PLAN_KEY_VALUES);
		batch->targets |= atoi(PQgetvalue(s->plan, s->next, PLAN_TARGETS));
		batch->absent += PQgetvalue(s->plan, s->next, PLAN_PRESENT)[0] == 'f';
	}
	return MTM_EXIT_OK;
}

static const char *
json_array(const struct text_list *objects, int start, int end)
{
	struct text_buffer json = {0};

	for (int i = start; i < end; i++)
	{
		text_add(&json, ",", 1);
		text_add(&json, objects->item[i], strlen(objects->item[i]));
	}
	return escaped_literal(text_format("[%s]", json.data != NULL ? json.data + 1 : ""));
}

/* A failure shows in the next query */
static void
wait_until_applied(struct sender *s)
{
	if (s->applied < s->sent)
		PQclear(query_patiently(&s->r->v, s->r->v.conn, "SELECT FROM mtm.verify_tables('{}')"));
	s->applied = s->sent;
}

/* Sets *scan unless the node's index finds all rows that the plan saw there.  Returns a failed result, or NULL. */
static PGresult *
test_index(struct sender *s, int node, const struct batch *batch, int start, int end, bool *scan)
{
	PGconn	   *conn = repair_connection(s->r, node);
	PGresult   *result = NULL;

	if (conn != NULL)
		result = query_patiently(&s->r->v, conn,
								 text_format("SELECT FROM ROWS FROM (unnest(mtm.count_indexed_rows(%s, %s)), jsonb_array_elements(%s))"
											 " t(indexed, copies) WHERE coalesce(indexed, 0) < (copies->>'%d')::int8 LIMIT 1",
											 escaped_literal(batch->relation), json_array(&batch->keys, start, end),
											 json_array(&batch->copies, start, end), node));
	s->suspect |= PQntuples(result) > 0 || verify_has_sqlstate(result, "XX");
	if (verify_has_sqlstate(result, "XX"))
		s->corrupt |= 1u << node;

	/* the same error would stop the node's replication */
	if (verify_has_sqlstate(result, "") && PQstatus(conn) == CONNECTION_OK)
		return result;
	*scan |= PQresultStatus(result) != PGRES_TUPLES_OK || PQntuples(result) > 0;
	PQclear(result);
	return NULL;
}

/* *at is set to the node that the result comes from */
static PGresult *
try_keys(struct sender *s, int source, const struct batch *batch, int start, int end, int *at)
{
	struct text_block *mark = text_mark();
	int			first_present = batch->absent < start ? start : batch->absent > end ? end : batch->absent;
	PGresult   *result = NULL;
	bool		scan = false;

	wait_until_applied(s);
	for (int node = 1; node <= MAX_NODE_ID && result == NULL; node++)
	{
		*at = node;
		if (batch->nodes & 1u << node)
			result = test_index(s, node, batch, start, end, &scan);
	}

	/* Index expressions may rely on the default search_path.  It takes effect after the query is parsed. */
	if (result == NULL)
	{
		*at = source;
		result = query_patiently(&s->r->v, s->r->conns[source],
								 text_format("SELECT mtm.repair_rows(%s, %s, %s, %s) FROM set_config('search_path', %s, true)",
											 escaped_literal(batch->relation), json_array(&batch->keys, first_present, end),
											 json_array(&batch->keys, start, first_present), scan ? "true" : "false",
											 s->search_path ? escaped_literal(s->search_path) : "NULL"));
	}
	text_release(mark);
	return result;
}

static enum mtm_exit
send_keys(struct sender *s, int node, const struct batch *batch, int start, int end)
{
	int			at;
	PGresult   *result = try_keys(s, node, batch, start, end, &at);
	enum mtm_exit rc = MTM_EXIT_OK;
	bool		caused_by_rows;

	for (int i = 1; i < ATTEMPTS && end - start == 1 && verify_has_sqlstate(result, "40"); i++)
	{
		PQclear(result);
		sleep_ms(i);
		result = try_keys(s, node, batch, start, end, &at);
	}

	/* a conflict, an invalid value, too large a transaction, or corruption */
	caused_by_rows = verify_has_sqlstate(result, "40") || verify_has_sqlstate(result, "22") ||
		verify_has_sqlstate(result, "54") || verify_has_sqlstate(result, "XX");
	if (PQresultStatus(result) == PGRES_TUPLES_OK)
	{
		s->sent += atoll(PQgetvalue(result, 0, 0));
		s->vanished += end - start - atoll(PQgetvalue(result, 0, 0));
	}
	else if (caused_by_rows && end - start > 1)
	{
		if ((rc = send_keys(s, node, batch, start, (start + end) / 2)) == MTM_EXIT_OK)
			rc = send_keys(s, node, batch, (start + end) / 2, end);
	}
	else if (!caused_by_rows && !verify_has_sqlstate(result, "42"))	/* 42: the table was dropped or altered */
	{
		const char *detail = PQresultErrorField(result, PG_DIAG_MESSAGE_DETAIL);

		detail = detail != NULL ? printable(text_copy(detail)) : NULL;
		rc = verify_failed(s->r->conns[at], result, text_format("could not repair %s: node %d", printable(batch->relation), at));
		if (detail != NULL)
			hint("%s", detail);
		return rc;
	}
	else if (s->failed++ < MAX_WARNINGS)
		warning("could not send %s of %s: node %d: %s", end - start > 1 ? "rows" : "a row", printable(batch->relation),
				at, printable(result_error(result, s->r->conns[at])));
	PQclear(result);
	return rc;
}

static enum mtm_exit
send_batch(struct sender *s, const struct batch *batch)
{
	enum mtm_exit refused = s->sent > 0 ? MTM_EXIT_DEGRADED : MTM_EXIT_REFUSED;

	wait_until_applied(s);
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
	hint("If a quarantined node has the correct rows, first run: mtm node resume NODE --skip-comparison%s", target_words(s->r->v.inv));
	return refused;
}

/*
 * The rows may just have been deleted, or the table has no key, so amcheck decides in the final
 * comparison.  Returns true if the table is new to the list, whose memory must then be kept.
 */
static bool
add_suspect(struct sender *s, const char *relation)
{
	const char *item = text_format(",to_regclass(%s)", escaped_literal(relation));

	if (strstr(s->suspects, item) != NULL)
		return false;
	s->suspects = text_format("%s%s", s->suspects, item);
	s->r->v.indexes = true;
	s->r->v.index_tables = text_format("array_remove(ARRAY[%s], NULL)", s->suspects + 1);
	return true;
}

enum mtm_exit
repair_send(struct repair *r)
{
	struct sender s = {
		.r = r,
		.suspects = "",
		.search_path = connection_value(r->v.conn, "SELECT reset_val FROM pg_settings WHERE name = 'search_path'", 0, r->v.timeout_ms),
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
		if (!s.suspect || !add_suspect(&s, batch.relation))
			text_release(mark);
		s.suspect = false;
		if (!more || rc != MTM_EXIT_OK || clock_ms() - reported_at >= PROGRESS_MS)
		{
			progress("sent %" PRId64 " of %" PRId64 " row%s", s.sent, r->planned, r->planned == 1 ? "" : "s");
			reported_at = clock_ms();
		}
	}
	PQclear(s.plan);
	if (s.vanished > 0)
		progress("%" PRId64 " of the rows had been deleted since the plan was made", s.vanished);
	for (int node = 1; node <= MAX_NODE_ID; node++)
	{
		if (s.corrupt & 1u << node)
			hint("On node %d, run REINDEX TABLE for the tables whose rows could not be sent. Then repeat the repair.", node);
	}
	if (rc != MTM_EXIT_OK)
		hint("It is safe to run the command again; it continues with the rows that still differ.");
	return rc;
}
