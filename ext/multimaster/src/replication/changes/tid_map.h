/*-------------------------------------------------------------------------
 *
 * tid_map.h
 *		A multimap from hash keys to row locations that spills to disk.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_TID_MAP_H
#define MTM_TID_MAP_H

#include "storage/itemptr.h"

typedef struct MtmTidMap MtmTidMap;

/* Initialize with the key alone.  A search is valid until the next mtm_tid_map_add() or mtm_tid_map_flush(). */
typedef struct MtmTidSearch
{
	uint64		key;
	uint64		previous;
	uint64		current;
} MtmTidSearch;

/* The map and its files last as long as the current memory context */
extern MtmTidMap *mtm_tid_map_create(Size memory);

extern void mtm_tid_map_add(MtmTidMap *map, uint64 key, ItemPointer tid);

/* A cheaper way to add an entry, which is not found before the next mtm_tid_map_flush() */
extern void mtm_tid_map_queue(MtmTidMap *map, uint64 key, ItemPointer tid);
extern void mtm_tid_map_flush(MtmTidMap *map);

/* Returns the oldest entry first */
extern bool mtm_tid_map_next(MtmTidMap *map, MtmTidSearch *search, ItemPointer tid);

/* Removes the entry that was returned last */
extern void mtm_tid_map_remove(MtmTidMap *map, MtmTidSearch *search);

#endif							/* MTM_TID_MAP_H */
