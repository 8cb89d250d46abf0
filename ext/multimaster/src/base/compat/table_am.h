/*-------------------------------------------------------------------------
 *
 * table_am.h
 *		Table access method callbacks that changed between PostgreSQL versions.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_TABLE_AM_H
#define MTM_COMPAT_TABLE_AM_H

#include "access/tableam.h"
#include "utils/snapmgr.h"

/*
 * Capture wraps every callback that writes rows.  One that it does not know would
 * write rows that do not travel, so the number of callbacks must be that of the
 * versions whose callbacks have been looked at.
 */
#if PG_VERSION_NUM >= 190000
#error "this version of multimaster knows PostgreSQL 15 to 18"
#elif PG_VERSION_NUM >= 180000
#define MTM_AM_CALLBACKS	44
#else
#define MTM_AM_CALLBACKS	45
#endif

StaticAssertDecl(sizeof(TableAmRoutine) ==
				 offsetof(TableAmRoutine, slot_callbacks) + MTM_AM_CALLBACKS * sizeof(void (*) (void)),
				 "the table access method interface has callbacks that multimaster does not know");

/* Last argument of tuple_update: which indexes need new entries */
#if PG_VERSION_NUM >= 160000
typedef TU_UpdateIndexes MtmUpdateIndexes;
#define mtm_unique_indexes_updated(u)	((u) == TU_All)
#define mtm_indexes_updated(u)	((u) != TU_None)
#else
typedef bool MtmUpdateIndexes;
#define mtm_unique_indexes_updated(u)	(u)
#define mtm_indexes_updated(u)	(u)
#endif

/* The callback that gives a table a new, empty file */
#if PG_VERSION_NUM >= 160000
typedef RelFileLocator MtmRelFile;
#define mtm_am_set_new_file		relation_set_new_filelocator
#else
typedef RelFileNode MtmRelFile;
#define mtm_am_set_new_file		relation_set_new_filenode
#endif

/* Fetches the row version at tid, whether it is visible or not */
static inline bool
mtm_heap_fetch(Relation relation, ItemPointer tid, TupleTableSlot *slot)
{
	return GetHeapamTableAmRoutine()->tuple_fetch_row_version(relation, tid, SnapshotAny, slot);
}

#endif							/* MTM_COMPAT_TABLE_AM_H */
