/*-------------------------------------------------------------------------
 *
 * expressions.c
 *		Plans and evaluates index expressions for the rows of other nodes.
 *
 * An UPDATE that was a HOT update on the origin can need new index entries here.  Its writer then
 * need not have the privileges, or the search_path, that the expressions require, nor the
 * default_toast_compression with which their results fit into the index.  The same is true of a
 * session that has cached an expression and then changed its search_path.  After a failure, we
 * therefore look for settings that work, one index at a time.
 *
 * E1. Planning inlines SQL functions, whose names it resolves in the current search_path.  No such
 *	   plan is used for another writer or path, although the relation cache would keep it.
 * E2. Casts to a domain do not check its constraints.  That cannot change their result.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/itup.h"
#include "access/toast_compression.h"
#include "catalog/index.h"
#include "catalog/pg_am.h"
#include "catalog/pg_authid.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"

#include "base/compat/executor.h"
#include "base/compat/tree_walkers.h"
#include "base/user_code/shield.h"
#include "replay.h"

/* A B-tree accepts entries of nearly a third of a page */
#define SAFE_ENTRY_SIZE	(BLCKSZ / 4)

typedef struct Environment
{
	Relation	rel;
	Relation	index;
	IndexInfo  *info;
	TupleTableSlot *row;
	Oid			role;
	bool		default_path;
	bool		other_compression;
	Size		entry_size;		/* in a B-tree; set by evaluate() */
} Environment;

/* E1: the indexes whose cached expressions were planned for this role and path */
static HTAB *planned = NULL;
static Oid	planned_role = InvalidOid;
static char *planned_path = NULL;

static void enter(const Environment *environment, MtmOwnerSwitch *save);

/* ---- planning ---- */

/* Expressions or a predicate */
bool
mtm_index_has_expressions(Relation index)
{
	return !heap_attisnull(index->rd_indextuple, Anum_pg_index_indexprs, NULL) ||
		!heap_attisnull(index->rd_indextuple, Anum_pg_index_indpred, NULL);
}

/* E1 */
void
mtm_expressions_switch(Oid role, const char *search_path)
{
	HASH_SEQ_STATUS scan;
	Oid		   *index;
	char	   *old_path = planned_path;

	if (OidIsValid(role) && role == planned_role && strcmp(search_path, planned_path) == 0)
		return;
	if (planned != NULL)
	{
		mtm_tables_close_all();
		hash_seq_init(&scan, planned);
		while ((index = hash_seq_search(&scan)) != NULL)
			RelationCacheInvalidateEntry(*index);
		hash_destroy(planned);
		planned = NULL;
	}
	planned_path = MemoryContextStrdup(TopMemoryContext, search_path);
	planned_role = role;
	if (old_path != NULL)
		pfree(old_path);
}

/* E1.  A statement may have filled the cache, and a retry may run as the owner. */
Relation
mtm_expressions_open_index(Oid oid)
{
	Relation	index = index_open(oid, RowExclusiveLock);
	HASHCTL		ctl = {.keysize = sizeof(Oid),.entrysize = sizeof(Oid)};
	bool		found;

	if (!mtm_index_has_expressions(index))
		return index;
	if (planned == NULL)
		planned = hash_create("multimaster planned indexes", 16, &ctl, HASH_ELEM | HASH_BLOBS);
	(void) hash_search(planned, &oid, HASH_ENTER, &found);
	if (found && GetUserId() == planned_role && !mtm_tables_have_failed())
		return index;
	/* the cache keeps the expressions of an index that is open */
	index_close(index, NoLock);
	RelationCacheInvalidateEntry(oid);
	return index_open(oid, NoLock);
}

/* E2 */
static Node *
without_domain_checks(Node *node, void *arg)
{
	CoerceToDomain *cast;

	node = expression_tree_mutator(node, without_domain_checks, arg);
	if (node == NULL || !IsA(node, CoerceToDomain))
		return node;
	cast = (CoerceToDomain *) node;
	return (Node *) makeRelabelType(cast->arg, cast->resulttype, cast->resulttypmod, cast->resultcollid, cast->coercionformat);
}

static void
plan(void *arg)
{
	Environment *environment = arg;
	MtmOwnerSwitch save;

	enter(environment, &save);
	environment->info = BuildIndexInfo(environment->index);
	mtm_table_leave(&save);
}

IndexInfo *
mtm_expressions_index_info(Relation rel, Relation index)
{
	Environment environment = {.rel = rel,.index = index,.role = GetUserId()};
	IndexInfo  *info;

	if (!mtm_index_has_expressions(index))
		return BuildIndexInfo(index);
	mtm_failing_index_enter(index);
	if (mtm_tables_have_failed())
	{
		environment.default_path = mtm_attempt(plan, &environment) != NULL;
		if (environment.default_path)
			(void) mtm_attempt(plan, &environment);
	}
	info = environment.info != NULL ? environment.info : BuildIndexInfo(index);
	mtm_failing_index_leave();
	info->ii_Expressions = (List *) without_domain_checks((Node *) info->ii_Expressions, NULL);
	info->ii_Predicate = (List *) without_domain_checks((Node *) info->ii_Predicate, NULL);
	return info;
}

/* Like ExecOpenIndices(), but invalid indexes are planned only behind the shield */
void
mtm_expressions_open_indexes(MtmTable *table)
{
	ResultRelInfo *relinfo = table->relinfo;
	List	   *oids = RelationGetIndexList(table->rel);
	ListCell   *lc;

	relinfo->ri_IndexRelationDescs = palloc(sizeof(Relation) * list_length(oids));
	relinfo->ri_IndexRelationInfo = palloc(sizeof(IndexInfo *) * list_length(oids));
	relinfo->ri_NumIndices = 0;
	foreach(lc, oids)
	{
		Relation	index = mtm_expressions_open_index(lfirst_oid(lc));
		IndexInfo  *info = index->rd_index->indisvalid ? mtm_expressions_index_info(table->rel, index) : BuildDummyIndexInfo(index);

		/* replication/async_merge/ asks unique indexes which row is in the way */
		if (mtm_shared->eventual && info->ii_Unique && !index->rd_index->indisexclusion)
			BuildSpeculativeIndexInfo(index, info);
		relinfo->ri_IndexRelationDescs[relinfo->ri_NumIndices] = index;
		relinfo->ri_IndexRelationInfo[relinfo->ri_NumIndices++] = info;
	}
	list_free(oids);
}

/* EXECUTE privileges are checked when an expression is initialized, which calls no function. */
void
mtm_expressions_prepare(MtmTable *table)
{
	Oid			user;
	int			sec_context;

	GetUserIdAndSecContext(&user, &sec_context);
	SetUserIdAndSecContext(BOOTSTRAP_SUPERUSERID, sec_context);
	for (int i = 0; i < table->relinfo->ri_NumIndices; i++)
	{
		IndexInfo  *info = table->relinfo->ri_IndexRelationInfo[i];

		if (!info->ii_ReadyForInserts || (info->ii_Expressions == NIL && info->ii_Predicate == NIL))
			continue;
		info->ii_ExpressionsState = ExecInitExprList(info->ii_Expressions, NULL);
		info->ii_PredicateState = ExecInitQual(info->ii_Predicate, NULL);
	}
	SetUserIdAndSecContext(user, sec_context);
}

/* ---- the retry after a failure ---- */

static void
enter(const Environment *environment, MtmOwnerSwitch *save)
{
	save->switched = true;
	GetUserIdAndSecContext(&save->user, &save->sec_context);
	SetUserIdAndSecContext(environment->role, save->sec_context | SECURITY_RESTRICTED_OPERATION);
	save->guc_level = NewGUCNestLevel();
	if (environment->default_path)
	{
		const char *schema = quote_identifier(get_namespace_name(RelationGetNamespace(environment->rel)));

		(void) set_config_option("search_path", psprintf("\"$user\", public, %s", schema), PGC_USERSET, PGC_S_SESSION,
								 GUC_ACTION_SAVE, true, 0, false);
		mtm_search_path_restrict(InvalidOid);
	}
	if (environment->other_compression)
		(void) set_config_option("default_toast_compression", default_toast_compression == TOAST_PGLZ_COMPRESSION ? "lz4" : "pglz",
								 PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
}

static void
evaluate(void *arg)
{
	Environment *environment = arg;
	Relation	index = environment->index;
	IndexInfo	info = *environment->info;
	EState	   *estate = CreateExecutorState();
	ExprContext *context = GetPerTupleExprContext(estate);
	MemoryContext old = MemoryContextSwitchTo(estate->es_query_cxt);
	MtmOwnerSwitch save;

	mtm_failing_index_enter(index);
	enter(environment, &save);
	context->ecxt_scantuple = environment->row;
	info.ii_ExpressionsState = NIL;
	if (ExecQual(ExecPrepareQual(info.ii_Predicate, estate), context))
	{
		Datum		values[INDEX_MAX_KEYS];
		bool		isnull[INDEX_MAX_KEYS];

		FormIndexDatum(&info, environment->row, estate, values, isnull);
		if (index->rd_rel->relam == BTREE_AM_OID)
		{
			IndexTuple	entry = index_form_tuple(RelationGetDescr(index), values, isnull);

			environment->entry_size = IndexTupleSize(entry);
		}
	}
	mtm_table_leave(&save);
	MemoryContextSwitchTo(old);
	FreeExecutorState(estate);
}

/* Returns whether the expressions can be evaluated, and chooses the better compression for large results */
static bool
try_environment(Environment *environment)
{
	Environment other = *environment;
	bool		works = mtm_attempt(evaluate, environment) == NULL;

	if (works && environment->entry_size <= SAFE_ENTRY_SIZE)
		return true;
	other.other_compression = true;
	if (mtm_attempt(evaluate, &other) != NULL)
		return works;
	if (!works || other.entry_size < environment->entry_size)
		*environment = other;
	return true;
}

/* Switches to a role and settings with which the row can be indexed, if there are any */
static void
choose_environment(MtmTable *table, Relation index, IndexInfo *info, TupleTableSlot *row, MtmOwnerSwitch *save)
{
	Environment choices[] = {
		{table->rel, index, info, row, GetUserId()},
		{table->rel, index, info, row, GetUserId(),.default_path = true},
		{table->rel, index, info, row, table->owner,.default_path = true},
	};
	MemoryContext old = MemoryContextSwitchTo(GetPerTupleMemoryContext(table->estate));

	for (size_t i = 0; i < lengthof(choices) && !save->switched; i++)
	{
		/* E1 */
		if ((choices[i].role == GetUserId() || mtm_search_path_is_safe(choices[i].role)) && try_environment(&choices[i]))
			enter(&choices[i], save);
	}
	MemoryContextSwitchTo(old);
}

List *
mtm_expressions_insert(MtmTable *table, TupleTableSlot *row, bool update, bool only_summarizing)
{
	List	   *recheck = NIL;

	for (int i = 0; i < table->relinfo->ri_NumIndices; i++)
	{
		ResultRelInfo one = *table->relinfo;
		Relation	index = one.ri_IndexRelationDescs[i];
		IndexInfo  *info = one.ri_IndexRelationInfo[i];
		MtmOwnerSwitch save = {.switched = false};

		if (!info->ii_ReadyForInserts)
			continue;
		one.ri_NumIndices = 1;
		one.ri_IndexRelationDescs = &index;
		one.ri_IndexRelationInfo = &info;
		if (mtm_tables_have_failed() && mtm_index_has_expressions(index) && (update || mtm_index_runs_user_code(index)))
			choose_environment(table, index, info, row, &save);
		mtm_failing_index_enter(index);
		recheck = list_concat(recheck, mtm_insert_index_tuples(&one, row, table->estate, update, table->not_enforced != NIL,
															   table->not_enforced, only_summarizing));
		mtm_table_leave(&save);
		mtm_failing_index_leave();
	}
	return recheck;
}
