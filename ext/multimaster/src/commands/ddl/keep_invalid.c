/*-------------------------------------------------------------------------
 *
 * keep_invalid.c
 *		Keeps an index invalid unless all nodes rebuild it in the same transaction.
 *
 * PostgreSQL marks an invalid index valid as a side effect of rebuilding it, for example in
 * VACUUM FULL.  If only one node did that, the others could commit a row that the index rejects,
 * and that node could not apply it.  So we restore the flags in pg_index at the end of the
 * statement, or before each commit if it has several.  The index is still locked then.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/index.h"
#include "catalog/indexing.h"
#include "miscadmin.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

#include "commands/maintenance/concurrent.h"
#include "base/user_code/shield.h"
#include "ddl_private.h"

/* An invalid index, as it was before it was rebuilt */
typedef struct SavedFlags
{
	Oid			index;
	bool		ready;
	bool		live;
} SavedFlags;

typedef struct Statement
{
	bool		is_local;
	List	   *saved;			/* SavedFlags, in TopTransactionContext */
} Statement;

/* The innermost running utility statement, or NULL */
static Statement *current = NULL;

static bool
may_rebuild_locally(const Node *stmt)
{
	switch (nodeTag(stmt))
	{
		case T_VacuumStmt:
		case T_ClusterStmt:
			return true;
		case T_TruncateStmt:
			/* A merge may delete rows instead, and an applier truncates before it reloads a table. */
			return true;
		case T_ReindexStmt:
		case T_RefreshMatViewStmt:
			if (mtm_am_applier)
				return mtm_shielded != NULL;
			return mtm_ddl_scope == NULL || mtm_ddl_scope->class != MTM_DDL_REPLICATE;
		default:
			return false;
	}
}

static void
restore_flags(Relation catalog, const SavedFlags *saved)
{
	HeapTuple	tuple = SearchSysCacheCopy1(INDEXRELID, ObjectIdGetDatum(saved->index));
	Form_pg_index form = HeapTupleIsValid(tuple) ? (Form_pg_index) GETSTRUCT(tuple) : NULL;

	if (form == NULL || !form->indisvalid)
		return;
	form->indisvalid = false;
	form->indisready = saved->ready;
	form->indislive = saved->live;
	CatalogTupleUpdate(catalog, &tuple->t_self, tuple);
	CacheInvalidateRelcacheByRelid(form->indrelid);
	CommandCounterIncrement();
	ereport(NOTICE,
			(errmsg("index \"%s\" remains invalid", get_rel_name(saved->index)),
			 mtm_build_is_leftover(saved->index) ? errhint("Drop it with DROP INDEX.") :
			 errhint("Use REINDEX INDEX to make it valid on all nodes.")));
}

static void
restore_all(void)
{
	Relation	catalog;
	ListCell   *lc;

	if (current == NULL || current->saved == NIL)
		return;
	CommandCounterIncrement();
	PushActiveSnapshot(GetTransactionSnapshot());
	catalog = table_open(IndexRelationId, RowExclusiveLock);
	foreach(lc, current->saved)
		restore_flags(catalog, lfirst(lc));
	table_close(catalog, RowExclusiveLock);
	PopActiveSnapshot();
	current->saved = NIL;
}

static void
run_statement(bool is_local, void (*function) (void *arg), void *arg)
{
	Statement	statement = {.is_local = is_local};
	Statement  *outer = current;

	current = &statement;
	PG_TRY();
	{
		function(arg);
		restore_all();
	}
	PG_FINALLY();
	{
		current = outer;
	}
	PG_END_TRY();
}

static void
next_step(void *call)
{
	mtm_utility_next(call);
}

void
mtm_keep_invalid_utility(MtmUtility *call)
{
	run_statement(may_rebuild_locally(call->pstmt->utilityStmt), next_step, call);
}

void
mtm_keep_invalid_during(void (*function) (void *arg), void *arg)
{
	run_statement(true, function, arg);
}

void
mtm_keep_invalid_index_fill(Relation index)
{
	Oid			oid = RelationGetRelid(index);
	MemoryContext old;
	SavedFlags *saved;

	if (current == NULL || index->rd_index->indisvalid || !ReindexIsProcessingIndex(oid) ||
		index->rd_rel->relpersistence == RELPERSISTENCE_TEMP ||
		!(mtm_capture_active() || mtm_am_applier || mtm_am_builder))
		return;
	/* what an interrupted REINDEX CONCURRENTLY has left exists on this node only */
	if (!current->is_local && !mtm_build_is_leftover(oid))
		return;
	old = MemoryContextSwitchTo(TopTransactionContext);
	saved = palloc(sizeof(SavedFlags));
	*saved = (SavedFlags) {oid, index->rd_index->indisready, index->rd_index->indislive};
	current->saved = lappend(current->saved, saved);
	MemoryContextSwitchTo(old);
}

void
mtm_keep_invalid_transaction(XactEvent event)
{
	if (event == XACT_EVENT_PRE_COMMIT)
		restore_all();
	else if (event == XACT_EVENT_ABORT && current != NULL)
		current->saved = NIL;	/* a FATAL error does not unwind the stack */
}
