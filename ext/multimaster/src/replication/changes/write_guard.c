/*-------------------------------------------------------------------------
 *
 * write_guard.c
 *		Keeps code that runs behind the shield from changing replicated data.
 *
 * Statements that name a replicated table are skipped (user_code.c).  A statement can also reach
 * one indirectly, through CASCADE, inheritance or a C function, so we check again where the write
 * happens.  It is too late to skip it there.  The error rolls back the call, and is reported.
 *
 * C code can also write below the table access method.  We find that after the call, in the row
 * counts that the server keeps for its subtransaction.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/relation.h"
#include "access/transam.h"
#include "catalog/dependency.h"
#include "catalog/pg_largeobject.h"
#include "catalog/pg_largeobject_metadata.h"
#include "catalog/pg_statistic.h"
#include "catalog/pg_statistic_ext_data.h"
#include "commands/extension.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/syscache.h"

#include "capture/writeset/capture.h"
#include "base/compat/row_counts.h"
#include "write_guard.h"

/* Of the latest TRUNCATE, which reports all its tables before it fires any trigger */
static bool restarts_sequences = false;

/* The current call has run a utility statement, which may write catalogs for local objects */
static bool ran_utility = false;

static void
refuse(Oid relid)
{
	/* an extension's script runs on every node, and so does what it triggers */
	if (creating_extension)
		return;
	ereport(ERROR,
			(errcode(ERRCODE_E_R_E_MODIFYING_SQL_DATA_NOT_PERMITTED),
			 errmsg("cannot change replicated relation \"%s\" while applying a transaction from another node",
					get_rel_name(relid)),
			 errhint("Make this change in an ordinary trigger, whose changes are replicated.")));
}

static bool
is_replicated(Form_pg_class form)
{
	Oid			relid = form->oid;
	char	   *nspname;
	MtmRelationKind kind;

	if (relid < FirstNormalObjectId)
		return relid != StatisticRelationId && relid != StatisticExtDataRelationId;
	if (form->relpersistence != RELPERSISTENCE_PERMANENT)
		return false;
	nspname = get_namespace_name(form->relnamespace);
	kind = mtm_relation_kind(form, nspname);
	pfree(nspname);
	return kind == MTM_RELATION_CAPTURED || kind == MTM_RELATION_LOCAL_LIST;
}

void
mtm_write_guard_row(Relation relation)
{
	if (is_replicated(relation->rd_rel))
		refuse(RelationGetRelid(relation));
}

void
mtm_write_guard_begin_call(void)
{
	ran_utility = false;
	if (!pgstat_track_counts)
		(void) set_config_option("track_counts", "on", PGC_SUSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
}

void
mtm_write_guard_end_call(void)
{
	if (!TransactionIdIsValid(GetCurrentTransactionIdIfAny()))
		return;
	for (PgStat_TableXactStatus *c = pgstat_get_xact_stack_level(GetCurrentTransactionNestLevel())->first; c != NULL; c = c->next)
	{
		Oid			relid = mtm_row_counts_relid(c);
		HeapTuple	tuple;

		if (ran_utility && relid < FirstNormalObjectId && relid != LargeObjectRelationId && relid != LargeObjectMetadataRelationId)
			continue;
		/* it may have been a temporary table */
		tuple = SearchSysCache1(RELOID, ObjectIdGetDatum(relid));
		if (!HeapTupleIsValid(tuple))
			continue;
		if (is_replicated((Form_pg_class) GETSTRUCT(tuple)))
			refuse(relid);
		ReleaseSysCache(tuple);
	}
}

void
mtm_write_guard_utility(const Node *stmt)
{
	ran_utility = true;
	if (IsA(stmt, TruncateStmt))
		restarts_sequences = ((const TruncateStmt *) stmt)->restart_seqs;
}

void
mtm_write_guard_truncate(Oid relid)
{
	Relation	relation = relation_open(relid, AccessShareLock);
	ListCell   *lc;

	mtm_write_guard_row(relation);
	relation_close(relation, AccessShareLock);
	/* the sequence of a local table is replicated */
	foreach(lc, restarts_sequences ? getOwnedSequences(relid) : NIL)
	{
		if (get_rel_persistence(lfirst_oid(lc)) == RELPERSISTENCE_PERMANENT)
			refuse(lfirst_oid(lc));
	}
}
