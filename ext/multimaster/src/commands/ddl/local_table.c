/*-------------------------------------------------------------------------
 *
 * local_table.c
 *		mtm.make_table_local(): from now on each node has its own rows of the
 *		table.  mtm.make_table_replicated(): the rows of the node where it is
 *		called replace those of the others, and are replicated from then on.
 *
 * The list is the table mtm.local_tables, which is not replicated itself: the
 * calls are, as statements.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/relation.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/indexing.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_inherits.h"
#include "commands/extension.h"
#include "commands/trigger.h"
#include "executor/spi.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

#include "capture/writeset/capture.h"
#include "base/compat/ownership.h"
#include "base/user_code/shield.h"
#include "commands/slots/slots.h"
#include "ddl_private.h"

PG_FUNCTION_INFO_V1(mtm_list_local_table);
PG_FUNCTION_INFO_V1(mtm_make_table_local);
PG_FUNCTION_INFO_V1(mtm_make_table_replicated);

static void
add_to_list(Relation table)
{
	Oid			nsp = get_namespace_oid("mtm", false);
	Relation	list = table_open(get_relname_relid("local_tables", nsp), RowExclusiveLock);
	TupleDesc	desc = RelationGetDescr(list);
	Datum	   *values = palloc0(sizeof(Datum) * desc->natts);
	bool	   *isnull = palloc0(sizeof(bool) * desc->natts);
	NameData	schema;
	NameData	name;
	HeapTuple	tuple;

	memset(isnull, true, sizeof(bool) * desc->natts);
	namestrcpy(&schema, get_namespace_name(RelationGetNamespace(table)));
	namestrcpy(&name, RelationGetRelationName(table));
	values[get_attnum(RelationGetRelid(list), "rel_schema") - 1] = NameGetDatum(&schema);
	isnull[get_attnum(RelationGetRelid(list), "rel_schema") - 1] = false;
	values[get_attnum(RelationGetRelid(list), "rel_name") - 1] = NameGetDatum(&name);
	isnull[get_attnum(RelationGetRelid(list), "rel_name") - 1] = false;
	tuple = heap_form_tuple(desc, values, isnull);
	CatalogTupleInsert(list, tuple);
	table_close(list, RowExclusiveLock);
	CacheInvalidateRelcache(table);
}

static bool
remove_name(const char *nspname, const char *relname)
{
	Oid			list_oid = get_relname_relid("local_tables", get_namespace_oid("mtm", false));
	Relation	list = table_open(list_oid, RowExclusiveLock);
	ScanKeyData key[2];
	SysScanDesc scan;
	HeapTuple	tuple;
	bool		found = false;

	ScanKeyInit(&key[0], get_attnum(list_oid, "rel_schema"), BTEqualStrategyNumber, F_NAMEEQ,
				CStringGetDatum(nspname));
	ScanKeyInit(&key[1], get_attnum(list_oid, "rel_name"), BTEqualStrategyNumber, F_NAMEEQ,
				CStringGetDatum(relname));
	scan = systable_beginscan(list, InvalidOid, false, NULL, 2, key);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		CatalogTupleDelete(list, &tuple->t_self);
		found = true;
	}
	systable_endscan(scan);
	table_close(list, RowExclusiveLock);
	return found;
}

static bool
remove_from_list(Relation table)
{
	bool		found = remove_name(get_namespace_name(RelationGetNamespace(table)),
									RelationGetRelationName(table));

	CacheInvalidateRelcache(table);
	return found;
}

/* ---- the list follows its tables ---- */

typedef struct Listed
{
	Oid			relid;
	char	   *nspname;
	char	   *relname;
} Listed;

/* false: it is not there, or has another name */
static bool
has_names(const Listed *table)
{
	char	   *relname = get_rel_name(table->relid);
	char	   *nspname = get_namespace_name(get_rel_namespace(table->relid));

	return relname != NULL && nspname != NULL &&
		strcmp(relname, table->relname) == 0 && strcmp(nspname, table->nspname) == 0;
}

List *
mtm_local_list_before(Node *stmt)
{
	Oid			nsp;
	Oid			list_oid;
	Relation	list;
	SysScanDesc scan;
	HeapTuple	tuple;
	List	   *tables = NIL;

	if (!IsA(stmt, RenameStmt) && !IsA(stmt, AlterObjectSchemaStmt) &&
		!IsA(stmt, DropStmt) && !IsA(stmt, DropOwnedStmt))
		return NIL;
	nsp = get_namespace_oid("mtm", true);
	list_oid = OidIsValid(nsp) ? get_relname_relid("local_tables", nsp) : InvalidOid;
	if (!OidIsValid(list_oid))
		return NIL;

	list = table_open(list_oid, AccessShareLock);
	scan = systable_beginscan(list, InvalidOid, false, NULL, 0, NULL);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		TupleDesc	desc = RelationGetDescr(list);
		Listed	   *table = palloc(sizeof(*table));
		bool		isnull;

		table->nspname = pstrdup(NameStr(*DatumGetName(heap_getattr(tuple, get_attnum(list_oid, "rel_schema"),
																	desc, &isnull))));
		table->relname = pstrdup(NameStr(*DatumGetName(heap_getattr(tuple, get_attnum(list_oid, "rel_name"),
																	desc, &isnull))));
		table->relid = get_relname_relid(table->relname, get_namespace_oid(table->nspname, true));
		if (OidIsValid(table->relid))
			tables = lappend(tables, table);
	}
	systable_endscan(scan);
	table_close(list, AccessShareLock);
	return tables;
}

/*
 * Else a table that is renamed would be replicated from then on, with other rows
 * on each node, and a new one of its former name would not be.  Every node does this
 * for its own list.
 */
void
mtm_local_list_after(List *tables)
{
	ListCell   *lc;

	if (tables == NIL)
		return;
	CommandCounterIncrement();
	if (!OidIsValid(get_namespace_oid("mtm", true)))
		return;
	/* names may have been exchanged: first take away, then put */
	foreach(lc, tables)
	{
		Listed	   *table = lfirst(lc);

		if (has_names(table))
			tables = foreach_delete_current(tables, lc);
		else
			(void) remove_name(table->nspname, table->relname);
	}
	CommandCounterIncrement();
	foreach(lc, tables)
	{
		/* ALTER SCHEMA ... RENAME has not locked the tables in the schema */
		Relation	rel = try_relation_open(((Listed *) lfirst(lc))->relid, AccessShareLock);

		if (rel == NULL)
			continue;
		add_to_list(rel);
		relation_close(rel, NoLock);
	}
	CommandCounterIncrement();
}

/*
 * Lock the table, its partitions and children, and send the call to the other
 * nodes.  Returns their OIDs.
 */
static List *
begin_change(Oid relid, const char *function)
{
	Relation	top;
	List	   *relids;
	char	   *name;

	/* like DDL, this is skipped when a trigger calls it in an applier */
	if (mtm_shielded != NULL && !creating_extension)
		return NIL;
	if (get_rel_name(relid) == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_TABLE),
				 errmsg("relation with OID %u does not exist", relid)));
	if (!mtm_owns_relation(relid, GetUserId()))
		aclcheck_error(ACLCHECK_NOT_OWNER, OBJECT_TABLE, get_rel_name(relid));

	/* any role can own a temporary table, which is refused below */
	if (mtm_capture_active() && get_rel_persistence(relid) == RELPERSISTENCE_PERMANENT)
		mtm_ddl_fence_tables(list_make1_oid(relid));
	/* keeps writers out, so each write is on one side of the change */
	top = relation_open(relid, ShareRowExclusiveLock);
	if ((top->rd_rel->relkind != RELKIND_RELATION &&
		 top->rd_rel->relkind != RELKIND_PARTITIONED_TABLE) ||
		top->rd_rel->relpersistence != RELPERSISTENCE_PERMANENT)
		ereport(ERROR,
				(errcode(ERRCODE_WRONG_OBJECT_TYPE),
				 errmsg("\"%s\" is not a permanent table", RelationGetRelationName(top))));
	name = quote_qualified_identifier(get_namespace_name(RelationGetNamespace(top)),
									  RelationGetRelationName(top));
	relids = find_all_inheritors(relid, ShareRowExclusiveLock, NULL);
	if (mtm_capture_active())
	{
		mtm_ddl_record(psprintf("SELECT mtm.%s(%s)", function, quote_literal_cstr(name)));
		mtm_touched_add_locked(MTM_SEEN_AT_PROPOSAL);
	}
	relation_close(top, NoLock);
	return relids;
}

/* make_table_local(relation regclass) returns bool: was it replicated? */
Datum
mtm_make_table_local(PG_FUNCTION_ARGS)
{
	List	   *relids = begin_change(PG_GETARG_OID(0), "make_table_local");
	ListCell   *lc;
	bool		changed = false;

	foreach(lc, relids)
	{
		Relation	table = table_open(lfirst_oid(lc), NoLock);

		if (table->rd_rel->relkind == RELKIND_RELATION &&
			mtm_relation(table)->kind == MTM_RELATION_CAPTURED)
		{
			add_to_list(table);
			changed = true;
		}
		table_close(table, NoLock);
	}
	CommandCounterIncrement();
	PG_RETURN_BOOL(changed);
}

/*
 * Trigger of the list: a dump that is restored inserts into it, on this node only.
 * What that means is to be done on every node.
 */
Datum
mtm_list_local_table(PG_FUNCTION_ARGS)
{
	TriggerData *trigger = (TriggerData *) fcinfo->context;
	TupleDesc	desc;
	char	   *nspname;
	char	   *relname;

	/* anybody may make it the trigger of a table */
	if (!CALLED_AS_TRIGGER(fcinfo) || !TRIGGER_FIRED_BY_INSERT(trigger->tg_event) ||
		!TRIGGER_FIRED_FOR_ROW(trigger->tg_event) ||
		RelationGetRelid(trigger->tg_relation) !=
		get_relname_relid("local_tables", get_namespace_oid("mtm", false)))
		ereport(ERROR,
				(errcode(ERRCODE_E_R_I_E_TRIGGER_PROTOCOL_VIOLATED),
				 errmsg("mtm.list_local_table() is the trigger of mtm.local_tables")));
	desc = RelationGetDescr(trigger->tg_relation);
	nspname = SPI_getvalue(trigger->tg_trigtuple, desc, SPI_fnumber(desc, "rel_schema"));
	relname = SPI_getvalue(trigger->tg_trigtuple, desc, SPI_fnumber(desc, "rel_name"));
	if (nspname == NULL || relname == NULL)
		return PointerGetDatum(trigger->tg_trigtuple);	/* for the constraint to refuse */
	(void) DirectFunctionCall1(mtm_make_table_local,
							   ObjectIdGetDatum(RangeVarGetRelid(makeRangeVar(nspname, relname, -1),
																 NoLock, false)));
	return PointerGetDatum(NULL);	/* it is there now */
}

/* make_table_replicated(relation regclass) returns bool: was it local? */
Datum
mtm_make_table_replicated(PG_FUNCTION_ARGS)
{
	List	   *relids;
	List	   *changed = NIL;
	ListCell   *lc;

	/* which rows stay of those that the nodes have, no version says */
	if (mtm_shared != NULL && mtm_shared->eventual)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("a local table cannot become a replicated one in an asynchronous cluster"),
				 errhint("Create another table, which is replicated, and insert the rows there.")));
	relids = begin_change(PG_GETARG_OID(0), "make_table_replicated");
	foreach(lc, relids)
	{
		Relation	table = table_open(lfirst_oid(lc), NoLock);

		if (table->rd_rel->relkind == RELKIND_RELATION && remove_from_list(table))
			changed = lappend_oid(changed, lfirst_oid(lc));
		table_close(table, NoLock);
	}
	/* the table is replicated for what comes now */
	CommandCounterIncrement();
	if (mtm_capture_active())
	{
		mtm_slots_hide_rows(true);
		foreach(lc, changed)
			mtm_send_rows(lfirst_oid(lc));
		mtm_slots_hide_rows(false);
	}
	PG_RETURN_BOOL(changed != NIL);
}
