/*-------------------------------------------------------------------------
 *
 * repair.h
 *		Sending rows from a node that is right to the other nodes.
 *
 * R1. A row is sent as it is when the repair commits.  In a synchronous cluster,
 *	   certification ensures that; in an asynchronous one, writers are paused.
 * R2. The absence of a row is sent only if the plan, which scanned the heap, found it
 *	   absent too.  A damaged index on this node thus cannot delete rows elsewhere.
 * R3. A repair states a result rather than a change, so it can be repeated.
 * R4. The key's index is relied on only if it finds on every node the rows that the plan
 *	   found in the heap.  Otherwise the batch scans the table on all nodes (unindexed.c).
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_REPAIR_H
#define MTM_REPAIR_H

#include "executor/tuptable.h"
#include "utils/jsonb.h"
#include "utils/rel.h"

#include "admin/verify/verify.h"

typedef struct MtmRepairKey
{
	char	   *json;			/* as in the plan */
	char	  **texts;			/* of the key's columns; NULL for a null */
	bool		expected;		/* the plan found a row on this node */
	uint32		copies;			/* found now */
	HeapTuple	row;			/* one of them, or else just the key */
	List	   *indexed;		/* ItemPointers of the rows that the index finds */
	List	   *unindexed;		/* ... and of those that only a scan finds */
	bool		wrong_entry;	/* the index leads nowhere, to another key's row, or to a row twice */
} MtmRepairKey;

typedef struct MtmRepairBatch
{
	Relation	rel;
	Relation	index;			/* NULL: the whole row is the key */
	int			n_columns;		/* of the key */
	Form_pg_attribute *columns;
	List	   *keys;

	/* restored by mtm_repair_batch_end() */
	MtmOwnRights caller;
} MtmRepairBatch;

/* keys.c.  Until the batch ends, the table's owner is the current user.  absent may be NULL. */
extern void mtm_repair_batch_begin(MtmRepairBatch *batch, Oid relid, LOCKMODE lockmode, Jsonb *present, Jsonb *absent);
/* Reads the rows with the active snapshot.  A table without a key is always scanned. */
extern void mtm_repair_batch_read(MtmRepairBatch *batch, bool scan);
extern void mtm_repair_batch_end(MtmRepairBatch *batch);

/* unindexed.c.  A repair record must follow for each key of the batch. */
extern void mtm_repair_record_scan(const MtmRepairBatch *batch);

/* large_objects.c: like mtm_repair_begin() and mtm_repair_record(), for pg_largeobject */
extern void mtm_repair_pages_begin(const MtmRepairBatch *batch);
extern void mtm_repair_page_record(TupleTableSlot *page, bool present);

#endif							/* MTM_REPAIR_H */
