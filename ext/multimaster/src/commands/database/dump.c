/*-------------------------------------------------------------------------
 *
 * dump.c
 *		Keeps the extension out of the dumps of databases that do not use it.
 *
 * pg_dump skips an extension that has the OID of a built-in object, such as plpgsql, and all its members.  So the two
 * queries by which it finds extensions and members are answered with such an OID for ours.  README.md says why the
 * catalogs are not changed instead.
 *
 * pg_dump is also told that each local table has a security label, on which restore.c acts.  If the list of local tables
 * were dumped as data, it would be restored too late for some of their rows, and not at all with the schema alone.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "commands/extension.h"
#include "executor/spi.h"
#include "parser/analyze.h"
#include "parser/parser.h"
#include "utils/guc.h"

#include "database_private.h"
#include "dump.h"

/* As pg_dump 15 to 18 sends them.  The first two come in this order, and the last one continues with an OID. */
#define EXTENSIONS_QUERY(oid) \
	"SELECT x.tableoid, " oid ", x.extname, n.nspname, x.extrelocatable, x.extversion, x.extconfig, x.extcondition" \
	" FROM pg_extension x JOIN pg_namespace n ON n.oid = x.extnamespace"
#define MEMBERS_QUERY(oid) \
	"SELECT classid, objid, " oid " FROM pg_depend WHERE refclassid = 'pg_extension'::regclass AND deptype = 'e' ORDER BY 3"
#define OBJECT_LABELS_QUERY(source) \
	"SELECT label, provider, classoid, objoid, objsubid FROM " source " ORDER BY classoid, objoid, objsubid"
#define LABELS_QUERY \
	"SELECT provider, label FROM pg_catalog.pg_shseclabel WHERE classoid = 'pg_catalog.pg_database'::pg_catalog.regclass AND objoid = '"

/* The view, and a label for each table of an array */
#define WITH_LOCAL_LABELS \
	"(SELECT label, provider, classoid, objoid, objsubid FROM pg_seclabels" \
	" UNION ALL SELECT '" MTM_LOCAL_TABLE_LABEL "', '" MTM_DB_LABEL_PROVIDER "', tableoid, oid, 0 FROM pg_class WHERE oid = ANY ('%s')) l"

/* No real extension has OID 1 */
#define AS_BUILT_IN(column)	"coalesce(nullif(" column ", '%u'), '1')"

/* Our own runs of pg_dump need everything */
#define OWN_APPLICATION		"multimaster "

/* Finds what a dump could not restore without the extension: dependent objects, changed privileges and labels */
static const char uses_query[] =
"WITH e AS (SELECT tableoid, oid FROM pg_extension WHERE extname = 'multimaster'),"
" ours (class, id) AS (TABLE e UNION ALL"
"  SELECT classid, objid FROM pg_depend WHERE (refclassid, refobjid) = (TABLE e) AND deptype = 'e')"
" SELECT 1 FROM pg_depend JOIN ours ON (refclassid, refobjid) = (class, id) WHERE (classid, objid) NOT IN (TABLE ours)"
"  GROUP BY classid, objid HAVING NOT bool_or(deptype IN ('a', 'i'))"
" UNION ALL SELECT 1 FROM ours JOIN"
"  (SELECT tableoid, oid, 0, proacl, acldefault('f', proowner) FROM pg_proc"
"   UNION ALL SELECT tableoid, oid, 0, relacl, acldefault(CASE relkind WHEN 'S' THEN 's' ELSE 'r' END::\"char\", relowner) FROM pg_class"
"   UNION ALL SELECT tableoid, oid, 0, nspacl, acldefault('n', nspowner) FROM pg_namespace"
"   UNION ALL SELECT tableoid, oid, 0, typacl, acldefault('T', typowner) FROM pg_type"
"   UNION ALL SELECT 'pg_class'::regclass, attrelid, attnum, attacl, '{}' FROM pg_attribute"
"  ) a (class, id, sub, acl, usual) USING (class, id) LEFT JOIN pg_init_privs ON (classoid, objoid, objsubid) = (class, id, sub)"
"  WHERE acl IS NOT NULL AND NOT (acl @> coalesce(initprivs, usual) AND acl <@ coalesce(initprivs, usual))"
" UNION ALL SELECT 1 FROM pg_seclabel WHERE provider = 'multimaster'"
" UNION ALL SELECT 1 FROM mtm.local_tables";

/* Our extension, from the first query to the second, if this dump leaves it out */
static Oid	hidden = InvalidOid;

static const char local_tables_query[] =
"SELECT array_agg(c.oid) FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace"
" JOIN mtm.local_tables ON (rel_schema, rel_name) = (nspname, relname)";

/* The first value of the result, or NULL.  It uses the dump's snapshot, but does not depend on its privileges. */
static char *
ask(const char *query)
{
	MemoryContext caller = CurrentMemoryContext;
	MtmOwnRights rights;
	char	   *value;

	mtm_own_rights_begin(&rights);
	SPI_connect();
	if (SPI_execute(query, true, 1) != SPI_OK_SELECT)
		elog(ERROR, "could not execute \"%s\"", query);
	value = SPI_processed > 0 ? SPI_getvalue(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1) : NULL;
	if (value != NULL)
		value = MemoryContextStrdup(caller, value);
	SPI_finish();
	mtm_own_rights_end(&rights);
	return value;
}

static void
replace(Query *query, const char *text)
{
	ParseState *state = make_parsestate(NULL);
	Query	   *other;

	state->p_sourcetext = text;
	other = transformTopLevelStmt(state, linitial_node(RawStmt, raw_parser(text, RAW_PARSE_DEFAULT)));
	free_parsestate(state);
	other->queryId = query->queryId;
	other->stmt_location = query->stmt_location;
	other->stmt_len = query->stmt_len;
	*query = *other;
}

static bool
asks_for_labels(const char *text)
{
	if (strncmp(text, LABELS_QUERY, strlen(LABELS_QUERY)) != 0)
		return false;
	text += strlen(LABELS_QUERY);
	return strcmp(text + strspn(text, "0123456789"), "'") == 0;
}

static bool
is_own_dump(void)
{
	return strncmp(application_name, OWN_APPLICATION, strlen(OWN_APPLICATION)) == 0;
}

void
mtm_dump_analyzed(const char *text, Query *query)
{
	if (query->commandType != CMD_SELECT || text == NULL)
		return;
	if (strcmp(text, EXTENSIONS_QUERY("x.oid")) == 0)
	{
		const Oid	extension = get_extension_oid("multimaster", true);

		hidden = OidIsValid(extension) && !is_own_dump() && ask(uses_query) == NULL ? extension : InvalidOid;
		if (OidIsValid(hidden))
			replace(query, psprintf(EXTENSIONS_QUERY(AS_BUILT_IN("x.oid") " AS oid"), hidden));
	}
	else if (OidIsValid(hidden) && strcmp(text, MEMBERS_QUERY("refobjid")) == 0)
	{
		replace(query, psprintf(MEMBERS_QUERY(AS_BUILT_IN("refobjid") " AS refobjid"), hidden));
		hidden = InvalidOid;
	}
	/* older minor releases read the catalog instead of the view */
	else if ((strcmp(text, OBJECT_LABELS_QUERY("pg_catalog.pg_seclabels")) == 0 || strcmp(text, OBJECT_LABELS_QUERY("pg_catalog.pg_seclabel")) == 0) &&
			 !is_own_dump() && OidIsValid(get_extension_oid("multimaster", true)))
	{
		const char *tables = ask(local_tables_query);

		if (tables != NULL)
			replace(query, psprintf(OBJECT_LABELS_QUERY(WITH_LOCAL_LABELS), tables));
	}
	/* a cluster would skip our label, and any other server would reject it */
	else if (asks_for_labels(text) && !is_own_dump())
		replace(query, psprintf("%s AND provider <> '" MTM_DB_LABEL_PROVIDER "'", text));
}
