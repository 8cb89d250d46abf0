/*-------------------------------------------------------------------------
 *
 * retention.c
 *		How much of the replicated log is kept, and for whom.
 *
 * K1. log_keep_size is kept in any case, so that a node which comes back soon
 *	   finds what it missed.
 * K2. Beyond that the log is kept from the slowest member's durable applied
 *	   index on, up to max_log_size.  A member that needs older entries can't
 *	   catch up any more: it must be rebuilt.  It was warned about at 50 and at
 *	   80 % of max_log_size, on every node.
 * K3. What this node has not applied durably itself is never forgotten: after a
 *	   crash it goes on from what its WAL says is applied (consensus/commit_order/turn.c, T4).  Should
 *	   what it has yet to apply exceed max_log_size, the node leaves consensus
 *	   ("rebuild needed") rather than fill its disk.
 * K4. The fragments of a large transaction that may still get its entry are never
 *	   forgotten.  Should that exceed max_log_size while its node has gone, the
 *	   leader hands over: no entry refers to fragments of an earlier term.
 * K5. Neither K2 nor K3 gives up a member that a majority needs: the log grows
 *	   beyond max_log_size instead.  Flow control (core/flow) normally prevents
 *	   that, but this rule does not rely on it.  A node leaves only if it sees a
 *	   majority that is far ahead of it, so the most advanced majority always stays,
 *	   even if nodes decide at the same moment or have different limits.
 * K6. Up to max_log_size, the log is kept for this node's open transactions, which may
 *	   have to be certified against it (commit/recheck.c).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/node/node.h"
#include "database.h"
#include "retention.h"

/* Where a WARNING is due, in per cent of max_log_size; and where that is over */
static const int warn_percent[] = {50, 80};

#define CALM_PERCENT	40

/* K4: a node of which nothing was heard for so long has gone */
#define GONE_MS			10000

#define RUN_PERIOD_MS	1000
#define RUN_GROWTH		16			/* or growth by this part of max_log_size */

static uint64 next_run_ms = 0;
static uint64 bytes_then = 0;	/* size of the log at the last run, or less */

static int	warned[MTM_MAX_NODES + 1];	/* how many of warn_percent were told */
static bool told_lost[MTM_MAX_NODES + 1];

static uint64
max_bytes(void)
{
	return (uint64) mtm_max_log_size * 1024 * 1024;
}

uint64
mtm_retention_kept_for(struct log_store *store, const struct order *order, int id, bool *lost)
{
	const struct order_peer *peer = order_peer(order, id);
	bool		self = (id == mtm_shared->my_id);
	uint64		have = self ? mtm_database_durable() : peer->status.durable_applied;

	*lost = false;
	if (!self && !peer->known)
		return 0;
	/* it reads what it has in its own log there; a new one's comes from the leader, which may keep more */
	if (!self && mtm_shared->member[id].kind != RAFT_LEARNER &&
		peer->status.log_last + 1 < log_first(store))
		*lost = true;
	return have < log_last(store) ? log_bytes_from(store, have + 1) : 0;
}

/* K2 */
static void
warn_about(int id, uint64 kept, bool lost)
{
	int			percent = (int) (kept * 100 / max_bytes());
	int			due = 0;

	if (lost)
	{
		if (!told_lost[id])
			ereport(WARNING,
					(errmsg("node %d must be rebuilt: the replicated log that it lacks is no longer kept", id),
					 errdetail("The log is kept up to multimaster.max_log_size (%d MB).", mtm_max_log_size),
					 errhint("Keep it out of service; the other nodes continue without it.  See \"A node that must be rebuilt\" in the operations manual.")));
		told_lost[id] = true;
		return;
	}
	told_lost[id] = false;

	while (due < lengthof(warn_percent) && percent >= warn_percent[due])
		due++;
	if (percent < CALM_PERCENT)
		warned[id] = 0;
	if (due <= warned[id])
		return;
	warned[id] = due;
	if (id == mtm_shared->my_id)
		ereport(WARNING,
				(errmsg("this node is far behind: %llu MB of the replicated log are not applied, %d %% of multimaster.max_log_size",
						(unsigned long long) (kept / (1024 * 1024)), percent),
				 errhint("At 100 %% it leaves the cluster and must be rebuilt, unless a majority needs it.  See mtm.catchup for its progress.")));
	else
		ereport(WARNING,
				(errmsg("node %d is far behind: %llu MB of the replicated log are kept for it, %d %% of multimaster.max_log_size",
						id, (unsigned long long) (kept / (1024 * 1024)), percent),
				 errhint("At 100 %% it must be rebuilt, unless a majority needs it.  Bring it back, or raise multimaster.max_log_size.")));
}

/* Newest index such that the entries from it on take at least bytes */
static uint64
index_for_bytes(struct log_store *store, uint64 bytes)
{
	uint64		low = log_first(store);
	uint64		high = log_last(store);

	while (low < high)
	{
		uint64		mid = low + (high - low + 1) / 2;

		if (log_bytes_from(store, mid) >= bytes)
			low = mid;
		else
			high = mid - 1;
	}
	return low;
}

/*
 * K5: have a majority of the voters reached index, in applying or else in storing
 * the log?  Only those count that are connected and take part.  As in flow control,
 * a referee counts only in place of a node that is not online.
 */
static bool
majority_has(uint64 index, bool applied)
{
	int			voters = 0;
	int			online = 0;
	int			nodes = 0;
	int			referees = 0;

	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		const MtmMemberStatus *m = &mtm_shared->member[i];
		bool		has = (applied ? m->applied : m->log_last) >= index;

		if (m->id == 0 || m->kind == RAFT_LEARNER)
			continue;
		voters++;
		if (!m->connected || !m->status_known || m->state == ORDER_NODE_DISABLED)
			continue;
		if (m->referee)
			referees += has;
		else
		{
			nodes += has;
			online += m->state == ORDER_NODE_ONLINE;
		}
	}
	return nodes + (online > voters / 2 ? 0 : referees) > voters / 2;
}

/*
 * K3.  The durable index would not do here: it stays before the fragments of a
 * large transaction even on a node that keeps up.
 */
static bool
must_leave(struct log_store *store, const struct order *order)
{
	return log_bytes_from(store, mtm_database_applied(order) + 1) > max_bytes() &&
		majority_has(index_for_bytes(store, max_bytes() / 2), true);
}

bool
mtm_retention_due(struct log_store *store, uint64 now_ms)
{
	uint64		bytes = log_bytes(store);

	bytes_then = Min(bytes_then, bytes);
	if (now_ms < next_run_ms && bytes - bytes_then < max_bytes() / RUN_GROWTH)
		return false;
	next_run_ms = now_ms + RUN_PERIOD_MS;
	bytes_then = bytes;
	return true;
}

bool
mtm_retention_run(struct log_store *store, const struct order *order, bool *overrun,
				  uint64 *trim_from)
{
	uint64		keep_bytes = (uint64) mtm_log_keep_size * 1024 * 1024;
	uint64		total = log_bytes(store);
	uint64		needed = order_needed_from(order);
	uint64		fragments = mtm_database_needs_log_from();
	uint64		keep;
	int			i;

	*overrun = must_leave(store, order);
	*trim_from = 0;
	for (i = 1; i <= MTM_MAX_NODES; i++)
	{
		bool		lost;
		uint64		kept;

		if (mtm_shared->member[i].id == 0)
		{
			warned[i] = 0;
			told_lost[i] = false;
			continue;
		}
		kept = mtm_retention_kept_for(store, order, i, &lost);
		warn_about(i, kept, lost);
	}

	if (fragments == 0)
		return false;
	if (total <= keep_bytes)
		return true;
	keep = index_for_bytes(store, keep_bytes);
	if (total > max_bytes())
	{
		uint64		limit = index_for_bytes(store, max_bytes());

		if (majority_has(limit, false))
			needed = Max(needed, limit);
	}
	keep = Min(keep, needed);
	/* K6 */
	if (!mtm_shared->member[mtm_shared->my_id].referee)
		keep = Min(keep, Max(order_peer(order, mtm_shared->my_id)->status.needed_seen + 1, index_for_bytes(store, max_bytes())));
	keep = Min(keep, mtm_database_durable() + 1);
	keep = Min(keep, fragments);
	keep = Min(keep, order_roster_needed_from(order));
	if (keep > log_first(store))
		*trim_from = keep;
	return true;
}

/* K4 */
bool
mtm_retention_wants_term(struct log_store *store, const struct order *order, uint64 now_ms)
{
	uint64		first;
	int			origin = mtm_database_unfinished(&first);

	return origin != 0 && origin != mtm_shared->my_id &&
		now_ms > order_peer(order, origin)->heard_ms + GONE_MS &&
		log_bytes_from(store, first) > max_bytes();
}
