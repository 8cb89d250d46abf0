/*-------------------------------------------------------------------------
 *
 * in_turn.c
 *		VACUUM FULL, CLUSTER and REINDEX on one node after the other.
 *
 * Who is at work holds a lock of each node that is online, taken in the order
 * of their ids: so there is one at a time in the cluster.  It is a lock of this
 * session here and of its connections there, and goes with them.  What a session
 * has left behind that ended early is waited for.
 *
 * A node is asked to do its share by a row in its mtm.builds.  It is done when
 * the node has caught up with the log again; then it is the next one's turn.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "fmgr.h"
#include "miscadmin.h"
#include "nodes/parsenodes.h"
#include "storage/ipc.h"
#include "storage/lock.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "consensus/worker/consensus.h"
#include "locks/manager/lock.h"
#include "base/node/node.h"
#include "base/peer/peer.h"
#include "consensus/commit_order/turn.h"
#include "concurrent_private.h"

PG_FUNCTION_INFO_V1(mtm_hold_maintenance);
PG_FUNCTION_INFO_V1(mtm_queue_statement);
PG_FUNCTION_INFO_V1(mtm_cancel_build);

#define ASK_MIN_MS			5
#define ASK_MAX_MS			500
#define TRY_MS				1000
#define STALL_MS			2000
#define DROPPED_OUT_MS		5000
/* for a node that is there and busy */
#define CANCEL_TIMEOUT_S	30
/* before that it is not worth a message */
#define TELL_MS				10000

struct MtmInTurn
{
	const char *name;
	bool		exclusive;
	TimestampTz began;
	bool		told;			/* that it waits */
	bool		held;			/* our own node's lock */
	MtmRemote  *conn[MTM_MAX_NODES + 1];
	int64		running_id;		/* 0, or what may run on the next */
	int			running_node;
	bool		done[MTM_MAX_NODES + 1];
	char	   *error;			/* of the first node that failed */
	int			error_node;
};

static void
nap(long ms, int node)
{
	/* We may be waiting for a REINDEX CONCURRENTLY, which waits for all older snapshots */
	InvalidateCatalogSnapshot();
	mtm_wait(ms, MTM_WAIT_MAINTENANCE,.node = node);
}

/* ---- the other nodes ---- */

/* Other nodes with a database; a copy that no lock protects */
static MtmMemberStatus *
others(void)
{
	MtmMemberStatus *members = palloc(sizeof(MtmMemberStatus) * (MTM_MAX_NODES + 1));

	mtm_members_copy(members);
	for (int node = 1; node <= MTM_MAX_NODES; node++)
	{
		if (node == mtm_my_id() || members[node].referee || members[node].kind == RAFT_REFEREE)
			members[node].id = 0;
	}
	return members;
}

/*
 * Has a node that still answers been out of the cluster for a while?  One that only lags may do so because of the very work that
 * we are waiting for.  *alive_at is the caller's memory of when it last took part.
 */
static bool
has_dropped_out(int node, TimestampTz *alive_at)
{
	MtmMemberStatus *members = others();
	const MtmMemberStatus *m = &members[node];

	if (mtm_member_is_online(m) || (m->connected && (m->state == ORDER_NODE_RECOVERY || m->state == ORDER_NODE_CATCHUP)))
		*alive_at = mtm_steady_time();
	pfree(members);
	return TimestampDifferenceExceeds(*alive_at, mtm_steady_time(), DROPPED_OUT_MS);
}

/* ---- one at a time ---- */

/*
 * A tag that PostgreSQL itself has no use for, of the lock method whose locks
 * outlive a transaction that fails: pg_locks shows "userlock", and what looks
 * for advisory locks does not find it.  All databases use the same, because they share the applier.
 */
static void
set_tag(LOCKTAG *tag)
{
	SET_LOCKTAG_ADVISORY(*tag, mtm_shared != NULL ? mtm_shared->database_oid : MyDatabaseId, 0, 0, 0);
	tag->locktag_type = LOCKTAG_USERLOCK;
}

/* False: somebody else has it */
static bool
try_hold(void)
{
	LOCKTAG		tag;
	TimestampTz since = mtm_steady_time();

	set_tag(&tag);
	for (;;)
	{
		if (LockAcquire(&tag, ExclusiveLock, true, true) != LOCKACQUIRE_NOT_AVAIL)
		{
			if (!mtm_queue_has_statement())
				return true;
			/* of a session that is gone */
			(void) LockRelease(&tag, ExclusiveLock, true);
		}
		if (TimestampDifferenceExceeds(since, mtm_steady_time(), TRY_MS))
			return false;
		nap(ASK_MAX_MS / 5, 0);
	}
}

/* hold_maintenance() returns boolean: false: somebody else does */
Datum
mtm_hold_maintenance(PG_FUNCTION_ARGS)
{
	mtm_require_member();
	PG_RETURN_BOOL(try_hold());
}

/* A node's role need not be superuser: it has nothing else done in others' names */
static void
require_maintenance(const char *query)
{
	List	   *raws = pg_parse_query(query);
	ListCell   *lc;

	foreach(lc, raws)
	{
		Node	   *stmt = lfirst_node(RawStmt, lc)->stmt;

		if (list_length(raws) != 1 ||
			!(IsA(stmt, VacuumStmt) || IsA(stmt, ClusterStmt) || IsA(stmt, ReindexStmt)))
			ereport(ERROR,
					(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
					 errmsg("only one VACUUM, CLUSTER or REINDEX can be queued")));
	}
}

/* False if this node is not online and applies nothing, so that the others must not wait for it */
static bool
wait_applied(uint64 upto)
{
	uint64		before = mtm_turn_applied();

	while (mtm_my_id() != 0 && !mtm_shared->disabled && !mtm_wait_applied(upto, STALL_MS))
	{
		if (!mtm_serves() && mtm_turn_applied() == before)
			return false;
		before = mtm_turn_applied();
	}
	return true;
}

/*
 * queue_statement(id int8, role name, query text, after int8, settings text[]): for
 * the builder, when this node has what the asking one had
 */
Datum
mtm_queue_statement(PG_FUNCTION_ARGS)
{
	MtmBuild	build = {.what = MTM_BUILD_STATEMENT,.state = MTM_STATE_QUEUED};

	mtm_require_member();
	require_maintenance(text_to_cstring(PG_GETARG_TEXT_PP(2)));
	/* the caller skips a node whose connection ends */
	if (!wait_applied((uint64) PG_GETARG_INT64(3)))
		mtm_refuse(FATAL, MTM_REFUSED_STATEMENT);
	build.id = PG_GETARG_INT64(0);
	build.role = pstrdup(NameStr(*PG_GETARG_NAME(1)));
	build.name = text_to_cstring(PG_GETARG_TEXT_PP(2));
	build.settings = OidOutputFunctionCall(F_ARRAY_OUT, PG_GETARG_DATUM(4));
	mtm_queue_add(&build, true);
	PG_RETURN_VOID();
}

/* cancel_build(id int8): the statement that it is a part of was cancelled */
Datum
mtm_cancel_build(PG_FUNCTION_ARGS)
{
	mtm_require_member();
	if (mtm_queue_abandon(PG_GETARG_INT64(0)))
		mtm_worker_cancel();
	PG_RETURN_VOID();
}

static void
keep_waiting(MtmInTurn *turn)
{
	if (mtm_others_have_lock_timeout() && TimestampDifferenceExceeds(turn->began, mtm_steady_time(), LockTimeout))
		ereport(ERROR,
				(errcode(ERRCODE_LOCK_NOT_AVAILABLE),
				 errmsg("canceling statement due to lock timeout"),
				 errdetail("Another VACUUM FULL, CLUSTER or REINDEX is running in the cluster.")));
	if (turn->told || !TimestampDifferenceExceeds(turn->began, mtm_steady_time(), TELL_MS))
		return;
	turn->told = true;
	ereport(NOTICE,
			(errmsg("%s waits for another VACUUM FULL, CLUSTER or REINDEX in the cluster to end",
					turn->name)));
}

/* Its turn would come, but it is not there any more: we do without it */
static void
hold_node(MtmInTurn *turn, int node)
{
	char	   *error;
	char	   *answer;
	TimestampTz alive_at = mtm_steady_time();

	turn->conn[node] = mtm_remote_open((MtmRemoteOptions) {.member = node,.context = GetMemoryChunkContext(turn)}, &error);
	if (turn->conn[node] == NULL)
		mtm_remote_check_access(node);
	while (turn->exclusive && turn->conn[node] != NULL)
	{
		answer = mtm_remote_query(turn->conn[node], "SELECT mtm.hold_maintenance()", 0, NULL, &error);
		if (error != NULL || has_dropped_out(node, &alive_at))
		{
			mtm_remote_close(turn->conn[node]);
			turn->conn[node] = NULL;
		}
		else if (answer != NULL && strcmp(answer, "t") == 0)
			break;
		else
			keep_waiting(turn);
	}
}

MtmInTurn *
mtm_in_turn_begin(const char *name, bool everywhere, bool exclusive)
{
	MtmInTurn  *turn = palloc0(sizeof(*turn));
	MtmMemberStatus *members = others();

	turn->name = name;
	turn->exclusive = exclusive;
	turn->began = mtm_steady_time();
	PG_TRY();
	{
		for (int node = 1; node <= MTM_MAX_NODES; node++)
		{
			if (node == mtm_my_id() && exclusive)
			{
				while (!try_hold())
					keep_waiting(turn);
				turn->held = true;
			}
			else if (everywhere && members[node].id != 0 && mtm_member_is_online(&members[node]))
				hold_node(turn, node);
		}
	}
	PG_CATCH();
	{
		mtm_in_turn_end(turn);
		PG_RE_THROW();
	}
	PG_END_TRY();
	pfree(members);
	return turn;
}

/* ---- the end, whatever it is ---- */

/* Runs when the session is canceled or terminated.  The other node would keep the table locked for everybody. */
static void
cancel_running(int code, Datum arg)
{
	MtmInTurn  *turn = (MtmInTurn *) DatumGetPointer(arg);
	MtmRemote  *conn = turn->conn[turn->running_node];
	char		id[24];
	const char *parameter[] = {id};
	char	   *error;

	if (turn->running_id == 0 || conn == NULL)
		return;
	snprintf(id, sizeof(id), INT64_FORMAT, turn->running_id);
	HOLD_INTERRUPTS();
	mtm_remote_set_timeout(conn, CANCEL_TIMEOUT_S);
	(void) mtm_remote_query(conn, "SELECT mtm.cancel_build($1)", 1, parameter, &error);
	RESUME_INTERRUPTS();
}

void
mtm_in_turn_end(MtmInTurn *turn)
{
	LOCKTAG		tag;

	for (int node = 1; node <= MTM_MAX_NODES; node++)
	{
		mtm_remote_close(turn->conn[node]);
		turn->conn[node] = NULL;
	}
	if (turn->held)
	{
		set_tag(&tag);
		(void) LockRelease(&tag, ExclusiveLock, true);
		turn->held = false;
	}
}

/* ---- the turns ---- */

void
mtm_in_turn_catch_up(void)
{
	uint64		upto;

	SpinLockAcquire(&mtm_turn->mutex);
	upto = mtm_turn->decided;
	SpinLockRelease(&mtm_turn->mutex);
	if (wait_applied(upto))
		mtm_excuse_lag();
}

static void
note_failure(MtmInTurn *turn, int node, const char *error)
{
	if (turn->error != NULL)
	{
		ereport(WARNING,
				(errmsg("%s failed on node %d: %s", turn->name, node, error)));
		return;
	}
	turn->error = pstrdup(error);
	turn->error_node = node;
}

/* "state applied error"; true if it is over */
static bool
take_answer(MtmInTurn *turn, int node, const char *answer)
{
	char		state[32];
	unsigned long long applied;
	int			error_at = 0;

	if (sscanf(answer, "%31s %llu %n", state, &applied, &error_at) < 2)
		return false;
	if (strcmp(state, MTM_STATE_FAILED) == 0)
		note_failure(turn, node, answer + error_at);
	else if (strcmp(state, MTM_STATE_DONE) == 0)
		turn->done[node] = true;
	else
		return false;
	return true;
}

static void
tell_lost(const MtmInTurn *turn, int node)
{
	ereport(WARNING,
			(errmsg("node %d stopped before it was done with %s", node, turn->name),
			 errhint("The node continues when it restarts.  See mtm.builds there for the result.")));
}

/* False: it is not there */
static bool
ask_to_begin(MtmInTurn *turn, int node, int64 id, const char *text)
{
	char		id_text[24];
	char		after[24];
	const char *parameters[] = {id_text, GetUserNameFromId(GetUserId(), false), text, after,
	mtm_build_settings()};
	char	   *error;

	if (turn->conn[node] == NULL)
		return false;
	snprintf(id_text, sizeof(id_text), INT64_FORMAT, id);
	snprintf(after, sizeof(after), UINT64_FORMAT, pg_atomic_read_u64(&mtm_turn->applied));
	(void) mtm_remote_query(turn->conn[node], "SELECT mtm.queue_statement($1, $2, $3, $4, $5)", 5, parameters, &error);
	if (error == NULL)
		return true;
	if (mtm_remote_conn(turn->conn[node]) != NULL)
	{
		note_failure(turn, node, error);
		return true;
	}
	return false;
}

static void
wait_for(MtmInTurn *turn, int node, int64 id)
{
	char		id_text[24];
	const char *parameter[] = {id_text};
	long		ms = ASK_MIN_MS;
	TimestampTz alive_at = mtm_steady_time();

	snprintf(id_text, sizeof(id_text), INT64_FORMAT, id);
	for (;;)
	{
		char	   *error;
		char	   *answer = mtm_remote_query(turn->conn[node], "SELECT mtm.build_state($1)", 1, parameter, &error);

		if (error != NULL || has_dropped_out(node, &alive_at))
		{
			tell_lost(turn, node);
			return;
		}
		if (answer != NULL && take_answer(turn, node, answer))
			return;
		if (mtm_others_have_lock_timeout())
			mtm_others_check_lock_wait(node, mtm_remote_query(turn->conn[node], MTM_LOCK_WAIT_QUERY, 0, NULL, &error));
		nap(ms, node);
		ms = Min(ms * 2, ASK_MAX_MS);
	}
}

static void
report_failure(const MtmInTurn *turn)
{
	StringInfoData nodes;

	initStringInfo(&nodes);
	appendStringInfo(&nodes, "%d", mtm_my_id());
	for (int node = 1; node <= MTM_MAX_NODES; node++)
	{
		if (turn->done[node])
			appendStringInfo(&nodes, ", %d", node);
	}
	ereport(ERROR,
			(errcode(mtm_build_error_code(turn->error)),
			 errmsg("%s failed on node %d: %s", turn->name, turn->error_node, turn->error),
			 errdetail("It has completed on: %s.", nodes.data),
			 errhint("Retry it, or run it on that node alone with multimaster.maintenance set to \"local\".")));
}

static void
run_on_others(MtmInTurn *turn, int64 id, const char *text)
{
	MtmMemberStatus *members = others();

	for (int node = 1; node <= MTM_MAX_NODES; node++)
	{
		if (members[node].id == 0)
			continue;
		/* from here on: the node may have begun before we know of it */
		turn->running_node = node;
		turn->running_id = id;
		if (!ask_to_begin(turn, node, id, text))
		{
			turn->running_id = 0;
			ereport(WARNING,
					(errmsg("%s was not executed on node %d, which is not online", turn->name, node),
					 errhint("When the node is back, run the command there with multimaster.maintenance set to \"local\".")));
			continue;
		}
		if (turn->error_node != node)
		{
			mtm_statement_timer_restart();
			mtm_locker_await_builders(UINT32_C(1) << node);
			wait_for(turn, node, id);
			mtm_locker_await_builders(0);
		}
		turn->running_id = 0;
	}
	pfree(members);
}

void
mtm_in_turn_others(MtmInTurn *turn, int64 id, const char *text)
{
	PG_ENSURE_ERROR_CLEANUP(cancel_running, PointerGetDatum(turn));
	run_on_others(turn, id, text);
	PG_END_ENSURE_ERROR_CLEANUP(cancel_running, PointerGetDatum(turn));
	if (turn->error != NULL)
		report_failure(turn);
}
