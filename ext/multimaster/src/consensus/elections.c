/*-------------------------------------------------------------------------
 *
 * elections.c
 *		Logs elections and their reasons.
 *
 * Each member logs why it lost its leader, each term in which it is a candidate, and each new leader.  Pre-votes are
 * not logged, because a member that is cut off repeats them without end.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "consensus.h"
#include "elections.h"

/* At the previous call */
static uint64 term = 0;
static int	leader = 0;
static int	transfer_to = 0;
static uint64 heard_ms = 0;

static uint64 leader_term = 0;
static char reason[128] = "this node has not seen a leader since it started";

/* Returns whether a failure is the cause */
static bool
explain_loss(const struct raft *r, bool candidate, uint64 now_ms)
{
	const bool	led = leader == r->opt.id;

	if (transfer_to != 0 || (candidate && r->transfer_election))
	{
		snprintf(reason, sizeof(reason), "node %d handed the leadership over", leader);
		return false;
	}
	if (led && r->term == term)
		snprintf(reason, sizeof(reason), "node %d had not heard from a majority for " UINT64_FORMAT " ms",
				 leader, (uint64) (now_ms - Min(r->quorum_heard_ms, now_ms)));
	else if (!led && !r->progress[leader].connected)
		snprintf(reason, sizeof(reason), "the connection to node %d was lost", leader);
	else if (!led && now_ms >= heard_ms + r->opt.election_timeout_ms)
		snprintf(reason, sizeof(reason), "node %d had sent no heartbeat for " UINT64_FORMAT " ms", leader, now_ms - heard_ms);
	else
	{
		strlcpy(reason, "the election that another node started had no winner", sizeof(reason));
		return false;
	}
	return true;
}

void
mtm_elections_log(const struct raft *r, uint64 now_ms)
{
	const bool	changed = r->leader != leader || r->term != term;
	const bool	candidate = r->term != term && (r->role == RAFT_CANDIDATE || r->role == RAFT_LEADER);
	const uint64 number = raft_term_number(r->term);

	if (r->role == RAFT_STOPPED)
		return;
	if (changed && leader != 0 && explain_loss(r, candidate, now_ms))
		ereport(LOG, (errmsg("this node has no leader: %s", reason)));
	if (candidate)
		ereport(LOG, (errmsg("starting an election for term " UINT64_FORMAT ": %s", number, reason)));
	if (changed && r->leader != 0)
	{
		if (r->term == leader_term)
			ereport(LOG, (errmsg("node %d is still the leader in term " UINT64_FORMAT, r->leader, number)));
		else
			ereport(LOG, (errmsg("node %d is the leader in term " UINT64_FORMAT, r->leader, number)));
		leader_term = r->term;
	}
	term = r->term;
	leader = r->leader;
	transfer_to = r->transfer_to;
	heard_ms = r->leader_heard_ms;
}
