/*-------------------------------------------------------------------------
 *
 * compare.c
 *		Reaching a verdict on one table, or on one slice of it.
 *
 * Equal digests settle the matter at any mark.  Anything else is only a suspicion,
 * which is examined at a new mark (V4).  An attempt that concurrent DDL has spoiled is
 * retried (V3).  A node that cannot read the table is left out, and the others are
 * still compared (V2).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "port/pg_bitutils.h"
#include "utils/builtins.h"
#include "utils/memutils.h"

#include "coordinator.h"
#include "record_private.h"

#define MAX_ATTEMPTS	20
/* Asynchronous mode: so many looks at keys that keep changing */
#define MAX_ROUNDS		5

/* Columns of mtm.verify_digest() */
enum
{
	DIGEST_SHAPE, DIGEST_ROWS, DIGEST_MISPLACED, DIGEST_SUMS
};

typedef enum Outcome
{
	OUTCOME_DECIDED,			/* for the nodes that hold the mark */
	OUTCOME_SUSPECT,			/* needs a confirming mark */
	OUTCOME_UNDECIDED,			/* some keys were being changed */
	OUTCOME_FAILED				/* a node dropped out */
} Outcome;

/* The majority is of all members: the nodes that were not compared might disagree */
MtmNodeSet
mtm_odd_nodes(const MtmVerify *verify, MtmNodeSet nodes, const int *variant)
{
	mtm_foreach_node(id, nodes)
	{
		MtmNodeSet	alike = 0;

		mtm_foreach_node(other, nodes)
		{
			if (variant[other] == variant[id])
				alike |= MTM_NODE_BIT(other);
		}
		if (alike == nodes || 2 * pg_popcount32(alike) > pg_popcount32(verify->members))
			return nodes & ~alike;
	}
	return nodes;
}

static void
add_detail(MtmTableResult *result, const char *detail)
{
	if (detail != NULL)
		result->detail = result->detail ? psprintf("%s; %s", result->detail, detail) : pstrdup(detail);
}

static const char *
digest_field(const MtmVerify *verify, int node, int field)
{
	return PQgetvalue(mtm_verify_result(verify, node), 0, field);
}

/* V3: have the definitions stayed the same since the mark, on all nodes that hold it? */
bool
mtm_definition_is_stable(MtmComparison *comparison)
{
	const char *params[] = {comparison->nspname, comparison->relname};
	MtmNodeSet	nodes = comparison->verify->marked;

	return mtm_verify_run(comparison->verify, nodes, "SELECT mtm.verify_unchanged($1, $2)", 2, params) == nodes;
}

/* Rows cannot be matched unless all nodes have the table, with the same columns and key */
static MtmNodeSet
find_odd_shapes(const MtmVerify *verify, char **description)
{
	const char *shapes[MTM_MAX_NODES + 1] = {0};
	int			variant[MTM_MAX_NODES + 1] = {0};
	MtmNodeSet	odd;

	mtm_foreach_node(id, verify->marked)
	{
		shapes[id] = PQgetisnull(mtm_verify_result(verify, id), 0, DIGEST_SHAPE) ? "does not exist" :
			psprintf("has columns (%s)", digest_field(verify, id, DIGEST_SHAPE));
		variant[id] = id;
		for (int other = 1; other < id; other++)
		{
			if (shapes[other] != NULL && strcmp(shapes[other], shapes[id]) == 0)
				variant[id] = variant[other];
		}
	}
	odd = mtm_odd_nodes(verify, verify->marked, variant);
	if (odd != 0)
		*description = psprintf("the table %s", mtm_describe_by_node(shapes, verify->marked, odd));
	return odd;
}

/* Returns the argument for mtm_drill_down(), or NULL if there is nothing to look into */
static char *
find_suspect_buckets(const MtmVerify *verify)
{
	const char *first = digest_field(verify, mtm_first_node(verify->marked), DIGEST_SUMS);
	char	   *buckets = palloc0(MTM_BUCKETS + 1);
	bool		suspect = false;

	memset(buckets, '0', MTM_BUCKETS);
	mtm_foreach_node(id, verify->marked)
	{
		const char *sums = digest_field(verify, id, DIGEST_SUMS);

		if (strlen(sums) != MTM_BUCKETS * MTM_BUCKET_DIGITS)
			elog(ERROR, "node %d sent a digest of unexpected length", id);
		for (int i = 0; i < MTM_BUCKETS; i++)
		{
			if (memcmp(first + i * MTM_BUCKET_DIGITS, sums + i * MTM_BUCKET_DIGITS, MTM_BUCKET_DIGITS) != 0)
				buckets[i] = '1';
		}
		suspect |= strcmp(digest_field(verify, id, DIGEST_MISPLACED), "0") != 0;
	}
	return suspect || strchr(buckets, '1') != NULL ? buckets : NULL;
}

static Outcome
compare_rows(MtmComparison *comparison, const char *buckets)
{
	if (!mtm_drill_down(comparison, buckets))
		return OUTCOME_FAILED;
	return comparison->n_undecided > 0 ? OUTCOME_UNDECIDED : OUTCOME_DECIDED;
}

static Outcome
compare_digests(MtmComparison *comparison, bool confirm)
{
	MtmVerify  *verify = comparison->verify;
	MtmTableResult *result = comparison->result;
	const char *params[] = {
		comparison->nspname, comparison->relname, comparison->start, comparison->stop,
		psprintf("%d", verify->options.rate)
	};
	MtmNodeSet	odd;
	char	   *description = NULL;
	char	   *buckets;

	if (mtm_verify_run(verify, verify->marked,
					   "SELECT shape, rows, misplaced, sums FROM mtm.verify_digest($1, $2, $3, $4, $5)",
					   lengthof(params), params) == 0 || mtm_verify_should_retry(verify))
		return OUTCOME_FAILED;
	result->rows = 0;
	mtm_foreach_node(id, verify->marked)
		result->rows = Max(result->rows, strtoi64(digest_field(verify, id, DIGEST_ROWS), NULL, 10));

	odd = find_odd_shapes(verify, &description);
	if (odd != 0)
	{
		if (!confirm)
			return OUTCOME_SUSPECT;
		if (!mtm_definition_is_stable(comparison))
			return OUTCOME_FAILED;
		result->odd_nodes = odd;
		result->differences++;
		add_detail(result, description);
		comparison->stop = MTM_NO_BOUND;	/* further slices would say the same */
		return OUTCOME_DECIDED;
	}

	/* the table got its name after the mark */
	if (PQgetisnull(mtm_verify_result(verify, mtm_first_node(verify->marked)), 0, DIGEST_SHAPE))
		return OUTCOME_FAILED;

	buckets = find_suspect_buckets(verify);
	if (buckets == NULL)
		return OUTCOME_DECIDED;
	return confirm ? compare_rows(comparison, buckets) : OUTCOME_SUSPECT;
}

/* Lets one node choose where the slice ends */
static bool
choose_stop(MtmComparison *comparison, int64 bytes)
{
	MtmVerify  *verify = comparison->verify;
	int			node = mtm_first_node(verify->marked);
	const char *params[] = {
		comparison->nspname, comparison->relname, comparison->start, psprintf(INT64_FORMAT, bytes)
	};

	if (mtm_verify_run(verify, MTM_NODE_BIT(node),
					   "SELECT coalesce(mtm.verify_slice_end($1, $2, $3, $4), '" MTM_NO_BOUND "')",
					   lengthof(params), params) == 0)
		return false;
	comparison->stop = pstrdup(PQgetvalue(mtm_verify_result(verify, node), 0, 0));
	return true;
}

static Outcome
attempt(MtmComparison *comparison, int64 slice_bytes, bool confirm)
{
	if (comparison->verify->marked == 0 || mtm_verify_should_retry(comparison->verify))
		return OUTCOME_FAILED;
	if (comparison->stop == NULL && !choose_stop(comparison, slice_bytes))
		return OUTCOME_FAILED;
	if (comparison->n_undecided > 0)
		return compare_rows(comparison, NULL);
	return compare_digests(comparison, confirm);
}

static void
set_verdict(MtmComparison *comparison, Outcome outcome)
{
	MtmVerify  *verify = comparison->verify;
	MtmTableResult *result = comparison->result;

	if (outcome == OUTCOME_DECIDED)
		result->nodes = verify->marked;
	if (result->differences > 0)
		result->verdict = MTM_VERDICT_DIFFERS;
	else
		result->verdict = result->nodes == verify->members ? MTM_VERDICT_SAME : MTM_VERDICT_NOT_COMPARED;

	if (comparison->n_undecided > 0)
	{
		add_detail(result, psprintf(INT64_FORMAT " %s kept changing", comparison->n_undecided,
									comparison->n_undecided == 1 ? "row" : "rows"));
		if (!verify->options.exact)
			add_detail(result, "an exact comparison pauses the writers briefly to compare such rows");
		else if (verify->exact_problem != NULL)
			add_detail(result, psprintf("could not pause the writers: %s", verify->exact_problem));
	}
	add_detail(result, mtm_verify_problems(verify));
	if (outcome != OUTCOME_DECIDED && result->detail == NULL)
		add_detail(result, "the table kept being replaced or altered during the comparison");
	if (outcome != OUTCOME_DECIDED && result->differences > 0)
		add_detail(result, "there may be more differences");
	Assert(result->verdict != MTM_VERDICT_SAME || result->detail == NULL);
}

/* Returns false if the table is gone */
static bool
compare(MtmComparison *comparison, Oid relid, int64 slice_bytes)
{
	MtmVerify  *verify = comparison->verify;
	MtmTableResult *result = comparison->result;
	Outcome		outcome = OUTCOME_FAILED;
	bool		confirm = false;
	int			rounds = 0;

	for (int i = 0; i < MAX_ATTEMPTS; i++)
	{
		int64		reported = result->differences;

		if (i > 0 || mtm_steady_time() >= verify->reuse_until)
			(void) mtm_verify_mark(verify, confirm);
		if (!mtm_verify_relation_name(relid, &comparison->nspname, &comparison->relname))
		{
			if (reported == 0)
				return false;
			break;
		}
		result->relation = quote_qualified_identifier(comparison->nspname, comparison->relname);

		outcome = attempt(comparison, slice_bytes, confirm);
		confirm |= outcome == OUTCOME_SUSPECT;
		mtm_foreach_node(id, verify->members & ~verify->marked)
		{
			if (!verify->sessions[id].transient)
				verify->excluded |= MTM_NODE_BIT(id);
		}

		if (outcome == OUTCOME_DECIDED || verify->excluded == verify->members)
			break;
		/* a retry would report the same rows again */
		if (outcome == OUTCOME_FAILED && result->differences > reported)
			break;
		if (outcome == OUTCOME_UNDECIDED && (++rounds == MAX_ROUNDS || comparison->n_undecided > MTM_MAX_UNDECIDED))
			break;
	}
	set_verdict(comparison, outcome);
	return true;
}

/* With slice_bytes = 0, the rest of the table is compared */
static bool
compare_range(MtmVerify *verify, Oid relid, const char *start, int64 slice_bytes, MtmTableResult *result)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "multimaster table", ALLOCSET_DEFAULT_SIZES);
	MemoryContext outer = MemoryContextSwitchTo(context);
	MtmComparison comparison = {
		.verify = verify,
		.result = result,
		.start = start != NULL ? start : MTM_NO_BOUND,
		.stop = slice_bytes > 0 ? NULL : MTM_NO_BOUND
	};
	MtmNodeSet	damaged = 0;
	bool		exists;

	memset(result, 0, sizeof(MtmTableResult));
	exists = compare(&comparison, relid, slice_bytes);

	/* the next table needs a new mark to get the excluded nodes back */
	mtm_foreach_node(id, verify->excluded)
	{
		if (verify->sessions[id].conn != NULL)
			verify->reuse_until = 0;
		if (verify->sessions[id].damaged)
			damaged |= MTM_NODE_BIT(id);
	}
	verify->excluded = 0;

	/* Its rows were not compared, but a node that has lost them is a problem for the status. */
	if (exists && damaged != 0)
		mtm_record_result(mtm_record_clock(), result->relation, MTM_VERDICT_DIFFERS, damaged, 0);

	MemoryContextSwitchTo(outer);
	result->relation = exists ? pstrdup(result->relation) : NULL;
	result->detail = result->detail != NULL ? pstrdup(result->detail) : NULL;
	if (exists && comparison.stop != NULL && strcmp(comparison.stop, MTM_NO_BOUND) != 0)
		result->resume_at = pstrdup(comparison.stop);
	MemoryContextDelete(context);
	return exists;
}

bool
mtm_verify_table(MtmVerify *verify, Oid relid, MtmTableResult *result)
{
	return compare_range(verify, relid, NULL, 0, result);
}

bool
mtm_verify_slice(MtmVerify *verify, Oid relid, const char *start, int64 bytes, MtmTableResult *result)
{
	bool		exists;

	Assert(bytes > 0);
	exists = compare_range(verify, relid, start, bytes, result);
	mtm_verify_release(verify);
	return exists;
}
