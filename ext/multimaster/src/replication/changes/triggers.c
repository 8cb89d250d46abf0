/*-------------------------------------------------------------------------
 *
 * triggers.c
 *		Fires users' row and TRUNCATE triggers for the changes of other nodes.
 *
 * PostgreSQL's executor would let a trigger replace or suppress the row, and would evaluate its WHEN
 * condition outside of our control.  So we call the functions ourselves.
 *
 * T1. A trigger gets copies of the rows, and its result is ignored.
 * T2. Everything that a user has defined, including the condition, runs behind the shield.
 * T3. Deferrable triggers fire at the end of the replicated transaction.  Their queue refers to
 *	   rows by TID, so it is emptied before any statement that might move them.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "catalog/heap.h"
#include "catalog/namespace.h"
#include "catalog/pg_trigger.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "pgstat.h"
#include "rewrite/rewriteManip.h"
#include "utils/acl.h"
#include "utils/fmgroids.h"
#include "utils/fmgrprotos.h"
#include "utils/inval.h"
#include "utils/snapmgr.h"

#include "base/compat/executor.h"
#include "base/compat/patch.h"
#include "commands/ddl/ddl.h"
#include "base/user_code/shield.h"
#include "replay.h"
#include "write_guard.h"

typedef struct Event
{
	TriggerEvent event;
	Oid			writer;
	ItemPointerData old_row;	/* invalid if there is none */
	ItemPointerData new_row;	/* likewise, or if it is not stored yet */
} Event;

typedef struct Deferred
{
	Event		event;
	Oid			relid;
	SubTransactionId subid;
} Deferred;

typedef struct Call
{
	Relation	rel;
	Trigger    *trigger;
	const Event *event;
	TupleTableSlot *unstored_row;
} Call;

/* T3; queue_context is NULL outside of an entry */
static MemoryContext queue_context = NULL;
static List *queue = NIL;

/* We have called a trigger function, which PostgreSQL has not counted */
static bool in_function = false;

/* Internal triggers enforce constraints, which the origin has done */
static bool
fires_here(const Trigger *trigger)
{
	return !trigger->tgisinternal &&
		(trigger->tgenabled == TRIGGER_FIRES_ALWAYS || trigger->tgenabled == TRIGGER_FIRES_ON_REPLICA);
}

bool
mtm_has_triggers(Relation rel, int type)
{
	for (int i = 0; rel->trigdesc != NULL && i < rel->trigdesc->numtriggers; i++)
	{
		if (fires_here(&rel->trigdesc->triggers[i]) && (rel->trigdesc->triggers[i].tgtype & type) == type)
			return true;
	}
	return false;
}

static bool
fires_for(const Trigger *trigger, TriggerEvent event)
{
	static const int types[] = {
		[TRIGGER_EVENT_INSERT] = TRIGGER_TYPE_INSERT,
		[TRIGGER_EVENT_DELETE] = TRIGGER_TYPE_DELETE,
		[TRIGGER_EVENT_UPDATE] = TRIGGER_TYPE_UPDATE,
		[TRIGGER_EVENT_TRUNCATE] = TRIGGER_TYPE_TRUNCATE,
	};

	return fires_here(trigger) &&
		TRIGGER_TYPE_MATCHES(trigger->tgtype,
							 TRIGGER_FIRED_FOR_ROW(event) ? TRIGGER_TYPE_ROW : TRIGGER_TYPE_STATEMENT,
							 TRIGGER_FIRED_BEFORE(event) ? TRIGGER_TYPE_BEFORE : TRIGGER_TYPE_AFTER,
							 types[event & TRIGGER_EVENT_OPMASK]);
}

/* ---- one call, behind the shield ---- */

/* T1 */
static TupleTableSlot *
copy_row(EState *estate, Relation rel, ItemPointerData tid, TupleTableSlot *unstored)
{
	TupleTableSlot *slot;

	if (unstored == NULL && !ItemPointerIsValid(&tid))
		return NULL;
	slot = table_slot_create(rel, &estate->es_tupleTable);
	if (unstored != NULL)
		ExecCopySlot(slot, unstored);
	else if (!table_tuple_fetch_row_version(rel, &tid, SnapshotAny, slot))
		elog(ERROR, "could not fetch a row of table \"%s\" for a trigger", RelationGetRelationName(rel));
	slot->tts_tableOid = ExecFetchSlotHeapTuple(slot, true, NULL)->t_tableOid = RelationGetRelid(rel);
	return slot;
}

static bool
condition_holds(const Call *call, EState *estate, TupleTableSlot *old_row, TupleTableSlot *new_row)
{
	ExprContext *context = GetPerTupleExprContext(estate);
	Node	   *condition = mtm_trigger_condition(call->trigger, call->rel);

	ChangeVarNodes(condition, PRS2_OLD_VARNO, INNER_VAR, 0);
	ChangeVarNodes(condition, PRS2_NEW_VARNO, OUTER_VAR, 0);
	context->ecxt_innertuple = old_row;
	context->ecxt_outertuple = new_row;
	return ExecQual(ExecPrepareQual(list_make1(condition), estate), context);
}

static void
call_function(const Call *call, TupleTableSlot *old_row, TupleTableSlot *new_row)
{
	LOCAL_FCINFO(fcinfo, 0);
	FmgrInfo	function;
	PgStat_FunctionCallUsage usage;
	TriggerData data = {
		.type = T_TriggerData,
		.tg_event = call->event->event,
		.tg_relation = call->rel,
		.tg_trigger = call->trigger,
		.tg_trigslot = old_row != NULL ? old_row : new_row,
	};

	if (data.tg_trigslot != NULL)
		data.tg_trigtuple = ExecFetchSlotHeapTuple(data.tg_trigslot, true, NULL);
	if (TRIGGER_FIRED_BY_UPDATE(data.tg_event))
	{
		data.tg_newslot = new_row;
		data.tg_newtuple = ExecFetchSlotHeapTuple(new_row, true, NULL);
		/* we are not told which columns the statement has set */
		data.tg_updatedcols = bms_add_range(NULL, 1 - FirstLowInvalidHeapAttributeNumber,
											RelationGetNumberOfAttributes(call->rel) - FirstLowInvalidHeapAttributeNumber);
	}
	fmgr_info(call->trigger->tgfoid, &function);
	InitFunctionCallInfoData(*fcinfo, &function, 0, InvalidOid, (Node *) &data, NULL);
	pgstat_init_function_usage(fcinfo, &usage);
	in_function = true;
	PG_TRY();
	{
		(void) FunctionCallInvoke(fcinfo);
	}
	PG_FINALLY();
	{
		in_function = false;
	}
	PG_END_TRY();
	pgstat_end_function_usage(&usage, true);
}

static void
run_call(void *arg)
{
	const Call *call = arg;
	EState	   *estate = CreateExecutorState();
	TupleTableSlot *old_row = copy_row(estate, call->rel, call->event->old_row, NULL);
	TupleTableSlot *new_row = copy_row(estate, call->rel, call->event->new_row, call->unstored_row);

	Assert(mtm_shielded != NULL);	/* T2 */
	CommandCounterIncrement();
	PushCopiedSnapshot(GetActiveSnapshot());
	UpdateActiveSnapshotCommandId();
	mtm_search_path_restrict(mtm_tables_writer());
	mtm_write_guard_begin_call();
	if (call->trigger->tgqual == NULL || condition_holds(call, estate, old_row, new_row))
		call_function(call, old_row, new_row);
	mtm_write_guard_end_call();
	PopActiveSnapshot();
	ExecResetTupleTable(estate->es_tupleTable, false);
	FreeExecutorState(estate);
}

/*
 * A trigger that has fired on the origin runs as the same role here, except that it gets a
 * superuser's privileges only if it needs them.  A replica trigger was written for the owner's.
 * But if the owner would get only part of the search_path, names might silently resolve to other
 * objects, so the writer is tried first.
 */
static void
shield_call(Call *call)
{
	Oid			owner = call->rel->rd_rel->relowner;
	Oid			writer = call->event->writer;
	MtmShielded	object;

	mtm_shield_describe(&object, MTM_SHIELDED_TRIGGER, call->trigger->tgoid, call->trigger->tgname,
					   RelationGetRelid(call->rel));
	object.ran_on_origin = call->trigger->tgenabled == TRIGGER_FIRES_ALWAYS;
	if (OidIsValid(writer) && !superuser_arg(writer) &&
		(object.ran_on_origin || (!has_privs_of_role(writer, owner) && !mtm_search_path_is_safe(owner))))
		mtm_shield_run(&object, writer, owner, run_call, call);
	else
		mtm_shield_run(&object, owner, writer, run_call, call);
}

/* ---- events ---- */

/* Fires either the deferrable triggers or the others.  Returns whether some of the other kind exist. */
static bool
fire(Relation rel, const Event *event, TupleTableSlot *unstored_row, bool deferrable)
{
	/* the relation's own may be replaced by an invalidation */
	TriggerDesc *triggers = CopyTriggerDesc(rel->trigdesc);
	bool		others = false;

	for (int i = 0; triggers != NULL && i < triggers->numtriggers; i++)
	{
		Call		call = {rel, &triggers->triggers[i], event, unstored_row};

		if (!fires_for(call.trigger, event->event))
			continue;
		if (call.trigger->tgdeferrable == deferrable)
			shield_call(&call);
		else
			others = true;
	}
	FreeTriggerDesc(triggers);
	return others;
}

void
mtm_triggers_fire(Relation rel, TriggerEvent type, ItemPointer old_row, TupleTableSlot *new_row)
{
	Event		event = {.event = type,.writer = mtm_tables_writer()};

	if (old_row != NULL)
		event.old_row = *old_row;
	if (new_row != NULL && TRIGGER_FIRED_AFTER(type))
		event.new_row = new_row->tts_tid;
	if (!fire(rel, &event, TRIGGER_FIRED_BEFORE(type) ? new_row : NULL, false))
		return;
	if (queue_context == NULL)
		(void) fire(rel, &event, NULL, true);
	else
	{
		MemoryContext old = MemoryContextSwitchTo(queue_context);
		Deferred   *deferred = palloc(sizeof(Deferred));

		*deferred = (Deferred) {event, RelationGetRelid(rel), GetCurrentSubTransactionId()};
		queue = lappend(queue, deferred);
		MemoryContextSwitchTo(old);
	}
}

void
mtm_triggers_fire_deferred(void)
{
	List	   *events = queue;
	ListCell   *lc;

	if (events == NIL)
		return;
	queue = NIL;
	mtm_rows_see_own_changes();
	foreach(lc, events)
	{
		const Deferred *deferred = lfirst(lc);
		Relation	rel = table_open(deferred->relid, NoLock);

		(void) fire(rel, &deferred->event, NULL, true);
		table_close(rel, NoLock);
	}
	list_free_deep(events);
	CommandCounterIncrement();
}

void
mtm_triggers_begin_entry(MemoryContext context)
{
	queue_context = context;
	queue = NIL;
	mtm_shield_begin_entry();
}

void
mtm_triggers_end_entry(void)
{
	queue_context = NULL;
	mtm_triggers_fire_deferred();
}

void
mtm_triggers_transaction(XactEvent event)
{
	if (event != XACT_EVENT_ABORT)
		return;
	queue_context = NULL;
	queue = NIL;
}

void
mtm_triggers_subtransaction(SubXactEvent event, SubTransactionId subid)
{
	while (event == SUBXACT_EVENT_ABORT_SUB && queue != NIL && ((Deferred *) llast(queue))->subid >= subid)
		queue = list_delete_last(queue);
}

/* ---- TRUNCATE ---- */

/* Locks the tables that will be truncated, including local ones, and returns those with triggers */
static List *
truncated_with_triggers(const MtmChange *change)
{
	List	   *relids = NIL;
	List	   *result = NIL;
	List	   *referencing;
	ListCell   *lc;

	for (int i = 0; i < change->n_truncate; i++)
	{
		RangeVar   *name = makeRangeVar(pstrdup(change->truncate[i]->nspname), pstrdup(change->truncate[i]->relname), -1);
		Oid			relid = RangeVarGetRelid(name, AccessExclusiveLock, true);

		if (OidIsValid(relid))
			relids = list_append_unique_oid(relids, relid);
	}
	while ((referencing = heap_truncate_find_FKs(relids)) != NIL)
		relids = list_concat(relids, referencing);
	foreach(lc, relids)
	{
		Relation	rel = table_open(lfirst_oid(lc), AccessExclusiveLock);

		if (mtm_has_triggers(rel, TRIGGER_TYPE_TRUNCATE))
			result = lappend_oid(result, lfirst_oid(lc));
		table_close(rel, NoLock);
	}
	return result;
}

static void
truncate_tables(void *change)
{
	mtm_statement_truncate(change);
}

static void
fire_truncate(List *relids, TriggerEvent timing)
{
	ListCell   *lc;

	foreach(lc, relids)
	{
		Relation	rel = table_open(lfirst_oid(lc), NoLock);

		mtm_triggers_fire(rel, TRIGGER_EVENT_TRUNCATE | timing, NULL, NULL);
		table_close(rel, NoLock);
	}
	CommandCounterIncrement();
}

void
mtm_triggers_truncate(const MtmChange *change)
{
	List	   *relids;
	ListCell   *lc;

	mtm_triggers_fire_deferred();
	mtm_rows_see_own_changes();
	relids = truncated_with_triggers(change);
	fire_truncate(relids, TRIGGER_EVENT_BEFORE);

	/*
	 * PostgreSQL has no way to truncate without triggers, so hide them in this process's cache.
	 * If the cache is reset meanwhile, user_code.c keeps them from firing again.
	 */
	foreach(lc, relids)
	{
		Relation	rel = table_open(lfirst_oid(lc), NoLock);

		/* brings them back at the end of the command */
		CacheInvalidateRelcache(rel);
		if (rel->trigdesc != NULL)
			rel->trigdesc->trig_truncate_before_statement = rel->trigdesc->trig_truncate_after_statement = false;
		table_close(rel, NoLock);
	}
	mtm_keep_invalid_during(truncate_tables, unconstify(MtmChange *, change));
	fire_truncate(relids, TRIGGER_EVENT_AFTER);
}

/* Replaces pg_trigger_depth() */
static Datum
trigger_depth(PG_FUNCTION_ARGS)
{
	PG_RETURN_INT32(DatumGetInt32(pg_trigger_depth(fcinfo)) + in_function);
}

void
mtm_triggers_begin_process(void)
{
	mtm_shield_begin_process();
	mtm_patch_builtin(F_PG_TRIGGER_DEPTH, pg_trigger_depth, trigger_depth);
}
