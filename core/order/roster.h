/*-------------------------------------------------------------------------
 *
 * roster.h
 *		Where a starting member finds the roster of leased reads (README.md, E6).
 *
 *-------------------------------------------------------------------------
 */
#ifndef ORDER_ROSTER_H
#define ORDER_ROSTER_H

#include "../raft/raft.h"

/* E6: the roster is repeated after so many entries.  A start reads twice as many, for those that leaders add. */
#define ORDER_ROSTER_ENTRIES	UINT64_C(4096)

extern bool order_entry_is_roster(const struct raft_entry *entry);

#endif							/* ORDER_ROSTER_H */
