/*-------------------------------------------------------------------------
 *
 * writes.c
 *		Notes the marks of a SERIALIZABLE transaction (S2).
 *
 * Each old and new row version gives a box with the values of its indexed columns.  These
 * wrappers surround those of capture/writeset/table_am.c.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "base/compat/patch.h"
#include "base/compat/table_am.h"
#include "serial_private.h"

static TableAmRoutine inner;

static void
mark_row(uint64 table, Relation relation, TupleTableSlot *row)
{
	const MtmMarkedColumn *columns;
	int			n = mtm_serial_marked_columns(relation, &columns);
	struct box	box = {.table = table};

	for (const MtmMarkedColumn *c = columns; c < columns + n; c++)
	{
		bool		isnull;
		Datum		value = slot_getattr(row, c->attnum, &isnull);

		box.interval[box.n++] = isnull ? (struct box_interval) {c->id, MTM_ORDINAL_NULL, MTM_ORDINAL_NULL} :
			mtm_interval_of(c->id, c->scale, BTEqualStrategyNumber, c->type, value);
	}
	mtm_serial_note_write(&box);
}

/* Either version may be NULL */
static void
mark_change(Relation relation, ItemPointer old, TupleTableSlot *new)
{
	uint64		table = mtm_serial_before_write(RelationGetRelid(relation));
	MemoryContext context;
	MemoryContext caller;

	if (table == 0)
		return;
	context = AllocSetContextCreate(CurrentMemoryContext, "multimaster marks", ALLOCSET_DEFAULT_SIZES);
	caller = MemoryContextSwitchTo(context);
	if (old != NULL)
	{
		TupleTableSlot *row = table_slot_create(relation, NULL);

		if (!inner.tuple_fetch_row_version(relation, old, SnapshotAny, row))
			elog(ERROR, "could not read a version of a changed row of table \"%s\"", RelationGetRelationName(relation));
		mark_row(table, relation, row);
		ExecDropSingleTupleTableSlot(row);
	}
	if (new != NULL)
		mark_row(table, relation, new);
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(context);
}

static void
tuple_insert(Relation relation, TupleTableSlot *slot, CommandId cid, int options, struct BulkInsertStateData *bistate)
{
	inner.tuple_insert(relation, slot, cid, options, bistate);
	if (IsolationIsSerializable())
		mark_change(relation, NULL, slot);
}

static void
multi_insert(Relation relation, TupleTableSlot **slots, int n, CommandId cid, int options,
			 struct BulkInsertStateData *bistate)
{
	inner.multi_insert(relation, slots, n, cid, options, bistate);
	for (int i = 0; IsolationIsSerializable() && i < n; i++)
		mark_change(relation, NULL, slots[i]);
}

static void
tuple_complete_speculative(Relation relation, TupleTableSlot *slot, uint32 token, bool succeeded)
{
	inner.tuple_complete_speculative(relation, slot, token, succeeded);
	if (IsolationIsSerializable() && succeeded)
		mark_change(relation, NULL, slot);
}

static TM_Result
tuple_delete(Relation relation, ItemPointer tid, CommandId cid, Snapshot snapshot, Snapshot crosscheck, bool wait,
			 TM_FailureData *tmfd, bool changingPart)
{
	TM_Result	result = inner.tuple_delete(relation, tid, cid, snapshot, crosscheck, wait, tmfd, changingPart);

	if (IsolationIsSerializable() && result == TM_Ok)
		mark_change(relation, tid, NULL);
	return result;
}

static TM_Result
tuple_update(Relation relation, ItemPointer otid, TupleTableSlot *slot, CommandId cid, Snapshot snapshot,
			 Snapshot crosscheck, bool wait, TM_FailureData *tmfd, LockTupleMode *lockmode,
			 MtmUpdateIndexes *update_indexes)
{
	/* it may point into the slot */
	ItemPointerData old = *otid;
	TM_Result	result = inner.tuple_update(relation, otid, slot, cid, snapshot, crosscheck, wait, tmfd, lockmode,
											update_indexes);

	if (IsolationIsSerializable() && result == TM_Ok)
		mark_change(relation, &old, slot);
	return result;
}

void
mtm_serial_truncate(Oid relid)
{
	uint64		table = mtm_serial_before_write(relid);

	if (table != 0)
		mtm_serial_note_write(&(struct box) {.table = table});
}

void
mtm_serial_write_large_object(Oid object)
{
	if (mtm_serial_before_write(LargeObjectRelationId) != 0)
	{
		struct box	box = mtm_large_object_box(object);

		mtm_serial_note_write(&box);
	}
}

void
mtm_serial_writes_init(void)
{
	const TableAmRoutine *routine = GetHeapamTableAmRoutine();
	TableAmRoutine outer = *routine;

	inner = *routine;
	outer.tuple_insert = tuple_insert;
	outer.multi_insert = multi_insert;
	outer.tuple_complete_speculative = tuple_complete_speculative;
	outer.tuple_delete = tuple_delete;
	outer.tuple_update = tuple_update;
	mtm_patch(routine, &outer, sizeof(outer), "the heap access method's routine table");
}
