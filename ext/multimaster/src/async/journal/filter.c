/*-------------------------------------------------------------------------
 *
 * filter.c
 *		Bloom filters that avoid most lookups of row versions.
 *
 * Most rows have not changed recently, and so have no version record.  Each generation of
 * mtm.row_versions has a Bloom filter in shared memory, which detects that without an index scan.
 *
 * B1. A row's bits are set before its version record is written, so the filter never hides a record.
 * B2. After a restart, a filter is empty, and is not used until the exchange process has rebuilt it
 *	   from the table.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "miscadmin.h"
#include "utils/snapmgr.h"

#include "journal_private.h"

#define AREA_NAME	"multimaster versions"
/* 1 MB per filter, which gives about 4% false positives with a million rows */
#define WORDS		(256 * 1024)
#define PROBES		3

typedef struct Filter
{
	pg_atomic_uint32 is_valid;	/* B2: zero until the filter covers the whole table */
	pg_atomic_uint32 word[WORDS];
} Filter;

static Filter *filters;

/*
 * Returns the filter word for a row, and its mask in *bits.  Keeping all bits in one word limits a
 * probe to one cache miss, and in a new process to one page fault.
 */
static inline pg_atomic_uint32 *
bits_of(int generation, const MtmRowKey *key, uint32 *bits)
{
	uint64		hash = (key->key2 + key->relid) * UINT64CONST(0x9E3779B97F4A7C15);

	*bits = 0;
	for (int i = 0; i < PROBES; i++)
		*bits |= 1U << (hash >> (16 + 5 * i)) % 32;
	return &filters[generation].word[(hash >> 32) % WORDS];
}

bool
mtm_filter_may_have(int generation, const MtmRowKey *key)
{
	uint32		bits;
	pg_atomic_uint32 *word = bits_of(generation, key, &bits);

	if (pg_atomic_read_u32(&filters[generation].is_valid) == 0)
		return true;
	pg_read_barrier();			/* pairs with the barrier before is_valid is set */
	return (pg_atomic_read_u32(word) & bits) == bits;
}

void
mtm_filter_add(int generation, const MtmRowKey *key)
{
	uint32		bits;
	pg_atomic_uint32 *word = bits_of(generation, key, &bits);

	if ((pg_atomic_read_u32(word) & bits) != bits)
		(void) pg_atomic_fetch_or_u32(word, bits);
}

void
mtm_filter_clear(int generation)
{
	Filter	   *f = &filters[generation];

	pg_atomic_write_u32(&f->is_valid, 0);
	pg_memory_barrier();
	for (int i = 0; i < WORDS; i++)
		pg_atomic_write_u32(&f->word[i], 0);
	pg_memory_barrier();
	pg_atomic_write_u32(&f->is_valid, 1);
}

/* B2: rebuilds each filter that is not valid yet by scanning its table */
void
mtm_filter_fill(void)
{
	for (int g = 0; g < MTM_GENERATIONS; g++)
	{
		Relation	rel;
		TableScanDesc scan;
		TupleTableSlot *slot;

		if (pg_atomic_read_u32(&filters[g].is_valid) != 0)
			continue;
		StartTransactionCommand();
		rel = mtm_generation_open(g, MTM_TABLE_VERSIONS, AccessShareLock);
		/* Use SnapshotAny to include the records of transactions in progress */
		scan = table_beginscan(rel, SnapshotAny, 0, NULL);
		slot = table_slot_create(rel, NULL);
		while (table_scan_getnextslot(scan, ForwardScanDirection, slot))
		{
			MtmRowKey	key = {0};

			CHECK_FOR_INTERRUPTS();
			slot_getallattrs(slot);
			key.relid = DatumGetObjectId(slot->tts_values[VERSIONS_RELATION - 1]);
			key.key = (uint64) DatumGetInt64(slot->tts_values[VERSIONS_KEY - 1]);
			key.key2 = (uint64) DatumGetInt64(slot->tts_values[VERSIONS_KEY2 - 1]);
			mtm_filter_add(g, &key);
		}
		ExecDropSingleTupleTableSlot(slot);
		table_endscan(scan);
		relation_close(rel, AccessShareLock);
		CommitTransactionCommand();
		pg_memory_barrier();
		pg_atomic_write_u32(&filters[g].is_valid, 1);
	}
}

static void
init_memory(void *memory)
{
	filters = memory;
}

void
mtm_filter_init(void)
{
	mtm_shared_area_add(AREA_NAME, sizeof(Filter) * MTM_GENERATIONS, 0, init_memory);
}
