/*-------------------------------------------------------------------------
 *
 * guards.c
 *		What cannot be replicated is refused, never silently skipped: permanent
 *		tables of other access methods than heap; and what the nodes need is kept.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/tableam.h"
#include "access/transam.h"
#include "catalog/namespace.h"
#include "catalog/pg_am.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_class.h"
#include "commands/defrem.h"
#include "executor/executor.h"
#include "parser/parsetree.h"
#include "utils/acl.h"
#include "utils/syscache.h"

#include "capture/writeset/capture.h"
#include "ddl_private.h"

/* Heap, under whatever name: its callbacks are what capture sees */
static bool
is_heap(Oid am)
{
	HeapTuple	tuple;
	Oid			handler;

	if (am == HEAP_TABLE_AM_OID)
		return true;
	tuple = SearchSysCache1(AMOID, ObjectIdGetDatum(am));
	if (!HeapTupleIsValid(tuple))
		return false;
	handler = ((Form_pg_am) GETSTRUCT(tuple))->amhandler;
	ReleaseSysCache(tuple);
	return GetTableAmRoutine(handler) == GetHeapamTableAmRoutine();
}

/* Rows of such a table do not pass through heap's callbacks */
static void
check_access_method(Oid relid)
{
	HeapTuple	tuple;
	Form_pg_class form;

	if (relid < FirstNormalObjectId)
		return;
	tuple = SearchSysCache1(RELOID, ObjectIdGetDatum(relid));
	if (!HeapTupleIsValid(tuple))
		return;
	form = (Form_pg_class) GETSTRUCT(tuple);
	if (form->relkind == RELKIND_RELATION && form->relpersistence == RELPERSISTENCE_PERMANENT &&
		!is_heap(form->relam))
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("table \"%s\" uses access method \"%s\", which multimaster cannot replicate",
						NameStr(form->relname), get_am_name(form->relam)),
				 errhint("Use access method \"heap\", or make the table UNLOGGED or TEMPORARY.")));
	ReleaseSysCache(tuple);
}

void
mtm_guard_access_methods(const MtmDdlScope *scope)
{
	ListCell   *lc;

	foreach(lc, scope->created)
		check_access_method(lfirst_oid(lc));
	foreach(lc, scope->altered)
		check_access_method(lfirst_oid(lc));
}

void
mtm_guard_copy(const CopyStmt *stmt)
{
	if (stmt->relation != NULL)
		check_access_method(RangeVarGetRelid(stmt->relation, NoLock, true));
}

/*
 * The nodes' own processes work with this role, whatever its name.  From version 16 on
 * PostgreSQL itself refuses it, in these words.
 */
void
mtm_guard_first_superuser(Node *stmt)
{
	ListCell   *lc;

	if (!IsA(stmt, AlterRoleStmt) || mtm_my_id() == 0 || mtm_am_applier ||
		get_rolespec_oid(((AlterRoleStmt *) stmt)->role, true) != BOOTSTRAP_SUPERUSERID)
		return;
	foreach(lc, ((AlterRoleStmt *) stmt)->options)
	{
		DefElem    *option = lfirst_node(DefElem, lc);

		if (strcmp(option->defname, "superuser") == 0 && !boolVal(option->arg))
			ereport(ERROR,
					(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
					 errmsg("permission denied to alter role"),
					 errdetail("The bootstrap superuser must have the SUPERUSER attribute."),
					 errhint("To keep clients from using it: ALTER ROLE ... NOLOGIN.")));
	}
}

/* Tables that existed before the node joined a cluster */
void
mtm_guard_executor_start(const QueryDesc *query, int eflags)
{
	ListCell   *lc;

	if (query->plannedstmt->resultRelations != NIL && (eflags & EXEC_FLAG_EXPLAIN_ONLY) == 0 &&
		mtm_capture_active())
	{
		foreach(lc, query->plannedstmt->resultRelations)
			check_access_method(rt_fetch(lfirst_int(lc), query->plannedstmt->rtable)->relid);
	}
}
