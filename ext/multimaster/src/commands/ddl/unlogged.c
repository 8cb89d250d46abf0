/*-------------------------------------------------------------------------
 *
 * unlogged.c
 *		Makes logged tables and sequences where a statement asks for unlogged ones.
 *
 * Libraries use UNLOGGED for state that all their connections share, such as locks.  The rows of an unlogged
 * table cannot be replicated, because a crash would empty it on one node only.
 *
 * The key word is removed from both the parse tree and the text.  The other nodes therefore need not know
 * the session's setting, and the digest of the result shows any disagreement between the two.
 *
 * The script of an extension runs on each node and does not come here.  Its unlogged tables usually belong
 * to a background worker, of which each node has its own.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "parser/scanner.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"

#include "capture/writeset/capture.h"
#include "ddl_private.h"

static bool share_unlogged_tables;

static bool
tell(const RangeVar *name)
{
	ereport(NOTICE,
			(errmsg("ignoring UNLOGGED for \"%s\", so that all nodes share it", name->relname),
			 errhint("Set multimaster.share_unlogged_tables to off if each node should have its own contents.")));
	return true;
}

static bool
change_creation(RangeVar *name, bool if_not_exists)
{
	/* PostgreSQL refuses an unlogged relation in a temporary schema */
	if (name->relpersistence != RELPERSISTENCE_UNLOGGED ||
		(name->schemaname != NULL && strcmp(name->schemaname, "pg_temp") == 0) ||
		(if_not_exists && OidIsValid(get_relname_relid(name->relname, RangeVarGetCreationNamespace(name)))))
		return false;
	name->relpersistence = RELPERSISTENCE_PERMANENT;
	return tell(name);
}

/* SET LOGGED takes the same lock and makes the same checks, and does nothing to a relation that is logged */
static bool
change_alteration(AlterTableStmt *stmt)
{
	bool		changed = false;
	ListCell   *lc;

	foreach(lc, stmt->cmds)
	{
		AlterTableCmd *cmd = lfirst_node(AlterTableCmd, lc);
		Oid			relid;

		if (cmd->subtype != AT_SetUnLogged)
			continue;
		relid = RangeVarGetRelid(stmt->relation, AccessShareLock, true);
		if (OidIsValid(relid) && get_rel_persistence(relid) == RELPERSISTENCE_PERMANENT &&
			!mtm_relation_is_listed_local(get_namespace_name(get_rel_namespace(relid)), get_rel_name(relid)))
		{
			cmd->subtype = AT_SetLogged;
			changed = tell(stmt->relation);
		}
	}
	return changed;
}

static bool
change_tree(Node *stmt)
{
	bool		changed = false;
	ListCell   *lc;

	switch (nodeTag(stmt))
	{
		case T_AlterTableStmt:
			return change_alteration((AlterTableStmt *) stmt);
		case T_CreateStmt:
			return change_creation(((CreateStmt *) stmt)->relation, ((CreateStmt *) stmt)->if_not_exists);
		case T_CreateSeqStmt:
			return change_creation(((CreateSeqStmt *) stmt)->sequence, ((CreateSeqStmt *) stmt)->if_not_exists);
		case T_CreateTableAsStmt:
			return change_creation(((CreateTableAsStmt *) stmt)->into->rel, ((CreateTableAsStmt *) stmt)->if_not_exists);
		case T_ExplainStmt:
			return change_tree(castNode(Query, ((ExplainStmt *) stmt)->query)->utilityStmt);
		case T_CreateSchemaStmt:
			/* the schema is new, so none of these exists */
			foreach(lc, ((CreateSchemaStmt *) stmt)->schemaElts)
			{
				if (IsA(lfirst(lc), CreateStmt))
					changed |= change_creation(lfirst_node(CreateStmt, lc)->relation, false);
				else if (IsA(lfirst(lc), CreateSeqStmt))
					changed |= change_creation(lfirst_node(CreateSeqStmt, lc)->sequence, false);
			}
			return changed;
		default:
			return false;
	}
}

/* The header with the numbers of the tokens is not installed with every version */
static int
token_of(const char *keyword)
{
	return ScanKeywordTokens[ScanKeywordLookup(keyword, &ScanKeywords)];
}

/* Overwrites with spaces, so that the positions in the parse tree and in error messages remain valid */
static char *
change_text(const MtmUtility *call)
{
	const bool	alters = IsA(call->pstmt->utilityStmt, AlterTableStmt);
	const int	verb = token_of(alters ? "set" : "create");
	const int	unlogged = token_of("unlogged");
	char	   *text = pstrdup(call->query_string);
	core_yy_extra_type extra;
	core_yyscan_t scanner = scanner_init(mtm_statement_text(call->pstmt, text), &extra, &ScanKeywords, ScanKeywordTokens);
	core_YYSTYPE value;
	YYLTYPE		location;

	extra.escape_string_warning = false;
	for (int previous = 0, token; (token = core_yylex(&value, &location, scanner)) != 0; previous = token)
	{
		if (previous == verb && token == unlogged)
			memset(text + Max(call->pstmt->stmt_location, 0) + location, ' ', strlen(alters ? "un" : "unlogged"));
	}
	scanner_finish(scanner);
	return text;
}

void
mtm_unlogged_share(MtmUtility *call)
{
	PlannedStmt *pstmt;

	if (!share_unlogged_tables)
		return;
	pstmt = copyObject(call->pstmt);
	if (!change_tree(pstmt->utilityStmt))
		return;
	call->query_string = change_text(call);
	call->pstmt = pstmt;
	call->read_only_tree = false;
}

void
mtm_unlogged_init(void)
{
	DefineCustomBoolVariable("multimaster.share_unlogged_tables",
							 "Creates logged tables and sequences instead of unlogged ones, so that all nodes share them.",
							 NULL,
							 &share_unlogged_tables,
							 false, PGC_USERSET, 0, NULL, NULL, NULL);
}
