/*-------------------------------------------------------------------------
 *
 * wait_for.c
 *		Waits for another node's commit.  Success promises that later queries see it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "tcop/pquery.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "async/journal/journal.h"
#include "base/compat/proc.h"
#include "consensus/commit_order/turn.h"
#include "admin.h"

PG_FUNCTION_INFO_V1(mtm_wait_for);
PG_FUNCTION_INFO_V1(mtm_wait_for_node);

/* What this session has waited for, in one series of positions */
typedef struct Awaited
{
	int64		highest;
	int64		before;			/* in earlier transactions */
	LocalTransactionId lxid;
} Awaited;

static LocalTransactionId too_old_in = InvalidLocalTransactionId;

/* Called after every successful wait for a position whose transactions are not known */
static bool
snapshot_may_lack(Awaited *awaited, int64 position)
{
	Snapshot	snapshot;
	Snapshot	latest;

	/* this lets a retry succeed on a busy server */
	if (awaited->lxid != mtm_proc_lxid(MyProc))
		awaited->before = awaited->highest;
	awaited->lxid = mtm_proc_lxid(MyProc);
	awaited->highest = Max(awaited->highest, position);
	if (!IsolationUsesXactSnapshot() || position <= awaited->before)
		return false;

	/* has any transaction ended since? */
	snapshot = GetTransactionSnapshot();
	latest = GetLatestSnapshot();
	return latest->xmax != snapshot->xmax || latest->xcnt != snapshot->xcnt || latest->subxcnt != snapshot->subxcnt;
}

static void
fail(void)
{
	ereport(ERROR,
			(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
			 errmsg("the snapshot of this transaction may be older than the commit that it waited for"),
			 errhint("Retry the transaction, or wait in a separate transaction before it begins.")));
}

/*
 * A statement that only waits must succeed at any isolation level, but we cannot tell whether a pipeline will continue
 * its transaction.  A function that calls us may be in the middle of a scan, unless it is the wrapper in the bdr extension.
 */
static void
refuse_snapshot(FunctionCallInfo fcinfo)
{
	const QueryDesc *query = ActivePortal != NULL ? ActivePortal->queryDesc : NULL;

	if (IsTransactionBlock() || query == NULL || query->plannedstmt->relationOids != NIL ||
		(query->estate->es_query_cxt != fcinfo->flinfo->fn_mcxt && strcasestr(query->sourceText, "wait_for_apply_queue") == NULL))
		fail();
	too_old_in = mtm_proc_lxid(MyProc);
}

void
mtm_old_snapshot_read(void)
{
	if (too_old_in == mtm_proc_lxid(MyProc))
		fail();
}

/* wait_for(token bigint, timeout interval): true when applied, false at timeout */
Datum
mtm_wait_for(PG_FUNCTION_ARGS)
{
	static Awaited awaited;
	int64		token;
	int64		timeout_ms = -1;
	MtmNodeConfig copied;
	bool		on_copy;

	mtm_require_loaded();
	if (PG_ARGISNULL(0))
		PG_RETURN_NULL();
	token = PG_GETARG_INT64(0);
	if (token < 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("invalid token: %lld", (long long) token),
				 errhint("Use a value that mtm.last_commit() returned.")));
	if (!PG_ARGISNULL(1))
	{
		timeout_ms = mtm_timeout_ms(PG_GETARG_INTERVAL_P(1));
		if (timeout_ms < 0)
			ereport(ERROR,
					(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
					 errmsg("timeout must not be negative")));
	}
	on_copy = mtm_copied_load(&copied);
	if (!(on_copy ? mtm_copied_wait(&copied, (uint64) token, timeout_ms) : mtm_wait_applied((uint64) token, timeout_ms)))
		PG_RETURN_BOOL(false);
	if (on_copy ? snapshot_may_lack(&awaited, token) :
		IsolationUsesXactSnapshot() && mtm_snapshot_index(GetTransactionSnapshot()).low < (uint64) token)
		refuse_snapshot(fcinfo);
	PG_RETURN_BOOL(true);
}

/* wait_for_node(node int, position int8, timeout interval) */
Datum
mtm_wait_for_node(PG_FUNCTION_ARGS)
{
	static Awaited awaited[MTM_MAX_NODES + 1];
	int			node;

	if (PG_ARGISNULL(0) || PG_ARGISNULL(1))
		PG_RETURN_NULL();
	mtm_require_loaded();
	mtm_require_asynchronous_node("In a synchronous cluster, use mtm.wait_for().");
	mtm_journal_load();
	node = PG_GETARG_INT32(0);
	if (node < 1 || node > MTM_MAX_NODES || mtm_shared->member[node].id == 0)
		ereport(ERROR, (errcode(ERRCODE_UNDEFINED_OBJECT), errmsg("there is no node %d", node), errhint("See mtm.members.")));
	if (!mtm_wait_merged(node, PG_GETARG_INT64(1), PG_ARGISNULL(2) ? -1 : Max(0, mtm_timeout_ms(PG_GETARG_INTERVAL_P(2)))))
		PG_RETURN_BOOL(false);
	if (snapshot_may_lack(&awaited[node], PG_GETARG_INT64(1)))
		refuse_snapshot(fcinfo);
	PG_RETURN_BOOL(true);
}
