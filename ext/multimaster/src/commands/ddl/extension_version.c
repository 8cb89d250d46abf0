/*-------------------------------------------------------------------------
 *
 * extension_version.c
 *		Naming the versions that CREATE and ALTER EXTENSION leave to the default.
 *
 * The default version comes from a file on each server, and these files differ
 * while packages are being upgraded.  So the other nodes get a statement that names
 * the origin's version, and one more for each extension that CASCADE installs.
 * Our own extension is handled by own_extension.c.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/pg_type.h"
#include "commands/defrem.h"
#include "commands/extension.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "utils/builtins.h"

#include "ddl_private.h"

#define DEFAULT_VERSION_SQL \
	"SELECT default_version FROM pg_catalog.pg_available_extensions()" \
	" WHERE name OPERATOR(pg_catalog.=) $1 AND default_version IS NOT NULL"
#define REQUIRES_SQL \
	"SELECT pg_catalog.unnest(requires) FROM pg_catalog.pg_available_extension_versions()" \
	" WHERE name OPERATOR(pg_catalog.=) $1 AND version OPERATOR(pg_catalog.=) $2"

typedef struct Installation
{
	const char *schema;			/* or NULL */
	bool		cascade;
	List	   *visited;		/* names; PostgreSQL reports a cycle */
	StringInfoData text;
} Installation;

/* The strings that one of the queries above returns */
static List *
read_control_files(const char *query, const char *extension, const char *version)
{
	MemoryContext caller = CurrentMemoryContext;
	Oid			types[] = {TEXTOID, TEXTOID};
	Datum		values[] = {CStringGetTextDatum(extension), CStringGetTextDatum(version)};
	List	   *strings = NIL;
	MtmOwnRights rights;

	mtm_own_rights_begin(&rights);
	SPI_connect();
	if (SPI_execute_with_args(query, lengthof(types), types, values, NULL, true, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not look up extension \"%s\"", extension);
	MemoryContextSwitchTo(caller);
	for (uint64 i = 0; i < SPI_processed; i++)
		strings = lappend(strings, SPI_getvalue(SPI_tuptable->vals[i], SPI_tuptable->tupdesc, 1));
	SPI_finish();
	mtm_own_rights_end(&rights);
	return strings;
}

/* NULL if there is none, which the statement will report */
static char *
default_version(const char *extension)
{
	List	   *versions = read_control_files(DEFAULT_VERSION_SQL, extension, "");

	return versions != NIL ? linitial(versions) : NULL;
}

char *
mtm_extension_with_version(const Node *stmt)
{
	const AlterExtensionStmt *alter = (const AlterExtensionStmt *) stmt;
	char	   *version;

	if (!IsA(stmt, AlterExtensionStmt) || alter->options != NIL)
		return NULL;
	version = default_version(alter->extname);
	if (version == NULL)
		return NULL;
	return psprintf("ALTER EXTENSION %s UPDATE TO %s", quote_identifier(alter->extname), quote_literal_cstr(version));
}

static void
add_extension(Installation *install, char *name, const char *version, bool if_not_exists)
{
	ListCell   *lc;

	check_stack_depth();
	if (OidIsValid(get_extension_oid(name, true)) || list_member(install->visited, makeString(name)))
		return;
	install->visited = lappend(install->visited, makeString(name));
	if (version == NULL && (version = default_version(name)) == NULL)
		return;
	foreach(lc, install->cascade ? read_control_files(REQUIRES_SQL, name, version) : NIL)
		add_extension(install, lfirst(lc), NULL, true);

	appendStringInfo(&install->text, "%sCREATE EXTENSION %s%s VERSION %s", install->text.len > 0 ? "; " : "",
					 if_not_exists ? "IF NOT EXISTS " : "", quote_identifier(name), quote_literal_cstr(version));
	if (install->schema != NULL)
		appendStringInfo(&install->text, " SCHEMA %s", quote_identifier(install->schema));
	/* this also lets the schema in the control file take precedence */
	if (install->cascade)
		appendStringInfoString(&install->text, " CASCADE");
}

char *
mtm_extension_creation_text(const Node *stmt)
{
	const CreateExtensionStmt *create = (const CreateExtensionStmt *) stmt;
	Installation install = {0};
	const char *version = NULL;
	ListCell   *lc;

	if (!IsA(stmt, CreateExtensionStmt))
		return NULL;
	foreach(lc, create->options)
	{
		DefElem    *option = lfirst_node(DefElem, lc);

		if (strcmp(option->defname, "schema") == 0)
			install.schema = defGetString(option);
		else if (strcmp(option->defname, "new_version") == 0)
			version = defGetString(option);
		else if (strcmp(option->defname, "cascade") == 0)
			install.cascade = defGetBoolean(option);
		else
			elog(ERROR, "unrecognized option: %s", option->defname);
	}
	initStringInfo(&install.text);
	add_extension(&install, create->extname, version, create->if_not_exists);
	return install.text.len > 0 ? install.text.data : NULL;
}
