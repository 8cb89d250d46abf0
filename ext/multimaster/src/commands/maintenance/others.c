/*-------------------------------------------------------------------------
 *
 * others.c
 *		The session that gave the statement waits for the other nodes, by
 *		asking them.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "storage/proc.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "locks/manager/lock.h"
#include "base/node/node.h"
#include "base/peer/peer.h"
#include "consensus/commit_order/turn.h"
#include "locks/tables/table_lock.h"
#include "concurrent_private.h"

#define ASK_MIN_MS			5
#define ASK_MAX_MS			500
/* After this time the user is told who is waited for */
#define NOTICE_MS			10000
#define CANCEL_TIMEOUT_S	2

typedef struct Other
{
	MtmRemote  *conn;
	bool		ready;			/* it is in the state that is waited for */
	bool		told;			/* the user knows that it is waited for */
	uint64		applied;		/* its applied index then */
} Other;

typedef struct Wait
{
	int64		id;
	const char *state;
	const char *name;
	bool		everybody;
	TimestampTz since;
	Other		other[MTM_MAX_NODES + 1];
} Wait;

static void
disconnect(Other *other)
{
	mtm_remote_close(other->conn);
	other->conn = NULL;
}

static void
failed(const Wait *wait, int node, const char *error)
{
	ereport(ERROR,
			(errcode(mtm_build_error_code(error)),
			 errmsg("index \"%s\" could not be built on node %d", wait->name, node),
			 errdetail_internal("%s", error),
			 errhint("The index exists on every node but is invalid.  Drop it and retry.")));
}

/* "state applied error" of that node */
static void
take_answer(const Wait *wait, int node, Other *other, const char *answer)
{
	char		state[32];
	unsigned long long applied;
	int			error_at = 0;

	if (sscanf(answer, "%31s %llu %n", state, &applied, &error_at) < 2)
		return;
	if (strcmp(state, MTM_STATE_FAILED) == 0)
		failed(wait, node, answer + error_at);
	if (strcmp(state, wait->state) == 0 || strcmp(state, MTM_STATE_DONE) == 0)
	{
		other->ready = true;
		other->applied = applied;
	}
}

bool
mtm_others_have_lock_timeout(void)
{
	return LockTimeout > 0 && mtm_claims_apply() && mtm_table_locks_apply();
}

void
mtm_others_check_lock_wait(int node, const char *answer)
{
	if (answer != NULL && strtoi64(answer, NULL, 10) >= LockTimeout)
		ereport(ERROR,
				(errcode(ERRCODE_LOCK_NOT_AVAILABLE),
				 errmsg("canceling statement due to lock timeout"),
				 errdetail("The lock is held on node %d.", node)));
}

static void
ask(const Wait *wait, int node, Other *other)
{
	char	   *error;
	char	   *answer;
	char		id[24];
	const char *parameter[] = {id};

	if (other->conn == NULL)
		other->conn = mtm_remote_connect_member(node, &error);
	if (other->conn == NULL)
	{
		mtm_remote_check_access(node);
		return;
	}
	snprintf(id, sizeof(id), INT64_FORMAT, wait->id);
	answer = mtm_remote_query(other->conn, "SELECT mtm.build_state($1)", 1, parameter, &error);
	if (error != NULL)
		disconnect(other);
	else if (answer != NULL)
		take_answer(wait, node, other, answer);
	if (other->conn != NULL && !other->ready && mtm_others_have_lock_timeout())
		mtm_others_check_lock_wait(node, mtm_remote_query(other->conn, MTM_LOCK_WAIT_QUERY, 0, NULL, &error));
}

static void
tell(Wait *wait, int node, const MtmMemberStatus *member)
{
	Other	   *other = &wait->other[node];

	if (other->told || !TimestampDifferenceExceeds(wait->since, mtm_steady_time(), NOTICE_MS))
		return;
	other->told = true;
	if (mtm_member_is_online(member))
		ereport(NOTICE,
				(errmsg("waiting for index \"%s\" to be built on node %d", wait->name, node),
				 errhint("See mtm.builds on that node for its progress.")));
	else
		ereport(NOTICE,
				(errmsg("waiting for node %d, which is not online, to build index \"%s\"",
						node, wait->name),
				 errhint("If you cancel the statement, an invalid index is left behind.")));
}

/* One round; true if nobody is waited for any more */
static bool
ask_all(Wait *wait)
{
	MtmMemberStatus *members = palloc(sizeof(MtmMemberStatus) * (MTM_MAX_NODES + 1));
	uint32		awaited = 0;

	mtm_members_copy(members);
	for (int node = 1; node <= MTM_MAX_NODES; node++)
	{
		const MtmMemberStatus *member = &members[node];
		Other	   *other = &wait->other[node];

		if (member->id == 0 || member->referee || member->kind == RAFT_REFEREE ||
			node == mtm_my_id() || other->ready)
			continue;
		if (mtm_shared->eventual && member->kind == RAFT_LEARNER)
			continue;
		/* one that comes back builds the index when it gets to where it is valid */
		if (!wait->everybody && !mtm_member_is_online(member))
			continue;
		if (mtm_member_is_online(member))
			ask(wait, node, other);
		if (!other->ready)
		{
			awaited |= UINT32_C(1) << node;
			tell(wait, node, member);
		}
	}
	pfree(members);
	mtm_locker_await_builders(awaited);
	return awaited == 0;
}

/* What they had applied must be visible here, too */
static void
wait_applied(const Wait *wait)
{
	uint64		upto = 0;

	for (int node = 1; node <= MTM_MAX_NODES; node++)
		upto = Max(upto, wait->other[node].applied);
	while (mtm_turn_applied() < upto)
		mtm_remote_pause_ms(ASK_MIN_MS);
}

void
mtm_others_wait(int64 id, const char *state, const char *name, bool everybody)
{
	Wait	   *wait = palloc0(sizeof(*wait));
	long		ms = ASK_MIN_MS;

	wait->id = id;
	wait->state = state;
	wait->name = name;
	wait->everybody = everybody;
	wait->since = mtm_steady_time();
	PG_TRY();
	{
		while (!ask_all(wait))
		{
			mtm_remote_pause_ms(ms);
			ms = Min(ms * 2, ASK_MAX_MS);
		}
	}
	PG_FINALLY();
	{
		for (int node = 1; node <= MTM_MAX_NODES; node++)
			disconnect(&wait->other[node]);
	}
	PG_END_TRY();
	if (!mtm_shared->eventual)
		wait_applied(wait);
	pfree(wait);
}

void
mtm_others_cancel(int64 id)
{
	MemoryContext old = MemoryContextSwitchTo(TopTransactionContext != NULL ? TopTransactionContext : TopMemoryContext);
	MtmMemberStatus *members = palloc(sizeof(MtmMemberStatus) * (MTM_MAX_NODES + 1));
	const char *parameter[] = {psprintf(INT64_FORMAT, id)};

	HOLD_INTERRUPTS();
	mtm_members_copy(members);
	for (int node = 1; node <= MTM_MAX_NODES; node++)
	{
		MtmRemote  *conn;
		char	   *error;

		if (node == mtm_my_id() || !mtm_member_is_online(&members[node]) || members[node].referee)
			continue;
		conn = mtm_remote_open((MtmRemoteOptions) {.member = node,.timeout_s = CANCEL_TIMEOUT_S}, &error);
		if (conn != NULL)
			(void) mtm_remote_query(conn, "SELECT mtm.cancel_build($1)", 1, parameter, &error);
		mtm_remote_close(conn);
	}
	RESUME_INTERRUPTS();
	MemoryContextSwitchTo(old);
}
