/*-------------------------------------------------------------------------
 *
 * user_code.c
 *		What users' functions may do when the applier runs them.
 *
 * Triggers (ENABLE ALWAYS, ENABLE REPLICA), event triggers and the functions of a
 * statement's expressions run here as they did at the origin.  What they did there to
 * replicated tables and to definitions travels on its own.  Done here as well it
 * would be there twice, or fail and stop the node.  So it is left out: a statement
 * finds no rows.  What is of this node only is written.
 *
 * PostgreSQL itself calls event triggers, and the triggers of the statements with which a merge
 * repairs foreign keys.  The function manager's hook puts those calls behind the shield.  It also
 * lets the time limit reach functions that an index calls while it has locked a page.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "catalog/namespace.h"
#include "catalog/pg_amproc.h"
#include "catalog/pg_event_trigger.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "commands/event_trigger.h"
#include "commands/extension.h"
#include "miscadmin.h"
#include "parser/parsetree.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/syscache.h"

#include "capture/writeset/capture.h"
#include "base/compat/patch.h"
#include "commands/ddl/ddl.h"
#include "base/user_code/shield.h"
#include "base/util/util.h"
#include "replay.h"
#include "write_guard.h"

/* The handler of the function that is about to be called */
static PGFunction intercepted = NULL;

/* Settings that were empty on the origin, as opposed to undefined: for rows, and for the last statement */
static List *empty_for_rows = NIL;
static List *empty_for_statement = NIL;

static bool
writes_replicated(const PlannedStmt *plan)
{
	ListCell   *lc;

	foreach(lc, plan->resultRelations)
	{
		if (mtm_relation_is_replicated(rt_fetch(lfirst_int(lc), plan->rtable)->relid))
			return true;
	}
	return false;
}

bool
mtm_user_code_is_replayed(const QueryDesc *query)
{
	return !creating_extension && writes_replicated(query->plannedstmt);
}

/* An index function may read a table although it is declared immutable, and no key says so */
void
mtm_user_code_runs_query(const QueryDesc *query)
{
	ListCell   *lc;

	foreach(lc, query->plannedstmt->relationOids)
	{
		if (lfirst_oid(lc) >= FirstNormalObjectId)
			mtm_replay_require_order("a function reads a table");
	}
}

/* ---- triggers that PostgreSQL calls ---- */

/* PostgreSQL does not tell an event trigger function which trigger has called it */
static void
describe_event_trigger(MtmShielded *object, Oid function, const char *event)
{
	Relation	catalog = table_open(EventTriggerRelationId, AccessShareLock);
	SysScanDesc scan = systable_beginscan(catalog, InvalidOid, false, NULL, 0, NULL);
	HeapTuple	tuple;

	mtm_shield_describe(object, MTM_SHIELDED_EVENT_TRIGGER, function, event, InvalidOid);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		Form_pg_event_trigger form = (Form_pg_event_trigger) GETSTRUCT(tuple);

		if (form->evtfoid != function || namestrcmp(&form->evtevent, event) != 0 ||
			(form->evtenabled != TRIGGER_FIRES_ALWAYS && form->evtenabled != TRIGGER_FIRES_ON_REPLICA))
			continue;
		mtm_shield_describe(object, MTM_SHIELDED_EVENT_TRIGGER, form->oid, NameStr(form->evtname), InvalidOid);
		object->ran_on_origin = form->evtenabled == TRIGGER_FIRES_ALWAYS;
		break;
	}
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
}

static void
invoke(void *fcinfo)
{
	mtm_write_guard_begin_call();
	(void) FunctionCallInvoke((FunctionCallInfo) fcinfo);
	mtm_write_guard_end_call();
}

static Datum
shielded_handler(PG_FUNCTION_ARGS)
{
	MtmShielded	object;
	HeapTuple	row = NULL;

	fcinfo->flinfo->fn_addr = intercepted;
	if (CALLED_AS_EVENT_TRIGGER(fcinfo))
		describe_event_trigger(&object, fcinfo->flinfo->fn_oid, ((EventTriggerData *) fcinfo->context)->event);
	/* where a script runs on every node, its triggers must have the same effect on each */
	else if (!CALLED_AS_TRIGGER(fcinfo) || creating_extension)
		return FunctionCallInvoke(fcinfo);
	else
	{
		const TriggerData *data = (TriggerData *) fcinfo->context;

		/* see mtm_triggers_truncate() */
		if (mtm_apply_position.change == MTM_CHANGE_TRUNCATE && TRIGGER_FIRED_BY_TRUNCATE(data->tg_event))
			return PointerGetDatum(NULL);
		mtm_shield_describe(&object, MTM_SHIELDED_TRIGGER, data->tg_trigger->tgoid, data->tg_trigger->tgname,
						   RelationGetRelid(data->tg_relation));
		if (TRIGGER_FIRED_FOR_ROW(data->tg_event))
			row = TRIGGER_FIRED_BY_UPDATE(data->tg_event) ? data->tg_newtuple : data->tg_trigtuple;
	}
	mtm_shield_run(&object, InvalidOid, InvalidOid, invoke, fcinfo);
	fcinfo->isnull = false;
	return PointerGetDatum(row);
}

static bool
needs_shield(Oid function)
{
	const Oid	type = mtm_shielded == NULL ? get_func_rettype(function) : InvalidOid;

	return type == TRIGGEROID || type == EVENT_TRIGGEROID;
}

/* ---- functions that an index calls ---- */

/* Is it the comparison of an operator class or the subtype_diff of a range type, and not written in C? */
static bool
is_index_support(Oid function)
{
	bool		found = false;
	Oid			type;
	Oid			language;
	ListCell   *lc;

	if (function < FirstNormalObjectId)
		return false;
	type = get_func_rettype(function);
	language = GetSysCacheOid1(PROCOID, Anum_pg_proc_prolang, ObjectIdGetDatum(function));
	if ((type != INT4OID && type != FLOAT8OID) || language == ClanguageId || language == INTERNALlanguageId || get_func_nargs(function) != 2)
		return false;
	foreach(lc, mtm_dependencies(ProcedureRelationId, function, true, NULL))
	{
		const Oid	catalog = ((Form_pg_depend) lfirst(lc))->classid;

		found |= catalog == TypeRelationId || catalog == AccessMethodProcedureRelationId;
	}
	return found;
}

/* A page lock holds off interrupts.  Serving one is safe wherever the function could raise an error itself. */
static Datum
interruptible_handler(PG_FUNCTION_ARGS)
{
	const uint32 held = InterruptHoldoffCount;
	Datum		result;

	Assert(CritSectionCount == 0);
	fcinfo->flinfo->fn_addr = intercepted;
	/* an error resets it anyway */
	InterruptHoldoffCount = 0;
	result = FunctionCallInvoke(fcinfo);
	InterruptHoldoffCount = held;
	return result;
}

/* ---- the function manager's hook ---- */

bool
mtm_user_code_needs_function(Oid function)
{
	return mtm_shield_is_available() && (needs_shield(function) || is_index_support(function));
}

/* The hook cannot catch an error itself, but it can choose the handler that is called next. */
void
mtm_user_code_function(FmgrHookEventType event, FmgrInfo *function)
{
	PGFunction	handler;

	if (event != FHET_START || !mtm_shield_is_available())
		return;
	if (needs_shield(function->fn_oid))
		handler = shielded_handler;
	else if (InterruptHoldoffCount > 0 && function->fn_oid >= FirstNormalObjectId && function->fn_nargs == 2)
		handler = interruptible_handler;
	else
		return;
	Assert(function->fn_addr != handler);
	intercepted = function->fn_addr;
	function->fn_addr = handler;
}

/* ---- custom settings ---- */

void
mtm_user_code_note_settings(const MtmChange *change)
{
	List	  **empty = change->query[0] == '\0' ? &empty_for_rows : &empty_for_statement;
	MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);

	list_free_deep(*empty);
	*empty = NIL;
	for (int i = 0; i < change->n_settings; i++)
	{
		if (change->setting_value[i][0] == '\0')
			*empty = lappend(*empty, pstrdup(change->setting_name[i]));
	}
	MemoryContextSwitchTo(old);
}

/*
 * Replaces current_setting(name, missing_ok).  A process cannot forget a custom setting; it stays
 * behind as an empty string.  Hide it if the session on the origin did not have it.
 */
static Datum
current_setting(PG_FUNCTION_ARGS)
{
	Datum		value = show_config_by_name_missing_ok(fcinfo);
	char	   *name;
	ListCell   *lc;

	if (fcinfo->isnull || !PG_GETARG_BOOL(1) || VARSIZE_ANY_EXHDR(DatumGetPointer(value)) > 0)
		return value;
	name = text_to_cstring(PG_GETARG_TEXT_PP(0));
	if ((GetConfigOptionFlags(name, true) & GUC_CUSTOM_PLACEHOLDER) == 0)
		return value;
	foreach(lc, mtm_apply_position.change == MTM_CHANGE_DDL ? empty_for_statement : empty_for_rows)
	{
		if (pg_strcasecmp(lfirst(lc), name) == 0)
			return value;
	}
	PG_RETURN_NULL();
}

void
mtm_user_code_begin_process(void)
{
	mtm_patch_builtin(F_CURRENT_SETTING_TEXT_BOOL, show_config_by_name_missing_ok, current_setting);
}
