/*-------------------------------------------------------------------------
 *
 * mark.c
 *		Making the sessions take corresponding snapshots.
 *
 * This is the coordinator's side of snapshot.c.  README.md explains the three kinds
 * of marks.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "common/pg_prng.h"
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "utils/resowner.h"
#include "utils/timestamp.h"

#include "async/ddl_agreement/agree.h"
#include "base/peer/peer.h"
#include "coordinator.h"

/* Small tables share a mark, but an old one holds back VACUUM and is likely to meet DDL */
#define REUSE_MS	2000

static void
run_everywhere(MtmVerify *verify, const char *query)
{
	(void) mtm_verify_run(verify, verify->marked, query, 0, NULL);
}

static void
take_snapshots(MtmVerify *verify)
{
	run_everywhere(verify, "SELECT mtm.verify_take_snapshot()");
}

/* Any node that accepts writes can commit the mark.  Ours is the closest, so it is tried first. */
static void
commit_mark(MtmVerify *verify, int token)
{
	MtmVerifySession *marker = &verify->marker;
	char	   *query = psprintf("SELECT mtm.verify_commit_mark(%d)", token);

	if (marker->conn != NULL && mtm_session_run(verify, marker, query))
		return;
	for (int i = 0; i < MTM_MAX_NODES; i++)
	{
		int			id = (mtm_my_id() + MTM_MAX_NODES - 1 + i) % MTM_MAX_NODES + 1;

		if (!(verify->marked & MTM_NODE_BIT(id)))
			continue;
		mtm_session_close(marker);
		marker->conninfo = verify->sessions[id].conninfo;
		if (mtm_session_connect(verify, marker) &&
			mtm_session_run(verify, marker, psprintf("SET statement_timeout = %d", mtm_verify_timeout)) &&
			mtm_session_run(verify, marker, query))
			return;
	}
	mtm_foreach_node(id, verify->marked)
		mtm_session_set_problem(verify, &verify->sessions[id],
								psprintf("could not take a common snapshot: %s", marker->problem));
	verify->marked = 0;
}

/* Waits until every node has merged all changes that any of them has now */
static void
wait_for_merges(MtmVerify *verify)
{
	StringInfoData positions;
	MtmNodeSet	nodes;

	run_everywhere(verify, "SELECT upto FROM mtm.verify_positions() ORDER BY node");
	nodes = verify->marked;
	initStringInfo(&positions);
	for (int origin = 1; origin <= MTM_MAX_NODES; origin++)
	{
		MtmNodeSet	sources = 0;
		int64		newest = 0;

		/* the nodes forward to each other what they have received from one that is down */
		if (verify->members & MTM_NODE_BIT(origin))
			sources = (nodes & MTM_NODE_BIT(origin)) ? MTM_NODE_BIT(origin) : nodes;
		mtm_foreach_node(id, sources)
			newest = Max(newest, strtoi64(PQgetvalue(mtm_verify_result(verify, id), origin - 1, 0), NULL, 10));
		appendStringInfo(&positions, "%s" INT64_FORMAT, origin > 1 ? "," : "", newest);
	}
	run_everywhere(verify, psprintf("SELECT mtm.merge_all('{%s}', %d)", positions.data, mtm_verify_timeout));

	/* a node that has used up the timeout does not get another one */
	mtm_foreach_node(id, nodes & ~verify->marked)
		verify->sessions[id].transient = false;
}

/* Takes the snapshots while writers are paused as for DDL.  False if they could not be paused. */
static bool
take_exact_snapshots(MtmVerify *verify)
{
	MemoryContext context = CurrentMemoryContext;
	ResourceOwner owner = CurrentResourceOwner;
	ErrorData  *volatile error = NULL;

	if (verify->exact_problem != NULL || (verify->marked | verify->excluded) != verify->members)
		return false;
	BeginInternalSubTransaction(NULL);
	MemoryContextSwitchTo(context);
	PG_TRY();
	{
		mtm_agree_begin();
		take_snapshots(verify);
	}
	PG_CATCH();
	{
		MemoryContextSwitchTo(context);
		error = CopyErrorData();
		FlushErrorState();
	}
	PG_END_TRY();

	/* this lets the writers continue */
	RollbackAndReleaseCurrentSubTransaction();
	MemoryContextSwitchTo(context);
	CurrentResourceOwner = owner;

	if (error == NULL)
		return true;
	if (error->sqlerrcode != ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE)
		ReThrowError(error);
	verify->exact_problem = MemoryContextStrdup(verify->context, error->detail ? error->detail : error->message);
	return false;
}

static void
mark_asynchronous(MtmVerify *verify, bool confirm)
{
	/* the caller has paused the writers already */
	if (mtm_agree_has_begun() && !mtm_agree_is_confined())
	{
		take_snapshots(verify);
		return;
	}

	/* catching up first shortens the pause, or leaves fewer rows in transit */
	wait_for_merges(verify);
	if (confirm && verify->options.exact && take_exact_snapshots(verify))
		return;
	take_snapshots(verify);
	for (int i = 1; confirm && i < MTM_MARK_SNAPSHOTS; i++)
	{
		wait_for_merges(verify);
		take_snapshots(verify);
	}
}

void
mtm_verify_release(MtmVerify *verify)
{
	/* an excluded node keeps its problem; its failed transaction holds nothing */
	verify->marked = 0;
	mtm_foreach_node(id, verify->members & ~verify->excluded)
	{
		if (verify->sessions[id].conn != NULL && PQtransactionStatus(mtm_remote_conn(verify->sessions[id].conn)) != PQTRANS_IDLE)
			verify->marked |= MTM_NODE_BIT(id);
	}
	run_everywhere(verify, "ROLLBACK");
	verify->marked = 0;
	verify->reuse_until = 0;
}

/* The command mtm or one of our workers.  Any other caller might go on to read through a new index. */
static bool
caller_only_compares(void)
{
	if (IsolationUsesXactSnapshot() || IsTransactionBlock())
		return false;
	if (MyBgworkerEntry != NULL)
		return strcmp(MyBgworkerEntry->bgw_library_name, "multimaster") == 0;
	return MyProcPort != NULL && mtm_is_ours(MyProcPort);
}

MtmNodeSet
mtm_verify_mark(MtmVerify *verify, bool confirm)
{
	int			token = (int) pg_prng_uint64_range(&pg_global_prng_state, 1, INT_MAX);
	MtmNodeSet	connected = 0;

	if (caller_only_compares())
		mtm_verify_unblock_index_builds();
	mtm_verify_release(verify);
	mtm_foreach_node(id, verify->members & ~verify->excluded)
	{
		MtmVerifySession *session = &verify->sessions[id];

		if (session->conn != NULL ||
			(mtm_steady_time() >= session->reconnect_at && mtm_session_connect(verify, session)))
			connected |= MTM_NODE_BIT(id);
	}
	verify->marked = connected;
	mtm_foreach_node(id, connected)
		(void) mtm_verify_run(verify, MTM_NODE_BIT(id),
							  psprintf("BEGIN ISOLATION LEVEL REPEATABLE READ;"
									   " SELECT mtm.verify_prepare_mark('" INT64_FORMAT "', %d, %d)",
									   (int64) mtm_shared->cluster, id, token), 0, NULL);
	if (mtm_shared->eventual)
		mark_asynchronous(verify, confirm);
	else if (verify->marked != 0)
	{
		commit_mark(verify, token);
		take_snapshots(verify);
	}

	mtm_foreach_node(id, connected & ~verify->marked)
	{
		if (!verify->sessions[id].transient)
			mtm_session_close(&verify->sessions[id]);
	}
	if (!mtm_verify_should_retry(verify))
		verify->reuse_until = TimestampTzPlusMilliseconds(mtm_steady_time(), REUSE_MS);
	return verify->marked;
}
