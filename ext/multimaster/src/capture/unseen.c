/*-------------------------------------------------------------------------
 *
 * unseen.c
 *		Writes that the capture does not see are refused.
 *
 * C code may write rows with heap's own functions (simple_heap_insert() ...) and past
 * the table access method; so do functions that change system catalogs without a
 * statement for it.  Neither can be sent to the other nodes.  But the server counts,
 * for its statistics, the rows that each subtransaction writes in each table.  Here is
 * counted what went through our callbacks, or belongs to a utility statement; what the
 * server has beyond that, nobody has seen.
 *
 * U1. A count belongs to a relation and a nesting level.  It is merged into the outer
 *	   level's, or dropped, when the server does that with its own; no memory is needed
 *	   for it.
 * U2. What a utility statement writes is its own affair (../ddl/), but for those that
 *	   run queries: there each write is looked at by itself.
 * U3. Unseen writes end the transaction before it is proposed, at the latest; a
 *	   superuser who repairs this node alone says so with allow_system_table_mods.
 *
 * With track_counts off there is nothing to compare with.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "access/xact.h"
#include "catalog/catalog.h"
#include "catalog/pg_class.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_description.h"
#include "catalog/pg_largeobject.h"
#include "catalog/pg_largeobject_metadata.h"
#include "catalog/pg_replication_origin.h"
#include "catalog/pg_seclabel.h"
#include "catalog/pg_shdepend.h"
#include "catalog/pg_statistic.h"
#include "catalog/pg_statistic_ext_data.h"
#include "catalog/pg_subscription_rel.h"
#include "commands/extension.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"

#include "../compat/row_counts.h"
#include "capture.h"

typedef struct SeenRows
{
	Oid			relid;
	int			level;
	uint64		rows;
	bool		truncated;		/* in this level: what the outer ones had does not count */
	struct SeenRows *outer;		/* of the same relation */
	struct SeenRows *next;		/* of the same or an outer level */
} SeenRows;

/* The innermost SeenRows of a relation; it stays when there is none any more */
typedef struct SeenRelation
{
	Oid			relid;			/* InvalidOid: free */
	SeenRows   *rows;
} SeenRelation;

#define FIRST_RELATIONS 32

static int	statements = 0;		/* utility statements that are under way: U2 */

static MemoryContext context = NULL;	/* the SeenRows of this transaction */
static SeenRows *newest = NULL;
static SeenRelation *relations = NULL;	/* open addressing */
static uint32 n_relations = 0;
static uint32 max_relations = 0;	/* a power of 2 */

static SeenRelation *
find_place(SeenRelation *table, uint32 size, Oid relid)
{
	uint32		i = relid * 2654435761u & (size - 1);

	while (table[i].relid != relid && OidIsValid(table[i].relid))
		i = (i + 1) & (size - 1);
	return &table[i];
}

static void
grow(void)
{
	uint32		size = Max(max_relations * 2, FIRST_RELATIONS);
	SeenRelation *table = MemoryContextAllocZero(TopMemoryContext, sizeof(SeenRelation) * size);

	for (uint32 i = 0; i < max_relations; i++)
	{
		if (OidIsValid(relations[i].relid))
			*find_place(table, size, relations[i].relid) = relations[i];
	}
	if (relations != NULL)
		pfree(relations);
	relations = table;
	max_relations = size;
}

/* That of the present level, made if need be */
static SeenRows *
seen_here(Oid relid)
{
	int			level = GetCurrentTransactionNestLevel();
	SeenRelation *relation;
	SeenRows   *seen;

	if (2 * (n_relations + 1) > max_relations)
		grow();
	relation = find_place(relations, max_relations, relid);
	if (relation->rows != NULL && relation->rows->level == level)
		return relation->rows;
	if (context == NULL)
		context = AllocSetContextCreate(TopMemoryContext, "multimaster seen rows", ALLOCSET_SMALL_SIZES);
	seen = MemoryContextAllocZero(context, sizeof(SeenRows));
	seen->relid = relid;
	seen->level = level;
	seen->outer = relation->rows;
	seen->next = newest;
	newest = seen;
	if (!OidIsValid(relation->relid))
	{
		relation->relid = relid;
		n_relations++;
	}
	relation->rows = seen;
	return seen;
}

uint64
mtm_unseen_before(Relation relation)
{
	PgStat_TableXactStatus *counts = relation->pgstat_info ? relation->pgstat_info->trans : NULL;

	return counts != NULL && counts->nest_level == GetCurrentTransactionNestLevel() ?
		mtm_row_counts_sum(counts) : 0;
}

void
mtm_unseen_after(Relation relation, uint64 before)
{
	uint64		rows = mtm_unseen_before(relation);

	if (rows != before)
		seen_here(RelationGetRelid(relation))->rows += rows - before;
}

void
mtm_unseen_truncated(Relation relation)
{
	SeenRows   *seen;

	if (!mtm_capture_active() || relation->pgstat_info == NULL)
		return;
	seen = seen_here(RelationGetRelid(relation));
	seen->rows = 0;
	seen->truncated = true;
}

/* Catalogs that are this server's own, or whose changes large objects bring with them */
static bool
is_local_catalog(Oid relid)
{
	switch (relid)
	{
		case RelationRelationId:	/* statistics of a table; else others change, too */
		case StatisticRelationId:
		case StatisticExtDataRelationId:
		case ReplicationOriginRelationId:
		case SubscriptionRelRelationId:
		case LargeObjectRelationId:
		case LargeObjectMetadataRelationId:
		case DependRelationId:
		case SharedDependRelationId:
		case DescriptionRelationId:
		case SecLabelRelationId:
			return true;
		default:
			return false;
	}
}

static void
refuse_catalog(const char *name)
{
	ereport(ERROR,
			(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
			 errmsg("cannot replicate a direct change of system catalog \"%s\"",
					name),
			 errhint("Use the SQL command for such objects.  To repair this node's catalogs alone, SET allow_system_table_mods = on.")));
}

void
mtm_unseen_guard_catalog(Relation relation)
{
	Oid			relid = RelationGetRelid(relation);

	if (!mtm_capture_active() || creating_extension || allowSystemTableMods ||
		relid == StatisticRelationId || relid == StatisticExtDataRelationId)
		return;
	refuse_catalog(RelationGetRelationName(relation));
}

static void
judge(Oid relid)
{
	char		kind = get_rel_relkind(relid);

	if (kind == RELKIND_TOASTVALUE || kind == 0)
		return;					/* its table's affair; or dropped */
	if (relid < FirstNormalObjectId)
	{
		if (!is_local_catalog(relid) && !allowSystemTableMods)
			refuse_catalog(get_rel_name(relid));
	}
	else if (kind == RELKIND_RELATION && mtm_relation_is_replicated(relid))
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot replicate a change of table \"%s\" that a C function made without SQL",
						get_rel_name(relid)),
				 errhint("Change the table with SQL commands, or exclude it from replication with mtm.make_table_local().")));
}

/* What the server has counted in the present level */
static PgStat_TableXactStatus *
server_counts(void)
{
	return pgstat_get_xact_stack_level(GetCurrentTransactionNestLevel())->first;
}

static bool
concerned(void)
{
	return mtm_capture_active() && statements == 0 && !proc_exit_inprogress && IsTransactionState();
}

void
mtm_unseen_check(void)
{
	/* without an XID it has written nothing, and the server has no counts to ask for */
	if (!TransactionIdIsValid(GetTopTransactionIdIfAny()) || !concerned())
		return;
	for (PgStat_TableXactStatus *c = server_counts(); c != NULL; c = c->next)
	{
		Oid			relid = mtm_row_counts_relid(c);
		uint64		rows = mtm_row_counts_sum(c);
		const SeenRows *seen;

		if (rows == 0)
			continue;
		seen = max_relations > 0 ? find_place(relations, max_relations, relid)->rows : NULL;
		if (seen == NULL || seen->level != c->nest_level || rows > seen->rows)
			judge(relid);
	}
}

void
mtm_unseen_begin_statement(void)
{
	mtm_unseen_check();
	statements++;
}

void
mtm_unseen_end_statement(void)
{
	statements--;
}

void
mtm_unseen_accept(void)
{
	/* the outermost one does it for all */
	if (!mtm_capture_active() || statements > 1 || !IsTransactionState())
		return;
	for (PgStat_TableXactStatus *c = server_counts(); c != NULL; c = c->next)
	{
		uint64		rows = mtm_row_counts_sum(c);

		if (rows > 0)
			seen_here(mtm_row_counts_relid(c))->rows = rows;
	}
}

/* U1 */
static void
end_level(int level, bool commit)
{
	SeenRows  **link = &newest;

	while (*link != NULL && (*link)->level >= level)
	{
		SeenRows   *seen = *link;
		SeenRows   *outer = seen->outer;

		if (commit && (outer == NULL || outer->level < level - 1))
		{
			seen->level = level - 1;
			link = &seen->next;
			continue;
		}
		if (commit)
		{
			outer->rows = seen->truncated ? seen->rows : outer->rows + seen->rows;
			outer->truncated |= seen->truncated;
		}
		find_place(relations, max_relations, seen->relid)->rows = outer;
		*link = seen->next;
	}
}

void
mtm_unseen_subtransaction(SubXactEvent event)
{
	if (newest != NULL && (event == SUBXACT_EVENT_COMMIT_SUB || event == SUBXACT_EVENT_ABORT_SUB))
		end_level(GetCurrentTransactionNestLevel(), event == SUBXACT_EVENT_COMMIT_SUB);
}

void
mtm_unseen_reset(void)
{
	newest = NULL;
	if (n_relations == 0)
		return;
	MemoryContextReset(context);
	memset(relations, 0, sizeof(SeenRelation) * max_relations);
	n_relations = 0;
}
