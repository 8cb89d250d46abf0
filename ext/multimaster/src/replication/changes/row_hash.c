/*-------------------------------------------------------------------------
 *
 * row_hash.c
 *		Transient index over whole rows of a table without a suitable one.
 *
 * All searches of a local transaction share one scan of the table.  The scan advances only
 * when a row is not among those already read, and remembers each row's location by a hash of
 * its columns.  All tables share one map, which spills to disk beyond maintenance_work_mem.
 *
 * Most of the rows read are never wanted, so the scan computes only a quick hash, which does
 * not detoast long values or call functions of data types.  A row gets its full hash when a
 * search asks for its quick hash.
 *
 * H1. Identical rows have the same hashes.  Rows that are merely equal need not.
 * H2. The map only suggests candidates, which the caller compares.  A version that is no
 *	   longer visible never will be again, and is removed.
 * H3. Each row that was visible to the scan, or that we wrote since, is in the map exactly
 *	   once or still ahead of the scan.  Rows that other processes commit meanwhile may be
 *	   missing, so a failed search proves nothing unless it is this transaction's turn.
 * H4. Identical rows are always suggested in the same order.  We therefore change the one that
 *	   we have locked, and a prepared transaction holds no more rows than on its origin.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/detoast.h"
#include "access/tableam.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/bufmgr.h"
#include "utils/datum.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/typcache.h"

#include "capture/writeset/capture.h"
#include "row_hash.h"
#include "tid_map.h"

/* Of a longer value, the quick hash covers only the length */
#define QUICK_BYTES		256

/* Each step of the scan reads this many blocks, plus a fraction of those already read */
#define STEP_BLOCKS		4
#define STEP_FRACTION	8

typedef enum KeyKind
{
	KEY_QUICK,
	KEY_FULL,
	N_KEY_KINDS
} KeyKind;

typedef struct HashedTable
{
	Oid			relid;			/* hash key */
	uint64		index_cost;
	uint32		number;			/* distinguishes its keys in the map */
	bool	   *use;			/* by attno - 1; NULL before the first search */
	bool	   *by_image;		/* identical values have the same bytes */
	BlockNumber next_block;		/* the part that is still to be scanned */
	BlockNumber end_block;
} HashedTable;

static struct
{
	MemoryContext context;		/* NULL if there is no state */
	MemoryContext temp;			/* for one hash computation */
	HTAB	   *tables;
	MtmTidMap  *map;
	uint32		n_scans;
	MemoryContextCallback cleanup;
}			state;

static void
forget_state(void *arg)
{
	state.context = NULL;
}

static void
create_state(void)
{
	MemoryContext context = AllocSetContextCreate(TopTransactionContext, "multimaster row hash", ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	HASHCTL		ctl = {.keysize = sizeof(Oid),.entrysize = sizeof(HashedTable),.hcxt = context};

	state.temp = AllocSetContextCreate(context, "multimaster row hash values", ALLOCSET_SMALL_SIZES);
	state.tables = hash_create("multimaster hashed tables", 16, &ctl, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	state.map = mtm_tid_map_create((Size) maintenance_work_mem * 1024);
	state.n_scans = 0;
	state.cleanup.func = forget_state;
	MemoryContextRegisterResetCallback(context, &state.cleanup);
	state.context = context;
	MemoryContextSwitchTo(old);
}

void
mtm_row_hash_discard(void)
{
	if (state.context != NULL)
		MemoryContextDelete(state.context);
}

static HashedTable *
get_table(Relation rel)
{
	HashedTable *table;
	bool		found;

	if (state.context == NULL)
		create_state();
	table = hash_search(state.tables, &RelationGetRelid(rel), HASH_ENTER, &found);
	if (!found)
		*table = (HashedTable) {.relid = RelationGetRelid(rel)};
	return table;
}

uint64 *
mtm_row_hash_index_cost(Relation rel)
{
	return &get_table(rel)->index_cost;
}

/* For a type whose identical values can differ in their bytes */
static uint32
hash_by_type(Form_pg_attribute att, Datum value)
{
	TypeCacheEntry *type = lookup_type_cache(att->atttypid, TYPECACHE_HASH_PROC_FINFO);
	Oid			output;
	bool		is_varlena;
	int			settings;
	char	   *text;

	if (OidIsValid(type->hash_proc_finfo.fn_oid))
		return DatumGetUInt32(FunctionCall1Coll(&type->hash_proc_finfo, att->attcollation, value));
	getTypeOutputInfo(att->atttypid, &output, &is_varlena);
	settings = mtm_text_settings_begin();
	text = OidOutputFunctionCall(output, value);
	mtm_text_settings_end(settings);
	return hash_bytes((unsigned char *) text, strlen(text));
}

static uint64
make_key(const HashedTable *table, KeyKind kind, uint32 hash)
{
	const uint32 prefix = table->number * N_KEY_KINDS + kind;

	/* the low bits select the bucket */
	return (uint64) prefix << 32 | (hash ^ murmurhash32(prefix));
}

/* H1.  A quick hash that omits nothing is returned as a KEY_FULL. */
static uint64
row_key(const HashedTable *table, KeyKind kind, TupleDesc desc, const Datum *values, const bool *isnull)
{
	MemoryContext old = MemoryContextSwitchTo(state.temp);
	bool		partial = false;
	uint32		hash = 0;

	for (int i = 0; i < desc->natts; i++)
	{
		Form_pg_attribute att = TupleDescAttr(desc, i);
		uint32		one;

		if (!table->use[i] || isnull[i])
			one = 0;
		else if (!table->by_image[i])
		{
			partial = true;
			one = kind == KEY_QUICK ? 1 : hash_by_type(att, values[i]);
		}
		else if (kind == KEY_QUICK && att->attlen == -1 && toast_raw_datum_size(values[i]) > QUICK_BYTES)
		{
			partial = true;
			one = toast_raw_datum_size(values[i]);
		}
		else if (att->attbyval)
		{
			Datum		stored = 0;

			/* a Datum may or may not be sign-extended */
			store_att_byval(&stored, values[i], att->attlen);
			one = hash_bytes((unsigned char *) &stored, att->attlen);
		}
		else
			one = datum_image_hash(values[i], false, att->attlen);
		hash = hash_combine(hash, one);
	}
	MemoryContextSwitchTo(old);
	MemoryContextReset(state.temp);
	return make_key(table, kind == KEY_QUICK && !partial ? KEY_FULL : kind, hash);
}

static uint64
slot_key(const HashedTable *table, KeyKind kind, TupleTableSlot *slot)
{
	slot_getallattrs(slot);
	return row_key(table, kind, slot->tts_tupleDescriptor, slot->tts_values, slot->tts_isnull);
}

void
mtm_row_hash_add(Relation rel, TupleTableSlot *slot)
{
	const BlockNumber block = ItemPointerGetBlockNumber(&slot->tts_tid);
	const HashedTable *table;

	if (state.context == NULL)
		return;
	table = hash_search(state.tables, &RelationGetRelid(rel), HASH_FIND, NULL);
	/* H3 */
	if (table != NULL && table->use != NULL && (block < table->next_block || block >= table->end_block))
		mtm_tid_map_queue(state.map, slot_key(table, KEY_QUICK, slot), &slot->tts_tid);
}

static void
begin_scan(HashedTable *table, Relation rel, const bool *use)
{
	TupleDesc	desc = RelationGetDescr(rel);

	table->use = MemoryContextAlloc(state.context, sizeof(bool) * desc->natts);
	table->by_image = MemoryContextAlloc(state.context, sizeof(bool) * desc->natts);
	for (int i = 0; i < desc->natts; i++)
	{
		table->use[i] = use[i];
		if (use[i])
		{
			const MtmFormat format = mtm_type_format(TupleDescAttr(desc, i)->atttypid);

			table->by_image[i] = format != MTM_FORMAT_TEXT && format != MTM_FORMAT_TEXT_SETTINGS;
		}
	}
	table->number = state.n_scans++;
	table->next_block = 0;
	table->end_block = RelationGetNumberOfBlocks(rel);
	pgstat_count_heap_scan(rel);
}

/* Reads some more blocks.  Only rows with the wanted key become searchable at once. */
static bool
advance_scan(HashedTable *table, Relation rel, TupleTableSlot *slot, uint64 wanted)
{
	const BlockNumber n = Min(table->end_block - table->next_block, STEP_BLOCKS + table->next_block / STEP_FRACTION);
	ItemPointerData first;
	ItemPointerData last;
	TableScanDesc scan;

	if (n == 0)
		return false;
	ItemPointerSet(&first, table->next_block, FirstOffsetNumber);
	ItemPointerSet(&last, table->next_block + n - 1, MaxOffsetNumber);
	/* like table_beginscan_tidrange(), but a large table must not flood shared_buffers */
	scan = rel->rd_tableam->scan_begin(rel, GetActiveSnapshot(), 0, NULL, NULL,
									   SO_TYPE_TIDRANGESCAN | SO_ALLOW_PAGEMODE | SO_ALLOW_STRAT);
	rel->rd_tableam->scan_set_tidrange(scan, &first, &last);
	while (table_scan_getnextslot_tidrange(scan, ForwardScanDirection, slot))
	{
		const uint64 key = slot_key(table, KEY_QUICK, slot);

		CHECK_FOR_INTERRUPTS();
		(key == wanted ? mtm_tid_map_add : mtm_tid_map_queue) (state.map, key, &slot->tts_tid);
	}
	ExecClearTuple(slot);
	table_endscan(scan);
	table->next_block += n;
	return true;
}

/* H2 */
static bool
next_visible(MtmTidSearch *position, Relation rel, TupleTableSlot *slot)
{
	ItemPointerData tid;

	while (mtm_tid_map_next(state.map, position, &tid))
	{
		if (table_tuple_fetch_row_version(rel, &tid, GetActiveSnapshot(), slot))
			return true;
		mtm_tid_map_remove(state.map, position);
	}
	return false;
}

/* Gives the rows with this quick hash their full one */
static void
refine(const HashedTable *table, Relation rel, TupleTableSlot *slot, uint64 quick)
{
	for (;;)
	{
		MtmTidSearch position = {.key = quick};

		if (!next_visible(&position, rel, slot))
			return;
		mtm_tid_map_remove(state.map, &position);
		mtm_tid_map_add(state.map, slot_key(table, KEY_FULL, slot), &slot->tts_tid);
	}
}

static bool
visit_rows(Relation rel, TupleTableSlot *slot, const MtmRowSearch *search, uint64 key)
{
	MtmTidSearch position = {.key = key};

	while (next_visible(&position, rel, slot))
	{
		if (search->visit(search->arg, slot))
			return true;
	}
	return false;
}

void
mtm_row_hash_search(Relation rel, TupleTableSlot *slot, const MtmRowSearch *search)
{
	HashedTable *table = get_table(rel);
	TupleDesc	desc = RelationGetDescr(rel);
	uint64		quick;
	uint64		full;

	if (table->use == NULL || memcmp(table->use, search->use, sizeof(bool) * desc->natts) != 0)
		begin_scan(table, rel, search->use);
	else
		mtm_tid_map_flush(state.map);

	quick = row_key(table, KEY_QUICK, desc, search->values, search->isnull);
	full = row_key(table, KEY_FULL, desc, search->values, search->isnull);
	while (search->all && advance_scan(table, rel, slot, quick))
		;
	do
	{
		if (quick != full)
			refine(table, rel, slot, quick);
	} while (!visit_rows(rel, slot, search, full) && advance_scan(table, rel, slot, quick));
}
