/*-------------------------------------------------------------------------
 *
 * search_path.c
 *		Keeps the writer of a row from supplying code that runs as another role.
 *
 * Function bodies resolve names in the writer's search_path, but some run as the table's owner.
 * A fixed path would break every body that has unqualified names, so we remove only the schemas
 * through which an object could be substituted.
 *
 * P1. A role trusts the roles that have its privileges anyway.
 * P2. A substitute needs the name of the intended object.  A schema is therefore unsafe for a role
 *	   if it contains a function, operator or type (which covers tables and views) of an untrusted
 *	   role, and an object of that name with a different owner exists anywhere.
 * P3. What was resolved in an unsafe path is not cached for later calls.  PostgreSQL sees to that
 *	   for plans, but not for the types of PL/pgSQL variables, whose domain constraints are code.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/namespace.h"
#include "catalog/pg_language.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/hsearch.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

#include "base/compat/plpgsql_cache.h"
#include "shield_private.h"

typedef struct Catalog
{
	Oid			relid;
	Oid			name_index;
	AttrNumber	name;
	AttrNumber	schema;
	AttrNumber	owner;
} Catalog;

/* Names are compared across catalogs, because f(x) can be a cast to the type f */
static const Catalog catalogs[] = {
	{ProcedureRelationId, ProcedureNameArgsNspIndexId, Anum_pg_proc_proname, Anum_pg_proc_pronamespace, Anum_pg_proc_proowner},
	{OperatorRelationId, OperatorNameNspIndexId, Anum_pg_operator_oprname, Anum_pg_operator_oprnamespace, Anum_pg_operator_oprowner},
	{TypeRelationId, TypeNameNspIndexId, Anum_pg_type_typname, Anum_pg_type_typnamespace, Anum_pg_type_typowner},
};

typedef struct Verdict
{
	uint64		key;			/* schema and role */
	bool		safe;
} Verdict;

static HTAB *verdicts = NULL;
static bool verdicts_valid = false;

static Datum
column(Relation rel, HeapTuple tuple, AttrNumber attnum)
{
	bool		isnull;

	return heap_getattr(tuple, attnum, RelationGetDescr(rel), &isnull);
}

static bool
name_has_other_owner(Datum name, Oid owner)
{
	bool		found = false;

	for (const Catalog *catalog = catalogs; catalog < catalogs + lengthof(catalogs) && !found; catalog++)
	{
		Relation	rel = table_open(catalog->relid, AccessShareLock);
		ScanKeyData key;
		SysScanDesc scan;
		HeapTuple	tuple;

		ScanKeyInit(&key, catalog->name, BTEqualStrategyNumber, F_NAMEEQ, name);
		scan = systable_beginscan(rel, catalog->name_index, true, NULL, 1, &key);
		while (!found && HeapTupleIsValid(tuple = systable_getnext(scan)))
			found = DatumGetObjectId(column(rel, tuple, catalog->owner)) != owner &&
				!isAnyTempNamespace(DatumGetObjectId(column(rel, tuple, catalog->schema)));
		systable_endscan(scan);
		table_close(rel, AccessShareLock);
	}
	return found;
}

/* P1, P2 */
static bool
has_substitute(const Catalog *catalog, Oid schema, Oid role)
{
	Relation	rel = table_open(catalog->relid, AccessShareLock);
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;
	bool		found = false;

	ScanKeyInit(&key, catalog->schema, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(schema));
	scan = systable_beginscan(rel, InvalidOid, false, NULL, 1, &key);
	while (!found && HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		Oid			owner = DatumGetObjectId(column(rel, tuple, catalog->owner));

		found = !has_privs_of_role(owner, role) && name_has_other_owner(column(rel, tuple, catalog->name), owner);
	}
	systable_endscan(scan);
	table_close(rel, AccessShareLock);
	return found;
}

static void
invalidate(Datum arg, int cacheid, uint32 hashvalue)
{
	verdicts_valid = false;
}

static bool
schema_is_safe(Oid schema, Oid role)
{
	static const int caches[] = {PROCOID, OPEROID, TYPEOID, AUTHOID, AUTHMEMROLEMEM, DATABASEOID};
	Verdict		verdict = {(uint64) schema << 32 | role, true};
	const Verdict *cached;

	if (schema == PG_CATALOG_NAMESPACE || !OidIsValid(schema))
		return true;
	if (!verdicts_valid)
	{
		HASHCTL		ctl = {.keysize = sizeof(uint64),.entrysize = sizeof(Verdict)};
		HTAB	   *empty = hash_create("multimaster safe schemas", 16, &ctl, HASH_ELEM | HASH_BLOBS);

		for (size_t i = 0; verdicts == NULL && i < lengthof(caches); i++)
			CacheRegisterSyscacheCallback(caches[i], invalidate, (Datum) 0);
		hash_destroy(verdicts);
		verdicts = empty;
		verdicts_valid = true;
	}
	cached = hash_search(verdicts, &verdict.key, HASH_FIND, NULL);
	if (cached != NULL)
		return cached->safe;
	for (size_t i = 0; i < lengthof(catalogs) && verdict.safe; i++)
		verdict.safe = !has_substitute(&catalogs[i], schema, role);
	*(Verdict *) hash_search(verdicts, &verdict.key, HASH_ENTER, NULL) = verdict;
	return verdict.safe;
}

static bool
temp_schema_is_safe(Oid role)
{
	Oid			schema;
	Oid			toast;

	GetTempNamespaceState(&schema, &toast);
	return schema_is_safe(schema, role);
}

/* Without the temporary schema, which fetch_search_path() might create */
static Oid *
active_path(int *n)
{
	int			size = fetch_search_path_array(NULL, 0);
	Oid		   *schemas = palloc(sizeof(Oid) * size);

	*n = fetch_search_path_array(schemas, size);
	*n = Min(*n, size);
	return schemas;
}

bool
mtm_search_path_is_safe(Oid role)
{
	int			n;
	Oid		   *schemas = active_path(&n);
	bool		safe = temp_schema_is_safe(role);

	for (int i = 0; i < n && safe; i++)
		safe = schema_is_safe(schemas[i], role);
	pfree(schemas);
	return safe;
}

void
mtm_search_path_restrict(Oid author)
{
	Oid			role = GetUserId();
	StringInfoData path;
	Oid		   *schemas;
	int			n;

	if ((OidIsValid(author) && has_privs_of_role(author, role)) || mtm_search_path_is_safe(role))
		return;
	/* it is searched even if the path does not name it */
	if (!temp_schema_is_safe(role))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("cannot run code as role \"%s\" while a temporary object of another role hides a permanent one",
						GetUserNameFromId(role, false))));
	initStringInfo(&path);
	schemas = active_path(&n);
	for (int i = 0; i < n; i++)
	{
		char	   *name = schema_is_safe(schemas[i], role) ? get_namespace_name(schemas[i]) : NULL;

		if (name == NULL)
			continue;
		appendStringInfo(&path, "%s, ", quote_identifier(name));
		pfree(name);
	}
	appendStringInfoString(&path, "pg_temp");
	(void) set_config_option("search_path", path.data, PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
	pfree(schemas);
	pfree(path.data);
}

/* Arguments, NEW and OLD have no line number */
static bool
declares_user_type(const PLpgSQL_function *function)
{
	for (int i = 0; i < function->ndatums; i++)
	{
		const PLpgSQL_datum *datum = function->datums[i];
		Oid			type = datum->dtype == PLPGSQL_DTYPE_VAR ? ((const PLpgSQL_var *) datum)->datatype->typoid :
			datum->dtype == PLPGSQL_DTYPE_REC ? ((const PLpgSQL_rec *) datum)->rectypeid : InvalidOid;

		if (type >= FirstNormalObjectId && ((const PLpgSQL_variable *) datum)->lineno > 0)
			return true;
	}
	return false;
}

/* P3 */
static void
plpgsql_function_starts(PLpgSQL_execstate *state, PLpgSQL_function *function)
{
	if (declares_user_type(function) &&
		!mtm_search_path_is_safe(GetSysCacheOid1(PROCOID, Anum_pg_proc_proowner, ObjectIdGetDatum(function->fn_oid))))
		mtm_plpgsql_discard(function);
}

/* P3: a validator would fill the cache without starting the function */
void
mtm_search_path_check_call(Oid function)
{
	if (function >= FirstGenbkiObjectId &&
		function == GetSysCacheOid1(LANGNAME, Anum_pg_language_lanvalidator, CStringGetDatum("plpgsql")))
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot call %s() while applying another node's transaction", get_func_name(function))));
}

void
mtm_search_path_begin_process(void)
{
	static PLpgSQL_plugin plugin = {.func_setup = plpgsql_function_starts};

	*find_rendezvous_variable("PLpgSQL_plugin") = &plugin;
}
