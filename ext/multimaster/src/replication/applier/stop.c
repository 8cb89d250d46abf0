/*-------------------------------------------------------------------------
 *
 * stop.c
 *		What the applier does about an entry that keeps failing: vote, stop, resume.
 *
 * A missing row or a duplicate key shows that this node and the entry's origin differ, but not
 * which of them is wrong.  So the node reports the entry and a hash of the error in its STATUS
 * messages, and looks at what the others report.
 *
 * V1. If more than half of the nodes fail with the same error, that is a verdict against the
 *	   origin, which quarantines itself when it hears of it (node/divergence.c).  Referees
 *	   have no data and do not count, and neither do learners.  Two nodes cannot outvote
 *	   each other.
 * V2. The entry is committed, so the majority cannot drop it.  It forces the entry
 *	   (replication/changes/reconcile.c), and all others that were committed before the verdict, since
 *	   they may build on the same difference.
 * V3. A node that reaches the entry later adopts the verdict from any member.  No leader is
 *	   involved, and the origin need not be running.
 * V4. While the connected nodes could still reach a verdict, the node keeps serving, for a few
 *	   seconds at most.  Then it is disabled, but its vote stands: a node that is down may
 *	   complete the majority later.
 * V5. A quarantined node forces every entry, so it never votes.
 * V6. Only mtm.resume_node() allows anything to be skipped (skip.c), and only after an ordinary
 *	   retry has failed.  The node is quarantined first.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "common/hashfn.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "utils/memutils.h"

#include "locks/manager/lock.h"
#include "base/user_code/shield.h"
#include "consensus/commit_order/turn.h"
#include "apply_private.h"

#define VOTE_MS			5000	/* V4 */
#define LOOK_MS			50
#define HOUSEKEEPING_MS 1000

typedef struct Tally
{
	int			nodes;
	int			same;			/* fail as this node does, itself included */
	int			undecided;		/* connected, and still before the entry */
	int			applied;		/* are past it */
	bool		decided;
	struct wire_verdict verdict;	/* if decided */
} Tally;

/* As of the start of the batch, and durable */
static struct wire_divergence known;

/* Do the SQL objects allow anything but stopping? */
static bool upgraded = false;

/* V6: the entry that is retried on request, and may be forced if that fails */
static uint64 force_at = 0;

static struct
{
	uint64		index;			/* changes of this entry are skipped if they fail */
	uint64		upto;			/* and rows up to here, which often fail likewise */
	char	   *entry_error;	/* not NULL: even that has failed */
}			skipping;

/* ---- how entries are applied ---- */

void
mtm_stop_begin_batch(void)
{
	mtm_divergence_read(&known);
	mtm_divergence_save();
	if (skipping.index != 0 && !mtm_quarantine_may_skip())
		skipping.index = skipping.upto = 0;
}

bool
mtm_stop_choose_mode(uint64 index, const struct wire_entry *entry)
{
	/* V2, V5 */
	mtm_replay_mode = (MtmReplayMode) {
		.force = known.quarantined || mtm_verdict_for(&known, index) != NULL,
		.quarantined = known.quarantined
	};
	return index == skipping.index || (index <= skipping.upto && (entry->flags & WIRE_TXN_DDL) == 0);
}

const char *
mtm_stop_skips_entry(uint64 index)
{
	return index == skipping.index ? skipping.entry_error : NULL;
}

/* A failure here must not keep entries from being applied */
void
mtm_stop_refresh(void)
{
	static bool reported = false;
	MemoryContext context = CurrentMemoryContext;

	PG_TRY();
	{
		StartTransactionCommand();
		upgraded = mtm_differences_available();
		mtm_differences_publish();
		mtm_failures_publish();
		mtm_divergence_save();
		CommitTransactionCommand();
		reported = false;
	}
	PG_CATCH();
	{
		if (!reported)
			EmitErrorReport();
		reported = true;
		LWLockReleaseAll();
		AbortOutOfAnyTransaction();
		FlushErrorState();
		mtm_applier_lock_lost();
	}
	PG_END_TRY();
	MemoryContextSwitchTo(context);
}

void
mtm_stop_housekeeping(void)
{
	static uint64 due_ms = 0;
	uint64		now_ms = mtm_lease_clock_ms();

	/* the applier of another database may have stopped at a later entry since */
	if (known.stopped_at != 0)
		mtm_divergence_read(&known);
	if (known.stopped_at != 0 && mtm_turn_applied() >= known.stopped_at)
	{
		known.stopped_at = 0;
		mtm_divergence_continue();
	}
	if (now_ms >= due_ms)
	{
		due_ms = now_ms + HOUSEKEEPING_MS;
		mtm_stop_refresh();
	}
}

/* ---- the vote ---- */

static uint64
last_committed(uint64 at_least)
{
	uint64		index;

	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	index = mtm_shared->commit_index;
	LWLockRelease(mtm_shared->status_lock);
	return Max(index, at_least);
}

/* Never 0 for a row difference.  The applier's messages are not translated, and contain the key. */
static uint32
vote_for(const MtmFailedEntry *failed)
{
	const char *text = mtm_error_text(failed->error);

	if (!failed->row_difference || mtm_replay_mode.force)
		return 0;
	return hash_bytes((const unsigned char *) text, strlen(text)) | 1;
}

static Tally
count_votes(const MtmFailedEntry *failed, uint32 vote)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];
	Tally		tally = {.verdict = {failed->index, last_committed(failed->index), failed->origin}};

	mtm_members_copy(members);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		const MtmMemberStatus *m = &members[id];
		const struct wire_divergence *says = &m->figures.divergence;
		const bool	heard = m->connected && m->status_known;

		if (m->id == 0 || m->referee || m->kind != RAFT_VOTER)
			continue;
		/* V3 */
		if (m->status_known && mtm_verdict_for(says, failed->index) != NULL)
			return (Tally) {.decided = true,.verdict = *mtm_verdict_for(says, failed->index)};
		tally.nodes++;
		if (id == mtm_my_id() || (heard && says->stopped_at == failed->index && says->vote == vote))
		{
			tally.same++;
			/* it replays its own entry, and agrees with us */
			if (id == failed->origin)
				tally.verdict.odd_node = 0;
		}
		else if (says->quarantined)
			continue;
		else if (id == failed->origin || (m->status_known && m->applied >= failed->index))
			tally.applied++;
		else if (heard && says->stopped_at != failed->index)
			tally.undecided++;
	}
	/* V1 */
	tally.decided = tally.same > tally.nodes / 2;
	return tally;
}

static void
accept_verdict(const MtmFailedEntry *failed, const struct wire_verdict *verdict)
{
	mtm_divergence_add_verdict(verdict);
	ereport(WARNING,
			(errcode(ERRCODE_DATA_CORRUPTED),
			 errmsg("a majority of the nodes could not apply log entry %llu: %s",
					(unsigned long long) verdict->index, mtm_error_text(failed->error)),
			 verdict->odd_node != 0 ?
			 errdetail("Node %d has diverged and is taken out of service.  This node continues.", verdict->odd_node) : 0,
			 errhint("Review mtm.differences on this node, and run \"mtm cluster repair\".")));
}

/* ---- stopping and resuming ---- */

/* Who differs, as the beginning of the reason; "" if nothing is known */
static void
describe_tally(const Tally *tally, int origin, char *text, size_t size)
{
	if (tally->nodes == 0 || origin == mtm_my_id())
		text[0] = '\0';
	else if (tally->decided)
		snprintf(text, size, "node %d differs from the majority; ", origin);
	else if (tally->applied > tally->nodes / 2)
		snprintf(text, size, "this node differs from the majority; ");
	else
		snprintf(text, size, "this node and node %d differ, and neither has a majority; ", origin);
}

static void
disable(const MtmFailedEntry *failed, const char *who)
{
	char	   *reason = psprintf("%s%s: %s", who, failed->error->context ? failed->error->context : "applying the log",
								  mtm_error_text(failed->error));
	const char *remedy;

	mtm_divergence_stop(mtm_cause_of_error(failed->error), pnstrdup(reason, pg_mbcliplen(reason, strlen(reason), MTM_REASON_MAX - 1)), upgraded);
	remedy = mtm_divergence_remedy();
	ereport(LOG,
			(errmsg("this node stops applying: %s", reason),
			 errhint("%s", remedy ? remedy : "Remove the cause and restart the server, or rebuild the node.")));
	/* the reason can contain the values of a row */
	pgstat_report_activity(STATE_RUNNING, "stopped at a transaction that it cannot apply, see mtm.status()");
}

/* V6: chooses the next stronger means.  Returns false if none is allowed, or left. */
static bool
escalate(const MtmFailedEntry *failed)
{
	if (!mtm_quarantine_may_skip())
	{
		if (failed->index != force_at)
			return false;
		mtm_quarantine_begin(failed->index);
		ereport(WARNING,
				(errmsg("this node is quarantined, and continues although it could not apply log entry %llu",
						(unsigned long long) failed->index)));
		if (failed->row_difference)
			return true;
	}
	if (skipping.index != failed->index)
	{
		if (skipping.entry_error != NULL)
			pfree(skipping.entry_error);
		skipping.entry_error = NULL;
		skipping.index = failed->index;
		skipping.upto = last_committed(failed->index);
	}
	else if (skipping.entry_error == NULL)
		skipping.entry_error = MemoryContextStrdup(TopMemoryContext, mtm_error_text(failed->error));
	else
	{
		/* the next request starts with the mildest means again */
		skipping.index = skipping.upto = 0;
		return false;
	}
	return true;
}

void
mtm_stop_at(const MtmFailedEntry *failed)
{
	const uint32 vote = vote_for(failed);
	const uint64 serve_until_ms = mtm_lease_clock_ms() + VOTE_MS;
	bool		disabled = false;
	char		shown[128] = "";

	mtm_stop_refresh();
	if (upgraded && escalate(failed))
		return;
	known.stopped_at = failed->index;
	mtm_divergence_vote(failed->index, vote);
	while (mtm_my_id() != 0)
	{
		Tally		tally = vote != 0 ? count_votes(failed, vote) : (Tally) {0};
		MtmResume	request;
		char		who[sizeof(shown)];

		if (tally.decided && upgraded)
		{
			accept_verdict(failed, &tally.verdict);
			return;
		}
		/* V5: it may have been outvoted on an earlier entry meanwhile */
		mtm_divergence_read(&known);
		if (vote != 0 && known.quarantined && upgraded)
			return;

		/* V4 */
		describe_tally(&tally, failed->origin, who, sizeof(who));
		if (disabled ? strcmp(who, shown) != 0 :
			tally.decided || tally.same + tally.undecided <= tally.nodes / 2 || mtm_lease_clock_ms() >= serve_until_ms)
		{
			disable(failed, who);
			disabled = true;
			strlcpy(shown, who, sizeof(shown));
		}

		request = disabled ? mtm_divergence_take_request() : MTM_RESUME_NONE;
		if (request != MTM_RESUME_NONE)
		{
			force_at = request == MTM_RESUME_FORCE ? failed->index : 0;
			ereport(LOG, (errmsg("retrying log entry %llu on request", (unsigned long long) failed->index)));
			return;
		}
		(void) mtm_background_sleep(LOOK_MS, MTM_WAIT_RETRY);
		mtm_stop_housekeeping();
	}
}
