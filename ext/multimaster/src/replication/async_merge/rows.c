/*-------------------------------------------------------------------------
 *
 * rows.c
 *		Applies one row change from another node, and resolves its conflicts by the rules of core/merge.
 *
 * M1. We look up the row, then read its version, and then write it.  The write fails if the row has
 *	   changed since the lookup, and we start over.  If the incoming change loses, there is no write to
 *	   fail, but the local version can only have become newer, so the decision stands.
 * M2. A missing row cannot be locked, so a local session may insert its key concurrently.  After
 *	   applying the change, confirm_absent() therefore checks again.  If a session did, we abort and
 *	   retry the entry.
 * M3. The losing side of a conflict is recorded in mtm.conflict_history, unless it is an incoming
 *	   DELETE.
 * M4. By M1 and M2, a merge that had to wait for a session has the same result as one that ran after
 *	   it.
 * M5. In a table with a key, an INSERT that arrives without a version is applied without conflict
 *	   checks.  It comes with DDL that has emptied the table, while other writes are blocked
 *	   (commands/ddl/row_source.c).
 * M6. An administrator's repair (MTM_CHANGE_REPAIR) is not checked either.  All nodes had merged
 *	   everything before it, and block writes until they have applied it.  Their versions of the key may
 *	   differ just as their rows do, so it begins a new incarnation of the key on every node, even if it
 *	   leaves no row.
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

/* Builds a row from the key values that a change carries, as for a DELETE.  Other columns are null. */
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

/* Did the update change a unique key, other than the replica identity, that a foreign key references? */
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

/*
 * Records a conflict when a row that was deleted or given another key here reappears, because the
 * origin changed its key.  Such an update arrives as a DELETE and an INSERT, so we keep state between
 * calls.
 */
static void
note_revival(const MtmMergeTarget *e, TupleTableSlot *slot, bool taken)
{
	static merge_version moved_by = 0;

	if (moved_by == e->entry->version && e->change->kind == MTM_CHANGE_INSERT && taken && e->old == NULL)
		mtm_conflict_note(e->table, MERGE_UPDATE_DELETED, e->entry, true, slot, NULL, 0);
	moved_by = e->change->moved && !taken && !e->entry->is_repair ? e->entry->version : 0;
}

/* Saves the row images that a later repair of constraints may need.  slot is NULL for a deletion. */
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

/* Inserts the row, or updates "old".  Returns false if that was changed concurrently. */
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
 * M2: raises a serialization failure if a local session has inserted the key since our lookup.
 *
 * If we inserted a row, the unique index has already made us wait for such a session, and fail if its
 * row exists.  Otherwise we do the same check here.  A row that the session has deleted again shows
 * only in the row versions.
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

/*
 * Merges a change of a table without a key.  Its rows are never updated, and each arrives only once, so
 * they need no versions.  They are deleted only to resolve a unique key conflict (unique.c).
 */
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

			/*
			 * Replicate the deletion again, since our row may represent inserts that the sender had not
			 * seen.
			 */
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
	/* M5: a row without a version needs no conflict check */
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
		/* Do this before mtm_combine() overwrites the remote row.  Repeating it in a retry is harmless. */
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
			/* The new row lost a unique key conflict.  Act as if it had been written, and then deleted. */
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

/* M6: applies an administrator's repair.  Delta columns are overwritten like any others. */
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

/* Records which row was kept in place of a discarded duplicate (S8 in core/merge/resolve.h) */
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
