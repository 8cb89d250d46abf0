/*-------------------------------------------------------------------------
 *
 * concurrent.c
 *		DETACH PARTITION CONCURRENTLY.
 *
 * Its two transactions have no place in an order of transactions: a partition
 * that is detached here and not yet there lets in, from here, what cannot be
 * applied there.  So it keeps its rules (not in a transaction block, not with a
 * default partition) but runs as one transaction, here as on the other nodes.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/partition.h"
#include "catalog/pg_class.h"
#include "commands/tablecmds.h"
#include "executor/spi.h"
#include "nodes/makefuncs.h"
#include "optimizer/optimizer.h"
#include "partitioning/partdesc.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/partcache.h"
#include "utils/rel.h"
#include "utils/ruleutils.h"

#include "ddl_private.h"

static AlterTableCmd *
detach_command(Node *stmt)
{
	ListCell   *lc;

	if (IsA(stmt, AlterTableStmt))
	{
		foreach(lc, ((AlterTableStmt *) stmt)->cmds)
		{
			AlterTableCmd *cmd = lfirst_node(AlterTableCmd, lc);

			if (cmd->subtype == AT_DetachPartition && ((PartitionCmd *) cmd->def)->concurrent)
				return cmd;
		}
	}
	return NULL;
}

bool
mtm_is_concurrent(Node *stmt)
{
	return detach_command(stmt) != NULL;
}

void
mtm_make_not_concurrent(Node *stmt)
{
	AlterTableCmd *detach = detach_command(stmt);

	if (detach != NULL)
		((PartitionCmd *) detach->def)->concurrent = false;
}

/*
 * Text that gives the partition its constraint as a CHECK, as DETACH PARTITION
 * CONCURRENTLY does; NULL if its own constraints imply it.
 */
static char *
prepare_detach(const AlterTableStmt *stmt, const PartitionCmd *detach)
{
	Oid			parent = RangeVarGetRelid(stmt->relation, NoLock, true);
	Oid			part = RangeVarGetRelid(detach->name, NoLock, true);
	Relation	rel;
	List	   *constraint;
	char	   *text = NULL;
	bool		by_hash;

	/* what is not as it should be fails in a moment, with the right message */
	if (!OidIsValid(parent) || !OidIsValid(part) ||
		get_rel_relkind(parent) != RELKIND_PARTITIONED_TABLE || !get_rel_relispartition(part))
		return NULL;
	rel = table_open(parent, ShareUpdateExclusiveLock);
	by_hash = RelationGetPartitionKey(rel)->strategy == PARTITION_STRATEGY_HASH;
	if (OidIsValid(get_default_oid_from_partdesc(RelationGetPartitionDesc(rel, true))))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot detach partitions concurrently when a default partition exists")));
	table_close(rel, NoLock);
	if (by_hash)
		return NULL;

	rel = table_open(part, ShareUpdateExclusiveLock);
	constraint = RelationGetPartitionQual(rel);
	constraint = (List *) eval_const_expressions(NULL, (Node *) constraint);
	if (constraint != NIL && !PartConstraintImpliedByRelConstraint(rel, constraint))
		text = psprintf("ALTER TABLE %s ADD CHECK (%s)",
						quote_qualified_identifier(get_namespace_name(RelationGetNamespace(rel)),
												   RelationGetRelationName(rel)),
						deparse_expression((Node *) make_ands_explicit(constraint),
										   deparse_context_for(RelationGetRelationName(rel), part),
										   false, false));
	table_close(rel, NoLock);
	return text;
}

char *
mtm_concurrent_prepare(Node *stmt, bool top_level)
{
	AlterTableCmd *detach = detach_command(stmt);
	char	   *text;

	PreventInTransactionBlock(top_level, "ALTER TABLE ... DETACH CONCURRENTLY");
	text = prepare_detach((AlterTableStmt *) stmt, (PartitionCmd *) detach->def);
	mtm_make_not_concurrent(stmt);
	return text;
}

/* A statement of its own: it travels as such */
void
mtm_run_also(const char *text)
{
	if (SPI_connect() != SPI_OK_CONNECT)
		elog(ERROR, "SPI_connect failed");
	mtm_ddl_own_statement();
	if (SPI_execute(text, false, 0) != SPI_OK_UTILITY)
		elog(ERROR, "could not run \"%s\"", text);
	SPI_finish();
}
