/*-------------------------------------------------------------------------
 *
 * objects.c
 *		The coordinator's comparison of the nodes' facts; mtm.verify_objects().
 *
 * In a synchronous cluster, a mark shows the same DDL on all nodes.  In an
 * asynchronous one, a statement can be committed on some nodes only.  There we
 * believe differences when three marks show exactly the same ones, in the same
 * versions of the catalog rows.  The nodes catch up with each other before each
 * mark, so no statement can be in transit for that long; see README.md.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "common/hashfn.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "coordinator.h"
#include "objects.h"

#define RETRY_MS		20
/* Of a long value, so many bytes are shown, starting shortly before the first difference */
#define SHOWN_BYTES		200
#define CONTEXT_BYTES	60

/* A property can have several values, such as the parents of a table */
static const char declare_facts[] =
"DECLARE facts NO SCROLL CURSOR FOR"
" SELECT object COLLATE \"C\", part COLLATE \"C\", property COLLATE \"C\","
"  string_agg(value, ', ' ORDER BY value COLLATE \"C\"), sum(version)"
" FROM mtm.verify_object_facts($1, $2) GROUP BY 1, 2, 3 ORDER BY 1, 2, 3";

enum
{
	FIELD_OBJECT, FIELD_PART, FIELD_PROPERTY, FIELD_VALUE, FIELD_VERSION
};

/* The comparison at one mark */
typedef struct Attempt
{
	MtmVerify  *verify;
	const char *salt;
	int64		max_rows;
	MtmNodeSet	nodes;
	int			row[MTM_MAX_NODES + 1]; /* in the batch last fetched */

	const char *obstacle;		/* why the nodes cannot be compared at all */
	List	   *differences;
	int64		n_differences;
	MtmNodeSet	odd_nodes;
	uint64		signature;		/* of all differences */
} Attempt;

PG_FUNCTION_INFO_V1(mtm_verify_objects_sql);

static const char *
current(const Attempt *attempt, int node, int field)
{
	return PQgetvalue(mtm_verify_result(attempt->verify, node), attempt->row[node], field);
}

/* The bytes at the beginning that all values share */
static int
common_prefix(const char *const *values, MtmNodeSet nodes)
{
	const char *first = values[mtm_first_node(nodes)];

	for (int length = 0;; length++)
	{
		mtm_foreach_node(id, nodes)
		{
			if (values[id] == NULL || values[id][length] == '\0' || values[id][length] != first[length])
				return length;
		}
	}
}

static char *
excerpt(const char *value, int common)
{
	int			length = strlen(value);
	int			start = length > SHOWN_BYTES && common > CONTEXT_BYTES ? pg_mbcliplen(value, length, common - CONTEXT_BYTES) : 0;
	int			shown = pg_mbcliplen(value + start, length - start, SHOWN_BYTES);

	return quote_literal_cstr(psprintf("%s%.*s%s", start > 0 ? "..." : "", shown, value + start,
									   start + shown < length ? "..." : ""));
}

static MtmObjectDifference *
describe(const Attempt *attempt, int holder, const char *const *values, MtmNodeSet nodes, MtmNodeSet odd)
{
	MtmObjectDifference *difference = palloc0(sizeof(MtmObjectDifference));
	const char *part = current(attempt, holder, FIELD_PART);
	const char *property = current(attempt, holder, FIELD_PROPERTY);
	const char *phrases[MTM_MAX_NODES + 1];
	int			common = common_prefix(values, nodes);

	mtm_foreach_node(id, nodes)
	{
		if (property[0] == '\0')
			phrases[id] = values[id] != NULL ? "present" : "missing";
		else
			phrases[id] = values[id] != NULL ? excerpt(values[id], common) : "not set";
	}
	difference->object = psprintf("%s%s%s", current(attempt, holder, FIELD_OBJECT), part[0] != '\0' ? ", " : "", part);
	difference->odd_nodes = odd;
	difference->detail = mtm_describe_by_node(phrases, nodes, odd);
	if (property[0] != '\0')
	{
		difference->property = pstrdup(property);
		difference->detail = psprintf("%s is %s", property, difference->detail);
	}
	/* usually the password is the same, and each server has salted it separately */
	if (strcmp(property, "password verifier") == 0)
		difference->detail = psprintf("%s; set the password again on any node, with \\password in psql", difference->detail);
	return difference;
}

/* "holders" have this fact as their current one, and all of "nodes" should have it */
static void
compare_fact(Attempt *attempt, MtmNodeSet holders, MtmNodeSet nodes)
{
	const char *values[MTM_MAX_NODES + 1] = {NULL};
	int			variant[MTM_MAX_NODES + 1] = {0};
	bool		differs = false;
	MtmNodeSet	odd;

	mtm_foreach_node(id, holders)
		values[id] = current(attempt, id, FIELD_PROPERTY)[0] != '\0' ? current(attempt, id, FIELD_VALUE) : "";
	mtm_foreach_node(id, nodes)
	{
		mtm_foreach_node(other, nodes)
		{
			if (variant[id] == 0 &&
				(values[id] && values[other] ? strcmp(values[id], values[other]) == 0 : values[id] == values[other]))
				variant[id] = other;
		}
		differs |= variant[id] != mtm_first_node(nodes);
	}
	if (!differs)
		return;

	mtm_foreach_node(id, holders)
	{
		for (int field = FIELD_OBJECT; field <= FIELD_VERSION; field++)
			attempt->signature = hash_bytes_extended((const unsigned char *) current(attempt, id, field),
													 strlen(current(attempt, id, field)), attempt->signature + id);
	}
	odd = mtm_odd_nodes(attempt->verify, nodes, variant);
	attempt->odd_nodes |= odd;
	if (attempt->max_rows < 0 || attempt->n_differences < attempt->max_rows)
		attempt->differences = lappend(attempt->differences, describe(attempt, mtm_first_node(holders), values, nodes, odd));
	attempt->n_differences++;
}

/* The nodes whose current fact sorts first; none at the end */
static MtmNodeSet
next_holders(const Attempt *attempt)
{
	MtmNodeSet	holders = 0;

	mtm_foreach_node(id, attempt->nodes)
	{
		int			order = 0;

		if (PQntuples(mtm_verify_result(attempt->verify, id)) == 0)
			continue;
		for (int field = FIELD_OBJECT; holders != 0 && order == 0 && field <= FIELD_PROPERTY; field++)
			order = strcmp(current(attempt, id, field), current(attempt, mtm_first_node(holders), field));
		if (order < 0)
			holders = 0;
		if (order <= 0)
			holders |= MTM_NODE_BIT(id);
	}
	return holders;
}

static bool
advance(Attempt *attempt, MtmNodeSet nodes)
{
	MtmNodeSet	exhausted = 0;

	mtm_foreach_node(id, nodes)
	{
		if (++attempt->row[id] < PQntuples(mtm_verify_result(attempt->verify, id)))
			continue;
		attempt->row[id] = 0;
		exhausted |= MTM_NODE_BIT(id);
	}
	return mtm_verify_run(attempt->verify, exhausted, "FETCH 1000 FROM facts", 0, NULL) == exhausted;
}

/* Returns whether the text is another one than before */
static bool
remember(StringInfo last, const char *text)
{
	if (strcmp(last->data, text) == 0)
		return false;
	resetStringInfo(last);
	appendStringInfoString(last, text);
	return true;
}

/* Merges the sorted facts.  A node that lacks an object is not also blamed for lacking its properties. */
static bool
compare_facts(Attempt *attempt, uint64 buckets)
{
	const char *params[] = {attempt->salt, psprintf(INT64_FORMAT, (int64) buckets)};
	MtmNodeSet	have_object = 0;
	MtmNodeSet	have_part = 0;
	MtmNodeSet	holders;
	StringInfoData object;
	StringInfoData part;

	if (mtm_verify_run(attempt->verify, attempt->nodes, declare_facts, 2, params) != attempt->nodes)
		return false;
	initStringInfo(&object);
	initStringInfo(&part);
	for (holders = attempt->nodes; advance(attempt, holders);)
	{
		int			first;

		CHECK_FOR_INTERRUPTS();
		holders = next_holders(attempt);
		if (holders == 0)
			return true;
		first = mtm_first_node(holders);
		if (remember(&object, current(attempt, first, FIELD_OBJECT)))
			have_part = have_object = attempt->nodes;
		if (remember(&part, current(attempt, first, FIELD_PART)))
			have_part = have_object;

		compare_fact(attempt, holders, have_part | holders);
		if (current(attempt, first, FIELD_PROPERTY)[0] == '\0')
		{
			have_part = holders;
			if (part.len == 0)
				have_object = holders;
		}
	}
	return false;
}

/* Returns false if there is no result, not even for some of the nodes */
static bool
compare_at_mark(Attempt *attempt)
{
	MtmVerify  *verify = attempt->verify;
	uint64		buckets = 0;

	attempt->nodes = mtm_verify_run(verify, mtm_verify_mark(verify, false),
									"SELECT sum, current_setting('server_version_num')::int / 10000"
									" FROM mtm.verify_object_digest($1) ORDER BY bucket", 1, &attempt->salt);
	mtm_foreach_node(id, attempt->nodes)
	{
		const PGresult *first = mtm_verify_result(verify, mtm_first_node(attempt->nodes));
		const PGresult *other = mtm_verify_result(verify, id);

		if (PQntuples(other) != MTM_OBJECT_BUCKETS || strcmp(PQgetvalue(first, 0, 1), PQgetvalue(other, 0, 1)) != 0)
		{
			attempt->obstacle = "the nodes run different major versions, whose catalogs cannot be compared";
			return false;
		}
		for (int i = 0; i < MTM_OBJECT_BUCKETS; i++)
		{
			if (strcmp(PQgetvalue(first, i, 0), PQgetvalue(other, i, 0)) != 0)
				buckets |= UINT64CONST(1) << i;
		}
	}
	return attempt->nodes != 0 && (buckets == 0 || compare_facts(attempt, buckets));
}

/* V4.  "history" has the signatures of the earlier marks that showed differences. */
static bool
is_confirmed(StringInfo history, uint64 signature)
{
	int			times = 0;

	appendBinaryStringInfo(history, (char *) &signature, sizeof(signature));
	if (!mtm_shared->eventual)
		return history->len / sizeof(uint64) >= 2;
	for (int i = 0; i < history->len / sizeof(uint64); i++)
		times += ((uint64 *) history->data)[i] == signature;
	return times >= MTM_MARK_SNAPSHOTS;
}

static char *
make_salt(void)
{
	char		bytes[16];
	char	   *salt = palloc0(2 * sizeof(bytes) + 1);

	if (!pg_strong_random(bytes, sizeof(bytes)))
		elog(ERROR, "could not generate a random salt");
	hex_encode(bytes, sizeof(bytes), salt);
	return salt;
}

List *
mtm_verify_objects(MtmVerify *verify, int64 max_rows, MtmTableResult *result)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "multimaster objects", ALLOCSET_DEFAULT_SIZES);
	TimestampTz deadline = TimestampTzPlusMilliseconds(mtm_steady_time(), mtm_verify_timeout);
	const char *salt = make_salt();
	StringInfoData history;
	Attempt		attempt;
	bool		decided;

	initStringInfo(&history);
	for (int n = 1;; n++)
	{
		MemoryContext outer = MemoryContextSwitchTo(context);
		bool		complete;

		attempt = (Attempt) {.verify = verify,.salt = salt,.max_rows = max_rows};
		complete = compare_at_mark(&attempt);
		MemoryContextSwitchTo(outer);
		decided = complete && (attempt.n_differences == 0 || is_confirmed(&history, attempt.signature));
		if (!mtm_verify_should_retry(verify) && (decided || !complete))
			break;

		/* large catalogs can use up the time before the necessary marks are taken */
		if (n >= MTM_MARK_SNAPSHOTS && mtm_steady_time() >= deadline)
			break;
		MemoryContextReset(context);
		if (n >= MTM_MARK_SNAPSHOTS)
			mtm_wait(Min(n, 50) * RETRY_MS, MTM_WAIT_VERIFY);
		CHECK_FOR_INTERRUPTS();
	}

	*result = (MtmTableResult) {.verdict = MTM_VERDICT_NOT_COMPARED,.detail = mtm_verify_problems(verify)};
	mtm_verify_release(verify);
	if (!decided)
	{
		if (result->detail == NULL)
			result->detail = pstrdup(attempt.obstacle != NULL ? attempt.obstacle :
									 "the definitions that seem to differ kept changing during the comparison");
		return NIL;
	}
	result->nodes = attempt.nodes;
	result->odd_nodes = attempt.odd_nodes;
	result->differences = attempt.n_differences;
	if (attempt.n_differences > 0)
		result->verdict = MTM_VERDICT_DIFFERS;
	else if (attempt.nodes == mtm_verify_members(verify))
		result->verdict = MTM_VERDICT_SAME;
	return attempt.differences;
}

static void
add_row(MtmRow *row, const char *kind, const MtmTableResult *result, MtmNodeSet odd, const char *detail)
{
	int			nodes[MTM_MAX_NODES];
	int			odd_nodes[MTM_MAX_NODES];
	int			n = 0;
	int			n_odd = 0;

	mtm_foreach_node(id, result->nodes)
		nodes[n++] = id;
	mtm_foreach_node(id, odd)
		odd_nodes[n_odd++] = id;
	mtm_row_text(row, "kind", kind);
	mtm_row_text(row, "verdict", mtm_verdict_name(result->verdict));
	mtm_row_ints(row, "nodes", nodes, n);
	mtm_row_ints(row, "odd_nodes", odd_nodes, n_odd);
	if (detail != NULL)
		mtm_row_text(row, "detail", detail);
	mtm_rows_add(row);
}

/* verify_objects(max_rows int8) */
Datum
mtm_verify_objects_sql(PG_FUNCTION_ARGS)
{
	MtmVerifyOptions options = {0};
	MtmVerify  *verify = mtm_verify_begin(&options);
	MtmTableResult result;
	MtmRow		row;
	ListCell   *lc;

	if (!PG_ARGISNULL(0) && PG_GETARG_INT64(0) < 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("argument \"%s\" must not be negative", "max_rows")));
	mtm_rows_begin(&row, fcinfo);
	foreach(lc, mtm_verify_objects(verify, PG_ARGISNULL(0) ? -1 : PG_GETARG_INT64(0), &result))
	{
		MtmObjectDifference *difference = lfirst(lc);

		mtm_row_text(&row, "object", difference->object);
		if (difference->property != NULL)
			mtm_row_text(&row, "property", difference->property);
		add_row(&row, "object", &result, difference->odd_nodes, difference->detail);
	}
	mtm_row_bigint(&row, "differences", result.differences);
	add_row(&row, "definitions", &result, result.odd_nodes, result.detail);
	mtm_verify_end(verify);
	return (Datum) 0;
}
