/*-------------------------------------------------------------------------
 *
 * after_commit.c
 *		What a session waits for after its commit: the local WAL, standbys, other nodes.
 *
 * The rules C5 to C7 of commit.c apply.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "replication/syncrep.h"
#include "storage/procsignal.h"
#include "tcop/pquery.h"
#include "utils/guc.h"
#include "utils/memutils.h"

#include "base/node/node.h"
#include "capture/writeset/capture.h"
#include "commands/ddl_conflicts/overlap.h"
#include "commands/wal/wal.h"
#include "consensus/commit_order/turn.h"
#include "commit_private.h"
#include "stable_output.h"

int			mtm_commit_wait;

static const struct config_enum_entry commit_wait_options[] = {
	{"origin", MTM_COMMIT_WAIT_ORIGIN, false},
	{"all", MTM_COMMIT_WAIT_ALL, false},
	{NULL, 0, false}
};

/* Things to do once the locks are gone */
static struct
{
	bool		pending;
	bool		prepared;		/* PREPARE TRANSACTION */
	bool		flush;			/* something depends on the local WAL */
	bool		wait_all;
	bool		wait_standbys;	/* synchronous ones */
	uint64		index;
	XLogRecPtr	lsn;			/* end of the record that made it visible */
}			after_commit;

/*
 * The client's next statement may need the new definitions on another node.  Even a strong read would wait too late
 * for a login, or for a new schema in its search_path.
 */
bool
mtm_commit_waits_for_all(void)
{
	return mtm_commit_wait == MTM_COMMIT_WAIT_ALL || (mtm_read_consistency == MTM_READ_STRONG && mtm_key_set_has_ddl()) ||
		mtm_overlap_has_statements();
}

/* C7: it would be served after the next line for the server log, as that of a slow statement */
static void
forget_late_cancel(void)
{
	if (QueryCancelPending && MyBackendType == B_BACKEND &&
		(ActivePortal == NULL || ActivePortal->commandTag == CMDTAG_COMMIT_PREPARED ||
		 ActivePortal->commandTag == CMDTAG_ROLLBACK_PREPARED))
		QueryCancelPending = false;
}

/*
 * Wait, after commit and without locks, until every online node has applied
 * index.  As with synchronous replication, a cancel only ends the wait.
 */
static void
sleep_until_applied(uint64 index)
{
	uint64		upto = pg_atomic_read_u64(&mtm_turn->wait_all_upto);

	while (upto < index &&
		   !pg_atomic_compare_exchange_u64(&mtm_turn->wait_all_upto, &upto, index))
		;
	mtm_wake_worker();
	ConditionVariablePrepareToSleep(&mtm_turn->applied_all_cv);
	while (pg_atomic_read_u64(&mtm_turn->applied_all) < index)
	{
		if (ProcDiePending || QueryCancelPending)
		{
			QueryCancelPending = false;
			ereport(WARNING,
					(errmsg("canceling the wait for the other nodes due to user request"),
					 errdetail("The transaction has already committed in the cluster, but might not be visible on every node.")));
			break;
		}
		if (mtm_shared->node_state != ORDER_NODE_ONLINE)
		{
			ereport(WARNING,
					(errmsg("canceling the wait for the other nodes because this node is not online"),
					 errdetail("The transaction has already committed in the cluster, but might not be visible on every node.")));
			break;
		}
		mtm_wait(100, MTM_WAIT_ALL_NODES,.index = index,.cv = &mtm_turn->applied_all_cv);
		/* Interrupts are held during a commit.  A barrier only closes files, which is safe here. */
		if (ProcSignalBarrierPending)
			ProcessProcSignalBarrier();
	}
	ConditionVariableCancelSleep();
}

/* C6: whatever goes wrong there, the transaction is committed */
static void
wait_applied_everywhere(uint64 index)
{
	MemoryContext context = CurrentMemoryContext;
	uint32		held = InterruptHoldoffCount;

	PG_TRY();
	{
		sleep_until_applied(index);
	}
	PG_CATCH();
	{
		MemoryContextSwitchTo(context);
		FlushErrorState();
		InterruptHoldoffCount = held;
		ConditionVariableCancelSleep();
		ereport(WARNING,
				(errmsg("could not wait for the other nodes"),
				 errdetail("The transaction has already committed in the cluster, but might not be visible on every node.")));
	}
	PG_END_TRY();
}

static void
wait_after_commit(void *arg)
{
	after_commit.pending = false;
	Assert(after_commit.flush || !after_commit.wait_standbys);
	if (after_commit.flush)
		XLogFlush(after_commit.lsn);
	if (after_commit.wait_standbys)
		SyncRepWaitForLSN(after_commit.lsn, true);
	if (after_commit.wait_all)
		wait_applied_everywhere(after_commit.index);
	forget_late_cancel();
}

/*
 * C5: PostgreSQL lets go of a prepared transaction after it has released all
 * resources, so that is too early: who would end it meanwhile, in its turn, would
 * wait for us, and with it the order for which we wait.  The memory goes later.
 */
static void
wait_when_detached(void)
{
	static MemoryContextCallback callback;

	callback.func = wait_after_commit;
	callback.arg = NULL;
	MemoryContextRegisterResetCallback(TopTransactionContext, &callback);
}

void
mtm_after_commit_plan(void)
{
	after_commit.prepared = false;
	after_commit.wait_standbys = mtm_wal_waits_for_standbys();
	after_commit.flush = mtm_writeset_wrote_local() || mtm_wal_commit_needs_flush();
	after_commit.wait_all = mtm_commit_waits_for_all();
}

void
mtm_after_commit_begin(uint64 index, XLogRecPtr lsn)
{
	Assert(InterruptHoldoffCount > 0);
	mtm_output_reveals(index);
	after_commit.index = index;
	after_commit.lsn = lsn;
	after_commit.pending = after_commit.flush || after_commit.wait_all;
	/* else it ends those waits first */
	if (!after_commit.pending)
		forget_late_cancel();
}

void
mtm_after_commit_prepared(void)
{
	after_commit.prepared = true;
	if (after_commit.pending)
		wait_when_detached();
}

void
mtm_commit_locks_released(bool commit)
{
	if (!after_commit.pending || after_commit.prepared)
		return;
	if (commit)
		wait_after_commit(NULL);
	else
		after_commit.pending = false;
}

void
mtm_after_commit_init(void)
{
	DefineCustomEnumVariable("multimaster.commit_wait",
							 "Sets which nodes a commit waits for.",
							 "\"origin\": durable on a majority and visible here; \"all\": also visible on every online node.",
							 &mtm_commit_wait,
							 MTM_COMMIT_WAIT_ORIGIN, commit_wait_options, PGC_USERSET, 0,
							 NULL, NULL, NULL);
}
