/*-------------------------------------------------------------------------
 *
 * restored_statistics.c
 *		Has the other nodes analyze a table whose statistics were restored or cleared here.
 *
 * From PostgreSQL 18, a dump can contain calls that set a table's statistics, so that the restore needs no ANALYZE.
 * They write the catalogs of one node.  Autovacuum would not make up for that, since it never analyzes a partitioned table.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/index.h"
#include "catalog/namespace.h"
#include "catalog/pg_type.h"
#include "funcapi.h"
#include "nodes/makefuncs.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"

#include "base/compat/patch.h"
#include "capture/writeset/capture.h"
#include "concurrent_private.h"

#if PG_VERSION_NUM >= 180000

/* PostgreSQL's function has checked the names and the privileges */
static void
analyze_elsewhere(Datum schema, Datum name)
{
	static bool told = false;
	VacuumStmt *stmt = makeNode(VacuumStmt);
	Oid			relid = RangeVarGetRelid(makeRangeVar(TextDatumGetCString(schema), TextDatumGetCString(name), -1), NoLock, true);

	/* the statistics of an index's expressions are collected with its table */
	if (OidIsValid(IndexGetRelation(relid, true)))
		relid = IndexGetRelation(relid, true);
	if (!OidIsValid(relid) || !mtm_capture_active())
		return;
	stmt->rels = list_make1(makeVacuumRelation(makeRangeVar(get_namespace_name(get_rel_namespace(relid)), get_rel_name(relid), -1), InvalidOid, NIL));
	if (!mtm_analyze_note(stmt) || told)
		return;
	told = true;
	ereport(NOTICE,
			(errmsg("statistics are set on this node only"),
			 errdetail("The other nodes analyze these tables in the background.")));
}

/* The arguments are pairs of a name and a value */
static Datum
restore(PGFunction original, FunctionCallInfo fcinfo)
{
	const Datum result = original(fcinfo);
	Datum		schema = (Datum) 0;
	Datum		name = (Datum) 0;
	Datum	   *values;
	Oid		   *types;
	bool	   *nulls;
	const int	n = extract_variadic_args(fcinfo, 0, true, &values, &types, &nulls);

	for (int i = 0; i + 1 < n; i += 2)
	{
		const char *argument = !nulls[i + 1] && types[i + 1] == TEXTOID ? TextDatumGetCString(values[i]) : "";

		if (pg_strcasecmp(argument, "schemaname") == 0)
			schema = values[i + 1];
		else if (pg_strcasecmp(argument, "relname") == 0)
			name = values[i + 1];
	}
	if (schema != (Datum) 0 && name != (Datum) 0)
		analyze_elsewhere(schema, name);
	return result;
}

static Datum
clear(PGFunction original, FunctionCallInfo fcinfo)
{
	const Datum result = original(fcinfo);

	if (!PG_ARGISNULL(0) && !PG_ARGISNULL(1))
		analyze_elsewhere(PG_GETARG_DATUM(0), PG_GETARG_DATUM(1));
	return result;
}

static Datum
restore_relation(PG_FUNCTION_ARGS)
{
	mtm_unseen_allow_statistics();
	return restore(pg_restore_relation_stats, fcinfo);
}

static Datum
restore_attribute(PG_FUNCTION_ARGS)
{
	return restore(pg_restore_attribute_stats, fcinfo);
}

static Datum
clear_relation(PG_FUNCTION_ARGS)
{
	mtm_unseen_allow_statistics();
	return clear(pg_clear_relation_stats, fcinfo);
}

static Datum
clear_attribute(PG_FUNCTION_ARGS)
{
	return clear(pg_clear_attribute_stats, fcinfo);
}

#endif

void
mtm_restored_statistics_init(void)
{
#if PG_VERSION_NUM >= 180000
	mtm_patch_builtin(F_PG_RESTORE_RELATION_STATS, pg_restore_relation_stats, restore_relation);
	mtm_patch_builtin(F_PG_RESTORE_ATTRIBUTE_STATS, pg_restore_attribute_stats, restore_attribute);
	mtm_patch_builtin(F_PG_CLEAR_RELATION_STATS, pg_clear_relation_stats, clear_relation);
	mtm_patch_builtin(F_PG_CLEAR_ATTRIBUTE_STATS, pg_clear_attribute_stats, clear_attribute);
#endif
}
