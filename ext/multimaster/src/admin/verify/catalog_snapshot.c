/*-------------------------------------------------------------------------
 *
 * catalog_snapshot.c
 *		SQL functions that describe a node's catalogs as they were at the mark.
 *
 * PostgreSQL looks up names in the current catalogs, whatever the snapshot of
 * the query is.  On a node that has applied DDL since the mark, definitions
 * would then read differently, or could not be printed at all (V3).  So, like
 * logical decoding, we install a snapshot for all catalog access, and discard
 * this session's caches before and after.  No user table is read meanwhile,
 * and nothing is written.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/transam.h"
#include "catalog/namespace.h"
#include "common/hashfn.h"
#include "utils/builtins.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/resowner.h"
#include "utils/snapmgr.h"

#include "objects.h"
#include "scan.h"

typedef struct Listing
{
	MtmRow		row;
	uint64		buckets;		/* a bit for each one to list */
} Listing;

StaticAssertDecl(MTM_OBJECT_BUCKETS <= 64, "a set of buckets must fit into a bigint");

PG_FUNCTION_INFO_V1(mtm_verify_object_digest);
PG_FUNCTION_INFO_V1(mtm_verify_object_facts);

/* Identifies the files of the relations that mtm_catalog_facts() reads */
static uint64
sum_of_files(Snapshot snapshot)
{
	Oid			local_tables = get_relname_relid("local_tables", get_namespace_oid("mtm", false));
	Relation	rel = table_open(RelationRelationId, AccessShareLock);
	SysScanDesc scan = systable_beginscan(rel, InvalidOid, false, snapshot, 0, NULL);
	HeapTuple	tuple;
	uint64		sum = 0;

	while ((tuple = systable_getnext(scan)) != NULL)
	{
		Form_pg_class form = (Form_pg_class) GETSTRUCT(tuple);

		if (form->oid < FirstUnpinnedObjectId || form->oid == local_tables)
			sum += hash_bytes_uint32_extended(form->relfilenode, form->oid);
	}
	systable_endscan(scan);
	table_close(rel, AccessShareLock);
	return sum;
}

/* After VACUUM FULL or REINDEX of a catalog, the mark leads to a file that is empty or gone */
static void
check_files(void)
{
	InvalidateCatalogSnapshot();
	if (sum_of_files(mtm_verify_snapshot()) != sum_of_files(NULL))
		ereport(ERROR,
				(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
				 errmsg("a system catalog was rewritten during the comparison")));
}

static void
describe_node(const MtmFactSink *sink)
{
	MemoryContext context = CurrentMemoryContext;
	ResourceOwner owner = CurrentResourceOwner;
	ErrorData  *volatile error = NULL;

	check_files();

	/* the caches can be discarded only after an error has been cleaned up */
	BeginInternalSubTransaction(NULL);
	MemoryContextSwitchTo(context);
	PG_TRY();
	{
		SetupHistoricSnapshot(mtm_verify_snapshot(), NULL);
		InvalidateSystemCaches();
		mtm_catalog_facts(sink, mtm_verify_snapshot());
	}
	PG_CATCH();
	{
		TeardownHistoricSnapshot(true);
		MemoryContextSwitchTo(context);
		error = CopyErrorData();
		FlushErrorState();
	}
	PG_END_TRY();
	TeardownHistoricSnapshot(false);
	RollbackAndReleaseCurrentSubTransaction();
	MemoryContextSwitchTo(context);
	CurrentResourceOwner = owner;
	InvalidateSystemCaches();

	if (error == NULL || error->sqlerrcode != ERRCODE_QUERY_CANCELED)
		check_files();
	if (error != NULL)
	{
		/* the coordinator reports only the primary message */
		if (error->context != NULL)
			error->message = psprintf("%s (%s)", error->message, error->context);
		ReThrowError(error);
	}
	mtm_sequence_facts(sink);
}

static uint64
hash_text(const char *text, uint64 seed)
{
	return hash_bytes_extended((const unsigned char *) text, strlen(text), seed);
}

static void
add_to_digest(const MtmFact *fact, void *arg)
{
	uint64	   *sums = arg;
	uint64		object = hash_text(fact->object, 0);

	sums[object % MTM_OBJECT_BUCKETS] += hash_text(fact->value, hash_text(fact->property, hash_text(fact->part, object)));
}

/* verify_object_digest(salt text): a row for each bucket */
Datum
mtm_verify_object_digest(PG_FUNCTION_ARGS)
{
	uint64		sums[MTM_OBJECT_BUCKETS] = {0};
	MtmFactSink sink = {add_to_digest, sums, text_to_cstring(PG_GETARG_TEXT_PP(0))};
	MtmRow		row;

	mtm_verify_check_caller();
	mtm_rows_begin(&row, fcinfo);
	describe_node(&sink);
	for (int i = 0; i < MTM_OBJECT_BUCKETS; i++)
	{
		mtm_row_int(&row, "bucket", i);
		mtm_row_bigint(&row, "sum", (int64) sums[i]);
		mtm_rows_add(&row);
	}
	return (Datum) 0;
}

static void
add_to_listing(const MtmFact *fact, void *arg)
{
	Listing    *listing = arg;

	if (!(listing->buckets & (UINT64CONST(1) << hash_text(fact->object, 0) % MTM_OBJECT_BUCKETS)))
		return;
	mtm_row_text(&listing->row, "object", fact->object);
	mtm_row_text(&listing->row, "part", fact->part);
	mtm_row_text(&listing->row, "property", fact->property);
	mtm_row_text(&listing->row, "value", fact->value);
	mtm_row_bigint(&listing->row, "version", fact->version);
	mtm_rows_add(&listing->row);
}

/* verify_object_facts(salt text, buckets int8) */
Datum
mtm_verify_object_facts(PG_FUNCTION_ARGS)
{
	Listing		listing = {.buckets = (uint64) PG_GETARG_INT64(1)};
	MtmFactSink sink = {add_to_listing, &listing, text_to_cstring(PG_GETARG_TEXT_PP(0))};

	mtm_verify_check_caller();
	mtm_rows_begin(&listing.row, fcinfo);
	describe_node(&sink);
	return (Datum) 0;
}
