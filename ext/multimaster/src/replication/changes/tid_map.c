/*-------------------------------------------------------------------------
 *
 * tid_map.c
 *		A multimap from hash keys to row locations that spills to disk.
 *
 * This is a chained hash table made of two arrays, the entries and the buckets.  Each array
 * is divided into pages, and has a direct-mapped cache in front of a temporary file.  The
 * file is created only if the array outgrows the cache.
 *
 * Appending an entry is sequential, but linking it to its bucket is a random access.  Callers
 * can therefore defer the linking of entries that they may never search for.
 *
 * The map must not be used again after an error.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "port/pg_bitutils.h"
#include "storage/fd.h"
#include "utils/wait_event.h"

#include "tid_map.h"

/* Small, because a cache miss usually needs only one element */
#define PAGE_BYTES		1024
#define MIN_BUCKETS		128
#define MAX_LOAD		2		/* entries per bucket */

/* Entries are numbered from 1, so that a zeroed bucket is empty */
#define NO_ENTRY		0

typedef struct CachedPage
{
	char	   *data;			/* NULL if this slot is unused */
	uint64		number;
	bool		dirty;
} CachedPage;

/* An array of unlimited length, whose elements are initially zero */
typedef struct PagedArray
{
	MemoryContext context;
	Size		element_size;
	CachedPage *cache;
	uint64		n_slots;		/* grows on demand */
	uint64		max_slots;
	File		file;			/* valid if file_pages > 0 */
	uint64		file_pages;
	MemoryContextCallback cleanup;
} PagedArray;

typedef struct Entry
{
	uint64		key;
	uint64		next;			/* in the same bucket */
	ItemPointerData tid;		/* invalid once removed */
	bool		queued;
} Entry;

typedef struct Bucket
{
	uint64		first;
	uint64		last;
} Bucket;

struct MtmTidMap
{
	PagedArray	entries;
	PagedArray	buckets;
	uint64		n_entries;
	uint64		n_flushed;		/* no entry up to this one is queued */
	uint64		n_linked;
	uint64		n_buckets;		/* a power of 2 */
};

static void
close_file(void *arg)
{
	PagedArray *array = arg;

	FileClose(array->file);
}

static void
init_array(PagedArray *array, Size element_size, Size memory)
{
	array->context = CurrentMemoryContext;
	array->element_size = element_size;
	array->cache = palloc0(sizeof(CachedPage));
	array->n_slots = 1;
	array->max_slots = Max(memory / PAGE_BYTES, 1);
}

static void
write_page(PagedArray *array, const CachedPage *page)
{
	if (array->file_pages == 0)
	{
		/* the current resource owner may be that of a subtransaction */
		array->file = OpenTemporaryFile(true);
		array->cleanup = (MemoryContextCallback) {.func = close_file,.arg = array};
		MemoryContextRegisterResetCallback(array->context, &array->cleanup);
	}
	array->file_pages = Max(array->file_pages, page->number + 1);
	if (FileWrite(array->file, page->data, PAGE_BYTES, page->number * PAGE_BYTES, WAIT_EVENT_BUFFILE_WRITE) != PAGE_BYTES)
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not write to file \"%s\": %m", FilePathName(array->file))));
}

static void
read_page(PagedArray *array, CachedPage *page, uint64 number)
{
	page->number = number;
	page->dirty = false;
	/* a short read does not set errno */
	errno = EIO;
	if (number >= array->file_pages)
		memset(page->data, 0, PAGE_BYTES);
	else if (FileRead(array->file, page->data, PAGE_BYTES, number * PAGE_BYTES, WAIT_EVENT_BUFFILE_READ) != PAGE_BYTES)
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not read file \"%s\": %m", FilePathName(array->file))));
}

/* The result is valid until the next access to the same array */
static void *
element(PagedArray *array, uint64 i, bool modify)
{
	const uint64 per_page = PAGE_BYTES / array->element_size;
	const uint64 number = i / per_page;
	const uint64 slot = number % array->max_slots;
	CachedPage *page;

	if (slot >= array->n_slots)
	{
		const uint64 n_slots = Min(slot * 2, array->max_slots);

		array->cache = repalloc_huge(array->cache, n_slots * sizeof(CachedPage));
		memset(&array->cache[array->n_slots], 0, (n_slots - array->n_slots) * sizeof(CachedPage));
		array->n_slots = n_slots;
	}
	page = &array->cache[slot];
	if (page->data == NULL)
	{
		page->data = MemoryContextAlloc(array->context, PAGE_BYTES);
		read_page(array, page, number);
	}
	else if (page->number != number)
	{
		if (page->dirty)
			write_page(array, page);
		read_page(array, page, number);
	}
	page->dirty |= modify;
	return page->data + i % per_page * array->element_size;
}

static Bucket *
bucket_of(MtmTidMap *map, uint64 key, bool modify)
{
	return element(&map->buckets, key & (map->n_buckets - 1), modify);
}

/* The link that follows an entry, or the head of the key's bucket for NO_ENTRY */
static uint64 *
link_after(MtmTidMap *map, uint64 key, uint64 i, bool modify)
{
	if (i == NO_ENTRY)
		return &bucket_of(map, key, modify)->first;
	return &((Entry *) element(&map->entries, i, modify))->next;
}

static void
link_entry(MtmTidMap *map, uint64 i)
{
	Entry	   *entry = element(&map->entries, i, true);
	Bucket	   *bucket = bucket_of(map, entry->key, true);
	const uint64 last = bucket->last;

	entry->queued = false;
	entry->next = NO_ENTRY;
	bucket->last = i;
	*link_after(map, entry->key, last, true) = i;
	map->n_linked++;
}

/* Makes sure that there are enough buckets to link this many more entries */
static void
reserve(MtmTidMap *map, uint64 more)
{
	if (map->n_linked + more <= map->n_buckets * MAX_LOAD)
		return;
	for (uint64 i = 0; i < map->n_buckets; i++)
	{
		CHECK_FOR_INTERRUPTS();
		*bucket_of(map, i, true) = (Bucket) {NO_ENTRY, NO_ENTRY};
	}
	map->n_buckets = pg_nextpower2_64(map->n_linked + more);
	map->n_linked = 0;
	for (uint64 i = 1; i <= map->n_entries; i++)
	{
		Entry	   *entry = element(&map->entries, i, false);

		CHECK_FOR_INTERRUPTS();
		if (!entry->queued && ItemPointerIsValid(&entry->tid))
			link_entry(map, i);
	}
}

MtmTidMap *
mtm_tid_map_create(Size memory)
{
	MtmTidMap  *map = palloc0(sizeof(MtmTidMap));

	init_array(&map->entries, sizeof(Entry), memory / 2);
	init_array(&map->buckets, sizeof(Bucket), memory / 2);
	map->n_buckets = MIN_BUCKETS;
	return map;
}

void
mtm_tid_map_queue(MtmTidMap *map, uint64 key, ItemPointer tid)
{
	Entry	   *entry = element(&map->entries, ++map->n_entries, true);

	Assert(ItemPointerIsValid(tid));
	entry->key = key;
	entry->tid = *tid;
	entry->queued = true;
}

void
mtm_tid_map_add(MtmTidMap *map, uint64 key, ItemPointer tid)
{
	reserve(map, 1);
	mtm_tid_map_queue(map, key, tid);
	link_entry(map, map->n_entries);
}

void
mtm_tid_map_flush(MtmTidMap *map)
{
	reserve(map, map->n_entries - map->n_flushed);
	while (map->n_flushed < map->n_entries)
	{
		const Entry *entry = element(&map->entries, ++map->n_flushed, false);

		CHECK_FOR_INTERRUPTS();
		if (entry->queued)
			link_entry(map, map->n_flushed);
	}
}

bool
mtm_tid_map_next(MtmTidMap *map, MtmTidSearch *search, ItemPointer tid)
{
	uint64		i;

	while ((i = *link_after(map, search->key, search->current, false)) != NO_ENTRY)
	{
		const Entry *entry = element(&map->entries, i, false);

		CHECK_FOR_INTERRUPTS();
		search->previous = search->current;
		search->current = i;
		if (entry->key == search->key)
		{
			*tid = entry->tid;
			return true;
		}
	}
	return false;
}

void
mtm_tid_map_remove(MtmTidMap *map, MtmTidSearch *search)
{
	Entry	   *entry = element(&map->entries, search->current, true);
	const uint64 next = entry->next;

	Assert(search->current != search->previous && entry->key == search->key);
	ItemPointerSetInvalid(&entry->tid);
	*link_after(map, search->key, search->previous, true) = next;
	if (next == NO_ENTRY)
		bucket_of(map, search->key, true)->last = search->previous;
	search->current = search->previous;
	map->n_linked--;
}
