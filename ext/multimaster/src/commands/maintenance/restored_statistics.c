/*-------------------------------------------------------------------------
 *
 * restored_statistics.c
 *		Has the other nodes repeat the calls that restore or clear statistics.
 *
 * From PostgreSQL 18, a dump can contain calls that set a table's statistics, so that the restore needs no ANALYZE.
 * They write the catalogs of one node, and reach the others as ANALYZE does (analyze.c).  The text of a call has parameters
 * in place of the schema and the relation, which may have been renamed by then.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/namespace.h"
#include "catalog/pg_type.h"
#include "funcapi.h"
#include "nodes/makefuncs.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"

#include "base/compat/patch.h"
#include "capture/writeset/capture.h"
#include "concurrent_private.h"

#if PG_VERSION_NUM >= 180000

/* The values of a column are passed as text, and read with these */
static const char *const settings[] = {"DateStyle", "IntervalStyle", "TimeZone", "lc_monetary"};

/* PostgreSQL's function has checked the names and the privileges */
static void
repeat_elsewhere(FunctionCallInfo fcinfo, Datum schema, Datum name, const char *arguments)
{
	const Oid	relid = RangeVarGetRelid(makeRangeVar(TextDatumGetCString(schema), TextDatumGetCString(name), -1), NoLock, true);
	StringInfoData call;

	if (!OidIsValid(relid) || !mtm_capture_active() || mtm_am_builder)
		return;
	initStringInfo(&call);
	for (size_t i = 0; i < lengthof(settings); i++)
		appendStringInfo(&call, "SET LOCAL %s = %s; ", settings[i], quote_literal_cstr(GetConfigOption(settings[i], false, false)));
	appendStringInfo(&call, "SELECT pg_catalog.%s(%s)", get_func_name(fcinfo->flinfo->fn_oid), arguments);
	mtm_analyze_note_call(relid, call.data);
}

static char *
literal(Datum value, Oid type)
{
	Oid			output;
	bool		is_varlena;
	const int	level = mtm_text_settings_begin();
	char	   *text;

	getTypeOutputInfo(type, &output, &is_varlena);
	text = psprintf("%s::%s", quote_literal_cstr(OidOutputFunctionCall(output, value)), format_type_be_qualified(type));
	mtm_text_settings_end(level);
	return text;
}

/* The arguments are pairs of a name and a value */
static Datum
restore(PGFunction original, FunctionCallInfo fcinfo)
{
	const Datum result = original(fcinfo);
	Datum		schema = (Datum) 0;
	Datum		name = (Datum) 0;
	char	   *arguments = "'schemaname', $1, 'relname', $2";
	Datum	   *values;
	Oid		   *types;
	bool	   *nulls;
	const int	n = extract_variadic_args(fcinfo, 0, true, &values, &types, &nulls);

	for (int i = 0; i + 1 < n; i += 2)
	{
		const char *argument = TextDatumGetCString(values[i]);
		const Oid	type = types[i + 1];

		/* PostgreSQL has ignored the others */
		if (nulls[i + 1] || !(type == TEXTOID || type == BOOLOID || type == INT2OID || type == INT4OID || type == FLOAT4OID || type == FLOAT4ARRAYOID))
			continue;
		if (type == TEXTOID && pg_strcasecmp(argument, "schemaname") == 0)
			schema = values[i + 1];
		else if (type == TEXTOID && pg_strcasecmp(argument, "relname") == 0)
			name = values[i + 1];
		else
			arguments = psprintf("%s, %s, %s", arguments, quote_literal_cstr(argument), literal(values[i + 1], type));
	}
	if (schema != (Datum) 0 && name != (Datum) 0)
		repeat_elsewhere(fcinfo, schema, name, arguments);
	return result;
}

/* PostgreSQL's function refuses nulls */
static Datum
clear(PGFunction original, FunctionCallInfo fcinfo)
{
	const Datum result = original(fcinfo);

	repeat_elsewhere(fcinfo, PG_GETARG_DATUM(0), PG_GETARG_DATUM(1), PG_NARGS() == 2 ? "$1, $2" :
					 psprintf("$1, $2, %s, %s", literal(PG_GETARG_DATUM(2), TEXTOID), literal(PG_GETARG_DATUM(3), BOOLOID)));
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
