/*-------------------------------------------------------------------------
 *
 * write_guard.c
 *		Keeps code that runs behind the shield from changing replicated data.
 *
 * Statements that name a replicated table are skipped (user_code.c).  A statement can also reach
 * one indirectly, through CASCADE, inheritance or a C function, so we check again where the write
 * happens.  It is too late to skip it there.  The error rolls back the call, and is reported.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "access/transam.h"
#include "catalog/dependency.h"
#include "catalog/pg_statistic.h"
#include "catalog/pg_statistic_ext_data.h"
#include "commands/extension.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

#include "../capture/capture.h"
#include "write_guard.h"

/* Of the latest TRUNCATE, which reports all its tables before it fires any trigger */
static bool restarts_sequences = false;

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
is_replicated(Relation relation)
{
	Oid			relid = RelationGetRelid(relation);
	char	   *nspname;
	MtmRelationKind kind;

	if (relid < FirstNormalObjectId)
		return relid != StatisticRelationId && relid != StatisticExtDataRelationId;
	if (!RelationIsPermanent(relation))
		return false;
	nspname = get_namespace_name(RelationGetNamespace(relation));
	kind = mtm_relation_kind(relation->rd_rel, nspname);
	pfree(nspname);
	return kind == MTM_RELATION_CAPTURED || kind == MTM_RELATION_LOCAL_LIST;
}

void
mtm_write_guard_row(Relation relation)
{
	if (is_replicated(relation))
		refuse(RelationGetRelid(relation));
}

void
mtm_write_guard_utility(const Node *stmt)
{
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
