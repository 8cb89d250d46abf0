/*-------------------------------------------------------------------------
 *
 * extension.c
 *		The rows that an extension's script writes.
 *
 * Every node runs the script for itself.  What it writes into its tables may be another
 * value there (a random id, an OID, what a variable holds).  The rows of such tables are
 * sent, and take the place of those that are there.  Others are only compared: there may be
 * many, and a type of the extension may need them to read its values.
 *
 * Event triggers fire for each command of a script, where it was given only.  They are
 * not a part of it: what they do is replicated as it is elsewhere.
 *
 * Versions are resolved in extension_version.c.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_type.h"
#include "commands/extension.h"
#include "fmgr.h"
#include "parser/parsetree.h"
#include "utils/lsyscache.h"

#include "commands/ddl_digest/result.h"
#include "ddl_private.h"

/* ---- the rows of its tables ---- */

/* The script writes this table.  unequal: the rows may turn out differently on another node */
static void
note_written(Oid relid, bool unequal)
{
	ListCell   *lc;

	if (!OidIsValid(relid))
		return;
	foreach(lc, find_all_inheritors(relid, NoLock, NULL))
	{
		mtm_result_note_rows(lfirst_oid(lc));
		for (MtmDdlScope *scope = mtm_ddl_scope; unequal && scope != NULL; scope = scope->outer)
		{
			MemoryContext old = MemoryContextSwitchTo(scope->context);

			scope->unequal = list_append_unique_oid(scope->unequal, lfirst_oid(lc));
			MemoryContextSwitchTo(old);
		}
	}
}

static void
note_target(const Query *query)
{
	if (query->commandType != CMD_SELECT && query->resultRelation > 0)
		note_written(rt_fetch(query->resultRelation, query->rtable)->relid, true);
}

void
mtm_extension_plan(Query *query)
{
	if (creating_extension && mtm_ddl_scope != NULL &&
		(query->commandType != CMD_SELECT || query->hasModifyingCTE) &&
		(query->querySource != QSRC_ORIGINAL || mtm_query_is_local((Node *) query, NULL)))
	{
		ListCell   *lc;

		note_target(query);
		foreach(lc, query->cteList)
			note_target(castNode(Query, lfirst_node(CommonTableExpr, lc)->ctequery));
	}
}

/* Unlike the planner, this also sees plans that were cached before the script began */
void
mtm_extension_executes(const PlannedStmt *plan)
{
	ListCell   *lc;

	if (!creating_extension)
		return;
	foreach(lc, plan->resultRelations)
		note_written(rt_fetch(lfirst_int(lc), plan->rtable)->relid, false);
}

void
mtm_extension_utility_done(const Node *stmt)
{
	if (!creating_extension)
		return;
	if (IsA(stmt, CopyStmt) && ((const CopyStmt *) stmt)->is_from)
		note_written(RangeVarGetRelid(((const CopyStmt *) stmt)->relation, NoLock, true), true);
	else if (IsA(stmt, RefreshMatViewStmt))
		note_written(RangeVarGetRelid(((const RefreshMatViewStmt *) stmt)->relation, NoLock, true), true);
	else if (IsA(stmt, CreateTableAsStmt))
	{
		const RangeVar *name = ((const CreateTableAsStmt *) stmt)->into->rel;

		note_written(get_relname_relid(name->relname, RangeVarGetCreationNamespace(name)), true);
	}
}

/* Locks them.  Ordinary triggers and the actions of foreign keys do not fire in an applier. */
static bool
any_has_triggers(List *relids)
{
	bool		found = false;
	ListCell   *lc;

	foreach(lc, relids)
	{
		Relation	rel = table_open(lfirst_oid(lc), ExclusiveLock);

		found |= rel->trigdesc != NULL;
		table_close(rel, NoLock);
	}
	return found;
}

void
mtm_extension_rows(const Node *stmt, const MtmDdlScope *scope)
{
	List	   *written;
	ListCell   *lc;
	bool		all;

	if (!IsA(stmt, CreateExtensionStmt) && !IsA(stmt, AlterExtensionStmt))
		return;
	CommandCounterIncrement();
	foreach(lc, mtm_result_rewritten_tables())
		note_written(lfirst_oid(lc), true);
	written = mtm_result_noted_tables();
	all = any_has_triggers(written);
	foreach(lc, written)
	{
		Oid			relid = lfirst_oid(lc);

		if (!all && !list_member_oid(scope->unequal, relid))
			continue;
		if (get_rel_relkind(relid) == RELKIND_MATVIEW)
			mtm_record_empty(relid);
		mtm_send_rows(relid);
	}
	/* C functions may have filled other new tables */
	foreach(lc, scope->created)
		mtm_result_note_rows(lfirst_oid(lc));
}

/* ---- event triggers ---- */

static FmgrInfo *running = NULL;	/* the event trigger that a script has set off */

/*
 * Other nodes replay what the trigger does after the whole script.  If it replaces the rows
 * of a table, they would lose those that the rest of the script writes.
 */
bool
mtm_extension_resend_rows(Oid relid)
{
	if (running == NULL)
		return false;
	note_written(relid, true);
	return true;
}

static bool
is_event_trigger(Oid function)
{
	return get_func_rettype(function) == EVENT_TRIGGEROID;
}

bool
mtm_extension_needs_function(Oid function)
{
	return creating_extension && is_event_trigger(function);
}

void
mtm_extension_function(FmgrHookEventType event, FmgrInfo *function)
{
	if (event == FHET_START && creating_extension && is_event_trigger(function->fn_oid))
	{
		running = function;
		creating_extension = false;
	}
	else if (event != FHET_START && running == function)
	{
		running = NULL;
		creating_extension = true;
	}
}
