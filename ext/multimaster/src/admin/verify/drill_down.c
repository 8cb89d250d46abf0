/*-------------------------------------------------------------------------
 *
 * drill_down.c
 *		From differing buckets to keys, columns and values.
 *
 * Each node lists the hashes of the suspect rows, sorted by the hash of the key, in a
 * cursor.  The coordinator merges the lists, and fetches the rows that it reports.
 * Memory use does not depend on the number of differences: the nodes sort within
 * work_mem, and the coordinator holds one batch from each.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "utils/memutils.h"

#include "coordinator.h"

#define BATCH_ROWS	5000
#define TID_LENGTH	sizeof("(4294967295,65535)")

/* Columns of mtm.verify_fetch() */
enum
{
	FETCH_NAME, FETCH_KEY_POSITION, FETCH_HASH, FETCH_VALUE
};

typedef struct Entry
{
	int64		key;
	int64		hash;
	char		tid[TID_LENGTH];
	int			flags;
} Entry;

typedef struct Batch
{
	int			next;
	int			count;
	Entry		entries[BATCH_ROWS];
} Batch;

/* What one node has under a key */
typedef struct KeyRows
{
	int64		copies;
	uint64		sum;
	int			flags;
	char		tid[TID_LENGTH];	/* of one of the rows */
} KeyRows;

typedef struct Merge
{
	MtmComparison *comparison;
	MtmVerify  *verify;
	MtmNodeSet	nodes;
	Batch	   *batches[MTM_MAX_NODES + 1];
	KeyRows		rows[MTM_MAX_NODES + 1];
	int64	   *undecided;
	int64		n_undecided;
} Merge;

/* The functions below that return bool return false if a node has dropped out. */

static bool
fetch_batches(Merge *merge, MtmNodeSet nodes)
{
	if (mtm_verify_run(merge->verify, nodes, "FETCH " CppAsString2(BATCH_ROWS) " FROM suspects", 0, NULL) != nodes)
		return false;
	mtm_foreach_node(id, nodes)
	{
		const PGresult *result = mtm_verify_result(merge->verify, id);
		Batch	   *batch = merge->batches[id];

		batch->next = 0;
		batch->count = Min(PQntuples(result), BATCH_ROWS);
		for (int i = 0; i < batch->count; i++)
		{
			Entry	   *entry = &batch->entries[i];

			entry->key = strtoi64(PQgetvalue(result, i, 0), NULL, 10);
			entry->hash = strtoi64(PQgetvalue(result, i, 1), NULL, 10);
			strlcpy(entry->tid, PQgetvalue(result, i, 2), TID_LENGTH);
			entry->flags = atoi(PQgetvalue(result, i, 3));
		}
	}
	return true;
}

static char *
undecided_literal(const MtmComparison *comparison)
{
	StringInfoData out;

	Assert(comparison->n_undecided <= MTM_MAX_UNDECIDED);
	initStringInfo(&out);
	appendStringInfoChar(&out, '{');
	for (int i = 0; i < comparison->n_undecided; i++)
		appendStringInfo(&out, "%s" INT64_FORMAT, i > 0 ? "," : "", comparison->undecided[i]);
	appendStringInfoChar(&out, '}');
	return out.data;
}

static bool
open_lists(Merge *merge, const char *buckets)
{
	MtmComparison *comparison = merge->comparison;
	const char *params[] = {
		comparison->nspname, comparison->relname, comparison->start, comparison->stop,
		psprintf("%d", merge->verify->options.rate), buckets != NULL ? buckets : "", undecided_literal(comparison)
	};

	/* the first fetch runs the whole scan, so the definitions are checked after it */
	return mtm_verify_run(merge->verify, merge->nodes,
						  "DECLARE suspects NO SCROLL CURSOR FOR SELECT key_hash, row_hash, tid, flags"
						  " FROM mtm.verify_list($1, $2, $3, $4, $5, $6, $7) ORDER BY 1, 2",
						  lengthof(params), params) == merge->nodes &&
		fetch_batches(merge, merge->nodes) && mtm_definition_is_stable(comparison);
}

/* NULL at the end of all lists */
static const Entry *
lowest_entry(const Merge *merge)
{
	const Entry *lowest = NULL;

	mtm_foreach_node(id, merge->nodes)
	{
		const Batch *batch = merge->batches[id];

		if (batch->next < batch->count && (lowest == NULL || batch->entries[batch->next].key < lowest->key))
			lowest = &batch->entries[batch->next];
	}
	return lowest;
}

static bool
consume_key(Merge *merge, int node, int64 key)
{
	Batch	   *batch = merge->batches[node];
	KeyRows    *rows = &merge->rows[node];

	memset(rows, 0, sizeof(KeyRows));
	while (batch->next < batch->count && batch->entries[batch->next].key == key)
	{
		const Entry *entry = &batch->entries[batch->next++];

		rows->flags |= entry->flags;
		if (entry->flags & (MTM_ROW_PRESENT | MTM_ROW_MISPLACED))
			memcpy(rows->tid, entry->tid, TID_LENGTH);
		if (entry->flags & MTM_ROW_PRESENT)
		{
			rows->copies++;
			rows->sum += (uint64) entry->hash;
		}
		if (batch->next == BATCH_ROWS && !fetch_batches(merge, MTM_NODE_BIT(node)))
			return false;
	}
	return true;
}

static char *
fetched_value(const PGresult *row, int column)
{
	return PQgetisnull(row, column, FETCH_VALUE) ? NULL : PQgetvalue(row, column, FETCH_VALUE);
}

static bool
same_field(const Merge *merge, MtmNodeSet holders, int column, int field)
{
	const PGresult *first = mtm_verify_result(merge->verify, mtm_first_node(holders));

	mtm_foreach_node(id, holders)
	{
		const PGresult *row = mtm_verify_result(merge->verify, id);

		if (column >= PQntuples(row) || strcmp(PQgetvalue(row, column, field), PQgetvalue(first, column, field)) != 0)
			return false;
	}
	return true;
}

/* Fills in the key and the differing columns, which point into the sessions' results */
static bool
fetch_values(Merge *merge, MtmRowDifference *difference)
{
	MtmNodeSet	holders = 0;
	const PGresult *first;
	int			n;

	mtm_foreach_node(id, merge->nodes)
	{
		const char *params[] = {merge->comparison->nspname, merge->comparison->relname, merge->rows[id].tid};

		if (difference->copies[id] == 0)
			continue;
		if (mtm_verify_run(merge->verify, MTM_NODE_BIT(id),
						   "SELECT attname, key_position, hash, value FROM mtm.verify_fetch($1, $2, $3)"
						   " ORDER BY key_position, attname COLLATE \"C\"", lengthof(params), params) == 0)
			return false;
		holders |= MTM_NODE_BIT(id);
	}

	first = mtm_verify_result(merge->verify, mtm_first_node(holders));
	n = PQntuples(first);
	difference->key_columns = palloc(sizeof(char *) * n);
	difference->key_values = palloc(sizeof(char *) * n);
	difference->columns = palloc(sizeof(char *) * n);
	mtm_foreach_node(id, holders)
		difference->values[id] = palloc(sizeof(char *) * n);
	for (int i = 0; i < n; i++)
	{
		if (atoi(PQgetvalue(first, i, FETCH_KEY_POSITION)) > 0)
		{
			difference->key_columns[difference->n_keys] = PQgetvalue(first, i, FETCH_NAME);
			difference->key_values[difference->n_keys++] = fetched_value(first, i);
		}
		else if (!same_field(merge, holders, i, FETCH_NAME))
			return false;		/* altered since it was listed */
		else if (!difference->misplaced && !same_field(merge, holders, i, FETCH_HASH))
		{
			mtm_foreach_node(id, holders)
				difference->values[id][difference->n_columns] = fetched_value(mtm_verify_result(merge->verify, id), i);
			difference->columns[difference->n_columns++] = PQgetvalue(first, i, FETCH_NAME);
		}
	}
	return true;
}

static bool
report(Merge *merge, MtmRowDifference *difference)
{
	const MtmVerifyOptions *options = &merge->verify->options;
	MtmTableResult *result = merge->comparison->result;

	difference->relation = result->relation;
	difference->nodes = merge->nodes;
	if (options->on_difference != NULL && (options->max_rows < 0 || result->differences < options->max_rows))
	{
		if (!fetch_values(merge, difference))
			return false;
		options->on_difference(difference, options->arg);
	}
	result->differences++;
	result->nodes = merge->nodes;
	result->odd_nodes |= difference->odd_nodes;
	return true;
}

static bool
report_misplaced(Merge *merge)
{
	MtmRowDifference difference = {.misplaced = true};

	mtm_foreach_node(id, merge->nodes)
	{
		if (!(merge->rows[id].flags & MTM_ROW_MISPLACED))
			continue;
		difference.odd_nodes |= MTM_NODE_BIT(id);
		difference.copies[id] = 1;
	}
	return report(merge, &difference);
}

static bool
compare_key(Merge *merge, int64 key)
{
	MtmRowDifference difference = {0};
	const KeyRows *rows = merge->rows;
	int			flags = 0;

	mtm_foreach_node(id, merge->nodes)
	{
		if (!consume_key(merge, id, key))
			return false;
		flags |= rows[id].flags;
		difference.copies[id] = rows[id].copies;
		difference.variant[id] = id;
		mtm_foreach_node(other, merge->nodes & (MTM_NODE_BIT(id) - 1))
		{
			if (rows[other].copies == rows[id].copies && rows[other].sum == rows[id].sum)
				difference.variant[id] = difference.variant[other];
		}
	}
	if ((flags & MTM_ROW_MISPLACED) && !report_misplaced(merge))
		return false;
	difference.odd_nodes = mtm_odd_nodes(merge->verify, merge->nodes, difference.variant);
	if (difference.odd_nodes == 0)
		return true;
	if (!(flags & MTM_ROW_CHANGED))
		return report(merge, &difference);

	/* the change may just not have arrived everywhere */
	if (merge->n_undecided < MTM_MAX_UNDECIDED)
		merge->undecided[merge->n_undecided] = key;
	merge->n_undecided++;
	return true;
}

/*
 * Reports the differences in the buckets marked '1', or with NULL among the undecided
 * keys, and replaces the undecided keys.  The mark must be a confirming one.
 */
bool
mtm_drill_down(MtmComparison *comparison, const char *buckets)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "multimaster lists", ALLOCSET_DEFAULT_SIZES);
	MemoryContext key_context = AllocSetContextCreate(context, "multimaster key", ALLOCSET_DEFAULT_SIZES);
	MemoryContext outer = MemoryContextSwitchTo(context);
	Merge		merge = {.comparison = comparison,.verify = comparison->verify,.nodes = comparison->verify->marked};
	const Entry *entry;
	bool		ok;

	merge.undecided = palloc(sizeof(int64) * MTM_MAX_UNDECIDED);
	mtm_foreach_node(id, merge.nodes)
		merge.batches[id] = palloc(sizeof(Batch));
	MemoryContextSwitchTo(key_context);
	ok = open_lists(&merge, buckets);
	while (ok && (entry = lowest_entry(&merge)) != NULL)
	{
		CHECK_FOR_INTERRUPTS();
		ok = compare_key(&merge, entry->key);
		MemoryContextReset(key_context);
	}
	(void) mtm_verify_run(merge.verify, merge.nodes, "CLOSE suspects", 0, NULL);
	MemoryContextSwitchTo(outer);

	if (ok)
	{
		Size		size = sizeof(int64) * Min(merge.n_undecided, MTM_MAX_UNDECIDED);

		comparison->undecided = memcpy(palloc(size), merge.undecided, size);
		comparison->n_undecided = merge.n_undecided;
	}
	MemoryContextDelete(context);
	return ok;
}
