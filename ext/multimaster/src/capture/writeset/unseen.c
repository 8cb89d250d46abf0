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
 * U2. The server's code for a utility statement may write catalogs and materialized views,
 *	   because ../ddl/ knows whether the other nodes run it too.  A function that it calls may
 *	   not, except in an extension's script, which every node runs.  So the counts are
 *	   settled whenever control passes from one of these writers to another.
 * U3. Unseen writes end the transaction before it is proposed, at the latest; a
 *	   superuser who repairs this node alone says so with allow_system_table_mods.
 *
 * capture/bypass/calls.c reports function calls, and turns track_counts on for them.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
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
#include "catalog/pg_subscription.h"
#include "catalog/pg_subscription_rel.h"
#include "commands/extension.h"
#include "miscadmin.h"
#include "replication/logicalworker.h"
#include "storage/ipc.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/syscache.h"

#include "base/compat/row_counts.h"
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

/* U2 */
typedef enum Writer
{
	WRITER_FUNCTION,			/* also any query outside of a utility statement */
	WRITER_STATEMENT,
	WRITER_SCRIPT
} Writer;

static List *writers = NIL;		/* those that are running, the innermost last */

/* The catalogs among the server's counts of one subtransaction, see check_catalogs() */
static struct
{
	const PgStat_TableXactStatus *first;
	SubTransactionId subid;
	List	   *counts;
}			catalogs;

static bool sets_statistics = false;	/* the transaction imports statistics into pg_class */

static MemoryContext context = NULL;	/* the SeenRows of this transaction */
static SeenRows *newest = NULL;
static SeenRelation *relations = NULL;	/* open addressing */
static uint32 n_relations = 0;
static uint32 max_relations = 0;	/* a power of 2 */

static Writer
current_writer(void)
{
	return writers != NIL ? llast_int(writers) : WRITER_FUNCTION;
}

static void
push_writer(Writer writer)
{
	MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);

	writers = lappend_int(writers, writer);
	MemoryContextSwitchTo(old);
}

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

/* What the server has counted in the present level */
static PgStat_TableXactStatus *
server_counts(void)
{
	return pgstat_get_xact_stack_level(GetCurrentTransactionNestLevel())->first;
}

static void
judge_table(Form_pg_class form)
{
	MtmRelationKind kind;

	if (current_writer() == WRITER_SCRIPT)
		return;
	kind = mtm_relation_kind(form, get_namespace_name(form->relnamespace));
	if (kind == MTM_RELATION_CAPTURED ||
		(kind == MTM_RELATION_MATVIEW && !list_member_int(writers, WRITER_STATEMENT)))
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot replicate a change of table \"%s\" that a C function made without SQL",
						NameStr(form->relname)),
				 errhint("Change the table with SQL commands, or exclude it from replication with mtm.make_table_local().")));
}

void
mtm_unseen_truncated(Relation relation)
{
	SeenRows   *seen;

	if (!mtm_capture_active())
		return;
	if (current_writer() == WRITER_FUNCTION)
		judge_table(relation->rd_rel);
	if (relation->pgstat_info == NULL)
		return;
	seen = seen_here(RelationGetRelid(relation));
	seen->rows = 0;
	seen->truncated = true;
}

static bool
has_written(Oid relid)
{
	for (PgStat_TableXactStatus *c = server_counts(); c != NULL; c = c->next)
	{
		if (mtm_row_counts_relid(c) == relid)
			return true;
	}
	return false;
}

/* Catalogs that are this server's own, or whose changes are captured in another way */
static bool
function_may_write(Oid relid)
{
	switch (relid)
	{
		case StatisticRelationId:
		case StatisticExtDataRelationId:
		case ReplicationOriginRelationId:
		case SubscriptionRelRelationId:
		case LargeObjectRelationId:
		case LargeObjectMetadataRelationId:
			return true;
		case SubscriptionRelationId:
			return IsLogicalWorker();
		case RelationRelationId:
			return sets_statistics;
		case DependRelationId:
		case SharedDependRelationId:
		case DescriptionRelationId:
		case SecLabelRelationId:
			/* a large object was created or removed */
			return has_written(LargeObjectMetadataRelationId);
		default:
			return false;
	}
}

void
mtm_unseen_allow_statistics(void)
{
	sets_statistics = true;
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

static void
refuse_relation_change(void)
{
	ereport(ERROR,
			(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
			 errmsg("cannot replicate a direct change of system catalog \"%s\"", "pg_class"),
			 errdetail("A C function has created or altered a relation, or replaced its files, on this node only."),
			 errhint("Use SQL commands.  To rebuild a table or index, use VACUUM FULL, CLUSTER or REINDEX CONCURRENTLY.")));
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

static bool
has_unseen_rows(const PgStat_TableXactStatus *c)
{
	const SeenRows *seen = max_relations > 0 ? find_place(relations, max_relations, mtm_row_counts_relid(c))->rows : NULL;

	return mtm_row_counts_sum(c) > (seen != NULL && seen->level == c->nest_level ? seen->rows : 0);
}

static void
judge_catalog(Oid relid)
{
	if (current_writer() != WRITER_FUNCTION || allowSystemTableMods || function_may_write(relid) ||
		get_rel_relkind(relid) == RELKIND_TOASTVALUE)
		return;
	/* of several catalogs, name the one for which there is specific advice */
	for (PgStat_TableXactStatus *c = server_counts(); c != NULL; c = c->next)
	{
		if (mtm_row_counts_relid(c) == RelationRelationId && has_unseen_rows(c))
			refuse_relation_change();
	}
	refuse_catalog(get_rel_name(relid));
}

/* Attributes the unseen rows of a relation to the current writer, or refuses them */
static void
settle(const PgStat_TableXactStatus *c)
{
	Oid			relid = mtm_row_counts_relid(c);

	if (!has_unseen_rows(c))
		return;
	if (relid < FirstNormalObjectId)
		judge_catalog(relid);
	else
	{
		HeapTuple	tuple = SearchSysCache1(RELOID, ObjectIdGetDatum(relid));

		/* it may have been dropped */
		if (HeapTupleIsValid(tuple))
		{
			judge_table((Form_pg_class) GETSTRUCT(tuple));
			ReleaseSysCache(tuple);
		}
	}
	seen_here(relid)->rows = mtm_row_counts_sum(c);
}

/*
 * A transaction without an XID has written nothing.  An exiting session and autovacuum
 * drop temporary objects without a statement.
 */
static bool
concerned(void)
{
	return TransactionIdIsValid(GetTopTransactionIdIfAny()) && mtm_capture_active() && IsTransactionState() &&
		!proc_exit_inprogress && MyBackendType != B_AUTOVAC_WORKER;
}

void
mtm_unseen_check(void)
{
	if (!concerned())
		return;
	for (PgStat_TableXactStatus *c = server_counts(); c != NULL; c = c->next)
		settle(c);
}

/*
 * A function may be called for every row, in a transaction that has written thousands of
 * tables.  Only catalogs have to be settled then.  The server adds counts at the head of its list.
 */
static void
check_catalogs(void)
{
	ListCell   *lc;

	if (!concerned())
		return;
	if (catalogs.first != server_counts() || catalogs.subid != GetCurrentSubTransactionId())
	{
		MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);

		catalogs.subid = InvalidSubTransactionId;
		list_free(catalogs.counts);
		catalogs.counts = NIL;
		for (PgStat_TableXactStatus *c = server_counts(); c != NULL; c = c->next)
		{
			if (mtm_row_counts_relid(c) < FirstNormalObjectId)
				catalogs.counts = lappend(catalogs.counts, c);
		}
		MemoryContextSwitchTo(old);
		catalogs.first = server_counts();
		catalogs.subid = GetCurrentSubTransactionId();
	}
	foreach(lc, catalogs.counts)
		settle(lfirst(lc));
}

bool
mtm_unseen_in_statement(void)
{
	return current_writer() == WRITER_STATEMENT;
}

void
mtm_unseen_begin_statement(void)
{
	mtm_unseen_check();
	push_writer(WRITER_STATEMENT);
}

void
mtm_unseen_accept(void)
{
	Assert(mtm_unseen_in_statement());
	mtm_unseen_check();
}

void
mtm_unseen_end_statement(void)
{
	Assert(mtm_unseen_in_statement());
	writers = list_delete_last(writers);
}

void
mtm_unseen_begin_function(void)
{
	if (current_writer() == WRITER_SCRIPT)
		mtm_unseen_check();
	else if (current_writer() == WRITER_STATEMENT)
		check_catalogs();
	push_writer(creating_extension ? WRITER_SCRIPT : WRITER_FUNCTION);
}

void
mtm_unseen_end_function(bool succeeded)
{
	Assert(writers != NIL && !mtm_unseen_in_statement());
	PG_TRY();
	{
		if (succeeded && current_writer() == WRITER_SCRIPT)
			mtm_unseen_check();
		else if (succeeded)
			check_catalogs();
	}
	PG_FINALLY();
	{
		writers = list_delete_last(writers);
	}
	PG_END_TRY();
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
	catalogs.subid = InvalidSubTransactionId;
	sets_statistics = false;
	if (n_relations == 0)
		return;
	MemoryContextReset(context);
	memset(relations, 0, sizeof(SeenRelation) * max_relations);
	n_relations = 0;
}
