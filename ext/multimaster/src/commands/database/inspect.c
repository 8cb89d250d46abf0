/*-------------------------------------------------------------------------
 *
 * inspect.c
 *		Looks at a database to which this process is not connected.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/pg_db_role_setting.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "mb/pg_wchar.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/syscache.h"

#include "base/peer/peer.h"
#include "database_private.h"

#define TIMEOUT_S	30

/* Everything in a schema depends on that schema.  The other catalogs have the objects that are in none. */
#define HAS_NO_OBJECTS \
	"NOT EXISTS (SELECT FROM pg_largeobject_metadata) AND NOT EXISTS (SELECT FROM" \
	" (SELECT classid, objid, refobjid FROM pg_depend WHERE refclassid = 'pg_namespace'::regclass AND classid <> 'pg_extension'::regclass" \
	"  UNION ALL SELECT tableoid, oid, oid FROM pg_namespace WHERE nspname <> 'public'" \
	"  UNION ALL SELECT tableoid, oid, pronamespace FROM pg_proc" \
	"  UNION ALL SELECT tableoid, oid, 0 FROM pg_cast" \
	"  UNION ALL SELECT tableoid, oid, 0 FROM pg_default_acl" \
	"  UNION ALL SELECT tableoid, oid, 0 FROM pg_event_trigger" \
	"  UNION ALL SELECT tableoid, oid, 0 FROM pg_foreign_data_wrapper" \
	"  UNION ALL SELECT tableoid, oid, 0 FROM pg_foreign_server" \
	"  UNION ALL SELECT tableoid, oid, 0 FROM pg_publication" \
	"  UNION ALL SELECT 0, unnest(extconfig), 0 FROM pg_extension WHERE extname <> 'multimaster') o" \
	" WHERE objid >= 16384 AND refobjid NOT IN (SELECT oid FROM pg_namespace WHERE nspname ~ '^(mtm$|pg_(toast_)?temp_)')" \
	"  AND NOT EXISTS (SELECT FROM pg_depend d WHERE (d.classid, d.objid, d.deptype) = (o.classid, o.objid, 'e')))"

char *
mtm_db_ask(int member, Oid database, const char *query, char **error)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];
	MtmRemote  *remote;
	char	   *answer = NULL;

	mtm_members_copy(members);
	remote = mtm_remote_open((MtmRemoteOptions) {.conninfo = members[member].conninfo,.database = database,.timeout_s = TIMEOUT_S}, error);
	if (remote != NULL)
		answer = mtm_remote_query(remote, query, 0, NULL, error);
	mtm_remote_close(remote);
	return answer;
}

char *
mtm_db_describe(int member, Oid database, char **error)
{
	return mtm_db_ask(member, database,
					  "SELECT concat_ws(' ', 'owner', datdba::regrole, 'encoding', pg_encoding_to_char(encoding),"
					  " 'locale', datlocprovider, datcollate, datctype, j ->> 'daticulocale', j ->> 'datlocale', j ->> 'daticurules',"
					  " 'is_template', datistemplate, 'connection_limit', datconnlimit, 'privileges', datacl,"
					  " 'settings', ARRAY(SELECT setrole::regrole || ' ' || unnest(setconfig) FROM pg_db_role_setting WHERE setdatabase = d.oid ORDER BY 1),"
					  " 'schema public', (SELECT (nspowner::regrole, nspacl) FROM pg_namespace WHERE nspname = 'public'),"
					  " 'extensions', ARRAY(SELECT (extname, extversion, extnamespace::regnamespace) FROM pg_extension"
					  "  WHERE extname <> 'multimaster' ORDER BY extname))"
					  " FROM pg_database d, to_jsonb(d) j WHERE datname = current_database() AND " HAS_NO_OBJECTS, error);
}

/* Does a copy of template0 have the same objects? */
bool
mtm_db_is_pristine(Oid database)
{
	char	   *error;
	const char *answer = mtm_db_ask(mtm_my_id(), database,
									"SELECT 1 WHERE NOT EXISTS (SELECT FROM pg_extension WHERE extname NOT IN ('plpgsql', 'multimaster'))"
									" AND " HAS_NO_OBJECTS, &error);

	if (error != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("could not check whether the local database \"%s\" is empty: %s", get_database_name(database), error),
				 errhint("Use template0 as the template.")));
	return answer != NULL;
}

/* A copy of its row in pg_database */
HeapTuple
mtm_db_tuple(Oid database)
{
	HeapTuple	tuple = SearchSysCacheCopy1(DATABASEOID, ObjectIdGetDatum(database));

	if (tuple == NULL)
		ereport(ERROR, (errcode(ERRCODE_UNDEFINED_DATABASE), errmsg("database with OID %u does not exist", database)));
	return tuple;
}

char *
mtm_db_setting(Oid database, const char *name)
{
	Relation	catalog = table_open(DbRoleSettingRelationId, AccessShareLock);
	const size_t len = strlen(name);
	ScanKeyData keys[2];
	SysScanDesc scan;
	HeapTuple	tuple;
	bool		is_null = true;
	Datum		array = (Datum) 0;
	Datum	   *items;
	int			n = 0;
	char	   *value = NULL;

	ScanKeyInit(&keys[0], Anum_pg_db_role_setting_setdatabase, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(database));
	ScanKeyInit(&keys[1], Anum_pg_db_role_setting_setrole, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(InvalidOid));
	scan = systable_beginscan(catalog, DbRoleSettingDatidRolidIndexId, true, NULL, lengthof(keys), keys);
	if ((tuple = systable_getnext(scan)) != NULL)
		array = heap_getattr(tuple, Anum_pg_db_role_setting_setconfig, RelationGetDescr(catalog), &is_null);
	if (!is_null)
		deconstruct_array(DatumGetArrayTypeP(array), TEXTOID, -1, false, TYPALIGN_INT, &items, NULL, &n);
	for (int i = 0; i < n; i++)
	{
		char	   *item = TextDatumGetCString(items[i]);

		if (pg_strncasecmp(item, name, len) == 0 && item[len] == '=')
			value = item + len + 1;
	}
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	return value;
}

/* The options of CREATE DATABASE that give its encoding (the first one) and locale */
List *
mtm_db_locale_options(Oid database)
{
	Relation	catalog = table_open(DatabaseRelationId, AccessShareLock);
	HeapTuple	tuple = mtm_db_tuple(database);
	const FormData_pg_database *form = (Form_pg_database) GETSTRUCT(tuple);
	const char *provider = form->datlocprovider == 'c' ? "libc" : form->datlocprovider == 'i' ? "icu" : "builtin";

	/* no version of PostgreSQL has all of these columns */
	const char *const columns[][2] = {
		{"datcollate", "lc_collate"}, {"datctype", "lc_ctype"}, {"daticulocale", "icu_locale"},
		{"datlocale", psprintf("%s_locale", provider)}, {"daticurules", "icu_rules"}
	};
	List	   *options = mtm_add_setting(NIL, "encoding", pg_encoding_to_char(form->encoding));

	options = mtm_add_setting(options, "locale_provider", provider);
	for (size_t i = 0; i < lengthof(columns); i++)
	{
		const int	attnum = SPI_fnumber(RelationGetDescr(catalog), columns[i][0]);
		const char *value = attnum > 0 ? SPI_getvalue(tuple, RelationGetDescr(catalog), attnum) : NULL;

		if (value != NULL)
			options = mtm_add_setting(options, columns[i][1], value);
	}
	table_close(catalog, AccessShareLock);
	return options;
}
