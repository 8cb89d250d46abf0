/*-------------------------------------------------------------------------
 *
 * create_as.c
 *		CREATE TABLE AS and SELECT INTO: the query runs here only; other nodes
 *		get the table's definition and then the rows.  CREATE TABLE (LIKE
 *		temporary table): the definition.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "catalog/pg_class.h"
#include "commands/defrem.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/ruleutils.h"

#include "capture/writeset/capture.h"
#include "base/compat/not_null.h"
#include "ddl_private.h"

static void
add_columns(StringInfo text, Relation rel)
{
	TupleDesc	desc = RelationGetDescr(rel);

	for (int i = 0; i < desc->natts; i++)
	{
		Form_pg_attribute att = TupleDescAttr(desc, i);

		appendStringInfo(text, "%s%s %s", i > 0 ? ", " : "",
						 quote_identifier(NameStr(att->attname)),
						 format_type_extended(att->atttypid, att->atttypmod,
											  FORMAT_TYPE_TYPEMOD_GIVEN |
											  FORMAT_TYPE_FORCE_QUALIFY));
		if (OidIsValid(att->attcollation) && att->attcollation != get_typcollation(att->atttypid))
			appendStringInfo(text, " COLLATE %s", generate_collation_name(att->attcollation));
		if (att->attnotnull)
			mtm_append_not_null(text, RelationGetRelid(rel), att->attnum);
	}
}

static void
add_options(StringInfo text, List *options)
{
	ListCell   *lc;
	const char *separator = " WITH (";

	foreach(lc, options)
	{
		DefElem    *option = lfirst_node(DefElem, lc);

		appendStringInfoString(text, separator);
		if (option->defnamespace)
			appendStringInfo(text, "%s.", quote_identifier(option->defnamespace));
		appendStringInfoString(text, quote_identifier(option->defname));
		if (option->arg)
			appendStringInfo(text, "=%s", quote_literal_cstr(defGetString(option)));
		separator = ", ";
	}
	if (options != NIL)
		appendStringInfoChar(text, ')');
}

static void
record_table(MtmDdlScope *scope, Relation rel, const char *access_method, List *options,
			 const char *tablespace)
{
	StringInfoData text;

	initStringInfo(&text);
	appendStringInfo(&text, "CREATE %sTABLE %s (",
					 rel->rd_rel->relpersistence == RELPERSISTENCE_UNLOGGED ? "UNLOGGED " : "",
					 quote_qualified_identifier(get_namespace_name(RelationGetNamespace(rel)),
												RelationGetRelationName(rel)));
	add_columns(&text, rel);
	appendStringInfoChar(&text, ')');
	if (access_method)
		appendStringInfo(&text, " USING %s", quote_identifier(access_method));
	add_options(&text, options);
	if (tablespace)
		appendStringInfo(&text, " TABLESPACE %s", quote_identifier(tablespace));

	mtm_writeset_note_ddl();
	/* as a CREATE TABLE, it is sent with the seed of the table's OID */
	mtm_statement_record_parsed((Node *) makeNode(CreateStmt), text.data);
	if (scope->overlap.text != NULL)
		scope->overlap.text = MemoryContextStrdup(scope->context, text.data);
	pfree(text.data);
	mtm_touched_add_keys(scope);
}

static void
record_definition(MtmDdlScope *scope, Relation rel)
{
	IntoClause *into = scope->create_as->into;

	scope->create_as = NULL;
	record_table(scope, rel, into->accessMethod, into->options, into->tableSpaceName);
}

void
mtm_ddl_before_row(Relation rel)
{
	if (mtm_ddl_scope != NULL && mtm_ddl_scope->create_as != NULL &&
		list_member_oid(mtm_ddl_scope->created, RelationGetRelid(rel)))
		record_definition(mtm_ddl_scope, rel);
}

/* The permanent table that the statement made, if it made one */
static Relation
open_created(MtmDdlScope *scope)
{
	ListCell   *lc;

	foreach(lc, scope->created)
	{
		Oid			relid = lfirst_oid(lc);

		if (get_rel_relkind(relid) == RELKIND_RELATION &&
			get_rel_persistence(relid) != RELPERSISTENCE_TEMP)
			return relation_open(relid, NoLock);
	}
	return NULL;
}

/* At the end: a table without rows */
void
mtm_create_as_finish(MtmDdlScope *scope)
{
	Relation	rel = scope->create_as ? open_created(scope) : NULL;

	if (rel != NULL)
	{
		record_definition(scope, rel);
		relation_close(rel, NoLock);
	}
}

void
mtm_create_like_finish(MtmDdlScope *scope)
{
	Relation	rel = open_created(scope);
	CreateStmt *stmt = scope->create_like;

	if (rel != NULL)
	{
		record_table(scope, rel, stmt->accessMethod, stmt->options, stmt->tablespacename);
		relation_close(rel, NoLock);
	}
}
