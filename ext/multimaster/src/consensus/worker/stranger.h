/*-------------------------------------------------------------------------
 *
 * stranger.h
 *		Peers whose link is refused: unknown members, and servers that have been replaced.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_STRANGER_H
#define MTM_STRANGER_H

#include "consensus/raft_log/log.h"
#include "base/node/node.h"

/* In the postmaster, once */
extern void mtm_stranger_init(void);

/* In the worker, once each turn of its loop */
extern void mtm_stranger_serve(struct order *order, struct log_store *store, bool joining);
/* In the worker, with status_lock held: the newest configuration in its log */
extern void mtm_stranger_configure(const void *config, uint32 len);
/* In the leader: appends the freed IDs of the last configuration to the next, which may free one more (0: none) */
extern void *mtm_stranger_record(void *next, uint32 *len, const void *last, uint32 last_len, int id, uint64 index, uint64 term);
/* In the worker: what to append to the call of peer_link(); may be empty */
extern const char *mtm_stranger_comment(void);

/* In a backend that refuses this call, from a valid node id of this cluster */
extern void mtm_stranger_refused(int from, const char *call);
/* In a backend: does this call come from a server that had the member's ID before? */
extern bool mtm_stranger_was_replaced(int from, const char *call);

#endif							/* MTM_STRANGER_H */
