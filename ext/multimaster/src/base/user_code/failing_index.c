/*-------------------------------------------------------------------------
 *
 * failing_index.c
 *		Gives up an index that cannot take a committed row, so that the node can go on.
 *
 * The origin cannot rule this out.  Its update may have been HOT, a function may not be as
 * immutable as it claims, and a value that contains OIDs compresses differently on each node.
 *
 * I1. The index is marked invalid, on this node only, before the row is stored.  That has its own
 *	   transaction, because the one that stores the row may stay prepared.
 * I2. It remains ready, so local writes are still checked against it and certified by its keys.
 * I3. An index is never given up if the nodes must agree that it is valid: one that can identify
 *	   rows or be referenced, or by which an asynchronous cluster resolves conflicts.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/indexing.h"
#include "storage/lmgr.h"
#include "utils/guc.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

#include "shield_private.h"

typedef struct Suspect
{
	Oid			index;			/* InvalidOid if there is none */
	Oid			table;
	bool		evaluates;		/* it has expressions or a predicate */
	bool		runs_user_code;
} Suspect;

static bool invalidate_failing_indexes;

static Suspect in_use;
static Suspect at_abort;

void
mtm_failing_index_enter(Relation index, bool runs_user_code)
{
	Form_pg_index form = index->rd_index;
	bool		evaluates = !heap_attisnull(index->rd_indextuple, Anum_pg_index_indexprs, NULL) ||
		!heap_attisnull(index->rd_indextuple, Anum_pg_index_indpred, NULL);

	/* I3 */
	if (form->indisunique && (!evaluates || mtm_shared->eventual))
		mtm_failing_index_leave();
	else
		in_use = (Suspect) {form->indexrelid, form->indrelid, evaluates, runs_user_code};
}

void
mtm_failing_index_leave(void)
{
	in_use.index = InvalidOid;
}

void
mtm_failing_index_transaction(XactEvent event)
{
	if (event != XACT_EVENT_ABORT)
		mtm_failing_index_leave();
	at_abort = in_use;
	mtm_failing_index_leave();
}

/* As opposed to damage, or rows that differ between the nodes.  A user's function can cause any error. */
static bool
is_fault_of(const Suspect *suspect, int sqlerrcode)
{
	int			category = ERRCODE_TO_CATEGORY(sqlerrcode);

	if (mtm_error_is_transient(sqlerrcode))
		return false;
	if (suspect->runs_user_code || category == ERRCODE_PROGRAM_LIMIT_EXCEEDED)
		return true;
	return suspect->evaluates && category != ERRCODE_INTEGRITY_CONSTRAINT_VIOLATION &&
		category != ERRCODE_INTERNAL_ERROR && category != ERRCODE_SYSTEM_ERROR;
}

/* I1, I2.  Returns false if that cannot help. */
static bool
mark_invalid(const Suspect *suspect)
{
	HeapTuple	tuple;
	Form_pg_index form;
	Relation	catalog;

	LockRelationOid(suspect->table, RowExclusiveLock);
	tuple = SearchSysCacheCopy1(INDEXRELID, ObjectIdGetDatum(suspect->index));
	/* the failed transaction may have created it */
	if (!HeapTupleIsValid(tuple))
		return false;
	form = (Form_pg_index) GETSTRUCT(tuple);
	if (!form->indisvalid)
		return false;
	form->indisvalid = false;
	catalog = table_open(IndexRelationId, RowExclusiveLock);
	PushActiveSnapshot(GetTransactionSnapshot());
	CatalogTupleUpdate(catalog, &tuple->t_self, tuple);
	PopActiveSnapshot();
	table_close(catalog, RowExclusiveLock);
	CacheInvalidateRelcacheByRelid(suspect->table);
	return true;
}

static bool
give_up(const Suspect *suspect, const ErrorData *error)
{
	MtmShielded	object;
	bool		helps;

	StartTransactionCommand();
	helps = mark_invalid(suspect);
	if (helps)
		mtm_shield_describe(&object, MTM_SHIELDED_INDEX, suspect->index, get_rel_name(suspect->index), suspect->table);
	CommitTransactionCommand();
	/* not earlier, because the reports of valid indexes are discarded */
	if (helps)
		mtm_failure_report(&object, error->sqlerrcode, error->message);
	return helps;
}

bool
mtm_failing_index_give_up(const ErrorData *error)
{
	MemoryContext context = CurrentMemoryContext;
	Suspect		suspect = at_abort;
	bool		helps;

	Assert(!IsTransactionState());
	at_abort.index = InvalidOid;
	if (!invalidate_failing_indexes || !OidIsValid(suspect.index) || !is_fault_of(&suspect, error->sqlerrcode))
		return false;
	/* after an error here, the process is restarted and comes to the same row again */
	helps = give_up(&suspect, error);
	MemoryContextSwitchTo(context);
	return helps;
}

void
mtm_failing_index_init(void)
{
	DefineCustomBoolVariable("multimaster.invalidate_failing_indexes",
							 "Marks an index invalid if it cannot take a row from another node.",
							 "Otherwise, this node stops applying changes.",
							 &invalidate_failing_indexes,
							 true, PGC_SIGHUP, 0, NULL, NULL, NULL);
}
