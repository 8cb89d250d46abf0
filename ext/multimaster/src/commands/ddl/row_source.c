/*-------------------------------------------------------------------------
 *
 * row_source.c
 *		Statements that would make other rows on another node.
 *
 *	 ALTER TABLE ... ADD COLUMN with a volatile default (serial, identity,
 *	 random()), or one that tells something about this node; ... ALTER TYPE ...
 *	 USING such an expression: each node would compute its own values.
 *	 ALTER TABLE ... SET LOGGED: the rows so far are those of this node only.
 *
 * The statement travels as text all the same; behind it, the rows of the
 * tables concerned are sent: all rows are deleted and inserted again.  Where an
 * expression calls such a function they are deleted before it, so that no other node
 * calls it: it may write, or fail there.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/tableam.h"
#include "access/transam.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_class.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "commands/tablecmds.h"
#include "miscadmin.h"
#include "optimizer/optimizer.h"
#include "parser/parse_expr.h"
#include "parser/parse_node.h"
#include "parser/parse_relation.h"
#include "parser/parse_type.h"
#include "rewrite/rewriteHandler.h"
#include "storage/lmgr.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

#include "base/compat/tree_walkers.h"
#include "capture/writeset/capture.h"
#include "commands/ddl_digest/result.h"
#include "commands/slots/slots.h"
#include "ddl_private.h"

static bool holds_oids(Node *node);
static bool is_local(Node *node, void *context);

/*
 * Beginnings of the names of built-in functions that are stable only because they depend on the
 * time or on settings, both of which are sent with the statement.
 */
static const char *const portable_functions[] = {
	"anytextcat", "array_", "cash_", "concat", "convert", "date", "domain_in", "enum_", "extract", "interval", "json",
	"make_timestamptz", "money", "multirange_", "now", "numeric", "quote_", "range_", "record_", "row_to_json",
	"statement_timestamp", "textanycat", "time", "to_char", "to_date", "to_json", "to_number", "to_timestamp",
	"to_ts", "transaction_timestamp", "xml",
};

/* May the function give something else on another node, in the same transaction? */
static bool
function_is_local(Oid function, void *context)
{
	char		volatility = func_volatile(function);
	const char *name;

	if (volatility != PROVOLATILE_STABLE || function >= FirstNormalObjectId)
		return volatility != PROVOLATILE_IMMUTABLE;
	name = get_func_name(function);
	for (int i = 0; i < lengthof(portable_functions); i++)
	{
		if (strncmp(name, portable_functions[i], strlen(portable_functions[i])) == 0)
			return false;
	}
	return true;
}

/* Default arguments are not in the expression until it is planned */
static bool
has_local_default(const FuncExpr *call)
{
	HeapTuple	function = SearchSysCacheCopy1(PROCOID, ObjectIdGetDatum(call->funcid));

	if (function == NULL || list_length(call->args) >= ((Form_pg_proc) GETSTRUCT(function))->pronargs)
		return false;
	return is_local((Node *) list_difference_ptr(expand_function_arguments(call->args, false, call->funcresulttype, function),
												 call->args), NULL);
}

static bool
is_local_here(Node *node)
{
	/* system columns: ctid, xmin, tableoid */
	return IsA(node, NextValueExpr) || (IsA(node, Var) && ((Var *) node)->varattno < 0) ||
		(IsA(node, SQLValueFunction) &&
		 ((SQLValueFunction *) node)->op == SVFOP_CURRENT_CATALOG) ||
		check_functions_in_node(node, function_is_local, NULL) ||
		(IsA(node, FuncExpr) && has_local_default((FuncExpr *) node));
}

/* As in 't'::regclass::oid.  A value that keeps a type such as regclass means the same everywhere. */
static bool
yields_oid(Node *node)
{
	return IsA(node, RelabelType) && (exprType(node) == OIDOID || exprType(node) == INT4OID) &&
		holds_oids((Node *) ((RelabelType *) node)->arg);
}

static bool
is_local(Node *node, void *context)
{
	if (node == NULL)
		return false;
	return is_local_here(node) || yields_oid(node) || expression_tree_walker(node, is_local, context);
}

/* OIDs differ between nodes: constants that name objects, and what catalogs hold */
static bool
holds_oids(Node *node)
{
	if (IsA(node, Const))
	{
		switch (((Const *) node)->consttype)
		{
			case REGCLASSOID:
			case REGCOLLATIONOID:
			case REGCONFIGOID:
			case REGDICTIONARYOID:
			case REGNAMESPACEOID:
			case REGOPEROID:
			case REGOPERATOROID:
			case REGPROCOID:
			case REGPROCEDUREOID:
			case REGROLEOID:
			case REGTYPEOID:
				return true;
		}
	}
	return IsA(node, RangeTblEntry) && ((RangeTblEntry *) node)->rtekind == RTE_RELATION &&
		((RangeTblEntry *) node)->relid < FirstNormalObjectId;
}

/* A table in FROM may have its rows in another order elsewhere, or be written concurrently */
bool
mtm_query_is_local(Node *node, void *context)
{
	if (node == NULL)
		return false;
	/* who knows what a variable holds */
	if (IsA(node, Param) || holds_oids(node) || is_local_here(node))
		return true;
	/* the walker of the query goes on with what is in it */
	if (IsA(node, RangeTblEntry))
		return ((RangeTblEntry *) node)->rtekind == RTE_RELATION && ((RangeTblEntry *) node)->inFromCl;
	if (IsA(node, Query))
		return query_tree_walker((Query *) node, mtm_query_is_local, context, QTW_EXAMINE_RTES_BEFORE);
	return expression_tree_walker(node, mtm_query_is_local, context);
}

/* The expression of a new column, or of a column's new type */
static bool
expression_is_local(Oid relid, Node *raw, ParseExprKind kind, const char *query_string)
{
	Relation	rel = table_open(relid, AccessShareLock);
	ParseState *pstate = make_parsestate(NULL);
	ParseNamespaceItem *item;
	Node	   *expr;
	bool		result;

	pstate->p_sourcetext = query_string;
	if (kind == EXPR_KIND_ALTER_COL_TRANSFORM)
	{
		item = addRangeTableEntryForRelation(pstate, rel, AccessShareLock, NULL, false, true);
		addNSItemToQuery(pstate, item, false, true, true);
	}
	expr = transformExpr(pstate, copyObject(raw), kind);
	result = is_local(expr, NULL);
	free_parsestate(pstate);
	table_close(rel, AccessShareLock);
	return result;
}

static bool
default_is_local(Oid relid, const ColumnDef *column, const char *query_string)
{
	ListCell   *lc;

	foreach(lc, column->constraints)
	{
		Constraint *constraint = lfirst_node(Constraint, lc);

		if (constraint->contype == CONSTR_DEFAULT && constraint->raw_expr != NULL &&
			expression_is_local(relid, constraint->raw_expr, EXPR_KIND_COLUMN_DEFAULT, query_string))
			return true;
	}
	return false;
}

/* In a raw expression.  A temporary function can be called only with its schema. */
static bool
calls_temporary(Node *node, void *context)
{
	const List *name = node != NULL && IsA(node, FuncCall) ? ((FuncCall *) node)->funcname : NIL;

	if (list_length(name) > 1 && strncmp(strVal(list_nth(name, list_length(name) - 2)), "pg_temp", strlen("pg_temp")) == 0)
		return true;
	return raw_expression_tree_walker(node, calls_temporary, context);
}

/* As from regclass to oid, which needs no rewrite: either the numbers or the names differ between nodes */
static bool
converts_object_names(Oid relid, const AlterTableCmd *cmd)
{
	Oid			from = get_atttype(relid, get_attnum(relid, cmd->name));
	Oid			to = LookupTypeNameOid(NULL, castNode(ColumnDef, cmd->def)->typeName, true);

	return OidIsValid(from) && OidIsValid(to) && getBaseType(from) != getBaseType(to) &&
		(mtm_type_names_objects(from) || mtm_type_names_objects(to));
}

static bool
has_rows(Oid relid)
{
	Relation	rel = table_open(relid, NoLock);
	Snapshot	snapshot = RegisterSnapshot(GetLatestSnapshot());
	TupleTableSlot *slot = table_slot_create(rel, NULL);
	TableScanDesc scan = table_beginscan(rel, snapshot, 0, NULL);
	bool		found = table_scan_getnextslot(scan, ForwardScanDirection, slot);

	ExecDropSingleTupleTableSlot(slot);
	table_endscan(scan);
	UnregisterSnapshot(snapshot);
	table_close(rel, NoLock);
	return found;
}

/* A USING clause that calls a temporary function cannot be analyzed here, but without rows it is not needed */
void
mtm_row_source_adapt(Oid relid, AlterTableCmd *cmd)
{
	ColumnDef  *column = castNode(ColumnDef, cmd->def);
	A_Const    *null;
	ListCell   *lc;

	if (!calls_temporary(column->raw_default, NULL))
		return;
	LockRelationOid(relid, AccessExclusiveLock);
	foreach(lc, find_all_inheritors(relid, AccessExclusiveLock, NULL))
	{
		if (get_rel_relkind(lfirst_oid(lc)) == RELKIND_RELATION && has_rows(lfirst_oid(lc)))
			ereport(ERROR,
					(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
					 errmsg("converting this node's rows of table \"%s\" requires a function that is not temporary",
							get_rel_name(lfirst_oid(lc)))));
	}
	null = makeNode(A_Const);
	null->isnull = true;
	null->location = -1;
	column->raw_default = (Node *) null;
}

/*
 * With the lock that the statement is about to take.  While it waits for that, the table may get
 * other columns and partitions, or its name go to another one.
 */
void
mtm_row_source_lock(Node *stmt)
{
	AlterTableStmt *alter = (AlterTableStmt *) stmt;
	ListCell   *lc;

	if (!IsA(stmt, AlterTableStmt) || alter->objtype != OBJECT_TABLE)
		return;
	foreach(lc, alter->cmds)
	{
		AlterTableType type = lfirst_node(AlterTableCmd, lc)->subtype;

		if (type == AT_AddColumn || type == AT_AlterColumnType || type == AT_SetLogged)
		{
			(void) AlterTableLookupRelation(alter, AccessExclusiveLock);
			return;
		}
	}
}

/*
 * Before the statement: which table, and what can only be told now.
 */
void
mtm_row_source_before(Node *stmt, const char *query_string, MtmRowSource *source)
{
	AlterTableStmt *alter = (AlterTableStmt *) stmt;
	ListCell   *lc;

	if (!IsA(stmt, AlterTableStmt) || alter->objtype != OBJECT_TABLE)
		return;
	source->relid = RangeVarGetRelid(alter->relation, NoLock, true);
	if (!OidIsValid(source->relid))
		return;
	foreach(lc, alter->cmds)
	{
		AlterTableCmd *cmd = lfirst_node(AlterTableCmd, lc);

		switch (cmd->subtype)
		{
			case AT_AddColumn:
				{
					const char *name = castNode(ColumnDef, cmd->def)->colname;

					/* IF NOT EXISTS */
					if (get_attnum(source->relid, name) != InvalidAttrNumber)
						break;
					source->new_columns = lappend(source->new_columns, pstrdup(name));
					if (default_is_local(source->relid, castNode(ColumnDef, cmd->def), query_string))
						source->empty_first = true;
					break;
				}
			case AT_AlterColumnType:
				{
					Node	   *raw = castNode(ColumnDef, cmd->def)->raw_default;

					if (raw != NULL && expression_is_local(source->relid, raw, EXPR_KIND_ALTER_COL_TRANSFORM,
														   query_string))
						source->empty_first = true;
					if (calls_temporary(raw, NULL) || converts_object_names(source->relid, cmd))
						source->empty_first = true;
					break;
				}
			case AT_SetLogged:
				source->send = get_rel_persistence(source->relid) == RELPERSISTENCE_UNLOGGED;
				break;
			default:
				break;
		}
	}
}

/* At the statement's place in the transaction, before it */
void
mtm_row_source_empty(const MtmRowSource *source)
{
	ListCell   *lc;

	if (!source->empty_first)
		return;
	foreach(lc, find_all_inheritors(source->relid, AccessExclusiveLock, NULL))
	{
		if (mtm_relation_is_replicated(lfirst_oid(lc)) &&
			get_rel_relkind(lfirst_oid(lc)) == RELKIND_RELATION)
		{
			mtm_record_row_check(lfirst_oid(lc), NIL);
			mtm_slots_hide_rows(true);
			mtm_record_empty(lfirst_oid(lc));
			mtm_slots_hide_rows(false);
		}
	}
}

static bool
new_column_is_local(const MtmRowSource *source)
{
	Relation	rel = table_open(source->relid, NoLock);
	ListCell   *lc;
	bool		result = false;

	foreach(lc, source->new_columns)
	{
		AttrNumber	attnum = get_attnum(source->relid, lfirst(lc));

		if (attnum != InvalidAttrNumber &&
			is_local(build_column_default(rel, attnum), NULL))
			result = true;
	}
	table_close(rel, NoLock);
	return result;
}

/* Asynchronous cluster: whatever is remembered of its key, a deletion too, was of an earlier row */
static void
record_new_life(StringInfo change, const MtmRelation *rel, TupleTableSlot *row)
{
	MtmRowKey	key;

	mtm_writeset_count_row();
	mtm_row_key(rel, row, &key);
	mtm_encode_version(change, &key);
}

/* As inserts */
static void
send_inserts(Relation heap, MtmRelation *rel)
{
	const bool	merges = mtm_shared->eventual;
	Snapshot	snapshot = RegisterSnapshot(GetLatestSnapshot());
	TupleTableSlot *slot = table_slot_create(heap, NULL);
	TableScanDesc scan = table_beginscan(heap, snapshot, 0, NULL);
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "multimaster rows",
												  ALLOCSET_DEFAULT_SIZES);
	MemoryContext old;
	StringInfoData change;

	if (rel->runs_code)
		mtm_writeset_note_path(namespace_search_path);
	mtm_writeset_declare(rel);
	while (table_scan_getnextslot(scan, ForwardScanDirection, slot))
	{
		int			settings;

		CHECK_FOR_INTERRUPTS();
		old = MemoryContextSwitchTo(context);
		settings = rel->text_settings ? mtm_text_settings_begin() : 0;
		initStringInfo(&change);
		if (merges && rel->identity >= 0 && rel->cannot_merge == NULL)
			record_new_life(&change, rel, slot);
		else if (!merges)
			mtm_writeset_count_row();
		mtm_encode_insert(&change, rel, slot, NULL);
		mtm_writeset_append(&change);
		mtm_text_settings_end(settings);
		MemoryContextSwitchTo(old);
		MemoryContextReset(context);
	}
	MemoryContextDelete(context);
	table_endscan(scan);
	ExecDropSingleTupleTableSlot(slot);
	UnregisterSnapshot(snapshot);
}

static void
send_rows(Oid relid, bool is_empty)
{
	Relation	heap = table_open(relid, NoLock);
	MtmRelation *rel = mtm_relation(heap);

	mtm_result_note_sent(relid);
	if (rel->kind == MTM_RELATION_MATVIEW)
		send_inserts(heap, rel);
	else if (rel->kind == MTM_RELATION_CAPTURED)
	{
		if (!is_empty)
			mtm_record_empty(relid);
		send_inserts(heap, rel);
	}
	table_close(heap, NoLock);
}

void
mtm_send_rows(Oid relid)
{
	send_rows(relid, false);
}

void
mtm_row_source_after(MtmRowSource *source)
{
	List	   *relids;
	ListCell   *lc;

	if (!OidIsValid(source->relid))
		return;
	CommandCounterIncrement();
	if (!source->send && !source->empty_first && !new_column_is_local(source))
		return;
	relids = find_all_inheritors(source->relid, NoLock, NULL);
	foreach(lc, relids)
	{
		if (get_rel_relkind(lfirst_oid(lc)) != RELKIND_RELATION)
			continue;
		/* the rows of a table that was unlogged are expected to differ */
		if (!source->empty_first && !(source->send && lfirst_oid(lc) == source->relid))
			mtm_record_row_check(lfirst_oid(lc), source->new_columns);
		mtm_slots_hide_rows(true);
		send_rows(lfirst_oid(lc), source->empty_first);
		mtm_slots_hide_rows(false);
	}
}
