/*-------------------------------------------------------------------------
 *
 * rows.c
 *		One change of another node: does it stay, and what does it replace?
 *
 * M1. The row is looked up, then its version is read, then it is written.  The write fails
 *	   if somebody has changed the row since it was looked up, and all is done again.  If
 *	   nothing is to be written, the version that was read can only have become newer, and
 *	   the answer is the same.
 * M2. A row that is not there has no lock, and a session of this node may use its key at the
 *	   same time.  So when the change is done, confirm_absent() looks again; if a session
 *	   did, all is taken back and the entry is merged anew.
 * M3. What loses goes into the history.
 * M4. So a merge that has waited for a session ends like one that came after it.
 * M5. A row that has a key and no version is not judged.  It comes with a statement that has
 *	   emptied the table, while nobody else writes (ddl/row_source.c).
 * M6. A repair is not judged either: all nodes had merged everything before it, and stay closed
 *	   to writers until they have it.  Their versions of the key may disagree like their rows,
 *	   so it begins a new life of the key on every node, even if it leaves no row.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "utils/snapmgr.h"

#include "base/compat/executor.h"
#include "combine.h"

void
mtm_merge_refresh_snapshot(MtmTable *table)
{
	CHECK_FOR_INTERRUPTS();
	mtm_rows_see_own_changes();
	PopActiveSnapshot();
	PushActiveSnapshot(GetLatestSnapshot());
	table->estate->es_snapshot = GetActiveSnapshot();
	table->estate->es_output_cid = GetCurrentCommandId(true);
}

/* The columns by which a deleted row is known */
static TupleTableSlot *
key_of(MtmTable *table, MtmTableLink *link, const MtmChangeValue *values)
{
	TupleTableSlot *slot = table->new_slot;
	TupleDesc	desc = RelationGetDescr(table->rel);
	MemoryContext old = MemoryContextSwitchTo(mtm_change_context);

	ExecClearTuple(slot);
	for (int i = 0; i < desc->natts; i++)
	{
		const MtmChangeValue *value = mtm_change_value(link, values, i + 1);

		slot->tts_values[i] = (Datum) 0;
		slot->tts_isnull[i] = true;
		if (value != NULL && value->kind != MTM_VALUE_ABSENT)
			slot->tts_values[i] = mtm_change_datum(value, TupleDescAttr(desc, i), &slot->tts_isnull[i]);
	}
	MemoryContextSwitchTo(old);
	ExecStoreVirtualTuple(slot);
	slot->tts_tableOid = RelationGetRelid(table->rel);
	return slot;
}

static enum merge_op
operation(const MtmChange *change)
{
	return change->kind == MTM_CHANGE_INSERT ? MERGE_OP_INSERT :
		change->kind == MTM_CHANGE_UPDATE ? MERGE_OP_UPDATE : MERGE_OP_DELETE;
}

/* Foreign keys may refer to other values than the key, and these have changed */
static bool
was_referred_to(const MtmRelation *rel, TupleTableSlot *old, TupleTableSlot *slot)
{
	for (int i = 0; i < rel->n_unique; i++)
	{
		if (i != rel->identity && rel->unique[i].fk_target && mtm_columns_differ(rel, rel->unique[i].attrs, old, slot))
			return true;
	}
	return false;
}

/* A row that was deleted or moved away here comes back if the origin has given it another key */
static void
note_revival(const MtmMergeTarget *e, TupleTableSlot *slot, bool taken)
{
	static merge_version moved_by = 0;

	if (moved_by == e->entry->version && e->change->kind == MTM_CHANGE_INSERT && taken && e->old == NULL)
		mtm_conflict_note(e->table, MERGE_UPDATE_DELETED, e->entry, true, slot, NULL, 0);
	moved_by = e->change->moved && !taken && !e->entry->is_repair ? e->entry->version : 0;
}

/* What conflict resolution may need later.  slot is NULL for a deletion. */
static void
keep_images(const MtmMergeTarget *e, TupleTableSlot *slot, struct merge_result result)
{
	const MtmChange *change = e->change;
	bool		inserts = change->kind == MTM_CHANGE_INSERT;
	bool		taken = result.verdict == MERGE_TAKE;
	MtmImagePlace place = {e->row, e->entry->version, inserts ? change->life : Min(change->life, e->row.born), taken,
	e->entry->is_repair};
	MemoryContext context = MemoryContextSwitchTo(mtm_change_context);

	if (e->entry->resolves && result.conflict != MERGE_TRUNCATED)
	{
		note_revival(e, slot, taken);
		mtm_missed_note(e, slot, result);
		mtm_images_merged(e->table->rel, &e->key, e->old, slot, change->moved, &place);
		if (inserts && (!taken || e->old != NULL))
			mtm_violation_displaced(e->table->rel, &e->key, taken ? e->row.born : change->life, e->entry);
	}
	else if (taken && slot == NULL && e->old != NULL)
		mtm_deleted_keep(e->table->rel, e->old);
	MemoryContextSwitchTo(context);
}

/* Returns false if somebody else has changed the row meanwhile */
static bool
write_row(MtmTable *table, MtmTableLink *link, TupleTableSlot *slot, TupleTableSlot *old)
{
	ItemPointerData tid;

	if (old == NULL)
	{
		mtm_row_insert(table, link, slot);
		return true;
	}
	tid = old->tts_tid;
	return mtm_row_update(table, link, &tid, slot) == TM_Ok;
}

bool
mtm_merge_write(const MtmMergeTarget *e, TupleTableSlot *slot)
{
	MtmTable   *table = e->table;
	List	   *not_enforced = table->not_enforced;
	List	   *lenient = list_copy(not_enforced);
	bool		written = mtm_unique_lock_rivals(table, slot, e->old, &lenient);
	bool		duplicate = list_length(lenient) > list_length(not_enforced);

	table->not_enforced = lenient;
	table->withhold = duplicate;
	written = written && write_row(table, e->link, slot, e->old);
	table->not_enforced = not_enforced;
	table->withhold = false;
	if (written && duplicate)
		mtm_violation_duplicate(table->rel, &slot->tts_tid, e->entry);
	list_free(lenient);
	return written;
}

/*
 * M2.  An insertion has waited for whoever was writing the key, and failed if his row is there.
 * Without one, that is done here.  A row that he has deleted again shows only in the versions.
 */
static void
confirm_absent(MtmTable *table, TupleTableSlot *slot, bool inserted, const MtmRowKey *key, merge_version born)
{
	ItemPointerData other;
	struct merge_row now;

	if (inserted || mtm_is_unique(table->relinfo, slot, table->estate, mtm_identity_index(table->rel), NULL, &other))
	{
		mtm_versions_get(key, true, &now);
		if (now.born <= born)
			return;
	}
	ereport(ERROR,
			(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
			 errmsg("a session of this node has inserted the same key meanwhile")));
}

/* Nobody changes such a row, and it comes once.  Only a unique key deletes it (unique.c) */
static void
merge_without_key(MtmTable *table, MtmTableLink *link, const MtmChange *change, const MtmMergeEntry *entry)
{
	TupleTableSlot *slot;
	MtmUniqueResult unique;

	if (change->kind == MTM_CHANGE_DELETE)
	{
		ItemPointerData tid;

		if (!mtm_lookup(table, link, change))
			return;
		tid = table->old_slot->tts_tid;
		if (mtm_row_delete(table, &tid) == TM_Ok)
		{
			mtm_foreign_gone(table->rel, table->old_slot);
			/* it may stand for insertions of which the sender knew nothing */
			mtm_own_delete(table, table->old_slot);
		}
		return;
	}
	slot = mtm_row_new(table, link, change, NULL);
	while ((unique = mtm_unique_settle(table, slot, NULL, entry)) == MTM_UNIQUE_CHANGED)
		mtm_merge_refresh_snapshot(table);
	if (unique == MTM_UNIQUE_LOST)
		return;
	mtm_row_insert(table, link, slot);
	if (entry->checked)
		mtm_foreign_written(table->rel, slot, NULL);
}

static void
merge_row(MtmTable *table, MtmTableLink *link, const MtmChange *change, void *arg)
{
	const MtmMergeEntry *entry = arg;
	enum merge_op op = operation(change);
	struct merge_change c = {op, entry->version, change->life, change->replaced, entry->horizon};
	const MtmRelation *rel = mtm_relation(table->rel);

	if (rel->identity < 0)
	{
		merge_without_key(table, link, change, entry);
		return;
	}
	/* M5 */
	if (op == MERGE_OP_INSERT && change->life == 0)
	{
		mtm_row_insert(table, link, mtm_row_new(table, link, change, NULL));
		return;
	}
	for (;;)
	{
		TupleTableSlot *old = mtm_lookup(table, link, change) ? table->old_slot : NULL;
		TupleTableSlot *slot = op == MERGE_OP_DELETE ? key_of(table, link, change->old_values) :
			mtm_row_new(table, link, change, old);
		MtmRowKey	key;
		struct merge_row row;
		struct merge_result result;
		merge_version before;
		MtmMergeTarget encounter;
		MtmCombined *combined;
		MtmUniqueResult unique = MTM_UNIQUE_FREE;

		mtm_row_key(mtm_relation(table->rel), slot, &key);
		mtm_versions_get(&key, true, &row);
		before = row.known ? row.version : 0;
		encounter = (MtmMergeTarget) {table, link, change, entry, key, row, old};
		result = merge_apply(&row, mtm_truncated_at(mtm_relation(table->rel)), &c);
		if (result.verdict == MERGE_SKIP)
		{
			if (result.conflict != MERGE_TRUNCATED && !mtm_combine_skipped(&encounter, op))
			{
				mtm_merge_refresh_snapshot(table);
				continue;
			}
			keep_images(&encounter, op == MERGE_OP_DELETE ? NULL : slot, result);
			if (op != MERGE_OP_DELETE)
				mtm_conflict_note(table, result.conflict, entry, false, slot, old, before);
			return;
		}
		/* While the slot still has the remote row.  Repeating this in a retry is harmless. */
		if (result.verdict == MERGE_KEEP)
			keep_images(&encounter, slot, result);
		combined = mtm_combine(&encounter, &result, slot);
		if (result.verdict == MERGE_KEEP)
		{
			mtm_conflict_note(table, result.conflict, entry, false, slot, old, before);
			return;
		}
		if (op == MERGE_OP_DELETE)
		{
			ItemPointerData tid;

			if (old != NULL)
			{
				tid = old->tts_tid;
				if (mtm_row_delete_ext(table, &tid, change->moved) != TM_Ok)
				{
					mtm_merge_refresh_snapshot(table);
					continue;
				}
				if (result.conflict != MERGE_NONE)
					mtm_conflict_note(table, result.conflict, entry, true, NULL, old, before);
				keep_images(&encounter, NULL, result);
				if (entry->checked)
					mtm_foreign_gone(table->rel, old);
			}
			mtm_versions_set(&key, &row);
			return;
		}

		if (!entry->resolves)
			unique = mtm_unique_settle(table, slot, old, entry);
		if (unique == MTM_UNIQUE_LOST)
		{
			/* it was there for a moment */
			ItemPointerData tid;

			if (old != NULL)
			{
				tid = old->tts_tid;
				if (mtm_row_delete(table, &tid) != TM_Ok)
				{
					mtm_merge_refresh_snapshot(table);
					continue;
				}
			}
			mtm_versions_set(&key, &row);
			mtm_own_delete(table, slot);
			if (old == NULL)
				confirm_absent(table, slot, false, &key, row.born);
			else
			{
				mtm_deleted_keep(table->rel, old);
				mtm_foreign_gone(table->rel, old);
			}
			return;
		}
		if (unique == MTM_UNIQUE_FREE && (entry->resolves ? mtm_merge_write(&encounter, slot) : write_row(table, link, slot, old)))
		{
			if (old == NULL)
				confirm_absent(table, slot, true, &key, row.born);
			else if (result.conflict != MERGE_NONE)
				mtm_conflict_note(table, result.conflict, entry, true, slot, old, before);
			keep_images(&encounter, slot, result);
			mtm_combine_done(combined);
			if (entry->checked)
				mtm_foreign_written(table->rel, slot, old);
			if (entry->checked && old != NULL && was_referred_to(mtm_relation(table->rel), old, slot))
				mtm_foreign_changed(table->rel, old, slot);
			mtm_versions_set(&key, &row);
			if (old != NULL && table->relinfo->ri_TrigDesc == NULL)
				mtm_versions_hold(&key);
			return;
		}
		mtm_merge_refresh_snapshot(table);
	}
}

/* M6.  Delta columns are set like any others. */
static void
repair_row(MtmTable *table, MtmTableLink *link, const MtmChange *change, void *arg)
{
	const MtmMergeEntry *entry = arg;

	mtm_reconcile_repair(table, link, change);
	if (change->life != 0 && mtm_relation(table->rel)->identity >= 0)
	{
		struct merge_row row = {0};
		MtmRowKey	key;

		mtm_row_key(mtm_relation(table->rel), key_of(table, link, change->new_values), &key);
		merge_local(&row, MERGE_OP_INSERT, entry->version, change->life);
		mtm_versions_set(&key, &row);
	}
}

/* core/merge/resolve.h, S8 */
static void
keep_survivor(MtmTable *table, MtmTableLink *link, const MtmChange *change, void *arg)
{
	const MtmMergeEntry *entry = arg;
	MemoryContext old;
	MtmRowKey	key;

	if (mtm_relation(table->rel)->identity < 0)
		return;
	old = MemoryContextSwitchTo(mtm_change_context);
	mtm_row_key(mtm_relation(table->rel), key_of(table, link, change->old_values), &key);
	mtm_images_keep_survivor(&key, entry->version, key_of(table, link, change->new_values));
	MemoryContextSwitchTo(old);
}

void
mtm_merge_row(const MtmChange *change, const MtmMergeEntry *entry)
{
	MtmRowAction action = change->kind == MTM_CHANGE_REPAIR ? repair_row : change->kind == MTM_CHANGE_SURVIVOR ? keep_survivor : merge_row;

	mtm_rows_apply_by(change, action, (void *) entry);
}
