/*-------------------------------------------------------------------------
 *
 * versions.c
 *		Stores the versions of rows that were changed or deleted since the horizon.
 *
 * The merge compares incoming changes with these versions (core/merge/merge.h).  They are kept as
 * records in the tables mtm.row_versions1 to 3.  A transaction caches the records that it reads and
 * changes, so a row that changes many times needs only one write.
 *
 * V1. One key may have several records.  An older generation may have an outdated one, and two
 *	   processes can write one concurrently if either found no row to lock.  A lookup therefore combines
 *	   them with merge_together().
 * V2. A record at or below the horizon is treated as absent, since no older change can arrive.
 * V3. A client's transaction holds the locks of its rows, so their records cannot change under it.  It
 *	   reads them with SnapshotSelf, which also takes no predicate locks under SERIALIZABLE.  The merge
 *	   does not hold the row lock yet.  It needs an MVCC snapshot, or it could miss a record that is
 *	   updated during the index scan.
 * V4. The writer of a record for a live row held the row lock, and had read all older generations.  A
 *	   lookup that finds such a record can therefore skip them.
 * V5. If a key has several records in one generation, we update the most recent one.  While that
 *	   describes the same incarnation and is not marked dead, the others add nothing either.  So a
 *	   session caches its location, and needs no index scan for a frequently updated row.
 * V6. A TID is cached together with its relfilenode.  We do not always keep the table lock, so VACUUM
 *	   FULL or CLUSTER may have put another record at that TID.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/relation.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "common/hashfn.h"
#include "storage/bufmgr.h"
#include "utils/fmgroids.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "base/compat/heap.h"
#include "base/compat/index.h"
#include "journal_private.h"

/* The cache is written out and emptied when it has this many rows */
#define MOST_ROWS		65536
#define FIRST_SLOTS		64
#define KEEP_SLOTS		4096
/* We prune a page that has less free space than this, which is about three records */
#define PRUNE_BYTES		256
#define PLACES			1024

/* V5: cached location of a key's most recent record, kept across transactions */
typedef struct Place
{
	uint64		key2;
	merge_version born;
	Oid			file;			/* V6: relfilenode to which "root" refers */
	Buffer		buffer;			/* buffer that last held the page */
	ItemPointerData root;		/* root of the record's HOT chain */
} Place;

typedef struct Row
{
	MtmRowKey	key;
	struct merge_row row;
	bool		set;			/* changed by this transaction, and not written yet */
	bool		held;			/* V3: this transaction holds the row lock */
	int			generation;		/* generation that contains tid, or -1 if there is no record */
	Oid			file;			/* V6: relfilenode to which tid refers */
	ItemPointerData tid;
	Place		place;			/* location of the HOT chain that contains tid */
} Row;

static Place places[PLACES];

static Row *rows = NULL;
static uint32 n_rows = 0;
static uint32 first_set = 0;	/* no row before this one has to be written */
static uint32 *slots = NULL;	/* open-addressing hash table of indexes into rows[], plus 1; 0 if free */
static uint32 n_slots = 0;		/* a power of 2, and at least twice n_rows */

static uint32 *
find_slot(const MtmRowKey *key)
{
	uint32		i = (uint32) (key->key2 ^ key->relid * 2654435761u) & (n_slots - 1);

	while (slots[i] != 0 && memcmp(&rows[slots[i] - 1].key, key, sizeof(*key)) != 0)
		i = (i + 1) & (n_slots - 1);
	return &slots[i];
}

/* Enlarges the cache to hold at least n rows */
static void
make_room(uint32 n)
{
	uint32		size = Max(n_slots, FIRST_SLOTS);
	uint32	   *larger;

	while (size < n * 2)
		size *= 2;
	if (size == n_slots)
		return;
	/* Update n_slots last, so that the cache stays usable if either allocation fails */
	if (rows == NULL)
		rows = MemoryContextAlloc(TopMemoryContext, sizeof(Row) * (size / 2));
	else
		rows = repalloc(rows, sizeof(Row) * (size / 2));
	larger = MemoryContextAllocZero(TopMemoryContext, sizeof(uint32) * size);
	if (slots != NULL)
		pfree(slots);
	slots = larger;
	n_slots = size;
	for (uint32 i = 0; i < n_rows; i++)
		*find_slot(&rows[i].key) = i + 1;
}

/* Empties the cache.  Runs at transaction end, so it must not raise errors or allocate memory. */
void
mtm_versions_forget(void)
{
	if (n_rows == 0)
		return;
	n_rows = first_set = 0;
	if (n_slots > KEEP_SLOTS)
	{
		pfree(slots);
		pfree(rows);
		slots = NULL;
		rows = NULL;
		n_slots = 0;
	}
	else
		memset(slots, 0, sizeof(uint32) * n_slots);
}

/* ---- reading and writing the tables ---- */

/*
 * Combines a version record into *row if it has the same key.  Returns true if it is the most recent
 * record so far, and hence the one to update (V5).
 */
static bool
take_in(Row *row, int generation, Relation rel, HeapTuple tuple)
{
	Datum		values[VERSIONS_COLUMNS];
	struct merge_row found = {.known = true};
	bool		isnull;
	bool		says_most;

	for (int i = 0; i < VERSIONS_COLUMNS; i++)
		values[i] = heap_getattr(tuple, i + 1, RelationGetDescr(rel), &isnull);
	if (DatumGetObjectId(values[VERSIONS_RELATION - 1]) != row->key.relid ||
		(uint64) DatumGetInt64(values[VERSIONS_KEY - 1]) != row->key.key ||
		(uint64) DatumGetInt64(values[VERSIONS_KEY2 - 1]) != row->key.key2)
		return false;
	found.version = DatumGetInt64(values[VERSIONS_VERSION - 1]);
	found.born = DatumGetInt64(values[VERSIONS_BORN - 1]);
	found.dead = DatumGetBool(values[VERSIONS_DEAD - 1]);
	says_most = row->generation < 0 ||
		(row->generation == generation &&
		 (found.born != row->row.born ? found.born > row->row.born : found.version > row->row.version));
	merge_together(&row->row, &found);
	if (says_most)
	{
		row->generation = generation;
		row->file = rel->rd_rel->relfilenode;
		row->tid = tuple->t_self;
	}
	return says_most;
}

/*
 * Combines the visible records of a HOT chain into *row, and releases the buffer pin.  Returns true if
 * the whole chain is dead to all transactions.
 *
 * This is like index_fetch_heap(), except that it prunes less often.  That function prunes a page that
 * is filled to its fillfactor after every update, and thus at every commit that changes a frequently
 * updated row.
 */
static bool
read_chain(Relation rel, int generation, Buffer buffer, ItemPointerData root, Row *row, Snapshot snapshot)
{
	ItemPointerData tid = root;
	HeapTupleData tuple;
	bool		first = true;
	bool		all_dead;

	/* Check without a lock, like heap_page_prune_opt(); a wrong answer is harmless */
	if (PageGetHeapFreeSpace(BufferGetPage(buffer)) < PRUNE_BYTES)
		heap_page_prune_opt(rel, buffer);
	LockBuffer(buffer, BUFFER_LOCK_SHARE);
	while (heap_hot_search_buffer(&tid, rel, buffer, snapshot, &tuple, &all_dead, first))
	{
		if (take_in(row, generation, rel, &tuple))
			row->place = (Place) {row->key.key2, row->row.born, row->file, buffer, root};
		first = false;
	}
	UnlockReleaseBuffer(buffer);
	return first && all_dead;
}

/*
 * V5: tries to read the record at its cached location.  That may hold anything by now, so we verify
 * what we find.  Returns false if the caller must use the index.
 */
static bool
look_at_place(Relation rel, int generation, const Place *place, Row *row)
{
	Row			found = *row;

	if (place->key2 != row->key.key2 || place->file != rel->rd_rel->relfilenode ||
		!mtm_pin_recent(rel, ItemPointerGetBlockNumber(&place->root), place->buffer))
		return false;
	(void) read_chain(rel, generation, place->buffer, place->root, &found, SnapshotSelf);
	if (!found.row.known || found.row.dead || found.row.born != place->born)
		return false;
	*row = found;
	return true;
}

static void
look_in_index(Relation rel, int generation, Row *row, Snapshot snapshot)
{
	Relation	index = mtm_valid_index_open(rel, VERSIONS_KEY, 1);
	IndexScanDesc scan = mtm_index_beginscan(rel, index, snapshot, 1);
	ScanKeyData key;

	ScanKeyInit(&key, 1, BTEqualStrategyNumber, F_INT8EQ, Int64GetDatum((int64) row->key.key));
	index_rescan(scan, &key, 1, NULL, 0);
	while (index_getnext_tid(scan, ForwardScanDirection) != NULL)
	{
		Buffer		buffer = ReadBuffer(rel, ItemPointerGetBlockNumber(&scan->xs_heaptid));

		scan->kill_prior_tuple = read_chain(rel, generation, buffer, scan->xs_heaptid, row, snapshot);
	}
	index_endscan(scan);
	index_close(index, AccessShareLock);
}

/*
 * Combines one generation's records into *row, and notes their location.  We keep the lock on the
 * newest generation, which we are about to write, but release the others so that they can be truncated.
 */
static void
look_up(int generation, bool is_newest, Row *row, Snapshot snapshot)
{
	Relation	rel = mtm_generation_open(generation, MTM_TABLE_VERSIONS, is_newest ? RowExclusiveLock : AccessShareLock);
	Place	   *place = &places[row->key.key2 % PLACES];

	if (!is_newest || snapshot != SnapshotSelf)
		look_in_index(rel, generation, row, snapshot);
	else if (!look_at_place(rel, generation, place, row))
	{
		look_in_index(rel, generation, row, snapshot);
		if (row->row.known && !row->row.dead)
			*place = row->place;
	}
	relation_close(rel, is_newest ? NoLock : AccessShareLock);
}

static void
look_up_all(Row *row, bool fresh)
{
	Snapshot	snapshot = SnapshotSelf;
	int			used[MTM_GENERATIONS];
	int			n = mtm_generations_used(used);

	/* V4: search from the newest generation, and stop at a record of a live row */
	for (int i = 0; i < n && (!row->row.known || row->row.dead); i++)
	{
		if (!mtm_filter_may_have(used[i], &row->key))
			continue;
		if (fresh && snapshot == SnapshotSelf)
			snapshot = RegisterSnapshot(GetLatestSnapshot());
		look_up(used[i], i == 0, row, snapshot);
	}
	if (snapshot != SnapshotSelf)
		UnregisterSnapshot(snapshot);
	/* V2: ignore what is at or below the horizon */
	merge_forget(&row->row, mtm_horizon());
}

/*
 * Returns the cache entry for a key, loading it if necessary.  With "fresh", it is reloaded unless we
 * hold the row lock, since another process may have changed the record.
 */
static Row *
get(const MtmRowKey *key, bool fresh)
{
	uint32	   *slot;
	Row			row = {.key = *key,.generation = -1};

	make_room(n_rows + 1);
	slot = find_slot(key);
	if (*slot != 0 && (!fresh || rows[*slot - 1].held))
		return &rows[*slot - 1];

	look_up_all(&row, fresh);
	if (*slot == 0)
	{
		rows[n_rows++] = row;
		*slot = n_rows;
	}
	else
	{
		if (rows[*slot - 1].set)
		{
			merge_together(&row.row, &rows[*slot - 1].row);
			row.set = true;
		}
		rows[*slot - 1] = row;
	}
	return &rows[*slot - 1];
}

void
mtm_versions_get(const MtmRowKey *key, bool fresh, struct merge_row *row)
{
	*row = get(key, fresh)->row;
}

void
mtm_versions_set(const MtmRowKey *key, const struct merge_row *row)
{
	Row		   *r = get(key, false);

	r->row = *row;
	r->set = true;
	first_set = Min(first_set, (uint32) (r - rows));
}

void
mtm_versions_hold(const MtmRowKey *key)
{
	get(key, false)->held = true;
}

static void
write_row(Relation rel, List *indexes, int generation, Row *row)
{
	bool		here = row->generation == generation && row->file == rel->rd_rel->relfilenode;
	Datum		values[VERSIONS_COLUMNS];
	bool		nulls[VERSIONS_COLUMNS] = {false};
	HeapTuple	tuple;

	mtm_filter_add(generation, &row->key);
	values[VERSIONS_RELATION - 1] = ObjectIdGetDatum(row->key.relid);
	values[VERSIONS_KEY - 1] = Int64GetDatum((int64) row->key.key);
	values[VERSIONS_KEY2 - 1] = Int64GetDatum((int64) row->key.key2);
	values[VERSIONS_VERSION - 1] = Int64GetDatum(row->row.version);
	values[VERSIONS_BORN - 1] = Int64GetDatum(row->row.born);
	values[VERSIONS_DEAD - 1] = BoolGetDatum(row->row.dead);
	tuple = heap_form_tuple(RelationGetDescr(rel), values, nulls);
	/* V1: if the old record was updated concurrently, insert another; lookups combine the two */
	here = here && mtm_heap_update(rel, &row->tid, tuple);
	if (!here)
		heap_insert(rel, tuple, GetCurrentCommandId(true), 0, NULL);
	if (!here || !HeapTupleIsHeapOnly(tuple))
		mtm_ready_indexes_insert(indexes, rel, values, &tuple->t_self);
	row->file = rel->rd_rel->relfilenode;
	row->tid = tuple->t_self;
	row->generation = generation;
	row->set = false;
	heap_freetuple(tuple);
}

void
mtm_versions_flush(int generation)
{
	Relation	rel = mtm_generation_open(generation, MTM_TABLE_VERSIONS, RowExclusiveLock);
	List	   *indexes = mtm_ready_indexes_open(rel);

	for (uint32 i = first_set; i < n_rows; i++)
	{
		if (!rows[i].set)
			continue;
		write_row(rel, indexes, generation, &rows[i]);
	}
	first_set = n_rows;
	mtm_ready_indexes_close(indexes);
	relation_close(rel, NoLock);
	/* Make the new records visible, since this transaction may update them again */
	CommandCounterIncrement();
	if (n_rows >= MOST_ROWS)
		mtm_versions_forget();
}

void
mtm_versions_flush_many(int generation)
{
	if (n_rows >= MOST_ROWS)
		mtm_versions_flush(generation);
}
