/*-------------------------------------------------------------------------
 *
 * messages.c
 *		Prepares a publisher's INSERT, and executes its TRUNCATE as a statement.
 *
 * The worker would truncate the tables without passing the utility hook.  As a statement, it takes its locks on all nodes, is
 * captured, and restarts sequences in the whole cluster.  The worker then gets the message with an empty list of tables.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_trigger.h"
#include "commands/trigger.h"
#include "executor/spi.h"
#include "libpq/pqformat.h"
#include "replication/logicalrelation.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"

#include "commands/sequence/sequence.h"
#include "subscription_private.h"

/* An XLogData message begins with its type, two positions and a time */
#define HEADER_BYTES	25

/* Of the publisher's current transaction */
static XLogRecPtr commit_lsn = InvalidXLogRecPtr;
static bool is_skipped = false;

/* Until a table is synchronized, its changes are applied by its own worker */
static bool
is_mine(const LogicalRepRelMapEntry *table)
{
	if (am_tablesync_worker())
		return table->localreloid == MyLogicalRepWorker->relid;
	return table->state == SUBREL_STATE_READY || (table->state == SUBREL_STATE_SYNCDONE && commit_lsn >= table->statelsn);
}

/* A table owner's trigger must not run with the privileges of the subscription's owner */
static void
act_for_trigger_owners(const List *tables)
{
	ListCell   *lc;

	foreach(lc, tables)
	{
		Relation	table = table_open(lfirst_oid(lc), NoLock);

		for (int i = 0; table->trigdesc != NULL && i < table->trigdesc->numtriggers; i++)
		{
			const Trigger *trigger = &table->trigdesc->triggers[i];

			if (TRIGGER_FOR_TRUNCATE(trigger->tgtype) &&
				(trigger->tgenabled == TRIGGER_FIRES_ALWAYS || trigger->tgenabled == TRIGGER_FIRES_ON_REPLICA))
				mtm_subscription_act_for(table->rd_rel->relowner);
		}
		table_close(table, NoLock);
	}
}

static void
truncate_tables(const List *remote_ids, bool restart_identity)
{
	const int	guc_level = NewGUCNestLevel();
	StringInfoData names;
	ListCell   *lc;
	Oid			user;
	int			sec_context;

	GetUserIdAndSecContext(&user, &sec_context);
	SPI_connect();
	initStringInfo(&names);
	foreach(lc, remote_ids)
	{
		/* this mode keeps new triggers out */
		LogicalRepRelMapEntry *table = logicalrep_rel_open(lfirst_oid(lc), RowExclusiveLock);
		const bool	partitioned = table->localrel->rd_rel->relkind == RELKIND_PARTITIONED_TABLE;

		if (is_mine(table))
		{
			act_for_trigger_owners(partitioned ? find_all_inheritors(table->localreloid, RowExclusiveLock, NULL) :
								   list_make1_oid(table->localreloid));
			appendStringInfo(&names, "%s%s%s", names.len > 0 ? ", " : "", partitioned ? "" : "ONLY ",
							 quote_qualified_identifier(get_namespace_name(RelationGetNamespace(table->localrel)),
														RelationGetRelationName(table->localrel)));
		}
		logicalrep_rel_close(table, NoLock);
	}
	if (names.len > 0 &&
		SPI_execute(psprintf("TRUNCATE %s%s", names.data, restart_identity ? " RESTART IDENTITY" : ""), false, 0) != SPI_OK_UTILITY)
		elog(ERROR, "could not truncate %s", names.data);
	SPI_finish();
	AtEOXact_GUC(false, guc_level);
	SetUserIdAndSecContext(user, sec_context);
}

/* Reserves the values of the identity columns that the publisher does not send */
static void
expect_insert(LogicalRepRelId remote_id)
{
	LogicalRepRelMapEntry *table = logicalrep_rel_open(remote_id, RowExclusiveLock);
	List	   *given = NIL;

	for (int i = 0; i < table->remoterel.natts; i++)
		given = lappend(given, makeString(table->remoterel.attnames[i]));
	mtm_sequence_expect_row(is_mine(table) ? mtm_identity_sequences(table->localreloid, given) : NIL);
	logicalrep_rel_close(table, NoLock);
}

void
mtm_subscription_message(char *data, int length)
{
	StringInfoData body = {data, length, length, HEADER_BYTES + 1};
	MemoryContext context = CurrentMemoryContext;

	if (length <= HEADER_BYTES || data[0] != 'w')
		return;
	if (data[HEADER_BYTES] == LOGICAL_REP_MSG_BEGIN)
	{
		commit_lsn = pq_getmsgint64(&body);
		is_skipped = commit_lsn == MySubscription->skiplsn;
	}
	if (is_skipped || (data[HEADER_BYTES] != LOGICAL_REP_MSG_INSERT && data[HEADER_BYTES] != LOGICAL_REP_MSG_TRUNCATE))
		return;
	SetCurrentStatementStartTimestamp();
	if (!IsTransactionState())
		StartTransactionCommand();
	MemoryContextSwitchTo(context);
	if (data[HEADER_BYTES] == LOGICAL_REP_MSG_INSERT)
		expect_insert(pq_getmsgint(&body, 4));
	else
	{
		bool		cascade;
		bool		restart_identity;
		List	   *tables = logicalrep_read_truncate(&body, &cascade, &restart_identity);

		PushActiveSnapshot(GetTransactionSnapshot());
		truncate_tables(tables, restart_identity);
		PopActiveSnapshot();
		/* the number of tables */
		memset(data + HEADER_BYTES + 1, 0, sizeof(uint32));
	}
}
