/*-------------------------------------------------------------------------
 *
 * spares_code.c
 *		Recognizes DDL that cannot change the behavior of existing functions.
 *
 * Rows that run user-defined code conflict with DDL that they have not seen (capture/writeset/definitions.c).
 * Applications run some DDL routinely, such as adding a partition, so the statements listed here are
 * exempt.  All others cause the conflict, including any that an event trigger runs.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/table.h"
#include "catalog/pg_class.h"
#include "catalog/pg_type.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"

#include "ddl_private.h"

bool
mtm_statement_spares_code(Node *stmt)
{
	switch (nodeTag(stmt))
	{
		case T_ClusterStmt:
		case T_CommentStmt:
		case T_CreateSeqStmt:
		case T_CreateStatsStmt:
		case T_CreateStmt:
		case T_CreateTableAsStmt:
		case T_IndexStmt:
			return true;
		case T_RefreshMatViewStmt:
			/* This only changes rows, unless it leaves the view unreadable. */
			return !((RefreshMatViewStmt *) stmt)->skipData;
		default:
			return false;
	}
}

static bool
has_duplicates(Oid catalog_id, Oid index_id, AttrNumber column, const char *name)
{
	Relation	catalog = table_open(catalog_id, AccessShareLock);
	ScanKeyData key;
	SysScanDesc scan;
	int			count = 0;

	ScanKeyInit(&key, column, BTEqualStrategyNumber, F_NAMEEQ, CStringGetDatum(name));
	scan = systable_beginscan(catalog, index_id, true, NULL, 1, &key);
	while (count < 2 && HeapTupleIsValid(systable_getnext(scan)))
		count++;
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	return count > 1;
}

/* A new relation or its row type can hide an object of the same name further down some search_path. */
bool
mtm_relations_hide_names(List *relids)
{
	ListCell   *lc;

	foreach(lc, relids)
	{
		/* The transient table of a rewrite is already gone. */
		const char *name = get_rel_name(lfirst_oid(lc));

		if (name != NULL &&
			(has_duplicates(RelationRelationId, ClassNameNspIndexId, Anum_pg_class_relname, name) ||
			 has_duplicates(TypeRelationId, TypeNameNspIndexId, Anum_pg_type_typname, name)))
			return true;
	}
	return false;
}
