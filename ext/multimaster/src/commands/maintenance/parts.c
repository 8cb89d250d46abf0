/*-------------------------------------------------------------------------
 *
 * parts.c
 *		What VACUUM FULL, CLUSTER and REINDEX are made of, table by table.
 *
 * PostgreSQL's own code does each part, and all that may not be done or does not
 * exist is left to it as a whole: it says why.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/catalog.h"
#include "catalog/index.h"
#include "catalog/namespace.h"
#include "catalog/partition.h"
#include "catalog/pg_class.h"
#include "catalog/pg_index.h"
#include "catalog/pg_inherits.h"
#include "commands/cluster.h"
#include "commands/dbcommands.h"
#include "commands/defrem.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/syscache.h"

#include "capture/writeset/capture.h"
#include "base/compat/ownership.h"
#include "base/util/util.h"
#include "concurrent_private.h"

static bool
has_option(List *options, const char *name)
{
	ListCell   *lc;
	bool		on = false;

	foreach(lc, options)
	{
		DefElem    *option = lfirst_node(DefElem, lc);

		if (strcmp(option->defname, name) == 0)
			on = defGetBoolean(option);
	}
	return on;
}

bool
mtm_reindex_is_concurrent(const ReindexStmt *stmt)
{
	return has_option(stmt->params, "concurrently");
}

bool
mtm_is_maintenance(Node *stmt)
{
	switch (nodeTag(stmt))
	{
		case T_VacuumStmt:
			return ((VacuumStmt *) stmt)->is_vacuumcmd &&
				has_option(((VacuumStmt *) stmt)->options, "full");
		case T_ClusterStmt:
			return true;
		case T_ReindexStmt:
			return !mtm_build_makes_valid((ReindexStmt *) stmt) &&
				!mtm_build_is_index_statement(stmt);
		default:
			return false;
	}
}

const char *
mtm_parts_name(Node *stmt)
{
	return IsA(stmt, VacuumStmt) ? "VACUUM FULL" : IsA(stmt, ClusterStmt) ? "CLUSTER" : "REINDEX";
}

static RangeVar *
range_var(Oid relid)
{
	return makeRangeVar(get_namespace_name(get_rel_namespace(relid)), get_rel_name(relid), -1);
}

static bool
may_maintain(const RangeVar *name)
{
	const Oid	relid = RangeVarGetRelid(name, NoLock, true);

	return OidIsValid(relid) && mtm_may_maintain(relid, GetUserId());
}

/* Waits for DDL that may give the name to another table.  mtm_parts() releases the lock. */
static Oid
look_up(const RangeVar *name)
{
	return may_maintain(name) ? RangeVarGetRelid(name, AccessShareLock, true) : InvalidOid;
}

/* The applier has nothing to do with it */
static bool
needs_no_lock(Oid relid)
{
	char		kind = get_rel_relkind(relid);

	return get_rel_persistence(relid) != RELPERSISTENCE_PERMANENT || IsSharedRelation(relid) ||
		(kind != RELKIND_RELATION && kind != RELKIND_MATVIEW && kind != RELKIND_TOASTVALUE);
}

static MtmPart *
new_part(Oid table, LOCKMODE mode, Node *stmt)
{
	MtmPart    *part = palloc0(sizeof(*part));

	part->table = needs_no_lock(table) ? InvalidOid : table;
	part->mode = mode;
	part->stmt = stmt;
	return part;
}

/* ---- VACUUM FULL ---- */

static bool
may_vacuum(Oid relid)
{
	/* not of those that it only skips with a WARNING: they are not ours to lock */
	return mtm_may_maintain(relid, GetUserId()) ||
		(mtm_owns_database(MyDatabaseId, GetUserId()) && !IsSharedRelation(relid));
}

/* name: NULL if it was not named, and nobody is told when it is gone or locked */
static MtmPart *
vacuum_part(const VacuumStmt *stmt, RangeVar *name, Oid relid, List *columns)
{
	VacuumStmt *one = makeNode(VacuumStmt);
	MtmPart    *part;

	/* with its OID it is taken as it is, without its partitions */
	one->options = stmt->options;
	one->is_vacuumcmd = true;
	one->rels = list_make1(makeVacuumRelation(name, relid, columns));
	part = new_part(relid, AccessExclusiveLock, (Node *) one);
	part->skip_locked = has_option(stmt->options, "skip_locked");
	if (!may_vacuum(relid))
		part->table = InvalidOid;
	return part;
}

/* Tables, materialized views and partitioned tables of the database */
static List *
all_relations(bool partitioned)
{
	Relation	class = table_open(RelationRelationId, AccessShareLock);
	SysScanDesc scan = systable_beginscan(class, InvalidOid, false, NULL, 0, NULL);
	HeapTuple	tuple;
	List	   *relids = NIL;

	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		Form_pg_class form = (Form_pg_class) GETSTRUCT(tuple);

		if (form->relpersistence == RELPERSISTENCE_TEMP && !isTempNamespace(form->relnamespace))
			continue;
		if (form->relkind == RELKIND_RELATION || form->relkind == RELKIND_MATVIEW ||
			(partitioned && form->relkind == RELKIND_PARTITIONED_TABLE))
			relids = lappend_oid(relids, form->oid);
	}
	systable_endscan(scan);
	table_close(class, AccessShareLock);
	return relids;
}

static List *
vacuum_parts(const VacuumStmt *stmt)
{
	List	   *parts = NIL;
	ListCell   *lc;
	ListCell   *lc2;

	if (stmt->rels == NIL)
	{
		foreach(lc, all_relations(true))
			parts = lappend(parts, vacuum_part(stmt, NULL, lfirst_oid(lc), NIL));
	}
	foreach(lc, stmt->rels)
	{
		VacuumRelation *rel = lfirst_node(VacuumRelation, lc);
		Oid			relid = RangeVarGetRelid(rel->relation, NoLock, true);

		if (!OidIsValid(relid))
			return NIL;
		/* PostgreSQL 18 has ONLY, and otherwise includes inheritance children */
		if (!rel->relation->inh || (get_rel_relkind(relid) != RELKIND_PARTITIONED_TABLE && PG_VERSION_NUM < 180000))
			parts = lappend(parts, vacuum_part(stmt, rel->relation, relid, rel->va_cols));
		else
		{
			foreach(lc2, find_all_inheritors(relid, NoLock, NULL))
			{
				Oid			part = lfirst_oid(lc2);

				parts = lappend(parts, vacuum_part(stmt, part == relid ? rel->relation : NULL, part,
												   rel->va_cols));
			}
		}
	}
	return parts;
}

/* ---- CLUSTER ---- */

static MtmPart *
cluster_part(const ClusterStmt *stmt, Oid relid, Oid index)
{
	ClusterStmt *one = makeNode(ClusterStmt);
	MtmPart    *part;

	/* by the index that is marked, at that time */
	one->relation = range_var(relid);
	one->params = stmt->params;
	part = new_part(relid, AccessExclusiveLock, (Node *) one);
	part->index = index;
	return part;
}

static List *
cluster_all_parts(const ClusterStmt *stmt)
{
	Relation	rel = table_open(IndexRelationId, AccessShareLock);
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;
	List	   *parts = NIL;

	ScanKeyInit(&key, Anum_pg_index_indisclustered, BTEqualStrategyNumber, F_BOOLEQ,
				BoolGetDatum(true));
	scan = systable_beginscan(rel, InvalidOid, false, NULL, 1, &key);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		Form_pg_index form = (Form_pg_index) GETSTRUCT(tuple);
		Oid			nsp = get_rel_namespace(form->indrelid);

		if (mtm_may_maintain(form->indrelid, GetUserId()) && !isOtherTempNamespace(nsp))
		{
			MtmPart    *part = cluster_part(stmt, form->indrelid, form->indexrelid);

			part->optional = true;
			parts = lappend(parts, part);
		}
	}
	systable_endscan(scan);
	table_close(rel, AccessShareLock);
	return parts;
}

/* One part for each leaf partition that the user may maintain */
static List *
cluster_partition_parts(const ClusterStmt *stmt, Oid parent_index)
{
	List	   *parts = NIL;
	ListCell   *lc;

	foreach(lc, find_all_inheritors(parent_index, NoLock, NULL))
	{
		Oid			relid;

		if (get_rel_relkind(lfirst_oid(lc)) != RELKIND_INDEX)
			continue;
		relid = IndexGetRelation(lfirst_oid(lc), false);
		if (mtm_may_maintain(relid, GetUserId()))
			parts = lappend(parts, cluster_part(stmt, relid, lfirst_oid(lc)));
	}
	return parts;
}

Oid
mtm_marked_index(Oid relid)
{
	Relation	rel = table_open(relid, AccessShareLock);
	Oid			index = InvalidOid;
	ListCell   *lc;

	foreach(lc, RelationGetIndexList(rel))
	{
		if (get_index_isclustered(lfirst_oid(lc)))
			index = lfirst_oid(lc);
	}
	table_close(rel, AccessShareLock);
	return index;
}

static List *
cluster_parts(const ClusterStmt *stmt)
{
	Oid			relid;
	Oid			index;
	Relation	rel;

	if (stmt->relation == NULL)
		return cluster_all_parts(stmt);
	relid = look_up(stmt->relation);
	if (!OidIsValid(relid) || !mtm_may_maintain(relid, GetUserId()) ||
		isOtherTempNamespace(get_rel_namespace(relid)) ||
		(get_rel_relkind(relid) != RELKIND_RELATION &&
		 get_rel_relkind(relid) != RELKIND_MATVIEW &&
		 get_rel_relkind(relid) != RELKIND_PARTITIONED_TABLE))
		return NIL;
	index = stmt->indexname != NULL ?
		get_relname_relid(stmt->indexname, get_rel_namespace(relid)) : mtm_marked_index(relid);
	if (!OidIsValid(index))
		return NIL;
	rel = table_open(relid, AccessShareLock);
	check_index_is_clusterable(rel, index, AccessShareLock);
	table_close(rel, AccessShareLock);
	if (get_rel_relkind(relid) == RELKIND_PARTITIONED_TABLE)
		return cluster_partition_parts(stmt, index);
	return list_make1(cluster_part(stmt, relid, index));
}

/* ---- REINDEX ---- */

static MtmPart *
reindex_part(const ReindexStmt *stmt, ReindexObjectType kind, Oid relid)
{
	ReindexStmt *one = makeNode(ReindexStmt);
	Oid			table = kind == REINDEX_OBJECT_INDEX ? IndexGetRelation(relid, false) : relid;

	one->kind = kind;
	one->relation = range_var(relid);
	one->params = stmt->params;
	return new_part(table, ShareLock, (Node *) one);
}

static List *
reindex_one(const ReindexStmt *stmt)
{
	Oid			relid = look_up(stmt->relation);
	bool		index = stmt->kind == REINDEX_OBJECT_INDEX;
	List	   *parts = NIL;
	ListCell   *lc;
	char		kind;

	if (!OidIsValid(relid) || !mtm_may_maintain(relid, GetUserId()))
		return NIL;
	kind = get_rel_relkind(relid);
	if (index ? kind == RELKIND_INDEX :
		(kind == RELKIND_RELATION || kind == RELKIND_MATVIEW || kind == RELKIND_TOASTVALUE))
		return list_make1(reindex_part(stmt, stmt->kind, relid));
	if (kind != (index ? RELKIND_PARTITIONED_INDEX : RELKIND_PARTITIONED_TABLE))
		return NIL;
	foreach(lc, find_all_inheritors(relid, NoLock, NULL))
	{
		if (!RELKIND_HAS_STORAGE(get_rel_relkind(lfirst_oid(lc))))
			continue;
		/* PostgreSQL asks for the right to the parent only */
		if (!mtm_may_maintain(lfirst_oid(lc), GetUserId()))
			return NIL;
		parts = lappend(parts, reindex_part(stmt, stmt->kind, lfirst_oid(lc)));
	}
	return parts;
}

static bool
has_indexes(Oid relid)
{
	HeapTuple	tuple = SearchSysCache1(RELOID, ObjectIdGetDatum(relid));
	Form_pg_class form;
	bool		result;

	if (!HeapTupleIsValid(tuple))
		return false;
	form = (Form_pg_class) GETSTRUCT(tuple);
	result = form->relhasindex || OidIsValid(form->reltoastrelid);
	ReleaseSysCache(tuple);
	return result;
}

/* Sets *nsp if the statement names a schema */
static bool
may_reindex_many(const ReindexStmt *stmt, Oid *nsp)
{
	if (stmt->kind == REINDEX_OBJECT_SCHEMA)
	{
		*nsp = get_namespace_oid(stmt->name, true);
		return OidIsValid(*nsp) && (mtm_owns_schema(*nsp, GetUserId()) || mtm_may_maintain_all(GetUserId()));
	}
	return (stmt->name == NULL || get_database_oid(stmt->name, true) == MyDatabaseId) &&
		(mtm_owns_database(MyDatabaseId, GetUserId()) || mtm_may_maintain_all(GetUserId()));
}

static List *
reindex_many(const ReindexStmt *stmt)
{
	List	   *parts = NIL;
	ListCell   *lc;
	Oid			nsp = InvalidOid;
	bool		moves = false;

	foreach(lc, stmt->params)
		moves |= strcmp(lfirst_node(DefElem, lc)->defname, "tablespace") == 0;
	if (!may_reindex_many(stmt, &nsp))
		return NIL;
	foreach(lc, all_relations(false))
	{
		Oid			relid = lfirst_oid(lc);
		MtmPart    *part;

		if ((OidIsValid(nsp) && get_rel_namespace(relid) != nsp) || !has_indexes(relid) ||
			(stmt->kind == REINDEX_OBJECT_SYSTEM && !IsCatalogRelationOid(relid)) ||
			(stmt->kind == REINDEX_OBJECT_DATABASE && PG_VERSION_NUM >= 160000 && IsCatalogRelationOid(relid)))
			continue;
		/* which tables may be moved is left to PostgreSQL */
		if (moves && (relid < FirstNormalObjectId || !mtm_may_maintain(relid, GetUserId())))
			return NIL;
		if (IsSharedRelation(relid) && !mtm_may_maintain(relid, GetUserId()))
			continue;
		part = reindex_part(stmt, REINDEX_OBJECT_TABLE, relid);
		if (!superuser() && !moves)
			part->authorized = relid;
		part->optional = true;
		if (has_option(stmt->params, "verbose"))
			part->verbose_name = psprintf("%s.%s", get_namespace_name(get_rel_namespace(relid)),
										  get_rel_name(relid));
		/* as there */
		parts = relid == RelationRelationId ? lcons(part, parts) : lappend(parts, part);
	}
	return parts;
}

static List *
reindex_parts(const ReindexStmt *stmt)
{
	if (mtm_reindex_is_concurrent(stmt))
		return NIL;				/* keeps nobody out */
	return stmt->relation != NULL ? reindex_one(stmt) : reindex_many(stmt);
}

List *
mtm_parts(Node *stmt)
{
	List	   *parts;

	/* VACUUM skips a table that has gone by the time it has the lock */
	if (IsA(stmt, VacuumStmt))
		return vacuum_parts((VacuumStmt *) stmt);
	mtm_lock_scope_begin();
	parts = IsA(stmt, ClusterStmt) ? cluster_parts((ClusterStmt *) stmt) : reindex_parts((ReindexStmt *) stmt);
	mtm_lock_scope_end();
	return parts;
}

bool
mtm_parts_are_permitted(Node *stmt, List *parts)
{
	const ReindexStmt *reindex = (ReindexStmt *) stmt;
	Oid			nsp;
	ListCell   *lc;

	if (IsA(stmt, ReindexStmt))
		return reindex->relation != NULL ? may_maintain(reindex->relation) : may_reindex_many(reindex, &nsp);
	foreach(lc, parts)
	{
		const Node *one = ((MtmPart *) lfirst(lc))->stmt;

		if (!IsA(one, VacuumStmt) || may_vacuum(linitial_node(VacuumRelation, ((const VacuumStmt *) one)->rels)->oid))
			return true;
	}
	return false;
}

/* ---- the text for the other nodes ---- */

bool
mtm_parts_is_shared(Oid relid)
{
	Oid			table = get_rel_relkind(relid) == RELKIND_INDEX ? IndexGetRelation(relid, true) : relid;
	Oid			nsp = get_rel_namespace(relid);
	char	   *name = get_namespace_name(nsp);

	if (!OidIsValid(table) || get_rel_persistence(relid) != RELPERSISTENCE_PERMANENT ||
		name == NULL || IsToastNamespace(nsp) || strcmp(name, MTM_EXTENSION_SCHEMA) == 0 ||
		mtm_build_is_leftover(relid))
		return false;
	/* no lock: SKIP_LOCKED waits for nobody */
	return !mtm_relation_is_listed_local(name, get_rel_name(table));
}

List *
mtm_parts_analyzed(const VacuumStmt *stmt)
{
	List	   *tables = NIL;
	ListCell   *lc;

	foreach(lc, !stmt->is_vacuumcmd || has_option(stmt->options, "analyze") ? vacuum_parts(stmt) : NIL)
	{
		VacuumRelation *table = linitial(castNode(VacuumStmt, ((MtmPart *) lfirst(lc))->stmt)->rels);
		const char	kind = get_rel_relkind(table->oid);

		if ((RELKIND_HAS_TABLE_AM(kind) || kind == RELKIND_PARTITIONED_TABLE || kind == RELKIND_FOREIGN_TABLE) &&
			may_vacuum(table->oid) && mtm_parts_is_shared(table->oid))
			tables = lappend(tables, table);
	}
	return tables;
}

static void
append_options(StringInfo text, List *options)
{
	ListCell   *lc;

	if (options == NIL)
		return;
	appendStringInfoString(text, " (");
	foreach(lc, options)
	{
		DefElem    *option = lfirst_node(DefElem, lc);

		appendStringInfo(text, "%s%s", foreach_current_index(lc) > 0 ? ", " : "",
						 quote_identifier(option->defname));
		if (option->arg == NULL)
			continue;
		appendStringInfo(text, " %s", IsA(option->arg, String) ?
						 quote_literal_cstr(defGetString(option)) : defGetString(option));
	}
	appendStringInfoChar(text, ')');
}

static char *
qualified_name(Oid relid)
{
	return quote_qualified_identifier(get_namespace_name(get_rel_namespace(relid)),
									  get_rel_name(relid));
}

static char *
vacuum_text(const VacuumStmt *stmt)
{
	StringInfoData text;
	ListCell   *lc;
	ListCell   *lc2;
	int			n = 0;

	initStringInfo(&text);
	appendStringInfoString(&text, "VACUUM");
	append_options(&text, stmt->options);
	foreach(lc, stmt->rels)
	{
		VacuumRelation *rel = lfirst_node(VacuumRelation, lc);
		Oid			relid = RangeVarGetRelid(rel->relation, NoLock, true);

		if (!OidIsValid(relid) || !mtm_parts_is_shared(relid))
			continue;
		appendStringInfo(&text, "%s %s", n++ > 0 ? "," : "", qualified_name(relid));
		foreach(lc2, rel->va_cols)
			appendStringInfo(&text, "%s%s", foreach_current_index(lc2) > 0 ? ", " : " (",
							 quote_identifier(strVal(lfirst(lc2))));
		if (rel->va_cols != NIL)
			appendStringInfoChar(&text, ')');
	}
	return stmt->rels == NIL || n > 0 ? text.data : NULL;
}

static char *
cluster_text(const ClusterStmt *stmt)
{
	StringInfoData text;
	Oid			relid;

	initStringInfo(&text);
	appendStringInfoString(&text, "CLUSTER");
	append_options(&text, stmt->params);
	if (stmt->relation == NULL)
		return text.data;
	relid = RangeVarGetRelid(stmt->relation, NoLock, true);
	if (!OidIsValid(relid) || !mtm_parts_is_shared(relid))
		return NULL;
	appendStringInfo(&text, " %s", qualified_name(relid));
	/* the partitions' marks are there already; which of them is said by this */
	if (get_rel_relkind(relid) == RELKIND_PARTITIONED_TABLE && stmt->indexname != NULL)
		appendStringInfo(&text, " USING %s", quote_identifier(stmt->indexname));
	return text.data;
}

static char *
reindex_text(const ReindexStmt *stmt)
{
	StringInfoData text;
	const char *kind = "DATABASE";
	char	   *name = NULL;

	switch (stmt->kind)
	{
		case REINDEX_OBJECT_INDEX:
			kind = "INDEX";
			break;
		case REINDEX_OBJECT_TABLE:
			kind = "TABLE";
			break;
		case REINDEX_OBJECT_SCHEMA:
			if (isAnyTempNamespace(get_namespace_oid(stmt->name, true)))
				return NULL;
			kind = "SCHEMA";
			name = (char *) quote_identifier(stmt->name);
			break;
		case REINDEX_OBJECT_SYSTEM:
			kind = "SYSTEM";
			break;
		case REINDEX_OBJECT_DATABASE:
			break;
	}
	if (stmt->relation != NULL)
	{
		Oid			relid = RangeVarGetRelid(stmt->relation, NoLock, true);

		if (!OidIsValid(relid) || !mtm_parts_is_shared(relid))
			return NULL;
		name = qualified_name(relid);
	}
	initStringInfo(&text);
	appendStringInfoString(&text, "REINDEX");
	append_options(&text, stmt->params);
	/* the database is told by the node's own name of it (worker.c) */
	appendStringInfo(&text, " %s %s", kind, name != NULL ? name : "this_database");
	return text.data;
}

char *
mtm_parts_text(Node *stmt)
{
	switch (nodeTag(stmt))
	{
		case T_VacuumStmt:
			return vacuum_text((VacuumStmt *) stmt);
		case T_ClusterStmt:
			return cluster_text((ClusterStmt *) stmt);
		default:
			return reindex_text((ReindexStmt *) stmt);
	}
}
