/*-------------------------------------------------------------------------
 *
 * query.c
 *		Runs this folder's SQL in the current process.
 *
 * Some queries run while a user's transaction commits.  They must not depend on its
 * role, search_path or snapshot.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/snapmgr.h"

#include "base/util/util.h"
#include "match_private.h"

#define MAX_PARAMS	5

List *
mtm_match_query(const char *query, int n_params, const char *const *params)
{
	MemoryContext caller = CurrentMemoryContext;
	Oid			types[MAX_PARAMS] = {0};
	Datum		values[MAX_PARAMS] = {0};
	List	   *column = NIL;
	MtmOwnRights rights;
	SPIPlanPtr	plan;

	Assert(n_params <= MAX_PARAMS);
	for (int i = 0; i < n_params; i++)
	{
		types[i] = TEXTOID;
		values[i] = CStringGetTextDatum(params[i]);
	}
	mtm_own_rights_begin(&rights);
	(void) set_config_option("jit", "off", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
	(void) set_config_option("quote_all_identifiers", "off", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
	PushActiveSnapshot(GetLatestSnapshot());
	if (SPI_connect() != SPI_OK_CONNECT || (plan = SPI_prepare(query, n_params, types)) == NULL ||
		SPI_execute_snapshot(plan, values, NULL, GetActiveSnapshot(), InvalidSnapshot, false, true, 0) < 0)
		elog(ERROR, "could not execute \"%s\"", query);

	MemoryContextSwitchTo(caller);
	for (uint64 i = 0; SPI_tuptable != NULL && i < SPI_processed; i++)
	{
		char	   *value = SPI_getvalue(SPI_tuptable->vals[i], SPI_tuptable->tupdesc, 1);

		if (value != NULL)
			column = lappend(column, value);
	}
	SPI_finish();
	PopActiveSnapshot();
	mtm_own_rights_end(&rights);
	return column;
}

char *
mtm_match_value(const char *query, const char *param)
{
	List	   *column = mtm_match_query(query, param != NULL, &param);

	return column != NIL ? linitial(column) : NULL;
}

List *
mtm_match_oids(const char *query)
{
	List	   *oids = NIL;
	ListCell   *lc;

	foreach(lc, mtm_match_query(query, 0, NULL))
		oids = lappend_oid(oids, atooid(lfirst(lc)));
	return oids;
}
