/*-------------------------------------------------------------------------
 *
 * bounds.c
 *		Bounds of partitions that are given by a function: FROM (f()) TO ...
 *
 * Each node would compute its own, and what the function changes would be changed
 * by each.  So it is called here, once, and the statement goes on, here and
 * elsewhere, with the values that it gave.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "catalog/namespace.h"
#include "parser/parse_node.h"
#include "parser/parse_utilcmd.h"
#include "parser/scanner.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"

#include "base/compat/tree_walkers.h"
#include "capture/writeset/capture.h"
#include "ddl_private.h"

static bool
calls_function(Node *node, void *context)
{
	if (node == NULL)
		return false;
	return IsA(node, FuncCall) || raw_expression_tree_walker(node, calls_function, context);
}

/* ... and the partitioned table */
static PartitionBoundSpec *
find_bound(Node *stmt, RangeVar **parent)
{
	if (IsA(stmt, CreateStmt) && ((CreateStmt *) stmt)->partbound != NULL)
	{
		*parent = linitial_node(RangeVar, ((CreateStmt *) stmt)->inhRelations);
		return ((CreateStmt *) stmt)->partbound;
	}
	if (IsA(stmt, AlterTableStmt))
	{
		AlterTableCmd *cmd = linitial_node(AlterTableCmd, ((AlterTableStmt *) stmt)->cmds);

		*parent = ((AlterTableStmt *) stmt)->relation;
		if (cmd->subtype == AT_AttachPartition)
			return ((PartitionCmd *) cmd->def)->bound;
	}
	return NULL;
}

static void
append_values(StringInfo text, const char *word, List *datums)
{
	const char *separator = "";
	ListCell   *lc;

	appendStringInfo(text, "%s (", word);
	foreach(lc, datums)
	{
		PartitionRangeDatum *datum = lfirst(lc);
		Const	   *value = lfirst(lc);
		bool		varlena;
		Oid			output;

		appendStringInfoString(text, separator);
		separator = ", ";
		if (IsA(datum, PartitionRangeDatum))
		{
			value = (Const *) datum->value;
			if (datum->kind != PARTITION_RANGE_DATUM_VALUE)
			{
				appendStringInfoString(text, datum->kind == PARTITION_RANGE_DATUM_MINVALUE ?
									   "MINVALUE" : "MAXVALUE");
				continue;
			}
		}
		if (value->constisnull)
		{
			appendStringInfoString(text, "NULL");
			continue;
		}
		getTypeOutputInfo(value->consttype, &output, &varlena);
		appendStringInfoString(text, quote_literal_cstr(OidOutputFunctionCall(output,
																			  value->constvalue)));
	}
	appendStringInfoChar(text, ')');
}

/* Behind so many pairs of parentheses */
static const char *
skip_parentheses(const char *text, int pairs)
{
	core_yy_extra_type extra;
	core_yyscan_t scanner = scanner_init(text, &extra, &ScanKeywords, ScanKeywordTokens);
	core_YYSTYPE value;
	YYLTYPE		at = 0;
	int			depth = 0;

	while (pairs > 0)
	{
		int			token = core_yylex(&value, &at, scanner);

		if (token == 0)
			elog(ERROR, "unexpected end of a partition's bounds");
		if (token == '(')
			depth++;
		else if (token == ')' && --depth == 0)
			pairs--;
	}
	scanner_finish(scanner);
	return text + at + 1;
}

/*
 * The statement with values in place of functions, or NULL if there are none.
 */
char *
mtm_bounds_evaluated(const PlannedStmt *pstmt, const char *query_string)
{
	RangeVar   *parent = NULL;
	PartitionBoundSpec *bound = find_bound(pstmt->utilityStmt, &parent);
	int			start = Max(pstmt->stmt_location, 0);
	char	   *query;
	Oid			relid;
	Relation	rel;
	StringInfoData text;
	ParseState *pstate;
	int			settings;

	if (bound == NULL || bound->is_default || bound->location < start ||
		!(calls_function((Node *) bound->listdatums, NULL) ||
		  calls_function((Node *) bound->lowerdatums, NULL) ||
		  calls_function((Node *) bound->upperdatums, NULL)))
		return NULL;
	relid = RangeVarGetRelid(parent, AccessShareLock, true);
	if (!OidIsValid(relid) || get_rel_relkind(relid) != RELKIND_PARTITIONED_TABLE)
		return NULL;			/* the statement says so */

	rel = relation_open(relid, NoLock);
	pstate = make_parsestate(NULL);
	pstate->p_sourcetext = query_string;
	bound = transformPartitionBound(pstate, rel, copyObject(bound));
	free_parsestate(pstate);
	relation_close(rel, NoLock);

	query = mtm_statement_text(pstmt, query_string);
	initStringInfo(&text);
	appendBinaryStringInfo(&text, query, bound->location - start);
	settings = mtm_literal_settings_begin();
	if (bound->strategy == PARTITION_STRATEGY_LIST)
		append_values(&text, "IN", bound->listdatums);
	else
	{
		append_values(&text, "FROM", bound->lowerdatums);
		append_values(&text, " TO", bound->upperdatums);
	}
	mtm_text_settings_end(settings);
	appendStringInfoString(&text, skip_parentheses(query + (bound->location - start),
												   bound->strategy == PARTITION_STRATEGY_LIST ? 1 : 2));
	return text.data;
}
