/*-------------------------------------------------------------------------
 *
 * row_hash.c
 *		Transient index over whole rows of a table without a suitable one.
 *
 * A transaction that changes many rows of a table without any index would cost
 * one scan of the table per row.  Instead the applier reads the table once and
 * remembers where each row is, by the hash of its columns.
 *
 * H1. Rows that are equal have the same hash: the types' own hash functions are
 *	   used, those that belong to the equality lookup.c compares with.  A column
 *	   whose type has none is left out, and one that may differ between nodes.
 * H2. It tells where a row may be, nothing more: whoever looks it up fetches the
 *	   row and compares.  A version that is not visible then never will be again
 *	   (nobody else commits while it is the applier's turn), and is forgotten.
 * H3. Versions that the applier writes are added.  Those that a trigger writes
 *	   are not known here, so what isn't found here is looked for in the table.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/tableam.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "utils/memutils.h"
#include "utils/typcache.h"

#include "../capture/capture.h"
#include "row_hash.h"

#define NONE		PG_UINT32_MAX

typedef struct RowRef
{
	uint32		hash;
	uint32		next;			/* in the same bucket, or NONE */
	ItemPointerData tid;
} RowRef;

struct MtmRowHash
{
	MemoryContext context;		/* holds all of it */
	MemoryContext temp;			/* of one hash computation */
	TupleDesc	desc;
	int			n_columns;
	int		   *column;			/* attno - 1 */
	TypeCacheEntry **type;		/* by the same subscript */

	RowRef	   *ref;
	uint32		n;
	uint32		max;
	uint32	   *bucket;			/* first of the chain, or NONE */
	uint32		n_buckets;		/* power of 2 */

	/* where the search stands */
	uint32		want;
	uint32	   *link;			/* what points to the row returned last, or ... */
	bool		dropped;		/* ... pointed to it before it was dropped */
};

static uint32
hash_row(MtmRowHash *h, const Datum *values, const bool *isnull)
{
	MemoryContext old = MemoryContextSwitchTo(h->temp);
	uint32		hash = 0;
	int			i;

	for (i = 0; i < h->n_columns; i++)
	{
		int			c = h->column[i];
		uint32		one = 0;

		if (!isnull[c])
			one = DatumGetUInt32(FunctionCall1Coll(&h->type[i]->hash_proc_finfo,
												   TupleDescAttr(h->desc, c)->attcollation,
												   values[c]));
		hash = hash_combine(hash, one);
	}
	MemoryContextSwitchTo(old);
	MemoryContextReset(h->temp);
	return hash;
}

static size_t
memory_limit(void)
{
	return (size_t) maintenance_work_mem * 1024;
}

static void
push(MtmRowHash *h, uint32 i)
{
	uint32	   *b = &h->bucket[h->ref[i].hash & (h->n_buckets - 1)];

	h->ref[i].next = *b;
	*b = i;
}

/* Room for max rows; false: that is too much memory */
static bool
resize(MtmRowHash *h, uint32 max)
{
	uint32		i;

	if ((size_t) max * (sizeof(RowRef) + sizeof(uint32)) > memory_limit())
		return false;
	h->ref = h->ref ? repalloc_huge(h->ref, sizeof(RowRef) * max) :
		MemoryContextAllocHuge(h->context, sizeof(RowRef) * max);
	if (h->bucket)
		pfree(h->bucket);
	h->bucket = MemoryContextAllocHuge(h->context, sizeof(uint32) * max);
	h->max = h->n_buckets = max;
	memset(h->bucket, 0xff, sizeof(uint32) * max);
	for (i = 0; i < h->n; i++)
		push(h, i);
	return true;
}

bool
mtm_row_hash_add(MtmRowHash *h, TupleTableSlot *slot)
{
	RowRef	   *r;

	if (h->n == h->max && !resize(h, h->max * 2))
		return false;
	slot_getallattrs(slot);
	r = &h->ref[h->n];
	r->hash = hash_row(h, slot->tts_values, slot->tts_isnull);
	r->tid = slot->tts_tid;
	push(h, h->n++);
	return true;
}

MtmRowHash *
mtm_row_hash_build(Relation rel, Snapshot snapshot, const bool *use, TupleTableSlot *slot,
				   MemoryContext parent)
{
	MemoryContext context = AllocSetContextCreate(parent, "multimaster row hash",
												  ALLOCSET_DEFAULT_SIZES);
	MtmRowHash *h = MemoryContextAllocZero(context, sizeof(MtmRowHash));
	TupleDesc	desc = RelationGetDescr(rel);
	TableScanDesc scan;
	bool		complete;
	int			i;

	h->context = context;
	h->temp = AllocSetContextCreate(context, "multimaster row hash values",
									ALLOCSET_SMALL_SIZES);
	h->desc = desc;
	h->column = MemoryContextAlloc(context, sizeof(int) * Max(desc->natts, 1));
	h->type = MemoryContextAlloc(context, sizeof(TypeCacheEntry *) * Max(desc->natts, 1));
	for (i = 0; i < desc->natts; i++)
	{
		TypeCacheEntry *type;

		if (!use[i] || mtm_type_names_objects(TupleDescAttr(desc, i)->atttypid))
			continue;
		type = lookup_type_cache(TupleDescAttr(desc, i)->atttypid, TYPECACHE_HASH_PROC_FINFO);
		if (!OidIsValid(type->hash_proc_finfo.fn_oid))
			continue;
		h->column[h->n_columns] = i;
		h->type[h->n_columns++] = type;
	}
	complete = h->n_columns > 0 && resize(h, 1024);
	if (complete)
	{
		scan = table_beginscan(rel, snapshot, 0, NULL);
		while (complete && table_scan_getnextslot(scan, ForwardScanDirection, slot))
		{
			CHECK_FOR_INTERRUPTS();
			complete = mtm_row_hash_add(h, slot);
		}
		table_endscan(scan);
		ExecClearTuple(slot);
	}
	if (complete)
		return h;
	MemoryContextDelete(context);
	return NULL;
}

void
mtm_row_hash_free(MtmRowHash *h)
{
	MemoryContextDelete(h->context);
}

/* The first row with the wanted hash from *link on */
static bool
find(MtmRowHash *h, uint32 *link, ItemPointer tid)
{
	while (*link != NONE)
	{
		RowRef	   *r = &h->ref[*link];

		if (r->hash == h->want)
		{
			h->link = link;
			h->dropped = false;
			*tid = r->tid;
			return true;
		}
		link = &r->next;
	}
	return false;
}

bool
mtm_row_hash_first(MtmRowHash *h, const Datum *values, const bool *isnull, const bool *use,
				   ItemPointer tid)
{
	int			i;

	for (i = 0; i < h->n_columns; i++)
	{
		if (!use[h->column[i]])
			return false;
	}
	h->want = hash_row(h, values, isnull);
	return find(h, &h->bucket[h->want & (h->n_buckets - 1)], tid);
}

bool
mtm_row_hash_next(MtmRowHash *h, ItemPointer tid)
{
	return find(h, h->dropped ? h->link : &h->ref[*h->link].next, tid);
}

void
mtm_row_hash_drop(MtmRowHash *h)
{
	*h->link = h->ref[*h->link].next;
	h->dropped = true;
}
