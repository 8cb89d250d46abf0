/*-------------------------------------------------------------------------
 *
 * dump.c
 *		Keeps the extension out of the dumps of databases that do not use it.
 *
 * pg_dump skips an extension that has the OID of a built-in object, such as plpgsql, and all its members.  So the two
 * queries by which it finds extensions and members are answered with such an OID for ours.  README.md says why the
 * catalogs are not changed instead.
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

/* As pg_dump 15 to 18 sends them, in this order.  The last one continues with an OID. */
#define EXTENSIONS_QUERY(oid) \
	"SELECT x.tableoid, " oid ", x.extname, n.nspname, x.extrelocatable, x.extversion, x.extconfig, x.extcondition" \
	" FROM pg_extension x JOIN pg_namespace n ON n.oid = x.extnamespace"
#define MEMBERS_QUERY(oid) \
	"SELECT classid, objid, " oid " FROM pg_depend WHERE refclassid = 'pg_extension'::regclass AND deptype = 'e' ORDER BY 3"
#define LABELS_QUERY \
	"SELECT provider, label FROM pg_catalog.pg_shseclabel WHERE classoid = 'pg_catalog.pg_database'::pg_catalog.regclass AND objoid = '"

/* No real extension has OID 1 */
#define AS_BUILT_IN(column)	"coalesce(nullif(" column ", '%u'), '1')"

/* Our own runs of pg_dump need everything */
#define OWN_APPLICATION		"multimaster "

/* Finds what a dump could not restore without the extension: dependent objects, changed privileges and column labels */
static const char uses_query[] =
"WITH e AS (SELECT tableoid, oid FROM pg_extension WHERE extname = 'multimaster'),"
" ours (class, id) AS (TABLE e UNION ALL"
"  SELECT classid, objid FROM pg_depend WHERE (refclassid, refobjid) = (TABLE e) AND deptype = 'e')"
" SELECT FROM pg_depend JOIN ours ON (refclassid, refobjid) = (class, id) WHERE (classid, objid) NOT IN (TABLE ours)"
"  GROUP BY classid, objid HAVING NOT bool_or(deptype IN ('a', 'i'))"
" UNION ALL SELECT FROM ours JOIN"
"  (SELECT tableoid, oid, 0, proacl, acldefault('f', proowner) FROM pg_proc"
"   UNION ALL SELECT tableoid, oid, 0, relacl, acldefault(CASE relkind WHEN 'S' THEN 's' ELSE 'r' END::\"char\", relowner) FROM pg_class"
"   UNION ALL SELECT tableoid, oid, 0, nspacl, acldefault('n', nspowner) FROM pg_namespace"
"   UNION ALL SELECT tableoid, oid, 0, typacl, acldefault('T', typowner) FROM pg_type"
"   UNION ALL SELECT 'pg_class'::regclass, attrelid, attnum, attacl, '{}' FROM pg_attribute"
"  ) a (class, id, sub, acl, usual) USING (class, id) LEFT JOIN pg_init_privs ON (classoid, objoid, objsubid) = (class, id, sub)"
"  WHERE acl IS NOT NULL AND NOT (acl @> coalesce(initprivs, usual) AND acl <@ coalesce(initprivs, usual))"
" UNION ALL SELECT FROM pg_seclabel WHERE provider = 'multimaster'";

/* Our extension, from the first query to the second, if this dump leaves it out */
static Oid	hidden = InvalidOid;

static bool
has_rows(const char *query)
{
	if (SPI_execute(query, true, 1) != SPI_OK_SELECT)
		elog(ERROR, "could not execute \"%s\"", query);
	return SPI_processed > 0;
}

/* Runs with the privileges and the snapshot of the dump */
static bool
database_uses_extension(void)
{
	bool		uses;

	SPI_connect();
	/* everyone can read the list unless privileges were changed */
	uses = has_rows(uses_query) || has_rows("SELECT FROM mtm.local_tables");
	SPI_finish();
	return uses;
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

		hidden = OidIsValid(extension) && !is_own_dump() && !database_uses_extension() ? extension : InvalidOid;
		if (OidIsValid(hidden))
			replace(query, psprintf(EXTENSIONS_QUERY(AS_BUILT_IN("x.oid") " AS oid"), hidden));
	}
	else if (OidIsValid(hidden) && strcmp(text, MEMBERS_QUERY("refobjid")) == 0)
	{
		replace(query, psprintf(MEMBERS_QUERY(AS_BUILT_IN("refobjid") " AS refobjid"), hidden));
		hidden = InvalidOid;
	}
	/* a cluster would skip our label, and any other server would reject it */
	else if (asks_for_labels(text) && !is_own_dump())
		replace(query, psprintf("%s AND provider <> '" MTM_DB_LABEL_PROVIDER "'", text));
}
