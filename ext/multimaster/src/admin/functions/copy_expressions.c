/*-------------------------------------------------------------------------
 *
 * copy_expressions.c
 *		Makes the expressions in a dump parse to the trees that they were printed from.
 *
 * The parser simplifies two forms that it produces itself:
 *
 *	 (ARRAY[a, b])::text[]	from "varchar_column IN (a, b)", becomes ARRAY[a::text, b::text]
 *	 ((a AND b) AND c)		from BETWEEN, becomes (a AND b AND c); likewise with OR
 *
 * The meaning is the same, but ATTACH PARTITION and INHERIT match constraints and indexes by their
 * form, and would behave differently on the new node.  Casting the inner expression to its own
 * type prevents the simplification, and leaves no trace in the tree.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "parser/scanner.h"

#include "join.h"

#define END_OF_VARCHAR_ARRAY	"::character varying]"

static bool
starts_with(const char *text, const char *prefix)
{
	return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* Appends the text from *copied up to "end", and then the cast */
static void
insert_cast(StringInfo result, const char **copied, const char *end, const char *type)
{
	Assert(end >= *copied);
	appendBinaryStringInfo(result, *copied, (int) (end - *copied));
	appendStringInfo(result, "::%s", type);
	*copied = end;
}

/* An open parenthesis */
typedef struct Parens
{
	bool		is_first_operand;
	const char *continuation;	/* what follows if the enclosing group has the same operator */
} Parens;

char *
mtm_copy_exact_expressions(const char *script)
{
	core_yy_extra_type extra;
	core_yyscan_t scanner = scanner_init(script, &extra, &ScanKeywords, ScanKeywordTokens);
	core_YYSTYPE value;
	YYLTYPE		location = 0;
	const char *copied = script;
	List	   *groups = NIL;
	StringInfoData result;

	extra.escape_string_warning = false;
	initStringInfo(&result);
	for (int token, previous = 0; (token = core_yylex(&value, &location, scanner)) != 0; previous = token)
	{
		const char *text = script + location;
		Parens	   *group = groups != NIL ? llast(groups) : NULL;

		if (token == '(')
		{
			group = palloc0(sizeof(Parens));
			group->is_first_operand = previous == '(';
			groups = lappend(groups, group);
		}
		else if (group == NULL)
			continue;
		else if (token == ')')
		{
			if (group->is_first_operand && group->continuation != NULL && starts_with(text, group->continuation))
				insert_cast(&result, &copied, text + 1, "boolean");
			groups = list_delete_last(groups);
			pfree(group);
		}
		else if (starts_with(text, "AND "))
			group->continuation = ") AND ";
		else if (starts_with(text, "OR "))
			group->continuation = ") OR ";
		else if (starts_with(text, END_OF_VARCHAR_ARRAY ")::"))
			insert_cast(&result, &copied, text + strlen(END_OF_VARCHAR_ARRAY), "character varying[]");
	}
	scanner_finish(scanner);
	appendStringInfoString(&result, copied);
	return result.data;
}
