/*-------------------------------------------------------------------------
 *
 * timeline_check.c
 *		Before an answer is merged: do both nodes know the same history of every node?
 *
 * The rules T3 to T5 are in core/merge/timeline.h, and tests/sim/sim_restore.c tests them.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "merge_private.h"

/* The last run that we know of each node, since questions are sent outside of transactions */
static int64 last_run[MTM_MAX_NODES + 1][MTM_KNOWN_ELEMENTS];

const int64 *
mtm_forks_last_run(int node)
{
	return last_run[node];
}

static void
remember(int node, const struct timeline *timeline)
{
	int64	   *known = last_run[node];

	known[MTM_KNOWN_RUNS] = timeline->skipped + timeline->n;
	if (timeline->n == 0)
		return;
	known[MTM_KNOWN_STARTED] = timeline->run[timeline->n - 1].started;
	known[MTM_KNOWN_LSN] = (int64) timeline->run[timeline->n - 1].lsn;
	known[MTM_KNOWN_PROMISED] = timeline->run[timeline->n - 1].promised;
}

static void
load(struct timeline *ours)
{
	Snapshot	snapshot = RegisterSnapshot(GetLatestSnapshot());
	StringInfoData stored;

	initStringInfo(&stored);
	mtm_timelines_read(&stored, snapshot);
	UnregisterSnapshot(snapshot);
	mtm_timelines_decode(stored.data, stored.len, ours);
	for (int node = 1; node <= MTM_MAX_NODES; node++)
		remember(node, &ours[node]);
}

void
mtm_forks_start(void)
{
	struct timeline ours[MTM_MAX_NODES + 1] = {0};

	load(ours);
}

/* T5: we have followed a restored node, and the sender knows what it lost */
static void
adopt_peer_timeline(int node, int sender, const struct timeline *theirs, merge_version common)
{
	merge_version newest = mtm_journal_newest_of(node);

	if (newest > common)
	{
		mtm_journal_disable_node(MTM_CAUSE_SET_BACK,
								 psprintf("it has merged changes from node %d, whose " MTM_SET_BACK_PHRASE
									 ", and node %d knows the history that was lost there", node, sender));
		return;
	}
	ereport(LOG,
			(errmsg("node %d was set back to an earlier time, according to node %d", node, sender),
			 errdetail("This node fetches the lost changes from the other nodes."),
			 errhint("Remove node %d with mtm.part_node().", node)));
	mtm_peers_forget_promises(node);
	mtm_progress_withdraw(node, newest);
	mtm_timeline_store(node, theirs);
	remember(node, theirs);
}

static int
find_fork(int sender, const struct timeline *ours, const struct timeline *theirs, bool resolve)
{
	int			me = mtm_shared->my_id;
	int			forked = 0;

	if (!mtm_own_timeline_check(&theirs[me], sender))
		return me;
	/* Our next question tells it so */
	if (theirs[sender].n > 0 && !timeline_continues(&theirs[sender], &ours[sender]))
		return sender;
	for (int node = 1; node <= MTM_MAX_NODES; node++)
	{
		merge_version common;
		enum timeline_verdict verdict = timeline_compare(&ours[node], &theirs[node], &common);

		if (verdict != TIMELINE_CONSISTENT)
			forked = node;
		if (verdict == TIMELINE_OURS_RESTORED && resolve)
			adopt_peer_timeline(node, sender, &theirs[node], common);
	}
	return forked;
}

int
mtm_forks_check(int sender, const PGresult *answer, bool resolve)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "multimaster timelines", ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	struct timeline ours[MTM_MAX_NODES + 1] = {0};
	struct timeline theirs[MTM_MAX_NODES + 1] = {0};
	int			row = PQntuples(answer) - 1;
	int			forked;

	Assert(IsTransactionState());
	load(ours);
	mtm_timelines_decode(PQgetvalue(answer, row, ANSWER_CHANGES), PQgetlength(answer, row, ANSWER_CHANGES), theirs);
	forked = find_fork(sender, ours, theirs, resolve);
	for (int node = 1; node <= MTM_MAX_NODES && forked == 0; node++)
	{
		const struct timeline *combined = timeline_combine(&ours[node], &theirs[node]);

		if (combined != NULL && node != mtm_shared->my_id)
			mtm_timeline_store(node, combined);
	}
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
	return forked;
}
