/*-------------------------------------------------------------------------
 *
 * temporary.c
 *		What depends on temporary objects.
 *
 * PostgreSQL lets permanent objects use temporary types, and drops them at the
 * end of the session.  Other nodes have no such type.  A function that uses one
 * is as temporary as that, so it stays on its node, and so do statements on
 * it.  What else uses one is refused: a table, for one, has rows.
 *
 * A function of this node only is in a schema that is common, and may be in
 * the way of what another node creates there: then the applier gives it another
 * name.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <signal.h>

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/dependency.h"
#include "catalog/indexing.h"
#include "catalog/namespace.h"
#include "catalog/objectaddress.h"
#include "catalog/pg_attrdef.h"
#include "catalog/pg_class.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

#include "base/compat/proc.h"
#include "base/node/node.h"
#include "commands/catalog/facts.h"
#include "ddl_private.h"

/* For a session to end and drop its temporary objects; else the next attempt finds them gone */
#define END_WAIT_MS		5000
#define END_POLL_MS		10

static bool
in_temporary_schema(Oid class, Oid object)
{
	Oid			nsp = InvalidOid;

	if (class == RelationRelationId)
		nsp = get_rel_namespace(object);
	else if (class == TypeRelationId)
		nsp = GetSysCacheOid1(TYPEOID, Anum_pg_type_typnamespace, ObjectIdGetDatum(object));
	else if (class == ProcedureRelationId)
		nsp = get_func_namespace(object);
	return OidIsValid(nsp) && isAnyTempNamespace(nsp);
}

/* Does the function, in a permanent schema, use something temporary? */
static bool
uses_temporary(Oid function, Snapshot snapshot)
{
	List	   *functions = list_make1_oid(function);
	ListCell   *lc;
	ListCell   *used_lc;

	/* the list grows by what its members call, which may be each other */
	foreach(lc, functions)
	{
		foreach(used_lc, mtm_dependencies(ProcedureRelationId, lfirst_oid(lc), false, snapshot))
		{
			Form_pg_depend used = lfirst(used_lc);

			if (in_temporary_schema(used->refclassid, used->refobjid))
				return true;
			if (used->refclassid == ProcedureRelationId)
				functions = list_append_unique_oid(functions, used->refobjid);
		}
	}
	return false;
}

bool
mtm_temporary_is_function(Oid function)
{
	return OidIsValid(function) && uses_temporary(function, NULL);
}

/* Parts of a temporary relation: a rule, a default, a trigger */
static bool
is_temporary(const ObjectAddress *object)
{
	ListCell   *lc;

	if (in_temporary_schema(object->classId, object->objectId))
		return true;
	if (object->classId == RelationRelationId || object->classId == TypeRelationId)
		return false;
	foreach(lc, mtm_dependencies(object->classId, object->objectId, false, NULL))
	{
		Form_pg_depend used = lfirst(lc);

		if (used->refclassid == RelationRelationId &&
			in_temporary_schema(RelationRelationId, used->refobjid))
			return true;
	}
	return false;
}

/* nextval('temporary'), 'temporary'::regclass */
static bool
is_permanent_default(const ObjectAddress *object)
{
	return object->classId == AttrDefaultRelationId &&
		!in_temporary_schema(RelationRelationId,
							 GetAttrDefaultColumnAddress(object->objectId).objectId);
}

static void
refuse(const ObjectAddress *object, Oid class, Oid used)
{
	ObjectAddress temporary;

	ObjectAddressSet(temporary, class, used);
	ereport(ERROR,
			(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
			 errmsg("cannot replicate %s, which depends on temporary %s",
					getObjectDescription(object, false),
					getObjectDescription(&temporary, false)),
			 errhint("Create it in schema \"pg_temp\".")));
}

/* Functions that use it are added to the list */
static void
refuse_dependents_of(Oid class, Oid used, List **functions)
{
	ListCell   *lc;

	foreach(lc, mtm_dependencies(class, used, true, NULL))
	{
		Form_pg_depend row = lfirst(lc);
		ObjectAddress *object = &(ObjectAddress) {row->classid, row->objid, 0};

		if (object->classId == ProcedureRelationId)
			*functions = list_append_unique_oid(*functions, object->objectId);
		else if (class == ProcedureRelationId ? !is_temporary(object) :
				 (object->classId == RelationRelationId || object->classId == TypeRelationId) &&
				 !in_temporary_schema(object->classId, object->objectId))
			refuse(object, class, used);
		else if (class == RelationRelationId && is_permanent_default(object))
			refuse(object, class, used);
	}
}

/* Other nodes could not run the statement */
void
mtm_temporary_refuse_use(void)
{
	Oid			temp_nsp;
	Oid			toast_nsp;
	List	   *functions = NIL;
	ListCell   *lc;

	GetTempNamespaceState(&temp_nsp, &toast_nsp);
	if (!OidIsValid(temp_nsp))
		return;
	CommandCounterIncrement();
	foreach(lc, mtm_dependencies(NamespaceRelationId, temp_nsp, true, NULL))
	{
		Form_pg_depend member = lfirst(lc);
		Oid			type = InvalidOid;

		if (member->classid == RelationRelationId)
		{
			refuse_dependents_of(RelationRelationId, member->objid, &functions);
			type = get_rel_type_id(member->objid);
		}
		else if (member->classid == TypeRelationId)
			type = member->objid;
		if (OidIsValid(type))
			refuse_dependents_of(TypeRelationId, type, &functions);
		if (OidIsValid(type) && OidIsValid(get_array_type(type)))
			refuse_dependents_of(TypeRelationId, get_array_type(type), &functions);
	}
	/* the list grows by those that call its members */
	foreach(lc, functions)
		refuse_dependents_of(ProcedureRelationId, lfirst_oid(lc), &functions);
}

/* ---- CREATE FUNCTION ---- */

static bool
function_existed(Oid function, Snapshot before)
{
	Relation	proc = table_open(ProcedureRelationId, AccessShareLock);
	ScanKeyData key;
	SysScanDesc scan;
	bool		found;

	ScanKeyInit(&key, Anum_pg_proc_oid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(function));
	scan = systable_beginscan(proc, ProcedureOidIndexId, true, before, 1, &key);
	found = HeapTupleIsValid(systable_getnext(scan));
	systable_endscan(scan);
	table_close(proc, AccessShareLock);
	return found;
}

Snapshot
mtm_temporary_before(Node *stmt)
{
	Oid			temp_nsp;
	Oid			toast_nsp;

	if (!IsA(stmt, CreateFunctionStmt) && !IsA(stmt, DefineStmt))
		return NULL;
	GetTempNamespaceState(&temp_nsp, &toast_nsp);
	return OidIsValid(temp_nsp) ? RegisterSnapshot(GetLatestSnapshot()) : NULL;
}

bool
mtm_temporary_made_function(const MtmDdlScope *scope, Snapshot before)
{
	bool		made = false;

	if (before == NULL)
		return false;
	if (OidIsValid(scope->function))
	{
		CommandCounterIncrement();
		made = uses_temporary(scope->function, NULL);
		/* one that the others have must remain what it is there */
		if (made && function_existed(scope->function, before) &&
			!uses_temporary(scope->function, before))
			ereport(ERROR,
					(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
					 errmsg("cannot let function %s, which is replicated, use a temporary object",
							get_func_name(scope->function)),
					 errhint("Give the function another name, or create it in schema \"pg_temp\".")));
	}
	UnregisterSnapshot(before);
	return made;
}

/* ---- the applier ---- */

void
mtm_temporary_move_away(void)
{
	static const char query[] =
	"WITH RECURSIVE used(classid, objid) AS ("
	" SELECT 'pg_catalog.pg_class'::pg_catalog.regclass::oid, c.oid FROM pg_catalog.pg_class c"
	" JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace WHERE n.nspname LIKE 'pg\\_temp\\_%'"
	" UNION ALL"
	" SELECT 'pg_catalog.pg_type'::pg_catalog.regclass::oid, t.oid FROM pg_catalog.pg_type t"
	" JOIN pg_catalog.pg_namespace n ON n.oid = t.typnamespace WHERE n.nspname LIKE 'pg\\_temp\\_%'"
	" UNION"
	" SELECT d.classid, d.objid FROM used u JOIN pg_catalog.pg_depend d"
	" ON d.refclassid = u.classid AND d.refobjid = u.objid"
	" WHERE d.classid = 'pg_catalog.pg_proc'::pg_catalog.regclass)"
	" UPDATE pg_catalog.pg_proc p SET proname = 'mtm_temporary_' || p.oid"
	" FROM pg_catalog.pg_namespace n"
	" WHERE n.oid = p.pronamespace AND n.nspname NOT LIKE 'pg\\_temp\\_%'"
	" AND p.proname NOT LIKE 'mtm\\_temporary\\_%'"
	" AND p.oid IN (SELECT objid FROM used WHERE classid = 'pg_catalog.pg_proc'::pg_catalog.regclass)";

	MtmOwnRights rights;

	mtm_own_rights_begin(&rights);
	SPI_connect();
	if (SPI_execute(query, false, 0) != SPI_OK_UPDATE)
		elog(ERROR, "could not rename temporary functions");
	if (SPI_processed > 0)
		ereport(LOG,
				(errmsg("renamed %llu functions of sessions of this node that use temporary objects",
						(unsigned long long) SPI_processed),
				 errdetail("One of them might have blocked DDL from another node.")));
	SPI_finish();
	mtm_own_rights_end(&rights);
	CommandCounterIncrement();
}

/* The process whose temporary schema it is; 0: nobody's any more */
static int
session_of(Oid nsp)
{
	PGPROC	   *proc = mtm_temporary_proc(nsp);

	return proc != NULL && checkTempNamespaceStatus(nsp) == TEMP_NAMESPACE_IN_USE ? proc->pid : 0;
}

/* What a session left that did not end properly */
static void
drop_leftovers(Oid nsp)
{
	char	   *query = psprintf("SELECT pg_catalog.format('DROP %%s IF EXISTS %%I.%%I CASCADE',"
								 " CASE relkind WHEN 'v' THEN 'VIEW' WHEN 'S' THEN 'SEQUENCE' ELSE 'TABLE' END,"
								 " relnamespace::regnamespace::name, relname)"
								 " FROM pg_catalog.pg_class WHERE relnamespace = %u AND relkind IN ('r', 'p', 'v', 'S')",
								 nsp);
	SPITupleTable *drops;
	uint64		n;

	if (SPI_execute(query, true, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not look up temporary objects");
	drops = SPI_tuptable;
	n = SPI_processed;
	for (uint64 i = 0; i < n; i++)
	{
		mtm_ddl_own_statement();
		(void) SPI_execute(SPI_getvalue(drops->vals[i], drops->tupdesc, 1), false, 0);
	}
}

/*
 * A view of a session here may use a table that another node has dropped or changed,
 * where nothing stood in the way.  The session ends, as it would on a hot standby.
 * Which objects the statement is about is not known, so this is the last resort.
 */
void
mtm_temporary_end_users(void)
{
	static const char query[] =
	"SELECT DISTINCT c.relnamespace FROM pg_catalog.pg_class c"
	" JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace AND n.nspname LIKE 'pg\\_temp\\_%',"
	" LATERAL (SELECT 'pg_catalog.pg_class'::pg_catalog.regclass, c.oid"
	"  UNION ALL SELECT 'pg_catalog.pg_rewrite'::pg_catalog.regclass, oid FROM pg_catalog.pg_rewrite WHERE ev_class = c.oid"
	"  UNION ALL SELECT 'pg_catalog.pg_attrdef'::pg_catalog.regclass, oid FROM pg_catalog.pg_attrdef WHERE adrelid = c.oid"
	"  UNION ALL SELECT 'pg_catalog.pg_constraint'::pg_catalog.regclass, oid FROM pg_catalog.pg_constraint WHERE conrelid = c.oid) part(classid, objid)"
	" JOIN pg_catalog.pg_depend d USING (classid, objid),"
	" LATERAL (SELECT relnamespace FROM pg_catalog.pg_class WHERE oid = d.refobjid AND d.refclassid = 'pg_catalog.pg_class'::pg_catalog.regclass"
	"  UNION ALL SELECT typnamespace FROM pg_catalog.pg_type WHERE oid = d.refobjid AND d.refclassid = 'pg_catalog.pg_type'::pg_catalog.regclass"
	"  UNION ALL SELECT pronamespace FROM pg_catalog.pg_proc WHERE oid = d.refobjid AND d.refclassid = 'pg_catalog.pg_proc'::pg_catalog.regclass) used(nsp)"
	" WHERE d.refobjid >= 16384"
	" AND used.nsp NOT IN (SELECT oid FROM pg_catalog.pg_namespace WHERE nspname LIKE 'pg\\_temp\\_%')";

	MtmOwnRights rights;
	SPITupleTable *schemas;
	uint64		n;

	mtm_own_rights_begin(&rights);
	SPI_connect();
	if (SPI_execute(query, true, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not look up temporary objects");
	schemas = SPI_tuptable;
	n = SPI_processed;
	for (uint64 i = 0; i < n; i++)
	{
		Oid			nsp = atooid(SPI_getvalue(schemas->vals[i], schemas->tupdesc, 1));
		int			pid = session_of(nsp);

		if (pid == 0)
		{
			drop_leftovers(nsp);
			continue;
		}
		ereport(LOG,
				(errmsg("terminating session with PID %d, whose temporary objects block DDL from another node",
						pid)));
		(void) kill(pid, SIGTERM);
		for (int waited = 0; waited < END_WAIT_MS && session_of(nsp) == pid; waited += END_POLL_MS)
			mtm_wait(END_POLL_MS, MTM_WAIT_DDL,.pid = pid,.no_latch = true);
	}
	SPI_finish();
	mtm_own_rights_end(&rights);
	CommandCounterIncrement();
}
