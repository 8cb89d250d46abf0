/*-------------------------------------------------------------------------
 *
 * rows.c
 *		Inserts, updates, deletes and row locks of other nodes' transactions.
 *
 * What the origin has checked is not checked again: CHECK and foreign key
 * constraints, partition bounds, NOT NULL.  Unique and exclusion constraints
 * are, because the indexes do it; a violation means that this node differs.
 *
 * R1. A row is found with a snapshot that shows everything below this entry
 *	   (nothing else commits while it is the applier's turn) plus this
 *	   transaction's own changes.  So a row that is not found is not there.
 *	   A parallel worker sees at least the entries that wrote this row, and draws no
 *	   conclusion from a missing one (replication/applier/dispatch.c, P2 and P3).
 * R2. A change waits for every local transaction that holds its row or its
 *	   unique key; each of them is aborted or in commit (clear.c).
 * R3. A deferrable unique or exclusion constraint lets a duplicate in and checks
 *	   at the end of the transaction.  The applier checks it at the end of the
 *	   entry: a local transaction that holds the same key, and has not been
 *	   checked against this entry's, is met there and not missed.
 * R4. Inserts into one table that follow each other are kept and put into the heap
 *	   together, as COPY does: one WAL record a page, not one a row.  Whoever looks at
 *	   rows, changes the writer or settings, or tells how far this transaction has come
 *	   calls mtm_rows_see_own_changes() first.
 * R5. They stay kept while rows of other tables are updated, deleted and locked, and from one
 *	   entry of a batch to the next, where nobody can tell: a batch becomes visible at once.
 *	   Users' code could tell, which the origin announces (capture/writeset/row_settings.c), and so
 *	   could logical decoding.  Nor are they kept past their entry where R3 has to check them.
 * R6. A table for which no more rows can be kept is being loaded.  From then on its pages go
 *	   through a ring of buffers, as those of COPY do, and leave this node's cache alone.
 *	   That ends when tables are closed, or with an insert into another one.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/heapam.h"
#include "access/table.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/index.h"
#include "catalog/pg_trigger.h"
#include "commands/trigger.h"
#include "executor/nodeModifyTable.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "optimizer/optimizer.h"
#include "rewrite/rewriteHandler.h"
#include "utils/datum.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"

#include "commands/slots/slots.h"
#include "base/compat/executor.h"
#include "base/compat/relation.h"
#include "locks/manager/lock.h"
#include "base/user_code/shield.h"
#include "consensus/commit_order/turn.h"
#include "capture/values/value.h"
#include "reconcile.h"
#include "replay.h"
#include "withheld.h"

const MtmReplayCallbacks *mtm_replay_callbacks = NULL;
uint64		mtm_replay_run = 0;
MemoryContext mtm_change_context;

#define IS_TOASTED(datum) \
	(VARATT_IS_COMPRESSED(DatumGetPointer(datum)) || VARATT_IS_EXTERNAL(DatumGetPointer(datum)))

/* A constraint check put off to the end of the entry */
typedef struct Recheck
{
	Oid			relid;
	Oid			indexid;
	Oid			writer;
	ItemPointerData tid;
} Recheck;

static MemoryContext entry_context = NULL;
static List *rechecks = NIL;

/* Changes were made since the active snapshot's command id was set */
static bool own_changes = false;

/* R5: this entry has announced users' code */
static bool runs_code = false;

/* The current change is a repair record */
static bool repairing = false;

/* R4: as many as COPY keeps */
#define KEPT_ROWS		1000
#define KEPT_BYTES		65535
/* ... and as many slots stay with a table while rows of others come */
#define SPARE_SLOTS		10

static struct
{
	MtmTable   *table;			/* of this one ... */
	uint64		generation;		/* ... as it was opened then */
	int			n;				/* rows */
	Size		bytes;
	BulkInsertState ring;		/* R6; NULL: none */
	struct
	{
		uint64		index;
		struct wire_txid txid;
	}			entry[KEPT_ROWS];	/* of each, for whoever is told of a conflict or an error */
}			kept;

static void insert_kept(void);

void
mtm_rows_begin_entry(MemoryContext context)
{
	entry_context = context;
	rechecks = NIL;
	own_changes = false;
	runs_code = false;
	mtm_tables_set_writer(InvalidOid);
	mtm_triggers_begin_entry(context);
}

void
mtm_rows_run_code_as(Oid role)
{
	/* what is kept of the rows before has its own writer and settings */
	mtm_rows_see_own_changes();
	runs_code = true;
	mtm_tables_set_writer(role);
}

static void
end_ring(void)
{
	if (kept.ring != NULL)
		FreeBulkInsertState(kept.ring);
	kept.ring = NULL;
}

void
mtm_rows_before_close(void)
{
	if (kept.n > 0)
	{
		/* between entries there is none */
		PushActiveSnapshot(GetLatestSnapshot());
		insert_kept();
		PopActiveSnapshot();
	}
	end_ring();
}

void
mtm_rows_forget(void)
{
	kept.n = 0;
	kept.bytes = 0;
	kept.ring = NULL;
	repairing = false;
}

static bool
kept_is_full(void)
{
	return kept.n == KEPT_ROWS || kept.bytes >= KEPT_BYTES;
}

/* What has been written is seen by what follows */
static void
next_command(void)
{
	if (!own_changes)
		return;
	CommandCounterIncrement();
	UpdateActiveSnapshotCommandId();
	own_changes = false;
}

void
mtm_rows_see_own_changes(void)
{
	insert_kept();
	next_command();
}

static void
put_off(MtmTable *table, TupleTableSlot *slot, List *indexes)
{
	MemoryContext old = MemoryContextSwitchTo(entry_context);
	ListCell   *lc;

	foreach(lc, indexes)
	{
		Recheck    *r = palloc(sizeof(Recheck));

		r->relid = RelationGetRelid(table->rel);
		r->indexid = lfirst_oid(lc);
		r->writer = mtm_tables_writer();
		r->tid = slot->tts_tid;
		rechecks = lappend(rechecks, r);
	}
	MemoryContextSwitchTo(old);
}

/*
 * Value of a column that did not travel: it does not exist at the origin.
 */
static Datum
default_value(MtmTable *table, int attno, bool *isnull)
{
	if (table->defaults == NULL)
		table->defaults = MemoryContextAllocZero(table->estate->es_query_cxt,
												 sizeof(ExprState *) *
												 RelationGetDescr(table->rel)->natts);
	if (table->defaults[attno - 1] == NULL)
	{
		MemoryContext old = MemoryContextSwitchTo(table->estate->es_query_cxt);
		Expr	   *expr = (Expr *) build_column_default(table->rel, attno);

		if (expr == NULL)
			expr = (Expr *) makeNullConst(TupleDescAttr(RelationGetDescr(table->rel), attno - 1)->atttypid,
										  -1, InvalidOid);
		table->defaults[attno - 1] = ExecInitExpr(expression_planner(expr), NULL);
		MemoryContextSwitchTo(old);
	}
	return ExecEvalExpr(table->defaults[attno - 1], GetPerTupleExprContext(table->estate), isnull);
}

/*
 * The same value in another form: compressed, or not, or out of line.  PostgreSQL
 * would take it for a change, and of a key column for one that needs the strongest
 * lock of the row.
 */
static bool
is_same_value(Form_pg_attribute att, Datum new_value, Datum old_value)
{
	if (att->attlen != -1 ||
		!(IS_TOASTED(new_value) || IS_TOASTED(old_value)))
		return false;
	return datum_image_eq(new_value, old_value, false, -1);
}

/* Logical decoding omits an out-of-line value that was not stored again, but the origin's stream has this one */
static bool
must_be_decoded(Relation rel, Form_pg_attribute att, Datum old_value)
{
	return mtm_failover_slots && att->attlen == -1 && VARATT_IS_EXTERNAL(DatumGetPointer(old_value)) &&
		!bms_is_member(att->attnum - FirstLowInvalidHeapAttributeNumber, RelationGetIndexAttrBitmap(rel, INDEX_ATTR_BITMAP_KEY));
}

/* The values may point into the change and into old */
TupleTableSlot *
mtm_row_new(MtmTable *table, MtmTableLink *link, const MtmChange *change, TupleTableSlot *old)
{
	TupleTableSlot *slot = table->new_slot;
	TupleDesc	desc = RelationGetDescr(table->rel);
	MemoryContext context;
	int			i;

	ExecClearTuple(slot);
	if (old)
		slot_getallattrs(old);
	context = MemoryContextSwitchTo(mtm_change_context);
	for (i = 0; i < desc->natts; i++)
	{
		Form_pg_attribute att = TupleDescAttr(desc, i);
		const MtmChangeValue *value;
		bool		from_old = false;

		slot->tts_values[i] = (Datum) 0;
		slot->tts_isnull[i] = true;
		if (att->attisdropped || mtm_is_virtual(att))
			continue;			/* null */
		value = mtm_change_value(link, change->new_values, att->attnum);
		if (value == NULL)
		{
			if (att->attgenerated != '\0')
				continue;		/* computed later */
			if (old)
				from_old = true;
			else
				slot->tts_values[i] = default_value(table, att->attnum, &slot->tts_isnull[i]);
		}
		else if (value->kind == MTM_VALUE_UNCHANGED)
		{
			if (old == NULL)
				ereport(ERROR,
						(errcode(ERRCODE_DATA_CORRUPTED),
						 errmsg("an inserted row lacks column \"%s\"", NameStr(att->attname))));
			from_old = true;
		}
		else
		{
			slot->tts_values[i] = mtm_change_datum(value, att, &slot->tts_isnull[i]);
			from_old = old && !slot->tts_isnull[i] && !old->tts_isnull[i] && !must_be_decoded(table->rel, att, old->tts_values[i]) &&
				is_same_value(att, slot->tts_values[i], old->tts_values[i]);
		}
		if (from_old)
		{
			slot->tts_values[i] = old->tts_values[i];
			slot->tts_isnull[i] = old->tts_isnull[i];
		}
	}
	MemoryContextSwitchTo(context);
	ExecStoreVirtualTuple(slot);
	slot->tts_tableOid = RelationGetRelid(table->rel);
	return slot;
}

/*
 * What the origin has computed travels, for a function may have become another one
 * since.  Compute what it lacked.
 */
static void
compute_generated(MtmTable *table, const MtmTableLink *link, TupleTableSlot *slot,
				  CmdType command)
{
	if (link->lacks_generated)
		ExecComputeStoredGenerated(table->relinfo, table->estate, slot, command);
}

/* Returns indexes whose check is put off to the end of the transaction */
static List *
insert_index_tuples(MtmTable *table, TupleTableSlot *slot, bool update, bool only_summarizing)
{
	/* those in the list are filled without an error, and told to us instead */
	bool		lenient = table->not_enforced != NIL;
	List	   *recheck;

	if (table->relinfo->ri_NumIndices == 0)
		return NIL;
	mtm_value_fit_indexes(table->relinfo, slot, mtm_change_context);
	/* the origin announces the writer if the table has expressions or user-defined types */
	if (mtm_tables_have_failed() || OidIsValid(mtm_tables_writer()))
		recheck = mtm_expressions_insert(table, slot, update, only_summarizing);
	else
		recheck = mtm_insert_index_tuples(table->relinfo, slot, table->estate, update, lenient,
										  table->not_enforced, only_summarizing);
	if (table->invalid_indexes != NIL)
		mtm_invalid_indexes_insert(table, slot, only_summarizing);
	return lenient ? list_difference_oid(recheck, table->not_enforced) : recheck;
}

static void
fill_indexes(MtmTable *table, TupleTableSlot *slot)
{
	List	   *recheck;

	mtm_row_hash_add(table->rel, slot);
	recheck = insert_index_tuples(table, slot, false, false);
	if (recheck != NIL)
		put_off(table, slot, recheck);
}

static void
move_to_entry_of(int row)
{
	mtm_apply_position.index = kept.entry[row].index;
	mtm_apply_position.txid = kept.entry[row].txid;
}

/* R4 */
static void
insert_kept(void)
{
	MtmTable   *table = kept.table;
	int			n = kept.n;
	bool		full = kept_is_full();
	MtmApplyPosition position;
	MtmOwnerSwitch save;
	MemoryContext old;

	if (n == 0)
		return;
	kept.n = 0;
	kept.bytes = 0;
	position = mtm_apply_position;
	move_to_entry_of(0);
	mtm_apply_position.change = MTM_CHANGE_INSERT;
	mtm_apply_position.nspname = NameStr(table->key.nspname);
	mtm_apply_position.relname = NameStr(table->key.relname);
	mtm_apply_position.relid = RelationGetRelid(table->rel);
	old = MemoryContextSwitchTo(table->estate->es_query_cxt);
	mtm_table_enter(table, &save);
	table->estate->es_output_cid = GetCurrentCommandId(true);
	table->estate->es_snapshot = GetActiveSnapshot();
	/* it keeps a page pinned, which the subtransactions of replication/async_merge/ would not allow */
	if (full && kept.ring == NULL && !mtm_shared->eventual)
		kept.ring = GetBulkInsertState();
	if (n == 1)
		table_tuple_insert(table->rel, table->kept[0], GetCurrentCommandId(true), 0, kept.ring);
	else
	{
		/* what it needs for a page of rows goes at once */
		MemoryContextSwitchTo(GetPerTupleMemoryContext(table->estate));
		table_multi_insert(table->rel, table->kept, n, GetCurrentCommandId(true), 0, kept.ring);
		MemoryContextSwitchTo(table->estate->es_query_cxt);
	}
	own_changes = true;
	for (int i = 0; i < n; i++)
	{
		ResetPerTupleExprContext(table->estate);
		move_to_entry_of(i);
		fill_indexes(table, table->kept[i]);
		ExecClearTuple(table->kept[i]);
	}
	ResetPerTupleExprContext(table->estate);
	mtm_table_leave(&save);
	MemoryContextSwitchTo(old);
	mtm_apply_position = position;
}

/* R4.  No row of another table is kept. */
static void
keep_insert(MtmTable *table, MtmTableLink *link, const MtmChange *change)
{
	TupleTableSlot *usual = table->new_slot;
	TupleTableSlot *slot;

	if (kept.table != table || kept.generation != link->generation)
	{
		end_ring();
		/* the other one is open if nothing was closed since */
		while (kept.generation == link->generation && kept.table->n_kept > SPARE_SLOTS)
			ExecDropSingleTupleTableSlot(kept.table->kept[--kept.table->n_kept]);
		kept.table = table;
		kept.generation = link->generation;
	}
	if (table->kept == NULL)
	{
		table->kept = palloc(sizeof(TupleTableSlot *) * KEPT_ROWS);
		/* the relation's own is counted for each slot, which takes long for many */
		table->kept_desc = CreateTupleDescCopyConstr(RelationGetDescr(table->rel));
	}
	if (kept.n == table->n_kept)
		table->kept[table->n_kept++] = MakeSingleTupleTableSlot(table->kept_desc,
																table_slot_callbacks(table->rel));
	slot = table->kept[kept.n];
	table->new_slot = slot;
	(void) mtm_row_new(table, link, change, NULL);
	table->new_slot = usual;
	compute_generated(table, link, slot, CMD_INSERT);
	/* the change's memory is used again */
	ExecMaterializeSlot(slot);
	kept.entry[kept.n].index = mtm_apply_position.index;
	kept.entry[kept.n].txid = mtm_apply_position.txid;
	kept.n++;
	for (int i = 0; i < change->rel->natts; i++)
		kept.bytes += change->new_values[i].len;
}

static TriggerDesc *
triggers_of(const MtmTable *table)
{
	return repairing || mtm_replay_mode.no_triggers ? NULL : table->relinfo->ri_TrigDesc;
}

static void
fire_triggers(MtmTable *table, TriggerEvent event, ItemPointer old_row, TupleTableSlot *new_row)
{
	if (triggers_of(table) != NULL)
		mtm_triggers_fire(table->rel, event | TRIGGER_EVENT_ROW, old_row, new_row);
}

void
mtm_row_insert(MtmTable *table, MtmTableLink *link, TupleTableSlot *slot)
{
	fire_triggers(table, TRIGGER_EVENT_BEFORE | TRIGGER_EVENT_INSERT, NULL, slot);
	compute_generated(table, link, slot, CMD_INSERT);
	mtm_tuple_insert(table->rel, slot, table->withhold);
	own_changes = true;
	fill_indexes(table, slot);
	fire_triggers(table, TRIGGER_EVENT_AFTER | TRIGGER_EVENT_INSERT, NULL, slot);
}

/* A row that another transaction changed while it was this entry's turn */
static void
unexpected_result(TM_Result result)
{
	ereport(ERROR,
			(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
			 errmsg("row was changed while it was being applied (result %d)", (int) result)));
}

/* For an update, or a delete if new_row is NULL.  Locks the row, so that triggers fire only for a change that happens. */
static TM_Result
fire_before_change(MtmTable *table, ItemPointer tid, TupleTableSlot *new_row)
{
	TupleTableSlot *locked;
	TM_FailureData failure;
	TM_Result	result;

	if (triggers_of(table) == NULL ||
		!mtm_has_triggers(table->rel, TRIGGER_TYPE_ROW | TRIGGER_TYPE_BEFORE | (new_row ? TRIGGER_TYPE_UPDATE : TRIGGER_TYPE_DELETE)))
		return TM_Ok;
	locked = ExecGetTriggerOldSlot(table->estate, table->relinfo);
	result = table_tuple_lock(table->rel, tid, GetActiveSnapshot(), locked, GetCurrentCommandId(true),
							  new_row ? LockTupleNoKeyExclusive : LockTupleExclusive, LockWaitBlock, 0, &failure);
	ExecClearTuple(locked);
	if (result == TM_Ok)
		fire_triggers(table, TRIGGER_EVENT_BEFORE | (new_row ? TRIGGER_EVENT_UPDATE : TRIGGER_EVENT_DELETE), tid, new_row);
	return result;
}

TM_Result
mtm_row_update(MtmTable *table, MtmTableLink *link, ItemPointer tid, TupleTableSlot *slot)
{
	TM_Result	result;
	MtmUpdateIndexes update_indexes;
	List	   *recheck = NIL;

	result = fire_before_change(table, tid, slot);
	if (result != TM_Ok)
		return result;
	compute_generated(table, link, slot, CMD_UPDATE);
	result = mtm_tuple_update(table->rel, tid, slot, table->withhold, &update_indexes);
	if (result != TM_Ok)
		return result;
	own_changes = true;
	mtm_row_hash_add(table->rel, slot);
	mtm_prefetch_note_update(table->rel, !mtm_unique_indexes_updated(update_indexes));
	if (mtm_indexes_updated(update_indexes))
	{
		mtm_index_hints_set(table, tid, slot);
		recheck = insert_index_tuples(table, slot, true,
									  !mtm_unique_indexes_updated(update_indexes));
	}
	if (recheck != NIL)
		put_off(table, slot, recheck);
	fire_triggers(table, TRIGGER_EVENT_AFTER | TRIGGER_EVENT_UPDATE, tid, slot);
	return TM_Ok;
}

TM_Result
mtm_row_delete(MtmTable *table, ItemPointer tid)
{
	return mtm_row_delete_ext(table, tid, false);
}

TM_Result
mtm_row_delete_ext(MtmTable *table, ItemPointer tid, bool moved)
{
	TM_Result	result = fire_before_change(table, tid, NULL);

	if (result != TM_Ok)
		return result;
	result = mtm_tuple_delete(table->rel, tid, moved);
	if (result != TM_Ok)
		return result;
	own_changes = true;
	fire_triggers(table, TRIGGER_EVENT_AFTER | TRIGGER_EVENT_DELETE, tid, NULL);
	return TM_Ok;
}

static void
apply_update(MtmTable *table, MtmTableLink *link, const MtmChange *change)
{
	TupleTableSlot *row;
	ItemPointerData tid;
	TM_Result	result;

	if (!mtm_lookup(table, link, change))
	{
		mtm_reconcile_missing(table, link, change);
		return;
	}
	tid = table->old_slot->tts_tid;
	if (mtm_reconcile_check(table, link, change))
		row = mtm_row_new(table, link, change, table->old_slot);
	else
		row = mtm_reconcile_row(table, link, change);
	if (mtm_replay_mode.force)
		mtm_reconcile_make_room(table, row, &tid, change);
	result = mtm_row_update(table, link, &tid, row);
	if (result != TM_Ok)
		unexpected_result(result);
}

static void
apply_delete(MtmTable *table, MtmTableLink *link, const MtmChange *change)
{
	ItemPointerData tid;
	TM_Result	result;

	if (!mtm_lookup(table, link, change))
	{
		mtm_reconcile_missing(table, link, change);
		return;
	}
	tid = table->old_slot->tts_tid;
	(void) mtm_reconcile_check(table, link, change);
	result = mtm_row_delete_ext(table, &tid, change->moved);
	if (result != TM_Ok)
		unexpected_result(result);
}

/*
 * The origin held this lock to its commit.  Whoever holds one here that
 * conflicts, or would take one before this entry is visible, has to give way
 * as it would there.  FOR KEY SHARE lets an update pass that is under way, and has
 * to hold for the version which that has made.
 */
static void
apply_lock(MtmTable *table, MtmTableLink *link, const MtmChange *change)
{
	TM_FailureData failure;
	TM_Result	result;
	ItemPointerData tid;

	if (!mtm_lookup(table, link, change))
	{
		/* with an old snapshot a transaction gets this one for a row that it has deleted */
		if (change->lock_mode != LockTupleKeyShare)
			mtm_reconcile_missing(table, link, change);
		return;
	}
	tid = table->old_slot->tts_tid;
	result = table_tuple_lock(table->rel, &tid, GetActiveSnapshot(), table->old_slot,
							  GetCurrentCommandId(false), (LockTupleMode) change->lock_mode,
							  LockWaitBlock, TUPLE_LOCK_FLAG_LOCK_UPDATE_IN_PROGRESS, &failure);
	if (result != TM_Ok)
		unexpected_result(result);
}

/* A transaction of this node has lost over the row that was looked up */
static void
note_contention(MtmTable *table)
{
	MemoryContext old = MemoryContextSwitchTo(GetPerTupleMemoryContext(table->estate));
	const MtmRelation *rel = mtm_relation(table->rel);
	int			settings = rel->text_settings ? mtm_text_settings_begin() : 0;
	uint64		key;

	if (mtm_identity_hash(rel, table->old_slot, &key))
		mtm_contention_raise(rel->relid, key, CERT_NO_KEY_UPDATE);
	mtm_text_settings_end(settings);
	MemoryContextSwitchTo(old);
}

static void
apply_row(MtmTable *table, MtmTableLink *link, const MtmChange *change, void *arg)
{
	const uint64 dooms = mtm_clear_dooms;

	switch (change->kind)
	{
		case MTM_CHANGE_INSERT:
			if (mtm_replay_mode.force)
				mtm_reconcile_insert(table, link, change);
			else if (table->relinfo->ri_TrigDesc == NULL)
				keep_insert(table, link, change);
			else
				mtm_row_insert(table, link, mtm_row_new(table, link, change, NULL));
			break;
		case MTM_CHANGE_UPDATE:
			apply_update(table, link, change);
			break;
		case MTM_CHANGE_LOCK:
			apply_lock(table, link, change);
			break;
		case MTM_CHANGE_REPAIR:
			mtm_reconcile_repair(table, link, change);
			break;
		default:
			apply_delete(table, link, change);
			break;
	}
	/* a mere hint, and its hash function may be what the last attempt failed in */
	if (mtm_clear_dooms != dooms && !mtm_apply_position.lasting && !mtm_replay_mode.force &&
		(change->kind == MTM_CHANGE_UPDATE || change->kind == MTM_CHANGE_LOCK))
		note_contention(table);
}

void
mtm_rows_apply(const MtmChange *change)
{
	mtm_rows_apply_by(change, apply_row, NULL);
}

void
mtm_rows_apply_by(const MtmChange *change, MtmRowAction action, void *arg)
{
	MtmTableLink *link;
	MtmTable   *table;
	MtmOwnerSwitch save;
	MemoryContext old;
	bool		triggers;

	mtm_tables_make_room(change->rel);
	table = mtm_table_open(change, &link);
	mtm_apply_position.relid = RelationGetRelid(table->rel);
	old = MemoryContextSwitchTo(table->estate->es_query_cxt);
	if (change->kind != MTM_CHANGE_LOCK)
		mtm_table_open_indexes(table);
	repairing = change->kind == MTM_CHANGE_REPAIR;
	triggers = (triggers_of(table) != NULL && change->kind != MTM_CHANGE_LOCK);
	/* they may look at what else is visible, which must be what it is in the turn */
	if (triggers)
		mtm_replay_require_order("the table has triggers");
	if (triggers && mtm_am_early_applier && !mtm_replay_callbacks->is_trial())
		mtm_replay_callbacks->give_up("it fires triggers");

	/* a trigger may look at what came before; replication/async_merge/ and reconcile.c whether the row is there */
	if (triggers || mtm_shared->eventual || repairing || mtm_replay_mode.force)
		mtm_rows_see_own_changes();
	else if (change->kind != MTM_CHANGE_INSERT)
	{
		/* R5 */
		if (kept.table == table || runs_code || XLogLogicalInfoActive())
			insert_kept();
		next_command();
	}
	else if (kept.table != table)
		insert_kept();

	mtm_table_enter(table, &save);
	table->estate->es_output_cid = GetCurrentCommandId(true);
	table->estate->es_snapshot = GetActiveSnapshot();

	action(table, link, change, arg);
	repairing = false;

	ExecClearTuple(table->new_slot);
	ExecClearTuple(table->old_slot);
	ResetPerTupleExprContext(table->estate);
	mtm_table_leave(&save);
	MemoryContextSwitchTo(old);
	if (kept_is_full())
		insert_kept();
}

/*
 * As the trigger function of a deferred constraint does: if the row still
 * lives, look for another with the same key.
 */
static void
run_recheck(const Recheck *r)
{
	Relation	rel = table_open(r->relid, RowExclusiveLock);
	Relation	index;
	char	   *nspname = get_namespace_name(RelationGetNamespace(rel));
	MtmTable	owner = {0};
	MtmOwnerSwitch save;
	TupleTableSlot *slot = table_slot_create(rel, NULL);
	IndexFetchTableData *fetch = table_index_fetch_begin(rel);
	ItemPointerData entry_tid = r->tid;
	ItemPointerData tid = r->tid;	/* of the row, maybe a later version in its HOT chain */
	bool		call_again = false;
	bool		lives;

	mtm_apply_position.relid = r->relid;
	mtm_apply_position.change = 0;
	mtm_apply_position.nspname = nspname;
	mtm_apply_position.relname = RelationGetRelationName(rel);
	/* an open index has expressions that were planned for the last writer */
	if (r->writer != mtm_tables_writer())
		mtm_tables_close_all();
	owner.owner = rel->rd_rel->relowner;
	mtm_table_enter_for(&owner, r->writer, &save);
	index = mtm_expressions_open_index(r->indexid);

	lives = table_index_fetch_tuple(fetch, &tid, SnapshotSelf, slot, &call_again, NULL);
	table_index_fetch_end(fetch);
	if (lives)
	{
		IndexInfo  *info = mtm_expressions_index_info(rel, index);
		EState	   *estate = CreateExecutorState();
		Datum		values[INDEX_MAX_KEYS];
		bool		isnull[INDEX_MAX_KEYS];

		if (mtm_replay_mode.force)
			mtm_reconcile_index(rel, index, slot, &tid, NULL);
		mtm_failing_index_enter(index);
		GetPerTupleExprContext(estate)->ecxt_scantuple = slot;
		FormIndexDatum(info, slot, estate, values, isnull);
		if (info->ii_ExclusionOps == NULL)
			index_insert(index, values, isnull, &entry_tid, rel, UNIQUE_CHECK_EXISTING, false,
						 info);
		else
			check_exclusion_constraint(rel, index, info, &tid, values, isnull, estate, false);
		mtm_failing_index_leave();
		FreeExecutorState(estate);
	}
	mtm_table_leave(&save);
	ExecDropSingleTupleTableSlot(slot);
	mtm_apply_position.nspname = mtm_apply_position.relname = NULL;
	pfree(nspname);
	index_close(index, RowExclusiveLock);
	table_close(rel, NoLock);
}

void
mtm_rows_end_entry(void)
{
	ListCell   *lc;

	/* R5 */
	if (kept.n > 0 && (runs_code || kept.table->has_checked_late))
		insert_kept();
	next_command();
	foreach(lc, rechecks)
		run_recheck(lfirst(lc));
	mtm_triggers_end_entry();
	mtm_tables_set_writer(InvalidOid);
	rechecks = NIL;
	entry_context = NULL;
	mtm_replay_reset_session();
}
