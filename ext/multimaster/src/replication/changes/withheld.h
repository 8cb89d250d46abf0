/*-------------------------------------------------------------------------
 *
 * withheld.h
 *		Rows that logical decoding does not see until the end of a merge.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_REPLAY_WITHHELD_H
#define MTM_REPLAY_WITHHELD_H

#include "base/compat/table_am.h"

/* In _PG_init() */
extern void mtm_withheld_init(void);

/* As table_tuple_insert() and so on, with the active snapshot.  withhold: the new row may be a duplicate. */
extern void mtm_tuple_insert(Relation rel, TupleTableSlot *row, bool withhold);
extern TM_Result mtm_tuple_update(Relation rel, ItemPointer tid, TupleTableSlot *row, bool withhold, MtmUpdateIndexes *update_indexes);
extern TM_Result mtm_tuple_delete(Relation rel, ItemPointer tid, bool moved);

/* The table is being truncated */
extern void mtm_withheld_forget(Oid relid);
/* Before the commit, when no duplicates are left */
extern void mtm_withheld_release(void);

#endif							/* MTM_REPLAY_WITHHELD_H */
