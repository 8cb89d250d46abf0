/*-------------------------------------------------------------------------
 *
 * salvage.c
 *		Discards a damaged part of the Raft log that the node no longer needs.
 *
 * Every start reads the retained log, and so finds damage in entries that were applied long ago.  The log is then
 * trimmed up to the next segment, whose header has the term and the configuration.  Nothing is repaired.
 *
 * The limits are those of retention.c for this node's own needs.  If one is in doubt, no file is removed.
 *
 * V1. The last segment stays, and so does all that the database has not applied durably (K3).
 * V2. The fragments of a large transaction stay if its entry is still to be applied (K4).  An entry that arrives
 *	   later cannot be foreseen.  The applier then stops at it, because it finds that a fragment is missing.
 * V3. The roster of leased reads stays (E6 in core/order/README.md).  Either the rest of the log has an applied one,
 *	   or it reaches as far back as any start looks for one.
 *
 * The needs of other members do not count, because this node could not send them the entries anyway.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "core/order/roster.h"
#include "database.h"
#include "salvage.h"

/* Returns where the log can begin, which is after keep_from if there is further damage, or 0 */
static uint64
find_beginning(struct log_store *store, uint64 keep_from, uint64 durable)
{
	const uint64 roster_from = durable > 2 * ORDER_ROSTER_ENTRIES ? durable - 2 * ORDER_ROSTER_ENTRIES : 1;
	uint64		roster = roster_from;	/* V3: needed from here on */
	uint64		index = Max(keep_from, roster_from);

	while (keep_from != 0 && keep_from <= durable + 1)	/* V1 */
	{
		struct raft_entry raw;
		struct wire_entry entry;
		enum log_status status;

		if (index > log_last(store))
			return keep_from <= roster ? keep_from : 0;
		status = log_read(store, index, &raw);
		if (status == LOG_CORRUPT)
		{
			index = keep_from = log_next_segment(store, index);
			continue;
		}
		if (status != LOG_OK)
			return 0;
		if (index <= durable && order_entry_is_roster(&raw))
			roster = index;
		/* V2 */
		if (index > durable && raw.type == RAFT_ENTRY_DATA &&
			(!wire_entry_decode(&entry, raw.data, raw.len) ||
			 (entry.kind == WIRE_ENTRY_TXN && (entry.flags & WIRE_TXN_LARGE) != 0 && entry.first_fragment < keep_from)))
			return 0;
		index++;
	}
	return 0;
}

/*
 * Call this when the store's last error is LOG_CORRUPT.  keep_from is the first index of the segment after the damage,
 * or 0 if there is none.  Returns whether the log now begins there or later; otherwise the store's last error tells why
 * the node must stop.
 */
bool
mtm_log_salvage(struct log_store *store, uint64 keep_from)
{
	const struct log_error damage = *log_last_error(store);
	const uint64 durable = mtm_database_durable();

	Assert(damage.status == LOG_CORRUPT);
	/* A referee has no other copy of its entries.  A joining node's log may still be behind its database. */
	if (!mtm_has_database || durable > log_last(store))
		return false;
	keep_from = find_beginning(store, keep_from, durable);
	if (keep_from == 0 || log_discard(store, keep_from) != LOG_OK)
		return false;
	Assert(log_first(store) <= durable + 1);
	ereport(WARNING,
			(errcode(ERRCODE_DATA_CORRUPTED),
			 errmsg("discarded the Raft log before entry " UINT64_FORMAT ": %s", keep_from, damage.message),
			 errdetail("This node has applied those entries, but can no longer send them to a member that lacks them."),
			 errhint("Check the disk of the Raft log.")));
	return true;
}
