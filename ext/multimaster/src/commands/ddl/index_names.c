/*-------------------------------------------------------------------------
 *
 * index_names.c
 *		Makes ALTER COLUMN TYPE and SET EXPRESSION name the indexes of partitions alike on all nodes.
 *
 * PostgreSQL recreates partitioned indexes in the physical order of pg_depend, and generates new names
 * for the indexes of the partitions.  Which one becomes t_expr_idx and which t_expr_idx1 can therefore
 * differ between nodes.  We redistribute such names in the order of the names that the indexes had.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/partition.h"
#include "catalog/pg_inherits.h"
#include "commands/defrem.h"
#include "commands/tablecmds.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

#include "base/compat/index.h"
#include "ddl_private.h"

typedef struct ChildIndex
{
	Oid			oid;
	char	   *name;
	char	   *root_name;		/* identifies it, because this name is preserved */
	char	   *first_choice;
} ChildIndex;

/* Sorts t_idx9 before t_idx10 */
static int
compare_names(const ListCell *a, const ListCell *b)
{
	const char *x = ((const ChildIndex *) lfirst(a))->name;
	const char *y = ((const ChildIndex *) lfirst(b))->name;

	return strlen(x) != strlen(y) ? (int) strlen(x) - (int) strlen(y) : strcmp(x, y);
}

/* The name that PostgreSQL tries first.  If that is taken, it adds a number, and truncates more of the rest. */
static char *
first_choice(Relation table, Oid index)
{
	const char *separator = strrchr(get_rel_name(index), '_');
	const char *label = separator != NULL ? separator + 1 : "";
	const char *column;
	StringInfoData columns;

	initStringInfo(&columns);
	for (AttrNumber attnum = 1; (column = get_attname(index, attnum, true)) != NULL; attnum++)
		appendStringInfo(&columns, "%s%s", attnum > 1 ? "_" : "", column);
	/* generated labels have up to four letters */
	return makeObjectName(RelationGetRelationName(table), columns.data, pnstrdup(label, Min(strcspn(label, "0123456789"), 4)));
}

/* Sorted by name.  An event trigger may have dropped the table. */
static List *
child_indexes(Oid table)
{
	Relation	rel = try_table_open(table, AccessExclusiveLock);
	List	   *indexes = NIL;
	ListCell   *lc;

	if (rel == NULL)
		return NIL;
	foreach(lc, RelationGetIndexList(rel))
	{
		List	   *ancestors = get_partition_ancestors(lfirst_oid(lc));
		ChildIndex *index;

		if (ancestors == NIL)
			continue;
		index = palloc(sizeof(ChildIndex));
		*index = (ChildIndex) {lfirst_oid(lc), get_rel_name(lfirst_oid(lc)), get_rel_name(llast_oid(ancestors))};
		index->first_choice = first_choice(rel, index->oid);
		indexes = lappend(indexes, index);
	}
	table_close(rel, NoLock);
	list_sort(indexes, compare_names);
	return indexes;
}

static void
rename_index(ChildIndex *index, char *name)
{
	RenameRelationInternal(index->oid, name, true, true);
	CommandCounterIncrement();
	index->name = name;
}

/* The recreated indexes of the table, in the order of their former names */
static List *
recreated_indexes(Oid table, List *before)
{
	List	   *after = child_indexes(table);
	List	   *recreated = NIL;
	ListCell   *b;
	ListCell   *a;

	foreach(b, before)
	{
		const ChildIndex *old = lfirst(b);

		foreach(a, after)
		{
			ChildIndex *index = lfirst(a);

			if (index->oid != old->oid && strcmp(index->root_name, old->root_name) == 0)
				recreated = list_append_unique_ptr(recreated, index);
		}
	}
	return recreated;
}

static void
sort_names(List *indexes)
{
	ListCell   *a;
	ListCell   *b;

	foreach(a, indexes)
	{
		int			next = foreach_current_index(a) + 1;

		for_each_from(b, indexes, next)
		{
			ChildIndex *first = lfirst(a);
			ChildIndex *second = lfirst(b);
			char	   *first_name = first->name;
			char	   *second_name = second->name;

			if (compare_names(a, b) < 0 || strcmp(first->first_choice, second->first_choice) != 0)
				continue;
			rename_index(first, psprintf("pg_temp_%u", first->oid));
			rename_index(second, first_name);
			rename_index(first, second_name);
		}
	}
}

/* Checks privileges and locks the tables as the statement itself will */
static List *
retyped_partitions(AlterTableStmt *stmt)
{
	bool		retypes = false;
	ListCell   *lc;
	Oid			table;

	foreach(lc, stmt->cmds)
		retypes |= mtm_recreates_dependents(lfirst_node(AlterTableCmd, lc));
	if (!retypes || XactReadOnly || get_rel_relkind(RangeVarGetRelid(stmt->relation, NoLock, true)) != RELKIND_PARTITIONED_TABLE)
		return NIL;
	table = AlterTableLookupRelation(stmt, AccessExclusiveLock);
	return OidIsValid(table) ? find_all_inheritors(table, AccessExclusiveLock, NULL) : NIL;
}

void
mtm_index_names_utility(MtmUtility *call)
{
	Node	   *stmt = call->pstmt->utilityStmt;
	List	   *tables = NIL;
	List	   *before = NIL;
	ListCell   *table;
	ListCell   *indexes;

	if (IsA(stmt, AlterTableStmt) && (mtm_am_applier || mtm_capture_active()))
		tables = retyped_partitions((AlterTableStmt *) stmt);
	foreach(table, tables)
		before = lappend(before, child_indexes(lfirst_oid(table)));
	mtm_utility_next(call);
	forboth(table, tables, indexes, before)
		sort_names(recreated_indexes(lfirst_oid(table), lfirst(indexes)));
}
