/*-------------------------------------------------------------------------
 *
 * node_functions.c
 *		SQL functions with which the coordinator reads a node at a mark.
 *
 * Tables are identified by schema and name, since OIDs differ between nodes.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/tableam.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "executor/tstoreReceiver.h"
#include "funcapi.h"
#include "utils/builtins.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"

#include "scan.h"

/* Not zero, so that the rows of a table without columns count */
#define KEY_SEED	1

typedef struct Digest
{
	int64		rows;
	int64		misplaced;
	uint64		sums[MTM_BUCKETS];
} Digest;

typedef struct Listing
{
	ReturnSetInfo *result;
	const char *buckets;		/* '1' for each bucket to list; NULL: use keys */
	const int64 *keys;			/* sorted */
	int			n_keys;
} Listing;

PG_FUNCTION_INFO_V1(mtm_verify_digest);
PG_FUNCTION_INFO_V1(mtm_verify_list);
PG_FUNCTION_INFO_V1(mtm_verify_fetch);
PG_FUNCTION_INFO_V1(mtm_verify_slice_end);
PG_FUNCTION_INFO_V1(mtm_verify_unchanged);
PG_FUNCTION_INFO_V1(mtm_verify_query);

/* An empty array is no bound */
static ArrayType *
bound_argument(FunctionCallInfo fcinfo, int n)
{
	ArrayType  *bound = PG_GETARG_ARRAYTYPE_P(n);

	return ARR_NDIM(bound) > 0 ? bound : NULL;
}

static MtmScanTable *
open_argument(FunctionCallInfo fcinfo, bool missing_ok)
{
	return mtm_scan_table_open(NameStr(*PG_GETARG_NAME(0)), NameStr(*PG_GETARG_NAME(1)), missing_ok);
}

/* The first arguments are nspname, relname, start, stop and rate */
static char *
scan_arguments(FunctionCallInfo fcinfo, void (*visit) (MtmScanTable *, int, void *), void *arg)
{
	MtmScan		scan = {
		.nspname = NameStr(*PG_GETARG_NAME(0)),
		.relname = NameStr(*PG_GETARG_NAME(1)),
		.start = bound_argument(fcinfo, 2),
		.stop = bound_argument(fcinfo, 3),
		.rate = PG_GETARG_INT32(4),
		.visit = visit,
		.arg = arg
	};

	return mtm_scan(&scan);
}

/* Hashes are added, because with XOR two equal rows would cancel out */
static void
add_to_digest(MtmScanTable *table, int flags, void *arg)
{
	Digest	   *digest = arg;
	uint64		key;

	if (!(flags & MTM_ROW_PRESENT))
		return;
	key = mtm_hash_columns(table, true, false, KEY_SEED);
	digest->sums[key % MTM_BUCKETS] += mtm_hash_columns(table, false, false, key);
	digest->rows++;
	digest->misplaced += mtm_row_is_misplaced(table);
}

Datum
mtm_verify_digest(PG_FUNCTION_ARGS)
{
	Digest	   *digest = palloc0(sizeof(Digest));
	char	   *sums = palloc0(MTM_BUCKETS * MTM_BUCKET_DIGITS + 1);
	char	   *shape;
	MtmRow		row;

	mtm_verify_check_caller();
	shape = scan_arguments(fcinfo, add_to_digest, digest);
	hex_encode((char *) digest->sums, sizeof(digest->sums), sums);

	mtm_row_begin(&row, fcinfo);
	if (shape != NULL)
		mtm_row_text(&row, "shape", shape);
	mtm_row_bigint(&row, "rows", digest->rows);
	mtm_row_bigint(&row, "misplaced", digest->misplaced);
	mtm_row_text(&row, "sums", sums);
	return mtm_row_result(&row);
}

static int
compare_keys(const void *a, const void *b)
{
	return (*(const int64 *) a > *(const int64 *) b) - (*(const int64 *) a < *(const int64 *) b);
}

/* V4: these hashes are of the values' text */
static void
put_entry(Listing *listing, MtmScanTable *table, int flags)
{
	int64		key = (int64) mtm_hash_columns(table, true, true, KEY_SEED);
	Datum		values[4];
	bool		nulls[4] = {false};

	if (listing->buckets == NULL && bsearch(&key, listing->keys, listing->n_keys, sizeof(int64), compare_keys) == NULL)
		return;
	values[0] = Int64GetDatum(key);
	values[1] = Int64GetDatum((int64) mtm_hash_columns(table, false, true, key));
	values[2] = PointerGetDatum(&table->row->tts_tid);
	values[3] = Int32GetDatum(flags);
	tuplestore_putvalues(listing->result->setResult, listing->result->setDesc, values, nulls);
}

static void
add_to_listing(MtmScanTable *table, int flags, void *arg)
{
	Listing    *listing = arg;

	if (listing->buckets == NULL ||
		listing->buckets[mtm_hash_columns(table, true, false, KEY_SEED) % MTM_BUCKETS] == '1')
		put_entry(listing, table, flags);
	if (listing->buckets != NULL && (flags & MTM_ROW_PRESENT) && mtm_row_is_misplaced(table))
		put_entry(listing, table, MTM_ROW_MISPLACED);
}

/* verify_list(..., buckets text, keys int8[]): one of the two is empty */
Datum
mtm_verify_list(PG_FUNCTION_ARGS)
{
	char	   *buckets = text_to_cstring(PG_GETARG_TEXT_PP(5));
	ArrayType  *keys = PG_GETARG_ARRAYTYPE_P(6);
	Listing		listing = {
		.result = (ReturnSetInfo *) fcinfo->resultinfo,
		.buckets = buckets[0] != '\0' ? buckets : NULL,
		.keys = (int64 *) ARR_DATA_PTR(keys),
		.n_keys = ArrayGetNItems(ARR_NDIM(keys), ARR_DIMS(keys))
	};

	mtm_verify_check_caller();
	if (array_contains_nulls(keys) || strlen(buckets) != (listing.n_keys > 0 ? 0 : MTM_BUCKETS))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("invalid selection of buckets or keys")));
	InitMaterializedSRF(fcinfo, 0);
	if (scan_arguments(fcinfo, add_to_listing, &listing) == NULL)
		mtm_raise_table_changed();
	return (Datum) 0;
}

/* verify_fetch(nspname, relname, tid): a row for each column */
Datum
mtm_verify_fetch(PG_FUNCTION_ARGS)
{
	ItemPointer tid = (ItemPointer) PG_GETARG_POINTER(2);
	MtmScanTable *table;
	MtmRow		row;

	mtm_verify_check_caller();
	mtm_rows_begin(&row, fcinfo);
	table = open_argument(fcinfo, false);
	if (!ItemPointerIsValid(tid) || !BlockNumberIsValid(ItemPointerGetBlockNumber(tid)) ||
		!table_tuple_fetch_row_version(table->rel, tid, mtm_verify_snapshot(), table->row))
		ereport(ERROR,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("could not fetch row (%u,%u), which a scan of the table returned",
						ItemPointerGetBlockNumberNoCheck(tid), ItemPointerGetOffsetNumberNoCheck(tid))));
	slot_getallattrs(table->row);
	for (MtmScanColumn *column = table->columns; column < table->columns + table->n_columns; column++)
	{
		char	   *value = mtm_column_display(table, column);

		mtm_row_text(&row, "attname", NameStr(column->att->attname));
		mtm_row_int(&row, "key_position", column->key_position);
		mtm_row_bigint(&row, "hash", (int64) mtm_hash_column(table, column, true, KEY_SEED));
		if (value != NULL)
			mtm_row_text(&row, "value", value);
		mtm_rows_add(&row);
	}
	mtm_scan_table_close(table);
	return (Datum) 0;
}

/* verify_slice_end(nspname, relname, start text[], bytes int8) */
Datum
mtm_verify_slice_end(PG_FUNCTION_ARGS)
{
	MtmScanTable *table;
	ArrayType  *end;

	mtm_verify_check_caller();
	table = open_argument(fcinfo, true);
	if (table == NULL)
		PG_RETURN_NULL();
	end = mtm_key_range_end(table, bound_argument(fcinfo, 2), PG_GETARG_INT64(3));
	mtm_scan_table_close(table);
	if (end == NULL)
		PG_RETURN_NULL();
	PG_RETURN_ARRAYTYPE_P(end);
}

/* verify_unchanged(nspname, relname): V3, before a difference is believed */
Datum
mtm_verify_unchanged(PG_FUNCTION_ARGS)
{
	MtmScanTable *table;

	mtm_verify_check_caller();
	table = open_argument(fcinfo, true);
	if (table != NULL)
	{
		if (mtm_definition_changed(table->rel))
			mtm_raise_table_changed();
		mtm_scan_table_close(table);
	}
	else if (!mtm_mark_has_one_snapshot() &&
			 (mtm_catalog_changed(RelationRelationId) || mtm_catalog_changed(NamespaceRelationId)))
		mtm_raise_table_changed();	/* the DDL that creates it may have been on its way */
	PG_RETURN_VOID();
}

/* verify_query(query text): runs a SELECT with the mark's snapshot */
Datum
mtm_verify_query(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	char	   *query = text_to_cstring(PG_GETARG_TEXT_PP(0));
	SPIExecuteOptions options = {.read_only = true,.must_return_tuples = true};

	mtm_verify_check_caller();
	InitMaterializedSRF(fcinfo, MAT_SRF_USE_EXPECTED_DESC);
	options.dest = CreateDestReceiver(DestTuplestore);
	SetTuplestoreDestReceiverParams(options.dest, result->setResult, CurrentMemoryContext, false, result->setDesc,
									"the result of the query does not match the column definition list");
	AcceptInvalidationMessages();
	PushCopiedSnapshot(mtm_verify_snapshot());
	mtm_lock_scope_begin();
	if (SPI_connect() != SPI_OK_CONNECT || SPI_execute_extended(query, &options) < 0)
		elog(ERROR, "could not run a query at the mark");
	SPI_finish();
	mtm_lock_scope_end();
	PopActiveSnapshot();
	return (Datum) 0;
}
