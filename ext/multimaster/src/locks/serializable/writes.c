/*-------------------------------------------------------------------------
 *
 * writes.c
 *		Notes the marks of a SERIALIZABLE transaction (S2).
 *
 * Each old and new row version gives a box with the values of its indexed columns and expressions.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "base/compat/table_am.h"
#include "serial_private.h"

static void
mark_row(uint64 table, Relation relation, TupleTableSlot *row)
{
	const MtmMarkedColumn *cached;
	MtmMarkedColumn columns[BOX_MAX_COLUMNS];
	int			n = mtm_serial_marked_columns(relation, &cached);
	struct box	box = {.table = table};

	/* a function in an expression could cause the cache to be rebuilt */
	memcpy(columns, cached, n * sizeof(*columns));
	for (const MtmMarkedColumn *c = columns; c < columns + n; c++)
	{
		bool		isnull;
		Datum		value;

		if (c->attnum != 0)
			value = slot_getattr(row, c->attnum, &isnull);
		else if (!mtm_expression_value(c, row, &value, &isnull))
			continue;
		(void) box_restrict(&box, isnull ? (struct box_interval) {c->id, MTM_ORDINAL_NULL, MTM_ORDINAL_NULL} :
							mtm_interval_of(c->id, c->scale, BTEqualStrategyNumber, c->type, value));
	}
	mtm_serial_note_write(&box);
}

void
mtm_serial_mark(Relation relation, ItemPointer old, TupleTableSlot *new)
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

		if (!mtm_heap_fetch(relation, old, row))
			elog(ERROR, "could not read a version of a changed row of table \"%s\"", RelationGetRelationName(relation));
		mark_row(table, relation, row);
		ExecDropSingleTupleTableSlot(row);
	}
	if (new != NULL)
		mark_row(table, relation, new);
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(context);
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
