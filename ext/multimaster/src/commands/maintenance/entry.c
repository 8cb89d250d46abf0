/*-------------------------------------------------------------------------
 *
 * entry.c
 *		An index in the catalog that has no contents yet: what the first
 *		transaction of CREATE INDEX CONCURRENTLY leaves behind.
 *
 * PostgreSQL's own code for it commits in the middle, or takes a lock that
 * keeps writers out.  The applier can do neither.  What may be indexed and by
 * whom was checked where the statement was given; the definition comes from
 * there as pg_get_indexdef() shows it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/amapi.h"
#include "access/htup_details.h"
#include "access/reloptions.h"
#include "access/table.h"
#include "catalog/namespace.h"
#include "catalog/pg_am.h"
#include "catalog/pg_class.h"
#include "catalog/pg_index.h"
#include "commands/defrem.h"
#include "commands/tablespace.h"
#include "mb/pg_wchar.h"
#include "nodes/nodeFuncs.h"
#include "parser/parse_utilcmd.h"
#include "tcop/tcopprot.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/syscache.h"

#include "base/compat/index.h"
#include "base/node/node.h"
#include "concurrent_private.h"

typedef struct Columns
{
	IndexInfo  *info;
	List	   *names;
	Oid		   *collation;
	Oid		   *class;
	Datum	   *class_options;
	int16	   *option;
} Columns;

static int16
ordering(const IndexElem *element)
{
	int16		option = element->ordering == SORTBY_DESC ? INDOPTION_DESC : 0;

	if (element->nulls_ordering == SORTBY_NULLS_FIRST ||
		(element->nulls_ordering == SORTBY_NULLS_DEFAULT && element->ordering == SORTBY_DESC))
		option |= INDOPTION_NULLS_FIRST;
	return option;
}

/* Returns the type of what is indexed, and its collation by default */
static Oid
add_what(Columns *columns, int i, Relation heap, const IndexElem *element, Oid *collation)
{
	Node	   *expression = element->expr;
	Form_pg_attribute attribute;
	AttrNumber	attnum;

	columns->names = lappend(columns->names, element->indexcolname ? element->indexcolname :
							 element->name ? element->name : "expr");
	while (expression != NULL && IsA(expression, CollateExpr))
		expression = (Node *) ((CollateExpr *) expression)->arg;
	if (expression != NULL && !(IsA(expression, Var) && ((Var *) expression)->varattno != 0))
	{
		columns->info->ii_Expressions = lappend(columns->info->ii_Expressions, expression);
		*collation = exprCollation(element->expr);
		return exprType(expression);
	}
	attnum = expression != NULL ? ((Var *) expression)->varattno :
		get_attnum(RelationGetRelid(heap), element->name);
	if (attnum == InvalidAttrNumber)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_COLUMN),
				 errmsg("column \"%s\" of table \"%s\" does not exist on this node",
						element->name, RelationGetRelationName(heap))));
	columns->info->ii_IndexAttrNumbers[i] = attnum;
	attribute = TupleDescAttr(RelationGetDescr(heap), attnum - 1);
	*collation = expression != NULL ? exprCollation(element->expr) : attribute->attcollation;
	return attribute->atttypid;
}

static void
add_column(Columns *columns, int i, Relation heap, const IndexElem *element,
		   const char *am_name, Oid am, bool is_ordered)
{
	Oid			collation;
	Oid			type = add_what(columns, i, heap, element, &collation);

	if (i >= columns->info->ii_NumIndexKeyAttrs)
		return;					/* INCLUDE */
	columns->collation[i] = element->collation ?
		get_collation_oid(element->collation, false) : collation;
	columns->class[i] = ResolveOpClass(element->opclass, type, am_name, am);
	if (is_ordered)
		columns->option[i] = ordering(element);
	if (element->opclassopts)
	{
		if (columns->class_options == NULL)
			columns->class_options = palloc0(sizeof(Datum) * columns->info->ii_NumIndexAttrs);
		columns->class_options[i] = transformRelOptions((Datum) 0, element->opclassopts,
														NULL, NULL, false, false);
	}
}

/* Names of columns must differ */
static List *
unique_names(List *names)
{
	List	   *result = NIL;
	ListCell   *lc;

	foreach(lc, names)
	{
		char	   *name = lfirst(lc);
		char	   *candidate = name;
		ListCell   *other;
		int			n = 0;
		bool		taken;

		do
		{
			taken = false;
			foreach(other, result)
				taken |= strcmp(lfirst(other), candidate) == 0;
			if (taken)
			{
				char	   *suffix = psprintf("%d", ++n);
				int			length = pg_mbcliplen(name, strlen(name),
												  NAMEDATALEN - 1 - strlen(suffix));

				candidate = psprintf("%.*s%s", length, name, suffix);
			}
		} while (taken);
		result = lappend(result, candidate);
	}
	return result;
}

Form_pg_index
mtm_index_form(Oid index)
{
	HeapTuple	tuple = SearchSysCacheCopy1(INDEXRELID, ObjectIdGetDatum(index));

	if (!HeapTupleIsValid(tuple))
		elog(ERROR, "cache lookup failed for index %u", index);
	return (Form_pg_index) GETSTRUCT(tuple);
}

/* The origin has checked whether its role may use the schema */
Oid
mtm_named_relation(const RangeVar *name, LOCKMODE mode, bool missing_ok)
{
	MtmOwnRights rights;
	Oid			relid;

	mtm_own_rights_begin(&rights);
	relid = RangeVarGetRelid(name, mode, missing_ok);
	mtm_own_rights_end(&rights);
	return relid;
}

static IndexStmt *
parse(const char *definition, Oid *relid)
{
	List	   *raws = pg_parse_query(definition);
	IndexStmt  *stmt = castNode(IndexStmt, linitial_node(RawStmt, raws)->stmt);

	mtm_adapt_index_statement((Node *) stmt);

	/*
	 * index_create() sets relhasindex in place.  With a weaker lock, a VACUUM
	 * that began when the table had no index could reset it afterwards.
	 */
	*relid = mtm_named_relation(stmt->relation, ShareUpdateExclusiveLock, false);
	return transformIndexStmt(*relid, stmt, definition);
}

Oid
mtm_entry_create(const char *definition)
{
	Oid			relid;
	IndexStmt  *stmt = parse(definition, &relid);
	List	   *elements = list_concat_copy(stmt->indexParams, stmt->indexIncludingParams);
	Relation	heap = table_open(relid, NoLock);
	int			n = list_length(elements);
	Columns		columns = {0};
	HeapTuple	am_tuple = SearchSysCache1(AMNAME, PointerGetDatum(stmt->accessMethod));
	Form_pg_am	am;
	IndexAmRoutine *routine;
	Oid			tablespace;
	Oid			index;
	ListCell   *lc;

	if (!HeapTupleIsValid(am_tuple))
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("access method \"%s\" does not exist", stmt->accessMethod)));
	am = (Form_pg_am) GETSTRUCT(am_tuple);
	routine = GetIndexAmRoutine(am->amhandler);
	columns.info = mtm_make_index_info(n, list_length(stmt->indexParams), am->oid,
									   make_ands_implicit((Expr *) stmt->whereClause),
									   stmt->unique, stmt->nulls_not_distinct,
									   mtm_am_is_summarizing(routine));
	columns.collation = palloc0(sizeof(Oid) * n);
	columns.class = palloc0(sizeof(Oid) * n);
	columns.option = palloc0(sizeof(int16) * n);
	foreach(lc, elements)
		add_column(&columns, foreach_current_index(lc), heap, lfirst_node(IndexElem, lc),
				   stmt->accessMethod, am->oid, routine->amcanorder);

	tablespace = stmt->tableSpace ? get_tablespace_oid(stmt->tableSpace, false) :
		GetDefaultTablespace(heap->rd_rel->relpersistence, false);
	index = mtm_index_create(heap, stmt->idxname, columns.info, unique_names(columns.names), am->oid,
							 tablespace, columns.collation, columns.class, columns.class_options,
							 columns.option,
							 transformRelOptions((Datum) 0, stmt->options, NULL, NULL, false, false));
	ReleaseSysCache(am_tuple);
	table_close(heap, NoLock);
	return index;
}
