/*-------------------------------------------------------------------------
 *
 * calls.c
 *		Watches the calls of functions that could write without SQL.
 *
 * The function manager reports the calls of a function only if we ask for that when it is looked
 * up.  That makes them slower, so we ask only where the answer matters: for functions that a
 * utility statement calls (capture/writeset/unseen.c, U2), and for our own (own_tables.c).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/transam.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "commands/extension.h"
#include "libpq/be-fsstubs.h"
#include "pgstat.h"
#include "storage/large_object.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/syscache.h"

#include "capture/writeset/capture.h"
#include "base/compat/patch.h"
#include "base/compat/redirect.h"
#include "guard.h"

static List *running = NIL;		/* OIDs of watched functions, the innermost last */

/* Unseen writes are found by the server's row counts.  Parallel operations cannot write. */
static void
require_counts(void)
{
	if (!pgstat_track_counts && mtm_capture_active() && !IsInParallelMode())
		(void) set_config_option("track_counts", "on", PGC_SUSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
}

static bool
is_own_schema(Oid schema)
{
	char	   *name = get_namespace_name(schema);
	bool		own;

	if (name == NULL)
		return false;
	own = strcmp(name, MTM_EXTENSION_SCHEMA) == 0 || strcmp(name, "bdr") == 0;
	pfree(name);
	return own;
}

static bool
redirect_library_of(HeapTuple function)
{
	bool		isnull;
	Datum		path = SysCacheGetAttr(PROCOID, function, Anum_pg_proc_probin, &isnull);
	char	   *name;
	bool		redirected;

	if (isnull)
		return false;
	name = TextDatumGetCString(path);
	redirected = mtm_redirect_library(name);
	pfree(name);
	return redirected;
}

static bool
is_alias_of_replaced(HeapTuple function)
{
	bool		isnull;
	char	   *symbol = TextDatumGetCString(SysCacheGetAttr(PROCOID, function, Anum_pg_proc_prosrc, &isnull));
	bool		replaced = mtm_is_patched(fmgr_internal_function(symbol));

	pfree(symbol);
	return replaced;
}

bool
mtm_calls_needs_function(Oid function)
{
	HeapTuple	tuple = function >= FirstNormalObjectId ? SearchSysCache1(PROCOID, ObjectIdGetDatum(function)) : NULL;
	Form_pg_proc form;
	bool		needed;

	if (!HeapTupleIsValid(tuple))
		return false;
	form = (Form_pg_proc) GETSTRUCT(tuple);
	needed = form->provolatile == PROVOLATILE_VOLATILE && is_own_schema(form->pronamespace);

	/* the JIT compiler would inline the calls that were redirected */
	if (form->prolang == ClanguageId && redirect_library_of(tuple))
		needed = true;

	/* ... and would call the original of a built-in function by its symbol */
	if (form->prolang == INTERNALlanguageId && is_alias_of_replaced(tuple))
		needed = true;

	/* a watched SQL function could not be inlined; those that it calls are watched instead */
	if (form->provolatile != PROVOLATILE_IMMUTABLE && form->prolang != SQLlanguageId && mtm_capture_active() &&
		(mtm_unseen_in_statement() || (form->prolang == ClanguageId && !pgstat_track_counts)))
		needed = true;
	ReleaseSysCache(tuple);
	return needed;
}

void
mtm_calls_begin(Oid function)
{
	MemoryContext old;

	/* the function manager does not ask about SECURITY DEFINER functions, or those with SET */
	mtm_redirect_loaded();
	require_counts();
	mtm_unseen_begin_function();
	old = MemoryContextSwitchTo(TopMemoryContext);
	running = lappend_oid(running, function);
	MemoryContextSwitchTo(old);
}

void
mtm_calls_end(bool succeeded)
{
	running = list_delete_last(running);
	mtm_unseen_end_function(succeeded);
}

bool
mtm_calls_in_own_function(void)
{
	return running != NIL && is_own_schema(get_func_namespace(llast_oid(running)));
}

/* ---- built-in functions that write catalogs, which the function manager never reports ---- */

static Datum
our_import_collations(PG_FUNCTION_ARGS)
{
	Datum		result;

	mtm_calls_begin(F_PG_IMPORT_SYSTEM_COLLATIONS);
	PG_TRY();
	{
		result = pg_import_system_collations(fcinfo);
	}
	PG_CATCH();
	{
		mtm_calls_end(false);
		PG_RE_THROW();
	}
	PG_END_TRY();
	mtm_calls_end(true);
	return result;
}

/* ---- writes of large objects below the functions that capture them ---- */

static void
refuse_large_object(void)
{
	if (mtm_capture_active() && !creating_extension)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot replicate a change of a large object that a C function made without SQL"),
				 errhint("Use lo_put(), lowrite() or lo_truncate().")));
}

static int
our_inv_write(LargeObjectDesc *object, const char *data, int len)
{
	refuse_large_object();
	return inv_write(object, data, len);
}

static void
our_inv_truncate(LargeObjectDesc *object, int64 len)
{
	refuse_large_object();
	inv_truncate(object, len);
}

static int
our_lo_write(int fd, const char *data, int len)
{
	refuse_large_object();
	return lo_write(fd, data, len);
}

void
mtm_calls_init(void)
{
	mtm_redirect_add((pg_funcptr_t) inv_write, (pg_funcptr_t) our_inv_write);
	mtm_redirect_add((pg_funcptr_t) inv_truncate, (pg_funcptr_t) our_inv_truncate);
	mtm_redirect_add((pg_funcptr_t) lo_write, (pg_funcptr_t) our_lo_write);
	mtm_patch_builtin(F_PG_IMPORT_SYSTEM_COLLATIONS, pg_import_system_collations, our_import_collations);
}
